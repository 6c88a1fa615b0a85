/* Tests the MessagePack reader and writer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/wire/msgpack.h"

static void check_bytes(const struct buf *b, struct str want)
{
    assert_int_equal(b->n, want.n);
    assert_memory_equal(b->p, want.p, want.n);
}

static void msgpack_integers_are_written_in_the_smallest_form(void **state)
{
    (void)state;
    static const struct {
        uint64_t v;
        struct str want;
    } cases[] = {
        { 0, STR_INIT("\0") },
        { 127, STR_INIT("\x7f") },
        { 128, STR_INIT("\xcc\x80") },
        { 255, STR_INIT("\xcc\xff") },
        { 256, STR_INIT("\xcd\x01\x00") },
        { 65536, STR_INIT("\xce\x00\x01\x00\x00") },
        { 1ull << 32, STR_INIT("\xcf\x00\x00\x00\x01\x00\x00\x00\x00") },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        msgpack_write_u64(&b, cases[i].v);
        check_bytes(&b, cases[i].want);
        buf_deinit(&b);
    }
}

static void msgpack_signed_integers_of_every_width_are_read(void **state)
{
    (void)state;
    const int64_t values[] = { -1,        -32,       -33,
                               -128,      -129,      -32768,
                               -32769,    INT32_MIN, (int64_t)INT32_MIN - 1,
                               INT64_MIN, INT64_MAX, 0 };
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        struct buf b = { 0 };
        struct msgpack_reader r;
        int64_t v;
        uint64_t u;
        unsigned width = 0; /* the smallest signed form: 1, 2, 4 or 8 bytes */
        while (width < 3 && values[i] >> ((8 << width) - 1) != values[i] >> 63)
            width++;
        buf_byte(&b, (char)(0xD0 + width));
        for (unsigned byte = 1u << width; byte-- > 0;)
            buf_byte(&b, (char)(values[i] >> (8 * byte)));
        msgpack_reader_init(&r, buf_view(&b));
        assert_true(msgpack_i64(&r, &v));
        assert_true(v == values[i]);
        assert_int_equal(r.rest.n, 0);
        msgpack_reader_init(&r, buf_view(&b));
        assert_int_equal(msgpack_u64(&r, UINT64_MAX, &u), values[i] >= 0);
        buf_deinit(&b);
    }
}

/* The old "raw" format has fixstr (0xA0 + length), str 16 (0xDA) and str 32 (0xDB), but no str
 * 8. */
static void msgpack_strings_are_written_in_raw_format(void **state)
{
    (void)state;
    const size_t sizes[] = { 0, 31, 32, 255, 256, 65535, 65536 };
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        struct buf b = { 0 };
        char *text = mem_alloc(sizes[i] + 1);
        memset(text, 'x', sizes[i]);
        msgpack_write_str(&b, str_of(text, sizes[i]));
        uint8_t type = (uint8_t)b.p[0];
        assert_int_equal(type, sizes[i] < 32 ? 0xA0 + sizes[i] : sizes[i] < 65536 ? 0xDA : 0xDB);
        struct msgpack_reader r;
        struct str s;
        msgpack_reader_init(&r, buf_view(&b));
        assert_true(msgpack_str(&r, &s));
        assert_true(str_eq(s, str_of(text, sizes[i])));
        buf_deinit(&b);
        mem_free(text);
    }
}

