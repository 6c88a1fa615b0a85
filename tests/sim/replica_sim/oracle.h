/* The oracle checks the guarantees of docs/concepts/guarantees.md. It knows what the sources and
 * users have sent, what the receiver has accepted, which faults were active, and what each
 * replica's API lists. It never looks at gossip messages, files or internal state.
 *
 * It has three layers:
 *
 * - knowledge.c tracks the updates that each replica must have, because it received them itself or
 *   because replication has had enough time.
 * - check_state.c derives what each replica must list, and compares that with its API.
 * - check_notifications.c derives what must and must not be sent.
 *
 * Between "must" and "must not", any behaviour is accepted. The guarantees page must state every
 * case in which the oracle accepts a missed, false or duplicate notification. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_ORACLE_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_ORACLE_H

#include "sim.h"

/* ---- Observations ---- */

/* Creates s->oracle in the arena of the run. */
void oracle_start(struct sim *s);

/* Updates the expectations and checks every replica. It must be called every TICK_MS. */
void oracle_tick(struct sim *s);

void oracle_fault_began(struct sim *s);
/* The process starts now, or resumes from a suspension that began at since_ms. */
void oracle_node_awake(struct sim *s, struct node *n, int64_t since_ms);
void oracle_node_down(struct sim *s, struct node *n);
void oracle_node_reloads(struct sim *s, const struct node *n);
void oracle_report_received(struct sim *s, struct node *n, size_t source, const struct report *r);
void oracle_silence_confirmed(struct sim *s, struct node *n, size_t silence);

/* Checks a message that is being sent, and sets m->number if the receiver accepts it. */
void oracle_attempt_started(struct sim *s, struct message *m, bool accepted);

/* `succeeded` is set if the sender learns that its message was accepted. */
void oracle_attempt_ended(struct sim *s, const struct message *m, bool succeeded);

/* Returns NULL if all replicas run and list the same members, alerts, silences and notifications.
 * Otherwise it returns a description of one difference. */
const char *oracle_difference(struct sim *s);

/* ---- Time limits. The guarantees page states each of them. ---- */

enum {
    BROADCAST_MS = 5000,  /* An update reaches the peers over a healthy network. */
    REPAIR_MS = 60000,    /* Connected replicas repair lost alert updates and their membership. */
    CONVERGE_MS = 300000, /* All state is identical after the last fault. */
    DURABLE_MS = 2500,    /* An alert or a notification log entry reaches a healthy disk. */
    MARGIN_MS = 2 * TICK_MS, /* The oracle makes no claim this close to an end time. */
};

/* ---- Knowledge (knowledge.c) ---- */

/* What one replica must have of a fact. It may have a later version. */
struct knowledge {
    uint64_t version; /* 0 if the replica need not have any. */
    int64_t since_ms;
    bool first_hand; /* The update did not come from a peer. */
    bool reported;   /* A client has sent it to this replica, possibly after a peer did. */
    /* The version is an old resolution, which only a replica that has the alert fetches. */
    bool on_demand;
    bool synced; /* The replica has confirmed that this version is on its disk. */

    /* For a report: the time until which the replica's copy is valid, and its last change. */
    wall_ms ends_at;
    int64_t renewed_ms;
};

/* A piece of replicated state whose versions increase. */
struct fact {
    uint64_t version;
    bool broadcast; /* The latest version is a change, so that it was sent to the peers at once. */
    struct knowledge at[NODES_MAX];
};

/* The reports of one source about one alert. A new version begins whenever the state changes. */
struct source_fact {
    struct fact fact;
    enum report_state state;
    bool was_firing;        /* The state before the current one was REPORT_FIRING. */
    bool outdated;          /* The report that arrived last may lose against another one. */
    int64_t created_ms;     /* When the source created its latest report. */
    int64_t changed_ms;     /* When the current version began. */
    wall_ms first_ends_at;  /* The end time of the first report of the current version. */
    wall_ms ends_at;        /* The end time of the report that arrived last. */
    wall_ms latest_ends_at; /* The latest end time of any report. */
};

