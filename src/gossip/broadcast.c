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
 * - If a packet under tocsin's keys goes to every member, the queued records travel in it instead,
 *   and for the last time. A busy cluster sends such packets more often than the tick.
 * - A large batch is sent to every member over TCP, in Parts of more than 700 bytes. Alertmanager
 *   does not relay Parts of that size, so a burst is not multiplied by the number of members.
 * - Messages under tocsin's keys go only to tocsin members, in packets or batched under BATCH_KEY
 *   over TCP.
 * - Messages that carry alerts go only to members that share alerts (meta.h). The sender's view of
 *   a member can be out of date, so the key on the wire ends in the sender's delivery hash. Only a
 *   combined server accepts another hash than its own.
 * - A member that does not respond to UDP (probe.c) gets a copy of each packet's messages over TCP.
 *   The packet is still sent, because TCP may be the protocol that is blocked.
 *
 * A relayed update is normally only queued. In a small cluster with Alertmanager members it is
 * flushed like a local update, because Alertmanager's gossip is slow and can miss peers.
 *
 * The strings of a received message point into scratch.plain and scratch.inflated. Sending uses
 * other scratch buffers, so a message handler may send. */
#include "gossip/gossip_int.h"

#include "base/minmax.h"

#define PART_OVERHEAD 2 /* The length field of a part of a compound. */
#define USER_OVERHEAD 3 /* The length field and the type byte of a user message. */
#define PACKET_HEADER 2 /* The type byte and the part count of a compound. */

/* Estimates of the framing around one record, and of the space that a packet leaves unused. */
#define RECORD_OVERHEAD 8
#define PACKET_SLACK    64

/* ---- audiences ---- */

#define GROUP_SUFFIX_BYTES 17 /* An at sign and 16 hexadecimal digits. */
#define WIRE_KEY_BYTES_MAX (GOSSIP_NAME_BYTES_MAX + GROUP_SUFFIX_BYTES)

/* The nodes that are sent a key. */
enum audience { AUDIENCE_ALL, AUDIENCE_TOCSIN, AUDIENCE_SHARING };

static enum audience audience_of(struct str key)
{
    if (str_starts(key, STR(GOSSIP_ALERT_PREFIX)))
        return AUDIENCE_SHARING;
    return gossip_key_is_tocsin(key) ? AUDIENCE_TOCSIN : AUDIENCE_ALL;
}

static bool in_audience(const struct gossip *gossip, const struct node *node,
                        enum audience audience)
{
    if (audience == AUDIENCE_SHARING)
        return gossip_meta_sharing(&node->decoded_meta, &gossip->self->decoded_meta) ==
               GOSSIP_SHARING_ACTIVE;
    return audience == AUDIENCE_ALL || node->tocsin;
}

/* Returns the form of a key on the wire, which may be stored in `text`. */
static struct str wire_key(const struct gossip *gossip, struct str key,
                           char text[WIRE_KEY_BYTES_MAX + 1])
{
    if (audience_of(key) != AUDIENCE_SHARING)
        return key;
    snprintf(text, WIRE_KEY_BYTES_MAX + 1, "%.*s@%016llx",
             STR_ARG(str_sub(key, 0, GOSSIP_NAME_BYTES_MAX)),
             (unsigned long long)gossip->self->decoded_meta.delivery_hash);
    return str_c(text);
}

/* Reverses wire_key(). Returns false if the message is from a node that delivers differently.
 * A combined server relies on the sender to address only the nodes that it shares alerts with. */
static bool accept_key(const struct gossip *gossip, struct str *key)
{
    char text[WIRE_KEY_BYTES_MAX + 1];
    const struct str received = *key;
    if (audience_of(received) != AUDIENCE_SHARING)
        return true;

    *key = str_sub(received, 0, str_find_byte(received, '@'));
    return in_audience(gossip, gossip->self, AUDIENCE_SHARING) &&
           (gossip->self->decoded_meta.is_combined ||
            str_eq(received, wire_key(gossip, *key, text)));
}

/* ---- receiving ---- */

