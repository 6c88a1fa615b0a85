/* Injects faults. A fault affects one machine, several or all of them for a random time.
 *
 * Most faults only set a bit in node.faults, which the network, the disk or the receiver reads.
 * The others have functions that begin and end them on one machine. To add a kind, extend enum
 * fault_kind and the table in this file. */
#include "oracle.h"

struct fault_type {
    const char *name;
    int64_t duration_min_ms, duration_max_ms;
    fault_set conflicts; /* A machine with one of these faults cannot also get this one. */
    void (*begin)(struct sim *s, struct node *n);
    void (*end)(struct sim *s, struct node *n);
};

/* ---- Network ---- */

/* Separates the machine from all others, from some of them, or only in one direction. */
static void begin_partition(struct sim *s, struct node *n)
{
    const bool complete = sim_one_in(s, 2);
    FOR_EACH_NODE (s, other) {
        const bool same_side = other->faults & BIT(FAULT_PARTITION);
        if (other == n || (complete && same_side && sim_one_in(s, 2)))
            continue;
        if (complete || sim_one_in(s, 2))
            s->unreachable[n->index] |= BIT(other->index);
        if (complete || sim_one_in(s, 2))
            s->unreachable[other->index] |= BIT(n->index);
    }
}

static void end_partition(struct sim *s, struct node *n)
{
    s->unreachable[n->index] = 0;
    FOR_EACH_NODE (s, other)
        s->unreachable[other->index] &= ~BIT(n->index);
}

/* ---- Processes ---- */

static void begin_restart(struct sim *s, struct node *n)
{
    (void)s;
    node_stop(n);
}

static void begin_kill(struct sim *s, struct node *n)
{
    (void)s;
    node_kill(n);
}

static void begin_power_failure(struct sim *s, struct node *n)
{
    node_kill(n);
    memfs_crash(n->disk, sim_one_in(s, 2) ? &s->rng : NULL);
}

static void begin_disk_loss(struct sim *s, struct node *n)
{
    (void)s;
    node_kill(n);
    memfs_free(n->disk);
    n->disk = memfs_new();
}

/* Starts the replica again. A shutdown that is still in progress is cut short. */
static void start_again(struct sim *s, struct node *n)
{
    (void)s;
    node_kill(n);
    node_start(n);
}

static void begin_suspension(struct sim *s, struct node *n)
{
    n->suspended = true;
    n->awake_ms = s->now_ms;
}

static void end_suspension(struct sim *s, struct node *n)
{
    if (sim_one_in(s, 3)) {
        TRACE(s, n, "did not count the suspension on its monotonic clock");
        n->mono_offset_ms -= s->now_ms - n->awake_ms;
    }
    node_resume(n);
}

static void reload(struct sim *s, struct node *n)
{
    oracle_node_reloads(s, n);
    if (node_is_awake(n))
        node_step(n, &(struct replica_event){ .kind = REPLICA_CONFIG, .config = &s->config });
}

/* ---- Clocks and disks ---- */

static void begin_skew(struct sim *s, struct node *n)
{
    n->skew_ms = sim_between(s, -s->scenario.skew_max_ms, s->scenario.skew_max_ms);
    FOR_EACH_NODE (s, other) /* Machines that use the same time server are equally wrong. */
        if (other->skew_ms && sim_one_in(s, 2))
            n->skew_ms = other->skew_ms;
    TRACE(s, n, "has a clock offset of %+.3f s", (double)n->skew_ms / 1000);
    oracle_tick(s); /* The jump can end a silence before the next regular tick. */
}

static void end_skew(struct sim *s, struct node *n)
{
    (void)s;
    n->skew_ms = 0;
}

static void begin_disk_full(struct sim *s, struct node *n)
{
    const uint64_t capacity = memfs_bytes(n->disk) + (uint64_t)sim_between(s, 1, 300);
    memfs_set_faults(n->disk, &(struct memfs_faults){ .capacity_bytes = capacity });
}

