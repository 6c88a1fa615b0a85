/* Presents a remote read response as a series set. In both response types, a series keeps its
 * encoded Sample, Histogram or Chunk messages and decodes them when it is read.
 *
 * Memory use is proportional to the size of the body. */
#include "base/mem.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "longterm/remote/histogram.h"
#include "longterm/remote/read/client_int.h"
#include "model/storage/merge.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/rechunk.h"

struct response_series {
    struct series base;

    /* A TimeSeries or ChunkedSeries, whose framing read_labels() has validated. */
    struct str message;
    bool chunks;
    struct response_series *more; /* The next frame of the same series. */
};

struct response_set {
    struct series_set base;
    struct series **v;
    size_t n, at;
};

/* ---- samples ---- */

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID,
                   "error reading response: proto: illegal wireType or unexpected EOF");
}

static bool check_ascending(const int64_t *t, size_t n, struct err *err)
{
    for (size_t i = 1; i < n; i++)
        if (t[i] <= t[i - 1])
            return err_set(err, ERR_INVALID, "samples of a remote series are out of order");
    return true;
}

static bool decode_histogram(struct str message, int64_t mint, int64_t maxt, struct columns *out,
                             struct err *err)
{
    struct histogram_message m;
    struct arena *a = columns_arena(out);
    struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
    if (!histogram_message_read(a, message, &m, err))
        return false;
    if (m.t < mint || m.t > maxt)
        return true;

    histogram_message_reduce(a, &m);
    if (m.is_float ? !float_histogram_check(&m.fh, err) : !int_histogram_check(&m.h, err))
        return false;

    if (m.is_float)
        *h = m.fh;
    else
        float_histogram_from_int(a, &m.h, h);
    columns_push_histogram(out, m.t, h);
    return true;
}

static bool read_messages(const struct response_series *s, int64_t mint, int64_t maxt,
                          struct columns *out, struct err *err)
{
    struct pb_reader pb, sample;
    struct pb_field f;
    pb_reader_init(&pb, s->message);
    while (pb_next(&pb, &f)) {
        double v = 0;
        int64_t t = 0;
        if (f.number == 4 && f.type == PB_LEN && !decode_histogram(f.bytes, mint, maxt, out, err))
            return false;
        if (f.number != 2 || f.type != PB_LEN)
            continue;

        pb_reader_init(&sample, f.bytes);
        while (pb_next(&sample, &f)) {
            v = f.number == 1 ? pb_f64(&f) : v;
            t = f.number == 2 ? pb_i64(&f) : t;
        }
        if (t >= mint && t <= maxt)
            columns_push(out, t, v);
    }
    return true;
}

/* ---- chunks ---- */

static bool each_chunk(const struct response_series *s, int64_t mint, int64_t maxt,
                       chunk_visit *visit, void *arg, struct err *err)
{
    for (; s; s = s->more) {
        struct pb_reader pb;
        struct pb_field f[5];
        struct str message;
        pb_reader_init(&pb, s->message);
        while (pb_next_bytes(&pb, 2, &message)) {
            if (!pb_last_fields(message, f, ARRAY_LEN(f)))
                return fail_malformed(err);
            const struct encoded_chunk c = { pb_i64(&f[1]), pb_i64(&f[2]), (uint8_t)f[3].value,
                                             f[4].bytes };
            if (c.maxt >= mint && c.mint <= maxt && !visit(arg, &c, err))
                return false;
        }
    }
    return true;
}

struct decoding {
    int64_t mint, maxt;
    struct columns *out;
};

static bool decode(void *arg, const struct encoded_chunk *c, struct err *err)
{
    const struct decoding *d = arg;
    size_t n = d->out->n, hn = d->out->hn;
    if (!chunk_decode(c->encoding, c->bytes, d->mint, d->maxt, d->out, err))
        return false;

    /* Other implementations may send overlapping chunks. */
    columns_join_runs(d->out, 0, 0, n, hn);
    return true;
}

