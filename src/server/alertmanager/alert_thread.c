/* The event loop of the alert thread. Each incoming message becomes an event for the replica, and
 * the replica's effects are performed immediately: messages to other threads, disk jobs, API
 * responses and log lines.
 *
 * Each loop iteration that processed an event ends in end_iteration(), which sends REPLICA_FLUSH
 * and arms the timer for the replica's next deadline.
 *
 * docs/developers/internals/admission.md describes the order of work. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/minmax.h"
#include "base/stopwatch.h"
#include "base/version.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "server/alertmanager/ack_links.h"
#include "server/alertmanager/compiled_config.h"
#include "server/alertmanager/crash_loop.h"
#include "server/alertmanager/event_recorder.h"
#include "server/alertmanager/file_modes.h"
#include "server/alertmanager/gossip_thread.h"
#include "server/alertmanager/send_thread.h"
#include "server/alertmanager/shadow_thread.h"

#include <unistd.h>

#define INBOX_MAX 65536

/* The longest that shutdown waits for the disk. Kubernetes kills the process after 30 seconds. */
#define LAST_SNAPSHOT_MS 20000

/* The disk space for silences on a full disk. It holds a few thousand changes. */
#define RESERVE_BYTES (1 << 20)

/* While the inbox has messages, it gets this many slices for each one of the replica's own work. A
 * duration would mostly elapse while a thread with a CPU quota is not running. */
#define INBOX_SLICES 5

static const double wait_bounds[] = { 0.001, 0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10 };
static struct histogram wait_seconds;
METRIC_GLOBAL(HISTOGRAM, wait_seconds, "tocsin_alert_thread_wait_seconds",
              "Time that a request, a message from a peer or the result of a notification attempt "
              "waited for the alert thread.",
              .bounds = wait_bounds, .bounds_count = ARRAY_LEN(wait_bounds));

enum message_kind { MESSAGE_REQUEST, MESSAGE_EVENT, MESSAGE_CONFIG, MESSAGE_CALL, MESSAGE_STOP };
struct alert_message {
    struct mailbox_message envelope;
    enum message_kind kind;
    struct stopwatch waiting;
    bool in_arena; /* The message lives in the request's arena and must not be freed. */
    struct api_op *request;
    struct replica_event event; /* The message owns event.message until it is delivered. */
    struct notify_result result;
    struct arena arena; /* Holds the strings of result. */
    void (*applied)(void *arg);
    void (*run)(struct alert_thread *t, void *arg);
    void *arg;
};

static void message_free(struct alert_message *message)
{
    if (!message || message->in_arena)
        return;
    replica_message_free(message->event.message);
    arena_deinit(&message->arena);
    mem_free(message);
}

struct engine_time alert_thread_now(struct alert_thread *thread)
{
    return (struct engine_time){ loop_now(thread->loop), clock_wall() };
}

/* ---- effects ---- */

/* Logs an event of the notification pipeline. */
static void log_notice(const struct notify_notice *notice)
{
    switch (notice->kind) {
    case NOTIFY_NOTICE_FLUSH_FAILED:
    case NOTIFY_NOTICE_FLUSH_CANCELLED:
        LOG_AT(notice->kind == NOTIFY_NOTICE_FLUSH_FAILED ? LOG_ERROR : LOG_DEBUG,
               "Notify for alerts failed", LOG_STR("component", STR("dispatcher")),
               LOG_STR("receiver", notice->receiver), LOG_INT("num_alerts", notice->alerts),
               LOG_STR("aggrGroup", notice->group_key), LOG_STR("err", notice->err));
        return;
    case NOTIFY_NOTICE_RETRY:
        log_warn("Notify attempt failed, will retry later", LOG_STR("component", STR("dispatcher")),
                 LOG_STR("receiver", notice->receiver), LOG_STR("integration", notice->integration),
                 LOG_STR("aggrGroup", notice->group_key), LOG_INT("attempts", notice->attempts),
                 LOG_STR("err", notice->logged_err));
        return;
    /* These notices are only for the history. */
    case NOTIFY_NOTICE_DELIVERY_FAILED:
    case NOTIFY_NOTICE_RETRIED:
        return;
    case NOTIFY_NOTICE_RECOVERED:
    case NOTIFY_NOTICE_SENT:
        LOG_AT(notice->kind == NOTIFY_NOTICE_SENT ? LOG_DEBUG : LOG_INFO, "Notify success",
               LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", notice->receiver),
               LOG_STR("integration", notice->integration), LOG_STR("aggrGroup", notice->group_key),
               LOG_INT("attempts", notice->attempts), LOG_F64("duration", notice->seconds));
        return;
    case NOTIFY_NOTICE_FLUSHING:
        log_debug("flushing", LOG_STR("component", STR("dispatcher")),
                  LOG_STR("aggrGroup", notice->group_key), LOG_INT("num_alerts", notice->alerts));
        return;
    case NOTIFY_NOTICE_STALLED:
        log_warn("Notification attempt is taking much longer than usual",
                 LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", notice->receiver),
                 LOG_STR("integration", notice->integration),
                 LOG_STR("aggrGroup", notice->group_key));
        return;
    case NOTIFY_NOTICE_RESPONSIVE:
        log_info("Receiver is responding again after a stalled notification attempt",
                 LOG_STR("component", STR("dispatcher")), LOG_STR("receiver", notice->receiver),
                 LOG_STR("integration", notice->integration),
                 LOG_STR("aggrGroup", notice->group_key));
        return;
    case NOTIFY_NOTICE_ALERT_REJECTED:
        log_error("Rejected alert because a limit was reached", LOG_STR("err", notice->err));
        return;
    }
}

