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
 * - L4: A target with an IP address and no TLS, credentials or proxy is scraped over its own
 *   keep-alive connection (keepalive_client.h). Others use the full HTTP client. If the keep-alive
 *   client cannot connect, the full client takes over until it gets a response.
 * - L5: A response gets a buffer only when its first bytes arrive. Buffers are reused between
 *   targets.
 * - L6: When file descriptors are scarce, a target whose last scrape got a response may use the
 *   largest share of the limit, and a failed target the smallest. The share grows with every denied
 *   attempt, so that hanging targets cannot exclude others indefinitely.
 * - L7: A target's memory reservation is updated after each piece of the response and
 *   each slice. If it is refused, the scrape fails, and the target's cache is cleared. */
#include "scrape/scrape_io.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/stopwatch.h"
#include "base/utf8.h"
#include "base/wire/unpack.h"
#include "io/http_client/http_client.h"
#include "io/http_client/keepalive_client.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"
#include "io/os/thread.h"
#include "model/duration.h"
#include "model/sample.h"
#include "scrape/append_int.h"
#include "scrape/content_type_int.h"
#include "scrape/restart_staleness_int.h"
#include "scrape/schedule_int.h"
#include "scrape/series_int.h"

#include <malloc.h>
#include <math.h>
#include <unistd.h>

#define THREADS_MAX 4

/* One slice takes a few milliseconds if all series are new. */
#define LINES_PER_SLICE 4000

/* Bytes decompressed per slice. */
#define UNPACK_BYTES ((size_t)1 << 20)
/* The largest buffers that are kept for reuse. Huge pages make larger ones cheap to allocate. */
#define KEEP_BODY_BYTES  ((size_t)1 << 20)
#define KEEP_PLAIN_BYTES MEM_HUGE_BYTES
#define KEEP_LINES       16384 /* Scratch space for more lines is not kept. */
#define SPARES_MAX       16
#define TRIM_INTERVAL_MS 10000

/* Samples further in the future are rejected. */
#define FUTURE_LIMIT_MS (10 * 60 * 1000)
/* A thread has several HTTP clients, because libcurl repeatedly scans all idle connections of one.
 */
#define CLIENTS       16
#define MAILBOX_LIMIT ((size_t)1 << 20)

enum report {
    UP,
    DURATION,
    SCRAPED,
    KEPT,
    ADDED,
    REPORTS_ALWAYS,
    TIMEOUT = REPORTS_ALWAYS,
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
    struct buf body, plain, content_type;
    struct unpacker *unpacker;
    enum packing packing;
    struct scrape_appender scrape_appender;
};

enum stage { WAITING, FETCHING, READING, ENDING };

/* The scrape loop of one target. */
struct scrape {
    struct shard *shard;
    struct target *target;
    struct scrape_job *job, *next_job; /* next_job takes effect after the current scrape (L2). */
    enum stage stage;
    bool stopping, mark_stale, has_stored;
    struct schedule schedule;
    struct loop_timer timer;
    struct scrape_cache cache;
    struct scrape_append_rules rules;
    series_ref reports[REPORTS];

    /* The remaining fields describe the current or last scrape. */
    struct http_call call;
    struct http_header headers[4];
    char timeout_text[24];
    struct http_client *client;
    struct keepalive_client *keepalive; /* NULL if the target needs the full HTTP client. */
    bool unreachable;                   /* The keep-alive client recently failed to connect. */
    unsigned files_share;               /* L6 */
    wall_ms t; /* The timestamp of the samples, or 0 before the first scrape. */
    struct wire_time began;
    struct stopwatch watch;
    mono_ms due, started_at;
    struct response_state *reading; /* NULL until body bytes arrive. */
    size_t body_max;
    bool too_long, over_budget;
    struct memory_reservation reservation; /* L7 */
    struct appender *appender;
    struct err err; /* The reason if the scrape failed. */
    int64_t body_bytes;

    /* The sizes of the previous response before and after decompression. */
    size_t previous_received_bytes, previous_plain_bytes;
    struct scrape *prev, *next; /* Links all scrapes of the shard. */
};

struct shard {
    struct scraper *scraper;
    struct loop *loop;
    struct thread thread;
    struct mailbox *mailbox;
    struct http_client *clients[CLIENTS]; /* Created on first use. */
    struct map64 running; /* Maps a target's address in memory to its struct scrape. */
    struct scrape *all;
    struct time_slots time_slots;
    struct response_state *spare;

    /* spare_idle counts the spares that were unused since the last trim. */
    size_t spare_count, spare_idle;
    struct loop_timer tidy;
    struct arena memory; /* Scratch memory, valid within one callback. */
    struct buf scratch;  /* A scratch buffer, valid within one callback. */
    struct loop_call end;
};
struct scraper {
    struct scraper_options o;
    struct scrape_pools *pools;
    struct shard shards[THREADS_MAX];
    size_t shards_count;
};

/* ---- Response buffers ---- */

static struct response_state *response_state_acquire(struct shard *sh)
{
    struct response_state *r = sh->spare;
    if (r) {
        ASSERT(sh->spare_count > 0);
        sh->spare = r->next;
        sh->spare_count--;
        sh->spare_idle = sh->spare_count < sh->spare_idle ? sh->spare_count : sh->spare_idle;
        return r;
    }

