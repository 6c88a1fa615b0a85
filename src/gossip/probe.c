/* Is everybody still there? (memberlist state.go, awareness.go.) One node is probed at a time.
 *
 *   IDLE --tick: ping--> DIRECT --probe timeout, or write error: 3 indirect pings + TCP ping--> INDIRECT
 *     ^                    | ack: health better                  | ack or TCP ack: health better
 *     +--------------------+-------------------------------------+ deadline: health worse, suspect
 *
 * B1  phase == PROBE_IDLE if and only if node == NULL. The node cannot be reaped under a probe: reaping happens at the
 *     wrap of the walk, before one begins.
 * B2  Of the ticks that pass during a probe one is remembered and starts the next probe at once; others are dropped.
 * B3  A relay answers once: with an ack, or after the probe timeout with a nack if one was asked for. At most
 *     GOSSIP_RELAYS_MAX of them run. */
#include "gossip/gossip_int.h"

static void direct_over(struct gossip *g, struct gtimer *t);
static void round_over(struct gossip *g, struct gtimer *t);
static void probe_next(struct gossip *g);

struct str probe_ping_message(struct gossip *g, struct str node, uint32_t seq)
{
    struct msg_ping ping = { .node = node,
                             .seq = seq,
                             .source_addr = node_ip(g->self),
                             .source_port = g->self->addr.port,
                             .source_node = g->config.name };
    msg_ping_encode(new_message(g), &ping);
    return buf_view(&g->message);
}

void probe_deinit(struct gossip *g)
{
    struct relay *r;
    for (size_t at = 0; (r = map64_next(&g->relays, &at)) != NULL;)
        mem_free(r);
    map64_deinit(&g->relays);
}

static void tick(struct gossip *g, struct gtimer *t)
{
    /* On a fixed beat; beats that a late step missed are not made up for. */
    int64_t interval = g->config.probe_interval_ms;
    int64_t late = g->now.ms - t->entry.deadline.ms;
    ASSERT(late >= 0);
    timer_arm(&g->timers, &t->entry, mono_add(t->entry.deadline, interval * (1 + late / interval)));
    if (g->probe.phase != PROBE_IDLE)
        g->probe.tick_missed = true; /* B2 */
    else
        probe_next(g);
}

void probe_start(struct gossip *g)
{
    g->probe.tick.fire = tick;
    gtimer_in(&g->timers, &g->probe.tick, g->now, g->config.probe_interval_ms);
}

/* ---- the probe -------------------------------------------------------------------------------------------------------- */

static void finish(struct gossip *g)
{
    struct probe *p = &g->probe;
    ASSERT(p->phase != PROBE_IDLE);
    timer_disarm(&g->timers, &p->timer.entry);
    if (p->stream != 0)
        exchange_abort(g, p->stream);
    p->stream = 0;
    p->phase = PROBE_IDLE;
    p->node = NULL;
    if (p->tick_missed) {
        p->tick_missed = false;
        probe_next(g);
    }
}

static void succeed(struct gossip *g)
{
    if (!g->probe.health_kept)
        health_add(g, -1);
    finish(g);
}

/* A suspect is told of the suspicion in the same packet, so that it can refute at once. */
static void ping_suspect(struct gossip *g, const struct node *n, struct str ping)
{
    ASSERT(n->state == GOSSIP_SUSPECT);
    struct msg_accuse suspect = { .node = node_name(n), .from = g->config.name, .incarnation = n->incarnation };
    packet_parts_reset(&g->parts);
    packet_parts_add(&g->parts, -1, ping);
    msg_accuse_encode(new_message(g), MSG_SUSPECT, &suspect);
    packet_parts_add(&g->parts, -1, buf_view(&g->message));
    spread_send_parts(g, n->addr, n->vsn[1] >= 5);
}

static void probe_node(struct gossip *g, struct node *n)
{
    ASSERT(n != g->self);
    struct probe *p = &g->probe;
    int64_t round_ms = g->config.probe_interval_ms * (int64_t)(g->health + 1);
    ASSERT(p->node == NULL); /* B1 */
    p->phase = PROBE_DIRECT;
    p->node = n;
    p->seq = ++g->seq;
    p->sent = g->now;
    p->deadline = mono_add(g->now, round_ms);
    p->nacks = p->nacks_expected = 0;
    p->tcp_acked = p->health_kept = false;
    p->timer.fire = direct_over;
    int64_t wait = g->config.probe_timeout_ms < round_ms ? g->config.probe_timeout_ms : round_ms;
    gtimer_in(&g->timers, &p->timer, g->now, wait);

    struct str ping = probe_ping_message(g, node_name(n), p->seq);
    if (n->state == GOSSIP_ALIVE)
        spread_send(g, n->addr, ping, true);
    else
        ping_suspect(g, n, ping);
}

