/* The stages of the notification pipeline, and the table that orders them.
 *
 * A per-flush stage processes flush->alerts from flush->cursor and can stop when the budget is
 * exhausted. Per-delivery stages are short, except for hashing and building the notification, which
 * are charged to the budget per alert.
 *
 * Invariants:
 * - T1: The stages up to "silence" only set `muted`. The set of alerts to notify is known once they
 *   have passed. Hashing earlier would log a muted alert as notified, so it would not be sent when
 *   its silence ends.
 * - T2: An attempt always directly follows a positive decision of "dedup". A delivery that has
 *   waited for anything passes through that stage again. Otherwise it would repeat what a peer has
 *   sent in the meantime.
 * - T3: Only "record" logs a notification, and only after a success. An earlier entry would make
 *   all replicas drop a notification that may never arrive. */
#include "notify/pipeline/notifier_int.h"

#include "base/minmax.h"
#include "model/matcher_effort.h"
#include "silence/ack.h"

/* Number of alerts added to a notification per step, which takes about 0.5 ms. Deduplication runs
 * again between steps. */
static const size_t BUILD_SLICE = 8192;

/* Maximum number of silences per alert whose IDs are read, such as for events. */
enum { SILENCE_IDS_READ_MAX = 16 };

/* A delivery that has waited this long checks the silences again. */
enum { SILENCES_AGE_MS = 1000 };

/* Copying or comparing this many items costs as much of the budget as matching one alert. */
enum { CHEAP_ITEMS_PER_ALERT = 4 };

static void spend_budget(struct stage_call *call, size_t n)
{
    *call->budget -= min_size(n, *call->budget);
}

/* ---- Per flush ---- */

/* Waits until the cluster has settled and the pipeline is not held. notifier_set_peers() and
 * notifier_hold() wake the flush; the deadline ends the wait. Without the peers' silences and log,
 * it would send muted alerts and duplicates. */
static enum stage_result stage_settle(struct stage_call *call, struct notify_flush *flush)
{
    (void)flush;
    bool ready = call->notifier->settled && !call->notifier->held;
    return ready ? STAGE_PASS : STAGE_WAIT;
}

/* Sets flush->notified from the log entries of all integrations. */
static void read_notified(struct stage_call *call, struct notify_flush *flush)
{
    uint64_t *hashes = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < flush->receiver->n; i++) {
        struct nflog_entry entry;
        if (!notify_read_entry(call, flush, &flush->receiver->v[i], nflog_read, &entry))
            continue;
        flush->notified_at = max_i64(flush->notified_at, wire_time_to_ms(entry.timestamp));

        const struct nflog_hashes lists[] = { { entry.firing, entry.firing_count },
                                              entry.unresolved,
                                              entry.attempted };
        for (size_t k = 0; k < ARRAY_LEN(lists); k++) {
            ARENA_RESERVE(&flush->arena, hashes, capacity, count + lists[k].n);
            for (size_t at = 0; at < lists[k].n; at++)
                hashes[count++] = lists[k].v[at];
        }
    }

    notify_sort_hashes(&call->notifier->scratch, hashes, count);
    flush->notified = hashes;
    flush->notified_count = count;
    spend_budget(call, count / CHEAP_ITEMS_PER_ALERT);
}

static bool was_notified(const struct notify_flush *flush, uint64_t hash)
{
    return notify_has_hash(flush->notified, flush->notified_count, hash);
}

bool notify_flush_was_notified(const struct notify_flush *flush, const struct alert_slot *slot)
{
    return was_notified(flush, slot->value->nflog_hash);
}

wall_ms notify_flush_notified_at(const struct notify_flush *flush)
{
    return flush->notified_at;
}

static bool is_selected(const struct notify_flush *flush, const struct alert_slot *slot)
{
    return !flush->select || !flush->owner || flush->select(flush->arg, flush->owner, slot);
}

/* Leaves an alert out of the flush of an escalation step or a fallback, unless it is due (selected)
 * or the receiver last got it as firing. If the log has nflog_no_alert, it is unknown what the
 * receiver got last, so every resolved alert stays. */
static void apply_selection(const struct stage_call *call, struct notify_flush *flush,
                            struct notify_alert *alert)
{
    if (alert->muted || is_selected(flush, alert->slot) ||
        was_notified(flush, alert->slot->value->nflog_hash) ||
        (was_notified(flush, nflog_no_alert) &&
         alert_slot_state(alert->slot, call->wall) == ALERT_RESOLVED))
        return;
    alert->muted = true;
    flush->unmuted_count--;
}

static enum stage_result stage_select(struct stage_call *call, struct notify_flush *flush)
{
    if (!flush->select)
        return STAGE_PASS;
    if (flush->cursor == 0)
        read_notified(call, flush);

    /* Each call advances, so that the log is read only once. */
    do {
        apply_selection(call, flush, &flush->alerts[flush->cursor]);
        flush->cursor++;
        if (flush->cursor == flush->alerts_count)
            break;
        spend_budget(call, 1);
    } while (*call->budget > 0);
    if (flush->cursor < flush->alerts_count)
        return STAGE_MORE;
    return flush->unmuted_count ? STAGE_PASS : STAGE_END;
}

static void mute_alert(struct notify_flush *flush, struct notify_alert *alert,
                       struct counter *suppressed)
{
    ASSERT(!alert->muted && flush->unmuted_count > 0);
    alert->muted = true;
    alert->slot->mark = ALERT_SUPPRESSED;
    flush->unmuted_count--;
    counter_add(suppressed, 1);
}

enum mute_result { NOT_MUTED, MUTED, MUTE_UNFINISHED };

/* Mutes the remaining alerts that is_muted selects. Returns STAGE_MORE if the budget runs
 * out, STAGE_WAIT if the flush must wait for costly matching, and STAGE_END if no alert remains. */
static enum stage_result filter_alerts(struct stage_call *call, struct notify_flush *flush,
                                       struct counter *suppressed,
                                       enum mute_result (*is_muted)(struct stage_call *call,
                                                                    struct notify_flush *flush,
                                                                    struct alert_slot *slot))
{
    ASSERT(!flush->deliveries && !flush->hashes.firing); /* T1 */

