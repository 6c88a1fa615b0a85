/* The types and functions that the files of the cluster simulator share. main.c describes the
 * program, and docs/developers/internals/simulation.md describes the model.
 *
 * Everything runs on one thread and on one event queue. All randomness derives from the seed.
 * Fields that end in _ms hold true time since the start of the run, unless noted. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_SIM_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_SIM_H

#include "history.h"

#include "base/heap.h"
#include "base/map.h"
#include "base/mem.h"
#include "cluster/replica.h"
#include "lib/memfs.h"

#define EPOCH_MS 1800000000000 /* The run starts at 08:00 UTC. */

struct sim;
struct node;

/* ---- Random numbers (random.c) ---- */

/* The parts of the simulation that draw random numbers. The comments say what distinguishes the
 * streams of a part. Add new parts at the end, so that existing seeds keep their meaning. */
enum part {
    PART_SCENARIO,
    PART_INCIDENTS,      /* The alert. */
    PART_ROUTES,         /* The group. */
    PART_FAULT_SCHEDULE, /* The kind of fault. */
    PART_FAULT_EFFECTS,  /* The machine. */
    PART_SENDER_SCHEDULE,
    PART_EVALUATORS, /* The evaluator. */
    PART_CLIENTS,    /* The alert. */
    PART_USERS,
    PART_ON_CALL,   /* The alert and its incident. */
    PART_RECEIVERS, /* The group and the receiver. */
    PART_PROCESSES, /* The machine. */
    PART_DISKS,     /* The machine. */
    PART_UDP,       /* The source and the destination. */
    PART_TCP,       /* The source and the destination. */
    PARTS
};

enum { PART_STREAMS_MAX = 64 };

struct random_stream {
    struct rng rng;
    int64_t expires_ms; /* The generator must be seeded again from this time on. */
};

/* Returns a generator that depends only on the seed of the run and on the arguments. `occasion`
 * distinguishes the uses of one stream, such as the attempts to notify a receiver. */
struct rng random_for(const struct sim *sim, enum part part, size_t stream, uint64_t occasion);

/* Returns the generator of a stream for the current millisecond. `sim` owns it, and it must not be
 * kept beyond the current event. `stream` must be less than PART_STREAMS_MAX. */
struct rng *random_now(struct sim *sim, enum part part, size_t stream);

/* Returns a random number from `low` to `high`, inclusive. */
int64_t random_between(struct rng *rng, int64_t low, int64_t high);

/* Returns true with a probability of 1/n. */
bool random_one_in(struct rng *rng, uint64_t n);

/* Returns one of the arguments at random. */
#define PICK(rng, ...)                                                                             \
    ((const int64_t[]){ __VA_ARGS__ })[rng_below(rng, ARRAY_LEN(((int64_t[]){ __VA_ARGS__ })))]

/* ---- Events (events.c) ---- */

struct event {
    struct timer_entry entry;
    void (*run)(struct sim *s, struct event *e);

    /* If this is set, the event is input for that replica's process. It waits while the process is
     * suspended, and is discarded if the process ends first. */
    struct node *node;
    unsigned process;
    bool for_gossip;                  /* The event does not wait for a stalled alerting loop. */
    void (*discard)(struct event *e); /* Frees `data` if the event never runs. May be NULL. */
    struct event *next;               /* The next event in node.suspended_input. */

    /* The arguments of run(). Each kind of event uses a few of them. */
    struct node *machine; /* A machine that the event concerns, whether or not its process runs. */
    enum fault_kind fault;
    enum gossip_event_kind stream_event;
    size_t alert, server, rule_group, peer; /* Indexes. */
    uint64_t attempt_id, lookup_tag, segment_number, seed;
    int64_t began_ms, duration_ms, deadline_ms;
    bool gives_up, starts;
    void *data;
    struct str bytes;
};

/* Schedules a copy of `event`, including its bytes, to run after delay_ms. Events with the same
 * time run in the order in which they were scheduled. */
void sim_schedule(struct sim *sim, int64_t delay_ms, struct event event);

/* Runs the events of the next duration_ms, or until a check fails. */
void sim_run(struct sim *sim, int64_t duration_ms);

/* Runs the events that have waited for a suspended process, or discards them if it has ended. */
void sim_run_suspended_input(struct sim *sim, struct node *node);

/* Discards all scheduled events. */
void sim_discard_events(struct sim *sim);

/* Print a line of the trace if a single seed is being replayed. node may be NULL. TRACE_ALERTS()
 * omits the line unless one of its alerts is being traced at this time. */
#define TRACE(sim, node, ...) ((sim)->traced ? sim_trace(sim, node, __VA_ARGS__) : (void)0)
#define TRACE_ALERTS(sim, node, alerts, ...)                                                       \
    (sim_is_traced(sim, alerts) ? sim_trace(sim, node, __VA_ARGS__) : (void)0)
