/* The reading side of a queue manager: it turns WAL records into items of shards, and decides on
 * resharding. When a shard is full, reading stops in the middle of the record and resumes there
 * after a request has ended. */
#include "remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "model/sample.h"
#include "remote/send/classic_int.h"

/* Reading yields to the event loop after this many records or items. */
#define ITERATION_RECORDS_MAX 256
#define ITERATION_ITEMS_MAX   50000
#define TAIL_RETRY_MS         5000
/* How far the sample timestamps of one shard may run ahead of those of another (FE5). */
#define HORIZON_MS (20 * 60 * 1000)

/* ---- items ---- */

struct item_position queue_manager_position(const struct queue_manager *manager)
{
    if (manager->reader.has_record)
        return (struct item_position){ manager->reader.record.at, (uint32_t)manager->reader.item };
    return (struct item_position){ manager->reader.position, 0 };
}

static void count_dropped(struct queue_manager *manager, enum out_kind kind,
                          enum queue_drop_reason why)
{
    counter_add(manager->stats.dropped[kind][why], 1);
    if (why != DROP_TOO_OLD && why != DROP_RATE_LIMITED)
        manager->resharding.dropped.events++;
}

/* Returns the series of an item. Returns NULL and counts the item as dropped if it must not be
 * sent. */
static inline struct out_series *series_for_item(struct queue_manager *manager, uint64_t ref,
                                                 int64_t t, enum out_kind kind)
{
    bool dropped;
    int64_t limit = manager->config->queue.sample_age_limit_ms;
    if (limit && t < clock_wall_ms() - limit) {
        count_dropped(manager, kind, DROP_TOO_OLD);
        return NULL;
    }

    struct out_series *series = series_table_get(&manager->series, ref, &dropped);
    if (LIKELY(series && !manager->reader.skipping))
        return series;

    if (series)
        count_dropped(manager, kind, DROP_RATE_LIMITED);
    else
        count_dropped(manager, kind, dropped ? DROP_RELABELLED : DROP_UNKNOWN);
    return NULL;
}

/* Advances the horizon beyond t. Returns false if the shards must become idle first (FE5). */
static bool move_horizon(struct queue_manager *manager, int64_t t)
{
    manager->reader.at_horizon = manager->shards_count > 1 && !shards_idle(manager);
    if (!manager->reader.at_horizon)
        manager->reader.horizon = t > INT64_MAX - HORIZON_MS ? INT64_MAX : t + HORIZON_MS;
    return !manager->reader.at_horizon;
}

/* Returns the batch for a sample of the series. Returns NULL with *proceed cleared if reading
 * must pause, and NULL with *proceed set if an earlier process has already sent the sample. */
static inline struct out_batch *batch_for(struct queue_manager *manager,
                                          const struct out_series *series, int64_t t, bool *proceed)
{
    struct shard *shard = shard_of(manager, series);
    struct out_batch *batch = shard->last;
    *proceed = LIKELY(t <= manager->reader.horizon) || move_horizon(manager, t);
    if (!*proceed)
        return NULL;

    /* In the common case, the previous item of this record went to the same batch. */
    if (LIKELY(batch && !manager->reader.resuming &&
               batch->samples < (size_t)manager->config->queue.max_samples_per_send &&
               tail_position_cmp(batch->end.record, manager->reader.record.at) == 0)) {
        batch->end.index = (uint32_t)manager->reader.item + 1;
        return batch;
    }

    struct item_position position = queue_manager_position(manager);
    if (manager->reader.resuming && item_position_cmp(position, shard->resume) < 0)
        return NULL;
    batch = shard_batch_for(shard, position);
    *proceed = batch != NULL;
    return batch;
}

/* Accounts for a new sample and appends the deferred exemplar of its series, if any. */
static inline void on_sample_added(struct queue_manager *manager, struct out_batch *batch,
                                   struct out_series *series, int64_t t, enum out_kind kind)
{
    manager->pending[kind]++;
    manager->highest_t = max_i64(t, manager->highest_t);
    if (UNLIKELY(series->has_deferred)) {
        out_batch_exemplar(batch, series, series_table_deferred(&manager->series, series));
        manager->pending[OUT_EXEMPLAR]++;
        series_table_set_deferred(&manager->series, series, NULL);
    }
}

