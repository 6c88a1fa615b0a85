/* Decisions about child processes: when to restart one, when it counts as hung or too large, how
 * often to measure memory, and how long startup waits. The functions are pure. */
#ifndef TOCSIN_SERVER_CHILD_POLICY_H
#define TOCSIN_SERVER_CHILD_POLICY_H

#include "resource/memory_policy.h"

#include <stdbool.h>
#include <stdint.h>

/* The metrics process sends a heartbeat, and the supervisor checks for one, at this interval. */
#define HEARTBEAT_INTERVAL_MS 1000

/* Returns the number of consecutive failures after a process has failed that had been ready for
 * ready_ms. Five minutes of normal operation make it the first failure again. */
uint32_t policy_count_failure(uint32_t failures, int64_t ready_ms);

/* Returns the delay before the next start. It doubles with each consecutive failure, from 250 ms to
 * 30 s. */
int64_t policy_restart_delay_ms(uint32_t failures);

/* What the supervisor has observed, counted in its own heartbeat intervals. Time during which the
 * supervisor did not run is therefore not held against the metrics process. */
struct liveness {
    uint32_t silent;  /* Consecutive intervals without any message. */
    uint32_t stalled; /* Consecutive heartbeats that reported a thread without progress. */
};

/* Returns true after 10 silent intervals or 40 stalled ones. A stalled thread gets longer because
 * it may only be waiting for a slow disk, and a restart would add a WAL replay. */
bool policy_is_hung(const struct liveness *liveness);

/* What the kernel reports about a process. A field that is unknown is 0. */
struct child_activity {
    int64_t cpu_ns;
    char state; /* Of the main thread, as in proc_pid_stat(5). */
};

/* The observations since the last message of a sender. Initialize it to zero. */
struct sender_watch {
    bool is_silent; /* The owner clears this at every message. */
    int64_t first_cpu_ns, last_cpu_ns;
    uint32_t asleep_ticks;
};

/* Records the activity of a sender that is asked for a response every HEARTBEAT_INTERVAL_MS.
 * Returns true if it is hung: without a message, it has used ticks_max intervals of CPU time, or
 * was asleep or stopped in that many consecutive calls. Waiting for a CPU counts as neither. */
bool policy_watch_sender(struct sender_watch *watch, struct child_activity activity,
                         uint32_t ticks_max);

/* Returns the time until memory must be measured again, between 10 ms and 1 s, so that usage which
 * grows by 1 GiB/s is noticed before it passes stop_bytes. */
int64_t policy_memory_check_ms(uint64_t used_bytes, uint64_t stop_bytes);

/* Estimates the memory of an idle sender from the size of the configuration and template files. */
uint64_t policy_sender_bytes(uint64_t config_bytes);

/* The memory of a sender process, and the work that explains it. */
struct sender_footprint {
    uint64_t grown_bytes;   /* The growth since the process started. */
    uint64_t process_bytes; /* The result of policy_sender_bytes(). */
    uint64_t attempt_bytes; /* The estimates for the attempts whose memory it may still have. */
};

/* Returns true if a sender must be killed, because it has grown by a tenth of the limit and memory
 * is short. The memory that its work explains counts only if the server is about to reach its
 * limit. */
bool policy_sender_is_too_large(struct sender_footprint sender, struct memory_usage usage);

/* A starting server waits this long for a configured peer, and an answer counts for as long. */
#define PEER_ANSWER_MS 30000

struct startup_state {
    int64_t waited_ms;
    bool has_peers; /* Other servers are configured as peers. */

    bool metrics_ready;  /* The Prometheus component runs. */
    bool metrics_failed; /* Its process has failed at least once. */
    bool is_copying;     /* It may still get samples from a peer, and has not stalled. */

    /* The rule files that it skips. A missing file is a path without wildcards. */
    size_t invalid_files, missing_files;

    /* What the peers have answered within PEER_ANSWER_MS. */
    bool peer_ready;             /* Another replica is ready. */
    bool shard_ready;            /* One of the same shard is. */
    bool shard_has_fewer_faults; /* Such a replica has reported a lower policy_startup_faults(). */
};

/* The faults of a replica without a metrics process. Any number of files counts for less. */
#define STARTUP_FAULTS_MAX 256

/* Returns the number of rule files that a replica skips, or STARTUP_FAULTS_MAX. */
size_t policy_startup_faults(const struct startup_state *state);

enum startup_wait {
    STARTUP_METRICS_STARTING,
    STARTUP_METRICS_FAILED,
    STARTUP_RULE_FILE_SKIPPED,
    STARTUP_COPYING,
    STARTUP_COMPLETE,
};

/* Returns why a starting server must not yet report that it is ready, or STARTUP_COMPLETE. The
 * rules are in "Readiness" of docs/developers/internals/isolation.md. */
enum startup_wait policy_startup_wait(const struct startup_state *state);

/* Returns true for the reasons that other configuration files may remove. */
static inline bool policy_startup_lacks_rules(enum startup_wait wait)
{
    return wait == STARTUP_METRICS_FAILED || wait == STARTUP_RULE_FILE_SKIPPED;
}

/* Returns the static text of a reason, for /-/ready and the log. */
const char *policy_startup_wait_text(enum startup_wait wait);

#endif
