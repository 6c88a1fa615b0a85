/* Packet reception and the dissemination of messages. Queued messages are piggybacked on other
 * packets, and the gossip tick sends the remainder, as in memberlist.
 *
 * A local update does not wait for the tick. It is added to a pending list, which is flushed in the
 * same step, or GOSSIP_FLUSH_GAP_MS after the previous flush. Isolated updates therefore leave
 * immediately, and bursts are batched.
 *
 * - A small batch is sent in packets, one message per record, directly to up to
 *   GOSSIP_DIRECT_MEMBERS members. The records are then queued as transmitted once, and the gossip
 *   tick retransmits them in case of packet loss.
 * - A large batch is sent to every member over TCP, in Parts of more than 700 bytes. Alertmanager
 *   does not relay Parts of that size, so a burst is not multiplied by the number of members.
 * - Messages under tocsin's keys go only to tocsin members, in packets or batched under BATCH_KEY
 *   over TCP.
 * - Messages that carry alerts go only to members in the local node's sharing group (meta.h). The
 *   sender's view of a member can be out of date, so the key on the wire ends in the group, and the
 *   receiver ignores any other group than its own.
 * - A member that does not respond to UDP (probe.c) gets a copy of each packet's messages over TCP.
 *   The packet is still sent, because TCP may be the protocol that is blocked.
 *
 * A relayed update is normally only queued. In a small cluster with Alertmanager members it is
 * flushed like a local update, because Alertmanager's gossip is slow and can miss peers.
 *
 * The strings of a received message point into scratch.plain and scratch.inflated. Sending uses
 * other scratch buffers, so a message handler may send. */
#include "gossip/gossip_int.h"

#define PART_OVERHEAD 2 /* The length field of a part of a compound. */
#define USER_OVERHEAD 3 /* The length field and the type byte of a user message. */
#define PACKET_HEADER 2 /* The type byte and the part count of a compound. */

/* ---- audiences ---- */

#define GROUP_SUFFIX_BYTES 17 /* An at sign and 16 hexadecimal digits. */
#define WIRE_KEY_BYTES_MAX (GOSSIP_NAME_BYTES_MAX + GROUP_SUFFIX_BYTES)

/* The nodes that are sent a key. */
enum audience { AUDIENCE_ALL, AUDIENCE_TOCSIN, AUDIENCE_SHARING };

static enum audience audience_of(struct str key)
{
    if (str_starts(key, STR(GOSSIP_ALERT_PREFIX)))
        return AUDIENCE_SHARING;
    return gossip_key_is_own(key) ? AUDIENCE_TOCSIN : AUDIENCE_ALL;
}

static bool in_audience(const struct gossip *g, const struct node *n, enum audience audience)
{
    if (audience == AUDIENCE_SHARING)
        return n->sharing_group != 0 && n->sharing_group == g->self->sharing_group;
    return audience == AUDIENCE_ALL || n->tocsin;
}

/* Returns the form of a key on the wire, which may be stored in `text`. */
static struct str wire_key(const struct gossip *g, struct str key,
                           char text[WIRE_KEY_BYTES_MAX + 1])
{
    if (audience_of(key) != AUDIENCE_SHARING)
        return key;
    snprintf(text, WIRE_KEY_BYTES_MAX + 1, "%.*s@%016llx",
             STR_ARG(str_sub(key, 0, GOSSIP_NAME_BYTES_MAX)),
             (unsigned long long)g->self->sharing_group);
    return str_c(text);
}

/* Reverses wire_key(). Returns false if the message is meant for another sharing group. */
static bool accept_key(const struct gossip *g, struct str *key)
{
    char text[WIRE_KEY_BYTES_MAX + 1];
    const struct str received = *key;
    if (audience_of(received) != AUDIENCE_SHARING)
        return true;

    *key = str_sub(received, 0, str_find_byte(received, '@'));
    return g->self->sharing_group != 0 && str_eq(received, wire_key(g, *key, text));
}

/* ---- receiving ---------------------------------------------------------------------------------------------------------- */

