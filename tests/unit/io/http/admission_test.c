/* Tests the choice of the request to shed. The expected results follow from
 * docs/developers/internals/admission.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/admission.h"

enum { LATER = 10000 };

static void add(struct admission *ledger, struct admission_entry *e, enum request_class class,
                enum admission_stage stage, int64_t since_ms)
{
    *e = (struct admission_entry){ .class = class };
    admission_set_stage(e, stage, since_ms);
    admission_add(ledger, e);
}

/* A read displaces none of these requests. A critical request displaces the reads, oldest first,
 * and then the write that is still uploading, but never the write that is being processed. */
static void connection_is_taken_from_oldest_of_lowest_class(void **state)
{
    (void)state;
    struct admission ledger = { 0 };
    struct admission_entry upload, received, old_read, new_read;
    add(&ledger, &received, CLASS_WRITE, ADMISSION_WORKING, /*since_ms=*/0);
    add(&ledger, &upload, CLASS_WRITE, ADMISSION_RECEIVING, /*since_ms=*/1);
    add(&ledger, &old_read, CLASS_READ, ADMISSION_WORKING, /*since_ms=*/2);
    add(&ledger, &new_read, CLASS_READ, ADMISSION_WORKING, /*since_ms=*/3);
    assert_null(admission_connection_victim(&ledger, CLASS_READ, LATER));

    struct admission_entry *order[] = { &old_read, &new_read, &upload };
    for (size_t i = 0; i < 3; i++) {
        assert_ptr_equal(admission_connection_victim(&ledger, CLASS_CRITICAL, LATER), order[i]);
        admission_remove(&ledger, order[i]);
    }
    assert_null(admission_connection_victim(&ledger, CLASS_CRITICAL, LATER));
}

/* A critical response that has been sending for 1 ms is protected. After 10 s (LATER), even a
 * read can take its connection. */
static void unread_critical_response_can_be_displaced(void **state)
{
    (void)state;
    struct admission ledger = { 0 };
    struct admission_entry probe;
    add(&ledger, &probe, CLASS_CRITICAL, ADMISSION_SENDING, /*since_ms=*/0);
    assert_null(admission_connection_victim(&ledger, CLASS_CRITICAL, /*now_ms=*/1));
    assert_ptr_equal(admission_connection_victim(&ledger, CLASS_READ, LATER), &probe);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(connection_is_taken_from_oldest_of_lowest_class),
        cmocka_unit_test(unread_critical_response_can_be_displaced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
