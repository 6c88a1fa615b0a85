/* Adds points between those of downsampled data. They lie on a grid that does not depend on the
 * time range, so a series can be read in parts. */
#include "longterm/querier/fill.h"

#include "base/minmax.h"
#include "longterm/querier/dedup.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <math.h>

constexpr int64_t FIVE_MINUTES_MS = 300'000;
constexpr int64_t HOUR_MS = 3'600'000;

/* The distance of the points for an instant selector, and the least distance for any selector. */
constexpr int64_t INSTANT_SPACING_MS = 60'000;
constexpr int64_t SPACING_MS_MIN = 100;

/* PromQL's extrapolation can miss the increase of one distance, which is this share of a range. */
constexpr int64_t INTERPOLATED_POINTS_PER_RANGE = 10;

/* Two points that are interpolated are less than this far apart. */
constexpr int64_t MARGIN_MS = 2 * HOUR_MS;

/* Later points get no neighbours, so that no time overflows. Neither do those before 1970. */
constexpr int64_t TIME_MAX = INT64_MAX / 4;

/* ---- resolutions ---- */

/* Returns whether a downsampled chunk is too short to show its resolution. */
static bool is_short(const struct store_chunk *chunk)
{
    return (uint64_t)chunk->maxt - (uint64_t)chunk->mint <= FIVE_MINUTES_MS;
}

int64_t view_chunk_resolution(const struct store_chunk *chunk)
{
    if (chunk->parts[STORE_RAW].encoding != CHUNK_NONE)
        return 0;
    if (is_short(chunk) || chunk->mint % HOUR_MS != HOUR_MS - 1)
        return FIVE_MINUTES_MS;

    /* The first window ends with an hour. The resolution is an hour if none has two windows. */
    for (size_t i = 0; i < AGGREGATES; i++) {
        const struct aggr_part *part = &chunk->parts[1 + i];
        if (part->encoding == CHUNK_NONE)
            continue;
        const int64_t raw_points = i == AGGR_COUNTER ? 1 + (part->encoding == CHUNK_XOR) : 0;
        const int64_t windows = (int64_t)chunk_samples(part->encoding, part->bytes) - raw_points;
        const int64_t hours = chunk->maxt / HOUR_MS - chunk->mint / HOUR_MS + 1;
        return windows <= hours ? HOUR_MS : FIVE_MINUTES_MS;
    }
    return FIVE_MINUTES_MS;
}

int64_t view_adequate_resolution(const struct select_hints *hints)
{
    static const char *const aggregate_functions[] = {
        "rate",           "increase",          "delta",
        "deriv",          "predict_linear",    "avg_over_time",
        "min_over_time",  "max_over_time",     "sum_over_time",
        "last_over_time", "present_over_time", "absent_over_time",
    };

    /* This is an instant selector. count_values turns values into labels, so it needs exact
     * ones. */
    if (hints->range_ms == 0)
        return str_eq(hints->function, STR("count_values")) ? 0 : INT64_MAX;

    /* A range needs two points. */
    for (size_t i = 0; i < ARRAY_LEN(aggregate_functions); i++)
        if (str_eq(hints->function, str_c(aggregate_functions[i])))
            return hints->range_ms / 2;
    return 0;
}

struct str view_resolution_warning(int64_t resolution_ms)
{
#define WARNING(resolution)                                                                        \
    STR("part of this period is stored only at a resolution of " resolution                        \
        ", so the result is approximate or incomplete")
    return resolution_ms > FIVE_MINUTES_MS ? WARNING("1h") : WARNING("5m");
#undef WARNING
}

struct view_fill view_fill_for(const struct select_hints *hints, int64_t above_ms)
{
    const enum view_aggregate aggregate = view_aggregate_for(hints->function);
    struct view_fill fill = { .kind = VIEW_FILL_REPEAT,
                              .spacing_ms = hints->range_ms / 2,
                              .above_ms = above_ms };

