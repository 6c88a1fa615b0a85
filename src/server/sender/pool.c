/* Carries out the decisions of scheduler.h: starts and supervises the sender processes, passes
 * attempts to them, and reports their progress and the measured memory to the scheduler.
 *
 * Attempts move forward in advance(), once per loop iteration, so their messages share a write. The
 * timers run only while there is work or an additional process. */
#include "server/sender/pool.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "io/http_client/http_client.h"
#include "io/sandbox/broker.h"
#include "model/severity.h"
#include "notify/notify_io.h"
#include "server/child/child.h"
#include "server/child/metrics_merge.h"
#include "server/child/policy.h"

enum {
    TEST_TIMEOUT_MS = 10000,
    START_INTERVAL_MS = 500, /* A slot starts a process at most this often. */
    EXIT_WAIT_MS = 2000,
    STOP_POLL_MS = 10,
    QUEUED_BYTES_MAX = 512 << 10, /* Above this, nothing is added to the channel of a sender. */
    DRAIN_POLL_MS = 1,
    UNAVAILABLE_MS = 10000,     /* The retry delay after an additional process fails to start. */
    NAMED_INTEGRATIONS_MAX = 5, /* The description of a failure names at most this many. */

    /* In ticks of HEARTBEAT_INTERVAL_MS; see policy_watch_sender(). */
    HANG_TICKS = 4,
    REPEATED_HANG_TICKS = 12,
    STARTUP_HANG_TICKS = 30,
    IDLE_TICKS_MAX = 10,
};

/* An attempt, until its result is reported. */
struct job {
    struct notify_attempt attempt;
    struct test_report *report;
    struct task task;
    TAILQ_ENTRY(job) link; /* In the unsent list of its slot. */
    size_t needed_count;   /* See notify_io_needed_alerts(). */
    size_t passed_count;   /* How many of its alerts the process of its slot holds for it. */
    bool is_sent, is_cancelled;

    /* While the job waits for its receiver, the memory policy may interrupt it to free memory. */
    struct job_wait {
        int64_t elapsed_ms;
        struct client_charge charge;
        size_t charged_bytes;
        bool is_ending; /* It was shed, and its cancellation is under way. */
    } wait;
};

/*    NONE --start--> STARTING --first message--> RUNNING <--> LOADING
 *     ^                                             |
 *     '---exit, from any state---- STOPPING <--idle-'                  */
enum process_state {
    PROCESS_NONE,
    PROCESS_STARTING,
    PROCESS_RUNNING,
    PROCESS_LOADING,
    PROCESS_STOPPING
};

struct sender {
    enum process_state state;
    struct child_process *child;
    uint64_t config_ids[SENDER_CONFIGS];
    struct int_map64 alerts; /* Maps the address of an alert to the number of its jobs. */
    uint64_t initial_bytes;

    /* The most that attempts have held since its last answer to a ping. Only then does it return
     * the memory of finished attempts to the system. */
    uint64_t attempt_bytes_max;
    struct sender_watch watch;
    bool has_begun;      /* It has begun an attempt, so it was able to start. */
    uint32_t idle_ticks; /* Since the last attempt ended. */
};

struct slot {
    struct sender_pool *pool;
    enum lane lane;
    struct sender sender;
    TAILQ_HEAD(, job) unsent; /* The assigned jobs that are not in the channel yet. */
    mono_ms may_start_at;
    struct loop_timer start_timer;
};

struct pool_stats {
    struct metric_vec *failures, *failed_attempts;
    struct counter shed_attempts;
    struct gauge processes;
};

struct sender_pool {
    struct sender_pool_options options;
    struct scheduler scheduler;
    struct slot slots[LANES];
    struct map64 jobs; /* By attempt ID. */
    atomic_bool has_shed_jobs;
    size_t processes_count;
    uint64_t tests_count;
    struct arena scratch;
    struct buf message; /* For short messages. */
    struct loop_timer advance_timer, tick_timer, memory_timer;
    struct pool_stats stats;
    struct http_client_stats client_stats; /* The senders' values are added to these. */

    struct mutex lock; /* Protects the remaining fields. Rank 9. */
    struct buf metrics[LANES], retired_metrics, last_failure;
    struct buf critical_rejections, warning_rejections;
};

