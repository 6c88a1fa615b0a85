/* The life cycle of the metrics process. supervisor_int.h has the state diagram.
 *
 * The process closes its channel only by exiting. A closed channel and a kill therefore lead to the
 * same state, CHILD_EXITING, in which the supervisor polls for the exit status. The next process
 * starts only after that, so two processes never have the TSDB open at once.
 *
 * The resolved notifications of expiring rule alerts are withheld from the start of the server, after
 * a failure, and as soon as one heartbeat is overdue, because alerts can expire before a hang is
 * certain. That ends once a process has worked for long enough to send all alerts that are still
 * active. */
#include "server/supervisor/supervisor_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "io/os/clock_io.h"
#include "io/os/process_metrics.h"
#include "io/sandbox/broker.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define HEARTBEAT_OVERDUE_MS (HEARTBEAT_INTERVAL_MS * 3 / 2)
#define REAP_POLL_MS         5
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

static const char *const failure_reasons[] = { "exit", "signal", "hang", "memory" };

/* ---- calls from the main thread ---- */

void supervisor_call(struct supervisor *s, void (*run)(void *supervisor))
{
    s->main_call = (struct loop_call){ .run = run, .arg = s };
    loop_post(s->loop, &s->main_call);
    while (sem_wait(&s->main_resumed) != 0)
        continue;
}

void supervisor_resume_main(struct supervisor *s)
{
    sem_post(&s->main_resumed);
}

/* ---- status ---- */

static void set_state(struct supervisor *s, enum child_state state)
{
    const enum metrics_process_state shown = state == CHILD_READY ? METRICS_PROCESS_READY
                                             : state == CHILD_NONE || state == CHILD_EXITING
                                                 ? METRICS_PROCESS_DOWN
                                                 : METRICS_PROCESS_STARTING;
    mutex_lock(&s->status_lock);
    if ((state == CHILD_READY) != (s->child.state == CHILD_READY))
        s->status.since = loop_now(s->loop);
    s->status.state = shown;
    if (shown == METRICS_PROCESS_DOWN)
        buf_deinit(&s->conditions);
    mutex_unlock(&s->status_lock);

    s->child.state = state;
    gauge_set(&s->stats.up, state == CHILD_READY);
}

struct supervisor_status supervisor_status(struct supervisor *s, struct arena *a)
{
    mutex_lock(&s->status_lock);
    struct supervisor_status status = s->status;
    const struct str conditions = arena_str(a, buf_view(&s->conditions));
    status.last_failure = arena_str(a, buf_view(&s->last_failure));
    mutex_unlock(&s->status_lock);

    status.conditions = protocol_conditions_read(a, conditions);
    return status;
}

/* ---- the wait at startup ---- */

static void report_started(void *arg)
{
    const struct supervisor *s = arg;
    s->o.started(s->o.arg);
}

static void check_startup(struct supervisor *s)
{
    const mono_ms now = loop_now(s->loop);
    const struct startup_state state = { .waited_ms = now.ms - s->serving_since.ms,
                                         .child_ready = s->child.state == CHILD_READY,
                                         .child_failed = s->has_failed,
                                         .peer_ready = mono_before(now, s->peer_ready_until) };
    if (s->startup_over || s->stopping)
        return;
    if (policy_startup_waits(&state)) {
        relay_ask_peers(s);
        return;
    }

    if (!state.child_ready)
        log_warn("The metrics process is not ready yet, reporting readiness for alerting only");
    s->startup_over = true;
    loop_post(s->o.process->loop, &s->started_call);
}

/* ---- resolved notifications ----
 *
 * The first evaluations after a start or a stall may find nothing only because the samples have a
 * gap. Each publication therefore says whether the child has settled (alert/rule_groups.h). */

static void distrust_child(void *arg)
{
    struct supervisor *s = arg;
    const bool was_settled = s->child.is_settled;
    s->child.is_trusted = s->child.is_settled = false;
    s->run++;
    loop_timer_stop(s->loop, &s->settle_timer);

    /* No further publication may follow, so report the change to the alert thread now. */
    if (was_settled)
        relay_groups(s);
}

