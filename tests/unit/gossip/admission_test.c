/* Tests the verification of new nodes and of address changes. */
#include "unit/gossip/one_node.h"

enum { UNVERIFIED_BURST = 3 };
static struct one o;

static int start(void **state)
{
    (void)state;
    struct gossip_config config = one_config();
    config.unverified_burst = UNVERIFIED_BURST;
    one_new_with(&o, &config);
    one_no_probes(&o);
    return 0;
}
static int stop(void **state)
{
    (void)state;
    one_free(&o);
    return 0;
}

static void flood(const char *prefix, size_t n)
{
    char name[32];
    for (size_t i = 0; i < n; i++) {
        snprintf(name, sizeof name, "%s%zu", prefix, i);
        one_alive(&o, name, (unsigned)(1000 + i), 1);
        one_forget(&o);
    }
}

/* Acknowledges the last ping that was sent to `name`. */
static bool ack_last_ping(const char *name)
{
    for (size_t i = o.sent_count; i-- > 0;) {
        struct msg_ping ping;
        if (o.sent[i].type != MSG_PING || !msg_ping_decode(buf_view(&o.sent[i].body), &ping) ||
            !str_eq(ping.node, str_c(name)))
            continue;
        struct msg_ack ack = { .seq = ping.seq, .payload_nil = true };
        struct buf b = { 0 };
        msg_ack_encode(&b, &ack);
        one_packet(&o, one_addr(5), buf_view(&b));
        buf_deinit(&b);
        return true;
    }
    return false;
}

static void initial_burst_is_admitted_without_ping(void **state)
{
    (void)state;
    flood("f", 500);
    assert_int_equal(gossip_nodes_count(o.g), 1 + UNVERIFIED_BURST);
}

static void unverified_node_joins_after_ack(void **state)
{
    (void)state;
    flood("f", 3000);
    one_pass(&o, 20);
    one_forget(&o);
    one_alive(&o, "real", 5, 1);
    assert_int_equal(one_node_state(&o, "real"), -1);
    assert_null(one_effect(&o, GOSSIP_MEMBER_JOINED));
    one_pass(&o, 20); /* The newest node is pinged first. */
    assert_true(ack_last_ping("real"));
    assert_int_equal(one_node_state(&o, "real"), GOSSIP_ALIVE);
    assert_non_null(one_effect(&o, GOSSIP_MEMBER_JOINED));
}

static void unsolicited_ack_admits_no_node(void **state)
{
    (void)state;
    flood("f", UNVERIFIED_BURST);
    one_alive(&o, "late", 5, 1);
    for (uint32_t seq = 0; seq < 1000; seq++) {
        struct msg_ack ack = { .seq = seq, .payload_nil = true };
        struct buf b = { 0 };
        msg_ack_encode(&b, &ack);
        one_packet(&o, one_addr(5), buf_view(&b));
        buf_deinit(&b);
    }
    assert_int_equal(one_node_state(&o, "late"), -1);
}

static void unverified_nodes_are_not_gossiped(void **state)
{
    (void)state;
    flood("f", 100);
    one_pass(&o, 3000);
    struct msg_alive m;
    for (size_t i = 0; i < o.sent_count; i++)
        if (o.sent[i].type == MSG_ALIVE && msg_alive_decode(buf_view(&o.sent[i].body), &m))
            assert_true(str_eq(m.node, STR("self")) || m.node.n == 2); /* f0, f1, f2 */
}

/* Forges reports that `b`, which is at address 5, has left and is now at address 6. */
static void forge_move(void)
{
    one_alive(&o, "b", 5, 1);
    one_failure(&o, MSG_DEAD, "b", "b", 1);
    one_alive(&o, "b", 6, 2);
}
static struct gossip_addr address_of(const char *name)
{
    struct gossip_member m;
    assert_true(one_node(&o, name, &m));
    return m.addr;
}

static void move_is_ignored_if_old_address_responds(void **state)
{
    (void)state;
    forge_move();
    assert_true(ack_last_ping("b"));
    one_pass(&o, 5000);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(5)));
    one_alive(&o, "b", 5, 2); /* b refutes the report that it has left. */
    assert_int_equal(one_node_state(&o, "b"), GOSSIP_ALIVE);
    one_alive(&o, "b", 6, 3);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(5)));
}

static void departed_node_may_rejoin_at_new_address(void **state)
{
    (void)state;
    forge_move();
    assert_int_equal(one_node_state(&o, "b"), GOSSIP_GONE);
    one_pass(&o, 2000);
    assert_int_equal(one_node_state(&o, "b"), GOSSIP_ALIVE);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(6)));
}

