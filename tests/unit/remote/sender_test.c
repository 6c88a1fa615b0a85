/* Tests the remote write sender against endpoints that refuse requests, for up to a week of
 * simulated time. The sender, its event loop and the TSDB are real. This program supplies the
 * clocks and the HTTP client in place of their modules.
 *
 * Each scrape stores one sample of every series. Like Prometheus, the endpoint rejects a whole
 * request if one of its samples is out of order. The expected samples are those stored. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "base/minmax.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/yaml/doc.h"
#include "io/http_client/http_client.h"
#include "io/os/clock_io.h"
#include "lib/memfs.h"
#include "remote/send/queue_manager_int.h"
#include "tsdb/tsdb.h"

enum : int64_t { SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR };
enum : int64_t { EPOCH = 20000 * DAY };
enum { SERIES = 10, CALLS_MAX = 8, WAL_BYTES_MAX = 64 << 10 };

/* What the endpoint knows about a request. Times are those of the simulation. */
struct request {
    unsigned series; /* A bit for each. */
    int64_t oldest;
    size_t count;
    struct {
        unsigned series;
        int64_t t;
    } samples[256];
};

static struct fixture {
    int64_t now, scrape_interval, next_scrape;
    struct arena arena;
    struct yaml_doc doc;
    struct remote_write_config config;
    struct memfs *disk;
    struct tsdb *db;
    struct loop *loop;
    struct metric_registry *registry;
    struct remote_sender *sender;
    uint64_t scraped;

    struct http_call *calls[CALLS_MAX];
    int (*judge)(const struct request *request);
    int status; /* The refusal that `judge` uses. */
    struct str retry_after;
    unsigned requests, renewals;
    double allowance; /* The samples that a rate limit would admit now. */
    double per_second;
    int64_t newest[SERIES];
    uint64_t accepted;
} w;

/* ---- The clocks and the HTTP client ---- */

mono_ms clock_mono(void)
{
    return (mono_ms){ DAY + w.now };
}

int64_t clock_mono_ns(void)
{
    return clock_mono().ms * 1000000;
}

mono_ms clock_mono_coarse(void)
{
    return clock_mono();
}

wall_ms clock_wall_ms(void)
{
    return EPOCH + w.now;
}

struct wire_time clock_wall(void)
{
    return wire_time_from_ms(clock_wall_ms());
}

struct http_client *http_client_new(struct loop *, const struct http_client_options *)
{
    return NULL;
}

void http_client_free(struct http_client *)
{
}

void http_client_reset(struct http_client *)
{
}

void http_client_send(struct http_client *, struct http_call *call)
{
    size_t slot = 0;
    while (w.calls[slot])
        assert_true(++slot < CALLS_MAX);
    w.calls[slot] = call;
}

void http_client_cancel(struct http_client *, struct http_call *call)
{
    for (size_t i = 0; i < CALLS_MAX; i++)
        if (w.calls[i] == call)
            w.calls[i] = NULL;
}

/* ---- The endpoint ---- */

/* Returns the first field of a message that has this number. */
static struct pb_field field_of(struct str message, uint32_t number)
{
    struct pb_reader reader;
    struct pb_field field = { 0 };
    pb_reader_init(&reader, message);
    while (field.number != number)
        assert_true(pb_next(&reader, &field));
    return field;
}

/* Decodes a WriteRequest. The only label of a series is its name, which ends in its number. */
static void decode(struct str body, struct request *request)
{
    struct buf plain = { 0 };
    struct pb_reader all, one;
    assert_true(snappy_decode(body, SIZE_MAX, &plain, &(struct err){ 0 }));
    pb_reader_init(&all, buf_view(&plain));
    for (struct str series, sample; pb_next_bytes(&all, 1, &series);) {
        const unsigned number = (unsigned)(field_of(field_of(series, 1).bytes, 2).bytes.p[1] - '0');
        request->series |= 1u << number;
        for (pb_reader_init(&one, series); pb_next_bytes(&one, 2, &sample); request->count++) {
            const int64_t t = (int64_t)field_of(sample, 2).value - EPOCH;
            assert_true(request->count < ARRAY_LEN(request->samples));
            request->samples[request->count].series = number;
            request->samples[request->count].t = t;
            request->oldest = min_i64(request->oldest, t);
        }
    }
    buf_deinit(&plain);
}

