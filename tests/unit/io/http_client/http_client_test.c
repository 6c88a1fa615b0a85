/* Tests the HTTP client against local servers: errors, redirects, credentials, proxies, TLS and
 * slots. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "io/http_client/http_client.h"
#include "io/http_server/http_server.h"
#include "io/net/tls.h"
#include "io/os/fs_posix.h"
#include "io/os/thread.h"
#include "unit/io/net/cert_fixture.h"
#include "unit/io/net/net_fixture.h"

#include <pthread.h>
#include <stdlib.h>

/* A test server that selects its behaviour by path and records the last request for each. */
struct seen {
    char method[16], path[128], headers[4096], body[4096];
};
struct peer {
    struct http_server *server;
    pthread_mutex_t m;
    struct seen last;
    unsigned count;
    struct http_exchange *kept[64];
    size_t kept_count;
    char location[256];
    int status;
    struct tls_server *tls;
    unsigned tokens;
    bool only_params; /* The token endpoint requires the credentials in the form. */
};

static void remember(struct peer *p, const struct http_request *req)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < req->headers_count; i++)
        buf_printf(&b, "%.*s: %.*s\n", STR_ARG(req->headers[i].name),
                   STR_ARG(req->headers[i].value));
    snprintf(p->last.method, sizeof p->last.method, "%.*s", STR_ARG(req->method));
    snprintf(p->last.path, sizeof p->last.path, "%.*s", STR_ARG(req->target));
    snprintf(p->last.headers, sizeof p->last.headers, "%.*s", STR_ARG(buf_view(&b)));
    snprintf(p->last.body, sizeof p->last.body, "%.*s", STR_ARG(req->body));
    p->count++;
    buf_deinit(&b);
}

static void give_token(struct peer *p, struct http_exchange *x)
{
    bool basic = http_request_has_header(&x->request, STR("Authorization"));
    if (p->only_params == basic) {
        http_response_text(&x->response, 401, STR("application/json"),
                           STR("{\"error\":\"invalid_client\"}"));
        return;
    }
    char text[128];
    snprintf(text, sizeof text,
             "{\"access_token\":\"tok%u\",\"token_type\":\"bearer\",\"expires_in\":3600}",
             ++p->tokens);
    http_response_text(&x->response, 200, STR("application/json"), str_c(text));
}

static void play(void *arg, struct http_exchange *x)
{
    struct peer *p = arg;
    struct str path = x->request.path;
    pthread_mutex_lock(&p->m);
    remember(p, &x->request);
    bool keep = str_eq(path, STR("/keep"));
    if (keep)
        p->kept[p->kept_count++] = x;
    else if (str_eq(path, STR("/token")))
        give_token(p, x);
    else if (str_starts(path, STR("/move"))) {
        x->response.status = p->status;
        http_response_header(&x->response, STR("Location"),
                             arena_str(x->request.arena, str_c(p->location)));
    } else if (str_eq(path, STR("/big"))) {
        http_response_text(&x->response, 200, STR("text/plain"), STR(""));
        buf_fill(&x->response.body, 'x', 200000);
    } else {
        http_response_text(&x->response, 200, STR("text/plain"), STR("hello"));
        http_response_header(&x->response, STR("X-Answer"), STR("42"));
    }
    pthread_mutex_unlock(&p->m);
    if (!keep)
        http_exchange_finish(x);
}

static struct tls_server *peer_tls(void *arg)
{
    struct peer *p = arg;
    return tls_server_retain(p->tls);
}

static void peer_listen(struct peer *p, struct str address, struct tls_server *tls)
{
    struct http_listener listener = { .address = address, .fd = -1 };
    struct http_server_config c = { .listeners = &listener,
                                    .listeners_count = 1,
                                    .handle = play,
                                    .arg = p,
                                    .limits.connections_max = 200 };
    struct err err;
    memset(p, 0, sizeof *p);
    pthread_mutex_init(&p->m, NULL);
    if (tls)
        c.hooks = (struct http_auth_hooks){ .arg = p, .tls = peer_tls };
    p->tls = tls;
    p->server = http_server_new(&c, &err);
    if (!p->server || !http_server_start(p->server, &err))
        fail_msg("%s", err.text);
}

static void peer_start(struct peer *p, struct tls_server *tls)
{
    peer_listen(p, STR("127.0.0.1:0"), tls);
}

static void peer_stop(struct peer *p)
{
    http_server_stop(p->server, 0); /* no handler runs after this */
    for (size_t i = 0; i < p->kept_count; i++) {
        http_response_text(&p->kept[i]->response, 200, STR("text/plain"), STR("late"));
        http_exchange_finish(p->kept[i]);
    }
    http_server_free(p->server);
    tls_server_release(p->tls);
    pthread_mutex_destroy(&p->m);
}

static size_t kept(struct peer *p)
{
    pthread_mutex_lock(&p->m);
    size_t n = p->kept_count;
    pthread_mutex_unlock(&p->m);
    return n;
}

/* One client on one loop, and a call with its result. */
struct fixture {
    struct loop *loop;
    struct http_client *client;
    struct peer peer;
};
struct requested {
    struct http_call call;
    bool done, arrived, body_cut, timed_out;
    int status;
    char body[4096], url[256], reply[64];
    struct err err;
};

static void on_done(void *arg, const struct http_result *r)
{
    struct requested *a = arg;
    assert_false(a->done);
    a->done = true;
    a->arrived = r->arrived;
    a->body_cut = r->body_truncated;
    a->timed_out = r->timed_out;
    a->status = r->status;
    a->err = r->err;
    snprintf(a->body, sizeof a->body, "%.*s", STR_ARG(r->body));
    snprintf(a->url, sizeof a->url, "%.*s", STR_ARG(r->url));
    for (size_t i = 0; i < r->headers_count; i++)
        if (str_eq_nocase(r->headers[i].name, STR("x-answer")))
            snprintf(a->reply, sizeof a->reply, "%.*s", STR_ARG(r->headers[i].value));
}

