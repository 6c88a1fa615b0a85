/* Connects the credential provider (io/auth/credentials.h) to polling discovery providers. The
 * functions are called from a refresh step function (refresh.h). */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_BEARER_H
#define TOCSIN_DISCOVERY_PROVIDERS_BEARER_H

#include "discovery/pagination.h"
#include "io/auth/credentials.h"

/* The HTTP settings that cloud SDKs use: proxies come from the environment, and redirects are
 * followed. */
extern const struct http_client_config bearer_http;

/* Sets the identity in *source, from the configuration or the refresh's arena. It may also change
 * *system. On failure, it returns false and sets err. */
typedef bool bearer_identity(struct refresh *refresh, struct credential_source *source,
                             struct credential_system *system, struct err *err);

/* Runs a step function whose list requests carry a token. If the cached token is missing or due for
 * renewal, one is first obtained for the identity. A token that is rejected with status 401 is
 * discarded, so the next refresh obtains a new one. */
enum refresh_next bearer_refresh(struct refresh *refresh, bearer_identity *identity,
                                 enum refresh_next (*step)(struct refresh *refresh,
                                                           struct err *err),
                                 struct err *err);

/* Queues a request of the authentication code in the current round. */
void bearer_send(struct refresh *refresh, const struct auth_request *auth);

/* Returns the first response of the previous round for the authentication code. */
struct auth_response bearer_response(const struct refresh *refresh);

/* Callbacks that give authentication code access to environment variables and files. `context` is
 * the struct refresh, and file contents are allocated in its arena. */
struct str bearer_environment(void *context, const char *name);
MUST_CHECK bool bearer_file(void *context, struct str path, struct str *text, struct err *err);

#endif
