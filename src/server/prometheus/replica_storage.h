/* What replicas scraped while this server was away: a storage over the one here, which for those times asks the other members of the mesh, by
 * StoreAPI. A replica's external labels are ours but for those that --query.replica-label names.
 *
 * Who is a member is asked of the alert half; a member is a store at the port of our own --grpc-address. When this server was away is found out at each
 * start, from the last sample that is there, and kept in <data>/away: a line each, "<from> <to>" in ms.
 *
 * People's queries only: rules do not wait for others. A replica that fails costs a warning.
 *
 * Thread: start, quiesce and stop on main; the storage any. */
#ifndef TOCSIN_SERVER_PROMETHEUS_REPLICA_STORAGE_H
#define TOCSIN_SERVER_PROMETHEUS_REPLICA_STORAGE_H

#include "model/storage/storage.h"
#include "server/lifecycle/process.h"

struct replica_reading;
struct replica_reading_options {
    const struct process *process;
    struct storage *inner;
    wall_ms last, now;    /* the last sample in the store (INT64_MIN: none), and now */
    int64_t interval_ms;  /* of scrapes */
    int64_t retention_ms; /* what is older is not missed; 0: nothing is too old */
};
/* *out is NULL if no label is named, or there is no alert half. */
MUST_CHECK bool replica_reading_start(const struct replica_reading_options *o,
                                      struct replica_reading **out, struct err *err);
struct storage *replica_reading_storage(struct replica_reading *r);
void replica_reading_quiesce(
    struct replica_reading *r); /* the alert half ends: it is not asked any more. NULL is fine */
void replica_reading_stop(struct replica_reading *r); /* no querier is open; NULL is fine */

#endif