static bool series_read_all(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                            struct err *err)
{
    const struct response_series *s = container_of(base, struct response_series, base);
    struct columns own = { 0 };
    struct decoding d = { mint, maxt, out->n + out->hn ? &own : out };
    if (!s->chunks)
        return read_messages(s, mint, maxt, out, err);

    bool ok = each_chunk(s, mint, maxt, decode, &d, err);
    for (size_t i = 0; ok && i < own.n; i++)
        columns_push(out, own.t[i], own.v[i]);
    for (size_t i = 0; ok && i < own.hn; i++) {
        struct float_histogram *h = ARENA_NEW(columns_arena(out), struct float_histogram);
        float_histogram_copy(columns_arena(out), own.h[i], h);
        columns_push_histogram(out, own.ht[i], h);
    }

    columns_deinit(&own);
    return ok;
}

/* Encodes the samples of a sample response as chunks. */
static bool chunks_of_messages(const struct response_series *s, int64_t mint, int64_t maxt,
                               chunk_visit *visit, void *arg, struct err *err)
{
    struct columns c = { 0 };
    struct raw_samples raw = { 0 };
    bool ok = read_messages(s, mint, maxt, &c, err);

    for (size_t i = 0, k = 0; ok && (i < c.n || k < c.hn);) {
        if (k == c.hn || (i < c.n && c.t[i] <= c.ht[k])) {
            raw_samples_push(&raw, &(struct raw_sample){ .t = c.t[i], .v = f64_bits(c.v[i]) });
            i++;
        } else {
            raw_samples_push(&raw, &(struct raw_sample){ .t = c.ht[k], .fh = c.h[k] });
            k++;
        }
    }

    ok = ok && (raw.n == 0 || raw_encode(&raw, RAW_MERGE_LIMITS, visit, arg, err));
    raw_samples_deinit(&raw);
    columns_deinit(&c);
    return ok;
}

static bool series_chunks_all(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                              void *arg, struct err *err)
{
    const struct response_series *s = container_of(base, struct response_series, base);
    return s->chunks ? each_chunk(s, mint, maxt, visit, arg, err)
                     : chunks_of_messages(s, mint, maxt, visit, arg, err);
}

static const struct series_ops ops = { .read = series_read_all, .chunks = series_chunks_all };

/* ---- series ---- */

static bool read_labels(struct arena *a, struct str message, const struct read_selector *q,
                        struct labels *out)
{
    struct pb_reader pb;
    struct pb_field f[3];
    struct str label;
    struct label *v = arena_alloc_array(a, pb_count(message, 1), sizeof *v);
    size_t n = 0;

    pb_reader_init(&pb, message);
    while (pb_next_bytes(&pb, 1, &label)) {
        pb_last_fields(label, f, ARRAY_LEN(f));
        if (!str_among(q->added, q->added_count, f[1].bytes))
            v[n++] = (struct label){ f[1].bytes, f[2].bytes };
    }

    /* The labels are copied, because they outlive the message. */
    *out = labels_copy(a, labels_normalize(v, n));
    return !pb.failed;
}

static bool set_next(struct series_set *base, struct series **s, struct err *err)
{
    struct response_set *set = container_of(base, struct response_set, base);
    (void)err;
    *s = set->at < set->n ? set->v[set->at++] : NULL;
    return true;
}
static const struct series_set_ops set_ops = { .next = set_next };

static int by_labels(const void *a, const void *b)
{
    return labels_cmp_prometheus((*(struct series *const *)a)->labels,
                                 (*(struct series *const *)b)->labels);
}

/* Sorts the series and merges those that are equal without the added external labels. */
static struct series_set *build_set(struct arena *a, struct series **v, size_t n)
{
    struct response_set *set = ARENA_NEW(a, struct response_set);
    *set = (struct response_set){ .base = { .ops = &set_ops }, .v = v };
    mem_sort(v, n, sizeof *v, by_labels);
    for (size_t i = 0; i < n;) {
        size_t same = 1;
        while (i + same < n && labels_eq(v[i]->labels, v[i + same]->labels))
            same++;
        v[set->n++] = same == 1 ? v[i] : merge_series(a, v + i, same);
        i += same;
    }
    return &set->base;
}

