/* Sending: each shard has a line of batches and one request under way. */
#include "longterm/remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"

#define WARN_AGAIN_MS 60000

/* ---- lines ---- */

struct out_batch *shard_waiting_with(const struct far_end *f, const struct out_series *s)
{
    struct out_batch *b = shard_of(f, s)->first;
    while (b && b->number != s->batch)
        b = b->next;
    return b;
}

void shards_hold(const struct far_end *f, uint32_t segment)
{
    for (size_t i = 0; i < f->shards_count; i++) {
        if (f->shards[i]->sending)
            out_batch_hold(f->shards[i]->sending, segment);
        for (const struct out_batch *b = f->shards[i]->first; b; b = b->next)
            out_batch_hold(b, segment);
    }
}

static size_t most_per_send(const struct far_end *f)
{
    return (size_t)f->config->queue.max_samples_per_send;
}

/* What was on its way when an earlier process ended is sent again as the same request. */
static bool is_boundary(const struct shard *s, const struct out_batch *b, struct item_place place)
{
    return item_place_cmp(b->first, s->doubt) < 0 && item_place_cmp(place, s->doubt) >= 0;
}

struct out_batch *shard_room(struct shard *s, struct item_place place)
{
    struct far_end *f = s->to;
    struct out_batch *b = s->last;
    if (!b || b->samples >= most_per_send(f) || is_boundary(s, b, place)) {
        size_t lines = (size_t)f->config->queue.capacity / most_per_send(f);
        if (s->batches > (lines ? lines : 1))
            return NULL;
        b = f->spare ? f->spare : out_batch_new();
        f->spare = b->next;
        ASSERT(b->n == 0);
        b->next = NULL;
        b->number = ++f->batches_opened;
        b->first = place;
        b->opened = loop_now(f->sender->o.loop);
        *(s->last ? &s->last->next : &s->first) = b;
        s->last = b;
        s->batches++;
    }
    b->end = (struct item_place){ place.record, place.index + 1 };
    return b;
}

static mono_ms due(const struct shard *s)
{
    return mono_add(s->first->opened, s->to->config->queue.batch_send_deadline_ms);
}

static bool is_due(const struct shard *s)
{
    const struct far_end *f = s->to;
    const struct out_batch *b = s->first;
    return b && (b != s->last || b->samples >= most_per_send(f) || f->flushing ||
                 f->shards_next != f->shards_count || f->at_horizon ||
                 !mono_before(loop_now(f->sender->o.loop), due(s)));
}

/* ---- places ---- */

/* What an earlier process left in doubt stays so until it is answered. */
struct shard_progress shard_progress_of(const struct shard *s)
{
    struct item_place done = s->sending ? s->sending->first
                             : s->first ? s->first->first
                                        : far_end_place(s->to);
    done = item_place_cmp(done, s->resume) < 0 ? s->resume : done;
    struct item_place doubt = s->sending ? s->sending->end : done;
    return (struct shard_progress){ done, item_place_cmp(doubt, s->doubt) < 0 ? s->doubt : doubt,
                                    s->newest_t };
}

static void note(const struct shard *s)
{
    struct err err = { 0 };
    const struct shard_progress p = shard_progress_of(s);
    if (!progress_note(&s->to->file, s->number, &p, &err))
        log_error("How far remote write has come cannot be kept",
                  LOG_STR("remote_name", s->to->name), LOG_ERR(&err));
}

void far_end_note(const struct far_end *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        note(f->shards[i]);
}

struct progress far_end_progress(const struct far_end *f)
{
    struct progress p = { f->shards_count, mem_alloc_array(f->shards_count, sizeof *p.v) };
    for (size_t i = 0; i < f->shards_count; i++)
        p.v[i] = shard_progress_of(f->shards[i]);
    return p;
}

void far_end_save(struct far_end *f)
{
    struct err err = { 0 };
    struct progress p = far_end_progress(f);
    if (!progress_save(&f->file, &p, &err))
        log_error("How far remote write has come cannot be kept", LOG_STR("remote_name", f->name),
                  LOG_ERR(&err));
    progress_deinit(&p);
}

/* ---- requests ---- */

void far_end_adopt(const struct far_end *f, struct post *p, void **owner)
{
    void *before = *owner;
    if (before == f->owner)
        return;
    f->sender->o.retain(f->owner);
    *owner = f->owner;
    p->config = f->config;
    if (before)
        f->sender->o.release(before);
}

