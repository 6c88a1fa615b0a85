/* The Prometheus half: the store, its background thread, the query threads, and what /api/v1 needs of them.
 *
 * Thread: start, reload and stop on main. */
#ifndef TOCSIN_SERVER_PROMETHEUS_PROMETHEUS_H
#define TOCSIN_SERVER_PROMETHEUS_PROMETHEUS_H

#include "base/err.h"
#include "base/fs.h"
#include "base/metric.h"
#include "server/api/v1.h"
#include "server/config/config.h"
#include "server/lifecycle/process.h"
#include "server/lifecycle/reload.h"
#include "server/options/features.h"
#include "server/options/options.h"

unsigned prometheus_promql_features(const struct features *f); /* enum promql_features */

/* The flags that it would not start with; nothing is opened. */
MUST_CHECK bool prometheus_half_check(const struct options *o, struct fs *fs, struct err *err);

struct prometheus_half;
struct prometheus_half_options {
    const struct process *process;
    const struct config *config; /* the first; during the start only */
    struct str route_prefix;     /* "/a"; empty: none */
    struct wire_time started;
    struct storage_opening *replay; /* how far opening has come */
};
/* Opens the store (replay and repair included) and starts the threads. The flags are checked. *out is to be stopped after a failure,
 * too: its metrics are in the registry, which may be read until then. */
MUST_CHECK bool prometheus_half_start(const struct prometheus_half_options *options,
                                      struct prometheus_half **out, struct err *err);
struct api_v1 *prometheus_half_api(struct prometheus_half *p);
/* What this half tells to itself in other replicas, and hears from there. Any thread */
extern const struct str_list prometheus_half_mesh_keys;
void prometheus_half_heard(struct prometheus_half *p, struct str key, struct str bytes);
/* The end, in this order: no more StoreAPI and rules, and what they found is told; then the rest. NULL is fine in both. */
void prometheus_half_quiesce(struct prometheus_half *p, int64_t drain_ms);
void prometheus_half_stop(struct prometheus_half *p); /* closes the store; frees */

#endif
