/* What leaves in which packet. */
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
    struct claim_reader r;
    struct claim_message m;
    s->packets++;
    assert_true(bytes.n <= CLAIM_BYTES_MAX);
    claim_reader_init(&r, bytes);
    while (claim_reader_next(&r, &m)) {
        assert_true(str_eq(m.holder, STR("a")));
        s->messages[to.n == 0 ? 0 : str_eq(to, STR("b")) ? 1 : 2]++;
    }
    assert_false(r.failed);
}

static void a_burst_travels_in_a_packet_for_each_who_hears_it(void **state)
{
    (void)state;
    struct sent sent = { 0 };
    struct claim_outbox o = { .send = send, .arg = &sent };
    struct claim_message m = { .kind = CLAIM_FAIL, .key = 1, .holder = STR("a") };
    assert_true(claim_outbox_is_empty(&o));
    for (int i = 0; i < 10; i++) {
        claim_outbox_add(&o, STR_EMPTY, &m);
        claim_outbox_add(&o, STR("b"), &m);
    }
    claim_outbox_add(&o, STR("c"), &m);
    assert_int_equal(sent.packets, 0);
    assert_false(claim_outbox_is_empty(&o));
    claim_outbox_flush(&o);
    assert_int_equal(sent.packets, 3);
    assert_int_equal(sent.messages[0], 10);
    assert_int_equal(sent.messages[1], 10);
    assert_int_equal(sent.messages[2], 1);
    assert_true(claim_outbox_is_empty(&o));
    claim_outbox_flush(&o);
    assert_int_equal(sent.packets, 3);
    claim_outbox_deinit(&o);
}

static void what_is_full_leaves_at_once_and_nothing_is_lost(void **state)
{
    (void)state;
    struct sent sent = { 0 };
    struct claim_outbox o = { .send = send, .arg = &sent };
    const struct claim_message m = { .kind = CLAIM_FAIL, .key = 1, .holder = STR("a") };
    for (int i = 0; i < 1000; i++)
        claim_outbox_add(&o, STR("b"), &m);
    assert_true(sent.packets > 1);
    claim_outbox_flush(&o);
    assert_int_equal(sent.messages[1], 1000);
    claim_outbox_deinit(&o);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_burst_travels_in_a_packet_for_each_who_hears_it),
        cmocka_unit_test(what_is_full_leaves_at_once_and_nothing_is_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
