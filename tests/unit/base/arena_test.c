/* Tests arena allocation: zeroing, limits, block growth and the shared block pool. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/arena.h"
#include "base/buf.h"
#include "lib/alloc_count.h"

#include <pthread.h>

static bool all_zero(const void *p, size_t n)
{
    const char *c = p;
    for (size_t i = 0; i < n; i++)
        if (c[i])
            return false;
    return true;
}

static void arena_memory_is_aligned_and_zeroed_after_reset(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int round = 0; round < 3; round++) {
        for (size_t n = 0; n < 300; n++) {
            char *p = arena_alloc(&a, n);
            assert_int_equal((uintptr_t)p % _Alignof(max_align_t), 0);
            assert_true(all_zero(p, n));
            memset(p, 0xAA, n);
        }
        arena_reset(&a);
    }
    arena_deinit(&a);
}

/* Writes to every block that it allocates. The next user of a block must still see zeros. */
static void *recycle_blocks(void *arg)
{
    bool *clean = arg;
    *clean = true;
    for (size_t round = 0; round < 200; round++) {
        struct arena a;
        arena_init_recycled(&a, ARENA_NO_LIMIT);
        for (size_t i = 0; i < round % 7; i++) {
            size_t n = i % 2 ? 1u << 19 : (round * 977) % 65536;
            char *p = arena_alloc(&a, n);
            *clean &= all_zero(p, n);
            memset(p, 0xAA, n);
        }
        if (round % 5 == 0)
            arena_reset(&a);
        arena_deinit(&a);
    }
    return NULL;
}
static void arena_recycled_memory_is_zeroed_across_threads(void **state)
{
    (void)state;
    pthread_t other;
    bool mine, theirs;
    assert_int_equal(pthread_create(&other, NULL, recycle_blocks, &theirs), 0);
    recycle_blocks(&mine);
    assert_int_equal(pthread_join(other, NULL), 0);
    assert_true(mine);
    assert_true(theirs);
}

static void arena_byte_limit_is_enforced(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, 4096);
    assert_non_null(arena_try_alloc(&a, 4000));
    assert_null(arena_try_alloc(&a, 4000));
    assert_non_null(arena_try_alloc(&a, 64));
    assert_true(a.used_bytes <= 4096);
    arena_reset(&a);
    assert_non_null(arena_try_alloc(&a, 4096));
    assert_null(arena_try_alloc(&a, 1));
    arena_deinit(&a);
}

static void arena_overflowing_sizes_are_rejected(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_null(arena_try_alloc(&a, SIZE_MAX));
    assert_null(arena_try_alloc(&a, SIZE_MAX - 8));
    assert_null(arena_try_alloc_array(&a, SIZE_MAX / 2, 3));
    arena_deinit(&a);
}

static void reused_arena_does_not_call_malloc(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    arena_alloc(&a, 2000);
    arena_reset(&a);
    uint64_t before = alloc_count();
    for (int i = 0; i < 100; i++) {
        for (int k = 0; k < 10; k++)
            arena_alloc(&a, 200);
        arena_reset(&a);
    }
    assert_int_equal(alloc_count() - before, 0);
    arena_deinit(&a);
}

static void arena_strings_are_nul_terminated_copies(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    char text[] = "abc";
    struct str s = arena_str(&a, str_of(text, 3));
    text[0] = 'x';
    assert_string_equal(s.p, "abc");
    assert_string_equal(arena_cstr(&a, str_of(NULL, 0)), "");
    s = arena_concat(&a, (struct str[]){ STR("a"), STR_EMPTY, STR("bc") }, 3);
    assert_int_equal(s.n, 3);
    assert_string_equal(s.p, "abc");
    s = arena_printf(&a, "%s-%05d", "n", 42);
    assert_true(str_eq(s, STR("n-00042")));
    arena_deinit(&a);
}

static void large_arena_allocations_get_their_own_block(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    const size_t large_bytes = 10u << 20;
    char *large = arena_alloc(&a, large_bytes);
    char *small = arena_alloc(&a, 16);
    large[large_bytes - 1] = 1;
    *small = 2;

    /* The allocations do not overlap, and the large one does not inflate later blocks. */
    assert_true((uintptr_t)small >= (uintptr_t)large + large_bytes ||
                (uintptr_t)small + 16 <= (uintptr_t)large);
    assert_int_equal(large[large_bytes - 1], 1);
    assert_int_equal(a.used_bytes, large_bytes + 16);
    assert_true(a.block_bytes < large_bytes);
    arena_deinit(&a);
}

static void arena_array_growth_preserves_elements(void **state)
{
    (void)state;
    struct arena a;
    size_t *v = NULL, capacity = 0;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t n = 0; n < 100; n++) {
        ARENA_RESERVE(&a, v, capacity, n + 1);
        v[n] = n;
    }
    for (size_t n = 0; n < 100; n++)
        assert_int_equal(v[n], n);

    /* The capacity doubles, and 128 is the first size that holds 100 elements. */
    assert_int_equal(capacity, 128);
    arena_deinit(&a);
}

enum { MIB = 1 << 20 };

/* block_bytes is the size of the next block. Each round fills one block with two allocations, of
 * which the first is padded to 16 bytes. */
