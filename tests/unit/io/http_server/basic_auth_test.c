/* Tests basic authentication, the password worker and the rate limit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http_server/basic_auth.h"
#include "io/http_server/basic_auth_int.h"
#include "io/http_server/http_server_int.h"
#include "unit/io/net/net_fixture.h"

#include <semaphore.h>
#include <stdatomic.h>

/* bcrypt of "secret", cost 4. */
#define HASH "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"

struct fixture {
    struct http_server *server;
    struct http_auth *auth;
    atomic_uint handled;
};

static void handle(void *arg, struct http_exchange *exchange)
{
    struct fixture *f = arg;
    atomic_fetch_add(&f->handled, 1);
    http_response_text(&exchange->response, 200, STR("text/plain"), STR("hello\n"));
    http_exchange_finish(exchange);
}

static struct http_auth *current(void *arg)
{
    struct fixture *f = arg;
    return http_auth_retain(f->auth);
}

static void start(struct fixture *f, const struct http_auth_spec *spec)
{
    struct http_listener listener = { .address = STR("127.0.0.1:0"), .fd = -1 };
    struct http_server_config config = { .listeners = &listener,
                                         .listeners_count = 1,
                                         .handle = handle,
                                         .arg = f,
                                         .hooks = { .arg = f, .auth = current } };
    struct err err;

    memset(f, 0, sizeof *f);
    f->auth = http_auth_new(spec);
    f->server = http_server_new(&config, &err);
    if (!f->server || !http_server_start(f->server, &err))
        fail_msg("%s", err.text);
}

static void stop(struct fixture *f)
{
    http_server_free(f->server);
    http_auth_release(f->auth);
}

static struct buf send_request(struct fixture *f, const char *headers)
{
    struct buf response = { 0 }, request = { 0 };
    int fd = dial(http_server_port(f->server, 0));
    buf_printf(&request, "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n%s\r\n", headers);
    send_text(fd, request.p);
    read_all(fd, &response);
    close(fd);
    buf_deinit(&request);
    return response;
}

static void expect_response(struct fixture *f, const char *headers, const char *text)
{
    struct buf response = send_request(f, headers);
    if (!strstr(response.p, text))
        fail_msg("no \"%s\" in \"%s\"", text, response.p);
    buf_deinit(&response);
}

#define NO_CREDENTIALS ""

/* alice:secret, alice:wrong, bob:secret in base64. */
#define RIGHT_PASSWORD "Authorization: Basic YWxpY2U6c2VjcmV0\r\n"
#define WRONG_PASSWORD "Authorization: Basic YWxpY2U6d3Jvbmc=\r\n"
#define UNKNOWN_USER   "Authorization: Basic Ym9iOnNlY3JldA==\r\n"

static const struct http_auth_user alice = { STR_INIT("alice"), STR_INIT(HASH) };
static const struct http_header frame = { STR_INIT("X-Frame-Options"), STR_INIT("deny") };

static void basic_auth_accepts_only_known_user_with_right_password(void **state)
{
    (void)state;
    struct fixture f;
    start(&f, &(struct http_auth_spec){
                  .users = &alice, .users_count = 1, .headers = &frame, .headers_count = 1 });
    expect_response(&f, NO_CREDENTIALS, "HTTP/1.1 401 ");
    expect_response(&f, NO_CREDENTIALS, "WWW-Authenticate: Basic\r\n");
    expect_response(&f, NO_CREDENTIALS, "\r\n\r\nUnauthorized\n");
    expect_response(&f, WRONG_PASSWORD, "HTTP/1.1 401 ");
    expect_response(&f, UNKNOWN_USER, "HTTP/1.1 401 ");
    expect_response(&f, "Authorization: Basic !!\r\n", "HTTP/1.1 401 ");
    assert_int_equal(f.handled, 0);

    expect_response(&f, RIGHT_PASSWORD, "HTTP/1.1 200 ");
    expect_response(&f, RIGHT_PASSWORD, "X-Frame-Options: deny\r\n");
    expect_response(&f, WRONG_PASSWORD, "HTTP/1.1 401 ");
    assert_int_equal(f.handled, 2);
    stop(&f);
}

/* A verified password is cached in the http_auth that verified it. The test compares two of them:
 * `auth` never verifies alice's password, and the server's f.auth verifies it once. */
static void correct_basic_auth_password_is_hashed_only_once(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct http_auth *auth =
        http_auth_new(&(struct http_auth_spec){ .users = &alice, .users_count = 1 });
    struct http_header header = { STR("Authorization"), STR("Basic YWxpY2U6c2VjcmV0") };
    struct http_request req = { .headers = &header, .headers_count = 1, .arena = &arena };
    struct password_check check;
    struct fixture f;
    const struct request_facts facts = { 0 };

    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/0, &check),
                     BASIC_AUTH_VERIFY_PASSWORD);
    assert_true(check.known_user);

    /* After one request, only f.auth accepts the password without another verification. */
    start(&f, &(struct http_auth_spec){ .users = &alice, .users_count = 1 });
    expect_response(&f, RIGHT_PASSWORD, "HTTP/1.1 200 ");
    assert_int_equal(basic_auth_check(f.auth, &req, &facts, /*now_ns=*/0, &check), BASIC_AUTH_PASS);
    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/0, &check),
                     BASIC_AUTH_VERIFY_PASSWORD);
    stop(&f);
    http_auth_release(auth);
    arena_deinit(&arena);
}

