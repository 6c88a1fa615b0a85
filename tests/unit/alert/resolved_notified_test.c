/* Marks for what groups have told: src/alert/resolved_notified.c through the store's face. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/store.h"

static struct wire_time at(int64_t s)
{
    return (struct wire_time){ s, 0 };
}

static struct alert_slot *put(struct alert_store *st, int64_t now, int64_t ends)
{
    struct label l = { STR("alertname"), STR("A") };
    struct alert_spec spec = { .labels = { &l, 1 },
                               .generator_url = STR_EMPTY,
                               .starts_at = at(1),
                               .ends_at = at(ends),
                               .updated_at = at(now) };
    struct alert_slot *s;
    alert_store_put(st, at(now), &spec, &s);
    return s;
}

static struct alert_store *store(void)
{
    return alert_store_new(&(struct alert_store_options){ 0 });
}

static void a_mark_is_void_once_anything_is_heard(void **state)
{
    (void)state;
    struct alert_store *st = store();
    struct alert_slot *s = put(st, 10, 10);
    alert_store_tell(st, s, 7);
    assert_true(alert_store_was_told(st, s, 7));
    assert_false(alert_store_was_told(st, s, 8));
    s = put(st, 11, 10);
    assert_false(alert_store_was_told(st, s, 7));
    alert_store_free(st);
}

static void marks_come_back_from_files_in_any_order(void **state)
{
    (void)state;
    struct alert_store *a = store(), *b = store();
    struct buf marks = { 0 };
    struct alert_slot *s = put(a, 10, 10);
    alert_store_tell(a, s, 7);
    assert_int_equal(alert_store_told_news(a)->n, 8);
    alert_store_write_told(a, &marks);
    alert_store_restore_told(b, buf_view(&marks));
    assert_int_equal(alert_store_told_news(b)->n, 0);
    assert_true(alert_store_was_told(b, put(b, 10, 10), 7));
    buf_deinit(&marks);
    alert_store_free(a);
    alert_store_free(b);
}

static void a_mark_outlives_its_alert_by_a_round_and_no_more(void **state)
{
    (void)state;
    struct alert_store *st = store();
    struct buf marks = { 0 };
    alert_store_tell(st, put(st, 10, 10), 7);
    for (int round = 0; round < 2; round++) {
        uint32_t cursor = 0;
        alert_store_write_told(st, &marks);
        assert_int_equal(marks.n, 8);
        buf_reset(&marks);
        while (alert_store_gc(st, ALERT_GC_ALL, at(20), &cursor, 1))
            continue;
    }
    alert_store_write_told(st, &marks);
    assert_int_equal(marks.n, 0);
    buf_deinit(&marks);
    alert_store_free(st);
}

/* Marks stand in files, and must mean the same to the next version. */
static void a_mark_is_these_bytes(void **state)
{
    (void)state;
    struct alert_store *st = store();
    alert_store_tell(
        st, &(struct alert_slot){ .fp = 42, .ends_at = { 10, 11 }, .updated_at = { 12, 13 } }, 7);
    assert_memory_equal(alert_store_told_news(st)->p, "\xc8\x2d\xea\xfa\x9f\x55\xb2\x03", 8);
    alert_store_free(st);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_mark_is_void_once_anything_is_heard),
        cmocka_unit_test(marks_come_back_from_files_in_any_order),
        cmocka_unit_test(a_mark_outlives_its_alert_by_a_round_and_no_more),
        cmocka_unit_test(a_mark_is_these_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
