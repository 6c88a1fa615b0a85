/* Starts, connects and stops the parts of the Prometheus component, and fills in the state that
 * /api/v1 uses. Queries run in the query pools (query_pool.c). TSDB maintenance (head compaction,
 * checkpoints, block compaction and retention) runs on its own thread
 * (server/services/maintenance.h). */
#include "server/prometheus/prometheus.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "base/version.h"
#include "discovery/stats.h"
#include "io/os/clock_io.h"
#include "io/os/disk_space.h"
#include "promql/result_cache.h"
#include "server/backtest/service.h"
#include "server/prometheus/bucket_storage.h"
#include "server/prometheus/feature_list.h"
#include "server/prometheus/ha_tracker.h"
#include "server/prometheus/remote_storage.h"
#include "server/prometheus/replica_storage.h"
#include "server/prometheus/scrape_manager.h"
#include "server/prometheus/shipper.h"
#include "server/prometheus/store_api.h"
#include "server/runtime/flag_list.h"
#include "server/services/alert_delivery.h"
#include "server/services/api_queries.h"
#include "server/services/api_rules.h"
#include "server/services/maintenance.h"
#include "server/services/remote_write.h"
#include "server/services/rules_thread.h"
#include "server/services/store_server.h"
#include "tsdb/tsdb.h"

#include <malloc.h>
#include <unistd.h>

/* The block duration in agent mode. The head holds up to one and a half times this range. */
#define AGENT_KEEP_MS        (30 * 60 * 1000)
#define RETENTION_DEFAULT_MS ((int64_t)15 * 24 * 3600 * 1000)
#define ALERT_BATCH_DEFAULT  256
#define EXEMPLARS_DEFAULT    100000
#define STALLED_BYTES_MAX    ((size_t)256 << 20)

struct prometheus_stats {
    struct gauge build_info, reload_ok, reload_time, retention_percentage, rule_files_skipped;
    struct gauge cache_bytes;
    struct counter steps_reused, steps_evaluated;
    struct metric_vec *rejections, *shedding;
};

struct prometheus {
    struct prometheus_options o;
    const struct process *process; /* o's */
    struct arena arena;
    struct tsdb *db;
    struct prometheus_stats stats;
    struct api_v1 api;
    struct api_queries queries;
    struct discovery_stats *discovery;
    struct alert_delivery *delivery;
    struct api_rules *api_rules; /* NULL without --ruler.path. */
    struct rules_thread *rules;
    struct scrape_manager *scraping;
    struct remote_write_service *sending;
    struct remote_reader *reader;
    struct ha_service *pairs;
    struct shipper_service *shipping;
    struct replica_storage *replicas; /* NULL if queries do not read from replicas. */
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

static struct settings settings_of(const struct prometheus *p, const struct config *c)
{
    const struct options *o = p->process->options;
    const struct storage_config *st = &c->prometheus.storage;
    const struct tsdb_retention_config *retention = st->tsdb ? st->tsdb->retention : NULL;
    struct settings s = { .out_of_order_ms = st->tsdb ? st->tsdb->out_of_order_time_window_ms : 0 };

    s.size_bytes = o->tsdb_retention_bytes > 0 ? o->tsdb_retention_bytes : 0;
    s.retention_ms = o->tsdb_retention_ms || o->tsdb_retention_bytes ? o->tsdb_retention_ms
                                                                     : RETENTION_DEFAULT_MS;
    if (retention) { /* A retention section without limits keeps data forever. */
        s.retention_ms = retention->time_ms.set ? retention->time_ms.v : 0;
        s.size_bytes = retention->size_bytes.set ? retention->size_bytes.v : 0;
        s.percentage = retention->percentage;
    }

    s.retention_bytes = (uint64_t)s.size_bytes;
    struct disk_space disk;
    if (s.percentage > 0 && disk_space_measure(o->tsdb_path, &disk) && disk.total_bytes)
        s.retention_bytes = (uint64_t)((double)disk.total_bytes * s.percentage / 100);

