/* The scraper threads. Each target belongs to one thread, called a shard, and moves through these
 * stages:
 *
 *   WAITING --(due)--> FETCHING --(response)--> READING --(stored)--> WAITING
 *      \--(stopped)--> ENDING --(about two intervals, staleness markers)--> freed
 *
 * - L1: A target that is stopped during a scrape finishes that scrape first.
 * - L2: A new job configuration takes effect only between scrapes.
 * - L3: Responses are decompressed and parsed in slices, and the event loop runs between them. A
 *   decompression bomb or a million lines therefore does not delay other scrapes. Several responses
 *   can be in progress, each with its own scrape appender.
 * - L4: A response gets a buffer only when its first bytes arrive. Buffers are reused between
 *   targets. Each thread keeps a few small ones, and all threads share one large one.
 * - L5: When file descriptors are scarce, a target whose last scrape got a response may use the
 *   largest share of the limit, and a failed target the smallest. The share grows with every denied
 *   attempt, so that hanging targets cannot exclude others indefinitely.
 * - L6: A target's memory reservation is updated after each piece of the response and
 *   each slice. If it is refused, the scrape fails, and the target's cache is cleared.
 * - L7: What a response has beyond twice the size of its target's last complete one is excess. The
 *   excess of all responses counts as one consumer of memory. However many targets send too much,
 *   they therefore stop before a target that sends its usual response. */
#include "scrape/scrape_io.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/pages.h"
#include "base/stopwatch.h"
#include "base/utf8.h"
#include "base/wire/decompress.h"
#include "io/http_client/http_client.h"
#include "io/os/clock_io.h"
#include "io/os/thread.h"
#include "model/duration.h"
#include "model/sample.h"
#include "model/storage/unbroken.h"
#include "scrape/append_int.h"
#include "scrape/content_type_int.h"
#include "scrape/schedule_int.h"
#include "scrape/series_int.h"

#include <math.h>
#include <sys/queue.h>
#include <unistd.h>

#define THREADS_MAX 4

/* One slice takes a few milliseconds if all series are new. */
#define LINES_PER_SLICE 4000

/* Bytes decompressed per slice. */
#define DECOMPRESS_SLICE_BYTES ((size_t)1 << 20)
/* Buffers above this size are large (L4). They are kept if they take at most a fraction of the
 * memory limit, and only for a while, because the responses may have become smaller. */
#define SMALL_BYTES_MAX      ((size_t)768 << 10)
#define LARGE_RESIDENT_BYTES MEM_HUGE_BYTES /* The rest of a kept buffer is returned. */
#define LARGE_MEMORY_DIVISOR 32
#define LARGE_LIFETIME_MS    (5 * 60 * 1000)

#define KEEP_LINES       16384 /* Scratch space for more lines is not kept. */
#define SPARES_MAX       16
#define TRIM_INTERVAL_MS 10000

/* A response of this size never has an excess (L7). */
#define USUAL_BYTES_MIN ((size_t)64 << 10)

/* Samples further in the future are rejected. */
#define FUTURE_LIMIT_MS (10 * 60 * 1000)
/* A thread has up to this many HTTP clients, and one for each CLIENT_TARGETS of its targets,
 * because each costs memory and descriptors. See choose_client(). */
#define CLIENTS        16
#define CLIENT_TARGETS 32
#define MAILBOX_LIMIT  ((size_t)1 << 20)

#define GZIP_HEADER_BYTES 10

/* The report series. Those from REPORTS_STANDARD on require extra_scrape_metrics. */
enum report {
    UP,
    DURATION,
    SCRAPED,
    KEPT,
    ADDED,
    REPORTS_STANDARD,
    TIMEOUT = REPORTS_STANDARD,
    SAMPLE_LIMIT,
    BODY_BYTES,
    REPORTS
};

static const struct str report_names[REPORTS] = {
    [UP] = STR_INIT("up"),
    [DURATION] = STR_INIT("scrape_duration_seconds"),
    [SCRAPED] = STR_INIT("scrape_samples_scraped"),
    [KEPT] = STR_INIT("scrape_samples_post_metric_relabeling"),
    [ADDED] = STR_INIT("scrape_series_added"),
    [TIMEOUT] = STR_INIT("scrape_timeout_seconds"),
    [SAMPLE_LIMIT] = STR_INIT("scrape_sample_limit"),
    [BODY_BYTES] = STR_INIT("scrape_body_size_bytes"),
};

/* The buffers and the scrape appender for one response in progress. */
struct response_state {
    struct response_state *next; /* Links the free list. */
    struct buf body, plain;      /* The body as received, and after decompression. */
    struct buf content_type;
    struct decompressor *decompressor;
    enum decompress_format compression;
    struct scrape_appender scrape_appender;
};

enum stage { WAITING, FETCHING, READING, ENDING };

/* How a target is requested. */
struct scrape_request {
    struct http_call call;
    struct http_header headers[4];
    char timeout_text[24];      /* The value of the timeout header. */
    struct http_client *client; /* NULL before the first request. */
    unsigned files_share;       /* L5 */
    size_t body_max;            /* Receiving and decompressing stop at this number of bytes. */
};

/* The current or last scrape of a target. */
struct scrape_run {
    wall_ms timestamp; /* The timestamp of the samples, or 0 before the first scrape. */
    struct wire_time started_wall;
    mono_ms due;
    struct stopwatch watch;
    struct response_state *response;       /* NULL until body bytes arrive. */
    bool too_long;                         /* The body exceeds body_max. */
    bool over_budget;                      /* The reservation could not grow. */
    struct memory_reservation reservation; /* L6 */
    size_t cached_bytes;                   /* The size of the target's cache at the start. */
    size_t excess_bytes;                   /* L7 */
    struct appender *appender;             /* The open batch, or NULL. */
    struct err err;                        /* The reason if the scrape failed. */
    int64_t body_bytes;                    /* The value of scrape_body_size_bytes. */
};

/* The scrape loop of one target. */
struct scrape {
    struct shard *shard;
    struct target *target;
    struct scrape_job *job, *next_job; /* next_job takes effect after the current scrape (L2). */
    enum stage stage;
    bool stopping;
    bool mark_stale; /* Stopping writes staleness markers. */
    struct schedule schedule;
    struct loop_timer timer;
    struct scrape_cache cache;
    struct scrape_append_rules rules;
    series_ref reports[REPORTS];
    bool has_succeeded;
    bool has_series;          /* It has stored a response since its last failure. */
    uint64_t rejected_series; /* See struct append_target. */

