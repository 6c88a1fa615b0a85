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
 * A probe is a round trip, so it notices the loss of UDP in either direction. If the target is
 * running but its own ack is missing, messages to it are also sent over TCP (broadcast.c), until
 * UDP_RECOVERY_PROBES probes in a row get that ack.
 *
 * A path with a small MTU can pass pings and lose the larger packets that carry state. Some pings
 * to tocsin members are therefore padded to the largest packet size. During the fallback all of
 * them are, so that small pings cannot end it.
 *
 * The health score (0 is best) estimates whether the local node is the cause of failed probes. It
 * rises when helpers do not respond either, and it extends the deadline of later probes, so that an
 * overloaded node does not suspect healthy peers. ping.c handles the probes of other nodes. */
#include "gossip/gossip_int.h"

#include "base/minmax.h"

/* The number of members that are asked to ping a target that does not respond. */
#define HELPERS_MAX         3
#define HEALTH_MAX          7
#define UDP_RECOVERY_PROBES 3
#define PADDED_ONE_IN       4 /* About one in this many pings to tocsin members is padded. */

void probe_add_health(struct gossip *gossip, int delta)
{
    const int score = (int)gossip->health + delta;
    gossip->health = (unsigned)min_int(max_int(score, 0), HEALTH_MAX);
    gauge_set(&gossip->stats->health_score, gossip->health);
}

/* Returns the next member of the current pass over the node table, or NULL at its end. */
static struct node *next_in_pass(struct gossip *gossip)
{
    while (gossip->probe.cursor < gossip->nodes_count) {
        struct node *node = gossip->nodes[gossip->probe.cursor++];
        if (node != gossip->self && node_is_member(node))
            return node;
    }
    return NULL;
}

static struct node *next_target(struct gossip *gossip)
{
    struct node *node = next_in_pass(gossip);
    if (node)
        return node;

    nodes_expire(gossip);
    nodes_shuffle(gossip);
    gossip->probe.cursor = 0;
    return next_in_pass(gossip);
}

/* Returns the local node's report that the target is suspect.
 *
 * It has the current incarnation, even if that has grown during the probe. After a partition, the
 * resulting refutation triggers a push/pull, which delivers missed updates sooner. In gossip_sim,
 * this shortens the mean time to convergence from about 7 s to 4 s. */
static struct msg_failure suspect_message(const struct gossip *gossip)
{
    return (struct msg_failure){ .node = node_name(gossip->probe.node),
                                 .incarnation = gossip->probe.node->incarnation,
                                 .from = gossip->config.name };
}

static void send_direct_ping(struct gossip *gossip)
{
    const struct node *target = gossip->probe.node;
    const struct str ping = ping_encode(gossip, node_name(target), gossip->probe.seq);
    if (target->state != GOSSIP_SUSPECT) {
        /* A ping of full size detects a path that loses only large packets. */
        if (target->tocsin && (node_needs_tcp(target) || gossip->probe.seq % PADDED_ONE_IN == 0))
            broadcast_send_padded(gossip, target->addr, gossip->probe.seq);
        else
            broadcast_send_packet(gossip, target->addr, ping, /*piggyback=*/true);
        return;
    }

    /* Send the suspicion to the suspect so that it can refute it (Lifeguard's "buddy system"). */
    const struct msg_failure suspect = suspect_message(gossip);
    packet_parts_reset(&gossip->parts);
    packet_parts_add(&gossip->parts, PART_HAS_TYPE, ping);
    msg_failure_encode(new_message(gossip), MSG_SUSPECT, &suspect);
    packet_parts_add(&gossip->parts, PART_HAS_TYPE, buf_view(&gossip->message));
    broadcast_send_parts(gossip, target->addr, node_supports(target, PROTOCOL_CRC));
}

static bool can_help(const struct gossip *gossip, const struct node *node, const void *target)
{
    return node->state == GOSSIP_ALIVE && node != gossip->self && node != target;
}

static void send_indirect_pings(struct gossip *gossip)
{
    struct probe *probe = &gossip->probe;
    struct msg_indirect_ping request = { .seq = probe->seq,
                                         .node = node_name(probe->node),
                                         .target = node_ip(probe->node),
                                         .port = probe->node->addr.port,
                                         .source_node = gossip->config.name,
                                         .source_addr = node_ip(gossip->self),
                                         .source_port = gossip->self->addr.port };

    struct node *helpers[HELPERS_MAX];
    const size_t count = nodes_pick(gossip, HELPERS_MAX, can_help, probe->node, helpers);
    for (size_t i = 0; i < count; i++) {
        request.nack = node_supports(helpers[i], PROTOCOL_NACK);
        if (request.nack)
            probe->nacks_requested++;
        msg_indirect_ping_encode(new_message(gossip), &request);
        broadcast_send_packet(gossip, helpers[i]->addr, buf_view(&gossip->message),
                              /*piggyback=*/true);
    }
}

