/* The parsed command line of `tocsin`, which combines the flags of Alertmanager 0.34 and Prometheus
 * 3.14. The table in flags.c describes each field.
 *
 * Strings live as long as the process. Fields that end in _ns are parsed as Go durations, and those
 * that end in _ms as Prometheus durations. */
#ifndef TOCSIN_SERVER_RUNTIME_OPTIONS_H
#define TOCSIN_SERVER_RUNTIME_OPTIONS_H

#include "base/str.h"
#include "io/flags/flag.h"

#include <stdbool.h>
#include <stdint.h>

struct options {

    /* Flags for both components. There is at least one configuration file. */
    struct str_list config_files;
    bool storage_path_on_command_line, tsdb_path_on_command_line; /* See server/data_dirs.h. */
    bool config_check;                                            /* --config.check or --dry-run. */
    struct str_list web_listen_addresses; /* If empty, each component uses its default port. */
    bool web_systemd_socket;
    struct str web_config_file;
    struct str web_external_url;
    struct str web_route_prefix;
    struct str web_user_header, web_user_header_from;
    int64_t web_get_concurrency;
    int64_t web_timeout_ns;
    struct str_list enable_features;
    struct str log_level, log_format;
    int64_t memory_limit_bytes; /* 0 selects the limit of the cgroup or the machine. */
    int64_t query_cache_bytes;
    int64_t query_max_memory_bytes; /* 0 selects a share of the memory limit. */
    bool sandbox;
    double auto_gomemlimit_ratio;

    /* The Alertmanager component. */
    struct str storage_path;
    int64_t data_retention_ns;
    int64_t history_retention_ms;
    int64_t data_maintenance_interval_ns;
    int64_t silences_max;
    int64_t silences_max_size_bytes;
    int64_t ack_max_age_ms;
    bool log_silences;
    int64_t alerts_gc_interval_ns;
    int64_t alerts_per_alertname_limit;
    struct str builtin_alerts; /* "auto", "on" or "off". */
    int64_t builtin_keep_firing_ms;
    int64_t dispatch_maintenance_interval_ns;
    int64_t dispatch_start_delay_ns;

    /* Gossip. */
    struct str cluster_listen_address;
    struct str cluster_advertise_address;
    struct str cluster_peer_name;
    struct str_list cluster_peers;
    int64_t cluster_peer_timeout_ns, cluster_failover_timeout_ns;
    int64_t cluster_peers_resolve_timeout_ns;
    int64_t cluster_gossip_interval_ns;
    int64_t cluster_pushpull_interval_ns;
    int64_t cluster_tcp_timeout_ns;
    int64_t cluster_probe_timeout_ns;
    int64_t cluster_probe_interval_ns;
    int64_t cluster_settle_timeout_ns;
    int64_t cluster_reconnect_interval_ns;
    int64_t cluster_reconnect_timeout_ns;
    struct str cluster_tls_config;
    bool cluster_allow_insecure_public;
    struct str cluster_label;
    struct str cluster_secret_key_file; /* This flag and the next three exist only in tocsin. */
    bool cluster_require_secret;
    bool cluster_share_alerts;
    int64_t cluster_shard; /* The server starts only if the value fits into uint16_t. */

    /* The Prometheus component. */
    bool config_auto_reload;
    int64_t config_auto_reload_interval_ms;
    int64_t web_read_timeout_ms;
    int64_t web_max_connections;
    int64_t web_max_header_bytes;
    int64_t expression_max_bytes;
    int64_t web_max_notifications_subscribers;
    struct str web_user_assets, web_page_title, web_console_templates, web_console_libraries,
        web_local_assets;
    bool web_enable_lifecycle;
    bool web_enable_admin_api;
    bool web_enable_remote_write_receiver;
    struct str_list web_remote_write_messages;
    bool web_enable_otlp_receiver;
    struct str ruler_path; /* Empty disables the ruler API. */

    /* The HA tracker, which deduplicates remote write from pairs of senders. */
    bool ha_enable, ha_fill_gap;
    int64_t ha_update_timeout_ms, ha_update_jitter_ms, ha_failover_timeout_ms, ha_clusters_max;
    struct str ha_cluster_label;
    struct str_list ha_replica_labels;
    struct str web_cors_origin;
    int64_t web_search_max_limit;
    struct str tsdb_path;
    bool tsdb_path_given;

    /* With --agent, main.c copies these over the corresponding TSDB fields. */
    bool agent, agent_wal_compression, agent_no_lockfile;
    struct str agent_path, agent_wal_compression_type;
    int64_t agent_wal_segment_bytes, agent_truncate_ms, agent_retention_min_ms,
        agent_retention_max_ms, agent_checkpoint_batch;
    bool agent_checkpoint_from_memory;
    int64_t tsdb_retention_ms; /* 0 if the flag is not set. */
    int64_t tsdb_retention_bytes;
    bool tsdb_no_lockfile;
    int64_t tsdb_head_chunks_write_queue_size;
    struct str tsdb_delay_compact_file;
    int64_t tsdb_min_block_duration_ms, tsdb_max_block_duration_ms;
    int64_t tsdb_max_block_chunk_segment_bytes, tsdb_wal_segment_bytes;
    bool tsdb_wal_compression;
    struct str tsdb_wal_compression_type;
    int64_t tsdb_samples_per_chunk, tsdb_compaction_delay_max_percent, tsdb_block_reload_ms;
    bool tsdb_allow_overlapping_compaction;

    /* The bucket for TSDB blocks, in YAML. If both are empty, nothing is uploaded. */
    struct str objstore_config, objstore_config_file;
    struct str grpc_address; /* Empty disables the StoreAPI. */
    struct str grpc_cert_file, grpc_key_file, grpc_client_ca_file, grpc_min_tls_version;
    int64_t remote_flush_deadline_ms;
    int64_t remote_log_max_bytes;
    int64_t remote_read_sample_limit;
    int64_t remote_read_concurrent_limit;
    int64_t remote_read_max_bytes_in_frame;
    int64_t rules_for_outage_tolerance_ms, rules_for_grace_period_ms, rules_resend_delay_ms;
    int64_t rules_max_concurrent_evals;
    int64_t alertmanager_queue_capacity, alertmanager_batch_size;
    bool alertmanager_drain_on_shutdown;
    int64_t query_lookback_delta_ms, query_timeout_ms;

    /* The external labels that distinguish replicas. If empty, replicas are not queried. */
    struct str_list query_replica_labels;
    int64_t query_max_concurrency, query_max_samples;
    bool scrape_adjust_timestamps;
    int64_t scrape_timestamp_tolerance_ns;
    int64_t scrape_discovery_reload_interval_ms;
    bool auto_gomaxprocs, auto_gomemlimit;
    int64_t auto_gomemlimit_refresh_ms;
};

extern const struct command tocsin_command; /* Defined in flags.c. */

#endif
