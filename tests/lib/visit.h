/* A step of a scenario as a request, and its response as what the step says.
 *
 *     GET /alerts?active=false           the status, a Content-Type unless it is JSON's, Location, Allow, and the body
 *       | Accept: text/plain             headers, then the body. --pb: it is a pb_text.h, --snappy or --gzip: packed
 *     GET /alerts | n state              of a body of JSON only the members of these names; `#n`: how many there are
 *     POST /silences | silenceID <id>    the same, and the values get these aliases, in order
 *     GET /status --from=a --until=b     of the body only what begins with the one text and ends before the other
 *     GET /alerts --headers              all headers, and not the body. An ETag is <etag> from then on
 *
 * Numbers with a fraction whose names end in Time were measured, and are said as ~. */
#ifndef TOCSIN_TESTS_LIB_VISIT_H
#define TOCSIN_TESTS_LIB_VISIT_H

#include "server/api/api.h"

struct visit {
    struct arena arena;
    struct http_request req;
    struct http_response res;
    int finished;
};

/* Returns a call with req, res, params and finish. */
struct api_call visit_begin(struct visit *v);
/* It has to be answered, once. Says how, and frees it. */
void visit_end(struct visit *v);

#define VISIT_VERBS(run)                                                                           \
    { "GET", run }, { "HEAD", run }, { "POST", run }, { "PUT", run }, { "DELETE", run },           \
    {                                                                                              \
        "OPTIONS", run                                                                             \
    }

#endif
