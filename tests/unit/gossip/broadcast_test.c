/* Tests how updates are disseminated by packets, gossip ticks and TCP. Alertmanager's keys are
 * "sil" for silences and "nfl" for the notification log. tocsin's own keys start with "tocsin.". */
#include "unit/gossip/local_node.h"

enum {
    PART_FRAMING_BYTES = 8, /* What a Part adds to 128 or more bytes under "sil". */
    USER_FRAMING_BYTES = 3, /* The length and type of a user message in a compound. */
    LARGEST_GOSSIPED_RECORD = GOSSIP_OVERSIZE_BYTES - PART_FRAMING_BYTES,
    HALF_PACKET_RECORD = 688, /* Two records of this size fill a packet exactly. */
    DATAGRAM_BYTES_MAX = GOSSIP_PACKET_BUDGET + 7, /* The budget omits the CRC and one length. */
};

#define TOCSIN_PEER host(4)

/* Adds the Alertmanagers "a" and "b", and the tocsin member "t". */
static void add_three_mixed_members(void)
{
    add_alertmanager("a", host(2));
    add_alertmanager("b", host(3));
    add_tocsin("t", TOCSIN_PEER);
    drain_gossip_queues();
}

static void expect_updates_per_member(size_t count)
{
    assert_int_equal(count_sent_to(MSG_USER, host(2)), count);
    assert_int_equal(count_sent_to(MSG_USER, host(3)), count);
    assert_int_equal(count_sent_to(MSG_USER, TOCSIN_PEER), count);
}

/* Returns the number of updates that wait for a flush or a gossip tick. */
static size_t queued_updates(void)
{
    return local.gossip->broadcast.user.count + local.gossip->broadcast.pending_records.count;
}

/* Passes on an update that the local node has received from a peer. */
static void relay(const char *key, struct str data)
{
    handle_event(GOSSIP_BROADCAST, .relay = true, .key = str_c(key), .bytes = data);
}

/* Causes a flush, so that the updates of the next GOSSIP_FLUSH_GAP_MS form one batch. */
static void begin_batch(void)
{
    broadcast("nfl", STR("sent at once"));
    forget_sent();
}

static void flush_batch(void)
{
    advance_ms(GOSSIP_FLUSH_GAP_MS);
}

/* ---- Local updates ---- */

static void local_update_reaches_all_members_in_one_step(void **state)
{
    (void)state;
    add_three_mixed_members();

    broadcast("sil", STR("record"));

    expect_updates_per_member(1);
    assert_bytes_equal(first_sent(MSG_USER).body, encoded_part("sil", STR("record")));
}

/* A small cluster transmits an update three times. The immediate send to all members counts as one,
 * and the other two go to one member each. */
static void local_update_is_retransmitted_twice(void **state)
{
    (void)state;
    add_three_mixed_members();
    broadcast("sil", STR("record"));
    forget_sent();

    advance_ms(5000);

    assert_int_equal(count_sent(MSG_USER), 2);
    assert_int_equal(queued_updates(), 0);
}

static void message_for_all_members_carries_the_last_retransmission(void **state)
{
    (void)state;
    add_tocsins(2);
    drain_gossip_queues();
    relay("nfl", STR("record"));

    broadcast("tocsin.x", STR("status"));

    assert_int_equal(count_sent(MSG_USER), 2 * 2);
    assert_int_equal(queued_updates(), 0);
}

static void message_that_omits_an_alertmanager_carries_no_retransmission(void **state)
{
    (void)state;
    add_three_mixed_members();
    begin_batch();

    broadcast("tocsin.x", STR("status"));
    flush_batch();

    assert_int_equal(count_sent(MSG_USER), 1);
    assert_int_equal(queued_updates(), 1);
}

/* An update is transmitted three times. None of these is used up while the node is alone. */
static void update_without_members_stays_queued(void **state)
{
    (void)state;
    broadcast("sil", STR("record"));
    advance_ms(2000);
    assert_int_equal(count_sent(MSG_USER), 0);

    add_alertmanager("a", host(2));
    advance_ms(2000);
    assert_int_equal(count_sent(MSG_USER), 3);
}

static void update_with_empty_or_overlong_key_is_ignored(void **state)
{
    (void)state;
    broadcast("", STR("x"));
    broadcast(filler(GOSSIP_NAME_BYTES_MAX + 1).p, STR("x"));
    assert_int_equal(queued_updates(), 0);

    broadcast(filler(GOSSIP_NAME_BYTES_MAX).p, STR_EMPTY);
    assert_int_equal(queued_updates(), 1);
}

static void sent_metrics_count_each_recipient(void **state)
{
    (void)state;
    add_three_mixed_members();

    broadcast("sil", STR("record"));

    assert_int_equal(counter_get(&local.stats.sent_update), 3);
    assert_int_equal(counter_get(&local.stats.sent_size_update),
                     3 * encoded_part("sil", STR("record")).n);
}

/* A Part is Alertmanager's message of a key and its data. Above 700 bytes, it counts as
 * oversized. */
