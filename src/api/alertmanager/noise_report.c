/* Computes the noise report in four passes over the history, each from the oldest event:
 *
 * 1. Merge the records of incidents.
 * 2. Index the alerts, of which other events have only the fingerprints, and list their firings.
 * 3. Replay the notifications and acknowledgements, and count them.
 * 4. Replay them again to fill the buckets, which only the rows within the limit get.
 *
 * An incident begins and ends when its record says so, as in all other reports. The events only
 * divide it into firings. */
#include "api/alertmanager/noise_report.h"

#include "api/alertmanager/deliveries_int.h"
#include "api/alertmanager/events_int.h"
#include "api/alertmanager/listing_int.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"

#include <stdlib.h>

#define EVENTS_PER_CHECK 256 /* How often a pass checks whether the call is cancelled. */

/* A row while it is being counted. */
struct tally {
    struct noise_row row;
    uint64_t last_event;    /* An event counts once, however many of the row's alerts it lists. */
    wall_ms counted_until;  /* The end of the time that NOISE_FIRING_MS includes so far. */
    int64_t *ack_delays_ms; /* Has row.figures[NOISE_ACKS] elements. */
    size_t ack_delays_capacity;
    int64_t sort_value;
};

/* A period in which an alert fired. */
struct firing {
    wall_ms recorded_at; /* The time of the event for its start, or 0 if there is none. */
    wall_ms began_at;    /* 0 if it is unknown. */
    wall_ms ended_at;    /* INT64_MAX if no end is known. */
    struct tally *name;
    struct firing *older;
};

struct alert_track {
    struct firing *firings;  /* Newest first. */
    struct tally *name;      /* NULL if the alert does not match the filter. */
    wall_ms acknowledged_at; /* 0 if the history has no such event. */
};

struct replay {
    const struct api_call *call;
    const struct noise_query *query;
    struct arena *arena;
    struct arena scratch;
    struct map64 alerts;         /* Maps fingerprints to struct alert_track. */
    struct map names, receivers; /* Map names to struct tally. */
    struct tally total;
    struct incident_set records;
    struct firing **firings; /* Those of all alerts. */
    size_t firings_count, firings_capacity;
    int64_t *delays_ms;
    size_t delays_count, delays_capacity;
    int64_t partly_attributed;
    uint64_t event_number;
    size_t held_bytes; /* The memory of the maps that has been charged to the call. */
};

static struct tally *tally_get(struct replay *replay, struct map *tallies, struct str name)
{
    struct tally *tally = map_get(tallies, name);
    if (!tally) {
        tally = ARENA_NEW(replay->arena, struct tally);
        tally->row.name = arena_str(replay->arena, name);
        map_put(tallies, tally->row.name, tally);
    }
    return tally;
}

/* Starts the work for one event. Returns false if the call is cancelled. */
static bool begin_event(struct replay *replay)
{
    arena_reset(&replay->scratch);
    replay->event_number++;
    if (replay->event_number % EVENTS_PER_CHECK)
        return true;

    const size_t bytes =
        (replay->alerts.capacity + replay->records.latest.capacity) * sizeof(struct map64_slot) +
        replay->names.capacity * sizeof(struct map_slot);
    api_hold(replay->call, bytes - replay->held_bytes);
    replay->held_bytes = bytes;
    return !api_cancelled(replay->call);
}

/* ---- Indexing ---- */

/* Returns NULL if the alert does not match the filter. */
static struct alert_track *index_alert(struct replay *replay, struct labels labels)
{
    const fingerprint fp = labels_fingerprint(labels);
    struct alert_track *alert = map64_get(&replay->alerts, fp);
    if (!alert) {
        alert = ARENA_NEW(replay->arena, struct alert_track);
        if (!replay->query->filters.n || api_matches(replay->call, &replay->query->filters, labels))
            alert->name = tally_get(replay, &replay->names, labels_get(labels, STR("alertname")));
        map64_put(&replay->alerts, fp, alert);
    }
    return alert->name ? alert : NULL;
}

