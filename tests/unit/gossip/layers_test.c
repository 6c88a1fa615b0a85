/* Tests the incremental decoders for TCP: the stream reader and the frames of the TLS transport. */
#include "unit/gossip/wire.h"

#include "base/bytes.h"
#include "gossip/tls_frame_int.h"

/* ---- The stream reader ---- */

static struct stream_reader reader;
static struct seal seal; /* The label and the keys of the reading node. */

static int tear_down(void **state)
{
    stream_reader_deinit(&reader);
    gossip_keyring_free(seal.keyring);
    seal = (struct seal){ 0 };
    return free_temporaries(state);
}

static void enable_encryption(void)
{
    seal.keyring = new_keyring(SECRET_KEY);
    seal.nonce = constant_nonce;
}

/* Feeds the bytes one at a time, and checks that only the last one produces a result. */
static enum stream_result feed_bytewise(struct str bytes)
{
    for (size_t i = 0; i < bytes.n; i++) {
        assert_int_equal(stream_read(&reader, &seal), STREAM_MORE);
        buf_byte(&reader.raw, bytes.p[i]);
    }
    return stream_read(&reader, &seal);
}

/* Reads the bytes with a new reader, as the side that has accepted the connection. */
static enum stream_result read_request(struct str bytes)
{
    stream_reader_deinit(&reader);
    reader.accepted = true;
    return feed_bytewise(bytes);
}

/* Checks that a request fails exactly at its last byte. */
static void expect_rejected(struct str request, enum stream_result result, const char *error)
{
    assert_int_equal(read_request(request), result);
    assert_string_equal(reader.why, error);
}

enum direction { REQUEST, RESPONSE }; /* Only a request carries the label. */

/* Encodes a state exchange (push/pull) with the label, encryption and compression in `seal`. Reads
 * it back one byte at a time, and checks the node list and the state that follows it. */
static void expect_push_pull_round_trip(enum direction direction)
{
    const struct node_report nodes[] = { { .name = "a" }, { .name = "bc" } };
    const struct str message =
        push_pull_message(.nodes = nodes, .nodes_count = 2, .state = STR("state"));
    struct packet_scratch scratch = { 0 };
    struct buf wire = { 0 };
    packet_seal_stream(&seal, &scratch, &wire, message, /*opening=*/direction == REQUEST);
    packet_scratch_deinit(&scratch);

    stream_reader_deinit(&reader);
    reader.accepted = direction == REQUEST;
    assert_int_equal(feed_bytewise(temporary(&wire)), STREAM_DONE);

    assert_bytes_equal(reader.body, message);
    assert_bytes_equal(reader.nodes, concat(node_list_entry(nodes[0]), node_list_entry(nodes[1])));
    assert_text_equal(reader.tail, "state");
}

static void expect_round_trips_with_and_without_compression(void)
{
    seal.skips_compression = false;
    expect_push_pull_round_trip(REQUEST);
    expect_push_pull_round_trip(RESPONSE);

    seal.skips_compression = true;
    expect_push_pull_round_trip(REQUEST);
    expect_push_pull_round_trip(RESPONSE);
}

/* Encodes a message and reads it back bytewise, first without and then with a cluster label. Only
 * the label adds overhead to a packet. */
static void plain_stream_completes_at_its_last_byte(void **state)
{
    (void)state;
    expect_round_trips_with_and_without_compression();
    assert_int_equal(packet_seal_overhead(&seal), 0);

    seal.label = STR("prod");
    expect_round_trips_with_and_without_compression();
    assert_int_equal(packet_seal_overhead(&seal), LABEL_HEADER + seal.label.n);
}

/* Encrypts a message and reads it back bytewise, first without and then with a cluster label. */
static void encrypted_stream_completes_at_its_last_byte(void **state)
{
    (void)state;
    enable_encryption();
    expect_round_trips_with_and_without_compression();
    assert_int_equal(packet_seal_overhead(&seal), CRYPT_OVERHEAD);

    seal.label = STR("prod");
    expect_round_trips_with_and_without_compression();
}

/* read_request() feeds one byte at a time, and fails if the reader finishes before the last. */
static void each_message_type_ends_at_its_declared_length(void **state)
{
    (void)state;
    const struct str messages[] = {
        user_stream_header(/*payload_bytes=*/0),
        empty_push_pull(),
        ping_message(.seq = 1),
        ack_message(.seq = 1),
        error_message(STR("no")),
    };
    for (size_t i = 0; i < ARRAY_LEN(messages); i++) {
        assert_int_equal(read_request(messages[i]), STREAM_DONE);
        assert_bytes_equal(reader.body, messages[i]);
    }

    /* This header declares a payload of three bytes. */
    assert_int_equal(read_request(STR(TYPE_USER MAP_OF_1 KEY_USER_MSG_LEN "\3one")), STREAM_DONE);
    assert_text_equal(reader.tail, "one");
}

