/* The exchange of alerts with tocsin peers. This file runs anti-entropy (alert_sync.h) and passes
 * the records that peers send to the engine.
 *
 * Records contain what their writer concluded from its clock. Every message therefore starts with the
 * time of that clock, and is discarded if the local one differs too much. The same check discards the
 * messages that waited while this process was suspended. Anti-entropy repairs both later. */
#include "cluster/replica_int.h"

#include "base/bytes.h"
#include "cluster/engine_int.h"

enum { STAMP_BYTES = 8 };

struct str replica_alerts_stamp(struct replica *r, struct str bytes)
{
    char stamp[STAMP_BYTES];
    put_be64(stamp, (uint64_t)wire_time_to_ms(r->now.wall));
    const struct str parts[] = { str_of(stamp, sizeof stamp), bytes };
    return arena_concat(&r->effects_arena, parts, ARRAY_LEN(parts));
}

/* Returns true if the time of a message agrees with the local clock. */
static bool check_stamp(struct replica *r, struct str message)
{
    const wall_ms now = wire_time_to_ms(r->now.wall);
    const wall_ms sent_at = message.n >= STAMP_BYTES ? (wall_ms)get_be64(message.p) : 0;
    if (sent_at >= now - ALERT_CLOCK_TOLERANCE_MS && sent_at <= now + ALERT_CLOCK_TOLERANCE_MS)
        return true;

    counter_add(&r->stats.messages_mistimed, 1);
    if (replica_is_due(r, r->discard_reported_until)) {
        r->discard_reported_until = mono_add(r->now.mono, ALERT_CLOCK_TOLERANCE_MS);
        alert_store_sharing_ended(alert_engine_alerts(r->engine), r->now.wall, ALERT_PEER_LOST);
    }
    return false;
}

void replica_alerts_sync(struct replica *r, const struct alert_sync_event *ev)
{
    if (!r->sync)
        return;
    alert_sync_step(r->sync, r->now.mono, wire_time_to_ms(r->now.wall), ev, &r->sync_out);
    for (size_t i = 0; i < r->sync_out.count; i++) {
        const struct alert_sync_msg *m = &r->sync_out.msgs[i];
        replica_to_gossip(r, (struct gossip_event){ .kind = GOSSIP_SEND,
                                                    .reliable = true,
                                                    .name = arena_str(&r->effects_arena, m->to),
                                                    .key = m->key,
                                                    .bytes = replica_alerts_stamp(r, m->bytes) });
    }
    alert_sync_out_reset(&r->sync_out);
}

/* Merges one slice of a peer's alert records and returns the number of bytes consumed. A malformed
 * record discards the rest of the message. */
static size_t merge_alert_records(struct replica *r, struct str bytes)
{
    struct str rest = bytes;
    struct err err = { 0 };
    if (alert_engine_merge_alerts(r->engine, r->now, &rest, &err))
        return bytes.n - rest.n;

    ENGINE_LOG(r->engine, LOG_DEBUG, "Failed to decode alert from peer",
               LOG_STR("err", err_text(&err)));
    counter_add(&r->sync_stats.rejected, 1);
    return bytes.n;
}

bool replica_alerts_receive(struct replica *r, struct replica_message *m)
{
    if (m->cursor == 0) {
        if (!check_stamp(r, buf_view(&m->bytes)))
            return false;
        m->cursor = STAMP_BYTES;
    }

    if (str_eq(m->key, STR(ALERT_SYNC_RECORDS))) {
        m->cursor += merge_alert_records(r, str_from(buf_view(&m->bytes), (size_t)m->cursor));
        return m->cursor < m->bytes.n;
    }
    replica_alerts_sync(
        r, &(struct alert_sync_event){ .kind = ALERT_SYNC_MESSAGE,
                                       .key = m->key,
                                       .bytes = str_from(buf_view(&m->bytes), STAMP_BYTES) });
    return false;
}

mono_ms replica_alerts_deadline(const struct replica *r)
{
    return r->sync ? alert_sync_deadline(r->sync) : MONO_NEVER;
}

void replica_alerts_step(struct replica *r)
{
    if (replica_is_due(r, replica_alerts_deadline(r)))
        replica_alerts_sync(r, &(struct alert_sync_event){ .kind = ALERT_SYNC_TIMER });
}

void replica_alerts_init(struct replica *r)
{
    if (!r->o.engine.clustered)
        return;

    const struct alert_sync_config config = {
        .name = r->o.name,
        .seed = r->o.seed,
        .store = alert_engine_sync_store(r->engine),
    };
    r->sync = alert_sync_new(&config, &r->sync_stats);
}

void replica_alerts_deinit(struct replica *r)
{
    alert_sync_free(r->sync);
    alert_sync_out_deinit(&r->sync_out);
}
