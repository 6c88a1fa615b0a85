/* The life cycle of the metrics process. lifecycle.h has the state diagram.
 *
 * The next process starts only after the previous one has exited, so two processes never have the
 * TSDB open at once. */
#include "server/supervisor/supervisor_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/pb.h"
#include "io/os/clock_io.h"
#include "server/runtime/gossip_options.h"

#include <unistd.h>

#define HEARTBEAT_OVERDUE_MS (HEARTBEAT_INTERVAL_MS * 3 / 2)
#define FIRST_MEASUREMENT_MS 5
#define DRAIN_MS             15000
#define SETTLE_MS_MAX        (24 * 3600 * 1000)

static const struct metric_desc metrics[] = {
    METRIC(GAUGE, struct supervisor_stats, up, "tocsin_metrics_process_up",
           "1 while the process that scrapes, stores and evaluates rules is ready, 0 while it is "
           "down or starting."),
    METRIC(GAUGE, struct supervisor_stats, memory_bytes, "tocsin_metrics_process_memory_bytes",
           "Anonymous memory of the metrics process, or 0 while it is down."),
    METRIC_VEC(COUNTER, struct supervisor_stats, failures, "tocsin_metrics_process_failures_total",
               "Times that the metrics process ended unexpectedly or could not be started.",
               "reason"),
};

/* ---- calls from the main thread ---- */

void supervisor_call(struct supervisor *supervisor, void (*run)(void *arg))
{
    supervisor->main_request.call = (struct loop_call){ .run = run, .arg = supervisor };
    loop_post(supervisor->loop, &supervisor->main_request.call);
    while (sem_wait(&supervisor->main_request.resumed) != 0)
        continue;
}

void supervisor_resume_main(struct supervisor *supervisor)
{
    sem_post(&supervisor->main_request.resumed);
}

/* ---- states ---- */

static void publish_state(struct supervisor *supervisor, enum child_state state)
{
    enum metrics_process_state shown = METRICS_PROCESS_DOWN;
    if (child_is_ready(state))
        shown = METRICS_PROCESS_READY;
    else if (state == CHILD_STARTING)
        shown = METRICS_PROCESS_STARTING;

    mutex_lock(&supervisor->status_lock);
    if (child_is_ready(state) != child_is_ready(supervisor->child.state))
        supervisor->status.since = loop_now(supervisor->loop);
    supervisor->status.state = shown;
    if (shown == METRICS_PROCESS_DOWN)
        buf_deinit(&supervisor->conditions);
    mutex_unlock(&supervisor->status_lock);

    gauge_set(&supervisor->stats.up, child_is_ready(state));
}

/* Makes every change to the state of the child.
 *
 * The first evaluations after a start or a stall may find nothing only because the samples have a
 * gap. Each publication therefore says whether the child has settled (alert/rule_groups.h). */
static void handle_child_event(struct supervisor *supervisor, enum child_event event)
{
    const enum child_state previous = supervisor->child.state;
    const enum child_state state = child_next_state(previous, event);
    if (state == previous)
        return;
    publish_state(supervisor, state);
    supervisor->child.state = state;

    if (state == CHILD_OVERDUE || state == CHILD_EXITING)
        supervisor->run++;
    if (state == CHILD_SETTLING)
        loop_timer_in(supervisor->loop, &supervisor->settle_timer, supervisor->child.settle_ms);
    else
        loop_timer_stop(supervisor->loop, &supervisor->settle_timer);

    /* No further publication may follow, so report the change to the alert thread now. */
    if (state == CHILD_SETTLED || previous == CHILD_SETTLED)
        relay_groups(supervisor);
}

static void heartbeat_overdue(void *arg)
{
    handle_child_event(arg, CHILD_ON_OVERDUE_TIMER);
}

static void child_settled(void *arg)
{
    handle_child_event(arg, CHILD_ON_SETTLE_TIMER);
}

static void advance_phase(struct supervisor *supervisor, enum supervisor_phase phase)
{
    ASSERT(phase > supervisor->phase);
    supervisor->phase = phase;
}