bool sim_is_traced(const struct sim *sim, alert_set alerts);
__attribute__((format(printf, 3, 4))) void sim_trace(const struct sim *sim, const struct node *node,
                                                     const char *format, ...);

/* Ends the run because the named check has failed on a replica. node may be NULL. */
__attribute__((format(printf, 4, 5))) void sim_fail(struct sim *sim, const struct node *node,
                                                    enum check check, const char *format, ...);

/* ---- Workload (workload.c) ---- */

/* Creates the alerts and groups, with random incidents during duration_ms. */
void workload_create(struct sim *sim, int64_t duration_ms);

/* Returns the index of the alert with this name, or ALERTS. */
size_t workload_find_alert(struct str name);

/* Returns an alert together with the others of its group and those that inhibit it. */
alert_set workload_related_alerts(size_t alert);

/* Appends the configuration file. It ends with the list of receivers. */
void workload_write_config(const struct sim *sim, struct buf *yaml);

/* ---- Faults (faults.c) ---- */

/* Injects the scenario's faults at random times. All of them end within duration_ms. */
void faults_start(struct sim *sim, int64_t duration_ms);
const char *fault_name(enum fault_kind kind);

/* ---- Alert sources (senders.c) ---- */

enum {
    EVALUATOR_PAIR_A,
    EVALUATOR_PAIR_B,
    EVALUATOR_SINGLE,
    EVALUATOR_BALANCED,
    PROMETHEUS_SERVERS, /* The rules of each replica follow. */
    EVALUATORS = PROMETHEUS_SERVERS + NODES_MAX,
    RULE_GROUPS = 2,
};

/* A Prometheus server, or the rules of a replica. */
struct evaluator {
    unsigned renames;
    unsigned run; /* Counts the starts. */
    int64_t started_ms;
    struct report rules[ALERTS]; /* The state of each alert, and when it was last sent. */
    int64_t active_ms[ALERTS];   /* When the alert became pending. */
    alert_set has_fired;         /* The alert is firing, or has resolved after it fired. */
    alert_set unresolved;        /* Its last report was firing, possibly before a restart. */
};

/* One request from a client or a Prometheus server, or one evaluation of a local rule group. */
struct batch {
    struct report reports[ALERTS];
    size_t positions[ALERTS]; /* The index of each report in the history of its alert. */
    size_t count;

    uint32_t address; /* The IPv4 address from which the request comes. */
    unsigned host;    /* The number in the external URL of a Prometheus server. */

    /* The remaining fields describe a local evaluation. */
    bool is_local;
    size_t rule_group;
    alert_set rules; /* Each alert has a rule of its own. */
    unsigned run;
    int64_t uptime_ms; /* The samples are fresh once this has reached evaluation_ms. */
};

void senders_start(struct sim *sim);

/* Returns the machine whose sender faults affect an evaluator, or NULL. */
struct node *senders_machine(struct sim *sim, size_t evaluator);

/* Clears the state of an evaluator's rules, as a restart of the evaluator or a move of the rules
 * does. */
void senders_restart(struct sim *sim, size_t evaluator);
void senders_forget(struct sim *sim, size_t evaluator);

/* ---- Silences and acknowledgements (users.c) ---- */

/* Makes users write silences and acknowledgements at random times during duration_ms. */
void users_start(struct sim *sim, int64_t duration_ms);

/* Shows an accepted message to the users, who may respond before it escalates. */
void users_on_message(struct sim *sim, const struct message *message);

/* Reports the outcome of the open request for a silence. */
void users_on_response(struct node *node, size_t silence, bool ok, bool has_warning);

/* ---- Requests and notifications (driver.c) ---- */

/* Compile and release sim.configs. */
void driver_load_configs(struct sim *sim);
void driver_release_configs(struct sim *sim);

/* Submits a batch as the API or the rule engine would. */
void driver_submit_batch(struct node *node, const struct batch *batch);

/* Submits the latest write of a silence or an acknowledgement. */
void driver_submit_silence(struct node *node, size_t silence);

/* Returns true if the API of the replica would accept an acknowledgement of the alert. */
bool driver_can_acknowledge(const struct node *node, size_t alert);

/* Passes on the response to a request, and frees the request. */
void driver_on_response(struct node *node, struct engine_request *request);

/* Returns the update time with which a replica lists a silence, or LONG_AGO. */
int64_t driver_silence_updated_ms(const struct node *node, size_t silence);

/* Returns a hash of the replica's silences that does not depend on their order. */
uint64_t driver_hash_silences(const struct node *node);

/* Notes the fingerprint of an alert that a replica has received. */
void driver_on_alert(struct sim *sim, const struct alert *alert);

/* Adds the outcomes that the replica has recorded since the last call to the run's history. */
void driver_collect_outcomes(struct node *node);

/* Passes an attempt or its cancellation to the receiver. */
void driver_perform_notify(struct node *node, const struct notify_effect *effect);

/* Reports the result of an attempt that took duration_ms. */
void driver_finish_attempt(struct node *node, uint64_t id, enum response response,
                           int64_t duration_ms);

