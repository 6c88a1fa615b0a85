/* Remembers the series that a rule wrote, to reuse their storage references and to detect series
 * that have disappeared.
 *
 * A rule usually returns the same series in the same order every time. The cache is therefore a
 * list of keys and references, and each series is first compared with the entry that came next in
 * the previous evaluation. After the first misprediction, two hash maps are built for the rest of
 * the evaluation. One finds the previous entries, and the other detects duplicates among the new
 * ones.
 *
 * W1: While all predictions are correct, no duplicate is possible, because the previous evaluation
 * had none.
 *
 * A key is a 128-bit hash of the labels with a secret seed, so collisions are assumed not to occur.
 * The labels themselves are not cached. The storage has them, and a series whose reference has
 * become invalid needs no staleness marker. */
#include "rules/rules_int.h"

#include "base/mem.h"

#include <xxhash.h>

/* Copies s and the byte 0xff, which cannot occur in UTF-8. Returns the address after them. */
static char *append_terminated(char *to, struct str s)
{
    if (s.n)
        memcpy(to, s.p, s.n);
    to[s.n] = '\xff';
    return to + s.n + 1;
}

struct series_key series_key_of(struct buf *scratch, uint64_t seed, struct labels labels)
{
    size_t bytes = 0;
    for (size_t i = 0; i < labels.n; i++)
        bytes += labels.v[i].name.n + labels.v[i].value.n + 2;
    buf_reset(scratch);
    buf_reserve(scratch, bytes);

    char *end = scratch->p;
    for (size_t i = 0; i < labels.n; i++)
        end = append_terminated(append_terminated(end, labels.v[i].name), labels.v[i].value);

    XXH128_hash_t h = XXH3_128bits_withSeed(scratch->p, bytes, seed);
    scratch->p[0] = 0; /* Restore the terminator; the buffer's length is still 0. */
    return (struct series_key){ h.low64, h.high64 };
}

static bool key_eq(struct series_key x, struct series_key y)
{
    return x.a == y.a && x.b == y.b;
}

void series_cache_list_append(struct written_list *to, const struct written *v, size_t n)
{
    MEM_RESERVE(to->v, to->capacity, to->n + n);
    if (n)
        memcpy(to->v + to->n, v, n * sizeof *v);
    to->n += n;
}

/* ---- Hash maps, built on demand ---- */

static void map_add(struct int_map64 *m, struct series_key key, size_t index)
{
    int_map64_put(m, key.a, index + 1);
}

/* Returns the index of a key in the list, or SIZE_MAX if it is absent. */
static size_t map_find(const struct int_map64 *m, const struct written_list *l,
                       struct series_key key)
{
    /* The map stores index + 1, so an absent key wraps around to SIZE_MAX. */
    size_t index = int_map64_get(m, key.a) - 1;
    return index < l->n && key_eq(l->v[index].key, key) ? index : SIZE_MAX;
}

static void make_maps(struct written_series *cache)
{
    ASSERT(cache->next.n ==
           cache->expected); /* So far, this evaluation equals the previous one (W1). */
    for (size_t i = 0; i < cache->last.n; i++)
        map_add(&cache->last_by_key, cache->last.v[i].key, i);
    for (size_t i = 0; i < cache->next.n; i++)
        map_add(&cache->next_by_key, cache->next.v[i].key, i);
    cache->mapped = true;
}

static void drop_maps(struct written_series *cache)
{
    int_map64_deinit(&cache->last_by_key);
    int_map64_deinit(&cache->next_by_key);
    cache->mapped = false;
}

/* ---- Evaluations ---- */

void series_cache_begin(struct written_series *cache)
{
    cache->next.n = 0;
    cache->expected = 0;
    drop_maps(cache);
    MEM_RESERVE(cache->again, cache->again_capacity, cache->last.n);
    if (cache->last.n)
        memset(cache->again, 0, cache->last.n * sizeof *cache->again);
}

struct written *series_cache_add(struct written_series *cache, struct series_key key)
{
    struct written entry = { .key = key };
    /* Find the series in the previous evaluation: at the predicted index if that entry is still
     * unused, and otherwise in the maps. SIZE_MAX means that it was not found. */
    size_t index = cache->expected < cache->last.n &&
                           key_eq(cache->last.v[cache->expected].key, key) &&
                           !cache->again[cache->expected]
                       ? cache->expected
                       : SIZE_MAX;

    if (index == SIZE_MAX) {
        if (!cache->mapped)
            make_maps(cache);
        if (map_find(&cache->next_by_key, &cache->next, key) != SIZE_MAX)
            return NULL;
        index = map_find(&cache->last_by_key, &cache->last, key);
    }

    if (index != SIZE_MAX) {
        entry.ref = cache->last.v[index].ref;
        cache->again[index] = true;
        cache->expected = index + 1;
    }

    series_cache_list_append(&cache->next, &entry, 1);
    if (cache->mapped)
        map_add(&cache->next_by_key, key, cache->next.n - 1);
    return &cache->next.v[cache->next.n - 1];
}

struct written *series_cache_next_missing(struct written_series *cache, size_t *cursor)
{
    while (*cursor < cache->last.n && cache->again[*cursor])
        ++*cursor;
    return *cursor < cache->last.n ? &cache->last.v[(*cursor)++] : NULL;
}

void series_cache_commit(struct written_series *cache)
{
    size_t kept = 0;
    ASSERT(cache->mapped || cache->next.n <= cache->last.n); /* W1 */

    for (size_t i = 0; i < cache->next.n; i++)
        if (!cache->next.v[i].rejected)
            cache->next.v[kept++] = cache->next.v[i];
    cache->next.n = kept;

    struct written_list last = cache->last;
    cache->last = cache->next;
    cache->next = last;
    drop_maps(cache);
}

void series_cache_deinit(struct written_series *cache)
{
    mem_free(cache->last.v);
    mem_free(cache->next.v);
    mem_free(cache->again);
    drop_maps(cache);
}
