/* Buffers float samples during WAL replay and applies them to their series in batches. The WAL is
 * in time order, so applying samples one by one would pull every series into the CPU cache for each
 * scrape. The stage groups samples by ranges of neighboring series instead, and can hand the
 * batches to worker threads.
 *
 * The samples of a series are applied in the order in which they were added. All functions must be
 * called by the one thread that runs the replay. */
#ifndef TOCSIN_TSDB_HEAD_STAGE_IO_H
#define TOCSIN_TSDB_HEAD_STAGE_IO_H

#include "tsdb/head/head_int.h"

struct stage;

/* Creates a stage with up to `threads` workers. If there are none, or none can be started, the
 * calling thread applies the samples. */
struct stage *stage_new(struct head *h, unsigned threads);

/* Queues a sample for the series in `slot`; v is the bit pattern of the value. Blocks if the
 * worker's queue is full. */
void stage_put(struct stage *st, uint32_t slot, int64_t t, uint64_t v);

/* Waits until all queued samples of the series have been applied. The caller has exclusive access
 * to the series until the next stage_put(). */
void stage_flush_series(struct stage *st, uint32_t slot);

/* Applies all remaining samples, joins the workers and frees the stage. Extends *times by the
 * timestamps of the accepted samples. */
void stage_free(struct stage *st, struct wal_bounds *times);

#endif
