/* Decides the outcome of each incident at each integration; see outcomes.h.
 *
 *              starts to fire           a flush finds it resolved            settle_at
 *   (none) ------------------> open -----------------------------> ended ---------------> (none)
 *                               |  ^ muted, failed                   |                 outcome
 *                     log entry |--'                                 | log entry
 *                               v                                    v
 *                            notified -------------------------> (none)
 *                                         resolved
 *
 * Invariants:
 * - O1: The functions here change nothing but the record, its metrics and the history.
 * - O2: Only the latest entry of an alert and a target can be open.
 * - O3: A renewal costs nothing. A flush looks up only its resolved alerts, unless an alert has
 *   started to fire in its group and is neither notified nor muted yet. */
#include "dispatch/dispatch_int.h"

#include "base/minmax.h"
#include "base/utf8.h"

/* The time for a peer's log entry to arrive. */
static const int64_t PROPAGATION_MS = 5000;

/* Failures for this long raise the warning, which then lasts as long after the last one. */
static const int64_t WARNING_MS = 5 * 60 * 1000;

/* A group that still fails does so again within its flush timeout and this time. */
static const int64_t NEXT_FAILURE_MS = 2 * 60 * 1000;

enum { REVIEW_INTERVAL_MS = 1000, REVIEW_ENTRIES_MAX = 2000, ERROR_RUNES_MAX = 200 };

static const double delay_bounds[] = { 1, 5, 15, 35, 60, 120, 300, 360, 600, 1800, 3600 };

const struct metric_desc outcome_metrics[] = {
    METRIC_VEC(COUNTER, struct outcome_stats, incidents, "tocsin_incidents_total",
               "Incidents by their outcome at an integration. A delivery by any replica counts.",
               "receiver,integration,outcome"),
    METRIC_HIST_VEC(struct outcome_stats, delay, "tocsin_incident_notification_delay_seconds",
                    "Time from the first report of an incident to its first accepted notification.",
                    "receiver,integration", delay_bounds),
};
const size_t outcome_metrics_count = ARRAY_LEN(outcome_metrics);

struct target {
    outcome_target id;
    struct str name, derivation; /* As in struct outcome. */
    struct builtin_failing_receiver *receiver;
    uint64_t alerts_max;
    bool send_resolved;
    uint64_t generation; /* That of the last configuration that had the integration. */

    /* The series, which a receiver's targets of one type share. delay is NULL without series. */
    struct str type;
    struct counter *counts[OUTCOME_KINDS];
    struct histogram *delay;

    struct buf error;
    wall_ms failed_at;

    /* The failures of one group, without a success at the integration in between. A failure of any
     * group after failing_until begins a new series. */
    uint64_t failing_group; /* The hash of its key. */
    mono_ms failing_since, failing_until;
};

/* ---- Targets ---- */

static struct str format_name(struct outcomes *record, const struct nflog_receiver *receiver)
{
    buf_reset(&record->text);
    buf_printf(&record->text, "%.*s/%.*s[%u]", STR_ARG(receiver->name),
               STR_ARG(receiver->integration), (unsigned)receiver->idx);
    return buf_view(&record->text);
}

/* Returns the target of an integration on the route of a group key or route key, or NULL. */
static struct target *find_target(struct outcomes *record, struct str key,
                                  const struct nflog_receiver *receiver)
{
    return map64_get(&record->targets, outcome_target_of(format_name(record, receiver),
                                                         route_derivation_of_key(key)));
}

static struct target *add_target(struct outcomes *record, struct str key,
                                 const struct nflog_receiver *names)
{
    struct target *target = ARENA_NEW(&record->arena, struct target);
    target->name = arena_str(&record->arena, format_name(record, names));
    target->derivation = arena_str(&record->arena, route_derivation_of_key(key));
    target->type = arena_str(&record->arena, names->integration);
    target->id = outcome_target_of(target->name, target->derivation);
    map64_put(&record->targets, target->id, target);

    target->receiver = map_get(&record->receivers, names->name);
    if (!target->receiver) {
        target->receiver = ARENA_NEW(&record->arena, struct builtin_failing_receiver);
        target->receiver->name = arena_str(&record->arena, names->name);
        map_put(&record->receivers, target->receiver->name, target->receiver);
    }
    return target;
}

