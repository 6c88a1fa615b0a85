/* Garbage collection of the head, and WAL truncation. It frees chunks that are in blocks and
 * removes series that have no data left.
 *
 * - G1: Chunks before the truncation time are freed when no reader remains that was opened before
 *   the truncation and reads from before that time. Such a reader does not know the block that
 *   holds the data.
 * - G2: A series without data is first marked as pending deletion. Appenders that were open at that
 *   time may have seen it as live, so it becomes dead only when they have closed and no appender
 *   has used it since. Its struct, labels and symbols are freed when the readers that were open at
 *   its death have closed.
 * - G3: This code runs on the maintenance thread and never waits for readers or appenders. A step
 *   that is not yet possible is left to the next call.
 * - G4: The refs of dead series are remembered until their samples have left the WAL, so that
 *   checkpoints keep their series records. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"
#include "base/stopwatch.h"
#include "tsdb/wal/checkpoint_int.h"

/* The number of series that are removed per acquisition of the index lock. */
#define REMOVAL_BATCH 1024

void head_truncate(struct head *h, int64_t mint)
{
    ASSERT(mint != INT64_MIN); /* That value means that no truncation is pending. */
    if (mint > time_load(&h->min_valid))
        atomic_store(&h->min_valid, mint);
    if (mint > time_load(&h->mint) && !head_is_empty(h))
        atomic_store(&h->mint, mint);
    if (mint > h->truncate_pending)
        h->truncate_pending = mint;
    h->truncate_epoch = isolation_next_epoch(&h->isolation);
    counter_add_shared(&h->stats.truncations, 1);

    /* Retention may already have removed the block that replaces these samples. */
    change_log_record(&h->changes, INT64_MIN);
}

/* ---- chunks ---- */

struct remaining_data { /* Describes the data that remains after a pass over all series. */
    int64_t mint;

    /* A series has only out-of-order data, so the head's time range must not change. */
    bool blocked;
    uint32_t lowest_file;
    uint64_t chunks;
};

static void track_file(struct remaining_data *l, uint64_t ref)
{
    uint32_t file = (uint32_t)(ref >> 32);
    if (file < l->lowest_file)
        l->lowest_file = file;
}

static void drop_below(struct head *h, struct head_series *s, int64_t mint)
{
    size_t n = 0;
    while (n < s->full_count && s->full[n].mint + (int64_t)s->full[n].span < mint)
        n++;

    if (n) {
        memmove(s->full, s->full + n, (s->full_count - n) * sizeof *s->full);
        series_set_full_count(s, s->full_count - n);
        counter_add(&h->stats.chunks_removed, n);
    }

    if (s->open != OPEN_NONE && s->floats.t < mint) {
        counter_add(&h->stats.chunks_removed, (uint64_t)s->full_count + 1);
        series_drop_chunks(h, s);
    } else if (s->full_count == 0 && s->full) {
        pool_free(&h->pool, s->full, s->full_capacity * sizeof *s->full);
        s->full = NULL;
        s->full_capacity = 0;
    }

    for (int i = 0; i < 2; i++) {
        if (!isolation_needed(&h->isolation, s->commit[i]))
            s->commit[i] = 0; /* Commit numbers wrap around, so old ones must be cleared. */
    }
    if (s->extra)
        intervals_cut(&s->extra->deleted, mint);
}

static bool has_data(const struct head_series *s)
{
    return s->open != OPEN_NONE || s->full_count ||
           (s->extra && (s->extra->ooo.n || s->extra->ooo_chunks_count));
}

/* Returns whether replay could load a flushed sample from the WAL (O3 in out_of_order.c). */
static bool replay_may_restore(const struct head *h, const struct head_series *s)
{
    return !h->o.agent_mode && s->extra && s->extra->flushed_maxt != INT64_MIN &&
           s->extra->flushed_maxt >= h->replay_start;
}

static void track_remaining(const struct head_series *s, struct remaining_data *l)
{
    int64_t mint = series_mint(s);
    if (mint == INT64_MAX)
        l->blocked = true;
    else if (mint < l->mint)
        l->mint = mint;
    for (size_t i = 0; i < s->full_count; i++)
        track_file(l, s->full[i].ref);
    for (size_t i = 0; s->extra && i < s->extra->ooo_chunks_count; i++)
        track_file(l, s->extra->ooo_chunks[i].ref);
    l->chunks += (uint64_t)s->full_count + (s->open != OPEN_NONE);
}

