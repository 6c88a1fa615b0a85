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
 *   not sent a complete request. All streams together buffer at most GOSSIP_STREAMS_BYTES_MAX, and
 *   a stream that would exceed this is aborted.
 * - E4: A user message counts as sent when the peer closes the connection, which it does after
 *   reading the message. */
#include "gossip/gossip_int.h"

#include <math.h>

#define SLICE_PAUSE_MS 1 /* The pause between decompression slices, which lets other events run. */

static void timeout(struct gossip *g, struct gtimer *t);
static void resume_decoding(struct gossip *g, struct gtimer *t);

/* ---- life cycle ---- */

static struct stream *stream_new(struct gossip *g, uint64_t id, enum stream_role role,
                                 struct gossip_addr addr)
{
    struct stream *s = MEM_NEW(struct stream);
    s->id = id;
    s->role = role;
    s->addr = addr;
    s->start = g->now;
    s->timer.fire = timeout;
    s->again.fire = resume_decoding;
    s->reader.accepted = role == STREAM_ACCEPTED;
    s->phase = role == STREAM_ACCEPTED ? STREAM_READING : STREAM_DIALLING;

    if (role == STREAM_ACCEPTED)
        g->streams_accepted++;
    ASSERT(g->streams_accepted <= GOSSIP_STREAMS_MAX); /* E3 */
    if (role == STREAM_USER)
        g->user_streams++;

    void *before = map64_put(&g->streams, id, s);
    ASSERT(before == NULL);
    gtimer_in(&g->timers, &s->timer, g->now, g->config.tcp_timeout_ms);
    return s;
}

static struct stream *dial(struct gossip *g, enum stream_role role, struct gossip_addr to)
{
    struct stream *s = stream_new(g, g->next_stream, role, to);
    g->next_stream += 2;
    ASSERT(s->id % 2 == 1);
    struct gossip_effect *e = effect_add(g, GOSSIP_DIAL);
    e->stream = s->id;
    e->addr = to;
    return s;
}

static size_t buffered_bytes(const struct stream *s)
{
    return s->reader.raw.n + s->reader.plain.n;
}

static void stream_free(struct gossip *g, struct stream *s)
{
    timer_disarm(&g->timers, &s->timer.entry);
    timer_disarm(&g->timers, &s->again.entry);

    ASSERT(g->stream_bytes >= buffered_bytes(s));
    g->stream_bytes -= buffered_bytes(s);
    if (s->role == STREAM_ACCEPTED)
        g->streams_accepted--;
    if (s->role == STREAM_USER)
        g->user_streams--;
    if (s->accepted_push_pull)
        g->push_pulls--;
    ASSERT(g->push_pulls <= g->streams_accepted);

    map64_remove(&g->streams, s->id);

    /* All counts are zero when the last stream is gone. */
    ASSERT(g->streams.count > 0 || g->stream_bytes + g->streams_accepted + g->user_streams == 0);
    stream_reader_deinit(&s->reader);
    mem_free(s);
}

void streams_deinit(struct gossip *g)
{
    struct stream *s;
    for (size_t at = 0; (s = map64_next(&g->streams, &at)) != NULL;) {
        if (s->blob)
            blob_release(g, s->blob);
        stream_reader_deinit(&s->reader);
        mem_free(s);
    }
    map64_deinit(&g->streams);
}

/* Reports GOSSIP_COMPARED if no push/pull with this tag remains. */
static void report_if_compared(struct gossip *g, uint64_t tag)
{
    const struct stream *s;
    if (!tag)
        return;
    for (size_t at = 0; (s = map64_next(&g->streams, &at)) != NULL;)
        if (s->role == STREAM_PUSH_PULL && !s->join && s->tag == tag)
            return;
    effect_add(g, GOSSIP_COMPARED)->tag = tag;
}

/* Reports the result of a stream according to its role, and frees it. `why` may point into the
 * stream. */
