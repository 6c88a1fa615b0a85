/* Simulates a cluster of replicas with the code that the server runs (cluster/replica.h), and
 * checks the documented guarantees. docs/internals/simulation.md describes the model.
 *
 *      replica_sim [--seeds N] [--first-seed S] [--jobs J]     runs N seeds
 *      replica_sim --seed S                                    prints the trace of one seed
 *
 * A seed selects the size of the cluster, its settings and a set of fault kinds. Most seeds use only
 * a few kinds, because the oracle tolerates more with each further kind. A run has three phases:
 *
 * 1. Conditions start and end, users write silences, and faults come and go.
 * 2. All faults have ended, and the replicas must reach the same state.
 * 3. The cluster runs undisturbed until every outstanding notification is overdue.
 *
 * Every fourth seed adds the workload of escalation.c, unless the cluster has Alertmanagers. */
#include "oracle.h"

#include "base/crypto/aead.h"
#include "lib/alert_fixture.h"
#include "lib/seeds.h"

#include <stdio.h>

#define ACTIVE_MS 240000

#define PICK(s, ...)                                                                               \
    ((const int64_t[]){                                                                            \
        __VA_ARGS__ })[rng_below(&(s)->rng, ARRAY_LEN(((int64_t[]){ __VA_ARGS__ })))]

static fault_set choose_faults(struct sim *s)
{
    fault_set faults = 0;
    for (int64_t count = PICK(s, 0, 1, 1, 2, 2, 2, 3, 3, 4, 4, 6, 10, 30); count > 0; count--)
        faults |= BIT(rng_below(&s->rng, FAULT_KINDS));
    return faults;
}

static void choose_scenario(struct sim *s)
{
    struct scenario *c = &s->scenario;
    c->nodes = (size_t)PICK(s, 1, 2, 2, 3, 3, 3, 3, 3, 3, 4, NODES_MAX);
    c->plain = sim_one_in(s, 5) ? (node_set)sim_between(s, 1, BIT(c->nodes) - 1) : 0;
    c->faults = choose_faults(s);
    c->stable_names = sim_one_in(s, 2);

    c->peer_timeout_ms = PICK(s, 5000, 5000, 15000);
    c->group_interval_ms = PICK(s, 5000, 10000, 20000);
    c->repeat_interval_ms = PICK(s, 90000, 4 * 3600000);
    c->resend_ms = PICK(s, 30000, 30000, 60000);
    c->maintenance_ms = PICK(s, 20000, 100000, 900000);
    c->alerts_gc_ms = PICK(s, 10000, 60000, 1800000);

    c->network_delay_max_ms = PICK(s, 2, 20, 80);
    c->receiver_latency_max_ms = PICK(s, 20, 200, c->peer_timeout_ms / 4);
    c->skew_max_ms = PICK(s, 3000, 60000, 600000);
}

static void print_scenario(const struct scenario *c)
{
    printf("%zu replicas (Alertmanager mask %#x), peer timeout %lld s, group interval %lld s, "
           "faults:",
           c->nodes, c->plain, (long long)c->peer_timeout_ms / 1000,
           (long long)c->group_interval_ms / 1000);
    for (enum fault_kind kind = 0; kind < FAULT_KINDS; kind++)
        if (c->faults & BIT(kind))
            printf(" %s", fault_name(kind));
    printf("%s\n", c->faults ? "" : " none");
}

static void load_config(struct sim *s)
{
    struct buf yaml = { 0 };
    buf_printf(&yaml,
               "route:\n"
               "  receiver: pager\n"
               "  group_by: [alertname]\n"
               "  group_wait: %dms\n"
               "  group_interval: %lldms\n"
               "  repeat_interval: %lldms\n",
               GROUP_WAIT_MS, (long long)s->scenario.group_interval_ms,
               (long long)s->scenario.repeat_interval_ms);
    if (s->scenario.escalation)
        escalation_write_routes(&yaml);
    buf_c(&yaml, "inhibit_rules:\n"
                 "- source_matchers: [alertname=Outage]\n"
                 "  target_matchers: [alertname=Latency]\n"
                 "  equal: [team]\n"
                 "receivers:\n"
                 "- name: pager\n"
                 "  webhook_configs: [{url: 'http://pager/'}]\n");
    if (s->scenario.escalation)
        escalation_write_receivers(&yaml);
    buf_byte(&yaml, 0);
    s->config = alert_fixture_read(buf_view(&yaml).p);
    s->config.resolve_timeout_ms = RESOLVE_TIMEOUT_MS;
    buf_deinit(&yaml);
}

