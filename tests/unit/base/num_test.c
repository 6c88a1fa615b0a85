/* Tests number parsing and formatting, which must be compatible with Go's strconv package. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/num.h"
#include "base/rng.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

static double double_of(uint64_t bits)
{
    double v;
    memcpy(&v, &bits, sizeof v);
    return v;
}

static uint64_t bits_of(double v)
{
    uint64_t bits;
    memcpy(&bits, &v, sizeof bits);
    return bits;
}

/* `fmt` and `precision` are those of Go's strconv.FormatFloat. -1 selects the shortest form. */
static void assert_float_format(double v, char fmt, int precision, const char *want)
{
    struct buf b = { 0 };
    num_write_f64(&b, v, fmt, precision);
    assert_string_equal(b.p, want);
    buf_deinit(&b);
}

static void shortest_float_format_matches_go(void **state)
{
    (void)state;
    static const struct {
        double v;
        const char *g, *e, *f;
    } cases[] = {
        { 0, "0", "0e+00", "0" },
        { -0.0, "-0", "-0e+00", "-0" },
        { 1, "1", "1e+00", "1" },
        { 100000, "100000", "1e+05", "100000" },
        { 1e6, "1e+06", "1e+06", "1000000" },
        { 123456.5, "123456.5", "1.234565e+05", "123456.5" },
        { 123456789, "1.23456789e+08", "1.23456789e+08", "123456789" },
        { 0.0001, "0.0001", "1e-04", "0.0001" },
        { 0.00001, "1e-05", "1e-05", "0.00001" },
        { 0.1 + 0.2, "0.30000000000000004", "3.0000000000000004e-01", "0.30000000000000004" },
        { 1e23, "1e+23", "1e+23", "100000000000000000000000" },
        { 5e-324, "5e-324", "5e-324", NULL },
        { 2.2250738585072014e-308, "2.2250738585072014e-308", "2.2250738585072014e-308", NULL },
        { 1.7976931348623157e308, "1.7976931348623157e+308", "1.7976931348623157e+308", NULL },
        { 9007199254740992, "9.007199254740992e+15", "9.007199254740992e+15", "9007199254740992" },
        { 0x1p-44, "5.684341886080802e-14", "5.684341886080802e-14",
          NULL }, /* a power of two: uneven interval */
        { (double)NAN, "NaN", "NaN", "NaN" },
        { HUGE_VAL, "+Inf", "+Inf", "+Inf" },
        { -HUGE_VAL, "-Inf", "-Inf", "-Inf" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_float_format(cases[i].v, 'g', /*precision=*/-1, cases[i].g);
        assert_float_format(cases[i].v, 'e', /*precision=*/-1, cases[i].e);
        if (cases[i].f)
            assert_float_format(cases[i].v, 'f', /*precision=*/-1, cases[i].f);
        char out[NUM_F64_MAX];
        size_t n = num_format_f64(out, cases[i].v);
        assert_true(str_eq(str_of(out, n), str_c(cases[i].g)));
    }
    assert_float_format(1e-7, 'G', /*precision=*/-1, "1E-07");
}

static void float_format_with_precision_rounds_half_to_even(void **state)
{
    (void)state;
    assert_float_format(2.5, 'f', /*precision=*/0, "2");
    assert_float_format(3.5, 'f', /*precision=*/0, "4");
    assert_float_format(1234.5678, 'f', /*precision=*/2, "1234.57");
    assert_float_format(1234.5678, 'e', /*precision=*/3, "1.235e+03");
    assert_float_format(1234.5678, 'g', /*precision=*/3, "1.23e+03");
    assert_float_format(0.1, 'f', /*precision=*/20, "0.10000000000000000555");
    assert_float_format(100000, 'g', /*precision=*/3, "1e+05");
}

static void json_float_notation_matches_go(void **state)
{
    (void)state;
    static const struct {
        double v;
        const char *want;
    } cases[] = {
        { 0, "0" },         { 1e20, "100000000000000000000" },
        { 1e21, "1e+21" },  { 1e-6, "0.000001" },
        { 1e-7, "1e-7" },   { -1.5e-9, "-1.5e-9" },
        { 1e-10, "1e-10" }, { 1e-100, "1e-100" },
        { -0.0, "-0" },     { 3.14, "3.14" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        num_write_json_f64(&b, cases[i].v);
        assert_string_equal(b.p, cases[i].want);
        buf_deinit(&b);
    }
}

static void plain_float_format_has_no_exponent_in_mid_range(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 12);
    static const double edges[] = { 0,    -0.0,     1,          -1,   0.1,  1e-6,   9.99e-7,
                                    1e15, 1e15 - 1, 1e15 + 0.5, 1e20, 1e21, 5e-324, 123456.5 };
    for (size_t i = 0; i < 40000; i++) {
        double v = i < ARRAY_LEN(edges) ? edges[i] : double_of(rng_u64(&rng));
        if (i >= ARRAY_LEN(edges) && i % 2)
            v = (double)(int64_t)rng_below(&rng, 1000000000) / 1000; /* A typical sample value. */
        char text[NUM_PLAIN_MAX];
        struct buf b = { 0 };
        bool plain = v == 0 || (fabs(v) >= 1e-6 && fabs(v) < 1e21);
        num_write_f64(&b, v, plain ? 'f' : 'e', /*precision=*/-1);
        assert_true(str_eq(str_of(text, (size_t)(num_put_plain(text, v) - text)), buf_view(&b)));
        buf_deinit(&b);
    }
}

/* num_put_prefixed() must write the same text as a loop that appends each prefix and calls
 * num_put_plain(). The values of a round cross a power of ten in equal steps, so their length
 * changes. About one in 16 is replaced by a special value from `odd`. */
static void batch_float_formatting_matches_formatting_each_value(void **state)
{
    (void)state;
    static const double odd[] = { 0,    -0.0, -7,     -0.25,   0.5, 1e-6, 9e-7,     1e15,
                                  1e20, 1e21, 0x1p52, -0x1p52, 1e8, NAN,  INFINITY, -INFINITY };
    static const double steps[] = { 1, 1, -1, 3, 1000, 0.5, 0.001, 1e-9 };
    enum { N = 50 };
    struct rng rng;
    rng_seed(&rng, 13);
    for (int round = 0; round < 3000; round++) {
        struct num_prefix leads[N];
        struct buf want = { 0 };
        double v[N], step = steps[rng_below(&rng, ARRAY_LEN(steps))],
                     at = pow(10, (double)rng_below(&rng, 22)) - 20 * step;
        uint8_t lead_bytes = (uint8_t)(14 + rng_below(&rng, 4));
        for (size_t i = 0; i < N; i++, at += step) {
            char text[NUM_PLAIN_MAX];
            v[i] = rng_below(&rng, 16) ? at : odd[rng_below(&rng, ARRAY_LEN(odd))];
            memset(leads[i].p, 'a' + (int)(i % 26), sizeof leads->p);
            leads[i].n =
                rng_below(&rng, 16) ? lead_bytes : (uint8_t)rng_below(&rng, sizeof leads->p + 1);
            buf_append(&want, leads[i].p, leads[i].n);
            buf_append(&want, text, (size_t)(num_put_plain(text, v[i]) - text));
        }
        char got[N * NUM_PREFIXED_MAX];
        assert_true(str_eq(str_of(got, (size_t)(num_put_prefixed(got, leads, v, N) - got)),
                           buf_view(&want)));
        buf_deinit(&want);
    }
}

/* The text parses back to the same bits, and no shorter text does. */
static void shortest_float_format_round_trips_and_is_minimal(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 11);
    for (int i = 0; i < 40000; i++) {
        uint64_t bits = rng_u64(&rng);
        if (i % 4 == 0)
            bits >>= 12 + rng_below(&rng, 50); /* subnormals */
        double v = fabs(double_of(bits)), back;
        if (isnan(v) || isinf(v))
            continue;
        struct buf b = { 0 };
        num_write_f64(&b, v, 'e', /*precision=*/-1);
        assert_true(num_parse_f64(buf_view(&b), &back, /*range=*/NULL));
        assert_true(bits_of(back) == bits_of(v));

        /* The text is "d.ddde+XX", with mark - 2 decimals. One fewer must give another value. */
        size_t mark = str_find_byte(buf_view(&b), 'e');
        if (mark > 1) {
            char shorter[40];
            snprintf(shorter, sizeof shorter, "%.*e", (int)mark - 3, v);
            assert_true(num_parse_f64(str_c(shorter), &back, /*range=*/NULL));
            assert_true(bits_of(back) != bits_of(v));
        }
        buf_deinit(&b);
    }
}

