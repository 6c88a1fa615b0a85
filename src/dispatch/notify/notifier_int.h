/* Internal structures of the notification pipeline, shared by its source files. A flush processes
 * one aggregation group and creates one delivery per integration of the receiver. A delivery makes
 * one or more attempts. Everything here belongs to the alert thread. */
#ifndef TOCSIN_DISPATCH_NOTIFY_NOTIFIER_INT_H
#define TOCSIN_DISPATCH_NOTIFY_NOTIFIER_INT_H

#include "base/heap.h"
#include "base/map.h"
#include "dispatch/notify/pipeline.h"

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

/* Stall timeout if the peer timeout is zero; Alertmanager's default peer timeout. */
#define STALL_DEFAULT_MS 15000

/* The peer wait counts at most this many positions. An untrusted peer could otherwise announce
 * hundreds of members and delay every notification. */
#define PEER_WAIT_POSITIONS_MAX 8

/* The delivery of one flush to one integration. */
struct delivery {
    struct work work;
    struct timer_entry timer;
    struct notify_flush *flush;
    const struct notify_integration *integration;
    struct str key;    /* Key of the log entry. */
    uint64_t key_hash; /* lease_key(key). */

    /* Hash of the key without the group; identifies the integration across reloads. */
    uint64_t latency_key;
    struct delivery *same, **same_prev; /* List of deliveries with the same key_hash. */
    size_t stage;                       /* Index in notify_stages. */
    bool begun;                         /* The wait stage has been entered. */

    /* Deduplication has not run yet, or a peer's entry has arrived since it ran. */
    bool undecided;
    bool needs_refresh;   /* The alert states are stale and must be read again. */
    size_t left;          /* flush->left when the hashes were computed. */
    mono_ms muted_at;     /* When silences were last checked. */
    size_t position;      /* Position of this replica when the delivery began. */
    uint32_t serial;      /* Serial of the open lease request, or 0. */
    uint32_t last_serial; /* Serial of the most recent request. */

    /* Serial of a request that only the coordinator has denied and that it may still grant, or 0. */
    uint32_t denied_serial;
    bool due; /* The request was made because the scheduled time is near. */

    /* When the request was first sent, and when it is repeated. */
    mono_ms requested_at, resend_at;
    int64_t resend_gap_ms;
    mono_ms granted_until; /* This replica may start an attempt until then. */
    mono_ms busy_until;    /* Another replica is sending until then. */

    /* The coordinator offers the lease to its peers until then; 0 if it has not. */
    mono_ms offered_until;
    mono_ms sent_at; /* Start of the attempt, or when it was last seen queued. */
    bool stalled;    /* The attempt in flight takes much longer than usual. */
    bool superseded; /* Another delivery has sent, or will send, the same. */
    bool cancelled;  /* The attempt is aborted even if its request was sent. */
    bool timed_out;  /* The attempt was aborted in favor of a new one at the scheduled time. */
    bool suspended;  /* The process was suspended during the attempt. */
    bool counted;    /* Counted in alertmanager_notifications_total. */
    bool over, ok;
    mono_ms begun_at;
    uint64_t attempt;                /* ID of the attempt in flight, or 0. */
    uint32_t attempts;               /* Number of attempts made. */
    uint32_t tries;                  /* Attempts that failed or that the circuit breaker skipped. */
    bool admitted;                   /* The circuit breaker allows the next attempt. */
    bool woken;                      /* The next attempt precedes the end of the backoff. */
    struct circuit_breaker *breaker; /* The circuit breaker in whose list it waits, or NULL. */
    struct delivery *breaker_prev, *breaker_next;
    mono_ms attempt_at, next_at;
    struct wire_time attempt_wall; /* attempt_at as wall clock time. */
    double backoff_ms;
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
    bool begun, abandoned, over, ok;
    struct notify_receivers *receivers;
    const struct notify_receiver *receiver;
    struct arena arena;
    struct str group_key;
    struct labels group_labels, route_labels;
    const struct matchers *matchers;
    const struct notify_window *active, *mute;
    size_t active_count, mute_count;
    int64_t repeat_interval_ms;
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
    struct map64 breakers;     /* Address of an integration to struct circuit_breaker. */
    struct map64 latencies;    /* latency_key to struct receiver_latency. */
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

/* Appends w to q unless it is already queued. */
void notify_work_push(struct work_queue *q, struct work *w);

/* Queues every unfinished delivery with this lease key that has no attempt in flight. */
void notify_wake_deliveries(struct notifier *nt, uint64_t key_hash);

/* ---- Send leases (lease_protocol.c) ---- */
int64_t notify_peer_wait_ms(
    const struct notifier *nt,
    size_t position); /* Returns the peer wait for a position in the cluster. */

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

/* Starts stall detection for a new attempt. */
void notify_lease_attempt_begin(struct stage_call *c, struct delivery *r);

/* Handles the expiry of the stall timer. */
void notify_lease_check_stall(struct stage_call *c, struct delivery *r);

/* Extends the stall timer after the process was suspended. */
void notify_lease_suspended(struct notifier *nt, mono_ms now, struct delivery *r);

/* Updates the latency estimate with the result of an attempt, and releases the lease on failure. */
void notify_lease_attempt_end(struct stage_call *c, struct delivery *r,
                              const struct notify_result *res);

/* Offers the lease to the peers if this replica is the coordinator and has skipped an attempt. */
void notify_lease_attempt_skipped(struct stage_call *c, struct delivery *r);

/* Frees all receiver latency estimates. */
void notify_latencies_free(struct notifier *nt);

/* Returns true if the circuit breaker allows an attempt now. If the breaker is open, this uses up
 * its next probe. */
bool notify_breaker_admits(struct notifier *nt, mono_ms now, const struct delivery *r);

/* Counts a failure of r's integration and keeps a copy of the error. */
void notify_breaker_failed(struct notifier *nt, const struct delivery *r, enum send_reason reason,
                           struct str error);

/* Closes the circuit breaker and wakes some of the deliveries that wait for it. */
void notify_breaker_succeeded(struct notifier *nt, mono_ms now, const struct delivery *r);
void notify_breaker_copy_error(
    const struct notifier *nt,
    struct delivery *r); /* Sets the last error of r to that of its integration. */

/* Adds r, which is backing off, to the deliveries that are woken when the integration recovers. */
void notify_breaker_join(struct notifier *nt, struct delivery *r);

/* Removes r from the wait list, if it is in one. */
void notify_breaker_leave(struct delivery *r);
void notify_breakers_free(struct notifier *nt);

/* Counts the attempt that is due as failed without making it, because the circuit breaker is open.
 */
void notify_skip_attempt(struct stage_call *c, struct delivery *r);

void notify_count_notification(struct notifier *nt, const struct delivery *r);
void notify_count_failed(struct notifier *nt, const struct delivery *r, enum send_reason reason);
void notify_count_attempt(struct notifier *nt, const struct delivery *r,
                          const struct notify_result *res);

#endif
