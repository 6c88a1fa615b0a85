/* Tests the failure detector, responses to pings, and indirect pings on behalf of other nodes. A
 * probe pings its target. Without an ack in PROBE_TIMEOUT_MS, it asks other members, the helpers,
 * to ping the target, and also tries TCP. A helper sends a nack if it gets no ack either. */
#include "unit/gossip/local_node.h"

#define TARGET            host(2)
#define REQUESTER         host(3)
#define PUBLIC_DNS_SERVER gossip_addr_v4(0x08080808, 53)

enum { INDIRECT_PHASE_MS = PROBE_INTERVAL_MS - PROBE_TIMEOUT_MS };

/* Adds the member "target", waits for its first probe, and returns the sequence number. */
static uint32_t begin_probe_of_target(void)
{
    add_alertmanager("target", TARGET);
    return advance_to_next_probe();
}

static void receive_ack(uint32_t seq)
{
    receive_packet(TARGET, ack_message(.seq = seq));
}

/* Waits for the TCP ping of the current probe, connects it, and returns its stream. */
static uint64_t connect_tcp_ping(void)
{
    advance_ms(PROBE_TIMEOUT_MS);
    assert_addr_equal(expect_effect(GOSSIP_DIAL)->addr, TARGET);
    return complete_dial();
}

static void expect_suspect_after_ms(const char *name, int64_t duration_ms)
{
    advance_ms(duration_ms - 1);
    assert_int_equal(record_of(name).state, GOSSIP_ALIVE);
    advance_ms(1);
    assert_int_equal(record_of(name).state, GOSSIP_SUSPECT);
}

/* ---- Direct pings ---- */

static void ping_names_its_target_and_the_local_node(void **state)
{
    (void)state;
    begin_probe_of_target();

    const struct msg_ping ping = first_sent_ping();
    assert_text_equal(ping.node, "target");
    assert_text_equal(ping.source_node, "self");
    assert_bytes_equal(ping.source_addr, ip_of(host(1)));
    assert_int_equal(ping.source_port, CLUSTER_PORT);
}

/* The second member would be asked for an indirect ping if the ack were missed. */
static void ack_completes_probe_and_records_the_round_trip(void **state)
{
    (void)state;
    enum { BUCKET_UP_TO_25_MS = 2 };
    const uint32_t seq = begin_probe_of_target();
    add_alertmanagers(1);

    advance_ms(20);
    receive_ack(seq);
    advance_ms(PROBE_INTERVAL_MS);

    assert_int_equal(count_sent(MSG_INDIRECT_PING), 0);
    assert_int_equal(record_of("target").state, GOSSIP_ALIVE);
    const struct histogram *round_trips = histogram_with_label(local.stats.pings_seconds, "target");
    assert_int_equal(round_trips->buckets[BUCKET_UP_TO_25_MS], 1);
}

static void completed_probe_leaves_no_timer_before_the_next_tick(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();

    receive_ack(seq);

    assert_int_equal(ms_to_deadline(), PROBE_INTERVAL_MS);
}

/* Just before the probe, a new incarnation queues an alive message. With the gossip tick cancelled,
 * it can only leave in the ping's packet. */
static void ping_carries_queued_messages(void **state)
{
    (void)state;
    add_alertmanager("target", TARGET);
    advance_ms(PROBE_INTERVAL_MS - 1);
    receive_alive("target", .addr = TARGET, .incarnation = 2);
    skip_gossip_tick();

    advance_to_next_probe();

    assert_int_equal(local.packets_count, 1);
    assert_int_equal(count_sent(MSG_ALIVE), 1);
}

/* This lets the suspect refute the suspicion at once. */
static void ping_to_suspect_includes_the_suspicion(void **state)
{
    (void)state;
    add_alertmanager("target", TARGET);
    mark_suspect("target");

    advance_to_next_probe();

    assert_int_equal(first_sent(MSG_SUSPECT).packet_index, first_sent(MSG_PING).packet_index);
}