static void deliver(struct gossip *g, struct gossip_addr from, struct str key, struct str data,
                    bool full)
{
    if (!accept_key(g, &key)) {
        counter_add(&g->stats->alerts_ignored, 1);
        return;
    }

    struct gossip_effect *e = effect_add(g, GOSSIP_DELIVER);
    e->addr = from;
    e->full = full;
    e->key = effect_bytes(g, key);
    e->bytes = effect_bytes(g, data);
}

void broadcast_receive_user(struct gossip *g, struct gossip_addr from, struct str payload)
{
    struct str key, data;
    counter_add(&g->stats->received_update, 1);
    counter_add(&g->stats->received_size_update, payload.n);

    if (!gossip_part_decode(payload, &key, &data)) {
        counter_add(&g->stats->packets_dropped_bad, 1);
        return;
    }

    if (!str_eq(key, STR(BATCH_KEY))) {
        deliver(g, from, key, data, false);
        return;
    }

    bool bad = false;
    struct str rest = data;
    while (gossip_full_state_next(&rest, &key, &data, &bad))
        if (gossip_key_is_own(key) && !str_eq(key, STR(BATCH_KEY)))
            deliver(g, from, key, data, false);
}

void broadcast_receive_state(struct gossip *g, struct gossip_addr from, struct str state)
{
    struct str rest = state, key, data;
    bool bad = false;
    counter_add(&g->stats->received_full, 1);
    counter_add(&g->stats->received_size_full, state.n);

    while (gossip_full_state_next(&rest, &key, &data, &bad))
        deliver(g, from, key, data, true);
    if (bad)
        effect_log(g, LOG_WARN, "Failed to decode full state received from peer");
}

/* Decodes one message of a packet and passes it to its handler. */
static void dispatch(void *arg, uint8_t type, struct str body)
{
    struct gossip *g = arg;
    struct msg_ping ping;
    struct msg_indirect_ping indirect;
    struct msg_ack ack;
    struct msg_nack nack;
    struct msg_failure failure;
    struct msg_alive alive;

    if (type == MSG_PING && msg_ping_decode(body, &ping))
        ping_received(g, &ping);
    else if (type == MSG_INDIRECT_PING && msg_indirect_ping_decode(body, &indirect))
        ping_indirect_received(g, &indirect);
    else if (type == MSG_ACK && msg_ack_decode(body, &ack))
        ping_ack_received(g, ack.seq);
    else if (type == MSG_NACK && msg_nack_decode(body, &nack))
        probe_nack(g, nack.seq);
    else if (type == MSG_SUSPECT && msg_failure_decode(body, &failure))
        members_suspect(g, &failure);
    else if (type == MSG_DEAD && msg_failure_decode(body, &failure))
        members_dead(g, &failure);
    else if (type == MSG_ALIVE && msg_alive_decode(body, &alive))
        members_alive(g, &alive);
    else if (type == MSG_USER)
        broadcast_receive_user(g, g->packet_from, body);
    else
        counter_add(&g->stats->packets_dropped_bad, 1);
}

void broadcast_receive_packet(struct gossip *g, struct gossip_addr from, struct str datagram)
{
    struct str plain;
    counter_add(&g->stats->packets_received, 1);
    if (datagram.n == 0 || datagram.n > GOSSIP_PACKET_BYTES_MAX) {
        counter_add(&g->stats->packets_dropped_bad, 1);
        return;
    }

    enum unseal opened = packet_open(&g->seal, &g->scratch, datagram, &plain);
    if (opened != UNSEAL_OK) {
        counter_add(opened == UNSEAL_LABEL   ? &g->stats->packets_dropped_label
                    : opened == UNSEAL_CRYPT ? &g->stats->packets_dropped_crypt
                                             : &g->stats->packets_dropped_bad,
                    1);
        if (opened == UNSEAL_LABEL)
            problem_wrong_label(g, from);
        else if (opened == UNSEAL_CRYPT)
            problem_wrong_key(g, from);
        return;
    }

    g->packet_from = from;
    g->replies = 0;
    struct packet_walk walk = { .scratch = &g->scratch, .visit = dispatch, .arg = g };
    packet_walk(&walk, plain);
    if (walk.bad)
        counter_add(&g->stats->packets_dropped_bad, 1);
}

