/* Starts, connects and stops the parts of the Prometheus component, and fills in the state that
 * /api/v1 uses. Queries run in the query pools (query_pool.c). TSDB maintenance (head compaction,
 * checkpoints, block compaction and retention) runs on its own thread
 * (server/services/maintenance.h). */
#include "server/prometheus/prometheus.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/url/url.h"
#include "base/version.h"
#include "discovery/stats.h"
#include "io/os/clock_io.h"
#include "io/os/disk_space.h"
#include "promql/result_cache.h"
#include "server/prometheus/backtest_service.h"
#include "server/prometheus/bucket_storage.h"
#include "server/prometheus/feature_list.h"
#include "server/prometheus/ha_tracker.h"
#include "server/prometheus/remote_storage.h"
#include "server/prometheus/sample_copy.h"
#include "server/prometheus/scrape_manager.h"
#include "server/prometheus/shipper.h"
#include "server/prometheus/staleness_service.h"
#include "server/prometheus/store_api.h"
#include "server/runtime/flag_list.h"
#include "server/services/alert_delivery.h"
#include "server/services/api_queries.h"
#include "server/services/api_rules.h"
#include "server/services/maintenance.h"
#include "server/services/remote_write.h"
#include "server/services/rules_thread.h"
#include "server/services/store_server.h"
#include "tsdb/block/counter_cache.h"
#include "tsdb/tsdb.h"

#include <unistd.h>

/* The block duration in agent mode. The head holds up to one and a half times this range. */
#define AGENT_BLOCK_MS       (30 * 60 * 1000)
#define RETENTION_DEFAULT_MS ((int64_t)15 * 24 * 3600 * 1000)
#define ALERT_BATCH_DEFAULT  256
#define EXEMPLARS_DEFAULT    100000

/* A combined server is restarted for changes that Prometheus would reload or never see, so its
 * pending alerts keep their time across an interruption of up to this length. */
#define SHORT_RESTART_MS (5 * 60 * 1000)

/* The upper bound for tsdb_options.stalled_max_bytes, the data buffered while the disk is full. */
#define STALLED_BYTES_MAX ((size_t)256 << 20)

/* Each of these buffers may use the memory limit divided by its divisor. */
#define CACHE_MEMORY_DIVISOR    32
#define STALLED_MEMORY_DIVISOR  24
#define RECEIVER_MEMORY_DIVISOR 8

struct prometheus_stats {
    struct gauge build_info, reload_ok, reload_time, retention_percentage, rule_files_skipped;
    struct gauge cache_bytes, copy_failing;
    struct counter steps_reused, steps_evaluated;
    struct metric_vec *rejections, *shedding;
};

/* The head snapshot is abandoned this long after the component began to stop. With the time for
 * ending HTTP requests before that, the shutdown stays within the 30 seconds of Kubernetes. */
#define SNAPSHOT_DEADLINE_MS 20000

struct prometheus {
    struct prometheus_options options;
    const struct process *process; /* A copy of options.process. */
    struct arena arena;
    struct tsdb *db;
    mono_ms snapshot_deadline;
    struct counter_cache *counters; /* NULL if the query caches are disabled. */
    struct prometheus_stats stats;
    struct api_v1 api;
    struct api_queries queries;
    struct discovery_stats *discovery;
    struct alert_delivery *delivery;
    struct api_rules *api_rules; /* NULL without --ruler.path. */
    struct rules_thread *rules;
    struct scrape_manager *scrape_manager;
    _Atomic wall_ms scrape_failed_at;
    struct remote_write_service *remote_write;
    struct remote_reader *remote_reader;
    struct ha_service *ha_tracker;
    struct shipper_service *shipper;
    struct sample_copy *copy;            /* NULL if samples are not copied between replicas. */
    struct staleness_service *staleness; /* NULL where a restart is treated as in Prometheus. */
    struct store_api store_api;
    struct query_watchdog *watchdog;
    struct backtest_service *backtests;
    struct maintenance maintenance;
    atomic_bool stopping;
};

static const struct metric_desc metrics[] = {
    METRIC(
        GAUGE, struct prometheus_stats, build_info, "prometheus_build_info",
        "Always 1. The labels give the Prometheus release that tocsin is compatible with and "
        "tocsin's own revision.",
        "branch=HEAD,goarch=" VERSION_ARCH
        ",goos=linux,goversion=none,revision=tocsin,tags=unknown,version=" VERSION_OF_PROMETHEUS),
    METRIC(GAUGE, struct prometheus_stats, reload_ok, "prometheus_config_last_reload_successful",
           "1 if the latest attempt to load the configuration succeeded, 0 if the previous "
           "configuration is still in use."),
    METRIC(GAUGE, struct prometheus_stats, reload_time,
           "prometheus_config_last_reload_success_timestamp_seconds",
           "Unix time at which the active configuration was loaded."),
    METRIC(
        GAUGE, struct prometheus_stats, retention_percentage,
        "prometheus_tsdb_retention_limit_percentage",
        "Share of the file system, in percent, above which old blocks are deleted; 0 if not set."),
    METRIC(GAUGE, struct prometheus_stats, rule_files_skipped, "tocsin_rule_files_skipped",
           "Invalid rule files that were skipped at startup; 0 after a successful reload."),
    METRIC(GAUGE, struct prometheus_stats, cache_bytes, "tocsin_query_cache_bytes",
           "Memory that the cached results of range queries use."),
    METRIC(COUNTER, struct prometheus_stats, steps_reused, "tocsin_query_cache_reused_steps_total",
           "Steps of range queries that were taken from the result cache."),
    METRIC(COUNTER, struct prometheus_stats, steps_evaluated,
           "tocsin_query_cache_evaluated_steps_total",
           "Steps of cacheable range queries that were not in the result cache."),
    METRIC_VEC(COUNTER, struct prometheus_stats, rejections, "tocsin_memory_rejections_total",
               "Samples of new series, scrapes, rule evaluations or requests that were rejected "
               "for lack of memory.",
               "work"),
    METRIC_VEC(GAUGE, struct prometheus_stats, shedding, "tocsin_load_shedding",
               "1 if this kind of work was rejected for lack of memory in the last five minutes.",
               "work"),
};

