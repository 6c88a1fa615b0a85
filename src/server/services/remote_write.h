/* Runs the remote write sender (remote/sender_io.h) on its own thread, "remote", and
 * notifies it of every TSDB commit. It is started and stopped on the main thread. */
#ifndef TOCSIN_SERVER_SERVICES_REMOTE_WRITE_H
#define TOCSIN_SERVER_SERVICES_REMOTE_WRITE_H

#include "scrape/scrape.h"
#include "server/runtime/reload.h"
#include "tsdb/tsdb.h"

struct remote_write_service;

struct remote_write_options {
    struct fs *fs;
    struct reload *reload;
    struct metric_registry *registry;
    struct tsdb *db;
    struct str tsdb_dir;       /* The sender keeps its state in a subdirectory. */
    int64_t flush_deadline_ms; /* How long shutdown waits for unsent samples. */
};

/* Starts the thread and registers for reloads. Must be called before the first write to the TSDB.
 * *out is set even on failure, and the caller must stop it. */
MUST_CHECK bool remote_write_start(const struct remote_write_options *options,
                                   struct remote_write_service **out, struct err *err);

/* Sets the scrape pools whose targets supply metric metadata. Pass NULL before freeing them. */
void remote_write_set_scrape_pools(struct remote_write_service *service,
                                   struct scrape_pools *pools);

/* Sends the remaining samples for up to flush_deadline_ms and frees the sender. All
 * writes to the TSDB must have ended. service may be NULL. */
void remote_write_stop(struct remote_write_service *service);

#endif
