/* Internal structures of the notification pipeline, shared by its source files. A flush processes
 * one aggregation group and creates one delivery per integration of the receiver. A delivery makes
 * one or more attempts. Everything here belongs to the alert thread. */
#ifndef TOCSIN_NOTIFY_PIPELINE_NOTIFIER_INT_H
#define TOCSIN_NOTIFY_PIPELINE_NOTIFIER_INT_H

#include "base/heap.h"
#include "base/map.h"
#include "base/minmax.h"
#include "notify/pipeline/decision.h"
#include "notify/pipeline/hashes.h"
#include "notify/pipeline/pipeline.h"

#include <sys/queue.h>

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

/* The peer wait counts at most this many positions. An untrusted peer could otherwise announce
 * hundreds of members and delay every notification. */
#define POSITION_MAX 8

/* The longest that taking turns delays an attempt beyond the time at which Alertmanager would make
 * it. The notification guarantee allows five seconds. */
#define TURN_DELAY_MS_MAX 4000

enum sender_peer_state {
    SENDER_PEER_UNKNOWN, /* It sends no statuses, so it always keeps its turn. */
    SENDER_PEER_READY,
    SENDER_PEER_NOT_READY,    /* It reports that it cannot send, and is skipped. */
    SENDER_PEER_UNRESPONSIVE, /* It has sent no status for a failover timeout, and is skipped. */
};

/* One of the first POSITION_MAX + 1 members, which may be this replica. */
struct sender_peer {
    struct buf name;
    enum sender_peer_state state;
    bool sends_status, differs;  /* See struct sender_member. Both are false for this replica. */
    unsigned missed;             /* Regular statuses that this replica has sent since the peer's. */
    int64_t clock_lag_ms;        /* How far its clock is behind the local one. */
    struct sender_status status; /* The last one. */
};

/* The state of turn.c. */
struct sender_order {
    struct sender_peer *peers;
    size_t peers_count;
    size_t position;      /* The index of this replica among all members. */
    uint32_t generation;  /* Changes when a peer gets another index. */
    int64_t clock_lag_ms; /* See notifier_clock_lag_ms(). */
    int64_t clock_lead_ms;
    wall_ms resumed_at; /* The end of the last suspension. */

    bool ready;
    mono_ms regular_at, extra_at; /* The next status of either kind. */
    mono_ms extra_sent_at;
    unsigned busy_statuses; /* The replica becomes idle after this many more regular statuses. */
    bool is_slow;           /* All members were idle at the last regular status. */

    /* Maps the key_hash of a recently failed delivery to an allocated mono_ms, until which
     * statuses list it. If there are many, each status continues at failed_cursor. */
    struct map64 failed;
    size_t failed_cursor;
};

/* What turn.c knows about the attempts of all replicas for one delivery. */
struct delivery_turn {
    size_t position;                   /* The position of this replica when the delivery began. */
    bool has_failed;                   /* An attempt of this replica has failed or stalled. */
    unsigned failed_peers, busy_peers; /* One bit for each index in sender_order.peers. */
    bool keeps_schedule;               /* A peer has become unresponsive during its attempt. */
    uint32_t generation;               /* The generation to which those indexes refer. */
    mono_ms handover_until; /* After an attempt, the next replica may start one until then, or 0. */
    mono_ms entry_due_by;   /* A peer's log entry is expected until this time. */
    bool has_peer_entry;    /* A peer's log entry has arrived since the first attempt. */
};

/* The current or last attempt of a delivery. */
struct delivery_attempt {
    uint64_t id;
    uint64_t early_id; /* A stalled early attempt that is still open beside this one, or 0. */
    uint32_t number;   /* Counts the attempts of the delivery, starting at 1. */
    bool stalled;      /* See attempt.c. */
    bool rejected;     /* It has ended with a permanent error. */
    bool superseded;   /* Another delivery has sent, or will send, the same alerts. */
    mono_ms started_at;
    struct wire_time started_wall;
    double unanswered_s; /* Its duration, if it has ended with notify_result.is_unanswered. */
};

enum health_state { HEALTH_OK, HEALTH_SUSPECT, HEALTH_FAILING };

/* Whether this replica can send to one integration. See health.c. */
struct integration_health {
    enum health_state state;
    struct timer_entry timer;   /* Ends any state but HEALTH_OK. */
    mono_ms succeeded_at;       /* The end of the last successful attempt. */
    uint64_t failures_in_a_row; /* Failed attempts of any group. */
    uint64_t uncounted;         /* The deliveries that peers took over during HEALTH_SUSPECT. */

