/* Offline block operations for the command line: listing blocks, analyzing a block, and building a
 * block from samples (backfill). They work on a directory without opening a TSDB. The objects are
 * not thread-safe. */
#ifndef TOCSIN_TSDB_TOOLS_H
#define TOCSIN_TSDB_TOOLS_H

#include "tsdb/tsdb.h"

struct tsdb_block_info {
    struct str ulid;
    int64_t mint, maxt; /* The block covers [mint, maxt), in Unix milliseconds. */
    uint64_t samples, series, chunks, size_bytes;
};

/* Lists the blocks in dir, sorted by time. The result is allocated in the arena. Fails if a block
 * cannot be opened, with ERR_CORRUPT if it is corrupt. */
MUST_CHECK bool tsdb_list_blocks(struct fs *fs, struct str dir, struct arena *arena,
                                 struct tsdb_block_info **out, size_t *n, struct err *err);

struct tsdb_sizes { /* A list with one measurement per chunk. */
    uint32_t *v;
    size_t n, capacity;
};
enum { TSDB_FLOATS, TSDB_FLOAT_HISTOGRAMS, TSDB_INT_HISTOGRAMS, TSDB_CHUNK_KINDS };

struct tsdb_analysis {
    struct tsdb_block_info block;
    size_t names, pairs, entries, matched;

    /* Each list is sorted by descending value and has at most `limit` entries. The lists and their
     * strings are allocated in the arena. */
    struct storage_count *churn_pairs, *churn_names, *common_pairs, *value_lengths, *cardinality,
        *metrics;
    size_t churn_pairs_count, churn_names_count, common_pairs_count, value_lengths_count,
        cardinality_count, metrics_count;

    /* The number of samples, bytes and buckets of each chunk, if with_chunks was set. There is one
     * list for each kind of chunk. */
    struct tsdb_sizes samples[TSDB_CHUNK_KINDS], bytes[TSDB_CHUNK_KINDS], buckets[TSDB_CHUNK_KINDS];
    size_t chunks;

    /* With with_chunks, the metric names whose chunks take the most bytes in the segment files,
     * limited like the other lists, and the totals of all names. */
    struct storage_count *disk_usage;
    size_t disk_usage_count, disk_names;
    uint64_t disk_bytes;
};

/* Computes cardinality and churn statistics for the named block, or for the last block if the name
 * is empty. Only series that satisfy the matchers are counted; NULL matches all. Fails with
 * ERR_NOT_FOUND if there is no such block. The caller releases *out with tsdb_analysis_deinit(). */
MUST_CHECK bool tsdb_analyze_block(struct fs *fs, struct str dir, struct str block,
                                   const struct matchers *matchers, size_t limit, bool with_chunks,
                                   struct arena *arena, struct tsdb_analysis *out, struct err *err);
void tsdb_analysis_deinit(struct tsdb_analysis *out);

/* Collects samples in a head without a WAL and writes them as one block. Series may be interleaved,
 * but the samples of each series must be in time order. */
struct tsdb_builder;

/* Creates a builder that writes to dir. Returns NULL and sets err if the directory cannot be
 * prepared. */
MUST_CHECK struct tsdb_builder *tsdb_builder_new(struct fs *fs, struct str dir, int64_t block_ms,
                                                 wall_ms now, struct rng *rng, struct err *err);

/* Gives the block the hint without which a server takes it for its own, and drops the samples of
 * its head up to the block's end. */
void tsdb_builder_mark_out_of_order(struct tsdb_builder *b);

/* Opens an appender. It must be committed or rolled back before the builder is finished. */
MUST_CHECK bool tsdb_builder_appender(struct tsdb_builder *b, struct appender **out,
                                      struct err *err);

/* Writes the block and frees the builder, even on failure. info->ulid is allocated in the arena,
 * and is empty if there were no samples. */
MUST_CHECK bool tsdb_builder_finish(struct tsdb_builder *b, struct arena *arena,
                                    struct tsdb_block_info *info, struct err *err);

/* Frees the builder and removes its temporary files without writing a block. */
void tsdb_builder_abandon(struct tsdb_builder *b);

#endif
