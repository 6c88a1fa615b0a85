/* What the API asks of those who own the state. app/ carries each question to its owner's thread and back; a test answers on
 * the spot. A question is an intrusive struct in the request's arena: filled by the handler, given to ask(), answered by
 * calling done exactly once, before ask() returns or later, on any thread.
 *
 * Ownership: what an answer retains (views, silences) is the handler's to release. */
#ifndef TOCSIN_SERVER_API_BACKEND_H
#define TOCSIN_SERVER_API_BACKEND_H

#include "alert/alert.h"
#include "alert/history/history.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/err.h"
#include "dispatch/dispatch.h"
#include "server/config/config.h"
#include "silence/silence.h"

#include <stdbool.h>
#include <stddef.h>

enum api_question {
    API_PUT_ALERTS,  /* in: specs */
    API_ALERTS,      /* out: view, retained, without groups; NULL before the first configuration */
    API_GROUPS,      /* out: view, retained, with groups, once the dispatcher has loaded */
    API_SILENCES,    /* out: silences, retained */
    API_SILENCE_GET, /* in: id; out: silence retained, or not ok */
    API_SILENCE_SET, /* in: silence_spec; out: id_out */
    API_SILENCE_EXPIRE, /* in: id */
    API_STATUS,         /* out: cluster */
    API_NODES,          /* out: cluster, nodes: self and whoever is or should be there, by name */
    API_HISTORY,        /* out: history; in and out: ways */
    API_COLLECT,        /* gauges that need a walk are brought up to date */
    API_RELOAD,
};

struct api_peer {
    struct str name, address;
};
struct api_cluster {              /* in the arena of the request */
    struct str name, status;      /* "ready", "settling", "disabled" */
    const struct api_peer *peers; /* by name */
    size_t peers_count;
    size_t
        failed_count; /* addresses that are tried again and again: of members that failed, and of peers that were never met */
};

struct api_node { /* one replica */
    struct str name, address;
    bool self, here;  /* here: a member now; else it was one, and did not say good-bye */
    bool tocsin;      /* it tells of itself; all below is 0 otherwise */
    int64_t heard_ms; /* since it did */
    struct str version;
    uint64_t config;   /* hash of its configuration */
    uint64_t silences; /* the same of those that are not over */
    uint64_t silences_count, alerts_count;
    int64_t clock_ms;   /* its clock before ours */
    struct str trouble; /* why it would refuse a silence; empty: it would not */
};

struct api_logged { /* what the notification log has of one integration of a group */
    struct str key;
    wall_ms at;     /* out: when it was last notified, here or elsewhere; 0: never */
    bool has_alert; /* out: the alert was in that notification, firing */
};
struct api_way {    /* one alert at one of its routes */
    uint64_t alert; /* labels_nflog_hash() */
    const struct route *route;
    struct labels group;
    wall_ms next_flush; /* out; 0: there is no such group */
    struct api_logged *logged;
    size_t logged_count;
};

struct api_ask {
    enum api_question what;
    void (*done)(struct api_ask *q);
    bool
        takes_long; /* done() does, with groups, silences or the history: it is not called on their owner's thread */
    void *user;
    struct arena *arena; /* for the answer's texts */
    struct wire_time now;

    const struct alert_spec *specs;
    size_t specs_count;
    struct str id;
    struct silence_spec silence_spec;

    bool ok;
    struct err err;
    struct dispatch_view *view;
    struct silence_view *silences;
    const struct silence *silence;
    char id_out[SILENCE_ID_TEXT];
    struct api_cluster cluster;
    const struct api_node *nodes;
    size_t nodes_count;
    struct history_view *history;
    struct api_way **ways;
    size_t ways_count;

    void *state; /* the handler's own */
};

struct api_backend {
    void *arg;
    void (*ask)(void *arg, struct api_ask *q);
    const struct config *(*config)(void *arg); /* the running one, retained: config_release() */
    struct wire_time started;
};

#endif
