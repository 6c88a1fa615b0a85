/* Tests the buffer for requests of non-elected replicas. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/wire/snappy.h"
#include "remote/receive/window_int.h"

/* Adds a request such as "cr1": the cluster, the replica and a character that identifies the
 * request. */
static void add(struct failover_window *w, const char *request, wall_ms now)
{
    failover_window_add(w, str_of(request, 1), str_of(request + 1, 1), WRITE_V2, str_c(request + 2),
                        now);
}

/* Takes the requests of a sender such as "cr" (cluster c, replica r), and compares their
 * identifying characters with `wanted`. */
static void assert_taken(struct failover_window *w, const char *sender, wall_ms now,
                         const char *wanted)
{
    struct buf all = { 0 };
    struct err err;
    struct buffered_request *k = failover_window_take(w, str_of(sender, 1), str_of(sender + 1, 1),
                                                      now),
                            *next;
    for (; k; k = next) {
        next = k->next;
        assert_true(k->version == WRITE_V2 && snappy_decode(k->packed, 99, &all, &err));
        buffered_request_free(k);
    }
    assert_string_equal(buf_view(&all).p, wanted);
    buf_deinit(&all);
}

/* "cb3" is request 3 from replica b of cluster c. Requests are kept for 10 ms, so 1 and 2 have
 * expired at time 11. Taking the requests of b also discards request 6 of the same cluster, but not
 * request 4 of cluster d. */
static void ha_failover_buffer_keeps_requests_of_other_replicas(void **state)
{
    struct failover_window w;
    (void)state;
    failover_window_init(&w, 10);
    add(&w, "ca1", 0), add(&w, "cb2", 0), add(&w, "cb3", 1), add(&w, "da4", 1), add(&w, "cb5", 1),
        add(&w, "cc6", 1);
    assert_taken(&w, "ca", 11, "");
    assert_taken(&w, "cb", 11, "35");
    add(&w, "ca7", 11);
    assert_taken(&w, "cb", 11, "");
    assert_taken(&w, "cc", 11, "");
    assert_taken(&w, "da", 11, "4");
    assert_taken(&w, "ca", 11, "7");
    assert_int_equal(w.bytes, 0);
    failover_window_deinit(&w);
}

/* "ca1" is request 1 from replica a of cluster c. Requests are kept for 10 ms. Both adding a
 * request and taking those of another replica remove the expired ones. */
static void ha_failover_buffer_expires_requests_without_an_election(void **state)
{
    struct failover_window w;
    (void)state;
    failover_window_init(&w, 10);
    add(&w, "ca1", 0);
    const size_t one = w.bytes;
    assert_int_equal(one, sizeof *w.first + w.first->packed.n);
    add(&w, "ca2", 11);
    assert_int_equal(w.bytes, one);
    assert_taken(&w, "cb", 22, "");
    assert_int_equal(w.bytes, 0);
    add(&w, "ca3", 22);
    assert_taken(&w, "ca", 22, "3");
    failover_window_deinit(&w);
}

/* Replica a of cluster c sends requests 1, 2 and 3, and there is room for only two. */
static void ha_failover_buffer_evicts_oldest_request_at_size_limit(void **state)
{
    struct failover_window w;
    (void)state;
    failover_window_init(&w, 10);
    add(&w, "ca1", 0);
    w.bytes = WINDOW_BYTES_MAX - w.bytes; /* Pretend that only one more request fits. */
    add(&w, "ca2", 0), add(&w, "ca3", 0);
    assert_taken(&w, "ca", 0, "23");
    failover_window_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ha_failover_buffer_keeps_requests_of_other_replicas),
        cmocka_unit_test(ha_failover_buffer_expires_requests_without_an_election),
        cmocka_unit_test(ha_failover_buffer_evicts_oldest_request_at_size_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
