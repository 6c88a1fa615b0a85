/* Downsamples native histograms into three aggregates: the number of samples in each window, their
 * sum, and a running total that continues across counter resets. Each aggregate is computed by its
 * own pass over its input, which is the raw samples or the same aggregate at a finer resolution.
 *
 * - H1: All histograms of a chunk have one schema, the coarsest of the batch, so that each can join
 *   the chunk.
 * - H2: Where zero threshold or custom bounds change, the batch is cut, for the same reason.
 * - H3: Intermediate histograms are freed after each window, so a long series needs the memory of
 *   one window.
 * - H4: A reset cuts the batch too. Otherwise the total would end above the first value of the next
 *   chunk, which looks like another reset. Of several resets in a window of raw samples, only the
 *   last one cuts.
 * - H5: At the start of a series and after a reset, the counter begins with the first sample. The
 *   increase within the first window would be unknown without it. */
#include "longterm/downsample/downsample_int.h"

#include "base/minmax.h"
#include "tsdb/block/chunkenc/histogram.h"

/* ---- building a chunk ---- */

struct chunk_builder {
    struct histogram_chunk sum, counter;
    struct xor_chunk *count;
    int64_t mint, maxt;
    bool keeps_first; /* H5 */
};

/* Appends a histogram. `first` is the reset flag for the chunk's header, and is used only if the
 * chunk is empty. Returns false if the histogram would need a new chunk. */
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

static struct chunk_builder builder_start(struct downsampler *downsampler)
{
    downsampler->parts[AGGR_COUNT].state = (struct xor_state){ 0 };
    return (struct chunk_builder){ .count = &downsampler->parts[AGGR_COUNT],
                                   .mint = INT64_MAX,
                                   .maxt = INT64_MIN };
}

/* Appends the chunk to `out` if `ok` is set and a window was written. Frees the builder in
 * every case. */
static bool builder_finish(struct downsampler *downsampler, struct chunk_builder *builder, bool ok,
                           struct chunk_list *out, struct err *err)
{
    struct aggr_chunk aggregates = { 0 };
    const struct histogram_chunk *parts[AGGREGATES] = {
        [AGGR_SUM] = &builder->sum, [AGGR_COUNTER] = &builder->counter
    };
    for (size_t i = 0; i < AGGREGATES; i++)
        if (parts[i] && parts[i]->n)
            aggregates.parts[i] = (struct aggr_part){ CHUNK_FLOAT_HISTOGRAM,
                                                      str_of((const char *)parts[i]->out.p,
                                                             histogram_chunk_bytes(parts[i])) };
    if (builder->count->state.n)
        aggregates.parts[AGGR_COUNT] =
            (struct aggr_part){ CHUNK_XOR, xor_chunk_view(builder->count) };

    if (ok && builder->mint <= builder->maxt)
        ok = downsample_add_chunk(downsampler, &aggregates, builder->mint, builder->maxt, out, err);
    histogram_chunk_deinit(&builder->sum);
    histogram_chunk_deinit(&builder->counter);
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
static bool windows_next(struct windows *windows, struct chunk_builder *builder)
{
    windows->from = windows->to;
    if (windows->from == windows->n)
        return false;

    int64_t end_ms = window_end(windows->v[windows->from].t, windows->resolution_ms);
    int64_t last_ms = windows->v[windows->n - 1].t;
    while (windows->to < windows->n && windows->v[windows->to].t <= end_ms)
        windows->to++;
    windows->t = min_i64(end_ms, last_ms);

    builder->mint = min_i64(windows->t, builder->mint);
    builder->maxt = max_i64(windows->t, builder->maxt);
    return true;
}

static int32_t coarsest_schema(const struct raw_sample *samples, size_t n)
{
    int32_t schema = HISTOGRAM_SCHEMA_MAX;
    for (size_t i = 0; i < n; i++) {
        int32_t s = samples[i].h ? samples[i].h->schema : samples[i].fh->schema;
        schema = min_int(s, schema);
    }
    return schema;
}

/* Returns a copy of a sample as a float histogram whose resolution is at most `schema` (H1). */
static struct float_histogram at_schema(struct arena *arena, const struct raw_sample *s,
                                        int32_t schema)
{
    struct float_histogram h;
    if (s->h)
        float_histogram_from_int(arena, s->h, &h);
    else
        float_histogram_copy(arena, s->fh, &h);

    if (h.schema > schema && histogram_schema_is_exponential(schema))
        float_histogram_reduce(arena, &h, schema);
    return h;
}

static bool fail_incompatible(struct err *err)
{
    return err_set(err, ERR_CORRUPT, "histograms of one series are incompatible");
}

/* Writes the number of raw samples in each window. An input is either a histogram, which counts as
 * one, or the count of a finer window. */
static void write_counts(struct chunk_builder *builder, struct windows windows)
{
    while (windows_next(&windows, builder)) {
        double count = 0;
        for (const struct raw_sample *s = &windows.v[windows.from]; s < &windows.v[windows.to]; s++)
            count += s->h || s->fh ? 1 : f64_from_bits(s->v);
        xor_chunk_put(builder->count, windows.t, f64_bits(count));
    }
}

static bool write_sums(struct chunk_builder *builder, struct windows windows, struct err *err)
{
    int32_t schema = coarsest_schema(windows.v, windows.n);
    struct histogram_notes notes = { 0 };
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);

