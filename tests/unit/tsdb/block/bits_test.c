/* Tests the exact bits of variable-width fields at both limits of each width class. */
#include "tsdb/block/chunkenc/bits_int.h"

#include "unit/tsdb/block/fixture.h"

/* Checks the written bits. An extra one bit marks their end. */
static struct bit_reader expect_written(struct bit_writer *x, const char *bits)
{
    const struct str wanted = bits_of(text_of("%s 1", bits).p);
    bit_writer_put(x, 1, 1);
    assert_bytes(str_of((const char *)x->p, (x->bits + 7) / 8), wanted);
    mem_free(x->p);
    return (struct bit_reader){ .p = (const uint8_t *)wanted.p, .bytes = wanted.n };
}

static const struct {
    const char *prefix;
    unsigned width;
} classes[] = {
    { "0", 0 },       { "10", 3 },       { "110", 6 },       { "1110", 9 },      { "11110", 12 },
    { "111110", 18 }, { "1111110", 25 }, { "11111110", 56 }, { "11111111", 64 },
};

static const char *in_class(size_t k, int64_t v)
{
    return text_of("%s int%u(%lld)", classes[k].prefix, classes[k].width, (long long)v).p;
}

static void expect_signed(int64_t v, size_t k)
{
    struct bit_writer x = { 0 };
    bit_writer_varbit_int(&x, v);
    struct bit_reader r = expect_written(&x, in_class(k, v));
    assert_int_equal(bit_reader_varbit_int(&r), v);
}

static void expect_unsigned(uint64_t v, size_t k)
{
    struct bit_writer x = { 0 };
    bit_writer_varbit_uint(&x, v);
    struct bit_reader r = expect_written(&x, in_class(k, (int64_t)v));
    assert_int_equal(bit_reader_varbit_uint(&r), v);
}

/* The second argument is the expected index into classes[], from 0 (no bits) to 8 (64 bits). The
 * loop tests the last value that fits each class and the first one that does not. */
static void chunk_varbit_integer_uses_smallest_width(void **state)
{
    (void)state;
    expect_signed(0, 0);
    expect_signed(1, 1);
    expect_signed(INT64_MIN, 8);
    expect_unsigned(0, 0);
    expect_unsigned(1, 1);
    expect_unsigned(UINT64_MAX, 8);
    for (size_t k = 1; k < 8; k++) {
        const int64_t half = INT64_C(1) << (classes[k].width - 1);
        expect_signed(half, k);
        expect_signed(half + 1, k + 1);
        expect_signed(1 - half, k);
        expect_signed(-half, k + 1);
        expect_unsigned(2 * (uint64_t)half - 1, k);
        expect_unsigned(2 * (uint64_t)half, k + 1);
    }
}

/* `change` is the XOR with the previous value. "0" means unchanged, and "10" reuses the window.
 * "11" starts a new window with the number of leading zeros (at most 31) and its width (0 means
 * 64). */
static void xor_encoding_reuses_bit_window_while_changes_fit(void **state)
{
    (void)state;
    static const struct {
        uint64_t change;
        const char *bits;
    } steps[] = {
        { 0, "0" },
        { 0x00f0000000000000, "11 int5(8) int6(4) 1111" },
        { 0x0090000000000000, "10 1001" },
        { 0x0020000000000000, "10 0010" },
        { 0x0110000000000000, "11 int5(7) int6(5) 10001" },
        { 0x0008000000000000, "11 int5(12) int6(1) 1" },
        { 0x0000000080000000, "11 int5(31) int6(2) 01" },
        { 0x0000000000000001, "11 int5(31) int6(33) int33(1)" },
        { 0x8000000000000001, "11 int5(0) int6(0) 1 int63(1)" },
        { 0x0000000000000002, "10 int64(2)" },
    };
    struct xor_column out = { .lead = XOR_NO_WINDOW }, in = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        struct bit_writer x = { 0 };
        const uint64_t v = out.v ^ steps[i].change;
        xor_column_write(&out, &x, v);
        struct bit_reader r = expect_written(&x, steps[i].bits);
        xor_column_read(&in, &r);
        assert_true(in.v == v && bit_reader_take(&r, 1) == 1 && !r.bad);
    }
}

/* Two leading zeros and a width of 63 exceed the 64 bits of a value. */
static void invalid_xor_bit_window_fails_and_changes_nothing(void **state)
{
    (void)state;
    const struct str bytes = bits_of("11 int5(2) int6(63) int64(-1) int64(-1)");
    struct bit_reader r = { .p = (const uint8_t *)bytes.p, .bytes = bytes.n };
    struct xor_column c = { 5, 1, 2 };
    xor_column_read(&c, &r);
    assert_true(r.bad && c.v == 5 && c.lead == 1 && c.trail == 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(chunk_varbit_integer_uses_smallest_width),
        FIXTURE_TEST(xor_encoding_reuses_bit_window_while_changes_fit),
        FIXTURE_TEST(invalid_xor_bit_window_fails_and_changes_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
