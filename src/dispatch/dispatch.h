/* The dispatcher handles an alert from its arrival to its notification. It passes the alert to the
 * store, the inhibitor and the aggregation groups, in that order. It keeps one timer per group,
 * starts flushes in the notification pipeline (notify/pipeline/pipeline.h), and removes resolved
 * alerts from a group after a successful flush.
 *
 *   event, now -> dispatch_step() -> effects (attempts, log records, status, notices), deadline
 *
 * The dispatcher never reads a clock or blocks, and each step does a bounded amount of work. If
 * more remains, for example after a reload with 100,000 alerts, dispatch_deadline() is already due.
 * The caller can thus process its mailbox between steps.
 *
 * No group is flushed until all stored alerts are routed, the cluster has settled and the start
 * delay has passed. Timers run during that time.
 *
 * A replica that may have missed silences and notifications holds the dispatcher while it
 * synchronizes with its peers (cluster/startup.h). A held dispatcher flushes and decides nothing.
 *
 * Work is measured by its cost, so an alert that needs thousands of matchers counts as many alerts.
 * Routes take turns in starting flushes, and flushes take turns in the pipeline.
 *
 * A reload matches the stored alerts against the new routes, while the old ones remain active, and
 * then rebuilds the groups. Attempts in flight continue; their success
 * is logged.
 *
 * All functions must be called on the alert thread. Views may be read and released on any thread.
 */
#ifndef TOCSIN_DISPATCH_DISPATCH_H
#define TOCSIN_DISPATCH_DISPATCH_H

#include "alert/inhibit/inhibit.h"
#include "alert/record.h"
#include "alert/store.h"
#include "base/refcount.h"
#include "dispatch/heartbeat_config.h"
#include "dispatch/observer.h"
#include "dispatch/route.h"
#include "nflog/nflog.h"
#include "notify/pipeline/pipeline.h"
#include "silence/silence.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct dispatch_options {
    int64_t start_delay_ms; /* Counted from dispatch_new(). */
    int64_t peer_timeout_ms, failover_timeout_ms;
    int64_t alerts_gc_ms; /* The value of --alerts.gc-interval. */
    bool is_combined;     /* The server also evaluates rules. */
    bool announces;       /* It serves the receivers that have `announce`. */
    bool receiver_names_in_metrics;
    bool group_keys_in_metrics;
    struct rng rng;             /* Source of retry jitter. */
    struct event_lines *events; /* Destination of recorded events, or NULL. */
    struct dispatch_observer observer;
};

/* The immutable parts of a configuration that the dispatcher uses. `rules`, `heartbeats` and
 * `intervals` point into memory that receivers->context owns. */
struct dispatch_config {
    struct route_tree *routes;          /* Retained by the dispatcher. */
    struct notify_receivers *receivers; /* Retained by the dispatcher. */
    const struct inhibit_rule *rules;
    size_t rules_count;
    const struct heartbeat_config *heartbeats; /* For the alert engine. */
    size_t heartbeats_count;
    const struct map *intervals; /* See silence_store_set_intervals(). */

    /* Hash of the configuration text. A restart with a different hash counts as a reload. */
    uint64_t hash;

    /* Replicas share alerts only while this hash is equal. The dispatcher does not use it. */
    uint64_t delivery_hash;

    /* The configured routes and the integrations are those of the previous configuration, so the
     * flushes in progress continue. Otherwise they start again, as in Alertmanager. */
    bool continues_flushes;
};

struct dispatch_stats {
    struct metric_vec *alerts; /* By state, and by group key if that feature is enabled. */
    struct gauge groups;
    struct histogram processing; /* Seconds per alert, exported as a summary. */
    struct counter group_limit_reached, group_creation_retries, group_creation_given_up;
    struct counter writes_dispatcher, writes_inhibitor;
    struct gauge stale;        /* Stale alerts. */
    struct gauge acknowledged; /* Firing alerts that an acknowledgement covers. */
    struct counter escalations_sent, fallbacks_sent;
};
extern const struct metric_desc dispatch_metrics[];
extern const size_t dispatch_metrics_count;

/* The metrics with a group_key label, for the feature group-key-in-metrics. */
extern const struct metric_desc dispatch_metrics_keyed[];
extern const size_t dispatch_metrics_keyed_count;

struct dispatch;

/* Creates a dispatcher without a configuration. It copies options and borrows the stores and the
 * log, which must outlive it. */
struct dispatch *dispatch_new(const struct dispatch_options *options, mono_ms now,
                              struct alert_store *alerts, struct silence_store *silences,
                              struct nflog *log);
