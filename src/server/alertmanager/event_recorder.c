/* The event recorder's thread and outputs. The code maintains these invariants:
 *
 * - R1: An output is freed once it is closed and has no unsent events.
 * - R2: A post, which is one webhook request with its events, is being filled, queued, in flight,
 *   or waiting for a retry. The last two states count as `busy`. */
#include "server/alertmanager/event_recorder.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "dispatch/notify/events.h"
#include "io/http_client/http_client.h"
#include "io/kafka/kafka_producer.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "server/alertmanager/event_protobuf.h"

#include <stdio.h>

#define INBOX_MAX      1024
#define POSTS_MAX      1024 /* The most queued posts per webhook. */
#define DRAIN_MS       5000
#define BACKOFF_MAX_MS 30000
#define POST_BYTES_MAX (1 << 20)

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
    struct event_recorder *r;
    const struct config *config; /* Retained, because it owns the output's settings. */
    struct str name;             /* The value of the `output` label in metrics. */
    struct buf name_text;
    const struct event_file_output *file;
    const struct event_webhook_output *webhook;

    /* If file, webhook and kafka are all NULL, the output is standard output. */
    struct kafka_producer *kafka;
    bool is_protobuf;
    struct post *gathering, *waiting, **last, *under_way;
    size_t waiting_count;
    int64_t busy;
    struct loop_timer flush;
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
    struct loop_timer drained;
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

static void post_free(struct post *p)
{
    buf_deinit(&p->body);
    mem_free(p);
}

/* Frees the closed outputs that have drained (R1), and stops the loop after the last one during
 * shutdown. */
static void close_if_done(struct event_recorder *r)
{
    for (struct output **at = &r->outputs; *at;) {
        struct output *o = *at;
        if (!o->closed || o->busy || o->waiting || o->gathering) {
            at = &o->next;
            continue;
        }

        *at = o->next;
        kafka_producer_close(o->kafka, DRAIN_MS);
        config_release(o->config);
        buf_deinit(&o->name_text);
        mem_free(o);
    }
    if (r->stopping && !r->outputs)
        loop_stop(r->loop);
}

static void send_waiting(struct output *o);

static void post_end(struct post *p)
{
    struct output *o = p->output;
    struct post **at = &o->under_way;
    while (*at != p)
        at = &(*at)->next;
    *at = p->next;
    o->busy--;
    post_free(p);
}

static void post_finish(struct post *p)
{
    struct output *o = p->output;
    post_end(p);
    send_waiting(o);
    if (o->closed)
        close_if_done(o->r);
}

static void post_send(void *arg)
{
    struct post *p = arg;
    http_client_send(p->output->r->http, &p->call);
}

/* Handles a webhook's response by finishing the post or scheduling a retry. */
static void post_done(void *arg, const struct http_result *res)
{
    struct post *p = arg;
    struct output *o = p->output;
    int64_t tries = o->webhook->max_retries > 0 ? o->webhook->max_retries : 3;
    int64_t wait_ms = o->webhook->retry_backoff_ms > 0 ? o->webhook->retry_backoff_ms : 500;
    if (res->arrived && res->status / 100 == 2) {
        post_finish(p);
        return;
    }

    if (++p->attempts >= tries || o->r->stopping) {
        log_error("Event recorder failed to send events to webhook, dropping them",
                  LOG_STR("component", STR("eventrecorder")), LOG_STR("output", o->name),
                  LOG_INT("events", p->events), LOG_INT("status", res->status), LOG_ERR(&res->err));
        post_finish(p);
        return;
    }

    for (int64_t i = 1; i < p->attempts && wait_ms < BACKOFF_MAX_MS; i++)
        wait_ms *= 2;
    loop_timer_in(o->r->loop, &p->timer, wait_ms < BACKOFF_MAX_MS ? wait_ms : BACKOFF_MAX_MS);
}

/* Starts queued posts, up to the webhook's concurrency limit. */
static void send_waiting(struct output *o)
{
    static const struct http_header headers[] = { { STR_INIT("Content-Type"),
                                                    STR_INIT("application/json") } };
    const struct event_webhook_output *c = o->webhook;
    while (o->waiting && o->busy < (c->workers > 0 ? c->workers : 4)) {
        struct post *p = o->waiting;
        o->waiting = p->next;
        if (!o->waiting)
            o->last = &o->waiting;
        o->waiting_count--;
        o->busy++;
        p->next = o->under_way;
        o->under_way = p;

        p->timer = (struct loop_timer){ .fire = post_send, .arg = p };
        p->call = (struct http_call){ .method = STR("POST"),
                                      .url = c->url,
                                      .headers = headers,
                                      .headers_count = 1,
                                      .body = buf_view(&p->body),
                                      .config = c->http_config,
                                      .secret_url = true,
                                      .timeout_ms = c->timeout_ms > 0 ? c->timeout_ms : 10000,
                                      .done = post_done,
                                      .arg = p };
        post_send(p);
    }
}

