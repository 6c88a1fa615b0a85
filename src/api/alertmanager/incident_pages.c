/* A page and its answer are separate records, so this scans the silences once for the pages, and
 * again for the acknowledgements. Those count even if they have ended, as in engine/pages.c. */
#include "api/alertmanager/incident_pages_int.h"

#include "api/alertmanager/oncall_int.h"
#include "base/map.h"
#include "base/mem.h"
#include "silence/ack.h"
#include "silence/page.h"

static constexpr size_t LISTED_MAX = 50;

struct listed_page {
    const struct silence *record;
    struct labels labels; /* This and fp are those of the page's own alert. */
    fingerprint fp;
    wall_ms began_at;  /* The earliest start of the members that it is about. */
    struct ack answer; /* The first one. Its silence is NULL if there is none. */
};

struct listed_pages {
    struct listed_page *v;
    size_t n, capacity;
};

static void add_if_related(struct arena *arena, struct listed_pages *pages,
                           const struct silence *record, incident_member_lookup *lookup,
                           const void *incident)
{
    fingerprint alerts[PAGE_ALERTS_MAX];
    wall_ms earliest = INT64_MAX, began_at;
    for (size_t i = page_alerts(record, alerts); i-- > 0;)
        if (lookup(incident, alerts[i], &began_at) && began_at < earliest)
            earliest = began_at;
    if (earliest == INT64_MAX)
        return;

    const struct labels labels = page_alert_labels(arena, record);
    ARENA_RESERVE(arena, pages->v, pages->capacity, pages->n + 1);
    pages->v[pages->n++] = (struct listed_page){
        .record = record, .labels = labels, .fp = labels_fingerprint(labels), .began_at = earliest
    };
}

static void find_answers(const struct listed_pages *pages, const struct silence_view *silences)
{
    struct map64 by_fingerprint = {};
    for (size_t i = 0; i < pages->n; i++)
        map64_put(&by_fingerprint, pages->v[i].fp, &pages->v[i]);

    const struct silence *silence;
    for (size_t cursor = 0; pages->n > 0 && (silence = silence_view_next(silences, &cursor));) {
        struct ack ack;
        if (!ack_decode(silence, &ack))
            continue;
        for (size_t i = 0; i < ack.alerts_count; i++) {
            struct listed_page *page = map64_get(&by_fingerprint, ack_fingerprint(&ack, i));
            if (page && (!page->answer.silence ||
                         wire_time_cmp(ack.created_at, page->answer.created_at) < 0))
                page->answer = ack;
        }
    }
    map64_deinit(&by_fingerprint);
}

static int latest_first(const void *a, const void *b)
{
    const struct listed_page *x = a, *y = b;
    const int order = wire_time_cmp(y->record->starts_at, x->record->starts_at);
    return order != 0 ? order : str_cmp(x->record->id, y->record->id);
}

static bool is_open(const struct listing *listing, const struct listed_page *page)
{
    return !page->answer.silence && silence_state_at(page->record, listing->now) != SILENCE_EXPIRED;
}

static void write_page(struct listing *listing, const struct override_list *overrides,
                       const struct listed_page *page)
{
    struct json_writer *writer = &listing->json;
    const struct silence *record = page->record;
    struct buf fp = {};
    fingerprint_write(&fp, page->fp);

    jw_object(writer);
    jw_kv(writer, STR("id"), record->id);
    jw_kv(writer, STR("fingerprint"), arena_str_take(listing->arena, &fp));
    jw_key_object(writer, STR("labels"));
    for (size_t i = 0; i < page->labels.n; i++)
        jw_kv(writer, page->labels.v[i].name, page->labels.v[i].value);
    jw_object_end(writer);
    jw_kv(writer, STR("createdBy"), silence_author(record));
    api_write_time(writer, STR("createdAt"), record->starts_at);
    jw_kv(writer, STR("comment"), record->comment);
    jw_kv(writer, STR("receiver"), page_receiver(record));

    const struct config_receiver *receiver =
        oncall_find_receiver(listing->call, page_receiver(record));
    if (receiver && receiver->rotation) {
        const struct roster roster = { receiver->name, receiver->rotation, overrides->v,
                                       overrides->n };
        jw_kv(writer, STR("member"),
              roster_shift_at(&roster, wire_time_to_ms(record->starts_at)).member);
    }

    jw_kv_bool(writer, STR("open"), is_open(listing, page));
    if (page->answer.silence) {
        jw_kv(writer, STR("answeredBy"), silence_author(page->answer.silence));
        api_write_time(writer, STR("answeredAt"), page->answer.created_at);
    }
    jw_object_end(writer);
}

void incident_pages_write(struct listing *listing, const struct silence_view *silences,
                          const struct override_list *overrides, incident_member_lookup *lookup,
                          const void *incident)
{
    struct listed_pages pages = {};
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(silences, &cursor)) != nullptr;)
        if (page_is_record(silence))
            add_if_related(listing->arena, &pages, silence, lookup, incident);
    mem_sort(pages.v, pages.n, sizeof *pages.v, latest_first);
    find_answers(&pages, silences);

    jw_key_array(&listing->json, STR("pages"));
    for (size_t i = 0, count = 0; i < pages.n && count < LISTED_MAX; i++) {
        const struct listed_page *page = &pages.v[i];
        if (!is_open(listing, page) && wire_time_to_ms(page->record->starts_at) < page->began_at)
            continue;
        write_page(listing, overrides, page);
        count++;
    }
    jw_array_end(&listing->json);
}
