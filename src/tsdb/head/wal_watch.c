/* The files of the head belong to this process while it runs, but disks fail, who needs room removes some, and a tool that restores
 * puts old ones there. Memory still has what the logs held, so they are written from it again: a start that finds a gap fails, and
 * one that finds damage loses what comes after it.
 *
 * What changed in a finished file without its time or size, the next checkpoint finds. */
#include "tsdb/head/head_int.h"

#include "base/log.h"
#include "tsdb/wal/checkpoint_int.h"

/* False: not now. What waits for a full disk comes first. */
static bool begin_renewal(struct head *h, struct wal *w, uint32_t damaged, struct counter *count)
{
    struct str dir = buf_view(&w->dir.text);
    struct err err = { 0 };
    counter_add(count, 1);
    log_error("Files were damaged or removed: the log is written again from memory",
              LOG_STR("dir", dir), LOG_INT("segment", damaged));
    if (fs_mkdir_all(h->fs, dir, &err) && wal_flush(w, &err) &&
        (damaged < atomic_load(&w->current_segment) || wal_cut(w, &err)))
        return true;
    log_error("Writing the log again failed", LOG_ERR(&err));
    return false;
}

/* A commit is in the log before it is in memory. No appender begins meanwhile, or the turn might never come. */
static void wait_for_commits(struct head *h)
{
    lock_take(&h->pools_lock);
    rwlock_take_write(&h->committing);
    rwlock_give_write(&h->committing);
    lock_give(&h->pools_lock);
}

static bool watch_log(struct head *h, enum wal_look how, struct log_cut *cut)
{
    struct checkpoint_files now;
    uint32_t upto;
    if (!h->has_wal || !checkpoint_files_of(h->fs, buf_view(&h->wal.dir.text), &now))
        return false;
    if (!wal_find_damage(&h->wal, how, &upto)) {
        if (now.hash == h->checkpoint.hash)
            return false;
        upto = h->checkpoint.next_segment;
    }
    const uint32_t current = atomic_load(&h->wal.current_segment);
    if (upto < now.next_segment &&
        now.next_segment <= current) /* the new checkpoint is to be the last */
        upto = now.next_segment;
    if (!begin_renewal(h, &h->wal, upto, &h->stats.wal_corruptions))
        return false;
    wait_for_commits(h);
    *cut = (struct log_cut){ .upto = upto, .renews = true };
    return true;
}

bool head_watch_files(struct head *h, enum wal_look how, struct log_cut *cut)
{
    struct err err = { 0 };
    uint32_t damaged = 0;
    const bool chunks_went =
        mapper_watch(&h->mapper) &&
        !h->o.log_only; /* after a power cut or a repair they may have had more than the logs */
    if (chunks_went)
        h->checkpoint.hash++; /* as if it were damaged */
    if (h->has_wbl && (wal_find_damage(&h->wbl, how, &damaged) || chunks_went) &&
        begin_renewal(h, &h->wbl, damaged, &h->stats.wbl_corruptions) && !head_rewrite_wbl(h, &err))
        log_error("Writing the log again failed", LOG_ERR(&err));
    return watch_log(h, how, cut);
}