/* Queues the post that is being filled, or drops it if the queue is full. */
static void flush(void *arg)
{
    struct output *o = arg;
    struct post *p = o->gathering;
    if (!p)
        return;
    loop_timer_stop(o->r->loop, &o->flush);
    o->gathering = NULL;
    if (o->webhook->batch)
        buf_byte(&p->body, ']');

    if (o->waiting_count == POSTS_MAX) {
        counter_add(metric_vec_counter(o->r->stats.output_drops, &o->name), p->events);
        post_free(p);
        return;
    }

    *o->last = p;
    o->last = &p->next;
    o->waiting_count++;
    send_waiting(o);
}

/* Adds an event to the webhook's current post, and flushes it at the batch limits. */
static void post_event(struct output *o, struct str json)
{
    const struct event_webhook_output *c = o->webhook;
    size_t bytes_max = c->batch_max_bytes > 0 ? (size_t)c->batch_max_bytes : POST_BYTES_MAX;
    size_t events_max = !c->batch ? 1 : c->batch_max_events > 0 ? (size_t)c->batch_max_events : 100;
    if (o->gathering && o->gathering->body.n + json.n + 2 > bytes_max)
        flush(o);

    if (!o->gathering) {
        o->gathering = MEM_NEW(struct post);
        o->gathering->output = o;
        if (c->batch)
            loop_timer_in(o->r->loop, &o->flush,
                          c->batch_flush_interval_ms > 0 ? c->batch_flush_interval_ms : 100);
    }

    struct post *p = o->gathering;
    if (c->batch)
        buf_byte(&p->body, p->events ? ',' : '[');
    buf_str(&p->body, json);
    if (++p->events >= events_max)
        flush(o);
}

/* ---- Kafka ---- */

static void kafka_failed(void *arg, struct str category, struct str why)
{
    struct output *o = arg;
    const struct str labels[] = { o->name, category };
    counter_add_shared(metric_vec_counter(o->r->stats.kafka_errors, labels), 1);
    log_warn("Event recorder failed to deliver event to Kafka",
             LOG_STR("component", STR("eventrecorder")), LOG_STR("output", o->name),
             LOG_STR("err", why));
}

/* Sends an event with the host name as its key, so that a host's events stay ordered in one
 * partition. Sets *bytes to the size of the message, and returns false if it cannot be encoded. */
static bool produce(struct output *o, struct str json, size_t *bytes)
{
    struct buf encoded = { 0 };
    struct err err = { 0 };
    const bool ok = !o->is_protobuf || event_to_protobuf(json, &encoded, &err);
    const struct str message = o->is_protobuf ? buf_view(&encoded) : json;

    if (!ok)
        log_error("Failed to encode event as protobuf", LOG_STR("component", STR("eventrecorder")),
                  LOG_STR("output", o->name), LOG_ERR(&err));
    else if (!kafka_producer_send(o->kafka, o->r->instance, message))
        counter_add(metric_vec_counter(o->r->stats.output_drops, &o->name), 1);

    *bytes = message.n;
    buf_deinit(&encoded);
    return ok;
}

/* Formats the output's name, for example "kafka:a:9092,b:9092/topic". */
static void name_kafka(struct buf *b, const struct event_kafka_output *c)
{
    struct str *v = mem_alloc_array(c->brokers.n, sizeof *v);
    memcpy(v, c->brokers.v, c->brokers.n * sizeof *v);
    str_sort(v, c->brokers.n);
    buf_c(b, "kafka:");
    for (size_t i = 0; i < c->brokers.n; i++)
        buf_printf(b, "%s%.*s", i ? "," : "", STR_ARG(v[i]));
    buf_printf(b, "/%.*s", STR_ARG(c->topic));
    mem_free(v);
}

/* ---- files, standard output ---- */

static bool append_to_file(struct event_recorder *r, struct str path, struct str text,
                           struct err *err)
{
    struct fs_file *f = NULL;
    bool ok = r->fs->open(r->fs, path, FS_WRITE | FS_CREATE | FS_APPEND, &f, err) &&
              r->fs->write(r->fs, f, 0, text.p, text.n, err);
    if (f)
        r->fs->close(r->fs, f);
    return ok;
}

