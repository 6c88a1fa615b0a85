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
 * - W6: A node that crashes and restarts at another address announces itself while its old record is
 *   still a member. That announcement is kept until the record fails, and is then verified as in W5.
 *   A successful probe of the old address discards it. This applies to every cluster. */
#include "gossip/gossip_int.h"

#define UNVERIFIED_INTERVAL_MS 10000
#define CHALLENGE_INTERVAL_MS  10
#define CHALLENGE_TIMEOUT_MS   5000
#define MOVE_PINGS             3 /* Several pings allow for packet loss. */

/* Decodes a stored alive message. The result points into the buffer. */
static struct msg_alive decode_stored(const struct buf *alive)
{
    struct msg_alive m;
    bool valid = msg_alive_decode(str_from(buf_view(alive), 1), &m);
    ASSERT(valid); /* This file encoded the message. */
    return m;
}

/* Frees a slot and keeps its buffer for reuse. */
static void clear_slot(struct gossip_admission *admission, struct unverified_node *s)
{
    ASSERT(s->alive.n || !s->seq); /* A free slot has no outstanding ping. */
    if (s->alive.n)
        map64_remove(&admission->by_name, s->name);
    buf_reset(&s->alive);
    *s = (struct unverified_node){ .alive = s->alive };
}

/* Returns the newest waiting node that has not been pinged, or NULL. */
static struct unverified_node *next_to_challenge(struct gossip_admission *admission)
{
    for (size_t i = 1; i <= GOSSIP_WAITING_MAX; i++) {
        struct unverified_node *s =
            &admission->waiting[(admission->next + GOSSIP_WAITING_MAX - i) % GOSSIP_WAITING_MAX];
        if (s->alive.n && !s->seq)
            return s;
    }
    return NULL;
}

/* Pings one waiting node and schedules the next ping. */
static void challenge_next(struct gossip *g, struct gtimer *t)
{
    struct unverified_node *s = next_to_challenge(&g->admission);
    struct gossip_addr addr;
    if (!s)
        return;

    gtimer_in(&g->timers, t, g->now, CHALLENGE_INTERVAL_MS);
    struct msg_alive m = decode_stored(&s->alive);
    bool valid = msg_addr(m.addr, m.port, g->config.advertise.port, &addr);
    ASSERT(valid); /* The address was validated on receipt. */
    s->seq = ping_challenge(g, m.node, addr);
    s->pinged_at = g->now;
}

/* Adds a node to the waiting ring, or renews its entry if its ping has timed out. */
static void enqueue_unverified(struct gossip *g, const struct msg_alive *m)
{
    struct gossip_admission *admission = &g->admission;
    uint64_t name = str_hash(m->node, g->hash_seed);
    struct unverified_node *s = map64_get(&admission->by_name, name);
    if (s && s->seq && g->now.ms - s->pinged_at.ms < CHALLENGE_TIMEOUT_MS)
        return; /* A ping is still outstanding. */

    if (!s) {
        s = &admission->waiting[admission->next];
        admission->next = (admission->next + 1) % GOSSIP_WAITING_MAX;
        if (s->alive.n)
            counter_add(&g->stats->nodes_rejected, 1);
    }

    clear_slot(admission, s);
    s->name = name;
    map64_put(&admission->by_name, name, s);
    ASSERT(admission->by_name.count <= GOSSIP_WAITING_MAX); /* W3 */
    msg_alive_encode(&s->alive, m);

    if (!timer_is_armed(&admission->timer.entry))
        gtimer_in(&g->timers, &admission->timer, g->now, 0);
}

/* Returns whether reports about other nodes could be forged and must be verified. */
static bool needs_verification(const struct gossip *g)
{
    return g->config.unverified_burst != 0 && !g->seal.keyring && !g->bypass_admission;
}

bool admission_allow_node(struct gossip *g, const struct msg_alive *m)
{
    ASSERT_SLOW(!node_find(g, m->node)); /* W2 */
    if (!needs_verification(g) ||
        token_bucket_consume(&g->admission.unverified_bucket, g->now, UNVERIFIED_INTERVAL_MS,
                             g->config.unverified_burst))
        return true;
    enqueue_unverified(g, m);
    return false;
}

