/* Tests TCP and TLS connections over loopback. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "unit/io/net/cert_fixture.h"
#include "unit/io/net/net_fixture.h"

#include <fcntl.h>
#include <openssl/ssl.h>
#include <stdlib.h>

/* One end of a connection, and the callbacks that it has received. */
struct side {
    struct tcp *tcp;
    struct buf received;
    unsigned reads, opened, closed, drained;
    struct err close_reason;
    bool echo;
};

static void on_opened(void *arg)
{
    struct side *side = arg;
    side->opened++;
}

static void on_data(void *arg, struct str bytes)
{
    struct side *side = arg;
    side->reads++;
    buf_str(&side->received, bytes);
    if (side->echo)
        assert_true(tcp_write(side->tcp, bytes));
}

static void on_closed(void *arg, const struct err *close_reason)
{
    struct side *side = arg;
    side->closed++;
    side->close_reason = *close_reason;
}

static void on_drained(void *arg)
{
    struct side *side = arg;
    side->drained++;
}

static const struct tcp_events events = {
    .opened = on_opened, .data = on_data, .closed = on_closed, .drained = on_drained
};

static const struct addr loopback = { .ip = { { 127, 0, 0, 1 }, 4 } };

static struct loop *loop;
static struct tcp_listener *listener;
static struct side client, server;
static bool drops_connections;

/* A test can change these settings before listen_with_tls() loads them. By default, the client trusts the server's certificate, which is valid for srv.test. */
static struct tls_server_spec server_spec;
static struct http_tls_config client_config;
static struct tls_server *tls_server;
static struct tls_client *tls_client;
static struct cert trusted_ca, other_ca, server_cert, client_cert, expired_cert, untrusted_cert;

static void on_accepted(void *arg, struct tcp *connection)
{
    (void)arg;
    if (drops_connections) {
        tcp_free(connection);
        server.closed++;
        return;
    }
    server.tcp = connection;
    tcp_set_events(connection, &events, &server);
}

static void start_listener(struct tcp_listener_options options)
{
    struct err err;
    options.accepted = on_accepted;
    listener = tcp_listen(loop, &loopback, &options, &err);
    if (!listener)
        fail_msg("%s", err.text);
}

static void listen_without_tls(void)
{
    start_listener((struct tcp_listener_options){ 0 });
}

/* Starts to connect to the listener. By default there is no deadline. */
static void connect_client(struct tcp_options options)
{
    options.events = events;
    options.arg = &client;
    options.tls = tls_client;
    if (options.deadline.ms == 0)
        options.deadline = MONO_NEVER;

    client.tcp = tcp_connect(loop, tcp_listener_address(listener), &options);
    assert_int_equal(client.opened, 0);
}
#define CONNECT_CLIENT(...) connect_client((struct tcp_options){ __VA_ARGS__ })

static void close_side(struct side *side)
{
    tcp_free(side->tcp);
    buf_deinit(&side->received);
    *side = (struct side){ 0 };
}

static void close_all_sockets(void)
{
    close_side(&client);
    close_side(&server);
    tcp_listener_free(listener);
    tls_server_release(tls_server);
    tls_client_release(tls_client);
    listener = NULL;
    tls_server = NULL;
    tls_client = NULL;
}

static int set_up(void **state)
{
    (void)state;
    loop = loop_new("tcp");
    drops_connections = false;
    server_spec =
        (struct tls_server_spec){ .cert = cert_pem(&server_cert), .key = key_pem(&server_cert) };
    client_config = (struct http_tls_config){ .ca = cert_pem(&trusted_ca) };
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    close_all_sockets();
    loop_free(loop);
    return 0;
}

/* ---- TCP ---- */

static void tcp_data_flows_both_ways_and_close_is_reported(void **state)
{
    (void)state;
    listen_without_tls();
    CONNECT_CLIENT(.deadline = MONO_NEVER);
    assert_true(tcp_write(client.tcp, STR("early "))); /* The connection is not open yet. */

    RUN_LOOP_UNTIL(loop, client.opened && server.tcp);
    server.echo = true;
    assert_true(tcp_write(client.tcp, STR("late")));

    RUN_LOOP_UNTIL(loop, client.received.n >= strlen("late"));
    RUN_LOOP_UNTIL(loop, server.received.n == strlen("early late"));
    assert_string_equal(server.received.p, "early late");
    assert_int_equal(tcp_remote(client.tcp)->port, tcp_listener_address(listener)->port);
    tcp_end(client.tcp);

    RUN_LOOP_UNTIL(loop, server.closed);
    assert_int_equal(server.close_reason.code, ERR_NONE);
    RUN_LOOP_UNTIL(loop, client.closed);
    assert_int_equal(client.close_reason.code, ERR_NONE);
    assert_false(tcp_write(client.tcp, STR("x")));
}