static void floats_parse_to_the_nearest_double(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint64_t bits;
    } cases[] = {
        { "0", 0 },
        { "-0", 0x8000000000000000 },
        { "1", 0x3ff0000000000000 },
        { "+.5", 0x3fe0000000000000 },
        { "5.", 0x4014000000000000 },
        { "1e23", 0x44b52d02c7e14af6 },
        { "9007199254740993", 0x4340000000000000 }, /* half-way, to even */
        { "9007199254740993.00000000000000000000000000000000000001",
          0x4340000000000001 }, /* just above */
        { "2.2250738585072011e-308", 0x000fffffffffffff },
        { "2.4703282292062327208e-324", 0 },
        { "2.4703282292062328e-324", 1 },
        { "1.7976931348623158e308", 0x7fefffffffffffff },
        { "0.0000000000000000000000000000000000000000000000000000001e55", 0x3ff0000000000000 },
        { "10000000000000000000000000000000000000000e-40", 0x3ff0000000000000 },
        { "0e999999999999999999999", 0 },
        { "1e-99999999999", 0 },
        { "0x1p-2", 0x3fd0000000000000 },
        { "-0X1.8P1", 0xc008000000000000 },
        { "0x1.fffffffffffff8p0", 0x4000000000000000 },
        { "0x1p-1074", 1 },
        { "0x1p-1075", 0 },
        { "0x1.8p-1075", 1 },
        { "0x1.000000000000001p-1075", 1 }, /* rounded twice, it would be 0 */
        { "inf", 0x7ff0000000000000 },
        { "-Infinity", 0xfff0000000000000 },
        { "nAn", 0x7ff8000000000001 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        double v = 42;
        bool range = true;
        assert_true(num_parse_f64(str_c(cases[i].text), &v, &range));
        assert_true(bits_of(v) == cases[i].bits);
        assert_false(range);
    }
}

