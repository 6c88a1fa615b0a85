/* Tests kubeconfig credential plugins without running one. The formats come from the authentication
 * chapter of the Kubernetes manual. The fixture's clock starts at 2023-11-14T22:13:21Z. */
#include "discovery/providers/registry.h"
#include "unit/discovery/mechanism_fixture.h"

#define VERSION "client.authentication.k8s.io/v1"
#define OUTPUT(status)                                                                             \
    "{\"apiVersion\":\"" VERSION "\",\"kind\":\"ExecCredential\",\"status\":{" status "}}"

/* Starts a provider with two watches. */
static void begin(struct sd_fixture *fixture)
{
    sd_fixture_begin(fixture, &kubernetes_kind,
                     "{role: pod, kubeconfig_file: /kube/config, namespaces: {names: [a, b]}}");
    memfs_put(fixture->files, STR("/kube/config"),
              STR("current-context: x\n"
                  "contexts: [{name: x, context: {cluster: c, user: u}}]\n"
                  "clusters: [{name: c, cluster: {server: 'https://k', certificate-authority-data:"
                  " Y2E=, extensions: [{name: client.authentication.k8s.io/exec, extension:"
                  " {n: [1]}}]}}]\n"
                  "users: [{name: u, user: {exec: {apiVersion: " VERSION ", command: bin/login,"
                  " args: [get, 1], env: [{name: A, value: b}], provideClusterInfo: true}}}]\n"));
    sd_fixture_start(fixture);
}

/* begin() watches the namespaces a and b. Its kubeconfig has the CA "ca" (Y2E=) and runs
 * `bin/login get 1` with A=b and cluster information. Both watches wait for a single run, whose
 * client certificate is then used. */
static void plugin_runs_once_for_all_watches(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture);

    struct sd_request *run = sd_fixture_pop_request(&fixture, "/kube/bin/login");
    assert_null(fixture.mechanism->requests);
    assert_int_equal(run->command.arguments.n, 3);
    assert_string_equal(run->command.arguments.v[2].p, "1");
    assert_string_equal(run->command.environment.v[0].p, "A=b");
    assert_string_equal(run->command.environment.v[1].p,
                        "KUBERNETES_EXEC_INFO={\"apiVersion\":\"" VERSION
                        "\",\"kind\":\"ExecCredential\",\"spec\":{\"interactive\":false,"
                        "\"cluster\":{\"server\":\"https://k\",\"certificate-authority-data\":"
                        "\"Y2E=\",\"config\":{\"n\":[1]}}}}");

    sd_fixture_respond(&fixture, run, 200, NULL, NULL,
                       STR(OUTPUT("\"clientCertificateData\":\"c\",\"clientKeyData\":\"k\"")));
    sd_fixture_pop_request(&fixture, "/namespaces/a/");
    const struct http_client_config *http =
        sd_fixture_pop_request(&fixture, "/namespaces/b/")->http;
    assert_null(http->authorization);
    assert_string_equal(http->tls_config.key.p, "k");
    assert_string_equal(http->tls_config.ca.p, "ca");
    sd_fixture_end(&fixture);
}

/* Ends the list request of a namespace with a status, and advances to the retry. */
static void fail_list(struct sd_fixture *fixture, const char *part, int status)
{
    sd_fixture_respond(fixture, sd_fixture_pop_request(fixture, part), status, NULL, NULL,
                       STR_EMPTY);
    sd_fixture_wake(fixture);
}

/* The provider watches the namespaces a and b, and "login" is its plugin. Token 1 expires after
 * 60 s. A retry reuses it before then, and runs the plugin afterwards. */
static void plugin_runs_again_after_expiry_or_401(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture);
    sd_fixture_reply(&fixture, "login",
                     OUTPUT("\"token\":\"1\",\"expirationTimestamp\":\"2023-11-14T22:14:21Z\""));
    struct sd_request *old = sd_fixture_pop_request(&fixture, "/namespaces/b/");

    fail_list(&fixture, "/namespaces/a/", 500);
    assert_string_equal(fixture.mechanism->requests->http->authorization->credentials.p, "1");

    fixture.now.ms += 60000;
    fail_list(&fixture, "/namespaces/a/", 500);
    sd_fixture_reply(&fixture, "login", OUTPUT("\"token\":\"2\""));
    assert_string_equal(fixture.mechanism->requests->http->authorization->credentials.p, "2");

    /* The rejection of the earlier token does not affect the current one. */
    assert_string_equal(old->http->authorization->credentials.p, "1");
    sd_fixture_respond(&fixture, old, 401, NULL, NULL, STR_EMPTY);
    sd_fixture_wake(&fixture);

    fail_list(&fixture, "/namespaces/b/", 401);
    sd_fixture_pop_request(&fixture, "login");
    sd_fixture_end(&fixture);
}

static void invalid_plugin_output_is_retried_with_backoff(void **state)
{
    static const char *const outputs[] = {
        "text",
        "{\"apiVersion\":\"other\",\"kind\":\"ExecCredential\",\"status\":{\"token\":\"t\"}}",
        OUTPUT(""),
        OUTPUT("\"token\":\"t\",\"clientKeyData\":\"k\""),
        OUTPUT("\"token\":\"a\\nb\""),
        OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"soon\""),
    };
    struct sd_fixture fixture;
    (void)state;
    begin(&fixture);

    for (size_t i = 0; i < ARRAY_LEN(outputs); i++) {
        sd_fixture_reply(&fixture, "login", outputs[i]);
        assert_null(fixture.mechanism->requests);
        assert_true(mono_before(fixture.now, fixture.mechanism->wake));
        sd_fixture_wake(&fixture);
    }
    sd_fixture_end(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(plugin_runs_once_for_all_watches),
        cmocka_unit_test(plugin_runs_again_after_expiry_or_401),
        cmocka_unit_test(invalid_plugin_output_is_retried_with_backoff),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
