/* Adds events to the history that only a flush can detect: an alert expired because no sender
 * repeated it, or it fired again afterwards. An unchanged alert costs one map lookup. */
#include "report/reporter_int.h"

/* An end at most this long after the last update is a resolution from a sender whose clock is
 * ahead. A later end is an expiry. */
#define RESOLUTION_SKEW_MS 1000

void reporter_set_history(struct reporter *reporter, struct history *history)
{
    if (reporter->history)
        history_on_merge(reporter->history, /*merged=*/NULL, /*arg=*/NULL);
    reporter->history = history;
}

/* Returns why a resolved alert has ended, in reporter->text. The text is empty for an ordinary
 * resolution. */
static struct str describe_end(struct reporter *reporter, const struct alert_slot *slot)
{
    const struct wire_time skewed = wire_time_add_ms(slot->updated_at, RESOLUTION_SKEW_MS);
    const wall_ms no_data_since = alert_reports_no_data_since(slot->reports, reporter->wall);
    buf_reset(&reporter->text);

    if (!no_data_since && wire_time_cmp(slot->ends_at, skewed) > 0) {
        buf_c(&reporter->text, HISTORY_EXPIRED_TEXT);
    } else if (no_data_since) {
        buf_c(&reporter->text, "with ");
        alert_describe_no_data(&reporter->text, no_data_since);
    }
    return buf_view(&reporter->text);
}

void reporter_history_add(struct reporter *reporter, const struct alert_slot *slot,
                          struct history_event event)
{
    arena_reset(&reporter->scratch);
    event.at = wire_time_to_ms(reporter->wall);
    event.labels = alert_labels(slot->value, &reporter->scratch);
    history_add_alert(reporter->history, slot->value->fp, &event);
}

void reporter_history_add_firing(struct reporter *reporter, const struct alert_slot *slot)
{
    if (history_last_of(reporter->history, slot->fp) != HISTORY_RESOLVED)
        return;
    const int64_t age_ms =
        wire_time_to_ms(reporter->wall) - wire_time_to_ms(slot->value->starts_at);
    reporter_history_add(
        reporter, slot,
        (struct history_event){ .kind = HISTORY_FIRING, .seconds = (double)age_ms / 1000 });
}

void reporter_history_flush_started(struct reporter *reporter, const struct notify_alert *alerts,
                                    size_t n)
{
    for (size_t i = 0; reporter->history && i < n; i++)
        if (alerts[i].state == ALERT_FIRING)
            reporter_history_add_firing(reporter, alerts[i].slot);
}

void reporter_history_flush_done(struct reporter *reporter, const struct group *group,
                                 const struct notify_alert *alerts, size_t n)
{
    const bool is_group_muted = dispatch_group_info(group).is_muted;
    for (size_t i = 0; reporter->history && i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        enum history_kind last = history_last_of(reporter->history, slot->fp);

        if (alert_slot_state(slot, reporter->wall) == ALERT_RESOLVED) {
            if (last == HISTORY_RESOLVED)
                continue;
            reporter_history_alert_ending(reporter, slot->fp);
            reporter_history_add(
                reporter, slot,
                (struct history_event){
                    .kind = HISTORY_RESOLVED,
                    .text = describe_end(reporter, slot),
                    .seconds = (double)wire_time_sub_ns(reporter->wall, slot->ends_at) / 1e9 });
            continue;
        }

        if (last == HISTORY_RESOLVED && wire_time_cmp(slot->ends_at, reporter->wall) > 0)
            reporter_history_add(reporter, slot, (struct history_event){ .kind = HISTORY_FIRING });
        if (alerts[i].muted || is_group_muted || last == HISTORY_MUTED)
            reporter_muting_mark(reporter, slot);
    }
}
