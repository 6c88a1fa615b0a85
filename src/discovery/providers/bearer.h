/* Obtains bearer tokens for cloud APIs. A token is cached across refreshes until shortly before it
 * expires. The functions are called from a refresh step function (refresh.h). */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_BEARER_H
#define TOCSIN_DISCOVERY_PROVIDERS_BEARER_H

#include "discovery/pagination.h"
#include "io/auth/cloud_token.h"

/* The HTTP settings that cloud SDKs use: proxies come from the environment, and redirects are
 * followed. */
extern const struct http_client_config bearer_http;

/* Fills q with the request that obtains a token, or returns false and sets err. */
typedef bool bearer_request(struct refresh *r, struct token_request *q, struct err *err);

/* Runs a step function whose list requests carry a token. If no valid token is cached, request() is
 * used to obtain one first. A token that is rejected with status 401 is discarded, so the next
 * refresh obtains a new one. */
enum refresh_next bearer_refresh(struct refresh *r, bearer_request *request,
                                 enum refresh_next (*context)(struct refresh *r, struct err *err),
                                 struct err *err);

/* Callbacks that give authentication code access to environment variables and files. `context` is
 * the struct refresh, and file contents are allocated in its arena. */
struct str bearer_environment(void *context, const char *name);
MUST_CHECK bool bearer_file(void *context, struct str path, struct str *text, struct err *err);

/* Returns the environment for building a token request, based on the two callbacks above. */
struct token_env bearer_token_env(struct refresh *r);

#endif