static void malformed_floats_are_rejected(void **state)
{
    (void)state;
    static const char *const texts[] = { "",      "+",    ".",     "e5",   "1e",  "1e+",
                                         "1.2.3", " 1",   "1 ",    "1_0",  "0x1", "0xp1",
                                         "0x1p",  "+nan", "infin", "1e5x", "--1", "0x1.2.3p1" };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        double v = 42;
        bool range;
        assert_false(num_parse_f64(str_c(texts[i]), &v, &range));
        assert_false(range);
        assert_true(v > 41 && v < 43);
    }
}

static void float_overflow_returns_infinity_and_range_error(void **state)
{
    (void)state;
    static const char *const texts[] = { "1e309", "-1e309", "1.7976931348623159e308", "0x1p1024",
                                         "1e99999999999" };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        double v = 0;
        bool range;
        assert_false(num_parse_f64(str_c(texts[i]), &v, &range));
        assert_true(range);
        assert_true(isinf(v));
        assert_int_equal(v < 0, texts[i][0] == '-');
    }
}

static void integers_parse_in_full_range_and_not_beyond(void **state)
{
    (void)state;
    int64_t i;
    uint64_t u;
    assert_true(num_parse_i64(STR("-9223372036854775808"), 10, &i));
    assert_true(i == INT64_MIN);
    assert_true(num_parse_i64(STR("+9223372036854775807"), 10, &i));
    assert_true(i == INT64_MAX);
    assert_false(num_parse_i64(STR("9223372036854775808"), 10, &i));
    assert_false(num_parse_i64(STR("-9223372036854775809"), 10, &i));
    assert_true(num_parse_u64(STR("18446744073709551615"), 10, &u));
    assert_true(u == UINT64_MAX);
    assert_false(num_parse_u64(STR("18446744073709551616"), 10, &u));
    assert_true(num_parse_u64(STR("ff"), 16, &u));
    assert_int_equal(u, 255);
    const char *const bad[] = { "", "-", "+", "1a", " 1", "1 ", "--1", "1_0", "0x10" };
    for (size_t k = 0; k < ARRAY_LEN(bad); k++)
        assert_false(num_parse_i64(str_c(bad[k]), 10, &i));
    assert_false(num_parse_u64(STR("+1"), 10, &u));
}

static void integer_parser_with_base_zero_reads_go_literals(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t want;
    } good[] = { { "0x_1F", 31 }, { "0b101", 5 },    { "0o17", 15 },   { "017", 15 },
                 { "0_10", 8 },   { "1_000", 1000 }, { "-0X10", -16 }, { "0", 0 } };
    int64_t v;
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        assert_true(num_parse_i64(str_c(good[i].text), /*base=*/0, &v));
        assert_int_equal(v, good[i].want);
    }
    const char *const bad[] = { "_1", "1_", "1__0", "0x", "0x_", "08", "0b2", "0_" };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(num_parse_i64(str_c(bad[i]), /*base=*/0, &v));
}

static void booleans_parse_as_in_strconv(void **state)
{
    (void)state;
    const char *const yes[] = { "1", "t", "T", "true", "True", "TRUE" }, *const no[] = {
        "0", "f", "F", "false", "False", "FALSE"
    };
    bool v;
    for (size_t i = 0; i < ARRAY_LEN(yes); i++) {
        assert_true(num_parse_bool(str_c(yes[i]), &v) && v);
        assert_true(num_parse_bool(str_c(no[i]), &v) && !v);
    }
    const char *const bad[] = { "", "yes", "tRUE", "10", "true " };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(num_parse_bool(str_c(bad[i]), &v));
}

