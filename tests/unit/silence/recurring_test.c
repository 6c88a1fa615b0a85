/* Tests recurring silences. The expected times are calculated from the EU rule: clocks change at
 * 01:00 UTC on the last Sundays of March and October. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/assert_values.h"
#include "model/interval_config.h"
#include "silence/recurring.h"
#include "silence/silence.h"

/* A recurring silence names its time interval N in two contradictory matchers, tocsin_during=N and
 * tocsin_during="not N". An empty `interval` means that the set is not recognized as recurring. */
static void interval_needs_exactly_both_markers_and_a_matcher(void **state)
{
    (void)state;
    static const struct {
        const char *matchers, *interval;
    } cases[] = {
        { .matchers = "a=b,tocsin_during=n,tocsin_during=\"not n\"", .interval = "n" },
        { .matchers = "tocsin_during=\"not n\",a=b,tocsin_during=n", .interval = "n" },
        { .matchers = "a=b,tocsin_during=\"not n\",tocsin_during=\"not not n\"",
          .interval = "not n" },
        { .matchers = "tocsin_during=n,tocsin_during=\"not n\"", .interval = "" },
        { .matchers = "a=b,tocsin_during=n", .interval = "" },
        { .matchers = "a=b,tocsin_during=n,tocsin_during=\"not m\"", .interval = "" },
        { .matchers = "a=b,tocsin_during=n,tocsin_during!=\"not n\"", .interval = "" },
        { .matchers = "a=b,tocsin_during=n,tocsin_during=\"not n\",tocsin_during=m",
          .interval = "" },
    };

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct matchers set;
        struct err err = { 0 };

        assert_true(
            matchers_parse(&arena, MATCHER_UTF8, str_c(cases[i].matchers), &set, NULL, &err));
        assert_str(recurring_interval(&set), cases[i].interval);
    }
    arena_deinit(&arena);
}

#define MINUTES(hours, minutes) ((hours) * 60 + (minutes))

/* Builds a TZif file (RFC 8536) with one transition in 1970 and a rule for all later times. */
static struct zone *central_europe(void)
{
    struct buf file = { 0 };
    for (size_t time_bytes = 4; time_bytes <= 8; time_bytes += 4) {
        buf_c(&file, "TZif2");
        buf_fill(&file, '\0', 15 + 3 * 4);     /* Reserved bytes and three unused counts. */
        buf_be32(&file, 1);                    /* Transitions. */
        buf_be32(&file, 1);                    /* Types. */
        buf_be32(&file, 4);                    /* Bytes of abbreviations. */
        buf_fill(&file, '\0', time_bytes + 1); /* The time and type of the transition. */
        buf_be32(&file, 3600);                 /* The UTC offset. */
        buf_str(&file, STR("\0\0CET\0"));
    }
    buf_c(&file, "\nCET-1CEST,M3.5.0,M10.5.0/3\n");
    struct err err = { 0 };
    struct zone *zone = zone_parse(STR("CET"), buf_view(&file), &err);
    assert_non_null(zone);
    buf_deinit(&file);
    return zone;
}

/* Adds a silence for team=~"d.+" that lasts a week and applies during the time interval "night". */
static void add_silence(struct silence_store *store, struct wire_time now)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct matcher matcher = { .op = MATCH_RE, .name = STR("team"), .value = STR("d.+") };
    const struct matchers set =
        recurring_add_markers(&arena, &(struct matchers){ &matcher, 1 }, STR("night"));
    const struct silence_spec spec = {
        .sets = &set, .sets_count = 1, .starts_at = now, .ends_at = { now.s + 7 * 86400, 0 }
    };

    struct rng rng;
    rng_seed(&rng, 1);
    char id[SILENCE_ID_TEXT];
    struct silence_changes changes;
    struct err err = { 0 };
    assert_true(silence_store_set(store, now, &spec, &rng, id, &changes, &err));
    silence_store_apply(store, &changes);
    silence_changes_deinit(&changes);
    arena_deinit(&arena);
}

/* Follows a silence for 01:30 to 02:30 local time. `changes` are the minutes after `start` at which
 * it must alternately begin and stop muting. */
