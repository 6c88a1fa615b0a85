/* Merges state that was received from peers, and tracks clock skew between them.
 *
 * A peer's records are already durable on that peer, so they apply immediately and are journaled
 * afterwards. Silences and notification log entries are merged SLICE_RECORDS at a time and relayed
 * if they changed anything. Lease messages go to the dispatcher.
 *
 * Invariant P1: a message larger than MERGE_BYTES_MAX is queued, and so is whatever remains of a
 * smaller one after its first slice. Each step merges one slice of the oldest entry. */
#include "cluster/engine_int.h"

#include "base/wire/pb_time.h"
#include "dispatch/nflog/lease_message.h"
#include "gossip/gossip.h"

/* The merge of a message up to this size starts immediately. */
static const size_t MERGE_BYTES_MAX = 64 * 1024;
static const int64_t AHEAD_FORGET_MS = 10 * 60 * 1000, AHEAD_HEED_MS = 10 * 60 * 1000,
                     BEGIN_INTERVAL_MS = 1000;

struct merge_context {
    struct alert_engine *k;
    struct engine_time now;
    enum journal_type type;
    bool changed;
};

/* ---- Clocks ---- */

/* A timestamp in the future shows that the writer's clock is ahead of the local one. */
void engine_compare_clocks(struct alert_engine *engine, struct engine_time now,
                           struct wire_time written)
{
    int64_t ahead_ms = wire_time_sub_ns(written, now.wall) / 1000000;
    if (ahead_ms < ENGINE_SKEW_MS)
        return;
    if (engine->ahead_ms == 0)
        ENGINE_LOG(
            engine, LOG_WARN,
            "A peer's clock is ahead of this one, or this one is behind; run NTP on all replicas",
            LOG_F64("seconds", (double)ahead_ms / 1000));

    engine->ahead_seen = now.mono;
    if (ahead_ms <= engine->ahead_ms)
        return;
    engine->ahead_ms = ahead_ms;
    engine_begin_silences(engine, now);
}

/* A silence that is active by the clock of one replica must be active on all, because a
 * notification from any of them would contradict the replica that acknowledged it. A lead beyond
 * AHEAD_HEED_MS indicates a broken clock and is ignored. */
void engine_begin_silences(struct alert_engine *engine, struct engine_time now)
{
    ASSERT(engine->ahead_ms == 0 || engine->ahead_ms >= ENGINE_SKEW_MS);
    engine->begin_at = MONO_NEVER;
    if (engine->ahead_ms == 0 || engine->ahead_ms > AHEAD_HEED_MS)
        return;
    engine->begin_at = mono_add(now.mono, BEGIN_INTERVAL_MS);
    silence_store_begin(engine->silences, now.wall, wire_time_add_ms(now.wall, engine->ahead_ms));
}

/* Clears the recorded skew when none has been observed for AHEAD_FORGET_MS. */
static void expire_clock_skew(struct alert_engine *engine, struct engine_time now)
{
    if (engine->ahead_ms == 0 ||
        mono_before(now.mono, mono_add(engine->ahead_seen, AHEAD_FORGET_MS)))
        return;
    engine->ahead_ms = 0;
    ENGINE_LOG(engine, LOG_INFO, "The clocks of the replicas agree again",
               LOG_INT("minutes", AHEAD_FORGET_MS / 60000));
}

/* Extracts the update time of a record. Both MeshSilence {1 silence {5 updated_at}} and MeshEntry
 * {1 entry {5 timestamp}} have it at the same path. */
static bool record_update_time(struct str record, struct wire_time *t)
{
    struct pb_reader outer = { 0 }, inner = { 0 };
    struct str time;
    return pb_delimited(&record, &outer.rest, &outer.failed) &&
           pb_next_bytes(&outer, 1, &inner.rest) && pb_next_bytes(&inner, 5, &time) &&
           pb_read_time(time, t);
}

/* ---- Merging ---- */

static void record_changed(void *arg, struct str record)
{
    struct merge_context *m = arg;
    struct wire_time written;
    m->changed = true;
    engine_journal_append(m->k, m->type, record);
    if (record_update_time(record, &written))
        engine_compare_clocks(m->k, m->now, written);
}

/* Merges one slice and returns the remaining bytes. The dispatcher then runs a step, so that
 * deliveries that wait for a notification log entry check again. */
