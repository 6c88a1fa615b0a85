/* A scrape target: its labels after the job's defaults and relabeling were applied, and the result
 * of its last scrape.
 *
 * A target is reference-counted. Its labels are immutable and its status has its own lock, so any
 * thread can read it while it is scraped. The corresponding Prometheus code is scrape/target.go. */
#ifndef TOCSIN_SCRAPE_TARGET_H
#define TOCSIN_SCRAPE_TARGET_H

#include "base/clock.h"
#include "base/lock.h"
#include "base/refcount.h"
#include "model/target_group.h"
#include "scrape/scrape_config.h"

enum target_health { TARGET_UNKNOWN, TARGET_UP, TARGET_DOWN };
struct str target_health_text(enum target_health h);

struct scrape_cache;

struct target {
    struct refcount refs;

    /* All labels after relabeling, including internal ones such as __address__. */
    struct labels labels;

    /* The labels added to its series, which are those that do not start with "__". */
    struct labels visible;
    struct str url;
    uint64_t hash; /* The hash of labels and url, which identifies the target. */
    int64_t interval_ms, timeout_ms;
    bool native_histograms, always_classic_histograms, classic_to_nhcb;
    struct arena memory; /* Owns the labels and the URL. */

    /* The timestamp of the last scrape that was committed, or 0, and the number of successful
     * scrapes in a row that end with it. The timestamp is written last and must be read first. */
    _Atomic wall_ms stored_at;
    _Atomic uint64_t successes;

    struct mutex lock; /* Protects the fields below. Rank 3. */
    enum target_health health;
    struct str last_error; /* Heap-allocated. Empty if the last scrape succeeded. */

    /* Heap-allocated. If not empty, scrapes fail with this error without a request. */
    struct str forced_error;
    struct wire_time last_scrape; /* WIRE_TIME_ZERO before the first scrape. */
    double last_duration_s;
    uint64_t series_limit_dropped; /* Samples that series_limit dropped in the last scrape. */

    /* Gives access to the metadata. NULL while the target is not running. */
    struct scrape_cache *cache;
};

/* Returns the sorted labels of target i of a group before relabeling. They are allocated in the
 * arena and borrow strings from config and group. */
struct labels target_discovered(const struct scrape_config *config,
                                const struct target_group *group, size_t i, struct arena *arena);

/* Relabels and validates discovered labels. If relabeling drops the target, sets *dropped and
 * leaves *out unset. Returns false if the target is invalid. */
MUST_CHECK bool target_labels(const struct scrape_config *config, struct labels discovered,
                              struct arena *arena, struct labels *out, bool *dropped,
                              struct err *err);

/* Returns the hash that target_new() would give a target with these labels. */
uint64_t target_hash(const struct scrape_config *config, struct labels labels, struct arena *arena);

/* Creates a target with one reference. It copies labels, which must come from target_labels(). */
struct target *target_new(const struct scrape_config *config, struct labels labels);

/* Makes scrapes fail with the given text, which is copied. An empty text restores scraping. */
void target_force_error(struct target *target, struct str why);

/* Records the result of a scrape. The target is up if err has no error code. */
void target_report(struct target *target, struct wire_time at, double duration_s,
                   uint64_t series_limit_dropped, const struct err *err);
struct target *target_retain(struct target *target);

/* Drops a reference. Accepts NULL. */
void target_release(struct target *target);

#endif
