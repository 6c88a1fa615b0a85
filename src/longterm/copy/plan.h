/* Decides which samples a replica copies from which peer, and who waits for that. The design is in
 * docs/developers/internals/sample-copy.md.
 *
 * The owner repeats these steps, and calls copy_plan_update() before and after the transfer:
 *
 *     copy_plan_set_members()
 *     copy_plan_peer_answered() or copy_plan_peer_failed(), for each peer whose probe is due
 *     copy_plan_next(), and for that window:
 *         copy_plan_accept_message() for each message
 *         copy_plan_copied() or copy_plan_window_failed()
 *
 * The functions do no I/O, and a plan belongs to one thread. Wall times are Unix milliseconds, and
 * both ends of a period are inclusive. */
#ifndef TOCSIN_LONGTERM_COPY_PLAN_H
#define TOCSIN_LONGTERM_COPY_PLAN_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "tsdb/block/tombstones.h"

/* The most periods that are read or written. Only the newest are kept. */
#define COPY_PERIODS_MAX 256

/* Scrapes and evaluations that began within this time may not have been committed. */
#define COPY_COMMIT_MS 3000

/* Adds the periods of a text with lines of the form "FROM TO". Other lines are ignored. */
void copy_periods_decode(struct str text, struct intervals *periods);

/* Appends such a text. */
void copy_periods_encode(struct buf *out, const struct intervals *periods);

/* What a server reports about itself. */
struct copy_state {
    uint64_t shard;   /* A hash of --cluster.shard and the external labels that replicas share. */
    uint64_t replica; /* A hash of all external labels. */
    uint64_t shard_number; /* Its --cluster.shard. */
    uint64_t process;      /* A random number, by which a server recognizes its own address. */
    bool is_ready;         /* Only a server without alerting sets this. */
    wall_ms now;
    wall_ms oldest;           /* Its oldest sample, or INT64_MAX if it has none. */
    struct intervals missing; /* The owner of the struct frees it. */
    bool is_waiting;          /* Its rules wait for a period that a peer has. */
    uint64_t rules; /* A hash of its rules, or 0 if it has none or may be skipping some. */

    /* Only with a window: its list of targets (scrape/restart_staleness.h), which is borrowed. */
    struct str targets;
};

enum copy_peer_kind {
    COPY_PEER_UNKNOWN, /* It has never responded. */
    COPY_PEER_REPLICA,
    COPY_PEER_UNRELATED,  /* It belongs to another shard, or this server has named itself. */
    COPY_PEER_UNSUITABLE, /* Its labels or its port do not fit, or it does not serve copies. */
};

struct copy_peer {
    struct buf address; /* The host and port of its gRPC server. */
    enum copy_peer_kind kind;
    struct copy_state state; /* From the last response of a replica. */
    bool is_reachable;       /* It is a member of the cluster, and responded to the last probe. */
    mono_ms listed_at;       /* When it was last a member. */
    mono_ms answered_at, probe_at;
    struct intervals copied; /* The windows that it has supplied, completely or not. */
    struct intervals failed; /* The windows that are not requested again until the next retry. */
    struct intervals ever_failed;
};

/* The circumstances of a start. */
struct copy_start {
    wall_ms at;
    mono_ms mono;
    wall_ms newest_sample;    /* INT64_MIN if the disk is empty. */
    bool has_peers;           /* Other servers are configured as peers. */
    int64_t interval_ms;      /* The longest interval of scrapes and evaluations. */
    int64_t first_scrapes_ms; /* The time until each target has been scraped. */
    int64_t recent_window_ms, old_window_ms;

    /* A server without alerting has no gossip to tell replicas from other servers, and its alerts
     * expire unless its own rules renew them. Their lifetime follows from the two durations. */
    bool is_without_alerting;
    int64_t resend_ms, evaluation_interval_ms;
};

/* Whether a starting replica has the samples up to the present. */
enum copy_recent {
    COPY_RECENT_UNKNOWN,
    COPY_RECENT_AWAITED, /* They are being copied, so no rule is evaluated. */
    COPY_RECENT_COPIED,  /* They include the peer's rule results and alert states. */
};

/* The decisions about waiting. A copy of the struct stays valid while the plan's thread is blocked,
 * because each wait has a deadline. Read it with the copy_status_*() functions. */
struct copy_status {
    enum copy_recent recent;
    mono_ms rules_deadline;
    bool is_waiting; /* See struct copy_state. */
    bool is_incomplete;
    mono_ms progress_at;
    bool has_ready_peer; /* A replica has reported is_ready, and has not been lost since. */

