/* Implements the dispatcher's state machine.
 *
 *   IDLE --config--> LOADING --all stored alerts routed--> RUNNING --config--> LOADING ...
 *                                                             \--stop--> STOPPED
 *
 * Invariants:
 * - D1: Nothing is flushed until all stored alerts are in the inhibitor and in their groups, the
 *   cluster has settled and the start delay has passed. Timers that expire earlier are handled
 *   afterwards.
 * - D2: While a configuration is active, an incoming alert goes to the store, the inhibitor and its
 *   groups, in that order.
 * - D3: Besides its event, whose size the caller bounds, a step does one slice of about SLICE
 *   alerts for each of these tasks: freeing the state of old configurations, loading or starting
 *   flushes, running the pipeline, and matching new silences. Expensive matchers count as several
 *   alerts. If work remains, the deadline is already due.
 * - D4: Each configuration has a stamp. A route cache entry with another stamp is stale and is
 *   replaced when it is next used.
 * - D5: Nothing is flushed while loading, so loading must be short. A reload therefore first matches
 *   the stored alerts against the new routes, while the previous configuration keeps notifying. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "base/stopwatch.h"
#include "model/matcher_effort.h"
#include "silence/ack.h"

/* Number of alerts per step and task. Loading uses a smaller slice because it creates groups, cache
 * entries and strings. A slice takes about 1 ms in a release build (bench/alert_core.c), well below
 * the 5 ms allowed per event. */
static const size_t SLICE = 1000, LOAD_SLICE = 200;
static const size_t GROUP_COST = 4; /* Fixed cost of a group, measured in alerts. */
static const uint64_t SLICE_STEPS = 1000 * MATCHER_STEPS_PER_ALERT; /* The matching of one slice. */
static const uint64_t VISIT_STEPS = MATCHER_STEPS_PER_ALERT / 8;    /* Reading an alert's labels. */

/* The alerts of one event are routed at once up to this cost, so that a group is not flushed with
 * only some of them. */
static const uint64_t EVENT_STEPS = 16 * 1000 * MATCHER_STEPS_PER_ALERT;

/* No flush starts while the pipeline has this much work queued. Due groups then wait in the queues
 * of their routes, where their timeout does not run and other routes can pass them. */
static const size_t BACKLOG_MAX = 256;

static const size_t LARGE_BLOCK_BYTES = 8192;

#define DISPATCH_METRICS(alerts_labels)                                                            \
    METRIC_VEC(GAUGE, struct dispatch_stats, alerts, "alertmanager_alerts",                        \
               "Firing alerts on this replica, by whether they are muted.", alerts_labels),        \
        METRIC(GAUGE, struct dispatch_stats, groups, "alertmanager_dispatcher_aggregation_groups", \
               "Aggregation groups that currently exist."),                                        \
        METRIC(SUMMARY, struct dispatch_stats, processing,                                         \
               "alertmanager_dispatcher_alert_processing_duration_seconds",                        \
               "Time spent routing an alert into its aggregation groups."),                        \
        METRIC(COUNTER, struct dispatch_stats, group_limit_reached,                                \
               "alertmanager_dispatcher_aggregation_group_limit_reached_total",                    \
               "Always 0, because tocsin does not limit aggregation groups."),                     \
        METRIC(COUNTER, struct dispatch_stats, group_creation_retries,                             \
               "alertmanager_dispatcher_aggregation_group_creation_retries_total",                 \
               "Always 0, because creating an aggregation group needs no retries in tocsin."),     \
        METRIC(COUNTER, struct dispatch_stats, group_creation_given_up,                            \
               "alertmanager_dispatcher_aggregation_group_creation_given_up_total",                \
               "Always 0, because creating an aggregation group cannot fail in tocsin."),          \
        METRIC(COUNTER, struct dispatch_stats, writes_dispatcher,                                  \
               "alertmanager_alerts_subscriber_channel_writes_total",                              \
               "Alert updates passed to the dispatcher and to the inhibitor.",                     \
               "subscriber=dispatcher"),                                                           \
        METRIC(COUNTER, struct dispatch_stats, writes_inhibitor,                                   \
               "alertmanager_alerts_subscriber_channel_writes_total",                              \
               "Alert updates passed to the dispatcher and to the inhibitor.",                     \
               "subscriber=inhibitor"),                                                            \
        METRIC(GAUGE, struct dispatch_stats, acknowledged, "tocsin_alerts_acknowledged",           \
               "Number of firing alerts that an acknowledgement covers."),                         \
        METRIC(                                                                                    \
            COUNTER, struct dispatch_stats, escalations_sent,                                      \
            "tocsin_escalation_notifications_total",                                               \
            "Notifications that this replica delivered to the receiver of an escalation step."),   \
        METRIC(COUNTER, struct dispatch_stats, fallbacks_sent,                                     \
               "tocsin_fallback_notifications_total",                                              \
               "Notifications that this replica delivered to a fallback receiver."),               \
        METRIC(GAUGE, struct dispatch_stats, uncertain, "tocsin_alerts_uncertain",                 \
               "Alerts that are not firing, but whose resolution is withheld because it may be "   \
               "false.")

