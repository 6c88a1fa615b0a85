/* Adds events to the history that only a flush can detect: an alert was muted, and by what; it
 * expired because no sender repeated it; or it fired again afterwards. An unchanged alert costs one
 * map lookup. */
#include "dispatch/dispatch_int.h"

#define AHEAD_MS 1000 /* An end time this close to the update is the sender's "now". */

/* Maximum number of mute events per flush, which takes about 1 ms. The next flush records the
 * others. */
#define MUTED_MAX 1000

void dispatch_set_history(struct dispatch *d, struct history *h)
{
    d->history = h;
}

/* Returns a description of what mutes the alert, in d->text, or an empty string if nothing does any
 * more. Sets *since to the earliest time at which the muting can have begun. */
static struct str describe_mute(struct dispatch *d, const struct group *g, struct alert_slot *s,
                                struct wire_time *since)
{
    fingerprint source;
    struct str id;
    *since = s->value->starts_at;
    buf_reset(&d->text);

    if (silencer_query_cached(d->wall, s, &id, 1)) {
        const struct silence *silence = silencer_get(d->silencer, id);
        *since = silence->starts_at;
        buf_printf(&d->text, "by silence %.*s of %.*s", STR_ARG(id), STR_ARG(silence->created_by));
    } else if (inhibitor_query(d->inhibitor, d->wall, s, &source)) {
        const struct alert_slot *by = alert_store_get(d->alerts, source);
        ASSERT(by); /* The inhibitor holds a reference. */
        buf_c(&d->text, "by an inhibition rule, because of ");
        labels_write(&d->text, alert_labels(by->value, &d->scratch));
    } else if (g->muted_by_count) {
        buf_printf(&d->text, "for %.*s by the time interval %.*s", STR_ARG(g->route->receiver),
                   STR_ARG(g->muted_by[0]));
    }
    return buf_view(&d->text);
}

static void add_alert_event(struct dispatch *d, const struct alert_slot *s, struct history_event e)
{
    arena_reset(&d->scratch);
    e.at = wire_time_to_ms(d->wall);
    e.labels = alert_labels(s->value, &d->scratch);
    history_add_alert(d->history, s->value->fp, &e);
}

static void add_due_event(struct dispatch *d, const struct group *g, size_t count)
{
    history_add(d->history, &(struct history_event){ .kind = HISTORY_DUE,
                                                     .at = wire_time_to_ms(d->wall),
                                                     .group = g->identity->key,
                                                     .receiver = g->route->receiver,
                                                     .count = count });
}

/* A group can become due in the step that received its alerts, before they were recorded as firing,
 * so this also adds those events. */
void dispatch_history_flush_due(struct dispatch *d, const struct group *g,
                                const struct notify_alert *alerts, size_t n)
{
    if (!d->history)
        return;

    for (size_t i = 0; i < n; i++) {
        const struct alert_slot *s = alerts[i].slot;
        if (alerts[i].state == ALERT_FIRING &&
            history_last_of(d->history, s->fp) == HISTORY_RESOLVED)
            add_alert_event(
                d, s,
                (struct history_event){ .kind = HISTORY_FIRING,
                                        .seconds = (double)(wire_time_to_ms(d->wall) -
                                                            wire_time_to_ms(s->value->starts_at)) /
                                                   1000 });
    }

    add_due_event(d, g, n);
}

void dispatch_history_derived_due(struct dispatch *d, const struct group *g, size_t count)
{
    if (d->history && count > 0)
        add_due_event(d, g, count);
}

void dispatch_history_flush_done(struct dispatch *d, const struct group *g,
                                 const struct notify_alert *alerts, size_t n)
{
    size_t muted = 0;
    for (size_t i = 0; d->history && i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        enum history_kind last = history_last_of(d->history, s->fp);

        if (alert_slot_state(s, d->wall) == ALERT_RESOLVED) {
            bool expired = wire_time_cmp(s->ends_at, wire_time_add_ms(s->updated_at, AHEAD_MS)) > 0;
            if (last != HISTORY_RESOLVED)
                add_alert_event(
                    d, s,
                    (struct history_event){
                        .kind = HISTORY_RESOLVED,
                        .text = str_c(expired ? "because no sender repeated it" : ""),
                        .seconds = (double)wire_time_sub_ns(d->wall, s->ends_at) / 1e9 });
            continue;
        }

        if (last == HISTORY_RESOLVED && wire_time_cmp(s->ends_at, d->wall) > 0)
            add_alert_event(d, s, (struct history_event){ .kind = HISTORY_FIRING });

        if (last == HISTORY_MUTED || !(alerts[i].muted || g->muted_by_count) ||
            muted++ >= MUTED_MAX)
            continue;

        struct wire_time since;
        struct str by = describe_mute(d, g, s, &since);
        if (by.n)
            add_alert_event(d, s,
                            (struct history_event){
                                .kind = HISTORY_MUTED,
                                .text = by,
                                .seconds = (double)wire_time_sub_ns(d->wall, since) / 1e9 });
    }
}