    while (ok && windows_next(&windows, builder)) {
        struct float_histogram sum = at_schema(&arena, &windows.v[windows.from], schema);
        for (size_t i = windows.from + 1; ok && i < windows.to; i++) {
            const struct float_histogram h = at_schema(&arena, &windows.v[i], schema);
            ok = float_histogram_add(&arena, &sum, &h, &notes);
        }
        sum.hint = RESET_GAUGE; /* a smaller sum is not a reset */
        ok = ok && add_to_chunk(&builder->sum, windows.t, &sum, FLAG_GAUGE);
        arena_reset(&arena);
    }

    arena_deinit(&arena);
    return ok || fail_incompatible(err);
}

/* Adds to *total the change from sample v[from - 1] to sample v[to - 1]. A counter starts from
 * zero again after a reset. Returns false if the histograms are incompatible. */
static bool add_changes(struct arena *arena, struct float_histogram *total,
                        const struct raw_sample *v, size_t from, size_t to, int32_t schema)
{
    struct histogram_notes notes = { 0 };
    struct float_histogram before = at_schema(arena, &v[from - 1], schema);

    for (size_t i = from; i < to; i++) {
        const struct float_histogram now = at_schema(arena, &v[i], schema);
        struct float_histogram change; /* a copy, because subtraction may work in place */
        float_histogram_copy(arena, &now, &change);
        bool restarted = now.hint != RESET_GAUGE && float_histogram_is_reset(arena, &now, &before);
        if (!restarted && !float_histogram_sub(arena, &change, &before, &notes))
            return false;
        if (!float_histogram_add(arena, total, &change, &notes))
            return false;
        before = now;
    }
    return true;
}

/* Writes the counter aggregate: for each window, the first sample plus all increases up to the
 * end of the window. */
static bool write_totals(struct chunk_builder *builder, struct windows windows, struct err *err)
{
    if (windows.n == 0)
        return true;

    /* The total of one window is read while that of the next is built, so two arenas alternate. */
    struct arena arenas[2];
    arena_init(&arenas[0], ARENA_NO_LIMIT);
    arena_init(&arenas[1], ARENA_NO_LIMIT);
    int32_t schema = coarsest_schema(windows.v, windows.n);
    struct float_histogram total = at_schema(&arenas[1], &windows.v[0], schema);
    bool gauge = total.hint == RESET_GAUGE, ok = true;

    for (size_t current = 0; ok && windows_next(&windows, builder); current ^= 1) {
        if (builder->keeps_first && !gauge && windows.from == 0 && windows.v[0].t < windows.t)
            add_to_chunk(&builder->counter, windows.v[0].t, &total, FLAG_UNKNOWN);

        const struct float_histogram carried = total;
        arena_reset(&arenas[current]);
        float_histogram_copy(&arenas[current], &carried, &total);
        /* Sample 0 is the initial total, so the changes begin at sample 1. */
        ok = add_changes(&arenas[current], &total, windows.v, windows.from > 0 ? windows.from : 1,
                         windows.to, schema);

        enum reset_flag flag = total.hint == RESET_YES ? FLAG_RESET : FLAG_NOT_RESET;
        total.hint = gauge ? RESET_GAUGE : RESET_UNKNOWN;
        ok = ok && add_to_chunk(&builder->counter, windows.t, &total, gauge ? FLAG_GAUGE : flag);
    }

    arena_deinit(&arenas[0]);
    arena_deinit(&arenas[1]);
    return ok || fail_incompatible(err);
}

