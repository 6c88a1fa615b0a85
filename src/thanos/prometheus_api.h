/* The sidecar's HTTP client for Prometheus. Samples are fetched as chunks by remote read. Label
 * names, label values and series without samples come from the HTTP API.
 *
 * The functions may be called on any thread and block it. Upstream: thanos pkg/promclient,
 * pkg/store/prometheus.go. */
#ifndef TOCSIN_THANOS_PROMETHEUS_API_H
#define TOCSIN_THANOS_PROMETHEUS_API_H

#include "io/http/client_config.h"
#include "model/storage/storage.h"

#include <stdatomic.h>

struct http_blocking;
struct prometheus_api;
struct prometheus_api_options {
    /* Everything that the options point to must outlive the client. */
    struct http_blocking *client;

    /* The base URL, such as http://localhost:9090, with an optional path prefix. */
    struct str url;
    const struct http_client_config *http;
    int64_t timeout_ms;       /* The timeout of requests that do not read series or labels. */
    const _Atomic bool *stop; /* Setting it cancels the requests in progress. */
};

/* Creates a client in the arena. It sends no request. */
struct prometheus_api *prometheus_api_new(struct arena *a,
                                          const struct prometheus_api_options *options);

/* Sends GET <url>/api/v1/<path> and returns the JSON of the "data" member in the arena. An error
 * includes the server's message, and is ERR_INVALID if the server rejected the request. */
MUST_CHECK bool prometheus_api_get(struct prometheus_api *api, struct arena *a,
                                   struct str path_and_query, struct str *data, struct err *err);

/* Returns the external labels of Prometheus's configuration, in the arena. */
MUST_CHECK bool prometheus_api_external_labels(struct prometheus_api *api, struct arena *a,
                                               struct labels *out, struct err *err);

/* Returns the time of the oldest sample in milliseconds, or INT64_MIN if there is none yet. */
MUST_CHECK bool prometheus_api_lowest_time(struct prometheus_api *api, int64_t *time_ms,
                                           struct err *err);

/* Returns the value of a command-line flag of Prometheus in the arena, or an empty string if there
 * is no such flag. */
MUST_CHECK bool prometheus_api_flag(struct prometheus_api *api, struct arena *a, struct str name,
                                    struct str *value, struct err *err);

/* Sends a small API request. Fails if there is no response or its status is 5xx. Other statuses are
 * accepted, because a proxy may block this path. */
MUST_CHECK bool prometheus_api_check_health(struct prometheus_api *api, struct err *err);

/* Sends POST <url>/-/reload. */
MUST_CHECK bool prometheus_api_reload(struct prometheus_api *api, struct err *err);

/* Returns a querier for a range of Unix milliseconds, in the arena. The caller closes it. */
struct querier *prometheus_api_querier(struct prometheus_api *api, struct arena *a, int64_t mint,
                                       int64_t maxt);

#endif
