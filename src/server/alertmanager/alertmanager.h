/* The alert half: the threads that receive, gossip, decide and send, wired to each other, and the configuration that they act on.
 *
 * Thread: start, quiesce, stop on main; ask on any. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_ALERTMANAGER_H
#define TOCSIN_SERVER_ALERTMANAGER_ALERTMANAGER_H

#include "base/err.h"
#include "server/alertmanager/gossip_thread.h"
#include "server/api/api.h"

struct alert_half;
/* Restores the stores, binds the mesh and starts the threads. Nothing is notified and nobody joined before the first
 * configuration is committed. *out is to be stopped and freed after a failure, too: its metrics may be read until then. */
MUST_CHECK bool alert_half_start(const struct process *p, const struct mesh_thread_options *mesh,
                                 struct alert_half **out, struct err *err);
void alert_half_tell(void *alert_half, struct str key,
                     struct str bytes); /* to the mesh, if there is one; any thread */
void alert_half_ask(void *alert_half, struct api_ask *q); /* any thread */
/* Would a silence be accepted now? If not, `why` gets the reason. Any thread. */
bool alert_half_is_ready(struct alert_half *h, struct buf *why);
/* What this node's own rules are to the alert store of every node (alert/store.h, voices). */
uint64_t alert_half_source(const struct alert_half *h);
/* Provides the route labels that the API reports for a group; see api.h. */
struct labels alert_half_route_labels(void *arg, struct arena *a, const struct dispatch_view *v,
                                      const struct dispatch_group_row *g);

/* The end, in this order; NULL is fine in each. */
void alert_half_quiesce(struct alert_half *h,
                        int64_t drain_ms);  /* no more flushes; attempts in flight may end */
void alert_half_stop(struct alert_half *h); /* leaves the cluster, writes the snapshots */
void alert_half_free(struct alert_half *h); /* once no request is held any more */

#endif