/* Inserts a firing without a start or an end at `link`, which is in the alert's list. */
static struct firing *add_firing(struct replay *replay, const struct alert_track *alert,
                                 struct firing **link)
{
    struct firing *firing = ARENA_NEW(replay->arena, struct firing);
    *firing = (struct firing){ .ended_at = INT64_MAX, .name = alert->name, .older = *link };
    *link = firing;
    ARENA_RESERVE(replay->arena, replay->firings, replay->firings_capacity,
                  replay->firings_count + 1);
    replay->firings[replay->firings_count++] = firing;
    return firing;
}

static void index_state_change(struct replay *replay, struct alert_track *alert,
                               const struct history_event *event)
{
    struct firing *last = alert->firings;
    const wall_ms at = history_happened_at(event);

    /* After a restart, both a peer and this replica can have recorded the same change. */
    if (event->kind == HISTORY_RESOLVED) {
        if (!last)
            last = add_firing(replay, alert, &alert->firings);
        if (last->ended_at == INT64_MAX)
            last->ended_at = at;
    } else if (!last || last->ended_at != INT64_MAX) {
        struct firing *firing = add_firing(replay, alert, &alert->firings);
        firing->recorded_at = event->at;

        /* A client can give the same start to all of its firings. */
        firing->began_at = last && at < last->ended_at ? event->at : at;
    }
}

static bool index_event(void *arg, const struct history_event *event)
{
    struct replay *replay = arg;
    const bool is_change = event->kind == HISTORY_FIRING || event->kind == HISTORY_RESOLVED;
    struct alert_track *alert = is_change ? index_alert(replay, event->labels) : NULL;
    if (alert && event->at > 0)
        index_state_change(replay, alert, event);
    return begin_event(replay);
}

static void index_current_alerts(struct replay *replay, const struct dispatch_view *current)
{
    for (size_t i = 0; current && i < current->alerts_count && begin_event(replay); i++) {
        const struct dispatch_alert_row *row = &current->alerts[i];
        struct alert_track *alert = index_alert(replay, alert_labels(row->alert, &replay->scratch));
        if (alert && !alert->firings && wire_time_cmp(row->ends_at, replay->call->now) >= 0)
            add_firing(replay, alert, &alert->firings)->began_at = row->began_at;
    }
}

/* Returns true unless the firing belongs to an earlier incident than the record. */
static bool is_of_incident(const struct firing *firing, const struct incident_record *record)
{
    const struct incident_record *older = record->older;
    if (!older)
        return firing->ended_at >= record->began_at;
    const wall_ms from = older->ended_at ? older->ended_at : record->began_at;
    return max_i64(firing->recorded_at, firing->began_at) >= from;
}

/* Gives the firings of an alert the start and the end of their incidents, and adds a firing for an
 * incident whose events are missing. */
static void apply_records(struct replay *replay, struct alert_track *alert,
                          const struct incident_record *record)
{
    struct firing **link = &alert->firings;
    for (; record; record = record->older) {
        const struct incident_delivery *deciding =
            incident_deciding(record, /*receiver=*/STR_EMPTY);
        while (*link && record->ended_at && (*link)->began_at > record->ended_at)
            link = &(*link)->older;

        struct firing *oldest = NULL;
        struct firing *newest = *link;
        for (; *link && is_of_incident(*link, record); link = &(*link)->older)
            oldest = *link;
        if (!oldest && (record->ended_at || record->is_firing)) {
            newest = oldest = add_firing(replay, alert, link);
            link = &oldest->older;
        }
        if (!oldest)
            continue;

        oldest->began_at = deciding ? incident_shown_start(record, deciding) : record->began_at;
        if (record->ended_at)
            newest->ended_at = record->ended_at;
    }
}

/* ---- Counting ---- */

static bool in_period(const struct replay *replay, wall_ms at)
{
    return at >= replay->query->from && at <= replay->query->to;
}

