/* Downsamples floats into count, sum, minimum, maximum and counter aggregates. Values are added in
 * the same order as in Thanos, so that the sums are identical bit for bit. */
#include "longterm/downsample/downsample_int.h"

#include "base/mem.h"
#include "base/minmax.h"

#include <float.h>
#include <math.h>

/* Returns window_end(t). It avoids the division if t is in the window that follows the one ending
 * at `before`. */
static int64_t next_window_end(int64_t before, int64_t t, int64_t resolution_ms)
{
    const bool is_next =
        before >= 0 && t - before <= resolution_ms && t <= INT64_MAX - resolution_ms;
    return is_next ? before + resolution_ms : window_end(t, resolution_ms);
}

/* Aggregates downsampler->columns, which must not be empty, into downsampler->windows. */
static void make_windows(struct downsampler *downsampler)
{
    struct float_windows *windows = &downsampler->windows;
    const int64_t *times = downsampler->columns.t, resolution_ms = downsampler->to_ms;
    const double *values = downsampler->columns.v;
    const size_t n = downsampler->columns.n;
    size_t window = 0;
    double counter = values[0];
    int64_t end_ms = -1;

    if (n > windows->capacity) {
        windows->capacity = mem_grow(windows->capacity, n);
        windows->t = mem_realloc_array(windows->t, windows->capacity, sizeof *windows->t);
        for (size_t part = 0; part < AGGREGATES; part++)
            windows->v[part] =
                mem_realloc_array(windows->v[part], windows->capacity, sizeof(double));
    }

    for (size_t i = 0; i < n; window++) {
        double count = 0, sum = 0, min = DBL_MAX, max = -DBL_MAX;
        end_ms = next_window_end(end_ms, times[i], resolution_ms);
        do {
            if (i > 0)
                /* A lower value is a counter reset. */
                counter += values[i] < values[i - 1] ? values[i] : values[i] - values[i - 1];
            sum += values[i];
            count++;
            min = values[i] < min ? values[i] : min;
            max = values[i] > max ? values[i] : max;
            i++;
        } while (i < n && times[i] <= end_ms);

        windows->t[window] = min_i64(end_ms, times[n - 1]);
        windows->v[AGGR_COUNT][window] = count;
        windows->v[AGGR_SUM][window] = sum;
        windows->v[AGGR_MIN][window] = min;
        windows->v[AGGR_MAX][window] = max;
        windows->v[AGGR_COUNTER][window] = counter;
    }
    windows->n = window;
}

/* ---- building a chunk ---- */

struct chunk_builder {
    struct xor_chunk *parts;

    /* The aggregate equals the previous one, which is common for constant or sparse series. */
    bool repeats[AGGREGATES];
    int64_t mint, maxt;
};

/* Appends the values of aggregate `from` of the windows to part `to` of the chunk. */
static void write_windows(struct chunk_builder *builder, enum aggregate to,
                          const struct float_windows *windows, enum aggregate from)
{
    builder->mint = min_i64(windows->t[0], builder->mint);
    builder->maxt = max_i64(windows->t[windows->n - 1], builder->maxt);
    xor_chunk_put_all(&builder->parts[to], windows->t, windows->v[from], windows->n);
}

/* Writes the counter aggregate: the first input sample, the windows, and the last raw value. */
static void write_counter(struct chunk_builder *builder, const struct downsampler *downsampler,
                          double last_raw)
{
    xor_chunk_put(&builder->parts[AGGR_COUNTER], downsampler->columns.t[0],
                  f64_bits(downsampler->columns.v[0]));
    write_windows(builder, AGGR_COUNTER, &downsampler->windows, AGGR_COUNTER);
    xor_chunk_put(&builder->parts[AGGR_COUNTER], downsampler->windows.t[downsampler->windows.n - 1],
                  f64_bits(last_raw));
}

static struct chunk_builder builder_start(struct downsampler *downsampler)
{
    for (size_t i = 0; i < AGGREGATES; i++)
        downsampler->parts[i].state = (struct xor_state){ 0 };
    return (
        struct chunk_builder){ .parts = downsampler->parts, .mint = INT64_MAX, .maxt = INT64_MIN };
}

