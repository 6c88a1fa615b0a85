/* The Prometheus beside a sidecar, asked over HTTP: who it is, and as a querier what it has. Series come by remote read, in chunks as they
 * are stored; names, values and series without samples from its API.
 *
 * Thread: any, which waits. Upstream: thanos pkg/promclient, pkg/store/prometheus.go. */
#ifndef TOCSIN_SERVER_THANOS_PROMETHEUS_API_H
#define TOCSIN_SERVER_THANOS_PROMETHEUS_API_H

#include "io/http/client_config.h"
#include "model/storage/storage.h"

#include <stdatomic.h>

struct http_blocking;
struct prometheus_api;
struct prometheus_api_options {
    struct http_blocking *line; /* outlives it, as all here */
    struct str url;             /* http://localhost:9090, perhaps with a prefix */
    const struct http_client_config *http;
    int64_t timeout_ms;       /* of one question about itself */
    const _Atomic bool *stop; /* true: what is under way ends */
};
struct prometheus_api *prometheus_api_new(struct arena *a, const struct prometheus_api_options *o);

/* What its API says to GET <url>/api/v1/<path>: the member "data" as JSON, in the arena. An error has its words, and ERR_INVALID where it
 * found the question bad. */
MUST_CHECK bool prometheus_api_get(struct prometheus_api *p, struct arena *a,
                                   struct str path_and_query, struct str *data, struct err *err);

MUST_CHECK bool prometheus_api_external_labels(struct prometheus_api *p, struct arena *a,
                                               struct labels *out, struct err *err);
/* Of the oldest sample; INT64_MIN while it has no block. */
MUST_CHECK bool prometheus_api_lowest_time(struct prometheus_api *p, int64_t *t, struct err *err);
/* The value of a flag of its command line, in the arena; empty: it has none of that name. */
MUST_CHECK bool prometheus_api_flag(struct prometheus_api *p, struct arena *a, struct str name,
                                    struct str *value, struct err *err);

/* POST <url>/-/reload. */
MUST_CHECK bool prometheus_api_reload(struct prometheus_api *p, struct err *err);

struct querier *prometheus_api_querier(struct prometheus_api *p, struct arena *a, int64_t mint,
                                       int64_t maxt);

#endif
