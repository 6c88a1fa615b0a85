/* Runs the dispatcher for the alert engine and persists what each step has changed. Every step goes
 * through this file, which establishes invariant K1 of engine.c. */
#include "engine/engine_int.h"

#include "alert/record.h"

/* Journals the results of a dispatcher step (K1): notification log entries from effect index `from`
 * on, group timers, and markers of resolved notifications. */
static void journal_dispatch_step(struct alert_engine *engine, size_t from)
{
    for (size_t i = from; i < engine->out.notify.n; i++)
        if (engine->out.notify.v[i].kind == NOTIFY_RECORD)
            engine_journal_append(engine, JOURNAL_NFLOG, engine->out.notify.v[i].bytes);

    struct buf *timers = dispatch_timer_records(engine->dispatch),
               *notified = alert_store_new_notified(engine->alerts);
    if (timers->n)
        engine_journal_append(engine, JOURNAL_ALERTS, buf_view(timers));
    buf_reset(timers);

    if (notified->n) {
        buf_reset(&engine->scratch);
        alert_record_write_notified(&engine->scratch, buf_view(notified));
        engine_journal_append(engine, JOURNAL_ALERT, buf_view(&engine->scratch));
    }
    buf_reset(notified);
}

void engine_scan_alerts_by(struct alert_engine *engine, struct engine_time now, wall_ms at)
{
    if (at == INT64_MAX)
        return;
    engine->saving.scan_at =
        mono_min(engine->saving.scan_at, mono_add(now.mono, at - wire_time_to_ms(now.wall)));
}

void engine_run_dispatcher(struct alert_engine *engine, struct engine_time now,
                           const struct dispatch_event *event)
{
    const size_t first_effect = engine->out.notify.n;
    dispatch_step(engine->dispatch, now.mono, now.wall, event, &engine->out.notify);
    journal_dispatch_step(engine, first_effect);

    /* The store defers the saving of renewals. A scan finds them once they are due. */
    engine_scan_alerts_by(engine, now, alert_store_take_scan_time(engine->alerts));
}