static void msgpack_reader_accepts_every_format(void **state)
{
    (void)state;
    struct msgpack_reader r;
    struct str s;

    /* "ab" as fixstr, str 8, 16 and 32, and bin 8, 16 and 32. */
    const struct str strings[] = {
        STR("\xa2"
            "ab"),
        STR("\xd9\x02"
            "ab"),
        STR("\xda\x00\x02"
            "ab"),
        STR("\xdb\x00\x00\x00\x02"
            "ab"),
        STR("\xc4\x02"
            "ab"),
        STR("\xc5\x00\x02"
            "ab"),
        STR("\xc6\x00\x00\x00\x02"
            "ab"),
    };
    for (size_t i = 0; i < ARRAY_LEN(strings); i++) {
        msgpack_reader_init(&r, strings[i]);
        assert_true(msgpack_str(&r, &s));
        assert_true(str_eq(s, STR("ab")));
        assert_int_equal(r.rest.n, 0);
    }

    /* nil is read as an empty string. */
    msgpack_reader_init(&r, STR("\xc0"));
    assert_true(msgpack_str(&r, &s));
    assert_int_equal(s.n, 0);
    assert_null(s.p);

    /* 42 as uint 8 to 64, fixint and int 8 to 64. */
    const struct str numbers[] = {
        STR("\xcc\x2a"),
        STR("\xcd\x00\x2a"),
        STR("\xce\x00\x00\x00\x2a"),
        STR("\xcf\0\0\0\0\0\0\0\x2a"),
        STR("\x2a"),
        STR("\xd0\x2a"),
        STR("\xd1\x00\x2a"),
        STR("\xd2\x00\x00\x00\x2a"),
        STR("\xd3\0\0\0\0\0\0\0\x2a"),
    };
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        uint64_t u;
        int64_t v;
        msgpack_reader_init(&r, numbers[i]);
        assert_true(msgpack_u64(&r, /*max=*/42, &u));
        assert_int_equal(u, 42);
        msgpack_reader_init(&r, numbers[i]);
        assert_true(msgpack_i64(&r, &v));
        assert_int_equal(v, 42);
        msgpack_reader_init(&r, numbers[i]);
        assert_false(msgpack_u64(&r, /*max=*/41, &u));
    }

    /* The integers 1 and 0 are also accepted as booleans. */
    const struct {
        struct str text;
        bool want;
    } bools[] = {
        { STR("\xc3"), true }, { STR("\xc2"), false }, { STR("\x01"), true }, { STR("\x00"), false }
    };
    for (size_t i = 0; i < ARRAY_LEN(bools); i++) {
        bool b;
        msgpack_reader_init(&r, bools[i].text);
        assert_true(msgpack_bool(&r, &b));
        assert_int_equal(b, bools[i].want);
    }
}

static void msgpack_negative_value_is_rejected_as_unsigned(void **state)
{
    (void)state;
    const struct str texts[] = { STR("\xff"), STR("\xd0\x80"), STR("\xd1\xff\xff"),
                                 STR("\xd2\xff\xff\xff\xff"),
                                 STR("\xd3\xff\xff\xff\xff\xff\xff\xff\xff") };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct msgpack_reader r;
        uint64_t u;
        int64_t v;
        msgpack_reader_init(&r, texts[i]);
        assert_false(msgpack_u64(&r, UINT64_MAX, &u));
        assert_true(r.failed);
        msgpack_reader_init(&r, texts[i]);
        assert_true(msgpack_i64(&r, &v) && v < 0);
    }
}

/* The reader knows the keys SeqNo and Node. It must skip the nested map under Later and the
 * extension value under Ext, and stop at the end of the map. */
static void msgpack_map_allows_any_key_order_and_unknown_keys(void **state)
{
    (void)state;
    struct buf b = { 0 };
    msgpack_write_map(&b, 4);
    msgpack_write_str(&b, STR("Later"));
    buf_str(&b, STR("\x82\xa1"
                    "a\x93\x01\xca"
                    "1234\xcb"
                    "12345678\xa1"
                    "b\x81\x01\xc4\x01z")); /* nested */
    msgpack_write_str(&b, STR("SeqNo"));
    msgpack_write_u64(&b, 7);
    msgpack_write_str(&b, STR("Ext"));
    buf_str(&b, STR("\xd4\x05"
                    "x"));
    msgpack_write_str(&b, STR("Node"));
    msgpack_write_str(&b, STR("n1"));
    buf_c(&b, "rest");
    struct msgpack_reader r;
    struct str key, node = STR_EMPTY;
    uint64_t seq = 0;
    msgpack_reader_init(&r, buf_view(&b));
    size_t pairs = msgpack_map(&r);
    assert_int_equal(pairs, 4);
    for (; pairs > 0 && msgpack_str(&r, &key); pairs--) {
        if (str_eq(key, STR("SeqNo")))
            msgpack_u64(&r, UINT32_MAX, &seq);
        else if (str_eq(key, STR("Node")))
            msgpack_str(&r, &node);
        else
            msgpack_skip(&r);
    }
    assert_false(r.failed);
    assert_int_equal(seq, 7);
    assert_true(str_eq(node, STR("n1")));
    assert_true(str_eq(r.rest, STR("rest")));
    buf_deinit(&b);
}