/* Logs a silence change for --log.silences. */
static void log_silence(const struct silence_change *change)
{
    static const char *const messages[] = { [SILENCE_CREATED] = "create silence",
                                            [SILENCE_UPDATED] = "update silence",
                                            [SILENCE_EXPIRED_NOW] = "expire silence" };
    const struct silence *silence = change->silence;
    struct buf matchers = { 0 }, starts = { 0 }, ends = { 0 };
    for (size_t i = 0; silence->sets_count && i < silence->sets[0].n; i++) {
        const struct matcher *matcher = &silence->sets[0].v[i];
        struct str op = match_op_text(matcher->op);
        buf_printf(&matchers, "%s%.*s%.*s%.*s", i ? "," : "", STR_ARG(matcher->name), STR_ARG(op),
                   STR_ARG(matcher->value));
    }

    rfc3339_write_nano(&starts, (struct wire_time){ silence->starts_at.s, 0 }, /*offset_s=*/0);
    rfc3339_write_nano(&ends, (struct wire_time){ silence->ends_at.s, 0 }, /*offset_s=*/0);

    log_info(messages[change->kind], LOG_STR("component", STR("silences")),
             LOG_STR("Id", silence->id), LOG_STR("CreatedBy", silence->created_by),
             LOG_STR("Comment", silence->comment), LOG_STR("StartsAt", buf_view(&starts)),
             LOG_STR("EndsAt", buf_view(&ends)), LOG_STR("Matchers", buf_view(&matchers)));

    buf_deinit(&matchers);
    buf_deinit(&starts);
    buf_deinit(&ends);
}

static void perform_notify(struct alert_thread *thread, struct notify_effect *effect)
{
    if (effect->kind == NOTIFY_ATTEMPT) {
        replica_note_disagreement(thread->replica, alert_thread_now(thread),
                                  effect->attempt.notification);
        ack_links_add(thread, &effect->attempt);
        send_thread_attempt(thread->send, &effect->attempt);
    } else if (effect->kind == NOTIFY_NOTICE) {
        log_notice(&effect->notice);
        if (!effect->notice.is_announcement)
            history_log_notice(thread->history, clock_wall_ms(), &effect->notice);
    } else {
        ASSERT(effect->kind == NOTIFY_CANCEL || effect->kind == NOTIFY_WITHDRAW);
        send_thread_cancel(thread->send, effect->attempt.id, effect->kind == NOTIFY_WITHDRAW);
    }
}

/* Passes an effect of the alert engine to the API, the disk thread, the history or the log. */
static void perform_engine_effect(struct alert_thread *thread, struct engine_effect *effect)
{
    switch (effect->kind) {
    case ENGINE_EFFECT_RESPONSE:
        alert_thread_respond_write(effect->request);
        break;
    case ENGINE_EFFECT_BROADCAST:
    case ENGINE_EFFECT_RELAY:
        break; /* The replica converts these to REPLICA_EFFECT_GOSSIP. */
    case ENGINE_EFFECT_DISK_JOB:
        thread->disk_message[effect->job->kind].job = effect->job;
        disk_thread_post(thread->disk, &thread->disk_message[effect->job->kind]);
        break;
    case ENGINE_EFFECT_SILENCE:
        if (thread->process->options->alerting.log_silences)
            log_silence(&effect->change);
        history_log_silence(thread->history, clock_wall_ms(), &effect->change);
        if (thread->recorder && effect->change.kind != SILENCE_EXPIRED_NOW)
            events_silence(&thread->events, clock_wall(), effect->change.silence,
                           effect->change.kind == SILENCE_UPDATED);
        break;
    case ENGINE_EFFECT_ALERT:
        history_log_alert(thread->history, clock_wall_ms(), effect->alert, effect->fires,
                          effect->ended, effect->no_data_since);
        break;
    case ENGINE_EFFECT_LOG:
        if (log_enabled(effect->level))
            log_write(effect->level, __FILE__, __LINE__, effect->text, effect->fields,
                      effect->fields_count);
        break;
    }
}

