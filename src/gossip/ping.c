/* Pings and acks on UDP: sequence numbers, responses to pings, and pings on behalf of other nodes.
 *
 * A ping names the address for its response, and an indirect ping also names a target. Without
 * encryption, any host can send both, which would turn the node into a traffic amplifier. Three
 * limits prevent that. Only GOSSIP_REPLIES_MAX requests in one packet are served. An address that
 * belongs neither to the sender's host nor to a member is rate limited and gets no piggybacked
 * messages. At most GOSSIP_RELAYS_MAX indirect pings are in progress. */
#include "gossip/gossip_int.h"

/* Sequence numbers with this bit are random, and the others are consecutive. Neither kind is 0. */
#define SEQ_RANDOM 0x80000000u

struct destination {
    struct gossip_addr addr;
    bool trusted; /* the host that sent the request, or a member */
};

/* A ping that was sent on behalf of another node and is waiting for its ack. */
struct relay {
    struct gtimer timer;
    uint32_t seq;
    struct destination requester;
    uint32_t requester_seq;
    bool wants_nack;
};

uint32_t ping_next_seq(struct gossip *g)
{
    g->seq = g->seq % (SEQ_RANDOM - 1) + 1;
    return g->seq;
}

struct str ping_encode(struct gossip *g, struct str name, uint32_t seq)
{
    msg_ping_encode(new_message(g), &(struct msg_ping){ .seq = seq,
                                                        .node = name,
                                                        .source_node = g->config.name,
                                                        .source_addr = node_ip(g->self),
                                                        .source_port = g->self->addr.port });
    return buf_view(&g->message);
}

uint32_t ping_challenge(struct gossip *g, struct str name, struct gossip_addr to)
{
    const uint32_t seq = (uint32_t)rng_u64(&g->rng) | SEQ_RANDOM;
    broadcast_send_packet(g, to, ping_encode(g, name, seq), false);
    return seq;
}

/* Resolves an address that the current packet names. Returns false if the address is malformed or
 * its rate limit is exceeded. */
static bool resolve(struct gossip *g, struct str ip, uint16_t port, struct destination *to)
{
    if (!msg_addr(ip, port, g->config.advertise.port, &to->addr))
        return false;
    to->trusted = gossip_addr_same_host(to->addr, g->packet_from) || node_by_addr(g, to->addr);
    return to->trusted || broadcast_allow_unknown_addr(g);
}

/* Decides whether a request of the current packet is served, and where its response goes. */
static bool accept_request(struct gossip *g, struct str source_ip, uint16_t source_port,
                           struct destination *requester)
{
    if (g->replies >= GOSSIP_REPLIES_MAX)
        return false;
    g->replies++;

    if (source_ip.n > 0 && source_port != 0)
        return resolve(g, source_ip, source_port, requester);
    *requester = (struct destination){ .addr = g->packet_from, .trusted = true };
    return true;
}

/* Sends the message in g->message. */
static void send_message(struct gossip *g, const struct destination *to)
{
    broadcast_send_packet(g, to->addr, buf_view(&g->message), to->trusted);
}

void ping_received(struct gossip *g, const struct msg_ping *m)
{
    struct gossip_addr source;
    if (msg_addr(m->source_addr, m->source_port, g->config.advertise.port, &source))
        problem_check_address(g, m->source_node, source);

    /* A ping for another name is meant for an earlier process at this address. Ignoring it lets the
     * sender detect that this process is gone. */
    if (m->node.n > 0 && !str_eq(m->node, g->config.name))
        return;

    struct destination requester;
    if (accept_request(g, m->source_addr, m->source_port, &requester)) {
        msg_ack_encode(new_message(g), &(struct msg_ack){ .seq = m->seq, .payload = STR_EMPTY });
        send_message(g, &requester);
    }
}

/* ---- indirect pings ---- */

static void relay_free(struct gossip *g, struct relay *r)
{
    timer_disarm(&g->timers, &r->timer.entry);
    map64_remove(&g->relays, r->seq);
    mem_free(r);
}

static void relay_timed_out(struct gossip *g, struct gtimer *t)
{
    struct relay *r = container_of(t, struct relay, timer);
    if (r->wants_nack) {
        msg_nack_encode(new_message(g), &(struct msg_nack){ .seq = r->requester_seq });
        send_message(g, &r->requester);
    }
    relay_free(g, r);
}

void ping_indirect_received(struct gossip *g, const struct msg_indirect_ping *m)
{
    struct destination requester, target;
    if (m->node.n > GOSSIP_NAME_BYTES_MAX || g->relays.count >= GOSSIP_RELAYS_MAX ||
        !accept_request(g, m->source_addr, m->source_port, &requester) ||
        !resolve(g, m->target, m->port, &target))
        return;

    struct relay *r = MEM_NEW(struct relay);
    *r = (struct relay){ .timer.fire = relay_timed_out,
                         .seq = ping_next_seq(g),
                         .requester = requester,
                         .requester_seq = m->seq,
                         .wants_nack = m->nack };
    map64_put(&g->relays, r->seq, r);
    gtimer_in(&g->timers, &r->timer, g->now, g->config.probe_timeout_ms);

    ping_encode(g, m->node, r->seq);
    send_message(g, &target);
}

void ping_ack_received(struct gossip *g, uint32_t seq)
{
    if (seq & SEQ_RANDOM) {
        admission_ack(g, seq);
        return;
    }

    struct relay *r = map64_get(&g->relays, seq);
    if (!r) {
        probe_ack(g, seq);
        return;
    }

    msg_ack_encode(new_message(g),
                   &(struct msg_ack){ .seq = r->requester_seq, .payload_nil = true });
    send_message(g, &r->requester);
    relay_free(g, r);
}

void ping_deinit(struct gossip *g)
{
    struct relay *r;
    for (size_t at = 0; (r = map64_next(&g->relays, &at)) != NULL;)
        mem_free(r);
    map64_deinit(&g->relays);
}
