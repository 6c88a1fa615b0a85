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
 *   alerts. If work remains, the deadline is already due. Small, frequent events then do
 *   no slice, or a queued post would wait for one slice for each event before it.
 * - D4: Each configuration has a stamp. A route cache entry with another stamp is stale and is
 *   replaced when it is next used.
 * - D5: Nothing is flushed while loading, so loading must be short. A reload therefore first
 *   matches the stored alerts against the new routes, while the previous configuration keeps
 *   notifying.
 * - D6: With dispatch_config.continues_flushes, a flush outlives its group, so that it keeps its
 *   alert states and its place in the peer wait. It is in detached_flushes until loading ends, and
 *   then belongs to the new group with the same ID. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/stopwatch.h"
#include "model/matcher_effort.h"
#include "silence/ack.h"

/* Number of alerts per step and task. Loading uses a smaller slice because it creates groups, cache
 * entries and strings. A slice takes about 1 ms in a release build, well below the 5 ms allowed per
 * event. */
static const size_t SLICE = 1000, LOAD_SLICE = 200;
static const size_t GROUP_COST = 4; /* Fixed cost of a group, measured in alerts. */
static const uint64_t SLICE_STEPS = 1000 * MATCHER_STEPS_PER_ALERT; /* The matching of one slice. */
static const uint64_t VISIT_STEPS = MATCHER_STEPS_PER_ALERT / 8;    /* Reading an alert's labels. */

/* The alerts of one event are routed at once up to this cost, so that a group is not flushed with
 * only some of them. */
static const uint64_t EVENT_STEPS = 16 * 1000 * MATCHER_STEPS_PER_ALERT;

/* No flush starts while the pipeline has this much work queued. Due groups then wait in the queues
 * of their routes, where their timeout does not run and other routes can pass them. The lower limit
 * applies while no first flush waits, so that the next one finds the pipeline almost empty. */
static const size_t BACKLOG_MAX = 256, LATER_BACKLOG_MAX = 16;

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
        METRIC(GAUGE, struct dispatch_stats, stale, "tocsin_alerts_stale",                         \
               "Alerts that notifications leave out, because they could not be renewed.")

const struct metric_desc dispatch_metrics[] = { DISPATCH_METRICS("state") };
const size_t dispatch_metrics_count = ARRAY_LEN(dispatch_metrics);
const struct metric_desc dispatch_metrics_keyed[] = { DISPATCH_METRICS("group_key,state") };
const size_t dispatch_metrics_keyed_count = ARRAY_LEN(dispatch_metrics_keyed);

/* ---- Life cycle ---- */

static void on_alert_freed(void *arg, struct alert_slot *slot)
{
    const struct dispatch *dispatcher = arg;
    OBSERVE(dispatcher, alert_freed, slot);
    dispatch_route_cache_clear(slot);
}

struct dispatch *dispatch_new(const struct dispatch_options *options, mono_ms now,
                              struct alert_store *alerts, struct silence_store *silences,
                              struct nflog *log)
{
    struct dispatch *dispatcher = MEM_NEW(struct dispatch);
    dispatcher->options = *options;
    dispatcher->alerts = alerts;
    dispatcher->silences = silences;
    dispatcher->log = log;
    dispatcher->silencer = silencer_new(silences, alerts);
    struct notify_options notifier_options = { options->peer_timeout_ms,
                                               options->receiver_names_in_metrics, options->events,
                                               options->failover_timeout_ms,
                                               options->observer.deliveries };
    dispatcher->notifier = notifier_new(&notifier_options, alerts, dispatcher->silencer, log,
                                        &dispatcher->options.rng);

    dispatcher->announced = alert_store_new(&(struct alert_store_options){ 0 });
    dispatcher->announcer =
        announcer_new(alerts, dispatcher->announced, silences, dispatcher->notifier);

    dispatcher->start_at = mono_add(now, options->start_delay_ms);
    arena_init(&dispatcher->scratch, ARENA_NO_LIMIT);

    metric_stats_init(options->group_keys_in_metrics ? dispatch_metrics_keyed : dispatch_metrics,
                      dispatch_metrics_count, &dispatcher->stats);
    alert_store_on_end(alerts, ALERT_CACHE_DISPATCH, on_alert_freed, dispatcher);
    alert_budget_set_ranking(alert_store_budget(alerts), dispatch_rank_alert, dispatcher);
    return dispatcher;
}

static void free_restored(struct dispatch *dispatcher)
{
    struct restored_timer *timer;
    for (size_t i = 0; (timer = map64_next(&dispatcher->timers_restored, &i)) != NULL;)
        mem_free(timer);
    map64_deinit(&dispatcher->timers_restored);
}

/* Frees the state derived from the configuration. The groups must have been retired already. */
static void free_config_state(struct dispatch *dispatcher)
{
    if (dispatcher->phase == PHASE_IDLE)
        return;
    ASSERT(dispatcher->groups_count == 0); /* Groups point into the routing tree. */

    for (size_t i = 0; i < route_tree_count_all(dispatcher->config.routes); i++)
        map64_deinit(&dispatcher->by_route[i]);
    mem_free(dispatcher->by_route);
    mem_free(dispatcher->due.queues);
    router_release(dispatcher->router);
    for (size_t i = 0, cursor = 0; i < dispatcher->shifts.count; i++)
        mem_free(map64_next(&dispatcher->shifts, &cursor));
    map64_deinit(&dispatcher->shifts);

    /* After many reloads in quick succession, one inhibitor has to be freed at once. */
    if (dispatcher->old_inhibitors_count == OLD_INHIBITORS_MAX)
        inhibitor_free(dispatcher->old_inhibitors[--dispatcher->old_inhibitors_count]);
    dispatcher->old_inhibitors[dispatcher->old_inhibitors_count++] = dispatcher->inhibitor;

    silence_store_set_intervals(dispatcher->silences, /*intervals=*/NULL);
    route_tree_release(dispatcher->config.routes);
    notify_receivers_release(dispatcher->config.receivers);
}

