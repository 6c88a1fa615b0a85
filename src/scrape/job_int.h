/* Compares two versions of a scrape job, to decide whether scrape caches survive a reload. */
#ifndef TOCSIN_SCRAPE_JOB_INT_H
#define TOCSIN_SCRAPE_JOB_INT_H

#include "scrape/scrape.h"

/* Returns whether a response yields the same series under both configurations, so that the scrape
 * cache stays valid. Prometheus (reusableCache) compares nearly all settings, and therefore
 * recreates series more often. */
bool scrape_job_gives_same_series(const struct scrape_config *a, const struct scrape_config *b);

#endif
