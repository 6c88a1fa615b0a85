/* Per-member queues for user messages that are sent over TCP, which are oversized messages and
 * bursts.
 *
 * A message is encoded once into a blob that all recipients share. Each member's blobs are started
 * in order, on at most GOSSIP_OUTBOX_STREAMS concurrent connections. A slow or unreachable member
 * therefore delays no other member and costs only a bounded queue. Alertmanager instead has one
 * worker that waits for all members.
 *
 * - O1: Each outbox entry and each stream holds one reference to its blob. The last release frees
 *   it.
 * - O2: An outbox holds at most GOSSIP_OUTBOX_MAX blobs, and all blobs together at most
 *   GOSSIP_OUTBOX_BYTES_MAX bytes. Further messages are dropped and counted. tocsin's own messages can
 *   have a lower limit per member, because a flood of alerts would fill the outbox of a stalled one.
 *
 * As in Alertmanager, there are no retries. A later push/pull repairs a dropped or failed message.
 */
#include "gossip/gossip_int.h"

static void count_dropped(struct gossip *g, struct str key)
{
    counter_add(gossip_key_is_own(key) ? &g->stats->outbox_dropped
                                       : stats_by_key(g->stats->oversized_dropped, key),
                1);
}

struct blob *blob_new(struct gossip *g, struct str key, struct str data)
{
    size_t n = key.n + data.n;
    if (n > GOSSIP_STATE_BYTES_MAX || g->blob_bytes + n > GOSSIP_OUTBOX_BYTES_MAX) {
        count_dropped(g, key);
        return NULL;
    }

    struct buf part = { 0 }, plain = { 0 };
    gossip_part_encode(&part, key, data);
    msg_user_header_encode(&plain, part.n);
    buf_str(&plain, buf_view(&part));
    buf_deinit(&part);

    struct blob *b = mem_alloc(sizeof *b + key.n);
    char *p = (char *)(b + 1);
    memcpy(p, key.p, key.n);
    b->key = str_of(p, key.n);
    b->refs = 1;
    stream_seal(&g->seal, &g->scratch, &b->bytes, buf_view(&plain), true);
    buf_deinit(&plain);
    g->blob_bytes += b->bytes.n;
    return b;
}

void blob_release(struct gossip *g, struct blob *b)
{
    ASSERT(b->refs > 0);
    if (--b->refs > 0)
        return;
    ASSERT(g->blob_bytes >= b->bytes.n);
    g->blob_bytes -= b->bytes.n;
    buf_deinit(&b->bytes);
    mem_free(b);
}

size_t outbox_backlog(const struct node *n)
{
    return n->extra ? n->extra->outbox.count + n->extra->outbox.streams : 0;
}

static void drop_first(struct gossip *g, struct outbox *o)
{
    ASSERT(o->count > 0);
    blob_release(g, o->ring[o->head]);
    o->head = (o->head + 1) % GOSSIP_OUTBOX_MAX;
    o->count--;
}

/* Starts transfers of queued messages until a stream limit is reached. */
static void drain(struct gossip *g, struct node *n)
{
    struct outbox *o = &n->extra->outbox;
    while (o->count > 0 && o->streams < GOSSIP_OUTBOX_STREAMS) {
        if (!stream_open_user(g, n, o->ring[o->head]))
            return; /* Too many streams are open. Draining resumes when one ends. */
        o->streams++;
        drop_first(g, o);
    }
}

static bool exceeds_backlog(const struct gossip *g, const struct outbox *o, const struct blob *b)
{
    if (!g->config.backlog_bytes_max || !gossip_key_is_own(b->key))
        return false;

    size_t bytes = 0;
    for (size_t i = 0; i < o->count; i++)
        bytes += o->ring[(o->head + i) % GOSSIP_OUTBOX_MAX]->bytes.n;
    return bytes > g->config.backlog_bytes_max;
}

void outbox_put(struct gossip *g, struct node *n, struct blob *b)
{
    ASSERT(n != g->self && node_is_member(n));
    struct outbox *o = &node_extra(n)->outbox;
    if (o->count == GOSSIP_OUTBOX_MAX || exceeds_backlog(g, o, b)) {
        count_dropped(g, b->key);
        return;
    }

    if (!o->ring)
        o->ring = mem_alloc_array(GOSSIP_OUTBOX_MAX, sizeof(struct blob *));
    ASSERT(b->refs > 0); /* O1: the caller holds a reference. */
    o->ring[(o->head + o->count++) % GOSSIP_OUTBOX_MAX] = b;
    b->refs++;
    drain(g, n);
}

void outbox_sent(struct gossip *g, struct node *n, struct blob *b, bool ok, int64_t ms)
{
    struct outbox *o = &n->extra->outbox;
    ASSERT(o->streams > 0 && o->streams <= GOSSIP_OUTBOX_STREAMS);
    o->streams--;

    if (!gossip_key_is_own(b->key)) {
        counter_add(
            stats_by_key(ok ? g->stats->oversized_sent : g->stats->oversized_failed, b->key), 1);
        if (ok && g->stats->oversize_seconds)
            histogram_observe(metric_vec_histogram(g->stats->oversize_seconds, &b->key),
                              (double)ms / 1000.0);
    }

    drain(g, n);

    /* Other members may have been blocked by the global stream limit. */
    if (g->user_streams + 1 >= GOSSIP_DIALS_MAX)
        for (size_t i = 0; i < g->nodes_count; i++)
            if (g->nodes[i]->extra && g->nodes[i]->extra->outbox.count > 0)
                drain(g, g->nodes[i]);
}

void outbox_drop(struct gossip *g, struct node *n)
{
    if (!n->extra)
        return;
    struct outbox *o = &n->extra->outbox;
    while (o->count > 0)
        drop_first(g, o);
    mem_free(o->ring);
    o->ring = NULL;
}
