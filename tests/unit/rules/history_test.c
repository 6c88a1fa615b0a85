/* Tests the rules that are skipped while their history is being copied. A skip must not look like a
 * failure or a recovery, and no rule may read the missing result. */
#include "rules/rules.h"

#include "base/buf.h"
#include "model/storage/memory.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define RECORD(name_, expr_) { .name = STR_INIT(name_), .expr = STR_INIT(expr_) }
#define ALERT(name_, expr_)  { .is_alert = true, .name = STR_INIT(name_), .expr = STR_INIT(expr_) }

enum { MINUTE = 60000, HOUR = 60 * MINUTE, NOW = 200 * HOUR, RULES_MAX = 10 };

static struct fixture {
    struct rule_env env;
    struct rule_group *groups[RULES_MAX];
    size_t count;
    struct buf queries; /* Those of the last evaluation, each followed by a semicolon. */
    wall_ms alert_ends_at;
} f;

static size_t record_query(void *arg, struct str query)
{
    (void)arg;
    buf_printf(&f.queries, "%.*s;", STR_ARG(query));
    return 0;
}

static void record_alerts(void *arg, const struct alert_spec *alerts, size_t count)
{
    (void)arg;
    assert_int_equal(count, 1);
    f.alert_ends_at = wire_time_to_ms(alerts[0].ends_at);
}

static void expect_no_failure(void *arg, const struct rule_view *rule)
{
    (void)arg;
    assert_false(str_eq(rule->health, STR("err")) || rule->last_error.n > 0);
}

/* Puts each rule into a group of its own. */
static void load(const struct rule_spec *rules, size_t count)
{
    static struct alert_sink sink = { .send = record_alerts };
    f.env = (struct rule_env){ .storage = memory_storage_new(),
                               .query_begins = record_query,
                               .sink = &sink,
                               .resend_ms = MINUTE };
    for (f.count = 0; f.count < count; f.count++) {
        const struct rule_group_spec spec = {
            .name = STR("g"), .interval_ms = MINUTE, .rules = &rules[f.count], .rules_count = 1
        };
        f.groups[f.count] = rule_group_new(&spec, &(struct err){ 0 });
        assert_non_null(f.groups[f.count]);
    }
}

static int reset(void **state)
{
    (void)state;
    for (size_t i = 0; i < f.count; i++)
        rule_group_release(f.groups[i]);
    memory_storage_free(f.env.storage);
    buf_deinit(&f.queries);
    f = (struct fixture){ 0 };
    return 0;
}

/* Evaluates all groups, and compares their queries. Returns true if all alerts are known. */
static bool expect_queries(wall_ms at, wall_ms missing_until, const char *expected)
{
    const struct rule_tick tick = { .at = at * RULE_NS_PER_MS, .now = at * RULE_NS_PER_MS };
    bool has_all_alerts = true;
    buf_reset(&f.queries);
    rule_groups_await_history(f.groups, f.count, &f.env, tick.at, missing_until);
    for (size_t i = 0; i < f.count; i++) {
        has_all_alerts &= rule_group_evaluate(f.groups[i], &f.env, &tick);
        rule_group_read(f.groups[i], &(struct rule_reader){ .rule = expect_no_failure });
    }
    assert_string_equal(f.queries.n ? f.queries.p : "", expected);
    return has_all_alerts;
}

static void rule_starts_when_its_range_has_arrived(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { RECORD("a", "vector(1)"), RECORD("b", "x"),
                                       RECORD("c", "rate(x[1h])"), RECORD("d", "x offset 1d"),
                                       RECORD("e", "rate(x[1w:1h])") };
    load(rules, ARRAY_LEN(rules));
    expect_queries(NOW, NOW - MINUTE, "vector(1);");
    expect_queries(NOW, NOW - 59 * MINUTE, "vector(1);x;");
    expect_queries(NOW, NOW - 61 * MINUTE, "vector(1);x;rate(x[1h]);");
    expect_queries(NOW, NOW - 25 * HOUR, "vector(1);x;rate(x[1h]);x offset 1d;");
    expect_queries(NOW, INT64_MIN, "vector(1);x;rate(x[1h]);x offset 1d;rate(x[1w:1h]);");
}

static void indirect_readers_in_other_groups_are_skipped(void **state)
{
    (void)state;
    const struct rule_spec rules[] = {
        RECORD("alerts", "ALERTS{alertname=\"Gone\"}"),
        RECORD("others", "ALERTS{alertname=\"Other\"}"),
        ALERT("Gone", "absent(doubled)"),
        RECORD("doubled", "2 * {__name__=~\"week.+\"}"),
        RECORD("weekly", "rate(input[1w])"),
        RECORD("input", "x"),
    };
    load(rules, ARRAY_LEN(rules));
    expect_queries(NOW, NOW - HOUR, "ALERTS{alertname=\"Other\"};x;");
    assert_int_equal(f.alert_ends_at, 0);
}

static void cycle_is_skipped_only_while_it_lacks_history(void **state)
{
    (void)state;
    const struct rule_spec rules[] = { RECORD("a", "b"), RECORD("b", "a offset 1d"),
                                       RECORD("c", "c") };
    load(rules, ARRAY_LEN(rules));
    expect_queries(NOW, NOW - HOUR, "c;");
    expect_queries(NOW, NOW - 25 * HOUR, "b;a offset 1d;c;");
}

static void firing_alert_of_a_skipped_rule_does_not_expire(void **state)
{
    (void)state;
    load(&(struct rule_spec)ALERT("Gone", "absent_over_time(x[1w])"), 1);
    assert_true(expect_queries(NOW, INT64_MIN, "absent_over_time(x[1w]);"));
    for (wall_ms at = NOW + MINUTE; at < NOW + HOUR; at += MINUTE) {
        assert_false(expect_queries(at, NOW - HOUR, ""));
        assert_true(f.alert_ends_at > at + MINUTE);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(rule_starts_when_its_range_has_arrived, reset),
        cmocka_unit_test_teardown(indirect_readers_in_other_groups_are_skipped, reset),
        cmocka_unit_test_teardown(cycle_is_skipped_only_while_it_lacks_history, reset),
        cmocka_unit_test_teardown(firing_alert_of_a_skipped_rule_does_not_expire, reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