    for (; flush->cursor < flush->alerts_count; flush->cursor++) {
        if (*call->budget == 0)
            return STAGE_MORE;
        --*call->budget;
        struct notify_alert *alert = &flush->alerts[flush->cursor];
        if (alert->muted)
            continue;
        const enum mute_result result = is_muted(call, flush, alert->slot);
        if (result == MUTE_UNFINISHED) {
            notify_costly_add(&call->notifier->costly, flush);
            return STAGE_WAIT;
        }
        if (result == MUTED)
            mute_alert(flush, alert, suppressed);
        else
            alert->slot->mark = ALERT_ACTIVE;
    }

    return flush->unmuted_count ? STAGE_PASS : STAGE_END;
}

static enum mute_result is_inhibited(struct stage_call *call, struct notify_flush *flush,
                                     struct alert_slot *slot)
{
    struct event_lines *events = call->notifier->options.events;
    fingerprint by;
    uint64_t steps_before = inhibitor_steps(flush->inhibitor);
    bool muted = inhibitor_mutes(flush->inhibitor, call->wall, slot);
    spend_budget(call,
                 (inhibitor_steps(flush->inhibitor) - steps_before) / MATCHER_STEPS_PER_ALERT);
    if (muted && events && inhibitor_query(flush->inhibitor, call->wall, slot, &by))
        events_inhibition_muted(events, call->wall,
                                inhibitor_rule(flush->inhibitor, call->wall, slot), slot->value,
                                by);
    return muted ? MUTED : NOT_MUTED;
}

static enum stage_result stage_inhibit(struct stage_call *call, struct notify_flush *flush)
{
    return filter_alerts(call, flush, &call->notifier->stats.suppressed_inhibition, is_inhibited);
}

static enum mute_result is_silenced(struct stage_call *call, struct notify_flush *flush,
                                    struct alert_slot *slot)
{
    struct silencer *silencer = call->notifier->silencer;
    struct event_lines *events = call->notifier->options.events;
    struct str ids[SILENCE_IDS_READ_MAX];
    uint64_t steps_before = silencer_steps(silencer);
    size_t n = silencer_query(silencer, call->wall, slot, ids, events ? SILENCE_IDS_READ_MAX : 0);
    spend_budget(call, (silencer_steps(silencer) - steps_before) / MATCHER_STEPS_PER_ALERT);
    (void)flush;
    if (n == SILENCER_UNFINISHED)
        return MUTE_UNFINISHED;

    for (size_t i = 0; events && i < n && i < SILENCE_IDS_READ_MAX; i++)
        events_silence_muted(events, call->wall, silencer_get(silencer, ids[i]), slot->value);
    return n > 0 ? MUTED : NOT_MUTED;
}

/* Like is_silenced(), but leaves costly matching to the turn of the flush (costly.c). */
static enum mute_result is_silenced_in_turn(struct stage_call *call, struct notify_flush *flush,
                                            struct alert_slot *slot)
{
    if (!call->notifier->costly.has_turn &&
        silencer_query_is_costly(call->notifier->silencer, slot))
        return MUTE_UNFINISHED;
    notify_costly_remove(&call->notifier->costly, flush);
    return is_silenced(call, flush, slot);
}

static enum stage_result stage_silence(struct stage_call *call, struct notify_flush *flush)
{
    return filter_alerts(call, flush, &call->notifier->stats.suppressed_silence,
                         is_silenced_in_turn);
}

size_t notify_window_count_matches(const struct notify_window *window, struct wire_time t)
{
    size_t count = 0;
    for (size_t i = 0; i < window->n; i++)
        if (time_interval_contains(&window->v[i], t.s))
            count++;
    return count;
}

enum notify_schedule_state notify_schedule_at(struct notify_schedule schedule, struct wire_time t,
                                              struct arena *arena, struct str_list *names)
{
    bool is_inactive = schedule.active_count > 0;
    for (size_t i = 0; is_inactive && i < schedule.active_count; i++)
        is_inactive = !notify_window_count_matches(&schedule.active[i], t);

    const struct notify_window *windows = is_inactive ? schedule.active : schedule.mute;
    struct str *listed = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < (is_inactive ? schedule.active_count : schedule.mute_count); i++) {
        const size_t end = count + (is_inactive ? 1 : notify_window_count_matches(&windows[i], t));
        if (names && end > count)
            ARENA_RESERVE(arena, listed, capacity, end);
        for (; count < end; count++)
            if (names)
                listed[count] = arena_str(arena, windows[i].name);
    }

    if (names)
        *names = (struct str_list){ listed, count };
    if (is_inactive)
        return SCHEDULE_INACTIVE;
    return count > 0 ? SCHEDULE_MUTED : SCHEDULE_OPEN;
}

/* Applies the route's time intervals at the scheduled flush time. */
static enum stage_result stage_time(struct stage_call *call, struct notify_flush *flush)
{
    ASSERT(flush->muted_by.n == 0 &&
           flush->unmuted_count > 0); /* Otherwise the flush would have ended. */
    flush->time_stage_ran = true;

    const struct notify_schedule schedule = { flush->active, flush->mute, flush->active_count,
                                              flush->mute_count };
    const enum notify_schedule_state state =
        notify_schedule_at(schedule, flush->tick, &flush->arena, &flush->muted_by);
    if (state == SCHEDULE_OPEN)
        return STAGE_PASS;

    counter_add(state == SCHEDULE_INACTIVE ? &call->notifier->stats.suppressed_active_time
                                           : &call->notifier->stats.suppressed_mute_time,
                flush->unmuted_count);
    for (size_t i = 0; i < flush->alerts_count; i++)
        flush->alerts[i].muted = true;
    flush->unmuted_count = 0;
    return STAGE_END;
}

static void lists_init(struct hash_lists *hashes, struct arena *arena, size_t n)
{
    uint64_t **lists[] = { &hashes->firing, &hashes->resolved, &hashes->log_firing,
                           &hashes->log_resolved };
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        *lists[i] = arena_alloc_array(arena, n, sizeof(uint64_t));
}

