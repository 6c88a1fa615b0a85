/* The main function of a sender, which renders and sends the attempts that the main process passes
 * to it. sender/pool.h describes the other side.
 *
 * A sender has one event loop, and no state that must survive it. It loads each configuration from
 * the copy of the files that the main process accepted, so the disk cannot make that fail. It
 * ignores termination signals, which are blocked, so that it can finish its attempts while the main
 * process shuts down. */
#include "server/app_int.h"

#include "alert/schema_table.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/http_client/http_client.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"
#include "io/os/file_set.h"
#include "io/os/fs_posix.h"
#include "io/os/log_queue.h"
#include "io/os/process_metrics.h"
#include "io/os/zones.h"
#include "model/expfmt/write.h"
#include "notify/notify_io.h"
#include "server/alertmanager/compiled_config.h"
#include "server/child/child.h"
#include "server/child/file_snapshot.h"
#include "server/child/policy.h"
#include "server/sandbox.h"

#include <stdlib.h>

struct sender_process {
    const struct app *app;
    struct loop *loop;
    struct channel *channel;
    struct notify_io *io;
    struct metric_registry *registry;
    struct compiled_config *configs[SENDER_CONFIGS];
    struct map64 alerts; /* By ID. Each has one reference. */
    struct alert_schema_table schemas;
    struct arena scratch;
    struct loop_call flush_call;
    struct loop_timer trim_timer;
    bool is_flush_due;
    mono_ms sent_at;    /* The time of the last message. */
    struct buf message; /* The payload for the next call of send_message(). */
};

struct test_attempt {
    struct test_report report;
    struct arena arena;
    uint64_t id;
};

/* Writes the message at once, so that a later crash cannot lose the result of an attempt. */
static void send_message(struct sender_process *sender, enum sender_message type)
{
    channel_send(sender->channel, (uint8_t)type, buf_view(&sender->message));
    buf_reset(&sender->message);
    sender->sent_at = clock_mono();
}

static void send_metrics(struct sender_process *sender)
{
    expfmt_write(&sender->message, sender->registry);
    send_message(sender, SENDER_METRICS);
}

/* Keeps long work that advances from looking like a hang. */
static void report_progress(void *arg)
{
    struct sender_process *sender = arg;
    if (clock_mono().ms - sender->sent_at.ms >= HEARTBEAT_INTERVAL_MS)
        send_metrics(sender);
}

static void flush_progress(void *arg)
{
    struct sender_process *sender = arg;
    sender->is_flush_due = false;
    channel_flush(sender->channel);
}

/* The message is written at the end of the loop iteration, or with an earlier one. */
static void queue_progress(struct sender_process *sender, uint64_t attempt, enum task_stage stage,
                           uint32_t cpu_us)
{
    sender_progress_write(&sender->message, attempt, (struct sender_progress){ stage, cpu_us });
    channel_queue(sender->channel, SENDER_PROGRESS, buf_view(&sender->message));
    buf_reset(&sender->message);
    if (!sender->is_flush_due)
        loop_at_iteration_end(sender->loop, &sender->flush_call);
    sender->is_flush_due = true;
    report_progress(sender);
}

static void send_started(void *arg, uint64_t attempt)
{
    queue_progress(arg, attempt, TASK_CONNECTED, /*cpu_us=*/0);
}

static void send_step(void *arg, uint64_t attempt, struct notify_step step)
{
    queue_progress(arg, attempt, step.is_deferred ? TASK_DEFERRED : TASK_RENDERED, step.cpu_us);
}

static void send_result(void *arg, struct notify_result *result)
{
    struct sender_process *sender = arg;
    sender_result_write(&sender->message, result);
    send_message(sender, SENDER_RESULT);
}

static void send_report(struct test_report *report)
{
    struct sender_process *sender = report->arg;
    struct test_attempt *test = container_of(report, struct test_attempt, report);
    sender_report_write(&sender->message, test->id, report);
    send_message(sender, SENDER_RESULT);
    arena_deinit(&test->arena);
    mem_free(test);
}

static void load_config(struct sender_process *sender, struct sender_config source)
{
    struct compiled_config **compiled = &sender->configs[source.id % SENDER_CONFIGS];
    compiled_config_release(*compiled);
    *compiled = NULL;
    notify_io_drop_caches(sender->io);
    zones_clear();

    struct file_snapshot *files = file_snapshot_new(fs_posix());
    file_snapshot_decode(files, source.files);
    const struct compiled_config_options options = { .hostname = sender->app->process.hostname,
                                                     .fs = file_snapshot_fs(files),
                                                     .is_checked = true };
    struct config *config;
    struct err err = { 0 };
    if (app_load_alerting_copy(sender->app, options.fs, &config, &err))
        *compiled = compiled_config_new(config, &options, &err);
    file_snapshot_free(files);

    if (!*compiled) {
        log_error("The sender process failed to load the configuration", LOG_ERR(&err));
        exit(1);
    }
}

