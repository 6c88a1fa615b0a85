/* The TCP streams of the memberlist protocol. Each connection carries one request and at most one
 * response.
 *
 *   accepted:  READING --push/pull--> STATE --owner's state: write, merge--> closed
 *              READING --user message: deliver; ping: ack; other: ignore--> closed
 *   outgoing:  DIALLING --opened--> [push/pull: STATE --write-->] READING --response--> closed
 *
 * - E1: Every stream has a timeout. A stream is freed when this file closes it, and no further
 *   effect mentions its ID.
 * - E2: A responder sends its node list before it merges the list of the request.
 * - E3: At most GOSSIP_STREAMS_MAX accepted streams are open. A new one evicts a stream that has
 *   not sent a complete request. The input of a stream is charged to the other host, and the stream
 *   is aborted if that charge is shed.
 * - E4: A user message counts as sent when the peer closes the connection, which it does after
 *   reading the message.
 * - E5: A push/pull carries one page of each state. Its initiator opens the next one until both
 *   states are complete, so a state of any size arrives, and a responder remembers nothing. */
#include "gossip/gossip_int.h"

#include "base/minmax.h"

#include <math.h>

#define SLICE_PAUSE_MS 1 /* The pause between decompression slices, which lets other events run. */

#define CHARGE_POLL_MS 50

#define REMOTE_ERROR_BYTES_MAX 200 /* A peer's error message is cut to this length. */

static void stream_timed_out(struct gossip *gossip, struct gossip_timer *timer);
static void poll_charge(struct gossip *gossip, struct gossip_timer *timer);
static void resume_decoding(struct gossip *gossip, struct gossip_timer *timer);

/* ---- life cycle ---- */

static struct stream *stream_new(struct gossip *gossip, uint64_t id, enum stream_role role,
                                 struct gossip_addr addr)
{
    struct stream *stream = MEM_NEW(struct stream);
    stream->id = id;
    stream->role = role;
    stream->addr = addr;
    stream->started_at = gossip->now;
    stream->timer.fire = stream_timed_out;
    stream->resume_timer.fire = resume_decoding;
    stream->charge_timer.fire = poll_charge;
    stream->reader.accepted = role == STREAM_ACCEPTED;
    stream->phase = role == STREAM_ACCEPTED ? STREAM_READING : STREAM_DIALLING;

    if (role == STREAM_ACCEPTED)
        gossip->tcp.accepted++;
    ASSERT(gossip->tcp.accepted <= GOSSIP_STREAMS_MAX); /* E3 */
    if (role == STREAM_USER)
        gossip->tcp.user_streams++;

    void *before = map64_put(&gossip->tcp.streams, id, stream);
    ASSERT(before == NULL);
    gossip_timer_arm(&gossip->timers, &stream->timer, gossip->now, gossip->config.tcp_timeout_ms);
    return stream;
}

static struct stream *dial(struct gossip *gossip, enum stream_role role, struct gossip_addr to)
{
    struct stream *stream = stream_new(gossip, gossip->tcp.next_id, role, to);
    gossip->tcp.next_id += 2;
    ASSERT(stream->id % 2 == 1);
    struct gossip_effect *effect = effect_add(gossip, GOSSIP_DIAL);
    effect->stream = stream->id;
    effect->addr = to;
    return stream;
}

static void free_input(struct gossip *gossip, struct stream *stream)
{
    stream_reader_deinit(&stream->reader);
    memory_charge(gossip->config.memory, &stream->charge, &stream->charged_bytes, 0);
}

static void stream_free(struct gossip *gossip, struct stream *stream)
{
    timer_disarm(&gossip->timers, &stream->timer.entry);
    timer_disarm(&gossip->timers, &stream->resume_timer.entry);
    timer_disarm(&gossip->timers, &stream->charge_timer.entry);

    if (stream->role == STREAM_ACCEPTED)
        gossip->tcp.accepted--;
    if (stream->role == STREAM_USER)
        gossip->tcp.user_streams--;
    if (stream->accepted_push_pull)
        gossip->tcp.push_pulls--;
    ASSERT(gossip->tcp.push_pulls <= gossip->tcp.accepted);

    map64_remove(&gossip->tcp.streams, stream->id);

    /* All counts are zero when the last stream is gone. */
    ASSERT(gossip->tcp.streams.count > 0 || gossip->tcp.accepted + gossip->tcp.user_streams == 0);
    free_input(gossip, stream);
    mem_free(stream);
}

