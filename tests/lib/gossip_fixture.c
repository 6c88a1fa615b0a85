/* Implements the cluster simulation. One heap orders all events. Events with equal times fire in
 * the order in which they were scheduled, so a run depends only on its seed.
 *
 * - A node's clock never goes backwards. It reads offset + t * (1 + drift), with a drift of at
 *   most 1 %.
 * - A stream delivers all bytes in order, or delivers nothing because of a partition, or
 *   reports its end to both sides.
 * - Input for a paused node is queued until the node resumes. Input for a crashed node is lost,
 *   and connections to it are refused. */
#include "lib/gossip_fixture.h"

#include "base/bytes.h"
#include "base/heap.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/rng.h"
#include "base/wire/pb.h"
#include "gossip/gossip_int.h"

#include <stdio.h>

/* All tocsin nodes have the capability alert-records and the delivery hash 1. */
#define TOCSIN_META GOSSIP_META "\n\x08\x08\x11\1\0\0\0\0\0\0\0"

enum { CLUSTER_PORT = 9094, MILLION = 1000000, DRIFT_PPM_MAX = 10000 };
#define FIRST_NODE_IP 0x0a000001u /* 10.0.0.1 */
#define NO_NODE       SIZE_MAX

enum event_kind {
    EVENT_TIMER,    /* The node's deadline is reached. */
    EVENT_INPUT,    /* A packet, or an event of a stream, arrives. */
    EVENT_CONNECT,  /* A connection request arrives. */
    EVENT_RESOLVED, /* A DNS lookup completes. */
    EVENT_EXIT,     /* The process ends after it has left the cluster. */
    EVENT_RESUME,   /* A pause ends. */
};

/* One end of a TCP connection: a node and its identifier for the stream. */
struct endpoint {
    size_t node;
    uint64_t stream;
};

struct event {
    struct timer_entry entry;
    struct event *next; /* The next event queued for the same paused node. */
    enum event_kind kind;
    size_t node;
    unsigned process;          /* The target node's process. A restart invalidates the event. */
    struct endpoint client;    /* For EVENT_CONNECT. */
    struct gossip_event input; /* For EVENT_INPUT. EVENT_RESOLVED uses its tag and address. */
    char storage[];            /* Holds input.bytes. */
};

/* What one endpoint knows of its connection. */
struct connection {
    struct endpoint remote;  /* Its stream is 0 until the connection is accepted. */
    int64_t last_arrival_ms; /* Later data must not arrive earlier. */
};

struct sim_node {
    char name[32];
    struct gossip *gossip;
    struct peer *peer;
    struct peer_stats peer_stats;
    bool up;
    unsigned process;             /* It is incremented whenever the node stops. */
    struct event *timer;          /* The one EVENT_TIMER, which is reused. */
    int64_t offset_ms, drift_ppm; /* The error of the clock. */
    struct map64 connections;     /* By stream. */
    uint64_t last_accepted_stream;

    int64_t paused_until;                  /* It is 0 unless the node is paused. */
    struct event *waiting, **waiting_last; /* The input that arrived during the pause. */
};

struct gossip_sim {
    struct gossip_sim_config config;
    struct rng rng;
    int64_t now;
    struct timer_heap events;
    struct sim_node *nodes;
    bool *blocked; /* A matrix, indexed by sender and recipient. */
    struct gossip_stats stats;
    struct gossip_sim_traffic traffic;

    /* These lists keep their memory between steps. */
    struct gossip_out out;
    struct peer_out peer_out;
};

int64_t gossip_sim_now(const struct gossip_sim *sim)
{
    return sim->now;
}

size_t gossip_sim_nodes(const struct gossip_sim *sim)
{
    return sim->config.nodes;
}

bool gossip_sim_is_up(const struct gossip_sim *sim, size_t index)
{
    return sim->nodes[index].up;
}

/* Returns a node's gossip metadata. The first nodes act as Alertmanagers, which have none. */
static struct str meta_of(const struct gossip_sim *sim, size_t index)
{
    return index < sim->config.alertmanagers ? STR_EMPTY : STR(TOCSIN_META);
}

struct str gossip_sim_name(const struct gossip_sim *sim, size_t index)
{
    return str_c(sim->nodes[index].name);
}

struct gossip_sim_traffic gossip_sim_traffic(const struct gossip_sim *sim)
{
    return sim->traffic;
}

/* ---- Clocks, addresses and events ---- */

/* Returns what the node's clock reads at a simulation time. */
static mono_ms node_clock_at(const struct sim_node *node, int64_t sim_ms)
{
    return (mono_ms){ node->offset_ms + sim_ms + sim_ms * node->drift_ppm / MILLION };
}