static void check_invariants(const struct supervisor *supervisor)
{
    const enum child_state state = supervisor->child.state;
    ASSERT((state == CHILD_NONE) == (supervisor->child.process == NULL));
    ASSERT((state == CHILD_SETTLING) == timer_is_armed(&supervisor->settle_timer.entry));
    ASSERT(state == CHILD_NONE || !timer_is_armed(&supervisor->restart_timer.entry));
    ASSERT(child_is_ready(state) || !supervisor->reloads.sent.is_reload);
}

struct supervisor_status supervisor_status(struct supervisor *supervisor, struct arena *a)
{
    mutex_lock(&supervisor->status_lock);
    struct supervisor_status status = supervisor->status;
    const struct str conditions = arena_str(a, buf_view(&supervisor->conditions));
    status.last_failure = arena_str(a, buf_view(&supervisor->last_failure));
    mutex_unlock(&supervisor->status_lock);

    status.conditions = protocol_conditions_read(a, conditions);
    return status;
}

/* ---- the wait at startup ---- */

static void report_startup(void *arg)
{
    struct supervisor *supervisor = arg;
    supervisor->startup.is_report_posted = false;
    supervisor->options.report_startup(supervisor->options.arg, supervisor->startup.wait);
}

struct startup_state supervisor_child_state(const struct supervisor *supervisor)
{
    return (struct startup_state){ .metrics_ready = child_is_ready(supervisor->child.state),
                                   .metrics_failed = supervisor->startup.child_failed,
                                   .is_copying = supervisor->child.is_copying,
                                   .invalid_files = supervisor->child.invalid_files,
                                   .missing_files = supervisor->child.missing_files };
}

/* Reports to the main thread why the server still waits, or that it has started. */
static void check_startup(struct supervisor *supervisor)
{
    if (supervisor->phase != SUPERVISOR_STARTING)
        return;

    const mono_ms now = loop_now(supervisor->loop);
    struct startup_state state = supervisor_child_state(supervisor);
    const size_t faults = policy_startup_faults(&state);
    state.waited_ms = now.ms - supervisor->startup.serving_since.ms;
    state.has_peers = gossip_options_have_peers(supervisor->options.process->options);
    state.peer_ready = mono_before(now, supervisor->startup.peer_ready_until);
    state.shard_ready = mono_before(now, supervisor->startup.shard_ready_until);
    for (size_t fewer = 0; fewer < faults; fewer++)
        state.shard_has_fewer_faults |=
            mono_before(now, supervisor->startup.shard_faults_until[fewer]);

    /* The repaired files may differ in their alerting sections too. */
    if (faults < supervisor->startup.faults && policy_startup_lacks_rules(supervisor->startup.wait))
        reload_request(supervisor->options.process->reload, /*request=*/NULL);
    supervisor->startup.faults = faults;

    supervisor->startup.wait = policy_startup_wait(&state);
    if (supervisor->startup.wait == STARTUP_COMPLETE) {
        if (!state.metrics_ready)
            log_warn("The metrics process is not ready yet, reporting readiness for alerting only");
        advance_phase(supervisor, SUPERVISOR_SERVING);
    } else {
        relay_ask_peers(supervisor);
    }

    if (!atomic_exchange(&supervisor->startup.is_report_posted, true))
        loop_post(supervisor->options.process->loop, &supervisor->startup.report_call);
}

/* ---- the end of a process ---- */

/* Counts a failure and schedules the next start. */
static void record_failure(struct supervisor *supervisor, enum child_end reason,
                           const struct err *detail)
{
    mutex_lock(&supervisor->status_lock);
    const uint32_t failures =
        policy_count_failure(supervisor->status.failures, supervisor->child.ready_ms);
    supervisor->status.failures = failures;
    supervisor->status.failures_total++;
    buf_reset(&supervisor->last_failure);
    buf_str(&supervisor->last_failure, err_text(detail));
    mutex_unlock(&supervisor->status_lock);

    const int64_t delay_ms = policy_restart_delay_ms(failures);
    log_error("The metrics process failed and will be restarted; alerting continues",
              LOG_ERR(detail), LOG_INT("consecutive_failures", failures),
              LOG_DUR("restart_in", delay_ms));
    counter_add(metric_vec_counter(supervisor->stats.failures, &child_end_names[reason]), 1);
    supervisor->startup.child_failed = true;
    loop_timer_in(supervisor->loop, &supervisor->restart_timer, delay_ms);
}

