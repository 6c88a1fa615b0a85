/* Tests the requests and response handling of the chat integrations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "unit/notify/receivers/fixture.h"

/* ---- slack ---- */

/* respond() sends text/plain, for which only the body "ok" is a success. A JSON body has an "ok"
 * field. An error that Slack reports is permanent; invalid JSON and status 500 are retried. */
static void slack_response_is_parsed_by_content_type(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: http://s/x\n"
                              "channel: '#c'\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "ok"), SEND_DONE);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "no_team"), SEND_FAIL);
    assert_string_equal(failure.err.text,
                        "channel \"#c\": received an error response from Slack: no_team");
    assert_int_equal(failure.reason, SEND_REASON_CLIENT);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(
        respond_as(200, "application/json; charset=utf-8", "{\"ok\":false,\"error\":\"bad\"}"),
        SEND_FAIL);
    assert_string_equal(failure.err.text, "channel \"#c\": error response from Slack: bad");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond_as(200, "application/json", "{"), SEND_RETRY);
    assert_contains(err_text(&failure.err),
                    "channel \"#c\": could not unmarshal JSON response \"{\": ");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(500, "x"), SEND_RETRY);
    assert_string_equal(failure.err.text, "channel \"#c\": unexpected status code 500: x");
}

/* The failing field keeps its text up to the error, and the fields that are rendered later are
 * empty. */
static void slack_sends_despite_template_error(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: http://s/x\n"
                              "title: t\n"
                              "text: 'before {{ .Nope }} after'\n"
                              "fallback: f\n"
                              "channel: '#c'\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.body,
               "{\"attachments\":[{\"title\":\"t\","
               "\"title_link\":\"http://am/#/alerts?receiver=team\","
               "\"text\":\"before \",\"fallback\":\"\",\"callback_id\":\"\","
               "\"footer\":\"\",\"mrkdwn_in\":[\"fallback\",\"pretext\",\"text\"]}]}\n");
}

static void slack_updates_the_first_message(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: https://slack.com/api/chat.postMessage\n"
                              "channel: '#c'\n"
                              "update_message: true\n");

    /* The first notification posts a message, and stores its timestamp and channel ID. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://slack.com/api/chat.postMessage");
    assert_int_equal(
        respond_as(200, "application/json", "{\"ok\":true,\"ts\":\"1.2\",\"channel\":\"C1\"}"),
        SEND_DONE);
    assert_str(send_data_get(attempt, STR("threadTs")), "1.2");
    assert_str(send_data_get(attempt, STR("channelId")), "C1");

    /* A repeat edits that message. */
    notification->reason = NOTIFY_REASON_REPEAT;
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://slack.com/api/chat.update");
    assert_contains(request.body, "{\"channel\":\"C1\",\"ts\":\"1.2\",");

    /* The first notification of the next incident posts a new message. */
    notification->reason = NOTIFY_REASON_FIRST;
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "https://slack.com/api/chat.postMessage");
}

static void slack_title_is_truncated_to_1024_characters(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: http://s\n"
                              "title: '{{ range 2000 }}é{{ end }}'\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);

    size_t kept = 0;
    for (size_t i = 0; i < request.body.n; i++)
        kept += str_starts(str_from(request.body, i), STR("é"));

    /* The ellipsis is the 1024th character. */
    assert_int_equal(kept, 1024 - 1);
    assert_contains(request.body, "é…\"");
}

/* ---- other chat services ---- */

/* The priority is converted to lower case. persistent_notifications is sent only for "urgent". */
static void mattermost_priority_is_normalized(void **state)
{
    (void)state;
    configure(
        RECEIVER_MATTERMOST,
        "webhook_url: http://m\n"
        "priority: {priority: IMPORTANT, requested_ack: true, persistent_notifications: true}\n"
        "props: {card: c}\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body,
                    "\"props\":{\"card\":\"c\"},\"priority\":{\"priority\":\"important\","
                    "\"requested_ack\":true}}");
}

