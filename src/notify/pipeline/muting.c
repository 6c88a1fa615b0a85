/* The stages that run once per flush, which find the alerts that are muted or not due.
 *
 * A stage processes flush->alerts from flush->cursor, and can stop when the budget is exhausted.
 *
 * Invariant T1: The stages only set `muted`, and no delivery begins before they have passed. A
 * muted alert that was logged as notified would not be sent when its silence ends. */
#include "notify/pipeline/notifier_int.h"

#include "base/minmax.h"
#include "model/matcher_effort.h"

/* Maximum number of silences per alert whose IDs are read, such as for events. */
static constexpr size_t SILENCE_IDS_READ_MAX = 16;

/* A delivery that has waited this long checks the silences again. */
static constexpr int64_t SILENCES_AGE_MS = 1000;

/* ---- Stages ---- */

/* Waits until the cluster has settled and the pipeline is not held. notifier_set_peers() and
 * notifier_hold() wake the flush; the deadline ends the wait. Without the peers' silences and log,
 * it would send muted alerts and duplicates. */
static enum stage_result stage_settle(struct stage_call *call,
                                      [[maybe_unused]] struct notify_flush *flush)
{
    const bool ready = call->notifier->settled && !call->notifier->held;
    return ready ? STAGE_PASS : STAGE_WAIT;
}

void notifier_read_known(struct notifier *notifier, struct arena *arena, struct str group_key,
                         const struct notify_receiver *receiver, struct notify_known *known)
{
    for (size_t i = 0; i < receiver->n; i++) {
        struct nflog_entry entry;
        if (!notify_read_entry(notifier, group_key, receiver->name, &receiver->v[i], nflog_read,
                               &entry))
            continue;
        known->notified_at = max_i64(known->notified_at, wire_time_to_ms(entry.timestamp));
        known->alerts = open_alerts_add_known(arena, &entry, known->alerts);
    }
}

bool notify_known_has(const struct notify_known *known, uint64_t alert)
{
    return notify_has_hash(known->alerts.v, known->alerts.n, alert);
}

void notify_read_known(struct stage_call *call, struct notify_flush *flush)
{
    flush->known = (struct notify_known){};
    notifier_read_known(call->notifier, &flush->arena, flush->group_key, flush->receiver,
                        &flush->known);
    notify_spend(call, flush->known.alerts.n / CHEAP_ITEMS_PER_ALERT);
}

bool notify_is_selected(const struct notify_flush *flush, const struct alert_slot *slot)
{
    return !flush->select || !flush->owner || flush->select(flush->arg, flush->owner, slot);
}

/* Leaves an alert out of the flush of an escalation step or a fallback, unless it is due (selected)
 * or the receiver last got it as firing. If the log has nflog_no_alert, it is unknown what the
 * receiver got last, so every resolved alert stays. */
static void apply_selection(const struct stage_call *call, struct notify_flush *flush,
                            struct notify_alert *alert)
{
    if (alert->muted || notify_is_selected(flush, alert->slot) ||
        notify_known_has(&flush->known, alert->slot->value->nflog_hash) ||
        (notify_known_has(&flush->known, nflog_no_alert) &&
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
        notify_read_known(call, flush);

    /* Each call advances, so that the log is read only once. */
    do {
        apply_selection(call, flush, &flush->alerts[flush->cursor]);
        flush->cursor++;
        if (flush->cursor == flush->alerts_count)
            break;
        notify_spend(call, 1);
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
    ASSERT(!flush->deliveries); /* T1 */
    if (flush->origin.is_announcement)
        return STAGE_PASS;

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
    notify_spend(call,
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
    notify_spend(call, (silencer_steps(silencer) - steps_before) / MATCHER_STEPS_PER_ALERT);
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
    struct str *listed = nullptr;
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

flush_stage_fn *const notify_flush_stages[] = {
    stage_settle, stage_select, stage_inhibit, stage_time, stage_silence, nullptr,
};

/* ---- Changes while a delivery waits ---- */

/* Applies silences that were created after the flush began. Retries do not, as in Alertmanager: a
 * silence that ended before the receiver recovered would cost the page. */
static void apply_new_silences(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    if (delivery->attempt.number > 0 || flush->origin.is_announcement ||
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
        if (result == MUTED || (result == MUTE_UNFINISHED &&
                                silencer_query_cached(call->notifier->silencer, call->wall,
                                                      alert->slot, /*ids=*/nullptr,
                                                      /*ids_max=*/0) > 0))
            mute_alert(flush, alert, &call->notifier->stats.suppressed_silence);
    }
    delivery->silences_checked_at = call->now;
    notify_spend(call, flush->alerts_count);
}

void notify_apply_new_muting(struct stage_call *call, struct delivery *delivery)
{
    apply_new_silences(call, delivery);
    notify_apply_selection(call, delivery->flush);
}

void notify_apply_selection(struct stage_call *call, struct notify_flush *flush)
{
    if (!flush->select)
        return;
    for (size_t i = 0; i < flush->alerts_count; i++)
        apply_selection(call, flush, &flush->alerts[i]);
    notify_spend(call, flush->alerts_count / CHEAP_ITEMS_PER_ALERT);
}

bool notify_passes_muting(struct stage_call *call, struct notify_flush *flush,
                          struct alert_slot *slot)
{
    return flush->inhibitor && is_inhibited(call, flush, slot) == NOT_MUTED &&
           !silencer_query_is_costly(call->notifier->silencer, slot) &&
           is_silenced(call, flush, slot) == NOT_MUTED;
}