void streams_deinit(struct gossip *gossip)
{
    struct stream *stream;
    size_t cursor = 0;
    while ((stream = map64_next(&gossip->tcp.streams, &cursor)) != NULL) {
        if (stream->blob)
            outbox_blob_release(gossip, stream->blob);
        free_input(gossip, stream);
        mem_free(stream);
    }
    map64_deinit(&gossip->tcp.streams);
}

/* Reports GOSSIP_COMPARED if no push/pull with this tag remains. */
static void report_if_compared(struct gossip *gossip, uint64_t tag)
{
    const struct stream *stream;
    if (!tag)
        return;
    size_t cursor = 0;
    while ((stream = map64_next(&gossip->tcp.streams, &cursor)) != NULL)
        if (stream->role == STREAM_PUSH_PULL && !stream->join && stream->tag == tag)
            return;
    effect_add(gossip, GOSSIP_COMPARED)->tag = tag;
}

/* Reports the result of a stream according to its role, and frees it. `why` may point into the
 * stream. */
static void finish_stream(struct gossip *gossip, struct stream *stream, bool ok, struct str why)
{
    ASSERT((stream->blob != NULL) == (stream->role == STREAM_USER)); /* O1 in outbox.c */
    char text[GOSSIP_ADDR_TEXT_MAX];
    /* These values are needed after the stream has been freed. */
    struct node *node = stream->node;
    struct blob *blob = stream->blob;
    int64_t elapsed_ms = gossip->now.ms - stream->started_at.ms;
    uint64_t compare_tag = stream->role == STREAM_PUSH_PULL && !stream->join ? stream->tag : 0;

    if (stream->role == STREAM_PING) {
        probe_tcp_result(gossip, stream->id, ok);
    } else if (stream->role == STREAM_PUSH_PULL && stream->join) {
        struct gossip_effect *effect = effect_add(gossip, GOSSIP_JOINED);
        effect->tag = stream->tag;
        effect->ok = ok;
        effect->addr = stream->addr;
        effect->bytes = effect_bytes(gossip, why);
    } else if (stream->role == STREAM_PUSH_PULL && !ok) {
        effect_log(gossip, LOG_DEBUG, "Full state exchange with peer %.*s failed: %.*s",
                   STR_ARG(gossip_addr_text(stream->addr, text)), STR_ARG(why));
    }

    stream_free(gossip, stream);
    report_if_compared(gossip, compare_tag);
    if (node)
        outbox_sent(gossip, node, blob, ok, elapsed_ms); /* This may open the next stream. */
    if (blob)
        outbox_blob_release(gossip, blob);
}

/* Closes a stream successfully, after its pending writes. */
static void close_stream(struct gossip *gossip, struct stream *stream)
{
    effect_add(gossip, GOSSIP_CLOSE)->stream = stream->id;
    finish_stream(gossip, stream, /*ok=*/true, STR_EMPTY);
}

static void fail_stream(struct gossip *gossip, struct stream *stream, struct str why)
{
    effect_add(gossip, GOSSIP_ABORT)->stream = stream->id;
    finish_stream(gossip, stream, /*ok=*/false, why);
}

/* Aborts a stream because of a resource limit (E3). */
static void reject_stream(struct gossip *gossip, struct stream *stream, struct str why)
{
    counter_add(&gossip->stats->streams_rejected, 1);
    fail_stream(gossip, stream, why);
}

static void stream_timed_out(struct gossip *gossip, struct gossip_timer *timer)
{
    fail_stream(gossip, container_of(timer, struct stream, timer), STR("i/o timeout"));
}

static void renew_timeout(struct gossip *gossip, struct stream *stream)
{
    gossip_timer_arm(&gossip->timers, &stream->timer, gossip->now, gossip->config.tcp_timeout_ms);
}

void stream_abort_ping(struct gossip *gossip, uint64_t id)
{
    struct stream *stream = map64_get(&gossip->tcp.streams, id);

    /* Streams in other roles hold a blob or must report their result. */
    ASSERT(stream != NULL && stream->role == STREAM_PING);
    effect_add(gossip, GOSSIP_ABORT)->stream = stream->id;
    stream_free(gossip, stream);
}

void streams_forget_node(struct gossip *gossip, const struct node *node)
{
    struct stream *stream;
    size_t cursor = 0;
    while ((stream = map64_next(&gossip->tcp.streams, &cursor)) != NULL)
        if (stream->node == node)
            stream->node = NULL;
}

