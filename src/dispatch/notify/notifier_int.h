/* Internal structures of the notification pipeline, shared by its source files. A flush processes
 * one aggregation group and creates one delivery per integration of the receiver. A delivery makes
 * one or more attempts. Everything here belongs to the alert thread. */
#ifndef TOCSIN_DISPATCH_NOTIFY_NOTIFIER_INT_H
#define TOCSIN_DISPATCH_NOTIFY_NOTIFIER_INT_H

#include "base/heap.h"
#include "base/map.h"
#include "dispatch/notify/attempt_state.h"
#include "dispatch/notify/lease_state.h"
#include "dispatch/notify/pipeline.h"
#include "dispatch/notify/receiver_health.h"

enum stage_result {
    STAGE_PASS, /* Continue with the next stage. */
    STAGE_END,  /* Nothing is left to send; this counts as success. */
    STAGE_WAIT, /* Wait for a timer, result or event that is arranged. */
    STAGE_MORE, /* The budget is exhausted; continue in the next step. */
};

/* Link in a queue of flushes or deliveries that are ready to run. */
struct work {
    struct work *next;
    bool queued;
};
struct work_queue {
    struct work *first, *last;
    size_t count;
};

/* Hashes of the alerts to notify. The log_ lists are in flush order, for the log entry, and
 * log_firing includes unconfirmed alerts. The other lists are sorted, for deduplication. */
struct hash_lists {
    uint64_t *log_firing, *log_resolved, *firing, *resolved, *unconfirmed;
    size_t log_firing_count, resolved_count, firing_count, unconfirmed_count;
    struct wire_time taken; /* When the alert states were read. */
};

/* The peer wait counts at most this many positions. An untrusted peer could otherwise announce
 * hundreds of members and delay every notification. */
#define PEER_WAIT_POSITIONS_MAX 8

/* The backoff of a delivery and its standing with the circuit breaker. */
struct delivery_retry {
    uint32_t tries;    /* Attempts that failed or that the circuit breaker skipped. */
    mono_ms next_at;   /* End of the current backoff; valid if tries is not 0. */
    double backoff_ms; /* Length of the next backoff, before jitter. */
    bool admitted;     /* The circuit breaker allows the next attempt. */
    bool woken;        /* The circuit breaker ended the backoff early. */

    /* The receiver in whose wait list the delivery is, or NULL, and the links of that list. */
    struct receiver_health *waits_for;
    struct delivery *prev, *next;
};

/* The delivery of one flush to one integration. */
struct delivery {
    struct work work;
    struct timer_entry timer;
    struct notify_flush *flush;
    const struct notify_integration *integration;
    struct str key;    /* Key of the log entry. */
    uint64_t key_hash; /* lease_key(key). */

    /* Hash of the key without the group; identifies the integration across reloads. */
    uint64_t health_key;
    struct delivery *same, **same_prev; /* List of deliveries with the same key_hash. */
    size_t stage;                       /* Index in notify_stages. */
    bool over, ok;

    /* These fields are set when the delivery first enters the wait stage. */
    bool begun;
    mono_ms begun_at;
    size_t position; /* Position of this replica in the cluster at that time. */

    struct delivery_lease lease;
    struct delivery_attempt attempt;
    struct delivery_retry retry;

    /* Deduplication has not run yet, or a peer's entry has arrived since it ran. */
    bool undecided;
    bool needs_refresh;      /* The alert states are stale and must be read again. */
    size_t left;             /* flush->left when the hashes were computed. */
    mono_ms muted_at;        /* When silences were last checked. */
    bool counted;            /* Counted in alertmanager_notifications_total. */
    enum send_reason reason; /* Category of last_error. */
    struct buf last_error;   /* Last error before the deadline; empty if none. */
    enum notify_reason why;
    const struct hash_lists *hashes;

    /* Timestamp of the log entry that last caused the alert states to be read again. */
    struct wire_time refreshed_for;

    /* The enum alert_state of each alert of the flush, or NULL if the states were not read again.
     */
    const uint8_t *states;
    struct notification *n;
    struct wire_time n_entry;       /* Timestamp of the entry that n was built for. */
    size_t built;                   /* Number of the flush's alerts processed for n. */
    const struct nflog_value *data; /* Receiver data for the log entry, in the flush's arena. */
    size_t data_count;
};

struct notify_flush {
    struct work work;
    struct timer_entry timer; /* Fires at the deadline. */
    struct notifier *nt;
    struct notify_flush *next, *prev; /* List of all flushes. */
    struct notify_flush *next_done;
    void *owner;
    notify_select_fn *select; /* As in the flush's specification. */
    notify_progress_fn *progress;
    void *arg;

