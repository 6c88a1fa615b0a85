/* Tests metric values, vectors, summaries and the registry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/metric.h"
#include "base/num.h"
#include "base/stopwatch.h"

#include <math.h>
#include <pthread.h>

static const double bounds[] = { 0.1, 1, 10 };

struct stats {
    struct counter queries;
    struct gauge active, expired;
    struct fcounter seconds;
    struct histogram sizes;
    struct metric_vec *failures, *latency;
};

static const struct metric_desc descs[] = {
    METRIC(COUNTER, struct stats, queries, "b_queries_total", "Queries."),
    METRIC(GAUGE, struct stats, active, "c_silences", "Silences by state.",
           "state=active,version=v2"),
    METRIC(GAUGE, struct stats, expired, "c_silences", "Silences by state.",
           "state=expired,version=v2"),
    METRIC(FCOUNTER, struct stats, seconds, "a_seconds_total", "Seconds."),
    METRIC(HISTOGRAM, struct stats, sizes, "d_sizes", "Sizes."),
    METRIC_VEC(COUNTER, struct stats, failures, "e_failures_total", "Failures.",
               "integration,reason"),
    METRIC_HIST_VEC(struct stats, latency, "f_latency", "Latency.", "integration", bounds),
};

/* Appends "name label=value ... value" to the buffer `arg`. The value of a histogram is the list
 * of its bucket counts, which are not cumulative. */
static void append_sample_line(void *arg, const struct metric_sample *s)
{
    struct buf *b = arg;
    buf_c(b, s->desc->name);
    for (size_t i = 0; i < s->labels_count; i++)
        buf_printf(b, " %.*s=%.*s", STR_ARG(s->label_names[i]), STR_ARG(s->label_values[i]));
    buf_byte(b, ' ');
    if (s->histogram) {
        for (size_t i = 0; i <= s->histogram->bounds_count; i++)
            buf_printf(b, "%llu,", (unsigned long long)s->histogram->buckets[i]);
    } else {
        num_write_f64(b, s->value, 'g', /*precision=*/-1);
    }
    buf_byte(b, '\n');
}

/* A collect callback that sets the gauge `expired` to the double at `arg`. */
static void collect(void *stats, void *arg)
{
    gauge_set(&((struct stats *)stats)->expired, *(double *)arg);
}

/* Updates every metric of `descs`, which is not in name order, and expects a sorted listing.
 * Both histograms have the buckets 0.1, 1, 10 and +Inf. NaN counts in the last one. */
static void metric_registry_lists_families_by_name(void **state)
{
    (void)state;
    struct stats stats = { 0 };
    metric_stats_init(descs, ARRAY_LEN(descs), &stats);
    histogram_init(&stats.sizes, bounds, ARRAY_LEN(bounds));
    struct metric_registry *r = metric_registry_new();
    double expired = 9;
    metric_registry_add(r, descs, ARRAY_LEN(descs), &stats, collect, &expired);
    counter_add(&stats.queries, 3);
    counter_add_shared(&stats.queries, 1);
    gauge_set(&stats.active, 2.5);
    fcounter_add(&stats.seconds, 0.25);
    fcounter_add(&stats.seconds, 0.5);
    histogram_observe(&stats.sizes, 0.1);
    histogram_observe(&stats.sizes, 0.11);
    histogram_observe(&stats.sizes, 11);
    histogram_observe(&stats.sizes, (double)NAN);
    struct counter *c =
        metric_vec_counter(stats.failures, (const struct str[]){ STR("webhook"), STR("other") });
    counter_add(c, 7);
    metric_vec_counter(stats.failures, (const struct str[]){ STR("email"), STR("") });
    assert_ptr_equal(
        metric_vec_counter(stats.failures, (const struct str[]){ STR("webhook"), STR("other") }),
        c);
    histogram_observe(metric_vec_histogram(stats.latency, (const struct str[]){ STR("x") }), 5);
    struct buf b = { 0 };
    metric_registry_walk(r, append_sample_line, &b);
    assert_string_equal(b.p, "a_seconds_total 0.75\n"
                             "b_queries_total 4\n"
                             "c_silences state=active version=v2 2.5\n"
                             "c_silences state=expired version=v2 9\n"
                             "d_sizes 1,1,0,2,\n"
                             "e_failures_total integration=email reason= 0\n"
                             "e_failures_total integration=webhook reason=other 7\n"
                             "f_latency integration=x 0,0,1,0,\n");
    buf_deinit(&b);
    metric_registry_free(r);
    metric_stats_deinit(descs, ARRAY_LEN(descs), &stats);
    assert_null(stats.failures);
}

/* b_queries_total is registered twice: without labels by descs[0], and with a label by `more`.
 * The two series must be listed next to each other. */