/* Discards the configuration that is being prepared, if any, and the routes matched in advance. */
static void free_next_config(struct dispatch *dispatcher)
{
    if (dispatcher->next.router) {
        router_release(dispatcher->next.router);
        route_tree_release(dispatcher->next.config.routes);
        notify_receivers_release(dispatcher->next.config.receivers);
    }
    mem_free(dispatcher->next.matched);
    dispatcher->next = (struct next_config){ 0 };
}

static struct alert_reserve groups_reserve(const struct dispatch *dispatcher)
{
    const struct group_memory *memory = &dispatcher->memory;
    struct alert_reserve reserve = { .flush_bytes = memory->bytes + dispatcher->unrouted_count *
                                                                        ALERT_GROUP_BYTES };
    if (memory->by_size.count)
        reserve.largest_group_bytes = size_from_i64(-heap_min_key(&memory->by_size));
    if (dispatcher->phase == PHASE_RUNNING)
        return reserve;
    return (struct alert_reserve){
        .flush_bytes = max_size(reserve.flush_bytes, memory->previous.flush_bytes),
        .largest_group_bytes =
            max_size(reserve.largest_group_bytes, memory->previous.largest_group_bytes)
    };
}

void dispatch_update_budget(struct dispatch *dispatcher)
{
    /* While alerts are restored, only the number of their groups is known. */
    struct alert_budget *budget = alert_store_budget(dispatcher->alerts);
    if (dispatcher->phase == PHASE_IDLE) {
        const size_t groups = dispatcher->timers_restored.count;
        const size_t members = alert_store_count(dispatcher->alerts) / max_size(groups, 1);
        dispatcher->memory.previous =
            (struct alert_reserve){ .flush_bytes = groups * ALERT_GROUP_BYTES,
                                    .largest_group_bytes = ALERT_RENDERING_COPIES * members *
                                                           alert_budget_average_bytes(budget) };
    }

    struct alert_reserve reserve = groups_reserve(dispatcher);
    reserve.log_bytes = nflog_reserve_bytes(dispatcher->log);
    alert_store_reserve(dispatcher->alerts, reserve);
}

static void set_phase(struct dispatch *dispatcher, enum phase phase)
{
    ASSERT(dispatcher->phase != PHASE_STOPPED || phase == PHASE_STOPPED);
    ASSERT(phase != PHASE_RUNNING || dispatcher->phase == PHASE_LOADING);
    dispatcher->phase = phase;
}

static void abandon_detached_flushes(struct dispatch *dispatcher, struct notify_out *out)
{
    struct notify_flush *flush;
    for (size_t i = 0; (flush = map64_next(&dispatcher->detached_flushes, &i)) != NULL;)
        notifier_abandon(dispatcher->notifier, flush, out);
    map64_deinit(&dispatcher->detached_flushes);
}

/* Hands the detached flushes to the new groups, and abandons those that have none (D6). */
static void attach_flushes(struct dispatch *dispatcher, struct notify_out *out)
{
    for (size_t i = 0; dispatcher->detached_flushes.count && i < dispatcher->groups_count; i++) {
        struct group *group = dispatcher->groups[i];
        ASSERT(group->state == GROUP_WAITING); /* D1 */
        group->flush = map64_remove(&dispatcher->detached_flushes, group->id);
        if (!group->flush)
            continue;
        dispatch_group_set_state(group, GROUP_FLUSHING);
        notify_flush_attach(group->flush, group, dispatcher->inhibitor);
    }
    abandon_detached_flushes(dispatcher, out);
}

/* Takes the flush from a group that is being retired, and either detaches or abandons it. */
static void retire_flush(struct dispatch *dispatcher, struct group *group, struct notify_out *out)
{
    struct notify_flush *flush = dispatch_group_take_flush(group);
    if (dispatcher->next.config.continues_flushes &&
        !map64_get(&dispatcher->detached_flushes, group->id) && notify_flush_detach(flush))
        map64_put(&dispatcher->detached_flushes, group->id, flush);
    else
        notifier_abandon(dispatcher->notifier, flush, out);
}

/* Moves all groups from the timers and the due queue to `retired`, to be freed incrementally. */
static void retire_groups(struct dispatch *dispatcher, struct notify_out *out)
{
    abandon_detached_flushes(dispatcher, out);
    dispatcher->memory.previous = groups_reserve(dispatcher);
    dispatch_departed_reset(dispatcher, out);
    int_map64_deinit(&dispatcher->departures.groups_by_log);
    dispatcher->memory.bytes = 0;
    heap_deinit(&dispatcher->memory.by_size);

    dispatcher->retired =
        mem_realloc_array(dispatcher->retired, dispatcher->retired_count + dispatcher->groups_count,
                          sizeof(struct group *));
    for (size_t i = 0; i < dispatcher->groups_count; i++) {
        struct group *group = dispatcher->groups[i];
        dispatcher->retired[dispatcher->retired_count++] = group;
        /* The group that replaces this one repeats the flush as soon as it can. */
        if (!dispatch_group_is_due(group))
            group->tick = group->flush ? dispatcher->now : timer_deadline(&group->timer);
        timer_disarm(&dispatcher->timers, &group->timer);
        if (group->flush)
            retire_flush(dispatcher, group, out);
        dispatch_group_set_state(group, GROUP_RETIRED);
    }

    ASSERT(dispatcher->timers.queue.count == 0);

    /* A new stamp invalidates all route cache entries, which point to these groups (D4). */
    dispatcher->stamp = (uint32_t)alert_store_stamp(dispatcher->alerts);
    dispatcher->due = (struct due_groups){ .queues = dispatcher->due.queues };
    dispatcher->groups_count = 0;
    dispatcher->version++;
}

