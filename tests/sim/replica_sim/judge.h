/* The internals of the judge, which checks a history against the notification guarantee.
 *
 * One run of Alertmanager would prove little, because its result depends on the phase of its timers
 * and on which packets are lost. The model therefore describes all possible runs. For each replica
 * it derives the periods in which a statement must hold and those in which it may hold. A
 * notification is required if every run sends it, and is forbidden if no run does.
 *
 *      model_cluster.c     when replicas can send, how long they wait, which writes they have
 *      model_alerts.c      when alerts fire and are muted
 *      model_acks.c        how long acknowledgements and escalations last
 *      check_required.c    notifications that are missing or late
 *      check_forbidden.c   notifications that are false, early or duplicates
 *      check_muted.c       resolutions that mute_action requires or forbids
 *      check_attempts.c    attempts that overlap, and retries that are slow
 *
 * A report is one sender's post of one alert, and its lifetime is the time until its endsAt. An
 * incident is a period in which the monitored problem really exists. The pager is a route's main
 * receiver, and a page is a notification that lists an alert as firing. A copy is a report that
 * a replica has from its disk or from a peer. One that could not be renewed is stale: it is sent
 * neither as firing nor as resolved.
 *
 * The model follows Alertmanager's documented behaviour. It adds only what tocsin's manual promises
 * to users, such as that a report survives a restart and reaches connected replicas. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_JUDGE_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_JUDGE_H

#include "history.h"

enum {
    GUARANTEE_MS = 5000,   /* A notification may be this much later than Alertmanager's. */
    PROPAGATION_MS = 1000, /* A write reaches connected replicas within this time. */
    RACE_MS = 250,         /* Events that are closer together can be seen in either order. */
    RETRY_MS = 2000,       /* The longest backoff after a first failure. */
    SETTLE_MS = 12000,     /* Alertmanager waits this long for gossip after a start. */
    RECOVERY_MS = 45000,   /* The members agree on the membership this long after a fault. */
};

/* The kinds of replicated writes. */
enum write_kind { WRITE_REPORT, WRITE_SILENCE, WRITE_UNSAVED_SILENCE, WRITE_LOG_ENTRY };

/* One alert on one replica. */
struct alert_model {
    struct periods must_fire;   /* The incident is true, and the latest report says so. */
    struct periods unresolved;  /* A resolved notification would be false. */
    struct periods may_fire;    /* Alertmanager may have the alert as firing. */
    struct periods may_inhibit; /* As may_fire, unless a rule was evaluated without the alert. */
    struct periods may_be_stale;
    struct periods may_be_unresolved; /* It may be firing, stale or forgotten. */
    struct periods fires_on_peer;     /* Only peers are sent the alert, and it must fire there. */
    struct periods must_mute, may_mute;
    struct periods must_suppress; /* The part of must_mute that silences and inhibition cause. */
    struct periods must_ack, may_ack;

    /* As may_fire, but a true resolution on a peer also ends a copy. Alertmanager has no copies. */
    struct periods may_fire_upstream;
};

struct replica_model {
    struct periods awake;       /* The process runs and is not paused. */
    struct periods observing;   /* It is awake with a correct clock, and will remember that. */
    struct periods settled;     /* It has finished waiting for gossip after its start. */
    struct periods wrong_clock; /* Its clock is wrong, or times from a wrong clock are in effect. */
    struct periods data_loss;   /* Writes from before these periods may be lost. */
    struct periods can_send[GROUPS];
    /* When gossip certainly reaches each peer, and when alerts are also replicated to it. */
    struct periods connected[NODES_MAX], sharing[NODES_MAX];
    struct alert_model alerts[ALERTS];
};

struct judge {
    const struct history *history;
    const struct scenario *scenario;
    struct arena *arena;
    struct replica_model replicas[NODES_MAX];
    struct periods wrong_clock; /* The union for all replicas. */

    /* The gaps after which a firing alert is certainly a new incident. */
    struct periods ended[ALERTS];

    /* No flush on any replica can have ended the alert's acknowledgement or escalation. */
    struct periods incident_continues[ALERTS];

    /* The alert may be muted or acknowledged on some replica, which postpones its steps. */
    struct periods may_be_muted_or_acked[ALERTS];
    struct periods may_be_acked[ALERTS]; /* When that ends, its steps may start again. */

    alert_set explain;
    struct verdict verdict;
};

#define FOR_EACH_REPLICA(judge, node) for (size_t node = 0; node < (judge)->scenario->nodes; node++)
#define FOR_EACH_ALERT(alert, set)                                                                 \
    for (size_t alert = 0; alert < ALERTS; alert++)                                                \
        if ((set) & BIT(alert))

static inline double seconds(int64_t ms)
{
    return (double)ms / 1000;
}

/* Returns how long the last replica in the order waits before it sends. */
static inline int64_t longest_peer_wait_ms(const struct scenario *scenario)
{
    return (int64_t)(scenario->nodes - 1) * scenario->peer_timeout_ms;
}

