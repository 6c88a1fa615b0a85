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
    struct loop_call turn_end;
};

static const struct receiver_env *env_of(struct notify_receivers *r)
{
    return &compiled_config_of(r)->env;
}

static void on_result(void *arg, struct notify_result *r)
{
    struct send_thread *s = arg;
    alert_thread_result(*s->alerts, r);
    if (s->results_count++ == 0)
        loop_at_iteration_end(s->loop, &s->turn_end);
}

/* Posts the results of a loop iteration to the alert thread as one batch. */
static void post_results(void *arg)
{
    struct send_thread *s = arg;
    if (s->results_count == 0)
        return;
    alert_thread_results_end(*s->alerts);
    atomic_fetch_sub(&s->in_flight, s->results_count);
    s->results_count = 0;
}

static void deliver(void *arg, struct mailbox_message *m)
{
    struct send_thread *s = arg;
    struct send_message *envelope = container_of(m, struct send_message, envelope);
    if (envelope->unless_sent)
        notify_io_withdraw(s->io, envelope->id);
    else if (envelope->cancel)
        notify_io_cancel(s->io, envelope->id);
    else if (envelope->report)
        notify_io_test(s->io, &envelope->attempt, envelope->report);
    else
        notify_io_attempt(s->io, &envelope->attempt);
    mem_free(envelope);
}

struct send_thread *send_thread_start(const struct process *p, struct alert_thread *const *alerts,
                                      struct err *err)
{
    struct send_thread *s = MEM_NEW(struct send_thread);
    s->alerts = alerts;
    s->turn_end = (struct loop_call){ .run = post_results, .arg = s };
    s->loop = loop_new_monitored("notify");
    s->inbox = mailbox_new(s->loop, "notify", INBOX_MAX, deliver, s);
    s->io = notify_io_new(s->loop, &(struct notify_io_options){
                                       .user_agent = STR("Alertmanager/" VERSION_OF_ALERTMANAGER),
                                       .env = env_of,
                                       .result = on_result,
                                       .arg = s });

    metric_registry_add(p->registry, http_client_metric_descs, http_client_metric_descs_count,
                        http_client_stats(notify_io_client(s->io)), NULL, NULL);

    if (loop_thread_start(&s->thread, "notify", s->loop, err))
        return s;
    send_thread_stop(s);
    send_thread_free(s);
    return NULL;
}

void send_thread_attempt(struct send_thread *s, const struct notify_attempt *a)
{
    struct send_message *m = MEM_NEW(struct send_message);
    m->attempt = *a;
    atomic_fetch_add(&s->in_flight, 1);

    /* The inbox limit does not apply. The number of attempts is bounded by the groups, which wait
     * for their results. */
    if (mailbox_post_response(s->inbox, &m->envelope))
        return;

    notification_release(m->attempt.n);
    notify_receivers_release(m->attempt.receivers);
    mem_free(m);
    atomic_fetch_sub(&s->in_flight, 1);
}

void send_thread_test(struct send_thread *s, const struct notify_attempt *a,
                      struct test_report *report)
{
    struct send_message *m = MEM_NEW(struct send_message);
    m->attempt = *a;
    m->report = report;
    if (mailbox_post_response(s->inbox, &m->envelope))
        return;

    notification_release(a->n);
    notify_receivers_release(a->receivers);
    mem_free(m);
    report->error = STR("the server is shutting down");
    report->done(report);
}

void send_thread_cancel(struct send_thread *s, uint64_t attempt, bool unless_sent)
{
    struct send_message *m = MEM_NEW(struct send_message);
    m->cancel = true;
    m->unless_sent = unless_sent;
    m->id = attempt;
    if (!mailbox_post_response(s->inbox, &m->envelope))
        mem_free(m);
}

size_t send_thread_in_flight(const struct send_thread *s)
{
    return atomic_load(&s->in_flight);
}

void send_thread_stop(struct send_thread *s)
{
    if (!s)
        return;
    loop_thread_stop(&s->thread);
    mailbox_close(s->inbox);
    notify_io_free(s->io);
    post_results(s); /* Post the results of the attempts that were just cancelled. */
}

void send_thread_free(struct send_thread *s)
{
    if (!s)
        return;
    mailbox_free(s->inbox);
    loop_free(s->loop);
    mem_free(s);
}
