/* The reading side of a queue manager: it turns WAL records into items of shards, and decides on
 * resharding. When a shard is full, reading stops in the middle of the record and resumes there
 * after a request has ended. */
#include "longterm/remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"

/* Reading yields to the event loop after this many records or items. */
#define ITERATION_RECORDS_MAX 256
#define ITERATION_ITEMS_MAX   50000
#define TAIL_RETRY_MS         5000
#define HORIZON_MS            (20 * 60 * 1000)

/* ---- items ---- */

struct item_position queue_manager_position(const struct queue_manager *f)
{
    if (f->has_record)
        return (struct item_position){ f->record.at, (uint32_t)f->item };
    return (struct item_position){ f->position, 0 };
}

static void drop(struct queue_manager *f, enum out_kind kind, enum queue_drop_reason why)
{
    counter_add(f->stats.dropped[kind][why], 1);
    f->dropped.events += why != DROP_TOO_OLD;
}

/* Returns the series of an item. Returns NULL and counts the item as dropped if it must not be
 * sent. */
static inline struct out_series *series_for_item(struct queue_manager *f, uint64_t ref, int64_t t,
                                                 enum out_kind kind)
{
    bool dropped;
    int64_t limit = f->config->queue.sample_age_limit_ms;
    if (limit && t < clock_wall_ms() - limit) {
        drop(f, kind, DROP_TOO_OLD);
        return NULL;
    }

    struct out_series *s = series_table_get(&f->series, ref, &dropped);
    if (!s)
        drop(f, kind, dropped ? DROP_RELABELLED : DROP_UNKNOWN);
    return s;
}

/* Advances the horizon beyond t. Returns false if the shards must become idle first (FE5). */
static bool move_horizon(struct queue_manager *f, int64_t t)
{
    f->at_horizon = f->shards_count > 1 && !shards_idle(f);
    if (!f->at_horizon)
        f->horizon = t > INT64_MAX - HORIZON_MS ? INT64_MAX : t + HORIZON_MS;
    return !f->at_horizon;
}

/* Returns the batch for a sample of s. Returns NULL with the flag cleared if reading must pause,
 * and NULL with the flag set if an earlier process has already sent the sample. */
static inline struct out_batch *batch_for(struct queue_manager *f, const struct out_series *s,
                                          int64_t t, bool *proceed)
{
    struct shard *sh = shard_of(f, s);
    struct out_batch *b = sh->last;
    *proceed = LIKELY(t <= f->horizon) || move_horizon(f, t);
    if (!*proceed)
        return NULL;

    /* In the common case, the previous item of this record went to the same batch. */
    if (LIKELY(b && !f->resuming && b->samples < (size_t)f->config->queue.max_samples_per_send &&
               tail_position_cmp(b->end.record, f->record.at) == 0)) {
        b->end.index = (uint32_t)f->item + 1;
        return b;
    }

    struct item_position place = queue_manager_position(f);
    if (f->resuming && item_position_cmp(place, sh->resume) < 0)
        return NULL;
    b = shard_batch_for(sh, place);
    *proceed = b != NULL;
    return b;
}

/* Accounts for a new sample and appends the deferred exemplar of its series, if any. */
static inline void added(struct queue_manager *f, struct out_batch *b, struct out_series *s,
                         int64_t t, enum out_kind kind)
{
    f->pending[kind]++;
    f->highest_t = t > f->highest_t ? t : f->highest_t;
    if (UNLIKELY(s->is_late)) {
        out_batch_exemplar(b, s, series_table_late(&f->series, s));
        f->pending[OUT_EXEMPLAR]++;
        series_table_set_late(&f->series, s, NULL);
    }
}

static bool enqueue_float(struct queue_manager *f, const struct tail_sample *x)
{
    bool proceed = true;
    struct out_series *s = series_for_item(f, x->ref, x->t, OUT_FLOAT);
    struct out_batch *b = s ? batch_for(f, s, x->t, &proceed) : NULL;
    if (b) {
        out_batch_float(b, s, x->t, x->v);
        added(f, b, s, x->t, OUT_FLOAT);
    }
    return proceed;
}

/* The fast path for a single shard: appends the floats that follow the current one to the same
 * batch. Leaves f->item at the last sample appended. */
static void enqueue_following_floats(struct queue_manager *f)
{
    struct out_batch *b = f->shards[0]->last;
    if (f->shards_count > 1 || f->resuming || f->config->queue.sample_age_limit_ms || !b ||
        tail_position_cmp(b->end.record, f->record.at) != 0 || b->end.index != f->item + 1)
        return;

    const struct tail_sample *last = &f->record.samples[f->item];
    const size_t room = (size_t)f->config->queue.max_samples_per_send - b->samples,
                 left = f->record.samples_count - f->item - 1;
    const size_t n = out_batch_floats(b, &f->series, last + 1, room < left ? room : left, last->t);
    f->pending[OUT_FLOAT] += n;
    f->item += n;
    b->end.index += (uint32_t)n;
}

