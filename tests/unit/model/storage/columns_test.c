/* Tests the reuse of sample arrays and the names of metric types. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/storage/storage.h"

static void sample_array_reset_clears_samples_and_keeps_capacity(void **state)
{
    struct columns c = { 0 };
    (void)state;
    for (int64_t t = 0; t < 100; t++) {
        columns_push(&c, t, (double)-t);
        columns_push_histogram(&c, 100 + t, ARENA_NEW(columns_arena(&c), struct float_histogram));
        c.h[t]->count = (double)t;
    }
    for (int64_t t = 0; t < 100; t++)
        assert_true(c.t[t] == t && c.v[t] == (double)-t && c.ht[t] == 100 + t &&
                    c.h[t]->count == (double)t);

    /* A reset also clears the start timestamps and the arena of the histograms. */
    c.st = c.hst = c.t;
    const struct columns before = c;
    columns_reset(&c);
    assert_true(c.n == 0 && c.hn == 0 && !c.st && !c.hst && columns_arena(&c)->used_bytes == 0);

    /* Using the same capacity again does not reallocate. */
    columns_reserve(&c, before.capacity);
    for (int64_t t = 0; t < 100; t++)
        columns_push_histogram(&c, t, NULL);
    assert_true(c.t == before.t && c.ht == before.ht && c.capacity == before.capacity);

    /* Reserving beyond the capacity grows the arrays and keeps the samples. */
    columns_push(&c, 1, 1);
    columns_reserve(&c, before.capacity);
    assert_true(c.capacity > before.capacity && c.t[0] == 1);
    columns_deinit(&c);
    assert_true(!c.t && c.n == 0 && c.capacity == 0 && !c.memory_ready);
}

static void unrecognized_metric_type_prints_as_unknown(void **state)
{
    (void)state;
    assert_string_equal(series_type_text(SERIES_STATESET).p, "stateset");
    assert_string_equal(series_type_text(SERIES_STATESET + 1).p, "unknown");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sample_array_reset_clears_samples_and_keeps_capacity),
        cmocka_unit_test(unrecognized_metric_type_prints_as_unknown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
