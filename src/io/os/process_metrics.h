/* Process metrics with the names that the Prometheus Go client uses. The values are read from /proc
 * on the thread that collects the registry. */
#ifndef TOCSIN_IO_OS_PROCESS_METRICS_H
#define TOCSIN_IO_OS_PROCESS_METRICS_H

#include "base/clock.h"
#include "base/metric.h"

#include <sys/types.h>

#include <stdint.h>

/* Registers the process metrics and the global metrics of base/metric_global.h. Call it once per
 * process. */
void process_metrics_register(struct metric_registry *registry);

/* Measures the memory of one process. One thread at a time may use it. */
struct process_meter {
    int fds[2];          /* statm and smaps_rollup in /proc/PID, or -1. */
    double others_bytes; /* The part of its shared pages that counts for other processes. */
    mono_ms refresh_at;
};

/* Opens the meter of a process, or of this one if pid is 0. The caller must close it. */
struct process_meter process_meter_open(pid_t pid);
void process_meter_close(struct process_meter *meter);

/* Returns the resident anonymous memory in bytes. A page that several processes share since a fork
 * is divided among them. Returns 0 if the process has exited or /proc is unavailable. */
uint64_t process_meter_read(struct process_meter *meter);

#endif
