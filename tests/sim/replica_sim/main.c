/* Simulates a cluster of replicas with the code that the server runs (cluster/replica.h), and
 * judges what the receivers got. docs/developers/internals/simulation.md describes the model.
 *
 *      replica_sim [--seeds N] [--first-seed S] [--jobs J] [--max-failures N]
 *      replica_sim --seed S [--alert NAME] [--from SECONDS] [--to SECONDS]
 *
 * The first form runs N seeds and prints a summary. The second prints the trace of one seed.
 *
 * The receivers get the resolutions of muted alerts, as by default. They have `mute_action: ignore`
 * in a cluster with Alertmanager, and in every seed if the first argument is --ignore-muted. Users
 * then write fewer silences.
 *
 * A seed selects the size of the cluster, its settings and a set of fault kinds. Most seeds use few
 * kinds or none, because the judge tolerates more with each fault. A run has three phases:
 *
 * 1. Incidents start and end, users write silences, and faults come and go.
 * 2. All faults have ended, and the cluster sends what is outstanding.
 * 3. The replicas must agree on the members and the silences. */
#include "expected_failures.h"
#include "sim.h"

#include "base/crypto/aead.h"
#include "base/num.h"
#include "lib/seeds.h"

#include <stdio.h>

#define ACTIVE_MS   270000 /* The length of the first two phases, at a pace of 1. */
#define QUIET_MS    60000
#define CONVERGE_MS 600000
#define HOUR_MS     3600000

/* The options, and the results of all seeds. */
static size_t selected_alert = ALERTS;
static struct period selected_period = { 0, NEVER };
static bool ignores_muted;
static struct summary *summary;

static void choose_short_timers(struct scenario *scenario, struct rng *rng)
{
    scenario->pace = 1;
    scenario->peer_timeout_ms = PICK(rng, 5000, 5000, 15000);
    scenario->group_wait_ms = 3000;
    scenario->group_interval_ms = PICK(rng, 5000, 10000, 20000, 30000);
    scenario->repeat_interval_ms = PICK(rng, 60000, 4 * HOUR_MS);
    scenario->evaluation_ms = PICK(rng, 5000, 10000);
    scenario->resend_ms = PICK(rng, 10000, 10000, 30000);
    scenario->resolve_timeout_ms = 4 * scenario->resend_ms;
    scenario->maintenance_ms = PICK(rng, 20000, 100000, 900000);
    scenario->alerts_gc_ms = PICK(rng, 10000, 60000, 1800000, 1800000);
}

/* The defaults of Alertmanager and Prometheus. */
static void choose_default_timers(struct scenario *scenario, struct rng *rng)
{
    scenario->pace = 8;
    scenario->peer_timeout_ms = 15000;
    scenario->group_wait_ms = 30000;
    scenario->group_interval_ms = scenario->resolve_timeout_ms = 300000;
    scenario->repeat_interval_ms = 4 * HOUR_MS;
    scenario->evaluation_ms = PICK(rng, 15000, 60000);
    scenario->resend_ms = 60000;
    scenario->maintenance_ms = 900000;
    scenario->alerts_gc_ms = 1800000;
}

/* Derives the timers, the cluster and the kinds of fault from the seed. One seed in eight uses the
 * upstream default timers, and the others use short ones, which need less simulated time. */
