/* Simulates gossip clusters. Nodes join, stall, crash, restart and leave. The network loses,
 * delays, duplicates and reorders packets and partitions, and clocks are skewed. After the faults
 * end, the simulation checks these properties:
 *
 * - Every running node lists exactly the running nodes.
 * - All running nodes hold the same records, including every record that one of them broadcast.
 * - While there are no faults, no node is declared dead, and a broadcast reaches all nodes within
 *   one second.
 * - All nodes detect a node that crashes.
 *
 *      gossip_sim --nodes N --seeds K [--seed FIRST]
 *      gossip_sim --table
 *
 * The first form runs K seeds, from FIRST or from 1. The second form prints, for each cluster
 * size, the rounds and bytes needed to deliver one record to all nodes. */
#include "lib/gossip_fixture.h"

#include "base/crypto/aead.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/rng.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    NODES_MAX = 64,
    POLL_MS = 500,

    /* This allows for failure detection, the expiry of records, reconnections and push/pulls. */
    CONVERGENCE_LIMIT_MS = 400000,

    /* A stream that was opened during a partition occupies its outbox until this timeout. */
    TCP_TIMEOUT_MS = 10000,

    /* Queues may still be full in a cluster with Alertmanagers, so a broadcast takes longer
     * there. */
    BROADCAST_LIMIT_MS = 1000,
    MIXED_BROADCAST_LIMIT_MS = 5000,

    HEALTH_RECOVERY_MS = 30000,
    QUIET_PERIOD_MS = 20000,

    /* This allows for a round of probes, the longest suspicion of 24 s, and a poor health score. */
    DETECTION_LIMIT_MS = 60000,
};

struct cluster {
    struct gossip_sim *sim;
    struct rng rng; /* Chooses the load and the faults. The network has its own generator. */
    struct gossip_sim_sets *sets; /* The records of each node. */
    size_t nodes;
    bool has_alertmanagers;
    unsigned records_added;
    unsigned renames[NODES_MAX]; /* How often each node has restarted under a new name. */
};

static uint64_t random_below(struct cluster *cluster, uint64_t limit)
{
    return rng_below(&cluster->rng, limit);
}

static bool one_in(struct cluster *cluster, uint64_t count)
{
    return random_below(cluster, count) == 0;
}

static void run_up_to_3s(struct cluster *cluster)
{
    gossip_sim_run(cluster->sim, (int64_t)random_below(cluster, 3000));
}

static size_t running_nodes(const struct cluster *cluster)
{
    size_t count = 0;
    for (size_t node = 0; node < cluster->nodes; node++)
        if (gossip_sim_is_up(cluster->sim, node))
            count++;
    return count;
}

/* ---- Load and faults ---- */

/* Adds a unique record at a node, if it is running. One in 20 is too large for a packet. */
static void add_random_record(struct cluster *cluster, size_t node)
{
    if (!gossip_sim_is_up(cluster->sim, node))
        return;

    struct buf record = { 0 };
    buf_printf(&record, "record %u of %zu ", cluster->records_added, node);
    buf_fill(&record, 'x', random_below(cluster, 200));
    if (one_in(cluster, 20))
        buf_fill(&record, 'x', 600 + random_below(cluster, 2000));

    const struct str key = one_in(cluster, 2) ? STR("nfl") : STR("sil");
    gossip_sim_sets_add(cluster->sim, cluster->sets, node, key, buf_view(&record));
    cluster->records_added++;
    buf_deinit(&record);
}

static void add_record_at_every_node(struct cluster *cluster)
{
    for (size_t node = 0; node < cluster->nodes; node++)
        add_random_record(cluster, node);
}

static void partition_network(struct cluster *cluster)
{
    enum { TWO_SIDES, TWO_SIDES_ONE_WAY, RANDOM_LINKS, SHAPES };
    const uint64_t sides = rng_u64(&cluster->rng); /* One bit for each node. */
    const uint64_t shape = random_below(cluster, SHAPES);

    for (size_t from = 0; from < cluster->nodes; from++) {
        for (size_t to = 0; to < cluster->nodes; to++) {
            const bool sides_differ = (sides >> from & 1) != (sides >> to & 1);
            bool blocked;
            if (shape == TWO_SIDES)
                blocked = sides_differ;
            else if (shape == TWO_SIDES_ONE_WAY)
                blocked = sides_differ && from < to;
            else
                blocked = from != to && one_in(cluster, 4);

            if (blocked)
                gossip_sim_block(cluster->sim, from, to);
        }
    }
}

static void restart_if_down(struct cluster *cluster, size_t node)
{
    if (gossip_sim_is_up(cluster->sim, node))
        return;
    if (one_in(cluster, 3))
        cluster->renames[node]++;
    gossip_sim_start(cluster->sim, node, cluster->renames[node]);
}

