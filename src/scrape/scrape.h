/* Jobs and their targets: which there are, which were dropped, and who is told that one comes or goes.
 *
 *     pools = scrape_pools_new(&options)
 *     scrape_pools_apply(pools, jobs, n)          a configuration: jobs come, go, and change
 *     scrape_pools_update(pools, job, set)        what service discovery says of one job now
 *       ... options.start, options.change, options.stop ...      for each target that comes, changes its rules, or goes
 *     scrape_pools_read(pools, visit, arg)        the API, on any thread
 *
 * A target whose labels and URL stay the same is the same: it is neither stopped nor started, whatever happens around it.
 *
 * Thread: apply and update have one owner. Upstream: prometheus scrape/manager.go, scrape/scrape.go (scrapePool). */
#ifndef TOCSIN_SCRAPE_SCRAPE_H
#define TOCSIN_SCRAPE_SCRAPE_H

#include "model/storage/storage.h"
#include "scrape/scrape_config.h"
#include "scrape/stats.h"
#include "scrape/target.h"

/* A job as it is configured now; counted, because scrapes under way need it a little longer than the configuration lasts. */
struct scrape_job {
    atomic_uint refs;
    const struct scrape_config *config;
    void (*release)(void *owner); /* of the configuration; may be NULL */
    void *owner;
    struct str accept; /* the header */
    struct arena memory;
};
/* Takes over one reference of the owner. */
struct scrape_job *scrape_job_new(const struct scrape_config *config, void *owner,
                                  void (*release)(void *owner));
struct scrape_job *scrape_job_retain(struct scrape_job *j);
void scrape_job_release(struct scrape_job *j); /* any thread; NULL is fine */

struct scrape_pools;
struct scrape_pools_options {
    struct scrape_stats *stats;
    void *arg;
    /* Each retains what it keeps. */
    void (*start)(void *arg, struct target *t, struct scrape_job *job);
    /* The rules of a running target are these now. keep_series: a page gives the same series under both. */
    void (*change)(void *arg, struct target *t, struct scrape_job *job, bool keep_series);
    /* mark: the ends of its series are to be marked, if it does not come back. */
    void (*stop)(void *arg, struct target *t, bool mark);
};
struct scrape_pools *scrape_pools_new(const struct scrape_pools_options *options);
void scrape_pools_free(struct scrape_pools *p); /* stops nobody; NULL is fine */

/* Takes over the references. Jobs that are not among them go, with all their targets. */
void scrape_pools_apply(struct scrape_pools *p, struct scrape_job *const *jobs, size_t n);
/* Unknown jobs are ignored: they may have gone meanwhile. */
void scrape_pools_update(struct scrape_pools *p, struct str job, const struct target_set *set);

/* ---- reading ---- */

struct target_place { /* in the set */
    uint32_t group, at;
};
struct pool_target {
    struct target *target;
    struct target_place place;
};
struct scrape_pool_view {
    struct str name;
    const struct scrape_config *config;
    const struct target_set *set; /* NULL: nothing was discovered yet */
    const struct pool_target *active;
    size_t active_count;
    const struct target_place *dropped; /* up to keep_dropped_targets */
    size_t dropped_count, dropped_total;
};
/* Calls visit for each pool, by name. The view is valid during the call, in which only apply and update wait. Any thread. */
typedef void scrape_pool_visit(void *arg, const struct scrape_pool_view *v);
void scrape_pools_read(struct scrape_pools *p, scrape_pool_visit *visit, void *arg);

/* Brings the metrics up to date that need a walk over all targets. Any thread. */
void scrape_pools_collect(struct scrape_pools *p, struct scrape_stats *stats);

/* Metadata of a running target's families; strings live during the call. Any thread. */
struct target_metadata {
    struct str family, help, unit;
    enum series_type type;
};
typedef void target_metadata_visit(void *arg, const struct target_metadata *m);
void target_metadata_read(struct target *t, struct str only, target_metadata_visit *visit,
                          void *arg); /* only empty: all */

#endif