/* ---- raw samples ---- */

static bool bounds_equal(const double *a, size_t a_count, const double *b, size_t b_count)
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
               bounds_equal(a->h->custom_values, a->h->custom_values_count, b->h->custom_values,
                            b->h->custom_values_count);
    if (a->fh && b->fh)
        return a->fh->zero_threshold == b->fh->zero_threshold &&
               (a->fh->hint == RESET_GAUGE) == (b->fh->hint == RESET_GAUGE) &&
               histogram_schema_is_exponential(a->fh->schema) ==
                   histogram_schema_is_exponential(b->fh->schema) &&
               bounds_equal(a->fh->custom_values, a->fh->custom_values_count, b->fh->custom_values,
                            b->fh->custom_values_count);
    return false;
}

/* Returns whether a counter was reset between two samples. */
static bool is_reset(const struct raw_sample *before, const struct raw_sample *now)
{
    const enum counter_reset_hint hint = now->h ? now->h->hint : now->fh->hint;
    if (hint != RESET_UNKNOWN)
        return hint == RESET_YES;

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct float_histogram earlier = at_schema(&arena, before, HISTOGRAM_SCHEMA_MAX);
    const struct float_histogram later = at_schema(&arena, now, HISTOGRAM_SCHEMA_MAX);
    const bool result = float_histogram_is_reset(&arena, &later, &earlier);
    arena_deinit(&arena);
    return result;
}

/* Returns the end of the chunk that starts at sample `from` (H2, H4). */
static size_t find_chunk_end(const struct raw_sample *samples, size_t from, size_t n,
                             int64_t resolution_ms)
{
    size_t to = from + 1, last_reset = 0;
    for (; to < n && is_compatible(&samples[to - 1], &samples[to]); to++) {
        if (last_reset && samples[to].t > window_end(samples[last_reset].t, resolution_ms))
            break;
        if (is_reset(&samples[to - 1], &samples[to]))
            last_reset = to;
    }
    return last_reset ? last_reset : to;
}

bool downsample_raw_histograms(struct downsampler *downsampler, const struct raw_sample *samples,
                               size_t n, struct chunk_list *out, struct err *err)
{
    bool ok = true;
    for (size_t from = 0, to; ok && from < n; from = to) {
        to = find_chunk_end(samples, from, n, downsampler->to_ms);
        struct chunk_builder builder = builder_start(downsampler);
        builder.keeps_first = from > 0 ? is_reset(&samples[from - 1], &samples[from]) : out->n == 0;
        const struct windows windows = { .v = samples + from,
                                         .n = to - from,
                                         .resolution_ms = downsampler->to_ms };
        write_counts(&builder, windows);
        ok = write_sums(&builder, windows, err) && write_totals(&builder, windows, err);
        ok = builder_finish(downsampler, &builder, ok, out, err);
    }
    return ok;
}

/* ---- aggregates ---- */

/* Decodes one aggregate of n chunks into downsampler->samples, and checks that its windows fit
 * into a chunk. */
static bool read_part(struct downsampler *downsampler, const struct aggr_chunk *chunks, size_t n,
                      enum aggregate aggregate, struct arena *arena, struct err *err)
{
    downsampler->samples.n = 0;
    for (size_t i = 0; i < n; i++) {
        const struct encoded_chunk chunk = { .encoding = chunks[i].parts[aggregate].encoding,
                                             .bytes = chunks[i].parts[aggregate].bytes };
        if (chunk.encoding != CHUNK_NONE &&
            !raw_decode(&chunk, INT64_MIN, INT64_MAX, /*deleted=*/NULL, arena,
                        &downsampler->samples, err))
            return false;
    }