    /* Describe the last failed attempt. */
    mono_ms failed_at;
    const char *integration; /* A static string. */
    uint32_t idx;
    uint16_t settings_hash;
    struct buf receiver;
    enum send_reason reason;

    /* The key_hash and the deadline of the last delivery that ended with a permanent error. */
    uint64_t rejected_key;
    mono_ms rejected_deadline;

    /* Hashes of the names of the peers that have failed since any replica last delivered. */
    uint64_t failed_peers[POSITION_MAX + 1];
    size_t failed_peers_count;
    bool is_outage;   /* At some time since then, no peer that could send was left to try. */
    bool is_repaired; /* A delivery has ended an outage since this replica's last failure. */
};

/* The attempts of all groups to one integration. See load.c. */
struct integration_load {
    uint64_t key;      /* Identifies the integration across reloads and replicas. */
    size_t deliveries; /* The deliveries that point to this struct. */
    size_t open;       /* Their open attempts. */
    bool stall_logged;

    bool has_queue;         /* Many attempts were open at once, and some still are. */
    mono_ms advances_until; /* The last success counts as progress until this time. */

    mono_ms paused_until; /* No retry starts before this time. */
    struct integration_health health;
};

/*    WAITING --> DEDUPLICATING --> READY --> SENDING --> RECORDING --> SUCCEEDED
 *       ^                                       |
 *       '--------- the attempt has failed ------'
 *
 * notify_delivery_set_state() lists all transitions. */
enum delivery_state {
    DELIVERY_WAITING,       /* For this replica's turn, a backoff or a rate limit. */
    DELIVERY_DEDUPLICATING, /* It consults the log and builds its notification. */
    DELIVERY_READY,         /* It is about to start an attempt. */
    DELIVERY_SENDING,       /* Its attempt is open, which means that the result is outstanding. */
    DELIVERY_RECORDING,     /* It is about to add its log entry. */
    DELIVERY_SUCCEEDED,     /* It has sent its notification, or none was needed. */
    DELIVERY_FAILED,
    DELIVERY_STATES
};

/* The delivery of one flush to one integration. */
struct delivery {
    struct work work;
    struct timer_entry timer;
    struct notify_flush *flush;
    const struct notify_integration *integration;
    struct str key;    /* Key of the log entry. */
    uint64_t key_hash; /* sender_key(key). */
    struct delivery *next_with_key,
        **prev_with_key; /* List of deliveries with the same key_hash. */
    enum delivery_state state;

    struct delivery_turn turn;
    struct delivery_attempt attempt;
    mono_ms retry_at; /* The end of the backoff after a failure. */
    uint32_t backoffs;
    mono_ms ambiguous_until;    /* No attempt starts before. It is 0 before an ambiguous result. */
    mono_ms skips_refused_from; /* See refusals.c. It is MONO_NEVER before the first refusal. */

    struct integration_load *load;

    /* Deduplication has not run yet, or a peer's entry has arrived since it ran. */
    bool needs_dedup;
    bool needs_refresh; /* The alert states are stale and must be read again. */
    mono_ms silences_checked_at;
    bool counted;                  /* Counted in alertmanager_notifications_total. */
    enum send_reason error_reason; /* Category of last_error. */
    struct buf last_error;         /* Last error before the deadline; empty if none. */
    uint32_t repeated_errors;      /* The failures that had the error of the one before. */
    struct decision decision;      /* The last one. Its states are in the flush's arena. */
    enum dropped_resolutions drops;

    /* Timestamp of the log entry that last caused the alert states to be read again. */
    struct wire_time refreshed_for;

    /* The enum alert_state of each alert as it was last read, or NULL if the flush's apply. */
    uint8_t *read_states;
    struct wire_time read_at;
    struct notification *notification; /* NULL until deduplication has found something to send. */
    struct wire_time entry_timestamp;  /* Of the log entry for which the notification was built. */
    size_t build_cursor;               /* The next alert of the flush to add to the notification. */
    const struct nflog_value *data;    /* Receiver data for the log entry, in the flush's arena. */
    size_t data_count;
    struct str reached;                   /* Likewise, for nflog_entry.reached. */
    enum recipient_fault recipient_fault; /* That of the successful attempt. */
};

/* Changes the state of a delivery. No other function does. */
void notify_delivery_set_state(struct delivery *delivery, enum delivery_state state);