    struct scrape_request request;
    struct scrape_run run;

    /* The sizes of the previous response before and after decompression. */
    size_t previous_received_bytes, previous_plain_bytes;
    size_t complete_bytes;   /* Their sum for the last response that was complete (L7). */
    LIST_ENTRY(scrape) link; /* Links all scrapes of the shard. */
};

/* One scraper thread and its targets. */
struct shard {
    struct scraper *scraper;
    struct loop *loop;
    struct thread thread;
    struct mailbox *mailbox;
    struct http_client *clients[CLIENTS]; /* Created on first use. */
    struct map64 running;        /* Maps a target's address in memory to its struct scrape. */
    LIST_HEAD(, scrape) scrapes; /* Also holds those that are stopping. */
    struct time_slots time_slots;
    uint32_t failures; /* Counts the targets that have begun to fail. */
    struct response_state *spare;

    /* spare_idle counts the spares that were unused since the last trim. */
    size_t spare_count, spare_idle;
    struct loop_timer trim_timer, large_timer;
    struct arena memory; /* Scratch memory, valid within one callback. */
    struct buf scratch;  /* A scratch buffer, valid within one callback. */
    struct loop_call stop_call;
};

struct scraper {
    struct scraper_options options;
    struct scrape_pools *pools;
    struct shard shards[THREADS_MAX];
    size_t shards_count;
    atomic_size_t excess_bytes;                   /* L7 */
    _Atomic(struct response_state *) large_spare; /* L4. May be NULL. */
};

/* ---- Response buffers ---- */

static struct response_state *response_state_acquire(struct shard *shard)
{
    struct response_state *response = shard->spare;
    if (response) {
        ASSERT(shard->spare_count > 0);
        shard->spare = response->next;
        shard->spare_count--;
        shard->spare_idle = min_size(shard->spare_count, shard->spare_idle);
        return response;
    }

    response = MEM_NEW(struct response_state);
    response->decompressor = decompressor_new_sliced();
    scrape_append_init(&response->scrape_appender, shard->scraper->options.seed);
    return response;
}

/* Returns a state for a response like the previous one of the target. */
static struct response_state *response_state_acquire_for(const struct scrape *scrape)
{
    struct response_state *response = NULL;
    if (scrape->previous_received_bytes + scrape->previous_plain_bytes > SMALL_BYTES_MAX / 2)
        response = atomic_exchange(&scrape->shard->scraper->large_spare, NULL);
    if (!response)
        return response_state_acquire(scrape->shard);

    /* The larger buffer gets the text, which is the body unless that is compressed. */
    const bool is_compressed = scrape->previous_plain_bytes > 0;
    if (is_compressed == (response->body.capacity > response->plain.capacity)) {
        const struct buf body = response->body;
        response->body = response->plain;
        response->plain = body;
    }
    return response;
}

static size_t response_state_bytes(const struct response_state *response)
{
    return response->body.capacity + response->plain.capacity;
}

static void response_state_free(struct response_state *response)
{
    if (!response)
        return;
    scrape_append_deinit(&response->scrape_appender);
    buf_deinit(&response->body);
    buf_deinit(&response->plain);
    buf_deinit(&response->content_type);
    decompressor_free(response->decompressor);
    mem_free(response);
}

/* Returns unused buffers to the operating system. First scrapes are slow, so many are in progress
 * at once and leave many spares. */
static void trim_spares(void *arg)
{
    struct shard *shard = arg;
    const size_t before = shard->spare_count;
    for (size_t idle = shard->spare_idle; idle > 0 && shard->spare_count > 1; idle--)
        response_state_free(response_state_acquire(shard));
    shard->spare_idle = shard->spare_count;
    if (shard->spare_count < before)
        mem_trim();
    if (shard->spare_count > 1)
        loop_timer_in(shard->loop, &shard->trim_timer, TRIM_INTERVAL_MS);
}

static void drop_large_spare(void *arg)
{
    struct scraper *scraper = arg;
    response_state_free(atomic_exchange(&scraper->large_spare, NULL));
}

/* Keeps the larger of this state and the present large spare. */
static void keep_large_spare(struct shard *shard, struct response_state *response)
{
    struct scraper *scraper = shard->scraper;
    const size_t bytes = response_state_bytes(response);
    if (bytes <= memory_limit_bytes(scraper->options.memory) / LARGE_MEMORY_DIVISOR)
        response = atomic_exchange(&scraper->large_spare, response);
    if (response && response_state_bytes(response) > bytes)
        response = atomic_exchange(&scraper->large_spare, response);
    response_state_free(response);

    if (!timer_is_armed(&shard->large_timer.entry))
        loop_timer_in(shard->loop, &shard->large_timer, LARGE_LIFETIME_MS);
}

static void empty_buffer(struct buf *buffer)
{
    if (buffer->capacity > LARGE_RESIDENT_BYTES)
        pages_discard(buffer->p + LARGE_RESIDENT_BYTES, buffer->capacity - LARGE_RESIDENT_BYTES);
    buf_reset(buffer);
}

static void response_state_release(struct shard *shard, struct response_state *response)
{
    /* The zstd window may be as large as the text. */
    if (response->compression == DECOMPRESS_ZSTD &&
        response->plain.capacity > LARGE_RESIDENT_BYTES) {
        response_state_free(response);
        return;
    }

    empty_buffer(&response->body);
    empty_buffer(&response->plain);
    if (response->scrape_appender.walk.order_capacity > KEEP_LINES)
        scrape_cache_walk_deinit(&response->scrape_appender.walk);

    if (response_state_bytes(response) > SMALL_BYTES_MAX) {
        keep_large_spare(shard, response);
        return;
    }
    if (shard->spare_count == SPARES_MAX) {
        response_state_free(response);
        return;
    }

    response->next = shard->spare;
    shard->spare = response;
    shard->spare_count++;
    if (shard->spare_count > 1 && !timer_is_armed(&shard->trim_timer.entry))
        loop_timer_in(shard->loop, &shard->trim_timer, TRIM_INTERVAL_MS);
}

/* Prepares an empty buffer for a response that is slightly larger than the previous one. */
static void expect_size(struct buf *buffer, size_t previous_bytes)
{
    if (previous_bytes >= buffer->capacity)
        buf_expect(buffer, previous_bytes + previous_bytes / 8);
}

/* ---- Memory (L6) ---- */

