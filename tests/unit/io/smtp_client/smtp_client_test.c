/* Tests email delivery against a local SMTP server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/net/tls.h"
#include "io/os/fs_posix.h"
#include "io/os/thread.h"
#include "io/smtp_client/smtp_client.h"
#include "unit/io/net/cert_fixture.h"
#include "unit/io/net/net_fixture.h"

/* An SMTP server thread that replies according to the first word of each line and optionally uses
 * TLS. */
struct mail_server {
    int listener;
    uint16_t port;
    struct thread thread;
    struct tls_server *tls;
    bool implicit_tls, offers_starttls, ignores_quit;
    const char *final_reply; /* The reply to the dot that ends a message. */
    struct buf received;
    struct tls_session *session;
    int fd;
};

static void wait_fd(int fd, short events)
{
    struct pollfd p = { .fd = fd, .events = events };
    poll(&p, 1, FIXTURE_DEADLINE_MS);
}

static bool server_handshake(struct mail_server *server)
{
    struct err err;
    server->session = tls_session_server(server->tls, server->fd);
    for (;;) {
        switch (tls_session_handshake(server->session, &err)) {
        case TLS_DONE:
            return true;
        case TLS_WANT_READ:
            wait_fd(server->fd, POLLIN);
            break;
        case TLS_WANT_WRITE:
            wait_fd(server->fd, POLLOUT);
            break;
        case TLS_CLOSED:
        case TLS_FAILED:
            return false;
        }
    }
}

static bool read_byte(struct mail_server *server, char *byte)
{
    struct err err;
    size_t bytes_read;
    if (!server->session)
        return recv(server->fd, byte, 1, 0) == 1;

    for (;;) {
        enum tls_result result = tls_session_read(server->session, byte, 1, &bytes_read, &err);
        if (result == TLS_DONE)
            return true;
        if (result != TLS_WANT_READ)
            return false;
        wait_fd(server->fd, POLLIN);
    }
}

static void send_reply(struct mail_server *server, const char *text)
{
    struct err err;
    if (server->session)
        while (tls_session_write(server->session, text, strlen(text), &err) == TLS_WANT_WRITE)
            wait_fd(server->fd, POLLOUT);
    else
        (void)!send(server->fd, text, strlen(text), MSG_NOSIGNAL);
}

/* Replies to one line. Returns false if the session has ended. */
static bool reply_to_line(struct mail_server *server, struct str line, bool *is_in_message)
{
    if (*is_in_message) {
        if (!str_eq(line, STR(".")))
            return true;
        *is_in_message = false;
        send_reply(server, server->final_reply);
        return true;
    }
    if (str_starts(line, STR("EHLO"))) {
        send_reply(server, server->offers_starttls && !server->session
                               ? "250-m\r\n250 STARTTLS\r\n"
                               : "250-m\r\n250 AUTH PLAIN\r\n");
    } else if (str_starts(line, STR("STARTTLS"))) {
        send_reply(server, "220 go\r\n");
        return server_handshake(server);
    } else if (str_eq(line, STR("AUTH PLAIN AHUAcA=="))) {
        send_reply(server, "235 ok\r\n");
    } else if (str_starts(line, STR("DATA"))) {
        *is_in_message = true;
        send_reply(server, "354 go\r\n");
    } else if (str_starts(line, STR("QUIT"))) {
        if (server->ignores_quit)
            return true;
        send_reply(server, "221 bye\r\n");
        return false;
    } else {
        send_reply(server, "250 ok\r\n");
    }
    return true;
}

/* The server thread. Serves one connection and copies the client's bytes to server->received. */
static void serve(void *arg)
{
    struct mail_server *server = arg;
    bool is_in_message = false;
    server->fd = accept(server->listener, NULL, NULL);
    if (server->fd < 0)
        return;
    if (!server->implicit_tls || server_handshake(server)) {
        struct buf line = { 0 };
        char byte;
        send_reply(server, "220 hi\r\n");
        while (read_byte(server, &byte)) {
            buf_byte(&server->received, byte);
            if (byte != '\n') {
                buf_byte(&line, byte);
                continue;
            }
            if (!reply_to_line(server, str_trim(buf_view(&line)), &is_in_message))
                break;
            buf_reset(&line);
        }
        buf_deinit(&line);
    }
    tls_session_free(server->session);
    server->session = NULL;
    close(server->fd);
}

static void server_start(struct mail_server *server)
{
    struct err err;
    server->listener = listen_any(&server->port);
    server->final_reply = server->final_reply ? server->final_reply : "250 queued\r\n";
    assert_true(thread_start(&server->thread, "mail", serve, server, &err));
}

static void server_stop(struct mail_server *server)
{
    shutdown(server->listener, SHUT_RDWR);
    thread_join(&server->thread);
    close(server->listener);
    buf_deinit(&server->received);
}

struct delivery {
    struct smtp_call call;
    struct smtp_job job;
    struct smtp_result result;
    bool done;
    char port[8];
};

