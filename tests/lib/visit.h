/* Converts a scenario step into an HTTP request and prints the response. By default the output is
 * the status, Content-Type (unless it is JSON), Location, Allow and the body.
 *
 *      GET /alerts?active=false
 *        | Accept: text/plain             request headers, followed by the request body
 *      GET /alerts | n state              prints only these JSON members; `#n` counts them
 *      POST /silences | silenceID <id>    also assigns these aliases to the values, in order
 *      GET /status --from=a --until=b     prints the body from text a up to, but excluding, b
 *      GET /alerts --headers              prints all headers and no body; aliases <etag>
 *
 * With --protobuf=TYPE, the body is a message (pb_text.h). --snappy and --gzip compress it.
 * Fractional numbers whose names end in "Time" are measurements and are printed as ~. */
#ifndef TOCSIN_TESTS_LIB_VISIT_H
#define TOCSIN_TESTS_LIB_VISIT_H

#include "api/api.h"

struct visit {
    struct arena arena;
    struct http_request req;
    struct http_response res;
    int finished;
};

/* Builds the request of the current step. Returns a call with req, res, params and finish set. */
struct api_call visit_begin(struct visit *v);

/* Checks that the call was finished exactly once, prints the response and frees v's memory. */
void visit_end(struct visit *v);

#define VISIT_VERBS(run)                                                                           \
    { "GET", run }, { "HEAD", run }, { "POST", run }, { "PUT", run }, { "DELETE", run },           \
    {                                                                                              \
        "OPTIONS", run                                                                             \
    }

#endif