/* Applies the label, compression and encryption to a message, and writes it. */
static void write_message(struct gossip *gossip, struct stream *stream, struct str plain)
{
    ASSERT(stream->phase != STREAM_DIALLING);
    struct gossip_effect *effect = effect_add(gossip, GOSSIP_WRITE);
    packet_seal_stream(&gossip->seal, &gossip->scratch, &gossip->sealed, plain,
                       /*opening=*/stream->role != STREAM_ACCEPTED);
    effect->stream = stream->id;
    effect->bytes = effect_sealed(gossip);
}

/* ---- push/pull ---- */

/* Asks the owner for its state, which arrives in stream_handle_state(). */
static void request_state(struct gossip *gossip, struct stream *stream)
{
    ASSERT(stream->role == STREAM_ACCEPTED || stream->role == STREAM_PUSH_PULL);
    stream->phase = STREAM_STATE;
    renew_timeout(gossip, stream);
    struct gossip_effect *effect = effect_add(gossip, GOSSIP_NEED_STATE);
    effect->tag = stream->id;
    effect->page = stream->page;
}

/* Warns when an Alertmanager begins to get only a part of the state in a response. It does not ask
 * for the other pages, and gets them when a tocsin node opens a push/pull. */
static void warn_of_size(struct gossip *gossip, const struct stream *stream)
{
    if (stream->page.bytes != GOSSIP_UPSTREAM_PAGE_BYTES)
        return;

    const bool is_partial = stream->next_cursor != 0;
    if (is_partial && !gossip->tcp.state_size_warned)
        effect_log(gossip, LOG_WARN,
                   "Full state is near or above Alertmanager's limit of %u bytes, so Alertmanager "
                   "peers may fall behind",
                   (unsigned)GOSSIP_STATE_BYTES_MAX);
    gossip->tcp.state_size_warned = is_partial;
}

/* Writes a push/pull message with the node list, the owner's state and a nonzero cursor. */
static void write_state(struct gossip *gossip, struct stream *stream, bool join, struct str state,
                        uint64_t cursor)
{
    ASSERT(stream->phase == STREAM_STATE);
    struct buf trailer = { 0 };
    if (cursor)
        gossip_full_state_add_cursor(&trailer, cursor);
    struct msg_push_pull header = { .join = join,
                                    .nodes = (int64_t)gossip->nodes_count,
                                    .user_state_bytes = (int64_t)(state.n + trailer.n) };

    buf_reset(&gossip->body);
    msg_push_pull_encode(&gossip->body, &header);
    members_encode(gossip, &gossip->body);
    buf_str(&gossip->body, state);
    buf_str(&gossip->body, buf_view(&trailer));
    buf_deinit(&trailer);
    write_message(gossip, stream, buf_view(&gossip->body));
    buf_deinit(&gossip->body); /* A state is much larger than the other messages. */

    counter_add(&gossip->stats->sent_full, 1);
    counter_add(&gossip->stats->sent_size_full, state.n);
}

/* Merges a received push/pull. Returns false and sets *why if the protocol versions are
 * incompatible. */
static bool merge_push_pull(struct gossip *gossip, struct stream *stream, const char **why)
{
    const struct stream_reader *reader = &stream->reader;
    ASSERT(reader->body.n > 0 && reader->body.p[0] == MSG_PUSH_PULL); /* The message is complete. */
    if (!members_compatible(gossip, reader->nodes, why)) {
        counter_add(&gossip->stats->merges_rejected, 1);
        effect_log(gossip, LOG_WARN, "Ignoring full state received from peer: %s", *why);
        return false;
    }
    members_merge(gossip, reader->nodes);
    if (reader->tail.n > 0)
        broadcast_receive_state(gossip, stream->addr, reader->tail);
    return true;
}

void stream_handle_state(struct gossip *gossip, uint64_t tag, struct str state,
                         uint64_t next_cursor)
{
    struct stream *stream = map64_get(&gossip->tcp.streams, tag);
    const char *why;
    if (!stream || stream->phase != STREAM_STATE)
        return; /* The stream has timed out in the meantime. */

    renew_timeout(gossip, stream);
    stream->next_cursor = next_cursor;
    if (stream->role == STREAM_PUSH_PULL) {
        write_state(gossip, stream, stream->join, state, stream->peer_cursor);
        stream->phase = STREAM_READING;
        return;
    }

    /* The peer opened this stream. Respond to its push/pull, and then merge its state. */
    struct buf response = { 0 };
    gossip_full_state_encode_response(&response, state, stream->reader.tail, gossip->hash_seed);
    write_state(gossip, stream, stream->reader.header.join, buf_view(&response),
                next_cursor); /* E2 */
    warn_of_size(gossip, stream);
    buf_deinit(&response);
    (void)merge_push_pull(gossip, stream, &why);
    close_stream(gossip, stream);
}