static void part_of_700_bytes_goes_by_packet(void **state)
{
    (void)state;
    add_three_mixed_members();
    const struct str record = filler(LARGEST_GOSSIPED_RECORD);
    assert_int_equal(encoded_part("sil", record).n, 700);

    broadcast("sil", record);

    assert_int_equal(count_effects(GOSSIP_DIAL), 0);
    expect_updates_per_member(1);
}

/* A Part is the encoded key and data of an update. This one has 701 bytes, so each of the three
 * members is dialled instead of getting a packet. */
static void part_over_700_bytes_goes_by_tcp(void **state)
{
    (void)state;
    add_three_mixed_members();
    const struct str record = filler(LARGEST_GOSSIPED_RECORD + 1);

    broadcast("sil", record);

    assert_int_equal(count_effects(GOSSIP_DIAL), 3);
    assert_int_equal(count_sent(MSG_USER), 0);
    assert_bytes_equal(complete_transfer(outgoing_stream(0), "sil"), record);
}

/* ---- Bursts ---- */

/* The first record is sent at once. The other 39 form a batch that fits into GOSSIP_DIRECT_PACKETS
 * packets for each of the three members, so TCP is not needed. */
static void small_burst_uses_several_packets(void **state)
{
    (void)state;
    add_three_mixed_members();

    for (unsigned i = 0; i < 40; i++)
        broadcast("nfl", filler(89));
    flush_batch();

    /* Each member gets one packet with the first record, and then those of the batch. */
    expect_updates_per_member(40);
    assert_true(local.packets_count <= 3 * (1 + GOSSIP_DIRECT_PACKETS));
    assert_int_equal(open_streams(), 0);

    advance_ms(5 * GOSSIP_INTERVAL_MS);
    assert_int_equal(queued_updates(), 0);
}

/* 20000 notification log records arrive between two sends. They must reach the peer complete and in
 * order, in a few TCP transfers instead of many packets. */
static void large_burst_goes_by_tcp_in_large_parts(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    drain_gossip_queues();
    begin_batch();

    struct buf sent = { 0 };
    for (unsigned i = 0; i < 20000; i++) {
        const struct str record = str_c(numbered("record number ", i));
        broadcast("nfl", record);
        buf_str(&sent, record);
    }
    flush_batch();
    assert_int_equal(count_sent(MSG_USER), 0);

    struct str received = STR_EMPTY;
    const size_t transfers = open_streams();
    assert_in_range(transfers, 1, 10);
    for (unsigned i = 0; i < transfers; i++) {
        const struct str records = complete_transfer(outgoing_stream(i), "nfl");
        assert_true(records.n >
                    GOSSIP_OVERSIZE_BYTES); /* Alertmanager would relay a smaller Part. */
        received = concat(received, records);
    }
    assert_bytes_equal(received, temporary(&sent));
    assert_int_equal(open_streams(), 0);
    assert_int_equal(outbox_bytes(), 0);

    /* Only the update that preceded the batch is retransmitted. */
    advance_ms(3000);
    assert_int_equal(count_sent(MSG_USER), 2);
}

/* Updates that closely follow a send are collected, and then sent (flushed) as one batch. A packet
 * is limited both in bytes and in its number of messages. */
static void batch_fills_each_packet_to_its_limits(void **state)
{
    (void)state;
    static const struct {
        size_t records, record_bytes, packets;
    } cases[] = {
        { .records = 2, .record_bytes = HALF_PACKET_RECORD, .packets = 1 },
        { .records = 2, .record_bytes = HALF_PACKET_RECORD + 1, .packets = 2 },
        { .records = GOSSIP_PARTS_MAX, .record_bytes = 1, .packets = 1 },
        { .records = GOSSIP_PARTS_MAX + 1, .record_bytes = 1, .packets = 2 },
        { .records = 8, .record_bytes = 656, .packets = GOSSIP_DIRECT_PACKETS },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_node_without_probes(default_config());
        add_alertmanager("a", host(2));
        begin_batch();

        for (unsigned record = 0; record < cases[i].records; record++)
            broadcast("sil", filler(cases[i].record_bytes));

        /* The extra update is the one that begin_batch() sent, which awaits retransmission. */
        assert_int_equal(queued_updates(), 1 + cases[i].records);
        assert_int_equal(ms_to_deadline(), GOSSIP_FLUSH_GAP_MS);
        flush_batch();

        assert_int_equal(local.packets_count, cases[i].packets);
        assert_int_equal(count_effects(GOSSIP_DIAL), 0);
    }
}

/* The transport is chosen for each key of a batch. The silences ("sil") are just too large for UDP
 * and cause a dial, while the notification log record ("nfl") still goes in a packet. */
static void batch_uses_tcp_only_for_the_key_over_four_packets(void **state)
{
    (void)state;
    add_alertmanager("a", host(2));
    begin_batch();

    /* Eight records of 656 bytes are the most that is sent in packets. */
    for (unsigned i = 0; i < 8; i++)
        broadcast("sil", filler(657));
    broadcast("nfl", STR("small"));
    flush_batch();

    assert_int_equal(count_effects(GOSSIP_DIAL), 1);
    assert_int_equal(local.packets_count, 1);
    assert_bytes_equal(first_sent(MSG_USER).body, encoded_part("nfl", STR("small")));
}