static void choose_scenario(struct sim *sim)
{
    struct rng *rng = random_now(sim, PART_SCENARIO, 0);
    struct scenario *scenario = &sim->scenario;
    if (scenario->seed % 8 == 0)
        choose_default_timers(scenario, rng);
    else
        choose_short_timers(scenario, rng);
    scenario->lifetime_ms = 4 * scenario->resend_ms;
    scenario->pair_lag_ms = PICK(rng, 0, scenario->evaluation_ms / 2);
    scenario->step_ms[0] = 25000 * scenario->pace;
    scenario->step_ms[1] = 60000 * scenario->pace;
    scenario->fallback_ms = scenario->heartbeat_timeout_ms = 30000 * scenario->pace;

    scenario->nodes = (size_t)PICK(rng, 1, 2, 2, 3, 3);
    if (scenario->pace == 1 && random_one_in(rng, 16))
        scenario->nodes = (size_t)PICK(rng, 4, NODES_MAX);
    if (scenario->nodes > 1 && random_one_in(rng, 8))
        scenario->alertmanagers =
            1 + rng_below(rng, BIT(scenario->nodes) - 1); /* Any non-empty set. */
    scenario->stable_names = random_one_in(rng, 2);

    /* A value that PICK() lists several times is more likely. */
    for (int64_t count = PICK(rng, 0, 0, 1, 1, 1, 1, 2, 2, 2, 3, 3, 4, 6, 12); count > 0; count--)
        scenario->faults |= BIT(rng_below(rng, FAULT_KINDS));

    /* These faults make the end of an incident hard to recognize, so they get seeds of their
     * own. */
    if (random_one_in(rng, scenario->pace > 1 ? 3 : 8))
        scenario->faults = BIT(PICK(rng, FAULT_SCRAPE_FAILURE, FAULT_SCRAPE_FAILURE,
                                    FAULT_POWER_FAILURE, FAULT_DISK_LOSS));

    scenario->scrapes_flap = random_one_in(rng, 2);
    scenario->pair_has_one_url = random_one_in(rng, 2);
    scenario->pair_is_split = random_one_in(rng, 4) && !scenario->alertmanagers;
    scenario->sticky_balancer = random_one_in(rng, 2);
    scenario->failing_groups = rng_u64(rng);
    scenario->network_delay_min_ms = random_one_in(rng, 6) ? 150 : 1;
    scenario->network_delay_max_ms = scenario->network_delay_min_ms + PICK(rng, 1, 20, 50);
    scenario->receiver_latency_ms = PICK(rng, 20, 200, 2000);
    scenario->skew_max_ms = PICK(rng, 3000, 60000, 600000);
    scenario->is_combined = random_one_in(rng, 2) && !scenario->alertmanagers;

    /* Alertmanager sends no muted resolutions. */
    scenario->mute_action = !ignores_muted && !scenario->alertmanagers;
    sim->history.scenario = *scenario;
}

static void print_scenario(const struct scenario *scenario)
{
    printf("  %zu replicas (Alertmanager mask %#x), peer timeout %d s, group interval %d s, repeat "
           "%d s, "
           "lifetime %d s, GC %d s, network %d ms, receiver %d ms, faults:",
           scenario->nodes, (unsigned)scenario->alertmanagers,
           (int)scenario->peer_timeout_ms / 1000, (int)scenario->group_interval_ms / 1000,
           (int)scenario->repeat_interval_ms / 1000, (int)scenario->lifetime_ms / 1000,
           (int)scenario->alerts_gc_ms / 1000, (int)scenario->network_delay_max_ms,
           (int)scenario->receiver_latency_ms);
    for (enum fault_kind kind = 0; kind < FAULT_KINDS; kind++)
        if (scenario->faults & BIT(kind))
            printf(" %s", fault_name(kind));
    printf("%s%s%s%s%s\n", scenario->faults ? "" : " none",
           scenario->is_combined ? "; combined" : "",
           scenario->mute_action ? "" : "; mute_action: ignore",
           scenario->pair_has_one_url ? "; one URL" : "",
           scenario->pair_is_split ? "; split pair" : "");
}

/* Returns what the replicas disagree about, or NULL. */
static const char *find_difference(struct sim *sim)
{
    FOR_EACH_NODE (sim, node)
        if (!node_is_awake(node) ||
            replica_view(node->replica)->members_count != sim->scenario.nodes)
            return "the members";
    FOR_EACH_NODE (sim, node)
        if (driver_hash_silences(node) != driver_hash_silences(sim->nodes))
            return "the silences";
    return NULL;
}

/* Runs the incidents and faults, followed by a quiet period for outstanding notifications. The
 * replicas must then agree on the members and the silences within CONVERGE_MS. */
static void run_phases(struct sim *sim)
{
    const int64_t active_ms = ACTIVE_MS * sim->scenario.pace;
    workload_create(sim, active_ms);
    driver_load_configs(sim);
    senders_start(sim);
    users_start(sim, active_ms);
    faults_start(sim, active_ms);
    sim_run(sim, 0); /* A clock can be wrong from the start. */
    FOR_EACH_NODE (sim, node)
        node_start(node);
    sim_run(sim, active_ms + QUIET_MS * sim->scenario.pace);

    const int64_t limit_ms = sim->now_ms + CONVERGE_MS;
    const char *difference;
    while (!sim->verdict.failed && (difference = find_difference(sim)) != NULL) {
        if (sim->now_ms > limit_ms)
            sim_fail(sim, NULL, CHECK_DIVERGED, "the replicas disagree about %s", difference);
        sim_run(sim, 5000);
    }
    sim->history.end_ms = sim->now_ms;
}

