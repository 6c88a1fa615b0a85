/* A bounded cache of range query results. When a dashboard is refreshed, most steps of each query
 * are the same as before, and only the others are evaluated.
 *
 * A cached step is used only if the storage's change log proves that none of the samples that it
 * reads has changed. A storage without a change log, such as one that merges remote data, bypasses
 * the cache. So do queries in which one step depends on the others or on the query's range, and
 * results with annotations. The least recently used results are evicted first.
 *
 * The cache is enabled by passing it in struct promql_run. It may be shared by any threads, but
 * must only be used with one storage. */
#ifndef TOCSIN_PROMQL_RESULT_CACHE_H
#define TOCSIN_PROMQL_RESULT_CACHE_H

#include <stddef.h>
#include <stdint.h>

struct result_cache;

/* Creates an empty cache that holds at most max_bytes. A result that needs more than a quarter of
 * that is not stored. The caller frees the cache when no query uses it any more. */
struct result_cache *result_cache_new(size_t max_bytes);
void result_cache_free(struct result_cache *cache);

/* Removes all entries. Running queries keep those that they are reading. */
void result_cache_clear(struct result_cache *cache);

struct result_cache_stats {
    size_t bytes;

    /* The steps of cacheable queries that were taken from the cache, and those that were not. */
    uint64_t steps_reused, steps_evaluated;
};
struct result_cache_stats result_cache_stats(struct result_cache *cache);

#endif
