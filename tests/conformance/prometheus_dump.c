/* Compares the output of /api/v1/status/config with a recording of a Prometheus that ran with the
 * configuration in live_setup.json. */
#include "config/loader/loader.h"
#include "lib/cases.h"

#include <stdlib.h>

#define DIRECTORY "/etc/prometheus"

/* Replaces DIRECTORY with "<dir>", the placeholder in the recording. Returns a view of out. */
static struct str without_directory(struct str text, struct buf *out)
{
    while (text.n) {
        size_t at = str_find(text, STR(DIRECTORY "/"));
        buf_str(out, str_sub(text, 0, at));
        if (at == STR_NPOS)
            break;
        buf_c(out, "<dir>/");
        text = str_from(text, at + sizeof DIRECTORY);
    }
    return buf_view(out);
}

/* Compares tocsin's dump, arg, with a recorded response. Other endpoints are skipped. */
static void run(const json_t *value, size_t line, void *arg)
{
    (void)line;
    if (!str_eq(cases_get_str(value, "path"), STR("/api/v1/status/config")))
        return;
    const json_t *response = json_object_get(json_object_get(value, "v3"), "json");
    struct str want = cases_get_str(json_object_get(response, "data"), "yaml");
    cases_check_str("status/config", *(const struct str *)arg, want);
}

int main(void)
{
    cases_begin("prometheus_dump");
    json_t *setup = cases_json("prometheus/live_setup.json");
    char *text = json_dumps(json_object_get(setup, "prometheus_yml"), 0);
    const struct config_options options = { .path = STR(DIRECTORY "/prometheus.yml") };
    const struct tsdb_retention_config retention = { .time_ms = { true, INT64_C(15) * 86400000 } };
    struct config *c = NULL;
    struct buf dump = { 0 }, shown = { 0 };
    struct err err = { 0 };
    if (config_load(str_c(text), &options, &c, NULL, &err)) {
        config_prometheus_dump(c, &retention, &dump);
        struct str got = without_directory(buf_view(&dump), &shown);
        cases_jsonl("prometheus/live.jsonl", run, &got);
        config_release(c);
    } else {
        cases_fail("live_setup.json", "%s", err.text);
    }
    free(text);
    json_decref(setup);
    buf_deinit(&dump);
    buf_deinit(&shown);
    return cases_finish();
}