static void mark_for_deletion(struct head *h, struct head_series *s, uint32_t slot)
{
    /* Only the maintenance thread marks series (G3). */
    ASSERT(atomic_load(&s->state) == SERIES_LIVE);
    atomic_store_explicit(&s->state, SERIES_PENDING_DELETION, memory_order_seq_cst);
    h->pending_deletion[h->pending_deletion_count++] = slot;
}

/* Drops the chunks before mint from all series. Series without data are marked for deletion, unless
 * those of an earlier pass are still pending. */
static void truncate_all_series(struct head *h, int64_t mint, struct remaining_data *l)
{
    *l = (struct remaining_data){ .mint = INT64_MAX, .lowest_file = UINT32_MAX };
    bool marking = h->pending_deletion_count == 0;

    uint32_t slots = head_slots(h);
    ASSERT(h->pending_deletion_count <= slots);
    if (marking) {
        mem_free(h->pending_deletion);
        h->pending_deletion = mem_alloc_array(slots, sizeof *h->pending_deletion);
    }

    for (uint32_t slot = 0; slot < slots; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0 ||
            atomic_load_explicit(&s->state, memory_order_relaxed) == SERIES_DEAD)
            continue;

        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);
        drop_below(h, s, mint);
        recent_drop(h, slot);
        if (has_data(s))
            track_remaining(s, l);
        else if (marking && !replay_may_restore(h, s))
            mark_for_deletion(h, s, slot);
        mutex_unlock(lock);
    }

    if (marking)
        h->pending_deletion_epoch = isolation_next_epoch(&h->isolation);
}

/* Advances the start of the head to its oldest chunk, but not past the oldest time that appenders
 * may write. */
static void advance_head_start(struct head *h, const struct remaining_data *l)
{
    if (l->blocked || l->mint <= time_load(&h->mint))
        return;
    int64_t lowest = head_lowest(h), to = l->mint < lowest ? l->mint : lowest;
    if (to > time_load(&h->mint)) {
        atomic_store(&h->mint, to);
        atomic_store(&h->min_valid, to);
    }
}

static void collect_chunks(struct head *h)
{
    struct remaining_data l;
    struct stopwatch w = stopwatch_start();
    if (h->truncate_pending == INT64_MIN ||
        !isolation_no_reader_below(&h->isolation, h->truncate_epoch, h->truncate_pending))
        return;

    truncate_all_series(h, h->truncate_pending, &l);
    h->truncate_pending = INT64_MIN;
    gauge_set(&h->stats.chunks, (double)l.chunks);

    if (h->opening)
        return;

    advance_head_start(h, &l);
    mapper_truncate(&h->mapper, l.lowest_file);

    /* This entry delays the closing of the dropped chunk files. */
    struct garbage *g = MEM_NEW(struct garbage);
    g->epoch = isolation_next_epoch(&h->isolation);
    g->next = h->garbage;
    h->garbage = g;
    histogram_observe(&h->stats.gc_seconds, stopwatch_seconds(w));
}

/* ---- series ---- */

/* Encodes a timestamp as a map value, which must not be NULL. */
static void *time_as_pointer(int64_t t)
{
    return (void *)(uintptr_t)((uint64_t)(t < INT64_MAX ? t : t - 1) + (UINT64_C(1) << 63) + 1);
}
static int64_t pointer_as_time(void *p)
{
    return (int64_t)((uint64_t)(uintptr_t)p - 1 - (UINT64_C(1) << 63));
}

void head_keep_ref(struct head *h, uint64_t ref)
{
    map64_put(&h->kept_refs, ref, time_as_pointer(time_load(&h->maxt)));
}

/* Returns the labels of a series in the head's scratch space. The caller holds the index lock for
 * writing. */
static const struct sym_pair *load_pairs(struct head *h, const struct head_series *s)
{
    MEM_RESERVE(h->pairs, h->pairs_capacity, s->labels_count);
    for (size_t i = 0; i < s->labels_count; i++)
        h->pairs[i] = series_pair(h, s, i);
    return h->pairs;
}

/* Removes the given series from the index if they are still empty and pending deletion, and adds
 * them to g (G2). */
