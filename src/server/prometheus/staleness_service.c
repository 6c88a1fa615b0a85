/* The thread checks often while markers can be due, so that rules rarely see a relabeled target
 * twice. Afterwards it only keeps the list of targets current. */
#include "server/prometheus/staleness_service.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/periodic_task.h"
#include "promql/promql.h"
#include "server/runtime/reload.h"

enum {
    CHECK_INTERVAL_MS = 250,
    SAVE_INTERVAL_MS = 5000,
    FILE_BYTES_MAX = 64 << 20,
};

struct staleness_service {
    struct fs *fs;
    struct scrape_pools *pools;
    int64_t lookback_ms;
    struct periodic_task task;
    atomic_uint checked_copies;
    atomic_bool is_configured; /* Until then, all jobs would seem to have been removed. */
    _Atomic enum scrape_progress progress;
    _Atomic wall_ms settled_at;

    /* These belong to the thread while it runs. */
    struct buf path, saved;
    mono_ms save_at, busy_until;
    bool has_save_failed;

    struct mutex lock; /* Protects `staleness`. Rank 1. */
    struct restart_staleness *staleness;
};

static void check_targets(struct staleness_service *service)
{
    mutex_lock(&service->lock);
    if (service->is_configured) {
        const wall_ms now = clock_wall_ms();
        const enum scrape_progress progress =
            restart_staleness_step(service->staleness, service->pools, now);
        if (progress == SCRAPE_SETTLED && service->progress != SCRAPE_SETTLED)
            service->settled_at = now;
        service->progress = progress;
    }
    mutex_unlock(&service->lock);
}

void staleness_service_encode_targets(struct staleness_service *service, struct buf *out)
{
    mutex_lock(&service->lock);
    restart_staleness_encode_targets(service->staleness, out);
    mutex_unlock(&service->lock);
}

static void save_targets(struct staleness_service *service)
{
    struct buf list = { 0 };
    struct err err = { 0 };
    staleness_service_encode_targets(service, &list);
    const bool ok = str_eq(buf_view(&list), buf_view(&service->saved)) ||
                    fs_replace_file(service->fs, buf_view(&service->path), buf_view(&list), &err);
    if (ok) {
        buf_reset(&service->saved);
        buf_str(&service->saved, buf_view(&list));
    } else if (!service->has_save_failed) {
        log_warn("Failed to save the list of scrape targets", LOG_ERR(&err));
    }
    service->has_save_failed = !ok;
    buf_deinit(&list);
}

static int64_t run_check(void *arg)
{
    struct staleness_service *service = arg;
    check_targets(service);

    const mono_ms now = clock_mono();
    if (!mono_before(now, service->save_at)) {
        service->save_at = mono_add(now, SAVE_INTERVAL_MS);
        save_targets(service);
    }
    const bool is_busy =
        service->progress != SCRAPE_SETTLED && mono_before(now, service->busy_until);
    return is_busy ? CHECK_INTERVAL_MS : SAVE_INTERVAL_MS;
}

static void reload_ended(void *arg, bool ok, wall_ms at)
{
    struct staleness_service *service = arg;
    (void)at;
    if (ok)
        service->is_configured = true;
}

void staleness_service_add_scrapes(void *arg, struct labels up, const wall_ms *times, size_t count)
{
    struct staleness_service *service = arg;
    mutex_lock(&service->lock);
    restart_staleness_add_scrapes(service->staleness, up, times, count);
    mutex_unlock(&service->lock);
}

void staleness_service_check_copy(struct staleness_service *service, wall_ms newest,
                                  struct str targets)
{
    if (newest < clock_wall_ms() - service->lookback_ms)
        return;

    mutex_lock(&service->lock);
    restart_staleness_add_targets(service->staleness, targets);
    mutex_unlock(&service->lock);
    check_targets(service);
    service->checked_copies++;
}

unsigned staleness_service_checked_copies(const struct staleness_service *service)
{
    return service->checked_copies;
}

enum scrape_progress staleness_service_progress(const struct staleness_service *service)
{
    return service->progress;
}

wall_ms staleness_service_settled_at(const struct staleness_service *service)
{
    return service->settled_at;
}

bool staleness_service_start(const struct process *process, struct storage *storage,
                             struct scrape_pools *pools, struct staleness_service **out,
                             struct err *err)
{
    const int64_t flag_ms = process->options->query.lookback_delta_ms;
    const int64_t lookback_ms = flag_ms > 0 ? flag_ms : PROMQL_LOOKBACK_MS;
    struct staleness_service *service = MEM_NEW(struct staleness_service);
    *out = service;
    service->fs = process->fs;
    service->pools = pools;
    service->lookback_ms = lookback_ms;
    service->busy_until = mono_add(clock_mono(), lookback_ms);
    service->staleness = restart_staleness_new(storage, clock_wall_ms(), lookback_ms);
    mutex_init(&service->lock);

    struct err ignored; /* The file does not exist at the first start. */
    buf_printf(&service->path, "%.*s/targets", STR_ARG(process->options->tsdb.path));
    if (fs_read_file(service->fs, buf_view(&service->path), FILE_BYTES_MAX, &service->saved,
                     &ignored))
        restart_staleness_add_targets(service->staleness, buf_view(&service->saved));

    reload_add(process->reload,
               &(struct reload_participant){ .arg = service, .ended = reload_ended });
    return periodic_task_start(&service->task, "staleness", run_check, service, err);
}

void staleness_service_stop(struct staleness_service *service)
{
    if (!service)
        return;
    periodic_task_stop(&service->task);
    check_targets(service);
    save_targets(service);

    restart_staleness_free(service->staleness);
    mutex_deinit(&service->lock);
    buf_deinit(&service->path);
    buf_deinit(&service->saved);
    mem_free(service);
}