static void finish_stream(struct gossip *g, struct stream *s, bool ok, struct str why)
{
    ASSERT((s->blob != NULL) == (s->role == STREAM_USER)); /* O1 */
    char text[GOSSIP_ADDR_TEXT_MAX];
    struct node *n = s->node;
    struct blob *b = s->blob;
    int64_t ms = g->now.ms - s->start.ms;
    uint64_t compare = s->role == STREAM_PUSH_PULL && !s->join ? s->tag : 0;

    if (s->role == STREAM_PING) {
        probe_tcp_result(g, s->id, ok);
    } else if (s->role == STREAM_PUSH_PULL && s->join) {
        struct gossip_effect *e = effect_add(g, GOSSIP_JOINED);
        e->tag = s->tag;
        e->ok = ok;
        e->addr = s->addr;
        e->bytes = effect_bytes(g, why);
    } else if (s->role == STREAM_PUSH_PULL && !ok) {
        effect_log(g, LOG_DEBUG, "Full state exchange with peer %.*s failed: %.*s",
                   STR_ARG(gossip_addr_text(s->addr, text)), STR_ARG(why));
    }

    stream_free(g, s);
    report_if_compared(g, compare);
    if (n)
        outbox_sent(g, n, b, ok, ms); /* This may open the next stream. */
    if (b)
        blob_release(g, b);
}

/* Closes a stream successfully, after its pending writes. */
static void close_stream(struct gossip *g, struct stream *s)
{
    effect_add(g, GOSSIP_CLOSE)->stream = s->id;
    finish_stream(g, s, true, STR_EMPTY);
}

static void fail_stream(struct gossip *g, struct stream *s, struct str why)
{
    effect_add(g, GOSSIP_ABORT)->stream = s->id;
    finish_stream(g, s, false, why);
}

/* Aborts a stream because of a resource limit (E3). */
static void reject_stream(struct gossip *g, struct stream *s, struct str why)
{
    counter_add(&g->stats->streams_rejected, 1);
    fail_stream(g, s, why);
}

static void timeout(struct gossip *g, struct gtimer *t)
{
    fail_stream(g, container_of(t, struct stream, timer), STR("i/o timeout"));
}

static void renew_timeout(struct gossip *g, struct stream *s)
{
    gtimer_in(&g->timers, &s->timer, g->now, g->config.tcp_timeout_ms);
}

void stream_abort_ping(struct gossip *g, uint64_t id)
{
    struct stream *s = map64_get(&g->streams, id);

    /* Streams in other roles hold a blob or must report their result. */
    ASSERT(s != NULL && s->role == STREAM_PING);
    effect_add(g, GOSSIP_ABORT)->stream = s->id;
    stream_free(g, s);
}

void streams_forget_node(struct gossip *g, const struct node *n)
{
    struct stream *s;
    for (size_t at = 0; (s = map64_next(&g->streams, &at)) != NULL;)
        if (s->node == n)
            s->node = NULL;
}

static void write_plain(struct gossip *g, struct stream *s, struct str plain)
{
    ASSERT(s->phase != STREAM_DIALLING);
    struct gossip_effect *e = effect_add(g, GOSSIP_WRITE);
    stream_seal(&g->seal, &g->scratch, &g->sealed, plain, s->role != STREAM_ACCEPTED);
    e->stream = s->id;
    e->bytes = effect_sealed(g);
}

/* ---- push/pull ---------------------------------------------------------------------------------------------------------- */

static bool state_has_own_keys(struct str state)
{
    struct str key, data;
    bool bad = false;
    while (gossip_full_state_next(&state, &key, &data, &bad))
        if (gossip_key_is_own(key))
            return true;
    return false;
}

static void need_state(struct gossip *g, struct stream *s)
{
    ASSERT(s->role == STREAM_ACCEPTED || s->role == STREAM_PUSH_PULL);
    s->phase = STREAM_STATE;
    renew_timeout(g, s);
    struct gossip_effect *e = effect_add(g, GOSSIP_NEED_STATE);
    e->tag = s->id;
    e->own = s->own;
}

/* Warns once when the state approaches Alertmanager's size limit, and every time it exceeds the
 * limit. */
static void warn_of_size(struct gossip *g, const struct stream *s, size_t n)
{
    if (n < GOSSIP_STATE_WARN_BYTES) {
        g->state_warned = false;
        return;
    }
    if (n <= GOSSIP_STATE_BYTES_MAX && g->state_warned)
        return;

    g->state_warned = true;
    char text[GOSSIP_ADDR_TEXT_MAX];
    if (n <= GOSSIP_STATE_BYTES_MAX)
        effect_log(g, LOG_WARN,
                   "Full state of %zu bytes is approaching Alertmanager's limit of %u bytes", n,
                   (unsigned)GOSSIP_STATE_BYTES_MAX);
    else
        effect_log(
            g, LOG_WARN,
            "Full state of %zu bytes exceeds Alertmanager's limit, peer may fall behind: %.*s", n,
            STR_ARG(gossip_addr_text(s->addr, text)));
}

