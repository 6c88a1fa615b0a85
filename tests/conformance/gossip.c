/* Checks the gossip codec against packets, streams, frames and encrypted units that real
 * Alertmanagers sent or responded to.
 *
 * Each vector is decoded and compared with an independent decoding. Encoding and compressing the
 * result must reproduce the original bytes. Input that Alertmanager rejects must be rejected in the
 * same way. The runners of the stores check the records inside state messages. */
#include "gossip/message_int.h"
#include "gossip/packet_int.h"
#include "gossip/tls_frame_int.h"

#include "base/crypto/aead.h"
#include "base/mem.h"
#include "base/wire/lzw.h"
#include "lib/cases.h"

#include <stdio.h>
#include <stdlib.h>

static char why[256]; /* The failure of the current case, or empty. */

/* Records why the current case fails, unless it has failed already. Always returns false, so that a
 * check can be written as `condition || fail_case(...)`. */
static bool fail_case(const char *fmt, ...) PRINTF_LIKE(1, 2);
static bool fail_case(const char *fmt, ...)
{
    if (why[0] == '\0') {
        va_list ap;
        va_start(ap, fmt);
        vsnprintf(why, sizeof why, fmt, ap);
        va_end(ap);
    }
    return false;
}

static void finish_case(const char *what)
{
    if (why[0] == '\0')
        cases_pass();
    else
        cases_fail(what, "%s", why);
    why[0] = '\0';
}

/* ---- Comparing fields ---- */

static bool same_str(const json_t *fields, const char *key, struct str got)
{
    const json_t *v = json_object_get(fields, key);
    struct str want =
        json_is_string(v) ? str_of(json_string_value(v), json_string_length(v)) : STR_EMPTY;
    return str_eq(got, want) ||
           fail_case("%s is \"%.*s\", should be \"%.*s\"", key, STR_ARG(got), STR_ARG(want));
}

static bool same_int(const json_t *fields, const char *key, int64_t got)
{
    int64_t want = cases_get_int(fields, key, 0);
    return got == want ||
           fail_case("%s is %lld, should be %lld", key, (long long)got, (long long)want);
}

/* Compares a binary field, which is recorded as hexadecimal text, or as null for msgpack's nil. */
static bool same_bin(const json_t *fields, const char *key, struct str got, bool nil)
{
    struct buf want = { 0 };
    bool ok = json_is_null(json_object_get(fields, key)) == nil || fail_case("%s: nil or not", key);
    if (ok && !nil)
        ok = (cases_unhex(cases_get_str(fields, key), &want) && str_eq(got, buf_view(&want))) ||
             fail_case("%s differs", key);
    buf_deinit(&want);
    return ok;
}

/* Compares the raw IP address got with the text in fields[key]. Both get the arbitrary port 1,
 * because the formatter takes an address with a port. */
static bool same_ip(const json_t *fields, const char *key, struct str got)
{
    struct gossip_addr a;
    char text[GOSSIP_ADDR_TEXT_MAX], want[GOSSIP_ADDR_TEXT_MAX];
    struct str dotted = cases_get_str(fields, key);
    if (dotted.p == NULL)
        return got.n == 0 || fail_case("%s is there", key);
    if (!msg_addr(got, 1, 1, &a))
        return fail_case("%s is no address", key);
    snprintf(want, sizeof want, "%.*s:1", STR_ARG(dotted));
    return str_eq(gossip_addr_text(a, text), str_c(want)) || fail_case("%s is %s", key, text);
}

/* Compares the protocol version bytes of a member, which memberlist calls Vsn. */
static bool same_vsn(const json_t *fields, struct str got)
{
    const json_t *want = json_object_get(fields, "Vsn");
    if (json_array_size(want) != got.n)
        return fail_case("Vsn has %zu bytes", got.n);
    for (size_t i = 0; i < got.n; i++)
        if (json_integer_value(json_array_get(want, i)) != (uint8_t)got.p[i])
            return fail_case("Vsn differs");
    return true;
}

static bool same_bytes(const char *what, const struct buf *got, struct str want)
{
    return str_eq(buf_view(got), want) || fail_case("%s encodes to %zu other bytes", what, got->n);
}

/* ---- Messages ---- */

/* Real peers send canonical bytes. Non-canonical messages from a test peer only have to decode. */
static bool reencode = true;

static bool check_node(const json_t *want, const struct msg_node *node)
{
    return same_ip(want, "Addr", str_of(node->addr.p, node->addr.n)) &&
           same_int(want, "Incarnation", node->incarnation) &&
           same_bin(want, "Meta", node->meta, node->meta_nil) &&
           same_str(want, "Name", node->name) && same_int(want, "Port", node->port) &&
           same_int(want, "State", node->state) && same_vsn(want, node->vsn);
}

