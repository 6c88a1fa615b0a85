/* The private state of a replica, and the functions that its source files share. The fields are
 * grouped by the file that modifies them. Unless noted, everything runs on the alert thread.
 *
 *      replica.c           events, effects, the startup sequence and the lifecycle
 *      replica_port.c      messages from the gossip side
 *      replica_members.c   the view of the cluster
 *      replica_alerts.c    the exchange of alerts with tocsin peers
 *      replica_exchange.c  push/pulls of silences and the notification log
 *      replica_status.c    status messages and clock skew */
#ifndef TOCSIN_CLUSTER_REPLICA_INT_H
#define TOCSIN_CLUSTER_REPLICA_INT_H

#include "base/map.h"
#include "base/mem.h"
#include "cluster/alert_sync.h"
#include "cluster/peer_status.h"
#include "cluster/replica.h"
#include "cluster/startup.h"

#include <stdatomic.h>

enum replica_message_kind {
    MESSAGE_DATA, /* A peer sent `bytes` under `key`. */
    /* Likewise, for the keys of alert_sync.h. It counts towards queued_bytes. */
    MESSAGE_ALERT_DATA,
    MESSAGE_MALFORMED,  /* A peer sent invalid records under `key`. `bytes` is the error. */
    MESSAGE_NEED_STATE, /* The push/pull `tag` needs a page of the local state. */
    MESSAGE_MEMBER,   /* The peer `name` is now a tocsin member if `up` is set, or no longer one. */
    MESSAGE_VIEW,     /* The membership is now `view`. */
    MESSAGE_COMPARED, /* The GOSSIP_COMPARE `tag` has ended. */
};

struct replica_message {
    enum replica_message_kind kind;
    struct arena arena; /* Holds key, name and the contents of view. */
    struct str key, name;
    struct buf bytes;
    uint64_t tag;
    bool up, may_wait;
    struct peer_view view;

    /* A message that takes several slices waits in the replica's task queue. cursor is the offset
     * in a message of alerts, or the position in a requested state. The current part of that grows
     * in part_data, and the finished parts are in bytes, until they reach page_bytes together. */
    struct replica_message *next;
    uint64_t cursor;
    size_t page_bytes;
    struct buf part_data;
};

struct replica_stats {
    struct gauge phase[REPLICA_ACTIVE + 1], clock_skew_seconds;
    struct counter syncs, messages_dropped, messages_mistimed;
    struct gauge peers[GOSSIP_SHARING_ACTIVE + 1], tcp_fallback_peers, problems[GOSSIP_PROBLEMS];
    struct gauge differing_peers;
};

struct replica {
    /* These fields do not change after replica_new(), so the gossip thread may read them. */
    struct replica_options options;
    struct arena strings; /* Holds the strings of the options. */
    struct alert_engine *engine;

    /* Both threads update these. */
    atomic_size_t queued_bytes;
    struct replica_stats stats;
    struct alert_sync_stats sync_stats;

    /* Owned by replica.c. */
    struct engine_time now; /* The time of the current step. */
    struct replica_effect *effects;
    size_t effects_count, effects_capacity;
    struct arena effects_arena;
    bool started;
    struct startup startup;
    struct replica_message *tasks, **tasks_last;
    const struct replica_message *encoding; /* The MESSAGE_NEED_STATE in progress, or NULL. */

    /* Owned by replica_members.c. */
    struct replica_message *view_message; /* Holds the strings of view. */
    struct replica_view view;

    /* What this replica announces. It is zero before the first configuration. */
    struct gossip_meta meta;

    /* Maps names to struct tocsin_member, for the members that run tocsin. */
    struct map tocsin;

    /* Some members are Alertmanagers. They exchange the notification log only by random gossip. */
    bool has_upstream;
    atomic_bool delivery_agrees; /* See replica_delivery_agrees(). */

    /* Owned by replica_alerts.c. */
    struct alert_sync *sync; /* NULL without clustering. */
    struct alert_sync_out sync_out;
    mono_ms
        discard_reported_until; /* A discarded message is not reported to the store before this. */

    /* Owned by replica_exchange.c. */
    struct buf state;     /* The state that the current step returns. */
    mono_ms exchanged_at; /* The last push/pull that was started ahead of a peer wait's end. */
    mono_ms logged_at;    /* The time of this replica's last notification. */
    mono_ms push_log_at;  /* When to push the notification log to Alertmanagers, or MONO_NEVER. */