static void deliver(struct gossip *gossip, struct gossip_addr from, struct str key, struct str data,
                    bool full)
{
    if (gossip_key_is_tocsin(key) && !restriction_accepts_from(gossip, from)) {
        counter_add(&gossip->stats->packets_dropped_bad, 1);
        return;
    }
    if (!accept_key(gossip, &key)) {
        counter_add(&gossip->stats->alerts_ignored, 1);
        return;
    }

    struct gossip_effect *effect = effect_add(gossip, GOSSIP_DELIVER);
    effect->addr = from;
    effect->full = full;
    effect->key = effect_bytes(gossip, key);
    effect->bytes = effect_bytes(gossip, data);
}

void broadcast_receive_user(struct gossip *gossip, struct gossip_addr from, struct str payload)
{
    struct str key, data;
    counter_add(&gossip->stats->received_update, 1);
    counter_add(&gossip->stats->received_size_update, payload.n);

    if (!gossip_part_decode(payload, &key, &data)) {
        counter_add(&gossip->stats->packets_dropped_bad, 1);
        return;
    }

    if (!str_eq(key, STR(BATCH_KEY))) {
        deliver(gossip, from, key, data, /*full=*/false);
        return;
    }

    /* A batch may contain only tocsin's keys, and no further batch. */
    bool bad = false;
    struct str rest = data;
    while (gossip_full_state_next(&rest, &key, &data, &bad))
        if (gossip_key_is_tocsin(key) && !str_eq(key, STR(BATCH_KEY)))
            deliver(gossip, from, key, data, /*full=*/false);
}

void broadcast_receive_state(struct gossip *gossip, struct gossip_addr from, struct str state)
{
    struct str rest = state, key, data;
    bool bad = false;
    counter_add(&gossip->stats->received_full, 1);
    counter_add(&gossip->stats->received_size_full, state.n);

    while (gossip_full_state_next(&rest, &key, &data, &bad))
        deliver(gossip, from, key, data, /*full=*/true);
    if (bad)
        effect_log(gossip, LOG_WARN, "Failed to decode full state received from peer");
}

/* Decodes one message of a packet and passes it to its handler. */
static void dispatch_message(void *arg, uint8_t type, struct str body)
{
    struct gossip *gossip = arg;
    struct msg_ping ping;
    struct msg_indirect_ping indirect;
    struct msg_ack ack;
    struct msg_nack nack;
    struct msg_failure failure;
    struct msg_alive alive;

    if (type == MSG_PING && msg_ping_decode(body, &ping))
        ping_received(gossip, &ping);
    else if (type == MSG_INDIRECT_PING && msg_indirect_ping_decode(body, &indirect))
        ping_indirect_received(gossip, &indirect);
    else if (type == MSG_ACK && msg_ack_decode(body, &ack))
        ping_ack_received(gossip, ack.seq);
    else if (type == MSG_NACK && msg_nack_decode(body, &nack))
        probe_nack(gossip, nack.seq);
    else if (type == MSG_SUSPECT && msg_failure_decode(body, &failure))
        members_suspect(gossip, &failure);
    else if (type == MSG_DEAD && msg_failure_decode(body, &failure))
        members_dead(gossip, &failure);
    else if (type == MSG_ALIVE && msg_alive_decode(body, &alive))
        members_alive(gossip, &alive);
    else if (type == MSG_USER)
        broadcast_receive_user(gossip, gossip->packet_from, body);
    else
        counter_add(&gossip->stats->packets_dropped_bad, 1);
}

void broadcast_receive_packet(struct gossip *gossip, struct gossip_addr from, struct str datagram)
{
    struct str plain;
    counter_add(&gossip->stats->packets_received, 1);
    if (datagram.n == 0 || datagram.n > GOSSIP_PACKET_BYTES_MAX) {
        counter_add(&gossip->stats->packets_dropped_bad, 1);
        return;
    }

    enum unseal opened = packet_open(&gossip->seal, &gossip->scratch, datagram, &plain);
    switch (opened) {
    case UNSEAL_OK:
        break;
    case UNSEAL_LABEL:
        counter_add(&gossip->stats->packets_dropped_label, 1);
        problem_wrong_label(gossip, from);
        return;
    case UNSEAL_CRYPT:
        counter_add(&gossip->stats->packets_dropped_crypt, 1);
        problem_wrong_key(gossip, from);
        return;
    case UNSEAL_BAD:
        counter_add(&gossip->stats->packets_dropped_bad, 1);
        return;
    }

    gossip->packet_from = from;
    gossip->step.replies = 0;
    struct packet_walk walk = { .scratch = &gossip->scratch,
                                .visit = dispatch_message,
                                .arg = gossip };
    packet_walk(&walk, plain);
    if (walk.bad)
        counter_add(&gossip->stats->packets_dropped_bad, 1);
}

