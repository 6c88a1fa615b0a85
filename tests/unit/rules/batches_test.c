/* Tests how the rules of a group are divided into batches for concurrent evaluation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buf.h"
#include "model/storage/memory.h"
#include "rules/rules.h"

struct order {
    struct buf
        text; /* The evaluation order, such as "[b a] c d". Brackets enclose a concurrent batch. */
};

static size_t note(void *arg, struct str query)
{
    struct order *o = arg;
    buf_str(&o->text, query);
    buf_byte(&o->text, ';');
    return 0;
}

/* Evaluates the rules and compares the order of their queries with `want`. Each query ends in ";".
 * Brackets enclose a concurrent batch, which this function runs in reverse order. */
static void expect_query_order(const struct rule_spec *rules, size_t n, const char *want)
{
    struct order o = { 0 };
    struct err err;
    struct storage *st = memory_storage_new();
    struct rule_group *g = rule_group_new(
        &(struct rule_group_spec){
            .name = STR("g"), .interval_ms = 1000, .rules = rules, .rules_count = n },
        &err);
    const struct rule_env w = {
        .storage = st, .arg = &o, .query_begins = note, .concurrent = true
    };
    assert_non_null(g);
    struct rule_evaluation evaluation;
    rule_evaluation_begin(&evaluation, g, &w, &(struct rule_tick){ .at = 0, .now = 0 });
    for (size_t done = 0, size; done < n; done += size) {
        size = rule_evaluation_next_batch(&evaluation);
        assert_true(size > 0);
        buf_c(&o.text, size > 1 ? "[" : "");
        for (size_t i = size; i-- > 0;)
            rule_evaluation_run(&evaluation, &w, i);
        buf_c(&o.text, size > 1 ? "]" : "");
    }
    assert_int_equal(rule_evaluation_next_batch(&evaluation), 0);
    assert_true(rule_evaluation_end(&evaluation, &w));
    assert_string_equal(o.text.p, want);
    rule_group_release(g);
    memory_storage_free(st);
    buf_deinit(&o.text);
}
#define RECORD(name_, expr_) { .name = STR_INIT(name_), .expr = STR_INIT(expr_) }
#define ALERT(name_, expr_)  { .is_alert = true, .name = STR_INIT(name_), .expr = STR_INIT(expr_) }

/* RECORD takes a name and a query. The queries x and y read no rule's output, so they form one
 * batch, shown reversed in brackets. Each of the others needs the result of the one before. */
static void only_independent_rules_run_concurrently(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { RECORD("a", "x"), RECORD("b", "a"), RECORD("c", "b"),
                                       RECORD("d", "y"), RECORD("e", "a + c") };
    expect_query_order(rules, 5, "[y;x;]a;b;a + c;");
}

/* The first two queries form one batch, shown reversed in brackets. The third reads alert One. */
static void rules_selecting_alerts_metric_wait_for_alerting_rules(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { ALERT("One", "x"), ALERT("Two", "y"),
                                       ALERT("Sum", "ALERTS{alertname=\"One\"}") };
    expect_query_order(rules, 3, "[y;x;]ALERTS{alertname=\"One\"};");
}

/* The second selector could match the output of any rule, so the queries run one after the
 * other. */
static void selector_without_metric_name_makes_rules_sequential(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { RECORD("a", "x"), RECORD("b", "{job=\"j\"}") };
    expect_query_order(rules, 2, "x;{job=\"j\"};");
}

/* Brackets show the queries of a concurrent batch in reverse. Rule t is in the first batch, because
 * r is not an alerting rule. Rule s must wait for Two. */
static void rule_depends_only_on_alerting_rules_that_it_selects(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { ALERT("One", "x"),
                                       RECORD("r", "y"),
                                       ALERT("Two", "One"),
                                       ALERT("Three", "r"),
                                       RECORD("s", "ALERTS_FOR_STATE{alertname=\"Two\"}"),
                                       RECORD("t", "ALERTS{alertname=\"r\"}") };
    expect_query_order(
        rules, 6, "[ALERTS{alertname=\"r\"};y;x;]One;[ALERTS_FOR_STATE{alertname=\"Two\"};r;]");

    /* Without an alertname matcher, ALERTS depends on every earlier alerting rule. */
    expect_query_order((struct rule_spec[]){ ALERT("One", "x"), RECORD("r", "ALERTS") }, 2,
                       "x;ALERTS;");
}

/* Rule a reads itself and the later rule b. Both still form one batch, shown reversed in
 * brackets. */
static void rule_does_not_depend_on_itself_or_later_rules(void **state)
{
    (void)state;
    expect_query_order((struct rule_spec[]){ RECORD("a", "a + b"), RECORD("b", "x") }, 2,
                       "[x;a + b;]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_independent_rules_run_concurrently),
        cmocka_unit_test(rules_selecting_alerts_metric_wait_for_alerting_rules),
        cmocka_unit_test(selector_without_metric_name_makes_rules_sequential),
        cmocka_unit_test(rule_depends_only_on_alerting_rules_that_it_selects),
        cmocka_unit_test(rule_does_not_depend_on_itself_or_later_rules),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
