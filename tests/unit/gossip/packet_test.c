/* Tests the packet layers: compound messages, compression, CRC, label and encryption. */
#include "unit/gossip/one_node.h"

#include "base/crypto/aead.h"
#include "base/wire/crc.h"
#include "base/wire/lzw.h"

static struct packet_scratch scratch;
static const struct seal plain_seal = { .label = { "", 0 } };

struct seen {
    size_t count, bytes;
    uint8_t types[1024];
    bool bad;
};

static void visit(void *arg, uint8_t type, struct str body)
{
    struct seen *s = arg;
    if (s->count < ARRAY_LEN(s->types))
        s->types[s->count] = type;
    s->count++;
    s->bytes += body.n;
}

static struct seen walk_all(struct str plain)
{
    struct seen s = { 0 };
    struct packet_walk w = { .scratch = &scratch, .visit = visit, .arg = &s };
    packet_walk(&w, plain);
    s.bad = w.bad;
    assert_true(w.inflated_bytes <= GOSSIP_INFLATED_MAX);
    return s;
}

static void put_compress(struct buf *out, struct str plain)
{
    struct buf packed = { 0 };
    lzw_encode(plain, &packed);
    msg_compress_encode(out, buf_view(&packed));
    buf_deinit(&packed);
}

static void compound_yields_parts_in_order(void **state)
{
    (void)state;
    struct packet_parts p = { 0 };
    struct buf b = { 0 };
    packet_parts_add(&p, MSG_USER, STR("one"));

    /* A single message is sent without a compound. */
    assert_true(str_eq(packet_parts_join(&p, &b), STR("\x08one")));
    packet_parts_add(&p, PART_HAS_TYPE, STR("\x0b\x80"));
    struct str joined = packet_parts_join(&p, &b);
    assert_true(str_eq(joined, str_of("\x07\x02\x00\x04\x00\x02\x08one\x0b\x80", 12)));
    struct seen s = walk_all(joined);
    assert_int_equal(s.count, 2);
    assert_int_equal(s.types[0], MSG_USER);
    assert_int_equal(s.types[1], MSG_NACK);
    assert_false(s.bad);
    packet_parts_deinit(&p);
    buf_deinit(&b);
}

static void truncated_compound_yields_complete_parts(void **state)
{
    (void)state;
    struct seen s = walk_all(str_of("\x07\x02\x00\x04\x00\x09\x08one\x0b\x80", 12));
    assert_int_equal(s.count, 1);
    assert_true(s.bad);
    s = walk_all(str_of("\x07\x05\x00", 3));
    assert_int_equal(s.count, 0);
    assert_true(s.bad);
    s = walk_all(str_of("\x07", 1));
    assert_true(s.bad);
    s = walk_all(str_of("\x07\x00trailing", 10));
    assert_int_equal(s.count, 0);
}

static void empty_messages_are_dropped(void **state)
{
    (void)state;
    struct seen s =
        walk_all(str_of("\x07\x02\x00\x00\x00\x02\x0b\x80", 8)); /* an empty part, then a nack */
    assert_int_equal(s.count, 1);
    assert_true(s.bad);
    struct buf b = { 0 };
    put_compress(&b, STR_EMPTY);
    s = walk_all(buf_view(&b));
    assert_int_equal(s.count, 0);
    assert_true(s.bad);
    struct str plain;
    assert_int_equal(packet_open(&plain_seal, &scratch, str_of("\x0c\x00\x00\x00\x00", 5), &plain),
                     UNSEAL_BAD);
    assert_int_equal(packet_open(&plain_seal, &scratch, STR_EMPTY, &plain), UNSEAL_BAD);
    buf_deinit(&b);
}

static void nesting_is_bounded(void **state)
{
    (void)state;
    struct buf b = { 0 }, next = { 0 };
    buf_append(&b, "\x0b\x80", 2);
    for (unsigned depth = 0; depth < 2 * GOSSIP_NEST_MAX; depth++) {
        struct seen s = walk_all(buf_view(&b));
        assert_int_equal(s.count, depth < GOSSIP_NEST_MAX ? 1 : 0);
        buf_reset(&next);
        if (depth % 2) {
            put_compress(&next, buf_view(&b));
        } else {
            buf_append(&next, "\x07\x01", 2);
            buf_be16(&next, (uint16_t)b.n);
            buf_str(&next, buf_view(&b));
        }
        buf_reset(&b);
        buf_str(&b, buf_view(&next));
    }
    buf_deinit(&b);
    buf_deinit(&next);
}