bool broadcast_allow_unknown_addr(struct gossip *gossip)
{
    return token_bucket_consume(&gossip->broadcast.unknown_addr_bucket, gossip->now,
                                1000 / GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S,
                                GOSSIP_UNKNOWN_ADDR_PACKETS_PER_S);
}

/* ---- sending ---- */

/* Returns the number of bytes that are available for messages in one packet. */
static size_t packet_budget(const struct gossip *gossip)
{
    return GOSSIP_PACKET_BUDGET - PACKET_HEADER - packet_seal_overhead(&gossip->seal);
}

/* Returns gossip->parts as a datagram that lives as long as the effects. */
static struct str seal_packet(struct gossip *gossip, bool crc)
{
    packet_seal(&gossip->seal, &gossip->scratch, &gossip->sealed,
                packet_parts_join(&gossip->parts, &gossip->packet), crc);
    return effect_sealed(gossip);
}

static void send_sealed(struct gossip *gossip, struct gossip_addr to, struct str sealed)
{
    struct gossip_effect *effect = effect_add(gossip, GOSSIP_SEND_PACKET);
    effect->addr = to;
    effect->bytes = sealed;
    counter_add(&gossip->stats->packets_sent, 1);
}

void broadcast_send_parts(struct gossip *gossip, struct gossip_addr to, bool crc)
{
    send_sealed(gossip, to, seal_packet(gossip, crc));
}

uint32_t broadcast_transmit_limit(unsigned mult, size_t nodes)
{
    uint32_t limit = 0;
    for (; nodes > 0; nodes /= 10)
        limit += mult;
    return limit;
}

/* Returns how often a user message is transmitted. */
static uint32_t user_transmit_limit(const struct gossip *gossip)
{
    unsigned mult = (unsigned)max_size(gossip->config.peers_configured / 2, GOSSIP_FANOUT_MIN);
    return broadcast_transmit_limit(mult, gossip->members_count);
}

/* Adds as many queued messages to gossip->parts as fit into `room` bytes, membership messages
 * first. */
static void add_queued_messages(struct gossip *gossip, size_t room)
{
    struct queue_item *items[GOSSIP_PARTS_MAX];

    size_t count = queue_select(&gossip->broadcast.membership, &room, PART_OVERHEAD, items,
                                GOSSIP_PARTS_MAX - gossip->parts.count);
    uint32_t limit = broadcast_transmit_limit(RETRANSMIT_MULT, gossip->nodes_count);
    for (size_t i = 0; i < count; i++) {
        packet_parts_add(&gossip->parts, PART_HAS_TYPE, items[i]->bytes);
        queue_sent(&gossip->broadcast.membership, items[i], limit);
    }

    count = queue_select(&gossip->broadcast.user, &room, USER_OVERHEAD, items,
                         GOSSIP_PARTS_MAX - gossip->parts.count);
    limit = user_transmit_limit(gossip);
    for (size_t i = 0; i < count; i++) {
        packet_parts_add(&gossip->parts, MSG_USER, items[i]->bytes);
        counter_add(&gossip->stats->sent_update, 1);
        counter_add(&gossip->stats->sent_size_update, items[i]->bytes.n);
        queue_sent(&gossip->broadcast.user, items[i], limit);
    }
}

void broadcast_send_packet(struct gossip *gossip, struct gossip_addr to, struct str message,
                           bool piggyback)
{
    packet_parts_reset(&gossip->parts);
    packet_parts_add(&gossip->parts, PART_HAS_TYPE, message);
    size_t room = packet_budget(gossip);
    if (piggyback && message.n < room)
        add_queued_messages(gossip, room - message.n);
    broadcast_send_parts(gossip, to, /*crc=*/false);
}

void broadcast_send_padded(struct gossip *gossip, struct gossip_addr to, uint64_t seed)
{
    /* Random bytes keep their size when the packet is compressed. */
    char padding[GOSSIP_PACKET_BUDGET];
    struct rng rng;
    rng_seed(&rng, seed);
    rng_bytes(&rng, padding, sizeof padding);

    const size_t size = packet_budget(gossip) + PACKET_HEADER;
    if (gossip->message.n < size)
        buf_str(&gossip->message, str_of(padding, size - gossip->message.n));
    broadcast_send_packet(gossip, to, buf_view(&gossip->message), /*piggyback=*/false);
}

