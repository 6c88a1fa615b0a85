/* The membership state machine: how reports about a node change the local record of that node.
 *
 * The protocol is SWIM (Das, Gupta and Motivala, 2002) with the suspicion timeouts of Lifeguard
 * (Dadgar, Phillips and Currey, 2018), in the variant that Alertmanager peers use.
 *
 *                        suspect              timeout, dead
 *     (unknown) --> ALIVE ------> SUSPECT -------------------> DEAD ---+
 *                     |              |                                 +--> (expired after 30 s)
 *                     +--------------+----- left -----------> GONE ---+
 *
 * A dead report also takes ALIVE directly to DEAD. An alive report with a higher incarnation number
 * takes every state back to ALIVE. Only a node itself increases its incarnation number, which it
 * does to refute a report about itself.
 *
 * Every input is first converted to a struct report, whether it is a gossip message, an entry of a
 * push/pull, a failed probe or an expired suspicion. apply() looks the report up in the table
 * `rules`. If the report is accepted, transition() updates the record and derives all effects from
 * the old and the new state. These invariants hold between steps:
 *
 * - g->members_count is the number of ALIVE and SUSPECT records.
 * - A record has a struct suspicion exactly while it is SUSPECT.
 * - The local record is ALIVE until members_leave(), and GONE from then on. */
#include "gossip/gossip_int.h"

#include "base/utf8.h"

#include <math.h>

/* The shortest suspicion in a cluster of up to ten nodes lasts this many probe intervals. */
#define SUSPICION_INTERVALS 4
/* A suspicion without confirmations lasts this many times as long as a fully confirmed one. */
#define SUSPICION_UNCONFIRMED_FACTOR 6
/* The longest time that a node waits for its leave message to be transmitted. */
#define LEAVE_TIMEOUT_MS 10000

/* A statement that a node was in a state at an incarnation. The strings are borrowed. */
struct report {
    enum gossip_state state;
    struct str name;
    uint32_t incarnation;
    struct str reporter; /* not for GOSSIP_ALIVE */

    /* Only for GOSSIP_ALIVE. */
    struct gossip_addr addr;
    struct str meta;
    const uint8_t *vsn; /* VSN_BYTES */
};

static void apply(struct gossip *g, const struct report *r);

/* Returns an alive report as a message that points into the report. */
static struct msg_alive alive_message(const struct report *r)
{
    return (struct msg_alive){ .node = r->name,
                               .incarnation = r->incarnation,
                               .addr = str_of((const char *)r->addr.ip, r->addr.ip_bytes),
                               .port = r->addr.port,
                               .meta = r->meta,
                               .vsn = str_of((const char *)r->vsn, VSN_BYTES) };
}

/* Queues the report for dissemination, in place of any earlier report about the node. */
static void broadcast(struct gossip *g, const struct report *r)
{
    if (r->state == GOSSIP_ALIVE) {
        struct msg_alive m = alive_message(r);
        msg_alive_encode(new_message(g), &m);
    } else {
        struct msg_failure m = { .node = r->name,
                                 .from = r->reporter,
                                 .incarnation = r->incarnation };
        msg_failure_encode(new_message(g), r->state == GOSSIP_SUSPECT ? MSG_SUSPECT : MSG_DEAD, &m);
    }
    queue_put(&g->membership, r->name, buf_view(&g->message));
}

/* ---- suspicion ---- */

int64_t suspicion_timeout_ms(size_t nodes, int64_t probe_interval_ms)
{
    /* Alertmanager truncates the logarithm to three decimals. */
    int64_t thousandths = nodes <= 10 ? 1000 : (int64_t)(1000 * log10((double)nodes));
    return SUSPICION_INTERVALS * probe_interval_ms * thousandths / 1000;
}

int64_t suspicion_duration_ms(int64_t shortest_ms, unsigned confirmations, unsigned wanted)
{
    if (confirmations >= wanted)
        return shortest_ms;

    /* This is the formula of Lifeguard's "local health aware suspicion". */
    double longest_ms = (double)shortest_ms * SUSPICION_UNCONFIRMED_FACTOR;
    double progress = log(confirmations + 1) / log(wanted + 1);
    return (int64_t)(longest_ms - (longest_ms - (double)shortest_ms) * progress);
}

