/* Many things at once that wait for something outside, or take long: reads of a bucket, blocks to be compacted. Thread: any, which waits for all. */
#ifndef TOCSIN_IO_OS_PARALLEL_H
#define TOCSIN_IO_OS_PARALLEL_H

#include <stddef.h>

#define PARALLEL_THREADS_MAX 64

/* Runs one(job, i) for each i < n, on this thread and up to `threads` others, and returns when all have returned. */
void parallel_run(const char *name, size_t threads, size_t n, void (*one)(void *job, size_t i),
                  void *job);

#endif