    /* If `select` is set, the alerts that any log entry of the receiver listed as firing at the start
     * of the flush, in ascending order. */
    const uint64_t *notified;
    size_t notified_count;
    bool begun, abandoned, over, ok;
    struct notify_receivers *receivers;
    const struct notify_receiver *receiver;
    struct arena arena;
    struct str group_key;
    struct labels group_labels, route_labels;
    const struct matchers *matchers;
    const struct notify_window *active, *mute;
    size_t active_count, mute_count;
    int64_t repeat_interval_ms, timeout_ms; /* As in the flush's specification. */
    struct wire_time tick;
    mono_ms deadline;
    struct inhibitor *inhibitor;
    struct notify_alert *alerts;
    size_t alerts_count, left; /* left counts the alerts that are not muted. */
    size_t stage, cursor;
    struct str *muted_by;
    size_t muted_by_count, muted_by_capacity;
    bool time_ran;
    struct hash_lists hashes; /* Hashes of the alerts that are not muted. */
    struct wire_time taken;   /* When the alert states were read. */
    struct delivery *deliveries;
    size_t deliveries_count, deliveries_open;
    struct buf errors; /* Errors of the deliveries, one per line. */
};

struct notifier {
    struct notify_options options;
    struct alert_store *alerts;
    struct silencer *silencer;
    struct nflog *log;
    struct rng *rng;
    struct lease_table *leases;
    struct lease_members members;  /* The names are owned copies. */
    size_t coordinator;            /* Index of the first member that uses leases. */
    size_t position;               /* Position in the cluster, not counting failed members. */
    bool coordinator_unresponsive; /* The coordinator did not reply to the last request. */
    bool alone;                    /* No other member uses leases. */
    bool settled, held;

    /* Until then, a new or resumed coordinator probes its peers and grants no lease. */
    mono_ms probe_until;
    struct work_queue flushes, deliveries;

    /* stall_timers holds the deliveries that have an attempt in flight. */
    struct timer_heap delivery_timers, flush_timers, stall_timers;
    struct notify_flush *all, *done, **done_last;
    struct map64 by_attempt;   /* Attempt ID to struct delivery. */
    struct map64 by_lease_key; /* Lease key to the first delivery with that key. */
    struct map64 health;       /* health_key to struct receiver_health. */
    uint64_t last_attempt;
    uint32_t last_serial;
    struct arena scratch; /* Reset before each step of a flush or delivery. */
    struct buf text;
    struct notify_stats stats;
};

/* Arguments common to all stages. A stage subtracts its work from *budget. The unit is the cost of one alert without expensive matchers. */
struct stage_call {
    struct notifier *nt;
    mono_ms now;
    struct wire_time wall;
    size_t *budget;
    struct notify_out *out;
};
struct stage {
    enum stage_result (*flush)(struct stage_call *c, struct notify_flush *f); /* Runs per flush. */
    enum stage_result (*run)(struct stage_call *c, struct delivery *r); /* Runs per delivery. */
};
enum {
    AT_SETTLE,
    AT_SELECT,
    AT_INHIBIT,
    AT_TIME,
    AT_SILENCE,
    AT_HASH,
    AT_WAIT /* first stage of a delivery */,
    AT_DEDUP,
    AT_SEND,
    AT_RECORD,
    STAGES
};
extern const struct stage notify_stages[STAGES];

/* Returns a deep copy of n receiver data values, allocated in a. */
const struct nflog_value *notify_data_copy(struct arena *a, const struct nflog_value *data,
                                           size_t n);

/* Returns true if the log entry already covers everything that the attempt in flight sends. */
bool notify_is_superseded(struct stage_call *c, struct delivery *r);

/* Appends a notice about f to out. r may be NULL. The strings are copied. */
void notify_notice(struct notify_out *out, enum notify_notice_kind kind,
                   const struct notify_flush *f, const struct delivery *r, struct str err);

/* Sorts v in ascending order in linear time, keeping duplicates. Allocates up to n words in
 * scratch. */
void notify_sort_hashes(struct arena *scratch, uint64_t *v, size_t n);

/* Returns the timestamp of the log entry for key, or WIRE_TIME_ZERO if there is none. */
static inline struct wire_time notify_entry_time(const struct notifier *nt, struct str key)
{
    struct wire_time t;
    return nflog_timestamp(nt->log, key, &t) ? t : WIRE_TIME_ZERO;
}

/* Reports the progress of a delivery to the owner of its flush. */
static inline void notify_report_progress(const struct notify_flush *f,
                                          enum notify_progress progress)
{
    if (f->progress && !f->abandoned)
        f->progress(f->arg, f->owner, progress);
}

/* Appends w to q unless it is already queued. */
void notify_work_push(struct work_queue *q, struct work *w);

/* Queues every unfinished delivery with this lease key that has no attempt in flight. */
void notify_wake_deliveries(struct notifier *nt, uint64_t key_hash);

static inline mono_ms notify_later(mono_ms a, mono_ms b)
{
    return mono_before(a, b) ? b : a;
}

static inline int64_t notify_clamp(int64_t v, int64_t low, int64_t high)
{
    return v < low ? low : v > high ? high : v;
}