static void tcp_connection_refused_error_matches_go(void **state)
{
    (void)state;
    listen_without_tls();

    /* Find a port on which nothing listens. */
    uint16_t port;
    close(listen_any(&port));
    struct addr to = loopback;
    to.port = port;
    struct tcp_options options = { .events = events, .arg = &client, .deadline = MONO_NEVER };
    client.tcp = tcp_connect(loop, &to, &options);
    RUN_LOOP_UNTIL(loop, client.closed);
    char want[128];
    snprintf(want, sizeof want, "dial tcp 127.0.0.1:%u: connect: connection refused",
             (unsigned)port);
    assert_string_equal(client.close_reason.text, want);
}

static void deadline_closes_idle_tcp_connection(void **state)
{
    (void)state;
    listen_without_tls();
    CONNECT_CLIENT(.deadline = mono_add(clock_mono(), 30));
    RUN_LOOP_UNTIL(loop, client.closed);
    assert_int_equal(client.close_reason.code, ERR_TIMEOUT);
    assert_non_null(strstr(client.close_reason.text, "i/o timeout"));
}

static void large_tcp_write_is_queued_and_arrives_whole(void **state)
{
    (void)state;
    listen_without_tls();
    CONNECT_CLIENT(.deadline = MONO_NEVER);
    RUN_LOOP_UNTIL(loop, client.opened && server.tcp);
    struct buf big = { 0 };
    buf_fill(&big, 'y', 8 * 1024 * 1024);
    assert_true(tcp_write(client.tcp, buf_view(&big)));
    assert_true(tcp_write_queued(client.tcp) > 0);
    tcp_end(client.tcp);

    RUN_LOOP_UNTIL(loop, server.closed);
    assert_int_equal(server.received.n, big.n);
    buf_deinit(&big);
}

static void tcp_write_above_queue_limit_is_rejected(void **state)
{
    (void)state;
    listen_without_tls();
    CONNECT_CLIENT(.write_bytes_max = 10);

    assert_true(tcp_write(client.tcp, STR("12345678")));
    assert_false(tcp_write(client.tcp, STR("901")));
    assert_true(tcp_write(client.tcp, STR("90")));
}

static void accepted_tcp_connection_may_be_dropped_at_once(void **state)
{
    (void)state;
    listen_without_tls();
    drops_connections = true;
    CONNECT_CLIENT(.deadline = MONO_NEVER);
    RUN_LOOP_UNTIL(loop, client.closed && server.closed);
}

static void tcp_listener_pauses_at_connection_limit_and_resumes(void **state)
{
    (void)state;
    start_listener((struct tcp_listener_options){ .connections_max = 1 });
    CONNECT_CLIENT(.deadline = MONO_NEVER);
    RUN_LOOP_UNTIL(loop, client.opened && server.tcp);

    /* The kernel completes the second connection, but the listener does not accept it yet. */
    struct side second = { 0 };
    struct tcp *first = server.tcp;
    struct tcp_options options = { .events = events, .arg = &second, .deadline = MONO_NEVER };
    second.tcp = tcp_connect(loop, tcp_listener_address(listener), &options);
    RUN_LOOP_UNTIL(loop, second.opened);
    loop_run_once(loop, 10);
    assert_ptr_equal(server.tcp, first);

    /* Closing the first connection lets the listener accept the second. */
    tcp_free(first);
    server.tcp = NULL;
    RUN_LOOP_UNTIL(loop, server.tcp != NULL);
    tcp_free(second.tcp);
}

/* ---- TLS ---- */

