/* TLS sessions on non-blocking descriptors: OpenSSL for clients, and GnuTLS for servers.
 *
 * A GnuTLS session finds its context through gnutls_db_get_ptr(). No session database is used, and
 * libmicrohttpd occupies the ordinary session pointer in the sessions that it creates.
 *
 * Each tls_session_write() produces one record. If the socket is full, the library keeps the
 * record, and the call must be repeated with the same bytes. */
#include "base/mem.h"
#include "base/url/ip.h"
#include "io/net/tls_backend.h"
#include "io/net/tls_client.h"

#include <errno.h>
#include <gnutls/x509.h>
#include <openssl/err.h>
#include <pthread.h>
#include <string.h>
#include <sys/socket.h>

struct tls_session {
    int fd;
    bool handshake_done;

    /* A client has these two. */
    SSL *ssl;
    struct tls_handshake *handshake;

    /* A server has these two, and holds a reference to the context. */
    gnutls_session_t gnutls;
    struct tls_server *server;
};

/* ---- Certificates ---- */

/* Calls visit for each subject alternative name (DNS, IP, email or URI). Returns true as soon as
 * visit does. */
static bool visit_sans(gnutls_x509_crt_t crt, bool (*visit)(void *arg, int type, struct str name),
                       void *arg)
{
    for (unsigned i = 0;; i++) {
        char text[1024];
        size_t n = sizeof text;
        int type = gnutls_x509_crt_get_subject_alt_name2(crt, i, text, &n, NULL, NULL);
        if (type == GNUTLS_E_SHORT_MEMORY_BUFFER)
            continue;
        if (type < 0)
            return false;
        struct buf b = { 0 };
        struct str name = str_of(text, n);
        struct ip ip = { .n = (uint8_t)(n == 4 ? 4 : 16) };
        if (type == GNUTLS_SAN_IPADDRESS) {
            if (n != 4 && n != 16)
                continue;
            memcpy(ip.b, text, n);
            ip = ip_unmap(&ip);
            ip_write(&b, &ip);
            name = buf_view(&b);
        }
        bool stop = visit(arg, type, name);
        buf_deinit(&b);
        if (stop)
            return true;
    }
}

static bool peer_certificate(gnutls_session_t session, gnutls_x509_crt_t *crt)
{
    unsigned count = 0;
    const gnutls_datum_t *chain = gnutls_certificate_get_peers(session, &count);
    if (!chain || count == 0 || gnutls_x509_crt_init(crt) != 0)
        return false;
    if (gnutls_x509_crt_import(*crt, &chain[0], GNUTLS_X509_FMT_DER) == 0)
        return true;
    gnutls_x509_crt_deinit(*crt);
    return false;
}

static bool san_allowed(void *arg, int type, struct str name)
{
    const struct tls_server *s = arg;
    (void)type;
    return str_among(s->allowed_sans, s->allowed_sans_count, name);
}

static bool is_trusted_client(const struct tls_server *s, gnutls_session_t session)
{
    struct str certificates[TLS_PEER_CERTIFICATES_MAX];
    unsigned count = 0;
    size_t n = 0;
    const gnutls_datum_t *chain = gnutls_certificate_get_peers(session, &count);
    for (; chain && n < count && n < ARRAY_LEN(certificates); n++)
        certificates[n] = str_of((const char *)chain[n].data, chain[n].size);

    return tls_verify_der(s->client_authorities, &(struct tls_peer){ .role = TLS_PEER_CLIENT },
                          certificates, n, &(struct err){ 0 });
}

/* Verifies the client certificate. Returns 0 to accept the client. */
static int verify_client(gnutls_session_t session)
{
    struct tls_server *s = gnutls_db_get_ptr(session);
    gnutls_x509_crt_t crt;
    ASSERT(s != NULL);

    /* A missing certificate is an error only if one is required or SANs are restricted. */
    if (!peer_certificate(session, &crt))
        return s->allowed_sans_count || s->client_auth == TLS_CLIENT_AUTH_REQUIRE_ANY ||
               s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    int rejected = 0;
    if (s->client_auth == TLS_CLIENT_AUTH_VERIFY_IF_GIVEN ||
        s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY)
        rejected = !is_trusted_client(s, session);

    if (!rejected && s->allowed_sans_count)
        rejected = !visit_sans(crt, san_allowed, s);
    gnutls_x509_crt_deinit(crt);
    return rejected;
}

