/* Collects the evidence for the record of each incident. internals/outcomes.md has the rules.
 *
 *           the alert's period opens        it closes         no delivery is in progress
 *   (none) -------------------------> open ----------> ended ---------------------------> (history)
 *
 * Invariants:
 * - O1: The functions here change nothing that a notification depends on.
 * - O2: Only the latest record of an alert can be open. Every other one has a struct ending.
 * - O3: A renewal costs nothing. A flush looks up only its resolved alerts, unless another one in
 *   its group still waits for its first result. */
#include "report/reporter_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"

#include <stdlib.h>

/* The time for a peer's log entry to arrive. A shorter suspension loses none. */
static const int64_t PROPAGATION_MS = 5000;

/* An open record is not stored again within this time. */
static const int64_t RENEWAL_AGE_MS_MIN = 30 * 60 * 1000;

enum { REVIEW_INTERVAL_MS = 1000, REVIEWS_PER_STEP = 500, ERROR_RUNES_MAX = 200 };

/* An incident that has ended and is not settled. */
struct ending {
    struct timer_entry timer;
    struct incident_record *record;
    uint64_t alert;        /* labels_nflog_hash() */
    wall_ms noticed_at;    /* Flushes that began later cannot deliver the incident. */
    mono_ms peers_done_at; /* From this time on, no peer can deliver the incident. */
    bool was_reviewed;
    bool counts_failures; /* The alert is not built in, and no failure has been counted yet. */
};

static struct destination *destination_of(const struct incident_delivery *delivery)
{
    return container_of(discard_const(delivery->to), struct destination, name);
}

static bool is_builtin(const struct alert_slot *slot)
{
    return builtin_alert_has_name(alert_label_value(slot->value, STR("alertname")));
}

/* Returns true if a group of the alert is still running a flush that began before a time. */
static bool has_flush_from_before(const struct reporter *reporter, const struct alert_slot *slot,
                                  wall_ms time)
{
    const struct alert_routing routing = dispatch_routing_of(reporter->dispatcher, slot);
    for (size_t i = 0; routing.set && i < routing.set->n_all; i++) {
        if (!routing.groups[i])
            continue;
        const struct group_info group = dispatch_group_info(routing.groups[i]);
        if (group.is_flushing && group.checked_at < time)
            return true;
    }
    return false;
}

/* ---- Evidence ---- */

/* Returns the delivery to a destination, and adds it if necessary. */
static struct incident_delivery *delivery_to(struct incident_record *record, struct destination *to)
{
    for (size_t i = 0; i < record->deliveries_count; i++)
        if (record->deliveries[i].to == &to->name)
            return &record->deliveries[i];

    to->refs++;
    record->deliveries = mem_realloc_array(record->deliveries, record->deliveries_count + 1,
                                           sizeof *record->deliveries);
    record->deliveries[record->deliveries_count] = (struct incident_delivery){ .to = &to->name };
    return &record->deliveries[record->deliveries_count++];
}

/* Keeps the evidence if it is stronger than what the record has. `at` is its time, and `error` may
 * be empty. The result of an attempt is written at once, so that it survives a crash. */
static void add_evidence(struct reporter *reporter, struct incident_record *record,
                         struct destination *to, enum outcome_reason reason, wall_ms at,
                         struct str error)
{
    struct incident_delivery *delivery = delivery_to(record, to);
    if (reason <= delivery->reason)
        return;
    if (reason == REASON_NOTIFIED && !incident_notified_at(record))
        reporter_text_notified(reporter, record, at);
    delivery->reason = reason;
    if (reason == REASON_NOTIFIED)
        delivery->notified_at = at;

    /* The series begin with the first flush, so that a scrape can see them before a failure. */
    if (reason >= REASON_WAITING && to->is_configured)
        reporter_destination_expose(&reporter->destinations, to);
    if (reason == REASON_NOTIFIED && to->is_configured) {
        counter_add(to->counts[OUTCOME_NOTIFIED], 1);
        if (incident_delay_ms(record, delivery) >= 0)
            histogram_observe(to->delay, (double)incident_delay_ms(record, delivery) / 1000);
    }
    if (!reporter->history || (reason < REASON_FAILED && error.n == 0))
        return;

    struct incident_delivery written[8] = { *delivery };
    struct incident_record part = *record;
    written[0].error =
        arena_str(&reporter->outcomes.scratch, utf8_prefix(error, ERROR_RUNES_MAX)).p;
    part.deliveries = written;
    part.deliveries_count = 1;

    /* The configured routes identify the rotation of a member. They get no outcome here. */
    const bool is_member = str_starts(delivery->to->derivation, DERIVATION_OF_MEMBER);
    for (size_t i = 0; is_member && i < record->deliveries_count; i++)
        if (record->deliveries[i].to->derivation.n == 0 &&
            part.deliveries_count < ARRAY_LEN(written))
            written[part.deliveries_count++].to = record->deliveries[i].to;

    part.gap = GAP_IN_PROGRESS;
    incident_add_to_history(reporter->history, max_i64(at, wire_time_to_ms(reporter->wall)), &part);
}

static enum outcome_gap gap_of(const struct outcomes *outcomes,
                               const struct incident_record *record)
{
    if (record->began_at < outcomes->records_since)
        return GAP_BEFORE_RECORDS;
    if (record->began_at < outcomes->started_at || record->began_at <= outcomes->interrupted_until)
        return GAP_INTERRUPTED;
    return record->gap;
}

/* ---- The end of an incident ---- */

static void free_record(struct reporter *reporter, struct incident_record *record)
{
    for (size_t i = 0; i < record->deliveries_count; i++)
        reporter_destination_release(&reporter->destinations,
                                     destination_of(&record->deliveries[i]));
    mem_free(record->deliveries);
    mem_free(record);
}

