/* What replicas sent while they were refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/wire/snappy.h"
#include "longterm/remote/receive/window_int.h"

/* "cr1": cluster, replica, and what tells the request from others. */
static void add(struct refused_window *w, const char *request, wall_ms now)
{
    refused_window_add(w, str_of(request, 1), str_of(request + 1, 1), WRITE_V2, str_c(request + 2),
                       now);
}

static void assert_taken(struct refused_window *w, const char *sender, wall_ms now,
                         const char *wanted)
{
    struct buf all = { 0 };
    struct err err;
    struct kept_request *k = refused_window_take(w, str_of(sender, 1), str_of(sender + 1, 1), now),
                        *next;
    for (; k; k = next) {
        next = k->next;
        assert_true(k->version == WRITE_V2 && snappy_decode(k->packed, 99, &all, &err));
        kept_request_free(k);
    }
    assert_string_equal(buf_view(&all).p, wanted);
    buf_deinit(&all);
}

static void who_has_sent_nothing_lately_takes_nothing_from_its_rivals(void **state)
{
    struct refused_window w;
    (void)state;
    refused_window_init(&w, 10);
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
    refused_window_deinit(&w);
}

static void what_is_too_old_goes_also_if_nobody_is_elected(void **state)
{
    struct refused_window w;
    (void)state;
    refused_window_init(&w, 10);
    add(&w, "ca1", 0);
    const size_t one = w.bytes;
    assert_int_equal(one, sizeof *w.first + w.first->packed.n);
    add(&w, "ca2", 11);
    assert_int_equal(w.bytes, one);
    assert_taken(&w, "cb", 22, "");
    assert_int_equal(w.bytes, 0);
    add(&w, "ca3", 22);
    assert_taken(&w, "ca", 22, "3");
    refused_window_deinit(&w);
}

static void beyond_the_bound_the_oldest_goes(void **state)
{
    struct refused_window w;
    (void)state;
    refused_window_init(&w, 10);
    add(&w, "ca1", 0);
    w.bytes = WINDOW_BYTES_MAX - w.bytes; /* as if there were room for just one more */
    add(&w, "ca2", 0), add(&w, "ca3", 0);
    assert_taken(&w, "ca", 0, "23");
    refused_window_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_has_sent_nothing_lately_takes_nothing_from_its_rivals),
        cmocka_unit_test(what_is_too_old_goes_also_if_nobody_is_elected),
        cmocka_unit_test(beyond_the_bound_the_oldest_goes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
