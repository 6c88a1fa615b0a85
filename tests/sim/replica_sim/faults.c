/* Injects faults. A fault affects one machine, several or all of them for a random time.
 *
 * Most faults only set a bit in node.faults, which the network, the disk or the receiver reads.
 * The others have functions that begin and end them on one machine. To add a kind, extend enum
 * fault_kind and the table in this file. */
#include "sim.h"

struct fault_type {
    const char *name;
    struct {
        int64_t min, max;
    } duration_ms;
    fault_set conflicts; /* A machine with one of these faults cannot also get this one. */
    void (*begin)(struct sim *s, struct node *n);
    void (*end)(struct sim *s, struct node *n);
};

/* ---- Network ---- */

/* Separates the machine from all others, from some of them, or only in one direction. */
static void begin_partition(struct sim *sim, struct node *node)
{
    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    const bool complete = random_one_in(rng, 2);
    FOR_EACH_NODE (sim, other) {
        const bool same_side = other->faults & BIT(FAULT_PARTITION);
        if (other == node || (complete && same_side && random_one_in(rng, 2)))
            continue;
        if (complete || random_one_in(rng, 2))
            sim->unreachable[node->index] |= BIT(other->index);
        if (complete || random_one_in(rng, 2))
            sim->unreachable[other->index] |= BIT(node->index);
    }
}

static void end_partition(struct sim *sim, struct node *node)
{
    sim->unreachable[node->index] = 0;
    FOR_EACH_NODE (sim, other)
        sim->unreachable[other->index] &= ~BIT(node->index);
}

/* ---- Processes ---- */

static void begin_restart(struct sim *sim, struct node *node)
{
    (void)sim;
    node_stop(node);
}

static void begin_kill(struct sim *sim, struct node *node)
{
    (void)sim;
    node_kill(node);
}

/* Kills the process and loses its unsynced writes: all of them, or all but a random prefix. */
static void begin_power_failure(struct sim *sim, struct node *node)
{
    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    node_kill(node);
    memfs_crash(node->disk, random_one_in(rng, 2) ? rng : NULL);
}

static void copy_directory(struct sim *sim, struct memfs *from, struct memfs *to, struct str dir)
{
    struct fs *fs = memfs_fs(from);
    struct buf names = { 0 }, bytes = { 0 };
    struct err err = { 0 };
    struct str rest = fs->list(fs, dir, &names, &err) ? buf_view(&names) : STR_EMPTY, name;
    while (rest.n && str_split(&rest, 0, &name)) {
        const struct str path = arena_printf(&sim->arena, "%.*s/%.*s", STR_ARG(dir), STR_ARG(name));
        struct fs_stat stat;
        buf_reset(&bytes);
        if (fs->stat(fs, path, &stat, &err) && stat.is_dir)
            copy_directory(sim, from, to, path);
        else if (memfs_get(from, path, &bytes))
            memfs_put(to, path, buf_view(&bytes));
    }
    buf_deinit(&names);
    buf_deinit(&bytes);
}

/* Returns a new disk with the files of `original`, which may be NULL. */
static struct memfs *copy_disk(struct sim *sim, struct memfs *original)
{
    struct memfs *copy = memfs_new();
    if (original)
        copy_directory(sim, original, copy, STR("data"));
    return copy;
}

static void replace_disk(struct node *node, struct memfs *disk)
{
    node_kill(node);
    memfs_free(node->disk);
    node->disk = disk;
}

static void begin_disk_loss(struct sim *sim, struct node *node)
{
    replace_disk(node, copy_disk(sim, /*original=*/NULL));
}

static void begin_cloned_disk(struct sim *sim, struct node *node)
{
    replace_disk(node, copy_disk(sim, sim->nodes[(node->index + 1) % sim->scenario.nodes].disk));
}

static void begin_old_disk(struct sim *sim, struct node *node)
{
    replace_disk(node, copy_disk(sim, node->backup));
}

static void take_backups(struct sim *sim, struct event *event)
{
    (void)event;
    TRACE(sim, NULL, "the disks are backed up");
    FOR_EACH_NODE (sim, node)
        node->backup = copy_disk(sim, node->disk);
}

/* Starts the replica again. A shutdown that is still in progress is cut short. */
static void start_again(struct sim *sim, struct node *node)
{
    (void)sim;
    node_kill(node);
    node_start(node);
}

static void begin_suspension(struct sim *sim, struct node *node)
{
    node->suspended = true;
    node->suspended_ms = sim->now_ms;
}

static void end_suspension(struct sim *sim, struct node *node)
{
    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    if (random_one_in(rng, 3)) {
        TRACE(sim, node, "did not count the suspension on its monotonic clock");
        node->mono_offset_ms -= sim->now_ms - node->suspended_ms;
    }
    node_resume(node);
}