/* Runs and judges one seed, and returns the verdict and the scenario. With `verbose`, it traces the
 * alert that --alert selects, or all alerts. */
static struct verdict simulate(uint64_t seed, bool verbose, struct scenario *scenario)
{
    struct sim *sim = MEM_NEW(struct sim);
    alert_set explained = 0;
    if (verbose && selected_alert < ALERTS) {
        explained = BIT(selected_alert);
        sim->traced = workload_related_alerts(selected_alert);
    } else if (verbose) {
        explained = sim->traced = UINT64_MAX;
    }
    sim->traced_period = selected_period;

    sim->scenario.seed = seed;
    arena_init(&sim->arena, ARENA_NO_LIMIT);
    choose_scenario(sim);
    *scenario = sim->scenario;
    sim->nodes = arena_alloc_array(&sim->arena, sim->scenario.nodes, sizeof *sim->nodes);
    for (size_t i = 0; i < sim->scenario.nodes; i++)
        node_init(sim, i);

    run_phases(sim);

    if (!sim->verdict.failed)
        sim->verdict = judge_history(&sim->history, explained);
    summary_add(summary, seed, sim->verdict);
    const struct verdict verdict = sim->verdict;
    if (verdict.failed || verbose)
        print_scenario(&sim->scenario);

    sim->traced = 0;
    FOR_EACH_NODE (sim, node)
        node_deinit(node);
    sim_discard_events(sim);
    driver_release_configs(sim);
    arena_deinit(&sim->arena);
    mem_free(sim);
    return verdict;
}

static const struct expected_failure *find_expected_failure(const struct scenario *scenario)
{
    for (size_t i = 0; i < ARRAY_LEN(expected_failures); i++) {
        const struct expected_failure *expected = &expected_failures[i];
        const uint64_t *seeds =
            scenario->mute_action ? expected->mute_action_seeds : expected->seeds;
        for (size_t k = 0; k < EXPECTED_SEEDS_MAX && seeds[k]; k++)
            if (seeds[k] == scenario->seed)
                return expected;
    }
    return NULL;
}

static bool passes(uint64_t seed, bool verbose)
{
    struct scenario scenario;
    const struct verdict verdict = simulate(seed, verbose, &scenario);
    const struct expected_failure *expected = find_expected_failure(&scenario);
    if (!expected)
        return !verdict.failed;

    const bool is_expected = verdict.failed == BIT(expected->check);
    printf("seed=%#llx %s: %s\n", (unsigned long long)seed,
           is_expected ? "expected failure" : "UNEXPECTED RESULT", expected->reason);
    return is_expected;
}

/* Applies an option that limits the trace. Returns false for any other option or a bad value. */
static bool parse_trace_option(struct str name, struct str value)
{
    if (str_eq(name, STR("--alert"))) {
        selected_alert = workload_find_alert(value);
        return selected_alert < ALERTS;
    }

    int64_t seconds;
    if (!num_parse_i64(value, 10, &seconds))
        return false;
    if (str_eq(name, STR("--from")))
        selected_period.start = seconds * 1000;
    else if (str_eq(name, STR("--to")))
        selected_period.end = seconds * 1000;
    else
        return false;
    return true;
}

int main(int argc, char **argv)
{
    while (argc > 2 && parse_trace_option(str_c(argv[argc - 2]), str_c(argv[argc - 1])))
        argc -= 2;

    ignores_muted = argc > 1 && str_eq(str_c(argv[1]), STR("--ignore-muted"));
    if (ignores_muted) {
        argc--;
        argv++;
    }

    crypto_init();
    log_configure(LOG_ERROR, LOG_LOGFMT);
    summary = summary_new();

    const char *program = ignores_muted ? "replica_sim --ignore-muted" : "replica_sim";
    const int status = seeds_main(argc, argv, program, /*seeds=*/200, passes);
    return summary_print(summary) ? status : 1;
}