/* Compares the key and the data length of each part of a full state with the array want. */
static bool check_parts(const json_t *want, struct str state)
{
    struct str key, data;
    bool bad = false;
    size_t i = 0;
    for (; gossip_full_state_next(&state, &key, &data, &bad); i++) {
        const json_t *part = json_array_get(want, i);
        if (!same_str(part, "key", key) || !same_int(part, "data_len", (int64_t)data.n))
            return false;
    }
    if (bad)
        return fail_case("the full state does not decode");
    return i == json_array_size(want) || fail_case("%zu parts", i);
}

/* Compares a push/pull message with its recorded decoding, want. The message consists of a type
 * byte, a header, the members and the user state. */
static bool check_push_pull(struct str unit, const json_t *want)
{
    struct msg_push_pull header;
    struct buf again = { 0 };
    const json_t *fields = json_object_get(want, "header"), *nodes = json_object_get(want, "nodes");
    size_t at = 1, used;
    if (msg_push_pull_decode(str_from(unit, 1), &header, &used) != MSG_OK)
        return fail_case("push/pull header");

    at += used;
    msg_push_pull_encode(&again, &header);
    bool ok = same_int(fields, "Nodes", header.nodes) &&
              same_int(fields, "UserStateLen", header.user_state_bytes) &&
              (header.join == cases_get_bool(fields, "Join", false) || fail_case("Join"));
    for (size_t i = 0; ok && i < (size_t)header.nodes; i++) {
        struct msg_node node;
        ok = msg_node_decode(str_from(unit, at), &node, &used) == MSG_OK &&
             check_node(json_array_get(nodes, i), &node);
        at += used;
        if (ok && node.vsn.n == VSN_BYTES)
            msg_node_encode(&again, &node);
    }

    ok = ok &&
         ((int64_t)(unit.n - at) == header.user_state_bytes ||
          fail_case("%zu bytes of state", unit.n - at)) &&
         check_parts(json_object_get(want, "user_state"), str_from(unit, at)) &&
         (!reencode || same_bytes("push/pull", &again, str_sub(unit, 0, at)));
    buf_deinit(&again);
    return ok;
}

static bool check_user_part(struct str payload, const json_t *part)
{
    struct str key, data;
    struct buf again = { 0 };
    if (!gossip_part_decode(payload, &key, &data))
        return fail_case("Part does not decode");
    gossip_part_encode(&again, key, data);
    bool ok = same_str(part, "key", key) && same_int(part, "data_len", (int64_t)data.n) &&
              same_bytes("Part", &again, payload);
    buf_deinit(&again);
    return ok;
}

/* Decodes one message, whose first byte is its type, and compares its fields with the recorded
 * decoding, want. If reencode is set, encoding the fields must reproduce the bytes. */
