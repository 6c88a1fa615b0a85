/* Tests the notification I/O driver over real sockets, with the test acting as the HTTP or SMTP
 * server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "io/os/clock_io.h"
#include "notify/notify_io.h"
#define send_text socket_send_text /* Avoid a clash with the function in send.h. */
#include "unit/io/net/net_fixture.h"
#undef send_text
#include "unit/notify/receivers/drive.h"

enum { ATTEMPTS_MAX = 4 };

/* An attempt, and its result once it has finished. */
struct attempt {
    uint64_t id;
    bool finished;
    enum send_outcome outcome;
    enum send_reason reason;
    char error[512], logged_error[512];
    uint32_t requests;
    int64_t retry_after_ms;
};

/* One driver on one event loop, with one integration. */
static struct io_fixture {
    struct loop *loop;
    struct notify_io *driver;
    struct drive inputs; /* The configuration, the notification and the environment. */
    struct notify_receivers receivers;
    struct notify_integration integration;
    struct attempt attempts[ATTEMPTS_MAX]; /* In the order of their IDs, which start at 1. */
    size_t attempts_count;
    bool allows_substitute;

    /* The server. */
    int listener;
    uint16_t port;
    int connections[ATTEMPTS_MAX];
    size_t connections_count;
    struct buf received;
} fixture;

static const struct receiver_env *environment_of(struct notify_receivers *receivers)
{
    assert_ptr_equal(receivers, &fixture.receivers);
    return &fixture.inputs.env;
}

static void on_result(void *arg, struct notify_result *result)
{
    (void)arg;
    struct attempt *attempt = &fixture.attempts[result->attempt - 1];
    assert_false(attempt->finished); /* Each attempt has exactly one result. */
    attempt->finished = true;
    attempt->outcome = result->outcome;
    attempt->reason = result->reason;
    attempt->requests = result->requests;
    attempt->retry_after_ms = result->retry_after_ms;
    snprintf(attempt->error, sizeof attempt->error, "%.*s", STR_ARG(result->error));
    snprintf(attempt->logged_error, sizeof attempt->logged_error, "%.*s",
             STR_ARG(result->logged_error));
}

static void start_driver(void)
{
    const struct notify_io_options options = { .user_agent = STR("Alertmanager/0"),
                                               .env = environment_of,
                                               .result = on_result };
    fixture.driver = notify_io_new(fixture.loop, &options);
}

static int set_up(void **state)
{
    (void)state;
    log_set_fd(-1);
    fixture = (struct io_fixture){ .loop = loop_new("send") };
    fixture.listener = listen_any(&fixture.port);
    refcount_init(&fixture.receivers.refs);
    start_driver();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    if (fixture.driver)
        notify_io_free(fixture.driver);
    assert_int_equal(atomic_load(&fixture.receivers.refs.count), 1);
    loop_free(fixture.loop);
    drive_end(&fixture.inputs);

    for (size_t i = 0; i < fixture.connections_count; i++)
        close(fixture.connections[i]);
    close(fixture.listener);
    buf_deinit(&fixture.received);
    return 0;
}

/* Configures the integration. SERVER in the YAML stands for the address of the test's server. */
static void configure(enum receiver_kind kind, const char *yaml)
{
    const char *placeholder = strstr(yaml, "SERVER");
    char text[1024];
    snprintf(text, sizeof text, "%.*s127.0.0.1:%u%s\n", (int)(placeholder - yaml), yaml,
             (unsigned)fixture.port, placeholder + strlen("SERVER"));
    drive_begin(&fixture.inputs, kind, text, /*resolved=*/false);
    fixture.integration = (struct notify_integration){ .type = receiver_types[kind],
                                                       .config = fixture.inputs.at.config,
                                                       .name = receiver_types[kind]->name };
}

static const struct attempt *start_attempt_with_deadline(mono_ms deadline)
{
    static const struct notify_receiver receiver = { .name = STR_INIT("team") };
    static const struct notify_receiver substituting = { .name = STR_INIT("team"),
                                                         .allows_substitute = true };
    struct attempt *attempt = &fixture.attempts[fixture.attempts_count++];
    attempt->id = fixture.attempts_count;
    const struct notify_attempt instruction = {
        .id = attempt->id,
        .notification = notification_retain(fixture.inputs.n),
        .receivers = notify_receivers_retain(&fixture.receivers),
        .receiver = fixture.allows_substitute ? &substituting : &receiver,
        .integration = &fixture.integration,
        .deadline = deadline,
    };
    notify_io_attempt(fixture.driver, &instruction, /*report=*/NULL);
    return attempt;
}