/* Frees the route cache and clears the pointers to it, because the slots outlive the dispatcher. */
static void free_route_cache(struct dispatch *dispatcher)
{
    struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(dispatcher->alerts, &i)) != NULL;)
        dispatch_route_cache_clear(slot);
    for (size_t i = 0; i < dispatcher->route_cache_chunks; i++)
        mem_free(dispatcher->route_cache[i]);
    mem_free(dispatcher->route_cache);
}

void dispatch_free(struct dispatch *dispatcher)
{
    if (!dispatcher)
        return;

    struct notify_out out;
    notify_out_init(&out);
    retire_groups(dispatcher, &out);
    abandon_detached_flushes(dispatcher, &out);
    while (dispatcher->retired_count)
        dispatch_group_free_retired(dispatcher, dispatcher->retired[--dispatcher->retired_count]);
    announcer_free(dispatcher->announcer, &out);
    notify_out_deinit(&out);

    notifier_free(dispatcher->notifier);
    alert_store_free(dispatcher->announced);
    free_next_config(dispatcher);
    free_config_state(dispatcher);
    while (dispatcher->old_inhibitors_count)
        inhibitor_free(dispatcher->old_inhibitors[--dispatcher->old_inhibitors_count]);

    alert_budget_set_ranking(alert_store_budget(dispatcher->alerts), NULL, NULL);
    free_route_cache(dispatcher);
    silencer_free(dispatcher->silencer);
    free_restored(dispatcher);
    dispatch_view_release(dispatcher->views.latest);
    timer_heap_deinit(&dispatcher->timers);
    mem_free(dispatcher->groups);
    mem_free(dispatcher->retired);

    arena_deinit(&dispatcher->scratch);
    buf_deinit(&dispatcher->text);
    buf_deinit(&dispatcher->timer_records);
    metric_stats_deinit(dispatch_metrics, dispatch_metrics_count,
                        &dispatcher->stats); /* Both metric tables have the same fields. */
    mem_free(dispatcher);
}

struct dispatch_stats *dispatch_stats(struct dispatch *dispatcher)
{
    return &dispatcher->stats;
}

struct notifier *dispatch_notifier(struct dispatch *dispatcher)
{
    return dispatcher->notifier;
}

struct notify_stats *dispatch_notify_stats(struct dispatch *dispatcher)
{
    return notifier_stats(dispatcher->notifier);
}

struct inhibit_stats *dispatch_inhibit_stats(struct dispatch *dispatcher)
{
    return &dispatcher->inhibit_stats;
}

/* ---- Events ---- */

static void on_config(struct dispatch *dispatcher, const struct dispatch_config *config)
{
    free_next_config(dispatcher);
    dispatcher->next.config = *config;
    route_tree_retain(config->routes);
    notify_receivers_retain(config->receivers);
    dispatcher->next.router = router_new(config->routes);

    /* Matching in advance helps only if groups are flushed meanwhile. */
    dispatcher->next.matched_count =
        dispatcher->phase == PHASE_RUNNING ? alert_store_slots(dispatcher->alerts) : 0;
    dispatcher->next.matched =
        mem_alloc_array(dispatcher->next.matched_count, sizeof *dispatcher->next.matched);
}

/* Replaces the active configuration with the next one, whose references it takes over. */
static void activate_config(struct dispatch *dispatcher, struct notify_out *out)
{
    dispatcher->reloaded_only_metrics =
        dispatcher->options.is_combined && dispatcher->config.routes &&
        dispatcher->config.delivery_hash == dispatcher->next.config.delivery_hash;
    retire_groups(dispatcher, out);
    free_config_state(dispatcher);

    dispatcher->config = dispatcher->next.config;
    dispatcher->router = dispatcher->next.router;
    dispatcher->next.router = NULL;
    silence_store_set_intervals(dispatcher->silences, dispatcher->config.intervals);

    size_t routes_count = route_tree_count_all(dispatcher->config.routes);
    dispatcher->inhibitor =
        inhibitor_new(dispatcher->config.rules, dispatcher->config.rules_count, dispatcher->alerts);
    gauge_set(&dispatcher->inhibit_stats.rules, (double)dispatcher->config.rules_count);
    dispatcher->by_route = mem_alloc_array(routes_count, sizeof *dispatcher->by_route);
    dispatcher->due.queues = mem_alloc_array(2 * routes_count, sizeof *dispatcher->due.queues);

    OBSERVE(dispatcher, configured, &dispatcher->config, dispatcher->inhibitor);
    set_phase(dispatcher, PHASE_LOADING);
    dispatcher->load_cursor = 0;
    dispatcher->unrouted_count = 0;
    notifier_configure(dispatcher->notifier, dispatcher->config.receivers);
    if (dispatcher->options.announces)
        announcer_configure(dispatcher->announcer, dispatcher->wall, dispatcher->config.receivers,
                            out);
}

