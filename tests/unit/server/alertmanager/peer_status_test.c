/* Tests the table of peer status messages and the cluster time that is derived from it. */
#include "server/alertmanager/peer_status.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { HOUR_MS = 3600000 };

struct fixture {
    struct peer_status_table *table;
    struct arena arena;
    struct api_peer peers[3];
    struct api_cluster members;
    mono_ms now;
    bool agreed; /* The flag to set in received status messages. */
};

static void begin(struct fixture *w)
{
    *w = (struct fixture){
        .table = peer_status_table_new(HOUR_MS),
        .now = { 1000 },
        .peers = { { STR("a"), STR("1:1") }, { STR("b"), STR("2:2") }, { STR("c"), STR("3:3") } }
    };
    arena_init(&w->arena, ARENA_NO_LIMIT);
    w->members = (struct api_cluster){ .name = STR("a"), .peers = w->peers, .peers_count = 3 };
}

static void end(struct fixture *w)
{
    peer_status_table_free(w->table);
    arena_deinit(&w->arena);
}

static void receive(struct fixture *w, struct str name, struct str address, wall_ms clock,
                    bool leaving)
{
    struct buf message = { 0 };
    const struct api_node n = { .name = name,
                                .address = address,
                                .version = STR("1"),
                                .config = 7,
                                .silences = 8,
                                .silences_count = 9,
                                .alerts_count = 10 };
    peer_status_encode(&message, &n, clock, w->agreed, leaving);
    peer_status_receive(w->table, w->now, 50000, STR("a"), buf_view(&message));
    buf_deinit(&message);
}

static struct api_op list(struct fixture *w)
{
    const struct api_node self = { .name = STR("a"), .self = true, .tocsin = true };
    struct api_op q = { 0 };
    peer_status_list(w->table, &w->arena, w->now, &w->members, &self, &q);
    return q;
}

static void members_are_listed_with_their_status(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    receive(&w, STR("b"), STR("2:2"), 52000, false);
    w.now.ms += 300;
    const struct api_op q = list(&w);
    assert_int_equal(q.nodes_count, 3);
    assert_true(q.nodes[0].self && q.nodes[0].up && str_eq(q.nodes[0].address, STR("1:1")));
    const struct api_node *b = &q.nodes[1];
    assert_true(b->tocsin && b->up && b->config == 7 && b->silences == 8 &&
                b->silences_count == 9 && b->alerts_count == 10);
    assert_int_equal(b->clock_ms, 2000);
    assert_int_equal(b->last_seen_age_ms, 300);
    assert_true(q.nodes[2].up && !q.nodes[2].tocsin); /* an Alertmanager */
    end(&w);
}

static void failed_peer_is_missing_unless_it_announced_leaving(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    receive(&w, STR("b"), STR("2:2"), 50000, false);
    receive(&w, STR("c"), STR("3:3"), 50000, false);
    w.members.peers_count = 1;
    assert_int_equal(list(&w).nodes_count, 3);
    assert_false(list(&w).nodes[1].up);
    receive(&w, STR("c"), STR("3:3"), 50000, true);
    assert_int_equal(list(&w).nodes_count, 2);
    w.now.ms += HOUR_MS + 1;
    assert_int_equal(list(&w).nodes_count, 1);
    end(&w);
}

