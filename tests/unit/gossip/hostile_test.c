/* Sends a node input that crashes or corrupts other memberlist implementations, and checks that
 * nothing the node sends could have the same effect on its peers. */
#include "unit/gossip/local_node.h"

#include "base/bytes.h"
#include "base/wire/crc.h"

#define ATTACKER host(50)

/* ---- Validation of everything that the local node sends ---- */

static void validate_message(struct str message, unsigned depth);

static void validate_node(struct msg_node node)
{
    assert_int_equal(node.vsn.n, VSN_BYTES);
    assert_true(node.addr.n == 4 || node.addr.n == 16);
    assert_in_range(node.name.n, 1, GOSSIP_NAME_BYTES_MAX);
    assert_true(node.meta.n <= GOSSIP_META_BYTES_MAX);
    assert_in_range(node.state, GOSSIP_ALIVE, GOSSIP_GONE);
}

static void validate_alive(struct str body)
{
    struct msg_alive alive;
    assert_true(msg_alive_decode(body, &alive));
    validate_node((struct msg_node){
        .name = alive.node, .addr = alive.addr, .meta = alive.meta, .vsn = alive.vsn });
}

static void validate_failure_report(struct str body)
{
    struct msg_failure report;
    assert_true(msg_failure_decode(body, &report));
    assert_true(report.node.n <= GOSSIP_NAME_BYTES_MAX);
    assert_true(report.from.n <= GOSSIP_NAME_BYTES_MAX);
}

static void validate_compressed(struct str body, unsigned depth)
{
    enum { ALGORITHM_LZW = 0 };
    uint64_t algorithm;
    struct str packed;
    size_t used;
    assert_int_equal(msg_compress_decode(body, &algorithm, &packed, &used), MSG_OK);
    assert_int_equal(algorithm, ALGORITHM_LZW);
    assert_int_equal(used, body.n);

    struct err err;
    struct buf content = { 0 };
    assert_true(lzw_decode(packed, GOSSIP_STREAM_BYTES_MAX, &content, &err));
    validate_message(temporary(&content), depth + 1);
}

/* A compound has a count byte, a 16-bit length for each part, and the parts. */
static void validate_compound(struct str body, unsigned depth)
{
    const size_t count = (uint8_t)body.p[0];
    const char *lengths = body.p + 1;
    struct str parts = str_from(body, 1 + 2 * count);
    assert_in_range(count, 2, GOSSIP_PARTS_MAX);
    assert_true(parts.n > 0);

    for (size_t i = 0; i < count; i++) {
        const size_t length = get_be16(lengths + 2 * i);
        assert_in_range(length, 1, parts.n);
        validate_message(str_sub(parts, 0, length), depth + 1);
        parts = str_from(parts, length);
    }
    assert_int_equal(parts.n, 0);
}

static void validate_push_pull(struct str body)
{
    struct msg_push_pull header;
    size_t used;
    assert_int_equal(msg_push_pull_decode(body, &header, &used), MSG_OK);
    assert_true(header.nodes >= 1);

    struct str rest = str_from(body, used);
    for (int64_t i = 0; i < header.nodes; i++) {
        struct msg_node node;
        assert_int_equal(msg_node_decode(rest, &node, &used), MSG_OK);
        validate_node(node);
        rest = str_from(rest, used);
    }
    assert_int_equal(rest.n, header.user_state_bytes);
}

/* Checks that a message, nested in `depth` others, is one that every memberlist can decode. */
static void validate_message(struct str message, unsigned depth)
{
    enum { CRC_BYTES = 4 };
    const struct str body = body_of(message);
    assert_true(body.n > 0);
    assert_true(depth < GOSSIP_NEST_MAX);

    switch ((uint8_t)message.p[0]) {
    case MSG_HAS_CRC:
        assert_int_equal(depth, 0);
        validate_message(str_from(body, CRC_BYTES), depth + 1);
        break;
    case MSG_COMPOUND:
        validate_compound(body, depth);
        break;
    case MSG_COMPRESS:
        validate_compressed(body, depth);
        break;
    case MSG_ALIVE:
        validate_alive(body);
        break;
    case MSG_PUSH_PULL:
        validate_push_pull(body);
        break;
    case MSG_PING:
        assert_true(msg_ping_decode(body, &(struct msg_ping){ 0 }));
        break;
    case MSG_ACK:
        assert_true(msg_ack_decode(body, &(struct msg_ack){ 0 }));
        break;
    case MSG_SUSPECT:
    case MSG_DEAD:
        validate_failure_report(body);
        break;
    case MSG_INDIRECT_PING:
    case MSG_NACK:
    case MSG_USER:
    case MSG_ERR:
        break;
    default:
        fail_msg("the node sent a message of type %u", (uint8_t)message.p[0]);
    }
}

