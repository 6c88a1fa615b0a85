/* Tests the HTTP client against local servers: errors, redirects, credentials, proxies, TLS and
 * connection limits. Error texts and redirect rules are those of Go's net/http. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/minmax.h"
#include "io/net/tls_verify.h"
#include "io/os/fs_posix.h"
#include "unit/io/http_client/http_client_fixture.h"
#include "unit/io/net/cert_fixture.h"

#include <fcntl.h>
#include <stdlib.h>

/* ---- Requests and responses ---- */

/* By default, the test server responds with "hello" and the header X-Answer: 42. */
static void get_returns_status_headers_and_body(void **state)
{
    (void)state;
    const struct call *call = GET(server_url("/"));

    assert_200_ok(call);
    assert_str(call->body, "hello");
    assert_str(call->x_answer_header, "42");
}

static void path_and_query_are_sent_unchanged_without_the_fragment(void **state)
{
    (void)state;
    assert_200_ok(GET(server_url("/a%2Fb/../c?x=1#fragment")));

    assert_str(last_request().target, "/a%2Fb/../c?x=1");
}

static void get_sends_user_agent_but_no_accept_or_authorization(void **state)
{
    (void)state;
    GET(server_url("/"));

    assert_contains(last_request().headers, "User-Agent: Test/1\n");
    assert_lacks(last_request().headers, "Accept");
    assert_lacks(last_request().headers, "Authorization");
}

static void empty_method_means_get(void **state)
{
    (void)state;
    assert_200_ok(REQUEST("", server_url("/")));

    assert_str(last_request().method, "GET");
}

static void post_sends_its_body_and_headers(void **state)
{
    (void)state;
    const struct http_header headers[] = {
        { .name = STR("Content-Type"), .value = STR("application/json") },
        { .name = STR("X-Empty"), .value = STR("") },
    };

    assert_200_ok(
        POST(server_url("/"), .body = STR("{\"a\":1}"), .headers = headers, .headers_count = 2));

    assert_str(last_request().method, "POST");
    assert_str(last_request().body, "{\"a\":1}");
    assert_contains(last_request().headers, "Content-Type: application/json\n");
    assert_contains(last_request().headers, "Content-Length: 7\n");
    assert_contains(last_request().headers, "X-Empty: \n");
    assert_lacks(last_request().headers, "Expect");
}

static void request_inherits_no_method_or_header_from_the_previous_one(void **state)
{
    (void)state;
    const struct http_header json = { .name = STR("Content-Type"),
                                      .value = STR("application/json") };
    POST(server_url("/"), .body = STR("{}"), .headers = &json, .headers_count = 1);

    REQUEST("PUT", server_url("/"), .body = STR("x"));
    assert_str(last_request().method, "PUT");
    assert_str(last_request().body, "x");
    assert_lacks(last_request().headers, "Content-Type");

    REQUEST("DELETE", server_url("/"));
    assert_str(last_request().method, "DELETE");

    const struct call *head = REQUEST("HEAD", server_url("/"));
    assert_str(last_request().method, "HEAD");
    assert_str(head->body, "");
}

/* ---- Errors ---- */

static void refused_connection_is_reported_with_url_and_address(void **state)
{
    (void)state;
    const unsigned port = closed_port();

    const struct call *call = POST(FORMAT("http://127.0.0.1:%u/x", port));

    const struct str expected =
        FORMAT("Post \"http://127.0.0.1:%u/x\": dial tcp 127.0.0.1:%u: connect: connection refused",
               port, port);
    assert_false(call->has_response);
    assert_str(call->error, expected.p);
}

static void secret_url_is_redacted_in_errors(void **state)
{
    (void)state;
    const struct call *call =
        POST(FORMAT("http://127.0.0.1:%u/x", closed_port()), .secret_url = true);

    assert_starts(call->error, "Post \"<redacted>\": dial tcp");
}

static void password_in_url_is_masked_in_errors(void **state)
{
    (void)state;
    assert_str(
        GET(STR("http://u:pw@127.0.0.1:1/"))->error,
        "Get \"http://u:***@127.0.0.1:1/\": dial tcp 127.0.0.1:1: connect: connection refused");
}

static void invalid_url_is_rejected(void **state)
{
    (void)state;
    assert_str(GET(STR("ftp://h/x"))->error,
               "Get \"ftp://h/x\": unsupported protocol scheme \"ftp\"");
    assert_str(GET(STR("token:x@h/x"), .secret_url = true)->error,
               "Get \"<redacted>\": unsupported protocol scheme \"<redacted>\"");
    assert_str(GET(STR("http:///x"))->error, "Get \"http:///x\": http: no Host in request URL");
    assert_str(GET(STR("::"))->error, "parse \"::\": missing protocol scheme");
}

static void unknown_host_is_reported_as_failed_lookup(void **state)
{
    (void)state;
    assert_failed_lookup(GET(STR("http://nope.invalid/"))->error,
                         "Get \"http://nope.invalid/\": dial tcp: lookup nope.invalid");
}

static void header_value_with_line_break_is_rejected(void **state)
{
    (void)state;
    const struct http_header header = { .name = STR("X"), .value = STR("a\r\nB: c") };

    const struct call *call = GET(STR("http://h/"), .headers = &header, .headers_count = 1);

    assert_str(call->error, "Get \"http://h/\": net/http: invalid header field value for \"X\"");
}

static void malformed_or_incomplete_response_is_an_error(void **state)
{
    (void)state;
    static const struct {
        const char *server_sends, *error;
        bool has_response;
    } cases[] = {
        { .server_sends = "", .error = ": EOF" },
        { .server_sends = "nonsense\r\n\r\n", .error = "malformed HTTP response" },
        { .server_sends = "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nabc",
          .error = ": unexpected EOF",
          .has_response = true },
    };
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct call *call = START_GET(url);
        raw_server_respond_and_close(cases[i].server_sends);
        await_call(call);

        assert_contains(call->error, cases[i].error);
        assert_int_equal(call->has_response, cases[i].has_response);
    }
}

/* ---- Timeouts and cancellation ---- */

