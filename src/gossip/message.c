/* MessagePack encoding and decoding of memberlist's messages.
 *
 * Keys are written in byte order, as go-msgpack does for structs, so the output is identical to
 * memberlist's. Decoding is driven by a table of fields for each message. Keys that are not in the
 * table are skipped, whatever their value.
 *
 * The caller must validate lengths that announce further data (Nodes and UserStateLen). */
#include "gossip/message_int.h"

#include "base/bytes.h"
#include "base/wire/msgpack.h"

const uint8_t vsn_own[VSN_BYTES] = { 1, 5, 2, 0, 0, 0 };

/* ---- writing --------------------------------------------------------------------------------------------------- */

static void begin_message(struct buf *b, enum message_type type, uint32_t pairs)
{
    buf_byte(b, (char)(uint8_t)type);
    msgpack_write_map(b, pairs);
}
static void write_str_field(struct buf *b, struct str key, struct str v)
{
    msgpack_write_str(b, key);
    msgpack_write_str(b, v);
}
static void write_bin_field(struct buf *b, struct str key, struct str v, bool nil)
{
    msgpack_write_str(b, key);
    if (nil && v.n == 0)
        msgpack_write_nil(b);
    else
        msgpack_write_str(b, v);
}
static void write_u64_field(struct buf *b, struct str key, uint64_t v)
{
    msgpack_write_str(b, key);
    msgpack_write_u64(b, v);
}
static void write_bool_field(struct buf *b, struct str key, bool v)
{
    msgpack_write_str(b, key);
    msgpack_write_bool(b, v);
}

static uint32_t source_pairs(struct str addr, struct str node, uint16_t port)
{
    return (addr.n != 0 ? 1u : 0u) + (node.n != 0 ? 1u : 0u) + (port != 0 ? 1u : 0u);
}
static void write_source_fields(struct buf *b, struct str addr, struct str node, uint16_t port)
{
    if (addr.n != 0)
        write_str_field(b, STR("SourceAddr"), addr);
    if (node.n != 0)
        write_str_field(b, STR("SourceNode"), node);
    if (port != 0)
        write_u64_field(b, STR("SourcePort"), port);
}

void msg_ping_encode(struct buf *out, const struct msg_ping *m)
{
    begin_message(out, MSG_PING, 2 + source_pairs(m->source_addr, m->source_node, m->source_port));
    write_str_field(out, STR("Node"), m->node);
    write_u64_field(out, STR("SeqNo"), m->seq);
    write_source_fields(out, m->source_addr, m->source_node, m->source_port);
}

void msg_indirect_ping_encode(struct buf *out, const struct msg_indirect_ping *m)
{
    begin_message(out, MSG_INDIRECT_PING,
                  5 + source_pairs(m->source_addr, m->source_node, m->source_port));
    write_bool_field(out, STR("Nack"), m->nack);
    write_str_field(out, STR("Node"), m->node);
    write_u64_field(out, STR("Port"), m->port);
    write_u64_field(out, STR("SeqNo"), m->seq);
    write_source_fields(out, m->source_addr, m->source_node, m->source_port);
    write_str_field(out, STR("Target"), m->target);
}

void msg_ack_encode(struct buf *out, const struct msg_ack *m)
{
    begin_message(out, MSG_ACK, 2);
    write_bin_field(out, STR("Payload"), m->payload, m->payload_nil);
    write_u64_field(out, STR("SeqNo"), m->seq);
}

void msg_nack_encode(struct buf *out, const struct msg_nack *m)
{
    begin_message(out, MSG_NACK, 1);
    write_u64_field(out, STR("SeqNo"), m->seq);
}

void msg_failure_encode(struct buf *out, enum message_type type, const struct msg_failure *m)
{
    ASSERT(type == MSG_SUSPECT || type == MSG_DEAD);
    begin_message(out, type, 3);
    write_str_field(out, STR("From"), m->from);
    write_u64_field(out, STR("Incarnation"), m->incarnation);
    write_str_field(out, STR("Node"), m->node);
}

void msg_alive_encode(struct buf *out, const struct msg_alive *m)
{
    /* A shorter Vsn crashes memberlist peers. A received message may have a longer one. */
    ASSERT(m->vsn.n >= VSN_BYTES);
    begin_message(out, MSG_ALIVE, 6);
    write_str_field(out, STR("Addr"), m->addr);
    write_u64_field(out, STR("Incarnation"), m->incarnation);
    write_bin_field(out, STR("Meta"), m->meta, m->meta_nil);
    write_str_field(out, STR("Node"), m->node);
    write_u64_field(out, STR("Port"), m->port);
    write_str_field(out, STR("Vsn"), str_sub(m->vsn, 0, VSN_BYTES));
}

