/* Two tables take turns: what is not asked for in a turn is not carried over, and goes with the next. */
#include "longterm/remote/receive/series_cache_int.h"

#include "base/mem.h"

#define TURN_MS      (30 * 60 * 1000)
#define CAPACITY_MIN 1024

void known_series_init(struct known_series *k)
{
    *k = (struct known_series){ 0 };
    lock_init(&k->lock);
}

void known_series_deinit(struct known_series *k)
{
    mem_free(k->now.v);
    mem_free(k->before.v);
    lock_deinit(&k->lock);
}

/* The slot of the key, or the free one where it would be. */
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

static void put(struct known_table *t, struct known_key key, series_ref ref)
{
    if (t->count * 4 >= t->capacity * 3)
        grow(t);
    struct known_slot *s = slot_of(t, key);
    t->count += s->ref == 0;
    *s = (struct known_slot){ key, ref };
}

void known_series_find(struct known_series *k, struct known_item *v, size_t n, wall_ms now)
{
    lock_take(&k->lock);
    if (now - k->began > TURN_MS) {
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
                put(&k->now, v[i].key, v[i].ref);
        }
    }
    lock_give(&k->lock);
}

void known_series_learn(struct known_series *k, struct known_item *v, size_t n)
{
    lock_take(&k->lock);
    for (size_t i = 0; i < n; i++)
        if (v[i].is_new && v[i].ref)
            put(&k->now, v[i].key, v[i].ref);
    lock_give(&k->lock);
}
