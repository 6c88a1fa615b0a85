/* A line to one HTTP server: a plain connection that is kept, and one request at a time on it. For whoever asks the same of
 * a server again and again, and can do without what http_client.h knows of proxies, TLS, credentials and redirects:
 * it takes a third of the CPU.
 *
 * An end that is not HTTP_LINE_ANSWERED says what to do: ask again (the server had ended the connection while nobody used it),
 * ask by http_client.h (nobody there: it may know another way, and has the words for it), or give up.
 *
 * Thread: the loop's. */
#ifndef TOCSIN_IO_HTTP_CLIENT_KEEPALIVE_CLIENT_H
#define TOCSIN_IO_HTTP_CLIENT_KEEPALIVE_CLIENT_H

#include "base/err.h"
#include "io/http/client_config.h"
#include "io/http/message.h"
#include "io/http/response_parser.h"
#include "io/net/addr.h"
#include "io/os/loop.h"

enum http_line_end {
    HTTP_LINE_ANSWERED,
    HTTP_LINE_STALE,       /* nothing came on a connection that was kept: ask again */
    HTTP_LINE_UNREACHABLE, /* nothing was sent */
    HTTP_LINE_BROKEN,      /* the answer broke off, or is none, or took too long */
};
struct http_line;
struct http_line_events {
    bool (*piece)(void *arg,
                  struct str bytes); /* of the body; false: HTTP_LINE_BROKEN with ERR_CANCELLED */
    void (*done)(void *arg, enum http_line_end end, const struct http_answer *a,
                 const struct err *why);
};
struct http_line *http_line_new(struct loop *l, const struct addr *to,
                                const struct http_line_events *events, void *arg);
/* Can such a request go on a line? Its URL is http:// and needs no escaping, and nothing is configured that a line does not know. */
bool http_line_serves(struct str url, const struct http_client_config *c);
struct str http_line_host(struct str url); /* of one that it serves, with the port if it has one */
/* A request's head and the empty line, into `out`, which is emptied before. The headers are valid ones; Host is added. */
void http_line_head(struct buf *out, struct str method, struct str url, const struct http_header *v,
                    size_t n);

bool http_line_is_open(const struct http_line *line); /* else the next request connects */
/* `request` is all of it, 64 MiB at most; it is copied. One of the events follows, never from within. */
void http_line_ask(struct http_line *line, struct str request, int64_t timeout_ms);
void http_line_free(
    struct http_line *line); /* also in done; what is under way ends without a word. NULL is fine */

#endif
