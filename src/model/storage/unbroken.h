/* A read-only view of a storage as if no scrape had failed, and the server had not restarted.
 * docs/developers/internals/missing-data.md explains its purpose.
 *
 * A series is *interrupted* from a failed scrape that ended it until its target succeeds or is
 * removed, and from a restart until its next sample. For a range, that lasts until the range has
 * two samples again. A read of such a series returns its earlier samples, moved to the end of the
 * read. Any other series is unchanged.
 *
 * The storage does not record the target of a series. The staleness marker of a failed scrape has
 * the timestamp of that target's `up` sample, but many targets are scraped at once. The scraper
 * therefore gives the first failure of a target a timestamp of its own.
 *
 * All queriers of a view read one snapshot. A view belongs to one thread. */
#ifndef TOCSIN_MODEL_STORAGE_UNBROKEN_H
#define TOCSIN_MODEL_STORAGE_UNBROKEN_H

#include "base/map.h"
#include "model/storage/storage.h"

/* Returns the timestamp for a scrape or a staleness marker at `time`, which is even. */
static inline wall_ms unbroken_ordinary_time(wall_ms time)
{
    return time & ~INT64_C(1);
}

/* Returns the timestamp for the first failure of a target, whose scrape had an ordinary one. It is
 * odd, at most 63 ms later, and differs between nearby values of the counter `failures`. */
static inline wall_ms unbroken_failure_time(wall_ms time, int64_t interval_ms, uint32_t failures)
{
    const int64_t choices = interval_ms < 256 ? interval_ms / 8 : 32;
    return choices > 0 ? time + 1 + 2 * (failures % choices) : time;
}

struct unbroken_options {
    struct storage *storage;
    wall_ms mint, maxt; /* Queries need a margin of grace_ms + lookback_ms above mint. */
    wall_ms started_at;
    int64_t grace_ms;    /* No interruption lasts longer. */
    int64_t lookback_ms; /* The longest time between two samples of a live series. */
    int64_t expiry_ms;   /* For how long has_expired reports the end of a grace. */

    /* It is charged for the arena of the view. May be NULL. */
    struct columns_account *account;

    /* May be NULL. It maps the fingerprints of series that a select should compute again to their
     * struct columns, which must outlive the view. These replace the stored samples from their
     * first timestamp on. It may query the view. */
    bool (*compute)(void *arg, const struct matchers *matchers, const struct select_hints *hints,
                    struct map64 *computed, struct err *err);
    void *arg;
};

struct unbroken_view {
    struct storage storage; /* Queries read this. */
    struct arena arena;     /* The owner may use it too. */

    /* What the reads so far have found. */
    int64_t interrupted_ms; /* The age of the youngest interruption, or INT64_MAX. */
    bool has_expired;       /* An interruption has just outlasted the grace. */

    /* The remaining fields are private. */
    struct unbroken_options options;
    struct querier *snapshot;
    struct int_map64 verdicts; /* See target_fails(). */
    struct unbroken_set *sets;
};

/* Opens the snapshot. The view must not move afterwards, and must be closed also after a failure.
 * The results of its queries are valid only until then. */
[[nodiscard]] bool unbroken_open(struct unbroken_view *view, const struct unbroken_options *options,
                                 struct err *err);
void unbroken_close(struct unbroken_view *view);

#endif
