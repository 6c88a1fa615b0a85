/* Tests the list and watch protocol against simulated API server responses. The conformance tests
 * cover the labels. */
#include "base/log.h"
#include "discovery/kubernetes/watch.h"
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

#include <string.h>
#include <unistd.h>

#define SERVICE(name, version)                                                                     \
    "{\"metadata\":{\"name\":\"" name "\",\"namespace\":\"n\",\"resourceVersion\":\"" version      \
    "\"},\"spec\":{\"type\":\"T\",\"ports\":[{\"port\":1}]}}"
#define TARGET(name)                                                                               \
    "{__address__=\"" name                                                                         \
    ".n.svc:1\", __meta_kubernetes_namespace=\"n\", __meta_kubernetes_service_name=\"" name        \
    "\", __meta_kubernetes_service_port_number=\"1\", __meta_kubernetes_service_type=\"T\"}\n"
#define LIST(version, more, items)                                                                 \
    "{\"items\":[" items "],\"metadata\":{\"resourceVersion\":\"" version "\"" more "}}"

static void begin(struct sd_fixture *h)
{
    sd_fixture_begin(h, &kubernetes_kind, "{role: service, api_server: 'http://k'}");
    sd_fixture_start(h);
}

/* Delivers the text in two chunks. Returns false if the mechanism ends the request. */
static bool stream(struct sd_fixture *h, struct sd_request *a, const char *text)
{
    struct str s = str_c(text);
    return h->m->type->on_data(sd_fixture_enter(h), a, str_sub(s, 0, s.n / 2)) &&
           h->m->type->on_data(sd_fixture_enter(h), a, str_from(s, s.n / 2));
}

static void list(struct sd_fixture *h, const char *url, const char *text)
{
    struct sd_request *a = sd_fixture_pop_request(h, url);
    assert_true(stream(h, a, text));
    sd_fixture_respond(h, a, 200, NULL, NULL, STR_EMPTY);
}

static void kubernetes_paginated_list_is_published_when_complete(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h);
    list(&h, "/api/v1/services?limit=500&resourceVersion=0",
         LIST("5", ",\"continue\":\"c/d\"", SERVICE("a", "1")));
    assert_string_equal(sd_fixture_targets(&h), "");
    list(&h, "/api/v1/services?limit=500&continue=c%2Fd", LIST("6", "", SERVICE("b", "2")));
    assert_string_equal(sd_fixture_targets(&h), TARGET("a") TARGET("b"));
    sd_fixture_pop_request(&h, "watch=true&resourceVersion=6")->next = NULL;
    sd_fixture_end(&h);
}

static void kubernetes_objects_over_the_limit_are_counted(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
    struct sd_request *a = sd_fixture_pop_request(&h, "resourceVersion=5");
    struct k8s_watch *w = a->user_data;

    /* A million real objects would take too long, so the test only raises the count. */
    w->objects.count = K8S_OBJECTS_MAX;
    assert_true(stream(&h, a, "{\"type\":\"ADDED\",\"object\":" SERVICE("b", "7") "}\n"));
    w->objects.count = 1;

    assert_string_equal(sd_fixture_targets(&h), TARGET("a"));
    assert_int_equal(counter_get(&h.m->env->stats->kubernetes_objects_dropped), 1);
    sd_fixture_end(&h);
}

static void kubernetes_watch_resumes_from_last_version(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
    struct sd_request *a = sd_fixture_pop_request(&h, "resourceVersion=5");
    assert_true(stream(&h, a,
                       "{\"type\":\"ADDED\",\"object\":" SERVICE(
                           "b", "7") "}\n"
                                     "{\"type\":\"DELETED\",\"object\":" SERVICE(
                                         "a", "8") "}\n"
                                                   "{\"type\":\"BOOKMARK\",\"object\":{"
                                                   "\"metadata\":{\"resourceVersion\":\"9\"}}}\n"));
    assert_string_equal(sd_fixture_targets(&h), TARGET("b"));
    sd_fixture_respond(&h, a, 200, NULL, NULL, STR_EMPTY);
    a = sd_fixture_pop_request(&h, "resourceVersion=9");

    /* The watch is retried later, without a new list. */
    sd_fixture_respond(&h, a, 0, NULL, NULL, STR("connection refused"));
    assert_true(h.m->wake.ms > h.now.ms);
    sd_fixture_wake(&h);
    assert_non_null(sd_fixture_pop_request(&h, "resourceVersion=9"));
    sd_fixture_end(&h);
}

