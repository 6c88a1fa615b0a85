/* Downsamples native histograms into three aggregates: the number of samples in each window, their
 * sum, and a running total that continues across counter resets. Each aggregate is computed by its
 * own pass over its input, which is the raw samples or the same aggregate at a finer resolution.
 *
 * H1  All histograms of a chunk have one schema, the coarsest of the batch, so that each can join the chunk.
 * H2  Where zero threshold or custom bounds change, the batch is cut, for the same reason.
 * H3  Intermediate histograms are freed after each window, so a long series needs the memory of one window. */
#include "longterm/downsample/downsample_int.h"

#include "tsdb/block/chunkenc/histogram.h"

/* ---- building a chunk ---- */

struct chunk_builder {
    struct histogram_chunk sum, counter;
    struct xor_chunk *count;
    int64_t mint, maxt;
};

static bool add_to_chunk(struct histogram_chunk *c, int64_t t, const struct float_histogram *h,
                         enum reset_flag first)
{
    const struct histogram_sample s = { .t = t, .fh = h };
    enum reset_flag flag;
    if (c->n)
        return histogram_chunk_append(c, &s, &flag);
    histogram_chunk_start(c, &s, first);
    return true;
}

static struct chunk_builder builder_start(struct downsampler *d)
{
    d->parts[AGGR_COUNT].state = (struct xor_state){ 0 };
    return (struct chunk_builder){ .count = &d->parts[AGGR_COUNT],
                                   .mint = INT64_MAX,
                                   .maxt = INT64_MIN };
}

static bool builder_finish(struct downsampler *d, struct chunk_builder *m, bool ok,
                           struct chunk_list *out, struct err *err)
{
    struct aggr_chunk c = { 0 };
    const struct histogram_chunk *parts[AGGREGATES] = {
        [AGGR_SUM] = &m->sum, [AGGR_COUNTER] = &m->counter
    };
    for (size_t i = 0; i < AGGREGATES; i++)
        if (parts[i] && parts[i]->n)
            c.parts[i] = (struct aggr_part){ CHUNK_FLOAT_HISTOGRAM,
                                             str_of((const char *)parts[i]->out.p,
                                                    histogram_chunk_bytes(parts[i])) };
    if (m->count->state.n)
        c.parts[AGGR_COUNT] = (struct aggr_part){ CHUNK_XOR, xor_chunk_view(m->count) };

    if (ok && m->mint <= m->maxt)
        ok = add_chunk(d, &c, m->mint, m->maxt, out, err);
    histogram_chunk_deinit(&m->sum);
    histogram_chunk_deinit(&m->counter);
    return ok;
}

/* ---- the three aggregates ---- */

/* An iterator over the windows that contain samples. */
struct windows {
    const struct raw_sample *v;
    size_t n;
    int64_t resolution_ms;
    size_t from, to; /* the samples of the current window */
    int64_t t;       /* the timestamp of its point */
};

/* Moves to the next window and extends the time range of the chunk to it. A point is at the end of
 * its window, but not later than the last sample. Returns false when no samples are left. */
static bool windows_next(struct windows *w, struct chunk_builder *m)
{
    w->from = w->to;
    if (w->from == w->n)
        return false;

    int64_t end_ms = window_end(w->v[w->from].t, w->resolution_ms), last_ms = w->v[w->n - 1].t;
    while (w->to < w->n && w->v[w->to].t <= end_ms)
        w->to++;
    w->t = end_ms < last_ms ? end_ms : last_ms;

    m->mint = w->t < m->mint ? w->t : m->mint;
    m->maxt = w->t > m->maxt ? w->t : m->maxt;
    return true;
}

static int32_t coarsest(const struct raw_sample *v, size_t n)
{
    int32_t schema = HISTOGRAM_SCHEMA_MAX;
    for (size_t i = 0; i < n; i++) {
        int32_t s = v[i].h ? v[i].h->schema : v[i].fh->schema;
        schema = s < schema ? s : schema;
    }
    return schema;
}

/* Returns a copy of a sample as a float histogram whose resolution is at most `schema` (H1). */
static struct float_histogram at_schema(struct arena *a, const struct raw_sample *s, int32_t schema)
{
    struct float_histogram h;
    if (s->h)
        float_histogram_from_int(a, s->h, &h);
    else
        float_histogram_copy(a, s->fh, &h);

    if (h.schema > schema && histogram_schema_is_exponential(schema))
        float_histogram_reduce(a, &h, schema);
    return h;
}

