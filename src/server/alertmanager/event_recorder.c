/* The event recorder's thread and outputs. The code maintains these invariants:
 *
 * - R1: An output is freed once it is closed and has no unsent events.
 * - R2: A post, which is one webhook request with its events, is being filled, queued, in flight,
 *   or waiting for a retry. The last two states count as `busy_count`. */
#include "server/alertmanager/event_recorder.h"

#include "base/backoff.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "io/http_client/http_client.h"
#include "io/kafka/kafka_producer.h"
#include "io/os/fs_posix.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "notify/pipeline/events.h"
#include "server/alertmanager/event_protobuf.h"

#include <stdio.h>

#define INBOX_MAX      1024
#define DRAIN_MS       5000
#define BACKOFF_MAX_MS 30000
#define POST_BYTES_MAX (1 << 20)

/* The queue of a webhook is full when it has reached both sizes. It thus holds more events than
 * that of Alertmanager, however large they are, and absorbs a burst of small ones. */
#define QUEUE_EVENTS 2048
#define QUEUE_BYTES  (8 << 20)

/* The values of the webhook settings that are not configured. */
#define DEFAULT_ATTEMPTS     3
#define DEFAULT_BACKOFF_MS   500
#define DEFAULT_WORKERS      4
#define DEFAULT_TIMEOUT_MS   10000
#define DEFAULT_BATCH_EVENTS 100
#define DEFAULT_FLUSH_MS     100

struct recorder_message {
    struct mailbox_message envelope;
    const struct config *config; /* A new configuration, or NULL if the message carries events. */
    struct buf lines;
};
struct post {
    struct post *next;
    struct output *output;
    struct buf body;
    size_t events;
    int64_t attempts;
    struct http_call call;
    struct loop_timer timer;
};
struct output {
    struct output *next;
    struct event_recorder *recorder;
    const struct config *config; /* Retained, because it owns the output's settings. */
    struct str name;             /* The value of the `output` label in metrics. */
    struct buf name_text;
    const struct event_file_output *file;
    const struct event_webhook_output *webhook;

    /* If file, webhook and kafka are all NULL, the output is standard output. */
    struct kafka_producer *kafka;
    struct kafka_producer_options kafka_options;
    bool is_protobuf;

    /* The posts of a webhook, by state (R2). */
    struct post *filling, *waiting, **waiting_tail, *busy_posts;
    size_t waiting_events, waiting_bytes;
    int64_t busy_count;
    struct loop_timer flush_timer;
    bool closed;
};
struct recorder_stats {
    struct metric_vec *recorded, *bytes, *dropped, *output_drops, *kafka_errors;
    struct gauge queue_length;
};
struct event_recorder {
    struct fs *fs;
    struct str instance; /* The host name. */
    struct loop *loop;
    struct loop_thread thread;
    struct mailbox *inbox;
    struct http_client *http;
    struct output *outputs;
    struct loop_timer drain_timer;
    bool stopping;
    struct recorder_stats stats;
};

static const struct metric_desc metrics[] = {
    METRIC_VEC(COUNTER, struct recorder_stats, recorded, "alertmanager_events_recorded_total",
               "Events handed to an event recorder output, by result.", "event_type,output,result"),
    METRIC_VEC(
        COUNTER, struct recorder_stats, bytes, "alertmanager_event_recorder_bytes_written_total",
        "Bytes of encoded events that an event recorder output accepted.", "event_type,output"),
    METRIC_VEC(COUNTER, struct recorder_stats, dropped, "alertmanager_events_dropped_total",
               "Events lost because the event recorder's queue had no room.", "event_type"),
    METRIC_VEC(COUNTER, struct recorder_stats, output_drops,
               "alertmanager_event_output_drops_total",
               "Events lost because the buffer of one output had no room.", "output"),
    METRIC_VEC(COUNTER, struct recorder_stats, kafka_errors,
               "alertmanager_event_kafka_produce_errors_total",
               "Events that could not be delivered to Kafka, by kind of error.",
               "output,error_type"),
    METRIC(GAUGE, struct recorder_stats, queue_length, "alertmanager_event_recorder_queue_length",
           "Events that the event recorder has yet to pass to its outputs."),
};

/* ---- webhooks ---- */

static int64_t or_default(int64_t configured, int64_t fallback)
{
    return configured > 0 ? configured : fallback;
}

static void post_free(struct post *post)
{
    buf_deinit(&post->body);
    mem_free(post);
}

