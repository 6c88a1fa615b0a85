/* Tests how lease messages are batched into packets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cluster/lease_outbox.h"

struct sent {
    size_t packets, messages[3]; /* to all, to b, to others */
};

static void send(void *arg, struct str to, struct str bytes)
{
    struct sent *s = arg;
    struct lease_reader r;
    struct lease_message m;
    s->packets++;
    assert_true(bytes.n <= LEASE_BYTES_MAX);
    lease_reader_init(&r, bytes);
    while (lease_reader_next(&r, &m)) {
        assert_true(str_eq(m.holder, STR("a")));
        s->messages[to.n == 0 ? 0 : str_eq(to, STR("b")) ? 1 : 2]++;
    }
    assert_false(r.failed);
}

static void burst_uses_one_packet_per_destination(void **state)
{
    (void)state;
    struct sent sent = { 0 };
    struct lease_outbox o = { .send = send, .arg = &sent };
    struct lease_message m = { .kind = LEASE_RELEASE, .key = 1, .holder = STR("a") };
    assert_true(lease_outbox_is_empty(&o));
    for (int i = 0; i < 10; i++) {
        lease_outbox_add(&o, STR_EMPTY, &m);
        lease_outbox_add(&o, STR("b"), &m);
    }
    lease_outbox_add(&o, STR("c"), &m);
    assert_int_equal(sent.packets, 0);
    assert_false(lease_outbox_is_empty(&o));
    lease_outbox_flush(&o);
    assert_int_equal(sent.packets, 3);
    assert_int_equal(sent.messages[0], 10);
    assert_int_equal(sent.messages[1], 10);
    assert_int_equal(sent.messages[2], 1);
    assert_true(lease_outbox_is_empty(&o));
    lease_outbox_flush(&o);
    assert_int_equal(sent.packets, 3);
    lease_outbox_deinit(&o);
}

static void full_batch_is_sent_immediately_without_loss(void **state)
{
    (void)state;
    struct sent sent = { 0 };
    struct lease_outbox o = { .send = send, .arg = &sent };
    const struct lease_message m = { .kind = LEASE_RELEASE, .key = 1, .holder = STR("a") };
    for (int i = 0; i < 1000; i++)
        lease_outbox_add(&o, STR("b"), &m);
    assert_true(sent.packets > 1);
    lease_outbox_flush(&o);
    assert_int_equal(sent.messages[1], 1000);
    lease_outbox_deinit(&o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(burst_uses_one_packet_per_destination),
        cmocka_unit_test(full_batch_is_sent_immediately_without_loss),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