/* A cluster label is sent as its type, a length byte and the text. The reader first has no label.
 * Once it has one, it rejects both a different label and a message without any. */
static void wrong_label_is_rejected_at_the_first_bad_byte(void **state)
{
    (void)state;
    expect_rejected(STR(TYPE_LABEL "\0"), STREAM_LABEL, "empty label");
    expect_rejected(STR(TYPE_LABEL "\4test"), STREAM_LABEL, "label mismatch");

    seal.label = STR("prod");
    expect_rejected(STR(TYPE_LABEL "\4test"), STREAM_LABEL, "label mismatch");
    expect_rejected(STR(TYPE_PUSH_PULL), STREAM_LABEL, "label mismatch");
}

/* STREAM_OUTER is an error in the encryption or compression around a message, and STREAM_BAD an
 * error in the message itself. */
static void wrong_encryption_is_rejected_at_the_first_bad_byte(void **state)
{
    (void)state;
    expect_rejected(STR(TYPE_ENCRYPT), STREAM_OUTER,
                    "Remote state is encrypted and encryption is not configured");

    enable_encryption();
    expect_rejected(STR(TYPE_PUSH_PULL), STREAM_OUTER,
                    "Encryption is configured but remote state is not encrypted");
    expect_rejected(STR(TYPE_ENCRYPT SIZE_OVER_40_MIB), STREAM_OUTER,
                    "Remote node state is larger than limit");
    expect_rejected(STR(TYPE_ENCRYPT "\0\0\0\4junk"), STREAM_OUTER,
                    "No installed keys could decrypt the message");
}

/* The first three inputs have an invalid compression wrapper (STREAM_OUTER). The last two
 * decompress correctly, but do not contain a whole message (STREAM_BAD). */
static void wrong_compression_is_rejected_at_the_first_bad_byte(void **state)
{
    (void)state;
    expect_rejected(STR(TYPE_COMPRESS INVALID_MSGPACK), STREAM_OUTER, "msgpack decode error");
    expect_rejected(STR(TYPE_COMPRESS MAP_OF_1 KEY_ALGO "\7"), STREAM_OUTER,
                    "Cannot decompress unknown algorithm 7");
    expect_rejected(STR(TYPE_COMPRESS MAP_OF_1 KEY_BUF FIXSTR(2, "\xff\xff")), STREAM_OUTER,
                    "lzw: invalid code");
    expect_rejected(compressed(STR_EMPTY), STREAM_BAD, "empty message");
    expect_rejected(compressed(STR(TYPE_PUSH_PULL)), STREAM_BAD, "message is truncated");
}

/* Each prefix ends where a MessagePack map must follow, and gets an invalid byte instead. */
static void wrong_content_is_rejected_at_the_first_bad_byte(void **state)
{
    (void)state;
    const struct str before_a_map[] = { STR(TYPE_PUSH_PULL), push_pull_header(.nodes = 1),
                                        STR(TYPE_USER), STR(TYPE_ERROR) };
    for (size_t i = 0; i < ARRAY_LEN(before_a_map); i++)
        expect_rejected(concat(before_a_map[i], STR(INVALID_MSGPACK)), STREAM_BAD,
                        "msgpack decode error");

    expect_rejected(STR(TYPE_UNKNOWN), STREAM_BAD, "unknown message type");
}

/* A stream may announce at most 16384 nodes and 40 MiB. */
static void negative_or_excessive_size_is_rejected_in_the_header(void **state)
{
    (void)state;
    const struct str push_pulls[] = {
        STR(TYPE_PUSH_PULL MAP_OF_1 KEY_NODES MINUS_ONE),
        STR(TYPE_PUSH_PULL MAP_OF_1 KEY_USER_STATE_LEN MINUS_ONE),
        push_pull_header(.nodes = 16385),
        push_pull_header(.user_state_bytes = 40 * MIB + 1),
    };
    for (size_t i = 0; i < ARRAY_LEN(push_pulls); i++)
        expect_rejected(push_pulls[i], STREAM_BAD, "push/pull header has an invalid size");

    const struct str user_messages[] = {
        STR(TYPE_USER MAP_OF_1 KEY_USER_MSG_LEN MINUS_ONE),
        user_stream_header(40 * MIB + 1),
    };
    for (size_t i = 0; i < ARRAY_LEN(user_messages); i++)
        expect_rejected(user_messages[i], STREAM_BAD, "user message header has an invalid size");
}

