/* A rule mostly finds the same series in the same order each time. So what it wrote last is a list of keys and references, and
 * each series is first compared with the one that followed last time. Only when that fails two maps are made, for the rest of
 * this evaluation: from the keys of last time, and from those of this time, by which a series that comes twice is found.
 *
 * W1  As long as every expectation was right no series can come twice, because none did last time.
 *
 * A key is a hash of 128 bits over the labels, with a seed that nobody outside knows: two sets never share one. The labels
 * themselves are not kept: the store has them, and a reference that died has nothing left that could become stale. */
#include "rules/rules_int.h"

#include "base/mem.h"

#include <xxhash.h>

struct series_key series_key_of(struct buf *scratch, uint64_t seed, struct labels ls)
{
    buf_reset(scratch);
    for (size_t i = 0; i < ls.n; i++) {
        buf_str(scratch, ls.v[i].name);
        buf_byte(scratch, '\xff');
        buf_str(scratch, ls.v[i].value);
        buf_byte(scratch, '\xff');
    }
    XXH128_hash_t h = XXH3_128bits_withSeed(buf_view(scratch).p, scratch->n, seed);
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

/* ---- maps, once they are needed ---- */

static void map_add(struct map64 *m, struct series_key key, size_t place)
{
    map64_put(m, key.a, (void *)(uintptr_t)(place + 1));
}

/* SIZE_MAX: not there. */
static size_t map_find(const struct map64 *m, const struct written_list *l, struct series_key key)
{
    size_t place = (size_t)(uintptr_t)map64_get(m, key.a) - 1;
    return place < l->n && key_eq(l->v[place].key, key) ? place : SIZE_MAX;
}

static void make_maps(struct written_series *w)
{
    ASSERT(w->next.n == w->at); /* W1: so far this evaluation is the last one again */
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

/* ---- an evaluation ---- */

void written_begin(struct written_series *w)
{
    w->next.n = 0;
    w->at = 0;
    drop_maps(w);
    MEM_RESERVE(w->again, w->again_capacity, w->last.n);
    if (w->last.n)
        memset(w->again, 0, w->last.n * sizeof *w->again);
}

struct written *written_add(struct written_series *w, struct series_key key)
{
    struct written one = { .key = key };
    size_t place = w->at < w->last.n && key_eq(w->last.v[w->at].key, key) && !w->again[w->at]
                       ? w->at
                       : SIZE_MAX;
    if (place == SIZE_MAX) {
        if (!w->mapped)
            make_maps(w);
        if (map_find(&w->next_by_key, &w->next, key) != SIZE_MAX)
            return NULL;
        place = map_find(&w->last_by_key, &w->last, key);
    }
    if (place != SIZE_MAX) {
        one.ref = w->last.v[place].ref;
        w->again[place] = true;
        w->at = place + 1;
    }
    written_append(&w->next, &one, 1);
    if (w->mapped)
        map_add(&w->next_by_key, key, w->next.n - 1);
    return &w->next.v[w->next.n - 1];
}

struct written *written_gone(struct written_series *w, size_t *cursor)
{
    while (*cursor < w->last.n && w->again[*cursor])
        ++*cursor;
    return *cursor < w->last.n ? &w->last.v[(*cursor)++] : NULL;
}

void written_commit(struct written_series *w)
{
    size_t kept = 0;
    ASSERT(w->mapped || w->next.n <= w->last.n); /* W1 */
    for (size_t i = 0; i < w->next.n; i++)
        if (!w->next.v[i].refused)
            w->next.v[kept++] = w->next.v[i];
    w->next.n = kept;
    struct written_list last = w->last;
    w->last = w->next;
    w->next = last;
    drop_maps(w);
}

void written_deinit(struct written_series *w)
{
    mem_free(w->last.v);
    mem_free(w->next.v);
    mem_free(w->again);
    drop_maps(w);
}
