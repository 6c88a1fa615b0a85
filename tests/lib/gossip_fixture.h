/* Simulates a cluster of virtual nodes, each with a gossip state machine and a peer layer. A seed
 * controls the network and the clocks: loss, delay, duplication, reordering, asymmetric partitions,
 * clock skew and drift, pauses, crashes and restarts. The simulation uses one thread and no real
 * time, so the same seed gives the same run.
 *
 *      struct world *w = world_new(&config);
 *      for (i...) world_start(w, i, 0);
 *      world_run(w, 20000);                       // 20 s
 *      world_broadcast(w, 0, STR("sil"), record);
 *      ...
 *      world_free(w);
 *
 * The replicated state is accessed through struct world_app, so tests can attach the real stores.
 * The default application keeps a set of records for each key and accepts every unknown record. */
#ifndef TOCSIN_TESTS_LIB_GOSSIP_FIXTURE_H
#define TOCSIN_TESTS_LIB_GOSSIP_FIXTURE_H

#include "base/rng.h"
#include "base/str.h"
#include "gossip/gossip.h"
#include "gossip/peer.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct world;

/* The application that runs on the nodes. The callbacks are called from world_run() and the other
 * functions that step a node. */
struct world_app {
    void *arg;

    /* Delivers data that arrived under a key. The callback passes new records to world_relay(). */
    void (*deliver)(void *arg, struct world *w, size_t node, struct str key, struct str bytes,
                    bool full);

    /* Appends the node's state to out as a FullState message. */
    void (*state)(void *arg, struct world *w, size_t node, bool own, struct buf *out);
    void (*member)(void *arg, struct world *w, size_t node,
                   const struct gossip_effect *e);                           /* may be NULL */
    void (*crashed)(void *arg, struct world *w, size_t node);                /* may be NULL */
    void (*compared)(void *arg, struct world *w, size_t node, uint64_t tag); /* may be NULL */
};

struct world_config {
    uint64_t seed;
    size_t nodes;
    unsigned loss_permille, duplicate_permille;

    /* The range of the one-way delay. Varying delays reorder packets. */
    int64_t delay_min_ms, delay_max_ms;

    /* `upstream` nodes, starting at index upstream_from, send empty metadata as Alertmanager does.
     */
    size_t upstream,
        upstream_from; /* so many nodes from this one on have an empty Meta, as Alertmanager has */
    int64_t probe_interval_ms, pushpull_interval_ms; /* An interval of 0 selects the default. */
    bool peers;              /* Runs the peer layer, which joins, reconnects and refreshes. */
    int64_t peer_timeout_ms; /* How long an unresponsive peer keeps its position. */
    bool skew;               /* Clocks differ and drift by up to 1 %. */
    bool encrypted;
    struct world_app app;
};

/* Creates a simulation in which all nodes are down. The caller frees it with world_free(). */
struct world *world_new(const struct world_config *config);
void world_free(struct world *w);

/* Returns the simulation time in milliseconds, without any node's skew. */
int64_t world_now(const struct world *w);
struct rng *world_rng(struct world *w);
size_t world_nodes(const struct world *w);
bool world_is_upstream(const struct world *w, size_t i);

/* Starts or restarts node i. Generation 0 uses the original name, and any other generation uses a
 * new name at the same address. */
void world_start(struct world *w, size_t i, unsigned generation);

/* Stops node i as SIGKILL would. Its open streams break. */
void world_crash(struct world *w, size_t i);

/* Makes node i announce that it leaves the cluster and then stop. */
void world_leave(struct world *w, size_t i);

/* Suspends node i as SIGSTOP would. The node receives all pending input when it resumes. */
void world_pause(struct world *w, size_t i,
                 int64_t ms); /* as SIGSTOP: hears nothing, then everything */
bool world_is_up(const struct world *w, size_t i);

/* Sets whether packets and streams from node a to node b are lost. */
void world_cut(struct world *w, size_t a, size_t b, bool cut);

/* Ends all partitions, packet loss, duplication and pauses. */
void world_heal(struct world *w);

/* Advances the simulation by ms. */
void world_run(struct world *w, int64_t ms);

/* Returns the time of the next event, or INT64_MAX if there is none. */
int64_t world_next(const struct world *w);

/* Runs for at most ms and calls done() every step_ms. Returns true as soon as done() does, or false
 * on timeout. */
bool world_run_until(struct world *w, int64_t ms, int64_t step_ms,
                     bool (*done)(void *arg, struct world *w), void *arg);

/* These functions make node i broadcast its own record, relay a received record, or send a record
 * to the named peer. */
void world_broadcast(struct world *w, size_t i, struct str key, struct str bytes);
void world_relay(struct world *w, size_t i, struct str key, struct str bytes);
void world_send(struct world *w, size_t i, struct str name, struct str key, struct str bytes);

/* Passes a GOSSIP_COMPARE event to node i. */
void world_compare(struct world *w, size_t i, uint64_t tag);

/* Returns the gossip state of node i, or NULL if the node is down. */
struct gossip *world_gossip(struct world *w, size_t i);

/* Returns the peer layer of node i, or NULL if the node is down or the layer is disabled. */
struct peer *world_peer(struct world *w, size_t i);
struct str world_name(const struct world *w, size_t i);

/* Returns true if every running node lists exactly the running nodes as alive, under their current
 * names. */
bool world_converged(struct world *w);

/* Adds all nodes to every member list without network traffic, for measuring large clusters. */
void world_prefill(struct world *w);

/* The total traffic of all nodes. */
struct world_traffic {
    uint64_t packets, packet_bytes, streams, stream_bytes;
};
struct world_traffic world_traffic(const struct world *w);

/* The default application, which replicates sets of records. Records with equal bytes are the same
 * record. */
struct world_sets;
struct world_sets *world_sets_new(size_t nodes);
void world_sets_free(struct world_sets *s);
struct world_app world_sets_app(struct world_sets *s);

/* Adds a record at node i and broadcasts it under `key`. The record has no length prefix. */
void world_sets_add(struct world *w, struct world_sets *s, size_t i, struct str key,
                    struct str record);
bool world_sets_has(const struct world_sets *s, size_t i, struct str key, struct str record);
size_t world_sets_count(const struct world_sets *s, size_t i);

/* Returns true if all running nodes hold the same records. */
bool world_sets_agree(const struct world_sets *s, const struct world *w);

#endif
