/* Tests the packet layers: compound messages, compression, CRC, label and encryption. A "seal"
 * holds the label and the keys of a node. */
#include "unit/gossip/wire.h"

#define NACK TYPE_NACK EMPTY_MAP /* The shortest valid message. */

static struct packet_scratch scratch;
static const struct seal no_seal = { .label = STR_INIT("") };

static int tear_down(void **state)
{
    packet_scratch_deinit(&scratch);
    return free_temporaries(state);
}

struct unpacked {
    size_t messages;
    uint8_t types[4]; /* Those of the first messages. */
    bool malformed;
};

static void record_message(void *arg, uint8_t type, struct str body)
{
    struct unpacked *result = arg;
    (void)body;
    if (result->messages < ARRAY_LEN(result->types))
        result->types[result->messages] = type;
    result->messages++;
}

/* Unpacks compound and compressed messages. It uses a copy of the exact size, so that the sanitizer
 * detects any read beyond the end. */
static struct unpacked unpack(struct str packet)
{
    struct unpacked result = { 0 };
    struct packet_walk walk = { .scratch = &scratch, .visit = record_message, .arg = &result };
    char *exact = mem_dup(packet.p, packet.n);
    packet_walk(&walk, str_of(exact, packet.n));
    mem_free(exact);

    assert_true(walk.inflated_bytes <= GOSSIP_INFLATED_MAX);
    result.malformed = walk.bad;
    return result;
}

static void expect_malformed(struct str packet, size_t valid_messages)
{
    const struct unpacked result = unpack(packet);
    assert_true(result.malformed);
    assert_int_equal(result.messages, valid_messages);
}

enum checksum { WITHOUT_CRC, WITH_CRC };

static struct str sealed(const struct seal *seal, struct str message, enum checksum checksum)
{
    struct buf out = { 0 };
    packet_seal(seal, &scratch, &out, message, checksum == WITH_CRC);
    return temporary(&out);
}

static enum unseal open_packet(const struct seal *seal, struct str packet)
{
    struct str content;
    return packet_open(seal, &scratch, packet, &content);
}

static void expect_opens_to(const struct seal *seal, struct str packet, struct str expected)
{
    struct str content;
    assert_int_equal(packet_open(seal, &scratch, packet, &content), UNSEAL_OK);
    assert_bytes_equal(content, expected);
}

/* ---- Compound messages: a count, a 16-bit length for each part, and the parts ---- */

#define COMPOUND_OF_TWO(first_length, second_length)                                               \
    TYPE_COMPOUND "\2\0" first_length "\0" second_length
#define USER_AND_NACK COMPOUND_OF_TWO("\4", "\2") TYPE_USER "one" NACK

static void only_several_messages_are_joined_into_a_compound(void **state)
{
    (void)state;
    struct packet_parts parts = { 0 };
    struct buf packet = { 0 };

    packet_parts_add(&parts, MSG_USER, STR("one"));
    assert_bytes_equal(packet_parts_join(&parts, &packet), STR(TYPE_USER "one"));

    packet_parts_add(&parts, PART_HAS_TYPE, STR(NACK));
    assert_bytes_equal(packet_parts_join(&parts, &packet), STR(USER_AND_NACK));

    packet_parts_deinit(&parts);
    buf_deinit(&packet);
}

static void compound_yields_its_parts_in_order(void **state)
{
    (void)state;
    const struct unpacked result = unpack(STR(USER_AND_NACK));

    assert_false(result.malformed);
    assert_int_equal(result.messages, 2);
    assert_int_equal(result.types[0], MSG_USER);
    assert_int_equal(result.types[1], MSG_NACK);
}

static void truncated_compound_yields_only_its_complete_parts(void **state)
{
    (void)state;
    const struct str whole = STR(USER_AND_NACK);
    const size_t first_part_end = whole.n - STR(NACK).n;

    for (size_t length = 1; length < whole.n; length++) {
        const size_t complete_parts = length >= first_part_end ? 1 : 0;
        expect_malformed(str_sub(whole, 0, length), complete_parts);
    }
}

static void compound_without_parts_is_valid(void **state)
{
    (void)state;
    assert_false(unpack(STR(TYPE_COMPOUND "\0")).malformed);
    assert_int_equal(unpack(STR(TYPE_COMPOUND "\0trailing bytes")).messages, 0);
}

/* The empty message is the first part of a compound, the content of a compressed message, the
 * content after a checksum, and the whole packet. */
