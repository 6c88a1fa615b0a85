/* Tests the inheritance and validation of scrape job settings. */
#include "scrape/scrape_config.h"

#include "config/loader/loader.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Summarizes a job as "timeout/interval protocols validation escaping", followed by the optional
 * settings that are set. Times are in seconds. P is protobuf, O and o are OpenMetrics 1.0.0 and
 * 0.0.1, and T and t are the text formats 1.0.0 and 0.0.4. */
static void show_job(struct buf *b, const struct scrape_config *c)
{
    const struct scrape_limits *l = &c->limits;
    const uint64_t limits[] = { (uint64_t)l->body_size_bytes,
                                l->samples,
                                l->targets,
                                l->labels,
                                l->label_name_length,
                                l->label_value_length,
                                l->keep_dropped_targets };
    buf_printf(b, "%lld/%lld ", (long long)c->timeout_ms / 1000, (long long)c->interval_ms / 1000);
    for (size_t i = 0; i < c->protocols_count; i++)
        buf_byte(b, "POoTt"[c->protocols[i]]);
    buf_printf(b, " %s %s", c->validation == NAMES_LEGACY ? "legacy" : "utf8",
               scrape_escaping_text(c->escaping).p);
    for (size_t i = 0; i < ARRAY_LEN(limits); i++)
        if (limits[i])
            buf_printf(b, " %llu", (unsigned long long)limits[i]);
    if (c->has_fallback_protocol)
        buf_printf(b, " else %c", "POoTt"[c->fallback_protocol]);
    buf_printf(b, "%s%s%s%s", c->native_histograms ? " native" : "",
               c->always_classic_histograms ? " classic" : "",
               c->classic_to_nhcb ? " converted" : "", c->extra_metrics ? " extra" : "");
    if (c->failure_log_file.n)
        buf_printf(b, " %.*s", STR_ARG(c->failure_log_file));
    if (c->http.tls_config.ca_file.n)
        buf_printf(b, " %.*s", STR_ARG(c->http.tls_config.ca_file));
}

/* Loads each case of { global settings, job settings, expected summary or error }. The job starts
 * on line 3 of the file, and its settings are on line 4. */
static void expect(const char *const (*cases)[3], size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct buf text = { 0 }, got = { 0 };
        struct config *c;
        struct err err = { 0 };
        buf_printf(&text, "global: {%s}\nscrape_configs:\n- {job_name: j,\n   %s}\n", cases[i][0],
                   cases[i][1]);
        if (config_load(buf_view(&text), &(struct config_options){ .path = STR("/etc/tocsin.yml") },
                        &c, NULL, &err)) {
            show_job(&got, c->prometheus->jobs[0]);
            config_release(c);
        } else {
            buf_printf(&got, "%s", err.text);
        }
        assert_string_equal(got.p, cases[i][2]);
        buf_deinit(&text);
        buf_deinit(&got);
    }
}

#define USUAL "10/60 OoTt utf8 allow-utf-8"
#define LIMITS(n)                                                                                  \
    "body_size_limit: " #n "1B, sample_limit: " #n "2, target_limit: " #n "3, label_limit: " #n    \
    "4, label_name_length_limit: " #n "5, "                                                        \
    "label_value_length_limit: " #n "6, keep_dropped_targets: " #n "7"
#define SWITCHES(v)                                                                                \
    "scrape_native_histograms: " #v ", always_scrape_classic_histograms: " #v                      \
    ", convert_classic_histograms_to_nhcb: " #v ", extra_scrape_metrics: " #v
#define LEGACY "metric_name_validation_scheme: legacy"

/* Each case is { global settings, job settings, expected summary }. A summary has the timeout and
 * interval in seconds, one letter per protocol (see show_job()), and the other settings. USUAL is
 * the summary of the defaults. */