static const struct metric_desc metrics[] = {
    METRIC_VEC(COUNTER, struct pool_stats, failures, "tocsin_sender_failures_total",
               "Times that a delivery process ended unexpectedly or could not be started.",
               "reason"),
    METRIC_VEC(COUNTER, struct pool_stats, failed_attempts, "tocsin_sender_failed_attempts_total",
               "Notification attempts that failed because their delivery process failed.",
               "integration,receiver"),
    METRIC(COUNTER, struct pool_stats, shed_attempts, "tocsin_sender_shed_attempts_total",
           "Attempts to slow receivers that were interrupted and queued again to free memory."),
    METRIC(GAUGE, struct pool_stats, processes, "tocsin_sender_processes",
           "Running delivery processes: one, up to two more after a failure, and one for tests."),
};

/* Arms a timer, unless it is already armed. */
static void schedule(struct sender_pool *pool, struct loop_timer *timer, int64_t delay_ms)
{
    if (!timer_is_armed(&timer->entry))
        loop_timer_in(pool->options.loop, timer, delay_ms);
}

/* ---- attempts ---- */

static struct task *first_task(const struct slot *slot)
{
    return TAILQ_FIRST(&slot->pool->scheduler.processes[slot->lane].tasks);
}

static void queue_id(struct sender_pool *pool, struct sender *sender, uint8_t type, uint64_t id)
{
    buf_reset(&pool->message);
    sender_id_write(&pool->message, id);
    channel_queue(child_channel(sender->child), type, buf_view(&pool->message));
}

/* Passes the alerts of a job to its process, unless that has them. Returns false if the channel is
 * full, so that a large group is never encoded as a whole. */
static bool pass_alerts(struct sender_pool *pool, struct job *job)
{
    const struct notification *notification = job->attempt.notification;
    struct sender *sender = &pool->slots[job->task.process].sender;
    struct channel *channel = child_channel(sender->child);
    sender->idle_ticks = 0;

    for (; job->passed_count < job->needed_count; job->passed_count++) {
        if (channel_queued_bytes(channel) > QUEUED_BYTES_MAX)
            return false;
        const struct alert *alert = notification_visit(notification, job->passed_count);
        const uint64_t jobs_count = int_map64_add(&sender->alerts, (uintptr_t)alert, 1);
        if (jobs_count == 1) {
            buf_reset(&pool->message);
            arena_reset(&pool->scratch);
            sender_alert_write(&pool->message, &pool->scratch, alert);
            channel_queue(channel, SENDER_ALERT, buf_view(&pool->message));
        }
    }
    return true;
}

/* Removes a job from the scheduler and from its slot, and undoes pass_alerts(). */
static void detach_job(struct sender_pool *pool, struct job *job)
{
    struct sender *sender = &pool->slots[job->task.process].sender;
    if (job->task.stage != TASK_WAITING && !job->is_sent)
        TAILQ_REMOVE(&pool->slots[job->task.process].unsent, job, link);
    scheduler_remove(&pool->scheduler, &job->task);
    schedule(pool, &pool->advance_timer, 0);

    for (size_t i = 0; i < job->passed_count; i++) {
        const uint64_t id = (uintptr_t)job->attempt.notification->alerts[i].alert;
        const uint64_t jobs_count = int_map64_add(&sender->alerts, id, -1);
        if (jobs_count == 0)
            queue_id(pool, sender, SENDER_FORGET, id);
    }
    memory_charge(pool->options.memory, &job->wait.charge, &job->wait.charged_bytes, 0);
    job->wait = (struct job_wait){ 0 };
    job->passed_count = 0;
    job->is_sent = false;
    if (sender->alerts.table.count == 0)
        int_map64_deinit(&sender->alerts);
}

/* Reports the result, or completes the report of a test, and frees the job. */
static void finish_job(struct sender_pool *pool, struct job *job, struct notify_result *result)
{
    detach_job(pool, job);
    (void)map64_remove(&pool->jobs, job->attempt.id);

    if (job->report)
        job->report->done(job->report);
    else
        pool->options.result(pool->options.arg, result);
    notification_release(job->attempt.notification);
    notify_receivers_release(job->attempt.receivers);
    mem_free(job);
}

static void fail_job(struct sender_pool *pool, struct job *job, enum send_reason reason,
                     struct str error)
{
    /* A sender may have made the request before it failed. */
    struct notify_result result = { .attempt = job->attempt.id,
                                    .outcome = SEND_RETRY,
                                    .reason = reason,
                                    .error = error,
                                    .is_unanswered = reason == SEND_REASON_OTHER };
    if (reason == SEND_REASON_DEADLINE)
        result.cause = ERR_CAUSE_TIMEOUT;
    if (job->report)
        job->report->error = arena_str(job->report->arena, error);
    finish_job(pool, job, &result);
}