static void child_settled(void *arg)
{
    struct supervisor *s = arg;
    s->child.is_settled = true;
    relay_groups(s);
}

/* Records that a ready child is making progress. */
static void trust_child(struct supervisor *s)
{
    if (!s->child.is_trusted)
        loop_timer_in(s->loop, &s->settle_timer, s->child.settle_ms);
    s->child.is_trusted = true;
    loop_timer_in(s->loop, &s->overdue_timer, HEARTBEAT_OVERDUE_MS);
}

/* ---- the end of a process ---- */

/* Reads the child's announcement if it has arrived. */
static void learn_pid(struct child *c)
{
    pid_t pid;
    if (c->pid || fd_passing_receive(c->fds[CHILD_CONNECTIONS], &pid, sizeof pid, &c->statm_fd,
                                     1) != sizeof pid)
        return;
    c->pid = pid;
    log_info("Started the metrics process", LOG_INT("pid", pid));
}

/* Counts a failure and schedules the next start. */
static void record_failure(struct supervisor *s, const char *reason, const struct err *detail)
{
    mutex_lock(&s->status_lock);
    const uint32_t failures = policy_count_failure(s->status.failures, s->child.ready_ms);
    s->status.failures = failures;
    s->status.failures_total++;
    buf_reset(&s->last_failure);
    buf_str(&s->last_failure, err_text(detail));
    mutex_unlock(&s->status_lock);

    const int64_t delay_ms = policy_restart_delay_ms(failures);
    log_error("The metrics process failed and will be restarted; alerting continues",
              LOG_ERR(detail), LOG_INT("consecutive_failures", failures),
              LOG_DUR("restart_in", delay_ms));
    counter_add(metric_vec_counter(s->stats.failures, (struct str[]){ str_c(reason) }), 1);
    s->has_failed = true;
    loop_timer_in(s->loop, &s->restart_timer, delay_ms);
}

/* Describes the end of the child in *detail and returns the reason label. */
static const char *describe_exit(const struct child *c, int status, struct err *detail)
{
    if (c->kill_reason) {
        *detail = c->kill_detail;
        return c->kill_reason;
    }
    if (WIFSIGNALED(status)) {
        const char *name = sigabbrev_np(WTERMSIG(status));
        err_set(detail, ERR_UNAVAILABLE, "killed by SIG%s", name ? name : "NAL");
        return "signal";
    }

    if (c->pid)
        err_set(detail, ERR_UNAVAILABLE, "exited with code %d", WEXITSTATUS(status));
    else
        err_set(detail, ERR_UNAVAILABLE, "the broker could not create the process");
    return "exit";
}

static void close_child(struct child *c)
{
    channel_free(c->channel);
    const int fds[] = { c->fds[CHILD_CHANNEL], c->fds[CHILD_CONNECTIONS], c->statm_fd };
    for (size_t i = 0; i < ARRAY_LEN(fds); i++)
        if (fds[i] >= 0)
            close(fds[i]);
    *c = (struct child){ .fds = { -1, -1 }, .statm_fd = -1 };
}

/* Ends the main thread's wait in supervisor_drain(). */
static void detach(void *arg)
{
    struct supervisor *s = arg;
    if (!s->stopping || s->detached)
        return;
    s->detached = true;
    loop_timer_stop(s->loop, &s->drain_timer);
    supervisor_resume_main(s);
}

static void reap(void *arg)
{
    struct supervisor *s = arg;
    struct err detail = { 0 };
    int status = 0;
    if (s->child.pid && waitpid(s->child.pid, &status, WNOHANG) == 0) {
        loop_timer_in(s->loop, &s->reap_timer, REAP_POLL_MS);
        return;
    }

    const char *reason = describe_exit(&s->child, status, &detail);
    if (!s->stopping && !runtime_is_quitting(s->o.runtime)) {
        record_failure(s, reason, &detail);
    } else if (status != 0 && s->child.stop_requested) {
        log_error("The metrics process failed during shutdown", LOG_ERR(&detail));
        runtime_fail(s->o.runtime);
    }

    close_child(&s->child);
    gauge_set(&s->stats.memory_bytes, 0);
    if (s->awaits_exit)
        supervisor_resume_main(s);
}

