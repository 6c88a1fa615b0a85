/* Connects the configuration, service discovery and the scrape pools. A configuration is applied on
 * the "targets" thread in three steps: the scrape failure logs are replaced, the scrape pools get
 * their jobs, and service discovery gets its consumers. Discovered targets are then passed to the
 * pools. */
#include "server/prometheus/scrape_manager.h"

#include "base/json/writer.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "config/prometheus/prometheus_config.h"
#include "discovery/discovery.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "scrape/scrape_io.h"

#define USER_AGENT STR("Prometheus/" VERSION_OF_PROMETHEUS)

struct failure_log {
    struct str path;
    struct fs_file *file;
};
struct failure_logs {
    struct failure_log *v;
    size_t n;
};

struct scrape_manager {
    struct fs *fs;
    struct scrape_stats stats;
    struct loop *loop;
    struct loop_thread thread;
    struct scraper *scraper;
    struct discovery *discovery;
    struct mutex logs_lock; /* Protects `logs`. Rank 9. */
    struct failure_logs logs;
};

/* ---- scrape_failure_log_file ---- */

static void close_logs(struct fs *fs, struct failure_logs logs)
{
    for (size_t i = 0; i < logs.n; i++) {
        fs->close(fs, logs.v[i].file);
        mem_free(discard_const(logs.v[i].path.p));
    }
    mem_free(logs.v);
}

static struct failure_log *find_log(struct failure_logs logs, struct str path)
{
    for (size_t i = 0; i < logs.n; i++) {
        if (str_eq(logs.v[i].path, path))
            return &logs.v[i];
    }
    return NULL;
}

/* Opens the scrape failure logs. Every reload opens them again, so that they can be rotated. */
static bool open_logs(struct fs *fs, const struct config *config, struct failure_logs *out,
                      struct err *err)
{
    struct failure_logs logs = { .v = mem_alloc_array(config->prometheus->jobs_count,
                                                      sizeof *logs.v) };
    for (size_t i = 0; i < config->prometheus->jobs_count; i++) {
        struct str path = config->prometheus->jobs[i]->failure_log_file;
        struct fs_file *file;
        if (path.n == 0 || find_log(logs, path))
            continue;
        if (!fs->open(fs, path, FS_WRITE | FS_CREATE | FS_APPEND, &file, err)) {
            close_logs(fs, logs);
            return err_wrap(err, "scrape_failure_log_file");
        }
        logs.v[logs.n++] = (struct failure_log){ { mem_dup(path.p, path.n), path.n }, file };
    }

    *out = logs;
    return true;
}

/* Appends one line of JSON to the job's failure log, if it has one. Runs on a scrape thread. */
static void log_scrape_failure(void *arg, const struct scrape_config *job,
                               const struct target *target, struct str why)
{
    struct scrape_manager *manager = arg;
    struct buf line = { 0 }, now = { 0 };
    struct json_writer w;
    struct err err = { 0 };
    if (job->failure_log_file.n == 0)
        return;

    rfc3339_write_ms(&now, clock_wall());
    json_writer_init(&w, &line);
    jw_object(&w);
    jw_kv(&w, STR("time"), buf_view(&now));
    jw_kv(&w, STR("level"), STR("ERROR"));
    jw_kv(&w, STR("msg"), why);
    jw_kv(&w, STR("job_name"), job->job_name);
    jw_kv(&w, STR("target"), target->url);
    jw_object_end(&w);
    buf_byte(&line, '\n');

    mutex_lock(&manager->logs_lock);
    const struct failure_log *log = find_log(manager->logs, job->failure_log_file);
    if (log && !manager->fs->write(manager->fs, log->file, 0, line.p, line.n, &err))
        log_error("Failed to write to scrape failure log", LOG_STR("file", log->path),
                  LOG_ERR(&err));
    mutex_unlock(&manager->logs_lock);

    buf_deinit(&line);
    buf_deinit(&now);
}

/* ---- configurations ---- */

static void on_targets_discovered(void *arg, struct str job, const struct target_set *set)
{
    struct scrape_manager *manager = arg;
    scrape_pools_update(scraper_pools(manager->scraper), job, set);
    target_set_release(set);
}

/* A prepared configuration on its way to the "targets" thread. */
struct change {
    struct scrape_manager *manager;
    struct loop_call call;
    struct failure_logs logs;
    struct reload_commit *commit;
};