static const struct attempt *start_attempt(void)
{
    return start_attempt_with_deadline(MONO_NEVER);
}

static void await_result(const struct attempt *attempt)
{
    const int64_t deadline_ms = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (!attempt->finished) {
        assert_true(test_now_ms() < deadline_ms);
        loop_run_once(fixture.loop, /*timeout_ms=*/50);
    }
}

/* ---- The server. Its functions run the driver's loop while they wait. ---- */

static void await_readable(int fd)
{
    const int64_t deadline_ms = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (!readable_in(fd, 0)) {
        assert_true(test_now_ms() < deadline_ms);
        loop_run_once(fixture.loop, /*timeout_ms=*/10);
    }
}

static int accept_connection(void)
{
    await_readable(fixture.listener);
    const int connection = accept(fixture.listener, NULL, NULL);
    assert_true(connection >= 0);
    fixture.connections[fixture.connections_count++] = connection;
    return connection;
}

/* Reads until the data ends with the suffix. The result is valid until the next call. */
static struct str receive_until(int connection, const char *suffix)
{
    buf_reset(&fixture.received);
    do {
        char chunk[4096];
        await_readable(connection);
        const ssize_t length = recv(connection, chunk, sizeof chunk, 0);
        assert_true(length > 0);
        buf_append(&fixture.received, chunk, (size_t)length);
    } while (!str_ends(buf_view(&fixture.received), str_c(suffix)));
    return buf_view(&fixture.received);
}

static struct str receive_json_request(int connection)
{
    return receive_until(connection, "}\n");
}

/* Returns a new connection on which a request awaits its response. */
static int accept_json_request(void)
{
    const int connection = accept_connection();
    receive_json_request(connection);
    return connection;
}

static void send_response(int connection, const char *status, const char *body)
{
    char text[1024];
    snprintf(text, sizeof text,
             "HTTP/1.1 %s\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
             status, strlen(body), body);
    socket_send_text(connection, text);
}

/* ---- Requests and responses ---- */

static void webhook_is_posted_and_status_200_is_a_success(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");

    const struct attempt *attempt = start_attempt();
    const int connection = accept_connection();
    const struct str request = receive_json_request(connection);
    send_response(connection, "200 OK", "");
    await_result(attempt);

    assert_true(str_starts(request, STR("POST /hook HTTP/1.1\r\n")));
    assert_true(str_contains(request, STR("User-Agent: Alertmanager/0\r\n")));
    assert_true(str_contains(request, STR("\"groupKey\":\"{}:{alertname=\\\"Down\\\"}\"")));
    assert_int_equal(attempt->outcome, SEND_DONE);
    assert_int_equal(attempt->requests, 1);
    assert_string_equal(attempt->error, "");
}

static void status_503_on_a_reused_connection_is_temporary(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *first = start_attempt();
    const int connection = accept_json_request();
    send_response(connection, "200 OK", "");
    await_result(first);

    const struct attempt *second = start_attempt();
    receive_json_request(connection);
    send_response(connection, "503 Busy", "later");
    await_result(second);

    assert_int_equal(second->outcome, SEND_RETRY);
    assert_int_equal(second->reason, SEND_REASON_SERVER);
    assert_string_equal(second->logged_error, "unexpected status code 503: later");
}

static void status_429_with_retry_after_is_temporary(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *attempt = start_attempt();

    send_response(accept_json_request(), "429 Too Many Requests\r\nretry-after: 7", "");
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_RETRY);
    assert_int_equal(attempt->reason, SEND_REASON_RATE_LIMITED);
    assert_int_equal(attempt->retry_after_ms, 7000);
}

/* Sends status 200 with two of the nine announced body bytes, and closes the connection. */
static void send_truncated_success(int connection)
{
    socket_send_text(connection, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok");
    shutdown(connection, SHUT_RDWR);
}

/* The connection closes in the middle of the response body, but a webhook needs only the status. */
static void truncated_2xx_from_a_webhook_is_a_success(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *attempt = start_attempt();

    send_truncated_success(accept_json_request());
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_DONE);
}

/* Slack reports errors in the body, so status 200 with an incomplete body is not a success. */
static void truncated_2xx_from_slack_is_retried(void **state)
{
    (void)state;
    configure(RECEIVER_SLACK, "api_url: http://SERVER/");
    const struct attempt *attempt = start_attempt();

    send_truncated_success(accept_json_request());
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_RETRY);
}