static bool check_message(uint8_t type, struct str unit, const json_t *want)
{
    static const char *const names[] = { "ping",   "indirectPing", "ackResp",  "suspect",
                                         "alive",  "dead",         "pushPull", "compound",
                                         "user",   "compress",     "encrypt",  "nackResp",
                                         "hasCrc", "err" };
    const json_t *f = json_object_get(want, "fields");
    struct str body = str_from(unit, 1);
    struct buf again = { 0 };
    bool ok;

    if (type >= ARRAY_LEN(names) || !str_eq(cases_get_str(want, "type"), str_c(names[type])))
        return fail_case("type is %d", type);
    switch ((enum message_type)type) {
    case MSG_PING: {
        struct msg_ping m;
        ok = msg_ping_decode(body, &m) && same_str(f, "Node", m.node) &&
             same_int(f, "SeqNo", m.seq) && same_ip(f, "SourceAddr", m.source_addr) &&
             same_str(f, "SourceNode", m.source_node) && same_int(f, "SourcePort", m.source_port);
        msg_ping_encode(&again, &m);
        break;
    }
    case MSG_INDIRECT_PING: {
        struct msg_indirect_ping m;
        ok = msg_indirect_ping_decode(body, &m) && same_str(f, "Node", m.node) &&
             same_int(f, "SeqNo", m.seq) && same_ip(f, "SourceAddr", m.source_addr) &&
             same_str(f, "SourceNode", m.source_node) && same_int(f, "SourcePort", m.source_port) &&
             same_ip(f, "Target", m.target) && same_int(f, "Port", m.port) &&
             m.nack == cases_get_bool(f, "Nack", false);
        msg_indirect_ping_encode(&again, &m);
        break;
    }
    case MSG_ACK: {
        struct msg_ack m;
        ok = msg_ack_decode(body, &m) && same_int(f, "SeqNo", m.seq) &&
             same_bin(f, "Payload", m.payload, m.payload_nil);
        msg_ack_encode(&again, &m);
        break;
    }
    case MSG_NACK: {
        struct msg_nack m;
        ok = msg_nack_decode(body, &m) && same_int(f, "SeqNo", m.seq);
        msg_nack_encode(&again, &m);
        break;
    }
    case MSG_SUSPECT:
    case MSG_DEAD: {
        struct msg_failure m;
        ok = msg_failure_decode(body, &m) && same_int(f, "Incarnation", m.incarnation) &&
             same_str(f, "From", m.from) && same_str(f, "Node", m.node);
        msg_failure_encode(&again, (enum message_type)type, &m);
        break;
    }
    case MSG_ALIVE: {
        struct msg_alive m;
        ok = msg_alive_decode(body, &m) && same_ip(f, "Addr", m.addr) &&
             same_int(f, "Incarnation", m.incarnation) && same_bin(f, "Meta", m.meta, m.meta_nil) &&
             same_str(f, "Node", m.node) && same_int(f, "Port", m.port) && same_vsn(f, m.vsn);
        if (m.vsn.n == VSN_BYTES)
            msg_alive_encode(&again, &m);
        break;
    }
    case MSG_ERR: {
        struct str text;
        size_t used;
        ok = msg_err_decode(body, &text, &used) == MSG_OK && same_str(f, "Error", text);
        msg_err_encode(&again, text);
        break;
    }
    case MSG_PUSH_PULL:
        return check_push_pull(unit, want);
    case MSG_USER: {
        int64_t n = 0;
        size_t used = 0;
        if (json_object_get(want, "header") == NULL)
            return check_user_part(body, json_object_get(want, "part"));
        return msg_user_header_decode(body, &n, &used) == MSG_OK && n == (int64_t)(body.n - used) &&
               same_int(json_object_get(want, "header"), "UserMsgLen", n) &&
               check_user_part(str_from(body, used), json_object_get(want, "part"));
    }
    case MSG_COMPOUND:
    case MSG_COMPRESS:
    case MSG_ENCRYPT:
    case MSG_HAS_CRC:
    case MSG_LABEL:
    default:
        return fail_case("a layer where a message should be");
    }
    if (!ok)
        (void)fail_case("%s does not decode as it should", names[type]);
    else if (reencode)
        ok = same_bytes(names[type], &again, unit);
    buf_deinit(&again);
    return ok;
}

static bool check_unit(struct str unit, const json_t *want);

/* Decompresses a message and checks its content against want. If reencode is set, compressing the
 * content must reproduce the bytes. */
static bool check_compress(struct str unit, const json_t *want)
{
    struct buf plain = { 0 }, packed_again = { 0 }, again = { 0 };
    struct str packed;
    struct err err;
    uint64_t algo;
    size_t used;

    if (msg_compress_decode(str_from(unit, 1), &algo, &packed, &used) != MSG_OK || algo != 0)
        return fail_case("compress does not decode");
    bool ok = lzw_decode(packed, GOSSIP_STREAM_BYTES_MAX, &plain, &err) || fail_case("LZW");
    ok = ok && same_int(want, "buf_len", (int64_t)packed.n) &&
         same_int(want, "plain_len", (int64_t)plain.n);
    if (ok) {
        lzw_encode(buf_view(&plain), &packed_again);
        msg_compress_encode(&again, buf_view(&packed_again));
        ok = (!reencode || same_bytes("compress", &again, unit)) &&
             check_unit(buf_view(&plain), json_object_get(want, "inner"));
    }
    buf_deinit(&plain);
    buf_deinit(&packed_again);
    buf_deinit(&again);
    return ok;
}

/* Checks each part of a compound message. The parts follow a type byte, a count byte and a 16-bit
 * length for each part. */
static bool check_compound(struct str unit, const json_t *want)
{
    const json_t *parts = json_object_get(want, "parts"),
                 *lengths = json_object_get(want, "lengths");
    size_t n = (uint8_t)unit.p[1], at = 2 + 2 * n;
    bool ok = n == json_array_size(parts) || fail_case("%zu parts", n);
    for (size_t i = 0; ok && i < n; i++) {
        size_t len = (size_t)json_integer_value(json_array_get(lengths, i));
        ok = check_unit(str_sub(unit, at, len), json_array_get(parts, i));
        at += len;
    }
    return ok;
}

static bool check_unit(struct str unit, const json_t *want)
{
    uint8_t type = unit.n > 0 ? (uint8_t)unit.p[0] : 255;
    if (unit.n == 0)
        return fail_case("empty unit");
    if (type == MSG_COMPRESS)
        return check_compress(unit, want);
    if (type == MSG_COMPOUND)
        return check_compound(unit, want);
    return check_message(type, unit, want);
}