static void enqueue_post(struct output *output, struct post *post)
{
    post->output = output;
    post->next = NULL;
    *output->waiting_tail = post;
    output->waiting_tail = &post->next;
    output->waiting_events += post->events;
    output->waiting_bytes += sizeof *post + post->body.capacity;
}

/* Removes the oldest post from the queue, which must not be empty. */
static struct post *dequeue_post(struct output *output)
{
    struct post *post = output->waiting;
    output->waiting = post->next;
    if (!output->waiting)
        output->waiting_tail = &output->waiting;
    output->waiting_events -= post->events;
    output->waiting_bytes -= sizeof *post + post->body.capacity;
    return post;
}

/* Frees the closed outputs that have drained (R1), and stops the loop after the last one during
 * shutdown. */
static void close_if_done(struct event_recorder *recorder)
{
    for (struct output **link = &recorder->outputs; *link;) {
        struct output *output = *link;
        if (!output->closed || output->busy_count || output->waiting || output->filling) {
            link = &output->next;
            continue;
        }

        *link = output->next;
        kafka_producer_close(output->kafka, DRAIN_MS);
        config_release(output->config);
        buf_deinit(&output->name_text);
        mem_free(output);
    }
    if (recorder->stopping && !recorder->outputs)
        loop_stop(recorder->loop);
}

static void send_waiting(struct output *output);

/* Removes a post from the busy list and frees it. */
static void post_end(struct post *post)
{
    struct output *output = post->output;
    struct post **link = &output->busy_posts;
    while (*link != post)
        link = &(*link)->next;
    *link = post->next;
    output->busy_count--;
    post_free(post);
}

/* Ends a post and starts the next. This may free the output, if it is closed. */
static void post_finish(struct post *post)
{
    struct output *output = post->output;
    post_end(post);
    send_waiting(output);
    if (output->closed)
        close_if_done(output->recorder);
}

static void post_send(void *arg)
{
    struct post *post = arg;
    http_client_send(post->output->recorder->http, &post->call);
}

/* Handles a webhook's response by finishing the post or scheduling a retry. */
static void post_done(void *arg, const struct http_result *result)
{
    struct post *post = arg;
    struct output *output = post->output;
    int64_t attempts_max = or_default(output->webhook->max_retries, DEFAULT_ATTEMPTS);
    struct err err = result->err;
    const bool is_redirected =
        result->redirects.were_followed &&
        !delivery_check_redirects(&(struct delivery_rules){ 0 }, &result->redirects, &err);
    if (result->arrived && result->status / 100 == 2 && !is_redirected) {
        post_finish(post);
        return;
    }

    post->attempts++;
    if (post->attempts >= attempts_max || output->recorder->stopping) {
        log_error("Event recorder failed to send events to webhook, dropping them",
                  LOG_STR("component", STR("eventrecorder")), LOG_STR("output", output->name),
                  LOG_INT("events", post->events), LOG_INT("status", result->status),
                  LOG_BOOL("redirected", is_redirected), LOG_ERR(&err));
        post_finish(post);
        return;
    }

    const struct backoff backoff = {
        .first_ms = or_default(output->webhook->retry_backoff_ms, DEFAULT_BACKOFF_MS),
        .max_ms = BACKOFF_MAX_MS,
        .factor = 2,
    };
    loop_timer_in(output->recorder->loop, &post->timer,
                  backoff_delay_ms(&backoff, (unsigned)(post->attempts - 1), /*rng=*/NULL));
}

/* Starts queued posts, up to the webhook's concurrency limit. */
static void send_waiting(struct output *output)
{
    static const struct http_header headers[] = { { STR_INIT("Content-Type"),
                                                    STR_INIT("application/json") } };
    const struct event_webhook_output *webhook = output->webhook;
    while (output->waiting && output->busy_count < or_default(webhook->workers, DEFAULT_WORKERS)) {
        struct post *post = dequeue_post(output);
        output->busy_count++;
        post->next = output->busy_posts;
        output->busy_posts = post;

        post->timer = (struct loop_timer){ .fire = post_send, .arg = post };
        post->call =
            (struct http_call){ .method = STR("POST"),
                                .url = webhook->url,
                                .headers = headers,
                                .headers_count = 1,
                                .body = buf_view(&post->body),
                                .config = webhook->http_config,
                                .secret_url = true,
                                .timeout_ms = or_default(webhook->timeout_ms, DEFAULT_TIMEOUT_MS),
                                .done = post_done,
                                .arg = post };
        post_send(post);
    }
}