/* Returns the simulation time at which the node's clock reaches a reading. */
static int64_t sim_time_of(const struct sim_node *node, mono_ms reading)
{
    const int64_t drifted_ms = reading.ms - node->offset_ms;
    int64_t sim_ms = drifted_ms - drifted_ms * node->drift_ppm / (MILLION + node->drift_ppm);
    while (mono_before(node_clock_at(node, sim_ms), reading))
        sim_ms++; /* This corrects the rounding. */
    return sim_ms;
}

static struct gossip_addr addr_of(size_t index)
{
    return gossip_addr_v4(FIRST_NODE_IP + (uint32_t)index, CLUSTER_PORT);
}

/* Returns the index of the node at an address, or NO_NODE. */
static size_t node_at(const struct gossip_sim *sim, struct gossip_addr addr)
{
    if (addr.ip_bytes != 4 || addr.port != CLUSTER_PORT)
        return NO_NODE;
    const size_t index = get_be32(addr.ip) - FIRST_NODE_IP;
    return index < sim->config.nodes ? index : NO_NODE;
}

static bool is_blocked(const struct gossip_sim *sim, size_t from, size_t to)
{
    return sim->blocked[from * sim->config.nodes + to];
}

static bool chance(struct gossip_sim *sim, unsigned permille)
{
    return permille > 0 && rng_below(&sim->rng, 1000) < permille;
}

/* Returns when a message that is sent now arrives. */
static int64_t random_arrival_ms(struct gossip_sim *sim)
{
    const int64_t earliest_ms = sim->now + sim->config.delay_min_ms;
    const int64_t range_ms = sim->config.delay_max_ms - sim->config.delay_min_ms;
    if (range_ms <= 0)
        return earliest_ms;
    return earliest_ms + (int64_t)rng_below(&sim->rng, (uint64_t)range_ms + 1);
}

static struct event *event_new(struct gossip_sim *sim, enum event_kind kind, size_t index)
{
    struct event *event = MEM_NEW(struct event);
    *event = (struct event){ .kind = kind, .node = index, .process = sim->nodes[index].process };
    return event;
}

static void schedule(struct gossip_sim *sim, struct event *event, int64_t at_ms)
{
    timer_arm(&sim->events, &event->entry, (mono_ms){ max_i64(at_ms, sim->now) });
}

/* Schedules a copy of `input` for the current process of a node. */
static void schedule_input(struct gossip_sim *sim, size_t to, struct gossip_event input,
                           int64_t at_ms)
{
    struct event *event = mem_alloc(sizeof *event + input.bytes.n);
    *event = (struct event){
        .kind = EVENT_INPUT, .node = to, .process = sim->nodes[to].process, .input = input
    };
    if (input.bytes.n > 0)
        memcpy(event->storage, input.bytes.p, input.bytes.n);
    event->input.bytes.p = event->storage;
    schedule(sim, event, at_ms);
}

/* ---- The network ---- */

/* Sends a UDP packet, which may be duplicated. Each copy is lost or delayed independently. */
static void send_packet(struct gossip_sim *sim, size_t from, struct gossip_addr addr,
                        struct str packet)
{
    sim->traffic.packets++;
    sim->traffic.packet_bytes += packet.n;
    const size_t to = node_at(sim, addr);
    if (to == NO_NODE)
        return;

    const struct gossip_event input = { .kind = GOSSIP_PACKET,
                                        .addr = addr_of(from),
                                        .bytes = packet };
    const unsigned copies = chance(sim, sim->config.duplicate_permille) ? 2 : 1;
    for (unsigned copy = 0; copy < copies; copy++)
        if (!is_blocked(sim, from, to) && !chance(sim, sim->config.loss_permille))
            schedule_input(sim, to, input, random_arrival_ms(sim));
}

static struct connection *find_connection(struct gossip_sim *sim, struct endpoint local)
{
    return map64_get(&sim->nodes[local.node].connections, local.stream);
}

static void add_connection(struct gossip_sim *sim, struct endpoint local, struct endpoint remote)
{
    struct connection *connection = MEM_NEW(struct connection);
    connection->remote = remote;
    map64_put(&sim->nodes[local.node].connections, local.stream, connection);
}

static void forget_connection(struct gossip_sim *sim, struct endpoint local)
{
    mem_free(map64_remove(&sim->nodes[local.node].connections, local.stream));
}

/* Sends a stream event from the node `from` to the other end of its connection, if that is open and
 * reachable. connection may be NULL. */
static void send_on_connection(struct gossip_sim *sim, size_t from, struct connection *connection,
                               struct gossip_event input)
{
    if (!connection || connection->remote.stream == 0 ||
        is_blocked(sim, from, connection->remote.node))
        return;

