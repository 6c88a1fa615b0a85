/* This file converts between acknowledgements and the silences that store them, and finds the
 * acknowledgement that covers an alert. ack.h explains the design.
 *
 * The index is an array of (fingerprint, acknowledgement) pairs sorted by fingerprint. A lookup is
 * a binary search, so its cost hardly depends on the number or the size of the acknowledgements. */
#include "silence/ack.h"

#include "base/mem.h"
#include "base/num.h"

#include <stdlib.h>

#define ANNOTATION_ALERTS  "ack_alerts"
#define ANNOTATION_CREATED "ack_created_at"
#define ANNOTATION_EXPIRES "ack_expires_at"

/* The length of a fingerprint and the comma that follows it. */
#define ITEM_BYTES (FINGERPRINT_TEXT + 1)

/* No label set satisfies both matchers. */
static const struct matcher markers[2] = {
    { .op = MATCH_EQ, .name = STR_INIT("tocsin_ack"), .value = STR_INIT("1") },
    { .op = MATCH_EQ, .name = STR_INIT("tocsin_ack"), .value = STR_INIT("0") },
};

struct index_entry {
    fingerprint fp;
    const struct ack *ack;
};

struct ack_index {
    struct ack *acks; /* each holds a reference to its silence */
    size_t acks_count;
    struct index_entry *entries;
    size_t entries_count;
};

static struct str format_time(struct arena *arena, struct wire_time t)
{
    struct buf text = { 0 };
    rfc3339_write_nano(&text, t, /*offset_s=*/0);
    return arena_str_take(arena, &text);
}

struct silence_spec ack_encode(struct arena *arena, const struct ack_spec *spec)
{
    ASSERT(spec->alerts_count > 0 && spec->alerts_count <= ACK_ALERTS_MAX);

    struct matcher *matchers = arena_alloc_array(arena, 2, sizeof *matchers);
    memcpy(matchers, markers, sizeof markers);
    struct matchers *set = ARENA_NEW(arena, struct matchers);
    *set = (struct matchers){ matchers, 2 };

    struct buf alerts = { 0 };
    for (size_t i = 0; i < spec->alerts_count; i++) {
        if (i > 0)
            buf_byte(&alerts, ',');
        fingerprint_write(&alerts, spec->alerts[i]);
    }

    /* The annotations must be sorted by name. */
    struct label *pairs = arena_alloc_array(arena, 3, sizeof *pairs);
    pairs[0] = (struct label){ STR(ANNOTATION_ALERTS), arena_str_take(arena, &alerts) };
    pairs[1] = (struct label){ STR(ANNOTATION_CREATED), format_time(arena, spec->created_at) };
    pairs[2] = (struct label){ STR(ANNOTATION_EXPIRES), format_time(arena, spec->expires_at) };

    return (struct silence_spec){
        .sets = set,
        .sets_count = 1,
        .starts_at = spec->created_at,
        .ends_at = spec->expires_at,
        .created_by = spec->created_by,
        .comment = spec->comment,
        .annotations = { pairs, 3 },
        .uses_reserve = true,
    };
}

bool ack_is_marker_set(const struct matchers *set)
{
    return set->n == 2 && matcher_eq(&set->v[0], &markers[0]) &&
           matcher_eq(&set->v[1], &markers[1]);
}

static bool parse_fingerprint(struct str alerts, size_t i, fingerprint *fp)
{
    size_t end = i * ITEM_BYTES + FINGERPRINT_TEXT;
    return (end == alerts.n || alerts.p[end] == ',') &&
           num_parse_u64(str_sub(alerts, i * ITEM_BYTES, FINGERPRINT_TEXT), 16, fp);
}

struct str ack_submitted_alerts(const struct silence_spec *spec)
{
    return labels_get(spec->annotations, STR(ANNOTATION_ALERTS));
}

bool ack_check_submitted(const struct silence_spec *spec, struct wire_time now, int64_t max_age_ms,
                         struct err *err)
{
    enum { SKEW_MS = 60000 }; /* The record may come from a replica whose clock is ahead. */
    struct wire_time created_at, expires_at;

    /* Without both times, the silence acknowledges nothing and needs no check. */
    if (!rfc3339_parse(labels_get(spec->annotations, STR(ANNOTATION_CREATED)), &created_at, NULL) ||
        !rfc3339_parse(labels_get(spec->annotations, STR(ANNOTATION_EXPIRES)), &expires_at, NULL))
        return true;

