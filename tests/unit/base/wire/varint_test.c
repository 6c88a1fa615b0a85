/* Tests varints, zigzag encoding and length-prefixed strings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/varint.h"

static void every_varint_size_round_trips(void **state)
{
    (void)state;
    for (unsigned shift = 0; shift < 64; shift++) {
        for (uint64_t below = 0; below <= 2; below++) {
            uint64_t v = ((uint64_t)1 << shift) + 1 - below, back;
            uint8_t raw[VARINT_BYTES_MAX];
            size_t n = uvarint_put(raw, v);
            assert_int_equal(n, uvarint_size(v));
            assert_int_equal(uvarint_read(str_of((const char *)raw, n), &back), n);
            assert_true(back == v);
            if (n > 1)
                assert_int_equal(uvarint_read(str_of((const char *)raw, n - 1), &back), 0);
            struct buf b = { 0 };
            int64_t sback;
            varint_write(&b, (int64_t)v);
            struct str rest = buf_view(&b);
            assert_true(varint_take(&rest, &sback));
            assert_true(sback == (int64_t)v);
            assert_int_equal(rest.n, 0);
            assert_false(varint_take(&rest, &sback));
            buf_deinit(&b);
        }
    }
}

static void varint_with_more_than_64_bits_is_rejected(void **state)
{
    (void)state;
    uint64_t v;
    assert_int_equal(uvarint_read(STR("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"), &v), 10);
    assert_true(v == UINT64_MAX);
    assert_int_equal(uvarint_read(STR("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02"), &v), 0);
    assert_int_equal(uvarint_read(STR("\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\x00"), &v), 0);
    assert_int_equal(uvarint_read(STR(""), &v), 0);
}

static void zigzag_encoding_keeps_small_numbers_small(void **state)
{
    (void)state;
    assert_int_equal(zigzag_encode(0), 0);
    assert_int_equal(zigzag_encode(-1), 1);
    assert_int_equal(zigzag_encode(1), 2);
    assert_true(zigzag_decode(UINT64_MAX) == INT64_MIN);
}

static void truncated_length_prefixed_string_is_not_consumed(void **state)
{
    (void)state;

    /* The strings "x" and "", then a length of 2 with only one byte of data. */
    struct str rest = STR("\x01x\x00\x02y"), text;
    uint64_t v;
    assert_true(uvarint_take_str(&rest, &text) && str_eq(text, STR("x")));
    assert_true(uvarint_take_str(&rest, &text) && text.n == 0);
    assert_true(!uvarint_take_str(&rest, &text) && rest.n == 2);
    rest = STR("\x80");
    assert_true(!uvarint_take_str(&rest, &text) && !uvarint_take(&rest, &v) && rest.n == 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_varint_size_round_trips),
        cmocka_unit_test(varint_with_more_than_64_bits_is_rejected),
        cmocka_unit_test(zigzag_encoding_keeps_small_numbers_small),
        cmocka_unit_test(truncated_length_prefixed_string_is_not_consumed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
