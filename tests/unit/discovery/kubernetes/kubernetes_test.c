/* Lists and watches as the API server answers them; what becomes of labels is the conformance runner's. */
#include "base/log.h"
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

static void begin(struct hand *h)
{
    hand_begin(h, &kubernetes_kind, "{role: service, api_server: 'http://k'}");
    hand_start(h);
}

/* The bytes in two pieces; false: the mechanism wants no more. */
static bool stream(struct hand *h, struct ask *a, const char *text)
{
    struct str s = str_c(text);
    return h->m->type->piece(hand_enter(h), a, str_sub(s, 0, s.n / 2)) &&
           h->m->type->piece(hand_enter(h), a, str_from(s, s.n / 2));
}

static void list(struct hand *h, const char *url, const char *text)
{
    struct ask *a = hand_take(h, url);
    assert_true(stream(h, a, text));
    hand_answer(h, a, 200, NULL, NULL, STR_EMPTY);
}

static void a_list_comes_in_pages_and_is_told_when_it_is_complete(void **state)
{
    struct hand h;
    (void)state;
    begin(&h);
    list(&h, "/api/v1/services?limit=500&resourceVersion=0",
         LIST("5", ",\"continue\":\"c/d\"", SERVICE("a", "1")));
    assert_string_equal(hand_targets(&h), "");
    list(&h, "/api/v1/services?limit=500&continue=c%2Fd", LIST("6", "", SERVICE("b", "2")));
    assert_string_equal(hand_targets(&h), TARGET("a") TARGET("b"));
    hand_take(&h, "watch=true&resourceVersion=6")->next = NULL;
    hand_end(&h);
}

static void a_watch_goes_on_where_it_was(void **state)
{
    struct hand h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
    struct ask *a = hand_take(&h, "resourceVersion=5");
    assert_true(stream(&h, a,
                       "{\"type\":\"ADDED\",\"object\":" SERVICE(
                           "b", "7") "}\n"
                                     "{\"type\":\"DELETED\",\"object\":" SERVICE(
                                         "a", "8") "}\n"
                                                   "{\"type\":\"BOOKMARK\",\"object\":{"
                                                   "\"metadata\":{\"resourceVersion\":\"9\"}}}\n"));
    assert_string_equal(hand_targets(&h), TARGET("b"));
    hand_answer(&h, a, 200, NULL, NULL, STR_EMPTY);
    a = hand_take(&h, "resourceVersion=9");
    hand_answer(&h, a, 0, NULL, NULL, STR("connection refused")); /* later, and not a list */
    assert_true(h.m->wake.ms > h.now.ms);
    hand_wake(&h);
    assert_non_null(hand_take(&h, "resourceVersion=9"));
    hand_end(&h);
}

#define BOOKMARK(version)                                                                          \
    "{\"type\":\"BOOKMARK\",\"object\":{\"metadata\":{\"resourceVersion\":\"" version "\"}}}\n"

static void a_server_that_fell_silent_is_asked_again(void **state)
{
    struct hand h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
    struct ask *a = hand_take(&h, "resourceVersion=5");
    assert_true(h.m->wake.ms == MONO_NEVER.ms); /* not every server sends bookmarks */
    assert_true(stream(&h, a, BOOKMARK("6")));
    h.now = mono_add(h.now, 60000);
    assert_true(stream(&h, a, BOOKMARK("7")));
    hand_wake(&h);
    assert_null(h.m->asks); /* it was heard in between */
    hand_wake(&h);
    assert_ptr_equal(h.m->dropped, a);
    hand_land(&h);
    hand_take(&h, "resourceVersion=7");
    assert_string_equal(hand_targets(&h), TARGET("a"));
    hand_end(&h);
}

static void a_forgotten_version_lists_again_and_drops_what_is_gone(void **state)
{
    struct hand h;
    (void)state;
    begin(&h);
    list(&h, "limit", LIST("5", "", SERVICE("a", "1") "," SERVICE("b", "2")));
    struct ask *a = hand_take(&h, "watch");
    h.now.ms += 5000;
    assert_false(
        stream(&h, a, "{\"type\":\"ERROR\",\"object\":{\"code\":410,\"reason\":\"Expired\"}}\n"));
    hand_answer(&h, a, 200, NULL, NULL, STR_EMPTY);
    assert_string_equal(hand_targets(&h), TARGET("a") TARGET("b"));
    a = hand_take(&h, "limit=500");
    assert_false(
        str_contains(a->url, STR("resourceVersion"))); /* the server's memory is what was too old */
    assert_true(stream(&h, a, LIST("9", "", SERVICE("b", "2") "," SERVICE("c", "8"))));
    assert_string_equal(hand_targets(&h), TARGET("a") TARGET("b") TARGET("c"));
    hand_answer(&h, a, 200, NULL, NULL, STR_EMPTY);
    assert_string_equal(hand_targets(&h), TARGET("b") TARGET("c"));
    hand_end(&h);
}

