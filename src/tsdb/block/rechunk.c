/* Converts between chunks and samples.
 *
 * - K1: Samples are preserved bit for bit. Values are copied as bits, and integer histograms are
 *   never converted to floats.
 * - K2: A chunk has one encoding. The rules in chunkenc/ decide where a histogram starts a new
 *   chunk, and the reset flags that they compute are kept. */
#include "tsdb/block/rechunk.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"
#include "tsdb/block/chunkenc/xor.h"

void raw_samples_push(struct raw_samples *s, const struct raw_sample *x)
{
    MEM_RESERVE(s->v, s->capacity, s->n + 1);
    s->v[s->n++] = *x;
}

void raw_samples_deinit(struct raw_samples *s)
{
    mem_free(s->v);
    columns_deinit(&s->decoded);
    *s = (struct raw_samples){ 0 };
}

static bool keeps_sample(int64_t t, int64_t mint, int64_t maxt, const struct intervals *deleted)
{
    return t >= mint && t <= maxt && !(deleted && intervals_contain(deleted, t, t));
}

static bool decode_floats(const struct encoded_chunk *c, int64_t mint, int64_t maxt,
                          const struct intervals *deleted, struct raw_samples *out, struct err *err)
{
    struct columns *columns = &out->decoded;
    columns_reset(columns);
    if (!chunk_decode(c->encoding, c->bytes, mint, maxt, columns, err))
        return false;
    columns_drop_intervals(columns, 0, 0, deleted);

    MEM_RESERVE(out->v, out->capacity, out->n + columns->n);
    for (size_t i = 0, at = out->n, n = columns->n; i < n; i++)
        out->v[at + i] = (struct raw_sample){ .t = columns->t[i], .v = f64_bits(columns->v[i]) };
    out->n += columns->n;
    return true;
}

bool raw_decode(const struct encoded_chunk *c, int64_t mint, int64_t maxt,
                const struct intervals *deleted, struct arena *a, struct raw_samples *out,
                struct err *err)
{
    struct histogram_reader r;
    struct err read_err = { 0 };
    if (!chunk_encoding_known(c->encoding))
        return err_set(err, ERR_INVALID, "invalid chunk encoding \"<unknown>\" (%u)", c->encoding);
    if (chunk_encoding_is_float(c->encoding))
        return decode_floats(c, mint, maxt, deleted, out, err);

    if (!histogram_reader_init(&r, c->encoding, (const uint8_t *)c->bytes.p, c->bytes.n, a, err))
        return false;

    while (histogram_reader_next(&r, &read_err)) {
        struct raw_sample s = { .t = r.t };
        if (!keeps_sample(s.t, mint, maxt, deleted))
            continue;
        if (r.is_float) {
            struct float_histogram *fh = ARENA_NEW(a, struct float_histogram);
            histogram_reader_float(&r, fh);
            s.fh = fh;
        } else {
            struct int_histogram *h = ARENA_NEW(a, struct int_histogram);
            histogram_reader_int(&r, h);
            s.h = h;
        }
        raw_samples_push(out, &s);
    }
    return read_err.code == ERR_NONE || err_copy(err, &read_err);
}

void raw_clear_reset_hint(struct raw_sample *s, struct arena *a)
{
    if (s->h && s->h->hint != RESET_GAUGE) {
        struct int_histogram *h = ARENA_NEW(a, struct int_histogram);
        *h = *s->h;
        h->hint = RESET_UNKNOWN;
        s->h = h;
    } else if (s->fh && s->fh->hint != RESET_GAUGE) {
        struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
        *h = *s->fh;
        h->hint = RESET_UNKNOWN;
        s->fh = h;
    }
}

void raw_merge(const struct raw_samples *x, const struct raw_samples *y, struct arena *a,
               struct raw_samples *out)
{
    ASSERT(out != x && out != y);
    size_t i = 0, j = 0;
    int last = -1;
    out->n = 0;

    while (i < x->n || j < y->n) {
        int from = j == y->n || (i < x->n && x->v[i].t <= y->v[j].t) ? 0 : 1;
        struct raw_sample s = from == 0 ? x->v[i] : y->v[j];
        if (last >= 0 && last != from)
            raw_clear_reset_hint(&s, a);
        raw_samples_push(out, &s);
        last = from;

        if (from == 0) {
            j += j < y->n && y->v[j].t == s.t;
            i++;
        } else {
            j++;
        }
    }
}

/* ---- Encoding ---- */

