/* Tests the validation and inheritance of receiver settings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/yaml/doc.h"
#include "lib/assert_values.h"
#include "notify/receivers_config.h"

#include <stdio.h>
#include <string.h>

/* Decodes one integration, without inheritance, and checks that it is rejected with the expected
 * error. */
static void expect_rejected(enum receiver_kind kind, const char *text, const char *error)
{
    const struct bind_type *type = &receiver_types[kind]->bind;
    struct arena arena;
    struct yaml_doc doc;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);
    void *config = arena_alloc(&arena, type->size);
    struct binding binding = { .arena = &arena };
    assert_true(yaml_parse(&doc, str_c(text), &err));
    if (bind_document(&binding, type, doc.root, config, &err))
        fail_msg("%s takes `%s`", receiver_types[kind]->name, text);
    assert_string_equal(err.text, error);
    yaml_doc_deinit(&doc);
    arena_deinit(&arena);
}

static void receiver_integrations_reject_invalid_settings(void **state)
{
    (void)state;
    expect_rejected(RECEIVER_WEBHOOK, "{url: 'http://a', url_file: b}",
                    "line 1: at most one of url & url_file must be configured");
    expect_rejected(RECEIVER_WEBHOOK, "{url: 'http:///x'}",
                    "line 1: url: invalid URL: missing host for URL");
    expect_rejected(RECEIVER_EMAIL, "{}", "line 1: missing to address in email config");
    expect_rejected(RECEIVER_EMAIL,
                    "{to: x, threading: {enabled: true}, headers: {in-reply-to: x}}",
                    "line 1: conflicting configuration: threading.enabled conflicts with custom "
                    "In-Reply-To header");
    expect_rejected(RECEIVER_PAGERDUTY, "{}",
                    "line 1: missing service or routing key in PagerDuty config");
    expect_rejected(RECEIVER_SLACK, "{api_url: 'http://a', update_message: true}",
                    "line 1: update_message can only be used with bot tokens. api_url must be set "
                    "to https://slack.com/api/chat.postMessage");
    expect_rejected(RECEIVER_SLACK, "{actions: [{type: a, text: b}]}",
                    "line 1: actions[0]: missing name or url in Slack action configuration");
    expect_rejected(RECEIVER_PUSHOVER, "{user_key: a, token: b, html: true, monospace: true}",
                    "line 1: at most one of monospace & html must be configured");
    expect_rejected(RECEIVER_PUSHOVER, "{user_key: a, token: b, ttl: 5}",
                    "line 1: ttl: time: missing unit in duration \"5\"; expected a duration such "
                    "as 30s or 1h30m");
    expect_rejected(RECEIVER_SNS, "{topic_arn: a, sigv4: {access_key: b}}",
                    "line 1: sigv4: must provide a AWS SigV4 Access key and Secret Key if "
                    "credentials are specified in the SigV4 config");
    expect_rejected(RECEIVER_TELEGRAM, "{chat_id: 1, chat_id_file: f}",
                    "line 1: at most one of chat_id & chat_id_file must be configured");
    expect_rejected(RECEIVER_DISCORD, "{webhook_url: 'http://a', webhook_url_file: b}",
                    "line 1: at most one of webhook_url & webhook_url_file must be configured");
    expect_rejected(RECEIVER_WEBEX, "{}", "line 1: missing room_id on webex_config");
    expect_rejected(RECEIVER_VICTOROPS, "{}", "line 1: missing Routing key in VictorOps config");
    expect_rejected(RECEIVER_OPSGENIE, "{responders: [{name: a, type: TeamX}]}",
                    "line 1: opsGenieConfig responder { a  TeamX} type does not match valid "
                    "options ^(team|teams|user|escalation|schedule)$");
    expect_rejected(
        RECEIVER_INCIDENTIO, "{url: 'http://a', alert_source_token: a, alert_source_token_file: b}",
        "line 1: at most one of alert_source_token & alert_source_token_file must be configured");
}