bool broadcast_allow_unknown_addr(struct gossip *g)
{
    return token_bucket_consume(&g->unknown_addr_bucket, g->now,
                                1000 / GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S,
                                GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S);
}

/* ---- sending -------------------------------------------------------------------------------------------------------------- */

/* Returns the number of bytes that are available for messages in one packet. */
static size_t packet_budget(const struct gossip *g)
{
    return GOSSIP_PACKET_BUDGET - PACKET_HEADER - seal_overhead(&g->seal);
}

static struct str seal_packet(struct gossip *g, bool crc)
{
    packet_seal(&g->seal, &g->scratch, &g->sealed, packet_parts_join(&g->parts, &g->packet), crc);
    return effect_sealed(g);
}

static void send_sealed(struct gossip *g, struct gossip_addr to, struct str sealed)
{
    struct gossip_effect *e = effect_add(g, GOSSIP_SEND_PACKET);
    e->addr = to;
    e->bytes = sealed;
    counter_add(&g->stats->packets_sent, 1);
}

void broadcast_send_parts(struct gossip *g, struct gossip_addr to, bool crc)
{
    send_sealed(g, to, seal_packet(g, crc));
}

uint32_t transmit_limit(unsigned mult, size_t nodes)
{
    uint32_t limit = 0;
    for (; nodes > 0; nodes /= 10)
        limit += mult;
    return limit;
}

/* Returns how often a user message is transmitted. */
static uint32_t user_limit(const struct gossip *g)
{
    unsigned mult =
        g->config.peers_configured / 2 > 3 ? (unsigned)(g->config.peers_configured / 2) : 3;
    return transmit_limit(mult, g->members_count);
}

/* Adds as many queued messages to g->parts as fit into `room` bytes, membership messages first. */
static void add_queued_messages(struct gossip *g, size_t room)
{
    struct queue_item *items[GOSSIP_PARTS_MAX];

    size_t count = queue_select(&g->membership, &room, PART_OVERHEAD, items,
                                GOSSIP_PARTS_MAX - g->parts.count);
    uint32_t limit = transmit_limit(RETRANSMIT_MULT, g->nodes_count);
    for (size_t i = 0; i < count; i++) {
        packet_parts_add(&g->parts, -1, items[i]->bytes);
        queue_sent(&g->membership, items[i], limit);
    }

    count = queue_select(&g->user, &room, USER_OVERHEAD, items, GOSSIP_PARTS_MAX - g->parts.count);
    limit = user_limit(g);
    for (size_t i = 0; i < count; i++) {
        packet_parts_add(&g->parts, MSG_USER, items[i]->bytes);
        counter_add(&g->stats->sent_update, 1);
        counter_add(&g->stats->sent_size_update, items[i]->bytes.n);
        queue_sent(&g->user, items[i], limit);
    }
}

void broadcast_send_packet(struct gossip *g, struct gossip_addr to, struct str message,
                           bool piggyback)
{
    packet_parts_reset(&g->parts);
    packet_parts_add(&g->parts, -1, message);
    size_t room = packet_budget(g);
    if (piggyback && message.n < room)
        add_queued_messages(g, room - message.n);
    broadcast_send_parts(g, to, false);
}

void broadcast_send_padded(struct gossip *g, struct gossip_addr to, uint64_t seed)
{
    /* Random bytes keep their size when the packet is compressed. */
    char padding[GOSSIP_PACKET_BUDGET];
    struct rng rng;
    rng_seed(&rng, seed);
    rng_bytes(&rng, padding, sizeof padding);

    const size_t size = packet_budget(g) + PACKET_HEADER;
    if (g->message.n < size)
        buf_str(&g->message, str_of(padding, size - g->message.n));
    broadcast_send_packet(g, to, buf_view(&g->message), false);
}

/* Accepts other members, and recently dead nodes so that they can refute their failure. */
static bool gossip_target(const struct gossip *g, const struct node *n, const void *arg)
{
    (void)arg;
    return n != g->self && (node_is_member(n) || (n->state == GOSSIP_DEAD &&
                                                  g->now.ms - n->changed.ms <= GOSSIP_TO_DEAD_MS));
}