/* Disconnects everything from the child, makes sure that it ends, and begins to wait for that. */
static void end_child(void *arg)
{
    struct supervisor *s = arg;
    struct child *c = &s->child;
    if (c->state == CHILD_NONE || c->state == CHILD_EXITING)
        return;

    /* The signal does not change the status of a process that is already exiting. */
    learn_pid(c);
    if (c->pid)
        kill(c->pid, SIGKILL);

    if (c->state == CHILD_READY)
        c->ready_ms = loop_now(s->loop).ms - s->status.since.ms;
    set_state(s, CHILD_EXITING);
    distrust_child(s);

    http_forwarder_set_socket(s->forwarder, -1);
    mutex_lock(&s->merge_lock);
    metrics_merge_retire(&s->merge);
    mutex_unlock(&s->merge_lock);

    reloads_child_lost(s);
    detach(s);
    loop_timer_in(s->loop, &s->reap_timer, 0);
}

void supervisor_kill(struct supervisor *s, const char *reason, const char *format, ...)
{
    if (s->child.state == CHILD_NONE || s->child.state == CHILD_EXITING)
        return;

    va_list args;
    va_start(args, format);
    err_vset(&s->child.kill_detail, ERR_UNAVAILABLE, format, args);
    va_end(args);
    s->child.kill_reason = reason;
    end_child(s);
}

/* ---- messages ---- */

void supervisor_send(struct supervisor *s, enum message_type type, struct str payload)
{
    if (s->child.state != CHILD_NONE && s->child.state != CHILD_EXITING)
        channel_send(s->child.channel, type, payload);
}

static void child_ready(struct supervisor *s, struct str message)
{
    struct pb_field f[3];
    (void)pb_last_fields(message, f, ARRAY_LEN(f));
    const uint64_t settle_ms = pb_u64(&f[2]);

    log_info("The metrics process is ready");
    set_state(s, CHILD_READY);
    s->child.settle_ms = settle_ms < SETTLE_MS_MAX ? (int64_t)settle_ms : SETTLE_MS_MAX;
    trust_child(s);
    reloads_child_ready(s, f[1].bytes);
    check_startup(s);
}

static void receive(void *arg, enum message_type type, struct str payload)
{
    struct supervisor *s = arg;
    struct child *c = &s->child;
    c->liveness.silent = 0;
    learn_pid(c);

    /* The alerts that a dying process has already sent are still valid. */
    if (type == MESSAGE_ALERTS) {
        relay_alerts(s, payload);
    } else if (c->state == CHILD_EXITING) {
        return;
    } else if (type == MESSAGE_HEARTBEAT) {
        c->liveness.stalled = payload.n ? c->liveness.stalled + 1 : 0;
        if (c->state == CHILD_READY && !c->liveness.stalled)
            trust_child(s);
    } else if (type == MESSAGE_GOSSIP) {
        relay_gossip_from_child(s, payload);
    } else if (type == MESSAGE_GROUPS) {
        buf_reset(&s->groups);
        buf_str(&s->groups, payload);
        c->has_groups = true;
        relay_groups(s);
    } else if (type == MESSAGE_RULES) {
        relay_rules(s, payload);
    } else if (type == MESSAGE_STATUS) {
        mutex_lock(&s->status_lock);
        buf_deinit(&s->conditions);
        buf_str(&s->conditions, payload);
        mutex_unlock(&s->status_lock);
    } else if (type == MESSAGE_READY && c->state == CHILD_STARTING) {
        child_ready(s, payload);
    } else if (type == MESSAGE_LOADED) {
        reloads_child_loaded(s, payload);
    } else if (type == MESSAGE_DRAINED) {
        detach(s);
    }
}

/* ---- monitoring ---- */

static void tick(void *arg)
{
    struct supervisor *s = arg;
    struct liveness *liveness = &s->child.liveness;
    check_startup(s);
    relay_cluster_state(s);

    /* The child cannot trim this process, so that happens here before the child would refuse work. */
    (void)memory_check(s->o.process->memory, MEMORY_QUERIES,
                       process_memory_bytes(s->child.statm_fd), 0);

    liveness->silent += !relay_is_paused(s);
    if (policy_is_hung(liveness))
        supervisor_kill(s, "hang", "killed because %s",
                        liveness->stalled > liveness->silent ? "a thread made no progress"
                                                             : "it sent no heartbeat");
}