/* Writes a push/pull message with the node list and the owner's state. */
static void write_state(struct gossip *g, struct stream *s, bool join, struct str state)
{
    ASSERT(s->phase == STREAM_STATE);
    struct msg_push_pull header = { .join = join,
                                    .nodes = (int64_t)g->nodes_count,
                                    .user_state_bytes = (int64_t)state.n };
    warn_of_size(g, s, state.n);

    buf_reset(&g->body);
    msg_push_pull_encode(&g->body, &header);
    members_encode(g, &g->body);
    buf_str(&g->body, state);
    write_plain(g, s, buf_view(&g->body));
    if (g->body.capacity > GOSSIP_BULK_BYTES * 4)
        buf_deinit(&g->body);

    counter_add(&g->stats->sent_full, 1);
    counter_add(&g->stats->sent_size_full, state.n);
}

/* Merges a received push/pull. Returns false and sets *why if the protocol versions are
 * incompatible. */
static bool merge(struct gossip *g, struct stream *s, const char **why)
{
    const struct stream_reader *r = &s->reader;
    ASSERT(r->body.n > 0 && r->body.p[0] == MSG_PUSH_PULL); /* The message is complete. */
    if (!members_compatible(g, r->nodes, why)) {
        counter_add(&g->stats->merges_rejected, 1);
        effect_log(g, LOG_WARN, "Ignoring full state received from peer: %s", *why);
        return false;
    }
    members_merge(g, r->nodes);
    if (r->tail.n > 0)
        broadcast_receive_state(g, s->addr, r->tail);
    return true;
}

void stream_handle_state(struct gossip *g, uint64_t tag, struct str state)
{
    struct stream *s = map64_get(&g->streams, tag);
    const char *why;
    if (!s || s->phase != STREAM_STATE)
        return; /* The stream has timed out in the meantime. */

    renew_timeout(g, s);
    if (s->role == STREAM_PUSH_PULL) {
        write_state(g, s, s->join, state);
        s->phase = STREAM_READING;
        return;
    }

    struct buf response = { 0 };
    full_state_response_encode(&response, state, s->reader.tail, g->hash_seed);
    write_state(g, s, s->reader.header.join, buf_view(&response)); /* E2 */
    buf_deinit(&response);
    (void)merge(g, s, &why);
    close_stream(g, s);
}

static void push_pull_with(struct gossip *g, struct gossip_addr to, bool join, uint64_t tag)
{
    struct stream *s = dial(g, STREAM_PUSH_PULL, to);
    const struct node *n = node_by_addr(g, to);
    s->join = join;
    s->tag = tag;
    s->own = n != NULL && n->tocsin;
}

void stream_join(struct gossip *g, struct gossip_addr to, uint64_t tag)
{
    push_pull_with(g, to, true, tag);
}

/* Alertmanager repairs missed updates only at the next random push/pull, which can take minutes in
 * a small cluster and cause duplicate notifications. The rate limit keeps a flapping network from
 * causing a storm of full state transfers. */
void stream_resync_node(struct gossip *g, const struct node *n)
{
    ASSERT(n != g->self && n->state == GOSSIP_ALIVE);
    if (token_bucket_consume(&g->resync_bucket, g->now, GOSSIP_RESYNC_EVERY_MS,
                             GOSSIP_RESYNC_BURST))
        push_pull_with(g, n->addr, false, 0);
}

/* Accepts other alive nodes whose tocsin flag equals *tocsin, or all of them if tocsin is NULL. */
static bool kind_alive(const struct gossip *g, const struct node *n, const void *tocsin)
{
    return n != g->self && n->state == GOSSIP_ALIVE &&
           (!tocsin || n->tocsin == *(const bool *)tocsin);
}

/* Returns whether a recently started push/pull with this address is in progress. */
static bool comparing_with(const struct gossip *g, struct gossip_addr to)
{
    const struct stream *s;
    for (size_t at = 0; (s = map64_next(&g->streams, &at)) != NULL;)
        if (s->role == STREAM_PUSH_PULL && gossip_addr_eq(s->addr, to) &&
            g->now.ms - s->start.ms < GOSSIP_COMPARE_MS)
            /* Older streams do not count, because they may be waiting for a host that is gone. */
            return true;
    return false;
}

