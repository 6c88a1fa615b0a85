/* Drives one replica through cluster/replica.h, as the server's threads do. This file supplies the
 * clocks, the timers and the disk. It contains no decision of the protocol. */
#include "sim.h"

#define RETENTION_MS   (120 * 3600000LL)
#define DRAIN_MS       5000 /* How long a shutdown waits for notification attempts. */
#define DRAIN_POLL_MS  50
#define FAILOVER_MS    1000 /* The default of --cluster.failover-timeout. */
#define DISK_RETRY_MS  200
#define DISK_OP_MAX_MS 5

/* ---- Clocks and timers ---- */

wall_ms node_clock(const struct sim *sim, const struct node *node)
{
    return EPOCH_MS + sim->now_ms + (node ? node->skew_ms : 0);
}

static struct engine_time node_now(const struct node *node)
{
    return (struct engine_time){ { node->sim->now_ms + node->mono_offset_ms },
                                 wire_time_from_ms(node_clock(node->sim, node)) };
}

int64_t node_time_until(const struct node *node, mono_ms at)
{
    const int64_t now_ms = node->sim->now_ms + node->mono_offset_ms;
    return earlier(later(at.ms, now_ms) - now_ms, NEVER);
}

static void arm_timer(struct node *node, struct event *timer, mono_ms at)
{
    timer_arm(&node->sim->events, &timer->entry,
              (mono_ms){ node->sim->now_ms + node_time_until(node, at) });
}

static void on_replica_timer(struct sim *sim, struct event *event)
{
    (void)sim;
    node_step(event->node, &(struct replica_event){ .kind = REPLICA_TIMER });
}

static void on_gossip_timer(struct sim *sim, struct event *event)
{
    (void)sim;
    node_step_gossip(event->node, &(struct gossip_event){ .kind = GOSSIP_TIMER });
}

/* ---- The disk thread ---- */

static int64_t disk_latency_ms(const struct node *node)
{
    return random_between(random_now(node->sim, PART_DISKS, node->index), 0, DISK_OP_MAX_MS);
}

static void on_job_done(struct sim *sim, struct event *event)
{
    struct engine_job *job = event->data;
    (void)sim;
    event->node->finished[job->kind] = NULL;
    node_step(event->node, &(struct replica_event){ .kind = REPLICA_DISK_DONE, .job = job });
}

static void queue_job(struct node *node, struct engine_job *job);

static struct engine_job *next_job(struct node *node)
{
    struct engine_job *job = node->jobs[0];
    memmove(node->jobs, node->jobs + 1, --node->jobs_count * sizeof *node->jobs);
    return job;
}

/* Performs one part of the first job. The process can be killed between any two parts, and between
 * the last part and its report. */
static void run_disk(struct sim *sim, struct event *event)
{
    struct node *node = event->node;
    if (node->faults & BIT(FAULT_DISK_HANG)) {
        sim_schedule(sim, DISK_RETRY_MS, *event);
        return;
    }

    struct engine_job *job = next_job(node);
    if (engine_job_step(job)) {
        queue_job(node, job);
    } else {
        node->finished[job->kind] = job;
        sim_schedule(sim, 1, (struct event){ .run = on_job_done, .node = node, .data = job });
    }

    node->disk_busy = node->jobs_count > 0;
    if (node->disk_busy)
        sim_schedule(sim, disk_latency_ms(node), *event);
}

static void queue_job(struct node *node, struct engine_job *job)
{
    ASSERT(node->jobs_count < ARRAY_LEN(node->jobs));
    node->jobs[node->jobs_count++] = job;
    if (!node->disk_busy)
        sim_schedule(node->sim, disk_latency_ms(node),
                     (struct event){ .run = run_disk, .node = node });
    node->disk_busy = true;
}

/* ---- The alert side ---- */

static void perform_engine_effect(struct node *node, const struct engine_effect *effect)
{
    if (effect->kind == ENGINE_EFFECT_RESPONSE) {
        driver_on_response(node, effect->request);
    } else if (effect->kind == ENGINE_EFFECT_DISK_JOB) {
        queue_job(node, effect->job);
    } else if (effect->kind == ENGINE_EFFECT_ALERT) {
        driver_on_alert(node->sim, effect->alert);
    } else if (effect->kind == ENGINE_EFFECT_LOG) {
        TRACE(node->sim, node, "log: %s", effect->text);
    }
}