static size_t validated_messages;

/* Validates the output of the last step, and that of a push/pull for which it needs the state. */
static void validate_output(void)
{
    for (size_t i = 0; i < local.out.count; i++) {
        const struct gossip_effect *effect = &local.out.effects[i];
        if (effect->kind == GOSSIP_SEND_PACKET || effect->kind == GOSSIP_WRITE) {
            validate_message(effect->bytes, /*depth=*/0);
            validated_messages++;
        }
    }

    if (count_effects(GOSSIP_NEED_STATE) > 0) {
        provide_state(STR_EMPTY);
        validate_output();
    }
}

/* Lets the connections of the last step succeed, and validates what the node writes to them. They
 * are collected first, because each event replaces the effects. */
static void connect_dialled_streams_and_validate(void)
{
    uint64_t streams[64];
    size_t count = 0;
    for (size_t i = 0; i < local.out.count && count < ARRAY_LEN(streams); i++)
        if (local.out.effects[i].kind == GOSSIP_DIAL)
            streams[count++] = local.out.effects[i].stream;

    for (size_t i = 0; i < count; i++) {
        handle_event(GOSSIP_STREAM_OPENED, .stream = streams[i]);
        validate_output();
    }
}

/* Lets the node gossip what it has received, and validates all of it. */
static void run_and_validate_ms(int64_t duration_ms)
{
    const mono_ms end = mono_add(local.now, duration_ms);
    while (mono_before(local.now, end)) {
        local.now.ms += 50;
        handle_event(GOSSIP_TIMER);
        validate_output();
        connect_dialled_streams_and_validate();
    }
}

/* Delivers a message without and with a checksum, and validates the responses. */
static void attack_by_packet(struct str message)
{
    receive_packet(ATTACKER, message);
    validate_output();

    struct buf with_crc = { 0 };
    buf_byte(&with_crc, MSG_HAS_CRC);
    buf_be32(&with_crc, crc32_802_3(0, message.p, message.n));
    buf_str(&with_crc, message);
    receive_packet(ATTACKER, temporary(&with_crc));
    validate_output();
}

static void attack_by_stream(struct str request)
{
    const uint64_t stream = receive_request(ATTACKER, request);
    validate_output();
    receive_eof(stream);
    validate_output();
}

/* ---- Malformed input ---- */

/* Afterwards, the node must still know only itself and its peer. The count of validated messages
 * shows that it kept sending. */
static void known_crash_inputs_are_not_propagated(void **state)
{
    (void)state;
    const struct str inputs[] = {
        compound_of(1, STR_EMPTY),
        STR(TYPE_COMPOUND "\3\0\0\0\2\0\0" TYPE_NACK EMPTY_MAP), /* Parts of 0, 2 and 0 bytes. */
        STR(TYPE_COMPOUND "\xff\0"),                             /* 255 parts, half a length. */
        STR(TYPE_COMPOUND "\x80"),                               /* 128 parts, no lengths. */
        STR(TYPE_COMPOUND "\0"),                                 /* No parts. */
        STR(TYPE_CRC "\0\0\0\0"),                                /* The checksum of nothing. */
        STR("\xff"),                                             /* An unknown type. */
        STR(TYPE_COMPRESS MAP_OF_2 KEY_ALGO "\0" KEY_BUF FIXSTR(0, "")),
        STR(COMPRESSED_NOTHING),
        STR(TYPE_COMPRESS EMPTY_MAP),
        STR(TYPE_USER),
        STR(TYPE_LABEL "\0"),
        STR(TYPE_PING INVALID_MSGPACK),
        STR(TYPE_ALIVE EMPTY_MAP),
        STR(TYPE_SUSPECT EMPTY_MAP),
        STR(TYPE_DEAD EMPTY_MAP),
        STR(TYPE_INDIRECT_PING EMPTY_MAP),
        STR(TYPE_PUSH_PULL MAP_OF_1 KEY_NODES MINUS_ONE),
        STR(TYPE_PUSH_PULL MAP_OF_1 KEY_USER_STATE_LEN MINUS_ONE),
        STR(TYPE_USER MAP_OF_1 KEY_USER_MSG_LEN MINUS_ONE),
    };
    add_alertmanager("peer", host(2));

    for (size_t i = 0; i < ARRAY_LEN(inputs); i++) {
        attack_by_packet(inputs[i]);
        attack_by_stream(inputs[i]);
    }
    run_and_validate_ms(3000);

    assert_int_equal(gossip_nodes_count(local.gossip), 2);
    assert_true(validated_messages > 5);
}