static void suspicion_expired(struct gossip *g, struct gtimer *t)
{
    const struct suspicion *s = container_of(t, struct suspicion, timer);
    const struct node *n = s->node;
    effect_log(g, LOG_INFO,
               "Peer %.*s did not respond in time and is considered down (reporters: %u)",
               STR_ARG(node_name(n)), s->reporters_count);
    apply(g, &(struct report){ .state = GOSSIP_DEAD,
                               .name = node_name(n),
                               .incarnation = n->incarnation,
                               .reporter = g->config.name });
}

/* Counts a reporter of the suspicion and moves the deadline accordingly. Returns false, and changes
 * nothing, if this reporter is already counted or no further confirmation is wanted. */
static bool suspicion_add_reporter(struct gossip *g, struct suspicion *s, struct str reporter)
{
    if (s->reporters_count > s->confirmations_wanted)
        return false;

    const uint64_t hash = str_hash(reporter, g->hash_seed);
    for (unsigned i = 0; i < s->reporters_count; i++)
        if (s->reporters[i] == hash)
            return false;

    const unsigned confirmations = s->reporters_count; /* The first reporter confirms nothing. */
    s->reporters[s->reporters_count++] = hash;
    int64_t duration_ms =
        suspicion_duration_ms(s->shortest_ms, confirmations, s->confirmations_wanted);
    timer_arm(&g->timers, &s->timer.entry, mono_add(s->node->changed, duration_ms));
    return true;
}

static void suspicion_begin(struct gossip *g, struct node *n, struct str reporter)
{
    /* Confirmations can come from all nodes except the suspect and the first reporter. */
    const bool confirmable = g->nodes_count >= 2 + SUSPICION_CONFIRMATIONS;

    struct suspicion *s = node_extra(n)->suspicion = MEM_NEW(struct suspicion);
    s->timer.fire = suspicion_expired;
    s->node = n;
    s->shortest_ms = suspicion_timeout_ms(g->nodes_count, g->config.probe_interval_ms);
    s->confirmations_wanted = confirmable ? SUSPICION_CONFIRMATIONS : 0;
    suspicion_add_reporter(g, s, reporter);
}

static void suspicion_end(struct gossip *g, struct node *n)
{
    timer_disarm(&g->timers, &n->extra->suspicion->timer.entry);
    mem_free(n->extra->suspicion);
    n->extra->suspicion = NULL;
}

/* ---- actions ---- */

static struct gossip_effect *notify_owner(struct gossip *g, enum gossip_effect_kind kind,
                                          const struct node *n)
{
    struct gossip_effect *e = effect_add(g, kind);
    e->name = effect_bytes(g, node_name(n));
    e->bytes = effect_bytes(g, node_meta(n));
    e->addr = n->addr;
    e->tocsin = n->tocsin;
    e->is_self = n == g->self;
    return e;
}

/* Makes the record agree with the report and passes the report on. No other function changes the
 * state of a record. */
static void transition(struct gossip *g, struct node *n, const struct report *r)
{
    const enum gossip_state from = (enum gossip_state)n->state, to = r->state;
    const bool was_member = node_is_member(n);
    const bool moved = to == GOSSIP_ALIVE && !gossip_addr_eq(r->addr, n->addr);
    const bool meta_differs = to == GOSSIP_ALIVE && !str_eq(r->meta, node_meta(n));

    n->state = (uint8_t)to;
    n->incarnation = r->incarnation;
    if (to != from)
        n->changed = g->now;
    if (meta_differs)
        node_set_meta(g, n, r->meta);
    if (to == GOSSIP_ALIVE) {
        n->addr = r->addr;
        memcpy(n->vsn, r->vsn, VSN_BYTES);
        n->ended = false;
        admission_cancel_move(g, n);
    }
    broadcast(g, r);

    if (from == GOSSIP_SUSPECT)
        suspicion_end(g, n);
    if (to == GOSSIP_SUSPECT)
        suspicion_begin(g, n, r->reporter);

    if (!was_member && node_is_member(n)) {
        g->members_count++;
        notify_owner(g, GOSSIP_MEMBER_JOINED, n);
    } else if (was_member && !node_is_member(n)) {
        g->members_count--;
        outbox_drop(g, n);
        admission_resume_move(g, n);
        notify_owner(g, GOSSIP_MEMBER_LEFT, n)->dead = to == GOSSIP_DEAD && !n->ended;
    } else if (meta_differs) {
        notify_owner(g, GOSSIP_MEMBER_UPDATED, n);
    }
    gauge_set(&g->stats->members, (double)g->members_count);

    /* Either side may have missed updates while the node was unreachable. */
    if (to == GOSSIP_ALIVE && (from == GOSSIP_SUSPECT || from == GOSSIP_DEAD)) {
        stream_resync_node(g, n);
        if (!moved) /* Only a running node refutes its failure. */
            problem_check_address(g, r->name, r->addr);
    }
}