static bool enqueue_histogram(struct queue_manager *f, const struct tail_histogram *x)
{
    bool proceed = true;
    if (!f->config->send_native_histograms)
        return true;
    if (!f->v2 && (x->h ? x->h->schema : x->fh->schema) == HISTOGRAM_SCHEMA_CUSTOM) {
        drop(f, OUT_HISTOGRAM, DROP_CUSTOM_BUCKETS);
        return true;
    }

    struct out_series *s = series_for_item(f, x->ref, x->t, OUT_HISTOGRAM);
    struct out_batch *b = s ? batch_for(f, s, x->t, &proceed) : NULL;
    if (b) {
        out_batch_histogram(b, s, x->t, x->h, x->fh);
        added(f, b, s, x->t, OUT_HISTOGRAM);
    }
    return proceed;
}

/* Receivers accept no exemplar without a sample. An exemplar therefore joins the batch of the
 * preceding sample of its series, or is deferred to the next sample if that batch has left the
 * queue. */
static void enqueue_exemplar(struct queue_manager *f, const struct tail_exemplar *x)
{
    struct buf encoded = { 0 };
    struct out_series *s =
        f->config->send_exemplars ? series_for_item(f, x->ref, x->e.t, OUT_EXEMPLAR) : NULL;
    if (!s ||
        (f->resuming && item_position_cmp(queue_manager_position(f), shard_of(f, s)->resume) < 0))
        return;

    out_exemplar_write(&encoded, &x->e);
    struct out_batch *b = shard_queued_batch_of(f, s);
    if (b) {
        out_batch_exemplar(b, s, buf_view(&encoded));
        f->pending[OUT_EXEMPLAR]++;
        buf_deinit(&encoded);
    } else {
        series_table_set_late(&f->series, s, &encoded);
    }
}

/* Enqueues the rest of the current record. Returns false if reading must pause; f->item is then the
 * item to resume at. */
static bool enqueue_record(struct queue_manager *f)
{
    const struct tail_batch *r = &f->record;
    if (f->item == 0) {
        for (size_t i = 0; i < r->series_count; i++)
            series_table_put(&f->series, &r->series[i], r->segment);
        for (size_t i = 0; i < r->metadata_count; i++)
            series_table_describe(&f->series, &r->metadata[i]);
        if (r->series_collected) {
            shards_hold(f, r->collected_before);
            series_table_collect(&f->series, r->collected_before);
        }
    }

    for (; f->item < r->samples_count; f->item++) {
        if (!enqueue_float(f, &r->samples[f->item]))
            return false;
        enqueue_following_floats(f);
    }
    for (; f->item < r->histograms_count; f->item++)
        if (!enqueue_histogram(f, &r->histograms[f->item]))
            return false;
    for (; f->item < r->exemplars_count; f->item++)
        enqueue_exemplar(f, &r->exemplars[f->item]);
    return true;
}

/* ---- the WAL ---- */

/* Closes the WAL reader and retries later, because the error may be temporary, such as too many
 * open files. */
static void tail_failed(struct queue_manager *f, const struct err *err)
{
    log_error("Failed to read WAL for remote write, retrying", LOG_STR("remote_name", f->name),
              LOG_ERR(err));
    if (f->tail)
        tail_close(f->tail);
    f->tail = NULL;
    loop_timer_in(f->sender->o.loop, &f->more, TAIL_RETRY_MS);
}

static bool next_record(struct queue_manager *f)
{
    struct err err = { 0 };
    bool got;
    if (!tail_next(f->tail, &f->record, &got, &err)) {
        tail_failed(f, &err);
        return false;
    }

    /* A new reader first returns earlier series records, which must not move the position back. */
    if (tail_position_cmp(f->record.next, f->position) > 0)
        f->position = f->record.next;
    f->item = 0;
    f->has_record = got;

    if (got && f->record.skipped)
        log_warn("WAL was truncated before remote write had sent all samples",
                 LOG_STR("remote_name", f->name), LOG_STR("url", f->url));
    return got;
}

/* Returns whether reading is still before the end of what an earlier process sent. */
static bool resumes(const struct queue_manager *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        if (item_position_cmp(queue_manager_position(f), f->shards[i]->in_flight_end) < 0)
            return true;
    return false;
}