const struct metric_desc dispatch_metrics[] = { DISPATCH_METRICS("state") };
const size_t dispatch_metrics_count = ARRAY_LEN(dispatch_metrics);
const struct metric_desc dispatch_metrics_keyed[] = { DISPATCH_METRICS("group_key,state") };
const size_t dispatch_metrics_keyed_count = ARRAY_LEN(dispatch_metrics_keyed);

/* ---- Life cycle ---- */

struct dispatch *dispatch_new(const struct dispatch_options *options, mono_ms now,
                              struct alert_store *alerts, struct silence_store *silences,
                              struct nflog *log)
{
    struct dispatch *d = MEM_NEW(struct dispatch);
    d->options = *options;
    d->alerts = alerts;
    d->silences = silences;
    d->log = log;
    d->silencer = silencer_new(silences, alerts);
    struct notify_options no = { options->peer_timeout_ms, options->receiver_names_in_metrics,
                                 options->events, options->failover_timeout_ms };
    d->notifier = notifier_new(&no, alerts, d->silencer, log, &d->options.rng);

    d->start_at = mono_add(now, options->start_delay_ms);
    d->inhibit_gc_at = mono_add(now, INHIBIT_GC_INTERVAL_MS);
    arena_init(&d->scratch, ARENA_NO_LIMIT);

    d->pool = dispatch_view_pool_new();
    metric_stats_init(options->group_keys_in_metrics ? dispatch_metrics_keyed : dispatch_metrics,
                      dispatch_metrics_count, &d->stats);
    alert_store_on_end(alerts, ALERT_CACHE_DISPATCH, dispatch_route_cache_clear, NULL);
    alert_budget_set_ranking(alert_store_budget(alerts), dispatch_rank_alert, d);
    return d;
}

static void free_restored(struct dispatch *d)
{
    struct restored_timer *t;
    for (size_t i = 0; (t = map64_next(&d->timers_restored, &i)) != NULL;)
        mem_free(t);
    map64_deinit(&d->timers_restored);
}

/* Frees the state derived from the configuration. The groups must have been retired already. */
static void free_config_state(struct dispatch *d)
{
    if (d->phase == PHASE_IDLE)
        return;
    ASSERT(d->groups_count == 0); /* Groups point into the routing tree. */

    for (size_t i = 0; i < route_tree_count_all(d->config.routes); i++)
        map64_deinit(&d->by_route[i]);
    mem_free(d->by_route);
    mem_free(d->due_queues);
    router_release(d->router);

    /* After many reloads in quick succession, one inhibitor has to be freed at once. */
    if (d->old_inhibitors_count == OLD_INHIBITORS_MAX)
        inhibitor_free(d->old_inhibitors[--d->old_inhibitors_count]);
    d->old_inhibitors[d->old_inhibitors_count++] = d->inhibitor;

    route_tree_release(d->config.routes);
    notify_receivers_release(d->config.receivers);
}

