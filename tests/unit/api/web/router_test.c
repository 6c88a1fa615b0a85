/* Runs the HTTP router scenarios with one or both components. The Alertmanager backend responds
 * immediately unless a step holds the request. */
#include "lib/scenario.h"

#include "api/prometheus/v1.h"
#include "api/web/web.h"
#include "api/web/web_ui.h"
#include "lib/spy_store.h"
#include "lib/visit.h"

/* These assets replace the embedded web UI. */
#define PACKED                                                                                     \
    "\x1f\x8b\x08\0\0\0\0\0\0\x03\x2b\x48\x4c\x4f\x05\0\x20\xb6\x0a\x14\x04\0\0\0" /* "page" */
const struct page_asset page_assets[] = {
    { "index.html", "text/html", "\"1\"", (const unsigned char *)PACKED, sizeof PACKED - 1, 4 },
    { "app.js", "text/javascript", "\"2\"", (const unsigned char *)PACKED, sizeof PACKED - 1, 4 },
    { "cut.js", "text/javascript", "\"3\"", (const unsigned char *)PACKED, 12, 4 },
};
const size_t page_assets_count = ARRAY_LEN(page_assets);

#define ROUTE_GROUPS                                                                               \
    (API_V1_GROUP_QUERY | API_V1_GROUP_TSDB | API_V1_GROUP_INGESTION | API_V1_GROUP_RULES |        \
     API_V1_GROUP_ALERTMANAGERS | API_V1_GROUP_STATUS)

static struct {
    struct web web;
    struct api alerts, control;
    struct api_v1 v1;
    struct api_stats counted;
    struct visit held;
    struct web_call held_call;
    struct api_op *held_request;
} w;

static void send_request(void *arg, struct api_op *q)
{
    if (q->type == API_RELOAD || q->type == API_COLLECT)
        scenario_print("%s: %s", (const char *)arg, q->type == API_RELOAD ? "reload" : "collect");
    q->ok = !scenario_has("fails") || err_set(&q->err, ERR_INVALID, "line 3 is wrong");
    if (scenario_has("held"))
        w.held_request = q;
    else
        q->done(q);
}

static const struct config *no_config(void *arg)
{
    (void)arg;
    return NULL;
}

static bool ready(void *arg, struct buf *why)
{
    (void)arg;
    buf_str(why, scenario_option("not-ready"));
    return !scenario_has("not-ready");
}

static void quit(void *arg)
{
    (void)arg;
    scenario_print("quit");
}

static void run(void *arg, struct api_call *c)
{
    (void)arg;
    api_v1_work(c);
}

static bool client_rules(void *arg, const struct api_v1_ruler_request *q, struct buf *out,
                         struct err *err)
{
    (void)arg, (void)err;
    buf_printf(out, "rules of %.*s", STR_ARG(q->space));
    return true;
}

/* open [--alerts] [--metrics] [--prefix=] [--lifecycle] [--reload] [--client-rules] [--login] */
static void open_router(void)
{
    struct err err = { 0 };
    w.web.api = scenario_has("alerts") ? &w.alerts : NULL;
    w.web.v1 = scenario_has("metrics") ? &w.v1 : NULL;
    w.web.prefix = scenario_option("prefix");
    w.web.lifecycle_enabled = scenario_has("lifecycle");
    w.web.lifecycle_open = scenario_has("reload");
    w.v1.route_groups = ROUTE_GROUPS;
    if (scenario_has("client-rules"))
        w.v1.route_groups |= API_V1_GROUP_RULER_CONFIG;
    assert_true(!scenario_has("login") ||
                proxy_auth_init(&w.web.login, STR("X-User"), STR("127.0.0.1"), &err));
    web_open(&w.web);
}

static void request(void)
{
    struct visit at_once, *v = scenario_has("held") ? &w.held : &at_once;
    struct web_call own, *c = scenario_has("held") ? &w.held_call : &own;
    *c = (struct web_call){ .call = visit_begin(v) };
    c->call.params = (struct http_params){ 0 };
    if (web_admit(&w.web, c, v->req.body.n) == CLASS_NONE)
        api_finish(&c->call);
    else
        web_handle(&w.web, c);
    if (v == &at_once)
        visit_end(v);
}

static void let_go(void)
{
    if (w.held_request)
        w.held_request->done(w.held_request);
    visit_end(&w.held);
}

/* measured PART-OF-NAMES */
static void measured(void)
{
    struct metric_registry *r = metric_registry_new();
    metric_registry_add(r, web_metrics, web_metrics_count, &w.web.stats, NULL, NULL);
    metric_registry_add(r, web_prometheus_metrics, web_prometheus_metrics_count,
                        &w.web.prometheus_stats, NULL, NULL);
    scenario_print_metrics(r, scenario_word(1));
    metric_registry_free(r);
}

static void begin(void)
{
    static const struct api_flag flag = { STR_INIT("a"), STR_INIT("1"), STR_INIT("2") };
    static char alerts[] = "alerting", control[] = "control";
    struct storage *st = spy_store_begin();
    memset(&w, 0, sizeof w);
    w.alerts.backend =
        (struct api_backend){ .arg = alerts, .submit = send_request, .config = no_config };
    w.control =
        (struct api){ .backend = { .arg = control, .submit = send_request, .config = no_config },
                      .flags = &flag,
                      .flags_count = 1 };
    w.v1 = (struct api_v1){ .route_groups = ROUTE_GROUPS,
                            .rules.configure = client_rules,
                            .query.storage = st,
                            .tsdb.storage = st,
                            .run = run,
                            .status.version = STR("3.14.0"),
                            .status.revision = STR("abc") };
    w.web = (struct web){ .control = &w.control,
                          .early_v1 = &w.v1,
                          .get_limit = 1,
                          .registry = metric_registry_new(),
                          .ready = ready,
                          .quit = quit };
    metric_registry_add(w.web.registry, api_metrics, api_metrics_count, &w.counted, NULL, NULL);
    metric_stats_init(web_metrics, web_metrics_count, &w.web.stats);
    metric_stats_init(web_prometheus_metrics, web_prometheus_metrics_count,
                      &w.web.prometheus_stats);
}

static void end(void)
{
    metric_registry_free(w.web.registry);
    metric_stats_deinit(web_metrics, web_metrics_count, &w.web.stats);
    metric_stats_deinit(web_prometheus_metrics, web_prometheus_metrics_count,
                        &w.web.prometheus_stats);
    spy_store_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        VISIT_VERBS(request),
        { "BREW", request },
        { "open", open_router },
        { "release", let_go },
        { "measured", measured },
        { "series", spy_store_series },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/api/web/router.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
