/* Stores the samples of one series: it appends to the open chunk, decides when to cut it, keeps the
 * out-of-order chunk, and copies the data that a reader may see.
 *
 * - C1: The timestamps of in-order samples ascend strictly across the full chunks and the open one.
 *   floats.t is the newest of them, whatever the type of the open chunk and even if there is none.
 * - C2: No chunk crosses a multiple of the block duration or is longer than CHUNK_SPAN_MAX_MS. A
 *   float chunk aims for 120 samples, with its end planned after 30, and is limited to 240 samples
 *   or 1005 bytes. A histogram chunk aims for 1024 bytes, and is limited to 2048 once it has 10
 *   samples. After FULL_CHUNKS_MAX full chunks, a series accepts one more sample.
 * - C3: A full chunk is handed to the mapper immediately and freed. The mapper buffers it if the
 *   write fails.
 * - C4: commit[] and before[] determine how many samples are visible to a reader that predates the
 *   last two commits. An entry that is displaced while a reader still needs it moves to the
 *   stripe's overflow list.
 *
 * The chunk limits are those of Prometheus (tsdb/head_append.go and tsdb/ooo_head.go). The stripe
 * lock of the series is held throughout. */
#include "tsdb/head/head_int.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/head/append_fast_int.h"

#include <math.h>

#define OPEN_BYTES_USUAL (FLOAT_CHUNK_BYTES_MAX + XOR_SAMPLE_BYTES_MAX)

/* The store is atomic for the same reason as in series_set_last(). */
static void set_open(struct head_series *s, enum open_kind k)
{
    __atomic_store_n(&s->open, (uint8_t)k, __ATOMIC_RELAXED);
}

/* ---- full chunks ---- */

void series_add_mapped(struct head *h, struct head_series *s, const struct mapped_chunk *c)
{
    ASSERT(c->mint <= c->maxt);
    if (c->out_of_order) {
        struct series_extra *x = series_extra(s);
        x->ooo_chunks =
            mem_realloc_array(x->ooo_chunks, x->ooo_chunks_count + 1, sizeof *x->ooo_chunks);
        x->ooo_chunks[x->ooo_chunks_count++] = (struct ooo_chunk){ c->ref, c->mint, c->maxt };
        return;
    }

    ASSERT((uint64_t)c->maxt - (uint64_t)c->mint <= UINT32_MAX); /* C2 */
    ASSERT(s->full_count <= FULL_CHUNKS_MAX);                    /* C2 */
    if (s->full_count == s->full_capacity) {
        size_t got, want = s->full_capacity + (s->full_capacity < 8 ? 2u : s->full_capacity / 4u);
        struct head_chunk *v = pool_alloc(&h->pool, want * sizeof *v, &got);
        if (s->full_count)
            memcpy(v, s->full, s->full_count * sizeof *v);
        pool_free(&h->pool, s->full, s->full_capacity * sizeof *v);
        s->full = v;
        s->full_capacity = u16_from_size(got / sizeof *v);
    }

    s->full[s->full_count] = (struct head_chunk){ c->ref, c->mint, (uint32_t)(c->maxt - c->mint) };
    series_set_full_count(s, s->full_count + 1u);
    if (s->open == OPEN_NONE)
        s->floats.t = c->maxt;
}

void series_drop_chunks(struct head *h, struct head_series *s)
{
    pool_free(&h->pool, s->full, s->full_capacity * sizeof *s->full);
    s->full = NULL;
    s->full_capacity = 0;
    series_set_full_count(s, 0);
    chunk_buffer_free(&h->pool, &s->bytes);
    s->floats = (struct xor_state){ 0 };
    if (s->extra)
        histogram_chunk_deinit(&s->extra->histogram);
    set_open(s, OPEN_NONE);
}

static uint8_t open_encoding(const struct head_series *s)
{
    ASSERT(s->open != OPEN_NONE);
    if (s->open == OPEN_FLOAT)
        return CHUNK_XOR;
    return s->extra->histogram.is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM;
}

