/* Interprets, encodes and merges the records of incidents. See outcomes.h, and
 * docs/developers/formats/history.md for the events. */
#include "report/outcomes.h"

#include "alert/history/error_text.h"
#include "base/bytes.h"
#include "base/minmax.h"
#include "base/wire/varint.h"

/* Events of the earlier format have a smaller number in this place. */
enum { FORMAT_VERSION = 64 };

/* An event has at most this many deliveries, so that the history does not truncate it. */
enum { EVENT_DELIVERIES_MAX = 64 };

/* ---- Outcomes ---- */

static const struct {
    enum outcome outcome;
    const char *text;
} reasons[OUTCOME_REASONS] = {
    [REASON_NOT_DUE] = { OUTCOME_MUTED, "the alert was not routed there" },
    [REASON_DISCARDED] = { OUTCOME_MUTED, "its route has a receiver without integrations" },
    [REASON_NO_RECEIVER] = { OUTCOME_MISSED, "the alert reached only the default receiver, which "
                                             "has no integration" },
    [REASON_NO_FLUSH] = { OUTCOME_BRIEF, "the alert ended before the next flush of its group" },
    [REASON_WAITING] = { OUTCOME_MISSED, "the alert ended while its notification was waiting" },
    [REASON_BEHIND_FAILURE] = { OUTCOME_MISSED,
                                "an earlier notification of its group was failing" },
    [REASON_LISTED_EARLIER] = { OUTCOME_MISSED,
                                "the last notification already had the alert as firing" },
    [REASON_TIME_INTERVAL] = { OUTCOME_MUTED, "a time interval muted the route" },
    [REASON_INHIBITED] = { OUTCOME_MUTED, "the alert was inhibited" },
    [REASON_SILENCED] = { OUTCOME_MUTED, "the alert was silenced" },
    [REASON_FAILED] = { OUTCOME_MISSED, "delivery failed" },
    [REASON_TRUNCATED] = { OUTCOME_MUTED, "max_alerts removed the alert from the notification" },
    [REASON_TOO_LONG] = { OUTCOME_MISSED,
                          "the receiver got only a notice that the message was too long" },
    [REASON_UNANSWERED] = { OUTCOME_UNKNOWN, "the request was sent, but not confirmed" },
    [REASON_MAYBE_TRUNCATED] = { OUTCOME_UNKNOWN, "max_alerts may have removed the alert from a "
                                                  "peer's notification" },
    [REASON_REDIRECTED] = { OUTCOME_UNKNOWN, "the request was redirected without its body, for "
                                             "example to a login page" },
    [REASON_TEMPLATE_ERROR] = { OUTCOME_UNKNOWN, "a template error left the message incomplete" },
    [REASON_NOTIFIED] = { OUTCOME_NOTIFIED, "the receiver accepted a notification" },
};

struct str outcome_name(enum outcome outcome)
{
    static const char *const names[OUTCOMES] = { "notified", "muted", "missed", "unknown",
                                                 "brief" };
    return str_c(names[outcome]);
}

const char *outcome_reason_text(enum outcome_reason reason)
{
    return reasons[reason].text;
}

bool outcome_reason_is_failure(enum outcome_reason reason)
{
    return reason == REASON_BEHIND_FAILURE || reason == REASON_FAILED ||
           reason == REASON_UNANSWERED;
}

bool outcome_reason_is_defect(enum outcome_reason reason)
{
    return reason == REASON_TOO_LONG || reason == REASON_REDIRECTED ||
           reason == REASON_TEMPLATE_ERROR;
}

const char *outcome_gap_text(enum outcome_gap gap)
{
    static const char *const texts[OUTCOME_GAPS] = {
        [GAP_INTERRUPTED] = "this replica may not have learned of every notification",
        [GAP_BEFORE_RECORDS] = "the incident began before this replica's records",
        [GAP_IN_PROGRESS] = "a replica may still have been delivering it",
    };
    return texts[gap];
}

bool destination_eq(const struct destination_name *a, const struct destination_name *b)
{
    return str_eq(a->integration, b->integration) && str_eq(a->derivation, b->derivation);
}

uint64_t destination_id(struct destination_name name)
{
    const uint64_t hash = str_hash(name.integration, 0);
    return name.derivation.n ? str_hash(name.derivation, hash) : hash;
}

struct destination_name *destination_copy(struct arena *arena, struct destination_name name)
{
    struct destination_name *copy = ARENA_NEW(arena, struct destination_name);
    copy->integration = arena_str(arena, name.integration);
    copy->derivation = arena_str(arena, name.derivation);
    return copy;
}

struct str destination_receiver(struct str integration)
{
    for (size_t end = integration.n; end > 0; end--)
        if (integration.p[end - 1] == '/')
            return str_sub(integration, 0, end - 1);
    return STR_EMPTY;
}

