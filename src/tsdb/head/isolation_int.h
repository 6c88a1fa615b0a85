/* Read isolation and deferred freeing for the head.
 *
 * Each commit gets a number. A reader records which commits were complete when it was opened. Each
 * series records its last two commits and its sample count before each, so the reader can ignore
 * later samples. A query therefore sees a fixed state, and sees all samples of a scrape or none.
 * The numbers wrap around: they are compared by their difference, and garbage collection clears old
 * ones.
 *
 * Readers and appenders also register with the current epoch. An object that is removed from shared
 * structures is tagged with the epoch of that moment, and is freed when all users from that epoch
 * or earlier have closed.
 *
 * All functions may be called on any thread. One lock protects the state. */
#ifndef TOCSIN_TSDB_HEAD_ISOLATION_INT_H
#define TOCSIN_TSDB_HEAD_ISOLATION_INT_H

#include "base/lock.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

/* The limit of concurrent commits; each appending thread has at most one. */
#define OPEN_COMMITS_MAX 64

/* The registration of a reader or an appender. The caller owns the memory and keeps it valid until
 * it is closed. */
struct isolation_user {
    LIST_ENTRY(isolation_user) link;
    uint64_t epoch;
    int64_t mint; /* The oldest timestamp that the user may read or write. */

    /* For readers: commits before `low` are visible, and those from `high` onward are not. */
    uint32_t low, high;

    /* The commits between `low` and `high` that are not visible. */
    uint32_t open[OPEN_COMMITS_MAX];
    uint32_t open_count;
};
LIST_HEAD(isolation_users, isolation_user);

struct isolation {
    struct mutex lock; /* Rank 9. */
    uint32_t next_commit;
    uint32_t open[OPEN_COMMITS_MAX];
    uint32_t open_count;
    struct isolation_users readers, appenders;
    uint64_t epoch;

    /* Commits before this one are visible to all current and future readers. */
    _Atomic uint32_t watermark;
};
void isolation_init(struct isolation *iso);
void isolation_deinit(struct isolation *iso);

/* Registers a reader of data from mint onward, and fixes the set of commits that it sees. */
void isolation_reader_open(struct isolation *iso, struct isolation_user *reader, int64_t mint);
void isolation_reader_close(struct isolation *iso, struct isolation_user *reader);

/* Registers an appender that writes no in-order sample before `lowest`. */
void isolation_appender_open(struct isolation *iso, struct isolation_user *appender,
                             int64_t lowest);
void isolation_appender_close(struct isolation *iso, struct isolation_user *appender);

/* Starts a commit and returns its number, which is never 0. If OPEN_COMMITS_MAX commits are open,
 * it yields the CPU until one ends. */
uint32_t isolation_commit_begin(struct isolation *iso);

/* Ends a commit, making it visible to readers that are opened afterwards. */
void isolation_commit_end(struct isolation *iso, uint32_t commit);

static inline bool isolation_visible(const struct isolation_user *reader, uint32_t commit)
{
    if (commit == 0 || (int32_t)(commit - reader->low) < 0)
        return true;
    if ((int32_t)(commit - reader->high) >= 0)
        return false;
    for (uint32_t i = 0; i < reader->open_count; i++) {
        if (reader->open[i] == commit)
            return false;
    }
    return true;
}

/* Returns whether the commit may be invisible to some reader, so that series must still record
 * it. */
static inline bool isolation_needed(struct isolation *iso, uint32_t commit)
{
    return commit != 0 &&
           (int32_t)(commit - atomic_load_explicit(&iso->watermark, memory_order_acquire)) >= 0;
}

/* Ends the current epoch and returns its number. Objects that were unlinked before this call may be
 * freed when no user of that epoch or an earlier one remains. */
uint64_t isolation_next_epoch(struct isolation *iso);

/* These two functions return whether all readers, or all appenders, that were opened in `epoch` or
 * earlier have closed. */
bool isolation_readers_gone(struct isolation *iso, uint64_t epoch);
bool isolation_appenders_gone(struct isolation *iso, uint64_t epoch);

/* Returns true if no reader that was opened in `epoch` or earlier reads data before mint. */
bool isolation_no_reader_below(struct isolation *iso, uint64_t epoch, int64_t mint);

/* Returns true if no open appender may write before mint. */
bool isolation_no_appender_below(struct isolation *iso, int64_t mint);
size_t isolation_appenders_count(struct isolation *iso);

#endif