static void lists_add(struct hash_lists *hashes, enum alert_state state, uint64_t hash)
{
    if (state == ALERT_FIRING) {
        hashes->log_firing[hashes->firing_count] = hash;
        hashes->firing[hashes->firing_count++] = hash;
    } else if (state == ALERT_RESOLVED) {
        hashes->log_resolved[hashes->resolved_count] = hash;
        hashes->resolved[hashes->resolved_count++] = hash;
    }
}

static void lists_sort(struct hash_lists *hashes, struct arena *scratch)
{
    notify_sort_hashes(scratch, hashes->firing, hashes->firing_count);
    notify_sort_hashes(scratch, hashes->resolved, hashes->resolved_count);
}

/* Collects the hashes of the remaining alerts, which all deliveries initially share. */
static enum stage_result stage_hash(struct stage_call *call, struct notify_flush *flush)
{
    if (!flush->hashes.firing)
        lists_init(&flush->hashes, &flush->arena, flush->unmuted_count);

    for (; flush->cursor < flush->alerts_count; flush->cursor++) {
        if (*call->budget == 0)
            return STAGE_MORE;
        --*call->budget;
        const struct notify_alert *alert = &flush->alerts[flush->cursor];
        if (!alert->muted)
            lists_add(&flush->hashes, alert->state, alert->slot->value->nflog_hash);
    }

    ASSERT(flush->hashes.firing_count + flush->hashes.resolved_count <=
           flush->unmuted_count); /* T1 */
    lists_sort(&flush->hashes, &call->notifier->scratch);
    return STAGE_PASS;
}

/* ---- Per integration ---- */

static bool read_entry(struct stage_call *call, const struct delivery *delivery,
                       struct nflog_entry *entry)
{
    return notify_read_entry(call, delivery->flush, delivery->integration, nflog_query, entry);
}

enum alert_state notify_state_seen(const struct delivery *delivery, size_t i)
{
    const struct notify_alert *alert = &delivery->flush->alerts[i];
    if (delivery->states)
        return (enum alert_state)delivery->states[i];
    return alert->muted ? ALERT_STALE : alert->state;
}

static bool is_omitted(const struct delivery *delivery, size_t i)
{
    return notify_state_seen(delivery, i) == ALERT_STALE;
}

size_t notify_list_event_alerts(const struct delivery *delivery, struct event_alert *out)
{
    size_t count = 0;
    for (size_t i = 0; i < delivery->flush->alerts_count; i++) {
        const struct notify_alert *alert = &delivery->flush->alerts[i];
        const bool muted = alert->muted && is_omitted(delivery, i);
        if (!muted && is_omitted(delivery, i))
            continue;
        const enum alert_state state = muted ? alert->state : notify_state_seen(delivery, i);
        out[count++] = (struct event_alert){ .alert = alert->slot->value,
                                             .ends_at = alert->slot->ends_at,
                                             .resolved = state == ALERT_RESOLVED,
                                             .muted = muted };
    }
    return count;
}

/* Applies silences that were created after the flush began. Retries do not, as in Alertmanager: a
 * silence that ended before the receiver recovered would cost the page. */
static void apply_new_silences(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    if (delivery->attempt.number > 0 ||
        mono_before(call->now, mono_add(delivery->silences_checked_at, SILENCES_AGE_MS)))
        return;

    /* The delivery does not wait for more than one slice of matching. After that, only the matches
     * that silencer_step() has found so far apply. */
    const uint64_t steps_end = silencer_steps(call->notifier->silencer) + MATCHER_SLICE_STEPS;
    for (size_t i = 0; i < flush->alerts_count; i++) {
        struct notify_alert *alert = &flush->alerts[i];
        if (alert->muted)
            continue;
        enum mute_result result = MUTE_UNFINISHED;
        if (silencer_steps(call->notifier->silencer) < steps_end)
            result = is_silenced(call, flush, alert->slot);
        if (result == MUTED ||
            (result == MUTE_UNFINISHED &&
             silencer_query_cached(call->notifier->silencer, call->wall, alert->slot, /*ids=*/NULL,
                                   /*ids_max=*/0) > 0))
            mute_alert(flush, alert, &call->notifier->stats.suppressed_silence);
    }
    delivery->silences_checked_at = call->now;
    spend_budget(call, flush->alerts_count);
}

/* Leaves out the alerts that are no longer selected, for example after an acknowledgement. */
static void apply_new_selection(struct stage_call *call, struct notify_flush *flush)
{
    if (!flush->select)
        return;
    for (size_t i = 0; i < flush->alerts_count; i++)
        apply_selection(call, flush, &flush->alerts[i]);
    spend_budget(call, flush->alerts_count / CHEAP_ITEMS_PER_ALERT);
}

/* Returns when the notification of an entry was sent, by the local clock. A time in the future is
 * not trusted and gives 0, so the entry counts as older than any report. */
static wall_ms logged_at(const struct stage_call *call, const struct nflog_entry *entry)
{
    const wall_ms at = nflog_entry_local_time(entry, call->notifier->order.clock_lag_ms);
    return at <= wire_time_to_ms(call->wall) ? at : 0;
}

static enum alert_state read_state(const struct delivery *delivery, size_t i)
{
    return delivery->read_states ? (enum alert_state)delivery->read_states[i]
                                 : delivery->flush->alerts[i].state;
}

void notify_read_end(const struct notifier *notifier, struct notify_alert *alert)
{
    const struct alert_slot *slot = alert->slot;
    alert_release(alert->end.value);
    alert->end = (struct notify_end){
        .value = alert_retain(slot->value),
        .at = slot->ends_at,
        .kind = alert_store_classify_end(notifier->alerts, slot),
        .no_data_since = alert_reports_no_data_since(slot->reports, slot->ends_at),
    };
}

/* Returns true if an alert passes the muting stages now. It does not if that cannot be decided at
 * once, because of costly matching or during a reload. */