    int64_t exemplars = st->exemplars ? st->exemplars->max_exemplars : EXEMPLARS_DEFAULT;
    s.exemplars_max = feature_on(&p->process->features, FEATURE_EXEMPLAR_STORAGE) && exemplars > 0
                          ? (size_t)exemplars
                          : 0;
    return s;
}

static void publish_retention(struct prometheus *p, const struct settings *s)
{
    atomic_store(&p->api.status.retention_ms, s->retention_ms);
    atomic_store(&p->api.status.retention_bytes, s->size_bytes);
    atomic_store(&p->api.status.retention_percentage, s->percentage);
    gauge_set(&p->stats.retention_percentage, s->percentage);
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

static void clear_cache(void *cache)
{
    result_cache_clear(cache);
}

static void init_query_memory(struct prometheus *p)
{
    const struct options *o = p->process->options;
    p->api.memory = p->process->memory;
    p->api.query.memory_max_bytes =
        o->query_max_memory_bytes > 0 ? (size_t)o->query_max_memory_bytes : PROMQL_MEMORY_MAX;

    const size_t cache_bytes = (size_t)o->query_cache_bytes;
    const size_t cache_bytes_max = memory_limit_bytes(p->api.memory) / 32;
    if (cache_bytes > 0) {
        p->api.query.cache =
            result_cache_new(cache_bytes < cache_bytes_max ? cache_bytes : cache_bytes_max);
        memory_set_cache(p->api.memory, clear_cache, p->api.query.cache);
    }
}

/* Returns the size of the largest head that WAL replay may load. Replay needs up to a quarter more
 * than the head, and must not reach the use at which the process is killed. */
static uint64_t replay_bytes_max(const struct prometheus *p)
{
    const struct memory_usage usage = memory_get_usage(p->process->memory);
    const uint64_t threshold = memory_threshold_bytes(MEMORY_SMALL, usage.limit_bytes);
    const uint64_t least_bytes = usage.limit_bytes / 16;
    if (usage.used_bytes + least_bytes > threshold)
        return least_bytes;
    return (threshold - usage.used_bytes) / 5 * 4;
}

/* The faults that the component works around. */
struct prometheus_health {
    uint64_t blocks_quarantined, rule_files_skipped;
};

/* Returns the current state. May be called on any thread. */
static struct prometheus_health get_health(struct prometheus *p)
{
    const struct tsdb_health tsdb = tsdb_get_health(p->db);
    return (struct prometheus_health){
        .blocks_quarantined = tsdb.blocks_quarantined,
        .rule_files_skipped = (uint64_t)gauge_get(&p->stats.rule_files_skipped),
    };
}

struct builtin_conditions prometheus_get_conditions(struct prometheus *p, struct arena *a)
{
    const struct prometheus_health health = get_health(p);
    struct builtin_conditions c = { 0 };
    if (health.rule_files_skipped)
        c.text[BUILTIN_RULE_FILE_SKIPPED] =
            arena_printf(a,
                         "Invalid rule files that were skipped at startup: %llu. Their rules are "
                         "not evaluated. The log names the files and the errors.",
                         (unsigned long long)health.rule_files_skipped);
    if (health.blocks_quarantined)
        c.text[BUILTIN_BLOCK_QUARANTINED] =
            arena_printf(a,
                         "Unreadable or quarantined blocks in --storage.tsdb.path: "
                         "%llu. Queries do not return their samples.",
                         (unsigned long long)health.blocks_quarantined);

    /* A query that is too expensive affects only its client, which receives the error. */
    struct buf names = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(kinds_of_work); i++) {
        const enum memory_class class = kinds_of_work[i].class;
        if (class != MEMORY_QUERIES && memory_get_rejections(p->process->memory, class).is_recent)
            buf_printf(&names, "%s%s", names.n ? ", " : "", kinds_of_work[i].name);
    }
    if (names.n)
        c.text[BUILTIN_LOAD_SHEDDING] = arena_printf(
            a, "This work was rejected for lack of memory: %.*s.", STR_ARG(buf_view(&names)));
    buf_deinit(&names);

    struct disk_space disk;
    if (disk_space_measure(p->process->options->tsdb_path, &disk) && disk.is_nearly_full)
        c.text[BUILTIN_DISK_NEARLY_FULL] = STR("The file system of the TSDB is nearly full.");
    return c;
}

void prometheus_send_alerts(struct prometheus *p, const struct alert_spec *alerts, size_t n)
{
    alert_sink_send(alert_delivery_sink(p->delivery), alerts, n);
}

static void collect_metrics(void *stats, void *arg)
{
    struct prometheus_stats *s = stats;
    struct prometheus *p = arg;
    if (p->api.query.cache) {
        const struct result_cache_stats cache = result_cache_stats(p->api.query.cache);
        gauge_set(&s->cache_bytes, (double)cache.bytes);
        counter_add(&s->steps_reused, cache.steps_reused - counter_get(&s->steps_reused));
        counter_add(&s->steps_evaluated, cache.steps_evaluated - counter_get(&s->steps_evaluated));
    }

    for (size_t i = 0; i < ARRAY_LEN(kinds_of_work); i++) {
        const struct memory_rejections rejections =
            memory_get_rejections(p->process->memory, kinds_of_work[i].class);
        const struct str name = str_c(kinds_of_work[i].name);
        struct counter *total = metric_vec_counter(s->rejections, &name);
        counter_add(total, rejections.count - counter_get(total));
        gauge_set(metric_vec_gauge(s->shedding, &name), rejections.is_recent);
    }
}

/* Returns whether a corrupt block or an invalid rule file is worked around at startup. Next to the
 * Alertmanager component, the server can report the fault itself. Alone, it fails as Prometheus
 * does. */
static bool tolerates_bad_files(const struct prometheus *p)
{
    return p->o.config->has_alertmanager;
}

/* ---- storage ---- */

static bool open_store(struct prometheus *p, struct err *err)
{
    const struct options *o = p->process->options;
    if (!fs_mkdir_all(p->process->fs, o->tsdb_path, err))
        return false;

    struct settings s = settings_of(p, p->o.config);
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    const size_t stalled_bytes = memory_limit_bytes(p->process->memory) / 24;
    const struct tsdb_options t = {
        .fs = p->process->fs,
        .dir = o->tsdb_path,
        .block_ms = o->agent ? AGENT_KEEP_MS : o->tsdb_min_block_duration_ms,
        .block_max_ms = o->tsdb_max_block_duration_ms,
        .retention_ms = s.retention_ms,
        .retention_bytes = s.retention_bytes,
        .out_of_order_ms = s.out_of_order_ms,
        .exemplars_max = s.exemplars_max,
        .snapshot_on_shutdown =
            feature_on(&p->process->features, FEATURE_MEMORY_SNAPSHOT_ON_SHUTDOWN),
        .agent_mode = o->agent,
        .no_overlap_compaction = !o->tsdb_allow_overlapping_compaction,
        .no_lock = o->tsdb_no_lockfile,
        .compression = !o->tsdb_wal_compression                            ? TSDB_PLAIN
                       : str_eq(o->tsdb_wal_compression_type, STR("zstd")) ? TSDB_ZSTD
                                                                           : TSDB_SNAPPY,
        .wal_segment_bytes = (uint64_t)o->tsdb_wal_segment_bytes,
        .wal_max_bytes = o->remote_log_max_bytes > 0 ? (uint64_t)o->remote_log_max_bytes : 0,
        .memory = p->process->memory,
        .series_max_bytes = replay_bytes_max(p),
        .stalled_max_bytes = stalled_bytes < STALLED_BYTES_MAX ? stalled_bytes : STALLED_BYTES_MAX,
        .quarantine_blocks = tolerates_bad_files(p),
        .seed = p->process->seed,
        .replay = p->o.replay,
        .replay_threads = cpus > 1 ? (unsigned)cpus - 1 : 0,
        .is_held = shipper_service_holds_block,
        .held_arg = p->shipping,
    };

    publish_retention(p, &s);
    const bool ok = tsdb_open(&t, clock_wall_ms(), &p->db, err);
    malloc_trim(
        0); /* The temporary memory of replay counts against the limit until it is returned. */
    return ok;
}

/* ---- reload ---- */

/* The only fallible step of a reload here is opening the query log file. */
static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct prometheus *p = arg;
    struct fs_file *query_log;
    bool ok = query_log_open(p->queries.log, c->global.prometheus.query_log_file, &query_log, err);
    *prepared = query_log;
    return ok;
}

