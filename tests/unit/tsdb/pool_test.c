/* Tests the pool allocator and the chunk buffer that uses it. Allocated blocks must not overlap,
 * and freed blocks must be reused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "tsdb/head/chunk_buffer_int.h"
#include "tsdb/head/packed_array_int.h"

#define SLAB_BYTES (64u << 10)

/* For every size, checks the granted size and that freed blocks are reused in reverse order. The
 * last size, 1537, exceeds POOL_BLOCK_MAX and belongs to no class. */
static void head_allocator_uses_smallest_fitting_size_class(void **state)
{
    static const size_t classes[] = { 8,   16,  24,  32,  40,  48,   56,   64,   72,  80,  88,
                                      96,  104, 112, 120, 128, 160,  192,  224,  256, 320, 384,
                                      448, 512, 640, 768, 896, 1024, 1152, 1536, 1537 };
    struct pool p;
    size_t got;
    (void)state;
    memset(&p, 0xa5, sizeof p);
    head_pool_init(&p);
    head_pool_free(&p, NULL, 16);
    for (size_t size = 0, k = 0; size <= POOL_BLOCK_MAX + 1; size++) {
        k += size > classes[k];
        void *first = head_pool_alloc(&p, size, &got), *second = head_pool_alloc(&p, size, &got);
        assert_int_equal(got, classes[k]);
        memset(second, 1, got);
        head_pool_free(&p, first, got);
        head_pool_free(&p, second, got);
        if (size <= POOL_BLOCK_MAX) {
            assert_ptr_equal(head_pool_alloc(&p, size, &got), second);
            assert_ptr_equal(head_pool_alloc(&p, size, &got), first);
            head_pool_free(&p, first, got);
            head_pool_free(&p, second, got);
        }
    }
    assert_int_equal(p.slabs_count, POOL_CLASSES);
    head_pool_deinit(&p);
}

/* Blocks of 1 KiB fill 64 slabs of 64 KiB and one huge page, and start a second one. Each block has
 * its number at both ends, which reveals any overlap. */
static void head_allocator_fills_slabs_and_uses_huge_pages_after_4_mib(void **state)
{
    enum {
        PER_SLAB = SLAB_BYTES / 1024,
        SMALL = 64 * PER_SLAB,
        PER_HUGE = MEM_HUGE_BYTES / 1024,
        ALL = SMALL + PER_HUGE + 1
    };
    static size_t *blocks[ALL];
    struct pool p;
    size_t got;
    (void)state;
    head_pool_init(&p);
    for (size_t i = 0; i < ALL; i++) {
        blocks[i] = head_pool_alloc(&p, 1024, &got);
        blocks[i][0] = blocks[i][1024 / sizeof(size_t) - 1] = i;
        assert_int_equal((uintptr_t)blocks[i] % POOL_LINE, 0);
        assert_int_equal(p.slabs_count, i < SMALL ? i / PER_SLAB + 1 : 65 + (i - SMALL) / PER_HUGE);
    }
    for (size_t i = 0; i < ALL; i++)
        assert_true(blocks[i][0] == i && blocks[i][1024 / sizeof(size_t) - 1] == i);
    assert_int_equal((uintptr_t)p.slabs[64] % MEM_HUGE_BYTES, 0);
    head_pool_deinit(&p);
}

/* Fills a buffer in writes of `step` bytes, and reads back all of it and the new part each time.
 * With an odd step, each write also replaces the previous last byte. */
static void head_chunk_buffer_grows_by_any_step_and_frees_everything(void **state)
{
    uint8_t bytes[700], copy[sizeof bytes];
    struct pool p;
    (void)state;
    head_pool_init(&p);
    for (size_t step = 2; step < 300; step++) {
        struct piece *newest = NULL;
        for (size_t had = 0, at = 0; at + step <= sizeof bytes;
             had = at + step, at = had - step % 2) {
            for (size_t i = 0; i < step; i++)
                bytes[at + i] = (uint8_t)(at + i * 7 + step);
            chunk_buffer_write(&p, &newest, had, at, bytes + at, step);
            memset(copy, 0xa5, sizeof copy);
            chunk_buffer_copy(newest, 0, at + step, copy);
            assert_true(memcmp(copy, bytes, at + step) == 0 &&
                        (at + step == sizeof copy || copy[at + step] == 0xa5));
            memset(copy, 0xa5, sizeof copy);
            chunk_buffer_copy(newest, at, at + step, copy);
            assert_memory_equal(copy + at, bytes + at, step);
        }
        chunk_buffer_free(&p, &newest);
        assert_null(newest);
        chunk_buffer_free(&p, &newest);
    }

    /* All rounds together used only one piece of 64 bytes and six of 128, so none leaked. */
    assert_int_equal(p.classes[7].slab_left, SLAB_BYTES - POOL_LINE);
    assert_int_equal(p.classes[15].slab_left, SLAB_BYTES - 6 * 2 * POOL_LINE);
    head_pool_deinit(&p);
}

static void packed_array_keeps_integers_of_every_width(void **state)
{
    (void)state;
    for (unsigned width = 1; width <= 32; width++) {
        uint32_t values[70] = { UINT32_MAX >> (32 - width) };
        for (uint32_t i = 1; i < ARRAY_LEN(values); i++)
            values[i] = (i * 2654435761u) >> (32 - width);

        for (size_t n = 1; n <= ARRAY_LEN(values); n++) {
            assert_int_equal(packed_array_width(values, n), width);
            uint64_t *words = test_malloc(packed_array_bytes(n, width));
            packed_array_fill(words, width, values, n);
            for (size_t i = 0; i < n; i++)
                assert_int_equal(packed_array_get(words, width, i), values[i]);
            test_free(words);
        }
    }
}

/* Fills ten slabs with 1 KiB blocks and frees all blocks but one. After trimming, nine slabs must
 * serve 512-byte blocks and the tenth its 63 free blocks, without a new slab. */
static void trimming_keeps_used_blocks_and_frees_slabs_for_other_sizes(void **state)
{
    (void)state;
    enum { PER_SLAB = 64, SLABS = 10, KEPT = 100 };
    char *blocks[PER_SLAB * SLABS];
    struct pool p;
    size_t got;
    head_pool_init(&p);
    for (size_t i = 0; i < PER_SLAB * SLABS; i++)
        blocks[i] = memset(head_pool_alloc(&p, 1024, &got), 'a', 1024);
    for (size_t i = 0; i < PER_SLAB * SLABS; i++)
        if (i != KEPT)
            head_pool_free(&p, blocks[i], 1024);

    head_pool_trim(&p);
    for (size_t i = 0; i < 2 * PER_SLAB * (SLABS - 1); i++)
        memset(head_pool_alloc(&p, 512, &got), 'b', 512);
    for (size_t i = 0; i < PER_SLAB - 1; i++)
        memset(head_pool_alloc(&p, 1024, &got), 'b', 1024);
    assert_int_equal(p.slabs_count, SLABS);
    assert_int_equal(blocks[KEPT][0], 'a');
    head_pool_deinit(&p);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(head_allocator_uses_smallest_fitting_size_class),
        cmocka_unit_test(head_allocator_fills_slabs_and_uses_huge_pages_after_4_mib),
        cmocka_unit_test(trimming_keeps_used_blocks_and_frees_slabs_for_other_sizes),
        cmocka_unit_test(head_chunk_buffer_grows_by_any_step_and_frees_everything),
        cmocka_unit_test(packed_array_keeps_integers_of_every_width),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
