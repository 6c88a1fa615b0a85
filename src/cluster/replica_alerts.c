/* The exchange of alerts with tocsin peers. This file runs anti-entropy (alert_sync.h) and passes
 * the records that peers send to the engine. */
#include "cluster/replica_int.h"

#include "cluster/engine_int.h"

void replica_alerts_sync(struct replica *r, const struct alert_sync_event *ev)
{
    if (!r->sync)
        return;
    alert_sync_step(r->sync, r->now.mono, wire_time_to_ms(r->now.wall), ev, &r->sync_out);
    for (size_t i = 0; i < r->sync_out.count; i++) {
        const struct alert_sync_msg *m = &r->sync_out.msgs[i];
        replica_to_gossip(r,
                          (struct gossip_event){ .kind = GOSSIP_SEND,
                                                 .reliable = true,
                                                 .name = arena_str(&r->effects_arena, m->to),
                                                 .key = m->key,
                                                 .bytes = arena_str(&r->effects_arena, m->bytes) });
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
    if (str_eq(m->key, STR(ALERT_SYNC_RECORDS))) {
        m->cursor += merge_alert_records(r, str_from(buf_view(&m->bytes), (size_t)m->cursor));
        return m->cursor < m->bytes.n;
    }
    replica_alerts_sync(r, &(struct alert_sync_event){ .kind = ALERT_SYNC_MESSAGE,
                                                       .key = m->key,
                                                       .bytes = buf_view(&m->bytes) });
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
