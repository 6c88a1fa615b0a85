/* Tests the retention and the file of the report. The expected counts are those that were added. */
#include "shadow/report.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define START  INT64_C(1800000000000)
#define DAY_MS INT64_C(86400000)

/* Adds a finding at the time `at`, and advances the report to that time. */
static void add_test_finding(struct shadow_report *report, enum shadow_verdict verdict, wall_ms at,
                             const char *reason)
{
    shadow_report_add(
        report, &(struct shadow_finding){ .verdict = verdict, .at = at, .reason = str_c(reason) });
    shadow_report_advance(report, at, (struct shadow_progress){ .compared_until = at });
}

/* Returns true if the report's JSON for the period from `since` contains the text. */
static bool json_contains(const struct shadow_report *report, wall_ms since, const char *text)
{
    struct buf json = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &json);
    shadow_report_write_json(report, since, &writer);
    const bool found = str_contains(buf_view(&json), str_c(text));
    buf_deinit(&json);
    return found;
}

static void difference_survives_two_busy_weeks_and_a_restart(void **state)
{
    (void)state;
    struct shadow_report *report = shadow_report_new(START);
    assert_true(json_contains(report, /*since=*/0, "\"result\":\"unknown\""));

    /* The first day has a missing notification, a gap, and two incidents. Each incident first
     * counts for production alone, and is then corrected to both sides, with the shadow late. */
    add_test_finding(report, SHADOW_MISSING, START, "the first day");
    shadow_report_add_gap(report, START, START + 1000, STR("no connection"));
    for (int64_t hour = 0; hour < 2; hour++) {
        struct shadow_incident incident = { .receiver = STR("pager"),
                                            .side = SIDE_PRODUCTION,
                                            .at = START + hour * 3600000 };
        shadow_report_add_incident(report, &incident);

        incident.side = SIDE_BOTH;
        incident.is_late = true;
        incident.was_counted_for[SIDE_PRODUCTION] = true;
        shadow_report_add_incident(report, &incident);
    }

    /* Two weeks with one match per minute follow: 14 * 24 * 60 = 20160 findings. */
    for (wall_ms at = START + 60000; at <= START + 14 * DAY_MS; at += 60000)
        add_test_finding(report, SHADOW_MATCHING, at, "equal");

    /* Simulate a restart. The result is "different" only if the period includes the first day. */
    struct buf file = { 0 };
    shadow_report_encode(report, &file);
    shadow_report_free(report);
    report = shadow_report_decode(buf_view(&file), &(struct err){ 0 });
    assert_non_null(report);
    assert_int_equal(shadow_report_compared_until(report), START + 14 * DAY_MS);
    assert_true(json_contains(report, /*since=*/0, "\"count\":20160,"));
    assert_true(json_contains(report, /*since=*/0, "the first day") &&
                json_contains(report, /*since=*/0, "no connection"));
    assert_true(json_contains(report, /*since=*/0, "2 by both sides, 0 only by production") &&
                json_contains(report, /*since=*/0, "late for 2."));
    assert_true(json_contains(report, /*since=*/0, "\"result\":\"different\""));
    assert_true(json_contains(report, START + DAY_MS, "\"result\":\"match\""));

    /* After 31 days, the first day is beyond the retention of 30 days. */
    add_test_finding(report, SHADOW_EXPLAINED, START + 31 * DAY_MS, "late");
    assert_true(json_contains(report, /*since=*/0, "\"result\":\"match\""));
    assert_false(json_contains(report, /*since=*/0, "the first day") ||
                 json_contains(report, /*since=*/0, "no connection"));

    /* One undecided finding makes the whole result unknown. */
    add_test_finding(report, SHADOW_UNKNOWN, START + 31 * DAY_MS, "no evidence");
    assert_true(json_contains(report, /*since=*/0, "\"result\":\"unknown\""));
    shadow_report_free(report);
    buf_deinit(&file);
}

/* The file is truncated at every length, and one bit is flipped in every byte. */
static void damaged_file_is_rejected(void **state)
{
    (void)state;
    struct shadow_report *report = shadow_report_new(START);
    struct buf file = { 0 };
    add_test_finding(report, SHADOW_EXTRA, START, "reason");
    shadow_report_encode(report, &file);
    for (size_t i = 0; i < file.n; i++) {
        assert_null(shadow_report_decode(str_of(file.p, i), &(struct err){ 0 }));
        file.p[i] ^= 1;
        assert_null(shadow_report_decode(buf_view(&file), &(struct err){ 0 }));
        file.p[i] ^= 1;
    }
    shadow_report_free(report);
    buf_deinit(&file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(difference_survives_two_busy_weeks_and_a_restart),
        cmocka_unit_test(damaged_file_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
