/* The gossip thread runs the gossip side of the replica (cluster/replica.h) on its own loop.
 * Received data is posted to the alert thread, so merging never delays failure detection.
 *
 * Silences and notification log entries use Alertmanager's wire format. tocsin's own messages, such
 * as alerts and statuses, are exchanged if the cluster has a secret. Without a secret, they are
 * exchanged only if the web API is unauthenticated too (see docs/concepts/security.md).
 *
 * The main thread starts, joins and leaves. The alert thread sends, unless noted. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_GOSSIP_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_GOSSIP_THREAD_H

#include "cluster/replica.h"
#include "server/alertmanager/alert_thread.h"
#include "server/runtime/process.h"

struct gossip_thread;
struct gossip_thread_options {
    /* Called on the gossip thread if joining cannot succeed. The process should exit. */
    void (*fatal)(void *arg);

    /* Keys that belong to another component. Their messages are passed to `other` on the gossip
     * thread. */
    struct str_list other_keys;
    void (*other)(void *arg, struct str key, struct str bytes);
    void *arg;
};

/* Binds the sockets. Nothing is sent before gossip_thread_join(). Returns NULL with err set if, for
 * example, an address cannot be bound or advertised. */
MUST_CHECK struct gossip_thread *gossip_thread_start(const struct process *process,
                                                     const struct gossip_thread_options *options,
                                                     struct err *err);

/* Starts the thread and begins to join the peers. Their messages are delivered to `alerts`. */
MUST_CHECK bool gossip_thread_join(struct gossip_thread *gossip, struct alert_thread *alerts,
                                   struct err *err);

/* Returns true once a peer's state has arrived or all peers have been tried. It may be called on
 * any thread. */
bool gossip_thread_has_joined(struct gossip_thread *gossip);

/* Returns this node's name in the cluster. It may be called on any thread. */
struct str gossip_thread_name(const struct gossip_thread *gossip);

/* Returns true if tocsin's own messages may be exchanged. It may be called on any thread. */
bool gossip_thread_has_extensions(const struct gossip_thread *gossip);

/* Performs a REPLICA_EFFECT_GOSSIP. */
void gossip_thread_perform(struct gossip_thread *gossip, const struct replica_effect *effect);

/* Sends another component's message to the named tocsin peer, or to all if `to` is empty. It may be
 * called on any thread. */
void gossip_thread_send(void *gossip_thread, struct str to, struct str key, struct str bytes);

/* Reloads the key file. On failure, it logs an error and keeps the current keys. */
void gossip_thread_reload(struct gossip_thread *gossip);

/* Leaves the cluster, with a timeout, and joins the thread. gossip may be NULL. The alert thread
 * must still be running, because peers may request state until the end. */
void gossip_thread_leave(struct gossip_thread *gossip);

/* Frees gossip, which may be NULL. The alert thread must have stopped. */
void gossip_thread_free(struct gossip_thread *gossip);

#endif