    r = MEM_NEW(struct response_state);
    r->unpacker = unpacker_new_sliced();
    scrape_append_init(&r->scrape_appender, sh->scraper->o.seed);
    return r;
}

static void response_state_free(struct response_state *r)
{
    scrape_append_deinit(&r->scrape_appender);
    buf_deinit(&r->body);
    buf_deinit(&r->plain);
    buf_deinit(&r->content_type);
    unpacker_free(r->unpacker);
    mem_free(r);
}

/* Returns unused buffers to the operating system. First scrapes are slow, so many are in progress
 * at once and leave many spares. */
static void trim_spares(void *arg)
{
    struct shard *sh = arg;
    const size_t before = sh->spare_count;
    for (size_t n = sh->spare_idle; n > 0 && sh->spare_count > 1; n--)
        response_state_free(response_state_acquire(sh));
    sh->spare_idle = sh->spare_count;
    if (sh->spare_count < before)
        malloc_trim(0);
    if (sh->spare_count > 1)
        loop_timer_in(sh->loop, &sh->tidy, TRIM_INTERVAL_MS);
}

static void response_state_release(struct shard *sh, struct response_state *r)
{
    buf_reset(&r->body);
    buf_reset(&r->plain);
    if (r->body.capacity > KEEP_BODY_BYTES)
        buf_deinit(&r->body);

    /* The zstd window may be equally large, so free the decompressor too. */
    if (sh->spare_count == SPARES_MAX || r->plain.capacity > KEEP_PLAIN_BYTES ||
        r->scrape_appender.walk.order_capacity > KEEP_LINES) {
        response_state_free(r);
        return;
    }

    r->next = sh->spare;
    sh->spare = r;
    if (++sh->spare_count > 1 && !timer_is_armed(&sh->tidy.entry))
        loop_timer_in(sh->loop, &sh->tidy, TRIM_INTERVAL_MS);
}

/* Prepares an empty buffer for a response that is slightly larger than the previous one. */
static void expect_size(struct buf *b, size_t previous_bytes)
{
    if (previous_bytes >= b->capacity)
        buf_expect(b, previous_bytes + previous_bytes / 8);
}

/* ---- Memory (L7) ---- */

static size_t scrape_bytes_max(const struct scrape *s)
{
    return memory_size_max(MEMORY_SCRAPES, memory_limit_bytes(s->shard->scraper->o.memory));
}

/* Reserves the response buffers, the growth of the target's cache, and more_bytes. Returns false if
 * the memory has no room for them. */
static bool reserve_memory(struct scrape *s, size_t more_bytes)
{
    const size_t cached_bytes = cache_bytes(&s->cache);
    size_t bytes = s->reading->body.n + s->reading->plain.n + more_bytes;
    if (cached_bytes > s->reservation.kept_bytes)
        bytes += cached_bytes - s->reservation.kept_bytes;
    if (!memory_reserve(&s->reservation, bytes))
        s->over_budget = true;
    return !s->over_budget;
}

static bool fail_budget(struct scrape *s)
{
    return memory_reject(&s->reservation, "the response", &s->err);
}

/* ---- Storage ---- */

static struct appender *open_batch(struct scrape *s)
{
    struct err err = { 0 };
    struct appender *a = NULL;
    const struct append_options options = { .source = s->target->hash };
    if (!storage_appender(s->shard->scraper->o.storage, &options, &a, &err)) {
        log_warn("Failed to open a storage appender for the scrape",
                 LOG_STR("target", s->target->url), LOG_ERR(&err));
        return NULL;
    }
    return a;
}

static void append_report(struct scrape *s, enum report which, wall_ms t, double v)
{
    struct shard *sh = s->shard;
    struct labels ls;
    enum append_status status = APPEND_UNKNOWN_SERIES;
    if (s->reports[which])
        status = append_sample(s->appender, &s->reports[which], NULL, t, v);
    if (status == APPEND_UNKNOWN_SERIES) {
        arena_reset(&sh->memory);
        ls = series_of_report(s->target->visible, report_names[which], &sh->memory);

        /* Report series come last in the batch, so the options affect no other samples. As a
         * source of their own, they are accepted even if the target's series are not. */
        s->appender->options.is_essential = true;
        s->appender->options.source = ~s->target->hash;

        /* Storage rejects the sample if the target has returned and written newer ones. */
        append_sample(s->appender, &s->reports[which], &ls, t, v);
    }
}

static bool commit(struct scrape *s)
{
    struct err err = { 0 };
    bool ok = append_commit(s->appender, &err);
    if (!ok)
        log_error("Failed to commit scraped samples to storage", LOG_STR("target", s->target->url),
                  LOG_ERR(&err));
    s->appender = NULL;
    return ok;
}

static struct scrape_append_input append_input_of(const struct scrape *s)
{
    return (struct scrape_append_input){ .rules = &s->rules,
                                         .cache = (struct scrape_cache *)(uintptr_t)&s->cache,
                                         .appender = s->appender,
                                         .stats = s->shard->scraper->o.stats,
                                         .budget_bytes = scrape_bytes_max(s),
                                         .t = s->t,
                                         .t_max = clock_wall_ms() + FUTURE_LIMIT_MS };
}

