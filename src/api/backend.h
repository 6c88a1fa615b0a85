/* The interface between the API handlers and the owners of alerts, silences and cluster state.
 *
 * A handler fills in an operation, which lives in the request's arena, and submits it. The backend
 * passes it to the thread that owns the state and calls done exactly once, on any thread, possibly
 * before the submit function returns. Tests complete operations synchronously.
 *
 * The handler must release the views and silences that a result retains. */
#ifndef TOCSIN_API_BACKEND_H
#define TOCSIN_API_BACKEND_H

#include "alert/alert.h"
#include "alert/history/history.h"
#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "config/config.h"
#include "dispatch/forecast.h"
#include "report/reporter.h"
#include "silence/silence.h"

#include <stdbool.h>
#include <stddef.h>

/* Operation types, with the members of struct api_op that each one uses. */
enum api_op_type {
    API_PUT_ALERTS,     /* put_alerts */
    API_ALERTS,         /* view, without groups. It is NULL before the first configuration. */
    API_GROUPS,         /* view, with groups, once the dispatcher has loaded. */
    API_SILENCES,       /* silences */
    API_SILENCE_GET,    /* silence. Fails if it does not exist. */
    API_SILENCE_SET,    /* silence */
    API_SILENCE_EXPIRE, /* silence */
    API_STATUS,         /* cluster */
    API_NODES,          /* cluster, nodes */
    API_HISTORY,        /* history */
    API_HEARTBEATS,     /* heartbeats */
    API_NFLOG,          /* snapshot */
    API_ALERT_SNAPSHOT, /* snapshot */
    API_ATTEMPTS,       /* attempts */
    API_TESTED,         /* tested */
    API_DELIVERIES,     /* deliveries, history */
    API_ACK_LINK,       /* ack_link, silence */
    API_COLLECT,        /* Updates the gauges that require a scan of the state. */
    API_RELOAD,
};

struct api_peer {
    struct str name, address;
    struct str host; /* A readable name: the configured one, or the host name and address. */
    const struct str *capabilities;
    size_t capabilities_count;

    /* "active" if this replica exchanges alerts with the peer, and otherwise "unsupported",
     * "unnamed", "disabled" or "different-configuration". */
    struct str alert_sharing;
    bool tcp_fallback; /* The peer does not respond to UDP. */
};
struct api_cluster {              /* The cluster status, allocated in the request's arena. */
    struct str name, status;      /* "ready", "settling", "disabled" */
    const struct api_peer *peers; /* Sorted by name. */
    size_t peers_count;

    const struct str *misconfigurations; /* Descriptions of those that this replica has observed. */
    size_t misconfigurations_count;

    bool lacks_secret; /* It exchanges only what Alertmanager does until gossip has a secret. */
};

struct api_node { /* The status of one replica. */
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
    uint64_t rules, rules_count; /* The hash is 0 if it does not evaluate rules. */
    uint64_t labels_hash;        /* Of the external labels on its alerts, or 0 if unknown. */
    bool reload_failed;          /* It rejected the configuration at its last reload. */
    uint64_t invalid_files;      /* See load_changed_fn. */
    bool safe_mode;              /* It shares no alerts because it crashed repeatedly. */
    uint64_t shard;              /* Its --cluster.shard. */

    uint64_t failing_integrations; /* It cannot send to this many, although a peer can. */

    int64_t clock_ms;   /* How far its clock is ahead of the local clock. */
    struct str problem; /* The reason why it would reject a new silence, or empty. */
    struct str phase;   /* "starting", "syncing" or "active", or empty if it is not reported. */
};

struct api_nflog_entry { /* The notification log entry for one integration of a group. */
    struct str key, integration;
    struct last_attempt last; /* out */
    bool has_alert;           /* out: the last notification lists the alert, which has not ended. */
    bool is_open;             /* out: the alert is owed a resolution there. */
};
struct api_alert_route { /* One alert on one of its matching routes. */
    uint64_t alert;      /* labels_nflog_hash() */
    fingerprint fp;
    const struct route *route;
    struct labels group;
    struct str group_key; /* Needed only with `logged`. */
    wall_ms next_flush;   /* out: 0 if the group does not exist. */
    wall_ms due;          /* out: dispatch_derived_due(), if the route is a derived one. */
    bool is_postponed;    /* out: the route is an escalation step that is postponed, so due is 0. */
    bool wants_disagreement;
    struct str disagreement; /* out: which replicas report the alert, if not all do. */
    struct api_nflog_entry *logged;
    size_t logged_count;
};

