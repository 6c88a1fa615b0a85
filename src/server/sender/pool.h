/* Runs notification attempts in sender processes, so that a crash, an endless loop or a leak in a
 * template, a client library or a reply parser cannot end the main process.
 *
 * The pool queues the attempts of each integration, starts and monitors the processes, and reports
 * an attempt whose process has failed as a temporary failure. Every attempt has exactly one result.
 * scheduler.h makes the decisions, and server/sender_process.c is the other side.
 *
 * Unless noted, the functions must be called on the thread of the pool's loop. */
#ifndef TOCSIN_SERVER_SENDER_POOL_H
#define TOCSIN_SERVER_SENDER_POOL_H

#include "alert/builtin.h"
#include "io/os/loop.h"
#include "resource/memory_policy.h"
#include "server/sender/protocol.h"

struct sender_pool_options {
    struct loop *loop;
    struct memory_policy *memory;
    struct metric_registry *registry;

    /* Returns the files that these receivers were loaded from, which live as long as they do. */
    struct sender_config (*config)(struct notify_receivers *receivers);

    /* Reports the end of an attempt. The strings in the result are valid only during the call. */
    void (*result)(void *arg, struct notify_result *result);

    /* Reports that the server must exit with an error. The pool has logged the reason. */
    void (*fatal)(void *arg);
    void *arg;
};

struct sender_pool;

/* Creates a pool with a copy of the options. It starts the shared sender once the loop runs. */
struct sender_pool *sender_pool_new(const struct sender_pool_options *options);

/* Cancels all attempts, and runs the loop until the processes have exited, which takes a few
 * seconds at most. No other thread may be running the loop. */
void sender_pool_stop(struct sender_pool *pool);

/* Frees a pool that has been stopped. */
void sender_pool_free(struct sender_pool *pool);

/* Queues an attempt and takes over its references. For a test notification, `report` is not NULL.
 * The pool then chooses the ID and the deadline, and completes the report instead of calling
 * `result`. */
void sender_pool_submit(struct sender_pool *pool, const struct notify_attempt *attempt,
                        struct test_report *report);

/* Cancels an attempt, unless it has finished. `how` is SENDER_CANCEL or SENDER_WITHDRAW. */
void sender_pool_cancel(struct sender_pool *pool, uint64_t id, enum sender_message how);

/* Adds the metrics that the senders last reported to an exposition in the text format. May be
 * called on any thread. */
void sender_pool_add_metrics(struct sender_pool *pool, struct buf *exposition);

/* Describes the latest failure of a sender since the previous call in sentences, in the arena. The
 * result is empty if there was none. Tests do not count. May be called on any thread. */
struct str sender_pool_take_failure(struct sender_pool *pool, struct arena *arena);

/* Likewise describes the recipients that mail servers have rejected. */
struct builtin_rejections sender_pool_take_rejections(struct sender_pool *pool,
                                                      struct arena *arena);

#endif