/* Adds a node that has no record, unless the table is full or the node must be verified first. */
static void admit(struct gossip *g, struct node *none, const struct report *r)
{
    (void)none;
    const struct msg_alive m = alive_message(r);
    if (g->nodes_count >= GOSSIP_NODES_MAX)
        counter_add(&g->stats->nodes_rejected, 1);
    else if (admission_allow_node(g, &m))
        transition(g, node_add(g, r->name), r);
}

/* Gives the name of a node that has failed or left to a new address, unless that must be verified first. */
static void relocate(struct gossip *g, struct node *n, const struct report *r)
{
    const struct msg_alive m = alive_message(r);
    if (admission_allow_move(g, n, &m))
        transition(g, n, r);
}

static void confirm(struct gossip *g, struct node *n, const struct report *r)
{
    if (suspicion_add_reporter(g, n->extra->suspicion, r->reporter))
        broadcast(g, r);
}

static void conflict(struct gossip *g, struct node *n, const struct report *r)
{
    char known[GOSSIP_ADDR_TEXT_MAX], reported[GOSSIP_ADDR_TEXT_MAX];
    const struct str known_text = gossip_addr_text(n->addr, known);
    const struct str reported_text = gossip_addr_text(r->addr, reported);
    counter_add(&g->stats->name_conflicts, 1);
    effect_log(g, LOG_WARN, "Peer name %.*s is in use at %.*s, ignoring the node at %.*s",
               STR_ARG(r->name), STR_ARG(known_text), STR_ARG(reported_text));
}

/* Handles a member's name at another address. Either two nodes have that name, or the member has
 * restarted there and its failure will be detected shortly. */
static void contest(struct gossip *g, struct node *n, const struct report *r)
{
    const struct msg_alive m = alive_message(r);
    conflict(g, n, r);
    admission_defer_move(g, n, &m);
}

/* Announces the local node with an incarnation above `previous`. The number saturates, because peers
 * ignore a node that announces incarnation 0. */
static void announce_self(struct gossip *g, uint32_t previous, struct str meta)
{
    transition(g, g->self,
               &(struct report){ .state = GOSSIP_ALIVE,
                                 .name = g->config.name,
                                 .incarnation = previous < UINT32_MAX ? previous + 1 : UINT32_MAX,
                                 .addr = g->config.advertise,
                                 .meta = meta,
                                 .vsn = vsn_own });
}

/* Overrides a report about the local node, unless it only repeats the node's own announcement. */
static void refute(struct gossip *g, struct node *self, const struct report *r)
{
    if (r->state == GOSSIP_ALIVE && r->incarnation == self->incarnation &&
        str_eq(r->meta, node_meta(self)) && memcmp(r->vsn, self->vsn, VSN_BYTES) == 0)
        return;

    announce_self(g, r->incarnation, node_meta(self));
    health_add(g, 1);
}

/* ---- rules ---- */

/* The first index of the table. The first four values are the states of another node's record. */
enum record_kind {
    RECORD_ALIVE = GOSSIP_ALIVE,
    RECORD_SUSPECT = GOSSIP_SUSPECT,
    RECORD_DEAD = GOSSIP_DEAD,
    RECORD_GONE = GOSSIP_GONE,
    RECORD_NONE,
    RECORD_SELF,
    RECORD_SELF_GONE,
    RECORD_KINDS
};

