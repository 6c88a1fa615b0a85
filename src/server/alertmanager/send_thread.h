/* The send thread passes notification attempts to the sender processes (server/sender/pool.h),
 * and posts the results to the alert thread.
 *
 * The main thread starts and stops it. The alert thread submits and cancels attempts. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_SEND_THREAD_H
#define TOCSIN_SERVER_ALERTMANAGER_SEND_THREAD_H

#include "notify/pipeline/pipeline.h"
#include "server/alertmanager/alert_thread.h"
#include "server/runtime/process.h"
#include "server/sender/pool.h"

struct send_thread;

/* Starts the thread. *alerts must be set before the first attempt. `fatal` is called with `arg` if
 * the server must exit. Returns NULL with err set on failure. */
MUST_CHECK struct send_thread *send_thread_start(const struct process *process,
                                                 struct alert_thread *const *alerts,
                                                 void (*fatal)(void *arg), void *arg,
                                                 struct err *err);

/* Queues an attempt and takes over its references to the notification and the receivers. */
void send_thread_attempt(struct send_thread *sender, const struct notify_attempt *attempt);

/* Like send_thread_attempt(), for a test notification. It completes the report, on any thread. */
struct test_report;
void send_thread_test(struct send_thread *sender, const struct notify_attempt *attempt,
                      struct test_report *report);

/* Cancels an attempt. If unless_sent is set, an attempt whose request has already been sent
 * continues. */
void send_thread_cancel(struct send_thread *sender, uint64_t attempt, bool unless_sent);

/* Returns the pool, which the thread owns. It may be called on any thread. */
struct sender_pool *send_thread_pool(const struct send_thread *sender);

/* Returns the number of attempts without a posted result. It may be called on any thread. */
size_t send_thread_in_flight(const struct send_thread *sender);

/* Joins the thread and cancels the attempts in flight. sender may be NULL. */
void send_thread_stop(struct send_thread *sender);

/* Frees a stopped thread once no other thread can post to it. sender may be NULL. */
void send_thread_free(struct send_thread *sender);

#endif