struct incident_delivery *incident_find(const struct incident_record *record,
                                        const struct destination_name *to)
{
    for (size_t i = 0; i < record->deliveries_count; i++)
        if (destination_eq(record->deliveries[i].to, to))
            return &record->deliveries[i];
    return NULL;
}

/* A time interval applies only to its own route, so it does not explain a miss on another. */
static enum outcome_reason weight_of(const struct incident_delivery *delivery)
{
    return delivery->reason == REASON_TIME_INTERVAL ? REASON_DISCARDED : delivery->reason;
}

const struct incident_delivery *incident_deciding_among(const struct incident_record *record,
                                                        incident_delivery_test *counts,
                                                        const void *arg)
{
    const struct incident_delivery *best = NULL;
    for (size_t i = 0; i < record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &record->deliveries[i];
        if (delivery->reason == REASON_NOT_DUE || !counts(arg, record, delivery))
            continue;
        if (!best || weight_of(delivery) > weight_of(best) ||
            (delivery->notified_at && delivery->notified_at < best->notified_at))
            best = delivery;
    }
    return best;
}

static bool is_to_receiver(const void *arg, const struct incident_record *,
                           const struct incident_delivery *delivery)
{
    const struct str *receiver = arg;
    return receiver->n == 0 || str_eq(*receiver, destination_receiver(delivery->to->integration));
}

const struct incident_delivery *incident_deciding(const struct incident_record *record,
                                                  struct str receiver)
{
    return incident_deciding_among(record, is_to_receiver, &receiver);
}

wall_ms incident_notified_at(const struct incident_record *record)
{
    const struct incident_delivery *deciding = incident_deciding(record, /*receiver=*/STR_EMPTY);
    return deciding ? deciding->notified_at : 0;
}

struct history_text_query incident_text_query(const struct incident_record *record,
                                              wall_ms next_began_at)
{
    /* A client can give the same start to all of its incidents. */
    const wall_ms older_ended_at = record->older ? record->older->ended_at : 0;
    return (struct history_text_query){ .fp = record->fp,
                                        .from = max_i64(record->began_at - 1, older_ended_at) + 1,
                                        .to =
                                            record->ended_at ? record->ended_at : next_began_at - 1,
                                        .notified_at = incident_notified_at(record) };
}

static bool gap_matters(enum outcome_gap gap, enum outcome_reason reason)
{
    if (reason <= REASON_NO_RECEIVER)
        return false;
    if (reasons[reason].outcome == OUTCOME_MUTED)
        return gap == GAP_BEFORE_RECORDS;
    return (reasons[reason].outcome == OUTCOME_MISSED ||
            reasons[reason].outcome == OUTCOME_BRIEF) &&
           gap != GAP_NONE;
}

enum outcome incident_outcome(const struct incident_record *record,
                              const struct incident_delivery *delivery)
{
    /* In a cluster, every brief incident has this gap for minutes. Only its reason states that. */
    if (delivery->reason == REASON_NO_FLUSH && record->gap == GAP_IN_PROGRESS)
        return OUTCOME_BRIEF;
    if (gap_matters(record->gap, delivery->reason))
        return OUTCOME_UNKNOWN;
    return reasons[delivery->reason].outcome;
}

bool incident_is_waiting(const struct incident_record *record,
                         const struct incident_delivery *delivery)
{
    const enum outcome_reason reason = delivery->reason;
    return record->is_firing && !delivery->is_muted &&
           (reason == REASON_NO_FLUSH || reason == REASON_WAITING ||
            outcome_reason_is_failure(reason));
}

void incident_write_reason(struct buf *out, const struct incident_record *record,
                           const struct incident_delivery *delivery)
{
    if (record->is_firing && delivery->reason == REASON_NO_FLUSH)
        buf_c(out, "the alert waits for the next flush of its group");
    else if (record->is_firing && delivery->reason == REASON_WAITING)
        buf_c(out, "the notification waits for the cluster or for the receiver");
    else
        buf_c(out, outcome_reason_text(delivery->reason));
    if (delivery->error)
        buf_printf(out, " (%s)", delivery->error);
    if (delivery->is_muted)
        buf_c(out, ", and the alert was then muted");
    if (gap_matters(record->gap, delivery->reason))
        buf_printf(out, ", but %s", outcome_gap_text(record->gap));
}

wall_ms incident_shown_start(const struct incident_record *record,
                             const struct incident_delivery *deciding)
{
    /* After a gap, the first report that this replica saw need not be the first one. */
    if (deciding->notified_at || record->gap != GAP_NONE)
        return record->began_at;
    return max_i64(record->began_at, record->reported_at);
}

int64_t incident_delay_ms(const struct incident_record *record,
                          const struct incident_delivery *delivery)
{
    const bool is_known = record->reported_at && delivery->notified_at >= record->reported_at;
    return is_known ? delivery->notified_at - record->reported_at : -1;
}

