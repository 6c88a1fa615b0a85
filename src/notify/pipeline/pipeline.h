/* The notification pipeline takes a group's alerts from the expiry of its timer to the entry in the
 * notification log. It corresponds to Alertmanager's notify package.
 *
 * A flush runs through a table of stages. The stages up to "silence" run once per flush. The others
 * run concurrently for each integration of the receiver; each such run is a delivery. A stage
 * passes, ends the work because nothing is left to send, or waits for a timer, a peer or a result.
 *
 *   settle -> select -> inhibit -> time -> silence -> [ wait -> dedup -> send -> record ]
 *                                                         ^________________| retry
 *
 * Replicas take turns in making attempts (docs/developers/formats/sender-order.md).
 * Deduplication is repeated before every attempt.
 *
 * The pipeline never reads a clock, blocks or sends. It emits attempts as effects and receives
 * their results as events. It must be used on the alert thread. */
#ifndef TOCSIN_NOTIFY_PIPELINE_PIPELINE_H
#define TOCSIN_NOTIFY_PIPELINE_PIPELINE_H

#include "alert/inhibit/inhibit.h"
#include "alert/store.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/metric.h"
#include "base/refcount.h"
#include "base/rng.h"
#include "model/timeinterval.h"
#include "nflog/nflog.h"
#include "notify/notification.h"
#include "notify/pipeline/events.h"
#include "notify/pipeline/sender_status.h"
#include "notify/receiver.h"
#include "silence/silence.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* ---- Configuration ---- */

struct notify_integration {
    const struct receiver_type *type;
    const void *config; /* The integration's configuration struct. */
    const char *name;   /* Integration name, for example "webhook". */
    uint32_t idx;       /* Index among the receiver's integrations of this kind. */
    bool send_resolved;
    bool resolves_muted;    /* A muted resolution is sent. This implies send_resolved. */
    uint64_t alerts_max;    /* Maximum number of alerts per message; 0 means no limit. */
    unsigned omitted_texts; /* The result of receiver_omitted_texts(), or 0. */
    uint16_t settings_hash; /* See delivery_hash_of_integration(). */
};
struct announce_config;
struct delayed_receiver;
struct rotation;
struct notify_receiver {
    struct str name;
    const struct notify_integration *v; /* Ordered by enum receiver_kind, then by idx. */
    size_t n;
    const struct delayed_receiver *fallback; /* NULL if there is none. */
    const struct delayed_receiver *steps;    /* They run for its duty as a member, and for pages. */
    size_t steps_count;
    const struct rotation *rotation;        /* NULL if there is none. */
    const struct announce_config *announce; /* NULL if there is none. */
    struct labels labels;
    bool is_actionable;     /* Its message_style is actionable. */
    bool allows_substitute; /* Its substitute_message is not false. */
};

/* The receivers of one configuration. They are immutable and reference counted,
 * so that an attempt in flight can outlive a reload. */
struct notify_receivers {
    struct refcount refs;
    const struct notify_receiver *v;
    size_t n;            /* Those that routes use. */
    size_t unused_count; /* The others follow them. They get only pages and owed resolutions. */
    struct str external_url;
    void *context;               /* Owns the memory of this struct. */
    void (*free)(void *context); /* Called at the last release, on any thread. */
};
struct notify_receivers *notify_receivers_retain(struct notify_receivers *receivers);
void notify_receivers_release(struct notify_receivers *receivers);

/* A named time interval of a route. */
struct notify_window {
    struct str name;
    const struct time_interval *v;
    size_t n;
};

/* Returns how many of the window's intervals contain t. It may be called on any thread. */
size_t notify_window_count_matches(const struct notify_window *window, struct wire_time t);

/* The time intervals of a route. */
struct notify_schedule {
    const struct notify_window *active, *mute;
    size_t active_count, mute_count;
};
enum notify_schedule_state { SCHEDULE_OPEN, SCHEDULE_INACTIVE, SCHEDULE_MUTED };

/* Returns whether the intervals mute their route at t. If `names` is not NULL, it receives copies
 * in the arena of the names of those that do. A route outside all its active intervals is muted by
 * each of them. Otherwise a mute interval is listed once for each of its items that matches. It may
 * be called on any thread. */
enum notify_schedule_state notify_schedule_at(struct notify_schedule schedule, struct wire_time t,
                                              struct arena *arena, struct str_list *names);

/* ---- Effects ---- */

/* How an attempt to send an email treats its recipients. See refusals.c. */
struct notify_recipients {
    bool skips_refused; /* A refused recipient does not fail the attempt. */