/* Sends queued messages to g->gossip_nodes random nodes. */
static void send_queued(struct gossip *g)
{
    struct node *targets[GOSSIP_DIRECT_MEMBERS];
    if (g->membership.count == 0 && g->user.count == 0)
        return;

    size_t count = members_pick(g, g->gossip_nodes, gossip_target, NULL, targets);
    for (size_t i = 0; i < count; i++) {
        /* If the queue does not fit into one packet, send several packets with different messages.
         */
        size_t queued = g->membership.count + g->user.count, sent = 0;
        for (size_t packets = 0; packets < GOSSIP_TICK_PACKETS && sent < queued; packets++) {
            packet_parts_reset(&g->parts);
            add_queued_messages(g, packet_budget(g));
            if (g->parts.count == 0)
                return;
            sent += g->parts.count;
            broadcast_send_parts(g, targets[i]->addr, node_supports(targets[i], PROTOCOL_CRC));
        }
    }
}

/* ---- local updates ---- */

static void pending_add(struct pending_message_list *l, struct str key, struct str data)
{
    ASSERT(l->count < GOSSIP_QUEUE_MAX); /* A full list is flushed immediately. */
    struct pending_message *f = mem_alloc(sizeof *f + key.n + data.n);
    char *p = (char *)(f + 1);
    f->key = str_of(p, key.n);
    f->data = str_of(p + key.n, data.n);
    memcpy(p, key.p, key.n);
    if (data.n != 0)
        memcpy(p + key.n, data.p, data.n);
    MEM_RESERVE(l->items, l->capacity, l->count + 1);
    l->items[l->count++] = f;
    l->bytes += key.n + data.n;
}

static void pending_clear(struct pending_message_list *l)
{
    for (size_t i = 0; i < l->count; i++)
        mem_free(l->items[i]);
    l->count = l->bytes = 0;
}

static bool any_member(const struct gossip *g, const struct node *n, const void *arg)
{
    (void)arg;
    return n != g->self && node_is_member(n);
}

/* Encodes g->parts once and sends the packet to each target. */
static void send_to_all(struct gossip *g, struct node *const *targets, size_t count)
{
    ASSERT(count > 0);
    bool crc = true;
    for (size_t i = 0; i < count; i++)
        crc = crc && node_supports(targets[i], PROTOCOL_CRC);
    struct str sealed = seal_packet(g, crc);
    for (size_t i = 0; i < count; i++)
        send_sealed(g, targets[i]->addr, sealed);
}

/* Sends each item that is not marked as bulk as a separate user message, in as few packets as
 * possible. */
static void flush_packets(struct gossip *g, const struct pending_message_list *l,
                          struct node *const *targets, size_t count)
{
    size_t used = 0, room = packet_budget(g);
    packet_parts_reset(&g->parts);
    for (size_t i = 0; i < l->count; i++) {
        struct pending_message *f = l->items[i];
        if (f->bulk)
            continue;

        f->in_packet = true;
        gossip_part_encode(new_message(g), f->key, f->data);
        size_t need = USER_OVERHEAD + g->message.n;
        if (g->parts.count == GOSSIP_PARTS_MAX || (g->parts.count > 0 && used + need > room)) {
            send_to_all(g, targets, count);
            packet_parts_reset(&g->parts);
            used = 0;
        }

        packet_parts_add(&g->parts, MSG_USER, buf_view(&g->message));
        used += need;
        ASSERT(used <= room); /* Messages that are too long for a packet are marked as bulk. */
        counter_add(&g->stats->sent_update, count);
        counter_add(&g->stats->sent_size_update, count * g->message.n);
    }

    if (g->parts.count > 0)
        send_to_all(g, targets, count);
}

/* The members that are sent a TCP message. */
struct recipients {
    enum audience audience;
    bool fallback_only; /* Only those that do not respond to UDP. */
};

static bool is_recipient(const struct gossip *g, const struct node *n, struct recipients to)
{
    return any_member(g, n, NULL) && in_audience(g, n, to.audience) &&
           (!to.fallback_only || node_needs_tcp(n));
}