static size_t bucket_index(const struct replay *replay, wall_ms at)
{
    const size_t index = (size_t)((at - replay->query->buckets_start) / replay->query->step_ms);
    ASSERT(index < replay->query->buckets_count);
    return index;
}

/* Counts the start of a firing. That may be known although it is older than the history. */
static void count_firing(const struct replay *replay, struct tally *tally,
                         const struct firing *firing)
{
    const wall_ms at = firing->began_at;
    if (!at || at < replay->query->requested_from || at > replay->query->to)
        return;
    tally->row.figures[NOISE_FIRINGS]++;
    if (firing->older && at - firing->older->ended_at <= NOISE_FLAP_WINDOW_MS)
        tally->row.figures[NOISE_FLAPS]++;
}

/* Adds the part of a firing that the row does not have yet. Call it in the order of the starts. */
static void count_firing_time(const struct replay *replay, struct tally *tally,
                              const struct firing *firing)
{
    const struct noise_query *query = replay->query;
    const wall_ms from =
        max_i64(max_i64(firing->began_at, query->requested_from), tally->counted_until);
    const wall_ms to = min_i64(firing->ended_at, query->to);
    if (to <= from)
        return;
    tally->row.figures[NOISE_FIRING_MS] += to - from;
    tally->counted_until = to;
}

static int by_start(const void *a, const void *b)
{
    const struct firing *x = *(struct firing *const *)a, *y = *(struct firing *const *)b;
    return (x->began_at > y->began_at) - (x->began_at < y->began_at);
}

/* Counts the firings for the alert names and the total. */
static void count_firings(struct replay *replay)
{
    for (size_t i = 0; i < replay->firings_count; i++) {
        struct firing *firing = replay->firings[i];
        count_firing(replay, firing->name, firing);
        count_firing(replay, &replay->total, firing);
        if (!firing->began_at)
            firing->began_at = replay->query->from;
    }

    mem_sort(replay->firings, replay->firings_count, sizeof(struct firing *), by_start);
    for (size_t i = 0; i < replay->firings_count; i++) {
        count_firing_time(replay, replay->firings[i]->name, replay->firings[i]);
        count_firing_time(replay, &replay->total, replay->firings[i]);
    }
}

/* The firings of one incident, from `newest` up to but not including `end`. */
struct firing_span {
    const struct firing *newest, *end;
};

/* Takes the firings that belong to an incident. Call it for an alert's records, newest first. */
static struct firing_span take_firings(struct alert_track *alert,
                                       const struct incident_record *record)
{
    if (!alert)
        return (struct firing_span){ 0 };

    const struct firing *newest = alert->firings;
    while (alert->firings && is_of_incident(alert->firings, record))
        alert->firings = alert->firings->older;
    return (struct firing_span){ newest, alert->firings };
}

/* Counts an incident by its outcome at a receiver, or at all of them if that is empty. It belongs
 * to the time of its first notification, or else of its end. The firings of a receiver are those
 * of the incidents that were routed to it. Returns the delay, or -1. */
static int64_t count_incident(const struct replay *replay, struct tally *tally,
                              const struct incident_record *record, struct firing_span firings,
                              const struct receiver_selector *receiver)
{
    const struct incident_delivery *deciding = receiver_selector_deciding(receiver, record);
    if (deciding && receiver->name.n)
        for (const struct firing *f = firings.newest; f != firings.end; f = f->older)
            count_firing(replay, tally, f);

    const wall_ms at = deciding && deciding->notified_at ? deciding->notified_at : record->ended_at;
    if (!deciding || !at || !in_period(replay, at))
        return -1;
    tally->row.outcomes[incident_outcome(record, deciding)]++;
    return incident_delay_ms(record, deciding);
}

/* Returns the row of a delivery's receiver, or NULL if the query excludes it. */
static struct tally *receiver_of(struct replay *replay, const struct incident_record *record,
                                 const struct incident_delivery *delivery)
{
    if (delivery->reason == REASON_NOT_DUE ||
        !receiver_selector_has_delivery(&replay->query->receiver, record, delivery))
        return NULL;
    return tally_get(replay, &replay->receivers, destination_receiver(delivery->to->integration));
}

