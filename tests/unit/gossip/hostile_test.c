/* Sends a node input that crashes or corrupts other memberlist implementations, and checks that
 * nothing the node sends could have the same effect on its peers. */
#include "unit/gossip/one_node.h"

#include "base/wire/crc.h"
#include "base/wire/lzw.h"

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

/* ---- output validation ---- */

static void watch_unit(struct str unit, unsigned depth);

static void watch_node(struct str vsn, struct str addr, struct str name, struct str meta)
{
    assert_int_equal(vsn.n, VSN_BYTES);
    assert_true(addr.n == 4 || addr.n == 16);
    assert_in_range(name.n, 1, GOSSIP_NAME_BYTES_MAX);
    assert_true(meta.n <= GOSSIP_META_BYTES_MAX);
}

static void watch_compress(struct str body, unsigned depth)
{
    uint64_t algo;
    struct str packed;
    size_t used;
    struct err err;
    struct buf plain = { 0 };
    assert_int_equal(msg_compress_decode(body, &algo, &packed, &used), MSG_OK);
    assert_int_equal(algo, 0);
    assert_int_equal(used, body.n);
    assert_true(lzw_decode(packed, GOSSIP_STREAM_BYTES_MAX, &plain, &err));
    watch_unit(buf_view(&plain), depth + 1);
    buf_deinit(&plain);
}

static void watch_compound(struct str body, unsigned depth)
{
    size_t n = (uint8_t)body.p[0], at = 1 + 2 * n;
    assert_in_range(n, 2, GOSSIP_PARTS_MAX);
    assert_true(body.n > at);
    for (size_t i = 0; i < n; i++) {
        size_t len = (size_t)((uint8_t)body.p[1 + 2 * i] << 8 | (uint8_t)body.p[2 + 2 * i]);
        assert_in_range(len, 1, body.n - at);
        watch_unit(str_sub(body, at, len), depth + 1);
        at += len;
    }
    assert_int_equal(at, body.n);
}

static void watch_push_pull(struct str body)
{
    struct msg_push_pull h;
    struct msg_node m;
    size_t at, used;
    assert_int_equal(msg_push_pull_decode(body, &h, &at), MSG_OK);
    assert_true(h.nodes >= 1);
    for (int64_t i = 0; i < h.nodes; i++, at += used) {
        assert_int_equal(msg_node_decode(str_from(body, at), &m, &used), MSG_OK);
        assert_in_range(m.state, 0, 3);
        watch_node(m.vsn, m.addr, m.name, m.meta);
    }
    assert_int_equal(body.n - at, h.user_state_bytes);
}

static void watch_unit(struct str unit, unsigned depth)
{
    assert_true(depth < 4);
    assert_true(unit.n >= 2);
    struct str body = str_from(unit, 1);
    struct msg_alive alive;
    struct msg_ping ping;
    struct msg_ack ack;
    struct msg_failure suspect;
    switch ((uint8_t)unit.p[0]) {
    case MSG_HAS_CRC:
        assert_int_equal(depth, 0);
        assert_true(body.n > 4);
        watch_unit(str_from(body, 4), depth + 1);
        break;
    case MSG_COMPOUND:
        watch_compound(body, depth);
        break;
    case MSG_COMPRESS:
        watch_compress(body, depth);
        break;
    case MSG_ALIVE:
        assert_true(msg_alive_decode(body, &alive));
        watch_node(alive.vsn, alive.addr, alive.node, alive.meta);
        break;
    case MSG_PUSH_PULL:
        watch_push_pull(body);
        break;
    case MSG_PING:
        assert_true(msg_ping_decode(body, &ping));
        break;
    case MSG_ACK:
        assert_true(msg_ack_decode(body, &ack));
        break;
    case MSG_SUSPECT:
    case MSG_DEAD:
        assert_true(msg_failure_decode(body, &suspect));
        assert_true(suspect.node.n <= GOSSIP_NAME_BYTES_MAX &&
                    suspect.from.n <= GOSSIP_NAME_BYTES_MAX);
        break;
    case MSG_INDIRECT_PING:
    case MSG_NACK:
    case MSG_USER:
    case MSG_ERR:
        break;
    default:
        fail_msg("a message of type %u", (uint8_t)unit.p[0]);
    }
}

static size_t watched;

static void watch(void)
{
    for (size_t i = 0; i < o.out.count; i++) {
        const struct gossip_effect *e = &o.out.effects[i];
        if (e->kind != GOSSIP_SEND_PACKET && e->kind != GOSSIP_WRITE)
            continue;
        watch_unit(e->bytes, 0);
        watched++;
    }
}