    if (wire_time_cmp(created_at, wire_time_add_ms(now, SKEW_MS)) > 0)
        return err_set(err, ERR_INVALID, "annotation " ANNOTATION_CREATED " is in the future");
    return wire_time_cmp(expires_at, wire_time_add_ms(created_at, max_age_ms)) <= 0 ||
           err_set(err, ERR_INVALID,
                   "annotation " ANNOTATION_EXPIRES " is later than --alerts.ack-max-age permits");
}

bool ack_decode(const struct silence *silence, struct ack *ack)
{
    struct str alerts = labels_get(silence->annotations, STR(ANNOTATION_ALERTS));
    size_t count = (alerts.n + 1) / ITEM_BYTES;
    if ((alerts.n + 1) % ITEM_BYTES != 0 || count > ACK_ALERTS_MAX)
        return false;

    for (size_t i = 0; i < count; i++) {
        fingerprint fp;
        if (!parse_fingerprint(alerts, i, &fp))
            return false;
    }

    *ack = (struct ack){ .silence = silence, .alerts = alerts, .alerts_count = count };
    struct str created = labels_get(silence->annotations, STR(ANNOTATION_CREATED));
    struct str expires = labels_get(silence->annotations, STR(ANNOTATION_EXPIRES));
    if (!rfc3339_parse(created, &ack->created_at, NULL) ||
        !rfc3339_parse(expires, &ack->expires_at, NULL))
        return false;

    if (wire_time_cmp(silence->ends_at, ack->expires_at) < 0)
        ack->expires_at = silence->ends_at;
    return true;
}

fingerprint ack_fingerprint(const struct ack *ack, size_t i)
{
    ASSERT(i < ack->alerts_count);
    fingerprint fp = 0;
    bool valid = parse_fingerprint(ack->alerts, i, &fp);
    ASSERT(valid); /* ack_decode() has checked every item. */
    return fp;
}

/* Orders entries by fingerprint, and then the acknowledgement that expires last first. */
static int compare_entries(const void *a, const void *b)
{
    const struct index_entry *x = a, *y = b;
    if (x->fp != y->fp)
        return x->fp < y->fp ? -1 : 1;

    int order = wire_time_cmp(y->ack->expires_at, x->ack->expires_at);
    return order ? order : str_cmp(x->ack->silence->id, y->ack->silence->id);
}

struct ack_index *ack_index_new(const struct silence_view *silences, struct wire_time now)
{
    struct ack_index *index = MEM_NEW(struct ack_index);
    size_t capacity = 0, total = 0;
    for (size_t i = 0; i < silences->n; i++) {
        const struct silence *silence = silences->v[i];
        struct ack ack;
        if (silence_state_at(silence, now) != SILENCE_ACTIVE || !ack_decode(silence, &ack))
            continue;
        silence_retain(silence);
        MEM_RESERVE(index->acks, capacity, index->acks_count + 1);
        index->acks[index->acks_count++] = ack;
        total += ack.alerts_count;
    }
    if (total == 0)
        return index;

    index->entries = mem_alloc_array(total, sizeof *index->entries);
    for (const struct ack *ack = index->acks; ack < index->acks + index->acks_count; ack++)
        for (size_t i = 0; i < ack->alerts_count; i++)
            index->entries[index->entries_count++] =
                (struct index_entry){ ack_fingerprint(ack, i), ack };
    qsort(index->entries, total, sizeof *index->entries, compare_entries);
    return index;
}

void ack_index_free(struct ack_index *index)
{
    if (!index)
        return;

    for (size_t i = 0; i < index->acks_count; i++)
        silence_release(index->acks[i].silence);
    mem_free(index->acks);
    mem_free(index->entries);
    mem_free(index);
}

const struct ack *ack_index_find(const struct ack_index *index, fingerprint fp, wall_ms began_at,
                                 struct wire_time now)
{
    /* Find the first entry for the fingerprint. Its acknowledgement expires last. */
    size_t first = 0;
    for (size_t end = index->entries_count; first < end;) {
        size_t middle = first + (end - first) / 2;
        if (index->entries[middle].fp < fp)
            first = middle + 1;
        else
            end = middle;
    }

    for (size_t i = first; i < index->entries_count && index->entries[i].fp == fp; i++) {
        const struct ack *ack = index->entries[i].ack;
        if (began_at <= wire_time_to_ms(ack->created_at) && wire_time_cmp(now, ack->expires_at) < 0)
            return ack;
    }
    return NULL;
}
