/* The mesh thread: gossip's edge on a loop of its own, and the table that ties its keys to the alert thread's states. Failure
 * detection never waits for work here: bytes to merge go to the alert thread by mail.
 *
 * Upstream's records, silences and log entries, travel as upstream has them. Tocsin's own, alerts and claims, travel in a mesh
 * that has a secret; in one that has none only as long as the web API is open as well (docs/security.md).
 *
 * Thread: start, wait, leave on main; the spreading functions on the alert thread; status on any. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_GOSSIP_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_GOSSIP_THREAD_H

#include "server/alertmanager/alert_thread.h"
#include "server/api/backend.h"
#include "server/lifecycle/process.h"

struct mesh_thread;
struct mesh_thread_options {
    void (*fatal)(
        void *arg); /* joining cannot succeed: the process should end. On the mesh thread */
    struct str_list
        other_keys; /* of another part of the process, which broadcasts them. What peers tell comes on the mesh thread */
    void (*other)(void *arg, struct str key, struct str bytes);
    void *arg;
};
/* Binds the sockets; nothing is sent before mesh_thread_join(). Errors: an address that cannot be bound or advertised. */
MUST_CHECK struct mesh_thread *mesh_thread_start(const struct process *p,
                                                 const struct mesh_thread_options *options,
                                                 struct err *err);
/* Begins to join its peers; from now on what they say goes to `alerts`. */
MUST_CHECK bool mesh_thread_join(struct mesh_thread *m, struct alert_thread *alerts,
                                 struct err *err);
bool mesh_thread_has_joined(
    struct mesh_thread *m); /* it has a peer's state, or has tried all; any thread */
struct str mesh_thread_name(const struct mesh_thread *m); /* this node's in the mesh; any thread */
/* relay: heard from a peer and news here. Any thread. */
void mesh_thread_broadcast(struct mesh_thread *m, struct str key, struct str record, bool relay);
void mesh_thread_send(void *mesh_thread, struct str to, struct str key,
                      struct str bytes); /* to: one tocsin member, or empty: all */
void mesh_thread_claim(void *mesh_thread, struct str to,
                       struct str bytes); /* the same, under the key of claims */
/* Asks peers for what was missed; alert_thread_heard(id) when they have told. */
void mesh_thread_hear(struct mesh_thread *m, uint64_t id);
void mesh_thread_before_turn(
    struct mesh_thread
        *m); /* of a notification that waits for it: time to hear what peers have sent */
uint64_t mesh_thread_pauses(const struct mesh_thread *m,
                            mono_ms now); /* gossip_io_pauses(); any thread */
void mesh_thread_status(struct mesh_thread *m, struct arena *a, struct api_cluster *out);
void mesh_thread_reload(struct mesh_thread *m); /* key file */
/* Leaves the cluster (10 s at most) and joins the thread; NULL is fine. The alert thread must still run: peers may ask for
 * state until the end. */
void mesh_thread_leave(struct mesh_thread *m);
void mesh_thread_free(struct mesh_thread *m); /* once the alert thread has stopped; NULL is fine */

#endif