/* Reads until the WAL is exhausted, a shard is full, or it is time to yield to the event loop. */
static void read_records(struct queue_manager *f)
{
    size_t items = 0;

    /* Shards that are about to be replaced get no more items (FE2). */
    ASSERT(f->shards_next == f->shards_count);
    for (size_t n = 0; n < ITERATION_RECORDS_MAX && items < ITERATION_ITEMS_MAX; n++) {
        if (!f->has_record && !next_record(f))
            return;
        size_t from = f->item;
        f->blocked = !enqueue_record(f);
        items += f->item - from;
        if (f->blocked) {
            counter_add(f->stats.counters[QUEUE_STAT_ENQUEUE_RETRIES], !f->at_horizon);
            return;
        }
        f->has_record = false;
        f->resuming = f->resuming && resumes(f);
    }
    loop_timer_in(f->sender->o.loop, &f->more, 0);
}

void queue_manager_pump(struct queue_manager *f)
{
    struct err err = { 0 };
    if (!f->tail) {
        if (timer_is_armed(&f->more.entry))
            return;
        if (!f->sender->o.open_tail(f->sender->o.arg, &f->position, &f->tail, &err)) {
            tail_failed(f, &err);
            return;
        }
    }

    if (f->shards_next != f->shards_count) {
        if (!shards_idle(f)) {
            shards_send_due(f); /* The queued batches must be sent before resharding. */
            return;
        }
        shards_make(f, f->shards_next, NULL);
        queue_manager_save(f);
    }

    read_records(f);
    shards_send_due(f);
}

static void read_more(void *arg)
{
    queue_manager_pump(arg);
}

/* ---- resharding ---- */

/* Limits a shard count to what progress_read() accepts. */
static size_t shards_allowed(int64_t configured)
{
    return configured < PROGRESS_SHARDS_MAX ? (size_t)configured : PROGRESS_SHARDS_MAX;
}

void queue_manager_tick(struct queue_manager *f)
{
    const struct remote_queue_config *q = &f->config->queue;
    struct remote_sender *s = f->sender;
    mono_ms now = loop_now(s->o.loop);
    int64_t newest = atomic_load(&s->newest_t);

    moving_rate_update(&f->dropped);
    moving_rate_update(&f->sent);
    moving_rate_update(&f->busy);
    gauge_set(f->stats.gauges[QUEUE_STAT_BEHIND_BYTES],
              f->tail ? (double)tail_behind_bytes(f->tail) : 0);

    const struct sharding_view v = {
        .shards = f->shards_count,
        .min = shards_allowed(q->min_shards),
        .max = shards_allowed(q->max_shards),
        .in = s->in.rate,
        .dropped = f->dropped.rate,
        .sent = f->sent.rate,
        .busy = f->busy.rate,
        .behind_s = newest > f->highest_sent_t && f->highest_sent_t
                        ? (double)((newest - f->highest_sent_t) / 1000)
                        : 0,
    };

    double wanted = -1;
    size_t n = sharding_choose(&v, &wanted);

    /* The count restored from an earlier process may be outside the limits. */
    n = n < v.min ? v.min : n > v.max ? v.max : n;
    if (wanted >= 0)
        gauge_set(f->stats.gauges[QUEUE_STAT_SHARDS_WANTED], wanted);

    bool healthy = mono_before(now, mono_add(f->sent_at, SHARDING_INTERVAL_MS)) &&
                   !mono_before(now, f->no_resharding_until);
    if (healthy && !f->resuming && n != f->shards_count && f->shards_next == f->shards_count) {
        log_info("Changing the number of remote write shards", LOG_STR("remote_name", f->name),
                 LOG_INT("from", f->shards_count), LOG_INT("to", n));
        f->shards_next = n;
    }

    queue_manager_update_progress(f);
    queue_manager_pump(f);
}

/* ---- lifecycle ---- */

static struct str copy_str(struct str s)
{
    return str_of(mem_dup(s.p, s.n), s.n);
}

struct str queue_manager_redact_url(struct str url)
{
    struct arena a;
    struct http_url u;
    struct err ignored;
    struct buf b = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    if (http_url_parse(&a, url, &u, &ignored))
        http_url_write_redacted(&b, &u);

    struct str out = copy_str(buf_view(&b));
    buf_deinit(&b);
    arena_deinit(&a);
    return out;
}

/* Clamps a saved position to the end of the WAL. If the WAL was removed or shortened by a repair,
 * everything written from now on is new, whatever its position. */
static void clamp_position(struct item_position *p, struct tail_position end)
{
    if (tail_position_cmp(p->record, end) >= 0)
        *p = (struct item_position){ end, 0 };
}

