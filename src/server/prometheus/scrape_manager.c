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
    struct mutex logs_lock; /* Protects `logs`. It is never held together with another lock. */
    struct failure_logs logs;
};

/* ---- scrape_failure_log_file ---- */

static void close_logs(struct fs *fs, struct failure_logs logs)
{
    for (size_t i = 0; i < logs.n; i++) {
        fs->close(fs, logs.v[i].file);
        mem_free((void *)(uintptr_t)logs.v[i].path.p);
    }
    mem_free(logs.v);
}

static struct failure_log *log_at(struct failure_logs logs, struct str path)
{
    for (size_t i = 0; i < logs.n; i++) {
        if (str_eq(logs.v[i].path, path))
            return &logs.v[i];
    }
    return NULL;
}

/* Opens the scrape failure logs. Every reload opens them again, so that they can be rotated. */
static bool open_logs(struct fs *fs, const struct config *c, struct failure_logs *out,
                      struct err *err)
{
    struct failure_logs logs = { .v = mem_alloc_array(c->prometheus.jobs_count, sizeof *logs.v) };
    for (size_t i = 0; i < c->prometheus.jobs_count; i++) {
        struct str path = c->prometheus.jobs[i]->failure_log_file;
        struct fs_file *file;
        if (path.n == 0 || log_at(logs, path))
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

static void scrape_failed(void *arg, const struct scrape_config *job, const struct target *t,
                          struct str why)
{
    struct scrape_manager *s = arg;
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
    jw_kv(&w, STR("target"), t->url);
    jw_object_end(&w);
    buf_byte(&line, '\n');

    mutex_lock(&s->logs_lock);
    const struct failure_log *l = log_at(s->logs, job->failure_log_file);
    if (l && !s->fs->write(s->fs, l->file, 0, line.p, line.n, &err))
        log_error("Failed to write to scrape failure log", LOG_STR("file", l->path), LOG_ERR(&err));
    mutex_unlock(&s->logs_lock);

    buf_deinit(&line);
    buf_deinit(&now);
}

/* ---- configurations ---- */

static void discovered(void *arg, struct str job, const struct target_set *set)
{
    struct scrape_manager *s = arg;
    scrape_pools_update(scraper_pools(s->scraper), job, set);
    target_set_release(set);
}

struct change {
    struct scrape_manager *s;
    struct loop_call call;
    struct failure_logs logs;
    struct reload_commit *commit;
};

static void apply(void *arg)
{
    struct change *ch = arg;
    struct scrape_manager *s = ch->s;
    const struct config *c = ch->commit->config;
    const struct prometheus_config *p = &c->prometheus;
    void *owner = (void *)(uintptr_t)c;
    struct scrape_job **jobs = mem_alloc_array(p->jobs_count, sizeof(struct scrape_job *));
    struct discovery_consumer *consumers = mem_alloc_array(p->jobs_count, sizeof *consumers);

    for (size_t i = 0; i < p->jobs_count; i++) {
        const struct scrape_config *job = p->jobs[i];
        config_retain(c);
        jobs[i] = scrape_job_new(job, owner, config_owner_release);
        consumers[i] = (struct discovery_consumer){ .name = job->job_name,
                                                    .configs = &job->discovery,
                                                    .retain = config_owner_retain,
                                                    .release = config_owner_release,
                                                    .owner = owner };
    }

    mutex_lock(&s->logs_lock);
    close_logs(s->fs, s->logs);
    s->logs = ch->logs;
    mutex_unlock(&s->logs_lock);

    scrape_pools_apply(scraper_pools(s->scraper), jobs, p->jobs_count);
    discovery_apply(s->discovery, consumers, p->jobs_count);

    mem_free(jobs);
    mem_free(consumers);
    reload_committed(ch->commit);
    mem_free(ch);
}

bool scrape_manager_check(const struct config *c, struct err *err)
{
    for (size_t i = 0; i < c->prometheus.jobs_count; i++) {
        const struct scrape_config *job = c->prometheus.jobs[i];
        if (!http_client_config_check_build(&job->http, err))
            return err_wrap(err, "scrape config \"%.*s\"", STR_ARG(job->job_name));
    }
    return true;
}

static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct scrape_manager *s = arg;
    struct failure_logs logs;
    if (!open_logs(s->fs, c, &logs, err))
        return false;
    struct change *ch = MEM_NEW(struct change);
    *ch = (struct change){ .s = s, .logs = logs, .call = { .run = apply, .arg = ch } };
    *prepared = ch;
    return true;
}

static void drop(void *arg, void *prepared)
{
    struct change *ch = prepared;
    close_logs(((struct scrape_manager *)arg)->fs, ch->logs);
    mem_free(ch);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct scrape_manager *s = arg;
    struct change *ch = prepared;
    ch->commit = rc;
    loop_post(s->loop, &ch->call);
}

/* ---- lifecycle ---- */

static void collect(void *stats, void *arg)
{
    struct scrape_manager *s = arg;
    scrape_pools_collect(scraper_pools(s->scraper), stats);
}

bool scrape_manager_start(const struct process *p, struct storage *storage,
                          struct discovery_stats *stats, struct scrape_manager **out,
                          struct err *err)
{
    const struct options *o = p->options;
    struct scrape_manager *s = *out = MEM_NEW(struct scrape_manager);
    s->fs = p->fs;
    mutex_init(&s->logs_lock);
    metric_stats_init(scrape_metrics, scrape_metrics_count, &s->stats);
    s->loop = loop_new_timed("targets");

    const struct scraper_options scraper = {
        .storage = storage,
        .stats = &s->stats,
        .memory = p->memory,
        .user_agent = USER_AGENT,
        .type_and_unit = feature_on(&p->features, FEATURE_TYPE_AND_UNIT_LABELS),
        .tolerance_ms =
            o->scrape_adjust_timestamps ? o->scrape_timestamp_tolerance_ns / 1000000 : -1,
        .monitored = p->alerting != NULL,
        .seed = p->seed,
        .offset_seed = str_hash(p->hostname, 0),
        .failed = scrape_failed,
        .arg = s,
        .replica_since = o->cluster_peers.n && !o->agent ? clock_wall_ms() : 0,
    };
    const struct discovery_options discovery = {
        .loop = s->loop,
        .fs = p->fs,
        .user_agent = USER_AGENT,
        .stats = stats,
        .purpose = "scrape",
        .settle_ms = o->scrape_discovery_reload_interval_ms,
        .updated = discovered,
        .arg = s,
    };

    if (!scraper_start(&scraper, &s->scraper, err))
        return false;
    metric_registry_add(p->registry, scrape_metrics, scrape_metrics_count, &s->stats, collect, s);
    s->discovery = discovery_new(&discovery);

    reload_add(p->reload, &(struct reload_participant){ .arg = s,
                                                        .check = scrape_manager_check,
                                                        .prepare = prepare,
                                                        .commit = commit,
                                                        .drop = drop });
    return loop_thread_start(&s->thread, "targets", s->loop, err);
}

struct scrape_pools *scrape_manager_pools(struct scrape_manager *s)
{
    return scraper_pools(s->scraper);
}

void scrape_manager_stop(struct scrape_manager *s)
{
    if (!s)
        return;
    loop_thread_stop(&s->thread);
    discovery_free(s->discovery);
    scraper_stop(s->scraper);
    close_logs(s->fs, s->logs);
    mutex_deinit(&s->logs_lock);
    loop_free(s->loop);
    metric_stats_deinit(scrape_metrics, scrape_metrics_count, &s->stats);
    mem_free(s);
}
