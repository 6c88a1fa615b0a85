/* Simulates a cluster of virtual nodes, each with a gossip state machine and a peer layer. A seed
 * controls the network and the clocks: loss, delay, duplication, reordering, asymmetric partitions,
 * clock skew and drift, pauses, crashes and restarts. The simulation uses one thread and no real
 * time, so the same seed gives the same run.
 *
 *      struct gossip_sim *sim = gossip_sim_new(&config);
 *      for (size_t index = 0; index < config.nodes; index++)
 *          gossip_sim_start(sim, index, generation);
 *      gossip_sim_run(sim, duration_ms);
 *      gossip_sim_free(sim);
 *
 * The replicated state is accessed through struct gossip_sim_app, so tests can attach the real
 * stores. The default application keeps a set of records for each key and accepts every unknown
 * record. */
#ifndef TOCSIN_TESTS_LIB_GOSSIP_FIXTURE_H
#define TOCSIN_TESTS_LIB_GOSSIP_FIXTURE_H

#include "base/str.h"
#include "gossip/gossip.h"
#include "gossip/peer.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gossip_sim;

/* The application that runs on the nodes. The callbacks are called from gossip_sim_run() and the
 * other functions that step a node. */
struct gossip_sim_app {
    void *arg;

    /* Delivers data that arrived under a key. The callback passes new records to
     * gossip_sim_relay(). */
    void (*deliver)(void *arg, struct gossip_sim *sim, size_t node, struct str key,
                    struct str bytes, bool full);

    /* Appends the node's state to out as a FullState message. */
    void (*state)(void *arg, struct gossip_sim *sim, size_t node, struct buf *out);

    /* Reports a change of the node's member list. It may be NULL. */
    void (*member)(void *arg, struct gossip_sim *sim, size_t node,
                   const struct gossip_effect *effect);
};

struct gossip_sim_config {
    uint64_t seed;
    size_t nodes;
    unsigned loss_permille, duplicate_permille;

    /* The range of the one-way delay. Varying delays reorder packets. */
    int64_t delay_min_ms, delay_max_ms;

    size_t alertmanagers; /* This many nodes send empty metadata, as Alertmanager does. */
    int64_t probe_interval_ms, pushpull_interval_ms; /* An interval of 0 selects the default. */
    bool runs_peer_layer; /* Runs the peer layer, which joins, reconnects and refreshes. */
    bool skews_clocks;    /* Clocks differ and drift by up to 1 %. */
    bool encrypted;
    struct gossip_sim_app app;
};

/* Creates a simulation in which all nodes are down. The caller frees it with gossip_sim_free(). */
struct gossip_sim *gossip_sim_new(const struct gossip_sim_config *config);
void gossip_sim_free(struct gossip_sim *sim);

/* Returns the simulation time in milliseconds, without any node's skew. */
int64_t gossip_sim_now(const struct gossip_sim *sim);

size_t gossip_sim_nodes(const struct gossip_sim *sim);

/* Starts or restarts a node. Generation 0 uses the original name, and any other generation uses a
 * new name at the same address. */
void gossip_sim_start(struct gossip_sim *sim, size_t index, unsigned generation);

/* Stops a node as SIGKILL would. Its open streams break. */
void gossip_sim_crash(struct gossip_sim *sim, size_t index);

/* Makes a node announce that it leaves the cluster and then stop. */
void gossip_sim_leave(struct gossip_sim *sim, size_t index);

/* Suspends a node as SIGSTOP would. The node receives all pending input when it resumes. */
void gossip_sim_pause(struct gossip_sim *sim, size_t index, int64_t ms);
bool gossip_sim_is_up(const struct gossip_sim *sim, size_t index);

/* Drops all packets and streams in one direction, until gossip_sim_unblock_all(). */
void gossip_sim_block(struct gossip_sim *sim, size_t from, size_t to);
void gossip_sim_unblock_all(struct gossip_sim *sim);

/* Ends all partitions, packet loss, duplication and pauses. */
void gossip_sim_heal(struct gossip_sim *sim);

/* Advances the simulation by ms. */
void gossip_sim_run(struct gossip_sim *sim, int64_t ms);

/* Runs for at most ms and calls done() every step_ms. Returns true as soon as done() does, or false
 * on timeout. */
bool gossip_sim_run_until(struct gossip_sim *sim, int64_t ms, int64_t step_ms,
                          bool (*done)(void *arg, struct gossip_sim *sim), void *arg);

/* These functions make a node broadcast its own record, or relay a received record. */
void gossip_sim_broadcast(struct gossip_sim *sim, size_t index, struct str key, struct str bytes);
void gossip_sim_relay(struct gossip_sim *sim, size_t index, struct str key, struct str bytes);

struct str gossip_sim_name(const struct gossip_sim *sim, size_t index);

/* Returns true if every running node lists exactly the running nodes as alive, under their current
 * names. */
bool gossip_sim_converged(struct gossip_sim *sim);

/* Adds all nodes to every member list without network traffic, for measuring large clusters. */
void gossip_sim_prefill(struct gossip_sim *sim);

/* The total traffic of all nodes. */
struct gossip_sim_traffic {
    uint64_t packets, packet_bytes;
};
struct gossip_sim_traffic gossip_sim_traffic(const struct gossip_sim *sim);

/* The default application, which replicates sets of records. Records with equal bytes are the same
 * record. */
struct gossip_sim_sets;
struct gossip_sim_sets *gossip_sim_sets_new(size_t nodes);
void gossip_sim_sets_free(struct gossip_sim_sets *sets);
struct gossip_sim_app gossip_sim_sets_app(struct gossip_sim_sets *sets);

/* Adds a record at a node and broadcasts it under `key`. The record has no length prefix. */
void gossip_sim_sets_add(struct gossip_sim *sim, struct gossip_sim_sets *sets, size_t index,
                         struct str key, struct str record);
bool gossip_sim_sets_has(const struct gossip_sim_sets *sets, size_t index, struct str key,
                         struct str record);

/* Returns true if all running nodes hold the same records. */
bool gossip_sim_sets_agree(const struct gossip_sim_sets *sets, const struct gossip_sim *sim);

#endif
