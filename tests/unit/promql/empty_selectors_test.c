/* Tests the list of selectors that found no series. The expected lists follow from the meaning of
 * the operators: `up` exists, `gone` is stale, and no other metric exists. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/storage/memory.h"
#include "promql/promql.h"

#define FEATURES (PROMQL_EXPERIMENTAL_FUNCTIONS | PROMQL_FILL_MODIFIERS)

static void put(struct storage *storage, struct str name, int64_t at_ms, double value)
{
    const struct label pairs[] = { { STR("__name__"), name }, { STR("job"), STR("a") } };
    const struct labels labels = { pairs, ARRAY_LEN(pairs) };
    struct appender *appender;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(storage, NULL, &appender, &err));
    assert_int_equal(append_sample(appender, &ref, &labels, at_ms, value), APPEND_OK);
    assert_true(append_commit(appender, &err));
}

static int create_storage(void **state)
{
    *state = memory_storage_new();
    put(*state, STR("gone"), 1000, 1);
    put(*state, STR("gone"), 90000, stale_nan());
    put(*state, STR("up"), 90000, 1);
    return 0;
}

static int free_storage(void **state)
{
    memory_storage_free(*state);
    return 0;
}

static void expect_in_run(const struct promql_run *run, const char *query, const char *expected)
{
    struct err err = { 0 };
    struct promql_result *result = NULL;
    struct promql_expr *expr = promql_parse(str_c(query), FEATURES, &err);
    assert_non_null(expr);
    assert_true(promql_run(expr, run, &result, &err));

    struct buf listed = { 0 };
    for (size_t i = 0; i < result->empty_selectors.n; i++)
        buf_printf(&listed, "%s%.*s", i > 0 ? " " : "", STR_ARG(result->empty_selectors.v[i]));
    if (!str_eq(buf_view(&listed), str_c(expected)))
        fail_msg("%s lists \"%s\" instead of \"%s\"", query, listed.n ? listed.p : "", expected);
    buf_deinit(&listed);
    promql_result_free(result);
    promql_expr_free(expr);
}

/* Checks an instant query, and a range query whose later time slices have no samples. */
static void expect(void **state, const char *query, const char *expected)
{
    struct promql_run run = { .storage = *state,
                              .start_ms = 120000,
                              .end_ms = 120000,
                              .features = FEATURES,
                              .lists_empty_selectors = true };
    expect_in_run(&run, query, expected);

    run.is_range = true;
    run.step_ms = 60000;
    run.end_ms = 3600000;
    run.slice_bytes = 1;
    expect_in_run(&run, query, expected);
}

/* Each case is a query and the selectors that it lists as empty. Only up{job="a"} has a current
 * sample. `gone` is stale, and x, y and z do not exist. */
static void needed_selector_without_samples_is_listed(void **state)
{
    expect(state, "x > 1", "x");
    expect(state, "up{job='b'}", "up{job=\"b\"}");
    expect(state, "sum(rate(x[5m])) / sum(y) + up", "x[5m] y");
    expect(state, "up and x", "x");
    expect(state, "x unless y", "x");
    expect(state, "x or y or z", "x y z");
    expect(state, "up > scalar(x)", "x");
    expect(state, "max_over_time(x[5m:1m])", "x");
    expect(state, "up offset 1d", "up offset 1d");
    expect(state, "gone + rate(gone[1m])", "gone gone[1m]");
    expect(state, "x + fill_right(0) y", "x");
    expect(state, "x + fill(0) y", "x y");
}

/* `up` has one sample with the value 1, and `gone` has one within the last five minutes. The
 * selectors are not the cause of these empty results. */
static void empty_result_of_existing_series_lists_nothing(void **state)
{
    expect(state, "up == 0", "");
    expect(state, "rate(up[5m])", "");
    expect(state, "up @ 100 > last_over_time(gone[5m])", "");
    expect(state, "max_over_time(up[1s:1d])", "");
    expect(state, "topk(0, up)", "");
}

/* `up` exists, and x and y do not. A selector is not listed if the query provides for its
 * absence. */
static void expected_absence_is_not_listed(void **state)
{
    expect(state, "absent(x == 1)", "");
    expect(state, "absent_over_time(x[5m])", "");
    expect(state, "up unless x", "");
    expect(state, "x or up == 0 or y", "");
    expect(state, "x == 0 or absent(x)", "");
    expect(state, "(sum(x) or vector(0)) / y", "y");
    expect(state, "x + fill_left(0) up", "");
    expect(state, "up + fill(0) x", "");
    expect(state, "count(ALERTS) > 5", "");
    expect(state, "info(up, {version='1'})", "");
}

/* `up` exists and x does not. A selector that occurs twice is listed once. */
static void repeated_subexpression_is_judged_at_each_occurrence(void **state)
{
    expect(state, "sum(up) / sum(up)", "");
    expect(state, "x / x", "x");
    expect(state, "sum(x) unless sum(x)", "x");
    expect(state, "x > 1 or x < 0", "x");
}

/* x does not exist, and `up` exists only with job="a". The join copies job="b" to `up`. */
static void narrowed_selector_is_listed_with_the_added_matcher(void **state)
{
    expect(state, "x{job='b'} and on (job) up", "x{job=\"b\"} up{job=\"b\"}");
}

static void list_ends_at_its_limit(void **state)
{
    struct buf query = { 0 }, expected = { 0 };
    for (int i = 0; i <= PROMQL_EMPTY_SELECTORS_MAX; i++) {
        buf_printf(&query, "%sx%d", i > 0 ? " + " : "", i);
        if (i < PROMQL_EMPTY_SELECTORS_MAX)
            buf_printf(&expected, "%sx%d", i > 0 ? " " : "", i);
    }
    expect(state, query.p, expected.p);
    buf_deinit(&query);
    buf_deinit(&expected);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(needed_selector_without_samples_is_listed),
        cmocka_unit_test(empty_result_of_existing_series_lists_nothing),
        cmocka_unit_test(expected_absence_is_not_listed),
        cmocka_unit_test(repeated_subexpression_is_judged_at_each_occurrence),
        cmocka_unit_test(narrowed_selector_is_listed_with_the_added_matcher),
        cmocka_unit_test(list_ends_at_its_limit),
    };
    return cmocka_run_group_tests(tests, create_storage, free_storage);
}
