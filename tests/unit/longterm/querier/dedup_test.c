/* Tests which replica deduplication follows, and when it switches. */
#include "longterm/querier/dedup.h"

#include "base/mem.h"
#include "base/num.h"
#include "lib/samples_text.h"
#include "lib/scenario.h"
#include "tsdb/block/rechunk.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

struct chunks {
    struct arena arena;
    struct store_chunk v[8];
    size_t n;
};

static bool keep(void *arg, const struct encoded_chunk *e, struct err *err)
{
    struct chunks *c = arg;
    (void)err;
    c->v[c->n] = (struct store_chunk){ .mint = e->mint, .maxt = e->maxt };
    c->v[c->n++].parts[STORE_RAW] =
        (struct aggr_part){ e->encoding, arena_str(&c->arena, e->bytes) };
    return true;
}

/* Adds a chunk with a sample every `step` seconds in [from, to], except in [gap, gap_end]. Each
 * value is `base` plus the time in seconds. */
static void add_chunk(struct chunks *c, int64_t from, int64_t to, int64_t step, int64_t gap,
                      int64_t gap_end, double base)
{
    struct raw_samples s = { 0 };
    struct err err;
    for (int64_t t = from; t <= to; t += step) {
        double v = base + (double)t;
        struct raw_sample x = { .t = t * 1000 };
        memcpy(&x.v, &v, sizeof v);
        if (t < gap || t > gap_end)
            raw_samples_push(&s, &x);
    }
    assert_true(raw_encode(&s, (struct raw_limits){ 0 }, keep, c, &err));
    raw_samples_deinit(&s);
}

/* Two replicas scrape every 10 s, 2 s apart, and the first has no samples from 80 s to 120 s. The
 * result follows the first until 70 s, skips a penalty of two intervals, and then stays with the
 * second. */
static void deduplication_follows_a_replica_until_it_has_a_gap(void **state)
{
    static const int64_t want[] = { 10,  20,  30,  40,  50,  60,  70,  92,  102,
                                    112, 122, 132, 142, 152, 162, 172, 182, 192 };
    struct chunks c = { 0 };
    struct columns out = { 0 };
    struct err err;
    (void)state;
    arena_init(&c.arena, ARENA_NO_LIMIT);
    add_chunk(&c, /*from=*/10, /*to=*/190, /*step=*/10, /*gap=*/80, /*gap_end=*/120, /*base=*/0);
    add_chunk(&c, /*from=*/12, /*to=*/192, /*step=*/10, /*gap=*/1000, /*gap_end=*/1000, /*base=*/0);
    const struct view_series s = {
        .chunks = c.v, .chunks_count = c.n, .mint = 0, .maxt = 1000000, .dedup = true
    };
    assert_true(view_series_read(&s, 0, 1000000, &out, &err));
    assert_int_equal(out.n, ARRAY_LEN(want));
    for (size_t i = 0; i < out.n; i++)
        assert_int_equal(out.t[i], want[i] * 1000);
    columns_deinit(&out);
    arena_deinit(&c.arena);
}

/* Two replicas, 1 ms apart, each have a sample and then a staleness marker. One of each remains. */
static void deduplication_keeps_staleness_marker_at_series_end(void **state)
{
    struct chunks c = { 0 };
    struct columns out = { 0 };
    struct err err;
    (void)state;
    arena_init(&c.arena, ARENA_NO_LIMIT);
    for (int64_t late = 0; late < 2; late++) {
        struct raw_sample v[] = { { .t = late }, { .t = 10000 + late, .v = STALE_NAN_BITS } };
        assert_true(raw_encode(&(struct raw_samples){ .v = v, .n = 2 }, (struct raw_limits){ 0 },
                               keep, &c, &err));
    }
    const struct view_series s = {
        .chunks = c.v, .chunks_count = c.n, .maxt = 1000000, .dedup = true
    };
    assert_true(view_series_read(&s, 0, 1000000, &out, &err));
    assert_true(out.n == 2 && is_stale_nan(out.v[1]));
    columns_deinit(&out);
    arena_deinit(&c.arena);
}

/* The first replica's counter is 500 higher and ends at 70 s. The switch to the second replica must
 * not look like a counter reset. */
static void deduplicated_counters_do_not_fall_when_replicas_change(void **state)
{
    struct chunks c = { 0 };
    struct columns out = { 0 };
    struct err err;
    (void)state;
    arena_init(&c.arena, ARENA_NO_LIMIT);
    add_chunk(&c, /*from=*/10, /*to=*/70, /*step=*/10, /*gap=*/1000, /*gap_end=*/1000,
              /*base=*/500);
    add_chunk(&c, /*from=*/12, /*to=*/192, /*step=*/10, /*gap=*/1000, /*gap_end=*/1000, /*base=*/0);
    const struct view_series s = { .chunks = c.v,
                                   .chunks_count = c.n,
                                   .aggregate = VIEW_AGGREGATE_COUNTER,
                                   .maxt = 1000000,
                                   .dedup = true,
                                   .is_counter = true };
    assert_true(view_series_read(&s, 0, 1000000, &out, &err));
    assert_true(out.n > 15);
    for (size_t i = 1; i < out.n; i++)
        assert_true(out.v[i] >= out.v[i - 1]);
    columns_deinit(&out);
    arena_deinit(&c.arena);
}