/*    NEW --> FILTERING --> DELIVERING --> SUCCEEDED or FAILED
 *                              '--------> ABANDONED */
enum flush_state {
    FLUSH_NEW,
    FLUSH_FILTERING,  /* The per-flush stages are running. */
    FLUSH_DELIVERING, /* At least one delivery has not finished. */
    FLUSH_ABANDONED,  /* It has no owner, and is freed when its open attempts have ended. */
    FLUSH_SUCCEEDED,
    FLUSH_FAILED,
    FLUSH_STATES
};

struct notify_flush {
    struct work work;
    struct timer_entry timer; /* Fires at the deadline. */
    struct notifier *notifier;
    LIST_ENTRY(notify_flush) link; /* In notifier.all_flushes. */
    struct notify_flush *next_done;
    void *owner;
    uint64_t state_id;
    notify_select_fn *select; /* As in the flush's specification. */
    notify_progress_fn *progress;
    void *arg;

    struct notify_known known; /* It is read only if `select` is set. */
    bool follows_failure, is_relieved, sends_once;
    enum flush_state state;
    struct notify_receivers *receivers;
    const struct notify_receiver *receiver;
    struct arena arena;
    struct str group_key;
    struct labels group_labels, route_labels;
    struct notification_origin origin;
    struct notification_failure failure; /* See notify_flush_failure(). */
    const struct matchers *matchers;
    const struct notify_window *active, *mute;
    size_t active_count, mute_count;
    int64_t repeat_interval_ms, timeout_ms; /* As in the flush's specification. */
    struct wire_time tick;
    mono_ms wait_from; /* When Alertmanager would have begun its peer wait. */
    mono_ms deadline;
    struct inhibitor *inhibitor;
    struct notify_alert *alerts;
    size_t alerts_count, unmuted_count, departed_count;
    size_t stage;  /* Index in notify_flush_stages. */
    size_t cursor; /* The next alert that the stage processes. */
    struct str_list muted_by;
    bool time_stage_ran;
    bool page_was_rejected; /* A notification of new alerts has failed permanently. */
    bool is_additional;     /* See notify_flush_is_additional(). */
    struct wire_time taken; /* When the alert states were read. */
    struct delivery *deliveries;
    size_t deliveries_count, deliveries_open;
    struct buf errors; /* Errors of the deliveries, one per line. */

    bool waits_as_costly; /* It is in a queue of struct costly_flushes. */
    TAILQ_ENTRY(notify_flush) costly_link;
};

/* The flushes that wait for costly matching against silences (costly.c). */
TAILQ_HEAD(costly_queue, notify_flush);
struct costly_flushes {
    struct costly_queue queues[64];
    size_t count, next_queue;
    bool has_turn; /* The running flush came from these queues and may do costly matching. */
};

/* Initializes a zeroed struct. */
void notify_costly_init(struct costly_flushes *costly);

/* Add and remove a flush. A repeated call has no effect. */
void notify_costly_add(struct costly_flushes *costly, struct notify_flush *flush);
void notify_costly_remove(struct costly_flushes *costly, struct notify_flush *flush);

/* Removes and returns the flush whose turn it is. At least one must be waiting. */
struct notify_flush *notify_costly_pop(struct costly_flushes *costly);

struct notifier {
    struct notify_options options;
    struct alert_store *alerts;
    struct silencer *silencer;
    struct nflog *log;
    struct rng *rng;
    struct sender_order order;
    bool settled, held;
    mono_ms held_from, held_until; /* The last hold. */
    struct work_queue flushes, deliveries;
    struct costly_flushes costly;

    /* stall_timers holds the deliveries that have an attempt in flight. */
    struct timer_heap delivery_timers, flush_timers, stall_timers, health_timers;
    LIST_HEAD(, notify_flush) all_flushes;
    struct notify_flush *done, **done_last; /* The finished flushes, oldest first. */
    struct map64 by_attempt;                /* Attempt ID to struct delivery. */
    struct map64 by_key;                    /* key_hash to the first delivery with that key. */
    struct map64 loads;                     /* Its key to struct integration_load. */
    struct map64 rejections;                /* Its rejected_key to struct integration_health. */
    mono_ms health_stepped_at;
    struct map64 owed_mails;    /* key_hash to struct owed_mail. */
    struct map64 owed_attempts; /* The ID of its open attempt to struct owed_mail. */
    struct timer_heap owed_timers;
    uint64_t last_attempt;
    struct arena scratch; /* Reset before each step of a flush or delivery. */
    struct buf text;
    struct notify_stats stats;
};

