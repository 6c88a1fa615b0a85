/* Tests the text output of the registry (order, escaping, numbers and histograms) and format
 * negotiation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/expfmt/write.h"

struct stats {
    struct counter requests, odd;
    struct gauge active, pending;
    struct fcounter seconds;
    struct histogram latency, gc;
    struct metric_vec *sent;
};

static const double bounds[] = { 0.005, 1, 2.5 };
static const struct metric_desc rows[] = {
    METRIC(GAUGE, struct stats, pending, "x_silences", "Silences by \"state\".\nTwo \\ lines.",
           "state=pending"),
    METRIC(GAUGE, struct stats, active, "x_silences", "Silences by \"state\".\nTwo \\ lines.",
           "state=active"),
    METRIC(COUNTER, struct stats, requests, "x_requests_total", "Requests."),
    METRIC(COUNTER, struct stats, odd, "x_odd", "A counter of an odd name."),
    METRIC(FCOUNTER, struct stats, seconds, "x_seconds_total", ""),
    METRIC(HISTOGRAM, struct stats, latency, "x_latency_seconds", "Latency.", "b=2,a=1"),
    METRIC(SUMMARY, struct stats, gc, "x_gc_seconds", "Pauses."),
    METRIC_VEC(COUNTER, struct stats, sent, "x_sent_total", "Sent.", "z,a"),
};

struct fixture {
    struct stats stats;
    struct metric_registry *registry;
    struct buf out;
};

static int setup(void **state)
{
    static struct fixture f;
    f = (struct fixture){ .registry = metric_registry_new() };
    metric_stats_init(rows, ARRAY_LEN(rows), &f.stats);
    histogram_init(&f.stats.latency, bounds, ARRAY_LEN(bounds));
    histogram_init(&f.stats.gc, NULL, 0);
    metric_registry_add(f.registry, rows, ARRAY_LEN(rows), &f.stats, NULL, NULL);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    metric_registry_free(f->registry);
    metric_stats_deinit(rows, ARRAY_LEN(rows), &f->stats);
    buf_deinit(&f->out);
    return 0;
}

static void record_example_values(struct fixture *f)
{
    counter_add(&f->stats.requests, 1234567);
    gauge_set(&f->stats.active, -0.0);
    gauge_set(&f->stats.pending, 2);
    fcounter_add(&f->stats.seconds, 0.25);
    histogram_observe(&f->stats.latency, 0.001);
    histogram_observe(&f->stats.latency, 2);
    histogram_observe(&f->stats.latency, 7);
    histogram_observe(&f->stats.gc, 0.5);
    const struct str one[] = { STR_INIT("b"), STR_INIT("q\"\\\n") },
                     two[] = { STR_INIT("a"), STR_INIT("x") },
                     three[] = { STR_INIT("c"), STR_INIT("a") };
    counter_add(metric_vec_counter(f->stats.sent, one), 1);
    counter_add(metric_vec_counter(f->stats.sent, two), 2);
    counter_add(metric_vec_counter(f->stats.sent, three), 3);
}

/* Families, labels and series are sorted, and help texts and label values are escaped. The latency
 * histogram has observed 0.001, 2 and 7. The gauge of active silences is -0, which prints as 0. */
static void metrics_text_output_matches_client_golang(void **state)
{
    struct fixture *f = *state;
    record_example_values(f);
    expfmt_write(&f->out, f->registry);
    assert_string_equal(buf_view(&f->out).p,
                        "# HELP x_gc_seconds Pauses.\n"
                        "# TYPE x_gc_seconds summary\n"
                        "x_gc_seconds_sum 0.5\n"
                        "x_gc_seconds_count 1\n"
                        "# HELP x_latency_seconds Latency.\n"
                        "# TYPE x_latency_seconds histogram\n"
                        "x_latency_seconds_bucket{a=\"1\",b=\"2\",le=\"0.005\"} 1\n"
                        "x_latency_seconds_bucket{a=\"1\",b=\"2\",le=\"1\"} 1\n"
                        "x_latency_seconds_bucket{a=\"1\",b=\"2\",le=\"2.5\"} 2\n"
                        "x_latency_seconds_bucket{a=\"1\",b=\"2\",le=\"+Inf\"} 3\n"
                        "x_latency_seconds_sum{a=\"1\",b=\"2\"} 9.001\n"
                        "x_latency_seconds_count{a=\"1\",b=\"2\"} 3\n"
                        "# HELP x_odd A counter of an odd name.\n"
                        "# TYPE x_odd counter\n"
                        "x_odd 0\n"
                        "# HELP x_requests_total Requests.\n"
                        "# TYPE x_requests_total counter\n"
                        "x_requests_total 1.234567e+06\n"
                        "# HELP x_seconds_total \n"
                        "# TYPE x_seconds_total counter\n"
                        "x_seconds_total 0.25\n"
                        "# HELP x_sent_total Sent.\n"
                        "# TYPE x_sent_total counter\n"
                        "x_sent_total{a=\"a\",z=\"c\"} 3\n"
                        "x_sent_total{a=\"q\\\"\\\\\\n\",z=\"b\"} 1\n"
                        "x_sent_total{a=\"x\",z=\"a\"} 2\n"
                        "# HELP x_silences Silences by \"state\".\\nTwo \\\\ lines.\n"
                        "# TYPE x_silences gauge\n"
                        "x_silences{state=\"active\"} 0\n"
                        "x_silences{state=\"pending\"} 2\n");
}

