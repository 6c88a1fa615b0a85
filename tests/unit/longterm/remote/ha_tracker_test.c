/* remote/ha_tracker: one replica of each cluster is taken, whoever is asked. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/pb.h"
#include "longterm/remote/ha_tracker.h"

#define NOW INT64_C(1700000000000)

static const struct ha_tracker_config config = { .update_ms = 15000,
                                                 .failover_ms = 30000,
                                                 .clusters_max = 2 };
static struct buf news;

static enum ha_verdict ask(struct ha_tracker *t, const char *cluster, const char *replica,
                           wall_ms at)
{
    struct str elected;
    buf_reset(&news);
    return ha_tracker_ask(t, str_c(cluster), str_c(replica), NOW + at, &elected, &news);
}

static void the_other_one_takes_over_after_the_failover_time(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    (void)state;
    assert_int_equal(ask(t, "c", "a", 0), HA_TAKE);
    assert_true(news.n > 0);
    struct str elected = STR_EMPTY;
    assert_int_equal(ha_tracker_ask(t, STR("c"), STR("b"), NOW + 1000, &elected, &news), HA_REFUSE);
    assert_true(str_eq(elected, STR("a")));
    assert_int_equal(ask(t, "c", "a", 14000), HA_TAKE);
    assert_int_equal(news.n, 0); /* nothing that peers need to know yet */
    assert_int_equal(ask(t, "c", "a", 16000), HA_TAKE);
    assert_true(news.n > 0);
    assert_int_equal(ask(t, "c", "b", 45000), HA_REFUSE);
    assert_int_equal(ask(t, "c", "b", 46000), HA_TAKE);
    assert_int_equal(ask(t, "c", "a", 47000), HA_REFUSE);
    assert_int_equal(ask(t, "d", "a", 47000), HA_TAKE);
    assert_int_equal(ask(t, "e", "a", 47000), HA_TOO_MANY);
    ha_tracker_free(t);
    buf_deinit(&news);
}

static void a_node_that_has_just_started_does_not_overturn_the_others(void **state)
{
    struct ha_tracker *x = ha_tracker_new(&config), *y = ha_tracker_new(&config);
    struct buf of_x = { 0 }, of_y = { 0 };
    struct err err = { 0 };
    (void)state;
    assert_int_equal(ask(x, "c", "a", 0), HA_TAKE);
    assert_int_equal(ask(x, "c", "a", 20000), HA_TAKE);
    assert_int_equal(ask(y, "c", "b", 25000), HA_TAKE); /* it has not heard yet */
    ha_tracker_write(x, &of_x);
    ha_tracker_write(y, &of_y);
    assert_true(ha_tracker_merge(x, buf_view(&of_y), NOW + 26000, &err));
    assert_true(ha_tracker_merge(y, buf_view(&of_x), NOW + 26000, &err));
    assert_int_equal(ask(x, "c", "b", 27000), HA_REFUSE);
    assert_int_equal(ask(y, "c", "b", 27000), HA_REFUSE);
    assert_int_equal(ask(y, "c", "a", 27000), HA_TAKE);
    of_x.p[of_x.n - 1] ^= (char)0x80;
    assert_false(ha_tracker_merge(y, buf_view(&of_x), NOW, &err));
    buf_deinit(&of_x);
    buf_deinit(&of_y);
    buf_deinit(&news);
    ha_tracker_free(x);
    ha_tracker_free(y);
}

static void after_an_outage_of_the_receiver_the_elected_one_is_waited_for_once(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    (void)state;
    assert_int_equal(ask(t, "c", "a", 0), HA_TAKE);
    assert_int_equal(ask(t, "c", "b", 100000), HA_WAIT);
    assert_int_equal(ask(t, "c", "a", 105000), HA_TAKE);
    assert_int_equal(ask(t, "c", "b", 106000), HA_REFUSE);
    assert_int_equal(ask(t, "c", "b", 200000), HA_WAIT);
    assert_int_equal(ask(t, "c", "b", 214000), HA_WAIT);
    assert_int_equal(ask(t, "c", "b", 300000), HA_TAKE);
    ha_tracker_free(t);
    buf_deinit(&news);
}

