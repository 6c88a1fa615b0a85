/* Compares rule evaluation on the TSDB with the same queries run without optimizations. Rules reuse
 * repeated subexpressions, pass hints, and use the selections and samples that the head caches
 * between evaluations. None of this may change a result.
 *
 *      rules_sim [--seeds N] [--seed S] [--jobs J]
 *
 * A seed generates a group of random rules over a few selectors. The group runs while series
 * appear, disappear, pause, change type, get late samples, are deleted and move into blocks. After
 * each rule's query, the query is repeated on a storage without optimizations. The checks are:
 *
 * - fails: Either both queries fail or neither does.
 * - same: After the evaluation, the rule's series equal the reference result bit for bit, and all
 *   its other series are stale.
 * - range: A few range queries are repeated on every turn over a moving range, as by a dashboard.
 *   With the result cache, tiny time slices and narrowed joins, they give the reference result. */
#include "base/log.h"
#include "base/mem.h"
#include "lib/memfs.h"
#include "lib/seeds.h"
#include "promql/result_cache.h"
#include "rules/rules.h"
#include "tsdb/tsdb.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>

enum { SERIES = 12, RULES = 8, SELECTORS = 3, EVALUATIONS = 80, PANELS = 3 };
#define SECOND_MS     INT64_C(1000)
#define INTERVAL_MS   (10 * SECOND_MS)
#define LOOKBACK_MS   (40 * SECOND_MS)
#define BLOCK_MS      (200 * SECOND_MS)
#define START_MS      (5000 * BLOCK_MS)
#define FEATURES      PROMQL_EXPERIMENTAL_FUNCTIONS
#define PADDING_BYTES 8192

struct scraped_series {
    struct label labels[4];
    series_ref ref;
    bool is_absent;
};
struct query_result {
    bool ok;
    struct buf text;
};
struct sim {
    struct storage reference_storage;
    struct rng rng;
    struct arena arena;
    struct tsdb *db;
    struct scraped_series series[SERIES];
    struct str selectors[SELECTORS], time_modifiers[SELECTORS];
    struct rule_spec rules[RULES];
    struct promql_expr *queries[RULES], *results[RULES];
    struct query_result expected[RULES];
    struct promql_expr *panels[PANELS];
    struct result_cache *cache;
    int64_t now;
    uint64_t selections;
    bool failed;
};

#define PICK(sim, ...)                                                                             \
    pick(sim, (const char *const[]){ __VA_ARGS__ },                                                \
         sizeof((const char *const[]){ __VA_ARGS__ }) / sizeof(char *))
static const char *pick(struct sim *sim, const char *const *choices, size_t count)
{
    return choices[rng_below(&sim->rng, count)];
}

static bool one_in(struct sim *sim, uint64_t n)
{
    return rng_below(&sim->rng, n) == 0;
}

static int64_t random_below(struct sim *sim, int64_t n)
{
    return (int64_t)rng_below(&sim->rng, (uint64_t)n);
}

static void require_success(bool ok, const struct err *err)
{
    if (ok)
        return;
    printf("FAIL: %s\n", err->text);
    exit(1);
}

/* ---- Reference storage: full time range, no hints, no cached matchers, no buffer reuse ---- */

struct reference_querier {
    struct querier base, *inner;
    struct sim *sim;
};
struct reference_set {
    struct series_set base, *inner;
};

static bool reference_next(struct series_set *set, struct series **out, struct err *err)
{
    return series_set_next(container_of(set, struct reference_set, base)->inner, out, err);
}

static bool reference_select(struct querier *base, const struct matchers *matchers,
                             const struct select_hints *hints, struct series_set **out,
                             struct err *err)
{
    static const struct series_set_ops ops = { .next = reference_next };
    struct reference_querier *querier = container_of(base, struct reference_querier, base);
    struct reference_set *set = ARENA_NEW(base->arena, struct reference_set);
    const struct matchers fresh = {
        arena_alloc_array(base->arena, matchers->n + 1, sizeof *matchers->v), matchers->n + 1
    };
    (void)hints;

