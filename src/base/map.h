/* Hash tables that map byte strings (struct map) or 64-bit integers (struct map64) to pointers.
 * struct int_map and struct int_map64 map the same keys to integers.
 *
 * A table owns neither keys nor values. The bytes of a string key must outlive the entry; usually
 * they are a field of the value. Pointers must not be NULL. The iteration order is unspecified, but
 * stays the same while the table is not modified.
 *
 * A zeroed table is empty. A table must be used by one thread at a time. */
#ifndef TOCSIN_BASE_MAP_H
#define TOCSIN_BASE_MAP_H

#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A value whose bits are all zero marks a free slot. */
union map_value {
    void *pointer;
    uint64_t integer;
};

struct map_slot {
    uint64_t hash;
    struct str key;
    union map_value value;
};

struct map {
    struct map_slot *slots;
    size_t count, capacity;
};

/* Frees the slots, but not the keys or values. */
void map_deinit(struct map *m);

/* Removes all entries and keeps the capacity. */
void map_reset(struct map *m);

/* Returns the value for key, or NULL. */
void *map_get(const struct map *m, struct str key);

/* Inserts an entry, or replaces both its key and its value. Returns the previous value, or NULL. */
void *map_put(struct map *m, struct str key, void *value);

/* Removes the entry and returns its value, or NULL if there is none. */
void *map_remove(struct map *m, struct str key);

/* Returns the next value, or NULL at the end. Start with *cursor at 0. Entries must not be removed
 * during the iteration. */
void *map_next(const struct map *m, size_t *cursor);

/* Returns the key of the entry that map_next() last returned with this cursor. */
struct str map_key_at(const struct map *m, size_t cursor);

/* The map64 functions behave like their map counterparts. */
struct map64_slot {
    uint64_t key;
    union map_value value;
};

struct map64 {
    struct map64_slot *slots;
    size_t count, capacity;
};

void map64_deinit(struct map64 *m);
void map64_reset(struct map64 *m);
void *map64_get(const struct map64 *m, uint64_t key);
void *map64_put(struct map64 *m, uint64_t key, void *value);
void *map64_remove(struct map64 *m, uint64_t key);
void *map64_next(const struct map64 *m, size_t *cursor);
uint64_t map64_key_at(const struct map64 *m, size_t cursor);

/* ---- Integer values ---- */

/* A key without an entry has the value 0. Apart from that, the functions behave like those for
 * pointers. table.count is the number of entries. */
struct int_map {
    struct map table;
};

void int_map_deinit(struct int_map *m);
void int_map_reset(struct int_map *m);
uint64_t int_map_get(const struct int_map *m, struct str key);

/* Sets the value of a key, which must not be 0. */
void int_map_put(struct int_map *m, struct str key, uint64_t value);

struct int_map64 {
    struct map64 table;
};

void int_map64_deinit(struct int_map64 *m);
void int_map64_reset(struct int_map64 *m);
uint64_t int_map64_get(const struct int_map64 *m, uint64_t key);
uint64_t int_map64_remove(struct int_map64 *m, uint64_t key);
uint64_t int_map64_next(const struct int_map64 *m, size_t *cursor);
uint64_t int_map64_key_at(const struct int_map64 *m, size_t cursor);

/* Sets the value of a key. The value 0 removes its entry. */
void int_map64_put(struct int_map64 *m, uint64_t key, uint64_t value);

/* Adds to the value of a key, modulo 2^64, and returns the sum. A sum of 0 removes the entry. */
uint64_t int_map64_add(struct int_map64 *m, uint64_t key, int64_t amount);

#endif