/* A node that is being joined may be unknown. It gets a small page, which suits both kinds. */
static struct stream *push_pull_with(struct gossip *gossip, struct gossip_addr to, bool join,
                                     uint64_t tag)
{
    struct stream *stream = dial(gossip, STREAM_PUSH_PULL, to);
    const struct node *node = node_by_addr(gossip, to);
    stream->join = join;
    stream->tag = tag;
    stream->page.bytes = node && !node->tocsin ? GOSSIP_UPSTREAM_PAGE_BYTES : GOSSIP_PAGE_BYTES;
    return stream;
}

/* Returns whether another exchange with the same peer has got beyond its first page. */
static bool is_paging_elsewhere(const struct gossip *gossip, const struct stream *stream)
{
    const struct stream *other;
    size_t cursor = 0;
    while ((other = map64_next(&gossip->tcp.streams, &cursor)) != NULL)
        if (other != stream && other->role == STREAM_PUSH_PULL && other->page.cursor != 0 &&
            gossip_addr_eq(other->addr, stream->addr))
            return true;
    return false;
}

/* Opens the next push/pull after a response, if either state has more pages (E5). Exchanges that
 * nobody waits for end instead if one is running already, so that they cannot pile up. */
static void continue_exchange(struct gossip *gossip, const struct stream *stream)
{
    const uint64_t peer_cursor = gossip_full_state_cursor(stream->reader.tail);
    const uint64_t compare_tag = stream->join ? 0 : stream->tag;
    if (!stream->next_cursor && !peer_cursor)
        return;
    if (!compare_tag && is_paging_elsewhere(gossip, stream))
        return;

    struct stream *next = push_pull_with(gossip, stream->addr, /*join=*/false, compare_tag);
    next->page.cursor = stream->next_cursor ? stream->next_cursor : GOSSIP_CURSOR_END;

    /* Only a tocsin node sends a cursor, even if its metadata does not announce the extensions. */
    if (peer_cursor || stream->peer_cursor)
        next->page.bytes = GOSSIP_PAGE_BYTES;
    if (next->page.bytes == GOSSIP_PAGE_BYTES)
        next->peer_cursor = peer_cursor ? peer_cursor : GOSSIP_CURSOR_END;
}

/* Returns the page that answers a request. The sender is among the nodes that it lists. */
static struct gossip_page requested_page(const struct stream_reader *request)
{
    const uint64_t cursor = gossip_full_state_cursor(request->tail);
    const bool is_tocsin = cursor != 0 || members_are_tocsin(request->nodes);
    return (struct gossip_page){ .cursor = cursor,
                                 .bytes =
                                     is_tocsin ? GOSSIP_PAGE_BYTES : GOSSIP_UPSTREAM_PAGE_BYTES };
}

void stream_join(struct gossip *gossip, struct gossip_addr to, uint64_t tag)
{
    push_pull_with(gossip, to, /*join=*/true, tag);
}

/* Alertmanager repairs missed updates only at the next random push/pull, which can take minutes in
 * a small cluster and cause duplicate notifications. The rate limit keeps a flapping network from
 * causing a storm of full state transfers. */
void stream_resync_node(struct gossip *gossip, const struct node *node)
{
    ASSERT(node != gossip->self && node->state == GOSSIP_ALIVE);
    if (token_bucket_consume(&gossip->tcp.resync_bucket, gossip->now, GOSSIP_RESYNC_EVERY_MS,
                             GOSSIP_RESYNC_BURST))
        push_pull_with(gossip, node->addr, /*join=*/false, /*tag=*/0);
}

/* Accepts other alive nodes whose tocsin flag equals *tocsin, or all of them if tocsin is NULL. */
static bool is_alive_of_kind(const struct gossip *gossip, const struct node *node,
                             const void *tocsin)
{
    return node != gossip->self && node->state == GOSSIP_ALIVE &&
           (!tocsin || node->tocsin == *(const bool *)tocsin);
}

