/* Windows of floats. The order of additions is upstream's, because sums are compared bit for bit. */
#include "downsample/downsample_int.h"

#include <float.h>
#include <math.h>

struct window {
    uint64_t samples; /* of the chunk so far */
    double count, sum, min, max;
    double counter, last; /* since the chunk began */
};

static void window_begin(struct window *w)
{
    w->count = w->sum = 0;
    w->min = DBL_MAX;
    w->max = -DBL_MAX;
}

static void window_add(struct window *w, double v)
{
    if (w->samples++ == 0)
        w->counter = v;
    else
        w->counter += v < w->last ? v : v - w->last; /* lower: it began anew */
    w->last = v;
    w->sum += v;
    w->count++;
    w->min = v < w->min ? v : w->min;
    w->max = v > w->max ? v : w->max;
}

typedef void window_done(void *arg, int64_t t, const struct window *w);

/* Shows each window; returns the time of the last. */
static int64_t each_window(const int64_t *t, const double *v, size_t n, int64_t resolution_ms, window_done *done, void *arg)
{
    struct window w = { 0 };
    int64_t end = 0;
    for (size_t i = 0; i < n; i++) {
        if (i == 0 || t[i] > end) {
            if (i > 0)
                done(arg, end, &w);
            window_begin(&w);
            end = window_end(t[i], resolution_ms);
            end = end < t[n - 1] ? end : t[n - 1];
        }
        window_add(&w, v[i]);
    }
    done(arg, end, &w);
    return end;
}

/* ---- the chunk that is being made ---- */

struct making {
    struct xor_chunk *parts;
    enum aggregate which; /* of the pass over one aggregate */
    int64_t mint, maxt;
};

static void put(struct making *m, enum aggregate a, int64_t t, double v)
{
    xor_chunk_put(&m->parts[a], t, f64_bits(v));
}

static void widen(struct making *m, int64_t t)
{
    m->mint = t < m->mint ? t : m->mint;
    m->maxt = t > m->maxt ? t : m->maxt;
}

static struct making begin(struct downsampler *d)
{
    for (size_t i = 0; i < AGGREGATES; i++)
        d->parts[i].state = (struct xor_state){ 0 };
    return (struct making){ .parts = d->parts, .mint = INT64_MAX, .maxt = INT64_MIN };
}

static bool end(struct downsampler *d, const struct making *m, struct chunk_list *out, struct err *err)
{
    struct aggr_chunk c = { 0 };
    for (size_t i = 0; i < AGGREGATES; i++)
        if (m->parts[i].state.n)
            c.parts[i] = (struct aggr_part){ CHUNK_XOR, xor_chunk_view(&m->parts[i]) };
    return m->mint > m->maxt || add_chunk(d, &c, m->mint, m->maxt, out, err);
}

/* ---- raw samples ---- */

static void put_all(void *arg, int64_t t, const struct window *w)
{
    struct making *m = arg;
    widen(m, t);
    put(m, AGGR_COUNT, t, w->count);
    put(m, AGGR_SUM, t, w->sum);
    put(m, AGGR_MIN, t, w->min);
    put(m, AGGR_MAX, t, w->max);
    put(m, AGGR_COUNTER, t, w->counter);
}

bool floats_from_raw(struct downsampler *d, const struct raw_sample *v, size_t n, struct chunk_list *out, struct err *err)
{
    struct columns *c = &d->columns;
    struct making m = begin(d);
    columns_reset(c);
    for (size_t i = 0; i < n; i++)
        columns_push(c, v[i].t, f64_from_bits(v[i].v));
    put(&m, AGGR_COUNTER, c->t[0], c->v[0]);
    int64_t last = each_window(c->t, c->v, n, d->to_ms, put_all, &m);
    put(&m, AGGR_COUNTER, last, c->v[n - 1]);
    return end(d, &m, out, err);
}

/* ---- aggregates ---- */

static void put_one(void *arg, int64_t t, const struct window *w)
{
    struct making *m = arg;
    const double values[AGGREGATES] = { w->sum, w->sum, w->min, w->max, w->counter }; /* counts are added up */
    widen(m, t);
    put(m, m->which, t, values[m->which]);
}

static bool read_part(struct downsampler *d, const struct aggr_chunk *v, size_t n, enum aggregate a, struct err *err)
{
    struct columns *c = &d->columns;
    int64_t maxt = INT64_MIN, mint = INT64_MAX;
    columns_reset(c);
    for (size_t i = 0; i < n; i++)
        if (!aggr_part_read(&v[i].parts[a], c, err))
            return false;
    for (size_t i = 0; i < c->n; i++) {
        if (a != AGGR_COUNTER && !check_order(maxt, c->t[i], err)) /* a counter's replay leaves out what goes back */
            return false;
        mint = c->t[i] < mint ? c->t[i] : mint;
        maxt = c->t[i] > maxt ? c->t[i] : maxt;
    }
    return check_room(mint, maxt, c->n, d->to_ms, err);
}

/* As one counter without resets, and what the last raw value was. */
static double replay_counter(struct columns *c)
{
    struct counter_replay r = { 0 };
    size_t n = 0;
    for (size_t i = 0; i < c->n; i++) {
        double total;
        if (counter_replay_step(&r, c->t[i], c->v[i], &total)) {
            c->t[n] = c->t[i];
            c->v[n++] = total;
        }
    }
    c->n = n;
    return r.last;
}

bool floats_from_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n, struct chunk_list *out, struct err *err)
{
    struct columns *c = &d->columns;
    struct making m = begin(d);
    for (m.which = AGGR_COUNT; m.which < AGGR_COUNTER; m.which++) {
        if (!read_part(d, v, n, m.which, err))
            return false;
        if (c->n)
            each_window(c->t, c->v, c->n, d->to_ms, put_one, &m);
    }
    if (!read_part(d, v, n, AGGR_COUNTER, err))
        return false;
    double raw = replay_counter(c);
    if (c->n) {
        put(&m, AGGR_COUNTER, c->t[0], c->v[0]);
        int64_t last = each_window(c->t, c->v, c->n, d->to_ms, put_one, &m);
        put(&m, AGGR_COUNTER, last, raw);
    }
    return end(d, &m, out, err);
}
