/* A replica is one member of an alerting cluster, without its I/O. It makes every decision about
 * membership, persistence, replication and notification. The server and the cluster simulator drive
 * the same code.
 *
 * A replica has two sides, so that merging and dispatching never delay failure detection:
 *
 *      packets, streams, DNS                      API requests, disk, receivers
 *            |     ^                                        |     ^
 *            v     |         struct replica_message         v     |
 *       gossip_node_step() ---------- port ------------> replica_step()
 *         (gossip side)    <--- REPLICA_EFFECT_GOSSIP ---  (alert side)
 *
 * The gossip side is a struct gossip_node (gossip/node.h) whose events are replica_port_events().
 * The alert side is struct replica. It contains the alert engine (engine.h), anti-entropy, the peer
 * status and the startup sequence. The driver carries messages between the sides. It may delay
 * them, but must keep their order in each direction. The server runs the sides on two threads.
 *
 * A driver works as follows:
 *
 * 1. Call replica_new() and replica_open(), and send REPLICA_START. Send GOSSIP_START to the gossip
 *    side and REPLICA_CONFIG to the alert side.
 * 2. For each event, call replica_step() and perform the returned effects in order.
 * 3. After each batch of events, send REPLICA_FLUSH. Then schedule REPLICA_TIMER for
 *    replica_deadline().
 * 4. To shut down, send REPLICA_QUIESCE, then GOSSIP_LEAVE to the gossip side, and REPLICA_STOP
 *    once that side has left. When replica_is_done() returns true, send REPLICA_CLOSE. To simulate
 *    a crash, drop the outstanding disk jobs and call replica_free() at any point.
 *
 * The replica reads no clock, and all randomness derives from its options. It detects a suspension
 * by itself, from a step that is long overdue or a jump of the wall clock. Unless noted, the
 * functions must be called on the alert thread. */
#ifndef TOCSIN_CLUSTER_REPLICA_H
#define TOCSIN_CLUSTER_REPLICA_H

#include "cluster/alert_sync.h"
#include "engine/engine.h"
#include "gossip/node.h"

struct replica;

/* ---- Lifecycle ---- */

struct replica_options {
    /* engine.clustered must be set if the replica has a gossip side.
     * engine.dispatch.peer_timeout_ms is --cluster.peer-timeout in that case, and 0 otherwise. */
    struct alert_engine_options engine;
    struct str name;    /* The name of the gossip node, or empty without clustering. */
    struct str version; /* The version that peers show for this replica. */

    /* Whether tocsin's own messages are sent and accepted. If it is false, the gossip node must
     * have empty metadata, so that peers treat it as an Alertmanager. */
    bool extensions;

    struct str hostname;   /* The host name in the node metadata. */
    bool sharing_disabled; /* --no-cluster.share-alerts */
    bool safe_mode;        /* Sharing is also disabled until REPLICA_END_SAFE_MODE. */

    /* Seeds anti-entropy. It must differ between restarts. */
    uint64_t seed;

    /* How long a failed peer is reported as missing (--cluster.reconnect-timeout). */
    int64_t missing_ms;

    /* Alert messages from peers are dropped while more than this many bytes wait for the alert
     * side. 0 means no limit. */
    size_t queue_bytes_max;
};

/* Creates a replica with empty state. The options and their strings are copied. */
struct replica *replica_new(const struct replica_options *options, mono_ms now);

/* Restores the state from the storage directory. See alert_engine_open() for the arguments.
 * The first step returns the resulting log lines. */
void replica_open(struct replica *replica, struct storage_lock *lock, const struct err *lock_error,
                  struct engine_time now);

/* Frees the replica, which may be NULL. No disk job may be running, and the gossip side must not
 * run again. */
void replica_free(struct replica *replica);

/* ---- The gossip side ---- */

/* An opaque message from the gossip side to the alert side. */
struct replica_message;

/* Frees a message that will not be delivered. message may be NULL. It may be called on any
 * thread. */
void replica_message_free(struct replica_message *message);

/* Returns true if the message needs no step of its own. The driver may then keep it until it has
 * any other event, and must pass it on before that one. */
bool replica_message_may_wait(const struct replica_message *message);

/* Connects a gossip node to a replica. The callbacks run on the gossip thread. */
struct replica_port {
    struct replica *replica; /* Must be set before the gossip node starts. */

    /* Takes ownership of a message, which the driver passes on as REPLICA_MESSAGE. */
    void (*post)(void *arg, struct replica_message *m);

    /* Offers a peer's message to other components first. Returns true if one of them has consumed
     * it. May be NULL. */
    bool (*intercept)(void *arg, struct str key, struct str bytes);

