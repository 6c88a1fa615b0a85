/* Tests that durations are parsed and formatted as by Go's time package, to the nanosecond and at
 * the limits of their range. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/go_duration.h"
#include "base/mem.h"

#define SECOND INT64_C(1000000000)

/* Parses a copy of the text without a NUL, so that the sanitizer detects a read past its end.
 * long_units allows days and weeks. */
static enum go_duration_fault parse_unterminated(const char *text, bool long_units, int64_t *ns)
{
    struct str unit;
    char *exact = mem_dup(text, strlen(text));
    enum go_duration_fault fault =
        go_duration_read(str_of(exact, strlen(text)), long_units, ns, &unit);
    mem_free(exact);
    return fault;
}

static void formatted_go_duration_round_trips(void **state)
{
    static const struct {
        int64_t ns;
        const char *text;
    } cases[] = {
        { 0, "0s" },
        { 1, "1ns" },
        { -999, "-999ns" },
        { 1000, "1µs" },
        { 999999, "999.999µs" },
        { 1000000, "1ms" },
        { SECOND - 1, "999.999999ms" },
        { SECOND, "1s" },
        { 60 * SECOND - 1, "59.999999999s" },
        { 60 * SECOND + 1, "1m0.000000001s" },
        { 3599 * SECOND, "59m59s" },
        { 3600 * SECOND, "1h0m0s" },
        { INT64_MAX, "2562047h47m16.854775807s" },
        { INT64_MIN, "-2562047h47m16.854775808s" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        int64_t ns = 7;
        go_duration_write(&b, cases[i].ns);
        assert_string_equal(b.p, cases[i].text);
        assert_int_equal(parse_unterminated(b.p, /*long_units=*/false, &ns), GO_DURATION_OK);
        assert_true(ns == cases[i].ns);
        buf_deinit(&b);
    }
}

static void all_duration_units_parse_and_fractions_are_truncated(void **state)
{
    static const struct {
        const char *text;
        int64_t ns;
    } cases[] = {
        { "-0", 0 },
        { "+1us", 1000 },
        { "1\u03BCs", 1000 },
        { "1.s.5s", 3 * SECOND / 2 },
        { ".1s", SECOND / 10 },
        { "1.9ns", 1 },
        { "1d", 86400 * SECOND },
        { "1w", 604800 * SECOND },
        { "0.25000000000000000000000001h", 900 * SECOND },
        { "0.9223372036854775808s", 922337203 },
        { "0.9223372036854775809s", 922337203 },
        { "-9223372036854775808ns", INT64_MIN },
        { "9223372036s", 9223372036 * SECOND },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int64_t ns = 7;
        assert_int_equal(parse_unterminated(cases[i].text, /*long_units=*/true, &ns),
                         GO_DURATION_OK);
        assert_true(ns == cases[i].ns);
    }
}

static void duration_parse_errors_have_distinct_causes(void **state)
{
    static const char *const invalid[] = {
        "",
        "+",
        "-",
        "s",
        ".s",
        "1s.",
        /* These exceed the range of int64_t nanoseconds. */
        "9223372036854775808ns",
        "-9223372036854775809x",
        "99999999999999999999ns",
        "18446744074s",
        "-9223372036.9s",
        "-9223372036854775808ns1ns",
    };
    struct str unit;
    int64_t ns;
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_int_equal(parse_unterminated(invalid[i], /*long_units=*/true, &ns),
                         GO_DURATION_INVALID);
    assert_int_equal(parse_unterminated("1s2", /*long_units=*/true, &ns), GO_DURATION_NO_UNIT);
    assert_int_equal(go_duration_read(STR("1h2d3s"), /*long_units=*/false, &ns, &unit),
                     GO_DURATION_UNKNOWN_UNIT);
    assert_true(str_eq(unit, STR("d")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(formatted_go_duration_round_trips),
        cmocka_unit_test(all_duration_units_parse_and_fractions_are_truncated),
        cmocka_unit_test(duration_parse_errors_have_distinct_causes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