/* Discards the configuration that is being prepared, if any, and the routes matched in advance. */
static void free_next_config(struct dispatch *d)
{
    if (d->next.router) {
        router_release(d->next.router);
        route_tree_release(d->next.config.routes);
        notify_receivers_release(d->next.config.receivers);
    }
    mem_free(d->next.matched);
    d->next = (struct next_config){ 0 };
}

/* Returns the estimated peak bytes of the groups. The charge of an alert covers one rendering. */
static size_t groups_cost(const struct dispatch *d)
{
    size_t bytes = d->groups_bytes + d->unrouted_count * ALERT_GROUP_BYTES;
    size_t alerts = alert_store_count(d->alerts);
    if (d->renderings > alerts)
        bytes += (d->renderings - alerts) * alert_budget_copy_bytes(alert_store_budget(d->alerts));
    return d->phase != PHASE_RUNNING && d->previous_groups_bytes > bytes ? d->previous_groups_bytes
                                                                         : bytes;
}

void dispatch_update_budget(struct dispatch *d)
{
    alert_store_set_overhead(d->alerts, groups_cost(d) + nflog_peak_bytes(d->log) +
                                            (d->inhibitor ? inhibitor_bytes(d->inhibitor) : 0));
}

/* Moves all groups from the timers and the due queue to `retired`, to be freed incrementally. Their
 * flushes are abandoned immediately. */
static void retire_groups(struct dispatch *d, struct notify_out *out)
{
    d->previous_groups_bytes = groups_cost(d);
    d->groups_bytes = d->renderings = 0;

    d->retired =
        mem_realloc_array(d->retired, d->retired_count + d->groups_count, sizeof(struct group *));
    for (size_t i = 0; i < d->groups_count; i++) {
        struct group *g = d->retired[d->retired_count++] = d->groups[i];
        ASSERT(g->due || timer_is_armed(&g->timer)); /* G6 of group.c */
        g->tick = g->due ? g->tick : g->flush ? d->now : g->timer.deadline;
        timer_disarm(&d->timers, &g->timer);
        g->queued = false;
        if (g->flush)
            notifier_abandon(d->notifier, g->flush, out);
        g->flush = NULL;
    }

    ASSERT(d->timers.count == 0);
    d->stamp = (uint32_t)alert_store_stamp(d->alerts);
    d->due_first = d->due_last = NULL;
    d->groups_count = 0;
    d->version++;
}

/* Frees the route cache and clears the pointers to it, because the slots outlive the dispatcher. */
static void free_route_cache(struct dispatch *d)
{
    struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(d->alerts, &i)) != NULL;)
        dispatch_route_cache_clear(NULL, s);
    for (size_t i = 0; i < d->route_cache_chunks; i++)
        mem_free(d->route_cache[i]);
    mem_free(d->route_cache);
}

void dispatch_free(struct dispatch *d)
{
    if (!d)
        return;

    struct notify_out out;
    notify_out_init(&out);
    retire_groups(d, &out);
    while (d->retired_count)
        dispatch_group_free_retired(d, d->retired[--d->retired_count]);
    notify_out_deinit(&out);

    notifier_free(d->notifier);
    free_next_config(d);
    free_config_state(d);
    while (d->old_inhibitors_count)
        inhibitor_free(d->old_inhibitors[--d->old_inhibitors_count]);

    alert_budget_set_ranking(alert_store_budget(d->alerts), NULL, NULL);
    free_route_cache(d);
    silencer_free(d->silencer);
    free_restored(d);
    dispatch_view_release(d->view);
    dispatch_view_pool_release(d->pool);
    timer_heap_deinit(&d->timers);
    mem_free(d->groups);
    mem_free(d->retired);

    arena_deinit(&d->scratch);
    buf_deinit(&d->text);
    buf_deinit(&d->timer_records);
    metric_stats_deinit(dispatch_metrics, dispatch_metrics_count,
                        &d->stats); /* Both metric tables have the same fields. */
    mem_free(d);
}