/* ---- fallback to TCP ---- */

static void udp_failed(struct gossip *gossip, struct node *node)
{
    const bool fallback_begins = !node_needs_tcp(node);
    node->udp_probes_missing = UDP_RECOVERY_PROBES;
    if (!fallback_begins)
        return;

    gossip->status_version++;
    effect_log(gossip, LOG_WARN,
               "Peer %.*s does not respond to UDP, falling back to TCP. Check that UDP packets of "
               "1400 bytes pass in both directions",
               STR_ARG(node_name(node)));
    if (node->state == GOSSIP_ALIVE)
        stream_resync_node(gossip, node);
}

static void udp_worked(struct gossip *gossip, struct node *node)
{
    if (!node_needs_tcp(node))
        return;
    node->udp_probes_missing--;
    if (node->udp_probes_missing > 0)
        return;

    gossip->status_version++;
    effect_log(gossip, LOG_INFO, "Peer %.*s responds to UDP again", STR_ARG(node_name(node)));
}

/* ---- transitions: each returns the next phase ---- */

static enum probe_phase begin_probe(struct gossip *gossip)
{
    struct probe *probe = &gossip->probe;
    probe->node = next_target(gossip);
    if (!probe->node)
        return PROBE_IDLE;

    const int64_t limit_ms = gossip->config.probe_interval_ms * (gossip->health + 1);
    probe->seq = ping_next_seq(gossip);
    probe->started = gossip->now;
    probe->deadline = mono_add(gossip->now, limit_ms);
    probe->nacks_requested = probe->nacks_received = 0;
    probe->send_failed = false;

    send_direct_ping(gossip);
    const int64_t timeout_ms = gossip->config.probe_timeout_ms;
    gossip_timer_arm(&gossip->timers, &probe->timer, gossip->now, min_i64(timeout_ms, limit_ms));
    return PROBE_DIRECT;
}

static enum probe_phase defer_tick(struct gossip *gossip)
{
    gossip->probe.tick_deferred = true;
    return gossip->probe.phase;
}

/* Asks other members to ping the target, and pings it over TCP, after the direct ping failed. */
static enum probe_phase escalate(struct gossip *gossip)
{
    struct probe *probe = &gossip->probe;
    send_indirect_pings(gossip);
    if (node_supports(probe->node, PROTOCOL_TCP_PING))
        probe->stream = stream_open_ping(gossip, probe->node, probe->seq, probe->deadline);
    timer_arm(&gossip->timers, &probe->timer.entry, probe->deadline);
    return PROBE_INDIRECT;
}

static enum probe_phase escalate_unsent(struct gossip *gossip)
{
    gossip->probe.send_failed = true;
    return escalate(gossip);
}

static enum probe_phase count_nack(struct gossip *gossip)
{
    struct probe *probe = &gossip->probe;
    if (probe->nacks_received < probe->nacks_requested)
        probe->nacks_received++;
    return PROBE_INDIRECT;
}

static enum probe_phase await_udp(struct gossip *gossip)
{
    (void)gossip;
    return PROBE_TCP_ONLY;
}

/* Ends a probe whose target is running at its recorded address, which voids a pending address
 * change. The health score improves, unless the local socket rejected the ping. */
static enum probe_phase succeed(struct gossip *gossip)
{
    admission_cancel_move(gossip, gossip->probe.node);
    if (!gossip->probe.send_failed)
        probe_add_health(gossip, -1);
    return PROBE_IDLE;
}

static enum probe_phase succeed_directly(struct gossip *gossip)
{
    const struct str name = node_name(gossip->probe.node);
    if (gossip->stats->pings_seconds)
        histogram_observe(metric_vec_histogram(gossip->stats->pings_seconds, &name),
                          (double)(gossip->now.ms - gossip->probe.started.ms) / 1000);
    udp_worked(gossip, gossip->probe.node);
    return succeed(gossip);
}

/* Handles an ack after the direct timeout, which is either late or was relayed by a helper. */
static enum probe_phase succeed_late(struct gossip *gossip)
{
    struct node *node = gossip->probe.node;
    if (gossip_addr_eq(gossip->packet_from, node->addr))
        udp_worked(gossip, node);
    else
        udp_failed(gossip, node);
    return succeed(gossip);
}

