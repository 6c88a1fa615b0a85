/* Tests the report of a test notification. It must show what was sent, and never a secret. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/test_report.h"
#include "unit/notify/receivers/fixture.h"

static struct test_report report;
static int done_calls;

static void count_done(struct test_report *finished)
{
    assert_ptr_equal(finished, &report);
    done_calls++;
}

enum mode { REAL_TEST, PREVIEW };

/* Starts an attempt as the sender does, and records its first request. */
static void begin_report(enum mode mode, enum receiver_kind kind, const char *yaml)
{
    configure(kind, yaml);
    report = (struct test_report){ .arena = arena, .preview = mode == PREVIEW, .done = count_done };
    done_calls = 0;
    send_files_load(attempt);
    test_report_begin(&report, attempt);
    assert_int_equal(step(NULL), SEND_REQUEST);
    assert_true(test_report_request(&report, &request, &failure.err));
}

static void end_report(enum send_outcome outcome)
{
    test_report_end(&report, attempt, outcome, &failure.err);
    assert_int_equal(done_calls, 1);
}

/* Records a response, and then the next request or the end of the attempt. */
static void report_response(int status, const char *body)
{
    test_report_response(&report, &(struct send_response){ .status = status, .body = str_c(body) });
    const enum send_outcome outcome = respond(status, body);
    if (outcome == SEND_REQUEST)
        assert_true(test_report_request(&report, &request, &failure.err));
    else
        end_report(outcome);
}

static struct str report_json(void)
{
    struct json_writer *writer = send_object(attempt);
    test_report_write(&report, writer);
    return str_trim(send_object_end(attempt, writer));
}

static void successful_test_shows_the_exchange_without_its_secret_url(void **state)
{
    (void)state;
    begin_report(REAL_TEST, RECEIVER_WEBHOOK, "{url: 'http://w/hook', payload: [1]}");

    report_response(200, "thanks");

    assert_str(report_json(),
               "{\"result\":\"sent\",\"fields\":{},\"requests\":[{\"method\":\"POST\","
               "\"url\":\"\\u003csecret\\u003e\",\"body\":\"[1]\\n\","
               "\"status\":200,\"response\":\"thanks\"}]}");
}

/* The channel renders as the number of the fixture's alerts, which is 2. The blank pretext is
 * omitted. A preview sends nothing, so it has no HTTP status. */
static void rendered_fields_are_listed_by_path_unless_blank(void **state)
{
    (void)state;
    begin_report(PREVIEW, RECEIVER_SLACK,
                 "api_url: http://s\n"
                 "channel: '{{ len .Alerts }}'\n"
                 "pretext: ' '\n"
                 "fields: [{title: a, value: b}, {title: c, value: d}]\n"
                 "actions: [{type: t, text: x, name: go, confirm: {text: sure}}]\n");

    end_report(SEND_DONE);

    const struct str json = report_json();
    assert_starts(json, "{\"result\":\"rendered\",\"fields\":{\"channel\":\"2\",");
    assert_contains(json, "\"fields[0].title\":\"a\"");
    assert_contains(json, "\"fields[1].value\":\"d\"");
    assert_contains(json, "\"actions[0].confirm.text\":\"sure\"");
    assert_lacks(json, "\"pretext\":");
    assert_lacks(json, "\"status\":");
}

/* The API key K3Y is part of VictorOps's URL. The test also puts it into a message field and into
 * the error response. */
static void secret_is_redacted_in_url_body_fields_response_and_error(void **state)
{
    (void)state;
    begin_report(REAL_TEST, RECEIVER_VICTOROPS,
                 "{api_key: K3Y, api_url: 'http://v/', routing_key: r, state_message: K3Y}");

    report_response(400, "K3Y is wrong");

    assert_str(report.exchanges[0].url, "<secret>");
    assert_str(report.exchanges[0].response, "<secret> is wrong");
    assert_starts(report_json(), "{\"result\":\"failed\",\"error\":\"unexpected status code 400");
    assert_lacks(report_json(), "K3Y");
}