/* The receiver has accepted the notification, so a huge response header must not cause a retry. */
static void receiver_success_with_oversized_header_is_accepted(void **state)
{
    (void)state;
    enum { HEADER_BYTES = 110000 };
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *attempt = start_attempt();
    const int connection = accept_json_request();
    const int buffer_bytes = 1 << 20; /* The client does not read while the test writes. */
    assert_int_equal(
        setsockopt(connection, SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof buffer_bytes), 0);

    struct buf response = { 0 };
    buf_printf(&response, "HTTP/1.1 200 OK\r\nX: %0*d\r\nContent-Length: 0\r\n\r\n", HEADER_BYTES,
               0);
    socket_send_text(connection, response.p);
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_DONE);
    buf_deinit(&response);
}

/* The fixture's notification has two alerts. The field .X does not exist, so that template
 * fails. */
static void route_labels_are_rendered_and_invalid_ones_omitted(void **state)
{
    (void)state;
    static const struct label templates[] = { { STR_INIT("broken"), STR_INIT("{{ .X }}") },
                                              { STR_INIT("count"),
                                                STR_INIT("{{ len .Alerts }}") } };
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    fixture.inputs.n->route_labels = (struct labels){ templates, ARRAY_LEN(templates) };

    start_attempt();
    const struct str request = receive_json_request(accept_connection());

    assert_true(str_contains(request, STR("\"routeLabels\":{\"count\":\"2\"}")));
}

/* The test acts as the SMTP server. The sender am@example.org is the fixture's global smtp_from. */
/* The ASCII form of the domain is that of RFC 3492. */
static void email_is_sent_by_smtp(void **state)
{
    (void)state;
    configure(RECEIVER_EMAIL, "to: T <t@Bücher.example>\nsmarthost: SERVER\nrequire_tls: false\n"
                              "text: it is down\nhtml: ''");
    const struct attempt *attempt = start_attempt();
    const int connection = accept_connection();

    socket_send_text(connection, "220 mail.test ESMTP\r\n");
    receive_until(connection, "\r\n"); /* EHLO */
    socket_send_text(connection, "250 mail.test\r\n");
    receive_until(connection, "MAIL FROM:<am@example.org>\r\n");
    socket_send_text(connection, "250 ok\r\n");
    receive_until(connection, "RCPT TO:<t@xn--bcher-kva.example>\r\n");
    socket_send_text(connection, "250 ok\r\n");
    receive_until(connection, "DATA\r\n");
    socket_send_text(connection, "354 continue\r\n");
    const struct str message = receive_until(connection, "\r\n.\r\n");
    assert_true(str_contains(message, STR("\r\nit is down")));
    assert_true(str_contains(message, STR("\r\nTo: T <t@xn--bcher-kva.example>\r\n")));
    socket_send_text(connection, "250 queued\r\n");
    receive_until(connection, "QUIT\r\n");
    socket_send_text(connection, "221 bye\r\n");
    await_result(attempt);

    assert_string_equal(attempt->error, "");
    assert_int_equal(attempt->outcome, SEND_DONE);
}

/* ---- Secrets ---- */

static void secret_url_is_redacted_in_a_connection_error(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/secret-token");
    shutdown(fixture.listener, SHUT_RDWR); /* Connections are now refused. */

    const struct attempt *attempt = start_attempt();
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_RETRY);
    assert_true(str_starts(str_c(attempt->error), STR("Post \"<redacted>\": dial tcp 127.0.0.1:")));
    assert_null(strstr(attempt->error, "secret-token"));
}

/* The Location header is not a valid URL. It contains the secret, so the error must not quote
 * it. */
static void secret_url_is_redacted_in_a_redirect_error(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/secret-token");
    const struct attempt *attempt = start_attempt();

    send_response(accept_json_request(), "307 Moved\r\nLocation: http://[/secret-token", "");
    await_result(attempt);

    assert_string_equal(attempt->error, "Post \"<redacted>\": failed to parse Location header");
}

/* Redirects a request to /login, and responds there with an HTML page and `status`. */
static const struct attempt *redirect_to_login_page(const char *redirect, const char *status)
{
    const struct attempt *attempt = start_attempt();
    const int connection = accept_json_request();
    char text[256];
    snprintf(text, sizeof text, "%s Moved\r\nLocation: /login", redirect);
    send_response(connection, text, "");

    receive_until(connection, strcmp(redirect, "307") == 0 ? "}\n" : "\r\n\r\n");
    snprintf(text, sizeof text,
             "HTTP/1.1 %s\r\nContent-Type: text/html\r\nConnection: close\r\n"
             "Content-Length: 9\r\n\r\n<p>ok</p>",
             status);
    socket_send_text(connection, text);
    await_result(attempt);
    return attempt;
}

