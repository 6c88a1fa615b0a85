/* The /status endpoints: build information, configuration, flags, runtime information and TSDB
 * statistics. */
#include "api/prometheus/v1_int.h"

#include "base/num.h"
#include "config/prometheus/prometheus_config.h"
#include "model/duration.h"
#include "model/sizes.h"

#define STATUS_LIMIT     10
#define STATUS_LIMIT_MAX 10000

void api_v1_write_build(struct json_writer *w, const struct api_v1 *api)
{
    jw_object(w);
    jw_kv(w, STR("version"), api->status.version);
    jw_kv(w, STR("revision"), api->status.revision);
    jw_kv(w, STR("branch"), STR("HEAD"));
    jw_kv(w, STR("buildUser"), STR_EMPTY);
    jw_kv(w, STR("buildDate"), STR_EMPTY);
    jw_kv(w, STR("goVersion"), STR_EMPTY);
    if (api_v1_serves(api, API_V1_GROUP_RULER_CONFIG)) {
        /* Grafana enables rule editing if this feature is present. */
        jw_key_object(w, STR("features"));
        jw_kv(w, STR("ruler_config_api"), STR("true"));
        jw_object_end(w);
    }
    jw_object_end(w);
}

void v1_status_buildinfo(struct api_call *call)
{
    struct json_writer w;
    v1_begin(call, &w);
    api_v1_write_build(&w, call->v1);
    v1_end(call, &w);
}

void v1_status_config(struct api_call *call)
{
    int64_t ms = atomic_load(&call->v1->status.retention_ms),
            bytes = atomic_load(&call->v1->status.retention_bytes);
    const struct tsdb_retention_config retention = { .time_ms = { ms != 0, ms },
                                                     .size_bytes = { bytes != 0, bytes },
                                                     .percentage = atomic_load(
                                                         &call->v1->status.retention_percentage) };
    struct json_writer w;
    struct buf text = { 0 };

    if (v1_retain_config(call))
        config_prometheus_dump(call->config, &retention, &text);

    v1_begin(call, &w);
    jw_object(&w);
    jw_kv(&w, STR("yaml"), buf_view(&text));
    jw_object_end(&w);
    v1_end(call, &w);
    buf_deinit(&text);
}

void v1_status_flags(struct api_call *call)
{
    struct json_writer w;
    v1_begin(call, &w);
    jw_object(&w);
    for (size_t i = 0; i < call->v1->status.flags_count; i++)
        jw_kv(&w, call->v1->status.flags[i].name, call->v1->status.flags[i].value);
    jw_object_end(&w);
    v1_end(call, &w);
}

/* Writes the retention limits, such as "10d or 1GiB or 80%". */
static void write_retention(struct json_writer *w, const struct api_v1 *api)
{
    int64_t ms = atomic_load(&api->status.retention_ms),
            bytes = atomic_load(&api->status.retention_bytes);
    const double percentage = atomic_load(&api->status.retention_percentage);
    struct buf text = { 0 };

    if (ms)
        duration_write(&text, ms);
    if (ms && bytes)
        buf_c(&text, " or ");
    if (bytes)
        size_write(&text, bytes);
    if (percentage > 0) {
        buf_c(&text, text.n ? " or " : "");
        num_write_f64(&text, percentage, 'g', -1);
        buf_c(&text, "%");
    }

    jw_kv(w, STR("storageRetention"), buf_view(&text));
    buf_deinit(&text);
}

/* Prometheus has no such member, so it is present only while samples are being copied. */
static void write_copy_progress(struct json_writer *w, const struct api_v1 *v1)
{
    const int64_t seconds = (atomic_load(&v1->status.copy_remaining_ms) + 999) / 1000;
    if (seconds == 0)
        return;

    struct buf text = { 0 };
    duration_write(&text, seconds * 1000);
    jw_kv(w, STR("sampleCopyRemaining"), buf_view(&text));
    buf_deinit(&text);
}

void v1_status_runtimeinfo(struct api_call *call)
{
    struct json_writer w;
    v1_begin(call, &w);
    jw_object(&w);
    jw_time(&w, STR("startTime"), call->v1->status.started);
    jw_kv(&w, STR("CWD"), call->v1->status.cwd);
    jw_kv(&w, STR("hostname"), call->v1->status.hostname);
    jw_time(&w, STR("serverTime"), call->now);
    jw_kv_bool(&w, STR("reloadConfigSuccess"), atomic_load(&call->v1->status.reload_ok));
    jw_time(&w, STR("lastConfigTime"),
            (struct wire_time){ .s = atomic_load(&call->v1->status.reloaded_at) / 1000 });

    /* These members are constant. They exist because clients expect Prometheus's fields. */
    jw_kv_i64(&w, STR("corruptionCount"), 0);
    jw_kv_i64(&w, STR("goroutineCount"), 0);
    jw_kv_i64(&w, STR("GOMAXPROCS"), 0);
    jw_kv_i64(&w, STR("GOMEMLIMIT"), 0);
    jw_kv(&w, STR("GOGC"), STR_EMPTY);
    jw_kv(&w, STR("GODEBUG"), STR_EMPTY);
    write_retention(&w, call->v1);
    write_copy_progress(&w, call->v1);
    jw_object_end(&w);
    v1_end(call, &w);
}

