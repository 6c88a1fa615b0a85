/* Tests the failure detector, responses to pings, and indirect pings on behalf of other nodes. */
#include "unit/gossip/one_node.h"

static struct one o;

static int start(void **state)
{
    (void)state;
    one_new(&o);
    return 0;
}
static int stop(void **state)
{
    (void)state;
    one_free(&o);
    return 0;
}

static struct msg_ping sent_ping(void)
{
    struct msg_ping m;
    const struct sent *s = one_sent_first(&o, MSG_PING);
    assert_non_null(s);
    assert_true(msg_ping_decode(buf_view(&s->body), &m));
    return m;
}

static void ack(uint32_t seq)
{
    struct buf b = { 0 };
    struct msg_ack m = { .seq = seq };
    msg_ack_encode(&b, &m);
    one_packet(&o, one_addr(2), buf_view(&b));
    buf_deinit(&b);
}

static void ping_from(struct gossip_addr from, struct msg_ping m)
{
    struct buf b = { 0 };
    msg_ping_encode(&b, &m);
    one_packet(&o, from, buf_view(&b));
    buf_deinit(&b);
}

/* Advances until the first ping to a has been sent, and returns its sequence number. */
static uint32_t until_ping(void)
{
    for (int i = 0; i < 5000 && one_sent(&o, MSG_PING) == 0; i++)
        one_pass(&o, 1);
    return sent_ping().seq;
}

static void ack_completes_probe(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    struct msg_ping m;
    uint32_t seq = until_ping();
    m = sent_ping();
    assert_true(str_eq(m.node, STR("a")) && str_eq(m.source_node, STR("self")));
    assert_int_equal(m.source_port, 9094);
    assert_int_equal(m.source_addr.n, 4);
    one_pass(&o, 20);
    ack(seq);
    one_forget(&o);
    one_pass(&o, 900);
    assert_int_equal(one_sent(&o, MSG_INDIRECT_PING), 0);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
    struct str name = STR("a");
    struct histogram *h = metric_vec_histogram(o.stats.pings_seconds, &name);
    assert_int_equal(atomic_load(&h->buckets[2]), 1); /* 20 ms: up to 0.025 s */
}

static void probe_without_ack_escalates_then_suspects(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    uint32_t seq = until_ping();

    /* Further members join. They serve as helpers and have not been probed yet. */
    one_alive(&o, "b", 3, 1);
    one_alive(&o, "c", 4, 1);
    one_alive(&o, "d", 5, 1);
    one_alive(&o, "e", 6, 1);
    one_pass(&o, 499);
    assert_int_equal(one_sent(&o, MSG_INDIRECT_PING), 0);
    one_forget(&o);
    one_pass(&o, 1);
    assert_int_equal(one_sent(&o, MSG_INDIRECT_PING), 3);
    struct msg_indirect_ping m;
    assert_true(
        msg_indirect_ping_decode(buf_view(&one_sent_first(&o, MSG_INDIRECT_PING)->body), &m));
    assert_int_equal(m.seq, seq);
    assert_true(m.nack && str_eq(m.node, STR("a")) && m.port == 9094);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
    one_pass(&o, 499);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
    one_pass(&o, 1);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_SUSPECT);
    assert_int_equal(o.g->health, 3); /* three nacks expected, none came */
}

static void nacks_prevent_health_penalty(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    uint32_t seq = until_ping();
    one_alive(&o, "b", 3, 1);
    one_alive(&o, "c", 4, 1);
    one_pass(&o, 500);
    struct buf b = { 0 };
    struct msg_nack m = { .seq = seq };
    msg_nack_encode(&b, &m);
    one_packet(&o, one_addr(3), buf_view(&b));
    buf_deinit(&b);
    one_pass(&o, 500);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_SUSPECT);
    assert_int_equal(o.g->health, 1);
}

static void late_relayed_ack_completes_probe(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    uint32_t seq = until_ping();
    one_pass(&o, 990);
    ack(seq);
    one_pass(&o, 100);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
}