/* ---- settings: the configuration file overrides the flags ---- */

struct settings {
    int64_t retention_ms, out_of_order_ms;
    uint64_t retention_bytes; /* The effective size limit, from either of the next two fields. */
    int64_t size_bytes;       /* The configured size limit. */
    double percentage; /* The limit as a percentage of the file system. It overrides size_bytes. */
    size_t exemplars_max;
};

/* Returns the storage settings that are in effect under a configuration. */
static struct settings settings_of(const struct prometheus *prom, const struct config *config)
{
    const struct options *flags = prom->process->options;
    const struct storage_config *storage = &config->prometheus->storage;
    const struct tsdb_retention_config *retention = storage->tsdb ? storage->tsdb->retention : NULL;
    struct settings settings = { .out_of_order_ms = storage->tsdb
                                                        ? storage->tsdb->out_of_order_time_window_ms
                                                        : 0 };

    settings.size_bytes = max_i64(flags->tsdb.retention_bytes, 0);
    settings.retention_ms = flags->tsdb.retention_ms || flags->tsdb.retention_bytes
                                ? flags->tsdb.retention_ms
                                : RETENTION_DEFAULT_MS;
    if (retention) { /* A retention section without limits keeps data forever. */
        settings.retention_ms = retention->time_ms.set ? retention->time_ms.v : 0;
        settings.size_bytes = retention->size_bytes.set ? retention->size_bytes.v : 0;
        settings.percentage = retention->percentage;
    }

    settings.retention_bytes = (uint64_t)settings.size_bytes;
    struct disk_space disk;
    if (settings.percentage > 0 && disk_space_measure(flags->tsdb.path, &disk) && disk.total_bytes)
        settings.retention_bytes = (uint64_t)((double)disk.total_bytes * settings.percentage / 100);

    int64_t exemplars = storage->exemplars ? storage->exemplars->max_exemplars : EXEMPLARS_DEFAULT;
    settings.exemplars_max =
        feature_on(&prom->process->features, FEATURE_EXEMPLAR_STORAGE) && exemplars > 0
            ? (size_t)exemplars
            : 0;
    return settings;
}

static void publish_retention(struct prometheus *prom, const struct settings *settings)
{
    atomic_store(&prom->api.status.retention_ms, settings->retention_ms);
    atomic_store(&prom->api.status.retention_bytes, settings->size_bytes);
    atomic_store(&prom->api.status.retention_percentage, settings->percentage);
    gauge_set(&prom->stats.retention_percentage, settings->percentage);
}

/* ---- memory and health ---- */

/* The classes under which rejections are counted, with their values of the label `work`. */
static const struct {
    enum memory_class class;
    const char *name;
} kinds_of_work[] = {
    { MEMORY_SERIES, "series" },   { MEMORY_SCRAPES, "scrapes" }, { MEMORY_RULES, "rules" },
    { MEMORY_QUERIES, "queries" }, { MEMORY_WRITES, "writes" },
};

static void clear_caches(void *arg)
{
    struct prometheus *prom = arg;
    result_cache_clear(prom->api.query.cache);
    counter_cache_clear(prom->counters);
}

static void init_query_memory(struct prometheus *prom)
{
    const struct options *flags = prom->process->options;
    prom->api.memory = prom->process->memory;
    prom->api.query.memory_max_bytes = flags->query.max_memory_bytes > 0
                                           ? (size_t)flags->query.max_memory_bytes
                                           : PROMQL_MEMORY_MAX;

    const size_t cache_bytes = (size_t)flags->query.cache_bytes;
    const size_t cache_bytes_max = memory_limit_bytes(prom->api.memory) / CACHE_MEMORY_DIVISOR;
    if (cache_bytes > 0) {
        prom->api.query.cache = result_cache_new(min_size(cache_bytes, cache_bytes_max));
        prom->counters = counter_cache_new(min_size(cache_bytes, cache_bytes_max));
        memory_set_cache(prom->api.memory, clear_caches, prom);
    }
}

/* Returns the size of a head that WAL replay can always load. Replay needs up to a quarter more
 * than the head, and must not reach the use at which the process is killed. */
static uint64_t replay_bytes_max(const struct prometheus *prom)
{
    const struct memory_usage usage = memory_get_usage(prom->process->memory);
    const uint64_t threshold = memory_threshold_bytes(MEMORY_SMALL, usage.limit_bytes);
    const uint64_t least_bytes = usage.limit_bytes / 16;
    if (usage.used_bytes + least_bytes > threshold)
        return least_bytes;
    return (threshold - usage.used_bytes) / 5 * 4;
}

struct builtin_conditions prometheus_get_conditions(struct prometheus *prom, struct arena *a)
{
    const struct tsdb_health health = tsdb_get_health(prom->db);
    const uint64_t blocks_quarantined = health.blocks_quarantined;
    const uint64_t rule_files_skipped = (uint64_t)gauge_get(&prom->stats.rule_files_skipped);
    struct builtin_conditions conditions = { 0 };
    if (rule_files_skipped)
        conditions.text[BUILTIN_CONFIG_INVALID] =
            arena_printf(a,
                         "Invalid rule files that were skipped at startup: %llu. Their rules are "
                         "not evaluated. The log names the files and the errors.",
                         (unsigned long long)rule_files_skipped);
    if (prom->rules)
        conditions.text[BUILTIN_RULE_GROUP_BEHIND] = rules_thread_describe_delay(prom->rules, a);
    if (prom->copy)
        conditions.text[BUILTIN_SAMPLE_COPY_FAILING] = sample_copy_describe_failure(prom->copy, a);
    if (prom->rules && !rules_thread_has_kept_up(prom->rules))
        conditions.undecided |= 1u << BUILTIN_RULE_GROUP_BEHIND;
    if (prom->copy && !sample_copy_is_complete(prom->copy))
        conditions.undecided |= 1u << BUILTIN_SAMPLE_COPY_FAILING;
    if (blocks_quarantined)
        conditions.text[BUILTIN_BLOCK_QUARANTINED] =
            arena_printf(a,
                         "Unreadable or quarantined blocks in --storage.tsdb.path: "
                         "%llu. Queries do not return their samples.",
                         (unsigned long long)blocks_quarantined);