static void write_counts(struct json_writer *w, const char *key, const struct storage_count *counts,
                         size_t n)
{
    jw_key_array(w, str_c(key));
    for (size_t i = 0; i < n; i++) {
        jw_object(w);
        jw_kv(w, STR("name"), counts[i].name);
        jw_kv_u64(w, STR("value"), counts[i].value);
        jw_object_end(w);
    }
    jw_array_end(w);
}

struct dropped_series {
    struct arena *arena;
    struct storage_count *v;
    size_t n, capacity;
};

static void count_dropped_series(void *arg, const struct scrape_pool_view *pool)
{
    struct dropped_series *dropped = arg;
    uint64_t count = 0;
    for (size_t i = 0; i < pool->active_count; i++) {
        struct target *target = pool->active[i].target;
        mutex_lock(&target->lock);
        count += target->series_limit_dropped;
        mutex_unlock(&target->lock);
    }

    if (count == 0)
        return;
    ARENA_RESERVE(dropped->arena, dropped->v, dropped->capacity, dropped->n + 1);
    dropped->v[dropped->n++] =
        (struct storage_count){ arena_str(dropped->arena, pool->name), count };
}

/* Writes a tocsin extension: the number of series that each scrape pool dropped because of the
 * series limit. The member is omitted if there are none. */
static void write_dropped_series(struct api_call *call, struct json_writer *w)
{
    struct dropped_series dropped = { .arena = call->req->arena };
    if (call->v1->targets.pools)
        scrape_pools_read(call->v1->targets.pools, count_dropped_series, &dropped);
    if (dropped.n)
        write_counts(w, "seriesDroppedByScrapePool", dropped.v, dropped.n);
}

/* Runs as a job because it visits every series. */
static void work_status_tsdb(struct api_call *call)
{
    struct storage_status status = { 0 };
    struct json_writer w;
    storage_status(call->v1->tsdb.storage, call->job->limit, call->req->arena, &status);

    v1_begin(call, &w);
    jw_object(&w);
    jw_key_object(&w, STR("headStats"));
    jw_kv_u64(&w, STR("numSeries"), status.series);
    jw_kv_u64(&w, STR("numLabelPairs"), status.label_pairs);
    jw_kv_u64(&w, STR("chunkCount"), status.chunks);
    jw_kv_i64(&w, STR("minTime"), status.mint);
    jw_kv_i64(&w, STR("maxTime"), status.maxt);
    jw_object_end(&w);

    write_counts(&w, "seriesCountByMetricName", status.series_by_metric,
                 status.series_by_metric_count);
    write_counts(&w, "labelValueCountByLabelName", status.values_by_label,
                 status.values_by_label_count);
    write_counts(&w, "memoryInBytesByLabelName", status.bytes_by_label,
                 status.bytes_by_label_count);
    write_counts(&w, "seriesCountByLabelValuePair", status.series_by_pair,
                 status.series_by_pair_count);
    write_dropped_series(call, &w);
    jw_object_end(&w);
    v1_end(call, &w);
}

void v1_status_tsdb(struct api_call *call)
{
    int64_t limit = STATUS_LIMIT;
    struct str text = v1_param(call, "limit");
    if (text.n && (!num_parse_i64(text, 10, &limit) || limit < 1)) {
        v1_bad_request(call, "limit must be a positive number");
    } else if (limit > STATUS_LIMIT_MAX) {
        v1_bad_request(call, "limit must not exceed %d", STATUS_LIMIT_MAX);
    } else {
        v1_job(call)->limit = (size_t)limit;
        v1_run(call, work_status_tsdb);
    }
}

void v1_status_blocks(struct api_call *call)
{
    struct json_writer w;
    struct strs metas = storage_block_metas(call->v1->tsdb.storage, call->req->arena);
    v1_begin(call, &w);
    jw_object(&w);
    jw_key_array(&w, STR("blocks"));
    for (size_t i = 0; i < metas.n; i++)
        jw_raw(&w, metas.v[i]);
    jw_array_end(&w);
    jw_object_end(&w);
    v1_end(call, &w);
}

void v1_stores(struct api_call *call)
{
    struct json_writer w;
    v1_begin(call, &w);
    call->v1->stores.write_list(call->v1->stores.arg, &w);
    v1_end(call, &w);
}
