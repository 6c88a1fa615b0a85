/* Tests the fallback front page of a build without the web UI. */
#include "lib/scenario.h"

#include "api/prometheus/v1.h"
#include "api/web/web.h"
#include "api/web/web_ui.h"
#include "lib/visit.h"

const struct page_asset page_assets[] = { { .name = "no document" } };
const size_t page_assets_count = ARRAY_LEN(page_assets);

static struct web web;

/* GET PATH [--alerts] [--metrics]: the options select the running components. */
static void request(void)
{
    static struct api alerts;
    static struct api_v1 v1;
    struct visit v;
    struct web_call c = { .call = visit_begin(&v) };
    c.call.params = (struct http_params){ 0 };
    web.api = scenario_has("alerts") ? &alerts : NULL;
    web.v1 = scenario_has("metrics") ? &v1 : NULL;
    web_handle(&web, &c);
    visit_end(&v);
}

static void begin(void)
{
    web = (struct web){ .version = STR("1.2.3") };
    metric_stats_init(web_metrics, web_metrics_count, &web.stats);
    web_open(&web);
}

static void end(void)
{
    metric_stats_deinit(web_metrics, web_metrics_count, &web.stats);
}

int main(void)
{
    static const struct scenario_command commands[] = { { "GET", request }, { 0 } };
    static const char *const paths[] = { "tests/unit/api/web/web_ui.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
