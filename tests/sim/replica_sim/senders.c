/* The sources that report the incidents. enum source lists them.
 *
 * Evaluators behave as Prometheus does. An alert is pending for its `for` period, is repeated while
 * it fires and for 15 minutes after it has resolved, and is forgotten at a restart or when its rule
 * moves to another group. No sender retries a request. */
#include "sim.h"

#define RESOLVED_RETENTION_MS 900000
#define ONCE_LIFETIME_MS      (4 * 3600000)
#define ALL_REPLICAS          UINT64_MAX
#define CLIENT_GAP_MS         500 /* The shortest time between two requests of a client. */

/* Each server and each client has an address of its own in one of these networks. */
#define SERVER_NETWORK 0x0a010000u
#define CLIENT_NETWORK 0x0a020000u

/* ---- Sending ---- */

/* Adds a report to a batch and to the history. */
static void add_report(struct sim *sim, struct batch *batch, struct report report)
{
    struct alert_history *alert = &sim->history.alerts[report.alert];
    report.sent_ms = sim->now_ms;
    for (size_t node = 0; node < NODES_MAX; node++)
        report.received_ms[node] = NEVER;
    batch->positions[batch->count] = alert->reports.n;
    batch->reports[batch->count++] = report;
    LIST_APPEND(&sim->arena, alert->reports, report);
}

static const char *time_text(struct sim *sim, int64_t ms)
{
    return ms == NEVER ? "unset" : arena_printf(&sim->arena, "%.1f%c", (double)ms / 1000, 0).p;
}

static void trace_batch(struct sim *sim, const struct batch *batch, node_set to)
{
    static const char *const states[] = { "resolved", "pending",   "firing",
                                          "absent",   "heartbeat", "failed" };
    struct buf nodes = { 0 };
    FOR_EACH_NODE (sim, node)
        if ((to & BIT(node->index)) && node->state == NODE_RUNNING)
            buf_printf(&nodes, " n%zu%s", node->index, node->suspended ? " (paused)" : "");
    for (const struct report *report = batch->reports; report < batch->reports + batch->count;
         report++)
        TRACE_ALERTS(sim, NULL, BIT(report->alert), "  sender %u: %s=%s %s-%s ->%.*s",
                     report->sender, sim->history.alerts[report->alert].name,
                     report->no_data ? "no-data" : states[report->state],
                     time_text(sim, report->starts_ms), time_text(sim, report->ends_ms),
                     STR_ARG(buf_view(&nodes)));
    buf_deinit(&nodes);
}

static void receive_batch(struct sim *sim, struct event *event)
{
    struct node *node = event->node;
    struct batch batch;
    memcpy(&batch, event->bytes.p, sizeof batch);
    if (node->state != NODE_RUNNING)
        return;

    for (size_t i = 0; i < batch.count; i++) {
        const struct report *report = &batch.reports[i];
        struct alert_history *alert = &sim->history.alerts[report->alert];
        alert->reports.v[batch.positions[i]].received_ms[node->index] = sim->now_ms;
    }
    driver_submit_batch(node, &batch);
}

static void send_batch(struct sim *sim, struct rng *rng, const struct batch *batch, node_set to)
{
    if (sim->traced)
        trace_batch(sim, batch, to);
    FOR_EACH_NODE (sim, node)
        if ((to & BIT(node->index)) && (batch->count || batch->is_local))
            sim_schedule(sim, batch->is_local ? 1 : random_between(rng, 1, 30),
                         (struct event){ .run = receive_batch,
                                         .node = node,
                                         .bytes = str_of((const char *)batch, sizeof *batch) });
}

/* Returns the replica that a load balancer selects. Alertmanagers must all be sent each alert. */
static node_set load_balancer_target(struct sim *sim, struct rng *rng)
{
    const struct node *node = &sim->nodes[sim->scenario.nodes - 1];
    if (!sim->scenario.sticky_balancer || !node_is_awake(node))
        node = node_pick_awake(sim, rng);
    if (sim->scenario.alertmanagers)
        return ALL_REPLICAS;
    return node ? BIT(node->index) : 0;
}

/* Returns the replicas to which a Prometheus server sends. */
static node_set destinations(struct sim *sim, struct rng *rng, size_t server)
{
    if (server == EVALUATOR_BALANCED)
        return load_balancer_target(sim, rng);
    if (server == EVALUATOR_SINGLE || !sim->scenario.pair_is_split)
        return ALL_REPLICAS;
    return server == EVALUATOR_PAIR_A ? BIT(0) : BIT(sim->scenario.nodes - 1);
}

/* ---- Rule evaluation ---- */

struct node *senders_machine(struct sim *sim, size_t evaluator)
{
    if (evaluator >= PROMETHEUS_SERVERS)
        return &sim->nodes[evaluator - PROMETHEUS_SERVERS];