/* Merges the counter samples of replicas a and b with interval deduplication, and compares the
 * result with `want`. Samples are written as "seconds=value" or "seconds=stale". */
static void assert_spliced(const char *a, const char *b, const char *want)
{
    struct chunks c = { 0 };
    struct view_series replicas[2];
    struct columns out = { 0 };
    struct buf got = { 0 };
    struct err err;
    arena_init(&c.arena, ARENA_NO_LIMIT);
    for (size_t i = 0; i < 2; i++) {
        struct raw_samples s = { 0 };
        struct str rest = str_c(i ? b : a), time, value;
        int64_t t, v;
        while (rest.n && str_split(&rest, ' ', &value) && str_split(&value, '=', &time) &&
               num_parse_i64(time, 10, &t))
            raw_samples_push(
                &s, &(struct raw_sample){
                        .t = t * 1000,
                        .v = f64_bits(num_parse_i64(value, 10, &v) ? (double)v : stale_nan()) });
        assert_true(raw_encode(&s, (struct raw_limits){ 0 }, keep, &c, &err));
        raw_samples_deinit(&s);
        replicas[i] = (struct view_series){ .chunks = &c.v[i],
                                            .chunks_count = 1,
                                            .aggregate = VIEW_AGGREGATE_COUNTER,
                                            .maxt = INT64_MAX,
                                            .is_counter = true };
    }
    assert_true(view_replicas_read(replicas, 2, 0, INT64_MAX, &out, &err));
    for (size_t i = 0; i < out.n; i++)
        buf_printf(&got, is_stale_nan(out.v[i]) ? " %g=stale" : " %g=%g", (double)out.t[i] / 1000,
                   out.v[i]);
    assert_string_equal(got.p + 1, want);
    buf_deinit(&got);
    columns_deinit(&out);
    arena_deinit(&c.arena);
}

/* The arguments are the first replica, the second replica and the result, as "seconds=value". */
static void interval_deduplication_fills_one_missed_sample(void **state)
{
    (void)state;

    /* The second replica fills in for a missing or stale sample at 30 s. */
    assert_spliced("10=10 20=20 40=40 50=50", "12=12 22=22 32=32 52=52",
                   "10=10 20=20 32=32 40=40 50=50");
    assert_spliced("10=10 20=20 30=stale 40=40", "12=12 22=22 32=32 42=42",
                   "10=10 20=20 32=32 42=42");

    /* Nothing is added if both replicas become stale, or if no sample is missing. */
    assert_spliced("10=10 20=20 30=stale", "12=12 22=22 32=stale", "10=10 20=20 30=stale");
    assert_spliced("60=1 120=2 180=3", "70=1 130=2 190=3", "60=1 120=2 180=3");
}

/* The arguments are the first replica, the second replica and the result, as "seconds=value". When
 * the first ends, the values of the second are shifted to continue it: by +500, -500 and 0. */
static void interval_deduplication_adds_no_counter_dip_or_spike(void **state)
{
    (void)state;
    assert_spliced("10=510 20=520", "12=12 22=22 32=32 42=42", "10=510 20=520 32=532 42=542");
    assert_spliced("10=10 20=20", "12=512 22=522 32=532 42=542", "10=10 20=20 32=32 42=42");
    assert_spliced("10=0 20=100", "12=0 22=100 32=100", "10=0 20=100 32=100");
}

/* The arguments are the first replica, the second replica and the result, as "seconds=value". The
 * reset happens well before, just after and just before the switch to the second replica. */
static void interval_deduplication_shows_a_counter_reset_once(void **state)
{
    (void)state;
    assert_spliced("10=90 20=1 30=11", "12=92 22=3 32=13 42=23", "10=90 20=1 30=11 42=23");
    assert_spliced("10=90 20=100", "12=92 22=102 32=3", "10=90 20=100 32=3");
    assert_spliced("10=90 20=1", "12=92 22=3 32=13", "10=90 20=1 32=13");
}

static void promql_functions_select_their_downsampled_aggregates(void **state)
{
    (void)state;
    assert_int_equal(view_aggregate_for(STR("rate")), VIEW_AGGREGATE_COUNTER);
    assert_int_equal(view_aggregate_for(STR("sum")), VIEW_AGGREGATE_AVERAGE);
    assert_int_equal(view_aggregate_for(STR("sum_over_time")), VIEW_AGGREGATE_SUM);
    assert_int_equal(view_aggregate_for(STR_EMPTY), VIEW_AGGREGATE_AVERAGE);

    /* The query accepts a resolution of 1 hour and has a range of 10 minutes. rate() needs two
     * points in the range, so it gets 5 minutes. max_over_time() needs one. */
    assert_int_equal(view_resolution(3600000, STR("rate"), 600000), 300000);
    assert_int_equal(view_resolution(3600000, STR("max_over_time"), 600000), 600000);
}

