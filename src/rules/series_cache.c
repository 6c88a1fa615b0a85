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

struct series_key series_key_of(struct buf *scratch, uint64_t seed, struct labels ls)
{
    size_t bytes = 0;
    for (size_t i = 0; i < ls.n; i++)
        bytes += ls.v[i].name.n + ls.v[i].value.n + 2;
    buf_reset(scratch);
    buf_reserve(scratch, bytes);

    char *end = scratch->p;
    for (size_t i = 0; i < ls.n; i++)
        end = append_terminated(append_terminated(end, ls.v[i].name), ls.v[i].value);

    XXH128_hash_t h = XXH3_128bits_withSeed(scratch->p, bytes, seed);
    scratch->p[0] = 0; /* The buffer is still empty. */
    return (struct series_key){ h.low64, h.high64 };
}

static bool key_eq(struct series_key x, struct series_key y)
{
    return x.a == y.a && x.b == y.b;
}

void written_append(struct written_list *to, const struct written *v, size_t n)
{
    MEM_RESERVE(to->v, to->capacity, to->n + n);
    if (n)
        memcpy(to->v + to->n, v, n * sizeof *v);
    to->n += n;
}

/* ---- Hash maps, built on demand ---- */

static void map_add(struct map64 *m, struct series_key key, size_t index)
{
    map64_put(m, key.a, (void *)(uintptr_t)(index + 1));
}

/* Returns the index of a key in the list, or SIZE_MAX if it is absent. */
static size_t map_find(const struct map64 *m, const struct written_list *l, struct series_key key)
{
    size_t index = (size_t)(uintptr_t)map64_get(m, key.a) - 1;
    return index < l->n && key_eq(l->v[index].key, key) ? index : SIZE_MAX;
}

static void make_maps(struct written_series *w)
{
    ASSERT(w->next.n == w->at); /* So far, this evaluation equals the previous one (W1). */
    for (size_t i = 0; i < w->last.n; i++)
        map_add(&w->last_by_key, w->last.v[i].key, i);
    for (size_t i = 0; i < w->next.n; i++)
        map_add(&w->next_by_key, w->next.v[i].key, i);
    w->mapped = true;
}

static void drop_maps(struct written_series *w)
{
    map64_deinit(&w->last_by_key);
    map64_deinit(&w->next_by_key);
    w->mapped = false;
}

/* ---- Evaluations ---- */

void series_cache_begin(struct written_series *w)
{
    w->next.n = 0;
    w->at = 0;
    drop_maps(w);
    MEM_RESERVE(w->again, w->again_capacity, w->last.n);
    if (w->last.n)
        memset(w->again, 0, w->last.n * sizeof *w->again);
}

struct written *series_cache_add(struct written_series *w, struct series_key key)
{
    struct written entry = { .key = key };
    size_t index = w->at < w->last.n && key_eq(w->last.v[w->at].key, key) && !w->again[w->at]
                       ? w->at
                       : SIZE_MAX;

    if (index == SIZE_MAX) {
        if (!w->mapped)
            make_maps(w);
        if (map_find(&w->next_by_key, &w->next, key) != SIZE_MAX)
            return NULL;
        index = map_find(&w->last_by_key, &w->last, key);
    }

    if (index != SIZE_MAX) {
        entry.ref = w->last.v[index].ref;
        w->again[index] = true;
        w->at = index + 1;
    }

    written_append(&w->next, &entry, 1);
    if (w->mapped)
        map_add(&w->next_by_key, key, w->next.n - 1);
    return &w->next.v[w->next.n - 1];
}

struct written *series_cache_next_missing(struct written_series *w, size_t *cursor)
{
    while (*cursor < w->last.n && w->again[*cursor])
        ++*cursor;
    return *cursor < w->last.n ? &w->last.v[(*cursor)++] : NULL;
}

void series_cache_commit(struct written_series *w)
{
    size_t kept = 0;
    ASSERT(w->mapped || w->next.n <= w->last.n); /* W1 */

    for (size_t i = 0; i < w->next.n; i++)
        if (!w->next.v[i].rejected)
            w->next.v[kept++] = w->next.v[i];
    w->next.n = kept;

    struct written_list last = w->last;
    w->last = w->next;
    w->next = last;
    drop_maps(w);
}

void series_cache_deinit(struct written_series *w)
{
    mem_free(w->last.v);
    mem_free(w->next.v);
    mem_free(w->again);
    drop_maps(w);
}
