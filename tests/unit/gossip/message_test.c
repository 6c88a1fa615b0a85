/* Tests the encoding and decoding of memberlist messages, Parts, full states and addresses. The
 * bytes follow the MessagePack and protobuf specifications. */
#include "unit/gossip/wire.h"

/* Further MessagePack formats. The arguments are big-endian bytes. */
#define INT_8(bytes)          "\xd0" bytes
#define INT_16(bytes)         "\xd1" bytes
#define INT_32(bytes)         "\xd2" bytes
#define INT_64(bytes)         "\xd3" bytes
#define FLOAT_64(bytes)       "\xcb" bytes
#define BIN_8(length, bytes)  "\xc4" length bytes
#define BIN_16(length, bytes) "\xc5" length bytes
#define STR_8(length, text)   "\xd9" length text
#define STR_16(length, text)  "\xda" length text
#define ARRAY_OF_3            "\x93"
#define ARRAY_16(count)       "\xdc" count
#define MAP_16(count)         "\xde" count
#define MAP_32(count)         "\xdf" count
#define BOOL_FALSE            "\xc2"
#define BOOL_TRUE             "\xc3"

/* ---- MessagePack ---- */

/* "Payload" sorts before "SeqNo". The second case also has a nil payload and a 16-bit number. */
static void keys_are_written_in_byte_order(void **state)
{
    (void)state;
    assert_bytes_equal(ack_message(.seq = 1),
                       STR(TYPE_ACK MAP_OF_2 KEY_PAYLOAD FIXSTR(0, "") KEY_SEQ_NO "\1"));
    assert_bytes_equal(ack_message(.seq = 0x012c, .payload_nil = true),
                       STR(TYPE_ACK MAP_OF_2 KEY_PAYLOAD NIL KEY_SEQ_NO UINT_16("\x01\x2c")));
}

/* memberlist writes the older MessagePack format, which has no str 8. */
static void string_over_31_bytes_is_written_as_str_16(void **state)
{
    (void)state;
    const struct str text = filler(0x28);
    const struct str header = STR(TYPE_ERROR MAP_OF_1 KEY_ERROR STR_16("\x00\x28", ""));

    assert_bytes_equal(error_message(text), concat(header, text));
}

/* The ping has no source address, port or name, so its map has only the other two keys. */
static void empty_source_fields_are_omitted(void **state)
{
    (void)state;
    assert_bytes_equal(ping_message(.node = STR("a"), .seq = 1),
                       STR(TYPE_PING MAP_OF_2 FIXSTR(4, "Node") FIXSTR(1, "a") KEY_SEQ_NO "\1"));
}

/* Alertmanager 0.28 and later write numbers from 128 on in the signed formats. */
static void signed_integer_formats_are_read(void **state)
{
    (void)state;
    struct buf input = { 0 };
    buf_str(&input, STR(MAP_OF_3));
    buf_str(&input, STR(FIXSTR(4, "Join") BOOL_TRUE));
    buf_str(&input, STR(KEY_NODES INT_16("\x01\x2c")));
    buf_str(&input, STR(KEY_USER_STATE_LEN INT_32("\x00\x01\x00\x00")));

    struct msg_push_pull header;
    size_t used;
    assert_int_equal(msg_push_pull_decode(buf_view(&input), &header, &used), MSG_OK);

    assert_true(header.join);
    assert_int_equal(header.nodes, 0x012c);
    assert_int_equal(header.user_state_bytes, 0x10000);
    assert_int_equal(used, input.n);
    buf_deinit(&input);
}

/* Each value uses a longer MessagePack format than it needs, and Join is the integer 1 instead of
 * true. */
static void wide_formats_and_numeric_booleans_are_read(void **state)
{
    (void)state;
    struct buf input = { 0 };
    buf_str(&input, STR(MAP_16("\0\3")));
    buf_str(&input, STR(STR_8("\5", "Nodes") INT_64("\0\0\0\0\0\0\0\5")));
    buf_str(&input, STR(KEY_USER_STATE_LEN UINT_64("\0\0\0\0\0\0\0\7")));
    buf_str(&input, STR(FIXSTR(4, "Join") "\1"));

    struct msg_push_pull header;
    size_t used;
    assert_int_equal(msg_push_pull_decode(temporary(&input), &header, &used), MSG_OK);

    assert_int_equal(header.nodes, 5);
    assert_int_equal(header.user_state_bytes, 7);
    assert_true(header.join);
}