/* During shutdown, stops using the Alertmanager component and ends the main thread's wait in
 * supervisor_drain(). Otherwise it does nothing. */
static void detach(void *arg)
{
    struct supervisor *supervisor = arg;
    if (supervisor->phase != SUPERVISOR_DRAINING)
        return;
    advance_phase(supervisor, SUPERVISOR_DETACHED);
    loop_timer_stop(supervisor->loop, &supervisor->drain_timer);
    supervisor_resume_main(supervisor);
}

/* Schedules a restart, unless the server is shutting down. */
static void child_exited(void *arg, const struct child_exit *exit)
{
    struct supervisor *supervisor = arg;
    if (supervisor->phase < SUPERVISOR_DRAINING &&
        !runtime_is_quitting(supervisor->options.runtime)) {
        record_failure(supervisor, exit->reason, &exit->detail);
    } else if (exit->status != 0 && supervisor->child.stop_requested) {
        log_error("The metrics process failed during shutdown", LOG_ERR(&exit->detail));
        runtime_fail(supervisor->options.runtime);
    }

    handle_child_event(supervisor, CHILD_ON_EXITED);
    supervisor->child = (struct child){ 0 };
    gauge_set(&supervisor->stats.memory_bytes, 0);
    memory_set_other_demand(supervisor->options.process->memory, (struct memory_demand){ 0 });
    if (supervisor->phase == SUPERVISOR_AWAITING_EXIT)
        supervisor_resume_main(supervisor);
}

/* Disconnects everything from the child. */
static void child_exiting(void *arg)
{
    struct supervisor *supervisor = arg;
    struct child *child = &supervisor->child;
    if (child_is_ready(child->state))
        child->ready_ms = loop_now(supervisor->loop).ms - supervisor->status.since.ms;
    handle_child_event(supervisor, CHILD_ON_EXITING);

    http_forwarder_set_socket(supervisor->relay.forwarder, -1);
    mutex_lock(&supervisor->merge_lock);
    metrics_merge_retire(&supervisor->merge);
    mutex_unlock(&supervisor->merge_lock);

    reloads_child_lost(supervisor);
    detach(supervisor);
}

/* ---- messages ---- */

void supervisor_send(struct supervisor *supervisor, enum message_type type, struct str payload)
{
    if (supervisor->child.state != CHILD_NONE && supervisor->child.state != CHILD_EXITING)
        channel_send(supervisor->child.channel, (uint8_t)type, payload);
}

static void child_ready(struct supervisor *supervisor, struct str message)
{
    struct pb_field fields[READY_FIELDS];
    (void)pb_last_fields(message, fields, ARRAY_LEN(fields));
    const uint64_t settle_ms = pb_u64(&fields[READY_FIELD_SETTLE_MS]);

    log_info("The metrics process is ready");
    supervisor->child.settle_ms = (int64_t)min_u64(settle_ms, SETTLE_MS_MAX);
    handle_child_event(supervisor, CHILD_ON_READY);
    loop_timer_in(supervisor->loop, &supervisor->overdue_timer, HEARTBEAT_OVERDUE_MS);
    reloads_child_ready(supervisor, fields[READY_FIELD_FILES].bytes);
    check_startup(supervisor);
}