/* The second index of the table. */
enum report_kind {
    REPORT_ALIVE,
    REPORT_ELSEWHERE, /* alive at another address than the recorded one */
    REPORT_SUSPECT,
    REPORT_DOWN, /* dead or left */
    REPORT_KINDS
};

/* The incarnation number that a report needs, compared with the recorded one. */
enum freshness { ANY, SAME_OR_NEWER, NEWER };

/* A combination without an entry is ignored. */
static const struct rule {
    enum freshness needs;
    void (*action)(struct gossip *g, struct node *n, const struct report *r);
} rules[RECORD_KINDS][REPORT_KINDS] = {
    [RECORD_NONE][REPORT_ALIVE] = { NEWER, admit },

    [RECORD_ALIVE][REPORT_ALIVE] = { NEWER, transition },
    [RECORD_ALIVE][REPORT_ELSEWHERE] = { ANY, contest },
    [RECORD_ALIVE][REPORT_SUSPECT] = { SAME_OR_NEWER, transition },
    [RECORD_ALIVE][REPORT_DOWN] = { SAME_OR_NEWER, transition },

    [RECORD_SUSPECT][REPORT_ALIVE] = { NEWER, transition },
    [RECORD_SUSPECT][REPORT_ELSEWHERE] = { ANY, contest },
    [RECORD_SUSPECT][REPORT_SUSPECT] = { SAME_OR_NEWER, confirm },
    [RECORD_SUSPECT][REPORT_DOWN] = { SAME_OR_NEWER, transition },

    [RECORD_DEAD][REPORT_ALIVE] = { NEWER, transition },
    [RECORD_DEAD][REPORT_ELSEWHERE] = { ANY, relocate },

    [RECORD_GONE][REPORT_ALIVE] = { NEWER, transition },
    [RECORD_GONE][REPORT_ELSEWHERE] = { ANY, relocate },

    [RECORD_SELF][REPORT_ALIVE] = { SAME_OR_NEWER, refute },
    [RECORD_SELF][REPORT_ELSEWHERE] = { ANY, conflict },
    [RECORD_SELF][REPORT_SUSPECT] = { SAME_OR_NEWER, refute },
    [RECORD_SELF][REPORT_DOWN] = { SAME_OR_NEWER, refute },
};

static enum record_kind record_kind_of(const struct gossip *g, const struct node *n)
{
    if (!n)
        return RECORD_NONE;
    if (n == g->self)
        return n->state == GOSSIP_GONE ? RECORD_SELF_GONE : RECORD_SELF;
    return (enum record_kind)n->state;
}

static enum report_kind report_kind_of(const struct report *r, const struct node *n)
{
    if (r->state == GOSSIP_ALIVE)
        return n && !gossip_addr_eq(r->addr, n->addr) ? REPORT_ELSEWHERE : REPORT_ALIVE;
    return r->state == GOSSIP_SUSPECT ? REPORT_SUSPECT : REPORT_DOWN;
}

static void apply(struct gossip *g, const struct report *r)
{
    struct node *n = node_find(g, r->name);
    const struct rule *rule = &rules[record_kind_of(g, n)][report_kind_of(r, n)];
    const int64_t lead = (int64_t)r->incarnation - (n ? n->incarnation : 0);

    /* A report that is far ahead is forged. It could use up the node's incarnation numbers, and the
     * node would be unable to refute it. */
    if (n && lead > GOSSIP_INCARNATIONS_MAX)
        return;

    if (rule->action && (rule->needs == ANY || lead >= (rule->needs == NEWER ? 1 : 0)))
        rule->action(g, n, r);
}

/* ---- protocol versions ---- */

/* A Vsn field holds two triples (oldest understood, newest understood, in use): one for the
 * membership protocol and one for the messages of the application. */
enum { VSN_OLDEST, VSN_NEWEST, VSN_IN_USE, VSN_TRIPLE };

