/* Users who create, extend, expire and list silences and acknowledge alerts, each time on a random
 * replica. */
#include "sim.h"

#define LIST_INTERVAL_MS 5000
#define HOUR_MS          3600000

void users_on_response(struct node *node, size_t silence, bool ok, bool has_warning)
{
    struct sim *sim = node->sim;
    struct silence_history *silence_history = &sim->history.silences.v[silence];
    TRACE_ALERTS(sim, node, silence_history->alerts, "%s silence %zu",
                 ok ? "confirms" : "does not confirm", silence);
    struct silence_write *write = &silence_history->writes.v[silence_history->writes.n - 1];
    write->has_warning = has_warning;
    if (ok)
        write->confirmed_ms = sim->now_ms;
}

/* Makes a silence end after duration_ms. A duration of 0 expires it. */
static void write_silence(struct sim *sim, struct node *node, size_t silence, int64_t duration_ms)
{
    struct silence_history *silence_history = &sim->history.silences.v[silence];
    const struct silence_write write = { .node = node->index,
                                         .sent_ms = sim->now_ms,
                                         .ends_ms = sim->now_ms + duration_ms,
                                         .confirmed_ms = NEVER };
    for (size_t alert = 0; alert < ALERTS; alert++)
        TRACE_ALERTS(sim, node, silence_history->alerts & BIT(alert),
                     "USER %s %s until %.1f as silence %zu",
                     silence_history->is_ack ? "acknowledges" : "silences",
                     sim->history.alerts[alert].name, (double)write.ends_ms / 1000, silence);
    LIST_APPEND(&sim->arena, silence_history->writes, write);
    driver_submit_silence(node, silence);
}

static int64_t random_duration_ms(struct sim *sim, struct rng *rng)
{
    return random_between(rng, 15000, 100000) * sim->scenario.pace;
}

/* Creates a silence or an acknowledgement of random duration. Three in four acknowledgements last
 * for an hour instead, so that they do not expire during their incident. */
static void create_silence(struct sim *sim, struct rng *rng, struct node *node,
                           struct silence_history silence)
{
    LIST_APPEND(&sim->arena, sim->history.silences, silence);
    const bool is_long = silence.is_ack && !random_one_in(rng, 4);
    write_silence(sim, node, sim->history.silences.n - 1,
                  is_long ? HOUR_MS : random_duration_ms(sim, rng));
}

/* Acknowledges the ongoing incidents that the group's last page lists, or only that of `alert`. */
static void acknowledge(struct sim *sim, struct rng *rng, struct node *node, size_t alert)
{
    const struct group_history *group = &sim->history.groups[sim->history.alerts[alert].group];
    const size_t count = group->messages[RECEIVER_PAGER].n;
    if (count == 0)
        return;

    const struct message *page = &group->messages[RECEIVER_PAGER].v[count - 1];
    alert_set alerts = page->firing & (random_one_in(rng, 2) ? BIT(alert) : UINT64_MAX);
    for (size_t other = 0; other < ALERTS; other++)
        if (!periods_cover(sim->history.alerts[other].incidents, page->sent_ms, sim->now_ms) ||
            !driver_can_acknowledge(node, other))
            alerts &= ~BIT(other);
    if (alerts)
        create_silence(sim, rng, node,
                       (struct silence_history){ .is_ack = true, .alerts = alerts });
}

/* Extends or expires a silence if the replica lists its latest version as active. */
static void change_silence(struct sim *sim, struct rng *rng, struct node *node, size_t silence)
{
    const struct silence_history *silence_history = &sim->history.silences.v[silence];
    const struct silence_write *last = &silence_history->writes.v[silence_history->writes.n - 1];
    if (last->confirmed_ms >= sim->now_ms || last->ends_ms < sim->now_ms + 10000 ||
        driver_silence_updated_ms(node, silence) < last->sent_ms)
        return;
    const bool expires = silence_history->is_ack || random_one_in(rng, 2);
    write_silence(sim, node, silence, expires ? 0 : random_duration_ms(sim, rng));
}

/* Changes a silence, creates one, or acknowledges an alert, on a random replica with a correct
 * clock. Nobody acknowledges in a cluster with an Alertmanager. */
