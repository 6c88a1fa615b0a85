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

#define CRYPT_HEADER 5

/* A slice takes about 2 ms. */
#define INFLATE_SLICE_BYTES (512u << 10)
#define SMALL_BYTES_MAX     4096

void stream_reader_deinit(struct stream_reader *r)
{
    buf_deinit(&r->raw);
    buf_deinit(&r->plain);
    lzw_decoder_free(r->inflating);
    *r = (struct stream_reader){ 0 };
}

static enum stream_result fail_with(struct stream_reader *r, enum stream_result result,
                                    const char *why)
{
    r->why = why;
    return result;
}

static enum stream_result read_label(struct stream_reader *r, const struct seal *s)
{
    ASSERT(r->at == 0); /* S1 */
    struct str raw = buf_view(&r->raw);
    struct str label = STR_EMPTY;
    if (raw.n == 0)
        return STREAM_MORE;

    if ((uint8_t)raw.p[0] == MSG_LABEL) {
        if (raw.n < 2)
            return STREAM_MORE;
        size_t n = (uint8_t)raw.p[1];
        if (n == 0)
            return fail_with(r, STREAM_LABEL, "empty label");
        if (raw.n < 2 + n)
            return STREAM_MORE;
        label = str_sub(raw, 2, n);
        r->at = 2 + n;
    }
    if (!str_eq(label, s->label))
        return fail_with(r, STREAM_LABEL, "label mismatch");
    r->label_done = true;
    return STREAM_DONE;
}

/* Replaces `raw` with the output of the layer that was just decoded. */
static void unwrap(struct stream_reader *r)
{
    ASSERT(r->plain.n <= GOSSIP_STREAM_BYTES_MAX); /* S2 */
    buf_deinit(&r->raw);
    r->raw = r->plain;
    r->plain = (struct buf){ 0 };
    r->at = r->retry_at = 0;
    r->unwrapped = true;
}

/* Decrypts the message if it is encrypted. Fails if that does not match the local configuration. */
static enum stream_result read_crypt(struct stream_reader *r, const struct seal *s)
{
    /* Encryption is the outermost layer that transforms the bytes. */
    ASSERT(r->plain.n == 0 && !r->unwrapped);
    struct str rest = str_from(buf_view(&r->raw), r->at);
    if (rest.n == 0)
        return STREAM_MORE;

    if (rest.p[0] != MSG_ENCRYPT) {
        if (s->keyring)
            return fail_with(r, STREAM_OUTER,
                             "Encryption is configured but remote state is not encrypted");
        r->crypt_done = true;
        return STREAM_DONE;
    }

    if (!s->keyring)
        return fail_with(r, STREAM_OUTER,
                         "Remote state is encrypted and encryption is not configured");
    if (rest.n < CRYPT_HEADER)
        return STREAM_MORE;
    size_t n = get_be32(rest.p + 1);
    if (n > GOSSIP_STREAM_BYTES_MAX)
        return fail_with(r, STREAM_OUTER, "Remote node state is larger than limit");
    if (rest.n - CRYPT_HEADER < n) {
        r->retry_at = r->at + CRYPT_HEADER + n;
        return STREAM_MORE;
    }

    struct buf aad = { 0 };
    buf_append(&aad, rest.p, CRYPT_HEADER);
    buf_str(&aad, s->label);
    bool ok = crypt_open(&r->plain, s->keyring, str_sub(rest, CRYPT_HEADER, n), buf_view(&aad));
    buf_deinit(&aad);
    if (!ok)
        return fail_with(r, STREAM_OUTER, "No installed keys could decrypt the message");

    unwrap(r);
    r->crypt_done = true;
    return STREAM_DONE;
}

/* Decompresses one slice of the message, if it is compressed. */
static enum stream_result read_compressed(struct stream_reader *r)
{
    ASSERT(r->inflating || r->plain.n == 0);
    struct str rest = str_from(buf_view(&r->raw), r->at);
    if (rest.n == 0)
        return STREAM_MORE;
    if (rest.p[0] != MSG_COMPRESS) {
        r->outer_done = true;
        return STREAM_DONE;
    }

    uint64_t algo;
    struct str packed;
    size_t used;
    switch (msg_compress_decode(str_from(rest, 1), &algo, &packed, &used)) {
    case MSG_SHORT:
        return STREAM_MORE;
    case MSG_BAD:
        return fail_with(r, STREAM_OUTER, "msgpack decode error");
    case MSG_OK:
        break;
    }
    if (algo != 0) {
        snprintf(r->why_text, sizeof r->why_text, "Cannot decompress unknown algorithm %llu",
                 (unsigned long long)algo);
        return fail_with(r, STREAM_OUTER, r->why_text);
    }

    struct err err;
    if (!r->inflating)
        r->inflating = lzw_decoder_new(GOSSIP_STREAM_BYTES_MAX);
    enum lzw_result inflated =
        lzw_decoder_step(r->inflating, packed, INFLATE_SLICE_BYTES, &r->plain, &err);
    if (inflated == LZW_MORE)
        return STREAM_BUSY;

    lzw_decoder_free(r->inflating);
    r->inflating = NULL;
    if (inflated == LZW_FAILED)
        return fail_with(r, STREAM_OUTER, "lzw: invalid code");
    unwrap(r);
    r->outer_done = true;
    if (r->raw.n == 0)
        return fail_with(r, STREAM_BAD, "empty message");
    return STREAM_DONE;
}