size_t series_open_bytes(const struct head_series *s)
{
    ASSERT(s->open != OPEN_NONE);
    return s->open == OPEN_FLOAT ? xor_bytes(&s->floats)
                                 : histogram_chunk_bytes(&s->extra->histogram);
}

void series_copy_open(const struct head_series *s, void *out)
{
    ASSERT((s->open == OPEN_FLOAT) == (s->bytes != NULL));
    if (s->open == OPEN_FLOAT) {
        chunk_buffer_copy(s->bytes, 0, xor_bytes(&s->floats), out);

        /* The sample count in the header is not updated while the chunk grows. */
        put_be16(out, s->floats.n);
    } else {
        memcpy(out, s->extra->histogram.out.p, histogram_chunk_bytes(&s->extra->histogram));
    }
}

static uint16_t open_samples(const struct head_series *s)
{
    return s->open == OPEN_FLOAT ? s->floats.n : s->extra->histogram.n;
}

void series_cut(struct head *h, struct head_series *s)
{
    if (s->open == OPEN_NONE)
        return;
    ASSERT(open_samples(s) > 0);

    uint8_t local[OPEN_BYTES_USUAL];
    size_t n = series_open_bytes(s);
    uint8_t *bytes = n <= sizeof local ? local : mem_realloc(NULL, n);
    series_copy_open(s, bytes);

    struct mapped_chunk m = { .series_ref = s->ref,
                              .mint = s->chunk_mint,
                              .maxt = s->floats.t,
                              .encoding = open_encoding(s) };
    m.ref = mapper_write(&h->mapper, &m, str_of((const char *)bytes, n));
    series_add_mapped(h, s, &m);
    counter_add_shared(&h->stats.chunks_created, 1);

    if (bytes != local)
        mem_free(bytes);
    chunk_buffer_free(&h->pool, &s->bytes);

    /* The histogram encoder state is kept, because the next chunk's first sample is compared with
     * it. */
    set_open(s, OPEN_NONE);
}

int64_t series_mint(const struct head_series *s)
{
    if (s->full_count)
        return s->full[0].mint;
    return s->open != OPEN_NONE ? s->chunk_mint : INT64_MAX;
}

bool series_overlaps(const struct head_series *s, int64_t mint, int64_t maxt)
{
    bool overlaps = s->open != OPEN_NONE && s->chunk_mint <= maxt && s->floats.t >= mint;
    for (size_t i = 0; !overlaps && i < s->full_count; i++)
        overlaps = s->full[i].mint <= maxt && s->full[i].mint + (int64_t)s->full[i].span >= mint;
    return overlaps;
}

bool series_ooo_overlaps(const struct head_series *s, int64_t mint, int64_t maxt)
{
    bool overlaps = false;
    for (size_t i = 0; s->extra && !overlaps && i < s->extra->ooo_chunks_count; i++)
        overlaps = s->extra->ooo_chunks[i].mint <= maxt && s->extra->ooo_chunks[i].maxt >= mint;
    return overlaps;
}

/* ---- commits ---- */

void series_spill_commit(struct head *h, struct head_series *s, uint32_t slot)
{
    ASSERT(s->commit[1] != 0); /* C4 */
    struct stripe *st = head_stripe(h, s);
    size_t n = 0;
    for (size_t i = 0; i < st->old_count; i++) {
        if (isolation_needed(&h->isolation, st->old[i].commit))
            st->old[n++] = st->old[i];
    }
    st->old_count = n;

    if (!isolation_needed(&h->isolation, s->commit[1]))
        return;
    MEM_RESERVE(st->old, st->old_capacity, st->old_count + 1);
    st->old[st->old_count++] = (struct old_commit){ slot, s->commit[1], s->before[1] };
}

/* ---- floats ---- */

/* Makes the open chunk end earlier, so that the rest of its range is divided
 * into chunks of equal duration. The chunk is expected to reach its target size when it covers
 * `growth` times the duration that it covers now. Without this, each range would end with a
 * short chunk. */