/* The series exist from the start, so that increase() sees the first incident. */
static void add_series(struct outcomes *record, struct target *target)
{
    struct str labels[] = { target->receiver->name, target->type, STR_EMPTY };
    target->delay = metric_vec_histogram(record->stats.delay, labels);
    for (enum outcome_kind kind = 0; kind < OUTCOME_KINDS; kind++) {
        labels[2] = outcome_kind_name(kind);
        target->counts[kind] = metric_vec_counter(record->stats.incidents, labels);
    }
}

/* Removes the series of all targets except those whose histogram has its address in `used`. */
static void remove_unused_series(struct outcomes *record, const struct map64 *used)
{
    struct target *target;
    for (size_t cursor = 0; (target = map64_next(&record->targets, &cursor)) != NULL;) {
        if (!target->delay || map64_get(used, (uintptr_t)target->delay))
            continue;

        struct str labels[] = { target->receiver->name, target->type, STR_EMPTY };
        target->delay = NULL;
        metric_vec_remove(record->stats.delay, labels);
        for (enum outcome_kind kind = 0; kind < OUTCOME_KINDS; kind++) {
            labels[2] = outcome_kind_name(kind);
            metric_vec_remove(record->stats.incidents, labels);
        }
    }
}

static const struct notify_receiver *receiver_of(const struct dispatch *dispatcher,
                                                 const struct route *route)
{
    return &dispatcher->config.receivers->v[route->receiver_index];
}

static struct nflog_receiver names_of(const struct notify_receiver *receiver, size_t i)
{
    return (struct nflog_receiver){ receiver->name, str_c(receiver->v[i].name),
                                    receiver->v[i].idx };
}

/* ---- Entries ---- */

static const struct outcome_entry *find_open(const struct outcomes *record,
                                             const struct alert_slot *slot,
                                             const struct target *target)
{
    const struct outcome_entry *entry =
        outcome_table_find(&record->table, slot->value->nflog_hash, target->id);
    return entry && !entry->has_ended ? entry : NULL; /* O2 */
}

static struct outcome_entry *open_entry(struct outcomes *record, const struct alert_slot *slot,
                                        const struct target *target)
{
    return outcome_table_add(
        &record->table,
        (struct outcome_entry){
            .alert = slot->value->nflog_hash,
            .fp = slot->fp,
            .began_at = slot->began_at,
            .reported_at = slot->reports->local.fired_at,
            .target = target->id,
            .reason = target->derivation.n ? REASON_NOT_DUE : REASON_NO_FLUSH,
            .generation = record->generation,
            .is_builtin = builtin_alert_has_name(alert_label_value(slot->value, STR("alertname"))),
        });
}

/* Returns the entry, which may have moved. */
static const struct outcome_entry *add_reason(struct outcomes *record,
                                              const struct outcome_entry *entry,
                                              enum outcome_reason reason)
{
    if (reason <= entry->reason)
        return entry;
    struct outcome_entry *changed = outcome_table_edit(&record->table, entry);
    changed->reason = (uint8_t)reason;
    return changed;
}

static void raise_warning(struct dispatch *dispatcher, struct builtin_failing_receiver *receiver)
{
    receiver->until = mono_add(dispatcher->now, WARNING_MS);
    dispatcher->outcomes.warnings_changed = true;
}

/* Starts the counts of a receiver again if its previous warning has ended. */
static void expire_warning(struct builtin_failing_receiver *receiver, mono_ms now)
{
    if (!mono_before(now, receiver->until))
        receiver->missed_count = 0;
}

