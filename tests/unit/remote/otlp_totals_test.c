/* Tests the conversion of OTLP deltas through the receiver. The expected totals are calculated by
 * hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/storage/memory.h"
#include "remote/receive.h"

#define NOW INT64_C(1700000000000)

/* The start and end of a data point, as the last ten digits of a time in nanoseconds. */
#define INTERVAL(start, end)                                                                       \
    "\"startTimeUnixNano\":\"170000000" start "\",\"timeUnixNano\":\"170000000" end "\","
#define SECONDS(start, end) INTERVAL(#start "000000000", #end "000000000")
#define DELTA(name, kind, point)                                                                   \
    "{\"name\":\"" name "\",\"" kind "\":{\"aggregationTemporality\":1,\"dataPoints\":[{" point    \
    "}]}}"
#define SUM(name, interval, value) DELTA(name, "sum", interval "\"asInt\":" #value)
#define HISTOGRAM(interval, bound)                                                                 \
    DELTA("h", "histogram",                                                                        \
          interval "\"count\":3,\"bucketCounts\":[1,2],\"explicitBounds\":[" #bound "]")

struct fixture {
    struct arena arena;
    struct storage *storage;
    struct receiver *receiver;
    struct otlp_config config;
    wall_ms now;
    struct str trailer; /* Is appended to each request. */
};

static int setup(void **state)
{
    static struct fixture f;
    f = (struct fixture){ .storage = memory_storage_new(), .now = NOW };
    f.receiver = receiver_new(&(struct receiver_options){
        .storage = f.storage, .sums_otlp_deltas = true, .memory_max_bytes = 32768 });
    arena_init(&f.arena, ARENA_NO_LIMIT);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    receiver_free(f->receiver);
    memory_storage_free(f->storage);
    arena_deinit(&f->arena);
    return 0;
}

/* Sends a list of metrics from a resource that has target_info, and returns the status. */
static int post(struct fixture *f, const char *metrics)
{
    struct buf message = { 0 };
    struct err err = { 0 };
    struct write_response response;
    const struct str json =
        arena_printf(&f->arena,
                     "{\"resourceMetrics\":[{\"resource\":{\"attributes\":["
                     "{\"key\":\"service.name\",\"value\":{\"stringValue\":\"s\"}},"
                     "{\"key\":\"k\",\"value\":{\"stringValue\":\"v\"}}]},"
                     "\"scopeMetrics\":[{\"metrics\":[%s]}]}]}",
                     metrics);

    assert_true(otlp_from_json(&f->arena, json, &message, &err));
    buf_str(&message, f->trailer);
    receiver_write_otlp(f->receiver, &(struct otlp_settings){ .config = &f->config }, &f->arena,
                        buf_view(&message), f->now, &response);
    buf_deinit(&message);
    return response.status;
}

/* Returns the stored values of a metric, each followed by a space. A histogram is represented by
 * its count. */
static const char *values(struct fixture *f, const char *name)
{
    struct querier *q;
    struct series_set *set;
    struct columns c = { 0 };
    struct buf text = { 0 };
    struct err err = { 0 };
    assert_true(storage_querier(f->storage, &f->arena, 0, INT64_MAX, &q, &err) &&
                querier_select(q, &(struct matchers){ 0 }, NULL, &set, &err));

    for (struct series *s; series_set_next(set, &s, &err) && s;)
        if (str_eq(labels_get(s->labels, STR("__name__")), str_c(name)))
            assert_true(series_read(s, 0, INT64_MAX, &c, &err));
    for (size_t i = 0; i < c.n + c.hn; i++)
        buf_printf(&text, "%g ", i < c.n ? c.v[i] : c.h[i - c.n]->count);

    querier_close(q);
    columns_deinit(&c);
    return arena_cstr(&f->arena, arena_str_take(&f->arena, &text));
}

/* Each point has a start and end in seconds and a delta. The totals are 3, 3 + 4 and 7 - 2. */
static void repeated_and_late_deltas_are_dropped(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(post(f, SUM("m", SECONDS(1, 2), 3) "," SUM("m", SECONDS(4, 5), 4)), 204);

    /* These are dropped: a repetition, an older point, and one that starts before the first. */
    assert_int_equal(post(f, SUM("m", SECONDS(4, 5), 4)), 204);
    assert_int_equal(post(f, SUM("m", SECONDS(2, 3), 100)), 204);
    assert_int_equal(post(f, SUM("m", SECONDS(0, 6), 100)), 204);

    /* The next interval is counted. */
    assert_int_equal(post(f, SUM("m", SECONDS(5, 6), -2)), 204);
    assert_string_equal(values(f, "m"), "3 7 5 ");
}

/* The second request fails because it ends in an incomplete field. Its delta of 100 is not counted,
 * so the totals are 3 and 3 + 4. */
static void rejected_request_leaves_totals_unchanged(void **state)
{
    struct fixture *f = *state;
    post(f, SUM("m", SECONDS(1, 2), 3));
    f->trailer = STR("\x0a\x05");
    assert_int_equal(post(f, SUM("m", SECONDS(2, 3), 100)), 400);
    f->trailer = STR_EMPTY;
    assert_int_equal(post(f, SUM("m", SECONDS(2, 3), 4)), 204);
    assert_string_equal(values(f, "m"), "3 7 ");
}

/* The delta 2 ends 500 ns after the first, so it gets no sample of its own. The next total is 1 + 2
 * + 4. */
static void delta_in_the_same_millisecond_is_counted_in_the_next_sample(void **state)
{
    struct fixture *f = *state;
    post(f, SUM("m", SECONDS(1, 2), 1));
    assert_int_equal(post(f, SUM("m", INTERVAL("2000000000", "2000000500"), 2)), 204);
    post(f, SUM("m", SECONDS(3, 4), 4));
    assert_string_equal(values(f, "m"), "1 7 ");
}

/* Each delta has three observations. The first two have the bucket bound 1 and add up to 6. The
 * third has the bound 2 and starts again at 3. Runs for classic and native histograms. */
static void changed_bounds_restart_a_histogram(void **state)
{
    struct fixture *f = *state;
    for (int native = 0; native < 2; native++) {
        f->config.convert_histograms_to_nhcb = native;
        post(f, native ? HISTOGRAM(SECONDS(4, 5), 1) : HISTOGRAM(SECONDS(1, 2), 1));
        post(f, native ? HISTOGRAM(SECONDS(5, 6), 1) : HISTOGRAM(SECONDS(2, 3), 1));
        post(f, native ? HISTOGRAM(SECONDS(6, 7), 2) : HISTOGRAM(SECONDS(3, 4), 2));
        assert_string_equal(values(f, native ? "h" : "h_count"), "3 6 3 ");
    }
}

/* The series m, n0, n1 and so on are added until the totals reach their memory limit. */
static void full_totals_reject_new_series_until_idle_ones_expire(void **state)
{
    struct fixture *f = *state;
    int status = post(f, SUM("m", SECONDS(1, 2), 1));
    for (int i = 0; i < 1000 && status == 204; i++)
        status = post(f, arena_printf(&f->arena, SUM("n%d", SECONDS(1, 2), 1), i).p);
    assert_int_equal(status, 400);

    /* After four minutes, a new series is still rejected, but m is updated. */
    f->now += 4 * 60 * 1000;
    assert_int_equal(post(f, SUM("newest", SECONDS(2, 3), 9) "," SUM("m", SECONDS(2, 3), 1)), 204);

    /* After six minutes, the idle series have expired. The new one fits, and n0 starts from
     * zero. */
    f->now += 2 * 60 * 1000;
    assert_int_equal(post(f, SUM("newest", SECONDS(3, 4), 5) "," SUM("m", SECONDS(3, 4), 1)), 204);
    post(f, SUM("n0", SECONDS(3, 4), 1));

    assert_string_equal(values(f, "m"), "1 2 3 ");
    assert_string_equal(values(f, "newest"), "5 ");
    assert_string_equal(values(f, "n0"), "1 1 ");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(repeated_and_late_deltas_are_dropped),
        TEST(rejected_request_leaves_totals_unchanged),
        TEST(delta_in_the_same_millisecond_is_counted_in_the_next_sample),
        TEST(changed_bounds_restart_a_histogram),
        TEST(full_totals_reject_new_series_until_idle_ones_expire),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