static void balance_chunk_end(struct head_series *s, double growth)
{
    double available_ms = (double)(s->next_at - s->chunk_mint);
    double full_chunk_ms = (double)(s->floats.t - s->chunk_mint + 1) * growth;
    double chunks = floor(available_ms / full_chunk_ms);

    if (chunks >= 2)
        s->next_at = (int64_t)((double)s->chunk_mint + available_ms / chunks);
}

bool series_reaches(const struct head_series *s, int64_t t)
{
    return (s->open != OPEN_NONE || s->full_count) && s->floats.t >= t;
}

/* Returns the latest end time of a chunk that starts at t (C2). */
static int64_t latest_end(const struct head *h, int64_t t)
{
    const int64_t end = range_end(t, h->o.block_ms);
    return end - t > CHUNK_SPAN_MAX_MS ? t + CHUNK_SPAN_MAX_MS : end;
}

static void begin_chunk(struct head *h, struct head_series *s, int64_t t)
{
    ASSERT(s->open == OPEN_NONE && !s->bytes); /* The previous chunk must have been cut (C3). */
    s->chunk_mint = t;
    s->next_at = latest_end(h, t);
}

/* The general case of series_append_float(). It is not inlined, so that the fast path does not pay
 * for its stack frame. */
static __attribute__((noinline)) bool append_float_slow(struct head *h, struct head_series *s,
                                                        uint32_t slot, int64_t t, uint64_t v,
                                                        uint32_t commit)
{
    if (v == STALE_NAN_BITS && s->open == OPEN_HISTOGRAM) {
        const struct int_histogram ih = { .sum = f64_from_bits(v) };
        const struct float_histogram fh = { .sum = f64_from_bits(v) };
        const bool is_float = s->extra->histogram.is_float;
        return series_append_histogram(h, s, slot, t, is_float ? NULL : &ih, is_float ? &fh : NULL,
                                       commit);
    }

    if (series_reaches(s, t) || series_at_chunk_limit(s))
        return false;

    if (s->open == OPEN_FLOAT) {
        if (s->floats.n == SAMPLES_PER_CHUNK / 4)
            balance_chunk_end(s, 4);
        if (series_floats_are_full(s, t))
            series_cut(h, s);
    } else if (s->open == OPEN_HISTOGRAM) {
        series_cut(h, s);
    }

    struct xor_state x = s->floats;
    if (s->open == OPEN_NONE) {
        begin_chunk(h, s, t);
        x = (struct xor_state){ 0 };
    }

    struct xor_step step;
    size_t n = xor_bytes(&x);
    if (n == 0) { /* A new chunk starts with two bytes for the sample count. */
        n = 2;
        chunk_buffer_write(&h->pool, &s->bytes, 0, 0, (const uint8_t[2]){ 0 }, n);
    }
    xor_append(&x, s->bytes->bytes[piece_offset(n - 1)], t, v, &step);
    chunk_buffer_write(&h->pool, &s->bytes, n, step.at, step.bytes, step.n);

    s->floats.delta = x.delta;
    s->floats.bits = x.bits;
    s->floats.n = x.n;
    s->floats.lead = x.lead;
    s->floats.trail = x.trail;

    series_set_last(s, t, v);
    set_open(s, OPEN_FLOAT);
    series_record_commit(h, s, slot, commit);
    return true;
}

bool series_append_float(struct head *h, struct head_series *s, uint32_t slot, int64_t t,
                         uint64_t v, uint32_t commit)
{
    return series_append_fast(h, s, slot, t, v, commit) ||
           append_float_slow(h, s, slot, t, v, commit);
}

/* ---- histograms ---- */

/* Plans the end of the open histogram chunk, once, when it has a quarter of its target size. */
static void plan_histogram_chunk(struct head_series *s)
{
    size_t bytes = histogram_chunk_bytes(&s->extra->histogram);
    if (s->extra->predicted || bytes < HISTOGRAM_CHUNK_BYTES / 4)
        return;
    balance_chunk_end(s, HISTOGRAM_CHUNK_BYTES / (double)bytes);
    s->extra->predicted = true;
}

