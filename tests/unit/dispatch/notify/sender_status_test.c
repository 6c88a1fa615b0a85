/* Tests the encoding of the sender status. The bytes follow docs/formats/sender-order.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/notify/sender_status.h"

#define HEADER                                                                                     \
    "\1"                                                                                           \
    "\5\1\0\0\0\0\0\0"                                                                             \
    "\2ab"
#define MESSAGE                                                                                    \
    HEADER "\7\0\0\0\0\0\0\x80\2"                                                                  \
           "\6\0\0\0\0\0\0\0\1"

static void status_matches_the_format(void **state)
{
    (void)state;
    const uint64_t large_key = UINT64_C(0x8000000000000007);
    const struct sender_status status = { .name = STR("ab"),
                                          .ready = true,
                                          .clock = 261,
                                          .items_count = 2,
                                          .items = { { large_key, SENDER_FAILED },
                                                     { 6, SENDER_SENDING } } };
    struct buf bytes = { 0 };
    sender_status_encode(&bytes, &status);
    assert_true(str_eq(buf_view(&bytes), STR(MESSAGE)));
    buf_deinit(&bytes);

    struct sender_status decoded;
    assert_true(sender_status_decode(STR(MESSAGE), &decoded));
    assert_true(decoded.ready && decoded.clock == 261 && str_eq(decoded.name, STR("ab")));
    assert_int_equal(sender_status_find(&decoded, large_key)->state, SENDER_FAILED);
    assert_int_equal(sender_status_find(&decoded, 6)->state, SENDER_SENDING);
    assert_null(sender_status_find(&decoded, 7));
}

static void message_must_have_at_most_100_whole_items(void **state)
{
    (void)state;
    const char bytes[1100] = HEADER;
    const size_t header = STR(HEADER).n;
    struct sender_status status;
    for (size_t n = 0; n < sizeof bytes; n++) {
        const bool is_valid = n >= header && n <= header + 900 && (n - header) % 9 == 0;
        assert_int_equal(sender_status_decode(str_of(bytes, n), &status), is_valid);
    }
}

static void unknown_flag_is_ignored_and_negative_clock_rejected(void **state)
{
    (void)state;
    struct sender_status status;
    assert_true(sender_status_decode(STR("\2\0\0\0\0\0\0\0\0\1a"), &status) && !status.ready);
    assert_false(sender_status_decode(STR("\1\0\0\0\0\0\0\0\x80\1a"), &status));
}

/* The value is from the specification of FNV. */
static void key_is_the_fnv_1a_hash(void **state)
{
    (void)state;
    assert_int_equal(sender_key(STR("a")), UINT64_C(0xaf63dc4c8601ec8c));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(status_matches_the_format),
        cmocka_unit_test(message_must_have_at_most_100_whole_items),
        cmocka_unit_test(unknown_flag_is_ignored_and_negative_clock_rejected),
        cmocka_unit_test(key_is_the_fnv_1a_hash),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
