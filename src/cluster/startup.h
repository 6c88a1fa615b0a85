/* The startup sequence decides when a replica knows enough about the cluster to notify. A replica
 * that has just started, has resumed after a suspension, or has rejoined after isolation may have
 * missed silences and notifications. All three cases pass through the same phases:
 *
 *                  gossip settled, has peers               pull merged, or timeout
 *      STARTING -------------------------------> SYNCING -------------------------> ACTIVE
 *          |                                        ^                                | ^
 *          |                                        +--- suspension, or rejoin ------+ |
 *          +---------------------- gossip settled, no peers ---------------------------+
 *
 * The sequence delays notifications but never cancels them, and the delay is bounded. STARTING ends
 * by --cluster.settle-timeout. SYNCING ends after STARTUP_SYNC_MS. ACTIVE is interrupted at most
 * once per STARTUP_SYNC_GAP_MS, so a replica that is suspended again and again still notifies.
 *
 * This is also the only place in the alerting code that detects a suspension. The module does no
 * I/O and must be used on the alert thread. */
#ifndef TOCSIN_CLUSTER_STARTUP_H
#define TOCSIN_CLUSTER_STARTUP_H

#include "base/clock.h"
#include "cluster/replica.h"

#define STARTUP_SYNC_MS     3000
#define STARTUP_SYNC_GAP_MS 10000

/* The time that anti-entropy for alerts gets after the push/pull has ended. It starts at the same
 * time, but needs a few round trips. */
#define STARTUP_ALERTS_MS 500

/* The replica takes a step at least this often. A server without a cluster has no peers to catch up
 * with after a short suspension, and should rarely wake up while it is idle. */
#define STARTUP_TICK_MS            500
#define STARTUP_STANDALONE_TICK_MS 2000

/* A step that is later than this after its tick, or a larger forward jump of the wall clock,
 * indicates a suspension. The monotonic clock stands still while a whole machine is suspended. */
#define STARTUP_LATE_MS 750
#define STARTUP_JUMP_MS 1000

struct startup {
    enum replica_phase phase;
    bool has_peers;
    uint64_t pull_id;     /* Identifies the latest pull. The first ID is 1. */
    mono_ms timeout_at;   /* The latest end of SYNCING. */
    mono_ms complete_at;  /* The time at which the pull counts as complete, or MONO_NEVER. */
    mono_ms next_sync_at; /* ACTIVE is not interrupted before this time. */
    int64_t tick_ms;      /* STARTUP_TICK_MS, unless the owner changes it after startup_init(). */
    mono_ms stepped_at;
    wall_ms stepped_wall;
};

enum startup_event_kind {
    STARTUP_ON_VIEW,      /* The membership changed. See `settled` and `has_peers`. */
    STARTUP_ON_SUSPENDED, /* startup_observe_clocks() has reported a suspension. */
    STARTUP_ON_PULLED,    /* The push/pulls of `pull_id` have delivered their state. */
    STARTUP_ON_TIMER,     /* Time has passed. `merging` is set while received state is queued. */
};
struct startup_event {
    enum startup_event_kind kind;
    bool settled, has_peers, merging;
    wall_ms suspended_at; /* The time of the last step before a suspension. */
    uint64_t pull_id;
};

enum startup_action {
    STARTUP_CONTINUE,
    STARTUP_PULL,     /* Hold all notifications, and pull the peers' state as startup.pull_id. */
    STARTUP_ACTIVATE, /* Release the notifications. */
};

/* Initializes the sequence in the STARTING phase. */
void startup_init(struct startup *startup, mono_ms now, wall_ms wall);

/* What the clocks have done since the previous step. */
struct startup_clocks {
    bool suspended;
    int64_t set_back_ms; /* The size of the step if the wall clock has moved backwards, or 0. */
};

/* Records the clocks of a step. It must be called before the step does anything else. */
struct startup_clocks startup_observe_clocks(struct startup *startup, mono_ms now, wall_ms wall);

/* Applies an event and returns what the replica must do. */
enum startup_action startup_transition(struct startup *startup, mono_ms now,
                                       struct startup_event event);

/* Returns the latest time for the next step, which must send STARTUP_ON_TIMER. */
mono_ms startup_deadline(const struct startup *startup);

#endif