/* ---- Events ---- */

static void write_text(struct buf *out, struct str text)
{
    uvarint_write(out, text.n);
    buf_str(out, text);
}

/* A time is stored as its age plus 1, or as 0 if it is not set. */
static void write_time(struct buf *out, wall_ms now, wall_ms time)
{
    uvarint_write(out, time > 0 ? (uint64_t)(now - min_i64(time, now)) + 1 : 0);
}

static bool take_time(struct str *rest, wall_ms now, wall_ms *time)
{
    uint64_t stored;
    if (!uvarint_take(rest, &stored) || now < 0 || stored > (uint64_t)now)
        return false;
    *time = stored ? now - (int64_t)stored + 1 : 0;
    return true;
}

void incident_to_events(const struct incident_record *record, wall_ms now, history_event_fn *visit,
                        void *arg)
{
    struct buf list = { 0 };
    buf_be64(&list, record->fp);
    uvarint_write(&list, FORMAT_VERSION);
    uvarint_write(&list, record->gap);
    write_time(&list, now, record->began_at);
    write_time(&list, now, record->reported_at);
    write_time(&list, now, record->ended_at);

    /* A member's derivation does not name its rotation, so the receivers of the routes are stored
     * with it, even if they have no outcome. */
    bool has_member = false;
    for (size_t i = 0; i < record->deliveries_count; i++)
        has_member |= str_starts(record->deliveries[i].to->derivation, DERIVATION_OF_MEMBER);

    const size_t header_bytes = list.n;
    for (size_t i = 0; i < record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &record->deliveries[i];
        if (delivery->reason != REASON_NOT_DUE || (has_member && delivery->to->derivation.n == 0)) {
            write_text(&list, delivery->to->integration);
            write_text(&list, delivery->to->derivation);
            uvarint_write(&list, delivery->reason);
            write_time(&list, now, delivery->notified_at);
            write_text(&list, delivery->error ? str_c(delivery->error) : STR_EMPTY);
        }
        if ((i + 1) % EVENT_DELIVERIES_MAX == 0 || i + 1 == record->deliveries_count) {
            visit(arg, &(struct history_event){ .kind = HISTORY_OUTCOME,
                                                .at = now,
                                                .seconds = (double)(now - record->began_at) / 1000,
                                                .list = buf_view(&list) });
            buf_truncate(&list, header_bytes);
        }
    }
    buf_deinit(&list);
}

static bool add_event(void *history, const struct history_event *event)
{
    history_add(history, event);
    return true;
}

void incident_add_to_history(struct history *history, wall_ms now,
                             const struct incident_record *record)
{
    incident_to_events(record, now, add_event, history);
}

static bool take_delivery(struct str *rest, wall_ms now, struct arena *arena,
                          struct incident_delivery *delivery)
{
    struct destination_name *to = ARENA_NEW(arena, struct destination_name);
    uint64_t reason;
    struct str error;
    if (!uvarint_take_str(rest, &to->integration) || !uvarint_take_str(rest, &to->derivation) ||
        !uvarint_take(rest, &reason) || reason >= OUTCOME_REASONS ||
        !take_time(rest, now, &delivery->notified_at) || !uvarint_take_str(rest, &error))
        return false;
    delivery->to = to;
    delivery->reason = (enum outcome_reason)reason;
    delivery->error = error.n ? arena_str(arena, error_text_without_body(error)).p : NULL;
    return (reason == REASON_NOTIFIED) == (delivery->notified_at != 0);
}

bool incident_from_event(const struct history_event *event, struct arena *arena,
                         struct incident_record *record)
{
    if (event->kind != HISTORY_OUTCOME || event->list.n < sizeof(fingerprint))
        return false;

    *record = (struct incident_record){ .fp = get_be64(event->list.p) };
    struct str rest = str_from(event->list, sizeof(fingerprint));
    uint64_t version, gap;
    if (!uvarint_take(&rest, &version) || version != FORMAT_VERSION || !uvarint_take(&rest, &gap) ||
        gap >= OUTCOME_GAPS || !take_time(&rest, event->at, &record->began_at) ||
        !take_time(&rest, event->at, &record->reported_at) ||
        !take_time(&rest, event->at, &record->ended_at))
        return false;
    record->gap = (enum outcome_gap)gap;

    size_t capacity = 0;
    while (rest.n && record->deliveries_count < EVENT_DELIVERIES_MAX) {
        ARENA_RESERVE(arena, record->deliveries, capacity, record->deliveries_count + 1);
        if (!take_delivery(&rest, event->at, arena,
                           &record->deliveries[record->deliveries_count++]))
            return false;
    }
    return rest.n == 0;
}

