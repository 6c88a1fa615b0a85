/* Tests the growable buffer: appending, the size limit and capacity growth. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/rng.h"

static void buffer_content_is_always_nul_terminated(void **state)
{
    (void)state;
    struct buf b = { 0 };
    for (size_t i = 0; i < 3000; i++) {
        buf_byte(&b, 'x');
        assert_int_equal(b.n, i + 1);
        assert_int_equal(b.p[b.n], 0);
        assert_true(b.capacity > b.n);
    }
    buf_reserve(&b, 10000);
    assert_int_equal(b.p[b.n], 0);
    buf_truncate(&b, 5);
    assert_string_equal(b.p, "xxxxx");
    buf_reset(&b);
    assert_string_equal(b.p, "");
    buf_deinit(&b);
}

static void buffer_limit_is_exact_and_overflow_persists(void **state)
{
    (void)state;
    struct buf b = { .limit_bytes = 8 };
    buf_c(&b, "12345678");
    assert_false(b.overflow);
    buf_byte(&b, '9');
    assert_true(b.overflow);
    assert_int_equal(b.n, 8);

    /* Truncation does not clear the overflow, so appends are still dropped. */
    buf_truncate(&b, 0);
    buf_c(&b, "a");
    assert_int_equal(b.n, 0);

    /* A reset clears the overflow and keeps the limit. */
    buf_reset(&b);
    buf_c(&b, "a");
    assert_string_equal(b.p, "a");
    assert_int_equal(b.limit_bytes, 8);
    buf_deinit(&b);
}

static void buffer_append_over_the_limit_is_dropped_entirely(void **state)
{
    (void)state;
    struct buf b = { .limit_bytes = 4 };
    buf_c(&b, "ab");
    buf_printf(&b, "%s", "long text");
    assert_true(b.overflow);
    assert_int_equal(b.n, 2);
    buf_deinit(&b);
}

static void buffer_printf_handles_output_of_any_length(void **state)
{
    (void)state;
    struct buf b = { 0 };
    buf_printf(&b, "%0300d|%s", 7, "end");
    assert_int_equal(b.n, 304);
    assert_string_equal(b.p + 299, "7|end");
    buf_deinit(&b);
}

static void buffer_integers_print_in_full_range(void **state)
{
    (void)state;
    struct buf b = { 0 };
    buf_i64(&b, INT64_MIN);
    buf_byte(&b, ' ');
    buf_u64(&b, UINT64_MAX);
    buf_byte(&b, ' ');
    buf_i64(&b, 0);
    assert_string_equal(b.p, "-9223372036854775808 18446744073709551615 0");
    buf_deinit(&b);
}

static void buffer_fixed_width_integers_have_their_byte_order(void **state)
{
    (void)state;
    struct buf b = { 0 };
    buf_be16(&b, 0x0102);
    buf_be32(&b, 0x03040506);
    buf_be64(&b, 0x0708090a0b0c0d0eull);
    buf_le32(&b, 0x04030201);
    buf_le64(&b, 0x0807060504030201ull);
    const char want[] = "\1\2\3\4\5\6\7\x8\x9\xa\xb\xc\xd\xe\1\2\3\4\1\2\3\4\5\6\7\x8";
    assert_int_equal(b.n, sizeof want - 1);
    assert_memory_equal(b.p, want, b.n);
    assert_int_equal(get_be16(b.p), 0x0102);
    assert_int_equal(get_be32(b.p + 2), 0x03040506);
    assert_true(get_be64(b.p + 6) == 0x0708090a0b0c0d0eull);
    assert_int_equal(get_le32(b.p + 14), 0x04030201);
    assert_true(get_le64(b.p + 18) == 0x0807060504030201ull);
    buf_deinit(&b);
}

static void erasing_the_front_of_a_buffer_keeps_the_rest(void **state)
{
    (void)state;
    struct buf b = { 0 };
    buf_erase_front(&b, 0);
    buf_c(&b, "abcdef");
    buf_erase_front(&b, 4);
    assert_string_equal(b.p, "ef");
    buf_erase_front(&b, 2);
    assert_int_equal(b.n, 0);
    buf_deinit(&b);
}

static void detaching_contents_leaves_an_empty_buffer(void **state)
{
    (void)state;
    struct buf b = { .limit_bytes = 100 };
    size_t n;
    char *p = buf_take(&b, &n);
    assert_non_null(p);
    assert_int_equal(n, 0);
    mem_free(p);
    buf_c(&b, "abc");
    p = buf_take(&b, &n);
    assert_int_equal(n, 3);
    assert_string_equal(p, "abc");
    assert_null(b.p);
    assert_int_equal(b.limit_bytes, 100);
    mem_free(p);
}