struct dispatch_stats *dispatch_stats(struct dispatch *d)
{
    return &d->stats;
}

struct notify_stats *dispatch_notify_stats(struct dispatch *d)
{
    return notifier_stats(d->notifier);
}

struct inhibit_stats *dispatch_inhibit_stats(struct dispatch *d)
{
    return &d->inhibit_stats;
}

/* ---- Events ---- */

static void on_config(struct dispatch *d, const struct dispatch_config *config)
{
    free_next_config(d);
    d->next.config = *config;
    route_tree_retain(config->routes);
    notify_receivers_retain(config->receivers);
    d->next.router = router_new(config->routes);

    /* Matching in advance helps only if groups are flushed meanwhile. */
    d->next.matched_count = d->phase == PHASE_RUNNING ? alert_store_slots(d->alerts) : 0;
    d->next.matched = mem_alloc_array(d->next.matched_count, sizeof *d->next.matched);
}

/* Replaces the active configuration with the next one, whose references it takes over. */
static void activate_config(struct dispatch *d, struct notify_out *out)
{
    retire_groups(d, out);
    free_config_state(d);

    d->config = d->next.config;
    d->router = d->next.router;
    d->next.router = NULL;

    size_t routes_count = route_tree_count_all(d->config.routes);
    d->inhibitor = inhibitor_new(d->config.rules, d->config.rules_count, d->alerts);
    gauge_set(&d->inhibit_stats.rules, (double)d->config.rules_count);
    d->by_route = mem_alloc_array(routes_count, sizeof *d->by_route);
    d->due_queues = mem_alloc_array(2 * routes_count, sizeof *d->due_queues);

    d->phase = PHASE_LOADING;
    d->load_cursor = 0;
    d->unrouted_count = 0;
    notifier_configure(d->notifier, d->config.receivers);
}

/* Applies an incoming alert to the store and sets a->slot. */
static enum alert_change store_alert(struct dispatch *d, struct dispatch_alert *a, bool from_peer)
{
    if (from_peer)
        return alert_store_merge(d->alerts, d->wall, a->update, ALERT_FROM_PEER, &a->slot);
    return alert_store_put(d->alerts, d->wall, a->spec, &a->slot);
}

/* Passes a stored alert to the inhibitor and adds it to its groups. */
static void route_alert(struct dispatch *d, struct alert_slot *s, enum alert_origin origin,
                        enum alert_change change)
{
    ASSERT(s->listed); /* D2 */
    inhibitor_put(d->inhibitor, s);
    dispatch_group_route(d, s, origin, change);
}

/* Returns the cost of routing and inhibition so far under the active configuration. */
static uint64_t routing_steps(const struct dispatch *d)
{
    return d->phase == PHASE_IDLE ? 0 : router_steps(d->router) + inhibitor_steps(d->inhibitor);
}

/* Passes a stored alert to the inhibitor, and leaves its groups to unrouted_slice(). */
static void defer_routing(struct dispatch *d, struct alert_slot *s)
{
    inhibitor_put(d->inhibitor, s);
    if (d->unrouted_count++ == 0 || s->index < d->unrouted_cursor)
        d->unrouted_cursor = s->index;
}

static void on_alerts(struct dispatch *d, struct dispatch_alert *v, size_t n, bool from_peer,
                      struct notify_out *out)
{
    struct stopwatch watch = stopwatch_start();
    d->rank_steps = 0;
    uint64_t steps_end = routing_steps(d) + (d->unrouted_count ? SLICE_STEPS : EVENT_STEPS);
    for (size_t i = 0; i < n; i++) {
        dispatch_update_budget(d);
        v[i].change = store_alert(d, &v[i], from_peer);
        if (v[i].change == ALERT_REJECTED)
            notify_out_add(out, NOTIFY_NOTICE)->notice =
                (struct notify_notice){ .kind = NOTIFY_NOTICE_ALERT_REJECTED,
                                        .err = STR("alert limit reached") };

        if (v[i].change == ALERT_NEW)
            events_alert_created(d->options.events, d->wall, v[i].slot->value, v[i].slot->ends_at);
        if (!v[i].slot || v[i].change == ALERT_OLDER || d->phase == PHASE_IDLE ||
            d->phase == PHASE_STOPPED)
            continue;

        if (routing_steps(d) < steps_end || dispatch_route_cache_get(d, v[i].slot))
            route_alert(d, v[i].slot, from_peer ? ALERT_FROM_PEER : ALERT_FROM_SENDER, v[i].change);
        else
            defer_routing(d, v[i].slot);
    }