static void remove_series_batch(struct head *h, const uint32_t *slots, size_t n, struct garbage *g)
{
    rwlock_write_lock(&h->index_lock);
    for (size_t i = 0; i < n; i++) {
        struct head_series *s = head_at(h, slots[i]);
        uint8_t expected = SERIES_PENDING_DELETION;
        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);
        bool dies =
            !has_data(s) && atomic_compare_exchange_strong(&s->state, &expected, SERIES_DEAD);
        ASSERT(expected != SERIES_DEAD); /* A series is on the list only once (G2). */
        if (!dies && expected == SERIES_PENDING_DELETION)
            atomic_store(&s->state, SERIES_LIVE);
        mutex_unlock(lock);

        if (!dies)
            continue;

        memindex_remove(&h->index, s->id, slots[i], s->hash, load_pairs(h, s), s->labels_count);
        head_keep_ref(h, s->ref);
        ASSERT(h->series_count > 0);
        h->series_count--;
        counter_add_shared(&h->stats.series_removed, 1);
        g->slots[g->slots_count++] = slots[i];
    }
    rwlock_write_unlock(&h->index_lock);
}

static void collect_series(struct head *h)
{
    if (h->pending_deletion_count == 0 ||
        !isolation_appenders_gone(&h->isolation, h->pending_deletion_epoch))
        return;

    struct garbage *g = MEM_NEW(struct garbage);
    g->slots = mem_alloc_array(h->pending_deletion_count, sizeof *g->slots);
    for (size_t i = 0; i < h->pending_deletion_count; i += REMOVAL_BATCH)
        remove_series_batch(h, h->pending_deletion + i,
                            h->pending_deletion_count - i < REMOVAL_BATCH
                                ? h->pending_deletion_count - i
                                : REMOVAL_BATCH,
                            g);

    rwlock_write_lock(&h->index_lock);
    const uint64_t index_bytes = h->index.bytes;
    memindex_sweep(&h->index);
    atomic_fetch_sub(&h->series_bytes, index_bytes - h->index.bytes);
    ASSERT(h->series_count == h->index.table_count); /* H2 */
    gauge_set(&h->stats.series, (double)h->series_count);
    rwlock_write_unlock(&h->index_lock);

    h->pending_deletion_count = 0;
    g->epoch = isolation_next_epoch(&h->isolation);
    g->next = h->garbage;
    h->garbage = g;
}

static void free_series(struct head *h, uint32_t slot)
{
    struct head_series *s = head_at(h, slot);
    ASSERT(atomic_load(&s->state) == SERIES_DEAD); /* G2 */

    /* No reader can find the series any more (G2). */
    ASSERT(memindex_slot(&h->index, s->id) == 0);

    const uint64_t index_bytes = h->index.bytes;
    memindex_release_symbols(&h->index, load_pairs(h, s), s->labels_count);
    memindex_release_numbers(&h->index, s->labels, s->labels_count);
    atomic_fetch_sub(&h->series_bytes, series_charged_bytes(s) + index_bytes - h->index.bytes);

    pool_free(&h->pool, s->labels, s->labels_count * sizeof *s->labels);
    series_drop_chunks(h, s);
    recent_drop(h, slot);
    series_extra_free(s->extra);

    __atomic_store_n(&s->ref, 0, __ATOMIC_RELEASE);
    s->labels = NULL;
    s->labels_count = 0;
    s->extra = NULL;
    s->extra_units = 0;
    s->commit[0] = s->commit[1] = 0;
    s->total = 0;

    ASSERT(h->free_count < head_slots(h));
    MEM_RESERVE(h->free_slots, h->free_capacity, h->free_count + 1);
    h->free_slots[h->free_count++] = slot;
}

/* Frees the dead series and dropped files that no reader can reach any more. */
static void free_garbage(struct head *h)
{
    struct garbage **at = &h->garbage;
    bool waiting = false;
    while (*at) {
        struct garbage *g = *at;
        if (!isolation_readers_gone(&h->isolation, g->epoch)) {
            waiting = true;
            at = &g->next;
            continue;
        }

        *at = g->next;
        rwlock_write_lock(&h->index_lock);
        for (size_t i = 0; i < g->slots_count; i++)
            free_series(h, g->slots[i]);
        rwlock_write_unlock(&h->index_lock);
        mem_free(g->slots);
        mem_free(g);
    }

    if (!waiting)
        mapper_free_dropped(&h->mapper);
}

void head_collect(struct head *h)
{
    collect_chunks(h);
    collect_series(h);
    free_garbage(h);
}

