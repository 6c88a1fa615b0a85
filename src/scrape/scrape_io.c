/* A target's life on its thread:
 *
 *     WAITING --(due)--> ASKING --(answer)--> READING --(stored)--> WAITING
 *        \--(stopped)--> ENDING --(two turns and a bit later: ends are marked)--> gone
 *
 * L1  A target that is stopped while it is scraped is stopped when that scrape is over.
 * L2  Rules change between scrapes only: a change that comes in the middle of one waits for its end.
 * L3  Pages are unpacked and read in slices, between which the loop's other events get their turn: a bomb or a million lines
 *     delay nobody's start. Several may be in progress; each has an intake.
 * L4  Most targets are plain: an address, no credentials, no proxy. They are asked on a line of their own (io/http_client/keepalive_client.h); what
 *     it cannot do, the HTTP client does. A target that the line did not reach is the client's until that has reached it.
 * L5  A body has memory only once its first bytes are there; buffers are handed from one target to the next.
 * L6  When descriptors run short, a target that answered has the largest share to find one in, and one that failed the least.
 *     That grows with each refusal: who has waited longest gets in, and those that hang keep nobody out for ever. */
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

#define THREADS_MAX     4
#define LINES           4000                /* a slice; some milliseconds when all are new */
#define UNPACK_BYTES    ((size_t)1 << 20)   /* likewise */
#define BODY_BYTES_MAX  ((size_t)256 << 20) /* of a job without body_size_limit */
#define ALL_BODIES_MAX  ((size_t)1 << 30)   /* a thread's, packed and unpacked */
#define KEEP_BODY_BYTES ((size_t)1 << 20)   /* of a spare buffer */
#define SPARES_MAX      16
#define TIDY_MS         10000
#define AHEAD_MS        (10 * 60 * 1000) /* samples that are more than this in the future are refused */
#define CLIENTS                                                                                    \
    16 /* of a thread: libcurl looks through all idle connections of one, again and again */
#define MAIL_MAX ((size_t)1 << 20)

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

/* Buffers and an intake: what one page in progress needs. */
struct reading {
    struct reading *next; /* spare */
    struct buf body, plain, content_type;
    struct unpacker *unpacker;
    enum packing packing;
    struct intake intake;
};

enum stage { WAITING, ASKING, READING, ENDING };
struct scrape {
    struct shard *shard;
    struct target *target;
    struct scrape_job *job, *next_job; /* next_job: from the next turn on */
    enum stage stage;
    bool stopping, mark, has_stored;
    struct schedule schedule;
    struct loop_timer timer;
    struct scrape_cache cache;
    struct intake_rules rules;
    series_ref reports[REPORTS];
    /* the scrape under way, or the last one */
    struct http_call call;
    struct http_header headers[4];
    char timeout_text[24];
    struct http_client *client;
    struct http_line *line; /* NULL: always by the client */
    bool unreachable;       /* by the line, lately */
    unsigned files_share;   /* L6 */
    wall_ms t;              /* of its samples; 0: there was none */
    struct wire_time began;
    struct stopwatch watch;
    mono_ms due, asked;
    struct reading *reading; /* NULL: no body yet */
    size_t body_max;
    bool too_long;
    struct appender *appender;
    struct err err; /* why it failed */
    int64_t body_bytes;
    struct scrape *prev, *next; /* all of the thread */
};

struct shard {
    struct scraper *scraper;
    struct loop *loop;
    struct thread thread;
    struct mailbox *mailbox;
    struct http_client *clients[CLIENTS]; /* made when they are needed */
    struct map64 running;                 /* by target */
    struct scrape *all;
    struct beats beats;
    struct reading *spare;
    size_t spare_count, spare_idle; /* idle: so many were not needed since the last tidying */
    struct loop_timer tidy;
    size_t bodies_bytes;
    struct arena memory; /* of a moment */
    struct buf scratch;  /* likewise */
    struct loop_call end;
};
struct scraper {
    struct scraper_options o;
    struct scrape_pools *pools;
    struct shard shards[THREADS_MAX];
    size_t shards_count;
};

/* ---- readings ---- */

