/* Connects a flush to decision.h. It reads the alerts and the log entry for a decision, reads them
 * again if a peer has been faster, and stores the amendments. */
#include "notify/pipeline/notifier_int.h"

#include "base/minmax.h"
#include "silence/ack.h"

/* ---- Log entries ---- */

bool notify_read_entry(struct notifier *notifier, struct str group_key, struct str receiver,
                       const struct notify_integration *integration, nflog_reader *read,
                       struct nflog_entry *entry)
{
    *entry = (struct nflog_entry){
        .group_key = group_key,
        .receiver = { receiver, str_c(integration->name), integration->idx },
        .timestamp = WIRE_TIME_ZERO,
    };
    buf_reset(&notifier->text);
    nflog_key_write(&notifier->text, entry->group_key, &entry->receiver);
    if (!read(notifier->log, &notifier->scratch, buf_view(&notifier->text), entry))
        return false;

    open_alerts_sort(&notifier->scratch, entry);
    return true;
}

static bool read_entry(struct stage_call *call, const struct notify_flush *flush,
                       const struct notify_integration *integration, nflog_reader *read,
                       struct nflog_entry *entry)
{
    return notify_read_entry(call->notifier, flush->group_key, flush->receiver->name, integration,
                             read, entry);
}

void notify_publish_record(struct stage_call *call)
{
    if (call->notifier->text.n == 0)
        return;
    struct notify_effect *effect = notify_out_add(call->out, NOTIFY_RECORD);
    effect->bytes = arena_str(&call->out->arena, buf_view(&call->notifier->text));
}

int64_t notify_entry_min_life_ms(const struct notify_flush *flush)
{
    return 2 * min_i64(flush->repeat_interval_ms, 2 * flush->timeout_ms);
}

static void amend_entry(struct stage_call *call, const struct notify_flush *flush,
                        const struct amendment *amendment)
{
    struct notifier *notifier = call->notifier;
    buf_reset(&notifier->text);
    const bool is_extended =
        amendment->extends && nflog_extend(notifier->log, call->wall, &amendment->entry,
                                           notify_entry_min_life_ms(flush), &notifier->text);
    if (amendment->changes && !is_extended)
        nflog_amend(notifier->log, &amendment->entry, &notifier->text);
    notify_publish_record(call);
}

/* Returns when the notification of an entry was sent, by the local clock. A time in the future is
 * not trusted and gives 0, so the entry counts as older than any report. */
static wall_ms logged_at(const struct stage_call *call, const struct nflog_entry *entry)
{
    const wall_ms at = nflog_entry_local_time(entry, call->notifier->order.clock_lag_ms);
    return at <= wire_time_to_ms(call->wall) ? at : 0;
}

/* ---- The input of a decision ---- */

