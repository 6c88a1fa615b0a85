/* The HA tracker as a part of the process: it is asked by requests, tells the mesh, and keeps its elections in a file, so that a restart
 * overturns none. The mesh is that of the alert half, or where there is none, one of its own by the same flags.
 *
 * Thread: start, stop on main; the rest on any. */
#ifndef TOCSIN_PROMETHEUS_HA_TRACKING_H
#define TOCSIN_PROMETHEUS_HA_TRACKING_H

#include "base/fs.h"
#include "base/metric.h"
#include "io/loop.h"
#include "process/options.h"
#include "process/web_access.h"
#include "remote/receive.h"

#define HA_TRACKING_MESH_KEY "tocsin.ha"

struct ha_tracking;
struct ha_tracking_options {
    const struct options *options;
    const struct web_access *web;
    struct fs *fs;
    struct metric_registry *registry;
    struct loop_metrics *loop_metrics;
    struct mailbox_metrics *mailbox_metrics;
    uint64_t seed;
    void (*tell)(void *arg, struct str key, struct str bytes); /* to the mesh that there is; NULL: there is none */
    void *arg;
};
MUST_CHECK bool ha_tracking_start(const struct ha_tracking_options *o, struct ha_tracking **out, struct err *err);
void ha_tracking_stop(struct ha_tracking *h); /* NULL is fine */

void ha_tracking_heard(struct ha_tracking *h, struct str bytes); /* from a peer */
void ha_tracking_join(struct ha_tracking *h, struct receiver_options *r); /* a receiver with these options asks it */

#endif