static void begin_disk_errors(struct sim *s, struct node *n)
{
    struct memfs_faults f = { 0 };
    if (sim_one_in(s, 3)) {
        f.fail_sync_at = (uint64_t)sim_between(s, 1, 5);
    } else {
        f.fail_write_at = (uint64_t)sim_between(s, 1, 5);
        f.fail_write_keep = (size_t)sim_between(s, 0, 200);
        f.fail_writes = (uint64_t)sim_between(s, 1, 50);
    }
    memfs_set_faults(n->disk, &f);
}

static void repair_disk(struct sim *s, struct node *n)
{
    (void)s;
    memfs_set_faults(n->disk, NULL);
}

/* ---- Alert sources ---- */

/* Each Prometheus server shares a machine with one replica, but has faults of its own. */
static size_t prometheus_on(const struct node *n)
{
    return n->index % PROMETHEUS_SERVERS;
}

static void begin_prometheus_crash(struct sim *s, struct node *n)
{
    s->evaluators[prometheus_on(n)].down = true;
}

static void end_prometheus_crash(struct sim *s, struct node *n)
{
    s->evaluators[prometheus_on(n)].down = false;
    senders_reset(s, prometheus_on(n));
}

static void end_rules_down(struct sim *s, struct node *n)
{
    senders_reset(s, SOURCE_RULES + n->index);
}

static void begin_scrape_failure(struct sim *s, struct node *n)
{
    s->evaluators[prometheus_on(n)].cannot_scrape = true;
    s->evaluators[SOURCE_RULES + n->index].cannot_scrape = true;
}

static void end_scrape_failure(struct sim *s, struct node *n)
{
    s->evaluators[prometheus_on(n)].cannot_scrape = false;
    s->evaluators[SOURCE_RULES + n->index].cannot_scrape = false;
}

/* ---- The schedule ---- */

static const struct fault_type types[FAULT_KINDS] = {
    [FAULT_PARTITION] = { "partition", 1000, 200000, 0, begin_partition, end_partition },
    [FAULT_LIGHT_LOSS] = { "light-loss", 10000, 200000, 0, NULL, NULL },
    [FAULT_HEAVY_LOSS] = { "heavy-loss", 1000, 120000, 0, NULL, NULL },
    [FAULT_UDP_BLOCKED] = { "udp-blocked", 1000, 250000, 0, NULL, NULL },
    [FAULT_SMALL_MTU] = { "small-mtu", 10000, 250000, 0, NULL, NULL },
    [FAULT_RESTART] = { "restart", 1000, 150000, PROCESS_FAULTS, begin_restart, start_again },
    [FAULT_KILL] = { "kill", 100, 150000, PROCESS_FAULTS, begin_kill, start_again },
    [FAULT_POWER_FAILURE] = { "power-failure", 2000, 150000, PROCESS_FAULTS, begin_power_failure,
                              start_again },
    [FAULT_DISK_LOSS] = { "disk-loss", 1000, 60000, PROCESS_FAULTS, begin_disk_loss, start_again },
    [FAULT_SUSPENSION] = { "suspension", 500, 150000, PROCESS_FAULTS, begin_suspension,
                           end_suspension },
    [FAULT_CLOCK_SKEW] = { "clock-skew", 5000, 250000, 0, begin_skew, end_skew },
    [FAULT_DISK_FULL] = { "disk-full", 1000, 120000, DISK_FAULTS, begin_disk_full, repair_disk },
    [FAULT_DISK_ERRORS] = { "disk-errors", 1000, 60000, DISK_FAULTS, begin_disk_errors,
                            repair_disk },
    [FAULT_DISK_HANG] = { "disk-hang", 500, 60000, DISK_FAULTS, NULL, NULL },
    [FAULT_RECEIVER_ERRORS] = { "receiver-errors", 1000, 200000, RECEIVER_FAULTS, NULL, NULL },
    [FAULT_RECEIVER_HANG] = { "receiver-hang", 1000, 200000, RECEIVER_FAULTS, NULL, NULL },
    [FAULT_RECEIVER_SLOW] = { "receiver-slow", 1000, 120000, RECEIVER_FAULTS, NULL, NULL },
    [FAULT_PROMETHEUS_CRASH] = { "prometheus-crash", 1000, 250000, 0, begin_prometheus_crash,
                                 end_prometheus_crash },
    [FAULT_PROMETHEUS_CUT_OFF] = { "prometheus-cut-off", 1000, 250000, 0, NULL, NULL },
    [FAULT_SCRAPE_FAILURE] = { "scrape-failure", 5000, 120000, 0, begin_scrape_failure,
                               end_scrape_failure },
    [FAULT_RULES_DOWN] = { "rules-down", 1000, 250000, 0, NULL, end_rules_down },
    [FAULT_RELOAD] = { "reload", 1, 1000, 0, reload, NULL },
};

