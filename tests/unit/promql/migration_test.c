/* Tests the warnings about expressions that need Prometheus 2. The stored forms are those that
 * Prometheus 3 gives to the bounds of a scraped histogram. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/regex/effort.h"
#include "promql/migration.h"

static struct str_list warnings_of(const char *text, uint64_t steps, struct arena *arena)
{
    struct err err = { 0 };
    struct promql_expr *expr = promql_parse(str_c(text), /*features=*/0, &err);
    assert_non_null(expr);
    const struct str_list warnings = promql_migration_warnings(expr, &steps, arena);
    promql_expr_free(expr);
    return warnings;
}

/* `expected` has one line for each warning, without a final newline. */
static void expect(const char *text, const char *expected)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct str_list warnings = warnings_of(text, /*steps=*/0, &arena);
    struct buf actual = { 0 };
    for (size_t i = 0; i < warnings.n; i++)
        buf_printf(&actual, "%s%.*s", i ? "\n" : "", STR_ARG(warnings.v[i]));
    assert_string_equal(arena_str_take(&arena, &actual).p, expected);
    arena_deinit(&arena);
}

/* Checks the warning for a matcher, and that the replacement gets none. */
static void expect_repair(const char *matcher, const char *problem, const char *replacement)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    expect(arena_printf(&arena, "a{%s}", matcher).p,
           arena_printf(&arena, "%s does not %s; write %s", matcher, problem, replacement).p);
    expect(arena_printf(&arena, "a{%s}", replacement).p, "");
    arena_deinit(&arena);
}

static void number_in_another_spelling_gets_a_matcher_for_both(void **state)
{
    (void)state;
    expect_repair("le=\"1\"", "match the stored form \"1.0\"", "le=~\"1|1[.]0\"");
    expect_repair("le=\"-5\"", "match the stored form \"-5.0\"", "le=~\"-5|-5[.]0\"");
    expect_repair("quantile=\"0\"", "match the stored form \"0.0\"", "quantile=~\"0|0[.]0\"");
    expect_repair("le=\"0.50\"", "match the stored form \"0.5\"", "le=~\"0[.]50|0[.]5\"");
    expect_repair("le=\"1048576\"", "match the stored form \"1.048576e+06\"",
                  "le=~\"1048576|1[.]048576e[+]06\"");
}

static void replacement_keeps_the_negation(void **state)
{
    (void)state;
    expect_repair("le!=\"1\"", "exclude the stored form \"1.0\"", "le!~\"1|1[.]0\"");
    expect_repair("le!~\"1|5\"", "exclude the stored form \"1.0\", \"5.0\"",
                  "le!~\"1|5|1[.]0|5[.]0\"");
}

static void regex_gains_only_the_forms_that_it_lacks(void **state)
{
    (void)state;
    expect_repair("le=~\"0.5|1.0|100\"", "match the stored form \"100.0\"",
                  "le=~\"0.5|1.0|100|100[.]0\"");
    expect_repair("le=~\"1(.0)?|30000\"", "match the stored form \"30000.0\"",
                  "le=~\"1(.0)?|30000|30000[.]0\"");
    expect_repair("le=~\"^[25]0$\"", "match the stored form \"20.0\", \"50.0\"",
                  "le=~\"^[25]0$|20[.]0|50[.]0\"");
    expect_repair("le=~\"1048576(\\\\.0)?\"", "match the stored form \"1.048576e+06\"",
                  "le=~\"1048576(\\\\.0)?|1[.]048576e[+]06\"");
    expect_repair("le=~\"[0-9]{4,}\"", "match the stored form \"1000.0\"",
                  "le=~\"(?:[0-9]{4,})(?:[.]0)?\"");
    expect_repair("le=~\"[0-9]+$\"",
                  "match the stored form \"0.0\", \"1.0\", \"2.0\", \"3.0\", \"4.0\", \"5.0\", "
                  "\"6.0\", \"7.0\", \"8.0\", \"9.0\", \"10.0\", \"11.0\" and more",
                  "le=~\"(?:[0-9]+)(?:[.]0)?\"");
}

static void matcher_that_finds_the_stored_form_gets_no_warning(void **state)
{
    (void)state;
    expect("a{le=\"1.0\"} + a{le=\"0.25\"} + a{le=\"+Inf\"} + a{le=\"1e+06\"}", "");
    expect("a{le=\"\"} + a{le!=\"\"} + a{le=\"fast\"} + a{code=\"200\"}", "");
    expect("a{le=~\"1(\\\\.0)?\"} + a{le=~\"1(.0)?\"} + a{le=~\"1.*\"} + a{le=~\".+\"}", "");
    expect("a{le=~\"2.5|0.25\"}", ""); /* The first dot also matches 205. */
}

static void second_matcher_for_the_stored_form_prevents_the_warning(void **state)
{
    (void)state;
    expect("a{job=\"j\",le=\"1\"} or a{le=\"1.0\",job=\"j\"}", "");
    expect("a{le!=\"1\",le!=\"1.0\"}", "");

    const char *warning = "le=\"1\" does not match the stored form \"1.0\"; write le=~\"1|1[.]0\"";
    expect("a{le=\"1\"} or b{le=\"1.0\"}", warning);
    expect("a{job=\"j\",le=\"1\"} + a{job=\"k\",le=\"1.0\"}", warning);
    expect("a{le=\"1\"} / a{le=~\".+\"}", warning);
}

static void repeated_matcher_is_reported_once(void **state)
{
    (void)state;
    expect("rate(a{le=\"1\"}[5m]) + max_over_time(sum(b{le=\"1\"} + b{le=\"5\"})[1h:])",
           "le=\"1\" does not match the stored form \"1.0\"; write le=~\"1|1[.]0\"\n"
           "le=\"5\" does not match the stored form \"5.0\"; write le=~\"5|5[.]0\"");
}

static void subquery_with_one_step_is_reported_if_two_are_needed(void **state)
{
    (void)state;
    expect("increase((a[1m:1m]))",
           "increase() needs two samples, but the subquery [1m:1m] has at most one; write [2m:1m]");
    expect("increase(a[2m:1m]) + rate(a[1m:]) + rate(a[1m]) + max_over_time(a[1m:1m])", "");
}

static void search_stops_at_its_limit(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    assert_int_equal(warnings_of("a{le=~\"[0-9]+\"}", REGEX_STEPS_MAX + 1, &arena).n, 0);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(number_in_another_spelling_gets_a_matcher_for_both),
        cmocka_unit_test(replacement_keeps_the_negation),
        cmocka_unit_test(regex_gains_only_the_forms_that_it_lacks),
        cmocka_unit_test(matcher_that_finds_the_stored_form_gets_no_warning),
        cmocka_unit_test(second_matcher_for_the_stored_form_prevents_the_warning),
        cmocka_unit_test(repeated_matcher_is_reported_once),
        cmocka_unit_test(subquery_with_one_step_is_reported_if_two_are_needed),
        cmocka_unit_test(search_stops_at_its_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