static void tcp_ack_prevents_suspicion_when_udp_is_lost(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    uint32_t seq = until_ping();
    one_pass(&o, 499);
    o.now.ms++;
    struct gossip_event timer = { .kind = GOSSIP_TIMER };
    one_step(&o, &timer);
    const struct gossip_effect *e = one_effect(&o, GOSSIP_DIAL);
    assert_non_null(e);
    assert_true(gossip_addr_eq(e->addr, one_addr(2)));
    uint64_t id = e->stream;
    one_stream(&o, GOSSIP_STREAM_OPENED, id, STR_EMPTY);
    assert_non_null(one_effect(&o, GOSSIP_WRITE));
    struct buf b = { 0 };
    struct msg_ack m = { .seq = seq, .payload_nil = true };
    msg_ack_encode(&b, &m);
    one_stream(&o, GOSSIP_STREAM_BYTES, id, buf_view(&b));
    buf_deinit(&b);
    assert_non_null(one_effect(&o, GOSSIP_CLOSE));
    one_pass(&o, 600);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
    assert_int_equal(o.g->health, 0);
}

static void tcp_ping_is_aborted_at_probe_end(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    (void)until_ping();
    one_pass(&o, 501);
    assert_true(o.g->tcp.streams.count == 1);
    one_pass(&o, 600);
    assert_int_equal(o.g->tcp.streams.count, 0);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_SUSPECT);
}

static void send_error_escalates_immediately(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_forget(&o);
    (void)until_ping();
    struct gossip_event ev = { .kind = GOSSIP_PACKET_FAILED, .addr = one_addr(2) };
    one_step(&o, &ev);
    assert_non_null(one_effect(&o, GOSSIP_DIAL));
}

static void ping_to_suspect_includes_suspect_message(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_failure(&o, MSG_SUSPECT, "a", "b", 1);
    one_pass(&o, 900);
    one_forget(&o);
    (void)until_ping();
    const struct sent *ping = one_sent_first(&o, MSG_PING);
    bool together = false;
    for (size_t i = 0; i < o.sent_count; i++)
        together |= o.sent[i].type == MSG_SUSPECT && o.sent[i].packet == ping->packet;
    assert_true(together);
}

static void health_score_extends_probe_deadline(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    probe_add_health(o.g, 2);
    one_forget(&o);
    (void)until_ping();
    one_pass(&o, 2999);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
    one_pass(&o, 1);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_SUSPECT);
    probe_add_health(o.g, 100);
    assert_int_equal(o.g->health, 7);
    probe_add_health(o.g, -100);
    assert_int_equal(o.g->health, 0);
}

static void pings_for_another_name_are_ignored(void **state)
{
    (void)state;
    struct msg_ping m = { .node = STR("other"), .seq = 9 };
    ping_from(one_addr(3), m);
    assert_int_equal(one_sent(&o, MSG_ACK), 0);
    m.node = STR_EMPTY;
    ping_from(one_addr(3), m);
    assert_int_equal(one_sent(&o, MSG_ACK), 1);
    m.node = STR("self");
    ping_from(one_addr(3), m);
    assert_int_equal(one_sent(&o, MSG_ACK), 2);
}

static void acks_go_to_the_source_that_the_ping_names(void **state)
{
    (void)state;
    struct gossip_addr there = one_addr(3);
    struct msg_ping m = { .node = STR("self"), .seq = 9 };
    ping_from(there, m);
    assert_true(gossip_addr_eq(one_sent_first(&o, MSG_ACK)->to, there));
    one_forget(&o);
    m.source_addr = str_of((const char *)there.ip, 4);
    m.source_port = 1234;
    ping_from(there, m);
    there.port = 1234;
    assert_true(gossip_addr_eq(one_sent_first(&o, MSG_ACK)->to, there));
}

static void unknown_address_gets_few_small_responses(void **state)
{
    (void)state;
    struct gossip_addr victim = gossip_addr_v4(0x08080808, 53);
    struct msg_ping m = { .node = STR("self"),
                          .seq = 9,
                          .source_addr = str_of((const char *)victim.ip, 4),
                          .source_port = 53 };
    for (unsigned i = 0; i < 20; i++)
        one_alive(&o, (char[]){ 'n', (char)('a' + i), 0 }, 10 + i, 1); /* plenty to piggyback */
    one_forget(&o);
    size_t bytes = 0;
    for (unsigned i = 0; i < 500; i++) {
        ping_from(one_addr(3), m);
        for (size_t k = 0; k < o.out.count; k++)
            if (o.out.effects[k].kind == GOSSIP_SEND_PACKET &&
                gossip_addr_eq(o.out.effects[k].addr, victim))
                bytes += o.out.effects[k].bytes.n;
    }
    assert_true(one_sent(&o, MSG_ACK) <= GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S);
    assert_int_equal(one_sent(&o, MSG_ALIVE), 0);
    assert_true(bytes <= 500);
}

