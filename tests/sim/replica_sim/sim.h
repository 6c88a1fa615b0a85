/* The types and functions that the files of the cluster simulator share. main.c describes the
 * program, and docs/internals/simulation.md describes the model.
 *
 * Everything runs on one thread and on one event queue. All randomness derives from the seed.
 * Fields that end in _ms hold true time since the start of the run, unless their type is wall_ms,
 * which is a reading of a wall clock that may be wrong. */
#ifndef TOCSIN_TESTS_SIM_REPLICA_SIM_SIM_H
#define TOCSIN_TESTS_SIM_REPLICA_SIM_SIM_H

#include "base/heap.h"
#include "base/map.h"
#include "base/mem.h"
#include "cluster/replica.h"
#include "lib/memfs.h"

enum {
    NODES_MAX = 5,
    RANDOM_ALERTS = 10, /* These alerts start and end at random times. */
    PROBE_ALERTS = 4,   /* Each of these fires once in a group of its own, to measure the delay. */
    ALERTS = RANDOM_ALERTS + PROBE_ALERTS,
    GROUPS = 4 + PROBE_ALERTS,
    SILENCES_MAX = 16,
    TICK_MS = 1000, /* The interval at which the oracle inspects the replicas. */
    GROUP_WAIT_MS = 3000,
    RESOLVE_TIMEOUT_MS = 60000,
};

#define NEVER    (INT64_MAX / 2) /* A time after the end of every run. */
#define LONG_AGO (-NEVER)
#define BIT(i)   (1u << (i))

typedef uint32_t alert_set; /* One bit for each index in sim.alerts. */
typedef uint32_t node_set;  /* One bit for each index in sim.nodes. */
typedef uint32_t fault_set; /* One bit for each enum fault_kind. */

struct sim;
struct node;
struct scenario;

/* ---- Events (events.c) ---- */

struct event {
    struct timer_entry entry;
    void (*run)(struct sim *s, struct event *e);

    /* If this is set, the event is input for that replica's process. It waits while the process is
     * suspended, and is discarded if the process ends first. */
    struct node *node;
    unsigned process;
    void (*discard)(struct event *e); /* Frees `data` if the event never runs. May be NULL. */
    struct event *next;               /* The next event in node.suspended_input. */

    /* The arguments of run(). */
    void *data;
    uint64_t id;
    int kind;
    struct str bytes;
};

/* Schedules a copy of `e`, including its bytes, to run after delay_ms. Events with the same time
 * run in the order in which they were scheduled. */
void sim_schedule(struct sim *s, int64_t delay_ms, struct event e);

/* Runs the events of the next duration_ms, or until a check fails. */
void sim_run(struct sim *s, int64_t duration_ms);

/* Runs the events that have waited for a suspended process, or discards them if it has ended. */
void sim_run_suspended_input(struct sim *s, struct node *n);

/* Discards all scheduled events. */
void sim_discard_events(struct sim *s);

/* Returns a random number from `low` to `high`, inclusive. */
int64_t sim_between(struct sim *s, int64_t low, int64_t high);

/* Returns true with a probability of 1/n. */
bool sim_one_in(struct sim *s, uint64_t n);

/* Prints a line of the trace if a single seed is being replayed. n may be NULL. */
#define TRACE(s, n, ...) ((s)->verbose ? sim_trace(s, n, __VA_ARGS__) : (void)0)
__attribute__((format(printf, 3, 4))) void sim_trace(const struct sim *s, const struct node *n,
                                                     const char *format, ...);

/* Ends the run because the named check has failed on replica n, which may be NULL. */
__attribute__((format(printf, 4, 5))) void sim_fail(struct sim *s, const struct node *n,
                                                    const char *check, const char *format, ...);

static inline int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static inline int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* ---- Faults (faults.c) ---- */

enum fault_kind {
    FAULT_PARTITION,
    FAULT_LIGHT_LOSS,
    FAULT_HEAVY_LOSS,
    FAULT_UDP_BLOCKED,
    FAULT_SMALL_MTU,
    FAULT_RESTART,
    FAULT_KILL,
    FAULT_POWER_FAILURE,
    FAULT_DISK_LOSS,
    FAULT_SUSPENSION,
    FAULT_CLOCK_SKEW,
    FAULT_DISK_FULL,
    FAULT_DISK_ERRORS,
    FAULT_DISK_HANG,
    FAULT_RECEIVER_ERRORS,
    FAULT_RECEIVER_HANG,
    FAULT_RECEIVER_SLOW,
    FAULT_PROMETHEUS_CRASH,
    FAULT_PROMETHEUS_CUT_OFF,
    FAULT_SCRAPE_FAILURE,
    FAULT_RULES_DOWN,
    FAULT_RELOAD,
    FAULT_KINDS
};

#define NETWORK_FAULTS                                                                             \
    (BIT(FAULT_PARTITION) | BIT(FAULT_LIGHT_LOSS) | BIT(FAULT_HEAVY_LOSS) |                        \
     BIT(FAULT_UDP_BLOCKED) | BIT(FAULT_SMALL_MTU))