static void drop(void *arg, void *prepared)
{
    query_log_drop(((struct prometheus *)arg)->queries.log, prepared);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct prometheus *p = arg;
    const struct settings s = settings_of(p, rc->config);
    tsdb_reconfigure(p->db, s.out_of_order_ms, s.retention_ms, s.retention_bytes, s.exemplars_max);
    publish_retention(p, &s);
    atomic_store(&p->api.query.interval_ms, rc->config->global.prometheus.evaluation_interval_ms);
    query_log_set_file(p->queries.log, prepared);
    reload_committed(rc);
}

static void ended(void *arg, bool ok, wall_ms at)
{
    struct prometheus *p = arg;
    gauge_set(&p->stats.reload_ok, ok);
    gauge_set(&p->stats.reload_time, (double)at / 1000);
    atomic_store(&p->api.status.reload_ok, ok);
    atomic_store(&p->api.status.reloaded_at, at);
    atomic_store(&p->api.status.reload_failed_at, ok ? 0 : clock_wall_ms());
}

/* ---- queries ---- */

unsigned prometheus_promql_features(const struct features *f)
{
    unsigned on = 0;
    on |= feature_on(f, FEATURE_PROMQL_EXPERIMENTAL_FUNCTIONS) ? PROMQL_EXPERIMENTAL_FUNCTIONS : 0;
    on |= feature_on(f, FEATURE_PROMQL_DELAYED_NAME_REMOVAL) ? PROMQL_DELAYED_NAME_REMOVAL : 0;
    on |= feature_on(f, FEATURE_PROMQL_EXTENDED_RANGE_SELECTORS) ? PROMQL_EXTENDED_RANGES : 0;
    on |= feature_on(f, FEATURE_PROMQL_BINOP_FILL_MODIFIERS) ? PROMQL_FILL_MODIFIERS : 0;
    on |= feature_on(f, FEATURE_PROMQL_PER_STEP_STATS) ? PROMQL_PER_STEP_STATS : 0;
    on |= feature_on(f, FEATURE_USE_START_TIMESTAMPS) ? PROMQL_START_TIMES : 0;
    on |= feature_on(f, FEATURE_TYPE_AND_UNIT_LABELS) ? PROMQL_TYPE_AND_UNIT : 0;
    return on;
}