/* The message of what is being sent, less what is too old by now. False: nothing is left. */
static bool write_message(struct shard *s)
{
    struct far_end *f = s->to;
    int64_t limit = f->config->queue.sample_age_limit_ms;
    struct out_counts before = s->message.too_old;
    const struct message_request q = { .batch = s->sending,
                                       .families = f->v2 ? &f->sender->families : NULL,
                                       .oldest = limit ? clock_wall_ms() - limit : INT64_MIN };
    s->post.v2 = f->v2;
    (f->v2 ? message_write_v2 : message_write_v1)(&f->sender->writer, &q, &s->post.body,
                                                  &s->message);
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(f->stats.dropped[i][DROP_TOO_OLD], s->message.too_old.of[i] - before.of[i]);
    return out_counts_all(&s->message.sent) > 0;
}

static void end_batch(struct shard *s)
{
    struct far_end *f = s->to;
    struct out_batch *b = s->sending;
    ASSERT(!s->post.under_way); /* FE1 */
    ASSERT(b->histograms <= b->samples && b->samples <= b->n);
    ASSERT(f->pending[OUT_FLOAT] + f->pending[OUT_HISTOGRAM] >= b->samples);
    f->pending[OUT_FLOAT] -= b->samples - b->histograms;
    f->pending[OUT_HISTOGRAM] -= b->histograms;
    f->pending[OUT_EXEMPLAR] -= b->n - b->samples;
    out_batch_reset(b);
    b->next = f->spare;
    f->spare = b;
    s->sending = NULL;
}

static void next(struct shard *s)
{
    struct far_end *f = s->to;
    while (!s->sending && is_due(s)) {
        struct out_batch *b = s->first;
        s->first = b->next;
        s->last = s->first ? s->last : NULL;
        s->batches--;
        ASSERT((s->batches == 0) == !s->first);
        ASSERT(b->samples > 0); /* only a sample opens one */
        s->sending = b;
        s->message = (struct message_result){ 0 };
        far_end_adopt(f, &s->post, &s->owner);
        if (f->v2)
            sender_refresh_families(f->sender, f->sender->families.missed ? 5000 : 60000);
        if (!write_message(s)) {
            end_batch(s);
            continue;
        }
        note(s);
        s->watch = stopwatch_start();
        post_start(&s->post);
    }
}

/* A far end that does not know version 2.0 has taken nothing: it gets the same again as 1.0, and all that follows. */
static void fall_back(struct shard *s, const struct post_result *r)
{
    struct far_end *f = s->to;
    if (f->v2)
        log_warn("The far end does not take remote write 2.0: going on with 1.0",
                 LOG_STR("remote_name", f->name), LOG_STR("url", f->url), LOG_ERR(&r->err));
    f->v2 = false;
    (void)write_message(s);
    post_start(&s->post);
}

static void count_failures(struct shard *s, const struct post_result *r)
{
    _Static_assert(OUT_FLOAT == 0 && OUT_HISTOGRAM == 1 && OUT_EXEMPLAR == 2,
                   "the order of post_result.written");
    struct far_end *f = s->to;
    uint64_t failed = 0;
    for (size_t i = 0; i < OUT_KINDS; i++) {
        uint64_t sent = s->message.sent.of[i], taken = r->counted             ? r->written[i]
                                                       : r->end == POST_TAKEN ? sent
                                                                              : 0;
        if (taken < sent) {
            counter_add(f->stats.counters[FAR_FAILED + i], sent - taken);
            failed += sent - taken;
        }
    }
    if (r->end == POST_REFUSED)
        log_error("Remote write was refused, and is not repeated", LOG_STR("remote_name", f->name),
                  LOG_STR("url", f->url), LOG_INT("count", failed), LOG_ERR(&r->err));
}

static void done(void *arg, const struct post_result *r)
{
    struct shard *s = arg;
    struct far_end *f = s->to;
    ASSERT(s->sending); /* FE1 */
    if (r->end == POST_UNSUPPORTED) {
        fall_back(s, r);
        return;
    }
    if (r->end != POST_EMPTY)
        count_failures(s, r);
    f->sent.events += (double)out_counts_all(&s->message.sent);
    f->busy.events += stopwatch_seconds(s->watch);
    f->sent_at = loop_now(f->sender->o.loop);
    counter_add(f->stats.counters[FAR_BYTES], s->post.body.n);
    if (s->message.highest > f->highest_sent_t) {
        f->highest_sent_t = s->message.highest;
        gauge_set(f->stats.gauges[FAR_HIGHEST_SENT], (double)(f->highest_sent_t / 1000));
    }
    s->newest_t = s->message.highest > s->newest_t ? s->message.highest : s->newest_t;
    end_batch(s);
    next(s);
    if (!s->sending)
        note(s);
    if (f->blocked || f->shards_next != f->shards_count)
        far_end_pump(f);
    else
        shards_go(f);
}

