/* The process's own figures, named as the Go client names them; read from /proc when metrics are collected.
 *
 * Thread: the registry's caller. */
#ifndef TOCSIN_IO_OS_PROCESS_METRICS_H
#define TOCSIN_IO_OS_PROCESS_METRICS_H

#include "base/metric.h"

#include <stdint.h>

/* Adds these, and those of base/metric_global.h. Once in a process. */
void process_metrics_register(struct metric_registry *r);

/* Both on any thread; 0 if /proc does not say. */
uint64_t process_own_memory_bytes(
    void); /* resident, less the pages of files, which the kernel can take back */
uint64_t machine_oom_kills(void); /* since it booted, those in containers included */

#endif