static bool start_replica_storage(struct prometheus *p, struct err *err)
{
    const struct replica_storage_options o = {
        .process = p->process,
        .inner = p->api.query.storage,
        .last = tsdb_end_time(p->db),
        .now = clock_wall_ms(),
        .interval_ms = p->o.config->global.prometheus.scrape.interval_ms,
        .retention_ms = atomic_load(&p->api.status.retention_ms)
    };

    if (!replica_storage_start(&o, &p->replicas, err))
        return false;
    if (p->replicas)
        p->api.query.storage = replica_storage_get(p->replicas);
    return true;
}

/* Stacks the storages that queries read (local, bucket, remote read, replicas) and starts the
 * worker pools. */
static bool start_queries(struct prometheus *p, struct err *err)
{
    const struct options *o = p->process->options;
    p->api.tsdb.storage = tsdb_storage(p->db);
    struct store_source bucket;
    const bool has_bucket = shipper_service_source(p->shipping, &bucket);
    p->reader = remote_storage_start(
        p->process,
        has_bucket ? bucket_storage_new(&p->arena, p->db, &bucket, p->process->reload)
                   : p->api.tsdb.storage,
        &p->stopping);
    p->api.query.storage = remote_reader_storage(p->reader);

    p->api.tsdb.read_samples_max =
        o->remote_read_sample_limit > 0 ? (uint64_t)o->remote_read_sample_limit : 0;
    p->api.tsdb.read_frame_bytes =
        o->remote_read_max_bytes_in_frame > 0 ? (size_t)o->remote_read_max_bytes_in_frame : 0;
    p->api.query.features = prometheus_promql_features(&p->process->features);
    p->api.status.features_json =
        feature_list_json(&p->arena, o, &p->process->features, p->api.query.features);
    p->api.query.lookback_ms = o->query_lookback_delta_ms;
    p->api.query.timeout_ms = o->query_timeout_ms;
    p->api.query.samples_max = o->query_max_samples > 0 ? (size_t)o->query_max_samples : 0;
    atomic_store(&p->api.query.interval_ms, p->o.config->global.prometheus.evaluation_interval_ms);

    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    p->watchdog = query_watchdog_new();
    const struct query_pool_options q = { .watchdog = p->watchdog,
                                          .concurrency = o->query_max_concurrency > 0
                                                             ? (size_t)o->query_max_concurrency
                                                             : 1,
                                          .rule_threads = cpus > 2 ? (size_t)cpus : 2,
                                          .registry = p->process->registry };
    p->queries.log =
        query_log_new(p->process->fs, o->tsdb_path, q.concurrency, p->process->registry);
    p->api.query.monitor = query_log_monitor(p->queries.log);
    p->api.run = api_queries_run;
    p->api.run_arg = &p->queries;

    const struct query_pool_options w = { .watchdog = p->watchdog,
                                          .concurrency = cpus > 2 ? (size_t)cpus : 2,
                                          .thread_name = "remote-write" };
    const struct query_pool_options r = { .watchdog = p->watchdog,
                                          .thread_name = "remote-read",
                                          .concurrency =
                                              o->remote_read_concurrent_limit > 0
                                                  ? (size_t)o->remote_read_concurrent_limit
                                                  : QUERIES_RUNNING_MAX };

    return start_replica_storage(p, err) &&
           query_pool_start(&q, &p->queries.pools[API_V1_QUERIES], err) &&
           query_pool_start(&w, &p->queries.pools[API_V1_WRITES], err) &&
           query_pool_start(&r, &p->queries.pools[API_V1_READS], err);
}