static void on_done(void *arg, const struct smtp_result *result)
{
    struct delivery *delivery = arg;
    assert_false(delivery->done);
    delivery->done = true;
    delivery->result = *result;
}

/* Sends a fixed message with a new client and waits for the result. */
static void deliver(struct delivery *delivery, uint16_t port, int64_t timeout_ms)
{
    static const struct str to[] = { STR_INIT("b@y") };
    struct loop *loop = loop_new("send");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct smtp_client *client = smtp_client_new(loop, dns);
    snprintf(delivery->port, sizeof delivery->port, "%u", (unsigned)port);
    if (!delivery->job.host.n)
        delivery->job.host = STR("127.0.0.1");
    delivery->job.port = str_c(delivery->port);
    delivery->job.from = STR("a@x");
    delivery->job.to = to;
    delivery->job.to_count = 1;
    delivery->job.message = STR("Subject: hi\r\n\r\nbody\r\n");
    delivery->call = (struct smtp_call){
        .job = &delivery->job, .timeout_ms = timeout_ms, .done = on_done, .arg = delivery
    };
    smtp_client_send(client, &delivery->call);
    assert_false(delivery->done);

    RUN_LOOP_UNTIL(loop, delivery->done);
    smtp_client_free(client);
    dns_free(dns);
    loop_free(loop);
}

/* deliver() sends a message from a@x to b@y. AHUAcA== is "\0u\0p" in base64. */
static void email_is_delivered_in_clear_text(void **state)
{
    (void)state;
    struct mail_server server = { 0 };
    server_start(&server);
    struct delivery delivery = { .job = { .auth_username = STR("u"), .auth_password = STR("p") } };
    deliver(&delivery, server.port, /*timeout_ms=*/0);
    assert_string_equal(delivery.result.err.text, "");
    assert_true(delivery.result.delivered);

    thread_join(&server.thread);
    assert_non_null(strstr(
        server.received.p,
        "AUTH PLAIN AHUAcA==\r\nMAIL FROM:<a@x>\r\nRCPT TO:<b@y>\r\nDATA\r\nSubject: hi\r\n"));
    server_stop(&server);
}

/* Sends one email with the right server name, and one with a wrong name. */
static void check_tls_delivery(bool implicit_tls, const char *failing_step)
{
    struct cert ca, cert;
    struct err err;
    cert_make(&ca, "ca", /*signer=*/NULL, /*dns=*/NULL, /*ip=*/NULL, /*days=*/10);
    cert_make(&cert, "srv", &ca, /*dns=*/NULL, LOOPBACK_IP, /*days=*/10);
    const struct tls_server_spec spec = { .cert = cert_pem(&cert), .key = key_pem(&cert) };
    struct tls_server *tls = tls_server_load(&spec, fs_posix(), &err);
    const struct mail_server settings = { .tls = tls,
                                          .implicit_tls = implicit_tls,
                                          .offers_starttls = !implicit_tls };
    struct http_tls_config client_tls = { .ca = cert_pem(&ca) };
    struct smtp_job job = { .require_tls = true, .implicit_tls = implicit_tls, .tls = &client_tls };

    struct mail_server server = settings;
    server_start(&server);
    struct delivery accepted = { .job = job };
    deliver(&accepted, server.port, /*timeout_ms=*/0);
    assert_string_equal(accepted.result.err.text, "");
    assert_true(accepted.result.delivered);
    server_stop(&server);

    server = settings;
    server_start(&server);
    client_tls.server_name = STR("else.test");
    job.hello = STR("me");
    struct delivery rejected = { .job = job };
    deliver(&rejected, server.port, /*timeout_ms=*/0);

    char want[256];
    snprintf(want, sizeof want,
             "%s: tls: failed to verify certificate: x509: certificate is not valid for any names, "
             "but wanted to match else.test",
             failing_step);
    assert_string_equal(rejected.result.err.text, want);
    assert_true(rejected.result.retry);
    server_stop(&server);
    tls_server_release(tls);
    cert_free(&ca);
    cert_free(&cert);
}

static void implicit_tls_delivers_only_to_a_verified_server(void **state)
{
    (void)state;
    check_tls_delivery(/*implicit_tls=*/true, "establish TLS connection to server");
}

static void starttls_delivers_only_to_a_verified_server(void **state)
{
    (void)state;
    check_tls_delivery(/*implicit_tls=*/false, "send STARTTLS command");
}

static void refused_smtp_connection_is_retried(void **state)
{
    (void)state;
    uint16_t port;
    close(listen_any(&port));
    struct delivery delivery = { 0 };
    deliver(&delivery, port, /*timeout_ms=*/0);
    char want[128];
    snprintf(want, sizeof want,
             "establish connection to server: dial tcp 127.0.0.1:%u: connect: connection refused",
             (unsigned)port);
    assert_string_equal(delivery.result.err.text, want);
    assert_true(delivery.result.retry);
}