/* ---- Replicas (node.c) ---- */

enum node_state { NODE_DOWN, NODE_RUNNING, NODE_STOPPING };

/* A machine that runs one replica. */
struct node {
    struct sim *sim;
    size_t index;

    /* tocsin's extensions are off, so that peers treat this replica as an Alertmanager. */
    bool is_alertmanager;
    fault_set faults; /* The faults that currently affect this machine. */
    struct memfs *disk;
    struct memfs *backup;   /* An earlier copy of the disk, or NULL. */
    int64_t skew_ms;        /* How far the wall clock is ahead. */
    int64_t mono_offset_ms; /* The monotonic clock minus the true time. */

    enum node_state state;
    unsigned process; /* Increases whenever a process starts. */
    bool suspended;
    int64_t suspended_ms;
    struct event *suspended_input, **suspended_input_end;
    struct replica_message *kept[128]; /* They wait for the replica's next event. */
    size_t kept_count;

    void *alert_history; /* The result of history_new(), which survives every fault. */
    struct replica *replica;
    struct replica_port port;
    struct gossip_node *gossip;
    struct gossip_stats gossip_stats;
    struct peer_stats peer_stats;
    struct event replica_timer, gossip_timer;

    struct map64 streams; /* The open ends of TCP connections, by stream ID. */
    uint64_t last_accepted_stream;
    struct engine_job *jobs[ENGINE_JOB_KINDS]; /* The queue of the disk thread. */
    size_t jobs_count;
    struct engine_job *finished[ENGINE_JOB_KINDS]; /* Jobs whose report is on its way. */
    bool disk_busy;
    struct attempt *attempts; /* The notification attempts that have no result yet. */
};

void node_init(struct sim *sim, size_t index);
void node_deinit(struct node *node);

/* Starts the process with the state on its disk. */
void node_start(struct node *node);

/* Begins a graceful shutdown, which ends within NODE_STOP_MS. */
#define NODE_STOP_MS 20000
void node_stop(struct node *node);

/* Ends the process immediately. Does nothing if it is down. */
void node_kill(struct node *node);

/* Applies the configuration that the machine has now, once the process is able to. */
void node_reload(struct node *node);

/* Continues a suspended process. */
void node_resume(struct node *node);

/* Returns true if the process serves requests. */
static inline bool node_is_awake(const struct node *node)
{
    return node->state == NODE_RUNNING && !node->suspended;
}

/* Returns a random replica that serves requests, or NULL. */
struct node *node_pick_awake(struct sim *sim, struct rng *rng);

/* Returns the reading of the machine's wall clock, or the true time if node is NULL. */
wall_ms node_clock(const struct sim *sim, const struct node *node);

/* Returns how long it takes until the machine's monotonic clock reads `at`. */
int64_t node_time_until(const struct node *node, mono_ms at);

/* Pass one event to the alert side or the gossip side, and perform the effects. */
void node_step(struct node *node, const struct replica_event *event);
void node_step_gossip(struct node *node, const struct gossip_event *event);

/* ---- Network (network.c) ---- */

struct gossip_addr network_address(size_t node);

/* Performs a network effect of the node's gossip side. */
void network_perform(struct node *node, const struct gossip_effect *effect);

/* Closes the connections of a process that has ended. */
void network_close_all(struct node *node);

/* ---- Receiver (receiver.c) ---- */

/* Starts the attempt `id`, which fails after timeout_ms. The receiver fills in the message's times
 * and its response. */
void receiver_start_attempt(struct node *node, uint64_t id, struct message message,
                            int64_t timeout_ms);
void receiver_cancel_attempt(struct node *node, uint64_t id);

/* Frees the attempts of a process that has ended. */
void receiver_abandon_attempts(struct node *node);

/* ---- The run ---- */

struct sim {
    struct scenario scenario;
    struct random_stream random[PARTS][PART_STREAMS_MAX];
    struct arena arena; /* Memory that lives until the end of the run. */
    int64_t now_ms;
    struct timer_heap events;
    alert_set traced;
    struct period traced_period; /* The lines about alerts are limited to this period. */
    struct verdict verdict;

    struct history history;
    struct dispatch_config configs[2]; /* The second is that of FAULT_ROLLOUT. */
    struct node *nodes;                /* scenario.nodes entries */
    /* The destinations that each machine's packets do not reach. */
    node_set unreachable[NODES_MAX];
    struct evaluator evaluators[EVALUATORS];
    size_t prometheus_offset; /* Selects the machine whose faults each Prometheus server has. */
    fingerprint fingerprints[ALERTS]; /* 0 until a replica has received the alert. */
    char silence_ids[SILENCES_MAX][SILENCE_ID_TEXT];
};

#define FOR_EACH_NODE(sim, each)                                                                   \
    for (struct node *each = (sim)->nodes; each < (sim)->nodes + (sim)->scenario.nodes; each++)

#endif
