/* The state of the alert thread, shared by alert_thread.c and api_backend.c. Unless noted,
 * everything here must be used on the alert thread. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_ALERT_THREAD_INT_H
#define TOCSIN_SERVER_ALERTMANAGER_ALERT_THREAD_INT_H

#include "base/lock.h"
#include "cluster/replica.h"
#include "io/os/loop.h"
#include "io/os/mailbox.h"
#include "io/os/thread.h"
#include "server/alertmanager/alert_thread.h"
#include "server/alertmanager/disk_thread.h"
#include "server/alertmanager/history_log.h"

struct alert_thread {
    const struct process *process;
    struct send_thread *send;
    struct gossip_thread *gossip;    /* NULL if clustering is disabled. */
    struct event_recorder *recorder; /* NULL if the event recorder is disabled. */
    struct shadow_thread *shadow;    /* NULL unless the server is a shadow. */
    struct loop *loop;
    struct thread thread;
    struct mailbox *inbox;
    unsigned inbox_slices; /* The loop iterations for which step_timer has been due. */

    /* API requests other than alerts. Each mailbox gets a slice of every loop iteration, so a
     * backlog in one does not delay the messages of another. */
    struct mailbox *reads, *writes;

    /* Owned by the send thread, which collects the results of one loop iteration here. */
    struct mailbox_batch results;
    struct replica *replica;
    struct alert_engine *engine; /* The replica's engine, for reading. */
    struct disk_thread *disk;
    struct disk_stats disk_stats; /* Written by the disk thread. */
    struct disk_message disk_message[ENGINE_JOB_KINDS];
    struct loop_call iteration_end;
    bool iteration_end_due;
    struct loop_timer step_timer, stop_timer, safe_mode_timer;
    struct gauge safe_mode, clean_start; /* Any thread may read them. */

    struct mutex failing_lock; /* Protects failing, which any thread may read. Rank 9. */
    struct builtin_failing_receivers failing;

    struct history_log *history;
    struct event_lines events;
    struct compiled_config *config; /* A reference to the latest one. NULL before the first. */
    bool has_alertmanager_peers;

    /* API requests that wait until the dispatcher has routed all alerts. */
    struct api_op **groups_waiting;
    size_t groups_waiting_count, groups_waiting_capacity;
    struct alert_message *applying; /* The configuration whose alerts are being routed. */
};

/* Returns the loop's monotonic time and the wall-clock time. */
struct engine_time alert_thread_now(struct alert_thread *thread);

/* Passes an event to the replica, performs the effects and schedules the end-of-iteration work. */
void alert_thread_step(struct alert_thread *thread, struct replica_event event);

/* Queues the next slice of a read request behind the other reads. Returns false during shutdown. */
bool alert_thread_continue_read(struct alert_thread *thread,
                                void (*run)(struct alert_thread *thread, void *arg), void *arg);

/* The API backend (api_backend.c). */
void alert_thread_respond_unavailable(struct api_op *op);
void alert_thread_handle_request(struct alert_thread *thread, struct api_op *op);

/* Responds to the waiting requests for alert groups if the dispatcher has loaded. If stopping is
 * set, they fail instead. */
void alert_thread_respond_groups(struct alert_thread *thread, bool stopping);

/* Completes the API request behind a finished engine request. */
void alert_thread_respond_write(struct engine_request *request);

#endif
