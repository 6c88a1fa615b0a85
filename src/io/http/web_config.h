/* Parses and validates the web configuration (--web.config.file), the access file
 * (--web.access-file) and the cluster TLS configuration (--cluster.tls-config). The servers enforce
 * them elsewhere. Results live in the caller's arena, and file names are resolved against the
 * directory of the configuration file. */
#ifndef TOCSIN_IO_HTTP_WEB_CONFIG_H
#define TOCSIN_IO_HTTP_WEB_CONFIG_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"
#include "base/yaml/bind.h"
#include "base/yaml/doc.h"
#include "io/http/access.h"
#include "io/http/client_config.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define WEB_CONFIG_BYTES_MAX (1024 * 1024)

enum web_client_auth { /* Go's tls.ClientAuthType */
                       WEB_CLIENT_AUTH_NONE,
                       WEB_CLIENT_AUTH_REQUEST,
                       WEB_CLIENT_AUTH_REQUIRE_ANY,
                       WEB_CLIENT_AUTH_VERIFY_IF_GIVEN,
                       WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY,
};

struct web_tls_config {
    struct str cert, key, cert_file, key_file;
    struct str client_auth_type;
    enum web_client_auth client_auth;
    struct str client_ca, client_ca_file;
    struct str_list client_allowed_sans;
    struct str_list cipher_suites;     /* Validated names, as Go spells them. */
    struct str_list curve_preferences; /* CurveP256 CurveP384 CurveP521 X25519 */

    /* Values of enum http_tls_version. The web defaults are TLS 1.2 and 1.3. */
    int min_version, max_version;
    bool prefer_server_cipher_suites;
};
struct web_http_config {
    bool http2;
    struct str_map headers; /* Only certain security headers are accepted. */
};
struct web_rate_limit {
    int64_t interval_ns; /* 0 disables the rate limit. */
    int64_t burst;
};
struct web_config {
    struct web_tls_config tls;
    bool tls_enabled; /* A certificate is configured. */
    struct web_http_config http;
    struct str_map users; /* Maps user names to bcrypt hashes. */
    struct web_rate_limit rate_limit;
    struct access_policy access; /* The keys that tocsin adds to the format. */
    struct str access_key;       /* One of those keys that the file contains, or empty. */

    struct bind_errors errors; /* The mistakes in keys and values, if parsing failed. */
};

/* Parses a web configuration. base is the file's directory, and *out is allocated in the arena. An
 * empty text disables all features. Errors in the keys of exporter-toolkit match its errors. */
MUST_CHECK bool web_config_parse(struct arena *arena, struct str text, struct str base,
                                 struct notices *notices, struct web_config *out, struct err *err);

/* Everything that roles need, for deployments in which a tool generates the web configuration. */
struct web_access_file {
    struct str_map users; /* Maps user names to bcrypt hashes. */
    struct access_policy policy;

    struct bind_errors errors; /* The mistakes in keys and values, if parsing failed. */
};

/* Parses an access file, and allocates *out in the arena. An empty text is invalid, because it is
 * what an interrupted write leaves. Fails with ERR_INVALID or ERR_LIMIT. */
MUST_CHECK bool web_access_file_parse(struct arena *arena, struct str text, struct notices *notices,
                                      struct web_access_file *out, struct err *err);

/* Gives *config the policy and the users of an access file, whose password applies if a user is in
 * both. *config then borrows from the file and the arena. Fails with ERR_INVALID if config has a
 * policy of its own, or does not verify the certificates that the file lists. */
MUST_CHECK bool web_config_add_access_file(struct arena *arena, struct web_config *config,
                                           const struct web_access_file *file,
                                           struct notices *notices, struct err *err);

struct cluster_tls_config {
    struct web_tls_config server;
    struct http_tls_config client;
};

/* Parses a cluster TLS configuration in the same way. tls_server_config is required. */
MUST_CHECK bool cluster_tls_config_parse(struct arena *arena, struct str text, struct str base,
                                         struct notices *notices, struct cluster_tls_config *out,
                                         struct err *err);

extern const struct bind_type web_config_bind;
extern const struct bind_type web_access_file_bind;
extern const struct bind_type cluster_tls_config_bind;

#endif
