/* Builds token requests for Microsoft Entra and Google, for remote write and object storage.
 * io/auth/oauth.h parses the responses. This module does no I/O. Its behaviour follows the azuread
 * and google_iam options of Prometheus. */
#ifndef TOCSIN_IO_AUTH_CLOUD_TOKEN_H
#define TOCSIN_IO_AUTH_CLOUD_TOKEN_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "io/http/message.h"

/* One Entra identity. Exactly one identity pointer in azuread_config is set. */
struct azuread_identity {
    struct str client_id, tenant_id;
    struct str client_secret;                                                /* oauth */
    struct str token_file_path;                                              /* workload_identity */
    struct str certificate_path, certificate_key_path, certificate_password; /* certificate */
    bool send_certificate_chain;
};
struct azuread_config {
    struct azuread_identity *managed_identity, *workload_identity, *oauth, *sdk, *certificate;
    struct str cloud, scope;
};
struct google_identity {
    struct str scope;

    /* The credentials as JSON or as a file path. If both are empty, the default credentials are
     * used. */
    struct str credentials, credentials_file;
};

struct token_env { /* The time and the system access that the caller provides. */
    struct arena *arena;
    struct wire_time now;
    struct str id; /* A unique ID for a JWT assertion. */
    void *arg;
    struct str (*environment)(void *arg, const char *name);
    bool (*read_file)(void *arg, struct str path, struct str *text,
                      struct err *err); /* text in the arena */
};
struct token_request {       /* A request whose strings are allocated in the environment's arena. */
    struct str url, form;    /* The method is GET if form is empty, and otherwise POST. */
    struct http_header more; /* An extra header, unless its name is empty. */

    /* The request goes to the local metadata service and must not use the HTTP configuration or a
     * proxy. */
    bool machine;
};
MUST_CHECK bool token_request_azure(const struct token_env *env, const struct azuread_config *c,
                                    struct token_request *q, struct err *err);
MUST_CHECK bool token_request_google(const struct token_env *env, const struct google_identity *c,
                                     struct token_request *q, struct err *err);

#endif