/* Returns the changes of configuration that stop the sharing of alerts. */
static inline fault_set separating_changes(const struct judge *judge)
{
    return judge->scenario->is_combined ? NO_FAULTS : BIT(FAULT_ROLLOUT);
}

/* Returns when a replica next exits, at or after at_ms. */
static inline int64_t next_exit_ms(const struct judge *judge, size_t node, int64_t at_ms)
{
    return periods_next(judge->history->machines[node].running, at_ms).end;
}

/* Returns true if one process of a replica runs from `from` to `to`. */
static inline bool runs_throughout(const struct judge *judge, size_t node, int64_t from, int64_t to)
{
    return periods_cover(judge->history->machines[node].running, from, to);
}

static inline bool lists_firing(const struct message *message, size_t alert)
{
    return message->firing & BIT(alert);
}

static inline bool lists_resolved(const struct message *message, size_t alert)
{
    return message->resolved & BIT(alert);
}

/* Reports that a check has failed for an alert on a replica. */
__attribute__((format(printf, 6, 7))) void judge_fail(struct judge *judge, enum check check,
                                                      size_t node, size_t alert, int64_t at_ms,
                                                      const char *format, ...);

/* Fill in the model. They must be called in this order. */
void model_cluster(struct judge *judge);
void model_alerts(struct judge *judge);
void model_acks(struct judge *judge);

/* The periods in which a statement must hold, and those in which it may hold. */
struct bounds {
    struct periods must, may;
};

/* Returns when a replica has a silence or an acknowledgement that has not expired. */
struct bounds model_silence(const struct judge *judge, const struct silence_history *silence,
                            size_t node);

/* Returns the periods in which a machine has one of these faults. */
struct periods model_faults(const struct judge *judge, size_t node, fault_set kinds);

/* Returns true if any machine has one of these faults at some time from `from` to `to`. */
bool model_has_fault(const struct judge *judge, fault_set kinds, int64_t from, int64_t to);

/* Returns true if no replica is starting, and no fault other than `tolerated` can affect the
 * flushes from `from` to `to`. */
bool model_is_fault_free_except(const struct judge *judge, fault_set tolerated, int64_t from,
                                int64_t to);

/* Returns the number of kinds of fault that can affect a notification at at_ms. */
int model_count_faults(const struct judge *judge, int64_t at_ms);

/* Returns the period in which `node` must have a write that `origin` accepted at at_ms. */
struct period model_has_write(const struct judge *judge, enum write_kind kind, size_t origin,
                              int64_t at_ms, size_t node);

/* Like model_has_write(), for a change to a silence. As in Alertmanager, it counts from the
 * request. It is durable at once only if it was confirmed without a warning. */
struct period model_has_silence(const struct judge *judge, const struct silence_write *write,
                                size_t node);

/* Returns the period in which the replica must have the log entry of a message, or a later one. */
struct period model_has_logged(const struct judge *judge, const struct message *message,
                               size_t node);

/* Returns true if a replica may lose, by `to`, an alert that was resolved at `from`. A reload or a
 * restart builds the groups from the alerts that have not been garbage-collected. */
bool model_may_drop_resolution(const struct judge *judge, size_t node, int64_t from, int64_t to);

/* Returns the longest time from a flush around at_ms until the replica must have sent. */
int64_t model_send_delay_ms(const struct judge *judge, size_t node, int64_t at_ms);

/* Returns the longest time from a change of a group at at_ms until the replica must have sent. */
int64_t model_notify_delay_ms(const struct judge *judge, size_t node, size_t group, int64_t at_ms);

/* Returns the first part of `set` after `from` that lasts for model_notify_delay_ms(), or
 * NO_PERIOD. */
struct period model_first_send_window(const struct judge *judge, size_t node, size_t group,
                                      struct periods set, int64_t from);

/* Returns the earliest time of the flush whose state a message can describe. */
int64_t model_earliest_flush_ms(const struct judge *judge, const struct message *message);

/* Returns the alerts that the receiver of a message may have open before it. That includes pages
 * whose attempt has failed, which may have arrived. */
alert_set model_may_be_open(const struct judge *judge, const struct message *message);

/* Returns the periods in which a sender may refute an end of the alert for an acknowledgement or
 * for steps from given_ms. It has renewed a firing from before that time since a possible end. */
struct periods model_may_refute(const struct judge *judge, size_t alert, int64_t given_ms);

/* Returns the period in which the first firing of an alert certainly refutes every end. */
struct period model_refutes_ends(const struct judge *judge, size_t alert);

/* Returns true if a message resolves an alert, and no sender can refute that end in a period. */
bool model_ends_incident(const struct judge *judge, const struct message *message, size_t alert,
                         struct period during);

/* Returns the alerts of a group. */
alert_set model_members(const struct judge *judge, size_t group);

/* Returns when a firing report expires on a replica that received it at received_ms. */
int64_t model_expiry_ms(const struct judge *judge, const struct report *report,
                        int64_t received_ms);

/* Run the checks. */
void check_required(struct judge *judge);
void check_forbidden(struct judge *judge);
void check_muted(struct judge *judge);
void check_attempts(struct judge *judge);
void check_outcomes(struct judge *judge);

#endif