static void smtp_smarthost_splits_into_host_and_port(void **state)
{
    (void)state;
    static const struct {
        const char *text, *host, *port, *err;
    } cases[] = {
        { .text = "h:25", .host = "h", .port = "25" },
        { .text = ":25", .host = "", .port = "25" },
        { .text = "[::1]:25", .host = "::1", .port = "25" },
        { .text = "h", .err = "address h: missing port in address" },
        { .text = "h:", .err = "address \"h:\": port cannot be empty" },
        { .text = "::1:25", .err = "address ::1:25: too many colons in address" },
        { .text = "[::1]", .err = "address [::1]: missing port in address" },
        { .text = "[::1:25", .err = "address [::1:25: missing ']' in address" },
        { .text = "h]:25", .err = "address h]:25: unexpected ']' in address" },
        { .text = "h:[25", .err = "address h:[25: unexpected '[' in address" },
        { .text = "[a]b:25", .err = "address [a]b:25: missing port in address" },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct smtp_smarthost smarthost = { 0 };
        struct err err = { 0 };

        bool ok = smtp_smarthost_scalar.parse(NULL, str_c(cases[i].text), &smarthost, &err);

        assert_int_equal(ok, cases[i].err == NULL);

        if (!ok) {
            assert_string_equal(err.text, cases[i].err);

            continue;
        }

        assert_str(smarthost.host, cases[i].host);
        assert_str(smarthost.port, cases[i].port);
    }
}

#define KEY(kind, type, built, key, ...) [kind] = (key),

/* Each integration has its callbacks, and a YAML key that starts with its name, as in
 * "slack_configs". */
static void receiver_integration_registry_is_complete(void **state)
{
    (void)state;
    static const char *const keys[RECEIVER_KINDS] = { RECEIVERS(KEY) };

    for (size_t i = 0; i < RECEIVER_KINDS; i++) {
        const struct receiver_type *type = receiver_types[i];

        assert_str(str_c(type->bind.title), keys[i]);
        assert_true(str_starts(str_c(keys[i]), str_c(type->name)));
        assert_non_null(type->step);
        assert_non_null(type->finish);
    }
}

static void receiver_api_url_path_gets_trailing_slash(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, 1 << 16);

    assert_str(receiver_url_with_slash(&arena, STR("http://h")), "http://h/");
    assert_str(receiver_url_with_slash(&arena, STR("http://h/a?q=1")), "http://h/a/?q=1");
    assert_str(receiver_url_with_slash(&arena, STR("http://h/a%2Fb")), "http://h/a%2Fb/");
    assert_str(receiver_url_with_slash(&arena, STR("http://h/")), "http://h/");
    arena_deinit(&arena);
}

/* Returns true if a `global` section is valid. */
static bool is_valid_global(const char *yaml, struct err *err)
{
    struct arena arena;
    struct yaml_doc doc;
    struct receiver_defaults global = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(yaml_parse(&doc, str_c(yaml), err));
    assert_true(bind_document(&(struct binding){ .arena = &arena }, &receiver_defaults_bind,
                              doc.root, &global, err));

    const bool is_valid = receiver_defaults_check(&global, err);
    yaml_doc_deinit(&doc);
    arena_deinit(&arena);
    return is_valid;
}

static void global_secret_and_its_file_are_mutually_exclusive(void **state)
{
    (void)state;
    static const char *const keys[] = {
        "slack_app_token",    "slack_api_url",      "opsgenie_api_key",      "victorops_api_key",
        "telegram_bot_token", "smtp_auth_password", "rocketchat_token",      "rocketchat_token_id",
        "smtp_auth_secret",   "wechat_api_secret",  "mattermost_webhook_url"
    };
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        char yaml[128], error[128];
        snprintf(yaml, sizeof yaml, "{%s: 'http://a', %s_file: f}", keys[i], keys[i]);
        snprintf(error, sizeof error, "at most one of %s & %s_file must be configured", keys[i],
                 keys[i]);
        struct err err = { 0 };

        assert_false(is_valid_global(yaml, &err));
        assert_string_equal(err.text, error);
    }
}

/* Messages with an app token go to slack_app_url. A token may be combined with slack_api_url only
 * if both URLs are equal. */
