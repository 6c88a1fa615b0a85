/* meta.json of a block (docs/formats/tsdb.md). Unknown members are kept and written again: other programs store theirs
 * there. */
#ifndef TOCSIN_TSDB_BLOCK_META_H
#define TOCSIN_TSDB_BLOCK_META_H

#include "base/err.h"
#include "base/fs.h"
#include "tsdb/block/ulid.h"

struct block_parent {
    struct ulid ulid;
    int64_t mint, maxt;
};
struct block_stats {
    uint64_t samples, float_samples, histogram_samples, series, chunks, tombstones;
    /* Bytes of the longest entry in the index and of the longest chunk: of a block that was just written, not in meta.json. */
    uint64_t series_bytes_max, chunk_bytes_max;
};
struct block_meta {
    struct ulid ulid;
    int64_t mint, maxt; /* [mint, maxt) */
    struct block_stats stats;
    int level;
    bool deletable, failed;
    bool from_out_of_order, from_stale_series, from_selected_series;
    struct ulid *sources; /* owned arrays */
    size_t sources_count;
    struct block_parent *parents;
    size_t parents_count;
    struct buf extra; /* unknown top-level members as JSON: `,"thanos":{...}` */
};
#define META_BYTES_MAX   (16u << 20)
#define META_SOURCES_MAX 100000

/* Of a block that is made of no others: level 1, its own source. */
struct block_meta block_meta_first(struct ulid u, int64_t mint, int64_t maxt);
void block_meta_deinit(struct block_meta *m);
void block_meta_copy(const struct block_meta *m, struct block_meta *out);
void block_meta_add_source(struct block_meta *m, const struct ulid *u); /* kept sorted and unique */
bool block_meta_has_source(const struct block_meta *m, const struct ulid *u);
int block_meta_cmp(const void *a, const void *b); /* for qsort(): by mint, then name */
void block_meta_add_parent(struct block_meta *m, const struct block_meta *parent);
/* False: such blocks do not count for the head's minValidTime. */
static inline bool block_meta_is_in_order(const struct block_meta *m)
{
    return !m->from_out_of_order && !m->from_stale_series && !m->from_selected_series;
}

/* One unknown member: its value as JSON, valid until the next change. False: there is none. */
bool block_meta_extra(const struct block_meta *m, struct str name, struct str *json);
void block_meta_set_extra(struct block_meta *m, struct str name,
                          struct str json); /* replaced, or put last */

void block_meta_encode(const struct block_meta *m, struct buf *out);
MUST_CHECK bool block_meta_decode(struct str json, struct block_meta *m, struct err *err);
MUST_CHECK bool block_meta_read(struct fs *fs, struct str dir, struct block_meta *m,
                                struct err *err);
MUST_CHECK bool block_meta_write(struct fs *fs, struct str dir, const struct block_meta *m,
                                 struct err *err);

#endif