/* Counts the outcome of an entry and adds it to the history, unless that has been done. */
static void record_outcome(struct dispatch *dispatcher, const struct outcome_entry *entry,
                           wall_ms now)
{
    struct outcomes *record = &dispatcher->outcomes;
    struct target *target = map64_get(&record->targets, entry->target);
    if (entry->is_recorded || entry->reason == REASON_NOT_DUE)
        return;

    struct outcome outcome = { .fp = entry->fp,
                               .reason = (enum outcome_reason)entry->reason,
                               .began_at = entry->began_at,
                               .delay_ms = -1,
                               .integration = target->name,
                               .derivation = target->derivation };
    const enum outcome_kind kind = outcome_kind_of(outcome.reason);
    if (target->delay)
        counter_add(target->counts[kind], 1);

    if (kind == OUTCOME_NOTIFIED)
        outcome.notified_at = entry->notified_at;
    if (kind == OUTCOME_NOTIFIED && entry->reported_at &&
        entry->reported_at <= entry->notified_at) {
        outcome.delay_ms = entry->notified_at - entry->reported_at;
        if (target->delay)
            histogram_observe(target->delay, (double)outcome.delay_ms / 1000);
    }

    if (kind == OUTCOME_FAILED)
        outcome.error = buf_view(&target->error);
    if (kind == OUTCOME_FAILED && !entry->is_builtin && target->generation == record->generation) {
        expire_warning(target->receiver, dispatcher->now);
        target->receiver->missed_count++;
        raise_warning(dispatcher, target->receiver);
    }
    if (dispatcher->history)
        outcome_add_to_history(dispatcher->history, now, &outcome);
}

static void settle(struct dispatch *dispatcher, const struct outcome_entry *entry)
{
    struct outcomes *record = &dispatcher->outcomes;
    if (entry->reason != REASON_NOT_DUE &&
        max_i64(entry->began_at, entry->reported_at) <= record->unobserved_until)
        entry = add_reason(record, entry, REASON_UNOBSERVED);
    record_outcome(dispatcher, entry, wire_time_to_ms(dispatcher->wall));
    outcome_table_remove(&record->table, entry);
}

static void review_by(struct outcomes *record, size_t shard, mono_ms at)
{
    record->review_at[shard] = mono_min(record->review_at[shard], at);
    record->next_review_at = mono_min(record->next_review_at, at);
}

/* Ends an incident, which is settled once no peer can still be sending it. */
static void end_entry(struct dispatch *dispatcher, const struct outcome_entry *entry,
                      const struct route *route, wall_ms ended_at)
{
    struct outcomes *record = &dispatcher->outcomes;
    if (entry->is_recorded || record->peers_count == 0) {
        settle(dispatcher, entry);
        return;
    }

    const int64_t wait_ms = route_flush_timeout_ms(route) +
                            (int64_t)record->peers_count * dispatcher->options.peer_timeout_ms;
    const int64_t elapsed_ms = max_i64(wire_time_to_ms(dispatcher->wall) - ended_at, 0);
    struct outcome_entry *ended = outcome_table_edit(&record->table, entry);
    ended->has_ended = true;
    ended->settle_at = mono_add(dispatcher->now, max_i64(wait_ms - elapsed_ms, 0) + PROPAGATION_MS);

    /* Incidents that end at about the same time share a review. */
    ended->settle_at.ms += REVIEW_INTERVAL_MS - 1 - ended->settle_at.ms % REVIEW_INTERVAL_MS;
    review_by(record, outcome_shard_of(ended->alert), ended->settle_at);
}

/* ---- Notifications ---- */

/* Applies a notification of the time `at` to the incident that was the latest then. */
static void apply_listing(struct dispatch *dispatcher, const struct target *target, uint64_t alert,
                          enum outcome_reason reason, wall_ms at, wall_ms now)
{
    struct outcomes *record = &dispatcher->outcomes;
    const struct outcome_entry *latest = outcome_table_find(&record->table, alert, target->id);
    const struct outcome_entry *entry = latest;
    while (entry && entry->began_at > at)
        entry = outcome_table_previous(&record->table, entry);

    /* A peer may have shared an earlier start since the entry was opened. */
    if (!entry && latest && !latest->has_ended) {
        const struct alert_slot *slot = alert_store_get(dispatcher->alerts, latest->fp);
        if (slot && slot->began_at <= at) {
            struct outcome_entry *extended = outcome_table_edit(&record->table, latest);
            extended->began_at = slot->began_at;
            entry = extended;
        }
    }

