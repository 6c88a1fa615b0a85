/* Tests that a recording rule reports a failure to end the series of the previous process. The rule
 * recorded `input` as `output` at second 80, and `input` ended at second 107. */
#include "model/storage/memory.h"
#include "rules/rules_int.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#include "lib/metrics_seen.h"

/* The local storage, which fails with the given codes and otherwise uses `memory`. */
static struct fixture {
    struct storage *memory;
    enum err_code read_error, write_error;
    size_t warnings;
} fixture;

static bool open_querier(struct storage *storage, struct arena *arena, int64_t mint, int64_t maxt,
                         struct querier **querier, struct err *err)
{
    (void)storage;
    if (fixture.read_error)
        return err_set(err, fixture.read_error, "broken");
    return storage_querier(fixture.memory, arena, mint, maxt, querier, err);
}

static bool open_appender(struct storage *storage, const struct append_options *options,
                          struct appender **appender, struct err *err)
{
    (void)storage;
    if (fixture.write_error)
        return err_set(err, fixture.write_error, "broken");
    return storage_appender(fixture.memory, options, appender, err);
}

static void count_warning(void *arg, const struct rule_report *report)
{
    (void)arg;
    if (!report->what)
        return;
    assert_string_equal(report->err->text, "broken");
    fixture.warnings++;
}

static void store(struct str name, int64_t second, double value)
{
    const struct label label = { STR("__name__"), name };
    const struct memory_sample sample = { .t = second * 1000, .v = value };
    struct err err = { 0 };
    assert_true(memory_storage_load(fixture.memory, (struct labels){ &label, 1 }, &sample, &err));
}

/* Evaluates the rule, and expects this many warnings and counted failures. */
static void expect_failures(struct fixture errors, size_t count)
{
    fixture = errors;
    fixture.memory = memory_storage_new();
    store(STR("input"), 77, 1);
    store(STR("input"), 107, stale_nan());
    store(STR("output"), 70, 1);
    store(STR("output"), 80, 1);

    const struct rule_spec rule = { .name = STR("output"), .expr = STR("input") };
    const struct rule_group_spec spec = {
        .name = STR("g"), .rules = &rule, .rules_count = 1, .interval_ms = 10000
    };
    const struct storage_ops ops = { .querier = open_querier, .appender = open_appender };
    const struct rule_env env = { .storage = fixture.memory,
                                  .local_storage = &(struct storage){ &ops },
                                  .started_at = 105000,
                                  .leftovers_round = 1,
                                  .report = count_warning };
    struct err err = { 0 };
    struct metric_registry *registry = metric_registry_new();
    struct rule_stats *stats = rule_stats_new(registry);
    struct rule_group *group = rule_group_new(&spec, &err);
    rule_stats_group(stats, group);

    const rule_time now = 140 * RULE_NS_PER_SECOND;
    assert_true(rule_group_evaluate(group, &env, &(struct rule_tick){ .at = now, .now = now }));

    assert_true(metric_seen_in(registry, "tocsin_rule_staleness_failures_total", NULL) ==
                (double)count);
    assert_int_equal(fixture.warnings, count);

    rule_stats_forget(stats, group);
    rule_group_release(group);
    metric_registry_free(registry);
    rule_stats_free(stats);
    memory_storage_free(fixture.memory);
}

static void failed_read_is_logged_and_counted(void **state)
{
    (void)state;
    expect_failures((struct fixture){ .read_error = ERR_IO }, 1);
}

/* The rule tries to write once for each of the last two samples. */
static void failed_writes_are_logged_and_counted_once(void **state)
{
    (void)state;
    expect_failures((struct fixture){ .write_error = ERR_UNAVAILABLE }, 1);
}

static void success_and_cancellation_are_not_reported(void **state)
{
    (void)state;
    expect_failures((struct fixture){ 0 }, 0);
    expect_failures((struct fixture){ .read_error = ERR_CANCELLED }, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_read_is_logged_and_counted),
        cmocka_unit_test(failed_writes_are_logged_and_counted_once),
        cmocka_unit_test(success_and_cancellation_are_not_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
