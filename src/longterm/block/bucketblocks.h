/* Uploads, downloads, marks, lists and groups the blocks of a bucket in the Thanos layout:
 * <ULID>/{meta.json,index,chunks/...}, with marker files in the same directory.
 *
 * All components use these functions, because the order of operations keeps the bucket consistent
 * for other processes:
 *
 * - O1: A block exists once its meta.json exists. An upload writes the chunks, the index and
 *   finally meta.json. An interrupted upload leaves a partial block, which readers ignore and the
 *   compactor removes after two days.
 * - O2: A removal deletes meta.json first and the deletion mark last. A partly removed block is
 *   thus invisible to readers but still marked, and the next cleanup completes the removal.
 * - O3: A block is marked for deletion only after its replacement is uploaded, and is removed later
 *   (48 hours by default), so that readers have time to find the replacement.
 * - O4: An existing mark is never overwritten.
 *
 * Each struct has one owning thread. The functions that access a bucket may be called on any
 * thread, and fail with ERR_CANCELLED after bucket_stop(). The caller supplies the current time.
 * The format is described in formats/bucket.md. Upstream: thanos pkg/block/block.go,
 * fetcher.go, metadata/markers.go. */
#ifndef TOCSIN_LONGTERM_BLOCK_BUCKETBLOCKS_H
#define TOCSIN_LONGTERM_BLOCK_BUCKETBLOCKS_H

#include "base/map.h"
#include "longterm/block/thanos_meta.h"
#include "longterm/objstore/bucket.h"
#include "model/relabel.h"

/* ---- one block ---- */

/* Uploads the block in `dir` under its ULID. *thanos supplies the labels, resolution and source.
 * The file list and upload time are added to the uploaded meta.json; the local file is not
 * changed. If `hashes` is set, the list includes the SHA-256 of each file.
 *
 * Fails with ERR_INVALID if there are no external labels. If the upload of a data file fails, the
 * function tries to remove the partial block. */
MUST_CHECK bool bucket_block_upload(struct bucket *bucket, struct fs *fs, struct str dir,
                                    const struct thanos_meta *thanos, bool hashes, wall_ms now,
                                    struct err *err);

/* Stores *thanos in *meta and uploads the result as the block's meta.json. */
MUST_CHECK bool bucket_block_put_meta(struct bucket *bucket, struct block_meta *meta,
                                      const struct thanos_meta *thanos, struct err *err);

/* Downloads a block into `dir`, which is created. meta.json is written last. Memory use is a few
 * MiB regardless of the block size. The files are not synced, because they are downloaded again
 * after a restart. */
MUST_CHECK bool bucket_block_download(struct bucket *bucket, const struct ulid *ulid, struct fs *fs,
                                      struct str dir, struct err *err);

/* Removes a block (O2). Succeeds if the block does not exist. */
MUST_CHECK bool bucket_block_remove(struct bucket *bucket, const struct ulid *ulid,
                                    struct err *err);

/* The details of the deletion mark on a block that was replaced. Thanos uses the same texts. */
#define MARK_DETAILS_SOURCE   "source of compacted block"
#define MARK_DETAILS_OUTDATED "outdated block"

enum block_mark { MARK_DELETION, MARK_NO_COMPACT, MARK_NO_DOWNSAMPLE, BLOCK_MARKS };
extern const char *const block_mark_names[BLOCK_MARKS]; /* "deletion-mark.json", ... */

/* Adds a mark to a block. `reason` is a value such as "manual" or "index-size-exceeding", and is
 * ignored for deletion marks. If `added` is not NULL, it is set to false if the mark already
 * existed. */
MUST_CHECK bool bucket_block_mark(struct bucket *bucket, const struct ulid *ulid,
                                  enum block_mark mark, struct str reason, struct str details,
                                  wall_ms now, bool *added, struct err *err);

/* Removes a mark from a block. */
MUST_CHECK bool bucket_block_unmark(struct bucket *bucket, const struct ulid *ulid,
                                    enum block_mark mark, struct err *err);

/* ---- all blocks ---- */

enum bucket_block_state {
    BLOCK_UNREAD, /* meta.json exists but has not been fetched yet. */
    BLOCK_COMPLETE,
    BLOCK_PARTIAL, /* There is no meta.json: the upload or the removal is incomplete. */
    BLOCK_BROKEN,  /* meta.json is invalid; `why` holds the error. */
};
struct bucket_block {
    struct ulid ulid;
    enum bucket_block_state state;
    struct block_meta meta; /* `meta` and `thanos` are valid only in state BLOCK_COMPLETE. */
    struct thanos_meta thanos;
    uint64_t size_bytes; /* The total size of the block's objects. */