/* ---- rules ---- */

static bool open_api_rules(struct prometheus *p, struct err *err)
{
    if (p->process->options->ruler_path.n == 0 || p->process->options->agent)
        return true;

    const struct api_rules_options options = {
        .fs = p->process->fs,
        .dir = p->process->options->ruler_path,
        .features = p->api.query.features,
        .reload = p->process->reload,
        .alerting = p->process->alerting,
    };
    if (!api_rules_start(&options, &p->api_rules, err))
        return false;
    p->api.route_groups |= API_V1_GROUP_RULER_CONFIG;
    p->api.rules.configure = api_rules_handle_request;
    p->api.rules.configure_arg = p->api_rules;
    return true;
}

static bool start_alert_delivery(struct prometheus *p, struct err *err)
{
    const struct process *process = p->process;
    const struct options *flags = process->options;
    const struct alert_delivery_options options = {
        .fs = process->fs,
        .reload = process->reload,
        .registry = process->registry,
        .discovery = p->discovery,
        .queue_capacity =
            flags->alertmanager_queue_capacity > 0 ? (size_t)flags->alertmanager_queue_capacity : 1,
        .batch_size = flags->alertmanager_batch_size > 0 ? (size_t)flags->alertmanager_batch_size
                                                         : ALERT_BATCH_DEFAULT,
        .drain_on_shutdown = flags->alertmanager_drain_on_shutdown,
        .replica_labels = flags->query_replica_labels,
        .alerting = process->alerting,
        .hostname = process->hostname,
        .listen_addresses = process->listen_addresses,
    };
    p->delivery = alert_delivery_start(&options, err);
    return p->delivery != NULL;
}