static void ack_with_sequence_zero_admits_no_node(void **state)
{
    (void)state;
    struct buf b = { 0 };
    flood("f", UNVERIFIED_BURST + 2); /* The last node has not been pinged yet. */
    msg_ack_encode(&b, &(struct msg_ack){ .seq = 0 });
    one_packet(&o, one_addr(5), buf_view(&b));
    assert_int_equal(gossip_nodes_count(o.g), 1 + UNVERIFIED_BURST);
    buf_deinit(&b);
}

static void admission_budget_refills_every_10s_up_to_burst(void **state)
{
    (void)state;
    one_pass(&o, 50000);
    flood("f", UNVERIFIED_BURST + 1);
    one_pass(&o, 9999);
    flood("g", 1);
    assert_int_equal(gossip_nodes_count(o.g), 1 + UNVERIFIED_BURST);
    one_pass(&o, 2);
    flood("h", 2);
    assert_int_equal(gossip_nodes_count(o.g), 2 + UNVERIFIED_BURST);
}

static void challenges_are_paced_and_repeat_after_5s(void **state)
{
    (void)state;
    flood("f", UNVERIFIED_BURST);
    for (int i = 0; i < 3; i++)
        one_alive(&o, (const char *[]){ "a", "b", "c" }[i], 5, 1);
    one_pass(&o, 19);
    assert_int_equal(one_sent(&o, MSG_PING), 2);
    assert_false(ack_last_ping("b"));
    one_pass(&o, 4980);
    assert_int_equal(one_sent(&o, MSG_PING), 3);
    one_alive(&o, "a", 5, 1);
    one_pass(&o, 1);
    assert_int_equal(one_sent(&o, MSG_PING), 3);
    one_alive(&o, "a", 5, 1);
    assert_int_equal(one_sent(&o, MSG_PING), 4);
    assert_true(ack_last_ping("a") && ack_last_ping("c"));
    assert_int_equal(gossip_nodes_count(o.g), 3 + UNVERIFIED_BURST);
    one_alive(&o, "d", 5, 1); /* A missing ack never admits the node. */
    assert_int_equal(one_node_state(&o, "d"), -1);
}

static void full_waiting_list_evicts_oldest_node(void **state)
{
    (void)state;
    flood("f", UNVERIFIED_BURST);
    one_alive(&o, "first", 5, 1);
    flood("g", GOSSIP_WAITING_MAX - 1);
    assert_int_equal(counter_get(&o.stats.nodes_rejected), 0);
    flood("h", 1);
    one_alive(&o, "first", 5, 1);
    assert_int_equal(counter_get(&o.stats.nodes_rejected), 2);
    one_pass(&o, 10);
    assert_true(ack_last_ping("first"));
    assert_int_equal(one_node_state(&o, "first"), GOSSIP_ALIVE);
}

static void old_address_is_pinged_three_times_per_move(void **state)
{
    (void)state;
    forge_move();
    one_alive(&o, "b", 7, 3);
    one_pass(&o, 1499);
    assert_int_equal(one_sent(&o, MSG_PING), 3);
    assert_true(gossip_addr_eq(one_sent_first(&o, MSG_PING)->to, one_addr(5)) &&
                one_node_state(&o, "b") == GOSSIP_GONE);
    one_pass(&o, 1);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(6)));
    assert_true(ack_last_ping("b")); /* This ack comes too late. */
}

static void first_join_trusts_the_node_list(void **state)
{
    (void)state;
    struct buf b = { 0 };
    for (unsigned round = 0; round < 2; round++, buf_reset(&b)) {
        one_step(&o, &(struct gossip_event){ .kind = GOSSIP_JOIN, .addr = one_addr(2), .tag = 1 });
        const uint64_t id = one_effect(&o, GOSSIP_DIAL)->stream;
        one_stream(&o, GOSSIP_STREAM_OPENED, id, STR_EMPTY);
        one_state(&o, id, STR_EMPTY);
        msg_push_pull_encode(&b, &(struct msg_push_pull){ .nodes = 10 });
        for (unsigned i = 0; i < 10; i++)
            msg_node_encode(&b, &(struct msg_node){
                                    .name = { (char[]){ (char)('a' + round), (char)('a' + i) }, 2 },
                                    .addr = STR("\1\2\3\4"),
                                    .incarnation = 1,
                                    .vsn = { (const char *)msg_local_vsn, VSN_BYTES } });
        one_stream(&o, GOSSIP_STREAM_BYTES, id, buf_view(&b));
        assert_int_equal(gossip_nodes_count(o.g), 11 + round * UNVERIFIED_BURST);
    }
    buf_deinit(&b);
}