static void finish_cancelled(struct sender_pool *pool, struct job *job)
{
    fail_job(pool, job, SEND_REASON_CANCELED, STR("context canceled"));
}

/* Queues an interrupted job again, unless it is no longer wanted. */
static void repeat_job(struct sender_pool *pool, struct job *job)
{
    if (job->is_cancelled) {
        finish_cancelled(pool, job);
        return;
    }
    detach_job(pool, job);
    scheduler_add(&pool->scheduler, loop_now(pool->options.loop), &job->task);
}

/* Returns a NULL-terminated copy of the list of jobs, which the caller frees. */
static struct job **list_jobs(const struct sender_pool *pool)
{
    struct job **jobs = mem_alloc_array(pool->jobs.count + 1, sizeof(struct job *));
    for (size_t i = 0, cursor = 0; i < pool->jobs.count; i++)
        jobs[i] = map64_next(&pool->jobs, &cursor);
    return jobs;
}

void sender_pool_submit(struct sender_pool *pool, const struct notify_attempt *attempt,
                        struct test_report *report)
{
    struct job *job = MEM_NEW(struct job);
    job->attempt = *attempt;
    job->report = report;
    notification_draw_nonce(attempt->notification);
    if (report) {
        pool->tests_count++;
        job->attempt.id = UINT64_MAX - pool->tests_count; /* The pipeline counts upward. */
        job->attempt.deadline = mono_add(loop_now(pool->options.loop), TEST_TIMEOUT_MS);
    }

    const struct sender_config config = pool->options.config(attempt->receivers);
    job->task.integration = notify_io_integration_key(attempt) + config.id;
    job->task.delivery = str_hash(attempt->notification->group_key, job->task.integration);
    job->needed_count =
        report ? attempt->notification->alerts_count : notify_io_needed_alerts(attempt);
    job->task.render_bytes =
        (int64_t)notify_io_estimate_bytes(attempt->notification, job->needed_count);
    job->task.is_first = attempt->notification->reason == NOTIFY_REASON_FIRST;
    if (job->task.is_first && attempt->notification->alerts_count > 0)
        job->task.topic = str_hash(
            alert_label_value(attempt->notification->alerts[0].alert, STR("alertname")), 0);
    job->task.is_test = report != NULL;
    pool->scheduler.process_bytes = (int64_t)policy_sender_bytes(config.files.n);
    scheduler_add(&pool->scheduler, loop_now(pool->options.loop), &job->task);
    schedule(pool, &pool->advance_timer, 0);

    const void *previous = map64_put(&pool->jobs, job->attempt.id, job);
    ASSERT(!previous);
}

void sender_pool_cancel(struct sender_pool *pool, uint64_t id, enum sender_message how)
{
    struct job *job = map64_get(&pool->jobs, id);
    if (!job)
        return;
    if (!job->is_sent) {
        finish_cancelled(pool, job);
        return;
    }

    queue_id(pool, &pool->slots[job->task.process].sender, (uint8_t)how, id);
    schedule(pool, &pool->advance_timer, 0);
    job->is_cancelled = true;
}

/* ---- messages ---- */

/* Passes a job to the process of its slot, after its configuration if the process lacks that. */
static void send_job(struct sender_pool *pool, struct job *job)
{
    const struct notify_attempt *attempt = &job->attempt;
    const struct sender_config config = pool->options.config(attempt->receivers);
    struct sender *sender = &pool->slots[job->task.process].sender;
    struct buf message = { 0 };
    if (sender->config_ids[config.id % SENDER_CONFIGS] != config.id) {
        sender->config_ids[config.id % SENDER_CONFIGS] = config.id;
        sender_config_write(&message, config);
        channel_queue(child_channel(sender->child), SENDER_CONFIG, buf_view(&message));
        buf_reset(&message);
    }

    struct sender_request request = {
        .id = attempt->id,
        .config_id = config.id,
        .receiver = (size_t)(attempt->receiver - attempt->receivers->v),
        .integration = (size_t)(attempt->integration - attempt->receiver->v),
        .deadline = attempt->deadline,
        .number = attempt->number,
        .recipients = attempt->recipients,
        .notification = attempt->notification,
        .passed_count = job->passed_count,
    };
    if (job->report)
        request.purpose = job->report->preview ? SENDER_PREVIEW : SENDER_TEST;
    sender_request_write(&message, &request);
    channel_queue(child_channel(sender->child), SENDER_ATTEMPT, buf_view(&message));
    TAILQ_REMOVE(&pool->slots[job->task.process].unsent, job, link);
    job->is_sent = true;
    buf_deinit(&message);
}

