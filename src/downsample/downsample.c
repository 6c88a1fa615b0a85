/* A series in batches: how many chunks it goes into, and where they are cut.
 *
 * W1  Raw samples are cut at the end of a window, so that no window is in two chunks.
 * W2  Aggregates are cut along their chunks only: the first and last value in a counter's chunk are those of the raw series, and have to
 *     stay at a chunk's ends.
 * W3  A chunk holds floats or histograms; where a series goes over from one to the other, it begins anew.
 * W4  Chunks come from a bucket that others write to: their kinds, order and numbers are checked before an encoder, which asserts them,
 *     sees them. */
#include "downsample/downsample_int.h"

#include "base/mem.h"
#include "block/chunkenc/chunk.h"

#include <math.h>

#define RAW_INTERVAL_MS  60000 /* what raw samples are taken to be apart */
#define CHUNK_POINTS_MAX 140

void downsampler_deinit(struct downsampler *d)
{
    raw_samples_deinit(&d->samples);
    columns_deinit(&d->columns);
    for (size_t i = 0; i < AGGREGATES; i++) {
        mem_free(d->parts[i].bytes);
        mem_free(d->windows.v[i]);
    }
    mem_free(d->windows.t);
    buf_deinit(&d->encoded);
}

size_t chunks_wanted(int64_t mint, int64_t maxt, int64_t from_ms, int64_t to_ms, size_t samples)
{
    uint64_t range = (uint64_t)maxt - (uint64_t)mint;
    double full = range ? (double)samples / ((double)range / (double)from_ms) : 1;
    size_t points = (size_t)((double)(range / (uint64_t)to_ms) * (full < 1 ? full : 1)) + 1, n = 1;
    while (points / n > CHUNK_POINTS_MAX)
        n++;
    return n;
}

bool check_room(int64_t mint, int64_t maxt, size_t n, int64_t resolution_ms, struct err *err)
{
    const size_t room = XOR_SAMPLES_MAX - 4; /* a part of a window at each end, and a counter's first and last value */
    return n < room || ((uint64_t)maxt - (uint64_t)mint) / (uint64_t)resolution_ms < room ||
           err_set(err, ERR_LIMIT, "%zu samples are too far apart for one chunk", n);
}

bool add_chunk(struct downsampler *d, const struct aggr_chunk *c, int64_t mint, int64_t maxt, struct chunk_list *out, struct err *err)
{
    buf_reset(&d->encoded);
    aggr_chunk_encode(c, &d->encoded);
    const struct encoded_chunk e = { .mint = mint, .maxt = maxt, .encoding = CHUNK_AGGR, .bytes = buf_view(&d->encoded) };
    return chunk_list_add(out, &e, err);
}

/* ---- raw samples ---- */

static bool is_histogram(const struct raw_sample *s)
{
    return s->h || s->fh;
}

static bool is_nan(const struct raw_sample *s)
{
    return isnan(s->h ? s->h->sum : s->fh ? s->fh->sum : f64_from_bits(s->v));
}

static bool is_stale(const struct raw_sample *s)
{
    return is_stale_nan(s->h ? s->h->sum : s->fh ? s->fh->sum : f64_from_bits(s->v));
}

static size_t without(bool (*drop)(const struct raw_sample *s), struct raw_sample *v, size_t n)
{
    size_t left = 0;
    for (size_t i = 0; i < n; i++)
        if (!drop(&v[i]))
            v[left++] = v[i];
    return left;
}

/* All of one kind, stale markers gone. */
static bool from_raw(struct downsampler *d, struct raw_sample *v, size_t n, struct chunk_list *out, struct err *err)
{
    if (n == 0)
        return true;
    size_t size = n / chunks_wanted(v[0].t, v[n - 1].t, RAW_INTERVAL_MS, d->to_ms, n) + 1;
    for (size_t from = 0, to; from < n; from = to) {
        to = size < n - from ? from + size : n;
        int64_t end = window_end(v[to - 1].t, d->to_ms);
        while (to < n && v[to].t <= end)
            to++;
        size_t count = without(is_nan, v + from, to - from);
        if (count && !check_room(v[from].t, v[from + count - 1].t, count, d->to_ms, err))
            return false;
        if (count && !(is_histogram(&v[from]) ? histograms_from_raw : floats_from_raw)(d, v + from, count, out, err))
            return false;
    }
    return true;
}

