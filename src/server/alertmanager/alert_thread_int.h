/* What the files of the alert thread share: alert_thread.c is the thread, api_backend.c answers the API, gossip_thread.c has a side there.
 *
 * Thread: the alert thread. */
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
    struct mesh_thread *mesh;        /* NULL: no cluster */
    struct event_recorder *recorder; /* NULL: none */
    struct loop *loop;
    struct thread thread;
    struct mailbox *inbox;
    struct mail_bundle results; /* the send thread's, of its turn */
    struct keeper *keeper;
    struct disk_thread *disk;
    struct disk_mail disk_mail[KEEPER_JOBS];
    struct loop_call turn;
    bool turn_due;
    struct loop_timer step_timer, turn_timer, claims_timer, stop_timer;
    mono_ms turn_told; /* when the mesh was last told that a turn comes */
    bool
        has_upstream; /* members that know nothing of claims, and send and hear the log by chance */
    mono_ms logged_at,
        show_at; /* the last notification of ours; when they are shown it, before their turn comes. 0: not */
    uint64_t pauses; /* that the dispatcher knows of */
    /* Where answers are worked on that take long: sums over all alerts, walks through the history. However many pages are open, no
     * notification waits for them. */
    struct loop_thread reader;
    struct history_log *history;
    struct event_lines events;
    bool begun;                                                /* a configuration has come */
    struct loop_timer round_timer, soon_timer, newcomer_timer; /* periodic.c */
    struct node_cards *cards;
    mono_ms clock_holds; /* until when the time that most replicas last agreed on does */
    bool
        clock_compared; /* there has been such a time; before, it is this machine's at the start that holds */
    int64_t clock_off_ms; /* that the log knows of */
    uint64_t config_hash;
    struct claim_outbox claims;
    mono_ms claims_sent;             /* when a batch went last */
    struct api_ask **groups_waiting; /* until the dispatcher has loaded */
    size_t groups_waiting_count, groups_waiting_capacity;
    struct alert_mail *applying; /* a configuration whose alerts are being routed */
    struct lock lock;            /* guards trouble. Rank: leaf */
    struct buf trouble;
};

struct keeper_now alert_thread_now(struct alert_thread *t);
/* Performs what the keeper has decided, and has the turn ended. */
void alert_thread_perform(struct alert_thread *t);
void alert_thread_arm(struct alert_thread *t, struct loop_timer *timer,
                      mono_ms due); /* or stops it, if that is never */
void alert_thread_cluster(struct alert_thread *t, struct arena *a, struct api_cluster *out);

/* Rounds (periodic.c): every 15 s the other replicas hear how this one is. */
void alert_rounds_begin(struct alert_thread *t);
void alert_rounds_soon(
    struct alert_thread *t); /* what others were told of this replica has changed */
void alert_rounds_newcomer(
    struct alert_thread *t); /* whoever is new hears how this one is, and what its rules say */
void alert_rounds_clock(struct alert_thread *t); /* another replica's clock was heard */
void alert_rounds_end(struct alert_thread *t);   /* says good-bye */
void alert_rounds_nodes(struct alert_thread *t, struct api_ask *q);

void alert_thread_answer_unavailable(struct api_ask *q);
void alert_thread_handle_ask(struct alert_thread *t, struct api_ask *q);
void alert_thread_answer_groups(
    struct alert_thread *t,
    bool stopping); /* who waits for the dispatcher to have loaded, if it has */
void alert_thread_answer_kept(struct keeper_ask *ask);

#endif