static void login_page_is_a_temporary_failure(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");

    assert_int_equal(redirect_to_login_page("303", "200 OK")->outcome, SEND_RETRY);
    assert_int_equal(redirect_to_login_page("307", "200 OK")->outcome, SEND_RETRY);
    const struct attempt *attempt = redirect_to_login_page("307", "405 Method Not Allowed");
    assert_int_equal(attempt->outcome, SEND_RETRY);
    assert_non_null(strstr(attempt->error, "redirected to an HTML page"));
}

static void success_regex_overrides_a_redirect(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook\nsuccess_regex: ok");

    const struct attempt *attempt = redirect_to_login_page("302", "200 OK");

    assert_int_equal(attempt->outcome, SEND_DONE);
    assert_string_equal(attempt->error, "");
}

static void native_integration_fails_if_a_redirect_drops_its_body(void **state)
{
    (void)state;
    configure(RECEIVER_PAGERDUTY, "url: http://SERVER/enqueue\nrouting_key: k");
    const struct attempt *attempt = start_attempt();

    const int connection = accept_json_request();
    send_response(connection, "303 See Other\r\nLocation: /result", "");
    receive_until(connection, "\r\n\r\n");
    send_response(connection, "202 Accepted", "{}");
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_RETRY);
    assert_non_null(strstr(attempt->error, "without its body by status 303"));
}

static void success_regex_matches_late_in_a_long_response(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook\nsuccess_regex: done");
    const struct attempt *attempt = start_attempt();
    char spaces[1001] = { 0 };
    memset(spaces, ' ', sizeof spaces - 1);

    const int connection = accept_json_request();
    socket_send_text(connection, "HTTP/1.1 200 OK\r\nContent-Length: 70004\r\n\r\n");
    for (int i = 0; i < 70; i++) {
        socket_send_text(connection, spaces);
        loop_run_once(fixture.loop, /*timeout_ms=*/0);
    }
    socket_send_text(connection, "done");
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_DONE);
}

static void only_a_plain_text_body_has_a_substitute(void **state)
{
    (void)state;
    fixture.allows_substitute = true;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/\nbody: '{{ .Nope }}'");
    const struct attempt *json = start_attempt();
    await_result(json);
    assert_int_equal(json->outcome, SEND_FAIL);
    assert_int_equal(json->requests, 0);
    notify_io_free(fixture.driver);
    drive_end(&fixture.inputs);

    start_driver();
    configure(RECEIVER_WEBHOOK,
              "url: http://SERVER/\ncontent_type: text/plain; charset=utf-8\nbody: '{{ .Nope }}'");
    const struct attempt *text = start_attempt();
    const int connection = accept_connection();
    const struct str request = receive_until(connection, "");
    assert_true(str_contains(request, STR("\r\n\r\n[FIRING:2] Down")));
    assert_false(str_contains(request, STR("it is down")));
    send_response(connection, "200 OK", "");
    await_result(text);
    assert_int_equal(text->outcome, SEND_DONE);
    assert_non_null(strstr(text->error, "as a substitute"));
}

static void rejections_of_a_message_and_its_substitute_are_private(void **state)
{
    (void)state;
    fixture.allows_substitute = true;
    configure(RECEIVER_DISCORD, "webhook_url: http://SERVER/");
    const struct attempt *attempt = start_attempt();

    const int connection = accept_json_request();
    send_response(connection, "400 Bad Request", "first");
    receive_json_request(connection);
    send_response(connection, "403 Forbidden", "second");
    await_result(attempt);

#define REMARK "; this was a substitute after the error: unexpected status code 400"
    assert_string_equal(attempt->error, "unexpected status code 403" REMARK);
    assert_string_equal(attempt->logged_error,
                        "unexpected status code 403: second" REMARK ": first");
}

static void request_beyond_the_limit_is_not_sent(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/\nmax_requests_per_minute: 1");
    const struct attempt *first = start_attempt();
    send_response(accept_json_request(), "200 OK", "");
    await_result(first);

    const struct attempt *second = start_attempt();
    await_result(second);

    assert_int_equal(second->outcome, SEND_RETRY);
    assert_int_equal(second->requests, 0);
    assert_in_range(second->retry_after_ms, 1, 60000);
}