    input.stream = connection->remote.stream;
    connection->last_arrival_ms = max_i64(connection->last_arrival_ms, random_arrival_ms(sim));
    schedule_input(sim, connection->remote.node, input, connection->last_arrival_ms);
}

static void send_on_stream(struct gossip_sim *sim, struct endpoint local,
                           enum gossip_event_kind kind, struct str bytes)
{
    send_on_connection(sim, local.node, find_connection(sim, local),
                       (struct gossip_event){ .kind = kind, .bytes = bytes });
}

/* Starts a TCP connection, whose request arrives after the network delay. */
static void dial(struct gossip_sim *sim, struct endpoint client, struct gossip_addr addr)
{
    const size_t to = node_at(sim, addr);
    if (to == NO_NODE || is_blocked(sim, client.node, to))
        return; /* The client's timeout ends the stream. */

    add_connection(sim, client, (struct endpoint){ .node = to });
    struct event *request = event_new(sim, EVENT_CONNECT, to);
    request->client = client;
    schedule(sim, request, random_arrival_ms(sim));
}

/* Breaks all connections of a node whose process ends. */
static void reset_connections(struct gossip_sim *sim, size_t index)
{
    const struct gossip_event reset = { .kind = GOSSIP_STREAM_CLOSED,
                                        .bytes = STR("connection reset by peer") };
    struct map64 *connections = &sim->nodes[index].connections;

    struct connection *connection;
    size_t cursor = 0;
    while ((connection = map64_next(connections, &cursor)) != NULL) {
        send_on_connection(sim, index, connection, reset);
        mem_free(connection);
    }
    map64_deinit(connections);
    *connections = (struct map64){ 0 };
}

/* ---- Stepping a node ---- */

static void step_gossip(struct gossip_sim *sim, size_t index, struct gossip_event input);
static void step_peer_layer(struct gossip_sim *sim, size_t index, struct peer_event input);

/* Schedules the node's timer for the earlier deadline of its two layers. */
static void arm_timer(struct gossip_sim *sim, size_t index)
{
    struct sim_node *node = &sim->nodes[index];
    mono_ms deadline = gossip_deadline(node->gossip);
    if (node->peer)
        deadline = mono_min(deadline, peer_deadline(node->peer));
    if (!mono_before(deadline, MONO_NEVER))
        return;

    node->timer->process = node->process;
    schedule(sim, node->timer, sim_time_of(node, deadline));
}

/* Gives a node the application's full state, which it has requested for a push/pull. */
static void provide_state(struct gossip_sim *sim, size_t index, uint64_t tag)
{
    struct buf state = { 0 };
    sim->config.app.state(sim->config.app.arg, sim, index, &state);
    step_gossip(
        sim, index,
        (struct gossip_event){ .kind = GOSSIP_STATE, .tag = tag, .bytes = buf_view(&state) });
    buf_deinit(&state);
}

/* Passes a change of membership to the peer layer and to the application. */
static void report_member(struct gossip_sim *sim, size_t index, enum peer_event_kind kind,
                          const struct gossip_effect *effect)
{
    const struct peer_event change = {
        .kind = kind, .name = effect->name, .addr = effect->addr, .dead = effect->dead
    };
    step_peer_layer(sim, index, change);
    if (sim->config.app.member)
        sim->config.app.member(sim->config.app.arg, sim, index, effect);
}

/* Does on the simulated network what the server would do with real sockets. */
static void perform_gossip_effect(struct gossip_sim *sim, size_t index,
                                  const struct gossip_effect *effect)
{
    const struct gossip_sim_app *app = &sim->config.app;
    const struct endpoint local = { .node = index, .stream = effect->stream };

    switch (effect->kind) {
    case GOSSIP_SEND_PACKET:
        send_packet(sim, index, effect->addr, effect->bytes);
        break;
    case GOSSIP_DIAL:
        dial(sim, local, effect->addr);
        break;
    case GOSSIP_WRITE:
        send_on_stream(sim, local, GOSSIP_STREAM_BYTES, effect->bytes);
        break;
    case GOSSIP_CLOSE:
        send_on_stream(sim, local, GOSSIP_STREAM_EOF, STR_EMPTY);
        forget_connection(sim, local);
        break;
    case GOSSIP_ABORT:
        send_on_stream(sim, local, GOSSIP_STREAM_CLOSED, STR_EMPTY);
        forget_connection(sim, local);
        break;
    case GOSSIP_DELIVER:
        app->deliver(app->arg, sim, index, effect->key, effect->bytes, effect->full);
        break;
    case GOSSIP_NEED_STATE:
        provide_state(sim, index, effect->tag);
        break;
    case GOSSIP_MEMBER_JOINED:
        report_member(sim, index, PEER_MEMBER_JOINED, effect);
        break;
    case GOSSIP_MEMBER_LEFT:
        report_member(sim, index, PEER_MEMBER_LEFT, effect);
        break;
    case GOSSIP_MEMBER_UPDATED:
        report_member(sim, index, PEER_MEMBER_UPDATED, effect);
        break;
    case GOSSIP_JOINED:
        step_peer_layer(sim, index,
                        (struct peer_event){ .kind = PEER_JOIN_RESULT,
                                             .tag = effect->tag,
                                             .ok = effect->ok,
                                             .bytes = effect->bytes });
        break;
    case GOSSIP_LEFT:
        schedule(sim, event_new(sim, EVENT_EXIT, index), sim->now);
        break;
    case GOSSIP_COMPARED:
    case GOSSIP_LOG:
        break;
    }
}

