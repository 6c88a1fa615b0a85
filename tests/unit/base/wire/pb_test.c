/* Tests the protobuf reader and writer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "base/wire/pb.h"

#include <math.h>

static void protobuf_fields_round_trip(void **state)
{
    (void)state;
    struct buf b = { 0 };
    pb_write_u64(&b, 1, 300);
    pb_write_i64(&b, 2, -1);
    pb_write_s64(&b, 3, -2);
    pb_write_bool(&b, 4, true);
    pb_write_f64(&b, 5, 1.5);
    pb_write_fixed32(&b, 6, 7);
    pb_write_str(&b, 536870911, STR("text"));
    struct pb_reader r;
    struct pb_field f;
    pb_reader_init(&r, buf_view(&b));
    assert_true(pb_next(&r, &f) && f.number == 1 && pb_u64(&f) == 300);
    assert_true(pb_next(&r, &f) && f.number == 2 && pb_i64(&f) == -1);
    assert_true(pb_next(&r, &f) && f.number == 3 && pb_s64(&f) == -2);
    assert_true(pb_next(&r, &f) && f.number == 4 && pb_bool(&f));
    assert_true(pb_next(&r, &f) && f.type == PB_I64 && fabs(pb_f64(&f) - 1.5) < 1e-12);
    assert_true(pb_next(&r, &f) && f.type == PB_I32 && pb_u64(&f) == 7);
    assert_true(pb_next(&r, &f) && f.number == 536870911 && str_eq(f.bytes, STR("text")));
    assert_false(pb_next(&r, &f));
    assert_false(r.failed);
    buf_deinit(&b);
}

static void encoding_matches_known_protobuf_bytes(void **state)
{
    (void)state;
    struct buf b = { 0 };
    pb_write_u64(&b, 1, 150);
    pb_write_str(&b, 2, STR("testing"));
    assert_int_equal(b.n, 12);
    assert_memory_equal(b.p, "\x08\x96\x01\x12\x07testing", 12);
    buf_deinit(&b);
}

static void protobuf_nesting_works_for_any_length(void **state)
{
    (void)state;
    const size_t lengths[] = { 0, 1, 120, 127, 128, 129, 16383, 16384, 300000 };
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        struct buf b = { 0 };
        pb_write_u64(&b, 9, 1);
        size_t outer = pb_begin(&b, 1);
        size_t inner = pb_begin(&b, 2);
        buf_fill(&b, 'x', lengths[i]);
        pb_end(&b, inner);
        pb_write_u64(&b, 3, 4);
        pb_end(&b, outer);
        pb_write_u64(&b, 10, 1);
        struct pb_reader r, sub;
        struct pb_field f, g;
        pb_reader_init(&r, buf_view(&b));
        assert_true(pb_next(&r, &f) && f.number == 9);
        assert_true(pb_next(&r, &f) && f.number == 1 && f.type == PB_LEN);
        pb_reader_init(&sub, f.bytes);
        assert_true(pb_next(&sub, &g) && g.number == 2 && g.bytes.n == lengths[i]);
        for (size_t k = 0; k < g.bytes.n; k++)
            assert_int_equal(g.bytes.p[k], 'x');
        assert_true(pb_next(&sub, &g) && g.number == 3 && g.value == 4);
        assert_false(pb_next(&sub, &g));
        assert_true(pb_next(&r, &f) && f.number == 10);
        assert_false(pb_next(&r, &f) || r.failed || sub.failed);
        buf_deinit(&b);
    }
}

static void protobuf_delimited_stream_round_trips(void **state)
{
    (void)state;
    struct buf b = { 0 };
    for (uint64_t i = 0; i < 3; i++) {
        size_t mark = pb_begin_delimited(&b);
        pb_write_u64(&b, 1, i);
        buf_fill(&b, 0, 0);
        pb_end(&b, mark);
    }
    struct str rest = buf_view(&b), message;
    bool failed = false;
    for (uint64_t i = 0; i < 3; i++) {
        struct pb_reader r;
        struct pb_field f;
        assert_true(pb_delimited(&rest, &message, &failed));
        pb_reader_init(&r, message);
        assert_true(pb_next(&r, &f) && f.value == i);
    }
    assert_false(pb_delimited(&rest, &message, &failed) || failed);

    /* A stream without its last byte is an error, not a normal end. */
    rest = str_of(b.p, b.n - 1);
    while (pb_delimited(&rest, &message, &failed)) {
    }
    assert_true(failed);
    buf_deinit(&b);
}