/* Returns whether a recently started push/pull with this address is in progress. Older ones do
 * not count, because they may be waiting for a host that is gone. */
static bool comparing_with(const struct gossip *gossip, struct gossip_addr to)
{
    const struct stream *stream;
    size_t cursor = 0;
    while ((stream = map64_next(&gossip->tcp.streams, &cursor)) != NULL)
        if (stream->role == STREAM_PUSH_PULL && gossip_addr_eq(stream->addr, to) &&
            gossip->now.ms - stream->started_at.ms < GOSSIP_COMPARE_MS)

            return true;
    return false;
}

void stream_compare_states(struct gossip *gossip, uint64_t tag)
{
    static const bool upstream = false, tocsin = true;
    struct node *picked[GOSSIP_COMPARES_UPSTREAM + GOSSIP_COMPARES_TOCSIN];
    size_t count =
        nodes_pick(gossip, GOSSIP_COMPARES_UPSTREAM, is_alive_of_kind, &upstream, picked);
    count += nodes_pick(gossip, GOSSIP_COMPARES_TOCSIN, is_alive_of_kind, &tocsin, picked + count);

    /* A request with a tag waits for its own push/pulls, so it cannot rely on a running one. */
    for (size_t i = 0; i < count; i++)
        if (tag || !comparing_with(gossip, picked[i]->addr))
            push_pull_with(gossip, picked[i]->addr, /*join=*/false, tag);
    report_if_compared(gossip, tag); /* This completes the request if no member was picked. */
}

/* Returns the push/pull interval, which grows logarithmically above PUSH_PULL_SCALE nodes. */
static int64_t push_pull_interval(const struct gossip *gossip)
{
    int64_t mult = 1;
    if (gossip->nodes_count > PUSH_PULL_SCALE)
        mult = (int64_t)ceil(log2((double)gossip->nodes_count) - log2((double)PUSH_PULL_SCALE)) + 1;
    return gossip->config.pushpull_interval_ms * mult;
}

static void push_pull_tick(struct gossip *gossip, struct gossip_timer *timer)
{
    struct node *node;
    gossip_timer_arm(&gossip->timers, timer, gossip->now, push_pull_interval(gossip));
    if (nodes_pick(gossip, 1, is_alive_of_kind, /*arg=*/NULL, &node) == 1)
        push_pull_with(gossip, node->addr, /*join=*/false, /*tag=*/0);
}

void streams_start(struct gossip *gossip)
{
    gossip->tcp.push_pull_timer.fire = push_pull_tick;
    int64_t interval = gossip->config.pushpull_interval_ms;
    if (interval > 0)
        gossip_timer_arm(&gossip->timers, &gossip->tcp.push_pull_timer, gossip->now,
                         interval + (int64_t)rng_below(&gossip->rng, (uint64_t)interval));
}

/* ---- pings and user messages ---- */

uint64_t stream_open_ping(struct gossip *gossip, const struct node *node, uint32_t seq,
                          mono_ms deadline)
{
    ASSERT(node == gossip->probe.node);
    struct stream *stream = dial(gossip, STREAM_PING, node->addr);
    stream->tag = seq;
    timer_arm(&gossip->timers, &stream->timer.entry, deadline);
    return stream->id;
}

bool stream_open_user(struct gossip *gossip, struct node *node, struct blob *blob)
{
    ASSERT(node_is_member(node)); /* The outbox of a former member has been emptied. */
    if (gossip->tcp.user_streams >= GOSSIP_DIALS_MAX)
        return false;
    struct stream *stream = dial(gossip, STREAM_USER, node->addr);
    stream->node = node;
    stream->blob = blob;
    refcount_retain(&blob->refs);
    return true;
}

void stream_handle_opened(struct gossip *gossip, uint64_t id)
{
    struct stream *stream = map64_get(&gossip->tcp.streams, id);
    if (!stream || stream->phase != STREAM_DIALLING)
        return;
    stream->phase = STREAM_READING;
    switch (stream->role) {
    case STREAM_ACCEPTED: /* An accepted stream is never in STREAM_DIALLING. */
        break;
    case STREAM_PUSH_PULL:
        request_state(gossip, stream);
        break;
    case STREAM_PING:
        ASSERT(gossip->probe.stream == id); /* The stream is aborted when the probe ends. */
        write_message(gossip, stream,
                      ping_encode(gossip, node_name(gossip->probe.node), (uint32_t)stream->tag));
        break;
    case STREAM_USER: {
        struct gossip_effect *effect = effect_add(gossip, GOSSIP_WRITE);
        effect->stream = stream->id;
        effect->bytes = effect_bytes(gossip, buf_view(&stream->blob->bytes));
        renew_timeout(gossip, stream);
        break;
    }
    }
}