/* Writes staleness markers for all series of the previous scrape. */
static void mark_all_stale(struct scrape *s)
{
    struct scrape_append_input input = append_input_of(s);
    struct response_state *r = s->reading ? s->reading : response_state_acquire(s->shard);
    scrape_append_mark_all_stale(&r->scrape_appender, &input);
    if (r != s->reading)
        response_state_release(s->shard, r);
}

/* ---- Scheduling ---- */

static void begin_scrape(void *arg);
static void scrape_free(struct scrape *s);
static void set_job(struct scrape *s, struct scrape_job *job);

static void write_final_markers(void *arg)
{
    struct scrape *s = arg;
    bool extra = s->job->config->extra_metrics;
    s->appender = open_batch(s);
    if (s->appender) {
        mark_all_stale(s);
        s->appender->options.discard_out_of_order = true;
        for (int i = 0; i < (extra ? REPORTS : REPORTS_ALWAYS); i++)
            append_report(s, (enum report)i, s->t, stale_nan());
        commit(s);
    }
    scrape_free(s);
}

/* Staleness markers carry the time of the first missed scrape. They are written only after a returning target would have
 * been scraped, so that in that case they are out of order and have no effect. */
static void on_first_missed_scrape(void *arg)
{
    struct scrape *s = arg;
    s->t = clock_wall_ms();
    s->timer.fire = write_final_markers;
    loop_timer_in(s->shard->loop, &s->timer,
                  s->schedule.interval_ms + s->schedule.interval_ms / 10);
}

static void begin_ending(struct scrape *s)
{
    ASSERT(s->stopping && s->stage == WAITING); /* L1 */
    if (!s->mark_stale || s->t == 0) {
        scrape_free(s);
        return;
    }
    s->stage = ENDING;
    s->timer.fire = on_first_missed_scrape;
    loop_timer_at(s->shard->loop, &s->timer, s->schedule.due);
}

static void schedule_next_scrape(struct scrape *s)
{
    s->stage = WAITING;
    s->timer.fire = begin_scrape;
    if (s->stopping) {
        begin_ending(s);
        return;
    }
    if (s->next_job) {
        set_job(s, s->next_job);
        s->next_job = NULL;
    }
    loop_timer_at(s->shard->loop, &s->timer, schedule_next(&s->schedule, clock_mono()));
}

/* ---- Responses ---- */

static void report(struct scrape *s, const struct scrape_append_counts *n)
{
    const struct scrape_config *config = s->job->config;
    double seconds = stopwatch_seconds(s->watch);
    target_report(s->target, s->began, seconds, n->series_limit_dropped, &s->err);
    append_report(s, UP, s->t, s->err.code == ERR_NONE);
    append_report(s, DURATION, s->t, seconds);
    append_report(s, SCRAPED, s->t, (double)n->scraped);
    append_report(s, KEPT, s->t, (double)n->kept);
    append_report(s, ADDED, s->t, (double)n->added);
    if (config->extra_metrics) {
        append_report(s, TIMEOUT, s->t, (double)s->target->timeout_ms / 1000);
        append_report(s, SAMPLE_LIMIT, s->t, (double)config->limits.samples);
        append_report(s, BODY_BYTES, s->t, (double)s->body_bytes);
    }
}

static void log_rejected_samples(const struct scrape *s, const struct scrape_append_counts *n)
{
    const struct {
        uint64_t n;
        const char *text;
    } rejections[] = {
        { n->out_of_order, "Error on ingesting out-of-order samples" },
        { n->duplicates, "Error on ingesting samples with different value but same timestamp" },
        { n->out_of_bounds,
          "Error on ingesting samples that are too old or are too far into the future" },
        { n->exemplars_out_of_order, "Error on ingesting out-of-order exemplars" },
        { n->capped, "Dropped new series because of the memory budget" },
        { n->series_limit_dropped,
          "Dropped new series because the target has reached series_limit" },
    };

    for (size_t i = 0; i < ARRAY_LEN(rejections); i++) {
        if (rejections[i].n)
            log_warn(rejections[i].text, LOG_STR("scrape_pool", s->job->config->job_name),
                     LOG_STR("target", s->target->url), LOG_INT("num_dropped", rejections[i].n));
    }
}