static void run_step(struct node *node, const struct replica_event *event)
{
    const struct replica_effects effects = replica_step(node->replica, node_now(node), event);
    alert_engine_check(replica_engine(node->replica));

    for (const struct replica_effect *effect = effects.v; effect < effects.v + effects.n;
         effect++) {
        switch (effect->kind) {
        case REPLICA_EFFECT_GOSSIP:
            node_step_gossip(node, &effect->gossip);
            break;
        case REPLICA_EFFECT_NOTIFY:
            driver_perform_notify(node, effect->notify);
            break;
        case REPLICA_EFFECT_ENGINE:
            perform_engine_effect(node, effect->engine);
            break;
        case REPLICA_EFFECT_MEMBERS:
            TRACE(node->sim, node, "has position %zu of %zu", effect->members->self,
                  effect->members->n);
            break;
        case REPLICA_EFFECT_DELIVER:
            break;
        }
    }
}

/* Passes an event to the replica, performs the effects and arms its timer again. The process exits
 * if the event has completed its shutdown. */
void node_step(struct node *node, const struct replica_event *event)
{
    const enum replica_phase before = replica_phase(node->replica);
    for (size_t i = 0; i < node->kept_count; i++)
        run_step(node,
                 &(struct replica_event){ .kind = REPLICA_MESSAGE, .message = node->kept[i] });
    node->kept_count = 0;
    run_step(node, event);
    run_step(node, &(struct replica_event){ .kind = REPLICA_FLUSH });
    driver_collect_outcomes(node);
    arm_timer(node, &node->replica_timer, replica_deadline(node->replica));

    if (replica_phase(node->replica) != before)
        TRACE(node->sim, node, "is %.*s",
              STR_ARG(replica_phase_name(replica_phase(node->replica))));
    if (replica_is_done(node->replica))
        node_kill(node);
}

/* ---- The gossip side ---- */

void node_step_gossip(struct node *node, const struct gossip_event *event)
{
    if (!node->gossip)
        return;
    gossip_node_step(node->gossip, node_now(node).mono, event);
    arm_timer(node, &node->gossip_timer, gossip_node_deadline(node->gossip));
}

static void on_message(struct sim *sim, struct event *event)
{
    (void)sim;
    struct node *node = event->node;
    if (replica_message_may_wait(event->data) && node->kept_count < ARRAY_LEN(node->kept))
        node->kept[node->kept_count++] = event->data;
    else
        node_step(node, &(struct replica_event){ .kind = REPLICA_MESSAGE, .message = event->data });
}

static void discard_message(struct event *event)
{
    replica_message_free(event->data);
}

static void post_message(void *arg, struct replica_message *replica_message)
{
    struct node *node = arg;
    sim_schedule(
        node->sim, 0,
        (struct event){
            .run = on_message, .discard = discard_message, .node = node, .data = replica_message });
}

static void perform_network_effect(void *arg, const struct gossip_effect *effect)
{
    network_perform(arg, effect);
}

static void on_resolved(struct sim *sim, struct event *event)
{
    struct node *node = event->node;
    const struct gossip_addr addr = network_address(event->peer);
    (void)sim;
    if (!node->gossip)
        return;
    gossip_node_resolved(node->gossip, node_now(node).mono, event->lookup_tag, &addr, 1, STR_EMPTY);
    arm_timer(node, &node->gossip_timer, gossip_node_deadline(node->gossip));
}

/* Resolves a host name of the form "host3". */
static void resolve(void *arg, uint64_t tag, struct str host, uint16_t port)
{
    struct node *node = arg;
    (void)port;
    sim_schedule(node->sim, 1,
                 (struct event){ .run = on_resolved,
                                 .for_gossip = true,
                                 .node = node,
                                 .lookup_tag = tag,
                                 .peer = (size_t)(host.p[host.n - 1] - '0') });
}

static void log_gossip(void *arg, enum log_level level, struct str text)
{
    struct node *node = arg;
    if (level >= LOG_WARN)
        TRACE(node->sim, node, "log: %.*s", STR_ARG(text));
}

static void close_gossip(struct node *node)
{
    timer_disarm(&node->sim->events, &node->gossip_timer.entry);
    gossip_node_free(node->gossip);
    node->gossip = NULL;
    network_close_all(node);
}

static void finish_stop(struct sim *sim, struct event *event)
{
    (void)sim;
    close_gossip(event->node);
    node_step(event->node, &(struct replica_event){ .kind = REPLICA_STOP });
}

static void on_left(void *arg)
{
    struct node *node = arg;
    sim_schedule(node->sim, 0, (struct event){ .run = finish_stop, .node = node });
}

/* Creates the replica's gossip node on the simulated network, with every machine as a peer. A
 * replica that plays an Alertmanager advertises no metadata. */
