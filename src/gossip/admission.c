/* New names in a mesh without a secret. Anybody can say that there are 8,000 more members; each would take a place in the
 * list, a turn before every notification, and a packet to everyone else. So only a few are taken at their word. The others
 * are asked (a ping to the address they are said to have) and become members with their answer, a round trip later.
 *
 * W1  `at_word` names are taken unasked, and one more every AT_WORD_EVERY_MS: fewer than the probes find out in that time.
 * W2  Who waits is known to nobody else: it is neither counted nor passed on nor announced to the owner.
 * W3  At most GOSSIP_WAITING_MAX wait; a further one takes the place of the one that came first. The newest is asked first,
 *     so that a real node is not kept waiting by a crowd that came before it.
 * W4  Who knows nobody yet believes the list of the member that it joins.
 * W5  Anybody can also say that a member has left, and then be it elsewhere. So its old address is asked first: whoever still
 *     answers there under its name has not left, and keeps it. */
#include "gossip/gossip_int.h"

#define AT_WORD_EVERY_MS 10000
#define ASK_EVERY_MS     10
#define ANSWER_MS        5000
#define MOVE_PINGS       3 /* one may get lost */

/* The alive message that was kept. */
static struct msg_alive kept(const struct buf *alive)
{
    struct msg_alive m;
    bool whole = msg_alive_decode(str_from(buf_view(alive), 1), &m);
    ASSERT(whole); /* it is of our own encoding */
    return m;
}

/* Keeps the memory of its message for the next one. */
static void drop(struct strangers *w, struct stranger *s)
{
    ASSERT(s->alive.n || !s->seq); /* a free place waits for no answer */
    if (s->alive.n)
        map64_remove(&w->by_name, s->name);
    buf_reset(&s->alive);
    *s = (struct stranger){ .alive = s->alive };
}

/* The newest of those that were not asked yet. */
static struct stranger *next_to_ask(struct strangers *w)
{
    for (size_t i = 1; i <= GOSSIP_WAITING_MAX; i++) {
        struct stranger *s = &w->waiting[(w->next + GOSSIP_WAITING_MAX - i) % GOSSIP_WAITING_MAX];
        if (s->alive.n && !s->seq)
            return s;
    }
    return NULL;
}

static void ask(struct gossip *g, struct gtimer *t)
{
    struct stranger *s = next_to_ask(&g->strangers);
    struct gossip_addr addr;
    if (!s)
        return;
    gtimer_in(&g->timers, t, g->now, ASK_EVERY_MS);
    struct msg_alive m = kept(&s->alive);
    bool whole = msg_addr(m.addr, m.port, g->config.advertise.port, &addr);
    ASSERT(whole); /* it was when it came */
    s->seq = ping_challenge(g, m.node, addr);
    s->asked = g->now;
}

static void wait_for_answer(struct gossip *g, const struct msg_alive *m)
{
    struct strangers *w = &g->strangers;
    uint64_t name = str_hash(m->node, g->hash_seed);
    struct stranger *s = map64_get(&w->by_name, name);
    if (s && s->seq && g->now.ms - s->asked.ms < ANSWER_MS)
        return; /* it has its chance */
    if (!s) {
        s = &w->waiting[w->next];
        w->next = (w->next + 1) % GOSSIP_WAITING_MAX;
        if (s->alive.n)
            counter_add(&g->stats->nodes_refused, 1);
    }
    drop(w, s);
    s->name = name;
    map64_put(&w->by_name, name, s);
    ASSERT(w->by_name.count <= GOSSIP_WAITING_MAX); /* W3 */
    msg_alive_encode(&s->alive, m);
    if (!timer_is_armed(&w->timer.entry))
        gtimer_in(&g->timers, &w->timer, g->now, 0);
}

/* Without a secret, and once the node knows somebody, what is said of others may be a lie. */
static bool may_be_lied_to(const struct gossip *g)
{
    return g->config.at_word != 0 && !g->seal.keyring && !g->believing;
}

bool strangers_admit(struct gossip *g, const struct msg_alive *m)
{
    ASSERT_SLOW(!node_find(g, m->node)); /* W2 */
    if (!may_be_lied_to(g) ||
        ration_take(&g->strangers.words, g->now, AT_WORD_EVERY_MS, g->config.at_word))
        return true;
    wait_for_answer(g, m);
    return false;
}

static void believe(struct gossip *g, const struct buf *alive)
{
    ASSERT(!g->believing);
    struct msg_alive m = kept(alive);
    g->believing = true;
    members_alive(g, &m);
    g->believing = false;
}

/* ---- W5 --------------------------------------------------------------------------------------------------------------- */

void strangers_move_over(struct gossip *g, struct node *n)
{
    struct move *move = n->extra ? n->extra->move : NULL;
    if (!move)
        return;
    timer_disarm(&g->timers, &move->timer.entry);
    map64_remove(&g->strangers.moves, move->seq);
    buf_deinit(&move->alive);
    mem_free(move);
    n->extra->move = NULL;
}

static void ask_old_address(struct gossip *g, struct gtimer *t)
{
    struct move *move = container_of(t, struct move, timer);
    struct node *n = move->node;
    ASSERT(n->extra->move == move);
    if (move->pings < MOVE_PINGS) {
        move->pings++;
        map64_remove(&g->strangers.moves, move->seq);
        move->seq = ping_challenge(g, node_name(n), n->addr);
        map64_put(&g->strangers.moves, move->seq, move);
        gtimer_in(&g->timers, t, g->now, g->config.probe_timeout_ms);
        return;
    }
    struct buf alive = move->alive;
    move->alive = (struct buf){ 0 };
    strangers_move_over(g, n);
    believe(g, &alive);
    buf_deinit(&alive);
}

bool strangers_let_move(struct gossip *g, struct node *n, const struct msg_alive *m)
{
    ASSERT(n->state == GOSSIP_GONE); /* W5 */
    struct node_extra *extra = node_extra(n);
    if (!may_be_lied_to(g))
        return true;
    if (extra->move)
        return false;
    struct move *move = extra->move = MEM_NEW(struct move);
    move->node = n;
    move->timer.fire = ask_old_address;
    msg_alive_encode(&move->alive, m);
    ask_old_address(g, &move->timer);
    return false;
}

bool strangers_ack(struct gossip *g, uint32_t seq)
{
    struct strangers *w = &g->strangers;
    struct move *move = map64_get(&w->moves, seq);
    if (move) {
        strangers_move_over(g, move->node);
        return true;
    }
    for (size_t i = 0; w->waiting && i < GOSSIP_WAITING_MAX; i++) {
        struct stranger *s = &w->waiting[i];
        if (!s->seq || s->seq != seq)
            continue;
        struct buf alive = s->alive;
        map64_remove(&w->by_name, s->name);
        *s = (struct stranger){ 0 };
        believe(g, &alive);
        buf_deinit(&alive);
        return true;
    }
    return false;
}

void strangers_start(struct gossip *g)
{
    struct strangers *w = &g->strangers;
    w->timer.fire = ask;
    if (g->config.at_word)
        w->waiting = mem_alloc_array(GOSSIP_WAITING_MAX, sizeof *w->waiting);
}

void strangers_deinit(struct gossip *g)
{
    struct strangers *w = &g->strangers;
    for (size_t i = 0; w->waiting && i < GOSSIP_WAITING_MAX; i++)
        buf_deinit(&w->waiting[i].alive);
    mem_free(w->waiting);
    map64_deinit(&w->by_name);
    map64_deinit(&w->moves);
}