/* STREAM_MORE means that the reader has accepted the header and waits for the content. */
static void header_may_announce_the_maximum_size(void **state)
{
    (void)state;
    assert_int_equal(read_request(push_pull_header(.nodes = 16384)), STREAM_MORE);
    assert_int_equal(read_request(push_pull_header(.user_state_bytes = 40 * MIB)), STREAM_MORE);
    assert_int_equal(read_request(user_stream_header(40 * MIB)), STREAM_MORE);

    enable_encryption();
    assert_int_equal(read_request(STR(TYPE_ENCRYPT SIZE_40_MIB)), STREAM_MORE);
}

/* A ping declares no length, so the reader waits for more bytes until this limit. */
static void undecodable_ping_is_rejected_after_4_kib(void **state)
{
    (void)state;
    expect_rejected(concat(STR(TYPE_PING), filler(4 * KIB)), STREAM_BAD, "msgpack decode error");
}

/* A MessagePack string announces almost 2 GiB. The reader buffers the maximum of 40 MiB and 64 KiB
 * for headers, and fails at the next byte. */
static void stream_is_rejected_64_kib_after_the_maximum_size(void **state)
{
    (void)state;
    const struct str header_of_endless_string = STR("\xdb\x7f\0\0\0");
    buf_str(&reader.raw, STR(TYPE_PUSH_PULL MAP_OF_1));
    buf_str(&reader.raw, header_of_endless_string);
    buf_fill(&reader.raw, 'x', 40 * MIB + 64 * KIB - reader.raw.n);

    assert_int_equal(feed_bytewise(STR("x")), STREAM_BAD);
    assert_string_equal(reader.why, "too long");
}

/* Unlike tocsin, memberlist compresses streams of any size. One call expands at most 512 KiB and
 * returns STREAM_BUSY if more remains, so 600 KiB take two calls. */
static void large_encrypted_stream_is_decompressed_in_slices(void **state)
{
    (void)state;
    const struct str payload = filler(600 * KIB);
    const struct str message = compressed(concat(user_stream_header(payload.n), payload));
    enable_encryption();
    seal.skips_compression = true; /* The message is compressed already. */
    struct buf wire = { 0 };
    packet_seal_stream(&seal, &(struct packet_scratch){ 0 }, &wire, message, /*opening=*/true);

    assert_int_equal(read_request(temporary(&wire)), STREAM_BUSY);
    assert_int_equal(stream_read(&reader, &seal), STREAM_DONE);
    assert_bytes_equal(reader.tail, payload);
}

/* ---- TLS frames: a little-endian length and a protobuf message ---- */

#define VERSION_FIELD  FIELD_1_BYTES "\6v0.1.0"
#define KIND_FIELD     FIELD_2_VARINT
#define KIND_IS_PACKET KIND_FIELD "\1"
#define SENDER_FIELD   FIELD_3_BYTES
#define PACKET_FIELD   FIELD_4_BYTES

static struct str frame_length(size_t length)
{
    char bytes[4];
    put_le32(bytes, u32_from_size(length));
    return copy_of(str_of(bytes, sizeof bytes));
}

static struct str frame_of(struct str fields)
{
    return concat(frame_length(fields.n), fields);
}

static struct str example_packet_frame(void)
{
    return frame_of(
        STR(VERSION_FIELD KIND_IS_PACKET SENDER_FIELD "\6sender" PACKET_FIELD "\6packet"));
}

struct decoded_frame {
    enum tls_frame_result result;
    struct tls_frame frame;
    size_t used_bytes;
    const char *error;
};

/* The fields start as "stale", which reveals any that the decoder does not set. */
static struct decoded_frame read_frame(struct str bytes)
{
    struct decoded_frame decoded = { .frame = { .from = STR("stale"), .msg = STR("stale") } };
    decoded.result = tls_frame_read(bytes, &decoded.frame, &decoded.used_bytes, &decoded.error);
    return decoded;
}

/* A frame is a length and a protobuf message. The frame that opens a stream has only the version
 * field. A packet frame also has its kind, the sender and the packet. */