/* Arguments common to all stages. A stage subtracts its work from *budget. The unit is the cost of
 * one alert without expensive matchers. */
struct stage_call {
    struct notifier *notifier;
    mono_ms now;
    struct wire_time wall;
    size_t *budget;
    struct notify_out *out;
};

/* Copying or comparing this many items costs as much of the budget as matching one alert. */
constexpr size_t CHEAP_ITEMS_PER_ALERT = 4;

static inline void notify_spend(struct stage_call *call, size_t n)
{
    *call->budget -= min_size(n, *call->budget);
}

/* The stages that run once per flush, in their order. NULL ends the list. */
typedef enum stage_result flush_stage_fn(struct stage_call *call, struct notify_flush *flush);
extern flush_stage_fn *const notify_flush_stages[];

/* The stage that a delivery runs in each state, and its state after STAGE_PASS. */
struct delivery_stage {
    enum stage_result (*run)(struct stage_call *call, struct delivery *delivery);
    enum delivery_state next;
};
extern const struct delivery_stage notify_delivery_stages[DELIVERY_STATES];

/* Returns a deep copy of n receiver data values, allocated in the arena. */
const struct nflog_value *notify_data_copy(struct arena *arena, const struct nflog_value *data,
                                           size_t n);

/* Sets alert->end from the slot of an alert that is resolved at `now`. */
void notify_read_end(const struct notifier *notifier, struct notify_alert *alert);

/* Marks the flush as additional if no alert fires, and all its remaining deliveries are. */
void notify_check_additional(struct notify_flush *flush);

/* Leaves resolved alerts out of the next attempt, if they may be why the receiver has rejected a
 * notification. Returns false if that would change nothing. */
bool notify_drop_resolutions(struct stage_call *call, struct delivery *delivery,
                             const struct notify_result *result);

/* Appends a notice about the flush to out. delivery may be NULL. The strings are copied. */
void notify_notice(struct notify_out *out, enum notify_notice_kind kind,
                   const struct notify_flush *flush, const struct delivery *delivery,
                   struct str err);

/* Fills in the alert counts of a notice and lists the first NOTIFY_LISTED_MAX alerts. */
void notify_list_alerts(struct notify_notice *notice, struct arena *arena,
                        const struct notification *notification, uint64_t alerts_max);

/* Returns the randomized delay before a retry that follows `backoffs` earlier ones. */
int64_t notify_backoff_ms(struct notifier *notifier, uint32_t backoffs);

/* Returns the timestamp of the log entry for key, or WIRE_TIME_ZERO if there is none. */
static inline struct wire_time notify_entry_time(const struct notifier *notifier, struct str key)
{
    struct wire_time t;
    return nflog_timestamp(notifier->log, key, &t) ? t : WIRE_TIME_ZERO;
}

/* Reports the progress of a delivery to the owner of its flush. */
static inline void notify_report_progress(const struct notify_flush *flush,
                                          enum notify_progress progress)
{
    if (flush->progress && flush->owner)
        flush->progress(flush->arg, flush->owner, progress);
}

/* Appends work to the queue unless it is already queued. */
void notify_work_push(struct work_queue *queue, struct work *work);

/* Queues every unfinished delivery with this key that has no attempt in flight. */
void notify_wake_deliveries(struct notifier *notifier, uint64_t key_hash);

/* Queues every unfinished flush and delivery that has no attempt in flight. */
void notify_wake_all(struct notifier *notifier);

/* Runs the stages of a delivery until one waits or ends it. */
void notify_delivery_step(struct stage_call *call, struct delivery *delivery);

/* Finishes a delivery. This may free its flush, and the delivery with it. */
void notify_delivery_finish(struct stage_call *call, struct delivery *delivery,
                            enum delivery_state outcome);

/* Fails a delivery because its flush has timed out or was abandoned. */
void notify_delivery_cancel(struct stage_call *call, struct delivery *delivery);

/* Appends a line to the flush's errors. */
PRINTF_LIKE(2, 3) void notify_flush_error(struct notify_flush *flush, const char *fmt, ...);

/* ---- Muting (muting.c) ---- */

/* Sets flush->known. */
void notify_read_known(struct stage_call *call, struct notify_flush *flush);
bool notify_is_selected(const struct notify_flush *flush, const struct alert_slot *slot);

