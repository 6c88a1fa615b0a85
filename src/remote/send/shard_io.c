/* The sending side of a queue manager. Each shard has a queue of batches and at most one request in
 * flight. */
#include "remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/clock_io.h"

#define WARN_INTERVAL_MS 60000

/* The age at which the family table is refreshed: normally, and after a lookup has failed. */
#define FAMILIES_AGE_MS        60000
#define FAMILIES_MISSED_AGE_MS 5000

/* ---- batch queues ---- */

struct out_batch *shard_queued_batch_of(const struct queue_manager *manager,
                                        const struct out_series *series)
{
    struct out_batch *batch = shard_of(manager, series)->first;
    while (batch && batch->number != series->batch)
        batch = batch->next;
    return batch;
}

void shards_hold(const struct queue_manager *manager, uint32_t segment)
{
    for (size_t i = 0; i < manager->shards_count; i++) {
        for (const struct out_batch *part = manager->shards[i]->sending; part; part = part->next)
            out_batch_hold(part, segment);
        for (const struct out_batch *batch = manager->shards[i]->first; batch; batch = batch->next)
            out_batch_hold(batch, segment);
    }
}

static size_t max_samples_per_send(const struct queue_manager *manager)
{
    return (size_t)manager->config->queue.max_samples_per_send;
}

static bool is_inherited(const struct shard *shard, struct item_position position)
{
    return tail_position_cmp(position.record, shard->manager->inherited_end) < 0;
}

/* Returns whether a batch must end here, because the inherited backlog ends (FE6), or so that the
 * request that was in flight in an earlier process is repeated with the same samples. */
static bool is_boundary(const struct shard *shard, const struct out_batch *batch,
                        struct item_position position)
{
    if (is_inherited(shard, batch->first) && !is_inherited(shard, position))
        return true;
    return item_position_cmp(batch->first, shard->in_flight_end) < 0 &&
           item_position_cmp(position, shard->in_flight_end) >= 0;
}

struct out_batch *shard_batch_for(struct shard *shard, struct item_position position)
{
    struct queue_manager *manager = shard->manager;
    struct out_batch *batch = shard->last;
    if (!batch || batch->samples >= max_samples_per_send(manager) ||
        is_boundary(shard, batch, position)) {
        size_t batches_max =
            (size_t)manager->config->queue.capacity / max_samples_per_send(manager);
        /* The queue holds up to batches_max complete batches and one that is being filled. */
        if (shard->batches > (batches_max ? batches_max : 1))
            return NULL;

        /* `spare` is the list of empty batches that earlier requests have left for reuse. */
        batch = manager->spare ? manager->spare : out_batch_new();
        manager->spare = batch->next;
        ASSERT(batch->n == 0);
        batch->next = NULL;
        batch->number = ++manager->batches_opened;
        batch->first = position;
        batch->opened = loop_now(manager->sender->options.loop);

        if (shard->last)
            shard->last->next = batch;
        else
            shard->first = batch;
        shard->last = batch;
        shard->batches++;
    }

    batch->end = (struct item_position){ position.record, position.index + 1 };
    return batch;
}

static mono_ms send_deadline(const struct shard *shard)
{
    return mono_add(shard->first->opened, shard->manager->config->queue.batch_send_deadline_ms);
}

/* Returns whether the first queued batch must be sent: it is complete, its deadline has passed,
 * or the queue manager is waiting for its shards to become idle. */
static bool is_due(const struct shard *shard)
{
    const struct queue_manager *manager = shard->manager;
    const struct out_batch *batch = shard->first;
    return batch && (batch != shard->last || batch->samples >= max_samples_per_send(manager) ||
                     manager->flushing || manager->shards_next != manager->shards_count ||
                     manager->reader.at_horizon ||
                     !mono_before(loop_now(manager->sender->options.loop), send_deadline(shard)));
}

/* Returns whether the first queued batch waits for an older request that is being retried. Shards
 * that share too low a rate limit would otherwise starve the one with the longest backoff (FE7). */
static bool yields(const struct shard *shard)
{
    const struct queue_manager *manager = shard->manager;
    for (size_t i = 0; manager->rate_limit.has_skipped && i < manager->shards_count; i++) {
        const struct shard *other = manager->shards[i];
        if (other->post.failing && other->is_rate_limited &&
            item_position_cmp(other->sending->first, shard->first->first) < 0)
            return true;
    }
    return false;
}

