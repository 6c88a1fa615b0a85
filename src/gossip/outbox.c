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
 *   GOSSIP_OUTBOX_BYTES_MAX bytes. Further messages are dropped and counted. tocsin's own messages
 *   can have a lower limit per member, because a flood of alerts would fill the outbox of a stalled
 *   one.
 *
 * As in Alertmanager, there are no retries. A later push/pull repairs a dropped or failed
 * message. */
#include "gossip/gossip_int.h"

static void count_dropped(struct gossip *gossip, struct str key)
{
    counter_add(gossip_key_is_tocsin(key)
                    ? &gossip->stats->outbox_dropped
                    : gossip_stats_by_key(gossip->stats->oversized_dropped, key),
                1);
}

struct blob *outbox_blob_new(struct gossip *gossip, struct str key, struct str data)
{
    size_t size = key.n + data.n;
    if (size > GOSSIP_STATE_BYTES_MAX || gossip->tcp.blob_bytes + size > GOSSIP_OUTBOX_BYTES_MAX) {
        count_dropped(gossip, key);
        return NULL;
    }

    struct buf part = { 0 }, plain = { 0 };
    gossip_part_encode(&part, key, data);
    msg_user_header_encode(&plain, part.n);
    buf_str(&plain, buf_view(&part));
    buf_deinit(&part);

    struct blob *blob = mem_alloc(sizeof *blob + key.n);
    char *key_copy = (char *)(blob + 1);
    memcpy(key_copy, key.p, key.n);
    blob->key = str_of(key_copy, key.n);
    refcount_init(&blob->refs);
    packet_seal_stream(&gossip->seal, &gossip->scratch, &blob->bytes, buf_view(&plain),
                       /*opening=*/true);
    buf_deinit(&plain);
    gossip->tcp.blob_bytes += blob->bytes.n;
    return blob;
}

void outbox_blob_release(struct gossip *gossip, struct blob *blob)
{
    if (!refcount_release(&blob->refs))
        return;
    ASSERT(gossip->tcp.blob_bytes >= blob->bytes.n);
    gossip->tcp.blob_bytes -= blob->bytes.n;
    buf_deinit(&blob->bytes);
    mem_free(blob);
}

size_t outbox_backlog(const struct node *node)
{
    return node->extra ? node->extra->outbox.count + node->extra->outbox.streams : 0;
}

static void drop_first(struct gossip *gossip, struct outbox *outbox)
{
    ASSERT(outbox->count > 0);
    outbox_blob_release(gossip, outbox->ring[outbox->head]);
    outbox->head = (outbox->head + 1) % GOSSIP_OUTBOX_MAX;
    outbox->count--;
}

/* Starts transfers of queued messages until a stream limit is reached. */
static void drain(struct gossip *gossip, struct node *node)
{
    struct outbox *outbox = &node->extra->outbox;
    while (outbox->count > 0 && outbox->streams < GOSSIP_OUTBOX_STREAMS) {
        if (!stream_open_user(gossip, node, outbox->ring[outbox->head]))
            return; /* Too many streams are open. Draining resumes when one ends. */
        outbox->streams++;
        drop_first(gossip, outbox);
    }
}

/* Returns whether the blob must be dropped because too many bytes wait for the member. This limit
 * does not apply to Alertmanager's keys (O2). */
static bool exceeds_backlog(const struct gossip *gossip, const struct outbox *outbox,
                            const struct blob *blob)
{
    if (!gossip->config.backlog_bytes_max || !gossip_key_is_tocsin(blob->key))
        return false;

    size_t bytes = 0;
    for (size_t i = 0; i < outbox->count; i++)
        bytes += outbox->ring[(outbox->head + i) % GOSSIP_OUTBOX_MAX]->bytes.n;
    return bytes > gossip->config.backlog_bytes_max;
}

void outbox_put(struct gossip *gossip, struct node *node, struct blob *blob)
{
    ASSERT(node != gossip->self && node_is_member(node));
    struct outbox *outbox = &node_extra(node)->outbox;
    if (outbox->count == GOSSIP_OUTBOX_MAX || exceeds_backlog(gossip, outbox, blob)) {
        count_dropped(gossip, blob->key);
        return;
    }

    if (!outbox->ring)
        outbox->ring = mem_alloc_array(GOSSIP_OUTBOX_MAX, sizeof(struct blob *));
    refcount_retain(&blob->refs); /* O1 */
    outbox->ring[(outbox->head + outbox->count) % GOSSIP_OUTBOX_MAX] = blob;
    outbox->count++;
    drain(gossip, node);
}

void outbox_sent(struct gossip *gossip, struct node *node, struct blob *blob, bool ok,
                 int64_t elapsed_ms)
{
    struct outbox *outbox = &node->extra->outbox;
    ASSERT(outbox->streams > 0 && outbox->streams <= GOSSIP_OUTBOX_STREAMS);
    outbox->streams--;

    if (!gossip_key_is_tocsin(blob->key)) {
        counter_add(gossip_stats_by_key(ok ? gossip->stats->oversized_sent
                                           : gossip->stats->oversized_failed,
                                        blob->key),
                    1);
        if (ok && gossip->stats->oversize_seconds)
            histogram_observe(metric_vec_histogram(gossip->stats->oversize_seconds, &blob->key),
                              (double)elapsed_ms / 1000.0);
    }

    drain(gossip, node);

    /* Other members may have been blocked by the global stream limit. */
    if (gossip->tcp.user_streams + 1 >= GOSSIP_DIALS_MAX)
        for (size_t i = 0; i < gossip->nodes_count; i++)
            if (gossip->nodes[i]->extra && gossip->nodes[i]->extra->outbox.count > 0)
                drain(gossip, gossip->nodes[i]);
}

void outbox_drop(struct gossip *gossip, struct node *node)
{
    if (!node->extra)
        return;
    struct outbox *outbox = &node->extra->outbox;
    while (outbox->count > 0)
        drop_first(gossip, outbox);
    mem_free(outbox->ring);
    outbox->ring = NULL;
}