/* Accepts other members, and recently dead nodes so that they can refute their failure. */
static bool is_gossip_target(const struct gossip *gossip, const struct node *node, const void *arg)
{
    (void)arg;
    return node != gossip->self &&
           (node_is_member(node) || (node->state == GOSSIP_DEAD &&
                                     gossip->now.ms - node->changed_at.ms <= GOSSIP_TO_DEAD_MS));
}

/* Sends queued messages to `fanout` random nodes. */
static void send_queued(struct gossip *gossip)
{
    struct node *targets[GOSSIP_DIRECT_MEMBERS];
    if (gossip->broadcast.membership.count == 0 && gossip->broadcast.user.count == 0)
        return;

    size_t count = nodes_pick(gossip, gossip->broadcast.fanout, is_gossip_target, NULL, targets);
    for (size_t i = 0; i < count; i++) {
        /* If the queue does not fit into one packet, send several packets with different messages.
         */
        size_t queued = gossip->broadcast.membership.count + gossip->broadcast.user.count, sent = 0;
        for (size_t packets = 0; packets < GOSSIP_TICK_PACKETS && sent < queued; packets++) {
            packet_parts_reset(&gossip->parts);
            add_queued_messages(gossip, packet_budget(gossip));
            if (gossip->parts.count == 0)
                return;
            sent += gossip->parts.count;
            broadcast_send_parts(gossip, targets[i]->addr, node_supports(targets[i], PROTOCOL_CRC));
        }
    }
}

/* ---- local updates ---- */

static void pending_add(struct pending_message_list *list, struct str key, struct str data)
{
    ASSERT(list->count < GOSSIP_QUEUE_MAX); /* A full list is flushed immediately. */
    struct pending_message *message = mem_alloc(sizeof *message + key.n + data.n);
    char *storage = (char *)(message + 1);
    message->key = str_of(storage, key.n);
    message->data = str_of(storage + key.n, data.n);
    memcpy(storage, key.p, key.n);
    if (data.n != 0)
        memcpy(storage + key.n, data.p, data.n);
    MEM_RESERVE(list->items, list->capacity, list->count + 1);
    list->items[list->count++] = message;
    list->bytes += key.n + data.n;
}

static void pending_clear(struct pending_message_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        mem_free(list->items[i]);
    list->count = list->bytes = 0;
}

static bool is_other_member(const struct gossip *gossip, const struct node *node, const void *arg)
{
    (void)arg;
    return node != gossip->self && node_is_member(node);
}

/* Encodes gossip->parts once and sends the packet to each target. */
static void send_to_all(struct gossip *gossip, struct node *const *targets, size_t count)
{
    ASSERT(count > 0);
    bool crc = true;
    for (size_t i = 0; i < count; i++)
        crc = crc && node_supports(targets[i], PROTOCOL_CRC);
    struct str sealed = seal_packet(gossip, crc);
    for (size_t i = 0; i < count; i++)
        send_sealed(gossip, targets[i]->addr, sealed);
}

/* Sends gossip->parts to all other members, with the queued records that fit into `room` bytes.
 * Those are then done, and the tick is postponed if no others remain. */
static void send_with_records(struct gossip *gossip, struct node *const *targets, size_t count,
                              size_t room)
{
    struct broadcast_state *state = &gossip->broadcast;
    struct queue_item *items[GOSSIP_PARTS_MAX];
    const size_t items_count = queue_select(&state->user, &room, USER_OVERHEAD, items,
                                            GOSSIP_PARTS_MAX - gossip->parts.count);
    for (size_t i = 0; i < items_count; i++) {
        packet_parts_add(&gossip->parts, MSG_USER, items[i]->bytes);
        counter_add(&gossip->stats->sent_update, count);
        counter_add(&gossip->stats->sent_size_update, count * items[i]->bytes.n);
        queue_sent(&state->user, items[i], /*limit=*/1);
    }
    send_to_all(gossip, targets, count);

    if (state->membership.count + state->user.count == 0) {
        state->last_tick = gossip->now;
        timer_disarm(&gossip->timers, &state->tick_timer.entry);
    }
}