/* Returns whether the open histogram chunk may take a sample at time t (C2). A chunk with few samples
 * may pass a predicted end, but not one that its range or a snapshot has set. */
static bool histogram_chunk_has_room(const struct head *h, const struct head_series *s, int64_t t)
{
    const struct histogram_chunk *chunk = &s->extra->histogram;
    if (chunk->n < HISTOGRAM_SAMPLES_MIN)
        return t < (s->extra->predicted ? latest_end(h, s->chunk_mint) : s->next_at);
    return t < s->next_at && histogram_chunk_bytes(chunk) < 2 * (size_t)HISTOGRAM_CHUNK_BYTES;
}

bool series_append_histogram(struct head *h, struct head_series *s, uint32_t slot, int64_t t,
                             const struct int_histogram *ih, const struct float_histogram *fh,
                             uint32_t commit)
{
    ASSERT((ih == NULL) != (fh == NULL));
    struct histogram_sample sample = { .t = t, .h = ih, .fh = fh };
    struct series_extra *x = series_extra(s);
    enum reset_flag flag = FLAG_UNKNOWN;
    series_charge_histogram(h, s, ih, fh);

    if (series_reaches(s, t) || series_at_chunk_limit(s))
        return false;

    const bool same_kind = s->open == OPEN_HISTOGRAM && x->histogram.is_float == (fh != NULL);
    if (same_kind && t < s->next_at)
        plan_histogram_chunk(s);
    bool begin = !same_kind || !histogram_chunk_has_room(h, s, t);
    if (begin) {
        flag = histogram_chunk_first_flag(same_kind ? &x->histogram : NULL, &sample);
        x->predicted = false;
    } else {
        /* If this starts a new chunk, `predicted` stays set, as in Prometheus. */
        begin = !histogram_chunk_append(&x->histogram, &sample, &flag);
    }

    if (begin) {
        series_cut(h, s);
        s->floats = (struct xor_state){ 0 };
        begin_chunk(h, s, t);
        histogram_chunk_start(&x->histogram, &sample, flag);
    }

    series_set_last(s, t, 0);
    set_open(s, OPEN_HISTOGRAM);
    series_record_commit(h, s, slot, commit);
    return true;
}

bool series_last_equals(const struct head_series *s, uint64_t v, const struct int_histogram *ih,
                        const struct float_histogram *fh)
{
    if (s->open == OPEN_FLOAT)
        return !ih && !fh && s->floats.v == v;
    if (s->open != OPEN_HISTOGRAM)
        return false;
    bool stale = ih ? is_stale_nan(ih->sum) : fh ? is_stale_nan(fh->sum) : v == STALE_NAN_BITS;

    /* The chunk keeps no bucket layout for a stale marker, so only staleness can be compared. */
    if (stale || (!ih && !fh))
        return stale && s->extra->histogram.last_stale;

    struct arena a;
    bool equal = false;
    arena_init(&a, ARENA_NO_LIMIT);
    if (s->extra->histogram.is_float && fh) {
        struct float_histogram last;
        histogram_chunk_last_float(&s->extra->histogram, &a, &last);
        equal = float_histogram_eq(&last, fh);
    } else if (!s->extra->histogram.is_float && ih) {
        struct int_histogram last;
        histogram_chunk_last_int(&s->extra->histogram, &a, &last);
        equal = int_histogram_eq(&last, ih);
    }
    arena_deinit(&a);
    return equal;
}

/* ---- out of order ---- */

struct ooo_cut {
    struct head *h;
    struct head_series *s;
    struct buf *markers;
};

