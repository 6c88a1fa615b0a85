/* Compares the TSDB with a simple reference model, on an in-memory file system. A run mixes random
 * in-order and out-of-order batches of floats and histograms, queries, deletions, maintenance, file
 * corruption, full disks, clean shutdowns, kills, power failures, restores from a backup, backfill,
 * tombstone cleaning and starts with a lower memory limit.
 *
 *      tsdb_model [--seeds N] [--seed S] [--ops N] [--cuts] [--trace]
 *
 * With --cuts, a seed is a short scenario that is repeated once for each modifying file operation
 * and stops at that operation. The stop alternates between a kill and a power failure. The checks
 * are:
 *
 * - kept: After a kill, every committed sample is present. After a power failure, every sample that
 *   is present was written.
 * - deleted: A deleted sample stays absent, except after a power failure.
 * - bits: Every value was appended for that series and timestamp.
 * - cut: An open querier sees what was committed when it was opened, regardless of later changes.
 * - starts: The TSDB opens after any fault, and a clean shutdown does not change its data.
 * - memory: There are no leaks or invalid accesses in a build with AddressSanitizer.
 *
 * The model is a map from series and timestamp to the acknowledged values. It knows nothing about
 * the head or blocks. If a timestamp was written twice, either value may be returned. 
 * add_to_model() lists the writes that Prometheus also acknowledges and may not store.
 *
 * The seed determines the whole run. The program prints it and, on failure, how to replay it. */
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "lib/memfs.h"
#include "tsdb/block/file.h"
#include "tsdb/tools.h"
#include "tsdb/tsdb.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    SERIES = 14,
    /* The first series get few samples and most of them late, so they often leave the head. */
    RARE_SERIES = 3,
    FIRST_HISTOGRAM_SERIES = 11,
    BATCH_MAX = 40,
    VALUES_MAX = 8,
    VIEWS_MAX = 3,
};
#define MINUTE_MS       INT64_C(60000)
#define BLOCK_MS        (20 * MINUTE_MS)
#define OUT_OF_ORDER_MS (15 * MINUTE_MS)
#define RETENTION_MS    (24 * BLOCK_MS)
#define CUT_OPS         45 /* The length of a scenario with --cuts. */

/* ---- The model ---- */

struct point {
    int64_t time_ms;
    double values[VALUES_MAX]; /* A query may return any of these. */
    size_t values_count;
    bool allows_any_value; /* There were more values than fit, so any value is allowed. */
    bool required;         /* The sample must be present. */
    bool deleted;          /* The sample was deleted and must be absent, unless it is uncertain. */
    bool uncertain;        /* The sample may be present or absent. */
    bool out_of_order;     /* The sample was out of order, so query isolation does not apply. */
};
struct model_series {
    struct point *points; /* Sorted by time. */
    size_t n, capacity;
    bool has_last;
    int64_t last; /* The newest in-order timestamp. */
};
struct view { /* An open querier and a copy of the model from when it was opened. */
    struct querier *querier;
    struct arena arena;
    struct model_series model_at_open[SERIES];
    bool open;
};
struct sim {
    uint64_t seed, op;
    struct rng rng;
    struct memfs *disk;
    struct tsdb *db;
    struct model_series series[SERIES];
    struct label labels[SERIES][3];
    series_ref refs[SERIES];
    int64_t now;
    int64_t head_start_max; /* After the last start or maintenance, the head begins no later. */
    bool allows_out_of_order;
    uint64_t memory_bytes; /* The memory budget of the next start, or 0 for none. */
    int64_t torn_until;    /* No sample that a power failure affected is newer than this. */
    struct view views[VIEWS_MAX];
    uint64_t power_cuts, kills, checks;
    uint64_t stop_at_operation; /* The file system stops at this operation; 0 means never. */
};

static bool trace;

static void fail(struct sim *sim, const char *fmt, ...) PRINTF_LIKE(2, 3);
static void fail(struct sim *sim, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    printf("FAIL at op %llu: ", (unsigned long long)sim->op);
    vprintf(fmt, ap);
    printf("\nreplay: tsdb_model --seed 0x%llx", (unsigned long long)sim->seed);
    if (sim->stop_at_operation)
        printf(" --cuts (stopping at %llu)", (unsigned long long)sim->stop_at_operation);
    printf("\n");
    va_end(ap);
    fflush(stdout);
    abort();
}

static bool disk_has_stopped(const struct sim *sim)
{
    return sim->stop_at_operation && memfs_ops(sim->disk) >= sim->stop_at_operation;
}

/* Returns the oldest time that is checked. Retention counts from the end of the newest block, which
 * late samples can move one block past the current time. */
static int64_t oldest_checked_time(const struct sim *sim)
{
    return sim->now - RETENTION_MS + 2 * BLOCK_MS;
}

