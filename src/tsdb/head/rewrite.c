/* What memory has, said again for the logs: what was damaged of them while the server ran costs nothing at the next start.
 *
 * Of each series: its record, samples, tombstones and metadata; then the exemplars. The samples of full chunks, too, though chunks_head
 * has them: nothing else would, when that is damaged in its turn. What is there twice is passed over at replay. */
#include "tsdb/head/head_int.h"

#include "tsdb/block/chunkenc/chunk.h"

struct rewriting {
    struct head *h;
    struct wal *out;
    int64_t mint;
    struct arena arena; /* of one series */
    struct raw_samples samples;
    struct buf chunk, record, packed;
    bool ok; /* once it is not, nothing is written */
    struct err *err;
};

/* The record under construction, if one is. */
static void put(struct rewriting *r)
{
    if (r->ok && r->record.n > 1) {
        struct wal_item item = wal_pack(buf_view(&r->record), WAL_SNAPPY, &r->packed);
        r->ok = wal_log(r->out, &item, 1, r->err) &&
                (!atomic_load(&r->out->is_stalled) || wal_flush(r->out, r->err));
    }
    buf_reset(&r->record);
    buf_reset(&r->packed);
}

static void put_samples(struct rewriting *r, uint64_t ref, const struct raw_samples *samples)
{
    ASSERT(r->record.n == 0);
    int64_t t0 = 0;
    for (size_t i = 0; i < samples->n; i++) {
        const struct raw_sample *x = &samples->v[i];
        enum record_type type = x->h    ? RECORD_HISTOGRAMS
                                : x->fh ? RECORD_FLOAT_HISTOGRAMS
                                        : RECORD_SAMPLES;
        if (i == 0 || (uint8_t)r->record.p[0] != type) {
            put(r);
            t0 = x->t;
            record_samples_begin(&r->record, type, ref, t0);
        }
        if (type == RECORD_SAMPLES)
            record_sample_item(&r->record, ref, t0, ref, x->t, x->v);
        else
            record_histogram_item(&r->record, ref, t0, ref, x->t, x->h, x->fh);
    }
    put(r);
}

static void put_chunk(struct rewriting *r, uint64_t ref, const struct encoded_chunk *c)
{
    r->samples.n = 0;
    r->ok = r->ok && raw_decode(c, r->mint, INT64_MAX, NULL, &r->arena, &r->samples, r->err);
    put_samples(r, ref, &r->samples);
}

/* One that is damaged as well is lost. */
static void put_mapped(struct rewriting *r, uint64_t ref, uint64_t chunk_ref)
{
    struct encoded_chunk c = { 0 };
    struct err gone = { 0 };
    if (mapper_read(&r->h->mapper, chunk_ref, &r->chunk, &c.encoding, &c.bytes, &gone))
        put_chunk(r, ref, &c);
}

static void put_series(struct rewriting *r, struct head_series *s, uint32_t slot)
{
    struct lock *lock = &head_stripe(r->h, s)->lock;
    rwlock_take_read(&r->h->index_lock);
    record_begin(&r->record, RECORD_SERIES);
    record_series_item(&r->record, s->ref, series_labels(r->h, s, &r->arena));
    rwlock_give_read(&r->h->index_lock);
    const struct series_view v = series_look(r->h, s, slot, NULL, INT64_MIN, INT64_MAX, &r->arena);
    put(r);
    for (size_t i = 0; i < v.full_count; i++)
        put_mapped(r, s->ref, v.full[i].ref);
    if (v.open_encoding != CHUNK_NONE)
        put_chunk(r, s->ref,
                  &(struct encoded_chunk){ .encoding = v.open_encoding, .bytes = v.open });
    record_begin(&r->record, RECORD_TOMBSTONES);
    for (size_t i = 0; i < v.gone.n; i++)
        record_tombstone_item(&r->record, s->ref, v.gone.v[i]);
    put(r);
    record_begin(&r->record, RECORD_METADATA);
    lock_take(lock);
    if (s->extra && s->extra->metadata)
        record_metadata_item(&r->record, s->ref, s->extra->metadata);
    lock_give(lock);
    put(r);
}

/* Under the stripe: a marker would take with it a sample that somebody logged in between. */
static void put_late(struct rewriting *r, struct head_series *s, uint32_t slot)
{
    (void)slot;
    struct lock *lock = &head_stripe(r->h, s)->lock;
    lock_take(lock);
    const struct series_extra *x = s->extra;
    for (size_t i = 0; x && i < x->ooo_chunks_count; i++) {
        put_mapped(r, s->ref, x->ooo_chunks[i].ref);
        record_begin(&r->record, RECORD_MMAP_MARKERS);
        record_marker_item(&r->record, s->ref, x->ooo_chunks[i].ref);
        put(r);
    }
    if (x)
        put_samples(r, s->ref, &x->ooo);
    lock_give(lock);
}

static void put_exemplar(void *arg, struct labels labels, const struct exemplar *e)
{
    struct rewriting *r = arg;
    bool created;
    uint32_t slot;
    const struct head_series *s = head_series_get(r->h, labels, 0, false, &created, &slot);
    if (!s || e->t < r->mint)
        return;
    record_samples_begin(&r->record, RECORD_EXEMPLARS, s->ref, e->t);
    record_exemplar_item(&r->record, s->ref, e->t, s->ref, e);
    put(r);
}

static void put_each(struct rewriting *r,
                     void (*put_one)(struct rewriting *r, struct head_series *s, uint32_t slot))
{
    arena_init(&r->arena, ARENA_NO_LIMIT);
    for (uint32_t slot = 0, n = head_slots(r->h); r->ok && slot < n; slot++) {
        struct head_series *s = head_at(r->h, slot);
        arena_reset(&r->arena);
        if (series_ref_load(s) &&
            atomic_load_explicit(&s->state, memory_order_relaxed) != SERIES_DEAD)
            put_one(r, s, slot);
    }
    arena_deinit(&r->arena);
}

static bool finish(struct rewriting *r)
{
    ASSERT(r->record.n == 0); /* all was put */
    raw_samples_deinit(&r->samples);
    buf_deinit(&r->chunk);
    buf_deinit(&r->record);
    buf_deinit(&r->packed);
    return r->ok;
}

bool head_rewrite(struct head *h, struct wal *out, int64_t mint, struct err *err)
{
    struct rewriting r = { .h = h, .out = out, .mint = mint, .ok = true, .err = err };
    put_each(&r, put_series);
    exemplar_ring_walk(h->exemplars, put_exemplar, &r);
    return finish(&r);
}

bool head_rewrite_wbl(struct head *h, struct err *err)
{
    ASSERT(h->has_wbl);
    struct rewriting r = { .h = h, .out = &h->wbl, .mint = INT64_MIN, .ok = true, .err = err };
    const uint32_t segment = atomic_load(&h->wbl.current_segment);
    put_each(&r, put_late);
    return finish(&r) && wal_cut(&h->wbl, err) && wal_maintain(&h->wbl, err) &&
           wal_truncate(&h->wbl, segment, err);
}
