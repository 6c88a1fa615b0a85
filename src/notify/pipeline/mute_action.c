/* Implements `mute_action: send_resolved_when_muted` (docs/developers/internals/extensions.md).
 *
 * An alert is open for an integration if its log entry lists it as firing or as unresolved. The
 * list of firing alerts changes as it does without the setting, so a muted alert drops out of it
 * and is notified as new when the muting ends. The list of unresolved alerts has those that dropped
 * out without a resolution. It never suppresses a firing notification.
 *
 * A delivery first makes its ordinary decision from the alerts that are not muted. This file then
 * adds the resolutions of open alerts, or holds back a notification that would resolve the group
 * while an open alert still fires. Alerts that an escalation step or a fallback has not selected
 * are treated like muted ones. */
#include "notify/pipeline/notifier_int.h"

/* How the alerts of a delivery relate to the open alerts of its log entry. */
struct open_alerts {
    size_t count;  /* The open alerts that are in the flush. */
    bool any_fire; /* One of them is firing. */

    /* Those that are muted and have resolved, sorted and in the scratch arena. */
    uint64_t *muted_resolved;
    size_t muted_resolved_count;
};

bool notify_mute_action_applies(const struct notify_flush *flush)
{
    struct notifier *notifier = flush->notifier;
    for (size_t i = 0; i < flush->receiver->n; i++) {
        const struct notify_integration *integration = &flush->receiver->v[i];
        if (!integration->resolves_muted)
            continue;

        struct wire_time logged_at;
        buf_reset(&notifier->text);
        nflog_key_write(&notifier->text, flush->group_key,
                        &(struct nflog_receiver){ flush->receiver->name, str_c(integration->name),
                                                  integration->idx });
        if (nflog_timestamp(notifier->log, buf_view(&notifier->text), &logged_at))
            return true;
    }
    return false;
}

/* An Alertmanager peer copies the unresolved alerts to its own entries, also when it has sent their
 * resolution. */
bool notify_is_open(const struct nflog_entry *entry, uint64_t hash)
{
    return notify_has_hash(entry->firing, entry->firing_count, hash) ||
           (notify_has_hash(entry->unresolved, entry->unresolved_count, hash) &&
            !notify_has_hash(entry->resolved, entry->resolved_count, hash));
}

static struct open_alerts find_open_alerts(struct stage_call *call, const struct delivery *delivery,
                                           const struct nflog_entry *entry)
{
    const struct notify_flush *flush = delivery->flush;
    struct arena *scratch = &call->notifier->scratch;
    struct open_alerts open = { 0 };
    size_t capacity = 0;

    for (size_t i = 0; i < flush->alerts_count; i++) {
        const struct notify_alert *alert = &flush->alerts[i];
        const uint64_t hash = alert->slot->value->nflog_hash;
        if (!notify_is_open(entry, hash) || notify_is_absent(delivery, i))
            continue;
        open.count++;

        /* No notification would correct the resolution of a muted alert that fires again, so its
         * current state counts too. */
        const bool fires_again = alert_slot_state(alert->slot, call->wall) == ALERT_FIRING;
        if (notify_state_seen(delivery, i) != ALERT_RESOLVED || (alert->muted && fires_again)) {
            open.any_fire = true;
        } else if (alert->muted) {
            ARENA_RESERVE(scratch, open.muted_resolved, capacity, open.muted_resolved_count + 1);
            open.muted_resolved[open.muted_resolved_count++] = hash;
        }
    }
    notify_sort_hashes(scratch, open.muted_resolved, open.muted_resolved_count);
    return open;
}

struct mute_decision notify_mute_action_decide(struct stage_call *call,
                                               const struct delivery *delivery,
                                               const struct nflog_entry *entry,
                                               enum notify_reason *reason)
{
    const enum notify_reason ordinary = *reason;
    struct notify_flush *flush = delivery->flush;
    const struct open_alerts open = find_open_alerts(call, delivery, entry);
    const struct mute_decision decision = { .resolved = open.muted_resolved,
                                            .resolved_count = open.muted_resolved_count };
    if (open.count == 0)
        return decision;