    /* See struct gossip_node_events. Both may be NULL. */
    void (*started)(void *arg, const struct err *err);
    void (*left)(void *arg);
    void *arg;

    /* Private. Both are indexed by a hash. */
    uint64_t status_summaries[64]; /* Of each peer's last status. */
    uint64_t log_hashes[512];      /* Of recent messages with log entries. */
};

/* Returns the callbacks for the replica's gossip node. The port must outlive that node. */
struct gossip_node_events replica_port_events(struct replica_port *port);

/* ---- Events ---- */

enum replica_event_kind {
    REPLICA_START,   /* Must be the first event, and is sent once. */
    REPLICA_TIMER,   /* replica_deadline() has been reached. */
    REPLICA_FLUSH,   /* A batch of events has ended. Submits the journal batch. */
    REPLICA_MESSAGE, /* `message` from the gossip side. The replica takes ownership. */

    REPLICA_END_SAFE_MODE, /* See `safe_mode` in the options. */

    /* Activates `config`, which must stay valid until the replica is freed or dispatch_loaded() is
     * true for a later one. */
    REPLICA_CONFIG,
    REPLICA_RELOADED,   /* A load has ended. Sets `reload_failed` and `invalid_files`. */
    REPLICA_RULES,      /* The loaded rules have changed. Peers are sent `rules`. */
    REPLICA_REQUEST,    /* The write `request`. ENGINE_EFFECT_RESPONSE returns it. */
    REPLICA_RESULT,     /* The `result` of a notification attempt. */
    REPLICA_DISK_DONE,  /* engine_job_step() has finished `job`. */
    REPLICA_PROBE_DISK, /* See alert_engine_probe_disk(). */
    REPLICA_QUIESCE,    /* Announces the departure and stops flushing. Attempts may still finish. */
    REPLICA_STOP,       /* Rejects further requests and writes the final snapshot. */
    REPLICA_CLOSE,      /* Completes the pending requests. Must be the last event. */
};

/* Summarizes the recording and alerting rules that a replica has loaded. All fields are 0 if it
 * has no Prometheus component or has not loaded its rules yet. */
struct replica_rules {
    uint64_t hash, count;
    uint64_t labels_hash; /* Of the external labels on its alerts, or 0 if it produces no alerts. */
};

/* An input to replica_step(). The kind determines which field is used. Unless noted above, the data
 * is borrowed for the call. */
struct replica_event {
    enum replica_event_kind kind;
    struct replica_message *message;
    const struct dispatch_config *config;
    struct engine_request *request;
    const struct notify_result *result;
    struct engine_job *job;
    bool reload_failed;
    uint64_t invalid_files;
    struct replica_rules rules;
};

/* ---- Effects ---- */

/* A member of the cluster. */
struct replica_member {
    struct str name, address;
    struct str host;       /* A readable name: the configured one, or the host name and address. */
    uint64_t capabilities; /* The bits of enum gossip_capability that it announces. */
    enum gossip_sharing sharing; /* Whether this replica exchanges alerts with it. */
    bool tcp_fallback;           /* It does not respond to UDP. */
};

enum replica_effect_kind {
    REPLICA_EFFECT_GOSSIP, /* Pass `gossip` to gossip_node_step(). */

    /* Perform `notify`, which is NOTIFY_ATTEMPT, NOTIFY_CANCEL, NOTIFY_WITHDRAW or
     * NOTIFY_NOTICE. */
    REPLICA_EFFECT_NOTIFY,

    /* Perform `engine`, which has any kind except ENGINE_EFFECT_BROADCAST and ENGINE_EFFECT_RELAY.
     */
    REPLICA_EFFECT_ENGINE,

    /* The membership has changed to `members`, with one entry in `display_names` for each. */
    REPLICA_EFFECT_MEMBERS,

    /* A peer sent `bytes` under a `key` that the replica does not use, such as a history event. */
    REPLICA_EFFECT_DELIVER,
};

/* An action for the driver. The kind determines which fields are used. */
struct replica_effect {
    enum replica_effect_kind kind;
    struct gossip_event gossip;

    /* For GOSSIP_STATE, the buffer that holds gossip.bytes. The driver may take over its memory and
     * leave it empty, which saves a copy. */
    struct buf *state;
    struct notify_effect *notify;
    struct engine_effect *engine;
    const struct sender_members *members;
    const struct str *display_names;
    struct str key, bytes;
};

struct replica_effects {
    struct replica_effect *v;
    size_t n;
};

