/* Converts between chunks and samples.
 *
 * - K1: Samples are preserved bit for bit. Values are copied as bits, and integer histograms are
 *   never converted to floats.
 * - K2: A chunk has one encoding. The rules in chunkenc/ decide where a histogram starts a new
 *   chunk, and the reset flags that they compute are kept. */
#include "tsdb/block/rechunk.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"
#include "tsdb/block/chunkenc/xor.h"

void raw_samples_push(struct raw_samples *samples, const struct raw_sample *sample)
{
    MEM_RESERVE(samples->v, samples->capacity, samples->n + 1);
    samples->v[samples->n++] = *sample;
}

void raw_samples_deinit(struct raw_samples *samples)
{
    mem_free(samples->v);
    columns_deinit(&samples->decoded);
    *samples = (struct raw_samples){ 0 };
}

static bool keeps_sample(int64_t t, int64_t mint, int64_t maxt, const struct intervals *deleted)
{
    return t >= mint && t <= maxt && !(deleted && intervals_contain(deleted, t, t));
}

static bool decode_floats(const struct encoded_chunk *chunk, int64_t mint, int64_t maxt,
                          const struct intervals *deleted, struct raw_samples *out, struct err *err)
{
    struct columns *columns = &out->decoded;
    columns_reset(columns);
    if (!chunk_decode(chunk->encoding, chunk->bytes, mint, maxt, columns, err))
        return false;
    rechunk_drop_deleted(columns, /*first_float=*/0, /*first_histogram=*/0, deleted);

    MEM_RESERVE(out->v, out->capacity, out->n + columns->n);
    for (size_t i = 0, at = out->n, n = columns->n; i < n; i++)
        out->v[at + i] = (struct raw_sample){ .t = columns->t[i], .v = f64_bits(columns->v[i]) };
    out->n += columns->n;
    return true;
}

bool raw_decode(const struct encoded_chunk *chunk, int64_t mint, int64_t maxt,
                const struct intervals *deleted, struct arena *arena, struct raw_samples *out,
                struct err *err)
{
    struct histogram_reader reader;
    struct err read_err = { 0 };
    if (!chunk_encoding_known(chunk->encoding))
        return err_set(err, ERR_INVALID, "invalid chunk encoding \"<unknown>\" (%u)",
                       chunk->encoding);
    if (chunk_encoding_is_float(chunk->encoding))
        return decode_floats(chunk, mint, maxt, deleted, out, err);

    if (!histogram_reader_init(&reader, chunk->encoding, (const uint8_t *)chunk->bytes.p,
                               chunk->bytes.n, arena, err))
        return false;

    while (histogram_reader_next(&reader, &read_err)) {
        struct raw_sample sample = { .t = reader.t };
        if (!keeps_sample(sample.t, mint, maxt, deleted))
            continue;
        if (reader.is_float) {
            struct float_histogram *fh = ARENA_NEW(arena, struct float_histogram);
            histogram_reader_float(&reader, fh);
            sample.fh = fh;
        } else {
            struct int_histogram *h = ARENA_NEW(arena, struct int_histogram);
            histogram_reader_int(&reader, h);
            sample.h = h;
        }
        raw_samples_push(out, &sample);
    }
    return read_err.code == ERR_NONE || err_copy(err, &read_err);
}

void raw_clear_reset_hint(struct raw_sample *sample, struct arena *arena)
{
    if (sample->h && sample->h->hint != RESET_GAUGE) {
        struct int_histogram *h = ARENA_NEW(arena, struct int_histogram);
        *h = *sample->h;
        h->hint = RESET_UNKNOWN;
        sample->h = h;
    } else if (sample->fh && sample->fh->hint != RESET_GAUGE) {
        struct float_histogram *h = ARENA_NEW(arena, struct float_histogram);
        *h = *sample->fh;
        h->hint = RESET_UNKNOWN;
        sample->fh = h;
    }
}

void raw_merge(const struct raw_samples *x, const struct raw_samples *y, struct arena *arena,
               struct raw_samples *out)
{
    ASSERT(out != x && out != y);
    size_t i = 0, j = 0;
    bool last_from_x = false;
    out->n = 0;