/* The strings of this alive message use the formats bin 8, bin 16, nil and str 8. The decoder must
 * skip "Unknown", with its nested containers, and "Other". A nil string gets a valid pointer. */
static void all_string_formats_are_read_and_unknown_keys_skipped(void **state)
{
    (void)state;
    struct buf input = { 0 };
    msgpack_write_map(&input, 8);
    buf_str(&input, STR(FIXSTR(4, "Node") BIN_8("\1", "a")));
    buf_str(&input, STR(FIXSTR(4, "Addr") BIN_16("\0\4", "\1\2\3\4")));
    buf_str(&input, STR(FIXSTR(7, "Unknown") MAP_OF_2 "\1" ARRAY_OF_3 "\1\2" NIL
                                                      "\2" FLOAT_64("\0\0\0\0\0\0\0\0")));
    buf_str(&input, STR(FIXSTR(b, "Incarnation") INT_8("\5")));
    buf_str(&input, STR(FIXSTR(4, "Meta") NIL));
    buf_str(&input, STR(FIXSTR(4, "Port") UINT_16("\x23\x86")));
    buf_str(&input, STR(FIXSTR(3, "Vsn") STR_8("\6", "\1\5\2\0\0\0")));
    buf_str(&input, STR(FIXSTR(5, "Other") BOOL_FALSE));

    struct msg_alive alive;
    assert_true(msg_alive_decode(temporary(&input), &alive));

    assert_text_equal(alive.node, "a");
    assert_text_equal(alive.addr, "\1\2\3\4");
    assert_int_equal(alive.incarnation, 5);
    assert_true(alive.meta_nil);
    assert_non_null(alive.meta.p);
    assert_int_equal(alive.port, 0x2386);
    assert_int_equal(alive.vsn.n, 6);
}

/* SeqNo is an unsigned 32-bit field, and gets -1 and 2^32. Port has 16 bits, and gets 2^16. */
static void number_outside_the_range_of_its_field_is_an_error(void **state)
{
    (void)state;
    struct msg_ack ack;
    assert_false(msg_ack_decode(STR(MAP_OF_1 KEY_SEQ_NO MINUS_ONE), &ack));
    assert_false(msg_ack_decode(STR(MAP_OF_1 KEY_SEQ_NO UINT_64("\0\0\0\1\0\0\0\0")), &ack));

    struct msg_alive alive;
    assert_false(msg_alive_decode(STR(MAP_OF_1 FIXSTR(4, "Port") UINT_32("\0\1\0\0")), &alive));
}

/* The fields start as 1, to show that the decoders clear them. */
static void missing_fields_of_packet_messages_are_zero(void **state)
{
    (void)state;
    struct msg_ack ack = { .seq = 1 };
    struct msg_nack nack = { .seq = 1 };
    struct msg_ping ping = { .seq = 1 };
    struct msg_indirect_ping indirect = { .seq = 1 };
    struct msg_failure failure = { .incarnation = 1 };
    struct msg_alive alive = { .incarnation = 1 };

    assert_true(msg_ack_decode(STR(EMPTY_MAP), &ack));
    assert_true(msg_nack_decode(STR(EMPTY_MAP), &nack));
    assert_true(msg_ping_decode(STR(EMPTY_MAP), &ping));
    assert_true(msg_indirect_ping_decode(STR(EMPTY_MAP), &indirect));
    assert_true(msg_failure_decode(STR(EMPTY_MAP), &failure));
    assert_true(msg_alive_decode(STR(EMPTY_MAP), &alive));

    assert_int_equal(ack.seq, 0);
    assert_int_equal(nack.seq, 0);
    assert_int_equal(ping.seq, 0);
    assert_int_equal(indirect.seq, 0);
    assert_int_equal(failure.incarnation, 0);
    assert_int_equal(alive.incarnation, 0);
}

