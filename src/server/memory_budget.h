/* Finds the memory limit of the server and divides it between alerting and metrics.
 *
 * The limit covers the summed anonymous memory of all of the server's processes. Each component
 * receives its share as a number of bytes when it starts, and enforces that share itself. The
 * shares leave a margin below the limit, because the kernel also charges a container for socket
 * buffers, page tables and dirty file pages.
 *
 * The functions have no shared state and may be called on any thread. */
#ifndef TOCSIN_SERVER_MEMORY_BUDGET_H
#define TOCSIN_SERVER_MEMORY_BUDGET_H

#include "base/fs.h"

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

/* The components that the server runs. */
enum memory_mode { MEMORY_ALERTING_ONLY, MEMORY_METRICS_ONLY, MEMORY_COMBINED };

/* The shares of a limit. The share of a component that does not run is 0. */
struct memory_budget {
    uint64_t limit_bytes;

    /* In combined mode, the supervisor stops the metrics process when all processes together use
     * this much. It is the sum of alerting_bytes and metrics_bytes in every mode. */
    uint64_t stop_bytes;

    /* Everything in the Alertmanager component, including alert_store_bytes. */
    uint64_t alerting_bytes;

    /* The stored alerts. The rest of alerting_bytes is for groups, silences, the notification log,
     * requests, gossip and snapshots. */
    uint64_t alert_store_bytes;

    /* Everything in the Prometheus component, which divides it further. */
    uint64_t metrics_bytes;
};

/* Divides a limit. The components get 90% of it. In combined mode, alerting gets a quarter of the
 * limit but at most 2 GiB, and metrics get the rest. The alert store gets half of alerting. */
struct memory_budget memory_budget_divide(uint64_t limit_bytes, enum memory_mode mode);

#endif
