/* Compares rule evaluation on the TSDB with the same queries run without optimizations. Rules share
 * reads, reuse repeated subexpressions, pass hints, and use the selections and samples that the
 * head caches between evaluations. None of this may change a result.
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

enum { SERIES = 12, RULES = 8, SELECTORS = 3, TURNS = 80, PANELS = 3 };
#define SECOND   INT64_C(1000)
#define INTERVAL (10 * SECOND)
#define LOOKBACK (40 * SECOND)
#define BLOCK    (200 * SECOND)
#define BEGIN    (5000 * BLOCK)
#define FEATURES PROMQL_EXPERIMENTAL_FUNCTIONS
#define PADDING  8192 /* the parts of a longer query are not compared with each other */

struct source {
    struct label labels[4];
    series_ref ref;
    bool away;
};
struct answer {
    bool ok;
    struct buf text;
};
struct sim {
    struct storage plain;
    struct rng rng;
    struct arena arena;
    struct tsdb *db;
    struct source series[SERIES];
    struct str selectors[SELECTORS], places[SELECTORS];
    struct rule_spec rules[RULES];
    struct promql_expr *queries[RULES], *results[RULES];
    struct answer expected[RULES];
    struct promql_expr *panels[PANELS];
    struct result_cache *cache;
    int64_t now;
    uint64_t selections;
    bool failed;
};

#define PICK(s, ...)                                                                               \
    pick(s, (const char *const[]){ __VA_ARGS__ },                                                  \
         sizeof((const char *const[]){ __VA_ARGS__ }) / sizeof(char *))
static const char *pick(struct sim *s, const char *const *v, size_t n)
{
    return v[rng_below(&s->rng, n)];
}

static bool one_in(struct sim *s, uint64_t n)
{
    return rng_below(&s->rng, n) == 0;
}

static int64_t below(struct sim *s, int64_t n)
{
    return (int64_t)rng_below(&s->rng, (uint64_t)n);
}

static void must(bool ok, const struct err *err)
{
    if (ok)
        return;
    printf("FAIL: %s\n", err->text);
    exit(1);
}

/* ---- Reference storage: full time range, no hints, no cached matchers, no buffer reuse ---- */

struct plain_querier {
    struct querier base, *inner;
    struct sim *sim;
};
struct plain_set {
    struct series_set base, *inner;
};

static bool plain_next(struct series_set *set, struct series **out, struct err *err)
{
    return series_set_next(container_of(set, struct plain_set, base)->inner, out, err);
}

static bool plain_select(struct querier *base, const struct matchers *ms,
                         const struct select_hints *hints, struct series_set **out, struct err *err)
{
    static const struct series_set_ops ops = { .next = plain_next };
    struct plain_querier *q = container_of(base, struct plain_querier, base);
    struct plain_set *set = ARENA_NEW(base->arena, struct plain_set);
    const struct matchers fresh = { arena_alloc_array(base->arena, ms->n + 1, sizeof *ms->v),
                                    ms->n + 1 };
    (void)hints;
    memcpy(fresh.v, ms->v, ms->n * sizeof *ms->v);
    fresh.v[ms->n] =
        (struct matcher){ .op = MATCH_NE,
                          .name = STR("never"),
                          .value = arena_printf(base->arena, "%llu",
                                                (unsigned long long)q->sim->selections++) };
    set->base.ops = &ops;
    *out = &set->base;
    return querier_select(q->inner, &fresh, NULL, &set->inner, err);
}

static void plain_close(struct querier *base)
{
    querier_close(container_of(base, struct plain_querier, base)->inner);
}

static bool plain_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                          struct querier **out, struct err *err)
{
    static const struct querier_ops ops = { .select = plain_select, .close = plain_close };
    struct plain_querier *q = ARENA_NEW(a, struct plain_querier);
    *q = (struct plain_querier){ .base = { .ops = &ops, .arena = a, .mint = mint, .maxt = maxt },
                                 .sim = container_of(st, struct sim, plain) };
    *out = &q->base;
    return storage_querier(tsdb_storage(q->sim->db), a, INT64_MIN, INT64_MAX, &q->inner, err);
}