/* Advances time, validates the output, responds to state requests and completes outgoing
 * connections. */
static void live(int64_t ms)
{
    struct gossip_event ev = { .kind = GOSSIP_TIMER };
    for (int64_t t = 0; t < ms; t += 50) {
        o.now.ms += 50;
        one_step(&o, &ev);
        one_forget(&o);
        watch();
        uint64_t dials[64];
        size_t count = 0;
        for (size_t i = 0; i < o.out.count && count < ARRAY_LEN(dials); i++)
            if (o.out.effects[i].kind == GOSSIP_DIAL)
                dials[count++] = o.out.effects[i].stream;
        for (size_t i = 0; i < count; i++) {
            one_stream(&o, GOSSIP_STREAM_OPENED, dials[i], STR_EMPTY);
            watch();
            const struct gossip_effect *need = one_effect(&o, GOSSIP_NEED_STATE);
            if (need) {
                one_state(&o, need->tag, STR_EMPTY);
                watch();
            }
        }
    }
}

static void throw_packet(struct str bytes)
{
    struct buf crc = { 0 };
    one_packet(&o, one_addr(50), bytes);
    one_forget(&o);
    watch();
    buf_byte(&crc, MSG_HAS_CRC); /* Send the same message again with a CRC. */
    buf_be32(&crc, crc32_802_3(0, bytes.p, bytes.n));
    buf_str(&crc, bytes);
    one_packet(&o, one_addr(50), buf_view(&crc));
    one_forget(&o);
    watch();
    buf_deinit(&crc);
}

static void throw_stream(struct str bytes)
{
    uint64_t id = one_accept(&o, 50);
    one_stream(&o, GOSSIP_STREAM_BYTES, id, bytes);
    watch();
    const struct gossip_effect *need = one_effect(&o, GOSSIP_NEED_STATE);
    if (need) {
        one_state(&o, need->tag, STR_EMPTY);
        watch();
    } else if (map64_get(&o.g->tcp.streams, id)) {
        one_stream(&o, GOSSIP_STREAM_EOF, id, STR_EMPTY);
        watch();
    }
    one_forget(&o);
}

/* ---- malicious input ---- */

static void known_crash_inputs_are_not_propagated(void **state)
{
    (void)state;
    static const struct {
        const char *bytes;
        size_t n;
    } packets[] = {
        { "\x07\x01\x00\x00", 4 },                          /* an empty part */
        { "\x07\x03\x00\x00\x00\x02\x00\x00\x0b\x80", 10 }, /* an empty part between valid ones */
        { "\x07\xff\x00", 3 },                              /* too few lengths for many parts */
        { "\x07\x80", 2 },                                  /* 128 parts announced, none present */
        { "\x07\x00", 2 },                                  /* no parts */
        { "\x0c\x00\x00\x00\x00", 5 },                      /* an empty CRC body */
        { "\x09\x82\xa4"
          "Algo\x00\xa3"
          "Buf\xa0",
          13 }, /* an empty compressed unit */
        { "\x09\x82\xa4"
          "Algo\x00\xa3"
          "Buf\xa3\x00\x03\x02",
          16 }, /* that holds nothing */
        { "\x09\x80", 2 },
        { "\x08", 1 },
        { "\xf4\x00", 2 },
        { "\xff", 1 },
        { "\x00\xc1", 2 },
        { "\x04\x80", 2 },
        { "\x03\x80", 2 },
        { "\x05\x80", 2 },
        { "\x01\x80", 2 },
    };
    one_alive(&o, "a", 2, 1);
    for (size_t i = 0; i < ARRAY_LEN(packets); i++) {
        throw_packet(str_of(packets[i].bytes, packets[i].n));
        throw_stream(str_of(packets[i].bytes, packets[i].n));
    }
    live(3000);
    assert_int_equal(gossip_nodes_count(o.g), 2);
    assert_true(watched > 5);
}

static void put_alive(struct buf *b, const char *name, struct str addr, struct str meta,
                      struct str vsn)
{
    struct msg_alive m = { .node = str_c(name),
                           .addr = addr,
                           .port = 9094,
                           .incarnation = 3,
                           .meta = meta,
                           .vsn = str_of((const char *)msg_local_vsn, VSN_BYTES) };
    buf_reset(b);
    msg_alive_encode(b, &m);
    buf_truncate(b, b->n - 1 - VSN_BYTES);
    if (vsn.n < 32)
        buf_byte(b, (char)(0xa0 | vsn.n));
    else
        buf_append(b, (char[]){ (char)0xda, (char)(vsn.n >> 8), (char)vsn.n }, 3);
    buf_str(b, vsn);
}