static void each_pass_probes_every_member_once(void **state)
{
    (void)state;
    enum { MEMBERS = 5 };
    add_alertmanagers(MEMBERS);

    for (unsigned pass = 0; pass < 4; pass++) {
        struct str probed_names = STR_EMPTY;
        for (unsigned i = 0; i < MEMBERS; i++) {
            const uint32_t seq = advance_to_next_probe();
            probed_names = concat(probed_names, first_sent_ping().node);
            receive_ack(seq);
        }

        for (unsigned i = 0; i < MEMBERS; i++)
            assert_contains(probed_names, numbered("am", i));
    }
}

/* Probes are due at each full second. The overdue one runs at once, and the next are on
 * schedule. */
static void late_probe_tick_does_not_shift_the_following_ones(void **state)
{
    (void)state;
    const int64_t start_ms = local.now.ms;
    add_alertmanager("target", TARGET);
    local.now.ms += 3300; /* The process is suspended. */

    receive_ack(advance_to_next_probe());
    assert_int_equal(local.now.ms - start_ms, 3300);

    receive_ack(advance_to_next_probe());
    assert_int_equal(local.now.ms - start_ms, 4000);
    receive_ack(advance_to_next_probe());
    assert_int_equal(local.now.ms - start_ms, 5000);
}

/* Probes are due every second, but never overlap. Here one waits 2.5 s for its ack. */
static void tick_during_a_probe_starts_one_probe_at_its_end(void **state)
{
    (void)state;
    add_alertmanager("target", TARGET);
    probe_add_health(local.gossip, 2); /* A probe may now take three intervals. */
    const uint32_t seq = advance_to_next_probe();
    forget_sent();

    advance_ms(2500);
    assert_int_equal(count_sent(MSG_PING), 0);

    receive_ack(seq);
    assert_int_equal(first_sent_ping().seq, seq + 1);

    /* Two ticks were missed, but one probe makes up for both. */
    receive_ack(seq + 1);
    assert_int_equal(count_sent(MSG_PING), 1);
}

/* ---- Indirect and TCP pings ---- */

/* Helpers are other members that ping the target on request, and send a nack if that fails. Their
 * silence suggests a local fault, which raises the health score (0 is healthy). */
static void probe_without_ack_asks_three_helpers_then_suspects(void **state)
{
    (void)state;
    begin_probe_of_target();
    add_alertmanagers(4);

    advance_ms(PROBE_TIMEOUT_MS - 1);
    assert_int_equal(count_sent(MSG_INDIRECT_PING), 0);
    advance_ms(1);
    assert_int_equal(count_sent(MSG_INDIRECT_PING), 3);

    expect_suspect_after_ms("target", INDIRECT_PHASE_MS);
    assert_int_equal(health_score(), 3); /* Each missing nack adds one. */
}

static void indirect_ping_names_both_ends_and_carries_queued_messages(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();
    advance_ms(PROBE_TIMEOUT_MS - 1);
    add_alertmanager("helper", host(3));
    forget_sent();

    advance_ms(1);

    const struct str expected =
        indirect_ping_message(.seq = seq, .nack = true, .node = STR("target"),
                              .target = ip_of(TARGET), .port = CLUSTER_PORT,
                              .source_node = STR("self"), .source_addr = ip_of(host(1)),
                              .source_port = CLUSTER_PORT);
    assert_bytes_equal(first_sent(MSG_INDIRECT_PING).body, body_of(expected));
    assert_addr_equal(first_sent(MSG_INDIRECT_PING).to, host(3));
    assert_int_equal(local.packets_count, 1);
    assert_true(count_sent(MSG_ALIVE) > 0);
}

static void suspect_is_not_asked_to_help(void **state)
{
    (void)state;
    begin_probe_of_target();
    add_alertmanager("helper", host(3));
    mark_suspect("helper");

    advance_ms(PROBE_TIMEOUT_MS);

    assert_int_equal(count_sent(MSG_INDIRECT_PING), 0);
}