static int store(const struct request *request)
{
    for (size_t i = 0; i < request->count; i++)
        if (request->samples[i].t < w.newest[request->samples[i].series])
            return 400;
    for (size_t i = 0; i < request->count; i++) {
        int64_t *newest = &w.newest[request->samples[i].series];
        w.accepted += request->samples[i].t > *newest;
        *newest = request->samples[i].t;
    }
    return 204;
}

static void respond(struct http_call *call)
{
    struct request request = { .oldest = INT64_MAX };
    if (call->body.n > 0 && !w.sender->queues[0]->v2)
        decode(call->body, &request);
    w.requests++;
    w.renewals += call->follows_stale_token;

    const int status = w.judge(&request);
    const struct http_header header = { STR("Retry-After"), w.retry_after };
    call->done(call->arg, &(struct http_result){ .arrived = true,
                                                 .status = status == 204 ? store(&request) : status,
                                                 .headers = &header,
                                                 .headers_count = 1 });
}

static int accept_all(const struct request *)
{
    return 204;
}

static int refuse_all(const struct request *)
{
    return w.status;
}

static int accept_every_second(const struct request *)
{
    return w.requests % 2 ? w.status : 204;
}

/* Refuses everything up to the first probe. One of two instances then recovers. */
static int recover_at_probe(const struct request *request)
{
    if (w.sender->queues[0]->shards[0]->probe.state != PROBE_PROBING)
        return w.status;
    w.judge = accept_every_second;
    w.requests = 0;
    return w.judge(request);
}

static int refuse_first_series(const struct request *request)
{
    return request->series & 1 ? w.status : 204;
}

static int refuse_large_requests(const struct request *request)
{
    return request->count > 3 ? w.status : 204;
}

static int refuse_first_ten_minutes(const struct request *request)
{
    return request->oldest < 10 * MINUTE ? w.status : 204;
}

static int refuse_first_scrape(const struct request *request)
{
    return request->oldest == 0 ? w.status : 204;
}

static int limit_rate(const struct request *request)
{
    if (w.allowance < (double)request->count)
        return 429;
    w.allowance -= (double)request->count;
    return 204;
}

/* Admits the allowance only at the start of each minute, and says how long to wait for that. */
static int limit_per_minute(const struct request *request)
{
    w.retry_after = arena_printf(&w.arena, "%d", (int)(60 - w.now / SECOND % 60));
    return w.now % MINUTE == 0 ? limit_rate(request) : 429;
}

/* ---- The server ---- */

static bool open_tail(void *, const struct tail_position *from, struct tail **out, struct err *err)
{
    return tsdb_tail_open(w.db, from, out, err);
}

static struct tail_position wal_end(void *)
{
    return tsdb_tail_end(w.db);
}

static void retain_wal(void *, const struct tail_position *v, size_t n)
{
    tsdb_set_tail_positions(w.db, v, n);
}

static void ignore_owner(void *)
{
}

static void list_no_families(void *, remote_family_visit *, void *)
{
}

static void stop_sender(void)
{
    remote_sender_free(w.sender);
    metric_registry_free(w.registry);
}

static void start_sender(void)
{
    w.registry = metric_registry_new();
    w.sender = remote_sender_new(&(struct remote_sender_options){ .loop = w.loop,
                                                                  .fs = memfs_fs(w.disk),
                                                                  .dir = STR("d/remote_write"),
                                                                  .registry = w.registry,
                                                                  .open_tail = open_tail,
                                                                  .log_end = wal_end,
                                                                  .log_end_now = wal_end,
                                                                  .need_log = retain_wal,
                                                                  .families = list_no_families,
                                                                  .retain = ignore_owner,
                                                                  .release = ignore_owner });
    remote_sender_apply(w.sender, &w.config, 1, (struct labels){ 0 }, &w);
}