static bool start_rules(struct prometheus *p, struct err *err)
{
    const struct process *process = p->process;
    const struct options *flags = process->options;
    p->discovery = discovery_stats_new(process->registry);
    if (!start_alert_delivery(p, err) || !open_api_rules(p, err))
        return false;

    const struct rules_thread_options rules = {
        .fs = process->config_fs ? process->config_fs : process->fs,
        .reload = process->reload,
        .registry = process->registry,
        .seed = process->seed,
        .is_monitored = process->alerting != NULL,
        .has_replicas = flags->cluster_peers.n > 0,
        .resend_ms = flags->rules_resend_delay_ms,
        .outage_tolerance_ms = flags->rules_for_outage_tolerance_ms,
        .grace_ms = flags->rules_for_grace_period_ms,
        .query_timeout_ms = flags->query_timeout_ms,
        .lookback_ms = flags->query_lookback_delta_ms,
        .samples_max = p->api.query.samples_max,
        .memory = process->memory,
        .external_url = process->external_url,
        .features = p->api.query.features,
        .concurrent = feature_on(&p->process->features, FEATURE_CONCURRENT_RULE_EVAL),
        .concurrent_max = flags->rules_max_concurrent_evals,
        .storage = remote_reader_storage(p->reader),
        .skipped_files = tolerates_bad_files(p) ? &p->stats.rule_files_skipped : NULL,
        .queries = &p->queries,
        .sink = alert_delivery_sink(p->delivery),
        .delivery = p->delivery,
        .api = p->api_rules,
    };

    p->rules = rules_thread_start(&rules, err);
    p->api.rules.list = rules_thread_list;
    p->api.rules.list_arg = p->rules;
    p->api.rules.alertmanagers = alert_delivery_targets;
    p->api.rules.alertmanagers_arg = p->delivery;
    if (!p->rules || !backtest_service_start(p->process, p->watchdog, &p->backtests, err))
        return false;

    p->api.rules.backtest = backtest_service_handle;
    p->api.rules.backtest_arg = p->backtests;
    return !p->api_rules || api_rules_join(p->api_rules, rules_thread_refresh, p->rules, err);
}

/* ---- scraping ---- */

static void describe_external_url(struct prometheus *p)
{
    const struct str_list *own = &p->process->options->web_listen_addresses;
    struct str address = own->n ? own->v[0] : STR(":9090");
    struct http_url external_url;
    struct err ignored;
    p->api.targets.pools = scrape_manager_pools(p->scraping);
    p->api.targets.own_port = str_from(address, str_rfind_byte(address, ':') + 1);
    if (http_url_parse(&p->arena, p->process->external_url, &external_url, &ignored)) {
        p->api.targets.external_scheme = external_url.scheme;
        p->api.targets.external_host = external_url.host;
    }
}

static bool start_scraping(struct prometheus *p, struct err *err)
{
    if (!scrape_manager_start(p->process, tsdb_storage(p->db), p->discovery, &p->scraping, err))
        return false;
    remote_write_set_scrape_pools(p->sending, scrape_manager_pools(p->scraping));
    describe_external_url(p);
    return true;
}

static bool start_remote_write(struct prometheus *p, struct err *err)
{
    const struct remote_write_options options = {
        .fs = p->process->fs,
        .reload = p->process->reload,
        .registry = p->process->registry,
        .db = p->db,
        .tsdb_dir = p->process->options->tsdb_path,
        .flush_deadline_ms = p->process->options->remote_flush_deadline_ms,
    };
    return remote_write_start(&options, &p->sending, err);
}

static bool is_on_disk(void *db, struct err *err)
{
    return tsdb_flush_buffered(db, err);
}

static bool start_receiving(struct prometheus *p, struct err *err)
{
    struct receiver_options r = {
        .storage = p->api.tsdb.storage,
        .registry = p->process->registry,
        .seed = p->process->seed,
        .memory_max_bytes = memory_limit_bytes(p->process->memory) / 8,
        .is_on_disk = is_on_disk,
        .disk_arg = p->db,
        .type_and_unit = feature_on(&p->process->features, FEATURE_TYPE_AND_UNIT_LABELS),
        .start_zeros = feature_on(&p->process->features, FEATURE_START_ZEROS),
        .sums_otlp_deltas = feature_on(&p->process->features, FEATURE_OTLP_DELTA_TO_CUMULATIVE),
    };

    if (p->process->options->ha_enable) {
        if (!ha_service_start(p->process, &p->pairs, err))
            return false;
        ha_service_attach(p->pairs, &r);
    }
    p->api.ingestion.receiver = receiver_new(&r);
    return true;
}