/* Appends the samples that stand for one item of the WAL. They all go into one batch, even if that
 * exceeds max_samples_per_send. */
static void add_classic_samples(struct queue_manager *manager, struct out_batch *batch, int64_t t,
                                struct classic_samples samples)
{
    for (size_t i = 0; i < samples.n; i++) {
        out_batch_float(batch, samples.v[i].series, t, samples.v[i].value);
        on_sample_added(manager, batch, samples.v[i].series, t, OUT_FLOAT);
    }
    manager->resharding.expanded.events += (double)samples.n - 1;
}

/* Returns whether the previous sample of series, which may be NULL, became a classic histogram. */
static inline bool is_sent_as_classic(const struct queue_manager *manager,
                                      const struct out_series *series)
{
    return manager->config->convert_nhcb_to_classic && series &&
           out_classic_is_active(&manager->series, series);
}

/* Marks the classic series of a histogram as stale when a sample of another type follows it.
 * Returns true if there were any. */
static inline bool end_classic_series(struct queue_manager *manager, struct out_batch *batch,
                                      const struct out_series *series, int64_t t)
{
    if (LIKELY(!is_sent_as_classic(manager, series)))
        return false;
    add_classic_samples(manager, batch, t, out_classic_end(&manager->series, series));
    return true;
}

static bool enqueue_float(struct queue_manager *manager, const struct tail_sample *sample)
{
    bool proceed = true;
    struct out_series *series = series_for_item(manager, sample->ref, sample->t, OUT_FLOAT);
    struct out_batch *batch = series ? batch_for(manager, series, sample->t, &proceed) : NULL;
    if (!batch)
        return proceed;

    const bool was_classic = end_classic_series(manager, batch, series, sample->t);
    if (!was_classic || !is_stale_nan(sample->v)) {
        out_batch_float(batch, series, sample->t, sample->v);
        on_sample_added(manager, batch, series, sample->t, OUT_FLOAT);
    }
    return true;
}

/* The fast path for a single shard: appends the floats that follow the current one to the same
 * batch. Leaves manager->reader.item at the last sample appended. */
static void enqueue_following_floats(struct queue_manager *manager)
{
    struct out_batch *batch = manager->shards[0]->last;
    /* The fast path checks neither the age, the position nor the previous type of a sample. It
     * also requires that the current sample was the last one added to the batch. */
    if (manager->shards_count > 1 || manager->reader.resuming ||
        manager->config->queue.sample_age_limit_ms || manager->config->convert_nhcb_to_classic ||
        !batch || tail_position_cmp(batch->end.record, manager->reader.record.at) != 0 ||
        batch->end.index != manager->reader.item + 1)
        return;

    const struct tail_sample *last = &manager->reader.record.samples[manager->reader.item];
    const size_t room = (size_t)manager->config->queue.max_samples_per_send - batch->samples;
    const size_t left = manager->reader.record.samples_count - manager->reader.item - 1;
    const size_t n =
        out_batch_floats(batch, &manager->series, last + 1, min_size(room, left), last->t);
    manager->pending[OUT_FLOAT] += n;
    manager->reader.item += n;
    batch->end.index += (uint32_t)n;
}

static bool enqueue_as_classic(struct queue_manager *manager, const struct tail_histogram *sample)
{
    struct out_series *series = series_for_item(manager, sample->ref, sample->t, OUT_HISTOGRAM);
    if (!series)
        return true;
    if (out_series_name(manager->series.texts, series).n == 0) {
        count_dropped(manager, OUT_HISTOGRAM, DROP_NOT_CONVERTED);
        return true;
    }

    bool proceed;
    struct out_batch *batch = batch_for(manager, series, sample->t, &proceed);
    if (batch)
        add_classic_samples(manager, batch, sample->t,
                            out_classic_convert(&manager->series, series, sample));
    return proceed;
}