static void check_windows(const char *start, const int64_t *changes, size_t count)
{
    struct wire_time now;
    assert_true(rfc3339_parse(str_c(start), &now, NULL));
    const int64_t start_s = now.s;
    const struct interval_range range = { MINUTES(1, 30), MINUTES(2, 30) };
    struct time_interval interval = { .times = { &range, 1, true }, .zone = central_europe() };
    struct named_interval_config named = { .compiled = &interval, .intervals_count = 1 };
    struct map intervals = { 0 };
    (void)map_put(&intervals, STR("night"), &named);

    struct alert_store *alerts = alert_store_new(&(struct alert_store_options){ 0 });
    struct silence_store *store = silence_store_new(&(struct silence_options){ 0 });
    struct silencer *silencer = silencer_new(store, alerts);
    silence_store_set_intervals(store, &intervals);

    struct label label = { STR("team"), STR("db") };
    const struct alert_spec alert = { .labels = { &label, 1 },
                                      .generator_url = STR_EMPTY,
                                      .starts_at = now,
                                      .ends_at = { now.s + 7 * 86400, 0 },
                                      .updated_at = now };
    struct alert_slot *slot;
    alert_store_put(alerts, now, &alert, &slot);
    assert_int_equal(silencer_query(silencer, now, slot, /*ids=*/NULL, /*ids_max=*/0), 0);

    add_silence(store, now);
    while (silencer_step(silencer, /*slots_max=*/10))
        continue;

    for (size_t i = 0; i < count; i++) {
        const int64_t expected_s = start_s + changes[i] * 60;
        const bool is_muting = i % 2 == 1;
        for (; now.s < expected_s; now.s += 20) {
            int64_t change_s = 0;
            assert_int_equal(silencer_query(silencer, now, slot, /*ids=*/NULL, /*ids_max=*/0),
                             is_muting);
            assert_int_equal(silencer_predict(silencer, now, alert.labels), is_muting);
            assert_true(silence_store_next_transition(store, now).s <= expected_s);
            assert_true(time_intervals_next_change(&interval, 1, now.s, &change_s));
            assert_int_equal(change_s, expected_s);
        }
    }

    /* The last change begins a window. Removing the interval takes effect within the same
     * second. */
    assert_int_equal(silencer_query(silencer, now, slot, /*ids=*/NULL, /*ids_max=*/0), 1);
    silence_store_set_intervals(store, /*intervals=*/NULL);
    assert_int_equal(silencer_query(silencer, now, slot, /*ids=*/NULL, /*ids_max=*/0), 0);

    silencer_free(silencer);
    silence_store_free(store);
    alert_store_free(alerts);
    map_deinit(&intervals);
    zone_release(interval.zone);
}

/* The silence applies from 01:30 to 02:30 Central European time, and summer time begins in the
 * second night. `changes` are the times after the start at which muting begins and ends in turn. */
static void window_ends_early_when_its_end_is_skipped(void **state)
{
    (void)state;
    const int64_t changes[] = {
        MINUTES(0, 30),  MINUTES(1, 30), /* An ordinary night. */
        MINUTES(24, 30), MINUTES(25, 0), /* 02:00 becomes 03:00. */
        MINUTES(47, 30),
    };
    check_windows("2027-03-27T00:00:00Z", changes, ARRAY_LEN(changes));
}

/* The silence applies from 01:30 to 02:30 Central European time, and 03:00 becomes 02:00 in the
 * first night. `changes` are the times after the start at which muting begins and ends in turn. */
static void window_opens_again_in_the_repeated_hour(void **state)
{
    (void)state;
    const int64_t changes[] = {
        MINUTES(0, 30),  MINUTES(1, 30), /* 01:30 to 02:30 in summer time. */
        MINUTES(2, 0),   MINUTES(2, 30), /* 02:00 to 02:30 again. */
        MINUTES(25, 30),
    };
    check_windows("2027-10-30T23:00:00Z", changes, ARRAY_LEN(changes));
}

/* The silence refers to the time interval "night". The gauge counts it until that is configured. */
static void silence_with_an_unknown_interval_is_counted(void **state)
{
    (void)state;
    const struct wire_time now = { .s = 1767225610 };
    struct silence_store *store = silence_store_new(&(struct silence_options){ 0 });
    const struct gauge *unknown = &silence_store_stats(store)->unknown_interval;
    add_silence(store, now);
    silence_store_collect(store, now);
    assert_int_equal(gauge_get(unknown), 1);

    struct named_interval_config night = { 0 };
    struct map intervals = { 0 };
    (void)map_put(&intervals, STR("night"), &night);
    silence_store_set_intervals(store, &intervals);
    silence_store_collect(store, now);
    assert_int_equal(gauge_get(unknown), 0);
    silence_store_free(store);
    map_deinit(&intervals);
}

static void recurring_silence_may_change_at_the_next_full_minute(void **state)
{
    (void)state;
    const struct wire_time full_minute = { .s = 1767225600 };
    const struct wire_time now = wire_time_add_ms(full_minute, -50000);
    struct silence_store *store = silence_store_new(&(struct silence_options){ 0 });

    add_silence(store, now);

    assert_time_equal(silence_store_next_transition(store, now), full_minute);
    silence_store_free(store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(interval_needs_exactly_both_markers_and_a_matcher),
        cmocka_unit_test(window_ends_early_when_its_end_is_skipped),
        cmocka_unit_test(window_opens_again_in_the_repeated_hour),
        cmocka_unit_test(silence_with_an_unknown_interval_is_counted),
        cmocka_unit_test(recurring_silence_may_change_at_the_next_full_minute),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