#define BOOKMARK(version)                                                                          \
    "{\"type\":\"BOOKMARK\",\"object\":{\"metadata\":{\"resourceVersion\":\"" version "\"}}}\n"

static void kubernetes_idle_watch_is_restarted(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
    struct sd_request *a = sd_fixture_pop_request(&h, "resourceVersion=5");
    assert_true(h.m->wake.ms == MONO_NEVER.ms); /* Not every server sends bookmarks. */
    assert_true(stream(&h, a, BOOKMARK("6")));
    h.now = mono_add(h.now, 60000);
    assert_true(stream(&h, a, BOOKMARK("7")));
    sd_fixture_wake(&h);
    assert_null(h.m->requests); /* Data arrived in the meantime. */
    sd_fixture_wake(&h);
    assert_ptr_equal(h.m->dropped, a);
    sd_fixture_free_cancelled(&h);
    sd_fixture_pop_request(&h, "resourceVersion=7");
    assert_string_equal(sd_fixture_targets(&h), TARGET("a"));
    sd_fixture_end(&h);
}

static void kubernetes_sd_relists_after_expired_resource_version(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1") "," SERVICE("b", "2")));
    struct sd_request *a = sd_fixture_pop_request(&h, "watch");
    h.now.ms += 5000;
    assert_false(
        stream(&h, a, "{\"type\":\"ERROR\",\"object\":{\"code\":410,\"reason\":\"Expired\"}}\n"));
    sd_fixture_respond(&h, a, 200, NULL, NULL, STR_EMPTY);
    assert_string_equal(sd_fixture_targets(&h), TARGET("a") TARGET("b"));
    a = sd_fixture_pop_request(&h, "limit=500");

    /* The new list bypasses the server's cache, which was out of date. */
    assert_false(str_contains(a->url, STR("resourceVersion")));
    assert_true(stream(&h, a, LIST("9", "", SERVICE("b", "2") "," SERVICE("c", "8"))));
    assert_string_equal(sd_fixture_targets(&h), TARGET("a") TARGET("b") TARGET("c"));
    sd_fixture_respond(&h, a, 200, NULL, NULL, STR_EMPTY);
    assert_string_equal(sd_fixture_targets(&h), TARGET("b") TARGET("c"));
    sd_fixture_end(&h);
}

static void kubernetes_watch_error_relists_unless_server_is_busy(void **state)
{
    static const char *const events[][2] = {
        { "{\"type\":\"ERROR\",\"object\":{\"code\":504}}\n", "limit=500" },
        { "{\"type\":\"ADDED\",\"object\":null}\n", "limit=500" },
        { "{\"type\":\"ERROR\",\"object\":{\"code\":429}}\n", "watch=true" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        struct sd_fixture h;
        begin(&h);
        list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
        struct sd_request *a = sd_fixture_pop_request(&h, "watch");
        assert_false(stream(&h, a, events[i][0]));
        sd_fixture_respond(&h, a, 200, NULL, NULL, STR_EMPTY);
        sd_fixture_wake(&h);
        sd_fixture_pop_request(&h, events[i][1]);
        assert_string_equal(sd_fixture_targets(&h), TARGET("a"));
        sd_fixture_end(&h);
    }
}

static void rejected_kubernetes_list_reports_server_message(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h);
    struct sd_request *a = sd_fixture_pop_request(&h, "limit");
    assert_true(stream(&h, a,
                       "{\"kind\":\"Status\",\"status\":\"Failure\",\"message\":\"services is "
                       "forbidden: User x cannot\",\"code\":403}"));
    int ends[2];
    char line[512] = { 0 };
    assert_int_equal(pipe(ends), 0);
    log_set_fd(ends[1]);
    sd_fixture_respond(&h, a, 403, NULL, NULL, STR_EMPTY);
    log_set_fd(STDERR_FILENO);
    assert_true(read(ends[0], line, sizeof line - 1) > 0);
    assert_non_null(strstr(line, "403 Forbidden: services is forbidden: User x cannot"));
    close(ends[0]);
    close(ends[1]);
    sd_fixture_end(&h);
}