/* ---- reading ---- */

/* Selects an accepted stream to evict, so that idle connections cannot lock out other peers. Among
 * the streams without a complete request, it returns the oldest one of the host that has the most
 * streams, or NULL if there is none. */
static struct stream *pick_stream_to_evict(struct gossip *gossip)
{
    struct stream *stream, *best = NULL;
    size_t best_host_streams = 0;
    size_t cursor = 0;
    while ((stream = map64_next(&gossip->tcp.streams, &cursor)) != NULL) {
        const struct stream *other;
        size_t host_streams = 0;
        if (stream->role != STREAM_ACCEPTED || stream->phase != STREAM_READING ||
            stream->reader.inflating)
            continue;

        size_t other_cursor = 0;
        while ((other = map64_next(&gossip->tcp.streams, &other_cursor)) != NULL)
            if (other->role == STREAM_ACCEPTED && gossip_addr_same_host(other->addr, stream->addr))
                host_streams++;

        /* The count includes the stream itself, so the first candidate always sets `best`. */

        if (host_streams > best_host_streams ||
            (host_streams == best_host_streams && stream->id < best->id)) {
            best_host_streams = host_streams;
            best = stream;
        }
    }
    return best;
}

void stream_handle_accepted(struct gossip *gossip, uint64_t id, struct gossip_addr from)
{
    ASSERT(id % 2 == 0);
    struct stream *evicted =
        gossip->tcp.accepted >= GOSSIP_STREAMS_MAX ? pick_stream_to_evict(gossip) : NULL;
    if (evicted)
        reject_stream(gossip, evicted, STR("too many streams"));

    if (gossip->tcp.accepted >= GOSSIP_STREAMS_MAX || map64_get(&gossip->tcp.streams, id)) {
        counter_add(&gossip->stats->streams_rejected, 1);
        effect_add(gossip, GOSSIP_ABORT)->stream = id;
        return;
    }
    (void)stream_new(gossip, id, STREAM_ACCEPTED, from);
}

static void respond_to_ping(struct gossip *gossip, struct stream *stream)
{
    struct msg_ping ping;
    if (!msg_ping_decode(str_from(stream->reader.body, 1), &ping) ||
        (ping.node.n != 0 && !str_eq(ping.node, gossip->config.name)))
        return;
    struct msg_ack ack = { .seq = ping.seq, .payload_nil = true };
    msg_ack_encode(new_message(gossip), &ack);
    write_message(gossip, stream, buf_view(&gossip->message));
}

/* Handles the complete request of an accepted stream. */
static void handle_request(struct gossip *gossip, struct stream *stream)
{
    ASSERT(!stream->accepted_push_pull); /* A stream carries only one request. */
    switch ((uint8_t)stream->reader.body.p[0]) {
    case MSG_PUSH_PULL:
        /* These streams cannot be evicted, so leave room for one ping or user message. */
        if (gossip->tcp.push_pulls + 1 >= GOSSIP_STREAMS_MAX) {
            counter_add(&gossip->stats->streams_rejected, 1);
            break;
        }
        gossip->tcp.push_pulls++;
        stream->accepted_push_pull = true;
        stream->page = requested_page(&stream->reader);
        request_state(gossip, stream);
        return;
    case MSG_USER:
        if (stream->reader.tail.n > 0)
            broadcast_receive_user(gossip, stream->addr, stream->reader.tail);
        break;
    case MSG_PING:
        respond_to_ping(gossip, stream);
        break;
    default:
        break;
    }
    close_stream(gossip, stream);
}

