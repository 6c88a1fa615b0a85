/* Tests that the HA tracker accepts one replica per cluster, whichever peer receives the request.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/pb.h"
#include "remote/ha_tracker.h"

#define NOW INT64_C(1700000000000)

static const struct ha_tracker_config config = { .update_ms = 15000,
                                                 .failover_ms = 30000,
                                                 .clusters_max = 2 };
static struct buf updates;

/* Simulates a request from a replica `at` ms after NOW. Leaves what is to be broadcast in
 * `updates`. */
static enum ha_result check_replica(struct ha_tracker *t, const char *cluster, const char *replica,
                                    wall_ms at)
{
    struct str elected;
    buf_reset(&updates);
    return ha_tracker_check(t, str_c(cluster), str_c(replica), NOW + at, &elected, &updates);
}

/* Replicas a and b of cluster c send requests at the given times in ms. The tracker refreshes an
 * election after 15 s, fails over after 30 s, and holds at most two clusters. */
static void ha_tracker_elects_standby_after_failover_timeout(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    (void)state;
    assert_int_equal(check_replica(t, "c", "a", 0), HA_ACCEPT);
    assert_true(updates.n > 0);
    struct str elected = STR_EMPTY;
    assert_int_equal(ha_tracker_check(t, STR("c"), STR("b"), NOW + 1000, &elected, &updates),
                     HA_REJECT);
    assert_true(str_eq(elected, STR("a")));
    assert_int_equal(check_replica(t, "c", "a", 14000), HA_ACCEPT);
    assert_int_equal(updates.n, 0); /* There is nothing to broadcast yet. */
    assert_int_equal(check_replica(t, "c", "a", 16000), HA_ACCEPT);
    assert_true(updates.n > 0);

    /* Replica a was last seen at 16 s, so b takes over at 46 s. */
    assert_int_equal(check_replica(t, "c", "b", 45000), HA_REJECT);
    assert_int_equal(check_replica(t, "c", "b", 46000), HA_ACCEPT);
    assert_int_equal(check_replica(t, "c", "a", 47000), HA_REJECT);

    /* A second cluster fits, but a third does not. */
    assert_int_equal(check_replica(t, "d", "a", 47000), HA_ACCEPT);
    assert_int_equal(check_replica(t, "e", "a", 47000), HA_TOO_MANY);
    ha_tracker_free(t);
    buf_deinit(&updates);
}

/* Node x elects replica a, and node y later elects b. After they exchange their state, both follow
 * the older election. */
static void new_node_does_not_override_ha_tracker_election(void **state)
{
    struct ha_tracker *x = ha_tracker_new(&config), *y = ha_tracker_new(&config);
    struct buf of_x = { 0 }, of_y = { 0 };
    struct err err = { 0 };
    (void)state;
    assert_int_equal(check_replica(x, "c", "a", 0), HA_ACCEPT);
    assert_int_equal(check_replica(x, "c", "a", 20000), HA_ACCEPT);

    /* This node has not received the election yet. */
    assert_int_equal(check_replica(y, "c", "b", 25000), HA_ACCEPT);
    ha_tracker_write(x, &of_x);
    ha_tracker_write(y, &of_y);
    assert_true(ha_tracker_merge(x, buf_view(&of_y), NOW + 26000, &err));
    assert_true(ha_tracker_merge(y, buf_view(&of_x), NOW + 26000, &err));
    assert_int_equal(check_replica(x, "c", "b", 27000), HA_REJECT);
    assert_int_equal(check_replica(y, "c", "b", 27000), HA_REJECT);
    assert_int_equal(check_replica(y, "c", "a", 27000), HA_ACCEPT);

    /* Corrupt state is rejected. */
    of_x.p[of_x.n - 1] ^= (char)0x80;
    assert_false(ha_tracker_merge(y, buf_view(&of_x), NOW, &err));
    buf_deinit(&of_x);
    buf_deinit(&of_y);
    buf_deinit(&updates);
    ha_tracker_free(x);
    ha_tracker_free(y);
}