/* Mutes the alerts that are not selected. flush->known must have been read. */
void notify_apply_selection(struct stage_call *call, struct notify_flush *flush);

/* Mutes the alerts that have been silenced since the flush began, or are no longer selected. */
void notify_apply_new_muting(struct stage_call *call, struct delivery *delivery);

/* Returns true if an alert passes the muting stages now. It does not if that cannot be decided at
 * once, because of costly matching or during a reload. */
bool notify_passes_muting(struct stage_call *call, struct notify_flush *flush,
                          struct alert_slot *slot);

/* ---- Decisions and log entries (dedup.c) ---- */

/* Describes a delivery and its current log entry. The result is in the scratch arena. */
struct decision_input notify_delivery_input(struct stage_call *call,
                                            const struct delivery *delivery, nflog_reader *read);

/* Refreshes the alerts of a delivery where necessary, and sets delivery->decision. Returns its
 * input. */
struct decision_input notify_decide(struct stage_call *call, struct delivery *delivery);

/* Returns true if the log entry already covers everything that the attempt in flight sends. */
bool notify_is_superseded(struct stage_call *call, struct delivery *delivery);

/* Reads the entry of an integration, with sorted lists in the scratch arena. If there is none, it
 * returns false and sets *entry to an empty one. It overwrites notifier.text. */
bool notify_read_entry(struct notifier *notifier, struct str group_key, struct str receiver,
                       const struct notify_integration *integration, nflog_reader *read,
                       struct nflog_entry *entry);

/* Passes the record in notifier.text, if there is one, to the journal and the peers. */
void notify_publish_record(struct stage_call *call);

/* Returns how long an entry must live to be seen by the following flushes of its group, which can
 * extend it. That is four flush timeouts, but no more than the normal two repeat intervals. */
int64_t notify_entry_min_life_ms(const struct notify_flush *flush);

/* Records an attempt that has failed or stalled. See decision_after_failure(). */
void notify_note_unconfirmed(struct stage_call *call, const struct delivery *delivery,
                             bool is_refused);

/* Records what a flush has found out about its muted and stale alerts. Returns true if an
 * integration must be sent the resolution of one. */
bool notify_note_left_out(struct stage_call *call, const struct notify_flush *flush);

/* Sets is_owed for the alerts of a flush that has ended. */
void notify_find_owed(struct stage_call *call, struct notify_flush *flush);

/* ---- Taking turns (turn.c) ---- */

/* Replaces the table of peers, and keeps the status of those that remain. */
void notify_turn_set_members(struct notifier *notifier, mono_ms now,
                             const struct sender_members *members);
void notify_turn_deinit(struct sender_order *order);

/* Asserts the invariants of the sender order. */
void notify_turn_check(const struct sender_order *order);

/* Broadcasts this replica's status if it is due, and finds the peers that have stopped doing so. */
void notify_turn_step(struct stage_call *call);

/* Schedules an additional status. */
void notify_turn_announce(struct notifier *notifier);

/* The first function reports to the peers that an attempt has failed or stalled. The second stops
 * reporting any failure for a log entry. */
void notify_turn_failed(struct stage_call *call, struct delivery *delivery);
void notify_turn_clear_failure(struct notifier *notifier, uint64_t key_hash);

/* Returns the peer wait for a position in the cluster. */
int64_t notify_peer_wait_ms(const struct notifier *notifier, size_t position);

/* Returns when Alertmanager would make the first attempt. */
mono_ms notify_scheduled_time(const struct delivery *delivery);

/* Returns when the delivery may make its next attempt. It is woken when that time changes. */
mono_ms notify_turn_time(struct stage_call *call, struct delivery *delivery);

/* Returns true if a peer would take over as soon as this replica reported a failure. */
bool notify_turn_has_ready_peer(const struct sender_order *order);

/* Returns true if failed_peers has the bit of every peer that can have sent a notification within
 * waited_ms of its flush. */
bool notify_turn_all_peers_failed(const struct notifier *notifier, unsigned failed_peers,
                                  int64_t waited_ms);

/* ---- Attempts (attempt.c) ---- */

/* Opens and emits an attempt for the notification of the delivery, and starts its stall timer. */
void notify_attempt_start(struct stage_call *call, struct delivery *delivery);

/* Removes the attempt of a result from by_attempt. If the result decides both open attempts of its
 * delivery, the other is cancelled. Returns false if the delivery goes on waiting for the other. */
bool notify_attempt_take_result(struct stage_call *call, struct delivery *delivery,
                                const struct notify_result *result);