static void empty_messages_are_dropped_at_every_layer(void **state)
{
    (void)state;
    expect_malformed(STR(COMPOUND_OF_TWO("\0", "\2") NACK), /*valid_messages=*/1);
    expect_malformed(compressed(STR_EMPTY), /*valid_messages=*/0);
    assert_int_equal(open_packet(&no_seal, STR(TYPE_CRC "\0\0\0\0")), UNSEAL_BAD);
    assert_int_equal(open_packet(&no_seal, STR_EMPTY), UNSEAL_BAD);
}

/* Each round wraps one message in another layer, alternating between compound and compression. */
static void message_nested_too_deeply_is_dropped(void **state)
{
    (void)state;
    struct str packet = STR(NACK);
    for (unsigned depth = 0; depth < 2 * GOSSIP_NEST_MAX; depth++) {
        assert_int_equal(unpack(packet).messages, depth < GOSSIP_NEST_MAX ? 1 : 0);

        if (depth % 2 == 0)
            packet = compound_of(1, packet);
        else
            packet = compressed(packet);
    }
}

/* ---- Compression ---- */

static void decompression_bomb_is_dropped(void **state)
{
    (void)state;
    const struct str bomb = compressed(user_packet("sil", filler(1 * MIB)));
    assert_true(bomb.n < 4000);

    expect_malformed(bomb, /*valid_messages=*/0);
}

/* Three parts of 20 KiB fit into the limit, and the fourth exceeds it. */
static void all_parts_together_decompress_to_at_most_64_kib(void **state)
{
    (void)state;
    const struct str part = compressed(user_packet("sil", filler(20 * KIB)));

    expect_malformed(compound_of(60, part), /*valid_messages=*/3);
}

static void unknown_compression_is_rejected(void **state)
{
    (void)state;
    struct buf packet = { 0 };
    buf_str(&packet, compressed(STR(NACK)));
    assert_false(unpack(buf_view(&packet)).malformed);

    /* Replace the only known algorithm, 0 (LZW), with 1. */
    const size_t algorithm_at = STR(TYPE_COMPRESS MAP_OF_2 KEY_ALGO).n;
    packet.p[algorithm_at] = 1;

    expect_malformed(temporary(&packet), /*valid_messages=*/0);
    expect_malformed(STR(TYPE_COMPRESS INVALID_MSGPACK), /*valid_messages=*/0);
}

static void packet_is_compressed_from_100_bytes_if_that_shortens_it(void **state)
{
    (void)state;
    char distinct_bytes[200];
    for (size_t i = 0; i < ARRAY_LEN(distinct_bytes); i++)
        distinct_bytes[i] = (char)i;
    const struct str incompressible = str_of(distinct_bytes, sizeof distinct_bytes);

    assert_bytes_equal(sealed(&no_seal, filler(99), WITHOUT_CRC), filler(99));
    assert_bytes_equal(sealed(&no_seal, filler(100), WITHOUT_CRC), compressed(filler(100)));
    assert_bytes_equal(sealed(&no_seal, incompressible, WITHOUT_CRC), incompressible);
}

static struct str sealed_stream(struct str message)
{
    struct buf out = { 0 };
    packet_seal_stream(&no_seal, &scratch, &out, message, /*opening=*/true);
    return temporary(&out);
}

static void streams_are_compressed_up_to_256_kib(void **state)
{
    (void)state;
    assert_int_equal(sealed_stream(filler(256 * KIB)).p[0], MSG_COMPRESS);
    assert_bytes_equal(sealed_stream(filler(256 * KIB + 1)), filler(256 * KIB + 1));
}

/* ---- Checksum and label ---- */

static void crc_detects_a_flipped_bit(void **state)
{
    (void)state;
    struct buf packet = { 0 };
    buf_str(&packet, sealed(&no_seal, STR(NACK), WITH_CRC));
    assert_int_equal(packet.p[0], MSG_HAS_CRC);
    expect_opens_to(&no_seal, buf_view(&packet), STR(NACK));

    packet.p[packet.n - 1] ^= 1;

    assert_int_equal(open_packet(&no_seal, temporary(&packet)), UNSEAL_BAD);
}

/* Only a complete checksum header at the start of a packet is verified and removed. */
static void nested_or_truncated_crc_is_passed_on_as_unknown_message(void **state)
{
    (void)state;
    const struct str nested = compound_of(1, sealed(&no_seal, STR(NACK), WITH_CRC));

    assert_int_equal(unpack(nested).types[0], MSG_HAS_CRC);
    expect_opens_to(&no_seal, STR(TYPE_CRC), STR(TYPE_CRC));
}

static void label_must_match_on_both_sides(void **state)
{
    (void)state;
    const struct seal prod = { .label = STR("prod") };

    const struct str labelled = sealed(&prod, STR(NACK), WITHOUT_CRC);

    assert_bytes_equal(labelled, STR(TYPE_LABEL "\4prod" NACK));
    expect_opens_to(&prod, labelled, STR(NACK));
    assert_int_equal(open_packet(&no_seal, labelled), UNSEAL_LABEL);
    assert_int_equal(open_packet(&prod, STR(NACK)), UNSEAL_LABEL);
}