/* Passes an event to a node, unless it is down, and performs the effects. Effects can step the same
 * node again, so each level of recursion has its own effect list. */
static void step_gossip(struct gossip_sim *sim, size_t index, struct gossip_event input)
{
    struct sim_node *node = &sim->nodes[index];
    if (!node->up)
        return;
    struct gossip_out out = sim->out;
    sim->out = (struct gossip_out){ 0 };
    gossip_out_reset(&out);

    gossip_step(node->gossip, node_clock_at(node, sim->now), &input, &out);
    for (size_t i = 0; i < out.count; i++)
        perform_gossip_effect(sim, index, &out.effects[i]);

    gossip_out_deinit(&sim->out);
    sim->out = out;
    arm_timer(sim, index);
}

/* The host name of a node is its index, and a lookup always succeeds after 1 ms. */
static void start_lookup(struct gossip_sim *sim, size_t index, const struct peer_effect *lookup)
{
    uint64_t named_index = 0;
    const bool valid = num_parse_u64(lookup->host, /*base=*/10, &named_index);
    ASSERT(valid);

    struct event *result = event_new(sim, EVENT_RESOLVED, index);
    result->input.tag = lookup->tag;
    result->input.addr = addr_of(named_index);
    schedule(sim, result, sim->now + 1);
}

/* Performs a lookup or a join for the peer layer, which connects to the --cluster.peer hosts. A
 * join by host name is its last resort after a failed lookup, and always fails here. */
static void perform_peer_effect(struct gossip_sim *sim, size_t index,
                                const struct peer_effect *effect)
{
    if (effect->kind == PEER_RESOLVE) {
        start_lookup(sim, index, effect);
    } else if (effect->kind == PEER_JOIN) {
        const struct gossip_event join = { .kind = GOSSIP_JOIN,
                                           .addr = effect->addr,
                                           .tag = effect->tag };
        step_gossip(sim, index, join);
    } else if (effect->kind == PEER_JOIN_NAME) {
        const struct peer_event failure = { .kind = PEER_JOIN_RESULT, .tag = effect->tag };
        step_peer_layer(sim, index, failure);
    }
}

/* Works like step_gossip() for the peer layer, if the node runs one. */
static void step_peer_layer(struct gossip_sim *sim, size_t index, struct peer_event input)
{
    struct sim_node *node = &sim->nodes[index];
    if (!node->peer)
        return;
    struct peer_out out = sim->peer_out;
    sim->peer_out = (struct peer_out){ 0 };
    peer_out_reset(&out);

    peer_step(node->peer, node_clock_at(node, sim->now), &input, &out);
    for (size_t i = 0; i < out.count; i++)
        perform_peer_effect(sim, index, &out.effects[i]);

    peer_out_deinit(&sim->peer_out);
    sim->peer_out = out;
    arm_timer(sim, index);
}

/* ---- Starting and stopping nodes ---- */

/* Draws an encryption nonce from the seeded generator `arg`, so that runs are repeatable. */
static void sim_nonce(void *arg, uint8_t nonce[12])
{
    rng_bytes(arg, nonce, 12);
}

struct gossip_sim *gossip_sim_new(const struct gossip_sim_config *config)
{
    struct gossip_sim *sim = MEM_NEW(struct gossip_sim);
    sim->config = *config;
    rng_seed(&sim->rng, config->seed);
    sim->nodes = mem_alloc_array(config->nodes, sizeof *sim->nodes);
    sim->blocked = mem_alloc_array(config->nodes * config->nodes, sizeof *sim->blocked);

    for (size_t i = 0; i < config->nodes; i++) {
        struct sim_node *node = &sim->nodes[i];
        node->timer = event_new(sim, EVENT_TIMER, i);
        node->waiting_last = &node->waiting;
        if (config->skews_clocks) {
            node->offset_ms = (int64_t)rng_below(&sim->rng, 1000000000);
            node->drift_ppm = (int64_t)rng_below(&sim->rng, 2 * DRIFT_PPM_MAX + 1) - DRIFT_PPM_MAX;
        }
    }
    return sim;
}