static void indirect_ping_is_decoded_with_all_its_fields(void **state)
{
    (void)state;
    const struct str message =
        indirect_ping_message(.seq = 7, .nack = true, .node = STR("target"),
                              .target = ip_of(host(2)), .port = 1, .source_node = STR("source"),
                              .source_addr = ip_of(host(3)), .source_port = 2);

    struct msg_indirect_ping decoded;
    assert_true(msg_indirect_ping_decode(body_of(message), &decoded));

    assert_bytes_equal(encode_indirect_ping(decoded), message);
}

static enum msg_result decode_node(struct str input)
{
    struct msg_node node;
    size_t used;
    return msg_node_decode(input, &node, &used);
}

/* Checks that each prefix of an entry is incomplete, and that decoding stops at its end. */
static struct msg_node expect_exact_entry(struct str entry)
{
    for (size_t length = 0; length < entry.n; length++)
        assert_int_equal(decode_node(str_sub(entry, 0, length)), MSG_SHORT);
    assert_int_equal(decode_node(entry), MSG_OK);

    struct msg_node node;
    size_t used;
    assert_int_equal(msg_node_decode(concat(entry, STR(INVALID_MSGPACK)), &node, &used), MSG_OK);
    assert_int_equal(used, entry.n);
    return node;
}

/* expect_exact_entry() checks that every shorter prefix is reported as incomplete. */
static void node_entry_is_decoded_only_when_complete(void **state)
{
    (void)state;
    const struct node_report sent = {
        .name = "a", .addr = host(1), .incarnation = 200, .state = GOSSIP_GONE
    };

    const struct msg_node decoded = expect_exact_entry(node_list_entry(sent));

    assert_int_equal(decoded.state, GOSSIP_GONE);
    assert_int_equal(decoded.incarnation, 200);
}

static void node_entry_that_is_no_map_is_invalid(void **state)
{
    (void)state;
    assert_int_equal(decode_node(STR(INVALID_MSGPACK)), MSG_BAD);
    assert_int_equal(decode_node(STR(FIXSTR(1, "x"))), MSG_BAD);
}

static struct str map_with_unknown_key(struct str value)
{
    return concat(STR(MAP_OF_1 FIXSTR(7, "Unknown")), value);
}

/* Each filler byte is a small integer. The map, its key and the array are three further values. */
static void map_with_more_than_4096_values_is_invalid(void **state)
{
    (void)state;
    const struct str array_of_4093 = concat(STR(ARRAY_16("\x0f\xfd")), filler(4093));
    const struct str array_of_4094 = concat(STR(ARRAY_16("\x0f\xfe")), filler(4094));

    assert_int_equal(decode_node(map_with_unknown_key(array_of_4093)), MSG_OK);
    assert_int_equal(decode_node(map_with_unknown_key(array_of_4094)), MSG_BAD);

    /* These maps announce 4095 and 2^32 - 1 pairs, each of which is two values. */
    assert_int_equal(decode_node(concat(STR(MAP_16("\x0f\xff")), filler(9000))), MSG_BAD);
    assert_int_equal(decode_node(STR(MAP_32("\xff\xff\xff\xff"))), MSG_BAD);
}

