/* Tests UDP sockets over loopback. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/skip.h"

#include "io/net/udp.h"
#include "unit/io/net/net_fixture.h"

struct side {
    struct udp *udp;
    struct addr from;
    struct buf got;
    unsigned packets;
    bool close;
};

static void on_packet(void *arg, const struct addr *from, struct str bytes)
{
    struct side *side = arg;
    side->from = *from;
    side->packets++;
    buf_str(&side->got, bytes);
    if (side->close) {
        udp_close(side->udp);
        side->udp = NULL;
    }
}

static const struct addr loopback = { .ip = { { 127, 0, 0, 1 }, 4 } };

static void open_side(struct loop *loop, struct side *side, const struct addr *at)
{
    struct err err;
    memset(side, 0, sizeof *side);
    side->udp = udp_open(loop, at, 2 * 1024 * 1024, on_packet, side, &err);
    if (!side->udp)
        fail_msg("%s", err.text);
}

static void wait_packets(struct loop *loop, struct side *side, unsigned n)
{
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (side->packets < n) {
        assert_true(test_now_ms() < end);
        loop_run_once(loop, 100);
    }
}

static void udp_packets_arrive_whole_and_from_the_bound_address(void **state)
{
    (void)state;
    struct loop *loop = loop_new("udp");
    struct side a, b;
    struct err err;
    open_side(loop, &a, &loopback);
    open_side(loop, &b, &loopback);
    assert_true(udp_address(a.udp)->port != 0);
    assert_true(udp_send(a.udp, udp_address(b.udp), STR("one"), &err));
    assert_true(udp_send(a.udp, udp_address(b.udp), STR(""), &err)); /* dropped by the receiver */
    assert_true(udp_send(a.udp, udp_address(b.udp), STR("two"), &err));

    wait_packets(loop, &b, 2);
    assert_int_equal(b.packets, 2);
    assert_string_equal(b.got.p, "onetwo");
    assert_true(addr_eq(&b.from, udp_address(a.udp)));

    /* A packet of 60,000 bytes arrives whole. */
    struct buf big = { 0 };
    buf_fill(&big, 'x', 60000);
    assert_true(udp_send(b.udp, udp_address(a.udp), buf_view(&big), &err));

    wait_packets(loop, &a, 1);
    assert_int_equal(a.got.n, 60000);

    /* 70,000 bytes exceed the maximum size of a UDP packet. */
    buf_fill(&big, 'x', 10000);
    assert_false(udp_send(b.udp, udp_address(a.udp), buf_view(&big), &err));
    assert_non_null(strstr(err.text, "message too long"));
    buf_deinit(&big);
    buf_deinit(&a.got);
    buf_deinit(&b.got);
    udp_close(a.udp);
    udp_close(b.udp);
    loop_free(loop);
}

/* Socket b closes itself when it receives the first of two packets, so it never gets the second. */
static void udp_socket_may_be_closed_from_its_callback(void **state)
{
    (void)state;
    struct loop *loop = loop_new("udp");
    struct side a, b;
    struct err err;
    open_side(loop, &a, &loopback);
    open_side(loop, &b, &loopback);
    b.close = true;
    struct addr to = *udp_address(b.udp);
    assert_true(udp_send(a.udp, &to, STR("x"), &err));
    assert_true(udp_send(a.udp, &to, STR("y"), &err));

    wait_packets(loop, &b, 1);
    loop_run_once(loop, 0);
    assert_int_equal(b.packets, 1);
    buf_deinit(&b.got);
    udp_close(a.udp);
    loop_free(loop);
}

/* Socket a is bound to [::] and b to 127.0.0.1. They can exchange packets, and a sees b's address
 * as 4 bytes, not as an IPv4-mapped IPv6 address. */
static void dual_stack_udp_socket_uses_plain_ipv4_addresses(void **state)
{
    (void)state;
    const struct addr any = { .ip = { .n = 16 } };
    struct loop *loop = loop_new("udp");
    struct side a, b;
    struct err err;
    struct udp *probe = udp_open(loop, &any, 0, on_packet, &a, &err);

    if (!probe) {
        loop_free(loop);
        SKIP_BECAUSE("the machine has no IPv6");
    }
    udp_close(probe);
    open_side(loop, &a, &any);
    open_side(loop, &b, &loopback);
    assert_true(udp_send(a.udp, udp_address(b.udp), STR("x"), &err));

    wait_packets(loop, &b, 1);
    struct addr to = loopback;
    to.port = udp_address(a.udp)->port;
    assert_true(udp_send(b.udp, &to, STR("y"), &err));

    wait_packets(loop, &a, 1);
    assert_int_equal(a.from.ip.n, 4);
    buf_deinit(&a.got);
    buf_deinit(&b.got);
    udp_close(a.udp);
    udp_close(b.udp);
    loop_free(loop);
}

static void bind_to_used_udp_port_fails(void **state)
{
    (void)state;
    struct loop *loop = loop_new("udp");
    struct side a;
    struct err err;
    open_side(loop, &a, &loopback);
    assert_null(udp_open(loop, udp_address(a.udp), 0, on_packet, &a, &err));

    char want[128];
    snprintf(want, sizeof want, "listen udp 127.0.0.1:%u: bind: address already in use",
             (unsigned)udp_address(a.udp)->port);
    assert_string_equal(err.text, want);
    udp_close(a.udp);
    loop_free(loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(udp_packets_arrive_whole_and_from_the_bound_address),
        cmocka_unit_test(udp_socket_may_be_closed_from_its_callback),
        cmocka_unit_test(dual_stack_udp_socket_uses_plain_ipv4_addresses),
        cmocka_unit_test(bind_to_used_udp_port_fails),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