struct name_list {
    struct arena *arena;
    struct str *v;
    size_t n, capacity;
};

static bool collect_name(void *arg, int type, struct str name)
{
    struct name_list *names = arg;
    if (type != GNUTLS_SAN_DNSNAME && type != GNUTLS_SAN_RFC822NAME && type != GNUTLS_SAN_URI &&
        type != GNUTLS_SAN_IPADDRESS)
        return false;
    ARENA_RESERVE(names->arena, names->v, names->capacity, names->n + 1);
    names->v[names->n++] = arena_str(names->arena, name);
    return false;
}

struct str_list tls_server_client_names(struct gnutls_session_int *session, struct arena *arena)
{
    const struct tls_server *s = gnutls_db_get_ptr(session);
    const bool verified = s->client_auth == TLS_CLIENT_AUTH_VERIFY_IF_GIVEN ||
                          s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    struct name_list names = { .arena = arena };
    gnutls_x509_crt_t crt;
    if (verified && peer_certificate(session, &crt)) {
        (void)visit_sans(crt, collect_name, &names);
        gnutls_x509_crt_deinit(crt);
    }
    return (struct str_list){ names.v, names.n };
}

struct str_list tls_session_client_names(const struct tls_session *s, struct arena *arena)
{
    return tls_server_client_names(s->gnutls, arena);
}

static int before_certificate(gnutls_session_t session, unsigned type, unsigned when,
                              unsigned incoming, const gnutls_datum_t *message)
{
    (void)type, (void)when, (void)message;
    if (incoming)
        gnutls_session_enable_compatibility_mode(session);
    return 0;
}

/* GnuTLS ignores the peer's key usage only in compatibility mode, which also disables the extended
 * master secret and encrypt-then-MAC. The mode is therefore enabled after those have been
 * negotiated. */
static void ignore_peer_key_usage(gnutls_session_t session)
{
    gnutls_handshake_set_hook_function(session, GNUTLS_HANDSHAKE_CERTIFICATE_PKT, GNUTLS_HOOK_PRE,
                                       before_certificate);
}

bool tls_server_apply(struct tls_server *s, struct gnutls_session_int *session)
{
    bool requests_cert = s->client_auth != TLS_CLIENT_AUTH_NONE;
    bool
        requires
    = s->client_auth == TLS_CLIENT_AUTH_REQUIRE_ANY ||
      s->client_auth == TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY;
    gnutls_db_set_ptr(session, s);
    gnutls_certificate_server_set_request(session, !requests_cert ? GNUTLS_CERT_IGNORE
                                                   : requires     ? GNUTLS_CERT_REQUIRE
                                                                  : GNUTLS_CERT_REQUEST);
    ignore_peer_key_usage(session);
    gnutls_session_set_verify_function(session, requests_cert ? verify_client : NULL);
    return gnutls_priority_set(session, s->priority) == 0 &&
           gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, s->cred) == 0;
}

/* ---- Server sessions ---- */

static enum tls_result server_failure(struct tls_session *s, int code, struct err *err)
{
    if (code == GNUTLS_E_FATAL_ALERT_RECEIVED || code == GNUTLS_E_WARNING_ALERT_RECEIVED)
        tls_alert_error((int)gnutls_alert_get(s->gnutls), err);
    else if (code == GNUTLS_E_PREMATURE_TERMINATION)
        err_set(err, ERR_IO, "EOF");
    else if (code == GNUTLS_E_PULL_ERROR || code == GNUTLS_E_PUSH_ERROR)
        err_errno(err, errno ? errno : ECONNRESET, "%s",
                  code == GNUTLS_E_PULL_ERROR ? "read" : "write");
    else if (code == GNUTLS_E_UNSUPPORTED_VERSION_PACKET ||
             code == GNUTLS_E_UNEXPECTED_PACKET_LENGTH)
        err_set(err, ERR_IO, "tls: first record does not look like a TLS handshake");
    else
        err_set(err, ERR_IO, "tls: %s", gnutls_strerror(code));
    return TLS_FAILED;
}

struct tls_session *tls_session_server(struct tls_server *server, int fd)
{
    struct tls_session *s = MEM_NEW(struct tls_session);
    int rc = gnutls_init(&s->gnutls, GNUTLS_SERVER | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL);
    ASSERT(rc == 0);
    gnutls_transport_set_int(s->gnutls, fd);