/* Sends each item that is not marked as bulk as a separate user message, in as few packets as
 * possible. The last packet also takes queued records if `carries_records` is set. */
static void flush_packets(struct gossip *gossip, const struct pending_message_list *list,
                          struct node *const *targets, size_t count, bool carries_records)
{
    size_t used = 0, room = packet_budget(gossip);
    packet_parts_reset(&gossip->parts);
    for (size_t i = 0; i < list->count; i++) {
        struct pending_message *message = list->items[i];
        if (message->bulk)
            continue;

        message->in_packet = true;
        gossip_part_encode(new_message(gossip), message->key, message->data);
        size_t need = USER_OVERHEAD + gossip->message.n;
        if (gossip->parts.count == GOSSIP_PARTS_MAX ||
            (gossip->parts.count > 0 && used + need > room)) {
            send_to_all(gossip, targets, count);
            packet_parts_reset(&gossip->parts);
            used = 0;
        }

        packet_parts_add(&gossip->parts, MSG_USER, buf_view(&gossip->message));
        used += need;
        ASSERT(used <= room); /* Messages that are too long for a packet are marked as bulk. */
        counter_add(&gossip->stats->sent_update, count);
        counter_add(&gossip->stats->sent_size_update, count * gossip->message.n);
    }

    if (gossip->parts.count > 0 && carries_records)
        send_with_records(gossip, targets, count, room - used);
    else if (gossip->parts.count > 0)
        send_to_all(gossip, targets, count);
}

/* The members that are sent a TCP message. */
struct recipients {
    enum audience audience;
    bool fallback_only; /* Only those that do not respond to UDP. */
};

static bool is_recipient(const struct gossip *gossip, const struct node *node, struct recipients to)
{
    return is_other_member(gossip, node, NULL) && in_audience(gossip, node, to.audience) &&
           (!to.fallback_only || node_needs_tcp(node));
}

/* Queues one TCP message for each recipient. */
static void send_blob(struct gossip *gossip, struct recipients to, struct str key, struct str data)
{
    struct blob *blob = outbox_blob_new(gossip, key, data);
    if (!blob)
        return;

    for (size_t i = 0; i < gossip->nodes_count; i++) {
        struct node *node = gossip->nodes[i];
        if (is_recipient(gossip, node, to))
            outbox_put(gossip, node, blob);
    }
    outbox_blob_release(gossip, blob);
}

/* Marks the items that must go over TCP: all items of a key whose total exceeds
 * GOSSIP_DIRECT_PACKETS packets, and any item that is longer than single_max when encoded. */
static void mark_bulk(struct gossip *gossip, struct pending_message_list *list, size_t single_max)
{
    size_t packets_bytes = GOSSIP_DIRECT_PACKETS * (packet_budget(gossip) - PACKET_SLACK);
    for (size_t i = 0; i < list->count; i++) {
        struct pending_message *message = list->items[i];
        size_t total = 0;

        for (size_t j = 0; j < list->count && total <= packets_bytes; j++)
            if (str_eq(list->items[j]->key, message->key))
                total += list->items[j]->data.n + message->key.n + RECORD_OVERHEAD;
        message->bulk = total > packets_bytes;
        if (!message->bulk) {
            gossip_part_encode(new_message(gossip), message->key, message->data);
            message->bulk = gossip->message.n > single_max;
        }
    }
}

/* Sends the bulk items under Alertmanager's keys. The records of each key are concatenated into
 * Parts of about GOSSIP_BULK_BYTES. */
static void flush_bulk_records(struct gossip *gossip, struct pending_message_list *list,
                               struct recipients to)
{
    for (size_t first = 0; first < list->count; first++) {
        if (!list->items[first]->bulk)
            continue;

        struct str key = list->items[first]->key;
        size_t remaining_bytes = 0;
        for (size_t i = first; i < list->count; i++)
            if (list->items[i]->bulk && str_eq(list->items[i]->key, key))
                remaining_bytes += list->items[i]->data.n;

        buf_reset(&gossip->body);
        for (size_t i = first; i < list->count; i++) {
            struct pending_message *message = list->items[i];
            if (!message->bulk || !str_eq(message->key, key))
                continue;

            ASSERT(remaining_bytes >= message->data.n);
            buf_str(&gossip->body, message->data);
            remaining_bytes -= message->data.n;
            message->bulk = false; /* The outer loop must not send this key again. */

            /* Do not split off a remainder that is small enough for Alertmanager to relay. */
            if (remaining_bytes == 0 ||
                (gossip->body.n >= GOSSIP_BULK_BYTES && remaining_bytes > GOSSIP_OVERSIZE_BYTES)) {
                send_blob(gossip, to, key, buf_view(&gossip->body));
                buf_reset(&gossip->body);
            }
        }
    }
}