/* Writes one line for each series, sorted and without the metric name. */
static void write_result(struct buf *out, struct promql_result *r)
{
    struct str *lines = arena_alloc_array(&r->arena, r->n + 1, sizeof *lines);
    for (size_t i = 0; i < r->n; i++) {
        const struct promql_series *x = &r->series[i];
        struct buf line = { 0 };
        for (size_t k = 0; k < x->labels.n; k++)
            if (!str_eq(x->labels.v[k].name, STR("__name__")))
                buf_printf(&line, "%.*s=%.*s ", STR_ARG(x->labels.v[k].name),
                           STR_ARG(x->labels.v[k].value));
        for (size_t k = 0; k < x->hn; k++) {
            buf_printf(&line, " %lld:", (long long)x->ht[k]);
            promql_write_histogram(&line, x->h[k]);
        }
        for (size_t k = 0; k < x->n; k++) {
            buf_printf(&line, " %lld:", (long long)x->t[k]);
            promql_write_value(&line, x->v[k]);
        }
        lines[i] = arena_str_take(&r->arena, &line);
    }
    str_sort(lines, r->n);
    for (size_t i = 0; i < r->n; i++)
        buf_printf(out, "  %.*s\n", STR_ARG(lines[i]));
}

static struct promql_expr *parse_plainly(struct sim *s, struct str query)
{
    struct err err = { 0 };
    struct promql_expr *e = promql_parse(
        arena_printf(&s->arena, "%.*s%*s", STR_ARG(query), PADDING, ""), FEATURES, &err);
    must(e, &err);
    return e;
}

static void ask(const struct promql_expr *e, const struct promql_run *run, struct answer *out)
{
    struct promql_result *r;
    struct err err = { 0 };
    buf_reset(&out->text);
    out->ok = promql_run(e, run, &r, &err);
    if (out->ok)
        write_result(&out->text, r);
    for (size_t i = 0; out->ok && run->is_range && i < r->warnings.n; i++)
        buf_c(&out->text, i == 0 ? "  with warnings\n" : "");
    promql_result_free(r);
}

static void ask_plainly(struct sim *s, const struct promql_expr *e, int64_t t, struct answer *out)
{
    const struct promql_run run = { .storage = &s->plain,
                                    .start_ms = t,
                                    .end_ms = t,
                                    .lookback_ms = LOOKBACK,
                                    .features = FEATURES,
                                    .unoptimized = true };
    ask(e, &run, out);
}

/* ---- Rules, built from few selectors and offsets so that they often share reads ---- */

static void choose_selectors(struct sim *s)
{
    for (size_t i = 0; i < SELECTORS; i++) {
        s->selectors[i] = str_c(PICK(
            s, "x", "x", "y", "h", "x{instance=\"0\"}", "x{instance!=\"0\"}", "{__name__=\"x\"}",
            "{__name__=~\"x|r1\",instance=\"1\"}", "r0", "r2", "r5", "ALERTS"));
        s->places[i] =
            str_c(PICK(s, "", " offset 10s", " offset 25s", " offset 2m", " offset 3m",
                       " offset -10s", " @ end()", " @ 1000100", " @ 1000300 offset 1m"));
    }
}

static void write_selector(struct sim *s, struct buf *b)
{
    buf_str(b, s->selectors[one_in(s, 2) ? below(s, SELECTORS) : 0]);
}

static void write_place(struct sim *s, struct buf *b)
{
    if (one_in(s, 2))
        buf_str(b, s->places[below(s, SELECTORS)]);
}

