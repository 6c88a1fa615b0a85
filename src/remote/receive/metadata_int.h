/* Stores the metadata of remote write 1.0 requests. May be used on any thread. */
#ifndef TOCSIN_REMOTE_RECEIVE_METADATA_INT_H
#define TOCSIN_REMOTE_RECEIVE_METADATA_INT_H

#include "base/clock.h"
#include "model/storage/storage.h"

/* Attaches each metadata entry of a request to an existing series of its family. Errors are
 * ignored. */
void receiver_store_metadata(struct arena *arena, struct str message, struct storage *storage,
                             wall_ms now);

#endif