/* ---- progress ---- */

/* Items that an earlier process had in flight count as in flight until their request ends. */
struct shard_progress shard_progress_of(const struct shard *shard)
{
    const struct out_batch *oldest = shard->sending ? shard->sending : shard->first;
    struct item_position done = oldest ? oldest->first : queue_manager_position(shard->manager);
    if (item_position_cmp(done, shard->resume) < 0)
        done = shard->resume;

    struct item_position in_flight_end = shard->sending ? shard->sending->end : done;
    if (item_position_cmp(in_flight_end, shard->in_flight_end) < 0)
        in_flight_end = shard->in_flight_end;
    return (struct shard_progress){ done, in_flight_end, shard->newest_t };
}

struct item_position shards_oldest(const struct queue_manager *manager)
{
    struct item_position oldest = shard_progress_of(manager->shards[0]).done;
    for (size_t i = 1; i < manager->shards_count; i++) {
        const struct item_position done = shard_progress_of(manager->shards[i]).done;
        if (item_position_cmp(done, oldest) < 0)
            oldest = done;
    }
    return oldest;
}

static void update_shard_progress(const struct shard *shard)
{
    struct err err = { 0 };
    const struct shard_progress progress = shard_progress_of(shard);
    if (progress_update(&shard->manager->file, shard->number, &progress, &err))
        return;
    if (!shard->manager->has_logged_save_error)
        log_error("Failed to save remote write progress",
                  LOG_STR("remote_name", shard->manager->name), LOG_ERR(&err));
    shard->manager->has_logged_save_error = true;
}

void queue_manager_update_progress(struct queue_manager *manager)
{
    manager->has_logged_save_error = false;

    /* The file could not be replaced, for example because the disk was full at startup. */
    if (!manager->file.file)
        queue_manager_save(manager);
    for (size_t i = 0; i < manager->shards_count; i++)
        update_shard_progress(manager->shards[i]);
}

struct progress queue_manager_progress(const struct queue_manager *manager)
{
    struct progress progress = { .shards = manager->shards_count,
                                 .v = mem_alloc_array(manager->shards_count, sizeof *progress.v),
                                 .owner = manager->identity };
    for (size_t i = 0; i < manager->shards_count; i++)
        progress.v[i] = shard_progress_of(manager->shards[i]);
    return progress;
}

void queue_manager_save(struct queue_manager *manager)
{
    struct err err = { 0 };
    struct progress progress = queue_manager_progress(manager);
    if (!progress_save(&manager->file, &progress, &err))
        log_error("Failed to save remote write progress", LOG_STR("remote_name", manager->name),
                  LOG_ERR(&err));
    progress_deinit(&progress);
}

/* ---- requests ---- */

void queue_manager_adopt_config(const struct queue_manager *manager, struct post *post,
                                void **owner)
{
    void *before = *owner;
    if (before == manager->owner)
        return;
    manager->sender->options.retain(manager->owner);
    *owner = manager->owner;
    post->config = manager->config;
    if (before)
        manager->sender->options.release(before);
}

void queue_manager_encode(struct queue_manager *manager, struct out_batch *batch, int64_t oldest,
                          struct post *post, struct message_result *result)
{
    struct remote_sender *sender = manager->sender;
    const struct message_request request = { .batch = batch,
                                             .families = manager->v2 ? &sender->families : NULL,
                                             .oldest = oldest };
    post->v2 = manager->v2;
    if (manager->v2)
        message_write_v2(&sender->writer, &request, &post->body, result);
    else
        message_write_v1(&sender->writer, &request, &post->body, result);
}

/* Encodes the batch in flight, without the samples that are too old by now. Returns false if
 * nothing is left. */
static bool write_message(struct shard *shard)
{
    struct queue_manager *manager = shard->manager;
    int64_t limit = manager->config->queue.sample_age_limit_ms;
    /* A retry encodes the batch again, and must count only the items that have expired since. */
    struct out_counts before = shard->message.too_old;
    queue_manager_encode(manager, shard->sending, limit ? clock_wall_ms() - limit : INT64_MIN,
                         &shard->post, &shard->message);
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(manager->stats.dropped[i][DROP_TOO_OLD],
                    shard->message.too_old.of[i] - before.of[i]);
    return out_counts_all(&shard->message.sent) > 0;
}