static void perform_random_action(struct cluster *cluster)
{
    enum action { PARTITION, END_PARTITIONS, CRASH, LEAVE, PAUSE, RESTART, WRITE };
    enum { PAUSE_MAX_MS = 12000, BURST_RECORDS = 60 };
    static const enum action weighted[] = { PARTITION, END_PARTITIONS, CRASH, LEAVE, PAUSE,
                                            RESTART,   RESTART,        WRITE, WRITE, WRITE };
    const size_t node = random_below(cluster, cluster->nodes);

    switch (weighted[random_below(cluster, ARRAY_LEN(weighted))]) {
    case PARTITION:
        partition_network(cluster);
        break;
    case END_PARTITIONS:
        gossip_sim_unblock_all(cluster->sim);
        break;
    case CRASH:
        gossip_sim_crash(cluster->sim, node);
        break;
    case LEAVE:
        gossip_sim_leave(cluster->sim, node);
        break;
    case PAUSE:
        if (gossip_sim_is_up(cluster->sim, node))
            gossip_sim_pause(cluster->sim, node, (int64_t)random_below(cluster, PAUSE_MAX_MS));
        break;
    case RESTART:
        restart_if_down(cluster, node);
        break;
    case WRITE: {
        const unsigned records = one_in(cluster, 4) ? BURST_RECORDS : 1;
        for (unsigned i = 0; i < records; i++)
            add_random_record(cluster, node);
        break;
    }
    }
}

/* ---- Checks: each returns NULL, or a description of the violation ---- */

/* Sums over all seeds, for the summary. */
static struct {
    int64_t convergence_ms, longest_convergence_ms;
    uint64_t records, packets, running_nodes;
} totals;

static unsigned false_departures;

/* Counts reports that a running node has left. An earlier name of that node does not count, because
 * stale gossip can revive it for a while. */
static void count_false_departure(void *arg, struct gossip_sim *sim, size_t observer,
                                  const struct gossip_effect *effect)
{
    (void)arg;
    (void)observer;
    if (effect->kind != GOSSIP_MEMBER_LEFT)
        return;
    for (size_t node = 0; node < gossip_sim_nodes(sim); node++)
        if (gossip_sim_is_up(sim, node) && str_eq(gossip_sim_name(sim, node), effect->name))
            false_departures++;
}

static bool members_and_records_agree(void *arg, struct gossip_sim *sim)
{
    const struct cluster *cluster = arg;
    return gossip_sim_converged(sim) && gossip_sim_sets_agree(cluster->sets, sim);
}

static bool converges_within_ms(struct cluster *cluster, int64_t limit_ms)
{
    return gossip_sim_run_until(cluster->sim, limit_ms, POLL_MS, members_and_records_agree,
                                cluster);
}

static const char *check_convergence(struct cluster *cluster)
{
    const int64_t began_ms = gossip_sim_now(cluster->sim);
    bool converged = converges_within_ms(cluster, CONVERGENCE_LIMIT_MS);
    const int64_t elapsed_ms = gossip_sim_now(cluster->sim) - began_ms;

    /* The later checks need outboxes without streams from the time of the faults. */
    if (elapsed_ms < TCP_TIMEOUT_MS) {
        gossip_sim_run(cluster->sim, TCP_TIMEOUT_MS - elapsed_ms);
        converged = converges_within_ms(cluster, CONVERGENCE_LIMIT_MS);
    }

    totals.convergence_ms += elapsed_ms;
    totals.longest_convergence_ms = max_i64(totals.longest_convergence_ms, elapsed_ms);
    totals.records += cluster->records_added;
    totals.packets += gossip_sim_traffic(cluster->sim).packets;
    totals.running_nodes += running_nodes(cluster);

    if (converged)
        return NULL;
    return gossip_sim_converged(cluster->sim) ? "records differ" : "members differ";
}

/* Checks that, without faults, new records reach all nodes in time and no running node is declared
 * dead. */
static const char *check_healthy_cluster(struct cluster *cluster)
{
    add_record_at_every_node(cluster);
    gossip_sim_run(cluster->sim,
                   cluster->has_alertmanagers ? MIXED_BROADCAST_LIMIT_MS : BROADCAST_LIMIT_MS);
    if (!gossip_sim_sets_agree(cluster->sets, cluster->sim))
        return "a record did not arrive in time";

    gossip_sim_run(cluster->sim, HEALTH_RECOVERY_MS);
    false_departures = 0;
    gossip_sim_run(cluster->sim, QUIET_PERIOD_MS);
    return false_departures > 0 ? "a running node was declared dead" : NULL;
}

