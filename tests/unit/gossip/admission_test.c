/* Tests the verification of new nodes and of address changes. Without encryption, any host can
 * forge both, so the local node checks them with a ping, which is called a challenge. */
#include "unit/gossip/local_node.h"

enum {
    UNVERIFIED_BURST = 3, /* This many new nodes are admitted without a challenge. */
    CHALLENGE_INTERVAL_MS = 10,
    CHALLENGE_TIMEOUT_MS = 5000,
    MOVE_VERIFICATION_MS = 3 * PROBE_TIMEOUT_MS,
};

#define OLD_ADDRESS host(5)
#define NEW_ADDRESS host(6)

static unsigned forged_count;

static int set_up(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.unverified_burst = UNVERIFIED_BURST;
    start_node_without_probes(config);
    forged_count = 0;
    return 0;
}

/* Announces new nodes that never respond: forged0, forged1 and so on. */
static void announce_forged_nodes(unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        add_alertmanager(numbered("forged", forged_count), host(1000 + forged_count));
        forged_count++;
    }
    forget_sent();
}

/* The first few new nodes are admitted unchecked. After this call, a new node must first ack a
 * ping, the challenge. */
static void use_up_unverified_burst(void)
{
    announce_forged_nodes(UNVERIFIED_BURST);
}

static void announce_node(const char *name)
{
    receive_alive(name, .addr = host(5), .incarnation = 1);
}

static size_t admitted_nodes(void)
{
    return gossip_nodes_count(local.gossip) - 1; /* The local node does not count. */
}

/* Returns the sequence number of the last ping to a node, or 0 if none was sent. */
static uint32_t last_challenge_to(const char *name)
{
    uint32_t seq = 0;
    for (size_t i = 0; i < local.sent_count; i++) {
        struct msg_ping ping;
        if (local.sent[i].type == MSG_PING && msg_ping_decode(local.sent[i].body, &ping) &&
            str_eq(ping.node, str_c(name)))
            seq = ping.seq;
    }
    return seq;
}

static void ack_challenge(const char *name)
{
    const uint32_t seq = last_challenge_to(name);
    assert_int_not_equal(seq, 0);
    receive_gossip(ack_message(.seq = seq));
}

/* ---- New nodes ---- */

/* The first UNVERIFIED_BURST new nodes are admitted unchecked. The others must ack a ping, which
 * forged nodes never do. */
static void flood_of_new_nodes_admits_only_the_burst(void **state)
{
    (void)state;
    announce_forged_nodes(500);

    assert_int_equal(admitted_nodes(), UNVERIFIED_BURST);
}

/* After the flood, a new node becomes a member only when it acks a verification ping
 * (challenge). */
static void real_node_after_a_flood_joins_when_it_acks(void **state)
{
    (void)state;
    announce_forged_nodes(3000);
    advance_ms(2 * CHALLENGE_INTERVAL_MS);

    announce_node("real");
    assert_false(is_known("real"));
    assert_int_equal(count_effects(GOSSIP_MEMBER_JOINED), 0);

    /* The newest node is challenged first, so the flood does not delay it. */
    advance_ms(CHALLENGE_INTERVAL_MS);
    ack_challenge("real");
    assert_int_equal(record_of("real").state, GOSSIP_ALIVE);
    assert_int_equal(count_effects(GOSSIP_MEMBER_JOINED), 1);
}

/* "late" must ack a verification ping to join. An attacker who cannot see that ping tries the low
 * sequence numbers that a counter would produce. */
static void ack_with_guessed_sequence_number_admits_no_node(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("late");

    for (unsigned seq = 0; seq < 1000; seq++)
        receive_gossip(ack_message(.seq = seq));

    assert_false(is_known("late"));
}

/* A node that has not been pinged yet has no sequence number, which must not match an ack of 0. */
static void ack_with_sequence_zero_admits_no_node(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("challenged");
    announce_node("not-yet-challenged");

    receive_gossip(ack_message(.seq = 0));

    assert_int_equal(admitted_nodes(), UNVERIFIED_BURST);
}

/* Only the first UNVERIFIED_BURST forged nodes become members. Every alive message that is sent
 * must be about one of them or about the local node. */