static struct str merge_slice(struct alert_engine *engine, struct engine_time now,
                              const struct replicated_state *r, struct str bytes, bool *changed)
{
    struct merge_context m = { engine, now,
                               str_eq(r->key, STR("sil")) ? JOURNAL_SILENCE : JOURNAL_NFLOG,
                               false };
    size_t consumed = r->merge(r->state, now.wall, bytes, SLICE_RECORDS, record_changed, &m);
    ASSERT(consumed > 0 && consumed <= bytes.n);

    *changed = m.changed;
    if (m.changed && m.type == JOURNAL_SILENCE)
        engine_begin_silences(engine, now);
    alert_engine_dispatch_event(engine, now, NULL);
    return str_from(bytes, consumed);
}

static void finish_pull(struct alert_engine *engine, struct engine_time now, uint64_t id)
{
    alert_engine_dispatch_event(engine, now,
                                &(struct dispatch_event){ .kind = DISPATCH_SYNCED, .sync_id = id });
}

static void queue_push(struct alert_engine *engine, struct merge_entry h)
{
    struct merge_entry *copy = MEM_NEW(struct merge_entry);
    *copy = h;
    ASSERT(!*engine->merge_queue_last);
    *engine->merge_queue_last = copy;
    engine->merge_queue_last = &copy->next;
}

void alert_engine_pull_done(struct alert_engine *engine, struct engine_time now, uint64_t id)
{
    /* The dispatcher must see the end of the pull only after the queued state has been merged. */
    if (engine->merge_queue)
        queue_push(engine, (struct merge_entry){ .pull_id = id });
    else
        finish_pull(engine, now, id);
}

static void queue_entry_free(struct merge_entry *h)
{
    buf_deinit(&h->bytes);
    mem_free(h);
}

void engine_merge_step(struct alert_engine *engine, struct engine_time now)
{
    struct merge_entry *h = engine->merge_queue;
    bool changed;
    expire_clock_skew(engine, now);
    if (!mono_before(now.mono, engine->begin_at))
        engine_begin_silences(engine, now);

    if (!h)
        return;
    ASSERT(h->replica ? h->at < h->bytes.n : h->bytes.n == 0); /* P1 */

    struct str rest = str_from(buf_view(&h->bytes), h->at);
    if (rest.n)
        rest = merge_slice(engine, now, h->replica, rest, &changed);
    h->at = h->bytes.n - rest.n;
    if (rest.n)
        return;

    engine->merge_queue = h->next;
    if (!engine->merge_queue)
        engine->merge_queue_last = &engine->merge_queue;
    if (h->pull_id)
        finish_pull(engine, now, h->pull_id);
    queue_entry_free(h);
}

void engine_merge_queue_free(struct alert_engine *engine)
{
    while (engine->merge_queue) {
        struct merge_entry *h = engine->merge_queue;
        engine->merge_queue = h->next;
        queue_entry_free(h);
    }
}

static void receive_records(struct alert_engine *engine, struct engine_time now,
                            const struct replicated_state *r, struct buf *bytes)
{
    if (bytes->n > MERGE_BYTES_MAX) { /* P1 */
        queue_push(engine, (struct merge_entry){ .replica = r, .bytes = *bytes });
        *bytes = (struct buf){ 0 };
        return;
    }

    bool changed = false;
    struct str rest = bytes->n ? merge_slice(engine, now, r, buf_view(bytes), &changed) : STR_EMPTY;
    if (rest.n) { /* Even a small message can hold more records than one slice. */
        struct merge_entry later = { .replica = r };
        buf_str(&later.bytes, rest);
        queue_push(engine, later);
    }

    /* Relay the message once and unchanged. Relaying each record separately would multiply the
     * traffic. */
    if (changed && bytes->n <= GOSSIP_RELAY_BYTES_MAX)
        engine_emit_record(engine, ENGINE_EFFECT_RELAY, r->key, buf_view(bytes));
}

static void receive_leases(struct alert_engine *engine, struct engine_time now, struct str bytes)
{
    struct lease_message v[LEASE_BATCH_MAX];
    struct lease_reader reader;
    size_t n = 0;
    for (lease_reader_init(&reader, bytes); n < ARRAY_LEN(v) && lease_reader_next(&reader, &v[n]);)
        n++;

    if (n)
        alert_engine_dispatch_event(
            engine, now,
            &(struct dispatch_event){ .kind = DISPATCH_LEASES, .leases = v, .leases_count = n });
    if (reader.failed)
        ENGINE_LOG(engine, LOG_DEBUG, "Failed to decode lease messages", LOG_INT("bytes", bytes.n));
}

void alert_engine_receive(struct alert_engine *engine, struct engine_time now, struct str key,
                          struct buf *bytes)
{
    const struct replicated_state *r = alert_engine_replicated_state(engine, key);
    if (r)
        receive_records(engine, now, r, bytes);
    else if (str_eq(key, STR(LEASE_GOSSIP_KEY)))
        receive_leases(engine, now, buf_view(bytes));
    buf_deinit(bytes);
}