    if (health.is_ahead_of_clock)
        conditions.text[BUILTIN_TSDB_AHEAD] =
            STR("The TSDB has samples from the future and cannot set them aside, so it rejects "
                "current ones. Rules see no new data. The log has the error.");

    /* A query that is too expensive affects only its client, which receives the error. */
    struct buf names = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(kinds_of_work); i++) {
        const enum memory_class class = kinds_of_work[i].class;
        if (class != MEMORY_QUERIES &&
            memory_get_rejections(prom->process->memory, class).is_recent)
            buf_printf(&names, "%s%s", names.n ? ", " : "", kinds_of_work[i].name);
    }
    if (names.n)
        conditions.text[BUILTIN_LOAD_SHEDDING] = arena_printf(
            a, "This work was rejected for lack of memory: %.*s.", STR_ARG(buf_view(&names)));
    buf_deinit(&names);

    struct disk_space disk;
    if (disk_space_measure(prom->process->options->tsdb.path, &disk) && disk.is_nearly_full)
        conditions.text[BUILTIN_DISK_NEARLY_FULL] =
            STR("The file system of the TSDB is nearly full.");
    return conditions;
}

struct startup_state prometheus_startup_state(struct prometheus *prom)
{
    struct startup_state state = {
        .metrics_ready = true,
        .invalid_files = (size_t)gauge_get(&prom->stats.rule_files_skipped),
    };

    /* Without alerting, there is no gossip to tell whether the peers lack the same files. */
    if (prom->rules && prom->process->is_combined)
        state.missing_files = rules_thread_missing_files(prom->rules);
    if (prom->copy) {
        const struct copy_status status = sample_copy_status(prom->copy);
        state.has_peers = true;
        state.shard_ready = status.has_ready_peer;
        state.is_copying = copy_status_delays_readiness(&status, clock_mono());
    }
    return state;
}

void prometheus_send_alerts(struct prometheus *prom, const struct alert_spec *alerts, size_t n)
{
    alert_sink_send(alert_delivery_sink(prom->delivery), alerts, n);
}

static void collect_metrics(void *stats_arg, void *arg)
{
    struct prometheus_stats *stats = stats_arg;
    struct prometheus *prom = arg;
    if (prom->api.query.cache) {
        const struct result_cache_stats cache = result_cache_stats(prom->api.query.cache);
        gauge_set(&stats->cache_bytes, (double)cache.bytes);

        /* A counter cannot be set, so each one is advanced to the total that its source keeps. */
        counter_add(&stats->steps_reused, cache.steps_reused - counter_get(&stats->steps_reused));
        counter_add(&stats->steps_evaluated,
                    cache.steps_evaluated - counter_get(&stats->steps_evaluated));
    }

    for (size_t i = 0; i < ARRAY_LEN(kinds_of_work); i++) {
        const struct memory_rejections rejections =
            memory_get_rejections(prom->process->memory, kinds_of_work[i].class);
        const struct str name = str_c(kinds_of_work[i].name);
        struct counter *total = metric_vec_counter(stats->rejections, &name);
        counter_add(total, rejections.count - counter_get(total));
        gauge_set(metric_vec_gauge(stats->shedding, &name), rejections.is_recent);
    }
}

/* Returns whether a corrupt block or an invalid rule file is worked around at startup. Next to the
 * Alertmanager component, the server can report the fault itself. Alone, it fails as Prometheus
 * does. */
static bool tolerates_bad_files(const struct prometheus *prom)
{
    return prom->options.config->has_alertmanager;
}

/* ---- storage ---- */

static enum tsdb_compression wal_compression(const struct options *flags)
{
    if (!flags->tsdb.wal_compression)
        return TSDB_PLAIN;
    return str_eq(flags->tsdb.wal_compression_type, STR("zstd")) ? TSDB_ZSTD : TSDB_SNAPPY;
}

/* Equal block durations turn compaction off for a Thanos sidecar, which would not upload a block
 * that has been merged with copied samples. */
static bool merges_overlaps(const struct process *process)
{
    const struct options *flags = process->options;
    const bool is_compaction_off =
        flags->tsdb.max_block_duration_ms == flags->tsdb.min_block_duration_ms;
    return flags->tsdb.allow_overlapping_compaction &&
           !(is_compaction_off && sample_copy_is_enabled(process));
}

static bool is_shutdown_overdue(void *arg)
{
    const struct prometheus *prom = arg;
    return mono_before(prom->snapshot_deadline, clock_mono());
}