    /* The addresses to leave out, as in notify_result.reached_recipients. The text is valid as long
     * as the notification. */
    struct str reached;
};

/* Why an email has failed, or has skipped some recipients. */
enum recipient_fault {
    RECIPIENTS_OK,
    RECIPIENTS_REFUSED,   /* The mail server has refused an address that may exist. */
    RECIPIENTS_UNKNOWN,   /* It has rejected only addresses that do not exist. */
    RECIPIENTS_NONE_LEFT, /* Nothing was sent, because all had been reached before. */
};

/* An instruction to render a notification and send it to the integration before the deadline. The
 * sender owns one reference to it and one to receivers. It must report exactly one result, even
 * after cancellation. */
struct notify_attempt {
    uint64_t id;
    struct notification *notification;
    struct notify_receivers *receivers;
    const struct notify_receiver *receiver;
    const struct notify_integration *integration;
    mono_ms deadline;
    uint32_t number; /* Attempt number within the delivery, starting at 1. */
    struct notify_recipients recipients;
};

/* Events that the caller writes to the log output or to the history. */
enum notify_notice_kind {
    NOTIFY_NOTICE_FLUSH_FAILED,    /* Logged as the error "Notify for alerts failed". */
    NOTIFY_NOTICE_FLUSH_CANCELLED, /* A reload or shutdown cancelled the flush. */
    NOTIFY_NOTICE_RETRY,           /* An attempt failed and will be retried. */

    /* A delivery failed. This is for the history; the log output has the error of the flush. */
    NOTIFY_NOTICE_DELIVERY_FAILED,
    NOTIFY_NOTICE_RETRIED,   /* A delivery has ended, and `attempts` failures had no notice. */
    NOTIFY_NOTICE_RECOVERED, /* A retry succeeded. */
    NOTIFY_NOTICE_SENT,      /* The first attempt succeeded. */
    NOTIFY_NOTICE_FLUSHING,  /* A flush has started. */
    /* An attempt has had no response for a peer timeout. Reported once until one succeeds. */
    NOTIFY_NOTICE_STALLED,
    NOTIFY_NOTICE_RESPONSIVE,     /* A stalled integration has responded again. */
    NOTIFY_NOTICE_ALERT_REJECTED, /* The alert store rejected an alert. */
};
#define NOTIFY_LISTED_MAX 128
struct notify_listed {
    fingerprint fp;
    bool resolved;
};
struct notify_notice {
    enum notify_notice_kind kind;
    struct str group_key, receiver, integration; /* integration has the form "webhook[0]". */

    /* Number of alerts, of which `resolved` were sent as resolved and `cut` exceeded alerts_max. */
    size_t alerts;
    size_t resolved, cut;

    /* The first alerts of the notification, if one was built. */
    const struct notify_listed *listed;
    size_t listed_count;
    uint32_t attempts;
    double seconds; /* The duration of a successful or unanswered attempt, and otherwise 0. */
    struct str err;
    bool is_announcement;
    struct str logged_err; /* See notify_result.logged_error. Only a retry has one. */
};
enum notify_effect_kind {
    NOTIFY_ATTEMPT,  /* Perform `attempt`. */
    NOTIFY_CANCEL,   /* Cancel attempt.id. A result is still required. */
    NOTIFY_WITHDRAW, /* Cancel attempt.id unless its request has been sent. */
    NOTIFY_RECORD,   /* Journal and broadcast `bytes`, a length-prefixed notification log record. */
    NOTIFY_STATUS,   /* Broadcast `bytes` under SENDER_STATUS_GOSSIP_KEY. */
    NOTIFY_NOTICE,   /* Log `notice`. */
};
struct notify_effect {
    enum notify_effect_kind kind;
    struct notify_attempt attempt;
    struct str bytes;
    struct notify_notice notice;
};

/* The effects that steps have appended. Their strings are valid until notify_out_reset(). The
 * caller takes over the references in attempts. */
struct notify_out {
    struct notify_effect *v;
    size_t n, capacity;
    struct arena arena;
};
void notify_out_init(struct notify_out *out);
void notify_out_reset(struct notify_out *out);
void notify_out_deinit(struct notify_out *out);

/* Appends a zeroed effect. The pointer is valid until the next call. */
struct notify_effect *notify_out_add(struct notify_out *out, enum notify_effect_kind kind);

struct notify_result {
    uint64_t attempt;
    enum send_outcome outcome; /* SEND_DONE, SEND_RETRY or SEND_FAIL. */
    enum send_reason reason;   /* Category of a failure. */
    int64_t retry_after_ms;    /* See struct send_error. */

