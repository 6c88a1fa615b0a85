/* Builds the configuration of a ruler from its flags and YAML inputs. */
#include "thanos/ruler_config.h"

#include "config/config.h"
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

static struct str_list list(struct arena *a, const char *one, const char *two)
{
    struct str *v = arena_alloc_array(a, 2, sizeof *v);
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
static struct labels sent(struct fixture *f, struct label *v, size_t n)
{
    const struct alerting_config *c = &f->config->prometheus.alerting;
    const struct alert_spec alert = { .labels = labels_normalize(v, n) };
    struct alert_spec out = { 0 };
    assert_int_equal(notifier_relabel(c->alert_relabel, c->alert_relabel_count,
                                      f->config->global.prometheus.external, &f->arena, &alert, 1,
                                      &out),
                     1);
    return out.labels;
}

static void ruler_labels_are_applied_to_alerts(void **state)
{
    struct fixture f = { 0 };
    (void)state;
    arena_init(&f.arena, ARENA_NO_LIMIT);
    const struct str_list flags = list(&f.arena, "replica=\"x\"", "ruler=`$1 $HOME \\n`");
    assert_true(ruler_labels_parse(&f.arena, &flags, &f.ruler.labels, &f.err));
    f.ruler.dropped = list(&f.arena, "replica", "a.b");
    load(&f);
    assert_int_equal(f.config->global.prometheus.evaluation_interval_ms, 90000);
    assert_true(labels_eq(f.config->global.prometheus.external, f.ruler.labels));
    struct label own[] = { { STR("alertname"), STR("A") },
                           { STR("replica"), STR("y") },
                           { STR("ruler"), STR("mine") },
                           { STR("a.b"), STR("1") },
                           { STR("aXb"), STR("2") } };
    struct labels ls = sent(&f, own, ARRAY_LEN(own));
    assert_int_equal(ls.n, 3);
    assert_true(labels_has(ls, STR("alertname")) && labels_has(ls, STR("aXb")));
    assert_true(str_eq(labels_get(ls, STR("ruler")), STR("$1 $HOME \\n"))); /* the ruler's wins */
    teardown(&f);
}

static void invalid_ruler_label_flags_are_rejected(void **state)
{
    static const char *const bad[] = { "a", "a=b", "=\"b\"", "a=\"b", "a=" };
    struct arena a;
    struct labels ls;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        const struct str one = str_c(bad[i]);
        const struct str_list flags = { &one, 1 };
        assert_false(ruler_labels_parse(&a, &flags, &ls, &err));
    }
    arena_deinit(&a);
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
    const struct alertmanager_config *c = f.config->prometheus.alerting.alertmanagers;
    assert_int_equal(f.config->prometheus.alerting.alertmanagers_count, 3);
    assert_true(str_eq(c[0].path_prefix, STR("/prefix")) && c[0].timeout_ms == 10000 &&
                str_eq(c[0].http.basic_auth->password, STR("pw")));
    assert_true(str_eq(c[1].scheme, STR("https")));
    assert_non_null(strstr(arena_cstr(&f.arena, buf_view(&f.text)), "port: 9093"));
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
    const struct alertmanager_config *c = f.config->prometheus.alerting.alertmanagers;
    assert_true(c->timeout_ms == 3000 && c->http.tls_config.insecure_skip_verify &&
                str_eq(c->http.authorization->credentials, STR("secret")));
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
    assert_true(ruler_template_split(STR("/a?b={{ .Expr }}&c"), &before, &after, &err) &&
                str_eq(before, STR("/a?b=")) && str_eq(after, STR("&c")));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(ruler_template_split(str_c(bad[i]), &before, &after, &err));
}

static void ruler_querier_settings_are_parsed(void **state)
{
    struct arena a;
    struct ruler_peers p;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(ruler_querier_parse(&a, STR("dns+q:9090"), &p, &err) &&
                str_eq(p.addresses.v[0], STR("dns+q:9090")) && str_eq(p.scheme, STR("http")));
    assert_true(ruler_querier_parse(&a, STR("https://q/thanos"), &p, &err) &&
                str_eq(p.path_prefix, STR("/thanos")) && str_eq(p.scheme, STR("https")));
    assert_false(ruler_querier_parse(&a, STR("ftp://q"), &p, &err));
    assert_false(ruler_querier_parse(&a, STR(""), &p, &err));
    arena_deinit(&a);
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
