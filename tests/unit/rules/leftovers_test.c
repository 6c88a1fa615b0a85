/* Tests which series a recording rule ends after a restart. The rule records `input` as `output`
 * every 10 seconds. The process starts at second 105, and first evaluates the rule at 140. */
#include "model/storage/memory.h"
#include "rules/rules_int.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* The times of the stored samples in seconds, or 0 if there is none. */
struct history {
    int input, input_marker, earlier_output, output;
    int64_t started; /* The default is 105. */
    int64_t settled; /* When the targets had been scraped twice. */
    bool is_discovering;
};

static void store(struct storage *storage, struct str name, int64_t second, double value)
{
    if (second == 0)
        return;
    const struct label label = { STR("__name__"), name };
    const struct labels labels = { &label, 1 };
    struct appender *appender;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(storage, NULL, &appender, &err));
    assert_int_equal(append_sample(appender, &ref, &labels, second * 1000, value), APPEND_OK);
    assert_true(append_commit(appender, &err));
}

static void count_alerts(void *arg, const struct rule_view *view)
{
    *(size_t *)arg += view->alerts_count;
}

/* Returns true if the next rule of the group still sees the output. */
static bool stays(struct history history)
{
    struct storage *storage = memory_storage_new();
    store(storage, STR("input"), history.input, 1);
    store(storage, STR("input"), history.input_marker, stale_nan());
    store(storage, STR("output"), history.earlier_output, 1);
    store(storage, STR("output"), history.output, 1);

    const struct rule_spec rules[] = {
        { .name = STR("output"), .expr = STR("input") },
        { .is_alert = true, .name = STR("Present"), .expr = STR("output") },
    };
    const struct rule_group_spec spec = {
        .name = STR("g"), .rules = rules, .rules_count = ARRAY_LEN(rules), .interval_ms = 10000
    };
    const struct rule_env env = { .storage = storage,
                                  .local_storage = storage,
                                  .started_at = history.started ? history.started * 1000 : 105000,
                                  .leftovers_round = history.is_discovering ? 0 : 1,
                                  .scraped_twice_at = history.settled * 1000 };
    const rule_time now = 140 * RULE_NS_PER_SECOND;
    struct err err = { 0 };
    struct rule_group *group = rule_group_new(&spec, &err);
    assert_true(rule_group_evaluate(group, &env, &(struct rule_tick){ .at = now, .now = now }));

    size_t alerts = 0;
    rule_group_read(group, &(struct rule_reader){ .arg = &alerts, .rule = count_alerts });
    rule_group_release(group);
    memory_storage_free(storage);
    return alerts > 0;
}
#define STAYS(...) stays((struct history){ __VA_ARGS__ })

static void recorded_series_ends_with_its_input(void **state)
{
    (void)state;
    assert_true(STAYS(.input = 77, .output = 80));
    assert_false(STAYS(.input = 77, .input_marker = 107, .output = 80));
    assert_false(STAYS(.input = 117, .input_marker = 133, .output = 130));

    /* The marker was written after the last evaluation, with an earlier time. */
    assert_false(STAYS(.input = 87, .input_marker = 97, .earlier_output = 90, .output = 100));
}

static void series_that_a_peer_recorded_for_longer_ends(void **state)
{
    (void)state;
    assert_false(STAYS(.input = 77, .input_marker = 107, .output = 130));

    /* A rule file with another path is evaluated at other times. */
    assert_false(STAYS(.input = 77, .input_marker = 107, .output = 133));
}

static void recorded_series_stays_during_discovery(void **state)
{
    (void)state;
    assert_true(STAYS(.input = 77, .input_marker = 107, .output = 80, .is_discovering = true));
}

/* The query is for second 140. With a query offset, that can precede the second scrape. */
static void recorded_series_stays_for_query_before_second_scrape(void **state)
{
    (void)state;
    assert_true(STAYS(.input = 77, .input_marker = 107, .output = 80, .settled = 141));
    assert_false(STAYS(.input = 77, .input_marker = 107, .output = 80, .settled = 140));
}

/* The rule may take the rate of a series that is recorded every 10 seconds. */
static void recorded_series_stays_for_two_evaluation_intervals(void **state)
{
    (void)state;
    assert_true(STAYS(.input = 77, .input_marker = 107, .output = 80, .started = 121));
    assert_false(STAYS(.input = 77, .input_marker = 107, .output = 80, .started = 120));
}

/* The rule never had this result. */
static void series_of_another_source_stays(void **state)
{
    (void)state;
    assert_true(STAYS(.output = 80));
    assert_true(STAYS(.output = 130));
    assert_true(STAYS(.output = 83));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(recorded_series_stays_for_query_before_second_scrape),
        cmocka_unit_test(recorded_series_stays_for_two_evaluation_intervals),
        cmocka_unit_test(series_of_another_source_stays),
        cmocka_unit_test(recorded_series_stays_during_discovery),
        cmocka_unit_test(series_that_a_peer_recorded_for_longer_ends),
        cmocka_unit_test(recorded_series_ends_with_its_input),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