/* Returns true if a notification has a firing alert that ranks above a warning. */
static bool has_urgent_alert(const struct notification *notification)
{
    for (size_t i = 0; i < notification->alerts_count; i++) {
        const struct str severity =
            alert_label_value(notification_visit(notification, i), STR("severity"));
        if (!notification->alerts[i].resolved && severity_rank(severity) < SEVERITY_WARNING)
            return true;
    }
    return false;
}

/* Keeps the rejected recipients of an email for the built-in alert. An email about that alert is
 * disregarded, or the alert would keep itself firing. Built-in alerts are grouped by name. */
static void record_rejection(struct sender_pool *pool, const struct notification *notification,
                             struct str recipients)
{
    if (str_eq(labels_get(notification->group_labels, STR("alertname")),
               STR(BUILTIN_RECIPIENT_REJECTED_NAME)))
        return;

    struct buf line = { 0 };
    buf_c(&line, "The mail server rejected ");
    utf8_append_valid(&line, recipients);
    buf_printf(&line, " for the receiver %.*s.", STR_ARG(notification->receiver));
    struct buf *rejections =
        has_urgent_alert(notification) ? &pool->critical_rejections : &pool->warning_rejections;
    mutex_lock(&pool->lock);
    builtin_add_lines(rejections, buf_view(&line));
    mutex_unlock(&pool->lock);
    buf_deinit(&line);
}

/* Handles a message about an attempt. Returns false if it is invalid. */
static bool receive_progress(struct slot *slot, uint8_t type, struct str payload)
{
    struct job *job = map64_get(&slot->pool->jobs, sender_id_read(payload));
    if (!job || !job->is_sent || job->task.process != slot->lane)
        return false;
    if (type == SENDER_PROGRESS) {
        const struct sender_progress progress = sender_progress_read(payload);
        scheduler_record_progress(&slot->pool->scheduler, &job->task, progress.stage,
                                  progress.cpu_us);
        slot->sender.has_begun = true;
        schedule(slot->pool, &slot->pool->advance_timer, 0);
        return true;
    }

    struct arena arena;
    struct notify_result result = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    const bool is_valid = job->report ? sender_report_read(payload, job->report)
                                      : sender_result_read(&arena, payload, &result);
    if (is_valid && !job->report && result.outcome == SEND_DONE)
        scheduler_record_success(&slot->pool->scheduler, &job->task);
    if (is_valid && result.rejected_recipients.n > 0)
        record_rejection(slot->pool, job->attempt.notification, result.rejected_recipients);
    if (is_valid && job->wait.is_ending && result.reason == SEND_REASON_CANCELED)
        repeat_job(slot->pool, job);
    else if (is_valid)
        finish_job(slot->pool, job, &result);
    arena_deinit(&arena);
    return is_valid;
}

/* Handles a message from a sender. Any message shows that the process is working. */
static void receive(void *arg, uint8_t type, struct str payload)
{
    struct slot *slot = arg;
    struct sender *sender = &slot->sender;
    if (sender->state == PROCESS_STOPPING)
        return;
    if (sender->state == PROCESS_STARTING) {
        sender->initial_bytes = child_measure_memory(sender->child);
        schedule(slot->pool, &slot->pool->advance_timer, 0);
    }
    sender->state = type == SENDER_LOADING ? PROCESS_LOADING : PROCESS_RUNNING;
    sender->watch.is_silent = false;

    if (type == SENDER_METRICS) {
        sender->attempt_bytes_max = (uint64_t)slot->pool->scheduler.held_bytes;
        mutex_lock(&slot->pool->lock);
        buf_reset(&slot->pool->metrics[slot->lane]);
        buf_str(&slot->pool->metrics[slot->lane], payload);
        mutex_unlock(&slot->pool->lock);
    } else if (type != SENDER_LOADING && !receive_progress(slot, type, payload)) {
        child_kill(sender->child, CHILD_END_SIGNAL, "killed because it sent an invalid message");
    }
}

/* ---- failures ---- */

static void write_integration_names(struct buf *out, const struct slot *slot)
{
    struct map64 named = { 0 };
    for (struct task *task = first_task(slot); task; task = TAILQ_NEXT(task, link)) {
        const struct notify_attempt *attempt = &container_of(task, struct job, task)->attempt;
        if (task->stage < TASK_BEGUN ||
            map64_put(&named, notify_io_integration_key(attempt), task) ||
            named.count > NAMED_INTEGRATIONS_MAX)
            continue;
        buf_printf(out, "%s%s[%u] of receiver ", out->n ? ", " : "", attempt->integration->name,
                   attempt->integration->idx);
        utf8_append_valid(out, attempt->receiver->name);
    }
    if (named.count > NAMED_INTEGRATIONS_MAX)
        buf_printf(out, " and %zu more", named.count - NAMED_INTEGRATIONS_MAX);
    map64_deinit(&named);
}