struct encoder {
    struct raw_limits limits;
    uint8_t encoding; /* The encoding of the open chunk, or CHUNK_NONE. */
    int64_t mint, maxt;
    struct xor_chunk floats;
    struct histogram_chunk histogram;
    chunk_visit *visit;
    void *arg;
};

/* Closes the open chunk, if any, and passes it to the visitor. */
static bool encoder_flush(struct encoder *e, struct err *err)
{
    struct encoded_chunk c = { .mint = e->mint, .maxt = e->maxt, .encoding = e->encoding };
    if (e->encoding == CHUNK_NONE)
        return true;
    ASSERT(e->mint <= e->maxt);

    if (e->encoding == CHUNK_XOR)
        c.bytes = xor_chunk_view(&e->floats);
    else
        c.bytes = str_of((const char *)e->histogram.out.p, histogram_chunk_bytes(&e->histogram));
    e->encoding = CHUNK_NONE;
    return e->visit(e->arg, &c, err);
}

static bool is_full(const struct encoder *e)
{
    ASSERT(e->encoding != CHUNK_NONE);
    size_t n = e->encoding == CHUNK_XOR ? e->floats.state.n : e->histogram.n;
    if (n == XOR_SAMPLES_MAX || (e->limits.samples && n >= e->limits.samples))
        return true;
    if (e->encoding == CHUNK_XOR)
        return e->limits.float_bytes && xor_bytes(&e->floats.state) > e->limits.float_bytes;
    return e->limits.histogram_bytes &&
           histogram_chunk_bytes(&e->histogram) >= e->limits.histogram_bytes &&
           n > e->limits.histogram_samples;
}

/* Appends a histogram to the open chunk, or starts a new chunk if it is incompatible. */
static bool append_histogram_sample(struct encoder *e, const struct raw_sample *s, struct err *err)
{
    struct histogram_sample h = { .t = s->t, .h = s->h, .fh = s->fh };
    enum reset_flag flag = histogram_chunk_first_flag(NULL, &h);
    if (e->encoding != CHUNK_NONE) {
        if (histogram_chunk_append(&e->histogram, &h, &flag))
            return true;
        if (!encoder_flush(e, err))
            return false;
    }

    histogram_chunk_start(&e->histogram, &h, flag);
    e->mint = s->t;
    return true;
}

bool raw_encode(const struct raw_samples *samples, struct raw_limits limits, chunk_visit *visit,
                void *arg, struct err *err)
{
    struct encoder e = { .limits = limits, .visit = visit, .arg = arg };
    bool ok = true;
    for (size_t i = 0; ok && i < samples->n; i++) {
        const struct raw_sample *s = &samples->v[i];
        uint8_t encoding = s->h ? CHUNK_HISTOGRAM : s->fh ? CHUNK_FLOAT_HISTOGRAM : CHUNK_XOR;
        if (e.encoding != CHUNK_NONE && (e.encoding != encoding || is_full(&e)))
            ok = encoder_flush(&e, err);

        if (e.encoding == CHUNK_NONE)
            e.mint = s->t;
        if (encoding == CHUNK_XOR && e.encoding == CHUNK_NONE)
            e.floats.state = (struct xor_state){ 0 };

        if (encoding == CHUNK_XOR)
            xor_chunk_put(&e.floats, s->t, s->v);
        else
            ok = ok && append_histogram_sample(&e, s, err);
        e.encoding = encoding;
        e.maxt = s->t;
    }

    ok = ok && encoder_flush(&e, err);
    mem_free(e.floats.bytes);
    histogram_chunk_deinit(&e.histogram);
    return ok;
}

bool chunk_without(const struct encoded_chunk *c, const struct intervals *deleted,
                   chunk_visit *visit, void *arg, struct err *err)
{
    struct raw_samples samples = { 0 };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    bool ok = raw_decode(c, INT64_MIN, INT64_MAX, deleted, &a, &samples, err) &&
              raw_encode(&samples, (struct raw_limits){ 0 }, visit, arg, err);
    raw_samples_deinit(&samples);
    arena_deinit(&a);
    return ok;
}

/* ---- Normalizing the chunks of a series ---- */

void chunk_list_deinit(struct chunk_list *l)
{
    mem_free(l->v);
    l->v = NULL;
    l->n = l->capacity = 0;
}

void chunk_list_borrow(struct chunk_list *l, const struct encoded_chunk *c)
{
    MEM_RESERVE(l->v, l->capacity, l->n + 1);
    l->v[l->n++] = *c;
}