static void unknown_value_of_any_format_is_skipped_exactly(void **state)
{
    (void)state;
    /* The formats of the MessagePack specification. In a container, each content byte is one small
     * integer. */
    const struct {
        struct str header;
        size_t content_bytes;
    } values[] = {
        { .header = STR("\x00"), .content_bytes = 0 },               /* positive fixint */
        { .header = STR("\x7f"), .content_bytes = 0 },               /* positive fixint */
        { .header = STR("\xe0"), .content_bytes = 0 },               /* negative fixint */
        { .header = STR("\xff"), .content_bytes = 0 },               /* negative fixint */
        { .header = STR("\xc0"), .content_bytes = 0 },               /* nil */
        { .header = STR("\xc2"), .content_bytes = 0 },               /* false */
        { .header = STR("\xc3"), .content_bytes = 0 },               /* true */
        { .header = STR("\x80"), .content_bytes = 0 },               /* fixmap */
        { .header = STR("\x8f"), .content_bytes = 30 },              /* fixmap */
        { .header = STR("\x90"), .content_bytes = 0 },               /* fixarray */
        { .header = STR("\x9f"), .content_bytes = 15 },              /* fixarray */
        { .header = STR("\xa0"), .content_bytes = 0 },               /* fixstr */
        { .header = STR("\xbf"), .content_bytes = 31 },              /* fixstr */
        { .header = STR("\xc4\x03"), .content_bytes = 3 },           /* bin 8 */
        { .header = STR("\xc5\x01\x02"), .content_bytes = 258 },     /* bin 16 */
        { .header = STR("\xc6\0\0\x01\x02"), .content_bytes = 258 }, /* bin 32 */
        { .header = STR("\xd9\x83"), .content_bytes = 131 },         /* str 8 */
        { .header = STR("\xda\x01\x02"), .content_bytes = 258 },     /* str 16 */
        { .header = STR("\xdb\0\0\x01\x02"), .content_bytes = 258 }, /* str 32 */
        { .header = STR("\xca"), .content_bytes = 4 },               /* float 32 */
        { .header = STR("\xcb"), .content_bytes = 8 },               /* float 64 */
        { .header = STR("\xcc"), .content_bytes = 1 },               /* uint 8 */
        { .header = STR("\xcd"), .content_bytes = 2 },               /* uint 16 */
        { .header = STR("\xce"), .content_bytes = 4 },               /* uint 32 */
        { .header = STR("\xcf"), .content_bytes = 8 },               /* uint 64 */
        { .header = STR("\xd0"), .content_bytes = 1 },               /* int 8 */
        { .header = STR("\xd1"), .content_bytes = 2 },               /* int 16 */
        { .header = STR("\xd2"), .content_bytes = 4 },               /* int 32 */
        { .header = STR("\xd3"), .content_bytes = 8 },               /* int 64 */
        { .header = STR("\xd4"), .content_bytes = 2 },               /* fixext 1 */
        { .header = STR("\xd5"), .content_bytes = 3 },               /* fixext 2 */
        { .header = STR("\xd6"), .content_bytes = 5 },               /* fixext 4 */
        { .header = STR("\xd7"), .content_bytes = 9 },               /* fixext 8 */
        { .header = STR("\xd8"), .content_bytes = 17 },              /* fixext 16 */
        { .header = STR("\xdc\0\x03"), .content_bytes = 3 },         /* array 16 */
        { .header = STR("\xdd\0\0\0\x03"), .content_bytes = 3 },     /* array 32 */
        { .header = STR("\xde\0\x03"), .content_bytes = 6 },         /* map 16 */
        { .header = STR("\xdf\0\0\0\x03"), .content_bytes = 6 },     /* map 32 */
    };
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        const struct str value = concat(values[i].header, filler(values[i].content_bytes));
        expect_exact_entry(map_with_unknown_key(value));
    }
}

static void formats_that_memberlist_never_sends_are_invalid(void **state)
{
    (void)state;
    assert_int_equal(decode_node(map_with_unknown_key(STR(INVALID_MSGPACK))), MSG_BAD);
    assert_int_equal(decode_node(map_with_unknown_key(STR("\xc7"))), MSG_BAD); /* ext 8 */
    assert_int_equal(decode_node(map_with_unknown_key(STR("\xc8"))), MSG_BAD); /* ext 16 */
    assert_int_equal(decode_node(map_with_unknown_key(STR("\xc9"))), MSG_BAD); /* ext 32 */
}

/* ---- The protobuf messages Part { 1: key, 2: data } and FullState { 1: repeated Part } ---- */

/* A Part is the protobuf message { 1: key, 2: data }, and a full state wraps each Part in field 1.
 * The byte after each tag is a length. */
static void empty_fields_of_a_part_are_omitted(void **state)
{
    (void)state;
    assert_text_equal(encoded_part("", STR("x")), FIELD_2_BYTES "\1x");
    assert_text_equal(encoded_part("sil", STR_EMPTY), FIELD_1_BYTES "\3sil");
    assert_text_equal(full_state("sil", STR_EMPTY), FIELD_1_BYTES "\5" FIELD_1_BYTES "\3sil");
}

