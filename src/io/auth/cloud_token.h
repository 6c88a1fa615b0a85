/* Tokens of Microsoft Entra and of Google, for remote write and for buckets: what to ask whom. The answer is what io/auth/oauth.h reads. Pure.
 * Upstream: storage/remote/azuread, storage/remote/googleiam; azidentity and golang.org/x/oauth2/google behind them. */
#ifndef TOCSIN_IO_AUTH_CLOUD_TOKEN_H
#define TOCSIN_IO_AUTH_CLOUD_TOKEN_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "io/http/message.h"

/* How tokens of Microsoft Entra are got: exactly one of the pointers is set. */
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
    struct str credentials,
        credentials_file; /* JSON, or where it is; both empty: the default credentials */
};

struct token_world { /* what it is told of the machine */
    struct arena *arena;
    struct wire_time now;
    struct str id; /* of an assertion: never the same twice */
    void *arg;
    struct str (*environment)(void *arg, const char *name);
    bool (*read_file)(void *arg, struct str path, struct str *text,
                      struct err *err); /* text in the arena */
};
struct token_request {       /* in the world's arena */
    struct str url, form;    /* form empty: a GET */
    struct http_header more; /* name empty: none */
    bool machine;            /* of the machine's own service: nothing configured, no proxy */
};
MUST_CHECK bool token_request_azure(const struct token_world *w, const struct azuread_config *c,
                                    struct token_request *q, struct err *err);
MUST_CHECK bool token_request_google(const struct token_world *w, const struct google_identity *c,
                                     struct token_request *q, struct err *err);

#endif