/* Logs what Alertmanager does not support when the first such peer joins. A member that announces
 * no capability of tocsin counts as an Alertmanager. */
static void update_alertmanager_peers(struct alert_thread *thread)
{
    const struct replica_view *view = replica_view(thread->replica);
    bool found = false;
    for (size_t i = 0; i < view->members_count; i++)
        if (view->members[i].capabilities == 0 && !str_eq(view->members[i].name, view->name))
            found = true;

    if (found && !thread->has_alertmanager_peers && thread->config)
        compiled_config_log_rollback_findings(thread->config);
    thread->has_alertmanager_peers = found;
}

static void perform(struct alert_thread *thread, const struct replica_effect *effect)
{
    switch (effect->kind) {
    case REPLICA_EFFECT_GOSSIP:
        gossip_thread_perform(thread->gossip, effect);
        break;
    case REPLICA_EFFECT_NOTIFY:
        perform_notify(thread, effect->notify);
        break;
    case REPLICA_EFFECT_ENGINE:
        perform_engine_effect(thread, effect->engine);
        break;
    case REPLICA_EFFECT_MEMBERS:
        history_log_members(thread->history, clock_wall_ms(), effect->members,
                            effect->display_names);
        thread->events.position = u32_from_size(effect->members->self);
        update_alertmanager_peers(thread);
        break;
    case REPLICA_EFFECT_DELIVER:
        if (str_starts(effect->key, STR(HISTORY_GOSSIP_KEY)) &&
            !alert_thread_is_in_safe_mode(thread))
            history_log_receive(thread->history, clock_wall_ms(), effect->key, effect->bytes);
        break;
    }
}

void alert_thread_step(struct alert_thread *thread, struct replica_event event)
{
    const struct replica_effects effects =
        replica_step(thread->replica, alert_thread_now(thread), &event);
    for (size_t i = 0; i < effects.n; i++)
        perform(thread, &effects.v[i]);
    history_log_save_soon(thread->history);
    if (thread->shadow)
        shadow_thread_observe(thread->shadow, thread->engine);

    if (!thread->iteration_end_due) {
        thread->iteration_end_due = true;
        loop_defer(thread->loop, &thread->iteration_end);
    }
}

static void step_tick(void *arg)
{
    struct alert_thread *thread = arg;
    thread->inbox_slices++;
    if (mailbox_count(thread->inbox) > 0 && thread->inbox_slices < INBOX_SLICES) {
        loop_timer_in(thread->loop, &thread->step_timer, 0);
        return;
    }

    alert_thread_step(thread, (struct replica_event){ .kind = REPLICA_TIMER });
    thread->inbox_slices = 0;
}

static void disk_done(void *arg, struct engine_job *job)
{
    alert_thread_step(arg, (struct replica_event){ .kind = REPLICA_DISK_DONE, .job = job });
}

/* Completes a reload once the dispatcher has routed all stored alerts. */
static void finish_reload(struct alert_thread *thread)
{
    if (!thread->applying || !dispatch_loaded(alert_engine_dispatch(thread->engine)))
        return;
    struct alert_message *message = thread->applying;
    thread->applying = NULL;
    if (message->applied)
        message->applied(message->arg);
    message_free(message);
}

static void publish_failing_receivers(struct alert_thread *thread)
{
    struct builtin_failing_receivers failing;
    if (!reporter_take_failing_receivers(alert_engine_reporter(thread->engine), &failing))
        return;
    mutex_lock(&thread->failing_lock);
    thread->failing = failing;
    mutex_unlock(&thread->failing_lock);
}

static void report_dropped_alerts(struct alert_thread *thread)
{
    const struct alert_stats *stats = alert_store_stats(alert_engine_alerts(thread->engine));
    history_log_dropped(thread->history,
                        counter_get(&stats->limited) + counter_get(&stats->over_budget));
}