static void write_record(struct reporter *reporter, const struct incident_record *record)
{
    const wall_ms now = max_i64(wire_time_to_ms(reporter->wall), record->ended_at);
    if (reporter->history && record->is_shared)
        incident_to_events(record, now, reporter->outcomes.share, reporter->outcomes.share_arg);
    else if (reporter->history)
        incident_add_to_history(reporter->history, now, record);
}

/* Counts the deliveries that have failed, and warns. This does not wait for the peers, because the
 * operator may restart all replicas to repair the receiver. */
static void count_failures(struct reporter *reporter, struct ending *ending)
{
    if (!ending->counts_failures)
        return;
    for (size_t i = 0; i < ending->record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &ending->record->deliveries[i];
        struct destination *to = destination_of(delivery);
        if (!to->is_configured || !outcome_reason_is_failure(delivery->reason) ||
            delivery->is_muted)
            continue;
        reporter_destination_expose(&reporter->destinations, to);
        counter_add(to->undelivered, 1);
        reporter_destination_warn(&reporter->destinations, to, reporter->now);
        ending->counts_failures = false;
    }
}

/* Counts the outcomes that are not notified, and moves the record to the history. */
static void settle(struct reporter *reporter, struct ending *ending)
{
    struct outcomes *outcomes = &reporter->outcomes;
    struct incident_record *record = ending->record;
    record->gap = gap_of(outcomes, record);
    write_record(reporter, record);
    reporter_text_settled(reporter, record);

    for (size_t i = 0; i < record->deliveries_count; i++) {
        const struct incident_delivery *delivery = &record->deliveries[i];
        struct destination *to = destination_of(delivery);
        if (!to->is_configured || delivery->reason == REASON_NOT_DUE || delivery->notified_at)
            continue;
        reporter_destination_expose(&reporter->destinations, to);
        counter_add(to->counts[incident_outcome(record, delivery)], 1);
    }

    struct incident_record *latest = map64_remove(&outcomes->latest, ending->alert);
    struct incident_record **link = &latest;
    while (*link != record)
        link = &(*link)->older;
    *link = record->older;
    if (record->older && !record->older->superseded_at)
        record->older->superseded_at = record->began_at;
    if (latest)
        map64_put(&outcomes->latest, ending->alert, latest);
    free_record(reporter, record);
    mem_free(ending);
}

/* Incidents that end at about the same time are reviewed in one step. */
static void review_after(struct reporter *reporter, struct ending *ending, mono_ms at)
{
    timer_arm(&reporter->outcomes.endings, &ending->timer,
              mono_add(at, REVIEW_INTERVAL_MS - at.ms % REVIEW_INTERVAL_MS));
}

static void end_record(struct reporter *reporter, struct incident_record *record,
                       const struct alert_slot *slot, wall_ms ended_at)
{
    ASSERT(!record->ended_at); /* O2 */
    struct ending *ending = MEM_NEW(struct ending);
    *ending = (struct ending){ .record = record,
                               .alert = slot->value->nflog_hash,
                               .noticed_at = wire_time_to_ms(reporter->wall),
                               .peers_done_at = reporter->now };
    record->ended_at = max_i64(ended_at, max_i64(record->began_at, record->reported_at));

    bool all_notified = true;
    for (size_t i = 0; i < record->deliveries_count; i++)
        all_notified = all_notified && record->deliveries[i].notified_at;
    if (all_notified) {
        settle(reporter, ending);
        return;
    }

    const int64_t peers = (int64_t)reporter->outcomes.peers_count;
    const int64_t elapsed_ms = max_i64(ending->noticed_at - record->ended_at, 0);
    const struct alert_routing routing = dispatch_routing_of(reporter->dispatcher, slot);
    for (size_t i = 0; peers > 0 && routing.set && i < routing.set->n; i++) {
        const struct route *route = route_tree_at(reporter->config->routes, routing.set->v[i]);
        const int64_t wait_ms = route_flush_timeout_ms(route) + peers * reporter->peer_timeout_ms;
        const int64_t left_ms = max_i64(wait_ms - elapsed_ms, 0) + PROPAGATION_MS;
        ending->peers_done_at = mono_max(ending->peers_done_at, mono_add(reporter->now, left_ms));
    }
    ending->counts_failures = !is_builtin(slot);

    /* The flush that has found the end has yet to find out whether the alert is muted. */
    review_after(reporter, ending, mono_add(reporter->now, REVIEW_INTERVAL_MS / 2));
}

/* Settles the record, unless a delivery may be in progress. It is then written meanwhile, so that
 * reports show its end and a crash does not lose it. */
static void review(struct reporter *reporter, struct ending *ending)
{
    count_failures(reporter, ending);
    struct incident_record pending = *ending->record;
    const struct alert_slot *slot = alert_store_get(reporter->alerts, pending.fp);
    if (!mono_before(reporter->now, ending->peers_done_at) &&
        !(slot && has_flush_from_before(reporter, slot, ending->noticed_at))) {
        settle(reporter, ending);
        return;
    }

    pending.gap = GAP_IN_PROGRESS;
    if (!ending->was_reviewed)
        write_record(reporter, &pending);
    ending->was_reviewed = true;
    review_after(reporter, ending, mono_max(reporter->now, ending->peers_done_at));
}

void reporter_outcomes_renew(struct reporter *reporter)
{
    const wall_ms now = wire_time_to_ms(reporter->wall);
    const int64_t span_ms = now - min_i64(history_extent(reporter->history).oldest, now);
    reporter->outcomes.renew_before = now - max_i64(span_ms / 2, RENEWAL_AGE_MS_MIN);
    reporter->outcomes.renew_cursor = 0;
}