    if (n == 0 || d->phase == PHASE_IDLE)
        return;
    counter_add(&d->stats.writes_dispatcher, n);
    counter_add(&d->stats.writes_inhibitor, n);
    double seconds = stopwatch_seconds(watch) / (double)n;
    for (size_t i = 0; i < n; i++)
        histogram_observe(&d->stats.processing, seconds);
}

static void on_stop(struct dispatch *d, struct notify_out *out)
{
    if (d->phase == PHASE_STOPPED)
        notifier_cancel_all(d->notifier, out);

    /* The groups are kept for the final snapshot. One that was being flushed becomes due, so that
     * the next process flushes it at once. */
    for (size_t i = 0; i < d->groups_count; i++) {
        struct group *g = d->groups[i];
        if (!g->flush)
            continue;
        notifier_abandon(d->notifier, g->flush, out);
        g->flush = NULL;
        if (!g->due)
            dispatch_group_make_due(d, g, d->now);
    }

    free_next_config(d);
    d->unrouted_count = 0;
    if (d->phase != PHASE_IDLE)
        d->phase = PHASE_STOPPED;
}

static void set_hold(struct dispatch *d, bool hold)
{
    d->held = hold && d->phase != PHASE_STOPPED;
    notifier_hold(d->notifier, d->now, d->held);
}

static void on_event(struct dispatch *d, const struct dispatch_event *ev, struct notify_out *out)
{
    switch (ev->kind) {
    case DISPATCH_TIMER:
        break;
    case DISPATCH_PAUSED:
        alert_store_resumed(d->alerts, wire_time_from_ms(ev->paused_at), d->wall);
        set_hold(d, ev->hold);
        break;
    case DISPATCH_HOLD:
        set_hold(d, ev->hold);
        break;
    case DISPATCH_CONFIG:
        if (d->phase != PHASE_STOPPED)
            on_config(d, ev->config);
        break;
    case DISPATCH_ALERTS:
    case DISPATCH_PEER_ALERTS:
        on_alerts(d, ev->alerts, ev->alerts_count, ev->kind == DISPATCH_PEER_ALERTS, out);
        break;
    case DISPATCH_PEERS:
        d->settled = ev->settled;
        d->has_peers = ev->members->n > 1;
        notifier_set_peers(d->notifier, d->now, ev->members, ev->settled);
        break;
    case DISPATCH_RESULT:
        notifier_result(d->notifier, d->now, d->wall, ev->result, out);
        break;
    case DISPATCH_STATUS:
        notifier_receive_status(d->notifier, d->wall, ev->status);
        break;
    case DISPATCH_LOW_MEMORY:
        dispatch_view_release(d->view);
        d->view = NULL;
        d->inhibit_gc_at = d->now;
        break;
    case DISPATCH_STOP:
        on_stop(d, out);
        break;
    }
}

/* ---- Slices ---- */

/* glibc defers sorting freed blocks until the next large allocation, which takes 8 ms after a
 * reload with 100,000 alerts. One large allocation per slice spreads that cost. */
static void sort_free_memory(void)
{
    mem_free(mem_alloc(LARGE_BLOCK_BYTES));
}

/* Frees a slice of the groups and inhibitors of old configurations. Returns false if there were
 * none. */