static void open_gossip(struct node *node, struct str name)
{
    static const struct str hosts[NODES_MAX] = { STR_INIT("host0:9094"), STR_INIT("host1:9094"),
                                                 STR_INIT("host2:9094"), STR_INIT("host3:9094"),
                                                 STR_INIT("host4:9094") };
    struct sim *sim = node->sim;
    struct err err = { 0 };
    node->port = (struct replica_port){
        .replica = node->replica, .post = post_message, .left = on_left, .arg = node
    };
    struct gossip_node_config config = {
        .gossip = gossip_config_default(),
        .peer = peer_config_default(),
        .stats = &node->gossip_stats,
        .peer_stats = &node->peer_stats,
        .events = replica_port_events(&node->port),
        .network = { .perform = perform_network_effect,
                     .resolve = resolve,
                     .log = log_gossip,
                     .arg = node },
    };

    config.gossip.name = config.peer.name = name;
    config.gossip.advertise = config.peer.advertise = network_address(node->index);
    config.gossip.peers_configured = config.peer.peers_count = sim->scenario.nodes;
    config.gossip.seed = rng_u64(random_now(sim, PART_PROCESSES, node->index));
    if (node->is_alertmanager)
        config.gossip.meta = STR_EMPTY;
    config.peer.peers = hosts;

    node->gossip = gossip_node_new(&config, &err);
    ASSERT(node->gossip != NULL);
}

/* ---- The process ---- */

void node_init(struct sim *sim, size_t index)
{
    struct rng *rng = random_now(sim, PART_PROCESSES, index);
    struct node *node = &sim->nodes[index];
    *node = (struct node){ .sim = sim,
                           .index = index,
                           .is_alertmanager = sim->scenario.alertmanagers & BIT(index),
                           .disk = memfs_new(),
                           .alert_history = history_new(/*bytes_max=*/0),
                           .mono_offset_ms = random_between(rng, 1000000, 1000000000),
                           .suspended_input_end = &node->suspended_input,
                           .replica_timer = { .run = on_replica_timer, .node = node },
                           .gossip_timer = {
                               .run = on_gossip_timer, .for_gossip = true, .node = node } };
}

void node_deinit(struct node *node)
{
    node_kill(node);
    history_free(node->alert_history);
    memfs_free(node->disk);
    if (node->backup)
        memfs_free(node->backup);
}

static void set_state(struct node *node, enum node_state state)
{
    struct sim *sim = node->sim;
    node->state = state;
    periods_switch(&sim->arena, &sim->history.machines[node->index].running, sim->now_ms,
                   state == NODE_RUNNING);
}

static void apply_config(struct sim *sim, struct event *event)
{
    struct node *node = event->node;
    const bool in_rollout = node->faults & BIT(FAULT_ROLLOUT);
    if (node->state != NODE_RUNNING)
        return;
    periods_add(&sim->arena, &sim->history.machines[node->index].reloads, sim->now_ms,
                sim->now_ms + 1);
    node_step(node, &(struct replica_event){ .kind = REPLICA_CONFIG,
                                             .config = &sim->configs[in_rollout] });
}

void node_reload(struct node *node)
{
    sim_schedule(node->sim, 0, (struct event){ .run = apply_config, .node = node });
}

/* Starts a replica with the state on its disk. */
void node_start(struct node *node)
{
    struct sim *sim = node->sim;
    struct rng *rng = random_now(sim, PART_PROCESSES, node->index);
    const struct scenario *scenario = &sim->scenario;
    struct err err = { 0 };
    ASSERT(node->state == NODE_DOWN);

    /* Generated names are ULIDs, which sort by their time of creation. */
    const struct str name =
        arena_printf(&sim->arena, "%07lld-n%zu",
                     scenario->stable_names ? 0LL : (long long)sim->now_ms, node->index);
    struct replica_options options = {
        .engine = { .silences = { .retention_ms = RETENTION_MS },
                    .retention_ms = RETENTION_MS,
                    .dispatch = { .peer_timeout_ms = scenario->peer_timeout_ms,
                                  .failover_timeout_ms = FAILOVER_MS,
                                  .is_combined = scenario->is_combined },
                    .maintenance_ms = scenario->maintenance_ms,
                    .alerts_gc_ms = scenario->alerts_gc_ms,
                    .reserve_bytes = 4096,
                    .clustered = !scenario->is_unclustered },
        .name = scenario->is_unclustered ? STR_EMPTY : name,
        .version = STR("simulated"),
        .extensions = !node->is_alertmanager,
        .seed = rng_u64(rng),
        .missing_ms = peer_config_default().reconnect_timeout_ms,
    };
    rng_seed(&options.engine.rng, rng_u64(rng));
    rng_seed(&options.engine.dispatch.rng, rng_u64(rng));

    TRACE(sim, node, "starts");
    node->replica = replica_new(&options, node_now(node).mono);
    struct storage_lock *lock = storage_lock_new(memfs_fs(node->disk), STR("data"), name);
    const bool has_lock = storage_lock_acquire(lock, &err);
    replica_open(node->replica, lock, has_lock ? NULL : &err, node_now(node));
    const struct str disk_error = alert_engine_disk_error(replica_engine(node->replica));
    if (disk_error.n && !(node->faults & DISK_FAULTS))
        sim_fail(sim, node, CHECK_STARTUP, "%.*s", STR_ARG(disk_error));

    reporter_set_history(alert_engine_reporter(replica_engine(node->replica)), node->alert_history);
    set_state(node, NODE_RUNNING);
    node->process++;
    if (!scenario->is_unclustered)
        open_gossip(node, name);
    senders_restart(sim, PROMETHEUS_SERVERS + node->index);

    node_step(node, &(struct replica_event){ .kind = REPLICA_START });
    node_step_gossip(node, &(struct gossip_event){ .kind = GOSSIP_START });
    apply_config(sim, &(struct event){ .node = node });
}