static size_t scrape_bytes_max(const struct scrape *scrape)
{
    return memory_size_max(MEMORY_SCRAPES,
                           memory_limit_bytes(scrape->shard->scraper->options.memory));
}

/* Sets the excess of a scrape, and returns that of all others (L7). */
static size_t set_excess(struct scrape *scrape, size_t bytes)
{
    const size_t before = scrape->run.excess_bytes;
    scrape->run.excess_bytes = bytes;
    return atomic_fetch_add(&scrape->shard->scraper->excess_bytes, bytes - before) - before;
}

static void release_memory(struct scrape *scrape)
{
    if (scrape->run.excess_bytes > 0)
        set_excess(scrape, 0);
    memory_release(&scrape->run.reservation, /*bytes=*/0);
}

/* Reserves the response buffers, the growth of the target's cache, and more_bytes. Returns false if
 * the memory has no room for them. */
static bool reserve_memory(struct scrape *scrape, size_t more_bytes)
{
    const size_t response_bytes = scrape->run.response->body.n + scrape->run.response->plain.n;
    const size_t usual_bytes = max_size(2 * scrape->complete_bytes, USUAL_BYTES_MIN);
    scrape->run.reservation.kept_bytes = scrape->run.cached_bytes;
    if (response_bytes > usual_bytes)
        scrape->run.reservation.kept_bytes += set_excess(scrape, response_bytes - usual_bytes);

    const size_t cached_bytes = scrape_cache_bytes(&scrape->cache);
    size_t bytes = response_bytes + more_bytes;
    if (cached_bytes > scrape->run.cached_bytes)
        bytes += cached_bytes - scrape->run.cached_bytes;
    if (!memory_reserve(&scrape->run.reservation, bytes))
        scrape->run.over_budget = true;
    return !scrape->run.over_budget;
}

static bool fail_budget(struct scrape *scrape)
{
    return memory_reject(&scrape->run.reservation, "the response", &scrape->run.err);
}

/* ---- Storage ---- */

static struct appender *open_batch(struct scrape *scrape)
{
    struct err err = { 0 };
    struct appender *appender = NULL;
    const struct append_options options = {
        .source = scrape->target->hash,
        .target = { .job = str_hash(scrape->job->config->job_name, /*seed=*/0) | 1,
                    .is_new = !scrape->has_succeeded,
                    .rejected_series = scrape->rejected_series },
    };

    /* If the clock was set back since the scrape began, its samples would block the later ones. */
    const wall_ms now = clock_wall_ms();
    if (scrape->run.timestamp - now > scrape->schedule.interval_ms)
        scrape->run.timestamp = now;

    if (!storage_appender(scrape->shard->scraper->options.storage, &options, &appender, &err)) {
        log_warn("Failed to open a storage appender for the scrape",
                 LOG_STR("target", scrape->target->url), LOG_ERR(&err));
        if (scrape->run.err.code == ERR_NONE)
            scrape->run.err = err;
        return NULL;
    }
    return appender;
}

/* Appends a sample of a report series, by its cached reference if storage still knows that. */
static void append_report(struct scrape *scrape, enum report which, wall_ms t, double value)
{
    struct shard *shard = scrape->shard;
    struct labels labels;
    enum append_status status = APPEND_UNKNOWN_SERIES;
    if (scrape->reports[which])
        status =
            append_sample(scrape->run.appender, &scrape->reports[which], /*labels=*/NULL, t, value);
    if (status == APPEND_UNKNOWN_SERIES) {
        arena_reset(&shard->memory);
        labels = scrape_series_report_labels(scrape->target->visible, report_names[which],
                                             &shard->memory);

        /* Report series must be stored even if the memory limit rejects the target's other series,
         * so they are essential and count under a separate source, the inverted hash. They come
         * last in the batch, so these options affect no other samples. */
        scrape->run.appender->options.is_essential = true;
        scrape->run.appender->options.source = ~scrape->target->hash;

        /* Storage rejects the sample if the target has returned and written newer ones. */
        append_sample(scrape->run.appender, &scrape->reports[which], &labels, t, value);
    }
}

static bool commit_batch(struct scrape *scrape)
{
    struct err err = { 0 };
    bool ok = append_commit(scrape->run.appender, &err);
    if (!ok)
        log_error("Failed to commit scraped samples to storage",
                  LOG_STR("target", scrape->target->url), LOG_ERR(&err));
    scrape->run.appender = NULL;
    return ok;
}

static struct scrape_append_input append_input_of(struct scrape *scrape)
{
    return (struct scrape_append_input){ .rules = &scrape->rules,
                                         .cache = &scrape->cache,
                                         .appender = scrape->run.appender,
                                         .stats = scrape->shard->scraper->options.stats,
                                         .budget_bytes = scrape_bytes_max(scrape),
                                         .t = scrape->run.timestamp,
                                         .t_max = clock_wall_ms() + FUTURE_LIMIT_MS };
}

/* Writes staleness markers for all series of the previous scrape. */
static void mark_all_stale(struct scrape *scrape)
{
    struct scrape_append_input input = append_input_of(scrape);
    struct response_state *response =
        scrape->run.response ? scrape->run.response : response_state_acquire(scrape->shard);
    scrape_append_mark_all_stale(&response->scrape_appender, &input);
    if (response != scrape->run.response)
        response_state_release(scrape->shard, response);
}

/* ---- Scheduling ---- */

static void begin_scrape(void *arg);
static void scrape_free(struct scrape *scrape);
static void set_job(struct scrape *scrape, struct scrape_job *job);

/* Marks all series of a stopped target as stale, including its report series, and frees the
 * scrape. */
static void write_final_markers(void *arg)
{
    struct scrape *scrape = arg;
    const int reports_count = scrape->job->config->extra_metrics ? REPORTS : REPORTS_STANDARD;
    scrape->run.appender = open_batch(scrape);
    if (scrape->run.appender) {
        mark_all_stale(scrape);
        scrape->run.appender->options.discard_out_of_order = true;
        for (int i = 0; i < reports_count; i++)
            append_report(scrape, (enum report)i, scrape->run.timestamp, stale_nan());
        commit_batch(scrape);
    }
    scrape_free(scrape);
}

/* Staleness markers carry the time of the first missed scrape. They are written only after a
 * returning target would have been scraped, so that in that case they are out of order and
 * have no effect. */
