/* Decides which work the server gives up after repeated
 * crashes (safe mode). Alerts, silences and notifications are never affected.
 *
 * The functions do no I/O and have no shared state. crash_loop.h supplies the measurements and
 * applies the decisions. */
#ifndef TOCSIN_SERVER_LIFECYCLE_LOAD_SHEDDING_H
#define TOCSIN_SERVER_LIFECYCLE_LOAD_SHEDDING_H

#include "base/clock.h"

#include <stdbool.h>
#include <stdint.h>

/* ---- crashes ---- */

/* The number of consecutive crashes that triggers safe mode. */
#define SAFE_MODE_CRASHES    3
#define SAFE_MODE_RULES_MS   60000
#define SAFE_MODE_QUERIES_MS 300000
#define SAFE_MODE_RESET_MS   600000 /* The crash count is reset after this much uptime. */

/* These values are stored on disk. Any other value means a clean shutdown. */
enum server_run_stage {
    RUN_STAGE_STARTING = 's',
    RUN_STAGE_RUNNING = 'r',
    RUN_STAGE_CRASHED = 'c'
};

/* The state that a run persists for the next startup. */
struct server_run_state {
    enum server_run_stage stage;
    uint32_t crashes;   /* The number of consecutive crashes before this run. */
    uint64_t oom_kills; /* The host's count of OOM kills when the run began. */
};
struct startup_policy {
    uint32_t crashes;
    const char *cause;            /* The cause of the last crash, or NULL if there was none. */
    int64_t rules_ms, queries_ms; /* How long rules and queries are paused after WAL replay. */
};

/* Decides how to start after the run `last`, given the host's current count of OOM kills.
 *
 * A run counts as crashed if it hit a fatal error, if it was killed and the kernel has performed an
 * OOM kill since it began, or if it ended during startup. Any other kill is assumed to be
 * deliberate and resets the count. Rules are paused only at every second startup, so that they run
 * even on a server that never stays up for a minute. */
struct startup_policy startup_policy_choose(const struct server_run_state *last,
                                            uint64_t oom_kills);

#endif