/* read_states is that of a delivery, or NULL. */
static enum alert_state read_state(const struct notify_flush *flush, const uint8_t *read_states,
                                   size_t i)
{
    return read_states ? (enum alert_state)read_states[i] : flush->alerts[i].state;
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

/* Such an alert is kept only for a confirmed page. Otherwise a receiver that never returns would
 * collect all alerts, and retry them for ever. */
static bool is_old_end(const struct notify_flush *flush, const struct notify_alert *alert)
{
    constexpr int64_t KEPT_MS = 4 * 3600 * 1000;
    return alert->state == ALERT_RESOLVED &&
           wire_time_cmp(wire_time_add_ms(alert->end.at, KEPT_MS), flush->taken) < 0;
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

static struct decision_alert describe_alert(const struct stage_call *call,
                                            const struct notify_flush *flush,
                                            const struct notify_alert *alert,
                                            enum alert_state state)
{
    const struct alert_slot *slot = alert->slot;
    struct decision_alert described = { .hash = slot->value->nflog_hash,
                                        .state = state,
                                        .is_muted = alert->muted,
                                        .end = alert->end.kind,
                                        .is_old_end = is_old_end(flush, alert) };
    if (state == ALERT_RESOLVED && alert->muted)
        described.fires_again = alert_slot_state(slot, call->wall) == ALERT_FIRING;
    if (state != ALERT_FIRING || alert->muted || !notify_is_selected(flush, slot))
        return described;

    const struct ack_index *acks = silencer_acks(call->notifier->silencer);
    described.may_page = !alert->may_not_page;
    described.wants_repeats = !ack_index_find_slot(acks, slot, call->wall);
    described.counts_from =
        max_i64(notified_again_from(flush, call->wall, alert),
                flush->origin.step ? 0 : ack_index_ended_at(acks, slot, call->wall));
    return described;
}

/* Returns the part of the input that the integrations share. It is in the scratch arena. */
static struct decision_input describe_flush(struct stage_call *call,
                                            const struct notify_flush *flush,
                                            const uint8_t *read_states)
{
    struct decision_alert *alerts =
        arena_alloc_array(&call->notifier->scratch, flush->alerts_count, sizeof *alerts);
    for (size_t i = 0; i < flush->alerts_count; i++)
        alerts[i] =
            describe_alert(call, flush, &flush->alerts[i], read_state(flush, read_states, i));
    return (struct decision_input){ .alerts = alerts,
                                    .alerts_count = flush->alerts_count,
                                    .sends_once = flush->sends_once,
                                    .repeat_interval_ms = flush->repeat_interval_ms,
                                    .tick = flush->tick,
                                    .taken = flush->taken,
                                    .now = call->wall };
}

/* Completes an input that has the integration's log entry. */
static void describe_integration(const struct stage_call *call,
                                 const struct notify_integration *integration,
                                 struct decision_input *input)
{
    input->notified_at = logged_at(call, &input->entry);
    input->send_resolved = integration->send_resolved;
    input->resolves_muted = integration->resolves_muted;
}

struct decision_input notify_delivery_input(struct stage_call *call,
                                            const struct delivery *delivery, nflog_reader *read)
{
    struct decision_input input = describe_flush(call, delivery->flush, delivery->read_states);
    (void)read_entry(call, delivery->flush, delivery->integration, read, &input.entry);
    describe_integration(call, delivery->integration, &input);
    return input;
}

/* ---- Deciding ---- */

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
        const enum alert_state before = read_state(flush, delivery->read_states, i);
        enum alert_state state = alert_slot_state(alert->slot, call->wall);
        if (state == ALERT_RESOLVED)
            notify_read_end(call->notifier, alert);
        else if (state == ALERT_FIRING && before != ALERT_FIRING && !alert->muted &&
                 !notify_passes_muting(call, flush, alert->slot))
            state = before;
        states[i] = (uint8_t)state;
    }
    delivery->read_states = states;
    delivery->read_at = call->wall;
    notify_spend(call, flush->alerts_count);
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
        if (open_alerts_was_resolved(entry, slot->value->nflog_hash))
            delivery->needs_refresh |= alert_store_resolution_logged(
                call->notifier->alerts, call->wall, slot, logged_at(call, entry), timeout_ms);
    }
}

/* Makes the decision for a log entry, and discards a notification that has other alerts. */
static struct decision_input decide_for(struct stage_call *call, struct delivery *delivery,
                                        const struct nflog_entry *entry)
{
    struct notify_flush *flush = delivery->flush;
    struct decision_input input = describe_flush(call, flush, delivery->read_states);
    input.entry = *entry;
    describe_integration(call, delivery->integration, &input);
    notify_spend(call, 1 + (flush->alerts_count + entry->firing_count + entry->resolved_count) /
                               CHEAP_ITEMS_PER_ALERT);

    const uint8_t *states = delivery->decision.states;
    delivery->decision = decision_make(&call->notifier->scratch, &input);
    if (!states || memcmp(states, delivery->decision.states, flush->alerts_count) != 0) {
        states = memcpy(arena_alloc(&flush->arena, flush->alerts_count), delivery->decision.states,
                        flush->alerts_count);
        notification_release(delivery->notification);
        delivery->notification = nullptr;
    }
    delivery->decision.states = states;
    return input;
}

static bool has_news(const struct decision *decision)
{
    return decision->reason != NOTIFY_REASON_NONE || decision->skips_repeat;
}

/* Returns true if the entry of a firing group would expire before its repeat is sent, because
 * --data.retention is shorter than repeat_interval. The group would then be notified early. */