static void decompression_bomb_stops_at_limit(void **state)
{
    (void)state;
    struct buf big = { 0 }, bomb = { 0 }, compound = { 0 };
    buf_byte(&big, MSG_USER);
    buf_fill(&big, 'x', 1 << 20);
    put_compress(&bomb, buf_view(&big));
    assert_true(bomb.n < 4000);
    struct seen s = walk_all(buf_view(&bomb));
    assert_int_equal(s.count, 0);
    assert_true(s.bad);

    /* The limit also applies to the total of many small messages. */
    buf_truncate(&big, 20000);
    buf_reset(&bomb);
    put_compress(&bomb, buf_view(&big));
    size_t n = 60;
    buf_byte(&compound, MSG_COMPOUND);
    buf_byte(&compound, (char)n);
    for (size_t i = 0; i < n; i++)
        buf_be16(&compound, (uint16_t)bomb.n);
    for (size_t i = 0; i < n; i++)
        buf_str(&compound, buf_view(&bomb));
    s = walk_all(buf_view(&compound));
    assert_int_equal(s.count, 3);
    assert_true(s.bad);
    buf_deinit(&big);
    buf_deinit(&bomb);
    buf_deinit(&compound);
}

static void crc_must_be_outermost_and_match(void **state)
{
    (void)state;
    struct buf b = { 0 };
    struct str plain;
    packet_seal(&plain_seal, &scratch, &b, STR("\x0b\x80"), true);
    assert_int_equal(b.p[0], MSG_HAS_CRC);
    assert_int_equal(packet_open(&plain_seal, &scratch, buf_view(&b), &plain), UNSEAL_OK);
    assert_true(str_eq(plain, STR("\x0b\x80")));
    b.p[b.n - 1] ^= 1;
    assert_int_equal(packet_open(&plain_seal, &scratch, buf_view(&b), &plain), UNSEAL_BAD);
    b.p[b.n - 1] ^= 1;
    struct buf compound = { 0 };
    buf_append(&compound, "\x07\x01", 2);
    buf_be16(&compound, (uint16_t)b.n);
    buf_str(&compound, buf_view(&b));
    struct seen s = walk_all(buf_view(&compound));
    assert_int_equal(s.types[0], MSG_HAS_CRC); /* An inner CRC is passed on as an unknown type. */
    buf_deinit(&b);
    buf_deinit(&compound);
}

static void compression_is_used_only_where_it_is_shorter(void **state)
{
    (void)state;
    struct buf b = { 0 }, text = { 0 };
    packet_seal(&plain_seal, &scratch, &b, STR("\x0b\x80"), false);
    assert_true(str_eq(buf_view(&b), STR("\x0b\x80")));
    buf_byte(&text, MSG_USER);
    buf_fill(&text, 'y', 500);
    buf_reset(&b);
    packet_seal(&plain_seal, &scratch, &b, buf_view(&text), false);
    assert_int_equal(b.p[0], MSG_COMPRESS);
    assert_true(b.n < 200);
    buf_deinit(&b);
    buf_deinit(&text);
}

static void label_must_match_and_be_complete(void **state)
{
    (void)state;
    struct seal prod = { .label = STR("prod") };
    struct buf b = { 0 };
    struct str plain;
    packet_seal(&prod, &scratch, &b, STR("\x0b\x80"), false);
    assert_true(str_eq(buf_view(&b), str_of("\xf4\x04prod\x0b\x80", 8)));
    assert_int_equal(packet_open(&prod, &scratch, buf_view(&b), &plain), UNSEAL_OK);
    assert_int_equal(packet_open(&plain_seal, &scratch, buf_view(&b), &plain), UNSEAL_LABEL);
    assert_int_equal(packet_open(&prod, &scratch, STR("\x0b\x80"), &plain), UNSEAL_LABEL);
    assert_int_equal(packet_open(&prod, &scratch, STR("\xf4\x04pro"), &plain), UNSEAL_LABEL);
    assert_int_equal(packet_open(&plain_seal, &scratch, str_of("\xf4\x00\x0b\x80", 4), &plain),
                     UNSEAL_LABEL);
    assert_int_equal(packet_open(&plain_seal, &scratch, STR("\xf4"), &plain), UNSEAL_LABEL);
    buf_deinit(&b);
}

static void nonce_of_sevens(void *arg, uint8_t nonce[12])
{
    (void)arg;
    memset(nonce, 7, 12);
}