static void write_expr(struct sim *s, struct buf *b, int depth)
{
    const int64_t kind = below(s, depth ? 11 : 3);
    if (kind == 0 || kind == 1) {
        write_selector(s, b);
        buf_c(b, one_in(s, 12) ? " smoothed" : "");
        write_place(s, b);
    } else if (kind == 2) {
        const bool extended = one_in(s, 8);
        buf_c(b, extended ? "increase"
                          : PICK(s, "rate", "sum_over_time", "count_over_time", "min_over_time",
                                 "last_over_time", "resets"));
        buf_c(b, "(");
        write_selector(s, b);
        buf_c(b, PICK(s, "[40s]", "[40s]", "[15s]", "[2m]"));
        buf_c(b, extended ? PICK(s, " anchored", " smoothed") : "");
        write_place(s, b);
        buf_c(b, ")");
    } else if (kind == 3) {
        buf_printf(b, "%s((", PICK(s, "sum_over_time", "max_over_time", "delta"));
        write_expr(s, b, depth - 1);
        buf_c(b, PICK(s, ")[30s:10s]", ")[10s:10s]", ")[1m:7s]", ")[1m:30s]"));
        write_place(s, b);
        buf_c(b, ")");
    } else if (kind == 4 || kind == 5) {
        buf_printf(b, "%s(",
                   PICK(s, "sum", "count", "max by (instance)", "avg without (job)", "timestamp",
                        "histogram_count", "-", "absent", "info"));
        write_expr(s, b, depth - 1);
        buf_c(b, ")");
    } else if (kind == 6) {
        buf_c(b, "(");
        write_expr(s, b, depth - 1);
        buf_printf(b, ") %s (%s)",
                   PICK(s, "* on (instance) group_left (zone)", "> on (instance, job)",
                        "and on (instance)", "unless on (instance)", "+ on (job) group_left ()"),
                   PICK(s, "topk by (instance) (1, max by (instance, zone) (target_info))",
                        "count by (instance) (y)", "target_info", "max by (instance, job) (y)"));
    } else {
        buf_c(b, "(");
        write_expr(s, b, depth - 1);
        buf_c(b, PICK(s, ") - (", ") + (", ") - (", ") >= (", ") or (", ") unless ("));
        write_expr(s, b, depth - 1);
        buf_c(b, ")");
    }
}

static struct rule_group *make_group(struct sim *s, int64_t query_offset_ms, bool verbose)
{
    struct err err = { 0 };
    choose_selectors(s);
    for (size_t i = 0; i < RULES; i++) {
        struct buf b = { 0 };
        write_expr(s, &b, (int)(i + 1) % 3);
        s->rules[i] = (struct rule_spec){ .is_alert = i == 3,
                                          .name = arena_printf(&s->arena, "r%zu", i),
                                          .expr = arena_str_take(&s->arena, &b) };
        s->queries[i] = parse_plainly(s, s->rules[i].expr);
        s->results[i] = parse_plainly(s, s->rules[i].name);
        if (verbose)
            printf("r%zu: %.*s\n", i, STR_ARG(s->rules[i].expr));
    }
    const struct rule_group_spec spec = { .file = STR("f"),
                                          .name = STR("g"),
                                          .interval_ms = INTERVAL,
                                          .query_offset_ms = query_offset_ms,
                                          .rules = s->rules,
                                          .rules_count = RULES,
                                          .features = FEATURES };
    struct rule_group *g = rule_group_new(&spec, &err);
    must(g, &err);
    return g;
}

static void fail(struct sim *s, size_t rule, const char *claim)
{
    printf("FAIL %s: turn %lld, r%zu: %.*s\n", claim, (long long)((s->now - BEGIN) / INTERVAL),
           rule, STR_ARG(s->rules[rule].expr));
    s->failed = true;
}

static void on_report(void *arg, const struct rule_report *r)
{
    struct sim *s = arg;
    struct answer *expected = &s->expected[r->index];
    if (r->what) { /* For example, two series differ only in their names. */
        expected->ok = false;
        return;
    }
    ask_plainly(s, s->queries[r->index], r->at, expected);
    if (expected->ok != !r->err)
        fail(s, r->index, "fails");
}

static void compare(struct sim *s, int64_t t)
{
    struct answer written = { 0 };
    for (size_t i = 0; i < RULES && !s->failed; i++) {
        if (s->rules[i].is_alert || !s->expected[i].ok)
            continue;
        ask_plainly(s, s->results[i], t, &written);
        if (str_eq(buf_view(&written.text), buf_view(&s->expected[i].text)))
            continue;
        fail(s, i, "same");
        printf("the rule:\n%.*sthe plain way:\n%.*s", STR_ARG(buf_view(&written.text)),
               STR_ARG(buf_view(&s->expected[i].text)));
    }
    buf_deinit(&written.text);
}