    /* A peer whose rules have this hash is supplying samples up to history_until. The hash is 0 if
     * there is no such peer. */
    uint64_t covered_rules;
    wall_ms history_until;

    mono_ms failing_since; /* MONO_NEVER unless a remaining period cannot be copied. */
    struct err failure;    /* The last one. */
};

struct copy_plan {
    struct copy_start start;
    uint64_t rules; /* The hash of the local rules, or 0 without any. The owner sets it. */
    struct intervals missing;
    struct intervals remaining; /* The part of `missing` that a peer has, or may have. */

    /* This part of `missing` is copied in one piece when it has passed. It is empty if mint is
     * greater than maxt. */
    struct interval deferred;
    wall_ms scraped_at;    /* After this time, only the results of rules can be missing. */
    wall_ms skipped_since; /* The evaluations skipped since then are not in `missing` yet, or 0. */

    struct copy_peer *peers;
    size_t peers_count, peers_capacity;
    struct copy_peer *source; /* The peer of the window in progress, or NULL. */
    bool is_retry;            /* That window has failed before. */
    mono_ms retry_at;
    int64_t retry_ms;

    struct copy_status status;
};

/* Initializes a plan with the periods that were saved, and adds the one around this start. */
void copy_plan_init(struct copy_plan *plan, const struct copy_start *start, struct str saved);

/* Frees the periods and the peers. */
void copy_plan_deinit(struct copy_plan *plan);

/* Sets the addresses of the members that may be replicas. One that has left is remembered for 15
 * minutes, so that the loss of its samples is reported. This invalidates pointers to peers. */
void copy_plan_set_members(struct copy_plan *plan, mono_ms now, struct str_list addresses);

/* Classifies a peer whose `state` has just been replaced by the response to a request from
 * requested_at. `own` is the current state of this server. A replica whose clock is wrong counts as
 * unreachable. */
void copy_plan_peer_answered(struct copy_plan *plan, mono_ms now, struct copy_peer *peer,
                             const struct copy_state *own, wall_ms requested_at);

/* Records that a probe has failed. */
void copy_plan_peer_failed(struct copy_plan *plan, mono_ms now, struct copy_peer *peer,
                           const struct err *err);

/* Forgets the missing periods before a time, for example the limit of retention. */
void copy_plan_forget_before(struct copy_plan *plan, wall_ms time);

/* Returns the peer from which to copy next and sets *window, or returns NULL. If only failed
 * windows are left, they are retried with a backoff. */
struct copy_peer *copy_plan_next(struct copy_plan *plan, mono_ms now, struct interval *window);

/* What the local server lacks for one more message. */
struct copy_shortage {
    bool retention, disk, memory;
};

/* Records the progress of the window. Fails with ERR_LIMIT if there is a shortage, and with
 * ERR_INVALID if the peer is no longer a reachable replica. */
MUST_CHECK bool copy_plan_accept_message(struct copy_plan *plan, mono_ms now,
                                         struct copy_shortage shortage, struct err *err);

/* End the window in progress. The state of its peer must be the one that came with it. */
void copy_plan_copied(struct copy_plan *plan, mono_ms now, struct interval window);
void copy_plan_window_failed(struct copy_plan *plan, mono_ms now, struct interval window,
                             const struct err *err);

/* Recomputes `remaining` and `status`. Skipped evaluations become missing periods here. */
void copy_plan_update(struct copy_plan *plan, mono_ms now);

/* Returns how long the owner may pause when there is no window, or INT64_MAX if the plan is
 * finished. */
int64_t copy_plan_pause_ms(const struct copy_plan *plan, mono_ms now);

/* Asserts the invariants of plan.c, which hold after copy_plan_update() for the same time. */
void copy_plan_check(const struct copy_plan *plan, mono_ms now);

/* Returns whether the rules wait for recent samples, or have them. */
enum copy_recent copy_status_recent(const struct copy_status *status, mono_ms now);

/* Returns the time up to which rules with this hash should not read, or INT64_MIN for no limit. */
wall_ms copy_status_awaited_history(const struct copy_status *status, mono_ms now, uint64_t rules);

/* Returns true while a rollout should not continue with the next replica. */
bool copy_status_delays_readiness(const struct copy_status *status, mono_ms now);

/* Returns true if a failure has lasted long enough to be reported. */
bool copy_status_is_failing(const struct copy_status *status, mono_ms now);

#endif