static void unknown_smarthost_is_named_in_the_error(void **state)
{
    (void)state;
    struct delivery delivery = { .job.host = STR("nope.invalid") };
    deliver(&delivery, /*port=*/25, /*timeout_ms=*/0);
    assert_failed_lookup(err_text(&delivery.result.err),
                         "establish connection to server: dial tcp: lookup nope.invalid");
}

static void missing_ca_file_is_a_permanent_error(void **state)
{
    (void)state;
    uint16_t port;
    close(listen_any(&port));
    const struct http_tls_config bad = { .ca_file = STR("/nonexistent/ca.pem") };
    struct delivery delivery = { .job = { .implicit_tls = true, .tls = &bad } };
    deliver(&delivery, port, /*timeout_ms=*/0);
    assert_false(delivery.result.retry);
    assert_non_null(
        strstr(delivery.result.err.text, "open /nonexistent/ca.pem: no such file or directory"));
}

static void unresponsive_smtp_server_times_out(void **state)
{
    (void)state;
    uint16_t port;
    int fd = listen_any(&port);
    struct delivery delivery = { 0 };
    deliver(&delivery, port, /*timeout_ms=*/50);
    assert_string_equal(delivery.result.err.text, "send email: context deadline exceeded");
    close(fd);
}

static void smtp_reply_to_final_dot_determines_result(void **state)
{
    (void)state;
    struct mail_server server = { .final_reply = "452 full\r\n" };
    server_start(&server);
    struct delivery delivery = { 0 };
    deliver(&delivery, server.port, /*timeout_ms=*/0);
    assert_non_null(strstr(delivery.result.err.text, "delivery failure: 452 full"));
    assert_true(delivery.result.retry);
    assert_false(delivery.result.delivered);
    server_stop(&server);
}

static void accepted_email_is_delivered_although_quit_hangs(void **state)
{
    (void)state;
    struct mail_server server = { .ignores_quit = true };
    server_start(&server);
    struct delivery delivery = { 0 };
    deliver(&delivery, server.port, /*timeout_ms=*/3000);
    assert_true(delivery.result.delivered);
    server_stop(&server);
}

/* The server receives the message and never replies. */
static void missing_reply_to_final_dot_times_out(void **state)
{
    (void)state;
    struct mail_server server = { .final_reply = "" };
    server_start(&server);
    struct delivery delivery = { 0 };
    deliver(&delivery, server.port, /*timeout_ms=*/500);
    assert_string_equal(delivery.result.err.text, "send email: context deadline exceeded");
    assert_true(delivery.result.retry);
    server_stop(&server);
}

/* 99 emails go to a port that never sends a greeting. The last one goes to a working server, and
 * must be delivered while the others are still pending. */
static void hanging_smarthost_delays_only_its_own_email(void **state)
{
    (void)state;
    static const struct str to = STR_INIT("b@y");
    static struct delivery deliveries[100];
    struct delivery *last = &deliveries[ARRAY_LEN(deliveries) - 1];
    struct mail_server working = { 0 };
    uint16_t hanging_port;
    int hanging = listen_any(&hanging_port);
    server_start(&working);

    struct loop *loop = loop_new("send");
    struct dns *dns = dns_new(loop, DNS_POOL_GENERAL);
    struct smtp_client *client = smtp_client_new(loop, dns);
    for (struct delivery *delivery = deliveries; delivery <= last; delivery++) {
        snprintf(delivery->port, sizeof delivery->port, "%u",
                 (unsigned)(delivery == last ? working.port : hanging_port));
        delivery->job = (struct smtp_job){ .host = STR("127.0.0.1"),
                                           .port = str_c(delivery->port),
                                           .from = to,
                                           .to = &to,
                                           .to_count = 1,
                                           .message = STR("body") };
        delivery->call =
            (struct smtp_call){ .job = &delivery->job, .done = on_done, .arg = delivery };
        smtp_client_send(client, &delivery->call);
    }

    RUN_LOOP_UNTIL(loop, last->done);
    assert_true(last->result.delivered);

    /* Cancelling ends sessions and queued deliveries without a callback. */
    smtp_client_cancel(client, &deliveries[0].call);
    smtp_client_free(client);
    for (struct delivery *delivery = deliveries; delivery < last; delivery++)
        assert_false(delivery->done);
    dns_free(dns);
    loop_free(loop);
    close(hanging);
    server_stop(&working);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(email_is_delivered_in_clear_text),
        cmocka_unit_test(implicit_tls_delivers_only_to_a_verified_server),
        cmocka_unit_test(starttls_delivers_only_to_a_verified_server),
        cmocka_unit_test(refused_smtp_connection_is_retried),
        cmocka_unit_test(unknown_smarthost_is_named_in_the_error),
        cmocka_unit_test(missing_ca_file_is_a_permanent_error),
        cmocka_unit_test(unresponsive_smtp_server_times_out),
        cmocka_unit_test(smtp_reply_to_final_dot_determines_result),
        cmocka_unit_test(accepted_email_is_delivered_although_quit_hangs),
        cmocka_unit_test(missing_reply_to_final_dot_times_out),
        cmocka_unit_test(hanging_smarthost_delays_only_its_own_email),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