static size_t first_index_from(const struct model_series *model, int64_t time_ms)
{
    size_t low = 0, high = model->n;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (model->points[mid].time_ms < time_ms)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

/* Returns the point at a time, or NULL. */
static struct point *find_point(const struct model_series *model, int64_t time_ms)
{
    const size_t at = first_index_from(model, time_ms);
    return at < model->n && model->points[at].time_ms == time_ms ? &model->points[at] : NULL;
}

static struct point *find_or_add_point(struct model_series *model, int64_t time_ms)
{
    struct point *existing = find_point(model, time_ms);
    if (existing)
        return existing;

    const size_t at = first_index_from(model, time_ms);
    MEM_RESERVE(model->points, model->capacity, model->n + 1);
    memmove(model->points + at + 1, model->points + at, (model->n - at) * sizeof *model->points);
    model->n++;
    model->points[at] = (struct point){ .time_ms = time_ms };
    return &model->points[at];
}

static void allow_value(struct point *point, double value)
{
    for (size_t i = 0; i < point->values_count; i++) {
        if (f64_bits(point->values[i]) == f64_bits(value))
            return;
    }
    if (point->values_count < VALUES_MAX)
        point->values[point->values_count++] = value;
    else
        point->allows_any_value = true;
}

static void model_copy(const struct model_series *from, struct model_series *to)
{
    *to = *from;
    to->points = mem_dup(from->points, from->n * sizeof *from->points);
    to->capacity = from->n;
}

/* ---- The TSDB ---- */

static void open_db(struct sim *sim)
{
    struct err err = { 0 };
    struct tsdb_options options = {
        .fs = memfs_fs(sim->disk),
        .dir = STR("data"),
        .block_ms = BLOCK_MS,
        .block_max_ms = BLOCK_MS * 9,
        .retention_ms = RETENTION_MS,
        .out_of_order_ms = sim->allows_out_of_order ? OUT_OF_ORDER_MS : 0,
        .out_of_order_chunk = 6,
        .wal_segment_bytes = 65536,
        .stalled_max_bytes = 1u << 20,
        .series_max_bytes = sim->memory_bytes,
        .snapshot_on_shutdown = sim->seed & 1,
        .seed = rng_u64(&sim->rng),
    };
    if (!tsdb_open(&options, sim->now, &sim->db, &err)) {
        sim->db = NULL;
        if (!disk_has_stopped(sim))
            fail(sim, "does not open: %s", err.text);
        return;
    }
    sim->head_start_max = sim->now + MINUTE_MS;
    for (size_t i = 0; i < SERIES; i++)
        sim->refs[i] = 0;
}

static void close_views(struct sim *sim)
{
    for (size_t i = 0; i < VIEWS_MAX; i++) {
        struct view *view = &sim->views[i];
        if (!view->open)
            continue;
        querier_close(view->querier);
        arena_deinit(&view->arena);
        for (size_t series_id = 0; series_id < SERIES; series_id++)
            mem_free(view->model_at_open[series_id].points);
        *view = (struct view){ 0 };
    }
}

/* ---- Comparing ---- */

/* Checks that a returned sample was written with this value and has not been deleted. */
static void compare_point(struct sim *sim, size_t series_id, const struct model_series *model,
                          int64_t time_ms, double value, bool after_power_cut)
{
    const struct point *point = find_point(model, time_ms);
    if (!point)
        fail(sim, "series %zu has a sample at %lld that was never written", series_id,
             (long long)time_ms);
    bool known = point->allows_any_value;
    for (size_t i = 0; i < point->values_count; i++)
        known |= f64_bits(point->values[i]) == f64_bits(value);
    if (!known)
        fail(sim, "series %zu at %lld is %g (%016llx), want %g", series_id, (long long)time_ms,
             value, (unsigned long long)f64_bits(value), point->values[0]);
    if (point->deleted && !point->uncertain && !after_power_cut)
        fail(sim, "series %zu has a sample at %lld that was deleted", series_id,
             (long long)time_ms);
}

/* The model represents a histogram by its count. */
static double histogram_value(const struct float_histogram *histogram)
{
    return is_stale_nan(histogram->sum) ? stale_nan() : histogram->count;
}

/* Compares the samples that were read from [mint, maxt] with the model. After a power failure,
 * samples may be missing and deleted samples may reappear. */
static void compare_series(struct sim *sim, size_t series_id, const struct model_series *model,
                           const struct columns *samples, int64_t mint, int64_t maxt,
                           bool after_power_cut)
{
    /* Merge the floats and the histograms by time, and advance through the model with them. */
    size_t next_float = 0, next_histogram = 0;
    size_t next_point =
        first_index_from(model, mint > oldest_checked_time(sim) ? mint : oldest_checked_time(sim));
    while (next_float < samples->n || next_histogram < samples->hn) {
        bool is_float =
            next_histogram == samples->hn ||
            (next_float < samples->n && samples->t[next_float] < samples->ht[next_histogram]);
        int64_t time_ms = is_float ? samples->t[next_float] : samples->ht[next_histogram];
        if (time_ms < mint || time_ms > maxt)
            fail(sim, "series %zu: %lld is out of the range asked for", series_id,
                 (long long)time_ms);
        if (is_float && next_float > 0 && samples->t[next_float - 1] >= time_ms)
            fail(sim, "series %zu: times do not ascend at %lld", series_id, (long long)time_ms);
        if (time_ms < oldest_checked_time(sim)) {
            if (is_float)
                next_float++;
            else
                next_histogram++;
            continue;
        }
        double value =
            is_float ? samples->v[next_float] : histogram_value(samples->h[next_histogram]);
        compare_point(sim, series_id, model, time_ms, value, after_power_cut);

        /* The result has skipped the model's points before this sample. */
        for (; next_point < model->n && model->points[next_point].time_ms < time_ms; next_point++) {
            if (model->points[next_point].required && !after_power_cut)
                fail(sim, "series %zu misses its sample at %lld%s", series_id,
                     (long long)model->points[next_point].time_ms,
                     model->points[next_point].out_of_order ? " (late)" : "");
        }
        if (next_point < model->n && model->points[next_point].time_ms == time_ms)
            next_point++;
        if (is_float)
            next_float++;
        else
            next_histogram++;
    }

    for (; next_point < model->n && model->points[next_point].time_ms <= maxt; next_point++) {
        if (model->points[next_point].required && !after_power_cut)
            fail(sim, "series %zu misses its sample at %lld%s (of %zu read)", series_id,
                 (long long)model->points[next_point].time_ms,
                 model->points[next_point].out_of_order ? " (late)" : "", samples->n + samples->hn);
    }
}

static size_t series_number(struct sim *sim, struct labels labels)
{
    for (size_t i = 0; i < SERIES; i++) {
        if (labels_eq(labels, (struct labels){ sim->labels[i], 3 }))
            return i;
    }
    fail(sim, "a series of unknown labels");
    return 0;
}

/* Selects all series, checks their order, and compares each with its model over the querier's time
 * range. */
static void compare_all(struct sim *sim, struct querier *querier, const struct model_series *models,
                        bool after_power_cut)
{
    struct err err = { 0 };
    struct matchers no_matchers = { 0 };
    struct series_set *set;
    struct series *series = NULL;
    struct columns samples = { 0 };
    bool seen[SERIES] = { false };
    struct labels last = { 0 };
    if (!querier_select(querier, &no_matchers, NULL, &set, &err))
        fail(sim, "select: %s", err.text);

    for (;;) {
        if (!series_set_next(set, &series, &err))
            fail(sim, "next: %s", err.text);
        if (!series)
            break;
        if (last.n && labels_cmp_prometheus(last, series->labels) >= 0)
            fail(sim, "series are not in label order");
        last = series->labels;
        size_t series_id = series_number(sim, series->labels);
        seen[series_id] = true;
        columns_reset(&samples);
        if (!series_read(series, querier->mint, querier->maxt, &samples, &err))
            fail(sim, "read of series %zu: %s", series_id, err.text);
        compare_series(sim, series_id, &models[series_id], &samples, querier->mint, querier->maxt,
                       after_power_cut);
    }

    /* The series that the query did not return must have no required samples. */
    columns_reset(&samples);
    for (size_t series_id = 0; series_id < SERIES; series_id++) {
        if (!seen[series_id])
            compare_series(sim, series_id, &models[series_id], &samples, querier->mint,
                           querier->maxt, after_power_cut);
    }
    columns_deinit(&samples);
    sim->checks++;
}

static void check_range(struct sim *sim, int64_t mint, int64_t maxt, bool after_power_cut)
{
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    arena_init(&arena, ARENA_NO_LIMIT);
    if (!storage_querier(tsdb_storage(sim->db), &arena, mint, maxt, &querier, &err))
        fail(sim, "querier: %s", err.text);
    compare_all(sim, querier, sim->series, after_power_cut);
    querier_close(querier);
    arena_deinit(&arena);
}

/* Resets the model to the TSDB's contents, which it cannot predict after a power failure. */
static void reset_model_to_tsdb(struct sim *sim)
{
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    struct matchers no_matchers = { 0 };
    struct series_set *set;
    struct series *series = NULL;
    struct columns samples = { 0 };
    for (size_t series_id = 0; series_id < SERIES; series_id++) {
        struct model_series *model = &sim->series[series_id];
        for (size_t i = 0; i < model->n; i++) {
            model->points[i].required = false;
            model->points[i].uncertain =
                true; /* Chunks and logs that are recovered later may contain it. */
        }
        model->has_last = model->n > 0;
    }
    sim->torn_until = sim->now + MINUTE_MS;

    /* Whatever the TSDB returns now is required from here on. */
    arena_init(&arena, ARENA_NO_LIMIT);
    if (!storage_querier(tsdb_storage(sim->db), &arena, INT64_MIN, INT64_MAX, &querier, &err) ||
        !querier_select(querier, &no_matchers, NULL, &set, &err))
        fail(sim, "querier: %s", err.text);
    while (series_set_next(set, &series, &err) && series) {
        size_t series_id = series_number(sim, series->labels);
        columns_reset(&samples);
        if (!series_read(series, INT64_MIN, INT64_MAX, &samples, &err))
            fail(sim, "read: %s", err.text);
        for (size_t i = 0; i < samples.n + samples.hn; i++) {
            int64_t time_ms = i < samples.n ? samples.t[i] : samples.ht[i - samples.n];
            if (time_ms >= oldest_checked_time(sim))
                find_or_add_point(&sim->series[series_id], time_ms)->required = true;
        }
    }
    columns_deinit(&samples);
    querier_close(querier);
    arena_deinit(&arena);
}

/* ---- Operations ---- */

struct model_sample {
    size_t series_id;
    int64_t time_ms;
    double value;
};

static enum append_status append_to_tsdb(struct sim *sim, struct appender *appender,
                                         const struct model_sample *sample)
{
    struct labels labels = { sim->labels[sample->series_id], 3 };
    if (sample->series_id < FIRST_HISTOGRAM_SERIES)
        return append_sample(appender, &sim->refs[sample->series_id], &labels, sample->time_ms,
                             sample->value);
    if (is_stale_nan(
            sample->value)) /* Scrapes use a float staleness marker for every type of series. */
        return append_sample(appender, &sim->refs[sample->series_id], &labels, sample->time_ms,
                             sample->value);

    /* The value becomes the count of a histogram with one bucket. */
    int64_t delta = (int64_t)sample->value;
    double count = sample->value;
    struct histogram_span span = { .offset = (int32_t)rng_below(&sim->rng, 3), .length = 1 };
    if (sample->series_id == SERIES - 1) {
        struct float_histogram histogram = { .schema = 1,
                                             .zero_threshold = 0.25,
                                             .count = sample->value,
                                             .sum = sample->value,
                                             .positive = { &span, 1, &count, 1 } };
        return append_histogram(appender, &sim->refs[sample->series_id], &labels, sample->time_ms,
                                NULL, &histogram);
    }
    struct int_histogram histogram = { .schema = 1,
                                       .zero_threshold = 0.25,
                                       .count = (uint64_t)delta,
                                       .sum = sample->value,
                                       .positive = { &span, 1, &delta, 1 } };
    return append_histogram(appender, &sim->refs[sample->series_id], &labels, sample->time_ms,
                            &histogram, NULL);
}

/* Adds sample i of an acknowledged batch to the model. */
static void add_to_model(struct sim *sim, const struct model_sample *batch, size_t i)
{
    const struct model_sample *sample = &batch[i];
    struct model_series *model = &sim->series[sample->series_id];
    struct point *point = find_or_add_point(model, sample->time_ms);
    bool repeats = false, follows_newer = false;
    for (size_t earlier = 0; earlier < i; earlier++) {
        repeats |= batch[earlier].series_id == sample->series_id &&
                   batch[earlier].time_ms == sample->time_ms;
        follows_newer |= batch[earlier].series_id == sample->series_id &&
                         batch[earlier].time_ms > sample->time_ms;
    }
    /* The first of two samples with the newest timestamp is the one that is stored. */
    if (repeats && sample->time_ms == model->last && point->required)
        return;

    /* The TSDB also treats a sample as out of order if it is too old for the head. */
    const bool is_newest = !model->has_last || sample->time_ms > model->last;
    point->out_of_order = !is_newest || sample->time_ms < sim->now + MINUTE_MS - BLOCK_MS / 2 ||
                          sample->time_ms < sim->head_start_max;
    model->last = is_newest ? sample->time_ms : model->last;
    model->has_last = true;
    allow_value(point, sample->value);

    /* A commit silently drops a sample that is out of order within its batch and outside the
     * window, that repeats a deleted one, or that precedes a chunk whose WAL records were lost. */
    const bool in_window =
        sim->allows_out_of_order && sample->time_ms >= sim->now + MINUTE_MS - OUT_OF_ORDER_MS;
    if ((follows_newer && !in_window) || point->deleted ||
        (!is_newest && sample->time_ms <= sim->torn_until))
        point->uncertain = true;
    else
        point->required = true;
}

/* Allows queries to return the sample or to omit it. */
static void mark_uncertain(struct point *point)
{
    point->required = point->deleted = false;
    point->uncertain = true;
}

static double random_value(struct sim *sim, size_t series_id)
{
    if (rng_below(&sim->rng, 40) == 0)
        return stale_nan();
    if (series_id >= FIRST_HISTOGRAM_SERIES)
        return (double)(1 + rng_below(&sim->rng, 1000));
    if (rng_below(&sim->rng, 2))
        return (double)rng_below(&sim->rng, 100);

    /* Without the highest bit of its exponent, the value is finite. */
    return f64_from_bits(rng_u64(&sim->rng) & ~(UINT64_C(1) << 62));
}

/* Advances the clock and appends random samples. One batch in 12 is rolled back. The others are
 * committed and added to the model. may_fail permits an error from the commit. */
static void append_batch(struct sim *sim, bool may_fail)
{
    struct model_sample batch[BATCH_MAX];
    struct appender *appender;
    struct err err = { 0 };
    size_t accepted = 0, tries = 1 + rng_below(&sim->rng, BATCH_MAX);
    sim->now += (int64_t)rng_below(&sim->rng, 40000) + 1;
    if (!storage_appender(tsdb_storage(sim->db), NULL, &appender, &err))
        fail(sim, "appender: %s", err.text);
    for (size_t i = 0; i < tries; i++) {
        struct model_sample sample = { .series_id = rng_below(&sim->rng, SERIES),
                                       .time_ms = sim->now };
        if (sample.series_id < RARE_SERIES && rng_below(&sim->rng, 40) != 0)
            continue;

        /* A few samples are very old, within the out-of-order window, or slightly in the future. */
        uint64_t kind = rng_below(&sim->rng, sample.series_id < RARE_SERIES ? 5 : 20);
        if (kind == 0)
            sample.time_ms -= (int64_t)rng_below(&sim->rng, 3 * BLOCK_MS);
        else if (kind < 4)
            sample.time_ms -= (int64_t)rng_below(&sim->rng, OUT_OF_ORDER_MS);
        else if (kind == 4)
            sample.time_ms += (int64_t)rng_below(&sim->rng, 30000);
        sample.value = random_value(sim, sample.series_id);
        enum append_status status = append_to_tsdb(sim, appender, &sample);
        if (status == APPEND_OK)
            batch[accepted++] = sample;
    }

    if (rng_below(&sim->rng, 12) == 0) {
        append_rollback(appender);
        return;
    }
    bool ok = append_commit(appender, &err);
    if (!ok && !may_fail && !disk_has_stopped(sim))
        fail(sim, "commit: %s", err.text);

    for (size_t i = 0; (ok || disk_has_stopped(sim)) && i < accepted; i++) {
        const struct point *point = find_point(&sim->series[batch[i].series_id], batch[i].time_ms);
        bool was_required = point && point->required;
        add_to_model(sim, batch, i);
        if (disk_has_stopped(sim) &&
            !was_required) /* The sample may have been accepted, written, or neither. */
            mark_uncertain(find_or_add_point(&sim->series[batch[i].series_id], batch[i].time_ms));
    }
}

static void op_query(struct sim *sim)
{
    int64_t mint = sim->now - (int64_t)rng_below(&sim->rng, 6 * BLOCK_MS);
    int64_t span = (int64_t)rng_below(&sim->rng, 6 * BLOCK_MS);
    check_range(sim, mint, mint + span, /*after_power_cut=*/false);
}

/* Selects one random series by its labels, and compares all its samples with the model. */
static void op_select_one(struct sim *sim)
{
    size_t series_id = rng_below(&sim->rng, SERIES);
    struct arena arena;
    struct err err = { 0 };
    struct querier *querier;
    struct series_set *set;
    struct series *series = NULL;
    struct matcher by_name_and_number[2];
    struct matchers matchers = { by_name_and_number, 2 };
    struct columns samples = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    if (!matcher_init(&by_name_and_number[0], MATCH_EQ, STR("__name__"),
                      sim->labels[series_id][0].value, &err) ||
        !matcher_init(&by_name_and_number[1], rng_below(&sim->rng, 2) ? MATCH_EQ : MATCH_RE,
                      STR("i"), sim->labels[series_id][1].value, &err) ||
        !storage_querier(tsdb_storage(sim->db), &arena, INT64_MIN, INT64_MAX, &querier, &err) ||
        !querier_select(querier, &matchers, NULL, &set, &err) ||
        !series_set_next(set, &series, &err))
        fail(sim, "select: %s", err.text);
    if (series && (series_number(sim, series->labels) != series_id ||
                   !series_read(series, INT64_MIN, INT64_MAX, &samples, &err)))
        fail(sim, "select found another series, or cannot read it: %s", err.text);
    compare_series(sim, series_id, &sim->series[series_id], &samples, INT64_MIN, INT64_MAX,
                   /*after_power_cut=*/false);
    columns_deinit(&samples);
    querier_close(querier);
    matcher_deinit(&by_name_and_number[0]);
    matcher_deinit(&by_name_and_number[1]);
    arena_deinit(&arena);
}

/* Opens a querier and copies the model, so that op_check_view() can later check its isolation. */
static void op_open_view(struct sim *sim)
{
    struct view *view = &sim->views[rng_below(&sim->rng, VIEWS_MAX)];
    struct err err = { 0 };
    if (view->open)
        return;
    int64_t mint = rng_below(&sim->rng, 2) ? INT64_MIN
                                           : sim->now - (int64_t)rng_below(&sim->rng, 4 * BLOCK_MS);
    arena_init(&view->arena, ARENA_NO_LIMIT);
    if (!storage_querier(tsdb_storage(sim->db), &view->arena, mint, INT64_MAX, &view->querier,
                         &err))
        fail(sim, "querier: %s", err.text);
    for (size_t series_id = 0; series_id < SERIES; series_id++)
        model_copy(&sim->series[series_id], &view->model_at_open[series_id]);
    view->open = true;
}

/* Checks an open querier. Isolation does not cover out-of-order samples, so later ones may be
 * visible. Timestamps that were unknown at open and lie below the newest one at that time are
 * therefore uncertain. */
static void op_check_view(struct sim *sim)
{
    struct view *view = &sim->views[rng_below(&sim->rng, VIEWS_MAX)];
    if (!view->open)
        return;
    for (size_t series_id = 0; series_id < SERIES; series_id++) {
        struct model_series *model_at_open = &view->model_at_open[series_id],
                            *current = &sim->series[series_id];
        for (size_t i = 0; i < current->n; i++) {
            struct point *point = find_point(model_at_open, current->points[i].time_ms);
            const bool is_newer =
                !model_at_open->has_last || current->points[i].time_ms > model_at_open->last;
            if (!point && is_newer && !current->points[i].uncertain &&
                !current->points[i].out_of_order)
                continue; /* A later in-order sample must not be visible. */
            if (!point)
                point = find_or_add_point(model_at_open, current->points[i].time_ms);
            for (size_t value = 0; value < current->points[i].values_count; value++)
                allow_value(point, current->points[i].values[value]);
            point->uncertain |= current->points[i].uncertain || !point->required;

            /* Isolation does not cover deletions either. */
            if (current->points[i].deleted || !current->points[i].required) {
                point->required = false;
                point->uncertain = true;
            }
        }
    }

    compare_all(sim, view->querier, view->model_at_open, /*after_power_cut=*/false);
    querier_close(view->querier);
    arena_deinit(&view->arena);
    for (size_t series_id = 0; series_id < SERIES; series_id++)
        mem_free(view->model_at_open[series_id].points);
    *view = (struct view){ 0 };
}

/* Deletes a random time range of one series. If the disk stops meanwhile, the samples may
 * remain. */
static void op_delete(struct sim *sim)
{
    struct err err = { 0 };
    struct matcher matcher;
    struct matchers matchers = { &matcher, 1 };
    size_t series_id = rng_below(&sim->rng, SERIES);
    int64_t mint = sim->now - (int64_t)rng_below(&sim->rng, 5 * BLOCK_MS);
    int64_t maxt = mint + (int64_t)rng_below(&sim->rng, BLOCK_MS);
    if (rng_below(&sim->rng, 3) == 0)
        maxt = INT64_MAX;
    if (!matcher_init(&matcher, MATCH_EQ, STR("i"), sim->labels[series_id][1].value, &err) ||
        (!storage_delete(tsdb_storage(sim->db), &matchers, 1, mint, maxt, &err) &&
         !disk_has_stopped(sim)))
        fail(sim, "delete: %s", err.text);
    matcher_deinit(&matcher);

    for (size_t i = 0; i < SERIES; i++) {
        struct model_series *model = &sim->series[i];
        if (!str_eq(sim->labels[i][1].value, sim->labels[series_id][1].value))
            continue;
        for (size_t at = first_index_from(model, mint);
             at < model->n && model->points[at].time_ms <= maxt; at++) {
            struct point *point = &model->points[at];
            point->deleted = true;
            point->required = point->uncertain = false;
            if (disk_has_stopped(sim))
                mark_uncertain(point);
        }
    }
}

static void drop_expired_points(struct sim *sim, struct model_series *model)
{
    size_t n = first_index_from(model, oldest_checked_time(sim));
    if (n == 0)
        return;
    memmove(model->points, model->points + n, (model->n - n) * sizeof *model->points);
    model->n -= n;
}

static void op_maintain(struct sim *sim)
{
    if (rng_below(&sim->rng, 3) == 0)
        memfs_write_back(sim->disk);
    tsdb_maintain(sim->db, sim->now, NULL);
    sim->head_start_max = sim->now + MINUTE_MS;
    for (size_t series_id = 0; series_id < SERIES; series_id++)
        drop_expired_points(sim, &sim->series[series_id]);
}

static void op_clean_tombstones(struct sim *sim)
{
    struct err err = { 0 };
    if (!storage_clean_tombstones(tsdb_storage(sim->db), sim->now, &err) && !disk_has_stopped(sim))
        fail(sim, "clean: %s", err.text);
}

static void op_restart(struct sim *sim)
{
    close_views(sim);
    tsdb_close(sim->db);
    open_db(sim);
    if (sim->db)
        check_range(sim, INT64_MIN, INT64_MAX, /*after_power_cut=*/false);
}

/* Kills the process. Further writes fail, and completed writes survive. */
static void op_kill(struct sim *sim)
{
    struct memfs_faults dead = { .stop_after_ops = UINT64_MAX };
    close_views(sim);
    memfs_set_faults(sim->disk, &dead);
    tsdb_close(sim->db);
    memfs_set_faults(sim->disk, NULL);
    open_db(sim);
    check_range(sim, INT64_MIN, INT64_MAX, /*after_power_cut=*/false);
    sim->kills++;
}

/* Stops at a random point during an operation and then simulates a power failure. */
static void op_power_cut(struct sim *sim)
{
    struct memfs_faults faults = { .stop_after_ops = 1 + rng_below(&sim->rng, 60) };
    close_views(sim);
    memfs_set_faults(sim->disk, &faults);
    for (int i = 0; i < 3; i++) {
        if (rng_below(&sim->rng, 2))
            append_batch(sim, /*may_fail=*/true);
        else
            op_maintain(sim);
    }

    struct memfs_faults dead = { .stop_after_ops = UINT64_MAX };
    memfs_set_faults(sim->disk, &dead);
    tsdb_close(sim->db);
    memfs_crash(sim->disk, rng_below(&sim->rng, 3) ? &sim->rng : NULL);
    open_db(sim);
    check_range(sim, INT64_MIN, INT64_MAX, /*after_power_cut=*/true);
    reset_model_to_tsdb(sim);
    sim->power_cuts++;
}

/* Fills the disk temporarily. Samples must stay readable and must be persisted once there is space.
 */
static void op_full_disk(struct sim *sim)
{
    struct memfs_faults full = { .capacity_bytes =
                                     memfs_bytes(sim->disk) + 1 + rng_below(&sim->rng, 3000) };
    memfs_set_faults(sim->disk, &full);
    for (int i = 0; i < 12; i++)
        append_batch(sim, /*may_fail=*/false);
    if (rng_below(&sim->rng, 2))
        op_maintain(sim);
    check_range(sim, INT64_MIN, INT64_MAX, /*after_power_cut=*/false);
    memfs_set_faults(sim->disk, NULL);
    op_maintain(sim);
    if (tsdb_is_stalled(sim->db))
        fail(sim, "still stalled after there was room");
    if (rng_below(&sim->rng, 2))
        op_kill(sim);
}

/* Removes or truncates a file of the head, and runs maintenance before the next fault. Chunk files
 * are only removed, because truncated chunks have no copy in memory. */
static void op_damage(struct sim *sim)
{
    static const char *const directories[] = { "data/wal", "data/wal", "data/wbl",
                                               "data/chunks_head" };
    const size_t which = (size_t)rng_below(&sim->rng, ARRAY_LEN(directories));
    struct fs *fs = memfs_fs(sim->disk);
    struct buf path = { 0 }, bytes = { 0 };
    struct err err = { 0 };
    buf_c(&path, directories[which]);
    do { /* Descend to a file or pick a whole directory. */
        struct str rest, name, picked = STR_EMPTY;
        buf_reset(&bytes);
        if (!fs->list(fs, buf_view(&path), &bytes, &err) || bytes.n == 0)
            break;
        rest = buf_view(&bytes);
        for (uint64_t seen = 1; file_names_next(&rest, &name); seen++)
            if (rng_below(&sim->rng, seen) == 0) /* Each name is equally likely. */
                picked = name;
        buf_byte(&path, '/');
        buf_str(&path, picked);
    } while (rng_below(&sim->rng, 4));

    buf_reset(&bytes);
    const bool may_truncate = strcmp(directories[which], "data/chunks_head") != 0;
    if (may_truncate && rng_below(&sim->rng, 2) && memfs_get(sim->disk, buf_view(&path), &bytes) &&
        bytes.n)
        memfs_put(sim->disk, buf_view(&path),
                  str_of(bytes.p, (size_t)rng_below(&sim->rng, bytes.n)));
    else if (fs_exists(fs, buf_view(&path)) && !fs_remove_tree(fs, buf_view(&path), &err))
        fail(sim, "damage: %s", err.text);
    if (trace)
        printf("  %.*s\n", STR_ARG(buf_view(&path)));
    buf_deinit(&path);
    buf_deinit(&bytes);
    op_maintain(sim);
    memfs_write_back(sim->disk);
    if (rng_below(&sim->rng, 2))
        op_kill(sim);
}

/* Replaces the data directory by a backup of it. */
static void op_restore(struct sim *sim)
{
    struct err err = { 0 };
    struct buf backup = { 0 };
    struct fs *fs;
    close_views(sim);
    if (!storage_temporary_snapshot(tsdb_storage(sim->db), sim->now, &fs, &backup, &err))
        fail(sim, "backup: %s", err.text);

    tsdb_close(sim->db);
    if (!fs->rename(fs, buf_view(&backup), STR("backup"), &err) ||
        !fs_remove_tree(fs, STR("data"), &err) || !fs->rename(fs, STR("backup"), STR("data"), &err))
        fail(sim, "restore: %s", err.text);
    buf_deinit(&backup);
    memfs_write_back(sim->disk);

    open_db(sim);
    check_range(sim, INT64_MIN, INT64_MAX, /*after_power_cut=*/false);
}

/* Adds a block with one sample. As Prometheus requires, it is older than the head. */
static void op_backfill(struct sim *sim)
{
    struct err err = { 0 };
    struct arena arena;
    struct storage_status head;
    arena_init(&arena, ARENA_NO_LIMIT);
    storage_status(tsdb_storage(sim->db), 0, &arena, &head);

    struct model_sample sample = { .series_id = rng_below(&sim->rng, FIRST_HISTOGRAM_SERIES),
                                   .value = 1 };
    sample.time_ms = head.mint < sim->now - 4 * BLOCK_MS ? head.mint : sim->now - 4 * BLOCK_MS;
    sample.time_ms -= 1 + (int64_t)rng_below(&sim->rng, 2 * BLOCK_MS);
    const struct labels labels = { sim->labels[sample.series_id], 3 };

    struct appender *appender;
    struct tsdb_block_info info;
    struct tsdb_builder *builder =
        tsdb_builder_new(memfs_fs(sim->disk), STR("data"), BLOCK_MS, sim->now, &sim->rng, &err);
    if (!builder || !tsdb_builder_appender(builder, &appender, &err) ||
        append_sample(appender, &(series_ref){ 0 }, &labels, sample.time_ms, sample.value) !=
            APPEND_OK ||
        !append_commit(appender, &err) || !tsdb_builder_finish(builder, &arena, &info, &err))
        fail(sim, "backfill: %s", err.text);
    arena_deinit(&arena);

    add_to_model(sim, &sample, 0);
    op_maintain(sim);
}

/* Restarts with a memory budget that the WAL usually exceeds. The next start has no limit again. */
static void op_lower_limit(struct sim *sim)
{
    sim->memory_bytes = 2000 + rng_below(&sim->rng, 20000);
    op_restart(sim);
    sim->memory_bytes = 0;
}

static void op_skip_time(struct sim *sim)
{
    sim->now += (int64_t)rng_below(&sim->rng, 4 * BLOCK_MS);
    memfs_write_back(sim->disk);
}

static void op_append(struct sim *sim)
{
    append_batch(sim, /*may_fail=*/false);
}

struct operation {
    uint64_t weight;
    const char *name;
    void (*run)(struct sim *s);
};
static const struct operation operations[] = {
    { .weight = 120, "append", op_append },         { .weight = 20, "query", op_query },
    { .weight = 10, "select", op_select_one },      { .weight = 10, "open view", op_open_view },
    { .weight = 10, "check view", op_check_view },  { .weight = 14, "maintain", op_maintain },
    { .weight = 8, "delete", op_delete },           { .weight = 2, "clean", op_clean_tombstones },
    { .weight = 2, "restart", op_restart },         { .weight = 3, "kill", op_kill },
    { .weight = 2, "power cut", op_power_cut },     { .weight = 2, "full disk", op_full_disk },
    { .weight = 1, "gap", op_skip_time },           { .weight = 3, "damage", op_damage },
    { .weight = 1, "restore", op_restore },         { .weight = 1, "backfill", op_backfill },
    { .weight = 1, "lower limit", op_lower_limit },
};
static const struct operation cut_operations[] = {
    { .weight = 60, "append", op_append },         { .weight = 12, "gap", op_skip_time },
    { .weight = 20, "maintain", op_maintain },     { .weight = 5, "delete", op_delete },
    { .weight = 3, "clean", op_clean_tombstones }, { .weight = 4, "restart", op_restart },
    { .weight = 5, "open view", op_open_view },    { .weight = 2, "lower limit", op_lower_limit },
};

static void run_random_operation(struct sim *sim, const struct operation *choices, size_t count)
{
    uint64_t total = 0, pick;
    for (size_t i = 0; i < count; i++)
        total += choices[i].weight;
    pick = rng_below(&sim->rng, total);
    sim->op++;
    for (size_t i = 0; i < count; i++) {
        if (pick < choices[i].weight) {
            if (trace)
                printf("%llu %s now=%lld\n", (unsigned long long)sim->op, choices[i].name,
                       (long long)sim->now);
            choices[i].run(sim);
            return;
        }
        pick -= choices[i].weight;
    }
}

static void start_run(struct sim *sim, uint64_t seed, uint64_t stop_at_operation)
{
    static char names[SERIES][16], numbers[SERIES][16];
    *sim = (struct sim){ .seed = seed,
                         .now = INT64_C(1700000000000),
                         .stop_at_operation = stop_at_operation };
    rng_seed(&sim->rng, seed);
    sim->disk = memfs_new();
    sim->allows_out_of_order = seed % 3 != 0;
    for (size_t series_id = 0; series_id < SERIES; series_id++) {
        snprintf(names[series_id], sizeof names[series_id], "m%zu", series_id % 4);
        snprintf(numbers[series_id], sizeof numbers[series_id], "%zu", series_id);
        sim->labels[series_id][0] = (struct label){ STR("__name__"), str_c(names[series_id]) };
        sim->labels[series_id][1] = (struct label){ STR("i"), str_c(numbers[series_id]) };
        sim->labels[series_id][2] = (struct label){ STR("job"), STR("sim") };
    }
    if (stop_at_operation)
        memfs_set_faults(sim->disk, &(struct memfs_faults){ .stop_after_ops = stop_at_operation });
    open_db(sim);
}

static void finish_run(struct sim *sim)
{
    check_range(sim, INT64_MIN, INT64_MAX, /*after_power_cut=*/false);
    close_views(sim);
    tsdb_close(sim->db);
    memfs_free(sim->disk);
    for (size_t series_id = 0; series_id < SERIES; series_id++)
        mem_free(sim->series[series_id].points);
}

static void run_seed(uint64_t seed, uint64_t ops)
{
    struct sim sim;
    start_run(&sim, seed, /*stop_at_operation=*/0);
    while (sim.op < ops)
        run_random_operation(&sim, operations, ARRAY_LEN(operations));
    finish_run(&sim);
}

/* Runs a scenario that crashes at file operation stop_at_operation and then continues. Returns the
 * number of modifying operations. */
static uint64_t run_cut(uint64_t seed, uint64_t stop_at_operation)
{
    struct sim sim;
    start_run(&sim, seed, stop_at_operation);
    while (sim.op < CUT_OPS && !disk_has_stopped(&sim))
        run_random_operation(&sim, cut_operations, ARRAY_LEN(cut_operations));
    uint64_t changes = memfs_ops(sim.disk);

    if (disk_has_stopped(&sim)) {
        bool is_power_cut = stop_at_operation % 2;
        close_views(&sim);
        if (sim.db)
            tsdb_close(sim.db);
        sim.stop_at_operation = 0;
        if (is_power_cut)
            memfs_crash(sim.disk, stop_at_operation % 3 ? &sim.rng : NULL);
        else
            memfs_set_faults(sim.disk, NULL);
        open_db(&sim);
        check_range(&sim, INT64_MIN, INT64_MAX, is_power_cut);
        if (is_power_cut)
            reset_model_to_tsdb(&sim);
        while (sim.op < CUT_OPS + 12)
            run_random_operation(&sim, cut_operations, ARRAY_LEN(cut_operations));
        op_restart(&sim);
    }
    finish_run(&sim);
    return changes;
}

/* Runs the scenario once to count its file operations, and then once with a crash at each of
 * them. */
static void run_cuts(uint64_t seed)
{
    uint64_t changes = run_cut(seed, /*stop_at_operation=*/0);
    for (uint64_t at = 1; at <= changes; at++) {
        if (trace)
            printf("stop at %llu of %llu\n", (unsigned long long)at, (unsigned long long)changes);
        run_cut(seed, at);
    }
}

static uint64_t option_value(int argc, char **argv, const char *flag, uint64_t fallback)
{
    uint64_t value = fallback;
    for (int i = 1; i + 1 < argc; i++) {
        if (strcmp(argv[i], flag) == 0 && !num_parse_u64(str_c(argv[i + 1]), 0, &value))
            value = fallback;
    }
    return value;
}

int main(int argc, char **argv)
{
    uint64_t seeds = option_value(argc, argv, "--seeds", /*fallback=*/30),
             first = option_value(argc, argv, "--seed", /*fallback=*/0);
    uint64_t ops = option_value(argc, argv, "--ops", /*fallback=*/600);
    bool cuts = false;
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
    for (int i = 1; i < argc; i++)
        trace |= strcmp(argv[i], "--trace") == 0;
    for (int i = 1; i < argc; i++)
        cuts |= strcmp(argv[i], "--cuts") == 0;
    if (null >= 0 && !trace)
        log_set_fd(null);
    if (first)
        seeds = 1;
    else
        first = 1;
    for (uint64_t seed = first; seed < first + seeds; seed++) {
        printf("seed=0x%llx\n", (unsigned long long)seed);
        fflush(stdout);
        if (cuts)
            run_cuts(seed);
        else
            run_seed(seed, ops);
    }
    printf("%llu passed, 0 failed\n", (unsigned long long)seeds);
    return 0;
}
