/* Runs the scenario files for configured jobs: their targets and the samples from their responses.
 * A target is scraped at 1000 ms, 2000 ms and so on. */
#include "lib/scenario.h"

#include "lib/config_fixture.h"
#include "lib/pb_text.h"
#include "lib/spy_store.h"
#include "scrape/append_int.h"
#include "scrape/content_type_int.h"
#include "scrape/series_int.h"

static struct {
    const struct config *config;
    struct storage *store;
    struct scrape_stats stats;
    struct metric_registry *registry;
    struct scrape_pools *pools;
    struct target *target; /* The target that started last. */
    struct scrape_cache cache;
    struct scrape_appender scrape_append;
    wall_ms now;
} w;

static void on_start(void *arg, struct target *t, struct scrape_job *job)
{
    (void)arg, (void)job;
    target_release(w.target);
    w.target = target_retain(t);
    t->cache = &w.cache;
    if (scenario_has("quiet"))
        return;
    scenario_print("start %.*s %s every %lld ms, within %lld%s%s%s", STR_ARG(t->url),
                   scenario_show(t->visible), (long long)t->interval_ms, (long long)t->timeout_ms,
                   t->native_histograms ? ", native" : "",
                   t->always_classic_histograms ? ", classic" : "",
                   t->classic_to_nhcb ? ", converted" : "");
    if (scenario_has("all"))
        scenario_print("%s", scenario_show(t->labels));
}

static void on_change(void *arg, struct target *t, struct scrape_job *job, bool keep_series)
{
    (void)arg, (void)job;
    scenario_print("change %.*s%s", STR_ARG(t->url), keep_series ? "" : ", with other series");
}

static void on_stop(void *arg, struct target *t, bool mark)
{
    (void)arg;
    scenario_print("stop %.*s%s", STR_ARG(t->url), mark ? "" : ", unmarked");
}

static void release_config(void *config)
{
    config_release(config);
}

static const struct scrape_config *job(void)
{
    return w.config->prometheus->jobs[0];
}

/* ---- targets ---- */

/* config [--accept]: loads a configuration and applies its jobs. --accept prints their Accept
 * headers. */
static void configure(void)
{
    struct scrape_job *jobs[4];
    given_config(&w.config);
    for (size_t i = 0; i < w.config->prometheus->jobs_count; i++) {
        jobs[i] = scrape_job_new(w.config->prometheus->jobs[i],
                                 discard_const(config_retain(w.config)), release_config);
        scrape_job_release(scrape_job_retain(jobs[i]));
        if (scenario_has("accept"))
            scenario_print("%.*s", STR_ARG(jobs[i]->accept));
    }
    scrape_pools_apply(w.pools, jobs, w.config->prometheus->jobs_count);
}

/* discover LABELS.. [--group=LABELS] [--all] [--quiet] updates the targets of the first job. A bare
 * name is the address. */
static void discover(void)
{
    struct labels targets[16];
    size_t n = 0;
    for (; scenario_word(n + 1).n; n++)
        targets[n] = scenario_labels(
            arena_printf(scenario_arena(), "__address__=%s", scenario_word(n + 1).p));
    const struct target_group *g = target_group_new(
        &(struct target_group){ .source = STR("s"),
                                .labels = scenario_labels(scenario_option("group")),
                                .targets = targets,
                                .targets_count = n });
    const struct target_set *set = target_set_new(&g, 1);
    for (int64_t i = 0; i < scenario_number("times", 1); i++)
        scrape_pools_update(w.pools, job()->job_name, set);
    target_set_release(set);
    target_group_release(g);
}

static void print_pool(void *arg, const struct scrape_pool_view *v)
{
    (void)arg;
    scenario_print("%.*s: %zu dropped, %zu of them kept", STR_ARG(v->name), v->dropped_total,
                   v->dropped_count);
    for (const struct pool_target *p = v->active; p < v->active + v->active_count; p++)
        scenario_print("  %u: %.*s%s%.*s", p->position.at, STR_ARG(p->target->url),
                       p->target->forced_error.n ? ", " : "", STR_ARG(p->target->forced_error));
}

static void pools(void)
{
    scrape_pools_read(w.pools, print_pool, NULL);
}

static void counters(void)
{
    scrape_pools_collect(w.pools, &w.stats);
    scenario_print_metrics(w.registry, scenario_word(1));
}

/* ---- Scrape responses ---- */

/* type [CONTENT-TYPE]: prints the format in which the first job parses such a response. */
static void content_type(void)
{
    enum expfmt_syntax syntax;
    struct err err = { 0 };
    if (content_type_syntax(job(), scenario_word(1), scenario_arena(), &syntax, &err))
        scenario_print("%s", syntax == EXPFMT_SYNTAX_TEXT          ? "text"
                             : syntax == EXPFMT_SYNTAX_OPENMETRICS ? "OpenMetrics"
                                                                   : "protobuf");
    else
        scenario_print_err(&err);
}

/* Returns the response for a scrape step: generated series and blank lines followed by the step's
 * body, or the body encoded as protobuf. */
