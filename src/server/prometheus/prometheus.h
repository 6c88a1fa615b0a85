/* The Prometheus component. It owns the TSDB and its maintenance thread, the query pools, scraping,
 * rules, remote storage and the state behind /api/v1.
 *
 * All functions must be called on the main thread unless stated otherwise. */
#ifndef TOCSIN_SERVER_PROMETHEUS_PROMETHEUS_H
#define TOCSIN_SERVER_PROMETHEUS_PROMETHEUS_H

#include "alert/builtin.h"
#include "api/prometheus/v1.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/metric.h"
#include "config/prometheus/prometheus_config.h"
#include "server/child/policy.h"
#include "server/runtime/features.h"
#include "server/runtime/options.h"
#include "server/runtime/process.h"
#include "server/runtime/reload.h"

/* Converts the enabled features to a set of enum promql_features flags. */
unsigned prometheus_promql_features(const struct features *features);

/* Fails if the component could not start with these flags. It opens no storage or listener. */
MUST_CHECK bool prometheus_check(const struct options *flags, struct fs *fs, struct err *err);

struct prometheus;
struct prometheus_options {
    const atomic_bool *is_ready; /* The readiness of the server. A metrics process has false. */
    const struct process *process;
    const struct config *config; /* The initial configuration. It is used only during the start. */
    struct str route_prefix;     /* For example "/a", or empty. */
    struct wire_time started;
    struct storage_opening *replay; /* Receives the progress of opening the TSDB. */
};

/* Opens the TSDB, including WAL replay and repair, and starts the threads. The flags must have been
 * checked. *out must be stopped even after a failure, because the registry may read its metrics
 * until then. */
MUST_CHECK bool prometheus_start(const struct prometheus_options *options, struct prometheus **out,
                                 struct err *err);

/* Returns the dependencies of /api/v1, which are valid until prometheus_stop(). */
struct api_v1 *prometheus_api(struct prometheus *prom);

/* Returns the faults that a started component works around and that an operator should be notified
 * of, with their text in the arena. It examines the TSDB's file system and blocks if that does. May
 * be called on any thread. */
struct builtin_conditions prometheus_get_conditions(struct prometheus *prom, struct arena *a);

/* Returns the fields of the server's startup state that this component knows. The others are 0.
 * May be called on any thread. */
struct startup_state prometheus_startup_state(struct prometheus *prom);

/* Sends alerts as if a rule had produced them, and copies them. May be called on any thread until
 * prometheus_quiesce(). */
void prometheus_send_alerts(struct prometheus *prom, const struct alert_spec *alerts, size_t n);

/* The gossip keys under which this component exchanges messages with its peers. */
extern const struct str_list prometheus_gossip_keys;

/* Handles a gossip message with one of those keys. May be called on any thread. */
void prometheus_receive_gossip(struct prometheus *prom, struct str key, struct str bytes);

/* The first step of shutdown: stops the StoreAPI and rule evaluation, and allows drain_ms for
 * delivering pending alerts. prom may be NULL. */
void prometheus_quiesce(struct prometheus *prom, int64_t drain_ms);

/* The second step: stops everything else, closes the TSDB and frees prom, which may be NULL. */
void prometheus_stop(struct prometheus *prom);

#endif
