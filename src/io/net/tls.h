/* TLS contexts and sessions. Clients use OpenSSL, as libcurl does, and servers use GnuTLS, as
 * libmicrohttpd does. Both read their files with tls_pem.h and verify peers with tls_verify.h.
 *
 * A context is immutable and reference-counted. It is built from PEM texts or files. To reload
 * certificates, the owner loads a new context; if that fails, it can keep the old one.
 *
 * Names, versions and error texts follow Go's crypto/tls. A server certificate must have a DNS or
 * IP SAN that matches the server name. The system CAs are used if none are configured.
 *
 * Contexts may be shared between threads. A session belongs to one thread. */
#ifndef TOCSIN_IO_NET_TLS_H
#define TOCSIN_IO_NET_TLS_H

#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/str.h"
#include "io/http/client_config.h"
#include "io/os/file_set.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct tls_client;
struct tls_server;

enum tls_client_auth { /* Go's ClientAuthType */
                       TLS_CLIENT_AUTH_NONE,
                       TLS_CLIENT_AUTH_REQUEST,
                       TLS_CLIENT_AUTH_REQUIRE_ANY,
                       TLS_CLIENT_AUTH_VERIFY_IF_GIVEN,
                       TLS_CLIENT_AUTH_REQUIRE_AND_VERIFY,
};

/* Server settings, borrowed for the duration of the load. Set either the text or the file of each
 * item. */
struct tls_server_spec {
    struct str cert, key, client_ca; /* PEM */
    struct str cert_file, key_file, client_ca_file;
    enum tls_client_auth client_auth;

    /* A client certificate must have one of these SANs, unless the list is empty. */
    const struct str *allowed_sans;
    size_t allowed_sans_count;
    int min_version, max_version; /* enum http_tls_version; default: TLS 1.2 and up */

    /* Go's cipher suite names, or empty for the GnuTLS defaults. TLS 1.3 suites are not
     * configurable. */
    const struct str *cipher_suites;
    size_t cipher_suites_count;
    const struct str *curves; /* CurveP256 CurveP384 CurveP521 X25519 */
    size_t curves_count;
};

/* Builds a context with one reference, reading files through fs. Returns NULL on failure, with
 * ERR_INVALID or a file error such as ERR_NOT_FOUND. */
struct tls_server *tls_server_load(const struct tls_server_spec *spec, struct fs *fs,
                                   struct err *err);
struct tls_server *tls_server_retain(struct tls_server *server);
void tls_server_release(struct tls_server *server);

/* Returns true if a source file has changed or disappeared. Costs one stat per file, and normally
 * one read per second. */
bool tls_server_changed(struct tls_server *server);

/* Returns true if both contexts have the same client CAs, allowed SANs and client authentication
 * type. */
bool tls_server_same_clients(const struct tls_server *a, const struct tls_server *b);

/* Builds a client context with one reference, or returns NULL and sets err. The default minimum
 * version is TLS 1.2. This function blocks; tls_client.h has the equivalent for event loops. */
struct tls_client *tls_client_load(const struct http_tls_config *config, struct fs *fs,
                                   struct err *err);
struct tls_client *tls_client_retain(struct tls_client *client);
void tls_client_release(struct tls_client *client);

/* Returns a new context if the files of client have changed. config must equal the one that it was
 * built from. Returns NULL if nothing has changed, or if the files are invalid, which it logs once.
 * It blocks for at most FILE_SET_TIMEOUT_MS, and only one thread may call it for a context. */
struct tls_client *tls_client_reload(struct tls_client *client,
                                     const struct http_tls_config *config);

/* The system's CA certificates as PEM text, from the locations that Go uses: the bundle (or
 * SSL_CERT_FILE) and all files in the certificate directories (or SSL_CERT_DIR). The text is never
 * empty, but it may contain no certificate. */
extern const struct file_source tls_system_authorities;

/* Zeroes and frees a buffer that holds key material. */
void tls_wipe(struct buf *key);

/* Performs the checks that upstream makes at startup and reload: http_client_config_check_build(),
 * and that certificates and keys are readable and match. Errors are thus found while the old
 * configuration can still be kept. */
MUST_CHECK bool tls_check_client_config(const struct http_client_config *config, struct fs *fs,
                                        struct err *err);

/* ---- Sessions: for tcp.c and the HTTP server ---- */

struct tls_session;

/* Creates a session on fd, which the caller still owns. Client and server sessions both retain
 * their context. */
struct tls_session *tls_session_client(struct tls_client *client, int fd, struct str server_name);
struct tls_session *tls_session_server(struct tls_server *server, int fd);

/* Frees the session. session may be NULL. */
void tls_session_free(struct tls_session *session);

/* Offers or accepts "h2" through ALPN. Call it before the handshake. */
void tls_session_http2(struct tls_session *session);
enum tls_result { TLS_DONE, TLS_WANT_READ, TLS_WANT_WRITE, TLS_CLOSED, TLS_FAILED };
/* Continues the handshake. After TLS_WANT_READ or TLS_WANT_WRITE, call it again when the socket is
 * ready. Here and below, TLS_FAILED sets err. */
enum tls_result tls_session_handshake(struct tls_session *session, struct err *err);
/* Reads up to size bytes. With TLS_DONE, *got is their number. */
enum tls_result tls_session_read(struct tls_session *session, void *bytes, size_t size, size_t *got,
                                 struct err *err);

/* Writes at most TLS_RECORD_BYTES_MAX, as one record if the peer allows that size. After
 * TLS_WANT_WRITE, repeat the call with the same bytes. */
enum tls_result tls_session_write(struct tls_session *session, const void *bytes, size_t size,
                                  struct err *err);

/* Sends close_notify. */
enum tls_result tls_session_end(struct tls_session *session);

/* Returns true if decrypted data is buffered. */
bool tls_session_pending(const struct tls_session *session);

/* Like tls_accept_client_names(), for a session from tls_session_server(). */
struct str_list tls_session_client_names(const struct tls_session *session);

#endif