static void on_first_missed_scrape(void *arg)
{
    struct scrape *scrape = arg;
    scrape->run.timestamp = unbroken_ordinary_time(clock_wall_ms());
    scrape->timer.fire = write_final_markers;
    loop_timer_in(scrape->shard->loop, &scrape->timer,
                  scrape->schedule.interval_ms + scrape->schedule.interval_ms / 10);
}

static void begin_ending(struct scrape *scrape)
{
    ASSERT(scrape->stopping && scrape->stage == WAITING); /* L1 */
    /* A target that was never scraped has no timestamp, and no series to mark. */
    if (!scrape->mark_stale || scrape->run.timestamp == 0) {
        scrape_free(scrape);
        return;
    }
    scrape->stage = ENDING;
    scrape->timer.fire = on_first_missed_scrape;
    loop_timer_at(scrape->shard->loop, &scrape->timer, scrape->schedule.due);
}

static void schedule_next_scrape(struct scrape *scrape)
{
    scrape->stage = WAITING;
    scrape->timer.fire = begin_scrape;
    if (scrape->stopping) {
        begin_ending(scrape);
        return;
    }
    if (scrape->next_job) {
        set_job(scrape, scrape->next_job);
        scrape->next_job = NULL;
    }
    loop_timer_at(scrape->shard->loop, &scrape->timer,
                  schedule_next(&scrape->schedule, clock_mono()));
}

/* ---- Responses ---- */

/* Publishes the outcome of the scrape in the target's status and in the report series. */
static void report_outcome(struct scrape *scrape, const struct scrape_append_counts *counts)
{
    const struct scrape_config *config = scrape->job->config;
    double seconds = stopwatch_seconds(scrape->run.watch);
    target_report(scrape->target, scrape->run.started_wall, seconds, counts->series_limit_dropped,
                  &scrape->run.err);
    append_report(scrape, UP, scrape->run.timestamp, scrape->run.err.code == ERR_NONE ? 1 : 0);
    append_report(scrape, DURATION, scrape->run.timestamp, seconds);
    append_report(scrape, SCRAPED, scrape->run.timestamp, (double)counts->scraped);
    append_report(scrape, KEPT, scrape->run.timestamp, (double)counts->kept);
    append_report(scrape, ADDED, scrape->run.timestamp, (double)counts->added);
    if (config->extra_metrics) {
        append_report(scrape, TIMEOUT, scrape->run.timestamp,
                      (double)scrape->target->timeout_ms / 1000);
        append_report(scrape, SAMPLE_LIMIT, scrape->run.timestamp, (double)config->limits.samples);
        append_report(scrape, BODY_BYTES, scrape->run.timestamp, (double)scrape->run.body_bytes);
    }
}

static void log_rejected_samples(const struct scrape *scrape,
                                 const struct scrape_append_counts *counts)
{
    const struct {
        uint64_t count;
        const char *text;
    } rejections[] = {
        { counts->out_of_order, "Error on ingesting out-of-order samples" },
        { counts->duplicates,
          "Error on ingesting samples with different value but same timestamp" },
        { counts->out_of_bounds,
          "Error on ingesting samples that are too old or are too far into the future" },
        { counts->exemplars_out_of_order, "Error on ingesting out-of-order exemplars" },
        { counts->capped, "Dropped new series because of the memory budget" },
        { counts->series_limit_dropped,
          "Dropped new series because the target has reached series_limit" },
    };

    for (size_t i = 0; i < ARRAY_LEN(rejections); i++) {
        if (rejections[i].count)
            log_warn(rejections[i].text, LOG_STR("scrape_pool", scrape->job->config->job_name),
                     LOG_STR("target", scrape->target->url),
                     LOG_INT("num_dropped", rejections[i].count));
    }
}

/* Gives the rest of a failed scrape a timestamp of its own. Rules can then tell which series
 * that failure has ended (model/storage/unbroken.h). */
static void begin_failure(struct scrape *scrape)
{
    scrape->run.timestamp = unbroken_failure_time(
        scrape->run.timestamp, scrape->schedule.interval_ms, scrape->shard->failures++);

    _Atomic wall_ms *failed_at = scrape->shard->scraper->options.failed_at;
    if (failed_at)
        *failed_at = clock_wall_ms();
}

/* Appends the report series, commits the batch and schedules the next scrape. */
static void finish_scrape(struct scrape *scrape, const struct scrape_append_counts *counts)
{
    struct shard *shard = scrape->shard;
    ASSERT(scrape->stage == READING);
    if (scrape->run.appender) {
        report_outcome(scrape, counts);
        if (commit_batch(scrape)) {
            struct target *target = scrape->target;
            target->successes = scrape->run.err.code == ERR_NONE ? target->successes + 1 : 0;
            target->stored_at = scrape->run.timestamp;
        }
    } else {
        target_report(scrape->target, scrape->run.started_wall,
                      stopwatch_seconds(scrape->run.watch), counts->series_limit_dropped,
                      &scrape->run.err);
    }

    log_rejected_samples(scrape, counts);
    if (counts->series_limit_dropped)
        counter_add_shared(metric_vec_counter(shard->scraper->options.stats->series_limit_dropped,
                                              &scrape->job->config->job_name),
                           counts->series_limit_dropped);
    if (scrape->job->config->extra_metrics)
        histogram_observe(&shard->scraper->options.stats->duration,
                          stopwatch_seconds(scrape->run.watch));

    scrape->has_succeeded |= scrape->run.err.code == ERR_NONE;

    /* The next scrape allocates its buffers for a response of about this size. */
    const bool is_up = scrape->run.response && scrape->run.err.code == ERR_NONE;
    scrape->previous_received_bytes = is_up ? scrape->run.response->body.n : 0;
    scrape->previous_plain_bytes = is_up ? scrape->run.response->plain.n : 0;
    if (scrape->run.response)
        response_state_release(shard, scrape->run.response);
    scrape->run.response = NULL;
    if (scrape->run.over_budget)
        scrape_cache_clear(&scrape->cache);
    release_memory(scrape);
    schedule_next_scrape(scrape);
}

static void fail_scrape(struct scrape *scrape, const struct scrape_append_counts *counts)
{
    log_debug("Scrape failed", LOG_STR("scrape_pool", scrape->job->config->job_name),
              LOG_STR("target", scrape->target->url), LOG_ERR(&scrape->run.err));
    if (scrape->has_series)
        begin_failure(scrape);
    scrape->has_series = false;
    if (scrape->run.appender)
        mark_all_stale(scrape);
    finish_scrape(scrape, counts);
}

