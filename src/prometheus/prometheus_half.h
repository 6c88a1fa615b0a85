/* The Prometheus half: the store, its background thread, the query threads, and what /api/v1 needs of them.
 *
 * Thread: start, reload and stop on main. */
#ifndef TOCSIN_PROMETHEUS_PROMETHEUS_HALF_H
#define TOCSIN_PROMETHEUS_PROMETHEUS_HALF_H

#include "api/v1.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/metric.h"
#include "config/config.h"
#include "process/features.h"
#include "process/options.h"
#include "process/reload.h"
#include "process/web_access.h"

unsigned prometheus_promql_features(const struct features *f); /* enum promql_features */

/* The flags that it would not start with; nothing is opened. */
MUST_CHECK bool prometheus_half_check(const struct options *o, struct fs *fs, struct err *err);

struct prometheus_half;
struct prometheus_half_options {
    const struct options *options;
    const struct features *features;
    void (*tell_mesh)(void *arg, struct str key, struct str bytes); /* to the other replicas, by the alert half's mesh; NULL: it has none */
    void *tell_arg;
    const struct config *config;
    const struct web_access *web;
    struct fs *fs;
    struct loop *loop; /* main's */
    uint64_t seed;
    struct str hostname, external_url;
    struct str route_prefix; /* "/a"; empty: none */
    struct wire_time started;
    struct metric_registry *registry;
    struct loop_metrics *loop_metrics;
    struct mailbox_metrics *mailbox_metrics;
    void (*ask_alerts)(void *arg, struct api_ask *q); /* the alert half of this process; NULL: none */
    void *ask_arg;
    uint64_t alert_source; /* alert_half_source() */
    struct reload *reload; /* it adds itself as a participant */
    struct storage_opening *replay; /* how far opening has come */
};
/* Opens the store (replay and repair included) and starts the threads. The flags are checked. */
MUST_CHECK struct prometheus_half *prometheus_half_start(const struct prometheus_half_options *options, struct err *err);
struct api_v1 *prometheus_half_api(struct prometheus_half *p);
/* What this half tells to itself in other replicas, and hears from there. Any thread */
extern const struct str_list prometheus_half_mesh_keys;
void prometheus_half_heard(struct prometheus_half *p, struct str key, struct str bytes);
/* The end, in this order: no more rules, and what they found is told; then the rest. NULL is fine in both. */
void prometheus_half_quiesce(struct prometheus_half *p, int64_t drain_ms);
void prometheus_half_stop(struct prometheus_half *p); /* closes the store; frees */

#endif
