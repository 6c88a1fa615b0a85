/* Push/pull exchanges of silences and the notification log, in Alertmanager's format.
 *
 * The gossip side runs regular exchanges by itself and asks for the local state. This file encodes
 * that state, and starts additional exchanges in two cases:
 *
 * - A notification is near the end of its peer wait and has seen no log entry from the preceding
 *   replica. That replica may be down or slow, or its entry may be lost or queued: an Alertmanager
 *   gossips only 1,400 bytes every 200 ms. Pulling the state first avoids a duplicate.
 * - This replica has notified and the cluster has Alertmanager members. They do not pull before
 *   their wait ends, so the log is pushed to them. */
#include "cluster/replica_int.h"

#include "base/wire/pb.h"

/* The amount of state that is encoded for a peer in one slice. */
#define STATE_SLICE_BYTES (64 * 1024)

/* The time allowed for a push/pull exchange before a peer wait ends. */
#define EXCHANGE_LEAD_MS     3000
#define EXCHANGE_LEAD_MS_MIN 600

/* The result is FullState {1 parts: Part {1 key, 2 data}}. An empty state has no data field. */
bool replica_exchange_encode(struct replica *r, struct replica_message *m)
{
    static const struct str keys[] = { STR_INIT("sil"), STR_INIT("nfl") };
    const struct replicated_state *from = alert_engine_replicated_state(r->engine, keys[m->part]);
    if (!from->encode(from->state, &m->cursor, STATE_SLICE_BYTES, &m->part_data)) {
        size_t begin = pb_begin(&m->bytes, 1);
        pb_write_str(&m->bytes, 1, keys[m->part]);
        if (m->part_data.n)
            pb_write_str(&m->bytes, 2, buf_view(&m->part_data));
        pb_end(&m->bytes, begin);
        buf_deinit(&m->part_data);
        m->cursor = 0;
        m->part++;
    }
    if (m->part < ARRAY_LEN(keys))
        return true;

    ASSERT(r->state.n == 0); /* A step performs one slice. */
    r->state = m->bytes;
    m->bytes = (struct buf){ 0 };
    struct replica_effect *e = replica_add_effect(r, REPLICA_EFFECT_GOSSIP);
    e->gossip =
        (struct gossip_event){ .kind = GOSSIP_STATE, .tag = m->tag, .bytes = buf_view(&r->state) };
    e->state = &r->state;
    return false;
}

/* Returns how long before the end of a peer wait the state is exchanged. The exchange repeats after
 * two thirds of this time. The lead shrinks with a short peer timeout, so that the preceding
 * replica has had time to notify. */
static int64_t exchange_lead_ms(const struct replica *r)
{
    int64_t ms = r->o.engine.dispatch.peer_timeout_ms * 3 / 4;
    return ms > EXCHANGE_LEAD_MS       ? EXCHANGE_LEAD_MS
           : ms < EXCHANGE_LEAD_MS_MIN ? EXCHANGE_LEAD_MS_MIN
                                       : ms;
}

/* Returns the time at which to push the notification log. The next replica decides whether to
 * notify one peer timeout after this one, and it must have the entry by then. */
static mono_ms log_push_time(const struct replica *r)
{
    int64_t peer_timeout_ms = r->o.engine.dispatch.peer_timeout_ms;
    return mono_add(r->logged_at, peer_timeout_ms > 2 * EXCHANGE_LEAD_MS
                                      ? peer_timeout_ms - EXCHANGE_LEAD_MS
                                      : peer_timeout_ms / 2);
}

void replica_exchange_logged(struct replica *r)
{
    r->logged_at = r->now.mono;
    if (r->has_upstream)
        r->push_log_at = mono_min(r->push_log_at, log_push_time(r));
}

mono_ms replica_exchange_deadline(const struct replica *r)
{
    if (!r->o.engine.clustered)
        return MONO_NEVER;
    mono_ms due = dispatch_next_dedup_time(alert_engine_dispatch(r->engine));
    due = mono_min(mono_add(due, -exchange_lead_ms(r)), r->push_log_at);

    /* Exchanges are rate-limited when many waits end in succession. */
    mono_ms earliest = mono_add(r->exchanged_at, exchange_lead_ms(r) * 2 / 3);
    return mono_before(due, earliest) ? earliest : due;
}

void replica_exchange_step(struct replica *r)
{
    if (!replica_is_due(r, replica_exchange_deadline(r)))
        return;
    r->exchanged_at = r->now.mono;

    /* A recent notification needs another exchange later. */
    bool again = r->has_upstream && mono_before(r->exchanged_at, log_push_time(r));
    r->push_log_at = again ? log_push_time(r) : MONO_NEVER;
    replica_to_gossip(r, (struct gossip_event){ .kind = GOSSIP_COMPARE });
}