static void arena_block_size_doubles_to_1_mib_and_restarts_after_reset(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    const size_t first = a.block_bytes;
    for (size_t size = first, round = 0; round < 11; round++) {
        uint64_t before = alloc_count();
        char *begin = arena_alloc(&a, 1);
        assert_ptr_equal(arena_alloc(&a, size - 16), begin + 16); /* Fill the block exactly. */
        assert_int_equal(alloc_count() - before, 1);
        size = size < MIB / 2 ? 2 * size : MIB;
        assert_int_equal(a.block_bytes, size);
    }

    /* A reset keeps the first block, so the next one has twice its size. */
    arena_reset(&a);
    assert_int_equal(a.block_bytes, 2 * first);
    assert_int_equal(a.used_bytes, 0);
    arena_deinit(&a);
    assert_true(a.block_bytes == first && a.limit_bytes == ARENA_NO_LIMIT && !a.head);

    /* The maximum also applies when the kept block has 1 MiB. */
    arena_alloc(&a, MIB);
    arena_reset(&a);
    assert_int_equal(a.block_bytes, MIB);
    arena_deinit(&a);
}

/* Makes `blocks` allocations, deinitializes the arena, and returns the number of heap
 * allocations. */
static uint64_t count_heap_blocks(struct arena *a, size_t blocks, size_t bytes)
{
    uint64_t before = alloc_count();
    for (size_t i = 0; i < blocks; i++)
        arena_alloc(a, bytes);
    arena_deinit(a);
    return alloc_count() - before;
}

static void arena_pool_keeps_ten_full_size_blocks_for_reuse(void **state)
{
    (void)state;
    struct arena a, plain;
    arena_init_recycled(&a, ARENA_NO_LIMIT);
    arena_init(&plain, ARENA_NO_LIMIT);

    /* The pool keeps ten of eleven freed blocks, so the second run needs one from the heap. */
    count_heap_blocks(&a, /*blocks=*/11, MIB);
    assert_int_equal(count_heap_blocks(&a, /*blocks=*/11, MIB), 1);

    /* A small allocation uses the pool. An oversized one and an ordinary arena do not. */
    assert_int_equal(count_heap_blocks(&a, /*blocks=*/1, /*bytes=*/1), 0);
    assert_int_equal(count_heap_blocks(&a, /*blocks=*/1, MIB + 1), 1);
    assert_int_equal(count_heap_blocks(&plain, /*blocks=*/1, MIB), 1);

    /* Empty the pool, and then free a block of an ordinary arena and an oversized block. */
    struct arena holder = a;
    for (size_t i = 0; i < 10; i++)
        arena_alloc(&holder, MIB);
    count_heap_blocks(&plain, /*blocks=*/1, MIB);
    count_heap_blocks(&a, /*blocks=*/1, MIB + 1);
    assert_int_equal(count_heap_blocks(&a, /*blocks=*/1, MIB),
                     1); /* Neither block was added to the pool. */
    arena_deinit(&holder);
}

/* Allocations are rounded up to 16 bytes. With the NUL, each of the four copies takes 16 bytes for
 * 15 characters, and 32 bytes for 16. */
static void arena_string_copy_uses_length_plus_nul_rounded_up(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t n = 15; n <= 16; n++) {
        const struct str text = str_of("ABCDEFGHIJKLMNOPQ", n);
        const size_t each = n < 16 ? 16 : 32;
        assert_string_equal(arena_lower(&a, text).p,
                            n < 16 ? "abcdefghijklmno" : "abcdefghijklmnop");
        assert_int_equal(strlen(arena_str(&a, text).p), n);
        assert_int_equal(strlen(arena_concat(&a, &text, 1).p), n);
        assert_int_equal(strlen(arena_printf(&a, "%.*s", STR_ARG(text)).p), n);
        assert_int_equal(a.used_bytes, 4 * each);
        assert_ptr_not_equal(arena_alloc(&a, 0), arena_alloc(&a, 0));
        arena_reset(&a);
    }
    arena_deinit(&a);
}

/* Moves buffers of 2 MiB and of one byte less into the arena. The buffer must be left empty, and a
 * later allocation must not overwrite the text or its NUL. */
static void arena_takes_a_large_buffer_intact(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t n = 2 << 20; n < (2 << 20) + 2; n++) {
        struct buf b = { 0 };
        buf_fill(&b, 'x', n - 2);
        buf_byte(&b, 'y');
        const struct str text = arena_str_take(&a, &b);
        assert_string_equal(arena_cstr(&a, STR("next")), "next");
        assert_null(b.p);
        assert_int_equal(text.n, n - 1);
        assert_int_equal(strspn(text.p, "x"), n - 2);
        assert_string_equal(text.p + n - 2, "y");
    }
    arena_reset(&a);
    assert_int_equal(*ARENA_NEW(&a, uint64_t), 0);
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(arena_takes_a_large_buffer_intact),
        cmocka_unit_test(arena_array_growth_preserves_elements),
        cmocka_unit_test(arena_memory_is_aligned_and_zeroed_after_reset),
        cmocka_unit_test(arena_recycled_memory_is_zeroed_across_threads),
        cmocka_unit_test(arena_byte_limit_is_enforced),
        cmocka_unit_test(arena_overflowing_sizes_are_rejected),
        cmocka_unit_test(reused_arena_does_not_call_malloc),
        cmocka_unit_test(arena_strings_are_nul_terminated_copies),
        cmocka_unit_test(large_arena_allocations_get_their_own_block),
        cmocka_unit_test(arena_block_size_doubles_to_1_mib_and_restarts_after_reset),
        cmocka_unit_test(arena_pool_keeps_ten_full_size_blocks_for_reuse),
        cmocka_unit_test(arena_string_copy_uses_length_plus_nul_rounded_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