/* Returns true and counts the batch in flight as dropped if a rate limit has passed all of it
 * (FE7). */
static bool skip_batch(struct shard *shard)
{
    const struct queue_manager *manager = shard->manager;
    const struct out_batch *batch = shard->sending;
    if (!rate_limit_skips(&manager->rate_limit, batch->end.record))
        return false;

    const size_t counts[OUT_KINDS] = { [OUT_FLOAT] = batch->samples - batch->histograms,
                                       [OUT_HISTOGRAM] = batch->histograms,
                                       [OUT_EXEMPLAR] = batch->n - batch->samples };
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(manager->stats.dropped[i][DROP_RATE_LIMITED],
                    counts[i] - shard->message.too_old.of[i]);
    shard->message = (struct message_result){ .highest = INT64_MIN };
    return true;
}

static void end_batch(struct shard *shard)
{
    struct queue_manager *manager = shard->manager;
    struct out_batch *batch = shard->sending;
    ASSERT(!shard->post.in_flight); /* FE1 */
    ASSERT(batch->histograms <= batch->samples && batch->samples <= batch->n);
    ASSERT(manager->pending[OUT_FLOAT] + manager->pending[OUT_HISTOGRAM] >= batch->samples);

    manager->pending[OUT_FLOAT] -= batch->samples - batch->histograms;
    manager->pending[OUT_HISTOGRAM] -= batch->histograms;
    manager->pending[OUT_EXEMPLAR] -= batch->n - batch->samples;

    /* Halving has added a batch for each further part, which the spare ones must not collect. */
    shard->sending = batch->next;
    if (shard->sending) {
        out_batch_free(batch);
        return;
    }
    out_batch_reset(batch);
    batch->next = manager->spare;
    manager->spare = batch;
}

/* Starts a request for shard->sending, or for its first part of which something is left. */
static void send_batch(struct shard *shard)
{
    struct queue_manager *manager = shard->manager;
    while (shard->sending) {
        shard->message = (struct message_result){ 0 };
        queue_manager_adopt_config(manager, &shard->post, &shard->owner);
        if (manager->v2)
            sender_refresh_families(manager->sender, manager->sender->families.missed
                                                         ? FAMILIES_MISSED_AGE_MS
                                                         : FAMILIES_AGE_MS);
        if (!skip_batch(shard) && write_message(shard)) {
            update_shard_progress(shard);
            shard->watch = stopwatch_start();
            post_start(&shard->post);
            return;
        }
        end_batch(shard);
    }
}

/* Starts a request for the first batch if the shard has none in flight and the batch is due. */
static void send_next_batch(struct shard *shard)
{
    while (!shard->sending && is_due(shard) && !yields(shard)) {
        struct out_batch *batch = shard->first;
        shard->first = batch->next;
        shard->last = shard->first ? shard->last : NULL;
        shard->batches--;
        ASSERT((shard->batches == 0) == !shard->first);
        ASSERT(batch->samples > 0); /* Only a sample opens a batch. */

        batch->next = NULL;
        shard->sending = batch;
        send_batch(shard);
    }
}

/* An endpoint that does not support version 2.0 has stored nothing. This batch and all later ones
 * are sent to it as 1.0. */
static void fall_back(struct shard *shard, const struct post_result *result)
{
    struct queue_manager *manager = shard->manager;
    if (manager->v2)
        log_warn("Remote write endpoint does not support version 2.0, falling back to 1.0",
                 LOG_STR("remote_name", manager->name), LOG_STR("url", manager->url),
                 LOG_ERR(&result->err));
    manager->v2 = false;
    (void)write_message(shard);
    post_start(&shard->post);
}

/* Counts the items that the endpoint did not store. If the response has no written counts, its
 * status applies to all items. */
