/* Tests the markers of resolved notifications through the alert store's interface. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/store.h"

enum { GROUP = 7, OTHER_GROUP = 8, MARKER_BYTES = 8 };

static struct wire_time at_s(int64_t seconds)
{
    return (struct wire_time){ seconds, 0 };
}

static struct alert_slot *post(struct alert_store *store, int64_t now_s, int64_t ends_s)
{
    struct label label = { STR("alertname"), STR("A") };
    struct alert_spec spec = { .labels = { &label, 1 },
                               .generator_url = STR_EMPTY,
                               .starts_at = at_s(1),
                               .ends_at = at_s(ends_s),
                               .updated_at = at_s(now_s) };
    struct alert_slot *alert;
    alert_store_put(store, at_s(now_s), &spec, &alert);
    return alert;
}

static struct alert_store *new_store(void)
{
    return alert_store_new(&(struct alert_store_options){ 0 });
}

/* A marker records that a group has sent the resolved notification of an alert. It applies only to
 * that group, and survives a re-send of the resolution. It does not apply once the alert has fired
 * and resolved again. */
static void marker_is_invalidated_by_a_new_incident(void **state)
{
    (void)state;
    struct alert_store *store = new_store();
    struct alert_slot *alert = post(store, /*now_s=*/10, /*ends_s=*/10);

    alert_store_mark_notified(store, alert, GROUP);

    assert_true(alert_store_was_notified(store, alert, GROUP));
    assert_false(alert_store_was_notified(store, alert, OTHER_GROUP));
    assert_true(alert_store_was_notified(store, post(store, /*now_s=*/11, /*ends_s=*/10), GROUP));

    post(store, /*now_s=*/12, /*ends_s=*/99);
    alert = post(store, /*now_s=*/13, /*ends_s=*/13);

    assert_false(alert_store_was_notified(store, alert, GROUP));
    alert_store_free(store);
}

/* A marker records that a group has sent the resolution of an alert. A restart may read it before
 * the alert. */
static void markers_are_restored_in_any_order(void **state)
{
    (void)state;
    struct alert_store *original = new_store();
    struct alert_store *restarted = new_store();
    struct buf markers = { 0 };
    struct alert_slot *alert = post(original, /*now_s=*/10, /*ends_s=*/10);

    alert_store_mark_notified(original, alert, GROUP);

    /* The new marker waits to be journaled. */
    assert_int_equal(alert_store_new_notified(original)->n, MARKER_BYTES);

    alert_store_write_notified(original, &markers);
    alert_store_restore_notified(restarted, buf_view(&markers));

    /* A restored marker applies, and is not journaled again. */
    assert_int_equal(alert_store_new_notified(restarted)->n, 0);
    assert_true(
        alert_store_was_notified(restarted, post(restarted, /*now_s=*/10, /*ends_s=*/10), GROUP));
    buf_deinit(&markers);
    alert_store_free(original);
    alert_store_free(restarted);
}

/* A marker records that a group has sent the resolution of an alert. The first garbage collection
 * frees the alert but keeps the marker. The second one drops the marker. */
static void marker_outlives_its_alert_by_one_gc(void **state)
{
    (void)state;
    struct alert_store *store = new_store();
    struct buf markers = { 0 };
    alert_store_mark_notified(store, post(store, /*now_s=*/10, /*ends_s=*/10), GROUP);

    for (int round = 0; round < 2; round++) {
        uint32_t cursor = 0;

        alert_store_write_notified(store, &markers);

        assert_int_equal(markers.n, MARKER_BYTES);

        buf_reset(&markers);
        while (alert_store_gc(store, ALERT_GC_REGULAR, at_s(20), &cursor, /*slots_max=*/1))
            continue;
    }

    alert_store_write_notified(store, &markers);
    assert_int_equal(markers.n, 0);
    buf_deinit(&markers);
    alert_store_free(store);
}

/* Markers are persisted, so their values must be stable across versions. */
static void marker_has_expected_bytes(void **state)
{
    (void)state;
    struct alert_store *store = new_store();
    const struct alert value = { .starts_at = at_s(1) };
    const struct alert_reports set = { .incident.period.began_at = 10 };

    alert_store_mark_notified(
        store, &(struct alert_slot){ .fp = 42, .reports = &set, .value = &value }, GROUP);

    assert_memory_equal(alert_store_new_notified(store)->p, "\x2f\x06\xc9\xd1\x8a\xb6\xd5\x43",
                        MARKER_BYTES);
    alert_store_free(store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(marker_is_invalidated_by_a_new_incident),
        cmocka_unit_test(markers_are_restored_in_any_order),
        cmocka_unit_test(marker_outlives_its_alert_by_one_gc),
        cmocka_unit_test(marker_has_expected_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
