/* The event queue of the simulator and its output. */
#include "sim.h"

#include <stdarg.h>
#include <stdio.h>

enum { SIMULTANEOUS_EVENTS_MAX = 100000 }; /* More than this indicates a busy loop. */

void sim_schedule(struct sim *sim, int64_t delay_ms, struct event event)
{
    struct event *copy = mem_alloc(sizeof *copy + event.bytes.n);
    *copy = event;
    copy->entry = (struct timer_entry){ 0 };
    copy->process = event.node ? event.node->process : 0;
    if (event.bytes.n)
        copy->bytes.p = memcpy(copy + 1, event.bytes.p, event.bytes.n);
    timer_arm(&sim->events, &copy->entry, (mono_ms){ sim->now_ms + later(delay_ms, 0) });
}

/* The timers of a process are part of its struct node. All other events are allocated. */
static bool is_timer(const struct event *event)
{
    return event->node &&
           (event == &event->node->replica_timer || event == &event->node->gossip_timer);
}

static void discard(struct event *event)
{
    if (event->discard)
        event->discard(event);
    mem_free(event);
}

/* Runs an event, unless it is input for a process that is suspended or has ended. */
static void run_event(struct sim *sim, struct event *event)
{
    struct node *node = event->node;
    const bool bypasses_stall = node && event->for_gossip && (node->faults & BIT(FAULT_STALL));
    const bool waits = node && node->suspended && !bypasses_stall;
    if (is_timer(event)) {
        if (!waits) /* node_resume() arms the timers again. */
            event->run(sim, event);
    } else if (node && (node->state == NODE_DOWN || event->process != node->process)) {
        discard(event);
    } else if (waits) {
        event->next = NULL;
        *node->suspended_input_end = event;
        node->suspended_input_end = &event->next;
    } else {
        event->run(sim, event);
        mem_free(event);
    }
}

void sim_run(struct sim *sim, int64_t duration_ms)
{
    const mono_ms end = { sim->now_ms + duration_ms };
    unsigned simultaneous_events = 0;
    struct timer_entry *timer;
    while (!sim->verdict.failed && (timer = timer_pop(&sim->events, end)) != NULL) {
        struct event *event = container_of(timer, struct event, entry);
        simultaneous_events = timer_deadline(timer).ms == sim->now_ms ? simultaneous_events + 1 : 0;
        sim->now_ms = timer_deadline(timer).ms;
        if (simultaneous_events > SIMULTANEOUS_EVENTS_MAX)
            sim_fail(sim, event->node, CHECK_BUSY_LOOP, "the deadline stays in the past");
        run_event(sim, event);
    }
    if (!sim->verdict.failed)
        sim->now_ms = end.ms;
}

void sim_run_suspended_input(struct sim *sim, struct node *node)
{
    struct event *event = node->suspended_input;
    node->suspended_input = NULL;
    node->suspended_input_end = &node->suspended_input;
    while (event) {
        struct event *next = event->next;
        run_event(sim, event);
        event = next;
    }
}

void sim_discard_events(struct sim *sim)
{
    struct timer_entry *timer;
    while ((timer = timer_pop(&sim->events, MONO_NEVER)) != NULL)
        discard(container_of(timer, struct event, entry));
    timer_heap_deinit(&sim->events);
}

bool sim_is_traced(const struct sim *sim, alert_set alerts)
{
    return (sim->traced & alerts) && sim->now_ms >= sim->traced_period.start;
}

void sim_trace(const struct sim *sim, const struct node *node, const char *format, ...)
{
    va_list args;
    if (sim->now_ms > sim->traced_period.end)
        return;

    printf("%8.3f ", (double)sim->now_ms / 1000);
    if (node)
        printf("n%zu ", node->index);
    else
        printf("   ");
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
}

void sim_fail(struct sim *sim, const struct node *node, enum check check, const char *format, ...)
{
    char detail[200], where[16] = "";
    va_list args;
    if (sim->verdict.failed)
        return;

    va_start(args, format);
    (void)vsnprintf(detail, sizeof detail, format, args);
    va_end(args);
    if (node)
        (void)snprintf(where, sizeof where, " on n%zu", node->index);
    sim->verdict.failed = BIT(check);
    printf("seed=%#llx [%s] at %.3f s%s: %s\n", (unsigned long long)sim->scenario.seed,
           check_name(check), (double)sim->now_ms / 1000, where, detail);
}