    /* On failure, the error in Alertmanager's wording. On success, it is empty or a warning that
     * continues the word "sent", such as "as a substitute after the error: ...". */
    struct str error;

    /* If not empty, the log gets this instead. It quotes a response, which clients must not see. */
    struct str logged_error;
    enum err_cause cause; /* This and http_status are those of the struct err of a failure. */
    int http_status;
    struct str rejected_recipients; /* The addresses that did not get an email that others got. */
    enum recipient_fault recipient_fault;

    /* After a success that has skipped recipients, the hashes of the addresses that have the email
     * by now, one in each line. */
    struct str reached_recipients;
    const struct nflog_value *data; /* On success, receiver data for the log entry. */
    size_t data_count;
    double seconds;     /* Duration of the attempt. */
    uint32_t requests;  /* Number of HTTP requests made; 0 counts as one. */
    bool is_unanswered; /* The failed request was sent, and the receiver has not refused it. */
    bool is_ambiguous;  /* A webhook's redirect has led to a login page, or to its result. */
};

/* ---- Notifier ---- */

struct notify_stats {
    struct metric_vec *notifications, *failed, *requests, *requests_failed, *latency;
    struct counter suppressed_silence, suppressed_inhibition, suppressed_mute_time,
        suppressed_active_time;
    struct counter repeats_acknowledged;
    struct gauge receivers, integrations;
    struct counter takeovers, pauses;
    struct gauge unresponsive_peers;
    struct gauge in_flight; /* Attempts without a result. */
};
extern const struct metric_desc notify_metrics[]; /* Without the receiver_name label. */
extern const size_t notify_metrics_count;

/* With the receiver_name label, for the feature receiver-name-in-metrics. */
extern const struct metric_desc notify_metrics_named[];
extern const size_t notify_metrics_named_count;

/* An attempt that has failed. Everything is borrowed for the call. */
struct notify_failed_attempt {
    struct str group_key, error;
    struct nflog_receiver receiver;
    const struct notify_alert *alerts; /* Those of the flush. */
    const uint8_t *states;             /* The enum alert_state in which each was sent. */
    size_t alerts_count;
    int64_t flush_timeout_ms;
    wall_ms started_at;
    bool is_unanswered; /* See struct notify_result, also for the next two. */
    enum err_cause cause;
    int http_status;
    bool was_cancelled; /* Such an attempt is reported only if it is unanswered. */
};

/* Optional callbacks that report deliveries, also those of abandoned flushes. They must not change
 * the notifier, the log or the alerts. */
struct notify_observer {
    /* A delivery has succeeded. max_alerts has left the first sent_count of its firing alerts. */
    void (*sent)(void *arg, const struct nflog_entry *entry, size_t sent_count);
    void (*merged)(void *arg, struct str key); /* A peer's entry has entered the log. */
    void (*failed)(void *arg, const struct notify_failed_attempt *attempt);

    /* An attempt has succeeded with a warning; see notify_result.error. */
    void (*warned)(void *arg, struct str group_key, const struct nflog_receiver *receiver,
                   struct str warning);

    /* This replica has begun or ceased to fail at an integration to which a peer can send. */
    void (*health_changed)(void *arg, struct str receiver, bool is_failing);
    void *arg;
};

struct notify_options {
    int64_t peer_timeout_ms;
    bool receiver_names_in_metrics;
    struct event_lines *events;  /* Destination of recorded events, or NULL. */
    int64_t failover_timeout_ms; /* 0 means SENDER_FAILOVER_TIMEOUT_MS. */
    struct notify_observer observer;
};
struct notifier;

/* Creates a notifier. It copies options and borrows the other arguments, which must outlive it. */
struct notifier *notifier_new(const struct notify_options *options, struct alert_store *alerts,
                              struct silencer *silencer, struct nflog *log, struct rng *rng);

/* Frees the notifier and all its flushes, without waiting for attempts in flight. */
void notifier_free(struct notifier *notifier);
struct notify_stats *notifier_stats(struct notifier *notifier);

/* One alert of a flush, in its state at the start of the flush. */
struct notify_alert {
    struct alert_slot *slot; /* The flush holds a reference. */
    struct wire_time updated_at;
    enum alert_state state;
    bool muted;        /* A stage has muted the alert, or has not selected it. */
    bool may_not_page; /* It is sent as firing only where the last notification lists it. */
    bool is_owed;      /* The flush has ended, and an integration is still owed the resolution. */

    wall_ms reopened_at; /* A notification from before this time was about an earlier incident. */

