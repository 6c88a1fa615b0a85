/* What an operator asks of a store, and the API on his behalf: deletion, cleaning, a copy, and what takes the room. Behind it stands
 * the database; stores that are only read have none of it.
 *
 * Any thread; all but the metas may take minutes. Times are wall ms, UTC. */
#ifndef TOCSIN_MODEL_STORAGE_ADMIN_H
#define TOCSIN_MODEL_STORAGE_ADMIN_H

#include "model/storage/storage.h"

struct storage_count {
    struct str name;
    uint64_t value;
};
struct storage_status { /* of what is in memory; lists descend by value, at most `limit` long */
    uint64_t series, label_pairs, chunks;
    int64_t mint, maxt; /* INT64_MAX, INT64_MIN: empty */
    struct storage_count *series_by_metric, *values_by_label, *bytes_by_label, *series_by_pair;
    size_t series_by_metric_count, values_by_label_count, bytes_by_label_count,
        series_by_pair_count;
};
struct storage_opening { /* how far it has come, in segments of the log; read by any thread */
    _Atomic uint32_t first, last, current;
};

struct storage_admin_ops {
    bool (*delete_series)(struct storage *st, const struct matchers *sets, size_t sets_count,
                          int64_t mint, int64_t maxt, struct err *err);
    bool (*clean)(struct storage *st, wall_ms now, struct err *err);
    bool (*snapshot)(struct storage *st, wall_ms now, bool skip_head, struct buf *name,
                     struct err *err);
    void (*status)(struct storage *st, size_t limit, struct arena *a, struct storage_status *out);
    struct strs (*block_metas)(struct storage *st, struct arena *a);
};

/* Deletes what any of the sets accepts in [mint, maxt]: tombstones, applied when blocks are rewritten. */
static inline MUST_CHECK bool storage_delete(struct storage *st, const struct matchers *sets,
                                             size_t sets_count, int64_t mint, int64_t maxt,
                                             struct err *err)
{
    return st->ops->admin->delete_series(st, sets, sets_count, mint, maxt, err);
}
/* Rewrites blocks that have tombstones. */
static inline MUST_CHECK bool storage_clean_tombstones(struct storage *st, wall_ms now,
                                                       struct err *err)
{
    return st->ops->admin->clean(st, now, err);
}
/* Makes <dir>/snapshots/<name>; the name is appended to `name`. */
static inline MUST_CHECK bool storage_snapshot(struct storage *st, wall_ms now, bool skip_head,
                                               struct buf *name, struct err *err)
{
    return st->ops->admin->snapshot(st, now, skip_head, name, err);
}
static inline void storage_status(struct storage *st, size_t limit, struct arena *a,
                                  struct storage_status *out)
{
    st->ops->admin->status(st, limit, a, out);
}
/* meta.json of each block, oldest first. */
static inline struct strs storage_block_metas(struct storage *st, struct arena *a)
{
    return st->ops->admin->block_metas(st, a);
}

#endif