    /* An additional matcher that is always true and never repeats defeats the selection cache. */
    memcpy(fresh.v, matchers->v, matchers->n * sizeof *matchers->v);
    fresh.v[matchers->n] =
        (struct matcher){ .op = MATCH_NE,
                          .name = STR("never"),
                          .value = arena_printf(base->arena, "%llu",
                                                (unsigned long long)querier->sim->selections++) };
    set->base.ops = &ops;
    *out = &set->base;
    return querier_select(querier->inner, &fresh, NULL, &set->inner, err);
}

static void reference_close(struct querier *base)
{
    querier_close(container_of(base, struct reference_querier, base)->inner);
}

static bool open_reference_querier(struct storage *storage, struct arena *arena, int64_t mint,
                                   int64_t maxt, struct querier **out, struct err *err)
{
    static const struct querier_ops ops = { .select = reference_select, .close = reference_close };
    struct reference_querier *querier = ARENA_NEW(arena, struct reference_querier);
    *querier = (struct reference_querier){
        .base = { .ops = &ops, .arena = arena, .mint = mint, .maxt = maxt },
        .sim = container_of(storage, struct sim, reference_storage)
    };
    *out = &querier->base;
    return storage_querier(tsdb_storage(querier->sim->db), arena, INT64_MIN, INT64_MAX,
                           &querier->inner, err);
}

/* Writes one line for each series, sorted and without the metric name. */
static void write_result(struct buf *out, struct promql_result *result)
{
    struct str *lines = arena_alloc_array(&result->arena, result->n + 1, sizeof *lines);
    for (size_t i = 0; i < result->n; i++) {
        const struct promql_series *series = &result->series[i];
        struct buf line = { 0 };
        for (size_t k = 0; k < series->labels.n; k++)
            if (!str_eq(series->labels.v[k].name, STR("__name__")))
                buf_printf(&line, "%.*s=%.*s ", STR_ARG(series->labels.v[k].name),
                           STR_ARG(series->labels.v[k].value));
        for (size_t k = 0; k < series->hn; k++) {
            buf_printf(&line, " %lld:", (long long)series->ht[k]);
            promql_write_histogram(&line, series->h[k]);
        }
        for (size_t k = 0; k < series->n; k++) {
            buf_printf(&line, " %lld:", (long long)series->t[k]);
            promql_write_value(&line, series->v[k]);
        }
        lines[i] = arena_str_take(&result->arena, &line);
    }
    str_sort(lines, result->n);
    for (size_t i = 0; i < result->n; i++)
        buf_printf(out, "  %.*s\n", STR_ARG(lines[i]));
}

/* Pads the query to a length at which the engine no longer looks for repeated subexpressions. */
static struct promql_expr *parse_without_sharing(struct sim *sim, struct str query)
{
    struct err err = { 0 };
    struct promql_expr *expr = promql_parse(
        arena_printf(&sim->arena, "%.*s%*s", STR_ARG(query), PADDING_BYTES, ""), FEATURES, &err);
    require_success(expr, &err);
    return expr;
}

static void run_query(const struct promql_expr *expr, const struct promql_run *run,
                      struct query_result *out)
{
    struct promql_result *result;
    struct err err = { 0 };
    buf_reset(&out->text);
    out->ok = promql_run(expr, run, &result, &err);
    if (out->ok)
        write_result(&out->text, result);
    if (out->ok && run->is_range && result->warnings.n > 0)
        buf_c(&out->text, "  with warnings\n");
    promql_result_free(result);
}

static void run_reference_query(struct sim *sim, const struct promql_expr *expr, int64_t time_ms,
                                struct query_result *out)
{
    const struct promql_run run = { .storage = &sim->reference_storage,
                                    .start_ms = time_ms,
                                    .end_ms = time_ms,
                                    .lookback_ms = LOOKBACK_MS,
                                    .features = FEATURES,
                                    .unoptimized = true };
    run_query(expr, &run, out);
}

/* ---- Rules, built from few selectors and offsets so that their reads often repeat ---- */

static void choose_selectors(struct sim *sim)
{
    for (size_t i = 0; i < SELECTORS; i++) {
        sim->selectors[i] = str_c(PICK(
            sim, "x", "x", "y", "h", "x{instance=\"0\"}", "x{instance!=\"0\"}", "{__name__=\"x\"}",
            "{__name__=~\"x|r1\",instance=\"1\"}", "r0", "r2", "r5", "ALERTS"));
        sim->time_modifiers[i] =
            str_c(PICK(sim, "", " offset 10s", " offset 25s", " offset 2m", " offset 3m",
                       " offset -10s", " @ end()", " @ 1000100", " @ 1000300 offset 1m"));
    }
}