static void resume(struct sim *sim, struct node *node)
{
    (void)sim;
    if (node->suspended)
        node_resume(node);
}

/* Alternates between pauses and short runs during the fault that scheduled the event. */
static void starve(struct sim *sim, struct event *event)
{
    struct node *node = event->machine;
    const struct periods starved = sim->history.machines[node->index].faults[FAULT_STARVATION];
    if (!periods_cover(starved, event->began_ms, sim->now_ms))
        return;

    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    if (node->suspended) {
        node_resume(node);
        sim_schedule(sim, random_between(rng, 100, 500), *event);
    } else {
        node->suspended = true;
        sim_schedule(sim, random_between(rng, STARVED_MS / 3, STARVED_MS), *event);
    }
}

static void begin_starvation(struct sim *sim, struct node *node)
{
    starve(sim, &(struct event){ .run = starve, .machine = node, .began_ms = sim->now_ms });
}

static void reload(struct sim *sim, struct node *node)
{
    (void)sim;
    node_reload(node);
}

/* ---- Clocks and disks ---- */

static void begin_skew(struct sim *sim, struct node *node)
{
    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    node->skew_ms = random_between(rng, -sim->scenario.skew_max_ms, sim->scenario.skew_max_ms);
    FOR_EACH_NODE (sim, other) /* Machines that use the same time server are equally wrong. */
        if (other->skew_ms && random_one_in(rng, 2))
            node->skew_ms = other->skew_ms;
    TRACE(sim, node, "has a clock offset of %+.3f s", (double)node->skew_ms / 1000);
}

static void end_skew(struct sim *sim, struct node *node)
{
    (void)sim;
    node->skew_ms = 0;
}

/* Leaves between 1 and 300 bytes free on the machine's disk. */
static void begin_disk_full(struct sim *sim, struct node *node)
{
    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    const uint64_t capacity = memfs_bytes(node->disk) + (uint64_t)random_between(rng, 1, 300);
    memfs_set_faults(node->disk, &(struct memfs_faults){ .capacity_bytes = capacity });
}

/* Makes one of the next syncs fail, or a series of writes, of which a part may reach the disk. */
static void begin_disk_errors(struct sim *sim, struct node *node)
{
    struct rng *rng = random_now(sim, PART_FAULT_EFFECTS, node->index);
    struct memfs_faults faults = { 0 };
    if (random_one_in(rng, 3)) {
        faults.fail_sync_at = (uint64_t)random_between(rng, 1, 5);
    } else {
        faults.fail_write_at = (uint64_t)random_between(rng, 1, 5);
        faults.fail_write_keep = (size_t)random_between(rng, 0, 200);
        faults.fail_writes = (uint64_t)random_between(rng, 1, 50);
    }
    memfs_set_faults(node->disk, &faults);
}

static void repair_disk(struct sim *sim, struct node *node)
{
    (void)sim;
    memfs_set_faults(node->disk, NULL);
}

/* ---- Alert sources ---- */

static void restart_rules(struct sim *sim, struct node *node)
{
    senders_restart(sim, PROMETHEUS_SERVERS + node->index);
}

static void move_rules(struct sim *sim, struct node *node)
{
    senders_forget(sim, PROMETHEUS_SERVERS + node->index);
}

static void restart_prometheus(struct sim *sim, struct node *node)
{
    for (size_t server = 0; server < PROMETHEUS_SERVERS; server++)
        if (senders_machine(sim, server) == node)
            senders_restart(sim, server);
}

static void end_power_failure(struct sim *sim, struct node *node)
{
    start_again(sim, node);
    restart_prometheus(sim, node);
}

static void rename_prometheus(struct sim *sim, struct node *node)
{
    for (size_t server = 0; server < PROMETHEUS_SERVERS; server++)
        if (senders_machine(sim, server) == node)
            sim->evaluators[server].renames++;
}

/* ---- The schedule ---- */

