/* The HA tracker as a part of the process: it is asked by requests, tells the mesh, and keeps its elections in a file, so that a restart
 * overturns none. The mesh is that of the alert half, or where there is none, one of its own by the same flags.
 *
 * Thread: start, stop on main; the rest on any. */
#ifndef TOCSIN_SERVER_PROMETHEUS_HA_TRACKER_H
#define TOCSIN_SERVER_PROMETHEUS_HA_TRACKER_H

#include "longterm/remote/receive.h"
#include "server/lifecycle/process.h"

#define HA_TRACKING_MESH_KEY "tocsin.ha"

struct ha_tracking;
MUST_CHECK bool ha_tracking_start(const struct process *p, struct ha_tracking **out,
                                  struct err *err);
void ha_tracking_stop(struct ha_tracking *h); /* NULL is fine */

void ha_tracking_heard(struct ha_tracking *h, struct str bytes); /* from a peer */
void ha_tracking_join(struct ha_tracking *h,
                      struct receiver_options *r); /* a receiver with these options asks it */

#endif