static void malformed_nodes_are_not_propagated(void **state)
{
    (void)state;
    static const uint8_t vsn[64] = { 1, 5, 2 };
    struct buf b = { 0 };
    char big[2000];
    memset(big, 'x', sizeof big);
    struct str good_vsn = str_of((const char *)msg_local_vsn, VSN_BYTES),
               ip = str_of("\x0a\x00\x00\x09", 4);
    for (size_t n = 0; n < 6; n++) {
        put_alive(&b, "short", ip, STR_EMPTY, str_of((const char *)vsn, n));
        throw_packet(buf_view(&b));
    }
    put_alive(&b, "long-vsn", ip, STR_EMPTY, str_of((const char *)vsn, 64));
    throw_packet(buf_view(&b));
    for (size_t n = 0; n < 20; n++) {
        if (n == 4 || n == 16)
            continue;
        put_alive(&b, "addr", str_of(big, n), STR_EMPTY, good_vsn);
        throw_packet(buf_view(&b));
    }
    put_alive(&b, "meta", ip, str_of(big, 513), good_vsn);
    throw_packet(buf_view(&b));
    put_alive(&b, "", ip, STR_EMPTY, good_vsn);
    throw_packet(buf_view(&b));
    live(3000);

    /* Like memberlist, the node accepts a Vsn of more than six bytes. It gossips only six. */
    assert_int_equal(one_node_state(&o, "long-vsn") >= 0, 1);
    assert_int_equal(gossip_nodes_count(o.g), 2);
    buf_deinit(&b);
}

static void malformed_push_pulls_are_neither_merged_nor_repeated(void **state)
{
    (void)state;
    struct buf b = { 0 };
    struct msg_node m = { .name = STR("x"),
                          .addr = STR("\x0a\x01\x01\x01"),
                          .port = 1,
                          .incarnation = 1,
                          .vsn = str_of((const char *)msg_local_vsn, VSN_BYTES) };
    for (size_t n = 0; n <= 6; n++)
        for (int64_t s = 0; s < 6; s++) {
            struct msg_push_pull h = { .join = true, .nodes = 1 };
            buf_reset(&b);
            msg_push_pull_encode(&b, &h);
            m.state = s;
            msg_node_encode(&b, &m);
            buf_truncate(&b, b.n - 1 - VSN_BYTES);
            buf_byte(&b, (char)(0xa0 | n));
            buf_append(&b, msg_local_vsn, n);
            throw_stream(buf_view(&b));
            if (n < 6)
                assert_int_equal(one_node_state(&o, "x"), -1);
        }
    throw_stream(STR("\x06\x81\xa5Nodes\xff"));
    throw_stream(STR("\x06\x81\xacUserStateLen\xff"));
    throw_stream(STR("\x08\x81\xaaUserMsgLen\xff"));
    live(3000);
    assert_int_equal(gossip_nodes_count(o.g), 2);
    buf_deinit(&b);
}

static void forged_dead_messages_get_bounded_refutations(void **state)
{
    (void)state;
    char name[64];
    for (unsigned i = 0; i < 2000; i++) {
        snprintf(name, sizeof name, "ghost%u", i);
        one_failure(&o, MSG_DEAD, name, "liar", 1);
        one_forget(&o);
    }
    assert_int_equal(gossip_nodes_count(o.g), 1);
    for (uint32_t i = 0; i < 100; i++) {
        one_failure(&o, MSG_DEAD, "self", "liar", i * 3);
        one_forget(&o);
        watch();
    }
    assert_int_equal(one_node_state(&o, "self"), GOSSIP_ALIVE);
    assert_int_equal(o.g->broadcast.membership.count,
                     1); /* the last refutation replaces the others */
    live(2000);
}

