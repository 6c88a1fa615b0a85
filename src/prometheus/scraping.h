/* Scraping as a part of the process: service discovery and the lists of targets on a thread of their own ("targets"), the
 * scraping threads behind them, and the files of scrape_failure_log_file.
 *
 * Thread: start, reload and stop on main. */
#ifndef TOCSIN_PROMETHEUS_SCRAPING_H
#define TOCSIN_PROMETHEUS_SCRAPING_H

#include "base/fs.h"
#include "base/metric.h"
#include "io/mailbox.h"
#include "process/options.h"
#include "process/reload.h"
#include "scrape/scrape.h"
#include "storage/storage.h"

struct scraping;
struct scraping_options {
    const struct options *options;
    struct storage *storage;
    struct fs *fs;
    uint64_t seed;
    struct str hostname;
    bool type_and_unit; /* the feature type-and-unit-labels */
    struct metric_registry *registry;
    struct discovery_stats *discovery_stats;
    struct loop_metrics *loop_metrics;
    struct mailbox_metrics *mailbox_metrics;
    struct reload *reload; /* it adds itself as a participant: nothing is scraped before the first configuration */
};
MUST_CHECK bool scraping_start(const struct scraping_options *options, struct scraping **out, struct err *err);
MUST_CHECK bool scraping_check(const struct config *c, struct err *err); /* what it would refuse */
struct scrape_pools *scraping_pools(struct scraping *s);
void scraping_stop(struct scraping *s); /* before the storage goes; NULL is fine */

#endif
