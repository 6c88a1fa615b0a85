/* Tests the keys that tocsin adds to the web configuration. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/web_config.h"

/* The SHA-256 digest of "abc", from FIPS 180-2. */
#define HASH "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"

/* Each case is a web configuration and a part of its error. No error may reveal "hunter2", a
 * token that was written in place of its hash. */
static void mistake_is_rejected_with_its_line_and_field(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "\naccess_control:", "access_control: the section is empty" },
        { "access_control: {user: []}", "line 1: access_control.user: unknown key" },
        { "access_control:\n users: [{name: a, roles: [probe]}]",
          "line 2: access_control.users[0].roles: unknown role" },
        { "access_control:\n users: [{name: a, roles: read}]",
          "line 2: access_control.users[0].roles: expected a list" },
        { "access_control: {users: [null]}", "access_control.users[0]: name must be" },
        { "access_control:\n users:\n - name: a\n - name: a",
          "line 4: access_control.users[1]: an earlier entry has the same name" },
        { "access_control: {tokens: [{name: a}]}",
          "line 1: access_control.tokens[0]: sha256 is required" },
        { "access_control: {tokens: [{name: a, sha256: hunter2}]}",
          "line 1: access_control.tokens[0].sha256: expected 64" },
        { "access_control: {tokens: [{name: a, sha256: " HASH "00}]}", "sha256: expected 64" },
        { "access_control: {tokens: [{name: a, sha256: " HASH "}, {name: b, sha256: " HASH "}]}",
          "tokens[1]: an earlier entry has the same sha256" },
        { "access_control: {client_certificates: [{name: a}]}", "needs a client CA" },
        { "access_control: {client_certificates: [{name: a}]}\n"
          "tls_server_config: {cert: c, key: k, client_ca: a, client_auth_type: RequestClientCert}",
          "line 1: access_control.client_certificates: tls_server_config needs" },
        { "access_control: {proxy: {user_header: U}}", "trusted_addresses is required" },
        { "access_control: {proxy: {trusted_addresses: [host]}}",
          "line 1: access_control.proxy.trusted_addresses: \"host\" is not an IP address" },
        { "access_control: {proxy: {trusted_addresses: ['::1']}}", "user_header must be" },
        { "access_control: {proxy: {trusted_addresses: ['::1'], user_header: U, groups: [name: "
          "g]}}",
          "groups_header must be" },
        { "allowed_origins: ['https://a/']", "line 1: allowed_origins: \"https://a/\" must be" },
        { "allowed_origins: ['https://a:443']", "the default port" },
        { "allowed_origins: ['null']", "allowed_origins" },
        { "allowed_origins: ['https://*.example.com']", "allowed_origins" },
        { "silence_policy: {required_matchers: [team=db]}", "\"team=db\" must be a label name" },
        { "silence_policy:\n max_duration: -1h",
          "line 2: silence_policy.max_duration: not a valid duration" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct arena arena;
        struct web_config config;
        struct err err = { 0 };
        arena_init(&arena, ARENA_NO_LIMIT);
        if (web_config_parse(&arena, str_c(cases[i][0]), STR("/"), /*notices=*/NULL, &config,
                             &err) ||
            !strstr(err.text, cases[i][1]) || strstr(err.text, "hunter2"))
            fail_msg("%s: %s", cases[i][0], err.text);
        arena_deinit(&arena);
    }
}

static void roles_enable_the_audit_log_by_default(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        bool audit_log;
    } cases[] = { { "", false },
                  { "audit_log: true", true },
                  { "access_control: {}", true },
                  { "access_control: {}\naudit_log: false", false } };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct arena arena;
        struct web_config config;
        struct err err = { 0 };
        arena_init(&arena, ARENA_NO_LIMIT);
        assert_true(web_config_parse(&arena, str_c(cases[i].text), STR("/"), /*notices=*/NULL,
                                     &config, &err));
        assert_int_equal(config.access.audit_log, cases[i].audit_log);
        arena_deinit(&arena);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mistake_is_rejected_with_its_line_and_field),
        cmocka_unit_test(roles_enable_the_audit_log_by_default),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