static bool passes_muting(struct stage_call *call, struct notify_flush *flush,
                          struct alert_slot *slot)
{
    return flush->inhibitor && is_inhibited(call, flush, slot) == NOT_MUTED &&
           !silencer_query_is_costly(call->notifier->silencer, slot) &&
           is_silenced(call, flush, slot) == NOT_MUTED;
}

/* Replaces the states that the delivery has read with the current ones. An alert that has started
 * to fire and is muted keeps its state, because the flush has checked only its previous firing. */
static void read_alerts_again(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    uint8_t *states = delivery->read_states;
    if (!states)
        states = arena_alloc(&flush->arena, flush->alerts_count);

    for (size_t i = 0; i < flush->alerts_count; i++) {
        struct notify_alert *alert = &flush->alerts[i];
        const enum alert_state before = read_state(delivery, i);
        enum alert_state state = alert_slot_state(alert->slot, call->wall);
        if (state == ALERT_RESOLVED)
            notify_read_end(call->notifier, alert);
        else if (state == ALERT_FIRING && before != ALERT_FIRING && !alert->muted &&
                 !passes_muting(call, flush, alert->slot))
            state = before;
        states[i] = (uint8_t)state;
    }
    delivery->read_states = states;
    delivery->read_at = call->wall;
}

/* Passes the resolutions of the log entry to the store, which may have missed them. */
static void apply_logged_resolutions(struct stage_call *call, struct delivery *delivery,
                                     const struct nflog_entry *entry)
{
    const int64_t timeout_ms =
        delivery->flush->timeout_ms +
        notify_peer_wait_ms(call->notifier, call->notifier->order.peers_count);
    for (size_t i = 0; entry->resolved_count && i < delivery->flush->alerts_count; i++) {
        struct alert_slot *slot = delivery->flush->alerts[i].slot;
        if (notify_has_hash(entry->resolved, entry->resolved_count, slot->value->nflog_hash))
            delivery->needs_refresh |= alert_store_resolution_logged(
                call->notifier->alerts, call->wall, slot, logged_at(call, entry), timeout_ms);
    }
}

/* Returns true if alert i is a reason for the delivery to page, unless its receiver knows it. */
static bool may_page(const struct delivery *delivery, size_t i)
{
    const struct notify_alert *alert = &delivery->flush->alerts[i];
    return !alert->muted && !alert->may_not_page && read_state(delivery, i) == ALERT_FIRING &&
           is_selected(delivery->flush, alert->slot);
}

/* Returns the state in which the delivery would now send alert i, or ALERT_STALE to leave it out.
 * `closes` says that its other alerts would close the group. */
static enum alert_state state_to_send(const struct stage_call *call,
                                      const struct delivery *delivery, size_t i,
                                      const struct nflog_entry *entry, bool closes)
{
    const struct notify_alert *alert = &delivery->flush->alerts[i];
    const enum alert_state state = read_state(delivery, i);
    if (state == ALERT_STALE || (state == ALERT_FIRING && alert->muted))
        return ALERT_STALE;
    const bool is_original_end = state == ALERT_RESOLVED && alert->end.kind == ALERT_END_ORIGINAL;
    if (may_page(delivery, i) || (is_original_end && !alert->muted))
        return state;

    /* The others go only to an integration that knows them. */
    const enum standing standing = open_alerts_standing(entry, alert->slot->value->nflog_hash);
    if (state == ALERT_FIRING)
        return standing == STANDING_CURRENT ? state : ALERT_STALE;
    if (alert->end.kind == ALERT_END_FORGOTTEN && !closes)
        return ALERT_STALE;

    /* No notification would correct the resolution of a muted alert that fires again. */
    if (alert->muted && (!delivery->integration->resolves_muted ||
                         alert_slot_state(alert->slot, call->wall) == ALERT_FIRING))
        return ALERT_STALE;
    const bool may_be_open = !alert->muted && nflog_entry_is_unordered(entry);
    return standing != STANDING_CLOSED || may_be_open ? state : ALERT_STALE;
}

/* Chooses the states that the delivery sends. If anything has changed, it rebuilds the hash lists
 * and discards the notification. */
static void choose_alerts(struct stage_call *call, struct delivery *delivery,
                          const struct nflog_entry *entry, bool has_changed)
{
    struct notify_flush *flush = delivery->flush;
    uint8_t *states = arena_alloc(&call->notifier->scratch, flush->alerts_count);
    size_t counts[ALERT_RESOLVED + 1] = { 0 };
    for (size_t i = 0; i < flush->alerts_count; i++)
        counts[states[i] = (uint8_t)state_to_send(call, delivery, i, entry, /*closes=*/false)]++;

    const bool closes = counts[ALERT_FIRING] == 0 && counts[ALERT_RESOLVED] > 0;
    for (size_t i = 0; i < flush->alerts_count; i++) {
        if (closes && states[i] == ALERT_STALE)
            states[i] = (uint8_t)state_to_send(call, delivery, i, entry, closes);
        has_changed |= states[i] != notify_state_seen(delivery, i);
    }
    if (!has_changed)
        return;

    struct hash_lists *hashes = arena_alloc(&flush->arena, sizeof *hashes);
    lists_init(hashes, &flush->arena, flush->alerts_count);
    for (size_t i = 0; i < flush->alerts_count; i++)
        lists_add(hashes, (enum alert_state)states[i], flush->alerts[i].slot->value->nflog_hash);
    lists_sort(hashes, &call->notifier->scratch);
    delivery->hashes = hashes;
    delivery->states =
        memcpy(arena_alloc(&flush->arena, flush->alerts_count), states, flush->alerts_count);
    delivery->unmuted_count = flush->unmuted_count;

    notification_release(delivery->notification);
    delivery->notification = NULL;
    spend_budget(call, flush->alerts_count);
}

/* Returns the time before which a notification of a firing alert does not count: the start of a new
 * incident, or for the route's own receiver the time at which its steps started again. */