/* A label header is a type byte, a length byte and the text. The first three are truncated, and the
 * fourth is empty. The last is valid, but no message follows it. */
static void label_that_is_truncated_empty_or_alone_is_rejected(void **state)
{
    (void)state;
    const struct seal prod = { .label = STR("prod") };

    assert_int_equal(open_packet(&prod, STR(TYPE_LABEL "\4pro")), UNSEAL_LABEL);
    assert_int_equal(open_packet(&prod, STR(TYPE_LABEL "\5prod")), UNSEAL_LABEL);
    assert_int_equal(open_packet(&no_seal, STR(TYPE_LABEL)), UNSEAL_LABEL);
    assert_int_equal(open_packet(&no_seal, STR(TYPE_LABEL "\0" NACK)), UNSEAL_LABEL);
    assert_int_equal(open_packet(&prod, STR(TYPE_LABEL "\4prod")), UNSEAL_BAD);
}

/* ---- Encryption ---- */

/* During a key rotation, a node with the new and the old key can read packets under the old key. It
 * sends with the new key, which a node with only the old key cannot read. */
static void first_key_encrypts_and_any_key_decrypts(void **state)
{
    (void)state;
    const struct str new_and_old_keys[] = { filler(32), STR(SECRET_KEY) };
    struct err err;
    const struct seal old = { .keyring = new_keyring(SECRET_KEY), .nonce = constant_nonce };
    const struct seal rotated = { .keyring = gossip_keyring_of(new_and_old_keys, 2, &err),
                                  .nonce = constant_nonce };

    expect_opens_to(&rotated, sealed(&old, STR(NACK), WITH_CRC), STR(NACK));
    assert_int_equal(open_packet(&old, sealed(&rotated, STR(NACK), WITH_CRC)), UNSEAL_CRYPT);

    gossip_keyring_free(old.keyring);
    gossip_keyring_free(rotated.keyring);
}

/* The overhead is a version byte, a 12-byte nonce and the 16-byte tag of AES-GCM. */
static void encryption_adds_29_bytes_and_detects_truncation(void **state)
{
    (void)state;
    const struct seal seal = { .label = STR("prod"),
                               .keyring = new_keyring(SECRET_KEY),
                               .nonce = constant_nonce };
    const size_t label_bytes = STR(TYPE_LABEL "\4prod").n;

    const struct str packet = sealed(&seal, STR(NACK), WITHOUT_CRC);

    assert_int_equal(packet_seal_overhead(&seal), label_bytes + 29);
    assert_int_equal(packet.n, STR(NACK).n + packet_seal_overhead(&seal));
    expect_opens_to(&seal, packet, STR(NACK));

    uint8_t nonce[AEAD_NONCE_BYTES];
    constant_nonce(NULL, nonce);
    assert_memory_equal(packet.p + label_bytes + 1, nonce, sizeof nonce); /* After the version. */

    for (size_t length = label_bytes; length < packet.n; length++)
        assert_int_equal(open_packet(&seal, str_sub(packet, 0, length)), UNSEAL_CRYPT);
    gossip_keyring_free(seal.keyring);
}

/* Version 0 pads with PKCS#7, so the last byte is the length of the padding. Version 1 has none. */
static void encryption_version_0_has_1_to_16_bytes_of_padding(void **state)
{
    (void)state;
    const struct {
        char version;
        struct str padded;
        const char *content; /* It is NULL if decryption must fail. */
    } cases[] = {
        { .version = 1, .padded = STR(""), .content = "" },
        { .version = 0, .padded = STR("\1"), .content = "" },
        { .version = 0, .padded = STR("ok.\2"), .content = "ok" },
        { .version = 0, .padded = STR("ok...............\x10"), .content = "ok" },
        { .version = 0, .padded = STR("ok...............\x11") },
        { .version = 0, .padded = STR("ok\0") },
        { .version = 0, .padded = STR("\2") },
        { .version = 0, .padded = STR("") },
        { .version = 2, .padded = STR("ok\1") },
    };
    const struct str earlier_output = STR("\1\1"); /* It must not be taken for padding. */
    const uint8_t nonce[AEAD_NONCE_BYTES] = { 1 };
    struct gossip_keyring *keyring = new_keyring(SECRET_KEY);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf encrypted = { 0 };
        packet_encrypt(&encrypted, keyring, nonce, cases[i].padded, /*aad=*/STR_EMPTY);
        encrypted.p[0] = cases[i].version;
        struct buf out = { 0 };
        buf_str(&out, earlier_output);

        const bool ok = packet_decrypt(&out, keyring, temporary(&encrypted), /*aad=*/STR_EMPTY);

        assert_int_equal(ok, cases[i].content != NULL);
        assert_bytes_equal(temporary(&out),
                           concat(earlier_output, ok ? str_c(cases[i].content) : STR_EMPTY));
    }
    gossip_keyring_free(keyring);
}