/* ---- Packets ---- */

static const struct seal plain_seal = { .label = { "", 0 } };
static struct packet_scratch scratch;

static void collect(void *arg, uint8_t type, struct str body)
{
    struct packet_parts *parts = arg;
    packet_parts_add(parts, type, body);
}

/* Counts the messages of a recorded decoding, without the layers that wrap them. */
static size_t count_leaves(const json_t *want)
{
    const json_t *parts = json_object_get(want, "parts"), *inner = json_object_get(want, "inner");
    if (inner)
        return count_leaves(inner);
    if (!parts)
        return 1;
    size_t n = 0, i;
    const json_t *p;
    json_array_foreach (parts, i, p)
        n += count_leaves(p);
    return n;
}

/* Returns false if the recorded decoding marks the unit as deliberately corrupt. */
static bool is_sound(const json_t *want)
{
    const json_t *parts = json_object_get(want, "parts"), *inner = json_object_get(want, "inner"),
                 *p;
    size_t i;
    if (json_object_get(want, "garbage_on_purpose") || json_object_get(want, "undecodable") ||
        !cases_get_bool(want, "crc_ok", true) || cases_get_int(want, "trailing", 0) < 0 ||
        str_eq(cases_get_str(want, "type"), STR("empty")))
        return false;
    json_array_foreach (parts, i, p)
        if (!is_sound(p))
            return false;
    return inner == NULL || is_sound(inner);
}

/* Checks that a corrupt packet is detected when it is opened, split into messages or decoded. */
static void check_corrupted(struct str packet)
{
    struct str plain;
    struct packet_parts parts = { 0 };
    struct packet_walk walk = { .scratch = &scratch, .visit = collect, .arg = &parts };
    if (packet_open(&plain_seal, &scratch, packet, &plain) == UNSEAL_OK) {
        packet_walk(&walk, plain);
        for (size_t i = 0; i < parts.count && !walk.bad;
             i++) { /* The remaining bytes must not decode as a message. */
            struct msg_ping ping;
            uint8_t type = (uint8_t)parts.bytes.p[0];
            walk.bad =
                type > MSG_ERR ||
                (type == MSG_PING && !msg_ping_decode(str_from(buf_view(&parts.bytes), 1), &ping));
        }
        (void)(walk.bad || fail_case("damage is not seen"));
    }
    packet_parts_deinit(&parts);
}

/* Decodes a packet through all layers and checks that encoding it again gives the same bytes. */
static bool check_packet(struct str packet, const json_t *want)
{
    const json_t *inner = want;
    struct str plain;
    bool crc = str_eq(cases_get_str(want, "type"), STR("hasCrc"));
    if (crc)
        inner = json_object_get(want, "inner");
    if (packet_open(&plain_seal, &scratch, packet, &plain) != UNSEAL_OK)
        return fail_case("does not open");
    if (!check_unit(plain, inner))
        return false;

    struct packet_parts parts = { 0 };
    struct packet_walk walk = { .scratch = &scratch, .visit = collect, .arg = &parts };
    packet_walk(&walk, plain);
    bool ok =
        (!walk.bad && parts.count == count_leaves(inner)) || fail_case("%zu messages", parts.count);
    if (ok && reencode) {
        struct buf joined = { 0 }, again = { 0 };
        packet_seal(&plain_seal, &scratch, &again, packet_parts_join(&parts, &joined), crc);
        ok = same_bytes("packet", &again, packet);
        buf_deinit(&joined);
        buf_deinit(&again);
    }
    packet_parts_deinit(&parts);
    return ok;
}

/* Checks each packet file that the index lists against its recorded decoding. */
static void run_packets(void)
{
    json_t *index = cases_json("gossip/packets/index.json");
    size_t i;
    const json_t *e;
    json_array_foreach (index, i, e) {
        char path[256];
        struct buf file = { 0 }, hex = { 0 };
        snprintf(path, sizeof path, "gossip/packets/%s",
                 json_string_value(json_object_get(e, "file")));
        if (cases_read(path, &file) && cases_unhex(cases_get_str(e, "hex"), &hex)) {
            if (str_eq(buf_view(&file), buf_view(&hex)))
                (void)check_packet(buf_view(&file), json_object_get(e, "decoded"));
            else
                (void)fail_case("file and hex differ");
            finish_case(path);
        }
        buf_deinit(&file);
        buf_deinit(&hex);
    }
    json_decref(index);
}