static void responses_per_packet_are_bounded(void **state)
{
    (void)state;
    struct buf ping = { 0 }, compound = { 0 };
    struct msg_ping m = { .node = STR_EMPTY, .seq = 1 };
    msg_ping_encode(&ping, &m);
    buf_byte(&compound, MSG_COMPOUND);
    buf_byte(&compound, (char)255);
    for (unsigned i = 0; i < 255; i++)
        buf_be16(&compound, (uint16_t)ping.n);
    for (unsigned i = 0; i < 255; i++)
        buf_str(&compound, buf_view(&ping));
    one_packet(&o, one_addr(3), buf_view(&compound));
    assert_int_equal(one_sent(&o, MSG_ACK), GOSSIP_REPLIES_MAX);
    buf_deinit(&ping);
    buf_deinit(&compound);
}

/* ---- relays ---- */

static void indirect_ping(uint32_t seq, bool nack, unsigned from, struct gossip_addr target)
{
    struct buf b = { 0 };
    struct msg_indirect_ping m = { .node = STR("x"),
                                   .seq = seq,
                                   .nack = nack,
                                   .port = target.port,
                                   .target = str_of((const char *)target.ip, 4) };
    msg_indirect_ping_encode(&b, &m);
    one_packet(&o, one_addr(from), buf_view(&b));
    buf_deinit(&b);
}

static void relay_uses_own_sequence_and_forwards_ack(void **state)
{
    (void)state;
    indirect_ping(777, true, 3, one_addr(8));
    struct msg_ping ping = sent_ping();
    assert_true(gossip_addr_eq(one_sent_first(&o, MSG_PING)->to, one_addr(8)));
    assert_int_not_equal(ping.seq, 777);
    assert_true(str_eq(ping.source_node, STR("self")));
    one_pass(&o, 100);
    one_forget(&o);
    ack(ping.seq);
    struct msg_ack m;
    const struct sent *s = one_sent_first(&o, MSG_ACK);
    assert_non_null(s);
    assert_true(msg_ack_decode(buf_view(&s->body), &m));
    assert_int_equal(m.seq, 777);
    assert_true(m.payload_nil);
    assert_true(gossip_addr_eq(s->to, one_addr(3)));
    one_forget(&o);
    one_pass(&o, 1000);
    assert_int_equal(one_sent(&o, MSG_NACK), 0); /* No nack follows the ack. */
    ack(ping.seq);
    assert_int_equal(one_sent(&o, MSG_ACK), 0);
}

static void relay_sends_requested_nack_after_timeout(void **state)
{
    (void)state;
    indirect_ping(5, true, 3, one_addr(8));
    indirect_ping(6, false, 3, one_addr(8));
    one_forget(&o);
    one_pass(&o, 499);
    assert_int_equal(one_sent(&o, MSG_NACK), 0);
    one_pass(&o, 1);
    assert_int_equal(one_sent(&o, MSG_NACK), 1);
    assert_int_equal(o.g->relays.count, 0);
}

static void relays_are_bounded(void **state)
{
    (void)state;
    one_alive(&o, "x", 8, 1);
    for (unsigned i = 0; i < 1000; i++) {
        indirect_ping(i, true, 3, one_addr(8));
        one_forget(&o);
    }
    assert_int_equal(o.g->relays.count, GOSSIP_RELAYS_MAX);
}

static void relayed_pings_to_unknown_hosts_are_rate_limited(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 200; i++)
        indirect_ping(i, false, 3, gossip_addr_v4(0x08080000u + i, 53));
    assert_true(one_sent(&o, MSG_PING) <= GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S);
}

static void one_missed_tick_runs_after_probe(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    one_alive(&o, "b", 3, 1);
    probe_add_health(o.g, 1); /* A failing probe now takes 2 s, so a tick falls due during it. */
    one_forget(&o);
    (void)until_ping();
    one_pass(&o, 1999);
    size_t before = one_sent(&o, MSG_PING);
    one_pass(&o, 1);
    assert_int_equal(one_sent(&o, MSG_PING), before + 1); /* at once, not at the next tick */
}

static void nack(uint32_t seq)
{
    struct buf b = { 0 };
    msg_nack_encode(&b, &(struct msg_nack){ seq });
    one_packet(&o, one_addr(3), buf_view(&b));
    buf_deinit(&b);
}