static const struct fault_type fault_types[FAULT_KINDS] = {
    [FAULT_PARTITION] = { "partition", .duration_ms = { 1000, 200000 }, .begin = begin_partition,
                          .end = end_partition },
    [FAULT_LIGHT_LOSS] = { "light-loss", .duration_ms = { 10000, 200000 } },
    [FAULT_HEAVY_LOSS] = { "heavy-loss", .duration_ms = { 1000, 120000 } },
    [FAULT_UDP_BLOCKED] = { "udp-blocked", .duration_ms = { 1000, 250000 } },
    [FAULT_SMALL_MTU] = { "small-mtu", .duration_ms = { 10000, 250000 } },
    [FAULT_RESTART] = { "restart", .duration_ms = { 1000, 150000 }, .conflicts = PROCESS_FAULTS,
                        .begin = begin_restart, .end = start_again },
    [FAULT_KILL] = { "kill", .duration_ms = { 100, 150000 }, .conflicts = PROCESS_FAULTS,
                     .begin = begin_kill, .end = start_again },
    [FAULT_POWER_FAILURE] = { "power-failure", .duration_ms = { 2000, 150000 },
                              .conflicts = PROCESS_FAULTS, .begin = begin_power_failure,
                              .end = end_power_failure },
    [FAULT_DISK_LOSS] = { "disk-loss", .duration_ms = { 1000, 60000 }, .conflicts = PROCESS_FAULTS,
                          .begin = begin_disk_loss, .end = start_again },
    [FAULT_CLONED_DISK] = { "cloned-disk", .duration_ms = { 1000, 60000 },
                            .conflicts = PROCESS_FAULTS, .begin = begin_cloned_disk,
                            .end = start_again },
    [FAULT_OLD_DISK] = { "old-disk", .duration_ms = { 1000, 60000 }, .conflicts = PROCESS_FAULTS,
                         .begin = begin_old_disk, .end = start_again },
    [FAULT_SUSPENSION] = { "suspension", .duration_ms = { 500, 150000 },
                           .conflicts = PROCESS_FAULTS, .begin = begin_suspension,
                           .end = end_suspension },
    [FAULT_STALL] = { "stall", .duration_ms = { 500, 60000 }, .conflicts = PROCESS_FAULTS,
                      .begin = begin_suspension, .end = resume },
    [FAULT_STARVATION] = { "starvation", .duration_ms = { 10000, 200000 },
                           .conflicts = PROCESS_FAULTS, .begin = begin_starvation, .end = resume },
    [FAULT_CLOCK_SKEW] = { "clock-skew", .duration_ms = { 5000, 250000 }, .begin = begin_skew,
                           .end = end_skew },
    [FAULT_DISK_FULL] = { "disk-full", .duration_ms = { 1000, 120000 }, .conflicts = DISK_FAULTS,
                          .begin = begin_disk_full, .end = repair_disk },
    [FAULT_DISK_ERRORS] = { "disk-errors", .duration_ms = { 1000, 60000 }, .conflicts = DISK_FAULTS,
                            .begin = begin_disk_errors, .end = repair_disk },
    [FAULT_DISK_HANG] = { "disk-hang", .duration_ms = { 500, 60000 }, .conflicts = DISK_FAULTS },
    [FAULT_RECEIVER_ERRORS] = { "receiver-errors", .duration_ms = { 1000, 200000 },
                                .conflicts = RECEIVER_FAULTS },
    [FAULT_RECEIVER_HANG] = { "receiver-hang", .duration_ms = { 1000, 200000 },
                              .conflicts = RECEIVER_FAULTS },
    [FAULT_RECEIVER_SLOW] = { "receiver-slow", .duration_ms = { 1000, 120000 },
                              .conflicts = RECEIVER_FAULTS },
    [FAULT_GROUP_ERRORS] = { "group-errors", .duration_ms = { 10000, 250000 } },
    [FAULT_SINGLE_ERROR] = { "single-error", .duration_ms = { 10000, 250000 } },
    [FAULT_PROMETHEUS_CRASH] = { "prometheus-crash", .duration_ms = { 1000, 150000 },
                                 .end = restart_prometheus },
    [FAULT_PROMETHEUS_RENAMED] = { "prometheus-renamed", .duration_ms = { 1000, 30000 },
                                   .begin = rename_prometheus, .end = restart_prometheus },
    [FAULT_PROMETHEUS_CUT_OFF] = { "prometheus-cut-off", .duration_ms = { 1000, 250000 } },
    [FAULT_SCRAPE_FAILURE] = { "scrape-failure", .duration_ms = { 5000, 120000 } },
    [FAULT_RULES_DOWN] = { "rules-down", .duration_ms = { 1000, 250000 }, .end = restart_rules },
    [FAULT_RULES_FAILING] = { "rules-failing", .duration_ms = { 5000, 250000 } },
    [FAULT_RULES_MOVED] = { "rules-moved", .duration_ms = { 20000, 250000 }, .begin = move_rules,
                            .end = move_rules },
    [FAULT_RULES_EDITED] = { "rules-edited", .duration_ms = { 20000, 250000 } },
    [FAULT_RELOAD] = { "reload", .duration_ms = { 1, 1000 }, .begin = reload },
    [FAULT_ROLLOUT] = { "rollout", .duration_ms = { 5000, 250000 }, .begin = reload,
                        .end = reload },
};

const char *fault_name(enum fault_kind kind)
{
    return fault_types[kind].name;
}