static void again(void *arg, const struct err *why, int64_t pause_ms)
{
    struct shard *s = arg;
    struct far_end *f = s->to;
    mono_ms now = loop_now(f->sender->o.loop), until = mono_add(now, 2 * pause_ms);
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(f->stats.counters[FAR_RETRIED + i], s->message.sent.of[i]);
    if (mono_before(f->no_resharding_until, until))
        f->no_resharding_until = until;
    if (f->warned_at.ms == 0 || !mono_before(now, mono_add(f->warned_at, WARN_AGAIN_MS))) {
        log_warn("Failed to send batch, retrying", LOG_STR("remote_name", f->name),
                 LOG_STR("url", f->url), LOG_ERR(why));
        f->warned_at = now;
    }
}

static bool renew(void *arg)
{
    struct shard *s = arg;
    int64_t limit = s->to->config->queue.sample_age_limit_ms;
    far_end_adopt(s->to, &s->post, &s->owner);
    return !limit || s->message.lowest >= clock_wall_ms() - limit || write_message(s);
}

static void answered(void *arg, double seconds)
{
    struct shard *s = arg;
    struct far_end *f = s->to;
    histogram_observe(f->stats.duration, seconds);
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(f->stats.counters[FAR_SENT + i], s->message.sent.of[i]);
}

/* ---- all of them ---- */

static void deadline(void *arg)
{
    shards_go(arg);
}

void shards_go(struct far_end *f)
{
    mono_ms first = MONO_NEVER;
    for (size_t i = 0; i < f->shards_count; i++) {
        next(f->shards[i]);
        if (f->shards[i]->first && !f->shards[i]->sending)
            first = mono_min(first, due(f->shards[i]));
    }
    for (size_t i = 0; i < OUT_KINDS; i++)
        gauge_set(f->stats.gauges[FAR_PENDING + i], (double)f->pending[i]);
    gauge_set(f->stats.gauges[FAR_HIGHEST], (double)(f->highest_t / 1000));
    f->deadline.fire = deadline;
    f->deadline.arg = f;
    if (first.ms == INT64_MAX)
        loop_timer_stop(f->sender->o.loop, &f->deadline);
    else
        loop_timer_at(f->sender->o.loop, &f->deadline, first);
}

bool shards_idle(const struct far_end *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        if (f->shards[i]->sending || f->shards[i]->first)
            return false;
    return true;
}

void shards_make(struct far_end *f, size_t n, const struct progress *before)
{
    int64_t newest = INT64_MIN;
    ASSERT(n > 0);
    ASSERT(shards_idle(f));                              /* FE2 */
    ASSERT(before ? before->shards == n : !f->resuming); /* FE2 */
    for (size_t i = 0; i < f->shards_count; i++)
        newest = f->shards[i]->newest_t > newest ? f->shards[i]->newest_t : newest;
    shards_free(f);
    f->shards = mem_alloc_array(n, sizeof(struct shard *));
    f->shards_count = f->shards_next = n;
    for (size_t i = 0; i < n; i++) {
        struct shard *s = f->shards[i] = MEM_NEW(struct shard);
        s->to = f;
        s->number = i;
        s->newest_t = before ? before->v[i].newest_t : newest;
        if (before) {
            s->resume = before->v[i].done;
            s->doubt = before->v[i].doubt;
        }
        s->post = (struct post){ .loop = f->sender->o.loop,
                                 .client = f->sender->client,
                                 .user_agent = f->sender->o.user_agent,
                                 .sign_in = f->sign_in,
                                 .again = again,
                                 .renew = renew,
                                 .answered = answered,
                                 .done = done,
                                 .arg = s };
        post_init(&s->post);
    }
    gauge_set(f->stats.gauges[FAR_SHARDS], (double)n);
}

static void free_line(struct out_batch **first)
{
    while (*first) {
        struct out_batch *b = *first;
        *first = b->next;
        out_batch_free(b);
    }
}

void shards_free(struct far_end *f)
{
    loop_timer_stop(f->sender->o.loop, &f->deadline);
    for (size_t i = 0; i < f->shards_count; i++) {
        struct shard *s = f->shards[i];
        post_deinit(&s->post);
        if (s->sending)
            out_batch_free(s->sending);
        free_line(&s->first);
        if (s->owner)
            f->sender->o.release(s->owner);
        mem_free(s);
    }
    free_line(&f->spare);
    mem_free(f->shards);
    f->shards = NULL;
    f->shards_count = 0;
}

void shards_configure(struct far_end *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        post_sign_in(&f->shards[i]->post, f->sign_in);
}