    /* The pipeline sets this when it reads the alert as resolved. The slot may have another firing
     * by the time that the resolution is sent. */
    struct notify_end {
        const struct alert *value; /* The flush holds a reference. NULL if no end was read. */
        struct wire_time at;
        enum alert_end kind;
        wall_ms no_data_since; /* See alert_reports_no_data_since(). */
    } end;
};
struct notify_flush;

enum notify_progress {
    NOTIFY_PROGRESS_FILTERED, /* Muting has been applied, and some alerts remain. */
    NOTIFY_PROGRESS_NEEDED, /* A delivery has something to send. This may be reported repeatedly. */
    NOTIFY_PROGRESS_TURN,   /* It no longer waits for a peer. This may be repeated too. */
    NOTIFY_PROGRESS_FAILED, /* An attempt has failed; see notify_flush_failure(). */
    NOTIFY_PROGRESS_REJECTED,   /* An attempt has failed with a permanent error. */
    NOTIFY_PROGRESS_SENT,       /* An attempt has succeeded. */
    NOTIFY_PROGRESS_ADDITIONAL, /* notify_flush_is_additional() has become true. */
};

/* Returns true if the alert is a reason to notify now. It is called before every attempt. */
typedef bool notify_select_fn(void *arg, void *owner, const struct alert_slot *slot);
typedef void notify_progress_fn(void *arg, void *owner, enum notify_progress progress);

/* Parameters of a flush. */
struct notify_flush_spec {
    void *owner;                        /* Returned by notify_flush_owner(). */
    struct notify_receivers *receivers; /* Retained by the flush. */
    uint64_t state_id;                  /* See route.state_id. */
    bool is_additional;                 /* See notify_flush_is_additional(). */
    bool sends_once;                    /* See struct decision_input. */
    bool follows_failure;               /* The previous flush of the group has failed. */
    bool is_relieved; /* Its time intervals mute it, but not another route with its log entries. */

    /* This many alerts, which come last, are no longer routed to the group. They count as muted. */
    size_t departed_count;

    /* Index in receivers. */
    size_t receiver;
    struct str group_key;
    struct labels group_labels, route_labels;
    struct notification_origin origin;
    const struct matchers *matchers; /* Route matchers; must live as long as receivers. */
    const struct notify_window *active, *mute;
    size_t active_count, mute_count;
    int64_t repeat_interval_ms, timeout_ms; /* The timeout is max(group_interval, 10 s). */
    struct wire_time tick;                  /* Scheduled time of the flush. */
    struct wire_time taken;                 /* When the alert states were read. */
    struct inhibitor *inhibitor;

    /* Optional callbacks, which receive `arg` and `owner`. They are not called once the flush is
     * abandoned, and must not call the notifier. An alert that is not selected is left out, unless
     * the receiver's last notification had it as firing. It then stays in the notifications until
     * its resolution is sent, but causes no repeat. */
    notify_select_fn *select;
    notify_progress_fn *progress;
    void *arg;
};

/* Starts a flush and copies the strings in spec. Takes ownership of `alerts`, which comes from
 * mem_alloc(), and of its slot references. */
struct notify_flush *notifier_flush(struct notifier *notifier, mono_ms now,
                                    const struct notify_flush_spec *spec,
                                    struct notify_alert *alerts, size_t alerts_count);

struct notify_preview {
    bool notifies;      /* An integration would be notified of firing alerts. */
    wall_ms repeats_at; /* Otherwise, the first time of a repeat after spec->tick, or 0. */
};

/* Decides as a flush would in which silences and inhibitions have muted these alerts. It changes
 * nothing else than their `muted`, and reports no progress. */
struct notify_preview notifier_preview(struct notifier *notifier,
                                       const struct notify_flush_spec *spec,
                                       struct notify_alert *alerts, size_t alerts_count);

/* Gives up a flush, such as on a reload; the caller must not use the flush again. Attempts in
 * flight continue. Their success is still recorded, and a new attempt for the same key waits a few
 * seconds for them. */
void notifier_abandon(struct notifier *notifier, struct notify_flush *flush,
                      struct notify_out *out);

/* Separates a flush from its owner and its inhibitor, which are about to be freed. The flush
 * continues without callbacks until notify_flush_attach() or notifier_abandon(). Returns false and
 * changes nothing if it has not begun its deliveries, or is additional. */
bool notify_flush_detach(struct notify_flush *flush);

/* Gives a detached flush a new owner and a new inhibitor, which it borrows. */
void notify_flush_attach(struct notify_flush *flush, void *owner, struct inhibitor *inhibitor);

/* Applies a new configuration: updates the metric series and ends the pauses for status 429. */
void notifier_configure(struct notifier *notifier, struct notify_receivers *receivers);

