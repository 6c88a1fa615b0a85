/* Tests the memory structures of the head: the pool allocator, the chunk buffer that uses it, and
 * packed arrays. Data must read back as it was written. The expected numbers of slabs and bytes are
 * calculated from the size classes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "tsdb/head/chunk_buffer_int.h"
#include "tsdb/head/packed_array_int.h"

enum {
    SLAB_BYTES = 64 << 10,
    BLOCK_BYTES = 1024, /* The size with which the tests fill slabs. */
    BLOCKS_PER_SLAB = SLAB_BYTES / BLOCK_BYTES,
    UNWRITTEN = 0xa5,
};

static const size_t class_sizes[] = { 8,   16,  24,  32,  40,  48,  56,  64,   72,   80,
                                      88,  96,  104, 112, 120, 128, 160, 192,  224,  256,
                                      320, 384, 448, 512, 640, 768, 896, 1024, 1152, 1536 };

static struct pool pool;

static int set_up(void **state)
{
    (void)state;
    memset(&pool, UNWRITTEN, sizeof pool); /* The pool must not rely on zeroed memory. */
    head_pool_init(&pool);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    head_pool_deinit(&pool);
    return 0;
}

#define POOL_TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

static size_t smallest_class_for(size_t size)
{
    size_t index = 0;
    while (class_sizes[index] < size)
        index++;
    return index;
}

struct allocation {
    char *bytes;
    size_t size;
};

/* Allocates a block and overwrites all of it. */
static struct allocation allocate(size_t size)
{
    struct allocation block;
    block.bytes = head_pool_alloc(&pool, size, &block.size);
    memset(block.bytes, 1, block.size);
    return block;
}

static void allocate_many(size_t count, size_t size)
{
    for (size_t i = 0; i < count; i++)
        allocate(size);
}

static void release(struct allocation block)
{
    head_pool_free(&pool, block.bytes, block.size);
}

/* ---- The allocator ---- */

static void block_gets_the_smallest_size_class_that_fits(void **state)
{
    (void)state;
    for (size_t size = 0; size <= POOL_BLOCK_MAX; size++) {
        const struct allocation block = allocate(size);
        assert_int_equal(block.size, class_sizes[smallest_class_for(size)]);
        release(block);
    }
}

static void block_above_the_largest_class_uses_no_slab(void **state)
{
    (void)state;
    const struct allocation block = allocate(POOL_BLOCK_MAX + 1);

    assert_int_equal(block.size, 1537);
    assert_int_equal(pool.slabs_count, 0);
    release(block);
}

static void freeing_null_has_no_effect(void **state)
{
    (void)state;
    head_pool_free(&pool, NULL, 16);

    assert_non_null(allocate(16).bytes);
}

static void freed_blocks_are_reused_in_reverse_order(void **state)
{
    (void)state;
    for (size_t size = 0; size <= POOL_BLOCK_MAX; size++) {
        const struct allocation first = allocate(size);
        const struct allocation second = allocate(size);
        release(first);
        release(second);

        assert_ptr_equal(allocate(size).bytes, second.bytes);
        assert_ptr_equal(allocate(size).bytes, first.bytes);
        release(first);
        release(second);
    }

    assert_int_equal(pool.slabs_count, POOL_CLASSES);
}

enum { SMALL_SLABS = (4 << 20) / SLAB_BYTES, BLOCKS_PER_HUGE_PAGE = MEM_HUGE_BYTES / BLOCK_BYTES };

/* Checks that the pool grows for the next block, and not again for this many blocks in all. */
static void expect_new_slab_holds(size_t blocks)
{
    const size_t slabs_before = pool.slabs_count;
    for (size_t i = 0; i < blocks; i++) {
        allocate(BLOCK_BYTES);
        assert_int_equal(pool.slabs_count, slabs_before + 1);
    }
}

static void pool_grows_by_huge_pages_after_4_mib(void **state)
{
    (void)state;
    for (size_t i = 0; i < SMALL_SLABS; i++)
        expect_new_slab_holds(BLOCKS_PER_SLAB);

    expect_new_slab_holds(BLOCKS_PER_HUGE_PAGE);
    expect_new_slab_holds(BLOCKS_PER_HUGE_PAGE);
    assert_int_equal((uintptr_t)pool.slabs[SMALL_SLABS] % MEM_HUGE_BYTES, 0);
}

static void blocks_are_aligned_and_do_not_overlap(void **state)
{
    (void)state;
    static size_t *blocks[SMALL_SLABS * BLOCKS_PER_SLAB + BLOCKS_PER_HUGE_PAGE + 1];
    const size_t last_word = BLOCK_BYTES / sizeof(size_t) - 1;

    for (size_t i = 0; i < ARRAY_LEN(blocks); i++) {
        blocks[i] = (void *)allocate(BLOCK_BYTES).bytes;
        blocks[i][0] = i;
        blocks[i][last_word] = i;
    }

    for (size_t i = 0; i < ARRAY_LEN(blocks); i++) {
        assert_int_equal((uintptr_t)blocks[i] % POOL_LINE, 0);
        assert_int_equal(blocks[i][0], i);
        assert_int_equal(blocks[i][last_word], i);
    }
}