static void protobuf_malformed_messages_are_rejected(void **state)
{
    (void)state;
    const struct str bad[] = {
        STR("\x08"),     /* missing varint */
        STR("\x08\x80"), /* truncated varint */
        /* A string, a fixed64 and a fixed32 that each lack one byte. */
        STR("\x12\x05"
            "abcd"),
        STR("\x09"
            "1234567"),
        STR("\x0d"
            "123"),
        STR("\x00\x01"), /* field number 0 */
        STR("\x0c"),     /* end of a group that was not started */
        STR("\x0b"),     /* group without an end */
        STR("\x0b\x14"), /* group 1 ended as group 2 */
        STR("\x0e\x01"), /* wire type 6 */
        STR("\x0f\x01"), /* wire type 7 */
        STR("\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),     /* length 2^64 - 1 */
        STR("\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01\x01"), /* tag of 11 bytes */
        STR("\x88\x80\x80\x80\x10\x01"),                         /* field number above 2^29 - 1 */
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct pb_reader r;
        struct pb_field f;
        pb_reader_init(&r, bad[i]);
        while (pb_next(&r, &f)) {
        }
        assert_true(r.failed);
        assert_false(pb_next(&r, &f));
    }
}

static void protobuf_groups_are_skipped(void **state)
{
    (void)state;
    struct pb_reader r;
    struct pb_field f;

    /* Group 1 holds a varint and the nested group 3. Field 5 with the value 7 follows it. */
    pb_reader_init(&r, STR("\x0b\x10\x01\x1b\x22\x01x\x1c\x0c\x28\x07"));
    assert_true(pb_next(&r, &f));
    assert_int_equal(f.number, 5);
    assert_int_equal(f.value, 7);
    assert_false(pb_next(&r, &f) || r.failed);
}

static void protobuf_packed_fields_are_read_to_the_end(void **state)
{
    (void)state;
    bool failed = false;
    uint64_t v;
    double d;
    struct str packed = STR("\x01\xac\x02\x03");
    assert_true(pb_packed_varint(&packed, &v, &failed) && v == 1);
    assert_true(pb_packed_varint(&packed, &v, &failed) && v == 300);
    assert_true(pb_packed_varint(&packed, &v, &failed) && v == 3);
    assert_false(pb_packed_varint(&packed, &v, &failed) || failed);
    packed = STR("\x80");
    assert_false(pb_packed_varint(&packed, &v, &failed));
    assert_true(failed);
    failed = false;

    /* The double 1.5, followed by only half of another. */
    packed = STR("\0\0\0\0\0\0\xf8\x3f"
                 "1234");
    assert_true(pb_packed_f64(&packed, &d, &failed) && fabs(d - 1.5) < 1e-12);
    assert_false(pb_packed_f64(&packed, &d, &failed));
    assert_true(failed);
}

static void protobuf_fields_are_found_by_their_number(void **state)
{
    (void)state;
    const struct str message =
        STR("\x0a\x01x\x08\x05\x12\x01y\x0a\x01z\x20\x07"); /* 1: "x", 1: 5, 2: "y", 1: "z", 4: 7 */
    struct pb_reader r;
    struct pb_field v[4];
    struct str bytes;
    pb_reader_init(&r, message);
    assert_true(pb_next_bytes(&r, 1, &bytes) && str_eq(bytes, STR("x")));
    assert_true(pb_next_bytes(&r, 1, &bytes) && str_eq(bytes, STR("z")));
    assert_false(pb_next_bytes(&r, 1, &bytes) || r.failed);

    /* v[i] receives the last occurrence of field i. Field 3 is absent, and 4 is out of range. */
    assert_true(pb_last_fields(message, v, ARRAY_LEN(v)));
    assert_true(str_eq(v[1].bytes, STR("z")) && str_eq(v[2].bytes, STR("y")) && v[3].bytes.n == 0 &&
                v[3].value == 0);

    /* If the message ends inside field 2, the fields before it are still stored. */
    assert_false(pb_last_fields(str_sub(message, 0, 7), v, ARRAY_LEN(v)));
    assert_int_equal(v[1].value, 5);
}

/* Expects "number:value+bytes " for each field, then "!" if the message is malformed. The message
 * is copied to an allocation of exactly its size. */
static void expect_fields(struct str message, const char *wanted)
{
    char *memory = mem_dup(message.p, message.n);
    struct pb_reader r;
    struct pb_field f = { .value = 9, .bytes = STR("nine") };
    struct buf b = { 0 };
    for (pb_reader_init(&r, str_of(memory, message.n)); pb_next_any(&r, &f);)
        buf_printf(&b, "%u:%llx+%zu ", f.number, (unsigned long long)f.value, f.bytes.n);
    buf_c(&b, r.failed ? "!" : "");
    assert_string_equal(buf_view(&b).p, wanted);
    assert_false(pb_next(&r, &f) || r.rest.n);
    buf_deinit(&b);
    mem_free(memory);
}

/* The expected text has "number:hex value+byte count" for each field, and "!" for an error. One
 * struct is reused for all fields, so the member that a field does not use must be reset to 0. */
static void protobuf_field_may_end_message_and_has_no_stale_values(void **state)
{
    (void)state;
    expect_fields(STR("\x0a\x01x\x11\x01\0\0\0\0\0\0\x02"), "1:0+1 2:200000000000001+0 ");
    expect_fields(STR("\x1d\x01\0\0\x02\x0a\x00"), "3:2000001+0 1:0+0 ");
    expect_fields(STR("\x08\x80\x01\x1d\x01\0\0\x02"), "1:80+0 3:2000001+0 ");
    expect_fields(STR("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"), "1:ffffffffffffffff+0 ");

    /* A varint of more than 64 bits, and a missing varint. */
    expect_fields(STR("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02"), "!");
    expect_fields(STR("\x08\x01\x08"), "1:1+0 !");

    /* A truncated group, a mismatched group end, an end without a start, and wire type 6. */
    expect_fields(STR("\x0b\x08"), "!");
    expect_fields(STR("\x0b\x14\x08\x01"), "!");
    expect_fields(STR("\x0c\x08\x01"), "!");
    expect_fields(STR("\x0e\x0a\x00"), "!");
    assert_int_equal(pb_count(STR("\x08\x01\x10\x01\x08\x01\x08"), 1), 2);
}

/* 0x0b starts a group and 0x0c ends it. Field 2 with the value 1 follows the groups, and is read
 * only if they could be skipped. "!" stands for an error. */
static void protobuf_group_nesting_is_limited_to_64(void **state)
{
    (void)state;
    for (size_t depth = 64; depth <= 65; depth++) {
        struct buf b = { 0 };
        buf_fill(&b, '\x0b', depth);
        buf_fill(&b, '\x0c', depth);
        buf_c(&b, "\x10\x01");
        expect_fields(buf_view(&b), depth == 64 ? "2:1+0 " : "!");
        buf_deinit(&b);
    }
}

/* The message needs 131 bytes: a tag, the length 0x80 0x01 and 128 bytes of data. With a lower
 * limit, the placeholder for the length must stay 0. */
static void protobuf_message_that_overflows_its_buffer_is_not_closed(void **state)
{
    (void)state;
    for (size_t limit = 1; limit <= 131; limit++) {
        struct buf b = { .limit_bytes = limit };
        const size_t mark = pb_begin(&b, 1);
        buf_fill(&b, 'x', 128);
        pb_end(&b, mark);
        assert_int_equal(b.overflow, limit < 131);
        assert_true(b.n < 2 || b.p[1] == (b.overflow ? '\0' : '\x80'));
        buf_deinit(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(protobuf_fields_round_trip),
        cmocka_unit_test(encoding_matches_known_protobuf_bytes),
        cmocka_unit_test(protobuf_nesting_works_for_any_length),
        cmocka_unit_test(protobuf_delimited_stream_round_trips),
        cmocka_unit_test(protobuf_malformed_messages_are_rejected),
        cmocka_unit_test(protobuf_groups_are_skipped),
        cmocka_unit_test(protobuf_packed_fields_are_read_to_the_end),
        cmocka_unit_test(protobuf_fields_are_found_by_their_number),
        cmocka_unit_test(protobuf_field_may_end_message_and_has_no_stale_values),
        cmocka_unit_test(protobuf_group_nesting_is_limited_to_64),
        cmocka_unit_test(protobuf_message_that_overflows_its_buffer_is_not_closed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