static void missing_requested_nacks_raise_health_score(void **state)
{
    (void)state;
    static const struct {
        const char *vsn; /* The versions of the two helpers. */
        unsigned nacks, health;
    } cases[] = { { "\1\4\2\0\0\0", 0, 2 },
                  { "\1\4\2\0\0\0", 2, 0 },
                  { "\1\4\2\0\0\0", 3, 0 },
                  { "\1\3\2\0\0\0", 1, 1 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++, one_free(&o), one_new(&o)) {
        one_alive(&o, "a", 2, 1);
        const uint32_t seq = until_ping();
        one_alive_full(&o, STR("b"), one_addr(3), 1, STR_EMPTY, str_of(cases[i].vsn, VSN_BYTES));
        one_alive_full(&o, STR("c"), one_addr(4), 1, STR_EMPTY, str_of(cases[i].vsn, VSN_BYTES));
        one_alive(&o, "suspect", 5, 1);
        one_failure(&o, MSG_SUSPECT, "suspect", "b", 1);
        nack(seq); /* too early */
        one_pass(&o, 500);
        assert_int_equal(one_sent(&o, MSG_INDIRECT_PING), 2);
        nack(seq + 1);
        for (unsigned k = 0; k < cases[i].nacks; k++)
            nack(seq);
        one_pass(&o, 500);
        one_expect_log(&o, LOG_INFO, "Probe of peer a failed");
        assert_int_equal(o.g->health, cases[i].health);
    }
}

static void ack_improves_health_unless_send_failed(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    probe_add_health(o.g, 3);
    for (unsigned round = 0; round < 3; round++) {
        one_forget(&o);
        const uint32_t seq = until_ping();
        one_step(&o, &(struct gossip_event){ .kind = GOSSIP_PACKET_FAILED,
                                             .addr = one_addr(round == 1 ? 2 : 3) });
        assert_int_equal(one_effects(&o, GOSSIP_DIAL), round == 1);
        one_step(&o, &(struct gossip_event){ .kind = GOSSIP_PACKET_FAILED,
                                             .addr = one_addr(round == 1 ? 2 : 3) });
        ack(seq + 1);
        assert_int_equal(o.out.count, 0);
        ack(seq);
        assert_int_equal(one_effects(&o, GOSSIP_ABORT), round == 1);
        ack(seq);
        assert_int_equal(o.g->health, round == 2 ? 1 : 2);
    }
    assert_int_equal(
        metric_vec_histogram(o.stats.pings_seconds, &(struct str){ "a", 1 })->buckets[0], 2);
}

static void only_matching_tcp_ack_counts_and_only_once(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    for (uint32_t wrong = 0; wrong < 2; wrong++) {
        struct buf b = { 0 };
        struct stream_reader r = { .accepted = true };
        struct msg_ping ping;
        const uint32_t seq = until_ping();
        one_pass(&o, 500);
        const uint64_t id = one_effect(&o, GOSSIP_DIAL)->stream;
        one_stream(&o, GOSSIP_STREAM_OPENED, id, STR_EMPTY);
        buf_str(&r.raw, one_effect(&o, GOSSIP_WRITE)->bytes);
        assert_true(stream_read(&r, &o.seal) == STREAM_DONE &&
                    msg_ping_decode(str_from(r.body, 1), &ping));
        assert_true(ping.seq == seq && str_eq(ping.node, STR("a")) &&
                    str_eq(ping.source_node, STR("self")));
        msg_ack_encode(&b, &(struct msg_ack){ .seq = seq + wrong });
        one_stream(&o, GOSSIP_STREAM_BYTES, id, buf_view(&b));
        assert_int_equal(one_effect(&o, wrong ? GOSSIP_ABORT : GOSSIP_CLOSE)->stream, id);
        one_forget(&o);
        one_pass(&o, 500);
        one_expect_log(&o, wrong ? LOG_INFO : LOG_WARN,
                       wrong ? "Probe of peer a failed"
                             : "Peer a does not respond to UDP, falling back to TCP. Check that "
                               "UDP packets of 1400 bytes pass in both directions");
        stream_reader_deinit(&r);
        buf_deinit(&b);
    }
}

static void tcp_ack_does_not_count_for_next_probe(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    struct buf b = { 0 };
    msg_ack_encode(&b, &(struct msg_ack){ .seq = until_ping() });
    one_pass(&o, 500);
    const uint64_t id = one_effect(&o, GOSSIP_DIAL)->stream;
    one_stream(&o, GOSSIP_STREAM_OPENED, id, STR_EMPTY);
    one_stream(&o, GOSSIP_STREAM_BYTES, id, buf_view(&b));
    buf_deinit(&b);
    one_forget(&o);
    one_pass(&o, 500);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_ALIVE);
    (void)until_ping();
    one_pass(&o, 1000); /* No response arrives. */
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_SUSPECT);
}

