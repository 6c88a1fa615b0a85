/* Implements the result cache. An entry is immutable and reference-counted, so that a query can
 * copy from it without holding the lock. */
#include "promql/result_cache.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/refcount.h"
#include "model/storage/change_log.h"
#include "promql/eval_int.h"

#include <sys/queue.h>

struct cached_result {
    TAILQ_ENTRY(cached_result) link;
    struct refcount refs;
    size_t bytes;
    struct arena arena; /* Holds the key and the series. */
    struct str key;
    struct frame frame;
    uint64_t version; /* The version of the storage that the result was computed from. */
    struct promql_series *series;
    size_t n;
};

struct result_cache {
    struct mutex lock; /* Protects the rest and the entries' links. Rank 9. */
    struct map by_key;
    TAILQ_HEAD(, cached_result) lru; /* The least recently used entry comes first. */
    size_t max_bytes;
    struct result_cache_stats stats;
};

/* ---- The table. The caller holds the lock. ---- */

static void release_entry(struct cached_result *entry)
{
    if (refcount_release(&entry->refs)) {
        arena_deinit(&entry->arena);
        mem_free(entry);
    }
}

static void evict(struct result_cache *cache, struct cached_result *entry)
{
    map_remove(&cache->by_key, entry->key);
    TAILQ_REMOVE(&cache->lru, entry, link);
    cache->stats.bytes -= entry->bytes;
    release_entry(entry);
}

/* ---- Lifecycle ---- */

struct result_cache *result_cache_new(size_t max_bytes)
{
    struct result_cache *cache = MEM_NEW(struct result_cache);
    mutex_init(&cache->lock);
    TAILQ_INIT(&cache->lru);
    cache->max_bytes = max_bytes;
    return cache;
}

void result_cache_clear(struct result_cache *cache)
{
    mutex_lock(&cache->lock);
    while (!TAILQ_EMPTY(&cache->lru))
        evict(cache, TAILQ_FIRST(&cache->lru));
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

struct str result_cache_key(struct eval *ev, const struct promql_node *root,
                            const struct frame *frame)
{
    const struct promql_run *run = ev->run;
    if (!run->cache || !run->is_range || run->unoptimized || !ev->querier ||
        !ev->querier->changes || ev->depends_on_range || !plan_steps_are_independent(root))
        return STR_EMPTY;

    /* Two frames share their timestamps only if both the step and the phase are equal. */
    const int64_t phase = (frame->start % frame->step + frame->step) % frame->step;
    return arena_concat(
        ev->arena,
        (struct str[]){ arena_printf(ev->arena, "%lld %lld %lld %lld %u ", (long long)frame->step,
                                     (long long)phase, (long long)ev->lookback_ms,
                                     (long long)ev->subquery_step_ms, ev->features),
                        ev->text },
        2);
}

/* Returns how many steps at the beginning of the frame the entry can supply. */
static size_t reusable_steps(struct eval *ev, const struct promql_node *root,
                             const struct frame *frame, const struct cached_result *entry)
{
    const int64_t last = frame_time(&entry->frame, entry->frame.n - 1);
    if (frame->start < entry->frame.start || frame->start > last)
        return 0;
    const size_t stored = (size_t)((last - frame->start) / frame->step) + 1;
    const int64_t changed_ms = change_log_unchanged_before(ev->querier->changes, entry->version);

    /* Find the longest prefix of the frame that reads only unchanged samples. */
    size_t valid = 0;
    size_t invalid = (min_size(stored, frame->n)) + 1;
    while (invalid - valid > 1) {
        const struct frame prefix = { frame->start, frame->step, valid + (invalid - valid) / 2 };
        int64_t mint, maxt;
        if (!plan_bounds(ev, root, &prefix, &mint, &maxt) || maxt < changed_ms)
            valid = prefix.n;
        else
            invalid = prefix.n;
    }
    return valid;
}

bool result_cache_load(struct eval *ev, struct str key, const struct promql_node *root,
                       struct packer *packer, size_t *steps)
{
    struct result_cache *cache = ev->run->cache;
    mutex_lock(&cache->lock);
    struct cached_result *entry = map_get(&cache->by_key, key);
    if (entry) {
        refcount_retain(&entry->refs);
        TAILQ_REMOVE(&cache->lru, entry, link);
        TAILQ_INSERT_TAIL(&cache->lru, entry, link);
    }
    mutex_unlock(&cache->lock);

    bool ok = true;
    *steps = entry ? reusable_steps(ev, root, packer->frame, entry) : 0;
    for (size_t i = 0; *steps > 0 && i < entry->n && ok; i++)
        ok = packer_add_series(packer, &entry->series[i], *steps);

    mutex_lock(&cache->lock);
    cache->stats.steps_reused += *steps;
    cache->stats.steps_evaluated += packer->frame->n - *steps;
    if (entry)
        release_entry(entry);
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
static bool copy_result(struct cached_result *entry, const struct promql_result *result)
{
    struct err ignored;
    struct eval_scratch unused = { 0 };
    struct eval ev = { .run = &(struct promql_run){ 0 },
                       .arena = &entry->arena,
                       .scratch = &unused,
                       .err = &ignored,
                       .samples.held_max = SIZE_MAX,
                       .memory_max = SIZE_MAX };
    struct packer packer;
    bool ok = packer_init(&packer, &ev, &entry->frame);
    packer.distinct = true;
    for (size_t i = 0; i < result->n && ok; i++)
        ok = packer_add_series(&packer, &result->series[i], entry->frame.n);
    ok = ok && packer_finish(&packer, &entry->series, &entry->n);
    packer_deinit(&packer);
    return ok;
}

void result_cache_store(struct eval *ev, struct str key, const struct frame *frame,
                        const struct promql_result *result)
{
    struct result_cache *cache = ev->run->cache;
    size_t bytes = key.n + frame->n * sizeof(int64_t);
    for (size_t i = 0; i < result->n && bytes <= cache->max_bytes / 4; i++)
        bytes += series_bytes(&result->series[i]);
    if (bytes > cache->max_bytes / 4 || ev->annotations.n > 0 || ev->depends_on_order)
        return;

    struct cached_result *entry = MEM_NEW(struct cached_result);
    *entry = (struct cached_result){ .frame = *frame, .version = ev->querier->version };
    refcount_init(&entry->refs);
    arena_init(&entry->arena, ARENA_NO_LIMIT);
    entry->key = arena_str(&entry->arena, key);
    bool copied = copy_result(entry, result);
    ASSERT(copied); /* The copy has no limit and cannot be cancelled. */

    /* The eighth and the 4096 bytes are an estimate for the unused end of the arena's last
     * block. */
    entry->bytes = sizeof *entry + entry->arena.used_bytes + entry->arena.used_bytes / 8 + 4096;

    mutex_lock(&cache->lock);
    struct cached_result *previous = map_get(&cache->by_key, key);
    if (previous)
        evict(cache, previous);
    map_put(&cache->by_key, entry->key, entry);
    TAILQ_INSERT_TAIL(&cache->lru, entry, link);
    cache->stats.bytes += entry->bytes;
    while (cache->stats.bytes > cache->max_bytes)
        evict(cache, TAILQ_FIRST(&cache->lru));
    mutex_unlock(&cache->lock);
}
