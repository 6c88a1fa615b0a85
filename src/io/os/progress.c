/* Detects threads that have stopped making progress. Keeps the list of monitored threads and the
 * time for which each has made no progress. */
#include "io/os/progress.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/minmax.h"

/* Protects the variables below and the plain fields of each record. Rank 9. */
static struct mutex lock = MUTEX_INIT;
static struct progress *monitored;
static mono_ms last_check;

void progress_start(struct progress *progress, const char *name)
{
    mutex_lock(&lock);
    *progress = (struct progress){ .name = name, .advanced = true, .next = monitored };
    monitored = progress;
    mutex_unlock(&lock);
}

void progress_stop(struct progress *progress)
{
    mutex_lock(&lock);
    struct progress **link = &monitored;
    while (*link != progress)
        link = &(*link)->next;
    *link = progress->next;
    mutex_unlock(&lock);
}

void progress_record(struct progress *progress)
{
    atomic_store_explicit(&progress->advanced, true, memory_order_relaxed);
}

static bool is_stalled(const struct progress *progress)
{
    return progress->still_ms >= PROGRESS_STALL_MS;
}

void progress_check(mono_ms now)
{
    mutex_lock(&lock);
    int64_t elapsed_ms = mono_before(last_check, now) ? now.ms - last_check.ms : 0;
    elapsed_ms = min_i64(elapsed_ms, PROGRESS_INTERVAL_MS);
    last_check = now;

    for (struct progress *progress = monitored; progress; progress = progress->next) {
        bool was_stalled = is_stalled(progress);
        bool advanced = atomic_exchange_explicit(&progress->advanced, false, memory_order_relaxed);
        progress->still_ms = advanced ? 0 : progress->still_ms + elapsed_ms;

        if (is_stalled(progress) && !was_stalled)
            log_error("Thread is not making progress, failing health checks",
                      LOG_CSTR("thread", progress->name), LOG_DUR("for", progress->still_ms));
        else if (was_stalled && !is_stalled(progress))
            log_info("Thread is making progress again", LOG_CSTR("thread", progress->name));
    }
    mutex_unlock(&lock);
}

const char *progress_stalled(void)
{
    const char *name = NULL;
    mutex_lock(&lock);
    for (const struct progress *progress = monitored; progress && !name; progress = progress->next)
        if (is_stalled(progress))
            name = progress->name;
    mutex_unlock(&lock);
    return name;
}
