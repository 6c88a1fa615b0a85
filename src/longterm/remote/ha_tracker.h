/* Pairs of Prometheus servers push the same samples: of each cluster one replica is elected and taken, the others are refused until it
 * has been silent for the failover time. Peers tell each other whom they elected, so that it does not matter whom a replica asks.
 *
 * Pure; one owner at a time. Upstream: Mimir pkg/distributor/ha_tracker.go, whose flags and times these are. */
#ifndef TOCSIN_LONGTERM_REMOTE_HA_TRACKER_H
#define TOCSIN_LONGTERM_REMOTE_HA_TRACKER_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"

struct ha_tracker_config {
    int64_t update_ms;   /* how old what is known of the elected one may be */
    int64_t failover_ms; /* how long it may be silent */
    size_t clusters_max;
};
struct ha_tracker;
struct ha_tracker *ha_tracker_new(const struct ha_tracker_config *c);
void ha_tracker_free(struct ha_tracker *t);

#define HA_NAME_BYTES_MAX 1024 /* of a cluster, of a replica */
enum ha_verdict {
    HA_TAKE,
    HA_REFUSE,
    HA_WAIT, /* it is not known yet whether the elected one lives: ask again */
    HA_TOO_MANY,
    HA_TOO_LONG,
};
/* A replica pushes. *elected: who is, valid until the next call. What peers should be told is appended to `news`. */
enum ha_verdict ha_tracker_ask(struct ha_tracker *t, struct str cluster, struct str replica,
                               wall_ms now, struct str *elected, struct buf *news);

/* All elections as bytes, for peers and for a file. */
void ha_tracker_write(const struct ha_tracker *t, struct buf *out);
/* Such bytes from elsewhere. ERR_CORRUPT: what came before the damage is merged. */
MUST_CHECK bool ha_tracker_merge(struct ha_tracker *t, struct str bytes, wall_ms now,
                                 struct err *err);

#endif
