/* Roles, identities and the access policy of the web configuration or the access file.
 *
 * A request passes two steps. The HTTP server first authenticates it, before it reads the body,
 * and stores the result in a struct access. The router then compares the identity's roles with the
 * role that the matched route declares (api/web/web.c).
 *
 * Roles are opt-in. Without an `access_control` section, every authenticated client has all roles.
 * With it, an identity has only the roles that the section lists for it.
 *
 * A policy is immutable. The functions perform no I/O and may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_ACCESS_H
#define TOCSIN_IO_HTTP_ACCESS_H

#include "base/crypto/hash.h"
#include "base/str.h"
#include "base/yaml/bind.h"
#include "io/http/message.h"
#include "io/http/proxy_auth.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A set of roles is a bit mask. A route whose role is 0 is closed to every client. */
enum access_role {
    ACCESS_READ = 1,
    ACCESS_SEND = 2, /* Post alerts and samples. */
    ACCESS_SILENCE = 4,
    ACCESS_ADMIN = 8, /* Includes the three roles above. */

    /* The role of the health checks. It cannot be configured: every identity with another role has
     * it, and `unauthenticated_probes` gives it to all clients. */
    ACCESS_PROBE = 16,

    /* Permits a reload without ACCESS_ADMIN. Only `unauthenticated_local_reload` grants it. */
    ACCESS_RELOAD = 32,

    /* The role of a request with a valid acknowledgement link. No other client has it. */
    ACCESS_LINK = 64,
};
#define ACCESS_ALL_ROLES (ACCESS_READ | ACCESS_SEND | ACCESS_SILENCE | ACCESS_ADMIN)

/* Returns the name of one role, such as "read". */
struct str access_role_name(enum access_role role);

/* Returns the configurable role with this name, or 0 if there is none. */
unsigned access_role_parse(struct str name);

/* The roles of one user, token, certificate name or group. */
struct access_grant {
    struct str name;
    unsigned roles;
    struct str_map scope; /* The labels to which the silence role is limited, or empty. */
    struct access_token_hash {
        bool set;
        uint8_t digest[SHA256_BYTES];
    } token; /* Only for a bearer token. */
    uint32_t line;
};

/* The settings for users that a reverse proxy has authenticated. */
struct access_proxy {
    struct proxy_auth trust; /* The header with the user name, and the addresses of the proxy. */
    struct str groups_header;
    unsigned default_roles;
    struct access_grant *users, *groups;
    size_t users_count, groups_count;
    uint32_t line;
};

/* The clients that have the read role on the gRPC port without a token. The certificates are listed
 * apart from those of the HTTP port, because another CA verifies them. */
struct access_grpc {
    struct proxy_networks networks;
    struct str_list certificate_names;
};

/* The `access_control` section. */
struct access_control {
    struct access_grant *users, *tokens, *certificates;
    size_t users_count, tokens_count, certificates_count;
    struct access_proxy *proxy; /* NULL if no proxy is trusted. */
    struct access_grpc grpc;
};

/* The restrictions on silences. api/alertmanager/silence_policy.h applies them. */
struct silence_policy {
    int64_t max_duration_ms;           /* 0 means no limit. */
    struct str_list required_matchers; /* Label names. */
};

/* A zeroed policy restricts nothing. */
struct access_policy {
    struct access_control *control; /* NULL if roles are disabled. */
    struct silence_policy silences;
    struct str_list allowed_origins;
    bool unauthenticated_probes;
    bool unauthenticated_local_reload;
    bool audit_log;
};

/* Returns a deep copy of the policy that is allocated in the arena. */
struct access_policy access_policy_copy(struct arena *arena, const struct access_policy *policy);

enum access_method {
    ACCESS_BY_NOTHING, /* The client has not authenticated. */
    ACCESS_BY_PASSWORD,
    ACCESS_BY_TOKEN,
    ACCESS_BY_CERTIFICATE,
    ACCESS_BY_PROXY,
    ACCESS_BY_LINK,
};

/* Returns the name of a method in audit records, such as "token". */
struct str access_method_name(enum access_method method);

struct access_identity {
    enum access_method method;
    struct str name; /* Valid UTF-8 that lives as long as the request. */
    unsigned roles;
    const struct access_grant *grant; /* The client's own entry in the policy, or NULL. */
    struct str groups; /* The groups that the proxy has named, separated by commas. */
};

/* What the server knows about the client of one request. */
struct access {
    /* The policy that was in force when the headers arrived. It lives as long as the request. It is
     * NULL if the server has no web configuration, and then the client has all roles. */
    const struct access_policy *policy;
    struct access_identity identity;
};

/* ---- Authentication ---- */

/* Returns the identity of a client without credentials, which can at most use the health checks
 * and request a reload. */
struct access_identity access_identify_anonymous(const struct access_policy *policy,
                                                 const struct http_request *req);

/* Returns the identity of a basic authentication user. The caller verifies the password. */
struct access_identity access_identify_user(const struct access_policy *policy, struct str name);

enum access_result {
    ACCESS_IDENTIFIED,
    ACCESS_NO_CREDENTIALS,
    ACCESS_WRONG_CREDENTIALS,
    ACCESS_CHECK_PASSWORD, /* The caller must treat the Authorization header as a password. */
};

/* Identifies a client if roles are enabled. The first of these sources that is present decides: the
 * header of a trusted proxy, the Authorization header, and the client certificate. Wrong
 * credentials never fall back to a later source.
 *
 * certificate_names are the subject alternative names of a verified client certificate. *identity
 * is set only for ACCESS_IDENTIFIED. */
enum access_result access_identify(const struct access_policy *policy,
                                   const struct http_request *req,
                                   struct str_list certificate_names,
                                   struct access_identity *identity);

/* What the server knows about the client of a gRPC call. */
struct access_grpc_client {
    struct ip address;
    struct str authorization;          /* The value of the header, or empty. */
    struct str_list certificate_names; /* The names in a verified client certificate. */
};

/* Sets *identity to that of a gRPC client, and returns true if the client is authenticated. Roles
 * must be enabled. An Authorization header decides if there is one, and it must contain a token. */
bool access_identify_grpc(const struct access_policy *policy,
                          const struct access_grpc_client *client,
                          struct access_identity *identity);

/* Returns the value of the WWW-Authenticate header in a 401 response. */
struct str access_challenge(const struct access_policy *policy);

/* ---- Authorization ---- */

/* Returns true if the policy has an `access_control` section. */
bool access_has_roles(const struct access *access);

/* Returns true if the client has at least one of the roles. */
bool access_permits(const struct access *access, unsigned roles);

/* Alternative label sets, of which an alert must contain one. */
struct access_scopes {
    struct str_map *v;
    size_t n; /* 0 means that there is no restriction. */
};

/* Returns the scopes that limit the client's silence role. There are none if any of its entries
 * grants that role without a scope. The result is allocated in the arena and borrows from the
 * policy. */
struct access_scopes access_scopes_of(const struct access *access, struct arena *arena);

/* Writes the response for a client that has none of the roles: status 401 if it has not
 * authenticated, and otherwise status 403 with the missing role. */
void access_respond_denied(const struct access *access, unsigned roles, struct http_response *res);

/* Returns true if a browser sent the request for a page of another origin, unless the policy allows
 * that origin or it equals own_origin. own_origin has the form "https://host:port" or is empty. */
bool access_is_cross_site(const struct access *access, const struct http_request *req,
                          struct str own_origin);

#endif