/* Logs and counts the failure of a process. */
static void report_failure(struct slot *slot, const struct child_exit *exit)
{
    struct sender_pool *pool = slot->pool;
    struct buf names = { 0 };
    write_integration_names(&names, slot);
    log_error("Sender process failed", LOG_ERR(&exit->detail),
              LOG_STR("in_progress", buf_view(&names)));
    counter_add(metric_vec_counter(pool->stats.failures, &child_end_names[exit->reason]), 1);

    if (slot->lane != LANE_TESTS) {
        mutex_lock(&pool->lock);
        buf_reset(&pool->last_failure);
        buf_printf(&pool->last_failure, "A sender process failed (%s). Attempts in progress: %s.",
                   exit->detail.text, names.n ? names.p : "none");
        mutex_unlock(&pool->lock);
    }
    buf_deinit(&names);
}

static void fail_with_process(struct sender_pool *pool, struct job *job, struct err error)
{
    const struct str labels[] = { str_c(job->attempt.integration->name),
                                  job->attempt.receiver->name };
    if (!job->report)
        counter_add(metric_vec_counter(pool->stats.failed_attempts, labels), 1);
    err_wrap(&error, "the sender process failed");
    fail_job(pool, job, SEND_REASON_OTHER, err_text(&error));
}

/* Fails or repeats the jobs of a slot whose process has ended unexpectedly or could not start. */
static void handle_failure(struct slot *slot, const struct child_exit *exit)
{
    struct sender_pool *pool = slot->pool;
    const mono_ms now = loop_now(pool->options.loop);
    report_failure(slot, exit);
    pool->scheduler.processes[slot->lane].exists = false;
    scheduler_set_memory(&pool->scheduler, memory_get_usage(pool->options.memory));
    scheduler_record_failure(&pool->scheduler, now, slot->lane);

    while (first_task(slot)) {
        struct job *job = container_of(first_task(slot), struct job, task);
        if (job->task.has_failed)
            fail_with_process(pool, job, exit->detail);
        else
            repeat_job(pool, job);
    }

    /* If the shared sender cannot start, fail the queued jobs too, so that the peers take over. */
    if (!slot->sender.has_begun && slot->lane == LANE_SHARED) {
        struct job **jobs = list_jobs(pool);
        for (size_t i = 0; jobs[i]; i++)
            if (!jobs[i]->is_sent)
                fail_with_process(pool, jobs[i], exit->detail);
        mem_free(jobs);
    } else if (!slot->sender.has_begun) {
        pool->scheduler.processes[slot->lane].unavailable_until = mono_add(now, UNAVAILABLE_MS);
    }

    const bool broker_hangs = exit->reason == CHILD_END_HANG && !child_pid(slot->sender.child);
    if (slot->lane != LANE_TESTS && (broker_has_exited() || broker_hangs)) {
        log_error("Exiting because no sender process can be started without the broker process");
        pool->options.fatal(pool->options.arg);
    } else if (slot->lane == LANE_SHARED && slot->sender.state >= PROCESS_RUNNING) {
        loop_timer_at(pool->options.loop, &slot->start_timer, slot->may_start_at);
    }
}

/* ---- processes ---- */

static void process_exited(void *arg, const struct child_exit *exit)
{
    struct slot *slot = arg;
    struct sender_pool *pool = slot->pool;
    if (slot->sender.state != PROCESS_STOPPING)
        handle_failure(slot, exit);
    else if (exit->status != 0)
        report_failure(slot, exit);

    mutex_lock(&pool->lock);
    metrics_add_cumulative(&pool->retired_metrics, buf_view(&pool->metrics[slot->lane]));
    buf_reset(&pool->metrics[slot->lane]);
    mutex_unlock(&pool->lock);

    slot->sender = (struct sender){ 0 };
    pool->processes_count--;
    gauge_set(&pool->stats.processes, (double)pool->processes_count);
    schedule(pool, &pool->advance_timer, 0);
}