/* Checks that the text of v is the closest among the shortest texts that parse back to v. */
static void check_shortest(double v)
{
    struct buf b = { 0 };
    char nearest[40];
    num_write_f64(&b, v, 'e', /*precision=*/-1);
    assert_true(strtod(b.p, NULL) == v);
    const int mark = (int)str_find_byte(buf_view(&b), 'e'), decimals = mark > 1 ? mark - 2 : 0;
    snprintf(nearest, sizeof nearest, "%.*e", decimals, v);
    if (strtod(nearest, NULL) == v)
        assert_string_equal(b.p, nearest);
    snprintf(nearest, sizeof nearest, "%.*e", decimals ? decimals - 1 : 0, v);
    assert_true(decimals == 0 || strtod(nearest, NULL) != v);
    buf_deinit(&b);
}

static void shortest_float_format_is_correct_near_powers_of_two(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 14);

    /* Every normal power of two and its two neighbors. */
    for (uint64_t exponent = 1; exponent < 2047; exponent++)
        for (uint64_t bits = (exponent << 52) - 1; bits <= (exponent << 52) + 1; bits++)
            check_shortest(double_of(bits));

    /* The smallest subnormal numbers. */
    for (uint64_t bits = 1; bits < 100; bits++)
        check_shortest(double_of(bits));

    /* Random 53-bit integers, scaled by 2^-4 to 2^11. */
    for (int i = 0; i < 5000; i++)
        check_shortest(ldexp((double)(rng_u64(&rng) >> 11), (int)rng_below(&rng, 16) - 4));
}

static void integers_of_every_length_match_printf(void **state)
{
    (void)state;
    for (uint64_t power = 1, i = 0; i < 20; i++, power *= 10)
        for (uint64_t v = power - 1; v <= power + 1; v++) {
            char got[20], want[24];
            snprintf(want, sizeof want, "%llu", (unsigned long long)v);
            assert_true(str_eq(str_of(got, (size_t)(num_put_u64(got, v) - got)), str_c(want)));
        }
}

static void number_upper_case_and_uncommon_bases_match_go(void **state)
{
    (void)state;
    int64_t v;
    bool flag = true;
    assert_float_format(1234.5, 'E', /*precision=*/1, "1.2E+03");
    assert_float_format(1234.5, 'G', /*precision=*/2, "1.2E+03");
    assert_float_format(1234.5, 'E', /*precision=*/-1, "1.2345E+03");
    assert_float_format(1e100, 'g', /*precision=*/-1, "1e+100");
    assert_float_format(0.5, 'f', /*precision=*/-1, "0.5");
    assert_true(num_parse_i64(STR("zZ"), 36, &v) && v == 35 * 36 + 35);
    assert_true(num_parse_i64(STR("00"), /*base=*/0, &v) && v == 0);
    assert_true(num_parse_i64(str_of("0x", 1), /*base=*/0, &v) && v == 0);
    assert_true(num_parse_i64(STR("0B_1_1"), /*base=*/0, &v) && v == 3);
    assert_true(num_parse_i64(STR("0x1"), /*base=*/0, &v) && v == 1);
    assert_false(num_parse_i64(STR("0o8"), /*base=*/0, &v) || num_parse_i64(STR("1!"), 36, &v) ||
                 num_parse_i64(STR("1a"), /*base=*/0, &v));
    assert_false(num_parse_u64(STR("184467440737095516150"), 10, &(uint64_t){ 0 }) ||
                 num_parse_bool(STR("2"), &flag));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shortest_float_format_matches_go),
        cmocka_unit_test(float_format_with_precision_rounds_half_to_even),
        cmocka_unit_test(json_float_notation_matches_go),
        cmocka_unit_test(plain_float_format_has_no_exponent_in_mid_range),
        cmocka_unit_test(batch_float_formatting_matches_formatting_each_value),
        cmocka_unit_test(shortest_float_format_round_trips_and_is_minimal),
        cmocka_unit_test(floats_parse_to_the_nearest_double),
        cmocka_unit_test(malformed_floats_are_rejected),
        cmocka_unit_test(float_overflow_returns_infinity_and_range_error),
        cmocka_unit_test(integers_parse_in_full_range_and_not_beyond),
        cmocka_unit_test(integer_parser_with_base_zero_reads_go_literals),
        cmocka_unit_test(booleans_parse_as_in_strconv),
        cmocka_unit_test(shortest_float_format_is_correct_near_powers_of_two),
        cmocka_unit_test(integers_of_every_length_match_printf),
        cmocka_unit_test(number_upper_case_and_uncommon_bases_match_go),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