/* Appends the report series, commits the batch and schedules the next scrape. */
static void finish_scrape(struct scrape *s, const struct scrape_append_counts *n)
{
    struct shard *sh = s->shard;
    ASSERT(s->stage == READING);
    if (s->appender) {
        report(s, n);
        if (commit(s) && !s->has_stored && sh->scraper->o.replica_since) {
            s->has_stored = true;
            restart_staleness_mark(sh->scraper->o.storage, &s->rules, sh->scraper->o.replica_since,
                                   s->t);
        }
    } else {
        target_report(s->target, s->began, stopwatch_seconds(s->watch), n->series_limit_dropped,
                      &s->err);
    }

    log_rejected_samples(s, n);
    if (n->series_limit_dropped)
        counter_add_shared(
            metric_vec_counter(sh->scraper->o.stats->left_out, &s->job->config->job_name),
            n->series_limit_dropped);
    if (s->job->config->extra_metrics)
        histogram_observe(&sh->scraper->o.stats->duration, stopwatch_seconds(s->watch));

    const bool is_up = s->reading && s->err.code == ERR_NONE;
    s->previous_received_bytes = is_up ? s->reading->body.n : 0;
    s->previous_plain_bytes = is_up ? s->reading->plain.n : 0;
    if (s->reading)
        response_state_release(sh, s->reading);
    s->reading = NULL;
    if (s->over_budget)
        cache_clear(&s->cache);
    memory_release(&s->reservation, 0);
    schedule_next_scrape(s);
}

static void fail_scrape(struct scrape *s, const struct scrape_append_counts *n)
{
    log_debug("Scrape failed", LOG_STR("scrape_pool", s->job->config->job_name),
              LOG_STR("target", s->target->url), LOG_ERR(&s->err));
    if (s->appender)
        mark_all_stale(s);
    finish_scrape(s, n);
}

static void parse_next_slice(void *arg)
{
    struct scrape *s = arg;
    struct scrape_appender *in = &s->reading->scrape_appender;

    /* L3: no other scrape shares this appender. */
    ASSERT(s->stage == READING && in->input.appender == s->appender);
    enum scrape_append_state state = scrape_append_step(in, LINES_PER_SLICE, &s->err);
    if (state == SCRAPE_APPEND_MORE && !reserve_memory(s, scrape_append_bytes(in))) {
        fail_budget(s);
        state = SCRAPE_APPEND_FAILED;
    }

    switch (state) {
    case SCRAPE_APPEND_MORE:
        s->timer.fire = parse_next_slice;
        loop_timer_in(s->shard->loop, &s->timer, 0);
        return;
    case SCRAPE_APPEND_DONE:
        if (in->counts.capped)
            err_set(&s->err, ERR_LIMIT,
                    "not enough memory: %llu series were rejected because the target creates "
                    "too many (limited by --memory.limit); its other series are stored",
                    (unsigned long long)in->counts.capped);
        finish_scrape(s, &in->counts);
        return;
    case SCRAPE_APPEND_FAILED: {
        struct scrape_append_counts counts = in->counts;
        append_rollback(s->appender);
        s->appender = open_batch(s);
        fail_scrape(s, &counts);
        return;
    }
    }
}

/* The result of a request, from either HTTP client. */
struct fetch_result {
    int status; /* 0 if the response headers are incomplete. */
    struct str status_text, type, encoding;
    const struct err *err; /* Has no error code if the body is complete. */
    struct str cause;      /* The text of err without the method and URL. */
};

/* Returns the job's body size limit, or 0 if it has none. A job disables the global limit with a
 * negative size. */
static size_t body_limit(const struct scrape_config *c)
{
    return c->limits.body_size_bytes > 0 ? size_from_i64(c->limits.body_size_bytes) : 0;
}

static bool fail_body_size_limit(struct scrape *s)
{
    counter_add_shared(&s->shard->scraper->o.stats->exceeded_body_size, 1);
    s->body_bytes = -1;
    return err_set(&s->err, ERR_LIMIT, "body size limit exceeded");
}

/* Sets the error that Go reports for an invalid gzip body. */
static bool gzip_error(struct scrape *s, struct str body, const struct err *err)
{
    static const char magic[2] = { '\x1f', '\x8b' };
    bool is_gzip = body.n >= sizeof magic && memcmp(body.p, magic, sizeof magic) == 0;
    if (body.n < 10 || (is_gzip && str_ends(err_text(err), STR("unexpected EOF"))))
        return err_set(&s->err, ERR_INVALID, body.n ? "unexpected EOF" : "EOF");
    return err_set(&s->err, ERR_INVALID, "%s", is_gzip ? err->text : "gzip: invalid header");
}

/* Returns true for a complete response with status 200. Otherwise sets s->err. */
static bool check_response(struct scrape *s, const struct fetch_result *o)
{
    if (o->status == 0) {
        s->err = *o->err;
        return false;
    }
    if (o->status != 200)
        return err_set(&s->err, ERR_IO, "server returned HTTP status %.*s",
                       STR_ARG(o->status_text));
    if (s->too_long)
        return fail_body_size_limit(s);
    if (s->over_budget)
        return fail_budget(s);
    return !o->err->code || err_set(&s->err, o->err->code, "%.*s", STR_ARG(o->cause));
}

/* Fails a scrape that produced no body to parse. s->err holds the reason. */
static void fail_fetch(struct scrape *s)
{
    const struct scraper_options *o = &s->shard->scraper->o;
    if (o->failed)
        o->failed(o->arg, s->job->config, s->target, err_text(&s->err));
    fail_scrape(s, &(struct scrape_append_counts){ 0 });
}