static void start_process(void *arg)
{
    struct slot *slot = arg;
    struct sender_pool *pool = slot->pool;
    ASSERT(slot->sender.state == PROCESS_NONE);

    const struct child_options options = { .loop = pool->options.loop,
                                           .kind = CHILD_KIND_SENDER,
                                           .memory = pool->options.memory,
                                           .message_bytes_max = SENDER_RESPONSE_BYTES_MAX,
                                           .exit_wait_ms = EXIT_WAIT_MS,
                                           .receive = receive,
                                           .exited = process_exited,
                                           .arg = slot };
    struct child_exit failure = { .reason = CHILD_END_EXIT };
    slot->may_start_at = mono_add(loop_now(pool->options.loop), START_INTERVAL_MS);
    slot->sender.child = child_start(&options, &failure.detail);
    if (!slot->sender.child) {
        handle_failure(slot, &failure);
        return;
    }

    slot->sender.state = PROCESS_STARTING;
    pool->processes_count++;
    gauge_set(&pool->stats.processes, (double)pool->processes_count);
    schedule(pool, &pool->advance_timer, 0);
    schedule(pool, &pool->tick_timer, HEARTBEAT_INTERVAL_MS);
}

/* Asks a process without attempts to exit. */
static void stop_process(struct slot *slot)
{
    slot->pool->scheduler.processes[slot->lane].exists = false;
    slot->sender.state = PROCESS_STOPPING;
    channel_send(child_channel(slot->sender.child), SENDER_STOP, STR_EMPTY);
    schedule(slot->pool, &slot->pool->tick_timer, HEARTBEAT_INTERVAL_MS);
}

/* Called by the memory policy, on any thread, when it sheds a job. It only sets a flag for the
 * memory timer, which fires frequently while memory is short. */
static void on_job_shed(void *arg)
{
    struct sender_pool *pool = arg;
    atomic_store(&pool->has_shed_jobs, true);
}

/* Adds one tick to the time that a job has waited for its receiver, and charges the job's sheddable
 * memory to the account of its integration. */
static void charge_job(struct sender_pool *pool, struct job *job)
{
    struct job_wait *wait = &job->wait;
    if (wait->elapsed_ms == 0)
        wait->charge = (struct client_charge){ .rank = { .account = job->task.integration,
                                                         .class = CLIENT_WRITE },
                                               .shed = on_job_shed,
                                               .arg = pool };
    wait->elapsed_ms += HEARTBEAT_INTERVAL_MS;
    memory_charge(pool->options.memory, &wait->charge, &wait->charged_bytes,
                  scheduler_sheddable_bytes(&job->task, wait->elapsed_ms));
}

/* The payload of a ping that makes the sender return its free memory at once. */
#define MEMORY_IS_SHORT STR("!")

/* Cancels the jobs that were shed. The ping makes the sender return their memory to the system. */
static void interrupt_shed_jobs(struct slot *slot)
{
    for (struct task *task = first_task(slot); task; task = TAILQ_NEXT(task, link)) {
        struct job *job = container_of(task, struct job, task);
        if (!job->wait.charge.is_shed || job->wait.is_ending)
            continue;
        job->wait.is_ending = task->was_shed = true;
        queue_id(slot->pool, &slot->sender, SENDER_CANCEL, job->attempt.id);
        counter_add(&slot->pool->stats.shed_attempts, 1);
    }
    channel_queue(child_channel(slot->sender.child), SENDER_PING, MEMORY_IS_SHORT);
}

/* Measures the processes for the scheduler, and ends those that have grown too much. */
static void check_memory(struct sender_pool *pool)
{
    const bool has_shed_jobs = atomic_exchange(&pool->has_shed_jobs, false);
    for (struct slot *slot = pool->slots; slot < pool->slots + LANES; slot++) {
        struct sender *sender = &slot->sender;
        if (sender->state != PROCESS_RUNNING && sender->state != PROCESS_LOADING)
            continue;
        if (has_shed_jobs)
            interrupt_shed_jobs(slot);

        const uint64_t bytes = child_measure_memory(sender->child);
        sender->attempt_bytes_max =
            max_u64(sender->attempt_bytes_max, (uint64_t)pool->scheduler.held_bytes);
        const struct sender_footprint footprint = {
            .grown_bytes = bytes - min_u64(bytes, sender->initial_bytes),
            .process_bytes = (uint64_t)pool->scheduler.process_bytes,
            .attempt_bytes = sender->attempt_bytes_max,
        };
        if (!policy_sender_is_too_large(footprint, memory_get_usage(pool->options.memory)))
            continue;
        if (!first_task(slot))
            stop_process(slot);
        else
            child_kill(sender->child, CHILD_END_MEMORY,
                       "killed because it used %llu bytes while memory was short",
                       (unsigned long long)bytes);
    }

    const struct memory_usage usage = memory_get_usage(pool->options.memory);
    scheduler_set_memory(&pool->scheduler, usage);
    if (timer_is_armed(&pool->tick_timer.entry))
        schedule(pool, &pool->memory_timer,
                 policy_memory_check_ms(usage.used_bytes, usage.limit_bytes));
}

