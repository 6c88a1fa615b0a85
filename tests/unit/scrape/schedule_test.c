#include "scrape/schedule_int.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

static mono_ms at(int64_t ms)
{
    return (mono_ms){ ms };
}

static void a_target_keeps_its_place_in_the_grid(void **state)
{
    (void)state;
    struct beats beats = { 0 };
    struct schedule a, b;
    schedule_begin(&a, &beats, at(500), 1000000123, 15000, 77777);
    schedule_begin(&b, &beats, at(90500), 1000090123 + 777, 15000,
                   77777); /* another start, whenever */
    int64_t first = 1000000123 + a.due.ms - 500, second = 1000090900 + b.due.ms - 90500;
    assert_int_equal(first % 15000, second % 15000);
    assert_int_equal(first % 15000, 2750);
    assert_true(a.due.ms - 500 <= 15000);
}

static void times_are_aligned_within_the_tolerance(void **state)
{
    (void)state;
    struct beats beats = { 0 };
    struct schedule s;
    schedule_begin(&s, &beats, at(0), 7000000, 1000, 0);
    mono_ms first = s.due;
    assert_int_equal(schedule_turn(&s, first, 8000000, 2), 8000000);
    assert_int_equal(s.due.ms, first.ms + 1000);
    assert_int_equal(schedule_turn(&s, at(first.ms + 1002), 8001002, 2), 8001000);
    assert_int_equal(schedule_turn(&s, at(first.ms + 1999), 8001999, 2),
                     8002000); /* the clocks' milliseconds differ */
    assert_int_equal(schedule_turn(&s, at(first.ms + 3005), 8003005, 2), 8003005);
    assert_int_equal(schedule_turn(&s, at(first.ms + 4001), 8004001, -1), 8004001);
}

static void a_slow_scrape_loses_turns_but_one(void **state)
{
    (void)state;
    struct beats beats = { 0 };
    struct schedule s;
    schedule_begin(&s, &beats, at(0), 7000000, 1000, 0);
    int64_t t0 = s.due.ms;
    schedule_turn(&s, at(t0), 8000000, 2);
    assert_int_equal(schedule_next(&s, at(t0 + 300)).ms, t0 + 1000);
    assert_int_equal(schedule_next(&s, at(t0 + 1400)).ms, t0 + 1000); /* it has passed: now */
    schedule_turn(&s, at(t0 + 1400), 8001400, 2);
    assert_int_equal(schedule_next(&s, at(t0 + 5700)).ms, t0 + 5000);
    schedule_turn(&s, at(t0 + 5700), 8005700, 2);
    assert_int_equal(schedule_next(&s, at(t0 + 5800)).ms, t0 + 6000);
}

static void a_beat_takes_a_few_and_the_rest_stay_spread(void **state)
{
    (void)state;
    struct beats beats = { 0 };
    struct schedule s[BEAT_SCRAPES + 1];
    for (int64_t i = 0; i <= BEAT_SCRAPES; i++) {
        schedule_begin(&s[i], &beats, at(0), 7000000 + i % 2, 1000, 260 + (uint64_t)i);
        assert_int_equal(s[i].due.ms, i < BEAT_SCRAPES ? 250 : 260 + i);
    }
    schedule_end(&s[0]);
    schedule_begin(&s[0], &beats, at(0), 7000000, 1000, 240);
    assert_int_equal(s[0].due.ms, 250);
    schedule_begin(&s[1], &beats, at(0), 7000000, 700, 510);
    assert_int_equal(s[1].due.ms, 510);
}

static void a_late_first_turn_does_not_cost_the_later_ones_their_alignment(void **state)
{
    (void)state;
    struct beats beats = { 0 };
    struct schedule s;
    schedule_begin(&s, &beats, at(0), 7000000, 1000, 0);
    assert_int_equal(schedule_turn(&s, at(1040), 7001040, 2), 7001040);
    assert_int_equal(schedule_turn(&s, at(2001), 7002001, 2), 7002000);
}

