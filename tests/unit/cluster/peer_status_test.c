/* Tests the table of peer status messages and the clock skew that is derived from it. */
#include "cluster/peer_status.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { HOUR_MS = 3600000 };

struct fixture {
    struct peer_status_table *table;
    struct arena arena;
    struct replica_member peers[3];
    struct replica_view members;
    mono_ms now;
};

static void begin(struct fixture *w)
{
    *w = (struct fixture){
        .table = peer_status_table_new(HOUR_MS),
        .now = { 1000 },
        .peers = { { STR("a"), STR("1:1") }, { STR("b"), STR("2:2") }, { STR("c"), STR("3:3") } }
    };
    arena_init(&w->arena, ARENA_NO_LIMIT);
    w->members = (struct replica_view){ .name = STR("a"), .members = w->peers, .members_count = 3 };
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
    const struct replica_status n = { .name = name,
                                      .address = address,
                                      .version = STR("1"),
                                      .config = 7,
                                      .silences = 8,
                                      .silences_count = 9,
                                      .alerts_count = 10,
                                      .rules = { .hash = 11, .count = 12 },
                                      .reload_failed = true,
                                      .shard = 300,
                                      .phase = STR("syncing") };
    peer_status_encode(&message, &n, clock, leaving ? PEER_STATUS_LEAVING : PEER_STATUS_STAYING);
    peer_status_receive(w->table, w->now, STR("a"), buf_view(&message));
    buf_deinit(&message);
}

/* The local wall clock shows 50000 when the test begins. */
static wall_ms wall(const struct fixture *w)
{
    return 49000 + w->now.ms;
}

struct listing {
    const struct replica_status *nodes;
    size_t nodes_count;
};

static struct listing list(struct fixture *w)
{
    const struct replica_status self = { .name = STR("a"), .self = true, .tocsin = true };
    struct listing q = { 0 };
    q.nodes =
        peer_status_list(w->table, &w->arena, w->now, wall(w), &w->members, &self, &q.nodes_count);
    return q;
}

static void members_are_listed_with_their_status(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    receive(&w, STR("b"), STR("2:2"), 52000, false);
    w.now.ms += 300;
    const struct listing q = list(&w);
    assert_int_equal(q.nodes_count, 3);
    assert_true(q.nodes[0].self && q.nodes[0].up && str_eq(q.nodes[0].address, STR("1:1")));
    const struct replica_status *b = &q.nodes[1];
    assert_true(b->tocsin && b->up && b->config == 7 && b->silences == 8 &&
                b->silences_count == 9 && b->alerts_count == 10);
    assert_true(str_eq(b->phase, STR("syncing")));
    assert_true(b->rules.hash == 11 && b->rules.count == 12 && b->reload_failed && b->shard == 300);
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
    w.members.members_count = 1;
    assert_int_equal(list(&w).nodes_count, 3);
    assert_false(list(&w).nodes[1].up);
    receive(&w, STR("c"), STR("3:3"), 50000, true);
    assert_int_equal(list(&w).nodes_count, 2);
    w.now.ms += HOUR_MS + 1;
    assert_int_equal(list(&w).nodes_count, 1);
    end(&w);
}

static void peer_with_new_name_is_not_missing_under_old_name(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    receive(&w, STR("old"), STR("3:3"), 50000, false);
    const struct listing q = list(&w);
    assert_int_equal(q.nodes_count, 3);
    assert_true(str_eq(q.nodes[2].name, STR("c")));
    end(&w);
}

static void skew_is_the_largest_recent_difference(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    receive(&w, STR("b"), STR("2:2"), 57000, false);
    receive(&w, STR("c"), STR("3:3"), 41000, false);
    assert_int_equal(peer_status_skew_ms(w.table, w.now, wall(&w)), 9000);

    /* A step of the local clock needs no further message. */
    assert_int_equal(peer_status_skew_ms(w.table, w.now, wall(&w) - 9000), 16000);

    /* A peer that restarts under a new name replaces its old reading. */
    receive(&w, STR("c again"), STR("3:3"), 50000, false);
    w.now.ms += 59999;
    assert_int_equal(peer_status_skew_ms(w.table, w.now, wall(&w)), 7000);
    w.now.ms++;
    assert_int_equal(peer_status_skew_ms(w.table, w.now, wall(&w)), 0);
    end(&w);
}

/* The bytes follow docs/formats/gossip.md, without the optional fields. */
static void status_without_a_phase_is_accepted(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    peer_status_receive(w.table, w.now, STR("a"), STR("\1\7\0\0\0\2\0\1b\0\0\0"));
    const struct replica_status *b = &list(&w).nodes[1];
    assert_true(b->tocsin && b->config == 7 && b->phase.n == 0);
    assert_true(b->rules.hash == 0 && !b->reload_failed && b->shard == 0);
    end(&w);
}

static void single_node_lists_itself(void **state)
{
    struct fixture w;
    (void)state;
    begin(&w);
    w.members = (struct replica_view){ 0 };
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
    const struct listing q = list(&w);
    assert_int_equal(q.nodes_count, PEER_STATUS_PEERS_MAX + 3);
    assert_true(str_eq(q.nodes[3].name, STR("n0005")));
    end(&w);
}

static void impossible_clock_is_ignored(void **state)
{
    static const wall_ms clocks[] = { -1, INT64_MIN, INT64_MAX };
    struct fixture w;
    (void)state;
    begin(&w);
    for (size_t i = 0; i < ARRAY_LEN(clocks); i++) {
        receive(&w, STR("b"), STR("2:2"), clocks[i], false);
        receive(&w, STR("c"), STR("3:3"), clocks[i], false);
        assert_int_equal(peer_status_skew_ms(w.table, w.now, wall(&w)), 0);
    }
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(members_are_listed_with_their_status),
        cmocka_unit_test(failed_peer_is_missing_unless_it_announced_leaving),
        cmocka_unit_test(impossible_clock_is_ignored),
        cmocka_unit_test(peer_with_new_name_is_not_missing_under_old_name),
        cmocka_unit_test(skew_is_the_largest_recent_difference),
        cmocka_unit_test(status_without_a_phase_is_accepted),
        cmocka_unit_test(single_node_lists_itself),
        cmocka_unit_test(full_table_evicts_least_recently_seen),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