/* Queues the post that is being filled, or drops it if the queue is full. */
static void flush_post(void *arg)
{
    struct output *output = arg;
    struct post *post = output->filling;
    if (!post)
        return;
    loop_timer_stop(output->recorder->loop, &output->flush_timer);
    output->filling = NULL;
    if (output->webhook->batch)
        buf_byte(&post->body, ']');

    if (output->waiting_events >= QUEUE_EVENTS && output->waiting_bytes >= QUEUE_BYTES) {
        counter_add(metric_vec_counter(output->recorder->stats.output_drops, &output->name),
                    post->events);
        post_free(post);
        return;
    }

    enqueue_post(output, post);
    send_waiting(output);
}

/* Adds an event to the webhook's current post, and flushes it at the batch limits. */
static void post_event(struct output *output, struct str json)
{
    const struct event_webhook_output *webhook = output->webhook;
    size_t bytes_max = (size_t)or_default(webhook->batch_max_bytes, POST_BYTES_MAX);
    size_t events_max =
        webhook->batch ? (size_t)or_default(webhook->batch_max_events, DEFAULT_BATCH_EVENTS) : 1;

    /* The two extra bytes are the comma and the closing bracket. */
    if (output->filling && output->filling->body.n + json.n + 2 > bytes_max)
        flush_post(output);

    if (!output->filling) {
        output->filling = MEM_NEW(struct post);
        if (webhook->batch)
            loop_timer_in(output->recorder->loop, &output->flush_timer,
                          or_default(webhook->batch_flush_interval_ms, DEFAULT_FLUSH_MS));
    }

    struct post *post = output->filling;
    if (webhook->batch)
        buf_byte(&post->body, post->events ? ',' : '[');
    buf_str(&post->body, json);
    post->events++;
    if (post->events >= events_max)
        flush_post(output);
}

/* ---- Kafka ---- */

static void kafka_failed(void *arg, struct str category, struct str why)
{
    struct output *output = arg;
    const struct str labels[] = { output->name, category };
    counter_add_shared(metric_vec_counter(output->recorder->stats.kafka_errors, labels), 1);
    log_warn("Event recorder failed to deliver event to Kafka",
             LOG_STR("component", STR("eventrecorder")), LOG_STR("output", output->name),
             LOG_STR("err", why));
}

/* Gives the output a new producer. If that fails, it logs the error and keeps any previous one. */
static void open_producer(struct output *output)
{
    struct err err = { 0 };
    struct kafka_producer *producer = kafka_producer_open(&output->kafka_options, &err);
    if (!producer) {
        log_error("Failed to create kafka event recorder output",
                  LOG_STR("component", STR("eventrecorder")), LOG_STR("output", output->name),
                  LOG_ERR(&err));
        return;
    }
    kafka_producer_close(output->kafka, DRAIN_MS);
    output->kafka = producer;
}

/* Sends an event with the host name as its key, so that a host's events stay ordered in one
 * partition. Sets *bytes to the size of the message, and returns false if it cannot be encoded. */
static bool produce(struct output *output, struct str json, size_t *bytes)
{
    struct buf encoded = { 0 };
    struct err err = { 0 };
    const bool ok = !output->is_protobuf || event_to_protobuf(json, &encoded, &err);
    const struct str message = output->is_protobuf ? buf_view(&encoded) : json;

    if (!ok)
        log_error("Failed to encode event as protobuf", LOG_STR("component", STR("eventrecorder")),
                  LOG_STR("output", output->name), LOG_ERR(&err));
    else if (!kafka_producer_send(output->kafka, output->recorder->instance, message))
        counter_add(metric_vec_counter(output->recorder->stats.output_drops, &output->name), 1);

    *bytes = message.n;
    buf_deinit(&encoded);
    return ok;
}

/* ---- files, standard output ---- */

static bool append_to_file(struct event_recorder *recorder, struct str path, struct str text,
                           struct err *err)
{
    struct fs_file *f = NULL;
    bool ok = recorder->fs->open(recorder->fs, path, FS_WRITE | FS_CREATE | FS_APPEND, &f, err) &&
              recorder->fs->write(recorder->fs, f, 0, text.p, text.n, err);
    if (f)
        recorder->fs->close(recorder->fs, f);
    return ok;
}

/* ---- lines ---- */

static void count_event(struct output *output, enum event_type type, size_t bytes, bool ok)
{
    /* The byte counter has no result label, so it reads only the first two values. */
    const struct str labels[] = { event_type_name(type), output->name,
                                  ok ? STR("success") : STR("error") };
    counter_add(metric_vec_counter(output->recorder->stats.recorded, labels), 1);
    if (ok)
        counter_add(metric_vec_counter(output->recorder->stats.bytes, labels), bytes);
}

