/* The state of the supervisor, shared by these files:
 *
 * - supervisor.c starts, monitors and stops the metrics process.
 * - reloads.c hands configurations to the process.
 * - relay.c carries alerts, gossip and HTTP requests.
 *
 * Fields belong to the supervisor's thread unless noted. */
#ifndef TOCSIN_SERVER_SUPERVISOR_SUPERVISOR_INT_H
#define TOCSIN_SERVER_SUPERVISOR_SUPERVISOR_INT_H

#include "base/lock.h"
#include "io/http_server/http_forward.h"
#include "io/os/loop_thread.h"
#include "io/os/process_metrics.h"
#include "server/child/child.h"
#include "server/child/metrics_merge.h"
#include "server/child/policy.h"
#include "server/supervisor/lifecycle.h"
#include "server/supervisor/protocol.h"
#include "server/supervisor/supervisor.h"

#include <semaphore.h>

struct child {
    enum child_state state;
    struct child_process *process; /* NULL in CHILD_NONE. */
    struct channel *channel;
    struct liveness liveness;
    uint64_t reported_bytes, reported_limit_bytes; /* The values of the last MESSAGE_MEMORY. */
    struct memory_demand reported_demand;
    bool stop_requested;
    bool has_groups; /* It has reported its rule groups, which are in supervisor.groups. */
    bool is_copying; /* See MESSAGE_READINESS. */
    size_t invalid_files, missing_files; /* See MESSAGE_READINESS. */
    int64_t settle_ms;                   /* See parent_link_ready(). */
    int64_t ready_ms; /* For how long the process was ready. It is set when it exits. */
};

/* A configuration that no child has accepted or rejected yet. */
struct proposal {
    bool exists;
    bool is_reload; /* It was sent to a child that was ready. */
    struct buf files;
    struct reload_waiter *waiters; /* The requests that wait for the result. */
};

struct supervisor_stats {
    struct gauge up, memory_bytes;
    struct metric_vec *failures;
};

struct supervisor {
    struct supervisor_options options;
    struct loop *loop;
    struct loop_thread thread;
    struct supervisor_stats stats;
    enum supervisor_phase phase;
    struct child child;
    struct process_meter own_meter;
    struct loop_timer tick_timer, memory_timer, restart_timer;
    struct loop_timer overdue_timer, settle_timer, drain_timer;
    uint64_t run;      /* Counts the exits and stalls; see alert_publication.run. */
    struct buf groups; /* The payload of the last MESSAGE_GROUPS. */

    /* The main thread's current request; see supervisor_call(). */
    struct {
        struct loop_call call;
        sem_t resumed;
        const struct file_snapshot *files;
        const struct err *error;
    } main_request;

    struct {
        bool child_failed;
        mono_ms serving_since;

        /* The peers' answers count until these times; see struct startup_state. */
        mono_ms peer_ready_until, shard_ready_until;
        mono_ms shard_faults_until[STARTUP_FAULTS_MAX]; /* By the number that was reported. */

        size_t faults;       /* The result of policy_startup_faults() at the last check. */
        mono_ms answered_at; /* When this replica last reported that it is ready. */

        _Atomic enum startup_wait wait; /* The main thread reads it in report_call. */
        atomic_bool is_report_posted;
        struct loop_call report_call;
    } startup;

    struct {
        struct proposal sent, queued; /* The child is loading the first, and the second is newer. */
        struct buf accepted, alerting_files; /* Encoded file snapshots. */
        struct err newest_error; /* What is known to be wrong with the newest files, or ERR_NONE. */
        struct loop_timer load_timer;
    } reloads;

    struct {
        struct http_forwarder *forwarder;
        struct web_metrics_process web;
        size_t alert_bytes; /* The size of the messages that the alert thread is working on. */
        bool replicas_requested;
        atomic_size_t gossip_bytes; /* Gossip that other threads have posted to this one. */
    } relay;

    struct mutex merge_lock; /* Protects `merge`. Rank 9. */
    struct metrics_merge merge;

    /* Protects the remaining fields, which only the supervisor's thread writes. Rank 9. */
    struct mutex status_lock;
    struct supervisor_status status; /* Without its strings, which are in the buffers below. */
    struct buf last_failure, conditions;
};

/* ---- supervisor.c ---- */

/* Runs `run` on the supervisor's thread and blocks the main thread until supervisor_resume_main()
 * is called, by `run` or later. */
void supervisor_call(struct supervisor *supervisor, void (*run)(void *arg));
void supervisor_resume_main(struct supervisor *supervisor);

/* Sends a message if there is a child that can receive it. */
void supervisor_send(struct supervisor *supervisor, enum message_type type, struct str payload);

/* Returns the part of the startup state that describes the current child. */
struct startup_state supervisor_child_state(const struct supervisor *supervisor);

/* Starts the next child now if it is waiting for its back-off. */
void supervisor_skip_back_off(struct supervisor *supervisor);

/* ---- reloads.c ---- */

void reloads_init(struct supervisor *supervisor);
void reloads_deinit(struct supervisor *supervisor);

/* Sends MESSAGE_START and the configuration to a new child. */
void reloads_start_child(struct supervisor *supervisor);

/* Handle the child's messages. */
void reloads_child_ready(struct supervisor *supervisor, struct str files);
void reloads_child_loaded(struct supervisor *supervisor, struct str result);

/* Completes the requests that wait for the child, which is exiting. */
void reloads_child_lost(struct supervisor *supervisor);

/* ---- relay.c ---- */

/* Fills in supervisor->relay.web. */
void relay_init(struct supervisor *supervisor);

/* Passes a MESSAGE_ALERTS to the alert thread. */
void relay_alerts(struct supervisor *supervisor, struct str message);

/* Passes the configured rule groups on, if the child has reported them. */
void relay_groups(struct supervisor *supervisor);

/* Passes a MESSAGE_RULES to the alert thread. */
void relay_rules(struct supervisor *supervisor, struct str message);

/* Broadcasts a MESSAGE_GOSSIP if its key belongs to the metrics process. */
void relay_gossip_from_child(struct supervisor *supervisor, struct str message);

/* Sends the list of replicas to the child. */
void relay_cluster_state(struct supervisor *supervisor);

/* Asks the other replicas whether they are ready. A reply sets peer_ready_until. */
void relay_ask_peers(struct supervisor *supervisor);

/* Returns true while the channel is not read because the alert thread is behind. */
bool relay_is_paused(const struct supervisor *supervisor);

#endif
