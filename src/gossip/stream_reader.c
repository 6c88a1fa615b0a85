/* The incremental decoder for a stream. It removes the label, encryption and compression, and then
 * validates the body until it is complete.
 *
 * Decoding never restarts. Completed elements are not examined again, and a layer that needs n more
 * bytes is not retried until they have arrived. A peer that sends one byte at a time therefore
 * causes only linear work.
 *
 * - S1: The bytes of `raw` before `at` have been consumed, and the body before body_at has been
 *   validated.
 * - S2: At most GOSSIP_STREAM_BYTES_MAX bytes are received, decrypted or decompressed. A header
 *   that announces more is rejected before any memory is allocated for it.
 * - S3: Decompression proceeds in slices (STREAM_BUSY), because a small message can expand to
 *   GOSSIP_STREAM_BYTES_MAX. */
#include "gossip/packet_int.h"

#include "base/bytes.h"
#include "base/wire/lzw.h"

#include <stdio.h>

#define CRYPT_HEADER 5 /* MSG_ENCRYPT and a 32-bit length. */

/* A slice takes about 2 ms. */
#define INFLATE_SLICE_BYTES (512u << 10)

#define PING_BYTES_MAX    4096  /* The size limit of a ping or an ack. */
#define FRAMING_BYTES_MAX 65536 /* Room for the headers around the largest message. */

void stream_reader_deinit(struct stream_reader *reader)
{
    buf_deinit(&reader->raw);
    buf_deinit(&reader->plain);
    lzw_decoder_free(reader->inflating);
    *reader = (struct stream_reader){ 0 };
}

static enum stream_result fail_with(struct stream_reader *reader, enum stream_result result,
                                    const char *why)
{
    reader->why = why;
    return result;
}

/* Consumes the label, if there is one, and compares it with the local label. */
static enum stream_result read_label(struct stream_reader *reader, const struct seal *seal)
{
    ASSERT(reader->at == 0); /* S1 */
    struct str raw = buf_view(&reader->raw);
    struct str label = STR_EMPTY;
    if (raw.n == 0)
        return STREAM_MORE;

    if ((uint8_t)raw.p[0] == MSG_LABEL) {
        if (raw.n < LABEL_HEADER)
            return STREAM_MORE;
        size_t label_bytes = (uint8_t)raw.p[1];
        if (label_bytes == 0)
            return fail_with(reader, STREAM_LABEL, "empty label");
        if (raw.n < LABEL_HEADER + label_bytes)
            return STREAM_MORE;
        label = str_sub(raw, LABEL_HEADER, label_bytes);
        reader->at = LABEL_HEADER + label_bytes;
    }
    if (!str_eq(label, seal->label))
        return fail_with(reader, STREAM_LABEL, "label mismatch");
    reader->label_done = true;
    return STREAM_DONE;
}

/* Replaces `raw` with the output of the layer that was just decoded. */
static void unwrap(struct stream_reader *reader)
{
    ASSERT(reader->plain.n <= GOSSIP_STREAM_BYTES_MAX); /* S2 */
    buf_deinit(&reader->raw);
    reader->raw = reader->plain;
    reader->plain = (struct buf){ 0 };
    reader->at = reader->retry_at = 0;
    reader->unwrapped = true;
}

/* Decrypts the message if it is encrypted. Fails if that does not match the local configuration. */
static enum stream_result read_crypt(struct stream_reader *reader, const struct seal *seal)
{
    /* Encryption is the outermost layer that transforms the bytes. */
    ASSERT(reader->plain.n == 0 && !reader->unwrapped);
    struct str rest = str_from(buf_view(&reader->raw), reader->at);
    if (rest.n == 0)
        return STREAM_MORE;

    if (rest.p[0] != MSG_ENCRYPT) {
        if (seal->keyring)
            return fail_with(reader, STREAM_OUTER,
                             "Encryption is configured but remote state is not encrypted");
        reader->crypt_done = true;
        return STREAM_DONE;
    }

    if (!seal->keyring)
        return fail_with(reader, STREAM_OUTER,
                         "Remote state is encrypted and encryption is not configured");
    if (rest.n < CRYPT_HEADER)
        return STREAM_MORE;
    size_t encrypted_bytes = get_be32(rest.p + 1);
    if (encrypted_bytes > GOSSIP_STREAM_BYTES_MAX)
        return fail_with(reader, STREAM_OUTER, "Remote node state is larger than limit");
    if (rest.n - CRYPT_HEADER < encrypted_bytes) {
        reader->retry_at = reader->at + CRYPT_HEADER + encrypted_bytes;
        return STREAM_MORE;
    }

