/* Serves local storage through the Thanos StoreAPI on --grpc-address. Thanos queriers see the
 * server as a sidecar. The functions must be called on the main thread. */
#ifndef TOCSIN_SERVER_PROMETHEUS_STORE_API_H
#define TOCSIN_SERVER_PROMETHEUS_STORE_API_H

#include "api/prometheus/v1.h"
#include "base/fs.h"
#include "server/runtime/options.h"
#include "server/runtime/process.h"

struct store_api {
    const struct process *process;

    struct query_watchdog *watchdog;
    struct api_v1 *api;          /* Requests read only its TSDB, never data from other servers. */
    struct sample_copy *copy;    /* NULL if the server has no replicas to serve. */
    struct store_server *server; /* Stop it with store_server_stop(). NULL if no address is set. */
};

/* Checks the TLS settings of the gRPC server. */
MUST_CHECK bool store_api_check(const struct options *flags, struct fs *fs, struct err *err);

/* Starts the server if an address is set. The caller must have set all fields except `server`. */
MUST_CHECK bool store_api_start(struct store_api *store, struct err *err);

#endif
