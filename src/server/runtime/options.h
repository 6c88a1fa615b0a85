/* The parsed command line of `tocsin`, which combines the flags of Alertmanager 0.35 and Prometheus
 * 3.17. The table in flags.c describes each field.
 *
 * Strings live as long as the process. Fields that end in _ns are parsed as Go durations, and those
 * that end in _ms as Prometheus durations. */
#ifndef TOCSIN_SERVER_RUNTIME_OPTIONS_H
#define TOCSIN_SERVER_RUNTIME_OPTIONS_H

#include "base/str.h"
#include "flags/flag.h"

#include <stdbool.h>
#include <stdint.h>

/* The HTTP server. */
struct web_flag_values {
    struct str_list listen_addresses; /* If empty, each component uses its default port. */
    bool systemd_socket;
    struct str config_file;
    struct str access_file;
    struct str external_url;
    struct str route_prefix;
    struct str user_header;
    struct str trusted_proxies;
    int64_t get_concurrency;
    int64_t timeout_ns;
    int64_t max_connections;
    int64_t max_header_bytes;
    bool enable_lifecycle;
    bool enable_admin_api;
    bool enable_remote_write_receiver;
    struct str_list remote_write_messages;
    bool enable_otlp_receiver;
    struct str cors_origin;
};

/* The Alertmanager component. */
struct alerting_flag_values {
    bool storage_path_on_command_line; /* See server/data_dirs.h. */
    struct str storage_path;
    int64_t data_retention_ns;
    int64_t history_retention_ms, history_max_bytes;
    int64_t data_maintenance_interval_ns;
    int64_t silences_max;
    int64_t silences_max_size_bytes;
    int64_t ack_max_age_ms;
    struct str ack_link_key_file;
    bool log_silences;
    int64_t alerts_gc_interval_ns;
    int64_t alerts_per_alertname_limit;
    struct str builtin_alerts; /* "auto", "on" or "off". */
    int64_t builtin_keep_firing_ms;
    int64_t dispatch_start_delay_ns;
};

/* Gossip between replicas. */
struct cluster_flag_values {
    struct str listen_address;
    bool listen_address_given;
    struct str advertise_address;
    struct str peer_name;
    struct str_list peers;
    int64_t peer_timeout_ns;
    int64_t failover_timeout_ns;
    int64_t peers_resolve_timeout_ns;
    int64_t gossip_interval_ns;
    int64_t pushpull_interval_ns;
    int64_t tcp_timeout_ns;
    int64_t probe_timeout_ns;
    int64_t probe_interval_ns;
    int64_t settle_timeout_ns;
    int64_t reconnect_interval_ns;
    int64_t reconnect_timeout_ns;
    struct str tls_config;
    bool allow_insecure_public;
    struct str label;
    struct str secret_key_file;
    bool require_secret;
    bool share_alerts;
    int64_t shard; /* The server starts only if the value fits into uint16_t. */
    bool shard_given;
};

/* Shadow mode; see server/shadow_mode.h. */
struct shadow_flag_values {
    struct str_list peers; /* The server is a shadow if there is at least one. */
    int64_t poll_interval_ms;
};

/* The storage of the Prometheus component. */
struct tsdb_flag_values {
    bool path_on_command_line; /* See server/data_dirs.h. */
    struct str path;
    bool path_given;      /* The Prometheus component runs even without any of its sections. */
    int64_t retention_ms; /* 0 if the flag is not set. */
    int64_t retention_bytes;
    bool no_lockfile;
    struct str delay_compact_file;
    int64_t min_block_duration_ms;
    int64_t max_block_duration_ms;
    int64_t wal_segment_bytes;
    bool wal_compression;
    struct str wal_compression_type;
    int64_t block_reload_ms;
    bool allow_overlapping_compaction;
    struct str_list peers;
};

/* With --agent, main.c copies these over the corresponding TSDB fields. */
struct agent_flag_values {
    bool enabled;
    bool wal_compression;
    bool no_lockfile;
    struct str path;
    struct str wal_compression_type;
    int64_t wal_segment_bytes;
};

struct scrape_flag_values {
    bool adjust_timestamps;
    int64_t timestamp_tolerance_ns;
    int64_t discovery_reload_interval_ms;
};

struct query_flag_values {
    int64_t cache_bytes;
    int64_t max_memory_bytes; /* 0 selects the default. */
    int64_t lookback_delta_ms;
    int64_t timeout_ms;
    struct str_list replica_labels; /* If empty, replicas are not queried. */
    int64_t max_concurrency;
    int64_t max_samples;
};