static void begin_reading(struct scrape *s, struct str body, struct str content_type)
{
    struct shard *sh = s->shard;
    struct scrape_append_counts none = { 0 };
    enum expfmt_syntax syntax = EXPFMT_SYNTAX_TEXT;
    size_t limit = body_limit(s->job->config);
    if (limit && body.n >= limit) {
        fail_body_size_limit(s);
        fail_fetch(s);
        return;
    }

    s->body_bytes = (int64_t)body.n;
    arena_reset(&sh->memory);
    if ((body.n && !content_syntax(s->job->config, content_type, &sh->memory, &syntax, &s->err)) ||
        !s->appender) {
        fail_scrape(s, &none);
        return;
    }

    if (body.n == 0) {
        mark_all_stale(s);
        finish_scrape(s, &none);
        return;
    }

    struct scrape_append_input input = append_input_of(s);
    input.syntax = syntax;
    input.body = body;
    scrape_append_begin(&s->reading->scrape_appender, &input);
    parse_next_slice(s);
}

static void decompress_next_slice(void *arg)
{
    struct scrape *s = arg;
    struct shard *sh = s->shard;
    struct response_state *r = s->reading;
    struct err err = { 0 };
    enum unpack_state state = unpacker_step(r->unpacker, UNPACK_BYTES, &r->plain, &err);

    if (!reserve_memory(s, 0)) {
        fail_budget(s);
        fail_fetch(s);
    } else if (state == UNPACK_DONE) {
        begin_reading(s, buf_view(&r->plain), buf_view(&r->content_type));
    } else if (state == UNPACK_MORE) {
        s->timer.fire = decompress_next_slice;
        loop_timer_in(sh->loop, &s->timer, 0);
    } else {
        if (err.code != ERR_INVALID)
            fail_body_size_limit(s);
        else if (r->packing == PACKING_GZIP)
            gzip_error(s, buf_view(&r->body), &err);
        else
            s->err = err;
        fail_fetch(s);
    }
}

static void on_fetch_done(struct scrape *s, const struct fetch_result *o)
{
    bool gzip = str_eq(o->encoding, STR("gzip"));
    ASSERT(s->stage == FETCHING && !s->appender);
    s->stage = READING;
    s->appender = open_batch(s);

    if (o->err->code != ERR_LIMIT) /* L6 */
        s->files_share = o->err->code ? FILES_SHARE_KEPT : FILES_SHARE_MAX;
    else if (s->files_share < FILES_SHARE_UNPROVEN)
        s->files_share++;

    if (!check_response(s, o)) {
        fail_fetch(s);
        return;
    }

    struct response_state *r = s->reading =
        s->reading ? s->reading : response_state_acquire(s->shard);
    if (!gzip && !str_eq(o->encoding, STR("zstd"))) {
        begin_reading(s, buf_view(&r->body), o->type);
        return;
    }

    buf_reset(&r->content_type);
    buf_str(&r->content_type, o->type);
    r->packing = gzip ? PACKING_GZIP : PACKING_ZSTD;
    expect_size(&r->plain, s->previous_plain_bytes);
    unpacker_begin(r->unpacker, r->packing, buf_view(&r->body), s->body_max);
    decompress_next_slice(s);
}

static void client_done(void *arg, const struct http_result *r)
{
    struct scrape *s = arg;
    const struct fetch_result o = {
        .status = r->err.code ? r->head_status : r->status,
        .status_text = r->status_text,
        .type = http_header_get(r->headers, r->headers_count, STR("Content-Type")),
        .encoding = http_header_get(r->headers, r->headers_count, STR("Content-Encoding")),
        .err = &r->err,
        .cause = r->cause
    };
    s->unreachable = s->unreachable && o.status == 0;
    on_fetch_done(s, &o);
}

static bool on_body_chunk(void *arg, struct str bytes)
{
    struct scrape *s = arg;
    struct shard *sh = s->shard;
    if (!s->reading) {
        s->reading = response_state_acquire(sh);
        expect_size(&s->reading->body, s->previous_received_bytes);
    }

    s->too_long = s->reading->body.n + bytes.n > s->body_max;
    if (s->too_long || !reserve_memory(s, bytes.n))
        return false;

    buf_str(&s->reading->body, bytes);
    return true;
}

/* ---- Requests ---- */

static void observe_interval(struct scrape *s, struct wire_time now)
{
    struct buf *text = &s->shard->scratch;
    if (s->t == 0)
        return;
    buf_reset(text);
    duration_write(text, s->schedule.interval_ms);
    struct str interval = buf_view(text);
    histogram_observe(metric_vec_histogram(s->shard->scraper->o.stats->interval_length, &interval),
                      (double)wire_time_sub_ns(now, s->began) / 1e9);
}

static bool forced_error(struct scrape *s)
{
    struct target *t = s->target;
    mutex_lock(&t->lock);
    if (t->forced_error.n)
        err_set(&s->err, ERR_LIMIT, "%.*s", STR_ARG(t->forced_error));
    mutex_unlock(&t->lock);
    return s->err.code != ERR_NONE;
}

/* Records the delay between the scheduled time and the start of the request. */
static void on_request_started(void *arg)
{
    struct scrape *s = arg;
    histogram_observe(&s->shard->scraper->o.stats->start_delay,
                      (double)(clock_mono().ms - s->due.ms) / 1000);
}