static void count_failures(struct shard *shard, const struct post_result *result)
{
    _Static_assert(OUT_FLOAT == 0 && OUT_HISTOGRAM == 1 && OUT_EXEMPLAR == 2,
                   "the order of post_result.written");
    struct queue_manager *manager = shard->manager;
    uint64_t failed = 0;

    for (size_t i = 0; i < OUT_KINDS; i++) {
        uint64_t sent = shard->message.sent.of[i];
        uint64_t accepted = 0;
        if (result->counted)
            accepted = result->written[i];
        else if (result->end == POST_ACCEPTED)
            accepted = sent;
        if (accepted < sent) {
            counter_add(manager->stats.counters[QUEUE_STAT_FAILED + i], sent - accepted);
            failed += sent - accepted;
        }
    }

    if (result->end == POST_REJECTED)
        log_error("Remote write endpoint rejected request, not retrying",
                  LOG_STR("remote_name", manager->name), LOG_STR("url", manager->url),
                  LOG_INT("count", failed), LOG_ERR(&result->err));
}

/* Accounts for a finished request, starts the next one, and resumes reading if that was
 * waiting. */
static void on_done(void *arg, const struct post_result *result)
{
    struct shard *shard = arg;
    struct queue_manager *manager = shard->manager;
    ASSERT(shard->sending); /* FE1 */
    if (result->end == POST_UNSUPPORTED) {
        fall_back(shard, result);
        return;
    }

    const bool is_halved = halving_end_request(shard, result);
    probe_end_request(shard, result);
    if (is_halved) {
        send_batch(shard);
        if (!shard->sending)
            queue_manager_pump(manager);
        return;
    }

    if (result->end != POST_EMPTY)
        count_failures(shard, result);
    if (result->end == POST_GIVEN_UP)
        probe_count_loss(shard, &result->err);
    manager->accepted_count += result->end == POST_ACCEPTED;
    manager->resharding.sent.events += (double)out_counts_all(&shard->message.sent);
    manager->resharding.busy.events += stopwatch_seconds(shard->watch);
    manager->resharding.sent_at = loop_now(manager->sender->options.loop);
    counter_add(manager->stats.counters[QUEUE_STAT_BYTES], shard->post.body.n);
    if (shard->message.highest > manager->highest_sent_t) {
        manager->highest_sent_t = shard->message.highest;
        gauge_set(manager->stats.gauges[QUEUE_STAT_HIGHEST_SENT],
                  (double)(manager->highest_sent_t / 1000));
    }
    shard->newest_t = max_i64(shard->message.highest, shard->newest_t);

    end_batch(shard);
    send_batch(shard);
    send_next_batch(shard);
    if (!shard->sending)
        update_shard_progress(shard);
    if (manager->reader.blocked || manager->shards_next != manager->shards_count)
        queue_manager_pump(manager);
    else
        shards_send_due(manager);
}

static enum post_verdict judge_failure(void *arg, int status)
{
    struct shard *shard = arg;
    shard->is_rate_limited =
        status == 429 && shard->manager->config->queue.retry_on_http_429 == TRISTATE_ABSENT;
    return probe_judge_request(shard, status);
}

/* Counts a retry, postpones resharding and logs a rate-limited warning. */
static void on_retryable_error(void *arg, const struct err *why, int64_t pause_ms)
{
    struct shard *shard = arg;
    struct queue_manager *manager = shard->manager;
    mono_ms now = loop_now(manager->sender->options.loop), until = mono_add(now, 2 * pause_ms);

    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(manager->stats.counters[QUEUE_STAT_RETRIED + i], shard->message.sent.of[i]);
    manager->resharding.not_before = mono_max(manager->resharding.not_before, until);

    if (manager->warned_at.ms != 0 &&
        mono_before(now, mono_add(manager->warned_at, WARN_INTERVAL_MS)))
        return;
    manager->warned_at = now;
    log_warn("Failed to send remote write request, retrying", LOG_STR("remote_name", manager->name),
             LOG_STR("url", manager->url), LOG_ERR(why));
}

/* Encodes the batch again if some of its samples have become too old. Returns false if none are
 * left. */
static bool prepare_retry(void *arg)
{
    struct shard *shard = arg;
    int64_t limit = shard->manager->config->queue.sample_age_limit_ms;
    queue_manager_adopt_config(shard->manager, &shard->post, &shard->owner);
    if (skip_batch(shard))
        return false;
    return !limit || shard->message.lowest >= clock_wall_ms() - limit || write_message(shard);
}