static bool fail_incompatible(struct err *err)
{
    return err_set(err, ERR_CORRUPT, "histograms of one series are incompatible");
}

/* Writes the number of raw samples in each window. An input is either a histogram, which counts as
 * one, or the count of a finer window. */
static void write_counts(struct chunk_builder *m, struct windows w)
{
    while (windows_next(&w, m)) {
        double count = 0;
        for (const struct raw_sample *s = &w.v[w.from]; s < &w.v[w.to]; s++)
            count += s->h || s->fh ? 1 : f64_from_bits(s->v);
        xor_chunk_put(m->count, w.t, f64_bits(count));
    }
}

static bool write_sums(struct chunk_builder *m, struct windows w, struct err *err)
{
    int32_t schema = coarsest(w.v, w.n);
    struct histogram_notes notes = { 0 };
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);

    while (ok && windows_next(&w, m)) {
        struct float_histogram sum = at_schema(&arena, &w.v[w.from], schema);
        for (size_t i = w.from + 1; ok && i < w.to; i++) {
            const struct float_histogram h = at_schema(&arena, &w.v[i], schema);
            ok = float_histogram_add(&arena, &sum, &h, &notes);
        }
        sum.hint = RESET_GAUGE; /* a smaller sum is not a reset */
        ok = ok && add_to_chunk(&m->sum, w.t, &sum, FLAG_GAUGE);
        arena_reset(&arena);
    }

    arena_deinit(&arena);
    return ok || fail_incompatible(err);
}

/* Adds to *total the change from sample v[from - 1] to sample v[to - 1]. A counter starts from
 * zero again after a reset. Returns false if the histograms are incompatible. */
static bool add_changes(struct arena *a, struct float_histogram *total, const struct raw_sample *v,
                        size_t from, size_t to, int32_t schema)
{
    struct histogram_notes notes = { 0 };
    struct float_histogram before = at_schema(a, &v[from - 1], schema);

    for (size_t i = from; i < to; i++) {
        const struct float_histogram now = at_schema(a, &v[i], schema);
        struct float_histogram change; /* a copy, because subtraction may work in place */
        float_histogram_copy(a, &now, &change);
        bool restarted = now.hint != RESET_GAUGE && float_histogram_is_reset(a, &now, &before);
        if (!restarted && !float_histogram_sub(a, &change, &before, &notes))
            return false;
        if (!float_histogram_add(a, total, &change, &notes))
            return false;
        before = now;
    }
    return true;
}

static bool write_totals(struct chunk_builder *m, struct windows w, struct err *err)
{
    if (w.n == 0)
        return true;

    /* The total of one window is read while that of the next is built, so two arenas alternate. */
    struct arena arenas[2];
    arena_init(&arenas[0], ARENA_NO_LIMIT);
    arena_init(&arenas[1], ARENA_NO_LIMIT);
    int32_t schema = coarsest(w.v, w.n);
    struct float_histogram total = at_schema(&arenas[1], &w.v[0], schema);
    bool gauge = total.hint == RESET_GAUGE, ok = true;

    for (size_t current = 0; ok && windows_next(&w, m); current ^= 1) {
        const struct float_histogram carried = total;
        arena_reset(&arenas[current]);
        float_histogram_copy(&arenas[current], &carried, &total);
        ok = add_changes(&arenas[current], &total, w.v, w.from > 0 ? w.from : 1, w.to, schema);

        enum reset_flag flag = total.hint == RESET_YES ? FLAG_RESET : FLAG_NOT_RESET;
        total.hint = gauge ? RESET_GAUGE : RESET_UNKNOWN;
        ok = ok && add_to_chunk(&m->counter, w.t, &total, gauge ? FLAG_GAUGE : flag);
    }

    arena_deinit(&arenas[0]);
    arena_deinit(&arenas[1]);
    return ok || fail_incompatible(err);
}

/* ---- raw samples ---- */

static bool same_bounds(const double *a, size_t a_count, const double *b, size_t b_count)
{
    return a_count == b_count && (a_count == 0 || memcmp(a, b, a_count * sizeof *a) == 0);
}

