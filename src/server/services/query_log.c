/* Writes the query log as JSON lines in Prometheus's format, and maintains the query duration
 * metrics. */
#include "server/services/query_log.h"

#include "api/prometheus/v1.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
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
    struct mutex lock; /* Protects `file`. It is never held together with another lock. */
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

static void measure(struct query_log_stats *s, const char *slice, double seconds)
{
    struct str name = str_c(slice);
    histogram_observe(metric_vec_histogram(s->duration, &name), seconds);
    histogram_observe(metric_vec_histogram(s->duration_histogram, &name), seconds);
}

struct query_log *query_log_new(struct fs *fs, struct str dir, size_t slots,
                                struct metric_registry *registry)
{
    struct query_log *l = MEM_NEW(struct query_log);
    struct err err = { 0 };
    l->fs = fs;
    l->monitor = query_monitor_new((uint64_t)clock_mono_ns() ^ (uint64_t)clock_wall_ms() << 20);
    mutex_init(&l->lock);

    /* The slots beyond QUERIES_RUNNING_MAX are for rules. */
    slots = slots < 2 * QUERIES_RUNNING_MAX ? slots : 2 * QUERIES_RUNNING_MAX;
    if (dir.n &&
        !active_query_tracker_open(fs, dir, slots, log_unfinished_queries, NULL, &l->active, &err))
        log_error("Failed to open the log of active queries", LOG_ERR(&err));

    metric_stats_init(metrics, ARRAY_LEN(metrics), &l->stats);
    metric_registry_add(registry, metrics, ARRAY_LEN(metrics), &l->stats, NULL, NULL);
    return l;
}

void query_log_free(struct query_log *l)
{
    if (!l)
        return;
    query_log_set_file(l, NULL);
    active_query_tracker_close(l->active);
    query_monitor_free(l->monitor);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), &l->stats);
    mutex_deinit(&l->lock);
    mem_free(l);
}

struct query_monitor *query_log_monitor(const struct query_log *l)
{
    return l->monitor;
}

bool query_log_open(struct query_log *l, struct str path, struct fs_file **file, struct err *err)
{
    *file = NULL;
    return path.n == 0 || l->fs->open(l->fs, path, FS_WRITE | FS_CREATE | FS_APPEND, file, err) ||
           err_wrap(err, "can't create json log file");
}

void query_log_drop(struct query_log *l, struct fs_file *file)
{
    if (file)
        l->fs->close(l->fs, file);
}

void query_log_set_file(struct query_log *l, struct fs_file *file)
{
    mutex_lock(&l->lock);
    query_log_drop(l, l->file);
    l->file = file;
    gauge_set(&l->stats.enabled, l->file != NULL);
    mutex_unlock(&l->lock);
}

static void write_instant(struct json_writer *w, const char *key, int64_t ms)
{
    struct buf text = { 0 };
    rfc3339_write_ms(&text, wire_time_from_ms(ms));
    jw_kv(w, str_c(key), buf_view(&text));
    buf_deinit(&text);
}

/* Appends one line of JSON, with the members in Prometheus's order. */
static void write_line(struct buf *line, const struct query_ran *q)
{
    const struct api_v1_job measured = { .query_stats = *q->stats, .queued_s = q->queued_s };
    struct json_writer w;
    json_writer_init(&w, line);
    jw_object(&w);
    write_instant(&w, "time", clock_wall_ms());
    jw_kv(&w, STR("level"), STR("INFO"));
    jw_kv(&w, STR("msg"), STR("promql query logged"));

    jw_key_object(&w, STR("params"));
    write_instant(&w, "end", q->description.end_ms);
    jw_kv(&w, STR("query"), q->description.expression);
    write_instant(&w, "start", q->description.start_ms);
    jw_kv_i64(&w, STR("step"), q->description.step_ms / 1000);
    jw_object_end(&w);

    if (q->failed)
        jw_kv(&w, STR("error"), err_text(q->failed));
    jw_key(&w, STR("stats"));
    api_v1_write_stats(&w, &measured);
    q->origin(q->arg, &w);
    jw_object_end(&w);
    buf_byte(line, '\n');
}

size_t query_log_begin(struct query_log *l, struct str query)
{
    return l->active ? active_query_tracker_begin(l->active, query, clock_wall_ms()) : SIZE_MAX;
}

void query_log_end(struct query_log *l, size_t slot, const struct query_ran *q)
{
    struct buf line = { 0 };
    struct err err = { 0 };
    if (l->active)
        active_query_tracker_end(l->active, slot);

    counter_add_shared(&l->stats.samples, q->stats->samples_total);
    measure(&l->stats, "queue_time", q->queued_s);
    measure(&l->stats, "prepare_time", q->stats->prepare_s);
    measure(&l->stats, "inner_eval", q->stats->inner_s);
    measure(&l->stats, "result_sort", q->stats->sort_s);

    const struct finished_query finished = {
        .description = q->description,
        .costs = { [QUERY_COST_SECONDS] = q->running_s,
                   [QUERY_COST_MEMORY_BYTES] = (double)q->stats->memory_peak_bytes,
                   [QUERY_COST_SAMPLES] = (double)q->stats->samples_total },
        .error = q->failed ? err_text(q->failed) : STR_EMPTY,
    };
    query_monitor_record(l->monitor, &finished, clock_wall_ms());

    if (gauge_get(&l->stats.enabled) == 0)
        return;
    write_line(&line, q);
    mutex_lock(&l->lock);
    if (l->file && !l->fs->write(l->fs, l->file, 0, line.p, line.n, &err))
        counter_add_shared(&l->stats.failures, 1);
    mutex_unlock(&l->lock);
    buf_deinit(&line);
}