/* Announces nodes with truncated protocol versions, IP addresses of invalid lengths, metadata over
 * 512 bytes and an empty name. Only the local node and "peer" may be known afterwards. */
static void malformed_nodes_are_not_propagated(void **state)
{
    (void)state;
    add_alertmanager("peer", host(2));

    for (unsigned length = 0; length < VSN_BYTES; length++)
        attack_by_packet(alive_message("short-versions", .addr = ATTACKER, .incarnation = 3,
                                       .vsn = str_sub(DEFAULT_VERSIONS, 0, length)));
    for (unsigned length = 0; length < 20; length++)
        if (length != 4 && length != 16)
            attack_by_packet(alive_message("bad-ip", .raw_ip = filler(length), .incarnation = 3));
    attack_by_packet(
        alive_message("long-meta", .addr = ATTACKER, .incarnation = 3, .meta = filler(513)));
    attack_by_packet(alive_message("", .addr = ATTACKER, .incarnation = 3));
    run_and_validate_ms(3000);

    assert_int_equal(gossip_nodes_count(local.gossip), 2);
}

/* memberlist accepts such a node too. The validation checks that only six bytes are passed on. */
static void node_with_overlong_version_field_is_accepted(void **state)
{
    (void)state;
    attack_by_packet(alive_message("a", .addr = host(2), .incarnation = 3,
                                   .vsn = concat(DEFAULT_VERSIONS, filler(58))));
    run_and_validate_ms(3000);

    assert_true(is_known("a"));
}

/* A push/pull lists a node in every state, including two undefined ones, and with every prefix of
 * the six protocol version bytes. */
static void listed_node_is_merged_only_with_complete_versions(void **state)
{
    (void)state;
    for (size_t length = 0; length <= VSN_BYTES; length++) {
        for (int64_t node_state = GOSSIP_ALIVE; node_state <= GOSSIP_GONE + 2; node_state++) {
            const struct node_report node = { .name = "listed",
                                              .addr = ATTACKER,
                                              .incarnation = 1,
                                              .state = node_state,
                                              .vsn = str_sub(DEFAULT_VERSIONS, 0, length) };

            attack_by_stream(push_pull_message(.join = true, .nodes = &node, .nodes_count = 1));

            assert_int_equal(is_known("listed"), length == VSN_BYTES);
        }
    }
    run_and_validate_ms(3000);
}

/* The local node refutes reports of its death with an alive message, each of which replaces the
 * previous one in the queue. Reports about unknown nodes leave no trace. */
static void flood_of_dead_messages_queues_one_refutation(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 100; i++) {
        attack_by_packet(
            dead_message(numbered("unknown", i), .from = "attacker", .incarnation = 1));
        attack_by_packet(dead_message("self", .from = "attacker", .incarnation = 3 * i));
    }

    assert_int_equal(gossip_nodes_count(local.gossip), 1);
    assert_int_equal(record_of("self").state, GOSSIP_ALIVE);
    assert_int_equal(local.gossip->broadcast.membership.count, 1);
    run_and_validate_ms(2000);
}

/* ---- Random input ---- */

static struct rng rng;

#define RANDOM_ITEM(array) ((array)[rng_below(&rng, ARRAY_LEN(array))])

static bool one_in(uint64_t count)
{
    return rng_below(&rng, count) == 0;
}

/* Overwrites up to four bytes, and sometimes cuts off the end. */
static struct str corrupted(struct str message)
{
    struct buf copy = { 0 };
    buf_str(&copy, message);
    const uint64_t changes = 1 + rng_below(&rng, 4);
    for (unsigned i = 0; i < changes; i++) {
        const size_t at = rng_below(&rng, copy.n);
        copy.p[at] = (char)rng_u64(&rng);
    }
    if (one_in(4))
        buf_truncate(&copy, rng_below(&rng, copy.n));
    return temporary(&copy);
}