    /* Senders change the start when they restart, so an incident that is older than this process
     * may have begun before the notification. */
    if (!entry && latest && latest->reason != REASON_NOT_DUE)
        add_reason(record, latest,
                   latest->began_at < record->started_at ? REASON_UNOBSERVED
                                                         : REASON_LISTED_EARLIER);
    if (!entry)
        return;
    if (reason != REASON_NOTIFIED) {
        add_reason(record, entry, reason);
        return;
    }
    if (entry->reason == REASON_NOTIFIED && entry->notified_at >= at)
        return;

    struct outcome_entry *notified = outcome_table_edit(&record->table, entry);
    notified->reason = REASON_NOTIFIED;
    notified->notified_at = at;
    record_outcome(dispatcher, notified, now);
    notified->is_recorded = true;
    if (notified->has_ended)
        outcome_table_remove(&record->table, notified);
}

/* Ends a notified incident whose resolution was sent, possibly without a flush of this replica
 * having seen the end. If the alert fires, the receiver will take it for a new incident. */
static void apply_resolution(struct dispatch *dispatcher, const struct target *target,
                             uint64_t alert, wall_ms at, wall_ms now)
{
    struct outcomes *record = &dispatcher->outcomes;
    const struct outcome_entry *entry = outcome_table_find(&record->table, alert, target->id);
    if (!entry || entry->reason != REASON_NOTIFIED || entry->notified_at >= at)
        return;

    const struct outcome_entry previous = *entry;
    const struct alert_slot *slot = alert_store_get(dispatcher->alerts, previous.fp);
    outcome_table_remove(&record->table, entry);
    if (!slot || alert_slot_state(slot, wire_time_from_ms(now)) != ALERT_FIRING)
        return;

    struct outcome_entry *next = open_entry(record, slot, target);
    next->began_at = at;
    if (next->reported_at > previous.reported_at)
        return;

    /* Either a new incident has begun, or the resolution was false and the outcome stands. */
    if (slot->began_at > previous.began_at) {
        next->reported_at = slot->began_at;
    } else {
        *next = previous;
        next->notified_at = at;
    }
}

/* Applies a log entry, of whose firing alerts the first sent_count were sent. That is SIZE_MAX if
 * it has to be derived from max_alerts. */
static void apply_log_entry(struct dispatch *dispatcher, const struct nflog_entry *logged,
                            size_t sent_count, wall_ms at, wall_ms now)
{
    struct target *target =
        find_target(&dispatcher->outcomes, logged->group_key, &logged->receiver);
    if (!target)
        return;
    if (at >= target->failed_at)
        target->failing_until = (mono_ms){ 0 };

    /* Resolved alerts count towards max_alerts, and the entry does not have their positions. */
    size_t unsent_from = sent_count;
    if (sent_count == SIZE_MAX && target->alerts_max) {
        const size_t resolved_count = target->send_resolved ? logged->resolved_count : 0;
        unsent_from = (size_t)target->alerts_max;
        sent_count = unsent_from - min_size(resolved_count, unsent_from);
    }

    for (size_t i = 0; i < logged->firing_count; i++) {
        enum outcome_reason reason = REASON_NOTIFIED;
        if (i >= sent_count)
            reason = i < unsent_from ? REASON_MAYBE_TRUNCATED : REASON_TRUNCATED;
        apply_listing(dispatcher, target, logged->firing[i], reason, at, now);
    }
    for (size_t i = 0; i < logged->resolved_count; i++)
        apply_resolution(dispatcher, target, logged->resolved[i], at, now);
}

/* Applies the stored log entry for a key, if there is one. */
static void apply_stored_entry(void *arg, struct str key)
{
    struct dispatch *dispatcher = arg;
    struct outcomes *record = &dispatcher->outcomes;
    struct nflog_entry logged;
    if (record->table.count == 0 || !nflog_read(dispatcher->log, &record->scratch, key, &logged))
        return;

    /* An entry is merged before the dispatcher's next step, which updates its time. */
    wall_ms now = wire_time_to_ms(dispatcher->wall);
    if (logged.received_at != INT64_MAX)
        now = max_i64(now, logged.received_at);

    /* An allowance for a slow clock could credit an old notification to a new incident. */
    const wall_ms at = nflog_entry_local_time(&logged, /*clock_lag_ms=*/0);
    if (at <= now)
        apply_log_entry(dispatcher, &logged, /*sent_count=*/SIZE_MAX, at, now);
    arena_reset(&record->scratch);
}