void stream_compare_states(struct gossip *g, uint64_t tag)
{
    static const bool upstream = false, tocsin = true;
    struct node *picked[GOSSIP_COMPARES_UPSTREAM + GOSSIP_COMPARES_TOCSIN];
    size_t count = members_pick(g, GOSSIP_COMPARES_UPSTREAM, kind_alive, &upstream, picked);
    count += members_pick(g, GOSSIP_COMPARES_TOCSIN, kind_alive, &tocsin, picked + count);
    for (size_t i = 0; i < count; i++)
        if (tag || !comparing_with(g, picked[i]->addr))
            push_pull_with(g, picked[i]->addr, false, tag);
    report_if_compared(g, tag); /* This completes the request if no member was picked. */
}

/* Returns the push/pull interval, which grows logarithmically above PUSH_PULL_SCALE nodes. */
static int64_t push_pull_interval(const struct gossip *g)
{
    int64_t mult = 1;
    if (g->nodes_count > PUSH_PULL_SCALE)
        mult = (int64_t)ceil(log2((double)g->nodes_count) - log2((double)PUSH_PULL_SCALE)) + 1;
    return g->config.pushpull_interval_ms * mult;
}

static void push_pull_tick(struct gossip *g, struct gtimer *t)
{
    struct node *n;
    gtimer_in(&g->timers, t, g->now, push_pull_interval(g));
    if (members_pick(g, 1, kind_alive, NULL, &n) == 1)
        push_pull_with(g, n->addr, false, 0);
}

void streams_start(struct gossip *g)
{
    g->push_pull_timer.fire = push_pull_tick;
    int64_t interval = g->config.pushpull_interval_ms;
    if (interval > 0)
        gtimer_in(&g->timers, &g->push_pull_timer, g->now,
                  interval + (int64_t)rng_below(&g->rng, (uint64_t)interval));
}

/* ---- pings and user messages -------------------------------------------------------------------------------------------- */

uint64_t stream_open_ping(struct gossip *g, const struct node *n, uint32_t seq, mono_ms deadline)
{
    ASSERT(n == g->probe.node);
    struct stream *s = dial(g, STREAM_PING, n->addr);
    s->tag = seq;
    timer_arm(&g->timers, &s->timer.entry, deadline);
    return s->id;
}

bool stream_open_user(struct gossip *g, struct node *n, struct blob *b)
{
    ASSERT(node_is_member(n)); /* The outbox of a former member has been emptied. */
    if (g->user_streams >= GOSSIP_DIALS_MAX)
        return false;
    struct stream *s = dial(g, STREAM_USER, n->addr);
    s->node = n;
    s->blob = b;
    b->refs++;
    return true;
}

void stream_handle_opened(struct gossip *g, uint64_t id)
{
    struct stream *s = map64_get(&g->streams, id);
    if (!s || s->phase != STREAM_DIALLING)
        return;
    s->phase = STREAM_READING;
    switch (s->role) {
    case STREAM_ACCEPTED: /* An accepted stream is never in STREAM_DIALLING. */
        break;
    case STREAM_PUSH_PULL:
        need_state(g, s);
        break;
    case STREAM_PING:
        ASSERT(g->probe.stream == id); /* The stream is aborted when the probe ends. */
        write_plain(g, s, ping_encode(g, node_name(g->probe.node), (uint32_t)s->tag));
        break;
    case STREAM_USER: {
        struct gossip_effect *e = effect_add(g, GOSSIP_WRITE);
        e->stream = s->id;
        e->bytes = effect_bytes(g, buf_view(&s->blob->bytes));
        renew_timeout(g, s);
        break;
    }
    }
}

/* ---- reading ------------------------------------------------------------------------------------------------------------ */

/* Selects an accepted stream to evict, so that idle connections cannot lock out other peers. Among
 * the streams without a complete request, it returns the oldest one of the host that has the most
 * streams, or NULL if there is none. */
static struct stream *pick_stream_to_evict(struct gossip *g)
{
    struct stream *s, *best = NULL;
    size_t most = 0;
    for (size_t at = 0; (s = map64_next(&g->streams, &at)) != NULL;) {
        const struct stream *other;
        size_t same = 0;
        if (s->role != STREAM_ACCEPTED || s->phase != STREAM_READING || s->reader.inflating)
            continue;

        for (size_t k = 0; (other = map64_next(&g->streams, &k)) != NULL;)
            same += other->role == STREAM_ACCEPTED && gossip_addr_same_host(other->addr, s->addr);
        if (same > most || (same == most && s->id < best->id)) {
            most = same;
            best = s;
        }
    }
    return best;
}