static void client_start(struct fixture *f, unsigned connections_max)
{
    const struct http_client_options o = { .connections_max = connections_max,
                                           .user_agent = STR("Test/1") };
    memset(f, 0, sizeof *f);
    f->loop = loop_new("client");
    f->client = http_client_new(f->loop, &o);
}

static void start(struct fixture *f)
{
    client_start(f, 0);
    peer_start(&f->peer, NULL);
}

static void client_stop(struct fixture *f)
{
    http_client_free(f->client);
    loop_free(f->loop);
}

static void stop(struct fixture *f)
{
    client_stop(f);
    peer_stop(&f->peer);
}

static struct str url_of(struct fixture *f, const char *path)
{
    static char text[8][256];
    static unsigned at;
    char *out = text[at++ % 8];
    snprintf(out, sizeof text[0], "http%s://127.0.0.1:%u%s", f->peer.tls ? "s" : "",
             (unsigned)http_server_port(f->peer.server, 0), path);
    return str_c(out);
}

static void send_call(struct fixture *f, struct requested *a)
{
    a->call.done = on_done;
    a->call.arg = a;
    http_client_send(f->client, &a->call);
    assert_false(a->done);
}

static void wait_done(struct fixture *f, struct requested *a)
{
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (!a->done) {
        assert_true(test_now_ms() < end);
        loop_run_once(f->loop, 100);
    }
}

static void send_and_wait(struct fixture *f, struct requested *a)
{
    send_call(f, a);
    wait_done(f, a);
}

static void assert_has(const char *text, const char *needle)
{
    if (!strstr(text, needle))
        fail_msg("no \"%s\" in \"%s\"", needle, text);
}

static void assert_has_not(const char *text, const char *needle)
{
    if (strstr(text, needle))
        fail_msg("\"%s\" in \"%s\"", needle, text);
}

static struct http_client_config defaults(void)
{
    return (struct http_client_config){ .follow_redirects = true, .enable_http2 = true };
}

/* ---- The plain cases ---- */

static void http_get_returns_status_headers_and_body(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct requested a = { .call = { .method = STR("GET"),
                                     .url = url_of(&f, "/a%2Fb/../c?x=1#frag") } };
    send_and_wait(&f, &a);
    assert_string_equal(a.err.text, "");
    assert_true(a.arrived);
    assert_int_equal(a.status, 200);
    assert_string_equal(a.body, "hello");
    assert_string_equal(a.reply, "42");
    assert_string_equal(f.peer.last.path, "/a%2Fb/../c?x=1");
    assert_has(f.peer.last.headers, "User-Agent: Test/1\n");
    assert_has_not(f.peer.last.headers, "Accept");
    assert_has_not(f.peer.last.headers, "Authorization");
    stop(&f);
}

static void http_post_sends_body_without_implicit_headers(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    const struct http_header h[] = { { STR("Content-Type"), STR("application/json") },
                                     { STR("X-Empty"), STR("") } };
    struct requested a = { .call = { .method = STR("POST"),
                                     .url = url_of(&f, "/"),
                                     .body = STR("{\"a\":1}"),
                                     .headers = h,
                                     .headers_count = 2 } };
    send_and_wait(&f, &a);
    assert_int_equal(a.status, 200);
    assert_string_equal(f.peer.last.method, "POST");
    assert_string_equal(f.peer.last.body, "{\"a\":1}");
    assert_has(f.peer.last.headers, "Content-Type: application/json\n");
    assert_has(f.peer.last.headers, "Content-Length: 7\n");
    assert_has(f.peer.last.headers, "X-Empty: \n");
    assert_has_not(f.peer.last.headers, "Expect");
    struct requested b = { .call = {
                               .method = STR("PUT"), .url = url_of(&f, "/"), .body = STR("x") } };
    send_and_wait(&f, &b);
    assert_string_equal(f.peer.last.method, "PUT");
    assert_string_equal(f.peer.last.body, "x");
    assert_has_not(f.peer.last.headers, "Content-Type");
    struct requested c = { .call = { .method = STR("DELETE"), .url = url_of(&f, "/") } };
    send_and_wait(&f, &c);
    assert_string_equal(f.peer.last.method, "DELETE");
    struct requested d = { .call = { .method = STR("HEAD"), .url = url_of(&f, "/") } };
    send_and_wait(&f, &d);
    assert_string_equal(f.peer.last.method, "HEAD");
    assert_string_equal(d.body, "");
    stop(&f);
}

