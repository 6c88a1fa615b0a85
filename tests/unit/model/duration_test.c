/* Tests parsing, formatting and errors of Prometheus and Go durations. The Go cases were compared
 * with Go's time package. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/duration.h"

static void prometheus_duration_round_trips(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t ms;
        const char *printed;
    } cases[] = {
        { .text = "0", .ms = 0, .printed = "0s" },
        { .text = "90s", .ms = 90000, .printed = "1m30s" },
        { .text = "8d", .ms = 691200000, .printed = "8d" },
        { .text = "14d", .ms = 1209600000, .printed = "2w" },
        { .text = "1y1d", .ms = 31622400000, .printed = "366d" },
        { .text = "1w1d1h1m1s1ms", .ms = 694861001, .printed = "8d1h1m1s1ms" },
        { .text = "292y", .ms = INT64_C(9208512000000), .printed = "292y" },
        { .text = "9223372036854ms", .ms = DURATION_MS_MAX, .printed = "106751d23h47m16s854ms" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 };
        int64_t ms = -1;
        assert_true(duration_parse(str_c(cases[i].text), &ms, &err));
        assert_int_equal(ms, cases[i].ms);
        struct buf b = { 0 };
        duration_write(&b, ms);
        assert_string_equal(b.p, cases[i].printed);
        buf_deinit(&b);
    }
}

static void prometheus_duration_error_quotes_input(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "", "empty duration string" },
        { "5", "not a valid duration string: \"5\"" },
        { "1s1m", "not a valid duration string: \"1s1m\"" },
        { "1h1h", "not a valid duration string: \"1h1h\"" },
        { "-1m", "not a valid duration string: \"-1m\"" },
        { "99999999999999999999s", "not a valid duration string: \"99999999999999999999s\"" },
        { "1.5h", "unknown unit \".\" in duration \"1.5h\"" },
        { "1M", "unknown unit \"M\" in duration \"1M\"" },
        { "293y", "duration out of range" },
        { "9223372036855ms", "duration out of range" },
        { "292y200d", "duration out of range" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 };
        int64_t ms = 7;
        assert_false(duration_parse(str_c(cases[i][0]), &ms, &err));
        assert_string_equal(err.text, cases[i][1]);
        assert_int_equal(err.code, ERR_INVALID);
        assert_int_equal(ms, 7);
    }
}

static void signed_duration_accepts_minus_sign(void **state)
{
    (void)state;
    struct err err = { 0 };
    int64_t ms;
    assert_true(duration_parse_signed(STR("-1m30s"), &ms, &err));
    assert_int_equal(ms, -90000);
    struct buf b = { 0 };
    duration_write(&b, ms);
    assert_string_equal(b.p, "-1m30s");
    buf_deinit(&b);
}

static void go_duration_round_trips(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t ns;
        const char *printed;
    } cases[] = {
        { .text = "0", .ns = 0, .printed = "0s" },
        { .text = "+47s", .ns = 47000000000, .printed = "47s" },
        { .text = "7h12m", .ns = 25920000000000, .printed = "7h12m0s" },
        { .text = "1.5s", .ns = 1500000000, .printed = "1.5s" },
        { .text = "100ms", .ns = 100000000, .printed = "100ms" },
        { .text = "1500us", .ns = 1500000, .printed = "1.5ms" },
        { .text = "7ns", .ns = 7, .printed = "7ns" },
        { .text = "1.5\xC2\xB5s", .ns = 1500, .printed = "1.5\xC2\xB5s" },
        { .text = "-.5m", .ns = -30000000000, .printed = "-30s" },
        { .text = "2.71666666666666666666667m", .ns = 163000000000, .printed = "2m43s" },
        { .text = "-2562047h47m16.854775808s",
          .ns = INT64_MIN,
          .printed = "-2562047h47m16.854775808s" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 };
        int64_t ns = -1;
        if (!go_duration_parse(str_c(cases[i].text), &ns, &err))
            fail_msg("%s", err.text);
        assert_int_equal(ns, cases[i].ns);
        struct buf b = { 0 };
        go_duration_write(&b, ns);
        assert_string_equal(b.p, cases[i].printed);
        buf_deinit(&b);
    }
}

static void go_duration_errors_match_go(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "", "time: invalid duration \"\"" },
        { "5", "time: missing unit in duration \"5\"" },
        { "1d", "time: unknown unit \"d\" in duration \"1d\"" },
        { ".s", "time: invalid duration \".s\"" },
        { "1\xC3\xA9", "time: unknown unit \"\\xc3\\xa9\" in duration \"1\\xc3\\xa9\"" },
        { "2562047h47m16.854775808s", "time: invalid duration \"2562047h47m16.854775808s\"" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct err err = { 0 };
        int64_t ns;
        assert_false(go_duration_parse(str_c(cases[i][0]), &ns, &err));
        assert_string_equal(err.text, cases[i][1]);
    }
}

static void duration_flag_accepts_days_and_weeks(void **state)
{
    (void)state;
    struct err err = { 0 };
    int64_t ns;
    assert_true(flag_duration_parse(STR("1w1d1.5h"), &ns, &err));
    assert_int_equal(ns, (8 * 86400 + 5400) * INT64_C(1000000000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(prometheus_duration_round_trips),
        cmocka_unit_test(prometheus_duration_error_quotes_input),
        cmocka_unit_test(signed_duration_accepts_minus_sign),
        cmocka_unit_test(go_duration_round_trips),
        cmocka_unit_test(go_duration_errors_match_go),
        cmocka_unit_test(duration_flag_accepts_days_and_weeks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
