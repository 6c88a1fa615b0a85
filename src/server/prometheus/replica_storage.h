/* A storage that fills this server's downtime with the samples that its replicas scraped. For those
 * periods it queries the other cluster members through the StoreAPI. A replica has the same
 * external labels as this server, except for those named by --query.replica-label.
 *
 * The Alertmanager component provides the list of members, and each is contacted at the port of the
 * local --grpc-address. Downtime is detected at each start from the newest stored sample. It is
 * recorded in <data>/away, one line "<from> <to>" per period, in Unix milliseconds.
 *
 * Only API queries use this storage, so rules never wait for a replica. A failing replica results
 * in a warning.
 *
 * Start and stop must be called on the main thread. Any thread may use the storage. */
#ifndef TOCSIN_SERVER_PROMETHEUS_REPLICA_STORAGE_H
#define TOCSIN_SERVER_PROMETHEUS_REPLICA_STORAGE_H

#include "model/storage/storage.h"
#include "server/runtime/process.h"

struct replica_storage;
struct replica_storage_options {
    const struct process *process;
    struct storage *inner;

    /* The newest stored timestamp (INT64_MIN if there is none), and the current time. */
    wall_ms last, now;
    int64_t interval_ms;  /* The scrape interval. */
    int64_t retention_ms; /* Older downtime is ignored. 0 means no limit. */
};

/* Records the latest downtime and starts discovering replicas. *out is NULL if no replica label is
 * set or the Alertmanager component does not run. */
MUST_CHECK bool replica_storage_start(const struct replica_storage_options *options,
                                      struct replica_storage **out, struct err *err);

/* Returns the storage interface, which is valid until replica_storage_stop(). */
struct storage *replica_storage_get(struct replica_storage *replicas);

/* Frees replicas, which may be NULL. No querier may be open. */
void replica_storage_stop(struct replica_storage *replicas);

#endif
