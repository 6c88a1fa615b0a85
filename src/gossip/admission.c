/* Verification of new nodes in a cluster that has neither encryption nor client certificates.
 *
 * In such a cluster, any host can announce thousands of forged members. Each would occupy a record,
 * lengthen the peer wait of notifications and be gossiped to all peers. Therefore only a few new
 * nodes are admitted without verification. The others are pinged at their announced address and
 * become members when they respond, one round trip later.
 *
 * - W1: config.unverified_burst nodes are admitted without a ping, plus one every
 *   UNVERIFIED_INTERVAL_MS. That is fewer than the failure detector removes in the same time.
 * - W2: A waiting node is not counted, gossiped or reported to the owner.
 * - W3: At most GOSSIP_WAITING_MAX nodes wait, and a further one evicts the oldest. The newest is
 *   pinged first, so that an earlier flood does not delay a real node.
 * - W4: A node that has no peers yet trusts the node list of the member that it joins.
 * - W5: Any host can also report that a member has left and then claim its name at another address.
 *   The old address is therefore pinged first. If it responds, the change is ignored.
 * - W6: A node that crashes and restarts at another address announces itself while its old record
 *   is still a member. That announcement is kept until the record fails, and is then verified as in
 *   W5. A successful probe of the old address discards it. This applies to every cluster. */
#include "gossip/gossip_int.h"

#define UNVERIFIED_INTERVAL_MS 10000
#define CHALLENGE_INTERVAL_MS  10
#define CHALLENGE_TIMEOUT_MS   5000
#define MOVE_PINGS             3 /* Several pings allow for packet loss. */

/* Decodes a stored alive message. The result points into the buffer. */
static struct msg_alive decode_stored(const struct buf *alive)
{
    struct msg_alive message;
    bool valid = msg_alive_decode(str_from(buf_view(alive), 1), &message);
    ASSERT(valid); /* This file encoded the message. */
    return message;
}

/* Frees a slot and keeps its buffer for reuse. */
static void clear_slot(struct gossip_admission *admission, struct unverified_node *slot)
{
    ASSERT(slot->alive.n || !slot->seq); /* A free slot has no outstanding ping. */
    if (slot->alive.n)
        map64_remove(&admission->by_name, slot->name_hash);
    buf_reset(&slot->alive);
    *slot = (struct unverified_node){ .alive = slot->alive };
}

/* Returns the newest waiting node that has not been pinged, or NULL. */
static struct unverified_node *next_to_challenge(struct gossip_admission *admission)
{
    for (size_t i = 1; i <= GOSSIP_WAITING_MAX; i++) {
        struct unverified_node *slot =
            &admission
                 ->waiting[(admission->next_slot + GOSSIP_WAITING_MAX - i) % GOSSIP_WAITING_MAX];
        if (slot->alive.n && !slot->seq)
            return slot;
    }
    return NULL;
}

/* Pings one waiting node and schedules the next ping. */
static void challenge_next(struct gossip *gossip, struct gossip_timer *timer)
{
    struct unverified_node *slot = next_to_challenge(&gossip->admission);
    struct gossip_addr addr;
    if (!slot)
        return;

    gossip_timer_arm(&gossip->timers, timer, gossip->now, CHALLENGE_INTERVAL_MS);
    struct msg_alive message = decode_stored(&slot->alive);
    bool valid = msg_addr(message.addr, message.port, gossip->config.advertise.port, &addr);
    ASSERT(valid); /* The address was validated on receipt. */
    slot->seq = ping_challenge(gossip, message.node, addr);
    slot->pinged_at = gossip->now;
}

/* Adds a node to the waiting ring, or renews its entry if its ping has timed out. */
static void enqueue_unverified(struct gossip *gossip, const struct msg_alive *message)
{
    struct gossip_admission *admission = &gossip->admission;
    uint64_t name_hash = str_hash(message->node, gossip->hash_seed);
    struct unverified_node *slot = map64_get(&admission->by_name, name_hash);
    if (slot && slot->seq && gossip->now.ms - slot->pinged_at.ms < CHALLENGE_TIMEOUT_MS)
        return; /* A ping is still outstanding. */

    if (!slot) {
        slot = &admission->waiting[admission->next_slot];
        admission->next_slot = (admission->next_slot + 1) % GOSSIP_WAITING_MAX;
        if (slot->alive.n)
            counter_add(&gossip->stats->nodes_rejected, 1);
    }

    clear_slot(admission, slot);
    slot->name_hash = name_hash;
    map64_put(&admission->by_name, name_hash, slot);
    ASSERT(admission->by_name.count <= GOSSIP_WAITING_MAX); /* W3 */
    msg_alive_encode(&slot->alive, message);

    if (!timer_is_armed(&admission->timer.entry))
        gossip_timer_arm(&gossip->timers, &admission->timer, gossip->now, /*delay_ms=*/0);
}

