/* Tests asynchronous host name resolution. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/net/dns.h"
#include "io/os/clock_io.h"
#include "unit/io/net/net_fixture.h"

struct answer {
    bool done;
    size_t count;
    struct addr first;
    struct err err;
};

static void on_done(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct answer *answer = arg;
    assert_false(answer->done);
    answer->done = true;
    answer->count = count;
    if (count)
        answer->first = addrs[0];
    answer->err = *err;
}

static void wait_done(struct loop *loop, struct answer *answer)
{
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (!answer->done) {
        assert_true(test_now_ms() < end);
        loop_run_once(loop, 100);
    }
}

static void dns_lookup_completes_asynchronously_with_port(void **state)
{
    (void)state;
    struct loop *loop = loop_new("dns");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct answer a = { 0 }, b = { 0 };

    /* An IPv4-mapped address becomes a 4-byte address. Even a literal is reported only later. */
    dns_resolve(dns, STR("::ffff:1.2.3.4"), /*port=*/7, MONO_NEVER, on_done, &a);
    assert_false(a.done);

    wait_done(loop, &a);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.first.ip.n, 4);
    assert_int_equal(a.first.port, 7);

    dns_resolve(dns, STR("localhost"), /*port=*/8, MONO_NEVER, on_done, &b);
    wait_done(loop, &b);
    assert_true(b.count >= 1);
    assert_true(ip_is_loopback(&b.first.ip));
    assert_int_equal(b.first.port, 8);
    dns_free(dns);
    loop_free(loop);
}

static void unknown_dns_name_error_matches_go(void **state)
{
    (void)state;
    struct loop *loop = loop_new("dns");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct answer a = { 0 }, b = { 0 };
    dns_resolve(dns, STR("nope.invalid"), /*port=*/7, MONO_NEVER, on_done, &a);
    wait_done(loop, &a);
    assert_int_equal(a.count, 0);
    assert_failed_lookup(err_text(&a.err), "lookup nope.invalid");

    dns_resolve(dns, STR(""), /*port=*/7, MONO_NEVER, on_done, &b);
    wait_done(loop, &b);
    assert_string_equal(b.err.text, "lookup : no such host");
    dns_free(dns);
    loop_free(loop);
}

static void cancelled_dns_lookup_gets_no_callback(void **state)
{
    (void)state;
    struct loop *loop = loop_new("dns");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct answer a[5] = { { 0 } };

    /* Start five lookups and cancel all but the last. */
    for (size_t i = 0; i < 5; i++) {
        struct dns_lookup *lookup =
            dns_resolve(dns, STR("localhost"), /*port=*/1, MONO_NEVER, on_done, &a[i]);
        if (i != 4)
            dns_cancel(lookup);
    }

    wait_done(loop, &a[4]);
    for (size_t i = 0; i < 4; i++)
        assert_false(a[i].done);

    /* Freeing the resolver also cancels a pending lookup. */
    dns_resolve(dns, STR("localhost"), /*port=*/1, MONO_NEVER, on_done, &a[0]);
    dns_free(dns);
    loop_free(loop);
    assert_false(a[0].done);
}

/* The deadline has already passed. The lookup races with its timer, so both an address and a
 * timeout are valid results. */
static void dns_lookup_ends_by_deadline(void **state)
{
    (void)state;
    struct loop *loop = loop_new("dns");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct answer answer = { 0 };
    dns_resolve(dns, STR("localhost"), /*port=*/1, mono_add(clock_mono(), -1), on_done, &answer);
    wait_done(loop, &answer);
    assert_true(answer.count > 0 || answer.err.code == ERR_TIMEOUT);
    dns_free(dns);
    loop_free(loop);
}

/* Each lookup uses its index as the port, and must get that port back. */
static void concurrent_dns_lookups_of_one_name_all_complete(void **state)
{
    (void)state;
    static struct answer a[100];
    struct loop *loop = loop_new("dns");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    for (uint16_t i = 0; i < ARRAY_LEN(a); i++)
        dns_resolve(dns, STR("app.localhost"), i, MONO_NEVER, on_done, &a[i]);
    for (uint16_t i = 0; i < ARRAY_LEN(a); i++) {
        wait_done(loop, &a[i]);
        assert_true(ip_is_loopback(&a[i].first.ip));
        assert_int_equal(a[i].first.port, i);
    }
    dns_free(dns);
    loop_free(loop);
}

static void on_records(void *arg, const struct dns_record *records, size_t count,
                       const struct err *err)
{
    (void)records;
    *(struct answer *)arg = (struct answer){ .done = true, .count = count, .err = *err };
}

static void dns_query_of_malformed_name_is_invalid(void **state)
{
    (void)state;
    struct loop *loop = loop_new("dns");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct answer answer = { 0 };
    dns_query(dns, STR("a..b"), DNS_SRV, MONO_NEVER, on_records, &answer);
    wait_done(loop, &answer);
    assert_string_equal(answer.err.text, "lookup a..b: invalid domain name");
    dns_free(dns);
    loop_free(loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(dns_lookup_completes_asynchronously_with_port),
        cmocka_unit_test(unknown_dns_name_error_matches_go),
        cmocka_unit_test(cancelled_dns_lookup_gets_no_callback),
        cmocka_unit_test(dns_lookup_ends_by_deadline),
        cmocka_unit_test(concurrent_dns_lookups_of_one_name_all_complete),
        cmocka_unit_test(dns_query_of_malformed_name_is_invalid),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