static bool retire_slice(struct dispatch *d)
{
    if (d->retired_count == 0 && d->old_inhibitors_count == 0)
        return false;

    if (d->retired_count == 0 &&
        !inhibitor_retire(d->old_inhibitors[d->old_inhibitors_count - 1], SLICE))
        d->old_inhibitors_count--;
    for (size_t work = 0; d->retired_count && work < SLICE;) {
        struct group *g = d->retired[--d->retired_count];
        work += GROUP_COST + g->members.count;
        dispatch_group_free_retired(d, g);
    }

    sort_free_memory();
    return true;
}

/* Matches a slice of the stored alerts against the next configuration (D5). Returns true if more
 * remain. */
static bool prepare_slice(struct dispatch *d)
{
    struct next_config *next = &d->next;
    uint64_t steps_end = router_steps(next->router) + SLICE_STEPS;
    for (uint64_t visits = 0; next->cursor < next->matched_count; next->cursor++, visits++) {
        if (router_steps(next->router) + visits * VISIT_STEPS >= steps_end)
            return true;
        const struct alert_slot *s = alert_store_at(d->alerts, next->cursor);
        if (!s)
            continue;

        arena_reset(&d->scratch);
        next->matched[next->cursor] =
            (struct matched_routes){ s->fp, router_match(next->router,
                                                         alert_labels(s->value, &d->scratch)) };
    }
    return false;
}

/* Routes a slice of the alerts that defer_routing() has left. */
static void unrouted_slice(struct dispatch *d)
{
    uint64_t steps_end = routing_steps(d) + SLICE_STEPS;
    for (uint64_t visits = 0; routing_steps(d) + visits * VISIT_STEPS < steps_end; visits++) {
        struct alert_slot *s = alert_store_next(d->alerts, &d->unrouted_cursor);
        if (!s) {
            d->unrouted_count = 0;
            return;
        }
        if (dispatch_route_cache_get(d, s))
            continue;

        dispatch_group_route(d, s, ALERT_FROM_DISK, ALERT_RESENT);
        if (--d->unrouted_count == 0)
            return;
    }
}

/* Routes a slice of the stored alerts, and enters PHASE_RUNNING after the last one. */
static void load_slice(struct dispatch *d)
{
    /* Retired groups must have saved their timers for the groups that are created here. */
    ASSERT(d->retired_count == 0);
    uint64_t steps_end = routing_steps(d) + SLICE_STEPS;
    for (size_t i = 0; i < LOAD_SLICE && routing_steps(d) < steps_end; i++) {
        struct alert_slot *s = alert_store_next(d->alerts, &d->load_cursor);
        if (!s) {
            d->phase = PHASE_RUNNING;
            free_next_config(d);
            free_restored(d);
            return;
        }
        route_alert(d, s, ALERT_FROM_DISK, ALERT_RESENT);
    }
}

bool dispatch_is_active(const struct dispatch *d)
{
    return d->phase == PHASE_RUNNING && d->settled && !d->held && !mono_before(d->now, d->start_at);
}

static void flush_slice(struct dispatch *d)
{
    ASSERT(d->retired_count == 0 && d->old_inhibitors_count == 0); /* D1 */

    /* timer_pop() preserves the deadline, which is the scheduled flush time. */
    struct timer_entry *t;
    for (size_t i = 0; i < SLICE && (t = timer_pop(&d->timers, d->now)) != NULL; i++)
        dispatch_group_make_due(d, container_of(t, struct group, timer), t->deadline);

    struct group *g;
    for (size_t work = 0; work < SLICE && notifier_backlog(d->notifier) < BACKLOG_MAX &&
                          (g = dispatch_group_pop_due(d)) != NULL;) {
        work += GROUP_COST + g->members.count;
        dispatch_group_start_flush(d, g);
    }
}

static void collect_finished_flushes(struct dispatch *d)
{
    struct notify_flush *f;
    while ((f = notifier_done(d->notifier)) != NULL) {
        struct group *g = notify_flush_owner(f);
        ASSERT(g); /* Abandoned flushes never enter the done list. */
        dispatch_group_flush_done(d, g, f);
        notify_flush_free(d->notifier, f);
    }
}

