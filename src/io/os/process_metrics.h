/* Process metrics with the names that the Prometheus Go client uses. The values are read from /proc
 * on the thread that collects the registry. */
#ifndef TOCSIN_IO_OS_PROCESS_METRICS_H
#define TOCSIN_IO_OS_PROCESS_METRICS_H

#include "base/metric.h"

#include <stdint.h>

/* Registers the process metrics and the global metrics of base/metric_global.h. Call it once per
 * process. */
void process_metrics_register(struct metric_registry *registry);

/* Returns the resident memory of the process whose /proc/PID/statm is open as statm_fd, excluding
 * file-backed pages, which the kernel can reclaim. Returns 0 if the process has exited or the
 * descriptor is -1. May be called on any thread. */
uint64_t process_memory_bytes(int statm_fd);

#endif