static bool enqueue_histogram(struct queue_manager *manager, const struct tail_histogram *sample)
{
    const struct remote_write_config *config = manager->config;
    const int32_t schema = sample->h ? sample->h->schema : sample->fh->schema;
    if (schema == HISTOGRAM_SCHEMA_CUSTOM && config->convert_nhcb_to_classic)
        return enqueue_as_classic(manager, sample);

    /* Even a histogram that is not sent ends the classic series of its predecessor. */
    bool dropped, proceed = true;
    if (!config->send_native_histograms &&
        !is_sent_as_classic(manager, series_table_get(&manager->series, sample->ref, &dropped)))
        return true;
    if (schema == HISTOGRAM_SCHEMA_CUSTOM && !manager->v2) {
        count_dropped(manager, OUT_HISTOGRAM, DROP_CUSTOM_BUCKETS);
        return true;
    }

    struct out_series *series = series_for_item(manager, sample->ref, sample->t, OUT_HISTOGRAM);
    struct out_batch *batch = series ? batch_for(manager, series, sample->t, &proceed) : NULL;
    if (!batch)
        return proceed;

    const bool was_classic = end_classic_series(manager, batch, series, sample->t);
    const bool is_stale = is_stale_nan(sample->h ? sample->h->sum : sample->fh->sum);
    if (config->send_native_histograms && (!was_classic || !is_stale)) {
        out_batch_histogram(batch, series, sample->t, sample->h, sample->fh);
        on_sample_added(manager, batch, series, sample->t, OUT_HISTOGRAM);
    }
    return true;
}

/* Receivers accept no exemplar without a sample. An exemplar therefore joins the batch of the
 * preceding sample of its series, or is deferred to the next sample if that batch has left the
 * queue. */
static void enqueue_exemplar(struct queue_manager *manager, const struct tail_exemplar *exemplar)
{
    struct buf encoded = { 0 };
    struct out_series *series =
        manager->config->send_exemplars
            ? series_for_item(manager, exemplar->ref, exemplar->e.t, OUT_EXEMPLAR)
            : NULL;
    if (!series ||
        (manager->reader.resuming &&
         item_position_cmp(queue_manager_position(manager), shard_of(manager, series)->resume) < 0))
        return;

    if (is_sent_as_classic(manager, series))
        series = out_classic_bucket(&manager->series, series, exemplar->e.value);
    out_exemplar_write(&encoded, &exemplar->e);
    struct out_batch *batch = shard_queued_batch_of(manager, series);
    if (batch) {
        out_batch_exemplar(batch, series, buf_view(&encoded));
        manager->pending[OUT_EXEMPLAR]++;
        buf_deinit(&encoded);
    } else {
        series_table_set_deferred(&manager->series, series, &encoded);
    }
}

/* Enqueues the rest of the current record. Returns false if reading must pause;
 * manager->reader.item is then the item to resume at. */
static bool enqueue_record(struct queue_manager *manager)
{
    const struct tail_batch *record = &manager->reader.record;
    manager->reader.skipping = rate_limit_skips(&manager->rate_limit, record->at);

    /* A record that is resumed in the middle has had its series and metadata applied already. */
    if (manager->reader.item == 0) {
        for (size_t i = 0; i < record->series_count; i++)
            series_table_put(&manager->series, &record->series[i], record->segment);
        for (size_t i = 0; i < record->metadata_count; i++)
            series_table_describe(&manager->series, &record->metadata[i]);
        if (record->series_collected) {
            shards_hold(manager, record->collected_before);
            series_table_collect(&manager->series, record->collected_before);
        }
    }

    /* A record holds items of one kind, so the three loops can share an index. */
    for (; manager->reader.item < record->samples_count; manager->reader.item++) {
        if (!enqueue_float(manager, &record->samples[manager->reader.item]))
            return false;
        enqueue_following_floats(manager);
    }
    for (; manager->reader.item < record->histograms_count; manager->reader.item++)
        if (!enqueue_histogram(manager, &record->histograms[manager->reader.item]))
            return false;
    for (; manager->reader.item < record->exemplars_count; manager->reader.item++)
        enqueue_exemplar(manager, &record->exemplars[manager->reader.item]);
    return true;
}

/* ---- the WAL ---- */

/* Closes the WAL reader and retries later, because the error may be temporary, such as too many
 * open files. */