/* Sends randomly damaged copies of valid messages. The node must stay alive, and the attack
 * functions check that all it sends is well-formed. */
static void corrupted_traffic_does_no_harm(void **state)
{
    (void)state;
    const struct node_report peer = {
        .name = "a", .addr = host(2), .incarnation = 3, .meta = STR(GOSSIP_META)
    };
    const struct str push_pull = push_pull_message(.join = true, .nodes = &peer, .nodes_count = 1);
    const struct str ping = ping_message(.node = STR("self"), .seq = 5, .source_node = STR("b"),
                                         .source_addr = ip_of(host(3)), .source_port = 7);
    const struct str valid_messages[] = {
        ping,
        indirect_ping_message(.node = STR("c"), .seq = 5, .nack = true, .target = ip_of(host(4)),
                              .port = 7),
        suspect_message("a", .from = "b", .incarnation = 2),
        dead_message("a", .from = "b", .incarnation = 2),
        encode_alive(peer),
        push_pull,
        compressed(push_pull),
        compound_of(2, ping),
        compound_of(2, encode_alive(peer)),
    };
    add_alertmanager("a", host(2));
    rng_seed(&rng, 99);

    for (unsigned i = 0; i < 6000; i++) {
        const struct str input = corrupted(RANDOM_ITEM(valid_messages));
        if (one_in(2))
            attack_by_packet(input);
        else
            attack_by_stream(input);
        if (i % 50 == 0)
            run_and_validate_ms(GOSSIP_INTERVAL_MS);
    }
    run_and_validate_ms(60000);

    assert_int_equal(record_of("self").state, GOSSIP_ALIVE);
}

/* Corrupted bytes rarely pass the decoders, so the following functions forge valid messages. They
 * use few names and addresses, so that the messages often contradict each other. */
static const char *random_name(void)
{
    static const char *const names[] = { "self", "a", "b", "c", "d", "" };
    return RANDOM_ITEM(names);
}

/* Returns an incarnation that is close to the node's recorded one, or an extreme value. */
static uint32_t random_incarnation(const char *name)
{
    const uint32_t recorded = is_known(name) ? record_of(name).incarnation : 1;
    const uint32_t choices[] = {
        recorded, recorded,  recorded + 1, recorded - 1, recorded + GOSSIP_INCARNATIONS_MAX,
        0,        UINT32_MAX
    };
    return RANDOM_ITEM(choices);
}

static struct node_report random_node(void)
{
    const struct gossip_addr ipv6 = { .ip = { 0xfd, 1 }, .ip_bytes = 16, .port = CLUSTER_PORT };
    const struct gossip_addr addrs[] = { host(1), host(2), host(2), ipv6 };
    const struct str versions[] = { DEFAULT_VERSIONS, DEFAULT_VERSIONS, VERSIONS_UP_TO(2),
                                    concat(DEFAULT_VERSIONS, STR("more")) };

    struct node_report node = { .name = random_name() };
    node.incarnation = random_incarnation(node.name);
    node.addr = RANDOM_ITEM(addrs);
    node.vsn = copy_of(RANDOM_ITEM(versions));
    node.meta = one_in(2) ? STR(GOSSIP_META) : STR_EMPTY;
    node.state = (int64_t)rng_below(&rng, GOSSIP_GONE + 2); /* The last value is invalid. */
    return node;
}

/* Returns a well-formed message. Acks and nacks get current sequence numbers, so that they take
 * effect. */
static struct str random_message(uint32_t last_ping_seq)
{
    static const uint8_t types[] = { MSG_ALIVE, MSG_ALIVE,    MSG_ALIVE, MSG_SUSPECT,
                                     MSG_DEAD,  MSG_ACK,      MSG_NACK,  MSG_INDIRECT_PING,
                                     MSG_PING,  MSG_PUSH_PULL };
    const struct node_report node = random_node();

    switch (RANDOM_ITEM(types)) {
    case MSG_ALIVE:
        return encode_alive(node);
    case MSG_SUSPECT:
        return suspect_message(node.name, .from = random_name(), .incarnation = node.incarnation);
    case MSG_DEAD:
        return dead_message(node.name, .from = random_name(), .incarnation = node.incarnation);
    case MSG_ACK:
        return ack_message(.seq = last_ping_seq);
    case MSG_NACK:
        return nack_message(local.gossip->probe.seq);
    case MSG_INDIRECT_PING:
        return indirect_ping_message(.node = str_c(node.name), .target = ip_of(node.addr),
                                     .nack = true);
    case MSG_PING:
        return ping_message(.node = str_c(node.name), .source_addr = ip_of(node.addr),
                            .source_port = 1);
    default:
        return push_pull_message(.nodes = &node, .nodes_count = 1);
    }
}