/* A TCP transfer joins the records of one key until it has 256 KiB. The other two records exceed
 * Alertmanager's limit of 700 bytes for UDP, so each gets its own transfer. */
static void records_of_one_key_are_split_at_256_kib(void **state)
{
    (void)state;
    add_tocsin("t", TOCSIN_PEER);
    begin_batch();

    broadcast("sil", filler(256 * KIB));
    broadcast("nfl", filler(800));
    broadcast("sil", filler(701));
    flush_batch();

    assert_int_equal(complete_transfer(outgoing_stream(0), "sil").n, 256 * KIB);
    assert_int_equal(complete_transfer(outgoing_stream(1), "sil").n, 701);
    assert_int_equal(complete_transfer(outgoing_stream(2), "nfl").n, 800);
    assert_int_equal(counter_with_label(local.stats.oversized_sent, "sil"), 2);
}

/* The records of one key are normally split into TCP transfers at 256 KiB. The last 700 bytes stay
 * in the first transfer, because Alertmanager would relay so small a message to its peers. */
static void small_remainder_is_not_split_off(void **state)
{
    (void)state;
    add_tocsin("t", TOCSIN_PEER);
    begin_batch();

    broadcast("sil", filler(256 * KIB));
    broadcast("nfl", filler(800));
    broadcast("sil", filler(700));
    flush_batch();

    assert_int_equal(complete_transfer(outgoing_stream(0), "sil").n, 256 * KIB + 700);
    assert_int_equal(complete_transfer(outgoing_stream(1), "nfl").n, 800);
}

/* A batch normally waits for its timer. At GOSSIP_QUEUE_MAX messages it is sent at once. */
static void full_batch_is_flushed_immediately(void **state)
{
    (void)state;
    const struct str message = filler(28);
    add_tocsin("t", TOCSIN_PEER);
    begin_batch();
    for (unsigned i = 0; i < GOSSIP_QUEUE_MAX - 1; i++) {
        broadcast("tocsin.x", message);
        expect_no_effects();
    }

    broadcast("tocsin.x", message);

    expect_effect(GOSSIP_DIAL);
    assert_int_equal(ms_to_deadline(), GOSSIP_INTERVAL_MS); /* No further flush is due. */
}

/* Each record takes 1 MiB with its key, so the 32nd reaches the size limit of a batch. The next
 * deadline shows whether a batch still waits for its flush timer. */
static void batch_of_32_mib_is_flushed_immediately(void **state)
{
    (void)state;
    const struct str record = filler(1 * MIB - strlen("sil"));
    begin_batch();
    for (unsigned i = 0; i < 31; i++)
        broadcast("sil", record);
    assert_int_equal(ms_to_deadline(), GOSSIP_FLUSH_GAP_MS);

    broadcast("sil", record);

    assert_int_equal(ms_to_deadline(), GOSSIP_INTERVAL_MS); /* No further flush is due. */
}

/* The three updates are still waiting in a batch. The test fails through the leak checker. */
static void unflushed_updates_are_freed_with_the_node(void **state)
{
    (void)state;
    begin_batch();

    broadcast("sil", STR("x"));
    broadcast("tocsin.x", STR("x"));
    broadcast("tocsin.alert", STR("x"));

    free_node();
}

/* ---- Relayed updates ---- */

/* An update from a peer is normally passed on three times at the next gossip tick. Alertmanager's
 * gossip can miss peers, so in a cluster of up to eight with an Alertmanager, the first of these
 * transmissions goes to every member at once. */