/* Sends the bulk items under tocsin's keys, combined into FullStates under BATCH_KEY. */
static void flush_bulk_tocsin_messages(struct gossip *gossip, struct pending_message_list *list,
                                       struct recipients to)
{
    buf_reset(&gossip->body);
    for (size_t i = 0; i < list->count; i++) {
        const struct pending_message *message = list->items[i];
        if (!message->bulk)
            continue;
        gossip_full_state_add(&gossip->body, message->key, message->data);
        if (gossip->body.n >= GOSSIP_BULK_BYTES) {
            send_blob(gossip, to, STR(BATCH_KEY), buf_view(&gossip->body));
            buf_reset(&gossip->body);
        }
    }
    if (gossip->body.n > 0)
        send_blob(gossip, to, STR(BATCH_KEY), buf_view(&gossip->body));
}

/* Sends the bulk items over TCP, and the items that went into packets to the members that need a
 * copy. */
static void flush_streams(struct gossip *gossip, struct pending_message_list *list,
                          enum audience audience)
{
    void (*const send)(struct gossip *, struct pending_message_list *, struct recipients) =
        audience == AUDIENCE_ALL ? flush_bulk_records : flush_bulk_tocsin_messages;
    send(gossip, list, (struct recipients){ .audience = audience });

    const struct recipients fallback = { .audience = audience, .fallback_only = true };
    bool needed = false;
    for (size_t i = 0; i < gossip->nodes_count && !needed; i++)
        needed = is_recipient(gossip, gossip->nodes[i], fallback);
    if (!needed)
        return;

    /* send() takes the items that are marked as bulk, so mark exactly those that went by UDP. */
    for (size_t i = 0; i < list->count; i++)
        list->items[i]->bulk = list->items[i]->in_packet;
    send(gossip, list, fallback);
}

/* Returns whether the node is sent packets under tocsin's keys. That includes recently dead nodes,
 * which may only be suspended or unreachable in one direction. */
static bool receives_tocsin_keys(const struct gossip *gossip, const struct node *node,
                                 enum audience audience)
{
    return in_audience(gossip, node, audience) && is_gossip_target(gossip, node, NULL);
}

/* Sends and clears a pending list of messages under tocsin's keys. They are not retransmitted. */
static void flush_tocsin_messages(struct gossip *gossip, struct pending_message_list *list,
                                  enum audience audience)
{
    size_t count = 0;
    struct node **targets = mem_alloc_array(gossip->nodes_count, sizeof(struct node *));
    bool reaches_all = true;
    for (size_t i = 0; i < gossip->nodes_count; i++) {
        if (receives_tocsin_keys(gossip, gossip->nodes[i], audience))
            targets[count++] = gossip->nodes[i];
        else if (is_gossip_target(gossip, gossip->nodes[i], NULL))
            reaches_all = false;
    }

    if (count > 0) {
        mark_bulk(gossip, list, packet_budget(gossip) - USER_OVERHEAD);
        flush_packets(gossip, list, targets, count, /*carries_records=*/reaches_all);
        flush_streams(gossip, list, audience);
    }

    mem_free(targets);
    pending_clear(list);
}

/* Sends the pending records under Alertmanager's keys and queues the small ones for retransmission.
 */
static void flush_records(struct gossip *gossip)
{
    struct pending_message_list *list = &gossip->broadcast.pending_records;
    struct node *targets[GOSSIP_DIRECT_MEMBERS];
    mark_bulk(gossip, list, GOSSIP_OVERSIZE_BYTES);
    size_t count = nodes_pick(gossip, GOSSIP_DIRECT_MEMBERS, is_other_member, NULL, targets);
    if (count > 0)
        flush_packets(gossip, list, targets, count, /*carries_records=*/false);

    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i]->bulk)
            continue;
        gossip_part_encode(new_message(gossip), list->items[i]->key, list->items[i]->data);
        struct queue_item *item =
            queue_put(&gossip->broadcast.user, /*subject=*/STR_EMPTY, buf_view(&gossip->message));
        if (count > 0)
            queue_sent(&gossip->broadcast.user, item, user_transmit_limit(gossip));
    }

    flush_streams(gossip, list, AUDIENCE_ALL);
    pending_clear(list);
}