static bool output_contains(const struct fixture *f, const char *text)
{
    return str_contains(buf_view(&f->out), str_c(text));
}

/* Nothing has been recorded, so the vector x_sent_total has no series. The plain counter
 * x_requests_total is still exposed. */
static void metric_family_without_series_is_not_exposed(void **state)
{
    struct fixture *f = *state;
    expfmt_write(&f->out, f->registry);
    assert_false(output_contains(f, "x_sent_total"));
    assert_true(output_contains(f, "x_requests_total 0\n"));
    assert_false(output_contains(f, "# EOF"));
}

/* Every Accept header, even a malformed one, gets text format 0.0.4. Only the escaping varies. */
static void accept_header_selects_metrics_format(void **state)
{
    (void)state;
    static const struct {
        const char *accept;
        enum expfmt_format format;
        const char *content_type;
    } cases[] = {
        { "", EXPFMT_TEXT_0_0_4, "text/plain; version=0.0.4; charset=utf-8; escaping=underscores" },
        { "*/*", EXPFMT_TEXT_0_0_4,
          "text/plain; version=0.0.4; charset=utf-8; escaping=underscores" },
        { "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
          EXPFMT_TEXT_0_0_4, "text/plain; version=0.0.4; charset=utf-8; escaping=underscores" },
        { "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6, "
          "text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,text/plain;version=0.0.4;q=0.3",
          EXPFMT_TEXT_0_0_4, "text/plain; version=0.0.4; charset=utf-8; escaping=allow-utf-8" },
        { ";;,=,q=;q=x", EXPFMT_TEXT_0_0_4,
          "text/plain; version=0.0.4; charset=utf-8; escaping=underscores" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct expfmt_choice choice = expfmt_negotiate(str_c(cases[i].accept));
        assert_int_equal(choice.format, cases[i].format);
        assert_true(str_eq(choice.content_type, str_c(cases[i].content_type)));
    }
}

/* Series sort by their number of labels and then by label values, not names. The quantiles of a
 * summary without observations are NaN. */
static void exposed_series_sort_by_label_count_and_have_quantiles(void **state)
{
    (void)state;
    static const double quantiles[] = { 0.5, 0.99 };
    static const struct metric_desc mixed[] = {
        METRIC(GAUGE, struct stats, active, "g", "G.", "b=c,a=ab"),
        METRIC(GAUGE, struct stats, active, "g", "G.", "c=x,a=a,b=z"),
        METRIC(GAUGE, struct stats, active, "g", "G.", "a=a,b=z"),
        METRIC(GAUGE, struct stats, active, "g", "G.", "z=z"),
        METRIC(GAUGE, struct stats, active, "g", "G.", "y=z"),
        METRIC_QUANTILES(struct stats, gc, "s", "S.", quantiles),
    };
    struct stats stats = { 0 };
    struct metric_registry *registry = metric_registry_new();
    struct buf out = { 0 };

    metric_stats_init(mixed, ARRAY_LEN(mixed), &stats);
    metric_registry_add(registry, mixed, ARRAY_LEN(mixed), &stats, NULL, NULL);
    expfmt_write(&out, registry);
    assert_string_equal(out.p, "# HELP g G.\n# TYPE g gauge\n"
                               "g{z=\"z\"} 0\ng{y=\"z\"} 0\ng{a=\"a\",b=\"z\"} "
                               "0\ng{a=\"ab\",b=\"c\"} 0\ng{a=\"a\",b=\"z\",c=\"x\"} 0\n"
                               "# HELP s S.\n# TYPE s summary\ns{quantile=\"0.5\"} "
                               "NaN\ns{quantile=\"0.99\"} NaN\ns_sum 0\ns_count 0\n");
    metric_registry_free(registry);
    metric_stats_deinit(mixed, ARRAY_LEN(mixed), &stats);
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(metrics_text_output_matches_client_golang, setup, teardown),
        cmocka_unit_test_setup_teardown(metric_family_without_series_is_not_exposed, setup,
                                        teardown),
        cmocka_unit_test(accept_header_selects_metrics_format),
        cmocka_unit_test(exposed_series_sort_by_label_count_and_have_quantiles),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