struct alert_facts {
    struct source_fact sources[SOURCES];
    wall_ms orphan_ends_at;   /* The latest end time from rules whose replica has lost its disk. */
    int64_t last_firing_ms;   /* When a replica last received a pending or firing report. */
    int64_t last_resolved_ms; /* When a replica last received a report of its end. */
    int64_t unopposed_ms;     /* Since when it has fired without any report of its end, or NEVER. */
    wall_ms latest_starts_at; /* The latest start time of any report. */
};

/* What the receiver knows about one alert. */
struct received_alert {
    int64_t firing_ms;   /* When a message last listed it as firing, or LONG_AGO. */
    int64_t logged_ms;   /* When such a message last began or ended, or LONG_AGO. */
    int64_t dropped_ms;  /* When a later message first did not, or NEVER. */
    int64_t resolved_ms; /* When a message that listed it as resolved last ended, or LONG_AGO. */
};

/* The notifications of one group. The version of `log` is the number of the last message. */
struct group_facts {
    struct fact log;
    struct message last;
    unsigned in_flight; /* Accepted messages whose sender has no result yet. */
    bool overlapped;    /* The last message was sent while another was in flight. */
    bool crossed;       /* An earlier log entry may have reached its sender during the attempt. */
    bool unlogged;      /* The sender of the last message did not learn of its success. */
};

/* What must be true of one alert on one replica. Each time is NEVER unless the statement has held
 * continuously since then. */
struct expectation {
    int64_t firing_ms;    /* The alert is firing. */
    int64_t absent_ms;    /* It is not firing. */
    int64_t resolved_ms;  /* It is absent, and no rule group holds it. */
    int64_t muted_ms;     /* It is silenced or inhibited. */
    int64_t acked_ms;     /* It is acknowledged. */
    int64_t due_ms;       /* It is firing and not muted, and the replica can send. */
    int64_t unacked_ms;   /* It is due and not acknowledged. */
    int64_t resolving_ms; /* It is resolved after it was due, and the replica can send. */

    int64_t last_due_ms;        /* When it was last due, unless it may have been muted since. */
    wall_ms earliest_starts_at; /* The earliest start time reported since it was last absent. */
    wall_ms previous_starts_at; /* The value of earliest_starts_at before it became absent. */
};

struct oracle {
    struct alert_facts alerts[ALERTS];
    struct fact silences[SILENCES_MAX]; /* A version is the time of the write. */
    struct group_facts groups[GROUPS];
    struct received_alert received[ALERTS];
    struct expectation expected[NODES_MAX][ALERTS];

    /* Since when two replicas have been awake and able to reach each other, or NEVER. */
    int64_t linked_ms[NODES_MAX][NODES_MAX];

    /* When each replica last had a disk fault, last may have held up its peers, and last could not
     * deliver. */
    int64_t disk_fault_ms[NODES_MAX], unresponsive_ms[NODES_MAX], failing_ms[NODES_MAX];

    /* Until when each replica's disk shows that an earlier process was running, or LONG_AGO. */
    int64_t stopped_ms[NODES_MAX];

    /* When each replica last started or was suspended. It knows only the peers that were running then. */
    int64_t away_ms[NODES_MAX];
};

/* Passes knowledge between the replicas that have been connected for long enough. */
void knowledge_spread(struct sim *s);

/* Records that the replica has produced the fact's latest version, or received it from a client. */
void knowledge_learn(struct sim *s, struct fact *f, const struct node *n);

/* Returns true if the replica must have the fact's latest version. */
static inline bool knowledge_is_current(const struct fact *f, const struct node *n)
{
    return f->at[n->index].version == f->version;
}

/* Returns true if wrong clocks may have affected the order of updates after since_ms. */
bool knowledge_order_is_uncertain(const struct sim *s, int64_t since_ms);

/* ---- Checks ---- */

/* Brings the expectations for one alert up to date (check_state.c). */
void expectations_update(struct sim *s, const struct node *n, size_t alert);

/* Returns how long a replica that can send may take to notify a change. */
int64_t notification_limit_ms(const struct scenario *c);

/* Checks that no notification is overdue on this replica (check_notifications.c). */
void check_overdue_notifications(struct sim *s, const struct node *n);

#endif