/* Appends the next LINES_PER_SLICE lines, and then ends the scrape or yields to the event
 * loop. */
static void parse_next_slice(void *arg)
{
    struct scrape *scrape = arg;
    struct scrape_appender *appender = &scrape->run.response->scrape_appender;

    /* L3: no other scrape shares this appender. */
    ASSERT(scrape->stage == READING && appender->input.appender == scrape->run.appender);
    enum scrape_append_state state =
        scrape_append_step(appender, LINES_PER_SLICE, &scrape->run.err);
    if (state == SCRAPE_APPEND_MORE && !reserve_memory(scrape, scrape_append_bytes(appender))) {
        fail_budget(scrape);
        state = SCRAPE_APPEND_FAILED;
    }

    switch (state) {
    case SCRAPE_APPEND_MORE:
        scrape->timer.fire = parse_next_slice;
        loop_timer_in(scrape->shard->loop, &scrape->timer, 0);
        return;
    case SCRAPE_APPEND_DONE:
        scrape->has_series = true;
        scrape->rejected_series = appender->counts.capped;
        if (appender->counts.capped) {
            err_set(
                &scrape->run.err, ERR_LIMIT,
                "not enough memory: %llu series were rejected because the target or its job "
                "creates too many (limited by TOCSIN_MEMORY_LIMIT); its other series are stored",
                (unsigned long long)appender->counts.capped);
            begin_failure(scrape);
        }
        finish_scrape(scrape, &appender->counts);
        return;
    case SCRAPE_APPEND_FAILED: {
        struct scrape_append_counts counts = appender->counts;
        /* The samples are discarded. A new batch takes the staleness markers and report series. */
        append_rollback(scrape->run.appender);
        scrape->run.appender = open_batch(scrape);
        fail_scrape(scrape, &counts);
        return;
    }
    }
}

/* Returns the job's body size limit, or 0 if it has none. A job disables the global limit with a
 * negative size. */
static size_t body_limit(const struct scrape_config *config)
{
    return config->limits.body_size_bytes > 0 ? size_from_i64(config->limits.body_size_bytes) : 0;
}

static bool fail_body_size_limit(struct scrape *scrape)
{
    counter_add_shared(&scrape->shard->scraper->options.stats->exceeded_body_size, 1);
    scrape->run.body_bytes = -1; /* Prometheus reports an exceeded limit as this size. */
    return err_set(&scrape->run.err, ERR_LIMIT, "body size limit exceeded");
}

/* Sets the error that Go reports for an invalid gzip body. */
static bool gzip_error(struct scrape *scrape, struct str body, const struct err *err)
{
    static const char magic[2] = { '\x1f', '\x8b' };
    bool is_gzip = body.n >= sizeof magic && memcmp(body.p, magic, sizeof magic) == 0;
    if (body.n < GZIP_HEADER_BYTES || (is_gzip && err->cause == ERR_CAUSE_TRUNCATED))
        return err_set(&scrape->run.err, ERR_INVALID, body.n ? "unexpected EOF" : "EOF");
    return err_set(&scrape->run.err, ERR_INVALID, "%s",
                   is_gzip ? err->text : "gzip: invalid header");
}

/* Returns true for a complete response with status 200. Otherwise sets the error. */
static bool check_response(struct scrape *scrape, const struct http_result *result)
{
    const int status = result->err.code ? result->head_status : result->status;
    if (status == 0) {
        scrape->run.err = result->err;
        return false;
    }
    if (status != 200)
        return err_set(&scrape->run.err, ERR_IO, "server returned HTTP status %.*s",
                       STR_ARG(result->status_text));
    if (scrape->run.too_long)
        return fail_body_size_limit(scrape);
    if (scrape->run.over_budget)
        return fail_budget(scrape);
    if (result->err.code)
        return err_set(&scrape->run.err, result->err.code, "%.*s", STR_ARG(result->cause));
    return true;
}

/* Fails a scrape that produced no body to parse. scrape->run.err holds the reason. */
static void fail_fetch(struct scrape *scrape)
{
    const struct scraper_options *options = &scrape->shard->scraper->options;
    if (options->failed)
        options->failed(options->arg, scrape->job->config, scrape->target,
                        err_text(&scrape->run.err));
    fail_scrape(scrape, &(struct scrape_append_counts){ 0 });
}

/* Checks the size and type of a complete, decompressed body, and starts to parse it. */
static void begin_reading(struct scrape *scrape, struct str body, struct str content_type)
{
    struct shard *shard = scrape->shard;
    struct scrape_append_counts no_samples = { 0 };
    enum expfmt_syntax syntax = EXPFMT_SYNTAX_TEXT;
    size_t limit = body_limit(scrape->job->config);
    if (limit && body.n >= limit) {
        fail_body_size_limit(scrape);
        fail_fetch(scrape);
        return;
    }

    scrape->run.body_bytes = (int64_t)body.n;
    scrape->complete_bytes = scrape->run.response->body.n + scrape->run.response->plain.n;
    arena_reset(&shard->memory);
    if ((body.n && !content_type_syntax(scrape->job->config, content_type, &shard->memory, &syntax,
                                        &scrape->run.err)) ||
        !scrape->run.appender) {
        fail_scrape(scrape, &no_samples);
        return;
    }

    if (body.n == 0) {
        mark_all_stale(scrape);
        finish_scrape(scrape, &no_samples);
        return;
    }

    struct scrape_append_input input = append_input_of(scrape);
    input.syntax = syntax;
    input.body = body;
    scrape_append_begin(&scrape->run.response->scrape_appender, &input);
    parse_next_slice(scrape);
}

/* Decompresses the next DECOMPRESS_SLICE_BYTES, and then starts parsing or yields to the event
 * loop. */
static void decompress_next_slice(void *arg)
{
    struct scrape *scrape = arg;
    struct shard *shard = scrape->shard;
    struct response_state *response = scrape->run.response;
    struct err err = { 0 };
    enum decompress_state state =
        decompressor_step(response->decompressor, DECOMPRESS_SLICE_BYTES, &response->plain, &err);

    if (!reserve_memory(scrape, /*more_bytes=*/0)) {
        fail_budget(scrape);
        fail_fetch(scrape);
    } else if (state == DECOMPRESS_DONE) {
        begin_reading(scrape, buf_view(&response->plain), buf_view(&response->content_type));
    } else if (state == DECOMPRESS_MORE) {
        scrape->timer.fire = decompress_next_slice;
        loop_timer_in(shard->loop, &scrape->timer, 0);
    } else {
        if (err.code != ERR_INVALID)
            fail_body_size_limit(scrape);
        else if (response->compression == DECOMPRESS_GZIP)
            gzip_error(scrape, buf_view(&response->body), &err);
        else
            scrape->run.err = err;
        fail_fetch(scrape);
    }
}