static void flush_pending(struct gossip *gossip, struct gossip_timer *timer)
{
    (void)timer;
    gossip->broadcast.flushed_at = gossip->now;
    if (gossip->broadcast.pending_alerts.count > 0)
        flush_tocsin_messages(gossip, &gossip->broadcast.pending_alerts, AUDIENCE_SHARING);
    if (gossip->broadcast.pending_own.count > 0)
        flush_tocsin_messages(gossip, &gossip->broadcast.pending_own, AUDIENCE_TOCSIN);
    if (gossip->broadcast.pending_records.count > 0)
        flush_records(gossip);
    ASSERT(gossip->broadcast.pending_alerts.count == 0 &&
           gossip->broadcast.pending_own.count == 0 &&
           gossip->broadcast.pending_records.count == 0);
    gauge_set(&gossip->stats->messages_queued, (double)gossip->broadcast.user.count);
}

/* Returns the minimum time between flushes, which is longer while a member has a TCP backlog. */
static int64_t flush_gap_ms(const struct gossip *gossip)
{
    for (size_t i = 0; i < gossip->nodes_count; i++)
        if (outbox_backlog(gossip->nodes[i]) >= GOSSIP_OUTBOX_STREAMS)
            return GOSSIP_FLUSH_SLOW_MS;
    return GOSSIP_FLUSH_GAP_MS;
}

static void flush_soon(struct gossip *gossip)
{
    if (timer_is_armed(&gossip->broadcast.flush_timer.entry))
        return;
    mono_ms earliest = mono_add(gossip->broadcast.flushed_at, flush_gap_ms(gossip));
    gossip->broadcast.flush_timer.fire = flush_pending;
    timer_arm(&gossip->timers, &gossip->broadcast.flush_timer.entry,
              mono_max(earliest, gossip->now));
}

/* Returns whether the cluster is small and has an Alertmanager member. */
static bool relays_immediately(const struct gossip *gossip)
{
    bool has_alertmanager = false;
    for (size_t i = 0; i < gossip->nodes_count && !has_alertmanager; i++)
        has_alertmanager =
            is_other_member(gossip, gossip->nodes[i], NULL) && !gossip->nodes[i]->tocsin;
    return has_alertmanager && gossip->members_count <= GOSSIP_RELAY_MEMBERS;
}

void broadcast_submit(struct gossip *gossip, struct str key, struct str data, bool relay)
{
    if (key.n == 0 || key.n > GOSSIP_NAME_BYTES_MAX)
        return;

    /* The original sender has already sent such updates to every member that needs them. */
    if (relay && (data.n > GOSSIP_RELAY_BYTES_MAX || gossip_key_is_tocsin(key)))
        return;

    /* A relayed update normally waits for the gossip tick. */
    if (relay && !relays_immediately(gossip)) {
        gossip_part_encode(new_message(gossip), key, data);
        if (gossip->message.n <= GOSSIP_OVERSIZE_BYTES) {
            queue_put(&gossip->broadcast.user, /*subject=*/STR_EMPTY, buf_view(&gossip->message));
            if (gossip->broadcast.user.count > GOSSIP_QUEUE_MAX ||
                gossip->broadcast.user.bytes > GOSSIP_QUEUE_BYTES_MAX)
                counter_add(&gossip->stats->messages_pruned,
                            queue_prune(&gossip->broadcast.user, GOSSIP_QUEUE_PRUNE));
            gauge_set(&gossip->stats->messages_queued, (double)gossip->broadcast.user.count);
        } else {
            send_blob(gossip, (struct recipients){ .audience = AUDIENCE_ALL }, key, data);
        }
        return;
    }

    char text[WIRE_KEY_BYTES_MAX + 1];
    struct pending_message_list *const lists[] = {
        [AUDIENCE_ALL] = &gossip->broadcast.pending_records,
        [AUDIENCE_TOCSIN] = &gossip->broadcast.pending_own,
        [AUDIENCE_SHARING] = &gossip->broadcast.pending_alerts
    };
    struct pending_message_list *list = lists[audience_of(key)];
    pending_add(list, wire_key(gossip, key, text), data);
    if (list->count >= GOSSIP_QUEUE_MAX || list->bytes >= GOSSIP_QUEUE_BYTES_MAX) {
        timer_disarm(&gossip->timers, &gossip->broadcast.flush_timer.entry);
        flush_pending(gossip, &gossip->broadcast.flush_timer);
        return;
    }
    flush_soon(gossip);
}