static void write_selector(struct sim *sim, struct buf *out)
{
    buf_str(out, sim->selectors[one_in(sim, 2) ? random_below(sim, SELECTORS) : 0]);
}

static void write_time_modifier(struct sim *sim, struct buf *out)
{
    if (one_in(sim, 2))
        buf_str(out, sim->time_modifiers[random_below(sim, SELECTORS)]);
}

/* The ranges of random numbers that select each kind of expression. */
enum {
    LAST_SELECTOR = 1,
    RANGE_FUNCTION = 2,
    LEAF_CHOICES = 3,
    SUBQUERY = 3,
    LAST_FUNCTION = 5,
    JOIN = 6,
    ALL_CHOICES = 11, /* The remaining numbers select a binary operator. */
};

/* Appends a random PromQL expression with up to `depth` levels of nesting. */
static void write_expr(struct sim *sim, struct buf *out, int depth)
{
    const int64_t kind = random_below(sim, depth ? ALL_CHOICES : LEAF_CHOICES);
    if (kind <= LAST_SELECTOR) {
        write_selector(sim, out);
        buf_c(out, one_in(sim, 12) ? " smoothed" : "");
        write_time_modifier(sim, out);
    } else if (kind == RANGE_FUNCTION) {
        const bool extended = one_in(sim, 8);
        buf_c(out, extended ? "increase"
                            : PICK(sim, "rate", "sum_over_time", "count_over_time", "min_over_time",
                                   "last_over_time", "resets"));
        buf_c(out, "(");
        write_selector(sim, out);
        buf_c(out, PICK(sim, "[40s]", "[40s]", "[15s]", "[2m]"));
        buf_c(out, extended ? PICK(sim, " anchored", " smoothed") : "");
        write_time_modifier(sim, out);
        buf_c(out, ")");
    } else if (kind == SUBQUERY) {
        buf_printf(out, "%s((", PICK(sim, "sum_over_time", "max_over_time", "delta"));
        write_expr(sim, out, depth - 1);
        buf_c(out, PICK(sim, ")[30s:10s]", ")[10s:10s]", ")[1m:7s]", ")[1m:30s]"));
        write_time_modifier(sim, out);
        buf_c(out, ")");
    } else if (kind <= LAST_FUNCTION) {
        buf_printf(out, "%s(",
                   PICK(sim, "sum", "count", "max by (instance)", "avg without (job)", "timestamp",
                        "histogram_count", "-", "absent", "info"));
        write_expr(sim, out, depth - 1);
        buf_c(out, ")");
    } else if (kind == JOIN) {
        buf_c(out, "(");
        write_expr(sim, out, depth - 1);
        buf_printf(out, ") %s (%s)",
                   PICK(sim, "* on (instance) group_left (zone)", "> on (instance, job)",
                        "and on (instance)", "unless on (instance)", "+ on (job) group_left ()"),
                   PICK(sim, "topk by (instance) (1, max by (instance, zone) (target_info))",
                        "count by (instance) (y)", "target_info", "max by (instance, job) (y)"));
    } else {
        buf_c(out, "(");
        write_expr(sim, out, depth - 1);
        buf_c(out, PICK(sim, ") - (", ") + (", ") - (", ") >= (", ") or (", ") unless ("));
        write_expr(sim, out, depth - 1);
        buf_c(out, ")");
    }
}

/* Builds a group of random rules named r0, r1 and so on, of which r3 is an alerting rule. For each,
 * it also parses the reference query and a selector for the rule's output. */
