/* Tracks commit visibility and the epochs of readers and appenders (see isolation_int.h).
 *
 * - V1: The watermark is the minimum of the open commits, the next commit and the `low` of every
 *   reader. It never decreases.
 * - V2: A commit is visible to a reader if it had ended when the reader was opened. */
#include "tsdb/head/isolation_int.h"

#include "base/compiler.h"

#include <sched.h>
#include <string.h>

void isolation_init(struct isolation *iso)
{
    *iso = (struct isolation){ .next_commit = 1, .epoch = 1 };
    mutex_init(&iso->lock);
    atomic_init(&iso->watermark, 1);
}

void isolation_deinit(struct isolation *iso)
{
    ASSERT(LIST_EMPTY(&iso->readers));
    ASSERT(LIST_EMPTY(&iso->appenders));
    mutex_deinit(&iso->lock);
}

static uint32_t lowest_open(const struct isolation *iso)
{
    uint32_t low = iso->next_commit;
    for (uint32_t i = 0; i < iso->open_count; i++) {
        if ((int32_t)(iso->open[i] - low) < 0)
            low = iso->open[i];
    }
    return low;
}

static void update_watermark(struct isolation *iso)
{
    uint32_t low = lowest_open(iso);
    for (const struct isolation_user *reader = LIST_FIRST(&iso->readers); reader;
         reader = LIST_NEXT(reader, link)) {
        if ((int32_t)(reader->low - low) < 0)
            low = reader->low;
    }
    atomic_store_explicit(&iso->watermark, low, memory_order_release);
}

void isolation_reader_open(struct isolation *iso, struct isolation_user *reader, int64_t mint)
{
    mutex_lock(&iso->lock);
    reader->epoch = iso->epoch;
    reader->mint = mint;
    reader->low = lowest_open(iso);
    reader->high = iso->next_commit;
    reader->open_count = iso->open_count;
    memcpy(reader->open, iso->open, iso->open_count * sizeof iso->open[0]);

    LIST_INSERT_HEAD(&iso->readers, reader, link);
    update_watermark(iso);
    mutex_unlock(&iso->lock);
}

void isolation_reader_close(struct isolation *iso, struct isolation_user *reader)
{
    mutex_lock(&iso->lock);
    LIST_REMOVE(reader, link);
    update_watermark(iso);
    mutex_unlock(&iso->lock);
}

void isolation_appender_open(struct isolation *iso, struct isolation_user *appender, int64_t lowest)
{
    mutex_lock(&iso->lock);
    appender->epoch = iso->epoch;
    appender->mint = lowest;
    LIST_INSERT_HEAD(&iso->appenders, appender, link);
    mutex_unlock(&iso->lock);
}

void isolation_appender_close(struct isolation *iso, struct isolation_user *appender)
{
    mutex_lock(&iso->lock);
    LIST_REMOVE(appender, link);
    mutex_unlock(&iso->lock);
}

uint32_t isolation_commit_begin(struct isolation *iso)
{
    mutex_lock(&iso->lock);
    while (iso->open_count == OPEN_COMMITS_MAX) {
        mutex_unlock(&iso->lock);
        sched_yield();
        mutex_lock(&iso->lock);
    }

    uint32_t commit = iso->next_commit++;
    if (iso->next_commit == 0) /* The number 0 is reserved for "no commit". */
        iso->next_commit = 1;
    iso->open[iso->open_count++] = commit;
    mutex_unlock(&iso->lock);
    ASSERT(commit != 0);
    return commit;
}

void isolation_commit_end(struct isolation *iso, uint32_t commit)
{
    mutex_lock(&iso->lock);
    uint32_t i = 0;
    while (i < iso->open_count && iso->open[i] != commit)
        i++;
    ASSERT(i < iso->open_count); /* The commit must be open. */

    iso->open[i] = iso->open[--iso->open_count];
    update_watermark(iso);
    mutex_unlock(&iso->lock);
}

uint64_t isolation_next_epoch(struct isolation *iso)
{
    mutex_lock(&iso->lock);
    uint64_t epoch = iso->epoch++;
    mutex_unlock(&iso->lock);
    return epoch;
}

static bool all_closed(struct isolation *iso, const struct isolation_users *list, uint64_t epoch)
{
    bool none = true;
    mutex_lock(&iso->lock);
    for (const struct isolation_user *user = LIST_FIRST(list); user && none;
         user = LIST_NEXT(user, link))
        none = user->epoch > epoch;
    mutex_unlock(&iso->lock);
    return none;
}

bool isolation_readers_gone(struct isolation *iso, uint64_t epoch)
{
    return all_closed(iso, &iso->readers, epoch);
}

bool isolation_appenders_gone(struct isolation *iso, uint64_t epoch)
{
    return all_closed(iso, &iso->appenders, epoch);
}

/* Returns true if no user in the list that was opened in `epoch` or earlier accesses data before
 * mint. */
static bool none_below(struct isolation *iso, const struct isolation_users *list, uint64_t epoch,
                       int64_t mint)
{
    bool none = true;
    mutex_lock(&iso->lock);
    for (const struct isolation_user *user = LIST_FIRST(list); user && none;
         user = LIST_NEXT(user, link))
        none = user->epoch > epoch || user->mint >= mint;
    mutex_unlock(&iso->lock);
    return none;
}

bool isolation_no_reader_below(struct isolation *iso, uint64_t epoch, int64_t mint)
{
    return none_below(iso, &iso->readers, epoch, mint);
}

bool isolation_no_appender_below(struct isolation *iso, int64_t mint)
{
    return none_below(iso, &iso->appenders, UINT64_MAX, mint);
}

size_t isolation_appenders_count(struct isolation *iso)
{
    size_t n = 0;
    mutex_lock(&iso->lock);
    for (const struct isolation_user *user = LIST_FIRST(&iso->appenders); user;
         user = LIST_NEXT(user, link))
        n++;
    mutex_unlock(&iso->lock);
    return n;
}
