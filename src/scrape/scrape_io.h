/* The threads that scrape. Each has a loop, an HTTP client and a share of the targets: it asks them when they are due, and
 * reads and stores what they answer.
 *
 *     s = scraper_start(&options, &err)
 *     pools = scraper_pools(s)                    the jobs; their hooks lead here
 *     scraper_stop(s)                             what is under way is given up; no ends are marked
 *
 * Bounds: answers of BODY_BYTES_MAX unless a job says otherwise, and ALL_BODIES_MAX for all that a thread holds at a time.
 * Thread: start and stop on one thread; the pools' owner calls their functions. */
#ifndef TOCSIN_SCRAPE_SCRAPE_IO_H
#define TOCSIN_SCRAPE_SCRAPE_IO_H

#include "io/os/loop.h"
#include "io/os/mailbox.h"
#include "model/storage/storage.h"
#include "scrape/scrape.h"

struct scraper;
struct scraper_options {
    struct storage *storage;
    struct scrape_stats *stats;
    unsigned threads; /* 0: one for each core, four at most */
    struct str user_agent;
    int64_t tolerance_ms;  /* --scrape.timestamp-tolerance; < 0: times are not aligned */
    bool type_and_unit;    /* of a family become labels of its series */
    uint64_t seed;         /* of hashes in memory */
    uint64_t offset_seed;  /* of the place in the interval; differs between replicas */
    wall_ms replica_since; /* ends that were missed before this are marked; 0: none are */
    /* May be NULL. A scrape failed; for scrape_failure_log_file. Any of the scraping threads. */
    void (*failed)(void *arg, const struct scrape_config *job, const struct target *t,
                   struct str why);
    void *arg;
};
MUST_CHECK bool scraper_start(const struct scraper_options *options, struct scraper **out,
                              struct err *err);
struct scrape_pools *scraper_pools(struct scraper *s);
void scraper_stop(struct scraper *s); /* frees; NULL is fine */

#endif