static void mutated_traffic_does_no_harm(void **state)
{
    (void)state;
    struct rng rng;
    struct buf samples[8] = { 0 }, b = { 0 };
    rng_seed(&rng, 99);
    struct msg_ping ping = { .node = STR("self"),
                             .seq = 5,
                             .source_addr = STR("\x0a\x01\x01\x01"),
                             .source_port = 7,
                             .source_node = STR("q") };
    struct msg_indirect_ping ind = {
        .node = STR("z"), .seq = 5, .nack = true, .target = STR("\x0a\x01\x01\x02"), .port = 7
    };
    struct msg_failure suspect = { .node = STR("a"), .from = STR("b"), .incarnation = 2 };
    struct msg_node node = { .name = STR("a"),
                             .addr = STR("\x0a\x00\x00\x02"),
                             .port = 9094,
                             .incarnation = 4,
                             .vsn = str_of((const char *)msg_local_vsn, VSN_BYTES) };
    struct msg_push_pull h = { .join = true, .nodes = 1, .user_state_bytes = 0 };
    msg_ping_encode(&samples[0], &ping);
    msg_indirect_ping_encode(&samples[1], &ind);
    msg_failure_encode(&samples[2], MSG_SUSPECT, &suspect);
    msg_failure_encode(&samples[3], MSG_DEAD, &suspect);
    put_alive(&samples[4], "a", STR("\x0a\x00\x00\x02"), STR(GOSSIP_META),
              str_of((const char *)msg_local_vsn, 6));
    msg_push_pull_encode(&samples[5], &h);
    msg_node_encode(&samples[5], &node);
    packet_seal(&o.seal, &o.scratch, &samples[6], buf_view(&samples[5]), true);
    buf_append(&samples[7], "\x07\x02", 2);
    buf_be16(&samples[7], (uint16_t)samples[0].n);
    buf_be16(&samples[7], (uint16_t)samples[4].n);
    buf_str(&samples[7], buf_view(&samples[0]));
    buf_str(&samples[7], buf_view(&samples[4]));
    one_alive(&o, "a", 2, 1);
    for (unsigned i = 0; i < 6000; i++) {
        buf_reset(&b);
        buf_str(&b, buf_view(&samples[rng_below(&rng, ARRAY_LEN(samples))]));
        for (uint64_t k = 1 + rng_below(&rng, 4); k > 0; k--)
            b.p[rng_below(&rng, b.n)] = (char)rng_u64(&rng);
        if (rng_below(&rng, 4) == 0)
            buf_truncate(&b, rng_below(&rng, b.n));
        if (rng_below(&rng, 2))
            throw_packet(buf_view(&b));
        else
            throw_stream(buf_view(&b));
        if (i % 50 == 0)
            live(200);
    }
    live(60000);
    assert_int_equal(one_node_state(&o, "self"), GOSSIP_ALIVE);
    for (size_t i = 0; i < ARRAY_LEN(samples); i++)
        buf_deinit(&samples[i]);
    buf_deinit(&b);
}

/* ---- well-formed forgeries, because mutated bytes rarely pass the decoders ---- */

static struct rng dice;
#define ANY(v) ((v)[rng_below(&dice, ARRAY_LEN(v))])
static const struct str names[] = { STR_INIT("self"), STR_INIT("a"), STR_INIT("b"),
                                    STR_INIT("c"),    STR_INIT("d"), STR_INIT("") };
static const struct str ips[] = { STR_INIT("\x0a\0\0\1"), STR_INIT("\x0a\0\0\2"),
                                  STR_INIT("\x0a\0\0\2"), STR_INIT("0123456789abcdef") };
static const struct str metas[] = { STR_INIT(""), STR_INIT(GOSSIP_META) };

/* Returns an incarnation that is close to the node's recorded one, or an extreme value. */
static uint32_t any_incarnation(struct str name)
{
    const struct node *n = node_find(o.g, name);
    const uint32_t known = n ? n->incarnation : 1,
                   v[] = { known, known,     known + 1, known - 1, known + GOSSIP_INCARNATIONS_MAX,
                           0,     UINT32_MAX };
    return ANY(v);
}