static void send_blob(struct gossip *g, struct recipients to, struct str key, struct str data)
{
    struct blob *b = blob_new(g, key, data);
    if (!b)
        return;

    for (size_t i = 0; i < g->nodes_count; i++) {
        struct node *n = g->nodes[i];
        if (is_recipient(g, n, to))
            outbox_put(g, n, b);
    }
    blob_release(g, b);
}

/* Marks the items that must go over TCP: all items of a key whose total exceeds
 * GOSSIP_DIRECT_PACKETS packets, and any item that is longer than single_max when encoded. */
static void mark_bulk(struct gossip *g, struct pending_message_list *l, size_t single_max)
{
    size_t packets_bytes = GOSSIP_DIRECT_PACKETS * (packet_budget(g) - 64);
    for (size_t i = 0; i < l->count; i++) {
        struct pending_message *f = l->items[i];
        size_t total = 0;

        for (size_t j = 0; j < l->count && total <= packets_bytes; j++)
            if (str_eq(l->items[j]->key, f->key))
                total += l->items[j]->data.n + f->key.n + 8;
        f->bulk = total > packets_bytes;
        if (!f->bulk) {
            gossip_part_encode(new_message(g), f->key, f->data);
            f->bulk = g->message.n > single_max;
        }
    }
}

/* Sends the bulk items under Alertmanager's keys. The records of each key are concatenated into
 * Parts of about GOSSIP_BULK_BYTES. */
static void flush_bulk_records(struct gossip *g, struct pending_message_list *l,
                               struct recipients to)
{
    for (size_t first = 0; first < l->count; first++) {
        if (!l->items[first]->bulk)
            continue;

        struct str key = l->items[first]->key;
        size_t left = 0;
        for (size_t i = first; i < l->count; i++)
            if (l->items[i]->bulk && str_eq(l->items[i]->key, key))
                left += l->items[i]->data.n;

        buf_reset(&g->body);
        for (size_t i = first; i < l->count; i++) {
            struct pending_message *f = l->items[i];
            if (!f->bulk || !str_eq(f->key, key))
                continue;

            ASSERT(left >= f->data.n);
            buf_str(&g->body, f->data);
            left -= f->data.n;
            f->bulk = false;

            /* Do not split off a remainder that is small enough for Alertmanager to relay. */
            if (left == 0 || (g->body.n >= GOSSIP_BULK_BYTES && left > GOSSIP_OVERSIZE_BYTES)) {
                send_blob(g, to, key, buf_view(&g->body));
                buf_reset(&g->body);
            }
        }
    }
}

/* Sends the bulk items under tocsin's keys, combined into FullStates under BATCH_KEY. */
static void flush_bulk_own(struct gossip *g, struct pending_message_list *l, struct recipients to)
{
    buf_reset(&g->body);
    for (size_t i = 0; i < l->count; i++) {
        const struct pending_message *f = l->items[i];
        if (!f->bulk)
            continue;
        gossip_full_state_add(&g->body, f->key, f->data);
        if (g->body.n >= GOSSIP_BULK_BYTES) {
            send_blob(g, to, STR(BATCH_KEY), buf_view(&g->body));
            buf_reset(&g->body);
        }
    }
    if (g->body.n > 0)
        send_blob(g, to, STR(BATCH_KEY), buf_view(&g->body));
}

/* Sends the bulk items over TCP, and the items that went into packets to the members that need a
 * copy. */
static void flush_streams(struct gossip *g, struct pending_message_list *l, enum audience audience)
{
    void (*const send)(struct gossip *, struct pending_message_list *, struct recipients) =
        audience == AUDIENCE_ALL ? flush_bulk_records : flush_bulk_own;
    send(g, l, (struct recipients){ .audience = audience });

    const struct recipients fallback = { .audience = audience, .fallback_only = true };
    bool needed = false;
    for (size_t i = 0; i < g->nodes_count && !needed; i++)
        needed = is_recipient(g, g->nodes[i], fallback);
    if (!needed)
        return;

    for (size_t i = 0; i < l->count; i++)
        l->items[i]->bulk = l->items[i]->in_packet;
    send(g, l, fallback);
}

/* Returns whether the node is sent packets under tocsin's keys. That includes recently dead nodes,
 * which may only be suspended or unreachable in one direction. */