static void part_with_unknown_field_is_decoded(void **state)
{
    (void)state;
    const struct str part =
        STR(FIELD_1_BYTES "\3key" FIELD_3_BYTES "\7unknown" FIELD_2_BYTES "\4data");

    struct str key, data;
    assert_true(gossip_part_decode(part, &key, &data));

    assert_text_equal(key, "key");
    assert_text_equal(data, "data");
}

static void part_with_truncated_or_numeric_key_is_invalid(void **state)
{
    (void)state;
    struct str key, data;
    assert_false(gossip_part_decode(STR(FIELD_1_BYTES "\5"), &key, &data));
    assert_false(gossip_part_decode(STR(FIELD_1_VARINT "\5"), &key, &data));
}

/* Decodes a FullState and describes it as "[key=data]" for each Part, and "error" if it is
 * invalid. */
static const char *describe_full_state(struct str rest)
{
    struct buf text = { 0 };
    struct str key = STR("stale"), data = STR("stale");
    bool invalid = false;
    while (gossip_full_state_next(&rest, &key, &data, &invalid))
        buf_printf(&text, "[%.*s=%.*s]", STR_ARG(key), STR_ARG(data));
    if (invalid)
        buf_c(&text, "error");
    assert_int_equal(rest.n, 0);
    return temporary(&text).p;
}

/* Only protobuf field 1 of a full state holds Parts, which are printed as [key=data]. The fields 2
 * and 3 are unknown. */
static void full_state_yields_its_parts_and_skips_unknown_fields(void **state)
{
    (void)state;
    struct buf input = { 0 };
    buf_str(&input, STR(FIELD_2_VARINT "\1"));
    gossip_full_state_add(&input, STR_EMPTY, STR_EMPTY);
    buf_str(&input, STR(FIELD_2_BYTES "\7unknown"));
    gossip_full_state_add(&input, STR("nfl"), STR("data"));
    gossip_full_state_add(&input, STR("sil"), STR_EMPTY);
    buf_str(&input, STR(FIELD_3_VARINT "\1"));

    assert_string_equal(describe_full_state(temporary(&input)), "[=][nfl=data][sil=]");
}

static void full_state_stops_at_the_first_error(void **state)
{
    (void)state;
    const struct str invalid_fields[] = {
        STR(FIELD_1_VARINT "\1"),                    /* The Part is a number. */
        STR(FIELD_1_BYTES "\2" FIELD_2_VARINT "\1"), /* The data of the Part is a number. */
        STR(FIELD_2_BYTES "\x7f"),                   /* An unknown field is truncated. */
    };
    for (size_t i = 0; i < ARRAY_LEN(invalid_fields); i++) {
        const struct str input = concat(full_state("sil", STR("x")), invalid_fields[i]);
        assert_string_equal(describe_full_state(input), "[sil=x]error");
    }
}

/* Returns the state that responds to a push/pull, and checks that it is appended to its buffer. */
static struct str response_state(struct str own, struct str theirs)
{
    struct buf out = { 0 };
    buf_c(&out, "prefix");
    gossip_full_state_encode_response(&out, own, theirs, /*seed=*/7);
    assert_true(str_starts(buf_view(&out), STR("prefix")));
    return str_from(temporary(&out), strlen("prefix"));
}

/* A push/pull response need not return the silences ("sil") if the request had the same ones, in
 * any order. Equal data under different keys does not count. */
static void response_omits_data_only_if_both_have_the_same_records(void **state)
{
    (void)state;
    /* A record is a length byte and that many bytes, so "\7cut" is malformed. */
    static const struct {
        const char *own, *theirs;
        bool omitted;
    } cases[] = {
        { .own = "\3one\3two", .theirs = "\3one\3two", .omitted = true },
        { .own = "\3one\3two", .theirs = "\3two\3one", .omitted = true },
        { .own = "\3one\3two", .theirs = "\3one" },
        { .own = "\3one", .theirs = "\3one\3two" },
        { .own = "\3one\3six", .theirs = "\3one\3two" },
        { .own = "\3one", .theirs = "" },
        { .own = "\3one\7cut", .theirs = "\3one" },
        { .own = "\3one", .theirs = "\3one\7cut" },
    };
    const struct str only_own = full_state("new", STR("\4same"));
    const struct str only_theirs = full_state("nfl", STR("\4same"));

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct str own = concat(full_state("sil", str_c(cases[i].own)), only_own);
        const struct str theirs = concat(only_theirs, full_state("sil", str_c(cases[i].theirs)));
        const struct str without_silences = concat(full_state("sil", STR_EMPTY), only_own);

        assert_bytes_equal(response_state(own, theirs), cases[i].omitted ? without_silences : own);
    }
}

