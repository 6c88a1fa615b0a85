/* Runs the /api/v1 scenarios against in-memory storage, real rules and real scrape pools. The
 * current time is 1000.5 s after the Unix epoch. */
#include "lib/scenario.h"

#include "api/prometheus/v1.h"
#include "base/mem.h"
#include "lib/config_fixture.h"
#include "lib/fake_memory.h"
#include "lib/rules_fixture.h"
#include "lib/spy_store.h"
#include "lib/visit.h"
#include "scrape/cache_int.h"
#include "unit/api/long_steps.h"

#include <math.h>

#define NOW_MS 1000500

struct own_stats {
    struct counter requests;
    struct fcounter seconds;
    struct metric_vec *odd;
    struct histogram sizes, waits, plain;
};

static const double bounds[] = { 0.5, 1 };
static const struct metric_desc own_metrics[] = {
    METRIC(COUNTER, struct own_stats, requests, "a_total", "A.", "code=200,path=x"),
    METRIC(FCOUNTER, struct own_stats, seconds, "b_total", "B."),
    METRIC_VEC(GAUGE, struct own_stats, odd, "c", "C.", "is"),
    METRIC(HISTOGRAM, struct own_stats, sizes, "d", "D."),
    METRIC_QUANTILES(struct own_stats, waits, "e", "E.", bounds),
    METRIC(SUMMARY, struct own_stats, plain, "f", "F."),
};

static struct {
    struct api_v1 v1;
    struct api control;
    const struct config *config;
    struct rule_list *rules;
    struct labels external;
    struct scrape_stats scrape_stats;
    struct scrape_cache caches[4];
    size_t caches_count;
    struct own_stats own;
    struct str message;
} w;

/* ---- Dependencies of the API ---- */

static const struct config *running_config(void *arg)
{
    (void)arg;
    return w.config ? config_retain(w.config) : NULL;
}

static struct rule_list *running_rules(void *arg)
{
    (void)arg;
    return w.rules ? rule_list_retain(w.rules) : NULL;
}

static void print_job(struct api_call *c)
{
    static const char *const threads[] = {
        [API_V1_QUERIES] = "queries", [API_V1_WRITES] = "writes", [API_V1_READS] = "reads"
    };
    const struct api_v1_job *j = c->job;
    scenario_print("a job of %s, %lld ms at most", threads[j->threads], (long long)j->timeout_ms);
    if (j->is_query)
        scenario_print(
            "a query%s that read %llu samples; failure: %s", j->run.memory ? " on a budget" : "",
            (unsigned long long)j->query_stats.samples_total, scenario_code_text(j->error.code));
}

static void run(void *arg, struct api_call *c)
{
    (void)arg;
    c->job->ended = scenario_has("job") ? print_job : NULL;
    if (scenario_has("timed-out") || scenario_has("cancelled"))
        c->job->stop = scenario_has("timed-out") ? PROMQL_TIMED_OUT : PROMQL_CANCELLED;
    if (scenario_has("shed"))
        api_v1_reject(c, "memory is short");
    else
        api_v1_work(c);
}

/* The view callback of a querier. It requires the parameter `only` to be a selector. */
static bool view(void *arg, struct api_call *c, struct err *err)
{
    struct matchers *only = ARENA_NEW(c->req->arena, struct matchers);
    (void)arg;
    c->job->view_sets = only;
    c->job->view_sets_count = http_param_has(&c->params, STR("only"));
    return !c->job->view_sets_count ||
           promql_parse_selector(c->req->arena, http_param_get(&c->params, STR("only")), only, err);
}

static void stores(void *arg, struct json_writer *json)
{
    (void)arg;
    jw_str(json, STR("the stores"));
}

static bool others(void *arg, struct api_call *c, enum api_v1_merged_endpoint what,
                   struct json_writer *json, struct str_list *warnings, struct err *err)
{
    static const char *const names[] = { [API_V1_RULES] = "rules",
                                         [API_V1_ALERTS] = "alerts",
                                         [API_V1_TARGETS] = "targets",
                                         [API_V1_METADATA] = "metadata" };
    (void)arg;
    jw_str(json, str_c(names[what]));
    *warnings = http_param_all(c->req->arena, &c->params, STR("w"));
    return !http_param_has(&c->params, STR("bad")) || err_set(err, ERR_INVALID, "a bad parameter");
}