static void run_udp(const json_t *value, size_t line, void *arg)
{
    struct buf packet = { 0 };
    char what[128];
    snprintf(what, sizeof what, "%s:%zu %s", (const char *)arg, line,
             json_string_value(json_object_get(value, "kind")));
    if (cases_unhex(cases_get_str(value, "hex"), &packet))
        (void)check_packet(buf_view(&packet), json_object_get(value, "decoded"));
    else
        (void)fail_case("bad hex");
    finish_case(what);
    buf_deinit(&packet);
}

/* Checks a recording without a decoding: packets that a test peer sent to Alertmanager, some
 * malformed, and the responses. The responses must be canonical, and every packet must be safe to
 * decode. */
static void run_peer_packet(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    struct buf packet = { 0 };
    char what[64];
    snprintf(what, sizeof what, "peer-packets:%zu", line);
    if (!cases_unhex(cases_get_str(value, "hex"), &packet)) {
        (void)fail_case("bad hex");
    } else {
        struct str plain;
        struct packet_parts parts = { 0 };
        struct packet_walk walk = { .scratch = &scratch, .visit = collect, .arg = &parts };
        bool from_upstream = str_eq(cases_get_str(value, "dir"), STR("from-alertmanager"));
        enum unseal opened = packet_open(&plain_seal, &scratch, buf_view(&packet), &plain);
        if (opened == UNSEAL_OK)
            packet_walk(&walk, plain);
        if (from_upstream && (opened != UNSEAL_OK || walk.bad || parts.count == 0))
            (void)fail_case("Alertmanager's own packet does not decode");
        if (from_upstream && parts.count > 0) {
            struct buf joined = { 0 }, again = { 0 };
            packet_seal(&plain_seal, &scratch, &again, packet_parts_join(&parts, &joined),
                        packet.p[0] == MSG_HAS_CRC);
            (void)same_bytes("packet", &again, buf_view(&packet));
            buf_deinit(&joined);
            buf_deinit(&again);
        }
        packet_parts_deinit(&parts);
    }
    finish_case(what);
    buf_deinit(&packet);
}

/* ---- Streams ---- */

/* Initializes reader and feeds it the bytes in fragments of `step` bytes. accepted is true for the
 * side that accepted the connection, which reads the request. */
static enum stream_result read_stream(struct stream_reader *reader, const struct seal *seal,
                                      struct str bytes, size_t step, bool accepted)
{
    enum stream_result result = STREAM_MORE;
    *reader = (struct stream_reader){ .accepted = accepted };
    for (size_t at = 0; at < bytes.n && result == STREAM_MORE; at += step) {
        buf_str(&reader->raw, str_sub(bytes, at, step));
        while ((result = stream_read(reader, seal)) == STREAM_BUSY)
            continue;
    }
    return result;
}

/* Checks that a stream decodes to want, both in one piece and in fragments of several sizes. Large
 * streams skip the small sizes. */
static bool check_stream(struct str bytes, const json_t *want, bool accepted)
{
    static const size_t steps[] = { SIZE_MAX / 2, 1, 7, 1000 };
    bool ok = true;
    for (size_t i = 0; ok && i < ARRAY_LEN(steps); i++) {
        if (steps[i] < 100 && bytes.n > 20000)
            continue;
        struct stream_reader reader;
        enum stream_result result = read_stream(&reader, &plain_seal, bytes, steps[i], accepted);
        const json_t *inner =
            json_object_get(want, "inner") ? json_object_get(want, "inner") : want;
        ok = (result == STREAM_DONE && check_unit(reader.body, inner)) ||
             fail_case("not read in steps of %zu", steps[i]);
        if (ok && i == 0 && reader.unwrapped) {
            struct buf again = { 0 };
            packet_seal_stream(&plain_seal, &scratch, &again, reader.body, accepted);
            ok = !reencode || same_bytes("stream", &again, bytes);
            buf_deinit(&again);
        }
        stream_reader_deinit(&reader);
    }
    return ok;
}

static void check_direction(const char *what, const char *side, struct str bytes,
                            const json_t *want, bool accepted)
{
    char name[160];
    snprintf(name, sizeof name, "%s %s", what, side);
    if (str_eq(cases_get_str(want, "type"), STR("empty")))
        (void)(bytes.n == 0 || fail_case("should be empty"));
    else
        (void)check_stream(bytes, want, accepted);
    finish_case(name);
}

static void run_tcp(const json_t *value, size_t line, void *arg)
{
    char what[128];
    struct buf request = { 0 }, response = { 0 };
    snprintf(what, sizeof what, "%s:%zu", (const char *)arg, line);
    if (!cases_unhex(cases_get_str(value, "request_hex"), &request) ||
        !cases_unhex(cases_get_str(value, "response_hex"), &response)) {
        cases_fail(what, "bad hex");
    } else {
        check_direction(what, "request", buf_view(&request), json_object_get(value, "request"),
                        /*accepted=*/true);
        check_direction(what, "response", buf_view(&response), json_object_get(value, "response"),
                        /*accepted=*/false);
    }
    buf_deinit(&request);
    buf_deinit(&response);
}