/* Writes a batch of events to one output. Files and standard output get a single write. */
static void write_lines(struct output *output, struct str lines)
{
    struct event_recorder *recorder = output->recorder;
    struct buf text = { 0 };
    struct err err = { 0 };
    enum event_type type;
    struct str json;
    bool ok = true;
    const bool one_by_one = output->webhook || output->kafka;
    if (output->kafka && kafka_producer_is_outdated(output->kafka, output->kafka_options.tls))
        open_producer(output);

    for (struct str rest = lines; !one_by_one && events_next(&rest, &type, &json);) {
        buf_str(&text, json);
        buf_byte(&text, '\n');
    }

    if (output->file)
        ok = append_to_file(recorder, output->file->path, buf_view(&text), &err);
    else if (!one_by_one)
        ok = (fwrite(buf_view(&text).p, 1, text.n, stdout) == text.n && fflush(stdout) == 0) ||
             err_set(&err, ERR_IO, "failed to write to standard output");
    if (!ok)
        log_error("Failed to write event to the event recorder's output",
                  LOG_STR("component", STR("eventrecorder")), LOG_STR("output", output->name),
                  LOG_ERR(&err));

    while (events_next(&lines, &type, &json)) {
        size_t bytes = one_by_one ? json.n : json.n + strlen("\n");
        if (output->webhook)
            post_event(output, json);
        else if (output->kafka)
            ok = produce(output, json, &bytes);
        count_event(output, type, bytes, ok);
    }
    buf_deinit(&text);
}

/* ---- outputs ---- */

/* Adds an output, for which the caller sets the destination. If it has no name, its index in the
 * list of its kind identifies it. */
static struct output *add_output(struct event_recorder *recorder, const struct config *config,
                                 const char *kind, struct str name, size_t index)
{
    struct output *output = MEM_NEW(struct output);
    *output = (struct output){ .next = recorder->outputs,
                               .recorder = recorder,
                               .config = config_retain(config),
                               .flush_timer = { .fire = flush_post, .arg = output } };
    output->waiting_tail = &output->waiting;
    recorder->outputs = output;

    if (name.n)
        buf_printf(&output->name_text, "%s:%.*s", kind, STR_ARG(name));
    else
        buf_printf(&output->name_text, "%s:%zu", kind, index);
    output->name = buf_view(&output->name_text);
    return output;
}

/* Adds a webhook. It takes over the queue of its predecessor, so that reloads during an outage do
 * not accumulate queues. */
static void add_webhook(struct event_recorder *recorder, const struct config *config,
                        const struct event_webhook_output *webhook, size_t index)
{
    struct output *output = add_output(recorder, config, "webhook", webhook->id.name, index);
    output->webhook = webhook;
    for (struct output *old = output->next; old; old = old->next) {
        const bool is_predecessor = old->closed && old->webhook &&
                                    str_eq(old->name, output->name) &&
                                    str_eq(old->webhook->url, webhook->url);
        while (is_predecessor && old->waiting)
            enqueue_post(output, dequeue_post(old));
    }
    send_waiting(output);
}

/* Adds a Kafka output. If its producer cannot be created, the output is logged and removed. */
static void add_kafka(struct event_recorder *recorder, const struct config *config,
                      const struct event_kafka_output *kafka, size_t index)
{
    struct output *output = add_output(recorder, config, "kafka", kafka->id.name, index);
    output->kafka_options = (struct kafka_producer_options){
        .brokers = kafka->brokers,
        .topic = kafka->topic,
        .client_id = kafka->client_id,
        .acks = kafka->acks,
        .compression = kafka->compression,
        .messages_max = kafka->buffer_size,
        .tls = kafka->tls_config,
        .failed = kafka_failed,
        .arg = output,
    };

    output->is_protobuf = str_eq(kafka->format, STR("protobuf"));
    open_producer(output);
    output->closed = !output->kafka;
    close_if_done(recorder);
}

static void close_outputs(struct event_recorder *recorder)
{
    for (struct output *output = recorder->outputs; output; output = output->next) {
        flush_post(output);
        output->closed = true;
    }
    close_if_done(recorder);
}