/* Runs at the end of each loop iteration that processed an event. */
static void end_iteration(void *arg)
{
    struct alert_thread *thread = arg;
    alert_thread_step(thread, (struct replica_event){ .kind = REPLICA_FLUSH });

    /* The flag is cleared only now, so that the step above does not schedule this function
     * again. */
    thread->iteration_end_due = false;

    finish_reload(thread);
    publish_failing_receivers(thread);
    report_dropped_alerts(thread);
    alert_thread_respond_groups(thread, /*stopping=*/false);
    if (thread->events.lines.n)
        event_recorder_submit(thread->recorder, &thread->events.lines);

    if (replica_is_done(thread->replica))
        loop_stop(thread->loop);
    loop_timer_at(thread->loop, &thread->step_timer, replica_deadline(thread->replica));
}

/* ---- messages ---- */

/* Starts applying a configuration. One that is still being applied is superseded and counts as
 * done. */
static void configure(struct alert_thread *thread, struct alert_message *message)
{
    if (thread->applying && thread->applying->applied)
        thread->applying->applied(thread->applying->arg);
    message_free(thread->applying);
    thread->applying = message;

    /* The recorder has no outputs before the first configuration. */
    if (thread->recorder && !thread->config)
        events_startup(&thread->events, clock_wall(), STR(VERSION_OF_ALERTMANAGER),
                       STR("(tocsin)"));

    compiled_config_release(thread->config);
    thread->config = compiled_config_of(notify_receivers_retain(message->event.config->receivers));
    if (thread->has_alertmanager_peers)
        compiled_config_log_rollback_findings(thread->config);
    alert_thread_step(thread, message->event);
}

/* Exits when the final snapshot times out, because a thread that is blocked on the disk cannot be
 * joined. All changes that were confirmed without a warning are in the journal. */
static void stop_timed_out(void *arg)
{
    (void)arg;
    log_error("Timed out writing the final snapshots; the next start will replay the journal");
    log_flush();
    _exit(1);
}

static void begin_stop(struct alert_thread *thread)
{
    loop_timer_in(thread->loop, &thread->stop_timer, LAST_SNAPSHOT_MS);
    alert_thread_respond_groups(thread, /*stopping=*/true);
    alert_thread_step(thread, (struct replica_event){ .kind = REPLICA_STOP });
}

static void deliver(void *arg, struct mailbox_message *envelope)
{
    struct alert_thread *thread = arg;
    struct alert_message *message = container_of(envelope, struct alert_message, envelope);
    histogram_observe(&wait_seconds, stopwatch_seconds(message->waiting));

    switch (message->kind) {
    case MESSAGE_REQUEST:
        /* The message is in the request's arena and may be freed by this call. */
        alert_thread_handle_request(thread, message->request);
        return;
    case MESSAGE_EVENT:
        alert_thread_step(thread, message->event);
        message->event.message = NULL;
        break;
    case MESSAGE_CONFIG:
        configure(thread, message);
        return;
    case MESSAGE_CALL:
        message->run(thread, message->arg);
        break;
    case MESSAGE_STOP:
        begin_stop(thread);
        break;
    }
    message_free(message);
}

static struct alert_message *message_new(enum message_kind kind)
{
    struct alert_message *message = MEM_NEW(struct alert_message);
    message->kind = kind;
    message->waiting = stopwatch_start();
    arena_init(&message->arena, ARENA_NO_LIMIT);
    return message;
}

/* Posts a message regardless of the inbox limit, for kinds whose number is bounded elsewhere. If
 * the inbox is closed, it frees the message and returns false. */
static bool post(struct alert_thread *thread, struct alert_message *message)
{
    const bool may_wait =
        message->event.message && replica_message_may_wait(message->event.message);
    bool posted = may_wait ? mailbox_post_quietly(thread->inbox, &message->envelope)
                           : mailbox_post_response(thread->inbox, &message->envelope);
    if (!posted)
        message_free(message);
    return posted;
}

void alert_thread_submit(struct alert_thread *thread, struct api_op *op)
{
    struct alert_message *message = ARENA_NEW(op->arena, struct alert_message);
    message->kind = MESSAGE_REQUEST;
    message->waiting = stopwatch_start();
    message->in_arena = true;
    message->request = op;

    /* Alerts go to the inbox. Of the other requests, only reads have a read_cancelled callback. */
    struct mailbox *mailbox = thread->inbox;
    if (op->type != API_PUT_ALERTS)
        mailbox = op->read_cancelled ? thread->reads : thread->writes;
    if (!mailbox_post(mailbox, &message->envelope))
        alert_thread_respond_unavailable(op);
}