static void encrypted_packets_open_with_any_key_of_the_ring(void **state)
{
    (void)state;
    struct err err;
    struct str old_keys[] = { STR("0123456789abcdef") },
               both[] = { STR("0123456789abcdef0123456789abcdef"), STR("0123456789abcdef") };
    struct seal old = { .label = STR("l"),
                        .keyring = gossip_keyring_of(old_keys, 1, &err),
                        .nonce = nonce_of_sevens };
    struct seal next = { .label = STR("l"),
                         .keyring = gossip_keyring_of(both, 2, &err),
                         .nonce = nonce_of_sevens };
    struct buf b = { 0 };
    struct str plain;
    assert_int_equal(packet_seal_overhead(&old), 29 + 3);
    packet_seal(&old, &scratch, &b, STR("\x0b\x80"), true);
    assert_int_equal(b.n, 2 + 5 + packet_seal_overhead(&old));
    assert_int_equal(packet_open(&next, &scratch, buf_view(&b), &plain), UNSEAL_OK);
    assert_true(str_eq(plain, STR("\x0b\x80")));
    buf_reset(&b);
    packet_seal(&next, &scratch, &b, STR("\x0b\x80"), true);
    assert_int_equal(packet_open(&old, &scratch, buf_view(&b), &plain), UNSEAL_CRYPT);

    /* Empty and truncated ciphertexts are rejected. */
    for (size_t n = 3; n < b.n; n++)
        assert_int_equal(packet_open(&next, &scratch, str_of(b.p, n), &plain), UNSEAL_CRYPT);
    gossip_keyring_free(old.keyring);
    gossip_keyring_free(next.keyring);
    buf_deinit(&b);
}

static void version_zero_with_bad_padding_is_rejected(void **state)
{
    (void)state;
    struct err err;
    struct str key = STR("0123456789abcdef");
    struct gossip_keyring *ring = gossip_keyring_of(&key, 1, &err);
    uint8_t nonce[12] = { 1 };
    struct buf unit = { 0 }, out = { 0 };
    static const char *const tails[] = { "\x00", "\x11", "\x20" };
    for (size_t i = 0; i < ARRAY_LEN(tails); i++) {
        struct buf padded = { 0 };
        buf_c(&padded, "0123456789abcde");
        buf_append(&padded, tails[i], 1);
        buf_reset(&unit);
        packet_encrypt(&unit, ring, nonce, buf_view(&padded), STR_EMPTY);
        unit.p[0] = 0; /* Version 0 implies padding. */
        buf_reset(&out);
        assert_false(packet_decrypt(&out, ring, buf_view(&unit), STR_EMPTY));
        assert_int_equal(out.n, 0);
        buf_deinit(&padded);
    }
    gossip_keyring_free(ring);
    buf_deinit(&unit);
    buf_deinit(&out);
}

static void key_files_are_checked_line_by_line(void **state)
{
    (void)state;
    struct err err;
    struct gossip_keyring *k = gossip_keyring_parse(
        STR("# keys\n\nMDEyMzQ1Njc4OWFiY2RlZg==\r\nMDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"),
        &err);
    assert_non_null(k);
    assert_int_equal(k->count, 2);
    gossip_keyring_free(k);
    static const struct {
        const char *file, *emit;
    } bad[] = {
        { "", "no keys" },
        { "# only\n", "no keys" },
        { "MDEy\n", "line 1: key size must be 16, 24 or 32 bytes" },
        { "MDEyMzQ1Njc4OWFiY2RlZg==\n!!\n", "line 2: not a key in base64" },
        { "MDEyMzQ1Njc4OWFiY2RlZg==\n\nMDEyMzQ1Njc4OWFiY2RlZg==\n", "line 3: duplicate key" },
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        assert_null(gossip_keyring_parse(str_c(bad[i].file), &err));
        assert_string_equal(err.text, bad[i].emit);
    }
}

static void version_zero_is_padded_by_one_to_sixteen_bytes(void **state)
{
    (void)state;
    static const struct {
        struct str sealed;
        char version;
        int left; /* -1 means rejected. */
    } cases[] = {
        { STR_INIT(""), 1, 0 },
        { STR_INIT(""), 0, -1 },
        { STR_INIT("\1"), 0, 0 },
        { STR_INIT("\2"), 0, -1 },
        { STR_INIT("xy\2"), 0, 1 },
        { STR_INIT("xy\1"), 2, -1 },
        { STR_INIT("0123456789abcdefg\x11"), 0, -1 },
        { STR_INIT("0123456789abcdefg\x10"), 0, 2 },
    };
    struct err err;
    struct gossip_keyring *ring = gossip_keyring_of(&STR("0123456789abcdef"), 1, &err);
    const uint8_t nonce[12] = { 1 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf unit = { 0 }, out = { 0 };
        packet_encrypt(&unit, ring, nonce, cases[i].sealed, STR_EMPTY);
        unit.p[0] = cases[i].version;
        buf_c(&out, "\1\1"); /* Existing content of the buffer must be preserved. */
        assert_int_equal(packet_decrypt(&out, ring, buf_view(&unit), STR_EMPTY),
                         cases[i].left >= 0);
        assert_int_equal(out.n, 2 + (cases[i].left > 0 ? cases[i].left : 0));
        buf_deinit(&unit);
        buf_deinit(&out);
    }
    gossip_keyring_free(ring);
}