/* Appends the chunk to `out`, unless no window was written. */
static bool builder_finish(struct downsampler *downsampler, const struct chunk_builder *builder,
                           struct chunk_list *out, struct err *err)
{
    struct aggr_chunk aggregates = { 0 };
    for (size_t i = 0; i < AGGREGATES; i++)
        if (i && builder->repeats[i])
            aggregates.parts[i] = aggregates.parts[i - 1];
        else if (builder->parts[i].state.n)
            aggregates.parts[i] =
                (struct aggr_part){ CHUNK_XOR, xor_chunk_view(&builder->parts[i]) };
    if (builder->mint > builder->maxt)
        return true;
    return downsample_add_chunk(downsampler, &aggregates, builder->mint, builder->maxt, out, err);
}

/* ---- raw samples ---- */

bool downsample_raw_floats(struct downsampler *downsampler, const struct raw_sample *samples,
                           size_t n, struct chunk_list *out, struct err *err)
{
    struct columns *columns = &downsampler->columns;
    struct chunk_builder builder = builder_start(downsampler);
    columns_reset(columns);
    for (size_t i = 0; i < n; i++)
        columns_push(columns, samples[i].t, f64_from_bits(samples[i].v));
    make_windows(downsampler);

    for (enum aggregate aggregate = AGGR_COUNT; aggregate < AGGR_COUNTER; aggregate++) {
        builder.repeats[aggregate] =
            aggregate > AGGR_COUNT &&
            memcmp(downsampler->windows.v[aggregate], downsampler->windows.v[aggregate - 1],
                   downsampler->windows.n * sizeof(double)) == 0;
        if (!builder.repeats[aggregate])
            write_windows(&builder, aggregate, &downsampler->windows, aggregate);
    }

    write_counter(&builder, downsampler, columns->v[n - 1]);
    return builder_finish(downsampler, &builder, out, err);
}

/* ---- aggregates ---- */

/* Decodes one aggregate of n chunks into downsampler->columns, and checks that its windows fit
 * into a chunk. */
static bool read_part(struct downsampler *downsampler, const struct aggr_chunk *chunks, size_t n,
                      enum aggregate aggregate, struct err *err)
{
    struct columns *columns = &downsampler->columns;
    int64_t maxt = INT64_MIN, mint = INT64_MAX;
    columns_reset(columns);
    for (size_t i = 0; i < n; i++)
        if (!aggr_part_read(&chunks[i].parts[aggregate], columns, err))
            return false;

    for (size_t i = 0; i < columns->n; i++) {
        /* The counter replay drops out-of-order points, so a counter needs no check. */
        if (aggregate != AGGR_COUNTER && !check_order(maxt, columns->t[i], err))
            return false;
        mint = min_i64(columns->t[i], mint);
        maxt = max_i64(columns->t[i], maxt);
    }
    return downsample_check_room(mint, maxt, columns->n, downsampler->to_ms, err);
}

/* Returns whether aggregate `aggregate` has the same points as the previous one, so that its
 * windows can be reused. */
static bool repeats_previous(const struct aggr_chunk *chunks, size_t n, enum aggregate aggregate)
{
    bool same = aggregate != AGGR_COUNT && aggregate != AGGR_COUNTER;
    for (size_t i = 0; same && i < n; i++)
        same = chunks[i].parts[aggregate].encoding == chunks[i].parts[aggregate - 1].encoding &&
               str_eq(chunks[i].parts[aggregate].bytes, chunks[i].parts[aggregate - 1].bytes);
    return same;
}

bool downsample_aggregated_floats(struct downsampler *downsampler, const struct aggr_chunk *chunks,
                                  size_t n, struct chunk_list *out, struct err *err)
{
    struct columns *columns = &downsampler->columns;
    struct chunk_builder builder = builder_start(downsampler);
    struct counter_replay replay = { 0 };
    for (enum aggregate aggregate = AGGR_COUNT; aggregate < AGGREGATES; aggregate++) {
        const bool needs_decoding = !repeats_previous(chunks, n, aggregate);
        if (needs_decoding && !read_part(downsampler, chunks, n, aggregate, err))
            return false;
        if (aggregate == AGGR_COUNTER)
            counter_replay_columns(&replay, columns, /*from=*/0);
        if (columns->n == 0)
            continue;

        if (needs_decoding)
            make_windows(downsampler);
        if (aggregate == AGGR_COUNTER)
            write_counter(&builder, downsampler, replay.last);
        else
            /* The new count is the sum of the input counts. */
            write_windows(&builder, aggregate, &downsampler->windows,
                          aggregate == AGGR_COUNT ? AGGR_SUM : aggregate);
    }
    return builder_finish(downsampler, &builder, out, err);
}