    struct buf aad = { 0 };
    buf_append(&aad, rest.p, CRYPT_HEADER);
    buf_str(&aad, seal->label);
    bool ok = packet_decrypt(&reader->plain, seal->keyring,
                             str_sub(rest, CRYPT_HEADER, encrypted_bytes), buf_view(&aad));
    buf_deinit(&aad);
    if (!ok)
        return fail_with(reader, STREAM_OUTER, "No installed keys could decrypt the message");

    unwrap(reader);
    reader->crypt_done = true;
    return STREAM_DONE;
}

/* Decompresses one slice of the message, if it is compressed. */
static enum stream_result read_compressed(struct stream_reader *reader)
{
    ASSERT(reader->inflating || reader->plain.n == 0);
    struct str rest = str_from(buf_view(&reader->raw), reader->at);
    if (rest.n == 0)
        return STREAM_MORE;
    if (rest.p[0] != MSG_COMPRESS) {
        reader->compression_done = true;
        return STREAM_DONE;
    }

    uint64_t algo;
    struct str packed;
    size_t used;
    switch (msg_compress_decode(str_from(rest, 1), &algo, &packed, &used)) {
    case MSG_SHORT:
        return STREAM_MORE;
    case MSG_BAD:
        return fail_with(reader, STREAM_OUTER, "msgpack decode error");
    case MSG_OK:
        break;
    }
    if (algo != 0) { /* The only algorithm is LZW. */
        snprintf(reader->why_text, sizeof reader->why_text,
                 "Cannot decompress unknown algorithm %llu", (unsigned long long)algo);
        return fail_with(reader, STREAM_OUTER, reader->why_text);
    }

    struct err err;
    if (!reader->inflating)
        reader->inflating = lzw_decoder_new(GOSSIP_STREAM_BYTES_MAX);
    enum lzw_result inflated =
        lzw_decoder_step(reader->inflating, packed, INFLATE_SLICE_BYTES, &reader->plain, &err);
    if (inflated == LZW_MORE)
        return STREAM_BUSY;

    lzw_decoder_free(reader->inflating);
    reader->inflating = NULL;
    if (inflated == LZW_FAILED)
        return fail_with(reader, STREAM_OUTER, "lzw: invalid code");
    unwrap(reader);
    reader->compression_done = true;
    if (reader->raw.n == 0)
        return fail_with(reader, STREAM_BAD, "empty message");
    return STREAM_DONE;
}

static enum stream_result complete_body(struct stream_reader *reader, struct str body, size_t end)
{
    ASSERT(end > 0 && end <= body.n);
    reader->body = str_sub(body, 0, end);
    return STREAM_DONE;
}

/* Waits for the tail_bytes of payload that follow the maps, and completes the message. */
static enum stream_result read_tail(struct stream_reader *reader, struct str body)
{
    ASSERT(reader->body_at <= body.n); /* S1 */
    ASSERT(reader->tail_bytes >= 0 &&
           reader->tail_bytes <= (int64_t)GOSSIP_STREAM_BYTES_MAX); /* S2 */
    if (body.n - reader->body_at < (size_t)reader->tail_bytes) {
        reader->retry_at = reader->at + reader->body_at + (size_t)reader->tail_bytes;
        return STREAM_MORE;
    }
    reader->tail = str_sub(body, reader->body_at, (size_t)reader->tail_bytes);
    return complete_body(reader, body, reader->body_at + (size_t)reader->tail_bytes);
}

/* Returns the result of a stream whose next map is incomplete or malformed. */
static enum stream_result map_failure(struct stream_reader *reader, enum msg_result result)
{
    ASSERT(result != MSG_OK);
    return result == MSG_SHORT ? STREAM_MORE
                               : fail_with(reader, STREAM_BAD, "msgpack decode error");
}

/* Validates the header and the node list of a push/pull, continuing where the last call
 * stopped, and then waits for the user state. */