static const char *check_crash_detection(struct cluster *cluster)
{
    if (running_nodes(cluster) < 2)
        return NULL;
    size_t last_running = cluster->nodes - 1;
    while (!gossip_sim_is_up(cluster->sim, last_running))
        last_running--;

    gossip_sim_crash(cluster->sim, last_running);
    return converges_within_ms(cluster, DETECTION_LIMIT_MS) ? NULL : "a crash was not detected";
}

/* ---- One seed ---- */

/* Creates a cluster whose network and mix of nodes depend on the seed. All nodes are down. */
static struct cluster random_cluster(uint64_t seed, size_t nodes)
{
    struct rng rng;
    rng_seed(&rng, seed ^ 0x6d657368); /* The simulation itself uses the plain seed. */
    struct gossip_sim_config config = { .seed = seed, .nodes = nodes, .runs_peer_layer = true };
    config.loss_permille = (unsigned)rng_below(&rng, 150);
    config.duplicate_permille = (unsigned)rng_below(&rng, 100);
    config.delay_min_ms = (int64_t)rng_below(&rng, 5);
    config.alertmanagers = rng_below(&rng, nodes + 1);
    config.skews_clocks = rng_below(&rng, 2) == 0;
    config.encrypted = rng_below(&rng, 16) == 0;
    config.delay_max_ms = config.delay_min_ms + (int64_t)rng_below(&rng, 60);

    struct gossip_sim_sets *sets = gossip_sim_sets_new(nodes);
    config.app = gossip_sim_sets_app(sets);
    config.app.member = count_false_departure;
    return (struct cluster){ .sim = gossip_sim_new(&config),
                             .rng = rng,
                             .sets = sets,
                             .nodes = nodes,
                             .has_alertmanagers = config.alertmanagers > 0 };
}

/* Runs one seed. On failure, it prints the reason and returns false. */
static bool run_seed(uint64_t seed, size_t nodes)
{
    struct cluster cluster = random_cluster(seed, nodes);
    for (size_t node = 0; node < nodes; node++) {
        gossip_sim_start(cluster.sim, node, /*generation=*/0);
        run_up_to_3s(&cluster);
    }

    const uint64_t actions = 10 + random_below(&cluster, 20);
    for (unsigned i = 0; i < actions; i++) {
        perform_random_action(&cluster);
        run_up_to_3s(&cluster);
    }
    gossip_sim_heal(cluster.sim);
    add_record_at_every_node(&cluster);

    const char *violation = check_convergence(&cluster);
    if (!violation)
        violation = check_healthy_cluster(&cluster);
    if (!violation)
        violation = check_crash_detection(&cluster);
    if (violation) {
        printf("FAIL seed=0x%" PRIx64 ": %s; ", seed, violation);
        printf("replay: gossip_sim --nodes %zu --seeds 1 --seed 0x%" PRIx64 "\n", nodes, seed);
    }

    gossip_sim_free(cluster.sim);
    gossip_sim_sets_free(cluster.sets);
    return violation == NULL;
}

static void print_summary(double seeds)
{
    printf("time to converge: mean %.1f s, longest %.1f s; ",
           (double)totals.convergence_ms / 1000 / seeds,
           (double)totals.longest_convergence_ms / 1000);
    printf("per seed %.1f records, %.1f nodes left, %.0f packets\n", (double)totals.records / seeds,
           (double)totals.running_nodes / seeds, (double)totals.packets / seeds);
}

/* ---- The propagation table ---- */

static char measured_record[120];
#define MEASURED_RECORD str_of(measured_record, sizeof measured_record)

static size_t nodes_with_measured_record(const struct cluster *cluster)
{
    size_t count = 0;
    for (size_t node = 0; node < cluster->nodes; node++)
        if (gossip_sim_sets_has(cluster->sets, node, STR("nfl"), MEASURED_RECORD))
            count++;
    return count;
}

static bool all_have_measured_record(void *cluster, struct gossip_sim *sim)
{
    return nodes_with_measured_record(cluster) == gossip_sim_nodes(sim);
}

/* Starts a converged cluster that sends no probes and no push/pulls. */
static struct cluster idle_cluster(size_t nodes, unsigned loss_percent)
{
    enum { HOUR_MS = 3600 * 1000 };
    struct cluster cluster = { .nodes = nodes, .sets = gossip_sim_sets_new(nodes) };
    rng_seed(&cluster.rng, nodes);
    cluster.sim = gossip_sim_new(&(struct gossip_sim_config){
        .seed = 42 + nodes,
        .nodes = nodes,
        .loss_permille = 10 * loss_percent,
        .delay_min_ms = 1,
        .delay_max_ms = 5,
        .probe_interval_ms = HOUR_MS,
        .pushpull_interval_ms = HOUR_MS,
        .app = gossip_sim_sets_app(cluster.sets),
    });