    /* The owner of the session enforces deadlines. */
    gnutls_handshake_set_timeout(s->gnutls, GNUTLS_INDEFINITE_TIMEOUT);
    s->server = tls_server_retain(server);
    bool ok = tls_server_apply(server, s->gnutls);
    ASSERT(ok);
    return s;
}

static enum tls_result blocked_direction(struct tls_session *s)
{
    return gnutls_record_get_direction(s->gnutls) ? TLS_WANT_WRITE : TLS_WANT_READ;
}

static enum tls_result server_handshake(struct tls_session *s, struct err *err)
{
    for (;;) {
        int rc = gnutls_handshake(s->gnutls);
        if (rc == GNUTLS_E_SUCCESS)
            return TLS_DONE;
        if (rc == GNUTLS_E_AGAIN)
            return blocked_direction(s);
        if (!gnutls_error_is_fatal(rc))
            continue;
        server_failure(s, rc, err);
        gnutls_alert_send_appropriate(s->gnutls, rc);
        return TLS_FAILED;
    }
}

static enum tls_result server_read(struct tls_session *s, void *p, size_t n, size_t *got,
                                   struct err *err)
{
    for (;;) {
        ssize_t rc = gnutls_record_recv(s->gnutls, p, n);
        if (rc > 0) {
            *got = (size_t)rc;
            return TLS_DONE;
        }

        /* Many peers close without close_notify. The application protocol detects truncation. */
        if (rc == 0 || rc == GNUTLS_E_PREMATURE_TERMINATION)
            return TLS_CLOSED;
        if (rc == GNUTLS_E_AGAIN)
            return blocked_direction(s);
        if (gnutls_error_is_fatal((int)rc))
            return server_failure(s, (int)rc, err);
    }
}

static enum tls_result server_write(struct tls_session *s, const void *p, size_t n, struct err *err)
{
    ssize_t rc;
    do
        rc = gnutls_record_send(s->gnutls, p, n);
    while (rc == GNUTLS_E_INTERRUPTED);

    if (rc >= 0) {
        ASSERT((size_t)rc == n); /* A record is always written completely. */
        return TLS_DONE;
    }
    return rc == GNUTLS_E_AGAIN ? TLS_WANT_WRITE : server_failure(s, (int)rc, err);
}

/* ---- Client sessions ---- */

/* OpenSSL's socket BIO would raise SIGPIPE, so sessions write through a BIO of this type. */
static BIO_METHOD *socket_writer;

static int writer_write(BIO *bio, const char *p, int n)
{
    const struct tls_session *s = BIO_get_data(bio);
    ssize_t sent = send(s->fd, p, (size_t)n, MSG_NOSIGNAL);
    BIO_clear_retry_flags(bio);
    if (sent < 0 && (errno == EAGAIN || errno == EINTR))
        BIO_set_retry_write(bio);
    return (int)sent;
}

static long writer_control(BIO *bio, int command, long number, void *arg)
{
    (void)bio, (void)number, (void)arg;
    return command == BIO_CTRL_FLUSH;
}

static void register_socket_writer(void)
{
    socket_writer = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "socket writer");
    ASSERT(socket_writer != NULL);
    BIO_meth_set_write(socket_writer, writer_write);
    BIO_meth_set_ctrl(socket_writer, writer_control);
}

struct tls_session *tls_session_client(struct tls_client *c, int fd, struct str server_name)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, register_socket_writer);

    struct tls_session *s = MEM_NEW(struct tls_session);
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    ASSERT(context != NULL);
    s->fd = fd;
    s->handshake = tls_handshake_new(c, context, &(struct tls_destination){ .host = server_name });
    s->ssl = SSL_new(context);
    SSL_CTX_free(context); /* The connection has its own reference. */

    BIO *reader = BIO_new_socket(fd, BIO_NOCLOSE), *writer = BIO_new(socket_writer);
    ASSERT(s->ssl && reader && writer);
    BIO_set_data(writer, s);
    BIO_set_init(writer, 1);
    SSL_set_bio(s->ssl, reader, writer);
    SSL_set_mode(s->ssl, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);

    /* RFC 6066, section 3, allows neither addresses nor a trailing dot in SNI. */
    struct buf name = { 0 };
    struct ip ip;
    buf_str(&name, str_trim_set(tls_client_server_name(c, server_name), STR(".")));
    if (name.n > 0 && !ip_parse(buf_view(&name), &ip))
        SSL_set_tlsext_host_name(s->ssl, name.p);
    buf_deinit(&name);
    return s;
}

