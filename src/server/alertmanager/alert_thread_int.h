/* The state of the alert thread, shared by alert_thread.c, api_backend.c, periodic.c and the parts
 * of gossip_thread.c that run on it. Unless noted, everything here must be used on the alert
 * thread. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_ALERT_THREAD_INT_H
#define TOCSIN_SERVER_ALERTMANAGER_ALERT_THREAD_INT_H

#include "base/lock.h"
#include "cluster/engine.h"
#include "cluster/lease_outbox.h"
#include "io/os/loop.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "io/os/thread.h"
#include "server/alertmanager/alert_thread.h"
#include "server/alertmanager/disk_thread.h"
#include "server/alertmanager/history_log.h"
#include "server/alertmanager/peer_status.h"

struct alert_thread {
    const struct process *process;
    struct send_thread *send;
    struct gossip_thread *gossip;    /* NULL if clustering is disabled. */
    struct event_recorder *recorder; /* NULL if the event recorder is disabled. */
    struct loop *loop;
    struct thread thread;
    struct mailbox *inbox;

    /* Owned by the send thread, which collects the results of one loop iteration here. */
    struct mailbox_batch results;
    struct alert_engine *engine;
    struct disk_thread *disk;
    struct disk_stats disk_stats; /* Written by the disk thread. */
    struct disk_message disk_message[ENGINE_JOB_KINDS];
    struct loop_call iteration_end;
    bool iteration_end_due;
    struct loop_timer step_timer, exchange_timer, leases_timer, stop_timer;

    /* The last time that a state exchange was requested ahead of the end of a peer wait. */
    mono_ms exchanged_at;

    /* Some members are Alertmanagers. They do not support leases and exchange the notification log
     * only by random gossip. */
    bool has_upstream;

    /* logged_at is the time of this node's last notification. show_at is the time to push the log
     * to Alertmanager peers before their peer wait ends, or 0. */
    mono_ms logged_at, push_log_at;
    uint64_t pauses; /* The number of process suspensions that were reported to the dispatcher. */

    /* Runs slow API responses, such as aggregations over all alerts and history scans, so that they
     * never delay a notification. */
    struct loop_thread reader;
    struct history_log *history;
    struct event_lines events;
    bool begun; /* The first configuration has arrived. */
    struct loop_timer round_timer, soon_timer, new_peer_timer; /* Used by periodic.c. */
    struct peer_status_table *peer_status;
    mono_ms cluster_time_until; /* The last cluster time stays valid until this time. */

    /* A cluster time has been established. Until then, the local time at startup is used. */
    bool clock_compared;
    int64_t clock_off_ms; /* The clock offset at the last check, used to log only changes. */
    uint64_t config_hash;
    struct lease_outbox leases;
    mono_ms leases_sent_at; /* The time at which the last batch of lease messages was sent. */

    /* API requests that wait until the dispatcher has routed all alerts. */
    struct api_op **groups_waiting;
    size_t groups_waiting_count, groups_waiting_capacity;
    struct alert_message *applying; /* The configuration whose alerts are being routed. */
};

/* Returns the loop's monotonic time and the cluster time. */
struct engine_time alert_thread_now(struct alert_thread *t);

/* Performs the engine's effects and schedules the end-of-iteration work. */
void alert_thread_perform(struct alert_thread *t);

/* Arms the timer for `due`, or stops it if that is MONO_NEVER. */
void alert_thread_arm(struct alert_thread *t, struct loop_timer *timer, mono_ms due);
void alert_thread_cluster(struct alert_thread *t, struct arena *a, struct api_cluster *out);

/* Starts the periodic tasks (periodic.c), which broadcast this replica's status every 15 seconds.
 */
void periodic_start(struct alert_thread *t);

/* Schedules an early broadcast because this replica's status has changed. */
void periodic_status_changed(struct alert_thread *t);

/* Schedules a broadcast of this replica's status and of its rules' alerts for a new peer. */
void periodic_peer_joined(struct alert_thread *t);

/* Recomputes the cluster time, for example after a peer has reported its clock. */
void periodic_update_clock(struct alert_thread *t);

/* Stops the periodic tasks and announces that this replica is leaving. */
void periodic_stop(struct alert_thread *t);

/* Fills the request's list of nodes. */
void periodic_list_nodes(struct alert_thread *t, struct api_op *q);

/* Returns the limit for each queue of alert records, in bytes. It may be called on any thread. */
size_t alert_queue_bytes_max(const struct process *p);

/* The API backend (api_backend.c). */
void alert_thread_respond_unavailable(struct api_op *q);
void alert_thread_handle_request(struct alert_thread *t, struct api_op *q);

/* Responds to the waiting requests for alert groups if the dispatcher has loaded. If stopping is
 * set, they fail instead. */
void alert_thread_respond_groups(struct alert_thread *t, bool stopping);

/* Completes the API request behind a finished engine request. */
void alert_thread_respond_write(struct engine_request *request);

#endif