/* Two POST requests share a connection. The second is parsed correctly only if the server has read
 * the body of the first. The handler responds with "hello\n". */
static void request_body_is_read_after_password_check(void **state)
{
    (void)state;
    struct fixture f;
    struct buf response = { 0 };
    start(&f, &(struct http_auth_spec){ .users = &alice, .users_count = 1 });
    int fd = dial(http_server_port(f.server, 0));
    send_text(fd, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n" RIGHT_PASSWORD "\r\nhello");
    assert_true(read_until(fd, &response, "hello\n"));

    buf_reset(&response);
    send_text(fd, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n" WRONG_PASSWORD "\r\nhello");
    assert_true(read_until(fd, &response, "Unauthorized\n"));
    buf_deinit(&response);
    close(fd);
    stop(&f);
}

/* Password checks that do not complete until the test releases them. */
static sem_t comparing, may_end, ended;

static void block_until_released(struct password_check *check)
{
    (void)check;
    sem_post(&comparing);
    sem_wait(&may_end);
    sem_post(&ended);
}

static void full_password_check_queue_does_not_cause_401(void **state)
{
    (void)state;
    struct fixture f;
    struct password_check held[1 + HTTP_AUTH_QUEUE_MAX / 4];
    start(&f, &(struct http_auth_spec){ .users = &alice, .users_count = 1 });
    sem_init(&comparing, 0, 0);
    sem_init(&may_end, 0, 0);
    sem_init(&ended, 0, 0);

    /* One check is running, and the rest fill the address's share of the queue. */
    for (size_t i = 0; i < ARRAY_LEN(held); i++) {
        held[i] = (struct password_check){ .auth = f.auth,
                                           .hash = STR(HASH),
                                           .client_ip = { .n = 4, .b = { 127, 0, 0, 1 } },
                                           .done = block_until_released };
        assert_true(password_worker_submit(f.server->password_worker, &held[i]));
        if (i == 0)
            sem_wait(&comparing);
    }

    expect_response(&f, RIGHT_PASSWORD, "HTTP/1.1 503 ");
    for (size_t i = 0; i < ARRAY_LEN(held); i++) {
        sem_post(&may_end);
        sem_wait(&ended);
    }
    expect_response(&f, RIGHT_PASSWORD, "HTTP/1.1 200 ");
    stop(&f);
}

/* The limit allows a burst of two requests, and then one request every 1000 ns. */
static void http_rate_limit_refills_over_time(void **state)
{
    (void)state;
    struct http_auth *auth =
        http_auth_new(&(struct http_auth_spec){ .rate_interval_ns = 1000, .rate_burst = 2 });
    struct http_request req = { 0 };
    const struct request_facts facts = { 0 };
    struct password_check check;

    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/5000, &check),
                     BASIC_AUTH_PASS);
    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/5000, &check),
                     BASIC_AUTH_PASS);
    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/5000, &check),
                     BASIC_AUTH_RATE_LIMITED);
    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/5999, &check),
                     BASIC_AUTH_RATE_LIMITED);
    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/6001, &check),
                     BASIC_AUTH_PASS);
    assert_int_equal(basic_auth_check(auth, &req, &facts, /*now_ns=*/6002, &check),
                     BASIC_AUTH_RATE_LIMITED);
    http_auth_release(auth);
}

static void rate_limit_and_invalid_web_config_return_429_and_500(void **state)
{
    (void)state;
    struct fixture f;

    /* This rate limit allows one request and never refills. */
    start(&f, &(struct http_auth_spec){ .rate_interval_ns = INT64_MAX, .rate_burst = 1 });
    expect_response(&f, NO_CREDENTIALS, "HTTP/1.1 200 ");
    expect_response(&f, NO_CREDENTIALS, "HTTP/1.1 429 ");
    expect_response(&f, NO_CREDENTIALS, "\r\n\r\nToo Many Requests\n");
    stop(&f);

    /* While the web configuration is invalid, no request reaches the handler. */
    start(&f, &(struct http_auth_spec){ .broken = STR("yaml: oops") });
    expect_response(&f, RIGHT_PASSWORD, "HTTP/1.1 500 ");
    expect_response(&f, RIGHT_PASSWORD, "\r\n\r\nInternal Server Error\n");
    assert_int_equal(f.handled, 0);
    stop(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(basic_auth_accepts_only_known_user_with_right_password),
        cmocka_unit_test(correct_basic_auth_password_is_hashed_only_once),
        cmocka_unit_test(request_body_is_read_after_password_check),
        cmocka_unit_test(full_password_check_queue_does_not_cause_401),
        cmocka_unit_test(http_rate_limit_refills_over_time),
        cmocka_unit_test(rate_limit_and_invalid_web_config_return_429_and_500),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