struct list {
    struct series **v;
    size_t n, capacity;
    struct response_series *frame; /* The last frame of the last series. */
};

/* Adds the series of a QueryResult or, if `chunks` is set, of a ChunkedReadResponse. */
static bool add_series(struct arena *a, struct list *l, struct str result, bool chunks,
                       const struct read_selector *q, struct err *err)
{
    struct pb_reader pb;
    struct str message;
    pb_reader_init(&pb, result);
    while (pb_next_bytes(&pb, 1, &message)) {
        struct response_series *s = ARENA_NEW(a, struct response_series);
        *s = (struct response_series){ .base = { .ops = &ops },
                                       .message = message,
                                       .chunks = chunks };
        if (!read_labels(a, message, q, &s->base.labels))
            return fail_malformed(err);

        ARENA_RESERVE(a, l->v, l->capacity, l->n + 1);
        if (chunks && l->frame && labels_eq(l->frame->base.labels, s->base.labels))
            l->frame->more = s;
        else
            l->v[l->n++] = &s->base;
        l->frame = s;
    }
    return !pb.failed || fail_malformed(err);
}

/* Validates all samples in advance. An error here affects only this endpoint, whereas a later one
 * would fail the whole query. */
static bool check_samples(const struct list *l, struct err *err)
{
    struct columns c = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < l->n; i++) {
        columns_reset(&c);
        ok = series_read(l->v[i], INT64_MIN, INT64_MAX, &c, err) &&
             check_ascending(c.t, c.n, err) && check_ascending(c.ht, c.hn, err);
    }
    columns_deinit(&c);
    return ok;
}

bool read_response_samples(struct arena *a, struct str body, const struct read_selector *q,
                           struct series_set **out, struct err *err)
{
    struct list l = { 0 };
    struct pb_reader pb;
    struct str result;
    if (pb_count(body, 1) == 0)
        return err_set(err, ERR_INVALID, "the response has no result");

    pb_reader_init(&pb, body);
    while (pb_next_bytes(&pb, 1, &result))
        if (!add_series(a, &l, result, false, q, err))
            return false;

    if (pb.failed ? !fail_malformed(err) : !check_samples(&l, err))
        return false;
    *out = build_set(a, l.v, l.n);
    return true;
}

/* Removes one frame from *body, verifies its checksum and sets *message to its contents. */
static bool read_frame(struct str *body, uint64_t bytes_max, struct str *message, struct err *err)
{
    uint64_t n;
    if (!uvarint_take(body, &n))
        return fail_malformed(err);
    if (n > bytes_max)
        return err_set(err, ERR_LIMIT,
                       "chunkedReader: message size exceeded the limit %llu bytes; got: %llu bytes",
                       (unsigned long long)bytes_max, (unsigned long long)n);

    if (body->n < 4 || n > body->n - 4)
        return err_set(err, ERR_INVALID, "error reading response: unexpected EOF");
    uint32_t sum = get_be32(body->p);
    *message = str_sub(*body, 4, (size_t)n);
    *body = str_from(*body, 4 + (size_t)n);
    return crc32c(0, message->p, message->n) == sum ||
           err_set(err, ERR_CORRUPT, "chunkedReader: corrupted frame; checksum mismatch");
}

bool read_response_frames(struct arena *a, struct str body, const struct read_selector *q,
                          uint64_t frame_bytes_max, struct series_set **out, struct err *err)
{
    struct list l = { 0 };
    struct str message;
    while (body.n)
        if (!read_frame(&body, frame_bytes_max, &message, err) ||
            !add_series(a, &l, message, true, q, err))
            return false;
    *out = build_set(a, l.v, l.n);
    return true;
}