    while (i < x->n || j < y->n) {
        const bool from_x = j == y->n || (i < x->n && x->v[i].t <= y->v[j].t);
        struct raw_sample sample = from_x ? x->v[i] : y->v[j];
        if (out->n > 0 && last_from_x != from_x)
            raw_clear_reset_hint(&sample, arena);
        raw_samples_push(out, &sample);
        last_from_x = from_x;

        if (from_x) {
            if (j < y->n && y->v[j].t == sample.t)
                j++;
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
static bool encoder_flush(struct encoder *encoder, struct err *err)
{
    struct encoded_chunk chunk = { .mint = encoder->mint,
                                   .maxt = encoder->maxt,
                                   .encoding = encoder->encoding };
    if (encoder->encoding == CHUNK_NONE)
        return true;
    ASSERT(encoder->mint <= encoder->maxt);

    if (encoder->encoding == CHUNK_XOR)
        chunk.bytes = xor_chunk_view(&encoder->floats);
    else
        chunk.bytes = str_of((const char *)encoder->histogram.out.p,
                             histogram_chunk_bytes(&encoder->histogram));
    encoder->encoding = CHUNK_NONE;
    return encoder->visit(encoder->arg, &chunk, err);
}

static bool is_full(const struct encoder *encoder)
{
    ASSERT(encoder->encoding != CHUNK_NONE);
    size_t n = encoder->encoding == CHUNK_XOR ? encoder->floats.state.n : encoder->histogram.n;
    if (n == XOR_SAMPLES_MAX || (encoder->limits.samples && n >= encoder->limits.samples))
        return true;
    if (encoder->encoding == CHUNK_XOR)
        return encoder->limits.float_bytes &&
               xor_bytes(&encoder->floats.state) > encoder->limits.float_bytes;
    return encoder->limits.histogram_bytes &&
           histogram_chunk_bytes(&encoder->histogram) >= encoder->limits.histogram_bytes &&
           n > encoder->limits.histogram_samples;
}

/* Appends a histogram to the open chunk, or starts a new chunk if it is incompatible. */
static bool append_histogram_sample(struct encoder *encoder, const struct raw_sample *sample,
                                    struct err *err)
{
    struct histogram_sample h = { .t = sample->t, .h = sample->h, .fh = sample->fh };
    enum reset_flag flag = histogram_chunk_first_flag(/*prev=*/NULL, &h);
    if (encoder->encoding != CHUNK_NONE) {
        if (histogram_chunk_append(&encoder->histogram, &h, &flag))
            return true;
        if (!encoder_flush(encoder, err))
            return false;
    }

    histogram_chunk_start(&encoder->histogram, &h, flag);
    encoder->mint = sample->t;
    return true;
}

bool raw_encode(const struct raw_samples *samples, struct raw_limits limits, chunk_visit *visit,
                void *arg, struct err *err)
{
    struct encoder encoder = { .limits = limits, .visit = visit, .arg = arg };
    bool ok = true;
    for (size_t i = 0; ok && i < samples->n; i++) {
        const struct raw_sample *sample = &samples->v[i];
        uint8_t encoding = raw_sample_encoding(sample);
        if (encoder.encoding != CHUNK_NONE && (encoder.encoding != encoding || is_full(&encoder)))
            ok = encoder_flush(&encoder, err);

        if (encoder.encoding == CHUNK_NONE)
            encoder.mint = sample->t;
        if (encoding == CHUNK_XOR && encoder.encoding == CHUNK_NONE)
            encoder.floats.state = (struct xor_state){ 0 };

        if (encoding == CHUNK_XOR)
            xor_chunk_put(&encoder.floats, sample->t, sample->v);
        else
            ok = ok && append_histogram_sample(&encoder, sample, err);
        encoder.encoding = encoding;
        encoder.maxt = sample->t;
    }

    ok = ok && encoder_flush(&encoder, err);
    mem_free(encoder.floats.bytes);
    histogram_chunk_deinit(&encoder.histogram);
    return ok;
}

bool chunk_without(const struct encoded_chunk *chunk, const struct intervals *deleted,
                   chunk_visit *visit, void *arg, struct err *err)
{
    struct raw_samples samples = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = raw_decode(chunk, INT64_MIN, INT64_MAX, deleted, &arena, &samples, err) &&
              raw_encode(&samples, (struct raw_limits){ 0 }, visit, arg, err);
    raw_samples_deinit(&samples);
    arena_deinit(&arena);
    return ok;
}

/* ---- Normalizing the chunks of a series ---- */

void chunk_list_deinit(struct chunk_list *list)
{
    mem_free(list->v);
    list->v = NULL;
    list->n = 0;
    list->capacity = 0;
}

void chunk_list_borrow(struct chunk_list *list, const struct encoded_chunk *chunk)
{
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n++] = *chunk;
}

bool chunk_list_add(void *list, const struct encoded_chunk *chunk, struct err *err)
{
    (void)err;
    struct chunk_list *l = list;
    chunk_list_borrow(l, chunk);
    l->v[l->n - 1].bytes = arena_str(l->arena, chunk->bytes);
    return true;
}

static void sort_chunks(struct chunk_list *list)
{
    /* Insertion sort is fast here, because the list consists of a few sorted runs. */
    for (size_t i = 1; i < list->n; i++) {
        struct encoded_chunk chunk = list->v[i];
        size_t at = i;
        while (at > 0 &&
               (list->v[at - 1].mint > chunk.mint ||
                (list->v[at - 1].mint == chunk.mint && list->v[at - 1].maxt > chunk.maxt))) {
            list->v[at] = list->v[at - 1];
            at--;
        }
        list->v[at] = chunk;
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
        ok = raw_decode(&in->v[i], mint, maxt, /*deleted=*/NULL, in->arena, &one, err);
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
            run_maxt = max_i64(in->v[to].maxt, run_maxt);

        const struct encoded_chunk *chunk = &in->v[from];
        bool whole = to == from + 1 && chunk->mint >= mint && chunk->maxt <= maxt;
        bool ok = true;
        if (whole && in->arena == out->arena)
            chunk_list_borrow(out, chunk);
        else if (whole)
            ok = chunk_list_add(out, chunk, err);
        else
            ok = reencode_run(merge, in, from, to, mint, maxt, limits, out, err);
        if (!ok)
            return false;
    }
    return true;
}

void rechunk_drop_deleted(struct columns *c, size_t first_float, size_t first_histogram,
                          const struct intervals *deleted)
{
    size_t n = first_float, hn = first_histogram;
    if (!deleted || deleted->n == 0)
        return;

    for (size_t i = first_float; i < c->n; i++) {
        if (!intervals_contain(deleted, c->t[i], c->t[i])) {
            c->t[n] = c->t[i];
            c->v[n++] = c->v[i];
        }
    }

    for (size_t i = first_histogram; i < c->hn; i++) {
        if (!intervals_contain(deleted, c->ht[i], c->ht[i])) {
            c->ht[hn] = c->ht[i];
            c->h[hn++] = c->h[i];
        }
    }

    c->n = n;
    c->hn = hn;
}