/* requested_ack is not sent with the standard priority. */
static void mattermost_unknown_priority_becomes_standard(void **state)
{
    (void)state;
    configure(RECEIVER_MATTERMOST, "webhook_url: http://m\n"
                                   "priority: {priority: odd, requested_ack: true}\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body, "\"priority\":{\"priority\":\"standard\"}}");
}

static void mattermost_with_attachments_has_top_level_text(void **state)
{
    (void)state;
    configure(RECEIVER_MATTERMOST,
              "webhook_url: http://m\n"
              "text: top\n"
              "attachments: [{text: in, fields: [{title: a, value: b, short: false}]}]\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.body, "{\"text\":\"top\",\"username\":\"Alertmanager\","
                             "\"attachments\":[{\"text\":\"in\",\"fields\":[{\"title\":\"a\","
                             "\"value\":\"b\",\"short\":false}]}]}\n");
}

/* Despite status 200, "success":false is a permanent failure, and a body that is not JSON is
 * retried. */
static void rocketchat_response_must_report_success(void **state)
{
    (void)state;
    configure(RECEIVER_ROCKETCHAT, "api_url: http://r/\n"
                                   "channel: c\n"
                                   "token: inline\n"
                                   "token_id: id\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://r/api/v1/chat.postMessage");
    assert_str(request_header("X-Auth-Token"), "inline");
    assert_int_equal(respond(200, "{\"success\":false,\"error\":\"e\"}"), SEND_FAIL);
    assert_string_equal(failure.err.text, "channel \"c\": error response from Rocketchat: e");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "?"), SEND_RETRY);
}

/* The simulated file /secret contains " from file \n". The value is trimmed. */
static void rocketchat_token_files_are_read_with_the_configuration(void **state)
{
    (void)state;
    configure(RECEIVER_ROCKETCHAT, "api_url: http://r/\n"
                                   "channel: c\n"
                                   "token_file: /secret\n"
                                   "token_id_file: /secret\n");
    drive.env.read_file = NULL; /* The attempt must not read a file. */

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request_header("X-Auth-Token"), "from file");
    assert_str(request_header("X-User-Id"), "from file");
}

static void receiver_secret_load_error_names_its_field(void **state)
{
    (void)state;
    struct yaml_doc doc = { 0 };
    struct receiver_env env = { .read_file = drive_read_file };
    struct err err = { 0 };
    struct arena memory;
    arena_init(&memory, ARENA_NO_LIMIT);
    struct binding binding = { .arena = &memory };

    void *config = arena_alloc(&memory, rocketchat_type.bind.size);

    assert_true(yaml_parse(&doc, STR("token_file: /nowhere"), &err));
    assert_true(bind_document(&binding, &rocketchat_type.bind, doc.root, config, &err));
    assert_false(rocketchat_type.load(config, &env, &memory, &err));
    assert_string_equal(err.text,
                        "could not read token_file: open /nowhere: no such file or directory");
    yaml_doc_deinit(&doc);
    arena_deinit(&memory);
}

/* The HTTP status is ignored. "ok":true is a success even with status 400, error_code gives the
 * reason of a failure, and retry_after (in seconds) marks a rate limit. */
static void telegram_outcome_depends_on_response_body(void **state)
{
    (void)state;
    configure(RECEIVER_TELEGRAM, "api_url: http://t\n"
                                 "bot_token: B\n"
                                 "chat_id: -5\n"
                                 "message: '{{ \"<\" }}'\n"
                                 "message_thread_id: 7\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://t/botB/sendMessage");
    assert_str(request.body, "{\"chat_id\":\"-5\",\"disable_web_page_preview\":\"true\","
                             "\"message_thread_id\":\"7\",\"parse_mode\":\"HTML\","
                             "\"text\":\"\\u0026lt;\"}\n");
    assert_int_equal(respond(400, "{\"ok\":true,\"result\":{}}"), SEND_DONE);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "{\"ok\":false,\"error_code\":403,\"description\":\"no\"}"),
                     SEND_RETRY);
    assert_int_equal(failure.reason, SEND_REASON_AUTH);

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(
        respond(200, "{\"ok\":false,\"error_code\":400,\"parameters\":{\"retry_after\":3}}"),
        SEND_RETRY);
    assert_int_equal(failure.reason, SEND_REASON_RATE_LIMITED);
    assert_int_equal(failure.retry_after_ms, 3000);
}