/* Continues a scrape whose request has ended: it fails, or decompresses and parses the body. */
static void on_fetch_done(void *arg, const struct http_result *result)
{
    struct scrape *scrape = arg;
    const struct str type =
        http_header_get(result->headers, result->headers_count, STR("Content-Type"));
    const struct str encoding =
        http_header_get(result->headers, result->headers_count, STR("Content-Encoding"));
    const bool gzip = str_eq(encoding, STR("gzip"));
    ASSERT(scrape->stage == FETCHING && !scrape->run.appender);
    scrape->stage = READING;
    scrape->run.appender = open_batch(scrape);

    /* Set the share of the descriptor limit for the next request (L5): the largest after a
     * response, the smallest after a failure, and one step more after a denial (ERR_LIMIT). */
    if (result->err.code != ERR_LIMIT)
        scrape->request.files_share = result->err.code ? FILES_SHARE_KEPT : FILES_SHARE_MAX;
    else if (scrape->request.files_share < FILES_SHARE_UNPROVEN)
        scrape->request.files_share++;

    if (!check_response(scrape, result)) {
        fail_fetch(scrape);
        return;
    }

    if (!scrape->run.response) /* The body is empty. */
        scrape->run.response = response_state_acquire(scrape->shard);
    struct response_state *response = scrape->run.response;
    if (!gzip && !str_eq(encoding, STR("zstd"))) {
        begin_reading(scrape, buf_view(&response->body), type);
        return;
    }

    buf_reset(&response->content_type);
    buf_str(&response->content_type, type);
    response->compression = gzip ? DECOMPRESS_GZIP : DECOMPRESS_ZSTD;
    expect_size(&response->plain, scrape->previous_plain_bytes);
    decompressor_begin(response->decompressor, response->compression, buf_view(&response->body),
                       scrape->request.body_max);
    decompress_next_slice(scrape);
}

/* Buffers a piece of the body. Returns false, which aborts the request, if a limit is
 * exceeded. */
static bool on_body_chunk(void *arg, struct str bytes)
{
    struct scrape *scrape = arg;
    if (!scrape->run.response) {
        scrape->run.response = response_state_acquire_for(scrape);
        expect_size(&scrape->run.response->body, scrape->previous_received_bytes);
    }

    scrape->run.too_long = scrape->run.response->body.n + bytes.n > scrape->request.body_max;
    if (scrape->run.too_long || !reserve_memory(scrape, bytes.n))
        return false;

    buf_str(&scrape->run.response->body, bytes);
    return true;
}

/* ---- Requests ---- */

static void observe_interval(struct scrape *scrape, struct wire_time now)
{
    struct buf *text = &scrape->shard->scratch;
    if (scrape->run.timestamp == 0)
        return;
    buf_reset(text);
    duration_write(text, scrape->schedule.interval_ms);
    struct str interval = buf_view(text);
    histogram_observe(
        metric_vec_histogram(scrape->shard->scraper->options.stats->interval_length, &interval),
        (double)wire_time_sub_ns(now, scrape->run.started_wall) / 1e9);
}

/* Sets the scrape's error and returns true if target_force_error() is in effect. */
static bool apply_forced_error(struct scrape *scrape)
{
    struct target *target = scrape->target;
    mutex_lock(&target->lock);
    if (target->forced_error.n)
        err_set(&scrape->run.err, ERR_LIMIT, "%.*s", STR_ARG(target->forced_error));
    mutex_unlock(&target->lock);
    return scrape->run.err.code != ERR_NONE;
}

/* Records the delay between the scheduled time and the start of the request. */
static void on_request_started(void *arg)
{
    struct scrape *scrape = arg;
    histogram_observe(&scrape->shard->scraper->options.stats->start_delay,
                      (double)(clock_mono().ms - scrape->run.due.ms) / 1000);
}

/* Returns the path of the target's Unix socket, or an empty string if it is scraped over TCP. */
static struct str unix_socket_of(const struct target *target)
{
    return labels_get(target->labels, STR("__unix_socket__"));
}

/* Returns the client for a target whose first scrape is due. In each second in which a client sends
 * a request, libcurl tests all of its idle connections. Each client therefore serves one part of
 * the interval, and rests during the others. */
static struct http_client *choose_client(const struct scrape *scrape)
{
    struct shard *shard = scrape->shard;
    const size_t parts = min_size(shard->running.count / CLIENT_TARGETS + 1, CLIENTS);
    const int64_t interval_ms = scrape->schedule.interval_ms;
    const size_t part =
        size_from_i64(scrape->run.due.ms % interval_ms) * parts / size_from_i64(interval_ms);

    const struct http_client_options options = { .user_agent = shard->scraper->options.user_agent,
                                                 .dns_pool = DNS_POOL_SCRAPING,
                                                 .many_hosts = true };
    if (!shard->clients[part])
        shard->clients[part] = http_client_new(shard->loop, &options);
    return shard->clients[part];
}

static void send_request(struct scrape *scrape)
{
    if (!scrape->request.client)
        scrape->request.client = choose_client(scrape);
    scrape->request.call = (struct http_call){
        .method = STR("GET"),
        .url = scrape->target->url,
        .unix_socket = unix_socket_of(scrape->target),
        .headers = scrape->request.headers,
        .headers_count = ARRAY_LEN(scrape->request.headers),
        .config = &scrape->job->config->http,
        .owner = scrape->target->hash | 1, /* The probes of one exporter do not share a queue. */
        .needs_status_200 = true,
        .on_body_chunk = on_body_chunk,
        .started = on_request_started,
        .done = on_fetch_done,
        .arg = scrape,
        .files_share = scrape->request.files_share,
        .timeout_ms = max_i64(scrape->target->timeout_ms, 1), /* 0 would mean no timeout. */
    };
    http_client_send(scrape->request.client, &scrape->request.call);
}

