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
    struct gossip_timer timer;
    uint32_t seq;
    struct destination requester;
    uint32_t requester_seq;
    bool wants_nack;
};

uint32_t ping_next_seq(struct gossip *gossip)
{
    gossip->seq = gossip->seq % (SEQ_RANDOM - 1) + 1;
    return gossip->seq;
}

struct str ping_encode(struct gossip *gossip, struct str name, uint32_t seq)
{
    msg_ping_encode(new_message(gossip),
                    &(struct msg_ping){ .seq = seq,
                                        .node = name,
                                        .source_node = gossip->config.name,
                                        .source_addr = node_ip(gossip->self),
                                        .source_port = gossip->self->addr.port });
    return buf_view(&gossip->message);
}

uint32_t ping_challenge(struct gossip *gossip, struct str name, struct gossip_addr to)
{
    const uint32_t seq = (uint32_t)rng_u64(&gossip->rng) | SEQ_RANDOM;
    broadcast_send_packet(gossip, to, ping_encode(gossip, name, seq), /*piggyback=*/false);
    return seq;
}

/* Resolves an address that the current packet names. Returns false if the address is malformed or
 * its rate limit is exceeded. */
static bool resolve_destination(struct gossip *gossip, struct str ip, uint16_t port,
                                struct destination *to)
{
    if (!msg_addr(ip, port, gossip->config.advertise.port, &to->addr))
        return false;
    to->trusted =
        gossip_addr_same_host(to->addr, gossip->packet_from) || node_by_addr(gossip, to->addr);
    return to->trusted || broadcast_allow_unknown_addr(gossip);
}

/* Decides whether a request of the current packet is served, and where its response goes. */
static bool accept_request(struct gossip *gossip, struct str source_ip, uint16_t source_port,
                           struct destination *requester)
{
    if (gossip->step.replies >= GOSSIP_REPLIES_MAX)
        return false;
    gossip->step.replies++;

    if (source_ip.n > 0 && source_port != 0)
        return resolve_destination(gossip, source_ip, source_port, requester);
    *requester = (struct destination){ .addr = gossip->packet_from, .trusted = true };
    return true;
}

/* Sends the message in gossip->message. */
static void send_message(struct gossip *gossip, const struct destination *to)
{
    broadcast_send_packet(gossip, to->addr, buf_view(&gossip->message), /*piggyback=*/to->trusted);
}

void ping_received(struct gossip *gossip, const struct msg_ping *message)
{
    struct gossip_addr source;
    if (msg_addr(message->source_addr, message->source_port, gossip->config.advertise.port,
                 &source))
        problem_check_address(gossip, message->source_node, source);

    /* A ping for another name is meant for an earlier process at this address. Ignoring it lets the
     * sender detect that this process is gone. */
    if (message->node.n > 0 && !str_eq(message->node, gossip->config.name))
        return;

    struct destination requester;
    if (accept_request(gossip, message->source_addr, message->source_port, &requester)) {
        msg_ack_encode(new_message(gossip),
                       &(struct msg_ack){ .seq = message->seq, .payload = STR_EMPTY });
        send_message(gossip, &requester);
    }
}

/* ---- indirect pings ---- */

static void relay_free(struct gossip *gossip, struct relay *relay)
{
    timer_disarm(&gossip->timers, &relay->timer.entry);
    map64_remove(&gossip->relays, relay->seq);
    mem_free(relay);
}

static void relay_timed_out(struct gossip *gossip, struct gossip_timer *timer)
{
    struct relay *relay = container_of(timer, struct relay, timer);
    if (relay->wants_nack) {
        msg_nack_encode(new_message(gossip), &(struct msg_nack){ .seq = relay->requester_seq });
        send_message(gossip, &relay->requester);
    }
    relay_free(gossip, relay);
}

void ping_indirect_received(struct gossip *gossip, const struct msg_indirect_ping *message)
{
    struct destination requester, target;
    if (message->node.n > GOSSIP_NAME_BYTES_MAX || gossip->relays.count >= GOSSIP_RELAYS_MAX ||
        !accept_request(gossip, message->source_addr, message->source_port, &requester) ||
        !resolve_destination(gossip, message->target, message->port, &target))
        return;

    struct relay *relay = MEM_NEW(struct relay);
    *relay = (struct relay){ .timer.fire = relay_timed_out,
                             .seq = ping_next_seq(gossip),
                             .requester = requester,
                             .requester_seq = message->seq,
                             .wants_nack = message->nack };
    map64_put(&gossip->relays, relay->seq, relay);
    gossip_timer_arm(&gossip->timers, &relay->timer, gossip->now, gossip->config.probe_timeout_ms);

    ping_encode(gossip, message->node, relay->seq);
    send_message(gossip, &target);
}

void ping_ack_received(struct gossip *gossip, uint32_t seq)
{
    /* An ack responds to a challenge ping, to a ping on behalf of another node, or to the local
     * probe. Only challenges have random sequence numbers. */
    if (seq & SEQ_RANDOM) {
        admission_ack(gossip, seq);
        return;
    }

    struct relay *relay = map64_get(&gossip->relays, seq);
    if (!relay) {
        probe_ack(gossip, seq);
        return;
    }

    msg_ack_encode(new_message(gossip),
                   &(struct msg_ack){ .seq = relay->requester_seq, .payload_nil = true });
    send_message(gossip, &relay->requester);
    relay_free(gossip, relay);
}

void ping_deinit(struct gossip *gossip)
{
    struct relay *relay;
    size_t cursor = 0;
    while ((relay = map64_next(&gossip->relays, &cursor)) != NULL)
        mem_free(relay);
    map64_deinit(&gossip->relays);
}
