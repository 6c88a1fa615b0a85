/* A querier for one remote read endpoint. The protocol returns only series, so label names, label
 * values, exemplars and metadata are empty.
 *
 * Each select is one request. The whole response is held in memory and charged to the query
 * (resource/query_account.h). Any thread may use a querier, and it blocks during the request. The
 * corresponding upstream code is storage/remote/client.go. */
#ifndef TOCSIN_REMOTE_QUERIER_IO_H
#define TOCSIN_REMOTE_QUERIER_IO_H

#include "model/storage/storage.h"
#include "remote/remote_config.h"

#include <stdatomic.h>

/* The unsent requests of queriers that have the same arena, client and stop flag, and that are
 * closed together. Reading the first series of any of their sets sends all requests at once. A
 * zeroed struct is empty. */
struct remote_batch {
    struct http_call **calls;
    size_t n, capacity;
};

struct http_blocking;
struct remote_querier_options {
    struct http_blocking *http;
    struct remote_batch *batch; /* If NULL, each select waits for its response. */
    const struct remote_read_config *config;

    /* If filter_external_labels is set, these are added as matchers and removed from the results.
     */
    struct labels external;

    /* Cancels requests when it becomes true. If NULL, only the timeout applies. */
    const _Atomic bool *stop;
    void (*closed)(void *owner); /* Called when the querier is closed. May be NULL. */
    void *owner;
};

/* Creates a querier in the arena for mint to maxt, in milliseconds. Everything that the options
 * point to must outlive it. */
struct querier *remote_querier(struct arena *arena, const struct remote_querier_options *options,
                               int64_t mint, int64_t maxt);

#endif
