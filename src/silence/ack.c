/* This file converts between acknowledgements and the silences that store them, and finds the
 * acknowledgement that covers an alert. ack.h explains the design.
 *
 * The index maps each fingerprint to a short list, so neither a lookup nor a change depends on the
 * number of stored acknowledgements. */
#include "silence/ack.h"

#include "base/dropped.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"

#define ANNOTATION_ALERTS  "ack_alerts"
#define ANNOTATION_CREATED "ack_created_at"
#define ANNOTATION_EXPIRES "ack_expires_at"
#define ANNOTATION_STARTS  "ack_starts"

/* The length of a fingerprint and the comma that follows it. */
#define ITEM_BYTES (FINGERPRINT_TEXT + 1)

/* No label set satisfies both matchers. */
static const struct matcher markers[2] = {
    { .op = MATCH_EQ, .name = STR_INIT("tocsin_ack"), .value = STR_INIT("1") },
    { .op = MATCH_EQ, .name = STR_INIT("tocsin_ack"), .value = STR_INIT("0") },
};

/* The approximate memory of a fingerprint in the index: its slot in the map and its list. */
#define INDEXED_ALERT_BYTES 72

/* The acknowledgements of one alert, in the order of precedes(). It is never empty. */
struct ack_list {
    size_t n;
    struct ack_entry {
        const struct ack *ack;
        wall_ms starts_at; /* The start time of the acknowledged incident. */
    } v[];
};

struct ack_index {
    struct map64 acks;  /* From the address of a retained silence to its struct ack. */
    struct map64 lists; /* From a fingerprint to its struct ack_list. */
    bool counts_drops;  /* False while it copies the acknowledgements of a view. */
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

    /* Each start time is encoded as 16 hexadecimal digits, like a fingerprint. */
    struct buf alerts = { 0 }, starts = { 0 };
    for (size_t i = 0; i < spec->alerts_count; i++) {
        buf_c(&alerts, i > 0 ? "," : "");
        fingerprint_write(&alerts, spec->alerts[i]);
        buf_c(&starts, i > 0 ? "," : "");
        fingerprint_write(&starts, (uint64_t)spec->starts[i]);
    }

    /* The annotations must be sorted by name. */
    struct label *pairs = arena_alloc_array(arena, 4, sizeof *pairs);
    pairs[0] = (struct label){ STR(ANNOTATION_ALERTS), arena_str_take(arena, &alerts) };
    pairs[1] = (struct label){ STR(ANNOTATION_CREATED), format_time(arena, spec->created_at) };
    pairs[2] = (struct label){ STR(ANNOTATION_EXPIRES), format_time(arena, spec->expires_at) };
    pairs[3] = (struct label){ STR(ANNOTATION_STARTS), arena_str_take(arena, &starts) };

    return (struct silence_spec){
        .sets = set,
        .sets_count = 1,
        .starts_at = spec->created_at,
        .ends_at = spec->expires_at,
        .created_by = spec->created_by,
        .comment = spec->comment,
        .annotations = { pairs, 4 },
        .uses_reserve = true,
    };
}

bool ack_is_marker_set(const struct matchers *set)
{
    if (set->n != 2)
        return false;
    const size_t first = matcher_eq(&set->v[0], &markers[0]) ? 0 : 1;
    return matcher_eq(&set->v[first], &markers[0]) && matcher_eq(&set->v[1 - first], &markers[1]);
}

static bool parse_item(struct str list, size_t i, uint64_t *value)
{
    size_t end = i * ITEM_BYTES + FINGERPRINT_TEXT;
    return (end == list.n || list.p[end] == ',') &&
           num_parse_u64(str_sub(list, i * ITEM_BYTES, FINGERPRINT_TEXT), 16, value);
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

    /* The limit of an extended acknowledgement counts from its extension. */
    const struct wire_time since = wire_time_cmp(created_at, now) > 0 ? created_at : now;
    return wire_time_cmp(expires_at, wire_time_add_ms(since, max_age_ms)) <= 0 ||
           err_set(err, ERR_INVALID,
                   "annotation " ANNOTATION_EXPIRES
                   " is later than TOCSIN_ALERTS_ACK_MAX_AGE permits");
}