    if (hints->range_ms == 0) {
        fill.spacing_ms = INSTANT_SPACING_MS;
        fill.lookback_ms = above_ms > FIVE_MINUTES_MS ? HOUR_MS : FIVE_MINUTES_MS;
    } else if (view_compares_samples(hints->function)) {
        fill.kind = aggregate == VIEW_AGGREGATE_COUNTER ? VIEW_FILL_COUNTER : VIEW_FILL_GAUGE;
        fill.spacing_ms = hints->range_ms / INTERPOLATED_POINTS_PER_RANGE;
    } else if (hints->function.n == 0 || aggregate == VIEW_AGGREGATE_SUM ||
               aggregate == VIEW_AGGREGATE_COUNT) {
        /* These list, add or count the points. */
        fill.kind = VIEW_FILL_NONE;
    }
    fill.spacing_ms = max_i64(fill.spacing_ms, SPACING_MS_MIN);
    return fill;
}

bool view_fill_applies(const struct view_fill *fill, int64_t resolution_ms)
{
    return fill->kind != VIEW_FILL_NONE && resolution_ms > fill->spacing_ms &&
           (resolution_ms > fill->above_ms || resolution_ms == fill->lookback_ms);
}

/* ---- times ---- */

void view_fill_widen(int64_t *mint, int64_t *maxt)
{
    *mint = max_i64(*mint, INT64_MIN + MARGIN_MS) - MARGIN_MS;
    *maxt = min_i64(*maxt, INT64_MAX - MARGIN_MS) + MARGIN_MS;
}

/* One pass over the floats or the histograms of a series. */
struct pass {
    const struct view_fill *fill;
    const struct store_chunks *chunks;
    size_t chunk;          /* The first chunk that does not end before the current point. */
    int64_t resolution_ms; /* That of the previous point. */
    int64_t mint, maxt;
    struct columns *out;
};

/* Returns the first time from t on that gets a point. */
static int64_t next_time(const struct pass *pass, int64_t t)
{
    const struct time_windows *needed = &pass->out->needed;
    if (!time_windows_overlap(needed, t, t)) {
        const int64_t into_step =
            (int64_t)(((uint64_t)t - (uint64_t)needed->start) % (uint64_t)needed->step_ms);
        t = t < needed->start ? needed->start : t + min_i64(needed->step_ms - into_step, TIME_MAX);
    }

    /* The grid has the last millisecond of each interval, as the windows have. */
    t = min_i64(t, TIME_MAX);
    return t - t % pass->fill->spacing_ms + pass->fill->spacing_ms - 1;
}

/* Returns the time of the first point to add before point i, or at least that of the point. */
static int64_t first_time(struct pass *pass, const int64_t *times, size_t i)
{
    const struct store_chunks *chunks = pass->chunks;
    const struct view_fill *fill = pass->fill;
    const int64_t t = times[i];
    while (pass->chunk < chunks->n && chunks->v[pass->chunk].maxt < t)
        pass->chunk++;
    if (pass->chunk == chunks->n || t < MARGIN_MS || t > TIME_MAX)
        return t;

    const struct store_chunk *chunk = &chunks->v[pass->chunk];
    int64_t resolution_ms = view_chunk_resolution(chunk);
    if (resolution_ms > 0 && fill->resolution_ms > 0)
        resolution_ms = fill->resolution_ms;
    else if (resolution_ms > 0 && is_short(chunk))
        resolution_ms = max_i64(pass->resolution_ms, resolution_ms);
    pass->resolution_ms = resolution_ms;
    if (t <= pass->mint)
        return t;
    if (!view_fill_applies(fill, resolution_ms))
        return t;

    /* The last point of a chunk is before the end of its window, so the next one is a little more
     * than the lookback away. */
    if (resolution_ms <= fill->above_ms) {
        const int64_t expiry = i > 0 ? times[i - 1] + resolution_ms : t;
        return expiry >= t - t % resolution_ms ? max_i64(expiry, pass->mint) : t;
    }

    int64_t from = i > 0 ? times[i - 1] + 1 : INT64_MIN;
    if (fill->kind == VIEW_FILL_REPEAT) {
        from = max_i64(from, t - t % resolution_ms);
    } else {
        /* A window without samples is bridged only if the range can span the gap, as PromQL would.
         * A short chunk may have hourly windows. */
        if (fill->resolution_ms == 0 && is_short(chunk))
            resolution_ms = HOUR_MS;
        const int64_t range_ms = fill->spacing_ms * INTERPOLATED_POINTS_PER_RANGE;
        if (from <= t - t % resolution_ms - resolution_ms &&
            from <= t - min_i64(range_ms, MARGIN_MS))
            return t;
    }
    return next_time(pass, max_i64(from, pass->mint));
}