/* Checks whether the open attempt has stalled, and withdraws it if a peer has sent the same
 * alerts. */
void notify_attempt_step(struct stage_call *call, struct delivery *delivery);

/* Closes the open attempt. The delivery is then DELIVERY_RECORDING or DELIVERY_WAITING. */
void notify_attempt_end(struct stage_call *call, struct delivery *delivery,
                        const struct notify_result *result);

/* Returns true if the last attempt started before the scheduled time. */
bool notify_attempt_was_early(const struct delivery *delivery);

/* Returns a local delivery whose attempt for the same log entry is open and has not stalled, or
 * NULL. It belongs to an abandoned flush or a sibling route. */
struct delivery *notify_concurrent_attempt(const struct delivery *delivery);

/* ---- Refused recipients of an email (refusals.c) ---- */

/* Notes the refusal in a failed attempt, if it had one, and brings delivery->retry_at forward to
 * the time from which refused recipients are skipped. */
void notify_refusal_schedule(struct stage_call *call, struct delivery *delivery,
                             const struct notify_result *result);

/* Starts or continues the attempts for the recipients that the log entry of a delivery has not
 * reached, until the deadline of its flush. They send the notification of the delivery. */
void notify_owed_mail_renew(struct stage_call *call, const struct delivery *delivery);

/* Processes a result, if it belongs to an owed mail. */
void notify_owed_mail_result(struct stage_call *call, const struct notify_result *result);

/* Starts the attempts that are due, and forgets the mails that no flush has renewed. */
void notify_owed_mails_step(struct stage_call *call);

/* Makes no further attempt until a flush has renewed the mail with the new configuration. */
void notify_owed_mails_suspend(struct notifier *notifier);

/* Frees all owed mails. Unless out is NULL, it emits NOTIFY_CANCEL for their open attempts. */
void notify_owed_mails_stop(struct notifier *notifier, struct notify_out *out);

/* ---- Queues and rate limits (load.c) ---- */

/* Set delivery->load, and give it up before the delivery is freed. */
void notify_load_attach(struct delivery *delivery);
void notify_load_detach(struct delivery *delivery);

/* Ends all pauses, and frees the records that have neither a delivery nor a health timer. */
void notify_load_reset_all(struct notifier *notifier);

/* Returns true if the integration has a queue of attempts, of which one has succeeded recently. */
bool notify_load_queue_advances(const struct integration_load *load, mono_ms now);

/* Count an attempt. A result with retry_after_ms pauses the retries of the integration. */
void notify_load_attempt_started(struct delivery *delivery);
void notify_load_attempt_ended(struct stage_call *call, const struct delivery *delivery,
                               const struct notify_result *result);

/* ---- Failures that a peer covers (health.c) ---- */

/* Notes the result of an attempt. */
void notify_health_attempt_ended(struct stage_call *call, const struct delivery *delivery,
                                 const struct notify_result *result);

/* Notes that a delivery has ended without an error, possibly because a peer has sent it. */
void notify_health_delivery_ended(struct stage_call *call, const struct delivery *delivery);

/* The first function notes a delivery that ends with a permanent error, which the caller counts.
 * The others check whether a peer's failure or log entry belongs to such a delivery. */
void notify_health_rejected(struct notifier *notifier, const struct delivery *delivery);
void notify_health_peer_failed(struct notifier *notifier, uint64_t key_hash, size_t position);
void notify_health_entry_merged(struct notifier *notifier, uint64_t key_hash);

/* Forgets the failures of the integrations that a reload has changed or removed. */
void notify_health_configure(struct notifier *notifier, const struct notify_receivers *receivers);

/* Ends the states whose timers have expired. */
void notify_health_step(struct stage_call *call);

/* Frees what the struct owns. Its timer must not be armed. */
void notify_health_deinit(struct notifier *notifier, struct integration_health *health);

/* ---- Metrics (metrics.c) ---- */

/* Counts failed notifications whose deliveries no longer exist. */
void notify_count_failures(struct notifier *notifier, struct str integration, struct str receiver,
                           enum send_reason reason, uint64_t count);

void notify_count_notification(struct notifier *notifier, const struct delivery *delivery);
void notify_count_failed(struct notifier *notifier, const struct delivery *delivery,
                         enum send_reason reason);
void notify_count_attempt(struct notifier *notifier, struct str integration, struct str receiver,
                          const struct notify_result *result, bool is_failure);

#endif
