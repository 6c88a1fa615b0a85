/* Tests heap allocation, array growth and checked integer conversions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/stopwatch.h"

#include <signal.h>
#include <stdbool.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static void allocated_memory_is_zeroed_and_never_null(void **state)
{
    (void)state;
    unsigned char *p = mem_alloc_array(100, 3);
    for (size_t i = 0; i < 300; i++)
        assert_int_equal(p[i], 0);
    void *a = mem_alloc(0), *b = mem_dup(NULL, 0), *c = mem_realloc(NULL, 0);
    assert_non_null(a);
    assert_non_null(b);
    assert_non_null(c);
    char *d = mem_dup("abc", 4);
    assert_string_equal(d, "abc");
    mem_free(a);
    mem_free(b);
    mem_free(c);
    mem_free(d);
    mem_free(p);
    mem_free(NULL);
}

/* Runs a function in a child process with its error output discarded. Returns true if it aborted.
 */
static bool aborts(void (*act)(void))
{
    pid_t child = fork();
    if (child == 0) {
        close(2);
        act();
        _exit(0);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

static void narrow_too_much(void)
{
    (void)u16_from_size(65536);
}

static void narrow_negative(void)
{
    (void)size_from_i64(-1);
}

static void overflow_array(void)
{
    mem_free(mem_alloc_array(SIZE_MAX / 2, 3));
}

static void out_of_range_size_conversion_aborts(void **state)
{
    (void)state;
    assert_true(aborts(narrow_too_much));
    assert_true(aborts(narrow_negative));
    assert_true(aborts(overflow_array));
}

static void in_range_size_conversion_keeps_the_value(void **state)
{
    (void)state;
    assert_int_equal(u32_from_size(UINT32_MAX), UINT32_MAX);
    assert_int_equal(u16_from_size(65535), 65535);
    assert_int_equal(int_from_size(5), 5);
    assert_int_equal(size_from_i64(7), 7);
}

static void a_stopwatch_never_runs_backwards(void **state)
{
    (void)state;
    struct stopwatch s = stopwatch_start();
    double last = 0;
    for (int i = 0; i < 1000; i++) {
        double now = stopwatch_seconds(s);
        assert_true(now >= last);
        last = now;
    }
}

static void heap_array_growth_preserves_elements(void **state)
{
    (void)state;
    size_t *v = NULL, capacity = 0;
    for (size_t n = 0; n < 100; n++) {
        MEM_RESERVE(v, capacity, n + 1);
        v[n] = n;
    }

    /* The capacity doubles, or grows to the requested size if doubling is not enough. */
    assert_int_equal(capacity, 128);
    MEM_RESERVE(v, capacity, 1000);
    assert_true(capacity == 1000 && v[0] == 0 && v[99] == 99);
    mem_free(v);
}

static int by_byte(const void *a, const void *b)
{
    return *(const char *)a - *(const char *)b;
}

static void sort_align_and_grow_helpers_handle_extreme_sizes(void **state)
{
    (void)state;
    char two[] = "ba";
    mem_sort(NULL, 0, 1, by_byte);
    mem_sort(two, 2, 1, by_byte);
    assert_string_equal(two, "ab");
    void *p = mem_alloc_aligned(/*alignment=*/4096, 8192);
    assert_int_equal((uintptr_t)p % 4096, 0);
    mem_free(p);

    /* The smallest capacity is 8. Doubling just below SIZE_MAX does not overflow. */
    assert_int_equal(mem_grow(/*capacity=*/3, /*need=*/4), 8);
    assert_true(mem_grow(SIZE_MAX / 2, SIZE_MAX / 2 + 1) == SIZE_MAX - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(heap_array_growth_preserves_elements),
        cmocka_unit_test(allocated_memory_is_zeroed_and_never_null),
        cmocka_unit_test(out_of_range_size_conversion_aborts),
        cmocka_unit_test(in_range_size_conversion_keeps_the_value),
        cmocka_unit_test(a_stopwatch_never_runs_backwards),
        cmocka_unit_test(sort_align_and_grow_helpers_handle_extreme_sizes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
