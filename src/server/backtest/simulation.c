/* Steps a dispatcher from deadline to deadline, and answers each of its attempts with a success. The
 * monotonic clock has the same value as the wall clock. */
#include "server/backtest/simulation.h"

#include "base/mem.h"

#define GC_INTERVAL_MS (30 * 60 * 1000)

struct simulation {
    struct simulation_options o;
    struct alert_store *alerts;
    struct silence_store *silences;
    struct nflog *log;
    struct dispatch *dispatch;
    struct notify_out out;
    wall_ms now_ms, gc_at_ms;

    /* The alerts that have arrived at now_ms. Their specifications are in the arena. */
    struct arena arena;
    struct dispatch_alert *arrived;
    size_t arrived_count, arrived_capacity;
};

static void step(struct simulation *s, const struct dispatch_event *event)
{
    const mono_ms now = { s->now_ms };
    const struct wire_time wall = wire_time_from_ms(s->now_ms);
    dispatch_step(s->dispatch, now, wall, event, &s->out);

    /* A result can append further effects and move the array. */
    for (size_t i = 0; i < s->out.n; i++) {
        if (s->out.v[i].kind != NOTIFY_ATTEMPT)
            continue;
        const struct notify_attempt attempt = s->out.v[i].attempt;
        const struct notify_result result = { .attempt = attempt.id, .outcome = SEND_DONE };
        s->o.notified(s->o.arg, s->now_ms, &attempt);
        dispatch_step(s->dispatch, now, wall,
                      &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result },
                      &s->out);
        notification_release(attempt.n);
        notify_receivers_release(attempt.receivers);
    }

    /* Discard what a server would write to its journal. */
    notify_out_reset(&s->out);
    buf_reset(dispatch_timer_records(s->dispatch));
}

struct simulation *simulation_new(const struct simulation_options *options)
{
    struct simulation *s = MEM_NEW(struct simulation);
    s->o = *options;
    s->now_ms = s->gc_at_ms = options->start_ms;
    s->alerts =
        alert_store_new(&(struct alert_store_options){ .bytes_max = options->alerts_bytes_max });
    s->silences = silence_store_new(&(struct silence_options){ .retention_ms = 0 });
    s->log = nflog_new(options->retention_ms);
    notify_out_init(&s->out);
    arena_init(&s->arena, ARENA_NO_LIMIT);

    struct dispatch_options dispatch = { .start_delay_ms = 0 };
    rng_seed(&dispatch.rng, 1);
    s->dispatch = dispatch_new(&dispatch, (mono_ms){ s->now_ms }, s->alerts, s->silences, s->log);

    const struct sender_member self = { .name = STR("backtest") };
    const struct sender_members alone = { .v = &self, .n = 1 };
    step(s, &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = options->config });
    step(s, &(struct dispatch_event){ .kind = DISPATCH_PEERS, .members = &alone, .settled = true });
    return s;
}

void simulation_free(struct simulation *s)
{
    if (!s)
        return;
    dispatch_free(s->dispatch);
    nflog_free(s->log);
    silence_store_free(s->silences);
    alert_store_free(s->alerts);
    notify_out_deinit(&s->out);
    arena_deinit(&s->arena);
    mem_free(s->arrived);
    mem_free(s);
}

void simulation_add(struct simulation *s, const struct alert_spec *alert)
{
    struct alert_spec *copy = ARENA_NEW(&s->arena, struct alert_spec);
    *copy = (struct alert_spec){ .labels = labels_copy(&s->arena, alert->labels),
                                 .starts_at = alert->starts_at,
                                 .ends_at = alert->ends_at,
                                 .updated_at = wire_time_from_ms(s->now_ms) };
    MEM_RESERVE(s->arrived, s->arrived_capacity, s->arrived_count + 1);
    s->arrived[s->arrived_count++] = (struct dispatch_alert){ .spec = copy };
}

static bool apply_arrived(struct simulation *s, struct err *err)
{
    for (size_t at = 0; at < s->arrived_count; at += DISPATCH_ALERTS_MAX) {
        const size_t left = s->arrived_count - at;
        step(s, &(struct dispatch_event){
                    .kind = DISPATCH_ALERTS,
                    .alerts = s->arrived + at,
                    .alerts_count = left < DISPATCH_ALERTS_MAX ? left : DISPATCH_ALERTS_MAX });
    }

    for (size_t i = 0; i < s->arrived_count; i++)
        if (s->arrived[i].change == ALERT_OVER_BUDGET || s->arrived[i].change == ALERT_REJECTED)
            return err_set(err, ERR_LIMIT, "the alerts need more than %zu bytes of memory",
                           s->o.alerts_bytes_max);
    s->arrived_count = 0;
    arena_reset(&s->arena);
    return true;
}

static void collect_garbage(struct simulation *s)
{
    const struct wire_time now = wire_time_from_ms(s->now_ms);
    uint32_t slot = 0;
    size_t entry = 0;
    while (alert_store_gc(s->alerts, ALERT_GC_ALL, now, &slot, ALERT_SLOTS_MAX))
        continue;
    while (nflog_gc(s->log, now, &entry, ALERT_SLOTS_MAX))
        continue;
    s->gc_at_ms = s->now_ms + GC_INTERVAL_MS;
}

bool simulation_advance(struct simulation *s, wall_ms at_ms, struct err *err)
{
    if (at_ms <= s->now_ms)
        return true;
    if (s->arrived_count && !apply_arrived(s, err))
        return false;

    for (mono_ms due; (due = dispatch_deadline(s->dispatch)).ms < at_ms && !*s->o.stop;) {
        if (due.ms > s->now_ms)
            s->now_ms = due.ms;
        step(s, NULL);
    }

    s->now_ms = at_ms;
    if (s->now_ms >= s->gc_at_ms)
        collect_garbage(s);
    return true;
}

size_t simulation_bytes(const struct simulation *s)
{
    return alert_budget_used_bytes(alert_store_budget(s->alerts)) + s->arena.used_bytes;
}
