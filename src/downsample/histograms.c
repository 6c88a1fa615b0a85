/* Windows of native histograms: how many, their sum, and the running total as a counter.
 *
 * H1  All histograms of a chunk have one schema, the coarsest of the batch, so that each can join the chunk.
 * H2  Where zero threshold or custom bounds change, the batch is cut, for the same reason.
 * H3  What is carried from window to window (total and previous histogram) moves between two arenas, so that a long series costs the
 *     memory of one window. */
#include "downsample/downsample_int.h"

#include "block/chunkenc/histogram.h"

struct window {
    struct arena arenas[2]; /* [0]: in use */
    struct float_histogram sum, counter, previous;
    double count;
    bool began, in_window;
    bool gauge;
    int32_t schema;
};

static void window_init(struct window *w, bool gauge, int32_t schema)
{
    *w = (struct window){ .gauge = gauge, .schema = schema };
    arena_init(&w->arenas[0], ARENA_NO_LIMIT);
    arena_init(&w->arenas[1], ARENA_NO_LIMIT);
}

static void window_deinit(struct window *w)
{
    arena_deinit(&w->arenas[0]);
    arena_deinit(&w->arenas[1]);
}

static void window_next(struct window *w)
{
    struct float_histogram counter, previous;
    float_histogram_copy(&w->arenas[1], &w->counter, &counter);
    float_histogram_copy(&w->arenas[1], &w->previous, &previous);
    w->counter = counter;
    w->previous = previous;
    arena_reset(&w->arenas[0]);
    struct arena was = w->arenas[0];
    w->arenas[0] = w->arenas[1];
    w->arenas[1] = was;
    w->in_window = false;
    w->count = 0;
}

static bool window_add(struct window *w, const struct float_histogram *sample)
{
    struct arena *a = &w->arenas[0];
    struct histogram_notes notes = { 0 };
    struct float_histogram h, delta;
    bool ok = true;
    if ((sample->schema == HISTOGRAM_SCHEMA_CUSTOM) != (w->schema == HISTOGRAM_SCHEMA_CUSTOM))
        return false;
    float_histogram_copy(a, sample, &h);
    if (h.schema > w->schema)
        float_histogram_reduce(a, &h, w->schema);
    if (!w->began) {
        float_histogram_copy(a, &h, &w->counter);
    } else {
        float_histogram_copy(a, &h, &delta);
        if (w->gauge || !float_histogram_is_reset(a, &h, &w->previous))
            ok = float_histogram_sub(a, &delta, &w->previous, &notes);
        ok = ok && float_histogram_add(a, &w->counter, &delta, &notes);
    }
    if (w->in_window)
        ok = ok && float_histogram_add(a, &w->sum, &h, &notes);
    else
        float_histogram_copy(a, &h, &w->sum);
    w->previous = h;
    w->began = w->in_window = true;
    w->count++;
    return ok;
}

/* ---- the chunk that is being made ---- */

struct making {
    struct histogram_chunk sum, counter;
    struct xor_chunk *count;
    int64_t mint, maxt;
};

static bool put(struct histogram_chunk *c, int64_t t, const struct float_histogram *h, enum reset_flag first)
{
    const struct histogram_sample s = { .t = t, .fh = h };
    enum reset_flag flag;
    if (c->n)
        return histogram_chunk_append(c, &s, &flag);
    histogram_chunk_start(c, &s, first);
    return true;
}

static bool put_sum(struct making *m, int64_t t, struct window *w)
{
    w->sum.hint = RESET_GAUGE; /* a smaller sum is no reset */
    return put(&m->sum, t, &w->sum, FLAG_GAUGE);
}

static bool put_counter(struct making *m, int64_t t, struct window *w)
{
    enum reset_flag first = w->gauge ? FLAG_GAUGE : w->counter.hint == RESET_YES ? FLAG_RESET : FLAG_NOT_RESET;
    struct float_histogram h = w->counter;
    h.hint = w->gauge ? RESET_GAUGE : RESET_UNKNOWN;
    return put(&m->counter, t, &h, first);
}