static bool client_rules(void *arg, const struct api_v1_ruler_request *q, struct buf *out,
                         struct err *err)
{
    static const char *const commands[] = {
        [RULER_READ] = "read", [RULER_SET] = "set", [RULER_DELETE] = "delete"
    };
    (void)arg;
    scenario_print("%s [%.*s] [%.*s] [%.*s]", commands[q->action], STR_ARG(q->space),
                   STR_ARG(q->group), STR_ARG(q->body));
    buf_c(out, "name: g");
    return !scenario_has("fails") ||
           err_set(err, scenario_code(scenario_option("fails")), "the ruler fails");
}

static void alertmanagers(void *arg, struct arena *a, struct notifier_targets *out)
{
    static struct str urls[] = { STR_INIT("http://a"), STR_INIT("http://b"), STR_INIT("http://c") };
    (void)arg, (void)a;
    *out = (struct notifier_targets){ urls, urls + 2, 2, 1 };
}

static void on_start(void *arg, struct target *t, struct scrape_job *job)
{
    (void)arg, (void)t, (void)job;
}

static void on_stop(void *arg, struct target *t, bool mark)
{
    (void)arg, (void)t, (void)mark;
}

/* ---- Scenario steps ---- */

/* set --name[=value]..: sets fields of struct api_v1 and leaves the others unchanged. */
static void set(void)
{
    struct api_v1 *v = &w.v1;
    struct err err = { 0 };
    const struct {
        const char *option;
        bool *on;
    } switches[] = {
        { "no-cors", &v->no_cors },
        { "agent", &v->is_agent },
        { "starting", &v->is_starting },
        { "admin", &v->tsdb.admin_enabled },
        { "receive", &v->ingestion.remote_write_enabled },
        { "otlp", &v->ingestion.otlp_enabled },
        { "delta", &v->ingestion.otlp_delta },
    };
    for (size_t i = 0; i < ARRAY_LEN(switches); i++)
        *switches[i].on |= scenario_has(switches[i].option);
    v->query.features = (unsigned)scenario_number("features", v->query.features);
    v->query.lookback_ms = scenario_span("lookback", v->query.lookback_ms);
    v->query.timeout_ms = scenario_span("timeout", v->query.timeout_ms);
    v->query.interval_ms = scenario_span("interval", v->query.interval_ms);
    v->status.retention_ms = scenario_span("retention", v->status.retention_ms);
    v->status.retention_bytes = scenario_number("retention-bytes", v->status.retention_bytes);
    v->status.retention_percentage =
        (double)scenario_number("retention-percentage", (int64_t)v->status.retention_percentage);
    v->query.samples_max = v->tsdb.read_samples_max =
        (size_t)scenario_number("samples", (int64_t)v->query.samples_max);
    v->query.memory_max_bytes =
        (size_t)scenario_number("memory", (int64_t)v->query.memory_max_bytes);
    if (scenario_has("budget"))
        v->memory = fake_memory_replace((uint64_t)scenario_number("budget", 0));
    v->targets.external_host =
        scenario_has("host") ? scenario_option("host") : v->targets.external_host;
    if (scenario_has("client-rules")) {
        v->route_groups |= API_V1_GROUP_RULER_CONFIG;
        v->rules.configure = client_rules;
    }
    v->rules.alertmanagers = scenario_has("alertmanagers") ? alertmanagers : v->rules.alertmanagers;
    if (scenario_has("origin"))
        v->cors_origin = regex_compile(scenario_option("origin"), REGEX_ANCHORED, &err);
    if (scenario_has("message")) {
        w.message = scenario_option("message");
        v->ingestion.accepted_messages = (struct str_list){ &w.message, 1 };
    }
    if (scenario_has("ruler")) {
        w.external = scenario_labels(scenario_option("ruler"));
        v->rules.ruler_labels = &w.external;
    }
    if (scenario_has("querier")) {
        v->stores.write_list = stores;
        v->stores.write_merged = others;
        v->stores.select_view = view;
        v->route_groups =
            API_V1_GROUP_QUERY | API_V1_GROUP_STORES | API_V1_GROUP_RULES | API_V1_GROUP_STATUS;
    }
}

static void release_config(void *config)
{
    config_release(config);
}

static void configure(void)
{
    struct scrape_job *jobs[4];
    given_config(&w.config);
    for (size_t i = 0; i < w.config->prometheus.jobs_count; i++)
        jobs[i] = scrape_job_new(w.config->prometheus.jobs[i],
                                 (void *)(uintptr_t)config_retain(w.config), release_config);
    scrape_pools_apply(w.v1.targets.pools, jobs, w.config->prometheus.jobs_count);
}