/* Checks that a request which Alertmanager rejects or ignores is rejected or incomplete for the
 * same reason. */
static void check_rejection(const char *what, struct str request, const json_t *response)
{
    struct stream_reader reader;
    enum stream_result result =
        read_stream(&reader, &plain_seal, request, /*step=*/SIZE_MAX / 2, /*accepted=*/true);
    const json_t *err = json_object_get(json_object_get(response, "inner"), "fields");
    struct str text = cases_get_str(err, "Error");
    if (text.p != NULL)
        (void)((result == STREAM_OUTER && str_eq(str_c(reader.why), text)) ||
               fail_case("err is not \"%.*s\"", STR_ARG(text)));
    else
        (void)(result == STREAM_BAD || result == STREAM_MORE || result == STREAM_LABEL ||
               fail_case("is taken"));
    finish_case(what);
    stream_reader_deinit(&reader);
}

/* Checks the request and the response of each recorded TCP exchange. A request in "request_hex"
 * came from a test peer, so it may be malformed and need not encode to the same bytes. */
static void run_streams(void)
{
    json_t *index = cases_json("gossip/streams/index.json");
    size_t i;
    const json_t *e;
    json_array_foreach (index, i, e) {
        char name[128], path[256];
        struct buf request = { 0 }, response = { 0 };
        const json_t *want = json_object_get(e, "request"), *reply = json_object_get(e, "response");
        bool peer = json_object_get(e, "request_hex") != NULL, ok;
        snprintf(name, sizeof name, "%s", json_string_value(json_object_get(e, "name")));
        if (peer) {
            ok = cases_unhex(cases_get_str(e, "request_hex"), &request) &&
                 cases_unhex(cases_get_str(e, "response_hex"), &response);
        } else {
            snprintf(path, sizeof path, "gossip/streams/%s.request.bin", name);
            ok = cases_read(path, &request);
            snprintf(path, sizeof path, "gossip/streams/%s.response.bin", name);
            ok = ok && cases_read(path, &response);
        }
        if (ok) {
            reencode = !peer;
            if (json_object_get(want, "undecodable"))
                check_rejection(name, buf_view(&request), reply);
            else
                check_direction(name, "request", buf_view(&request), want, /*accepted=*/true);
            reencode = true;
            check_direction(name, "response", buf_view(&response), reply, /*accepted=*/false);
        }
        buf_deinit(&request);
        buf_deinit(&response);
    }
    json_decref(index);
}

/* Reads a large push/pull response in pieces of one TCP segment. It must give the recorded plain
 * bytes, and those must encode to the same response. */
static void run_large_state(void)
{
    static const char dir[] = "gossip/refute-and-large-state/";
    struct buf response = { 0 }, plain = { 0 };
    char path[256];
    snprintf(path, sizeof path, "%spushpull-large.response.bin", dir);
    bool ok = cases_read(path, &response);
    snprintf(path, sizeof path, "%spushpull-large.response.plain.bin", dir);
    if (ok && cases_read(path, &plain)) {
        struct stream_reader reader;
        struct buf again = { 0 };
        enum stream_result result = read_stream(&reader, &plain_seal, buf_view(&response),
                                                /*step=*/1460, /*accepted=*/false);
        (void)((result == STREAM_DONE && str_eq(reader.body, buf_view(&plain))) ||
               fail_case("plain bytes differ"));
        packet_seal_stream(&plain_seal, &scratch, &again, buf_view(&plain), /*opening=*/false);
        (void)same_bytes("large push/pull", &again, buf_view(&response));
        finish_case("pushpull-large");
        buf_deinit(&again);
        stream_reader_deinit(&reader);
    }
    buf_deinit(&response);
    buf_deinit(&plain);
}

static void run_lzw(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    struct buf plain = { 0 }, packed = { 0 }, got = { 0 };
    struct err err;
    char what[64];
    snprintf(what, sizeof what, "lzw:%zu", line);
    if (!cases_unhex(cases_get_str(value, "plain_hex"), &plain) ||
        !cases_unhex(cases_get_str(value, "lzw_hex"), &packed)) {
        (void)fail_case("bad hex");
    } else {
        (void)((lzw_decode(buf_view(&packed), GOSSIP_STREAM_BYTES_MAX, &got, &err) &&
                str_eq(buf_view(&got), buf_view(&plain))) ||
               fail_case("decodes to something else"));
        buf_reset(&got);
        lzw_encode(buf_view(&plain), &got);
        (void)same_bytes("LZW", &got, buf_view(&packed));
    }
    finish_case(what);
    buf_deinit(&plain);
    buf_deinit(&packed);
    buf_deinit(&got);
}