/* ---- Merging ---- */

/* Returns true if a is an earlier incident than b. The first report of b counts too, because a
 * client can give the same start to all of its incidents. If b was notified before that report, it
 * is a replica's late view of an incident that existed by then. If a was first notified during b,
 * its replica did not know b, and both records have that notification. */
static bool precedes(const struct incident_record *a, const struct incident_record *b)
{
    if (a->ended_at) {
        const wall_ms notified_at = incident_notified_at(b);
        const wall_ms seen_at = notified_at ? min_i64(notified_at, b->reported_at) : b->reported_at;
        return max_i64(a->ended_at, incident_notified_at(a)) < max_i64(b->began_at, seen_at);
    }

    wall_ms last_seen_at = max_i64(a->began_at, a->reported_at);
    for (size_t i = 0; i < a->deliveries_count; i++)
        last_seen_at = max_i64(last_seen_at, a->deliveries[i].notified_at);
    return last_seen_at < b->began_at;
}

bool incident_overlaps(const struct incident_record *a, const struct incident_record *b)
{
    return !precedes(a, b) && !precedes(b, a);
}

void incident_set_init(struct incident_set *set, struct arena *arena)
{
    *set = (struct incident_set){ .arena = arena };
    arena_init(&set->scratch, ARENA_NO_LIMIT);
}

void incident_set_deinit(struct incident_set *set)
{
    arena_deinit(&set->scratch);
    map64_deinit(&set->latest);
    map64_deinit(&set->names);
}

static const struct destination_name *intern_name(struct incident_set *set,
                                                  struct destination_name name)
{
    struct destination_name *copy = map64_get(&set->names, destination_id(name));
    if (!copy) {
        copy = destination_copy(set->arena, name);
        map64_put(&set->names, destination_id(name), copy);
    }
    return copy;
}

static void merge_delivery(struct incident_set *set, struct incident_record *record,
                           const struct incident_delivery *other)
{
    struct incident_delivery *delivery = incident_find(record, other->to);
    if (!delivery) {
        /* The array is full whenever its length is 0 or a power of two. */
        const size_t count = record->deliveries_count++;
        if ((count & (count - 1)) == 0) {
            const struct incident_delivery *old = record->deliveries;
            record->deliveries = arena_alloc_array(set->arena, max_size(2 * count, 1), sizeof *old);
            for (size_t i = 0; i < count; i++)
                record->deliveries[i] = old[i];
        }
        delivery = &record->deliveries[count];
        delivery->to = intern_name(set, *other->to);
    }

    if (other->reason < delivery->reason)
        return;
    if (other->reason > delivery->reason || other->notified_at < delivery->notified_at)
        *delivery = (struct incident_delivery){ .to = delivery->to,
                                                .reason = other->reason,
                                                .notified_at = other->notified_at };
    delivery->is_muted |= other->is_muted;
    if (other->error && !delivery->error)
        delivery->error = arena_str(set->arena, str_c(other->error)).p;
}

static void merge_record(struct incident_set *set, struct incident_record *merged,
                         const struct incident_record *record)
{
    merged->began_at = min_i64(merged->began_at, record->began_at);
    merged->is_firing |= record->is_firing;
    merged->ended_at = merged->is_firing ? 0 : max_i64(merged->ended_at, record->ended_at);
    if (record->reported_at && (!merged->reported_at || record->reported_at < merged->reported_at))
        merged->reported_at = record->reported_at;
    if (record->gap < merged->gap)
        merged->gap = record->gap;
    for (size_t i = 0; i < record->deliveries_count; i++)
        merge_delivery(set, merged, &record->deliveries[i]);
}

void incident_set_add(struct incident_set *set, const struct incident_record *record)
{
    struct incident_record *latest = map64_get(&set->latest, record->fp);
    struct incident_record **link = &latest;
    while (*link && precedes(record, *link))
        link = &(*link)->older;

    struct incident_record *merged = *link;
    if (!merged || precedes(merged, record)) {
        merged = ARENA_NEW(set->arena, struct incident_record);
        *merged = (struct incident_record){
            .fp = record->fp, .began_at = record->began_at, .gap = record->gap, .older = *link
        };
        *link = merged;
        map64_put(&set->latest, record->fp, latest);
    }

    merge_record(set, merged, record);

    /* An earlier start or notification can show that the previous record has the same incident. */
    while (merged->older && !precedes(merged->older, merged)) {
        merge_record(set, merged, merged->older);
        merged->older = merged->older->older;
    }
}

void incident_set_add_event(struct incident_set *set, const struct history_event *event,
                            const struct map64 *only)
{
    struct incident_record record;
    arena_reset(&set->scratch);
    if (incident_from_event(event, &set->scratch, &record) && (!only || map64_get(only, record.fp)))
        incident_set_add(set, &record);
}