/* Starts a scrape that is due. */
static void begin_scrape(void *arg)
{
    struct scrape *scrape = arg;
    struct scrape_append_counts no_samples = { 0 };
    struct wire_time now = clock_wall();
    ASSERT(scrape->stage == WAITING && !scrape->stopping); /* L1 */
    ASSERT(!scrape->next_job);                             /* L2 */

    observe_interval(scrape, now);
    scrape->run.due = scrape->schedule.due;
    scrape->run.timestamp = unbroken_ordinary_time(
        schedule_start_scrape(&scrape->schedule, clock_mono(), wire_time_to_ms(now),
                              scrape->shard->scraper->options.tolerance_ms));
    scrape->run.started_wall = now;
    scrape->run.watch = stopwatch_start();
    scrape->run.err.code = ERR_NONE;
    scrape->run.too_long = scrape->run.over_budget = false;
    scrape->run.reservation =
        (struct memory_reservation){ .policy = scrape->shard->scraper->options.memory,
                                     .class = MEMORY_SCRAPES };
    scrape->run.cached_bytes = scrape_cache_bytes(&scrape->cache);
    scrape->run.body_bytes = 0;

    if (apply_forced_error(scrape)) {
        scrape->stage = READING;
        scrape->run.appender = open_batch(scrape);
        fail_scrape(scrape, &no_samples);
        return;
    }

    scrape->stage = FETCHING;
    send_request(scrape);
}

/* ---- Starting and stopping targets ---- */

/* Converts native_histogram_min_bucket_factor to the finest allowed schema. */
static int32_t schema_for(double factor)
{
    if (!(factor > 1))
        return HISTOGRAM_SCHEMA_MAX;

    /* The buckets of a schema grow by the factor 2^(2^-schema). */
    const double schema = floor(-log2(log2(factor)));
    if (schema >= HISTOGRAM_SCHEMA_MAX)
        return HISTOGRAM_SCHEMA_MAX;
    return schema <= HISTOGRAM_SCHEMA_MIN ? HISTOGRAM_SCHEMA_MIN : (int32_t)schema;
}

/* Applies a job's settings to the scrape and takes over the reference to job. */
static void set_job(struct scrape *scrape, struct scrape_job *job)
{
    const struct scrape_config *config = job->config;
    const struct target *target = scrape->target;
    ASSERT(scrape->stage == WAITING); /* L2 */
    scrape_job_release(scrape->job);
    scrape->job = job;

    scrape->rules = (struct scrape_append_rules){
        .config = config,
        .target = target->visible,
        .native_histograms = target->native_histograms,
        .always_classic_histograms = target->always_classic_histograms,
        .classic_to_nhcb = target->classic_to_nhcb,
        .type_and_unit = scrape->shard->scraper->options.type_and_unit,
        .schema_max = schema_for(config->limits.native_histogram_min_bucket_factor),
    };

    struct buf seconds = { 0 };
    num_write_f64(&seconds, (double)target->timeout_ms / 1000, 'f', /*precision=*/-1);
    struct str text = str_sub(buf_view(&seconds), 0, sizeof scrape->request.timeout_text);
    memcpy(scrape->request.timeout_text, text.p, text.n);
    const struct str codings =
        scrape->shard->scraper->options.requests_zstd ? STR("zstd,gzip") : STR("gzip");
    scrape->request.headers[0] = (struct http_header){ STR("Accept"), job->accept };
    scrape->request.headers[1] =
        (struct http_header){ STR("Accept-Encoding"),
                              config->enable_compression ? codings : STR("identity") };
    scrape->request.headers[2] =
        (struct http_header){ STR("User-Agent"), scrape->shard->scraper->options.user_agent };
    scrape->request.headers[3] = (struct http_header){ STR("X-Prometheus-Scrape-Timeout-Seconds"),
                                                       { scrape->request.timeout_text, text.n } };
    buf_deinit(&seconds);

    /* A compressed body can be slightly larger than the uncompressed one. A job without a limit
     * fails when it exceeds the memory budget, which is checked after each piece. */
    const size_t limit = body_limit(config);
    scrape->request.body_max = limit ? limit + limit / 64 + 1024 : 2 * scrape_bytes_max(scrape);
}

/* Lets other threads read the target's metadata from the cache. */
static void attach_cache(struct target *target, struct scrape_cache *cache)
{
    mutex_lock(&target->lock);
    target->cache = cache;
    mutex_unlock(&target->lock);
}

/* Reverses attach_cache(), unless the target was restarted and already has a newer cache. */
static void detach_cache(struct target *target, const struct scrape_cache *cache)
{
    mutex_lock(&target->lock);
    if (target->cache == cache)
        target->cache = NULL;
    mutex_unlock(&target->lock);
}

/* Creates the scrape loop of a target. It takes over the references to the target and the job. */
static void scrape_start(struct shard *shard, struct target *target, struct scrape_job *job)
{
    struct scrape *scrape = MEM_NEW(struct scrape);
    scrape->shard = shard;
    scrape->target = target;
    scrape->request.files_share = FILES_SHARE_UNPROVEN;
    scrape_cache_init(&scrape->cache);
    set_job(scrape, job);
    scrape->timer = (struct loop_timer){ .fire = begin_scrape, .arg = scrape };

    LIST_INSERT_HEAD(&shard->scrapes, scrape, link);
    map64_put(&shard->running, (uintptr_t)target, scrape);
    attach_cache(target, &scrape->cache);

    schedule_begin(&scrape->schedule, &shard->time_slots, clock_mono(), clock_wall_ms(),
                   target->interval_ms, target->hash ^ shard->scraper->options.offset_seed);
    loop_timer_at(shard->loop, &scrape->timer, scrape->schedule.due);
}

static void scrape_free(struct scrape *scrape)
{
    struct shard *shard = scrape->shard;
    LIST_REMOVE(scrape, link);

    loop_timer_stop(shard->loop, &scrape->timer);
    schedule_end(&scrape->schedule);
    http_client_cancel(scrape->request.client, &scrape->request.call);
    if (scrape->run.appender)
        append_rollback(scrape->run.appender);
    if (scrape->run.response)
        response_state_release(shard, scrape->run.response);

    detach_cache(scrape->target, &scrape->cache);
    scrape_cache_deinit(&scrape->cache);
    release_memory(scrape);
    scrape_job_release(scrape->job);
    scrape_job_release(scrape->next_job);
    target_release(scrape->target);
    mem_free(scrape);
}