/* Without this, a restart would lose the first notification of an incident that has lasted longer
 * than the retention. A record that a change of the map hides gets its turn in the next round. */
static void renew_slice(struct reporter *reporter)
{
    struct outcomes *outcomes = &reporter->outcomes;
    for (size_t written = 0;
         reporter->history && outcomes->renew_before && written < REVIEWS_PER_STEP;) {
        struct incident_record *record = map64_next(&outcomes->latest, &outcomes->renew_cursor);
        if (!record) {
            outcomes->renew_before = 0;
            return;
        }
        const wall_ms notified_at = incident_notified_at(record);
        if (record->ended_at || !notified_at ||
            max_i64(notified_at, record->renewed_at) >= outcomes->renew_before)
            continue;

        struct incident_record open = *record;
        open.gap = GAP_IN_PROGRESS;
        record->renewed_at = wire_time_to_ms(reporter->wall);
        incident_add_to_history(reporter->history, record->renewed_at, &open);
        written++;
    }
}

void reporter_outcomes_step(struct reporter *reporter)
{
    struct map64 *unread = &reporter->outcomes.unread;
    for (size_t cursor = 0; map64_next(unread, &cursor);) {
        const struct observed_group *group =
            map64_get(&reporter->destinations.groups, map64_key_at(unread, cursor));
        if (group)
            reporter_outcomes_read_log(reporter, group);
    }
    map64_deinit(unread);
    reporter_text_step(reporter);
    renew_slice(reporter);

    arena_reset(&reporter->outcomes.scratch);
    for (size_t i = 0; i < REVIEWS_PER_STEP; i++) {
        struct timer_entry *due = timer_pop(&reporter->outcomes.endings, reporter->now);
        if (!due)
            return;
        review(reporter, container_of(due, struct ending, timer));
    }
}

void reporter_outcomes_stop(struct reporter *reporter)
{
    struct timer_entry *timer;
    reporter->outcomes.interrupted_until = INT64_MAX;
    while ((timer = timer_pop(&reporter->outcomes.endings, MONO_NEVER)) != NULL)
        settle(reporter, container_of(timer, struct ending, timer));
}

/* ---- Following the alert ---- */

static enum outcome_reason first_reason(const struct reporter *reporter, const struct route *route)
{
    if (route->kind != ROUTE_CONFIGURED)
        return REASON_NOT_DUE;
    if (reporter->config->receivers->v[route->receiver_index].n > 0 || route->rotation)
        return REASON_NO_FLUSH;
    return route->names_receiver ? REASON_DISCARDED : REASON_NO_RECEIVER;
}

/* Adds the destinations of the alert's routes. One that a reload has removed before its first
 * attempt gets no outcome. */
static void add_destinations(struct reporter *reporter, struct incident_record *record,
                             struct alert_routing routing)
{
    for (size_t i = 0; i < record->deliveries_count; i++)
        if (record->deliveries[i].reason <= REASON_WAITING)
            record->deliveries[i].reason = REASON_NOT_DUE;

    for (size_t i = 0; i < routing.set->n_all; i++) {
        struct observed_group *group = observed_group_of(routing.groups[i]);
        if (!group)
            continue;
        group->has_new_incidents = true;
        for (size_t k = 0; k < group->attempts_count; k++) {
            struct destination *to = reporter->destinations.by_route[group->route->index].v[k];
            add_evidence(reporter, record, to, first_reason(reporter, group->route), /*at=*/0,
                         /*error=*/STR_EMPTY);
            group->attempts[k].sent_at =
                max_i64(group->attempts[k].sent_at, delivery_to(record, to)->notified_at);
        }
    }
}

static struct incident_record *open_record_of(const struct reporter *reporter,
                                              const struct alert_slot *slot)
{
    struct incident_record *latest = map64_get(&reporter->outcomes.latest, slot->value->nflog_hash);
    return latest && !latest->ended_at ? latest : NULL; /* O2 */
}

void reporter_outcomes_follow(struct reporter *reporter, const struct alert_slot *slot,
                              bool has_new_groups)
{
    struct outcomes *outcomes = &reporter->outcomes;
    const struct alert_routing routing = dispatch_routing_of(reporter->dispatcher, slot);
    const struct alert_period period = slot->reports->incident.period;
    struct incident_record *record = open_record_of(reporter, slot);
    if (record && period.closed_at >= record->began_at) {
        end_record(reporter, record, slot, period.closed_at);
        record = NULL;
    }
    if (!alert_period_is_open(period) || !routing.set)
        return;

    if (record) {
        record->began_at = min_i64(record->began_at, period.began_at);

        /* A route that a reload has added after the alert's end counts only if it fires again. */
        record->has_new_routes |= has_new_groups;
        if (record->has_new_routes && alert_slot_state(slot, reporter->wall) != ALERT_RESOLVED) {
            record->has_new_routes = false;
            add_destinations(reporter, record, routing);
        }
    } else if (outcomes->is_restoring || alert_slot_state(slot, reporter->wall) != ALERT_RESOLVED) {
        const wall_ms fired_at = slot->reports->local.fired_at;
        record = MEM_NEW(struct incident_record);
        record->fp = slot->fp;
        record->began_at = period.began_at;
        record->reported_at = fired_at > period.closed_at ? fired_at : 0;
        record->older = map64_put(&outcomes->latest, slot->value->nflog_hash, record);
        add_destinations(reporter, record, routing);
        reporter_text_began(reporter, record, slot->value);

        /* A peer may have notified a recurrence before this replica learned of it, and the entry
         * could be replaced before the next flush. */
        const bool is_dated_back =
            period.closed_at && period.began_at < wire_time_to_ms(reporter->wall);
        for (size_t i = 0; is_dated_back && i < routing.set->n_all; i++)
            if (routing.groups[i])
                map64_put(&outcomes->unread, observed_group_of(routing.groups[i])->api_id,
                          outcomes);
    }

    /* If the alert has fired again within an incident from before this replica's start, the first
     * report here was not the incident's first. It would separate the record from a peer's copy. */
    if (record && record->began_at < outcomes->started_at &&
        record->reported_at > outcomes->started_at &&
        wire_time_to_ms(slot->value->starts_at) > record->began_at)
        record->reported_at = 0;
}