static void relay_is_immediate_only_in_small_mixed_cluster(void **state)
{
    (void)state;
    static const struct {
        unsigned tocsins, alertmanagers;
        size_t sent_at_once, sent_in_total;
    } cases[] = {
        { .tocsins = 3, .alertmanagers = 0, .sent_at_once = 0, .sent_in_total = 3 },
        { .tocsins = 1, .alertmanagers = 2, .sent_at_once = 3, .sent_in_total = 5 },
        { .tocsins = 6, .alertmanagers = 1, .sent_at_once = 7, .sent_in_total = 9 },
        { .tocsins = 7, .alertmanagers = 1, .sent_at_once = 0, .sent_in_total = 3 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_node_without_probes(default_config());
        add_tocsins(cases[i].tocsins);
        add_alertmanagers(cases[i].alertmanagers);
        drain_gossip_queues();
        advance_ms(GOSSIP_INTERVAL_MS - 50);

        relay("sil", filler(LARGEST_GOSSIPED_RECORD));
        assert_int_equal(count_sent(MSG_USER), cases[i].sent_at_once);
        assert_int_equal(gauge_get(&local.stats.messages_queued), 1);

        /* The next gossip tick makes the remaining transmissions. */
        assert_int_equal(ms_to_deadline(), 50);
        advance_to_deadline();
        assert_int_equal(count_sent(MSG_USER), cases[i].sent_in_total);
        assert_int_equal(gauge_get(&local.stats.messages_queued), 0);
        assert_int_equal(counter_get(&local.stats.sent_update), cases[i].sent_in_total);
        assert_int_equal(counter_get(&local.stats.sent_size_update),
                         cases[i].sent_in_total * GOSSIP_OVERSIZE_BYTES);
    }
}

/* The data is just small enough to be passed on, but with its key it exceeds the 700 bytes allowed
 * over UDP. Each member is therefore dialled. */
static void relayed_update_whose_part_is_oversized_goes_by_tcp(void **state)
{
    (void)state;
    add_tocsins(3);
    relay("sil", filler(GOSSIP_RELAY_BYTES_MAX));
    assert_int_equal(count_effects(GOSSIP_DIAL), 3);

    add_alertmanagers(1);
    relay("sil", filler(GOSSIP_RELAY_BYTES_MAX));
    assert_int_equal(count_effects(GOSSIP_DIAL), 4);
}

/* Their origin has already sent such updates to every member. */
static void large_updates_and_tocsin_keys_are_not_relayed(void **state)
{
    (void)state;
    add_three_mixed_members();

    relay("sil", filler(GOSSIP_RELAY_BYTES_MAX + 1));
    relay("tocsin.x", STR("small"));
    advance_ms(1000);

    assert_int_equal(count_sent(MSG_USER), 0);
    assert_int_equal(open_streams(), 0);
}

/* ---- Gossip ticks and the queue ---- */

/* The fanout is half the number of --cluster.peer flags, from 3 to 32. In a cluster of 10 to 99
 * members, an update is transmitted twice that half. */
static void fanout_and_retransmits_follow_configured_peers(void **state)
{
    (void)state;
    static const struct {
        size_t peer_flags, fanout, transmissions;
    } cases[] = {
        { .peer_flags = 7, .fanout = 3, .transmissions = 6 },
        { .peer_flags = 8, .fanout = 4, .transmissions = 8 },
        { .peer_flags = 100, .fanout = 32, .transmissions = 100 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct gossip_config config = default_config();
        config.peers_configured = cases[i].peer_flags;
        start_node_without_probes(config);
        add_tocsins(40);
        drain_gossip_queues();

        relay("sil", STR("x"));
        advance_ms(GOSSIP_INTERVAL_MS);
        assert_int_equal(local.packets_count, cases[i].fanout);

        advance_ms(2000);
        assert_int_equal(count_sent(MSG_USER), cases[i].transmissions);
    }
}

static void local_update_goes_directly_to_at_most_32_members(void **state)
{
    (void)state;
    add_tocsins(40);

    broadcast("sil", STR("record"));

    assert_int_equal(local.packets_count, 32);
    assert_int_equal(counter_get(&local.stats.packets_sent), 32);
}

/* A node that was declared dead still gets gossip, so that it can refute that; one that has left
 * gets none. A tick sends a node at most four packets, which hold eight of the nine records. */
static void tick_sends_four_packets_to_a_node_dead_for_up_to_30s(void **state)
{
    (void)state;
    add_tocsin("dead", TOCSIN_PEER);
    mark_dead("dead");
    add_tocsin("left", host(5));
    receive_leave("left");
    advance_ms(GOSSIP_TO_DEAD_MS - 1);
    forget_sent();
    for (unsigned i = 0; i < 9; i++)
        relay("sil", filler(HALF_PACKET_RECORD));

    advance_ms(1);
    assert_int_equal(local.packets_count, 4);
    assert_int_equal(count_sent_to(MSG_USER, TOCSIN_PEER), 8);

    forget_sent();
    advance_ms(1000);
    assert_int_equal(local.packets_count, 0);
}

static void expect_datagrams_within_limit(void)
{
    for (size_t i = 0; i < local.out.count; i++)
        if (local.out.effects[i].kind == GOSSIP_SEND_PACKET)
            assert_true(local.out.effects[i].bytes.n <= DATAGRAM_BYTES_MAX);
}

/* Checks the number and the uncompressed size of the messages in a sent packet. */
static void expect_packet_content_within_limits(size_t packet_index)
{
    size_t parts = 0, bytes = 0;
    for (size_t i = 0; i < local.sent_count; i++) {
        if (local.sent[i].packet_index != packet_index)
            continue;
        parts++;
        bytes += USER_FRAMING_BYTES + local.sent[i].body.n;
    }
    assert_in_range(parts, 1, GOSSIP_PARTS_MAX);
    assert_true(bytes <= GOSSIP_PACKET_BUDGET);
}

/* The updates have 0 to 2 bytes of data, so their framing takes most of a packet. Each packet of
 * three gossip ticks must stay within the limits on bytes and on the number of messages. */
static void many_tiny_updates_respect_size_and_part_limits(void **state)
{
    (void)state;
    add_tocsins(3);
    for (unsigned i = 0; i < 2000; i++)
        relay("k", filler(i % 3));

    for (unsigned tick = 0; tick < 3; tick++) {
        forget_sent();
        advance_ms(GOSSIP_INTERVAL_MS);

        assert_true(local.packets_count > 0);
        expect_datagrams_within_limit();
        for (unsigned packet = 0; packet < local.packets_count; packet++)
            expect_packet_content_within_limits(packet);
    }
}

/* Every packet starts with the cluster label, which has its maximum length here. The peer's
 * announcement needs the label too, or it would be dropped. */
static void label_reduces_the_room_in_a_packet(void **state)
{
    (void)state;
    struct gossip_config config = default_config();
    config.label = filler(GOSSIP_LABEL_BYTES_MAX);
    start_node_without_probes(config);
    struct buf labelled = { 0 };
    packet_seal(&local.seal, &local.scratch, &labelled,
                alive_message("t", .addr = TOCSIN_PEER, .incarnation = 1, .meta = STR(GOSSIP_META)),
                /*crc=*/true);
    receive_gossip(temporary(&labelled));
    begin_batch();

    /* Without the label, these records would share one packet. */
    for (unsigned i = 0; i < 4; i++)
        broadcast("sil", filler(300));
    flush_batch();

    assert_int_equal(local.packets_count, 2);
    expect_datagrams_within_limit();
}

/* Queues two updates that fill the packet of an ack, and exceed it by excess_bytes. */
static void queue_updates_to_fill_ack_packet(size_t excess_bytes)
{
    enum { COMPOUND_HEADER_BYTES = 2, LENGTH_BYTES = 2, FIRST_RECORD_BYTES = 690 };
    const size_t own_alive_bytes = LENGTH_BYTES + local.gossip->broadcast.membership.bytes;
    const size_t framing_bytes =
        COMPOUND_HEADER_BYTES + 2 * (USER_FRAMING_BYTES + PART_FRAMING_BYTES);
    const size_t room =
        GOSSIP_PACKET_BUDGET - framing_bytes - ack_message(.seq = 1).n - own_alive_bytes;

    relay("sil", filler(FIRST_RECORD_BYTES));
    relay("sil", filler(room - FIRST_RECORD_BYTES + excess_bytes));
}

/* The ping only serves to trigger an ack, whose packet carries queued gossip in its spare room. */
static void ack_is_filled_with_membership_and_then_updates(void **state)
{
    (void)state;
    queue_updates_to_fill_ack_packet(/*excess_bytes=*/0);

    receive_gossip(ping_message(.seq = 1));

    assert_int_equal(local.sent[0].type, MSG_ACK);
    assert_int_equal(local.sent[1].type, MSG_ALIVE);
    assert_int_equal(count_sent(MSG_USER), 2);
}

/* The ack of a ping carries queued gossip. The node's own alive message and the two updates exceed
 * the packet by one byte, so one update is left out. */
static void update_one_byte_too_long_is_not_piggybacked(void **state)
{
    (void)state;
    queue_updates_to_fill_ack_packet(/*excess_bytes=*/1);

    receive_gossip(ping_message(.seq = 1));

    assert_int_equal(count_sent(MSG_ALIVE), 1);
    assert_int_equal(count_sent(MSG_USER), 1);
}

/* Without peers, nothing leaves the queue. 4096 is the length to which Alertmanager prunes its
 * own. */
static void queue_over_its_limit_is_pruned_to_4096_updates(void **state)
{
    (void)state;
    for (unsigned i = 0; i < GOSSIP_QUEUE_MAX; i++)
        relay("sil", STR("x"));
    assert_int_equal(queued_updates(), GOSSIP_QUEUE_MAX);

    relay("sil", STR("x"));

    assert_int_equal(queued_updates(), 4096);
    assert_int_equal(counter_get(&local.stats.messages_pruned), GOSSIP_QUEUE_MAX + 1 - 4096);
}

/* Without peers, nothing leaves the queue. Each round adds one update for the timer to remove. */
static void queue_is_pruned_to_4096_updates_every_15_minutes(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 4096; i++)
        relay("sil", STR("x"));

    for (unsigned round = 1; round <= 2; round++) {
        relay("sil", STR("one too many"));
        advance_ms(15 * 60 * 1000);

        assert_int_equal(queued_updates(), 4096);
        assert_int_equal(counter_get(&local.stats.messages_pruned), round);
    }
}

/* ---- tocsin's own keys ---- */

/* Alertmanager does not understand keys that start with "tocsin.". Unlike silences, such messages
 * are not retransmitted. */
static void tocsin_key_is_sent_once_to_tocsin_members_only(void **state)
{
    (void)state;
    add_three_mixed_members();

    broadcast("tocsin.x", STR("message"));
    assert_int_equal(count_sent_to(MSG_USER, TOCSIN_PEER), 1);

    advance_ms(2000);
    assert_int_equal(count_sent(MSG_USER), 1);
}

/* The message needs TCP. The other two members are Alertmanagers, which do not understand its
 * key. */
static void large_tocsin_message_dials_tocsin_members_only(void **state)
{
    (void)state;
    add_three_mixed_members();

    broadcast("tocsin.x", filler(100000));

    assert_addr_equal(expect_only_effect(GOSSIP_DIAL)->addr, TOCSIN_PEER);
}

/* The tocsin member "t" is declared dead, but may only be unreachable in one direction. It still
 * gets both direct messages and broadcasts for GOSSIP_TO_DEAD_MS. */
static void dead_node_receives_tocsin_keys_for_30s(void **state)
{
    (void)state;
    add_three_mixed_members();
    mark_dead("t");

    advance_ms(GOSSIP_TO_DEAD_MS);
    send_to_member("t", "tocsin.x", STR("direct"));
    broadcast("tocsin.x", STR("to all"));
    assert_int_equal(count_sent_to(MSG_USER, TOCSIN_PEER), 2);

    forget_sent();
    advance_ms(1);
    send_to_member("t", "tocsin.x", STR("direct"));
    broadcast("tocsin.x", STR("to all"));
    flush_batch();
    assert_int_equal(count_sent(MSG_USER), 0);
}

/* The message does not fit into a packet, and a dead node is sent nothing over TCP. */
static void dead_node_is_not_dialled_for_a_large_message(void **state)
{
    (void)state;
    add_tocsin("t", TOCSIN_PEER);
    mark_dead("t");

    send_to_member("t", "tocsin.x", filler(5000));

    expect_no_effects();
}

/* The burst is too large for UDP, so it goes to the one tocsin member as a single TCP message. The
 * recipient delivers 500 separate updates, and not as part of a full state. */
static void burst_of_tocsin_messages_is_batched_and_unpacked(void **state)
{
    (void)state;
    add_three_mixed_members();
    begin_batch();
    for (unsigned i = 0; i < 500; i++)
        broadcast("tocsin.burst", filler(100));
    flush_batch();
    assert_int_equal(open_streams(), 1);

    /* The local node also plays the recipient of its own stream. */
    complete_dial();
    receive_request(TOCSIN_PEER, copy_of(expect_effect(GOSSIP_WRITE)->bytes));

    assert_int_equal(count_effects(GOSSIP_DELIVER), 500);
    assert_text_equal(expect_effect(GOSSIP_DELIVER)->key, "tocsin.burst");
    assert_false(expect_effect(GOSSIP_DELIVER)->full);
}

/* Large messages are wrapped in a TCP message with the key BATCH_KEY. With its key and protobuf
 * framing, the first fills one exactly, so the next large one needs a second transfer. */
static void batch_of_tocsin_messages_is_split_at_256_kib(void **state)
{
    (void)state;
    enum { FRAMING_BYTES = 18 };
    add_tocsin("t", TOCSIN_PEER);
    begin_batch();

    broadcast("tocsin.x", filler(256 * KIB - FRAMING_BYTES));
    broadcast("tocsin.y", STR("goes by packet"));
    broadcast("tocsin.x", filler(2000));
    flush_batch();

    assert_int_equal(complete_transfer(outgoing_stream(0), BATCH_KEY).n, 256 * KIB);
    assert_bytes_equal(complete_transfer(outgoing_stream(1), BATCH_KEY),
                       full_state("tocsin.x", filler(2000)));
    assert_int_equal(open_streams(), 0);
}

/* A message with BATCH_KEY wraps other messages, in the encoding of a full state. Only "tocsin."
 * keys may be wrapped, and not Alertmanager's, such as "sil". */
static void received_batch_drops_upstream_keys_and_nested_batches(void **state)
{
    (void)state;
    const struct str valid = full_state("tocsin.x", STR("1"));
    const struct str invalid = concat(full_state("sil", STR("1")), full_state(BATCH_KEY, valid));

    receive_gossip(user_packet(BATCH_KEY, invalid));
    assert_int_equal(count_effects(GOSSIP_DELIVER), 0);

    receive_gossip(user_packet(BATCH_KEY, valid));
    assert_int_equal(count_effects(GOSSIP_DELIVER), 1);
}

static void direct_message_needs_a_tocsin_member_and_a_tocsin_key(void **state)
{
    (void)state;
    add_tocsin("tocsin", TOCSIN_PEER);
    add_alertmanager("alertmanager", host(2));

    send_to_member("tocsin", "tocsin.x", STR("hello"));
    assert_int_equal(count_sent_to(MSG_USER, TOCSIN_PEER), 1);

    send_to_member("alertmanager", "tocsin.x", STR("hello"));
    expect_no_effects();
    send_to_member("unknown", "tocsin.x", STR("hello"));
    expect_no_effects();
    send_to_member("tocsin", "sil", STR("hello"));
    expect_no_effects();
}

/* Of a packet's 1400 bytes, headers take 3, and the key with the protobuf framing takes 13. */
static void direct_message_uses_a_packet_if_it_fits(void **state)
{
    (void)state;
    enum { LARGEST_IN_PACKET = 1384 };
    add_tocsin("t", TOCSIN_PEER);

    send_to_member("t", "tocsin.x", filler(LARGEST_IN_PACKET));
    expect_only_effect(GOSSIP_SEND_PACKET);

    send_to_member("t", "tocsin.x", filler(LARGEST_IN_PACKET + 1));
    expect_only_effect(GOSSIP_DIAL);
}

/* A broadcast can share its packet, so it needs 2 more bytes for its length. */
static void tocsin_broadcast_uses_a_packet_if_it_fits(void **state)
{
    (void)state;
    enum { LARGEST_IN_PACKET = 1382 };
    add_tocsin("t", TOCSIN_PEER);

    broadcast("tocsin.x", filler(LARGEST_IN_PACKET));
    expect_only_effect(GOSSIP_SEND_PACKET);

    advance_ms(GOSSIP_FLUSH_GAP_MS);
    broadcast("tocsin.x", filler(LARGEST_IN_PACKET + 1));
    expect_only_effect(GOSSIP_DIAL);
}

/* The message would fit into a packet, but `reliable` requires TCP. */
static void reliable_message_uses_a_stream(void **state)
{
    (void)state;
    add_tocsin("t", TOCSIN_PEER);

    handle_event(GOSSIP_SEND, .name = STR("t"), .key = STR("tocsin.x"), .bytes = STR("short"),
                 .reliable = true);

    expect_only_effect(GOSSIP_DIAL);
}

/* ---- Receiving ---- */

static void malformed_packets_are_counted_and_have_no_effect(void **state)
{
    (void)state;
    const struct str packets[] = {
        STR_EMPTY,
        STR(TYPE_PING INVALID_MSGPACK),
        STR(TYPE_INDIRECT_PING INVALID_MSGPACK),
        STR(TYPE_ACK INVALID_MSGPACK),
        STR(TYPE_NACK INVALID_MSGPACK),
        STR(TYPE_SUSPECT INVALID_MSGPACK),
        STR(TYPE_ALIVE INVALID_MSGPACK),
        STR(TYPE_DEAD INVALID_MSGPACK),
        STR(TYPE_PUSH_PULL EMPTY_MAP),               /* It is valid only on a stream. */
        STR(TYPE_USER FIELD_1_VARINT "\1"),          /* The key is not a string. */
        STR(TYPE_COMPOUND "\1"),                     /* The one part is missing. */
        STR(TYPE_CRC "\0\0\0\0" TYPE_ACK EMPTY_MAP), /* The checksum is wrong. */
    };
    for (size_t i = 0; i < ARRAY_LEN(packets); i++) {
        receive_gossip(packets[i]);

        expect_no_effects();
        assert_int_equal(counter_get(&local.stats.packets_dropped_bad), i + 1);
        assert_int_equal(counter_get(&local.stats.packets_received), i + 1);
    }
}

static void messages_without_fields_are_not_malformed(void **state)
{
    (void)state;
    static const char types[] = { MSG_PING,    MSG_INDIRECT_PING, MSG_ACK, MSG_NACK,
                                  MSG_SUSPECT, MSG_ALIVE,         MSG_DEAD };

    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        receive_gossip(concat(str_of(&types[i], 1), STR(EMPTY_MAP)));

    assert_int_equal(counter_get(&local.stats.packets_dropped_bad), 0);
}

/* The update starts with protobuf field 3, although only 1 (key) and 2 (data) are defined. `full`
 * would mark it as part of a full state exchange. */
static void update_with_unknown_field_is_delivered_and_counted(void **state)
{
    (void)state;
    receive_gossip(concat(STR(TYPE_USER FIELD_3_VARINT "\1"), encoded_part("sil", STR("x"))));

    assert_text_equal(expect_effect(GOSSIP_DELIVER)->key, "sil");
    assert_false(expect_effect(GOSSIP_DELIVER)->full);
    assert_int_equal(counter_get(&local.stats.received_update), 1);
    assert_int_equal(counter_get(&local.stats.packets_dropped_bad), 0);
}

/* The framing is the message type (1 byte), the key field (3) and the header of the data field
 * (4). */
static void datagram_over_64_kib_is_dropped(void **state)
{
    (void)state;
    enum { FRAMING_BYTES = 8 };

    receive_gossip(user_packet("k", filler(64 * KIB - FRAMING_BYTES)));
    assert_int_equal(count_effects(GOSSIP_DELIVER), 1);
    assert_int_equal(counter_get(&local.stats.packets_dropped_bad), 0);

    receive_gossip(user_packet("k", filler(64 * KIB - FRAMING_BYTES + 1)));
    assert_int_equal(count_effects(GOSSIP_DELIVER), 0);
    assert_int_equal(counter_get(&local.stats.packets_dropped_bad), 1);
    assert_int_equal(counter_get(&local.stats.packets_received), 2);
}

/* ---- Checksums, which protocol version 5 introduced ---- */

static bool packet_has_crc(struct gossip_addr to)
{
    for (size_t i = 0; i < local.out.count; i++) {
        const struct gossip_effect *effect = &local.out.effects[i];
        if (effect->kind == GOSSIP_SEND_PACKET && gossip_addr_eq(effect->addr, to))
            return effect->bytes.p[0] == MSG_HAS_CRC;
    }
    fail_msg("the last step sent no packet to %s", addr_text(to));
    return false;
}

/* Checksums need protocol version 5, which "current" supports and "old" does not. */
static void packet_has_crc_if_all_its_recipients_support_it(void **state)
{
    (void)state;
    const struct gossip_addr current = host(2), old = host(3);
    add_tocsin("current", current);

    broadcast("sil", STR("x"));
    assert_true(packet_has_crc(current));
    send_to_member("current", "tocsin.x", STR("x"));
    assert_true(packet_has_crc(current));

    /* A gossip tick encodes a packet for each recipient. */
    receive_alive("old", .addr = old, .incarnation = 1, .vsn = VERSIONS_UP_TO(4));
    advance_ms(GOSSIP_INTERVAL_MS);
    assert_true(packet_has_crc(current));
    assert_false(packet_has_crc(old));

    /* A local update is encoded once for all of them. */
    broadcast("sil", STR("y"));
    assert_false(packet_has_crc(current));
    assert_false(packet_has_crc(old));
}

static void ack_has_no_crc_because_the_requester_may_be_old(void **state)
{
    (void)state;
    receive_packet(host(2), ping_message(.seq = 1));

    assert_false(packet_has_crc(host(2)));
}

/* The node becomes suspect just before the probe. Gossip is skipped, so that the inspected packet
 * is the ping. */
static void ping_to_suspect_has_crc_from_version_5(void **state)
{
    (void)state;
    for (uint8_t version = 4; version <= 5; version++) {
        start_node(default_config());
        receive_alive("a", .addr = host(2), .incarnation = 1, .vsn = VERSIONS_UP_TO(version));
        advance_ms(PROBE_INTERVAL_MS - 1);
        mark_suspect("a");
        skip_gossip_tick();

        advance_to_next_probe();

        assert_int_equal(packet_has_crc(host(2)), version == 5);
    }
}

#define TEST(function)                                                                             \
    cmocka_unit_test_setup_teardown(function, set_up_node_without_probes, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(local_update_reaches_all_members_in_one_step),
        TEST(local_update_is_retransmitted_twice),
        TEST(message_for_all_members_carries_the_last_retransmission),
        TEST(message_that_omits_an_alertmanager_carries_no_retransmission),
        TEST(update_without_members_stays_queued),
        TEST(update_with_empty_or_overlong_key_is_ignored),
        TEST(sent_metrics_count_each_recipient),
        TEST(part_of_700_bytes_goes_by_packet),
        TEST(part_over_700_bytes_goes_by_tcp),
        TEST(small_burst_uses_several_packets),
        TEST(large_burst_goes_by_tcp_in_large_parts),
        TEST(batch_fills_each_packet_to_its_limits),
        TEST(batch_uses_tcp_only_for_the_key_over_four_packets),
        TEST(records_of_one_key_are_split_at_256_kib),
        TEST(small_remainder_is_not_split_off),
        TEST(full_batch_is_flushed_immediately),
        TEST(batch_of_32_mib_is_flushed_immediately),
        TEST(unflushed_updates_are_freed_with_the_node),
        TEST(relay_is_immediate_only_in_small_mixed_cluster),
        TEST(relayed_update_whose_part_is_oversized_goes_by_tcp),
        TEST(large_updates_and_tocsin_keys_are_not_relayed),
        TEST(fanout_and_retransmits_follow_configured_peers),
        TEST(local_update_goes_directly_to_at_most_32_members),
        TEST(tick_sends_four_packets_to_a_node_dead_for_up_to_30s),
        TEST(many_tiny_updates_respect_size_and_part_limits),
        TEST(label_reduces_the_room_in_a_packet),
        TEST(ack_is_filled_with_membership_and_then_updates),
        TEST(update_one_byte_too_long_is_not_piggybacked),
        TEST(queue_over_its_limit_is_pruned_to_4096_updates),
        TEST(queue_is_pruned_to_4096_updates_every_15_minutes),
        TEST(tocsin_key_is_sent_once_to_tocsin_members_only),
        TEST(large_tocsin_message_dials_tocsin_members_only),
        TEST(dead_node_receives_tocsin_keys_for_30s),
        TEST(dead_node_is_not_dialled_for_a_large_message),
        TEST(burst_of_tocsin_messages_is_batched_and_unpacked),
        TEST(batch_of_tocsin_messages_is_split_at_256_kib),
        TEST(received_batch_drops_upstream_keys_and_nested_batches),
        TEST(direct_message_needs_a_tocsin_member_and_a_tocsin_key),
        TEST(direct_message_uses_a_packet_if_it_fits),
        TEST(tocsin_broadcast_uses_a_packet_if_it_fits),
        TEST(reliable_message_uses_a_stream),
        TEST(malformed_packets_are_counted_and_have_no_effect),
        TEST(messages_without_fields_are_not_malformed),
        TEST(update_with_unknown_field_is_delivered_and_counted),
        TEST(datagram_over_64_kib_is_dropped),
        TEST(packet_has_crc_if_all_its_recipients_support_it),
        TEST(ack_has_no_crc_because_the_requester_may_be_old),
        TEST(ping_to_suspect_has_crc_from_version_5),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