static void old_protocol_version_gets_no_tcp_ping(void **state)
{
    (void)state;
    for (char max = 2; max <= 3; max++, one_free(&o), one_new(&o)) {
        one_alive_full(&o, STR("a"), one_addr(2), 1, STR_EMPTY,
                       (struct str){ (char[]){ 1, max, 2, 0, 0, 0 }, VSN_BYTES });
        (void)until_ping();
        one_pass(&o, 500);
        assert_int_equal(one_effects(&o, GOSSIP_DIAL), max == 3);
    }
}

static void members_are_probed_once_per_pass_on_fixed_ticks(void **state)
{
    (void)state;
    unsigned probes[5] = { 0 };
    one_add_members(&o, 0, 5, false);
    o.now.ms += 3300;
    for (unsigned i = 0; i < 20; i++) {
        one_forget(&o);
        const uint32_t seq = until_ping();
        assert_int_equal(o.now.ms, i ? 4000 + 1000 * i : 4301);
        assert_int_equal(++probes[sent_ping().node.p[1] - '0'], 1 + i / 5);
        ack(seq);
    }
}

static void piggyback_only_to_sender_host_or_member(void **state)
{
    (void)state;
    static const struct {
        unsigned host;
        uint16_t port;
        bool updates;
    } sources[] = { { 3, 1234, true }, { 2, 9094, true }, { 2, 1234, false }, { 9, 0, true } };
    for (size_t i = 0; i < ARRAY_LEN(sources); i++) {
        const struct gossip_addr source = one_addr(sources[i].host);
        one_alive(&o, "a", 2, 1 + (uint32_t)i);
        one_forget(&o);
        ping_from(one_addr(3), (struct msg_ping){ .source_addr = { (const char *)source.ip, 4 },
                                                  .source_port = sources[i].port });
        assert_true(one_sent(&o, MSG_ACK) == 1 &&
                    (one_sent(&o, MSG_ALIVE) > 0) == sources[i].updates);
    }
    one_forget(&o);
    ping_from(one_addr(3), (struct msg_ping){ .source_addr = STR("bad"), .source_port = 1 });
    indirect_ping(1, true, 3, one_addr(8));
    assert_true(o.sent_count == 1 && one_sent(&o, MSG_PING) == 1);
    indirect_ping(2, true, 3, one_addr(2));
    assert_true(one_sent(&o, MSG_ALIVE) > 0);
}

static void unknown_addresses_get_20_packets_per_second(void **state)
{
    (void)state;
    static const struct {
        int64_t after_ms;
        size_t pings;
    } bursts[] = { { 0, 20 }, { 49, 0 }, { 2, 1 }, { 100, 2 }, { 5000, 20 } };
    for (size_t i = 0; i < ARRAY_LEN(bursts); i++) {
        one_pass(&o, bursts[i].after_ms);
        one_forget(&o);
        for (unsigned k = 0; k < 25; k++)
            indirect_ping(k, false, 3, one_addr(8));
        assert_int_equal(one_sent(&o, MSG_PING), bursts[i].pings);
    }
}

static void direct_and_indirect_pings_name_target_and_piggyback(void **state)
{
    (void)state;
    struct msg_indirect_ping m;
    const struct gossip_addr a = one_addr(2), self = one_addr(1);
    one_alive(&o, "a", 2, 1);
    one_pass(&o, 999);
    one_alive(&o, "a", 2, 2);
    timer_disarm(&o.g->timers, &o.g->broadcast.tick_timer.entry);
    one_forget(&o);
    one_pass(&o, 1);
    assert_true(o.packets_count == 1 && one_sent(&o, MSG_PING) == 1 &&
                one_sent(&o, MSG_ALIVE) == 1);
    one_pass(&o, 499);
    one_alive(&o, "b", 3, 1);
    one_forget(&o);
    one_pass(&o, 1);
    assert_true(o.packets_count == 1 && gossip_addr_eq(o.sent[0].to, one_addr(3)) &&
                one_sent(&o, MSG_ALIVE) > 0);
    assert_true(msg_indirect_ping_decode(buf_view(&o.sent[0].body), &m));
    assert_true(str_eq(m.target, str_of((const char *)a.ip, 4)) &&
                str_eq(m.source_addr, str_of((const char *)self.ip, 4)));
    assert_true(m.source_port == 9094 && str_eq(m.source_node, STR("self")));
}