static void fetch_with_client(struct scrape *s, struct str redirected_to, int status)
{
    s->call = (struct http_call){
        .method = STR("GET"),
        .url = s->target->url,
        .headers = s->headers,
        .headers_count = ARRAY_LEN(s->headers),
        .config = &s->job->config->http,
        .redirected_to = redirected_to,
        .redirect_status = status,
        .on_body_chunk = on_body_chunk,
        .started = redirected_to.n ? NULL : on_request_started,
        .done = client_done,
        .arg = s,
        .files_share = s->files_share,
        .timeout_ms = s->target->timeout_ms - (clock_mono().ms - s->started_at.ms),
    };
    if (s->call.timeout_ms <= 0)
        s->call.timeout_ms = 1;
    http_client_send(s->client, &s->call);
}

static void fetch_with_keepalive(struct scrape *s)
{
    struct buf *b = &s->shard->scratch;
    keepalive_client_write_headers(b, STR("GET"), s->target->url, s->headers,
                                   ARRAY_LEN(s->headers));
    keepalive_client_send(s->keepalive, buf_view(b),
                          s->target->timeout_ms - (clock_mono().ms - s->started_at.ms));
}

/* Prefixes an error with the method and URL, as Go does for failures before the response. */
static void add_request_context(const struct scrape *s, struct err *err)
{
    err_wrap(err, "Get %s", go_quoted(s->target->url).text);
}

static void keepalive_done(void *arg, enum keepalive_result end,
                           const struct http_response_parser *a, const struct err *why)
{
    struct scrape *s = arg;
    struct err err = end != KEEPALIVE_OK ? *why : (struct err){ 0 };
    struct fetch_result o = { .status = a->status, .err = &err, .cause = err_text(why) };

    if (end == KEEPALIVE_STALE) {
        fetch_with_keepalive(s);
        return;
    }
    if (end == KEEPALIVE_UNREACHABLE) {
        s->unreachable = true;
        fetch_with_client(s, STR_EMPTY, 0);
        return;
    }

    if (a->status) {
        struct str where = http_parser_header(a, STR("Location"));
        bool moved = a->status == 301 || a->status == 302 || a->status == 303 || a->status == 307 ||
                     a->status == 308;
        if (moved && where.n && s->job->config->http.follow_redirects) {
            if (s->reading)
                response_state_release(s->shard, s->reading);
            s->reading = NULL;
            fetch_with_client(s, where, a->status);
            return;
        }
        o.status_text = http_parser_status_text(buf_view(&a->headers));
        o.type = http_parser_header(a, STR("Content-Type"));
        o.encoding = http_parser_header(a, STR("Content-Encoding"));
    } else {
        add_request_context(s, &err);
    }
    on_fetch_done(s, &o);
}

static const struct keepalive_client_events keepalive_events = { .on_body_chunk = on_body_chunk,
                                                                 .done = keepalive_done };

static void begin_scrape(void *arg)
{
    struct scrape *s = arg;
    struct scrape_append_counts none = { 0 };
    struct wire_time now = clock_wall();
    ASSERT(s->stage == WAITING && !s->stopping); /* L1 */
    ASSERT(!s->next_job);                        /* L2 */

    observe_interval(s, now);
    s->due = s->schedule.due;
    s->started_at = clock_mono();
    s->t = schedule_start_scrape(&s->schedule, s->started_at, wire_time_to_ms(now),
                                 s->shard->scraper->o.tolerance_ms);
    s->began = now;
    s->watch = stopwatch_start();
    s->err.code = ERR_NONE;
    s->too_long = s->over_budget = false;
    s->reservation = (struct memory_reservation){ .policy = s->shard->scraper->o.memory,
                                                  .class = MEMORY_SCRAPES,
                                                  .kept_bytes = cache_bytes(&s->cache) };
    s->body_bytes = 0;

    if (forced_error(s)) {
        s->stage = READING;
        s->appender = open_batch(s);
        fail_scrape(s, &none);
        return;
    }

    s->stage = FETCHING;
    if (s->keepalive && !s->unreachable &&
        (keepalive_client_is_open(s->keepalive) || fd_limit_has_room(1, FILES_SHARE_KEPT))) {
        on_request_started(s);
        fetch_with_keepalive(s);
    } else {
        fetch_with_client(s, STR_EMPTY, 0);
    }
}

/* ---- Starting and stopping targets ---- */

/* Converts native_histogram_min_bucket_factor to the finest allowed schema. */
static int32_t schema_for(double factor)
{
    double floor_ = floor(-log2(log2(factor > 1 ? factor : 1.00271)));
    return floor_ >= HISTOGRAM_SCHEMA_MAX   ? HISTOGRAM_SCHEMA_MAX
           : floor_ <= HISTOGRAM_SCHEMA_MIN ? HISTOGRAM_SCHEMA_MIN
                                            : (int32_t)floor_;
}