static void ack_just_before_the_deadline_completes_probe(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();

    advance_ms(PROBE_INTERVAL_MS - 1);
    receive_ack(seq);
    advance_ms(100);

    assert_int_equal(record_of("target").state, GOSSIP_ALIVE);
}

/* The target raises its incarnation during the probe. A suspicion of the old one would be
 * ignored. */
static void failed_probe_suspects_the_current_incarnation(void **state)
{
    (void)state;
    begin_probe_of_target();

    receive_alive("target", .addr = TARGET, .incarnation = 2);

    expect_suspect_after_ms("target", PROBE_INTERVAL_MS);
}

/* Despite the longer timeout, the unanswered probe fails after one interval. That failure raises
 * the local health score from 0 (healthy) to 1. */
static void probe_timeout_is_capped_at_the_interval(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.probe_timeout_ms = 5 * PROBE_INTERVAL_MS;
    start_node(config);

    begin_probe_of_target();

    expect_suspect_after_ms("target", PROBE_INTERVAL_MS);
    assert_int_equal(health_score(), 1);
}

/* If the UDP ping cannot be sent, the TCP ping starts without waiting for the probe timeout. */
static void send_error_for_the_target_escalates_at_once(void **state)
{
    (void)state;
    begin_probe_of_target();

    handle_event(GOSSIP_PACKET_FAILED, .addr = host(77));
    expect_no_effects();

    handle_event(GOSSIP_PACKET_FAILED, .addr = TARGET);
    assert_int_equal(count_effects(GOSSIP_DIAL), 1);

    handle_event(GOSSIP_PACKET_FAILED, .addr = TARGET); /* The probe has escalated already. */
    expect_no_effects();
}

static void tcp_ping_repeats_the_udp_ping(void **state)
{
    (void)state;
    begin_probe_of_target();

    connect_tcp_ping();

    assert_int_equal(written_message().type, MSG_PING);
    assert_bytes_equal(written_message().body, first_sent(MSG_PING).body);
}

static void tcp_ack_prevents_suspicion_for_one_probe(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();
    const uint64_t stream = connect_tcp_ping();

    receive_bytes(stream, ack_message(.seq = seq));
    assert_int_equal(expect_effect(GOSSIP_CLOSE)->stream, stream);
    advance_ms(INDIRECT_PHASE_MS);

    expect_log(LOG_WARN, "Peer target does not respond to UDP, falling back to TCP. Check that UDP "
                         "packets of 1400 bytes pass in both directions");
    assert_int_equal(health_score(), 0);

    /* The next probe gets no response at all. */
    expect_suspect_after_ms("target", PROBE_INTERVAL_MS);
}

static void tcp_ack_with_wrong_sequence_number_does_not_count(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();
    const uint64_t stream = connect_tcp_ping();

    receive_bytes(stream, ack_message(.seq = seq + 1));
    assert_int_equal(expect_effect(GOSSIP_ABORT)->stream, stream);

    advance_ms(INDIRECT_PHASE_MS);
    expect_log(LOG_INFO, "Probe of peer target failed");
}

static void tcp_ping_is_aborted_at_the_probe_deadline(void **state)
{
    (void)state;
    begin_probe_of_target();
    advance_ms(PROBE_TIMEOUT_MS);
    assert_int_equal(open_streams(), 1);

    expect_suspect_after_ms("target", INDIRECT_PHASE_MS);

    assert_int_equal(open_streams(), 0);
}

static void tcp_ping_needs_protocol_version_3(void **state)
{
    (void)state;
    for (uint8_t version = 2; version <= 3; version++) {
        start_node(default_config());
        receive_alive("target", .addr = TARGET, .incarnation = 1, .vsn = VERSIONS_UP_TO(version));
        advance_to_next_probe();

        advance_ms(PROBE_TIMEOUT_MS);

        assert_int_equal(count_effects(GOSSIP_DIAL), version == 3 ? 1 : 0);
    }
}

/* ---- The health score, which rises when the local node may be at fault ---- */

