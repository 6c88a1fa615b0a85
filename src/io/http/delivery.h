/* Decides what the response to a notification or a remote write request means.
 *
 * The status alone does not tell. A proxy whose session has expired shows or redirects to its login
 * page, which has status 200. The redirects of a call and its last page are therefore judged first.
 * The functions keep no state and may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_DELIVERY_H
#define TOCSIN_IO_HTTP_DELIVERY_H

#include "base/err.h"

enum delivery_verdict { DELIVERY_DONE, DELIVERY_RETRY, DELIVERY_REFUSED };

/* What the redirects of a call have done. Without one, only ends_in_html can be set. */
struct http_redirects {
    bool were_followed;
    int body_dropped_by; /* The status after which the request continued without its body. */
    bool has_moved;      /* http_call.follows_moves has kept the body. */
    bool changed_path;   /* The last URL has another path than the first, besides a final slash. */
    bool changed_host;
    bool ends_in_html; /* Without a redirect, it takes a request with a body, and status 2xx. */
};

/* What a kind of endpoint may respond. */
struct delivery_rules {
    /* The endpoint is a webhook, and thus any program. It may redirect to its result after it has
     * processed a request, and may respond in HTML. An API does neither. */
    bool is_webhook;

    /* A 3xx status that was not followed is temporary. */
    bool retries_redirects;

    /* The statuses below 500 that are temporary. Unused entries are 0. */
    int temporary[6];
};

/* Returns false and sets err if the response does not come from the endpoint that had to get the
 * request. That is a temporary failure, whatever the status. */
[[nodiscard]] bool delivery_check_redirects(const struct delivery_rules *rules,
                                            const struct http_redirects *redirects,
                                            struct err *err);

/* Classifies the status of a response that has passed delivery_check_redirects(). */
enum delivery_verdict delivery_judge_status(const struct delivery_rules *rules, int status);

#endif