static void queue_until_resumed(struct sim_node *node, struct event *event)
{
    *node->waiting_last = event;
    node->waiting_last = &event->next;
    event->next = NULL;
}

/* Delivers the events that were queued while the node was paused. */
static void resume(struct gossip_sim *sim, size_t index)
{
    struct sim_node *node = &sim->nodes[index];
    if (!node->paused_until)
        return;
    node->paused_until = 0;
    arm_timer(sim, index);
    for (struct event *event = node->waiting; event; event = event->next)
        schedule(sim, event, sim->now);
    node->waiting = NULL;
    node->waiting_last = &node->waiting;
}

/* Stops a node as SIGKILL would. The new process number invalidates its scheduled events. */
void gossip_sim_crash(struct gossip_sim *sim, size_t index)
{
    struct sim_node *node = &sim->nodes[index];
    if (!node->up)
        return;

    reset_connections(sim, index);
    resume(sim, index); /* The event loop discards the input that was waiting. */
    timer_disarm(&sim->events, &node->timer->entry);

    gossip_free(node->gossip);
    peer_free(node->peer);
    node->gossip = NULL;
    node->peer = NULL;
    node->up = false;
    node->process++;
}

void gossip_sim_free(struct gossip_sim *sim)
{
    for (size_t i = 0; i < sim->config.nodes; i++) {
        gossip_sim_crash(sim, i);
        mem_free(sim->nodes[i].timer);
    }

    struct timer_entry *pending;
    while ((pending = timer_pop(&sim->events, MONO_NEVER)) != NULL)
        mem_free(container_of(pending, struct event, entry));
    timer_heap_deinit(&sim->events);
    gossip_out_deinit(&sim->out);
    peer_out_deinit(&sim->peer_out);
    mem_free(sim->blocked);
    mem_free(sim->nodes);
    mem_free(sim);
}

/* Creates a peer layer that has all nodes as its --cluster.peer values. */
static struct peer *new_peer_layer(struct gossip_sim *sim, size_t index)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct str *peers = arena_alloc_array(&arena, sim->config.nodes, sizeof *peers);
    for (size_t i = 0; i < sim->config.nodes; i++)
        peers[i] = arena_printf(&arena, "%zu:%d", i, CLUSTER_PORT);

    struct peer_config config = peer_config_default();
    config.name = gossip_sim_name(sim, index);
    config.advertise = addr_of(index);
    config.peers = peers;
    config.peers_count = sim->config.nodes;

    struct err err;
    struct peer *peer = peer_new(&config, &sim->nodes[index].peer_stats, &err);
    ASSERT(peer != NULL);
    arena_deinit(&arena);
    return peer;
}

static struct gossip *new_gossip(struct gossip_sim *sim, size_t index)
{
    struct err err;
    struct gossip_config config = gossip_config_default();
    config.name = gossip_sim_name(sim, index);
    config.advertise = addr_of(index);
    config.meta = meta_of(sim, index);
    config.seed = rng_u64(&sim->rng);
    config.peers_configured = sim->config.runs_peer_layer ? sim->config.nodes : 0;

    if (sim->config.probe_interval_ms)
        config.probe_interval_ms = sim->config.probe_interval_ms;
    if (sim->config.pushpull_interval_ms)
        config.pushpull_interval_ms = sim->config.pushpull_interval_ms;
    if (sim->config.encrypted) {
        config.keyring = gossip_keyring_of(&STR("0123456789abcdef"), /*count=*/1, &err);
        config.nonce = sim_nonce;
        config.nonce_arg = &sim->rng;
    }

    struct gossip *gossip = gossip_new(&config, &sim->stats, &err);
    ASSERT(gossip != NULL);
    return gossip;
}

/* Starts a node that is down. A generation other than 0 gives it a new name at the same address. */
void gossip_sim_start(struct gossip_sim *sim, size_t index, unsigned generation)
{
    struct sim_node *node = &sim->nodes[index];
    ASSERT(!node->up);
    if (generation == 0)
        snprintf(node->name, sizeof node->name, "n%05zu", index);
    else
        snprintf(node->name, sizeof node->name, "n%05zu.%u", index, generation);

    node->gossip = new_gossip(sim, index);
    if (sim->config.runs_peer_layer)
        node->peer = new_peer_layer(sim, index);
    node->up = true;
    node->paused_until = 0;
    node->last_accepted_stream = 0;

    step_gossip(sim, index, (struct gossip_event){ .kind = GOSSIP_START });
    step_peer_layer(sim, index, (struct peer_event){ .kind = PEER_START });
}