/* Two other members (helpers) are asked to ping a silent target. Each should report its failure
 * with a nack, so a missing nack suggests that the local node's own network is at fault. */
static void each_missing_nack_raises_the_health_score(void **state)
{
    (void)state;
    static const struct {
        uint8_t helper_version;
        unsigned nacks, score;
    } cases[] = {
        { .helper_version = 4, .nacks = 0, .score = 2 },
        { .helper_version = 4, .nacks = 1, .score = 1 },
        { .helper_version = 4, .nacks = 2, .score = 0 },
        { .helper_version = 4, .nacks = 3, .score = 0 },
        /* Version 3 has no nacks, so the failed probe itself counts. */
        { .helper_version = 3, .nacks = 1, .score = 1 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_node(default_config());
        const uint32_t seq = begin_probe_of_target();
        const struct str versions = VERSIONS_UP_TO(cases[i].helper_version);
        receive_alive("helper1", .addr = host(3), .incarnation = 1, .vsn = versions);
        receive_alive("helper2", .addr = host(4), .incarnation = 1, .vsn = versions);
        advance_ms(PROBE_TIMEOUT_MS);

        for (unsigned nack = 0; nack < cases[i].nacks; nack++)
            receive_gossip(nack_message(seq));

        expect_suspect_after_ms("target", INDIRECT_PHASE_MS);
        assert_int_equal(health_score(), cases[i].score);
    }
}

/* The score starts at 3, where 0 is healthy. The only helper reports its failed ping twice. */
static void surplus_nack_does_not_lower_the_health_score(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();
    add_alertmanager("helper", host(3));
    probe_add_health(local.gossip, 3);
    advance_ms(PROBE_TIMEOUT_MS);

    receive_gossip(nack_message(seq));
    receive_gossip(nack_message(seq));
    advance_ms(INDIRECT_PHASE_MS);

    assert_int_equal(health_score(), 3);
}

/* The helper's real nack is still missing at the end, which worsens the health score by one. */
static void early_or_unrelated_nack_does_not_count(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();
    add_alertmanager("helper", host(3));

    receive_gossip(nack_message(seq)); /* The helper has not been asked yet. */
    advance_ms(PROBE_TIMEOUT_MS);
    receive_gossip(nack_message(seq + 1));
    advance_ms(INDIRECT_PHASE_MS);

    assert_int_equal(health_score(), 1);
}

static void nack_does_not_count_for_the_next_probe(void **state)
{
    (void)state;
    const uint32_t seq = begin_probe_of_target();
    add_alertmanager("helper", host(3));
    advance_ms(PROBE_TIMEOUT_MS);
    receive_gossip(nack_message(seq));
    receive_leave("helper");
    advance_ms(INDIRECT_PHASE_MS);
    assert_int_equal(health_score(), 0);

    advance_ms(PROBE_INTERVAL_MS); /* The next probe fails without any helper. */

    assert_int_equal(health_score(), 1);
}

/* A successful probe moves the score one step towards 0, which is healthy. */
static void only_the_first_matching_ack_lowers_the_health_score(void **state)
{
    (void)state;
    probe_add_health(local.gossip, 3);
    const uint32_t seq = begin_probe_of_target();

    receive_ack(seq + 1);
    assert_int_equal(health_score(), 3);

    receive_ack(seq);
    receive_ack(seq);
    assert_int_equal(health_score(), 2);
}

/* An ack usually improves the health score by one, towards 0. It does not if the local node failed
 * to send the UDP ping of that probe. */
static void ack_after_send_error_keeps_the_health_score(void **state)
{
    (void)state;
    probe_add_health(local.gossip, 3);
    const uint32_t seq = begin_probe_of_target();
    handle_event(GOSSIP_PACKET_FAILED, .addr = TARGET);

    receive_ack(seq);
    expect_effect(GOSSIP_ABORT); /* The TCP ping is no longer needed. */
    assert_int_equal(health_score(), 3);

    /* The next probe counts again, and only its round trip is recorded. */
    receive_ack(advance_to_next_probe());
    assert_int_equal(health_score(), 2);
    assert_int_equal(histogram_with_label(local.stats.pings_seconds, "target")->buckets[0], 1);
}

/* A node that doubts its own health waits score + 1 intervals before it suspects another. */
static void health_score_extends_the_probe_deadline(void **state)
{
    (void)state;
    probe_add_health(local.gossip, 2);

    begin_probe_of_target();

    expect_suspect_after_ms("target", 3 * PROBE_INTERVAL_MS);
}

static void health_score_stays_between_0_and_7(void **state)
{
    (void)state;
    probe_add_health(local.gossip, 100);
    assert_int_equal(health_score(), 7);

    probe_add_health(local.gossip, -100);
    assert_int_equal(health_score(), 0);
}

/* ---- Responses to pings ---- */

/* Delivers a ping from REQUESTER that asks for its ack at another address. */
static void receive_ping_with_reply_address(struct gossip_addr reply_to)
{
    receive_packet(REQUESTER, ping_message(.seq = 9, .source_addr = ip_of(reply_to),
                                           .source_port = reply_to.port));
}

static struct gossip_addr with_port(struct gossip_addr addr, uint16_t port)
{
    addr.port = port;
    return addr;
}

static void ping_is_acked_unless_it_names_another_node(void **state)
{
    (void)state;
    receive_packet(REQUESTER, ping_message(.node = STR("other"), .seq = 9));
    assert_int_equal(count_sent(MSG_ACK), 0);

    receive_packet(REQUESTER, ping_message(.node = STR("self"), .seq = 9));
    receive_packet(REQUESTER, ping_message(.node = STR_EMPTY, .seq = 9));
    assert_int_equal(count_sent_to(MSG_ACK, REQUESTER), 2);
    assert_bytes_equal(first_sent(MSG_ACK).body, body_of(ack_message(.seq = 9)));
}

/* Otherwise a forged ping would direct a large packet at any host. */
static void ack_carries_gossip_only_to_the_sending_host_or_a_member(void **state)
{
    (void)state;
    const struct gossip_addr member = host(2);
    const struct {
        struct gossip_addr reply_to;
        bool carries_gossip;
    } cases[] = {
        { .reply_to = with_port(REQUESTER, 1234), .carries_gossip = true },
        { .reply_to = member, .carries_gossip = true },
        { .reply_to = with_port(member, 1234), .carries_gossip = false },
    };
    add_alertmanager("member", member);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        forget_sent();
        receive_ping_with_reply_address(cases[i].reply_to);

        assert_int_equal(count_sent_to(MSG_ACK, cases[i].reply_to), 1);
        assert_int_equal(count_sent(MSG_ALIVE) > 0, cases[i].carries_gossip);
    }
}