static int make_certificates(void **state)
{
    (void)state;
    enum { VALID_DAYS = 10 };
    cert_make(&trusted_ca, "ca", /*signer=*/NULL, /*dns=*/NULL, /*ip=*/NULL, VALID_DAYS);
    cert_make(&other_ca, "other", /*signer=*/NULL, /*dns=*/NULL, /*ip=*/NULL, VALID_DAYS);
    cert_make(&server_cert, "srv", &trusted_ca, "srv.test", LOOPBACK_IP, VALID_DAYS);
    cert_make(&client_cert, "cli", &trusted_ca, "cli.test", /*ip=*/NULL, VALID_DAYS);
    cert_make(&expired_cert, "old", &trusted_ca, "srv.test", /*ip=*/NULL, /*days=*/-1);
    cert_make(&untrusted_cert, "untrusted", &other_ca, "x.test", /*ip=*/NULL, VALID_DAYS);
    return 0;
}

static int free_certificates(void **state)
{
    (void)state;
    cert_free(&trusted_ca);
    cert_free(&other_ca);
    cert_free(&server_cert);
    cert_free(&client_cert);
    cert_free(&expired_cert);
    cert_free(&untrusted_cert);
    return 0;
}

static struct tls_server *retain_tls(void *tls)
{
    return tls_server_retain(tls);
}

static void listen_with_tls(void)
{
    struct err err;
    tls_server = tls_server_load(&server_spec, fs_posix(), &err);
    if (!tls_server)
        fail_msg("%s", err.text);
    tls_client = tls_client_load(&client_config, fs_posix(), &err);
    if (!tls_client)
        fail_msg("%s", err.text);

    start_listener((struct tcp_listener_options){ .tls = retain_tls, .arg = tls_server });
}

/* The receiver gets one data callback per TLS record, and `reads` counts these callbacks. */
static void each_write_becomes_one_tls_record(void **state)
{
    (void)state;
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("srv.test"));
    assert_true(tcp_write(client.tcp, STR("first")));
    assert_true(tcp_write(client.tcp, STR("second")));

    RUN_LOOP_UNTIL(loop, client.opened);
    assert_true(tcp_write(client.tcp, STR("third")));
    RUN_LOOP_UNTIL(loop, server.received.n == strlen("firstsecondthird"));
    assert_int_equal(server.reads, 3);

    /* A write above the record size is split, here into three full records and one of 5 bytes. */
    struct buf big = { 0 };
    buf_fill(&big, 'z', 3 * TLS_RECORD_BYTES_MAX + 5);
    assert_true(tcp_write(server.tcp, buf_view(&big)));
    tcp_end(server.tcp);

    RUN_LOOP_UNTIL(loop, client.closed);
    assert_int_equal(client.received.n, big.n);
    assert_int_equal(client.reads, 4);
    assert_int_equal(client.close_reason.code, ERR_NONE);
    buf_deinit(&big);
}

static void expect_client_to_abort_handshake(const char *error)
{
    RUN_LOOP_UNTIL(loop, client.closed);
    assert_string_equal(client.close_reason.text, error);
    RUN_LOOP_UNTIL(loop, server.closed);
    assert_int_equal(client.opened, 0);
}

static void certificate_for_another_name_is_rejected(void **state)
{
    (void)state;
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("else.test"));

    expect_client_to_abort_handshake("tls: failed to verify certificate: x509: certificate is "
                                     "valid for srv.test, not else.test");
}

static void certificate_of_another_ca_is_rejected(void **state)
{
    (void)state;
    client_config.ca = cert_pem(&other_ca);
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("srv.test"));

    expect_client_to_abort_handshake(
        "tls: failed to verify certificate: x509: certificate signed by unknown authority");
}

static void expired_certificate_is_rejected(void **state)
{
    (void)state;
    server_spec.cert = cert_pem(&expired_cert);
    server_spec.key = key_pem(&expired_cert);
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("srv.test"));

    RUN_LOOP_UNTIL(loop, client.closed);
    assert_non_null(
        strstr(client.close_reason.text, "x509: certificate has expired or is not yet valid"));
}

static void expired_certificate_is_accepted_with_insecure_skip_verify(void **state)
{
    (void)state;
    server_spec.cert = cert_pem(&expired_cert);
    server_spec.key = key_pem(&expired_cert);
    client_config = (struct http_tls_config){ .insecure_skip_verify = true };
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("srv.test"));

    RUN_LOOP_UNTIL(loop, client.opened);
}

