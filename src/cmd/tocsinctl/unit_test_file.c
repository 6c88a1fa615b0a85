#include "cmd/tocsinctl/unit_test_int.h"

#include "model/config_types.h"

static bool read_start(struct binding *b, struct str text, void *out, struct err *err)
{
    (void)b;
    return promtool_parse_time(text, out, err);
}

static const struct bind_scalar start_scalar = { .size = sizeof(int64_t), .parse = read_start };

#define ROW(kind_, struct_, field_, key_, ...) kind_(struct struct_, field_, key_, __VA_ARGS__)

static const struct bind series_fields[] = {
    ROW(BIND_STR, test_series, series, "series", "A metric."),
    ROW(BIND_STR, test_series, values, "values", "Its samples, an interval apart."),
};
static const struct bind_type series_bind =
    BIND_TYPE("main.series", struct test_series, series_fields);

static const struct bind expected_alert_fields[] = {
    ROW(BIND_STR_MAP, test_expected_alert, labels, "exp_labels", "All labels but the name."),
    ROW(BIND_STR_MAP, test_expected_alert, annotations, "exp_annotations", "All annotations."),
};
static const struct bind_type expected_alert_bind =
    BIND_TYPE("main.alert", struct test_expected_alert, expected_alert_fields);

static const struct bind alerts_fields[] = {
    ROW(BIND_SCALAR, test_alerts, eval_ms, "eval_time", "Since the start.", &duration_scalar),
    ROW(BIND_STR, test_alerts, alertname, "alertname", "Of the rule."),
    ROW(BIND_LIST, test_alerts, expected, "exp_alerts", "All that fire.", &expected_alert_bind,
        .go_type = "[]main.alert"),
};
static const struct bind_type alerts_bind =
    BIND_TYPE("main.alertTestCase", struct test_alerts, alerts_fields);

static const struct bind sample_fields[] = {
    ROW(BIND_STR, test_sample, labels, "labels", "The metric."),
    ROW(BIND_F64, test_sample, value, "value", "Its value."),
    ROW(BIND_STR, test_sample, histogram, "histogram", "Instead of a value."),
};
static const struct bind_type sample_bind =
    BIND_TYPE("main.sample", struct test_sample, sample_fields);

static const struct bind expr_fields[] = {
    ROW(BIND_STR, test_expr, expr, "expr", "What is asked."),
    ROW(BIND_SCALAR, test_expr, eval_ms, "eval_time", "Since the start.", &duration_scalar),
    ROW(BIND_LIST, test_expr, expected, "exp_samples", "The whole answer.", &sample_bind,
        .go_type = "[]main.sample"),
};
static const struct bind_type expr_bind =
    BIND_TYPE("main.promqlTestCase", struct test_expr, expr_fields);

static const struct bind group_fields[] = {
    ROW(BIND_SCALAR, test_group, interval_ms, "interval", "Between the samples of a series.",
        &duration_scalar),
    ROW(BIND_LIST, test_group, series, "input_series", "What is stored.", &series_bind,
        .go_type = "[]main.series"),
    ROW(BIND_LIST, test_group, alerts, "alert_rule_test", "What has to fire.", &alerts_bind,
        .go_type = "[]main.alertTestCase"),
    ROW(BIND_LIST, test_group, exprs, "promql_expr_test", "What has to be there.", &expr_bind,
        .go_type = "[]main.promqlTestCase"),
    ROW(BIND_STR_MAP, test_group, external_labels, "external_labels", "Labels of the server.",
        .afresh = true),
    ROW(BIND_STR, test_group, external_url, "external_url", "Of the server."),
    ROW(BIND_STR, test_group, name, "name", "Of the test."),
    ROW(BIND_SCALAR, test_group, start_ms, "start_timestamp", "When it begins; the epoch.",
        &start_scalar, .go_type = "string"),
};
static const struct bind_type group_bind =
    BIND_TYPE("main.testGroup", struct test_group, group_fields);

static const struct bind file_fields[] = {
    ROW(BIND_STRS, test_file, rule_files, "rule_files", "Files and patterns."),
    ROW(BIND_SCALAR, test_file, interval_ms, "evaluation_interval", "Between evaluations.",
        &duration_scalar),
    ROW(BIND_STRS, test_file, group_order, "group_eval_order", "Groups that come first, in order."),
    ROW(BIND_LIST, test_file, tests, "tests", "Tests.", &group_bind, .go_type = "[]main.testGroup"),
    ROW(BIND_BOOL, test_file, fuzzy, "fuzzy_compare", "Neighbouring floats are equal."),
};
static const struct bind_type file_bind =
    BIND_TYPE("main.unitTestFile", struct test_file, file_fields);

bool test_file_bind(struct arena *a, const struct yaml_node *root, struct test_file *out,
                    struct err *err)
{
    struct binding b = { .arena = a };
    *out = (struct test_file){ .interval_ms = 0 };
    if (!bind_document(&b, &file_bind, root, out, err))
        return false;
    if (out->interval_ms == 0)
        out->interval_ms = 60000;
    for (size_t i = 0; i < out->tests_count; i++)
        if (out->tests[i].interval_ms == 0)
            out->tests[i].interval_ms = out->interval_ms;
    for (size_t i = 0; i < out->group_order.n; i++)
        if (str_among(out->group_order.v, i, out->group_order.v[i]))
            return err_set(err, ERR_INVALID, "group name repeated in evaluation order: %.*s",
                           STR_ARG(out->group_order.v[i]));
    return true;
}