static void tail_failed(struct queue_manager *manager, const struct err *err)
{
    log_error("Failed to read WAL for remote write, retrying",
              LOG_STR("remote_name", manager->name), LOG_ERR(err));
    if (manager->reader.tail)
        tail_close(manager->reader.tail);
    manager->reader.tail = NULL;
    loop_timer_in(manager->sender->options.loop, &manager->reader.timer, TAIL_RETRY_MS);
}

static bool next_record(struct queue_manager *manager)
{
    struct err err = { 0 };
    bool got;
    if (!tail_next(manager->reader.tail, &manager->reader.record, &got, &err)) {
        tail_failed(manager, &err);
        return false;
    }

    /* A new reader first returns earlier series records, which must not move the position back. */
    if (tail_position_cmp(manager->reader.record.next, manager->reader.position) > 0)
        manager->reader.position = manager->reader.record.next;
    manager->reader.item = 0;
    manager->reader.has_record = got;

    if (got && manager->reader.record.skipped)
        log_warn("WAL was truncated before remote write had sent all samples",
                 LOG_STR("remote_name", manager->name), LOG_STR("url", manager->url));
    return got;
}

/* Returns whether reading is still before the end of what an earlier process sent. */
static bool is_resuming(const struct queue_manager *manager)
{
    for (size_t i = 0; i < manager->shards_count; i++)
        if (item_position_cmp(queue_manager_position(manager), manager->shards[i]->in_flight_end) <
            0)
            return true;
    return false;
}

/* Reads until the WAL is exhausted, a shard is full, or it is time to yield to the event loop. */
static void read_records(struct queue_manager *manager)
{
    size_t items = 0;

    /* Shards that are about to be replaced get no more items (FE2). */
    ASSERT(manager->shards_next == manager->shards_count);
    for (size_t n = 0; n < ITERATION_RECORDS_MAX && items < ITERATION_ITEMS_MAX; n++) {
        if (!manager->reader.has_record && !next_record(manager))
            return;
        size_t from = manager->reader.item;
        manager->reader.blocked = !enqueue_record(manager);
        items += manager->reader.item - from;
        manager->unread_items -= (int64_t)(manager->reader.item - from);
        if (manager->reader.blocked) {
            if (!manager->reader.at_horizon)
                counter_add(manager->stats.counters[QUEUE_STAT_ENQUEUE_RETRIES], 1);
            return;
        }
        manager->reader.has_record = false;
        manager->reader.resuming = manager->reader.resuming && is_resuming(manager);
    }
    loop_timer_in(manager->sender->options.loop, &manager->reader.timer, 0);
}

void queue_manager_pump(struct queue_manager *manager)
{
    struct err err = { 0 };
    if (!manager->reader.tail) {
        /* The timer will open the WAL. After an error, its delay must not be cut short. */
        if (timer_is_armed(&manager->reader.timer.entry))
            return;
        if (!manager->sender->options.open_tail(manager->sender->options.arg,
                                                &manager->reader.position, &manager->reader.tail,
                                                &err)) {
            tail_failed(manager, &err);
            return;
        }
    }

    if (manager->shards_next != manager->shards_count) {
        if (!shards_idle(manager)) {
            shards_send_due(manager); /* The queued batches must be sent before resharding. */
            return;
        }
        shards_make(manager, manager->shards_next, /*before=*/NULL);
        queue_manager_save(manager);
    }

    read_records(manager);
    shards_send_due(manager);
}

static void read_more(void *arg)
{
    queue_manager_pump(arg);
}

/* Skips the oldest samples if the endpoint would otherwise get no fresh ones (FE7). */
static void check_rate_limit(struct queue_manager *manager)
{
    struct rate_limit_tick tick = { .backlog = manager->unread_items,
                                    .accepted = manager->accepted_count };
    manager->accepted_count = 0;
    for (size_t i = 0; i < OUT_KINDS; i++)
        tick.backlog += (int64_t)manager->pending[i];
    for (size_t i = 0; i < manager->shards_count; i++) {
        const struct shard *shard = manager->shards[i];
        tick.open += shard->post.in_flight;
        tick.refused += shard->post.failing && shard->is_rate_limited;
    }

    if (rate_limit_update(&manager->rate_limit, &manager->sender->history,
                          shards_oldest(manager).record, tick))
        log_error("Skipping the oldest samples, because the remote write endpoint limits the rate",
                  LOG_STR("remote_name", manager->name), LOG_STR("url", manager->url));
}

