/* Blocks in a bucket as Thanos keeps them: <ULID>/{meta.json,index,chunks/...}, and marks beside them. Whoever ships, serves, compacts or
 * deletes blocks goes through here, because the order of the steps is what keeps everybody else's view right:
 *
 * O1  A block is there once its meta.json is. Upload: chunks, index, meta.json last. So who sees meta.json can read the whole block, and
 *     an upload that was cut short is no block but a *partial* one, which nobody reads and the compactor removes after two days.
 * O2  Removal: meta.json first, the deletion mark last. So what is half removed is no block any more, and is known as doomed until the
 *     last object is gone: a removal that was cut short is gone on with by whoever comes next.
 * O3  A block is marked for deletion first and removed later (48 h), so that readers that know it find its successor in time.
 *     Its successor is uploaded before it is marked.
 * O4  A mark that is there is left alone: the first one counts.
 *
 * Thread: one owner per struct; the functions on a bucket are for any thread. Times are passed in. All may fail with ERR_CANCELLED after
 * bucket_stop(). Format: docs/formats/bucket.md. Upstream: thanos pkg/block/block.go, fetcher.go, metadata/markers.go. */
#ifndef TOCSIN_LONGTERM_BLOCK_BUCKETBLOCKS_H
#define TOCSIN_LONGTERM_BLOCK_BUCKETBLOCKS_H

#include "longterm/block/thanos_meta.h"
#include "longterm/objstore/bucket.h"
#include "model/relabel.h"

/* ---- one block ---- */

/* Uploads the block in <dir> under its own name. *t names its labels, resolution and source; its files and the time of the upload are
 * filled in, and stand in the bucket's meta.json, not in the local one. hashes: with their SHA-256. ERR_INVALID: no external
 * labels. What a failure leaves is removed if it can be. */
MUST_CHECK bool bucket_block_upload(struct bucket *b, struct fs *fs, struct str dir,
                                    const struct thanos_meta *t, bool hashes, wall_ms now,
                                    struct err *err);
/* Puts *t into *m, and that into the bucket as the block's meta.json. */
MUST_CHECK bool bucket_block_put_meta(struct bucket *b, struct block_meta *m,
                                      const struct thanos_meta *t, struct err *err);
/* Into <dir>, which is made; meta.json is written last there, too. Memory: one piece of a few MiB, whatever the block's size.
 * Downloads are not synced: they are for this process, and the next one fetches them again. */
MUST_CHECK bool bucket_block_download(struct bucket *b, const struct ulid *u, struct fs *fs,
                                      struct str dir, struct err *err);
/* Fine if there is nothing (left). */
MUST_CHECK bool bucket_block_remove(struct bucket *b, const struct ulid *u, struct err *err);

/* Details of the deletion mark of a block that others replace; these are upstream's words. */
#define MARK_DETAILS_SOURCE   "source of compacted block"
#define MARK_DETAILS_OUTDATED "outdated block"

enum block_mark { MARK_DELETION, MARK_NO_COMPACT, MARK_NO_DOWNSAMPLE, BLOCK_MARKS };
extern const char *const block_mark_names[BLOCK_MARKS]; /* "deletion-mark.json", ... */
/* `reason` is "manual", "index-size-exceeding", ...; deletion marks have none. *added (may be NULL) is false if one was there. */
MUST_CHECK bool bucket_block_mark(struct bucket *b, const struct ulid *u, enum block_mark mark,
                                  struct str reason, struct str details, wall_ms now, bool *added,
                                  struct err *err);

/* Takes a mark back. */
MUST_CHECK bool bucket_block_unmark(struct bucket *b, const struct ulid *u, enum block_mark mark,
                                    struct err *err);

/* ---- all blocks ---- */

enum bucket_block_state {
    BLOCK_UNREAD, /* it has a meta.json that could not be fetched yet */
    BLOCK_WHOLE,
    BLOCK_PARTIAL, /* no meta.json: being uploaded, given up, or half removed */
    BLOCK_BROKEN,  /* a meta.json that cannot be read; `why` says why */
};
struct bucket_block {
    struct ulid ulid;
    enum bucket_block_state state;
    struct block_meta meta; /* these two: of whole blocks */
    struct thanos_meta thanos;
    uint64_t size_bytes; /* of all its objects */
    int64_t modified_ms; /* of the newest; 0: the bucket does not say */
    bool marked[BLOCK_MARKS];
    int64_t marked_s[BLOCK_MARKS]; /* since when, Unix seconds */
    bool replaced;                 /* marked for deletion because others have its samples */
    struct arena texts;
    struct buf why;
};
struct bucket_blocks { /* sorted by name */
    struct bucket_block **v;
    size_t n, capacity;
};
void bucket_blocks_deinit(struct bucket_blocks *all);

/* Runs one(job, i) for each i < n, in parallel if it likes, and returns when all have returned. */
typedef void bucket_parallel(void *arg, size_t n, void (*one)(void *job, size_t i), void *job);

/* Brings *all (zeroed at first) up to what is in the bucket: one walk over the names, and a read of each meta.json and mark that is new.
 * Blocks that stay keep their address; those that are gone are freed. False: *all is as it was, but for what could be read.
 * `parallel` NULL: one read after the other. */
MUST_CHECK bool bucket_blocks_sync(struct bucket_blocks *all, struct bucket *b,
                                   bucket_parallel *parallel, void *parallel_arg, struct err *err);

/* Which blocks somebody looks at. Zeroed fields let everything pass, but for maxt. */
struct block_filter {
    int64_t mint, maxt;          /* blocks that touch [mint, maxt] */
    bool mint_moves, maxt_moves; /* it counts from now */
    int64_t
        delay_ms; /* consistency: whole blocks younger than that may still be half visible; not those of a compactor */
    int64_t
        deletion_delay_s; /* blocks marked longer ago than that are not looked at; -1: all marked ones are */
    const struct relabel_rule *rules; /* over the external labels and __block_id */
    size_t rules_count;
};
struct block_filter block_filter_at(const struct block_filter *f,
                                    wall_ms now); /* with times that do not move */
bool block_filter_accepts(const struct block_filter *f, const struct bucket_block *b, wall_ms now);

/* ---- groups ---- */

/* Blocks that are parts of one thing: equal resolution and external labels. */
struct block_group {
    struct buf key; /* thanos_group_key() */
    struct labels labels;
    uint64_t labels_hash;
    int64_t resolution_ms;
    struct bucket_block **v; /* by mint, then maxt, then name */
    size_t n, capacity;
};
struct block_groups { /* sorted by key */
    struct block_group *v;
    size_t n, capacity;
    struct arena arena;
};
/* Sorts the blocks into *gs, which is zeroed. Labels in `without` do not count (those of replicas); a block that would have none left gets
 * the first of them with the value "deduped". The blocks outlive the groups. */
void block_groups_build(struct block_groups *gs, struct bucket_block *const *v, size_t n,
                        const struct str_list *without);
void block_groups_deinit(struct block_groups *gs);
const struct block_group *block_groups_find(const struct block_groups *gs, struct labels labels,
                                            int64_t resolution_ms); /* NULL: none */

/* Returns a block of the group that contains all sources of b, or NULL. Queries and compaction skip such a redundant b.
 * A block with a deletion mark covers only other marked blocks. Of two blocks with equal sources, the older ULID is kept. */
const struct bucket_block *block_group_covers(const struct block_group *g,
                                              const struct bucket_block *b);

#endif
