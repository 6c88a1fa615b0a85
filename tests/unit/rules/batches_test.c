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
        text; /* "[b a] c d": in brackets what was offered together, in the order of its evaluation */
};

static void last_first(void *arg, void (*run)(void *ctx, size_t i), void *ctx, size_t n)
{
    struct order *o = arg;
    buf_byte(&o->text, '[');
    for (size_t i = n; i-- > 0;)
        run(ctx, i);
    buf_byte(&o->text, ']');
}

static size_t note(void *arg, struct str query)
{
    struct order *o = arg;
    buf_str(&o->text, query);
    buf_byte(&o->text, ';');
    return 0;
}

static void check(const struct rule_spec *rules, size_t n, const char *want)
{
    struct order o = { 0 };
    struct err err;
    struct storage *st = memory_storage_new();
    struct rule_group *g = rule_group_new(
        &(struct rule_group_spec){
            .name = STR("g"), .interval_ms = 1000, .rules = rules, .rules_count = n },
        &err);
    const struct rule_world w = {
        .storage = st, .arg = &o, .query_begins = note, .side_by_side = last_first
    };
    assert_non_null(g);
    rule_group_evaluate(g, &w, &(struct rule_turn){ .at = 0, .now = 0 });
    assert_string_equal(o.text.p, want);
    rule_group_release(g);
    memory_storage_free(st);
    buf_deinit(&o.text);
}
#define RECORD(name_, expr_) { .name = STR_INIT(name_), .expr = STR_INIT(expr_) }
#define ALERT(name_, expr_)  { .is_alert = true, .name = STR_INIT(name_), .expr = STR_INIT(expr_) }

static void only_what_is_independent_runs_side_by_side(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { RECORD("a", "x"), RECORD("b", "a"), RECORD("c", "b"),
                                       RECORD("d", "y"), RECORD("e", "a + c") };
    check(rules, 5, "[y;x;]a;b;[a + c;]");
}

static void rules_that_look_at_alerts_wait_for_them(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { ALERT("One", "x"), ALERT("Two", "y"),
                                       ALERT("Sum", "ALERTS{alertname=\"One\"}") };
    check(rules, 3, "[y;x;][ALERTS{alertname=\"One\"};]");
}

static void a_selector_without_a_name_may_read_anything(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { RECORD("a", "x"), RECORD("b", "{job=\"j\"}") };
    check(rules, 2, "[]x;{job=\"j\"};[]");
}

static void a_rule_waits_only_for_the_alerts_that_it_may_select(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { ALERT("One", "x"),
                                       RECORD("r", "y"),
                                       ALERT("Two", "One"),
                                       ALERT("Three", "r"),
                                       RECORD("s", "ALERTS_FOR_STATE{alertname=\"Two\"}"),
                                       RECORD("t", "ALERTS{alertname=\"r\"}") };
    check(rules, 6, "[ALERTS{alertname=\"r\"};y;x;]One;[ALERTS_FOR_STATE{alertname=\"Two\"};r;]");
    check((struct rule_spec[]){ ALERT("One", "x"), RECORD("r", "ALERTS") }, 2, "[x;][ALERTS;]");
}

static void a_rule_does_not_wait_for_itself_or_for_later_ones(void **state)
{
    (void)state;
    check((struct rule_spec[]){ RECORD("a", "a + b"), RECORD("b", "x") }, 2, "[x;a + b;][]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_what_is_independent_runs_side_by_side),
        cmocka_unit_test(rules_that_look_at_alerts_wait_for_them),
        cmocka_unit_test(a_selector_without_a_name_may_read_anything),
        cmocka_unit_test(a_rule_waits_only_for_the_alerts_that_it_may_select),
        cmocka_unit_test(a_rule_does_not_wait_for_itself_or_for_later_ones),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
