/* Tests the validation of the http_config block. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/yaml/doc.h"
#include "io/http/client_config.h"
#include "lib/assert_values.h"

struct fixture {
    struct arena arena;
    struct yaml_doc doc;
    struct http_client_config c;
    struct err err;
};

static bool bind(struct fixture *f, const char *text)
{
    *f = (struct fixture){ 0 };
    arena_init(&f->arena, 1 << 20);
    struct binding binding = { .arena = &f->arena };
    return yaml_parse(&f->doc, str_c(text), &f->err) &&
           bind_document(&binding, &http_client_config_bind, f->doc.root, &f->c, &f->err);
}

static void release_fixture(struct fixture *f)
{
    yaml_doc_deinit(&f->doc);
    arena_deinit(&f->arena);
}

static void rejects(const char *text, const char *want)
{
    struct fixture f;
    if (bind(&f, text))
        fail_msg("`%s` was taken", text);
    assert_string_equal(f.err.text, want);
    release_fixture(&f);
}

static void multiple_http_auth_methods_are_rejected(void **state)
{
    (void)state;
    rejects("{bearer_token: a, bearer_token_file: b}",
            "line 1: at most one of bearer_token & bearer_token_file must be configured");
    rejects("{bearer_token: a, basic_auth: {}}",
            "line 1: at most one of basic_auth, oauth2, bearer_token & bearer_token_file must be "
            "configured");
    rejects("{basic_auth: {username: a, username_ref: b}}",
            "line 1: at most one of basic_auth username, username_file & username_ref must be "
            "configured");
    rejects("{basic_auth: {password: a, password_file: b}}",
            "line 1: at most one of basic_auth password, password_file & password_ref must be "
            "configured");
    rejects("{authorization: {}, bearer_token: a}",
            "line 1: authorization is not compatible with bearer_token & bearer_token_file");
    rejects("{authorization: {type: ' bAsIc '}}",
            "line 1: authorization type cannot be set to \"basic\", use \"basic_auth\" instead");
    rejects("{authorization: {}, basic_auth: {}}",
            "line 1: at most one of basic_auth, oauth2 & authorization must be configured");
    rejects("{oauth2: {client_id: a, token_url: b}, basic_auth: {}}",
            "line 1: at most one of basic_auth, oauth2 & authorization must be configured");
}

static void oauth2_requires_client_id_and_token_url(void **state)
{
    (void)state;
    rejects("{oauth2: {token_url: b}}", "line 1: oauth2 client_id must be configured");
    rejects("{oauth2: {client_id: a}}", "line 1: oauth2 token_url must be configured");
    rejects("{oauth2: {client_id: a, token_url: b, client_secret: c, client_secret_file: d}}",
            "line 1: at most one of oauth2 client_secret, client_secret_file & client_secret_ref "
            "must be configured using grant-type=client_credentials");
    rejects("{oauth2: {client_id: a, token_url: b, grant_type: '" HTTP_OAUTH2_GRANT_JWT
            "', signature_algorithm: X}}",
            "line 1: valid signature algorithms are RS256, RS384 and RS512");
    struct fixture f;

    /* A missing secret is not a configuration error. */
    assert_true(bind(&f, "{oauth2: {client_id: a, token_url: b}}"));
    release_fixture(&f);
}

static void conflicting_http_proxy_settings_are_rejected(void **state)
{
    (void)state;
    rejects("{no_proxy: a}",
            "line 1: if no_proxy is configured, proxy_url must also be configured");
    rejects("{proxy_from_environment: true, proxy_url: 'http://p'}",
            "line 1: if proxy_from_environment is configured, proxy_url must not be configured");
    rejects("{proxy_from_environment: true, no_proxy: a}",
            "line 1: if proxy_from_environment is configured, no_proxy must not be configured");
    rejects("{proxy_connect_header: {A: [b]}}",
            "line 1: if proxy_connect_header is configured, proxy_url or proxy_from_environment "
            "must also be configured");
    rejects("{oauth2: {client_id: a, token_url: b, no_proxy: c}}",
            "line 1: oauth2: if no_proxy is configured, proxy_url must also be configured");
}

static void http_config_certificate_and_key_require_each_other(void **state)
{
    (void)state;
    rejects("{tls_config: {ca: a, ca_file: b}}",
            "line 1: tls_config: at most one of ca, ca_file & ca_ref must be configured");
    rejects("{tls_config: {cert: a, cert_ref: b}}",
            "line 1: tls_config: at most one of cert, cert_file & cert_ref must be configured");
    rejects("{tls_config: {key: a, key_file: b}}",
            "line 1: tls_config: at most one of key and key_file must be configured");
    rejects("{tls_config: {cert: a}}", "line 1: tls_config: exactly one of key or key_file must be "
                                       "configured when a client certificate is configured");
    rejects("{tls_config: {key_file: a}}", "line 1: tls_config: exactly one of cert or cert_file "
                                           "must be configured when a client key is configured");
    rejects("{http_headers: {host: {values: [a]}}}",
            "line 1: setting header \"Host\" is not allowed");
}

static void http_config_is_checked_again_when_client_is_built(void **state)
{
    (void)state;
    struct fixture f;
    struct err err = { 0 };
    assert_true(bind(&f, "{tls_config: {min_version: TLS13, max_version: TLS12}}"));
    assert_false(http_client_config_check_build(&f.c, &err));
    assert_string_equal(err.text, "tls_config.max_version must be greater than or equal to "
                                  "tls_config.min_version if both are "
                                  "specified");

    release_fixture(&f);
    assert_true(bind(&f, "{authorization: {credentials_ref: a}}"));
    assert_false(http_client_config_check_build(&f.c, &err));
    assert_string_equal(err.text,
                        "unable to use credentials: cannot use secret ref without manager");

    release_fixture(&f);
    assert_true(bind(&f, "{}"));
    assert_true(http_client_config_check_build(&f.c, &err));
    assert_true(f.c.follow_redirects);
    assert_true(f.c.enable_http2);
    release_fixture(&f);
}

static void bearer_token_setting_becomes_authorization_setting(void **state)
{
    (void)state;
    struct fixture f;
    assert_true(
        bind(&f, "{bearer_token: t, http_headers: {b: {files: [x, /y]}, a: {values: [1]}}}"));
    assert_str(f.c.authorization->type, "Bearer");
    assert_str(f.c.authorization->credentials, "t");
    assert_true(f.c.bearer_token.n == 0);

    /* Headers are sorted by name, and their relative file paths are resolved. */
    assert_str(f.c.http_headers[0].name, "a");

    http_client_config_resolve(&f.c, STR("/etc"), &f.arena);
    assert_str(f.c.http_headers[1].files.v[0], "/etc/x");
    assert_str(f.c.http_headers[1].files.v[1], "/y");
    assert_str(http_join_dir(&f.arena, STR("."), STR("a/../b")), "b");
    assert_true(http_join_dir(&f.arena, STR("/x"), STR_EMPTY).n == 0);
    release_fixture(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(multiple_http_auth_methods_are_rejected),
        cmocka_unit_test(oauth2_requires_client_id_and_token_url),
        cmocka_unit_test(conflicting_http_proxy_settings_are_rejected),
        cmocka_unit_test(http_config_certificate_and_key_require_each_other),
        cmocka_unit_test(http_config_is_checked_again_when_client_is_built),
        cmocka_unit_test(bearer_token_setting_becomes_authorization_setting),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