/* Handles a message from the child. Any message shows that the child is alive. */
static void receive(void *arg, uint8_t type, struct str payload)
{
    struct supervisor *supervisor = arg;
    struct child *child = &supervisor->child;
    child->liveness.silent = 0;

    /* The alerts that a dying process has already sent are still valid. */
    if (type == MESSAGE_ALERTS) {
        relay_alerts(supervisor, payload);
    } else if (child->state == CHILD_EXITING) {
        return;
    } else if (type == MESSAGE_HEARTBEAT) {
        /* The payload names a thread that makes no progress, and is empty if there is none. */
        child->liveness.stalled = payload.n ? child->liveness.stalled + 1 : 0;
        if (!child->liveness.stalled) {
            handle_child_event(supervisor, CHILD_ON_HEARTBEAT);
            loop_timer_in(supervisor->loop, &supervisor->overdue_timer, HEARTBEAT_OVERDUE_MS);
        }
    } else if (type == MESSAGE_DEMAND) {
        (void)child_measure_memory(child->process); /* Both figures must be from the same time. */
        memory_set_other_demand(supervisor->options.process->memory, protocol_demand_read(payload));
    } else if (type == MESSAGE_GOSSIP) {
        relay_gossip_from_child(supervisor, payload);
    } else if (type == MESSAGE_GROUPS) {
        buf_reset(&supervisor->groups);
        buf_str(&supervisor->groups, payload);
        child->has_groups = true;
        relay_groups(supervisor);
    } else if (type == MESSAGE_RULES) {
        relay_rules(supervisor, payload);
    } else if (type == MESSAGE_STATUS) {
        mutex_lock(&supervisor->status_lock);
        buf_deinit(&supervisor->conditions);
        buf_str(&supervisor->conditions, payload);
        mutex_unlock(&supervisor->status_lock);
    } else if (type == MESSAGE_READY && child->state == CHILD_STARTING) {
        child_ready(supervisor, payload);
    } else if (type == MESSAGE_READINESS) {
        struct pb_field fields[READINESS_FIELDS];
        (void)pb_last_fields(payload, fields, ARRAY_LEN(fields));
        child->is_copying = pb_bool(&fields[READINESS_FIELD_COPYING]);
        child->invalid_files = (size_t)pb_u64(&fields[READINESS_FIELD_INVALID_FILES]);
        child->missing_files = (size_t)pb_u64(&fields[READINESS_FIELD_MISSING_FILES]);
    } else if (type == MESSAGE_LOADED) {
        reloads_child_loaded(supervisor, payload);
    } else if (type == MESSAGE_DRAINED) {
        detach(supervisor);
    }
}

/* ---- monitoring ---- */

static void tick(void *arg)
{
    struct supervisor *supervisor = arg;
    struct liveness *liveness = &supervisor->child.liveness;
    check_invariants(supervisor);
    check_startup(supervisor);
    relay_cluster_state(supervisor);

    /* Only the side effect is needed: when memory is too short for queries, the check makes this
     * process return its freed memory to the system, which the child cannot do for it. */
    (void)memory_check(supervisor->options.process->memory, MEMORY_QUERIES, children_memory_bytes(),
                       /*more_bytes=*/0);

    /* Heartbeats cannot arrive without a child, or while the channel is not read. */
    if (supervisor->child.process && !relay_is_paused(supervisor))
        liveness->silent++;
    if (supervisor->child.process && policy_is_hung(liveness))
        child_kill(supervisor->child.process, CHILD_END_HANG, "killed because %s",
                   liveness->stalled > liveness->silent ? "a thread made no progress"
                                                        : "it sent no heartbeat");
}

/* Lets the child's memory policy count the other processes. */
static void report_memory_use(struct supervisor *supervisor, uint64_t child_bytes)
{
    enum { STEP_BYTES = 256 << 10 };
    struct memory_policy *memory = supervisor->options.process->memory;
    struct buf demand = { 0 };
    if (protocol_demand_update(memory, &supervisor->child.reported_demand, &demand))
        supervisor_send(supervisor, MESSAGE_DEMAND, buf_view(&demand));
    buf_deinit(&demand);

    const uint64_t used_bytes = memory_get_usage(memory).used_bytes;
    const uint64_t own_bytes = used_bytes - min_u64(child_bytes, used_bytes);
    const uint64_t limit_bytes = memory_limit_bytes(memory);

    /* The child gets a message only when the use crosses a multiple of STEP_BYTES, or the limit
     * changes. */
    if (own_bytes / STEP_BYTES == supervisor->child.reported_bytes / STEP_BYTES &&
        limit_bytes == supervisor->child.reported_limit_bytes)
        return;

    struct buf message = { 0 };
    pb_write_u64(&message, MEMORY_FIELD_BYTES, own_bytes);
    pb_write_u64(&message, MEMORY_FIELD_LIMIT, limit_bytes);
    supervisor_send(supervisor, MESSAGE_MEMORY, buf_view(&message));
    supervisor->child.reported_bytes = own_bytes;
    supervisor->child.reported_limit_bytes = limit_bytes;
    buf_deinit(&message);
}