/* Starts a server whose endpoint accepts everything. `queue` has further keys of queue_config. */
static void begin(const char *queue)
{
    struct err err = { 0 };
    w = (struct fixture){ .scrape_interval = 10 * SECOND, .judge = accept_all };
    w.disk = memfs_new();
    w.loop = loop_new("test");
    for (size_t i = 0; i < SERIES; i++)
        w.newest[i] = INT64_MIN;
    arena_init(&w.arena, ARENA_NO_LIMIT);

    const struct str yaml =
        arena_printf(&w.arena,
                     "{url: 'http://localhost/', metadata_config: {send: false},"
                     " queue_config: {max_shards: 3, capacity: 100, %s}}",
                     queue);
    assert_true(yaml_parse(&w.doc, yaml, &err));
    assert_true(bind_document(&(struct binding){ .arena = &w.arena }, &remote_write_config_bind,
                              w.doc.root, &w.config, &err));

    const struct tsdb_options options = { .fs = memfs_fs(w.disk),
                                          .dir = STR("d"),
                                          .block_ms = 6 * HOUR,
                                          .retention_ms = 12 * HOUR,
                                          .wal_segment_bytes = 32 << 10,
                                          .wal_max_bytes = WAL_BYTES_MAX };
    assert_true(tsdb_open(&options, clock_wall_ms(), &w.db, &err));
    start_sender();
}

static void end(void)
{
    stop_sender();
    tsdb_close(w.db);
    loop_free(w.loop);
    memfs_free(w.disk);
    yaml_doc_deinit(&w.doc);
    arena_deinit(&w.arena);
}

static void scrape(void)
{
    struct err err = { 0 };
    struct appender *appender;
    assert_true(storage_appender(tsdb_storage(w.db), NULL, &appender, &err));
    for (int i = 0; i < SERIES; i++) {
        const char name[] = { 's', (char)('0' + i) };
        const struct label label = { STR("__name__"), str_of(name, sizeof name) };
        assert_int_equal(append_sample(appender, &(series_ref){ 0 }, &(struct labels){ &label, 1 },
                                       clock_wall_ms(), 1),
                         APPEND_OK);
    }
    assert_true(append_commit(appender, &err));
    remote_sender_committed(w.sender, SERIES, 0, 0, clock_wall_ms());
    w.scraped += SERIES;

    const _Atomic bool stop = false;
    if (tsdb_wants_maintenance(w.db))
        tsdb_maintain(w.db, clock_wall_ms(), &stop);
}

/* Lets the sender work until it waits for a timer. Responses take no time. */
static void settle(void)
{
    for (bool is_busy = true; is_busy;) {
        loop_run_once(w.loop, 0);
        is_busy = false;
        for (size_t i = 0; i < CALLS_MAX; i++) {
            struct http_call *call = w.calls[i];
            w.calls[i] = NULL;
            is_busy |= call != NULL;
            if (call)
                respond(call);
        }
    }
}

/* Advances the time in steps of a tenth of the scrape interval. */
static void run(int64_t duration)
{
    const int64_t step = w.scrape_interval / 10;
    for (const int64_t until = w.now + duration; w.now < until; w.now += step) {
        if (w.now >= w.next_scrape) {
            scrape();
            w.next_scrape = w.now + w.scrape_interval;
        }
        w.allowance += w.per_second * (double)step / SECOND;
        settle();
    }
    memfs_write_back(w.disk);
}

static void run_with(int (*judge)(const struct request *), int status, int64_t duration)
{
    w.judge = judge;
    w.status = status;
    run(duration);
}

static uint64_t failed(void)
{
    return counter_get(w.sender->queues[0]->stats.counters[QUEUE_STAT_FAILED]);
}

