/* An allocator for the small objects of the head: open chunks, label arrays and chunk lists. Blocks
 * of fixed size classes are cut from slabs, so that millions of them need no headers and do not
 * fragment the heap. A freed block is reused within its class. head_pool_trim() returns the memory
 * of empty slabs, which any class can then use again.
 *
 * Blocks may be allocated and freed on any thread. Each class has its own lock. */
#ifndef TOCSIN_TSDB_HEAD_POOL_INT_H
#define TOCSIN_TSDB_HEAD_POOL_INT_H

#include "base/lock.h"

#include <stddef.h>
#include <stdint.h>

#define POOL_CLASSES   30
#define POOL_LINE      64   /* The cache line size. Blocks of this size are aligned to it. */
#define POOL_BLOCK_MAX 1536 /* Larger blocks come from the heap. */

struct pool_class {
    _Alignas(64) struct mutex lock; /* Rank 6. */
    void *free;                     /* The free list, linked through the blocks. */
    uint8_t *slab;                  /* The unused part of the newest slab. */
    size_t slab_left;
};
struct pool {
    struct pool_class classes[POOL_CLASSES];
    struct mutex slabs_lock; /* Rank 9. */
    void **slabs;
    size_t slabs_count;
    size_t uncut_bytes; /* Unused bytes at the start of the last allocation in `slabs`. */
    void **empty;       /* The slabs that head_pool_trim() has taken from their classes. */
    size_t empty_count, empty_capacity;
};
void head_pool_init(struct pool *pool);
void head_pool_deinit(struct pool *pool);

/* Returns an uninitialized block of at least `size` bytes and sets *got to its actual size. */
void *head_pool_alloc(struct pool *pool, size_t size, size_t *got);

/* Frees a block, which may be NULL. `got` is its requested or its actual size. */
void head_pool_free(struct pool *pool, void *block, size_t got);

/* Returns the memory of the slabs without used blocks to the system. It visits every free block,
 * but holds no lock while it does so. */
void head_pool_trim(struct pool *pool);

#endif
