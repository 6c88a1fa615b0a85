/* Tests the shifts of rotations. The expected times are calculated from the rule of the European
 * Union: in 2027, summer time lasts from 28 March to 31 October, both at 01:00 UTC. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/rotation.h"

static constexpr int64_t MINUTE_MS = 60000;
static constexpr int64_t HOUR_MS = 60 * MINUTE_MS;
static constexpr int64_t WEEK_MS = 168 * HOUR_MS;

static const struct str members[] = { STR_INIT("a"), STR_INIT("b"), STR_INIT("c") };
static struct zone *berlin;

/* Builds a TZif file without transitions, whose footer has the rule (RFC 8536). */
static int set_up(void **state)
{
    (void)state;
    struct buf tzif = { 0 };
    for (int version = 1; version <= 2; version++) {
        buf_c(&tzif, "TZif2");
        buf_fill(&tzif, '\0', 15 + 4 * 4);
        buf_be32(&tzif, 1); /* typecnt */
        buf_be32(&tzif, 4); /* charcnt */
        buf_be32(&tzif, 3600);
        buf_str(&tzif, str_of("\0\0CET", 6));
    }
    buf_c(&tzif, "\nCET-1CEST,M3.5.0,M10.5.0/3\n");
    berlin = zone_parse(STR("Europe/Berlin"), buf_view(&tzif), &(struct err){ 0 });
    buf_deinit(&tzif);
    return berlin ? 0 : 1;
}

static int tear_down(void **state)
{
    (void)state;
    zone_release(berlin);
    return 0;
}

static wall_ms utc(const char *text)
{
    wall_ms time = 0;
    assert_true(
        rotation_parse_time(&(struct rotation){ 0 }, str_c(text), &time, &(struct err){ 0 }));
    return time;
}

static struct rotation in_berlin(const char *start, int64_t every_ms)
{
    return (struct rotation){ .start_local_s = utc(start) / 1000,
                              .every_ms = every_ms,
                              .members = { members, ARRAY_LEN(members) },
                              .zone = berlin };
}

static void expect_shift(const struct roster *roster, const char *time, const char *member,
                         const char *from, const char *until)
{
    const struct shift shift = roster_shift_at(roster, utc(time));
    assert_true(str_eq(shift.member, str_c(member)));
    assert_int_equal(shift.from, utc(from));
    assert_int_equal(shift.until, utc(until));
}

static void year_of_weeks_has_one_member_at_every_minute(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-01-11 09:00", WEEK_MS);
    const struct roster roster = { .rotation = &rotation };
    const wall_ms summer_from = utc("2027-03-28 01:00"), summer_until = utc("2027-10-31 01:00");

    wall_ms from = utc("2027-01-11 08:00");
    for (int64_t week = 0; week < 52; week++) {
        wall_ms until = utc("2027-01-11 08:00") + (week + 1) * WEEK_MS;
        if (until > summer_from && until < summer_until)
            until -= HOUR_MS;
        for (wall_ms time = from; time < until; time += MINUTE_MS) {
            const struct shift shift = roster_shift_at(&roster, time);
            if (!str_eq(shift.member, members[week % 3]) || shift.from != from ||
                shift.until != until)
                fail_msg("wrong shift in week %lld at %lld", (long long)week, (long long)time);
        }
        from = until;
    }
}

static void schedule_continues_backwards_before_its_start(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-01-11 09:00", WEEK_MS);
    expect_shift(&(struct roster){ .rotation = &rotation }, "2027-01-11 07:59:59", "c",
                 "2027-01-04 08:00", "2027-01-11 08:00");
}

/* The clock skips 02:30 in March, and shows it twice in October. */
static void skipped_or_repeated_hand_over_happens_once(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-03-28 02:30", 24 * HOUR_MS);
    const struct roster roster = { .rotation = &rotation };
    expect_shift(&roster, "2027-03-28 00:59", "c", "2027-03-27 01:30", "2027-03-28 01:00");
    expect_shift(&roster, "2027-03-28 01:00", "a", "2027-03-28 01:00", "2027-03-29 00:30");
    expect_shift(&roster, "2027-10-31 00:29", "a", "2027-10-30 00:30", "2027-10-31 00:30");
    expect_shift(&roster, "2027-10-31 01:10", "b", "2027-10-31 00:30", "2027-11-01 01:30");
}

static void shifts_shorter_than_a_transition_leave_no_gap(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-01-01 00:05", 20 * MINUTE_MS);
    const struct roster roster = { .rotation = &rotation };
    const wall_ms days[] = { utc("2027-03-27 22:00"), utc("2027-10-30 22:00") };
    for (size_t i = 0; i < ARRAY_LEN(days); i++) {
        struct shift previous = roster_shift_at(&roster, days[i]);
        for (wall_ms time = days[i]; time < days[i] + 6 * HOUR_MS; time += MINUTE_MS) {
            const struct shift shift = roster_shift_at(&roster, time);
            assert_in_range(time, shift.from, shift.until - 1);
            assert_int_equal(shift.from, time < previous.until ? previous.from : previous.until);
            previous = shift;
        }
    }
}