static uint64_t skipped(void)
{
    return counter_get(w.sender->queues[0]->stats.dropped[OUT_FLOAT][DROP_RATE_LIMITED]);
}

/* Returns the age of the newest sample that the endpoint has of the last series. */
static int64_t lag(void)
{
    return w.now - max_i64(w.newest[SERIES - 1], 0);
}

/* Stops scraping, sends the rest, and returns the number of samples that never arrived. */
static uint64_t drain(void)
{
    w.next_scrape = INT64_MAX;
    run_with(accept_all, 0, 3 * w.scrape_interval);
    return w.scraped - w.accepted;
}

/* ---- Tests ---- */

#define SMALL "max_samples_per_send: 10"

static void temporary_status_costs_no_sample(void **)
{
    static const int statuses[] = { 401, 403, 404, 408, 429, 500, 503 };
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        begin(SMALL ", min_shards: 3");
        run_with(refuse_all, statuses[i], 5 * MINUTE);
        assert_int_equal(drain(), 0);
        end();
    }
}

static void permanent_status_drops_the_request(void **)
{
    static const int statuses[] = { 400, 409, 413, 429 };
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        begin(SMALL ", retry_on_http_429: false");
        run_with(refuse_all, statuses[i], 2 * MINUTE);
        assert_true(w.requests > 10);
        assert_int_equal(failed(), w.scraped);
        assert_true(w.requests < (statuses[i] == 413 ? 100 : 13));
        end();
    }
}

static void retry_waits_for_retry_after(void **)
{
    begin(SMALL);
    w.retry_after = STR("100");
    run_with(refuse_all, 429, 150 * SECOND);
    assert_int_equal(w.requests, 2);
    end();
}

static void status_202_keeps_version_2(void **)
{
    begin(SMALL);
    stop_sender();
    w.config.protobuf_message = STR(REMOTE_WRITE_V2);
    start_sender();
    run_with(refuse_all, 202, MINUTE);
    assert_true(w.sender->queues[0]->v2);
    assert_int_equal(failed(), 0);

    run_with(refuse_all, 200, MINUTE);
    assert_false(w.sender->queues[0]->v2);
    end();
}

/* The limit is half of the load of one sample per second. */
static void endpoint_above_its_limit_gets_fresh_samples(void **)
{
    static const char *const queues[] = { SMALL, SMALL ", min_shards: 3" };
    for (size_t i = 0; i < ARRAY_LEN(queues); i++) {
        begin(queues[i]);
        w.per_second = 0.5;
        for (int minute = 0; minute < 60; minute++) {
            run_with(limit_rate, 0, MINUTE);
            assert_true(lag() <= 3 * MINUTE);
        }
        assert_true(w.accepted > w.scraped * 45 / 100);
        const uint64_t lost = drain();
        assert_int_equal(lost, skipped());
        end();
    }
}

/* The rules of the endpoint look back five minutes. It accepts three requests for each 429. */
static void limit_is_found_behind_retry_after_and_after_a_restart(void **)
{
    begin(SMALL);
    w.per_second = 0.5;
    for (int minute = 0; minute < 30; minute++) {
        run_with(limit_per_minute, 0, MINUTE);
        assert_true(lag() < 5 * MINUTE);
        if (minute == 2) {
            stop_sender();
            start_sender();
        }
    }
    end();
}

