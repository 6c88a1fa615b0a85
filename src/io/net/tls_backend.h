/* Internals of TLS server contexts that are shared with the code that uses GnuTLS directly. */
#ifndef TOCSIN_IO_NET_TLS_BACKEND_H
#define TOCSIN_IO_NET_TLS_BACKEND_H

#include "base/arena.h"
#include "base/crypto/hash.h"
#include "base/refcount.h"
#include "io/net/handshake_meter.h"
#include "io/net/tls.h"
#include "io/net/tls_files.h"
#include "io/net/tls_verify.h"

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdbool.h>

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