void reporter_outcomes_forget(struct reporter *reporter, const struct alert_slot *slot)
{
    struct incident_record *record = open_record_of(reporter, slot);
    if (record)
        end_record(reporter, record, slot,
                   min_i64(wire_time_to_ms(slot->ends_at), wire_time_to_ms(reporter->wall)));
}

/* Returns the last incident of an alert that had begun by a time, or NULL if that is settled. */
static struct incident_record *record_at(const struct reporter *reporter, uint64_t alert,
                                         wall_ms at)
{
    struct incident_record *record = map64_get(&reporter->outcomes.latest, alert);
    while (record && record->began_at > at)
        record = record->older;
    if (record && record->superseded_at && record->superseded_at <= at)
        return NULL;
    return record;
}

/* ---- Attempts ---- */

/* Returns what a log entry proves for the alerts that it has as firing. */
static enum outcome_reason reason_of_entry(const struct nflog_entry *logged)
{
    for (size_t i = 0; i < logged->data_count; i++) {
        if (!str_eq(logged->data[i].key, STR(SEND_DEFECT_KEY)))
            continue;
        if (str_eq(logged->data[i].s, STR(SEND_DEFECT_TOO_LONG)))
            return REASON_TOO_LONG;
        if (str_eq(logged->data[i].s, STR(SEND_DEFECT_REDIRECTED)))
            return REASON_REDIRECTED;
        return REASON_TEMPLATE_ERROR;
    }
    return REASON_NOTIFIED;
}

/* Returns the earliest time at which a log entry of the time `at` can have been written. One that
 * did not arrive at its own time may be from the peer whose clock is furthest ahead. */
static wall_ms earliest_time(const struct reporter *reporter, const struct nflog_entry *logged,
                             wall_ms at)
{
    const wall_ms written_at = wire_time_to_ms(logged->timestamp);
    if (logged->received_at == INT64_MAX ||
        llabs(logged->received_at - written_at) <= ALERT_CLOCK_TOLERANCE_MS)
        return at;
    return min_i64(at, written_at - dispatch_clock_lead_ms(reporter->dispatcher));
}

/* Applies a log entry of the time `at`, of whose firing alerts the first sent_count were sent. That
 * is SIZE_MAX if it has to be derived from max_alerts. */
static void apply_log_entry(struct reporter *reporter, const struct nflog_entry *logged,
                            size_t sent_count, wall_ms at, wall_ms earliest)
{
    struct destination *to =
        reporter_destination_find(&reporter->destinations, logged->group_key, &logged->receiver);
    if (!to)
        return;
    reporter_destination_attempted(&reporter->destinations, to, logged->group_key,
                                   (struct last_attempt){ .sent_at = at });

    /* Resolved alerts count towards max_alerts, and the entry does not have their positions. */
    size_t unsent_from = sent_count;
    if (sent_count == SIZE_MAX && to->alerts_max) {
        unsent_from = (size_t)to->alerts_max;
        sent_count =
            unsent_from - min_size(to->send_resolved ? logged->resolved_count : 0, unsent_from);
    }

    enum outcome_reason reason = reason_of_entry(logged);
    const struct nflog_hashes firing = nflog_entry_notified(logged);
    for (size_t i = 0; i < firing.n; i++) {
        if (i >= sent_count)
            reason = i < unsent_from ? REASON_MAYBE_TRUNCATED : REASON_TRUNCATED;
        struct incident_record *record = record_at(reporter, firing.v[i], at);
        if (record && record->began_at > earliest)
            record = nullptr; /* The entry may be about an earlier incident. */
        if (record)
            add_evidence(reporter, record, to, reason, at, /*error=*/STR_EMPTY);

        struct incident_record *latest = record_at(reporter, firing.v[i], INT64_MAX);
        if (!latest || latest == record || to->name.derivation.n)
            continue;
        add_evidence(reporter, latest, to, REASON_LISTED_EARLIER, at, /*error=*/STR_EMPTY);

        /* The entry may be from this incident if the clock of a peer is known to be slow. */
        if (!record && nflog_entry_local_time(
                           logged, dispatch_clock_lag_ms(reporter->dispatcher)) >= latest->began_at)
            latest->gap = GAP_INTERRUPTED;

        /* A client that sends no start time may have been reporting the alert all along. */
        if (at < reporter->outcomes.records_since)
            latest->gap = GAP_BEFORE_RECORDS;
    }
}

/* Applies the stored log entry for a key, if there is one. */
static void apply_stored_entry(void *arg, struct str key)
{
    struct reporter *reporter = arg;
    struct nflog_entry logged;
    arena_reset(&reporter->outcomes.scratch);
    if (!nflog_read(reporter->log, &reporter->outcomes.scratch, key, &logged) ||
        !nflog_entry_has_notification(&logged))
        return;

    /* An allowance for a slow clock could credit an old notification to a new incident. So could
     * an entry from the disk whose time is in the future. */
    const wall_ms at = nflog_entry_local_time(&logged, /*clock_lag_ms=*/0);
    if (logged.received_at != INT64_MAX || at <= wire_time_to_ms(reporter->wall))
        apply_log_entry(reporter, &logged, /*sent_count=*/SIZE_MAX, at,
                        earliest_time(reporter, &logged, at));
}

