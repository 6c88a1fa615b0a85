/* Remembers the few samples of a counter in a block that rate() and increase() depend on.
 *
 * A burn-rate rule reads days of samples at every evaluation. Its result depends only on their
 * number, on the first and the last one, and on those around a counter reset. The cache keeps such
 * a summary for a sequence of consecutive chunks. Chunks never change, so an entry is never
 * outdated. The caller must not use the cache for a series with tombstones.
 *
 * A summary is identified by its last chunk, and also serves sequences that start later. It thus
 * remains useful while the start of a rule's range moves through the block.
 *
 * A full cache accepts nothing until entries expire. Replacing entries would be useless, because
 * rules read them in a cycle. All functions may be called on any thread. */
#ifndef TOCSIN_TSDB_BLOCK_COUNTER_CACHE_H
#define TOCSIN_TSDB_BLOCK_COUNTER_CACHE_H

#include "model/storage/storage.h"
#include "tsdb/block/index/reader.h"
#include "tsdb/block/ulid.h"

#define COUNTER_CACHE_SWEEP_MS (15 * 60 * 1000)

struct counter_cache;

/* One or more consecutive chunks of a series. */
struct counter_chunks {
    const struct ulid *block;
    const struct index_chunk *v;
    size_t n;
};

/* Creates a cache that holds about bytes_max. counter_cache_free() accepts NULL. */
struct counter_cache *counter_cache_new(size_t bytes_max);
void counter_cache_free(struct counter_cache *cache);

/* Appends the summary of the chunks to `out`, and adds the number of their other samples to
 * *omitted. Returns false and changes nothing if there is no summary. The first sample may be among
 * the omitted ones unless it is the first of the series in the block, so the caller must have read
 * the sample before it. */
bool counter_cache_get(struct counter_cache *cache, struct counter_chunks chunks,
                       struct columns *out, size_t *omitted);

/* Stores a summary of the chunks, if there is room and the summary is short. All their samples must
 * be at the end of `samples`, from the given indexes on. */
void counter_cache_put(struct counter_cache *cache, struct counter_chunks chunks,
                       const struct columns *samples, size_t first_float, size_t first_histogram);

/* Once in each period of COUNTER_CACHE_SWEEP_MS, removes the entries that have not been used since
 * the previous time. That includes the entries of deleted blocks. */
void counter_cache_expire(struct counter_cache *cache, wall_ms now);

/* Removes all entries. */
void counter_cache_clear(struct counter_cache *cache);

#endif