void gossip_sim_leave(struct gossip_sim *sim, size_t index)
{
    step_peer_layer(sim, index, (struct peer_event){ .kind = PEER_STOP });
    step_gossip(sim, index, (struct gossip_event){ .kind = GOSSIP_LEAVE });
}

void gossip_sim_pause(struct gossip_sim *sim, size_t index, int64_t ms)
{
    sim->nodes[index].paused_until = sim->now + ms;
    schedule(sim, event_new(sim, EVENT_RESUME, index), sim->now + ms);
}

void gossip_sim_block(struct gossip_sim *sim, size_t from, size_t to)
{
    sim->blocked[from * sim->config.nodes + to] = true;
}

void gossip_sim_unblock_all(struct gossip_sim *sim)
{
    memset(sim->blocked, 0, sim->config.nodes * sim->config.nodes * sizeof *sim->blocked);
}

void gossip_sim_heal(struct gossip_sim *sim)
{
    gossip_sim_unblock_all(sim);
    sim->config.loss_permille = sim->config.duplicate_permille = 0;
    for (size_t i = 0; i < sim->config.nodes; i++)
        resume(sim, i);
}

/* ---- Event loop ---- */

/* Accepts a connection request, or refuses it if the node is down. */
static void handle_connect(struct gossip_sim *sim, size_t index, struct endpoint client)
{
    struct sim_node *node = &sim->nodes[index];
    struct connection *client_side = find_connection(sim, client);
    if (!client_side || client_side->remote.node != index)
        return; /* The client has aborted or restarted. */

    if (!node->up) {
        const struct gossip_event refusal = { .kind = GOSSIP_STREAM_CLOSED,
                                              .stream = client.stream,
                                              .bytes = STR("connection refused") };
        forget_connection(sim, client);
        schedule_input(sim, client.node, refusal, random_arrival_ms(sim));
        return;
    }

    node->last_accepted_stream += 2; /* Accepted streams have even identifiers. */
    const struct endpoint server = { .node = index, .stream = node->last_accepted_stream };
    client_side->remote = server;
    add_connection(sim, server, client);
    send_on_stream(sim, server, GOSSIP_STREAM_OPENED, STR_EMPTY);
    step_gossip(sim, index,
                (struct gossip_event){ .kind = GOSSIP_STREAM_ACCEPTED,
                                       .stream = server.stream,
                                       .addr = addr_of(client.node) });
}

/* Runs the timers of the gossip layer and of the peer layer that are due on the node's own
 * clock. */
static void handle_timer(struct gossip_sim *sim, size_t index)
{
    struct sim_node *node = &sim->nodes[index];
    const mono_ms now = node_clock_at(node, sim->now);
    if (!mono_before(now, gossip_deadline(node->gossip)))
        step_gossip(sim, index, (struct gossip_event){ .kind = GOSSIP_TIMER });
    if (node->peer && !mono_before(now, peer_deadline(node->peer)))
        step_peer_layer(sim, index, (struct peer_event){ .kind = PEER_TIMER });
    arm_timer(sim, index);
}

static void handle_event(struct gossip_sim *sim, const struct event *event)
{
    switch (event->kind) {
    case EVENT_TIMER:
        handle_timer(sim, event->node);
        break;
    case EVENT_INPUT:
        if (event->input.kind == GOSSIP_STREAM_CLOSED)
            forget_connection(sim, (struct endpoint){ event->node, event->input.stream });
        step_gossip(sim, event->node, event->input);
        break;
    case EVENT_CONNECT:
        handle_connect(sim, event->node, event->client);
        break;
    case EVENT_RESOLVED:
        step_peer_layer(sim, event->node,
                        (struct peer_event){ .kind = PEER_RESOLVED,
                                             .tag = event->input.tag,
                                             .ok = true,
                                             .addrs = &event->input.addr,
                                             .addrs_count = 1 });
        break;
    case EVENT_EXIT:
        gossip_sim_crash(sim, event->node);
        break;
    case EVENT_RESUME:
        if (sim->nodes[event->node].paused_until <= sim->now)
            resume(sim, event->node);
        break;
    }
}

/* Handles, postpones or discards an event that is due, according to the state of its node. */
static void dispatch_event(struct gossip_sim *sim, struct event *event)
{
    struct sim_node *node = &sim->nodes[event->node];

    /* A connection request is addressed to the host, and any other event to one process. */
    const bool is_valid =
        event->kind == EVENT_CONNECT || (node->up && event->process == node->process);
    const bool is_paused = node->up && node->paused_until != 0;
    if (is_valid && is_paused && event->kind != EVENT_RESUME) {
        if (event != node->timer) /* resume() arms the timer again. */
            queue_until_resumed(node, event);
        return;
    }

    if (is_valid)
        handle_event(sim, event);
    if (event != node->timer)
        mem_free(event);
}

