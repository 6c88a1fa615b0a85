/* Tokens that an API of a cloud wants in Authorization: asked of where they are given out, then good for looks to come until
 * shortly before they expire. */
#ifndef TOCSIN_DISCOVERY_PROVIDERS_BEARER_H
#define TOCSIN_DISCOVERY_PROVIDERS_BEARER_H

#include "discovery/pagination.h"
#include "io/auth/cloud_token.h"

/* HTTP as cloud libraries do it: proxies as the environment says, redirects followed. */
extern const struct http_client_config bearer_http;

/* A look whose lists carry a token. request() says how one is asked for, if none is at hand; a token that is refused is given
 * up, and the next look asks for another. */
typedef bool bearer_request(struct refresh *r, struct token_request *q, struct err *err);
enum refresh_next bearer_refresh(struct refresh *r, bearer_request *request,
                                 enum refresh_next (*look)(struct refresh *r, struct err *err),
                                 struct err *err);

/* What a sign-in may know of the machine; `look` is the struct refresh. Texts are in its arena. */
struct str bearer_environment(void *look, const char *name);
MUST_CHECK bool bearer_file(void *look, struct str path, struct str *text, struct err *err);
struct token_world bearer_world(struct refresh *r);

#endif