static void call_without_response_fails_at_its_timeout(void **state)
{
    (void)state;
    const struct call *call = GET(server_url("/hang"), .timeout_ms = 50);

    assert_false(call->has_response);
    assert_true(call->timed_out);
    assert_int_equal(call->error_code, ERR_TIMEOUT);
    assert_contains(call->error, ": context deadline exceeded");
}

static void cancelled_call_gets_no_callback(void **state)
{
    (void)state;
    struct call *call = START_GET(server_url("/hang"));
    RUN_LOOP_UNTIL(loop, requests_received() == 1);

    http_client_cancel(client, &call->request);
    http_client_cancel(client, &call->request); /* Cancelling again has no effect. */

    GET(server_url("/")); /* A pending callback would run during this call. */
    assert_false(call->is_done);
}

static void freeing_the_client_cancels_open_calls(void **state)
{
    (void)state;
    const struct call *call = START_GET(server_url("/hang"));
    loop_run_once(loop, /*timeout_ms=*/10);

    http_client_free(client);
    client = NULL;

    assert_true(call->is_done);
    assert_int_equal(call->error_code, ERR_CANCELLED);
}

/* ---- Large bodies ---- */

/* The test server answers /large with LARGE_BODY_BYTES times "x". */
static void body_over_the_limit_is_truncated(void **state)
{
    (void)state;
    const struct call *call = GET(server_url("/large"), .response_bytes_max = 10);

    assert_true(call->has_response);
    assert_true(call->body_truncated);
    assert_str(call->body, "xxxxxxxxxx");
    assert_int_equal(call->error_code, ERR_NONE);
}

static void body_over_the_limit_is_an_error_with_fail_if_truncated(void **state)
{
    (void)state;
    const struct call *call =
        GET(server_url("/large"), .response_bytes_max = 10, .fail_if_truncated = true);

    assert_int_equal(call->error_code, ERR_LIMIT);
}

static void body_can_be_received_into_the_callers_buffer(void **state)
{
    (void)state;
    struct buf body = { 0 };

    GET(server_url("/large"), .response_bytes_max = 1000000, .body_into = &body);

    assert_int_equal(body.n, LARGE_BODY_BYTES);
    buf_deinit(&body);
}

static bool count_streamed_bytes(void *arg, struct str chunk)
{
    struct call *call = arg;
    call->bytes_streamed += chunk.n;
    return true;
}

static void chunk_callback_receives_the_whole_body(void **state)
{
    (void)state;
    const struct call *call = GET(server_url("/large"), .on_body_chunk = count_streamed_bytes);

    assert_true(call->has_response);
    assert_int_equal(call->bytes_streamed, LARGE_BODY_BYTES);
}

static bool stop_after_100_bytes(void *arg, struct str chunk)
{
    struct call *call = arg;
    call->bytes_streamed += chunk.n;
    return call->bytes_streamed < 100;
}

static void chunk_callback_that_returns_false_ends_the_call(void **state)
{
    (void)state;
    const struct call *call = GET(server_url("/large"), .on_body_chunk = stop_after_100_bytes);

    assert_int_equal(call->error_code, ERR_CANCELLED);
    assert_true(call->bytes_streamed < LARGE_BODY_BYTES);
}

static bool cancel_after_100_bytes(void *arg, struct str chunk)
{
    struct call *call = arg;
    const bool wants_more = stop_after_100_bytes(call, chunk);
    if (!wants_more)
        http_client_cancel(client, &call->request);
    return wants_more;
}

static void call_cancelled_in_its_chunk_callback_gets_no_result(void **state)
{
    (void)state;
    const struct call *call =
        START_GET(server_url("/large"), .on_body_chunk = cancel_after_100_bytes);

    RUN_LOOP_UNTIL(loop, call->bytes_streamed >= 100);

    GET(server_url("/")); /* A pending callback would run during this call. */
    assert_false(call->is_done);
}

/* ---- Redirects ---- */

static void redirect_302_turns_post_into_get(void **state)
{
    (void)state;
    set_redirect(302, STR("/to?a=b"));

    const struct call *call = POST(server_url("/redirect"), .body = STR("data"));

    assert_200_ok(call);
    assert_contains(call->final_url, "/to?a=b");
    assert_str(last_request().method, "GET");
    assert_str(last_request().target, "/to?a=b");
    assert_str(last_request().body, "");
    assert_contains(last_request().headers, "Referer: http://127.0.0.1:");
}

static void redirect_307_repeats_method_and_body(void **state)
{
    (void)state;
    set_redirect(307, STR("/to?a=b"));

    POST(server_url("/redirect"), .body = STR("data"));

    assert_str(last_request().method, "POST");
    assert_str(last_request().target, "/to?a=b");
    assert_str(last_request().body, "data");
}

static void redirect_is_returned_if_follow_redirects_is_off(void **state)
{
    (void)state;
    set_redirect(307, STR("/to?a=b"));
    config.follow_redirects = false;

    assert_int_equal(GET(server_url("/redirect"), .config = &config)->status, 307);
}

static void redirect_loop_stops_after_10_redirects(void **state)
{
    (void)state;
    set_redirect(307, STR("/redirect"));

    assert_contains(GET(server_url("/redirect"))->error, ": stopped after 10 redirects");
    assert_int_equal(requests_received(), 10); /* The tenth redirect is not followed. */
}

static void configure_basic_auth_and_secret_headers(void)
{
    static struct http_basic_auth basic_auth = { .username = STR_INIT("u"),
                                                 .password = STR_INIT("p") };
    static struct str value = STR_INIT("public");
    static struct str secret = STR_INIT("secret");
    static struct str cookie = STR_INIT("session=secret");
    static struct http_header_config headers[] = {
        { .name = STR_INIT("x-key"), .values = { &value, 1 }, .secrets = { &secret, 1 } },
        { .name = STR_INIT("Cookie"), .values = { &cookie, 1 } },
    };
    config.basic_auth = &basic_auth;
    config.http_headers = headers;
    config.http_headers_count = ARRAY_LEN(headers);
}

static void same_host_redirect_keeps_credentials(void **state)
{
    (void)state;
    configure_basic_auth_and_secret_headers();
    set_redirect(302, STR("/here"));

    GET(server_url("/redirect"), .config = &config);

    assert_str(last_request().target, "/here");
    assert_contains(last_request().headers, "Authorization: Basic dTpw\n"); /* u:p */
    assert_contains(last_request().headers, "X-Key: secret\n");
}