void msg_err_encode(struct buf *out, struct str text)
{
    begin_message(out, MSG_ERR, 1);
    write_str_field(out, STR("Error"), text);
}

void msg_push_pull_encode(struct buf *out, const struct msg_push_pull *m)
{
    ASSERT(m->nodes >= 0 && m->user_state_bytes >= 0);
    begin_message(out, MSG_PUSH_PULL, 3);
    write_bool_field(out, STR("Join"), m->join);
    write_u64_field(out, STR("Nodes"), (uint64_t)m->nodes);
    write_u64_field(out, STR("UserStateLen"), (uint64_t)m->user_state_bytes);
}

void msg_node_encode(struct buf *out, const struct msg_node *m)
{
    ASSERT(m->vsn.n == VSN_BYTES);
    ASSERT(m->state >= 0);
    msgpack_write_map(out, 7);
    write_str_field(out, STR("Addr"), m->addr);
    write_u64_field(out, STR("Incarnation"), m->incarnation);
    write_bin_field(out, STR("Meta"), m->meta, m->meta_nil);
    write_str_field(out, STR("Name"), m->name);
    write_u64_field(out, STR("Port"), m->port);
    write_u64_field(out, STR("State"), (uint64_t)m->state);
    write_str_field(out, STR("Vsn"), m->vsn);
}

void msg_user_header_encode(struct buf *out, size_t bytes)
{
    begin_message(out, MSG_USER, 1);
    write_u64_field(out, STR("UserMsgLen"), bytes);
}

void msg_compress_encode(struct buf *out, struct str packed)
{
    begin_message(out, MSG_COMPRESS, 2);
    write_u64_field(out, STR("Algo"), 0);
    write_str_field(out, STR("Buf"), packed);
}

/* ---- reading --------------------------------------------------------------------------------------------------- */

enum field_kind { FIELD_STR, FIELD_U16, FIELD_U32, FIELD_U64, FIELD_I64, FIELD_BOOL };

struct field {
    const char *key;
    enum field_kind kind;
    size_t offset;

    /* For FIELD_STR, the offset of a bool that records a nil value, or 0 if there is none. */
    size_t nil_offset;
};
#define FIELD(type, member, key_, kind_)                                                           \
    { .key = (key_), .kind = (kind_), .offset = offsetof(type, member) }
#define FIELD_OR_NIL(type, member, key_, nil)                                                      \
    { (key_), FIELD_STR, offsetof(type, member), offsetof(type, nil) }

static void read_value(struct msgpack_reader *r, const struct field *f, void *out)
{
    char *at = (char *)out + f->offset;
    uint64_t u = 0;
    switch (f->kind) {
    case FIELD_STR:
        if (msgpack_str(r, (struct str *)(void *)at)) {
            if (f->nil_offset != 0)
                *(bool *)(void *)((char *)out + f->nil_offset) =
                    ((struct str *)(void *)at)->p == NULL;
            if (((struct str *)(void *)at)->p == NULL)
                *(struct str *)(void *)at = STR_EMPTY;
        }
        break;
    case FIELD_U16:
        if (msgpack_u64(r, UINT16_MAX, &u))
            *(uint16_t *)(void *)at = (uint16_t)u;
        break;
    case FIELD_U32:
        if (msgpack_u64(r, UINT32_MAX, &u))
            *(uint32_t *)(void *)at = (uint32_t)u;
        break;
    case FIELD_U64:
        if (msgpack_u64(r, UINT64_MAX, &u))
            *(uint64_t *)(void *)at = u;
        break;
    case FIELD_I64:
        (void)msgpack_i64(r, (int64_t *)(void *)at);
        break;
    case FIELD_BOOL:
        (void)msgpack_bool(r, (bool *)(void *)at);
        break;
    }
}

/* Decodes the map at the start of `body` into *out, which the caller has zeroed. */
static bool read_map(struct str body, const struct field *fields, size_t fields_count, void *out)
{
    struct msgpack_reader r;
    struct str key;
    msgpack_reader_init(&r, body);

    size_t pairs = msgpack_map(&r);
    for (; pairs > 0 && msgpack_str(&r, &key); pairs--) {
        size_t i = 0;
        while (i < fields_count && !str_eq(key, str_c(fields[i].key)))
            i++;
        if (i < fields_count)
            read_value(&r, &fields[i], out);
        else
            msgpack_skip(&r);
    }
    return !r.failed;
}

/* The maximum number of values in one map of a stream, including nested ones. Real maps have at
 * most seven pairs. The limit bounds the cost of rescanning an endless map whenever more of it
 * arrives. */
#define SPAN_VALUES_MAX 4096