/* Applies a job's settings to the scrape and takes over the reference to job. */
static void set_job(struct scrape *s, struct scrape_job *job)
{
    const struct scrape_config *c = job->config;
    const struct target *t = s->target;
    ASSERT(s->stage == WAITING); /* L2 */
    scrape_job_release(s->job);
    s->job = job;

    s->rules = (struct scrape_append_rules){
        .config = c,
        .target = t->visible,
        .native_histograms = t->native_histograms,
        .always_classic_histograms = t->always_classic_histograms,
        .classic_to_nhcb = t->classic_to_nhcb,
        .type_and_unit = s->shard->scraper->o.type_and_unit,
        .schema_max = schema_for(c->limits.native_histogram_min_bucket_factor),
    };

    struct buf seconds = { 0 };
    num_write_f64(&seconds, (double)t->timeout_ms / 1000, 'f', -1);
    struct str text = str_sub(buf_view(&seconds), 0, sizeof s->timeout_text);
    memcpy(s->timeout_text, text.p, text.n);
    s->headers[0] = (struct http_header){ STR("Accept"), job->accept };
    s->headers[1] = (struct http_header){ STR("Accept-Encoding"),
                                          c->enable_compression ? STR("gzip") : STR("identity") };
    s->headers[2] = (struct http_header){ STR("User-Agent"), s->shard->scraper->o.user_agent };
    s->headers[3] = (struct http_header){ STR("X-Prometheus-Scrape-Timeout-Seconds"),
                                          { s->timeout_text, text.n } };
    buf_deinit(&seconds);

    size_t limit = body_limit(c);
    struct addr to;
    bool plain = keepalive_client_supports(t->url, &c->http) &&
                 addr_parse(&to, keepalive_client_host(t->url));
    if (plain && !s->keepalive)
        s->keepalive = keepalive_client_new(s->shard->loop, &to, &keepalive_events, s);
    if (!plain) {
        keepalive_client_free(s->keepalive);
        s->keepalive = NULL;
    }

    /* A compressed body can be slightly larger than the uncompressed one. A job without a limit
     * fails when it exceeds the memory budget, which is checked after each piece. */
    s->body_max = limit ? limit + limit / 64 + 1024 : 2 * scrape_bytes_max(s);
}

static void set_metadata_source(struct target *t, struct scrape_cache *c, bool shown)
{
    mutex_lock(&t->lock);
    if (shown)
        t->cache = c;
    else if (t->cache == c)
        t->cache = NULL;
    mutex_unlock(&t->lock);
}

static struct http_client *client_for(struct shard *sh, const struct target *t)
{
    struct http_client **c = &sh->clients[t->hash / THREADS_MAX % CLIENTS];
    const struct http_client_options options = { .user_agent = sh->scraper->o.user_agent,
                                                 .dns_pool = DNS_POOL_SCRAPING,
                                                 .many_hosts = true };
    if (!*c)
        *c = http_client_new(sh->loop, &options);
    return *c;
}

static void scrape_start(struct shard *sh, struct target *t, struct scrape_job *job)
{
    struct scrape *s = MEM_NEW(struct scrape);
    s->shard = sh;
    s->target = t;
    s->client = client_for(sh, t);
    s->files_share = FILES_SHARE_UNPROVEN;
    cache_init(&s->cache);
    set_job(s, job);
    s->timer = (struct loop_timer){ .fire = begin_scrape, .arg = s };

    s->next = sh->all;
    if (s->next)
        s->next->prev = s;
    sh->all = s;
    map64_put(&sh->running, (uintptr_t)t, s);
    set_metadata_source(t, &s->cache, true);

    schedule_begin(&s->schedule, &sh->time_slots, clock_mono(), clock_wall_ms(), t->interval_ms,
                   t->hash ^ sh->scraper->o.offset_seed);
    loop_timer_at(sh->loop, &s->timer, s->schedule.due);
}

static void scrape_free(struct scrape *s)
{
    struct shard *sh = s->shard;
    if (s->prev)
        s->prev->next = s->next;
    else
        sh->all = s->next;
    if (s->next)
        s->next->prev = s->prev;

    loop_timer_stop(sh->loop, &s->timer);
    schedule_end(&s->schedule);
    http_client_cancel(s->client, &s->call);
    keepalive_client_free(s->keepalive);
    if (s->appender)
        append_rollback(s->appender);
    if (s->reading)
        response_state_release(sh, s->reading);

    set_metadata_source(s->target, &s->cache, false);
    cache_deinit(&s->cache);
    memory_release(&s->reservation, 0);
    scrape_job_release(s->job);
    scrape_job_release(s->next_job);
    target_release(s->target);
    mem_free(s);
}

static void scrape_stop(struct shard *sh, struct target *t, bool mark_stale)
{
    struct scrape *s = map64_remove(&sh->running, (uintptr_t)t);
    if (!s)
        return;
    s->stopping = true;
    s->mark_stale = mark_stale;
    if (s->stage == WAITING) {
        loop_timer_stop(sh->loop, &s->timer);
        begin_ending(s);
    }
}

static void scrape_change(struct shard *sh, struct target *t, struct scrape_job *job)
{
    struct scrape *s = map64_get(&sh->running, (uintptr_t)t);
    if (!s) {
        scrape_job_release(job);
    } else if (s->stage == WAITING) {
        set_job(s, job);
    } else {
        scrape_job_release(s->next_job);
        s->next_job = job;
    }
}