static bool receives_own_keys(const struct gossip *g, const struct node *n, enum audience audience)
{
    return in_audience(g, n, audience) && gossip_target(g, n, NULL);
}

static void flush_own(struct gossip *g, struct pending_message_list *l, enum audience audience)
{
    size_t count = 0;
    struct node **targets = mem_alloc_array(g->nodes_count, sizeof(struct node *));
    for (size_t i = 0; i < g->nodes_count; i++)
        if (receives_own_keys(g, g->nodes[i], audience))
            targets[count++] = g->nodes[i];

    if (count > 0) {
        mark_bulk(g, l, packet_budget(g) - USER_OVERHEAD);
        flush_packets(g, l, targets, count);
        flush_streams(g, l, audience);
    }

    mem_free(targets);
    pending_clear(l);
}

/* Sends the pending records under Alertmanager's keys and queues the small ones for retransmission.
 */
static void flush_records(struct gossip *g)
{
    struct pending_message_list *l = &g->pending;
    struct node *targets[GOSSIP_DIRECT_MEMBERS];
    mark_bulk(g, l, GOSSIP_OVERSIZE_BYTES);
    size_t count = members_pick(g, GOSSIP_DIRECT_MEMBERS, any_member, NULL, targets);
    if (count > 0)
        flush_packets(g, l, targets, count);

    for (size_t i = 0; i < l->count; i++) {
        if (l->items[i]->bulk)
            continue;
        gossip_part_encode(new_message(g), l->items[i]->key, l->items[i]->data);
        struct queue_item *item = queue_put(&g->user, STR_EMPTY, buf_view(&g->message));
        if (count > 0)
            queue_sent(&g->user, item, user_limit(g));
    }

    flush_streams(g, l, AUDIENCE_ALL);
    pending_clear(l);
}

static void flush(struct gossip *g, struct gtimer *t)
{
    (void)t;
    g->flushed_at = g->now;
    if (g->pending_alerts.count > 0)
        flush_own(g, &g->pending_alerts, AUDIENCE_SHARING);
    if (g->pending_own.count > 0)
        flush_own(g, &g->pending_own, AUDIENCE_TOCSIN);
    if (g->pending.count > 0)
        flush_records(g);
    ASSERT(g->pending_alerts.count == 0 && g->pending_own.count == 0 && g->pending.count == 0);
    gauge_set(&g->stats->messages_queued, (double)g->user.count);
}

/* Returns the minimum time between flushes, which is longer while a member has a TCP backlog. */
static int64_t flush_gap(const struct gossip *g)
{
    for (size_t i = 0; i < g->nodes_count; i++)
        if (outbox_backlog(g->nodes[i]) >= GOSSIP_OUTBOX_STREAMS)
            return GOSSIP_FLUSH_SLOW_MS;
    return GOSSIP_FLUSH_GAP_MS;
}

static void flush_soon(struct gossip *g)
{
    if (timer_is_armed(&g->flush_timer.entry))
        return;
    mono_ms at = mono_add(g->flushed_at, flush_gap(g));
    g->flush_timer.fire = flush;
    timer_arm(&g->timers, &g->flush_timer.entry, mono_before(at, g->now) ? g->now : at);
}

/* Returns whether the cluster is small and has an Alertmanager member. */
static bool relays_immediately(const struct gossip *g)
{
    bool upstream = false;
    for (size_t i = 0; i < g->nodes_count && !upstream; i++)
        upstream = any_member(g, g->nodes[i], NULL) && !g->nodes[i]->tocsin;
    return upstream && g->members_count <= GOSSIP_RELAY_MEMBERS;
}

