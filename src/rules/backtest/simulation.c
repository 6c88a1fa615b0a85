/* Steps a dispatcher from deadline to deadline, and answers each of its attempts with a success.
 * The monotonic clock advances together with the wall clock. */
#include "rules/backtest/simulation.h"

#include "base/mem.h"
#include "base/minmax.h"

#define GC_INTERVAL_MS (30 * 60 * 1000)

/* The monotonic time at the start. It is far from 0, which can stand for an unset time. */
static const mono_ms STARTED_AT = { INT64_C(1) << 40 };

struct simulation {
    struct simulation_options options;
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

/* Returns the value of the monotonic clock at a simulated time. */
static mono_ms mono_at(const struct simulation *sim, wall_ms at_ms)
{
    return mono_add(STARTED_AT, at_ms - sim->options.start_ms);
}

/* Passes an event to the dispatcher, or only the time if it is NULL. Each resulting attempt is
 * reported and succeeds at once. */
static void step(struct simulation *sim, const struct dispatch_event *event)
{
    const mono_ms now = mono_at(sim, sim->now_ms);
    const struct wire_time wall = wire_time_from_ms(sim->now_ms);
    dispatch_step(sim->dispatch, now, wall, event, &sim->out);

    /* A result can append further effects and move the array. */
    for (size_t i = 0; i < sim->out.n; i++) {
        if (sim->out.v[i].kind != NOTIFY_ATTEMPT)
            continue;
        const struct notify_attempt attempt = sim->out.v[i].attempt;
        const struct notify_result result = { .attempt = attempt.id, .outcome = SEND_DONE };
        sim->options.notified(sim->options.arg, sim->now_ms, &attempt);
        dispatch_step(sim->dispatch, now, wall,
                      &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result },
                      &sim->out);
        notification_release(attempt.notification);
        notify_receivers_release(attempt.receivers);
    }

    /* Discard what a server would write to its journal. */
    notify_out_reset(&sim->out);
    buf_reset(dispatch_timer_records(sim->dispatch));
}

struct simulation *simulation_new(const struct simulation_options *options)
{
    struct simulation *sim = MEM_NEW(struct simulation);
    sim->options = *options;
    sim->now_ms = options->start_ms;
    sim->gc_at_ms = options->start_ms;
    sim->alerts =
        alert_store_new(&(struct alert_store_options){ .bytes_max = options->alerts_bytes_max });
    sim->silences = silence_store_new(&(struct silence_options){ .retention_ms = 0 });
    sim->log = nflog_new(options->retention_ms);
    notify_out_init(&sim->out);
    arena_init(&sim->arena, ARENA_NO_LIMIT);

    struct dispatch_options dispatch = { .start_delay_ms = 0 };
    rng_seed(&dispatch.rng, 1);
    sim->dispatch = dispatch_new(&dispatch, STARTED_AT, sim->alerts, sim->silences, sim->log);

    const struct sender_member self = { .name = STR("backtest") };
    const struct sender_members alone = { .v = &self, .n = 1 };
    step(sim, &(struct dispatch_event){ .kind = DISPATCH_CONFIG, .config = options->config });
    step(sim,
         &(struct dispatch_event){ .kind = DISPATCH_PEERS, .members = &alone, .settled = true });
    return sim;
}

void simulation_free(struct simulation *sim)
{
    if (!sim)
        return;
    dispatch_free(sim->dispatch);
    nflog_free(sim->log);
    silence_store_free(sim->silences);
    alert_store_free(sim->alerts);
    notify_out_deinit(&sim->out);
    arena_deinit(&sim->arena);
    mem_free(sim->arrived);
    mem_free(sim);
}

void simulation_add(struct simulation *sim, const struct alert_spec *alert)
{
    struct alert_spec *copy = ARENA_NEW(&sim->arena, struct alert_spec);
    *copy = (struct alert_spec){ .labels = labels_copy(&sim->arena, alert->labels),
                                 .starts_at = alert->starts_at,
                                 .ends_at = alert->ends_at,
                                 .updated_at = wire_time_from_ms(sim->now_ms) };
    MEM_RESERVE(sim->arrived, sim->arrived_capacity, sim->arrived_count + 1);
    sim->arrived[sim->arrived_count++] = (struct dispatch_alert){ .spec = copy };
}

static bool apply_arrived(struct simulation *sim, struct err *err)
{
    for (size_t at = 0; at < sim->arrived_count; at += DISPATCH_ALERTS_MAX) {
        const size_t left = sim->arrived_count - at;
        step(sim, &(struct dispatch_event){ .kind = DISPATCH_ALERTS,
                                            .alerts = sim->arrived + at,
                                            .alerts_count = min_size(left, DISPATCH_ALERTS_MAX) });
    }

    for (size_t i = 0; i < sim->arrived_count; i++)
        if (sim->arrived[i].change == ALERT_OVER_BUDGET || sim->arrived[i].change == ALERT_REJECTED)
            return err_set(err, ERR_LIMIT, "the alerts need more than %zu bytes of memory",
                           sim->options.alerts_bytes_max);
    sim->arrived_count = 0;
    arena_reset(&sim->arena);
    return true;
}

static void collect_garbage(struct simulation *sim)
{
    const struct wire_time now = wire_time_from_ms(sim->now_ms);
    uint32_t slot = 0;
    size_t entry = 0;
    while (alert_store_gc(sim->alerts, ALERT_GC_REGULAR, now, &slot, ALERT_SLOTS_MAX))
        continue;
    while (nflog_gc(sim->log, now, &entry, ALERT_SLOTS_MAX))
        continue;
    sim->gc_at_ms = sim->now_ms + GC_INTERVAL_MS;
}

bool simulation_advance(struct simulation *sim, wall_ms at_ms, struct err *err)
{
    if (at_ms <= sim->now_ms)
        return true;
    if (sim->arrived_count && !apply_arrived(sim, err))
        return false;

    while (!*sim->options.stop) {
        const mono_ms due = dispatch_deadline(sim->dispatch);
        if (!mono_before(due, mono_at(sim, at_ms)))
            break;
        const mono_ms now = mono_at(sim, sim->now_ms);
        if (mono_before(now, due))
            sim->now_ms += due.ms - now.ms;
        step(sim, /*event=*/NULL);
    }

    sim->now_ms = at_ms;
    if (sim->now_ms >= sim->gc_at_ms)
        collect_garbage(sim);
    return true;
}

size_t simulation_bytes(const struct simulation *sim)
{
    return alert_budget_used_bytes(alert_store_budget(sim->alerts)) + nflog_stored_bytes(sim->log) +
           sim->arena.used_bytes;
}