void alert_thread_result(struct alert_thread *thread, struct notify_result *result)
{
    struct alert_message *message = message_new(MESSAGE_EVENT);
    message->event = (struct replica_event){ .kind = REPLICA_RESULT, .result = &message->result };
    message->result = *result;
    message->result.data = NULL;

    /* Thousands of results may be queued, so avoid allocating for those without an error. */
    message->result.error = result->error.n ? arena_str(&message->arena, result->error) : STR_EMPTY;
    if (result->logged_error.n)
        message->result.logged_error = arena_str(&message->arena, result->logged_error);
    if (result->rejected_recipients.n)
        message->result.rejected_recipients =
            arena_str(&message->arena, result->rejected_recipients);
    if (result->reached_recipients.n)
        message->result.reached_recipients = arena_str(&message->arena, result->reached_recipients);

    if (result->data_count) {
        struct nflog_value *data =
            arena_alloc_array(&message->arena, result->data_count, sizeof *data);
        for (size_t i = 0; i < result->data_count; i++) {
            data[i] = result->data[i];
            data[i].key = arena_str(&message->arena, data[i].key);
            data[i].s = arena_str(&message->arena, data[i].s);
        }
        message->result.data = data;
    }

    mailbox_batch_add(&thread->results, &message->envelope);
}

void alert_thread_results_end(struct alert_thread *thread)
{
    if (mailbox_post_batch(thread->inbox, &thread->results))
        return;

    /* The inbox is closed, so the results are discarded. */
    for (struct mailbox_message *m = thread->results.newest, *next; m; m = next) {
        next = m->next;
        message_free(container_of(m, struct alert_message, envelope));
    }
    thread->results = (struct mailbox_batch){ 0 };
}

static bool post_event(struct alert_thread *thread, struct replica_event event)
{
    struct alert_message *message = message_new(MESSAGE_EVENT);
    message->event = event;
    return post(thread, message);
}

void alert_thread_post(struct alert_thread *thread, struct replica_message *message)
{
    (void)post_event(thread, (struct replica_event){ .kind = REPLICA_MESSAGE, .message = message });
}

struct replica *alert_thread_replica(const struct alert_thread *thread)
{
    return thread->replica;
}

bool alert_thread_continue_read(struct alert_thread *thread,
                                void (*run)(struct alert_thread *thread, void *arg), void *arg)
{
    struct alert_message *message = message_new(MESSAGE_CALL);
    message->run = run;
    message->arg = arg;
    const bool posted = mailbox_post_response(thread->reads, &message->envelope);
    if (!posted)
        message_free(message);
    return posted;
}

void alert_thread_configure(struct alert_thread *thread, const struct dispatch_config *config,
                            void (*done)(void *arg), void *arg)
{
    struct alert_message *message = message_new(MESSAGE_CONFIG);
    message->event = (struct replica_event){ .kind = REPLICA_CONFIG, .config = config };
    message->applied = done;
    message->arg = arg;
    (void)post(thread, message);
}

void alert_thread_report_reload(struct alert_thread *thread, bool failed, uint64_t invalid_files)
{
    (void)post_event(thread, (struct replica_event){ .kind = REPLICA_RELOADED,
                                                     .reload_failed = failed,
                                                     .invalid_files = invalid_files });
}

void alert_thread_report_rules(struct alert_thread *thread, struct replica_rules rules)
{
    (void)post_event(thread, (struct replica_event){ .kind = REPLICA_RULES, .rules = rules });
}

bool alert_thread_is_ready(struct alert_thread *thread)
{
    return post_event(thread, (struct replica_event){ .kind = REPLICA_PROBE_DISK });
}

bool alert_thread_disk_is_nearly_full(struct alert_thread *thread)
{
    return gauge_get(&thread->disk_stats.nearly_full) != 0;
}

bool alert_thread_alerts_exceed_volume(struct alert_thread *thread)
{
    return gauge_get(&alert_engine_stats(thread->engine)->alerts_memory_only) != 0;
}

bool alert_thread_disk_alert_is_due(struct alert_thread *thread)
{
    return alert_engine_disk_alert_is_due(thread->engine, clock_mono());
}

bool alert_thread_delivery_differs(struct alert_thread *thread)
{
    return replica_delivery_differs(thread->replica);
}

bool alert_thread_delivery_agrees(struct alert_thread *thread)
{
    return replica_delivery_agrees(thread->replica);
}

uint64_t alert_thread_alerts_rejected(struct alert_thread *thread)
{
    return counter_get(&alert_store_stats(alert_engine_alerts(thread->engine))->over_budget);
}

struct builtin_failing_receivers alert_thread_failing_receivers(struct alert_thread *thread)
{
    mutex_lock(&thread->failing_lock);
    const struct builtin_failing_receivers failing = thread->failing;
    mutex_unlock(&thread->failing_lock);
    return failing;
}