/* ---- Range queries ---- */

static void make_panels(struct sim *s)
{
    s->cache = result_cache_new(one_in(s, 4) ? 40000 : 1 << 20);
    for (size_t i = 0; i < PANELS; i++) {
        struct buf text = { 0 };
        struct err err = { 0 };
        write_expr(s, &text, (int)i);
        s->panels[i] = promql_parse(buf_view(&text), FEATURES, &err);
        must(s->panels[i], &err);
        buf_deinit(&text);
    }
}

static void compare_panel(struct sim *s)
{
    const struct promql_expr *e = s->panels[below(s, PANELS)];
    const int64_t step = one_in(s, 8) ? 7 * SECOND : INTERVAL;
    const int64_t end = (s->now / step + below(s, 4) - 2) * step;
    struct promql_run run = { .storage = tsdb_storage(s->db),
                              .is_range = true,
                              .start_ms = end - step * (one_in(s, 8) ? below(s, 40) : 24),
                              .end_ms = end,
                              .step_ms = step,
                              .lookback_ms = LOOKBACK,
                              .features = FEATURES,
                              .cache = one_in(s, 4) ? NULL : s->cache,
                              .slice_bytes = (size_t)50 << below(s, 8) };
    struct answer got = { 0 }, expected = { 0 };
    ask(e, &run, &got);
    run.storage = &s->plain;
    run.unoptimized = true;
    ask(e, &run, &expected);

    if (got.ok != expected.ok || !str_eq(buf_view(&got.text), buf_view(&expected.text))) {
        printf("FAIL range: turn %lld: %.*s\noptimized:\n%.*splain:\n%.*s",
               (long long)((s->now - BEGIN) / INTERVAL), STR_ARG(promql_text(e)),
               STR_ARG(buf_view(&got.text)), STR_ARG(buf_view(&expected.text)));
        s->failed = true;
    }
    buf_deinit(&got.text);
    buf_deinit(&expected.text);
}

/* ---- samples ---- */

static void make_sources(struct sim *s)
{
    static const char *const names[] = { "x", "y", "h", "target_info" };
    for (size_t i = 0; i < SERIES; i++) {
        struct source *x = &s->series[i];
        x->labels[0] = (struct label){ STR("__name__"), str_c(names[i / 3]) };
        x->labels[1] = (struct label){ STR("instance"), arena_printf(&s->arena, "%zu", i % 3) };
        x->labels[2] = (struct label){ STR("job"), STR("j") };
        x->labels[3] = (struct label){ STR("zone"), STR("z") };
        x->away = one_in(s, 3);
    }
}

/* Appends a sample whose value depends only on the series and time, because it is unspecified which
 * of two samples with one timestamp is returned. */
static void put(struct sim *s, struct appender *a, size_t i, int64_t t, bool stale)
{
    static const struct histogram_span span = { 0, 2 };
    struct source *x = &s->series[i];
    const struct labels ls = { x->labels, i / 3 == 3 ? 4 : 3 };
    const double v = (double)(t % (170 * SECOND) / 100 * (int64_t)(i + 1));
    double buckets[] = { v, 2 * v };
    const struct float_histogram h = { .count = 3 * v,
                                       .sum = v,
                                       .positive = { &span, 1, buckets, 2 } };
    if (!stale && (i / 3 == 2 || i == 5) && t / (13 * SECOND) % 7 >= (i == 5 ? 6 : i == 6 ? 2 : 0))
        (void)append_histogram(a, &x->ref, &ls, t, NULL, &h);
    else
        (void)append_sample(a, &x->ref, &ls, t, stale ? stale_nan() : v);
}

/* Appends one scrape. Late samples have odd timestamps, so they never collide with a staleness
 * marker. */