    /* A notification with firing alerts keeps the group open, so it can carry any resolution. */
    if (delivery->hashes->firing_count > 0) {
        if (decision.resolved_count > 0 &&
            (ordinary == NOTIFY_REASON_NONE || ordinary == NOTIFY_REASON_REPEAT))
            *reason = NOTIFY_REASON_SOME_RESOLVED;
        return decision;
    }

    /* Without the setting, the flush could end here and delete the group. */
    if (!open.any_fire && ordinary == NOTIFY_REASON_NONE) {
        flush->is_additional = true;
        notify_report_progress(flush, NOTIFY_PROGRESS_ADDITIONAL);
    }

    /* A peer may have notified alerts that joined the group after this flush began. */
    const bool is_overtaken =
        nflog_entry_local_time(entry, /*clock_lag_ms=*/0) > wire_time_to_ms(flush->taken);
    const bool is_outdated = ordinary == NOTIFY_REASON_NONE && is_overtaken &&
                             open.count < entry->firing_count + entry->unresolved_count;
    if (!open.any_fire && !is_outdated) {
        *reason = NOTIFY_REASON_ALL_RESOLVED;
        return decision;
    }

    /* A remaining reason updates the log entry without a notification, unless the entry is newer
     * than what this flush knows. */
    notify_hold_open_alerts(call, delivery);
    if (is_overtaken)
        *reason = NOTIFY_REASON_NONE;

    /* Alertmanager forgets an entry after the retention, and then notifies its alerts when the
     * muting ends even if no repeat is due. They must therefore stop being listed as firing. */
    const struct wire_time forgotten_at =
        wire_time_add_ms(entry->timestamp, nflog_retention_ms(call->notifier->log));
    if (entry->firing_count > 0 && wire_time_cmp(forgotten_at, call->wall) <= 0)
        *reason = NOTIFY_REASON_ALL_RESOLVED;
    return (struct mute_decision){ .is_held = true };
}

void notify_mute_action_adopt(struct delivery *delivery, struct mute_decision decision)
{
    const struct mute_decision *previous = &delivery->mute;
    const size_t bytes = decision.resolved_count * sizeof *decision.resolved;
    if (decision.is_held == previous->is_held &&
        decision.resolved_count == previous->resolved_count &&
        (bytes == 0 || memcmp(decision.resolved, previous->resolved, bytes) == 0))
        return;

    if (bytes > 0)
        decision.resolved =
            memcpy(arena_alloc(&delivery->flush->arena, bytes), decision.resolved, bytes);
    delivery->mute = decision;
    notification_release(delivery->notification);
    delivery->notification = NULL;
}

void notify_mute_action_record(struct stage_call *call, const struct delivery *delivery,
                               const struct nflog_entry *previous, bool is_unordered,
                               struct nflog_entry *entry)
{
    const struct notify_flush *flush = delivery->flush;
    const struct hash_lists *sent = delivery->hashes;
    const struct mute_decision *decision = &delivery->mute;
    struct arena *scratch = &call->notifier->scratch;
    uint64_t *resolved = arena_alloc_array(scratch, flush->alerts_count, sizeof *resolved);
    uint64_t *unresolved = arena_alloc_array(scratch, flush->alerts_count, sizeof *unresolved);
    entry->resolved = resolved;
    entry->unresolved = unresolved;
    entry->resolved_count = entry->unresolved_count = 0;

    for (size_t i = 0; i < flush->alerts_count; i++) {
        const uint64_t hash = flush->alerts[i].slot->value->nflog_hash;
        const bool is_firing = notify_has_hash(sent->firing, sent->firing_count, hash);
        const bool is_resolved =
            notify_has_hash(sent->resolved, sent->resolved_count, hash) ||
            notify_has_hash(decision->resolved, decision->resolved_count, hash);

        if (is_unordered) {
            /* The receiver may have got either notification last. */
            if (is_firing || notify_is_open(previous, hash))
                unresolved[entry->unresolved_count++] = hash;
        } else if (is_resolved && !decision->is_held) {
            resolved[entry->resolved_count++] = hash;
        } else if (!is_firing && notify_is_open(previous, hash)) {
            unresolved[entry->unresolved_count++] = hash;
        }
    }

    /* Nothing was sent, so the final resolution needs the same data, such as a Slack message ID. */
    if (decision->is_held) {
        entry->data = previous->data;
        entry->data_count = previous->data_count;
    }
}
