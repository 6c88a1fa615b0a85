/* Ends that a replica missed while it was away: unmarked, its rules would fire again what its peers have told as resolved.
 * Pure but for the store. Upstream has nothing like it. */
#ifndef TOCSIN_SCRAPE_RESTART_STALENESS_INT_H
#define TOCSIN_SCRAPE_RESTART_STALENESS_INT_H

#include "scrape/append_int.h"

/* The target's first scrape is committed, at t: marks what its last one before `started` had and this one has not. Errors are ignored. */
void missed_ends_mark(struct storage *st, const struct intake_rules *rules, wall_ms started,
                      wall_ms t);

#endif