/* Measures the child, and kills it if the whole server approaches the limit. */
static void check_memory(void *arg)
{
    struct supervisor *supervisor = arg;
    const uint64_t limit_bytes = atomic_load(supervisor->options.memory_limit_bytes);
    const uint64_t stop_bytes = memory_threshold_bytes(MEMORY_METRICS_PROCESS, limit_bytes);
    struct child_process *process = supervisor->child.process;
    const uint64_t child_bytes = process ? child_measure_memory(process) : 0;
    uint64_t used_bytes = children_memory_bytes() + process_meter_read(&supervisor->own_meter);

    /* The allocator may still hold what this process freed after a burst of requests. Every new
     * metrics process would be killed for that memory unless it is returned first. */
    if (used_bytes >= stop_bytes && child_bytes) {
        mem_trim();
        used_bytes = children_memory_bytes() + process_meter_read(&supervisor->own_meter);
    }
    report_memory_use(supervisor, child_bytes);
    gauge_set(&supervisor->stats.memory_bytes, (double)child_bytes);
    if (used_bytes >= stop_bytes && child_bytes)
        child_kill(process, CHILD_END_MEMORY,
                   "killed because it used %llu bytes of memory and the server %llu, which is "
                   "close to the limit",
                   (unsigned long long)child_bytes, (unsigned long long)used_bytes);

    loop_timer_in(supervisor->loop, &supervisor->memory_timer,
                  supervisor->child.state == CHILD_NONE
                      ? HEARTBEAT_INTERVAL_MS
                      : policy_memory_check_ms(used_bytes, stop_bytes));
}

/* ---- starting a process ---- */

/* Starts a child and sends it the configuration. A failure schedules another attempt. */
static void spawn(void *arg)
{
    struct supervisor *supervisor = arg;
    struct child *child = &supervisor->child;
    struct err err = { 0 };
    ASSERT(child->state == CHILD_NONE);
    const struct child_options options = { .loop = supervisor->loop,
                                           .kind = CHILD_KIND_METRICS,
                                           .memory = supervisor->options.process->memory,
                                           .message_bytes_max = MESSAGE_BYTES_MAX,
                                           .receive = receive,
                                           .exiting = child_exiting,
                                           .exited = child_exited,
                                           .arg = supervisor };
    child->process = child_start(&options, &err);
    if (!child->process) {
        record_failure(supervisor, CHILD_END_EXIT, &err);
        return;
    }

    child->channel = child_channel(child->process);
    handle_child_event(supervisor, CHILD_ON_SPAWNED);
    http_forwarder_set_socket(supervisor->relay.forwarder, child_connections_fd(child->process));
    report_memory_use(supervisor, /*child_bytes=*/0);
    reloads_start_child(supervisor);
    relay_cluster_state(supervisor);
    loop_timer_in(supervisor->loop, &supervisor->memory_timer, FIRST_MEASUREMENT_MS);
}

void supervisor_skip_back_off(struct supervisor *supervisor)
{
    if (timer_is_armed(&supervisor->restart_timer.entry))
        loop_timer_in(supervisor->loop, &supervisor->restart_timer, 0);
}

/* ---- the life cycle of the supervisor ---- */

bool supervisor_start(const struct supervisor_options *options, struct supervisor **out,
                      struct err *err)
{
    struct supervisor *supervisor = MEM_NEW(struct supervisor);
    *out = supervisor;
    supervisor->options = *options;
    supervisor->loop = loop_new_timed("supervisor");
    supervisor->relay.forwarder = http_forwarder_new(supervisor->loop);
    supervisor->own_meter = process_meter_open(0);
    supervisor->status.since = clock_mono();
    sem_init(&supervisor->main_request.resumed, 0, 0);
    mutex_init(&supervisor->status_lock);
    mutex_init(&supervisor->merge_lock);

