/* Records how far back in time each modification of a store reached, so that a cache of query
 * results can tell which part of a result is still correct.
 *
 * Each modification increments a version number. The log keeps a bounded list of versions with
 * ascending timestamps. When the list is full, it merges neighbors, which can only make an answer
 * earlier than necessary.
 *
 * All functions may be called on any thread. */
#ifndef TOCSIN_MODEL_STORAGE_CHANGE_LOG_H
#define TOCSIN_MODEL_STORAGE_CHANGE_LOG_H

#include "base/lock.h"

#include <stddef.h>
#include <stdint.h>

#define CHANGE_LOG_ENTRIES 256

struct change_log {
    struct mutex lock; /* Protects the other fields. Rank 9. */
    uint64_t version;
    size_t n;

    /* The modifications after the previous entry's version, up to this one's, affected no sample
     * before from_ms. */
    struct change {
        uint64_t version;
        int64_t from_ms;
    } entries[CHANGE_LOG_ENTRIES];
};

void change_log_init(struct change_log *log);
void change_log_deinit(struct change_log *log);

/* Records that samples at from_ms (Unix milliseconds) or later were added or removed. INT64_MIN
 * stands for any time. The store calls it after the modification has become visible, and before it
 * confirms the modification to the writer. */
void change_log_record(struct change_log *log, int64_t from_ms);

/* Returns the current version. A reader must obtain it before it takes its snapshot. */
uint64_t change_log_version(struct change_log *log);

/* Returns a time before which no sample has changed since `version`, or INT64_MAX if the store has
 * not been modified at all. */
int64_t change_log_unchanged_before(struct change_log *log, uint64_t version);

#endif
