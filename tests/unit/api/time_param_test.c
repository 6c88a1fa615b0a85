/* Tests time parameters. Expected date-times come from running go-openapi's strfmt 0.27, and
 * expected times and durations from Prometheus. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "api/time_param.h"

/* Each case is an input and its formatted result, or NULL if the input is rejected. */
static void api_date_times_parse_and_format_like_strfmt(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "2026-12-18", "2026-12-18T00:00:00.000Z" },
        { "2026-12-18 10:00:00", "2026-12-18T10:00:00.000Z" },
        { "2026-12-18 10:00:00.123", "2026-12-18T10:00:00.123Z" },
        { "2026-12-18 10:00:00,5", "2026-12-18T10:00:00.500Z" },
        { "2026-12-18 10:00", NULL },
        { "2026-12-18 10:00:00Z", NULL },
        { "2026-12-18T10:00", "2026-12-18T10:00:00.000Z" },
        { "2026-12-18T10:00Z", "2026-12-18T10:00:00.000Z" },
        { "2026-12-18T10:00+01:00", NULL },
        { "2026-12-18T10:00:00", "2026-12-18T10:00:00.000Z" },
        { "2026-12-18T10:00:00.5", "2026-12-18T10:00:00.500Z" },
        { "2026-12-18T10:00:00+0100", NULL },
        { "2026-12-18T10:00:00.123+0100", "2026-12-18T10:00:00.123+01:00" },
        { "2026-12-18T10:00:00.1+0100", NULL },
        { "2026-12-18T10:00:00,123Z", "2026-12-18T10:00:00.123Z" },
        { "2026-12-18T9:00:00Z", "2026-12-18T09:00:00.000Z" },
        { "2026-12-18T10:00:00.123456+0100", "2026-12-18T10:00:00.123+01:00" },
        { "2026-12-18T10:00:00.12345+0100", NULL },
        { "2026-12-18T10:00:00.1234567891234Z", "2026-12-18T10:00:00.123Z" },
        { "2026-12-18t10:00:00Z", NULL },
        { "2026-12-18T24:00:00Z", NULL },
        { "2026-12-18T10:00:60Z", NULL },
        { "2026-12-18T10:00:00+24:00", "2026-12-18T10:00:00.000+24:00" },
        { "2026-12-18T10:00:00+25:00", NULL },
        { "2026-12-18T10:00:00-0000", NULL },
        { "2026-12-18T10:00:00 Z", NULL },
        { "0000-01-01", "0000-01-01T00:00:00.000Z" },
        { "2026-12-18T10:00.5", NULL },
        { "2026-12-18 1:00:00", "2026-12-18T01:00:00.000Z" },
        { "2026-12-18T10:00:00+01", NULL },
        { "2026-12-18T9:00Z", "2026-12-18T09:00:00.000Z" },
        { "2026-12-18T10:00:00-00:30", "2026-12-18T10:00:00.000-00:30" },
        { "2026-12-18T10:00:00-11:59", "2026-12-18T10:00:00.000-11:59" },
        { "2026-02-29", NULL },
        { "2026-2-9", NULL },
        /* strfmt accepts this time, but clients could not parse it in a response. */
        { "9999-12-31T23:59:59-00:01", NULL },
    };
    struct buf b = { 0 };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct wire_time moment;
        int32_t offset_s;
        struct err err = { 0 };
        bool ok = api_datetime_parse(str_c(cases[i][0]), &moment, &offset_s, &err);
        buf_reset(&b);
        if (ok)
            api_datetime_write(&b, moment, offset_s);
        if (ok != (cases[i][1] != NULL) || (ok && !str_eq(buf_view(&b), str_c(cases[i][1]))))
            fail_msg("%s: %.*s", cases[i][0], STR_ARG(ok ? buf_view(&b) : err_text(&err)));
    }
    buf_deinit(&b);
}

/* The two extreme times are special cases. Another year with more than four digits is rejected. */
static void api_accepts_minimum_and_maximum_go_times(void **state)
{
    (void)state;
    wall_ms ms;
    assert_true(api_time_parse(STR("-292273086-05-16T16:47:06Z"), &ms));
    assert_int_equal(ms, API_TIME_MIN);
    assert_true(api_time_parse(STR("292277025-08-18T07:12:54.999999999Z"), &ms));
    assert_int_equal(ms, API_TIME_MAX);
    assert_true(api_time_parse(STR("1700000000.1234"), &ms));
    assert_int_equal(ms, 1700000000123);
    assert_false(api_time_parse(STR("12026-01-01T00:00:00Z"), &ms));
    assert_false(api_time_parse(STR("now"), &ms));
}

/* The range applies after conversion to UTC. The cases are the first and the last valid second, and
 * one second beyond each. The outputs start at 7 to show that the parser sets them. */