static void unverified_nodes_are_not_gossiped(void **state)
{
    (void)state;
    announce_forged_nodes(100);

    advance_ms(3000);

    size_t about_members = count_sent_alive("self", /*incarnation=*/1);
    for (unsigned i = 0; i < UNVERIFIED_BURST; i++)
        about_members += count_sent_alive(numbered("forged", i), /*incarnation=*/1);
    assert_int_equal(count_sent(MSG_ALIVE), about_members);
}

/* The budget is the number of new nodes that may become members without acking a ping. */
static void admission_budget_refills_every_10s_up_to_burst(void **state)
{
    (void)state;
    advance_ms(50000); /* Idle time does not raise the budget above the burst. */
    announce_forged_nodes(UNVERIFIED_BURST + 1);

    advance_ms(9999);
    announce_forged_nodes(1);
    assert_int_equal(admitted_nodes(), UNVERIFIED_BURST);

    advance_ms(1);
    announce_forged_nodes(2);
    assert_int_equal(admitted_nodes(), UNVERIFIED_BURST + 1);
}

/* One verification ping (challenge) is sent per interval, in the order a, c, b. last_challenge_to()
 * returns 0 for a node that has not been pinged. */
static void challenges_are_paced_with_the_newest_node_first(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("a"); /* It is challenged at once. */
    announce_node("b");
    announce_node("c");

    advance_ms(2 * CHALLENGE_INTERVAL_MS - 1);
    assert_int_equal(count_sent(MSG_PING), 2);
    assert_int_equal(last_challenge_to("b"), 0);

    advance_ms(1);
    assert_int_equal(count_sent(MSG_PING), 3);
}

/* Each new node waits for the ack of its own ping (challenge). "b" and "d" send none. */
static void ack_admits_only_the_challenged_node(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("a");
    announce_node("b");
    announce_node("c");
    advance_ms(CHALLENGE_TIMEOUT_MS);

    ack_challenge("a");
    ack_challenge("c");
    announce_node("d");

    assert_int_equal(admitted_nodes(), UNVERIFIED_BURST + 2);
    assert_false(is_known("b"));
    assert_false(is_known("d"));
}

/* An announcement causes no second verification ping (challenge) until the first has timed out. */
static void repeated_announcement_is_challenged_again_after_5s(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("a");

    advance_ms(CHALLENGE_TIMEOUT_MS - 1);
    announce_node("a");
    advance_ms(1);
    assert_int_equal(count_sent(MSG_PING), 1);

    announce_node("a");
    assert_int_equal(count_sent(MSG_PING), 2);
    ack_challenge("a");
    assert_true(is_known("a"));
}

/* The waiting list holds the new nodes that have not acked their verification ping yet. */
static void full_waiting_list_evicts_oldest_node(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("oldest");
    announce_forged_nodes(GOSSIP_WAITING_MAX - 1);
    assert_int_equal(counter_get(&local.stats.nodes_rejected), 0);

    announce_forged_nodes(1);
    assert_int_equal(counter_get(&local.stats.nodes_rejected), 1);

    /* The evicted node can start over, which evicts the next one. */
    announce_node("oldest");
    assert_int_equal(counter_get(&local.stats.nodes_rejected), 2);
    advance_ms(CHALLENGE_INTERVAL_MS);
    ack_challenge("oldest");
    assert_int_equal(record_of("oldest").state, GOSSIP_ALIVE);
}

/* New nodes wait in a list, indexed by admission.by_name, until they ack a ping. After "a" has done
 * so, the list must hold its full capacity without an eviction. */
static void verified_node_frees_its_waiting_slot(void **state)
{
    (void)state;
    use_up_unverified_burst();
    announce_node("a");

    ack_challenge("a");
    assert_int_equal(local.gossip->admission.by_name.count, 0);

    ack_challenge("a"); /* A repeated ack matches no waiting node. */
    expect_no_effects();

    announce_forged_nodes(GOSSIP_WAITING_MAX);
    assert_int_equal(counter_get(&local.stats.nodes_rejected), 0);
}