static void on_sent(void *arg, const struct nflog_entry *logged, size_t sent_count)
{
    const wall_ms at = wire_time_to_ms(logged->timestamp);
    apply_log_entry(arg, logged, sent_count, at, /*earliest=*/at);
}

static void on_failed(void *arg, const struct notify_failed_attempt *attempt)
{
    struct reporter *reporter = arg;
    struct destinations *all = &reporter->destinations;
    struct destination *to = reporter_destination_find(all, attempt->group_key, &attempt->receiver);
    if (!to)
        return;

    const struct last_attempt failure = {
        .failed_at = wire_time_to_ms(reporter->wall),
        .error = attempt->error,
    };
    const enum outcome_reason reason = attempt->is_unanswered ? REASON_UNANSWERED : REASON_FAILED;

    bool has_user_alert = false;
    for (size_t i = 0; i < attempt->alerts_count; i++) {
        const struct notify_alert *alert = &attempt->alerts[i];
        if (alert->muted)
            continue;
        has_user_alert = has_user_alert || !is_builtin(alert->slot);
        struct incident_record *record =
            record_at(reporter, alert->slot->value->nflog_hash, attempt->started_at);
        if (record && attempt->states[i] == ALERT_FIRING)
            add_evidence(reporter, record, to, reason, failure.failed_at, failure.error);
    }

    if (!attempt->was_cancelled) {
        reporter_destination_attempted(all, to, attempt->group_key, failure);
        if (has_user_alert)
            reporter_destination_failed(all, to, reporter->now, attempt);
    }
}

static void keep_sent_warning(struct destination *to, wall_ms at, struct str warning)
{
    if (warning.n == 0 || at < to->sent_warning_at)
        return;
    to->sent_warning_at = at;
    buf_reset(&to->sent_warning);
    buf_str(&to->sent_warning, warning);
}

static void on_warned(void *arg, struct str group_key, const struct nflog_receiver *receiver,
                      struct str warning)
{
    struct reporter *reporter = arg;
    struct destination *to =
        reporter_destination_find(&reporter->destinations, group_key, receiver);
    if (!to)
        return;

    keep_sent_warning(to, wire_time_to_ms(reporter->wall), warning);
    reporter->destinations.has_unrecorded_settings |= reporter_repairs_needs_record(to);
}

struct notify_observer reporter_outcomes_observer(struct reporter *reporter)
{
    return (struct notify_observer){ .sent = on_sent,
                                     .merged = apply_stored_entry,
                                     .failed = on_failed,
                                     .warned = on_warned,
                                     .health_changed = reporter_destination_health_changed,
                                     .arg = reporter };
}

/* ---- Flushes ---- */

void reporter_outcomes_read_log(struct reporter *reporter, const struct observed_group *group)
{
    const struct notify_receiver *receiver =
        &reporter->config->receivers->v[group->route->receiver_index];
    for (size_t i = 0; i < receiver->n; i++) {
        buf_reset(&reporter->text);
        nflog_key_write(&reporter->text, dispatch_group_info(group->group).key,
                        &(struct nflog_receiver){ receiver->name, str_c(receiver->v[i].name),
                                                  receiver->v[i].idx });
        apply_stored_entry(reporter, buf_view(&reporter->text));
    }
}

/* Returns true if the alert has an active silence that began before a time. */
static bool has_silence_from_before(const struct reporter *reporter, struct wire_time now,
                                    struct alert_slot *slot, wall_ms at)
{
    struct str ids[8];
    const size_t count = silencer_query_cached(reporter->silencer, now, slot, ids, ARRAY_LEN(ids));
    for (size_t i = 0; i < min_size(count, ARRAY_LEN(ids)); i++) {
        const struct silence *silence = silencer_get(reporter->silencer, ids[i]);
        if (silence && wire_time_to_ms(silence->starts_at) < at)
            return true;
    }
    return false;
}

/* Returns what has kept an alert out of a flush, or REASON_NOT_DUE if nothing did. A silence or an
 * inhibition that began after the alert had ended did not prevent its notification. */
static enum outcome_reason muting_of(const struct reporter *reporter, struct wire_time now,
                                     struct alert_slot *slot, wall_ms ended_at, bool is_in_interval)
{
    if (has_silence_from_before(reporter, now, slot, ended_at))
        return REASON_SILENCED;

    fingerprint by;
    if (inhibitor_query(reporter->inhibitor, now, slot, &by)) {
        const struct alert_slot *source = alert_store_get(reporter->alerts, by);
        if (!source || source->reports->incident.period.began_at < ended_at)
            return REASON_INHIBITED;
    }
    return is_in_interval ? REASON_TIME_INTERVAL : REASON_NOT_DUE;
}

/* Applies what a flush of a configured route, or of its member on duty, has found about one alert.
 * If the route has only a rotation, its outcome passes to that member at the first flush. */
