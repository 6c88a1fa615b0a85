/* Allocates the small objects of the head, such as open chunks and label arrays. A slab allocator
 * with size classes. Above the smallest sizes, a class is at most a third larger than the previous
 * one, so little space is wasted inside blocks. */
#include "tsdb/head/pool_int.h"

#include "base/mem.h"

#include <stdbool.h>
#include <string.h>

#define SLAB_BYTES (64u << 10)
/* From this pool size on, slabs are cut from huge pages, because blocks are accessed in random
 * order. */
#define LARGE_POOL (4u << 20)

_Static_assert(SLAB_BYTES % POOL_LINE == 0, "blocks of a line do not cross one");
_Static_assert(MEM_HUGE_BYTES % SLAB_BYTES == 0, "a huge page is cut into whole slabs");

static const uint16_t class_bytes[POOL_CLASSES] = {
    16,  32,  48,  64,  80,  96,  112, 128, 160,  192,  224,
    256, 320, 384, 448, 512, 640, 768, 896, 1024, 1152, POOL_BLOCK_MAX
};

static size_t class_of(size_t size)
{
    if (size <= 128)
        return size ? (size - 1) / 16 : 0;
    size_t i = 8;
    while (class_bytes[i] < size)
        i++;
    return i;
}

void pool_init(struct pool *p)
{
    *p = (struct pool){ 0 };
    for (size_t i = 0; i < POOL_CLASSES; i++)
        mutex_init(&p->classes[i].lock);
    mutex_init(&p->slabs_lock);
}

void pool_deinit(struct pool *p)
{
    for (size_t i = 0; i < p->slabs_count; i++)
        mem_free(p->slabs[i]);
    mem_free(p->slabs);
    for (size_t i = 0; i < POOL_CLASSES; i++)
        mutex_deinit(&p->classes[i].lock);
    mutex_deinit(&p->slabs_lock);
}

static uint8_t *new_slab(struct pool *p)
{
    mutex_lock(&p->slabs_lock);
    if (p->uncut_bytes == 0) {
        bool large = p->slabs_count >= LARGE_POOL / SLAB_BYTES;
        p->uncut_bytes = large ? MEM_HUGE_BYTES : SLAB_BYTES;
        if ((p->slabs_count & (p->slabs_count - 1)) == 0)
            p->slabs = mem_realloc_array(p->slabs, p->slabs_count ? 2 * p->slabs_count : 1,
                                         sizeof(void *));
        p->slabs[p->slabs_count++] =
            mem_alloc_aligned(large ? MEM_HUGE_BYTES : POOL_LINE, p->uncut_bytes);
        if (large)
            mem_make_huge(p->slabs[p->slabs_count - 1]);
    }

    ASSERT(p->uncut_bytes >= SLAB_BYTES);
    p->uncut_bytes -= SLAB_BYTES;
    uint8_t *slab = (uint8_t *)p->slabs[p->slabs_count - 1] + p->uncut_bytes;
    mutex_unlock(&p->slabs_lock);
    return slab;
}

void *pool_alloc(struct pool *p, size_t size, size_t *got)
{
    if (size > POOL_BLOCK_MAX) {
        *got = size;
        return mem_realloc(NULL, size);
    }

    size_t k = class_of(size), bytes = class_bytes[k];
    ASSERT(bytes >= size);
    struct pool_class *c = &p->classes[k];
    *got = bytes;

    mutex_lock(&c->lock);
    void *block = c->free;
    if (block) {
        memcpy(&c->free, block, sizeof c->free);
    } else {
        if (c->slab_left < bytes) {
            c->slab = new_slab(p);
            c->slab_left = SLAB_BYTES;
        }
        block = c->slab;
        c->slab += bytes;
        c->slab_left -= bytes;
    }
    mutex_unlock(&c->lock);
    return block;
}

void pool_free(struct pool *p, void *block, size_t got)
{
    if (!block)
        return;
    if (got > POOL_BLOCK_MAX) {
        mem_free(block);
        return;
    }

    struct pool_class *c = &p->classes[class_of(got)];
    mutex_lock(&c->lock);
    ASSERT(c->slab != NULL);  /* The class must have allocated a block before. */
    ASSERT(c->free != block); /* This detects an immediate double free. */
    memcpy(block, &c->free, sizeof c->free);
    c->free = block;
    mutex_unlock(&c->lock);
}