static void telegram_missing_token_file_is_retried(void **state)
{
    (void)state;
    configure(RECEIVER_TELEGRAM, "bot_token_file: /none\n"
                                 "chat_id: 1\n");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_string_equal(failure.err.text,
                        "could not read /none: open /none: no such file or directory");
}

/* The simulated file /secret contains " from file \n". That is not a numeric chat ID. */
static void telegram_invalid_chat_id_file_is_retried(void **state)
{
    (void)state;
    configure(RECEIVER_TELEGRAM, "bot_token: B\n"
                                 "chat_id_file: /secret\n");

    assert_int_equal(start_attempt(), SEND_RETRY);
    assert_contains(err_text(&failure.err), "could not parse chat_id from /secret: ");
}

/* HTML is the default parse mode. Above the limit of 4096 characters, an error text is sent in
 * place of the message. */
static void telegram_replaces_html_that_is_too_long(void **state)
{
    (void)state;
    configure(RECEIVER_TELEGRAM, "bot_token: B\n"
                                 "chat_id: 1\n"
                                 "message: '{{ range 5000 }}x{{ end }}'\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body,
                    "message length exceeds Telegram limits.\\n\\t\\t\\tPlease check");
}

static void telegram_truncates_plain_text_that_is_too_long(void **state)
{
    (void)state;
    configure(RECEIVER_TELEGRAM, "bot_token: B\n"
                                 "chat_id: 1\n"
                                 "parse_mode: ''\n"
                                 "message: '{{ range 5000 }}x{{ end }}'\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body, "x…\"}");
}

/* The color 3066993 is 0x2ECC71, the green of a resolved notification. */
static void discord_omits_invalid_avatar_url(void **state)
{
    (void)state;
    log_set_fd(-1);
    configure(RECEIVER_DISCORD, "webhook_url: http://d\n"
                                "username: u\n"
                                "avatar_url: 'nope'\n"
                                "message: m\n"
                                "title: t\n");

    resolve_alerts();

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.body, "{\"content\":\"\",\"embeds\":[{\"title\":\"t\",\"description\":\"m\","
                             "\"color\":3066993}],\"username\":\"u\"}\n");
}

/* The message of 8000 bytes is cut to Webex's limit. The field .Nope does not exist, so the room ID
 * is the text before it, "r". */
static void webex_truncates_and_ignores_room_template_error(void **state)
{
    (void)state;
    enum { TEXT_BYTES_MAX = 7439 };
    configure(RECEIVER_WEBEX, "http_config: {authorization: {credentials: x}}\n"
                              "room_id: 'r{{ .Nope }}'\n"
                              "message: '{{ range 4000 }}é{{ end }}'\n");

    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_contains(request.body, "é…\",\"roomId\":\"r\"}\n");
    assert_int_equal(request.body.n,
                     strlen("{\"markdown\":\"\",\"roomId\":\"r\"}\n") + TEXT_BYTES_MAX);
}

/* A token is valid for two hours, or until the service reports error 42001. A GET fetches a new
 * one. */