/* Opens the TSDB and replays its WAL, which can take minutes. */
static bool open_tsdb(struct prometheus *prom, struct err *err)
{
    const struct options *flags = prom->process->options;
    if (!fs_mkdir_all(prom->process->fs, flags->tsdb.path, err))
        return false;

    struct settings settings = settings_of(prom, prom->options.config);
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    const size_t stalled_bytes = memory_limit_bytes(prom->process->memory) / STALLED_MEMORY_DIVISOR;
    const struct tsdb_options tsdb_options = {
        .fs = prom->process->fs,
        .dir = flags->tsdb.path,
        .block_ms = flags->agent.enabled ? AGENT_BLOCK_MS : flags->tsdb.min_block_duration_ms,
        .block_max_ms = flags->tsdb.max_block_duration_ms,
        .retention_ms = settings.retention_ms,
        .retention_bytes = settings.retention_bytes,
        .out_of_order_ms = settings.out_of_order_ms,
        .exemplars_max = settings.exemplars_max,
        .snapshot_on_shutdown = true,
        .is_shutdown_overdue = is_shutdown_overdue,
        .shutdown_arg = prom,
        .agent_mode = flags->agent.enabled,
        .no_overlap_compaction = !merges_overlaps(prom->process),
        .no_lock = flags->tsdb.no_lockfile,
        .compression = wal_compression(flags),
        .wal_segment_bytes = (uint64_t)flags->tsdb.wal_segment_bytes,
        .wal_max_bytes = (uint64_t)max_i64(flags->remote.wal_max_bytes, 0),
        .available_bytes = disk_space_available_bytes,
        .memory = prom->process->memory,
        .series_max_bytes = replay_bytes_max(prom),
        .stalled_max_bytes = min_size(stalled_bytes, STALLED_BYTES_MAX),
        .quarantine_blocks = tolerates_bad_files(prom),
        .seed = prom->process->seed,
        .replay = prom->options.replay,
        .replay_threads = cpus > 1 ? (unsigned)cpus - 1 : 0,
        .counters = prom->counters,
        .is_held = shipper_service_holds_block,
        .held_arg = prom->shipper,
    };

    publish_retention(prom, &settings);
    const bool ok = tsdb_open(&tsdb_options, clock_wall_ms(), &prom->db, err);
    if (ok)
        tsdb_follow_clock(prom->db, clock_wall_ms(), /*elapsed_ms=*/0);

    /* The temporary memory of replay counts against the limit until it is returned. */
    mem_trim();
    return ok;
}

/* ---- reload ---- */

/* The only fallible step of a reload here is opening the query log file. */
static bool prepare_config(void *arg, const struct config *config, void **prepared, struct err *err)
{
    struct prometheus *prom = arg;
    struct fs_file *query_log;
    bool ok = query_log_open(prom->queries.log, config->prometheus->global.query_log_file,
                             &query_log, err);
    *prepared = query_log;
    return ok;
}

static void drop_config(void *arg, void *prepared)
{
    query_log_drop(((struct prometheus *)arg)->queries.log, prepared);
}

/* Applies runtime.log_level, or --log.level if the configuration sets none. */
static void apply_log_level(const struct options *flags, const struct runtime_config *runtime)
{
    enum log_level level;
    if (log_level_parse(runtime->log_level.n ? runtime->log_level : flags->log_level, &level))
        log_set_level(level);
}

static void commit_config(void *arg, void *prepared, struct reload_commit *commit)
{
    struct prometheus *prom = arg;
    const struct settings settings = settings_of(prom, commit->config);
    tsdb_reconfigure(prom->db, settings.out_of_order_ms, settings.retention_ms,
                     settings.retention_bytes, settings.exemplars_max);
    publish_retention(prom, &settings);
    atomic_store(&prom->api.query.interval_ms,
                 commit->config->prometheus->global.evaluation_interval_ms);
    query_log_set_file(prom->queries.log, prepared);
    apply_log_level(prom->process->options, &commit->config->prometheus->runtime);
    reload_committed(commit);
}

static void record_reload(void *arg, bool ok, wall_ms at)
{
    struct prometheus *prom = arg;
    gauge_set(&prom->stats.reload_ok, ok);
    gauge_set(&prom->stats.reload_time, (double)at / 1000);
    atomic_store(&prom->api.status.reload_ok, ok);
    atomic_store(&prom->api.status.reloaded_at, at);
    atomic_store(&prom->api.status.reload_failed_at, ok ? 0 : clock_wall_ms());
}

/* ---- queries ---- */

unsigned prometheus_promql_features(const struct features *features)
{
    unsigned enabled = 0;
    enabled |= feature_on(features, FEATURE_PROMQL_EXPERIMENTAL_FUNCTIONS)
                   ? PROMQL_EXPERIMENTAL_FUNCTIONS
                   : 0;
    enabled |=
        feature_on(features, FEATURE_PROMQL_DELAYED_NAME_REMOVAL) ? PROMQL_DELAYED_NAME_REMOVAL : 0;
    enabled |=
        feature_on(features, FEATURE_PROMQL_BINOP_FILL_MODIFIERS) ? PROMQL_FILL_MODIFIERS : 0;
    enabled |= feature_on(features, FEATURE_PROMQL_PER_STEP_STATS) ? PROMQL_PER_STEP_STATS : 0;
    enabled |= feature_on(features, FEATURE_USE_START_TIMESTAMPS) ? PROMQL_START_TIMES : 0;
    enabled |= feature_on(features, FEATURE_TYPE_AND_UNIT_LABELS) ? PROMQL_TYPE_AND_UNIT : 0;
    return enabled;
}

static const struct metric_desc copy_failing_metric =
    METRIC(GAUGE, struct prometheus_stats, copy_failing, "tocsin_sample_copy_failing",
           "1 if this server cannot copy its missed samples from --storage.tsdb.peer. The log has "
           "the reason.");

static void collect_copy_failing(void *stats, void *copy)
{
    bool is_failing = true;
    if (copy) {
        const struct copy_status status = sample_copy_status(copy);
        is_failing = copy_status_is_failing(&status, clock_mono());
    }
    gauge_set(&((struct prometheus_stats *)stats)->copy_failing, is_failing);
}