/* ---- WAL truncation ---- */

struct checkpoint_filter {
    struct head *h;
    struct map64 live; /* The refs of the series in the head. */
    const struct map64 *unsent;
    int64_t mint;

    /* Live series are written only from memory, because the files may belong to a different WAL. */
    bool rewrite;
};

static bool keep_series(void *arg, uint64_t ref)
{
    const struct checkpoint_filter *k = arg;
    if (map64_get(&k->live, ref))
        return !k->rewrite;
    if (map64_get(k->unsent, ref))
        return true;
    if (k->rewrite && k->h->wal_has_removals)
        return false;
    void *until = map64_get(&k->h->kept_refs, ref);
    return until && pointer_as_time(until) >= k->mint;
}

static void expire_kept_refs(struct head *h, int64_t mint)
{
    struct map64 left = { 0 };
    void *until;
    for (size_t i = 0; (until = map64_next(&h->kept_refs, &i)) != NULL;) {
        if (pointer_as_time(until) >= mint)
            map64_put(&left, map64_key_at(&h->kept_refs, i), until);
    }
    map64_deinit(&h->kept_refs);
    h->kept_refs = left;
}

static bool write_head(void *arg, struct wal *out, struct err *err)
{
    const struct checkpoint_filter *k = arg;
    return head_rewrite(k->h, out, k->mint, err);
}

static void live_refs(struct head *h, struct map64 *out)
{
    for (uint32_t slot = 0, n = head_slots(h); slot < n; slot++) {
        struct head_series *s = head_at(h, slot);
        uint64_t ref = series_ref_load(s);
        if (ref && atomic_load_explicit(&s->state, memory_order_relaxed) != SERIES_DEAD)
            map64_put(out, ref, s);
    }
}

bool head_truncate_wal(struct head *h, const struct wal_truncation *cut, int64_t mint,
                       struct err *err)
{
    if (wal_truncation_is_empty(cut))
        return true;
    ASSERT(h->has_wal);
    ASSERT(cut->upto >= 0 && cut->upto <= UINT32_MAX);

    struct stopwatch w = stopwatch_start();
    struct str dir = buf_view(&h->wal.dir.text);
    struct checkpoint_filter k = {
        .h = h, .unsent = &cut->keep, .mint = mint, .rewrite = cut->rewrite
    };
    live_refs(h, &k.live);
    counter_add(&h->stats.checkpoints, 1);

    struct wal_times times;
    wal_times_now(&h->wal, &times);
    const struct checkpoint_plan plan = { .fs = h->fs,
                                          .dir = dir,
                                          .first = (uint32_t)cut->first,
                                          .upto = (uint32_t)cut->upto,
                                          .mint = mint,
                                          .keep = keep_series,
                                          .write_from_memory = write_head,
                                          .all_from_memory = cut->rewrite,
                                          .arg = &k,
                                          .wal_times = &times,
                                          .checkpoint_times = &h->checkpoint_times };

    bool ok = checkpoint_write(&plan, err);
    wal_times_deinit(&times);
    map64_deinit(&k.live);
    if (!ok) {
        counter_add(&h->stats.checkpoints_failed, 1);
        return false;
    }

    checkpoint_files_of(h->fs, dir, &h->checkpoint);
    ok = wal_truncate(&h->wal, plan.upto + 1, err);
    if (ok) {
        counter_add(&h->stats.checkpoint_deletions, 1);
        ok = checkpoints_remove_below(h->fs, dir, plan.upto, err);
        counter_add(&h->stats.checkpoint_deletions_failed, !ok);
    }

    expire_kept_refs(h, k.mint);
    histogram_observe(&h->stats.wal_truncate_seconds, stopwatch_seconds(w));
    return ok;
}

bool head_plan_wal_truncation(struct head *h, struct wal_truncation *cut, struct err *err)
{
    struct wal_segments s = { 0 };
    *cut = (struct wal_truncation){ 0 };
    if (!h->has_wal || !wal_segments_list(h->fs, buf_view(&h->wal.dir.text), &s, err))
        return !h->has_wal;

    int64_t first = s.n ? s.v[0] : 0, last = s.n ? (int64_t)s.v[s.n - 1] - 1 : -1;
    wal_segments_deinit(&s);
    cut->first = first;
    cut->upto = first + (last - first) * 2 / 3; /* `last` is the last finished segment. */
    return wal_cut(&h->wal, err);
}
