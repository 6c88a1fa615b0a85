/* Matches requests against a table of routes. Each table entry begins with a struct http_route, and
 * the rest of it, such as a handler, belongs to the caller. A pattern may appear in several entries
 * with different methods.
 *
 * In a pattern, `:name` matches one segment, which must not be empty at the end of the path. A
 * final `*name` matches the rest of the path with its leading slash. A literal segment takes
 * precedence over `:name`, which takes precedence over `*name`. Paths must be in the form of
 * http_path_plain(), where all escapes are decoded except those of a slash and a percent sign.
 *
 * Requests without a route are handled as julienschmidt/httprouter does in Alertmanager and
 * Prometheus. The router reports a wrong method, responds to OPTIONS, and redirects to correct a
 * trailing slash, an unclean path or the letter case.
 *
 * Matching scans the table and allocates only to decode parameters or to build a result without a
 * route. The functions keep no state and may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_ROUTER_H
#define TOCSIN_IO_HTTP_ROUTER_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/str.h"
#include "io/http/message.h"

#include <stdbool.h>
#include <stddef.h>

struct http_route {
    const char *methods; /* "GET,POST" */
    const char *pattern; /* "/api/v2/silence/:silenceID" */
};
struct http_routes {
    const void *entries;
    size_t count, entry_bytes;
};
#define HTTP_ROUTES(table) ((struct http_routes){ (table), ARRAY_LEN(table), sizeof(table)[0] })

#define HTTP_ROUTE_PARAMS_MAX 8
struct http_route_param {
    /* name is a slice of the pattern. value is decoded, and is in the arena or a slice of the path.
     */
    struct str name, value;
};
enum http_route_result {
    HTTP_ROUTE_FOUND,
    HTTP_ROUTE_NOT_FOUND,
    HTTP_ROUTE_NO_METHOD, /* The path exists, but not for this method. */
    HTTP_ROUTE_OPTIONS,   /* The path has no OPTIONS route. Respond with the allowed methods. */
    HTTP_ROUTE_SLASH,     /* Redirect to the path with its trailing slash added or removed. */
    HTTP_ROUTE_FIXED,     /* Redirect to the cleaned path in the pattern's letter case. */
};
struct http_route_match {
    const struct http_route *route; /* The start of the matching table entry. */
    struct http_route_param params[HTTP_ROUTE_PARAMS_MAX];
    size_t params_count;
    struct str fixed; /* The redirect path for HTTP_ROUTE_SLASH and HTTP_ROUTE_FIXED. */

    /* The Allow header for HTTP_ROUTE_NO_METHOD and HTTP_ROUTE_OPTIONS, in the arena. */
    struct str allowed;
};

/* Finds the best route for a request and fills in *match. */
enum http_route_result http_route(struct http_routes routes, struct str method, struct str path,
                                  struct arena *arena, struct http_route_match *match);

/* Like http_route(), but never returns a redirect. */
enum http_route_result http_route_exact(struct http_routes routes, struct str method,
                                        struct str path, struct arena *arena,
                                        struct http_route_match *match);

/* Returns the value of a path parameter, or an empty string. */
struct str http_route_param(const struct http_route_match *match, struct str name);

/* Responds as Go's http.Error does, with the text, a newline and a nosniff header. */
void http_respond_error(struct http_response *res, int status, struct str text);

/* Responds with "404 page not found". */
void http_respond_not_found(struct http_response *res);

/* Responds with status 405 and an Allow header. */
void http_respond_method_not_allowed(struct http_response *res, struct str allowed);

/* Responds as Go's http.Redirect does, with a short HTML body for GET. location must outlive the
 * response. */
void http_respond_redirect(struct http_response *res, const struct http_request *req,
                           struct str location, int status);

/* Redirects to a path on this server and keeps the query string. */
void http_respond_moved(struct http_response *res, const struct http_request *req, struct str path,
                        int status);

/* Responds to any result except HTTP_ROUTE_FOUND. A redirect adds prefix, keeps the query, and uses
 * 301 for GET and 307 for other methods. */
void http_respond_unrouted(struct http_response *res, const struct http_request *req,
                           enum http_route_result result, const struct http_route_match *match,
                           struct str prefix);

#endif