/* The inputs of API_PUT_ALERTS. */
struct api_put_alerts_op {
    const struct alert_spec *specs;
    size_t specs_count;
    const struct alert_publication *publication; /* Set if specs come from a local rule group. */
    struct str heartbeat;                        /* The name of a heartbeat to ping, or empty. */
};

/* The inputs and results of the operations on one silence. */
struct api_silence_op {
    struct str id;            /* The silence to get or expire. */
    struct silence_spec spec; /* The silence to set. */

    const struct silence *found;     /* The result of API_SILENCE_GET, retained. */
    char stored_id[SILENCE_ID_TEXT]; /* The result of API_SILENCE_SET. */
    bool is_unsaved; /* The silence was changed, but the change is not on the disk. */
};

/* The inputs and results of API_DELIVERIES. Each of its questions is optional. */
struct api_deliveries_op {
    const uint64_t *incident_alerts; /* See reporter_read_incident(). */
    size_t incident_alerts_count;
    struct incident_record *incidents; /* out: one for each of incident_alerts. */

    struct labels new_alert;  /* The labels of an alert that is not firing. */
    fingerprint inhibited_by; /* out: the alert that would inhibit new_alert, or 0. */

    struct api_alert_route **alert_routes; /* The backend fills in their results. */
    size_t alert_routes_count;

    struct dispatch_forecast *forecasts; /* Likewise. */
    size_t forecasts_count;
};

enum api_link_outcome {
    API_LINK_UNKNOWN,  /* This replica cannot tell which alerts the link covers. */
    API_LINK_OVER,     /* None of them is firing. */
    API_LINK_FIRING,   /* The request only asked. */
    API_LINK_STORED,   /* The request has acknowledged them. */
    API_LINK_REPEATED, /* An earlier request with the link has. */
    API_LINK_ENDED,    /* Likewise, and that acknowledgement has ended. */
    API_LINK_TAKEN,    /* Other acknowledgements cover all of them. */
};

/* The inputs and results of API_ACK_LINK. */
struct api_ack_link_op {
    uint64_t entry; /* This and flushed_at are those of a verified struct ack_link_claim. */
    wall_ms flushed_at;
    bool acknowledges; /* Otherwise nothing changes. */

    enum api_link_outcome outcome;
    struct str receiver; /* Empty if it is unknown. */
    struct str name;     /* The first alertname of the covered alerts, in alphabetical order. */
    bool has_other_names;
    bool is_page; /* The group is that of a responder's page, which ends with its answer. */
    size_t alerts_count;
    size_t omitted_count; /* Those beyond the size of one acknowledgement. */
    struct str responder; /* The author of the acknowledgement that ends first. */
    struct wire_time expires_at;
};

/* This replica and all live or failed peers, sorted by name. */
struct api_nodes {
    const struct api_node *v;
    size_t n;
};

struct api_heartbeats {
    const struct heartbeat_status *v;
    size_t n;
};

/* One backend operation. A handler can submit it several times with different types, and keeps the
 * earlier results, so the members for the types do not form a union. */
struct api_op {
    enum api_op_type type;
    void (*done)(struct api_op *op);

    /* Set only if the operation belongs to a read request. Returns true once the result is not
     * needed. The views of other requests may lack the latest matches of silences. */
    bool (*read_cancelled)(const struct api_op *op);
    void *user;          /* For the submitter. api_submit() stores the struct api_call here. */
    struct arena *arena; /* Holds the strings of the result. */
    struct wire_time now;

    void *state; /* Private state of the handler. */
    bool ok;
    struct err err;

    /* Operations with inputs. */
    struct api_put_alerts_op put_alerts;
    struct api_silence_op silence;
    struct api_deliveries_op deliveries;
    struct api_ack_link_op ack_link;
    struct str_list tested; /* The integrations that have accepted a test notification. */

    /* The results of the operations without inputs. */
    struct dispatch_view *view;    /* Retained. */
    struct silence_view *silences; /* Retained. */
    struct api_cluster cluster;
    struct api_nodes nodes;
    struct api_heartbeats heartbeats;
    struct history_view *history;
    struct buf snapshot; /* The contents of a snapshot file. The handler always frees it. */
    struct reporter_attempts attempts;
};

struct api_backend {
    void *arg;
    void (*submit)(void *arg, struct api_op *op);

    /* Returns the active configuration. The caller releases it with config_release(). */
    const struct config *(*config)(void *arg);
    struct wire_time started;
};

#endif
