/* The network between the replicas.
 *
 * UDP packets are delayed by random amounts, which reorders them, and are sometimes duplicated.
 * Faults drop them. TCP segments are never lost or reordered. During a partition they are
 * retransmitted until the partition ends or the connection is closed. The kernel of a suspended
 * process still accepts connections and data. A machine without power does not respond, whereas
 * one without a process refuses connections. */
#include "sim.h"

#define RETRANSMIT_MS   500
#define SMALL_MTU_BYTES 150 /* Probes fit into this size, and most records do not. */

/* One end of a TCP connection. Both ends live in the arena of the run. */
struct socket {
    struct node *node;
    struct socket *remote;
    uint64_t stream;
    bool open;
    uint64_t segments_sent, segments_received;
    int64_t last_arrival_ms; /* When the last segment that this end has sent arrives. */
};

struct gossip_addr network_address(size_t node)
{
    const uint32_t first_address = 0x0a000001; /* 10.0.0.1 */
    return gossip_addr_v4(first_address + (uint32_t)node, 9094);
}

static struct node *node_at(struct sim *sim, struct gossip_addr addr)
{
    FOR_EACH_NODE (sim, node)
        if (gossip_addr_eq(addr, network_address(node->index)))
            return node;
    return NULL;
}

static bool is_reachable(const struct node *from, const struct node *to)
{
    return !(from->sim->unreachable[from->index] & BIT(to->index)) &&
           !((from->faults | to->faults) & BIT(FAULT_POWER_FAILURE));
}

static struct rng *link_rng(enum part protocol, const struct node *from, const struct node *to)
{
    return random_now(from->sim, protocol, from->index * NODES_MAX + to->index);
}

static int64_t random_delay_ms(const struct sim *sim, struct rng *rng)
{
    return random_between(rng, sim->scenario.network_delay_min_ms,
                          sim->scenario.network_delay_max_ms);
}

/* ---- UDP ---- */

static void receive_packet(struct sim *sim, struct event *event)
{
    (void)sim;
    node_step_gossip(event->node, &(struct gossip_event){ .kind = GOSSIP_PACKET,
                                                          .addr = network_address(event->peer),
                                                          .bytes = event->bytes });
}

static bool is_dropped(struct rng *rng, fault_set faults, size_t bytes)
{
    return (faults & BIT(FAULT_UDP_BLOCKED)) ||
           ((faults & BIT(FAULT_SMALL_MTU)) && bytes > SMALL_MTU_BYTES) ||
           ((faults & BIT(FAULT_LIGHT_LOSS)) && random_one_in(rng, 20)) ||
           ((faults & BIT(FAULT_HEAVY_LOSS)) && random_one_in(rng, 2));
}

/* Delivers a UDP packet after a random delay, unless a fault drops it. One in 50 arrives twice. */
static void send_packet(struct node *from, struct node *to, struct str bytes)
{
    struct sim *sim = from->sim;
    struct rng *rng = link_rng(PART_UDP, from, to);
    if (!is_reachable(from, to) || is_dropped(rng, from->faults | to->faults, bytes.n))
        return;

    for (int copies = random_one_in(rng, 50) ? 2 : 1; copies > 0; copies--)
        sim_schedule(sim, random_delay_ms(sim, rng),
                     (struct event){ .run = receive_packet,
                                     .for_gossip = true,
                                     .node = to,
                                     .peer = from->index,
                                     .bytes = bytes });
}

/* ---- TCP ---- */

static void socket_open(struct socket *socket, uint64_t stream)
{
    socket->open = true;
    socket->stream = stream;
    map64_put(&socket->node->streams, stream, socket);
}

static void socket_close(struct socket *socket)
{
    socket->open = false;
    map64_remove(&socket->node->streams, socket->stream);
}

/* Passes a socket's event from the kernel to the process. */
static void read_socket(struct sim *sim, struct event *event)
{
    struct socket *socket = event->data;
    (void)sim;
    if (!socket->open)
        return;

    if (event->stream_event == GOSSIP_STREAM_CLOSED)
        socket_close(socket);
    node_step_gossip(event->node,
                     &(struct gossip_event){ .kind = event->stream_event,
                                             .stream = socket->stream,
                                             .addr = network_address(socket->remote->node->index),
                                             .bytes = event->bytes });
}