/* Activates a configuration. Each job and each discovery consumer keeps a reference to it. */
static void apply_change(void *arg)
{
    struct change *change = arg;
    struct scrape_manager *manager = change->manager;
    const struct config *config = change->commit->config;
    const struct prometheus_config *prometheus = config->prometheus;
    void *owner = discard_const(config);
    struct scrape_job **jobs = mem_alloc_array(prometheus->jobs_count, sizeof(struct scrape_job *));
    struct discovery_consumer *consumers =
        mem_alloc_array(prometheus->jobs_count, sizeof *consumers);

    for (size_t i = 0; i < prometheus->jobs_count; i++) {
        const struct scrape_config *job = prometheus->jobs[i];
        config_retain(config);
        jobs[i] = scrape_job_new(job, owner, config_owner_release);
        consumers[i] = (struct discovery_consumer){ .name = job->job_name,
                                                    .configs = &job->discovery,
                                                    .retain = config_owner_retain,
                                                    .release = config_owner_release,
                                                    .owner = owner };
    }

    mutex_lock(&manager->logs_lock);
    close_logs(manager->fs, manager->logs);
    manager->logs = change->logs;
    mutex_unlock(&manager->logs_lock);

    scrape_pools_apply(scraper_pools(manager->scraper), jobs, prometheus->jobs_count);
    discovery_apply(manager->discovery, consumers, prometheus->jobs_count);

    mem_free(jobs);
    mem_free(consumers);
    reload_committed(change->commit);
    mem_free(change);
}

bool scrape_manager_check(const struct config *config, struct err *err)
{
    for (size_t i = 0; i < config->prometheus->jobs_count; i++) {
        const struct scrape_config *job = config->prometheus->jobs[i];
        if (!http_client_config_check_build(&job->http, err))
            return err_wrap(err, "scrape config \"%.*s\"", STR_ARG(job->job_name));
    }
    return true;
}

static bool prepare_config(void *arg, const struct config *config, void **prepared, struct err *err)
{
    struct scrape_manager *manager = arg;
    struct failure_logs logs;
    if (!open_logs(manager->fs, config, &logs, err))
        return false;
    struct change *change = MEM_NEW(struct change);
    *change = (struct change){ .manager = manager,
                               .logs = logs,
                               .call = { .run = apply_change, .arg = change } };
    *prepared = change;
    return true;
}

static void drop_config(void *arg, void *prepared)
{
    struct change *change = prepared;
    close_logs(((struct scrape_manager *)arg)->fs, change->logs);
    mem_free(change);
}

static void commit_config(void *arg, void *prepared, struct reload_commit *commit)
{
    struct scrape_manager *manager = arg;
    struct change *change = prepared;
    change->commit = commit;
    loop_post(manager->loop, &change->call);
}

/* ---- lifecycle ---- */

static void collect_metrics(void *stats, void *arg)
{
    struct scrape_manager *manager = arg;
    scrape_pools_collect(scraper_pools(manager->scraper), stats);
}

bool scrape_manager_start(const struct process *process, struct storage *storage,
                          _Atomic wall_ms *failed_at, struct discovery_stats *stats,
                          struct scrape_manager **out, struct err *err)
{
    const struct options *flags = process->options;
    struct scrape_manager *manager = MEM_NEW(struct scrape_manager);
    *out = manager;
    manager->fs = process->fs;
    mutex_init(&manager->logs_lock);
    metric_stats_init(scrape_metrics, scrape_metrics_count, &manager->stats);
    manager->loop = loop_new_timed("targets");

    const struct scraper_options scraper = {
        .storage = storage,
        .stats = &manager->stats,
        .memory = process->memory,
        .user_agent = USER_AGENT,
        .type_and_unit = feature_on(&process->features, FEATURE_TYPE_AND_UNIT_LABELS),
        .requests_zstd = feature_on(&process->features, FEATURE_ZSTD_SCRAPE),
        /* A negative tolerance disables the adjustment. */
        .tolerance_ms =
            flags->scrape.adjust_timestamps ? flags->scrape.timestamp_tolerance_ns / 1000000 : -1,
        .monitored = process->alerting != NULL,
        .seed = process->seed,
        .offset_seed = str_hash(process->hostname, 0),
        .failed_at = failed_at,
        .failed = log_scrape_failure,
        .arg = manager,
    };
    const struct discovery_options discovery = {
        .loop = manager->loop,
        .fs = process->fs,
        .user_agent = USER_AGENT,
        .stats = stats,
        .purpose = "scrape",
        .settle_ms = flags->scrape.discovery_reload_interval_ms,
        .updated = on_targets_discovered,
        .arg = manager,
    };

    if (!scraper_start(&scraper, &manager->scraper, err))
        return false;
    metric_registry_add(process->registry, scrape_metrics, scrape_metrics_count, &manager->stats,
                        collect_metrics, manager);
    manager->discovery = discovery_new(&discovery);

    reload_add(process->reload, &(struct reload_participant){ .arg = manager,
                                                              .check = scrape_manager_check,
                                                              .prepare = prepare_config,
                                                              .commit = commit_config,
                                                              .drop = drop_config });
    return loop_thread_start(&manager->thread, "targets", manager->loop, err);
}

struct scrape_pools *scrape_manager_pools(struct scrape_manager *manager)
{
    return scraper_pools(manager->scraper);
}

void scrape_manager_stop(struct scrape_manager *manager)
{
    if (!manager)
        return;
    loop_thread_stop(&manager->thread);
    discovery_free(manager->discovery);
    scraper_stop(manager->scraper);
    close_logs(manager->fs, manager->logs);
    mutex_deinit(&manager->logs_lock);
    loop_free(manager->loop);
    metric_stats_deinit(scrape_metrics, scrape_metrics_count, &manager->stats);
    mem_free(manager);
}