static struct rule_group *make_group(struct sim *sim, int64_t query_offset_ms, bool verbose)
{
    struct err err = { 0 };
    choose_selectors(sim);
    for (size_t i = 0; i < RULES; i++) {
        struct buf out = { 0 };
        write_expr(sim, &out, /*depth=*/(int)(i + 1) % 3);
        sim->rules[i] = (struct rule_spec){ .is_alert = i == 3,
                                            .name = arena_printf(&sim->arena, "r%zu", i),
                                            .expr = arena_str_take(&sim->arena, &out) };
        sim->queries[i] = parse_without_sharing(sim, sim->rules[i].expr);
        sim->results[i] = parse_without_sharing(sim, sim->rules[i].name);
        if (verbose)
            printf("r%zu: %.*s\n", i, STR_ARG(sim->rules[i].expr));
    }
    const struct rule_group_spec spec = { .file = STR("f"),
                                          .name = STR("g"),
                                          .interval_ms = INTERVAL_MS,
                                          .query_offset_ms = query_offset_ms,
                                          .rules = sim->rules,
                                          .rules_count = RULES,
                                          .features = FEATURES };
    struct rule_group *group = rule_group_new(&spec, &err);
    require_success(group, &err);
    return group;
}

static void fail(struct sim *sim, size_t rule, const char *check)
{
    printf("FAIL %s: turn %lld, r%zu: %.*s\n", check,
           (long long)((sim->now - START_MS) / INTERVAL_MS), rule, STR_ARG(sim->rules[rule].expr));
    sim->failed = true;
}

/* Runs the reference query right after a rule's own, so that both see the same samples. */
static void on_report(void *arg, const struct rule_report *report)
{
    struct sim *sim = arg;
    struct query_result *expected = &sim->expected[report->index];
    if (report->what) { /* For example, two series differ only in their names. */
        expected->ok = false;
        return;
    }
    run_reference_query(sim, sim->queries[report->index], report->at, expected);
    if (expected->ok != !report->err)
        fail(sim, report->index, "fails");
}

/* Checks that the series written by each recording rule equal the result of its reference query. */
static void compare_rule_results(struct sim *sim, int64_t time_ms)
{
    struct query_result written = { 0 };
    for (size_t i = 0; i < RULES && !sim->failed; i++) {
        if (sim->rules[i].is_alert || !sim->expected[i].ok)
            continue;
        run_reference_query(sim, sim->results[i], time_ms, &written);
        if (str_eq(buf_view(&written.text), buf_view(&sim->expected[i].text)))
            continue;
        fail(sim, i, "same");
        printf("the rule:\n%.*sthe plain way:\n%.*s", STR_ARG(buf_view(&written.text)),
               STR_ARG(buf_view(&sim->expected[i].text)));
    }
    buf_deinit(&written.text);
}

/* ---- Range queries ---- */

/* Creates the random range queries and their result cache, which is small in one run of four. */
static void make_panels(struct sim *sim)
{
    sim->cache = result_cache_new(one_in(sim, 4) ? 40000 : 1 << 20);
    for (size_t i = 0; i < PANELS; i++) {
        struct buf text = { 0 };
        struct err err = { 0 };
        write_expr(sim, &text, /*depth=*/(int)i);
        sim->panels[i] = promql_parse(buf_view(&text), FEATURES, &err);
        require_success(sim->panels[i], &err);
        buf_deinit(&text);
    }
}

/* Runs a dashboard's range query, with and without optimizations, and compares the results. */
static void compare_panel(struct sim *sim)
{
    const struct promql_expr *expr = sim->panels[random_below(sim, PANELS)];
    const int64_t step = one_in(sim, 8) ? 7 * SECOND_MS : INTERVAL_MS;
    const int64_t end = (sim->now / step + random_below(sim, 4) - 2) * step;
    struct promql_run run = { .storage = tsdb_storage(sim->db),
                              .is_range = true,
                              .start_ms =
                                  end - step * (one_in(sim, 8) ? random_below(sim, 40) : 24),
                              .end_ms = end,
                              .step_ms = step,
                              .lookback_ms = LOOKBACK_MS,
                              .features = FEATURES,
                              .cache = one_in(sim, 4) ? NULL : sim->cache,
                              .slice_bytes = (size_t)50 << random_below(sim, 8) };
    struct query_result got = { 0 }, expected = { 0 };
    run_query(expr, &run, &got);
    run.storage = &sim->reference_storage;
    run.unoptimized = true;
    run_query(expr, &run, &expected);

    if (got.ok != expected.ok || !str_eq(buf_view(&got.text), buf_view(&expected.text))) {
        printf("FAIL range: turn %lld: %.*s\noptimized:\n%.*splain:\n%.*s",
               (long long)((sim->now - START_MS) / INTERVAL_MS), STR_ARG(promql_text(expr)),
               STR_ARG(buf_view(&got.text)), STR_ARG(buf_view(&expected.text)));
        sim->failed = true;
    }
    buf_deinit(&got.text);
    buf_deinit(&expected.text);
}