/* The load is one sample per second. */
static void backlog_is_skipped_only_if_it_does_not_shrink(void **)
{
    static const struct {
        const char *queue;
        double per_second;
        int64_t limited;
        bool skips;
    } cases[] = {
        { SMALL, 4, 15 * MINUTE, false },
        { SMALL ", min_shards: 3", 1.5, 15 * MINUTE, false },
        { SMALL, 0.5, 100 * SECOND, false },
        { SMALL, 0.5, 3 * MINUTE, true },
        { SMALL ", retry_on_http_429: true", 0.5, 15 * MINUTE, false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        begin(cases[i].queue);
        run_with(refuse_all, 429, 90 * MINUTE);
        w.per_second = cases[i].per_second;
        run_with(limit_rate, 0, cases[i].limited);
        assert_true(!cases[i].skips || lag() <= 3 * MINUTE);
        const uint64_t lost = drain();
        assert_int_equal(lost, skipped());
        assert_int_equal(lost > 0, cases[i].skips);
        end();
    }
}

/* The endpoint still accepts a request just after its first refusals. */
static void endpoint_that_accepts_nothing_costs_no_sample(void **)
{
    begin(SMALL);
    run(MINUTE);
    run_with(refuse_all, 429, 20 * SECOND);
    w.allowance = SERIES;
    run_with(limit_rate, 0, 20 * MINUTE);
    assert_int_equal(drain(), 0);
    end();
}

/* The disk reaches its steady size within two days, and the WAL of a week is far larger. */
static void week_of_status_401_does_not_fill_the_disk(void **)
{
    begin("max_samples_per_send: 100");
    w.scrape_interval = 5 * MINUTE;
    uint64_t steady_bytes = 0;
    for (int hour = 0; hour < 7 * 24; hour++) {
        run_with(refuse_all, 401, HOUR);
        if (hour < 48)
            steady_bytes = max_u64(steady_bytes, memfs_bytes(w.disk));
        assert_true(memfs_bytes(w.disk) <= steady_bytes + WAL_BYTES_MAX);
    }
    assert_int_equal(failed(), 0);
    assert_in_range(w.renewals, 7 * 24, 7 * 24 * 3);

    /* What retention has left arrives, which is at least its 12 hours. */
    (void)drain();
    assert_true((int64_t)w.accepted >= 12 * HOUR / w.scrape_interval * SERIES);
    assert_int_equal(w.newest[0], 7 * DAY - w.scrape_interval);
    end();
}

static void token_is_renewed_after_each_revocation(void **)
{
    begin(SMALL);
    for (unsigned i = 0; i < 10; i++) {
        const unsigned before = w.renewals;
        run_with(refuse_all, 401, 12 * SECOND);
        assert_true(w.renewals > before);
        run_with(accept_all, 0, 3 * MINUTE);
    }
    end();
}

/* A firewall denies one of the ten series. A request has two scrapes. */
static void denied_requests_do_not_block_the_others(void **)
{
    static const int statuses[] = { 401, 403, 404, 408 };
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        begin("max_samples_per_send: 20, batch_send_deadline: 20s");
        run_with(refuse_first_series, statuses[i], MINUTE);
        assert_int_equal(failed(), 0);
        run(5 * MINUTE);
        assert_true(lag() <= 30 * SECOND);
        assert_in_range(drain(), 1, w.scraped / SERIES);
        assert_true(failed() <= w.scraped / SERIES);
        end();
    }
}

static void request_that_is_too_large_arrives_in_parts(void **)
{
    static const int statuses[] = { 401, 403, 404, 408, 413 };
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        begin("max_samples_per_send: 100, batch_send_deadline: 100s");
        run_with(refuse_large_requests, statuses[i], 10 * MINUTE);
        assert_true(lag() <= 2 * MINUTE);
        queue_manager_flush(w.sender->queues[0]);
        assert_int_equal(drain(), 0);
        assert_int_equal(failed(), 0);
        end();
    }
}

/* One expired sample may have arrived in a probe. */
static void halving_counts_expired_samples_once(void **)
{
    begin("max_samples_per_send: 60, batch_send_deadline: 60s, sample_age_limit: 90s");
    run_with(refuse_large_requests, 403, 5 * MINUTE);
    queue_manager_flush(w.sender->queues[0]);
    const uint64_t lost = drain();
    const struct queue_manager *manager = w.sender->queues[0];
    assert_true(lost > 0);
    assert_in_range(counter_get(manager->stats.dropped[OUT_FLOAT][DROP_TOO_OLD]), lost, lost + 1);
    assert_int_equal(manager->pending[OUT_FLOAT], 0);
    end();
}

