/* TLS sessions on non-blocking descriptors: OpenSSL for clients, and GnuTLS for servers.
 *
 * Each tls_session_write() produces one record, unless a client has asked for smaller ones. If the
 * socket is full, the library keeps the record, and the call must be repeated with the same bytes.
 *
 * The code assumes that neither library reads beyond the current record, so that unread records
 * keep the socket readable. OpenSSL's error queue belongs to the thread and is shared with libcurl,
 * so it is cleared before each call. A session is never reused for another connection. */
#include "base/mem.h"
#include "base/minmax.h"
#include "base/url/ip.h"
#include "io/net/tls_accept.h"
#include "io/net/tls_backend.h"
#include "io/net/tls_client.h"

#include <errno.h>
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

    /* A server has these three. */
    gnutls_session_t gnutls;
    struct tls_accept *accept;
    size_t written_bytes; /* The progress of a write that has to be repeated. */
};

/* ---- Server sessions ---- */

static enum tls_result server_failure(struct tls_session *session, int code, struct err *err)
{
    if (code == GNUTLS_E_FATAL_ALERT_RECEIVED || code == GNUTLS_E_WARNING_ALERT_RECEIVED)
        tls_alert_error((int)gnutls_alert_get(session->gnutls), err);
    else if (code == GNUTLS_E_PREMATURE_TERMINATION)
        err_set_cause(err, ERR_IO, ERR_CAUSE_CLOSED, "EOF");
    else if (code == GNUTLS_E_PULL_ERROR || code == GNUTLS_E_PUSH_ERROR)
        err_errno(err, errno ? errno : ECONNRESET, "%s",
                  code == GNUTLS_E_PULL_ERROR ? "read" : "write");
    else if (code == GNUTLS_E_UNSUPPORTED_VERSION_PACKET ||
             code == GNUTLS_E_UNEXPECTED_PACKET_LENGTH)
        err_set_cause(err, ERR_IO, ERR_CAUSE_TLS,
                      "tls: first record does not look like a TLS handshake");
    else
        err_set_cause(err, ERR_IO, ERR_CAUSE_TLS, "tls: %s", gnutls_strerror(code));
    return TLS_FAILED;
}

struct tls_session *tls_session_server(struct tls_server *server, int fd)
{
    struct tls_session *session = MEM_NEW(struct tls_session);
    int rc = gnutls_init(&session->gnutls, GNUTLS_SERVER | GNUTLS_NONBLOCK | GNUTLS_NO_SIGNAL);
    ASSERT(rc == 0);
    gnutls_transport_set_int(session->gnutls, fd);

    /* The owner of the session enforces deadlines. */
    gnutls_handshake_set_timeout(session->gnutls, GNUTLS_INDEFINITE_TIMEOUT);
    session->accept = tls_accept_new(server, session->gnutls, fd);
    ASSERT(session->accept != NULL);
    return session;
}

struct str_list tls_session_client_names(const struct tls_session *session)
{
    return tls_accept_client_names(session->accept);
}

static enum tls_result blocked_direction(struct tls_session *session)
{
    return gnutls_record_get_direction(session->gnutls) ? TLS_WANT_WRITE : TLS_WANT_READ;
}

static enum tls_result server_handshake(struct tls_session *session, struct err *err)
{
    for (;;) {
        int rc = gnutls_handshake(session->gnutls);
        if (rc == GNUTLS_E_SUCCESS)
            return TLS_DONE;
        if (rc == GNUTLS_E_AGAIN)
            return blocked_direction(session);
        if (!gnutls_error_is_fatal(rc))
            continue;
        server_failure(session, rc, err);
        gnutls_alert_send_appropriate(session->gnutls, rc);
        return TLS_FAILED;
    }
}