    /* Staggered starts keep the gossip ticks of the nodes out of step. */
    const int64_t stagger_ms = nodes < 1000 ? 7 : 0;
    for (size_t node = 0; node < nodes; node++) {
        gossip_sim_start(cluster.sim, node, /*generation=*/0);
        gossip_sim_run(cluster.sim, stagger_ms + (int64_t)random_below(&cluster, 2));
    }
    gossip_sim_prefill(cluster.sim);
    gossip_sim_run(cluster.sim, 1000);
    return cluster;
}

/* Broadcasts one record in an idle cluster, and prints the time and traffic until all nodes have
 * it. */
static void measure_propagation(size_t nodes, unsigned loss_percent)
{
    enum { LIMIT_MS = 20000, RESOLUTION_MS = 5, ROUND_MS = 200 };
    struct cluster cluster = idle_cluster(nodes, loss_percent);
    rng_bytes(&cluster.rng, measured_record, sizeof measured_record);
    const struct gossip_sim_traffic before = gossip_sim_traffic(cluster.sim);
    const int64_t began_ms = gossip_sim_now(cluster.sim);

    gossip_sim_sets_add(cluster.sim, cluster.sets, /*index=*/0, STR("nfl"), MEASURED_RECORD);
    const bool complete = gossip_sim_run_until(cluster.sim, LIMIT_MS, RESOLUTION_MS,
                                               all_have_measured_record, &cluster);

    const struct gossip_sim_traffic after = gossip_sim_traffic(cluster.sim);
    const int64_t elapsed_ms = gossip_sim_now(cluster.sim) - began_ms;
    const uint64_t packets = after.packets - before.packets;
    printf("%6zu nodes  %3u%% loss  ", nodes, loss_percent);
    printf("%s after %6.1f rounds (%5" PRId64 " ms)  ", complete ? "everywhere" : "NOT everywhere",
           (double)elapsed_ms / ROUND_MS, elapsed_ms);
    printf("%8" PRIu64 " packets  %10" PRIu64 " bytes  %6.1f packets a node\n", packets,
           after.packet_bytes - before.packet_bytes, (double)packets / (double)nodes);
    if (!complete)
        printf("        %zu of %zu have it\n", nodes_with_measured_record(&cluster), nodes);
    fflush(stdout);

    gossip_sim_free(cluster.sim);
    gossip_sim_sets_free(cluster.sets);
}

static void print_propagation_table(void)
{
    static const size_t cluster_sizes[] = { 10, 100, 1000, 5000 };
    for (size_t i = 0; i < ARRAY_LEN(cluster_sizes); i++) {
        measure_propagation(cluster_sizes[i], /*loss_percent=*/0);
        measure_propagation(cluster_sizes[i], /*loss_percent=*/10);
    }
}

/* ---- The command line ---- */

struct options {
    uint64_t nodes, seeds, first_seed;
};

static bool parse_options(int argc, char **argv, struct options *options)
{
    for (int i = 1; i < argc; i += 2) {
        uint64_t *value = NULL;
        if (strcmp(argv[i], "--nodes") == 0)
            value = &options->nodes;
        else if (strcmp(argv[i], "--seeds") == 0)
            value = &options->seeds;
        else if (strcmp(argv[i], "--seed") == 0)
            value = &options->first_seed;

        if (!value || i + 1 == argc || !num_parse_u64(str_c(argv[i + 1]), /*base=*/0, value))
            return false;
    }
    return options->nodes >= 1 && options->nodes <= NODES_MAX;
}

int main(int argc, char **argv)
{
    crypto_init();
    log_configure(LOG_ERROR, LOG_LOGFMT);
    if (argc == 2 && strcmp(argv[1], "--table") == 0) {
        print_propagation_table();
        return 0;
    }

    struct options options = { .nodes = 5, .seeds = 100, .first_seed = 1 };
    if (!parse_options(argc, argv, &options)) {
        fprintf(stderr, "usage: gossip_sim [--nodes 1..64] [--seeds K] [--seed FIRST] | --table\n");
        return 2;
    }
    printf("seed=0x%" PRIx64 "\n", options.first_seed);
    fflush(stdout);

    uint64_t failed = 0;
    for (uint64_t i = 0; i < options.seeds; i++)
        if (!run_seed(options.first_seed + i, options.nodes))
            failed++;

    if (options.seeds > 0)
        print_summary((double)options.seeds);
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", options.seeds - failed, failed);
    return failed == 0 ? 0 : 1;
}