static void on_sent(void *arg, const struct nflog_entry *logged, size_t sent_count)
{
    struct dispatch *dispatcher = arg;
    apply_log_entry(dispatcher, logged, sent_count, wire_time_to_ms(logged->timestamp),
                    wire_time_to_ms(dispatcher->wall));
}

static void on_failed(void *arg, const struct notify_failed_attempt *attempt)
{
    struct dispatch *dispatcher = arg;
    struct outcomes *record = &dispatcher->outcomes;
    struct target *target = find_target(record, attempt->group_key, &attempt->receiver);
    if (!target)
        return;
    buf_reset(&target->error);
    buf_str(&target->error, utf8_prefix(str_trim(attempt->error), ERROR_RUNES_MAX));
    target->failed_at = wire_time_to_ms(dispatcher->wall);

    bool counts = false;
    for (size_t i = 0; i < attempt->alerts_count; i++) {
        const struct notify_alert *alert = &attempt->alerts[i];
        if (alert->muted)
            continue;
        counts = counts ||
                 !builtin_alert_has_name(alert_label_value(alert->slot->value, STR("alertname")));
        const struct outcome_entry *entry =
            alert->state == ALERT_FIRING ? find_open(record, alert->slot, target) : NULL;
        if (entry)
            add_reason(record, entry, REASON_FAILED);
    }
    if (!counts)
        return;

    /* After a permanent error, the next attempt is made by the next flush. */
    const uint64_t group = str_hash(attempt->group_key, 0);
    if (!mono_before(dispatcher->now, target->failing_until)) {
        target->failing_group = group;
        target->failing_since = dispatcher->now;
    }
    const bool continues = group == target->failing_group;
    if (continues)
        target->failing_until =
            mono_add(dispatcher->now, attempt->flush_timeout_ms + NEXT_FAILURE_MS);

    if (mono_before(dispatcher->now, target->receiver->until) ||
        (continues && dispatcher->now.ms - target->failing_since.ms >= WARNING_MS)) {
        expire_warning(target->receiver, dispatcher->now);
        raise_warning(dispatcher, target->receiver);
    }
}

static void on_health_changed(void *arg, struct str name, bool is_failing)
{
    struct dispatch *dispatcher = arg;
    struct outcomes *record = &dispatcher->outcomes;
    struct builtin_failing_receiver *receiver = map_get(&record->receivers, name);
    if (!receiver)
        return;

    if (is_failing) {
        receiver->failing_integrations++;
        record->failing_integrations++;
    } else {
        receiver->failing_integrations--;
        record->failing_integrations--;
    }
    record->warnings_changed = true;
}

struct notify_observer dispatch_outcomes_observer(struct dispatch *dispatcher)
{
    return (struct notify_observer){ .sent = on_sent,
                                     .merged = apply_stored_entry,
                                     .failed = on_failed,
                                     .health_changed = on_health_changed,
                                     .arg = dispatcher };
}

/* ---- Groups ---- */

void dispatch_outcomes_alert_routed(struct dispatch *dispatcher, struct group *group,
                                    const struct alert_slot *slot)
{
    struct outcomes *record = &dispatcher->outcomes;
    const bool is_restored = record->is_restoring && !slot->reports->local.fired_at;
    const bool fires = alert_slot_state(slot, dispatcher->wall) == ALERT_FIRING;
    group->has_new_incidents = true;

    for (size_t i = 0; i < receiver_of(dispatcher, group->route)->n; i++) {
        const struct target *target = record->by_route[group->route->index][i];
        const struct outcome_entry *entry = find_open(record, slot, target);
        if (entry && entry->generation != record->generation)
            outcome_table_edit(&record->table, entry)->generation = record->generation;
        if (entry || !(fires || is_restored))
            continue;

        struct outcome_entry *opened = open_entry(record, slot, target);

        /* The alert's own incident can span an end that was sent to this integration. */
        if (!is_restored)
            opened->began_at = max_i64(opened->began_at,
                                       alert_reports_firing_since(slot->reports, dispatcher->wall));
        if (is_restored && opened->reason == REASON_NO_FLUSH)
            opened->reason = REASON_UNOBSERVED;

        /* An alert that was still in group_wait has begun shortly before its first report. */
        if (is_restored && !group->flushed)
            opened->reported_at = opened->began_at;
    }
}