static enum tls_result server_read(struct tls_session *session, void *bytes, size_t size,
                                   size_t *got, struct err *err)
{
    for (;;) {
        ssize_t rc = gnutls_record_recv(session->gnutls, bytes, size);
        if (rc > 0) {
            *got = (size_t)rc;
            return TLS_DONE;
        }

        /* Many peers close without close_notify. The application protocol detects truncation. */
        if (rc == 0 || rc == GNUTLS_E_PREMATURE_TERMINATION)
            return TLS_CLOSED;
        if (rc == GNUTLS_E_AGAIN)
            return blocked_direction(session);
        if (rc == GNUTLS_E_WARNING_ALERT_RECEIVED)
            return TLS_WANT_READ; /* A stream of warnings must not occupy the thread. */
        if (gnutls_error_is_fatal((int)rc))
            return server_failure(session, (int)rc, err);
    }
}

static enum tls_result server_write(struct tls_session *session, const void *bytes, size_t size,
                                    struct err *err)
{
    /* A client can limit the size of records (RFC 6066, RFC 8449), which results in short writes.
     * With TLS 1.2, GnuTLS 3.7 agrees to the limit of RFC 6066 but does not apply it. */
    const size_t record_bytes_max = gnutls_record_get_max_size(session->gnutls);
    while (session->written_bytes < size) {
        const ssize_t rc =
            gnutls_record_send(session->gnutls, (const char *)bytes + session->written_bytes,
                               min_size(size - session->written_bytes, record_bytes_max));
        if (rc >= 0)
            session->written_bytes += (size_t)rc;
        else if (rc == GNUTLS_E_AGAIN)
            return TLS_WANT_WRITE;
        else if (rc != GNUTLS_E_INTERRUPTED)
            return server_failure(session, (int)rc, err);
    }
    session->written_bytes = 0;
    return TLS_DONE;
}

/* ---- Client sessions ---- */

/* OpenSSL's socket BIO would raise SIGPIPE, so sessions write through a BIO of this type. */
static BIO_METHOD *socket_writer;

static int writer_write(BIO *bio, const char *bytes, int size)
{
    const struct tls_session *session = BIO_get_data(bio);
    ssize_t sent = send(session->fd, bytes, (size_t)size, MSG_NOSIGNAL);
    BIO_clear_retry_flags(bio);
    if (sent < 0 && (errno == EAGAIN || errno == EINTR))
        BIO_set_retry_write(bio);
    return (int)sent;
}

static long writer_control(BIO *bio, int command, long number, void *arg)
{
    (void)bio;
    (void)number;
    (void)arg;
    return command == BIO_CTRL_FLUSH;
}

static void register_socket_writer(void)
{
    socket_writer = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "socket writer");
    ASSERT(socket_writer != NULL);
    BIO_meth_set_write(socket_writer, writer_write);
    BIO_meth_set_ctrl(socket_writer, writer_control);
}

struct tls_session *tls_session_client(struct tls_client *client, int fd, struct str server_name)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, register_socket_writer);

    struct tls_session *session = MEM_NEW(struct tls_session);
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    ASSERT(context != NULL);
    session->fd = fd;
    session->handshake =
        tls_handshake_new(client, context, &(struct tls_destination){ .host = server_name });
    session->ssl = SSL_new(context);
    SSL_CTX_free(context); /* The connection has its own reference. */

    BIO *reader = BIO_new_socket(fd, BIO_NOCLOSE), *writer = BIO_new(socket_writer);
    ASSERT(session->ssl && reader && writer);
    BIO_set_data(writer, session);
    BIO_set_init(writer, 1);
    SSL_set_bio(session->ssl, reader, writer);
    SSL_set_mode(session->ssl, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);

    /* RFC 6066, section 3, allows neither addresses nor a trailing dot in SNI. */
    struct buf name = { 0 };
    struct ip ip;
    buf_str(&name, str_trim_set(tls_client_server_name(client, server_name), STR(".")));
    if (name.n > 0 && !ip_parse(buf_view(&name), &ip))
        SSL_set_tlsext_host_name(session->ssl, name.p);
    buf_deinit(&name);
    return session;
}

