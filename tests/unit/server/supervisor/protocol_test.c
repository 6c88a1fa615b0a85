/* Tests that messages survive encoding and that the decoder enforces what protocol.h promises. */
#include "server/supervisor/protocol.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void alerts_between_processes_round_trip_without_invalid_ones(void **state)
{
    (void)state;
    const struct label labels[] = { { STR("alertname"), STR("A") }, { STR("cut"), STR("\xc3") } },
                       annotations[] = { { STR("empty"), STR("") }, { STR("text"), STR("t") } };
    const struct alert_spec good = { .labels = { labels, 2 },
                                     .annotations = { annotations, 2 },
                                     .generator_url = STR("http://self/"),
                                     .starts_at = wire_time_from_ms(1000),
                                     .ends_at = wire_time_from_ms(2500),
                                     .interval_ms = 15000,
                                     .pending = true };
    struct alert_spec unlabeled = good, timeless = good;
    unlabeled.labels.n = 0;
    timeless.ends_at = wire_time_from_ms(-1);

    struct buf message = { 0 };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    protocol_alerts_begin(&message, 42);
    protocol_alerts_write(&message, &unlabeled);
    protocol_alerts_write(&message, &good);
    protocol_alerts_write(&message, &timeless);
    assert_false(protocol_alerts_read(&a, buf_view(&message)).complete);
    protocol_alerts_end(&message);

    const struct group_alerts g = protocol_alerts_read(&a, buf_view(&message));
    assert_true(g.complete);
    assert_int_equal(g.group, 42);
    assert_int_equal(g.alerts_count, 1);
    assert_int_equal(g.invalid_count, 2);

    /* The truncated UTF-8 sequence was replaced by U+FFFD. */
    assert_true(str_eq(labels_get(g.alerts[0].labels, STR("cut")), STR("\xef\xbf\xbd")));
    assert_true(labels_eq(g.alerts[0].annotations, good.annotations));
    assert_true(str_eq(g.alerts[0].generator_url, good.generator_url));
    assert_int_equal(wire_time_to_ms(g.alerts[0].starts_at), 1000);
    assert_int_equal(wire_time_to_ms(g.alerts[0].ends_at), 2500);
    assert_true(g.alerts[0].pending && g.alerts[0].active && g.alerts[0].interval_ms == 15000);
    buf_deinit(&message);
    arena_deinit(&a);
}

static void conditions_between_processes_round_trip_as_valid_utf8(void **state)
{
    (void)state;
    const struct builtin_conditions sent = { .text[BUILTIN_CONFIG_INVALID] = STR("Invalid."),
                                             .text[BUILTIN_DISK_NEARLY_FULL] = STR("\xff"),
                                             .undecided = 1u << BUILTIN_RULE_GROUP_BEHIND };
    struct buf message = { 0 };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    protocol_conditions_write(&message, &sent);

    const struct builtin_conditions got = protocol_conditions_read(&a, buf_view(&message));
    assert_true(str_eq(got.text[BUILTIN_CONFIG_INVALID], STR("Invalid.")));
    assert_true(str_eq(got.text[BUILTIN_DISK_NEARLY_FULL], STR("\xef\xbf\xbd")));
    assert_int_equal(got.text[BUILTIN_LOAD_SHEDDING].n, 0);
    assert_int_equal(got.undecided, sent.undecided);
    buf_deinit(&message);
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(alerts_between_processes_round_trip_without_invalid_ones),
        cmocka_unit_test(conditions_between_processes_round_trip_as_valid_utf8),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