/* Translates the return value rc of an OpenSSL call. operation is "read" or "write". */
static enum tls_result client_result(struct tls_session *s, int rc, const char *operation,
                                     struct err *err)
{
    int os_error = errno, code = SSL_get_error(s->ssl, rc);
    if (code == SSL_ERROR_NONE)
        return TLS_DONE;
    if (code == SSL_ERROR_WANT_READ)
        return TLS_WANT_READ;
    if (code == SSL_ERROR_WANT_WRITE)
        return TLS_WANT_WRITE;

    enum tls_result result = TLS_FAILED;
    if (tls_handshake_failure(s->handshake))
        *err = *tls_handshake_failure(s->handshake);
    else if (code == SSL_ERROR_ZERO_RETURN)
        result = TLS_CLOSED;
    else if (code == SSL_ERROR_SYSCALL)
        err_errno(err, os_error ? os_error : ECONNRESET, "%s", operation);
    else
        tls_openssl_error(err);

    ERR_clear_error();
    return result;
}

/* Like client_result(), for a call that cannot end with the close of the connection. */
static enum tls_result client_progress(struct tls_session *s, int rc, const char *operation,
                                       struct err *err)
{
    enum tls_result result = client_result(s, rc, operation, err);
    if (result != TLS_CLOSED)
        return result;
    err_set(err, ERR_IO, "EOF");
    return TLS_FAILED;
}

static enum tls_result client_handshake(struct tls_session *s, struct err *err)
{
    if (tls_handshake_failure(s->handshake)) {
        *err = *tls_handshake_failure(s->handshake);
        return TLS_FAILED;
    }
    ERR_clear_error();
    return client_progress(s, SSL_connect(s->ssl), "read", err);
}

/* ---- Both roles ---- */

void tls_session_http2(struct tls_session *s)
{
    unsigned char list[] = { 2, 'h', '2' };
    if (s->ssl)
        SSL_set_alpn_protos(s->ssl, list, sizeof list);
    else
        gnutls_alpn_set_protocols(s->gnutls, &(gnutls_datum_t){ list + 1, list[0] }, 1, 0);
}

void tls_session_free(struct tls_session *s)
{
    if (!s)
        return;
    SSL_free(s->ssl);
    tls_handshake_release(s->handshake);
    if (s->gnutls)
        gnutls_deinit(s->gnutls);
    tls_server_release(s->server);
    mem_free(s);
}

enum tls_result tls_session_handshake(struct tls_session *s, struct err *err)
{
    enum tls_result result = s->ssl ? client_handshake(s, err) : server_handshake(s, err);
    s->handshake_done = result == TLS_DONE;
    return result;
}

enum tls_result tls_session_read(struct tls_session *s, void *p, size_t n, size_t *got,
                                 struct err *err)
{
    ASSERT(s->handshake_done);
    if (!s->ssl)
        return server_read(s, p, n, got, err);
    ERR_clear_error();
    return client_result(s, SSL_read_ex(s->ssl, p, n, got), "read", err);
}

enum tls_result tls_session_write(struct tls_session *s, const void *p, size_t n, struct err *err)
{
    size_t written;
    ASSERT(s->handshake_done);
    if (!s->ssl)
        return server_write(s, p, n, err);
    ERR_clear_error();
    return client_progress(s, SSL_write_ex(s->ssl, p, n, &written), "write", err);
}

enum tls_result tls_session_end(struct tls_session *s)
{
    if (!s->handshake_done)
        return TLS_DONE;
    if (!s->ssl)
        return gnutls_bye(s->gnutls, GNUTLS_SHUT_WR) == GNUTLS_E_AGAIN ? TLS_WANT_WRITE : TLS_DONE;

    ERR_clear_error();
    int rc = SSL_shutdown(s->ssl);
    bool blocked = rc < 0 && SSL_get_error(s->ssl, rc) == SSL_ERROR_WANT_WRITE;
    ERR_clear_error();
    return blocked ? TLS_WANT_WRITE : TLS_DONE;
}

bool tls_session_pending(const struct tls_session *s)
{
    return s->ssl ? SSL_pending(s->ssl) > 0 : gnutls_record_check_pending(s->gnutls) > 0;
}