    /* The servers of the pair never share a machine. */
    const size_t machines = sim->scenario.nodes > 1 ? sim->scenario.nodes : 2;
    const size_t index = (evaluator + sim->prometheus_offset) % machines;
    return index < sim->scenario.nodes ? &sim->nodes[index] : NULL;
}

static fault_set faults_of(struct sim *sim, size_t evaluator)
{
    const struct node *node = senders_machine(sim, evaluator);
    return node ? node->faults : 0;
}

void senders_forget(struct sim *sim, size_t evaluator)
{
    struct evaluator *evaluator_state = &sim->evaluators[evaluator];
    memset(evaluator_state->rules, 0, sizeof evaluator_state->rules);
    evaluator_state->has_fired = 0;
}

void senders_restart(struct sim *sim, size_t evaluator)
{
    senders_forget(sim, evaluator);
    sim->evaluators[evaluator].run++;
    sim->evaluators[evaluator].started_ms = sim->now_ms;
}

/* Evaluates one rule at the evaluator's time clock_ms. Returns true if the alert's state
 * changed. */
static bool evaluate_rule(struct sim *sim, size_t evaluator, size_t alert, int64_t clock_ms)
{
    const struct alert_history *alert_history = &sim->history.alerts[alert];
    struct evaluator *evaluator_state = &sim->evaluators[evaluator];
    struct report *report = &evaluator_state->rules[alert];
    const fault_set faults = faults_of(sim, evaluator);
    const int64_t scraped_ms =
        sim->now_ms - (evaluator == EVALUATOR_PAIR_B ? sim->scenario.pair_lag_ms : 0);
    const int64_t for_ms = alert_history->for_ms +
                           (faults & BIT(FAULT_RULES_EDITED) ? 2 * sim->scenario.lifetime_ms : 0);

    /* After every other start, the first evaluation precedes the first scrape. */
    const bool has_samples =
        evaluator_state->run % 2 ||
        sim->now_ms - evaluator_state->started_ms >= sim->scenario.evaluation_ms;
    const bool has_missed_scrape = (faults & BIT(FAULT_SCRAPE_FAILURE)) &&
                                   (!sim->scenario.scrapes_flap ||
                                    random_one_in(random_now(sim, PART_EVALUATORS, evaluator), 4));
    enum report_state state = REPORT_RESOLVED;
    if (has_samples && !has_missed_scrape &&
        periods_overlap(alert_history->incidents, scraped_ms, scraped_ms)) {
        if (report->state == REPORT_RESOLVED)
            evaluator_state->active_ms[alert] = sim->now_ms;
        state = sim->now_ms - evaluator_state->active_ms[alert] >= for_ms ? REPORT_FIRING
                                                                          : REPORT_PENDING;
    }

    /* Update the report. A pending or firing alert is valid for one more lifetime. */
    const bool changed = state != report->state;
    report->alert = alert;
    report->state = state;
    if (changed) {
        /* Every third rule aggregates, so that its alert has no target whose scrape could fail. */
        report->no_data = has_missed_scrape && evaluator >= PROMETHEUS_SERVERS && alert % 3 != 0;
        report->changed_ms = sim->now_ms;
        report->starts_ms = state == REPORT_RESOLVED ? report->starts_ms : clock_ms;
        report->ends_ms = later(clock_ms, report->starts_ms);
    }
    if (state != REPORT_RESOLVED)
        report->ends_ms = later(clock_ms, report->starts_ms) + sim->scenario.lifetime_ms;

    /* Only an alert that has fired is sent, and its resolution only for a limited time. */
    if (state == REPORT_FIRING)
        evaluator_state->has_fired |= BIT(alert);
    else if (state == REPORT_PENDING || sim->now_ms - report->changed_ms > RESOLVED_RETENTION_MS)
        evaluator_state->has_fired &= ~BIT(alert);
    return changed;
}

/* Evaluates one rule, and returns true if Prometheus would send its alert. */
static bool evaluate_and_check_due(struct sim *sim, size_t evaluator, size_t alert,
                                   int64_t clock_ms)
{
    struct evaluator *evaluator_state = &sim->evaluators[evaluator];
    const bool changed = evaluate_rule(sim, evaluator, alert, clock_ms);
    if (!(evaluator_state->has_fired & BIT(alert)) ||
        (!changed && sim->now_ms - evaluator_state->rules[alert].sent_ms < sim->scenario.resend_ms))
        return false;
    evaluator_state->rules[alert].sent_ms = sim->now_ms;
    return true;
}

/* Returns a nonzero ID whose last decimal digit is evaluator + 1. `variant` is how often a
 * Prometheus server has been renamed, or the index of a replica's rule group. */
