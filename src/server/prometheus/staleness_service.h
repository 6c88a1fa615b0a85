/* Runs scrape/restart_staleness.h on a thread of its own, and keeps its list of targets in the TSDB
 * directory. Start and stop must be called on the main thread. The other functions may be called on
 * any, and may wait for a check in progress unless noted. */
#ifndef TOCSIN_SERVER_PROMETHEUS_STALENESS_SERVICE_H
#define TOCSIN_SERVER_PROMETHEUS_STALENESS_SERVICE_H

#include "scrape/restart_staleness.h"
#include "server/runtime/process.h"

struct staleness_service;

/* Starts the thread, before the first configuration is applied. The storage and the pools are
 * borrowed. Fails if the thread cannot be created, and *out must be stopped in any case. */
MUST_CHECK bool staleness_service_start(const struct process *process, struct storage *storage,
                                        struct scrape_pools *pools, struct staleness_service **out,
                                        struct err *err);

/* Appends the list of targets, for a peer. */
void staleness_service_encode_targets(struct staleness_service *service, struct buf *out);

/* Implements copy_receiver_options.report_scrapes. `arg` is the service. */
void staleness_service_add_scrapes(void *arg, struct labels up, const wall_ms *times, size_t count);

/* Writes the markers that are due after samples up to `newest` have been copied from a peer, whose
 * list of targets is given. */
void staleness_service_check_copy(struct staleness_service *service, wall_ms newest,
                                  struct str targets);

/* Returns how many copies were recent enough to be checked, without waiting. */
unsigned staleness_service_checked_copies(const struct staleness_service *service);

/* Returns the result of the last check, without waiting. */
enum scrape_progress staleness_service_progress(const struct staleness_service *service);

/* Returns when that result last became SCRAPE_SETTLED, or 0, without waiting. */
wall_ms staleness_service_settled_at(const struct staleness_service *service);

/* Saves the list of targets and frees the service, which may be NULL. */
void staleness_service_stop(struct staleness_service *service);

#endif