/* Sets *used to the length of the MessagePack value at the start of `s`, without decoding it. */
static enum msg_result measure_value(struct str s, size_t *used)
{
    uint64_t values = 1; /* The number of values that remain. A map of n pairs has 2n values. */
    size_t at = 0, passed = 0;
    while (values > 0) {
        if (at >= s.n)
            return MSG_SHORT;
        uint8_t c = (uint8_t)s.p[at++];

        /* `per` is the number of values for each counted item of a container. */
        size_t length_bytes = 0, body = 0, per = 0;
        uint64_t count = 0;
        if (c <= 0x7f || c >= 0xe0 || c == 0xc0 || c == 0xc2 || c == 0xc3) {
            body = 0;
        } else if (c <= 0x8f) {
            count = (uint64_t)(c & 0x0f) * 2;
        } else if (c <= 0x9f) {
            count = c & 0x0f;
        } else if (c <= 0xbf) {
            body = c & 0x1f;
        } else if (c >= 0xc4 && c <= 0xc6) {
            length_bytes = (size_t)1 << (c - 0xc4);
        } else if (c >= 0xd9 && c <= 0xdb) {
            length_bytes = (size_t)1 << (c - 0xd9);
        } else if (c == 0xca || c == 0xce || c == 0xd2) {
            body = 4;
        } else if (c == 0xcb || c == 0xcf || c == 0xd3) {
            body = 8;
        } else if (c == 0xcc || c == 0xd0) {
            body = 1;
        } else if (c == 0xcd || c == 0xd1) {
            body = 2;
        } else if (c >= 0xd4 && c <= 0xd8) {
            body = 1 + ((size_t)1 << (c - 0xd4));
        } else if (c == 0xdc || c == 0xdd) {
            length_bytes = c == 0xdc ? 2 : 4;
            per = 1;
        } else if (c == 0xde || c == 0xdf) {
            length_bytes = c == 0xde ? 2 : 4;
            per = 2;
        } else {
            return MSG_BAD; /* memberlist never sends ext8, ext16, ext32 or the reserved byte. */
        }

        if (length_bytes != 0) {
            if (s.n - at < length_bytes)
                return MSG_SHORT;
            uint64_t length = length_bytes == 1   ? (uint8_t)s.p[at]
                              : length_bytes == 2 ? get_be16(s.p + at)
                                                  : get_be32(s.p + at);
            at += length_bytes;
            if (per != 0)
                count = length * per;
            else
                body = (size_t)length;
        }

        if (s.n - at < body)
            return MSG_SHORT;
        at += body;
        values += count;
        values--;
        if (values > SPAN_VALUES_MAX || ++passed > SPAN_VALUES_MAX)
            return MSG_BAD;
    }
    *used = at;
    return MSG_OK;
}

/* Like read_map(), but for input that may be incomplete or continue after the map. */
static enum msg_result read_map_prefix(struct str body, const struct field *fields,
                                       size_t fields_count, void *out, size_t *used)
{
    enum msg_result result = measure_value(body, used);
    if (result != MSG_OK)
        return result;

    /* A caller that iterates over maps always makes progress. */
    ASSERT(*used > 0 && *used <= body.n);
    return read_map(str_sub(body, 0, *used), fields, fields_count, out) ? MSG_OK : MSG_BAD;
}

bool msg_ping_decode(struct str body, struct msg_ping *m)
{
    static const struct field fields[] = {
        FIELD(struct msg_ping, node, "Node", FIELD_STR),
        FIELD(struct msg_ping, seq, "SeqNo", FIELD_U32),
        FIELD(struct msg_ping, source_addr, "SourceAddr", FIELD_STR),
        FIELD(struct msg_ping, source_node, "SourceNode", FIELD_STR),
        FIELD(struct msg_ping, source_port, "SourcePort", FIELD_U16),
    };
    *m = (struct msg_ping){ 0 };
    return read_map(body, fields, ARRAY_LEN(fields), m);
}

bool msg_indirect_ping_decode(struct str body, struct msg_indirect_ping *m)
{
    static const struct field fields[] = {
        FIELD(struct msg_indirect_ping, nack, "Nack", FIELD_BOOL),
        FIELD(struct msg_indirect_ping, node, "Node", FIELD_STR),
        FIELD(struct msg_indirect_ping, port, "Port", FIELD_U16),
        FIELD(struct msg_indirect_ping, seq, "SeqNo", FIELD_U32),
        FIELD(struct msg_indirect_ping, source_addr, "SourceAddr", FIELD_STR),
        FIELD(struct msg_indirect_ping, source_node, "SourceNode", FIELD_STR),
        FIELD(struct msg_indirect_ping, source_port, "SourcePort", FIELD_U16),
        FIELD(struct msg_indirect_ping, target, "Target", FIELD_STR),
    };
    *m = (struct msg_indirect_ping){ 0 };
    return read_map(body, fields, ARRAY_LEN(fields), m);
}