/* Applies a stored alive message that has passed verification. */
static void apply_verified(struct gossip *g, const struct buf *alive)
{
    ASSERT(!g->bypass_admission);
    struct msg_alive m = decode_stored(alive);
    g->bypass_admission = true;
    members_alive(g, &m);
    g->bypass_admission = false;
}

/* ---- address changes (W5) ---- */

void admission_cancel_move(struct gossip *g, struct node *n)
{
    struct move *move = n->extra ? n->extra->move : NULL;
    if (!move)
        return;

    timer_disarm(&g->timers, &move->timer.entry);
    map64_remove(&g->admission.moves, move->seq);
    buf_deinit(&move->alive);
    mem_free(move);
    n->extra->move = NULL;
}

/* Pings the node's old address. After MOVE_PINGS pings without an ack, applies the address change.
 */
static void ping_old_address(struct gossip *g, struct gtimer *t)
{
    struct move *move = container_of(t, struct move, timer);
    struct node *n = move->node;
    ASSERT(n->extra->move == move);

    if (move->pings < MOVE_PINGS) {
        move->pings++;
        map64_remove(&g->admission.moves, move->seq);
        move->seq = ping_challenge(g, node_name(n), n->addr);
        map64_put(&g->admission.moves, move->seq, move);
        gtimer_in(&g->timers, t, g->now, g->config.probe_timeout_ms);
        return;
    }

    struct buf alive = move->alive;
    move->alive = (struct buf){ 0 };
    admission_cancel_move(g, n);
    apply_verified(g, &alive);
    buf_deinit(&alive);
}

void admission_defer_move(struct gossip *g, struct node *n, const struct msg_alive *m)
{
    admission_cancel_move(g, n);
    struct move *move = node_extra(n)->move = MEM_NEW(struct move);
    move->node = n;
    move->timer.fire = ping_old_address;
    msg_alive_encode(&move->alive, m);
}

void admission_resume_move(struct gossip *g, struct node *n)
{
    if (n->extra && n->extra->move)
        gtimer_in(&g->timers, &n->extra->move->timer, g->now, 0);
}

bool admission_allow_move(struct gossip *g, struct node *n, const struct msg_alive *m)
{
    ASSERT(!node_is_member(n)); /* W5 */
    struct node_extra *extra = node_extra(n);
    if (!needs_verification(g))
        return true;
    if (extra->move)
        return false;

    admission_defer_move(g, n, m);
    ping_old_address(g, &extra->move->timer);
    return false;
}

bool admission_ack(struct gossip *g, uint32_t seq)
{
    struct gossip_admission *admission = &g->admission;
    struct move *move = map64_get(&admission->moves, seq);
    if (move) {
        admission_cancel_move(g, move->node);
        return true;
    }

    for (size_t i = 0; admission->waiting && i < GOSSIP_WAITING_MAX; i++) {
        struct unverified_node *s = &admission->waiting[i];
        if (!s->seq || s->seq != seq)
            continue;

        struct buf alive = s->alive;
        map64_remove(&admission->by_name, s->name);
        *s = (struct unverified_node){ 0 };
        apply_verified(g, &alive);
        buf_deinit(&alive);
        return true;
    }
    return false;
}

void admission_start(struct gossip *g)
{
    struct gossip_admission *admission = &g->admission;
    admission->timer.fire = challenge_next;
    if (g->config.unverified_burst)
        admission->waiting = mem_alloc_array(GOSSIP_WAITING_MAX, sizeof *admission->waiting);
}

void admission_deinit(struct gossip *g)
{
    struct gossip_admission *admission = &g->admission;
    for (size_t i = 0; admission->waiting && i < GOSSIP_WAITING_MAX; i++)
        buf_deinit(&admission->waiting[i].alive);
    mem_free(admission->waiting);
    map64_deinit(&admission->by_name);
    map64_deinit(&admission->moves);
}
