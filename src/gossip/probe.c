/* The failure detector of SWIM, with the local health score of Lifeguard (see members.c for both).
 *
 * At each tick of the probe interval, the node probes the next member of the node table. Only one
 * probe runs at a time. It is a state machine:
 *
 *     IDLE --tick--> DIRECT --timeout, send error--> INDIRECT --TCP ack--> TCP_ONLY
 *                      |                              |    |                 |   |
 *                     ack                            ack  timeout           ack timeout
 *                      |                              |    | (suspect)       |   | (fallback)
 *     IDLE <-----------+------------------------------+----+-----------------+---+
 *
 * DIRECT waits for the ack of a UDP ping. INDIRECT has also asked other members to ping the target,
 * and has opened a TCP connection for a ping. TCP_ONLY knows that the target is running, and waits
 * until the deadline to find out whether UDP works as well.
 *
 * A probe is a round trip, so it notices the loss of UDP in either direction. If the target is running
 * but its own ack is missing, messages to it are also sent over TCP (broadcast.c), until
 * UDP_RECOVERY_PROBES probes in a row get that ack.
 *
 * A path with a small MTU can pass pings and lose the larger packets that carry state. Some pings to
 * tocsin members are therefore padded to the largest packet size. During the fallback all of them
 * are, so that small pings cannot end it.
 *
 * The health score (0 is best) estimates whether the local node is the cause of failed probes. It
 * rises when helpers do not respond either, and it extends the deadline of later probes, so that an
 * overloaded node does not suspect healthy peers. ping.c handles the probes of other nodes. */
#include "gossip/gossip_int.h"

/* The number of members that are asked to ping a target that does not respond. */
#define HELPERS_MAX         3
#define HEALTH_MAX          7
#define UDP_RECOVERY_PROBES 3
#define PADDED_ONE_IN       4

void health_add(struct gossip *g, int delta)
{
    const int score = (int)g->health + delta;
    g->health = score < 0 ? 0 : score > HEALTH_MAX ? HEALTH_MAX : (unsigned)score;
    gauge_set(&g->stats->health_score, g->health);
}

/* Returns the next member of the current pass over the node table, or NULL at its end. */
static struct node *next_in_pass(struct gossip *g)
{
    while (g->probe.cursor < g->nodes_count) {
        struct node *n = g->nodes[g->probe.cursor++];
        if (n != g->self && node_is_member(n))
            return n;
    }
    return NULL;
}

static struct node *next_target(struct gossip *g)
{
    struct node *n = next_in_pass(g);
    if (n)
        return n;

    nodes_expire(g);
    nodes_shuffle(g);
    g->probe.cursor = 0;
    return next_in_pass(g);
}

/* Returns the local node's report that the target is suspect.
 *
 * It has the current incarnation, even if that has grown during the probe. After a partition, the
 * resulting refutation triggers a push/pull, which delivers missed updates sooner. In gossip_sim,
 * this shortens the mean time to convergence from about 7 s to 4 s. */
static struct msg_failure suspect_message(const struct gossip *g)
{
    return (struct msg_failure){ .node = node_name(g->probe.node),
                                 .incarnation = g->probe.node->incarnation,
                                 .from = g->config.name };
}

static void send_direct_ping(struct gossip *g)
{
    const struct node *target = g->probe.node;
    const struct str ping = ping_encode(g, node_name(target), g->probe.seq);
    if (target->state != GOSSIP_SUSPECT) {
        if (target->tocsin && (node_needs_tcp(target) || g->probe.seq % PADDED_ONE_IN == 0))
            broadcast_send_padded(g, target->addr, g->probe.seq);
        else
            broadcast_send_packet(g, target->addr, ping, true);
        return;
    }

    /* Send the suspicion to the suspect so that it can refute it (Lifeguard's "buddy system"). */
    const struct msg_failure suspect = suspect_message(g);
    packet_parts_reset(&g->parts);
    packet_parts_add(&g->parts, -1, ping);
    msg_failure_encode(new_message(g), MSG_SUSPECT, &suspect);
    packet_parts_add(&g->parts, -1, buf_view(&g->message));
    broadcast_send_parts(g, target->addr, node_supports(target, PROTOCOL_CRC));
}

static bool can_help(const struct gossip *g, const struct node *n, const void *target)
{
    return n->state == GOSSIP_ALIVE && n != g->self && n != target;
}