void broadcast_submit(struct gossip *g, struct str key, struct str data, bool relay)
{
    if (key.n == 0 || key.n > GOSSIP_NAME_BYTES_MAX)
        return;
    if (relay && (data.n > GOSSIP_RELAY_BYTES_MAX || gossip_key_is_own(key)))
        return;

    if (relay && !relays_immediately(g)) {
        gossip_part_encode(new_message(g), key, data);
        if (g->message.n <= GOSSIP_OVERSIZE_BYTES) {
            queue_put(&g->user, STR_EMPTY, buf_view(&g->message));
            if (g->user.count > GOSSIP_QUEUE_MAX || g->user.bytes > GOSSIP_QUEUE_BYTES_MAX)
                counter_add(&g->stats->messages_pruned, queue_prune(&g->user, GOSSIP_QUEUE_PRUNE));
            gauge_set(&g->stats->messages_queued, (double)g->user.count);
        } else {
            send_blob(g, (struct recipients){ .audience = AUDIENCE_ALL }, key, data);
        }
        return;
    }

    char text[WIRE_KEY_BYTES_MAX + 1];
    struct pending_message_list *const lists[] = { [AUDIENCE_ALL] = &g->pending,
                                                   [AUDIENCE_TOCSIN] = &g->pending_own,
                                                   [AUDIENCE_SHARING] = &g->pending_alerts };
    struct pending_message_list *l = lists[audience_of(key)];
    pending_add(l, wire_key(g, key, text), data);
    if (l->count >= GOSSIP_QUEUE_MAX || l->bytes >= GOSSIP_QUEUE_BYTES_MAX) {
        timer_disarm(&g->timers, &g->flush_timer.entry);
        flush(g, &g->flush_timer);
        return;
    }
    flush_soon(g);
}

void broadcast_send_direct(struct gossip *g, const struct gossip_event *ev)
{
    struct node *n = node_find(g, ev->name);
    if (!n || !gossip_key_is_own(ev->key) || !receives_own_keys(g, n, audience_of(ev->key)))
        return;

    char text[WIRE_KEY_BYTES_MAX + 1];
    const struct str key = wire_key(g, ev->key, text);
    gossip_part_encode(new_message(g), key, ev->bytes);
    const bool in_packet = !ev->reliable && g->message.n + 1 <= packet_budget(g);

    if (node_is_member(n) && (!in_packet || node_needs_tcp(n))) {
        struct blob *b = blob_new(g, key, ev->bytes);
        if (b) {
            outbox_put(g, n, b);
            blob_release(g, b);
        }
    }
    if (!in_packet)
        return;

    packet_parts_reset(&g->parts);
    packet_parts_add(&g->parts, MSG_USER, buf_view(&g->message));
    broadcast_send_parts(g, n->addr, true);
}

/* ---- ticks -------------------------------------------------------------------------------------------------------------------- */

static void gossip_tick(struct gossip *g, struct gtimer *t)
{
    (void)t;
    g->last_tick = g->now;
    send_queued(g);
    gauge_set(&g->stats->messages_queued, (double)g->user.count);
}

/* The timer runs only while messages are queued, but ticks stay aligned to the interval. */
void broadcast_schedule_tick(struct gossip *g)
{
    int64_t interval = g->config.gossip_interval_ms, since = g->now.ms - g->last_tick.ms;
    if (g->membership.count + g->user.count == 0 || timer_is_armed(&g->gossip_timer.entry))
        return;
    ASSERT(since >= 0); /* Time never goes backwards. */
    timer_arm(&g->timers, &g->gossip_timer.entry,
              mono_add(g->last_tick, interval * (since / interval + 1)));
}

static void prune_tick(struct gossip *g, struct gtimer *t)
{
    gtimer_in(&g->timers, t, g->now, GOSSIP_PRUNE_MS);
    counter_add(&g->stats->messages_pruned, queue_prune(&g->user, GOSSIP_QUEUE_PRUNE));
}

void broadcast_start(struct gossip *g)
{
    g->gossip_timer.fire = gossip_tick;
    g->last_tick = g->now;
    g->prune_timer.fire = prune_tick;
    gtimer_in(&g->timers, &g->prune_timer, g->now, GOSSIP_PRUNE_MS);
    g->flushed_at = mono_add(g->now, -GOSSIP_FLUSH_GAP_MS);
}

void broadcast_deinit(struct gossip *g)
{
    pending_clear(&g->pending);
    pending_clear(&g->pending_alerts);
    pending_clear(&g->pending_own);
    mem_free(g->pending.items);
    mem_free(g->pending_alerts.items);
    mem_free(g->pending_own.items);
    queue_deinit(&g->membership);
    queue_deinit(&g->user);
}