/* Processes one event and returns the effects. They belong to the replica and are valid until the
 * next step, so the driver must not start a step while it performs them. now.mono must never
 * decrease, and now.wall is this replica's own clock. The call never blocks. Long work is divided
 * into slices, and replica_deadline() lies in the past while slices remain. */
struct replica_effects replica_step(struct replica *replica, struct engine_time now,
                                    const struct replica_event *event);

/* Returns the time at which the driver must send REPLICA_TIMER. */
mono_ms replica_deadline(const struct replica *replica);

/* Returns true once the final snapshot that REPLICA_STOP started has finished. */
bool replica_is_done(const struct replica *replica);

/* ---- Queries ---- */

/* The phases of the startup sequence. See startup.h. Only an active replica notifies. */
enum replica_phase { REPLICA_STARTING, REPLICA_SYNCING, REPLICA_ACTIVE };
enum replica_phase replica_phase(const struct replica *replica);

/* Returns "starting", "syncing" or "active". */
struct str replica_phase_name(enum replica_phase phase);

/* Returns the engine, for reading its stores and statistics. Changes must go through
 * replica_step(). It may be called on any thread. */
struct alert_engine *replica_engine(const struct replica *replica);

/* The membership as last reported by the gossip side. It is empty without clustering. */
struct replica_view {
    struct str name;
    bool ready;                           /* Gossip has settled. */
    const struct replica_member *members; /* Sorted by name, including this replica. */
    size_t members_count;
    size_t failed_count;                  /* The number of addresses that are being retried. */
    struct str_list former_addresses;     /* Those of them that a member had. */
    struct str_list unreached_addresses;  /* The others. */
    uint64_t deaths_count;                /* How often a member has failed instead of leaving. */
    struct str problems[GOSSIP_PROBLEMS]; /* See gossip_problem(). */
};

/* Returns the current view, which is valid until the next step. */
const struct replica_view *replica_view(const struct replica *replica);

/* Returns true if a peer that shares alerts with this replica delivers them differently. May be
 * called on any thread. */
bool replica_delivery_differs(const struct replica *replica);

/* Returns true if such a peer is ruled out, because gossip has settled with other members and none
 * differs, or clustering is off. May be called on any thread. */
bool replica_delivery_agrees(const struct replica *replica);

/* The status of one replica, as it last reported it. */
struct replica_status {
    struct str name, address;
    bool self, up;     /* up is false for a former member. */
    bool has_left;     /* It announced its shutdown. */
    bool is_awaited;   /* It is a former member that --cluster.peer still names. */
    bool is_unreached; /* --cluster.peer names it, but it has not been a member since the start. */

    /* True if the peer sends status messages. Otherwise all following fields are zero. */
    bool tocsin;
    int64_t last_seen_age_ms; /* The age of its last status message. */
    struct str version;
    uint64_t config;   /* A hash of its configuration. */
    uint64_t silences; /* A hash of its unexpired silences. */
    uint64_t silences_count, alerts_count;
    struct replica_rules rules;
    wall_ms rules_loaded_at; /* Since when it has had these rules, or 0. */
    uint64_t process_id;     /* See alert_source_of_group(). It is 0 for an earlier version. */
    bool reload_failed;      /* It rejected the configuration at its last reload. */
    uint64_t invalid_files;  /* See load_changed_fn. */
    bool safe_mode;          /* It shares no alerts because it crashed repeatedly. */
    uint64_t shard;          /* Its --cluster.shard. */

    uint64_t failing_integrations; /* It cannot send to this many, although a peer can. */

    int64_t clock_ms;   /* How far its clock is ahead of the local clock. */
    struct str problem; /* The reason why it cannot store a new silence, or empty. */
    struct str phase;   /* See replica_phase_name(). It is empty if the peer does not report it. */
};

/* Returns the status of this replica, the members and the missing peers, sorted by name. The array
 * and its strings are allocated in the arena, and *count receives its length. */
struct replica_status *replica_statuses(struct replica *replica, struct engine_time now,
                                        struct arena *arena, size_t *count);

/* Returns disagreement_describe() for a stored alert. The text is allocated in the arena. */
struct str replica_describe_disagreement(struct replica *replica, struct engine_time now,
                                         fingerprint alert, struct arena *arena);

/* Sets origin.disagreement in the notification of an attempt that is about to be submitted. */
void replica_note_disagreement(struct replica *replica, struct engine_time now,
                               struct notification *notification);

/* Registers the metrics of replication. The replica must outlive the registry's use of them. */
void replica_register_metrics(struct replica *replica, struct metric_registry *registry);

#endif