static void any_message(struct buf *b, uint32_t requested)
{
    static const struct str versions[] = { STR_INIT("\1\5\2\0\0\0"), STR_INIT("\1\2\2\0\0\0"),
                                           STR_INIT("\1\5\2\0\0\0more") };
    const struct str name = ANY(names);
    const uint32_t incarnation = any_incarnation(name);
    const uint64_t kind = rng_below(&dice, 10);
    if (kind < 3) {
        const struct str addr = ANY(ips), meta = ANY(metas);
        put_alive(b, name.p, addr, meta, ANY(versions));
        if (kind > 0) {
            buf_reset(b);
            msg_alive_encode(b, &(struct msg_alive){ name, addr, meta, versions[0],
                                                     .incarnation = incarnation });
        }
    } else if (kind < 5) {
        msg_failure_encode(b, kind == 3 ? MSG_SUSPECT : MSG_DEAD,
                           &(struct msg_failure){ name, ANY(names), incarnation });
    } else if (kind == 5) {
        msg_ack_encode(b, &(struct msg_ack){ .seq = requested });
    } else if (kind == 6) {
        msg_nack_encode(b, &(struct msg_nack){ o.g->probe.seq });
    } else if (kind == 7) {
        msg_indirect_ping_encode(
            b, &(struct msg_indirect_ping){ .node = name, .target = ANY(ips), .nack = true });
    } else if (kind == 8) {
        msg_ping_encode(
            b, &(struct msg_ping){ .node = name, .source_addr = ANY(ips), .source_port = 1 });
    } else {
        struct msg_node m = { name, ANY(ips), .vsn = versions[0], .incarnation = incarnation };
        m.state = (int64_t)rng_below(&dice, 5);
        msg_push_pull_encode(b, &(struct msg_push_pull){ .nodes = 1 });
        msg_node_encode(b, &m);
    }
}

static struct gossip_event any_event(struct str message)
{
    static const enum gossip_event_kind kinds[] = {
        GOSSIP_PACKET,        GOSSIP_PACKET,        GOSSIP_PACKET,        GOSSIP_PACKET,
        GOSSIP_PACKET,        GOSSIP_PACKET,        GOSSIP_PACKET_FAILED, GOSSIP_STREAM_ACCEPTED,
        GOSSIP_STREAM_OPENED, GOSSIP_STREAM_OPENED, GOSSIP_STREAM_BYTES,  GOSSIP_STREAM_BYTES,
        GOSSIP_STREAM_EOF,    GOSSIP_STREAM_CLOSED, GOSSIP_STREAM_CLOSED, GOSSIP_STATE,
        GOSSIP_STATE,         GOSSIP_BROADCAST,     GOSSIP_SEND,          GOSSIP_JOIN,
        GOSSIP_COMPARE,
    };
    static const struct str keys[] = { STR_INIT("sil"), STR_INIT("tocsin.x") };
    static const char record[1500];
    struct gossip_event ev = { .kind = ANY(kinds), .addr = one_addr(2), .bytes = message };
    const struct stream *s;
    for (size_t at = 0, seen = 0; (s = map64_next(&o.g->tcp.streams, &at)) != NULL;)
        if (rng_below(&dice, ++seen) == 0)
            ev.stream = ev.tag = s->id;
    if (ev.kind == GOSSIP_STREAM_ACCEPTED)
        ev.stream = o.next_accept += 2;
    if (ev.kind == GOSSIP_BROADCAST || ev.kind == GOSSIP_SEND) {
        ev.key = ANY(keys);
        ev.name = ANY(names);
        ev.bytes = str_of(record, rng_below(&dice, sizeof record));
    }
    return ev;
}

static void well_formed_forgeries_preserve_invariants(void **state)
{
    (void)state;
    static const int64_t pauses_ms[] = { 0, 0, 0, 1, 10, 100, 500 };
    struct buf b = { 0 };
    for (uint64_t seed = 0; seed < 8; seed++) {
        struct gossip_config config = one_config();
        struct msg_ping ping = { 0 };
        config.unverified_burst = seed % 3;
        one_free(&o);
        one_new_with(&o, &config);
        rng_seed(&dice, seed);
        for (unsigned i = 0; i < 1000; i++, buf_reset(&b), one_forget(&o)) {
            any_message(&b, ping.seq);
            const struct gossip_event ev =
                i == 800 ? (struct gossip_event){ .kind = GOSSIP_LEAVE } : any_event(buf_view(&b));
            o.now.ms += i % 250 == 249 ? 2 * GOSSIP_TO_DEAD_MS : ANY(pauses_ms);
            one_step(&o, &ev);
            const struct sent *requested = one_sent_first(&o, MSG_PING);
            assert_true(!requested || msg_ping_decode(buf_view(&requested->body), &ping));
            assert_int_equal(one_node_state(&o, "self"), i < 800 ? GOSSIP_ALIVE : GOSSIP_GONE);
        }
    }
    buf_deinit(&b);
}

#define T(f) cmocka_unit_test_setup_teardown(f, start, stop)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(known_crash_inputs_are_not_propagated),
        T(malformed_nodes_are_not_propagated),
        T(malformed_push_pulls_are_neither_merged_nor_repeated),
        T(forged_dead_messages_get_bounded_refutations),
        T(mutated_traffic_does_no_harm),
        T(well_formed_forgeries_preserve_invariants),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
