#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/varint.h"
#include "dispatch/nflog/lease_message.h"

#define NEVER { -62135596800, 0 }

static const struct claim_message said[] = {
    { .kind = CLAIM_FAIL,
      .key = UINT64_MAX,
      .holder = STR_INIT("node-1"),
      .serial = 1,
      .seen = NEVER },
    { .kind = CLAIM_ASK,
      .key = 99,
      .holder = STR_INIT("node-1"),
      .serial = 300,
      .seen = { 1700000000, 999999999 } },
    { .kind = CLAIM_DUE,
      .key = 4,
      .holder = STR_INIT("node-1"),
      .serial = 4000000000,
      .seen = NEVER },
    { .kind = CLAIM_YES, .key = 5, .holder = STR_INIT("node-1"), .serial = 6, .seen = NEVER },
    { .kind = CLAIM_BUSY,
      .key = 1,
      .holder = STR_INIT("node-1"),
      .serial = 7,
      .wait_ms = CLAIM_WAIT_MAX,
      .seen = NEVER },
};
#define SAID (sizeof said / sizeof said[0])

static void same(const struct claim_message *a, const struct claim_message *b)
{
    assert_int_equal(a->kind, b->kind);
    assert_true(a->key == b->key);
    assert_true(str_eq(a->holder, b->holder));
    assert_int_equal(a->wait_ms, b->wait_ms);
    assert_int_equal(a->serial, b->serial);
    assert_int_equal(wire_time_cmp(a->seen, b->seen), 0);
}

static void batch_survives_the_wire(void **state)
{
    (void)state;
    struct claim_batch b = { 0 };
    struct claim_reader r;
    struct claim_message m;
    for (size_t i = 0; i < SAID; i++)
        assert_true(claim_batch_add(&b, &said[i]));
    claim_reader_init(&r, buf_view(&b.bytes));
    for (size_t i = 0; i < SAID; i++) {
        assert_true(claim_reader_next(&r, &m));
        same(&m, &said[i]);
    }
    assert_false(claim_reader_next(&r, &m));
    assert_false(r.failed);
    claim_batch_deinit(&b);
}

/* What was cut is read up to the cut, and no message is invented. */
static void cut_batch_is_read_up_to_the_cut(void **state)
{
    (void)state;
    struct claim_batch b = { 0 };
    struct claim_message m;
    for (size_t i = 0; i < SAID; i++)
        assert_true(claim_batch_add(&b, &said[i]));
    for (size_t n = 0; n < b.bytes.n; n++) {
        struct claim_reader r;
        size_t i = 0;
        for (claim_reader_init(&r, str_of(b.bytes.p, n)); claim_reader_next(&r, &m); i++)
            same(&m, &said[i]);
        assert_true(i < SAID);
    }
    claim_batch_deinit(&b);
}

static void full_batch_is_a_packet_and_says_so(void **state)
{
    (void)state;
    struct claim_batch b = { 0 };
    size_t n = 0;
    while (claim_batch_add(&b, &said[0]))
        n++;
    assert_true(b.bytes.n <= CLAIM_BYTES_MAX);
    assert_true(n > 50); /* and a failure costs 10 bytes */
    claim_batch_reset(&b);
    assert_true(claim_batch_add(&b, &said[0]));
    claim_batch_deinit(&b);
}

static void strange_bytes_are_refused(void **state)
{
    (void)state;
    static const struct str bad[] = {
        STR_INIT(""),
        STR_INIT("\1\1a"),
        STR_INIT("\2\0"),
        STR_INIT("\2\1a\6........\1"),
        STR_INIT("\2\1a\5........\1\341\324\3"), /* to wait for 60,001 ms */
        STR_INIT("\2\1a\0........\1"),
        STR_INIT("\2\1a\1......."),
        STR_INIT("\2\1a\2........\1\0\x80\x94\xeb\xdc\3"), /* a whole second of nanoseconds */
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct claim_reader r;
        struct claim_message m;
        claim_reader_init(&r, bad[i]);
        assert_false(claim_reader_next(&r, &m));
        assert_true(r.failed);
    }
}

static void a_batch_is_these_bytes(void **state)
{
    (void)state;
    static const struct str want =
        STR_INIT("\2\6node-1"
                 "\2\x63\0\0\0\0\0\0\0\xac\2\x80\xd0\x97\xe7\xed\x01\xff\x93\xeb\xdc\3"
                 "\5\1\0\0\0\0\0\0\0\7\xe0\xd4\3");
    struct claim_batch b = { 0 };
    assert_true(claim_batch_add(&b, &said[1]) && claim_batch_add(&b, &said[4]));
    assert_int_equal(b.bytes.n, want.n);
    assert_memory_equal(b.bytes.p, want.p, want.n);
    assert_int_equal(claim_key(STR("foobar")), 0x85944171f73967e8); /* FNV-1a */
    claim_batch_deinit(&b);
}

static void a_name_has_255_bytes_at_most_and_a_batch_1200(void **state)
{
    (void)state;
    static const struct {
        size_t name, messages;
        bool ok;
    } cases[] = { { 255, 1, true }, { 256, 1, false }, { 137, 106, true }, { 138, 106, false } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        struct claim_reader r;
        struct claim_message m;
        size_t n = 0;
        buf_byte(&b, 2);
        uvarint_write(&b, cases[i].name);
        buf_fill(&b, CLAIM_FAIL, cases[i].name + 10 * cases[i].messages);
        for (claim_reader_init(&r, buf_view(&b)); claim_reader_next(&r, &m);)
            n++;
        assert_true(r.failed != cases[i].ok && n == (cases[i].ok ? cases[i].messages : 0));
        buf_deinit(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(batch_survives_the_wire),
        cmocka_unit_test(cut_batch_is_read_up_to_the_cut),
        cmocka_unit_test(full_batch_is_a_packet_and_says_so),
        cmocka_unit_test(strange_bytes_are_refused),
        cmocka_unit_test(a_batch_is_these_bytes),
        cmocka_unit_test(a_name_has_255_bytes_at_most_and_a_batch_1200),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
