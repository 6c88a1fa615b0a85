/* Tests the limit per alertname through the alert store's interface. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/store.h"

static struct wire_time at_s(int64_t s)
{
    return (struct wire_time){ s, 0 };
}

static struct alert_store *store_with_limit(int64_t limit)
{
    return alert_store_new(&(struct alert_store_options){ .per_alertname_limit = limit });
}

struct test_alert {
    const char *name, *instance;
    int64_t now_s, ends_s;
};

/* Posts an alert, and returns false if the store rejects it. */
#define ADMITS(store, ...) admits(store, (struct test_alert){ __VA_ARGS__ })

static bool admits(struct alert_store *store, struct test_alert alert)
{
    const struct label labels[] = { { STR("alertname"), str_c(alert.name) },
                                    { STR("instance"), str_c(alert.instance) } };
    const struct alert_spec spec = { .labels = { labels, 2 },
                                     .ends_at = at_s(alert.ends_s),
                                     .updated_at = at_s(alert.now_s),
                                     .timeout = true };
    struct alert_slot *slot = &(struct alert_slot){ 0 };
    const bool is_admitted =
        alert_store_put(store, spec.updated_at, &spec, &slot) != ALERT_REJECTED;
    assert_int_equal(slot != NULL, is_admitted);
    return is_admitted;
}

static void collect_garbage(struct alert_store *store, struct wire_time now)
{
    uint32_t cursor = 0;
    alert_store_gc(store, ALERT_GC_REGULAR, now, &cursor, /*slots_max=*/SIZE_MAX);
}

static void limit_applies_per_alertname(void **state)
{
    (void)state;
    struct alert_store *store = store_with_limit(2);

    assert_true(ADMITS(store, .name = "A", .instance = "1", .now_s = 10, .ends_s = 100));
    assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 10, .ends_s = 200));
    assert_false(ADMITS(store, .name = "A", .instance = "3", .now_s = 10, .ends_s = 300));
    assert_true(ADMITS(store, .name = "B", .instance = "3", .now_s = 10, .ends_s = 300));
    assert_true(ADMITS(store, .name = "B", .instance = "4", .now_s = 10, .ends_s = 300));
    assert_false(ADMITS(store, .name = "B", .instance = "5", .now_s = 10, .ends_s = 300));
    alert_store_free(store);
}

/* Three alerts end at 100 s, 200 s and 300 s. Each of them takes its turn as the first to end. At
 * each of these times, exactly one new alert is admitted. */
static void only_resolved_alerts_are_replaced(void **state)
{
    (void)state;
    static const char *const instances[] = { "1", "2", "3" };

    for (size_t first = 0; first < 3; first++) {
        struct alert_store *store = store_with_limit(3);

        for (size_t i = 0; i < 3; i++) {
            const int64_t rank = (int64_t)((3 + i - first) % 3);

            assert_true(ADMITS(store, .name = "A", .instance = instances[i], .now_s = 10,
                               .ends_s = 100 + 100 * rank));
        }
        assert_false(ADMITS(store, .name = "A", .instance = "4", .now_s = 99, .ends_s = 900));
        assert_true(ADMITS(store, .name = "A", .instance = "4", .now_s = 100, .ends_s = 900));
        /* The alert that was replaced cannot return. */
        assert_false(
            ADMITS(store, .name = "A", .instance = instances[first], .now_s = 101, .ends_s = 900));
        assert_false(ADMITS(store, .name = "A", .instance = "5", .now_s = 199, .ends_s = 900));
        assert_true(ADMITS(store, .name = "A", .instance = "5", .now_s = 200, .ends_s = 900));
        assert_false(ADMITS(store, .name = "A", .instance = "6", .now_s = 299, .ends_s = 900));
        assert_true(ADMITS(store, .name = "A", .instance = "6", .now_s = 300, .ends_s = 900));
        assert_false(ADMITS(store, .name = "A", .instance = "7", .now_s = 899, .ends_s = 900));
        alert_store_free(store);
    }
}

/* Two alerts fill the limit. Re-sends move the end of the first from 100 s to 300 s, and that of
 * the second from 200 s to 150 s. A third alert is therefore admitted only at 150 s. */
static void alert_counts_until_its_latest_end(void **state)
{
    (void)state;
    struct alert_store *store = store_with_limit(2);

    assert_true(ADMITS(store, .name = "A", .instance = "1", .now_s = 10, .ends_s = 100));
    assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 10, .ends_s = 200));

    /* A re-send needs no admission. */
    assert_true(ADMITS(store, .name = "A", .instance = "1", .now_s = 20, .ends_s = 300));
    assert_false(ADMITS(store, .name = "A", .instance = "3", .now_s = 100, .ends_s = 900));
    assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 110, .ends_s = 150));
    assert_false(ADMITS(store, .name = "A", .instance = "3", .now_s = 149, .ends_s = 900));
    assert_true(ADMITS(store, .name = "A", .instance = "3", .now_s = 150, .ends_s = 900));

    /* The resolution of a replaced alert needs none either. */
    assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 160, .ends_s = 160));
    alert_store_free(store);
}

/* The limit is three. Instance 2 expires and fires again but takes only one place, so instance 3
 * fits and instance 4 does not. Garbage collection frees the places of ended alerts. */
static void refiring_alert_counts_once_and_collected_alert_not(void **state)
{
    (void)state;
    struct alert_store *store = store_with_limit(3);

    assert_true(ADMITS(store, .name = "A", .instance = "1", .now_s = 10, .ends_s = 900));
    assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 10, .ends_s = 20));
    assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 30, .ends_s = 900));
    assert_true(ADMITS(store, .name = "A", .instance = "3", .now_s = 30, .ends_s = 40));
    assert_false(ADMITS(store, .name = "A", .instance = "4", .now_s = 39, .ends_s = 900));

    collect_garbage(store, at_s(40));

    /* The collected alert does not count, even if the clock goes back. */
    assert_true(ADMITS(store, .name = "A", .instance = "4", .now_s = 39, .ends_s = 900));
    assert_false(ADMITS(store, .name = "A", .instance = "5", .now_s = 50, .ends_s = 900));

    collect_garbage(store, at_s(900));
    assert_true(ADMITS(store, .name = "A", .instance = "5", .now_s = 800, .ends_s = 990));
    assert_true(ADMITS(store, .name = "A", .instance = "6", .now_s = 800, .ends_s = 990));
    assert_true(ADMITS(store, .name = "A", .instance = "7", .now_s = 800, .ends_s = 990));
    alert_store_free(store);
}

static void zero_or_less_is_no_limit(void **state)
{
    (void)state;
    for (int64_t limit = -1; limit <= 0; limit++) {
        struct alert_store *store = store_with_limit(limit);

        assert_true(ADMITS(store, .name = "A", .instance = "1", .now_s = 10, .ends_s = 100));
        assert_true(ADMITS(store, .name = "A", .instance = "2", .now_s = 10, .ends_s = 100));
        assert_true(gauge_get(&alert_store_stats(store)->limit) == 0);
        assert_int_equal(counter_get(&alert_store_stats(store)->limited), 0);
        alert_store_free(store);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limit_applies_per_alertname),
        cmocka_unit_test(only_resolved_alerts_are_replaced),
        cmocka_unit_test(alert_counts_until_its_latest_end),
        cmocka_unit_test(refiring_alert_counts_once_and_collected_alert_not),
        cmocka_unit_test(zero_or_less_is_no_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
