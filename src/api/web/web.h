/* The HTTP router in front of the APIs. It handles authorization, the route prefix, lifecycle
 * endpoints, /metrics, the web UI, the limit on concurrent GET requests, compression and request
 * metrics. It performs no I/O: it turns a request value into a response value.
 *
 * Opening the storage can take minutes. During that time the router serves health checks, replay
 * progress and the web UI, and rejects Prometheus API requests with 503 as Prometheus does. All
 * other requests wait for web_open().
 *
 * web_handle() may run on any thread. struct web must be filled in before web_open(); afterwards
 * only its statistics and atomic fields change. */
#ifndef TOCSIN_API_WEB_WEB_H
#define TOCSIN_API_WEB_WEB_H

#include "api/api.h"
#include "api/web/audit.h"
#include "api/web/rejection_log.h"
#include "base/metric.h"
#include "base/stopwatch.h"
#include "base/str.h"
#include "io/http/proxy_auth.h"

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

/* Metrics of the Prometheus component. The handler label is the route pattern. */
struct web_prometheus_stats {
    struct metric_vec *requests; /* Labels: handler, code. */

    /* Label: handler. The size of streamed bodies is not recorded. */
    struct metric_vec *duration, *size;
    struct gauge ready;
};
extern const struct metric_desc web_prometheus_metrics[];
extern const size_t web_prometheus_metrics_count;

struct ack_link_keys;
struct web;

/* One request. The caller allocates it in the request's arena and sets req, res, access, the times,
 * finish and carrier in `call`. */
struct web_call {
    struct api_call call;
    void (*finish)(
        struct api_call *call); /* The caller's finish callback, which the router wraps. */
    struct web *web;
    struct stopwatch watch;
    struct str handler;     /* The value of the handler label in metrics. */
    bool is_plain_loopback; /* The caller copies it from the exchange. */
    bool has_route;         /* Authorization has found a route for the request. */
    bool holds_get_slot;    /* The request counts toward web.get_limit. */
    bool is_api;            /* API responses are excluded from the Alertmanager size histogram. */
    bool is_v1;             /* For /api/v1, the handler label comes from the matched route. */
    struct str v1_path;     /* The path of a forwarded request to /api/v1, otherwise empty. */
    struct web_call *next;  /* The next request that waits for startup. */
};

/* How the main process of a combined server reaches the metrics process. The callbacks may be
 * called on any thread, and they call `done` once, with the call as its first argument, on any
 * thread. */
struct web_metrics_process {
    void *arg;
    bool has_ruler_api;

    /* Forwards the request. If ok is set, call->res holds the response. */
    void (*forward)(void *arg, struct api_call *call, void (*done)(void *call, bool ok));

    /* Works as api.fetch does. */
    void (*fetch)(void *arg, struct api_call *call, struct str target,
                  void (*done)(void *call, struct str body));

    /* Appends the metrics of both processes to out. `child` is empty if they are unavailable. */
    void (*merge_metrics)(void *arg, struct str own, struct str child, struct buf *out);

    /* Returns true if this request for /-/ready must fail because of the metrics process. */
    bool (*blocks_readiness)(void *arg, struct api_call *call);
};

struct web {
    struct api *api; /* The Alertmanager component, or NULL if it does not run. */

    /* The backend for reloads and the configuration. It exists in every role. */
    struct api *control;
    struct api_v1 *v1;       /* The Prometheus component, or NULL if it does not run. */
    struct str prefix;       /* The route prefix: empty, or of the form "/x". */
    struct str origin;       /* The origin of the external URL, such as "https://host", or empty. */
    struct str_list hosts;   /* The result of own_hosts_find(). */
    struct proxy_auth login; /* --web.user-header, which names the author while roles are off. */
    struct ack_link_keys *ack_link_keys; /* NULL without the Alertmanager component. */
    struct audit_log audit;
    struct rejection_log rejections;

    /* The maximum number of concurrent GET requests to /api/v2. It must be positive. */
    int get_limit;
    struct metric_registry *registry;

    /* Adds the metrics of the sender processes to the text of the registry. May be NULL. */
    void (*add_sender_metrics)(void *arg, struct buf *exposition);

    /* Allows /-/reload without --web.enable-lifecycle, as Alertmanager does. */
    bool lifecycle_open;
    bool lifecycle_enabled; /* --web.enable-lifecycle */

    /* Reports readiness. If the server is not ready, it may append a reason to why. */
    bool (*ready)(void *arg, struct buf *why);
    void (*quit)(void *arg);
    void *arg;

    /* Set in the main process in combined mode. `v1` is then early_v1, which responds while the
     * metrics process is down. */
    const struct web_metrics_process *metrics_process;
    bool is_metrics_process; /* This router also serves the main process's internal requests. */
    struct str version;      /* tocsin's version, for the fallback front page. */
    struct api_v1 *early_v1; /* Serves /api/v1 while the Prometheus component is starting. */

    /* If not NULL, receives each measured request for further metrics, on the thread that finishes
     * it. `labels` holds the route, the method in lower case, and the status. */
    void (*observe)(void *arg, const struct str labels[3], double seconds);
    void *observe_arg;
    struct web_stats stats;
    struct web_prometheus_stats prometheus_stats;
    atomic_int gets;

    /* The list of requests that wait for startup, or a sentinel from web.c once startup has ended.
     */
    _Atomic(struct web_call *) waiting;
};

/* Normalizes a flag value such as "x/" to the form of web.prefix. */
struct str web_prefix(struct arena *arena, struct str flag);

/* Implements http_server_config.identify_url for the path of acknowledgement links. */
bool web_identify_url(void *web, const struct http_request *req, struct access_identity *identity);

/* Authorizes a request from its headers and returns its class. body_bytes is the announced length
 * of the body, or UINT64_MAX if that is unknown. If the request is denied, the function fills in
 * the response and returns CLASS_NONE, without finishing the call. May be called on any thread. */
enum request_class web_admit(struct web *web, struct web_call *request, uint64_t body_bytes);

/* Routes an admitted request. The call's finish callback runs exactly once, possibly later on
 * another thread. */
void web_handle(struct web *web, struct web_call *request);

/* Writes the audit record, if one is due, for a request that the HTTP server has rejected, and
 * logs and counts a lost post of alerts. The caller sets req, res, access and now in the call. May
 * be called on any thread. */
void web_record_rejection(struct web *web, struct api_call *call);

/* Calls visit for each entry of all route tables. The entry's pattern is relative to base, which is
 * a path such as "/api/v2" or empty. The reference and the test of the roles derive from this. */
void web_visit_routes(void (*visit)(void *arg, struct str base, const struct api_route *route),
                      void *arg);

/* Marks startup as complete and handles the waiting requests. */
void web_open(struct web *web);

/* Marks startup as aborted. Waiting and later requests receive 503. */
void web_close(struct web *web);

#endif
