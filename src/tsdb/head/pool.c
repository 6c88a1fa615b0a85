/* Allocates the small objects of the head, such as open chunks and label arrays. It is a slab
 * allocator with size classes. Above the smallest sizes, a class is at most a third larger than the
 * previous one, so little space is wasted inside blocks. */
#include "tsdb/head/pool_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/pages.h"

#include <stdbool.h>
#include <string.h>

#define SLAB_BYTES (64u << 10) /* Slabs are aligned to their size. */
/* From this pool size on, slabs are cut from huge pages, because blocks are accessed in random
 * order. */
#define LARGE_POOL (4u << 20)

_Static_assert(SLAB_BYTES % POOL_LINE == 0, "blocks of a line do not cross one");
_Static_assert(MEM_HUGE_BYTES % SLAB_BYTES == 0, "a huge page is cut into whole slabs");

static const uint16_t class_bytes[POOL_CLASSES] = {
    8,   16,  24,  32,  40,  48,  56,  64,  72,  80,  88,  96,  104,  112,  120,
    128, 160, 192, 224, 256, 320, 384, 448, 512, 640, 768, 896, 1024, 1152, POOL_BLOCK_MAX
};

static size_t class_of(size_t size)
{
    /* The first 16 classes are the multiples of 8. */
    if (size <= 128)
        return size ? (size - 1) / 8 : 0;
    size_t i = 16;
    while (class_bytes[i] < size)
        i++;
    return i;
}

void head_pool_init(struct pool *pool)
{
    *pool = (struct pool){ 0 };
    for (size_t i = 0; i < POOL_CLASSES; i++)
        mutex_init(&pool->classes[i].lock);
    mutex_init(&pool->slabs_lock);
}

void head_pool_deinit(struct pool *pool)
{
    for (size_t i = 0; i < pool->slabs_count; i++)
        mem_free(pool->slabs[i]);
    mem_free(pool->slabs);
    mem_free(pool->empty);
    for (size_t i = 0; i < POOL_CLASSES; i++)
        mutex_deinit(&pool->classes[i].lock);
    mutex_deinit(&pool->slabs_lock);
}

static uint8_t *new_slab(struct pool *pool)
{
    mutex_lock(&pool->slabs_lock);
    if (pool->empty_count > 0) {
        uint8_t *slab = pool->empty[--pool->empty_count];
        mutex_unlock(&pool->slabs_lock);
        return slab;
    }

    if (pool->uncut_bytes == 0) {
        bool large = pool->slabs_count >= LARGE_POOL / SLAB_BYTES;
        pool->uncut_bytes = large ? MEM_HUGE_BYTES : SLAB_BYTES;
        /* The array doubles whenever its length reaches a power of two. */
        if ((pool->slabs_count & (pool->slabs_count - 1)) == 0)
            pool->slabs = mem_realloc_array(
                pool->slabs, pool->slabs_count ? 2 * pool->slabs_count : 1, sizeof(void *));
        pool->slabs[pool->slabs_count++] =
            mem_alloc_aligned(large ? MEM_HUGE_BYTES : SLAB_BYTES, pool->uncut_bytes);
        if (large)
            mem_make_huge(pool->slabs[pool->slabs_count - 1]);
    }

    ASSERT(pool->uncut_bytes >= SLAB_BYTES);
    pool->uncut_bytes -= SLAB_BYTES;
    uint8_t *slab = (uint8_t *)pool->slabs[pool->slabs_count - 1] + pool->uncut_bytes;
    mutex_unlock(&pool->slabs_lock);
    return slab;
}

void *head_pool_alloc(struct pool *pool, size_t size, size_t *got)
{
    if (size > POOL_BLOCK_MAX) {
        *got = size;
        return mem_realloc(NULL, size);
    }

    size_t class_index = class_of(size);
    size_t bytes = class_bytes[class_index];
    ASSERT(bytes >= size);
    struct pool_class *size_class = &pool->classes[class_index];
    *got = bytes;

    mutex_lock(&size_class->lock);
    void *block = size_class->free;
    if (block) {
        memcpy(&size_class->free, block, sizeof size_class->free);
    } else {
        if (size_class->slab_left < bytes) {
            size_class->slab = new_slab(pool);
            size_class->slab_left = SLAB_BYTES;
        }
        block = size_class->slab;
        size_class->slab += bytes;
        size_class->slab_left -= bytes;
    }
    mutex_unlock(&size_class->lock);
    return block;
}

void head_pool_free(struct pool *pool, void *block, size_t got)
{
    if (!block)
        return;
    if (got > POOL_BLOCK_MAX) {
        mem_free(block);
        return;
    }

    struct pool_class *size_class = &pool->classes[class_of(got)];
    mutex_lock(&size_class->lock);
    ASSERT(size_class->slab != NULL);  /* The class must have allocated a block before. */
    ASSERT(size_class->free != block); /* This detects an immediate double free. */
    memcpy(block, &size_class->free, sizeof size_class->free);
    size_class->free = block;
    mutex_unlock(&size_class->lock);
}

static void *next_free(const void *block)
{
    void *next;
    memcpy(&next, block, sizeof next);
    return next;
}

static uintptr_t slab_of(const void *block)
{
    return (uintptr_t)block / SLAB_BYTES * SLAB_BYTES;
}

static void trim_class(struct pool *pool, struct pool_class *size_class, size_t blocks_per_slab)
{
    mutex_lock(&size_class->lock);
    void *blocks = size_class->free;
    size_class->free = NULL;
    mutex_unlock(&size_class->lock);

    struct int_map64 free_counts = { 0 }; /* By the address of the slab. */
    for (void *block = blocks; block; block = next_free(block))
        int_map64_add(&free_counts, slab_of(block), 1);

    /* The free blocks of partly used slabs go back to the class. */
    while (blocks) {
        void *block = blocks;
        blocks = next_free(block);
        if (int_map64_get(&free_counts, slab_of(block)) < blocks_per_slab)
            head_pool_free(pool, block, class_bytes[size_class - pool->classes]);
    }

    for (size_t cursor = 0; int_map64_next(&free_counts, &cursor);) {
        const uintptr_t slab = int_map64_key_at(&free_counts, cursor);
        if (int_map64_get(&free_counts, slab) < blocks_per_slab)
            continue;
        pages_discard((void *)slab, SLAB_BYTES);
        mutex_lock(&pool->slabs_lock);
        MEM_RESERVE(pool->empty, pool->empty_capacity, pool->empty_count + 1);
        pool->empty[pool->empty_count++] = (void *)slab;
        mutex_unlock(&pool->slabs_lock);
    }
    int_map64_deinit(&free_counts);
}

void head_pool_trim(struct pool *pool)
{
    for (size_t i = 0; i < POOL_CLASSES; i++)
        trim_class(pool, &pool->classes[i], SLAB_BYTES / class_bytes[i]);
}
