/* The scraper threads. Each has an event loop, HTTP clients and a share of the targets. It scrapes
 * them when they are due, parses the responses and stores the samples.
 *
 * The size of a response is limited by the memory policy and by the job's
 * body_size_limit.
 *
 * A single thread starts and stops the scraper. */
#ifndef TOCSIN_SCRAPE_SCRAPE_IO_H
#define TOCSIN_SCRAPE_SCRAPE_IO_H

#include "io/os/loop.h"
#include "io/os/mailbox.h"
#include "model/storage/storage.h"
#include "resource/memory_policy.h"
#include "scrape/scrape.h"

struct scraper;
struct scraper_options {
    struct storage *storage;
    struct scrape_stats *stats;
    struct memory_policy *memory;
    struct str user_agent;

    /* --scrape.timestamp-tolerance. A negative value disables timestamp alignment. */
    int64_t tolerance_ms;
    bool type_and_unit; /* Adds each metric's type and unit as labels. */
    bool requests_zstd; /* Offers zstd compression to targets, in addition to gzip. */
    bool monitored;     /* The threads record their progress (io/os/progress.h). */
    uint64_t seed;      /* The seed for in-memory hashes. */

    /* The seed for scrape offsets within the interval. It differs between replicas. */
    uint64_t offset_seed;

    /* If not NULL, it is set to the time whenever a target begins to fail, before the commit. */
    _Atomic wall_ms *failed_at;

    /* Called on a scraper thread when fetching a response fails, for scrape_failure_log_file. May
     * be NULL. */
    void (*failed)(void *arg, const struct scrape_config *job, const struct target *target,
                   struct str why);
    void *arg;
};

/* Starts the threads. The options are copied, but what they point to is borrowed. Fails if a thread
 * cannot be created. */
MUST_CHECK bool scraper_start(const struct scraper_options *options, struct scraper **out,
                              struct err *err);

/* Returns the scraper's pools. Applying jobs and targets to them starts and stops scrapes. */
struct scrape_pools *scraper_pools(struct scraper *scraper);

/* Cancels running scrapes without writing staleness markers, and frees the scraper. Accepts NULL.
 */
void scraper_stop(struct scraper *scraper);

#endif