static void http_client_error_texts_match_go(void **state)
{
    (void)state;
    struct fixture f;
    client_start(&f, 0);
    uint16_t port;
    close(listen_any(&port));
    char url[64], want[256];
    snprintf(url, sizeof url, "http://127.0.0.1:%u/x", (unsigned)port);
    snprintf(want, sizeof want, "Post \"%s\": dial tcp 127.0.0.1:%u: connect: connection refused",
             url, (unsigned)port);
    struct requested a = { .call = { .method = STR("POST"), .url = str_c(url) } };
    send_and_wait(&f, &a);
    assert_false(a.arrived);
    assert_string_equal(a.err.text, want);
    struct requested secret = {
        .call = { .method = STR("POST"), .url = str_c(url), .secret_url = true }
    };
    send_and_wait(&f, &secret);
    assert_memory_equal(secret.err.text, "Post \"<redacted>\": dial tcp", 26);
    static const struct {
        struct str url;
        const char *want;
    } cases[] = {
        { STR_INIT("ftp://h/x"), "Get \"ftp://h/x\": unsupported protocol scheme \"ftp\"" },
        { STR_INIT("http:///x"), "Get \"http:///x\": http: no Host in request URL" },
        { STR_INIT("::"), "parse \"::\": missing protocol scheme" },
        { STR_INIT("http://nope.invalid/"),
          "Get \"http://nope.invalid/\": dial tcp: lookup nope.invalid: no such host" },
        { STR_INIT("http://u:pw@127.0.0.1:1/"),
          "Get \"http://u:***@127.0.0.1:1/\": dial tcp 127.0.0.1:1: connect: connection refused" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct requested c = { .call = { .method = STR("GET"), .url = cases[i].url } };
        send_and_wait(&f, &c);
        assert_string_equal(c.err.text, cases[i].want);
    }
    struct requested bad = { .call = { .method = STR("GET"),
                                       .url = STR("http://h/"),
                                       .headers =
                                           &(struct http_header){ STR("X"), STR("a\r\nB: c") },
                                       .headers_count = 1 } };
    send_and_wait(&f, &bad);
    assert_string_equal(bad.err.text,
                        "Get \"http://h/\": net/http: invalid header field value for \"X\"");
    client_stop(&f);
}

static void http_client_call_fails_at_its_timeout(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct requested a = {
        .call = { .method = STR("GET"), .url = url_of(&f, "/keep"), .timeout_ms = 50 }
    };
    send_and_wait(&f, &a);
    assert_false(a.arrived);
    assert_true(a.timed_out);
    assert_int_equal(a.err.code, ERR_TIMEOUT);
    assert_has(a.err.text, ": context deadline exceeded");
    stop(&f);
}

static void cancelled_http_call_gets_no_callback(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct requested a = { .call = { .method = STR("GET"), .url = url_of(&f, "/keep") } };
    send_call(&f, &a);
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (kept(&f.peer) == 0) {
        assert_true(test_now_ms() < end);
        loop_run_once(f.loop, 10);
    }
    http_client_cancel(f.client, &a.call);
    http_client_cancel(f.client, &a.call);
    struct requested b = { .call = { .method = STR("GET"), .url = url_of(&f, "/") } };
    send_and_wait(&f, &b);
    assert_false(a.done);
    stop(&f);
}

static void freeing_http_client_cancels_open_calls(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct requested a = { .call = { .method = STR("GET"), .url = url_of(&f, "/keep") } };
    send_call(&f, &a);
    loop_run_once(f.loop, 10);
    stop(&f);
    assert_true(a.done);
    assert_int_equal(a.err.code, ERR_CANCELLED);
}

static void long_http_response_is_truncated_or_rejected(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct requested a = {
        .call = { .method = STR("GET"), .url = url_of(&f, "/big"), .response_bytes_max = 10 }
    };
    send_and_wait(&f, &a);
    assert_true(a.arrived);
    assert_true(a.body_cut);
    assert_string_equal(a.body, "xxxxxxxxxx");
    assert_int_equal(a.err.code, ERR_NONE);
    struct requested b = { .call = { .method = STR("GET"),
                                     .url = url_of(&f, "/big"),
                                     .response_bytes_max = 10,
                                     .fail_if_truncated = true } };
    send_and_wait(&f, &b);
    assert_int_equal(b.err.code, ERR_LIMIT);
    struct buf into = { 0 };
    struct requested c = { .call = { .method = STR("GET"),
                                     .url = url_of(&f, "/big"),
                                     .response_bytes_max = 1000000,
                                     .body_into = &into } };
    send_and_wait(&f, &c);
    assert_int_equal(into.n, 200000);
    buf_deinit(&into);
    stop(&f);
}

struct streamed {
    struct requested requested;
    size_t bytes, stop_at;
    struct fixture *f;
    bool cancel;
};

static bool on_piece(void *arg, struct str bytes)
{
    struct requested *a = arg;
    struct streamed *s = container_of(a, struct streamed, requested);
    s->bytes += bytes.n;
    if (s->cancel && s->bytes >= s->stop_at)
        http_client_cancel(s->f->client, &a->call);
    return s->stop_at == 0 || s->bytes < s->stop_at;
}

static void http_response_body_can_be_streamed_and_stopped(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct streamed all = { .requested.call = { .method = STR("GET"),
                                                .url = url_of(&f, "/big"),
                                                .on_body_chunk = on_piece } };
    send_and_wait(&f, &all.requested);
    assert_int_equal(all.bytes, 200000);
    assert_true(all.requested.arrived);
    struct streamed some = { .requested.call = { .method = STR("GET"),
                                                 .url = url_of(&f, "/big"),
                                                 .on_body_chunk = on_piece },
                             .stop_at = 100 };
    send_and_wait(&f, &some.requested);
    assert_int_equal(some.requested.err.code, ERR_CANCELLED);
    assert_true(some.bytes < 200000);
    struct streamed gone = { .requested.call = { .method = STR("GET"),
                                                 .url = url_of(&f, "/big"),
                                                 .on_body_chunk = on_piece },
                             .stop_at = 100,
                             .cancel = true,
                             .f = &f };
    send_call(&f, &gone.requested);
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (gone.bytes == 0) {
        assert_true(test_now_ms() < end);
        loop_run_once(f.loop, 10);
    }
    struct requested after = { .call = { .method = STR("GET"), .url = url_of(&f, "/") } };
    send_and_wait(&f, &after);
    assert_false(gone.requested.done);
    stop(&f);
}

/* ---- Redirects ---- */

static void http_redirects_turn_into_get_or_repeat_as_go_does(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    snprintf(f.peer.location, sizeof f.peer.location, "/to?a=b");
    f.peer.status = 302;
    struct requested a = {
        .call = { .method = STR("POST"), .url = url_of(&f, "/move"), .body = STR("data") }
    };
    send_and_wait(&f, &a);
    assert_int_equal(a.status, 200);
    assert_string_equal(f.peer.last.method, "GET");
    assert_string_equal(f.peer.last.path, "/to?a=b");
    assert_string_equal(f.peer.last.body, "");
    assert_has(f.peer.last.headers, "Referer: http://127.0.0.1:");
    assert_has(a.url, "/to?a=b");
    f.peer.status = 307;
    struct requested b = {
        .call = { .method = STR("POST"), .url = url_of(&f, "/move"), .body = STR("data") }
    };
    send_and_wait(&f, &b);
    assert_string_equal(f.peer.last.method, "POST");
    assert_string_equal(f.peer.last.body, "data");
    struct http_client_config stay = defaults();
    stay.follow_redirects = false;
    struct requested c = {
        .call = { .method = STR("GET"), .url = url_of(&f, "/move"), .config = &stay }
    };
    send_and_wait(&f, &c);
    assert_int_equal(c.status, 307);
    snprintf(f.peer.location, sizeof f.peer.location, "/move");
    struct requested d = { .call = { .method = STR("GET"), .url = url_of(&f, "/move") } };
    send_and_wait(&f, &d);
    assert_has(d.err.text, ": stopped after 10 redirects");
    stop(&f);
}

static void cross_host_redirect_drops_credentials(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct http_client_config c = defaults();
    c.basic_auth = &(struct http_basic_auth){ .username = STR("u"), .password = STR("p") };
    struct http_header_config extra[] = {
        { .name = STR("x-key"),
          .values = { &(struct str){ "open", 4 }, 1 },
          .secrets = { &(struct str){ "hidden", 6 }, 1 } },
        { .name = STR("Cookie"), .values = { &(struct str){ "a=hidden", 8 }, 1 } },
    };
    c.http_headers = extra;
    c.http_headers_count = ARRAY_LEN(extra);
    f.peer.status = 302;
    snprintf(f.peer.location, sizeof f.peer.location, "/here");
    struct requested a = { .call = {
                               .method = STR("GET"), .url = url_of(&f, "/move"), .config = &c } };
    send_and_wait(&f, &a);
    assert_string_equal(f.peer.last.path, "/here");
    assert_has(f.peer.last.headers, "Authorization: Basic dTpw\n");
    assert_has(f.peer.last.headers, "X-Key: hidden\n");
    snprintf(f.peer.location, sizeof f.peer.location, "http://localhost:%u/there",
             (unsigned)http_server_port(f.peer.server, 0));
    struct requested b = { .call = {
                               .method = STR("GET"), .url = url_of(&f, "/move"), .config = &c } };
    send_and_wait(&f, &b);
    assert_int_equal(b.status, 200);
    assert_string_equal(f.peer.last.path, "/there");
    assert_has_not(f.peer.last.headers, "Authorization");
    assert_has_not(f.peer.last.headers, "hidden");
    assert_has(f.peer.last.headers, "X-Key: open\n");
    stop(&f);
}

/* ---- Credentials ---- */

static void write_file(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

static void http_client_credentials_are_inline_or_reread_from_files(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    char path[] = "/tmp/http_client_test.XXXXXX";
    close(mkstemp(path));
    struct http_client_config c = defaults();
    struct http_authorization auth = { .type = STR("Token"), .credentials_file = str_c(path) };
    c.authorization = &auth;
    write_file(path, "one\n");
    struct requested a = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &a);
    assert_has(f.peer.last.headers, "Authorization: Token one\n");
    write_file(path, "two\n");
    struct requested b = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &b);
    assert_has(f.peer.last.headers, "Authorization: Token two\n");
    const struct http_header own = { STR("Authorization"), STR("Mine") };
    struct requested own_header = { .call = { .method = STR("GET"),
                                              .url = url_of(&f, "/"),
                                              .config = &c,
                                              .headers = &own,
                                              .headers_count = 1 } };
    send_and_wait(&f, &own_header);
    assert_has(f.peer.last.headers, "Authorization: Mine\n");
    assert_has_not(f.peer.last.headers, "Token");
    unlink(path);
    struct requested d = { .call = {
                               .method = STR("GET"), .url = STR("http://h/"), .config = &c } };
    send_and_wait(&f, &d);
    char want[256];
    snprintf(want, sizeof want,
             "Get \"http://h/\": unable to read authorization credentials: unable to read file %s: "
             "open %s: no such file "
             "or directory",
             path, path);
    assert_string_equal(d.err.text, want);
    char url[128];
    snprintf(url, sizeof url, "http://us%%40er:pw@127.0.0.1:%u/",
             (unsigned)http_server_port(f.peer.server, 0));
    struct requested e = { .call = { .method = STR("GET"), .url = str_c(url) } };
    send_and_wait(&f, &e);
    assert_has(f.peer.last.headers, "Authorization: Basic dXNAZXI6cHc=\n");
    auth = (struct http_authorization){ .credentials = STR("of another") };
    struct requested both = { .call = { .method = STR("GET"), .url = str_c(url), .config = &c } };
    send_and_wait(&f, &both);
    assert_has(f.peer.last.headers, "Authorization: Basic dXNAZXI6cHc=\n");
    stop(&f);
}

