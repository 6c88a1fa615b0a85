/* The monitored system and the sources that report its alerts.
 *
 * Each alert has a condition that starts and ends at random times, and one kind of source: a
 * Prometheus HA pair, a single Prometheus that knows one replica, the local rules of every replica,
 * or a client that posts each change once. Evaluators follow the Prometheus manual: an alert is
 * pending for its `for` period, is resent while it fires and after it has resolved, and is
 * forgotten at a restart. */
#include "oracle.h"

#include <stdio.h>

#define EVALUATION_MS      10000
#define CLIENT_LIFETIME_MS 3600000

/* The ID of the only rule group of each replica. */
#define RULE_GROUP 1

/* The number of evaluations after a start in which an absent alert has not necessarily ended. */
#define WARM_UP_EVALUATIONS 2

/* ---- Sending ---- */

static struct str generator_url(struct arena *a, size_t source)
{
    if (source == SOURCE_CLIENT)
        return STR_EMPTY;
    return source < SOURCE_RULES
               ? arena_printf(a, "http://prometheus%zu/graph?g0.expr=up", source)
               : arena_printf(a, "http://n%zu/graph?g0.expr=up", source - SOURCE_RULES);
}

static void observe_report(struct sim *s, struct node *n, size_t source, const struct report *r)
{
    static const char *const states[] = { "resolved", "missing", "pending", "firing" };
    TRACE(s, n, "receives %s=%s from source %zu, ending in %.3f s", s->alerts[r->alert].name,
          states[r->state], source, (double)(r->ends_at - node_clock(s, n)) / 1000);
    oracle_report_received(s, n, source, r);
}

/* Returns a request with these reports, as the API or the rule engine would create it. */
static struct request *request_of(struct sim *s, struct node *n, size_t source,
                                  const struct report *reports, size_t count)
{
    struct request *r = node_request_new(ENGINE_PUT_ALERTS);
    struct alert_spec *specs = arena_alloc_array(&r->arena, count, sizeof *specs);
    struct label *annotations = arena_alloc_array(&r->arena, count, sizeof *annotations);
    const struct str url = generator_url(&r->arena, source);
    const bool local = source >= SOURCE_RULES;

    for (size_t i = 0; i < count; i++) {
        struct sim_alert *alert = &s->alerts[reports[i].alert];
        observe_report(s, n, source, &reports[i]);
        annotations[i] = (struct label){ STR("summary"), str_c(alert->name) };
        specs[i] = (struct alert_spec){ .labels = { alert->labels, ARRAY_LEN(alert->labels) },
                                        .annotations = { &annotations[i], 1 },
                                        .generator_url = url,
                                        .starts_at = wire_time_from_ms(reports[i].starts_at),
                                        .ends_at = wire_time_from_ms(reports[i].ends_at),
                                        .updated_at = wire_time_from_ms(node_clock(s, n)),
                                        .pending = reports[i].state == REPORT_PENDING,
                                        .active = local && reports[i].state != REPORT_RESOLVED,
                                        .source = local ? 0 : alert_source_of_url(url),
                                        .group = local ? RULE_GROUP : 0 };
    }

    r->engine.specs = specs;
    r->engine.specs_count = count;
    return r;
}

/* Submits the reports in e->bytes, which the source e->id has posted. */
static void receive_post(struct sim *s, struct event *e)
{
    struct report reports[ALERTS];
    memcpy(reports, e->bytes.p, e->bytes.n);
    if (e->node->state == NODE_RUNNING)
        node_submit(e->node,
                    request_of(s, e->node, (size_t)e->id, reports, e->bytes.n / sizeof *reports));
}

static void post_reports(struct sim *s, struct node *to, size_t source, const struct report *v,
                         size_t count)
{
    sim_schedule(s, sim_between(s, 1, 30),
                 (struct event){ .run = receive_post,
                                 .node = to,
                                 .id = source,
                                 .bytes = str_of((const char *)v, count * sizeof *v) });
}

/* ---- Rule evaluation ---- */

void senders_reset(struct sim *s, size_t source)
{
    struct evaluator *ev = &s->evaluators[source];
    *ev = (struct evaluator){ .down = ev->down,
                              .cannot_scrape = ev->cannot_scrape,
                              .run = ev->run + 1 };
}