/* The redirect leads from 127.0.0.1 to localhost, which the client treats as another host. Basic
 * auth, the cookie and the secret value of X-Key must be dropped. Its public value is still
 * sent. */
static void cross_host_redirect_drops_credentials(void **state)
{
    (void)state;
    configure_basic_auth_and_secret_headers();
    set_redirect(302, FORMAT("http://localhost:%u/there", port_of(server)));

    assert_200_ok(GET(server_url("/redirect"), .config = &config));

    assert_str(last_request().target, "/there");
    assert_lacks(last_request().headers, "Authorization");
    assert_lacks(last_request().headers, "secret");
    assert_contains(last_request().headers, "X-Key: public\n");
}

static void result_describes_where_the_redirects_ended(void **state)
{
    (void)state;
    assert_false(GET(server_url("/page"))->redirects.ends_in_html);

    set_redirect(303, STR("/page"));
    struct http_redirects seen = POST(server_url("/redirect"), .body = STR("data"))->redirects;
    assert_int_equal(seen.body_dropped_by, 303);
    assert_true(seen.ends_in_html && seen.changed_path && !seen.changed_host);

    set_redirect(307, STR("/text-as-html"));
    seen = POST(server_url("/redirect"), .body = STR("data"))->redirects;
    assert_int_equal(seen.body_dropped_by, 0);
    assert_false(seen.ends_in_html);

    set_redirect(302, FORMAT("http://localhost:%u/redirect/", port_of(server)));
    seen = GET(server_url("/redirect"))->redirects;
    assert_int_equal(seen.body_dropped_by, 0);
    assert_true(!seen.changed_path && seen.changed_host);
}

static void key_follows_a_redirect_only_within_its_host(void **state)
{
    (void)state;
    set_redirect(308, FORMAT("http://localhost:%u/there", port_of(server)));
    const struct call *call =
        POST(server_url("/redirect"), .body = STR("key=k3y"), .secrets = { STR("k3y") });
    assert_contains(call->error, "does not follow a redirect to another host");
    assert_int_equal(requests_received(), 1);

    set_redirect(308, STR("/here"));
    assert_200_ok(POST(server_url("/redirect"), .body = STR("key=k3y"), .secrets = { STR("k3y") }));
    assert_str(last_request().body, "key=k3y");
}

static void secret_url_is_no_referer_for_another_host(void **state)
{
    (void)state;
    set_redirect(302, FORMAT("http://localhost:%u/there", port_of(server)));

    assert_200_ok(GET(server_url("/redirect?secret"), .secret_url = true));

    assert_lacks(last_request().headers, "secret");
}

/* ---- Credentials ---- */

static void write_file(struct str path, struct str content)
{
    FILE *file = fopen(path.p, "w");
    assert_non_null(file);
    assert_int_equal(fwrite(content.p, 1, content.n, file), content.n);
    fclose(file);
}

/* Returns the path of a new file, which the caller removes. */
static struct str temporary_file(struct str content)
{
    char path[] = "/tmp/http_client_test.XXXXXX";
    close(mkstemp(path));
    write_file(str_c(path), content);
    return FORMAT("%s", path);
}

static void credentials_file_is_read_for_each_call(void **state)
{
    (void)state;
    const struct str path = temporary_file(STR("one\n"));
    config.authorization =
        &(struct http_authorization){ .type = STR("Token"), .credentials_file = path };

    GET(server_url("/"), .config = &config);
    assert_contains(last_request().headers, "Authorization: Token one\n");

    write_file(path, STR("two\n"));
    GET(server_url("/"), .config = &config);
    assert_contains(last_request().headers, "Authorization: Token two\n");
    unlink(path.p);
}

static void call_fails_after_its_credentials_file_is_removed(void **state)
{
    (void)state;
    const struct str path = temporary_file(STR("one\n"));
    config.authorization =
        &(struct http_authorization){ .type = STR("Token"), .credentials_file = path };
    assert_200_ok(GET(server_url("/"), .config = &config));

    unlink(path.p);
    const struct call *call = GET(STR("http://h/"), .config = &config);

    const struct str expected =
        FORMAT("Get \"http://h/\": unable to read authorization credentials: "
               "unable to read file %s: open %s: no such file or directory",
               path.p, path.p);
    assert_str(call->error, expected.p);
}

static void authorization_header_of_a_call_overrides_the_configuration(void **state)
{
    (void)state;
    const struct str path = temporary_file(STR("one\n"));
    config.authorization =
        &(struct http_authorization){ .type = STR("Token"), .credentials_file = path };
    const struct http_header header = { .name = STR("Authorization"), .value = STR("Mine") };

    GET(server_url("/"), .config = &config, .headers = &header, .headers_count = 1);

    assert_contains(last_request().headers, "Authorization: Mine\n");
    assert_lacks(last_request().headers, "Token");
    unlink(path.p);
}

static void credentials_in_url_are_decoded_and_sent_as_basic_auth(void **state)
{
    (void)state;
    GET(FORMAT("http://%s@127.0.0.1:%u/", "us%40er:pw", port_of(server)));

    assert_contains(last_request().headers, "Authorization: Basic dXNAZXI6cHc=\n"); /* us@er:pw */
}

static void credentials_in_url_override_the_configuration(void **state)
{
    (void)state;
    config.authorization = &(struct http_authorization){ .credentials = STR("configured") };

    GET(FORMAT("http://%s@127.0.0.1:%u/", "us%40er:pw", port_of(server)), .config = &config);

    assert_contains(last_request().headers, "Authorization: Basic dXNAZXI6cHc=\n"); /* us@er:pw */
}

/* ---- OAuth 2.0 ---- */

static struct http_oauth2_config oauth2;

static void configure_oauth2(struct str token_url)
{
    oauth2 = (struct http_oauth2_config){ .client_id = STR("id"),
                                          .client_secret = STR("s&cret"),
                                          .token_url = token_url };
    config.oauth2 = &oauth2;
}

