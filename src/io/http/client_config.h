/* The http_config block: credentials, TLS, proxies, redirects and extra headers for outgoing
 * requests. Receivers, scrapes, service discovery, the notifier and remote storage all use it. This
 * file defines its structs and YAML bindings; io/http_client applies it.
 *
 * A configuration is immutable once loaded, and its strings live in the configuration's arena.
 * Files are not read here. Credential files are read for each request, and TLS files when they
 * change. The format is that of config/http_config.go in prometheus/common. */
#ifndef TOCSIN_IO_HTTP_CLIENT_CONFIG_H
#define TOCSIN_IO_HTTP_CLIENT_CONFIG_H

#include "base/str.h"
#include "base/yaml/bind.h"

#include <stdbool.h>
#include <stddef.h>

enum http_tls_version { HTTP_TLS_DEFAULT, HTTP_TLS_10, HTTP_TLS_11, HTTP_TLS_12, HTTP_TLS_13 };

/* The names of the versions, indexed by the enum and terminated by NULL. */
extern const char *const http_tls_version_names[];

struct http_tls_config {
    struct str ca, cert, key; /* Inline PEM text. key is a secret. */
    struct str ca_file, cert_file, key_file;

    /* There is no secret manager, so references are rejected when a client is built. */
    struct str ca_ref, cert_ref, key_ref;
    struct str server_name;
    bool insecure_skip_verify;
    int min_version, max_version; /* enum http_tls_version */
};
struct http_basic_auth {
    struct str username, username_file, username_ref;
    struct str password, password_file, password_ref;
};
struct http_authorization {
    struct str type; /* "Bearer" when not given */
    struct str credentials, credentials_file, credentials_ref;
};
struct http_proxy_config {
    struct str proxy_url; /* Empty for no proxy. */
    struct str no_proxy;
    bool proxy_from_environment;
    struct str_lists proxy_connect_header;
};
struct http_oauth2_config {
    struct str client_id;
    struct str client_secret, client_secret_file, client_secret_ref;
    struct str client_certificate_key_id;
    struct str client_certificate_key, client_certificate_key_file, client_certificate_key_ref;
    struct str grant_type; /* Empty means client_credentials. */
    struct str signature_algorithm, iss, audience;
    const struct yaml_node *claims; /* A YAML map of additional JWT claims, or NULL. */
    struct str_list scopes;
    struct str token_url;
    struct str_map endpoint_params;
    struct http_tls_config tls_config;
    struct http_proxy_config proxy;
};
struct http_header_config {
    struct str name;
    struct str_list values, secrets, files;
};
struct http_client_config {
    struct http_basic_auth *basic_auth;

    /* Validation moves bearer_token and bearer_token_file here. */
    struct http_authorization *authorization;
    struct http_oauth2_config *oauth2;
    struct str bearer_token, bearer_token_file; /* Set only between decoding and validation. */
    struct http_tls_config tls_config;
    bool follow_redirects, enable_http2;
    struct http_proxy_config proxy;
    struct http_header_config *http_headers; /* sorted by name */
    size_t http_headers_count;
};

#define HTTP_OAUTH2_GRANT_JWT "urn:ietf:params:oauth:grant-type:jwt-bearer"

extern const struct bind_type http_tls_config_bind;
extern const struct bind_type http_client_config_bind;
extern const struct bind_type http_header_config_bind; /* Binds one entry of http_headers. */

/* Binds the block's keys inline in another object, such as a scrape job. It does not validate them,
 * so the owner must call http_client_config_check(). */
extern const struct bind_type http_client_config_inline_bind;
extern const struct bind_type
    http_client_config_inline_http1_bind; /* The same, with enable_http2 off by default. */

/* The same, with enable_http2 and follow_redirects off by default. */
extern const struct bind_type http_client_config_inline_bare_bind;

/* Sets the defaults: redirects are followed and HTTP/2 is enabled. */
void http_client_config_init(struct http_client_config *config);

/* Validates a decoded struct http_client_config and converts bearer tokens to authorization. */
MUST_CHECK bool http_client_config_check(struct binding *binding, void *object, struct err *err);

/* Rejects secret references and a TLS minimum version above the maximum. Upstream reports these at
 * startup or reload, not while parsing the file. */
MUST_CHECK bool http_client_config_check_build(const struct http_client_config *config,
                                               struct err *err);

/* Resolves relative file names against base. New strings are allocated in the arena. */
void http_client_config_resolve(struct http_client_config *config, struct str base,
                                struct arena *arena);
void http_tls_config_resolve(struct http_tls_config *config, struct str base, struct arena *arena);

/* Returns path resolved against base. An empty or absolute path is returned unchanged. */
struct str http_join_dir(struct arena *arena, struct str base, struct str path);

/* Applies http_join_dir() to each path. An absent list stays distinct from an empty one. */
struct str_list http_join_dir_list(struct arena *arena, struct str base, struct str_list files);

/* Returns whether the client sets this header itself, so that `headers` must not contain it. */
bool http_export_header_is_reserved(struct str name);

#endif
