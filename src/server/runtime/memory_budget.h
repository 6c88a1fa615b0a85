/* Finds the memory limit of the server, and connects the memory policy (resource/memory_policy.h)
 * with the operating system. The limit covers the summed anonymous memory of all of the server's
 * processes.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_SERVER_RUNTIME_MEMORY_BUDGET_H
#define TOCSIN_SERVER_RUNTIME_MEMORY_BUDGET_H

#include "base/fs.h"
#include "base/metric.h"
#include "io/os/process_metrics.h"
#include "resource/memory_policy.h"

#include <stdint.h>

struct memory_limit {
    uint64_t bytes;
    const char *source; /* For the log: "--memory.limit", "cgroup" or "physical memory". */
};

/* Returns the memory limit. It is flag_bytes, the value of --memory.limit, if that is positive.
 * Otherwise it is the lowest limit of the process's cgroup and its ancestors, in cgroup v1 or v2,
 * if that is below physical_bytes. Otherwise it is physical_bytes.
 *
 * Files are read through fs, at the usual mount points below /sys/fs/cgroup. A file that is
 * missing or malformed sets no limit. */
struct memory_limit memory_limit_find(struct fs *fs, int64_t flag_bytes, uint64_t physical_bytes);

/* Returns the size of the machine's physical memory. */
uint64_t memory_physical_bytes(void);

/* The memory policy of this process, with what it needs for measuring. */
struct memory_budget {
    struct memory_policy *policy;
    struct process_meter own, broker;
    struct gauge limit_bytes, used_bytes;
};

/* Creates budget->policy. It must be called in the process that uses it, and budget must not
 * move. */
void memory_budget_open(struct memory_budget *budget, uint64_t limit_bytes);
void memory_budget_close(struct memory_budget *budget);

/* Exports the limit and the use of the whole server. */
void memory_budget_register(struct memory_budget *budget, struct metric_registry *registry);

#endif
