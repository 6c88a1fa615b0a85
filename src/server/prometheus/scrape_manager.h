/* The scrape manager runs service discovery and the target lists on the "targets" thread. It also
 * owns the scrape threads and the files of scrape_failure_log_file.
 *
 * Start, reload and stop happen on the main thread. */
#ifndef TOCSIN_SERVER_PROMETHEUS_SCRAPE_MANAGER_H
#define TOCSIN_SERVER_PROMETHEUS_SCRAPE_MANAGER_H

#include "base/metric.h"
#include "discovery/stats.h"
#include "model/storage/storage.h"
#include "scrape/scrape.h"
#include "server/runtime/process.h"
#include "server/runtime/reload.h"

struct scrape_manager;

/* Starts the threads. Scraping begins when the first configuration is applied. *out must be stopped
 * even after a failure. For failed_at, see struct scraper_options. */
MUST_CHECK bool scrape_manager_start(const struct process *process, struct storage *storage,
                                     _Atomic wall_ms *failed_at, struct discovery_stats *stats,
                                     struct scrape_manager **out, struct err *err);

/* Fails if no HTTP client can be built for one of the scrape configurations. */
MUST_CHECK bool scrape_manager_check(const struct config *config, struct err *err);

/* Returns the pools, which any thread may read until scrape_manager_stop(). */
struct scrape_pools *scrape_manager_pools(struct scrape_manager *manager);

/* Stops scraping and frees manager, which may be NULL. Call it before the storage is closed. */
void scrape_manager_stop(struct scrape_manager *manager);

#endif
