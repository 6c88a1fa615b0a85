/* Scraping as a part of the process: service discovery and the lists of targets on a thread of their own ("targets"), the
 * scraping threads behind them, and the files of scrape_failure_log_file.
 *
 * Thread: start, reload and stop on main. */
#ifndef TOCSIN_SERVER_PROMETHEUS_SCRAPE_MANAGER_H
#define TOCSIN_SERVER_PROMETHEUS_SCRAPE_MANAGER_H

#include "base/metric.h"
#include "discovery/stats.h"
#include "model/storage/storage.h"
#include "scrape/scrape.h"
#include "server/lifecycle/process.h"
#include "server/lifecycle/reload.h"

struct scraping;
/* Nothing is scraped before the first configuration. scraping_stop() in any case. */
MUST_CHECK bool scraping_start(const struct process *p, struct storage *storage,
                               struct discovery_stats *stats, struct scraping **out,
                               struct err *err);
MUST_CHECK bool scraping_check(const struct config *c, struct err *err); /* what it would refuse */
struct scrape_pools *scraping_pools(struct scraping *s);
void scraping_stop(struct scraping *s); /* before the storage goes; NULL is fine */

#endif