bool ack_decode(const struct silence *silence, struct ack *ack)
{
    struct str alerts = labels_get(silence->annotations, STR(ANNOTATION_ALERTS));
    struct str starts = labels_get(silence->annotations, STR(ANNOTATION_STARTS));
    size_t count = (alerts.n + 1) / ITEM_BYTES;
    if ((alerts.n + 1) % ITEM_BYTES != 0 || count > ACK_ALERTS_MAX ||
        (starts.n && starts.n != alerts.n))
        return false;

    for (size_t i = 0; i < count; i++) {
        uint64_t value;
        if (!parse_item(alerts, i, &value) || (starts.n && !parse_item(starts, i, &value)))
            return false;
    }

    *ack = (struct ack){
        .silence = silence, .alerts = alerts, .starts = starts, .alerts_count = count
    };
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
    bool valid = parse_item(ack->alerts, i, &fp);
    ASSERT(valid); /* ack_decode() has checked every item. */
    return fp;
}

wall_ms ack_incident_start(const struct ack *ack, size_t i)
{
    uint64_t start;
    if (ack->starts.n && parse_item(ack->starts, i, &start))
        return (wall_ms)start;
    return wire_time_to_ms(ack->created_at);
}

/* The start time usually comes from the sender, so it is equal on all replicas and identifies the
 * incident. If the sender omits it, each replica assigns a different one. The entry therefore also
 * matches if no incident of the alert has been closed since the entry's start time, and this
 * incident began no later than the acknowledgement was created. */
bool ack_names_incident(wall_ms starts_at, struct wire_time created_at,
                        struct alert_period incident)
{
    if (incident.began_at == starts_at)
        return true;
    return incident.closed_at < starts_at && incident.began_at <= wire_time_to_ms(created_at);
}

/* Orders the acknowledgement that expires last first. */
static bool precedes(const struct ack *a, const struct ack *b)
{
    const int order = wire_time_cmp(a->expires_at, b->expires_at);
    return order ? order > 0 : str_cmp(a->silence->id, b->silence->id) < 0;
}

static void list_insert(struct ack_index *index, const struct ack *ack, size_t position)
{
    const fingerprint fp = ack_fingerprint(ack, position);
    struct ack_list *list = map64_get(&index->lists, fp);
    const size_t count = list ? list->n : 0;
    size_t at = 0;
    while (at < count && precedes(list->v[at].ack, ack))
        at++;

    /* A record can list a fingerprint twice. */
    if (at < count && list->v[at].ack == ack)
        return;
    if (count == ACK_OVERLAP_MAX && index->counts_drops) {
        const struct ack *dropped = at == count ? ack : list->v[count - 1].ack;
        if (silence_state_at(dropped->silence, ack->silence->updated_at) != SILENCE_EXPIRED)
            dropped_count(DROPPED_ACKNOWLEDGEMENT);
    }
    if (at == ACK_OVERLAP_MAX)
        return;

    if (count < ACK_OVERLAP_MAX) {
        list = mem_realloc(list, sizeof *list + (count + 1) * sizeof *list->v);
        list->n = count + 1;
        map64_put(&index->lists, fp, list);
    }
    memmove(list->v + at + 1, list->v + at, (list->n - at - 1) * sizeof *list->v);
    list->v[at] = (struct ack_entry){ ack, ack_incident_start(ack, position) };
}

static void list_remove(struct ack_index *index, fingerprint fp, const struct ack *ack)
{
    struct ack_list *list = map64_get(&index->lists, fp);
    if (!list)
        return;

    size_t kept = 0;
    for (size_t i = 0; i < list->n; i++)
        if (list->v[i].ack != ack)
            list->v[kept++] = list->v[i];
    list->n = kept;
    if (kept == 0)
        mem_free(map64_remove(&index->lists, fp));
}

void ack_index_add(struct ack_index *index, const struct silence *silence)
{
    struct ack decoded;
    if (map64_get(&index->acks, (uintptr_t)silence) || !ack_decode(silence, &decoded))
        return;

    struct ack *ack = MEM_NEW(struct ack);
    *ack = decoded;
    map64_put(&index->acks, (uintptr_t)silence_retain(silence), ack);
    for (size_t i = 0; i < ack->alerts_count; i++)
        list_insert(index, ack, i);
}

