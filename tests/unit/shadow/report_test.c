/* Tests the retention and the file of the report. The expected counts are those that were added. */
#include "shadow/report.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define START  INT64_C(1800000000000)
#define DAY_MS INT64_C(86400000)

static void add(struct shadow_report *report, enum shadow_verdict verdict, wall_ms at,
                const char *reason)
{
    shadow_report_add(
        report, &(struct shadow_finding){ .verdict = verdict, .at = at, .reason = str_c(reason) });
    shadow_report_advance(report, at, (struct shadow_progress){ .compared_until = at });
}

static bool shows(const struct shadow_report *report, wall_ms since, const char *text)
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
    assert_true(shows(report, 0, "\"result\":\"unknown\""));
    add(report, SHADOW_MISSING, START, "the first day");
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
    for (wall_ms at = START + 60000; at <= START + 14 * DAY_MS; at += 60000)
        add(report, SHADOW_MATCHING, at, "equal");

    struct buf file = { 0 };
    shadow_report_encode(report, &file);
    shadow_report_free(report);
    report = shadow_report_decode(buf_view(&file), &(struct err){ 0 });
    assert_non_null(report);
    assert_int_equal(shadow_report_compared_until(report), START + 14 * DAY_MS);
    assert_true(shows(report, 0, "\"count\":20160,"));
    assert_true(shows(report, 0, "the first day") && shows(report, 0, "no connection"));
    assert_true(shows(report, 0, "2 by both sides, 0 only by production") &&
                shows(report, 0, "late for 2."));
    assert_true(shows(report, 0, "\"result\":\"different\""));
    assert_true(shows(report, START + DAY_MS, "\"result\":\"match\""));

    add(report, SHADOW_EXPLAINED, START + 31 * DAY_MS, "late");
    assert_true(shows(report, 0, "\"result\":\"match\""));
    assert_false(shows(report, 0, "the first day") || shows(report, 0, "no connection"));
    add(report, SHADOW_UNKNOWN, START + 31 * DAY_MS, "no evidence");
    assert_true(shows(report, 0, "\"result\":\"unknown\""));
    shadow_report_free(report);
    buf_deinit(&file);
}

static void damaged_file_is_rejected(void **state)
{
    (void)state;
    struct shadow_report *report = shadow_report_new(START);
    struct buf file = { 0 };
    add(report, SHADOW_EXTRA, START, "reason");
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