void dispatch_free(struct dispatch *dispatcher);
struct dispatch_stats *dispatch_stats(struct dispatch *dispatcher);
struct notifier *dispatch_notifier(struct dispatch *dispatcher);
struct notify_stats *dispatch_notify_stats(struct dispatch *dispatcher);

/* Returns the inhibitor's metrics, whose address does not change on reload. */
struct inhibit_stats *dispatch_inhibit_stats(struct dispatch *dispatcher);

/* Updates the gauges that require a scan of all alerts. This takes about 1 ms per 100,000 alerts.
 */
void dispatch_collect(struct dispatch *dispatcher, struct wire_time now);

/* Reports the memory of the groups and the notification log to the budget of the alert store. The
 * dispatcher does this itself for the alerts that pass through it. */
void dispatch_update_budget(struct dispatch *dispatcher);

/* An alert received from a client or a peer, and the result of applying it. */
struct dispatch_alert {
    const struct alert_spec *spec;     /* The input of DISPATCH_ALERTS. */
    const struct alert_update *update; /* The input of DISPATCH_PEER_ALERTS. */
    enum alert_change change;          /* Output. */

    /* Output, valid until the next step. NULL if the alert was rejected or is unknown. */
    struct alert_slot *slot;
};
enum dispatch_event_kind {
    DISPATCH_TIMER, /* The deadline has passed, or silences have changed. */
    /* `config` replaces the configuration. The first one starts the dispatcher. */
    DISPATCH_CONFIG,
    DISPATCH_ALERTS,      /* `alerts` from a client or from rules; at most DISPATCH_ALERTS_MAX. */
    DISPATCH_PEER_ALERTS, /* `alerts` replicated from a peer. */
    DISPATCH_PEERS,       /* `members` or `settled` has changed. */
    DISPATCH_RESULT,      /* `result` of an attempt. */
    DISPATCH_STATUS,      /* A peer's encoded sender `status`. */
    /* Holds or releases all flushes and deliveries, according to `hold`. Those that were waiting
     * check their silences and the notification log again. */
    DISPATCH_HOLD,
    DISPATCH_PAUSED, /* Like DISPATCH_HOLD, and the process was suspended since `paused_at`. */
    /* Memory is low. The cached view releases its resolved alerts. */
    DISPATCH_LOW_MEMORY,
    /* Stops flushing. Attempts in flight finish and are logged; a second DISPATCH_STOP cancels
     * them. */
    DISPATCH_STOP,
};
#define DISPATCH_ALERTS_MAX 500 /* This many new alerts take about 3 ms. */

struct dispatch_event {
    enum dispatch_event_kind kind;
    const struct dispatch_config *config;
    struct dispatch_alert *alerts;
    size_t alerts_count;
    const struct sender_members *members; /* The dispatcher copies the list. */
    bool settled;
    bool any_unreachable;  /* Gossip is trying to reach a former or configured peer. */
    uint64_t deaths_count; /* How often a member has failed instead of leaving. */
    const struct notify_result *result;
    struct str status;
    bool hold;
    wall_ms paused_at;
};

/* Applies event, does a bounded amount of pending work and appends the effects to out. `now` and
 * `wall` are the same instant. A NULL event means DISPATCH_TIMER. */
void dispatch_step(struct dispatch *dispatcher, mono_ms now, struct wire_time wall,
                   const struct dispatch_event *event, struct notify_out *out);

/* Returns when to step again if no event arrives, or MONO_NEVER. The time is not in the future
 * while work remains. */
mono_ms dispatch_deadline(const struct dispatch *dispatcher);

/* Asserts the invariants of all groups and of the pipeline. Tests call it between steps. */
void dispatch_check(const struct dispatch *dispatcher);

/* Returns when a waiting delivery next checks the notification log, or MONO_NEVER. Entries from
 * peers should have been merged by then. */
mono_ms dispatch_next_dedup_time(const struct dispatch *dispatcher);

/* See notifier_clock_lag_ms() and notifier_clock_lead_ms(). */
int64_t dispatch_clock_lag_ms(const struct dispatch *dispatcher);
int64_t dispatch_clock_lead_ms(const struct dispatch *dispatcher);

/* Returns true while the dispatcher is running and all stored alerts are routed. GET /alerts/groups
 * waits until this is first true. */
bool dispatch_loaded(const struct dispatch *dispatcher);

/* Returns true if groups may be flushed: the alerts are routed, and the replica has its peers'
 * state. */
bool dispatch_is_active(const struct dispatch *dispatcher);
size_t dispatch_groups_count(const struct dispatch *dispatcher);

/* Returns the next flush time of the group with these labels at the route. It is in the past while
 * the group is due or being flushed. Returns MONO_NEVER if there is no such group or the route
 * belongs to an older tree. A member is flushed with its owner, even if it has no group yet. */
