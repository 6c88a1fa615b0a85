/* Buffers float samples during WAL replay and applies them to their series in batches. The WAL is
 * in time order, so applying samples one by one would pull every series into the CPU cache for each
 * scrape. This file groups samples by ranges of neighboring series instead, and can hand the
 * batches to worker threads.
 *
 * The samples of a series are applied in the order in which they were added. All functions must be
 * called by the one thread that runs the replay. */
#ifndef TOCSIN_TSDB_HEAD_REPLAY_WORKERS_IO_H
#define TOCSIN_TSDB_HEAD_REPLAY_WORKERS_IO_H

#include "tsdb/head/head_int.h"

struct replay_workers;

/* Starts up to `threads` workers. If there are none, or none can be started, the
 * calling thread applies the samples. */
struct replay_workers *replay_workers_start(struct head *head, unsigned threads);

/* Queues a sample for the series in `slot`; v is the bit pattern of the value. Blocks if the
 * worker's queue is full. */
void replay_workers_put(struct replay_workers *pool, uint32_t slot, int64_t t, uint64_t v);

/* Waits until all queued samples of the series have been applied. The caller has exclusive access
 * to the series until the next replay_workers_put(). */
void replay_workers_flush_series(struct replay_workers *pool, uint32_t slot);

/* Applies all remaining samples, and joins and frees the workers. Extends *times by the
 * timestamps of the accepted samples. */
void replay_workers_finish(struct replay_workers *pool, struct wal_bounds *times);

#endif