/* Leaves the cluster once the attempts have finished, or at the deadline. */
static void drain(struct sim *sim, struct event *event)
{
    if (event->node->attempts && sim->now_ms < event->deadline_ms) {
        sim_schedule(sim, DRAIN_POLL_MS, *event);
        return;
    }
    receiver_abandon_attempts(event->node);
    if (sim->scenario.is_unclustered)
        on_left(event->node);
    else
        node_step_gossip(event->node, &(struct gossip_event){ .kind = GOSSIP_LEAVE });
}

static void on_stop_timeout(struct sim *sim, struct event *event)
{
    (void)sim;
    node_kill(event->node);
}

void node_stop(struct node *node)
{
    struct sim *sim = node->sim;
    TRACE(sim, node, "shuts down");
    set_state(node, NODE_STOPPING);
    node_step(node, &(struct replica_event){ .kind = REPLICA_QUIESCE });
    sim_schedule(
        sim, 0,
        (struct event){ .run = drain, .node = node, .deadline_ms = sim->now_ms + DRAIN_MS });
    sim_schedule(sim, NODE_STOP_MS, (struct event){ .run = on_stop_timeout, .node = node });
}

/* Returns the outstanding jobs to the replica, so that it can be freed. */
static void return_jobs(struct node *node)
{
    struct replica_event done = { .kind = REPLICA_DISK_DONE };
    for (size_t kind = 0; kind < ENGINE_JOB_KINDS; kind++) {
        done.job = node->finished[kind];
        node->finished[kind] = NULL;
        if (done.job)
            run_step(node, &done);
    }

    while (node->jobs_count) {
        done.job = next_job(node);
        while (engine_job_step(done.job))
            continue;
        run_step(node, &done);
    }
    node->disk_busy = false;
}

void node_kill(struct node *node)
{
    struct sim *sim = node->sim;
    if (node->state == NODE_DOWN)
        return;

    TRACE(sim, node, "exits");
    set_state(node, NODE_DOWN);
    node->suspended = false;
    close_gossip(node);
    timer_disarm(&sim->events, &node->replica_timer.entry);
    sim_run_suspended_input(sim, node);
    while (node->kept_count > 0)
        replica_message_free(node->kept[--node->kept_count]);

    /* The remaining calls must only free memory. UINT64_MAX makes every disk operation fail. */
    memfs_set_faults(node->disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
    return_jobs(node);
    run_step(node, &(struct replica_event){ .kind = REPLICA_CLOSE });
    receiver_abandon_attempts(node);
    replica_free(node->replica);
    node->replica = NULL;
    memfs_set_faults(node->disk, NULL);
}

void node_resume(struct node *node)
{
    struct sim *sim = node->sim;
    struct rng *rng = random_now(sim, PART_PROCESSES, node->index);
    node->suspended = false;

    /* Either thread can run first, and can find its timer or its input first. */
    if (random_one_in(rng, 2))
        node_step(node, &(struct replica_event){ .kind = REPLICA_TIMER });
    if (random_one_in(rng, 2))
        node_step_gossip(node, &(struct gossip_event){ .kind = GOSSIP_TIMER });
    sim_run_suspended_input(sim, node);
    arm_timer(node, &node->replica_timer, replica_deadline(node->replica));
    arm_timer(node, &node->gossip_timer, gossip_node_deadline(node->gossip));
}

struct node *node_pick_awake(struct sim *sim, struct rng *rng)
{
    const size_t first = (size_t)rng_below(rng, sim->scenario.nodes);
    for (size_t i = 0; i < sim->scenario.nodes; i++) {
        struct node *node = &sim->nodes[(first + i) % sim->scenario.nodes];
        if (node_is_awake(node))
            return node;
    }
    return NULL;
}