/* Warns of flags that do not lead to a copy. Named peers also get a metric. */
static void report_copy_setup(struct prometheus *prom)
{
    const struct options *flags = prom->process->options;
    if (flags->tsdb.peers.n == 0) {
        if (flags->query.replica_labels.n && !prom->copy)
            log_warn("Samples are not copied between replicas, because --query.replica-label does "
                     "that only in combined mode or with --storage.tsdb.peer");
    } else if (prom->process->is_combined) {
        log_warn(
            "--storage.tsdb.peer has no effect in combined mode, where gossip finds the replicas");
    } else {
        if (!flags->cluster.shard_given)
            log_warn("Samples are not copied between replicas, because --storage.tsdb.peer "
                     "requires --cluster.shard; set it to 0 if all peers scrape the same targets");
        metric_registry_add(prom->process->registry, &copy_failing_metric, 1, &prom->stats,
                            collect_copy_failing, prom->copy);
    }
}

static bool open_sample_copy(struct prometheus *prom, struct err *err)
{
    if (!sample_copy_is_enabled(prom->process))
        return true;

    const struct sample_copy_options options = { .process = prom->process,
                                                 .config = prom->options.config,
                                                 .db = prom->db,
                                                 .queried = prom->api.query.storage,
                                                 .is_ready = prom->options.is_ready,
                                                 .retention_ms = &prom->api.status.retention_ms,
                                                 .remaining_ms =
                                                     &prom->api.status.copy_remaining_ms };
    if (!sample_copy_open(&options, &prom->copy, err))
        return false;
    prom->api.query.storage = sample_copy_storage(prom->copy);
    return true;
}

/* Stacks the storages that queries read (local, bucket, remote read) and starts the worker
 * pools. */
static bool start_queries(struct prometheus *prom, struct err *err)
{
    const struct options *flags = prom->process->options;
    prom->api.tsdb.storage = tsdb_storage(prom->db);
    struct store_source bucket;
    struct storage *stored = prom->api.tsdb.storage;
    if (shipper_service_source(prom->shipper, &bucket))
        stored = bucket_storage_new(&prom->arena, prom->db, &bucket, prom->process->reload);
    prom->remote_reader = remote_storage_start(prom->process, &prom->stopping);
    prom->api.query.storage = remote_reader_storage(prom->remote_reader, &prom->arena, stored);

    prom->api.tsdb.read_samples_max = (uint64_t)max_i64(flags->remote.read_sample_limit, 0);
    prom->api.tsdb.read_frame_bytes = (size_t)max_i64(flags->remote.read_max_bytes_in_frame, 0);
    prom->api.query.features = prometheus_promql_features(&prom->process->features);
    prom->api.status.features_json =
        feature_list_json(&prom->arena, flags, &prom->process->features, prom->api.query.features);
    prom->api.query.lookback_ms = flags->query.lookback_delta_ms;
    prom->api.query.timeout_ms = flags->query.timeout_ms;
    prom->api.query.samples_max = (size_t)max_i64(flags->query.max_samples, 0);
    atomic_store(&prom->api.query.interval_ms,
                 prom->options.config->prometheus->global.evaluation_interval_ms);

    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    prom->watchdog = query_watchdog_new();
    const size_t concurrency = (size_t)max_i64(flags->query.max_concurrency, 1);
    const struct query_pool_options query_options = { .watchdog = prom->watchdog,
                                                      .concurrency = concurrency,
                                                      .rule_concurrency =
                                                          concurrency + (size_t)max_i64(cpus, 2),
                                                      .waiting_frees_slot = true,
                                                      .registry = prom->process->registry };
    prom->queries.log = query_log_new(prom->process->fs, flags->tsdb.path,
                                      query_options.concurrency, prom->process->registry);
    prom->api.query.monitor = query_log_monitor(prom->queries.log);
    prom->api.run = api_queries_run;
    prom->api.run_arg = &prom->queries;

    const struct query_pool_options write_options = { .watchdog = prom->watchdog,
                                                      .concurrency = (size_t)max_i64(cpus, 2),
                                                      .thread_name = "remote-write" };
    const struct query_pool_options read_options = {
        .watchdog = prom->watchdog,
        .thread_name = "remote-read",
        .concurrency = flags->remote.read_concurrent_limit > 0
                           ? (size_t)flags->remote.read_concurrent_limit
                           : QUERIES_RUNNING_MAX
    };

    return open_sample_copy(prom, err) &&
           query_pool_start(&query_options, &prom->queries.pools[API_V1_QUERIES], err) &&
           query_pool_start(&write_options, &prom->queries.pools[API_V1_WRITES], err) &&
           query_pool_start(&read_options, &prom->queries.pools[API_V1_READS], err);
}

/* ---- rules ---- */

/* Returns true if pending alerts keep their time across a restart, and series that ended around it
 * get staleness markers. The first would cause false notifications without the second. */
static bool hides_restarts(const struct prometheus *prom)
{
    return (prom->process->is_combined || prom->copy) && !prom->process->options->agent.enabled;
}

/* Implements rules_thread_options.get_progress. */
static struct storage_progress get_storage_progress(void *arg)
{
    const struct prometheus *prom = arg;
    struct storage_progress progress = { .awaited_history = INT64_MIN };
    if (prom->copy) {
        const struct copy_status status = sample_copy_status(prom->copy);
        const mono_ms now = clock_mono();
        progress.awaits_recent = copy_status_recent(&status, now) == COPY_RECENT_AWAITED;
        progress.has_recent = copy_status_recent(&status, now) == COPY_RECENT_COPIED;
        progress.awaited_history =
            copy_status_awaited_history(&status, now, rules_thread_hash(prom->rules));
    }

    const enum scrape_progress needed = progress.has_recent ? SCRAPE_DISCOVERED : SCRAPE_SETTLED;
    if (staleness_service_progress(prom->staleness) >= needed)
        progress.leftovers_round = 1 + staleness_service_checked_copies(prom->staleness);
    progress.scraped_twice_at = staleness_service_settled_at(prom->staleness);
    return progress;
}