static void scrape(struct sim *s, int64_t t, bool with_late)
{
    struct appender *a;
    struct err err = { 0 };
    must(storage_appender(tsdb_storage(s->db), NULL, &a, &err), &err);
    for (size_t i = 0; i < SERIES; i++) {
        struct source *x = &s->series[i];
        const bool changes = one_in(s, x->away ? 25 : 15);
        x->away ^= changes;
        if (x->away ? changes && one_in(s, 2) : !one_in(s, 10))
            put(s, a, i, t, x->away);
        if (with_late && one_in(s, 25))
            put(s, a, i, (t - below(s, BLOCK)) | 1, false);
    }
    must(append_commit(a, &err), &err);
}

/* Deletes random samples, but never rule output: deleting a staleness marker would make an old
 * result visible again. */
static void delete_some(struct sim *s)
{
    struct matcher m = { .op = MATCH_EQ,
                         .name = STR("__name__"),
                         .value = s->series[below(s, SERIES)].labels[0].value };
    const int64_t from = s->now - below(s, BLOCK), to = from + below(s, s->now - from + 1);
    struct err err = { 0 };
    must(storage_delete(tsdb_storage(s->db), &(struct matchers){ &m, 1 }, 1, from, to, &err), &err);
}

static void run_turns(struct sim *s, bool verbose)
{
    const int64_t query_offset_ms = one_in(s, 3) ? 15 * SECOND : 0,
                  phase = one_in(s, 2) ? 0 : 2 * below(s, 2000);
    const bool with_late = one_in(s, 2), with_deletions = one_in(s, 4);
    const struct rule_env w = { .storage = tsdb_storage(s->db),
                                .query = { .lookback_ms = LOOKBACK, .features = FEATURES },
                                .arg = s,
                                .report = on_report };
    struct rule_group *g = make_group(s, query_offset_ms, verbose);
    make_panels(s);
    for (s->now = BEGIN + phase; s->now < BEGIN + TURNS * INTERVAL && !s->failed;
         s->now += INTERVAL) {
        if (one_in(s, 4))
            scrape(s, s->now - INTERVAL / 2, with_late);
        scrape(s, s->now - (one_in(s, 3) ? 2 * below(s, 1000) : 0), with_late);
        rule_group_evaluate(
            g, &w,
            &(struct rule_tick){ .at = s->now * RULE_NS_PER_MS, .now = s->now * RULE_NS_PER_MS });
        compare(s, s->now - query_offset_ms);
        compare_panel(s);
        compare_panel(s);
        if (with_deletions && one_in(s, 15))
            delete_some(s);
        if (one_in(s, 15))
            tsdb_maintain(s->db, s->now, NULL);
    }
    rule_group_release(g);
}

static bool simulate(uint64_t seed, bool verbose)
{
    struct sim s = { .plain = { &(const struct storage_ops){ .querier = plain_querier } } };
    struct memfs *m = memfs_new();
    const struct tsdb_options o = { .fs = memfs_fs(m),
                                    .dir = STR("data"),
                                    .block_ms = BLOCK,
                                    .block_max_ms = 3 * BLOCK,
                                    .out_of_order_ms = BLOCK,
                                    .out_of_order_chunk = 4,
                                    .seed = seed };
    struct err err = { 0 };
    rng_seed(&s.rng, seed);
    arena_init(&s.arena, ARENA_NO_LIMIT);
    must(tsdb_open(&o, BEGIN, &s.db, &err), &err);
    make_sources(&s);
    run_turns(&s, verbose);
    tsdb_close(s.db);
    memfs_free(m);
    for (size_t i = 0; i < RULES; i++) {
        promql_expr_free(s.queries[i]);
        promql_expr_free(s.results[i]);
        buf_deinit(&s.expected[i].text);
    }
    for (size_t i = 0; i < PANELS; i++)
        promql_expr_free(s.panels[i]);
    result_cache_free(s.cache);
    arena_deinit(&s.arena);
    return !s.failed;
}

int main(int argc, char **argv)
{
    if (!getenv("LOG"))
        log_set_fd(open("/dev/null", O_WRONLY));
    return seeds_main(argc, argv, "rules_sim", 200, simulate);
}