/* Returns whether reports about other nodes could be forged and must be verified. */
static bool needs_verification(const struct gossip *gossip)
{
    return gossip->config.unverified_burst != 0 && !gossip->seal.keyring &&
           !gossip->bypass_admission;
}

bool admission_allow_node(struct gossip *gossip, const struct msg_alive *message)
{
    ASSERT_SLOW(!node_find(gossip, message->node)); /* W2 */
    if (!needs_verification(gossip) ||
        token_bucket_consume(&gossip->admission.unverified_bucket, gossip->now,
                             UNVERIFIED_INTERVAL_MS, gossip->config.unverified_burst))
        return true;
    enqueue_unverified(gossip, message);
    return false;
}

/* Applies a stored alive message that has passed verification. */
static void apply_verified(struct gossip *gossip, const struct buf *alive)
{
    ASSERT(!gossip->bypass_admission);
    struct msg_alive message = decode_stored(alive);
    gossip->bypass_admission = true;
    members_alive(gossip, &message);
    gossip->bypass_admission = false;
}

/* ---- address changes (W5) ---- */

void admission_cancel_move(struct gossip *gossip, struct node *node)
{
    struct move *move = node->extra ? node->extra->move : NULL;
    if (!move)
        return;

    timer_disarm(&gossip->timers, &move->timer.entry);
    map64_remove(&gossip->admission.moves, move->seq);
    buf_deinit(&move->alive);
    mem_free(move);
    node->extra->move = NULL;
}

/* Pings the node's old address. After MOVE_PINGS pings without an ack, applies the address change.
 */
static void ping_old_address(struct gossip *gossip, struct gossip_timer *timer)
{
    struct move *move = container_of(timer, struct move, timer);
    struct node *node = move->node;
    ASSERT(node->extra->move == move);

    if (move->pings < MOVE_PINGS) {
        move->pings++;
        map64_remove(&gossip->admission.moves, move->seq);
        move->seq = ping_challenge(gossip, node_name(node), node->addr);
        map64_put(&gossip->admission.moves, move->seq, move);
        gossip_timer_arm(&gossip->timers, timer, gossip->now, gossip->config.probe_timeout_ms);
        return;
    }

    /* Applying the message frees the move, so take the message out of it first. */
    struct buf alive = move->alive;
    move->alive = (struct buf){ 0 };
    admission_cancel_move(gossip, node);
    apply_verified(gossip, &alive);
    buf_deinit(&alive);
}

void admission_defer_move(struct gossip *gossip, struct node *node, const struct msg_alive *message)
{
    admission_cancel_move(gossip, node);
    struct move *move = MEM_NEW(struct move);
    node_extra(node)->move = move;
    move->node = node;
    move->timer.fire = ping_old_address;
    msg_alive_encode(&move->alive, message);
}

void admission_resume_move(struct gossip *gossip, struct node *node)
{
    if (node->extra && node->extra->move)
        gossip_timer_arm(&gossip->timers, &node->extra->move->timer, gossip->now, /*delay_ms=*/0);
}

bool admission_allow_move(struct gossip *gossip, struct node *node, const struct msg_alive *message)
{
    ASSERT(!node_is_member(node)); /* W5 */
    struct node_extra *extra = node_extra(node);
    if (!needs_verification(gossip))
        return true;

    /* An earlier address change of this node is still being verified. */
    if (extra->move)
        return false;

    admission_defer_move(gossip, node, message);
    ping_old_address(gossip, &extra->move->timer);
    return false;
}

bool admission_ack(struct gossip *gossip, uint32_t seq)
{
    struct gossip_admission *admission = &gossip->admission;
    struct move *move = map64_get(&admission->moves, seq);
    if (move) {
        /* The node still responds at its old address, so the change is ignored (W5). */
        admission_cancel_move(gossip, move->node);
        return true;
    }

    for (size_t i = 0; admission->waiting && i < GOSSIP_WAITING_MAX; i++) {
        struct unverified_node *slot = &admission->waiting[i];
        if (!slot->seq || slot->seq != seq)
            continue;

        struct buf alive = slot->alive;
        map64_remove(&admission->by_name, slot->name_hash);
        *slot = (struct unverified_node){ 0 };
        apply_verified(gossip, &alive);
        buf_deinit(&alive);
        return true;
    }
    return false;
}

void admission_start(struct gossip *gossip)
{
    struct gossip_admission *admission = &gossip->admission;
    admission->timer.fire = challenge_next;
    if (gossip->config.unverified_burst)
        admission->waiting = mem_alloc_array(GOSSIP_WAITING_MAX, sizeof *admission->waiting);
}

void admission_deinit(struct gossip *gossip)
{
    struct gossip_admission *admission = &gossip->admission;
    for (size_t i = 0; admission->waiting && i < GOSSIP_WAITING_MAX; i++)
        buf_deinit(&admission->waiting[i].alive);
    mem_free(admission->waiting);
    map64_deinit(&admission->by_name);
    map64_deinit(&admission->moves);
}