/* ---- Send leases (lease_protocol.c) ---- */

/* Returns the peer wait for a position in the cluster. */
int64_t notify_peer_wait_ms(const struct notifier *nt, size_t position);

/* Returns how long a reply may take, which is also how long a grant stays valid. It is never 0. */
int64_t notify_reply_timeout_ms(const struct notifier *nt);

/* Returns when the peer wait of r ends, which is when Alertmanager would make the first attempt. */
mono_ms notify_peer_wait_end(const struct delivery *r);

/* Returns when r should next act, by making an attempt or requesting the lease. May emit a probe,
 * or cancel a stalled attempt that predates a reload. */
mono_ms notify_lease_next_action(struct stage_call *c, struct delivery *r);

/* Returns true if r must request the lease before it makes an attempt. */
bool notify_lease_needs_request(const struct stage_call *c, const struct delivery *r);

/* Requests the lease if necessary. Returns a time not after now if r may send, and otherwise the
 * time to call again. */
mono_ms notify_lease_request(struct stage_call *c, struct delivery *r);

/* Returns true if the coordinator offers the lease to its peers first because its last attempt to
 * this receiver stalled. This happens once per delivery. */
bool notify_lease_is_offered_first(const struct stage_call *c, const struct delivery *r);

/* Releases the lease of r and announces that to the peers. */
void notify_lease_release(struct stage_call *c, const struct delivery *r);

/* Releases the lease after a failed attempt. After a slow failure, also yields to the peers. */
void notify_lease_release_failed(struct stage_call *c, const struct delivery *r);

/* Offers the lease to the peers if this replica is the coordinator and has skipped an attempt. */
void notify_lease_attempt_skipped(struct stage_call *c, struct delivery *r);

/* ---- Attempts (attempt.c) ---- */

/* Opens a new attempt, which uses up the grant, and starts its stall timer. The caller emits the
 * NOTIFY_ATTEMPT effect. */
void notify_attempt_start(struct stage_call *c, struct delivery *r);

/* Checks the open attempt of r. Releases the lease if the attempt has stalled, and withdraws the
 * attempt if a peer has already sent the same alerts. */
void notify_attempt_step(struct stage_call *c, struct delivery *r);

/* Returns the other local delivery that has an open attempt for the log entry of r, or NULL. It
 * belongs to an abandoned flush or a sibling route. r itself must have no open attempt. */
struct delivery *notify_concurrent_attempt(const struct delivery *r);

/* Cancels the open attempt of r if it has stalled and predates a reload, since the reload may have
 * fixed the cause. The caller has a delivery that replaces it. */
void notify_attempt_replace_if_stale(struct stage_call *c, struct delivery *r);

/* Extends the stall timer of the open attempt after the process was suspended. */
void notify_attempt_suspended(struct notifier *nt, mono_ms now, struct delivery *r);

/* Closes the attempt, updates the receiver's latency, and releases the lease on failure. */
void notify_attempt_end(struct stage_call *c, struct delivery *r, const struct notify_result *res);

/* ---- Receiver health and circuit breakers (circuit_breaker.c) ---- */

/* Both functions return the health of r's integration, which is valid until the next reload. If the
 * integration has no record yet, the first returns a constant and the second creates one. */
const struct receiver_health *notify_health_get(const struct delivery *r);
struct receiver_health *notify_health_ensure(const struct delivery *r);

/* Closes all circuit breakers and empties their wait lists, because the configuration changed. */
void notify_health_reload(struct notifier *nt);

/* Frees all health records. Their wait lists must be empty. */
void notify_health_free(struct notifier *nt);

/* Returns true if the circuit breaker allows an attempt now. If the breaker is open, this uses up
 * its next probe. */
bool notify_breaker_admits(mono_ms now, const struct delivery *r);

/* Counts a failure of r's integration and keeps a copy of the error. */
void notify_breaker_failed(const struct delivery *r, const struct notify_result *res);

/* Closes the circuit breaker and wakes some of the deliveries that wait for it. */
void notify_breaker_succeeded(mono_ms now, const struct delivery *r);

/* Sets the last error of r to that of its integration, whose circuit breaker must be open. */
void notify_breaker_copy_error(struct delivery *r);

/* Adds r, which is backing off, to the deliveries that are woken when the integration recovers. */
void notify_breaker_join(struct delivery *r);

/* Removes r from the wait list, if it is in one. */
void notify_breaker_leave(struct delivery *r);

/* Counts the attempt that is due as failed without making it, because the circuit breaker is open.
 */
void notify_skip_attempt(struct stage_call *c, struct delivery *r);

void notify_count_notification(struct notifier *nt, const struct delivery *r);
void notify_count_failed(struct notifier *nt, const struct delivery *r, enum send_reason reason);
void notify_count_attempt(struct notifier *nt, const struct delivery *r,
                          const struct notify_result *res);

#endif