static void an_oauth_token_is_fetched_once_and_shared(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct http_client_config c = defaults();
    struct http_oauth2_config o = { .client_id = STR("id"),
                                    .client_secret = STR("s&cret"),
                                    .token_url = url_of(&f, "/token"),
                                    .scopes = { (struct str[]){ STR_INIT("a"), STR_INIT("b") },
                                                2 } };
    c.oauth2 = &o;
    struct requested a[3];
    memset(a, 0, sizeof a);
    for (size_t i = 0; i < 3; i++) {
        a[i].call =
            (struct http_call){ .method = STR("GET"), .url = url_of(&f, "/"), .config = &c };
        send_call(&f, &a[i]);
    }
    for (size_t i = 0; i < 3; i++) {
        wait_done(&f, &a[i]);
        assert_int_equal(a[i].status, 200);
    }
    assert_int_equal(f.peer.tokens, 1);
    assert_has(f.peer.last.headers, "Authorization: Bearer tok1\n");
    struct requested b = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &b);
    assert_int_equal(f.peer.tokens, 1);
    o.client_secret = STR("other"); /* A different secret needs a new token. */
    struct requested d = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &d);
    assert_int_equal(f.peer.tokens, 2);
    assert_has(f.peer.last.headers, "Authorization: Bearer tok2\n");
    stop(&f);
}

