/* What only the bucket still has, read back: queries and rules reach as far back as it does. A storage over the one here; the bucket is asked for what
 * is older than that or missing between its blocks, and for this server's own blocks only.
 *
 * Of blocks of several resolutions a fifth of a query's step is the coarsest that is read, by functions that can do with aggregates. A bucket that
 * fails costs a warning and its part of the answer.
 *
 * Thread: any for the storage. */
#ifndef TOCSIN_SERVER_PROMETHEUS_BUCKET_STORAGE_H
#define TOCSIN_SERVER_PROMETHEUS_BUCKET_STORAGE_H

#include "longterm/storeapi/serve.h"
#include "model/storage/storage.h"
#include "server/lifecycle/reload.h"
#include "tsdb/tsdb.h"

/* `reload` has the external labels, which say whose blocks are read. Writes go to the one here. It lives in the arena. */
struct storage *bucket_reading_storage(struct arena *a, struct tsdb *db,
                                       const struct store_source *bucket, struct reload *reload);

#endif
