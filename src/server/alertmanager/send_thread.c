/* The send thread renders and sends notifications. Attempts and cancellations share one mailbox, so
 * a cancellation never overtakes its attempt. */
#include "server/alertmanager/send_thread.h"

#include "base/mem.h"
#include "base/version.h"
#include "dispatch/notify/notify_io.h"
#include "dispatch/notify/test_report.h"
#include "io/http_client/http_client.h"
#include "io/os/loop_thread.h"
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
    struct notify_io *io;
    struct alert_thread *const *alerts;
    atomic_size_t in_flight;
    size_t results_count; /* The number of results in the current loop iteration. */
    struct loop_call iteration_end;
};

static const struct receiver_env *env_of(struct notify_receivers *receivers)
{
    return &compiled_config_of(receivers)->env;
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
    if (message->unless_sent)
        notify_io_withdraw(sender->io, message->id);
    else if (message->cancel)
        notify_io_cancel(sender->io, message->id);
    else if (message->report)
        notify_io_test(sender->io, &message->attempt, message->report);
    else
        notify_io_attempt(sender->io, &message->attempt);
    mem_free(message);
}

struct send_thread *send_thread_start(const struct process *process,
                                      struct alert_thread *const *alerts, struct err *err)
{
    struct send_thread *sender = MEM_NEW(struct send_thread);
    sender->alerts = alerts;
    sender->iteration_end = (struct loop_call){ .run = post_results, .arg = sender };
    sender->loop = loop_new_monitored("notify");
    sender->inbox = mailbox_new(sender->loop, "notify", INBOX_MAX, deliver, sender);
    sender->io = notify_io_new(
        sender->loop,
        &(struct notify_io_options){ .user_agent = STR("Alertmanager/" VERSION_OF_ALERTMANAGER),
                                     .render_only = options_is_shadow(process->options),
                                     .env = env_of,
                                     .result = on_result,
                                     .arg = sender });

    metric_registry_add(process->registry, http_client_metric_descs, http_client_metric_descs_count,
                        http_client_stats(notify_io_client(sender->io)), NULL, NULL);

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
    notify_io_free(sender->io);
    post_results(sender); /* Post the results of the attempts that were just cancelled. */
}

void send_thread_free(struct send_thread *sender)
{
    if (!sender)
        return;
    mailbox_free(sender->inbox);
    loop_free(sender->loop);
    mem_free(sender);
}
