/* Hashes come out as qsort() has them, however many they are and in whichever bytes they differ. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "notify/notifier_int.h"

static int ascending(const void *a, const void *b)
{
    return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

static void any_number_of_hashes_is_sorted(void **state)
{
    static const uint64_t masks[] = { UINT64_MAX, 0, 1, 0xFF, 0xFF00000000000000, 0x8000000000010100, 0xFF00FF };
    struct arena scratch;
    struct rng rng;
    (void)state;
    arena_init(&scratch, ARENA_NO_LIMIT);
    rng_seed(&rng, 1);
    for (size_t n = 0; n < 600; n += n < 40 ? 1 : 111)
        for (size_t k = 0; k < ARRAY_LEN(masks); k++) {
            uint64_t *got = mem_alloc_array(n, sizeof *got);
            for (size_t i = 0; i < n; i++)
                got[i] = rng_u64(&rng) & masks[k];
            uint64_t *want = mem_dup(got, n * sizeof *got);
            mem_sort(want, n, sizeof *want, ascending);
            notify_sort_hashes(&scratch, got, n);
            assert_memory_equal(got, want, n * sizeof *got);
            mem_free(got);
            mem_free(want);
        }
    arena_deinit(&scratch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_number_of_hashes_is_sorted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