static void api_date_times_outside_years_0_to_9999_are_rejected(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t s; /* A value of 1 means that the input is rejected. */
        int32_t offset_s;
    } cases[] = {
        { .text = "", .s = 0, .offset_s = 0 },
        { .text = "0000-01-01T00:01:00+00:01", .s = -62167219200, .offset_s = 60 },
        { .text = "0000-01-01T00:00:59+00:01", .s = 1, .offset_s = 0 },
        { .text = "0000-01-01T00:00:59.000+0001", .s = 1, .offset_s = 0 },
        { .text = "9999-12-31T23:58:59-00:01", .s = 253402300799, .offset_s = -60 },
        { .text = "9999-12-31T23:59:00-00:01", .s = 1, .offset_s = 0 },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct wire_time moment = { 7, 7 };
        int32_t offset_s = 7;
        struct err err = { 0 };
        assert_int_equal(api_datetime_parse(str_c(cases[i].text), &moment, &offset_s, &err),
                         cases[i].s != 1);
        if (cases[i].s == 1) {
            assert_string_equal(err.text, "year outside of range [0,9999]");
            continue;
        }
        assert_int_equal(moment.s, cases[i].s);
        assert_int_equal(moment.ns, 0);
        assert_int_equal(offset_s, cases[i].offset_s);
    }
}

/* `times` pairs inputs with Unix milliseconds. Numbers are rounded and clamped to the API's range,
 * and an RFC 3339 fraction is truncated. The inputs in `others` are invalid. */
static void time_parameter_accepts_rounded_seconds_or_rfc3339(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        wall_ms ms;
    } times[] = {
        { "0", 0 },
        { "1.9994", 1999 },
        { "1.9996", 2000 },
        { "-1.25", -1250 },
        { "1e3", 1000000 },
        { "1_0", 10000 },
        { "1_2_3.4_5", 123450 },
        { "NaN", 0 },
        { "4e15", 4000000000000000000 },
        { "-4e15", -4000000000000000000 },
        { "4611686018427387.904", API_TIME_MAX },
        { "5e15", API_TIME_MAX },
        { "-5e15", API_TIME_MIN },
        { "Inf", API_TIME_MAX },
        { "-Inf", API_TIME_MIN },
        { "1970-01-01T01:00:01.9999+01:00", 1999 },
    };
    static const char *const others[] = { "",     "_",  "_1", "1_",    "1__0",      "1_.5",
                                          "1._5", "1 ", "1s", "1e999", "1970-01-01" };

    wall_ms ms;
    for (size_t i = 0; i < ARRAY_LEN(times); i++) {
        ms = 7;
        assert_true(api_time_parse(str_c(times[i].text), &ms));
        assert_int_equal(ms, times[i].ms);
    }
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        assert_false(api_time_parse(str_c(others[i]), &ms));
}

/* The slices "1_" and "_1" are invalid. A parser that saw the digit outside them would accept
 * them. */
static void time_parameter_parser_does_not_read_past_its_input(void **state)
{
    (void)state;
    wall_ms ms;
    assert_false(api_time_parse(str_sub(STR("1_1"), 0, 2), &ms));
    assert_false(api_time_parse(str_sub(STR("1_1"), 1, 2), &ms));
}

/* A number is in seconds and is truncated to milliseconds; 1.025 is slightly less than 1025 ms in
 * floating point. The limit is 2^63 ns, or 9223372036.854775808 s. */
static void duration_parameter_accepts_bounded_seconds_or_units(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t ms;
        const char *error;
    } cases[] = {
        { .text = "0", .ms = 0 },
        { .text = "0.0009", .ms = 0 },
        { .text = "1.025", .ms = 1024 },
        { .text = "-1_0.5", .ms = -10500 },
        { .text = "1h1ms", .ms = 3600001 },
        { .text = "9223372036", .ms = 9223372036000 },
        { .text = "-9223372036", .ms = -9223372036000 },
        { .text = "9223372036.854775808",
          .ms = 0,
          .error =
              "cannot parse \"9223372036.854775808\" to a valid duration. It overflows int64" },
        { .text = "NaN",
          .ms = 0,
          .error = "cannot parse \"NaN\" to a valid duration. It overflows int64" },
        { .text = "9223372037",
          .ms = 0,
          .error = "cannot parse \"9223372037\" to a valid duration. It overflows int64" },
        { .text = "-Inf",
          .ms = 0,
          .error = "cannot parse \"-Inf\" to a valid duration. It overflows int64" },
        { .text = "-1m", .ms = 0, .error = "cannot parse \"-1m\" to a valid duration" },
        { .text = "1.5m", .ms = 0, .error = "cannot parse \"1.5m\" to a valid duration" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int64_t ms = 7;
        struct err err = { 0 };
        assert_int_equal(api_duration_parse(str_c(cases[i].text), &ms, &err), !cases[i].error);
        if (cases[i].error)
            assert_string_equal(err.text, cases[i].error);
        else
            assert_int_equal(ms, cases[i].ms);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(api_date_times_parse_and_format_like_strfmt),
        cmocka_unit_test(api_accepts_minimum_and_maximum_go_times),
        cmocka_unit_test(api_date_times_outside_years_0_to_9999_are_rejected),
        cmocka_unit_test(time_parameter_accepts_rounded_seconds_or_rfc3339),
        cmocka_unit_test(time_parameter_parser_does_not_read_past_its_input),
        cmocka_unit_test(duration_parameter_accepts_bounded_seconds_or_units),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