/* ---- lines ---- */

static void count_event(struct output *o, enum event_type type, size_t bytes, bool ok)
{
    const struct str labels[] = { event_type_name(type), o->name,
                                  ok ? STR("success") : STR("error") };
    counter_add(metric_vec_counter(o->r->stats.recorded, labels), 1);
    if (ok)
        counter_add(metric_vec_counter(o->r->stats.bytes, labels), bytes);
}

/* Writes a batch of events to one output. Files and standard output get a single write. */
static void write_lines(struct output *o, struct str lines)
{
    struct event_recorder *r = o->r;
    struct buf text = { 0 };
    struct err err = { 0 };
    enum event_type type;
    struct str json;
    bool ok = true;
    const bool one_by_one = o->webhook || o->kafka;

    for (struct str rest = lines; !one_by_one && events_next(&rest, &type, &json);) {
        buf_str(&text, json);
        buf_byte(&text, '\n');
    }

    if (o->file)
        ok = append_to_file(r, o->file->path, buf_view(&text), &err);
    else if (!one_by_one)
        ok = (fwrite(buf_view(&text).p, 1, text.n, stdout) == text.n && fflush(stdout) == 0) ||
             err_set(&err, ERR_IO, "failed to write to standard output");
    if (!ok)
        log_error("Failed to write event to the event recorder's output",
                  LOG_STR("component", STR("eventrecorder")), LOG_STR("output", o->name),
                  LOG_ERR(&err));

    while (events_next(&lines, &type, &json)) {
        size_t bytes = json.n + !one_by_one;
        if (o->webhook)
            post_event(o, json);
        else if (o->kafka)
            ok = produce(o, json, &bytes);
        count_event(o, type, bytes, ok);
    }
    buf_deinit(&text);
}

/* ---- outputs ---- */

/* Formats the output's name. It omits the user, password, query and fragment, which may be secret.
 */
static void name_webhook(struct buf *b, struct str url)
{
    size_t end = str_find_byte(url, '?'), fragment = str_find_byte(url, '#');
    url = str_sub(url, 0, end < fragment ? end : fragment);
    size_t host = str_find(url, STR("://"));
    host = host == STR_NPOS ? 0 : host + 3;
    size_t slash = str_find_byte(str_from(url, host), '/');
    struct str authority = str_sub(url, host, slash);
    size_t at = str_find_byte(authority, '@');
    buf_printf(b, "webhook:%.*s%.*s", (int)host, url.p,
               STR_ARG(str_from(url, at == STR_NPOS ? host : host + at + 1)));
}

static struct output *add_output(struct event_recorder *r, const struct config *c,
                                 const struct event_file_output *file,
                                 const struct event_webhook_output *webhook,
                                 const struct event_kafka_output *kafka)
{
    struct output *o = MEM_NEW(struct output);
    *o = (struct output){ .next = r->outputs,
                          .r = r,
                          .config = config_retain(c),
                          .file = file,
                          .webhook = webhook,
                          .flush = { .fire = flush, .arg = o } };
    o->last = &o->waiting;
    r->outputs = o;

    if (file)
        buf_printf(&o->name_text, "file:%.*s", STR_ARG(file->path));
    else if (webhook)
        name_webhook(&o->name_text, webhook->url);
    else if (kafka)
        name_kafka(&o->name_text, kafka);
    else
        buf_str(&o->name_text, STR("stdout"));
    o->name = buf_view(&o->name_text);
    return o;
}

static void add_kafka(struct event_recorder *r, const struct config *config,
                      const struct event_kafka_output *c)
{
    struct output *o = add_output(r, config, NULL, NULL, c);
    struct err err = { 0 };
    const struct kafka_producer_options options = {
        .brokers = c->brokers,
        .topic = c->topic,
        .client_id = c->client_id,
        .acks = c->acks,
        .compression = c->compression,
        .messages_max = c->buffer_size,
        .tls = c->tls_config,
        .failed = kafka_failed,
        .arg = o,
    };

    o->is_protobuf = str_eq(c->format, STR("protobuf"));
    o->kafka = kafka_producer_open(&options, &err);
    if (o->kafka)
        return;

    log_error("Failed to create kafka event recorder output",
              LOG_STR("component", STR("eventrecorder")), LOG_STR("output", o->name),
              LOG_ERR(&err));
    o->closed = true;
    close_if_done(r);
}