static void oauth_token_fetch_retries_with_form_and_reports_errors(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    struct http_client_config c = defaults();
    struct http_oauth2_config o = { .client_id = STR("id"),
                                    .client_secret = STR("s&cret"),
                                    .token_url = url_of(&f, "/token") };
    c.oauth2 = &o;
    f.peer.only_params = true;
    struct requested a = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &a);
    assert_int_equal(a.status, 200);
    assert_int_equal(f.peer.tokens, 1);
    o.token_url = url_of(&f, "/move"); /* This endpoint fails with both authentication styles. */
    f.peer.status = 403;
    struct requested b = { .call = {
                               .method = STR("GET"), .url = STR("http://h/"), .config = &c } };
    send_and_wait(&f, &b);
    assert_string_equal(b.err.text,
                        "Get \"http://h/\": oauth2: cannot fetch token: 403 Forbidden\nResponse: ");
    assert_string_equal(f.peer.last.body,
                        "client_id=id&client_secret=s%26cret&grant_type=client_credentials");
    o.client_secret = STR_EMPTY;
    struct requested d = { .call = {
                               .method = STR("GET"), .url = STR("http://h/"), .config = &c } };
    send_and_wait(&f, &d);
    assert_string_equal(f.peer.last.body, "client_id=id&grant_type=client_credentials");
    stop(&f);
}

/* ---- Proxies ---- */

struct raw_peer { /* A server that sends a fixed response on one connection. */
    int listener;
    uint16_t port;
    const char *reply;
    struct buf got;
    struct thread thread;
};

static void serve_once(void *arg)
{
    struct raw_peer *p = arg;
    int fd = accept(p->listener, NULL, NULL);
    if (fd < 0)
        return;
    char chunk[4096];
    while (!p->got.p || !strstr(p->got.p, "\r\n\r\n")) {
        ssize_t n = recv(fd, chunk, sizeof chunk, 0);
        if (n <= 0)
            break;
        buf_append(&p->got, chunk, (size_t)n);
    }
    (void)!send(fd, p->reply, strlen(p->reply), MSG_NOSIGNAL);
    close(fd);
}

static void raw_start(struct raw_peer *p, const char *reply)
{
    struct err err;
    memset(p, 0, sizeof *p);
    p->listener = listen_any(&p->port);
    p->reply = reply;
    assert_true(thread_start(&p->thread, "raw", serve_once, p, &err));
}

static void raw_stop(struct raw_peer *p)
{
    shutdown(p->listener, SHUT_RDWR);
    thread_join(&p->thread);
    close(p->listener);
    buf_deinit(&p->got);
}

