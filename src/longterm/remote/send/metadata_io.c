/* Sends metadata for remote write 1.0. Every send_interval, all metric families of the scrape
 * targets are sent in separate requests, one after the other. */
#include "longterm/remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"

/* Encodes the next families as the request body. Returns false if none are left. */
static bool write_message(struct queue_manager *f)
{
    struct remote_sender *s = f->sender;
    const struct family *m;
    struct buf b = { 0 };
    size_t limit = (size_t)f->config->metadata.max_samples_per_send;

    f->metadata_count = 0;
    while (f->metadata_count < (limit ? limit : 1) &&
           (m = map_next(&s->families.now, &f->metadata_cursor)) != NULL) {
        const struct series_metadata metadata = out_metadata_of(s->texts, m->metadata);
        size_t at = pb_begin(&b, 3);
        pb_write_u64(&b, 1, metadata.type);
        pb_write_str(&b, 2, m->name);
        pb_write_str(&b, 4, metadata.help);
        pb_write_str(&b, 5, metadata.unit);
        pb_end(&b, at);
        f->metadata_count++;
    }

    buf_reset(&f->metadata.body);
    snappy_encode(buf_view(&b), &f->metadata.body);
    buf_deinit(&b);
    return f->metadata_count > 0;
}

static void send_next(struct queue_manager *f)
{
    queue_manager_adopt_config(f, &f->metadata, &f->metadata_owner);
    if (write_message(f))
        post_start(&f->metadata);
}

static void on_done(void *arg, const struct post_result *r)
{
    struct queue_manager *f = arg;
    if (r->end == POST_ACCEPTED) {
        counter_add(f->stats.counters[QUEUE_STAT_METADATA_BYTES], f->metadata.body.n);
    } else {
        counter_add(f->stats.counters[QUEUE_STAT_METADATA_FAILED], f->metadata_count);
        log_error("Remote write endpoint rejected metadata", LOG_STR("remote_name", f->name),
                  LOG_STR("url", f->url), LOG_INT("count", f->metadata_count), LOG_ERR(&r->err));
    }
    send_next(f);
}

static void on_retryable_error(void *arg, const struct err *why, int64_t pause_ms)
{
    struct queue_manager *f = arg;
    (void)why;
    (void)pause_ms;
    counter_add(f->stats.counters[QUEUE_STAT_METADATA_RETRIED], f->metadata_count);
}

static bool prepare_retry(void *arg)
{
    struct queue_manager *f = arg;
    queue_manager_adopt_config(f, &f->metadata, &f->metadata_owner);
    return true;
}

static void on_attempt_done(void *arg, double seconds)
{
    struct queue_manager *f = arg;
    histogram_observe(f->stats.duration, seconds);
    counter_add(f->stats.counters[QUEUE_STAT_METADATA], f->metadata_count);
}

static void tick(void *arg)
{
    struct queue_manager *f = arg;
    if (f->metadata.in_flight || f->v2 || !f->config->metadata.send)
        return;
    sender_refresh_families(f->sender, f->config->metadata.send_interval_ms / 2);
    f->metadata_cursor = 0;
    send_next(f);
}

void metadata_start(struct queue_manager *f)
{
    f->metadata = (struct post){ .loop = f->sender->o.loop,
                                 .client = f->sender->client,
                                 .user_agent = f->sender->o.user_agent,
                                 .auth = f->auth,
                                 .on_failure = on_retryable_error,
                                 .before_retry = prepare_retry,
                                 .on_attempt = on_attempt_done,
                                 .done = on_done,
                                 .arg = f };

    post_init(&f->metadata);
    f->metadata_timer = (struct loop_timer){ .fire = tick, .arg = f };
    if (f->config->metadata.send_interval_ms > 0)
        loop_timer_every(f->sender->o.loop, &f->metadata_timer,
                         f->config->metadata.send_interval_ms);
}

void metadata_configure(struct queue_manager *f)
{
    if (f->metadata.loop)
        post_set_auth(&f->metadata, f->auth);
}

void metadata_stop(struct queue_manager *f)
{
    loop_timer_stop(f->sender->o.loop, &f->metadata_timer);
    post_deinit(&f->metadata);
    if (f->metadata_owner)
        f->sender->o.release(f->metadata_owner);
}