/* Giving up each of the 600 denied samples by itself would take eight requests, with the probes. */
static void many_denied_samples_take_few_requests(void **)
{
    begin("max_samples_per_send: 100");
    run_with(refuse_all, 503, 30 * MINUTE);
    w.requests = 0;
    run_with(refuse_first_ten_minutes, 403, 6 * MINUTE);
    assert_true(lag() <= 30 * SECOND);
    assert_in_range(w.requests, 1, 1000);
    end();
}

static void denied_old_samples_do_not_block_later_ones(void **)
{
    begin(SMALL);
    run_with(refuse_all, 503, 30 * MINUTE);
    run_with(refuse_first_ten_minutes, 403, 6 * MINUTE);
    assert_true(lag() <= 30 * SECOND);
    assert_true(drain() <= w.scraped * 15 / 36);
    end();
}

static void restart_gives_up_refused_backlog(void **)
{
    begin(SMALL);
    run_with(refuse_first_ten_minutes, 500, 30 * MINUTE);
    assert_int_equal(w.accepted, 0);
    stop_sender();
    start_sender();
    run(3 * MINUTE);
    assert_true(lag() <= 30 * SECOND);
    assert_true(drain() <= w.scraped * 15 / 33);
    end();
}

/* At first, nothing is from before a restart. Then the samples after one are refused too. */
static void samples_after_restart_are_never_given_up(void **)
{
    begin(SMALL);
    run_with(refuse_first_scrape, 500, 5 * MINUTE);
    assert_int_equal(drain(), 0);
    end();

    begin(SMALL);
    run_with(refuse_first_ten_minutes, 500, 5 * MINUTE);
    stop_sender();
    start_sender();
    run(20 * MINUTE);
    assert_int_equal(failed(), 0);
    assert_int_equal(drain(), 0);
    end();
}

/* The accepted probe of status 500 has the second scrape, which costs the first. */
static void partial_recovery_is_no_evidence(void **)
{
    static const int statuses[] = { 401, 403, 500 };
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        begin(SMALL);
        run_with(refuse_all, 503, 5 * MINUTE);
        stop_sender();
        start_sender();
        run_with(recover_at_probe, statuses[i], 5 * MINUTE);
        assert_ptr_equal(w.judge, accept_every_second);
        assert_false(w.sender->queues[0]->probing.log_due_at.ms);
        assert_int_equal(drain(), statuses[i] == 500 ? SERIES : 0);
        end();
    }
}

int main(void)
{
    log_set_fd(-1);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(temporary_status_costs_no_sample),
        cmocka_unit_test(permanent_status_drops_the_request),
        cmocka_unit_test(retry_waits_for_retry_after),
        cmocka_unit_test(status_202_keeps_version_2),
        cmocka_unit_test(endpoint_above_its_limit_gets_fresh_samples),
        cmocka_unit_test(limit_is_found_behind_retry_after_and_after_a_restart),
        cmocka_unit_test(backlog_is_skipped_only_if_it_does_not_shrink),
        cmocka_unit_test(endpoint_that_accepts_nothing_costs_no_sample),
        cmocka_unit_test(week_of_status_401_does_not_fill_the_disk),
        cmocka_unit_test(token_is_renewed_after_each_revocation),
        cmocka_unit_test(denied_requests_do_not_block_the_others),
        cmocka_unit_test(request_that_is_too_large_arrives_in_parts),
        cmocka_unit_test(halving_counts_expired_samples_once),
        cmocka_unit_test(many_denied_samples_take_few_requests),
        cmocka_unit_test(denied_old_samples_do_not_block_later_ones),
        cmocka_unit_test(restart_gives_up_refused_backlog),
        cmocka_unit_test(samples_after_restart_are_never_given_up),
        cmocka_unit_test(partial_recovery_is_no_evidence),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