/* One reply address lacks the port, and the other the IP address. Each ack also carries the local
 * node's queued alive message. */
static void ping_with_incomplete_reply_address_is_acked_to_its_sender(void **state)
{
    (void)state;
    receive_ping_with_reply_address(with_port(host(9), 0));
    receive_packet(REQUESTER, ping_message(.source_port = 1234));

    assert_int_equal(count_sent_to(MSG_ACK, REQUESTER), 2);
    assert_int_equal(count_sent_to(MSG_ALIVE, REQUESTER), 2);
}

static void ping_with_malformed_reply_address_is_ignored(void **state)
{
    (void)state;
    receive_packet(REQUESTER, ping_message(.source_addr = STR("bad"), .source_port = 1));

    expect_no_effects();
}

/* Forged pings must not make the node flood a third party. 500 of them yield at most 500 bytes. */
static void unknown_reply_address_gets_few_small_acks(void **state)
{
    (void)state;
    add_alertmanagers(20); /* Their announcements wait to be piggybacked. */

    size_t sent_bytes = 0;
    for (unsigned i = 0; i < 500; i++) {
        receive_ping_with_reply_address(PUBLIC_DNS_SERVER);
        if (count_effects(GOSSIP_SEND_PACKET) > 0)
            sent_bytes += expect_only_effect(GOSSIP_SEND_PACKET)->bytes.n;
    }

    assert_int_equal(count_sent(MSG_ACK), GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S);
    assert_int_equal(count_sent(MSG_ALIVE), 0);
    assert_true(sent_bytes <= 500);
}