/* Handles the response to an outgoing push/pull. */
static void handle_push_pull_response(struct gossip *gossip, struct stream *stream)
{
    ASSERT(!gossip->bypass_admission); /* Admission is bypassed for one node list at a time. */
    const char *why;
    struct str text;
    size_t used;
    uint8_t type = (uint8_t)stream->reader.body.p[0];

    if (type == MSG_ERR) {
        char line[sizeof "remote error: " + REMOTE_ERROR_BYTES_MAX] = "";
        if (msg_err_decode(str_from(stream->reader.body, 1), &text, &used) == MSG_OK)
            snprintf(line, sizeof line, "remote error: %.*s",
                     (int)min_size(text.n, REMOTE_ERROR_BYTES_MAX), text.p);
        fail_stream(gossip, stream, str_c(line));
    } else if (type != MSG_PUSH_PULL) {
        fail_stream(gossip, stream, STR("received invalid msgType, expected pushPullMsg"));
    } else {
        /* A node without peers trusts the member that it joins (W4 in admission.c). */
        gossip->bypass_admission = stream->join && gossip->members_count <= 1;
        bool merged = merge_push_pull(gossip, stream, &why);
        gossip->bypass_admission = false;
        if (merged) {
            continue_exchange(gossip, stream);
            close_stream(gossip, stream);
        } else {
            fail_stream(gossip, stream, str_c(why));
        }
    }
}

static void handle_ping_response(struct gossip *gossip, struct stream *stream)
{
    ASSERT(stream->role == STREAM_PING); /* The stream of a user message is never decoded. */
    struct msg_ack ack;
    if (stream->reader.body.p[0] == MSG_ACK &&
        msg_ack_decode(str_from(stream->reader.body, 1), &ack) && ack.seq == (uint32_t)stream->tag)
        close_stream(gossip, stream);
    else
        fail_stream(gossip, stream, STR("response is not an ack for this ping"));
}

static void respond_with_error(struct gossip *gossip, struct stream *stream, const char *why)
{
    msg_err_encode(new_message(gossip), str_c(why));
    write_message(gossip, stream, buf_view(&gossip->message));
}

/* Counts and ends a stream whose input cannot be decoded. */
static void read_failed(struct gossip *gossip, struct stream *stream, enum stream_result result)
{
    ASSERT(stream->reader.why != NULL);
    if (result == STREAM_LABEL) {
        counter_add(&gossip->stats->streams_dropped_label, 1);
        problem_wrong_label(gossip, stream->addr);
    } else if (result == STREAM_OUTER && !stream->reader.crypt_done) {
        counter_add(&gossip->stats->streams_dropped_crypt, 1);
        problem_wrong_key(gossip, stream->addr);
    } else {
        counter_add(&gossip->stats->streams_dropped_bad, 1);
    }

    if (stream->role != STREAM_ACCEPTED) {
        fail_stream(gossip, stream, str_c(stream->reader.why));
        return;
    }
    if (result == STREAM_OUTER)
        respond_with_error(gossip, stream, stream->reader.why);
    close_stream(gossip, stream);
}

/* A message is buffered before it can be authenticated, so only its address shows whether it comes
 * from a member. */
static struct client_rank rank_of(const struct gossip *gossip, const struct stream *stream)
{
    bool is_known = stream->role != STREAM_ACCEPTED;
    for (size_t i = 0; i < gossip->nodes_count && !is_known; i++)
        is_known = gossip_addr_same_host(gossip->nodes[i]->addr, stream->addr);
    return (struct client_rank){
        .account = client_account_key(STR_EMPTY, stream->addr.ip, stream->addr.ip_bytes),
        .class = is_known ? CLIENT_CRITICAL : CLIENT_UNVERIFIED,
    };
}

/* Aborts one stream that was shed, other than `current`. Waiting for its poll would let fast
 * senders add memory faster than it is released. */
static void abort_shed_stream(struct gossip *gossip, const struct stream *current)
{
    struct stream *stream;
    size_t cursor = 0;
    while ((stream = map64_next(&gossip->tcp.streams, &cursor)) != NULL) {
        if (stream != current && stream->charge.is_shed) {
            reject_stream(gossip, stream, STR("not enough memory"));
            return;
        }
    }
}

/* Charges the input of a stream (E3). If the charge was shed, it frees the stream and returns
 * false. */
static bool charge_input(struct gossip *gossip, struct stream *stream)
{
    const size_t bytes = stream->reader.raw.n + stream->reader.plain.n;
    if (stream->charged_bytes == 0) {
        if (!gossip->config.memory || bytes < CLIENT_SMALL_BYTES)
            return true;
        stream->charge.rank = rank_of(gossip, stream);
    }

    memory_charge(gossip->config.memory, &stream->charge, &stream->charged_bytes, bytes);
    if (stream->charge.is_shed) {
        reject_stream(gossip, stream, STR("not enough memory"));
        return false;
    }
    gossip_timer_arm(&gossip->timers, &stream->charge_timer, gossip->now, CHARGE_POLL_MS);
    abort_shed_stream(gossip, stream);
    return true;
}