static void widen(struct making *m, int64_t t)
{
    m->mint = t < m->mint ? t : m->mint;
    m->maxt = t > m->maxt ? t : m->maxt;
}

static struct making begin(struct downsampler *d)
{
    d->parts[AGGR_COUNT].state = (struct xor_state){ 0 };
    return (struct making){ .count = &d->parts[AGGR_COUNT], .mint = INT64_MAX, .maxt = INT64_MIN };
}

static bool end(struct downsampler *d, struct making *m, bool ok, struct chunk_list *out, struct err *err)
{
    struct aggr_chunk c = { 0 };
    const struct histogram_chunk *parts[AGGREGATES] = { [AGGR_SUM] = &m->sum, [AGGR_COUNTER] = &m->counter };
    for (size_t i = 0; i < AGGREGATES; i++)
        if (parts[i] && parts[i]->n)
            c.parts[i] = (struct aggr_part){ CHUNK_FLOAT_HISTOGRAM, str_of((const char *)parts[i]->out.p, histogram_chunk_bytes(parts[i])) };
    if (m->count->state.n)
        c.parts[AGGR_COUNT] = (struct aggr_part){ CHUNK_XOR, xor_chunk_view(m->count) };
    if (ok && m->mint <= m->maxt)
        ok = add_chunk(d, &c, m->mint, m->maxt, out, err);
    histogram_chunk_deinit(&m->sum);
    histogram_chunk_deinit(&m->counter);
    return ok;
}

/* ---- windows of any run of histograms ---- */

typedef bool window_done(struct making *m, int64_t t, struct window *w);