/* What a set of nodes understands in common and what it uses, for each of the two triples. */
struct versions {
    struct version_range {
        uint8_t low, high;
    } understood[2], used[2];
};
#define VERSIONS_EMPTY                                                                             \
    ((struct versions){ .understood = { { 0, UINT8_MAX }, { 0, UINT8_MAX } },                      \
                        .used = { { UINT8_MAX, 0 }, { UINT8_MAX, 0 } } })

/* Adds a node to the set. Only nodes that are alive restrict the understood range. */
static void versions_add(struct versions *v, const uint8_t *vsn, int64_t state)
{
    for (size_t i = 0; i < 2; i++, vsn += VSN_TRIPLE) {
        struct version_range *understood = &v->understood[i], *used = &v->used[i];
        if (vsn[VSN_IN_USE] < used->low)
            used->low = vsn[VSN_IN_USE];
        if (vsn[VSN_IN_USE] > used->high)
            used->high = vsn[VSN_IN_USE];

        if (state == GOSSIP_ALIVE && vsn[VSN_OLDEST] > understood->low)
            understood->low = vsn[VSN_OLDEST];
        if (state == GOSSIP_ALIVE && vsn[VSN_NEWEST] < understood->high)
            understood->high = vsn[VSN_NEWEST];
    }
}

static bool versions_agree(const struct versions *v)
{
    for (size_t i = 0; i < 2; i++)
        if (v->used[i].low < v->understood[i].low || v->used[i].high > v->understood[i].high)
            return false;
    return true;
}

/* ---- messages ---- */

/* Counts only nodes that have a record, which bounds the number of series. */
static void count_alive_message(struct gossip *g, struct str name)
{
    if (g->stats->alive_messages && node_find(g, name))
        counter_add(metric_vec_counter(g->stats->alive_messages, &name), 1);
}

void members_alive(struct gossip *g, const struct msg_alive *m)
{
    struct report r = { .state = GOSSIP_ALIVE,
                        .name = m->node,
                        .incarnation = m->incarnation,
                        .meta = m->meta,
                        .vsn = (const uint8_t *)m->vsn.p };
    if (m->node.n == 0 || m->node.n > GOSSIP_NAME_BYTES_MAX || !utf8_valid(m->node) ||
        m->meta.n > GOSSIP_META_BYTES_MAX || m->vsn.n < VSN_BYTES ||
        !msg_addr(m->addr, m->port, g->config.advertise.port, &r.addr))
        return;

    /* A record with incompatible versions would make peers reject every push/pull that lists it. */
    struct versions pair = VERSIONS_EMPTY;
    versions_add(&pair, vsn_own, GOSSIP_ALIVE);
    versions_add(&pair, r.vsn, GOSSIP_ALIVE);
    if (!versions_agree(&pair))
        return;

    apply(g, &r);
    count_alive_message(g, m->node);
}

static void apply_message(struct gossip *g, enum gossip_state state, const struct msg_failure *m)
{
    if (m->from.n <= GOSSIP_NAME_BYTES_MAX)
        apply(g, &(struct report){ .state = state,
                                   .name = m->node,
                                   .incarnation = m->incarnation,
                                   .reporter = m->from });
}

void members_suspect(struct gossip *g, const struct msg_failure *m)
{
    apply_message(g, GOSSIP_SUSPECT, m);
}

void members_dead(struct gossip *g, const struct msg_failure *m)
{
    /* The protocol has no leave message. A node that leaves reports itself as dead. */
    apply_message(g, str_eq(m->from, m->node) ? GOSSIP_GONE : GOSSIP_DEAD, m);
}

void members_rejected(struct gossip *g, struct gossip_addr addr)
{
    for (size_t i = 0; i < g->nodes_count; i++) {
        struct node *n = g->nodes[i];

        /* The owner learns this later from the GOSSIP_MEMBER_LEFT effect. */
        if (n != g->self && gossip_addr_eq(n->addr, addr))
            n->ended = true;
    }
}

/* ---- push/pull ---- */

