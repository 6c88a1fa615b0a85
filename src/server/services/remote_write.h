/* Runs the remote write sender (longterm/remote/sender_io.h) on its own thread, "remote", and
 * notifies it of every TSDB commit. It is started and stopped on the main thread. */
#ifndef TOCSIN_SERVER_SERVICES_REMOTE_WRITE_H
#define TOCSIN_SERVER_SERVICES_REMOTE_WRITE_H

#include "scrape/scrape.h"
#include "server/runtime/process.h"
#include "tsdb/tsdb.h"

struct remote_write_service;

/* Starts the thread and registers for reloads. Must be called before the first write to the TSDB.
 * *out is set even on failure, and the caller must stop it. */
MUST_CHECK bool remote_write_start(const struct process *p, struct tsdb *db,
                                   struct remote_write_service **out, struct err *err);

/* Sets the scrape pools whose targets supply metric metadata. Pass NULL before freeing them. */
void remote_write_set_scrape_pools(struct remote_write_service *r, struct scrape_pools *pools);

/* Sends the remaining samples for up to --storage.remote.flush-deadline and frees the sender. All
 * writes to the TSDB must have ended. r may be NULL. */
void remote_write_stop(struct remote_write_service *r);

#endif