static void send_indirect_pings(struct gossip *g)
{
    struct probe *p = &g->probe;
    struct msg_indirect_ping request = { .seq = p->seq,
                                         .node = node_name(p->node),
                                         .target = node_ip(p->node),
                                         .port = p->node->addr.port,
                                         .source_node = g->config.name,
                                         .source_addr = node_ip(g->self),
                                         .source_port = g->self->addr.port };

    struct node *helpers[HELPERS_MAX];
    const size_t count = members_pick(g, HELPERS_MAX, can_help, p->node, helpers);
    for (size_t i = 0; i < count; i++) {
        request.nack = node_supports(helpers[i], PROTOCOL_NACK);
        p->nacks_requested += request.nack;
        msg_indirect_ping_encode(new_message(g), &request);
        broadcast_send_packet(g, helpers[i]->addr, buf_view(&g->message), true);
    }
}

/* ---- fallback to TCP ---- */

static void udp_failed(struct gossip *g, struct node *n)
{
    const bool begins = !node_needs_tcp(n);
    n->udp_probes_missing = UDP_RECOVERY_PROBES;
    if (!begins)
        return;

    g->status_version++;
    effect_log(g, LOG_WARN,
               "Peer %.*s does not respond to UDP, falling back to TCP. Check that UDP packets of "
               "1400 bytes pass in both directions",
               STR_ARG(node_name(n)));
    if (n->state == GOSSIP_ALIVE)
        stream_resync_node(g, n);
}

static void udp_worked(struct gossip *g, struct node *n)
{
    if (!node_needs_tcp(n) || --n->udp_probes_missing > 0)
        return;
    g->status_version++;
    effect_log(g, LOG_INFO, "Peer %.*s responds to UDP again", STR_ARG(node_name(n)));
}

/* ---- transitions: each returns the next phase ---- */

static enum probe_phase begin(struct gossip *g)
{
    struct probe *p = &g->probe;
    p->node = next_target(g);
    if (!p->node)
        return PROBE_IDLE;

    const int64_t limit_ms = g->config.probe_interval_ms * (g->health + 1);
    p->seq = ping_next_seq(g);
    p->started = g->now;
    p->deadline = mono_add(g->now, limit_ms);
    p->nacks_requested = p->nacks_received = 0;
    p->send_failed = false;

    send_direct_ping(g);
    const int64_t timeout_ms = g->config.probe_timeout_ms;
    gtimer_in(&g->timers, &p->timer, g->now, timeout_ms < limit_ms ? timeout_ms : limit_ms);
    return PROBE_DIRECT;
}

static enum probe_phase defer_tick(struct gossip *g)
{
    g->probe.tick_deferred = true;
    return g->probe.phase;
}

static enum probe_phase escalate(struct gossip *g)
{
    struct probe *p = &g->probe;
    send_indirect_pings(g);
    if (node_supports(p->node, PROTOCOL_TCP_PING))
        p->stream = stream_open_ping(g, p->node, p->seq, p->deadline);
    timer_arm(&g->timers, &p->timer.entry, p->deadline);
    return PROBE_INDIRECT;
}

static enum probe_phase escalate_unsent(struct gossip *g)
{
    g->probe.send_failed = true;
    return escalate(g);
}

static enum probe_phase count_nack(struct gossip *g)
{
    struct probe *p = &g->probe;
    if (p->nacks_received < p->nacks_requested)
        p->nacks_received++;
    return PROBE_INDIRECT;
}

static enum probe_phase await_udp(struct gossip *g)
{
    (void)g;
    return PROBE_TCP_ONLY;
}

static enum probe_phase succeed(struct gossip *g)
{
    g->probe.node->ended = false;
    admission_cancel_move(g, g->probe.node);
    if (!g->probe.send_failed)
        health_add(g, -1);
    return PROBE_IDLE;
}

static enum probe_phase succeed_directly(struct gossip *g)
{
    const struct str name = node_name(g->probe.node);
    if (g->stats->pings_seconds)
        histogram_observe(metric_vec_histogram(g->stats->pings_seconds, &name),
                          (double)(g->now.ms - g->probe.started.ms) / 1000);
    udp_worked(g, g->probe.node);
    return succeed(g);
}

/* Handles an ack after the direct timeout, which is either late or was relayed by a helper. */
static enum probe_phase succeed_late(struct gossip *g)
{
    struct node *n = g->probe.node;
    if (gossip_addr_eq(g->packet_from, n->addr))
        udp_worked(g, n);
    else
        udp_failed(g, n);
    return succeed(g);
}