static bool open_api_rules(struct prometheus *prom, struct err *err)
{
    if (prom->process->options->rules.ruler_path.n == 0 || prom->process->options->agent.enabled)
        return true;

    const struct api_rules_options options = {
        .fs = prom->process->fs,
        .dir = prom->process->options->rules.ruler_path,
        .features = prom->api.query.features,
        .reload = prom->process->reload,
        .alerting = prom->process->alerting,
    };
    if (!api_rules_start(&options, &prom->api_rules, err))
        return false;
    prom->api.route_groups |= API_V1_GROUP_RULER_CONFIG;
    prom->api.rules.configure = api_rules_handle_request;
    prom->api.rules.configure_arg = prom->api_rules;
    return true;
}

static bool start_alert_delivery(struct prometheus *prom, struct err *err)
{
    const struct process *process = prom->process;
    const struct options *flags = process->options;
    const struct alert_delivery_options options = {
        .fs = process->fs,
        .reload = process->reload,
        .registry = process->registry,
        .discovery = prom->discovery,
        .queue_capacity = (size_t)max_i64(flags->notifier.queue_capacity, 1),
        .batch_size = flags->notifier.batch_size > 0 ? (size_t)flags->notifier.batch_size
                                                     : ALERT_BATCH_DEFAULT,
        .drain_on_shutdown = flags->notifier.drain_on_shutdown,
        .replica_labels = flags->query.replica_labels,
        .alerting = process->alerting,
        .hostname = process->hostname,
        .listen_addresses = process->listen_addresses,
    };
    prom->delivery = alert_delivery_start(&options, err);
    return prom->delivery != NULL;
}

/* Starts alert delivery, the rule engine, backtests and the replication of the ruler API's
 * groups. */
static bool start_rules(struct prometheus *prom, struct err *err)
{
    const struct process *process = prom->process;
    const struct options *flags = process->options;
    prom->discovery = discovery_stats_new(process->registry);
    if (!start_alert_delivery(prom, err) || !open_api_rules(prom, err))
        return false;

    const struct rules_thread_options rules = {
        .fs = process->config_fs ? process->config_fs : process->fs,
        .reload = process->reload,
        .registry = process->registry,
        .seed = process->seed,
        .is_monitored = process->alerting != NULL,
        .has_replicas = flags->cluster.peers.n > 0,
        .resend_ms = flags->rules.resend_delay_ms,
        .outage_tolerance_ms = flags->rules.for_outage_tolerance_ms,
        .grace_ms = flags->rules.for_grace_period_ms,
        .short_restart_ms = hides_restarts(prom) ? SHORT_RESTART_MS : 0,
        .missing_data_grace_ms = flags->rules.missing_data_grace_ms,
        /* The failures of another scraper can arrive by remote write. */
        .scrape_failed_at =
            flags->web.enable_remote_write_receiver ? NULL : &prom->scrape_failed_at,
        .query_timeout_ms = flags->query.timeout_ms,
        .lookback_ms = flags->query.lookback_delta_ms,
        .samples_max = prom->api.query.samples_max,
        .memory = process->memory,
        .external_url = process->external_url,
        .features = prom->api.query.features,
        .concurrent = feature_on(&prom->process->features, FEATURE_CONCURRENT_RULE_EVAL),
        .concurrent_max = flags->rules.max_concurrent_evals,
        /* All replicas share the bucket, so its failure must not be able to stop rules. */
        .storage = remote_reader_storage(prom->remote_reader, &prom->arena, prom->api.tsdb.storage),
        .local_storage = prom->api.tsdb.storage,
        .retention_ms = &prom->api.status.retention_ms,
        .skipped_files = tolerates_bad_files(prom) ? &prom->stats.rule_files_skipped : NULL,
        .queries = &prom->queries,
        .sink = alert_delivery_sink(prom->delivery),
        .delivery = prom->delivery,
        .api = prom->api_rules,
        .get_progress = hides_restarts(prom) ? get_storage_progress : NULL,
        .progress_arg = prom,
    };

    prom->rules = rules_thread_start(&rules, err);
    prom->api.rules.list = rules_thread_list;
    prom->api.rules.list_arg = prom->rules;
    prom->api.rules.alertmanagers = alert_delivery_targets;
    prom->api.rules.alertmanagers_arg = prom->delivery;
    if (!prom->rules ||
        !backtest_service_start(prom->process, prom->watchdog, &prom->backtests, err))
        return false;

    prom->api.rules.backtest = backtest_service_handle;
    prom->api.rules.backtest_arg = prom->backtests;
    return !prom->api_rules ||
           api_rules_join(prom->api_rules, rules_thread_refresh, prom->rules, err);
}

/* ---- scraping ---- */

/* Gives /api/v1/targets the scrape pools, and the addresses from which it builds globalUrl. */
static void describe_targets(struct prometheus *prom)
{
    const struct str_list *listeners = &prom->process->options->web.listen_addresses;
    struct str address = listeners->n ? listeners->v[0] : STR(":9090");
    struct http_url external_url;
    struct err ignored;
    prom->api.targets.pools = scrape_manager_pools(prom->scrape_manager);
    prom->api.targets.own_port = str_from(address, str_rfind_byte(address, ':') + 1);
    if (http_url_parse(&prom->arena, prom->process->external_url, &external_url, &ignored)) {
        prom->api.targets.external_scheme = external_url.scheme;
        prom->api.targets.external_host = external_url.host;
    }
}

