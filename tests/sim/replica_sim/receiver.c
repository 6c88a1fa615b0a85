/* The receiver of notifications, together with each replica's send thread.
 *
 * A healthy receiver accepts a message at once and responds after a random latency. A replica that
 * crashes or gives up in between therefore does not learn that its message was accepted. Faults
 * apply to the path from one replica to the receiver. */
#include "oracle.h"

struct attempt {
    struct attempt *next;
    uint64_t id;
    struct message message;
    enum send_outcome outcome;
};

static struct message read_message(struct node *n, const struct notification *notification)
{
    struct sim *s = n->sim;
    struct message m = { .sender = n, .sent_ms = s->now_ms };
    for (size_t i = 0; i < notification->alerts_count; i++) {
        const struct notification_alert *listed = &notification->alerts[i];
        for (size_t a = 0; a < ALERTS; a++) {
            if (s->alerts[a].fp != listed->alert->fp)
                continue;
            *(listed->resolved ? &m.resolved : &m.firing) |= BIT(a);
            m.group = s->alerts[a].group;
        }
    }
    return m;
}

static void trace_message(const struct sim *s, const struct message *m, const char *outcome)
{
    if (!(m->firing | m->resolved))
        return;

    struct buf text = { 0 };
    for (size_t a = 0; s->verbose && a < ALERTS; a++)
        if ((m->firing | m->resolved) & BIT(a))
            buf_printf(&text, " %s=%s", s->alerts[a].name,
                       m->firing & BIT(a) ? "firing" : "resolved");
    TRACE(s, m->sender, "NOTIFIES%.*s (%s)", STR_ARG(buf_view(&text)), outcome);
    buf_deinit(&text);
}

/* Reports the result of the attempt e->id, unless it has one. e->kind is set for a cancellation. */
static void finish_attempt(struct sim *s, struct event *e)
{
    struct attempt **link = &e->node->attempts;
    while (*link && (*link)->id != e->id)
        link = &(*link)->next;
    struct attempt *a = *link;
    if (!a)
        return;
    *link = a->next;

    const enum send_outcome outcome = e->kind ? SEND_RETRY : a->outcome;
    const bool ok = outcome == SEND_DONE;
    const struct notify_result result = { .attempt = a->id,
                                          .outcome = outcome,
                                          .error = ok ? STR_EMPTY : STR("simulated failure"),
                                          .seconds =
                                              (double)(s->now_ms - a->message.sent_ms) / 1000 };
    trace_message(s, &a->message, ok ? "succeeded" : "failed");
    oracle_attempt_ended(s, &a->message, ok);
    mem_free(a);
    node_step(e->node, &(struct replica_event){ .kind = REPLICA_RESULT, .result = &result });
}

static void start_attempt(struct node *n, const struct notify_attempt *spec)
{
    struct sim *s = n->sim;
    const bool accepted = !(n->faults & (BIT(FAULT_RECEIVER_ERRORS) | BIT(FAULT_RECEIVER_HANG)));
    const int64_t usual_ms = s->scenario.receiver_latency_max_ms;
    const int64_t latency_ms = n->faults & BIT(FAULT_RECEIVER_HANG)     ? NEVER
                               : n->faults & BIT(FAULT_RECEIVER_ERRORS) ? sim_between(s, 1, 50)
                               : n->faults & BIT(FAULT_RECEIVER_SLOW)
                                   ? sim_between(s, 5000, 25000)
                                   : sim_between(s, usual_ms / 2, usual_ms);
    const int64_t timeout_ms = node_time_until(n, spec->deadline);

    const bool is_pager = str_eq(spec->n->receiver, STR("pager"));
    const enum send_outcome response = !is_pager  ? escalation_receive(n, spec->n, accepted)
                                       : accepted ? SEND_DONE
                                                  : SEND_RETRY;

    struct attempt *a = MEM_NEW(struct attempt);
    *a = (struct attempt){ .next = n->attempts,
                           .id = spec->id,
                           .message = read_message(n, spec->n),
                           .outcome = latency_ms < timeout_ms ? response : SEND_RETRY };
    n->attempts = a;
    atomic_store(&spec->n->begun, true);

    trace_message(s, &a->message, accepted ? "accepted" : "not accepted");
    if (is_pager)
        oracle_attempt_started(s, &a->message, accepted);
    sim_schedule(s, earlier(latency_ms, timeout_ms),
                 (struct event){ .run = finish_attempt, .node = n, .id = a->id });
}

void receiver_perform(struct node *n, const struct notify_effect *e)
{
    /* NOTIFY_WITHDRAW has no effect, because every request is sent immediately. */
    if (e->kind == NOTIFY_ATTEMPT) {
        if (n->state != NODE_DOWN)
            start_attempt(n, &e->attempt);
        notification_release(e->attempt.n);
        notify_receivers_release(e->attempt.receivers);
    } else if (e->kind == NOTIFY_CANCEL) {
        sim_schedule(
            n->sim, 0,
            (struct event){ .run = finish_attempt, .node = n, .id = e->attempt.id, .kind = true });
    }
}

void receiver_abandon_attempts(struct node *n)
{
    while (n->attempts) {
        struct attempt *a = n->attempts;
        n->attempts = a->next;
        oracle_attempt_ended(n->sim, &a->message, false);
        mem_free(a);
    }
}