static struct reading *reading_take(struct shard *sh)
{
    struct reading *r = sh->spare;
    if (r) {
        ASSERT(sh->spare_count > 0);
        sh->spare = r->next;
        sh->spare_count--;
        sh->spare_idle = sh->spare_count < sh->spare_idle ? sh->spare_count : sh->spare_idle;
        return r;
    }
    r = MEM_NEW(struct reading);
    r->unpacker = unpacker_new();
    intake_init(&r->intake, sh->scraper->o.seed);
    return r;
}

static void reading_free(struct reading *r)
{
    intake_deinit(&r->intake);
    buf_deinit(&r->body);
    buf_deinit(&r->plain);
    buf_deinit(&r->content_type);
    unpacker_free(r->unpacker);
    mem_free(r);
}

/* First pages are slow, and many are read at once: what that took goes back to the system. */
static void tidy(void *arg)
{
    struct shard *sh = arg;
    const size_t before = sh->spare_count;
    for (size_t n = sh->spare_idle; n > 0 && sh->spare_count > 1; n--)
        reading_free(reading_take(sh));
    sh->spare_idle = sh->spare_count;
    if (sh->spare_count < before)
        malloc_trim(0);
    if (sh->spare_count > 1)
        loop_timer_in(sh->loop, &sh->tidy, TIDY_MS);
}

static void reading_give(struct shard *sh, struct reading *r)
{
    ASSERT(sh->bodies_bytes >= r->body.n + r->plain.n);
    sh->bodies_bytes -= r->body.n + r->plain.n;
    buf_reset(&r->body);
    buf_reset(&r->plain);
    if (r->body.capacity > KEEP_BODY_BYTES)
        buf_deinit(&r->body);
    if (sh->spare_count == SPARES_MAX ||
        r->plain.capacity > 4 * KEEP_BODY_BYTES) { /* zstd's window may be as large */
        reading_free(r);
        return;
    }
    r->next = sh->spare;
    sh->spare = r;
    if (++sh->spare_count > 1 && !timer_is_armed(&sh->tidy.entry))
        loop_timer_in(sh->loop, &sh->tidy, TIDY_MS);
}

/* ---- storing ---- */

static struct appender *open_batch(struct scrape *s)
{
    struct err err = { 0 };
    struct appender *a = NULL;
    if (!storage_appender(s->shard->scraper->o.storage, NULL, &a, &err)) {
        log_warn("Scrape cannot be stored", LOG_STR("target", s->target->url), LOG_ERR(&err));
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
        s->appender->options.is_vital = true; /* reports end the batch */
        append_sample(s->appender, &s->reports[which], &ls, t,
                      v); /* refused if the target has come back meanwhile */
    }
}

static bool commit(struct scrape *s)
{
    struct err err = { 0 };
    bool ok = append_commit(s->appender, &err);
    if (!ok)
        log_error("Scrape commit failed", LOG_STR("target", s->target->url), LOG_ERR(&err));
    s->appender = NULL;
    return ok;
}

static struct intake_page page_of(const struct scrape *s)
{
    return (struct intake_page){ .rules = &s->rules,
                                 .cache = (struct scrape_cache *)(uintptr_t)&s->cache,
                                 .appender = s->appender,
                                 .stats = s->shard->scraper->o.stats,
                                 .t = s->t,
                                 .t_max = clock_wall_ms() + AHEAD_MS };
}

/* Marks the end of everything that the last page had. */
static void store_nothing(struct scrape *s)
{
    struct intake_page page = page_of(s);
    struct reading *r = s->reading ? s->reading : reading_take(s->shard);
    intake_nothing(&r->intake, &page);
    if (r != s->reading)
        reading_give(s->shard, r);
}

/* ---- turns ---- */

static void ask(void *arg);
static void scrape_free(struct scrape *s);
static void set_job(struct scrape *s, struct scrape_job *job);

static void mark_ends(void *arg)
{
    struct scrape *s = arg;
    bool extra = s->job->config->extra_metrics;
    s->appender = open_batch(s);
    if (s->appender) {
        store_nothing(s);
        s->appender->options.discard_out_of_order = true;
        for (int i = 0; i < (extra ? REPORTS : REPORTS_ALWAYS); i++)
            append_report(s, (enum report)i, s->t, stale_nan());
        commit(s);
    }
    scrape_free(s);
}