static enum stream_result finish(struct stream_reader *r, struct str body, size_t end)
{
    ASSERT(end > 0 && end <= body.n);
    r->body = str_sub(body, 0, end);
    return STREAM_DONE;
}

/* Waits for the tail_bytes of payload that follow the maps, and completes the message. */
static enum stream_result read_tail(struct stream_reader *r, struct str body)
{
    ASSERT(r->body_at <= body.n);                                                    /* S1 */
    ASSERT(r->tail_bytes >= 0 && r->tail_bytes <= (int64_t)GOSSIP_STREAM_BYTES_MAX); /* S2 */
    if (body.n - r->body_at < (size_t)r->tail_bytes) {
        r->retry_at = r->at + r->body_at + (size_t)r->tail_bytes;
        return STREAM_MORE;
    }
    r->tail = str_sub(body, r->body_at, (size_t)r->tail_bytes);
    return finish(r, body, r->body_at + (size_t)r->tail_bytes);
}

static enum stream_result map_failure(struct stream_reader *r, enum msg_result result)
{
    ASSERT(result != MSG_OK);
    return result == MSG_SHORT ? STREAM_MORE : fail_with(r, STREAM_BAD, "msgpack decode error");
}

static enum stream_result read_push_pull(struct stream_reader *r, struct str body)
{
    size_t used;
    if (!r->header_done) {
        enum msg_result result = msg_push_pull_decode(str_from(body, 1), &r->header, &used);
        if (result != MSG_OK)
            return map_failure(r, result);
        if (r->header.nodes < 0 || r->header.nodes > GOSSIP_STATE_NODES_MAX ||
            r->header.user_state_bytes < 0 ||
            r->header.user_state_bytes > (int64_t)GOSSIP_STREAM_BYTES_MAX)
            return fail_with(r, STREAM_BAD, "push/pull header has an invalid size");
        r->header_done = true;
        r->nodes_at = r->body_at = 1 + used;
        r->nodes_left = r->header.nodes;
        r->tail_bytes = r->header.user_state_bytes;
    }

    while (r->nodes_left > 0) {
        struct msg_node node;
        enum msg_result result = msg_node_decode(str_from(body, r->body_at), &node, &used);
        if (result != MSG_OK)
            return map_failure(r, result);
        r->body_at += used;
        r->nodes_left--;
    }

    r->nodes = str_sub(body, r->nodes_at, r->body_at - r->nodes_at);
    return read_tail(r, body);
}

/* Completes a ping or an ack. If it does not decode, it counts as incomplete up to SMALL_BYTES_MAX
 * and as invalid beyond that. */
static enum stream_result read_small(struct stream_reader *r, struct str body, bool decoded)
{
    if (decoded)
        return finish(r, body, body.n);
    return body.n > SMALL_BYTES_MAX ? fail_with(r, STREAM_BAD, "msgpack decode error")
                                    : STREAM_MORE;
}

static enum stream_result read_body(struct stream_reader *r)
{
    ASSERT(r->at <= r->raw.n); /* S1 */
    struct str body = str_from(buf_view(&r->raw), r->at);
    if (body.n == 0)
        return STREAM_MORE;

    size_t used = 0;
    enum msg_result result;
    switch ((uint8_t)body.p[0]) {
    case MSG_PUSH_PULL:
        return read_push_pull(r, body);
    case MSG_USER:
        if (!r->header_done) {
            result = msg_user_header_decode(str_from(body, 1), &r->tail_bytes, &used);
            if (result != MSG_OK)
                return map_failure(r, result);
            if (r->tail_bytes < 0 || r->tail_bytes > (int64_t)GOSSIP_STREAM_BYTES_MAX)
                return fail_with(r, STREAM_BAD, "user message header has an invalid size");
            r->header_done = true;
            r->body_at = 1 + used;
        }
        return read_tail(r, body);
    case MSG_PING: {
        struct msg_ping ping;
        return read_small(r, body, msg_ping_decode(str_from(body, 1), &ping));
    }
    case MSG_ACK: {
        struct msg_ack ack;
        return read_small(r, body, msg_ack_decode(str_from(body, 1), &ack));
    }
    case MSG_ERR: {
        struct str text;
        result = msg_err_decode(str_from(body, 1), &text, &used);
        return result == MSG_OK ? finish(r, body, 1 + used) : map_failure(r, result);
    }
    default:
        return fail_with(r, STREAM_BAD, "unknown message type");
    }
}

enum stream_result stream_read(struct stream_reader *r, const struct seal *s)
{
    if (r->raw.n > GOSSIP_STREAM_BYTES_MAX + 65536)
        return fail_with(r, STREAM_BAD, "too long");
    if (r->raw.n < r->retry_at)
        return STREAM_MORE;

    enum stream_result result = STREAM_DONE;
    r->label_done |= !r->accepted; /* Responses have no label. */
    if (!r->label_done)
        result = read_label(r, s);
    if (result == STREAM_DONE && !r->crypt_done)
        result = read_crypt(r, s);
    if (result == STREAM_DONE && !r->outer_done)
        result = read_compressed(r);
    if (result == STREAM_DONE)
        result = read_body(r);

    if (result == STREAM_MORE && r->unwrapped)
        /* Decrypted or decompressed content cannot grow. */
        return fail_with(r, STREAM_BAD, "message is truncated");
    return result;
}