static void metric_families_registered_in_parts_are_contiguous(void **state)
{
    (void)state;
    struct stats one = { 0 }, two = { 0 };
    const struct metric_desc more[] = {
        METRIC(COUNTER, struct stats, queries, "b_queries_total", "Queries.", "half=two"),
        METRIC(GAUGE, struct stats, active, "a_first", "First."),
    };
    struct metric_registry *r = metric_registry_new();
    metric_registry_add(r, descs, 1, &one, /*collect=*/NULL, /*arg=*/NULL);
    metric_registry_add(r, more, ARRAY_LEN(more), &two, /*collect=*/NULL, /*arg=*/NULL);
    struct buf b = { 0 };
    metric_registry_walk(r, append_sample_line, &b);
    assert_string_equal(b.p, "a_first 0\nb_queries_total 0\nb_queries_total half=two 0\n");
    buf_deinit(&b);
    metric_registry_free(r);
}

static void metric_vector_child_pointers_are_stable_until_removed(void **state)
{
    (void)state;
    struct stats stats = { 0 };
    metric_stats_init(descs, ARRAY_LEN(descs), &stats);
    struct counter *kept =
        metric_vec_counter(stats.failures, (const struct str[]){ STR("m"), STR("m") });
    counter_add(kept, 5);
    for (char a = 'a'; a <= 'z'; a++)
        metric_vec_counter(stats.failures, (const struct str[]){ str_of(&a, 1), STR("x") });
    metric_vec_remove(stats.failures, (const struct str[]){ STR("a"), STR("x") });
    metric_vec_remove(stats.failures, (const struct str[]){ STR("none"), STR("x") });
    assert_ptr_equal(metric_vec_counter(stats.failures, (const struct str[]){ STR("m"), STR("m") }),
                     kept);
    assert_int_equal(counter_get(kept), 5);
    metric_vec_clear(stats.failures);
    assert_int_equal(
        counter_get(metric_vec_counter(stats.failures, (const struct str[]){ STR("m"), STR("m") })),
        0);
    metric_stats_deinit(descs, ARRAY_LEN(descs), &stats);
}

static void *update_metrics_repeatedly(void *arg)
{
    struct stats *s = arg;
    for (int i = 0; i < 20000; i++) {
        counter_add_shared(&s->queries, 1);
        fcounter_add(&s->seconds, 1);
        histogram_observe(&s->sizes, 1);
        counter_add_shared(
            metric_vec_counter(s->failures, (const struct str[]){ STR("a"), STR("b") }), 1);
    }
    return NULL;
}

/* Two threads each update four metrics 20,000 times, so every total must be 40,000. */
static void concurrent_metric_updates_are_not_lost(void **state)
{
    (void)state;
    struct stats stats = { 0 };
    metric_stats_init(descs, ARRAY_LEN(descs), &stats);
    histogram_init(&stats.sizes, bounds, ARRAY_LEN(bounds));
    pthread_t threads[2];
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, update_metrics_repeatedly, &stats), 0);
    for (size_t i = 0; i < 2; i++)
        pthread_join(threads[i], NULL);
    assert_int_equal(counter_get(&stats.queries), 40000);
    assert_true(fcounter_get(&stats.seconds) > 39999.5 && fcounter_get(&stats.seconds) < 40000.5);
    assert_int_equal(stats.sizes.buckets[1], 40000);
    assert_int_equal(
        counter_get(metric_vec_counter(stats.failures, (const struct str[]){ STR("a"), STR("b") })),
        40000);
    metric_stats_deinit(descs, ARRAY_LEN(descs), &stats);
}

static void summary_metric_reports_quantiles(void **state)
{
    (void)state;
    static const double quantiles[] = { 0.5, 0.99 };
    static const struct metric_desc rows[] = { METRIC_QUANTILES(struct stats, sizes, "x", "X.",
                                                                quantiles) };
    struct stats stats = { 0 };
    metric_stats_init(rows, 1, &stats);
    assert_true(isnan(histogram_quantile(&stats.sizes, 0.5)));
    for (int i = 1; i <= 1000; i++)
        histogram_observe(&stats.sizes, i * 0.001);
    assert_true(fabs(histogram_quantile(&stats.sizes, 0.5) - 0.5) < 0.04);
    assert_true(fabs(histogram_quantile(&stats.sizes, 0.99) - 0.99) < 0.07);
    metric_stats_deinit(rows, 1, &stats);
}

/* A fake clock that replaces stopwatch.c at link time. */
static int64_t now_s;

struct stopwatch stopwatch_start(void)
{
    return (struct stopwatch){ now_s * 1000000000 };
}

static const double median[] = { 0.5 };
static const struct metric_desc summaries[] = {
    METRIC_QUANTILES_VEC(struct stats, latency, "a", "A.", "name", median),
    { .type = METRIC_SUMMARY,
      .offset = offsetof(struct stats, failures),
      .name = "b",
      .vec_labels = "name" },
};

/* Each case is a single observation and the expected median. Every power of two is divided into
 * eight buckets, so 1 falls into [1, 1.125), whose midpoint is 1.0625. Values outside [2^-30,
 * 2^22) count in the first or last bucket. */