/* The test server issues "token1", "token2" and so on. All four calls must use one token. */
static void oauth_token_is_shared_by_concurrent_and_later_calls(void **state)
{
    (void)state;
    struct str scopes[] = { STR("a"), STR("b") };
    configure_oauth2(server_url("/token/basic-auth-only"));
    oauth2.scopes = (struct str_list){ scopes, ARRAY_LEN(scopes) };

    struct call *concurrent[3];
    for (size_t i = 0; i < ARRAY_LEN(concurrent); i++)
        concurrent[i] = START_GET(server_url("/"), .config = &config);
    for (size_t i = 0; i < ARRAY_LEN(concurrent); i++)
        assert_200_ok(await_call(concurrent[i]));
    assert_int_equal(tokens_issued(), 1);
    assert_contains(last_request().headers, "Authorization: Bearer token1\n");

    GET(server_url("/"), .config = &config);
    assert_int_equal(tokens_issued(), 1);
}

static void changed_oauth_secret_fetches_a_new_token(void **state)
{
    (void)state;
    configure_oauth2(server_url("/token/basic-auth-only"));
    GET(server_url("/"), .config = &config);

    oauth2.client_secret = STR("other");
    GET(server_url("/"), .config = &config);

    assert_int_equal(tokens_issued(), 2);
    assert_contains(last_request().headers, "Authorization: Bearer token2\n");
}

/* This token endpoint accepts the client's credentials only in the form body. */
static void oauth_falls_back_from_basic_auth_to_form_credentials(void **state)
{
    (void)state;
    configure_oauth2(server_url("/token/form-only"));

    assert_200_ok(GET(server_url("/"), .config = &config));

    assert_int_equal(tokens_issued(), 1);
}

/* The token from the first URL must not be reused. The last request that the server sees is the
 * client's final attempt to get a token, with the credentials in the form. */
static void call_fails_if_a_new_token_url_rejects_the_credentials(void **state)
{
    (void)state;
    configure_oauth2(server_url("/token/form-only"));
    assert_200_ok(GET(server_url("/"), .config = &config));

    oauth2.token_url = server_url("/forbidden");
    const struct call *call = GET(STR("http://h/"), .config = &config);

    assert_str(call->error,
               "Get \"http://h/\": oauth2: cannot fetch token: 403 Forbidden\nResponse: ");
    assert_str(last_request().body,
               "client_id=id&client_secret=s%26cret&grant_type=client_credentials");
}

static void empty_oauth_secret_is_omitted_from_the_form(void **state)
{
    (void)state;
    configure_oauth2(server_url("/forbidden")); /* The token request is then the last request. */
    oauth2.client_secret = STR_EMPTY;

    GET(STR("http://h/"), .config = &config);

    assert_str(last_request().body, "client_id=id&grant_type=client_credentials");
}

/* ---- Proxies ---- */

static void configure_proxy_with_connect_header(struct str proxy_url)
{
    static struct str value = STR_INIT("for the proxy");
    static struct str_lists_entry header = { STR_INIT("X-Connect-Header"), { &value, 1 } };
    config.proxy.proxy_url = proxy_url;
    config.proxy.proxy_connect_header = (struct str_lists){ &header, 1 };
}

