/* One request to a far end, repeated until it is taken or refused for good: 5xx, no answer, and 429 if the configuration says so,
 * are tried again after a pause that doubles, or after what Retry-After says.
 *
 * Thread: the sender's. Upstream: storage/remote/client.go, queue_manager.go (sendWriteRequestWithBackoff). */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_POST_IO_H
#define TOCSIN_LONGTERM_REMOTE_SEND_POST_IO_H

#include "base/stopwatch.h"
#include "io/http_client/http_client.h"
#include "io/http_client/keepalive_client.h"
#include "longterm/remote/remote_config.h"
#include "longterm/remote/send/auth_io.h"

enum post_end {
    POST_TAKEN,
    POST_REFUSED,
    POST_UNSUPPORTED, /* the far end does not know this version: 415, or an answer as if nothing had been sent */
    POST_EMPTY, /* nothing of it is left to be sent */
};
struct post_result {
    enum post_end end;
    int status;
    bool counted;        /* it said what was written */
    uint64_t written[3]; /* samples, histograms, exemplars */
    struct err err;      /* unless it was taken */
};
struct post {
    /* The caller's. */
    struct loop *loop;
    struct http_client *client;
    struct str user_agent; /* the client's */
    struct sign_in *sign_in;
    const struct remote_write_config *config;
    struct buf body;
    bool v2;
    void (*again)(void *arg, const struct err *why,
                  int64_t pause_ms); /* it failed; before the pause */
    bool (*renew)(
        void *arg); /* before a repetition: may write the body anew; false: nothing is left */
    void (*answered)(void *arg, double seconds); /* after each attempt */
    void (*done)(void *arg, const struct post_result *r);
    void *arg;

    struct arena arena; /* headers */
    struct http_call call;
    struct addr reached;    /* by the client, with the last attempt; no port: not so */
    struct http_line *line; /* to there; NULL: none */
    struct buf line_url,
        line_bytes; /* what that was asked for, if a line would do; the request, and then the answer's body */
    struct loop_timer timer;
    struct sign_in_wait wait;
    struct stopwatch watch;
    unsigned attempt;
    int64_t pause_ms;
    bool under_way;
    bool connected; /* the last attempt was answered */
    bool led_away;  /* the client's last answer came by a redirect */
    bool failing;   /* the last attempt failed and another one follows */
    bool waiting;   /* for sign_in */
};
void post_init(struct post *p);  /* p zeroed; once */
void post_start(struct post *p); /* done is never called from within */
/* Before the old one is freed. */
void post_sign_in(struct post *p, struct sign_in *s);
void post_cancel(struct post *p); /* done is not called; fine if nothing is under way */
void post_deinit(struct post *p);

/* What Retry-After asks for in ms: seconds or a date; 0: nothing sensible. */
int64_t post_retry_after(struct str value, wall_ms now);

#endif
