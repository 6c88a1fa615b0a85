/* Writes the contents of the head as WAL or WBL records, so that files which were corrupted while
 * the server was running cause no loss at the next startup.
 *
 * For each series it writes the series record, samples, tombstones and metadata. The exemplars
 * follow at the end. Samples of full chunks are included although chunks_head has them, because
 * they would otherwise be lost if chunks_head were corrupted later. Replay skips the duplicates. */
#include "tsdb/head/head_int.h"

#include "tsdb/block/chunkenc/chunk.h"

struct rewriter {
    struct head *h;
    struct wal *out;
    int64_t mint;
    struct arena arena; /* Reset for each series. */
    struct raw_samples samples;
    struct buf chunk, record, packed;
    bool ok; /* After the first error, nothing more is written. */
    struct err *err;
};

/* Writes the record in r->record unless it has no items, and clears it. */
static void flush_record(struct rewriter *r)
{
    if (r->ok && r->record.n > 1) {
        struct wal_item item = wal_pack(buf_view(&r->record), WAL_SNAPPY, &r->packed);
        r->ok = wal_log(r->out, &item, 1, r->err) &&
                (!atomic_load(&r->out->is_stalled) || wal_flush(r->out, r->err));
    }
    buf_reset(&r->record);
    buf_reset(&r->packed);
}

static void write_samples(struct rewriter *r, uint64_t ref, const struct raw_samples *samples)
{
    ASSERT(r->record.n == 0);
    int64_t t0 = 0;
    for (size_t i = 0; i < samples->n; i++) {
        const struct raw_sample *x = &samples->v[i];
        enum record_type type = x->h    ? RECORD_HISTOGRAMS
                                : x->fh ? RECORD_FLOAT_HISTOGRAMS
                                        : RECORD_SAMPLES;

        if (i == 0 || (uint8_t)r->record.p[0] != type) {
            flush_record(r);
            t0 = x->t;
            record_samples_begin(&r->record, type, ref, t0);
        }

        if (type == RECORD_SAMPLES)
            record_sample_item(&r->record, ref, t0, ref, x->t, x->v);
        else
            record_histogram_item(&r->record, ref, t0, ref, x->t, x->h, x->fh);
    }
    flush_record(r);
}

static void write_chunk(struct rewriter *r, uint64_t ref, const struct encoded_chunk *c)
{
    r->samples.n = 0;
    r->ok = r->ok && raw_decode(c, r->mint, INT64_MAX, NULL, &r->arena, &r->samples, r->err);
    write_samples(r, ref, &r->samples);
}

/* Writes the samples of a chunk in chunks_head. If that chunk is unreadable too, they are lost. */
static void write_mapped_chunk(struct rewriter *r, uint64_t ref, uint64_t chunk_ref)
{
    struct encoded_chunk c = { 0 };
    struct err ignored = { 0 };
    if (mapper_read(&r->h->mapper, chunk_ref, &r->chunk, &c.encoding, &c.bytes, &ignored))
        write_chunk(r, ref, &c);
}

static void write_series(struct rewriter *r, struct head_series *s, uint32_t slot)
{
    struct mutex *lock = &head_stripe(r->h, s)->lock;

    rwlock_read_lock(&r->h->index_lock);
    record_begin(&r->record, RECORD_SERIES);
    record_series_item(&r->record, s->ref, series_labels(r->h, s, &r->arena));
    rwlock_read_unlock(&r->h->index_lock);

    const struct series_view v =
        series_get_view(r->h, s, slot, NULL, INT64_MIN, INT64_MAX, &r->arena);
    flush_record(r);

    for (size_t i = 0; i < v.full_count; i++)
        write_mapped_chunk(r, s->ref, v.full[i].ref);
    if (v.open_encoding != CHUNK_NONE)
        write_chunk(r, s->ref,
                    &(struct encoded_chunk){ .encoding = v.open_encoding, .bytes = v.open });

    record_begin(&r->record, RECORD_TOMBSTONES);
    for (size_t i = 0; i < v.deleted.n; i++)
        record_tombstone_item(&r->record, s->ref, v.deleted.v[i]);
    flush_record(r);

    record_begin(&r->record, RECORD_METADATA);
    mutex_lock(lock);
    if (s->extra && s->extra->metadata)
        record_metadata_item(&r->record, s->ref, s->extra->metadata);
    mutex_unlock(lock);
    flush_record(r);
}