static enum probe_phase succeed_by_tcp(struct gossip *g)
{
    udp_failed(g, g->probe.node);
    return succeed(g);
}

static enum probe_phase fail(struct gossip *g)
{
    /* A nack shows that the local node can send and receive, so only the missing ones count. */
    const struct probe *p = &g->probe;
    health_add(g, p->nacks_requested > 0 ? p->nacks_requested - p->nacks_received : 1);

    const struct msg_failure suspect = suspect_message(g);
    effect_log(g, LOG_INFO, "Probe of peer %.*s failed", STR_ARG(suspect.node));
    members_suspect(g, &suspect);
    return PROBE_IDLE;
}

/* ---- the state machine ---- */

enum probe_event { ON_TICK, ON_TIMEOUT, ON_SEND_ERROR, ON_ACK, ON_NACK, ON_TCP_ACK, PROBE_EVENTS };

/* An event without an entry is ignored in that phase. */
static enum probe_phase (*const transitions[PROBE_PHASES][PROBE_EVENTS])(struct gossip *g) = {
    [PROBE_IDLE][ON_TICK] = begin,

    [PROBE_DIRECT][ON_TICK] = defer_tick,
    [PROBE_DIRECT][ON_ACK] = succeed_directly,
    [PROBE_DIRECT][ON_TIMEOUT] = escalate,
    [PROBE_DIRECT][ON_SEND_ERROR] = escalate_unsent,

    [PROBE_INDIRECT][ON_TICK] = defer_tick,
    [PROBE_INDIRECT][ON_ACK] = succeed_late,
    [PROBE_INDIRECT][ON_NACK] = count_nack,
    [PROBE_INDIRECT][ON_TCP_ACK] = await_udp,
    [PROBE_INDIRECT][ON_TIMEOUT] = fail,

    [PROBE_TCP_ONLY][ON_TICK] = defer_tick,
    [PROBE_TCP_ONLY][ON_ACK] = succeed_late,
    [PROBE_TCP_ONLY][ON_TIMEOUT] = succeed_by_tcp,
};

static void handle(struct gossip *g, enum probe_event event)
{
    struct probe *p = &g->probe;
    if (!transitions[p->phase][event])
        return;
    p->phase = transitions[p->phase][event](g);
    if (p->phase != PROBE_IDLE)
        return;

    /* The probe has ended. */
    timer_disarm(&g->timers, &p->timer.entry);
    if (p->stream)
        stream_abort_ping(g, p->stream);
    p->stream = 0;
    p->node = NULL;

    /* One probe makes up for all ticks that fell due in the meantime. */
    if (p->tick_deferred) {
        p->tick_deferred = false;
        p->phase = begin(g);
    }
}

static void tick_fired(struct gossip *g, struct gtimer *t)
{
    /* A late tick does not shift the following ones. */
    const int64_t interval_ms = g->config.probe_interval_ms;
    const int64_t late_ms = g->now.ms - t->entry.deadline.ms;
    gtimer_in(&g->timers, t, g->now, interval_ms - late_ms % interval_ms);
    handle(g, ON_TICK);
}

static void timeout_fired(struct gossip *g, struct gtimer *t)
{
    (void)t;
    handle(g, ON_TIMEOUT);
}

void probe_start(struct gossip *g)
{
    g->probe.timer.fire = timeout_fired;
    g->probe.tick.fire = tick_fired;
    gtimer_in(&g->timers, &g->probe.tick, g->now, g->config.probe_interval_ms);
}

void probe_ack(struct gossip *g, uint32_t seq)
{
    if (seq == g->probe.seq)
        handle(g, ON_ACK);
}

void probe_nack(struct gossip *g, uint32_t seq)
{
    if (seq == g->probe.seq)
        handle(g, ON_NACK);
}

void probe_tcp_result(struct gossip *g, uint64_t stream, bool acked)
{
    ASSERT(stream == g->probe.stream);
    g->probe.stream = 0;
    if (acked)
        handle(g, ON_TCP_ACK);
}

void probe_packet_failed(struct gossip *g, struct gossip_addr to)
{
    if (g->probe.node && gossip_addr_eq(to, g->probe.node->addr))
        handle(g, ON_SEND_ERROR);
}