/* discover JOB ADDRESS..: adds one target group per address. */
static void discover(void)
{
    const struct target_group *groups[16];
    size_t n = 0;
    for (; scenario_word(n + 2).n; n++) {
        const struct labels target = scenario_labels(
            arena_printf(scenario_arena(), "__address__=%s", scenario_word(n + 2).p));
        groups[n] = target_group_new(
            &(struct target_group){ .source = arena_printf(scenario_arena(), "%02zu", n),
                                    .targets = &target,
                                    .targets_count = 1 });
    }
    const struct target_set *set = target_set_new(groups, n);
    scrape_pools_update(w.v1.targets.pools, scenario_word(1), set);
    target_set_release(set);
    while (n)
        target_group_release(groups[--n]);
}

static void report(struct target *t)
{
    struct err err = { 0 };
    if (scenario_has("error"))
        err_set(&err, ERR_IO, "%s", scenario_option("error").p);
    target_report(t, (struct wire_time){ 990, 5000000 }, 0.25,
                  (uint64_t)scenario_number("left-out", 0), &err);
    t->cache = &w.caches[w.caches_count++];
    scrape_cache_init(t->cache);
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct expfmt_parser p = { .meta = scenario_word(i),
                                   .type = (enum expfmt_type)SERIES_GAUGE };
        str_split(&p.meta, '=', &p.family);
        scrape_cache_set_metadata(t->cache, EXPFMT_TYPE, &p);
        scrape_cache_set_metadata(t->cache, EXPFMT_HELP, &p);
    }
}

static void report_if_meant(void *arg, const struct scrape_pool_view *v)
{
    (void)arg;
    for (size_t i = 0; i < v->active_count; i++)
        if (str_eq(labels_get(v->active[i].target->labels, STR("instance")), scenario_word(1)))
            report(v->active[i].target);
}

/* scraped INSTANCE [GAUGE=HELP].. [--error=] [--left-out=] */
static void scraped(void)
{
    scrape_pools_read(w.v1.targets.pools, report_if_meant, NULL);
}

static void rules(void)
{
    w.rules = given_rules();
}

/* many-rules N: loads N rule groups. */
static void many_rules(void)
{
    const size_t n = (size_t)scenario_f64(scenario_word(1));
    const struct rule_spec rule = { .name = STR("r"), .expr = STR("1") };
    struct err err = { 0 };
    w.rules = mem_alloc(sizeof *w.rules + n * sizeof(struct rule_group *));
    for (refcount_init(&w.rules->refs); w.rules->n < n; w.rules->n++)
        w.rules->v[w.rules->n] = rule_group_new(
            &(struct rule_group_spec){
                .file = STR("f"), .name = STR("g"), .rules = &rule, .rules_count = 1 },
            &err);
}

static void evaluate(void)
{
    given_rules_evaluate(w.rules, &(struct rule_env){ .storage = w.v1.query.storage },
                         scenario_ms(scenario_word(1)));
}

static void measure(void)
{
    const struct str names[] = { STR("high"), STR("low"), STR("nan"), STR("one") };
    const double values[] = { INFINITY, -INFINITY, NAN, 1 };
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        gauge_set(metric_vec_gauge(w.own.odd, &names[i]), values[i]);
    counter_add(&w.own.requests, 7);
    fcounter_add(&w.own.seconds, 1.5);
    for (int i = 0; i < 3; i++) {
        histogram_observe(&w.own.sizes, i);
        histogram_observe(&w.own.plain, i);
    }
}

/* GET PATH [--job] [--timed-out] [--cancelled] [--shed] [--pieces] [--held] */
static void request(void)
{
    struct visit v;
    struct api_call c = visit_begin(&v);
    c.api = &w.control;
    c.v1 = &w.v1;
    c.base = STR("/api/v1");
    c.now = wire_time_from_ms(NOW_MS);
    if (str_eq(v.req.path, STR("/federate")))
        api_v1_federate(&c);
    else if (str_starts(v.req.path, STR("/config/v1")))
        api_v1_handle_ruler(&c, str_from(v.req.path, strlen("/config/v1")));
    else
        api_v1_handle(&c, v.req.path);
    const size_t held = memory_get_usage(w.v1.memory).used_bytes;
    print_chunk_sizes(&v.res);
    if (scenario_has("held"))
        scenario_print("it held %s", held == 0              ? "nothing"
                                     : held == v.res.body.n ? "its body"
                                     : held < 1 << 20       ? "a little"
                                                            : "much");
    visit_end(&v);
    assert_int_equal(memory_get_usage(w.v1.memory).used_bytes, 0);
}