static void an_election_at_the_start_of_all_time_is_forgotten(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    struct err err = { 0 };
    (void)state;
    const size_t record = pb_begin_delimited(&news);
    pb_write_str(&news, 1, STR("c"));
    pb_write_str(&news, 2, STR("b"));
    pb_write_i64(&news, 4, INT64_MIN);
    pb_end(&news, record);
    assert_true(ha_tracker_merge(t, buf_view(&news), NOW, &err));
    assert_int_equal(ask(t, "c", "a", 0), HA_TAKE);
    ha_tracker_free(t);
    buf_deinit(&news);
}

/* What a peer says of a cluster; times since NOW. */
static void hear(struct ha_tracker *t, struct str cluster, struct str replica, wall_ms since,
                 wall_ms seen, wall_ms now)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    const size_t record = pb_begin_delimited(&b);
    pb_write_str(&b, 1, cluster);
    pb_write_str(&b, 2, replica);
    pb_write_i64(&b, 3, NOW + since);
    pb_write_i64(&b, 4, NOW + seen);
    pb_end(&b, record);
    assert_true(ha_tracker_merge(t, buf_view(&b), NOW + now, &err));
    buf_deinit(&b);
}

/* "a 0 20": who is elected in each cluster, since when, and its last sign of life. */
static void assert_elections(const struct ha_tracker *t, const char *wanted)
{
    struct buf bytes = { 0 }, text = { 0 };
    struct str record;
    struct pb_reader pb;
    struct pb_field f;
    bool failed = false;
    ha_tracker_write(t, &bytes);
    for (struct str rest = buf_view(&bytes); pb_delimited(&rest, &record, &failed);)
        for (pb_reader_init(&pb, record); pb_next(&pb, &f);)
            if (f.number == 2)
                buf_str(&text, f.bytes);
            else if (f.number > 2)
                buf_printf(&text, " %lld", (long long)(pb_i64(&f) - NOW));
    assert_string_equal(buf_view(&text).p, wanted);
    buf_deinit(&bytes);
    buf_deinit(&text);
}