static void end_fault(struct sim *sim, struct event *event)
{
    struct node *node = event->machine;
    TRACE(sim, node, "FAULT ENDS: %s", fault_types[event->fault].name);
    node->faults &= ~BIT(event->fault);
    periods_switch(&sim->arena, &sim->history.machines[node->index].faults[event->fault],
                   sim->now_ms, /*holds=*/false);
    if (fault_types[event->fault].end)
        fault_types[event->fault].end(sim, node);
}

/* Begins a fault and schedules its end, unless the machine is not in a state to get it. */
static void begin_fault(struct sim *sim, struct event *event)
{
    const struct fault_type *type = &fault_types[event->fault];
    struct node *node = event->machine;
    if ((node->faults & (type->conflicts | BIT(event->fault))) ||
        (node->state == NODE_DOWN && (PROCESS_FAULTS & BIT(event->fault))))
        return;

    TRACE(sim, node, "FAULT: %s", type->name);
    node->faults |= BIT(event->fault);
    periods_switch(&sim->arena, &sim->history.machines[node->index].faults[event->fault],
                   sim->now_ms, /*holds=*/true);
    if (type->begin)
        type->begin(sim, node);
    sim_schedule(sim, event->duration_ms,
                 (struct event){ .run = end_fault, .machine = node, .fault = event->fault });
}

/* Returns a duration for which short and long values are both likely. */
static int64_t random_duration_ms(struct sim *sim, struct rng *rng, const struct fault_type *type)
{
    const int64_t range_ms = type->duration_ms.max * sim->scenario.pace - type->duration_ms.min;
    return type->duration_ms.min +
           random_between(rng, 0, random_one_in(rng, 3) ? range_ms / 15 : range_ms);
}

/* Schedules a fault on one machine, on a random set of them, or on all. It begins on all of them at
 * the same instant, or on one after the other. */
static void schedule_fault(struct sim *sim, struct rng *rng, enum fault_kind kind,
                           int64_t duration_ms)
{
    const bool from_start = kind == FAULT_CLOCK_SKEW && random_one_in(rng, 3);
    const int64_t first_ms = from_start ? 0 : random_between(rng, 0, duration_ms - 10000);
    const int64_t stagger_ms = random_one_in(rng, 3) ? random_between(rng, 0, 30000) : 0;
    node_set nodes = BIT(sim->scenario.nodes) - 1;
    if (random_one_in(rng, 2))
        nodes = BIT(rng_below(rng, sim->scenario.nodes));
    else if (random_one_in(rng, 2))
        nodes = 1 + rng_below(rng, nodes);
    const bool end_together = random_one_in(rng, 2);
    int64_t length_ms = random_duration_ms(sim, rng, &fault_types[kind]);

    FOR_EACH_NODE (sim, node) {
        const int64_t begin_ms = first_ms + (int64_t)node->index * stagger_ms;
        if (!(nodes & BIT(node->index)) || begin_ms >= duration_ms)
            continue;
        if (!end_together)
            length_ms = random_duration_ms(sim, rng, &fault_types[kind]);
        sim_schedule(sim, begin_ms,
                     (struct event){ .run = begin_fault,
                                     .machine = node,
                                     .fault = kind,
                                     .duration_ms = earlier(length_ms, duration_ms - begin_ms) });
    }
}

/* Schedules a fault on each machine in turn, with time to recover in between, like an upgrade. */
static void schedule_rolling_fault(struct sim *sim, struct rng *rng, enum fault_kind kind,
                                   int64_t duration_ms)
{
    const int64_t turn_ms = random_between(rng, 30000, 50000);
    const int64_t first_ms =
        random_between(rng, 0, duration_ms - (int64_t)sim->scenario.nodes * turn_ms);
    FOR_EACH_NODE (sim, node)
        sim_schedule(
            sim, first_ms + (int64_t)node->index * turn_ms,
            (struct event){
                .run = begin_fault, .machine = node, .fault = kind, .duration_ms = turn_ms / 10 });
}

void faults_start(struct sim *sim, int64_t duration_ms)
{
    /* A scenario with many kinds of fault gets each only once. */
    const int64_t repeats_max = __builtin_popcountll(sim->scenario.faults) > 5 ? 1 : 3;
    for (enum fault_kind kind = 0; kind < FAULT_KINDS; kind++) {
        if (!(sim->scenario.faults & BIT(kind)))
            continue;

        struct rng *rng = random_now(sim, PART_FAULT_SCHEDULE, kind);
        if (kind == FAULT_OLD_DISK)
            sim_schedule(sim, random_between(rng, 0, duration_ms / 2),
                         (struct event){ .run = take_backups });
        for (int64_t count = random_between(rng, 1, repeats_max); count > 0; count--) {
            if ((PROCESS_FAULTS & BIT(kind)) && random_one_in(rng, 3))
                schedule_rolling_fault(sim, rng, kind, duration_ms);
            else
                schedule_fault(sim, rng, kind, duration_ms);
        }
    }
}