static const struct str gossip_keys[] = { STR_INIT(HA_SERVICE_GOSSIP_KEY),
                                          STR_INIT(API_RULES_GOSSIP_KEY) };
const struct str_list prometheus_gossip_keys = { gossip_keys, ARRAY_LEN(gossip_keys) };

void prometheus_receive_gossip(struct prometheus *p, struct str key, struct str bytes)
{
    if (p->pairs && str_eq(key, STR(HA_SERVICE_GOSSIP_KEY)))
        ha_service_receive(p->pairs, bytes);
    else if (p->api_rules && str_eq(key, STR(API_RULES_GOSSIP_KEY)))
        api_rules_receive(p->api_rules, bytes);
}

static bool start_store_api(struct prometheus *p, struct err *err)
{
    p->store_api =
        (struct store_api){ .process = p->process, .watchdog = p->watchdog, .api = &p->api };
    return store_api_start(&p->store_api, err);
}

struct api_v1 *prometheus_api(struct prometheus *p)
{
    return &p->api;
}

/* ---- lifecycle ---- */

/* Publishes the flags with their effective values, as Prometheus does. The Thanos sidecar and
 * clients that look up the retention depend on that. */
static void describe_flags(struct prometheus *p)
{
    static const struct str address = STR_INIT("0.0.0.0:9090"),
                            messages[] = { STR_INIT("prometheus.WriteRequest"),
                                           STR_INIT("io.prometheus.write.v2.Request") };
    const struct settings s = settings_of(p, p->o.config);
    struct options o = *p->process->options;

    o.tsdb_retention_ms = s.retention_ms;
    o.tsdb_retention_bytes = s.size_bytes;
    o.web_route_prefix = p->o.route_prefix.n ? p->o.route_prefix : STR("/");
    if (o.tsdb_max_block_duration_ms == 0 && !o.agent)
        o.tsdb_max_block_duration_ms = tsdb_block_max_ms(s.retention_ms);
    if (o.web_listen_addresses.n == 0)
        o.web_listen_addresses = (struct str_list){ &address, 1 };
    if (o.web_remote_write_messages.n == 0)
        o.web_remote_write_messages = (struct str_list){ messages, ARRAY_LEN(messages) };

    p->api.status.flags = flag_values(&p->arena, &tocsin_command, &o, &p->api.status.flags_count);
}

static void describe_server(struct prometheus *p)
{
    char cwd[4096];

    /* With --ruler.path, open_api_rules() adds one more group. */
    p->api.route_groups = API_V1_GROUP_QUERY | API_V1_GROUP_ACTIVE_QUERIES | API_V1_GROUP_TSDB |
                          API_V1_GROUP_REMOTE_READ | API_V1_GROUP_BACKUP | API_V1_GROUP_INGESTION |
                          API_V1_GROUP_RULES | API_V1_GROUP_BACKTESTS | API_V1_GROUP_ALERTMANAGERS |
                          API_V1_GROUP_TARGETS | API_V1_GROUP_STATUS | API_V1_GROUP_SERVER_STATUS;
    p->api.status.registry = p->process->registry;
    p->api.status.replay = p->o.replay;
    describe_flags(p);
    p->api.ingestion.remote_write_enabled = p->process->options->web_enable_remote_write_receiver;
    p->api.ingestion.otlp_enabled = p->process->options->web_enable_otlp_receiver;
    p->api.ingestion.otlp_delta = feature_on(&p->process->features, FEATURE_OTLP_NATIVE_DELTA);
    p->api.ingestion.accepted_messages = p->process->options->web_remote_write_messages;
    p->api.is_agent = p->process->options->agent;
    p->api.tsdb.admin_enabled = p->process->options->web_enable_admin_api;
    p->api.status.version = STR(VERSION_OF_PROMETHEUS);
    p->api.status.revision = STR("tocsin-" TOCSIN_VERSION);
    p->api.status.cwd = getcwd(cwd, sizeof cwd) ? arena_str(&p->arena, str_c(cwd)) : STR_EMPTY;
    p->api.status.hostname = p->process->hostname;
    p->api.status.started = p->o.started;
}