static void wechat_reuses_token_until_it_expires(void **state)
{
    (void)state;
    configure(RECEIVER_WECHAT, "api_secret: s\n"
                               "corp_id: c\n"
                               "api_url: http://w/\n");

    /* The token is taken from the body, whatever the status. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://w/gettoken?corpid=c&corpsecret=s");
    assert_int_equal(respond(500, "{\"access_token\":\"T 1\"}"), SEND_REQUEST);
    assert_str(request.url, "http://w/message/send?access_token=T+1");
    assert_int_equal(respond(200, "{\"errcode\":0}"), SEND_DONE);

    /* The cached token is used, and the service reports that it has expired. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://w/message/send?access_token=T+1");
    assert_int_equal(respond(200, "{\"errcode\":42001,\"errmsg\":\"old\"}"), SEND_RETRY);

    /* A response without a token is a permanent failure. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.method, "GET");
    assert_int_equal(respond(200, "{\"errcode\":40001}"), SEND_FAIL);
    assert_string_equal(failure.err.text, "invalid APISecret for CorpID: c");

    /* An HTTP error for the message does not discard the new token T2. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_int_equal(respond(200, "{\"access_token\":\"T2\"}"), SEND_REQUEST);
    assert_int_equal(respond(404, "x"), SEND_RETRY);
    assert_string_equal(failure.err.text, "unexpected status code 404");

    drive.env.read_file = NULL; /* No file is read while the token is valid. */
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.url, "http://w/message/send?access_token=T2");

    attempt->now.s += 2 * 60 * 60 + 1;
    assert_int_equal(start_attempt(), SEND_REQUEST);
    assert_str(request.method, "GET");
}

/* Tags do not count towards the limit of 4096, and an entity counts once. */
static void telegram_counts_visible_characters_of_html(void **state)
{
    (void)state;
    static const struct {
        const char *html;
        int characters;
    } cases[] = {
        { .html = "<b>é</b>", .characters = 1 },
        { .html = "&lt;&gt;&amp;&quot;", .characters = 4 },
        { .html = "&#65;&#x41;", .characters = 2 },
        { .html = "&nbsp;", .characters = 6 },
        { .html = "<a href=\">\">é</a>", .characters = 1 },
        /* If the markup is malformed, all of it counts. */
        { .html = "<b>1< 2>", .characters = 8 },
        { .html = "<b", .characters = 2 },
    };

    /* Each message is padded to exactly the limit, and then to one character more. */
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (int excess = 0; excess < 2; excess++) {
            char yaml[256];
            snprintf(yaml, sizeof yaml,
                     "{bot_token: B, chat_id: 1, "
                     "message: '{{ safeHtml `%s` }}{{ range %d }}x{{ end }}'}",
                     cases[i].html, 4096 - cases[i].characters + excess);
            configure(RECEIVER_TELEGRAM, yaml);

            assert_int_equal(start_attempt(), SEND_REQUEST);
            assert_int_equal(str_contains(request.body, STR("exceeds Telegram limits")), excess);
        }
    }
}

#define TEST(name) cmocka_unit_test_teardown(name, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(slack_response_is_parsed_by_content_type),
        TEST(slack_sends_despite_template_error),
        TEST(slack_updates_the_first_message),
        TEST(slack_title_is_truncated_to_1024_characters),
        TEST(mattermost_priority_is_normalized),
        TEST(mattermost_unknown_priority_becomes_standard),
        TEST(mattermost_with_attachments_has_top_level_text),
        TEST(rocketchat_response_must_report_success),
        TEST(rocketchat_token_files_are_read_with_the_configuration),
        TEST(receiver_secret_load_error_names_its_field),
        TEST(telegram_outcome_depends_on_response_body),
        TEST(telegram_missing_token_file_is_retried),
        TEST(telegram_invalid_chat_id_file_is_retried),
        TEST(telegram_replaces_html_that_is_too_long),
        TEST(telegram_truncates_plain_text_that_is_too_long),
        TEST(discord_omits_invalid_avatar_url),
        TEST(webex_truncates_and_ignores_room_template_error),
        TEST(wechat_reuses_token_until_it_expires),
        TEST(telegram_counts_visible_characters_of_html),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