static wall_ms notified_again_from(const struct notify_flush *flush, struct wire_time now,
                                   const struct notify_alert *alert)
{
    const struct alert_route state =
        alert_reports_route(alert->slot->reports, now, flush->state_id);
    if (flush->origin.step || flush->origin.failed_receiver.n || !state.steps.closed_at ||
        !alert_period_is_open(state.steps))
        return alert->reopened_at;

    /* A peer may have notified a new incident before this replica started its steps. */
    const wall_ms started_at = state.postponed_step
                                   ? state.steps.began_at
                                   : min_i64(state.steps.began_at, alert->slot->began_at);
    return max_i64(alert->reopened_at, started_at);
}

/* Compares the alerts of the delivery with the log entry. */
static struct notify_decision compare_with_entry(struct stage_call *call,
                                                 const struct delivery *delivery,
                                                 struct nflog_entry entry)
{
    const struct notify_flush *flush = delivery->flush;
    struct arena *scratch = &call->notifier->scratch;
    const wall_ms notified_at = logged_at(call, &entry);
    uint64_t *restarted = NULL;
    size_t restarted_count = 0, capacity = 0;
    bool are_all_muted = true;
    for (size_t i = 0; i < flush->alerts_count; i++) {
        const struct notify_alert *alert = &flush->alerts[i];
        are_all_muted &= alert->muted || is_omitted(delivery, i);
        if (entry.firing_count == 0 || notify_state_seen(delivery, i) != ALERT_FIRING ||
            notified_again_from(flush, call->wall, alert) <= notified_at || !may_page(delivery, i))
            continue;
        ARENA_RESERVE(scratch, restarted, capacity, restarted_count + 1);
        restarted[restarted_count++] = alert->slot->value->nflog_hash;
    }
    notify_sort_hashes(scratch, restarted, restarted_count);
    (void)open_alerts_move(scratch, &entry, (struct nflog_hashes){ restarted, restarted_count },
                           STANDING_CURRENT, STANDING_PAGED);
    spend_budget(call, 1 + (flush->unmuted_count + entry.firing_count + entry.resolved_count) /
                               CHEAP_ITEMS_PER_ALERT);

    /* Timestamps never decrease, so one from a wrong clock would postpone every later repeat. */
    const bool is_far_ahead =
        wire_time_to_ms(entry.timestamp) - wire_time_to_ms(call->wall) > flush->repeat_interval_ms;
    return notify_decide(&(struct notify_dedup_input){
        .alerts = notify_message_alerts(delivery),
        .are_all_muted = are_all_muted,
        .send_resolved = delivery->integration->send_resolved,
        .entry = &entry,
        .notified_at = is_far_ahead ? wire_time_from_ms(notified_at) : entry.timestamp,
        .entry_is_later = wire_time_cmp(entry.timestamp, flush->taken) > 0 &&
                          (!are_all_muted || notified_at > wire_time_to_ms(flush->taken)),
        .now = flush->tick,
        .repeat_interval_ms = flush->repeat_interval_ms,
    });
}

bool notify_is_superseded(struct stage_call *call, struct delivery *delivery)
{
    /* Other deliveries use decide(), which also refreshes the alerts. */
    ASSERT(delivery->state == DELIVERY_SENDING);

    struct nflog_entry entry;
    delivery->needs_dedup = false;
    return read_entry(call, delivery, &entry) &&
           compare_with_entry(call, delivery, entry).reason == NOTIFY_REASON_NONE;
}

/* Returns true if every firing alert that the delivery would send is acknowledged or not
 * selected. */
static bool all_acknowledged(struct stage_call *call, const struct delivery *delivery)
{
    const struct notify_flush *flush = delivery->flush;
    const struct ack_index *acks = silencer_acks(call->notifier->silencer);
    for (size_t i = 0; i < flush->alerts_count; i++) {
        const struct notify_alert *alert = &flush->alerts[i];
        if (!alert->muted && notify_state_seen(delivery, i) == ALERT_FIRING &&
            is_selected(flush, alert->slot) && !ack_index_find_slot(acks, alert->slot, call->wall))
            return false;
        spend_budget(call, 1);
    }
    return true;
}

static void extend_entry(struct stage_call *call, const struct delivery *delivery,
                         const struct nflog_entry *entry)
{
    notify_amend_entry(call, delivery->flush, entry, (struct amendment){ .extends = true });
}

/* Returns true if the entry of a firing group would expire before its repeat is sent, because
 * --data.retention is shorter than repeat_interval. The group would then be notified early. */
static bool expires_before_repeat(const struct notify_flush *flush, const struct nflog_entry *entry)
{
    const struct wire_time due = wire_time_add_ms(entry->timestamp, flush->repeat_interval_ms);
    return wire_time_cmp(entry->expires_at,
                         wire_time_add_ms(due, notify_entry_min_life_ms(flush) / 2)) < 0;
}

/* Decides whether a repeat that is due is skipped because its alerts are acknowledged.
 *
 * A log entry expires after two repeat intervals unless a repeat replaces it. Without the entry,
 * the group would be notified as new and its resolution would not be notified at all. Skipping a
 * repeat therefore extends the entry. */
static bool skip_acknowledged_repeat(struct stage_call *call, const struct delivery *delivery,
                                     const struct nflog_entry *entry)
{
    if (!all_acknowledged(call, delivery))
        return false;

    extend_entry(call, delivery, entry);

    /* The metric leaves out escalation steps and fallbacks, which are the flushes with `select`. */
    if (!delivery->flush->select)
        counter_add(&call->notifier->stats.repeats_acknowledged, 1);
    return true;
}

/* Refreshes the alerts of the delivery where necessary and returns the reason to notify according
 * to the current log entry, which is stored in *entry. */
static enum notify_reason decide(struct stage_call *call, struct delivery *delivery,
                                 struct nflog_entry *entry)
{
    const struct notify_flush *flush = delivery->flush;

    /* An open attempt must be logged as it was sent. New states would record as notified what the
     * receiver never got. */
    ASSERT(delivery->state != DELIVERY_SENDING);
    bool has_entry = read_entry(call, delivery, entry);

