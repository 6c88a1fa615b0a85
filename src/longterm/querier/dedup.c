/* Reads a series with penalty deduplication, and maps PromQL functions to aggregates.
 *
 * Stores remove the replica labels, so the replica of a chunk is unknown. The chunks are instead
 * distributed over lanes in which they do not overlap: each goes to the first lane whose last chunk
 * ends before it begins. tsdb/block/penalty.c then merges the lanes. */
#include "longterm/querier/dedup.h"

#include "base/mem.h"
#include "longterm/querier/lane_int.h"
#include "tsdb/block/penalty.h"

/* A name that ends with an underscore stands for all functions with that prefix. Any other function
 * reads averages and needs one point. */
static const struct function_needs {
    const char *name;
    enum view_aggregate aggregate;
    bool two_points;
} functions[] = {
    { "count", VIEW_AGGREGATE_COUNT, false },
    { "count_", VIEW_AGGREGATE_COUNT, false },
    { "delta", VIEW_AGGREGATE_AVERAGE, true },
    { "deriv", VIEW_AGGREGATE_AVERAGE, true },
    { "double_exponential_smoothing", VIEW_AGGREGATE_AVERAGE, true },
    { "holt_winters", VIEW_AGGREGATE_AVERAGE, true },
    { "idelta", VIEW_AGGREGATE_AVERAGE, true },
    { "increase", VIEW_AGGREGATE_COUNTER, true },
    { "integral", VIEW_AGGREGATE_AVERAGE, true },
    { "irate", VIEW_AGGREGATE_COUNTER, true },
    { "max", VIEW_AGGREGATE_MAX, false },
    { "max_", VIEW_AGGREGATE_MAX, false },
    { "min", VIEW_AGGREGATE_MIN, false },
    { "min_", VIEW_AGGREGATE_MIN, false },
    { "predict_linear", VIEW_AGGREGATE_AVERAGE, true },
    { "rate", VIEW_AGGREGATE_COUNTER, true },
    { "resets", VIEW_AGGREGATE_COUNTER, false },
    { "sum_", VIEW_AGGREGATE_SUM, false },
    { "xincrease", VIEW_AGGREGATE_COUNTER, false },
    { "xrate", VIEW_AGGREGATE_COUNTER, false },
};

static struct function_needs needs_of(struct str function)
{
    for (size_t i = 0; i < ARRAY_LEN(functions); i++) {
        const struct str name = str_c(functions[i].name);
        const bool is_prefix = str_ends(name, STR("_"));
        if (is_prefix ? str_starts(function, name) : str_eq(function, name))
            return functions[i];
    }
    return (struct function_needs){ .aggregate = VIEW_AGGREGATE_AVERAGE };
}

enum view_aggregate view_aggregate_for(struct str function)
{
    return needs_of(function).aggregate;
}

bool view_compares_samples(struct str function)
{
    return needs_of(function).two_points;
}

int64_t view_resolution(int64_t max_ms, struct str function, int64_t range_ms)
{
    const int64_t limit_ms = needs_of(function).two_points ? range_ms / 2 : range_ms;
    return range_ms > 0 && limit_ms < max_ms ? limit_ms : max_ms;
}

static struct view_lane_reader reader_of(const struct view_series *series)
{
    return (struct view_lane_reader){
        .aggregate = series->aggregate,
        .remove_resets = series->aggregate == VIEW_AGGREGATE_COUNTER && !series->keeps_resets,
        .mint = series->mint,
        .maxt = series->maxt
    };
}

static bool has_overlaps(const struct view_series *series)
{
    for (size_t i = 1; i < series->chunks_count; i++)
        if (series->chunks[i].mint <= series->chunks[i - 1].maxt)
            return true;
    return false;
}

static bool read_one_lane(const struct view_series *series, int64_t mint, int64_t maxt,
                          struct columns *out, struct err *err)
{
    struct view_lane_reader reader = reader_of(series);
    const size_t first_float = out->n, first_histogram = out->hn;
    for (size_t i = 0; i < series->chunks_count; i++)
        if (!view_lane_reader_append(&reader, &series->chunks[i], out, err))
            return false;

    view_lane_trim(out, first_float, first_histogram, mint, maxt);
    return true;
}

struct lane_set {
    struct open_lane {
        struct view_lane lane;
        struct view_lane_reader reader;
        int64_t chunks_maxt;
    } *v;
    size_t count, capacity;
};

/* Decodes each chunk into the first lane that it does not overlap, and opens lanes as needed. */
static bool fill_lanes(const struct view_series *series, struct columns_account *account,
                       struct lane_set *set, struct err *err)
{
    for (const struct store_chunk *chunk = series->chunks;
         chunk < series->chunks + series->chunks_count; chunk++) {
        size_t i = 0;
        while (i < set->count && set->v[i].chunks_maxt >= chunk->mint)
            i++;
        if (i == set->count) {
            MEM_RESERVE(set->v, set->capacity, set->count + 1);
            set->v[set->count++] =
                (struct open_lane){ .lane.samples.account = account, .reader = reader_of(series) };
        }

        set->v[i].chunks_maxt = chunk->maxt;
        if (!view_lane_reader_append(&set->v[i].reader, chunk, &set->v[i].lane.samples, err))
            return false;
    }
    return true;
}

/* Appends the samples in [mint, maxt] that penalty deduplication chooses from the lanes. */
static void merge_lanes(const struct view_series *series, struct lane_set *set, int64_t mint,
                        int64_t maxt, struct columns *out)
{
    struct penalty_lane *inputs = mem_alloc_array(set->count, sizeof *inputs);
    size_t count = set->count;
    for (size_t i = 0; i < count; i++) {
        struct columns *samples = &set->v[i].lane.samples;
        view_lane_index(&set->v[i].lane);
        if (samples->n == 0)
            columns_reserve(samples, 1); /* An empty counter needs an array too. */
        inputs[i] = (struct penalty_lane){ .times = samples->t,
                                           .stride_bytes = sizeof *samples->t,
                                           .count = samples->n,
                                           .counter = series->is_counter ? samples->v : NULL };
    }

    for (const struct penalty_lane *chosen = penalty_first(inputs, count); chosen;
         chosen = penalty_next(inputs, count)) {
        const struct view_lane *lane = &set->v[chosen - inputs].lane;
        const int64_t t = lane->samples.t[chosen->at];
        if (t > maxt)
            break;

        /* Adding even zero would change the bits of a staleness marker. */
        const double value = lane->samples.v[chosen->at];
        if (t >= mint)
            view_lane_emit(lane, chosen->at, chosen->offset > 0 ? value + chosen->offset : value,
                           out);
    }
    mem_free(inputs);
}

bool view_series_read(const struct view_series *series, int64_t mint, int64_t maxt,
                      struct columns *out, struct err *err)
{
    if (!series->dedup || !has_overlaps(series))
        return read_one_lane(series, mint, maxt, out, err);

    struct lane_set set = { 0 };
    const bool ok = fill_lanes(series, out->account, &set, err);
    if (ok)
        merge_lanes(series, &set, mint, maxt, out);

    for (size_t i = 0; i < set.count; i++)
        view_lane_deinit(&set.v[i].lane);
    mem_free(set.v);
    return ok;
}
