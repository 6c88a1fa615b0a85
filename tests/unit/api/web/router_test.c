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
    { .name = "index.html",
      .content_type = "text/html",
      .etag = "\"1\"",
      .packed = (const unsigned char *)PACKED,
      .packed_bytes = sizeof PACKED - 1,
      .bytes = 4 },
    { .name = "app.js",
      .content_type = "text/javascript",
      .etag = "\"2\"",
      .packed = (const unsigned char *)PACKED,
      .packed_bytes = sizeof PACKED - 1,
      .bytes = 4 },
    { .name = "cut.js",
      .content_type = "text/javascript",
      .etag = "\"3\"",
      .packed = (const unsigned char *)PACKED,
      .packed_bytes = 12,
      .bytes = 4 },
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
} fixture;

/* A fake backend, whose name is arg. It prints reloads and metric collections. The step's --fails
 * option fails the operation, and --held delays it until the `release` step. */
static void submit_to_backend(void *arg, struct api_op *operation)
{
    if (operation->type == API_RELOAD || operation->type == API_COLLECT)
        scenario_print("%s: %s", (const char *)arg,
                       operation->type == API_RELOAD ? "reload" : "collect");
    operation->ok =
        !scenario_has("fails") || err_set(&operation->err, ERR_INVALID, "line 3 is wrong");
    if (scenario_has("held"))
        fixture.held_request = operation;
    else
        operation->done(operation);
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

static void run(void *arg, struct api_call *call)
{
    (void)arg;
    api_v1_work(call);
}

static bool client_rules(void *arg, const struct api_v1_ruler_request *q, struct buf *out,
                         struct err *err)
{
    (void)arg, (void)err;
    buf_printf(out, "rules of %.*s", STR_ARG(q->space));
    return true;
}

/* open [--alerts] [--metrics] [--prefix=] [--lifecycle] [--reload] [--client-rules] [--login]: ends
 * the startup phase, with the given components and features enabled. */
static void open_router(void)
{
    struct err err = { 0 };
    fixture.web.api = scenario_has("alerts") ? &fixture.alerts : NULL;
    fixture.web.v1 = scenario_has("metrics") ? &fixture.v1 : NULL;
    fixture.web.prefix = scenario_option("prefix");
    fixture.web.lifecycle_enabled = scenario_has("lifecycle");
    fixture.web.lifecycle_open = scenario_has("reload");
    fixture.v1.route_groups = ROUTE_GROUPS;
    if (scenario_has("client-rules"))
        fixture.v1.route_groups |= API_V1_GROUP_RULER_CONFIG;
    assert_true(!scenario_has("login") ||
                proxy_auth_init(&fixture.web.login, STR("X-User"), STR("127.0.0.1"), &err));
    web_open(&fixture.web);
}

/* METHOD PATH [--held]: routes a request and prints the response. A held request is stored in the
 * fixture, and the `release` step prints its response. */
static void request(void)
{
    struct visit at_once, *v = scenario_has("held") ? &fixture.held : &at_once;
    struct web_call own, *c = scenario_has("held") ? &fixture.held_call : &own;
    *c = (struct web_call){ .call = visit_begin(v) };
    c->call.params = (struct http_params){ 0 };
    if (web_admit(&fixture.web, c, v->req.body.n) == CLASS_NONE)
        api_finish(&c->call);
    else
        web_handle(&fixture.web, c);
    if (v == &at_once)
        visit_end(v);
}

static void release_held_request(void)
{
    if (fixture.held_request)
        fixture.held_request->done(fixture.held_request);
    visit_end(&fixture.held);
}

/* measured TEXT: prints the router's non-zero metrics whose names contain TEXT. */
static void measured(void)
{
    struct metric_registry *registry = metric_registry_new();
    metric_registry_add(registry, web_metrics, web_metrics_count, &fixture.web.stats, NULL, NULL);
    metric_registry_add(registry, web_prometheus_metrics, web_prometheus_metrics_count,
                        &fixture.web.prometheus_stats, NULL, NULL);
    scenario_print_metrics(registry, scenario_word(1));
    metric_registry_free(registry);
}

/* Creates a router that is still starting, has fake backends and allows one concurrent GET
 * request. */
static void begin(void)
{
    static const struct api_flag flag = { STR_INIT("a"), STR_INIT("1"), STR_INIT("2") };
    static char alerts[] = "alerting", control[] = "control";
    struct storage *st = spy_store_begin();
    memset(&fixture, 0, sizeof fixture);
    fixture.alerts.backend =
        (struct api_backend){ .arg = alerts, .submit = submit_to_backend, .config = no_config };
    fixture.control = (struct api){
        .backend = { .arg = control, .submit = submit_to_backend, .config = no_config },
        .flags = &flag,
        .flags_count = 1
    };
    fixture.v1 = (struct api_v1){ .route_groups = ROUTE_GROUPS,
                                  .rules.configure = client_rules,
                                  .query.storage = st,
                                  .tsdb.storage = st,
                                  .run = run,
                                  .status.version = STR("3.14.0"),
                                  .status.revision = STR("abc") };
    fixture.web = (struct web){ .control = &fixture.control,
                                .early_v1 = &fixture.v1,
                                .get_limit = 1,
                                .registry = metric_registry_new(),
                                .ready = ready,
                                .quit = quit };
    metric_registry_add(fixture.web.registry, api_metrics, api_metrics_count, &fixture.counted,
                        NULL, NULL);
    metric_stats_init(web_metrics, web_metrics_count, &fixture.web.stats);
    metric_stats_init(web_prometheus_metrics, web_prometheus_metrics_count,
                      &fixture.web.prometheus_stats);
}

static void end(void)
{
    metric_registry_free(fixture.web.registry);
    metric_stats_deinit(web_metrics, web_metrics_count, &fixture.web.stats);
    metric_stats_deinit(web_prometheus_metrics, web_prometheus_metrics_count,
                        &fixture.web.prometheus_stats);
    spy_store_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        VISIT_VERBS(request),
        { "BREW", request },
        { "open", open_router },
        { "release", release_held_request },
        { "measured", measured },
        { "series", spy_store_series },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/api/web/router.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