/* Evaluates one rule at the evaluator's time `now`. Returns true if the alert's state changed. */
static bool evaluate_rule(struct sim *s, struct evaluator *ev, size_t alert, wall_ms now)
{
    struct rule_state *rule = &ev->rules[alert];
    struct report *r = &rule->report;
    const enum report_state before = r->state;
    const bool found = s->alerts[alert].active && !ev->cannot_scrape;

    if (found && r->state == REPORT_RESOLVED) {
        *r = (struct report){ .alert = alert, .state = REPORT_PENDING, .starts_at = now };
        rule->active_ms = s->now_ms;
    }
    if (found && r->state == REPORT_PENDING &&
        s->now_ms - rule->active_ms >= s->alerts[alert].for_ms) {
        r->state = REPORT_FIRING;
        r->starts_at = now;
    }

    if (found) {
        rule->has_fired = r->state == REPORT_FIRING;
        r->ends_at = later(now, r->starts_at) + 4 * s->scenario.resend_ms;
    } else if (r->state != REPORT_RESOLVED) {
        r->state = REPORT_RESOLVED;
        r->ends_at = later(now, r->starts_at);
    }
    r->created_ms = s->now_ms;
    return r->state != before;
}

/* Prometheus sends each change of an alert that has fired, and then repeats it. */
static void evaluate_prometheus(struct sim *s, struct event *e)
{
    const size_t source = (size_t)e->id;
    struct evaluator *ev = &s->evaluators[source];
    struct report reports[ALERTS];
    size_t count = 0;
    sim_schedule(s, EVALUATION_MS, *e);
    if (ev->down)
        return;

    for (size_t a = 0; a < ALERTS; a++) {
        struct rule_state *rule = &ev->rules[a];
        if (!(s->alerts[a].sources & BIT(source)))
            continue;
        const bool changed = evaluate_rule(s, ev, a, node_clock(s, NULL));
        if (rule->has_fired && (changed || s->now_ms - rule->sent_ms >= s->scenario.resend_ms)) {
            rule->sent_ms = s->now_ms;
            reports[count++] = rule->report;
        }
    }

    FOR_EACH_NODE (s, n)
        if (count && (source != SOURCE_SINGLE || n == e->data) &&
            !(n->faults & BIT(FAULT_PROMETHEUS_CUT_OFF)))
            post_reports(s, n, source, reports, count);
}

static void publish(struct node *n, struct request *r, struct alert_publication p)
{
    struct alert_publication *copy = ARENA_NEW(&r->arena, struct alert_publication);
    *copy = p;
    r->engine.publication = copy;
    node_submit(n, r);
}

/* Local rules publish all active alerts at each evaluation. The replica must conclude that the
 * others have ended, except shortly after a start (docs/formats/alerts.md). */
static void evaluate_local_rules(struct sim *s, struct event *e)
{
    static const uint64_t groups[] = { RULE_GROUP };
    struct node *n = e->data;
    const size_t source = SOURCE_RULES + n->index;
    struct evaluator *ev = &s->evaluators[source];
    sim_schedule(s, EVALUATION_MS, *e);
    if (n->plain || !node_is_awake(n) || (n->faults & BIT(FAULT_RULES_DOWN)))
        return;

    const wall_ms now = node_clock(s, n);
    const bool warm = ev->evaluations >= WARM_UP_EVALUATIONS;
    const bool settled = ev->evaluations * EVALUATION_MS > 4 * s->scenario.resend_ms;
    struct report reports[ALERTS];
    size_t count = 0;
    if (ev->evaluations++ == 0)
        publish(n, node_request_new(ENGINE_PUT_ALERTS),
                (struct alert_publication){ .configured = groups,
                                            .configured_count = ARRAY_LEN(groups) });

    for (size_t a = 0; a < ALERTS; a++) {
        struct rule_state *rule = &ev->rules[a];
        if (!(s->alerts[a].sources & BIT(source)))
            continue;
        (void)evaluate_rule(s, ev, a, now);
        if (rule->report.state != REPORT_RESOLVED) {
            rule->published_firing |= rule->has_fired;
            reports[count++] = rule->report;
        } else if (warm) {
            const bool certain = settled || rule->published_firing;
            observe_report(s, n, source,
                           &(struct report){ .alert = a,
                                             .state = certain ? REPORT_RESOLVED : REPORT_MISSING,
                                             .ends_at = now,
                                             .created_ms = s->now_ms });
        }
    }

    publish(n, request_of(s, n, source, reports, count),
            (struct alert_publication){
                .group = RULE_GROUP, .complete = true, .run = ev->run, .settled = settled });
}

/* ---- Conditions ---- */

/* Posts the state of an alert once: to one replica, or to all of them for a probe. */
static void post_as_client(struct sim *s, size_t index, struct node *to)
{
    struct sim_alert *alert = &s->alerts[index];
    const wall_ms now = node_clock(s, NULL);
    if (alert->active)
        alert->client_starts_at = now;

    const struct report report = { .alert = index,
                                   .state = alert->active ? REPORT_FIRING : REPORT_RESOLVED,
                                   .starts_at = alert->client_starts_at,
                                   .ends_at = alert->active ? now + CLIENT_LIFETIME_MS : now,
                                   .created_ms = s->now_ms };
    FOR_EACH_NODE (s, n)
        if (n == to || index >= RANDOM_ALERTS)
            post_reports(s, n, SOURCE_CLIENT, &report, 1);
}