/* ---- TLS frames ---- */

/* Checks one recorded frame of the TLS transport. Every prefix must be reported as incomplete. The
 * whole frame must decode to the recorded fields and encode to the same bytes. */
static void run_frame(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    struct buf frame = { 0 }, msg = { 0 }, again = { 0 };
    struct tls_frame f;
    size_t used = 0;
    const char *reason = "";
    char what[64];

    snprintf(what, sizeof what, "tls_frames:%zu", line);
    bool packet = str_eq(cases_get_str(value, "kind"), STR("PACKET"));
    if (!cases_unhex(cases_get_str(value, "hex"), &frame) ||
        !cases_unhex(cases_get_str(value, "msg_hex"), &msg)) {
        (void)fail_case("bad hex");
    } else {
        for (size_t n = 0; n < frame.n; n++)
            if (tls_frame_read(str_of(frame.p, n), &f, &used, &reason) != TLS_FRAME_MORE)
                (void)fail_case("a part of %zu bytes is taken for a frame", n);
        enum tls_frame_result result = tls_frame_read(buf_view(&frame), &f, &used, &reason);
        (void)((result == (packet ? TLS_FRAME_PACKET : TLS_FRAME_STREAM) && used == frame.n) ||
               fail_case("%s", reason));
        (void)(str_eq(f.msg, buf_view(&msg)) || fail_case("msg differs"));
        (void)same_str(value, "from_addr", f.from);
        if (packet && f.msg.n > 0)
            tls_frame_write_packet(&again, f.from, f.msg);
        else if (!packet)
            tls_frame_write_stream(&again);
        if (again.n > 0)
            (void)same_bytes("frame", &again, buf_view(&frame));

        /* Check the gossip packet inside the frame. */
        if (packet && json_object_get(value, "msg") && !is_sound(json_object_get(value, "msg"))) {
            check_corrupted(f.msg);
        } else if (packet && json_object_get(value, "msg")) {
            bool canonical = str_eq(cases_get_str(value, "dir"), STR("from-alertmanager"));
            reencode = canonical;
            (void)check_packet(f.msg, json_object_get(value, "msg"));
            reencode = true;
        }
    }
    finish_case(what);
    buf_deinit(&frame);
    buf_deinit(&msg);
    buf_deinit(&again);
}

/* ---- Encryption ---- */

static uint8_t nonce_now[12];
static void fixed_nonce(void *arg, uint8_t nonce[12])
{
    (void)arg;
    memcpy(nonce, nonce_now, sizeof nonce_now);
}

/* Checks one encryption case, e. packet and stream are the two encrypted forms of plain. The
 * keyring `ring` has the correct key first, `second` has it last, and `alien` lacks it. */
static void check_crypt(const json_t *e, struct str key, unsigned version, struct str plain,
                        struct str packet, struct str stream)
{
    struct err err;
    struct str label = cases_get_str(e, "label");
    static const uint8_t other_key[32] = { 9, 9, 9 };
    struct str keys[2] = { key, str_of((const char *)other_key, 32) },
               swapped[2] = { keys[1], keys[0] };
    struct gossip_keyring *ring = gossip_keyring_of(keys, 2, &err),
                          *second = gossip_keyring_of(swapped, 2, &err),
                          *alien = gossip_keyring_of(&keys[1], 1, &err);
    struct seal seal = { .label = label, .keyring = ring, .nonce = fixed_nonce };
    struct buf unit = { 0 }, out = { 0 };
    struct str got;
    struct buf aad = { 0 };

    /* Encryption must reproduce the bytes for the version that tocsin writes. */
    size_t header = label.n ? 2 + label.n : 0;
    packet_encrypt(&unit, ring, nonce_now, plain, label);
    (void)(version == 0 || str_eq(buf_view(&unit), str_from(packet, header)) ||
           fail_case("packet seals to other bytes"));
    buf_append(&aad, stream.p + header, 5);
    buf_str(&aad, label);
    buf_reset(&unit);
    packet_encrypt(&unit, ring, nonce_now, plain, buf_view(&aad));
    (void)(version == 0 || str_eq(buf_view(&unit), str_from(stream, header + 5)) ||
           fail_case("stream seals to other bytes"));