/* Applies an incoming alert to the store and sets alert->slot. */
static enum alert_change store_alert(struct dispatch *dispatcher, struct dispatch_alert *alert,
                                     bool from_peer)
{
    if (from_peer)
        return alert_store_merge(dispatcher->alerts, dispatcher->wall, alert->update,
                                 ALERT_FROM_PEER, &alert->slot);
    return alert_store_put(dispatcher->alerts, dispatcher->wall, alert->spec, &alert->slot);
}

static void prefetch_alerts(const struct dispatch *dispatcher, const struct dispatch_alert *alerts,
                            size_t count, bool from_peer)
{
    fingerprint fps[ALERT_PREFETCH_COUNT];
    count = min_size(count, ARRAY_LEN(fps));
    for (size_t i = 0; i < count; i++)
        fps[i] = from_peer ? alerts[i].update->fp : alerts[i].spec->fp;
    alert_store_prefetch(dispatcher->alerts, fps, count);
}

/* Passes a stored alert to the inhibitor and adds it to its groups. */
static void route_alert(struct dispatch *dispatcher, struct alert_slot *slot,
                        enum alert_origin origin, enum alert_change change)
{
    inhibitor_put(dispatcher->inhibitor, slot);
    dispatch_group_route(dispatcher, slot, origin, change);
    if (change != ALERT_RESENT && change != ALERT_EDITED)
        OBSERVE(dispatcher, alert_routed, slot);
}

/* Returns the cost of routing and inhibition so far under the active configuration. */
static uint64_t routing_steps(const struct dispatch *dispatcher)
{
    return dispatcher->phase == PHASE_IDLE
               ? 0
               : router_steps(dispatcher->router) + inhibitor_steps(dispatcher->inhibitor);
}

/* Passes a stored alert to the inhibitor, and leaves its groups to unrouted_slice(). */
static void defer_routing(struct dispatch *dispatcher, struct alert_slot *slot)
{
    inhibitor_put(dispatcher->inhibitor, slot);
    if (dispatcher->unrouted_count == 0 || slot->index < dispatcher->unrouted_cursor)
        dispatcher->unrouted_cursor = slot->index;
    dispatcher->unrouted_count++;
}

/* Stores the alerts of an event and routes them (D2). Once the event has used its budget for
 * matching, the alerts without cached routes are left to later steps. */
static void on_alerts(struct dispatch *dispatcher, struct dispatch_alert *alerts, size_t count,
                      bool from_peer, struct notify_out *out)
{
    struct stopwatch watch = stopwatch_start();
    dispatcher->rank_steps = 0;
    uint64_t steps_end =
        routing_steps(dispatcher) + (dispatcher->unrouted_count ? SLICE_STEPS : EVENT_STEPS);
    for (size_t i = 0; i < count; i++) {
        if (i % ALERT_PREFETCH_COUNT == 0)
            prefetch_alerts(dispatcher, alerts + i, count - i, from_peer);
        dispatch_update_budget(dispatcher);
        alerts[i].change = store_alert(dispatcher, &alerts[i], from_peer);
        if (alerts[i].change == ALERT_REJECTED)
            notify_out_add(out, NOTIFY_NOTICE)->notice =
                (struct notify_notice){ .kind = NOTIFY_NOTICE_ALERT_REJECTED,
                                        .err = STR("alert limit reached") };

        if (alerts[i].change == ALERT_NEW)
            events_alert_created(dispatcher->options.events, dispatcher->wall,
                                 alerts[i].slot->value, alerts[i].slot->ends_at);

        /* A peer can end the incident without changing the alert. */
        if (from_peer && alerts[i].slot && alerts[i].change == ALERT_IGNORED)
            OBSERVE(dispatcher, incident_changed, alerts[i].slot, /*has_new_groups=*/false);
        if (!alerts[i].slot || alerts[i].change == ALERT_IGNORED ||
            dispatcher->phase == PHASE_IDLE || dispatcher->phase == PHASE_STOPPED)
            continue;

        if (routing_steps(dispatcher) < steps_end ||
            dispatch_route_cache_get(dispatcher, alerts[i].slot))
            route_alert(dispatcher, alerts[i].slot, from_peer ? ALERT_FROM_PEER : ALERT_FROM_SENDER,
                        alerts[i].change);
        else
            defer_routing(dispatcher, alerts[i].slot);
    }

    if (count == 0 || dispatcher->phase == PHASE_IDLE)
        return;
    counter_add(&dispatcher->stats.writes_dispatcher, count);
    counter_add(&dispatcher->stats.writes_inhibitor, count);

    /* The batch is timed as a whole, so each alert is observed with the average. */
    double seconds = stopwatch_seconds(watch) / (double)count;
    for (size_t i = 0; i < count; i++)
        histogram_observe(&dispatcher->stats.processing, seconds);
}