/* Returns whether a server with this client_auth_type accepts a client with this certificate. */
static bool server_accepts(enum tls_client_auth auth, const struct cert *cert)
{
    const bool verifies = auth >= TLS_CLIENT_AUTH_VERIFY_IF_GIVEN;
    server_spec.client_auth = auth;
    server_spec.client_ca = verifies ? cert_pem(&trusted_ca) : STR_EMPTY;
    client_config.cert = cert ? cert_pem(cert) : STR_EMPTY;
    client_config.key = cert ? key_pem(cert) : STR_EMPTY;
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("srv.test"));

    RUN_LOOP_UNTIL(loop, server.opened || server.closed);
    const bool is_accepted = server.opened == 1;
    close_all_sockets();
    return is_accepted;
}

static void tls_client_certificates_are_requested_and_verified(void **state)
{
    (void)state;
    const struct cert *no_cert = NULL;
    assert_true(server_accepts(TLS_CLIENT_AUTH_NONE, no_cert));

    assert_true(server_accepts(TLS_CLIENT_AUTH_REQUEST, no_cert));
    assert_true(server_accepts(TLS_CLIENT_AUTH_REQUEST, &untrusted_cert));

    assert_false(server_accepts(TLS_CLIENT_AUTH_REQUIRE_ANY, no_cert));
    assert_true(server_accepts(TLS_CLIENT_AUTH_REQUIRE_ANY, &untrusted_cert));

    /* The client sends the untrusted certificate although the server does not list its issuer. */
    assert_true(server_accepts(TLS_CLIENT_AUTH_VERIFY_IF_GIVEN, no_cert));
    assert_false(server_accepts(TLS_CLIENT_AUTH_VERIFY_IF_GIVEN, &untrusted_cert));
    assert_true(server_accepts(TLS_CLIENT_AUTH_VERIFY_IF_GIVEN, &client_cert));

    assert_false(server_accepts(TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY, no_cert));
    assert_false(server_accepts(TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY, &untrusted_cert));
    assert_true(server_accepts(TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY, &client_cert));
}

/* client_cert is signed by the trusted CA, but its only alternative name is cli.test. */
static void client_certificate_without_an_allowed_san_is_rejected(void **state)
{
    (void)state;
    static const struct str other_name = STR_INIT("friend.test");
    server_spec.allowed_sans = &other_name;
    server_spec.allowed_sans_count = 1;

    assert_false(server_accepts(TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY, &client_cert));
}

static void disjoint_tls_versions_fail_handshake(void **state)
{
    (void)state;
    server_spec.min_version = HTTP_TLS_13;
    client_config.max_version = HTTP_TLS_12;
    listen_with_tls();

    CONNECT_CLIENT(.server_name = STR("srv.test"));
    RUN_LOOP_UNTIL(loop, client.closed);
    assert_non_null(strstr(client.close_reason.text, "remote error: tls: "));
}

/* Loads the same CA file three times: with a certificate, with junk, and after its removal. */
static void tls_file_with_invalid_content_is_rejected(void **state)
{
    (void)state;
    struct err err;
    char path[] = "/tmp/tcp_test.XXXXXX";
    int fd = mkstemp(path);
    assert_int_equal(write(fd, trusted_ca.crt_pem.data, trusted_ca.crt_pem.size),
                     trusted_ca.crt_pem.size);

    const struct http_tls_config config = { .ca_file = str_c(path) };
    struct tls_client *loaded = tls_client_load(&config, fs_posix(), &err);
    assert_non_null(loaded);
    tls_client_release(loaded);

    assert_int_equal(ftruncate(fd, 0), 0);
    assert_int_equal(pwrite(fd, "junk", 4, 0), 4);
    assert_null(tls_client_load(&config, fs_posix(), &err));
    assert_string_equal(err.text, "unable to use specified CA cert");
    close(fd);
    unlink(path);
    assert_null(tls_client_load(&config, fs_posix(), &err));
    assert_int_equal(err.code, ERR_NOT_FOUND);
}

static void key_of_another_certificate_is_rejected(void **state)
{
    (void)state;
    struct err err;
    server_spec.key = key_pem(&client_cert);

    assert_null(tls_server_load(&server_spec, fs_posix(), &err));
    assert_string_equal(err.text, "tls: private key does not match public key");
}

