/* A target: what service discovery said, with the job's defaults, after relabeling; and how its last scrape went.
 *
 * A target is counted and its labels never change, so that the API reads it while it is scraped; its status is under a lock
 * of its own. Upstream: prometheus scrape/target.go. */
#ifndef TOCSIN_SCRAPE_TARGET_H
#define TOCSIN_SCRAPE_TARGET_H

#include "base/clock.h"
#include "base/lock.h"
#include "model/target_group.h"
#include "scrape/scrape_config.h"

#include <stdatomic.h>

enum target_health { TARGET_UNKNOWN, TARGET_UP, TARGET_DOWN };
struct str target_health_text(enum target_health h);

struct scrape_cache;

struct target {
    atomic_uint refs;
    struct labels labels;  /* all of them after relabeling, __address__ and the like included */
    struct labels visible; /* those of its series: without __ in front */
    struct str url;
    uint64_t hash; /* of labels and url: who has it is the same target */
    int64_t interval_ms, timeout_ms;
    bool native_histograms, always_classic_histograms, classic_to_nhcb;
    struct arena memory; /* of the above */

    struct lock lock; /* guards what follows; taken alone */
    enum target_health health;
    struct str last_error;        /* heap; empty: none */
    struct str forced_error;      /* heap; not empty: it is not scraped, and this is why */
    struct wire_time last_scrape; /* WIRE_TIME_ZERO: never */
    double last_duration_s;
    uint64_t left_out;          /* series of the last page, by series_limit */
    struct scrape_cache *cache; /* for its metadata; NULL: none yet */
};

/* Labels before relabeling, sorted; in the arena and in what the others point to. */
struct labels target_discovered(const struct scrape_config *config,
                                const struct target_group *group, size_t i, struct arena *a);
/* The same, relabeled and checked. False with err: it cannot be a target. *dropped: relabeling dropped it. */
MUST_CHECK bool target_labels(const struct scrape_config *config, struct labels discovered,
                              struct arena *a, struct labels *out, bool *dropped, struct err *err);
/* What target_new() makes of these labels: who has the same hash is the same target. */
uint64_t target_hash(const struct scrape_config *config, struct labels labels, struct arena *a);
/* One reference. `labels` as target_labels() gave them; copied. */
struct target *target_new(const struct scrape_config *config, struct labels labels);
void target_force_error(struct target *t, struct str why); /* empty: scrape it */
void target_report(struct target *t, struct wire_time at, double duration_s, uint64_t left_out,
                   const struct err *err); /* no code: it is up */
struct target *target_retain(struct target *t);
void target_release(struct target *t); /* any thread; NULL is fine */

#endif
