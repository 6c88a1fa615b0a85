/* Tests the encoding of DNS queries and the decoding of valid and malformed responses. */
#include "discovery/dns_message.h"

#include "base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define NAME "\1a\1b\0"

/* A successful response with ID 7, one question for a.b, and `answers` records. */
#define HEAD(answers) "\0\7\x81\x80\0\1\0" answers "\0\0\0\0" NAME "\0\41\0\1"

static bool parse(struct arena *a, struct str message, struct dns_reply *out)
{
    struct err err = { 0 };
    return dns_reply_parse(a, message, 7, out, &err);
}

static void query_encoding_matches_dig(void **state)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    (void)state;
    assert_true(dns_question_write(&b, 7, STR("a.b."), DNS_SRV, false, &err));
    assert_true(str_eq(buf_view(&b), STR("\0\7\1\0\0\1\0\0\0\0\0\0" NAME "\0\41\0\1")));
    buf_deinit(&b);
    assert_false(dns_question_write(&b, 7, STR("a..b"), DNS_SRV, false, &err));
    buf_deinit(&b);
}

static void compressed_names_are_decoded(void **state)
{
    struct arena a;
    struct dns_reply r;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);

    /* The record has target c.a.b and port 80, and its owner is the queried name. */
    assert_true(
        parse(&a, STR(HEAD("\1") "\300\14\0\41\0\1\0\0\0\1\0\12\0\0\0\0\0\120\1c\300\14"), &r));
    assert_int_equal(r.records_count, 1);
    assert_int_equal(r.records[0].port, 80);
    assert_true(str_eq(r.records[0].name, STR("c.a.b.")));
    arena_deinit(&a);
}

static void compression_pointer_loop_is_rejected(void **state)
{
    struct arena a;
    struct dns_reply r;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_false(parse(&a, STR(HEAD("\1") "\300\25\0\41\0\1\0\0\0\1\0\0"), &r));
    arena_deinit(&a);
}

static void incomplete_or_mismatched_response_is_rejected(void **state)
{
    const struct str whole = STR(HEAD("\1") "\300\14\0\1\0\1\0\0\0\1\0\4\1\2\3\4");
    struct arena a;
    struct dns_reply r;
    struct err err = { 0 };
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(parse(&a, whole, &r));
    assert_int_equal(r.records_count, 1);
    for (size_t n = 0; n < whole.n; n++)
        assert_false(parse(&a, str_sub(whole, 0, n), &r));
    assert_false(dns_reply_parse(&a, whole, 8, &r, &err));
    arena_deinit(&a);
}

static void edns_query_advertises_payload_size(void **state)
{
    struct buf b = { 0 };
    struct err err = { 0 };
    (void)state;
    assert_true(dns_question_write(&b, 0x102, STR("a.b"), DNS_A, true, &err));
    assert_true(str_eq(buf_view(&b), STR("\1\2\1\0\0\1\0\0\0\0\0\1" NAME "\0\1\0\1"
                                         "\0\0\51\20\0\0\0\0\0\0\0")));
    buf_deinit(&b);
}

/* Parses the message from an exactly sized buffer. `want` is "code, name:port, ..." or the error
 * text. */
static void reads_as(struct str message, const char *want)
{
    struct arena a;
    struct dns_reply r;
    struct err err = { 0 };
    struct buf got = { 0 };
    char *exact = mem_dup(message.p, message.n);
    memset(&r, 1, sizeof r);
    arena_init(&a, ARENA_NO_LIMIT);
    if (dns_reply_parse(&a, str_of(exact, message.n), 7, &r, &err))
        buf_printf(&got, "%d%s", r.code, r.truncated ? " cut" : "");
    for (size_t i = 0; got.n && i < r.records_count; i++)
        buf_printf(&got, ", %.*s:%d", STR_ARG(r.records[i].name), r.records[i].port);
    assert_string_equal(got.n ? got.p : err.text, want);
    mem_free(exact);
    buf_deinit(&got);
    arena_deinit(&a);
}

#define RECORD(type, length) "\300\14\0" type "\0\1\0\0\0\1\0" length