static void poll_charge(struct gossip *gossip, struct gossip_timer *timer)
{
    (void)charge_input(gossip, container_of(timer, struct stream, charge_timer));
}

/* Decodes the buffered input of a stream and acts on the result. The stream may be freed. */
static void decode_input(struct gossip *gossip, struct stream *stream)
{
    /* Decoding again would invalidate the strings of a complete message. */
    ASSERT(stream->phase == STREAM_READING);
    enum stream_result result = stream_read(&stream->reader, &gossip->seal);
    if (!charge_input(gossip, stream))
        return;
    ASSERT((result == STREAM_BUSY) == (stream->reader.inflating != NULL) ||
           result == STREAM_BAD); /* See S3 in stream_reader.c. */

    switch (result) {
    case STREAM_MORE:
        return;
    case STREAM_BUSY:
        gossip->step.decompressed = true;
        gossip_timer_arm(&gossip->timers, &stream->resume_timer, gossip->now, SLICE_PAUSE_MS);
        return;
    case STREAM_DONE:
        if (stream->role == STREAM_ACCEPTED)
            handle_request(gossip, stream);
        else if (stream->role == STREAM_PUSH_PULL)
            handle_push_pull_response(gossip, stream);
        else
            handle_ping_response(gossip, stream);
        return;
    case STREAM_LABEL:
    case STREAM_OUTER:
    case STREAM_BAD:
        read_failed(gossip, stream, result);
        return;
    }
}

/* Decompresses the next slice of a stream, or waits if this step has already done one. */
static void resume_decoding(struct gossip *gossip, struct gossip_timer *timer)
{
    if (gossip->step.decompressed)
        gossip_timer_arm(&gossip->timers, timer, gossip->now, SLICE_PAUSE_MS);
    else
        decode_input(gossip, container_of(timer, struct stream, resume_timer));
}

void stream_handle_bytes(struct gossip *gossip, uint64_t id, struct str bytes)
{
    struct stream *stream = map64_get(&gossip->tcp.streams, id);
    if (!stream || stream->phase != STREAM_READING || bytes.n == 0)
        return; /* Bytes after a complete request are ignored. */
    /* The only response to a user message is an error message. */
    if (stream->role == STREAM_USER) {
        fail_stream(gossip, stream, STR("the peer failed to decode the message"));
        return;
    }

    buf_str(&stream->reader.raw, bytes);
    if (!charge_input(gossip, stream))
        return;

    /* During decompression, resume_timer continues the decoding. */
    if (!stream->reader.inflating)
        decode_input(gossip, stream);
}

void stream_handle_eof(struct gossip *gossip, uint64_t id)
{
    struct stream *stream = map64_get(&gossip->tcp.streams, id);
    if (!stream)
        return;
    if (stream->reader.inflating)
        return; /* The message has been received completely. */
    if (stream->phase == STREAM_STATE && stream->role == STREAM_ACCEPTED)
        return; /* A half-closed connection still receives its response. */

    if (stream->phase == STREAM_READING && stream->role == STREAM_USER) {
        close_stream(gossip, stream); /* E4 */
        return;
    }

    if (stream->role == STREAM_ACCEPTED) {
        if (stream->reader.raw.n > 0) {
            counter_add(&gossip->stats->streams_dropped_bad, 1);
            /* As in read_failed(), only a failure in the encryption or compression layer gets an
             * error message. */
            if (stream->reader.label_done && !stream->reader.compression_done)
                respond_with_error(gossip, stream, "unexpected EOF");
        }
        close_stream(gossip, stream);
        return;
    }
    fail_stream(gossip, stream, STR("EOF"));
}

void stream_handle_closed(struct gossip *gossip, uint64_t id, struct str why)
{
    struct stream *stream = map64_get(&gossip->tcp.streams, id);
    if (!stream)
        return;
    if (stream->reader.inflating && why.n == 0)
        /* The message has been received completely. Later writes to the stream are discarded. */
        return;
    bool sent =
        stream->role == STREAM_USER && stream->phase == STREAM_READING && why.n == 0; /* E4 */
    finish_stream(gossip, stream, sent, why.n != 0 ? why : STR("EOF"));
}
