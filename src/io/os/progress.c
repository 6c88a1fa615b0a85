/* Detects threads that have stopped making progress. Keeps the list of monitored threads and the
 * time for which each has made no progress. */
#include "io/os/progress.h"

#include "base/lock.h"
#include "base/log.h"

/* Protects the variables below and the plain fields of each record. Only the log is used under it.
 */
static struct mutex lock = MUTEX_INIT;
static struct progress *monitored;
static mono_ms last_check;

void progress_start(struct progress *p, const char *name)
{
    mutex_lock(&lock);
    *p = (struct progress){ .name = name, .advanced = true, .next = monitored };
    monitored = p;
    mutex_unlock(&lock);
}

void progress_stop(struct progress *p)
{
    mutex_lock(&lock);
    struct progress **at = &monitored;
    while (*at != p)
        at = &(*at)->next;
    *at = p->next;
    mutex_unlock(&lock);
}

void progress_record(struct progress *p)
{
    atomic_store_explicit(&p->advanced, true, memory_order_relaxed);
}

static bool is_stalled(const struct progress *p)
{
    return p->still_ms >= PROGRESS_STALL_MS;
}

void progress_check(mono_ms now)
{
    mutex_lock(&lock);
    int64_t elapsed_ms = mono_before(last_check, now) ? now.ms - last_check.ms : 0;
    if (elapsed_ms > PROGRESS_INTERVAL_MS)
        elapsed_ms = PROGRESS_INTERVAL_MS;
    last_check = now;

    for (struct progress *p = monitored; p; p = p->next) {
        bool was_stalled = is_stalled(p);
        bool advanced = atomic_exchange_explicit(&p->advanced, false, memory_order_relaxed);
        p->still_ms = advanced ? 0 : p->still_ms + elapsed_ms;

        if (is_stalled(p) && !was_stalled)
            log_error("Thread is not making progress, failing health checks",
                      LOG_CSTR("thread", p->name), LOG_DUR("for", p->still_ms));
        else if (was_stalled && !is_stalled(p))
            log_info("Thread is making progress again", LOG_CSTR("thread", p->name));
    }
    mutex_unlock(&lock);
}

const char *progress_stalled(void)
{
    const char *name = NULL;
    mutex_lock(&lock);
    for (const struct progress *p = monitored; p && !name; p = p->next)
        if (is_stalled(p))
            name = p->name;
    mutex_unlock(&lock);
    return name;
}