static void run_and_check(struct sim *s, int64_t duration_ms)
{
    for (int64_t ms = 0; ms < duration_ms && !s->failure[0]; ms += TICK_MS) {
        sim_run(s, TICK_MS);
        oracle_tick(s);
    }
}

static void wait_for_convergence(struct sim *s)
{
    const int64_t limit_ms = s->now_ms + CONVERGE_MS;
    const char *difference;
    while (!s->failure[0] && (difference = oracle_difference(s)) != NULL) {
        if (s->now_ms > limit_ms)
            sim_fail(s, NULL, "diverged", "the replicas disagree about %s", difference);
        run_and_check(s, 3 * TICK_MS);
    }
    TRACE(s, NULL, "CONVERGENCE CHECK ENDS");
}

static void finish_escalation(struct sim *s)
{
    run_and_check(
        s, later(escalation_limit_ms(&s->scenario) - notification_limit_ms(&s->scenario), 0));
    if (s->failure[0])
        return;
    escalation_recover(s);
    run_and_check(s, escalation_limit_ms(&s->scenario));

    /* HeartbeatMissed does not resolve before the start time that a wrong clock has given it. */
    if (s->scenario.faults & BIT(FAULT_CLOCK_SKEW))
        run_and_check(s, s->scenario.skew_max_ms);
    if (!s->failure[0])
        escalation_check_resolutions(s);
}

static void run_phases(struct sim *s)
{
    oracle_start(s);
    senders_start(s, ACTIVE_MS);
    users_start(s, ACTIVE_MS);
    faults_start(s, ACTIVE_MS);
    if (s->scenario.escalation)
        escalation_start(s);
    FOR_EACH_NODE (s, n)
        node_start(n);

    run_and_check(s, ACTIVE_MS + TICK_MS);
    wait_for_convergence(s);
    run_and_check(s, notification_limit_ms(&s->scenario) + BROADCAST_MS);
    if (s->scenario.escalation)
        finish_escalation(s);
}

static bool simulate(uint64_t seed, bool verbose)
{
    struct sim *s = MEM_NEW(struct sim);
    s->verbose = verbose;
    rng_seed(&s->rng, seed);
    arena_init(&s->arena, ARENA_NO_LIMIT);
    choose_scenario(s);
    s->scenario.escalation = seed % 4 == 3 && !s->scenario.plain;
    load_config(s);
    s->nodes = arena_alloc_array(&s->arena, s->scenario.nodes, sizeof *s->nodes);
    for (size_t i = 0; i < s->scenario.nodes; i++)
        node_init(s, i);

    run_phases(s);

    const bool passed = !s->failure[0];
    FOR_EACH_NODE (s, n)
        if (!passed && n->state != NODE_DOWN)
            node_trace_records(n);
    if (!passed || verbose) {
        printf("seed=%#llx %s; ", (unsigned long long)seed, passed ? "passed" : s->failure);
        print_scenario(&s->scenario);
    }

    s->verbose = false;
    FOR_EACH_NODE (s, n)
        node_deinit(n);
    sim_discard_events(s);
    route_tree_release(s->config.routes);
    notify_receivers_release(s->config.receivers);
    arena_deinit(&s->arena);
    mem_free(s);
    return passed;
}

int main(int argc, char **argv)
{
    crypto_init();
    log_configure(LOG_ERROR, LOG_LOGFMT);
    return seeds_main(argc, argv, "replica_sim", 200, simulate);
}