/* Lets the memory policy of each process count the other one. */
static void exchange_memory_use(struct supervisor *s, uint64_t child_bytes)
{
    enum { STEP_BYTES = 256 << 10 };
    struct memory_policy *memory = s->o.process->memory;
    memory_set_other_process(memory, child_bytes);

    const uint64_t own_bytes = memory_get_usage(memory).used_bytes - child_bytes;
    if (own_bytes / STEP_BYTES == s->child.reported_bytes / STEP_BYTES)
        return;

    struct buf message = { 0 };
    pb_write_u64(&message, 1, own_bytes);
    supervisor_send(s, MESSAGE_MEMORY, buf_view(&message));
    s->child.reported_bytes = own_bytes;
    buf_deinit(&message);
}

static void check_memory(void *arg)
{
    struct supervisor *s = arg;
    const uint64_t stop_bytes = s->o.memory_stop_bytes;
    if (s->child.state != CHILD_NONE)
        learn_pid(&s->child);

    const uint64_t child_bytes = process_memory_bytes(s->child.statm_fd);
    uint64_t used_bytes = child_bytes + process_memory_bytes(s->own_statm_fd);

    /* The allocator may still hold what this process freed after a burst of requests. Every new
     * metrics process would be killed for that memory unless it is returned first. */
    if (used_bytes >= stop_bytes && child_bytes) {
        malloc_trim(0);
        used_bytes = child_bytes + process_memory_bytes(s->own_statm_fd);
    }
    exchange_memory_use(s, child_bytes);
    gauge_set(&s->stats.memory_bytes, (double)child_bytes);
    if (used_bytes >= stop_bytes && child_bytes)
        supervisor_kill(s, "memory",
                        "killed because it used %llu bytes of memory and the server %llu, which is "
                        "close to the limit",
                        (unsigned long long)child_bytes, (unsigned long long)used_bytes);

    loop_timer_in(s->loop, &s->memory_timer,
                  s->child.state == CHILD_NONE ? HEARTBEAT_INTERVAL_MS
                                               : policy_memory_check_ms(used_bytes, stop_bytes));
}

/* ---- starting a process ---- */

static bool request_child(struct child *c, struct err *err)
{
    static const int types[] = {
        [CHILD_CHANNEL] = SOCK_STREAM, [CHILD_CONNECTIONS] = SOCK_SEQPACKET
    };
    int child_ends[BROKER_CHILD_FDS];
    size_t n = 0;
    bool ok = true;
    while (ok && n < ARRAY_LEN(types)) {
        int ends[2];
        ok = socketpair(AF_UNIX, types[n] | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) == 0 ||
             err_errno(err, errno, "socketpair");
        if (ok) {
            c->fds[n] = ends[0];
            child_ends[n++] = ends[1];
        }
    }

    ok = ok && broker_start_child(child_ends, err);
    while (n > 0)
        close(child_ends[--n]);
    return ok;
}

static void spawn(void *arg)
{
    struct supervisor *s = arg;
    struct child *c = &s->child;
    struct err err = { 0 };
    ASSERT(c->state == CHILD_NONE);
    if (!request_child(c, &err)) {
        record_failure(s, "exit", &err);
        close_child(c);
        return;
    }

    c->channel = channel_new(&(struct channel_options){ .loop = s->loop,
                                                        .fd = c->fds[CHILD_CHANNEL],
                                                        .message_bytes_max = MESSAGE_BYTES_MAX,
                                                        .receive = receive,
                                                        .closed = end_child,
                                                        .arg = s });
    set_state(s, CHILD_STARTING);
    http_forwarder_set_socket(s->forwarder, c->fds[CHILD_CONNECTIONS]);
    c->reported_bytes = 0;
    exchange_memory_use(s, 0);
    reloads_start_child(s);
    relay_cluster_state(s);
    loop_timer_in(s->loop, &s->memory_timer, REAP_POLL_MS);
}

