/* Tests the encoding and decoding of send lease messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/wire/varint.h"
#include "dispatch/nflog/lease_message.h"

#define NEVER { -62135596800, 0 }

static const struct lease_message output[] = {
    { .kind = LEASE_RELEASE,
      .key = UINT64_MAX,
      .holder = STR_INIT("node-1"),
      .serial = 1,
      .seen = NEVER },
    { .kind = LEASE_REQUEST_EARLY,
      .key = 99,
      .holder = STR_INIT("node-1"),
      .serial = 300,
      .seen = { 1700000000, 999999999 } },
    { .kind = LEASE_REQUEST,
      .key = 4,
      .holder = STR_INIT("node-1"),
      .serial = 4000000000,
      .seen = NEVER },
    { .kind = LEASE_GRANT, .key = 5, .holder = STR_INIT("node-1"), .serial = 6, .seen = NEVER },
    { .kind = LEASE_DENY,
      .key = 1,
      .holder = STR_INIT("node-1"),
      .serial = 7,
      .wait_ms = LEASE_WAIT_MAX,
      .seen = NEVER },
};
#define OUTPUT (sizeof output / sizeof output[0])

static void same(const struct lease_message *a, const struct lease_message *b)
{
    assert_int_equal(a->kind, b->kind);
    assert_true(a->key == b->key);
    assert_true(str_eq(a->holder, b->holder));
    assert_int_equal(a->wait_ms, b->wait_ms);
    assert_int_equal(a->serial, b->serial);
    assert_int_equal(wire_time_cmp(a->seen, b->seen), 0);
}

static void batch_round_trips(void **state)
{
    (void)state;
    struct lease_batch b = { 0 };
    struct lease_reader r;
    struct lease_message m;
    for (size_t i = 0; i < OUTPUT; i++)
        assert_true(lease_batch_add(&b, &output[i]));
    lease_reader_init(&r, buf_view(&b.bytes));
    for (size_t i = 0; i < OUTPUT; i++) {
        assert_true(lease_reader_next(&r, &m));
        same(&m, &output[i]);
    }
    assert_false(lease_reader_next(&r, &m));
    assert_false(r.failed);
    lease_batch_deinit(&b);
}

/* A truncated batch must not yield a message that was not sent. */
static void truncated_batch_is_read_up_to_truncation(void **state)
{
    (void)state;
    struct lease_batch b = { 0 };
    struct lease_message m;
    for (size_t i = 0; i < OUTPUT; i++)
        assert_true(lease_batch_add(&b, &output[i]));
    for (size_t n = 0; n < b.bytes.n; n++) {
        struct lease_reader r;
        size_t i = 0;
        for (lease_reader_init(&r, str_of(b.bytes.p, n)); lease_reader_next(&r, &m); i++)
            same(&m, &output[i]);
        assert_true(i < OUTPUT);
    }
    lease_batch_deinit(&b);
}

static void full_batch_fits_packet_and_rejects_more(void **state)
{
    (void)state;
    struct lease_batch b = { 0 };
    size_t n = 0;
    while (lease_batch_add(&b, &output[0]))
        n++;
    assert_true(b.bytes.n <= LEASE_BYTES_MAX);
    assert_true(n > 50); /* A release takes 10 bytes. */
    lease_batch_reset(&b);
    assert_true(lease_batch_add(&b, &output[0]));
    lease_batch_deinit(&b);
}

static void malformed_batch_is_rejected(void **state)
{
    (void)state;
    static const struct str bad[] = {
        STR_INIT(""),
        STR_INIT("\1\1a"),
        STR_INIT("\2\0"),
        STR_INIT("\2\1a\6........\1"),
        STR_INIT("\2\1a\5........\1\341\324\3"), /* The wait is 60,001 ms. */
        STR_INIT("\2\1a\0........\1"),
        STR_INIT("\2\1a\1......."),
        /* The nanoseconds amount to a whole second. */
        STR_INIT("\2\1a\2........\1\0\x80\x94\xeb\xdc\3"),
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct lease_reader r;
        struct lease_message m;
        lease_reader_init(&r, bad[i]);
        assert_false(lease_reader_next(&r, &m));
        assert_true(r.failed);
    }
}

static void batch_has_expected_encoding(void **state)
{
    (void)state;
    static const struct str want =
        STR_INIT("\2\6node-1"
                 "\2\x63\0\0\0\0\0\0\0\xac\2\x80\xd0\x97\xe7\xed\x01\xff\x93\xeb\xdc\3"
                 "\5\1\0\0\0\0\0\0\0\7\xe0\xd4\3");
    struct lease_batch b = { 0 };
    assert_true(lease_batch_add(&b, &output[1]) && lease_batch_add(&b, &output[4]));
    assert_int_equal(b.bytes.n, want.n);
    assert_memory_equal(b.bytes.p, want.p, want.n);
    assert_int_equal(lease_key(STR("foobar")), 0x85944171f73967e8); /* FNV-1a */
    lease_batch_deinit(&b);
}

static void name_and_batch_size_limits_are_enforced(void **state)
{
    (void)state;
    static const struct {
        size_t name, messages;
        bool ok;
    } cases[] = { { 255, 1, true }, { 256, 1, false }, { 137, 106, true }, { 138, 106, false } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        struct lease_reader r;
        struct lease_message m;
        size_t n = 0;
        buf_byte(&b, 2);
        uvarint_write(&b, cases[i].name);
        buf_fill(&b, LEASE_RELEASE, cases[i].name + 10 * cases[i].messages);
        for (lease_reader_init(&r, buf_view(&b)); lease_reader_next(&r, &m);)
            n++;
        assert_true(r.failed != cases[i].ok && n == (cases[i].ok ? cases[i].messages : 0));
        buf_deinit(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(batch_round_trips),
        cmocka_unit_test(truncated_batch_is_read_up_to_truncation),
        cmocka_unit_test(full_batch_fits_packet_and_rejects_more),
        cmocka_unit_test(malformed_batch_is_rejected),
        cmocka_unit_test(batch_has_expected_encoding),
        cmocka_unit_test(name_and_batch_size_limits_are_enforced),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
