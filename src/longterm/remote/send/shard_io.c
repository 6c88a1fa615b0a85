/* The sending side of a queue manager. Each shard has a queue of batches and at most one request in
 * flight. */
#include "longterm/remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"

#define WARN_INTERVAL_MS 60000

/* ---- batch queues ---- */

struct out_batch *shard_queued_batch_of(const struct queue_manager *f, const struct out_series *s)
{
    struct out_batch *b = shard_of(f, s)->first;
    while (b && b->number != s->batch)
        b = b->next;
    return b;
}

void shards_hold(const struct queue_manager *f, uint32_t segment)
{
    for (size_t i = 0; i < f->shards_count; i++) {
        if (f->shards[i]->sending)
            out_batch_hold(f->shards[i]->sending, segment);
        for (const struct out_batch *b = f->shards[i]->first; b; b = b->next)
            out_batch_hold(b, segment);
    }
}

static size_t max_samples_per_send(const struct queue_manager *f)
{
    return (size_t)f->config->queue.max_samples_per_send;
}

/* Returns whether a batch must end here, so that the request that was in flight in an earlier
 * process is repeated with the same samples. */
static bool is_boundary(const struct shard *s, const struct out_batch *b,
                        struct item_position position)
{
    return item_position_cmp(b->first, s->in_flight_end) < 0 &&
           item_position_cmp(position, s->in_flight_end) >= 0;
}

struct out_batch *shard_batch_for(struct shard *s, struct item_position position)
{
    struct queue_manager *f = s->manager;
    struct out_batch *b = s->last;
    if (!b || b->samples >= max_samples_per_send(f) || is_boundary(s, b, position)) {
        size_t batches_max = (size_t)f->config->queue.capacity / max_samples_per_send(f);
        if (s->batches > (batches_max ? batches_max : 1))
            return NULL;

        b = f->spare ? f->spare : out_batch_new();
        f->spare = b->next;
        ASSERT(b->n == 0);
        b->next = NULL;
        b->number = ++f->batches_opened;
        b->first = position;
        b->opened = loop_now(f->sender->o.loop);

        *(s->last ? &s->last->next : &s->first) = b;
        s->last = b;
        s->batches++;
    }

    b->end = (struct item_position){ position.record, position.index + 1 };
    return b;
}

static mono_ms due(const struct shard *s)
{
    return mono_add(s->first->opened, s->manager->config->queue.batch_send_deadline_ms);
}

static bool is_due(const struct shard *s)
{
    const struct queue_manager *f = s->manager;
    const struct out_batch *b = s->first;
    return b && (b != s->last || b->samples >= max_samples_per_send(f) || f->flushing ||
                 f->shards_next != f->shards_count || f->at_horizon ||
                 !mono_before(loop_now(f->sender->o.loop), due(s)));
}

/* ---- progress ---- */

/* Items that an earlier process had in flight count as in flight until their request ends. */
struct shard_progress shard_progress_of(const struct shard *s)
{
    struct item_position on_done = s->sending ? s->sending->first
                                   : s->first ? s->first->first
                                              : queue_manager_position(s->manager);
    on_done = item_position_cmp(on_done, s->resume) < 0 ? s->resume : on_done;
    struct item_position in_flight_end = s->sending ? s->sending->end : on_done;
    return (struct shard_progress){ on_done,
                                    item_position_cmp(in_flight_end, s->in_flight_end) < 0
                                        ? s->in_flight_end
                                        : in_flight_end,
                                    s->newest_t };
}

static void update_shard_progress(const struct shard *s)
{
    struct err err = { 0 };
    const struct shard_progress p = shard_progress_of(s);
    if (!progress_update(&s->manager->file, s->number, &p, &err))
        log_error("Failed to save remote write progress", LOG_STR("remote_name", s->manager->name),
                  LOG_ERR(&err));
}

void queue_manager_update_progress(const struct queue_manager *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        update_shard_progress(f->shards[i]);
}

struct progress queue_manager_progress(const struct queue_manager *f)
{
    struct progress p = { f->shards_count, mem_alloc_array(f->shards_count, sizeof *p.v) };
    for (size_t i = 0; i < f->shards_count; i++)
        p.v[i] = shard_progress_of(f->shards[i]);
    return p;
}