/* ---- safe mode ---- */

static const struct metric_desc crash_metrics[] = {
    METRIC(GAUGE, struct alert_thread, safe_mode, "tocsin_safe_mode",
           "1 while this replica exchanges no alerts with its peers because it crashed repeatedly, "
           "otherwise 0."),
    METRIC(GAUGE, struct alert_thread, clean_start, "tocsin_clean_start",
           "1 if the previous run shut down normally or there was none. 0 after a crash or a kill, "
           "or if --storage.path was unusable at startup."),
};

bool alert_thread_is_in_safe_mode(struct alert_thread *thread)
{
    return gauge_get(&thread->safe_mode) != 0;
}

static void end_safe_mode(void *arg)
{
    struct alert_thread *thread = arg;
    log_info("Safe mode has ended");
    gauge_set(&thread->safe_mode, 0);
    alert_thread_step(thread, (struct replica_event){ .kind = REPLICA_END_SAFE_MODE });
}

static void begin_safe_mode(struct alert_thread *thread, int64_t duration_ms)
{
    log_error("Starting in safe mode after repeated crashes; alerts are not exchanged with peers",
              LOG_INT("seconds", duration_ms / 1000));
    gauge_set(&thread->safe_mode, 1);
    thread->safe_mode_timer = (struct loop_timer){ .fire = end_safe_mode, .arg = thread };
    loop_timer_in(thread->loop, &thread->safe_mode_timer, duration_ms);
}

/* ---- start ---- */

/* Returns the limit for each queue of alert records, in bytes. */
static size_t alert_queue_bytes_max(const struct process *process)
{
    const size_t bytes_max = 8 << 20;
    return min_size(process->alerts_bytes_max / 8, bytes_max);
}

/* Translates the flags into the options of the replica. */
static struct replica *create_replica(struct alert_thread *thread,
                                      const struct crash_decision *crashes)
{
    const struct options *flags = thread->process->options;
    const struct features *features = &thread->process->features;
    const int64_t ns_per_ms = 1000000;
    struct alert_engine_options engine = {
        .alerts = { .per_alertname_limit = flags->alerting.alerts_per_alertname_limit,
                    .memory = thread->process->memory,
                    .bytes_max = thread->process->alerts_bytes_max,
                    .names_in_metrics = feature_on(features, FEATURE_ALERT_NAMES_IN_METRICS) },
        .silences = { .retention_ms = flags->alerting.data_retention_ns / ns_per_ms,
                      .silences_max = flags->alerting.silences_max,
                      .size_bytes_max = flags->alerting.silences_max_size_bytes,
                      .memory = thread->process->memory,
                      .mode = features_matcher_mode(features) },
        .retention_ms = flags->alerting.data_retention_ns / ns_per_ms,
        .dispatch = { .start_delay_ms = flags->alerting.dispatch_start_delay_ns / ns_per_ms,
                      .peer_timeout_ms =
                          thread->gossip ? flags->cluster.peer_timeout_ns / ns_per_ms : 0,
                      .failover_timeout_ms = flags->cluster.failover_timeout_ns / ns_per_ms,
                      .is_combined = thread->process->is_combined,
                      .announces = !options_is_shadow(flags),
                      .receiver_names_in_metrics =
                          feature_on(features, FEATURE_RECEIVER_NAME_IN_METRICS),
                      .group_keys_in_metrics = feature_on(features, FEATURE_GROUP_KEY_IN_METRICS),
                      .events = thread->recorder ? &thread->events : NULL },
        .maintenance_ms = flags->alerting.data_maintenance_interval_ns / ns_per_ms,
        .alerts_gc_ms = flags->alerting.alerts_gc_interval_ns / ns_per_ms,
        .failure_buffer_bytes_max = alert_queue_bytes_max(thread->process),
        .reserve_bytes = RESERVE_BYTES,
        .measure_free = disk_measure_free,
        .discards_stored_alerts = crashes->sets_alerts_aside,
        .clustered = thread->gossip != NULL,
        .shard = (uint16_t)flags->cluster.shard,
    };

    /* The constant only makes the two sequences differ. */
    rng_seed(&engine.dispatch.rng, thread->process->seed);
    rng_seed(&engine.rng, thread->process->seed ^ UINT64_C(0x9e3779b97f4a7c15));

    const struct replica_options options = {
        .engine = engine,
        .name = thread->gossip ? gossip_thread_name(thread->gossip) : STR_EMPTY,
        .version = STR(TOCSIN_VERSION),
        .extensions = thread->gossip && gossip_thread_has_extensions(thread->gossip),
        .hostname = thread->process->hostname,
        .sharing_disabled = !flags->cluster.share_alerts,
        .safe_mode = alert_thread_is_in_safe_mode(thread),
        .seed = thread->process->seed,
        .missing_ms = flags->cluster.reconnect_timeout_ns / ns_per_ms,
        .queue_bytes_max = alert_queue_bytes_max(thread->process),
    };
    return replica_new(&options, clock_mono());
}