static unsigned sender_id(size_t evaluator, size_t variant)
{
    return (unsigned)(10 * variant + evaluator + 1);
}

/* Runs one evaluation of a Prometheus server unless it is down, and schedules the next. Alerts that
 * have changed or are due for a re-send go to those of its replicas that are not cut off. */
static void evaluate_prometheus(struct sim *sim, struct event *event)
{
    static const enum source sources[PROMETHEUS_SERVERS] = { SOURCE_PAIR, SOURCE_PAIR,
                                                             SOURCE_SINGLE, SOURCE_BALANCED };
    const size_t server = event->server;
    struct evaluator *evaluator = &sim->evaluators[server];
    const unsigned sender = sender_id(server, evaluator->renames);
    const bool shares_url = sources[server] == SOURCE_PAIR && sim->scenario.pair_has_one_url;
    struct batch batch = { .address = SERVER_NETWORK + sender, .host = shares_url ? 0 : sender };
    sim_schedule(sim, sim->scenario.evaluation_ms, *event);
    if (faults_of(sim, server) &
        (BIT(FAULT_PROMETHEUS_CRASH) | BIT(FAULT_PROMETHEUS_RENAMED) | BIT(FAULT_POWER_FAILURE)))
        return;

    for (size_t alert = 0; alert < ALERTS; alert++) {
        evaluator->rules[alert].sender = sender;
        if (sim->history.alerts[alert].source == sources[server] &&
            evaluate_and_check_due(sim, server, alert, sim->now_ms))
            add_report(sim, &batch, evaluator->rules[alert]);
    }

    struct rng *rng = random_now(sim, PART_EVALUATORS, server);
    node_set to = destinations(sim, rng, server);
    FOR_EACH_NODE (sim, node)
        if (node->faults & BIT(FAULT_PROMETHEUS_CUT_OFF))
            to &= ~BIT(node->index);
    send_batch(sim, rng, &batch, to);
}

/* Evaluates one rule of a replica and adds its report to the batch. Unlike Prometheus, it reports a
 * pending or firing alert at every evaluation, as REPORT_FAILED if the query fails. */
static void evaluate_local_rule(struct sim *sim, struct node *node, size_t alert,
                                struct batch *batch)
{
    const size_t evaluator = PROMETHEUS_SERVERS + node->index;
    struct evaluator *evaluator_state = &sim->evaluators[evaluator];
    const bool fails = node->faults & BIT(FAULT_RULES_FAILING);
    const bool is_due =
        !fails && evaluate_and_check_due(sim, evaluator, alert, sim->now_ms + node->skew_ms);
    struct report report = evaluator_state->rules[alert];
    report.sender = sender_id(evaluator, batch->rule_group);

    if (fails) {
        if (report.state == REPORT_RESOLVED)
            return;
        report.state = REPORT_FAILED;
        report.ends_ms =
            later(sim->now_ms + node->skew_ms, report.starts_ms) + sim->scenario.lifetime_ms;
        add_report(sim, batch, report);
        return;
    }

    /* An alert that fired before a restart is reported as absent once there are fresh samples. */
    if (report.state == REPORT_RESOLVED && !is_due) {
        if (!(evaluator_state->unresolved & BIT(alert)) ||
            batch->uptime_ms < sim->scenario.evaluation_ms)
            return;
        report.state = REPORT_ABSENT;
        report.changed_ms = sim->now_ms;
        report.starts_ms = report.ends_ms = NEVER;
    }
    if (report.state == REPORT_FIRING)
        evaluator_state->unresolved |= BIT(alert);
    else if (report.state != REPORT_PENDING)
        evaluator_state->unresolved &= ~BIT(alert);
    add_report(sim, batch, report);
}

/* Evaluates one rule group of a replica. */
static void evaluate_rule_group(struct sim *sim, struct event *event)
{
    struct node *node = event->machine;
    const struct evaluator *evaluator = &sim->evaluators[PROMETHEUS_SERVERS + node->index];
    const bool is_moved = node->faults & BIT(FAULT_RULES_MOVED);
    sim_schedule(sim, sim->scenario.evaluation_ms, *event);
    if (node->state != NODE_RUNNING ||
        (node->faults & (BIT(FAULT_RULES_DOWN) | BIT(FAULT_SUSPENSION))))
        return;

    struct batch batch = { .is_local = true,
                           .rule_group = event->rule_group,
                           .run = evaluator->run,
                           .uptime_ms = sim->now_ms - evaluator->started_ms };
    for (size_t alert = 0; alert < ALERTS; alert++) {
        if (sim->history.alerts[alert].source != SOURCE_RULES ||
            (alert + is_moved) % RULE_GROUPS != batch.rule_group)
            continue;
        batch.rules |= BIT(alert);
        evaluate_local_rule(sim, node, alert, &batch);
    }
    struct rng *rng = random_now(sim, PART_EVALUATORS, PROMETHEUS_SERVERS + node->index);
    send_batch(sim, rng, &batch, BIT(node->index));
}

