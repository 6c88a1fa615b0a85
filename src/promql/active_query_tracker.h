/* Records the running queries in a file, so that the next start can log which queries were running
 * when the process crashed. The file is compatible with Prometheus's `queries.active`.
 *
 * The file has a fixed-size slot for each query. A slot holds a JSON object padded with NUL bytes.
 * It is written when the query begins and cleared when it ends. The file is never synced, so it
 * survives a process crash but not necessarily a machine crash.
 *
 * Queries may begin and end on any thread. Slots are acquired without a lock. */
#ifndef TOCSIN_PROMQL_ACTIVE_QUERY_TRACKER_H
#define TOCSIN_PROMQL_ACTIVE_QUERY_TRACKER_H

#include "base/clock.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/str.h"

#include <stddef.h>

struct active_query_tracker;

/* Creates <dir>/queries.active with the given number of slots. First calls `seen`, unless it is
 * NULL, with the JSON of each query that the previous process did not finish. Fails if the file
 * cannot be written. The caller must close *out. */
MUST_CHECK bool active_query_tracker_open(struct fs *fs, struct str dir, size_t slots,
                                          void (*seen)(void *arg, struct str json), void *arg,
                                          struct active_query_tracker **out, struct err *err);

/* Closes the file and frees the tracker, which may be NULL. */
void active_query_tracker_close(struct active_query_tracker *tracker);

/* Records a query, truncated if necessary, and returns its slot. Returns SIZE_MAX and records
 * nothing if all slots are in use. Write errors are ignored. */
size_t active_query_tracker_begin(struct active_query_tracker *tracker, struct str query,
                                  wall_ms now);

/* Clears and releases a slot. Does nothing for SIZE_MAX. */
void active_query_tracker_end(struct active_query_tracker *tracker, size_t slot);

#endif