/* Emits NOTIFY_CANCEL for every attempt in flight, at shutdown. Their results are still expected.
 */
void notifier_cancel_all(struct notifier *notifier, struct notify_out *out);

/* Pauses or resumes the pipeline. No decision is made and no attempt starts while it is paused.
 * Alerts and silences are read again afterwards. */
void notifier_hold(struct notifier *notifier, mono_ms now, bool hold);

/* Copies the cluster membership. Flushes wait until `settled` is true. */
void notifier_set_peers(struct notifier *notifier, mono_ms now,
                        const struct sender_members *members, bool settled);

/* Processes the result of an attempt. An unknown attempt ID is ignored. */
void notifier_result(struct notifier *notifier, mono_ms now, struct wire_time wall,
                     const struct notify_result *result, struct notify_out *out);

/* Processes a peer's sender status. One that is malformed or not from a member is ignored. */
void notifier_receive_status(struct notifier *notifier, struct wire_time wall, struct str bytes);

/* Sets whether peers should wait for this replica to send. */
void notifier_set_ready(struct notifier *notifier, bool ready);

/* An idle replica learns only slowly that a peer has failed. If a new alert will be flushed by the
 * time that notifier_lookahead() returns, the caller must call notifier_expect_alert(), so that the
 * peers' states are known by then. */
mono_ms notifier_lookahead(const struct notifier *notifier, mono_ms now);
void notifier_expect_alert(struct notifier *notifier);

/* Returns how far the slowest clock of a responsive peer is behind the local one, in milliseconds,
 * or 0 if none is behind by more than ALERT_CLOCK_TOLERANCE_MS. */
int64_t notifier_clock_lag_ms(const struct notifier *notifier);

/* Likewise returns how far the fastest one is ahead. */
int64_t notifier_clock_lead_ms(const struct notifier *notifier);

/* Reports that a suspension has just ended, so the next statuses may be old. */
void notifier_resumed(struct notifier *notifier, struct wire_time wall);

/* Runs expired timers and queued work for about `budget` alerts, appending effects to out. */
void notifier_step(struct notifier *notifier, mono_ms now, struct wire_time wall, size_t budget,
                   struct notify_out *out);

/* Returns the number of flushes and deliveries that are ready to run and wait only for a step. */
size_t notifier_backlog(const struct notifier *notifier);

/* Returns when notifier_step() must be called next. The time is in the past while work is queued.
 */
mono_ms notifier_deadline(const struct notifier *notifier);

/* Asserts the invariants of all flushes, deliveries and the sender order between two calls. */
void notifier_check(const struct notifier *notifier);

/* Returns when a delivery that is in its peer wait or backoff next checks the log, or MONO_NEVER.
 */
mono_ms notifier_next_dedup_time(const struct notifier *notifier);

/* Returns the next finished flush, or NULL. The caller frees it with notify_flush_free(). */
struct notify_flush *notifier_done(struct notifier *notifier);
void *notify_flush_owner(const struct notify_flush *flush);
bool notify_flush_ok(const struct notify_flush *flush);
bool notify_flush_is_announcement(const struct notify_flush *flush);

/* Describes the latest attempt of the flush that has failed. The result is zeroed if none has. */
struct notification_failure notify_flush_failure(const struct notify_flush *flush);

/* What the log entries of some receivers know of a group. It is zeroed at first. */
struct notify_known {
    struct nflog_hashes alerts; /* Those that are firing or open there, in ascending order. */
    wall_ms notified_at;        /* The last notification, or 0. */
};

/* Adds the entries of all integrations of a receiver. The result is allocated in the arena. */
void notifier_read_known(struct notifier *notifier, struct arena *arena, struct str group_key,
                         const struct notify_receiver *receiver, struct notify_known *known);
bool notify_known_has(const struct notify_known *known, uint64_t alert);

/* Returns true if the flush sends only resolutions that Alertmanager would not send. It may have
 * deleted the group already. */
bool notify_flush_is_additional(const struct notify_flush *flush);

/* Returns the names of the time intervals that muted the group. *ran is false if the time stage did
 * not run. */
const struct str *notify_flush_muted_by(const struct notify_flush *flush, size_t *count, bool *ran);

/* Return the members of the flush's group, and the alerts that have departed from it. */
const struct notify_alert *notify_flush_alerts(const struct notify_flush *flush, size_t *count);
const struct notify_alert *notify_flush_departed(const struct notify_flush *flush, size_t *count);
void notify_flush_free(struct notifier *notifier, struct notify_flush *flush);

#endif
