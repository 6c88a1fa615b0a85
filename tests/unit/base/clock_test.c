/* Tests calendar conversion, time arithmetic and RFC 3339 timestamps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/clock.h"
#include "base/mem.h"
#include "base/rng.h"

/* Returns the formatted time, which is valid until the next call. */
static const char *format_rfc3339_nano(struct wire_time t, int32_t offset_s)
{
    static struct buf b;
    buf_deinit(&b);
    rfc3339_write_nano(&b, t, offset_s);
    return b.p;
}

/* Advances a date by hand from 1600-01-01, which is 135140 days before the Unix epoch, to the end
 * of 2400. Converts 01:02:03 (3723 s) of each day in both directions. */
static void calendar_dates_agree_with_a_day_by_day_walk(void **state)
{
    (void)state;
    static const int lengths[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
    int year = 1600, month = 1, day = 1, weekday = 6, yearday = 1; /* a Saturday */
    for (int64_t d = -135140; year < 2401; d++) {
        struct civil c;
        civil_from_unix(d * 86400 + 3723, /*ns=*/5, /*offset_s=*/0, &c);
        if (c.year != year || c.month != month || c.day != day || c.weekday != weekday ||
            c.yearday != yearday)
            fail_msg("day %lld", (long long)d);
        assert_int_equal(c.hour * 3600 + c.minute * 60 + c.second, 3723);
        assert_true(civil_to_unix(&c) == d * 86400 + 3723);
        bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
        weekday = (weekday + 1) % 7;
        yearday++;
        if (++day > lengths[month - 1] + (month == 2 && leap)) {
            day = 1;
            if (++month > 12) {
                month = 1;
                yearday = 1;
                year++;
            }
        }
    }
}

/* Month 14 of 2023 is February 2024, and its day 0 is January 31. Month 0 is the previous
 * December. */
static void out_of_range_date_fields_carry_over(void **state)
{
    (void)state;
    struct civil c = { .year = 2023, .month = 14, .day = 0 }, got;
    civil_from_unix(civil_to_unix(&c), /*ns=*/0, /*offset_s=*/0, &got);
    assert_int_equal(got.year, 2024);
    assert_int_equal(got.month, 1);
    assert_int_equal(got.day, 31);
    c = (struct civil){ .year = 2023, .month = 0, .day = 1 };
    civil_from_unix(civil_to_unix(&c), /*ns=*/0, /*offset_s=*/0, &got);
    assert_int_equal(got.year, 2022);
    assert_int_equal(got.month, 12);
}

static void utc_offset_changes_only_the_local_date_and_time(void **state)
{
    (void)state;
    struct civil c;
    civil_from_unix(0, /*ns=*/0, -5 * 3600, &c);
    assert_int_equal(c.year, 1969);
    assert_int_equal(c.hour, 19);
    assert_int_equal(civil_to_unix(&c), 0);
}

static void rfc3339_is_written_as_go_does(void **state)
{
    (void)state;
    assert_string_equal(format_rfc3339_nano((struct wire_time){ 0, 0 }, /*offset_s=*/0),
                        "1970-01-01T00:00:00Z");
    assert_string_equal(
        format_rfc3339_nano((struct wire_time){ 1767323045, 678000000 }, /*offset_s=*/0),
        "2026-01-02T03:04:05.678Z");
    assert_string_equal(format_rfc3339_nano((struct wire_time){ 1767323045, 1 }, /*offset_s=*/3600),
                        "2026-01-02T04:04:05.000000001+01:00");
    assert_string_equal(
        format_rfc3339_nano((struct wire_time){ 1767323045, 120000000 }, /*offset_s=*/-12600),
        "2026-01-01T23:34:05.12-03:30");
    assert_string_equal(format_rfc3339_nano(WIRE_TIME_ZERO, /*offset_s=*/0),
                        "0001-01-01T00:00:00Z");

    /* An offset that was parsed from 24:60 must not be written as 25:00, which cannot be parsed. */
    assert_string_equal(format_rfc3339_nano((struct wire_time){ 90000, 0 }, /*offset_s=*/-90000),
                        "1970-01-01T00:00:00-24:60");
    assert_string_equal(format_rfc3339_nano((struct wire_time){ 0, 0 }, /*offset_s=*/86400),
                        "1970-01-02T00:00:00+24:00");
    struct buf b = { 0 };
    rfc3339_write_ms(&b, (struct wire_time){ -1, 999999999 });
    assert_string_equal(b.p, "1969-12-31T23:59:59.999Z");
    buf_deinit(&b);
}

static void rfc3339_is_read_as_go_does(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        int64_t s;
        int32_t ns, offset;
    } good[] = {
        { "2026-01-02T03:04:05Z", 1767323045, 0, 0 },
        { "2026-01-02T03:04:05.678Z", 1767323045, 678000000, 0 },
        { "2026-01-02T03:04:05.1234567899Z", 1767323045, 123456789, 0 },
        { "2026-01-02T04:04:05+01:00", 1767323045, 0, 3600 },
        { "2026-01-01T23:34:05-03:30", 1767323045, 0, -12600 },
        { "0001-01-01T00:00:00Z", -62135596800, 0, 0 },
        { "1970-01-01T00:00:00-24:60", 90000, 0, -90000 },
        { "2024-02-29T00:00:00Z", 1709164800, 0, 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        struct wire_time t;
        int32_t offset;
        assert_true(rfc3339_parse(str_c(good[i].text), &t, &offset));
        assert_true(t.s == good[i].s);
        assert_int_equal(t.ns, good[i].ns);
        assert_int_equal(offset, good[i].offset);
    }
    static const char *const bad[] = {
        "",
        "2026-01-02",
        "2026-01-02 03:04:05Z",
        "2026-01-02t03:04:05Z",
        "2026-01-02T03:04:05z",
        "2026-01-02T03:04:05",
        "2026-01-02T03:04:05.Z",
        "2026-13-02T03:04:05Z",
        "2026-02-29T03:04:05Z",
        "2026-01-02T24:00:00Z",
        "2026-01-02T03:60:05Z",
        "2026-01-02T03:04:60Z",
        "2026-01-02T03:04:05+0100",
        "2026-01-02T03:04:05+25:00",
        "2026-01-02T03:04:05Zx",
        "26-01-02T03:04:05Z",
        "2026-00-02T03:04:05Z",
        "2026-01-00T03:04:05Z",
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct wire_time t;
        if (rfc3339_parse(str_c(bad[i]), &t, NULL))
            fail_msg("%s", bad[i]);
    }
}

static void time_in_milliseconds_rounds_down_and_saturates(void **state)
{
    (void)state;
    assert_true(wire_time_to_ms((struct wire_time){ -1, 999999999 }) == -1);
    assert_true(wire_time_to_ms((struct wire_time){ INT64_MAX, 0 }) == INT64_MAX);
    assert_true(wire_time_to_ms((struct wire_time){ INT64_MIN, 0 }) == INT64_MIN);
    struct wire_time t = wire_time_from_ms(-1);
    assert_int_equal(t.s, -1);
    assert_int_equal(t.ns, 999000000);
}

static void time_addition_and_subtraction_are_inverse(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 6);
    for (int i = 0; i < 10000; i++) {
        struct wire_time t = { (int64_t)rng_below(&rng, 8000000000) - 4000000000,
                               (int32_t)rng_below(&rng, 1000000000) };
        int64_t ns = (int64_t)rng_u64(&rng) >> rng_below(&rng, 40);
        struct wire_time u = wire_time_add_ns(t, ns);
        assert_true(u.ns >= 0 && u.ns < 1000000000);
        assert_true(wire_time_sub_ns(u, t) == ns);
        assert_int_equal(wire_time_cmp(u, t), ns < 0 ? -1 : ns > 0);
        int64_t ms = ns / 1000000;
        assert_true(wire_time_sub_ns(wire_time_add_ms(t, ms), t) == ms * 1000000);
    }

    /* Results beyond the range of int64_t saturate. */
    assert_true(wire_time_sub_ns((struct wire_time){ INT64_MAX, 0 }, WIRE_TIME_ZERO) == INT64_MAX);
    assert_true(mono_add(MONO_NEVER, 5).ms == INT64_MAX);
}