static void proxy_receives_http_request_with_absolute_url(void **state)
{
    (void)state;
    configure_proxy_with_connect_header(FORMAT("http://u:p@127.0.0.1:%u", raw_server_listen()));

    struct call *call = START_GET(STR("http://nope.invalid/path"), .config = &config);
    const struct str request = raw_server_respond_and_close(
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi");

    assert_contains(request, "GET http://nope.invalid/path HTTP/1.1\r\n");
    assert_contains(request, "Proxy-Authorization: Basic dTpw\r\n"); /* u:p */
    assert_lacks(request, "X-Connect-Header");
    assert_200_ok(await_call(call));
    assert_str(call->body, "hi");
}

static void proxy_receives_connect_for_https_and_can_reject_it(void **state)
{
    (void)state;
    configure_proxy_with_connect_header(FORMAT("http://127.0.0.1:%u", raw_server_listen()));

    struct call *call = START_GET(STR("https://nope.invalid/"), .config = &config);
    const struct str request =
        raw_server_respond_and_close("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");

    assert_contains(request, "CONNECT nope.invalid:443 HTTP/1.1\r\n");
    assert_contains(request, "X-Connect-Header: for the proxy\r\n");
    assert_lacks(request, "Test/1"); /* The client's User-Agent. */
    assert_str(await_call(call)->error, "Get \"https://nope.invalid/\": Forbidden");
}

static void unreachable_proxy_is_named_in_the_error(void **state)
{
    (void)state;
    const unsigned port = closed_port();
    configure_proxy_with_connect_header(FORMAT("http://127.0.0.1:%u", port));

    const struct call *call = GET(STR("http://nope.invalid/"), .config = &config);

    const struct str expected = FORMAT("Get \"http://nope.invalid/\": proxyconnect tcp: "
                                       "dial tcp 127.0.0.1:%u: connect: connection refused",
                                       port);
    assert_str(call->error, expected.p);
}

/* libcurl uses these variables unless the client prevents it. Nothing listens on port 1. */
static void set_libcurl_proxy_variables(void)
{
    setenv("http_proxy", "http://127.0.0.1:1", 1);
    setenv("all_proxy", "http://127.0.0.1:1", 1);
}

static void unset_libcurl_proxy_variables(void)
{
    unsetenv("http_proxy");
    unsetenv("all_proxy");
}

/* http_proxy and all_proxy point to a closed port, so the call succeeds only if it ignores them. */
static void proxy_variables_are_ignored_by_default(void **state)
{
    (void)state;
    set_libcurl_proxy_variables();

    assert_200_ok(GET(server_url("/")));

    unset_libcurl_proxy_variables();
}

/* Both calls fail. Their errors show whether the client tried the proxy or the host itself. */
static void proxy_from_environment_applies_http_proxy_and_no_proxy(void **state)
{
    (void)state;
    static const char *const environment[] = { "HTTP_PROXY=http://127.0.0.1:1",
                                               "NO_PROXY=.skip.invalid", NULL };
    set_libcurl_proxy_variables();
    RESTART_CLIENT(.environ = environment);
    config.proxy.proxy_from_environment = true;

    const struct call *proxied = GET(STR("http://nope.invalid/"), .config = &config);
    const struct call *direct = GET(STR("http://a.skip.invalid/"), .config = &config);

    assert_contains(proxied->error, "proxyconnect tcp: dial tcp 127.0.0.1:1");
    assert_failed_lookup(direct->error,
                         "Get \"http://a.skip.invalid/\": dial tcp: lookup a.skip.invalid");
    unset_libcurl_proxy_variables();
}

/* ---- TLS ---- */

static struct cert trusted_ca, other_ca, server_cert, client_cert, untrusted_client_cert;

static int make_certificates(void **state)
{
    (void)state;
    enum { VALID_DAYS = 10 };
    cert_make(&trusted_ca, "ca", /*signer=*/NULL, /*dns=*/NULL, /*ip=*/NULL, VALID_DAYS);
    cert_make(&other_ca, "other", /*signer=*/NULL, /*dns=*/NULL, /*ip=*/NULL, VALID_DAYS);
    cert_make(&server_cert, "server", &trusted_ca, "srv.test", LOOPBACK_IP, VALID_DAYS);
    cert_make(&client_cert, "client", &trusted_ca, "client.test", /*ip=*/NULL, VALID_DAYS);
    cert_make(&untrusted_client_cert, "untrusted", &other_ca, /*dns=*/NULL, /*ip=*/NULL,
              VALID_DAYS);
    return 0;
}

static int free_certificates(void **state)
{
    (void)state;
    cert_free(&trusted_ca);
    cert_free(&other_ca);
    cert_free(&server_cert);
    cert_free(&client_cert);
    cert_free(&untrusted_client_cert);
    return 0;
}

/* Restarts the server with TLS, and makes the client's configuration trust its CA. */
static void use_trusted_https_server(enum tls_client_auth client_auth)
{
    struct tls_server_spec spec = { .cert = cert_pem(&server_cert),
                                    .key = key_pem(&server_cert),
                                    .client_auth = client_auth };
    if (client_auth != TLS_CLIENT_AUTH_NONE)
        spec.client_ca = cert_pem(&trusted_ca);
    struct err err;
    struct tls_server *tls = tls_server_load(&spec, fs_posix(), &err);
    if (!tls)
        fail_msg("%s", err.text);

    stop_server(server);
    server = start_server("127.0.0.1:0", tls);
    config.tls_config.ca = cert_pem(&trusted_ca);
}

static void server_certificate_must_be_signed_by_the_configured_ca(void **state)
{
    (void)state;
    use_trusted_https_server(TLS_CLIENT_AUTH_NONE);
    assert_200_ok(GET(server_url("/"), .config = &config));

    config.tls_config.ca = cert_pem(&other_ca);

    /* The client must reuse neither the verified connection above nor a failed one. */
    for (int attempt = 0; attempt < 2; attempt++)
        assert_contains(
            GET(server_url("/"), .config = &config)->error,
            ": tls: failed to verify certificate: x509: certificate signed by unknown authority");
}

static void insecure_skip_verify_applies_only_to_calls_that_set_it(void **state)
{
    (void)state;
    use_trusted_https_server(TLS_CLIENT_AUTH_NONE);
    config.tls_config.ca = cert_pem(&other_ca);
    assert_false(GET(server_url("/"), .config = &config)->has_response);

    config.tls_config.insecure_skip_verify = true;
    assert_200_ok(GET(server_url("/"), .config = &config));
    assert_int_equal(requests_received(), 1);

    /* The client must not reuse the unverified connection. */
    config.tls_config.insecure_skip_verify = false;
    assert_false(GET(server_url("/"), .config = &config)->has_response);
}

/* The server's certificate is valid for 127.0.0.1 and srv.test. */
static void server_name_is_verified_but_does_not_change_the_host_header(void **state)
{
    (void)state;
    use_trusted_https_server(TLS_CLIENT_AUTH_NONE);
    assert_200_ok(GET(server_url("/"), .config = &config));

    config.tls_config.server_name = STR("srv.test");
    assert_200_ok(GET(server_url("/"), .config = &config));
    assert_contains(last_request().headers, "Host: 127.0.0.1:");

    config.tls_config.server_name = STR("else.test");
    assert_contains(GET(server_url("/"), .config = &config)->error,
                    "tls: failed to verify certificate: x509: certificate is valid for srv.test, "
                    "not else.test");
}

static void call_fails_if_max_version_is_below_tls_1_2(void **state)
{
    (void)state;
    use_trusted_https_server(TLS_CLIENT_AUTH_NONE);
    assert_200_ok(GET(server_url("/"), .config = &config));

    config.tls_config.max_version = HTTP_TLS_11;

    assert_false(GET(server_url("/"), .config = &config)->has_response);
}

static void inline_client_certificate_is_sent(void **state)
{
    (void)state;
    use_trusted_https_server(TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY);
    assert_false(GET(server_url("/"), .config = &config)->has_response);

    config.tls_config.cert = cert_pem(&client_cert);
    config.tls_config.key = key_pem(&client_cert);

    assert_200_ok(GET(server_url("/"), .config = &config));
}

static void client_certificate_files_are_read_for_each_call(void **state)
{
    (void)state;
    use_trusted_https_server(TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY);

    /* This leaves an authenticated connection, which the next call must not reuse. */
    struct http_client_config other_config = config;
    other_config.tls_config.cert = cert_pem(&client_cert);
    other_config.tls_config.key = key_pem(&client_cert);
    assert_200_ok(GET(server_url("/"), .config = &other_config));

    config.tls_config.cert_file = temporary_file(cert_pem(&untrusted_client_cert));
    config.tls_config.key_file = temporary_file(key_pem(&untrusted_client_cert));
    assert_false(GET(server_url("/"), .config = &config)->has_response);

    write_file(config.tls_config.cert_file, cert_pem(&client_cert));
    write_file(config.tls_config.key_file, key_pem(&client_cert));
    assert_200_ok(GET(server_url("/"), .config = &config));

    unlink(config.tls_config.cert_file.p);
    assert_contains(GET(server_url("/"), .config = &config)->error,
                    "unable to read specified client cert (");
    unlink(config.tls_config.key_file.p);
}

/* ---- The connection limit ---- */

static void hanging_host_leaves_connections_for_a_healthy_host(void **state)
{
    (void)state;
    enum { CONNECTIONS_MAX = 4, CALLS = 20 };
    RESTART_CLIENT(.connections_max = CONNECTIONS_MAX);
    struct http_client_stats *stats = http_client_stats(client);
    struct test_server *healthy_server = start_server("127.0.0.1:0", /*tls=*/NULL);

    struct call *hanging[CALLS], *healthy[CALLS];
    for (size_t i = 0; i < CALLS; i++)
        hanging[i] = START_GET(server_url("/hang"), .timeout_ms = 3000);
    for (size_t i = 0; i < CALLS; i++)
        healthy[i] = START_GET(FORMAT("http://127.0.0.1:%u/", port_of(healthy_server)));
    assert_true(gauge_get(&stats->waiting) > 0);

    /* All calls to the healthy host finish before the first timeout frees a connection. */
    for (size_t i = 0; i < CALLS; i++)
        assert_200_ok(await_call(healthy[i]));
    assert_false(hanging[0]->is_done);
    assert_true(gauge_get(&stats->connections) <= CONNECTIONS_MAX);

    for (size_t i = 0; i < CALLS; i++)
        assert_true(await_call(hanging[i])->timed_out);
    assert_true(gauge_get(&stats->waiting) == 0);
    assert_true(gauge_get(&stats->connections) == 0);
    stop_server(healthy_server);
}

/* An owner is a sender, such as one integration of a receiver. All of these use the same host. */
static void hanging_owners_leave_a_connection_for_another_owner(void **state)
{
    (void)state;
    enum { CONNECTIONS_MAX = 32, HANGING_OWNERS = 6 };
    RESTART_CLIENT(.connections_max = CONNECTIONS_MAX);

    /* Each owner first gets a response, so that it counts as healthy. */
    for (uint64_t owner = 1; owner <= HANGING_OWNERS; owner++)
        GET(server_url("/"), .owner = owner);

    for (uint64_t owner = 1; owner <= HANGING_OWNERS; owner++) {
        for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
            START_GET(server_url("/hang"), .owner = owner);
            loop_run_once(loop, /*timeout_ms=*/0);
        }
    }

    assert_200_ok(GET(server_url("/"), .owner = HANGING_OWNERS + 1));
}

