/* Deduplicates remote write from highly available Prometheus pairs. One replica of each cluster is
 * elected and its requests are accepted. The other replicas are rejected until the elected one has
 * sent nothing for the failover timeout. Peers exchange their elections, so a replica gets the same
 * decision from each of them.
 *
 * The tracker does no I/O, and the caller must serialize access. The flags and timeouts match
 * Mimir's pkg/distributor/ha_tracker.go. */
#ifndef TOCSIN_REMOTE_HA_TRACKER_H
#define TOCSIN_REMOTE_HA_TRACKER_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"

struct ha_tracker_config {
    /* The interval at which the last-seen time of the elected replica is updated. */
    int64_t update_ms;
    int64_t failover_ms; /* The inactivity after which another replica may be elected. */
    size_t clusters_max;
};
struct ha_tracker;
struct ha_tracker *ha_tracker_new(const struct ha_tracker_config *config);
void ha_tracker_free(struct ha_tracker *tracker);

#define HA_NAME_BYTES_MAX 1024 /* The limit for the name of a cluster or replica. */
enum ha_result {
    HA_ACCEPT,
    HA_REJECT,
    /* It is not yet known whether the elected replica is alive. The sender should retry. */
    HA_WAIT,
    HA_TOO_MANY,
    HA_TOO_LONG,
};

/* Decides whether to accept a request from a replica, and elects it if appropriate. Unless a limit
 * is exceeded, *elected is set to the elected replica and is valid until the next call. Records to
 * broadcast to peers are appended to `updates`. */
enum ha_result ha_tracker_check(struct ha_tracker *tracker, struct str cluster, struct str replica,
                                wall_ms now, struct str *elected, struct buf *updates);

/* Appends all elections to out, in the format for peers and for the state file. */
void ha_tracker_write(const struct ha_tracker *tracker, struct buf *out);

/* Merges encoded elections. Fails with ERR_CORRUPT on invalid input; the records before the error
 * stay merged. */
MUST_CHECK bool ha_tracker_merge(struct ha_tracker *tracker, struct str bytes, wall_ms now,
                                 struct err *err);

#endif