static enum outcome_reason muting_of(struct dispatch *dispatcher, const struct group *group,
                                     struct alert_slot *slot)
{
    if (silencer_query_cached(dispatcher->silencer, dispatcher->wall, slot, /*ids=*/NULL,
                              /*ids_max=*/0) > 0)
        return REASON_SILENCED;
    return group->muted_by_count ? REASON_TIME_INTERVAL : REASON_INHIBITED;
}

/* Applies what a flush has found about one alert. Returns true if the alert fires, and is neither
 * notified nor muted. */
static bool apply_finding(struct dispatch *dispatcher, const struct group *group,
                          const struct target *target, const struct notify_alert *alert)
{
    struct outcomes *record = &dispatcher->outcomes;
    struct alert_slot *slot = alert->slot;
    const struct outcome_entry *entry = find_open(record, slot, target);
    if (!entry)
        return false;

    /* The flush has not seen a firing that began or was notified after the state that it read. */
    const bool fires = alert_slot_state(slot, dispatcher->wall) == ALERT_FIRING;
    const wall_ms began_at = max_i64(entry->began_at, entry->reported_at);
    const bool is_newer =
        max_i64(began_at, fires ? entry->notified_at : 0) >= group->checked_at ||
        (alert->state == ALERT_RESOLVED && began_at > wire_time_to_ms(alert->updated_at));
    if (is_newer && wire_time_cmp(alert->updated_at, slot->updated_at) != 0)
        return true;

    const bool is_muted = alert->muted || group->muted_by_count;
    if (is_muted && group->route->kind == ROUTE_CONFIGURED && entry->reason < REASON_TIME_INTERVAL)
        entry = add_reason(record, entry, muting_of(dispatcher, group, slot));
    if (alert->state != ALERT_RESOLVED)
        return !is_muted && entry->reason < REASON_TIME_INTERVAL;

    if (entry->reason == REASON_NO_FLUSH && group->failed_until > began_at &&
        target->failed_at >= group->checked_before)
        entry = add_reason(record, entry, REASON_BEHIND_FAILURE);
    end_entry(dispatcher, entry, group->route, wire_time_to_ms(slot->ends_at));
    if (fires)
        open_entry(record, slot, target);
    return fires;
}

/* Returns true if one of the alerts has an open incident that is not notified. */
static bool any_unnotified(const struct outcomes *record, const struct target *target,
                           const struct notify_alert *alerts, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const struct outcome_entry *entry = find_open(record, alerts[i].slot, target);
        if (entry && entry->reason != REASON_NOTIFIED)
            return true;
    }
    return false;
}

void dispatch_outcomes_flush_done(struct dispatch *dispatcher, struct group *group,
                                  const struct notify_flush *flush)
{
    struct outcomes *record = &dispatcher->outcomes;
    const struct notify_receiver *receiver = receiver_of(dispatcher, group->route);
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    bool any_waiting = group->fired_since_flush;

    for (size_t k = 0; k < receiver->n; k++) {
        const struct target *target = record->by_route[group->route->index][k];
        const bool checks_all =
            group->has_new_incidents && any_unnotified(record, target, alerts, n);

        /* A peer's entry may have arrived before the alert did. */
        if (checks_all) {
            const struct nflog_receiver names = names_of(receiver, k);
            buf_reset(&dispatcher->text);
            nflog_key_write(&dispatcher->text, group->identity->key, &names);
            apply_stored_entry(dispatcher, buf_view(&dispatcher->text));
        }
        for (size_t i = 0; i < n; i++)
            if (checks_all || alerts[i].state == ALERT_RESOLVED) /* O3 */
                any_waiting |= apply_finding(dispatcher, group, target, &alerts[i]);
    }

    group->has_new_incidents = any_waiting;
    if (notify_flush_failure(flush).integration)
        group->failed_until = wire_time_to_ms(dispatcher->wall);
}

/* ---- Reviews ---- */