const char *fault_name(enum fault_kind kind)
{
    return types[kind].name;
}

bool faults_since(const struct sim *s, fault_set kinds, int64_t since_ms)
{
    for (kinds &= s->scenario.faults; kinds; kinds &= kinds - 1) {
        const int kind = __builtin_ctz(kinds);
        if (s->faults_active[kind] || s->fault_ended_ms[kind] > since_ms)
            return true;
    }
    return false;
}

static void end_fault(struct sim *s, struct event *e)
{
    struct node *n = e->data;
    TRACE(s, n, "FAULT ENDS: %s", types[e->kind].name);
    oracle_tick(s);
    n->faults &= ~BIT(e->kind);
    s->faults_active[e->kind]--;
    s->fault_ended_ms[e->kind] = s->now_ms;
    if (types[e->kind].end)
        types[e->kind].end(s, n);
}

/* Begins the fault e->kind on the machine e->data, for e->id milliseconds. */
static void begin_fault(struct sim *s, struct event *e)
{
    const struct fault_type *type = &types[e->kind];
    struct node *n = e->data;
    if ((n->faults & (type->conflicts | BIT(e->kind))) ||
        (n->state == NODE_DOWN && (PROCESS_FAULTS & BIT(e->kind))))
        return;

    TRACE(s, n, "FAULT: %s", type->name);
    n->faults |= BIT(e->kind);
    s->faults_active[e->kind]++;
    oracle_fault_began(s);
    if (type->begin)
        type->begin(s, n);
    sim_schedule(s, (int64_t)e->id, (struct event){ .run = end_fault, .data = n, .kind = e->kind });
}

/* Returns a duration for which short and long values are both likely. */
static int64_t random_duration_ms(struct sim *s, const struct fault_type *type)
{
    const int64_t range_ms = type->duration_max_ms - type->duration_min_ms;
    return type->duration_min_ms + sim_between(s, 0, sim_one_in(s, 3) ? range_ms / 15 : range_ms);
}

/* Schedules a fault on one machine, on a random set of them, or on all at the same instant. */
static void schedule_fault(struct sim *s, enum fault_kind kind, int64_t duration_ms)
{
    const int64_t begin_ms = sim_between(s, 0, duration_ms - 10000);
    const node_set all = BIT(s->scenario.nodes) - 1;
    const node_set nodes = sim_one_in(s, 2)   ? BIT(rng_below(&s->rng, s->scenario.nodes))
                           : sim_one_in(s, 2) ? (node_set)sim_between(s, 1, all)
                                              : all;
    const bool end_together = sim_one_in(s, 2);
    int64_t length_ms = random_duration_ms(s, &types[kind]);

    FOR_EACH_NODE (s, n) {
        if (!(nodes & BIT(n->index)))
            continue;
        if (!end_together)
            length_ms = random_duration_ms(s, &types[kind]);
        sim_schedule(s, begin_ms,
                     (struct event){ .run = begin_fault,
                                     .data = n,
                                     .kind = (int)kind,
                                     .id = (uint64_t)earlier(length_ms, duration_ms - begin_ms) });
    }
}

void faults_start(struct sim *s, int64_t duration_ms)
{
    const int64_t each_max = __builtin_popcount(s->scenario.faults) > 5 ? 1 : 3;
    for (enum fault_kind kind = 0; kind < FAULT_KINDS; kind++) {
        s->fault_ended_ms[kind] = LONG_AGO;
        if (s->scenario.faults & BIT(kind))
            for (int64_t count = sim_between(s, 1, each_max); count > 0; count--)
                schedule_fault(s, kind, duration_ms);
    }
}
