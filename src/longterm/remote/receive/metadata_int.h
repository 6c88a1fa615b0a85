/* Metadata of version 1.0. Thread: any. */
#ifndef TOCSIN_LONGTERM_REMOTE_RECEIVE_METADATA_INT_H
#define TOCSIN_LONGTERM_REMOTE_RECEIVE_METADATA_INT_H

#include "base/clock.h"
#include "model/storage/storage.h"

/* What the request says of metrics becomes metadata of series that are there. */
void keep_families(struct arena *a, struct str message, struct storage *st, wall_ms now);

#endif
