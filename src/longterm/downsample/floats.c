/* Downsamples floats into count, sum, minimum, maximum and counter aggregates. Values are added in
 * the same order as in Thanos, so that the sums are identical bit for bit. */
#include "longterm/downsample/downsample_int.h"

#include "base/mem.h"

#include <float.h>
#include <math.h>

/* Returns window_end(t). It avoids the division if t is in the window that follows the one ending
 * at `before`. */
static int64_t next_end(int64_t before, int64_t t, int64_t resolution_ms)
{
    const bool is_next =
        before >= 0 && t - before <= resolution_ms && t <= INT64_MAX - resolution_ms;
    return is_next ? before + resolution_ms : window_end(t, resolution_ms);
}

/* Aggregates d->columns, which must not be empty, into d->windows. */
static void make_windows(struct downsampler *d)
{
    struct float_windows *w = &d->windows;
    const int64_t *t = d->columns.t, resolution_ms = d->to_ms;
    const double *v = d->columns.v;
    const size_t n = d->columns.n;
    size_t made = 0;
    double counter = v[0];
    int64_t end = -1;

    if (n > w->capacity) {
        w->capacity = mem_grow(w->capacity, n);
        w->t = mem_realloc_array(w->t, w->capacity, sizeof *w->t);
        for (size_t a = 0; a < AGGREGATES; a++)
            w->v[a] = mem_realloc_array(w->v[a], w->capacity, sizeof(double));
    }

    for (size_t i = 0; i < n; made++) {
        double count = 0, sum = 0, min = DBL_MAX, max = -DBL_MAX;
        end = next_end(end, t[i], resolution_ms);
        do {
            if (i > 0)
                /* A lower value is a counter reset. */
                counter += v[i] < v[i - 1] ? v[i] : v[i] - v[i - 1];
            sum += v[i];
            count++;
            min = v[i] < min ? v[i] : min;
            max = v[i] > max ? v[i] : max;
        } while (++i < n && t[i] <= end);

        w->t[made] = end < t[n - 1] ? end : t[n - 1];
        w->v[AGGR_COUNT][made] = count;
        w->v[AGGR_SUM][made] = sum;
        w->v[AGGR_MIN][made] = min;
        w->v[AGGR_MAX][made] = max;
        w->v[AGGR_COUNTER][made] = counter;
    }
    w->n = made;
}

/* ---- building a chunk ---- */

struct chunk_builder {
    struct xor_chunk *parts;

    /* The aggregate equals the previous one, which is common for constant or sparse series. */
    bool repeats[AGGREGATES];
    int64_t mint, maxt;
};

static void write_windows(struct chunk_builder *m, enum aggregate to, const struct float_windows *w,
                          enum aggregate from)
{
    m->mint = w->t[0] < m->mint ? w->t[0] : m->mint;
    m->maxt = w->t[w->n - 1] > m->maxt ? w->t[w->n - 1] : m->maxt;
    xor_chunk_put_all(&m->parts[to], w->t, w->v[from], w->n);
}

/* Writes the counter aggregate: the first input sample, the windows, and the last raw value. */
static void write_counter(struct chunk_builder *m, const struct downsampler *d, double last_raw)
{
    xor_chunk_put(&m->parts[AGGR_COUNTER], d->columns.t[0], f64_bits(d->columns.v[0]));
    write_windows(m, AGGR_COUNTER, &d->windows, AGGR_COUNTER);
    xor_chunk_put(&m->parts[AGGR_COUNTER], d->windows.t[d->windows.n - 1], f64_bits(last_raw));
}

static struct chunk_builder builder_start(struct downsampler *d)
{
    for (size_t i = 0; i < AGGREGATES; i++)
        d->parts[i].state = (struct xor_state){ 0 };
    return (struct chunk_builder){ .parts = d->parts, .mint = INT64_MAX, .maxt = INT64_MIN };
}

static bool end(struct downsampler *d, const struct chunk_builder *m, struct chunk_list *out,
                struct err *err)
{
    struct aggr_chunk c = { 0 };
    for (size_t i = 0; i < AGGREGATES; i++)
        if (i && m->repeats[i])
            c.parts[i] = c.parts[i - 1];
        else if (m->parts[i].state.n)
            c.parts[i] = (struct aggr_part){ CHUNK_XOR, xor_chunk_view(&m->parts[i]) };
    return m->mint > m->maxt || add_chunk(d, &c, m->mint, m->maxt, out, err);
}

/* ---- raw samples ---- */

bool floats_from_raw(struct downsampler *d, const struct raw_sample *v, size_t n,
                     struct chunk_list *out, struct err *err)
{
    struct columns *c = &d->columns;
    struct chunk_builder m = builder_start(d);
    columns_reset(c);
    for (size_t i = 0; i < n; i++)
        columns_push(c, v[i].t, f64_from_bits(v[i].v));
    make_windows(d);

    for (enum aggregate a = AGGR_COUNT; a < AGGR_COUNTER; a++) {
        m.repeats[a] = a > AGGR_COUNT && memcmp(d->windows.v[a], d->windows.v[a - 1],
                                                d->windows.n * sizeof(double)) == 0;
        if (!m.repeats[a])
            write_windows(&m, a, &d->windows, a);
    }

    write_counter(&m, d, c->v[n - 1]);
    return end(d, &m, out, err);
}

/* ---- aggregates ---- */

static bool read_part(struct downsampler *d, const struct aggr_chunk *v, size_t n, enum aggregate a,
                      struct err *err)
{
    struct columns *c = &d->columns;
    int64_t maxt = INT64_MIN, mint = INT64_MAX;
    columns_reset(c);
    for (size_t i = 0; i < n; i++)
        if (!aggr_part_read(&v[i].parts[a], c, err))
            return false;

    for (size_t i = 0; i < c->n; i++) {
        /* The counter replay drops out-of-order points, so a counter needs no check. */
        if (a != AGGR_COUNTER && !check_order(maxt, c->t[i], err))
            return false;
        mint = c->t[i] < mint ? c->t[i] : mint;
        maxt = c->t[i] > maxt ? c->t[i] : maxt;
    }
    return check_room(mint, maxt, c->n, d->to_ms, err);
}

/* Returns whether aggregate `a` has the same points as the previous one, so that its windows can be
 * reused. */
static bool repeats(const struct aggr_chunk *v, size_t n, enum aggregate a)
{
    bool same = a != AGGR_COUNT && a != AGGR_COUNTER;
    for (size_t i = 0; same && i < n; i++)
        same = v[i].parts[a].encoding == v[i].parts[a - 1].encoding &&
               str_eq(v[i].parts[a].bytes, v[i].parts[a - 1].bytes);
    return same;
}

bool floats_from_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n,
                            struct chunk_list *out, struct err *err)
{
    struct columns *c = &d->columns;
    struct chunk_builder m = builder_start(d);
    struct counter_replay replay = { 0 };
    for (enum aggregate a = AGGR_COUNT; a < AGGREGATES; a++) {
        const bool is_new = !repeats(v, n, a);
        if (is_new && !read_part(d, v, n, a, err))
            return false;
        if (a == AGGR_COUNTER)
            counter_replay_columns(&replay, c, 0);
        if (c->n == 0)
            continue;

        if (is_new)
            make_windows(d);
        if (a == AGGR_COUNTER)
            write_counter(&m, d, replay.last);
        else
            /* The new count is the sum of the input counts. */
            write_windows(&m, a, &d->windows, a == AGGR_COUNT ? AGGR_SUM : a);
    }
    return end(d, &m, out, err);
}
