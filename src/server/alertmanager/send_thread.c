/* The send thread runs the pool of senders. Attempts and cancellations share one mailbox, so
 * a cancellation never overtakes its attempt. */
#include "server/alertmanager/send_thread.h"

#include "base/mem.h"
#include "io/os/loop_thread.h"
#include "notify/test_report.h"
#include "server/alertmanager/alert_thread.h"
#include "server/alertmanager/compiled_config.h"

#include <stdatomic.h>

#define INBOX_MAX (1u << 20)

struct send_message {
    struct mailbox_message envelope;
    /* A cancellation of the attempt `id`; see send_thread_cancel(). */
    bool cancel, unless_sent;
    uint64_t id;
    struct notify_attempt attempt;
    struct test_report *report; /* Set for a test notification. */
};

struct send_thread {
    struct loop *loop;
    struct loop_thread thread;
    struct mailbox *inbox;
    struct sender_pool *pool;
    void (*fatal)(void *arg);
    void *fatal_arg;
    struct alert_thread *const *alerts;
    atomic_size_t in_flight;
    size_t results_count; /* The number of results in the current loop iteration. */
    struct loop_call iteration_end;
};

static struct sender_config source_of(struct notify_receivers *receivers)
{
    return compiled_config_of(receivers)->source;
}

static void on_fatal(void *arg)
{
    const struct send_thread *sender = arg;
    sender->fatal(sender->fatal_arg);
}

static void on_result(void *arg, struct notify_result *result)
{
    struct send_thread *sender = arg;
    alert_thread_result(*sender->alerts, result);
    if (sender->results_count++ == 0)
        loop_at_iteration_end(sender->loop, &sender->iteration_end);
}

/* Posts the results of a loop iteration to the alert thread as one batch. */
static void post_results(void *arg)
{
    struct send_thread *sender = arg;
    if (sender->results_count == 0)
        return;
    alert_thread_results_end(*sender->alerts);
    atomic_fetch_sub(&sender->in_flight, sender->results_count);
    sender->results_count = 0;
}

static void deliver(void *arg, struct mailbox_message *envelope)
{
    struct send_thread *sender = arg;
    struct send_message *message = container_of(envelope, struct send_message, envelope);
    if (message->cancel)
        sender_pool_cancel(sender->pool, message->id,
                           message->unless_sent ? SENDER_WITHDRAW : SENDER_CANCEL);
    else
        sender_pool_submit(sender->pool, &message->attempt, message->report);
    mem_free(message);
}

struct send_thread *send_thread_start(const struct process *process,
                                      struct alert_thread *const *alerts, void (*fatal)(void *arg),
                                      void *arg, struct err *err)
{
    struct send_thread *sender = MEM_NEW(struct send_thread);
    sender->alerts = alerts;
    sender->fatal = fatal;
    sender->fatal_arg = arg;
    sender->iteration_end = (struct loop_call){ .run = post_results, .arg = sender };
    sender->loop = loop_new_monitored("notify");
    sender->inbox = mailbox_new(sender->loop, "notify", INBOX_MAX, deliver, sender);
    sender->pool = sender_pool_new(&(struct sender_pool_options){ .loop = sender->loop,
                                                                  .memory = process->memory,
                                                                  .registry = process->registry,
                                                                  .config = source_of,
                                                                  .result = on_result,
                                                                  .fatal = on_fatal,
                                                                  .arg = sender });

    if (loop_thread_start(&sender->thread, "notify", sender->loop, err))
        return sender;
    send_thread_stop(sender);
    send_thread_free(sender);
    return NULL;
}

void send_thread_attempt(struct send_thread *sender, const struct notify_attempt *attempt)
{
    struct send_message *message = MEM_NEW(struct send_message);
    message->attempt = *attempt;
    atomic_fetch_add(&sender->in_flight, 1);

    /* The inbox limit does not apply. The number of attempts is bounded by the groups, which wait
     * for their results. */
    if (mailbox_post_response(sender->inbox, &message->envelope))
        return;

    notification_release(message->attempt.notification);
    notify_receivers_release(message->attempt.receivers);
    mem_free(message);
    atomic_fetch_sub(&sender->in_flight, 1);
}

void send_thread_test(struct send_thread *sender, const struct notify_attempt *attempt,
                      struct test_report *report)
{
    struct send_message *message = MEM_NEW(struct send_message);
    message->attempt = *attempt;
    message->report = report;
    if (mailbox_post_response(sender->inbox, &message->envelope))
        return;

    notification_release(attempt->notification);
    notify_receivers_release(attempt->receivers);
    mem_free(message);
    report->error = STR("the server is shutting down");
    report->done(report);
}

void send_thread_cancel(struct send_thread *sender, uint64_t attempt, bool unless_sent)
{
    struct send_message *message = MEM_NEW(struct send_message);
    message->cancel = true;
    message->unless_sent = unless_sent;
    message->id = attempt;
    if (!mailbox_post_response(sender->inbox, &message->envelope))
        mem_free(message);
}

struct sender_pool *send_thread_pool(const struct send_thread *sender)
{
    return sender->pool;
}

size_t send_thread_in_flight(const struct send_thread *sender)
{
    return atomic_load(&sender->in_flight);
}

void send_thread_stop(struct send_thread *sender)
{
    if (!sender)
        return;
    loop_thread_stop(&sender->thread);
    mailbox_close(sender->inbox);
    sender_pool_stop(sender->pool);
    post_results(sender); /* Post the results of the attempts that were just cancelled. */
}

void send_thread_free(struct send_thread *sender)
{
    if (!sender)
        return;
    sender_pool_free(sender->pool);
    mailbox_free(sender->inbox);
    loop_free(sender->loop);
    mem_free(sender);
}