static bool ooo_write_chunk(void *arg, const struct encoded_chunk *c, struct err *err)
{
    (void)err;
    struct ooo_cut *cut = arg;
    struct mapped_chunk m = { .series_ref = cut->s->ref,
                              .mint = c->mint,
                              .maxt = c->maxt,
                              .encoding = c->encoding,
                              .out_of_order = true };
    m.ref = mapper_write(&cut->h->mapper, &m, c->bytes);
    series_add_mapped(cut->h, cut->s, &m);
    if (cut->markers)
        buf_be64(cut->markers, m.ref);
    return true;
}

void series_map_ooo(struct head *h, struct head_series *s, struct buf *markers)
{
    struct series_extra *x = s->extra;
    struct err err = { 0 };
    if (!x || x->ooo.n == 0)
        return;
    struct ooo_cut cut = { h, s, markers };
    bool ok = raw_encode(&x->ooo, (struct raw_limits){ 0 }, ooo_write_chunk, &cut, &err);
    ASSERT(ok);
    raw_samples_deinit(&x->ooo);
    arena_reset(&x->ooo_memory);
}

static struct raw_sample copy_sample(struct raw_sample s, struct arena *a)
{
    if (s.h) {
        struct int_histogram *h = ARENA_NEW(a, struct int_histogram);
        int_histogram_copy(a, s.h, h);
        s.h = h;
    } else if (s.fh) {
        struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
        float_histogram_copy(a, s.fh, h);
        s.fh = h;
    }
    return s;
}

bool series_append_ooo(struct head *h, struct head_series *s, const struct raw_sample *sample,
                       struct buf *markers)
{
    ASSERT(!sample->h || !sample->fh);
    struct series_extra *x = series_extra(s);
    size_t limit = h->o.out_of_order_chunk ? h->o.out_of_order_chunk : OOO_CHUNK_SAMPLES;
    series_charge_extra(h, s, limit * sizeof *sample);

    /* During replay, the markers in the WBL determine which samples are in chunks. */
    if (x->ooo.n >= limit && !h->opening)
        series_map_ooo(h, s, markers);

    size_t at = x->ooo.n;
    while (at > 0 && x->ooo.v[at - 1].t >= sample->t)
        at--;
    if (at < x->ooo.n && x->ooo.v[at].t == sample->t)
        return false;

    const struct raw_sample copy = copy_sample(*sample, &x->ooo_memory);
    raw_samples_push(&x->ooo, &copy);
    memmove(x->ooo.v + at + 1, x->ooo.v + at, (x->ooo.n - 1 - at) * sizeof copy);
    x->ooo.v[at] = copy;
    return true;
}

void series_set_metadata(struct head *h, struct head_series *s, const struct series_metadata *m)
{
    series_charge_extra(h, s, sizeof *m + m->help.n + m->unit.n);
    struct series_extra *x = series_extra(s);
    mem_free(x->metadata);
    x->metadata = record_metadata_dup(m);
}

/* ---- reading ---- */

/* Returns the value that `total` had before the first commit that is invisible to the reader. */
static uint32_t visible_total(struct head *h, const struct head_series *s, uint32_t slot,
                              const struct isolation_user *r)
{
    uint32_t visible = s->total;
    if (!r)
        return visible;
    for (int i = 0; i < 2; i++) {
        if (!isolation_visible(r, s->commit[i]))
            visible = s->before[i];
    }

    const struct stripe *st = head_stripe(h, s);
    for (size_t i = 0; i < st->old_count; i++) {
        const struct old_commit *o = &st->old[i];
        if (o->slot == slot && !isolation_visible(r, o->commit) &&
            (int32_t)(o->before - visible) < 0)
            visible = o->before;
    }
    return visible;
}

static void copy_full_chunks(const struct head_series *s, int64_t mint, int64_t maxt,
                             struct arena *a, struct series_view *out)
{
    size_t from = 0, to = s->full_count;
    while (from < to && s->full[from].mint + (int64_t)s->full[from].span < mint)
        from++;

    /* Hidden samples are counted from the end, so later chunks can be omitted only if there are
     * none. */
    if (out->hidden == 0) {
        while (to > from && s->full[to - 1].mint > maxt)
            to--;
    }