static void unknown_cipher_suite_is_rejected(void **state)
{
    (void)state;
    static const struct str suite = STR_INIT("TLS_NOPE");
    struct err err;
    server_spec.cipher_suites = &suite;
    server_spec.cipher_suites_count = 1;

    assert_null(tls_server_load(&server_spec, fs_posix(), &err));
    assert_string_equal(err.text, "unknown cipher: TLS_NOPE");
}

static void tls_handshake_succeeds_with_chosen_ciphers_and_curves(void **state)
{
    (void)state;
    static const struct str suites[] = { STR_INIT("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256") };
    static const struct str curves[] = { STR_INIT("CurveP256") };
    for (int version = HTTP_TLS_12; version <= HTTP_TLS_13; version++) {
        server_spec.max_version = version;
        server_spec.cipher_suites = suites;
        server_spec.cipher_suites_count = 1;
        server_spec.curves = curves;
        server_spec.curves_count = 1;
        listen_with_tls();

        CONNECT_CLIENT(.server_name = STR("srv.test"));
        RUN_LOOP_UNTIL(loop, client.opened || client.closed);
        assert_string_equal(client.close_reason.text, "");
        close_all_sockets();
    }
}

/* ---- Clients with settings that tocsin's own does not use ---- */

/* Returns a non-blocking TLS 1.2 client of the fixture's listener, before its handshake. */
static SSL *openssl_client(void)
{
    const int fd = dial(tcp_listener_address(listener)->port);
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *ssl = SSL_new(context);
    BIO *socket = BIO_new_socket(fd, BIO_CLOSE);
    fcntl(fd, F_SETFL, O_NONBLOCK);
    SSL_set_bio(ssl, socket, socket);
    SSL_set_max_proto_version(ssl, TLS1_2_VERSION);
    SSL_CTX_free(context);
    return ssl;
}

static size_t read_available(SSL *ssl, struct buf *into)
{
    char bytes[4096];
    for (size_t n; SSL_read_ex(ssl, bytes, sizeof bytes, &n);)
        buf_append(into, bytes, n);
    return into->n;
}

/* Connects a client that limits TLS records to 512 bytes (RFC 6066, section 4). The server writes
 * copies of `data` until the socket is full, and the client must receive every copy intact. */
static void send_in_small_records(int version)
{
    struct buf data = { 0 };
    for (uint32_t i = 0; i < 200000; i++)
        buf_be32(&data, i);
    listen_with_tls();

    SSL *ssl = openssl_client();
    SSL_set_max_proto_version(ssl, version);
    SSL_set_tlsext_max_fragment_length(ssl, TLSEXT_max_fragment_length_512);
    RUN_LOOP_UNTIL(loop, SSL_connect(ssl) == 1 && server.tcp);
    size_t sent_bytes = 0;
    for (; tcp_write_queued(server.tcp) == 0; sent_bytes += data.n)
        assert_true(tcp_write(server.tcp, buf_view(&data)));
    for (size_t received = 0; received < sent_bytes; received = client.received.n)
        RUN_LOOP_UNTIL(loop, read_available(ssl, &client.received) > received);
    for (size_t at = 0; at < sent_bytes; at += data.n)
        assert_true(str_eq(str_sub(buf_view(&client.received), at, data.n), buf_view(&data)));

    SSL_free(ssl);
    buf_deinit(&data);
    close_all_sockets();
}

static void tls_client_that_limits_the_record_size_gets_all_data(void **state)
{
    (void)state;
    send_in_small_records(TLS1_3_VERSION);
    send_in_small_records(TLS1_2_VERSION);
}

/* A Go server does not renegotiate either. */
static void tls_renegotiation_closes_the_connection(void **state)
{
    (void)state;
    listen_with_tls();

    SSL *ssl = openssl_client();
    RUN_LOOP_UNTIL(loop, SSL_connect(ssl) == 1 && server.tcp);
    assert_int_equal(SSL_renegotiate(ssl), 1);
    assert_int_equal(SSL_do_handshake(ssl), -1);
    RUN_LOOP_UNTIL(loop, server.closed);

    SSL_free(ssl);
}

/* tls_accept.c enables the compatibility mode of GnuTLS at the client's Certificate message. If
 * that undid the extended master secret or encrypt-then-MAC, the two sides would disagree. */