static void apply_finding(struct reporter *reporter, struct observed_group *group,
                          const struct notify_alert *alert, bool is_in_interval,
                          bool is_first_finding)
{
    const wall_ms checked_at = dispatch_group_info(group->group).checked_at;
    struct incident_record *record =
        record_at(reporter, alert->slot->value->nflog_hash, checked_at);
    const bool is_muted = alert->muted || is_in_interval;
    const wall_ms ended_at =
        alert->state == ALERT_RESOLVED ? wire_time_to_ms(alert->end.at) : INT64_MAX;
    for (size_t i = 0; record && i < group->attempts_count; i++) {
        struct destination *to = reporter->destinations.by_route[group->route->index].v[i];
        const struct attempt_times *last = &group->attempts[i];
        if (group->route->kind == ROUTE_MEMBER && is_first_finding)
            add_evidence(reporter, record, to, REASON_NO_FLUSH, /*at=*/0, /*error=*/STR_EMPTY);
        else if (group->route->rotation &&
                 reporter->config->receivers->v[group->route->receiver_index].n == 0)
            delivery_to(record, to)->reason = REASON_NOT_DUE;

        struct incident_delivery *delivery = delivery_to(record, to);
        const enum outcome_reason before = delivery->reason;
        if (is_muted && alert->state == ALERT_RESOLVED && outcome_reason_is_failure(before))
            delivery->is_muted = muting_of(reporter, reporter->wall, alert->slot, ended_at,
                                           is_in_interval) != REASON_NOT_DUE;
        if (before >= REASON_TIME_INTERVAL || before <= REASON_DISCARDED)
            continue;

        enum outcome_reason reason = before;
        struct str error = STR_EMPTY;
        if (is_muted) {
            reason = muting_of(reporter, reporter->wall, alert->slot, ended_at, is_in_interval);
        } else if (before == REASON_NO_FLUSH && alert->state == ALERT_FIRING) {
            reason = REASON_WAITING;
        } else if (before == REASON_NO_FLUSH && last->failed_at > record->began_at &&
                   last->failed_at <= checked_at && last->failed_at > last->sent_at) {
            reason = REASON_BEHIND_FAILURE;
            error = buf_view(&last->error);
        }
        add_evidence(reporter, record, to, reason, /*at=*/0, error);
        group->has_new_incidents |= reason == REASON_WAITING;
    }
}

void reporter_outcomes_flush_started(struct reporter *reporter, const struct notify_alert *alerts,
                                     size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct incident_record *record = open_record_of(reporter, alerts[i].slot);
        if (record && alerts[i].state == ALERT_FIRING)
            reporter_text_flushing(reporter, record, alerts[i].slot->value);
    }
}

void reporter_outcomes_flushed(struct reporter *reporter, struct observed_group *group,
                               const struct notify_flush *flush)
{
    size_t n, intervals_count;
    bool ran;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    (void)notify_flush_muted_by(flush, &intervals_count, &ran);
    const bool checks_all = group->has_new_incidents;
    group->has_new_incidents = checks_all && dispatch_group_info(group->group).fired_since_flush;

    const bool decides = route_role(group->route)->kind == ROUTE_CONFIGURED &&
                         !dispatch_group_info(group->group).is_off_duty;
    for (size_t i = 0; decides && i < n; i++) {
        const struct notify_alert *alert = &alerts[i];
        if (alert->state == ALERT_STALE) {
            group->has_new_incidents |= checks_all;
        } else if (alert->end.kind == ALERT_END_FORGOTTEN) {
            if (alert_slot_state(alert->slot, reporter->wall) == ALERT_RESOLVED)
                reporter_outcomes_forget(reporter, alert->slot);
        } else if (checks_all || alert->state == ALERT_RESOLVED) { /* O3 */
            apply_finding(reporter, group, alert, intervals_count > 0, checks_all);
        }
    }
}

/* ---- Peers and restarts ---- */

void reporter_outcomes_set_peers(struct reporter *reporter, const struct dispatch_event *event)
{
    struct outcomes *outcomes = &reporter->outcomes;
    outcomes->peers_count = event->members->n > 1 ? event->members->n - 1 : 0;
    outcomes->peers_count_max = max_size(outcomes->peers_count_max, outcomes->peers_count);

    /* A peer that leaves has sent its log entries. One that fails may go on notifying until it is
     * back or replaced. */
    if (event->deaths_count == outcomes->deaths_count && outcomes->interrupted_until != INT64_MAX)
        return;
    const bool is_missing =
        event->any_unreachable && outcomes->peers_count < outcomes->peers_count_max;
    outcomes->interrupted_until = is_missing ? INT64_MAX : wire_time_to_ms(reporter->wall);
    outcomes->deaths_count = event->deaths_count;
}

void reporter_outcomes_resumed(struct reporter *reporter, wall_ms paused_at)
{
    struct outcomes *outcomes = &reporter->outcomes;
    const wall_ms now = wire_time_to_ms(reporter->wall);
    if (outcomes->peers_count > 0 && now - paused_at >= PROPAGATION_MS)
        outcomes->interrupted_until = max_i64(outcomes->interrupted_until, now);
}

void reporter_share_ended_incidents(struct reporter *reporter, struct wire_time now,
                                    history_event_fn *share, void *arg)
{
    struct outcomes *outcomes = &reporter->outcomes;
    outcomes->share = share;
    outcomes->share_arg = arg;

    struct incident_record *latest;
    for (size_t cursor = 0;
         reporter->history && (latest = map64_next(&outcomes->latest, &cursor)) != NULL;) {
        for (struct incident_record *record = latest; record; record = record->older)
            record->is_shared |= record->ended_at != 0;
        const struct alert_slot *slot = alert_store_get(reporter->alerts, latest->fp);
        if (latest->ended_at || !slot || alert_slot_state(slot, now) != ALERT_RESOLVED)
            continue;

        arena_reset(&outcomes->scratch);
        struct incident_record pending =
            reporter_read_incident(reporter, now, slot->value->nflog_hash, &outcomes->scratch);
        if (pending.gap == GAP_NONE)
            pending.gap = GAP_IN_PROGRESS;
        incident_add_to_history(reporter->history, wire_time_to_ms(now), &pending);
        latest->is_shared = true;
    }
}

/* Like record_at(), for the stored alert with a fingerprint. */
static struct incident_record *stored_record_at(const struct reporter *reporter, fingerprint fp,
                                                wall_ms at)
{
    const struct alert_slot *slot = alert_store_get(reporter->alerts, fp);
    return slot ? record_at(reporter, slot->value->nflog_hash, at) : NULL;
}