    /* Each entry counts as new only once, because the peer's clock may be ahead. */
    bool overtaken = has_entry && wire_time_cmp(entry->timestamp, delivery->read_at) > 0 &&
                     !nflog_is_same_notification(entry->timestamp, delivery->refreshed_for);
    if (overtaken)
        delivery->refreshed_for = entry->timestamp;
    if (overtaken && flush->select)
        read_notified(call, delivery->flush);

    apply_new_silences(call, delivery);
    apply_new_selection(call, delivery->flush);
    apply_logged_resolutions(call, delivery, entry);
    choose_alerts(call, delivery, entry, flush->unmuted_count < delivery->unmuted_count);
    struct notify_decision decision = compare_with_entry(call, delivery, *entry);

    /* The states may be older than a peer's notification and contradict it, so they are read again
     * before they are sent. The delivery lacks the alerts that have joined the group since. Only a
     * flush that has read the group as resolved may therefore report that. */
    if (decision.reason != NOTIFY_REASON_NONE && (overtaken || delivery->needs_refresh)) {
        const bool was_page = delivery->hashes->firing_count > 0;
        read_alerts_again(call, delivery);
        choose_alerts(call, delivery, entry, /*has_changed=*/true);
        decision = compare_with_entry(call, delivery, *entry);
        if (overtaken && was_page && decision.reason == NOTIFY_REASON_ALL_RESOLVED)
            decision.reason = NOTIFY_REASON_NONE;
    }
    delivery->needs_refresh = false;

    const enum notify_reason reason = decision.reason;
    if (reason == NOTIFY_REASON_NONE && delivery->hashes->firing_count > 0 &&
        expires_before_repeat(flush, entry))
        extend_entry(call, delivery, entry);
    if (reason == NOTIFY_REASON_NONE ||
        (reason == NOTIFY_REASON_REPEAT && skip_acknowledged_repeat(call, delivery, entry)))
        return NOTIFY_REASON_NONE;

    delivery->is_additional = decision.is_additional;
    if (decision.is_additional)
        notify_check_additional(delivery->flush);
    else
        notify_report_progress(flush, NOTIFY_PROGRESS_NEEDED);
    return reason;
}

static void count_once(struct stage_call *call, struct delivery *delivery)
{
    if (!delivery->counted)
        notify_count_notification(call->notifier, delivery);
    delivery->counted = true;
}

const struct nflog_value *notify_data_copy(struct arena *arena, const struct nflog_value *data,
                                           size_t n)
{
    struct nflog_value *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = (struct nflog_value){ arena_str(arena, data[i].key), data[i].kind,
                                     arena_str(arena, data[i].s), data[i].i, data[i].d };
    return v;
}

/* Creates the notification of the delivery, without alerts. `entry` supplies the receiver data and
 * may be NULL. */
static void begin_build(struct delivery *delivery, const struct nflog_entry *entry)
{
    struct notify_flush *flush = delivery->flush;
    struct notification *notification = notification_new();
    const size_t count =
        delivery->hashes->firing_count +
        (delivery->integration->send_resolved ? delivery->hashes->resolved_count : 0);
    ASSERT(count > 0);

    notification->alerts =
        arena_alloc_array(&notification->arena, count, sizeof *notification->alerts);
    notification->receiver = arena_str(&notification->arena, flush->receiver->name);
    notification->group_key = arena_str(&notification->arena, flush->group_key);
    notification->group_labels = labels_copy(&notification->arena, flush->group_labels);
    notification->route_labels = labels_copy(&notification->arena, flush->route_labels);
    notification->external_url = arena_str(&notification->arena, flush->receivers->external_url);
    notification->reason = delivery->notify_reason;
    notification->origin = notification_origin_copy(&notification->arena, flush->origin);
    notification->now = flush->tick;

    if (entry) {
        notification->data = notify_data_copy(&notification->arena, entry->data, entry->data_count);
        notification->data_count = entry->data_count;
    }
    delivery->notification = notification;
    delivery->build_cursor = 0;
}

/* Returns true if the alert is among the reasons for a notification about a group that the receiver
 * already knows. */
static bool is_change(const struct delivery *delivery, const struct nflog_entry *entry,
                      const struct notification_alert *item)
{
    if (delivery->notify_reason != NOTIFY_REASON_NEW_ALERTS &&
        delivery->notify_reason != NOTIFY_REASON_SOME_RESOLVED)
        return false;
    const enum standing standing = open_alerts_standing(entry, item->alert->nflog_hash);
    return standing != (item->resolved ? STANDING_CLOSED : STANDING_CURRENT);
}

/* Copies the last acknowledgement of a firing alert to the notification's arena, if it has one. */
static const struct notification_ack *copy_ack(const struct stage_call *call,
                                               struct notification *notification,
                                               const struct alert_slot *slot)
{
    enum { RESPONDER_BYTES_MAX = 128, COMMENT_BYTES_MAX = 512 }; /* More than a message shows. */
    const struct ack_index *acks = silencer_acks(call->notifier->silencer);
    const struct ack *current = ack_index_find_slot(acks, slot, call->wall);
    const struct ack *ack = current ? current : ack_index_find_last(acks, slot, call->wall);
    if (!ack)
        return NULL;

    struct notification_ack *copy = ARENA_NEW(&notification->arena, struct notification_ack);
    copy->responder = arena_str(&notification->arena,
                                str_sub(silence_author(ack->silence), 0, RESPONDER_BYTES_MAX));
    copy->comment =
        arena_str(&notification->arena, str_sub(ack->silence->comment, 0, COMMENT_BYTES_MAX));
    copy->expires_at = ack->expires_at;
    copy->has_ended = !current;
    return copy;
}

/* Returns true if a resolved alert is left out. Without firing alerts, a notification keeps those
 * that are open. */
static bool is_dropped(const struct delivery *delivery, const struct nflog_entry *entry,
                       const struct notify_alert *resolved)
{
    if (delivery->drops == DROPS_NONE)
        return false;
    if (delivery->hashes->firing_count > 0)
        return delivery->drops == DROPS_ALL || resolved->end.kind == ALERT_END_COPY;
    return delivery->drops == DROPS_ALL &&
           !open_alerts_has(entry, resolved->slot->value->nflog_hash);
}

