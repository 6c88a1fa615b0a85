/* Tests the validation and inheritance of receiver settings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/yaml/doc.h"
#include "dispatch/notify/receivers_config.h"

#include <string.h>

/* Decodes one integration, without inheritance, and checks that it is rejected with the expected
 * error. */
static void expect_rejected(enum receiver_kind kind, const char *text, const char *want)
{
    const struct bind_type *type = &receiver_types[kind]->bind;
    struct arena arena;
    struct yaml_doc doc;
    struct err err = { 0 };
    arena_init(&arena, 1 << 20);
    void *config = arena_alloc(&arena, type->size);
    struct binding b = { .arena = &arena };
    assert_true(yaml_parse(&doc, str_c(text), &err));
    if (bind_document(&b, type, doc.root, config, &err))
        fail_msg("%s takes `%s`", receiver_types[kind]->name, text);
    assert_string_equal(err.text, want);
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
        { "h:25", "h", "25", NULL },
        { ":25", "", "25", NULL },
        { "[::1]:25", "::1", "25", NULL },
        { "h", NULL, NULL, "address h: missing port in address" },
        { "h:", NULL, NULL, "address \"h:\": port cannot be empty" },
        { "::1:25", NULL, NULL, "address ::1:25: too many colons in address" },
        { "[::1]", NULL, NULL, "address [::1]: missing port in address" },
        { "[::1:25", NULL, NULL, "address [::1:25: missing ']' in address" },
        { "h]:25", NULL, NULL, "address h]:25: unexpected ']' in address" },
        { "h:[25", NULL, NULL, "address h:[25: unexpected '[' in address" },
        { "[a]b:25", NULL, NULL, "address [a]b:25: missing port in address" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct smtp_smarthost h = { 0 };
        struct err err = { 0 };
        bool ok = smtp_smarthost_scalar.parse(NULL, str_c(cases[i].text), &h, &err);
        assert_int_equal(ok, cases[i].err == NULL);
        if (!ok) {
            assert_string_equal(err.text, cases[i].err);
            continue;
        }
        assert_true(str_eq(h.host, str_c(cases[i].host)) && str_eq(h.port, str_c(cases[i].port)));
    }
}

#define KEY(kind, row, built, key, ...) [kind] = (key),

static void receiver_integration_registry_is_complete(void **state)
{
    static const char *const keys[RECEIVER_KINDS] = { RECEIVERS(KEY) };
    (void)state;
    for (size_t i = 0; i < RECEIVER_KINDS; i++) {
        const struct receiver_type *row = receiver_types[i];
        assert_true(str_eq(str_c(row->bind.title), str_c(keys[i])) &&
                    str_starts(str_c(keys[i]), str_c(row->name)));
        assert_non_null(row->step);
        assert_non_null(row->finish);
    }
}

static void receiver_api_url_path_gets_trailing_slash(void **state)
{
    (void)state;
    struct arena a;
    arena_init(&a, 1 << 16);
    assert_true(str_eq(receiver_url_with_slash(&a, STR("http://h")), STR("http://h/")));
    assert_true(str_eq(receiver_url_with_slash(&a, STR("http://h/a?q=1")), STR("http://h/a/?q=1")));
    assert_true(str_eq(receiver_url_with_slash(&a, STR("http://h/a%2Fb")), STR("http://h/a%2Fb/")));
    assert_true(str_eq(receiver_url_with_slash(&a, STR("http://h/")), STR("http://h/")));
    arena_deinit(&a);
}

static void global_config_rejects_mutually_exclusive_settings(void **state)
{
    (void)state;
    static const char *const pairs[] = {
        "slack_app_token",    "slack_api_url",      "opsgenie_api_key",      "victorops_api_key",
        "telegram_bot_token", "smtp_auth_password", "rocketchat_token",      "rocketchat_token_id",
        "smtp_auth_secret",   "wechat_api_secret",  "mattermost_webhook_url"
    };
    static const struct {
        struct receiver_defaults d;
        bool ok;
    } slack[] = {
        { { .slack_app_token = STR_INIT("t"), .slack_app_url = STR_INIT("app") }, true },
        { { .slack_api_url = STR_INIT("u"), .slack_app_url = STR_INIT("app") }, true },
        { { .slack_app_token = STR_INIT("t"),
            .slack_api_url = STR_INIT("u"),
            .slack_app_url = STR_INIT("u") },
          true },
        { { .slack_app_token = STR_INIT("t"),
            .slack_api_url = STR_INIT(BIND_SECRET_TEXT),
            .slack_api_url_file = STR_INIT("f") },
          true },
        { { .slack_app_token = STR_INIT("t"), .slack_api_url = STR_INIT("u") }, false },
        { { .slack_app_token_file = STR_INIT("t"),
            .slack_api_url_file = STR_INIT("f"),
            .slack_app_url = STR_INIT("app") },
          false },
    };
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        struct yaml_doc doc;
        struct receiver_defaults d = { 0 };
        assert_true(yaml_parse(
            &doc, arena_printf(&a, "{%s: 'http://a', %s_file: f}", pairs[i], pairs[i]), &err));
        assert_true(bind_document(&(struct binding){ .arena = &a }, &receiver_defaults_bind,
                                  doc.root, &d, &err));
        assert_false(receiver_defaults_check(&d, &err));
        assert_string_equal(
            err.text,
            arena_printf(&a, "at most one of %s & %s_file must be configured", pairs[i], pairs[i])
                .p);
        yaml_doc_deinit(&doc);
    }
    for (size_t i = 0; i < ARRAY_LEN(slack); i++)
        assert_int_equal(receiver_defaults_check(&slack[i].d, &err), slack[i].ok);
    arena_deinit(&a);
}

static void receiver_inherits_global_credentials_as_pair(void **state)
{
    (void)state;
    for (int own = 0; own < 4; own++) {
        const struct str text = own & 1 ? STR("t") : STR_EMPTY,
                         file = own & 2 ? STR("f") : STR_EMPTY;
        struct str whole[] = { text, file };
        struct err err = { 0 };
        receiver_inherit_pair(&whole[0], &whole[1], STR("T"), STR("F"));
        assert_true(str_eq(whole[0], own ? text : STR("T")) &&
                    str_eq(whole[1], own ? file : STR("F")));
        assert_int_equal(receiver_one_of(text, "a", file, "b", &err), own == 1 || own == 2);
        assert_string_equal(err.text, own == 0   ? "one of a or b must be configured"
                                      : own == 3 ? "at most one of a & b must be configured"
                                                 : "");
        assert_int_equal(receiver_inherit_url(&(struct str){ text.p, text.n }, file, "none", &err),
                         own != 0);
    }
}

static void smtp_smarthost_is_omitted_only_if_empty(void **state)
{
    (void)state;
    struct smtp_smarthost h = { 0 };
    assert_true(smtp_smarthost_scalar.parse(NULL, STR_EMPTY, &h, NULL) &&
                smtp_smarthost_scalar.is_zero(&h));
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
        cmocka_unit_test(global_config_rejects_mutually_exclusive_settings),
        cmocka_unit_test(receiver_inherits_global_credentials_as_pair),
        cmocka_unit_test(smtp_smarthost_is_omitted_only_if_empty),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