/* ---- scenario commands (samples use the text format of lib/samples_text.h) ---- */

static struct {
    struct store_chunk v[8];
    size_t n;
} given[4];
static size_t replicas_count;

static void begin(void)
{
    memset(given, 0, sizeof given);
    replicas_count = 1;
}

static void replica(void)
{
    replicas_count++;
}

/* Adds a chunk to the current replica. `chunk SAMPLES` adds a raw one. The options --count=,
 * --sum=, --min=, --max= and --counter= give the samples of a downsampled one. */
static void chunk(void)
{
    static const char *const parts[STORE_PARTS] = { "", "count", "sum", "min", "max", "counter" };
    struct store_chunk *c = &given[replicas_count - 1].v[given[replicas_count - 1].n++];
    for (size_t i = STORE_PARTS; i-- > 0;) {
        const struct encoded_chunk e =
            chunk_of_text(i ? scenario_option(parts[i]) : scenario_word(1));
        c->parts[i] = (struct aggr_part){ e.encoding, e.bytes };
        c->mint = e.encoding ? e.mint : c->mint;
        c->maxt = e.encoding ? e.maxt : c->maxt;
    }
}

/* Prints the deduplicated samples. read-with-penalty-dedup reads the first replica's chunks, and
 * read-with-interval-dedup reads all replicas. Both take [FUNCTION] [--no-deduplication] [--from=
 * --to=] [--query-from= --query-to=] [--keep-resets]. */
static void read_samples(void)
{
    const int64_t mint = scenario_span("from", INT64_MIN), maxt = scenario_span("to", INT64_MAX);
    const enum view_aggregate requested_aggregate = view_aggregate_for(scenario_word(1));
    struct view_series v[ARRAY_LEN(given)];
    struct columns out = { 0 };
    struct err err;
    for (size_t i = 0; i < replicas_count; i++)
        v[i] = (struct view_series){ given[i].v,
                                     given[i].n,
                                     requested_aggregate,
                                     scenario_span("query-from", INT64_MIN),
                                     scenario_span("query-to", INT64_MAX),
                                     !scenario_has("no-deduplication"),
                                     requested_aggregate == VIEW_AGGREGATE_COUNTER,
                                     scenario_has("keep-resets") };

    /* A read must append, so this sentinel must stay in place. It is not printed. */
    columns_push(&out, INT64_MAX, 7);
    if (str_eq(scenario_word(0), STR("read-with-penalty-dedup"))
            ? view_series_read(v, mint, maxt, &out, &err)
            : view_replicas_read(v, replicas_count, mint, maxt, &out, &err)) {
        assert_true(out.n > 0 && out.t[0] == INT64_MAX && out.v[0] == 7);
        scenario_print("%s", columns_as_text(&(struct columns){ .t = out.t + 1,
                                                                .v = out.v + 1,
                                                                .n = out.n - 1,
                                                                .ht = out.ht,
                                                                .h = out.h,
                                                                .hn = out.hn }));
    } else {
        scenario_print_err(&err);
    }
    columns_deinit(&out);
}

/* aggregates-for FUNCTION [--range=]: prints what a query requests if it accepts a resolution of an
 * hour. */
static void wants(void)
{
    scenario_print(
        "aggregates [%s], resolution of %lld ms at most",
        aggregates_as_text(view_aggregates(view_aggregate_for(scenario_word(1)))),
        (long long)view_resolution(3600000, scenario_word(1), scenario_span("range", 0)));
}

static const struct scenario_command commands[] = {
    { "reset", begin },
    { "next-replica", replica },
    { "chunk", chunk },
    { "read-with-penalty-dedup", read_samples },
    { "read-with-interval-dedup", read_samples },
    { "aggregates-for", wants },
    { 0 },
};

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(deduplication_keeps_staleness_marker_at_series_end),
        cmocka_unit_test(deduplication_follows_a_replica_until_it_has_a_gap),
        cmocka_unit_test(deduplicated_counters_do_not_fall_when_replicas_change),
        cmocka_unit_test(interval_deduplication_fills_one_missed_sample),
        cmocka_unit_test(interval_deduplication_adds_no_counter_dip_or_spike),
        cmocka_unit_test(interval_deduplication_shows_a_counter_reset_once),
        cmocka_unit_test(promql_functions_select_their_downsampled_aggregates),
    };
    static const char *const paths[] = { "tests/unit/longterm/querier/dedup.scn", NULL };
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    return scenario_main(&(struct scenario_fixture){ begin, begin, commands }, paths) || failed;
}