#define PROCESS_FAULTS                                                                             \
    (BIT(FAULT_RESTART) | BIT(FAULT_KILL) | BIT(FAULT_POWER_FAILURE) | BIT(FAULT_DISK_LOSS) |      \
     BIT(FAULT_SUSPENSION))
#define DISK_FAULTS (BIT(FAULT_DISK_FULL) | BIT(FAULT_DISK_ERRORS) | BIT(FAULT_DISK_HANG))
#define RECEIVER_FAULTS                                                                            \
    (BIT(FAULT_RECEIVER_ERRORS) | BIT(FAULT_RECEIVER_HANG) | BIT(FAULT_RECEIVER_SLOW))

/* Injects the scenario's faults at random times. All of them end within duration_ms. */
void faults_start(struct sim *s, int64_t duration_ms);

/* Returns true if one of these faults is active now or was active at any time after since_ms. */
bool faults_since(const struct sim *s, fault_set kinds, int64_t since_ms);
const char *fault_name(enum fault_kind kind);

/* ---- Alert sources (senders.c) ---- */

enum {
    SOURCE_PAIR_A, /* The servers of a Prometheus HA pair, which send to every replica. */
    SOURCE_PAIR_B,
    SOURCE_SINGLE, /* A Prometheus server that sends to one replica. */
    SOURCE_CLIENT, /* An anonymous client that posts each change once. */
    SOURCE_RULES,  /* The local rules of replica 0. Those of the other replicas follow. */
    SOURCES = SOURCE_RULES + NODES_MAX,
    PROMETHEUS_SERVERS = SOURCE_CLIENT,
};

/* A condition in the monitored system, and the alert that describes it. */
struct sim_alert {
    char name[16]; /* The instance label, which is unique. */
    struct label labels[3];
    fingerprint fp;
    size_t group;
    uint32_t sources;     /* One bit for each source that reports this alert. */
    alert_set inhibitors; /* The alerts that inhibit this one. */
    int64_t for_ms;
    bool active;
    int64_t changed_ms;
    wall_ms client_starts_at; /* The start time that SOURCE_CLIENT has posted. */
};

/* What a source reports about one alert. */
enum report_state {
    REPORT_RESOLVED,
    REPORT_MISSING, /* Local rules do not find the alert, but have only just started. */
    REPORT_PENDING,
    REPORT_FIRING
};
struct report {
    size_t alert;
    enum report_state state;
    wall_ms starts_at, ends_at;
    int64_t created_ms;
};

/* The state of a rule evaluator, which is a Prometheus server or the rules of a replica. */
struct evaluator {
    bool down;
    bool cannot_scrape;   /* No rule finds its condition. */
    unsigned evaluations; /* The number of evaluations since the last start. */
    uint64_t run;         /* Counts the starts. */
    struct rule_state {
        bool has_fired;        /* The alert is firing, or has resolved after it fired. */
        bool published_firing; /* Local rules have published it as firing since their start. */
        struct report report;
        int64_t active_ms, sent_ms;
    } rules[ALERTS];
};

/* Creates the alerts and starts their sources. The conditions change until duration_ms has passed.
 */
void senders_start(struct sim *s, int64_t duration_ms);

/* Clears the state of an evaluator, as a restart does. */
void senders_reset(struct sim *s, size_t source);

/* ---- Silences and acknowledgements (users.c) ---- */

struct sim_silence {
    char id[SILENCE_ID_TEXT];
    bool confirmed; /* The request that created it has succeeded, so id is valid. */
    bool writing;   /* A request is open. */
    bool is_ack;
    alert_set alerts;

    /* The latest request, whatever its outcome. written_at is its time by the replica's clock. */
    wall_ms written_at, ends_at;
    bool expired;
    wall_ms created_at, latest_ends_at;

    /* A request had an earlier time than its predecessor, so either of them may win. */
    bool reordered;
};

/* Makes users write silences and acknowledgements at random times during duration_ms. */
void users_start(struct sim *s, int64_t duration_ms);

/* ---- Replicas (node.c) ---- */

enum node_state { NODE_DOWN, NODE_RUNNING, NODE_STOPPING };

/* An API request. The node owns it from node_request_new() until the response. */
struct request {
    struct engine_request engine;
    struct arena arena;
    struct err err;
    char id[SILENCE_ID_TEXT];
    size_t silence; /* The index in sim.silences, for a silence request. */

    /* Receives the response. `ok` is also false if the process has ended. May be NULL. */
    void (*done)(struct sim *s, struct node *n, struct request *r, bool ok);
};

/* A machine that runs one replica. */
struct node {
    struct sim *sim;
    size_t index;

    /* tocsin's extensions are off, so that peers treat this replica as an Alertmanager. */
    bool plain;
    fault_set faults; /* The faults that currently affect this machine. */
    struct memfs *disk;
    int64_t skew_ms;        /* How far the wall clock is ahead. */
    int64_t mono_offset_ms; /* The monotonic clock minus the true time. */