    out->full_count = to - from;
    if (out->full_count)
        out->full = memcpy(arena_alloc_array(a, out->full_count, sizeof *out->full), s->full + from,
                           out->full_count * sizeof *out->full);
}

/* Copies the open chunk without its last `hide` samples. If it has fewer, the remainder is hidden
 * in the full chunks. */
static void copy_open_chunk(const struct head_series *s, uint32_t hide, int64_t mint, int64_t maxt,
                            struct arena *a, struct series_view *out)
{
    uint16_t n = s->open == OPEN_NONE ? 0 : open_samples(s);
    if (hide >= n) {
        out->hidden = hide - n;
        return;
    }

    if (s->floats.t < mint || s->chunk_mint > maxt)
        return;
    ASSERT(s->chunk_mint <= s->floats.t); /* C1 */

    size_t bytes = series_open_bytes(s);
    char *copy = arena_alloc(a, bytes);
    series_copy_open(s, copy);
    put_be16(copy, (uint16_t)(n - hide));

    out->open = str_of(copy, bytes);
    out->open_encoding = open_encoding(s);
    out->open_mint = s->chunk_mint;
    out->open_maxt = s->floats.t;
}

static void copy_ooo_and_tombstones(const struct series_extra *x, int64_t mint, int64_t maxt,
                                    struct arena *a, struct series_view *out)
{
    if (x->deleted.n) {
        out->deleted.v = memcpy(arena_alloc_array(a, x->deleted.n, sizeof *x->deleted.v),
                                x->deleted.v, x->deleted.n * sizeof *x->deleted.v);
        out->deleted.n = x->deleted.n;
    }

    if (x->ooo_chunks_count) {
        out->ooo = arena_alloc_array(a, x->ooo_chunks_count, sizeof *out->ooo);
        for (size_t i = 0; i < x->ooo_chunks_count; i++) {
            if (x->ooo_chunks[i].mint <= maxt && x->ooo_chunks[i].maxt >= mint)
                out->ooo[out->ooo_count++] = x->ooo_chunks[i];
        }
    }

    if (x->ooo.n && x->ooo.v[0].t <= maxt && x->ooo.v[x->ooo.n - 1].t >= mint) {
        out->ooo_open = arena_alloc_array(a, x->ooo.n, sizeof *out->ooo_open);
        for (size_t i = 0; i < x->ooo.n; i++)
            out->ooo_open[out->ooo_open_count++] = copy_sample(x->ooo.v[i], a);
    }
}

struct series_view series_get_view(struct head *h, struct head_series *s, uint32_t slot,
                                   const struct isolation_user *reader, int64_t mint, int64_t maxt,
                                   struct arena *a)
{
    struct series_view out = { 0 };
    struct stripe *st = head_stripe(h, s);
    mutex_lock(&st->lock);
    copy_open_chunk(s, s->total - visible_total(h, s, slot, reader), mint, maxt, a, &out);
    copy_full_chunks(s, mint, maxt, a, &out);
    if (s->extra)
        copy_ooo_and_tombstones(s->extra, mint, maxt, a, &out);
    mutex_unlock(&st->lock);
    return out;
}

bool series_all_visible(struct head *h, const struct head_series *s, uint32_t slot,
                        const struct isolation_user *reader)
{
    return visible_total(h, s, slot, reader) == s->total;
}

bool series_newest(struct head *h, const struct head_series *s, uint32_t slot,
                   const struct isolation_user *reader, int64_t maxt, struct raw_sample *out)
{
    /* An out-of-order sample, too old for the head, can still be the newest of its series. */
    const struct series_extra *x = s->extra;
    if (s->open != OPEN_FLOAT || s->floats.t > maxt ||
        (x && x->deleted.n + x->ooo.n + x->ooo_chunks_count) ||
        !series_all_visible(h, s, slot, reader))
        return false;
    *out = (struct raw_sample){ .t = s->floats.t, .v = s->floats.v };
    return true;
}