static void compound_missing_one_byte_is_malformed(void **state)
{
    (void)state;
    struct packet_parts p = { 0 };
    struct buf b = { 0 };
    packet_parts_add(&p, MSG_PING, STR_EMPTY);
    packet_parts_add(&p, MSG_USER, STR("x"));
    const struct str whole = packet_parts_join(&p, &b);
    assert_true(str_eq(whole, STR("\7\2\0\1\0\2\0\x08x")));
    for (size_t n = 1; n <= whole.n; n++) {
        char *exact = mem_dup(whole.p, n);
        const struct seen s = walk_all(str_of(exact, n));
        assert_true(s.bad == (n < whole.n) && s.count == (size_t)(n >= 7) + (n == whole.n));
        mem_free(exact);
    }
    assert_false(walk_all(STR("\7\0")).bad);
    packet_parts_deinit(&p);
    buf_deinit(&b);
}

static void label_without_payload_is_rejected(void **state)
{
    (void)state;
    const struct seal s = { .label = STR("l") };
    struct str plain;
    assert_int_equal(packet_open(&s, &scratch, STR("\xf4\1l"), &plain), UNSEAL_BAD);
    assert_int_equal(packet_open(&s, &scratch, STR("\xf4\2l"), &plain), UNSEAL_LABEL);
    assert_int_equal(packet_open(&s, &scratch, STR("\xf4\1l\x0c"), &plain),
                     UNSEAL_OK); /* too short for a checksum */
    assert_true(str_eq(plain, STR("\x0c")));
}

static void unknown_compression_is_rejected(void **state)
{
    (void)state;
    struct buf b = { 0 };
    put_compress(&b, STR("\x0b\x80"));
    assert_false(walk_all(buf_view(&b)).bad);
    b.p[str_find(buf_view(&b), STR("Algo")) + strlen("Algo")] = 1;
    const struct seen s = walk_all(buf_view(&b));
    assert_true(s.bad && s.count == 0);
    assert_true(walk_all(STR("\x09\xc1")).bad);
    buf_deinit(&b);
}

static void streams_are_compressed_up_to_256_kib(void **state)
{
    (void)state;
    struct buf plain = { 0 }, wire = { 0 };
    buf_fill(&plain, MSG_USER, GOSSIP_COMPRESS_MAX);
    packet_seal_stream(&plain_seal, &scratch, &wire, buf_view(&plain), true);
    assert_int_equal(wire.p[0], MSG_COMPRESS);
    buf_reset(&wire);
    buf_byte(&plain, 0);
    packet_seal_stream(&plain_seal, &scratch, &wire, buf_view(&plain), true);
    assert_true(str_eq(buf_view(&wire), buf_view(&plain)));
    buf_deinit(&plain);
    buf_deinit(&wire);
}

int main(void)
{
    crypto_init();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(compound_yields_parts_in_order),
        cmocka_unit_test(truncated_compound_yields_complete_parts),
        cmocka_unit_test(empty_messages_are_dropped),
        cmocka_unit_test(nesting_is_bounded),
        cmocka_unit_test(decompression_bomb_stops_at_limit),
        cmocka_unit_test(crc_must_be_outermost_and_match),
        cmocka_unit_test(compression_is_used_only_where_it_is_shorter),
        cmocka_unit_test(label_must_match_and_be_complete),
        cmocka_unit_test(encrypted_packets_open_with_any_key_of_the_ring),
        cmocka_unit_test(version_zero_with_bad_padding_is_rejected),
        cmocka_unit_test(key_files_are_checked_line_by_line),
        cmocka_unit_test(version_zero_is_padded_by_one_to_sixteen_bytes),
        cmocka_unit_test(compound_missing_one_byte_is_malformed),
        cmocka_unit_test(label_without_payload_is_rejected),
        cmocka_unit_test(unknown_compression_is_rejected),
        cmocka_unit_test(streams_are_compressed_up_to_256_kib),
    };
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    packet_scratch_deinit(&scratch);
    return failed;
}
