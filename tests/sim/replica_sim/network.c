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
    return gossip_addr_v4(0x0a000001u + (uint32_t)node, 9094);
}

static struct node *node_at(struct sim *s, struct gossip_addr addr)
{
    FOR_EACH_NODE (s, n)
        if (gossip_addr_eq(addr, network_address(n->index)))
            return n;
    return NULL;
}

static bool is_reachable(const struct node *from, const struct node *to)
{
    return !(from->sim->unreachable[from->index] & BIT(to->index)) &&
           !((from->faults | to->faults) & BIT(FAULT_POWER_FAILURE));
}

static int64_t random_delay_ms(struct sim *s)
{
    return sim_between(s, s->scenario.network_delay_min_ms, s->scenario.network_delay_max_ms);
}

/* ---- UDP ---- */

static void receive_packet(struct sim *s, struct event *e)
{
    (void)s;
    node_step_gossip(e->node, &(struct gossip_event){ .kind = GOSSIP_PACKET,
                                                      .addr = network_address((size_t)e->id),
                                                      .bytes = e->bytes });
}

static bool is_dropped(struct sim *s, fault_set faults, size_t bytes)
{
    return (faults & BIT(FAULT_UDP_BLOCKED)) ||
           ((faults & BIT(FAULT_SMALL_MTU)) && bytes > SMALL_MTU_BYTES) ||
           ((faults & BIT(FAULT_LIGHT_LOSS)) && sim_one_in(s, 20)) ||
           ((faults & BIT(FAULT_HEAVY_LOSS)) && sim_one_in(s, 2));
}

static void send_packet(struct node *from, struct node *to, struct str bytes)
{
    struct sim *s = from->sim;
    if (!is_reachable(from, to) || is_dropped(s, from->faults | to->faults, bytes.n))
        return;

    for (int copies = sim_one_in(s, 50) ? 2 : 1; copies > 0; copies--)
        sim_schedule(s, random_delay_ms(s),
                     (struct event){ .run = receive_packet,
                                     .for_gossip = true,
                                     .node = to,
                                     .id = from->index,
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
static void read_socket(struct sim *s, struct event *e)
{
    struct socket *socket = e->data;
    (void)s;
    if (!socket->open)
        return;

    if (e->kind == GOSSIP_STREAM_CLOSED)
        socket_close(socket);
    node_step_gossip(e->node,
                     &(struct gossip_event){ .kind = (enum gossip_event_kind)e->kind,
                                             .stream = socket->stream,
                                             .addr = network_address(socket->remote->node->index),
                                             .bytes = e->bytes });
}

static void receive_segment(struct sim *s, struct event *e);

/* Sends a segment, whose kind is the event that it causes at the other end. */
static void send_segment(struct socket *from, enum gossip_event_kind kind, struct str bytes)
{
    struct sim *s = from->node->sim;
    from->last_arrival_ms = later(from->last_arrival_ms, s->now_ms + random_delay_ms(s));
    sim_schedule(s, from->last_arrival_ms - s->now_ms,
                 (struct event){ .run = receive_segment,
                                 .data = from->remote,
                                 .id = from->segments_sent++,
                                 .kind = (int)kind,
                                 .bytes = bytes });
}

static void receive_segment(struct sim *s, struct event *e)
{
    struct socket *to = e->data, *from = to->remote;
    const bool connects = e->kind == GOSSIP_STREAM_ACCEPTED;
    if (!from->open && !to->open)
        return;
    if (!is_reachable(from->node, to->node) || e->id != to->segments_received) {
        sim_schedule(s, RETRANSMIT_MS, *e);
        return;
    }
    to->segments_received++;

    if (connects && to->node->state == NODE_DOWN) {
        send_segment(to, GOSSIP_STREAM_CLOSED, STR("connection refused"));
        return;
    }
    if (connects) {
        socket_open(to, to->node->last_accepted_stream += 2);
        send_segment(to, GOSSIP_STREAM_OPENED, STR_EMPTY);
    }

    if (to->open)
        sim_schedule(s, 0,
                     (struct event){ .run = read_socket,
                                     .for_gossip = true,
                                     .node = to->node,
                                     .data = to,
                                     .kind = e->kind,
                                     .bytes = e->bytes });
    else if (e->kind == GOSSIP_STREAM_BYTES)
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

void network_perform(struct node *n, const struct gossip_effect *e)
{
    if (e->kind == GOSSIP_SEND_PACKET || e->kind == GOSSIP_DIAL) {
        struct node *to = node_at(n->sim, e->addr);
        ASSERT(to != NULL);
        if (e->kind == GOSSIP_SEND_PACKET)
            send_packet(n, to, e->bytes);
        else
            dial(n, to, e->stream);
        return;
    }

    struct socket *socket = map64_get(&n->streams, e->stream);
    if (!socket)
        return;
    if (e->kind == GOSSIP_WRITE) {
        send_segment(socket, GOSSIP_STREAM_BYTES, e->bytes);
        return;
    }
    socket_close(socket);
    send_segment(socket, e->kind == GOSSIP_CLOSE ? GOSSIP_STREAM_EOF : GOSSIP_STREAM_CLOSED,
                 STR_EMPTY);
}

void network_close_all(struct node *n)
{
    struct socket *socket;
    for (size_t cursor = 0; (socket = map64_next(&n->streams, &cursor)) != NULL;) {
        socket->open = false;
        send_segment(socket, GOSSIP_STREAM_CLOSED, STR("connection reset by peer"));
    }
    map64_deinit(&n->streams);
    n->streams = (struct map64){ 0 };
}