static void begin(void)
{
    static const struct storage_opening replay = { 3, 9, 5 };
    static const struct http_param flags[] = { { STR_INIT("a"), STR_INIT("1") },
                                               { STR_INIT("b"), STR_INIT("") } };
    struct storage *st = spy_store_begin();
    memset(&w, 0, sizeof w);
    metric_stats_init(scrape_metrics, scrape_metrics_count, &w.scrape_stats);
    metric_stats_init(own_metrics, ARRAY_LEN(own_metrics), &w.own);
    histogram_init(&w.own.sizes, bounds, ARRAY_LEN(bounds));
    w.control.backend.config = running_config;
    w.v1 = (struct api_v1){
        .route_groups = API_V1_GROUP_QUERY | API_V1_GROUP_TSDB | API_V1_GROUP_REMOTE_READ |
                        API_V1_GROUP_BACKUP | API_V1_GROUP_INGESTION | API_V1_GROUP_RULES |
                        API_V1_GROUP_BACKTESTS | API_V1_GROUP_ALERTMANAGERS | API_V1_GROUP_TARGETS |
                        API_V1_GROUP_STATUS | API_V1_GROUP_SERVER_STATUS,
        .query.storage = st,
        .tsdb.storage = st,
        .run = run,
        .rules.list = running_rules,
        .status.replay = &replay,
        .tsdb.read_frame_bytes = 1000,
        .ingestion.receiver = receiver_new(&(struct receiver_options){ .storage = st }),
        .status.registry = metric_registry_new(),
        .targets.pools = scrape_pools_new(&(struct scrape_pools_options){
            .stats = &w.scrape_stats, .start = on_start, .stop = on_stop }),
        .targets.own_port = STR("9090"),
        .targets.external_scheme = STR("https"),
        .targets.external_host = STR("out:443"),
        .status.version = STR("3.14.0"),
        .status.revision = STR("abc"),
        .status.cwd = STR("/cwd"),
        .status.hostname = STR("host"),
        .status.started = { 10, 0 },
        .status.reload_ok = true,
        .status.reloaded_at = 999998,
        .status.features_json = STR("{\"api\":{}}"),
        .status.flags = flags,
        .status.flags_count = ARRAY_LEN(flags),
    };
    metric_registry_add(w.v1.status.registry, own_metrics, ARRAY_LEN(own_metrics), &w.own, NULL,
                        NULL);
    scenario_alias(STR("<version>"), STR("'" TOCSIN_VERSION "'"));
}

static void end(void)
{
    scrape_pools_free(w.v1.targets.pools);
    while (w.caches_count)
        scrape_cache_deinit(&w.caches[--w.caches_count]);
    metric_registry_free(w.v1.status.registry);
    metric_stats_deinit(scrape_metrics, scrape_metrics_count, &w.scrape_stats);
    metric_stats_deinit(own_metrics, ARRAY_LEN(own_metrics), &w.own);
    receiver_free(w.v1.ingestion.receiver);
    rule_list_release(w.rules);
    spy_store_end();
    if (w.v1.cors_origin)
        regex_release(w.v1.cors_origin);
    if (w.config)
        config_release(w.config);

    /* Clear the pointers so that anything still allocated is reported as a leak. */
    memset(&w, 0, sizeof w);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        VISIT_VERBS(request),
        { "set", set },
        { "config", configure },
        { "discover", discover },
        { "scraped", scraped },
        { "rules", rules },
        { "many-rules", many_rules },
        { "evaluate", evaluate },
        { "measure", measure },
        { "series", spy_store_series },
        { "store", spy_store_set },
        { "repeat", repeat },
        { 0 },
    };
    static const char *const paths[] = {
        "tests/unit/api/prometheus/routes.scn",      "tests/unit/api/prometheus/query.scn",
        "tests/unit/api/prometheus/parse_query.scn", "tests/unit/api/prometheus/labels.scn",
        "tests/unit/api/prometheus/rules.scn",       "tests/unit/api/prometheus/targets.scn",
        "tests/unit/api/prometheus/status.scn",      "tests/unit/api/prometheus/federate.scn",
        "tests/unit/api/prometheus/remote.scn",      NULL,
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