void stream_handle_accepted(struct gossip *g, uint64_t id, struct gossip_addr from)
{
    ASSERT(id % 2 == 0);
    struct stream *old = g->streams_accepted >= GOSSIP_STREAMS_MAX ? pick_stream_to_evict(g) : NULL;
    if (old)
        reject_stream(g, old, STR("too many streams"));

    if (g->streams_accepted >= GOSSIP_STREAMS_MAX || map64_get(&g->streams, id)) {
        counter_add(&g->stats->streams_rejected, 1);
        effect_add(g, GOSSIP_ABORT)->stream = id;
        return;
    }
    (void)stream_new(g, id, STREAM_ACCEPTED, from);
}

static void respond_to_ping(struct gossip *g, struct stream *s)
{
    struct msg_ping ping;
    if (!msg_ping_decode(str_from(s->reader.body, 1), &ping) ||
        (ping.node.n != 0 && !str_eq(ping.node, g->config.name)))
        return;
    struct msg_ack ack = { .seq = ping.seq, .payload_nil = true };
    msg_ack_encode(new_message(g), &ack);
    write_plain(g, s, buf_view(&g->message));
}

/* Handles the complete request of an accepted stream. */
static void accepted_done(struct gossip *g, struct stream *s)
{
    ASSERT(!s->accepted_push_pull); /* A stream carries only one request. */
    switch ((uint8_t)s->reader.body.p[0]) {
    case MSG_PUSH_PULL:
        if (g->push_pulls + 1 >= GOSSIP_STREAMS_MAX) {
            counter_add(&g->stats->streams_rejected, 1);
            break;
        }
        g->push_pulls++;
        s->accepted_push_pull = true;
        s->own = state_has_own_keys(s->reader.tail);
        need_state(g, s);
        return;
    case MSG_USER:
        if (s->reader.tail.n > 0)
            broadcast_receive_user(g, s->addr, s->reader.tail);
        break;
    case MSG_PING:
        respond_to_ping(g, s);
        break;
    default:
        break;
    }
    close_stream(g, s);
}

/* Handles the response to an outgoing push/pull. */
static void push_pull_done(struct gossip *g, struct stream *s)
{
    ASSERT(!g->bypass_admission); /* Admission is bypassed for one node list at a time. */
    const char *why;
    struct str text;
    size_t used;
    uint8_t type = (uint8_t)s->reader.body.p[0];

    if (type == MSG_ERR) {
        char line[300];
        int n = msg_err_decode(str_from(s->reader.body, 1), &text, &used) == MSG_OK
                    ? snprintf(line, sizeof line, "remote error: %.*s",
                               (int)(text.n < 200 ? text.n : 200), text.p)
                    : 0;
        fail_stream(g, s, str_of(line, (size_t)n));
    } else if (type != MSG_PUSH_PULL) {
        fail_stream(g, s, STR("received invalid msgType, expected pushPullMsg"));
    } else {
        g->bypass_admission = s->join && g->members_count <= 1;
        bool merged = merge(g, s, &why);
        g->bypass_admission = false;
        if (merged)
            close_stream(g, s);
        else
            fail_stream(g, s, str_c(why));
    }
}

static void ping_done(struct gossip *g, struct stream *s)
{
    ASSERT(s->role == STREAM_PING); /* The stream of a user message is never decoded. */
    struct msg_ack ack;
    if (s->reader.body.p[0] == MSG_ACK && msg_ack_decode(str_from(s->reader.body, 1), &ack) &&
        ack.seq == (uint32_t)s->tag)
        close_stream(g, s);
    else
        fail_stream(g, s, STR("response is not an ack for this ping"));
}

static void respond_with_error(struct gossip *g, struct stream *s, const char *why)
{
    msg_err_encode(new_message(g), str_c(why));
    write_plain(g, s, buf_view(&g->message));
}

static void read_failed(struct gossip *g, struct stream *s, enum stream_result result)
{
    ASSERT(s->reader.why != NULL);
    bool crypt = result == STREAM_OUTER && !s->reader.crypt_done;
    counter_add(result == STREAM_LABEL ? &g->stats->streams_dropped_label
                : crypt                ? &g->stats->streams_dropped_crypt
                                       : &g->stats->streams_dropped_bad,
                1);
    if (result == STREAM_LABEL)
        problem_wrong_label(g, s->addr);
    else if (crypt)
        problem_wrong_key(g, s->addr);

    if (s->role != STREAM_ACCEPTED) {
        fail_stream(g, s, str_c(s->reader.why));
        return;
    }
    if (result == STREAM_OUTER)
        respond_with_error(g, s, s->reader.why);
    close_stream(g, s);
}