    enum node_state state;
    unsigned process; /* Increases whenever a process starts. */
    bool suspended;
    int64_t started_ms;
    int64_t awake_ms; /* When the process last started, was suspended or resumed. */
    struct event *suspended_input, **suspended_input_end;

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

void node_init(struct sim *s, size_t index);
void node_deinit(struct node *n);

/* Starts the process with the state on its disk. */
void node_start(struct node *n);

/* Begins a graceful shutdown, which ends within NODE_STOP_MS. */
#define NODE_STOP_MS 20000
void node_stop(struct node *n);

/* Ends the process immediately. Does nothing if it is down. */
void node_kill(struct node *n);

/* Continues a suspended process. */
void node_resume(struct node *n);

/* Returns true if the process serves requests. */
static inline bool node_is_awake(const struct node *n)
{
    return n->state == NODE_RUNNING && !n->suspended;
}

/* Returns a random replica that serves requests, or NULL. */
struct node *node_pick_awake(struct sim *s);

/* Returns the reading of the machine's wall clock, or the true time if n is NULL. */
wall_ms node_clock(const struct sim *s, const struct node *n);

/* Returns how long it takes until the machine's monotonic clock reads `at`. */
int64_t node_time_until(const struct node *n, mono_ms at);

/* Pass one event to the alert side or the gossip side, and perform the effects. */
void node_step(struct node *n, const struct replica_event *ev);
void node_step_gossip(struct node *n, const struct gossip_event *ev);

/* Prints the records of the replica's alerts, to explain a failure. */
void node_trace_records(const struct node *n);

struct request *node_request_new(enum engine_request_kind kind);
void node_submit(struct node *n, struct request *r);

/* ---- Network (network.c) ---- */

struct gossip_addr network_address(size_t node);

/* Performs a network effect of the node's gossip side. */
void network_perform(struct node *n, const struct gossip_effect *e);

/* Closes the connections of a process that has ended. */
void network_close_all(struct node *n);

/* ---- Receiver (receiver.c) ---- */

/* A notification as the receiver sees it. */
struct message {
    size_t group;
    alert_set firing, resolved;
    struct node *sender;
    int64_t sent_ms;
    uint64_t number; /* Counts the accepted messages of the group, or is 0 if it was rejected. */
};

/* Performs NOTIFY_ATTEMPT, NOTIFY_CANCEL or NOTIFY_WITHDRAW. */
void receiver_perform(struct node *n, const struct notify_effect *e);

/* Frees the attempts of a process that has ended. */
void receiver_abandon_attempts(struct node *n);

/* ---- Escalation, fallback and heartbeats (escalation.c) ---- */

/* Append to the configuration, after the root route's settings and after the receivers. */
void escalation_write_routes(struct buf *yaml);
void escalation_write_receivers(struct buf *yaml);

/* Creates s->escalation and starts its clients. */
void escalation_start(struct sim *s);

/* Checks a notification for one of the workload's receivers, and returns the receiver's response. */
enum send_outcome escalation_receive(struct node *n, const struct notification *notification,
                                     bool reachable);

/* Returns how long a cluster without faults may take to send all that is outstanding. */
int64_t escalation_limit_ms(const struct scenario *c);

/* Checks that all notifications have arrived. Then resolves the alerts and resumes the heartbeats. */
void escalation_recover(struct sim *s);
void escalation_check_resolutions(struct sim *s);

/* ---- The run ---- */

/* The parameters that a seed selects. */
struct scenario {
    size_t nodes;
    node_set plain;
    fault_set faults;
    bool escalation;   /* The workload of escalation.c runs as well. */
    bool stable_names; /* Replicas keep their names across restarts. */
    int64_t peer_timeout_ms, group_interval_ms, repeat_interval_ms;
    int64_t resend_ms; /* An alert from a rule expires after four times this interval. */
    int64_t maintenance_ms, alerts_gc_ms;
    int64_t network_delay_max_ms, receiver_latency_max_ms, skew_max_ms;
};

struct sim {
    struct scenario scenario;
    struct rng rng;
    struct arena arena; /* Memory that lives until the end of the run. */
    int64_t now_ms;
    struct timer_heap events;
    bool verbose;
    char failure[300]; /* The first failed check, or an empty string. */

    struct dispatch_config config;
    struct node *nodes; /* scenario.nodes entries */
    node_set
        unreachable[NODES_MAX]; /* The destinations that each machine's packets do not reach. */
    struct sim_alert alerts[ALERTS];
    struct evaluator evaluators[SOURCES];
    struct sim_silence silences[SILENCES_MAX];
    size_t silences_count;
    unsigned faults_active[FAULT_KINDS];
    int64_t fault_ended_ms[FAULT_KINDS];
    struct oracle *oracle;
    struct escalation *escalation;
};

#define FOR_EACH_NODE(s, n)                                                                        \
    for (struct node *n = (s)->nodes; n < (s)->nodes + (s)->scenario.nodes; n++)

#endif
