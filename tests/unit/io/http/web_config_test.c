/* Tests the web and cluster TLS configuration files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/web_config.h"

#define HASH "$2y$10$abcdefghijklmnopqrstuuABCDEFGHIJKLMNOPQRSTUVWXYZabcdef"

static void rejects(const char *text, const char *want)
{
    struct arena arena;
    struct web_config config;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);
    if (web_config_parse(&arena, str_c(text), STR("/etc"), /*notices=*/NULL, &config, &err))
        fail_msg("`%s` was taken", text);
    assert_string_equal(err.text, want);
    arena_deinit(&arena);
}

static void complete_web_config_is_parsed(void **state)
{
    (void)state;
    struct arena arena;
    struct notices notices;
    struct web_config config;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);

    notices_init(&notices);
    assert_true(web_config_parse(
        &arena,
        STR("tls_server_config: {cert_file: c.pem, key: KEY, client_auth_type: "
            "RequireAndVerifyClientCert,\n"
            "  client_ca_file: /ca, cipher_suites: [TLS_AES_128_GCM_SHA256], min_version: TLS13}\n"
            "http_server_config: {http2: false, headers: {X-Frame-Options: deny}}\n"
            "basic_auth_users: {a: '" HASH "'}\nrate_limit: {interval: 100ms, burst: 5}\n"),
        STR("/etc"), &notices, &config, &err));
    assert_true(config.tls_enabled);
    assert_true(str_eq(config.tls.cert_file, STR("/etc/c.pem")));
    assert_true(str_eq(config.tls.client_ca_file, STR("/ca")));
    assert_int_equal(config.tls.client_auth, WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY);
    assert_int_equal(config.tls.min_version, HTTP_TLS_13);
    assert_int_equal(config.tls.max_version, HTTP_TLS_13);
    assert_true(config.tls.prefer_server_cipher_suites);
    assert_int_equal(config.rate_limit.interval_ns, 100000000);
    assert_true(str_eq(str_map_get(&config.users, STR("a")), STR(HASH)));
    assert_int_equal(notices.n, 1);
    notices_deinit(&notices);
    arena_deinit(&arena);
}

static void empty_web_config_disables_all_features(void **state)
{
    (void)state;
    struct arena arena;
    struct web_config config;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);
    assert_true(
        web_config_parse(&arena, STR("# nothing\n"), STR("/etc"), /*notices=*/NULL, &config, &err));
    assert_false(config.tls_enabled);
    assert_true(config.users.n == 0);
    assert_true(config.http.http2);
    arena_deinit(&arena);
}

static void web_config_errors_match_exporter_toolkit(void **state)
{
    (void)state;
    rejects("foo: 1", "line 1: foo: unknown key");
    rejects("tls_server_config: {foo: 1}", "line 1: tls_server_config.foo: unknown key");
    rejects("tls_server_config: {key_file: a}",
            "line 1: tls_server_config: missing one of cert or cert_file");
    rejects("tls_server_config: {cert: a}",
            "line 1: tls_server_config: missing one of key or key_file");
    rejects("tls_server_config: {cert: a, key: b, client_auth_type: X}",
            "line 1: tls_server_config: Invalid ClientAuth: X");
    rejects(
        "tls_server_config: {cert: a, key: b, client_ca: c}",
        "line 1: tls_server_config: client CA's have been configured without a Client Auth Policy");
    rejects("tls_server_config: {cipher_suites: [a]}",
            "line 1: tls_server_config.cipher_suites: unknown cipher: a");
    rejects("tls_server_config: {curve_preferences: [a]}",
            "line 1: tls_server_config.curve_preferences: unknown curve: a");
    rejects("tls_server_config: {min_version: TLS9}",
            "line 1: tls_server_config.min_version: unknown TLS version: TLS9; expected one of "
            "TLS10, TLS11, TLS12, TLS13");
    rejects("http_server_config: {headers: {X-Foo: a}}",
            "line 1: http_server_config: HTTP header \"X-Foo\" can not be configured");
    rejects("http_server_config: {headers: {X-Frame-Options: a}}",
            "line 1: http_server_config: invalid value for X-Frame-Options. Expected one of: "
            "[\"deny\" \"sameorigin\"], but got: \"a\"");
    rejects("http_server_config: {headers: {X-Content-Type-Options: a}}",
            "line 1: http_server_config: invalid value for X-Content-Type-Options. Expected one "
            "of: [\"nosniff\"], but got: \"a\"");
    rejects("basic_auth_users: {a: b}", "line 1: basic_auth_users.a: expected a bcrypt hash of the "
                                        "password; create one with: htpasswd -nBC 10 USER");
}

/* The client section has defaults and may be omitted, but it must not be null. */
static void cluster_tls_requires_server_and_client_sections(void **state)
{
    (void)state;
    struct arena arena;
    struct cluster_tls_config config;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);

    assert_true(cluster_tls_config_parse(&arena,
                                         STR("tls_server_config: {cert_file: c, key_file: k}\n"),
                                         STR("/m"), /*notices=*/NULL, &config, &err));
    assert_true(str_eq(config.server.cert_file, STR("/m/c")));
    assert_true(config.client.ca_file.n == 0);
    assert_false(cluster_tls_config_parse(&arena, STR("tls_client_config: {}\n"), STR("/m"),
                                          /*notices=*/NULL, &config, &err));
    assert_string_equal(err.text, "missing 'tls_server_config' entry in the TLS configuration");
    assert_false(cluster_tls_config_parse(
        &arena, STR("tls_server_config: {cert: c, key: k}\ntls_client_config:\n"), STR("/m"),
        /*notices=*/NULL, &config, &err));
    assert_string_equal(err.text, "missing 'tls_client_config' entry in the TLS configuration");
    arena_deinit(&arena);
}

static void web_client_ca_is_valid_with_any_certificate_policy(void **state)
{
    (void)state;
    struct arena arena;
    struct web_config config;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);
    assert_true(web_config_parse(&arena,
                                 STR("tls_server_config: {cert: a, key: b, client_ca: c, "
                                     "client_auth_type: RequestClientCert}"),
                                 STR("/etc"), /*notices=*/NULL, &config, &err));
    assert_int_equal(config.tls.client_auth, WEB_CLIENT_AUTH_REQUEST);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(complete_web_config_is_parsed),
        cmocka_unit_test(empty_web_config_disables_all_features),
        cmocka_unit_test(web_config_errors_match_exporter_toolkit),
        cmocka_unit_test(cluster_tls_requires_server_and_client_sections),
        cmocka_unit_test(web_client_ca_is_valid_with_any_certificate_policy),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