/* Only status 413 shows that the size is at fault. Another rejection must last for two flushes, and
 * until then drops only the resolutions that a restarted Alertmanager would not have. */
bool notify_drop_resolutions(struct stage_call *call, struct delivery *delivery,
                             const struct notify_result *result)
{
    enum dropped_resolutions drops = DROPS_NONE;
    if (result->http_status == 413)
        drops = DROPS_ALL;
    else if (result->outcome == SEND_FAIL && result->reason == SEND_REASON_CLIENT)
        drops = delivery->flush->follows_failure ? DROPS_ALL : DROPS_COPIES;
    if (drops <= delivery->drops || !delivery->integration->send_resolved)
        return false;

    struct nflog_entry entry;
    read_entry(call, delivery, &entry);
    delivery->drops = drops;
    for (size_t i = 0; i < delivery->flush->alerts_count; i++) {
        if (notify_state_seen(delivery, i) == ALERT_RESOLVED &&
            is_dropped(delivery, &entry, &delivery->flush->alerts[i])) {
            notification_release(delivery->notification);
            delivery->notification = NULL;
            return true;
        }
    }
    return false;
}

/* Adds up to BUILD_SLICE alerts to the notification, which is not shared yet. Returns true when it
 * is complete. */
static bool build_notification(struct stage_call *call, struct delivery *delivery,
                               const struct nflog_entry *entry)
{
    struct notify_flush *flush = delivery->flush;
    struct notification *notification = delivery->notification;
    ASSERT(delivery->build_cursor == flush->alerts_count ||
           !refcount_is_shared(&notification->refs));
    struct notification_alert *alerts = discard_const(notification->alerts);

    size_t end = flush->alerts_count - delivery->build_cursor < BUILD_SLICE
                     ? flush->alerts_count
                     : delivery->build_cursor + BUILD_SLICE;
    spend_budget(call, (end - delivery->build_cursor) / CHEAP_ITEMS_PER_ALERT);
    for (; delivery->build_cursor < end; delivery->build_cursor++) {
        const struct notify_alert *alert = &flush->alerts[delivery->build_cursor];
        bool resolved = notify_state_seen(delivery, delivery->build_cursor) == ALERT_RESOLVED;
        if (is_omitted(delivery, delivery->build_cursor) ||
            (resolved &&
             (!delivery->integration->send_resolved || is_dropped(delivery, entry, alert))))
            continue;

        struct notification_alert *item = &alerts[notification->alerts_count++];
        *item = (struct notification_alert){
            .alert = alert_retain(resolved ? alert->end.value : alert->slot->value),
            .ends_at = resolved ? alert->end.at : alert->slot->ends_at,
            .ack = resolved ? NULL : copy_ack(call, notification, alert->slot),
            .no_data_since = resolved ? alert->end.no_data_since : 0,
            .resolved = resolved,
        };
        item->is_change = is_change(delivery, entry, item);
    }
    return end == flush->alerts_count;
}

/* Ends a delivery that has no news for its log entry. If that email has skipped recipients, they
 * are owed the alerts that still fire and are not muted. */
static enum stage_result end_without_news(struct stage_call *call, struct delivery *delivery,
                                          const struct nflog_entry *entry)
{
    if (entry->reached.n == 0 || delivery->hashes->firing_count == 0)
        return STAGE_END;

    notification_release(delivery->notification);
    delivery->notify_reason = NOTIFY_REASON_FIRST;
    begin_build(delivery, /*entry=*/NULL);
    while (!build_notification(call, delivery, entry))
        continue;
    notify_owed_mail_renew(call, delivery);
    return STAGE_END;
}

/* Waits for this replica's turn, which includes the backoff and any pause. A delivery that has
 * nothing to send ends here without waiting. */
static enum stage_result stage_wait(struct stage_call *call, struct delivery *delivery)
{
    const mono_ms attempt_at = notify_turn_time(call, delivery);
    if (!mono_before(call->now, attempt_at))
        return STAGE_PASS;

    if (delivery->needs_dedup) {
        struct nflog_entry entry;
        delivery->needs_dedup = false;
        if (decide(call, delivery, &entry) == NOTIFY_REASON_NONE)
            return end_without_news(call, delivery, &entry);
    }

    timer_arm(&call->notifier->delivery_timers, &delivery->timer,
              mono_min(attempt_at, delivery->flush->deadline));
    return STAGE_WAIT;
}

/* Ends the delivery if no notification is needed, and otherwise builds the notification. */
static enum stage_result stage_dedup(struct stage_call *call, struct delivery *delivery)
{
    struct nflog_entry entry;
    enum notify_reason reason = decide(call, delivery, &entry);
    if (reason == NOTIFY_REASON_NONE)
        return end_without_news(call, delivery, &entry);

    if (!delivery->is_additional)
        notify_report_progress(delivery->flush, NOTIFY_PROGRESS_TURN);
    count_once(call, delivery);
    bool stale = delivery->notification &&
                 (reason != delivery->notify_reason ||
                  !nflog_is_same_notification(entry.timestamp, delivery->entry_timestamp));
    delivery->notify_reason = reason;
    delivery->entry_timestamp = entry.timestamp;
    if (stale) {
        notification_release(delivery->notification);
        delivery->notification = NULL;
    }

    if (!delivery->integration->send_resolved && delivery->hashes->firing_count == 0)
        return STAGE_PASS;

    /* A first notification does not inherit receiver data, such as the ID of a Slack message.
     * Otherwise it could edit the message of the previous incident. */
    if (!delivery->notification)
        begin_build(delivery, reason == NOTIFY_REASON_FIRST ? NULL : &entry);

    /* After STAGE_MORE, the decision is repeated before building continues. */
    return build_notification(call, delivery, &entry) ? STAGE_PASS : STAGE_MORE;
}