/* Registers the metrics of all stores. Three feature flags select variants with one more label. */
static void register_metrics(struct alert_thread *thread)
{
    struct metric_registry *registry = thread->process->registry;
    const struct features *features = &thread->process->features;
    struct alert_store *alerts = alert_engine_alerts(thread->engine);
    struct dispatch *dispatch = alert_engine_dispatch(thread->engine);

    if (feature_on(features, FEATURE_ALERT_NAMES_IN_METRICS))
        metric_registry_add(registry, alert_metrics_named, alert_metrics_named_count,
                            alert_store_stats(alerts), NULL, NULL);
    else
        metric_registry_add(registry, alert_metrics, alert_metrics_count, alert_store_stats(alerts),
                            NULL, NULL);

    metric_registry_add(registry, silence_metrics, silence_metrics_count,
                        silence_store_stats(alert_engine_silences(thread->engine)), NULL, NULL);
    metric_registry_add(registry, nflog_metrics, nflog_metrics_count,
                        nflog_stats(alert_engine_nflog(thread->engine)), NULL, NULL);
    metric_registry_add(registry, inhibit_metrics, inhibit_metrics_count,
                        dispatch_inhibit_stats(dispatch), NULL, NULL);

    if (feature_on(features, FEATURE_GROUP_KEY_IN_METRICS))
        metric_registry_add(registry, dispatch_metrics_keyed, dispatch_metrics_keyed_count,
                            dispatch_stats(dispatch), NULL, NULL);
    else
        metric_registry_add(registry, dispatch_metrics, dispatch_metrics_count,
                            dispatch_stats(dispatch), NULL, NULL);
    if (feature_on(features, FEATURE_RECEIVER_NAME_IN_METRICS))
        metric_registry_add(registry, notify_metrics_named, notify_metrics_named_count,
                            dispatch_notify_stats(dispatch), NULL, NULL);
    else
        metric_registry_add(registry, notify_metrics, notify_metrics_count,
                            dispatch_notify_stats(dispatch), NULL, NULL);

    metric_registry_add(registry, outcome_metrics, outcome_metrics_count,
                        reporter_outcome_stats(alert_engine_reporter(thread->engine)), NULL, NULL);
    metric_registry_add(registry, alert_engine_metrics, alert_engine_metrics_count,
                        alert_engine_stats(thread->engine), NULL, NULL);
    replica_register_metrics(thread->replica, registry);
    metric_registry_add(registry, crash_metrics, ARRAY_LEN(crash_metrics), thread, NULL, NULL);
    metric_registry_add(registry, disk_metrics, disk_metrics_count, &thread->disk_stats, NULL,
                        NULL);
}

/* The thread's main function. After the loop has ended, it completes all outstanding work. */
static void run(void *arg)
{
    struct alert_thread *thread = arg;
    alert_thread_step(thread, (struct replica_event){ .kind = REPLICA_START });
    loop_run(thread->loop);

    mailbox_close(thread->reads);
    mailbox_close(thread->writes);
    /* Closing the inbox processes the messages that are still queued. */
    mailbox_close(thread->inbox);
    disk_thread_stop(thread->disk);
    crash_loop_end();
    alert_thread_step(thread, (struct replica_event){ .kind = REPLICA_CLOSE });

    if (thread->recorder) {
        events_shutdown(&thread->events, clock_wall());
        event_recorder_submit(thread->recorder, &thread->events.lines);
    }

    reporter_set_history(alert_engine_reporter(thread->engine), NULL);
    history_log_stop(thread->history);
    thread->history = NULL;
}

