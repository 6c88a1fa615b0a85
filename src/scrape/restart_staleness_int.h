/* Writes staleness markers for series that disappeared while this replica was down. Without them,
 * its rules would fire alerts again that its peers have already resolved. Prometheus has no
 * equivalent. */
#ifndef TOCSIN_SCRAPE_RESTART_STALENESS_INT_H
#define TOCSIN_SCRAPE_RESTART_STALENESS_INT_H

#include "scrape/append_int.h"

/* Marks as stale the series that were in the target's last scrape before started but are missing
 * now. Call it on the scraping thread after committing the target's first scrape, whose timestamp
 * is t. Errors are ignored. */
void restart_staleness_mark(struct storage *storage, const struct scrape_append_rules *rules,
                            wall_ms started, wall_ms t);

#endif