/* ---- resharding ---- */

/* Limits a shard count to what progress_read() accepts. */
static size_t shards_allowed(int64_t configured)
{
    return configured < PROGRESS_SHARDS_MAX ? (size_t)configured : PROGRESS_SHARDS_MAX;
}

void queue_manager_tick(struct queue_manager *manager, uint64_t committed_items)
{
    const struct remote_queue_config *queue = &manager->config->queue;
    struct remote_sender *sender = manager->sender;
    mono_ms now = loop_now(sender->options.loop);
    int64_t newest = atomic_load(&sender->newest_t);

    moving_rate_update(&manager->resharding.dropped);
    moving_rate_update(&manager->resharding.sent);
    moving_rate_update(&manager->resharding.busy);
    moving_rate_update(&manager->resharding.expanded);
    gauge_set(manager->stats.gauges[QUEUE_STAT_BEHIND_BYTES],
              manager->reader.tail ? (double)tail_behind_bytes(manager->reader.tail) : 0);

    const struct sharding_view view = {
        .shards = manager->shards_count,
        .min = shards_allowed(queue->min_shards),
        .max = shards_allowed(queue->max_shards),
        .in = sender->in.rate + manager->resharding.expanded.rate,
        .dropped = manager->resharding.dropped.rate,
        .sent = manager->resharding.sent.rate,
        .busy = manager->resharding.busy.rate,
        .behind_s = newest > manager->highest_sent_t && manager->highest_sent_t
                        ? (double)((newest - manager->highest_sent_t) / 1000)
                        : 0,
    };

    double wanted = -1;
    size_t n = sharding_choose(&view, &wanted);

    /* The count restored from an earlier process may be outside the limits. */
    n = max_size(view.min, min_size(n, view.max));
    if (wanted >= 0)
        gauge_set(manager->stats.gauges[QUEUE_STAT_SHARDS_WANTED], wanted);

    /* Reshard only if a request has ended recently and none is being retried, because more shards
     * do not help a failing endpoint. */
    bool healthy = mono_before(now, mono_add(manager->resharding.sent_at, SHARDING_INTERVAL_MS)) &&
                   !mono_before(now, manager->resharding.not_before);
    if (healthy && !manager->reader.resuming && n != manager->shards_count &&
        manager->shards_next == manager->shards_count) {
        log_info("Changing the number of remote write shards",
                 LOG_STR("remote_name", manager->name), LOG_INT("from", manager->shards_count),
                 LOG_INT("to", n));
        manager->shards_next = n;
    }

    manager->unread_items += (int64_t)committed_items;
    check_rate_limit(manager);
    probes_tick(manager);
    queue_manager_update_progress(manager);
    queue_manager_pump(manager);
}

/* ---- lifecycle ---- */

static struct str copy_str(struct str s)
{
    return str_of(mem_dup(s.p, s.n), s.n);
}

struct str queue_manager_redact_url(struct str url)
{
    struct arena arena;
    struct http_url parsed;
    struct err ignored;
    struct buf b = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    if (http_url_parse(&arena, url, &parsed, &ignored))
        http_url_write_redacted(&b, &parsed);

