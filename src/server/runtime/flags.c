/* The flags of the server, grouped by topic. Parsing, --help and the man page derive from this
 * table.
 *
 * Flags that Alertmanager 0.35 or Prometheus 3.17 also have keep their names and defaults. A flag
 * that is accepted without effect is marked inactive, gives the reason as its help text, and is
 * listed in docs/compatibility/. Two flags that share a field have no default, because the default
 * of one would overwrite the value of the other. */
#include "base/compiler.h"
#include "server/runtime/options.h"

#define F(kind_, field, name_, fallback_, help_, ...)                                              \
    { .name = (name_),                                                                             \
      .kind = FLAG_##kind_,                                                                        \
      .offset = offsetof(struct options, field),                                                   \
      .fallback = (fallback_),                                                                     \
      .help = (help_),                                                                             \
      __VA_ARGS__ }

static const struct flag flags[] = {
    FLAGS_HEADING("Configuration"),
    F(STRS, config_files, "config.file", "alertmanager.yml",
      "Configuration file to load. It may contain the sections of alertmanager.yml, of "
      "prometheus.yml, or of both. Repeat the flag to combine files.",
      .placeholder = "FILE", .common = true),
    F(STR, config_extensions_file, "config.extensions-file", NULL,
      "File with the settings that only tocsin has, such as escalation steps, so that "
      "--config.file "
      "stays valid for Alertmanager and Prometheus. Changes take effect without a reload.",
      .placeholder = "FILE", .common = true),
    F(BOOL, config_expand_env, "config.expand-env", "false",
      "Replace ${NAME} and ${NAME:-default} with environment variables in the values of the "
      "alerting sections of --config.file."),
    F(BOOL, config_check, "config.check", NULL,
      "Validate the configuration with its rule files and templates, print which components would "
      "start, and exit.",
      .aliases = "dry-run", .common = true),
    F(BOOL, config_auto_reload, "config.auto-reload", "false",
      "Reload automatically when a configuration file, or a file that it refers to, changes."),
    F(PROM_DURATION, config_auto_reload_interval_ms, "config.auto-reload-interval", "30s",
      "How often --config.auto-reload checks the files."),
    F(STRS, enable_features, "enable-feature", NULL,
      "Optional features to turn on, separated by commas. Repeatable.", .placeholder = "NAME,..."),

    FLAGS_HEADING("HTTP server"),
    F(STRS, web.listen_addresses, "web.listen-address", NULL,
      "Address on which to serve the APIs and the web UI. Repeatable. By default the Alertmanager "
      "component opens :9093 and the Prometheus component opens :9090.",
      .placeholder = "HOST:PORT", .common = true),
    F(BOOL, web.systemd_socket, "web.systemd-socket", "false",
      "Serve on the sockets that systemd passes to the process, and ignore --web.listen-address."),
    F(STR, web.config_file, "web.config.file", "", "YAML file with TLS settings and passwords.",
      .placeholder = "FILE", .common = true),
    F(STR, web.access_file, "web.access-file", "",
      "YAML file with users, roles and the silence policy, which keeps them out of "
      "--web.config.file. While it is invalid, its last valid version applies.",
      .placeholder = "FILE", .common = true),
    F(STR, web.external_url, "web.external-url", "",
      "URL that users open to reach this server, for example through a reverse proxy. Links in "
      "notifications start with it, and its path is the default route prefix.",
      .placeholder = "URL", .common = true),
    F(STR, web.route_prefix, "web.route-prefix", "",
      "Serve every endpoint below this path. Set it when a reverse proxy rewrites the path of "
      "--web.external-url.",
      .placeholder = "PATH"),
    F(STR, web.user_header, "web.user-header", "",
      "Request header in which an authenticating proxy passes the user name. That user becomes the "
      "author of silences. Requires --web.trusted-proxies. With roles, use access_control.proxy in "
      "the access file instead.",
      .placeholder = "NAME"),
    F(STR, web.trusted_proxies, "web.trusted-proxies", "",
      "Addresses or networks of the authenticating proxy, separated by commas. --web.user-header "
      "is ignored in requests from other clients.",
      .placeholder = "CIDR,..."),
    F(STR, web.cors_origin, "web.cors.origin", "",
      "Regular expression for the origins whose pages may call the APIs from a browser. It must "
      "match the whole origin. They may read through /api/v1, and read and write through /api/v2.",
      .placeholder = "REGEX"),
    F(I64, web.get_concurrency, "web.get-concurrency", "0",
      "Respond with 503 to a GET request for the Alertmanager API while this many are in progress. "
      "0 or less selects 16 times the number of CPUs, and at least 128."),
    F(GO_DURATION, web.timeout_ns, "web.timeout", "0s",
      "Respond with 503 when a request has not been handled within this time. 0 disables the "
      "deadline."),
    F(I64, web.max_connections, "web.max-connections", "512",
      "Limit on open client connections. It applies only when the Alertmanager component does not "
      "run."),
    F(BYTES, web.max_header_bytes, "web.max-header-size", "128KiB",
      "Respond with 431 to a request whose URL and headers are larger than this, from 8KiB to "
      "4MiB. Each reused connection holds one and a half times as much memory.",
      .placeholder = "SIZE"),
    F(BOOL, web.enable_lifecycle, "web.enable-lifecycle", "false",
      "Let clients stop the server through /-/quit and reload it through /-/reload. A server that "
      "runs only the Alertmanager component always allows /-/reload."),
    F(BOOL, web.enable_admin_api, "web.enable-admin-api", "false",
      "Serve /api/v1/admin, through which clients can delete series and create TSDB snapshots. "
      "Without roles, it also lets clients send test notifications."),

    FLAGS_HEADING("Alerts and silences"),
    F(STR, alerting.storage_path, "storage.path", "data/",
      "Directory for silences, alerts and the notification log. In combined mode, also set "
      "--storage.tsdb.path.",
      .placeholder = "DIR", .common = true),
    F(GO_DURATION, alerting.data_retention_ns, "data.retention", "120h",
      "How long expired silences and notification log entries are kept. The entry of a group that "
      "still fires is kept until its next repeat."),
    F(GO_DURATION, alerting.data_maintenance_interval_ns, "data.maintenance-interval", "15m",
      "How often expired silences and notification log entries are removed and a snapshot is "
      "written. The journal holds the changes between snapshots."),
    F(PROM_DURATION, alerting.history_retention_ms, "history.retention", "7d",
      "How long the alert history keeps an event. 0 disables the history."),
    F(BYTES, alerting.history_max_bytes, "history.max-size", "64MiB",
      "Size at which the alert history drops its oldest events, from 1MiB to 1GiB. It applies to "
      "memory and to disk. A low memory limit reduces it, and a small volume keeps less."),
    F(I64, alerting.silences_max, "silences.max-silences", "0",
      "Reject a new silence while this many are stored. Expired silences count until they are "
      "removed. 0 or less disables the limit."),
    F(I64, alerting.silences_max_size_bytes, "silences.max-silence-size-bytes", "0",
      "Reject a silence whose encoded form is larger than this. 0 or less disables the limit.",
      .aliases = "silences.max-per-silence-bytes", .takes_units = true),
    F(BOOL, alerting.log_silences, "log.silences", "false",
      "Write a log message whenever a silence is created, updated or expired."),
    F(GO_DURATION, alerting.alerts_gc_interval_ns, "alerts.gc-interval", "30m",
      "How often resolved alerts are removed from memory."),
    F(PROM_DURATION, alerting.ack_max_age_ms, "alerts.ack-max-age", "24h",
      "Longest duration of an acknowledgement, and that of one whose client gives none."),
    F(STR, alerting.ack_link_key_file, "alerts.ack-link-key-file", "",
      "File of base64-encoded keys, one per line, for the links of ack_link_url. The first key "
      "signs; any key verifies. By default, they are derived from --cluster.secret-key-file.",
      .placeholder = "FILE"),
    F(I64, alerting.alerts_per_alertname_limit, "alerts.per-alertname-limit", "0",
      "Drop a new alert while this many with the same alertname are active. 0 or less disables the "
      "limit."),
    F(GO_DURATION, alerting.dispatch_start_delay_ns, "dispatch.start-delay", "0s",
      "Send no notifications for this long after startup, so that senders can post their alerts "
      "again."),

    FLAGS_HEADING("Built-in alerts"),
    F(ENUM, alerting.builtin_alerts, "alerts.builtin", "auto",
      "Whether the server sends alerts about its own faults, such as a crash of the metrics "
      "process or a nearly full disk. With auto, it does so in combined mode and with "
      "--config.extensions-file or --web.access-file, and otherwise only for an unusable "
      "--storage.path, rejected alerts and notifications that no replica could deliver.",
      .choices = "auto,on,off"),
    F(PROM_DURATION, alerting.builtin_keep_firing_ms, "alerts.builtin-keep-firing-for", "5m",
      "How long a built-in alert keeps firing after its cause has ended."),

    FLAGS_HEADING("Cluster"),
    F(STR, cluster.listen_address, "cluster.listen-address", "0.0.0.0:9094",
      "TCP and UDP address for gossip between replicas. An empty value turns clustering off. "
      "A server with its web ports on loopback, no peer, no gossip secret and no advertise "
      "address uses 127.0.0.1:9094 unless this flag is given.",
      .placeholder = "HOST:PORT", .common = true),
    F(STR, cluster.advertise_address, "cluster.advertise-address", "",
      "Address at which peers reach this replica. Set it behind NAT or on a host with several "
      "interfaces.",
      .placeholder = "HOST:PORT", .common = true),
    F(BOOL, cluster.allow_insecure_public,
      "cluster.allow-insecure-public-advertise-address-discovery", "false",
      "Without --cluster.advertise-address, fall back to a public IP address when this host has no "
      "private one."),
    F(STRS, cluster.peers, "cluster.peer", NULL,
      "Address of a replica to join. A host name may resolve to several replicas. Repeatable.",
      .placeholder = "HOST:PORT", .common = true),
    F(STR, cluster.peer_name, "cluster.peer-name", "",
      "Unique name of this replica. Replicas notify in the order of their names. By default a name "
      "is generated at each start."),
    F(STR, cluster.label, "cluster.label", "",
      "Name of the cluster. Gossip with a different label is dropped, which keeps two clusters "
      "from merging when addresses are reused."),
    F(I64, cluster.shard, "cluster.shard", "0",
      "Number of the shard that this replica belongs to, up to 65535. Set it if the members of the "
      "cluster scrape different targets. Only replicas of the same shard compare their scrape "
      "configurations and rules, and resolve the alerts of each other's rules."),
    F(STR, cluster.tls_config, "cluster.tls-config", "",
      "YAML file with the certificates for running gossip over mutual TLS.", .placeholder = "FILE"),
    F(STR, cluster.secret_key_file, "cluster.secret-key-file", "",
      "File of base64-encoded keys, one per line, for encrypting gossip between tocsin replicas. "
      "The first key encrypts; any key decrypts.",
      .placeholder = "FILE"),
    F(BOOL, cluster.require_secret, "cluster.require-secret", "false",
      "Share alerts with peers only if gossip is protected by keys or mutual TLS. This is implied "
      "when --web.config.file requires passwords or client certificates."),
    F(BOOL, cluster.share_alerts, "cluster.share-alerts", "true",
      "Exchange alerts with tocsin replicas that have the same routes, receivers, inhibition "
      "rules, time intervals and templates. With --no-cluster.share-alerts, this replica notifies "
      "only for the alerts that it was sent."),

    FLAGS_HEADING("Cluster timing"),
    F(GO_DURATION, cluster.peer_timeout_ns, "cluster.peer-timeout", "15s",
      "How long a replica waits for each replica ahead of it to send a notification before it "
      "sends the notification itself."),
    F(GO_DURATION, cluster.failover_timeout_ns, "cluster.failover-timeout", "1s",
      "How long a tocsin replica may be unresponsive before the next one sends its notifications. "
      "Use the same value on all replicas, and at least three times their round-trip time."),
    F(GO_DURATION, cluster.settle_timeout_ns, "cluster.settle-timeout", "1m0s",
      "Longest time after startup for which notifications are held while the member list is still "
      "changing."),
    F(GO_DURATION, cluster.gossip_interval_ns, "cluster.gossip-interval", "200ms",
      "How often queued updates are sent to randomly chosen peers."),
    F(GO_DURATION, cluster.pushpull_interval_ns, "cluster.pushpull-interval", "1m0s",
      "How often the complete state is exchanged with one peer, which repairs lost updates."),
    F(GO_DURATION, cluster.probe_interval_ns, "cluster.probe-interval", "1s",
      "How often the failure detector pings one peer."),
    F(GO_DURATION, cluster.probe_timeout_ns, "cluster.probe-timeout", "500ms",
      "How long a peer has to acknowledge a ping before other peers are asked to ping it."),
    F(GO_DURATION, cluster.tcp_timeout_ns, "cluster.tcp-timeout", "10s",
      "Deadline for a TCP exchange with a peer, such as a state transfer."),
    F(GO_DURATION, cluster.peers_resolve_timeout_ns, "cluster.peers-resolve-timeout", "15s",
      "Deadline for the DNS lookups of the --cluster.peer names."),
    F(GO_DURATION, cluster.reconnect_interval_ns, "cluster.reconnect-interval", "10s",
      "How often this replica tries to rejoin a failed peer whose address --cluster.peer still "
      "resolves to."),
    F(GO_DURATION, cluster.reconnect_timeout_ns, "cluster.reconnect-timeout", "6h0m0s",
      "Forget a failed peer after it has been unreachable for this long."),

    FLAGS_HEADING("Shadow mode"),
    F(STRS, shadow.peers, "shadow.peer", NULL,
      "Gossip address of a production Alertmanager. The server follows its cluster without "
      "joining, "
      "sends nothing, and reports which notifications would have differed. A host name may resolve "
      "to several members. Repeatable.",
      .placeholder = "HOST:PORT", .common = true),
    F(PROM_DURATION, shadow.poll_interval_ms, "shadow.poll-interval", "10s",
      "How often a shadow fetches the silences and the notification log from each peer."),

    FLAGS_HEADING("Time series storage"),
    F(STR, tsdb.path, "storage.tsdb.path", "data/",
      "Directory for the TSDB: its blocks, head chunks and WAL. In combined mode it holds all "
      "data, unless --storage.path is given, or this directory has no silences and the default of "
      "that flag has them. The same applies to --storage.path and an existing TSDB. Set both flags "
      "to be independent of existing data.",
      .placeholder = "DIR"),
    F(PROM_DURATION, tsdb.retention_ms, "storage.tsdb.retention.time", NULL,
      "Delete blocks that are older than this. If neither retention flag is set, blocks are kept "
      "for 15d."),
    F(BYTES, tsdb.retention_bytes, "storage.tsdb.retention.size", NULL,
      "Delete the oldest blocks when the TSDB grows beyond this size, for example 50GB. Units are "
      "powers of 1024.",
      .placeholder = "SIZE"),
    F(STRS, tsdb.peers, "storage.tsdb.peer", NULL,
      "gRPC address of a replica from which a server without a route copies the samples that it "
      "missed. A host name may resolve to several servers, including this one. Requires "
      "--cluster.shard and --query.replica-label. Repeatable.",
      .placeholder = "HOST:PORT"),
    F(BOOL, tsdb.no_lockfile, "storage.tsdb.no-lockfile", "false",
      "Do not lock the TSDB directory. Nothing then stops a second process from opening and "
      "corrupting it."),
    F(STR, tsdb.delay_compact_file, "storage.tsdb.delay-compact-file.path", "",
      "Compact a block only after this file lists it as uploaded. Name the thanos.shipper.json of "
      "a sidecar.",
      .placeholder = "FILE"),
    F(PROM_DURATION, tsdb.min_block_duration_ms, "storage.tsdb.min-block-duration", "2h",
      "Time range of the blocks that are written from the head.", .hidden = true),
    F(PROM_DURATION, tsdb.max_block_duration_ms, "storage.tsdb.max-block-duration", NULL,
      "Compaction does not create blocks with a longer time range than this.", .hidden = true),
    F(BYTES, tsdb.wal_segment_bytes, "storage.tsdb.wal-segment-size", NULL,
      "Start a new WAL segment when the current one reaches this size.", .hidden = true),
    F(BOOL, tsdb.wal_compression, "storage.tsdb.wal-compression", "true",
      "Compress WAL records, which saves disk space at a small CPU cost.", .hidden = true),
    F(ENUM, tsdb.wal_compression_type, "storage.tsdb.wal-compression-type", "snappy",
      "Codec for compressed WAL records.", .choices = "snappy,zstd", .hidden = true),
    F(PROM_DURATION, tsdb.block_reload_ms, "storage.tsdb.block-reload-interval", "1m",
      "How often to check whether a block must be written or deleted. Values above 1m count as 1m.",
      .hidden = true),
    F(BOOL, tsdb.allow_overlapping_compaction, "storage.tsdb.allow-overlapping-compaction", "true",
      "Merge blocks whose time ranges overlap.", .hidden = true),

    FLAGS_HEADING("Scraping"),
    F(BOOL, scrape.adjust_timestamps, "scrape.adjust-timestamps", "true",
      "Record a scrape at its scheduled time if it started within --scrape.timestamp-tolerance of "
      "that time. Regular timestamps compress better.",
      .hidden = true),
    F(GO_DURATION, scrape.timestamp_tolerance_ns, "scrape.timestamp-tolerance", "2ms",
      "Largest delay that --scrape.adjust-timestamps hides.", .hidden = true),
    F(PROM_DURATION, scrape.discovery_reload_interval_ms, "scrape.discovery-reload-interval", "5s",
      "How long service discovery collects changes before it applies them to the scrape pools.",
      .hidden = true),

    FLAGS_HEADING("Queries"),
    F(PROM_DURATION, query.timeout_ms, "query.timeout", "2m",
      "Cancel a PromQL query that runs longer than this. 0 does not disable the timeout."),
    F(I64, query.max_concurrency, "query.max-concurrency", "20",
      "Number of PromQL queries that may run at once, up to 1024. Further queries wait."),
    F(I64, query.max_samples, "query.max-samples", "50000000",
      "Fail a query when the samples that it selects and returns exceed this number. 0 selects "
      "the default."),
    F(BYTES, query.max_memory_bytes, "query.max-memory", NULL,
      "Memory that one API query may use, as far as --memory.limit has room. A query that needs "
      "more fails. The default is 2GB.",
      .placeholder = "SIZE"),
    F(BYTES, query.cache_bytes, "query.cache-size", "64MiB",
      "Memory for each of two caches: the results of range queries, and summaries of counters in "
      "blocks. Each uses at most 1/32 of --memory.limit. 0 disables both.",
      .placeholder = "SIZE"),
    F(PROM_DURATION, query.lookback_delta_ms, "query.lookback-delta", "5m",
      "How far back an instant selector or /federate searches for the latest sample of a series."),
    F(STRS, query.replica_labels, "query.replica-label", NULL,
      "External label that distinguishes the replicas of this server. A starting replica then "
      "copies the samples that it missed from its peers, which must serve "
      "--grpc-address. The label is removed from alerts. Repeatable.",
      .placeholder = "LABEL"),

    FLAGS_HEADING("Rules"),
    F(PROM_DURATION, rules.for_outage_tolerance_ms, "rules.alert.for-outage-tolerance", "1h",
      "After a restart, alerts keep the time that they have already spent pending if the server "
      "was down for less than this."),
    F(PROM_DURATION, rules.for_grace_period_ms, "rules.alert.for-grace-period", "10m",
      "After a restart, a restored pending alert waits at least this long before it fires. One "
      "with a shorter \"for\" starts over instead. In combined mode, this applies only after five "
      "minutes of downtime."),
    F(PROM_DURATION, rules.missing_data_grace_ms, "rules.alert.missing-data-grace", "5m",
      "How long an alert is held while the scrape of its target fails, at most 24h. A firing "
      "alert goes on firing, and that time does not count towards the `for` of a pending one. "
      "With 0s, a failed scrape "
      "ends the alert, as in Prometheus."),
    F(PROM_DURATION, rules.resend_delay_ms, "rules.alert.resend-delay", "1m",
      "How long the rule engine waits before it sends an unchanged firing alert again."),
    F(I64, rules.max_concurrent_evals, "rules.max-concurrent-evals", "4",
      "Number of independent rules, across all groups, that may be evaluated in parallel. Requires "
      "--enable-feature=concurrent-rule-eval."),
    F(STR, rules.ruler_path, "ruler.path", "",
      "Directory for rule groups that clients manage through the ruler API of Cortex and Mimir. "
      "Setting it enables that API.",
      .placeholder = "DIR"),

    FLAGS_HEADING("Sending alerts to other Alertmanagers"),
    F(I64, notifier.queue_capacity, "alertmanager.notification-queue-capacity", "10000",
      "Number of alerts that may be queued for each Alertmanager. A full queue drops its oldest "
      "alerts."),
    F(I64, notifier.batch_size, "alertmanager.notification-batch-size", "256",
      "Largest number of alerts in one request to an Alertmanager."),
    F(BOOL, notifier.drain_on_shutdown, "alertmanager.drain-notification-queue-on-shutdown", "true",
      "Deliver the queued alerts before exiting."),

    FLAGS_HEADING("Remote write and remote read"),
    F(BOOL, web.enable_remote_write_receiver, "web.enable-remote-write-receiver", "false",
      "Store samples that clients post to /api/v1/write or /api/v1/push."),
    F(STRS, web.remote_write_messages, "web.remote-write-receiver.accepted-protobuf-messages", NULL,
      "Accept only this message type: prometheus.WriteRequest for version 1.0, or "
      "io.prometheus.write.v2.Request for version 2.0. Repeatable. By default it accepts both.",
      .placeholder = "NAME"),
    F(BOOL, web.enable_otlp_receiver, "web.enable-otlp-receiver", "false",
      "Store OpenTelemetry metrics that clients post to /api/v1/otlp/v1/metrics."),
    F(PROM_DURATION, remote.flush_deadline_ms, "storage.remote.flush-deadline", "1m",
      "How long shutdown waits for remote write to send the remaining samples."),
    F(BYTES, remote.wal_max_bytes, "storage.remote.max-wal-size", "4GB",
      "Size up to which the WAL is retained for a remote write endpoint that has fallen behind, "
      "while the disk has room. Older samples are sent from the blocks."),
    F(I64, remote.read_sample_limit, "storage.remote.read-sample-limit", "50000000",
      "Fail a remote read query whose response would hold more samples than this. Streamed "
      "responses are exempt. 0 disables the limit."),
    F(I64, remote.read_concurrent_limit, "storage.remote.read-concurrent-limit", "10",
      "Number of remote read requests that may be served at once."),
    F(I64, remote.read_max_bytes_in_frame, "storage.remote.read-max-bytes-in-frame", "1048576",
      "Size at which a streamed remote read response starts a new frame.", .takes_units = true),

    FLAGS_HEADING("Deduplicating remote write from HA pairs"),
    F(BOOL, ha.enable, "distributor.ha-tracker.enable", NULL,
      "Elect one replica in each cluster of remote write senders, and store only its samples."),
    F(BOOL, ha.enable, "distributor.ha-tracker.enable-for-all-users", NULL,
      "Alias of --distributor.ha-tracker.enable, under the name that Mimir uses.", .hidden = true),
    F(STR, ha.cluster_label, "distributor.ha-tracker.cluster", "cluster",
      "Label that identifies the cluster of a sender."),
    F(STRS, ha.replica_labels, "distributor.ha-tracker.replica", NULL,
      "Label that identifies a sender within its cluster. It is removed from stored series. "
      "Repeatable. The defaults are __replica__ and replica.",
      .placeholder = "LABEL"),
    F(PROM_DURATION, ha.failover_timeout_ms, "distributor.ha-tracker.failover-timeout", "30s",
      "Elect another replica when the elected one has sent nothing for this long."),
    F(PROM_DURATION, ha.update_timeout_ms, "distributor.ha-tracker.update-timeout", "15s",
      "How often peers are informed that the elected replica is still sending."),
    F(PROM_DURATION, ha.update_jitter_ms, "distributor.ha-tracker.update-timeout-jitter-max", "5s",
      "Largest random addition to the update timeout. It keeps peers from broadcasting at the same "
      "moment."),
    F(BOOL, ha.fill_gap, "distributor.ha-tracker.fill-gap", "false",
      "Buffer the samples of standby replicas for the length of a failover, and store them when "
      "that replica is elected, so that a failover leaves no gap."),
    F(I64, ha.clusters_max, "distributor.ha-tracker.max-clusters", "100",
      "Largest number of sender clusters to track. 0 disables the limit."),

    FLAGS_HEADING("Object storage and StoreAPI"),
    F(STR, objstore.config_file, "objstore.config-file", "",
      "YAML file, in the format of Thanos, that describes the bucket to which blocks are uploaded.",
      .placeholder = "FILE"),
    F(STR, objstore.config, "objstore.config", "", "Inline form of --objstore.config-file.",
      .secret = true, .placeholder = "YAML"),
    F(STR, grpc.address, "grpc-address", "",
      "Serve the Thanos StoreAPI on this address, for example 0.0.0.0:10901. It is off by default.",
      .placeholder = "HOST:PORT"),
    F(STR, grpc.cert_file, "grpc-server-tls-cert", "",
      "PEM certificate that the gRPC listener presents. Without it, gRPC traffic is not encrypted.",
      .placeholder = "FILE"),
    F(STR, grpc.key_file, "grpc-server-tls-key", "",
      "PEM private key that belongs to --grpc-server-tls-cert.", .placeholder = "FILE"),
    F(STR, grpc.client_ca_file, "grpc-server-tls-client-ca", "",
      "Require gRPC clients to present a certificate that a CA in this PEM file has signed.",
      .placeholder = "FILE"),
    F(STR, grpc.peer_ca_file, "grpc-client-tls-ca", "",
      "PEM file with the CA of the other replicas' gRPC certificates. By default, it is "
      "--grpc-server-tls-client-ca, or else this server's own certificate.",
      .placeholder = "FILE"),
    F(STR, grpc.peer_server_name, "grpc-client-server-name", "",
      "Name for which the other replicas' gRPC certificates are verified, instead of their IP "
      "addresses.",
      .placeholder = "NAME"),
    F(ENUM, grpc.min_tls_version, "grpc-server-tls-min-version", "1.3",
      "Oldest TLS version that the gRPC listener accepts.", .choices = "1.0,1.1,1.2,1.3"),

    FLAGS_HEADING("Agent mode"),
    F(BOOL, agent.enabled, "agent", "false",
      "Only scrape targets and forward the samples by remote write. Rules, alerting and queries "
      "are unavailable."),
    F(STR, agent.path, "storage.agent.path", "data-agent/", "Directory for the agent's WAL.",
      .placeholder = "DIR"),
    F(BOOL, agent.no_lockfile, "storage.agent.no-lockfile", "false",
      "Do not lock the agent's directory against a second process."),
    F(BOOL, agent.wal_compression, "storage.agent.wal-compression", "true",
      "Compress the agent's WAL records."),
    F(ENUM, agent.wal_compression_type, "storage.agent.wal-compression-type", "snappy",
      "Codec for compressed records in the agent's WAL.", .choices = "snappy,zstd", .hidden = true),
    F(BYTES, agent.wal_segment_bytes, "storage.agent.wal-segment-size", NULL,
      "Start a new segment of the agent's WAL when the current one reaches this size.",
      .hidden = true),

    FLAGS_HEADING("Process and logging"),
    F(BYTES, memory_limit_bytes, "memory.limit", NULL,
      "Memory that the server may use in total. Near this limit, it rejects the work that causes "
      "the shortage. The default is the limit of the process's cgroup, or else the physical "
      "memory.",
      .placeholder = "SIZE"),
    F(BYTES, expression_max_bytes, "expression.max-size", "1MiB",
      "Reject a PromQL query or a regular expression that is longer than this, from 64KiB to "
      "32MiB. All replicas need the same value, because they exchange silences.",
      .placeholder = "SIZE"),
    F(BOOL, sandbox, "sandbox", "true",
      "Forbid the process to start programs and to write outside its data directories and log "
      "files. Uses Landlock and seccomp where the kernel supports them. Unless this flag is "
      "given, the Prometheus component runs without the sandbox if a kubeconfig needs a program "
      "at startup."),
    F(ENUM, log_level, "log.level", "info",
      "Lowest severity to log. With debug, --version also lists the bundled packages.",
      .choices = "debug,info,warn,error", .choice = "log level", .any_case = true, .common = true),
    F(ENUM, log_format, "log.format", "logfmt", "Encoding of log lines.", .choices = "logfmt,json",
      .choice = "log format"),

    /* The help lists inactive flags under a heading of their own. */
    F(I64, inactive.connect_unary_concurrency, "api.connect.unary-concurrency", "0",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(I64, inactive.connect_stream_concurrency, "api.connect.stream-concurrency", "0",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(GO_DURATION, inactive.connect_unary_timeout_ns, "api.connect.unary-timeout", "0s",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(GO_DURATION, inactive.connect_stream_idle_timeout_ns, "api.connect.stream-idle-timeout", "0s",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(GO_DURATION, inactive.connect_stream_lifetime_ns, "api.connect.stream-lifetime", "0s",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(I64, inactive.connect_read_max_bytes, "api.connect.read-max-bytes", "0",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(I64, inactive.connect_send_max_bytes, "api.connect.send-max-bytes", "0",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(I64, inactive.connect_max_request_body_bytes, "api.connect.max-request-body-bytes", "0",
      "tocsin has no ConnectRPC API.", .inactive = true),
    F(BOOL, inactive.auto_gomaxprocs, "auto-gomaxprocs", "true", "tocsin has no Go runtime.",
      .inactive = true),
    F(BOOL, inactive.auto_gomemlimit, "auto-gomemlimit", "true",
      "tocsin has no Go runtime. See --memory.limit.", .inactive = true),
    F(F64, inactive.auto_gomemlimit_ratio, "auto-gomemlimit.ratio", "0.9",
      "tocsin has no Go runtime. See --memory.limit.", .inactive = true),
    F(GO_DURATION, inactive.dispatch_maintenance_interval_ns, "dispatch.maintenance-interval",
      "30s", "The flush that empties an aggregation group also removes it.", .inactive = true),
    F(PROM_DURATION, inactive.auto_gomemlimit_refresh_ms, "auto-gomemlimit.refresh-interval", "0s",
      "tocsin has no Go runtime.", .inactive = true),
    F(PROM_DURATION, inactive.web_read_timeout_ms, "web.read-timeout", "5m",
      "Stalled and idle connections are closed after built-in timeouts.", .inactive = true),
    F(I64, inactive.web_max_notifications_subscribers, "web.max-notifications-subscribers", "16",
      "Server notifications are polled, not streamed.", .inactive = true),
    F(STR, inactive.web_user_assets, "web.user-assets", "", "The server does not serve user files.",
      .inactive = true),
    F(STR, inactive.web_page_title, "web.page-title",
      "Prometheus Time Series Collection and Processing Server",
      "The web UI sets its own page titles.", .inactive = true),
    F(STR, inactive.web_console_templates, "web.console.templates", "consoles",
      "Console pages are not implemented.", .inactive = true),
    F(STR, inactive.web_console_libraries, "web.console.libraries", "console_libraries",
      "Console pages are not implemented.", .inactive = true),
    F(STR, inactive.web_local_assets, "web.local-assets", "",
      "The web UI is built into the binary.", .hidden = true, .inactive = true),
    F(STR, inactive.query_classic_histograms_from, "query.convert-classic-histograms-from", "",
      "Queries do not convert native histograms to classic ones.", .hidden = true,
      .inactive = true),
    F(I64, inactive.web_search_max_limit, "web.search.max-limit", "10000",
      "The search API is not implemented.", .inactive = true),
    F(PROM_DURATION, inactive.web_metadata_default_range_ms, "web.metadata.default-time-range",
      "1h", "A request for series or labels without a time range covers all data.",
      .inactive = true),
    F(I64, inactive.tsdb_head_chunks_write_queue_size, "storage.tsdb.head-chunks-write-queue-size",
      "0", "The TSDB manages its own chunk write buffer.", .inactive = true),
    F(BYTES, inactive.tsdb_max_block_chunk_segment_bytes,
      "storage.tsdb.max-block-chunk-segment-size", NULL,
      "Chunk segments have a fixed maximum size.", .hidden = true, .inactive = true),
    F(I64, inactive.tsdb_samples_per_chunk, "storage.tsdb.samples-per-chunk", "120",
      "The TSDB chooses the chunk size.", .hidden = true, .inactive = true),
    F(I64, inactive.tsdb_compaction_delay_max_percent,
      "storage.tsdb.delayed-compaction.max-percent", "10", "Compaction is not delayed.",
      .hidden = true, .inactive = true),
    F(PROM_DURATION, inactive.agent_truncate_ms, "storage.agent.wal-truncate-frequency", "2h",
      "The WAL is truncated once its samples have been sent.", .hidden = true, .inactive = true),
    F(PROM_DURATION, inactive.agent_retention_min_ms, "storage.agent.retention.min-time", "5m",
      "The WAL is truncated once its samples have been sent.", .inactive = true),
    F(PROM_DURATION, inactive.agent_retention_max_ms, "storage.agent.retention.max-time", "4h",
      "--storage.remote.max-wal-size limits the WAL by size instead.", .inactive = true),
    F(BOOL, inactive.agent_checkpoint_from_memory, "storage.agent.checkpoint-from-in-memory-series",
      "false", "Checkpoints are not configurable.", .inactive = true),
    F(I64, inactive.agent_checkpoint_batch, "storage.agent.checkpoint-batch-size", "1000",
      "Checkpoints are not configurable.", .inactive = true),
};

const struct command tocsin_command = {
    .man_sections =
        "# EXIT STATUS\n"
        "The status is 0 after a requested shutdown or a successful --config.check. It is 1 if a "
        "flag or a file is invalid, or if the server fails. It is 3 if a flag belongs to the other "
        "mode, agent or server.\n"
        "# ENVIRONMENT\n"
        "Each flag has a variable, such as TOCSIN_WEB_ACCESS_FILE for --web.access-file. "
        "TOCSIN_CORE_DUMPS=true allows core dumps, which contain secrets.\n"
        "# FILES\n"
        "The server reads the configuration in --config.file. It keeps silences and alerts in "
        "--storage.path, and samples in --storage.tsdb.path.\n"
        "# SEE ALSO\n"
        "tocsinctl(1)",
    .flags = flags,
    .flags_count = ARRAY_LEN(flags),
    .examples = "% --config.file=tocsin.yml --config.check\n"
                "% --config.file=tocsin.yml --storage.path=/var/lib/tocsin\n"
                "% --config.file=tocsin.yml --cluster.peer=b:9094 --cluster.peer=c:9094",
};