/* Settles the entries of a shard that are due or have lost their route. */
static void review_shard(struct dispatch *dispatcher, size_t index)
{
    struct outcomes *record = &dispatcher->outcomes;
    struct outcome_shard *const *shard = &record->table.shards[index];
    const bool is_stopping = dispatcher->phase == PHASE_STOPPED;
    record->review_at[index] = MONO_NEVER;

    /* Going backwards keeps the remaining indexes valid. */
    for (size_t i = *shard ? (*shard)->n : 0; i > 0; i--) {
        const struct outcome_entry *entry = &(*shard)->v[i - 1];
        if (entry->has_ended && (is_stopping || !mono_before(dispatcher->now, entry->settle_at))) {
            settle(dispatcher, entry);
        } else if (entry->has_ended) {
            review_by(record, index, entry->settle_at);
        } else if (entry->generation != record->generation && !is_stopping) {
            if (entry->reason != REASON_NOT_DUE)
                entry = add_reason(record, entry, REASON_ROUTE_REMOVED);
            settle(dispatcher, entry);
        }
    }
}

void dispatch_outcomes_step(struct dispatch *dispatcher)
{
    struct outcomes *record = &dispatcher->outcomes;
    if (mono_before(dispatcher->now, record->next_review_at))
        return;

    size_t reviewed = 0;
    record->next_review_at = MONO_NEVER;
    for (size_t i = 0; i < OUTCOME_SHARDS; i++) {
        if (reviewed < REVIEW_ENTRIES_MAX && !mono_before(dispatcher->now, record->review_at[i])) {
            reviewed += record->table.shards[i] ? record->table.shards[i]->n : 0;
            review_shard(dispatcher, i);
        }
        record->next_review_at = mono_min(record->next_review_at, record->review_at[i]);
    }
}

void dispatch_outcomes_stop(struct dispatch *dispatcher)
{
    dispatcher->outcomes.unobserved_until = INT64_MAX;
    for (size_t i = 0; i < OUTCOME_SHARDS; i++)
        review_shard(dispatcher, i);
}

void dispatch_outcomes_set_peers(struct dispatch *dispatcher, size_t count)
{
    if (count < dispatcher->outcomes.peers_count)
        dispatch_outcomes_interrupted(dispatcher);
    dispatcher->outcomes.peers_count = count;
}

void dispatch_outcomes_interrupted(struct dispatch *dispatcher)
{
    if (dispatcher->outcomes.peers_count > 0)
        dispatcher->outcomes.unobserved_until = wire_time_to_ms(dispatcher->wall);
}

/* ---- Configuration and restart ---- */

/* Marks the current incident of an alert as recorded if the event is its outcome. */
static bool adopt_outcome(void *arg, const struct history_event *event)
{
    struct dispatch *dispatcher = arg;
    struct outcomes *record = &dispatcher->outcomes;
    struct outcome outcome;
    if (!outcome_from_event(event, &outcome))
        return true;

    const struct alert_slot *slot = alert_store_get(dispatcher->alerts, outcome.fp);
    const struct target *target =
        map64_get(&record->targets, outcome_target_of(outcome.integration, outcome.derivation));
    if (!slot || !target || max_i64(outcome.began_at, outcome.notified_at) < slot->began_at)
        return true;

    /* Any other outcome means that the incident has ended. */
    const bool is_notified = outcome.reason == REASON_NOTIFIED;
    if (!is_notified && alert_slot_state(slot, dispatcher->wall) == ALERT_FIRING)
        return true;

    const struct outcome_entry *found =
        outcome_table_find(&record->table, slot->value->nflog_hash, target->id);
    if (found ? found->is_recorded : !record->is_restoring)
        return true;
    struct outcome_entry *entry =
        found ? outcome_table_edit(&record->table, found) : open_entry(record, slot, target);
    entry->is_recorded = true;
    if (entry->has_ended)
        return true;

    entry->reason = (uint8_t)outcome.reason;
    entry->notified_at = outcome.notified_at;

    /* The entry is removed after loading, unless its alert joins a group. */
    if (!found)
        entry->generation--;
    return true;
}