/* Staleness markers carry the time of the first missed scrape. They are written only after a returning target would have
 * been scraped, so that in that case they are out of order and have no effect. */
static void would_be_due(void *arg)
{
    struct scrape *s = arg;
    s->t = clock_wall_ms();
    s->timer.fire = mark_ends;
    loop_timer_in(s->shard->loop, &s->timer,
                  s->schedule.interval_ms + s->schedule.interval_ms / 10);
}

static void begin_ending(struct scrape *s)
{
    ASSERT(s->stopping && s->stage == WAITING); /* L1 */
    if (!s->mark || s->t == 0) {
        scrape_free(s);
        return;
    }
    s->stage = ENDING;
    s->timer.fire = would_be_due;
    loop_timer_at(s->shard->loop, &s->timer, s->schedule.due);
}

static void wait_for_turn(struct scrape *s)
{
    s->stage = WAITING;
    s->timer.fire = ask;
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

/* ---- the answer ---- */

static void report(struct scrape *s, const struct intake_counts *n)
{
    const struct scrape_config *config = s->job->config;
    double seconds = stopwatch_seconds(s->watch);
    target_report(s->target, s->began, seconds, n->left_out, &s->err);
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

static void warn_of_refusals(const struct scrape *s, const struct intake_counts *n)
{
    const struct {
        uint64_t n;
        const char *text;
    } refusals[] = {
        { n->out_of_order, "Error on ingesting out-of-order samples" },
        { n->duplicates, "Error on ingesting samples with different value but same timestamp" },
        { n->out_of_bounds,
          "Error on ingesting samples that are too old or are too far into the future" },
        { n->exemplars_out_of_order, "Error on ingesting out-of-order exemplars" },
        { n->left_out, "New series are left out: the target has reached series_limit" },
    };
    for (size_t i = 0; i < ARRAY_LEN(refusals); i++) {
        if (refusals[i].n)
            log_warn(refusals[i].text, LOG_STR("scrape_pool", s->job->config->job_name),
                     LOG_STR("target", s->target->url), LOG_INT("num_dropped", refusals[i].n));
    }
}

/* What the scrape gave is in the batch: its report goes there, too. */
static void conclude(struct scrape *s, const struct intake_counts *n)
{
    struct shard *sh = s->shard;
    ASSERT(s->stage == READING);
    if (s->appender) {
        report(s, n);
        if (commit(s) && !s->has_stored && sh->scraper->o.replica_since) {
            s->has_stored = true;
            missed_ends_mark(sh->scraper->o.storage, &s->rules, sh->scraper->o.replica_since, s->t);
        }
    } else {
        target_report(s->target, s->began, stopwatch_seconds(s->watch), n->left_out, &s->err);
    }
    warn_of_refusals(s, n);
    if (n->left_out)
        counter_add_shared(
            metric_vec_counter(sh->scraper->o.stats->left_out, &s->job->config->job_name),
            n->left_out);
    if (s->job->config->extra_metrics)
        histogram_observe(&sh->scraper->o.stats->duration, stopwatch_seconds(s->watch));
    if (s->reading)
        reading_give(sh, s->reading);
    s->reading = NULL;
    wait_for_turn(s);
}

static void fail(struct scrape *s, const struct intake_counts *n)
{
    log_debug("Scrape failed", LOG_STR("scrape_pool", s->job->config->job_name),
              LOG_STR("target", s->target->url), LOG_ERR(&s->err));
    if (s->appender)
        store_nothing(s);
    conclude(s, n);
}

static void go_on_reading(void *arg)
{
    struct scrape *s = arg;
    struct intake *in = &s->reading->intake;
    ASSERT(s->stage == READING && in->page.appender == s->appender); /* L3: the intake is its own */
    switch (intake_go_on(in, LINES, &s->err)) {
    case INTAKE_MORE:
        s->timer.fire = go_on_reading;
        loop_timer_in(s->shard->loop, &s->timer, 0);
        return;
    case INTAKE_DONE:
        conclude(s, &in->counts);
        return;
    case INTAKE_FAILED: {
        struct intake_counts counts = in->counts;
        append_rollback(s->appender);
        s->appender = open_batch(s);
        fail(s, &counts);
        return;
    }
    }
}

/* How asking went, whoever asked. */
struct outcome {
    int status; /* 0: there is no whole head */
    struct str status_text, type, encoding;
    const struct err *err; /* no code: the body is whole */
    struct str cause;      /* err's text without the request in front */
};

/* 0: none. A job says so with a negative size, for 0 inherits the global limit. */
static size_t body_limit(const struct scrape_config *c)
{
    return c->limits.body_size_bytes > 0 ? size_from_i64(c->limits.body_size_bytes) : 0;
}

static bool too_long(struct scrape *s)
{
    counter_add_shared(&s->shard->scraper->o.stats->exceeded_body_size, 1);
    s->body_bytes = -1;
    return err_set(&s->err, ERR_LIMIT, "body size limit exceeded");
}

/* Go's words for a body that is no gzip. */
static bool gzip_error(struct scrape *s, struct str body, const struct err *err)
{
    static const char magic[2] = { '\x1f', '\x8b' };
    bool is_gzip = body.n >= sizeof magic && memcmp(body.p, magic, sizeof magic) == 0;
    if (body.n < 10 || (is_gzip && str_ends(err_text(err), STR("unexpected EOF"))))
        return err_set(&s->err, ERR_INVALID, body.n ? "unexpected EOF" : "EOF");
    return err_set(&s->err, ERR_INVALID, "%s", is_gzip ? err->text : "gzip: invalid header");
}

/* A whole body has come; false with s->err. */
static bool is_whole(struct scrape *s, const struct outcome *o)
{
    if (o->status == 0) {
        s->err = *o->err;
        return false;
    }
    if (o->status != 200)
        return err_set(&s->err, ERR_IO, "server returned HTTP status %.*s",
                       STR_ARG(o->status_text));
    if (s->too_long)
        return too_long(s);
    return !o->err->code || err_set(&s->err, o->err->code, "%.*s", STR_ARG(o->cause));
}

/* There is no text to read; s->err says why. */
static void fail_to_get(struct scrape *s)
{
    const struct scraper_options *o = &s->shard->scraper->o;
    if (o->failed)
        o->failed(o->arg, s->job->config, s->target, err_text(&s->err));
    fail(s, &(struct intake_counts){ 0 });
}

static void begin_reading(struct scrape *s, struct str body, struct str content_type)
{
    struct shard *sh = s->shard;
    struct intake_counts none = { 0 };
    enum expfmt_syntax syntax = EXPFMT_SYNTAX_TEXT;
    size_t most = body_limit(s->job->config);
    if (most && body.n >= most) {
        too_long(s);
        fail_to_get(s);
        return;
    }
    s->body_bytes = (int64_t)body.n;
    arena_reset(&sh->memory);
    if ((body.n && !content_syntax(s->job->config, content_type, &sh->memory, &syntax, &s->err)) ||
        !s->appender) {
        fail(s, &none);
        return;
    }
    if (body.n == 0) {
        store_nothing(s);
        conclude(s, &none);
        return;
    }
    struct intake_page page = page_of(s);
    page.syntax = syntax;
    page.body = body;
    intake_begin(&s->reading->intake, &page);
    go_on_reading(s);
}

static void go_on_unpacking(void *arg)
{
    struct scrape *s = arg;
    struct shard *sh = s->shard;
    struct reading *r = s->reading;
    struct err err = { 0 };
    sh->bodies_bytes -= r->plain.n;
    enum unpack_state state = unpacker_go_on(r->unpacker, UNPACK_BYTES, &r->plain, &err);
    sh->bodies_bytes += r->plain.n;
    if (state == UNPACK_DONE) {
        begin_reading(s, buf_view(&r->plain), buf_view(&r->content_type));
    } else if (state == UNPACK_MORE && sh->bodies_bytes <= ALL_BODIES_MAX) {
        s->timer.fire = go_on_unpacking;
        loop_timer_in(sh->loop, &s->timer, 0);
    } else {
        if (err.code != ERR_INVALID)
            too_long(s);
        else if (r->packing == PACKING_GZIP)
            gzip_error(s, buf_view(&r->body), &err);
        else
            s->err = err;
        fail_to_get(s);
    }
}

static void asked(struct scrape *s, const struct outcome *o)
{
    bool gzip = str_eq(o->encoding, STR("gzip"));
    ASSERT(s->stage == ASKING && !s->appender);
    s->stage = READING;
    s->appender = open_batch(s);
    if (o->err->code != ERR_LIMIT) /* L6 */
        s->files_share = o->err->code ? FILES_SHARE_KEPT : FILES_SHARE_MAX;
    else if (s->files_share < FILES_SHARE_UNPROVEN)
        s->files_share++;
    if (!is_whole(s, o)) {
        fail_to_get(s);
        return;
    }
    struct reading *r = s->reading = s->reading ? s->reading : reading_take(s->shard);
    if (!gzip && !str_eq(o->encoding, STR("zstd"))) {
        begin_reading(s, buf_view(&r->body), o->type);
        return;
    }
    buf_reset(&r->content_type);
    buf_str(&r->content_type, o->type);
    r->packing = gzip ? PACKING_GZIP : PACKING_ZSTD;
    unpacker_begin(r->unpacker, r->packing, buf_view(&r->body), s->body_max);
    go_on_unpacking(s);
}

static void client_done(void *arg, const struct http_result *r)
{
    struct scrape *s = arg;
    const struct outcome o = {
        .status = r->err.code ? r->head_status : r->status,
        .status_text = r->status_text,
        .type = http_header_get(r->headers, r->headers_count, STR("Content-Type")),
        .encoding = http_header_get(r->headers, r->headers_count, STR("Content-Encoding")),
        .err = &r->err,
        .cause = r->cause
    };
    s->unreachable = s->unreachable && o.status == 0;
    asked(s, &o);
}

static bool take_piece(void *arg, struct str bytes)
{
    struct scrape *s = arg;
    struct shard *sh = s->shard;
    if (!s->reading)
        s->reading = reading_take(sh);
    if (s->reading->body.n + bytes.n > s->body_max ||
        (sh->bodies_bytes + bytes.n > ALL_BODIES_MAX &&
         s->reading->body.n > KEEP_BODY_BYTES)) { /* the large ones give way */
        s->too_long = true;
        return false;
    }
    buf_str(&s->reading->body, bytes);
    sh->bodies_bytes += bytes.n;
    return true;
}

/* ---- the question ---- */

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
    lock_take(&t->lock);
    if (t->forced_error.n)
        err_set(&s->err, ERR_LIMIT, "%.*s", STR_ARG(t->forced_error));
    lock_give(&t->lock);
    return s->err.code != ERR_NONE;
}

/* It has a connection to be asked on. */
static void started(void *arg)
{
    struct scrape *s = arg;
    histogram_observe(&s->shard->scraper->o.stats->start_delay,
                      (double)(clock_mono().ms - s->due.ms) / 1000);
}

static void ask_by_client(struct scrape *s, struct str redirected_to, int status)
{
    s->call = (struct http_call){
        .method = STR("GET"),
        .url = s->target->url,
        .headers = s->headers,
        .headers_count = ARRAY_LEN(s->headers),
        .config = &s->job->config->http,
        .redirected_to = redirected_to,
        .redirect_status = status,
        .piece = take_piece,
        .started = redirected_to.n ? NULL : started,
        .done = client_done,
        .arg = s,
        .files_share = s->files_share,
        .timeout_ms = s->target->timeout_ms - (clock_mono().ms - s->asked.ms),
    };
    if (s->call.timeout_ms <= 0)
        s->call.timeout_ms = 1;
    http_client_send(s->client, &s->call);
}

static void ask_by_line(struct scrape *s)
{
    struct buf *b = &s->shard->scratch;
    http_line_head(b, STR("GET"), s->target->url, s->headers, ARRAY_LEN(s->headers));
    http_line_ask(s->line, buf_view(b), s->target->timeout_ms - (clock_mono().ms - s->asked.ms));
}

/* `Get "http://x": `, as Go has it for what went wrong before the answer began. */
static void name_request(const struct scrape *s, struct err *err)
{
    err_wrap(err, "Get %s", go_quoted(s->target->url).text);
}

static void line_done(void *arg, enum http_line_end end, const struct http_answer *a,
                      const struct err *why)
{
    struct scrape *s = arg;
    struct err err = end != HTTP_LINE_ANSWERED ? *why : (struct err){ 0 };
    struct outcome o = { .status = a->status, .err = &err, .cause = err_text(why) };
    if (end == HTTP_LINE_STALE) {
        ask_by_line(s);
        return;
    }
    if (end == HTTP_LINE_UNREACHABLE) {
        s->unreachable = true;
        ask_by_client(s, STR_EMPTY, 0);
        return;
    }
    if (a->status) {
        struct str where = http_answer_header(a, STR("Location"));
        bool moved = a->status == 301 || a->status == 302 || a->status == 303 || a->status == 307 ||
                     a->status == 308;
        if (moved && where.n && s->job->config->http.follow_redirects) {
            if (s->reading)
                reading_give(s->shard, s->reading);
            s->reading = NULL;
            ask_by_client(s, where, a->status);
            return;
        }
        o.status_text = http_answer_status_text(buf_view(&a->head));
        o.type = http_answer_header(a, STR("Content-Type"));
        o.encoding = http_answer_header(a, STR("Content-Encoding"));
    } else {
        name_request(s, &err);
    }
    asked(s, &o);
}

static const struct http_line_events line_events = { .piece = take_piece, .done = line_done };

static void ask(void *arg)
{
    struct scrape *s = arg;
    struct intake_counts none = { 0 };
    struct wire_time now = clock_wall();
    ASSERT(s->stage == WAITING && !s->stopping); /* L1 */
    ASSERT(!s->next_job);                        /* L2 */
    observe_interval(s, now);
    s->due = s->schedule.due;
    s->asked = clock_mono();
    s->t = schedule_turn(&s->schedule, s->asked, wire_time_to_ms(now),
                         s->shard->scraper->o.tolerance_ms);
    s->began = now;
    s->watch = stopwatch_start();
    s->err.code = ERR_NONE;
    s->too_long = false;
    s->body_bytes = 0;
    if (forced_error(s)) {
        s->stage = READING;
        s->appender = open_batch(s);
        fail(s, &none);
        return;
    }
    s->stage = ASKING;
    if (s->line && !s->unreachable &&
        (http_line_is_open(s->line) || service_files_free(1, FILES_SHARE_KEPT))) {
        started(s);
        ask_by_line(s);
    } else {
        ask_by_client(s, STR_EMPTY, 0);
    }
}

/* ---- life ---- */

static int32_t schema_for(double factor)
{
    double floor_ = floor(-log2(log2(factor > 1 ? factor : 1.00271)));
    return floor_ >= HISTOGRAM_SCHEMA_MAX   ? HISTOGRAM_SCHEMA_MAX
           : floor_ <= HISTOGRAM_SCHEMA_MIN ? HISTOGRAM_SCHEMA_MIN
                                            : (int32_t)floor_;
}

/* Takes over the reference. */
static void set_job(struct scrape *s, struct scrape_job *job)
{
    const struct scrape_config *c = job->config;
    const struct target *t = s->target;
    ASSERT(s->stage == WAITING); /* L2 */
    scrape_job_release(s->job);
    s->job = job;
    s->rules = (struct intake_rules){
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
    size_t most = body_limit(c);
    struct addr to;
    bool plain = http_line_serves(t->url, &c->http) && addr_parse(&to, http_line_host(t->url));
    if (plain && !s->line)
        s->line = http_line_new(s->shard->loop, &to, &line_events, s);
    if (!plain) {
        http_line_free(s->line);
        s->line = NULL;
    }
    s->body_max = most ? most + most / 64 + 1024
                       : BODY_BYTES_MAX; /* compressed it may be a little longer than plain */
}

static void show_metadata_of(struct target *t, struct scrape_cache *c, bool shown)
{
    lock_take(&t->lock);
    if (shown)
        t->cache = c;
    else if (t->cache == c)
        t->cache = NULL;
    lock_give(&t->lock);
}

static struct http_client *client_for(struct shard *sh, const struct target *t)
{
    struct http_client **c = &sh->clients[t->hash / THREADS_MAX % CLIENTS];
    const struct http_client_options options = { .user_agent = sh->scraper->o.user_agent,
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
    s->timer = (struct loop_timer){ .fire = ask, .arg = s };
    s->next = sh->all;
    if (s->next)
        s->next->prev = s;
    sh->all = s;
    map64_put(&sh->running, (uintptr_t)t, s);
    show_metadata_of(t, &s->cache, true);
    schedule_begin(&s->schedule, &sh->beats, clock_mono(), clock_wall_ms(), t->interval_ms,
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
    http_line_free(s->line);
    if (s->appender)
        append_rollback(s->appender);
    if (s->reading)
        reading_give(sh, s->reading);
    show_metadata_of(s->target, &s->cache, false);
    cache_deinit(&s->cache);
    scrape_job_release(s->job);
    scrape_job_release(s->next_job);
    target_release(s->target);
    mem_free(s);
}

static void scrape_stop(struct shard *sh, struct target *t, bool mark)
{
    struct scrape *s = map64_remove(&sh->running, (uintptr_t)t);
    if (!s)
        return;
    s->stopping = true;
    s->mark = mark;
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

/* ---- messages from the pools ---- */

enum order { ORDER_START, ORDER_CHANGE, ORDER_STOP };
struct order_mail {
    struct mail mail;
    enum order order;
    struct target *target;  /* a reference */
    struct scrape_job *job; /* a reference, or NULL */
    bool mark;
};

static void deliver(void *arg, struct mail *m)
{
    struct shard *sh = arg;
    struct order_mail *o = container_of(m, struct order_mail, mail);
    switch (o->order) {
    case ORDER_START:
        scrape_start(sh, target_retain(o->target), o->job);
        break;
    case ORDER_CHANGE:
        scrape_change(sh, o->target, o->job);
        break;
    case ORDER_STOP:
        scrape_stop(sh, o->target, o->mark);
        break;
    }
    target_release(o->target);
    mem_free(o);
}

static void post(struct scraper *sc, enum order order, struct target *t, struct scrape_job *job,
                 bool mark)
{
    struct shard *sh =
        &sc->shards[schedule_beat(t->interval_ms, t->hash ^ sc->o.offset_seed) % sc->shards_count];
    struct order_mail *o = MEM_NEW(struct order_mail);
    *o = (struct order_mail){ .order = order,
                              .target = target_retain(t),
                              .job = job ? scrape_job_retain(job) : NULL,
                              .mark = mark };
    if (!mailbox_post_answer(sh->mailbox, &o->mail)) { /* at the end of the process */
        target_release(o->target);
        scrape_job_release(o->job);
        mem_free(o);
    }
}

static void on_start(void *arg, struct target *t, struct scrape_job *job)
{
    post(arg, ORDER_START, t, job, false);
}

static void on_change(void *arg, struct target *t, struct scrape_job *job, bool keep_series)
{
    if (keep_series) {
        post(arg, ORDER_CHANGE, t, job, false);
        return;
    }
    post(arg, ORDER_STOP, t, NULL, true); /* what the new rules no longer make of the page ends */
    post(arg, ORDER_START, t, job, false);
}

static void on_stop(void *arg, struct target *t, bool mark)
{
    post(arg, ORDER_STOP, t, NULL, mark);
}

/* ---- threads ---- */

static void run(void *arg)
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
        reading_free(reading_take(sh));
    ASSERT(sh->bodies_bytes == 0);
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
    sh->loop = loop_new_timed("scrape");
    sh->mailbox = mailbox_new(sh->loop, "scrape", MAIL_MAX, deliver, sh);
    sh->tidy = (struct loop_timer){ .fire = tidy, .arg = sh };
    sh->end = (struct loop_call){ .run = end_loop, .arg = sh };
    arena_init(&sh->memory, ARENA_NO_LIMIT);
    return thread_start(&sh->thread, "scrape", run, sh, err);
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
