/* Tests the fallback to TCP for a member that does not respond to UDP. */
#include "unit/gossip/local_node.h"

#define PEER   host(2)
#define HELPER host(3)

static int set_up(void **state)
{
    set_up_node(state);
    add_tocsin("peer", PEER);
    return 0;
}

static void ack_after_timeout(uint32_t seq, struct gossip_addr from)
{
    advance_ms(PROBE_TIMEOUT_MS + 100);
    receive_packet(from, ack_message(.seq = seq));
}

static void probe_with_direct_ack(void)
{
    const uint32_t seq = advance_to_next_probe();
    receive_packet(PEER, ack_message(.seq = seq));
}

/* The direct ping times out, but another member (the helper) relays an ack. The peer is thus alive
 * but unreachable by UDP, which makes the local node fall back to TCP for it. */
static void probe_with_ack_through_helper(void)
{
    ack_after_timeout(advance_to_next_probe(), HELPER);
}

/* Even a late ack shows that UDP reaches the peer, so messages to it need not be sent over TCP. */
static void late_ack_from_the_peer_itself_starts_no_fallback(void **state)
{
    (void)state;
    ack_after_timeout(advance_to_next_probe(), PEER);

    assert_false(record_of("peer").tcp_fallback);
}

/* The peer responds only through another member, so the local node falls back to TCP for it. The
 * change is logged once, and raises the version that signals a new cluster status. */
static void ack_through_a_helper_starts_the_fallback_once(void **state)
{
    (void)state;
    const uint64_t version_before = gossip_status_version(local.gossip);

    probe_with_ack_through_helper();
    assert_true(record_of("peer").tcp_fallback);
    assert_true(gossip_status_version(local.gossip) > version_before);
    assert_int_equal(count_effects(GOSSIP_LOG), 1);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1); /* A push/pull repairs what was lost. */

    probe_with_ack_through_helper();
    assert_int_equal(count_effects(GOSSIP_LOG), 0);
}

/* An ack that arrives only through another member starts the fallback to TCP. Acks from the peer
 * itself end it, and the late second one counts too. */
static void three_direct_acks_in_a_row_end_the_fallback(void **state)
{
    (void)state;
    probe_with_ack_through_helper();
    probe_with_direct_ack();
    probe_with_ack_through_helper(); /* The count starts again. */
    const uint64_t version_before = gossip_status_version(local.gossip);

    probe_with_direct_ack();
    ack_after_timeout(advance_to_next_probe(), PEER);
    assert_true(record_of("peer").tcp_fallback);
    assert_int_equal(count_effects(GOSSIP_LOG), 0);

    probe_with_direct_ack();
    assert_false(record_of("peer").tcp_fallback);
    expect_log(LOG_INFO, "Peer peer responds to UDP again");
    assert_true(gossip_status_version(local.gossip) > version_before);
}

static void expect_tcp_copy_only_to_peer(void)
{
    assert_int_equal(count_effects(GOSSIP_DIAL), 1);
    assert_addr_equal(expect_effect(GOSSIP_DIAL)->addr, PEER);
}

/* Both members get each broadcast by UDP. Only the one whose direct ping failed also gets it by
 * TCP. */
static void messages_are_copied_only_to_members_in_fallback(void **state)
{
    (void)state;
    probe_with_ack_through_helper();
    disable_probes();
    add_tocsin("healthy", host(4));

    const char *const keys[] = { "sil", "tocsin.x" };
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        drain_gossip_queues();
        broadcast(keys[i], STR("x"));
        assert_int_equal(count_sent(MSG_USER), 2);
        expect_tcp_copy_only_to_peer();
    }

    forget_sent();
    send_to_member("peer", "tocsin.x", STR("x"));
    assert_int_equal(count_sent(MSG_USER), 1);
    expect_tcp_copy_only_to_peer();

    /* New metadata must not wait for the periodic push/pull. */
    handle_event(GOSSIP_SET_META, .bytes = STR(GOSSIP_META "host\n"));
    expect_tcp_copy_only_to_peer();
}

/* During the fallback, each packet to the peer is also sent over TCP. This message is too large for
 * a packet, so it must cause one connection and no additional copy. */
static void message_that_needs_tcp_anyway_is_sent_once(void **state)
{
    (void)state;
    probe_with_ack_through_helper();

    broadcast("tocsin.x", filler(2 * GOSSIP_PACKET_BUDGET));

    expect_only_effect(GOSSIP_DIAL);
}

/* Every fourth ping to a tocsin node is padded, to detect paths that lose large packets. Empty
 * metadata turns the peer into an Alertmanager, whose pings must have no extra bytes. */
static void pings_to_an_alertmanager_are_never_padded(void **state)
{
    (void)state;
    receive_alive("peer", .addr = PEER, .incarnation = 2, .meta = STR_EMPTY);

    for (unsigned i = 0; i < 4; i++) {
        probe_with_direct_ack();
        assert_bytes_equal(first_sent(MSG_PING).body, body_of(encode_ping(first_sent_ping())));
    }
}

/* Runs the next probe on a path that loses packets of more than mtu bytes. */
static void probe_with_mtu(size_t mtu)
{
    const uint32_t seq = advance_to_next_probe();
    const size_t ping_bytes = expect_effect(GOSSIP_SEND_PACKET)->bytes.n;
    assert_true(ping_bytes <= GOSSIP_PACKET_BUDGET);

    if (ping_bytes > mtu)
        ack_after_timeout(seq, HELPER);
    else
        receive_packet(PEER, ack_message(.seq = seq));
}

/* The path loses only packets of the full size, so the fallback to TCP starts at the fourth probe
 * and persists. Once such packets pass, three acks end it. */
static void loss_of_large_packets_keeps_fallback_until_it_ends(void **state)
{
    (void)state;
    /* Every fourth ping is padded to the full size, and during the fallback all are. */
    for (unsigned probes = 1; probes <= 20; probes++) {
        probe_with_mtu(GOSSIP_PACKET_BUDGET - 1);
        assert_int_equal(record_of("peer").tcp_fallback, probes >= 4);
    }

    for (unsigned i = 0; i < 3; i++)
        probe_with_mtu(GOSSIP_PACKET_BUDGET);
    assert_false(record_of("peer").tcp_fallback);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(late_ack_from_the_peer_itself_starts_no_fallback),
        TEST(ack_through_a_helper_starts_the_fallback_once),
        TEST(three_direct_acks_in_a_row_end_the_fallback),
        TEST(messages_are_copied_only_to_members_in_fallback),
        TEST(message_that_needs_tcp_anyway_is_sent_once),
        TEST(pings_to_an_alertmanager_are_never_padded),
        TEST(loss_of_large_packets_keeps_fallback_until_it_ends),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
