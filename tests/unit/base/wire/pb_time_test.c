/* Tests protobuf timestamps. Zero fields are omitted, and decoded times are clamped to the years 1
 * to 9999. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/wire/pb_time.h"

#define FIRST INT64_C(-62135596800)
#define LAST  INT64_C(253402300799)

static void protobuf_timestamp_nanoseconds_carry_and_seconds_are_clamped(void **state)
{
    (void)state;
    static const struct {
        int64_t s, ns;
        struct wire_time wanted;
    } cases[] = {
        { 5, 6, { 5, 6 } },
        { 5, -1, { 4, 999999999 } },
        { 5, 2000000001, { 7, 1 } },
        { FIRST, 7, { FIRST, 7 } },
        { FIRST, -7, { FIRST, 0 } },
        { INT64_MIN, -7, { FIRST, 0 } },
        { LAST, 7, { LAST, 7 } },
        { LAST, 1000000007, { LAST, 999999999 } },
        { INT64_MAX, 1000000007, { LAST, 999999999 } },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        struct wire_time t;
        pb_write_i64(&b, 1, cases[i].s);
        pb_write_i64(&b, 2, cases[i].ns);

        /* An unknown field and a field with the wrong wire type must be ignored. */
        pb_write_i64(&b, 3, 9);
        pb_write_fixed64(&b, 1, 9);
        assert_true(pb_read_time(buf_view(&b), &t) && t.s == cases[i].wanted.s &&
                    t.ns == cases[i].wanted.ns);
        buf_deinit(&b);
    }
}

static void protobuf_timestamp_zero_fields_are_omitted(void **state)
{
    (void)state;
    struct buf b = { 0 };
    struct wire_time t;
    pb_write_time(&b, /*number=*/3, (struct wire_time){ 0, 0 });
    pb_write_time(&b, /*number=*/3, (struct wire_time){ 5, 0 });
    pb_write_time(&b, /*number=*/3, (struct wire_time){ 0, 6 });
    assert_true(str_eq(buf_view(&b), STR("\x1a\x00\x1a\x02\x08\x05\x1a\x02\x10\x06")));
    assert_true(pb_read_time(STR(""), &t) && t.s == 0 && t.ns == 0);
    assert_false(pb_read_time(STR("\x08"), &t));
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(protobuf_timestamp_nanoseconds_carry_and_seconds_are_clamped),
        cmocka_unit_test(protobuf_timestamp_zero_fields_are_omitted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
