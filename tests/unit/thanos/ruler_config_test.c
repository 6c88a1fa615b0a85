/* Builds the configuration of a ruler from its flags and YAML inputs. */
#include "thanos/ruler_config.h"

#include "config/loader/loader.h"
#include "lib/assert_values.h"
#include "rules/notifier/notifier.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

struct fixture {
    struct arena arena;
    struct ruler_config ruler;
    struct buf text;
    struct config *config;
    struct err err;
};

static struct str_list list(struct arena *arena, const char *one, const char *two)
{
    struct str *v = arena_alloc_array(arena, 2, sizeof *v);
    v[0] = str_c(one);
    v[1] = str_c(two);
    return (struct str_list){ v, 2 };
}

static void load(struct fixture *f)
{
    f->ruler.interval_ms = 90000;
    f->config = ruler_config_build(&f->ruler, &f->err);
    if (!f->config)
        fail_msg("%s", f->err.text);
    config_prometheus_dump(f->config, &(struct tsdb_retention_config){ 0 }, &f->text);
}

static void teardown(struct fixture *f)
{
    config_release(f->config);
    buf_deinit(&f->text);
    arena_deinit(&f->arena);
}

/* Returns the labels of an alert after the global relabeling rules. */
static struct labels relabel_alert(struct fixture *f, struct label *label, size_t n)
{
    const struct alerting_config *config = &f->config->prometheus->alerting;
    const struct alert_spec alert = { .labels = labels_normalize(label, n) };
    struct alert_spec out = { 0 };
    assert_int_equal(notifier_relabel(config->alert_relabel, config->alert_relabel_count,
                                      f->config->external_labels, &f->arena, &alert, 1, &out),
                     1);
    return out.labels;
}

/* The ruler's labels override those of the alert, without expansion of "$". The names of dropped
 * labels are literal, so "a.b" does not drop "aXb". */
static void ruler_labels_are_applied_to_alerts(void **state)
{
    struct fixture f = { 0 };
    (void)state;
    arena_init(&f.arena, ARENA_NO_LIMIT);
    const struct str_list flags = list(&f.arena, "replica=\"x\"", "ruler=`$1 $HOME \\n`");
    assert_true(ruler_labels_parse(&f.arena, &flags, &f.ruler.labels, &f.err));

    f.ruler.dropped = list(&f.arena, "replica", "a.b");
    load(&f);
    assert_int_equal(f.config->prometheus->global.evaluation_interval_ms, 90000);
    assert_true(labels_eq(f.config->external_labels, f.ruler.labels));

    struct label own[] = { { STR("alertname"), STR("A") },
                           { STR("replica"), STR("y") },
                           { STR("ruler"), STR("mine") },
                           { STR("a.b"), STR("1") },
                           { STR("aXb"), STR("2") } };
    struct labels ls = relabel_alert(&f, own, ARRAY_LEN(own));
    assert_int_equal(ls.n, 3);
    assert_true(labels_has(ls, STR("alertname")));
    assert_true(labels_has(ls, STR("aXb")));
    assert_true(str_eq(labels_get(ls, STR("ruler")), STR("$1 $HOME \\n"))); /* the ruler's wins */
    teardown(&f);
}

static void invalid_ruler_label_flags_are_rejected(void **state)
{
    static const char *const bad[] = { "a", "a=b", "=\"b\"", "a=\"b", "a=" };
    struct arena arena;
    struct labels ls;
    struct err err;
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        const struct str one = str_c(bad[i]);
        const struct str_list flags = { &one, 1 };
        assert_false(ruler_labels_parse(&arena, &flags, &ls, &err));
    }
    arena_deinit(&arena);
}