/* Compiles the CORS origin pattern. *out is not changed if all origins are allowed. */
static bool allow_origins(const struct options *o, struct regex **out, struct err *err)
{
    return str_eq(o->web_cors_origin, STR(".*")) ||
           (*out = regex_compile(o->web_cors_origin, REGEX_ANCHORED, err)) != NULL ||
           err_wrap(err, "web.cors.origin");
}

bool prometheus_check(const struct options *o, struct fs *fs, struct err *err)
{
    struct regex *origins = NULL;
    bool ok = allow_origins(o, &origins, err) && store_api_check(o, fs, err);
    regex_release(origins);
    if (ok && o->query_replica_labels.n && (o->grpc_address.n == 0 || o->grpc_cert_file.n))
        return err_set(
            err, ERR_INVALID,
            "--query.replica-label: querying replicas requires --grpc-address without TLS");
    return ok;
}

static bool start(struct prometheus *p, struct err *err)
{
    if (!shipper_service_open(p->process, &p->shipping, err))
        return false;
    if (!open_store(p, err))
        return err_wrap(err, "opening storage failed");

    tsdb_register_metrics(p->db, p->process->registry);
    metric_registry_add(p->process->registry, metrics, ARRAY_LEN(metrics), &p->stats,
                        collect_metrics, p);
    gauge_set(&p->stats.build_info, 1);

    if (!allow_origins(p->process->options, &p->api.cors_origin, err) || !start_queries(p, err) ||
        !maintenance_start(&p->maintenance, p->db, p->process->options->tsdb_block_reload_ms, err))
        return false;

    reload_add(p->process->reload,
               &(struct reload_participant){
                   .arg = p, .prepare = prepare, .commit = commit, .drop = drop, .ended = ended });
    return start_receiving(p, err) && start_remote_write(p, err) && start_rules(p, err) &&
           start_scraping(p, err) && shipper_service_start(p->shipping, err) &&
           start_store_api(p, err);
}

bool prometheus_start(const struct prometheus_options *options, struct prometheus **out,
                      struct err *err)
{
    struct prometheus *p = *out = MEM_NEW(struct prometheus);
    p->o = *options;
    p->process = options->process;
    arena_init(&p->arena, ARENA_NO_LIMIT);
    init_query_memory(p);
    metric_stats_init(metrics, ARRAY_LEN(metrics), &p->stats);
    describe_server(p);
    return start(p, err);
}

void prometheus_quiesce(struct prometheus *p, int64_t drain_ms)
{
    if (!p)
        return;
    atomic_store(&p->stopping, true);

    /* The StoreAPI also serves rules, so it must stop first. */
    store_server_stop(p->store_api.server);
    api_rules_stop(p->api_rules);
    rules_thread_stop(p->rules);
    alert_delivery_stop(p->delivery, drain_ms);

    p->store_api.server = NULL;
    p->rules = NULL;
    p->delivery = NULL;
}

void prometheus_stop(struct prometheus *p)
{
    if (!p)
        return;
    prometheus_quiesce(p, 0);
    shipper_service_stop(p->shipping);
    maintenance_stop(&p->maintenance);

    backtest_service_stop(p->backtests);
    for (size_t i = 0; i < ARRAY_LEN(p->queries.pools); i++)
        query_pool_stop(p->queries.pools[i]);
    query_watchdog_free(p->watchdog);
    receiver_free(p->api.ingestion.receiver);
    ha_service_stop(p->pairs);
    api_rules_free(p->api_rules);
    replica_storage_stop(p->replicas);
    remote_reader_free(p->reader);
    query_log_free(p->queries.log);

    if (p->sending)
        remote_write_set_scrape_pools(p->sending, NULL);
    scrape_manager_stop(p->scraping);
    remote_write_stop(p->sending);
    discovery_stats_free(p->discovery);

    tsdb_close(p->db);
    shipper_service_free(p->shipping);
    regex_release(p->api.cors_origin);
    memory_set_cache(p->process->memory, NULL, NULL);
    result_cache_free(p->api.query.cache);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &p->stats);
    arena_deinit(&p->arena);
    mem_free(p);
}