/* ---- Samples ---- */

/* Series i belongs to metric i / INSTANCES. Two series alternate between floats and histograms. */
enum { INSTANCES = 3, HISTOGRAM_METRIC = 2, INFO_METRIC = 3 };
enum { MOSTLY_FLOAT_SERIES = 5, MOSTLY_HISTOGRAM_SERIES = 6 };

static bool is_histogram_at(size_t index, int64_t time_ms)
{
    const int64_t phase = time_ms / (13 * SECOND_MS) % 7;
    if (index == MOSTLY_FLOAT_SERIES)
        return phase >= 6;
    if (index == MOSTLY_HISTOGRAM_SERIES)
        return phase >= 2;
    return index / INSTANCES == HISTOGRAM_METRIC;
}

static void make_scraped_series(struct sim *sim)
{
    static const char *const names[] = { "x", "y", "h", "target_info" };
    for (size_t i = 0; i < SERIES; i++) {
        struct scraped_series *series = &sim->series[i];
        series->labels[0] = (struct label){ STR("__name__"), str_c(names[i / INSTANCES]) };
        series->labels[1] =
            (struct label){ STR("instance"), arena_printf(&sim->arena, "%zu", i % INSTANCES) };
        series->labels[2] = (struct label){ STR("job"), STR("j") };
        series->labels[3] = (struct label){ STR("zone"), STR("z") };
        series->is_absent = one_in(sim, 3);
    }
}

/* Appends a sample whose value depends only on the series and time, because it is unspecified which
 * of two samples with one timestamp is returned. */
static void append_to_series(struct sim *sim, struct appender *appender, size_t index,
                             int64_t time_ms, bool stale)
{
    static const struct histogram_span span = { 0, 2 };
    struct scraped_series *series = &sim->series[index];
    const bool has_zone = index / INSTANCES == INFO_METRIC;
    const struct labels labels = { series->labels, has_zone ? 4 : 3 };

    /* The value behaves like a counter that resets every 170 s. */
    const double value = (double)(time_ms % (170 * SECOND_MS) / 100 * (int64_t)(index + 1));
    double buckets[] = { value, 2 * value };
    const struct float_histogram histogram = { .count = 3 * value,
                                               .sum = value,
                                               .positive = { &span, 1, buckets, 2 } };
    if (!stale && is_histogram_at(index, time_ms))
        (void)append_histogram(appender, &series->ref, &labels, time_ms, NULL, &histogram);
    else
        (void)append_sample(appender, &series->ref, &labels, time_ms, stale ? stale_nan() : value);
}

/* Appends one scrape. Late samples have odd timestamps, so they never collide with a staleness
 * marker. */
static void scrape(struct sim *sim, int64_t time_ms, bool with_late_samples)
{
    struct appender *appender;
    struct err err = { 0 };
    require_success(storage_appender(tsdb_storage(sim->db), NULL, &appender, &err), &err);
    for (size_t i = 0; i < SERIES; i++) {
        struct scraped_series *series = &sim->series[i];
        const bool changes = one_in(sim, series->is_absent ? 25 : 15);
        series->is_absent ^= changes;

        /* Half of the disappearances leave a staleness marker, and one sample in ten is missed. */
        if (series->is_absent && changes && one_in(sim, 2))
            append_to_series(sim, appender, i, time_ms, /*stale=*/true);
        else if (!series->is_absent && !one_in(sim, 10))
            append_to_series(sim, appender, i, time_ms, /*stale=*/false);
        if (with_late_samples && one_in(sim, 25))
            append_to_series(sim, appender, i, (time_ms - random_below(sim, BLOCK_MS)) | 1,
                             /*stale=*/false);
    }
    require_success(append_commit(appender, &err), &err);
}

/* Deletes random samples, but never rule output: deleting a staleness marker would make an old
 * result visible again. */
