/* Scraping as a part of the process: service discovery and the lists of targets on a thread of their own ("targets"), the
 * scraping threads behind them, and the files of scrape_failure_log_file.
 *
 * Thread: start, reload and stop on main. */
#ifndef TOCSIN_PROMETHEUS_SCRAPING_H
#define TOCSIN_PROMETHEUS_SCRAPING_H

#include "base/metric.h"
#include "discovery/stats.h"
#include "process/process.h"
#include "process/reload.h"
#include "scrape/scrape.h"
#include "storage/storage.h"

struct scraping;
/* Nothing is scraped before the first configuration. scraping_stop() in any case. */
MUST_CHECK bool scraping_start(const struct process *p, struct storage *storage,
                               struct discovery_stats *stats, struct scraping **out,
                               struct err *err);
MUST_CHECK bool scraping_check(const struct config *c, struct err *err); /* what it would refuse */
struct scrape_pools *scraping_pools(struct scraping *s);
void scraping_stop(struct scraping *s); /* before the storage goes; NULL is fine */

#endif