bool msg_ack_decode(struct str body, struct msg_ack *m)
{
    static const struct field fields[] = {
        FIELD_OR_NIL(struct msg_ack, payload, "Payload", payload_nil),
        FIELD(struct msg_ack, seq, "SeqNo", FIELD_U32),
    };
    *m = (struct msg_ack){ 0 };
    return read_map(body, fields, ARRAY_LEN(fields), m);
}

bool msg_nack_decode(struct str body, struct msg_nack *m)
{
    static const struct field fields[] = { FIELD(struct msg_nack, seq, "SeqNo", FIELD_U32) };
    *m = (struct msg_nack){ 0 };
    return read_map(body, fields, ARRAY_LEN(fields), m);
}

bool msg_failure_decode(struct str body, struct msg_failure *m)
{
    static const struct field fields[] = {
        FIELD(struct msg_failure, from, "From", FIELD_STR),
        FIELD(struct msg_failure, incarnation, "Incarnation", FIELD_U32),
        FIELD(struct msg_failure, node, "Node", FIELD_STR),
    };
    *m = (struct msg_failure){ 0 };
    return read_map(body, fields, ARRAY_LEN(fields), m);
}

bool msg_alive_decode(struct str body, struct msg_alive *m)
{
    static const struct field fields[] = {
        FIELD(struct msg_alive, addr, "Addr", FIELD_STR),
        FIELD(struct msg_alive, incarnation, "Incarnation", FIELD_U32),
        FIELD_OR_NIL(struct msg_alive, meta, "Meta", meta_nil),
        FIELD(struct msg_alive, node, "Node", FIELD_STR),
        FIELD(struct msg_alive, port, "Port", FIELD_U16),
        FIELD(struct msg_alive, vsn, "Vsn", FIELD_STR),
    };
    *m = (struct msg_alive){ 0 };
    return read_map(body, fields, ARRAY_LEN(fields), m);
}

enum msg_result msg_push_pull_decode(struct str body, struct msg_push_pull *m, size_t *used)
{
    static const struct field fields[] = {
        FIELD(struct msg_push_pull, join, "Join", FIELD_BOOL),
        FIELD(struct msg_push_pull, nodes, "Nodes", FIELD_I64),
        FIELD(struct msg_push_pull, user_state_bytes, "UserStateLen", FIELD_I64),
    };
    *m = (struct msg_push_pull){ 0 };
    return read_map_prefix(body, fields, ARRAY_LEN(fields), m, used);
}

enum msg_result msg_node_decode(struct str body, struct msg_node *m, size_t *used)
{
    static const struct field fields[] = {
        FIELD(struct msg_node, addr, "Addr", FIELD_STR),
        FIELD(struct msg_node, incarnation, "Incarnation", FIELD_U32),
        FIELD_OR_NIL(struct msg_node, meta, "Meta", meta_nil),
        FIELD(struct msg_node, name, "Name", FIELD_STR),
        FIELD(struct msg_node, port, "Port", FIELD_U16),
        FIELD(struct msg_node, state, "State", FIELD_I64),
        FIELD(struct msg_node, vsn, "Vsn", FIELD_STR),
    };
    *m = (struct msg_node){ 0 };
    return read_map_prefix(body, fields, ARRAY_LEN(fields), m, used);
}

enum msg_result msg_user_header_decode(struct str body, int64_t *bytes, size_t *used)
{
    *bytes = 0;
    return read_map_prefix(body, &(struct field){ .key = "UserMsgLen", .kind = FIELD_I64 }, 1,
                           bytes, used);
}

enum msg_result msg_err_decode(struct str body, struct str *text, size_t *used)
{
    *text = (struct str){ 0 };
    return read_map_prefix(body, &(struct field){ .key = "Error", .kind = FIELD_STR }, 1, text,
                           used);
}

enum msg_result msg_compress_decode(struct str body, uint64_t *algo, struct str *packed,
                                    size_t *used)
{
    struct compress_body {
        uint64_t algo;
        struct str packed;
    } m = { 0 };
    static const struct field fields[] = {
        FIELD(struct compress_body, algo, "Algo", FIELD_U64),
        FIELD(struct compress_body, packed, "Buf", FIELD_STR),
    };
    enum msg_result result = read_map_prefix(body, fields, ARRAY_LEN(fields), &m, used);
    *algo = m.algo;
    *packed = m.packed;
    return result;
}

bool msg_addr(struct str addr, uint16_t port, uint16_t port_default, struct gossip_addr *out)
{
    if (addr.n != 4 && addr.n != 16)
        return false;
    *out = (struct gossip_addr){ .ip_bytes = (uint8_t)addr.n, .port = port ? port : port_default };
    memcpy(out->ip, addr.p, addr.n);
    return true;
}