/* ---- Keyrings ---- */

#define BASE64_OF_16_BYTES "MDEyMzQ1Njc4OWFiY2RlZg=="
#define BASE64_OF_32_BYTES "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

static size_t count_keys_in_file(struct str file)
{
    struct err err;
    struct gossip_keyring *keyring = gossip_keyring_parse(file, &err);
    assert_non_null(keyring);
    const size_t count = keyring->count;
    gossip_keyring_free(keyring);
    return count;
}

static void expect_key_file_error(struct str file, const char *error)
{
    struct err err;
    assert_null(gossip_keyring_parse(file, &err));
    assert_string_equal(err.text, error);
}

static void key_file_may_have_comments_blank_lines_and_crlf(void **state)
{
    (void)state;
    const struct str file = STR("# keys\n\n" BASE64_OF_16_BYTES "\r\n" BASE64_OF_32_BYTES "\n");

    assert_int_equal(count_keys_in_file(file), 2);
}

static void invalid_key_file_is_rejected_with_its_line_number(void **state)
{
    (void)state;
    expect_key_file_error(STR(""), "no keys");
    expect_key_file_error(STR("# only a comment\n"), "no keys");
    expect_key_file_error(STR("MDEy\n"), "line 1: key size must be 16, 24 or 32 bytes");
    expect_key_file_error(STR(BASE64_OF_16_BYTES "\n!!\n"), "line 2: not a key in base64");
    expect_key_file_error(STR(BASE64_OF_16_BYTES "\n\n" BASE64_OF_16_BYTES "\n"),
                          "line 3: duplicate key");
}

/* Both lines are valid base64. The errors show that only the shorter one was decoded. */
static void key_line_over_64_characters_is_not_decoded(void **state)
{
    (void)state;
    expect_key_file_error(filler(64), "line 1: key size must be 16, 24 or 32 bytes");
    expect_key_file_error(filler(68), "line 1: not a key in base64");
}

static void key_file_holds_at_most_64_keys(void **state)
{
    (void)state;
    struct buf file = { 0 };
    for (unsigned i = 0; i < 64; i++)
        buf_printf(&file, "%032u\n", i); /* In base64, 32 digits are 24 bytes. */
    assert_int_equal(count_keys_in_file(buf_view(&file)), 64);

    buf_c(&file, "# one more\n" BASE64_OF_16_BYTES "\n");
    expect_key_file_error(temporary(&file), "line 66: too many keys");
}

static void raw_key_of_another_size_is_rejected(void **state)
{
    (void)state;
    const struct str keys[] = { filler(16), filler(17), filler(32) };
    struct err err;

    assert_null(gossip_keyring_of(keys, ARRAY_LEN(keys), &err));
    assert_string_equal(err.text, "key size must be 16, 24 or 32 bytes, not 17");
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, NULL, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_several_messages_are_joined_into_a_compound),
        TEST(compound_yields_its_parts_in_order),
        TEST(truncated_compound_yields_only_its_complete_parts),
        TEST(compound_without_parts_is_valid),
        TEST(empty_messages_are_dropped_at_every_layer),
        TEST(message_nested_too_deeply_is_dropped),
        TEST(decompression_bomb_is_dropped),
        TEST(all_parts_together_decompress_to_at_most_64_kib),
        TEST(unknown_compression_is_rejected),
        TEST(packet_is_compressed_from_100_bytes_if_that_shortens_it),
        TEST(streams_are_compressed_up_to_256_kib),
        TEST(crc_detects_a_flipped_bit),
        TEST(nested_or_truncated_crc_is_passed_on_as_unknown_message),
        TEST(label_must_match_on_both_sides),
        TEST(label_that_is_truncated_empty_or_alone_is_rejected),
        TEST(first_key_encrypts_and_any_key_decrypts),
        TEST(encryption_adds_29_bytes_and_detects_truncation),
        TEST(encryption_version_0_has_1_to_16_bytes_of_padding),
        TEST(key_file_may_have_comments_blank_lines_and_crlf),
        TEST(invalid_key_file_is_rejected_with_its_line_number),
        TEST(key_line_over_64_characters_is_not_decoded),
        TEST(key_file_holds_at_most_64_keys),
        TEST(raw_key_of_another_size_is_rejected),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