static void probe_next(struct gossip *g)
{
    ASSERT(g->probe.phase == PROBE_IDLE); /* one at a time */
    struct probe *p = &g->probe;
    for (size_t checked = 0; checked < g->nodes_count;) {
        if (p->index >= g->nodes_count) {
            members_reap(g);
            members_shuffle(g);
            p->index = 0;
            checked++; /* as upstream: the wrap costs one of the tries */
            continue;
        }
        struct node *n = g->nodes[p->index++];
        if (n != g->self && node_is_member(n)) {
            probe_node(g, n);
            return;
        }
        checked++;
    }
}

static bool may_relay(const struct gossip *g, const struct node *n, const void *target)
{
    return n != g->self && n != target && n->state == GOSSIP_ALIVE;
}

static void direct_over(struct gossip *g, struct gtimer *t)
{
    (void)t;
    struct probe *p = &g->probe;
    ASSERT(p->phase == PROBE_DIRECT);
    struct node *n = p->node, *peers[INDIRECT_CHECKS];
    size_t count = members_pick(g, INDIRECT_CHECKS, may_relay, n, peers);
    for (size_t i = 0; i < count; i++) {
        struct msg_indirect_ping m = {
            .node = node_name(n),
            .target = node_ip(n),
            .port = n->addr.port,
            .seq = p->seq,
            .nack = peers[i]->vsn[1] >= 4,
            .source_addr = node_ip(g->self),
            .source_port = g->self->addr.port,
            .source_node = g->config.name,
        };
        p->nacks_expected += m.nack;
        msg_indirect_ping_encode(new_message(g), &m);
        spread_send(g, peers[i]->addr, buf_view(&g->message), true);
    }
    ASSERT(p->stream == 0); /* the last one ended with its probe */
    p->phase = PROBE_INDIRECT;
    p->timer.fire = round_over;
    timer_arm(&g->timers, &p->timer.entry, p->deadline);
    if (n->vsn[1] >= 3)
        p->stream = exchange_ping(g, n, p->seq, p->deadline);
}

static void round_over(struct gossip *g, struct gtimer *t)
{
    (void)t;
    struct probe *p = &g->probe;
    struct node *n = p->node;
    ASSERT(p->phase == PROBE_INDIRECT);
    if (p->tcp_acked) {
        effect_log(g, LOG_WARN, "Was able to connect to %.*s over TCP but UDP probes failed, network may be misconfigured",
                   STR_ARG(node_name(n)));
        succeed(g);
        return;
    }
    ASSERT(p->nacks <= p->nacks_expected);
    health_add(g, p->nacks_expected > 0 ? (int)(p->nacks_expected - p->nacks) : 1);
    effect_log(g, LOG_INFO, "Suspect %.*s has failed, no acks received", STR_ARG(node_name(n)));
    struct msg_accuse suspect = { .node = node_name(n), .from = g->config.name, .incarnation = n->incarnation };
    members_suspect(g, &suspect);
    finish(g);
}

void probe_tcp_result(struct gossip *g, uint64_t stream, bool acked)
{
    struct probe *p = &g->probe;
    ASSERT(p->phase == PROBE_INDIRECT && p->stream == stream); /* the stream ends with the probe */
    p->stream = 0;
    p->tcp_acked = acked; /* counts at the end of the round: a UDP ack is still better news */
}

void probe_packet_failed(struct gossip *g, struct gossip_addr to)
{
    struct probe *p = &g->probe;
    if (p->phase != PROBE_DIRECT || !gossip_addr_eq(p->node->addr, to))
        return;
    p->health_kept = true;
    direct_over(g, &p->timer);
}

/* ---- answers ------------------------------------------------------------------------------------------------------------ */

static void observe_ping(struct gossip *g, const struct node *n)
{
    struct str name = node_name(n);
    if (g->stats->pings_seconds)
        histogram_observe(metric_vec_histogram(g->stats->pings_seconds, &name),
                          (double)(g->now.ms - g->probe.sent.ms) / 1000.0);
}

