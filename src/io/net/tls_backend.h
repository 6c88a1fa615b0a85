/* Internals of TLS contexts that are shared with the code that uses GnuTLS directly. */
#ifndef TOCSIN_IO_NET_TLS_BACKEND_H
#define TOCSIN_IO_NET_TLS_BACKEND_H

#include "base/arena.h"
#include "base/crypto/hash.h"
#include "base/fs.h"
#include "io/net/tls.h"

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdatomic.h>
#include <stdbool.h>

/* The state of a file when it was read. Changes are detected by size and modification time, and by
 * content once per second, because deployment tools can set the modification time. */
struct watched_file {
    struct str path; /* The owned path, or empty if no file is watched. */
    struct fs *fs;
    uint64_t size_bytes;
    int64_t mtime_ms;
    _Atomic int64_t read_at_ms; /* monotonic */
    uint8_t digest[SHA256_BYTES];
};
#define WATCHED_FILE_BYTES_MAX (1024 * 1024)

enum { TLS_FILES = 3 }; /* ca, cert, key */

struct tls_server {
    atomic_uint refs;
    gnutls_certificate_credentials_t cred;
    gnutls_priority_t priority;
    enum tls_client_auth client_auth;
    struct arena arena;
    const struct str *allowed_sans;
    size_t allowed_sans_count;

    /* A digest of all settings that determine which clients are accepted. */
    uint8_t clients[SHA256_BYTES];
    struct watched_file files[TLS_FILES];
};

struct tls_client {
    atomic_uint refs;
    gnutls_certificate_credentials_t cred;
    gnutls_priority_t priority;

    /* An owned name that overrides the caller's server name if it is not empty. */
    struct str server_name;
    bool insecure;

    /* The client certificate chain. As in Go, it is sent to every server that requests one; by
     * default GnuTLS sends it only if the server lists its issuer. */
    gnutls_pcert_st *own;
    unsigned own_count;
    gnutls_privkey_t own_key;
};

/* Returns the borrowed context of a client session. */
struct tls_client *tls_client_of(gnutls_session_t session);

/* Go ignores the key usage of certificates, and many deployed certificates lack the signing usage
 * that modern TLS needs. This priority string suffix disables the check for the local certificate.
 */
#define TLS_IGNORE_OWN_KEY_USAGE ":%DEBUG_ALLOW_KEY_USAGE_VIOLATIONS"

/* Disables the key usage check for the peer's certificate. */
void tls_ignore_peer_key_usage(gnutls_session_t session);

/* Adds the valid certificates in pem and skips the others, as Go does. Fails if none is valid. */
MUST_CHECK bool tls_add_authorities(gnutls_x509_trust_list_t list, struct str pem, struct err *err);

/* Checks that the server's certificate is valid for name. status is the result of GnuTLS's chain
 * verification. Error texts match Go's. */
MUST_CHECK bool tls_verify_server(gnutls_session_t session, unsigned status, struct str name,
                                  struct err *err);

/* Sets err to the Go-style text for a GnuTLS error code and returns false. */
bool tls_explain_error(gnutls_session_t session, int code, struct err *err);

#endif
