/* Peer status messages let any replica show whether the cluster is consistent, and provide the
 * clock readings for the cluster time.
 *
 * Each replica broadcasts its status every PEER_STATUS_INTERVAL_MS and shortly after it changes. A
 * replica that shuts down announces it. One that is no longer a member and made no such
 * announcement is reported as missing.
 *
 * The code does no I/O and must be used on the alert thread. The table holds up to
 * PEER_STATUS_PEERS_MAX peers and evicts the least recently seen. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_PEER_STATUS_H
#define TOCSIN_SERVER_ALERTMANAGER_PEER_STATUS_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/compiler.h"
#include "server/api/backend.h"

#define PEER_STATUS_GOSSIP_KEY  "tocsin.node"
#define PEER_STATUS_INTERVAL_MS 15000
#define PEER_STATUS_DELAY_MS    200
#define PEER_STATUS_PEERS_MAX   1024

/* Appends the status message of n, without the fields that the receiver derives. agreed means that
 * `now` matches the last cluster time. leaving means that the node is shutting down and must not be
 * reported as missing. */
void peer_status_encode(struct buf *out, const struct api_node *n, wall_ms now, bool agreed,
                        bool leaving);

struct peer_status_table;

/* Creates an empty table. A peer that has not been seen for missing_ms is removed. */
struct peer_status_table *peer_status_table_new(int64_t missing_ms);
void peer_status_table_free(struct peer_status_table *table);

/* Stores a peer's status message and ignores a malformed one. Each address has one entry, so that
 * no clock counts twice: a peer that restarts under a new name replaces its old entry. Messages
 * from `self` are ignored. A restarted node receives those while it still considers its old name a
 * member. */
void peer_status_receive(struct peer_status_table *table, mono_ms now, wall_ms wall,
                         struct str self, struct str message);

/* Reports that this process was suspended, so the next messages may be old. */
void peer_status_paused(struct peer_status_table *table, mono_ms now);

/* Sets q->nodes to this node, the members and the missing peers, sorted by name and allocated in
 * the arena. */
void peer_status_list(struct peer_status_table *table, struct arena *a, mono_ms now,
                      const struct api_cluster *members, const struct api_node *self,
                      struct api_op *q);

/* Sets *at_zero to the median clock, expressed as the wall time at monotonic time 0. Returns true
 * if a majority of at least two replicas, counting this one, are within apart_ms of it. */
MUST_CHECK bool peer_status_majority_clock(const struct peer_status_table *table, mono_ms now,
                                           wall_ms wall, int64_t apart_ms, wall_ms *at_zero);

/* Sets *at_zero to the clock of a peer that matches the last cluster time, for a node that started
 * too late to see a majority. Returns false if there is no such peer. */
MUST_CHECK bool peer_status_cluster_time(const struct peer_status_table *table, mono_ms now,
                                         wall_ms *at_zero);

#endif