static void close_outputs(struct event_recorder *r)
{
    for (struct output *o = r->outputs; o; o = o->next) {
        flush(o);
        o->closed = true;
    }
    close_if_done(r);
}

static void configure(struct event_recorder *r, const struct config *c)
{
    const struct event_recorder_config *e = c->event_recorder;
    close_outputs(r);
    for (size_t i = 0; e && i < e->file_outputs_count; i++)
        add_output(r, c, &e->file_outputs[i], NULL, NULL);
    for (size_t i = 0; e && i < e->webhook_outputs_count; i++)
        add_output(r, c, NULL, &e->webhook_outputs[i], NULL);
    for (size_t i = 0; e && i < e->kafka_outputs_count; i++)
        add_kafka(r, c, &e->kafka_outputs[i]);
    for (size_t i = 0; e && i < e->stdout_outputs_count; i++)
        add_output(r, c, NULL, NULL, NULL);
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
    struct event_recorder *r = arg;
    struct recorder_message *message = container_of(m, struct recorder_message, envelope);
    if (message->config)
        configure(r, message->config);
    for (struct output *o = r->outputs; o && !message->config; o = o->next)
        if (!o->closed)
            write_lines(o, buf_view(&message->lines));
    gauge_set(&r->stats.queue_length, (double)mailbox_count(r->inbox));
    message_free(message);
}

void event_recorder_configure(struct event_recorder *r, const struct config *c)
{
    struct recorder_message *message = MEM_NEW(struct recorder_message);
    message->config = config_retain(c);
    if (!mailbox_post_response(r->inbox, &message->envelope))
        message_free(message);
}

void event_recorder_submit(struct event_recorder *r, struct buf *lines)
{
    struct recorder_message *message = MEM_NEW(struct recorder_message);
    enum event_type type;
    struct str json, rest = buf_view(lines);
    message->lines = *lines;
    *lines = (struct buf){ 0 };
    if (mailbox_post(r->inbox, &message->envelope))
        return;

    while (events_next(&rest, &type, &json)) {
        struct str name = event_type_name(type);
        counter_add_shared(metric_vec_counter(r->stats.dropped, &name), 1);
    }
    message_free(message);
}

/* ---- lifecycle ---- */

static void drained(void *arg)
{
    loop_stop(((struct event_recorder *)arg)->loop);
}

static void begin_stop(void *arg)
{
    struct event_recorder *r = arg;
    mailbox_close(r->inbox); /* Closing the inbox writes the events that are still queued. */
    r->stopping = true;
    loop_timer_in(r->loop, &r->drained, DRAIN_MS);
    close_outputs(r);
}

/* Drops queued posts and those that wait for a retry. The HTTP client ends the requests in flight.
 */
static void drop_posts(struct event_recorder *r, struct output *o)
{
    for (struct post *p; (p = o->waiting) != NULL;) {
        o->waiting = p->next;
        post_free(p);
    }
    o->last = &o->waiting;
    for (struct post *p = o->under_way, *next; p; p = next) {
        next = p->next;
        if (!timer_is_armed(&p->timer.entry))
            continue;
        loop_timer_stop(r->loop, &p->timer);
        post_end(p);
    }
}

struct event_recorder *event_recorder_start(const struct process *p, struct err *err)
{
    struct event_recorder *r = MEM_NEW(struct event_recorder);
    r->fs = p->fs;
    r->instance = p->hostname;
    metric_stats_init(metrics, ARRAY_LEN(metrics), &r->stats);
    r->drained = (struct loop_timer){ .fire = drained, .arg = r };

    r->loop = loop_new("events");
    r->inbox = mailbox_new(r->loop, "events", INBOX_MAX, deliver, r);
    r->http =
        http_client_new(r->loop, &(struct http_client_options){
                                     .user_agent = STR("Alertmanager/" VERSION_OF_ALERTMANAGER) });

    if (loop_thread_start(&r->thread, "events", r->loop, err)) {
        metric_registry_add(p->registry, metrics, ARRAY_LEN(metrics), &r->stats, NULL, NULL);
        return r;
    }
    event_recorder_stop(r);
    return NULL;
}

void event_recorder_stop(struct event_recorder *r)
{
    if (!r)
        return;
    loop_thread_stop_by(&r->thread, begin_stop, r);
    for (struct output *o = r->outputs; o; o = o->next)
        drop_posts(r, o);
    close_if_done(r);

    http_client_free(r->http);
    ASSERT(!r->outputs);
    mailbox_free(r->inbox);
    loop_free(r->loop);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &r->stats);
    mem_free(r);
}
