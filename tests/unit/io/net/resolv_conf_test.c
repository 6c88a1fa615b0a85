/* Tests that the C library accepts a resolver state that was built without res_init(). */
#include "io/net/resolv_conf.h"

#include "io/os/thread.h"

#include <fcntl.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "unit/io/net/net_fixture.h"

/* Returns one query over TCP as its own response (RFC 1035, section 4.2.2). */
static void echo_query(void *listener)
{
    enum { FLAGS_OFFSET = 4, RESPONSE_FLAG = 0x80 };
    uint8_t message[NS_PACKETSZ] = { 0 };
    const int fd = accept(*(const int *)listener, NULL, NULL);
    const ssize_t size = recv(fd, message, sizeof message, 0);
    message[FLAGS_OFFSET] |= RESPONSE_FLAG;
    if (size > 0)
        send(fd, message, (size_t)size, MSG_NOSIGNAL);
    close(fd);
}

/* A zeroed socket field in the resolver state would refer to descriptor 0. The test sends a query
 * to a local echo server, closes the resolver, and checks that stdin is still open. */
static void basic_resolver_state_queries_over_tcp_and_spares_stdin(void **state)
{
    (void)state;
    uint16_t port;
    int listener = listen_any(&port);
    struct thread server;
    assert_non_null(freopen("/dev/null", "r", stdin));
    assert_true(thread_start(&server, "server", echo_query, &listener, &(struct err){ 0 }));

    struct __res_state resolver;
    resolv_conf_read_basics(STR("nameserver 127.0.0.1\n"), &resolver);
    resolver.nsaddr_list[0].sin_port = htons(port);
    resolver.options |= RES_USEVC;

    uint8_t query[NS_PACKETSZ], response[NS_PACKETSZ];
    const int size = res_nmkquery(&resolver, ns_o_query, "a.test", ns_c_in, ns_t_a, NULL, 0, NULL,
                                  query, sizeof query);
    assert_true(size > 0);
    assert_int_equal(res_nsend(&resolver, query, size, response, sizeof response), size);
    res_nclose(&resolver);
    assert_int_not_equal(fcntl(STDIN_FILENO, F_GETFD), -1);

    thread_join(&server);
    close(listener);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(basic_resolver_state_queries_over_tcp_and_spares_stdin),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