static void tls_extensions_survive_the_compatibility_mode(void **state)
{
    (void)state;
    server_spec.client_ca = cert_pem(&trusted_ca);
    server_spec.client_auth = TLS_CLIENT_AUTH_VERIFY_IF_GIVEN;
    listen_with_tls();

    SSL *ssl = openssl_client();
    SSL_set_cipher_list(ssl, "ECDHE+AES+SHA1");
    RUN_LOOP_UNTIL(loop, SSL_connect(ssl) == 1 && server.tcp);
    assert_int_equal(SSL_get_extms_support(ssl), 1);
    assert_true(tcp_write(server.tcp, STR("data")));
    RUN_LOOP_UNTIL(loop, read_available(ssl, &client.received) == 4);

    SSL_free(ssl);
}

/* The client sends a warning alert and then one byte. The server's first read must return after the
 * alert, and its second read gets the byte. If a read continued after an alert, a client that keeps
 * sending warnings would occupy the thread. */
static void tls_read_returns_after_a_warning_alert(void **state)
{
    (void)state;
    struct err err;
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds), 0);
    const struct tls_server_spec spec = { .cert = cert_pem(&server_cert),
                                          .key = key_pem(&server_cert),
                                          .max_version = HTTP_TLS_12 };
    struct tls_server *loaded = tls_server_load(&spec, fs_posix(), &err);
    struct tls_session *session = tls_session_server(loaded, fds[0]);

    gnutls_session_t gnutls_client;
    gnutls_certificate_credentials_t credentials;
    gnutls_certificate_allocate_credentials(&credentials);
    gnutls_init(&gnutls_client, GNUTLS_CLIENT | GNUTLS_NONBLOCK);
    gnutls_set_default_priority(gnutls_client);
    gnutls_credentials_set(gnutls_client, GNUTLS_CRD_CERTIFICATE, credentials);
    gnutls_transport_set_int(gnutls_client, fds[1]);
    while (gnutls_handshake(gnutls_client) == GNUTLS_E_AGAIN)
        assert_int_not_equal(tls_session_handshake(session, &err), TLS_FAILED);

    char byte;
    size_t received;
    gnutls_alert_send(gnutls_client, GNUTLS_AL_WARNING, GNUTLS_A_NO_RENEGOTIATION);
    gnutls_record_send(gnutls_client, "a", 1);
    assert_int_equal(tls_session_read(session, &byte, 1, &received, &err), TLS_WANT_READ);
    assert_true(readable_in(fds[0], 0));
    assert_int_equal(tls_session_read(session, &byte, 1, &received, &err), TLS_DONE);

    gnutls_deinit(gnutls_client);
    gnutls_certificate_free_credentials(credentials);
    tls_session_free(session);
    tls_server_release(loaded);
    close(fds[0]);
    close(fds[1]);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(tcp_data_flows_both_ways_and_close_is_reported),
        TEST(tcp_connection_refused_error_matches_go),
        TEST(deadline_closes_idle_tcp_connection),
        TEST(large_tcp_write_is_queued_and_arrives_whole),
        TEST(tcp_write_above_queue_limit_is_rejected),
        TEST(accepted_tcp_connection_may_be_dropped_at_once),
        TEST(tcp_listener_pauses_at_connection_limit_and_resumes),
        TEST(each_write_becomes_one_tls_record),
        TEST(certificate_for_another_name_is_rejected),
        TEST(certificate_of_another_ca_is_rejected),
        TEST(expired_certificate_is_rejected),
        TEST(expired_certificate_is_accepted_with_insecure_skip_verify),
        TEST(tls_client_certificates_are_requested_and_verified),
        TEST(client_certificate_without_an_allowed_san_is_rejected),
        TEST(disjoint_tls_versions_fail_handshake),
        TEST(tls_file_with_invalid_content_is_rejected),
        TEST(key_of_another_certificate_is_rejected),
        TEST(unknown_cipher_suite_is_rejected),
        TEST(tls_handshake_succeeds_with_chosen_ciphers_and_curves),
        TEST(tls_client_that_limits_the_record_size_gets_all_data),
        TEST(tls_renegotiation_closes_the_connection),
        TEST(tls_extensions_survive_the_compatibility_mode),
        TEST(tls_read_returns_after_a_warning_alert),
    };
    return cmocka_run_group_tests(tests, make_certificates, free_certificates);
}