    /* The time of the newest object, or 0 if the bucket does not report it. */
    int64_t modified_ms;
    bool marked[BLOCK_MARKS];
    int64_t marked_s[BLOCK_MARKS]; /* The time of each mark, in Unix seconds. */
    bool replaced; /* The block is marked for deletion because other blocks contain its samples. */
    struct arena texts; /* Holds the strings and lists of `thanos`. */
    struct buf why;
    bool is_foreign; /* Private to the sync, which removes the block from the list. */
};
struct bucket_blocks { /* All blocks of a bucket, sorted by ULID. */
    struct bucket_block **v;
    size_t n;

    /* If not empty, only the blocks of the server with these external labels are listed. They are
     * borrowed, and must be set before the first sync. */
    struct labels owner;
    struct map64 foreign; /* The hashed ULIDs of the other blocks, which are not read again. */
};
void bucket_blocks_deinit(struct bucket_blocks *all);

/* The value of the only label of a block whose servers have no labels but replica labels. */
#define LABEL_VALUE_DEDUPED "deduped"

/* Returns whether every label of a block is an external label of a server. A subset suffices,
 * because merged blocks of an HA pair lack the replica label, or have LABEL_VALUE_DEDUPED. */
bool block_belongs_to(struct labels block, struct labels external);

/* Calls one(job, i) for each i < n, possibly in parallel, and waits for all calls to return. */
typedef void bucket_parallel(void *arg, size_t n, void (*one)(void *job, size_t i), void *job);

/* Updates *all, which is initially zeroed, from the bucket. It lists the bucket once and reads each
 * new meta.json and mark. Blocks that still exist keep their address, and the others are freed. If
 * `parallel` is NULL, the reads are sequential.
 *
 * If the listing fails, *all is unchanged. If a read fails, *all keeps the results of the other
 * reads. */
MUST_CHECK bool bucket_blocks_sync(struct bucket_blocks *all, struct bucket *bucket,
                                   bucket_parallel *parallel, void *parallel_arg, struct err *err);

/* Selects the blocks that a component works on. Set maxt; other zeroed fields accept all unmarked
 * blocks. */
struct block_filter {
    int64_t mint, maxt;          /* A block must intersect this range, in milliseconds. */
    bool mint_moves, maxt_moves; /* The bound is relative to the current time. */

    /* The consistency delay. Newer blocks are ignored because they may be only partly visible,
     * unless a compactor or a repair wrote them. */
    int64_t delay_ms;

    /* Blocks whose deletion mark is older than this are ignored; -1 accepts all marked blocks. */
    int64_t deletion_delay_s;

    /* Relabeling rules, applied to the external labels and __block_id. */
    const struct relabel_rule *rules;
    size_t rules_count;
};

/* Returns a copy of the filter in which relative bounds are converted to absolute ones. */
struct block_filter block_filter_at(const struct block_filter *filter, wall_ms now);
bool block_filter_accepts(const struct block_filter *filter, const struct bucket_block *block,
                          wall_ms now);

/* ---- groups ---- */

/* Blocks with the same resolution and external labels. */
struct block_group {
    struct buf key; /* thanos_group_key() */
    struct labels labels;
    uint64_t labels_hash;
    int64_t resolution_ms;
    struct bucket_block **v; /* Sorted by mint, maxt and ULID. */
    size_t n, capacity;
};
struct block_groups { /* sorted by key */
    struct block_group *v;
    size_t n, capacity;
    struct arena arena;
};

/* Distributes the blocks over *groups, which must be zeroed. The replica labels in `without` are
 * ignored. A block that has no other labels gets the first of them, with the value "deduped". The
 * blocks must outlive the groups. */
void block_groups_build(struct block_groups *groups, struct bucket_block *const *v, size_t n,
                        const struct str_list *without);
void block_groups_deinit(struct block_groups *groups);

/* Returns the group with these labels and this resolution, or NULL. */
const struct block_group *block_groups_find(const struct block_groups *groups, struct labels labels,
                                            int64_t resolution_ms);

/* Returns a block of the group that contains all sources of block, or NULL. Queries and
 * compaction skip such a redundant block. A block with a deletion mark covers only other marked
 * blocks. Of two blocks with equal sources, the older ULID is kept. */
const struct bucket_block *block_group_covers(const struct block_group *group,
                                              const struct bucket_block *block);

#endif