void members_encode(const struct gossip *g, struct buf *out)
{
    for (size_t i = 0; i < g->nodes_count; i++) {
        const struct node *n = g->nodes[i];
        msg_node_encode(out, &(struct msg_node){ .name = node_name(n),
                                                 .state = n->state,
                                                 .incarnation = n->incarnation,
                                                 .addr = node_ip(n),
                                                 .port = n->addr.port,
                                                 .meta = node_meta(n),
                                                 .vsn = str_of((const char *)n->vsn, VSN_BYTES) });
    }
}

/* Decodes the first entry of a node list and removes it from *list. Returns false at the end. */
static bool next_entry(struct str *list, struct msg_node *entry)
{
    size_t used;
    if (list->n == 0 || msg_node_decode(*list, entry, &used) != MSG_OK)
        return false;
    *list = str_from(*list, used);
    return true;
}

bool members_compatible(const struct gossip *g, struct str nodes, const char **why)
{
    struct versions all = VERSIONS_EMPTY;
    for (size_t i = 0; i < g->nodes_count; i++)
        versions_add(&all, g->nodes[i]->vsn, g->nodes[i]->state);

    for (struct msg_node entry; next_entry(&nodes, &entry);) {
        if (entry.vsn.n < VSN_BYTES) {
            *why = "a node has no protocol version";
            return false;
        }
        versions_add(&all, (const uint8_t *)entry.vsn.p, entry.state);
    }

    *why = "protocol versions have no common range";
    return versions_agree(&all);
}

void members_merge(struct gossip *g, struct str nodes)
{
    for (struct msg_node entry; next_entry(&nodes, &entry);) {
        struct report r = { .name = entry.name, .incarnation = entry.incarnation };
        switch (entry.state) {
        case GOSSIP_ALIVE:
            members_alive(g, &(struct msg_alive){ .node = entry.name,
                                                  .incarnation = entry.incarnation,
                                                  .addr = entry.addr,
                                                  .port = entry.port,
                                                  .meta = entry.meta,
                                                  .vsn = entry.vsn });
            continue;
        case GOSSIP_SUSPECT:
        case GOSSIP_DEAD:
            /* The peer may have been partitioned from the node, so the node gets time to refute. */
            r.state = GOSSIP_SUSPECT;
            r.reporter = g->config.name;
            break;
        case GOSSIP_GONE:
            r.state = GOSSIP_GONE;
            r.reporter = entry.name;
            break;
        default:
            continue;
        }
        apply(g, &r);
    }
}

/* ---- joining and leaving ---- */

void members_start(struct gossip *g)
{
    g->self = node_add(g, g->config.name);
    announce_self(g, 0, g->config.meta);
    count_alive_message(g, g->config.name);
}

void members_set_meta(struct gossip *g, struct str meta)
{
    ASSERT(meta.n <= GOSSIP_META_BYTES_MAX);
    if (!g->started) {
        g->config.meta = arena_str(&g->texts, meta);
        return;
    }

    if (g->self->state == GOSSIP_GONE || str_eq(meta, node_meta(g->self)))
        return;
    announce_self(g, g->self->incarnation, meta);

    /* The announcement travels by UDP. */
    for (size_t i = 0; i < g->nodes_count; i++)
        if (g->nodes[i]->state == GOSSIP_ALIVE && node_needs_tcp(g->nodes[i]))
            stream_resync_node(g, g->nodes[i]);
}

static void finish_leave(struct gossip *g, struct gtimer *t)
{
    timer_disarm(&g->timers, &t->entry);
    effect_add(g, GOSSIP_LEFT);
}

void members_leave(struct gossip *g)
{
    if (g->self->state == GOSSIP_GONE)
        return;

    transition(g, g->self,
               &(struct report){ .state = GOSSIP_GONE,
                                 .name = g->config.name,
                                 .incarnation = g->self->incarnation,
                                 .reporter = g->config.name });
    g->leave_timer.fire = finish_leave;
    gtimer_in(&g->timers, &g->leave_timer, g->now, LEAVE_TIMEOUT_MS);
}

void members_poll_leave(struct gossip *g)
{
    if (timer_is_armed(&g->leave_timer.entry) &&
        (g->members_count == 0 || !queue_has(&g->membership, g->config.name)))
        finish_leave(g, &g->leave_timer);
}