/* Returns how much of the time between the points i - 1 and i has passed at t. */
static double share_at(const int64_t *times, size_t i, int64_t t)
{
    return (double)(t - times[i - 1]) / (double)(times[i] - times[i - 1]);
}

/* ---- values ---- */

static double float_at(const struct view_fill *fill, const struct columns *points, size_t i,
                       int64_t t)
{
    const double after = points->v[i];
    if (fill->kind == VIEW_FILL_REPEAT || !isfinite(after) || !isfinite(points->v[i - 1]))
        return after;

    const bool is_reset = fill->kind == VIEW_FILL_COUNTER && after < points->v[i - 1];
    const double before = is_reset ? 0 : points->v[i - 1];
    return before + (after - before) * share_at(points->t, i, t);
}

static struct float_histogram *histogram_at(const struct view_fill *fill,
                                            const struct columns *points, size_t i, int64_t t,
                                            struct arena *arena)
{
    const struct float_histogram *after = points->h[i];
    struct float_histogram *h = ARENA_NEW(arena, struct float_histogram);
    struct histogram_notes notes = { 0 };
    float_histogram_copy(arena, after, h);

    if (fill->kind != VIEW_FILL_REPEAT && !float_histogram_is_stale(points->h[i - 1])) {
        const struct float_histogram *before = points->h[i - 1];
        const bool is_reset =
            fill->kind == VIEW_FILL_COUNTER && float_histogram_is_reset(arena, after, before);
        const bool continues = !is_reset && float_histogram_sub(arena, h, before, &notes);
        float_histogram_mul(h, share_at(points->ht, i, t));
        if (continues && !float_histogram_add(arena, h, before, &notes))
            float_histogram_copy(arena, after, h);
    }
    h->hint = after->hint == RESET_GAUGE ? RESET_GAUGE : RESET_UNKNOWN;
    return h;
}

static bool fill_floats(struct pass pass, const struct columns *points, struct err *err)
{
    for (size_t i = 0; i < points->n; i++) {
        const int64_t end = points->t[i];
        for (int64_t t = first_time(&pass, points->t, i); t < end && t <= pass.maxt;
             t = next_time(&pass, t + 1))
            columns_push(pass.out, t, float_at(pass.fill, points, i, t));
        if (end > pass.maxt)
            break;
        if (end >= pass.mint)
            columns_push(pass.out, end, points->v[i]);
        if (!columns_charge(pass.out, err))
            return false;
    }
    return true;
}

static bool fill_histograms(struct pass pass, const struct columns *points, struct err *err)
{
    for (size_t i = 0; i < points->hn; i++) {
        const int64_t end = points->ht[i];
        for (int64_t t = first_time(&pass, points->ht, i); t < end && t <= pass.maxt;
             t = next_time(&pass, t + 1)) {
            columns_push_histogram(pass.out, t,
                                   histogram_at(pass.fill, points, i, t, columns_arena(pass.out)));
            if (!columns_charge(pass.out, err))
                return false;
        }
        if (end > pass.maxt)
            break;
        if (end >= pass.mint)
            columns_copy_histogram(pass.out, end, points->h[i]);
        if (!columns_charge(pass.out, err))
            return false;
    }
    return true;
}

bool view_fill_points(const struct view_fill *fill, const struct store_chunks *chunks,
                      const struct columns *points, int64_t mint, int64_t maxt, struct columns *out,
                      struct err *err)
{
    const struct pass pass = {
        .fill = fill, .chunks = chunks, .mint = mint, .maxt = maxt, .out = out
    };
    return fill_floats(pass, points, err) && fill_histograms(pass, points, err);
}
