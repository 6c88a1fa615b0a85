/* Puts the resets back into the counter aggregate of a downsampled chunk.
 *
 * The aggregate is a total that continues across resets, but whatever follows the chunk has the
 * counter's own values again. PromQL would take that drop for a reset, and count the whole value as
 * an increase. The other aggregates show where the counter was reset. */
#include "longterm/querier/lane_int.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <math.h>

/* Differences below this share of a total are rounding errors. */
constexpr double ROUNDING = 1e-12;

static bool read_aggregate(const struct store_chunk *chunk, enum aggregate aggregate,
                           struct columns *out, struct err *err)
{
    return aggr_part_read(&chunk->parts[1 + aggregate], out, err);
}

/* ---- floats ---- */

/* Sets values[i] to the counter's value at point i of the totals, from the last raw value
 * backwards. Point 0 is the first raw sample, and point i ends the window with maxima[i - 1].
 *
 * A value that is no more than the increase of its window follows a reset, and does not determine
 * the value before it. That is then the maximum, unless its window may have a reset too. */
static void find_values(const double *totals, const double *maxima, size_t windows, double *values)
{
    const double margin = fabs(totals[windows]) * ROUNDING;
    values[0] = totals[0];
    values[windows] = totals[windows + 1];

    for (size_t i = windows - 1; i > 0; i--) {
        const double maximum = maxima[i - 1], increase = totals[i] - totals[i - 1];
        const double implied = values[i + 1] - (totals[i + 1] - totals[i]);
        const double earlier = i > 1 ? maxima[i - 2] : totals[0];

        if (implied > margin)
            values[i] = fabs(implied - maximum) <= margin ? fmin(maximum, values[i + 1]) : implied;
        else if (fabs(maximum - increase - earlier) <= margin)
            values[i] = maximum;
        else
            values[i] = fmin(maximum, increase);
    }
}

/* Appends the values. Before a reset, it adds the peak that gives the window its increase. */
static void write_values(const struct columns *totals, const double *values, size_t windows,
                         struct columns *out)
{
    const double margin = fabs(totals->v[windows]) * ROUNDING;
    columns_push(out, totals->t[0], values[0]);

    for (size_t i = 1; i <= windows; i++) {
        const int64_t before = out->t[out->n - 1], t = totals->t[i];
        const double increase = totals->v[i] - totals->v[i - 1];
        const double peak = values[i - 1] + increase - values[i];
        if (t <= before)
            continue;

        const uint64_t length_ms = (uint64_t)t - (uint64_t)before;
        if (peak > margin && values[i] <= increase + margin && length_ms > 2) {
            /* At a constant rate, the reset divides the time as it divides the increase. */
            const double share = increase > 0 ? fmin(fmax(values[i] / increase, 0), 1) : 0;
            const int64_t since_ms = (int64_t)(share * (double)(uint32_t)(length_ms - 3));
            columns_push(out, t - since_ms - 2, fmax(peak, values[i - 1]));
            columns_push(out, t - since_ms - 1, 0);
        }
        columns_push(out, t, values[i]);
    }
}

bool view_float_counter_read(const struct store_chunk *chunk, struct columns *out, struct err *err)
{
    struct columns totals = { 0 }, maxima = { 0 };
    bool ok = read_aggregate(chunk, AGGR_COUNTER, &totals, err);
    const bool has_reset = ok && totals.n > 2 && totals.v[totals.n - 1] != totals.v[totals.n - 2];
    if (has_reset)
        ok = read_aggregate(chunk, AGGR_MAX, &maxima, err);

    if (ok && has_reset && maxima.n == totals.n - 2) {
        double *values = mem_alloc_array(maxima.n + 1, sizeof *values);
        find_values(totals.v, maxima.v, maxima.n, values);
        write_values(&totals, values, maxima.n, out);
        mem_free(values);
    } else if (ok) {
        for (size_t i = 0; i < totals.n; i++)
            if (i == 0 || totals.t[i] > out->t[out->n - 1])
                columns_push(out, totals.t[i], totals.v[i]);
    }

    columns_deinit(&totals);
    columns_deinit(&maxima);
    return ok;
}

/* ---- histograms ---- */

/* Appends the totals. A total that exceeds the average of its window by more than the window's
 * increase has continued across a reset. The later ones then start from zero. */
static bool write_histograms(const struct columns *totals, const struct columns *sums,
                             const struct columns *counts, struct columns *out, struct err *err)
{
    struct arena *arena = columns_arena(out);
    const struct float_histogram *base = nullptr;
    struct histogram_notes notes = { 0 };
    const size_t unmatched = totals->hn - sums->hn;

    for (size_t i = 0; i < totals->hn; i++) {
        struct float_histogram *h = ARENA_NEW(arena, struct float_histogram);
        float_histogram_copy(arena, totals->h[i], h);
        if (base && !float_histogram_sub(arena, h, base, &notes))
            return err_set(err, ERR_CORRUPT, "histograms of one chunk are incompatible");
        h->hint = totals->h[i]->hint;
        columns_push_histogram(out, totals->ht[i], h);
        if (i == 0 || i < unmatched || i + 1 == totals->hn || h->hint == RESET_GAUGE)
            continue;

        const double total = totals->h[i]->count, increase = total - totals->h[i - 1]->count;
        const double average = sums->h[i - unmatched]->count / counts->v[i - unmatched];
        if (h->count - average > increase + total * ROUNDING &&
            totals->ht[i] + 1 < totals->ht[i + 1]) {
            base = totals->h[i];
            struct float_histogram *zero = ARENA_NEW(arena, struct float_histogram);
            float_histogram_copy(arena, base, zero);
            float_histogram_mul(zero, 0);
            zero->hint = RESET_YES;
            columns_push_histogram(out, totals->ht[i] + 1, zero);
        }
    }
    return true;
}

bool view_histogram_counter_read(const struct store_chunk *chunk, struct columns *out,
                                 struct err *err)
{
    struct columns totals = { .account = out->account }, sums = { .account = out->account };
    struct columns counts = { 0 };
    bool ok = read_aggregate(chunk, AGGR_SUM, &sums, err) &&
              read_aggregate(chunk, AGGR_COUNT, &counts, err);
    const struct aggr_part *counter = &chunk->parts[1 + AGGR_COUNTER];

    /* A Thanos store gateway sends only the counter. */
    if (ok && sums.hn > 0 && sums.hn == counts.n &&
        sums.hn <= chunk_samples(counter->encoding, counter->bytes))
        ok = aggr_part_read(counter, &totals, err) &&
             write_histograms(&totals, &sums, &counts, out, err);
    else if (ok)
        ok = aggr_part_read(counter, out, err);

    columns_deinit(&totals);
    columns_deinit(&sums);
    columns_deinit(&counts);
    return ok;
}