static void rejected_kubernetes_requests_are_retried_with_backoff(void **state)
{
    struct sd_fixture h;
    int64_t last = 0;
    (void)state;
    begin(&h);
    for (int i = 0; i < 12; i++) {
        sd_fixture_respond(&h, sd_fixture_pop_request(&h, "limit"), 403, NULL, NULL, STR("{}"));
        int64_t wait = h.m->wake.ms - h.now.ms;
        assert_true(wait >= 800 && wait <= 60000 && (i > 4 || wait > last));
        last = wait;
        sd_fixture_wake(&h);
    }
    assert_int_equal(counter_get(&h.env.stats->kubernetes_failures), 12);
    sd_fixture_end(&h);
}

static void kubeconfig_sets_server_and_credentials(void **state)
{
    static const char config[] = "current-context: b\n"
                                 "contexts: [{name: a, context: {cluster: x, user: x}}, {name: b, "
                                 "context: {cluster: c, user: u}}]\n"
                                 "clusters: [{name: c, cluster: {server: 'https://k:6443/', "
                                 "certificate-authority: ca.crt}}]\n"
                                 "users: [{name: u, user: {token: t0k, client-certificate-data: "
                                 "Y2VydA==, client-key: /key}}]\n";
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &kubernetes_kind, "{role: node, kubeconfig_file: /etc/kube/config}");
    memfs_put(h.files, STR("/etc/kube/config"), str_c(config));
    sd_fixture_start(&h);
    struct sd_request *a = sd_fixture_pop_request(&h, "https://k:6443/api/v1/nodes?");
    assert_true(str_eq(a->http->authorization->credentials, STR("t0k")));
    assert_true(str_eq(a->http->tls_config.ca_file, STR("/etc/kube/ca.crt")));
    assert_true(str_eq(a->http->tls_config.cert, STR("cert")));
    assert_true(str_eq(a->http->tls_config.key_file, STR("/key")));
    sd_fixture_end(&h);
}

static void missing_kubernetes_api_server_uses_in_cluster_config(void **state)
{
    static const char *const environ[] = { "KUBERNETES_SERVICE_HOST=fd00::1",
                                           "KUBERNETES_SERVICE_PORT=443", NULL };
    struct sd_fixture h;
    (void)state;
    sd_fixture_begin(&h, &kubernetes_kind,
                     "{role: pod, namespaces: {own_namespace: true, names: [other]}}");
    memfs_put(h.files, STR("/var/run/secrets/kubernetes.io/serviceaccount/namespace"), STR("mine"));
    h.env.environ = environ;
    sd_fixture_start(&h);
    assert_non_null(
        sd_fixture_pop_request(&h, "https://[fd00::1]:443/api/v1/namespaces/other/pods?"));
    struct sd_request *a =
        sd_fixture_pop_request(&h, "https://[fd00::1]:443/api/v1/namespaces/mine/pods?");
    assert_true(str_eq(a->http->authorization->credentials_file,
                       STR("/var/run/secrets/kubernetes.io/serviceaccount/token")));
    sd_fixture_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(kubernetes_paginated_list_is_published_when_complete),
        cmocka_unit_test(kubernetes_objects_over_the_limit_are_counted),
        cmocka_unit_test(kubernetes_watch_resumes_from_last_version),
        cmocka_unit_test(kubernetes_idle_watch_is_restarted),
        cmocka_unit_test(kubernetes_sd_relists_after_expired_resource_version),
        cmocka_unit_test(kubernetes_watch_error_relists_unless_server_is_busy),
        cmocka_unit_test(rejected_kubernetes_list_reports_server_message),
        cmocka_unit_test(rejected_kubernetes_requests_are_retried_with_backoff),
        cmocka_unit_test(kubeconfig_sets_server_and_credentials),
        cmocka_unit_test(missing_kubernetes_api_server_uses_in_cluster_config),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