static void alertmanager_url_flags_are_parsed(void **state)
{
    const struct str urls[] = { STR("http://user:pw@am:9093/prefix"), STR("dns+https://am"),
                                STR("dnssrv+http://_web._tcp.am") };
    struct fixture f = { 0 };
    (void)state;
    arena_init(&f.arena, ARENA_NO_LIMIT);

    f.ruler.alertmanager_urls = (struct str_list){ urls, ARRAY_LEN(urls) };
    f.ruler.send_timeout_ms = 10000;
    load(&f);
    const struct alertmanager_config *c = f.config->prometheus->alerting.alertmanagers;
    assert_int_equal(f.config->prometheus->alerting.alertmanagers_count, 3);
    assert_str(c[0].path_prefix, "/prefix");
    assert_true(c[0].timeout_ms == 10000);
    assert_str(c[0].http.basic_auth->password, "pw");
    assert_str(c[1].scheme, "https");

    /* The "dns+" URL has no port and gets the default one. */
    assert_non_null(strstr(arena_cstr(&f.arena, buf_view(&f.text)), "port: 9093"));

    /* A URL needs a scheme and a host. */
    f.ruler.alertmanager_urls = (struct str_list){ &STR("am:9093"), 1 };
    assert_null(ruler_config_build(&f.ruler, &f.err));
    f.ruler.alertmanager_urls = (struct str_list){ &STR("/am"), 1 };
    assert_null(ruler_config_build(&f.ruler, &f.err));
    teardown(&f);
}

static void alertmanagers_config_file_is_parsed(void **state)
{
    struct fixture f = { 0 };
    (void)state;
    arena_init(&f.arena, ARENA_NO_LIMIT);
    f.ruler.alertmanagers.yaml =
        STR("alertmanagers:\n- http_config: {bearer_token: secret, tls_config: "
            "{insecure_skip_verify: true}, transport_config: {max_idle_conns: 1}}\n"
            "  static_configs: ['am:9093', 'dns+b:1']\n  file_sd_configs: [{files: ['*.json'], "
            "refresh_interval: 1m}]\n  scheme: https\n  timeout: 3s\n");
    load(&f);
    const struct alertmanager_config *config = f.config->prometheus->alerting.alertmanagers;
    assert_true(config->timeout_ms == 3000);
    assert_true(config->http.tls_config.insecure_skip_verify);
    assert_str(config->http.authorization->credentials, "secret");
    teardown(&f);
}

static void invalid_ruler_config_files_are_rejected(void **state)
{
    static const char *const bad[] = { "alertmanager: []", "- a", "alertmanagers: {a: 1}",
                                       "alertmanagers: [{api_version: v1}]",
                                       "alertmanagers: [{port: 1}]" };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        const struct ruler_config ruler = { .alertmanagers = { STR("am.yml"), str_c(bad[i]) } };
        struct err err = { 0 };
        assert_null(ruler_config_build(&ruler, &err));
    }
}

static void ruler_alert_source_template_is_split_at_expression(void **state)
{
    static const char *const bad[] = { "/graph", "/{{.Other}}", "/{{.Expr}}/{{.Expr}}", "/}}{{",
                                       "/{{.Expr" };
    struct str before, after;
    struct err err;
    (void)state;
    assert_true(ruler_template_split(STR("/a?b={{ .Expr }}&c"), &before, &after, &err));
    assert_str(before, "/a?b=");
    assert_str(after, "&c");
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(ruler_template_split(str_c(bad[i]), &before, &after, &err));
}

static void ruler_querier_settings_are_parsed(void **state)
{
    struct arena arena;
    struct ruler_peers peers;
    struct err err;
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);

    assert_true(ruler_querier_parse(&arena, STR("dns+q:9090"), &peers, &err));
    assert_str(peers.addresses.v[0], "dns+q:9090");
    assert_str(peers.scheme, "http");
    assert_true(ruler_querier_parse(&arena, STR("https://q/thanos"), &peers, &err));
    assert_str(peers.path_prefix, "/thanos");
    assert_str(peers.scheme, "https");
    assert_false(ruler_querier_parse(&arena, STR("ftp://q"), &peers, &err));
    assert_false(ruler_querier_parse(&arena, STR(""), &peers, &err));
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ruler_labels_are_applied_to_alerts),
        cmocka_unit_test(invalid_ruler_label_flags_are_rejected),
        cmocka_unit_test(alertmanager_url_flags_are_parsed),
        cmocka_unit_test(alertmanagers_config_file_is_parsed),
        cmocka_unit_test(invalid_ruler_config_files_are_rejected),
        cmocka_unit_test(ruler_querier_settings_are_parsed),
        cmocka_unit_test(ruler_alert_source_template_is_split_at_expression),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
