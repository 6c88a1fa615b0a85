/* Adds events to the history that only a flush can detect: the muting of an alert began, ended or
 * has another cause; the alert expired because no sender repeated it; or it fired again afterwards.
 * An alert that is neither changed nor muted costs one map lookup. */
#include "dispatch/dispatch_int.h"

#include "alert/naming.h"
#include "base/minmax.h"

/* An end at most this long after the last update is a resolution from a sender whose clock is
 * ahead. A later end is an expiry. */
#define RESOLUTION_SKEW_MS 1000

/* Maximum number of events about muting per flush, which takes about 1 ms. The next flush records
 * the others. */
#define MUTED_MAX 1000

void dispatch_set_history(struct dispatch *dispatcher, struct history *history)
{
    if (dispatcher->history)
        history_on_merge(dispatcher->history, /*merged=*/NULL, /*arg=*/NULL);
    dispatcher->history = history;
}

/* Returns the active silence of an alert that has the lowest ID, or NULL. */
static const struct silence *first_silence(struct dispatch *dispatcher, struct alert_slot *slot)
{
    struct str id;
    if (!silencer_query_cached(dispatcher->silencer, dispatcher->wall, slot, &id, /*ids_max=*/1))
        return NULL;
    return silencer_get(dispatcher->silencer, id);
}

/* This and the next function return the text in dispatcher->text. */
static struct str describe_silence(struct dispatch *dispatcher, const struct silence *silence)
{
    buf_reset(&dispatcher->text);
    buf_printf(&dispatcher->text, "by silence %.*s of %.*s", STR_ARG(silence->id),
               STR_ARG(silence_author(silence)));
    return buf_view(&dispatcher->text);
}

/* Covers all routes of the alert, so that the flushes of its groups agree on the cause. */
static struct str describe_time_intervals(struct dispatch *dispatcher,
                                          const struct alert_slot *slot)
{
    const struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);
    buf_reset(&dispatcher->text);
    for (size_t i = 0; cached && i < cached->set->n; i++) {
        const struct route *route = route_tree_at(dispatcher->config.routes, cached->set->v[i]);
        struct str_list names;
        if (notify_schedule_at(route_schedule(route), dispatcher->wall, &dispatcher->scratch,
                               &names) != SCHEDULE_OPEN)
            buf_printf(&dispatcher->text, "%sfor %.*s by the time interval %.*s",
                       dispatcher->text.n ? ", and " : "", STR_ARG(route->receiver),
                       STR_ARG(names.v[0]));
    }
    return buf_view(&dispatcher->text);
}

/* The alerts of a large group often have the same inhibitor, which is then named only once. */
struct last_inhibition {
    fingerprint source;
    struct buf text;
};

/* Returns a description of what mutes the alert, or an empty string if nothing does. It is valid
 * until the next description. */
static struct str describe_mute(struct dispatch *dispatcher, struct alert_slot *slot,
                                struct last_inhibition *last)
{
    struct arena *arena = &dispatcher->scratch;
    const struct silence *silence = first_silence(dispatcher, slot);
    if (silence)
        return describe_silence(dispatcher, silence);

    fingerprint source;
    arena_reset(arena);
    if (!inhibitor_query(dispatcher->inhibitor, dispatcher->wall, slot, &source))
        return describe_time_intervals(dispatcher, slot);

    if (last->text.n == 0 || last->source != source) {
        const struct alert_slot *by = alert_store_get(dispatcher->alerts, source);
        ASSERT(by); /* The inhibitor holds a reference. */
        last->source = source;
        buf_reset(&last->text);
        buf_c(&last->text, "by an inhibition rule, because of ");
        buf_str(&last->text, naming_alert_with_severity(arena, alert_labels(by->value, arena)));
    }
    return buf_view(&last->text);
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

void dispatch_history_alert_ending(struct dispatch *dispatcher, fingerprint fp)
{
    struct alert_slot *slot = alert_store_get(dispatcher->alerts, fp);
    if (!dispatcher->history || !slot || !dispatch_is_active(dispatcher))
        return;
    const struct silence *silence = first_silence(dispatcher, slot);
    if (!silence || wire_time_cmp(silence->starts_at, slot->ends_at) >= 0)
        return;

    /* The start of the silence is not that of its effect if it has taken over from another cause,
     * or is recurring. */
    wall_ms since = wire_time_to_ms(slot->ends_at);
    if (history_last_of(dispatcher->history, fp) == HISTORY_FIRING && silence->during.n == 0)
        since =
            max_i64(wire_time_to_ms(silence->starts_at), wire_time_to_ms(slot->value->starts_at));
    add_alert_event(dispatcher, slot,
                    (struct history_event){
                        .kind = HISTORY_MUTED,
                        .text = describe_silence(dispatcher, silence),
                        .seconds = (double)(wire_time_to_ms(dispatcher->wall) - since) / 1000 });
}

void dispatch_history_flush_done(struct dispatch *dispatcher, const struct group *group,
                                 const struct notify_alert *alerts, size_t n)
{
    const int64_t flush_age_ms = wire_time_to_ms(dispatcher->wall) - group->checked_at;
    struct last_inhibition inhibition = { 0 };
    size_t changes_count = 0;
    for (size_t i = 0; dispatcher->history && i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        enum history_kind last = history_last_of(dispatcher->history, slot->fp);

        if (alert_slot_state(slot, dispatcher->wall) == ALERT_RESOLVED) {
            if (last == HISTORY_RESOLVED)
                continue;
            dispatch_history_alert_ending(dispatcher, slot->fp);
            add_alert_event(
                dispatcher, slot,
                (struct history_event){
                    .kind = HISTORY_RESOLVED,
                    .text = describe_end(dispatcher, slot),
                    .seconds = (double)wire_time_sub_ns(dispatcher->wall, slot->ends_at) / 1e9 });
            continue;
        }

        if (last == HISTORY_RESOLVED && wire_time_cmp(slot->ends_at, dispatcher->wall) > 0)
            add_alert_event(dispatcher, slot, (struct history_event){ .kind = HISTORY_FIRING });

        const bool was_omitted = alerts[i].muted || group->muted_by_count;
        if ((!was_omitted && last != HISTORY_MUTED) || changes_count >= MUTED_MAX ||
            alerts[i].state == ALERT_STALE)
            continue;

        /* A cause that has ended during the flush is left to the next one. */
        const struct str cause = describe_mute(dispatcher, slot, &inhibition);
        if (cause.n ? history_is_muted_by(dispatcher->history, slot->fp, cause) : was_omitted)
            continue;
        changes_count++;
        add_alert_event(dispatcher, slot,
                        (struct history_event){ .kind = cause.n ? HISTORY_MUTED : HISTORY_UNMUTED,
                                                .text = cause,
                                                .seconds = (double)flush_age_ms / 1000 });
    }
    buf_deinit(&inhibition.text);
}