static void cluster_time_follows_majority(void **state)
{
    struct fixture w;
    wall_ms at_zero;
    (void)state;
    begin(&w);

    /* There is no peer to compare with. */
    assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    receive(&w, STR("b"), STR("2:2"), 650000, false);

    /* Two clocks that disagree have no majority. */
    assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    receive(&w, STR("c"), STR("3:3"), 650100, false);
    assert_true(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    assert_in_range(at_zero + w.now.ms, 650000, 650100);

    /* Messages that arrive together may have been delayed. Only a later one confirms the jump.
         */
    w.now.ms += 30000;
    receive(&w, STR("b"), STR("2:2"), 660000, false);
    w.now.ms += 4999;
    receive(&w, STR("b"), STR("2:2"), 665000, false);
    assert_true(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    w.now.ms += 1;
    receive(&w, STR("b"), STR("2:2"), 665000, false);
    assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    w.now.ms += 61000; /* Peers that have not been seen recently are ignored. */
    assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    end(&w);
}

static void cluster_time_is_adopted_from_a_peer(void **state)
{
    struct fixture w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    receive(&w, STR("b"), STR("2:2"), 90000, false);
    assert_false(peer_status_cluster_time(w.table, w.now, &at_zero));
    w.agreed = true;

    /* This message does not match the peer's accepted clock. */
    receive(&w, STR("b"), STR("2:2"), 70000, false);
    assert_false(peer_status_cluster_time(w.table, w.now, &at_zero));
    receive(&w, STR("b"), STR("2:2"), 90000, false);
    assert_true(peer_status_cluster_time(w.table, w.now, &at_zero));
    assert_int_equal(at_zero + w.now.ms, 90000);
    w.now.ms += 61000;
    assert_false(peer_status_cluster_time(w.table, w.now, &at_zero));
    end(&w);
}

static void renamed_peer_has_only_one_clock_vote(void **state)
{
    struct fixture w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    receive(&w, STR("b"), STR("2:2"), 90000, false);
    receive(&w, STR("a"), STR("1:1"), 50000, false);
    assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    receive(&w, STR("b again"), STR("2:2"), 90000, false);
    assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    receive(&w, STR("c"), STR("3:3"), 90000, false);
    assert_true(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    end(&w);
}

static void peer_with_new_name_is_not_missing_under_old_name(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    receive(&w, STR("old"), STR("3:3"), 50000, false);
    const struct api_op q = list(&w);
    assert_int_equal(q.nodes_count, 3);
    assert_true(str_eq(q.nodes[2].name, STR("c")));
    end(&w);
}

static void single_node_lists_itself(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    w.members = (struct api_cluster){ .status = STR("disabled") };
    assert_int_equal(list(&w).nodes_count, 1);
    assert_true(list(&w).nodes[0].up);
    end(&w);
}

static void full_table_evicts_least_recently_seen(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    for (int i = 0; i < PEER_STATUS_PEERS_MAX + 5; i++) {
        char name[16] = { 'n', (char)('0' + i / 1000), (char)('0' + i / 100 % 10),
                          (char)('0' + i / 10 % 10), (char)('0' + i % 10) };
        w.now.ms++;
        receive(&w, str_c(name), STR_EMPTY, 50000, false);
    }
    const struct api_op q = list(&w);
    assert_int_equal(q.nodes_count, PEER_STATUS_PEERS_MAX + 3);
    assert_true(str_eq(q.nodes[3].name, STR("n0005")));
    end(&w);
}

static void messages_right_after_suspension_do_not_change_time(void **state)
{
    struct fixture w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    peer_status_paused(w.table, w.now);
    w.now.ms += 4999;
    for (int late = 0; late < 2; late++, w.now.ms++) {
        receive(&w, STR("b"), STR("2:2"), 10000, false);
        receive(&w, STR("c"), STR("3:3"), 10000, false);
        assert_int_equal(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero), late);
    }
    end(&w);
}

static void impossible_clock_is_ignored(void **state)
{
    static const wall_ms clocks[] = { -1, INT64_MIN, INT64_MAX };
    struct fixture w;
    wall_ms at_zero;
    (void)state;
    begin(&w);
    for (size_t i = 0; i < ARRAY_LEN(clocks); i++) {
        receive(&w, STR("b"), STR("2:2"), clocks[i], false);
        receive(&w, STR("c"), STR("3:3"), clocks[i], false);
        assert_false(peer_status_majority_clock(w.table, w.now, 50000, 5000, &at_zero));
    }
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(members_are_listed_with_their_status),
        cmocka_unit_test(failed_peer_is_missing_unless_it_announced_leaving),
        cmocka_unit_test(cluster_time_follows_majority),
        cmocka_unit_test(messages_right_after_suspension_do_not_change_time),
        cmocka_unit_test(cluster_time_is_adopted_from_a_peer),
        cmocka_unit_test(renamed_peer_has_only_one_clock_vote),
        cmocka_unit_test(impossible_clock_is_ignored),
        cmocka_unit_test(peer_with_new_name_is_not_missing_under_old_name),
        cmocka_unit_test(single_node_lists_itself),
        cmocka_unit_test(full_table_evicts_least_recently_seen),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