bool chunk_list_add(void *list, const struct encoded_chunk *c, struct err *err)
{
    (void)err;
    struct chunk_list *l = list;
    chunk_list_borrow(l, c);
    l->v[l->n - 1].bytes = arena_str(l->arena, c->bytes);
    return true;
}

static void sort_chunks(struct chunk_list *l)
{
    /* Insertion sort is fast here, because the list consists of a few sorted runs. */
    for (size_t i = 1; i < l->n; i++) {
        struct encoded_chunk c = l->v[i];
        size_t at = i;
        while (at > 0 && (l->v[at - 1].mint > c.mint ||
                          (l->v[at - 1].mint == c.mint && l->v[at - 1].maxt > c.maxt))) {
            l->v[at] = l->v[at - 1];
            at--;
        }
        l->v[at] = c;
    }
}

static bool same_chunk(const struct encoded_chunk *a, const struct encoded_chunk *b)
{
    return a->mint == b->mint && a->maxt == b->maxt && a->encoding == b->encoding &&
           str_eq(a->bytes, b->bytes);
}

/* Decodes, merges and encodes the chunks [from, to), which overlap each other or extend outside the
 * time range. */
static bool reencode_run(raw_merger *merge, const struct chunk_list *in, size_t from, size_t to,
                         int64_t mint, int64_t maxt, struct raw_limits limits,
                         struct chunk_list *out, struct err *err)
{
    ASSERT(from < to && to <= in->n);
    struct raw_samples all = { 0 }, one = { 0 }, merged = { 0 };
    bool ok = true;

    for (size_t i = from; ok && i < to; i++) {
        one.n = 0;
        ok = raw_decode(&in->v[i], mint, maxt, NULL, in->arena, &one, err);
        if (ok) {
            merge(&all, &one, in->arena, &merged);
            struct raw_samples previous = all;
            all = merged;
            merged = previous;
        }
    }

    ok = ok && raw_encode(&all, limits, chunk_list_add, out, err);
    raw_samples_deinit(&all);
    raw_samples_deinit(&one);
    raw_samples_deinit(&merged);
    return ok;
}

bool chunks_normalize(struct chunk_list *in, int64_t mint, int64_t maxt, struct raw_limits limits,
                      struct chunk_list *out, struct err *err)
{
    return chunks_normalize_with(raw_merge, in, mint, maxt, limits, out, err);
}

bool chunks_normalize_with(raw_merger *merge, struct chunk_list *in, int64_t mint, int64_t maxt,
                           struct raw_limits limits, struct chunk_list *out, struct err *err)
{
    ASSERT(in != out);
    size_t n = 0;

    /* Sort, and drop duplicates and chunks outside the range. */
    sort_chunks(in);
    for (size_t i = 0; i < in->n; i++) {
        if (in->v[i].maxt < mint || in->v[i].mint > maxt ||
            (n > 0 && same_chunk(&in->v[n - 1], &in->v[i])))
            continue;
        in->v[n++] = in->v[i];
    }
    in->n = n;

    /* Process each maximal run of overlapping chunks. */
    for (size_t from = 0, to; from < n; from = to) {
        int64_t run_maxt = in->v[from].maxt;
        for (to = from + 1; to < n && in->v[to].mint <= run_maxt; to++)
            run_maxt = in->v[to].maxt > run_maxt ? in->v[to].maxt : run_maxt;

        const struct encoded_chunk *c = &in->v[from];
        bool whole = to == from + 1 && c->mint >= mint && c->maxt <= maxt;
        if (whole && in->arena == out->arena)
            chunk_list_borrow(out, c);
        else if (whole ? !chunk_list_add(out, c, err)
                       : !reencode_run(merge, in, from, to, mint, maxt, limits, out, err))
            return false;
    }
    return true;
}

void columns_drop_intervals(struct columns *c, size_t n0, size_t hn0,
                            const struct intervals *deleted)
{
    size_t n = n0, hn = hn0;
    if (!deleted || deleted->n == 0)
        return;

    for (size_t i = n0; i < c->n; i++) {
        if (!intervals_contain(deleted, c->t[i], c->t[i])) {
            c->t[n] = c->t[i];
            c->v[n++] = c->v[i];
        }
    }

    for (size_t i = hn0; i < c->hn; i++) {
        if (!intervals_contain(deleted, c->ht[i], c->ht[i])) {
            c->ht[hn] = c->ht[i];
            c->h[hn++] = c->h[i];
        }
    }

    c->n = n;
    c->hn = hn;
}