/* A push/pull response normally omits the records that the peer has sent. Here the local state has
 * the same record, but a malformed field follows it, so nothing is omitted. */
static void own_state_that_does_not_decode_is_sent_unchanged(void **state)
{
    (void)state;
    const struct str theirs = full_state("sil", STR("\3one"));
    const struct str mistyped = concat(theirs, STR(FIELD_1_VARINT "\1"));
    const struct str truncated = concat(theirs, STR(FIELD_1_BYTES "\x7f"));

    assert_bytes_equal(response_state(mistyped, theirs), mistyped);
    assert_bytes_equal(response_state(truncated, theirs), truncated);
}

/* ---- Addresses ---- */

static void addresses_print_as_in_go(void **state)
{
    (void)state;
    static const char *const texts[] = {
        "127.0.0.1:9094",
        "0.0.0.0:0",
        "[::1]:9094",
        "[2001:db8::1:0:0:1]:65535",
        "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535",
    };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct gossip_addr addr;
        char text[GOSSIP_ADDR_TEXT_MAX];
        assert_true(gossip_addr_parse(str_c(texts[i]), &addr));
        assert_string_equal(gossip_addr_text(addr, text).p, texts[i]);
    }
}

static void ipv4_mapped_address_parses_as_ipv4(void **state)
{
    (void)state;
    struct gossip_addr addr;
    assert_true(gossip_addr_parse(STR("[::ffff:10.1.2.3]:1"), &addr));
    assert_int_equal(addr.ip_bytes, 4);
}

static void address_needs_a_literal_ip_and_a_valid_port(void **state)
{
    (void)state;
    static const char *const texts[] = { "",           "1.2.3.4", "host:1", "1.2.3.4:65536",
                                         "1.2.3.4:-1", "[::1:1",  ":9094",  "1.2.3:1" };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct gossip_addr addr;
        assert_false(gossip_addr_parse(str_c(texts[i]), &addr));
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, NULL, free_temporaries)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(keys_are_written_in_byte_order),
        TEST(string_over_31_bytes_is_written_as_str_16),
        TEST(empty_source_fields_are_omitted),
        TEST(signed_integer_formats_are_read),
        TEST(wide_formats_and_numeric_booleans_are_read),
        TEST(all_string_formats_are_read_and_unknown_keys_skipped),
        TEST(number_outside_the_range_of_its_field_is_an_error),
        TEST(missing_fields_of_packet_messages_are_zero),
        TEST(indirect_ping_is_decoded_with_all_its_fields),
        TEST(node_entry_is_decoded_only_when_complete),
        TEST(node_entry_that_is_no_map_is_invalid),
        TEST(map_with_more_than_4096_values_is_invalid),
        TEST(unknown_value_of_any_format_is_skipped_exactly),
        TEST(formats_that_memberlist_never_sends_are_invalid),
        TEST(empty_fields_of_a_part_are_omitted),
        TEST(part_with_unknown_field_is_decoded),
        TEST(part_with_truncated_or_numeric_key_is_invalid),
        TEST(full_state_yields_its_parts_and_skips_unknown_fields),
        TEST(full_state_stops_at_the_first_error),
        TEST(response_omits_data_only_if_both_have_the_same_records),
        TEST(own_state_that_does_not_decode_is_sent_unchanged),
        TEST(addresses_print_as_in_go),
        TEST(ipv4_mapped_address_parses_as_ipv4),
        TEST(address_needs_a_literal_ip_and_a_valid_port),
    };
    crypto_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
