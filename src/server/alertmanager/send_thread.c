/* One loop; attempts and cancellations come by mail, in order, so that a cancellation never overtakes its attempt. */
#include "server/alertmanager/send_thread.h"

#include "base/mem.h"
#include "base/version.h"
#include "dispatch/notify/notify_io.h"
#include "io/http_client/http_client.h"
#include "io/os/loop_thread.h"
#include "server/alertmanager/alert_thread.h"
#include "server/alertmanager/compiled_config.h"

#include <stdatomic.h>

#define INBOX_MAX (1u << 20)

struct send_mail {
    struct mail mail;
    bool cancel, unless_left;
    uint64_t id;
    struct notify_attempt attempt;
};

struct send_thread {
    struct loop *loop;
    struct loop_thread thread;
    struct mailbox *inbox;
    struct notify_io *io;
    struct alert_thread *const *alerts;
    atomic_size_t in_flight;
    size_t answered; /* in this turn */
    struct loop_call turn_end;
};

static const struct receiver_env *env_of(struct notify_receivers *r)
{
    return &generation_of(r)->env;
}

static void result(void *arg, struct notify_result *r)
{
    struct send_thread *s = arg;
    alert_thread_result(*s->alerts, r);
    if (s->answered++ == 0)
        loop_at_turn_end(s->loop, &s->turn_end);
}

static void end_turn(void *arg)
{
    struct send_thread *s = arg;
    if (s->answered == 0)
        return;
    alert_thread_results_end(*s->alerts);
    atomic_fetch_sub(&s->in_flight, s->answered);
    s->answered = 0;
}

static void deliver(void *arg, struct mail *m)
{
    struct send_thread *s = arg;
    struct send_mail *mail = container_of(m, struct send_mail, mail);
    if (mail->unless_left)
        notify_io_withdraw(s->io, mail->id);
    else if (mail->cancel)
        notify_io_cancel(s->io, mail->id);
    else
        notify_io_attempt(s->io, &mail->attempt);
    mem_free(mail);
}

struct send_thread *send_thread_start(const struct process *p, struct alert_thread *const *alerts,
                                      struct err *err)
{
    struct send_thread *s = MEM_NEW(struct send_thread);
    s->alerts = alerts;
    s->turn_end = (struct loop_call){ .run = end_turn, .arg = s };
    s->loop = loop_new_timed("send");
    s->inbox = mailbox_new(s->loop, "send", INBOX_MAX, deliver, s);
    s->io = notify_io_new(s->loop, &(struct notify_io_options){
                                       .user_agent = STR("Alertmanager/" VERSION_OF_ALERTMANAGER),
                                       .env = env_of,
                                       .result = result,
                                       .arg = s });
    metric_registry_add(p->registry, http_client_metric_descs, http_client_metric_descs_count,
                        http_client_stats(notify_io_client(s->io)), NULL, NULL);
    if (loop_thread_start(&s->thread, "send", s->loop, err))
        return s;
    send_thread_stop(s);
    send_thread_free(s);
    return NULL;
}

void send_thread_attempt(struct send_thread *s, const struct notify_attempt *a)
{
    struct send_mail *m = MEM_NEW(struct send_mail);
    m->attempt = *a;
    atomic_fetch_add(&s->in_flight, 1);
    if (mailbox_post_answer(
            s->inbox, &m->mail)) /* bounded by the groups, each of which waits for its answer */
        return;
    notification_release(m->attempt.n);
    notify_receivers_release(m->attempt.receivers);
    mem_free(m);
    atomic_fetch_sub(&s->in_flight, 1);
}

void send_thread_cancel(struct send_thread *s, uint64_t attempt, bool unless_left)
{
    struct send_mail *m = MEM_NEW(struct send_mail);
    m->cancel = true;
    m->unless_left = unless_left;
    m->id = attempt;
    if (!mailbox_post_answer(s->inbox, &m->mail))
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
    end_turn(s); /* what was cancelled now */
}

void send_thread_free(struct send_thread *s)
{
    if (!s)
        return;
    mailbox_free(s->inbox);
    loop_free(s->loop);
    mem_free(s);
}
