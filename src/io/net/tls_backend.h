/* TLS contexts from the inside: what tls_session.c needs of them, and the files they came from. */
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

/* A file as it was when it was read. Change is told by size and time, and once a second by content: what puts files in place
 * may set their times, too. */
struct watched_file {
    struct str path; /* owned; empty: none */
    struct fs *fs;
    uint64_t size_bytes;
    int64_t mtime_ms;
    _Atomic int64_t read_at_ms; /* monotonic */
    uint8_t digest[SHA256_BYTES];
};
#define WATCHED_FILE_BYTES_MAX (1024 * 1024)
MUST_CHECK bool watched_file_read(struct watched_file *w, struct fs *fs, struct str path,
                                  struct buf *out, struct err *err);
bool watched_file_changed(struct watched_file *w);
void watched_file_deinit(struct watched_file *w);

void tls_wipe(struct buf *key); /* and frees */

enum { TLS_FILES = 3 }; /* ca, cert, key */

struct tls_server {
    atomic_uint refs;
    gnutls_certificate_credentials_t cred;
    gnutls_priority_t priority;
    enum tls_client_auth client_auth;
    struct arena arena;
    const struct str *allowed_sans;
    size_t allowed_sans_count;
    uint8_t clients[SHA256_BYTES]; /* of all that decides who may come in */
    struct watched_file files[TLS_FILES];
};

struct tls_client {
    atomic_uint refs;
    gnutls_certificate_credentials_t cred;
    gnutls_priority_t priority;
    struct str server_name; /* owned; empty: the caller's */
    bool insecure;
    /* Its own certificate, sent to whoever asks, as Go does: GnuTLS alone would keep it back from servers that do not
     * name its issuer. */
    gnutls_pcert_st *own;
    unsigned own_count;
    gnutls_privkey_t own_key;
    struct watched_file files[TLS_FILES];
};

/* What a session of a client answers to a request for its certificate. */
struct tls_client *tls_client_of(gnutls_session_t session);

/* Go does not look at the key usage of a certificate, and many that are in use have one that forbids signing, which is all that TLS
 * does with them today. The first is for priority strings, and about the own certificate. */
#define TLS_OVERLOOK_OWN_KEY_USAGE ":%DEBUG_ALLOW_KEY_USAGE_VIOLATIONS"
void tls_overlook_peers_key_usage(gnutls_session_t session);

/* Adds the certificates of `pem` that can be read, as Go does. An error if there is none. */
MUST_CHECK bool tls_add_authorities(gnutls_x509_trust_list_t list, struct str pem, struct err *err);
/* Those of the machine, as Go finds them: its bundle, or SSL_CERT_FILE, and every file of its folders, or of SSL_CERT_DIR. With none at
 * all nothing verifies, and each handshake says so. */
void tls_add_system_authorities(gnutls_x509_trust_list_t list);

/* Is the session's peer one that may be called `name`? `status` is what GnuTLS found of its chain. Errors in Go's words. */
MUST_CHECK bool tls_judge_server(gnutls_session_t session, unsigned status, struct str name,
                                 struct err *err);
bool tls_explain_error(gnutls_session_t session, int code, struct err *err);

#endif