/* Passes the jobs that may start to their processes, and starts any process that is missing. */
static void advance(void *arg)
{
    struct sender_pool *pool = arg;
    if (pool->jobs.count > 0)
        schedule(pool, &pool->tick_timer, HEARTBEAT_INTERVAL_MS);
    if (!timer_is_armed(&pool->memory_timer.entry))
        check_memory(pool);

    struct task *task;
    while ((task = scheduler_next(&pool->scheduler, loop_now(pool->options.loop))) != NULL) {
        struct job *job = container_of(task, struct job, task);
        TAILQ_INSERT_TAIL(&pool->slots[task->process].unsent, job, link);
    }
    gauge_set(&pool->client_stats.waiting, (double)pool->scheduler.waiting_count);

    /* The shared process starts first, in case the system allows no further one. */
    const bool has_shared = pool->slots[LANE_SHARED].sender.state >= PROCESS_RUNNING;
    for (struct slot *slot = pool->slots; slot < pool->slots + LANES; slot++) {
        const bool is_needed =
            slot->lane == LANE_SHARED ? pool->jobs.count > 0 : has_shared && first_task(slot);
        if (slot->sender.state == PROCESS_NONE && is_needed)
            loop_timer_at(pool->options.loop, &slot->start_timer, slot->may_start_at);
        if (slot->sender.state == PROCESS_NONE || slot->sender.state == PROCESS_STOPPING)
            continue;

        while (!TAILQ_EMPTY(&slot->unsent) && pass_alerts(pool, TAILQ_FIRST(&slot->unsent)))
            send_job(pool, TAILQ_FIRST(&slot->unsent));
        if (!TAILQ_EMPTY(&slot->unsent))
            schedule(pool, &pool->advance_timer, DRAIN_POLL_MS);
        channel_flush(child_channel(slot->sender.child));
    }
}

/* Probes a process that owes a response, and ends one that hangs or is no longer needed. */
static void check_process(struct slot *slot)
{
    struct sender *sender = &slot->sender;
    uint32_t ticks_max = slot->lane == LANE_REPEATED ? REPEATED_HANG_TICKS : HANG_TICKS;
    if (sender->state == PROCESS_LOADING ||
        (sender->state == PROCESS_STARTING && !child_pid(sender->child)))
        ticks_max = STARTUP_HANG_TICKS;
    if (policy_watch_sender(&sender->watch, child_measure_activity(sender->child), ticks_max)) {
        child_kill(sender->child, CHILD_END_HANG, "killed because it stopped responding");
        return;
    }

    const struct memory_usage usage = memory_get_usage(slot->pool->options.memory);
    const bool is_short = usage.limit_bytes > 0 && usage.used_bytes > usage.limit_bytes / 2;
    sender->idle_ticks = first_task(slot) ? 0 : sender->idle_ticks + 1;
    if (slot->lane != LANE_SHARED && sender->idle_ticks >= IDLE_TICKS_MAX)
        stop_process(slot);
    else
        channel_send(child_channel(sender->child), SENDER_PING,
                     is_short ? MEMORY_IS_SHORT : STR_EMPTY);
}

static void tick(void *arg)
{
    struct sender_pool *pool = arg;

    /* Charge the jobs that wait for a receiver, and fail the queued jobs whose deadline has passed.
     * Those could no longer succeed, and the next flush queues new ones. */
    struct job **jobs = list_jobs(pool);
    for (size_t i = 0; jobs[i]; i++)
        if (jobs[i]->task.stage >= TASK_RENDERED)
            charge_job(pool, jobs[i]);
        else if (jobs[i]->task.stage == TASK_WAITING &&
                 mono_before(jobs[i]->attempt.deadline, loop_now(pool->options.loop)))
            fail_job(pool, jobs[i], SEND_REASON_DEADLINE, STR("context deadline exceeded"));
    mem_free(jobs);

    for (struct slot *slot = pool->slots; slot < pool->slots + LANES; slot++) {
        const struct sender *sender = &slot->sender;

        /* The shared sender is left alone once it has reported the metrics of its last attempt. */
        const bool is_at_rest = slot->lane == LANE_SHARED && sender->state == PROCESS_RUNNING &&
                                sender->idle_ticks > 0 && !sender->watch.is_silent;
        if (sender->state == PROCESS_NONE || is_at_rest)
            continue;
        check_process(slot);
        schedule(pool, &pool->tick_timer, HEARTBEAT_INTERVAL_MS);
    }
}

