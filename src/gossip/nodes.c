/* The node table: storage, lookup and random selection of the records of known nodes.
 *
 * g->nodes holds every record, including that of the local node and those of nodes that recently
 * failed or left. g->by_name indexes the same records. The array is kept in random order, and the
 * failure detector probes it from front to back. This is the round-robin target selection of SWIM
 * (section 4.3), which bounds the time until a failed node is probed.
 *
 * Only members.c changes the state of a record. */
#include "gossip/gossip_int.h"

struct node *node_find(const struct gossip *g, struct str name)
{
    return map_get(&g->by_name, name);
}

struct node *node_by_addr(const struct gossip *g, struct gossip_addr addr)
{
    for (size_t i = 0; i < g->nodes_count; i++)
        if (node_is_member(g->nodes[i]) && gossip_addr_eq(g->nodes[i]->addr, addr))
            return g->nodes[i];
    return NULL;
}

struct node_extra *node_extra(struct node *n)
{
    if (!n->extra)
        n->extra = MEM_NEW(struct node_extra);
    return n->extra;
}

/* ---- order ---- */

static void put_at(struct gossip *g, size_t index, struct node *n)
{
    g->nodes[index] = n;
    n->at = (uint32_t)index;
}

/* Exchanges the record at `last` with a random one up to and including itself. If the records
 * before it were in uniformly random order, all of them are afterwards (Fisher and Yates). */
static void mix_in(struct gossip *g, size_t last)
{
    size_t other = (size_t)rng_below(&g->rng, last + 1);
    struct node *n = g->nodes[last];
    put_at(g, last, g->nodes[other]);
    put_at(g, other, n);
}

void nodes_shuffle(struct gossip *g)
{
    for (size_t i = 1; i < g->nodes_count; i++)
        mix_in(g, i);
}

static size_t gcd(size_t a, size_t b)
{
    return b == 0 ? a : gcd(b, a % b);
}

/* The walk begins at a random record and advances by a random stride that is coprime to the size of
 * the table, so it visits every record once. It therefore finds k nodes whenever k are eligible,
 * and it takes about k steps if most are. Any bias from the positions of the records ends with the
 * next shuffle. */
size_t members_pick(struct gossip *g, size_t k, node_filter *accept, const void *arg,
                    struct node **picked)
{
    const size_t size = g->nodes_count;
    size_t index = (size_t)rng_below(&g->rng, size), stride;
    do
        stride = 1 + (size_t)rng_below(&g->rng, size);
    while (gcd(size, stride) != 1);

    size_t count = 0;
    for (size_t visited = 0; visited < size && count < k; visited++) {
        if (accept(g, g->nodes[index], arg))
            picked[count++] = g->nodes[index];
        index += stride;
        if (index >= size)
            index -= size;
    }
    return count;
}

/* ---- records ---- */

struct node *node_add(struct gossip *g, struct str name)
{
    ASSERT(name.n <= GOSSIP_NAME_BYTES_MAX && g->nodes_count < GOSSIP_NODES_MAX);
    struct node *n = mem_alloc(sizeof *n + name.n);
    memcpy(n->name, name.p, name.n);
    n->name_bytes = (uint8_t)name.n;
    n->state = GOSSIP_GONE;
    map_put(&g->by_name, node_name(n), n);

    MEM_RESERVE(g->nodes, g->nodes_capacity, g->nodes_count + 1);
    g->nodes[g->nodes_count] = n;
    mix_in(g, g->nodes_count++);
    return n;
}

static void free_meta(const struct gossip *g, struct node *n)
{
    if (n == g->self || n->meta != g->self->meta)
        mem_free(n->meta);
}

void node_set_meta(struct gossip *g, struct node *n, struct str meta)
{
    /* Records that share the local node's metadata need their own copy before it changes. */
    for (size_t i = 0; n == g->self && n->meta && i < g->nodes_count; i++)
        if (g->nodes[i] != n && g->nodes[i]->meta == n->meta)
            g->nodes[i]->meta = mem_dup(n->meta, n->meta_bytes);

    free_meta(g, n);
    if (meta.n == 0)
        n->meta = NULL;
    else if (n != g->self && str_eq(meta, node_meta(g->self)))
        n->meta = g->self->meta;
    else
        n->meta = mem_dup(meta.p, meta.n);
    n->meta_bytes = u16_from_size(meta.n);

    const struct gossip_meta decoded = gossip_meta_decode(meta);
    n->tocsin = decoded.tocsin;
    n->sharing_group = gossip_meta_sharing_group(&decoded);
}

static void node_free(struct gossip *g, struct node *n)
{
    outbox_drop(g, n);
    admission_cancel_move(g, n);
    if (n->extra)
        mem_free(n->extra->suspicion);
    mem_free(n->extra);
    free_meta(g, n);
    mem_free(n);
}

/* Removes everything outside the table that refers to the node. */
static void forget(struct gossip *g, const struct node *n)
{
    const struct str name = node_name(n);
    map_remove(&g->by_name, name);
    queue_cancel(&g->membership, name);
    streams_forget_node(g, n);
    if (g->stats->alive_messages)
        metric_vec_remove(g->stats->alive_messages, &name);
    if (g->stats->pings_seconds)
        metric_vec_remove(g->stats->pings_seconds, &name);
}

void nodes_expire(struct gossip *g)
{
    ASSERT(g->probe.node == NULL);
    size_t kept = 0;
    for (size_t i = 0; i < g->nodes_count; i++) {
        struct node *n = g->nodes[i];
        if (n == g->self || node_is_member(n) || g->now.ms - n->changed.ms <= GOSSIP_TO_DEAD_MS) {
            put_at(g, kept++, n);
        } else {
            forget(g, n);
            node_free(g, n);
        }
    }
    g->nodes_count = kept;
}

void nodes_deinit(struct gossip *g)
{
    /* The local record goes last, because the others may share its metadata. */
    for (size_t i = 0; i < g->nodes_count; i++)
        if (g->nodes[i] != g->self)
            node_free(g, g->nodes[i]);
    if (g->self)
        node_free(g, g->self);

    mem_free(g->nodes);
    map_deinit(&g->by_name);
}