static void of_two_elections_the_older_stands_while_both_are_fresh(void **state)
{
    static const struct {
        const char *replica;
        wall_ms since, seen;
        const char *then;
    } cases[] = {
        { "x", 11, 79999, "m 10 50000" },   { "x", 11, 80000, "x 11 80000" },
        { "x", 9, 20001, "x 9 20001" },     { "x", 9, 20000, "m 10 50000" },
        { "a", 10, 50001, "a 10 50001" },   { "x", 10, 50001, "m 10 50000" },
        { "m", 9, 40000, "m 9 50000" },     { "m", 11, 60000, "m 10 60000" },
        { "m", 10, 100001, "m 10 100000" }, { "", 9, 50000, "m 10 50000" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct ha_tracker *t = ha_tracker_new(&config);
        hear(t, STR("c"), STR("m"), 10, 50000, 100000);
        hear(t, STR("c"), str_c(cases[i].replica), cases[i].since, cases[i].seen, 100000);
        assert_elections(t, cases[i].then);
        ha_tracker_free(t);
    }
}

static void signs_of_life_and_the_wait_have_their_exact_times(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    struct str elected;
    (void)state;
    assert_int_equal(ha_tracker_ask(t, STR("c"), STR("a"), NOW, &elected, &news), HA_TAKE);
    assert_true(str_eq(elected, STR("a")));
    assert_int_equal(ask(t, "c", "a", 14999), HA_TAKE);
    assert_elections(t, "a 0 0");
    assert_int_equal(ask(t, "c", "a", 15000), HA_TAKE);
    assert_elections(t, "a 0 15000");
    assert_int_equal(ask(t, "c", "b", 45000), HA_WAIT); /* nobody was here for the failover time */
    assert_int_equal(ask(t, "c", "b", 59999), HA_WAIT);
    assert_int_equal(ask(t, "c", "b", 60000), HA_TAKE);
    assert_elections(t, "b 60000 60000");
    assert_int_equal(ask(t, "c", "a", 60001), HA_REFUSE);
    assert_int_equal(ask(t, "c", "a", 90000), HA_TAKE); /* somebody was, just */
    ha_tracker_free(t);
    ha_tracker_free(NULL);
    buf_deinit(&news);
}

static void clusters_that_were_silent_for_half_an_hour_make_room(void **state)
{
    enum { HALF_HOUR = 1800000 };
    struct ha_tracker *t = ha_tracker_new(&config);
    (void)state;
    hear(t, STR("c"), STR("a"), 0, 0, HALF_HOUR + 1);
    assert_elections(t, "");
    hear(t, STR("c"), STR("a"), 0, 0, HALF_HOUR);
    assert_int_equal(ask(t, "d", "a", 0), HA_TAKE);
    hear(t, STR("e"), STR("a"), 1, 1, HALF_HOUR);
    assert_int_equal(ask(t, "e", "a", HALF_HOUR), HA_TOO_MANY);
    assert_int_equal(ask(t, "e", "b", HALF_HOUR + 1), HA_TAKE);
    assert_elections(t, "b 1800001 1800001");
    ha_tracker_free(t);
    buf_deinit(&news);
}

static void names_are_bounded_whoever_says_them(void **state)
{
    static const char text[HA_NAME_BYTES_MAX + 1];
    const struct str longest = { text, HA_NAME_BYTES_MAX }, too_long = { text, sizeof text };
    struct ha_tracker *t = ha_tracker_new(&config);
    struct str elected;
    struct err err = { 0 };
    (void)state;
    assert_int_equal(ha_tracker_ask(t, too_long, STR("a"), NOW, &elected, &news), HA_TOO_LONG);
    assert_int_equal(ha_tracker_ask(t, STR("c"), too_long, NOW, &elected, &news), HA_TOO_LONG);
    hear(t, too_long, STR("a"), 0, 0, 0);
    hear(t, STR("c"), too_long, 0, 0, 0);
    hear(t, STR_EMPTY, STR("a"), 0, 0, 0);
    assert_false(ha_tracker_merge(t, STR("\x05\x0a"), NOW, &err));
    assert_string_equal(err.text, "elections of the HA tracker are cut");
    assert_false(ha_tracker_merge(t, STR("\x01\x0a"), NOW, &err));
    assert_string_equal(err.text, "an election of the HA tracker is damaged");
    assert_elections(t, "");
    hear(t, longest, longest, 0, 0, 0);
    assert_int_equal(ha_tracker_ask(t, longest, STR("a"), NOW, &elected, &news), HA_REFUSE);
    assert_int_equal(ha_tracker_ask(t, longest, longest, NOW, &elected, &news), HA_TAKE);
    ha_tracker_free(t);
    buf_deinit(&news);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_other_one_takes_over_after_the_failover_time),
        cmocka_unit_test(a_node_that_has_just_started_does_not_overturn_the_others),
        cmocka_unit_test(after_an_outage_of_the_receiver_the_elected_one_is_waited_for_once),
        cmocka_unit_test(an_election_at_the_start_of_all_time_is_forgotten),
        cmocka_unit_test(of_two_elections_the_older_stands_while_both_are_fresh),
        cmocka_unit_test(signs_of_life_and_the_wait_have_their_exact_times),
        cmocka_unit_test(clusters_that_were_silent_for_half_an_hour_make_room),
        cmocka_unit_test(names_are_bounded_whoever_says_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