/* ---- Commands from the pools ---- */

enum shard_command { COMMAND_START, COMMAND_CHANGE, COMMAND_STOP };
struct command_message {
    struct mailbox_message envelope;
    enum shard_command order;
    struct target *target;  /* The message owns a reference. */
    struct scrape_job *job; /* The message owns a reference. May be NULL. */
    bool mark;
};

static void deliver(void *arg, struct mailbox_message *m)
{
    struct shard *sh = arg;
    struct command_message *o = container_of(m, struct command_message, envelope);
    switch (o->order) {
    case COMMAND_START:
        scrape_start(sh, target_retain(o->target), o->job);
        break;
    case COMMAND_CHANGE:
        scrape_change(sh, o->target, o->job);
        break;
    case COMMAND_STOP:
        scrape_stop(sh, o->target, o->mark);
        break;
    }
    target_release(o->target);
    mem_free(o);
}

static void post(struct scraper *sc, enum shard_command command, struct target *t,
                 struct scrape_job *job, bool mark_stale)
{
    struct shard *sh = &sc->shards[schedule_time_slot(t->interval_ms, t->hash ^ sc->o.offset_seed) %
                                   sc->shards_count];
    struct command_message *o = MEM_NEW(struct command_message);
    *o = (struct command_message){ .order = command,
                                   .target = target_retain(t),
                                   .job = job ? scrape_job_retain(job) : NULL,
                                   .mark = mark_stale };

    /* The mailbox is closed because the process is shutting down. */
    if (!mailbox_post_response(sh->mailbox, &o->envelope)) {
        target_release(o->target);
        scrape_job_release(o->job);
        mem_free(o);
    }
}

static void on_start(void *arg, struct target *t, struct scrape_job *job)
{
    post(arg, COMMAND_START, t, job, false);
}

static void on_change(void *arg, struct target *t, struct scrape_job *job, bool keep_series)
{
    if (keep_series) {
        post(arg, COMMAND_CHANGE, t, job, false);
        return;
    }

    /* Restart the target, so that series that the new configuration no longer produces become
     * stale. */
    post(arg, COMMAND_STOP, t, NULL, true);
    post(arg, COMMAND_START, t, job, false);
}

static void on_stop(void *arg, struct target *t, bool mark_stale)
{
    post(arg, COMMAND_STOP, t, NULL, mark_stale);
}

/* ---- Threads ---- */

static void shard_main(void *arg)
{
    struct shard *sh = arg;
    loop_run(sh->loop);

    mailbox_close(sh->mailbox);
    while (sh->all)
        scrape_free(sh->all);
    for (size_t i = 0; i < CLIENTS; i++)
        http_client_free(sh->clients[i]);

    loop_timer_stop(sh->loop, &sh->tidy);
    while (sh->spare)
        response_state_free(response_state_acquire(sh));
    map64_deinit(&sh->running);
    buf_deinit(&sh->scratch);
}

static void end_loop(void *arg)
{
    loop_stop(((struct shard *)arg)->loop);
}

static bool shard_start(struct scraper *sc, struct shard *sh, struct err *err)
{
    sh->scraper = sc;
    sh->loop = sc->o.monitored ? loop_new_monitored("scrape") : loop_new_timed("scrape");
    sh->mailbox = mailbox_new(sh->loop, "scrape", MAILBOX_LIMIT, deliver, sh);
    sh->tidy = (struct loop_timer){ .fire = trim_spares, .arg = sh };
    sh->end = (struct loop_call){ .run = end_loop, .arg = sh };
    arena_init(&sh->memory, ARENA_NO_LIMIT);
    return thread_start(&sh->thread, "scrape", shard_main, sh, err);
}

bool scraper_start(const struct scraper_options *options, struct scraper **out, struct err *err)
{
    struct scraper *sc = MEM_NEW(struct scraper);
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    unsigned threads = options->threads ? options->threads : cpus > 0 ? (unsigned)cpus : 1;
    sc->o = *options;

    const struct scrape_pools_options pools = {
        .stats = options->stats, .arg = sc, .start = on_start, .change = on_change, .stop = on_stop
    };
    sc->pools = scrape_pools_new(&pools);

    for (size_t i = 0; i < THREADS_MAX && i < threads; i++) {
        sc->shards_count++;
        if (!shard_start(sc, &sc->shards[i], err)) {
            scraper_stop(sc);
            return false;
        }
    }
    *out = sc;
    return true;
}

struct scrape_pools *scraper_pools(struct scraper *s)
{
    return s->pools;
}

void scraper_stop(struct scraper *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->shards_count; i++) {
        if (s->shards[i].thread.started)
            loop_post(s->shards[i].loop, &s->shards[i].end);
    }

    for (size_t i = 0; i < s->shards_count; i++) {
        struct shard *sh = &s->shards[i];
        thread_join(&sh->thread);
        mailbox_free(sh->mailbox);
        loop_free(sh->loop);
        arena_deinit(&sh->memory);
    }

    scrape_pools_free(s->pools);
    mem_free(s);
}