static void msgpack_container_counts_of_every_width_are_read(void **state)
{
    (void)state;
    const uint32_t counts[] = { 0, 15, 16, 65535, 65536 };
    for (size_t i = 0; i < ARRAY_LEN(counts); i++) {
        struct buf b = { 0 };
        struct msgpack_reader r;
        msgpack_write_map(&b, counts[i]);
        buf_fill(&b, 1, 2 * (size_t)counts[i]);
        msgpack_reader_init(&r, buf_view(&b));
        assert_true(msgpack_skip(&r) && r.rest.n == 0);
        msgpack_reader_init(&r, buf_view(&b));
        assert_int_equal(msgpack_map(&r), counts[i]);
        buf_reset(&b);
        msgpack_write_map(&b, counts[i]);

        /* Turn the map header into an array header. */
        b.p[0] = (char)(b.p[0] + (counts[i] < 16 ? 0x10 : -2));
        buf_fill(&b, 1, counts[i]);
        msgpack_reader_init(&r, buf_view(&b));
        assert_int_equal(msgpack_array(&r), counts[i]);
        assert_false(r.failed);
        buf_deinit(&b);
    }
}

static void msgpack_truncated_or_overlong_values_are_rejected(void **state)
{
    (void)state;
    const struct str bad[] = {
        STR(""),
        STR("\xdf\xff\xff\xff\xff"), /* a map of 2^32 - 1 missing pairs */
        STR("\xdd\xff\xff\xff\xff"), /* an array of 2^32 - 1 missing items */
        STR("\x81\x01"),             /* a key without a value */
        STR("\x91"),                 /* an array without its item */
        STR("\xc1"),                 /* the reserved type */
        /* Values that end inside their length or their data. */
        STR("\xa5"
            "ab"),
        STR("\xdb\xff\xff\xff\xff"),
        STR("\xcf\x01"),
        STR("\xc9\xff\xff\xff\xff"),
        STR("\xd8"
            "1234"),
        STR("\xcb"
            "1234"),
        STR("\xde\x00"),
        STR("\xd9"),
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct msgpack_reader r;
        msgpack_reader_init(&r, bad[i]);
        assert_false(msgpack_skip(&r));
        assert_true(r.failed);
    }

    /* 100,000 nested arrays must not overflow the stack. */
    struct buf deep = { 0 };
    struct msgpack_reader r;
    buf_fill(&deep, (char)0x91, 100000);
    msgpack_reader_init(&r, buf_view(&deep));
    assert_false(msgpack_skip(&r));
    buf_deinit(&deep);
}

/* Returns the kind of a value whose first byte is `type` and whose other bytes are 1: n(il),
 * b(ool), s(tring), (e)x(tension), f(loat), u(nsigned), signed i(nteger), a(rray), m(ap), '-'
 * for a negative fixint or '?' for the reserved type. Sets *bytes to its size, or to 0 if it is
 * reserved or has a four-byte length, which exceeds the test's input. */
static char kind_of(unsigned type, size_t *bytes)
{
    static const char kinds[] = "n?bbsssxxxffuuuuiiiixxxxxsssaamm"; /* from 0xc0 on */
    static const size_t sizes[] = { 1, 0, 1, 1, 3, 260, 0, 4,  261, 0, 5,   9, 2,   3, 5,   9,
                                    2, 3, 5, 9, 3, 4,   6, 10, 18,  3, 260, 0, 260, 0, 517, 0 };
    *bytes = type < 0x80 || type >= 0xe0 ? 1
             : type < 0x90               ? 1 + 2 * (type & 15)
             : type < 0xa0               ? 1 + (type & 15)
             : type < 0xc0               ? 1 + (type & 31)
                                         : sizes[type - 0xc0];
    return type < 0x80   ? 'u'
           : type < 0x90 ? 'm'
           : type < 0xa0 ? 'a'
           : type < 0xc0 ? 's'
           : type < 0xe0 ? kinds[type - 0xc0]
                         : '-';
}

static struct msgpack_reader reader;

static struct msgpack_reader *reset_reader(const char *p, size_t n)
{
    msgpack_reader_init(&reader, str_of(p, n));
    return &reader;
}

static void expect_read(bool ok, bool wanted)
{
    assert_int_equal(ok, wanted);
    assert_int_equal(reader.failed, !wanted);
}

/* Tries every type byte, followed by bytes of value 1, both complete and truncated. A read must
 * succeed only if the value is complete and of a kind that the function accepts. kind_of()
 * explains the letters. */