/* Returns whether two histograms can be stored in the same chunk (H2). */
static bool is_compatible(const struct raw_sample *a, const struct raw_sample *b)
{
    if (a->h && b->h)
        return a->h->zero_threshold == b->h->zero_threshold &&
               (a->h->hint == RESET_GAUGE) == (b->h->hint == RESET_GAUGE) &&
               histogram_schema_is_exponential(a->h->schema) ==
                   histogram_schema_is_exponential(b->h->schema) &&
               same_bounds(a->h->custom_values, a->h->custom_values_count, b->h->custom_values,
                           b->h->custom_values_count);
    if (a->fh && b->fh)
        return a->fh->zero_threshold == b->fh->zero_threshold &&
               (a->fh->hint == RESET_GAUGE) == (b->fh->hint == RESET_GAUGE) &&
               histogram_schema_is_exponential(a->fh->schema) ==
                   histogram_schema_is_exponential(b->fh->schema) &&
               same_bounds(a->fh->custom_values, a->fh->custom_values_count, b->fh->custom_values,
                           b->fh->custom_values_count);
    return false;
}

bool histograms_from_raw(struct downsampler *d, const struct raw_sample *v, size_t n,
                         struct chunk_list *out, struct err *err)
{
    bool ok = true;
    for (size_t from = 0, to; ok && from < n; from = to) {
        for (to = from + 1; to < n && is_compatible(&v[to - 1], &v[to]);)
            to++;
        struct chunk_builder m = builder_start(d);
        const struct windows windows = { .v = v + from, .n = to - from, .resolution_ms = d->to_ms };
        write_counts(&m, windows);
        ok = write_sums(&m, windows, err) && write_totals(&m, windows, err);
        ok = builder_finish(d, &m, ok, out, err);
    }
    return ok;
}

/* ---- aggregates ---- */

static bool read_part(struct downsampler *d, const struct aggr_chunk *v, size_t n, enum aggregate a,
                      struct arena *arena, struct err *err)
{
    d->samples.n = 0;
    for (size_t i = 0; i < n; i++) {
        const struct encoded_chunk c = { .encoding = v[i].parts[a].encoding,
                                         .bytes = v[i].parts[a].bytes };
        if (c.encoding != CHUNK_NONE &&
            !raw_decode(&c, INT64_MIN, INT64_MAX, NULL, arena, &d->samples, err))
            return false;
    }

    const struct raw_samples *s = &d->samples;
    for (size_t i = 1; i < s->n; i++)
        if (!check_order(s->v[i - 1].t, s->v[i].t, err))
            return false;
    return s->n == 0 || check_room(s->v[0].t, s->v[s->n - 1].t, s->n, d->to_ms, err);
}

/* Returns the windows of the samples that read_part() has read. */
static struct windows part_windows(const struct downsampler *d)
{
    return (struct windows){ .v = d->samples.v, .n = d->samples.n, .resolution_ms = d->to_ms };
}

/* Sets *compatible if the histograms of two chunks can share a chunk. Chunks that
 * histograms_from_raw() separated stay separate. */
static bool check_chunks_compatible(struct downsampler *d, const struct aggr_chunk *a,
                                    const struct aggr_chunk *b, struct arena *arena,
                                    bool *compatible, struct err *err)
{
    *compatible = false;
    if (!read_part(d, a, 1, AGGR_SUM, arena, err))
        return false;
    if (d->samples.n == 0)
        return true;
    struct raw_sample last = d->samples.v[d->samples.n - 1];
    if (!read_part(d, b, 1, AGGR_SUM, arena, err))
        return false;
    *compatible = d->samples.n > 0 && is_compatible(&last, &d->samples.v[0]);
    return true;
}

static bool join_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n,
                            struct arena *arena, struct chunk_list *out, struct err *err)
{
    struct chunk_builder m = builder_start(d);
    bool ok = read_part(d, v, n, AGGR_COUNTER, arena, err) &&
              write_totals(&m, part_windows(d), err) && read_part(d, v, n, AGGR_SUM, arena, err) &&
              write_sums(&m, part_windows(d), err) && read_part(d, v, n, AGGR_COUNT, arena, err);
    if (ok)
        write_counts(&m, part_windows(d));
    return builder_finish(d, &m, ok, out, err);
}

bool histograms_from_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n,
                                struct chunk_list *out, struct err *err)
{
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t from = 0, to; ok && from < n; from = to) {
        bool compatible = true;
        for (to = from + 1; ok && to < n; to++) {
            ok = check_chunks_compatible(d, &v[to - 1], &v[to], &arena, &compatible, err);
            if (!compatible)
                break;
        }
        ok = ok && join_aggregates(d, v + from, to - from, &arena, out, err);
        arena_reset(&arena);
    }

    arena_deinit(&arena);
    return ok;
}