void dispatch_outcomes_configure(struct dispatch *dispatcher, bool is_first)
{
    struct outcomes *record = &dispatcher->outcomes;
    const size_t routes_count = route_tree_count_all(dispatcher->config.routes);
    record->generation++;
    record->is_restoring |= is_first;
    if (is_first)
        record->started_at = wire_time_to_ms(dispatcher->wall);
    arena_reset(&record->route_arena);
    record->by_route =
        arena_alloc_array(&record->route_arena, routes_count, sizeof *record->by_route);

    struct map64 used_series = { 0 };
    for (size_t r = 0; r < routes_count; r++) {
        const struct route *route = route_tree_at(dispatcher->config.routes, r);
        const struct notify_receiver *receiver = receiver_of(dispatcher, route);
        record->by_route[r] =
            arena_alloc_array(&record->route_arena, receiver->n, sizeof(struct target *));
        for (size_t i = 0; i < receiver->n; i++) {
            const struct nflog_receiver names = names_of(receiver, i);
            struct target *target = find_target(record, route->key, &names);
            if (!target)
                target = add_target(record, route->key, &names);
            target->generation = record->generation;
            target->alerts_max = receiver->v[i].alerts_max;
            target->send_resolved = receiver->v[i].send_resolved;
            record->by_route[r][i] = target;
            if (!target->delay)
                add_series(record, target);
            map64_put(&used_series, (uintptr_t)target->delay, target);
        }
    }
    remove_unused_series(record, &used_series);
    map64_deinit(&used_series);

    if (!is_first || !dispatcher->history)
        return;
    struct history_view *view = history_view(dispatcher->history);
    history_view_visit(view, adopt_outcome, dispatcher);
    history_view_free(view);
    history_on_merge(dispatcher->history, adopt_outcome, dispatcher);
}

void dispatch_outcomes_loaded(struct dispatch *dispatcher)
{
    dispatcher->outcomes.is_restoring = false;
    for (size_t i = 0; i < OUTCOME_SHARDS; i++)
        if (dispatcher->outcomes.table.shards[i])
            review_by(&dispatcher->outcomes, i, dispatcher->now);
}

void dispatch_outcomes_init(struct outcomes *record)
{
    for (size_t i = 0; i < OUTCOME_SHARDS; i++)
        record->review_at[i] = MONO_NEVER;
    record->next_review_at = MONO_NEVER;
    arena_init(&record->arena, ARENA_NO_LIMIT);
    arena_init(&record->route_arena, ARENA_NO_LIMIT);
    arena_init(&record->scratch, ARENA_NO_LIMIT);
    metric_stats_init(outcome_metrics, outcome_metrics_count, &record->stats);
}

void dispatch_outcomes_deinit(struct outcomes *record)
{
    struct target *target;
    for (size_t cursor = 0; (target = map64_next(&record->targets, &cursor)) != NULL;)
        buf_deinit(&target->error);
    map64_deinit(&record->targets);
    map_deinit(&record->receivers);
    outcome_table_deinit(&record->table);
    buf_deinit(&record->text);
    arena_deinit(&record->arena);
    arena_deinit(&record->route_arena);
    arena_deinit(&record->scratch);
    metric_stats_deinit(outcome_metrics, outcome_metrics_count, &record->stats);
}

/* ---- Readers ---- */

struct outcome_stats *dispatch_outcome_stats(struct dispatch *dispatcher)
{
    return &dispatcher->outcomes.stats;
}

struct outcome_view *dispatch_outcome_view(const struct dispatch *dispatcher)
{
    return outcome_table_view(&dispatcher->outcomes.table);
}

bool dispatch_take_failing_receivers(struct dispatch *dispatcher,
                                     struct builtin_failing_receivers *out)
{
    struct outcomes *record = &dispatcher->outcomes;
    if (!record->warnings_changed)
        return false;
    record->warnings_changed = false;

    out->n = 0;
    const struct builtin_failing_receiver *receiver;
    for (size_t cursor = 0; (receiver = map_next(&record->receivers, &cursor)) != NULL;) {
        const bool has_warning =
            mono_before(dispatcher->now, receiver->until) || receiver->failing_integrations > 0;
        if (has_warning && out->n < BUILTIN_RECEIVERS_MAX)
            out->v[out->n++] = *receiver;
    }
    return true;
}

size_t dispatch_failing_integrations(const struct dispatch *dispatcher)
{
    return dispatcher->outcomes.failing_integrations;
}
