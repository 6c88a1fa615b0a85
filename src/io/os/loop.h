/* A single-threaded event loop on libuv, with timers, file descriptor polling and queued calls.
 *
 * Timers are kept in one heap (base/heap.h). Arming is cheap, timers with equal deadlines fire in
 * the order in which they were armed, and a timer may be freed as soon as it is stopped. An idle
 * loop causes no wake-ups unless it is monitored.
 *
 * Loop lag is the time spent in the callbacks of one iteration, which is how long an event may have
 * waited.
 *
 * Unless stated otherwise, call these functions on the owner thread: the thread in loop_run(), or
 * the thread that sets the loop up before it runs. */
#ifndef TOCSIN_IO_OS_LOOP_H
#define TOCSIN_IO_OS_LOOP_H

#include "base/clock.h"
#include "base/heap.h"
#include "base/str.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

struct loop;
struct uv_loop_s;

/* Creates a loop. If the system cannot provide the descriptors, logs an error with name and exits
 * the process. */
struct loop *loop_new(const char *name);

/* Creates a loop that must never block, and records its lag in tocsin_loop_lag_seconds. */
struct loop *loop_new_timed(const char *name);

/* Works like loop_new_timed(). While this loop runs, it also records its progress, so that health
 * checks fail if it stalls (see progress.h). name must have static storage. */
struct loop *loop_new_monitored(const char *name);

/* Frees a loop that is not running. Its polls and mailboxes must already be freed. loop may be
 * NULL. */
void loop_free(struct loop *loop);

/* Runs the loop until loop_stop() is called. The loop may be run again afterwards. */
void loop_run(struct loop *loop);

/* Stops the loop after the current iteration. May be called on any thread. */
void loop_stop(struct loop *loop);

/* Runs one iteration, for tests and startup. Waits up to timeout_ms for an event, or indefinitely
 * if it is -1. */
void loop_run_once(struct loop *loop, int64_t timeout_ms);

/* Returns the monotonic time, which is cached for the duration of a callback. */
mono_ms loop_now(struct loop *loop);

/* Returns the libuv loop. Only code in io/ may use it. */
struct uv_loop_s *loop_uv(struct loop *loop);

/* Marks the start of an iteration for the lag metric. Every libuv callback in io/ calls this first.
 */
void loop_iteration_begin(struct loop *loop);

/* A caller-owned timer. Initialize it to zero and set fire before arming it. A periodic timer is
 * rearmed before it fires, and missed periods are skipped. */
struct loop_timer {
    struct timer_entry entry;
    void (*fire)(void *arg);
    void *arg;
    int64_t period_ms; /* This is 0 for a one-shot timer. */
};

/* These arm the timer, and replace its previous deadline and period. */
void loop_timer_at(struct loop *loop, struct loop_timer *timer, mono_ms deadline);
void loop_timer_in(struct loop *loop, struct loop_timer *timer, int64_t delay_ms);
void loop_timer_every(struct loop *loop, struct loop_timer *timer, int64_t period_ms);

/* Disarms the timer if it is armed. */
void loop_timer_stop(struct loop *loop, struct loop_timer *timer);

/* A caller-owned queued call. It must stay valid, and must not be queued again, until it has run.
 */
struct loop_call {
    struct loop_call *next;
    void (*run)(void *arg);
    void *arg;
};

/* Runs the call in this iteration, after the current callback. */
void loop_defer(struct loop *loop, struct loop_call *call);

/* Runs the call after all other work of this iteration, before the loop sleeps. */
void loop_at_iteration_end(struct loop *loop, struct loop_call *call);

/* Runs the call on the loop's thread. May be called on any thread. */
void loop_post(struct loop *loop, struct loop_call *call);

/* Withdraws a posted call that has not run yet. loop_post() must have returned. */
void loop_post_cancel(struct loop *loop, struct loop_call *call);

/* A caller-owned signal from any thread to a loop. Set run and arg before adding it. Wake-ups are
 * merged, and each iteration runs a waker at most once. */
struct loop_waker {
    void (*run)(void *arg);
    void *arg;
    struct loop *loop;
    _Atomic enum loop_wake_state { LOOP_WAKE_NONE, LOOP_WAKE_DEFERRED, LOOP_WAKE_SENT } state;
    TAILQ_ENTRY(loop_waker) entry;
};
void loop_waker_add(struct loop *loop, struct loop_waker *waker);
void loop_waker_remove(struct loop_waker *waker);

/* May be called on any thread. The waker may be freed as soon as it has begun to run. */
void loop_wake(struct loop_waker *waker);

/* Like loop_wake(), but the waker runs only once the loop is awake for another reason. That is
 * before any timer, and before the wakers that were added after it. */
void loop_wake_later(struct loop_waker *waker);

/* Events for polling a file descriptor. The caller owns the descriptor and must free the poll
 * before closing it. */
enum { LOOP_READ = 1, LOOP_WRITE = 2, LOOP_HANGUP = 4 };
struct loop_poll;

/* Creates a poll that watches no events yet. */
struct loop_poll *loop_poll_new(struct loop *loop, int fd,
                                void (*ready)(void *arg, unsigned events), void *arg);

/* Sets the events to watch. 0 pauses polling. */
void loop_poll_set(struct loop_poll *poll, unsigned events);

/* Frees the poll; ready is not called again. poll may be NULL. */
void loop_poll_free(struct loop_poll *poll);

#endif
