/* The send thread: renders and performs attempts (dispatch/notify/notify_io.h) on a loop of its own and posts what came of them to the
 * alert thread. Thread: start and stop on main; attempt and cancel from the alert thread. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_SEND_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_SEND_THREAD_H

#include "dispatch/notify/pipeline.h"
#include "server/alertmanager/alert_thread.h"
#include "server/lifecycle/process.h"

struct send_thread;
/* *alerts is there by the first attempt. */
MUST_CHECK struct send_thread *send_thread_start(const struct process *p,
                                                 struct alert_thread *const *alerts,
                                                 struct err *err);
void send_thread_attempt(struct send_thread *s,
                         const struct notify_attempt *a); /* takes its references over */
void send_thread_cancel(struct send_thread *s, uint64_t attempt, bool unless_left);
size_t send_thread_in_flight(const struct send_thread *s); /* any thread */
void send_thread_stop(
    struct send_thread *s); /* what is in flight ends cancelled; joins; NULL is fine */
void send_thread_free(
    struct send_thread *s); /* after stop, when nobody can post any more; NULL is fine */

#endif
