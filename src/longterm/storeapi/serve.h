/* Implements the server side of the StoreAPI over any source of series: a local TSDB, a bucket, or
 * other stores.
 *
 * For each request, the source opens a set of parts. Each part has external labels, which override
 * the labels of its series. Matchers on external labels are evaluated here, and the others are
 * passed to the parts. Series are sent in the order of their final labels. Unless the source is a
 * leaf, series that are equal without their replica labels become one series with all their chunks.
 *
 * Each request runs on one thread, which may be any. Upstream: thanos pkg/store/prometheus.go,
 * bucket.go, tsdb.go. */
#ifndef TOCSIN_LONGTERM_STOREAPI_SERVE_H
#define TOCSIN_LONGTERM_STOREAPI_SERVE_H

#include "longterm/storeapi/messages.h"

struct store_part {
    struct labels external;  /* sorted */
    struct querier *querier; /* Covers the range of the request. store_serve() closes it. */

    /* If the part is a block of a bucket, its resolution and the first and last time in it. */
    int64_t resolution_ms, mint, maxt;
};

/* Sends one response message. Returns false if the client has gone away. */
typedef bool store_send(void *arg, struct str message);
struct store_source {
    /* Opens the parts for the range and resolution of the request, allocating from the arena. A
     * part that cannot be opened causes a warning, or an error if request->abort is set. */
    bool (*open)(void *arg, struct arena *arena, const struct store_request *request,
                 struct store_part **parts, size_t *n, struct strs *warnings, struct err *err);
    void (*info)(void *arg, struct arena *arena, struct store_info *out);

    /* Returns, in the arena, the "data" member of the response to GET /api/v1/<path> and the
     * external labels. If NULL, the metadata APIs are not served. */
    bool (*api_get)(void *arg, struct arena *arena, struct str path, struct str *data,
                    struct labels *external, struct err *err);

    /* Serves other methods, such as thanos.Query, or is NULL. A nonzero *stop cancels the query.
     * Returns false if the method is unknown. */
    bool (*query)(void *arg, struct str method, struct str message, const _Atomic int *stop,
                  store_send *send, void *send_arg, int *status, struct err *err);
    void *arg;

    /* Limits for one request; 0 means no limit. Samples are counted by whole chunks. */
    uint64_t series_max, samples_max;

    /* The source has one set of external labels. As in a Thanos sidecar, a request that matches
     * only on those is an error. */
    bool is_leaf;
};

/* Serves one gRPC call. Sets *status to the gRPC status code and, unless that is 0, sets err.
 * memory_max limits the bytes that are used to collect series. */
void store_serve(const struct store_source *source, struct str method, struct str message,
                 size_t memory_max, const _Atomic int *stop, store_send *send, void *arg,
                 int *status, struct err *err);

#endif