static void receive_segment(struct sim *sim, struct event *event);

/* Sends a segment, whose kind is the event that it causes at the other end. */
static void send_segment(struct socket *from, enum gossip_event_kind kind, struct str bytes)
{
    struct sim *sim = from->node->sim;
    struct rng *rng = link_rng(PART_TCP, from->node, from->remote->node);
    from->last_arrival_ms = later(from->last_arrival_ms, sim->now_ms + random_delay_ms(sim, rng));
    sim_schedule(sim, from->last_arrival_ms - sim->now_ms,
                 (struct event){ .run = receive_segment,
                                 .data = from->remote,
                                 .segment_number = from->segments_sent++,
                                 .stream_event = kind,
                                 .bytes = bytes });
}

/* Handles a TCP segment as the destination's kernel would. A segment that is out of order or cannot
 * reach the machine is retransmitted. A connection is refused if the process is down, and data for
 * a closed socket causes a reset. */
static void receive_segment(struct sim *sim, struct event *event)
{
    struct socket *to = event->data, *from = to->remote;
    const bool connects = event->stream_event == GOSSIP_STREAM_ACCEPTED;
    if (!from->open && !to->open)
        return;
    if (!is_reachable(from->node, to->node) || event->segment_number != to->segments_received) {
        sim_schedule(sim, RETRANSMIT_MS, *event);
        return;
    }
    to->segments_received++;

    if (connects && to->node->state == NODE_DOWN) {
        send_segment(to, GOSSIP_STREAM_CLOSED, STR("connection refused"));
        return;
    }
    if (connects) {
        to->node->last_accepted_stream += 2; /* Accepted streams have even IDs. */
        socket_open(to, to->node->last_accepted_stream);
        send_segment(to, GOSSIP_STREAM_OPENED, STR_EMPTY);
    }

    if (to->open)
        sim_schedule(sim, 0,
                     (struct event){ .run = read_socket,
                                     .for_gossip = true,
                                     .node = to->node,
                                     .data = to,
                                     .stream_event = event->stream_event,
                                     .bytes = event->bytes });
    else if (event->stream_event == GOSSIP_STREAM_BYTES)
        send_segment(to, GOSSIP_STREAM_CLOSED, STR("connection reset by peer"));
}

static void dial(struct node *from, struct node *to, uint64_t stream)
{
    struct socket *ends = arena_alloc_array(&from->sim->arena, 2, sizeof *ends);
    ends[0] = (struct socket){ .node = from, .remote = &ends[1] };
    ends[1] = (struct socket){ .node = to, .remote = &ends[0] };
    socket_open(&ends[0], stream);
    send_segment(&ends[0], GOSSIP_STREAM_ACCEPTED, STR_EMPTY);
}

void network_perform(struct node *node, const struct gossip_effect *effect)
{
    if (effect->kind == GOSSIP_SEND_PACKET || effect->kind == GOSSIP_DIAL) {
        struct node *to = node_at(node->sim, effect->addr);
        ASSERT(to != NULL);
        if (effect->kind == GOSSIP_SEND_PACKET)
            send_packet(node, to, effect->bytes);
        else
            dial(node, to, effect->stream);
        return;
    }

    struct socket *socket = map64_get(&node->streams, effect->stream);
    if (!socket)
        return;
    if (effect->kind == GOSSIP_WRITE) {
        send_segment(socket, GOSSIP_STREAM_BYTES, effect->bytes);
        return;
    }
    socket_close(socket);
    send_segment(socket, effect->kind == GOSSIP_CLOSE ? GOSSIP_STREAM_EOF : GOSSIP_STREAM_CLOSED,
                 STR_EMPTY);
}

void network_close_all(struct node *node)
{
    struct socket *socket;
    for (size_t cursor = 0; (socket = map64_next(&node->streams, &cursor)) != NULL;) {
        socket->open = false;
        send_segment(socket, GOSSIP_STREAM_CLOSED, STR("connection reset by peer"));
    }
    map64_deinit(&node->streams);
    node->streams = (struct map64){ 0 };
}