struct rules_flag_values {
    struct str ruler_path; /* Empty disables the ruler API. */
    int64_t for_outage_tolerance_ms;
    int64_t for_grace_period_ms;
    int64_t missing_data_grace_ms;
    int64_t resend_delay_ms;
    int64_t max_concurrent_evals;
};

/* Sending alerts to other Alertmanagers. */
struct notifier_flag_values {
    int64_t queue_capacity;
    int64_t batch_size;
    bool drain_on_shutdown;
};

/* Remote write and remote read. */
struct remote_flag_values {
    int64_t flush_deadline_ms;
    int64_t wal_max_bytes;
    int64_t read_sample_limit;
    int64_t read_concurrent_limit;
    int64_t read_max_bytes_in_frame;
};

/* The HA tracker, which deduplicates remote write from pairs of senders. */
struct ha_flag_values {
    bool enable;
    bool fill_gap;
    int64_t update_timeout_ms;
    int64_t update_jitter_ms;
    int64_t failover_timeout_ms;
    int64_t clusters_max;
    struct str cluster_label;
    struct str_list replica_labels;
};

/* The bucket for TSDB blocks, in YAML. If both are empty, nothing is uploaded. */
struct objstore_flag_values {
    struct str config;
    struct str config_file;
};

/* The StoreAPI server. */
struct grpc_flag_values {
    struct str address; /* Empty disables the StoreAPI. */
    struct str cert_file;
    struct str key_file;
    struct str client_ca_file;
    struct str min_tls_version;
    struct str peer_ca_file, peer_server_name; /* For connections to other replicas. */
};

/* Flags that are accepted for compatibility and have no effect. */
struct inactive_flag_values {
    double auto_gomemlimit_ratio;
    int64_t dispatch_maintenance_interval_ns;
    int64_t connect_unary_concurrency;
    int64_t connect_stream_concurrency;
    int64_t connect_unary_timeout_ns;
    int64_t connect_stream_idle_timeout_ns;
    int64_t connect_stream_lifetime_ns;
    int64_t connect_read_max_bytes;
    int64_t connect_send_max_bytes;
    int64_t connect_max_request_body_bytes;
    int64_t web_read_timeout_ms;
    int64_t web_max_notifications_subscribers;
    struct str web_user_assets;
    struct str web_page_title;
    struct str web_console_templates;
    struct str web_console_libraries;
    struct str web_local_assets;
    struct str query_classic_histograms_from;
    int64_t web_search_max_limit;
    int64_t web_metadata_default_range_ms;
    int64_t agent_truncate_ms;
    int64_t agent_retention_min_ms;
    int64_t agent_retention_max_ms;
    int64_t agent_checkpoint_batch;
    bool agent_checkpoint_from_memory;
    int64_t tsdb_head_chunks_write_queue_size;
    int64_t tsdb_max_block_chunk_segment_bytes;
    int64_t tsdb_samples_per_chunk;
    int64_t tsdb_compaction_delay_max_percent;
    bool auto_gomaxprocs;
    bool auto_gomemlimit;
    int64_t auto_gomemlimit_refresh_ms;
};

struct options {
    struct str_list config_files; /* There is at least one. */
    struct str config_extensions_file;
    bool config_expand_env;
    bool config_check; /* --config.check or --dry-run. */
    struct str_list enable_features;
    struct str log_level;
    struct str log_format;
    int64_t memory_limit_bytes; /* 0 selects the limit of the cgroup or the machine. */
    bool sandbox;
    bool sandbox_given; /* The flag or its variable is set. */
    bool config_auto_reload;
    int64_t config_auto_reload_interval_ms;
    int64_t expression_max_bytes;

    struct web_flag_values web;
    struct alerting_flag_values alerting;
    struct cluster_flag_values cluster;
    struct shadow_flag_values shadow;
    struct tsdb_flag_values tsdb;
    struct agent_flag_values agent;
    struct scrape_flag_values scrape;
    struct query_flag_values query;
    struct rules_flag_values rules;
    struct notifier_flag_values notifier;
    struct remote_flag_values remote;
    struct ha_flag_values ha;
    struct objstore_flag_values objstore;
    struct grpc_flag_values grpc;
    struct inactive_flag_values inactive;
};

/* Returns true if the server runs in shadow mode. */
static inline bool options_is_shadow(const struct options *flags)
{
    return flags->shadow.peers.n > 0;
}

extern const struct command tocsin_command; /* Defined in flags.c. */

#endif