    struct str out = copy_str(buf_view(&b));
    buf_deinit(&b);
    arena_deinit(&arena);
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
static void restore_progress(struct queue_manager *manager, struct progress *before)
{
    size_t n = shards_allowed(manager->config->queue.min_shards);
    manager->reader.position = manager->sender->options.log_end(manager->sender->options.arg);
    /* Only positions from a file, which the first configuration reads, can be beyond the WAL. */
    for (size_t i = 0; !manager->sender->applied && i < before->shards; i++) {
        clamp_position(&before->v[i].done, manager->reader.position);
        clamp_position(&before->v[i].in_flight_end, manager->reader.position);
    }

    if (before->shards) {
        n = before->shards;
        manager->reader.position = progress_oldest(before);
        manager->reader.resuming = true;
    }
    shards_make(manager, n, before->shards ? before : NULL);
}

static void publish_limits(struct queue_manager *manager)
{
    const struct remote_queue_config *queue = &manager->config->queue;
    gauge_set(manager->stats.gauges[QUEUE_STAT_CAPACITY], (double)queue->capacity);
    gauge_set(manager->stats.gauges[QUEUE_STAT_SHARDS_MAX], (double)queue->max_shards);
    gauge_set(manager->stats.gauges[QUEUE_STAT_SHARDS_MIN], (double)queue->min_shards);
    gauge_set(manager->stats.gauges[QUEUE_STAT_SHARDS_WANTED], (double)queue->min_shards);
    gauge_set(manager->stats.gauges[QUEUE_STAT_MOST_PER_SEND], (double)queue->max_samples_per_send);
}

void queue_manager_configure(struct queue_manager *manager,
                             const struct remote_write_config *config, struct labels external,
                             void *owner)
{
    struct remote_sender *sender = manager->sender;
    struct remote_auth *before = manager->auth;
    void *owner_before = manager->owner;
    ASSERT(config->queue.max_samples_per_send > 0 && config->queue.capacity > 0);

    sender->options.retain(owner);
    manager->config = config;
    manager->owner = owner;
    manager->series.external = external;
    manager->series.rules = config->relabel;
    manager->series.rules_count = config->relabel_count;

    manager->auth = remote_auth_new(sender->client, sender->options.fs, config);
    shards_configure(manager);
    metadata_configure(manager);

    remote_auth_free(before);
    if (owner_before)
        sender->options.release(owner_before);
}

struct queue_manager *queue_manager_new(struct remote_sender *sender,
                                        const struct remote_write_config *config,
                                        struct labels external, void *owner,
                                        const struct queue_start *start)
{
    struct queue_manager *manager = MEM_NEW(struct queue_manager);
    manager->sender = sender;
    manager->name = copy_str(start->name);
    manager->hash = copy_str(start->hash);
    manager->identity = start->identity;
    manager->inherited_end = start->inherited_end;
    manager->url = queue_manager_redact_url(config->url);
    manager->v2 = str_eq(config->protobuf_message, STR(REMOTE_WRITE_V2));
    manager->reader.timer = (struct loop_timer){ .fire = read_more, .arg = manager };

    queue_stats_find(&manager->stats, &sender->stats, manager->name, manager->url);
    series_table_init(&manager->series, sender->texts);
    queue_manager_configure(manager, config, external, owner);
    publish_limits(manager);

    progress_open(&manager->file, sender->options.fs, start->path);
    restore_progress(manager, start->before);
    queue_manager_save(manager);
    metadata_start(manager);
    loop_timer_in(sender->options.loop, &manager->reader.timer, 0);
    return manager;
}

void queue_manager_free(struct queue_manager *manager)
{
    struct remote_sender *sender = manager->sender;
    queue_manager_save(manager);

    loop_timer_stop(sender->options.loop, &manager->reader.timer);
    metadata_stop(manager);
    shards_free(manager);
    probes_stop(manager);
    if (manager->reader.tail)
        tail_close(manager->reader.tail);
    remote_auth_free(manager->auth);
    series_table_deinit(&manager->series);
    progress_close(&manager->file);
    queue_stats_remove(&sender->stats, manager->name, manager->url);
    sender->options.release(manager->owner);

    mem_free(discard_const(manager->name.p));
    mem_free(discard_const(manager->url.p));
    mem_free(discard_const(manager->hash.p));
    mem_free(manager);
}

void queue_manager_flush(struct queue_manager *manager)
{
    manager->flushing = true;
    queue_manager_pump(manager);
}

bool queue_manager_is_drained(const struct queue_manager *manager)
{
    bool is_held_up = false;
    for (size_t i = 0; i < manager->shards_count; i++) {
        const struct shard *shard = manager->shards[i];
        if (shard->sending && !shard->post.failing)
            return false;
        if (!shard->sending && shard->first && !manager->flushing)
            return false;
        /* A request that is still in flight here is failing. Neither it nor the batches that yield
         * to it are waited for. */
        is_held_up |= shard->sending != NULL;
    }
    return is_held_up || !manager->reader.tail ||
           (!manager->reader.has_record && tail_behind_bytes(manager->reader.tail) == 0);
}