/* If no replica has sent anything for the 30 s failover timeout, the receiver itself may have been
 * unreachable. Standby b must then wait 15 s for the elected replica a, which returns the first
 * time. */
static void ha_tracker_grants_one_grace_period_after_own_outage(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    (void)state;
    assert_int_equal(check_replica(t, "c", "a", 0), HA_ACCEPT);
    assert_int_equal(check_replica(t, "c", "b", 100000), HA_WAIT);
    assert_int_equal(check_replica(t, "c", "a", 105000), HA_ACCEPT);
    assert_int_equal(check_replica(t, "c", "b", 106000), HA_REJECT);

    /* The second time, a stays away. Another long pause does not restart the wait. */
    assert_int_equal(check_replica(t, "c", "b", 200000), HA_WAIT);
    assert_int_equal(check_replica(t, "c", "b", 214000), HA_WAIT);
    assert_int_equal(check_replica(t, "c", "b", 300000), HA_ACCEPT);
    ha_tracker_free(t);
    buf_deinit(&updates);
}

/* A peer reports that cluster c (field 1) has elected replica b (field 2), last seen at INT64_MIN
 * (field 4). The election counts as expired, so replica a is accepted. */
static void ha_tracker_election_with_minimum_timestamp_is_ignored(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    struct err err = { 0 };
    (void)state;
    const size_t record = pb_begin_delimited(&updates);
    pb_write_str(&updates, 1, STR("c"));
    pb_write_str(&updates, 2, STR("b"));
    pb_write_i64(&updates, 4, INT64_MIN);
    pb_end(&updates, record);
    assert_true(ha_tracker_merge(t, buf_view(&updates), NOW, &err));
    assert_int_equal(check_replica(t, "c", "a", 0), HA_ACCEPT);
    ha_tracker_free(t);
    buf_deinit(&updates);
}

/* Merges a peer's election. Times are relative to NOW. */
static void merge_election(struct ha_tracker *t, struct str cluster, struct str replica,
                           wall_ms since, wall_ms seen, wall_ms now)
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

/* Checks the elected replica, election time and last-seen time of each cluster, as in "a 0 20". */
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

/* At 100000 ms, the tracker knows that replica m was elected at 10 and last seen at 50000. Each
 * case merges a peer's election and gives the result as "replica since seen". If the last-seen
 * times differ by the failover timeout of 30000 or more, the later one wins. Otherwise the older
 * election wins, and then the smaller name. Elections of the same replica are combined, a future
 * time is clamped, and an empty name is ignored. */
static void older_ha_tracker_election_wins_while_both_are_fresh(void **state)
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
        merge_election(t, STR("c"), STR("m"), 10, 50000, 100000);
        merge_election(t, STR("c"), str_c(cases[i].replica), cases[i].since, cases[i].seen, 100000);
        assert_elections(t, cases[i].then);
        ha_tracker_free(t);
    }
}

/* The update interval and the grace period are 15000 ms, and the failover timeout is 30000 ms.
 * Elections are shown as "replica elected-at last-seen". */
static void ha_tracker_update_and_grace_periods_are_exact(void **state)
{
    struct ha_tracker *t = ha_tracker_new(&config);
    struct str elected;
    (void)state;
    assert_int_equal(ha_tracker_check(t, STR("c"), STR("a"), NOW, &elected, &updates), HA_ACCEPT);
    assert_true(str_eq(elected, STR("a")));
    assert_int_equal(check_replica(t, "c", "a", 14999), HA_ACCEPT);
    assert_elections(t, "a 0 0");
    assert_int_equal(check_replica(t, "c", "a", 15000), HA_ACCEPT);
    assert_elections(t, "a 0 15000");

    /* No request has arrived for the failover timeout. */
    assert_int_equal(check_replica(t, "c", "b", 45000), HA_WAIT);
    assert_int_equal(check_replica(t, "c", "b", 59999), HA_WAIT);
    assert_int_equal(check_replica(t, "c", "b", 60000), HA_ACCEPT);
    assert_elections(t, "b 60000 60000");
    assert_int_equal(check_replica(t, "c", "a", 60001), HA_REJECT);

    /* A request arrived just within the timeout. */
    assert_int_equal(check_replica(t, "c", "a", 90000), HA_ACCEPT);
    ha_tracker_free(t);
    ha_tracker_free(NULL);
    buf_deinit(&updates);
}