    /* Decryption must succeed with the correct key at any position in the keyring, and fail with a
     * wrong key or label. */
    (void)((packet_open(&seal, &scratch, packet, &got) == UNSEAL_OK && str_eq(got, plain)) ||
           fail_case("packet does not open"));
    seal.keyring = second;
    (void)((packet_open(&seal, &scratch, packet, &got) == UNSEAL_OK && str_eq(got, plain)) ||
           fail_case("packet does not open with the second key"));
    seal.keyring = alien;
    (void)(packet_open(&seal, &scratch, packet, &got) == UNSEAL_CRYPT ||
           fail_case("packet opens with an alien key"));
    seal.keyring = ring;
    (void)(packet_open(&seal, &scratch, plain, &got) != UNSEAL_OK ||
           fail_case("a plain packet is taken"));
    seal.label = STR("other");
    (void)(packet_open(&seal, &scratch, packet, &got) == UNSEAL_LABEL ||
           fail_case("packet opens under another label"));
    seal.label = label;

    struct stream_reader reader;
    enum stream_result result = read_stream(&reader, &seal, stream, /*step=*/5, /*accepted=*/true);
    (void)((result == STREAM_DONE || reader.crypt_done) || fail_case("stream does not open"));
    (void)(str_eq(buf_view(&reader.raw), plain) || fail_case("stream opens to other bytes"));
    stream_reader_deinit(&reader);
    seal.keyring = alien;
    (void)(read_stream(&reader, &seal, stream, /*step=*/500, /*accepted=*/true) == STREAM_OUTER ||
           fail_case("stream opens with an alien key"));
    stream_reader_deinit(&reader);

    /* Corruption must be detected in every byte except the version, which is not authenticated. */
    seal.keyring = ring;
    for (size_t i = 0; i < packet.n; i++) {
        if (i == header)
            continue;
        buf_reset(&out);
        buf_str(&out, packet);
        out.p[i] = (char)(out.p[i] ^ 1);
        (void)(packet_open(&seal, &scratch, buf_view(&out), &got) != UNSEAL_OK ||
               fail_case("damage at %zu is not seen", i));
    }

    buf_deinit(&unit);
    buf_deinit(&out);
    buf_deinit(&aad);
    gossip_keyring_free(ring);
    gossip_keyring_free(second);
    gossip_keyring_free(alien);
}

static void run_encryption(void)
{
    json_t *cases = cases_json("gossip/encryption_computed.json");
    size_t i;
    const json_t *e;
    json_array_foreach (cases, i, e) {
        struct buf key = { 0 }, nonce = { 0 }, plain = { 0 }, packet = { 0 }, stream = { 0 };
        char what[64];
        snprintf(what, sizeof what, "encryption:%zu", i);
        if (cases_unhex(cases_get_str(e, "key_hex"), &key) &&
            cases_unhex(cases_get_str(e, "nonce_hex"), &nonce) && nonce.n == sizeof nonce_now &&
            cases_unhex(cases_get_str(e, "plain_hex"), &plain) &&
            cases_unhex(cases_get_str(e, "packet_hex"), &packet) &&
            cases_unhex(cases_get_str(e, "stream_hex"), &stream)) {
            memcpy(nonce_now, nonce.p, sizeof nonce_now);
            check_crypt(e, buf_view(&key), (unsigned)cases_get_int(e, "version", 1),
                        buf_view(&plain), buf_view(&packet), buf_view(&stream));
        } else {
            (void)fail_case("bad hex");
        }
        finish_case(what);
        buf_deinit(&key);
        buf_deinit(&nonce);
        buf_deinit(&plain);
        buf_deinit(&packet);
        buf_deinit(&stream);
    }
    json_decref(cases);
}

int main(void)
{
    cases_begin("gossip");
    crypto_init();
    run_packets();
    static const char *const udp[] = { "gossip/three-node/udp.jsonl", "gossip/five-node/udp.jsonl",
                                       "gossip/refute-and-large-state/udp.jsonl" };
    static const char *const tcp[] = { "gossip/three-node/tcp.jsonl", "gossip/five-node/tcp.jsonl",
                                       "gossip/refute-and-large-state/tcp.jsonl" };
    const size_t captures =
        cases_are_external() ? ARRAY_LEN(udp) : 1; /* Only the first is bundled. */
    for (size_t i = 0; i < captures; i++) {
        char name[128];
        snprintf(name, sizeof name, "%s", udp[i]);
        cases_jsonl(udp[i], run_udp, name);
        snprintf(name, sizeof name, "%s", tcp[i]);
        cases_jsonl(tcp[i], run_tcp, name);
    }

    run_streams();
    cases_jsonl("gossip/streams/peer-packets.jsonl", run_peer_packet, NULL);
    cases_jsonl("gossip/lzw.jsonl", run_lzw, NULL);
    cases_jsonl("gossip/tls_frames.jsonl", run_frame, NULL);
    if (cases_are_external()) {
        run_large_state();
        run_encryption();
    }
    packet_scratch_deinit(&scratch);
    return cases_finish();
}
