/* The door in front of the APIs: which path is meant, the prefix, lifecycle, /metrics, the front page, the limit of concurrent
 * GETs, compression, and what is measured about requests. Pure: a request value in, a response value out.
 *
 * While the store is being opened, which may take minutes, the door is ajar: whether the process lives, how far it has come and
 * the pages are answered, Prometheus's API is refused as upstream refuses it, and whatever else comes waits for web_open().
 *
 * Thread: web_handle runs on any thread; the struct is filled before web_open() and then only its stats move. */
#ifndef TOCSIN_SERVER_WEB_WEB_H
#define TOCSIN_SERVER_WEB_WEB_H

#include "base/metric.h"
#include "base/stopwatch.h"
#include "base/str.h"
#include "io/http/proxy_auth.h"
#include "server/api/api.h"

#include <stdatomic.h>
#include <stdbool.h>

struct web_stats {
    struct metric_vec *duration; /* alertmanager_http_request_duration_seconds */
    struct metric_vec *size;     /* alertmanager_http_response_size_bytes */
    struct gauge in_flight;      /* alertmanager_http_requests_in_flight{method="get"} */
    struct counter limit_exceeded;
};
extern const struct metric_desc web_metrics[];
extern const size_t web_metrics_count;

struct web_prometheus_stats {           /* with the Prometheus half; handlers are its routes */
    struct metric_vec *requests;        /* handler, code */
    struct metric_vec *duration, *size; /* handler; the size of what is known before it is sent */
    struct gauge ready;
};
extern const struct metric_desc web_prometheus_metrics[];
extern const size_t web_prometheus_metrics_count;

struct web;
/* One request; app makes it in the request's arena, fills req, res, now, finish and carrier of `call`, and hands it in. */
struct web_call {
    struct api_call call;
    void (*finish)(struct api_call *c); /* the call's own, behind the door's */
    struct web *web;
    struct stopwatch watch;
    struct str handler;    /* label value */
    bool counted;          /* holds one of the GET slots */
    bool is_api;           /* the size of its answers is not measured */
    bool is_v1;            /* of /api/v1, whose routes name its requests */
    struct web_call *next; /* of those that wait for the start's end */
};

struct web {
    struct api *api;         /* the alert half; NULL: it does not run */
    struct api *control;     /* who is asked to reload, whichever halves run */
    struct api_v1 *v1;       /* the Prometheus half; NULL: it does not run */
    struct str prefix;       /* "" or "/x" */
    struct http_login login; /* who asks, by a proxy's word */
    int get_limit;           /* concurrent API GETs; > 0 */
    struct metric_registry *registry;
    bool lifecycle_open;    /* /-/reload without --web.enable-lifecycle (the alert half alone) */
    bool lifecycle_enabled; /* --web.enable-lifecycle */
    bool (*ready)(void *arg, struct buf *why); /* if not, `why` may get a reason */
    void (*quit)(void *arg);
    void *arg;
    struct str version;      /* of tocsin, for the front page */
    struct api_v1 *early_v1; /* what is known of the Prometheus half while it starts */
    struct web_stats stats;
    struct web_prometheus_stats prometheus_stats;
    atomic_int gets;
    _Atomic(struct web_call *)
        waiting; /* for the start's end; web.c has two values that say that it is over */
};

struct str web_prefix(struct arena *a, struct str flag); /* "x/" as web.prefix wants it */

void web_handle(struct web *w, struct web_call *c);
void web_open(struct web *w); /* everything runs: who waited is answered */
void web_close(
    struct web *w); /* instead: the start was given up, 503 for who waits and whoever comes */

#endif