static void configure(struct event_recorder *recorder, const struct config *config)
{
    const struct event_recorder_config *section = config->alertmanager->event_recorder;
    close_outputs(recorder);
    if (!section)
        return;

    for (size_t i = 0; i < section->file_outputs_count; i++) {
        const struct event_file_output *file = &section->file_outputs[i];
        add_output(recorder, config, "file", file->id.name, i)->file = file;
    }
    for (size_t i = 0; i < section->webhook_outputs_count; i++)
        add_webhook(recorder, config, &section->webhook_outputs[i], i);
    for (size_t i = 0; i < section->kafka_outputs_count; i++)
        add_kafka(recorder, config, &section->kafka_outputs[i], i);
    for (size_t i = 0; i < section->stdout_outputs_count; i++)
        add_output(recorder, config, "stdout", section->stdout_outputs[i].id.name, i);
}

/* ---- messages ---- */

static void message_free(struct recorder_message *message)
{
    config_release(message->config);
    buf_deinit(&message->lines);
    mem_free(message);
}

static void deliver(void *arg, struct mailbox_message *m)
{
    struct event_recorder *recorder = arg;
    struct recorder_message *message = container_of(m, struct recorder_message, envelope);
    if (message->config)
        configure(recorder, message->config);
    for (struct output *output = recorder->outputs; output && !message->config;
         output = output->next)
        if (!output->closed)
            write_lines(output, buf_view(&message->lines));
    gauge_set(&recorder->stats.queue_length, (double)mailbox_count(recorder->inbox));
    message_free(message);
}

void event_recorder_configure(struct event_recorder *recorder, const struct config *config)
{
    struct recorder_message *message = MEM_NEW(struct recorder_message);
    message->config = config_retain(config);
    if (!mailbox_post_response(recorder->inbox, &message->envelope))
        message_free(message);
}

void event_recorder_submit(struct event_recorder *recorder, struct buf *lines)
{
    struct recorder_message *message = MEM_NEW(struct recorder_message);
    enum event_type type;
    struct str json, rest = buf_view(lines);
    message->lines = *lines;
    *lines = (struct buf){ 0 };
    if (mailbox_post(recorder->inbox, &message->envelope))
        return;

    while (events_next(&rest, &type, &json)) {
        struct str name = event_type_name(type);
        counter_add_shared(metric_vec_counter(recorder->stats.dropped, &name), 1);
    }
    message_free(message);
}

/* ---- lifecycle ---- */

static void drain_timed_out(void *arg)
{
    loop_stop(((struct event_recorder *)arg)->loop);
}

static void begin_stop(void *arg)
{
    struct event_recorder *recorder = arg;
    mailbox_close(recorder->inbox); /* Closing the inbox writes the events that are still queued. */
    recorder->stopping = true;
    loop_timer_in(recorder->loop, &recorder->drain_timer, DRAIN_MS);
    close_outputs(recorder);
}

/* Drops queued posts and those that wait for a retry. The HTTP client ends the requests in flight.
 */
static void drop_posts(struct event_recorder *recorder, struct output *output)
{
    while (output->waiting)
        post_free(dequeue_post(output));
    for (struct post *post = output->busy_posts, *next; post; post = next) {
        next = post->next;
        if (!timer_is_armed(&post->timer.entry))
            continue;
        loop_timer_stop(recorder->loop, &post->timer);
        post_end(post);
    }
}

struct event_recorder *event_recorder_start(const struct process *process, struct err *err)
{
    struct event_recorder *recorder = MEM_NEW(struct event_recorder);
    recorder->fs = fs_posix_private();
    recorder->instance = process->hostname;
    metric_stats_init(metrics, ARRAY_LEN(metrics), &recorder->stats);
    recorder->drain_timer = (struct loop_timer){ .fire = drain_timed_out, .arg = recorder };

    recorder->loop = loop_new("events");
    recorder->inbox = mailbox_new(recorder->loop, "events", INBOX_MAX, deliver, recorder);
    recorder->http = http_client_new(
        recorder->loop, &(struct http_client_options){
                            .user_agent = STR("Alertmanager/" VERSION_OF_ALERTMANAGER) });

    if (loop_thread_start(&recorder->thread, "events", recorder->loop, err)) {
        metric_registry_add(process->registry, metrics, ARRAY_LEN(metrics), &recorder->stats, NULL,
                            NULL);
        return recorder;
    }
    event_recorder_stop(recorder);
    return NULL;
}

void event_recorder_stop(struct event_recorder *recorder)
{
    if (!recorder)
        return;
    loop_thread_stop_by(&recorder->thread, begin_stop, recorder);
    for (struct output *output = recorder->outputs; output; output = output->next)
        drop_posts(recorder, output);
    close_if_done(recorder);

    http_client_free(recorder->http);
    ASSERT(!recorder->outputs);
    mailbox_free(recorder->inbox);
    loop_free(recorder->loop);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &recorder->stats);
    mem_free(recorder);
}