/* Locks the storage directory if possible, and creates the replica with the state in it. */
static bool open_replica(struct alert_thread *thread, struct str dir, struct err *err)
{
    const struct process *process = thread->process;
    struct buf owner = { 0 }; /* Identifies this process in the lock file. */
    buf_printf(&owner, "process %ld on %.*s\n", (long)getpid(),
               STR_ARG(process->hostname.n ? process->hostname : STR("this host")));
    struct storage_lock *lock = storage_lock_new(fs_posix_private(), dir, buf_view(&owner));
    lock->acquired = file_modes_restrict;
    buf_deinit(&owner);

    /* A TSDB cannot run without its directory, so such a server exits, as Prometheus does. */
    struct err lock_error = { 0 };
    const bool has_lock = disk_thread_lock(thread->disk, lock, &lock_error);
    if (lock_error.code == ERR_CONFLICT && process->is_combined) {
        storage_lock_free(lock);
        return err_set(err, ERR_CONFLICT, "%s; each process needs one of its own", lock_error.text);
    }

    const wall_ms now = clock_wall_ms();
    struct crash_decision crashes = { 0 };
    if (has_lock)
        crashes = crash_loop_begin(fs_posix_private(), dir, now);
    gauge_set(&thread->clean_start, crashes.is_clean_start);
    if (crashes.run.safe_until > now)
        begin_safe_mode(thread, crashes.run.safe_until - now);

    thread->replica = create_replica(thread, &crashes);
    thread->engine = replica_engine(thread->replica);
    replica_open(thread->replica, lock, has_lock ? NULL : &lock_error,
                 (struct engine_time){ clock_mono(), clock_wall() });
    return true;
}

/* Restores the stored state, and starts the disk, history and alert threads. */
static bool start(struct alert_thread *thread, struct err *err)
{
    const struct process *process = thread->process;
    const struct str dir = process->options->alerting.storage_path;
    thread->disk =
        disk_thread_start(thread->loop, dir, &thread->disk_stats, disk_done, thread, err);
    if (!thread->disk || !open_replica(thread, dir, err))
        return false;

    struct history_log_options history = {
        .dir = dir,
        .retention_ms = process->options->alerting.history_retention_ms,
        .bytes_max = (size_t)process->options->alerting.history_max_bytes,
        .engine = thread->engine,
        .memory = process->memory,
        .shares_alerts = process->options->cluster.share_alerts,
    };
    if (process->alerts_bytes_max)
        history.bytes_max = min_size(history.bytes_max, process->alerts_bytes_max / 4);
    thread->history = history_log_start(thread->loop, fs_posix_private(), &history, err);
    if (!thread->history)
        return false;

    if (thread->shadow)
        shadow_thread_restore_log(thread->shadow, alert_engine_nflog(thread->engine));
    register_metrics(thread);
    reporter_set_history(alert_engine_reporter(thread->engine), history_log_core(thread->history));
    if (thread->gossip)
        history_log_set_sender(thread->history, gossip_thread_send, thread->gossip);
    return thread_start(&thread->thread, "alert", run, thread, err);
}

struct alert_thread *alert_thread_start(const struct process *process, struct send_thread *send,
                                        struct gossip_thread *gossip,
                                        struct event_recorder *recorder,
                                        struct shadow_thread *shadow, struct err *err)
{
    struct alert_thread *thread = MEM_NEW(struct alert_thread);
    *thread = (struct alert_thread){
        .process = process, .send = send, .gossip = gossip, .recorder = recorder, .shadow = shadow
    };
    thread->events.instance = process->hostname;
    mutex_init(&thread->failing_lock);
    thread->loop = loop_new_monitored("alert");
    thread->inbox = mailbox_new(thread->loop, "alert", INBOX_MAX, deliver, thread);
    thread->reads = mailbox_new(thread->loop, "alert-reads", INBOX_MAX, deliver, thread);
    thread->writes = mailbox_new(thread->loop, "alert-writes", INBOX_MAX, deliver, thread);

    thread->iteration_end = (struct loop_call){ .run = end_iteration, .arg = thread };
    thread->step_timer = (struct loop_timer){ .fire = step_tick, .arg = thread };
    thread->stop_timer = (struct loop_timer){ .fire = stop_timed_out, .arg = thread };

    if (start(thread, err))
        return thread;

    history_log_stop(thread->history);
    disk_thread_stop(thread->disk);
    alert_thread_free(thread);
    return NULL;
}

void alert_thread_quiesce(struct alert_thread *thread)
{
    (void)post_event(thread, (struct replica_event){ .kind = REPLICA_QUIESCE });
}

void alert_thread_stop(struct alert_thread *thread)
{
    (void)post(thread, message_new(MESSAGE_STOP));
    thread_join(&thread->thread);
}

void alert_thread_free(struct alert_thread *thread)
{
    if (!thread)
        return;
    mailbox_free(thread->reads);
    mailbox_free(thread->writes);
    mailbox_free(thread->inbox);
    loop_free(thread->loop);
    replica_free(thread->replica);
    compiled_config_release(thread->config);

    mem_free(thread->groups_waiting);
    message_free(thread->applying);
    buf_deinit(&thread->events.lines);
    mutex_deinit(&thread->failing_lock);
    mem_free(thread);
}