static void delete_random_samples(struct sim *sim)
{
    struct matcher matcher = { .op = MATCH_EQ,
                               .name = STR("__name__"),
                               .value = sim->series[random_below(sim, SERIES)].labels[0].value };
    const int64_t from = sim->now - random_below(sim, BLOCK_MS),
                  to = from + random_below(sim, sim->now - from + 1);
    struct err err = { 0 };
    require_success(
        storage_delete(tsdb_storage(sim->db), &(struct matchers){ &matcher, 1 }, 1, from, to, &err),
        &err);
}

/* On each turn, appends scrapes, evaluates the rules, and compares them and two range queries with
 * the reference. Some turns also delete samples or run maintenance. */
static void run_evaluations(struct sim *sim, bool verbose)
{
    const int64_t query_offset_ms = one_in(sim, 3) ? 15 * SECOND_MS : 0;
    const int64_t phase_ms = one_in(sim, 2) ? 0 : 2 * random_below(sim, 2000);
    const bool with_late_samples = one_in(sim, 2), with_deletions = one_in(sim, 4);
    const struct rule_env env = { .storage = tsdb_storage(sim->db),
                                  .query = { .lookback_ms = LOOKBACK_MS, .features = FEATURES },
                                  .arg = sim,
                                  .report = on_report };
    struct rule_group *group = make_group(sim, query_offset_ms, verbose);
    make_panels(sim);

    for (sim->now = START_MS + phase_ms;
         sim->now < START_MS + EVALUATIONS * INTERVAL_MS && !sim->failed; sim->now += INTERVAL_MS) {
        if (one_in(sim, 4))
            scrape(sim, sim->now - INTERVAL_MS / 2, with_late_samples);
        scrape(sim, sim->now - (one_in(sim, 3) ? 2 * random_below(sim, 1000) : 0),
               with_late_samples);

        rule_group_evaluate(group, &env,
                            &(struct rule_tick){ .at = sim->now * RULE_NS_PER_MS,
                                                 .now = sim->now * RULE_NS_PER_MS });
        compare_rule_results(sim, sim->now - query_offset_ms);
        compare_panel(sim);
        compare_panel(sim);

        if (with_deletions && one_in(sim, 15))
            delete_random_samples(sim);
        if (one_in(sim, 15))
            tsdb_maintain(sim->db, sim->now, NULL);
    }
    rule_group_release(group);
}

static bool simulate(uint64_t seed, bool verbose)
{
    struct sim sim = { .reference_storage = {
                           &(const struct storage_ops){ .querier = open_reference_querier } } };
    struct memfs *disk = memfs_new();
    const struct tsdb_options options = { .fs = memfs_fs(disk),
                                          .dir = STR("data"),
                                          .block_ms = BLOCK_MS,
                                          .block_max_ms = 3 * BLOCK_MS,
                                          .out_of_order_ms = BLOCK_MS,
                                          .out_of_order_chunk = 4,
                                          .seed = seed };
    struct err err = { 0 };
    rng_seed(&sim.rng, seed);
    arena_init(&sim.arena, ARENA_NO_LIMIT);
    require_success(tsdb_open(&options, START_MS, &sim.db, &err), &err);
    make_scraped_series(&sim);
    run_evaluations(&sim, verbose);

    tsdb_close(sim.db);
    memfs_free(disk);
    for (size_t i = 0; i < RULES; i++) {
        promql_expr_free(sim.queries[i]);
        promql_expr_free(sim.results[i]);
        buf_deinit(&sim.expected[i].text);
    }
    for (size_t i = 0; i < PANELS; i++)
        promql_expr_free(sim.panels[i]);
    result_cache_free(sim.cache);
    arena_deinit(&sim.arena);
    return !sim.failed;
}

/* One seed shows a difference that docs/compatibility/prometheus.md lists. Whether the first
 * histogram of a window is a reset depends on an earlier one, which only the plain query reads. */
static bool passes(uint64_t seed, bool verbose)
{
    const bool agrees = simulate(seed, verbose);
    if (seed != 0xc9c)
        return agrees;
    printf("seed=0xc9c %s: a range query lacks the warning about conflicting counter resets\n",
           agrees ? "UNEXPECTED PASS" : "expected failure");
    return !agrees;
}

int main(int argc, char **argv)
{
    if (!getenv("LOG"))
        log_set_fd(open("/dev/null", O_WRONLY));
    return seeds_main(argc, argv, "rules_sim", 200, passes);
}