static void change_condition(struct sim *s, struct event *e)
{
    struct sim_alert *alert = &s->alerts[e->id];
    alert->active = !alert->active;
    alert->changed_ms = s->now_ms;
    TRACE(s, NULL, "%s %s", alert->name, alert->active ? "STARTS" : "ENDS");
    if (alert->sources & BIT(SOURCE_CLIENT))
        post_as_client(s, (size_t)e->id, node_pick_awake(s));
}

/* ---- Setup ---- */

static uint32_t random_sources(struct sim *s)
{
    const uint32_t pair = BIT(SOURCE_PAIR_A) | BIT(SOURCE_PAIR_B);
    const uint32_t rules = (BIT(NODES_MAX) - 1) << SOURCE_RULES;
    const uint32_t choices[] = {
        pair, pair, rules, rules, BIT(SOURCE_SINGLE), BIT(SOURCE_CLIENT), BIT(SOURCE_CLIENT),
    };
    return choices[rng_below(&s->rng, ARRAY_LEN(choices))];
}

/* The configuration in main.c groups by alertname, and lets Outage inhibit Latency within a team. */
static void create_alerts(struct sim *s)
{
    static const struct {
        const char *alertname, *team;
        size_t group;
        alert_set inhibitors;
    } table[ALERTS] = {
        { "Outage", "a", 0, 0 },       { "Outage", "a", 0, 0 },
        { "Outage", "b", 0, 0 },       { "Latency", "a", 1, BIT(0) | BIT(1) },
        { "Latency", "b", 1, BIT(2) }, { "Latency", "c", 1, 0 },
        { "Disk", "a", 2, 0 },         { "Disk", "b", 2, 0 },
        { "Disk", "c", 2, 0 },         { "Backup", "a", 3, 0 },
        { "ProbeA", "a", 4, 0 },       { "ProbeB", "a", 5, 0 },
        { "ProbeC", "a", 6, 0 },       { "ProbeD", "a", 7, 0 },
    };

    for (size_t i = 0; i < ALERTS; i++) {
        struct sim_alert *a = &s->alerts[i];
        (void)snprintf(a->name, sizeof a->name, "%s%zu", table[i].alertname, i);
        a->labels[0] = (struct label){ STR("alertname"), str_c(table[i].alertname) };
        a->labels[1] = (struct label){ STR("instance"), str_c(a->name) };
        a->labels[2] = (struct label){ STR("team"), str_c(table[i].team) };
        a->fp = labels_fingerprint((struct labels){ a->labels, ARRAY_LEN(a->labels) });
        a->group = table[i].group;
        a->inhibitors = table[i].inhibitors;
        a->sources = i < RANDOM_ALERTS ? random_sources(s) : BIT(SOURCE_CLIENT);
        a->for_ms = sim_one_in(s, 3) ? 2 * EVALUATION_MS : 0;
    }
}

static void schedule_changes(struct sim *s, size_t alert, int64_t duration_ms)
{
    const int64_t gap_max_ms = sim_one_in(s, 3) ? 40000 : 250000;
    for (int64_t at_ms = sim_between(s, 0, gap_max_ms / 2); at_ms < duration_ms;
         at_ms += sim_between(s, 1000, gap_max_ms))
        sim_schedule(s, at_ms, (struct event){ .run = change_condition, .id = alert });
}

void senders_start(struct sim *s, int64_t duration_ms)
{
    create_alerts(s);
    for (size_t a = 0; a < RANDOM_ALERTS; a++)
        schedule_changes(s, a, duration_ms);
    for (size_t a = RANDOM_ALERTS; a < ALERTS; a++)
        sim_schedule(s, sim_between(s, 0, duration_ms),
                     (struct event){ .run = change_condition, .id = a });

    struct node *single_target = &s->nodes[rng_below(&s->rng, s->scenario.nodes)];
    for (size_t source = 0; source < PROMETHEUS_SERVERS; source++)
        sim_schedule(
            s, sim_between(s, 0, EVALUATION_MS),
            (struct event){ .run = evaluate_prometheus, .id = source, .data = single_target });
    FOR_EACH_NODE (s, n)
        sim_schedule(s, sim_between(s, 0, EVALUATION_MS),
                     (struct event){ .run = evaluate_local_rules, .data = n });
}