void gossip_sim_run(struct gossip_sim *sim, int64_t ms)
{
    const mono_ms end = { sim->now + ms };
    struct timer_entry *due;
    while ((due = timer_pop(&sim->events, end)) != NULL) {
        sim->now = timer_deadline(due).ms;
        dispatch_event(sim, container_of(due, struct event, entry));
    }
    sim->now = end.ms;
}

bool gossip_sim_run_until(struct gossip_sim *sim, int64_t ms, int64_t step_ms,
                          bool (*done)(void *arg, struct gossip_sim *sim), void *arg)
{
    for (int64_t passed = 0; passed < ms; passed += step_ms) {
        if (done(arg, sim))
            return true;
        gossip_sim_run(sim, step_ms);
    }
    return done(arg, sim);
}

void gossip_sim_broadcast(struct gossip_sim *sim, size_t index, struct str key, struct str bytes)
{
    struct gossip_event input = { .kind = GOSSIP_BROADCAST, .key = key, .bytes = bytes };
    step_gossip(sim, index, input);
}

void gossip_sim_relay(struct gossip_sim *sim, size_t index, struct str key, struct str bytes)
{
    struct gossip_event input = {
        .kind = GOSSIP_BROADCAST, .relay = true, .key = key, .bytes = bytes
    };
    step_gossip(sim, index, input);
}

/* Returns true if each member that `gossip` lists is alive, and runs under that name. */
static bool lists_only_running_nodes(const struct gossip_sim *sim, const struct gossip *gossip)
{
    for (size_t i = 0; i < gossip_nodes_count(gossip); i++) {
        struct gossip_member member;
        gossip_node_at(gossip, i, &member);
        if (member.state == GOSSIP_DEAD || member.state == GOSSIP_GONE)
            continue;

        const size_t index = node_at(sim, member.addr);
        const bool is_running = index != NO_NODE && sim->nodes[index].up &&
                                str_eq(member.name, gossip_sim_name(sim, index));
        if (member.state != GOSSIP_ALIVE || !is_running)
            return false;
    }
    return true;
}

/* Returns true if every running node lists exactly the running nodes as alive. */
bool gossip_sim_converged(struct gossip_sim *sim)
{
    size_t running = 0;
    for (size_t i = 0; i < sim->config.nodes; i++)
        if (sim->nodes[i].up)
            running++;

    for (size_t i = 0; i < sim->config.nodes; i++) {
        if (!sim->nodes[i].up)
            continue;
        const struct gossip *gossip = sim->nodes[i].gossip;
        if (gossip_members_count(gossip) != running || !lists_only_running_nodes(sim, gossip))
            return false;
    }
    return true;
}

/* Adds all other running nodes to one member list, and discards the resulting effects and
 * gossip. */
static void prefill_member_list(struct gossip_sim *sim, size_t index)
{
    struct gossip *gossip = sim->nodes[index].gossip;
    struct gossip_out discarded = { 0 };
    effects_begin(gossip, &discarded);

    for (size_t other = 0; other < sim->config.nodes; other++) {
        if (other == index || !sim->nodes[other].up)
            continue;
        const struct gossip_addr addr = addr_of(other);
        const struct msg_alive alive = { .node = gossip_sim_name(sim, other),
                                         .addr = str_of((const char *)addr.ip, addr.ip_bytes),
                                         .port = addr.port,
                                         .meta = meta_of(sim, other),
                                         .incarnation = 1,
                                         .vsn = str_of((const char *)msg_local_vsn, VSN_BYTES) };
        members_alive(gossip, &alive);
        (void)queue_prune(&gossip->broadcast.membership, /*keep=*/0);
        gossip_out_reset(&discarded);
    }

    gossip->out = NULL;
    gossip_out_deinit(&discarded);
}

void gossip_sim_prefill(struct gossip_sim *sim)
{
    for (size_t i = 0; i < sim->config.nodes; i++)
        if (sim->nodes[i].up)
            prefill_member_list(sim, i);
}

/* ---- Default application: sets of records ---- */

struct record {
    struct buf id;        /* "key/body" */
    struct str key, body; /* Both point into id. */
};

/* The records survive a crash of their node. */
struct gossip_sim_sets {
    size_t nodes;
    struct map *by_node; /* For each node, its records by id. */
};

struct gossip_sim_sets *gossip_sim_sets_new(size_t nodes)
{
    struct gossip_sim_sets *sets = MEM_NEW(struct gossip_sim_sets);
    sets->nodes = nodes;
    sets->by_node = mem_alloc_array(nodes, sizeof *sets->by_node);
    return sets;
}