static bool put_all(struct making *m, int64_t t, struct window *w)
{
    xor_chunk_put(m->count, t, f64_bits(w->count));
    return put_counter(m, t, w) && put_sum(m, t, w);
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

static bool add_sample(struct window *w, const struct raw_sample *s)
{
    struct float_histogram h;
    if (s->h)
        float_histogram_from_int(&w->arenas[0], s->h, &h);
    return window_add(w, s->h ? &h : s->fh);
}

static bool each_window(struct making *m, const struct raw_sample *v, size_t n, int64_t resolution_ms, window_done *done, struct err *err)
{
    struct window w;
    int64_t end = 0;
    bool ok = true;
    if (n == 0)
        return true;
    window_init(&w, (v[0].h ? v[0].h->hint : v[0].fh->hint) == RESET_GAUGE, coarsest(v, n));
    for (size_t i = 0; ok && i < n; i++) {
        if (i == 0 || v[i].t > end) {
            ok = i == 0 || done(m, end, &w);
            if (i > 0)
                window_next(&w);
            end = window_end(v[i].t, resolution_ms);
            end = end < v[n - 1].t ? end : v[n - 1].t;
            widen(m, end);
        }
        ok = ok && add_sample(&w, &v[i]);
    }
    ok = ok && done(m, end, &w);
    window_deinit(&w);
    return ok || err_set(err, ERR_CORRUPT, "histograms of one series do not go together");
}

/* ---- raw samples ---- */

static bool same_bounds(const double *a, size_t a_count, const double *b, size_t b_count)
{
    return a_count == b_count && (a_count == 0 || memcmp(a, b, a_count * sizeof *a) == 0);
}

static bool goes_on(const struct raw_sample *a, const struct raw_sample *b)
{
    if (a->h && b->h)
        return a->h->zero_threshold == b->h->zero_threshold && (a->h->hint == RESET_GAUGE) == (b->h->hint == RESET_GAUGE) &&
               histogram_schema_is_exponential(a->h->schema) == histogram_schema_is_exponential(b->h->schema) &&
               same_bounds(a->h->custom_values, a->h->custom_values_count, b->h->custom_values, b->h->custom_values_count);
    if (a->fh && b->fh)
        return a->fh->zero_threshold == b->fh->zero_threshold && (a->fh->hint == RESET_GAUGE) == (b->fh->hint == RESET_GAUGE) &&
               histogram_schema_is_exponential(a->fh->schema) == histogram_schema_is_exponential(b->fh->schema) &&
               same_bounds(a->fh->custom_values, a->fh->custom_values_count, b->fh->custom_values, b->fh->custom_values_count);
    return false;
}

bool histograms_from_raw(struct downsampler *d, const struct raw_sample *v, size_t n, struct chunk_list *out, struct err *err)
{
    bool ok = true;
    for (size_t from = 0, to; ok && from < n; from = to) {
        for (to = from + 1; to < n && goes_on(&v[to - 1], &v[to]);)
            to++;
        struct making m = begin(d);
        ok = each_window(&m, v + from, to - from, d->to_ms, put_all, err);
        ok = end(d, &m, ok, out, err);
    }
    return ok;
}

/* ---- aggregates ---- */

static bool read_part(struct downsampler *d, const struct aggr_chunk *v, size_t n, enum aggregate a, struct arena *arena, struct err *err)
{
    d->samples.n = 0;
    for (size_t i = 0; i < n; i++) {
        const struct encoded_chunk c = { .encoding = v[i].parts[a].encoding, .bytes = v[i].parts[a].bytes };
        if (c.encoding != CHUNK_NONE && !raw_decode(&c, INT64_MIN, INT64_MAX, NULL, arena, &d->samples, err))
            return false;
    }
    const struct raw_samples *s = &d->samples;
    for (size_t i = 1; i < s->n; i++)
        if (!check_order(s->v[i - 1].t, s->v[i].t, err))
            return false;
    return s->n == 0 || check_room(s->v[0].t, s->v[s->n - 1].t, s->n, d->to_ms, err);
}

/* Counts of histograms, added up by window. */
static void put_counts(struct making *m, const struct raw_samples *s, int64_t resolution_ms)
{
    int64_t end = 0;
    double count = 0;
    for (size_t i = 0; i < s->n; i++) {
        if (i == 0 || s->v[i].t > end) {
            if (i > 0)
                xor_chunk_put(m->count, end, f64_bits(count));
            count = 0;
            end = window_end(s->v[i].t, resolution_ms);
            end = end < s->v[s->n - 1].t ? end : s->v[s->n - 1].t;
        }
        count += f64_from_bits(s->v[i].v);
    }
    if (s->n)
        xor_chunk_put(m->count, end, f64_bits(count));
}

/* Chunks whose histograms can join one: those that histograms_from_raw() cut stay apart. */
static bool chunks_go_on(struct downsampler *d, const struct aggr_chunk *a, const struct aggr_chunk *b, struct arena *arena, bool *go_on,
                         struct err *err)
{
    *go_on = false;
    if (!read_part(d, a, 1, AGGR_SUM, arena, err))
        return false;
    if (d->samples.n == 0)
        return true;
    struct raw_sample last = d->samples.v[d->samples.n - 1];
    if (!read_part(d, b, 1, AGGR_SUM, arena, err))
        return false;
    *go_on = d->samples.n > 0 && goes_on(&last, &d->samples.v[0]);
    return true;
}

static bool join_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n, struct arena *arena, struct chunk_list *out,
                            struct err *err)
{
    struct making m = begin(d);
    bool ok = read_part(d, v, n, AGGR_COUNTER, arena, err) && each_window(&m, d->samples.v, d->samples.n, d->to_ms, put_counter, err) &&
              read_part(d, v, n, AGGR_SUM, arena, err) && each_window(&m, d->samples.v, d->samples.n, d->to_ms, put_sum, err) &&
              read_part(d, v, n, AGGR_COUNT, arena, err);
    if (ok)
        put_counts(&m, &d->samples, d->to_ms);
    return end(d, &m, ok, out, err);
}

bool histograms_from_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n, struct chunk_list *out, struct err *err)
{
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t from = 0, to; ok && from < n; from = to) {
        bool go_on = true;
        for (to = from + 1; ok && to < n; to++) {
            ok = chunks_go_on(d, &v[to - 1], &v[to], &arena, &go_on, err);
            if (!go_on)
                break;
        }
        ok = ok && join_aggregates(d, v + from, to - from, &arena, out, err);
        arena_reset(&arena);
    }
    arena_deinit(&arena);
    return ok;
}
