/* Errors that upstream's API framework, go-openapi, returns before a handler runs. The body is
 * {"code":N,"message":"..."} without a trailing newline. */
#ifndef TOCSIN_API_ERROR_H
#define TOCSIN_API_ERROR_H

#include "base/arena.h"
#include "base/utf8.h"

#include <stdbool.h>

/* go-openapi's codes for schema violations. Other errors repeat the HTTP status as their code. */
enum {
    API_CODE_INVALID_TYPE = 601,
    API_CODE_REQUIRED = 602,
    API_CODE_TOO_FEW_ITEMS = 612,
};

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

/* Fills in *rejection and returns false, so that callers can return the result directly. The
 * message must live as long as the request. */
static inline bool api_reject(struct api_rejection *rejection, int status, int code,
                              struct str message)
{
    *rejection = (struct api_rejection){ status, code, message };
    return false;
}

#endif