static void scrape_stop(struct shard *shard, struct target *target, bool mark_stale)
{
    struct scrape *scrape = map64_remove(&shard->running, (uintptr_t)target);
    if (!scrape)
        return;
    scrape->stopping = true;
    scrape->mark_stale = mark_stale;
    if (scrape->stage == WAITING) {
        loop_timer_stop(shard->loop, &scrape->timer);
        begin_ending(scrape);
    }
}

static void scrape_change(struct shard *shard, struct target *target, struct scrape_job *job)
{
    struct scrape *scrape = map64_get(&shard->running, (uintptr_t)target);
    if (!scrape) {
        scrape_job_release(job);
    } else if (scrape->stage == WAITING) {
        set_job(scrape, job);
    } else {
        scrape_job_release(scrape->next_job);
        scrape->next_job = job;
    }
}

/* ---- Commands from the pools ---- */

enum shard_command { COMMAND_START, COMMAND_CHANGE, COMMAND_STOP };
struct command_message {
    struct mailbox_message envelope;
    enum shard_command command;
    struct target *target;  /* The message owns a reference. */
    struct scrape_job *job; /* The message owns a reference. May be NULL. */
    bool mark_stale;
};

static void on_command(void *arg, struct mailbox_message *envelope)
{
    struct shard *shard = arg;
    struct command_message *message = container_of(envelope, struct command_message, envelope);
    switch (message->command) {
    case COMMAND_START:
        scrape_start(shard, target_retain(message->target), message->job);
        break;
    case COMMAND_CHANGE:
        scrape_change(shard, message->target, message->job);
        break;
    case COMMAND_STOP:
        scrape_stop(shard, message->target, message->mark_stale);
        break;
    }
    target_release(message->target);
    mem_free(message);
}

/* Sends a command to the thread that owns the target. */
static void post_command(struct scraper *scraper, enum shard_command command, struct target *target,
                         struct scrape_job *job, bool mark_stale)
{
    struct shard *shard =
        &scraper->shards[schedule_time_slot(target->interval_ms,
                                            target->hash ^ scraper->options.offset_seed) %
                         scraper->shards_count];
    struct command_message *message = MEM_NEW(struct command_message);
    *message = (struct command_message){ .command = command,
                                         .target = target_retain(target),
                                         .job = job ? scrape_job_retain(job) : NULL,
                                         .mark_stale = mark_stale };

    /* A command must not be dropped, so it is posted as a response, which ignores the capacity.
     * That fails only at shutdown, when the mailbox is closed. */
    if (!mailbox_post_response(shard->mailbox, &message->envelope)) {
        target_release(message->target);
        scrape_job_release(message->job);
        mem_free(message);
    }
}

static void on_start(void *arg, struct target *target, struct scrape_job *job)
{
    post_command(arg, COMMAND_START, target, job, /*mark_stale=*/false);
}

static void on_change(void *arg, struct target *target, struct scrape_job *job, bool keep_series)
{
    if (keep_series) {
        post_command(arg, COMMAND_CHANGE, target, job, /*mark_stale=*/false);
        return;
    }

    /* Restart the target, so that series that the new configuration no longer produces become
     * stale. */
    post_command(arg, COMMAND_STOP, target, /*job=*/NULL, /*mark_stale=*/true);
    post_command(arg, COMMAND_START, target, job, /*mark_stale=*/false);
}

static void on_stop(void *arg, struct target *target, bool mark_stale)
{
    post_command(arg, COMMAND_STOP, target, /*job=*/NULL, mark_stale);
}

/* ---- Threads ---- */

static void shard_main(void *arg)
{
    struct shard *shard = arg;
    loop_run(shard->loop);

    mailbox_close(shard->mailbox);
    while (!LIST_EMPTY(&shard->scrapes))
        scrape_free(LIST_FIRST(&shard->scrapes));
    for (size_t i = 0; i < CLIENTS; i++)
        http_client_free(shard->clients[i]);

    loop_timer_stop(shard->loop, &shard->trim_timer);
    loop_timer_stop(shard->loop, &shard->large_timer);
    while (shard->spare)
        response_state_free(response_state_acquire(shard));
    map64_deinit(&shard->running);
    buf_deinit(&shard->scratch);
}

static void end_loop(void *arg)
{
    loop_stop(((struct shard *)arg)->loop);
}

static bool shard_start(struct scraper *scraper, struct shard *shard, struct err *err)
{
    shard->scraper = scraper;
    shard->loop =
        scraper->options.monitored ? loop_new_monitored("scrape") : loop_new_timed("scrape");
    shard->mailbox = mailbox_new(shard->loop, "scrape", MAILBOX_LIMIT, on_command, shard);
    shard->trim_timer = (struct loop_timer){ .fire = trim_spares, .arg = shard };
    shard->large_timer = (struct loop_timer){ .fire = drop_large_spare, .arg = scraper };
    shard->stop_call = (struct loop_call){ .run = end_loop, .arg = shard };
    arena_init(&shard->memory, ARENA_NO_LIMIT);
    return thread_start(&shard->thread, "scrape", shard_main, shard, err);
}

bool scraper_start(const struct scraper_options *options, struct scraper **out, struct err *err)
{
    struct scraper *scraper = MEM_NEW(struct scraper);
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    unsigned threads = (unsigned)max_i64(cpus, 1);
    scraper->options = *options;

    const struct scrape_pools_options pools = { .stats = options->stats,
                                                .arg = scraper,
                                                .start = on_start,
                                                .change = on_change,
                                                .stop = on_stop };
    scraper->pools = scrape_pools_new(&pools);

    for (size_t i = 0; i < THREADS_MAX && i < threads; i++) {
        scraper->shards_count++;
        if (!shard_start(scraper, &scraper->shards[i], err)) {
            scraper_stop(scraper);
            return false;
        }
    }
    *out = scraper;
    return true;
}

struct scrape_pools *scraper_pools(struct scraper *scraper)
{
    return scraper->pools;
}

void scraper_stop(struct scraper *scraper)
{
    if (!scraper)
        return;
    for (size_t i = 0; i < scraper->shards_count; i++) {
        if (scraper->shards[i].thread.started)
            loop_post(scraper->shards[i].loop, &scraper->shards[i].stop_call);
    }

    for (size_t i = 0; i < scraper->shards_count; i++) {
        struct shard *shard = &scraper->shards[i];
        thread_join(&shard->thread);
        mailbox_free(shard->mailbox);
        loop_free(shard->loop);
        arena_deinit(&shard->memory);
    }

    drop_large_spare(scraper);
    scrape_pools_free(scraper->pools);
    mem_free(scraper);
}
