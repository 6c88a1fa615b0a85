/* Speeds up repeated reads of the newest samples of a series. Rules read the last few minutes of
 * the same series over and over, but a chunk can only be decoded from its start. The head therefore
 * keeps a bookmark for such a series: the state of the decoder after the last sample that preceded
 * the previous read. The next read continues from there and moves the bookmark forward.
 *
 * Only the series of a repeated selector (select_cache_int.h) get a bookmark, and only if they hold
 * floats and have no out-of-order samples or tombstones. Head truncation removes all bookmarks.
 * They may use a sixteenth of the memory budget for series. */
#ifndef TOCSIN_TSDB_HEAD_RECENT_INT_H
#define TOCSIN_TSDB_HEAD_RECENT_INT_H

#include "model/storage/storage.h"
#include "tsdb/block/chunkenc/xor.h"

#include <stdatomic.h>

struct head;
struct isolation_user;
struct recents {
    /* The bookmarks, indexed by slot in segments like those of the head. Missing segments and
     * bookmarks are NULL. The stripe lock of a series protects its bookmark. */
    _Atomic(struct xor_state **) *segments;
    _Atomic uint64_t bytes;
};
void recents_init(struct recents *r);

/* Frees the table. Must be called before the head's pool is freed. */
void recents_deinit(struct recents *r);

/* Appends the samples of a series in [mint, maxt] to out, and updates its bookmark. Returns false
 * and appends nothing if the series or the range is unsuitable, or if a chunk cannot be read. The
 * caller then reads the series in the ordinary way, which also reports errors.
 *
 * `scratch` is overwritten. Any thread may call this function without holding a stripe lock. */
bool recent_read(struct head *head, uint32_t slot, const struct isolation_user *reader,
                 int64_t mint, int64_t maxt, struct buf *scratch, struct columns *out);

/* Frees the bookmark of a slot, if it has one. The caller holds the stripe lock of the series. */
void recent_drop(struct head *head, uint32_t slot);

#endif