static void packet_with_many_pings_gets_eight_acks(void **state)
{
    (void)state;
    receive_packet(REQUESTER, compound_of(255, ping_message(.seq = 1)));

    assert_int_equal(count_sent(MSG_ACK), 8);
}

/* ---- Pings that the local node relays as a helper ---- */

/* Delivers a request from REQUESTER to ping TARGET. The arguments set further fields. */
#define request_relay(...)                                                                         \
    receive_packet(REQUESTER, indirect_ping_message(.target = ip_of(TARGET), __VA_ARGS__))

static void relayed_ping_has_the_local_sequence_number_and_name(void **state)
{
    (void)state;
    request_relay(.seq = 777, .port = 1234);

    assert_addr_equal(first_sent(MSG_PING).to, with_port(TARGET, 1234));
    assert_int_not_equal(first_sent_ping().seq, 777);
    assert_text_equal(first_sent_ping().source_node, "self");
}

static void relay_request_without_port_uses_the_local_port(void **state)
{
    (void)state;
    request_relay(.port = 0);

    assert_int_equal(first_sent(MSG_PING).to.port, CLUSTER_PORT);
}

/* The local node pings the target for REQUESTER, and returns the ack under the requester's
 * number. */
static void relay_forwards_the_ack_once_and_sends_no_nack(void **state)
{
    (void)state;
    request_relay(.seq = 777, .nack = true);
    const uint32_t relayed_seq = first_sent_ping().seq;
    advance_ms(100);

    receive_ack(relayed_seq);
    assert_addr_equal(first_sent(MSG_ACK).to, REQUESTER);
    assert_bytes_equal(first_sent(MSG_ACK).body,
                       body_of(ack_message(.seq = 777, .payload_nil = true)));

    advance_ms(2 * PROBE_TIMEOUT_MS);
    receive_ack(relayed_seq);
    assert_int_equal(count_sent(MSG_NACK), 0);
    assert_int_equal(count_sent(MSG_ACK), 1);
}

/* The local node is asked twice to ping a target that never answers. Only request 5 wants a
 * nack. */
static void relay_sends_a_requested_nack_at_the_timeout(void **state)
{
    (void)state;
    request_relay(.seq = 5, .nack = true);
    request_relay(.seq = 6, .nack = false);

    advance_ms(PROBE_TIMEOUT_MS - 1);
    assert_int_equal(count_sent(MSG_NACK), 0);

    advance_ms(1);
    assert_int_equal(count_sent(MSG_NACK), 1);
    assert_bytes_equal(first_sent(MSG_NACK).body, body_of(nack_message(5)));
    assert_int_equal(count_sent_to(MSG_ALIVE, REQUESTER), 1); /* The nack carries gossip. */
    assert_int_equal(local.gossip->relays.count, 0);
}

/* The target is unknown at first. A forged request must not direct a large packet at such a
 * host. */
static void relayed_ping_carries_gossip_only_to_a_member(void **state)
{
    (void)state;
    request_relay(.seq = 1);
    assert_int_equal(count_sent(MSG_PING), 1);
    assert_int_equal(count_sent(MSG_ALIVE), 0);

    add_alertmanager("target", TARGET);
    request_relay(.seq = 2);
    assert_true(count_sent(MSG_ALIVE) > 0);
}

static void relay_request_with_overlong_name_is_ignored(void **state)
{
    (void)state;
    request_relay(.node = filler(GOSSIP_NAME_BYTES_MAX + 1));
    assert_int_equal(count_sent(MSG_PING), 0);

    request_relay(.node = filler(GOSSIP_NAME_BYTES_MAX));
    assert_int_equal(count_sent(MSG_PING), 1);
}