/* Picks an open stream by reservoir sampling. Returns 0 if there is none. */
static uint64_t random_open_stream(void)
{
    uint64_t picked = 0;
    size_t cursor = 0, seen = 0;
    const struct stream *stream;
    while ((stream = map64_next(&local.gossip->tcp.streams, &cursor)) != NULL) {
        seen++;
        if (one_in(seen))
            picked = stream->id;
    }
    return picked;
}

/* Passes an event of a random kind to the local node. Broadcasts and direct sends carry a record of
 * random size. Most other events carry `message` and refer to a random open stream. */
static void handle_random_event(struct str message)
{
    /* A kind that is listed several times is chosen more often. */
    static const enum gossip_event_kind kinds[] = {
        GOSSIP_PACKET,        GOSSIP_PACKET,        GOSSIP_PACKET,        GOSSIP_PACKET,
        GOSSIP_PACKET,        GOSSIP_PACKET,        GOSSIP_PACKET_FAILED, GOSSIP_STREAM_ACCEPTED,
        GOSSIP_STREAM_OPENED, GOSSIP_STREAM_OPENED, GOSSIP_STREAM_BYTES,  GOSSIP_STREAM_BYTES,
        GOSSIP_STREAM_EOF,    GOSSIP_STREAM_CLOSED, GOSSIP_STREAM_CLOSED, GOSSIP_STATE,
        GOSSIP_STATE,         GOSSIP_BROADCAST,     GOSSIP_SEND,          GOSSIP_JOIN,
        GOSSIP_COMPARE,
    };
    const enum gossip_event_kind kind = RANDOM_ITEM(kinds);

    if (kind == GOSSIP_STREAM_ACCEPTED) {
        accept_stream(host(2));
    } else if (kind == GOSSIP_BROADCAST || kind == GOSSIP_SEND) {
        const struct str key = one_in(2) ? STR("sil") : STR("tocsin.x");
        const struct str record = filler(rng_below(&rng, 1500));
        handle_event(kind, .name = str_c(random_name()), .key = key, .bytes = record);
    } else {
        const uint64_t stream = random_open_stream();
        handle_event(kind, .addr = host(2), .stream = stream, .tag = stream, .bytes = message);
    }
}

/* Runs random events, none of which may change the state of the local node. */
static void run_random_events(unsigned count, enum gossip_state own_state)
{
    static const int64_t pauses_ms[] = { 0, 0, 0, 1, 10, 100, 500 };
    uint32_t last_ping_seq = 0;

    for (unsigned i = 1; i <= count; i++) {
        const bool lets_records_expire = i % 200 == 0;
        local.now.ms += lets_records_expire ? 2 * GOSSIP_TO_DEAD_MS : RANDOM_ITEM(pauses_ms);
        forget_sent();

        handle_random_event(random_message(last_ping_seq));

        assert_int_equal(record_of("self").state, own_state);
        if (count_sent(MSG_PING) > 0)
            last_ping_seq = first_sent_ping().seq;
    }
}

/* Random well-formed messages must not change the local node's own state, either before or after it
 * leaves. The seeds also vary unverified_burst, the number of nodes that may join without a ping (0
 * means no limit). In a debug build, each step also asserts the invariants of the node table. */
static void valid_forgeries_preserve_invariants(void **state)
{
    (void)state;
    for (unsigned seed = 0; seed < 8; seed++) {
        struct gossip_config config = default_config();
        config.unverified_burst = seed % 3;
        start_node(config);
        rng_seed(&rng, seed);

        run_random_events(800, GOSSIP_ALIVE);
        handle_event(GOSSIP_LEAVE);
        run_random_events(200, GOSSIP_GONE);
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up_node, tear_down_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(known_crash_inputs_are_not_propagated),
        TEST(malformed_nodes_are_not_propagated),
        TEST(node_with_overlong_version_field_is_accepted),
        TEST(listed_node_is_merged_only_with_complete_versions),
        TEST(flood_of_dead_messages_queues_one_refutation),
        TEST(corrupted_traffic_does_no_harm),
        TEST(valid_forgeries_preserve_invariants),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