uint32_t probe_stranger(struct gossip *g, struct str name, struct gossip_addr to)
{
    uint32_t seq = (uint32_t)rng_u64(&g->rng) | 1; /* not to be guessed: only who is there knows it */
    spread_send(g, to, probe_ping_message(g, name, seq), false);
    return seq;
}

static void relay_free(struct gossip *g, struct relay *r)
{
    map64_remove(&g->relays, r->seq);
    timer_disarm(&g->timers, &r->timer.entry);
    mem_free(r);
}

void probe_ack(struct gossip *g, const struct msg_ack *m)
{
    struct probe *p = &g->probe;
    if (p->phase != PROBE_IDLE && p->seq == m->seq) {
        if (p->phase == PROBE_DIRECT)
            observe_ping(g, p->node);
        succeed(g);
        return;
    }
    if (strangers_ack(g, m->seq))
        return;
    struct relay *r = map64_get(&g->relays, m->seq);
    if (!r)
        return;
    struct msg_ack ack = { .seq = r->their_seq, .payload_nil = true };
    msg_ack_encode(new_message(g), &ack);
    spread_send(g, r->to, buf_view(&g->message), r->piggyback);
    relay_free(g, r);
}

void probe_nack(struct gossip *g, const struct msg_nack *m)
{
    struct probe *p = &g->probe;
    if (p->phase == PROBE_INDIRECT && p->seq == m->seq && p->nacks < p->nacks_expected)
        p->nacks++;
}

/* ---- pings of others ------------------------------------------------------------------------------------------------------ */

/* Where the sender of a ping wants its answer. An address that neither sent the packet nor belongs to a member may be a
 * victim: it gets few answers, and none bigger than the question. */
static bool reply_to(struct gossip *g, struct str addr, uint16_t port, struct gossip_addr *to, bool *piggyback)
{
    *to = g->packet_from;
    *piggyback = true;
    if (g->replies++ >= GOSSIP_REPLIES_MAX)
        return false;
    if (addr.n == 0 || port == 0)
        return true;
    if (!msg_addr(addr, port, 0, to))
        return false;
    if (gossip_addr_same_host(*to, g->packet_from) || node_by_addr(g, *to))
        return true;
    *piggyback = false;
    return spread_stranger(g);
}

void probe_ping(struct gossip *g, const struct msg_ping *m)
{
    struct gossip_addr to;
    bool piggyback;
    if (m->node.n != 0 && !str_eq(m->node, g->config.name))
        return;
    if (!reply_to(g, m->source_addr, m->source_port, &to, &piggyback))
        return;
    struct msg_ack ack = { .seq = m->seq };
    msg_ack_encode(new_message(g), &ack);
    spread_send(g, to, buf_view(&g->message), piggyback);
}

static void relay_over(struct gossip *g, struct gtimer *t)
{
    struct relay *r = container_of(t, struct relay, timer);
    if (r->nack) {
        struct msg_nack nack = { .seq = r->their_seq };
        msg_nack_encode(new_message(g), &nack);
        spread_send(g, r->to, buf_view(&g->message), r->piggyback);
    }
    relay_free(g, r);
}

void probe_indirect_ping(struct gossip *g, const struct msg_indirect_ping *m)
{
    struct gossip_addr to, target;
    bool piggyback;
    if (g->relays.count >= GOSSIP_RELAYS_MAX || m->node.n > GOSSIP_NAME_BYTES_MAX ||
        !reply_to(g, m->source_addr, m->source_port, &to, &piggyback) ||
        !msg_addr(m->target, m->port, g->config.advertise.port, &target))
        return;
    bool known = node_by_addr(g, target) != NULL;
    if (!known && !spread_stranger(g))
        return;
    struct relay *r = MEM_NEW(struct relay);
    r->seq = ++g->seq;
    r->their_seq = m->seq;
    r->nack = m->nack;
    r->piggyback = piggyback;
    r->to = to;
    r->timer.fire = relay_over;
    map64_put(&g->relays, r->seq, r);
    ASSERT(g->relays.count <= GOSSIP_RELAYS_MAX); /* B3 */
    gtimer_in(&g->timers, &r->timer, g->now, g->config.probe_timeout_ms);
    spread_send(g, target, probe_ping_message(g, m->node, r->seq), known);
}