/* memberlist ignores bytes after the six protocol versions, so they must not keep a node out. */
static void new_node_with_overlong_version_field_is_verified(void **state)
{
    (void)state;
    use_up_unverified_burst();
    receive_alive("new", .addr = host(7), .incarnation = 1,
                  .vsn = concat(DEFAULT_VERSIONS, STR("more")));

    ack_challenge("new");

    assert_int_equal(record_of("new").state, GOSSIP_ALIVE);
}

/* Only a holder of the cluster key can encrypt an announcement, so no ping has to verify it. */
static void encrypted_cluster_admits_nodes_without_challenge(void **state)
{
    (void)state;
    use_up_unverified_burst();
    local.seal.keyring = new_keyring(SECRET_KEY);
    handle_event(GOSSIP_KEYRING, .keyring = local.seal.keyring);
    struct buf encrypted = { 0 };
    packet_seal(&local.seal, &local.scratch, &encrypted,
                alive_message("a", .addr = host(2), .incarnation = 1), /*crc=*/false);

    receive_gossip(temporary(&encrypted));

    assert_true(is_known("a"));
}

/* ---- Node lists ---- */

static void join_peer_that_lists_ten_nodes(const char *name_prefix)
{
    struct node_report nodes[10];
    for (size_t i = 0; i < ARRAY_LEN(nodes); i++)
        nodes[i] = (struct node_report){ .name = numbered(name_prefix, i),
                                         .addr = host(9),
                                         .incarnation = 1 };
    join_with_response(push_pull_message(.nodes = nodes, .nodes_count = ARRAY_LEN(nodes)));
}

/* A node without peers accepts all nodes that the joined peer lists. Later, only UNVERIFIED_BURST
 * new nodes are admitted without acking a ping, and none acks here. */
static void only_the_first_join_trusts_the_node_list(void **state)
{
    (void)state;
    join_peer_that_lists_ten_nodes("first");
    assert_int_equal(admitted_nodes(), 10);

    join_peer_that_lists_ten_nodes("second");
    assert_int_equal(admitted_nodes(), 10 + UNVERIFIED_BURST);
}

/* "a" counts towards the UNVERIFIED_BURST nodes that are admitted without acking a ping. */
static void join_of_a_node_with_one_peer_verifies_the_node_list(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));

    join_peer_that_lists_ten_nodes("listed");

    assert_int_equal(admitted_nodes(), UNVERIFIED_BURST);
}

/* ---- Address changes ---- */

/* Reports that a member at OLD_ADDRESS has left and has returned at NEW_ADDRESS. Any host could
 * forge this, so the local node first pings (challenges) the old address. */
static void report_move(const char *name)
{
    add_alertmanager(name, OLD_ADDRESS);
    receive_leave(name);
    receive_alive(name, .addr = NEW_ADDRESS, .incarnation = 2);
}

/* A forged report says that "b" has left and returned at NEW_ADDRESS. The local node pings the old
 * address, and the ack shows that "b" is still there. */
static void move_is_ignored_if_old_address_responds(void **state)
{
    (void)state;
    report_move("b");

    ack_challenge("b");
    advance_ms(5000);
    assert_addr_equal(record_of("b").addr, OLD_ADDRESS);

    /* The real node refutes the report that it has left, and keeps its name. */
    receive_alive("b", .addr = OLD_ADDRESS, .incarnation = 2);
    assert_int_equal(record_of("b").state, GOSSIP_ALIVE);
    receive_alive("b", .addr = NEW_ADDRESS, .incarnation = 3);
    assert_addr_equal(record_of("b").addr, OLD_ADDRESS);
}

/* "b" is reported to have left and returned at NEW_ADDRESS. It stays in the state "gone" until
 * three pings to its old address have timed out. */
static void move_is_applied_after_three_pings_without_ack(void **state)
{
    (void)state;
    report_move("b");

    advance_ms(MOVE_VERIFICATION_MS - 1);
    assert_int_equal(count_sent_to(MSG_PING, OLD_ADDRESS), 3);
    assert_int_equal(record_of("b").state, GOSSIP_GONE);

    advance_ms(1);
    assert_int_equal(record_of("b").state, GOSSIP_ALIVE);
    assert_addr_equal(record_of("b").addr, NEW_ADDRESS);

    ack_challenge("b"); /* This ack comes too late. */
    assert_addr_equal(record_of("b").addr, NEW_ADDRESS);
}