static struct rotation_override given_to(const char *member, const char *from, const char *until,
                                         wall_ms updated_at)
{
    return (struct rotation_override){ .id = str_c(member),
                                       .rotation = STR("oncall"),
                                       .member = str_c(member),
                                       .starts_at = utc(from),
                                       .ends_at = utc(until),
                                       .updated_at = updated_at };
}

static void latest_override_applies_in_any_order(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-01-11 09:00", WEEK_MS);
    const struct rotation_override week = given_to("b", "2027-01-12", "2027-01-20", 1);
    const struct rotation_override day = given_to("c", "2027-01-14", "2027-01-15", 2);
    const struct rotation_override orders[][2] = { { week, day }, { day, week } };
    for (size_t i = 0; i < ARRAY_LEN(orders); i++) {
        const struct roster roster = { STR("oncall"), &rotation, orders[i], 2 };
        expect_shift(&roster, "2027-01-11 12:00", "a", "2027-01-11 08:00", "2027-01-12");
        expect_shift(&roster, "2027-01-12", "b", "2027-01-12", "2027-01-14");
        expect_shift(&roster, "2027-01-14", "c", "2027-01-14", "2027-01-15");
        expect_shift(&roster, "2027-01-15", "b", "2027-01-15", "2027-01-20");
        expect_shift(&roster, "2027-01-21", "b", "2027-01-20", "2027-01-25 08:00");
        assert_int_equal(roster_on_duty_since(&roster, roster_shift_at(&roster, utc("2027-01-21"))),
                         utc("2027-01-15"));
    }
}

static void override_of_another_rotation_or_receiver_is_ignored(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-01-11 09:00", WEEK_MS);
    struct rotation_override overrides[] = { given_to("b", "2027-01-12", "2027-01-14", 1),
                                             given_to("left", "2027-01-12", "2027-01-14", 2) };
    overrides[0].rotation = STR("other");
    expect_shift(&(struct roster){ STR("oncall"), &rotation, overrides, 2 }, "2027-01-13", "a",
                 "2027-01-11 08:00", "2027-01-18 08:00");
}

static void typed_time_is_local_unless_it_has_a_zone(void **state)
{
    (void)state;
    const struct rotation rotation = in_berlin("2027-01-11 09:00", WEEK_MS);
    constexpr wall_ms EXPECTED = 1'814'457'600'000; /* Thursday, 2027-07-01 16:00 UTC. */
    static const char *const valid[] = { "2027-07-01 18:00",
                                         "2027-07-01T18:00:00",
                                         "Thu 2027-07-01 18:00",
                                         "2027-07-01 16:00 UTC",
                                         "2027-07-01 16:00:00 UTC",
                                         "2027-07-01T17:00:00+01:00",
                                         "1814457600" };
    static const char *const invalid[] = {
        "Fri 2027-07-01 18:00", "Thu ",         "18:00", "20270701", " UTC",
        "2027-02-30 18:00",     "1814457600000"
    };

    wall_ms time = 0;
    for (size_t i = 0; i < ARRAY_LEN(valid); i++) {
        assert_true(rotation_parse_time(&rotation, str_c(valid[i]), &time, &(struct err){ 0 }));
        assert_int_equal(time, EXPECTED);
    }
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_false(rotation_parse_time(&rotation, str_c(invalid[i]), &time, &(struct err){ 0 }));
}

static void start_for_a_member_keeps_the_hand_overs(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(members); i++) {
        struct rotation rotation = in_berlin("2027-01-11 09:00", WEEK_MS);
        int64_t start_s = 0;
        assert_false(rotation_start_for(&rotation, STR("left"), utc("2027-03-24"), &start_s));
        assert_true(rotation_start_for(&rotation, members[i], utc("2027-03-24"), &start_s));
        rotation.start_local_s = start_s;
        expect_shift(&(struct roster){ .rotation = &rotation }, "2027-03-24", members[i].p,
                     "2027-03-22 08:00", "2027-03-29 07:00");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(year_of_weeks_has_one_member_at_every_minute),
        cmocka_unit_test(schedule_continues_backwards_before_its_start),
        cmocka_unit_test(skipped_or_repeated_hand_over_happens_once),
        cmocka_unit_test(shifts_shorter_than_a_transition_leave_no_gap),
        cmocka_unit_test(latest_override_applies_in_any_order),
        cmocka_unit_test(override_of_another_rotation_or_receiver_is_ignored),
        cmocka_unit_test(typed_time_is_local_unless_it_has_a_zone),
        cmocka_unit_test(start_for_a_member_keeps_the_hand_overs),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
