/* Converts between pages, the silences that store them and the labels of their alerts. */
#include "silence/page.h"

#include "alert/page.h"
#include "base/mem.h"
#include "base/num.h"

enum { MARKER_TRUE, MARKER_FALSE, RECEIVER, MARKERS };

#define ALERTS_ANNOTATION  STR("tocsin_alerts")
#define LINK_ANNOTATION    STR("tocsin_link")
#define SUBJECT_ANNOTATION STR("tocsin_subject")

static const struct matcher markers[MARKERS] = {
    [MARKER_TRUE] = { .op = MATCH_EQ, .name = STR_INIT("tocsin_page"), .value = STR_INIT("1") },
    [MARKER_FALSE] = { .op = MATCH_EQ, .name = STR_INIT("tocsin_page"), .value = STR_INIT("0") },
    [RECEIVER] = { .op = MATCH_EQ, .name = STR_INIT("tocsin_receiver") },
};

struct silence_spec page_encode(struct arena *arena, const struct page_spec *page)
{
    struct matchers *set = ARENA_NEW(arena, struct matchers);
    set->n = MARKERS + page->labels.n;
    set->v = arena_alloc_array(arena, set->n, sizeof *set->v);
    memcpy(set->v, markers, sizeof markers);
    set->v[RECEIVER].value = page->receiver;
    for (size_t i = 0; i < page->labels.n; i++)
        set->v[MARKERS + i] = (struct matcher){ .op = MATCH_EQ,
                                                .name = page->labels.v[i].name,
                                                .value = page->labels.v[i].value };

    struct buf alerts = {};
    for (size_t i = 0; i < page->alerts_count; i++) {
        buf_c(&alerts, i > 0 ? "," : "");
        fingerprint_write(&alerts, page->alerts[i]);
    }
    struct label annotations[] = { { ALERTS_ANNOTATION, arena_str_take(arena, &alerts) },
                                   { LINK_ANNOTATION, page->link },
                                   { SUBJECT_ANNOTATION, page->subject } };
    return (struct silence_spec){
        .sets = set,
        .sets_count = 1,
        .starts_at = page->created_at,
        .ends_at = wire_time_add_ms(page->created_at, PAGE_DURATION_MS),
        .created_by = page->created_by,
        .comment = page->comment,
        .annotations = labels_copy(arena, labels_normalize(annotations, ARRAY_LEN(annotations))),
        .uses_reserve = true,
    };
}

bool page_is_marker_set(const struct matchers *set)
{
    return set->n >= MARKERS && matcher_eq(&set->v[MARKER_TRUE], &markers[MARKER_TRUE]) &&
           matcher_eq(&set->v[MARKER_FALSE], &markers[MARKER_FALSE]) &&
           str_eq(set->v[RECEIVER].name, markers[RECEIVER].name);
}

bool page_is_record(const struct silence *silence)
{
    return !silence->inert && silence->sets_count == 1 && page_is_marker_set(silence->sets);
}

bool page_is_group_key(struct str key)
{
    /* PAGE_LABEL is the first group label. A quote within a value would be escaped. */
    return str_contains(key, STR(":{" PAGE_LABEL "=\""));
}

struct labels page_alert_labels(struct arena *arena, const struct silence *record)
{
    const struct matchers *set = record->sets;
    const struct label own[] = {
        { STR(PAGE_LABEL),
          arena_printf(arena, "%.*s/%.*s", STR_ARG(record->id), STR_ARG(page_receiver(record))) },
        { STR("alertname"),
          arena_printf(arena, "Page from %.*s to %.*s", STR_ARG(silence_author(record)),
                       STR_ARG(page_receiver(record))) },
        { STR("severity"), STR("critical") },
    };

    struct label *added = arena_alloc_array(arena, set->n - MARKERS, sizeof *added);
    for (size_t i = MARKERS; i < set->n; i++)
        added[i - MARKERS] = (struct label){ set->v[i].name, set->v[i].value };
    return labels_merge(arena, labels_normalize(added, set->n - MARKERS),
                        (struct labels){ own, ARRAY_LEN(own) });
}

struct str page_receiver(const struct silence *record)
{
    return record->sets->v[RECEIVER].value;
}

struct str page_link(const struct silence *record)
{
    return labels_get(record->annotations, LINK_ANNOTATION);
}

struct str page_subject(const struct silence *record)
{
    return labels_get(record->annotations, SUBJECT_ANNOTATION);
}

size_t page_alerts(const struct silence *record, fingerprint alerts[static PAGE_ALERTS_MAX])
{
    struct str list = labels_get(record->annotations, ALERTS_ANNOTATION), text;
    size_t count = 0;
    while (count < PAGE_ALERTS_MAX && list.n > 0 && str_split(&list, ',', &text))
        if (num_parse_u64(text, 16, &alerts[count]))
            count++;
    return count;
}

void page_list_add(struct page_list *list, const struct silence *silence)
{
    if (!page_is_record(silence))
        return;
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n++] = silence;
    list->version++;
}

void page_list_remove(struct page_list *list, const struct silence *silence)
{
    if (!page_is_record(silence))
        return;
    for (size_t i = 0; i < list->n; i++)
        if (list->v[i] == silence) {
            list->v[i] = list->v[--list->n];
            list->version++;
            return;
        }
}

bool page_list_admit(const struct page_list *list, struct str author, struct wire_time now,
                     struct err *err)
{
    constexpr int64_t HOUR_MS = 3600 * 1000;
    size_t count = 0, own_count = 0;
    for (size_t i = 0; i < list->n; i++) {
        /* A clock that was far ahead must not block pages until that time. */
        const int64_t age_ms = wire_time_to_ms(now) - wire_time_to_ms(list->v[i]->starts_at);
        if (age_ms >= HOUR_MS || age_ms <= -HOUR_MS)
            continue;
        count++;
        own_count += str_eq(list->v[i]->created_by, author);
    }

    if (own_count >= PAGES_PER_AUTHOR_MAX)
        return err_set(err, ERR_LIMIT, "one author can send only %zu pages in an hour",
                       PAGES_PER_AUTHOR_MAX);
    return count < PAGES_MAX ||
           err_set(err, ERR_LIMIT, "all authors together can send only %zu pages in an hour",
                   PAGES_MAX);
}