static bool start_scraping(struct prometheus *prom, struct err *err)
{
    if (!scrape_manager_start(prom->process, tsdb_storage(prom->db), &prom->scrape_failed_at,
                              prom->discovery, &prom->scrape_manager, err))
        return false;
    remote_write_set_scrape_pools(prom->remote_write, scrape_manager_pools(prom->scrape_manager));
    describe_targets(prom);
    return !hides_restarts(prom) ||
           staleness_service_start(prom->process, tsdb_storage(prom->db), prom->api.targets.pools,
                                   &prom->staleness, err);
}

static bool start_remote_write(struct prometheus *prom, struct err *err)
{
    const struct remote_write_options options = {
        .fs = prom->process->fs,
        .reload = prom->process->reload,
        .registry = prom->process->registry,
        .db = prom->db,
        .tsdb_dir = prom->process->options->tsdb.path,
        .flush_deadline_ms = prom->process->options->remote.flush_deadline_ms,
    };
    return remote_write_start(&options, &prom->remote_write, err);
}

static bool is_on_disk(void *db, struct err *err)
{
    return tsdb_flush_buffered(db, err);
}

/* Creates the receiver for remote write and OTLP, behind the HA tracker if that is enabled. */
static bool start_receiving(struct prometheus *prom, struct err *err)
{
    struct receiver_options receiver = {
        .storage = prom->api.tsdb.storage,
        .registry = prom->process->registry,
        .seed = prom->process->seed,
        .memory_max_bytes = memory_limit_bytes(prom->process->memory) / RECEIVER_MEMORY_DIVISOR,
        .is_on_disk = is_on_disk,
        .disk_arg = prom->db,
        .type_and_unit = feature_on(&prom->process->features, FEATURE_TYPE_AND_UNIT_LABELS),
        .start_zeros = feature_on(&prom->process->features, FEATURE_START_ZEROS),
        .sums_otlp_deltas = feature_on(&prom->process->features, FEATURE_OTLP_DELTA_TO_CUMULATIVE),
    };

    if (prom->process->options->ha.enable) {
        if (!ha_service_start(prom->process, &prom->ha_tracker, err))
            return false;
        ha_service_attach(prom->ha_tracker, &receiver);
    }
    prom->api.ingestion.receiver = receiver_new(&receiver);
    return true;
}

static const struct str gossip_keys[] = { STR_INIT(HA_SERVICE_GOSSIP_KEY),
                                          STR_INIT(API_RULES_GOSSIP_KEY) };
const struct str_list prometheus_gossip_keys = { gossip_keys, ARRAY_LEN(gossip_keys) };

void prometheus_receive_gossip(struct prometheus *prom, struct str key, struct str bytes)
{
    if (prom->ha_tracker && str_eq(key, STR(HA_SERVICE_GOSSIP_KEY)))
        ha_service_receive(prom->ha_tracker, bytes);
    else if (prom->api_rules && str_eq(key, STR(API_RULES_GOSSIP_KEY)))
        api_rules_receive(prom->api_rules, bytes);
}

static bool start_store_api(struct prometheus *prom, struct err *err)
{
    prom->store_api = (struct store_api){
        .process = prom->process, .watchdog = prom->watchdog, .api = &prom->api, .copy = prom->copy
    };
    return store_api_start(&prom->store_api, err);
}

struct api_v1 *prometheus_api(struct prometheus *prom)
{
    return &prom->api;
}

/* ---- lifecycle ---- */

/* Publishes the flags with their effective values, as Prometheus does. The Thanos sidecar and
 * clients that look up the retention depend on that. */
static void describe_flags(struct prometheus *prom)
{
    static const struct str address = STR_INIT("0.0.0.0:9090");
    static const struct str messages[] = { STR_INIT("prometheus.WriteRequest"),
                                           STR_INIT("io.prometheus.write.v2.Request") };
    const struct settings settings = settings_of(prom, prom->options.config);
    struct options flags = *prom->process->options;

    flags.tsdb.retention_ms = settings.retention_ms;
    flags.tsdb.retention_bytes = settings.size_bytes;
    flags.web.route_prefix = prom->options.route_prefix.n ? prom->options.route_prefix : STR("/");
    if (flags.tsdb.max_block_duration_ms == 0 && !flags.agent.enabled)
        flags.tsdb.max_block_duration_ms = tsdb_block_max_ms(settings.retention_ms);
    if (flags.web.listen_addresses.n == 0)
        flags.web.listen_addresses = (struct str_list){ &address, 1 };
    if (flags.web.remote_write_messages.n == 0)
        flags.web.remote_write_messages = (struct str_list){ messages, ARRAY_LEN(messages) };

    prom->api.status.flags =
        flag_list_values(&prom->arena, &tocsin_command, &flags, &prom->api.status.flags_count);
}

/* Selects the routes of /api/v1, and fills in the values that do not depend on the storage. */
static void describe_server(struct prometheus *prom)
{
    char cwd[4096];

    /* With --ruler.path, open_api_rules() adds one more group. */
    prom->api.route_groups = API_V1_GROUP_QUERY | API_V1_GROUP_ACTIVE_QUERIES | API_V1_GROUP_TSDB |
                             API_V1_GROUP_REMOTE_READ | API_V1_GROUP_BACKUP |
                             API_V1_GROUP_INGESTION | API_V1_GROUP_RULES | API_V1_GROUP_BACKTESTS |
                             API_V1_GROUP_ALERTMANAGERS | API_V1_GROUP_TARGETS |
                             API_V1_GROUP_STATUS | API_V1_GROUP_SERVER_STATUS;
    prom->api.status.registry = prom->process->registry;
    prom->api.status.replay = prom->options.replay;
    describe_flags(prom);
    prom->api.ingestion.remote_write_enabled =
        prom->process->options->web.enable_remote_write_receiver;
    prom->api.ingestion.otlp_enabled = prom->process->options->web.enable_otlp_receiver;
    prom->api.ingestion.otlp_delta =
        feature_on(&prom->process->features, FEATURE_OTLP_NATIVE_DELTA);
    prom->api.ingestion.accepted_messages = prom->process->options->web.remote_write_messages;
    prom->api.is_agent = prom->process->options->agent.enabled;
    prom->api.tsdb.admin_enabled = prom->process->options->web.enable_admin_api;
    prom->api.status.version = STR(VERSION_OF_PROMETHEUS);
    prom->api.status.revision = STR("tocsin-" TOCSIN_VERSION);
    prom->api.status.cwd =
        getcwd(cwd, sizeof cwd) ? arena_str(&prom->arena, str_c(cwd)) : STR_EMPTY;
    prom->api.status.hostname = prom->process->hostname;
    prom->api.status.started = prom->options.started;
}

