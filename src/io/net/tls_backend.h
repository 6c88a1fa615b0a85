/* Internals of TLS server contexts that are shared with the code that uses GnuTLS directly. */
#ifndef TOCSIN_IO_NET_TLS_BACKEND_H
#define TOCSIN_IO_NET_TLS_BACKEND_H

#include "base/arena.h"
#include "base/crypto/hash.h"
#include "base/fs.h"
#include "base/refcount.h"
#include "io/net/handshake_meter.h"
#include "io/net/tls.h"
#include "io/net/tls_verify.h"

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

enum { TLS_FILE_CA, TLS_FILE_CERT, TLS_FILE_KEY, TLS_FILES };

struct tls_server {
    struct refcount refs;
    gnutls_certificate_credentials_t cred;
    gnutls_priority_t priority;
    enum tls_client_auth client_auth;
    struct tls_trust *client_authorities; /* NULL if none are configured. */
    struct arena arena;
    const struct str *allowed_sans;
    size_t allowed_sans_count;

    /* A digest of all settings that determine which clients are accepted. */
    uint8_t clients_digest[SHA256_BYTES];
    struct watched_file files[TLS_FILES];
    struct handshake_meter handshakes;
};

#endif