/* Each response echoes a secret, which the reported error must hide. The simulated file /secret
 * contains "from file", and the fixture has two alerts. */
static void secrets_of_files_templates_and_http_config_are_redacted(void **state)
{
    (void)state;
    static const struct {
        const char *yaml, *secret;
    } cases[] = {
        { .yaml = "api_key_file: /secret", .secret = "from file" },
        { .yaml = "api_key: 'K{{ len .Alerts }}Y'", .secret = "K2Y" },
        { .yaml = "{api_key: K3Y, http_config: {basic_auth: {username: u, password: PW1}}}",
          .secret = "PW1" },
        { .yaml = "{api_key: K3Y, http_config: {http_headers: {X-Key: {secrets: [PW1]}}}}",
          .secret = "PW1" },
        { .yaml = "{api_key: K3Y, http_config: {proxy_url: 'http://p', proxy_connect_header: "
                  "{X-Key: [PW1]}}}",
          .secret = "PW1" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        begin_report(REAL_TEST, RECEIVER_OPSGENIE, cases[i].yaml);

        report_response(401, cases[i].secret);

        assert_str(report.error, "unexpected status code 401: <secret>");
    }
}

/* The secret is the two characters <" once its surrounding spaces are trimmed. */
static void secret_is_redacted_in_url_and_json_encodings(void **state)
{
    (void)state;
    static const char *const forms[] = {
        "<\"",               /* as it is */
        "%3C%22",            /* in a URL */
        "<\\\"",             /* in JSON */
        "\\u003c\\\"",       /* in JSON that is safe for HTML */
        "\\\\u003c\\\\\\\"", /* in JSON within JSON */
    };
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        begin_report(REAL_TEST, RECEIVER_WEBHOOK, "url: http://w");
        const struct send_request next = { .body = str_c(forms[i]), .secrets = { STR(" <\" ") } };
        assert_true(test_report_request(&report, &next, &failure.err));

        end_report(SEND_DONE);

        assert_str(report.exchanges[1].body, "<secret>");
    }
}

/* The response quotes ten characters each of the secret URL's user, password, path and query, and
 * of another registered secret. */
static void response_may_quote_the_host_but_no_fragment_of_a_secret(void **state)
{
    (void)state;
    begin_report(REAL_TEST, RECEIVER_WEBHOOK,
                 "url: http://uuuuuuuuuuuu:pppppppppppp@hooks.example/aaaaaaaaaaaa?qqqqqqqqqqqq");
    test_report_secret(&report, STR("0123456789abcdef"));

    report_response(400, "hooks.example: user uuuuuuuuuu and pppppppppp, route aaaaaaaaaa with "
                         "qqqqqqqqqq, token 23456789ab");

    assert_str(
        report.exchanges[0].response,
        "hooks.example: user <secret> and <secret>, route <secret> with <secret>, token <secret>");
}

/* WeChat's first response has an access token for the second request. The report omits that
 * response even if it is malformed, and keeps the second one. */
static void response_that_may_hold_a_token_is_discarded(void **state)
{
    (void)state;
    const char *yaml = "{api_secret: K3Y, corp_id: c}";
    begin_report(REAL_TEST, RECEIVER_WECHAT, yaml);
    report_response(200, "{\"access_token\":\"T0KEN\"}");
    report_response(200, "{}");
    assert_int_equal(report.exchanges_count, 2);
    assert_str(report.exchanges[0].response, "");
    assert_str(report.exchanges[1].response, "{}");

    begin_report(REAL_TEST, RECEIVER_WECHAT, yaml);
    report_response(200, "malformed T0KEN");
    assert_false(report.ok);
    assert_str(report.exchanges[0].response, "");
}

/* A preview renders without sending, and replaces secret settings beforehand. If it also redacted
 * other text that equals a secret, a client could test guesses. */
static void preview_uses_placeholders_and_redacts_nothing(void **state)
{
    (void)state;
    begin_report(PREVIEW, RECEIVER_PAGERDUTY, "{routing_key: K3Y, description: K3Y}");

    end_report(SEND_DONE);

    assert_true(attempt->is_preview);
    assert_starts(report.exchanges[0].body, "{\"routing_key\":\"hidden-secret\"");
    assert_contains(report.exchanges[0].body, "\"summary\":\"K3Y\"");
}