static void replay_record(struct replay *replay, const struct incident_record *record)
{
    struct alert_track *alert = map64_get(&replay->alerts, record->fp);
    if (alert ? !alert->name : replay->query->filters.n > 0)
        return;

    const struct firing_span firings = take_firings(alert, record);
    if (alert)
        count_incident(replay, alert->name, record, firings, &replay->query->receiver);
    const int64_t delay_ms =
        count_incident(replay, &replay->total, record, firings, &replay->query->receiver);
    if (delay_ms >= 0) {
        ARENA_RESERVE(replay->arena, replay->delays_ms, replay->delays_capacity,
                      replay->delays_count + 1);
        replay->delays_ms[replay->delays_count++] = delay_ms;
    }

    for (size_t i = 0; i < record->deliveries_count; i++) {
        struct tally *receiver = receiver_of(replay, record, &record->deliveries[i]);
        if (receiver && receiver->last_event != replay->event_number) {
            receiver->last_event = replay->event_number;
            count_incident(replay, receiver, record, firings,
                           &(struct receiver_selector){ .name = receiver->row.name });
        }
    }
}

static void count_notification(const struct replay *replay, struct tally *tally,
                               const struct history_event *event)
{
    if (!in_period(replay, event->at) || tally->last_event == replay->event_number)
        return;
    tally->last_event = replay->event_number;

    const bool sent = event->kind == HISTORY_SENT;
    uint64_t count = 1;
    if (event->kind == HISTORY_RETRIED && !num_parse_u64(event->text, 10, &count))
        return;
    tally->row.figures[sent ? NOISE_NOTIFICATIONS : NOISE_FAILURES] += (uint32_t)count;
    if (sent && tally->row.buckets)
        tally->row.buckets[bucket_index(replay, event->at)]++;
}

/* Returns true if the group has a label that one of the filters tests. */
static bool filters_apply_to(const struct matchers *filters, struct labels group)
{
    for (size_t i = 0; i < filters->n; i++)
        if (labels_has(group, filters->v[i].name))
            return true;
    return false;
}

static void replay_notification(struct replay *replay, const struct history_event *event)
{
    const struct str receiver_name = destination_receiver(event->receiver);
    if (!receiver_selector_has_event(&replay->query->receiver, event))
        return;
    struct tally *receiver = tally_get(replay, &replay->receivers, receiver_name);

    bool matches = false, all_known = history_list_is_complete(event);
    for (size_t i = 0; i < history_list_count(event) && i < event->count - event->truncated; i++) {
        fingerprint fp;
        history_list_at(event, i, &fp);
        struct alert_track *alert = map64_get(&replay->alerts, fp);
        all_known = all_known && alert;
        if (!alert || !alert->name)
            continue;

        matches = true;
        count_notification(replay, alert->name, event);
    }

    /* The labels of the group stand in for the alerts that are unknown. */
    if (!all_known && in_period(replay, event->at) && !api_cancelled(replay->call)) {
        const struct labels group = listing_event_labels(&replay->scratch, event);
        const struct str name = labels_get(group, STR("alertname"));
        matches = matches || api_event_labels_match(&replay->query->filters, event, group);
        const bool may_match = matches || !filters_apply_to(&replay->query->filters, group);
        if (matches && name.n)
            count_notification(replay, tally_get(replay, &replay->names, name), event);
        else if (may_match && event->kind == HISTORY_SENT)
            replay->partly_attributed++;
    }

    if (matches) {
        count_notification(replay, receiver, event);
        count_notification(replay, &replay->total, event);
    }
}

/* Counts an acknowledgement once for the row, with the longest delay among its alerts. */
static void count_ack(const struct replay *replay, struct tally *tally, int64_t delay_ms)
{
    size_t count = (size_t)tally->row.figures[NOISE_ACKS];
    if (tally->last_event != replay->event_number) {
        tally->last_event = replay->event_number;
        ARENA_RESERVE(replay->arena, tally->ack_delays_ms, tally->ack_delays_capacity, count + 1);
        tally->ack_delays_ms[count++] = 0;
        tally->row.figures[NOISE_ACKS]++;
    }
    tally->ack_delays_ms[count - 1] = max_i64(tally->ack_delays_ms[count - 1], delay_ms);
}

