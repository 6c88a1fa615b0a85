/* The messages of the memberlist protocol and their MessagePack encoding.
 *
 * A message on the wire is a type byte followed by a map. Encoders append both to `out`. Decoders
 * receive the bytes after the type byte. They accept any key order, unknown keys and every
 * representation that go-msgpack reads, and set missing fields to zero or empty. The strings of a
 * decoded message point into the input. The functions have no shared state. */
#ifndef TOCSIN_GOSSIP_MESSAGE_INT_H
#define TOCSIN_GOSSIP_MESSAGE_INT_H

#include "gossip/gossip.h"

enum message_type {
    MSG_PING = 0,
    MSG_INDIRECT_PING = 1,
    MSG_ACK = 2,
    MSG_SUSPECT = 3,
    MSG_ALIVE = 4,
    MSG_DEAD = 5,
    MSG_PUSH_PULL = 6,
    MSG_COMPOUND = 7,
    MSG_USER = 8,
    MSG_COMPRESS = 9,
    MSG_ENCRYPT = 10,
    MSG_NACK = 11,
    MSG_HAS_CRC = 12,
    MSG_ERR = 13,
    MSG_LABEL = 244,
};

/* A Vsn field holds two triples of versions (oldest understood, newest understood, in use): one for
 * the membership protocol and one for the messages of the application. */
enum { VSN_OLDEST, VSN_NEWEST, VSN_IN_USE, VSN_TRIPLE };
#define VSN_BYTES 6

/* The Vsn field of the local node. */
extern const uint8_t msg_local_vsn[VSN_BYTES];

struct msg_ping {
    struct str node, source_addr, source_node;
    uint32_t seq;
    uint16_t source_port;
};

struct msg_indirect_ping {
    struct str node, target, source_addr, source_node;
    uint32_t seq;
    uint16_t port, source_port;
    bool nack;
};

struct msg_ack {
    struct str payload;
    bool payload_nil; /* nil and empty are encoded differently but mean the same. */
    uint32_t seq;
};

struct msg_nack {
    uint32_t seq;
};

struct msg_failure { /* A suspect or dead message. */
    struct str node, from;
    uint32_t incarnation;
};

struct msg_alive {
    struct str node, addr, meta, vsn;
    bool meta_nil;
    uint32_t incarnation;
    uint16_t port;
};

struct msg_node { /* An entry in the node list of a push/pull. */
    struct str name, addr, meta, vsn;
    bool meta_nil;
    uint32_t incarnation;
    uint16_t port;
    int64_t state;
};

struct msg_push_pull {
    bool join;
    int64_t nodes, user_state_bytes;
};

void msg_ping_encode(struct buf *out, const struct msg_ping *message);
void msg_indirect_ping_encode(struct buf *out, const struct msg_indirect_ping *message);
void msg_ack_encode(struct buf *out, const struct msg_ack *message);
void msg_nack_encode(struct buf *out, const struct msg_nack *message);
void msg_failure_encode(struct buf *out, enum message_type type, const struct msg_failure *message);
void msg_alive_encode(struct buf *out, const struct msg_alive *message);
void msg_err_encode(struct buf *out, struct str text);

/* Appends the type byte and the header. The caller appends the nodes and the user state. */
void msg_push_pull_encode(struct buf *out, const struct msg_push_pull *message);

/* Appends an entry of a node list, which has no type byte. */
void msg_node_encode(struct buf *out, const struct msg_node *message);

/* Appends the type byte and the header of a user message on a stream. The caller appends the
 * payload. */
void msg_user_header_encode(struct buf *out, size_t bytes);

/* Appends a compress message {Algo, Buf} that holds the LZW data `packed`. */
void msg_compress_encode(struct buf *out, struct str packed);

/* Decode a complete message. They return false if it is malformed or truncated. */
MUST_CHECK bool msg_ping_decode(struct str body, struct msg_ping *message);
MUST_CHECK bool msg_indirect_ping_decode(struct str body, struct msg_indirect_ping *message);
MUST_CHECK bool msg_ack_decode(struct str body, struct msg_ack *message);
MUST_CHECK bool msg_nack_decode(struct str body, struct msg_nack *message);
MUST_CHECK bool msg_failure_decode(struct str body, struct msg_failure *message);
MUST_CHECK bool msg_alive_decode(struct str body, struct msg_alive *message);

/* The following decoders read one map from the start of a stream and set *used to its length.
 * MSG_SHORT means that more bytes may complete the map. */
enum msg_result { MSG_OK, MSG_SHORT, MSG_BAD };
enum msg_result msg_push_pull_decode(struct str body, struct msg_push_pull *message, size_t *used);
enum msg_result msg_node_decode(struct str body, struct msg_node *message, size_t *used);
enum msg_result msg_user_header_decode(struct str body, int64_t *bytes, size_t *used);
enum msg_result msg_err_decode(struct str body, struct str *text, size_t *used);
enum msg_result msg_compress_decode(struct str body, uint64_t *algo, struct str *packed,
                                    size_t *used);

/* Converts the Addr and Port fields of a message to an address. Port 0 becomes port_default.
 * Returns false unless addr has 4 or 16 bytes. */
MUST_CHECK bool msg_addr(struct str addr, uint16_t port, uint16_t port_default,
                         struct gossip_addr *out);

#endif