static void perform_random_user_action(struct sim *sim, struct event *event)
{
    struct rng *rng = random_now(sim, PART_USERS, 0);
    struct node *node = node_pick_awake(sim, rng);
    const size_t alert = (size_t)rng_below(rng, ALERTS), count = sim->history.silences.n;
    (void)event;
    if (!node || node->skew_ms || source_is_heartbeat(sim->history.alerts[alert].source))
        return;

    if (count == SILENCES_MAX || (count && random_one_in(rng, 4)))
        change_silence(sim, rng, node, (size_t)rng_below(rng, count));
    else if (sim->scenario.alertmanagers || random_one_in(rng, 3) ||
             (sim->scenario.mute_action && random_one_in(rng, 2)))
        create_silence(sim, rng, node, (struct silence_history){ .alerts = BIT(alert) });
    else
        acknowledge(sim, rng, node, alert);
}

/* Acknowledges or silences an alert, as the person on call does. */
static void respond_to_page(struct sim *sim, struct event *event)
{
    struct rng rng;
    rng_seed(&rng, event->seed);
    struct node *node = node_pick_awake(sim, &rng);
    if (!node || node->skew_ms || sim->history.silences.n == SILENCES_MAX)
        return;
    if (random_one_in(&rng, 4))
        create_silence(sim, &rng, node, (struct silence_history){ .alerts = BIT(event->alert) });
    else
        acknowledge(sim, &rng, node, event->alert);
}

/* Returns the generator for the response to the next page for an alert. It depends neither on the
 * exact time of the page nor on the pages for earlier incidents. */
static struct rng response_rng(const struct sim *sim, size_t alert)
{
    const struct alert_history *alert_history = &sim->history.alerts[alert];
    int64_t began_ms = 0;
    FOR_EACH (incident, alert_history->incidents)
        if (incident->start <= sim->now_ms)
            began_ms = incident->start;

    uint64_t pages = 0;
    FOR_EACH (page, sim->history.groups[alert_history->group].messages[RECEIVER_PAGER])
        if (page->sent_ms >= began_ms && page->response == RESPONSE_ACCEPTED &&
            (page->firing & BIT(alert)))
            pages++;
    return random_for(sim, PART_ON_CALL, (size_t)began_ms * ALERTS + alert, pages);
}

/* Makes the person on call respond to one in four pages of a group with escalation steps, within
 * half of the first step's delay. */
void users_on_message(struct sim *sim, const struct message *message)
{
    const bool escalates = sim->history.groups[message->group].receivers & BIT(RECEIVER_STEP1);
    if (!escalates || message->receiver != RECEIVER_PAGER || !message->firing)
        return;

    const size_t alert = first_alert(message->firing);
    struct rng rng = response_rng(sim, alert);
    const int64_t delay_ms = random_between(&rng, 1000, sim->scenario.step_ms[0] / 2);
    if (random_one_in(&rng, 4))
        sim_schedule(
            sim, delay_ms,
            (struct event){ .run = respond_to_page, .alert = alert, .seed = rng_u64(&rng) });
}

/* Records which confirmed writes each replica does not list. */
static void list_silences(struct sim *sim, struct event *event)
{
    sim_schedule(sim, LIST_INTERVAL_MS, *event);
    FOR_EACH_NODE (sim, node) {
        for (size_t silence = 0; node_is_awake(node) && silence < sim->history.silences.n;
             silence++) {
            struct silence_history *silence_history = &sim->history.silences.v[silence];
            const int64_t updated_ms = driver_silence_updated_ms(node, silence);
            for (struct silence_write *write = silence_history->writes.v;
                 write < silence_history->writes.v + silence_history->writes.n; write++)
                if (write->confirmed_ms < sim->now_ms && updated_ms < write->sent_ms)
                    periods_add(&sim->arena, &write->missing[node->index], sim->now_ms,
                                sim->now_ms + 1);
        }
    }
}

void users_start(struct sim *sim, int64_t duration_ms)
{
    struct rng *rng = random_now(sim, PART_USERS, 0);
    for (int64_t count = random_between(rng, 0, 40); count > 0; count--)
        sim_schedule(sim, random_between(rng, 0, duration_ms),
                     (struct event){ .run = perform_random_user_action });
    sim_schedule(sim, LIST_INTERVAL_MS, (struct event){ .run = list_silences });
}