/* The cancelled request gives its share of the limit to the third one. */
static void request_that_waits_for_its_turn_can_be_cancelled(void **)
{
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/\nmax_requests_per_minute: 2");
    (void)start_attempt();
    const struct attempt *second = start_attempt();
    notify_io_cancel(fixture.driver, second->id);
    assert_true(second->finished);

    const struct attempt *third = start_attempt();
    (void)accept_json_request();
    send_response(accept_json_request(), "200 OK", "");
    await_result(third);
    assert_int_equal(third->outcome, SEND_DONE);
}

/* WeChat first requests a token, and then sends the message with it. */
#define WECHAT_CONFIG "api_url: http://SERVER/\ncorp_id: c\napi_secret: s\nto_user: u\nmessage: m"

static void accept_wechat_message_with_token(int connection)
{
    const struct str request = receive_json_request(connection);
    assert_true(str_starts(request, STR("POST /message/send?access_token=tok ")));
    send_response(connection, "200 OK", "{\"errcode\":0}");
}

/* The first WeChat attempt needs two requests, for a token and for the message. The second attempt
 * uses the cached token and needs one. */
static void receiver_token_is_reused_across_notifications(void **state)
{
    (void)state;
    configure(RECEIVER_WECHAT, WECHAT_CONFIG);
    const struct attempt *first = start_attempt();
    const int connection = accept_connection();
    assert_true(str_starts(receive_until(connection, "\r\n\r\n"), STR("GET /gettoken?")));
    send_response(connection, "200 OK", "{\"access_token\":\"tok\"}");
    accept_wechat_message_with_token(connection);
    await_result(first);
    assert_int_equal(first->requests, 2);

    const struct attempt *second = start_attempt();
    accept_wechat_message_with_token(connection);
    await_result(second);

    assert_int_equal(second->outcome, SEND_DONE);
    assert_int_equal(second->requests, 1);
}

/* ---- Withdrawal and cancellation ---- */

/* An attempt is withdrawn when it is no longer needed, for example because a peer has notified.
 * Unlike cancellation, this lets a request that was already sent finish. */
static void withdrawn_attempt_awaits_its_response_and_sends_no_more(void **state)
{
    (void)state;
    configure(RECEIVER_WECHAT, WECHAT_CONFIG);
    const struct attempt *attempt = start_attempt();
    const int connection = accept_connection();
    receive_until(connection, "\r\n\r\n"); /* The request for a token. */

    notify_io_withdraw(fixture.driver, attempt->id);
    assert_false(attempt->finished);
    send_response(connection, "200 OK", "{\"access_token\":\"tok\"}");
    await_result(attempt);

    assert_int_equal(attempt->reason, SEND_REASON_CANCELED);
    assert_int_equal(attempt->requests, 1);

    /* The next attempt can use the token. */
    start_attempt();
    accept_wechat_message_with_token(connection);
}

/* Withdrawing an attempt prevents only requests that have not been sent. The server already has
 * this one, so its response counts. */
static void attempt_withdrawn_after_its_last_request_can_succeed(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *attempt = start_attempt();
    const int connection = accept_json_request();

    notify_io_withdraw(fixture.driver, attempt->id);
    send_response(connection, "200 OK", "");
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_DONE);
}

/* The event loop has not run, so nothing has been sent when the attempt is withdrawn. */
static void attempt_withdrawn_before_its_request_ends_at_once(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *attempt = start_attempt();

    notify_io_withdraw(fixture.driver, attempt->id);

    assert_int_equal(attempt->reason, SEND_REASON_CANCELED);
}

static void hanging_attempt_delays_no_other_and_can_be_cancelled(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *hanging = start_attempt();
    accept_connection();

    const struct attempt *other = start_attempt();
    send_response(accept_json_request(), "200 OK", "");
    await_result(other);
    assert_int_equal(other->outcome, SEND_DONE);
    assert_false(hanging->finished);

    notify_io_cancel(fixture.driver, hanging->id);
    assert_true(hanging->finished);
    assert_int_equal(hanging->outcome, SEND_RETRY);
    assert_int_equal(hanging->reason, SEND_REASON_CANCELED);
    assert_string_equal(hanging->error, "context canceled");
    notify_io_cancel(fixture.driver, hanging->id); /* This reports no second result. */

    /* After a request without a response, the next one opens a new connection. */
    start_attempt();
    accept_json_request();
}