static void collect_inhibitor_garbage(struct dispatch *d)
{
    if (mono_before(d->now, d->inhibit_gc_at))
        return;
    d->inhibit_gc_at = mono_add(d->now, INHIBIT_GC_INTERVAL_MS);
    if (d->inhibitor)
        inhibitor_gc(d->inhibitor, d->wall);
}

/* Returns true if peers should wait for this replica. That includes a reload and a hold, which are
 * short. Peers that did not wait would overlap with its first attempts. */
static bool is_ready_to_send(const struct dispatch *d)
{
    const bool is_configured = d->phase == PHASE_LOADING || d->phase == PHASE_RUNNING;
    return is_configured && d->settled && !mono_before(d->now, d->start_at);
}

void dispatch_step(struct dispatch *d, mono_ms now, struct wire_time wall,
                   const struct dispatch_event *ev, struct notify_out *out)
{
    d->now = now;
    d->wall = wall;

    if (ev)
        on_event(d, ev, out);

    if (d->next.router && !prepare_slice(d))
        activate_config(d, out);
    if (!retire_slice(d) && d->phase == PHASE_LOADING)
        load_slice(d);
    else if (d->phase == PHASE_RUNNING && d->unrouted_count)
        unrouted_slice(d);
    collect_inhibitor_garbage(d);
    if (dispatch_is_active(d))
        flush_slice(d);

    notifier_set_ready(d->notifier, is_ready_to_send(d));
    notifier_step(d->notifier, now, wall, SLICE, out);
    collect_finished_flushes(d);
    silencer_step(d->silencer, SLICE);
    dispatch_update_budget(d);
}

mono_ms dispatch_next_dedup_time(const struct dispatch *d)
{
    return notifier_next_dedup_time(d->notifier);
}

mono_ms dispatch_deadline(const struct dispatch *d)
{
    bool may_flush = d->phase == PHASE_RUNNING && d->settled && !d->held;
    if (d->phase == PHASE_LOADING || d->next.router || d->unrouted_count ||
        silencer_pending(d->silencer) || (d->due_first && may_flush))
        return (mono_ms){ 0 };

    mono_ms at = mono_min(notifier_deadline(d->notifier), d->inhibit_gc_at);

    if (!may_flush)
        return at; /* Only an event can allow flushing. */
    return mono_min(at, mono_before(d->now, d->start_at) ? d->start_at : timer_next(&d->timers));
}

int64_t dispatch_clock_lag_ms(const struct dispatch *d)
{
    return notifier_clock_lag_ms(d->notifier);
}

bool dispatch_loaded(const struct dispatch *d)
{
    return d->phase == PHASE_RUNNING && !d->next.router;
}

bool dispatch_prepare_view(struct dispatch *d, struct wire_time now, uint32_t *cursor)
{
    uint64_t steps_end = silencer_steps(d->silencer) + SLICE_STEPS;
    struct alert_slot *s;
    while (silencer_steps(d->silencer) < steps_end) {
        const uint32_t before = *cursor;
        if ((s = alert_store_next(d->alerts, cursor)) == NULL)
            return false;
        if (silencer_has_cached(s) && !silencer_pending(d->silencer))
            continue;
        if (silencer_query(d->silencer, now, s, NULL, 0) == SILENCER_UNFINISHED)
            *cursor = before;
    }
    return true;
}

size_t dispatch_groups_count(const struct dispatch *d)
{
    return d->groups_count;
}

/* ---- Restart ---- */

struct buf *dispatch_timer_records(struct dispatch *d)
{
    return &d->timer_records;
}

void dispatch_restore_timer(struct dispatch *d, const struct alert_timer *timer)
{
    uint64_t id = dispatch_group_id(timer->route_id, timer->labels);
    if (wire_time_is_zero(timer->due)) {
        mem_free(map64_remove(&d->timers_restored, id));
    } else {
        struct restored_timer *t = MEM_NEW(struct restored_timer);
        *t = (struct restored_timer){ .due = timer->due,
                                      .flushed = timer->flushed,
                                      .config = timer->config,
                                      .failing_since = timer->failing_since };
        mem_free(map64_put(&d->timers_restored, id, t));
    }
    d->previous_groups_bytes = d->timers_restored.count * ALERT_GROUP_BYTES;
}

