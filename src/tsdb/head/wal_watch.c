/* Detects and repairs external changes to the files of the head while the server is running.
 *
 * The files belong to this process, but a disk can fail, an operator can delete files to free
 * space, and a restore tool can put back old ones. The next startup would fail on a gap, or lose
 * all data after a corrupt record. Memory still holds that data, so the WAL and WBL are rewritten
 * from it.
 *
 * A change to a finished file that affects neither its size nor its modification time is detected
 * by the next checkpoint. */
#include "tsdb/head/head_int.h"

#include "base/log.h"
#include "tsdb/wal/checkpoint_int.h"

/* Prepares a rewrite: flushes buffered records, and starts a new segment if the current one is
 * corrupt. Returns false if that fails, for example on a full disk; the next maintenance run tries
 * again. */
static bool begin_rewrite(struct head *h, struct wal *w, uint32_t corrupt_segment,
                          struct counter *count)
{
    struct str dir = buf_view(&w->dir.text);
    struct err err = { 0 };
    counter_add(count, 1);
    log_error("WAL files are corrupt or missing, rewriting them from memory", LOG_STR("dir", dir),
              LOG_INT("segment", corrupt_segment));

    if (fs_mkdir_all(h->fs, dir, &err) && wal_flush(w, &err) &&
        (corrupt_segment < atomic_load(&w->current_segment) || wal_cut(w, &err)))
        return true;
    log_error("Failed to rewrite the WAL from memory", LOG_ERR(&err));
    return false;
}

/* Waits until the running commits have finished, because a commit reaches the WAL before it reaches
 * memory. pools_lock keeps new appenders from opening, which could starve this thread. */
static void wait_for_commits(struct head *h)
{
    mutex_lock(&h->pools_lock);
    rwlock_write_lock(&h->committing);
    rwlock_write_unlock(&h->committing);
    mutex_unlock(&h->pools_lock);
}

/* Returns true, and plans the truncation, if a segment or the checkpoint has changed. */
static bool check_wal(struct head *h, enum wal_check how, struct wal_truncation *cut)
{
    struct checkpoint_files now;
    uint32_t upto;
    if (!h->has_wal || !checkpoint_files_of(h->fs, buf_view(&h->wal.dir.text), &now))
        return false;

    if (!wal_find_corruption(&h->wal, how, &upto)) {
        if (now.hash == h->checkpoint.hash)
            return false;
        upto = h->checkpoint.next_segment;
    }

    const uint32_t current = atomic_load(&h->wal.current_segment);

    /* The new checkpoint must have a higher number than any existing one. */
    if (upto < now.next_segment && now.next_segment <= current)
        upto = now.next_segment;
    if (h->wal_has_removals && upto < h->wal.left_end)
        upto = h->wal.left_end;

    if (!begin_rewrite(h, &h->wal, upto, &h->stats.wal_corruptions))
        return false;
    wait_for_commits(h);
    *cut = (struct wal_truncation){ .upto = upto, .rewrite = true };
    return true;
}

bool head_watch_files(struct head *h, enum wal_check how, struct wal_truncation *cut)
{
    struct err err = { 0 };
    uint32_t corrupt_segment = 0;

    /* After a power failure or a repair, the chunk files may have held more than the WAL and WBL.
     */
    const bool chunks_removed = mapper_watch(&h->mapper) && !h->o.agent_mode;
    if (chunks_removed)
        h->checkpoint.hash++; /* Changing the fingerprint forces a rewrite of the WAL. */

    if (h->has_wbl && (wal_find_corruption(&h->wbl, how, &corrupt_segment) || chunks_removed) &&
        begin_rewrite(h, &h->wbl, corrupt_segment, &h->stats.wbl_corruptions) &&
        !head_rewrite_wbl(h, &err))
        log_error("Failed to rewrite the WAL from memory", LOG_ERR(&err));
    return check_wal(h, how, cut);
}