/* Keeps evidence that the history has already, without counting or writing it. */
static void adopt_evidence(struct incident_record *record, struct destination *to,
                           enum outcome_reason reason, wall_ms notified_at)
{
    struct incident_delivery *delivery = delivery_to(record, to);
    if (reason > delivery->reason || (notified_at && notified_at < delivery->notified_at)) {
        delivery->reason = reason;
        delivery->notified_at = notified_at;
    }
}

static void adopt_record(struct reporter *reporter, const struct history_event *event)
{
    struct outcomes *outcomes = &reporter->outcomes;
    struct incident_record stored;
    arena_reset(&outcomes->scratch);
    if (!incident_from_event(event, &outcomes->scratch, &stored)) {
        outcomes->records_since = outcomes->started_at; /* An earlier version wrote it. */
        return;
    }

    struct incident_record *record = stored_record_at(reporter, stored.fp, event->at);
    if (!record || !incident_overlaps(record, &stored))
        return;
    record->renewed_at = max_i64(record->renewed_at, event->at);
    if (stored.reported_at)
        record->reported_at = stored.reported_at;
    for (size_t i = 0; i < stored.deliveries_count; i++) {
        const struct incident_delivery *delivery = &stored.deliveries[i];
        struct destination *to =
            map64_get(&reporter->destinations.by_id, destination_id(*delivery->to));
        if (to)
            adopt_evidence(record, to, delivery->reason, delivery->notified_at);
    }
}

static void adopt_attempt(struct reporter *reporter, const struct history_event *event)
{
    const struct destination_name name = { event->receiver, route_derivation_of_key(event->group) };
    struct destination *to = map64_get(&reporter->destinations.by_id, destination_id(name));
    if (!to)
        return;
    struct last_attempt attempt = { .sent_at = event->at };
    if (event->kind == HISTORY_FAILED)
        attempt = (struct last_attempt){ .failed_at = event->at, .error = event->text };
    else
        keep_sent_warning(to, event->at, event->text);
    reporter_destination_attempted(&reporter->destinations, to, event->group, attempt);

    const enum outcome_reason reason = event->seconds > 0 ? REASON_UNANSWERED : REASON_FAILED;
    const bool was_accepted = attempt.sent_at && event->text.n == 0;
    const wall_ms records_since = reporter->outcomes.records_since;
    for (size_t i = 0; (attempt.failed_at || was_accepted) && i < history_list_count(event); i++) {
        fingerprint fp;
        if (history_list_at(event, i, &fp) != HISTORY_PART_FIRING)
            continue;
        struct incident_record *record = stored_record_at(reporter, fp, history_happened_at(event));
        if (record && attempt.failed_at)
            add_evidence(reporter, record, to, reason, event->at, event->text);
        else if (record && record->began_at < records_since) /* Its own events may have expired. */
            adopt_evidence(record, to, REASON_NOTIFIED, event->at);
    }
}

/* Applies an event from the disk or from a peer. */
static bool adopt_event(void *arg, const struct history_event *event)
{
    if (event->kind == HISTORY_OUTCOME)
        adopt_record(arg, event);
    else if (event->kind == HISTORY_SENT || event->kind == HISTORY_FAILED)
        adopt_attempt(arg, event);
    else if (event->kind == HISTORY_TESTED)
        reporter_note_test(arg, event->text, event->at);
    else if (event->kind == HISTORY_SETTINGS)
        reporter_repairs_adopt_settings(arg, event);
    return true;
}

/* Returns true if time intervals mute all routes on which an alert reaches a destination. */
static bool is_in_interval(const struct reporter *reporter, struct wire_time now,
                           const struct alert_slot *slot, const struct destination *to)
{
    const struct alert_routing routing = dispatch_routing_of(reporter->dispatcher, slot);
    bool is_routed = false;
    for (size_t i = 0; routing.set && i < routing.set->n_all; i++) {
        const struct route *route = route_tree_at(reporter->config->routes, routing.set->v[i]);
        if (!str_eq(route->receiver, to->receiver))
            continue;
        if (notify_schedule_at(route_schedule(route), now, /*arena=*/NULL, /*names=*/NULL) ==
            SCHEDULE_OPEN)
            return false;
        is_routed = true;
    }
    return is_routed;
}

/* Restores the muting of an incident that has ended during the downtime. Its record has that only
 * from its end on, and no flush may find it again. */
static void adopt_muting(struct reporter *reporter, const struct history_event *event)
{
    const struct alert_slot *slot =
        alert_store_get(reporter->alerts, labels_fingerprint(event->labels));
    if (!slot || wire_time_cmp(slot->ends_at, reporter->wall) > 0)
        return;
    struct incident_record *record = record_at(reporter, slot->value->nflog_hash, event->at);
    enum outcome_reason reason = REASON_NOT_DUE;
    if (event->kind == HISTORY_MUTED)
        reason = reporter_muting_reason(reporter, event->text, wire_time_to_ms(slot->ends_at));

    /* Each event replaces the finding of the previous one. */
    for (size_t i = 0; record && i < record->deliveries_count; i++) {
        struct incident_delivery *delivery = &record->deliveries[i];
        const bool was_muted =
            delivery->reason >= REASON_TIME_INTERVAL && delivery->reason <= REASON_SILENCED;
        if (!was_muted && delivery->reason != REASON_NO_FLUSH)
            continue;
        const bool is_muted =
            reason == REASON_TIME_INTERVAL
                ? is_in_interval(reporter, slot->ends_at, slot, destination_of(delivery))
                : reason != REASON_NOT_DUE;
        delivery->reason = is_muted ? reason : REASON_NO_FLUSH;
    }
}