/* 127.0.0.2, 127.0.0.3 and so on count as separate hosts. One server listens on all of them. */
static void many_hanging_hosts_do_not_starve_a_healthy_host(void **state)
{
    (void)state;
    enum { HANGING_HOSTS = 30 };
    RESTART_CLIENT(.connections_max = 8);
    stop_server(server);
    server = start_server("0.0.0.0:0", /*tls=*/NULL);
    GET(server_url("/")); /* 127.0.0.1 now counts as healthy. */

    struct call *hanging[HANGING_HOSTS];
    for (size_t i = 0; i < HANGING_HOSTS; i++) {
        const struct str url = FORMAT("http://127.0.0.%zu:%u/hang", i + 2, port_of(server));
        hanging[i] = START_GET(url, .timeout_ms = 1000);
    }

    assert_200_ok(GET(server_url("/")));
    assert_false(hanging[0]->is_done);

    for (size_t i = 0; i < HANGING_HOSTS; i++)
        await_call(hanging[i]);
}

/* ---- Connection reuse ---- */

/* Checks that the call's request arrives on this connection, and completes it with status 200. */
static void expect_served_on(int connection, struct call *call)
{
    raw_server_respond(connection, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    assert_200_ok(await_call(call));
}

static void connection_is_reused_until_the_server_closes_it(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());

    for (unsigned idle_iterations = 0; idle_iterations < 3; idle_iterations++) {
        struct call *first = START_GET(url);
        const int connection = raw_server_accept();
        expect_served_on(connection, first);

        expect_served_on(connection, START_GET(url));
        loop_run_once(loop, /*timeout_ms=*/1);
        expect_served_on(connection, START_GET(url));
        assert_false(readable_in(raw_listener, 0)); /* The client has not connected again. */

        /* Either the idle loop or the next call notices the close. */
        close(connection);
        for (unsigned i = 0; i < idle_iterations; i++)
            loop_run_once(loop, /*timeout_ms=*/10);
    }
}

/* The server may have dropped the connection as idle while the request was on its way. */
static void request_is_repeated_if_a_reused_connection_closes_without_response(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *first = START_GET(url);
    const int reused = raw_server_accept();
    expect_served_on(reused, first);

    struct call *second = START_GET(url);
    raw_server_respond(reused, "");
    close(reused);

    const int fresh = raw_server_accept();
    expect_served_on(fresh, second);
    close(fresh);
}