void queue_manager_save(struct queue_manager *f)
{
    struct err err = { 0 };
    struct progress p = queue_manager_progress(f);
    if (!progress_save(&f->file, &p, &err))
        log_error("Failed to save remote write progress", LOG_STR("remote_name", f->name),
                  LOG_ERR(&err));
    progress_deinit(&p);
}

/* ---- requests ---- */

void queue_manager_adopt_config(const struct queue_manager *f, struct post *p, void **owner)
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

/* Encodes the batch in flight, without the samples that are too old by now. Returns false if
 * nothing is left. */
static bool write_message(struct shard *s)
{
    struct queue_manager *f = s->manager;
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
    struct queue_manager *f = s->manager;
    struct out_batch *b = s->sending;
    ASSERT(!s->post.in_flight); /* FE1 */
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

/* Starts a request for the first batch if the shard has none in flight and the batch is due. */
static void send_next_batch(struct shard *s)
{
    struct queue_manager *f = s->manager;
    while (!s->sending && is_due(s)) {
        struct out_batch *b = s->first;
        s->first = b->next;
        s->last = s->first ? s->last : NULL;
        s->batches--;
        ASSERT((s->batches == 0) == !s->first);
        ASSERT(b->samples > 0); /* Only a sample opens a batch. */

        s->sending = b;
        s->message = (struct message_result){ 0 };
        queue_manager_adopt_config(f, &s->post, &s->owner);
        if (f->v2)
            sender_refresh_families(f->sender, f->sender->families.missed ? 5000 : 60000);
        if (!write_message(s)) {
            end_batch(s);
            continue;
        }

        update_shard_progress(s);
        s->watch = stopwatch_start();
        post_start(&s->post);
    }
}

/* An endpoint that does not support version 2.0 has stored nothing. This batch and all later ones
 * are sent to it as 1.0. */
static void fall_back(struct shard *s, const struct post_result *r)
{
    struct queue_manager *f = s->manager;
    if (f->v2)
        log_warn("Remote write endpoint does not support version 2.0, falling back to 1.0",
                 LOG_STR("remote_name", f->name), LOG_STR("url", f->url), LOG_ERR(&r->err));
    f->v2 = false;
    (void)write_message(s);
    post_start(&s->post);
}

static void count_failures(struct shard *s, const struct post_result *r)
{
    _Static_assert(OUT_FLOAT == 0 && OUT_HISTOGRAM == 1 && OUT_EXEMPLAR == 2,
                   "the order of post_result.written");
    struct queue_manager *f = s->manager;
    uint64_t failed = 0;

    for (size_t i = 0; i < OUT_KINDS; i++) {
        uint64_t sent = s->message.sent.of[i], accepted = r->counted                ? r->written[i]
                                                          : r->end == POST_ACCEPTED ? sent
                                                                                    : 0;
        if (accepted < sent) {
            counter_add(f->stats.counters[QUEUE_STAT_FAILED + i], sent - accepted);
            failed += sent - accepted;
        }
    }

    if (r->end == POST_REJECTED)
        log_error("Remote write endpoint rejected request, not retrying",
                  LOG_STR("remote_name", f->name), LOG_STR("url", f->url), LOG_INT("count", failed),
                  LOG_ERR(&r->err));
}

static void on_done(void *arg, const struct post_result *r)
{
    struct shard *s = arg;
    struct queue_manager *f = s->manager;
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
    counter_add(f->stats.counters[QUEUE_STAT_BYTES], s->post.body.n);
    if (s->message.highest > f->highest_sent_t) {
        f->highest_sent_t = s->message.highest;
        gauge_set(f->stats.gauges[QUEUE_STAT_HIGHEST_SENT], (double)(f->highest_sent_t / 1000));
    }
    s->newest_t = s->message.highest > s->newest_t ? s->message.highest : s->newest_t;

    end_batch(s);
    send_next_batch(s);
    if (!s->sending)
        update_shard_progress(s);
    if (f->blocked || f->shards_next != f->shards_count)
        queue_manager_pump(f);
    else
        shards_send_due(f);
}

/* Counts a retry, postpones resharding and logs a rate-limited warning. */
static void on_retryable_error(void *arg, const struct err *why, int64_t pause_ms)
{
    struct shard *s = arg;
    struct queue_manager *f = s->manager;
    mono_ms now = loop_now(f->sender->o.loop), until = mono_add(now, 2 * pause_ms);

    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(f->stats.counters[QUEUE_STAT_RETRIED + i], s->message.sent.of[i]);
    if (mono_before(f->no_resharding_until, until))
        f->no_resharding_until = until;

    if (f->warned_at.ms == 0 || !mono_before(now, mono_add(f->warned_at, WARN_INTERVAL_MS))) {
        log_warn("Failed to send remote write request, retrying", LOG_STR("remote_name", f->name),
                 LOG_STR("url", f->url), LOG_ERR(why));
        f->warned_at = now;
    }
}

static bool prepare_retry(void *arg)
{
    struct shard *s = arg;
    int64_t limit = s->manager->config->queue.sample_age_limit_ms;
    queue_manager_adopt_config(s->manager, &s->post, &s->owner);
    return !limit || s->message.lowest >= clock_wall_ms() - limit || write_message(s);
}

static void on_attempt_done(void *arg, double seconds)
{
    struct shard *s = arg;
    struct queue_manager *f = s->manager;
    histogram_observe(f->stats.duration, seconds);
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(f->stats.counters[QUEUE_STAT_SENT + i], s->message.sent.of[i]);
}

/* ---- all shards ---- */

static void deadline(void *arg)
{
    shards_send_due(arg);
}

void shards_send_due(struct queue_manager *f)
{
    mono_ms first = MONO_NEVER;
    for (size_t i = 0; i < f->shards_count; i++) {
        send_next_batch(f->shards[i]);
        if (f->shards[i]->first && !f->shards[i]->sending)
            first = mono_min(first, due(f->shards[i]));
    }

    for (size_t i = 0; i < OUT_KINDS; i++)
        gauge_set(f->stats.gauges[QUEUE_STAT_PENDING + i], (double)f->pending[i]);
    gauge_set(f->stats.gauges[QUEUE_STAT_HIGHEST], (double)(f->highest_t / 1000));

    f->deadline.fire = deadline;
    f->deadline.arg = f;
    if (first.ms == INT64_MAX)
        loop_timer_stop(f->sender->o.loop, &f->deadline);
    else
        loop_timer_at(f->sender->o.loop, &f->deadline, first);
}

bool shards_idle(const struct queue_manager *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        if (f->shards[i]->sending || f->shards[i]->first)
            return false;
    return true;
}

void shards_make(struct queue_manager *f, size_t n, const struct progress *before)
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
        s->manager = f;
        s->number = i;
        s->newest_t = before ? before->v[i].newest_t : newest;
        if (before) {
            s->resume = before->v[i].done;
            s->in_flight_end = before->v[i].in_flight_end;
        }

        s->post = (struct post){ .loop = f->sender->o.loop,
                                 .client = f->sender->client,
                                 .user_agent = f->sender->o.user_agent,
                                 .auth = f->auth,
                                 .on_failure = on_retryable_error,
                                 .before_retry = prepare_retry,
                                 .on_attempt = on_attempt_done,
                                 .done = on_done,
                                 .arg = s };
        post_init(&s->post);
    }
    gauge_set(f->stats.gauges[QUEUE_STAT_SHARDS], (double)n);
}

static void free_batches(struct out_batch **first)
{
    while (*first) {
        struct out_batch *b = *first;
        *first = b->next;
        out_batch_free(b);
    }
}

void shards_free(struct queue_manager *f)
{
    loop_timer_stop(f->sender->o.loop, &f->deadline);
    for (size_t i = 0; i < f->shards_count; i++) {
        struct shard *s = f->shards[i];
        post_deinit(&s->post);
        if (s->sending)
            out_batch_free(s->sending);
        free_batches(&s->first);
        if (s->owner)
            f->sender->o.release(s->owner);
        mem_free(s);
    }

    free_batches(&f->spare);
    mem_free(f->shards);
    f->shards = NULL;
    f->shards_count = 0;
}

void shards_configure(struct queue_manager *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        post_set_auth(&f->shards[i]->post, f->auth);
}