static void an_error_in_a_watch_lists_again_unless_the_server_is_busy(void **state)
{
    static const char *const events[][2] = {
        { "{\"type\":\"ERROR\",\"object\":{\"code\":504}}\n", "limit=500" },
        { "{\"type\":\"ADDED\",\"object\":null}\n", "limit=500" },
        { "{\"type\":\"ERROR\",\"object\":{\"code\":429}}\n", "watch=true" },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(events); i++) {
        struct hand h;
        begin(&h);
        list(&h, "limit", LIST("5", "", SERVICE("a", "1")));
        struct ask *a = hand_take(&h, "watch");
        assert_false(stream(&h, a, events[i][0]));
        hand_answer(&h, a, 200, NULL, NULL, STR_EMPTY);
        hand_wake(&h);
        hand_take(&h, events[i][1]);
        assert_string_equal(hand_targets(&h), TARGET("a"));
        hand_end(&h);
    }
}

static void a_refusal_says_why(void **state)
{
    struct hand h;
    (void)state;
    begin(&h);
    struct ask *a = hand_take(&h, "limit");
    assert_true(stream(&h, a,
                       "{\"kind\":\"Status\",\"status\":\"Failure\",\"message\":\"services is "
                       "forbidden: User x cannot\",\"code\":403}"));
    int ends[2];
    char line[512] = { 0 };
    assert_int_equal(pipe(ends), 0);
    log_set_fd(ends[1]);
    hand_answer(&h, a, 403, NULL, NULL, STR_EMPTY);
    log_set_fd(STDERR_FILENO);
    assert_true(read(ends[0], line, sizeof line - 1) > 0);
    assert_non_null(strstr(line, "403 Forbidden: services is forbidden: User x cannot"));
    close(ends[0]);
    close(ends[1]);
    hand_end(&h);
}

static void refusals_are_repeated_less_and_less_often(void **state)
{
    struct hand h;
    int64_t last = 0;
    (void)state;
    begin(&h);
    for (int i = 0; i < 12; i++) {
        hand_answer(&h, hand_take(&h, "limit"), 403, NULL, NULL, STR("{}"));
        int64_t wait = h.m->wake.ms - h.now.ms;
        assert_true(wait >= 800 && wait <= 60000 && (i > 4 || wait > last));
        last = wait;
        hand_wake(&h);
    }
    assert_int_equal(counter_get(&h.world.stats->kubernetes_failures), 12);
    hand_end(&h);
}

static void a_kubeconfig_says_where_and_who(void **state)
{
    static const char config[] = "current-context: b\n"
                                 "contexts: [{name: a, context: {cluster: x, user: x}}, {name: b, "
                                 "context: {cluster: c, user: u}}]\n"
                                 "clusters: [{name: c, cluster: {server: 'https://k:6443/', "
                                 "certificate-authority: ca.crt}}]\n"
                                 "users: [{name: u, user: {token: t0k, client-certificate-data: "
                                 "Y2VydA==, client-key: /key}}]\n";
    struct hand h;
    (void)state;
    hand_begin(&h, &kubernetes_kind, "{role: node, kubeconfig_file: /etc/kube/config}");
    memfs_put(h.files, STR("/etc/kube/config"), str_c(config));
    hand_start(&h);
    struct ask *a = hand_take(&h, "https://k:6443/api/v1/nodes?");
    assert_true(str_eq(a->http->authorization->credentials, STR("t0k")));
    assert_true(str_eq(a->http->tls_config.ca_file, STR("/etc/kube/ca.crt")));
    assert_true(str_eq(a->http->tls_config.cert, STR("cert")));
    assert_true(str_eq(a->http->tls_config.key_file, STR("/key")));
    hand_end(&h);
}

static void without_a_server_the_own_cluster_is_asked(void **state)
{
    static const char *const environ[] = { "KUBERNETES_SERVICE_HOST=fd00::1",
                                           "KUBERNETES_SERVICE_PORT=443", NULL };
    struct hand h;
    (void)state;
    hand_begin(&h, &kubernetes_kind,
               "{role: pod, namespaces: {own_namespace: true, names: [other]}}");
    memfs_put(h.files, STR("/var/run/secrets/kubernetes.io/serviceaccount/namespace"), STR("mine"));
    h.world.environ = environ;
    hand_start(&h);
    assert_non_null(hand_take(&h, "https://[fd00::1]:443/api/v1/namespaces/other/pods?"));
    struct ask *a = hand_take(&h, "https://[fd00::1]:443/api/v1/namespaces/mine/pods?");
    assert_true(str_eq(a->http->authorization->credentials_file,
                       STR("/var/run/secrets/kubernetes.io/serviceaccount/token")));
    hand_end(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_list_comes_in_pages_and_is_told_when_it_is_complete),
        cmocka_unit_test(a_watch_goes_on_where_it_was),
        cmocka_unit_test(a_server_that_fell_silent_is_asked_again),
        cmocka_unit_test(a_forgotten_version_lists_again_and_drops_what_is_gone),
        cmocka_unit_test(an_error_in_a_watch_lists_again_unless_the_server_is_busy),
        cmocka_unit_test(a_refusal_says_why),
        cmocka_unit_test(refusals_are_repeated_less_and_less_often),
        cmocka_unit_test(a_kubeconfig_says_where_and_who),
        cmocka_unit_test(without_a_server_the_own_cluster_is_asked),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
