/* What upstream's API framework (go-openapi) refuses before a handler sees it: {"code":N,"message":"..."}, no newline. */
#ifndef TOCSIN_SERVER_API_ERROR_H
#define TOCSIN_SERVER_API_ERROR_H

#include "base/arena.h"
#include "base/utf8.h"

#include <stdbool.h>

struct api_refusal {
    int status; /* 0: none */
    int code;
    struct str message;
};

/* As Go's %q, for such messages. */
static inline const char *api_quoted(struct arena *a, struct str s)
{
    return go_quote_in(a, s).p;
}

/* Always false, so that `return api_refuse(...)` reads well. The message must live as long as the request. */
static inline bool api_refuse(struct api_refusal *r, int status, int code, struct str message)
{
    *r = (struct api_refusal){ status, code, message };
    return false;
}

#endif