void supervisor_skip_back_off(struct supervisor *s)
{
    if (timer_is_armed(&s->restart_timer.entry))
        loop_timer_in(s->loop, &s->restart_timer, 0);
}

/* ---- the life cycle of the supervisor ---- */

bool supervisor_start(const struct supervisor_options *options, struct supervisor **out,
                      struct err *err)
{
    struct supervisor *s = *out = MEM_NEW(struct supervisor);
    s->o = *options;
    s->loop = loop_new_timed("supervisor");
    s->forwarder = http_forwarder_new(s->loop);
    s->child = (struct child){ .fds = { -1, -1 }, .statm_fd = -1 };
    s->own_statm_fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    s->status.since = clock_mono();
    sem_init(&s->main_resumed, 0, 0);
    mutex_init(&s->status_lock);
    mutex_init(&s->merge_lock);

    s->tick_timer = (struct loop_timer){ .fire = tick, .arg = s };
    s->memory_timer = (struct loop_timer){ .fire = check_memory, .arg = s };
    s->restart_timer = (struct loop_timer){ .fire = spawn, .arg = s };
    s->reap_timer = (struct loop_timer){ .fire = reap, .arg = s };
    s->settle_timer = (struct loop_timer){ .fire = child_settled, .arg = s };
    s->overdue_timer = (struct loop_timer){ .fire = distrust_child, .arg = s };
    s->drain_timer = (struct loop_timer){ .fire = detach, .arg = s };
    s->started_call = (struct loop_call){ .run = report_started, .arg = s };

    metric_stats_init(metrics, ARRAY_LEN(metrics), &s->stats);
    for (size_t i = 0; i < ARRAY_LEN(failure_reasons); i++)
        metric_vec_counter(s->stats.failures, (struct str[]){ str_c(failure_reasons[i]) });
    metric_registry_add(options->process->registry, metrics, ARRAY_LEN(metrics), &s->stats, NULL,
                        NULL);

    relay_init(s);
    reloads_init(s);
    return loop_thread_start(&s->thread, "supervisor", s->loop, err);
}

static void begin_serving(void *arg)
{
    struct supervisor *s = arg;
    s->serving_since = loop_now(s->loop);
    loop_timer_every(s->loop, &s->tick_timer, HEARTBEAT_INTERVAL_MS);
    spawn(s);
    supervisor_resume_main(s);
}

void supervisor_serve(struct supervisor *s)
{
    supervisor_call(s, begin_serving);
}

static void begin_stopping(void *arg)
{
    struct supervisor *s = arg;
    s->stopping = true;
    loop_timer_stop(s->loop, &s->restart_timer);
    if (s->child.state == CHILD_READY) {
        s->child.stop_requested = true;
        supervisor_send(s, MESSAGE_STOP, STR_EMPTY);
        loop_timer_in(s->loop, &s->drain_timer, DRAIN_MS);
        return;
    }

    /* A process that is still replaying the WAL has accepted no data, so it need not finish. */
    end_child(s);
    detach(s);
}

void supervisor_drain(struct supervisor *s)
{
    if (s->thread.thread.started)
        supervisor_call(s, begin_stopping);
}

static void await_exit(void *arg)
{
    struct supervisor *s = arg;
    if (s->child.state == CHILD_NONE)
        supervisor_resume_main(s);
    else
        s->awaits_exit = true;
}

void supervisor_free(struct supervisor *s)
{
    if (s->thread.thread.started)
        supervisor_call(s, await_exit);
    loop_thread_stop(&s->thread);

    http_forwarder_free(s->forwarder);
    loop_free(s->loop);
    if (s->own_statm_fd >= 0)
        close(s->own_statm_fd);

    struct buf *buffers[] = { &s->last_failure, &s->groups, &s->conditions };
    for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
        buf_deinit(buffers[i]);
    reloads_deinit(s);
    metrics_merge_deinit(&s->merge);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &s->stats);
    mutex_deinit(&s->merge_lock);
    mutex_deinit(&s->status_lock);
    sem_destroy(&s->main_resumed);
    mem_free(s);
}
