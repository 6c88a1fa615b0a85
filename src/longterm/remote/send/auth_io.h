/* Who we are to a far end, where http_config does not say it: signatures for AWS, tokens of Microsoft Entra and of Google. What has
 * to be asked for first is asked once for all requests that wait, and kept until shortly before it ends.
 *
 * Thread: the sender's. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_AUTH_IO_H
#define TOCSIN_LONGTERM_REMOTE_SEND_AUTH_IO_H

#include "base/arena.h"
#include "base/err.h"
#include "base/fs.h"
#include "io/http/message.h"
#include "io/http_client/http_client.h"
#include "longterm/remote/remote_config.h"

struct sign_in;
/* NULL: http_config is all there is. The configuration outlives it. */
struct sign_in *sign_in_new(struct loop *loop, struct http_client *client, struct fs *fs,
                            const struct remote_write_config *c);
void sign_in_free(struct sign_in *s); /* who waits is told nothing; NULL is fine */

struct sign_in_wait {                                /* the caller's storage */
    void (*ready)(void *arg, const struct err *err); /* err NULL: it can be signed now */
    void *arg;
    struct sign_in_wait *next;
};
/* True: it can be signed at once. False: ready is called later. */
bool sign_in_ready(struct sign_in *s, struct sign_in_wait *w);
void sign_in_forget(struct sign_in *s, struct sign_in_wait *w); /* fine if it does not wait */

#define SIGN_IN_HEADERS_MAX 4
/* Headers for one request, once it is ready; how many. `headers` are signed, too. */
size_t sign_in_headers(struct sign_in *s, struct arena *a, struct str url, struct str body,
                       const struct http_header *headers, size_t headers_count,
                       struct http_header out[SIGN_IN_HEADERS_MAX]);

#endif