/* Applies an event from the disk. */
static bool restore_event(void *arg, const struct history_event *event)
{
    if (event->kind == HISTORY_MUTED || event->kind == HISTORY_UNMUTED)
        adopt_muting(arg, event);
    return adopt_event(arg, event);
}

void reporter_outcomes_start(struct reporter *reporter)
{
    struct outcomes *outcomes = &reporter->outcomes;
    outcomes->is_restoring = true;
    outcomes->started_at = outcomes->records_since = wire_time_to_ms(reporter->wall);
    if (!reporter->history)
        return;

    /* If the history does not say when its first run began, its oldest event may be the arrival of
     * an alert, which comes just after that alert's start. */
    const struct history_extent extent = history_extent(reporter->history);
    const int64_t arrival_ms = extent.recorded_since == extent.oldest ? PROPAGATION_MS : 0;
    outcomes->records_since = min_i64(outcomes->started_at, extent.recorded_since - arrival_ms);
}

void reporter_outcomes_loaded(struct reporter *reporter)
{
    if (!reporter->outcomes.is_restoring)
        return;
    reporter->outcomes.is_restoring = false;

    if (reporter->history) {
        struct history_view *view = history_view(reporter->history);
        history_view_visit(view, restore_event, reporter);
        history_view_free(view);
        history_on_merge(reporter->history, adopt_event, reporter);
    }
    for (size_t i = 0; i < dispatch_groups_count(reporter->dispatcher); i++)
        reporter_outcomes_read_log(reporter,
                                   observed_group_of(dispatch_group_at(reporter->dispatcher, i)));
}

void reporter_outcomes_deinit(struct reporter *reporter)
{
    struct outcomes *outcomes = &reporter->outcomes;
    struct incident_record *record;
    reporter->history = NULL;
    reporter_outcomes_stop(reporter);
    for (size_t cursor = 0; (record = map64_next(&outcomes->latest, &cursor)) != NULL;) {
        ASSERT(!record->ended_at && !record->older); /* O2 */
        free_record(reporter, record);
    }
    map64_deinit(&outcomes->latest);
    map64_deinit(&outcomes->unread);
    timer_heap_deinit(&outcomes->endings);
    arena_deinit(&outcomes->scratch);
    arena_deinit(&outcomes->text_scratch);
}

/* ---- Readers ---- */

void reporter_outcomes_of_group(const struct reporter *reporter, const struct observed_group *group,
                                const struct destination *to, struct arena *arena,
                                struct group_attempt *out)
{
    size_t capacity = 0;
    const struct members *members = dispatch_group_info(group->group).members;
    struct member_cursor cursor = { 0 };
    const struct alert_slot *slot;
    while ((slot = group_members_next(members, &cursor)) != NULL) {
        const struct incident_record *record = open_record_of(reporter, slot);
        const struct incident_delivery *delivery = record ? incident_find(record, &to->name) : NULL;
        if (!delivery || alert_slot_state(slot, reporter->wall) == ALERT_RESOLVED)
            continue;
        ARENA_RESERVE(arena, out->alerts, capacity, out->alerts_count + 1);
        out->alerts[out->alerts_count++] = (struct alert_evidence){ record->fp, delivery->reason };
    }
}

/* Ends the wait for a delivery that has failed, or whose evidence a restart has lost, if the alert
 * is muted now. */
static void apply_muting(const struct reporter *reporter, struct wire_time now,
                         struct alert_slot *slot, struct incident_delivery *waiting)
{
    const enum outcome_reason muting =
        muting_of(reporter, now, slot, /*ended_at=*/INT64_MAX,
                  is_in_interval(reporter, now, slot, destination_of(waiting)));
    if (outcome_reason_is_failure(waiting->reason))
        waiting->is_muted = muting != REASON_NOT_DUE;
    else if (muting != REASON_NOT_DUE)
        waiting->reason = muting;
}

struct incident_record reporter_read_incident(const struct reporter *reporter, struct wire_time now,
                                              uint64_t alert, struct arena *arena)
{
    const struct incident_record *latest = map64_get(&reporter->outcomes.latest, alert);
    if (!latest)
        return (struct incident_record){ 0 };
    struct incident_record copy = *latest;
    copy.older = NULL;
    copy.gap = gap_of(&reporter->outcomes, latest);
    struct alert_slot *slot = alert_store_get(reporter->alerts, copy.fp);
    const bool has_ended = !slot || alert_slot_state(slot, now) == ALERT_RESOLVED;
    const bool is_flushing =
        slot && has_flush_from_before(reporter, slot, wire_time_to_ms(slot->ends_at));
    if (copy.gap == GAP_NONE && has_ended && (is_flushing || reporter->outcomes.peers_count > 0))
        copy.gap = GAP_IN_PROGRESS;

    /* Reports show the end before the next flush has confirmed it. */
    copy.is_firing = !has_ended && !copy.ended_at;
    if (slot && has_ended && !copy.ended_at)
        copy.ended_at =
            max_i64(wire_time_to_ms(slot->ends_at), max_i64(copy.began_at, copy.reported_at));

    copy.deliveries = arena_alloc_array(arena, copy.deliveries_count, sizeof *copy.deliveries);
    for (size_t i = 0; i < copy.deliveries_count; i++) {
        copy.deliveries[i] = latest->deliveries[i];
        const bool is_past_first_flush = outcome_reason_is_failure(copy.deliveries[i].reason) ||
                                         copy.began_at < reporter->outcomes.started_at;
        if (reporter->is_running && is_past_first_flush &&
            incident_is_waiting(&copy, &copy.deliveries[i]))
            apply_muting(reporter, now, slot, &copy.deliveries[i]);
        copy.deliveries[i].to = destination_copy(arena, *latest->deliveries[i].to);
    }
    return copy;
}