static void begin_attempt(struct sender_process *sender, struct sender_request request)
{
    struct notify_receivers *receivers =
        &sender->configs[request.config_id % SENDER_CONFIGS]->receivers;
    ASSERT(request.receiver < receivers->n + receivers->unused_count);
    const struct notify_receiver *receiver = &receivers->v[request.receiver];
    ASSERT(str_eq(receiver->name, request.notification->receiver) &&
           request.integration < receiver->n);

    struct test_report *report = NULL;
    if (request.purpose != SENDER_NOTIFICATION) {
        struct test_attempt *test = MEM_NEW(struct test_attempt);
        test->id = request.id;
        arena_init(&test->arena, ARENA_NO_LIMIT);
        report = &test->report;
        *report = (struct test_report){ .arena = &test->arena,
                                        .preview = request.purpose == SENDER_PREVIEW,
                                        .done = send_report,
                                        .arg = sender };
    }

    const struct notify_attempt attempt = { .id = request.id,
                                            .notification = request.notification,
                                            .receivers = notify_receivers_retain(receivers),
                                            .receiver = receiver,
                                            .integration = &receiver->v[request.integration],
                                            .deadline = request.deadline,
                                            .number = request.number,
                                            .recipients = request.recipients };

    /* If the attempt crashes the process, the pool must know that it had begun. */
    queue_progress(sender, request.id, TASK_BEGUN, /*cpu_us=*/0);
    channel_flush(sender->channel);
    notify_io_attempt(sender->io, &attempt, report);
}

static void stop(void *arg)
{
    loop_stop(((struct sender_process *)arg)->loop);
}

/* Memory that finished attempts have freed must not look like a leak. Trimming walks the whole
 * heap, so it is put off while there is room. */
static constexpr int64_t TRIM_DELAY_MS = 10'000;

static void trim(void *arg)
{
    struct sender_process *sender = arg;
    alert_schema_table_deinit(&sender->schemas);
    mem_trim();
}

static void receive(void *arg, uint8_t type, struct str payload)
{
    struct sender_process *sender = arg;
    switch (type) {
    case SENDER_CONFIG:
        send_message(sender, SENDER_LOADING);
        load_config(sender, sender_config_read(payload));
        send_metrics(sender);
        break;
    case SENDER_ALERT:
        (void)map64_put(&sender->alerts, sender_id_read(payload),
                        sender_alert_read(&sender->schemas, &sender->scratch, payload));
        arena_reset(&sender->scratch);
        report_progress(sender);
        break;
    case SENDER_FORGET:
        alert_release(map64_remove(&sender->alerts, sender_id_read(payload)));
        break;
    case SENDER_ATTEMPT:
        begin_attempt(sender, sender_request_read(payload, &sender->alerts));
        break;
    case SENDER_CANCEL:
        notify_io_cancel(sender->io, sender_id_read(payload));
        break;
    case SENDER_WITHDRAW:
        notify_io_withdraw(sender->io, sender_id_read(payload));
        break;
    case SENDER_PING:
        if (payload.n > 0)
            trim(sender);
        else if (!timer_is_armed(&sender->trim_timer.entry))
            loop_timer_in(sender->loop, &sender->trim_timer, TRIM_DELAY_MS);
        send_metrics(sender);
        break;
    default:
        ASSERT(type == SENDER_STOP);
        stop(sender);
    }
}

static const struct receiver_env *env_of(struct notify_receivers *receivers)
{
    return &compiled_config_of(receivers)->env;
}

int sender_process_main(struct app *app, const int *fds)
{
    if (app->options.sandbox)
        server_sandbox_enter_sender(&app->options);
    mem_share_heaps();

    struct err err = { 0 };
    if (!dns_start_standby(DNS_POOL_ALERTING, &err) || !file_set_start_standby(&err)) {
        log_error("The sender process failed to start its threads", LOG_ERR(&err));
        return 1;
    }
    log_queue_start();

    struct sender_process sender = { .app = app,
                                     .loop = loop_new_timed("sender"),
                                     .registry = metric_registry_new() };
    const struct channel_options channel = { .loop = sender.loop,
                                             .fd = fds[CHILD_CHANNEL],
                                             .message_bytes_max = SENDER_REQUEST_BYTES_MAX,
                                             .receive = receive,
                                             .closed = stop,
                                             .arg = &sender };
    const struct notify_io_options io = { .user_agent =
                                              STR("Alertmanager/" VERSION_OF_ALERTMANAGER),
                                          .render_only = options_is_shadow(&app->options),
                                          .env = env_of,
                                          .rendering = report_progress,
                                          .stepped = send_step,
                                          .started = send_started,
                                          .result = send_result,
                                          .arg = &sender };
    sender.flush_call = (struct loop_call){ .run = flush_progress, .arg = &sender };
    sender.trim_timer = (struct loop_timer){ .fire = trim, .arg = &sender };
    arena_init(&sender.scratch, ARENA_NO_LIMIT);
    sender.channel = channel_new(&channel);
    sender.io = notify_io_new(sender.loop, &io);
    process_metrics_register(sender.registry);
    metric_registry_add(sender.registry, http_client_metric_descs, http_client_metric_descs_count,
                        http_client_stats(notify_io_client(sender.io)), NULL, NULL);

    send_metrics(&sender);
    loop_run(sender.loop);

    loop_timer_stop(sender.loop, &sender.trim_timer);
    notify_io_free(sender.io);
    const struct alert *alert;
    for (size_t cursor = 0; (alert = map64_next(&sender.alerts, &cursor)) != NULL;)
        alert_release(alert);
    map64_deinit(&sender.alerts);
    alert_schema_table_deinit(&sender.schemas);
    arena_deinit(&sender.scratch);
    for (size_t i = 0; i < SENDER_CONFIGS; i++)
        compiled_config_release(sender.configs[i]);
    channel_free(sender.channel);
    loop_free(sender.loop);
    metric_registry_free(sender.registry);
    buf_deinit(&sender.message);
    return 0;
}
