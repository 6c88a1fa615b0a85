/* The receivers of notifications, together with each replica's send thread.
 *
 * A healthy receiver accepts a message at once and responds after a random latency. A replica that
 * crashes or gives up in between therefore does not learn that its message was accepted. Faults
 * apply to the path from one replica to the receivers. */
#include "sim.h"

struct attempt {
    struct attempt *next;
    uint64_t id;
    size_t group, position; /* With the receiver, these locate the message in the history. */
    enum receiver receiver;
};

static void trace_message(const struct node *node, const struct message *message, const char *verb,
                          const char *outcome)
{
    const struct sim *sim = node->sim;
    if (!sim->traced)
        return;

    struct buf text = { 0 };
    alert_set members = 0;
    for (size_t alert = 0; alert < ALERTS; alert++) {
        if (sim->history.alerts[alert].group == message->group)
            members |= BIT(alert);
        if ((message->firing | message->resolved) & BIT(alert))
            buf_printf(&text, " %s=%s (start %.1f)", sim->history.alerts[alert].name,
                       message->firing & BIT(alert) ? "firing" : "resolved",
                       (double)message->starts_ms[alert] / 1000);
    }
    TRACE_ALERTS(sim, node, members, "%s %s:%.*s: %s", verb, receiver_name(message->receiver),
                 STR_ARG(buf_view(&text)), outcome);
    buf_deinit(&text);
}

/* Reports the response to an attempt or its timeout, unless the attempt has already ended. */
static void finish_attempt(struct sim *sim, struct event *event)
{
    struct attempt **link = &event->node->attempts;
    while (*link && (*link)->id != event->attempt_id)
        link = &(*link)->next;
    struct attempt *attempt = *link;
    if (!attempt)
        return;

    struct message *message =
        &sim->history.groups[attempt->group].messages[attempt->receiver].v[attempt->position];
    const enum response response = event->gives_up ? RESPONSE_UNAVAILABLE : message->response;
    message->ended_ms = sim->now_ms;
    if (response == RESPONSE_ACCEPTED)
        message->confirmed_ms = sim->now_ms;
    if (event->gives_up || sim->now_ms - message->sent_ms > sim->scenario.receiver_latency_ms)
        trace_message(event->node, message, "ends its attempt for",
                      event->gives_up ? "gave up" : "late response");
    *link = attempt->next;
    mem_free(attempt);
    driver_finish_attempt(event->node, event->attempt_id, response, sim->now_ms - message->sent_ms);
}

/* Returns the receiver's response to an attempt. A scheduled outage of the pager takes precedence
 * over the sending machine's faults. FAULT_SINGLE_ERROR never fails an attempt after a failed
 * one. */
static enum response choose_response(const struct node *node, const struct message *message)
{
    const struct sim *sim = node->sim;
    const struct group_history *group = &sim->history.groups[message->group];
    const size_t count = group->messages[message->receiver].n;
    fault_set failures = BIT(FAULT_RECEIVER_ERRORS) | BIT(FAULT_RECEIVER_HANG);
    if (sim->scenario.failing_groups & BIT(message->group))
        failures |= BIT(FAULT_GROUP_ERRORS);
    if (count == 0 || group->messages[message->receiver].v[count - 1].response == RESPONSE_ACCEPTED)
        failures |= BIT(FAULT_SINGLE_ERROR);

    if (message->receiver == RECEIVER_PAGER &&
        periods_overlap(group->outages, sim->now_ms, sim->now_ms))
        return group->outage_response;
    return node->faults & failures ? RESPONSE_UNAVAILABLE : RESPONSE_ACCEPTED;
}

static int64_t choose_latency_ms(const struct node *node, const struct message *message)
{
    const struct sim *sim = node->sim;
    const size_t attempts = sim->history.groups[message->group].messages[message->receiver].n;
    struct rng rng =
        random_for(sim, PART_RECEIVERS, message->group * RECEIVERS + message->receiver, attempts);
    if (node->faults & BIT(FAULT_RECEIVER_HANG))
        return NEVER;
    if (node->faults & BIT(FAULT_RECEIVER_SLOW))
        return random_between(&rng, 5000, 25000);
    return random_between(&rng, sim->scenario.receiver_latency_ms * 3 / 4,
                          sim->scenario.receiver_latency_ms);
}

/* Records an attempt and its response in the history, and schedules its end. If the latency reaches
 * timeout_ms, the replica sees a failure even if the receiver has accepted the message. */
void receiver_start_attempt(struct node *node, uint64_t id, struct message message,
                            int64_t timeout_ms)
{
    static const char *const responses[] = { "accepted", "unavailable", "rejected" };
    struct sim *sim = node->sim;
    struct group_history *group = &sim->history.groups[message.group];
    const int64_t latency_ms = choose_latency_ms(node, &message);
    message.node = node->index;
    message.sent_ms = sim->now_ms;
    message.ended_ms = message.confirmed_ms = NEVER;
    message.response = choose_response(node, &message);
    trace_message(node, &message, "NOTIFIES", responses[message.response]);
    if (message.response == RESPONSE_ACCEPTED)
        users_on_message(sim, &message);

    struct attempt *attempt = MEM_NEW(struct attempt);
    *attempt = (struct attempt){ .next = node->attempts,
                                 .id = id,
                                 .group = message.group,
                                 .position = group->messages[message.receiver].n,
                                 .receiver = message.receiver };
    node->attempts = attempt;
    LIST_APPEND(&sim->arena, group->messages[message.receiver], message);
    sim_schedule(sim, earlier(latency_ms, timeout_ms),
                 (struct event){ .run = finish_attempt,
                                 .node = node,
                                 .attempt_id = id,
                                 .gives_up = latency_ms >= timeout_ms });
}

void receiver_cancel_attempt(struct node *node, uint64_t id)
{
    sim_schedule(
        node->sim, 0,
        (struct event){ .run = finish_attempt, .node = node, .attempt_id = id, .gives_up = true });
}

void receiver_abandon_attempts(struct node *node)
{
    while (node->attempts) {
        struct attempt *attempt = node->attempts;
        node->attempts = attempt->next;
        mem_free(attempt);
    }
}
