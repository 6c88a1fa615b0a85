/* Defines and registers the prometheus_sd_* metrics. */
#include "discovery/stats.h"

#include "base/mem.h"

static const double refresh_bounds[] = { 0.01, 0.1, 1, 10 };

#define S struct discovery_stats
static const struct metric_desc descs[] = {
    METRIC_VEC(GAUGE, S, failed_configs, "prometheus_sd_failed_configs",
               "Discovery configurations that could not be started.", "name"),
    METRIC_VEC(GAUGE, S, discovered_targets, "prometheus_sd_discovered_targets",
               "Targets that service discovery currently provides, before relabeling.",
               "config,name"),
    METRIC_VEC(COUNTER, S, received_updates, "prometheus_sd_received_updates_total",
               "Target changes that discovery providers reported.", "name"),
    METRIC_VEC(COUNTER, S, delayed_updates, "prometheus_sd_updates_delayed_total",
               "Target updates that had to wait before they were applied.", "name"),
    METRIC_VEC(COUNTER, S, updates, "prometheus_sd_updates_total",
               "Target updates passed on to scraping or to the alert notifier.", "name"),
    METRIC_VEC(GAUGE, S, last_update, "prometheus_sd_last_update_timestamp_seconds",
               "Unix time at which the targets of a configuration were last passed on.",
               "config,name"),
    METRIC_VEC(COUNTER, S, refresh_failures, "prometheus_sd_refresh_failures_total",
               "Polls of a discovery provider that ended in an error. The known targets are kept.",
               "config,mechanism"),
    METRIC_VEC(SUMMARY, S, refresh_duration, "prometheus_sd_refresh_duration_seconds",
               "Time that one poll of a discovery provider took, as a summary.",
               "config,mechanism"),
    METRIC_HIST_VEC(S, refresh_duration_histogram,
                    "prometheus_sd_refresh_duration_histogram_seconds",
                    "Time that one poll of a discovery provider took, as a histogram.",
                    "config,mechanism", refresh_bounds),
    METRIC(COUNTER, S, file_read_errors, "prometheus_sd_file_read_errors_total",
           "Failures to read or parse a file of file_sd_configs."),
    METRIC(COUNTER, S, file_watcher_errors, "prometheus_sd_file_watcher_errors_total",
           "Failures to watch a directory of file_sd_configs for changes."),
    METRIC(SUMMARY, S, file_scan_duration, "prometheus_sd_file_scan_duration_seconds",
           "Time spent reading all files of one file_sd_configs entry."),
    METRIC_VEC(GAUGE, S, file_mtime, "prometheus_sd_file_mtime_seconds",
               "Modification time, in Unix seconds, that a target file had when it was last read.",
               "filename"),
    METRIC(COUNTER, S, dns_lookups, "prometheus_sd_dns_lookups_total",
           "Names that DNS discovery tried to resolve."),
    METRIC(COUNTER, S, dns_lookup_failures, "prometheus_sd_dns_lookup_failures_total",
           "Names that DNS discovery could not resolve."),
    METRIC(COUNTER, S, http_failures, "prometheus_sd_http_failures_total",
           "Polls of an http_sd_configs URL that ended in an error."),
    METRIC(COUNTER, S, azure_failures, "prometheus_sd_azure_failures_total",
           "Polls of the Azure API that ended in an error."),
    METRIC(COUNTER, S, linode_failures, "prometheus_sd_linode_failures_total",
           "Polls of the Linode API that ended in an error."),
    METRIC(COUNTER, S, nomad_failures, "prometheus_sd_nomad_failures_total",
           "Polls of the Nomad API that ended in an error."),
    METRIC(COUNTER, S, consul_rpc_failures, "prometheus_sd_consul_rpc_failures_total",
           "Requests to Consul that ended in an error."),
    METRIC_VEC(SUMMARY, S, consul_rpc_duration, "prometheus_sd_consul_rpc_duration_seconds",
               "Response time of Consul, including the wait of blocking queries.", "call,endpoint"),
    METRIC(COUNTER, S, kubernetes_failures, "prometheus_sd_kubernetes_failures_total",
           "Attempts to list or watch Kubernetes objects that ended in an error."),
    METRIC(COUNTER, S, kubernetes_objects_dropped, "tocsin_sd_kubernetes_objects_dropped_total",
           "Kubernetes objects that discovery ignored because their watch held too many."),
    METRIC_VEC(COUNTER, S, kubernetes_events, "prometheus_sd_kubernetes_events_total",
               "Additions, updates and deletions of Kubernetes objects that discovery processed.",
               "event,role"),
    METRIC_VEC(COUNTER, S, kubernetes_requests, "prometheus_sd_kubernetes_http_request_total",
               "Responses from the Kubernetes API server, by HTTP status.", "status_code"),
    METRIC(COUNTER, S, kuma_fetch_failures, "prometheus_sd_kuma_fetch_failures_total",
           "Polls of the Kuma control plane that ended in an error."),
    METRIC(COUNTER, S, kuma_fetch_skipped, "prometheus_sd_kuma_fetch_skipped_updates_total",
           "Polls of the Kuma control plane that reported no change."),
    METRIC(SUMMARY, S, kuma_fetch_duration, "prometheus_sd_kuma_fetch_duration_seconds",
           "Response time of the Kuma control plane."),
    METRIC(COUNTER, S, zookeeper_failures, "prometheus_treecache_zookeeper_failures_total",
           "ZooKeeper sessions that could not be established or were lost."),
};
#undef S

struct discovery_stats *discovery_stats_new(struct metric_registry *registry)
{
    struct discovery_stats *stats = MEM_NEW(struct discovery_stats);
    metric_stats_init(descs, ARRAY_LEN(descs), stats);
    if (registry)
        metric_registry_add(registry, descs, ARRAY_LEN(descs), stats, /*collect=*/NULL,
                            /*arg=*/NULL);
    return stats;
}

void discovery_stats_free(struct discovery_stats *stats)
{
    if (!stats)
        return;
    metric_stats_deinit(descs, ARRAY_LEN(descs), stats);
    mem_free(stats);
}