/* A preview must not reveal the content of a file. The placeholder must still be valid for its
 * setting: a URL for url_file, and a number for chat_id_file. */
static void preview_replaces_files_with_values_of_the_right_kind(void **state)
{
    (void)state;
    begin_report(PREVIEW, RECEIVER_WEBHOOK, "url_file: /secret");
    assert_str(request.url, "https://secret.invalid/");

    begin_report(PREVIEW, RECEIVER_TELEGRAM, "{bot_token: B, chat_id_file: /secret}");
    assert_contains(request.body, "\"chat_id\":\"0\"");
}

/* No AWS keys are configured. The first request must nevertheless be the Publish call, instead of a
 * request for credentials. */
static void preview_of_sns_requests_no_credentials(void **state)
{
    (void)state;
    begin_report(PREVIEW, RECEIVER_SNS, "{topic_arn: t, sigv4: {region: r}}");

    assert_str(request.url, "https://sns.r.amazonaws.com/");
    assert_starts(request.body, "Action=Publish");
}

static void email_is_shown_as_an_smtp_exchange(void **state)
{
    (void)state;
    begin_report(PREVIEW, RECEIVER_EMAIL, "{to: a@x, smarthost: 'mail:25', html: h}");

    end_report(SEND_DONE);

    assert_str(report.exchanges[0].method, "SMTP");
    assert_str(report.exchanges[0].url, "mail:25");
    assert_contains(report.exchanges[0].body, "To: a@x\r\n");
}

static void email_that_cannot_be_rendered_is_an_error(void **state)
{
    (void)state;
    configure(RECEIVER_EMAIL, "to: not an address");
    report = (struct test_report){ .arena = arena };
    assert_int_equal(start_attempt(), SEND_REQUEST);

    assert_false(test_report_request(&report, &request, &failure.err));
}

/* The template uses an unknown field whose name equals the token, so its error contains the
 * secret. */
static void template_error_names_its_field_and_is_redacted(void **state)
{
    (void)state;
    begin_report(REAL_TEST, RECEIVER_SLACK, "{app_token: K3Y, text: '{{ .K3Y }}'}");

    report_response(200, "ok");

    assert_contains(report_json(), "\"templateError\":\"text: template:");
    assert_contains(report.template_error, "field <secret>");
}

/* The response is one byte too long and ends in "ab", so an ellipsis replaces the "b". */
static void text_is_truncated_beyond_64_kib(void **state)
{
    (void)state;
    begin_report(REAL_TEST, RECEIVER_WEBHOOK, "url: http://w");

    report_response(200, arena_printf(arena, "%*s", TEST_REPORT_TEXT_BYTES_MAX + 1, "ab").p);

    assert_int_equal(report.exchanges[0].response.n, TEST_REPORT_TEXT_BYTES_MAX + strlen("…"));
    assert_true(str_ends(report.exchanges[0].response, STR("a…")));
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(successful_test_shows_the_exchange_without_its_secret_url),
        TEST(rendered_fields_are_listed_by_path_unless_blank),
        TEST(secret_is_redacted_in_url_body_fields_response_and_error),
        TEST(secrets_of_files_templates_and_http_config_are_redacted),
        TEST(secret_is_redacted_in_url_and_json_encodings),
        TEST(response_may_quote_the_host_but_no_fragment_of_a_secret),
        TEST(response_that_may_hold_a_token_is_discarded),
        TEST(preview_uses_placeholders_and_redacts_nothing),
        TEST(preview_replaces_files_with_values_of_the_right_kind),
        TEST(preview_of_sns_requests_no_credentials),
        TEST(email_is_shown_as_an_smtp_exchange),
        TEST(email_that_cannot_be_rendered_is_an_error),
        TEST(template_error_names_its_field_and_is_redacted),
        TEST(text_is_truncated_beyond_64_kib),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