/* Translates the return value rc of an OpenSSL call. operation is "read" or "write". */
static enum tls_result client_result(struct tls_session *session, int rc, const char *operation,
                                     struct err *err)
{
    int os_error = errno, code = SSL_get_error(session->ssl, rc);
    if (code == SSL_ERROR_NONE)
        return TLS_DONE;
    if (code == SSL_ERROR_WANT_READ)
        return TLS_WANT_READ;
    if (code == SSL_ERROR_WANT_WRITE)
        return TLS_WANT_WRITE;

    enum tls_result result = TLS_FAILED;
    if (tls_handshake_failure(session->handshake))
        *err = *tls_handshake_failure(session->handshake);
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
static enum tls_result client_progress(struct tls_session *session, int rc, const char *operation,
                                       struct err *err)
{
    enum tls_result result = client_result(session, rc, operation, err);
    if (result != TLS_CLOSED)
        return result;
    err_set_cause(err, ERR_IO, ERR_CAUSE_CLOSED, "EOF");
    return TLS_FAILED;
}

static enum tls_result client_handshake(struct tls_session *session, struct err *err)
{
    if (tls_handshake_failure(session->handshake)) {
        *err = *tls_handshake_failure(session->handshake);
        return TLS_FAILED;
    }
    ERR_clear_error();
    return client_progress(session, SSL_connect(session->ssl), "read", err);
}

/* ---- Both roles ---- */

void tls_session_http2(struct tls_session *session)
{
    /* OpenSSL takes the wire format, with a length byte, and GnuTLS takes the bare name. */
    unsigned char list[] = { 2, 'h', '2' };
    if (session->ssl)
        SSL_set_alpn_protos(session->ssl, list, sizeof list);
    else
        gnutls_alpn_set_protocols(session->gnutls, &(gnutls_datum_t){ list + 1, list[0] }, 1, 0);
}

void tls_session_free(struct tls_session *session)
{
    if (!session)
        return;
    SSL_free(session->ssl);
    tls_handshake_release(session->handshake);
    if (session->gnutls)
        gnutls_deinit(session->gnutls);
    tls_accept_free(session->accept);
    mem_free(session);
}

enum tls_result tls_session_handshake(struct tls_session *session, struct err *err)
{
    enum tls_result result =
        session->ssl ? client_handshake(session, err) : server_handshake(session, err);
    session->handshake_done = result == TLS_DONE;
    return result;
}

enum tls_result tls_session_read(struct tls_session *session, void *bytes, size_t size, size_t *got,
                                 struct err *err)
{
    ASSERT(session->handshake_done);
    if (!session->ssl)
        return server_read(session, bytes, size, got, err);
    ERR_clear_error();
    return client_result(session, SSL_read_ex(session->ssl, bytes, size, got), "read", err);
}

enum tls_result tls_session_write(struct tls_session *session, const void *bytes, size_t size,
                                  struct err *err)
{
    size_t written;
    ASSERT(session->handshake_done);
    if (!session->ssl)
        return server_write(session, bytes, size, err);
    ERR_clear_error();
    return client_progress(session, SSL_write_ex(session->ssl, bytes, size, &written), "write",
                           err);
}

enum tls_result tls_session_end(struct tls_session *session)
{
    if (!session->handshake_done)
        return TLS_DONE;
    if (!session->ssl)
        return gnutls_bye(session->gnutls, GNUTLS_SHUT_WR) == GNUTLS_E_AGAIN ? TLS_WANT_WRITE
                                                                             : TLS_DONE;

    ERR_clear_error();
    int rc = SSL_shutdown(session->ssl);
    bool blocked = rc < 0 && SSL_get_error(session->ssl, rc) == SSL_ERROR_WANT_WRITE;
    ERR_clear_error();
    return blocked ? TLS_WANT_WRITE : TLS_DONE;
}

bool tls_session_pending(const struct tls_session *session)
{
    return session->ssl ? SSL_pending(session->ssl) > 0
                        : gnutls_record_check_pending(session->gnutls) > 0;
}