static bool expires_before_repeat(const struct notify_flush *flush, const struct nflog_entry *entry)
{
    const struct wire_time due = wire_time_add_ms(entry->timestamp, flush->repeat_interval_ms);
    return wire_time_cmp(entry->expires_at,
                         wire_time_add_ms(due, notify_entry_min_life_ms(flush) / 2)) < 0;
}

/* An entry expires unless a repeat replaces it. Without the entry, the group would be notified as
 * new, and its resolution would not be notified at all. */
static void keep_entry(struct stage_call *call, const struct delivery *delivery,
                       const struct nflog_entry *entry)
{
    const struct decision *decision = &delivery->decision;
    if (decision->skips_repeat ||
        (decision->firing_count > 0 && expires_before_repeat(delivery->flush, entry)))
        amend_entry(call, delivery->flush, &(struct amendment){ .entry = *entry, .extends = true });

    /* The metric leaves out escalation steps and fallbacks, which are the flushes with `select`. */
    if (decision->skips_repeat && !delivery->flush->select)
        counter_add(&call->notifier->stats.repeats_acknowledged, 1);
}

struct decision_input notify_decide(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    struct decision *decision = &delivery->decision;

    /* An open attempt must be logged as it was sent. New states would record as notified what the
     * receiver never got. */
    ASSERT(delivery->state != DELIVERY_SENDING);

    /* Each entry counts as new only once, because the peer's clock may be ahead. */
    struct nflog_entry entry;
    const bool is_overtaken = read_entry(call, flush, delivery->integration, nflog_query, &entry) &&
                              wire_time_cmp(entry.timestamp, delivery->read_at) > 0 &&
                              !nflog_is_same_notification(entry.timestamp, delivery->refreshed_for);
    if (is_overtaken)
        delivery->refreshed_for = entry.timestamp;
    if (is_overtaken && flush->select)
        notify_read_known(call, flush);

    notify_apply_new_muting(call, delivery);
    apply_logged_resolutions(call, delivery, &entry);
    struct decision_input input = decide_for(call, delivery, &entry);

    /* The states may be older than a peer's notification and contradict it, so they are read again
     * before they are sent. The delivery lacks the alerts that have joined the group since. Only a
     * flush that has read the group as resolved may therefore report that. */
    if (has_news(decision) && (is_overtaken || delivery->needs_refresh)) {
        const bool was_page = decision->firing_count > 0;
        read_alerts_again(call, delivery);
        decision->states = nullptr;
        input = decide_for(call, delivery, &entry);
        if (is_overtaken && was_page && decision->reason == NOTIFY_REASON_ALL_RESOLVED)
            decision->reason = NOTIFY_REASON_NONE;
    }
    delivery->needs_refresh = false;

    if (decision->reason == NOTIFY_REASON_NONE)
        keep_entry(call, delivery, &entry);
    else if (decision->is_additional)
        notify_check_additional(flush);
    else
        notify_report_progress(flush, NOTIFY_PROGRESS_NEEDED);
    return input;
}

bool notify_is_superseded(struct stage_call *call, struct delivery *delivery)
{
    ASSERT(delivery->state == DELIVERY_SENDING);
    delivery->needs_dedup = false;
    const struct decision_input input = notify_delivery_input(call, delivery, nflog_query);
    const struct decision decision = decision_review(&input, delivery->decision.states);
    return !has_news(&decision);
}

struct notify_preview notifier_preview(struct notifier *notifier,
                                       const struct notify_flush_spec *spec,
                                       struct notify_alert *alerts, size_t alerts_count)
{
    size_t budget = SIZE_MAX;
    struct stage_call call = { .notifier = notifier, .wall = spec->taken, .budget = &budget };
    struct notify_flush flush = { .owner = spec->owner,
                                  .select = spec->select,
                                  .arg = spec->arg,
                                  .state_id = spec->state_id,
                                  .receiver = &spec->receivers->v[spec->receiver],
                                  .group_key = spec->group_key,
                                  .origin = spec->origin,
                                  .repeat_interval_ms = spec->repeat_interval_ms,
                                  .tick = spec->tick,
                                  .taken = spec->taken,
                                  .alerts = alerts,
                                  .alerts_count = alerts_count,
                                  .unmuted_count = alerts_count };
    arena_reset(&notifier->scratch);
    arena_init(&flush.arena, ARENA_NO_LIMIT);
    if (flush.select)
        notify_read_known(&call, &flush);
    notify_apply_selection(&call, &flush);
    arena_deinit(&flush.arena);