static enum probe_phase succeed_by_tcp(struct gossip *gossip)
{
    udp_failed(gossip, gossip->probe.node);
    return succeed(gossip);
}

static enum probe_phase fail(struct gossip *gossip)
{
    /* A nack shows that the local node can send and receive, so only the missing ones count. */
    const struct probe *probe = &gossip->probe;
    probe_add_health(
        gossip, probe->nacks_requested > 0 ? probe->nacks_requested - probe->nacks_received : 1);

    const struct msg_failure suspect = suspect_message(gossip);
    effect_log(gossip, LOG_INFO, "Probe of peer %.*s failed", STR_ARG(suspect.node));
    members_suspect(gossip, &suspect);
    return PROBE_IDLE;
}

/* ---- the state machine ---- */

enum probe_event { ON_TICK, ON_TIMEOUT, ON_SEND_ERROR, ON_ACK, ON_NACK, ON_TCP_ACK, PROBE_EVENTS };

/* An event without an entry is ignored in that phase. */
static enum probe_phase (*const transitions[PROBE_PHASES][PROBE_EVENTS])(struct gossip *gossip) = {
    [PROBE_IDLE][ON_TICK] = begin_probe,

    [PROBE_DIRECT][ON_TICK] = defer_tick,          [PROBE_DIRECT][ON_ACK] = succeed_directly,
    [PROBE_DIRECT][ON_TIMEOUT] = escalate,         [PROBE_DIRECT][ON_SEND_ERROR] = escalate_unsent,

    [PROBE_INDIRECT][ON_TICK] = defer_tick,        [PROBE_INDIRECT][ON_ACK] = succeed_late,
    [PROBE_INDIRECT][ON_NACK] = count_nack,        [PROBE_INDIRECT][ON_TCP_ACK] = await_udp,
    [PROBE_INDIRECT][ON_TIMEOUT] = fail,

    [PROBE_TCP_ONLY][ON_TICK] = defer_tick,        [PROBE_TCP_ONLY][ON_ACK] = succeed_late,
    [PROBE_TCP_ONLY][ON_TIMEOUT] = succeed_by_tcp,
};

static void handle_event(struct gossip *gossip, enum probe_event event)
{
    struct probe *probe = &gossip->probe;
    if (!transitions[probe->phase][event])
        return;
    probe->phase = transitions[probe->phase][event](gossip);
    if (probe->phase != PROBE_IDLE)
        return;

    /* The probe has ended. */
    timer_disarm(&gossip->timers, &probe->timer.entry);
    if (probe->stream)
        stream_abort_ping(gossip, probe->stream);
    probe->stream = 0;
    probe->node = NULL;

    /* One probe makes up for all ticks that fell due in the meantime. */
    if (probe->tick_deferred) {
        probe->tick_deferred = false;
        probe->phase = begin_probe(gossip);
    }
}

static void tick_fired(struct gossip *gossip, struct gossip_timer *timer)
{
    /* A late tick does not shift the following ones. */
    const int64_t interval_ms = gossip->config.probe_interval_ms;
    const int64_t late_ms = gossip->now.ms - timer_deadline(&timer->entry).ms;
    gossip_timer_arm(&gossip->timers, timer, gossip->now, interval_ms - late_ms % interval_ms);
    handle_event(gossip, ON_TICK);
}

static void timeout_fired(struct gossip *gossip, struct gossip_timer *timer)
{
    (void)timer;
    handle_event(gossip, ON_TIMEOUT);
}

void probe_start(struct gossip *gossip)
{
    gossip->probe.timer.fire = timeout_fired;
    gossip->probe.tick.fire = tick_fired;
    gossip_timer_arm(&gossip->timers, &gossip->probe.tick, gossip->now,
                     gossip->config.probe_interval_ms);
}

void probe_ack(struct gossip *gossip, uint32_t seq)
{
    if (seq == gossip->probe.seq)
        handle_event(gossip, ON_ACK);
}

void probe_nack(struct gossip *gossip, uint32_t seq)
{
    if (seq == gossip->probe.seq)
        handle_event(gossip, ON_NACK);
}

void probe_tcp_result(struct gossip *gossip, uint64_t stream, bool acked)
{
    ASSERT(stream == gossip->probe.stream);
    gossip->probe.stream = 0;
    if (acked)
        handle_event(gossip, ON_TCP_ACK);
}

void probe_packet_failed(struct gossip *gossip, struct gossip_addr to)
{
    if (gossip->probe.node && gossip_addr_eq(to, gossip->probe.node->addr))
        handle_event(gossip, ON_SEND_ERROR);
}