/* Decodes the buffered input of a stream and acts on the result. The stream may be freed. */
static void decode_input(struct gossip *g, struct stream *s)
{
    /* Decoding again would invalidate the strings of a complete message. */
    ASSERT(s->phase == STREAM_READING);
    size_t before = buffered_bytes(s);
    enum stream_result result = stream_read(&s->reader, &g->seal);
    g->stream_bytes += buffered_bytes(s);
    g->stream_bytes -= before;

    /* E3: decompression can greatly increase the size. */
    if (g->stream_bytes > GOSSIP_STREAMS_BYTES_MAX) {
        reject_stream(g, s, STR("too many bytes in all streams"));
        return;
    }
    ASSERT((result == STREAM_BUSY) == (s->reader.inflating != NULL) ||
           result == STREAM_BAD); /* See S3 in stream_reader.c. */

    switch (result) {
    case STREAM_MORE:
        return;
    case STREAM_BUSY:
        g->sliced = true;
        gtimer_in(&g->timers, &s->again, g->now, SLICE_PAUSE_MS);
        return;
    case STREAM_DONE:
        if (s->role == STREAM_ACCEPTED)
            accepted_done(g, s);
        else if (s->role == STREAM_PUSH_PULL)
            push_pull_done(g, s);
        else
            ping_done(g, s);
        return;
    case STREAM_LABEL:
    case STREAM_OUTER:
    case STREAM_BAD:
        read_failed(g, s, result);
        return;
    }
}

static void resume_decoding(struct gossip *g, struct gtimer *t)
{
    if (g->sliced)
        gtimer_in(&g->timers, t, g->now, SLICE_PAUSE_MS);
    else
        decode_input(g, container_of(t, struct stream, again));
}

void stream_handle_bytes(struct gossip *g, uint64_t id, struct str bytes)
{
    struct stream *s = map64_get(&g->streams, id);
    if (!s || s->phase != STREAM_READING || bytes.n == 0)
        return; /* Bytes after a complete request are ignored. */
    if (s->role == STREAM_USER) {
        fail_stream(g, s, STR("the peer failed to decode the message"));
        return;
    }

    if (g->stream_bytes + bytes.n > GOSSIP_STREAMS_BYTES_MAX) {
        reject_stream(g, s, STR("too many bytes in all streams"));
        return;
    }

    buf_str(&s->reader.raw, bytes);
    g->stream_bytes += bytes.n;
    if (!s->reader.inflating)
        decode_input(g, s);
}

void stream_handle_eof(struct gossip *g, uint64_t id)
{
    struct stream *s = map64_get(&g->streams, id);
    if (!s)
        return;
    if (s->reader.inflating)
        return; /* The message has been received completely. */
    if (s->phase == STREAM_STATE && s->role == STREAM_ACCEPTED)
        return; /* A half-closed connection still receives its response. */

    if (s->phase == STREAM_READING && s->role == STREAM_USER) {
        close_stream(g, s); /* E4 */
        return;
    }

    if (s->role == STREAM_ACCEPTED) {
        if (s->reader.raw.n > 0) {
            counter_add(&g->stats->streams_dropped_bad, 1);
            if (s->reader.label_done && !s->reader.outer_done)
                respond_with_error(g, s, "unexpected EOF");
        }
        close_stream(g, s);
        return;
    }
    fail_stream(g, s, STR("EOF"));
}

void stream_handle_closed(struct gossip *g, uint64_t id, struct str why)
{
    struct stream *s = map64_get(&g->streams, id);
    if (!s)
        return;
    if (s->reader.inflating && why.n == 0)
        /* The message has been received completely. Later writes to the stream are discarded. */
        return;
    bool sent = s->role == STREAM_USER && s->phase == STREAM_READING && why.n == 0; /* E4 */
    finish_stream(g, s, sent, why.n != 0 ? why : STR("EOF"));
}

void stream_handle_refused(struct gossip *g, uint64_t id, struct str why)
{
    const struct stream *s = map64_get(&g->streams, id);
    if (!s)
        return;
    struct gossip_addr addr = s->addr;
    stream_handle_closed(g, id, why);
    members_rejected(g, addr);
}