    supervisor->tick_timer = (struct loop_timer){ .fire = tick, .arg = supervisor };
    supervisor->memory_timer = (struct loop_timer){ .fire = check_memory, .arg = supervisor };
    supervisor->restart_timer = (struct loop_timer){ .fire = spawn, .arg = supervisor };
    supervisor->settle_timer = (struct loop_timer){ .fire = child_settled, .arg = supervisor };
    supervisor->overdue_timer = (struct loop_timer){ .fire = heartbeat_overdue, .arg = supervisor };
    supervisor->drain_timer = (struct loop_timer){ .fire = detach, .arg = supervisor };
    supervisor->startup.report_call =
        (struct loop_call){ .run = report_startup, .arg = supervisor };

    metric_stats_init(metrics, ARRAY_LEN(metrics), &supervisor->stats);

    /* Create the counter of each reason, so that it is exported from the start. */
    for (size_t i = 0; i < CHILD_ENDS; i++)
        metric_vec_counter(supervisor->stats.failures, &child_end_names[i]);
    metric_registry_add(options->process->registry, metrics, ARRAY_LEN(metrics), &supervisor->stats,
                        NULL, NULL);

    relay_init(supervisor);
    reloads_init(supervisor);
    return loop_thread_start(&supervisor->thread, "supervisor", supervisor->loop, err);
}

static void begin_serving(void *arg)
{
    struct supervisor *supervisor = arg;
    supervisor->startup.serving_since = loop_now(supervisor->loop);
    loop_timer_every(supervisor->loop, &supervisor->tick_timer, HEARTBEAT_INTERVAL_MS);
    spawn(supervisor);
    supervisor_resume_main(supervisor);
}

void supervisor_serve(struct supervisor *supervisor)
{
    supervisor_call(supervisor, begin_serving);
}

static void begin_stopping(void *arg)
{
    struct supervisor *supervisor = arg;
    advance_phase(supervisor, SUPERVISOR_DRAINING);
    loop_timer_stop(supervisor->loop, &supervisor->restart_timer);
    if (child_is_ready(supervisor->child.state)) {
        supervisor->child.stop_requested = true;
        supervisor_send(supervisor, MESSAGE_STOP, STR_EMPTY);
        loop_timer_in(supervisor->loop, &supervisor->drain_timer, DRAIN_MS);
        return;
    }

    /* A process that is still replaying the WAL has accepted no data, so it need not finish. */
    if (supervisor->child.process)
        child_kill(supervisor->child.process, CHILD_END_EXIT, "the server is shutting down");
    detach(supervisor);
}

void supervisor_drain(struct supervisor *supervisor)
{
    if (supervisor->thread.thread.started)
        supervisor_call(supervisor, begin_stopping);
}

static void await_exit(void *arg)
{
    struct supervisor *supervisor = arg;
    if (supervisor->child.state == CHILD_NONE)
        supervisor_resume_main(supervisor);
    else
        advance_phase(supervisor, SUPERVISOR_AWAITING_EXIT);
}

void supervisor_free(struct supervisor *supervisor)
{
    if (supervisor->thread.thread.started)
        supervisor_call(supervisor, await_exit);
    loop_thread_stop(&supervisor->thread);

    http_forwarder_free(supervisor->relay.forwarder);
    loop_free(supervisor->loop);
    process_meter_close(&supervisor->own_meter);

    struct buf *buffers[] = { &supervisor->last_failure, &supervisor->groups,
                              &supervisor->conditions };
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
        buf_deinit(buffers[i]);
    reloads_deinit(supervisor);
    metrics_merge_deinit(&supervisor->merge);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &supervisor->stats);
    mutex_deinit(&supervisor->merge_lock);
    mutex_deinit(&supervisor->status_lock);
    sem_destroy(&supervisor->main_request.resumed);
    mem_free(supervisor);
}