static void on_attempt_done(void *arg, double seconds)
{
    struct shard *shard = arg;
    struct queue_manager *manager = shard->manager;
    histogram_observe(manager->stats.duration, seconds);
    for (size_t i = 0; i < OUT_KINDS; i++)
        counter_add(manager->stats.counters[QUEUE_STAT_SENT + i], shard->message.sent.of[i]);
}

/* ---- all shards ---- */

static void on_deadline(void *arg)
{
    shards_send_due(arg);
}

void shards_send_due(struct queue_manager *manager)
{
    mono_ms first = MONO_NEVER;
    for (size_t i = 0; i < manager->shards_count; i++) {
        send_next_batch(manager->shards[i]);
        if (manager->shards[i]->first && !manager->shards[i]->sending &&
            !is_due(manager->shards[i]))
            first = mono_min(first, send_deadline(manager->shards[i]));
    }

    for (size_t i = 0; i < OUT_KINDS; i++)
        gauge_set(manager->stats.gauges[QUEUE_STAT_PENDING + i], (double)manager->pending[i]);
    gauge_set(manager->stats.gauges[QUEUE_STAT_HIGHEST], (double)(manager->highest_t / 1000));

    manager->deadline.fire = on_deadline;
    manager->deadline.arg = manager;
    if (first.ms == INT64_MAX)
        loop_timer_stop(manager->sender->options.loop, &manager->deadline);
    else
        loop_timer_at(manager->sender->options.loop, &manager->deadline, first);
}

bool shards_idle(const struct queue_manager *manager)
{
    for (size_t i = 0; i < manager->shards_count; i++)
        if (manager->shards[i]->sending || manager->shards[i]->first)
            return false;
    return true;
}

void shards_make(struct queue_manager *manager, size_t n, const struct progress *before)
{
    int64_t newest = INT64_MIN;
    ASSERT(n > 0);
    ASSERT(shards_idle(manager));                                     /* FE2 */
    ASSERT(before ? before->shards == n : !manager->reader.resuming); /* FE2 */

    for (size_t i = 0; i < manager->shards_count; i++)
        newest = max_i64(manager->shards[i]->newest_t, newest);
    shards_free(manager);

    manager->shards = mem_alloc_array(n, sizeof(struct shard *));
    manager->shards_count = n;
    manager->shards_next = n;
    for (size_t i = 0; i < n; i++) {
        struct shard *shard = MEM_NEW(struct shard);
        manager->shards[i] = shard;
        shard->manager = manager;
        shard->number = i;
        shard->newest_t = before ? before->v[i].newest_t : newest;
        if (before) {
            shard->resume = before->v[i].done;
            shard->in_flight_end = before->v[i].in_flight_end;
        }

        shard->post = (struct post){ .loop = manager->sender->options.loop,
                                     .client = manager->sender->client,
                                     .auth = manager->auth,
                                     .on_failure = on_retryable_error,
                                     .judge = judge_failure,
                                     .before_retry = prepare_retry,
                                     .on_attempt = on_attempt_done,
                                     .done = on_done,
                                     .arg = shard };
        post_init(&shard->post);
        probe_init(shard);
    }
    gauge_set(manager->stats.gauges[QUEUE_STAT_SHARDS], (double)n);
}

static void free_batches(struct out_batch **first)
{
    while (*first) {
        struct out_batch *batch = *first;
        *first = batch->next;
        out_batch_free(batch);
    }
}

void shards_free(struct queue_manager *manager)
{
    loop_timer_stop(manager->sender->options.loop, &manager->deadline);
    for (size_t i = 0; i < manager->shards_count; i++) {
        struct shard *shard = manager->shards[i];
        probe_deinit(&shard->probe);
        post_deinit(&shard->post);
        free_batches(&shard->sending);
        free_batches(&shard->first);
        if (shard->owner)
            manager->sender->options.release(shard->owner);
        mem_free(shard);
    }

    free_batches(&manager->spare);
    mem_free(manager->shards);
    manager->shards = NULL;
    manager->shards_count = 0;
}

void shards_configure(struct queue_manager *manager)
{
    for (size_t i = 0; i < manager->shards_count; i++) {
        post_reload(&manager->shards[i]->post, manager->auth);
        post_reload(&manager->shards[i]->probe.post, manager->auth);
    }
}