static void a_target_goes_to_the_nearest_beat_and_is_counted_there(void **state)
{
    (void)state;
    static const struct {
        int64_t interval_ms;
        uint64_t hash;
        size_t beat;
        int64_t due_ms, scrapes_a_day;
    } cases[] = {
        { 10000, 3062, 0, 3000, 8640 },  { 10000, 3063, 1, 3125, 8640 },
        { 10000, 13937, 7, 3875, 8640 }, { 1000, 938, 0, 1000, 86400 },
        { 1000, 0, 0, 1000, 86400 },     { 3500, 3503, 7, 3, 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct beats beats = { 0 };
        struct schedule s;
        assert_int_equal(schedule_beat(cases[i].interval_ms, cases[i].hash), cases[i].beat);
        schedule_begin(&s, &beats, at(50), 7000000, cases[i].interval_ms, cases[i].hash);
        assert_int_equal(s.due.ms, 50 + cases[i].due_ms);
        assert_int_equal(beats.scrapes_a_day[cases[i].beat], cases[i].scrapes_a_day);
        schedule_end(&s);
        schedule_end(&s);
        assert_int_equal(beats.scrapes_a_day[cases[i].beat], 0);
    }
}

static void clocks_that_are_a_millisecond_further_apart_are_as_they_were(void **state)
{
    (void)state;
    static const int64_t cases[][2] = { { 7000001, 7000000 - 50 },
                                        { 6999999, 7000000 - 50 },
                                        { 7000002, 7000002 - 50 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct beats beats = { .clocks_apart_ms = 7000000 - 50 };
        struct schedule s;
        schedule_begin(&s, &beats, at(50), cases[i][0], 1000, 250);
        assert_int_equal(beats.clocks_apart_ms, cases[i][1]);
        assert_int_equal(s.due.ms, 7000250 - cases[i][1]);
    }
}

/* The last turn was at 50000 by the wall clock; the next is due at 2000 by the other. */
static void a_turn_is_aligned_within_one_percent_and_those_slept_through_are_lost(void **state)
{
    (void)state;
    static const struct {
        int64_t now, wall, tolerance_ms, t, aligned, due;
    } cases[] = {
        { 2010, 51010, 99, 51000, 51000, 3000 }, { 2011, 51011, 99, 51011, 51000, 3000 },
        { 2000, 50990, 99, 51000, 51000, 3000 }, { 2000, 50989, 99, 50989, 50000, 3000 },
        { 2000, 50999, 0, 50999, 50000, 3000 },  { 2000, 51000, -1, 51000, 51000, 3000 },
        { 2000, 49990, 99, 50000, 50000, 3000 }, { 2003, 49989, 99, 49986, 49986, 3000 },
        { 3999, 52999, 2, 53000, 53000, 3000 },  { 4000, 53000, 2, 53000, 53000, 4000 },
        { 6500, 55500, 2, 55500, 55000, 6000 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct schedule s = { .interval_ms = 1000, .due = at(2000), .aligned = 50000 };
        assert_int_equal(schedule_turn(&s, at(cases[i].now), cases[i].wall, cases[i].tolerance_ms),
                         cases[i].t);
        assert_true(s.aligned == cases[i].aligned && s.due.ms == cases[i].due);
    }
    struct schedule s = { .interval_ms = 1000, .due = at(2000) };
    assert_int_equal(schedule_next(&s, at(500)).ms, 2000);
    assert_int_equal(schedule_next(&s, at(3000)).ms, 3000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_target_keeps_its_place_in_the_grid),
        cmocka_unit_test(times_are_aligned_within_the_tolerance),
        cmocka_unit_test(a_slow_scrape_loses_turns_but_one),
        cmocka_unit_test(a_beat_takes_a_few_and_the_rest_stay_spread),
        cmocka_unit_test(a_late_first_turn_does_not_cost_the_later_ones_their_alignment),
        cmocka_unit_test(a_target_goes_to_the_nearest_beat_and_is_counted_there),
        cmocka_unit_test(clocks_that_are_a_millisecond_further_apart_are_as_they_were),
        cmocka_unit_test(a_turn_is_aligned_within_one_percent_and_those_slept_through_are_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