static bool downsample_raw(struct downsampler *d, const struct chunk_list *in, struct chunk_list *out, struct err *err)
{
    struct raw_samples *s = &d->samples;
    s->n = 0;
    for (size_t i = 0; i < in->n; i++) {
        bool floats = chunk_encoding_is_float(in->v[i].encoding);
        if (i > 0 && floats != chunk_encoding_is_float(in->v[i - 1].encoding)) {
            if (!from_raw(d, s->v, s->n, out, err))
                return false;
            s->n = 0;
        }
        size_t before = s->n;
        if (!raw_decode(&in->v[i], INT64_MIN, INT64_MAX, NULL, in->arena, s, err))
            return false;
        if (before > 0 && s->n > before && !check_order(s->v[before - 1].t, s->v[before].t, err))
            return false;
        if (s->n > before)
            s->n = before + without(is_stale, s->v + before, s->n - before);
    }
    return from_raw(d, s->v, s->n, out, err);
}

/* ---- aggregates ---- */

static bool has_histograms(const struct aggr_chunk *c)
{
    uint8_t e = c->parts[AGGR_COUNTER].encoding;
    return e != CHUNK_NONE && !chunk_encoding_is_float(e);
}

/* Sum and counter are of one kind; everything else is floats. */
static bool check_kinds(const struct aggr_chunk *c, struct err *err)
{
    for (size_t a = 0; a < AGGREGATES; a++) {
        bool floats = !has_histograms(c) || (a != AGGR_SUM && a != AGGR_COUNTER);
        if (c->parts[a].encoding != CHUNK_NONE && chunk_encoding_is_float(c->parts[a].encoding) != floats)
            return err_set(err, ERR_CORRUPT, "an aggregate chunk mixes floats and histograms");
    }
    return true;
}

static bool from_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n, int64_t mint, int64_t maxt, struct chunk_list *out,
                            struct err *err)
{
    size_t points = 0;
    for (size_t i = 0; i < n; i++)
        points += chunk_samples(CHUNK_XOR, v[i].parts[AGGR_COUNT].bytes);
    size_t size = n / chunks_wanted(mint, maxt, d->from_ms, d->to_ms, points);
    size = size ? size : 1;
    for (size_t from = 0; from < n; from += size) {
        size_t count = size < n - from ? size : n - from;
        if (!(has_histograms(v) ? histograms_from_aggregates : floats_from_aggregates)(d, v + from, count, out, err))
            return false;
    }
    return true;
}

static bool downsample_aggregates(struct downsampler *d, const struct chunk_list *in, struct chunk_list *out, struct err *err)
{
    struct aggr_chunk *v = arena_alloc_array(in->arena, in->n, sizeof *v);
    for (size_t i = 0; i < in->n; i++) {
        if (in->v[i].encoding != CHUNK_AGGR)
            return err_set(err, ERR_CORRUPT, "a chunk of encoding %u in a downsampled block", in->v[i].encoding);
        if (!aggr_chunk_decode(in->v[i].bytes, &v[i], err) || !check_kinds(&v[i], err))
            return false;
    }
    for (size_t from = 0, to; from < in->n; from = to) {
        for (to = from + 1; to < in->n && has_histograms(&v[to]) == has_histograms(&v[from]);)
            to++;
        if (!from_aggregates(d, v + from, to - from, in->v[from].mint, in->v[to - 1].maxt, out, err))
            return false;
    }
    return true;
}

bool downsample_series(void *downsampler, const struct chunk_list *in, struct chunk_list *out, struct err *err)
{
    struct downsampler *d = downsampler;
    ASSERT(d->to_ms > d->from_ms);
    return d->from_ms == 0 ? downsample_raw(d, in, out, err) : downsample_aggregates(d, in, out, err);
}