/* Writes the out-of-order samples of a series, with a marker after each full chunk. The stripe lock
 * is held throughout, because a marker would otherwise also cover a sample that an appender logged
 * in between. */
static void write_ooo(struct rewriter *r, struct head_series *s, uint32_t slot)
{
    (void)slot;
    struct mutex *lock = &head_stripe(r->h, s)->lock;
    mutex_lock(lock);
    const struct series_extra *x = s->extra;

    for (size_t i = 0; x && i < x->ooo_chunks_count; i++) {
        if (x->ooo_chunks[i].ref <= atomic_load(&r->h->ooo_watermark))
            continue;
        write_mapped_chunk(r, s->ref, x->ooo_chunks[i].ref);
        record_begin(&r->record, RECORD_MMAP_MARKERS);
        record_marker_item(&r->record, s->ref, x->ooo_chunks[i].ref);
        flush_record(r);
    }
    if (x)
        write_samples(r, s->ref, &x->ooo);
    mutex_unlock(lock);
}

static void write_exemplar(void *arg, struct labels labels, const struct exemplar *e)
{
    struct rewriter *r = arg;
    bool created;
    uint32_t slot;
    const struct head_series *s = head_series_get(r->h, labels, 0, false, &created, &slot);
    if (!s || e->t < r->mint)
        return;
    record_samples_begin(&r->record, RECORD_EXEMPLARS, s->ref, e->t);
    record_exemplar_item(&r->record, s->ref, e->t, s->ref, e);
    flush_record(r);
}

static void for_each_series(struct rewriter *r,
                            void (*write_one)(struct rewriter *r, struct head_series *s,
                                              uint32_t slot))
{
    arena_init(&r->arena, ARENA_NO_LIMIT);
    for (uint32_t slot = 0, n = head_slots(r->h); r->ok && slot < n; slot++) {
        struct head_series *s = head_at(r->h, slot);
        arena_reset(&r->arena);
        if (series_ref_load(s) &&
            atomic_load_explicit(&s->state, memory_order_relaxed) != SERIES_DEAD)
            write_one(r, s, slot);
    }
    arena_deinit(&r->arena);
}

static bool finish(struct rewriter *r)
{
    ASSERT(r->record.n == 0); /* Every record must have been written. */
    raw_samples_deinit(&r->samples);
    buf_deinit(&r->chunk);
    buf_deinit(&r->record);
    buf_deinit(&r->packed);
    return r->ok;
}

bool head_rewrite(struct head *h, struct wal *out, int64_t mint, struct err *err)
{
    struct rewriter r = { .h = h, .out = out, .mint = mint, .ok = true, .err = err };
    for_each_series(&r, write_series);
    exemplar_ring_walk(h->exemplars, write_exemplar, &r);
    return finish(&r);
}

bool head_rewrite_wbl(struct head *h, struct err *err)
{
    ASSERT(h->has_wbl);
    struct rewriter r = { .h = h, .out = &h->wbl, .mint = INT64_MIN, .ok = true, .err = err };
    const uint32_t segment = atomic_load(&h->wbl.current_segment);
    r.ok = head_log_ooo_watermark(h, atomic_load(&h->ooo_watermark), err);
    for_each_series(&r, write_ooo);
    return finish(&r) && wal_cut(&h->wbl, err) && wal_maintain(&h->wbl, err) &&
           wal_truncate(&h->wbl, segment, err);
}