    /* Owned by replica_status.c. */
    struct peer_status_table *peer_status;
    uint64_t config_hash;
    struct replica_rules rules;
    wall_ms rules_loaded_at;
    bool reload_failed;
    uint64_t invalid_files;
    mono_ms status_at; /* The next regular broadcast, or MONO_NEVER while there are none. */
    mono_ms early_status_at;
    bool is_counting_silences; /* silence_store_advance() has more to do. */
    unsigned skewed_rounds;    /* The number of consecutive regular rounds that found clock skew. */
};

/* A tocsin peer. */
struct tocsin_member {
    struct buf name;
    bool shares_alerts; /* Anti-entropy runs with the peer. */
    bool differs;       /* The log has reported that the peer's delivery hash differs. */
};

/* Returns true if the deadline has been reached at the time of the current step. */
static inline bool replica_is_due(const struct replica *replica, mono_ms deadline)
{
    return !mono_before(replica->now.mono, deadline);
}

/* ---- replica.c ---- */

/* Appends an empty effect and returns it. The pointer is valid until the next effect is added. */
struct replica_effect *replica_add_effect(struct replica *replica, enum replica_effect_kind kind);

/* Passes an event to the gossip side. Its strings must stay valid until the next step. The event is
 * dropped without clustering, or if it has one of tocsin's keys and extensions are disabled. */
void replica_to_gossip(struct replica *replica, struct gossip_event event);

/* Sends a copy of bytes to the named tocsin peer, or to all if `to` is empty. key must be
 * static. */
void replica_send(struct replica *replica, struct str to, struct str key, struct str bytes);

/* Applies an event of the startup sequence and performs the resulting action. */
void replica_advance_startup(struct replica *replica, struct startup_event event);

/* ---- replica_members.c ---- */

/* Announces the delivery hash of a new configuration to the peers. */
void replica_announce(struct replica *replica, uint64_t delivery_hash);

/* Processes MESSAGE_MEMBER. */
void replica_member_changed(struct replica *replica, const struct replica_message *message);

/* Processes MESSAGE_VIEW and takes ownership of the message. */
void replica_view_changed(struct replica *replica, struct replica_message *message);

/* Makes a replica without clustering the only member of a settled cluster. */
void replica_stand_alone(struct replica *replica);
void replica_members_deinit(struct replica *replica);

/* ---- replica_alerts.c ---- */

void replica_alerts_init(struct replica *replica);
void replica_alerts_deinit(struct replica *replica);

/* Returns an alert message with the local time before it. It is valid until the next step. */
struct str replica_alerts_stamp(struct replica *replica, struct str bytes);

/* Runs a step of anti-entropy and sends its messages. It does nothing without clustering. */
void replica_alerts_sync(struct replica *replica, const struct alert_sync_event *event);

/* Processes one slice of MESSAGE_ALERT_DATA. Returns true if more remain. */
bool replica_alerts_receive(struct replica *replica, struct replica_message *message);

void replica_alerts_step(struct replica *replica);
mono_ms replica_alerts_deadline(const struct replica *replica);

/* ---- replica_exchange.c ---- */

/* Encodes one slice of the response to MESSAGE_NEED_STATE. Returns true if more remain. */
bool replica_exchange_encode(struct replica *replica, struct replica_message *message);

/* Reports that this replica has added an entry to the notification log. */
void replica_exchange_logged(struct replica *replica);
void replica_exchange_step(struct replica *replica);
mono_ms replica_exchange_deadline(const struct replica *replica);

/* ---- replica_status.c ---- */

/* Starts the regular broadcasts. */
void replica_status_start(struct replica *replica);

/* Stops the broadcasts and announces that this replica is leaving. */
void replica_status_stop(struct replica *replica);

/* Schedules an early broadcast because this replica's status has changed. */
void replica_status_changed(struct replica *replica);

/* Processes a message with PEER_STATUS_GOSSIP_KEY. */
void replica_status_receive(struct replica *replica, struct str bytes);
void replica_status_step(struct replica *replica);
mono_ms replica_status_deadline(const struct replica *replica);

#endif
