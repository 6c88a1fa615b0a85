/* Writes the query log as JSON lines in Prometheus's format, and maintains the query duration
 * metrics. */
#include "server/services/query_log.h"

#include "api/prometheus/v1.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/clock_io.h"
#include "promql/active_query_tracker.h"
#include "server/services/query_pool.h"

struct query_log_stats {
    struct gauge enabled;
    struct counter failures, samples;

    /* Both are labeled by "slice", the phase of the query. */
    struct metric_vec *duration, *duration_histogram;
};

struct query_log {
    struct fs *fs;
    struct active_query_tracker
        *active;       /* NULL if there is no directory or the file could not be opened. */
    struct mutex lock; /* Protects `file`. Rank 9. */
    struct fs_file *file;
    struct query_log_stats stats;
    struct query_monitor *monitor;
};

static const double duration_quantiles[] = { 0.5, 0.9, 0.99 };
static const double duration_bounds[] = { 0.01, 0.1, 1, 10 };
static const struct metric_desc metrics[] = {
    METRIC(GAUGE, struct query_log_stats, enabled, "prometheus_engine_query_log_enabled",
           "1 if queries are written to a query_log_file, otherwise 0."),
    METRIC(COUNTER, struct query_log_stats, failures, "prometheus_engine_query_log_failures_total",
           "Entries that could not be written to the query_log_file."),
    METRIC(COUNTER, struct query_log_stats, samples, "prometheus_engine_query_samples_total",
           "Samples that PromQL queries selected from storage."),
    METRIC_QUANTILES_VEC(
        struct query_log_stats, duration, "prometheus_engine_query_duration_seconds",
        "Time that PromQL queries spent in each phase, as a summary.", "slice", duration_quantiles),
    METRIC_HIST_VEC(struct query_log_stats, duration_histogram,
                    "prometheus_engine_query_duration_histogram_seconds",
                    "Time that PromQL queries spent in each phase, as a histogram.", "slice",
                    duration_bounds),
};

static void log_unfinished_queries(void *arg, struct str json)
{
    (void)arg;
    log_info("These queries were still running when the server last stopped",
             LOG_STR("queries", json));
}

static void observe_phase(struct query_log_stats *stats, const char *slice, double seconds)
{
    struct str name = str_c(slice);
    histogram_observe(metric_vec_histogram(stats->duration, &name), seconds);
    histogram_observe(metric_vec_histogram(stats->duration_histogram, &name), seconds);
}

struct query_log *query_log_new(struct fs *fs, struct str dir, size_t slots,
                                struct metric_registry *registry)
{
    struct query_log *log = MEM_NEW(struct query_log);
    struct err err = { 0 };
    log->fs = fs;

    /* The seed only has to differ between processes. */
    log->monitor = query_monitor_new((uint64_t)clock_mono_ns() ^ (uint64_t)clock_wall_ms() << 20);
    mutex_init(&log->lock);

    /* The slots beyond QUERIES_RUNNING_MAX are for rules. */
    slots = min_size(slots, 2 * QUERIES_RUNNING_MAX);
    if (dir.n && !active_query_tracker_open(fs, dir, slots, log_unfinished_queries, NULL,
                                            &log->active, &err))
        log_error("Failed to open the log of active queries", LOG_ERR(&err));

    metric_stats_init(metrics, ARRAY_LEN(metrics), &log->stats);
    metric_registry_add(registry, metrics, ARRAY_LEN(metrics), &log->stats, NULL, NULL);
    return log;
}

void query_log_free(struct query_log *log)
{
    if (!log)
        return;
    query_log_set_file(log, NULL);
    active_query_tracker_close(log->active);
    query_monitor_free(log->monitor);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &log->stats);
    mutex_deinit(&log->lock);
    mem_free(log);
}

struct query_monitor *query_log_monitor(const struct query_log *log)
{
    return log->monitor;
}

bool query_log_open(struct query_log *log, struct str path, struct fs_file **file, struct err *err)
{
    *file = NULL;
    return path.n == 0 ||
           log->fs->open(log->fs, path, FS_WRITE | FS_CREATE | FS_APPEND, file, err) ||
           err_wrap(err, "can't create json log file");
}

void query_log_drop(struct query_log *log, struct fs_file *file)
{
    if (file)
        log->fs->close(log->fs, file);
}

void query_log_set_file(struct query_log *log, struct fs_file *file)
{
    mutex_lock(&log->lock);
    query_log_drop(log, log->file);
    log->file = file;
    gauge_set(&log->stats.enabled, log->file != NULL);
    mutex_unlock(&log->lock);
}

static void write_time(struct json_writer *w, const char *key, int64_t ms)
{
    struct buf text = { 0 };
    rfc3339_write_ms(&text, wire_time_from_ms(ms));
    jw_kv(w, str_c(key), buf_view(&text));
    buf_deinit(&text);
}

/* Appends one line of JSON, with the members in Prometheus's order. */
static void write_line(struct buf *line, const struct query_ran *query)
{
    /* api_v1_write_stats() takes a job, which the query of a rule does not have. */
    const struct api_v1_job measured = { .query_stats = *query->stats,
                                         .queued_s = query->queued_s };
    struct json_writer w;
    json_writer_init(&w, line);
    jw_object(&w);
    write_time(&w, "time", clock_wall_ms());
    jw_kv(&w, STR("level"), STR("INFO"));
    jw_kv(&w, STR("msg"), STR("promql query logged"));

    jw_key_object(&w, STR("params"));
    write_time(&w, "end", query->description.end_ms);
    jw_kv(&w, STR("query"), query->description.expression);
    write_time(&w, "start", query->description.start_ms);
    jw_kv_i64(&w, STR("step"), query->description.step_ms / 1000);
    jw_object_end(&w);

    if (query->failed)
        jw_kv(&w, STR("error"), err_text(query->failed));
    jw_key(&w, STR("stats"));
    api_v1_write_stats(&w, &measured);
    query->origin(query->arg, &w);
    jw_object_end(&w);
    buf_byte(line, '\n');
}

size_t query_log_begin(struct query_log *log, struct str query)
{
    return log->active ? active_query_tracker_begin(log->active, query, clock_wall_ms()) : SIZE_MAX;
}

void query_log_end(struct query_log *log, size_t slot, const struct query_ran *query)
{
    struct buf line = { 0 };
    struct err err = { 0 };
    if (log->active)
        active_query_tracker_end(log->active, slot);

    counter_add_shared(&log->stats.samples, query->stats->samples_total);
    observe_phase(&log->stats, "queue_time", query->queued_s);
    observe_phase(&log->stats, "prepare_time", query->stats->prepare_s);
    observe_phase(&log->stats, "inner_eval", query->stats->inner_s);
    observe_phase(&log->stats, "result_sort", query->stats->sort_s);

    const struct finished_query finished = {
        .description = query->description,
        .costs = { [QUERY_COST_SECONDS] = query->running_s,
                   [QUERY_COST_MEMORY_BYTES] = (double)query->stats->memory_peak_bytes,
                   [QUERY_COST_SAMPLES] = (double)query->stats->samples_total },
        .error = query->failed ? err_text(query->failed) : STR_EMPTY,
    };
    query_monitor_record(log->monitor, &finished, clock_wall_ms());

    if (gauge_get(&log->stats.enabled) == 0)
        return;
    write_line(&line, query);
    mutex_lock(&log->lock);
    if (log->file && !log->fs->write(log->fs, log->file, 0, line.p, line.n, &err))
        counter_add_shared(&log->stats.failures, 1);
    mutex_unlock(&log->lock);
    buf_deinit(&line);
}
