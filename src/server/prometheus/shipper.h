/* Connects the server to the bucket of --objstore.config-file. The "ship" thread uploads TSDB
 * blocks and periodically lists the bucket, so that queries can read from it. A block is neither
 * deleted by retention nor compacted before it has been uploaded.
 *
 * All functions must be called on the main thread unless stated otherwise. */
#ifndef TOCSIN_SERVER_PROMETHEUS_SHIPPER_H
#define TOCSIN_SERVER_PROMETHEUS_SHIPPER_H

#include "longterm/storeapi/serve.h"
#include "server/runtime/options.h"
#include "server/runtime/process.h"
#include "server/runtime/reload.h"
#include "tsdb/tsdb.h"

struct shipper_service;

/* Creates the service. Call it before the TSDB is opened. Without a bucket, the service only honors
 * the upload list of an external shipper. With a bucket, configurations without external labels are
 * rejected. */
MUST_CHECK bool shipper_service_open(const struct process *process, struct shipper_service **out,
                                     struct err *err);

/* Starts the upload thread if there is a bucket. */
MUST_CHECK bool shipper_service_start(struct shipper_service *service, struct err *err);

/* Cancels uploads in progress and stops the thread. */
void shipper_service_stop(struct shipper_service *service);

/* Frees service, which may be NULL. Call it after the TSDB is closed. */
void shipper_service_free(struct shipper_service *service);

struct objstore;

/* Creates a client for the bucket that the flags name, without contacting it. *out is NULL if they
 * name none. If config is not NULL, it must have external labels. The caller frees *out with
 * objstore_free(), even after a failure. */
MUST_CHECK bool shipper_service_open_bucket(const struct options *flags,
                                            const struct config *config, struct fs *fs,
                                            struct objstore **out, struct err *err);

/* Sets *out to a source for the blocks in the bucket. Returns false if there is no bucket. */
bool shipper_service_source(struct shipper_service *service, struct store_source *out);

/* The tsdb_options.is_held callback: returns whether a block must not be compacted or deleted yet.
 * May be called on any thread. */
bool shipper_service_holds_block(void *shipping, const struct ulid *id, int level,
                                 enum tsdb_end how);

#endif
