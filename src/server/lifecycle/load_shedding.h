/* Decides which work the server gives up when memory is low (load shedding) or after repeated
 * crashes (safe mode). Alerts, silences and notifications are never affected.
 *
 * The functions do no I/O and have no shared state. crash_loop.h supplies the measurements and
 * applies the decisions. */
#ifndef TOCSIN_SERVER_LIFECYCLE_LOAD_SHEDDING_H
#define TOCSIN_SERVER_LIFECYCLE_LOAD_SHEDDING_H

#include "base/clock.h"

#include <stdbool.h>
#include <stdint.h>

/* ---- memory ---- */

/* Each level also sheds the work of the lower levels. */
enum shed_level { SHED_NOTHING, SHED_QUERIES, SHED_SERIES };
#define SHED_CALM_MS 5000

struct shedding {
    uint64_t limit_bytes;
    enum shed_level level;
    mono_ms needed_at; /* The last time at which memory use justified the current level. */
};

/* Updates the level from one measurement and returns whether it changed.
 *
 * Queries are shed at 80% of the limit and new series at 90%. The level rises by one step per call,
 * so the milder measure is tried first. It falls by one step after usage has stayed 5 percentage
 * points below the threshold for SHED_CALM_MS.
 *
 * vacant_bytes is the part of used_bytes that is reserved for future series. Up to a fifth of the
 * limit, it counts as free. Otherwise shedding would never end after a burst of series. */
bool shedding_step(struct shedding *s, mono_ms now, uint64_t used_bytes, uint64_t vacant_bytes);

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