static void connection_close_header_prevents_reuse(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *first = START_GET(url);
    const int closing = raw_server_accept();
    raw_server_respond(closing,
                       "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    assert_200_ok(await_call(first));

    struct call *second = START_GET(url);
    const int fresh = raw_server_accept();
    expect_served_on(fresh, second);
    close(fresh);
    close(closing);
}

static size_t count_descriptors(void)
{
    size_t count = 0;
    for (int fd = 0; fd < 1024; fd++)
        count += fcntl(fd, F_GETFD) >= 0;
    return count;
}

/* Sends calls to 127.0.0.2, 127.0.0.3 and so on, all at once, and waits for their responses. */
static void send_burst(size_t hosts, size_t calls_count)
{
    struct call **calls = arena_alloc_array(&arena, calls_count, sizeof *calls);
    for (size_t i = 0; i < calls_count; i++)
        calls[i] = START_GET(FORMAT("http://127.0.0.%zu:%u/", 2 + i % hosts, port_of(server)));
    for (size_t i = 0; i < calls_count; i++)
        assert_200_ok(await_call(calls[i]));
}

/* A new connection would need the name server, which may be down. */
static void burst_to_other_hosts_leaves_a_connection_open(void **state)
{
    (void)state;
    RESTART_CLIENT(.connections_max = 32);
    stop_server(server);
    server = start_server("0.0.0.0:0", /*tls=*/NULL);
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *first = START_GET(url);
    const int connection = raw_server_accept();
    expect_served_on(connection, first);
    const size_t before = count_descriptors();

    send_burst(/*hosts=*/1, /*calls_count=*/100);
    expect_served_on(connection, START_GET(url));
    send_burst(/*hosts=*/150, /*calls_count=*/300);
    expect_served_on(connection, START_GET(url));

    /* Up to 16 connections stay open, and this process has both of their ends. */
    RUN_LOOP_UNTIL(loop, count_descriptors() <= before + 2 * 16);
    close(connection);
}

static void host_that_is_first_called_after_a_burst_keeps_its_connection(void **state)
{
    (void)state;
    RESTART_CLIENT(.connections_max = 128);
    stop_server(server);
    server = start_server("0.0.0.0:0", /*tls=*/NULL);
    send_burst(/*hosts=*/100, /*calls_count=*/100);

    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *first = START_GET(url);
    const int connection = raw_server_accept();
    expect_served_on(connection, first);
    expect_served_on(connection, START_GET(url));
    close(connection);
}

static void tls_settings_cost_no_descriptors_besides_their_connections(void **state)
{
    (void)state;
    enum { SETTINGS = 10 };
    use_trusted_https_server(TLS_CLIENT_AUTH_NONE);
    const struct str ca = config.tls_config.ca;
    assert_200_ok(GET(server_url("/"), .config = &config));

    /* The server briefly has further descriptors while it probes its workers. */
    size_t before = SIZE_MAX;
    for (int i = 0; i < 10; i++) {
        loop_run_once(loop, /*timeout_ms=*/10);
        before = min_size(before, count_descriptors());
    }

    /* This process has both ends of each connection, and the second round reuses them. */
    for (size_t i = 0; i < 2 * SETTINGS; i++) {
        config.tls_config.ca = FORMAT("# Job %zu\n%.*s", i % SETTINGS, STR_ARG(ca));
        assert_200_ok(GET(server_url("/"), .config = &config));
    }
    RUN_LOOP_UNTIL(loop, count_descriptors() == before + 2 * SETTINGS);
}

static void equal_authorities_are_parsed_once(void **state)
{
    (void)state;
    struct tls_trust *first = tls_trust_new(cert_pem(&other_ca));
    struct tls_trust *second = tls_trust_new(cert_pem(&other_ca));
    struct tls_trust *different = tls_trust_new(cert_pem(&client_cert));
    assert_ptr_equal(first, second);
    assert_ptr_not_equal(first, different);

    struct str der;
    tls_trust_release(first);
    assert_true(tls_trust_get(second, 0, &der));
    tls_trust_release(second);
    tls_trust_release(different);
}

static void reset_moves_later_calls_to_a_new_connection(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *running = START_GET(url);
    const int previous = raw_server_accept();
    http_client_reset(client);
    expect_served_on(previous, running);
    RUN_LOOP_UNTIL(loop, readable_in(previous, 0)); /* The client has closed it. */

    struct call *later = START_GET(url);
    const int fresh = raw_server_accept();
    expect_served_on(fresh, later);
    close(fresh);
    close(previous);
}

static void concurrent_calls_reuse_all_connections_of_earlier_ones(void **state)
{
    (void)state;
    enum { CALLS = 3 };
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    int connections[CALLS];
    struct call *calls[CALLS];

    /* There are more rounds than spares, so each use must free the room of its spare. */
    for (size_t round = 0; round < 70; round++) {
        for (size_t i = 0; i < CALLS; i++)
            calls[i] = START_GET(url);
        for (size_t i = 0; round == 0 && i < CALLS; i++)
            connections[i] = raw_server_accept();
        for (size_t i = 0; i < CALLS; i++)
            assert_contains(
                raw_server_respond(connections[i], "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"),
                "GET /");
        for (size_t i = 0; i < CALLS; i++)
            assert_200_ok(await_call(calls[i]));
    }
    for (size_t i = 0; i < CALLS; i++)
        close(connections[i]);
}

static void body_of_another_status_is_discarded_with_needs_status_200(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *call = START_GET(url, .needs_status_200 = true);
    raw_server_respond_and_close("HTTP/1.1 503 Unavailable\r\nContent-Length: 4\r\n\r\nbusy");
    assert_int_equal(await_call(call)->status, 503);
    assert_str(call->body, "");
    assert_str(call->error, "");

    assert_str(GET(server_url("/"), .needs_status_200 = true)->body, "hello");
}

static void body_that_stalls_fails_at_the_timeout(void **state)
{
    (void)state;
    struct call *call =
        START_GET(FORMAT("http://127.0.0.1:%u/", raw_server_listen()), .timeout_ms = 500);
    const int connection = raw_server_accept();
    raw_server_respond(connection, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello");

    await_call(call);

    assert_true(call->timed_out);
    assert_contains(call->error, "context deadline exceeded");
    close(connection);
}

/* Some servers send 408 before they close an idle connection. The next call must open a new
 * connection and get its own response. */
static void status_408_on_an_idle_connection_is_not_used_as_a_response(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *first = START_REQUEST("POST", url);
    const int idle_connection = raw_server_accept();
    expect_served_on(idle_connection, first);

    send_text(idle_connection, "HTTP/1.1 408 Request Time-out\r\nContent-Length: 4\r\n\r\nidle");
    close(idle_connection);

    struct call *second = START_REQUEST("POST", url);
    const int new_connection = raw_server_accept();
    expect_served_on(new_connection, second);
    close(new_connection);
}

/* libcurl takes a line that starts with CR for the end of the headers. A second request would get
 * no response here, and time out with the body of the first. */
static void call_is_not_repeated_after_a_part_of_its_body(void **state)
{
    (void)state;
    const struct str url = FORMAT("http://127.0.0.1:%u/", raw_server_listen());
    struct call *first = START_GET(url);
    const int connection = raw_server_accept();
    expect_served_on(connection, first);

    struct call *second = START_GET(url, .timeout_ms = 2000);
    raw_server_respond(connection, "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r?\r\npart\r\n");
    close(connection);

    await_call(second);
    assert_int_not_equal(second->error_code, ERR_NONE);
    assert_false(second->timed_out && second->body.n > 0);
}

static void location_in_a_trailer_is_not_followed(void **state)
{
    (void)state;
    struct call *call = START_GET(FORMAT("http://127.0.0.1:%u/", raw_server_listen()));
    raw_server_respond_and_close("HTTP/1.1 302 Found\r\nTransfer-Encoding: chunked\r\n\r\n"
                                 "4\r\npart\r\n0\r\nLocation: http://127.0.0.1:0/\r\n\r\n");

    assert_int_equal(await_call(call)->status, 302);
    assert_str(call->body, "part");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

/* The other calls never finish, so the last one has to open a connection after its wait. */
static void owners_of_one_tls_host_wait_for_its_connections(void **state)
{
    (void)state;
    enum { SHARED_CALLS = 32, SHARED_WAIT_MS = 100 };
    use_trusted_https_server(TLS_CLIENT_AUTH_NONE);
    struct call *hanging[SHARED_CALLS];
    for (size_t i = 0; i < SHARED_CALLS; i++)
        hanging[i] = START_GET(server_url("/hang"), .config = &config, .owner = 1 + i);
    RUN_LOOP_UNTIL(loop, requests_received() == SHARED_CALLS);
    const mono_ms sent_at = loop_now(loop);

    assert_200_ok(GET(server_url("/"), .config = &config, .owner = 1 + SHARED_CALLS));

    assert_true(loop_now(loop).ms - sent_at.ms >= SHARED_WAIT_MS);
    for (size_t i = 0; i < SHARED_CALLS; i++)
        http_client_cancel(client, &hanging[i]->request);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(get_returns_status_headers_and_body),
        TEST(path_and_query_are_sent_unchanged_without_the_fragment),
        TEST(get_sends_user_agent_but_no_accept_or_authorization),
        TEST(empty_method_means_get),
        TEST(post_sends_its_body_and_headers),
        TEST(request_inherits_no_method_or_header_from_the_previous_one),
        TEST(refused_connection_is_reported_with_url_and_address),
        TEST(secret_url_is_redacted_in_errors),
        TEST(password_in_url_is_masked_in_errors),
        TEST(invalid_url_is_rejected),
        TEST(unknown_host_is_reported_as_failed_lookup),
        TEST(header_value_with_line_break_is_rejected),
        TEST(malformed_or_incomplete_response_is_an_error),
        TEST(call_without_response_fails_at_its_timeout),
        TEST(cancelled_call_gets_no_callback),
        TEST(freeing_the_client_cancels_open_calls),
        TEST(body_over_the_limit_is_truncated),
        TEST(body_over_the_limit_is_an_error_with_fail_if_truncated),
        TEST(body_can_be_received_into_the_callers_buffer),
        TEST(chunk_callback_receives_the_whole_body),
        TEST(chunk_callback_that_returns_false_ends_the_call),
        TEST(call_cancelled_in_its_chunk_callback_gets_no_result),
        TEST(redirect_302_turns_post_into_get),
        TEST(redirect_307_repeats_method_and_body),
        TEST(redirect_is_returned_if_follow_redirects_is_off),
        TEST(redirect_loop_stops_after_10_redirects),
        TEST(same_host_redirect_keeps_credentials),
        TEST(cross_host_redirect_drops_credentials),
        TEST(result_describes_where_the_redirects_ended),
        TEST(key_follows_a_redirect_only_within_its_host),
        TEST(secret_url_is_no_referer_for_another_host),
        TEST(credentials_file_is_read_for_each_call),
        TEST(call_fails_after_its_credentials_file_is_removed),
        TEST(authorization_header_of_a_call_overrides_the_configuration),
        TEST(credentials_in_url_are_decoded_and_sent_as_basic_auth),
        TEST(credentials_in_url_override_the_configuration),
        TEST(oauth_token_is_shared_by_concurrent_and_later_calls),
        TEST(changed_oauth_secret_fetches_a_new_token),
        TEST(oauth_falls_back_from_basic_auth_to_form_credentials),
        TEST(call_fails_if_a_new_token_url_rejects_the_credentials),
        TEST(empty_oauth_secret_is_omitted_from_the_form),
        TEST(proxy_receives_http_request_with_absolute_url),
        TEST(proxy_receives_connect_for_https_and_can_reject_it),
        TEST(unreachable_proxy_is_named_in_the_error),
        TEST(proxy_variables_are_ignored_by_default),
        TEST(proxy_from_environment_applies_http_proxy_and_no_proxy),
        TEST(server_certificate_must_be_signed_by_the_configured_ca),
        TEST(insecure_skip_verify_applies_only_to_calls_that_set_it),
        TEST(server_name_is_verified_but_does_not_change_the_host_header),
        TEST(call_fails_if_max_version_is_below_tls_1_2),
        TEST(inline_client_certificate_is_sent),
        TEST(client_certificate_files_are_read_for_each_call),
        TEST(hanging_host_leaves_connections_for_a_healthy_host),
        TEST(hanging_owners_leave_a_connection_for_another_owner),
        TEST(many_hanging_hosts_do_not_starve_a_healthy_host),
        TEST(connection_is_reused_until_the_server_closes_it),
        TEST(request_is_repeated_if_a_reused_connection_closes_without_response),
        TEST(connection_close_header_prevents_reuse),
        TEST(burst_to_other_hosts_leaves_a_connection_open),
        TEST(host_that_is_first_called_after_a_burst_keeps_its_connection),
        TEST(tls_settings_cost_no_descriptors_besides_their_connections),
        TEST(equal_authorities_are_parsed_once),
        TEST(reset_moves_later_calls_to_a_new_connection),
        TEST(concurrent_calls_reuse_all_connections_of_earlier_ones),
        TEST(body_of_another_status_is_discarded_with_needs_status_200),
        TEST(body_that_stalls_fails_at_the_timeout),
        TEST(status_408_on_an_idle_connection_is_not_used_as_a_response),
        TEST(call_is_not_repeated_after_a_part_of_its_body),
        TEST(location_in_a_trailer_is_not_followed),
        TEST(owners_of_one_tls_host_wait_for_its_connections),
    };
    return cmocka_run_group_tests(tests, make_certificates, free_certificates);
}
