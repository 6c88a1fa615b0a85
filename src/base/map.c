/* Implements the hash tables with open addressing and linear probing.
 *
 * The capacity is 0 or a power of two. A table grows before it is more than 3/4 full, so every
 * probe sequence ends at a free slot. Removal shifts later entries back instead of leaving
 * tombstones, so a long-lived table does not slow down. */
#include "base/map.h"

#include "base/mem.h"

static const size_t CAPACITY_MIN = 8;
static const union map_value NO_VALUE = { .integer = 0 };

static inline bool is_set(union map_value value)
{
    _Static_assert(sizeof value.pointer == sizeof value.integer, "One test must cover both.");
    return value.integer != 0;
}

static bool is_full(size_t count, size_t capacity)
{
    return count + 1 > capacity - capacity / 4;
}

/* String keys */

void map_deinit(struct map *m)
{
    mem_free(m->slots);
    *m = (struct map){ 0 };
}

void map_reset(struct map *m)
{
    if (m->count)
        memset(m->slots, 0, m->capacity * sizeof *m->slots);
    m->count = 0;
}

/* Returns the slot that holds the key, or the free slot where it would be inserted. */
static size_t map_find_slot(const struct map *m, struct str key, uint64_t hash)
{
    size_t mask = m->capacity - 1;
    size_t i = (size_t)hash & mask;
    for (;; i = (i + 1) & mask) {
        const struct map_slot *slot = &m->slots[i];
        if (!is_set(slot->value) || (slot->hash == hash && str_eq(slot->key, key)))
            return i;
    }
}

static void map_rehash(struct map *m)
{
    struct map old = *m;
    m->capacity = old.capacity ? old.capacity * 2 : CAPACITY_MIN;
    m->slots = mem_alloc_array(m->capacity, sizeof *m->slots);

    size_t mask = m->capacity - 1;
    for (size_t i = 0; i < old.capacity; i++) {
        if (!is_set(old.slots[i].value))
            continue;
        size_t to = (size_t)old.slots[i].hash & mask;
        while (is_set(m->slots[to].value))
            to = (to + 1) & mask;
        m->slots[to] = old.slots[i];
    }

    mem_free(old.slots);
}

static inline union map_value map_get_value(const struct map *m, struct str key)
{
    if (m->count == 0)
        return NO_VALUE;
    return m->slots[map_find_slot(m, key, str_hash(key, /*seed=*/0))].value;
}

void *map_get(const struct map *m, struct str key)
{
    return map_get_value(m, key).pointer;
}

static inline union map_value map_put_value(struct map *m, struct str key, union map_value value)
{
    ASSERT(is_set(value));
    if (is_full(m->count, m->capacity))
        map_rehash(m);

    uint64_t hash = str_hash(key, /*seed=*/0);
    struct map_slot *slot = &m->slots[map_find_slot(m, key, hash)];
    const union map_value previous = slot->value;
    if (!is_set(previous))
        m->count++;
    *slot = (struct map_slot){ hash, key, value };
    return previous;
}

void *map_put(struct map *m, struct str key, void *value)
{
    return map_put_value(m, key, (union map_value){ .pointer = value }).pointer;
}

void *map_remove(struct map *m, struct str key)
{
    if (m->count == 0)
        return NULL;

    size_t mask = m->capacity - 1;
    size_t hole = map_find_slot(m, key, str_hash(key, /*seed=*/0));
    const union map_value value = m->slots[hole].value;
    if (!is_set(value))
        return NULL;

    /* Move each following entry into the hole, unless that would put it before its home slot. */
    for (size_t i = (hole + 1) & mask; is_set(m->slots[i].value); i = (i + 1) & mask) {
        size_t home = (size_t)m->slots[i].hash & mask;
        if (((i - home) & mask) >= ((i - hole) & mask)) {
            m->slots[hole] = m->slots[i];
            hole = i;
        }
    }

    m->slots[hole] = (struct map_slot){ 0 };
    m->count--;
    return value.pointer;
}

void *map_next(const struct map *m, size_t *cursor)
{
    while (*cursor < m->capacity) {
        const union map_value value = m->slots[(*cursor)++].value;
        if (is_set(value))
            return value.pointer;
    }
    return NULL;
}

struct str map_key_at(const struct map *m, size_t cursor)
{
    ASSERT(cursor > 0 && cursor <= m->capacity);
    return m->slots[cursor - 1].key;
}

/* Integer keys */

/* Mixes the bits of a key, because keys are often sequential or have patterns in their low bits.
 * The multiplier is 2^64 divided by the golden ratio, as in Knuth's Fibonacci hashing. */
static uint64_t hash_u64(uint64_t key)
{
    key ^= key >> 32;
    key *= 0x9E3779B97F4A7C15ull;
    return key ^ (key >> 29);
}

void map64_deinit(struct map64 *m)
{
    mem_free(m->slots);
    *m = (struct map64){ 0 };
}