static void long_version_field_survives_verification(void **state)
{
    (void)state;
    const struct str vsn = STR("\1\5\2\0\0\0more");
    one_alive(&o, "b", 5, 1);
    flood("f", UNVERIFIED_BURST);
    one_alive_full(&o, STR("new"), one_addr(7), 1, STR_EMPTY, vsn);
    one_pass(&o, 20);
    assert_true(ack_last_ping("new"));
    assert_int_equal(one_node_state(&o, "new"), GOSSIP_ALIVE);
    one_failure(&o, MSG_DEAD, "b", "b", 1);
    one_alive_full(&o, STR("b"), one_addr(6), 2, STR_EMPTY, vsn);
    one_pass(&o, 1500);
    assert_true(gossip_addr_eq(address_of("b"), one_addr(6)));
}

static void only_latest_ping_to_old_address_is_valid(void **state)
{
    (void)state;
    forge_move();
    struct msg_ping first;
    assert_true(msg_ping_decode(buf_view(&one_sent_first(&o, MSG_PING)->body), &first));
    assert_int_equal(o.sent_count, 1); /* Nothing is piggybacked to an unverified address. */
    one_pass(&o, 500);
    assert_false(admission_ack(o.g, first.seq));
}

static void keyring_disables_verification(void **state)
{
    (void)state;
    struct gossip_keyring any = { 0 };
    const struct msg_alive m = { .node = STR("a"),
                                 .vsn = { (const char *)msg_local_vsn, VSN_BYTES } };
    flood("f", UNVERIFIED_BURST);
    o.g->seal.keyring = &any;
    const bool admitted = admission_allow_node(o.g, &m);
    o.g->seal.keyring = NULL;
    assert_true(admitted);
}

static void verified_node_frees_its_waiting_slot(void **state)
{
    (void)state;
    flood("f", UNVERIFIED_BURST);
    one_alive(&o, "a", 5, 1);
    assert_true(ack_last_ping("a"));
    assert_int_equal(o.g->admission.by_name.count, 0);
    assert_true(ack_last_ping("a")); /* A repeated ack matches no waiting node. */
    assert_int_equal(o.out.count, 0);
    flood("g", GOSSIP_WAITING_MAX);
    assert_int_equal(counter_get(&o.stats.nodes_rejected), 0); /* Its slot was freed. */
}

static void later_join_verifies_the_node_list(void **state)
{
    (void)state;
    struct buf b = { 0 };
    one_alive(&o, "a", 2, 1);
    one_step(&o, &(struct gossip_event){ .kind = GOSSIP_JOIN, .addr = one_addr(2), .tag = 1 });
    one_stream(&o, GOSSIP_STREAM_OPENED, 1, STR_EMPTY);
    one_state(&o, 1, STR_EMPTY);
    msg_push_pull_encode(&b, &(struct msg_push_pull){ .nodes = UNVERIFIED_BURST });
    for (size_t i = 0; i < UNVERIFIED_BURST; i++)
        msg_node_encode(&b,
                        &(struct msg_node){ .name = { "xxx", 1 + i },
                                            .addr = STR("\1\2\3\4"),
                                            .incarnation = 1,
                                            .vsn = { (const char *)msg_local_vsn, VSN_BYTES } });
    one_stream(&o, GOSSIP_STREAM_BYTES, 1, buf_view(&b));
    assert_int_equal(gossip_nodes_count(o.g), 1 + UNVERIFIED_BURST);
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(initial_burst_is_admitted_without_ping, start, stop),
        cmocka_unit_test_setup_teardown(unverified_node_joins_after_ack, start, stop),
        cmocka_unit_test_setup_teardown(unsolicited_ack_admits_no_node, start, stop),
        cmocka_unit_test_setup_teardown(unverified_nodes_are_not_gossiped, start, stop),
        cmocka_unit_test_setup_teardown(move_is_ignored_if_old_address_responds, start, stop),
        cmocka_unit_test_setup_teardown(departed_node_may_rejoin_at_new_address, start, stop),
        cmocka_unit_test_setup_teardown(ack_with_sequence_zero_admits_no_node, start, stop),
        cmocka_unit_test_setup_teardown(admission_budget_refills_every_10s_up_to_burst, start,
                                        stop),
        cmocka_unit_test_setup_teardown(challenges_are_paced_and_repeat_after_5s, start, stop),
        cmocka_unit_test_setup_teardown(full_waiting_list_evicts_oldest_node, start, stop),
        cmocka_unit_test_setup_teardown(old_address_is_pinged_three_times_per_move, start, stop),
        cmocka_unit_test_setup_teardown(first_join_trusts_the_node_list, start, stop),
        cmocka_unit_test_setup_teardown(long_version_field_survives_verification, start, stop),
        cmocka_unit_test_setup_teardown(only_latest_ping_to_old_address_is_valid, start, stop),
        cmocka_unit_test_setup_teardown(keyring_disables_verification, start, stop),
        cmocka_unit_test_setup_teardown(verified_node_frees_its_waiting_slot, start, stop),
        cmocka_unit_test_setup_teardown(later_join_verifies_the_node_list, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
