/* Finds the slot of an alert by its fingerprint. The fingerprint index uses linear probing with
 * backward-shift deletion, like base/map.c.
 *
 * Invariant X1: no bucket is free between an entry's home bucket and its actual one. */
#include "alert/fp_index_int.h"

#include "base/mem.h"

static const size_t CAPACITY_MIN = 16;

static uint32_t tag_of(fingerprint fp)
{
    return (uint32_t)(fp ^ fp >> 32);
}

static size_t shard_of(fingerprint fp)
{
    return (size_t)(fp >> (64 - FP_SHARD_BITS));
}

void fp_index_deinit(struct fp_index *x)
{
    for (size_t i = 0; i < ARRAY_LEN(x->shards); i++)
        mem_free(x->shards[i].buckets);
}

static void insert(struct fp_shard *s, struct fp_bucket bucket)
{
    /* One bucket must stay free, so that every search terminates. */
    ASSERT(bucket.slot && s->count + 1 < s->capacity);
    size_t mask = s->capacity - 1, i = bucket.tag & mask;
    while (s->buckets[i].slot)
        i = (i + 1) & mask;
    s->buckets[i] = bucket;
}

static void grow(struct fp_shard *s)
{
    struct fp_shard old = *s;
    s->capacity = old.capacity ? old.capacity * 2 : CAPACITY_MIN;
    s->buckets = mem_alloc_array(s->capacity, sizeof *s->buckets);
    for (size_t i = 0; i < old.capacity; i++)
        if (old.buckets[i].slot)
            insert(s, old.buckets[i]);
    mem_free(old.buckets);
}

void fp_index_add(struct fp_index *x, fingerprint fp, uint32_t slot)
{
    struct fp_shard *s = &x->shards[shard_of(fp)];
    if (s->count + 1 > s->capacity - s->capacity / 4)
        grow(s);
    insert(s, (struct fp_bucket){ tag_of(fp), slot + 1 });
    s->count++;
}

void fp_index_remove(struct fp_index *x, fingerprint fp, uint32_t slot)
{
    struct fp_shard *s = &x->shards[shard_of(fp)];
    ASSERT(s->count > 0);

    size_t mask = s->capacity - 1, hole = tag_of(fp) & mask;
    while (s->buckets[hole].slot != slot + 1) {
        ASSERT(s->buckets[hole].slot); /* X1 */
        hole = (hole + 1) & mask;
    }

    /* Shift later entries back to close the gap (X1). */
    for (size_t i = (hole + 1) & mask; s->buckets[i].slot; i = (i + 1) & mask) {
        size_t home = s->buckets[i].tag & mask;
        if (((i - home) & mask) >= ((i - hole) & mask)) {
            s->buckets[hole] = s->buckets[i];
            hole = i;
        }
    }
    s->buckets[hole] = (struct fp_bucket){ 0 };
    s->count--;
}

bool fp_index_next(const struct fp_index *x, fingerprint fp, size_t *at, uint32_t *slot)
{
    const struct fp_shard *s = &x->shards[shard_of(fp)];
    if (s->count == 0)
        return false;

    uint32_t tag = tag_of(fp);
    size_t mask = s->capacity - 1;
    for (size_t i = *at == FP_INDEX_START ? tag & mask : (*at + 1) & mask; s->buckets[i].slot;
         i = (i + 1) & mask) {
        if (s->buckets[i].tag != tag)
            continue;
        *at = i;
        *slot = s->buckets[i].slot - 1;
        return true;
    }
    return false;
}
