/* Implements the result cache. An entry is immutable and reference-counted, so that a query can
 * copy from it without holding the lock. */
#include "promql/result_cache.h"

#include "base/lock.h"
#include "base/mem.h"
#include "model/storage/change_log.h"
#include "promql/eval_int.h"

struct cached_result {
    struct cached_result *newer, *older;
    size_t references, bytes;
    struct arena arena; /* Holds the key and the series. */
    struct str key;
    struct frame frame;
    uint64_t version; /* The version of the storage that the result was computed from. */
    struct promql_series *series;
    size_t n;
};

struct result_cache {
    struct mutex lock; /* Protects the rest, and the links and references of entries. A leaf. */
    struct map by_key;
    struct cached_result *newest, *oldest;
    size_t max_bytes;
    struct result_cache_stats stats;
};

/* ---- The table. The caller holds the lock. ---- */

static void release(struct cached_result *e)
{
    if (--e->references == 0) {
        arena_deinit(&e->arena);
        mem_free(e);
    }
}

static void unlink_entry(struct result_cache *cache, struct cached_result *e)
{
    *(e->newer ? &e->newer->older : &cache->newest) = e->older;
    *(e->older ? &e->older->newer : &cache->oldest) = e->newer;
}

static void link_newest(struct result_cache *cache, struct cached_result *e)
{
    e->newer = NULL;
    e->older = cache->newest;
    *(e->older ? &e->older->newer : &cache->oldest) = e;
    cache->newest = e;
}

static void evict(struct result_cache *cache, struct cached_result *e)
{
    map_remove(&cache->by_key, e->key);
    unlink_entry(cache, e);
    cache->stats.bytes -= e->bytes;
    release(e);
}

/* ---- Lifecycle ---- */

struct result_cache *result_cache_new(size_t max_bytes)
{
    struct result_cache *cache = MEM_NEW(struct result_cache);
    mutex_init(&cache->lock);
    cache->max_bytes = max_bytes;
    return cache;
}

void result_cache_clear(struct result_cache *cache)
{
    mutex_lock(&cache->lock);
    while (cache->oldest)
        evict(cache, cache->oldest);
    mutex_unlock(&cache->lock);
}

void result_cache_free(struct result_cache *cache)
{
    if (!cache)
        return;
    result_cache_clear(cache);
    map_deinit(&cache->by_key);
    mutex_deinit(&cache->lock);
    mem_free(cache);
}

struct result_cache_stats result_cache_stats(struct result_cache *cache)
{
    mutex_lock(&cache->lock);
    struct result_cache_stats stats = cache->stats;
    mutex_unlock(&cache->lock);
    return stats;
}

/* ---- Lookup ---- */

struct str result_cache_key(struct eval *ev, const struct promql_node *root, const struct frame *f)
{
    const struct promql_run *run = ev->run;
    if (!run->cache || !run->is_range || run->unoptimized || !ev->querier ||
        !ev->querier->changes || ev->depends_on_range || !plan_steps_are_independent(root))
        return STR_EMPTY;

    const int64_t phase = (f->start % f->step + f->step) % f->step;
    return arena_concat(
        ev->a,
        (struct str[]){ arena_printf(ev->a, "%lld %lld %lld %lld %u ", (long long)f->step,
                                     (long long)phase, (long long)ev->lookback,
                                     (long long)ev->subquery_step, ev->features),
                        ev->text },
        2);
}

/* Returns how many steps at the beginning of f the entry can supply. */
static size_t reusable_steps(struct eval *ev, const struct promql_node *root, const struct frame *f,
                             const struct cached_result *e)
{
    const int64_t last = frame_time(&e->frame, e->frame.n - 1);
    if (f->start < e->frame.start || f->start > last)
        return 0;
    const size_t stored = (size_t)((last - f->start) / f->step) + 1;
    const int64_t changed_ms = change_log_unchanged_before(ev->querier->changes, e->version);

    /* Find the longest prefix of the frame that reads only unchanged samples. */
    size_t valid = 0, invalid = (stored < f->n ? stored : f->n) + 1;
    while (invalid - valid > 1) {
        const struct frame prefix = { f->start, f->step, valid + (invalid - valid) / 2 };
        int64_t mint, maxt;
        if (!plan_bounds(ev, root, &prefix, &mint, &maxt) || maxt < changed_ms)
            valid = prefix.n;
        else
            invalid = prefix.n;
    }
    return valid;
}