/* Emits an attempt, provided that this replica may still send. */
static enum stage_result stage_send(struct stage_call *call, struct delivery *delivery)
{
    const struct notifier *notifier = call->notifier;
    const struct notify_flush *flush = delivery->flush;
    if (!delivery->notification)
        return STAGE_PASS; /* There is nothing to send, but the log is still updated. */

    /* Building takes time, so a peer may have begun an attempt since the wait stage. */
    if (mono_before(call->now, notify_turn_time(call, delivery))) {
        notify_delivery_set_state(delivery, DELIVERY_WAITING);
        return STAGE_MORE;
    }

    ASSERT(flush->state == FLUSH_DELIVERING); /* E4 */
    ASSERT(delivery->notify_reason != NOTIFY_REASON_NONE &&
           delivery->build_cursor == flush->alerts_count); /* T2 */
    ASSERT(!notifier->held);
    notify_attempt_start(call, delivery);
    return STAGE_WAIT; /* notifier_result() resumes the delivery. */
}

/* Returns true if a peer logged different firing alerts while this attempt was in flight. It is
 * then unknown which notification the receiver got last. */
static bool crossed_with_peer(const struct delivery *delivery, const struct nflog_entry *logged)
{
    const struct hash_lists *hashes = delivery->hashes;
    if (!nflog_entry_has_notification(logged) ||
        nflog_is_same_notification(logged->timestamp, delivery->entry_timestamp))
        return false;
    return logged->firing_count != hashes->firing_count ||
           (hashes->firing_count > 0 && memcmp(logged->firing, hashes->firing,
                                               hashes->firing_count * sizeof *hashes->firing) != 0);
}

/* Keeps a group that never ends from collecting open alerts that have left it, such as after a
 * change of the routes. A few may only be missing on this replica. */
static void drop_absent_alerts(struct stage_call *call, const struct notify_flush *flush,
                               struct nflog_hashes *open)
{
    enum { ABSENT_MAX = 1000 };
    if (open->n <= ABSENT_MAX)
        return;
    uint64_t *v = arena_alloc_array(&call->notifier->scratch, flush->alerts_count, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < flush->alerts_count; i++)
        if (notify_has_hash(open->v, open->n, flush->alerts[i].slot->value->nflog_hash))
            v[n++] = flush->alerts[i].slot->value->nflog_hash;
    if (open->n > n + ABSENT_MAX)
        *open = (struct nflog_hashes){ v, n };
}

/* Returns how many of the delivery's firing alerts max_alerts has left in its notification. */
static size_t count_sent_firing(const struct delivery *delivery)
{
    const struct notification *notification = delivery->notification;
    const uint64_t alerts_max = delivery->integration->alerts_max;
    if (!notification || alerts_max == 0 || notification->alerts_count <= alerts_max)
        return delivery->hashes->firing_count;

    size_t count = 0;
    for (size_t i = 0; i < alerts_max; i++)
        if (!notification->alerts[i].resolved)
            count++;
    return count;
}

/* Logs a successful delivery and publishes the record. */
static enum stage_result stage_record(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    ASSERT(delivery->counted); /* T3 */

    /* A response that is read after a pause is old, so it is logged with the time of the attempt
     * and a newer entry that a peer has logged since then wins. The exception is a request that had
     * stalled before the pause: the kernel kept sending it, so it may have arrived last. */
    bool is_late_result = call->notifier->held && !delivery->attempt.stalled;
    struct wire_time sent_at = is_late_result ? delivery->attempt.started_wall : call->wall;
    struct nflog_entry entry = {
        .group_key = flush->group_key,
        .receiver = { flush->receiver->name, str_c(delivery->integration->name),
                      delivery->integration->idx },
        .timestamp = sent_at,
        .firing = delivery->hashes->log_firing,
        .firing_count = delivery->hashes->firing_count,
        .resolved = delivery->hashes->log_resolved,
        .resolved_count = delivery->hashes->resolved_count,
        .data = delivery->data,
        .data_count = delivery->data_count,
        .reached = delivery->reached,
    };

    const struct notify_observer *observer = &call->notifier->options.observer;
    if (observer->sent)
        observer->sent(observer->arg, &entry, count_sent_firing(delivery));

    struct nflog_entry logged;
    (void)notify_read_entry(call, flush, delivery->integration, nflog_read, &logged);
    if (is_late_result && wire_time_cmp(logged.timestamp, sent_at) > 0 &&
        !nflog_is_same_notification(logged.timestamp, delivery->entry_timestamp))
        return STAGE_END;

    if (crossed_with_peer(delivery, &logged))
        nflog_entry_set_unordered(&entry);
    if (delivery->integration->send_resolved)
        open_alerts_carry_over(&call->notifier->scratch, &logged, notify_message_alerts(delivery),
                               &entry);
    drop_absent_alerts(call, flush, &entry.unresolved);
    drop_absent_alerts(call, flush, &entry.attempted);

    if (entry.firing_count > 0 || entry.unresolved.n > 0 || entry.attempted.n > 0)
        entry.expires_at = wire_time_add_ms(sent_at, notify_entry_min_life_ms(flush));

    buf_reset(&call->notifier->text);
    nflog_log(call->notifier->log, sent_at, &entry, flush->repeat_interval_ms,
              &call->notifier->text);
    notify_publish_record(call);
    if (delivery->reached.n > 0)
        notify_owed_mail_renew(call, delivery);
    return STAGE_END;
}

/* ---- Stage table ---- */

flush_stage_fn *const notify_flush_stages[] = {
    stage_settle, stage_select, stage_inhibit, stage_time, stage_silence, stage_hash, NULL,
};

const struct delivery_stage notify_delivery_stages[DELIVERY_STATES] = {
    [DELIVERY_WAITING] = { stage_wait, .next = DELIVERY_DEDUPLICATING },
    [DELIVERY_DEDUPLICATING] = { stage_dedup, .next = DELIVERY_READY },
    [DELIVERY_READY] = { stage_send, .next = DELIVERY_RECORDING },
    [DELIVERY_RECORDING] = { stage_record, .next = DELIVERY_SUCCEEDED },
};