static void years_of_any_length_are_formatted(void **state)
{
    (void)state;
    static const struct {
        struct wire_time t;
        const char *ms, *nano;
    } cases[] = {
        { { 1767323045, 678999999 }, "2026-01-02T03:04:05.678Z", "2026-01-02T03:04:05.678999999Z" },
        { { 253402300799, 100000000 }, "9999-12-31T23:59:59.100Z", "9999-12-31T23:59:59.1Z" },
        { { 253402300800, 7000000 }, "10000-01-01T00:00:00.007Z", "10000-01-01T00:00:00.007Z" },
        { { -62167219200, 0 }, "0000-01-01T00:00:00.000Z", "0000-01-01T00:00:00Z" },
        { { -62167219201, 0 }, "-0001-12-31T23:59:59.000Z", "-0001-12-31T23:59:59Z" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        rfc3339_write_ms(&b, cases[i].t);
        assert_string_equal(b.p, cases[i].ms);
        assert_string_equal(format_rfc3339_nano(cases[i].t, /*offset_s=*/0), cases[i].nano);
        buf_deinit(&b);
    }
}

/* Every proper prefix of a valid timestamp is invalid, and so is the timestamp with any byte
 * replaced. */
static void rfc3339_truncated_or_altered_text_is_rejected(void **state)
{
    (void)state;
    const struct str whole = STR("2026-12-31T23:59:59,5+00:01");
    struct wire_time t;
    int32_t offset;
    for (size_t n = 0; n < whole.n; n++) {
        char *cut = mem_dup(whole.p, n), *wrong = mem_dup(whole.p, whole.n);
        wrong[n] = 'x';
        assert_false(rfc3339_parse(str_of(cut, n), &t, &offset));
        assert_false(rfc3339_parse(str_of(wrong, whole.n), &t, &offset));
        mem_free(cut);
        mem_free(wrong);
    }
    assert_true(rfc3339_parse(whole, &t, &offset));
    assert_string_equal(format_rfc3339_nano(t, offset), "2026-12-31T23:59:59.5+00:01");

    /* The hour may have one digit but must not be empty. An offset of 61 minutes is invalid. */
    assert_true(rfc3339_parse(STR("1970-01-01T1:00:00Z"), &t, NULL) && t.s == 3600);
    assert_false(rfc3339_parse(STR("1970-01-01T:00:00Z"), &t, NULL));
    assert_false(rfc3339_parse(STR("1970-01-01T00:00:00+00:61"), &t, NULL));
}

static void month_lengths_match_the_calendar(void **state)
{
    (void)state;
    for (int64_t year = 1896; year <= 2004; year++)
        for (int month = 1; month <= 12; month++) {
            const struct civil first = { .year = year, .month = month, .day = 1 };
            const struct civil next = { .year = year, .month = month + 1, .day = 1 };
            assert_int_equal(days_in_month(year, month) * 86400,
                             civil_to_unix(&next) - civil_to_unix(&first));
        }
}

static void time_addition_carries_and_saturates(void **state)
{
    (void)state;
    struct civil c;
    struct wire_time t = wire_time_add_ns((struct wire_time){ 1, 999999999 }, 1);
    assert_true(t.s == 2 && t.ns == 0);
    assert_true(wire_time_add_ms((struct wire_time){ INT64_MAX, 0 }, 1000).s == INT64_MAX);
    assert_true(wire_time_add_ms((struct wire_time){ INT64_MIN, 0 }, -1).s == INT64_MIN);
    assert_true(wire_time_sub_ns((struct wire_time){ INT64_MIN, 0 }, t) == INT64_MIN);
    assert_int_equal(wire_time_to_ms((struct wire_time){ 1, 1000000 }), 1001);

    /* One day before the epoch is midnight on December 31. */
    civil_from_unix(-86400, /*ns=*/7, /*offset_s=*/0, &c);
    assert_true(c.day == 31 && c.hour == 0 && c.ns == 7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(calendar_dates_agree_with_a_day_by_day_walk),
        cmocka_unit_test(out_of_range_date_fields_carry_over),
        cmocka_unit_test(utc_offset_changes_only_the_local_date_and_time),
        cmocka_unit_test(rfc3339_is_written_as_go_does),
        cmocka_unit_test(rfc3339_is_read_as_go_does),
        cmocka_unit_test(time_in_milliseconds_rounds_down_and_saturates),
        cmocka_unit_test(time_addition_and_subtraction_are_inverse),
        cmocka_unit_test(years_of_any_length_are_formatted),
        cmocka_unit_test(rfc3339_truncated_or_altered_text_is_rejected),
        cmocka_unit_test(month_lengths_match_the_calendar),
        cmocka_unit_test(time_addition_carries_and_saturates),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