/* While three pings to the old address verify the move to NEW_ADDRESS, a third address is
 * announced. It must neither cause more pings nor replace the pending address. */
static void second_move_during_verification_is_ignored(void **state)
{
    (void)state;
    report_move("b");

    receive_alive("b", .addr = host(7), .incarnation = 3);
    advance_ms(MOVE_VERIFICATION_MS);

    assert_int_equal(count_sent(MSG_PING), 3);
    assert_addr_equal(record_of("b").addr, NEW_ADDRESS);
}

/* report_move() claims that "b" has a new address. Once "b" announces itself at the old one, no
 * more pings are needed to verify that claim. */
static void move_is_cancelled_when_node_returns_at_old_address(void **state)
{
    (void)state;
    report_move("b");
    forget_sent();

    receive_alive("b", .addr = OLD_ADDRESS, .incarnation = 2);
    advance_ms(MOVE_VERIFICATION_MS);

    assert_int_equal(count_sent(MSG_PING), 0);
    assert_int_equal(counter_get(&local.stats.name_conflicts), 0);
}

/* memberlist ignores bytes after the six protocol versions. The old address acks no ping, so the
 * move is applied as usual. */
static void move_with_overlong_version_field_is_verified(void **state)
{
    (void)state;
    add_alertmanager("b", OLD_ADDRESS);
    receive_leave("b");

    receive_alive("b", .addr = NEW_ADDRESS, .incarnation = 2,
                  .vsn = concat(DEFAULT_VERSIONS, STR("more")));
    advance_ms(MOVE_VERIFICATION_MS);

    assert_addr_equal(record_of("b").addr, NEW_ADDRESS);
}

/* The reported move queues gossip about "b", and causes a verification ping (challenge) to its old
 * address. Unlike other pings, this one must not share its packet with queued gossip. */
static void challenge_carries_no_piggybacked_messages(void **state)
{
    (void)state;
    report_move("b");

    assert_int_equal(count_sent(MSG_PING), 1);
    assert_int_equal(local.sent_count, 1);
}

/* The old address is pinged again after each timeout. Only an ack of the latest ping counts as
 * proof that the node is still there. */
static void ack_of_superseded_challenge_does_not_stop_a_move(void **state)
{
    (void)state;
    report_move("b");
    const uint32_t superseded = last_challenge_to("b");
    advance_ms(PROBE_TIMEOUT_MS);

    receive_gossip(ack_message(.seq = superseded));
    advance_ms(MOVE_VERIFICATION_MS);

    assert_addr_equal(record_of("b").addr, NEW_ADDRESS);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(flood_of_new_nodes_admits_only_the_burst),
        TEST(real_node_after_a_flood_joins_when_it_acks),
        TEST(ack_with_guessed_sequence_number_admits_no_node),
        TEST(ack_with_sequence_zero_admits_no_node),
        TEST(unverified_nodes_are_not_gossiped),
        TEST(admission_budget_refills_every_10s_up_to_burst),
        TEST(challenges_are_paced_with_the_newest_node_first),
        TEST(ack_admits_only_the_challenged_node),
        TEST(repeated_announcement_is_challenged_again_after_5s),
        TEST(full_waiting_list_evicts_oldest_node),
        TEST(verified_node_frees_its_waiting_slot),
        TEST(new_node_with_overlong_version_field_is_verified),
        TEST(encrypted_cluster_admits_nodes_without_challenge),
        TEST(only_the_first_join_trusts_the_node_list),
        TEST(join_of_a_node_with_one_peer_verifies_the_node_list),
        TEST(move_is_ignored_if_old_address_responds),
        TEST(move_is_applied_after_three_pings_without_ack),
        TEST(second_move_during_verification_is_ignored),
        TEST(move_is_cancelled_when_node_returns_at_old_address),
        TEST(move_with_overlong_version_field_is_verified),
        TEST(challenge_carries_no_piggybacked_messages),
        TEST(ack_of_superseded_challenge_does_not_stop_a_move),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