    struct decision_input input = describe_flush(&call, &flush, /*read_states=*/nullptr);
    struct notify_preview preview = {};
    for (size_t i = 0; i < flush.receiver->n && !preview.notifies; i++) {
        (void)read_entry(&call, &flush, &flush.receiver->v[i], nflog_read, &input.entry);
        describe_integration(&call, &flush.receiver->v[i], &input);
        const struct decision decision = decision_make(&notifier->scratch, &input);
        preview.notifies = decision.reason != NOTIFY_REASON_NONE;

        const wall_ms repeats_at = wire_time_to_ms(decision.repeats_after) + 1;
        if (decision.firing_count > 0 && !decision.skips_repeat &&
            (!preview.repeats_at || repeats_at < preview.repeats_at))
            preview.repeats_at = repeats_at;
    }
    return preview;
}

/* ---- What becomes known between two notifications ---- */

void notify_note_unconfirmed(struct stage_call *call, const struct delivery *delivery,
                             bool is_refused)
{
    const struct decision_input input = notify_delivery_input(call, delivery, nflog_read);
    if (!nflog_is_same_notification(input.entry.timestamp, delivery->entry_timestamp))
        return;
    const struct amendment amendment = decision_after_failure(
        &call->notifier->scratch, &input, delivery->decision.states, is_refused);
    amend_entry(call, delivery->flush, &amendment);
}

bool notify_note_left_out(struct stage_call *call, const struct notify_flush *flush)
{
    bool has_all = flush->unmuted_count == flush->alerts_count;
    for (size_t i = 0; has_all && i < flush->alerts_count; i++)
        has_all = flush->alerts[i].state != ALERT_STALE;
    if (has_all || flush->is_relieved || flush->receiver->n == 0)
        return false;

    struct decision_input input = describe_flush(call, flush, /*read_states=*/nullptr);
    bool is_owed = false;
    for (size_t i = 0; i < flush->receiver->n; i++) {
        if (!read_entry(call, flush, &flush->receiver->v[i], nflog_read, &input.entry))
            continue;
        describe_integration(call, &flush->receiver->v[i], &input);
        const struct amendment amendment = decision_after_muting(
            &call->notifier->scratch, &input, nflog_retention_ms(call->notifier->log));
        amend_entry(call, flush, &amendment);
        is_owed |= amendment.is_owed;
    }
    return is_owed;
}

void notify_find_owed(struct stage_call *call, struct notify_flush *flush)
{
    /* As in Alertmanager, a failed flush is repeated whole, unless that may block a page. */
    const bool is_repeated = flush->state == FLUSH_FAILED && !flush->page_was_rejected;
    size_t resolved_count = 0;
    for (size_t i = 0; i < flush->alerts_count; i++) {
        resolved_count += flush->alerts[i].state == ALERT_RESOLVED;
        flush->alerts[i].is_owed = is_repeated && !is_old_end(flush, &flush->alerts[i]);
    }

    for (size_t k = 0; resolved_count > 0 && k < flush->receiver->n; k++) {
        const struct notify_integration *integration = &flush->receiver->v[k];
        struct nflog_entry entry;
        if (!integration->send_resolved ||
            !read_entry(call, flush, integration, nflog_read, &entry))
            continue;

        /* A forgotten copy needs another alert's resolution to be named in. */
        for (struct notify_alert *alert = flush->alerts;
             alert < flush->alerts + flush->alerts_count; alert++)
            alert->is_owed |=
                alert->state == ALERT_RESOLVED &&
                (alert->end.kind != ALERT_END_FORGOTTEN || resolved_count < flush->alerts_count) &&
                open_alerts_has(&entry, alert->slot->value->nflog_hash);
    }
}