static void http_proxy_gets_absolute_url_or_connect_with_headers(void **state)
{
    (void)state;
    struct fixture f;
    struct raw_peer p;
    client_start(&f, 0);
    raw_start(&p, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi");
    char proxy[64];
    struct http_client_config c = defaults();
    struct str value = STR("for the proxy");
    struct str_lists_entry entry = { STR("X-Proxy"), { &value, 1 } };
    c.proxy.proxy_connect_header = (struct str_lists){ &entry, 1 };
    snprintf(proxy, sizeof proxy, "http://u:p@127.0.0.1:%u", (unsigned)p.port);
    c.proxy.proxy_url = str_c(proxy);
    struct requested a = {
        .call = { .method = STR("GET"), .url = STR("http://nope.invalid/path"), .config = &c }
    };
    send_and_wait(&f, &a);
    assert_string_equal(a.err.text, "");
    assert_string_equal(a.body, "hi");
    assert_has(p.got.p, "GET http://nope.invalid/path HTTP/1.1\r\n");
    assert_has(p.got.p, "Proxy-Authorization: Basic dTpw\r\n");
    assert_has_not(p.got.p, "X-Proxy");
    raw_stop(&p);

    raw_start(&p, "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
    snprintf(proxy, sizeof proxy, "http://127.0.0.1:%u", (unsigned)p.port);
    c.proxy.proxy_url = str_c(proxy);
    struct requested b = {
        .call = { .method = STR("GET"), .url = STR("https://nope.invalid/"), .config = &c }
    };
    send_and_wait(&f, &b);
    assert_string_equal(b.err.text, "Get \"https://nope.invalid/\": Forbidden");
    assert_has(p.got.p, "CONNECT nope.invalid:443 HTTP/1.1\r\n");
    assert_has(p.got.p, "X-Proxy: for the proxy\r\n");
    assert_has_not(p.got.p, "Test/1");
    raw_stop(&p);

    uint16_t port;
    close(listen_any(&port));
    snprintf(proxy, sizeof proxy, "http://127.0.0.1:%u", (unsigned)port);
    struct requested d = {
        .call = { .method = STR("GET"), .url = STR("http://nope.invalid/"), .config = &c }
    };
    send_and_wait(&f, &d);
    char want[256];
    snprintf(want, sizeof want,
             "Get \"http://nope.invalid/\": proxyconnect tcp: dial tcp 127.0.0.1:%u: connect: "
             "connection refused",
             (unsigned)port);
    assert_string_equal(d.err.text, want);
    client_stop(&f);
}

static void http_client_proxy_environment_is_used_only_when_enabled(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    setenv("http_proxy", "http://127.0.0.1:1", 1);
    setenv("all_proxy", "http://127.0.0.1:1", 1);
    struct requested a = { .call = { .method = STR("GET"), .url = url_of(&f, "/") } };
    send_and_wait(&f, &a);
    assert_int_equal(a.status, 200);
    http_client_free(f.client);
    static const char *const env[] = { "HTTP_PROXY=http://127.0.0.1:1", "NO_PROXY=.skip.invalid",
                                       NULL };
    f.client = http_client_new(f.loop, &(struct http_client_options){ .environ = env });
    struct http_client_config c = defaults();
    c.proxy.proxy_from_environment = true;
    struct requested b = {
        .call = { .method = STR("GET"), .url = STR("http://nope.invalid/"), .config = &c }
    };
    send_and_wait(&f, &b);
    assert_has(b.err.text, "proxyconnect tcp: dial tcp 127.0.0.1:1");
    struct requested d = {
        .call = { .method = STR("GET"), .url = STR("http://a.skip.invalid/"), .config = &c }
    };
    send_and_wait(&f, &d);
    assert_has(d.err.text, "lookup a.skip.invalid: no such host");
    unsetenv("http_proxy");
    unsetenv("all_proxy");
    stop(&f);
}

static void malformed_http_responses_are_errors(void **state)
{
    (void)state;
    static const struct {
        const char *reply, *want;
        bool arrived;
    } cases[] = {
        { "", ": EOF", false },
        { "nonsense\r\n\r\n", "malformed HTTP response", false },
        { "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nabc", ": unexpected EOF", true },
    };
    struct fixture f;
    client_start(&f, 0);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct raw_peer p;
        char url[64];
        raw_start(&p, cases[i].reply);
        snprintf(url, sizeof url, "http://127.0.0.1:%u/", (unsigned)p.port);
        struct requested a = { .call = { .method = STR("GET"), .url = str_c(url) } };
        send_and_wait(&f, &a);
        assert_has(a.err.text, cases[i].want);
        assert_int_equal(a.arrived, cases[i].arrived);
        raw_stop(&p);
    }
    client_stop(&f);
}

/* ---- TLS ---- */

struct certs {
    struct cert ca, other_ca, server, client;
};

static void certs_make(struct certs *c)
{
    cert_make(&c->ca, "ca", NULL, NULL, NULL, 10);
    cert_make(&c->other_ca, "other", NULL, NULL, NULL, 10);
    cert_make(&c->server, "server", &c->ca, "srv.test", LOOPBACK_IP, 10);
    cert_make(&c->client, "client", &c->ca, "client.test", NULL, 10);
}

static void certs_free(struct certs *c)
{
    cert_free(&c->ca);
    cert_free(&c->other_ca);
    cert_free(&c->server);
    cert_free(&c->client);
}

static void tls_start(struct fixture *f, const struct certs *c, enum tls_client_auth auth)
{
    const struct tls_server_spec spec = { .cert = cert_pem(&c->server),
                                          .key = key_pem(&c->server),
                                          .client_ca = auth ? cert_pem(&c->ca) : STR_EMPTY,
                                          .client_auth = auth };
    struct err err;
    client_start(f, 0);
    struct tls_server *tls = tls_server_load(&spec, fs_posix(), &err);
    if (!tls)
        fail_msg("%s", err.text);
    peer_start(&f->peer, tls);
}

static void https_server_is_verified_by_ca_and_name(void **state)
{
    (void)state;
    struct certs certs;
    struct fixture f;
    certs_make(&certs);
    tls_start(&f, &certs, TLS_CLIENT_AUTH_NONE);
    struct http_client_config c = defaults();
    c.tls_config.ca = cert_pem(&certs.ca);
    struct requested a = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &a);
    assert_string_equal(a.err.text, "");
    assert_int_equal(a.status, 200);
    c.tls_config.ca = cert_pem(&certs.other_ca);

    /* The call must reuse neither the verified connection above nor a failed one. */
    for (int i = 0; i < 2; i++) {
        struct requested b = { .call = {
                                   .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
        send_and_wait(&f, &b);
        assert_has(
            b.err.text,
            ": tls: failed to verify certificate: x509: certificate signed by unknown authority");
    }
    unsigned seen = f.peer.count;
    c.tls_config.insecure_skip_verify = true;
    struct requested d = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &d);
    assert_int_equal(d.status, 200);
    assert_int_equal(f.peer.count, seen + 1);
    c.tls_config.insecure_skip_verify = false;
    struct requested again = { .call = {
                                   .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &again); /* It must not reuse an unverified connection either. */
    assert_false(again.arrived);
    c.tls_config.ca = cert_pem(&certs.ca);
    c.tls_config.server_name = STR("srv.test");
    struct requested e = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &e);
    assert_string_equal(e.err.text, "");
    assert_has(f.peer.last.headers, "Host: 127.0.0.1:");
    c.tls_config.server_name = STR("else.test");
    struct requested g = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &g);
    assert_has(g.err.text, "tls: failed to verify certificate: x509: certificate is valid for "
                           "srv.test, not else.test");
    c.tls_config.server_name = STR_EMPTY;
    c.tls_config.max_version = HTTP_TLS_11;
    struct requested h = { .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &h);
    assert_false(h.arrived);
    stop(&f);
    certs_free(&certs);
}