static void known_record_types_are_decoded(void **state)
{
    (void)state;
    reads_as(STR(HEAD("\3") RECORD("\5", "\2") "xx" RECORD("\2", "\1") "\0" RECORD(
                 "\17", "\4") "\0\1\300\16"),
             "0, .:0, b.:0");
    reads_as(STR(HEAD("\1") RECORD("\2", "\12") "\10\37 !~\177.\\a\0"),
             "0, \\031\\ !~\\127\\.\\\\a.:0");
    reads_as(STR(HEAD("\2") RECORD("\2", "\4") "\1c\300\14"
                                               "\1d\300\41\0\41\0\1\0\0\0\1\0\10"
                                               "\0\0\0\0\1\2\300\41"),
             "0, c.a.b.:0, c.a.b.:258");
    reads_as(STR("\0\7\x81\x9f\0\0\0\0\0\0\0\0"), "15");
    reads_as(STR("\0\7\x83\x80\0\0\0\5\0\0\0\0"), "0 cut");
    reads_as(STR("\0\7\x81\x80\0\0\0\1\0\0\0\0"
                 "\0\0\20\0\1\0\0\0\1\0\0"),
             "0");
}

static void malformed_record_rejects_response(void **state)
{
    const struct str whole = STR(HEAD("\1") RECORD("\41", "\12") "\0\0\0\0\0\120\1c\300\14");
    (void)state;
    for (size_t n = 0; n < whole.n; n++)
        reads_as(str_sub(whole, 0, n), n < 12   ? "dns: overflow unpacking header"
                                       : n < 17 ? "dns: bad question"
                                                : "dns: bad record");
    reads_as(STR(HEAD("\1") RECORD("\1", "\5") "\1\2\3\4\5"), "dns: bad record");
    reads_as(STR(HEAD("\1") RECORD("\34", "\4") "\1\2\3\4"), "dns: bad record");
    reads_as(STR(HEAD("\1") RECORD("\17", "\1") "\0"), "dns: bad record");
    reads_as(STR(HEAD("\1") RECORD("\2", "\2") "\2a"), "dns: bad record");
    reads_as(STR(HEAD("\1") RECORD("\2", "\2") "\301\14"), "dns: bad record");
    reads_as(STR(HEAD("\1") "\300\14\0\20\0\1\0\0\0\1\0"), "dns: bad record");
    reads_as(STR(HEAD("\1") RECORD("\20", "\2") "x"), "dns: bad record");
}

/* A label has at most 63 bytes. A name has at most 255, including the length bytes and the root. */
static void name_limits_apply_to_encoding_and_decoding(void **state)
{
    static const struct {
        size_t labels[4];
        bool fits;
    } cases[] = { { { 63 }, true },
                  { { 64 }, false },
                  { { 63, 63, 63, 61 }, true },
                  { { 63, 63, 63, 62 }, false } };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf name = { 0 }, question = { 0 }, message = { 0 };
        struct err err = { 0 };
        buf_str(&message, STR("\0\7\x81\x80\0\1\0\0\0\0\0\0"));
        for (size_t k = 0; k < 4 && cases[i].labels[k]; k++) {
            buf_fill(&name, 'a', cases[i].labels[k]);
            buf_byte(&name, '.');
            buf_byte(&message, (char)cases[i].labels[k]);
            buf_fill(&message, 'a', cases[i].labels[k]);
        }
        buf_str(&message, STR("\0\0\1\0\1"));
        assert_int_equal(dns_question_write(&question, 7, buf_view(&name), DNS_A, false, &err),
                         cases[i].fits);
        reads_as(buf_view(&message), cases[i].fits ? "0" : "dns: bad question");
        buf_deinit(&name);
        buf_deinit(&question);
        buf_deinit(&message);
    }
}

static void a_name_follows_at_most_64_pointers(void **state)
{
    (void)state;
    for (unsigned pointers = 64; pointers <= 65; pointers++) {
        struct buf message = { 0 };
        buf_str(&message, STR("\0\7\x81\x80\0\1\0\0\0\0\0\0"
                              "\301\0"));
        buf_fill(&message, 'x', 256 - message.n);
        for (unsigned i = 1; i < pointers; i++)
            buf_be16(&message, (uint16_t)(0xC000 | (message.n + 2)));
        buf_byte(&message, 0);
        reads_as(buf_view(&message), pointers == 64 ? "0" : "dns: bad question");
        buf_deinit(&message);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(query_encoding_matches_dig),
        cmocka_unit_test(compressed_names_are_decoded),
        cmocka_unit_test(compression_pointer_loop_is_rejected),
        cmocka_unit_test(incomplete_or_mismatched_response_is_rejected),
        cmocka_unit_test(edns_query_advertises_payload_size),
        cmocka_unit_test(known_record_types_are_decoded),
        cmocka_unit_test(malformed_record_rejects_response),
        cmocka_unit_test(name_limits_apply_to_encoding_and_decoding),
        cmocka_unit_test(a_name_follows_at_most_64_pointers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