static enum stream_result read_push_pull(struct stream_reader *reader, struct str body)
{
    size_t used;
    if (!reader->header_done) {
        enum msg_result result = msg_push_pull_decode(str_from(body, 1), &reader->header, &used);
        if (result != MSG_OK)
            return map_failure(reader, result);
        if (reader->header.nodes < 0 || reader->header.nodes > GOSSIP_STATE_NODES_MAX ||
            reader->header.user_state_bytes < 0 ||
            reader->header.user_state_bytes > (int64_t)GOSSIP_STREAM_BYTES_MAX)
            return fail_with(reader, STREAM_BAD, "push/pull header has an invalid size");
        reader->header_done = true;
        reader->nodes_at = reader->body_at = 1 + used;
        reader->nodes_left = reader->header.nodes;
        reader->tail_bytes = reader->header.user_state_bytes;
    }

    while (reader->nodes_left > 0) {
        struct msg_node node;
        enum msg_result result = msg_node_decode(str_from(body, reader->body_at), &node, &used);
        if (result != MSG_OK)
            return map_failure(reader, result);
        reader->body_at += used;
        reader->nodes_left--;
    }

    reader->nodes = str_sub(body, reader->nodes_at, reader->body_at - reader->nodes_at);
    return read_tail(reader, body);
}

/* Completes a ping or an ack. If it does not decode, it counts as incomplete up to PING_BYTES_MAX
 * and as invalid beyond that. */
static enum stream_result read_ping_or_ack(struct stream_reader *reader, struct str body,
                                           bool decoded)
{
    if (decoded)
        return complete_body(reader, body, body.n);
    return body.n > PING_BYTES_MAX ? fail_with(reader, STREAM_BAD, "msgpack decode error")
                                   : STREAM_MORE;
}

/* Checks whether the message inside the outer layers is complete. Its first byte is its type. */
static enum stream_result read_body(struct stream_reader *reader)
{
    ASSERT(reader->at <= reader->raw.n); /* S1 */
    struct str body = str_from(buf_view(&reader->raw), reader->at);
    if (body.n == 0)
        return STREAM_MORE;

    size_t used = 0;
    enum msg_result result;
    switch ((uint8_t)body.p[0]) {
    case MSG_PUSH_PULL:
        return read_push_pull(reader, body);
    case MSG_USER:
        if (!reader->header_done) {
            result = msg_user_header_decode(str_from(body, 1), &reader->tail_bytes, &used);
            if (result != MSG_OK)
                return map_failure(reader, result);
            if (reader->tail_bytes < 0 || reader->tail_bytes > (int64_t)GOSSIP_STREAM_BYTES_MAX)
                return fail_with(reader, STREAM_BAD, "user message header has an invalid size");
            reader->header_done = true;
            reader->body_at = 1 + used;
        }
        return read_tail(reader, body);
    case MSG_PING: {
        struct msg_ping ping;
        return read_ping_or_ack(reader, body, msg_ping_decode(str_from(body, 1), &ping));
    }
    case MSG_ACK: {
        struct msg_ack ack;
        return read_ping_or_ack(reader, body, msg_ack_decode(str_from(body, 1), &ack));
    }
    case MSG_ERR: {
        struct str text;
        result = msg_err_decode(str_from(body, 1), &text, &used);
        return result == MSG_OK ? complete_body(reader, body, 1 + used)
                                : map_failure(reader, result);
    }
    default:
        return fail_with(reader, STREAM_BAD, "unknown message type");
    }
}

enum stream_result stream_read(struct stream_reader *reader, const struct seal *seal)
{
    if (reader->raw.n > GOSSIP_STREAM_BYTES_MAX + FRAMING_BYTES_MAX)
        return fail_with(reader, STREAM_BAD, "too long");
    if (reader->raw.n < reader->retry_at)
        return STREAM_MORE;

    enum stream_result result = STREAM_DONE;
    if (!reader->accepted)
        reader->label_done = true; /* Responses have no label. */
    if (!reader->label_done)
        result = read_label(reader, seal);
    if (result == STREAM_DONE && !reader->crypt_done)
        result = read_crypt(reader, seal);
    if (result == STREAM_DONE && !reader->compression_done)
        result = read_compressed(reader);
    if (result == STREAM_DONE)
        result = read_body(reader);

    if (result == STREAM_MORE && reader->unwrapped)
        /* Decrypted or decompressed content cannot grow. */
        return fail_with(reader, STREAM_BAD, "message is truncated");
    return result;
}
