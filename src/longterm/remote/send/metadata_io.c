/* Metadata of version 1.0: the families that targets speak of, in requests of their own, every send_interval. */
#include "longterm/remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"

/* The next families. False: that were all. */
static bool write_message(struct far_end *f)
{
    struct remote_sender *s = f->sender;
    const struct family *m;
    struct buf b = { 0 };
    size_t most = (size_t)f->config->metadata.max_samples_per_send;
    f->metadata_count = 0;
    while (f->metadata_count < (most ? most : 1) &&
           (m = map_next(&s->families.now, &f->metadata_cursor)) != NULL) {
        const struct series_metadata said = out_metadata_of(s->texts, m->metadata);
        size_t at = pb_begin(&b, 3);
        pb_write_u64(&b, 1, said.type);
        pb_write_str(&b, 2, m->name);
        pb_write_str(&b, 4, said.help);
        pb_write_str(&b, 5, said.unit);
        pb_end(&b, at);
        f->metadata_count++;
    }
    buf_reset(&f->metadata.body);
    snappy_encode(buf_view(&b), &f->metadata.body);
    buf_deinit(&b);
    return f->metadata_count > 0;
}

static void send(struct far_end *f)
{
    far_end_adopt(f, &f->metadata, &f->metadata_owner);
    if (write_message(f))
        post_start(&f->metadata);
}

static void done(void *arg, const struct post_result *r)
{
    struct far_end *f = arg;
    if (r->end == POST_TAKEN) {
        counter_add(f->stats.counters[FAR_METADATA_BYTES], f->metadata.body.n);
    } else {
        counter_add(f->stats.counters[FAR_METADATA_FAILED], f->metadata_count);
        log_error("Metadata were refused", LOG_STR("remote_name", f->name), LOG_STR("url", f->url),
                  LOG_INT("count", f->metadata_count), LOG_ERR(&r->err));
    }
    send(f);
}

static void again(void *arg, const struct err *why, int64_t pause_ms)
{
    struct far_end *f = arg;
    (void)why;
    (void)pause_ms;
    counter_add(f->stats.counters[FAR_METADATA_RETRIED], f->metadata_count);
}

static bool renew(void *arg)
{
    struct far_end *f = arg;
    far_end_adopt(f, &f->metadata, &f->metadata_owner);
    return true;
}

static void answered(void *arg, double seconds)
{
    struct far_end *f = arg;
    histogram_observe(f->stats.duration, seconds);
    counter_add(f->stats.counters[FAR_METADATA], f->metadata_count);
}

static void tick(void *arg)
{
    struct far_end *f = arg;
    if (f->metadata.under_way || f->v2 || !f->config->metadata.send)
        return;
    sender_refresh_families(f->sender, f->config->metadata.send_interval_ms / 2);
    f->metadata_cursor = 0;
    send(f);
}

void metadata_start(struct far_end *f)
{
    f->metadata = (struct post){ .loop = f->sender->o.loop,
                                 .client = f->sender->client,
                                 .user_agent = f->sender->o.user_agent,
                                 .sign_in = f->sign_in,
                                 .again = again,
                                 .renew = renew,
                                 .answered = answered,
                                 .done = done,
                                 .arg = f };
    post_init(&f->metadata);
    f->metadata_timer = (struct loop_timer){ .fire = tick, .arg = f };
    if (f->config->metadata.send_interval_ms > 0)
        loop_timer_every(f->sender->o.loop, &f->metadata_timer,
                         f->config->metadata.send_interval_ms);
}

void metadata_configure(struct far_end *f)
{
    if (f->metadata.loop)
        post_sign_in(&f->metadata, f->sign_in);
}

void metadata_stop(struct far_end *f)
{
    loop_timer_stop(f->sender->o.loop, &f->metadata_timer);
    post_deinit(&f->metadata);
    if (f->metadata_owner)
        f->sender->o.release(f->metadata_owner);
}