/* A silence event is an acknowledgement if it lists alerts. */
static void replay_ack(struct replay *replay, const struct history_event *event)
{
    for (size_t i = 0; i < history_list_count(event); i++) {
        fingerprint fp;
        history_list_at(event, i, &fp);
        struct alert_track *alert = map64_get(&replay->alerts, fp);
        const struct incident_record *record = map64_get(&replay->records.latest, fp);
        while (record && record->began_at > event->at)
            record = record->older;

        /* Only the first acknowledgement of an incident counts. */
        if (!alert || !alert->name || !record || alert->acknowledged_at >= record->began_at ||
            (record->ended_at && record->ended_at < event->at))
            continue;
        alert->acknowledged_at = event->at;

        for (size_t k = 0; in_period(replay, event->at) && k < record->deliveries_count; k++) {
            const struct incident_delivery *delivery = &record->deliveries[k];
            struct tally *receiver = receiver_of(replay, record, delivery);
            if (!receiver || !delivery->notified_at || delivery->notified_at > event->at)
                continue;
            const int64_t delay_ms = event->at - delivery->notified_at;
            count_ack(replay, receiver, delay_ms);
            count_ack(replay, alert->name, delay_ms);
            count_ack(replay, &replay->total, delay_ms);
        }
    }
}

static bool replay_event(void *arg, const struct history_event *event)
{
    struct replay *replay = arg;
    if (!begin_event(replay))
        return false;
    if (event->at < 0 || event->at > replay->query->to)
        return true;

    if (event->kind == HISTORY_SENT || event->kind == HISTORY_FAILED) {
        replay_notification(replay, event);
    } else if (event->kind == HISTORY_RETRIED) {
        /* This kind stores no count. Without a list, the labels of its group stand in. */
        struct history_event counted = *event;
        counted.count = max_size(history_list_count(event), 1);
        replay_notification(replay, &counted);
    } else if (event->kind == HISTORY_SILENCED) {
        replay_ack(replay, event);
    }
    return true;
}

/* ---- Passes ---- */

static void reset_tally(struct tally *tally)
{
    memset(tally->row.figures, 0, sizeof tally->row.figures);
}

