/* Tests the fallback to TCP for a member that does not respond to UDP. */
#include "one_node.h"

#include "base/crypto/aead.h"

static struct one o;

static bool falls_back(void)
{
    struct gossip_member m;
    return gossip_node_find(o.g, STR("t"), &m) && m.tcp_fallback;
}

/* Lets the next probe run for delay_ms, and then delivers its ack from the node `from`. */
static void probe(int64_t delay_ms, unsigned from)
{
    while (o.g->probe.phase == PROBE_IDLE)
        one_pass(&o, 1);
    one_pass(&o, delay_ms);

    struct buf ack = { 0 };
    msg_ack_encode(&ack, &(struct msg_ack){ .seq = o.g->probe.seq, .payload_nil = true });
    one_packet(&o, one_addr(from), buf_view(&ack));
    buf_deinit(&ack);
}

static int start(void **state)
{
    (void)state;
    one_new(&o);
    one_tocsin(&o, "t", 2);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    one_free(&o);
    return 0;
}

static void relayed_ack_starts_fallback_and_three_direct_acks_end_it(void **state)
{
    (void)state;
    probe(600, 2); /* The member is slow, but UDP works. */
    assert_false(falls_back());

    probe(600, 3);
    assert_true(falls_back());
    assert_int_equal(one_effects(&o, GOSSIP_LOG), 1);
    assert_int_equal(one_effects(&o, GOSSIP_DIAL), 1); /* A push/pull repairs what was lost. */

    probe(0, 2);
    probe(600, 3);
    assert_int_equal(one_effects(&o, GOSSIP_LOG), 0);
    for (int i = 0; i < 3; i++) {
        assert_true(falls_back());
        probe(0, 2);
    }
    assert_false(falls_back());
}

static void messages_are_copied_only_to_members_in_fallback(void **state)
{
    (void)state;
    probe(600, 3);
    one_no_probes(&o);
    one_tocsin(&o, "healthy", 3);

    const struct gossip_event events[] = {
        { .kind = GOSSIP_BROADCAST, .key = STR("sil"), .bytes = STR("\1x") },
        { .kind = GOSSIP_BROADCAST, .key = STR("tocsin.x"), .bytes = STR("x") },
        { .kind = GOSSIP_SEND, .name = STR("t"), .key = STR("tocsin.x"), .bytes = STR("x") },
    };
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        one_pass(&o, 2000);
        one_forget(&o);
        one_step(&o, &events[i]);
        assert_int_equal(one_sent(&o, MSG_USER), events[i].kind == GOSSIP_SEND ? 1 : 2);
        assert_int_equal(one_effects(&o, GOSSIP_DIAL), 1);
        assert_true(gossip_addr_eq(one_effect(&o, GOSSIP_DIAL)->addr, one_addr(2)));
    }

    /* New metadata must not wait for the periodic push/pull. */
    one_command(&o, GOSSIP_SET_META, STR_EMPTY, STR(GOSSIP_META "host\n"));
    assert_int_equal(one_effects(&o, GOSSIP_DIAL), 1);
}

/* Runs the next probe on a path that loses packets of more than mtu bytes. */
static void probe_with_mtu(size_t mtu)
{
    while (o.g->probe.phase == PROBE_IDLE)
        one_pass(&o, 1);
    const size_t size = one_effect(&o, GOSSIP_SEND_PACKET)->bytes.n;
    assert_true(size <= GOSSIP_PACKET_BUDGET);
    if (size > mtu)
        probe(600, 3);
    else
        probe(0, 2);
}

static void loss_of_large_packets_keeps_fallback_until_it_ends(void **state)
{
    (void)state;
    for (int i = 0; i < 20; i++) {
        probe_with_mtu(GOSSIP_PACKET_BUDGET - 1);
        assert_true(i < 4 || falls_back());
    }
    for (int i = 0; i < 3; i++)
        probe_with_mtu(GOSSIP_PACKET_BUDGET);
    assert_false(falls_back());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(relayed_ack_starts_fallback_and_three_direct_acks_end_it,
                                        start, stop),
        cmocka_unit_test_setup_teardown(messages_are_copied_only_to_members_in_fallback, start,
                                        stop),
        cmocka_unit_test_setup_teardown(loss_of_large_packets_keeps_fallback_until_it_ends, start,
                                        stop),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