static void summary_quantile_is_the_midpoint_of_its_bucket(void **state)
{
    (void)state;
    static const double cases[][2] = {
        { 1, 1.0625 },        { 1.124, 1.0625 },        { 1.125, 1.1875 },
        { 3.99, 3.875 },      { 0x1.2p-30, 0x1.3p-30 }, { 0x1.fp-31, 0x1.1p-30 },
        { 0, 0x1.1p-30 },     { -8, 0x1.1p-30 },        { 0x1p21, 0x1.1p21 },
        { 0x1p22, 0x1.fp21 },
    };
    struct stats stats = { 0 };
    metric_stats_init(summaries, ARRAY_LEN(summaries), &stats);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct histogram *h = metric_vec_histogram(stats.latency, &STR("x"));
        histogram_observe(h, cases[i][0]);
        assert_true(h->bounds == median && h->bounds_count == 1 && h->buckets[0] == 1);
        assert_true(histogram_quantile(h, 0.5) == cases[i][1]);
        assert_true(f64_from_bits(h->sum_bits) == cases[i][0]);
        metric_vec_remove(stats.latency, &STR("x"));
    }

    /* `failures` is declared as a summary without quantiles, so it needs no sketch. */
    assert_null(metric_vec_histogram(stats.failures, &STR("x"))->sketch);
    metric_stats_deinit(summaries, ARRAY_LEN(summaries), &stats);
    metric_stats_deinit(summaries, ARRAY_LEN(summaries), &stats);
    metric_registry_free(NULL);
}

/* Each step advances the clock, observes a value and checks a low quantile and the maximum. Only
 * the current and the previous 300 s window count. The values are bucket midpoints, so they are
 * reported exactly. */
static void summary_quantiles_cover_two_five_minute_windows(void **state)
{
    (void)state;
    static const struct {
        int64_t after_s;
        double observed, lowest, highest; /* 0 means no value. */
    } steps[] = {
        { 0, 0x1.1p-30, 0x1.1p-30, 0x1.1p-30 },
        { 299, 17, 0x1.1p-30, 17 },
        { 1, 34, 0x1.1p-30, 34 }, /* The second window starts. */
        { 299, 0, 0x1.1p-30, 34 },
        { 1, 68, 34, 68 }, /* The third window starts, and the first is dropped. */
        { 599, 136, 68, 136 },
        { 600, 0, 0, 0 }, /* Both windows have expired. */
    };
    struct stats stats = { 0 };
    now_s = 1000;
    metric_stats_init(summaries, 1, &stats);
    struct histogram *h = metric_vec_histogram(stats.latency, &STR("x"));
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        now_s += steps[i].after_s;
        if (steps[i].observed > 0)
            histogram_observe(h, steps[i].observed);
        const double lowest = histogram_quantile(h, i ? 0.4 : 0.5);
        assert_true(steps[i].lowest > 0 ? lowest == steps[i].lowest : isnan(lowest));
        assert_true(steps[i].highest == 0 || histogram_quantile(h, 1) == steps[i].highest);
    }
    metric_stats_deinit(summaries, 1, &stats);
}

static void metric_vector_stays_sorted_after_additions_and_removals(void **state)
{
    (void)state;
    static const struct metric_desc rows[] = {
        METRIC_VEC(GAUGE, struct stats, failures, "g", "G.", "l"),
        { .type = METRIC_HISTOGRAM,
          .offset = offsetof(struct stats, sizes),
          .name = "h",
          .bounds = bounds,
          .bounds_count = 2 },
    };
    struct stats stats = { .sizes.buckets = { 9 } };
    struct metric_registry *r = metric_registry_new();
    struct buf b = { 0 };
    metric_stats_init(rows, ARRAY_LEN(rows), &stats);
    metric_registry_add(r, rows, ARRAY_LEN(rows), &stats, /*collect=*/NULL, /*arg=*/NULL);

    /* Add the label values a to i out of order, with the gauge values 0 to 8. Then remove four
     * of them, and z, which does not exist. */
    for (const char *name = "ebhagcfdi"; *name; name++)
        gauge_set(metric_vec_gauge(stats.failures, &(struct str){ name, 1 }), *name - 'a');
    for (const char *name = "aiedz"; *name; name++)
        metric_vec_remove(stats.failures, &(struct str){ name, 1 });
    metric_registry_walk(r, append_sample_line, &b);
    assert_string_equal(b.p, "g l=b 1\ng l=c 2\ng l=f 5\ng l=g 6\ng l=h 7\nh 0,0,0,\n");
    buf_deinit(&b);
    metric_registry_free(r);
    metric_stats_deinit(rows, ARRAY_LEN(rows), &stats);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(metric_registry_lists_families_by_name),
        cmocka_unit_test(metric_families_registered_in_parts_are_contiguous),
        cmocka_unit_test(metric_vector_child_pointers_are_stable_until_removed),
        cmocka_unit_test(concurrent_metric_updates_are_not_lost),
        cmocka_unit_test(summary_metric_reports_quantiles),
        cmocka_unit_test(summary_quantile_is_the_midpoint_of_its_bucket),
        cmocka_unit_test(summary_quantiles_cover_two_five_minute_windows),
        cmocka_unit_test(metric_vector_stays_sorted_after_additions_and_removals),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