void broadcast_send_direct(struct gossip *gossip, const struct gossip_event *event)
{
    struct node *node = node_find(gossip, event->name);
    if (!node || !gossip_key_is_tocsin(event->key) ||
        !receives_tocsin_keys(gossip, node, audience_of(event->key)))
        return;

    char text[WIRE_KEY_BYTES_MAX + 1];
    const struct str key = wire_key(gossip, event->key, text);
    gossip_part_encode(new_message(gossip), key, event->bytes);
    const bool in_packet = !event->reliable && gossip->message.n + 1 <= packet_budget(gossip);

    /* Use TCP instead of a packet, or in addition if the node does not respond to UDP. A dead node
     * has no outbox and can only be sent the packet. */
    if (node_is_member(node) && (!in_packet || node_needs_tcp(node))) {
        struct blob *blob = outbox_blob_new(gossip, key, event->bytes);
        if (blob) {
            outbox_put(gossip, node, blob);
            outbox_blob_release(gossip, blob);
        }
    }
    if (!in_packet)
        return;

    packet_parts_reset(&gossip->parts);
    packet_parts_add(&gossip->parts, MSG_USER, buf_view(&gossip->message));
    broadcast_send_parts(gossip, node->addr, /*crc=*/true);
}

/* ---- ticks ---- */

static void gossip_tick(struct gossip *gossip, struct gossip_timer *timer)
{
    (void)timer;
    gossip->broadcast.last_tick = gossip->now;
    send_queued(gossip);
    gauge_set(&gossip->stats->messages_queued, (double)gossip->broadcast.user.count);
}

/* The timer runs only while messages are queued, but ticks stay aligned to the interval. */
void broadcast_schedule_tick(struct gossip *gossip)
{
    int64_t interval = gossip->config.gossip_interval_ms,
            since = gossip->now.ms - gossip->broadcast.last_tick.ms;
    if (gossip->broadcast.membership.count + gossip->broadcast.user.count == 0 ||
        timer_is_armed(&gossip->broadcast.tick_timer.entry))
        return;
    ASSERT(since >= 0); /* Time never goes backwards. */
    timer_arm(&gossip->timers, &gossip->broadcast.tick_timer.entry,
              mono_add(gossip->broadcast.last_tick, interval * (since / interval + 1)));
}

static void prune_tick(struct gossip *gossip, struct gossip_timer *timer)
{
    gossip_timer_arm(&gossip->timers, timer, gossip->now, GOSSIP_PRUNE_MS);
    counter_add(&gossip->stats->messages_pruned,
                queue_prune(&gossip->broadcast.user, GOSSIP_QUEUE_PRUNE));
}

void broadcast_start(struct gossip *gossip)
{
    gossip->broadcast.tick_timer.fire = gossip_tick;
    gossip->broadcast.last_tick = gossip->now;
    gossip->broadcast.prune_timer.fire = prune_tick;
    gossip_timer_arm(&gossip->timers, &gossip->broadcast.prune_timer, gossip->now, GOSSIP_PRUNE_MS);

    /* Backdate the last flush, so that the first update does not wait. */
    gossip->broadcast.flushed_at = mono_add(gossip->now, -GOSSIP_FLUSH_GAP_MS);
}

void broadcast_deinit(struct gossip *gossip)
{
    pending_clear(&gossip->broadcast.pending_records);
    pending_clear(&gossip->broadcast.pending_alerts);
    pending_clear(&gossip->broadcast.pending_own);
    mem_free(gossip->broadcast.pending_records.items);
    mem_free(gossip->broadcast.pending_alerts.items);
    mem_free(gossip->broadcast.pending_own.items);
    queue_deinit(&gossip->broadcast.membership);
    queue_deinit(&gossip->broadcast.user);
}