bool result_cache_load(struct eval *ev, struct str key, const struct promql_node *root,
                       struct packer *p, size_t *steps)
{
    struct result_cache *cache = ev->run->cache;
    mutex_lock(&cache->lock);
    struct cached_result *e = map_get(&cache->by_key, key);
    if (e) {
        e->references++;
        unlink_entry(cache, e);
        link_newest(cache, e);
    }
    mutex_unlock(&cache->lock);

    bool ok = true;
    *steps = e ? reusable_steps(ev, root, p->frame, e) : 0;
    for (size_t i = 0; *steps > 0 && i < e->n && ok; i++)
        ok = packer_add_series(p, &e->series[i], *steps);

    mutex_lock(&cache->lock);
    cache->stats.steps_reused += *steps;
    cache->stats.steps_evaluated += p->frame->n - *steps;
    if (e)
        release(e);
    mutex_unlock(&cache->lock);
    return ok;
}

/* ---- Storing ---- */

/* Returns an upper bound of the memory that a copy of the series needs. */
static size_t series_bytes(const struct promql_series *s)
{
    size_t bytes = 3 * sizeof *s + (s->n + s->hn) * (sizeof *s->t + sizeof *s->v);
    for (size_t i = 0; i < s->labels.n; i++)
        bytes += sizeof(struct label) + s->labels.v[i].name.n + s->labels.v[i].value.n + 2;
    for (size_t i = 0; i < s->hn; i++)
        bytes += float_histogram_size(s->h[i]);
    return bytes;
}

/* Copies the result into the entry with a packer that allocates in the entry's arena. */
static bool copy_result(struct cached_result *e, const struct promql_result *r)
{
    struct err ignored;
    struct eval_scratch unused = { 0 };
    struct eval ev = { .run = &(struct promql_run){ 0 },
                       .a = &e->arena,
                       .scratch = &unused,
                       .err = &ignored,
                       .samples_max = SIZE_MAX,
                       .memory_max = SIZE_MAX };
    struct packer p;
    bool ok = packer_init(&p, &ev, &e->frame);
    p.distinct = true;
    for (size_t i = 0; i < r->n && ok; i++)
        ok = packer_add_series(&p, &r->series[i], e->frame.n);
    ok = ok && packer_finish(&p, &e->series, &e->n);
    packer_deinit(&p);
    return ok;
}

void result_cache_store(struct eval *ev, struct str key, const struct frame *f,
                        const struct promql_result *r)
{
    struct result_cache *cache = ev->run->cache;
    size_t bytes = key.n + f->n * sizeof(int64_t);
    for (size_t i = 0; i < r->n && bytes <= cache->max_bytes / 4; i++)
        bytes += series_bytes(&r->series[i]);
    if (bytes > cache->max_bytes / 4 || ev->annotations.n > 0 || ev->depends_on_order)
        return;

    struct cached_result *e = MEM_NEW(struct cached_result);
    *e = (struct cached_result){ .references = 1, .frame = *f, .version = ev->querier->version };
    arena_init(&e->arena, ARENA_NO_LIMIT);
    e->key = arena_str(&e->arena, key);
    bool copied = copy_result(e, r);
    ASSERT(copied); /* The copy has no limit and cannot be cancelled. */

    /* The addition stands for the unused end of the arena's last block. */
    e->bytes = sizeof *e + e->arena.used_bytes + e->arena.used_bytes / 8 + 4096;

    mutex_lock(&cache->lock);
    struct cached_result *previous = map_get(&cache->by_key, key);
    if (previous)
        evict(cache, previous);
    map_put(&cache->by_key, e->key, e);
    link_newest(cache, e);
    cache->stats.bytes += e->bytes;
    while (cache->stats.bytes > cache->max_bytes)
        evict(cache, cache->oldest);
    mutex_unlock(&cache->lock);
}