static void freeing_the_driver_cancels_open_attempts(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *attempt = start_attempt();
    accept_json_request();

    notify_io_free(fixture.driver);
    fixture.driver = NULL;

    assert_int_equal(attempt->reason, SEND_REASON_CANCELED);
}

/* ---- Deadlines ---- */

/* The server never responds. The webhook has no timeout setting, so the error must blame the
 * deadline and not a "configured" timeout. */
static void attempt_without_a_response_ends_at_its_deadline(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");

    const struct attempt *attempt = start_attempt_with_deadline(mono_add(clock_mono(), 100));
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_RETRY);
    assert_non_null(strstr(attempt->error, "context deadline exceeded"));
    assert_null(strstr(attempt->error, "configured"));
}

static void configured_timeout_ends_an_attempt_before_its_deadline(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/\ntimeout: 100ms");

    const struct attempt *attempt = start_attempt_with_deadline(mono_add(clock_mono(), 60000));
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_RETRY);
    assert_true(str_ends(str_c(attempt->error), STR("configured webhook timeout reached (100ms)")));
}

static void run_loop_until(mono_ms time)
{
    while (mono_before(clock_mono(), time))
        loop_run_once(fixture.loop, /*timeout_ms=*/10);
}

/* This happens when a DNS lookup finishes late. The receiver has the notification, and without the
 * response the next flush would send a duplicate. */
static void request_sent_just_before_deadline_still_gets_response(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const mono_ms deadline = mono_add(clock_mono(), 300);
    const struct attempt *attempt = start_attempt_with_deadline(deadline);
    const int connection = accept_json_request();

    run_loop_until(mono_add(deadline, 20));
    send_response(connection, "200 OK", "");
    await_result(attempt);

    assert_int_equal(attempt->outcome, SEND_DONE);
}

/* The deadline races with the write. Either may win, but giving up on a request that was sent would
 * cause a duplicate notification. */
static void request_at_its_deadline_is_either_not_sent_or_awaited(void **state)
{
    (void)state;
    configure(RECEIVER_WEBHOOK, "url: http://SERVER/hook");
    const struct attempt *earlier = start_attempt(); /* It leaves an idle connection. */
    const int connection = accept_json_request();
    send_response(connection, "200 OK", "");
    await_result(earlier);
    loop_run_once(fixture.loop, /*timeout_ms=*/0);

    const struct attempt *attempt = start_attempt_with_deadline(clock_mono());
    run_loop_until(mono_add(clock_mono(), 20));

    char byte;
    const bool was_sent = recv(connection, &byte, 1, MSG_DONTWAIT) == 1;
    assert_int_equal(attempt->finished, !was_sent);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(webhook_is_posted_and_status_200_is_a_success),
        TEST(status_503_on_a_reused_connection_is_temporary),
        TEST(status_429_with_retry_after_is_temporary),
        TEST(truncated_2xx_from_a_webhook_is_a_success),
        TEST(truncated_2xx_from_slack_is_retried),
        TEST(receiver_success_with_oversized_header_is_accepted),
        TEST(route_labels_are_rendered_and_invalid_ones_omitted),
        TEST(email_is_sent_by_smtp),
        TEST(secret_url_is_redacted_in_a_connection_error),
        TEST(secret_url_is_redacted_in_a_redirect_error),
        TEST(login_page_is_a_temporary_failure),
        TEST(only_a_plain_text_body_has_a_substitute),
        TEST(rejections_of_a_message_and_its_substitute_are_private),
        TEST(request_beyond_the_limit_is_not_sent),
        TEST(request_that_waits_for_its_turn_can_be_cancelled),
        TEST(success_regex_overrides_a_redirect),
        TEST(native_integration_fails_if_a_redirect_drops_its_body),
        TEST(success_regex_matches_late_in_a_long_response),
        TEST(receiver_token_is_reused_across_notifications),
        TEST(withdrawn_attempt_awaits_its_response_and_sends_no_more),
        TEST(attempt_withdrawn_after_its_last_request_can_succeed),
        TEST(attempt_withdrawn_before_its_request_ends_at_once),
        TEST(hanging_attempt_delays_no_other_and_can_be_cancelled),
        TEST(freeing_the_driver_cancels_open_attempts),
        TEST(attempt_without_a_response_ends_at_its_deadline),
        TEST(configured_timeout_ends_an_attempt_before_its_deadline),
        TEST(request_sent_just_before_deadline_still_gets_response),
        TEST(request_at_its_deadline_is_either_not_sent_or_awaited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