static void nacks_and_missed_tick_reset_for_next_probe(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    const uint32_t seq = until_ping();
    one_alive(&o, "b", 3, 1);
    one_pass(&o, 500);
    nack(seq);
    one_forget(&o);
    one_pass(&o, 500); /* This tick coincides with the end of the probe. */
    assert_true(o.g->health == 0 && sent_ping().seq == seq + 1);
    ack(seq + 1);
    assert_int_equal(one_sent(&o, MSG_PING), 1);
    one_failure(&o, MSG_DEAD, "a", "a", 1);
    one_forget(&o);
    (void)until_ping();
    one_alive(&o, "c", 4, 1);
    one_pass(&o, 1000);
    assert_int_equal(o.g->health, 1);
}

static void probe_timeout_is_capped_at_interval(void **state)
{
    (void)state;
    struct gossip_config config = one_config();
    config.probe_timeout_ms = 5000;
    one_free(&o);
    one_new_with(&o, &config);
    one_alive(&o, "a", 2, 1);
    (void)until_ping();
    one_pass(&o, 1000);
    assert_true(one_node_state(&o, "a") == GOSSIP_SUSPECT && o.g->health == 1);
}

static void relay_accepts_long_name_and_piggybacks_to_member(void **state)
{
    (void)state;
    static const char name[GOSSIP_NAME_BYTES_MAX + 1];
    struct buf b = { 0 };
    struct msg_nack m;
    one_no_probes(&o);
    for (size_t n = sizeof name; n >= GOSSIP_NAME_BYTES_MAX; n--, buf_reset(&b)) {
        msg_indirect_ping_encode(
            &b, &(struct msg_indirect_ping){
                    .node = { name, n }, .target = STR("\x0a\0\0\x08"), .seq = 5, .nack = true });
        one_packet(&o, one_addr(3), buf_view(&b));
        assert_int_equal(o.sent_count, n == GOSSIP_NAME_BYTES_MAX);
    }

    /* A missing port defaults to the local one. */
    assert_true(gossip_addr_eq(o.sent[0].to, one_addr(8)));
    one_forget(&o);
    one_pass(&o, 500);
    assert_true(msg_nack_decode(buf_view(&o.sent[0].body), &m) && m.seq == 5 &&
                one_sent(&o, MSG_ALIVE) == 1);
    buf_deinit(&b);
}

static void failed_probe_suspects_the_current_incarnation(void **state)
{
    (void)state;
    one_alive(&o, "a", 2, 1);
    (void)until_ping();
    one_alive(&o, "a", 2, 2);
    one_pass(&o, 1000);
    assert_int_equal(one_node_state(&o, "a"), GOSSIP_SUSPECT);
}

#define T(f) cmocka_unit_test_setup_teardown(f, start, stop)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(ack_completes_probe),
        T(probe_without_ack_escalates_then_suspects),
        T(nacks_prevent_health_penalty),
        T(failed_probe_suspects_the_current_incarnation),
        T(late_relayed_ack_completes_probe),
        T(tcp_ack_prevents_suspicion_when_udp_is_lost),
        T(tcp_ping_is_aborted_at_probe_end),
        T(send_error_escalates_immediately),
        T(ping_to_suspect_includes_suspect_message),
        T(health_score_extends_probe_deadline),
        T(pings_for_another_name_are_ignored),
        T(acks_go_to_the_source_that_the_ping_names),
        T(unknown_address_gets_few_small_responses),
        T(responses_per_packet_are_bounded),
        T(relay_uses_own_sequence_and_forwards_ack),
        T(relay_sends_requested_nack_after_timeout),
        T(relays_are_bounded),
        T(relayed_pings_to_unknown_hosts_are_rate_limited),
        T(one_missed_tick_runs_after_probe),
        T(missing_requested_nacks_raise_health_score),
        T(ack_improves_health_unless_send_failed),
        T(only_matching_tcp_ack_counts_and_only_once),
        T(tcp_ack_does_not_count_for_next_probe),
        T(old_protocol_version_gets_no_tcp_ping),
        T(members_are_probed_once_per_pass_on_fixed_ticks),
        T(piggyback_only_to_sender_host_or_member),
        T(unknown_addresses_get_20_packets_per_second),
        T(direct_and_indirect_pings_name_target_and_piggyback),
        T(nacks_and_missed_tick_reset_for_next_probe),
        T(probe_timeout_is_capped_at_interval),
        T(relay_accepts_long_name_and_piggybacks_to_member),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
