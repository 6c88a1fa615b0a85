/* The alert thread: it runs the keeper (cluster/engine.h), which owns the alert store, silences, notification log, inhibition and
 * dispatch. Everybody else asks it by mail: the API (server/api/backend.h), the send thread (results), the disk thread (what is written),
 * the mesh (what peers say), main (a new configuration). It never waits for any of them.
 *
 * Thread: start and stop on main; the posting functions on any. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_ALERT_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_ALERT_THREAD_H

#include "dispatch/dispatch.h"
#include "dispatch/nflog/lease.h"
#include "dispatch/notify/pipeline.h"
#include "server/api/backend.h"
#include "server/lifecycle/process.h"

#include <stdbool.h>

struct alert_thread;
struct event_recorder;
struct mesh_thread;
struct send_thread;

/* Reads the directory and starts the thread; its effects go to the other three. Without a mesh it is settled and alone from the start,
 * without a recorder nobody wants to know what happens. Errors: those of keeper_open(). */
MUST_CHECK struct alert_thread *alert_thread_start(const struct process *p,
                                                   struct send_thread *send,
                                                   struct mesh_thread *mesh,
                                                   struct event_recorder *recorder,
                                                   struct err *err);
/* A new configuration; main keeps it alive until `applied` has been called (on the alert thread, once all stored alerts are
 * routed) or the thread has stopped. */
void alert_thread_configure(struct alert_thread *t, const struct dispatch_config *config,
                            void (*applied)(void *arg), void *arg);
void alert_thread_ask(struct alert_thread *t, struct api_ask *q); /* any thread */
/* On the send thread. Copied; results are not seen before alert_thread_results_end(), which wakes the alert thread once. */
void alert_thread_result(struct alert_thread *t, struct notify_result *r);
void alert_thread_results_end(struct alert_thread *t);
/* From the mesh. Bytes are copied. */
void alert_thread_members(struct alert_thread *t, const struct claim_members *members,
                          bool settled);
void alert_thread_deliver(struct alert_thread *t, struct str key, struct str bytes);
void alert_thread_heard(
    struct alert_thread *t,
    uint64_t id); /* what was delivered before is the answer to mesh_thread_hear() */
/* Has `run` called on the alert thread; false once that has stopped. Any thread. */
MUST_CHECK bool alert_thread_call(struct alert_thread *t,
                                  void (*run)(struct alert_thread *t, void *arg), void *arg);

/* Would a silence be accepted now? If not, `why` gets the reason. An idle node's disk is tried by the way. Any thread. */
bool alert_thread_is_ready(struct alert_thread *t, struct buf *why);

/* No more flushes begin; what is in flight may still end and is recorded. */
void alert_thread_quiesce(struct alert_thread *t);
/* Final snapshots are written; joins. Asks that are still waiting are answered with ERR_UNAVAILABLE. */
void alert_thread_stop(struct alert_thread *t);
void alert_thread_free(struct alert_thread *t);

#endif
