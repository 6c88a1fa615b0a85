/* Implements the change log as a stack whose versions and timestamps both ascend. A modification
 * that reaches further back than earlier ones replaces them, because every reader that is affected
 * by those is also affected by this one. */
#include "model/storage/change_log.h"

void change_log_init(struct change_log *log)
{
    log->version = 0;
    log->n = 0;
    mutex_init(&log->lock);
}

void change_log_deinit(struct change_log *log)
{
    mutex_deinit(&log->lock);
}

/* Merges each pair of neighbors in the older half. Recent modifications stay exact. */
static void make_room(struct change_log *log)
{
    size_t kept = 0;
    for (size_t i = 0; i < log->n; i++) {
        if (i < log->n / 2 && i % 2 == 1)
            log->entries[kept - 1].version = log->entries[i].version;
        else
            log->entries[kept++] = log->entries[i];
    }
    log->n = kept;
}

void change_log_record(struct change_log *log, int64_t from_ms)
{
    /* Rounding down lets the many commits of one second share an entry. */
    from_ms &= ~INT64_C(1023);

    mutex_lock(&log->lock);
    while (log->n > 0 && log->entries[log->n - 1].from_ms >= from_ms)
        log->n--;
    if (log->n == CHANGE_LOG_ENTRIES)
        make_room(log);
    log->version++;
    log->entries[log->n++] = (struct change){ log->version, from_ms };
    mutex_unlock(&log->lock);
}

uint64_t change_log_version(struct change_log *log)
{
    mutex_lock(&log->lock);
    uint64_t version = log->version;
    mutex_unlock(&log->lock);
    return version;
}

int64_t change_log_unchanged_before(struct change_log *log, uint64_t version)
{
    int64_t before_ms = INT64_MAX;
    mutex_lock(&log->lock);
    for (size_t i = log->n; i > 0 && log->entries[i - 1].version > version; i--)
        before_ms = log->entries[i - 1].from_ms;
    mutex_unlock(&log->lock);
    return before_ms;
}