static void tls_client_certificate_is_sent_and_reloaded_on_change(void **state)
{
    (void)state;
    struct certs certs;
    struct fixture f;
    certs_make(&certs);
    tls_start(&f, &certs, TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY);
    char cert_path[] = "/tmp/http_client_test.XXXXXX", key_path[] = "/tmp/http_client_test.XXXXXX";
    close(mkstemp(cert_path));
    close(mkstemp(key_path));
    struct http_client_config c = defaults();
    c.tls_config.ca = cert_pem(&certs.ca);
    struct requested none = { .call = {
                                  .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &none);
    assert_false(none.arrived);
    c.tls_config.cert = cert_pem(&certs.client);
    c.tls_config.key = key_pem(&certs.client);
    struct requested inline_pair = {
        .call = { .method = STR("GET"), .url = url_of(&f, "/"), .config = &c }
    };
    send_and_wait(&f, &inline_pair);
    assert_string_equal(inline_pair.err.text, "");
    assert_int_equal(inline_pair.status, 200);
    c.tls_config.cert = c.tls_config.key = STR_EMPTY;
    c.tls_config.cert_file = str_c(cert_path);
    c.tls_config.key_file = str_c(key_path);
    struct cert untrusted;
    cert_make(&untrusted, "untrusted", &certs.other_ca, NULL, NULL, 10);
    write_file(cert_path, (const char *)untrusted.crt_pem.data);
    write_file(key_path, (const char *)untrusted.key_pem.data);
    struct requested wrong = { .call = {
                                   .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &wrong);
    assert_false(wrong.arrived);
    write_file(cert_path, (const char *)certs.client.crt_pem.data);
    write_file(key_path, (const char *)certs.client.key_pem.data);
    struct requested right = { .call = {
                                   .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &right);
    assert_string_equal(right.err.text, "");
    assert_int_equal(right.status, 200);
    unlink(cert_path);
    struct requested lost = { .call = {
                                  .method = STR("GET"), .url = url_of(&f, "/"), .config = &c } };
    send_and_wait(&f, &lost);
    assert_has(lost.err.text, "unable to read specified client cert (");
    unlink(key_path);
    cert_free(&untrusted);
    stop(&f);
    certs_free(&certs);
}

/* ---- Slots ---- */

static void unresponsive_http_host_leaves_connections_for_others(void **state)
{
    (void)state;
    enum { DEAD = 20, LIVE = 20 };
    struct fixture f;
    struct peer live;
    client_start(&f, 4);
    peer_start(&f.peer, NULL);
    peer_start(&live, NULL);
    static struct requested dead[DEAD], fine[LIVE];
    memset(dead, 0, sizeof dead);
    memset(fine, 0, sizeof fine);
    char url[64];
    snprintf(url, sizeof url, "http://127.0.0.1:%u/", (unsigned)http_server_port(live.server, 0));
    for (size_t i = 0; i < DEAD; i++) {
        dead[i].call = (struct http_call){ .method = STR("GET"),
                                           .url = url_of(&f, "/keep"),
                                           .timeout_ms = 300 };
        send_call(&f, &dead[i]);
    }
    for (size_t i = 0; i < LIVE; i++) {
        fine[i].call = (struct http_call){ .method = STR("GET"), .url = str_c(url) };
        send_call(&f, &fine[i]);
    }
    assert_true(gauge_get(&http_client_stats(f.client)->waiting) > 0);
    for (size_t i = 0; i < LIVE; i++) {
        wait_done(&f, &fine[i]);
        assert_int_equal(fine[i].status, 200);
    }
    assert_false(dead[0].done);
    assert_true(gauge_get(&http_client_stats(f.client)->connections) <= 4);
    for (size_t i = 0; i < DEAD; i++) {
        wait_done(&f, &dead[i]);
        assert_true(dead[i].timed_out);
    }
    assert_true(gauge_get(&http_client_stats(f.client)->waiting) == 0);
    assert_true(gauge_get(&http_client_stats(f.client)->connections) == 0);
    stop(&f);
    peer_stop(&live);
}

static void hanging_http_callers_leave_a_connection_to_the_same_host(void **state)
{
    (void)state;
    enum { SLOTS = 32, OWNERS = 6, HANGING = OWNERS * SLOTS };
    static struct requested hanging[HANGING], fine;
    struct fixture f;
    client_start(&f, SLOTS);
    peer_start(&f.peer, NULL);

    /* These owners have just had a response, so they count as healthy. */
    for (uint64_t owner = 1; owner <= OWNERS; owner++) {
        fine = (struct requested){ .call = { .url = url_of(&f, "/"), .owner = owner } };
        send_call(&f, &fine);
        wait_done(&f, &fine);
    }
    for (size_t i = 0; i < HANGING; i++) {
        hanging[i].call = (struct http_call){ .url = url_of(&f, "/keep"), .owner = 1 + i / SLOTS };
        send_call(&f, &hanging[i]);
        loop_run_once(f.loop, 0);
    }

    fine = (struct requested){ .call = { .url = url_of(&f, "/"), .owner = OWNERS + 1 } };
    send_call(&f, &fine);
    wait_done(&f, &fine);
    assert_int_equal(fine.status, 200);
    stop(&f);
}

/* 127.0.0.2, 127.0.0.3 and so on count as separate hosts. The unresponsive server listens on all of
 * them. */
static void many_dead_http_hosts_do_not_starve_healthy_host(void **state)
{
    (void)state;
    enum { SLOTS = 8, DEAD = 30 };
    struct fixture f;
    client_start(&f, SLOTS);
    peer_listen(&f.peer, STR("0.0.0.0:0"), NULL);
    static struct requested dead[DEAD], known, again;
    static char urls[DEAD + 1][64];
    memset(dead, 0, sizeof dead);
    const unsigned port = http_server_port(f.peer.server, 0);
    snprintf(urls[DEAD], sizeof urls[0], "http://127.0.0.1:%u/", port);
    known = (struct requested){ .call = { .method = STR("GET"), .url = str_c(urls[DEAD]) } };
    again = known;
    send_call(&f, &known);
    wait_done(&f, &known);
    for (size_t i = 0; i < DEAD; i++) {
        snprintf(urls[i], sizeof urls[i], "http://127.0.0.%zu:%u/keep", i + 2, port);
        dead[i].call =
            (struct http_call){ .method = STR("GET"), .url = str_c(urls[i]), .timeout_ms = 1000 };
        send_call(&f, &dead[i]);
    }
    send_call(&f, &again);
    wait_done(&f, &again);
    assert_int_equal(again.status, 200);
    assert_false(dead[0].done);
    for (size_t i = 0; i < DEAD; i++)
        wait_done(&f, &dead[i]);
    stop(&f);
}

/* Runs the event loop until fd is readable. */
static void run_until_readable(struct fixture *f, int fd)
{
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (!readable_in(fd, 0)) {
        assert_true(test_now_ms() < end);
        loop_run_once(f->loop, 1);
    }
}

static void respond_on(struct fixture *f, int connection, struct requested *a)
{
    struct buf b = { 0 };
    run_until_readable(f, connection);
    assert_true(read_until(connection, &b, "\r\n\r\n"));
    buf_deinit(&b);
    send_text(connection, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    wait_done(f, a);
    assert_int_equal(a->status, 200);
}

static void http_client_connection_is_reused_until_server_closes_it(void **state)
{
    (void)state;
    struct fixture f;
    client_start(&f, 0);
    uint16_t port;
    int listener = listen_any(&port);
    char url[64];
    snprintf(url, sizeof url, "http://127.0.0.1:%u/", (unsigned)port);
    for (unsigned round = 0; round < 3; round++) {
        struct requested first = { .call = { .method = STR("GET"), .url = str_c(url) } },
                         second = first, third = first;
        send_call(&f, &first);
        run_until_readable(&f, listener);
        int connection = accept(listener, NULL, NULL);
        assert_true(connection >= 0);
        respond_on(&f, connection, &first);
        send_call(&f, &second);
        respond_on(&f, connection, &second);
        loop_run_once(f.loop, 1);
        send_call(&f, &third);
        respond_on(&f, connection, &third);
        assert_false(readable_in(listener, 0));
        close(connection);

        /* Either the loop or the next call notices the close. */
        for (unsigned i = 0; i < round; i++)
            loop_run_once(f.loop, 10);
    }
    close(listener);
    client_stop(&f);
}

static void http_408_on_idle_connection_is_not_used_as_response(void **state)
{
    static const char farewell[] = "HTTP/1.1 408 Request Time-out\r\nContent-Length: 4\r\n\r\nidle";
    struct fixture f;
    uint16_t port;
    char url[64];
    (void)state;
    client_start(&f, 0);
    int listener = listen_any(&port);
    snprintf(url, sizeof url, "http://127.0.0.1:%u/", (unsigned)port);
    for (int round = 0; round < 2; round++) {
        struct requested a = { .call = { .method = STR("POST"), .url = str_c(url) } };
        send_call(&f, &a);
        run_until_readable(&f, listener);
        int connection = accept(listener, NULL, NULL);
        respond_on(&f, connection, &a);
        assert_int_equal(send(connection, farewell, sizeof farewell - 1, 0), sizeof farewell - 1);
        close(connection);
    }
    close(listener);
    client_stop(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_get_returns_status_headers_and_body),
        cmocka_unit_test(http_post_sends_body_without_implicit_headers),
        cmocka_unit_test(http_408_on_idle_connection_is_not_used_as_response),
        cmocka_unit_test(http_client_error_texts_match_go),
        cmocka_unit_test(http_client_call_fails_at_its_timeout),
        cmocka_unit_test(cancelled_http_call_gets_no_callback),
        cmocka_unit_test(freeing_http_client_cancels_open_calls),
        cmocka_unit_test(long_http_response_is_truncated_or_rejected),
        cmocka_unit_test(http_response_body_can_be_streamed_and_stopped),
        cmocka_unit_test(http_redirects_turn_into_get_or_repeat_as_go_does),
        cmocka_unit_test(cross_host_redirect_drops_credentials),
        cmocka_unit_test(http_client_credentials_are_inline_or_reread_from_files),
        cmocka_unit_test(an_oauth_token_is_fetched_once_and_shared),
        cmocka_unit_test(oauth_token_fetch_retries_with_form_and_reports_errors),
        cmocka_unit_test(http_proxy_gets_absolute_url_or_connect_with_headers),
        cmocka_unit_test(http_client_proxy_environment_is_used_only_when_enabled),
        cmocka_unit_test(malformed_http_responses_are_errors),
        cmocka_unit_test(https_server_is_verified_by_ca_and_name),
        cmocka_unit_test(tls_client_certificate_is_sent_and_reloaded_on_change),
        cmocka_unit_test(unresponsive_http_host_leaves_connections_for_others),
        cmocka_unit_test(http_client_connection_is_reused_until_server_closes_it),
        cmocka_unit_test(hanging_http_callers_leave_a_connection_to_the_same_host),
        cmocka_unit_test(many_dead_http_hosts_do_not_starve_healthy_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
