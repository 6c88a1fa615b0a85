/* The prometheus_sd_* metrics, with the same names and meanings as in Prometheus. All discovery
 * engines of the process share one instance, and the label `name` distinguishes them where
 * Prometheus does. Any thread may update the metrics. */
#ifndef TOCSIN_DISCOVERY_STATS_H
#define TOCSIN_DISCOVERY_STATS_H

#include "base/metric.h"

struct discovery_stats {
    /* These have the label `name` (the engine). The per-consumer metrics also have `config`. */
    struct metric_vec *failed_configs, *received_updates, *delayed_updates, *updates;
    struct metric_vec *discovered_targets, *last_update;

    struct metric_vec *refresh_failures, *refresh_duration,
        *refresh_duration_histogram; /* config, mechanism */
    struct counter file_read_errors, file_watcher_errors;
    struct histogram file_scan_duration;
    struct metric_vec *file_mtime; /* filename */
    struct counter dns_lookups, dns_lookup_failures;
    struct counter http_failures, azure_failures, linode_failures, nomad_failures;
    struct counter consul_rpc_failures;
    struct metric_vec *consul_rpc_duration; /* call, endpoint */
    struct counter kubernetes_failures, kubernetes_objects_dropped;
    struct metric_vec *kubernetes_events;   /* event, role */
    struct metric_vec *kubernetes_requests; /* status_code */
    struct counter kuma_fetch_failures, kuma_fetch_skipped;
    struct histogram kuma_fetch_duration;
    struct counter zookeeper_failures;
};

/* Creates the metrics and registers them, unless registry is NULL. The registry must not be
 * collected after the metrics are freed. */
struct discovery_stats *discovery_stats_new(struct metric_registry *registry);

/* Frees the metrics. Accepts NULL. */
void discovery_stats_free(struct discovery_stats *stats);

#endif
