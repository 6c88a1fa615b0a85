/* Caches the storage references of received series, so that a known series needs no label decoding
 * or index lookup. The cache has two generations of open-addressing hash tables. A series that is
 * not looked up during a whole generation is dropped at the next rotation. */
#include "longterm/remote/receive/series_cache_int.h"

#include "base/mem.h"

#define GENERATION_MS (30 * 60 * 1000)
#define CAPACITY_MIN  1024

void receive_cache_init(struct receive_cache *k)
{
    *k = (struct receive_cache){ 0 };
    mutex_init(&k->lock);
}

void receive_cache_deinit(struct receive_cache *k)
{
    mem_free(k->now.v);
    mem_free(k->before.v);
    mutex_deinit(&k->lock);
}

/* Returns the slot of the key, or the free slot where it belongs. */
static struct known_slot *slot_of(const struct known_table *t, struct known_key key)
{
    size_t i = key.a & (t->capacity - 1);
    while (t->v[i].ref && (t->v[i].key.a != key.a || t->v[i].key.b != key.b))
        i = (i + 1) & (t->capacity - 1);
    return &t->v[i];
}

static void grow(struct known_table *t)
{
    const struct known_table was = *t;
    t->capacity = was.capacity ? was.capacity * 2 : CAPACITY_MIN;
    t->v = mem_alloc_array(t->capacity, sizeof *t->v);
    for (size_t i = 0; i < was.capacity; i++)
        if (was.v[i].ref)
            *slot_of(t, was.v[i].key) = was.v[i];
    mem_free(was.v);
}

static void table_put(struct known_table *t, struct known_key key, series_ref ref)
{
    if (t->count * 4 >= t->capacity * 3)
        grow(t);
    struct known_slot *s = slot_of(t, key);
    t->count += s->ref == 0;
    *s = (struct known_slot){ key, ref };
}

void receive_cache_find(struct receive_cache *k, struct known_item *v, size_t n, wall_ms now)
{
    mutex_lock(&k->lock);
    if (now - k->began > GENERATION_MS) {
        mem_free(k->before.v);
        k->before = k->now;
        k->now = (struct known_table){ 0 };
        k->began = now;
    }

    for (size_t i = 0; i < n; i++)
        if (k->now.capacity)
            __builtin_prefetch(&k->now.v[v[i].key.a & (k->now.capacity - 1)]);

    for (size_t i = 0; i < n; i++) {
        v[i].ref = k->now.capacity ? slot_of(&k->now, v[i].key)->ref : 0;
        if (v[i].ref == 0 && k->before.capacity) {
            v[i].ref = slot_of(&k->before, v[i].key)->ref;
            if (v[i].ref)
                table_put(&k->now, v[i].key, v[i].ref);
        }
    }
    mutex_unlock(&k->lock);
}

void receive_cache_insert(struct receive_cache *k, struct known_item *v, size_t n)
{
    mutex_lock(&k->lock);
    for (size_t i = 0; i < n; i++)
        if (v[i].is_new && v[i].ref)
            table_put(&k->now, v[i].key, v[i].ref);
    mutex_unlock(&k->lock);
}
