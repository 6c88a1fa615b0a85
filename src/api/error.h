/* Errors that upstream's API framework, go-openapi, returns before a handler runs. The body is
 * {"code":N,"message":"..."} without a trailing newline. */
#ifndef TOCSIN_API_ERROR_H
#define TOCSIN_API_ERROR_H

#include "base/arena.h"
#include "base/utf8.h"

#include <stdbool.h>

struct api_rejection {
    int status; /* The HTTP status, or 0 if there is no error. */
    int code;
    struct str message;
};

/* Quotes s like Go's %q. The result is allocated in a. */
static inline const char *api_quoted(struct arena *a, struct str s)
{
    return go_quote_in(a, s).p;
}

/* Fills in *r and returns false, so that callers can return the result directly. The message must
 * live as long as the request. */
static inline bool api_reject(struct api_rejection *r, int status, int code, struct str message)
{
    *r = (struct api_rejection){ status, code, message };
    return false;
}

#endif
