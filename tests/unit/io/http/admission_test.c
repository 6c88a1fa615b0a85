/* Tests the choice of the request to shed. The expected results follow from
 * docs/concepts/admission.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/admission.h"

enum { LATER = 10000 };

static void add(struct admission *ledger, struct admission_entry *e, enum request_class class,
                enum admission_stage stage, int64_t since_ms, size_t bytes)
{
    *e = (struct admission_entry){ .class = class };
    admission_set_stage(e, stage, since_ms);
    admission_add(ledger, e);
    assert_null(admission_charge(ledger, e, bytes, since_ms));
}

static void connection_is_taken_from_oldest_of_lowest_class(void **state)
{
    (void)state;
    struct admission ledger = { 0 };
    struct admission_entry upload, received, old_read, new_read;
    add(&ledger, &received, CLASS_WRITE, ADMISSION_WORKING, 0, 0);
    add(&ledger, &upload, CLASS_WRITE, ADMISSION_RECEIVING, 1, 0);
    add(&ledger, &old_read, CLASS_READ, ADMISSION_WORKING, 2, 0);
    add(&ledger, &new_read, CLASS_READ, ADMISSION_WORKING, 3, 0);
    assert_null(admission_connection_victim(&ledger, CLASS_READ, LATER));

    struct admission_entry *order[] = { &old_read, &new_read, &upload };
    for (size_t i = 0; i < 3; i++) {
        assert_ptr_equal(admission_connection_victim(&ledger, CLASS_CRITICAL, LATER), order[i]);
        admission_remove(&ledger, order[i]);
    }
    assert_null(admission_connection_victim(&ledger, CLASS_CRITICAL, LATER));
}

static void unread_critical_response_can_be_displaced(void **state)
{
    (void)state;
    struct admission ledger = { 0 };
    struct admission_entry probe;
    add(&ledger, &probe, CLASS_CRITICAL, ADMISSION_SENDING, 0, 0);
    assert_null(admission_connection_victim(&ledger, CLASS_CRITICAL, 1));
    assert_ptr_equal(admission_connection_victim(&ledger, CLASS_READ, LATER), &probe);
}

static void memory_is_taken_from_largest_of_lowest_class(void **state)
{
    (void)state;
    struct admission ledger = { .bytes_max = 100 };
    struct admission_entry small, large, write, alerts;
    add(&ledger, &small, CLASS_READ, ADMISSION_SENDING, 0, 10);
    add(&ledger, &large, CLASS_READ, ADMISSION_SENDING, 0, 30);
    add(&ledger, &write, CLASS_WRITE, ADMISSION_RECEIVING, 0, 60);
    add(&ledger, &alerts, CLASS_CRITICAL, ADMISSION_RECEIVING, LATER, 0);
    assert_ptr_equal(admission_charge(&ledger, &alerts, 30, LATER), &large);
    admission_remove(&ledger, &large);
    assert_null(admission_charge(&ledger, &alerts, 30, LATER));
    assert_ptr_equal(admission_charge(&ledger, &small, 11, LATER), &small);
}

static void received_writes_do_not_keep_alerts_out(void **state)
{
    (void)state;
    struct admission ledger = { .bytes_max = 100 };
    struct admission_entry first, second, alerts;
    add(&ledger, &first, CLASS_WRITE, ADMISSION_WORKING, 0, 50);
    add(&ledger, &second, CLASS_WRITE, ADMISSION_WORKING, 0, 50);
    add(&ledger, &alerts, CLASS_CRITICAL, ADMISSION_RECEIVING, LATER, 50);
    assert_ptr_equal(admission_charge(&ledger, &alerts, 51, LATER), &alerts);
}

static void one_response_may_exceed_the_ledger(void **state)
{
    (void)state;
    struct admission ledger = { .bytes_max = 100 };
    struct admission_entry first, second;
    add(&ledger, &first, CLASS_READ, ADMISSION_SENDING, 0, 500);
    add(&ledger, &second, CLASS_READ, ADMISSION_WORKING, LATER, 20);
    assert_ptr_equal(admission_charge(&ledger, &second, 500, LATER), &first);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connection_is_taken_from_oldest_of_lowest_class),
        cmocka_unit_test(unread_critical_response_can_be_displaced),
        cmocka_unit_test(memory_is_taken_from_largest_of_lowest_class),
        cmocka_unit_test(received_writes_do_not_keep_alerts_out),
        cmocka_unit_test(one_response_may_exceed_the_ledger),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