mono_ms dispatch_next_flush(const struct dispatch *dispatcher, const struct route *route,
                            fingerprint group_labels);

/* Returns from when the derived route notifies an alert, which is in the group with these labels.
 * That is the time of the escalation step, or the time at which the fallback takes over. Returns 0
 * if the alert is not firing, the primary receiver is not failing, or the route belongs to an older
 * tree. */
wall_ms dispatch_derived_due(const struct dispatch *dispatcher, const struct route *route,
                             fingerprint group_labels, fingerprint alert);

/* Returns true if the alert is in a group. */
bool dispatch_has_member(const struct dispatch *dispatcher, const struct alert_slot *slot);

/* Returns true if an alert with these labels would be inhibited, and then sets *by to the
 * source. */
bool dispatch_would_inhibit(struct dispatch *dispatcher, struct wire_time now, struct labels labels,
                            fingerprint *by);

/* ---- Restart ---- */

/* Returns the buffer to which changes of group timers are appended as framed records. The caller
 * writes it to the journal and resets it. */
struct buf *dispatch_timer_records(struct dispatch *dispatcher);

/* Restores a group timer from the snapshot or the journal. The last record of a group wins. Must be
 * called before the first DISPATCH_CONFIG. */
void dispatch_restore_timer(struct dispatch *dispatcher, const struct alert_timer *timer);

/* Appends the timers of at most groups_max groups as framed records, starting at *cursor. Returns
 * true if groups remain. A group that is being flushed is recorded as due now, because the flush
 * may fail. Also works after DISPATCH_STOP. */
bool dispatch_snapshot_timers(const struct dispatch *dispatcher, mono_ms now, struct wire_time wall,
                              size_t *cursor, size_t groups_max, struct buf *out);

/* ---- Views, for other threads ---- */

/* An alert as API clients see it at the time of the view. */
struct dispatch_alert_row {
    const struct alert *alert; /* Retained. Its times may be stale; use the two below. */
    struct wire_time ends_at, updated_at;
    struct alert_period ack_period; /* See alert_reports_ack_period(). */
    wall_ms began_at, stale_until;  /* See struct alert_slot. */
    wall_ms no_data_since;          /* Set only if it is held. See alert_reports_no_data_since(). */
    fingerprint inhibited_by;
    const struct str *silenced_by;  /* Silence IDs, in order. */
    const struct route_set *routes; /* NULL if the alert is not routed yet. */
    uint32_t silenced_by_count;
    bool stale;
    bool inhibited;
};
struct dispatch_group_row {
    const struct route *route;
    struct labels labels;
    struct str key;
    const uint32_t *alerts; /* Indexes in dispatch_view.alerts. */
    size_t alerts_count;
    const struct str *muted_by; /* Time intervals that mute the route at the time of the view. */
    size_t muted_by_count;
};

/* An immutable, reference-counted snapshot of all alerts and groups. */
struct dispatch_view {
    struct refcount refs;
    struct wire_time now;
    struct route_tree *routes;          /* Retained. */
    struct notify_receivers *receivers; /* Retained. */
    struct dispatch_alert_row *alerts;  /* In no particular order. */
    size_t alerts_count;

    /* In no particular order; NULL if not requested. Groups of derived routes are omitted. */
    struct dispatch_group_row *groups;
    size_t groups_count;
    struct arena arena;
    uint64_t version;
    size_t pinned_bytes; /* An estimate of the memory that the view keeps alive beside its rows. */
};

/* Does one slice of the matching of silences, of which dispatch_view() does little. *cursor starts
 * at 0. Returns true if more remains. */
bool dispatch_prepare_view(struct dispatch *dispatcher, struct wire_time now, uint32_t *cursor);

/* Estimates the memory that is missing for the next view, after dispatch_prepare_view(). */
size_t dispatch_view_growth_bytes(const struct dispatch *dispatcher);

/* Returns a view of the current state, including groups if requested, or NULL before the first
 * configuration. The previous view is reused if nothing has changed. The caller must release it. */
struct dispatch_view *dispatch_view(struct dispatch *dispatcher, struct wire_time now, bool groups);

/* Returns the alert row rows[i], for a loop over `count` rows, and prefetches what the next ones
 * point to. The order of a group is unrelated to that in memory. */
const struct dispatch_alert_row *dispatch_view_visit(const struct dispatch_view *view,
                                                     const uint32_t *rows, size_t i, size_t count);

/* Drops a reference, on any thread. view may be NULL. */
void dispatch_view_release(struct dispatch_view *view);

#endif