static int by_delay(const void *a, const void *b)
{
    const int64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* Sorts at least one delay, and returns their median. */
static int64_t sort_for_median(int64_t *delays, size_t count)
{
    qsort(delays, count, sizeof *delays, by_delay);
    return (delays[(count - 1) / 2] + delays[count / 2]) / 2;
}

static void finish_tally(struct tally *tally)
{
    const size_t count = (size_t)tally->row.figures[NOISE_ACKS];
    if (count)
        tally->row.figures[NOISE_ACK_MS] = sort_for_median(tally->ack_delays_ms, count);
}

static void for_each_tally(struct replay *replay, void (*apply)(struct tally *tally))
{
    apply(&replay->total);
    for (size_t i = 0, cursor = 0; i < replay->names.count; i++)
        apply(map_next(&replay->names, &cursor));
    for (size_t i = 0, cursor = 0; i < replay->receivers.count; i++)
        apply(map_next(&replay->receivers, &cursor));
}

static void replay_history(struct replay *replay, const struct history_view *history)
{
    replay->partly_attributed = 0;
    for_each_tally(replay, reset_tally);
    for (size_t i = 0, cursor = 0; i < replay->alerts.count; i++) {
        struct alert_track *alert = map64_next(&replay->alerts, &cursor);
        alert->acknowledged_at = 0;
    }

    history_view_visit(history, replay_event, replay);
    for_each_tally(replay, finish_tally);
}

static int by_rank(const void *a, const void *b)
{
    const struct tally *x = *(struct tally *const *)a, *y = *(struct tally *const *)b;
    if (x->sort_value != y->sort_value)
        return x->sort_value > y->sort_value ? -1 : 1;

    /* Only counts break a tie, because times differ slightly between replicas. */
    for (size_t i = NOISE_NOTIFICATIONS; i <= NOISE_FLAPS; i++)
        if (x->row.figures[i] != y->row.figures[i])
            return x->row.figures[i] > y->row.figures[i] ? -1 : 1;
    return str_cmp(x->row.name, y->row.name);
}

/* Gives the row its buckets, and returns a copy that shares them. */
static struct noise_row select_row(const struct replay *replay, struct tally *tally)
{
    if (replay->query->buckets_count)
        tally->row.buckets = arena_alloc_array(replay->arena, replay->query->buckets_count,
                                               sizeof *tally->row.buckets);
    return tally->row;
}

static struct noise_table select_rows(const struct replay *replay, const struct map *tallies)
{
    static const struct noise_row idle;
    struct noise_table table = { 0 };
    struct tally **ranked =
        arena_alloc_array(replay->arena, tallies->count, sizeof(struct tally *));
    for (size_t i = 0, cursor = 0; i < tallies->count; i++) {
        struct tally *tally = map_next(tallies, &cursor);
        if (memcmp(tally->row.figures, idle.figures, sizeof idle.figures) != 0 ||
            memcmp(tally->row.outcomes, idle.outcomes, sizeof idle.outcomes) != 0)
            ranked[table.total_count++] = tally;
        tally->sort_value = tally->row.figures[replay->query->sort];
    }
    if (table.total_count)
        qsort(ranked, table.total_count, sizeof(struct tally *), by_rank);

    table.rows_count = min_size(table.total_count, replay->query->limit);
    table.rows = arena_alloc_array(replay->arena, table.rows_count, sizeof *table.rows);
    for (size_t i = 0; i < table.rows_count; i++)
        table.rows[i] = select_row(replay, ranked[i]);
    return table;
}

struct noise_report noise_report_compute(const struct api_op *op, const struct noise_query *query,
                                         const struct dispatch_view *current)
{
    const struct api_call *call = op->user;
    struct history_view *history = op->history;
    struct replay replay = { .call = call, .query = query, .arena = call->req->arena };
    arena_init(&replay.scratch, ARENA_NO_LIMIT);
    incident_set_init(&replay.records, replay.arena);

    api_read_incidents(op, /*only=*/NULL, &replay.records);
    history_view_narrow(history,
                        (struct history_needs){ .kinds = ~HISTORY_KIND_BIT(HISTORY_OUTCOME) });
    history_view_visit(history, index_event, &replay);
    index_current_alerts(&replay, current);
    replay_history(&replay, history);
    const struct incident_record *record;
    for (size_t cursor = 0; (record = map64_next(&replay.records.latest, &cursor)) != NULL;) {
        struct alert_track *alert = map64_get(&replay.alerts, record->fp);
        if (alert && alert->name)
            apply_records(&replay, alert, record);
        for (; record && begin_event(&replay); record = record->older)
            replay_record(&replay, record);
    }

    /* Only a record says to which receivers a firing was routed. */
    if (!query->receiver.name.n)
        count_firings(&replay);

    struct noise_report report = {
        .total = select_row(&replay, &replay.total),
        .alerts = select_rows(&replay, &replay.names),
        .receivers = select_rows(&replay, &replay.receivers),
        .partly_attributed = replay.partly_attributed,
        .median_delay_ms = -1,
    };
    if (replay.delays_count) {
        report.median_delay_ms = sort_for_median(replay.delays_ms, replay.delays_count);
        report.longest_delay_ms = replay.delays_ms[replay.delays_count - 1];
    }
    if (query->buckets_count)
        replay_history(&replay, history);

    incident_set_deinit(&replay.records);
    map64_deinit(&replay.alerts);
    map_deinit(&replay.names);
    map_deinit(&replay.receivers);
    arena_deinit(&replay.scratch);
    return report;
}