static void tls_frames_are_appended_in_alertmanagers_format(void **state)
{
    (void)state;
    struct buf out = { 0 };

    tls_frame_write_stream(&out);
    tls_frame_write_packet(&out, STR("sender"), STR("packet"));

    assert_bytes_equal(temporary(&out),
                       concat(frame_of(STR(VERSION_FIELD)), example_packet_frame()));
}

static void packet_frame_is_read_only_when_complete(void **state)
{
    (void)state;
    const struct str frame = example_packet_frame();
    const struct str two_frames = concat(frame, frame);

    for (size_t length = 0; length < frame.n; length++)
        assert_int_equal(read_frame(str_sub(frame, 0, length)).result, TLS_FRAME_MORE);

    for (size_t length = frame.n; length <= two_frames.n; length++) {
        const struct decoded_frame decoded = read_frame(str_sub(two_frames, 0, length));
        assert_int_equal(decoded.result, TLS_FRAME_PACKET);
        assert_int_equal(decoded.used_bytes, frame.n);
        assert_text_equal(decoded.frame.from, "sender");
        assert_text_equal(decoded.frame.msg, "packet");
    }
}

/* Protobuf omits the kind "stream", whose value is 0. The decoder must skip the unknown field, and
 * must not consume the bytes after the frame. */
static void frame_without_a_kind_opens_a_stream(void **state)
{
    (void)state;
    const struct str unknown_field = STR(FIELD_5_VARINT "\1");
    const struct str frame = frame_of(concat(unknown_field, STR(VERSION_FIELD)));

    const struct decoded_frame decoded = read_frame(concat(frame, STR("stream content")));

    assert_int_equal(decoded.result, TLS_FRAME_STREAM);
    assert_int_equal(decoded.used_bytes, frame.n);
    assert_text_equal(decoded.frame.from, "");
    assert_text_equal(decoded.frame.msg, "");
}

static void expect_bad_frame(struct str bytes, const char *error)
{
    const struct decoded_frame decoded = read_frame(bytes);
    assert_int_equal(decoded.result, TLS_FRAME_BAD);
    assert_string_equal(decoded.error, error);
}

/* Only the length prefix is supplied. TLS_FRAME_MORE means that the decoder accepts it and waits
 * for the content. */
static void frame_may_exceed_the_largest_packet_by_256_bytes(void **state)
{
    (void)state;
    assert_int_equal(read_frame(frame_length(64 * KIB + 256)).result, TLS_FRAME_MORE);
    expect_bad_frame(frame_length(64 * KIB + 257), "frame is too long");
}

static void frame_of_unknown_version_or_kind_is_rejected(void **state)
{
    (void)state;
    expect_bad_frame(frame_of(STR_EMPTY), "frame of another version");
    expect_bad_frame(frame_of(STR(FIELD_1_BYTES "\6v0.2.0")), "frame of another version");
    expect_bad_frame(frame_of(STR(VERSION_FIELD KIND_FIELD "\2")), "frame of an unknown kind");
}

static void frame_with_malformed_field_is_rejected(void **state)
{
    (void)state;
    const struct str fields[] = {
        STR(FIELD_2_BYTES "\0"),  /* The kind is a string. */
        STR(FIELD_4_VARINT "\0"), /* The packet is a number. */
        STR(PACKET_FIELD "\1"),   /* The packet is truncated. */
    };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        expect_bad_frame(frame_of(concat(STR(VERSION_FIELD), fields[i])), "frame does not decode");
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, NULL, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(plain_stream_completes_at_its_last_byte),
        TEST(encrypted_stream_completes_at_its_last_byte),
        TEST(each_message_type_ends_at_its_declared_length),
        TEST(wrong_label_is_rejected_at_the_first_bad_byte),
        TEST(wrong_encryption_is_rejected_at_the_first_bad_byte),
        TEST(wrong_compression_is_rejected_at_the_first_bad_byte),
        TEST(wrong_content_is_rejected_at_the_first_bad_byte),
        TEST(negative_or_excessive_size_is_rejected_in_the_header),
        TEST(header_may_announce_the_maximum_size),
        TEST(undecodable_ping_is_rejected_after_4_kib),
        TEST(stream_is_rejected_64_kib_after_the_maximum_size),
        TEST(large_encrypted_stream_is_decompressed_in_slices),
        TEST(tls_frames_are_appended_in_alertmanagers_format),
        TEST(packet_frame_is_read_only_when_complete),
        TEST(frame_without_a_kind_opens_a_stream),
        TEST(frame_may_exceed_the_largest_packet_by_256_bytes),
        TEST(frame_of_unknown_version_or_kind_is_rejected),
        TEST(frame_with_malformed_field_is_rejected),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
