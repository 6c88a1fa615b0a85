/* Compares the exemplar buffer with a simple reference list. Out-of-order exemplars are inserted in
 * time order, and the earliest arrivals are evicted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/rng.h"
#include "tsdb/head/head_int.h"

enum { PLACES = 7, SERIES = 3, WINDOW = 20, STEPS = 2000 };

struct arrival {
    unsigned series;
    int64_t t;
};

static struct labels series_of(unsigned i)
{
    static struct label names[SERIES] = { { STR_INIT("i"), STR_INIT("0") },
                                          { STR_INIT("i"), STR_INIT("1") },
                                          { STR_INIT("i"), STR_INIT("2") } };
    return (struct labels){ &names[i], 1 };
}

/* Compares the buffer's exemplars of a series with the arrivals that should remain, both sorted by
 * time. */
static void compare(struct exemplar_ring *r, const struct arrival *left, size_t n, unsigned series)
{
    struct arena a;
    struct exemplar_series *out;
    size_t found, k = 0;
    struct matcher m;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(matcher_init(&m, MATCH_EQ, STR("i"), series_of(series).v[0].value, &err));
    const struct matchers ms = { &m, 1 };
    assert_true(exemplar_ring_select(r, &ms, 1, INT64_MIN, INT64_MAX, &a, &out, &found, &err));
    for (size_t i = 0; i < n; i++)
        k += left[i].series == series;
    assert_int_equal(found, k > 0);
    if (found) {
        assert_int_equal(out[0].n, k);
        for (size_t i = 0; i < k; i++) {
            size_t there = 0;
            assert_true(i == 0 || out[0].v[i].t >= out[0].v[i - 1].t);
            for (size_t j = 0; j < n; j++)
                there += left[j].series == series && left[j].t == out[0].v[i].t;
            assert_true(there > 0);
        }
    }
    matcher_deinit(&m);
    arena_deinit(&a);
}

/* Adds exemplars that are late by up to twice the window. left[] holds the last PLACES accepted
 * ones, and the buffer must return the same ones in time order after every step. */
static void out_of_order_exemplars_in_window_are_sorted(void **state)
{
    (void)state;
    struct exemplar_ring *r = exemplar_ring_new(PLACES);
    struct arrival left[PLACES];
    size_t n = 0;
    struct rng rng;
    rng_seed(&rng, /*seed=*/5);
    for (int64_t step = 0; step < STEPS; step++) {
        const struct arrival one = { (unsigned)rng_below(&rng, SERIES),
                                     2 * step - (int64_t)rng_below(&rng, 2 * WINDOW) };
        const struct exemplar e = { .has_t = true, .t = one.t, .value = (double)one.t };
        if (exemplar_ring_add(r, series_of(one.series), &e, WINDOW)) {
            memmove(left, left + (n == PLACES), (n - (n == PLACES)) * sizeof *left);
            n -= n == PLACES;
            left[n++] = one;
        }
        for (unsigned i = 0; i < SERIES; i++)
            compare(r, left, n, i);
    }
    assert_int_equal(exemplar_ring_count(r), PLACES);
    exemplar_ring_free(r);
}

/* The last argument is the out-of-order window. An exemplar that is 10 ms late needs 11 ms. */
static void out_of_order_exemplars_without_window_are_rejected(void **state)
{
    (void)state;
    struct exemplar_ring *r = exemplar_ring_new(PLACES);
    const struct exemplar now = { .has_t = true, .t = 100, .value = 1 },
                          late = { .has_t = true, .t = 90, .value = 1 };
    assert_true(exemplar_ring_add(r, series_of(0), &now, 0));
    assert_int_equal(exemplar_ring_check(r, series_of(0), &late, 0), APPEND_EXEMPLAR_OUT_OF_ORDER);
    assert_int_equal(exemplar_ring_check(r, series_of(0), &late, 10), APPEND_EXEMPLAR_OUT_OF_ORDER);
    assert_int_equal(exemplar_ring_check(r, series_of(0), &late, 11), APPEND_OK);
    assert_false(exemplar_ring_add(r, series_of(0), &late, 0));
    assert_true(exemplar_ring_add(r, series_of(0), &late, 11));
    assert_false(exemplar_ring_add(r, series_of(0), &late, 11)); /* It is already stored. */
    exemplar_ring_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(out_of_order_exemplars_in_window_are_sorted),
        cmocka_unit_test(out_of_order_exemplars_without_window_are_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