static struct str body(void)
{
    struct buf b = { 0 };
    for (int64_t i = 0; i < scenario_number("series", 0); i++)
        buf_printf(&b, "m%lld 1\n", (long long)(i + scenario_number("from", 0)));
    buf_fill(&b, '\n', (size_t)scenario_number("blank-lines", 0));
    if (!scenario_has("protobuf")) {
        buf_str(&b, scenario_more());
        return arena_str_take(scenario_arena(), &b);
    }
    return pb_delimited_of_text("client.MetricFamily", scenario_more());
}

static void print_counts(const struct scrape_append_counts *c)
{
    const struct {
        const char *name;
        uint64_t n;
    } rows[] = {
        { "scraped", c->scraped },
        { "kept", c->kept },
        { "added", c->added },
        { "over the series limit", c->series_limit_dropped },
        { "out of order", c->out_of_order },
        { "duplicates", c->duplicates },
        { "out of bounds", c->out_of_bounds },
        { "exemplars out of order", c->exemplars_out_of_order },
    };
    struct buf b = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if (rows[i].n || i == 0)
            buf_printf(&b, "%s%llu %s", i ? ", " : "", (unsigned long long)rows[i].n, rows[i].name);
    scenario_print("%s", arena_str_take(scenario_arena(), &b).p);
}

/* scrape [--openmetrics] [--protobuf] [--series=N --from=] [--blank-lines=LINES] [--max-schema=]
 * [--type-and-unit] [--times=] processes a response as the scraper thread does. */
static void scrape_once(void)
{
    const struct scrape_append_rules rules = { job(),
                                               w.target->visible,
                                               w.target->native_histograms,
                                               w.target->always_classic_histograms,
                                               w.target->classic_to_nhcb,
                                               scenario_has("type-and-unit"),
                                               (int32_t)scenario_number("max-schema", 8) };
    struct scrape_append_input p = { .rules = &rules,
                                     .cache = &w.cache,
                                     .stats = &w.stats,
                                     .body = body(),
                                     .t = w.now += 1000,
                                     .t_max = scenario_number("max-timestamp", 100000),
                                     .syntax = scenario_has("protobuf") ? EXPFMT_SYNTAX_PROTOBUF
                                               : scenario_has("openmetrics")
                                                   ? EXPFMT_SYNTAX_OPENMETRICS
                                                   : EXPFMT_SYNTAX_TEXT };
    enum scrape_append_state state = SCRAPE_APPEND_MORE;
    struct err err = { 0 };
    assert_true(storage_appender(w.store, NULL, &p.appender, &err));
    for (scrape_append_begin(&w.scrape_append, &p); state == SCRAPE_APPEND_MORE;)
        state = scrape_append_step(&w.scrape_append, /*lines=*/4, &err);
    if (state == SCRAPE_APPEND_FAILED) {
        scenario_print_err(&err);
        append_rollback(p.appender);
        assert_true(storage_appender(w.store, NULL, &p.appender, &err));
        scrape_append_mark_all_stale(&w.scrape_append, &p);
    }
    assert_true(append_commit(p.appender, &err));
}

static void page(void)
{
    for (int64_t i = 0; i < scenario_number("times", 1); i++)
        scrape_once();
    print_counts(&w.scrape_append.counts);
}

static void print_family(void *arg, const struct target_metadata *m)
{
    (void)arg;
    scenario_print("%.*s: %.*s [%.*s] [%.*s]", STR_ARG(m->family),
                   STR_ARG(series_type_text(m->type)), STR_ARG(m->unit), STR_ARG(m->help));
}

static void metadata(void)
{
    scrape_target_metadata_read(w.target, scenario_word(1), print_family, NULL);
}

static void report_series(void)
{
    scenario_print("%s", scenario_show(scrape_series_report_labels(w.target->visible, STR("up"),
                                                                   scenario_arena())));
}

static void begin(void)
{
    memset(&w, 0, sizeof w);
    w.store = spy_store_begin();
    w.registry = metric_registry_new();
    metric_stats_init(scrape_metrics, scrape_metrics_count, &w.stats);
    metric_registry_add(w.registry, scrape_metrics, scrape_metrics_count, &w.stats, NULL, NULL);
    w.pools = scrape_pools_new(&(struct scrape_pools_options){
        .stats = &w.stats, .start = on_start, .change = on_change, .stop = on_stop });
    scrape_cache_init(&w.cache);
    scrape_append_init(&w.scrape_append, /*seed=*/7);
}

static void end(void)
{
    scrape_append_deinit(&w.scrape_append);
    scrape_cache_deinit(&w.cache);
    target_release(w.target);
    scrape_pools_free(w.pools);
    metric_registry_free(w.registry);
    metric_stats_deinit(scrape_metrics, scrape_metrics_count, &w.stats);
    config_release(w.config);
    spy_store_end();

    /* Clear the pointers, so that unfreed memory is reported as a leak. */
    memset(&w, 0, sizeof w);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "config", configure },
        { "discover", discover },
        { "pools", pools },
        { "counters", counters },
        { "type", content_type },
        { "scrape", page },
        { "metadata", metadata },
        { "up", report_series },
        { "series", spy_store_series },
        { "store", spy_store_set },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/scrape/targets.scn",
                                         "tests/unit/scrape/responses.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