    const struct raw_samples *samples = &downsampler->samples;
    for (size_t i = 1; i < samples->n; i++)
        if (!check_order(samples->v[i - 1].t, samples->v[i].t, err))
            return false;
    return samples->n == 0 || downsample_check_room(samples->v[0].t, samples->v[samples->n - 1].t,
                                                    samples->n, downsampler->to_ms, err);
}

/* Returns the windows of the samples that read_part() has read. */
static struct windows part_windows(const struct downsampler *downsampler)
{
    return (struct windows){ .v = downsampler->samples.v,
                             .n = downsampler->samples.n,
                             .resolution_ms = downsampler->to_ms };
}

/* How a chunk relates to the one before it. */
enum border { BORDER_CONTINUES, BORDER_INCOMPATIBLE, BORDER_RESET };

/* Sets *last to the last point of an aggregate in a chunk, and *first to its first point in the
 * next one. A point that does not exist has no histogram. */
static bool read_border(struct downsampler *downsampler, const struct aggr_chunk pair[2],
                        enum aggregate aggregate, struct arena *arena, struct raw_sample *last,
                        struct raw_sample *first, struct err *err)
{
    const struct raw_samples *samples = &downsampler->samples;
    if (!read_part(downsampler, &pair[0], 1, aggregate, arena, err))
        return false;
    *last = samples->n > 0 ? samples->v[samples->n - 1] : (struct raw_sample){ 0 };
    if (!read_part(downsampler, &pair[1], 1, aggregate, arena, err))
        return false;
    *first = samples->n > 0 ? samples->v[0] : (struct raw_sample){ 0 };
    return true;
}

/* Chunks that downsample_raw_histograms() separated stay separate. */
static bool find_border(struct downsampler *downsampler, const struct aggr_chunk pair[2],
                        struct arena *arena, enum border *border, struct err *err)
{
    struct raw_sample last, first;
    if (!read_border(downsampler, pair, AGGR_COUNTER, arena, &last, &first, err))
        return false;
    if (is_compatible(&last, &first) && is_reset(&last, &first)) {
        *border = BORDER_RESET;
        return true;
    }

    if (!read_border(downsampler, pair, AGGR_SUM, arena, &last, &first, err))
        return false;
    *border = is_compatible(&last, &first) ? BORDER_CONTINUES : BORDER_INCOMPATIBLE;
    return true;
}

/* Appends one chunk that is computed from n compatible chunks of a finer resolution. `start` is
 * the border before them. */
static bool join_aggregates(struct downsampler *downsampler, const struct aggr_chunk *chunks,
                            size_t n, enum border start, struct arena *arena,
                            struct chunk_list *out, struct err *err)
{
    struct chunk_builder builder = builder_start(downsampler);
    builder.keeps_first = start == BORDER_RESET || out->n == 0;
    bool ok = read_part(downsampler, chunks, n, AGGR_COUNTER, arena, err) &&
              write_totals(&builder, part_windows(downsampler), err) &&
              read_part(downsampler, chunks, n, AGGR_SUM, arena, err) &&
              write_sums(&builder, part_windows(downsampler), err) &&
              read_part(downsampler, chunks, n, AGGR_COUNT, arena, err);
    if (ok)
        write_counts(&builder, part_windows(downsampler));
    return builder_finish(downsampler, &builder, ok, out, err);
}

bool downsample_aggregated_histograms(struct downsampler *downsampler,
                                      const struct aggr_chunk *chunks, size_t n,
                                      struct chunk_list *out, struct err *err)
{
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);

    enum border border = BORDER_CONTINUES;
    for (size_t from = 0, to; ok && from < n; from = to) {
        const enum border start = border;
        for (to = from + 1; ok && to < n; to++) {
            ok = find_border(downsampler, &chunks[to - 1], &arena, &border, err);
            if (border != BORDER_CONTINUES)
                break;
        }
        ok = ok && join_aggregates(downsampler, chunks + from, to - from, start, &arena, out, err);
        arena_reset(&arena);
    }

    arena_deinit(&arena);
    return ok;
}