static void at_most_256_relays_run_at_a_time(void **state)
{
    (void)state;
    add_alertmanager("target", TARGET);

    for (unsigned seq = 0; seq < 300; seq++)
        request_relay(.seq = seq, .nack = true);

    assert_int_equal(count_sent(MSG_PING), 256);
}

/* The limit allows a burst of 20 pings, and then one every 50 ms. */
static void all_unknown_targets_together_get_20_pings_per_second(void **state)
{
    (void)state;
    static const struct {
        int64_t pause_ms;
        size_t pings;
    } bursts[] = {
        { .pause_ms = 0, .pings = 20 },    { .pause_ms = 49, .pings = 0 },
        { .pause_ms = 1, .pings = 1 },     { .pause_ms = 100, .pings = 2 },
        { .pause_ms = 5000, .pings = 20 },
    };
    for (size_t i = 0; i < ARRAY_LEN(bursts); i++) {
        advance_ms(bursts[i].pause_ms);
        forget_sent();

        for (unsigned target = 0; target < 25; target++)
            receive_packet(REQUESTER, indirect_ping_message(.target = ip_of(host(200 + target))));

        assert_int_equal(count_sent(MSG_PING), bursts[i].pings);
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up_node, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(ping_names_its_target_and_the_local_node),
        TEST(ack_completes_probe_and_records_the_round_trip),
        TEST(completed_probe_leaves_no_timer_before_the_next_tick),
        TEST(ping_carries_queued_messages),
        TEST(ping_to_suspect_includes_the_suspicion),
        TEST(each_pass_probes_every_member_once),
        TEST(late_probe_tick_does_not_shift_the_following_ones),
        TEST(tick_during_a_probe_starts_one_probe_at_its_end),
        TEST(probe_without_ack_asks_three_helpers_then_suspects),
        TEST(indirect_ping_names_both_ends_and_carries_queued_messages),
        TEST(suspect_is_not_asked_to_help),
        TEST(ack_just_before_the_deadline_completes_probe),
        TEST(failed_probe_suspects_the_current_incarnation),
        TEST(probe_timeout_is_capped_at_the_interval),
        TEST(send_error_for_the_target_escalates_at_once),
        TEST(tcp_ping_repeats_the_udp_ping),
        TEST(tcp_ack_prevents_suspicion_for_one_probe),
        TEST(tcp_ack_with_wrong_sequence_number_does_not_count),
        TEST(tcp_ping_is_aborted_at_the_probe_deadline),
        TEST(tcp_ping_needs_protocol_version_3),
        TEST(each_missing_nack_raises_the_health_score),
        TEST(surplus_nack_does_not_lower_the_health_score),
        TEST(early_or_unrelated_nack_does_not_count),
        TEST(nack_does_not_count_for_the_next_probe),
        TEST(only_the_first_matching_ack_lowers_the_health_score),
        TEST(ack_after_send_error_keeps_the_health_score),
        TEST(health_score_extends_the_probe_deadline),
        TEST(health_score_stays_between_0_and_7),
        TEST(ping_is_acked_unless_it_names_another_node),
        TEST(ack_carries_gossip_only_to_the_sending_host_or_a_member),
        TEST(ping_with_incomplete_reply_address_is_acked_to_its_sender),
        TEST(ping_with_malformed_reply_address_is_ignored),
        TEST(unknown_reply_address_gets_few_small_acks),
        TEST(packet_with_many_pings_gets_eight_acks),
        TEST(relayed_ping_has_the_local_sequence_number_and_name),
        TEST(relay_request_without_port_uses_the_local_port),
        TEST(relay_forwards_the_ack_once_and_sends_no_nack),
        TEST(relay_sends_a_requested_nack_at_the_timeout),
        TEST(relayed_ping_carries_gossip_only_to_a_member),
        TEST(relay_request_with_overlong_name_is_ignored),
        TEST(at_most_256_relays_run_at_a_time),
        TEST(all_unknown_targets_together_get_20_pings_per_second),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