void map64_reset(struct map64 *m)
{
    if (m->count)
        memset(m->slots, 0, m->capacity * sizeof *m->slots);
    m->count = 0;
}

static size_t map64_find_slot(const struct map64 *m, uint64_t key)
{
    size_t mask = m->capacity - 1;
    size_t i = (size_t)hash_u64(key) & mask;
    while (is_set(m->slots[i].value) && m->slots[i].key != key)
        i = (i + 1) & mask;
    return i;
}

static void map64_rehash(struct map64 *m)
{
    struct map64 old = *m;
    m->capacity = old.capacity ? old.capacity * 2 : CAPACITY_MIN;
    m->slots = mem_alloc_array(m->capacity, sizeof *m->slots);
    for (size_t i = 0; i < old.capacity; i++)
        if (is_set(old.slots[i].value))
            m->slots[map64_find_slot(m, old.slots[i].key)] = old.slots[i];
    mem_free(old.slots);
}

static inline union map_value map64_get_value(const struct map64 *m, uint64_t key)
{
    return m->count ? m->slots[map64_find_slot(m, key)].value : NO_VALUE;
}

void *map64_get(const struct map64 *m, uint64_t key)
{
    return map64_get_value(m, key).pointer;
}

static inline union map_value map64_put_value(struct map64 *m, uint64_t key, union map_value value)
{
    ASSERT(is_set(value));
    if (is_full(m->count, m->capacity))
        map64_rehash(m);

    struct map64_slot *slot = &m->slots[map64_find_slot(m, key)];
    const union map_value previous = slot->value;
    if (!is_set(previous))
        m->count++;
    *slot = (struct map64_slot){ key, value };
    return previous;
}

void *map64_put(struct map64 *m, uint64_t key, void *value)
{
    return map64_put_value(m, key, (union map_value){ .pointer = value }).pointer;
}

static inline union map_value map64_remove_value(struct map64 *m, uint64_t key)
{
    if (m->count == 0)
        return NO_VALUE;

    size_t mask = m->capacity - 1;
    size_t hole = map64_find_slot(m, key);
    const union map_value value = m->slots[hole].value;
    if (!is_set(value))
        return NO_VALUE;

    /* Close the gap as map_remove() does. */
    for (size_t i = (hole + 1) & mask; is_set(m->slots[i].value); i = (i + 1) & mask) {
        size_t home = (size_t)hash_u64(m->slots[i].key) & mask;
        if (((i - home) & mask) >= ((i - hole) & mask)) {
            m->slots[hole] = m->slots[i];
            hole = i;
        }
    }

    m->slots[hole] = (struct map64_slot){ 0 };
    m->count--;
    return value;
}

void *map64_remove(struct map64 *m, uint64_t key)
{
    return map64_remove_value(m, key).pointer;
}

static inline union map_value map64_next_value(const struct map64 *m, size_t *cursor)
{
    while (*cursor < m->capacity) {
        const union map_value value = m->slots[(*cursor)++].value;
        if (is_set(value))
            return value;
    }
    return NO_VALUE;
}

void *map64_next(const struct map64 *m, size_t *cursor)
{
    return map64_next_value(m, cursor).pointer;
}

uint64_t map64_key_at(const struct map64 *m, size_t cursor)
{
    ASSERT(cursor > 0 && cursor <= m->capacity);
    return m->slots[cursor - 1].key;
}

/* Integer values */

void int_map_deinit(struct int_map *m)
{
    map_deinit(&m->table);
}

void int_map_reset(struct int_map *m)
{
    map_reset(&m->table);
}

uint64_t int_map_get(const struct int_map *m, struct str key)
{
    return map_get_value(&m->table, key).integer;
}

void int_map_put(struct int_map *m, struct str key, uint64_t value)
{
    map_put_value(&m->table, key, (union map_value){ .integer = value });
}

void int_map64_deinit(struct int_map64 *m)
{
    map64_deinit(&m->table);
}

void int_map64_reset(struct int_map64 *m)
{
    map64_reset(&m->table);
}

uint64_t int_map64_get(const struct int_map64 *m, uint64_t key)
{
    return map64_get_value(&m->table, key).integer;
}

void int_map64_put(struct int_map64 *m, uint64_t key, uint64_t value)
{
    if (value == 0)
        map64_remove_value(&m->table, key);
    else
        map64_put_value(&m->table, key, (union map_value){ .integer = value });
}

uint64_t int_map64_add(struct int_map64 *m, uint64_t key, int64_t amount)
{
    const uint64_t sum = int_map64_get(m, key) + (uint64_t)amount;
    int_map64_put(m, key, sum);
    return sum;
}

uint64_t int_map64_remove(struct int_map64 *m, uint64_t key)
{
    return map64_remove_value(&m->table, key).integer;
}

uint64_t int_map64_next(const struct int_map64 *m, size_t *cursor)
{
    return map64_next_value(&m->table, cursor).integer;
}

uint64_t int_map64_key_at(const struct int_map64 *m, size_t cursor)
{
    return map64_key_at(&m->table, cursor);
}
