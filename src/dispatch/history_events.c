/* Adds events to the history that only a flush can detect: an alert was muted, and by what; it
 * expired because no sender repeated it; or it fired again afterwards. An unchanged alert costs one
 * map lookup. */
#include "dispatch/dispatch_int.h"

#include "alert/naming.h"

/* An end at most this long after the last update is a resolution from a sender whose clock is
 * ahead. A later end is an expiry. */
#define RESOLUTION_SKEW_MS 1000

/* Maximum number of mute events per flush, which takes about 1 ms. The next flush records the
 * others. */
#define MUTED_MAX 1000

void dispatch_set_history(struct dispatch *dispatcher, struct history *history)
{
    if (dispatcher->history)
        history_on_merge(dispatcher->history, /*merged=*/NULL, /*arg=*/NULL);
    dispatcher->history = history;
}

/* Returns a description of what mutes the alert, in dispatcher->text, or an empty string if nothing
 * does any more. */
static struct str describe_mute(struct dispatch *dispatcher, const struct group *group,
                                struct alert_slot *slot)
{
    fingerprint source;
    struct str id;
    buf_reset(&dispatcher->text);

    if (silencer_query_cached(dispatcher->silencer, dispatcher->wall, slot, &id, /*ids_max=*/1)) {
        const struct silence *silence = silencer_get(dispatcher->silencer, id);
        buf_printf(&dispatcher->text, "by silence %.*s of %.*s", STR_ARG(id),
                   STR_ARG(silence->created_by));
    } else if (inhibitor_query(dispatcher->inhibitor, dispatcher->wall, slot, &source)) {
        const struct alert_slot *by = alert_store_get(dispatcher->alerts, source);
        ASSERT(by); /* The inhibitor holds a reference. */
        buf_c(&dispatcher->text, "by an inhibition rule, because of ");
        struct arena *arena = &dispatcher->scratch;
        buf_str(&dispatcher->text,
                naming_alert_with_severity(arena, alert_labels(by->value, arena)));
    } else if (group->muted_by_count) {
        buf_printf(&dispatcher->text, "for %.*s by the time interval %.*s",
                   STR_ARG(group->route->receiver), STR_ARG(group->muted_by[0]));
    }
    return buf_view(&dispatcher->text);
}

/* Returns why a resolved alert has ended, in dispatcher->text. The text is empty for an ordinary
 * resolution. */
static struct str describe_end(struct dispatch *dispatcher, const struct alert_slot *slot)
{
    const struct wire_time skewed = wire_time_add_ms(slot->updated_at, RESOLUTION_SKEW_MS);
    const wall_ms no_data_since = alert_reports_no_data_since(slot->reports);
    buf_reset(&dispatcher->text);

    if (wire_time_cmp(slot->ends_at, skewed) > 0) {
        buf_c(&dispatcher->text, HISTORY_EXPIRED_TEXT);
    } else if (no_data_since) {
        buf_c(&dispatcher->text, "with ");
        alert_describe_no_data(&dispatcher->text, alert_labels(slot->value, &dispatcher->scratch),
                               no_data_since);
    }
    return buf_view(&dispatcher->text);
}

static void add_alert_event(struct dispatch *dispatcher, const struct alert_slot *slot,
                            struct history_event event)
{
    arena_reset(&dispatcher->scratch);
    event.at = wire_time_to_ms(dispatcher->wall);
    event.labels = alert_labels(slot->value, &dispatcher->scratch);
    history_add_alert(dispatcher->history, slot->value->fp, &event);
}

void dispatch_history_flush_started(struct dispatch *dispatcher, const struct notify_alert *alerts,
                                    size_t n)
{
    if (!dispatcher->history)
        return;

    for (size_t i = 0; i < n; i++) {
        const struct alert_slot *slot = alerts[i].slot;
        if (alerts[i].state == ALERT_FIRING &&
            history_last_of(dispatcher->history, slot->fp) == HISTORY_RESOLVED)
            add_alert_event(dispatcher, slot,
                            (struct history_event){
                                .kind = HISTORY_FIRING,
                                .seconds = (double)(wire_time_to_ms(dispatcher->wall) -
                                                    wire_time_to_ms(slot->value->starts_at)) /
                                           1000 });
    }
}

void dispatch_history_flush_done(struct dispatch *dispatcher, const struct group *group,
                                 const struct notify_alert *alerts, size_t n)
{
    const int64_t flush_age_ms = wire_time_to_ms(dispatcher->wall) - group->checked_at;
    size_t muted = 0;
    for (size_t i = 0; dispatcher->history && i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        enum history_kind last = history_last_of(dispatcher->history, slot->fp);

        if (alert_slot_state(slot, dispatcher->wall) == ALERT_RESOLVED) {
            if (last != HISTORY_RESOLVED)
                add_alert_event(
                    dispatcher, slot,
                    (struct history_event){
                        .kind = HISTORY_RESOLVED,
                        .text = describe_end(dispatcher, slot),
                        .seconds =
                            (double)wire_time_sub_ns(dispatcher->wall, slot->ends_at) / 1e9 });
            continue;
        }

        if (last == HISTORY_RESOLVED && wire_time_cmp(slot->ends_at, dispatcher->wall) > 0)
            add_alert_event(dispatcher, slot, (struct history_event){ .kind = HISTORY_FIRING });

        if (last == HISTORY_MUTED || !(alerts[i].muted || group->muted_by_count) ||
            muted >= MUTED_MAX)
            continue;
        muted++;

        struct str by = describe_mute(dispatcher, group, slot);
        if (by.n)
            add_alert_event(dispatcher, slot,
                            (struct history_event){ .kind = HISTORY_MUTED,
                                                    .text = by,
                                                    .seconds = (double)flush_age_ms / 1000 });
    }
}