static void set_deinit(struct map *set)
{
    struct record *record;
    size_t cursor = 0;
    while ((record = map_next(set, &cursor)) != NULL) {
        buf_deinit(&record->id);
        mem_free(record);
    }
    map_deinit(set);
}

void gossip_sim_sets_free(struct gossip_sim_sets *sets)
{
    for (size_t i = 0; i < sets->nodes; i++)
        set_deinit(&sets->by_node[i]);
    mem_free(sets->by_node);
    mem_free(sets);
}

/* Returns "key/body" in a buffer that the caller frees. */
static struct buf record_id(struct str key, struct str body)
{
    struct buf id = { 0 };
    buf_reserve(&id, key.n + 1 + body.n);
    buf_str(&id, key);
    buf_byte(&id, '/');
    buf_str(&id, body);
    return id;
}

/* Adds a record to a set. Returns false if the set has it already. */
static bool set_add(struct map *set, struct str key, struct str body)
{
    struct buf id = record_id(key, body);
    if (map_get(set, buf_view(&id))) {
        buf_deinit(&id);
        return false;
    }

    struct record *record = MEM_NEW(struct record);
    record->id = id;
    record->key = str_sub(buf_view(&id), 0, key.n);
    record->body = str_from(buf_view(&id), key.n + 1);
    map_put(set, buf_view(&id), record);
    return true;
}

static void write_with_length(struct buf *out, struct str body)
{
    size_t mark = pb_begin_delimited(out);
    buf_str(out, body);
    pb_end(out, mark);
}

/* Merges received records, and relays the message if one was new, as Alertmanager does. */
static void sets_deliver(void *arg, struct gossip_sim *sim, size_t node, struct str key,
                         struct str bytes, bool full)
{
    struct gossip_sim_sets *sets = arg;
    (void)full;

    struct str rest = bytes, body;
    bool malformed = false, has_new_record = false;
    while (pb_delimited(&rest, &body, &malformed))
        if (set_add(&sets->by_node[node], key, body))
            has_new_record = true;

    if (has_new_record && bytes.n <= GOSSIP_RELAY_BYTES_MAX)
        gossip_sim_relay(sim, node, key, bytes);
}

/* Encodes a node's records under Alertmanager's keys for the notification log and for silences. */
static void sets_state(void *arg, struct gossip_sim *sim, size_t node, struct buf *out)
{
    static const char *const keys[] = { "nfl", "sil" };
    struct gossip_sim_sets *sets = arg;
    (void)sim;

    for (size_t k = 0; k < ARRAY_LEN(keys); k++) {
        struct buf data = { 0 };
        struct record *record;
        for (size_t cursor = 0; (record = map_next(&sets->by_node[node], &cursor)) != NULL;)
            if (str_eq(record->key, str_c(keys[k])))
                write_with_length(&data, record->body);
        gossip_full_state_add(out, str_c(keys[k]), buf_view(&data));
        buf_deinit(&data);
    }
}

struct gossip_sim_app gossip_sim_sets_app(struct gossip_sim_sets *sets)
{
    return (struct gossip_sim_app){ .arg = sets, .deliver = sets_deliver, .state = sets_state };
}

void gossip_sim_sets_add(struct gossip_sim *sim, struct gossip_sim_sets *sets, size_t index,
                         struct str key, struct str record)
{
    struct buf framed = { 0 };
    (void)set_add(&sets->by_node[index], key, record);
    write_with_length(&framed, record);
    gossip_sim_broadcast(sim, index, key, buf_view(&framed));
    buf_deinit(&framed);
}

bool gossip_sim_sets_has(const struct gossip_sim_sets *sets, size_t index, struct str key,
                         struct str record)
{
    struct buf id = record_id(key, record);
    bool has = map_get(&sets->by_node[index], buf_view(&id)) != NULL;
    buf_deinit(&id);
    return has;
}

static bool sets_are_equal(const struct map *first, const struct map *second)
{
    if (first->count != second->count)
        return false;

    const struct record *record;
    size_t cursor = 0;
    while ((record = map_next(first, &cursor)) != NULL)
        if (!map_get(second, buf_view(&record->id)))
            return false;
    return true;
}

bool gossip_sim_sets_agree(const struct gossip_sim_sets *sets, const struct gossip_sim *sim)
{
    const struct map *previous = NULL;
    for (size_t i = 0; i < sets->nodes; i++) {
        if (!gossip_sim_is_up(sim, i))
            continue;
        if (previous && !sets_are_equal(previous, &sets->by_node[i]))
            return false;
        previous = &sets->by_node[i];
    }
    return true;
}