static void trimming_keeps_used_blocks_and_frees_slabs_for_other_sizes(void **state)
{
    (void)state;
    enum { SLABS = 10, KEPT = 100 };
    struct allocation blocks[SLABS * BLOCKS_PER_SLAB];
    for (size_t i = 0; i < ARRAY_LEN(blocks); i++)
        blocks[i] = allocate(BLOCK_BYTES);
    blocks[KEPT].bytes[0] = 'a';
    for (size_t i = 0; i < ARRAY_LEN(blocks); i++)
        if (i != KEPT)
            release(blocks[i]);

    head_pool_trim(&pool);

    /* Nine slabs now serve another size, and the tenth still has its free blocks. */
    allocate_many((SLABS - 1) * 2 * BLOCKS_PER_SLAB, BLOCK_BYTES / 2);
    allocate_many(BLOCKS_PER_SLAB - 1, BLOCK_BYTES);
    assert_int_equal(pool.slabs_count, SLABS);
    assert_int_equal(blocks[KEPT].bytes[0], 'a');
}

/* ---- The chunk buffer ---- */

enum { CHUNK_BYTES = 700, WRITE_BYTES_MAX = 299 };

/* Checks that a copy of this range has the expected bytes, and writes nothing after them. */
static void expect_range(const struct piece *buffer, const uint8_t *expected, size_t from,
                         size_t to)
{
    uint8_t copy[CHUNK_BYTES + 1];
    memset(copy, UNWRITTEN, sizeof copy);
    chunk_buffer_copy(buffer, from, to, copy);
    assert_memory_equal(copy + from, expected + from, to - from);
    assert_int_equal(copy[to], UNWRITTEN);
}

/* Fills a buffer, checks it after each write, and frees it. Each write replaces the last
 * overlap_bytes of the one before it. */
static void fill_and_check_buffer(size_t write_bytes, size_t overlap_bytes)
{
    uint8_t expected[CHUNK_BYTES];
    struct piece *buffer = NULL;
    size_t length = 0;
    for (size_t offset = 0; offset + write_bytes <= CHUNK_BYTES; offset = length - overlap_bytes) {
        for (size_t i = 0; i < write_bytes; i++)
            expected[offset + i] = (uint8_t)(offset + i * 7 + write_bytes);
        chunk_buffer_write(&pool, &buffer, length, offset, expected + offset, write_bytes);
        length = offset + write_bytes;

        expect_range(buffer, expected, 0, length);
        expect_range(buffer, expected, offset, length);
    }

    chunk_buffer_free(&pool, &buffer);
    assert_null(buffer);
    chunk_buffer_free(&pool, &buffer); /* An empty buffer may be freed too. */
}

/* One full buffer has a piece of 64 bytes and six of 128. A leak would have needed more. */
static void expect_pieces_were_reused(void)
{
    assert_int_equal(pool.classes[smallest_class_for(64)].slab_left, SLAB_BYTES - 64);
    assert_int_equal(pool.classes[smallest_class_for(128)].slab_left, SLAB_BYTES - 6 * 128);
}

static void chunk_buffer_grows_by_writes_of_any_size(void **state)
{
    (void)state;
    for (size_t write_bytes = 2; write_bytes <= WRITE_BYTES_MAX; write_bytes++)
        fill_and_check_buffer(write_bytes, /*overlap_bytes=*/0);

    expect_pieces_were_reused();
}

static void chunk_buffer_write_can_replace_the_last_byte(void **state)
{
    (void)state;
    for (size_t write_bytes = 2; write_bytes <= WRITE_BYTES_MAX; write_bytes++)
        fill_and_check_buffer(write_bytes, /*overlap_bytes=*/1);

    expect_pieces_were_reused();
}

/* ---- Packed arrays ---- */

static void expect_values_survive_packing(const uint32_t *values, size_t count, unsigned width)
{
    assert_int_equal(packed_array_width(values, count), width);
    uint64_t *words = test_malloc(packed_array_bytes(count, width));
    packed_array_fill(words, width, values, count);
    for (size_t i = 0; i < count; i++)
        assert_int_equal(packed_array_get(words, width, i), values[i]);
    test_free(words);
}

static void packed_array_keeps_integers_of_every_width(void **state)
{
    (void)state;
    for (unsigned width = 1; width <= 32; width++) {
        /* The first value needs the full width. A multiplicative hash scatters the others. */
        uint32_t values[70] = { UINT32_MAX >> (32 - width) };
        for (uint32_t i = 1; i < ARRAY_LEN(values); i++)
            values[i] = (i * 2654435761u) >> (32 - width);

        for (size_t count = 1; count <= ARRAY_LEN(values); count++)
            expect_values_survive_packing(values, count, width);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        POOL_TEST(block_gets_the_smallest_size_class_that_fits),
        POOL_TEST(block_above_the_largest_class_uses_no_slab),
        POOL_TEST(freeing_null_has_no_effect),
        POOL_TEST(freed_blocks_are_reused_in_reverse_order),
        POOL_TEST(pool_grows_by_huge_pages_after_4_mib),
        POOL_TEST(blocks_are_aligned_and_do_not_overlap),
        POOL_TEST(trimming_keeps_used_blocks_and_frees_slabs_for_other_sizes),
        POOL_TEST(chunk_buffer_grows_by_writes_of_any_size),
        POOL_TEST(chunk_buffer_write_can_replace_the_last_byte),
        POOL_TEST(packed_array_keeps_integers_of_every_width),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