static void buffer_over_caller_array_overflows_without_growing(void **state)
{
    (void)state;
    char text[8];
    struct buf b = { .p = text, .capacity = sizeof text, .limit_bytes = sizeof text - 1 };
    for (int i = 0; i < 20; i++)
        buf_byte(&b, (char)('a' + i));
    assert_ptr_equal(b.p, text);
    assert_string_equal(text, "abcdefg");
    assert_true(b.overflow);
}

/* mem_grow() takes the current and the needed capacity, and returns the new one, which is at least
 * 8. */
static void buffer_growth_at_least_doubles(void **state)
{
    (void)state;
    assert_int_equal(mem_grow(0, 1), 8);
    assert_int_equal(mem_grow(8, 8), 8);
    assert_int_equal(mem_grow(8, 9), 16);
    assert_int_equal(mem_grow(8, 100), 100);
    assert_true(mem_grow(SIZE_MAX / 2 + 1, SIZE_MAX) == SIZE_MAX);
}

/* Applies random operations to a buffer and to the plain array `want`, and compares them after
 * each. Three of four rounds have a size limit. Lengths are below 6 or around 256. */
static void buffer_random_appends_match_a_reference_array(void **state)
{
    (void)state;
    char piece[300], want[2000];
    struct rng rng;
    rng_seed(&rng, 1);
    for (int round = 0; round < 400; round++) {
        struct buf b = { .limit_bytes =
                             round % 4 ? 1 + (size_t)rng_below(&rng, round % 2 ? 80 : 900) : 0 };
        size_t n = 0;
        bool overflow = false;
        while (n + sizeof piece < sizeof want && rng_below(&rng, 40)) {
            const uint64_t how = rng_below(&rng, 6);
            size_t more = how == 0 ? 1
                                   : (size_t)(rng_below(&rng, 8) ? rng_below(&rng, 6)
                                                                 : 254 + rng_below(&rng, 4));
            memset(piece, 'a' + (int)(n % 26), sizeof piece);
            if (how == 0)
                buf_byte(&b, piece[0]);
            else if (how == 1)
                buf_fill(&b, piece[0], more);
            else if (how == 2)
                buf_printf(&b, "%.*s", (int)more, piece);
            else if (how == 3)
                buf_reserve(&b, more);
            else
                buf_append(&b, piece, more);

            /* Operation 3 only reserves space. The others append, until one exceeds the limit. */
            assert_true(how != 3 || b.capacity > b.n + more);
            overflow |= how != 3 && b.limit_bytes && n + more > b.limit_bytes;
            memcpy(want + n, piece, more);
            n += how == 3 || overflow ? 0 : more;
            want[n] = 0;
            assert_true(b.n == n && b.overflow == overflow);
            assert_string_equal(buf_view(&b).p, want);
        }
        buf_deinit(&b);
    }
}

static void buffer_capacity_grows_only_when_needed(void **state)
{
    (void)state;
    struct buf b = { 0 };
    buf_fill(&b, 'x', 0);
    buf_append(&b, NULL, 0);
    buf_c(&b, NULL);
    assert_null(b.p);

    /* The capacity includes one byte for the NUL. */
    buf_reserve(&b, 100);
    assert_int_equal(b.capacity, 101);
    buf_fill(&b, 'x', 100);
    assert_int_equal(b.capacity, 101);
    buf_fill(&b, 'x', 200);
    assert_int_equal(b.capacity, 301);
    buf_deinit(&b);

    /* A small buffer starts at 28 bytes and doubles when the NUL no longer fits. */
    buf_byte(&b, 'x');
    for (size_t capacity = 28; capacity < 200; capacity *= 2) {
        assert_int_equal(b.capacity, capacity);
        buf_fill(&b, 'x', capacity - b.n);
    }
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(buffer_content_is_always_nul_terminated),
        cmocka_unit_test(buffer_limit_is_exact_and_overflow_persists),
        cmocka_unit_test(buffer_append_over_the_limit_is_dropped_entirely),
        cmocka_unit_test(buffer_printf_handles_output_of_any_length),
        cmocka_unit_test(buffer_integers_print_in_full_range),
        cmocka_unit_test(buffer_fixed_width_integers_have_their_byte_order),
        cmocka_unit_test(erasing_the_front_of_a_buffer_keeps_the_rest),
        cmocka_unit_test(detaching_contents_leaves_an_empty_buffer),
        cmocka_unit_test(buffer_over_caller_array_overflows_without_growing),
        cmocka_unit_test(buffer_growth_at_least_doubles),
        cmocka_unit_test(buffer_random_appends_match_a_reference_array),
        cmocka_unit_test(buffer_capacity_grows_only_when_needed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
