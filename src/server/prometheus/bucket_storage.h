/* A storage that extends local storage with the blocks in the object storage bucket, for API
 * queries. The bucket is read only for time ranges before or between the local blocks, and only
 * this server's own blocks are used.
 *
 * Downsampled blocks are used for functions that work on aggregates, at a resolution no coarser
 * than a fifth of the query step. A coarser one is used where no other exists, with a warning if
 * that changes the result. If the bucket fails, the query gets a warning and lacks that data.
 *
 * Any thread may use the storage. */
#ifndef TOCSIN_SERVER_PROMETHEUS_BUCKET_STORAGE_H
#define TOCSIN_SERVER_PROMETHEUS_BUCKET_STORAGE_H

#include "longterm/storeapi/serve.h"
#include "model/storage/storage.h"
#include "server/runtime/reload.h"
#include "tsdb/tsdb.h"

/* Creates the storage in the arena. `reload` provides the external labels that identify this
 * server's blocks. Appends go to db. */
struct storage *bucket_storage_new(struct arena *a, struct tsdb *db,
                                   const struct store_source *bucket, struct reload *reload);

#endif