bool prometheus_check(const struct options *flags, struct fs *fs, struct err *err)
{
    struct regex *origins = NULL;

    /* The pattern is compiled only to validate it. */
    bool ok = api_v1_compile_cors_origin(flags->web.cors_origin, &origins, err) &&
              store_api_check(flags, fs, err);
    regex_release(origins);
    if (ok && flags->rules.missing_data_grace_ms > ALERT_GRACE_MS_MAX)
        return err_set(err, ERR_INVALID, "--rules.alert.missing-data-grace: must be at most 24h");
    if (ok && flags->tsdb.peers.n && flags->query.replica_labels.n == 0)
        return err_set(
            err, ERR_INVALID,
            "--storage.tsdb.peer: copying samples between replicas requires --query.replica-label");
    if (ok && flags->query.replica_labels.n && flags->grpc.address.n == 0)
        return err_set(
            err, ERR_INVALID,
            "--query.replica-label: copying samples between replicas requires --grpc-address");
    return ok;
}

/* Starts the parts in the order of their dependencies. Reloads reach them in the same order. */
static bool start_parts(struct prometheus *prom, struct err *err)
{
    if (!shipper_service_open(prom->process, &prom->shipper, err))
        return false;
    if (!open_tsdb(prom, err))
        return err_wrap(err, "opening storage failed");

    tsdb_register_metrics(prom->db, prom->process->registry);
    metric_registry_add(prom->process->registry, metrics, ARRAY_LEN(metrics), &prom->stats,
                        collect_metrics, prom);
    gauge_set(&prom->stats.build_info, 1);

    if (!api_v1_compile_cors_origin(prom->process->options->web.cors_origin, &prom->api.cors_origin,
                                    err) ||
        !start_queries(prom, err) ||
        !maintenance_start(&prom->maintenance, prom->db,
                           prom->process->options->tsdb.block_reload_ms, err))
        return false;

    report_copy_setup(prom);
    reload_add(prom->process->reload, &(struct reload_participant){ .arg = prom,
                                                                    .prepare = prepare_config,
                                                                    .commit = commit_config,
                                                                    .drop = drop_config,
                                                                    .ended = record_reload });
    return start_receiving(prom, err) && start_remote_write(prom, err) && start_rules(prom, err) &&
           start_scraping(prom, err) && shipper_service_start(prom->shipper, err) &&
           (!prom->copy || sample_copy_start(prom->copy, prom->rules, prom->staleness, err)) &&
           start_store_api(prom, err);
}

bool prometheus_start(const struct prometheus_options *options, struct prometheus **out,
                      struct err *err)
{
    struct prometheus *prom = MEM_NEW(struct prometheus);
    *out = prom;
    prom->options = *options;
    prom->process = options->process;
    arena_init(&prom->arena, ARENA_NO_LIMIT);
    init_query_memory(prom);
    metric_stats_init(metrics, ARRAY_LEN(metrics), &prom->stats);
    describe_server(prom);
    return start_parts(prom, err);
}

void prometheus_quiesce(struct prometheus *prom, int64_t drain_ms)
{
    if (!prom)
        return;
    if (!atomic_exchange(&prom->stopping, true))
        prom->snapshot_deadline = mono_add(clock_mono(), SNAPSHOT_DEADLINE_MS);

    /* The StoreAPI and the copy read the rules, so they must stop first. */
    store_server_stop(prom->store_api.server);
    sample_copy_stop(prom->copy);
    api_rules_stop(prom->api_rules);
    rules_thread_stop(prom->rules);
    alert_delivery_stop(prom->delivery, drain_ms);

    prom->store_api.server = NULL;
    prom->rules = NULL;
    prom->delivery = NULL;
}

void prometheus_stop(struct prometheus *prom)
{
    if (!prom)
        return;
    prometheus_quiesce(prom, /*drain_ms=*/0);
    shipper_service_stop(prom->shipper);
    maintenance_stop(&prom->maintenance);

    backtest_service_stop(prom->backtests);
    for (size_t i = 0; i < ARRAY_LEN(prom->queries.pools); i++)
        query_pool_stop(prom->queries.pools[i]);
    query_watchdog_free(prom->watchdog);
    receiver_free(prom->api.ingestion.receiver);
    ha_service_stop(prom->ha_tracker);
    api_rules_free(prom->api_rules);
    sample_copy_free(prom->copy);
    remote_reader_free(prom->remote_reader);
    query_log_free(prom->queries.log);

    if (prom->remote_write)
        remote_write_set_scrape_pools(prom->remote_write, NULL);
    staleness_service_stop(prom->staleness);
    scrape_manager_stop(prom->scrape_manager);
    remote_write_stop(prom->remote_write);
    discovery_stats_free(prom->discovery);

    tsdb_close(prom->db);
    shipper_service_free(prom->shipper);
    regex_release(prom->api.cors_origin);
    memory_set_cache(prom->process->memory, NULL, NULL);
    result_cache_free(prom->api.query.cache);
    counter_cache_free(prom->counters);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &prom->stats);
    arena_deinit(&prom->arena);
    mem_free(prom);
}
