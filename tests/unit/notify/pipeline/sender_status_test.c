/* Tests the encoding of the sender status. The bytes follow formats/sender-order.md, in which
 * integers are little-endian. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/pipeline/sender_status.h"

#define FLAG_READY       "\x01"
#define FLAG_UNKNOWN     "\x02"
#define CLOCK_261        "\x05\x01\0\0\0\0\0\0"
#define CLOCK_NEGATIVE   "\0\0\0\0\0\0\0\x80"
#define NAME_XY          "\x02xy"
#define LARGE_KEY_FAILED "\x07\0\0\0\0\0\0\x80\x02"
#define KEY_6_SENDING    "\x06\0\0\0\0\0\0\0\x01"
#define LARGE_KEY        UINT64_C(0x8000000000000007)

static void encoded_status_matches_the_format(void **state)
{
    (void)state;
    const struct sender_status status = {
        .ready = true,
        .clock = 261,
        .name = STR("xy"),
        .items = { { .key = LARGE_KEY, .state = SENDER_FAILED },
                   { .key = 6, .state = SENDER_SENDING } },
        .items_count = 2,
    };
    struct buf message = { 0 };

    sender_status_encode(&message, &status);

    assert_true(str_eq(buf_view(&message),
                       STR(FLAG_READY CLOCK_261 NAME_XY LARGE_KEY_FAILED KEY_6_SENDING)));
    buf_deinit(&message);
}

/* The message lists the larger key first. The absent key 7 differs from LARGE_KEY only in the
 * highest bit. */
static void decoded_status_finds_items_that_were_not_sorted(void **state)
{
    (void)state;
    const struct str message = STR(FLAG_READY CLOCK_261 NAME_XY LARGE_KEY_FAILED KEY_6_SENDING);
    struct sender_status status;

    assert_true(sender_status_decode(message, &status));

    assert_true(status.ready);
    assert_int_equal(status.clock, 261);
    assert_true(str_eq(status.name, STR("xy")));
    assert_int_equal(sender_status_find(&status, LARGE_KEY)->state, SENDER_FAILED);
    assert_int_equal(sender_status_find(&status, 6)->state, SENDER_SENDING);
    assert_null(sender_status_find(&status, 7));
}

/* Decodes every prefix of a valid header that is followed by zeros. An item has an 8-byte key and a
 * state byte. */
static void message_must_have_at_most_100_whole_items(void **state)
{
    (void)state;
    enum { ITEM_BYTES = 9 };
    const char zero_padded[1100] = FLAG_READY CLOCK_261 NAME_XY;
    const size_t header_bytes = STR(FLAG_READY CLOCK_261 NAME_XY).n;
    struct sender_status status;

    for (size_t length = 0; length < header_bytes; length++)
        assert_false(sender_status_decode(str_of(zero_padded, length), &status));

    for (size_t length = header_bytes; length < sizeof zero_padded; length++) {
        const size_t items_bytes = length - header_bytes;
        const bool is_valid = items_bytes % ITEM_BYTES == 0 && items_bytes <= 100 * ITEM_BYTES;
        assert_int_equal(sender_status_decode(str_of(zero_padded, length), &status), is_valid);
    }
}

static void unknown_flag_is_ignored(void **state)
{
    (void)state;
    struct sender_status status;

    assert_true(sender_status_decode(STR(FLAG_UNKNOWN CLOCK_261 NAME_XY), &status));
    assert_false(status.ready);
}

static void negative_clock_is_rejected(void **state)
{
    (void)state;
    struct sender_status status;

    assert_false(sender_status_decode(STR(FLAG_READY CLOCK_NEGATIVE NAME_XY), &status));

    /* A clock of 0 is valid. */
    assert_true(sender_status_decode(STR(FLAG_READY "\0\0\0\0\0\0\0\0" NAME_XY), &status));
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
        cmocka_unit_test(encoded_status_matches_the_format),
        cmocka_unit_test(decoded_status_finds_items_that_were_not_sorted),
        cmocka_unit_test(message_must_have_at_most_100_whole_items),
        cmocka_unit_test(unknown_flag_is_ignored),
        cmocka_unit_test(negative_clock_is_rejected),
        cmocka_unit_test(key_is_the_fnv_1a_hash),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