/* The tracker holds two clusters. A cluster expires after more than half an hour of inactivity. */
static void ha_tracker_evicts_inactive_clusters_at_the_limit(void **state)
{
    enum { HALF_HOUR = 1800000 };
    struct ha_tracker *t = ha_tracker_new(&config);
    (void)state;

    /* A peer's election that has already expired is ignored. */
    merge_election(t, STR("c"), STR("a"), /*since=*/0, /*seen=*/0, /*now=*/HALF_HOUR + 1);
    assert_elections(t, "");

    /* Clusters c and d, last seen at 0, fill the tracker. Cluster e fits only once they expire. */
    merge_election(t, STR("c"), STR("a"), /*since=*/0, /*seen=*/0, /*now=*/HALF_HOUR);
    assert_int_equal(check_replica(t, "d", "a", 0), HA_ACCEPT);
    merge_election(t, STR("e"), STR("a"), /*since=*/1, /*seen=*/1, /*now=*/HALF_HOUR);
    assert_int_equal(check_replica(t, "e", "a", HALF_HOUR), HA_TOO_MANY);
    assert_int_equal(check_replica(t, "e", "b", HALF_HOUR + 1), HA_ACCEPT);
    assert_elections(t, "b 1800001 1800001");
    ha_tracker_free(t);
    buf_deinit(&updates);
}

static void ha_tracker_rejects_long_names_from_senders_and_peers(void **state)
{
    static const char text[HA_NAME_BYTES_MAX + 1];
    const struct str longest = { text, HA_NAME_BYTES_MAX }, too_long = { text, sizeof text };
    struct ha_tracker *t = ha_tracker_new(&config);
    struct str elected;
    struct err err = { 0 };
    (void)state;
    assert_int_equal(ha_tracker_check(t, too_long, STR("a"), NOW, &elected, &updates), HA_TOO_LONG);
    assert_int_equal(ha_tracker_check(t, STR("c"), too_long, NOW, &elected, &updates), HA_TOO_LONG);
    merge_election(t, too_long, STR("a"), /*since=*/0, /*seen=*/0, /*now=*/0);
    merge_election(t, STR("c"), too_long, /*since=*/0, /*seen=*/0, /*now=*/0);
    merge_election(t, STR_EMPTY, STR("a"), /*since=*/0, /*seen=*/0, /*now=*/0);

    /* Malformed records from a peer are errors. */
    assert_false(ha_tracker_merge(t, STR("\x05\x0a"), NOW, &err));
    assert_string_equal(err.text, "HA tracker election records are truncated");
    assert_false(ha_tracker_merge(t, STR("\x01\x0a"), NOW, &err));
    assert_string_equal(err.text, "HA tracker election record is corrupt");
    assert_elections(t, "");

    /* Names of exactly the maximum length are accepted. */
    merge_election(t, longest, longest, /*since=*/0, /*seen=*/0, /*now=*/0);
    assert_int_equal(ha_tracker_check(t, longest, STR("a"), NOW, &elected, &updates), HA_REJECT);
    assert_int_equal(ha_tracker_check(t, longest, longest, NOW, &elected, &updates), HA_ACCEPT);
    ha_tracker_free(t);
    buf_deinit(&updates);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ha_tracker_elects_standby_after_failover_timeout),
        cmocka_unit_test(new_node_does_not_override_ha_tracker_election),
        cmocka_unit_test(ha_tracker_grants_one_grace_period_after_own_outage),
        cmocka_unit_test(ha_tracker_election_with_minimum_timestamp_is_ignored),
        cmocka_unit_test(older_ha_tracker_election_wins_while_both_are_fresh),
        cmocka_unit_test(ha_tracker_update_and_grace_periods_are_exact),
        cmocka_unit_test(ha_tracker_evicts_inactive_clusters_at_the_limit),
        cmocka_unit_test(ha_tracker_rejects_long_names_from_senders_and_peers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