void ack_index_remove(struct ack_index *index, const struct silence *silence)
{
    struct ack *ack = map64_remove(&index->acks, (uintptr_t)silence);
    if (!ack)
        return;

    for (size_t i = 0; i < ack->alerts_count; i++)
        list_remove(index, ack_fingerprint(ack, i), ack);
    silence_release(silence);
    mem_free(ack);
}

size_t ack_index_bytes(const struct ack_index *index)
{
    return index->lists.count * INDEXED_ALERT_BYTES;
}

size_t ack_index_bytes_for(const struct silence *silence)
{
    const struct str alerts = labels_get(silence->annotations, STR(ANNOTATION_ALERTS));
    return (alerts.n + 1) / ITEM_BYTES * INDEXED_ALERT_BYTES;
}

struct ack_index *ack_index_new(const struct silence_view *silences, struct wire_time now)
{
    struct ack_index *index = MEM_NEW(struct ack_index);
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(silences, &cursor)) != NULL;)
        if (silence_state_at(silence, now) != SILENCE_EXPIRED)
            ack_index_add(index, silence);
    index->counts_drops = true;
    return index;
}

void ack_index_free(struct ack_index *index)
{
    if (!index)
        return;

    struct ack *ack;
    for (size_t i = 0; (ack = map64_next(&index->acks, &i)) != NULL;) {
        silence_release(ack->silence);
        mem_free(ack);
    }
    struct ack_list *list;
    for (size_t i = 0; (list = map64_next(&index->lists, &i)) != NULL;)
        mem_free(list);
    map64_deinit(&index->acks);
    map64_deinit(&index->lists);
    mem_free(index);
}

static bool covers(const struct ack_entry *entry, struct alert_period incident,
                   struct wire_time now)
{
    const struct ack *ack = entry->ack;
    return silence_state_at(ack->silence, now) != SILENCE_EXPIRED &&
           wire_time_cmp(now, ack->expires_at) < 0 &&
           ack_names_incident(entry->starts_at, ack->created_at, incident);
}

const struct ack *ack_index_find(const struct ack_index *index, fingerprint fp,
                                 struct alert_period incident, struct wire_time now)
{
    const struct ack_list *list = map64_get(&index->lists, fp);
    for (size_t i = 0; list && i < list->n; i++)
        if (covers(&list->v[i], incident, now))
            return list->v[i].ack;
    return NULL;
}

struct ack_set ack_index_find_all(const struct ack_index *index, fingerprint fp,
                                  struct alert_period incident, struct wire_time now)
{
    struct ack_set found = { 0 };
    const struct ack_list *list = map64_get(&index->lists, fp);
    for (size_t i = 0; list && i < list->n; i++)
        if (covers(&list->v[i], incident, now))
            found.v[found.n++] = list->v[i].ack;
    return found;
}

const struct ack *ack_index_find_slot(const struct ack_index *index, const struct alert_slot *slot,
                                      struct wire_time now)
{
    return ack_index_find(index, slot->fp, alert_reports_ack_period(slot->reports, now), now);
}

const struct ack *ack_index_find_last(const struct ack_index *index, const struct alert_slot *slot,
                                      struct wire_time now)
{
    const struct ack_list *list = map64_get(&index->lists, slot->fp);
    for (size_t i = 0; list && i < list->n; i++)
        if (ack_names_incident(list->v[i].starts_at, list->v[i].ack->created_at,
                               alert_reports_ack_period(slot->reports, now)))
            return list->v[i].ack;
    return NULL;
}

const struct ack *ack_index_find_any(const struct ack_index *index, fingerprint fp)
{
    const struct ack_list *list = map64_get(&index->lists, fp);
    return list && list->n > 0 ? list->v[0].ack : nullptr;
}

wall_ms ack_index_ended_at(const struct ack_index *index, const struct alert_slot *slot,
                           struct wire_time now)
{
    const struct ack *last = ack_index_find_last(index, slot, now);
    return last && !ack_index_find_slot(index, slot, now) &&
                   wire_time_cmp(last->expires_at, now) <= 0
               ? wire_time_to_ms(last->expires_at)
               : 0;
}