static void each_msgpack_type_is_skipped_fully_and_read_only_as_itself(void **state)
{
    (void)state;
    char v[600];
    memset(v, 1, sizeof v);
    for (unsigned type = 0; type < 256; type++) {
        size_t bytes;
        const char kind = kind_of(type, &bytes);
        struct str s;
        uint64_t u;
        int64_t i;
        bool b;
        v[0] = (char)type;
        expect_read(msgpack_skip(reset_reader(v, sizeof v)), bytes > 0);
        assert_true(!bytes || reader.rest.n == sizeof v - bytes);
        for (size_t n = bytes > 20 ? 19 : 0; n <= bytes; n++) {
            const bool whole = bytes > 0 && n == bytes;
            expect_read(msgpack_skip(reset_reader(v, n)), whole);
            expect_read(msgpack_str(reset_reader(v, n), &s), whole && strchr("sn", kind));
            expect_read(msgpack_u64(reset_reader(v, n), UINT64_MAX, &u),
                        whole && strchr("ui", kind));
            expect_read(msgpack_i64(reset_reader(v, n), &i), whole && strchr("ui-", kind));
            expect_read(msgpack_bool(reset_reader(v, n), &b), whole && (kind == 'b' || type < 2));
            const size_t pairs = msgpack_map(reset_reader(v, n));
            expect_read(!reader.failed, whole && strchr("mn", kind));
            assert_int_equal(pairs, reader.failed ? 0 : reader.rest.n / 2);
            const size_t items = msgpack_array(reset_reader(v, n));
            expect_read(!reader.failed, whole && strchr("an", kind));
            assert_int_equal(items, reader.failed ? 0 : reader.rest.n);
        }
    }
}

static void msgpack_limits_are_enforced_and_failure_persists(void **state)
{
    (void)state;
    char deep[MSGPACK_DEPTH_MAX + 1] = { 0 };
    int64_t i;

    /* 0x91 starts an array of one item. The innermost integer also counts as a level. */
    memset(deep, 0x91, MSGPACK_DEPTH_MAX);
    expect_read(msgpack_skip(reset_reader(deep + 1, MSGPACK_DEPTH_MAX)), /*wanted=*/true);
    expect_read(msgpack_skip(reset_reader(deep, MSGPACK_DEPTH_MAX + 1)), /*wanted=*/false);

    /* An ext 32 value with one data byte, and the smallest negative fixint. */
    expect_read(msgpack_skip(reset_reader("\xc9\0\0\0\x01xy", 7)), /*wanted=*/true);
    assert_true(msgpack_i64(reset_reader("\xe0", 1), &i) && i == -32);

    /* 2^63 does not fit in int64_t. After that failure, the valid values behind it fail too. */
    expect_read(msgpack_i64(reset_reader("\xcf\x80\0\0\0\0\0\0\0\x01\x01", 11), &i),
                /*wanted=*/false);
    expect_read(msgpack_i64(&reader, &i), /*wanted=*/false);
    expect_read(msgpack_skip(&reader), /*wanted=*/false);
}

static void msgpack_other_values_are_written_in_their_shortest_form(void **state)
{
    (void)state;
    struct buf b = { 0 };
    msgpack_write_nil(&b);
    msgpack_write_bool(&b, true);
    msgpack_write_bool(&b, false);
    msgpack_write_map(&b, 15);
    msgpack_write_map(&b, 16);
    msgpack_write_u64(&b, UINT32_MAX);
    check_bytes(&b, STR("\xc0\xc3\xc2\x8f\xde\x00\x10\xce\xff\xff\xff\xff"));
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(msgpack_integers_are_written_in_the_smallest_form),
        cmocka_unit_test(msgpack_signed_integers_of_every_width_are_read),
        cmocka_unit_test(msgpack_strings_are_written_in_raw_format),
        cmocka_unit_test(msgpack_reader_accepts_every_format),
        cmocka_unit_test(msgpack_negative_value_is_rejected_as_unsigned),
        cmocka_unit_test(msgpack_map_allows_any_key_order_and_unknown_keys),
        cmocka_unit_test(msgpack_container_counts_of_every_width_are_read),
        cmocka_unit_test(msgpack_truncated_or_overlong_values_are_rejected),
        cmocka_unit_test(each_msgpack_type_is_skipped_fully_and_read_only_as_itself),
        cmocka_unit_test(msgpack_limits_are_enforced_and_failure_persists),
        cmocka_unit_test(msgpack_other_values_are_written_in_their_shortest_form),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