/* Creates the shards and starts reading at the oldest item that any of them had not sent. */
static void restore_progress(struct queue_manager *f, struct progress *before)
{
    size_t n = shards_allowed(f->config->queue.min_shards);
    f->position = f->sender->o.log_end(f->sender->o.arg);
    for (size_t i = 0; !f->sender->applied && i < before->shards; i++) {
        clamp_position(&before->v[i].done, f->position);
        clamp_position(&before->v[i].in_flight_end, f->position);
    }

    if (before->shards) {
        n = before->shards;
        f->position = before->v[0].done.record;
        f->resuming = true;
        for (size_t i = 1; i < n; i++)
            if (tail_position_cmp(before->v[i].done.record, f->position) < 0)
                f->position = before->v[i].done.record;
    }
    shards_make(f, n, before->shards ? before : NULL);
}

static void publish_limits(struct queue_manager *f)
{
    const struct remote_queue_config *q = &f->config->queue;
    gauge_set(f->stats.gauges[QUEUE_STAT_CAPACITY], (double)q->capacity);
    gauge_set(f->stats.gauges[QUEUE_STAT_SHARDS_MAX], (double)q->max_shards);
    gauge_set(f->stats.gauges[QUEUE_STAT_SHARDS_MIN], (double)q->min_shards);
    gauge_set(f->stats.gauges[QUEUE_STAT_SHARDS_WANTED], (double)q->min_shards);
    gauge_set(f->stats.gauges[QUEUE_STAT_MOST_PER_SEND], (double)q->max_samples_per_send);
}

void queue_manager_configure(struct queue_manager *f, const struct remote_write_config *c,
                             struct labels external, void *owner)
{
    struct remote_sender *s = f->sender;
    struct remote_auth *before = f->auth;
    void *owner_before = f->owner;
    ASSERT(c->queue.max_samples_per_send > 0 && c->queue.capacity > 0);

    s->o.retain(owner);
    f->config = c;
    f->owner = owner;
    f->series.external = external;
    f->series.rules = c->relabel;
    f->series.rules_count = c->relabel_count;

    f->auth = remote_auth_new(s->client, s->o.fs, c);
    shards_configure(f);
    metadata_configure(f);

    remote_auth_free(before);
    if (owner_before)
        s->o.release(owner_before);
}

struct queue_manager *queue_manager_new(struct remote_sender *s,
                                        const struct remote_write_config *c, struct labels external,
                                        void *owner, struct str name, struct str hash,
                                        struct str path, struct progress *before)
{
    struct queue_manager *f = MEM_NEW(struct queue_manager);
    f->sender = s;
    f->name = copy_str(name);
    f->hash = copy_str(hash);
    f->url = queue_manager_redact_url(c->url);
    f->v2 = str_eq(c->protobuf_message, STR(REMOTE_WRITE_V2));
    f->more = (struct loop_timer){ .fire = read_more, .arg = f };

    queue_stats_find(&f->stats, &s->stats, f->name, f->url);
    series_table_init(&f->series, s->texts);
    queue_manager_configure(f, c, external, owner);
    publish_limits(f);

    progress_open(&f->file, s->o.fs, path);
    restore_progress(f, before);
    queue_manager_save(f);
    metadata_start(f);
    loop_timer_in(s->o.loop, &f->more, 0);
    return f;
}

void queue_manager_free(struct queue_manager *f)
{
    struct remote_sender *s = f->sender;
    queue_manager_save(f);

    loop_timer_stop(s->o.loop, &f->more);
    metadata_stop(f);
    shards_free(f);
    if (f->tail)
        tail_close(f->tail);
    remote_auth_free(f->auth);
    series_table_deinit(&f->series);
    progress_close(&f->file);
    queue_stats_remove(&s->stats, f->name, f->url);
    s->o.release(f->owner);

    mem_free((void *)(uintptr_t)f->name.p);
    mem_free((void *)(uintptr_t)f->url.p);
    mem_free((void *)(uintptr_t)f->hash.p);
    mem_free(f);
}

void queue_manager_flush(struct queue_manager *f)
{
    f->flushing = true;
    queue_manager_pump(f);
}

bool queue_manager_is_drained(const struct queue_manager *f)
{
    bool waits = false;
    for (size_t i = 0; i < f->shards_count; i++) {
        const struct shard *sh = f->shards[i];
        if (sh->sending && !sh->post.failing)
            return false;
        if (!sh->sending && sh->first)
            return false;
        waits |= sh->sending != NULL;
    }
    return waits || !f->tail || (!f->has_record && tail_behind_bytes(f->tail) == 0);
}
