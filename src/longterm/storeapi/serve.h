/* The answering side of StoreAPI, over whatever has series: a server's store, a bucket's blocks, other stores.
 *
 * A source is opened for a request as parts, each with external labels of its own, which override those of its series. What is asked of
 * external labels is decided here; the rest is asked of the parts. Answers come in the order of their final labels; series that are equal once
 * the replicas' labels are gone become one, with the chunks of all.
 *
 * Thread: any, one a request. Upstream: thanos pkg/store/prometheus.go, bucket.go, tsdb.go. */
#ifndef TOCSIN_LONGTERM_STOREAPI_SERVE_H
#define TOCSIN_LONGTERM_STOREAPI_SERVE_H

#include "longterm/storeapi/messages.h"

struct store_part {
    struct labels external;  /* sorted */
    struct querier *querier; /* of the request's range; closed by whoever serves */
    int64_t resolution_ms;   /* of a bucket's block */
};
/* Sends one message of the answer; false: nobody wants it any more. */
typedef bool store_send(void *arg, struct str message);
struct store_source {
    /* The parts that touch the request's range, in its resolution, in the arena. A part that cannot be opened is left out with a warning, or is
     * an error if q->abort. */
    bool (*open)(void *arg, struct arena *a, const struct store_request *q, struct store_part **v,
                 size_t *n, struct strs *warnings, struct err *err);
    void (*info)(void *arg, struct arena *a, struct store_info *out);
    /* What Prometheus's HTTP API answers to GET /api/v1/<path>, its member "data", and the external labels, both in the arena: for rules, targets,
     * metadata, exemplars, statistics. NULL: such calls are not served. */
    bool (*ask)(void *arg, struct arena *a, struct str path, struct str *data,
                struct labels *external, struct err *err);
    /* Answers queries (thanos.Query); *stop is not 0 when it has to end. False: the method is none of them. NULL: there are none. */
    bool (*query)(void *arg, struct str method, struct str message, const _Atomic int *stop,
                  store_send *send, void *send_arg, int *status, struct err *err);
    void *arg;
    uint64_t series_max,
        samples_max; /* of one request, which fails beyond them; samples count by whole chunks. 0: any number */
    bool
        is_leaf; /* one set of external labels: a request that asks for nothing else is an error, as a sidecar has it */
};

/* Answers a call by its method and message. *status: of gRPC; with a text in err unless it is 0. */
void store_serve(const struct store_source *s, struct str method, struct str message,
                 size_t memory_max, const _Atomic int *stop, store_send *send, void *arg,
                 int *status, struct err *err);

#endif