static void on_stop(struct dispatch *dispatcher, struct notify_out *out)
{
    /* The first DISPATCH_STOP lets attempts in flight finish, and the second cancels them. */
    if (dispatcher->phase == PHASE_STOPPED)
        notifier_cancel_all(dispatcher->notifier, out);

    abandon_detached_flushes(dispatcher, out);
    dispatch_departed_reset(dispatcher, out);
    announcer_configure(dispatcher->announcer, dispatcher->wall, /*receivers=*/NULL, out);

    /* The groups are kept for the final snapshot. One that was being flushed becomes due, so that
     * the next process flushes it at once. */
    for (size_t i = 0; i < dispatcher->groups_count; i++) {
        struct group *group = dispatcher->groups[i];
        if (!group->flush)
            continue;
        notifier_abandon(dispatcher->notifier, dispatch_group_take_flush(group), out);
        if (!dispatch_group_is_due(group))
            dispatch_group_make_due(dispatcher, group, dispatcher->now);
    }

    free_next_config(dispatcher);
    dispatcher->unrouted_count = 0;
    if (dispatcher->phase != PHASE_IDLE)
        set_phase(dispatcher, PHASE_STOPPED);
}

static void set_hold(struct dispatch *dispatcher, bool hold)
{
    dispatcher->held = hold && dispatcher->phase != PHASE_STOPPED;
    notifier_hold(dispatcher->notifier, dispatcher->now, dispatcher->held);
}