static void scrape_job_inherits_omitted_settings(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        { "", "", USUAL },
        { "scrape_interval: 9s, scrape_timeout: 8s", "", "8/9 OoTt utf8 allow-utf-8" },
        { "", "scrape_interval: 7s", "7/7 OoTt utf8 allow-utf-8" },
        { "", "scrape_timeout: 1m", "60/60 OoTt utf8 allow-utf-8" },
        { LIMITS(1), "", USUAL " 11 12 13 14 15 16 17" },
        { LIMITS(1), LIMITS(2), USUAL " 21 22 23 24 25 26 27" },
        { SWITCHES(true), "", "10/60 POoTt utf8 allow-utf-8 native classic converted extra" },
        { SWITCHES(true), SWITCHES(false), USUAL },
        { SWITCHES(false), SWITCHES(true),
          "10/60 POoTt utf8 allow-utf-8 native classic converted extra" },
        { "scrape_protocols: [PrometheusText0.0.4, PrometheusProto]", "",
          "10/60 tP utf8 allow-utf-8" },
        { "scrape_protocols: [PrometheusProto]", "scrape_protocols: [OpenMetricsText0.0.1]",
          "10/60 o utf8 allow-utf-8" },
        { "", "fallback_scrape_protocol: PrometheusText1.0.0", USUAL " else T" },
        { LEGACY, "", "10/60 OoTt legacy underscores" },
        { "", LEGACY, "10/60 OoTt legacy underscores" },
        { LEGACY, "metric_name_validation_scheme: utf8", USUAL },
        { "metric_name_escaping_scheme: values", "", "10/60 OoTt utf8 values" },
        { "", LEGACY ", metric_name_escaping_scheme: dots", "10/60 OoTt legacy dots" },
        { "scrape_failure_log_file: g", "", USUAL " /etc/g" },
        { "scrape_failure_log_file: g", "scrape_failure_log_file: j, tls_config: {ca_file: ca}",
          USUAL " /etc/j /etc/ca" },
    };
    expect(cases, ARRAY_LEN(cases));
}

#define OF_JOB " for scrape config with job name \"j\""
#define SUPPORTED                                                                                  \
    ", supported: [OpenMetricsText0.0.1 OpenMetricsText1.0.0 PrometheusProto PrometheusText0.0.4 " \
    "PrometheusText1.0.0]"
#define ESCAPINGS                                                                                  \
    " name escaping method specified, must be one of 'allow-utf-8', 'underscores', 'dots', or "    \
    "'values', got \"x\""

/* Each case is { global settings, job settings, expected error }. The job starts on line 3, and its
 * settings are on line 4. */
static void invalid_scrape_job_is_rejected_with_line_number(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        { "", "scrape_timeout: 61s",
          "/etc/tocsin.yml:4: scrape_configs[0]: scrape timeout greater than scrape "
          "interval" OF_JOB },
        { "", "scrape_protocols: []",
          "/etc/tocsin.yml:4: scrape_configs[0]: scrape_protocols cannot be empty" OF_JOB },
        { "", "scrape_protocols: [prometheusproto]",
          "/etc/tocsin.yml:4: scrape_configs[0]: scrape_protocols: unknown scrape protocol "
          "prometheusproto" SUPPORTED OF_JOB },
        { "", "scrape_protocols: [PrometheusProto, prometheusproto]",
          "/etc/tocsin.yml:4: scrape_configs[0]: duplicated protocol in scrape_protocols, got "
          "[PrometheusProto "
          "prometheusproto]" OF_JOB },
        { "", "fallback_scrape_protocol: x",
          "/etc/tocsin.yml:4: scrape_configs[0]: invalid fallback_scrape_protocol" OF_JOB
          ": unknown scrape protocol x" SUPPORTED },
        { "metric_name_escaping_scheme: x", "",
          "/etc/tocsin.yml:3: scrape_configs[0]: unknown global" ESCAPINGS },
        { "", "metric_name_escaping_scheme: x",
          "/etc/tocsin.yml:4: scrape_configs[0]: unknown scrape config" ESCAPINGS },
        { LEGACY, "metric_name_escaping_scheme: allow-utf-8",
          "/etc/tocsin.yml:3: scrape_configs[0]: utf8 metric names requested but validation scheme "
          "is not set to UTF8" },
        { "", "relabel_configs: [null]",
          "/etc/tocsin.yml:4: scrape_configs[0]: empty or null target relabeling rule in scrape "
          "config" },
        { "", "metric_relabel_configs: [null]",
          "/etc/tocsin.yml:4: scrape_configs[0]: empty or null metric relabeling rule in scrape "
          "config" },
        { LEGACY, "relabel_configs: [{target_label: a.b}]",
          "/etc/tocsin.yml:4: scrape_configs[0].relabel_configs[0]: \"a.b\" is invalid "
          "'target_label' for replace action" },
        { LEGACY, "metric_relabel_configs: [{target_label: a.b}]",
          "/etc/tocsin.yml:4: scrape_configs[0].metric_relabel_configs[0]: \"a.b\" is invalid "
          "'target_label' for replace action" },
        { "", "static_configs: [{targets: [a/b]}]",
          "/etc/tocsin.yml:4: scrape_configs[0]: \"a/b\" is not a valid hostname" },
        /* The same address is accepted if relabeling could still change it. */
        { "", "static_configs: [{targets: [a/b]}], relabel_configs: [{target_label: a}]", USUAL },
    };
    expect(cases, ARRAY_LEN(cases));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(scrape_job_inherits_omitted_settings),
        cmocka_unit_test(invalid_scrape_job_is_rejected_with_line_number),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