/* ---- the pool ---- */

struct sender_pool *sender_pool_new(const struct sender_pool_options *options)
{
    struct sender_pool *pool = MEM_NEW(struct sender_pool);
    pool->options = *options;
    mutex_init(&pool->lock);
    arena_init(&pool->scratch, ARENA_NO_LIMIT);
    pool->advance_timer = (struct loop_timer){ .fire = advance, .arg = pool };
    pool->tick_timer = (struct loop_timer){ .fire = tick, .arg = pool };
    pool->memory_timer = (struct loop_timer){ .fire = advance, .arg = pool };
    scheduler_init(&pool->scheduler, memory_get_usage(options->memory));
    for (enum lane i = 0; i < LANES; i++) {
        struct slot *slot = &pool->slots[i];
        *slot = (struct slot){ pool, i, .start_timer = { .fire = start_process, .arg = slot } };
        TAILQ_INIT(&slot->unsent);
    }

    /* These series are exported from the start, and also while no sender runs. */
    metric_stats_init(metrics, ARRAY_LEN(metrics), &pool->stats);
    for (size_t i = 0; i < CHILD_ENDS; i++)
        (void)metric_vec_counter(pool->stats.failures, &child_end_names[i]);
    notify_io_init_metrics();
    metric_registry_add(options->registry, metrics, ARRAY_LEN(metrics), &pool->stats, NULL, NULL);
    metric_registry_add(options->registry, http_client_metric_descs, http_client_metric_descs_count,
                        &pool->client_stats, NULL, NULL);

    schedule(pool, &pool->slots[LANE_SHARED].start_timer, 0);
    return pool;
}

void sender_pool_stop(struct sender_pool *pool)
{
    struct job **jobs = list_jobs(pool);
    for (size_t i = 0; jobs[i]; i++)
        finish_cancelled(pool, jobs[i]);
    mem_free(jobs);

    for (struct slot *slot = pool->slots; slot < pool->slots + LANES; slot++) {
        loop_timer_stop(pool->options.loop, &slot->start_timer);
        if (slot->sender.state != PROCESS_NONE)
            stop_process(slot);
    }
    while (pool->processes_count > 0)
        loop_run_once(pool->options.loop, STOP_POLL_MS);

    loop_timer_stop(pool->options.loop, &pool->advance_timer);
    loop_timer_stop(pool->options.loop, &pool->tick_timer);
    loop_timer_stop(pool->options.loop, &pool->memory_timer);
}

void sender_pool_free(struct sender_pool *pool)
{
    for (size_t i = 0; i < LANES; i++)
        buf_deinit(&pool->metrics[i]);
    buf_deinit(&pool->retired_metrics);
    buf_deinit(&pool->last_failure);
    buf_deinit(&pool->critical_rejections);
    buf_deinit(&pool->warning_rejections);
    buf_deinit(&pool->message);
    arena_deinit(&pool->scratch);
    mutex_deinit(&pool->lock);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &pool->stats);
    map64_deinit(&pool->jobs);
    scheduler_deinit(&pool->scheduler);
    mem_free(pool);
}

void sender_pool_add_metrics(struct sender_pool *pool, struct buf *exposition)
{
    struct buf sum = { 0 };
    mutex_lock(&pool->lock);
    buf_str(&sum, buf_view(&pool->retired_metrics));
    for (size_t i = 0; i < LANES; i++)
        metrics_add(&sum, buf_view(&pool->metrics[i]));
    mutex_unlock(&pool->lock);

    metrics_add(exposition, buf_view(&sum));
    buf_deinit(&sum);
}

/* Empties one of the buffers that the lock protects, and returns its text in the arena. */
static struct str take_text(struct sender_pool *pool, struct buf *buffer, struct arena *arena)
{
    mutex_lock(&pool->lock);
    const struct str text = arena_str(arena, buf_view(buffer));
    buf_reset(buffer);
    mutex_unlock(&pool->lock);
    return text;
}

struct str sender_pool_take_failure(struct sender_pool *pool, struct arena *arena)
{
    return take_text(pool, &pool->last_failure, arena);
}

struct builtin_rejections sender_pool_take_rejections(struct sender_pool *pool, struct arena *arena)
{
    return (
        struct builtin_rejections){ .critical = take_text(pool, &pool->critical_rejections, arena),
                                    .warning = take_text(pool, &pool->warning_rejections, arena) };
}