static void on_event(struct dispatch *dispatcher, const struct dispatch_event *event,
                     struct notify_out *out)
{
    switch (event->kind) {
    case DISPATCH_TIMER:
        break;
    case DISPATCH_PAUSED:
        alert_store_resumed(dispatcher->alerts, wire_time_from_ms(event->paused_at),
                            dispatcher->wall);
        notifier_resumed(dispatcher->notifier, dispatcher->wall);
        set_hold(dispatcher, event->hold);
        break;
    case DISPATCH_HOLD:
        set_hold(dispatcher, event->hold);
        break;
    case DISPATCH_CONFIG:
        if (dispatcher->phase != PHASE_STOPPED)
            on_config(dispatcher, event->config);
        break;
    case DISPATCH_ALERTS:
    case DISPATCH_PEER_ALERTS:
        on_alerts(dispatcher, event->alerts, event->alerts_count,
                  event->kind == DISPATCH_PEER_ALERTS, out);
        break;
    case DISPATCH_PEERS:
        dispatcher->settled = event->settled;
        dispatcher->has_peers = event->members->n > 1;
        notifier_set_peers(dispatcher->notifier, dispatcher->now, event->members, event->settled);
        break;
    case DISPATCH_RESULT:
        notifier_result(dispatcher->notifier, dispatcher->now, dispatcher->wall, event->result,
                        out);
        break;
    case DISPATCH_STATUS:
        notifier_receive_status(dispatcher->notifier, dispatcher->wall, event->status);
        break;
    case DISPATCH_LOW_MEMORY:
        dispatch_view_release(dispatcher->views.latest);
        dispatcher->views.latest = NULL;
        break;
    case DISPATCH_STOP:
        on_stop(dispatcher, out);
        break;
    }
    OBSERVE(dispatcher, event_applied, event);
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
static bool retire_slice(struct dispatch *dispatcher)
{
    if (dispatcher->retired_count == 0 && dispatcher->old_inhibitors_count == 0)
        return false;

    if (dispatcher->retired_count == 0 &&
        !inhibitor_retire(dispatcher->old_inhibitors[dispatcher->old_inhibitors_count - 1], SLICE))
        dispatcher->old_inhibitors_count--;
    for (size_t work = 0; dispatcher->retired_count && work < SLICE;) {
        struct group *group = dispatcher->retired[--dispatcher->retired_count];
        work += GROUP_COST + group->members.count;
        dispatch_group_free_retired(dispatcher, group);
    }

    sort_free_memory();
    return true;
}

/* Matches a slice of the stored alerts against the next configuration (D5). Returns true if more
 * remain. */
static bool prepare_slice(struct dispatch *dispatcher)
{
    struct next_config *next = &dispatcher->next;
    uint64_t steps_end = router_steps(next->router) + SLICE_STEPS;
    for (uint64_t visits = 0; next->cursor < next->matched_count; next->cursor++, visits++) {
        if (router_steps(next->router) + visits * VISIT_STEPS >= steps_end)
            return true;
        const struct alert_slot *slot = alert_store_at(dispatcher->alerts, next->cursor);
        if (!slot)
            continue;

        arena_reset(&dispatcher->scratch);
        next->matched[next->cursor] = (struct matched_routes){
            slot->fp, router_match(next->router, alert_labels(slot->value, &dispatcher->scratch))
        };
    }
    return false;
}

/* Routes a slice of the alerts that defer_routing() has left. */
static void unrouted_slice(struct dispatch *dispatcher)
{
    uint64_t steps_end = routing_steps(dispatcher) + SLICE_STEPS;
    for (uint64_t visits = 0; routing_steps(dispatcher) + visits * VISIT_STEPS < steps_end;
         visits++) {
        struct alert_slot *slot =
            alert_store_next(dispatcher->alerts, &dispatcher->unrouted_cursor);
        if (!slot) {
            dispatcher->unrouted_count = 0;
            return;
        }
        if (dispatch_route_cache_get(dispatcher, slot))
            continue;

        dispatch_group_route(dispatcher, slot, ALERT_FROM_DISK, ALERT_RESENT);
        OBSERVE(dispatcher, alert_routed, slot);
        dispatcher->unrouted_count--;
        if (dispatcher->unrouted_count == 0)
            return;
    }
}

/* Routes a slice of the stored alerts, and enters PHASE_RUNNING after the last one. */
static void load_slice(struct dispatch *dispatcher, struct notify_out *out)
{
    /* Retired groups must have saved their timers for the groups that are created here. */
    ASSERT(dispatcher->retired_count == 0);
    uint64_t steps_end = routing_steps(dispatcher) + SLICE_STEPS;
    for (size_t i = 0; i < LOAD_SLICE && routing_steps(dispatcher) < steps_end; i++) {
        struct alert_slot *slot = alert_store_next(dispatcher->alerts, &dispatcher->load_cursor);
        if (!slot) {
            set_phase(dispatcher, PHASE_RUNNING);
            free_next_config(dispatcher);
            free_restored(dispatcher);
            attach_flushes(dispatcher, out);
            dispatcher->departures.is_searching = true;
            if (dispatcher->options.observer.loaded)
                dispatcher->options.observer.loaded(dispatcher->options.observer.arg);
            return;
        }
        route_alert(dispatcher, slot, ALERT_FROM_DISK, ALERT_RESENT);
    }
}

bool dispatch_is_active(const struct dispatch *dispatcher)
{
    return dispatcher->phase == PHASE_RUNNING && dispatcher->settled && !dispatcher->held &&
           !mono_before(dispatcher->now, dispatcher->start_at);
}

static bool has_due_groups(const struct dispatch *dispatcher)
{
    return dispatcher->due.first_flushes.first || dispatcher->due.later_flushes.first;
}

static bool pipeline_has_room(const struct dispatch *dispatcher)
{
    const size_t limit = dispatcher->due.first_flushes.first ? BACKLOG_MAX : LATER_BACKLOG_MAX;
    return notifier_backlog(dispatcher->notifier) < limit;
}

/* Queues the groups whose timers have expired, and starts a slice of the queued flushes. */
static void flush_slice(struct dispatch *dispatcher, struct notify_out *out)
{
    ASSERT(dispatcher->retired_count == 0 && dispatcher->old_inhibitors_count == 0); /* D1 */

    /* timer_pop() preserves the deadline, which is the scheduled flush time. */
    for (size_t i = 0; i < SLICE; i++) {
        struct timer_entry *expired = timer_pop(&dispatcher->timers, dispatcher->now);
        if (!expired)
            break;

        /* A new alert must not wait for a delivery that Alertmanager would not make. The next flush
         * takes over the resolutions. */
        struct group *group = container_of(expired, struct group, timer);
        if (group->flush && group->fired_since_flush && notify_flush_is_additional(group->flush))
            notifier_abandon(dispatcher->notifier, dispatch_group_take_flush(group), out);
        dispatch_group_make_due(dispatcher, group, timer_deadline(expired));
    }

    if (pipeline_has_room(dispatcher))
        dispatch_departed_step(dispatcher);

    size_t work = 0;
    while (work < SLICE && pipeline_has_room(dispatcher)) {
        struct group *group = dispatch_group_pop_due(dispatcher);
        if (!group)
            break;
        work += GROUP_COST + group->members.count;
        dispatch_group_start_flush(dispatcher, group);
    }
}

static void collect_finished_flushes(struct dispatch *dispatcher)
{
    if (dispatcher->detached_flushes.count > 0) /* No flush has a group yet. */
        return;

    struct notify_flush *flush;
    while ((flush = notifier_done(dispatcher->notifier)) != NULL) {
        void *owner = notify_flush_owner(flush);
        ASSERT(owner); /* Abandoned flushes never enter the done list. */
        size_t members_count;
        (void)notify_flush_alerts(flush, &members_count);
        if (notify_flush_is_announcement(flush))
            announcer_flush_done(dispatcher->announcer, flush);
        else if (members_count > 0)
            dispatch_group_flush_done(dispatcher, owner, flush);
        else
            dispatch_departed_flush_done(dispatcher, /*group=*/NULL, flush);
        notify_flush_free(dispatcher->notifier, flush);
    }
}

/* Returns true if peers should wait for this replica. That includes a reload and a hold, which are
 * short. Peers that did not wait would overlap with its first attempts. */
static bool is_ready_to_send(const struct dispatch *dispatcher)
{
    const bool is_configured =
        dispatcher->phase == PHASE_LOADING || dispatcher->phase == PHASE_RUNNING;
    return is_configured && dispatcher->settled &&
           !mono_before(dispatcher->now, dispatcher->start_at);
}

/* Returns true if an event leaves the slices to the timer step that is already due (D3). */
static bool skips_slices(const struct dispatch *dispatcher, const struct dispatch_event *event)
{
    /* Every event helps to route alerts, because those cannot be notified until then. */
    const bool is_routing = !dispatch_loaded(dispatcher) || dispatcher->unrouted_count > 0;
    const bool has_backlog = dispatch_deadline(dispatcher).ms == 0;
    if (!has_backlog || is_routing)
        return false;

    /* No timer runs between the events of a large post, which could thus starve the flushes. */
    if (event->kind == DISPATCH_ALERTS)
        return event->alerts_count < DISPATCH_ALERTS_MAX;
    return event->kind == DISPATCH_PEER_ALERTS || event->kind == DISPATCH_RESULT ||
           event->kind == DISPATCH_STATUS;
}

static bool flushes_new_alert(struct timer_entry *timer)
{
    return container_of(timer, struct group, timer)->fired_since_flush;
}

/* Does one slice of each task (D3). */
static void run_slices(struct dispatch *dispatcher, struct notify_out *out)
{
    /* A reload advances in this order: match the alerts against the next configuration, activate
     * it, free the old groups and build the new ones. */
    if (dispatcher->next.router && !prepare_slice(dispatcher))
        activate_config(dispatcher, out);
    if (!retire_slice(dispatcher) && dispatcher->phase == PHASE_LOADING)
        load_slice(dispatcher, out);
    else if (dispatcher->phase == PHASE_RUNNING && dispatcher->unrouted_count)
        unrouted_slice(dispatcher);
    if (dispatch_is_active(dispatcher)) {
        flush_slice(dispatcher, out);
        announcer_step(dispatcher->announcer, dispatcher->now, dispatcher->wall);
    }

    if (timer_any(&dispatcher->timers, notifier_lookahead(dispatcher->notifier, dispatcher->now),
                  flushes_new_alert))
        notifier_expect_alert(dispatcher->notifier);
    notifier_set_ready(dispatcher->notifier, is_ready_to_send(dispatcher));
    notifier_step(dispatcher->notifier, dispatcher->now, dispatcher->wall, SLICE, out);
    collect_finished_flushes(dispatcher);
    silencer_step(dispatcher->silencer, SLICE);
}

void dispatch_step(struct dispatch *dispatcher, mono_ms now, struct wire_time wall,
                   const struct dispatch_event *event, struct notify_out *out)
{
    const bool is_brief = event && skips_slices(dispatcher, event);
    dispatcher->now = now;
    dispatcher->wall = wall;
    OBSERVE(dispatcher, step_begins, now, wall);

    if (event)
        on_event(dispatcher, event, out);
    if (is_brief) {
        /* Peers still need the status in time, and a result may have finished a flush. */
        notifier_step(dispatcher->notifier, now, wall, /*budget=*/0, out);
        collect_finished_flushes(dispatcher);
    } else {
        run_slices(dispatcher, out);
    }
    OBSERVE(dispatcher, step_ends, is_brief);
    dispatch_view_drop_outdated(dispatcher);
    dispatch_update_budget(dispatcher);
}

mono_ms dispatch_next_dedup_time(const struct dispatch *dispatcher)
{
    return notifier_next_dedup_time(dispatcher->notifier);
}

mono_ms dispatch_deadline(const struct dispatch *dispatcher)
{
    bool may_flush = dispatcher->phase == PHASE_RUNNING && dispatcher->settled && !dispatcher->held;
    if (dispatcher->phase == PHASE_LOADING || dispatcher->next.router ||
        dispatcher->unrouted_count || silencer_pending(dispatcher->silencer) ||
        (has_due_groups(dispatcher) && may_flush) ||
        (dispatcher->departures.is_searching && dispatch_is_active(dispatcher)))
        return (mono_ms){ 0 };

    const mono_ms at = notifier_deadline(dispatcher->notifier);
    if (!may_flush)
        return at; /* Only an event can allow flushing. */
    if (mono_before(dispatcher->now, dispatcher->start_at))
        return mono_min(at, dispatcher->start_at);
    return mono_min(
        mono_min(at, announcer_deadline(dispatcher->announcer)),
        mono_min(timer_next(&dispatcher->timers), timer_next(&dispatcher->departures.timers)));
}

int64_t dispatch_clock_lead_ms(const struct dispatch *dispatcher)
{
    return notifier_clock_lead_ms(dispatcher->notifier);
}

int64_t dispatch_clock_lag_ms(const struct dispatch *dispatcher)
{
    return notifier_clock_lag_ms(dispatcher->notifier);
}

bool dispatch_loaded(const struct dispatch *dispatcher)
{
    return dispatcher->phase == PHASE_RUNNING && !dispatcher->next.router;
}

bool dispatch_prepare_view(struct dispatch *dispatcher, struct wire_time now, uint32_t *cursor)
{
    uint64_t steps_end = silencer_steps(dispatcher->silencer) + SLICE_STEPS;
    struct alert_slot *slot;
    while (silencer_steps(dispatcher->silencer) < steps_end) {
        const uint32_t before = *cursor;
        slot = alert_store_next(dispatcher->alerts, cursor);
        if (!slot)
            return false;
        if (silencer_has_cached(slot) && !silencer_pending(dispatcher->silencer))
            continue;

        /* The query only fills the alert's cache. An unfinished one continues with the same
         * alert. */
        if (silencer_query(dispatcher->silencer, now, slot, /*ids=*/NULL, /*ids_max=*/0) ==
            SILENCER_UNFINISHED)
            *cursor = before;
    }
    return true;
}

bool dispatch_would_inhibit(struct dispatch *dispatcher, struct wire_time now, struct labels labels,
                            fingerprint *by)
{
    return dispatcher->inhibitor && inhibitor_query_labels(dispatcher->inhibitor, now, labels, by);
}

size_t dispatch_groups_count(const struct dispatch *dispatcher)
{
    return dispatcher->groups_count;
}

/* ---- Restart ---- */

struct buf *dispatch_timer_records(struct dispatch *dispatcher)
{
    return &dispatcher->timer_records;
}

void dispatch_restore_timer(struct dispatch *dispatcher, const struct alert_timer *timer)
{
    uint64_t id = dispatch_group_id(timer->route_id, timer->labels);

    /* A record without a time means that the group was deleted. */
    if (wire_time_is_zero(timer->due)) {
        mem_free(map64_remove(&dispatcher->timers_restored, id));
    } else {
        struct restored_timer *restored = MEM_NEW(struct restored_timer);
        *restored = (struct restored_timer){ .due = timer->due,
                                             .flushed = timer->flushed,
                                             .config = timer->config,
                                             .failing_since = timer->failing_since };
        mem_free(map64_put(&dispatcher->timers_restored, id, restored));
    }
}

bool dispatch_snapshot_timers(const struct dispatch *dispatcher, mono_ms now, struct wire_time wall,
                              size_t *cursor, size_t groups_max, struct buf *out)
{
    struct buf record = { 0 };

    for (size_t i = 0; i < groups_max && *cursor < dispatcher->groups_count; i++) {
        const struct group *group = dispatcher->groups[(*cursor)++];
        mono_ms tick = timer_deadline(&group->timer);
        if (dispatch_group_is_due(group))
            tick = group->tick;
        else if (group->flush || group->failed)
            tick = now;
        const struct alert_timer timer = { .route_id = group->route->id,
                                           .labels = group->fp,
                                           .due = wire_time_add_ms(wall, tick.ms - now.ms),
                                           .flushed = group->flushed,
                                           .config = dispatcher->config.hash,
                                           .failing_since = group->failing_since };
        buf_reset(&record);
        alert_record_write_timer(&record, &timer);
        alert_snapshot_add(out, buf_view(&record));
    }

    buf_deinit(&record);
    return *cursor < dispatcher->groups_count;
}

/* ---- Metrics ---- */

static const struct str state_names[] = {
    [ALERT_UNPROCESSED] = STR_INIT("unprocessed"),
    [ALERT_ACTIVE] = STR_INIT("active"),
    [ALERT_SUPPRESSED] = STR_INIT("suppressed"),
};

static void collect_by_group(struct dispatch *dispatcher, struct wire_time now)
{
    metric_vec_clear(dispatcher->stats.alerts);
    for (size_t i = 0; i < dispatcher->groups_count; i++) {
        ASSERT(dispatcher->groups[i]->index == i); /* G1 of group.c */
        if (dispatcher->groups[i]->route->kind != ROUTE_CONFIGURED)
            continue;

        size_t counts[ARRAY_LEN(state_names)] = { 0 };
        struct member_cursor cursor = { 0 };
        const struct alert_slot *slot;
        while ((slot = group_members_next(&dispatcher->groups[i]->members, &cursor)) != NULL)
            if (alert_slot_state(slot, now) != ALERT_RESOLVED)
                counts[slot->mark]++;

        for (size_t k = 0; k < ARRAY_LEN(state_names); k++) {
            struct str labels[] = { dispatcher->groups[i]->identity->key, state_names[k] };
            gauge_set(metric_vec_gauge(dispatcher->stats.alerts, labels), (double)counts[k]);
        }
    }
}

static void collect_extension_gauges(struct dispatch *dispatcher, struct wire_time now)
{
    const struct ack_index *acks = silencer_acks(dispatcher->silencer);
    const struct alert_slot *slot;
    size_t acknowledged = 0, stale = 0;
    for (uint32_t i = 0; (slot = alert_store_next(dispatcher->alerts, &i)) != NULL;) {
        const enum alert_state state = alert_slot_state(slot, now);
        if (state == ALERT_STALE)
            stale++;
        if (state != ALERT_RESOLVED && ack_index_find_slot(acks, slot, now))
            acknowledged++;
    }
    gauge_set(&dispatcher->stats.stale, (double)stale);
    gauge_set(&dispatcher->stats.acknowledged, (double)acknowledged);
}

void dispatch_collect(struct dispatch *dispatcher, struct wire_time now)
{
    gauge_set(&dispatcher->stats.groups, (double)dispatcher->groups_count);
    collect_extension_gauges(dispatcher, now);

    if (dispatcher->phase == PHASE_IDLE)
        return;
    if (dispatcher->options.group_keys_in_metrics) {
        collect_by_group(dispatcher, now);
        return;
    }

    size_t counts[ARRAY_LEN(state_names)] = { 0 };
    const struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(dispatcher->alerts, &i)) != NULL;) {
        const struct route_cache_entry *cached = dispatch_route_cache_get(dispatcher, slot);
        if (cached && cached->groups && alert_slot_state(slot, now) != ALERT_RESOLVED)
            counts[slot->mark]++;
    }

    for (size_t k = 0; k < ARRAY_LEN(state_names); k++)
        gauge_set(metric_vec_gauge(dispatcher->stats.alerts, &state_names[k]), (double)counts[k]);
}

void dispatch_check(const struct dispatch *dispatcher)
{
    bool any_queued = false;
    for (size_t i = 0; i < dispatcher->groups_count; i++) {
        const struct group *group = dispatcher->groups[i];
        const bool is_flushing =
            group->state == GROUP_FLUSHING || group->state == GROUP_FLUSHING_DUE;
        any_queued |= group->state == GROUP_QUEUED;

        /* G1, G3, G4 and G6 of group.c. */
        ASSERT(group->index == i && group->state != GROUP_RETIRED);
        ASSERT(is_flushing ? notify_flush_owner(group->flush) == group : !group->flush);
        ASSERT(group->members.count > 0);
        ASSERT(dispatch_group_is_due(group) || timer_is_armed(&group->timer));

        ASSERT(group->state != GROUP_DUE || dispatcher->phase == PHASE_STOPPED);
        ASSERT(group->state == GROUP_WAITING || dispatcher->phase != PHASE_LOADING); /* D1 */
    }
    ASSERT(any_queued == has_due_groups(dispatcher));
    notifier_check(dispatcher->notifier);
}
