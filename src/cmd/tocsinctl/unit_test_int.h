/* promtool's unit tests of rules: the file, its runner, and the report for machines.
 * Upstream: prometheus cmd/promtool/unittest.go. */
#ifndef TOCSIN_CMD_TOCSINCTL_UNIT_TEST_INT_H
#define TOCSIN_CMD_TOCSINCTL_UNIT_TEST_INT_H

#include "base/yaml/bind.h"
#include "cmd/tocsinctl/promtool_int.h"

/* ---- the file (unit_test_file.c): defaults are filled in ---- */

struct test_series {
    struct str series, values;
};
struct test_expected_alert {
    struct str_map labels, annotations;
};
struct test_alerts {
    int64_t eval_ms;
    struct str alertname;
    struct test_expected_alert *expected;
    size_t expected_count;
};
struct test_sample {
    struct str labels, histogram; /* a histogram goes before the value */
    double value;
};
struct test_expr {
    struct str expr;
    int64_t eval_ms;
    struct test_sample *expected;
    size_t expected_count;
};
struct test_group {
    int64_t interval_ms; /* between the samples of a series */
    int64_t start_ms;
    struct str name, external_url;
    struct str_map external_labels;
    struct test_series *series;
    size_t series_count;
    struct test_alerts *alerts;
    size_t alerts_count;
    struct test_expr *exprs;
    size_t exprs_count;
};
struct test_file {
    struct str_list rule_files; /* as written */
    int64_t interval_ms;        /* between evaluations */
    struct str_list group_order;
    struct test_group *tests;
    size_t tests_count;
    bool fuzzy;
};
/* Borrows from the document. */
MUST_CHECK bool test_file_bind(struct arena *a, const struct yaml_node *root, struct test_file *out,
                               struct err *err);

/* ---- JUnit (unit_test_junit.c) ---- */

struct junit {                /* zeroed at first */
    struct buf suites, cases; /* XML: of the suites that have ended, and of the one that goes on */
    size_t tests, failures, errors;
};
void junit_case(struct junit *j, struct str name, struct str_list failures);
void junit_abort(struct junit *j, struct str why); /* in the place of any case */
void junit_end_suite(struct junit *j, struct str name, struct wire_time began);
struct str junit_finish(struct junit *j, struct arena *a); /* the document; j is freed */

#endif