/* ---- Clients ---- */

/* Reports a client's alert at the start of an incident, during it and at its end. */
static void run_client(struct sim *sim, struct event *event)
{
    struct rng *rng = random_now(sim, PART_CLIENTS, event->alert);
    const struct alert_history *alert = &sim->history.alerts[event->alert];
    const struct period incident = periods_next(alert->incidents, sim->now_ms - 1);
    const bool is_once = alert->source == SOURCE_ONCE;
    struct batch batch = { .address = CLIENT_NETWORK + (uint32_t)event->alert };
    struct report report = { .alert = event->alert,
                             .state = REPORT_FIRING,
                             .changed_ms = incident.start,
                             .starts_ms = is_once ? incident.start : NEVER,
                             .ends_ms = NEVER };

    int64_t next_ms = incident.end;
    if (sim->now_ms == incident.end) {
        report.state = REPORT_RESOLVED;
        report.changed_ms = report.ends_ms = sim->now_ms;
        next_ms = periods_next(alert->incidents, sim->now_ms).start;
    } else if (is_once) {
        report.ends_ms = sim->now_ms + ONCE_LIFETIME_MS;
    } else {
        if (alert->source == SOURCE_END_ONLY)
            report.ends_ms = sim->now_ms + sim->scenario.lifetime_ms;
        if (sim->now_ms + sim->scenario.resend_ms + CLIENT_GAP_MS < incident.end)
            next_ms = sim->now_ms + sim->scenario.resend_ms;
    }

    if (report.state == REPORT_FIRING || alert->source != SOURCE_LAPSING)
        add_report(sim, &batch, report);
    send_batch(sim, rng, &batch, is_once ? load_balancer_target(sim, rng) : ALL_REPLICAS);
    sim_schedule(sim, next_ms - sim->now_ms, *event);
}

/* Sends a heartbeat and schedules the next. An incident is a period in which none is sent. */
static void send_heartbeat(struct sim *sim, struct event *event)
{
    struct rng *rng = random_now(sim, PART_CLIENTS, event->alert);
    const struct alert_history *alert = &sim->history.alerts[event->alert];
    struct batch batch = { .address = CLIENT_NETWORK + (uint32_t)event->alert };
    /* With three heartbeats for each timeout, a single lost one raises no alert. */
    sim_schedule(sim, sim->scenario.heartbeat_timeout_ms / 3, *event);
    if (periods_overlap(alert->incidents, sim->now_ms, sim->now_ms))
        return;

    add_report(sim, &batch,
               (struct report){ .alert = event->alert,
                                .state = REPORT_HEARTBEAT,
                                .starts_ms = NEVER,
                                .ends_ms = NEVER });
    send_batch(sim, rng, &batch,
               alert->source == SOURCE_PING ? load_balancer_target(sim, rng) : ALL_REPLICAS);
}

/* Schedules the first event of each sender. Evaluations and heartbeats start at a random phase, and
 * API clients with their first incident. A cluster with an Alertmanager has no heartbeats. */
void senders_start(struct sim *sim)
{
    struct rng *rng = random_now(sim, PART_SENDER_SCHEDULE, 0);
    const int64_t interval_ms = sim->scenario.evaluation_ms;
    sim->prometheus_offset = (size_t)rng_below(rng, NODES_MAX);
    for (size_t server = 0; server < PROMETHEUS_SERVERS; server++)
        sim_schedule(sim, random_between(rng, 1, interval_ms),
                     (struct event){ .run = evaluate_prometheus, .server = server });
    FOR_EACH_NODE (sim, node)
        for (size_t group = 0; group < RULE_GROUPS; group++)
            sim_schedule(
                sim, random_between(rng, 1, interval_ms),
                (struct event){ .run = evaluate_rule_group, .machine = node, .rule_group = group });

    for (size_t alert = 0; alert < ALERTS; alert++) {
        const struct alert_history *alert_history = &sim->history.alerts[alert];
        if (source_is_heartbeat(alert_history->source)) {
            if (!sim->scenario.alertmanagers)
                sim_schedule(sim, random_between(rng, 1, interval_ms),
                             (struct event){ .run = send_heartbeat, .alert = alert });
        } else if (alert_history->source >= SOURCE_CLIENT) {
            sim_schedule(sim, periods_next(alert_history->incidents, 0).start,
                         (struct event){ .run = run_client, .alert = alert });
        }
    }
}