bool dispatch_snapshot_timers(const struct dispatch *d, mono_ms now, struct wire_time wall,
                              size_t *cursor, size_t groups_max, struct buf *out)
{
    struct buf record = { 0 };

    for (size_t i = 0; i < groups_max && *cursor < d->groups_count; i++) {
        const struct group *g = d->groups[(*cursor)++];
        ASSERT(g->due || timer_is_armed(&g->timer)); /* G6 of group.c */
        mono_ms tick = g->due ? g->tick : g->flush || g->failed ? now : g->timer.deadline;
        struct alert_timer t = {
            g->route->id, g->fp,          wire_time_add_ms(wall, tick.ms - now.ms),
            g->flushed,   d->config.hash, g->failing_since
        };

        buf_reset(&record);
        alert_record_write_timer(&record, &t);
        alert_snapshot_add(out, buf_view(&record));
    }

    buf_deinit(&record);
    return *cursor < d->groups_count;
}

/* ---- Metrics ---- */

static const struct str state_names[] = {
    [ALERT_UNPROCESSED] = STR_INIT("unprocessed"),
    [ALERT_ACTIVE] = STR_INIT("active"),
    [ALERT_SUPPRESSED] = STR_INIT("suppressed"),
};

static void collect_by_group(struct dispatch *d, struct wire_time now)
{
    metric_vec_clear(d->stats.alerts);
    for (size_t i = 0; i < d->groups_count; i++) {
        ASSERT(d->groups[i]->at == i); /* G1 of group.c */
        if (d->groups[i]->route->kind != ROUTE_CONFIGURED)
            continue;

        size_t counts[ARRAY_LEN(state_names)] = { 0 };
        struct member_cursor at = { 0 };
        const struct alert_slot *s;
        while ((s = group_members_next(&d->groups[i]->members, &at)) != NULL)
            if (alert_slot_state(s, now) != ALERT_RESOLVED)
                counts[s->mark]++;

        for (size_t k = 0; k < ARRAY_LEN(state_names); k++) {
            struct str labels[] = { d->groups[i]->identity->key, state_names[k] };
            gauge_set(metric_vec_gauge(d->stats.alerts, labels), (double)counts[k]);
        }
    }
}

static void collect_extension_gauges(struct dispatch *d, struct wire_time now)
{
    const struct ack_index *acks = silencer_acks(d->silencer, now);
    const struct alert_slot *s;
    size_t acknowledged = 0, uncertain = 0;
    for (uint32_t i = 0; (s = alert_store_next(d->alerts, &i)) != NULL;) {
        const enum alert_state state = alert_slot_state(s, now);
        uncertain += state == ALERT_UNCERTAIN;
        acknowledged +=
            state != ALERT_RESOLVED && ack_index_find(acks, s->fp, s->incident.began_at, now);
    }
    gauge_set(&d->stats.uncertain, (double)uncertain);
    gauge_set(&d->stats.acknowledged, (double)acknowledged);
}

void dispatch_collect(struct dispatch *d, struct wire_time now)
{
    gauge_set(&d->stats.groups, (double)d->groups_count);
    collect_extension_gauges(d, now);

    if (d->phase == PHASE_IDLE)
        return;
    if (d->options.group_keys_in_metrics) {
        collect_by_group(d, now);
        return;
    }

    size_t counts[ARRAY_LEN(state_names)] = { 0 };
    const struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(d->alerts, &i)) != NULL;) {
        const struct route_cache_entry *m = dispatch_route_cache_get(d, s);
        if (m && m->groups && alert_slot_state(s, now) != ALERT_RESOLVED)
            counts[s->mark]++;
    }

    for (size_t k = 0; k < ARRAY_LEN(state_names); k++)
        gauge_set(metric_vec_gauge(d->stats.alerts, &state_names[k]), (double)counts[k]);
}