static void global_slack_token_excludes_a_different_api_url(void **state)
{
    (void)state;
    struct err err = { 0 };
    assert_true(is_valid_global("{slack_app_token: t}", &err));
    assert_true(is_valid_global("{slack_api_url: 'http://u'}", &err));
    assert_true(is_valid_global(
        "{slack_app_token: t, slack_api_url: 'http://u', slack_app_url: 'http://u'}", &err));
    assert_false(is_valid_global("{slack_app_token: t, slack_api_url: 'http://u'}", &err));
    assert_false(is_valid_global("{slack_app_token_file: t, slack_api_url_file: f}", &err));

    /* The placeholder of a configuration dump counts as no URL. */
    const struct receiver_defaults dumped = { .slack_app_token = STR("t"),
                                              .slack_api_url = STR(BIND_SECRET_TEXT),
                                              .slack_api_url_file = STR("f") };
    assert_true(receiver_defaults_check(&dumped, &err));
}

/* A secret is configured either as text or as a file. A receiver that sets one of them must inherit
 * neither from the `global` section. */
static void receiver_inherits_a_secret_only_without_text_and_file(void **state)
{
    (void)state;
    static const struct {
        const char *text, *file;
        bool inherits;
    } cases[] = {
        { .text = "", .file = "", .inherits = true },
        { .text = "own", .file = "" },
        { .text = "", .file = "own" },
        { .text = "own", .file = "own" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct str text = str_c(cases[i].text);
        struct str file = str_c(cases[i].file);

        receiver_inherit_pair(&text, &file, STR("global text"), STR("global file"));

        assert_str(text, cases[i].inherits ? "global text" : cases[i].text);
        assert_str(file, cases[i].inherits ? "global file" : cases[i].file);
    }
}

/* receiver_one_of() takes the value and the name of each setting. The names appear in the error. */
static void exactly_one_of_two_settings_is_required(void **state)
{
    (void)state;
    struct err err = { 0 };
    assert_true(receiver_one_of(STR("set"), "a", STR_EMPTY, "b", &err));
    assert_true(receiver_one_of(STR_EMPTY, "a", STR("set"), "b", &err));

    assert_false(receiver_one_of(STR_EMPTY, "a", STR_EMPTY, "b", &err));
    assert_string_equal(err.text, "one of a or b must be configured");

    assert_false(receiver_one_of(STR("set"), "a", STR("set"), "b", &err));
    assert_string_equal(err.text, "at most one of a & b must be configured");
}

/* An empty URL is replaced with the global one, and a receiver's own URL is kept. "no URL" is the
 * error text for the case that both are empty. */
static void receiver_needs_its_own_or_the_global_url(void **state)
{
    (void)state;
    struct err err = { 0 };
    struct str url = STR_EMPTY;
    assert_false(receiver_inherit_url(&url, /*global=*/STR_EMPTY, "no URL", &err));
    assert_true(receiver_inherit_url(&url, STR("global"), "no URL", &err));
    assert_str(url, "global");

    url = STR("own");
    assert_true(receiver_inherit_url(&url, /*global=*/STR_EMPTY, "no URL", &err));
    assert_true(receiver_inherit_url(&url, STR("global"), "no URL", &err));
    assert_str(url, "own");
}

/* is_zero() tells the configuration printer that a setting is empty. A host or a port alone is
 * not. */
static void smtp_smarthost_is_omitted_only_if_empty(void **state)
{
    (void)state;
    struct smtp_smarthost smarthost = { 0 };

    assert_true(smtp_smarthost_scalar.parse(NULL, STR_EMPTY, &smarthost, NULL));
    assert_true(smtp_smarthost_scalar.is_zero(&smarthost));
    assert_false(smtp_smarthost_scalar.is_zero(&(struct smtp_smarthost){ .port = STR("1") }));
    assert_false(smtp_smarthost_scalar.is_zero(&(struct smtp_smarthost){ .host = STR("h") }));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(receiver_integrations_reject_invalid_settings),
        cmocka_unit_test(smtp_smarthost_splits_into_host_and_port),
        cmocka_unit_test(receiver_integration_registry_is_complete),
        cmocka_unit_test(receiver_api_url_path_gets_trailing_slash),
        cmocka_unit_test(global_secret_and_its_file_are_mutually_exclusive),
        cmocka_unit_test(global_slack_token_excludes_a_different_api_url),
        cmocka_unit_test(receiver_inherits_a_secret_only_without_text_and_file),
        cmocka_unit_test(exactly_one_of_two_settings_is_required),
        cmocka_unit_test(receiver_needs_its_own_or_the_global_url),
        cmocka_unit_test(smtp_smarthost_is_omitted_only_if_empty),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
