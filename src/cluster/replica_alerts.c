/* The exchange of alerts with tocsin peers. This file connects anti-entropy (alert_sync.h) to the
 * alert store, merges the records that peers send, and tracks which alert sources belong to the
 * rules of each peer. */
#include "cluster/replica_int.h"

#include "alert/record.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "cluster/engine_int.h"

#define MERGE_ALERTS_MAX 1000 /* The most alerts that are merged in one slice. */

/* The time that a new peer gets to fetch the alerts that source updates refer to. */
#define NEW_PEER_DELAY_MS 1000

/* ---- Anti-entropy ---- */

static struct alert_sync_entry entry_of(const struct alert_slot *s)
{
    return (struct alert_sync_entry){ s->fp, wire_time_to_ms(s->ends_at),
                                      wire_time_to_ms(s->updated_at) };
}

/* Returns true if the alert is part of the digest, which covers firing and recently resolved
 * alerts. */
static bool is_in_digest(const struct alert_slot *s, wall_ms now, bool *resolved)
{
    wall_ms ends = wire_time_to_ms(s->ends_at);
    *resolved = ends <= now;
    return ends > now - ALERT_SYNC_RECENT_MS;
}

static void sync_hashes(void *arg, wall_ms now, uint64_t out[ALERT_SYNC_BUCKETS])
{
    struct replica *r = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    bool resolved;
    memset(out, 0, ALERT_SYNC_BUCKETS * sizeof *out);
    while ((s = alert_store_next(alert_engine_alerts(r->engine), &cursor)) != NULL)
        if (is_in_digest(s, now, &resolved))
            out[s->fp >> 56] ^= alert_sync_mix(s->fp, resolved);
}

static void sync_list(void *arg, wall_ms now, unsigned bucket,
                      void (*visit)(void *visit_arg, struct alert_sync_entry e), void *visit_arg)
{
    struct replica *r = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    (void)now;
    while ((s = alert_store_next(alert_engine_alerts(r->engine), &cursor)) != NULL)
        if (s->fp >> 56 == bucket)
            visit(visit_arg, entry_of(s));
}

static void sync_expiring(void *arg, wall_ms now, wall_ms before, size_t max,
                          void (*visit)(void *visit_arg, struct alert_sync_entry e),
                          void *visit_arg)
{
    struct replica *r = arg;
    uint32_t cursor = 0;
    struct alert_slot *s;
    while (max > 0 && (s = alert_store_next(alert_engine_alerts(r->engine), &cursor)) != NULL) {
        wall_ms ends = wire_time_to_ms(s->ends_at);
        if (ends > now && ends <= before) {
            visit(visit_arg, entry_of(s));
            max--;
        }
    }
}

static bool sync_lookup(void *arg, uint64_t fp, struct alert_sync_entry *e)
{
    struct replica *r = arg;
    struct alert_slot *s = alert_store_get(alert_engine_alerts(r->engine), fp);
    if (!s || !s->listed)
        return false;
    *e = entry_of(s);
    return true;
}

static bool sync_encode(void *arg, uint64_t fp, struct buf *out)
{
    struct replica *r = arg;
    struct alert_slot *s = alert_store_get(alert_engine_alerts(r->engine), fp);
    if (!s || !s->listed)
        return false;
    buf_reset(&r->scratch);
    alert_record_write(&r->scratch, s);
    uvarint_write(out, r->scratch.n);
    buf_str(out, buf_view(&r->scratch));
    return true;
}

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

/* ---- Merging ---- */

static void merge_alerts(struct replica *r, struct dispatch_alert *slice, size_t *n)
{
    if (*n)
        alert_engine_merge_alerts(r->engine, r->now, slice, *n);
    *n = 0;
}

/* Merges one slice of a peer's alert records and returns the number of bytes consumed. A malformed
 * record discards the rest of the message. */
static size_t merge_alert_records(struct replica *r, struct str bytes)
{
    struct dispatch_alert slice[MERGE_ALERTS_MAX];
    struct str rest = bytes, encoded;
    struct err err = { 0 };
    size_t n = 0, records = 0;
    bool failed = false;
    arena_reset(&r->record_arena);

    for (; !failed && records < MERGE_ALERTS_MAX && pb_delimited(&rest, &encoded, &failed);
         records++) {
        struct alert_record *record = ARENA_NEW(&r->record_arena, struct alert_record);
        if (!alert_record_parse(&r->record_arena, encoded, record, &err)) {
            ENGINE_LOG(r->engine, LOG_DEBUG, "Failed to decode alert from peer",
                       LOG_STR("err", err_text(&err)));
            counter_add(&r->sync_stats.rejected, 1);
            failed = true;
        } else if (record->kind == ALERT_RECORD_WHOLE) {
            slice[n++] = (struct dispatch_alert){ .spec = &record->alert };
        } else if (record->kind == ALERT_RECORD_SOURCES) {
            /* The source updates may refer to the alerts in the current slice. */
            merge_alerts(r, slice, &n);
            alert_engine_merge_sources(r->engine, r->now, record);
        }
    }

    merge_alerts(r, slice, &n);
    return failed || records < MERGE_ALERTS_MAX ? bytes.n : bytes.n - rest.n;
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

/* ---- Sources of rules ---- */

uint64_t replica_source(const struct replica *r)
{
    return alert_source_of_node(r->o.name);
}

/* Returns the source ID that this replica's alerts get when they are posted over HTTP. */
static uint64_t own_link(struct replica *r)
{
    return alert_source_of_url(
        arena_printf(&r->effects_arena, "%.*s/graph?g0.expr=", STR_ARG(r->o.external_url)));
}

/* Sends this replica's source ID and process ID to a peer. A peer drops messages from a node that
 * it does not know yet, so the sender can request a reply. The node that learns of the other last
 * then completes the exchange. */
static void send_link(struct replica *r, struct str to, bool wants_reply)
{
    buf_reset(&r->scratch);
    uvarint_write(&r->scratch, own_link(r));
    uvarint_write(&r->scratch, wants_reply);
    uvarint_write(&r->scratch, r->process_id);
    buf_str(&r->scratch, r->o.name);
    replica_send(r, to, STR(REPLICA_LINK_KEY), buf_view(&r->scratch));
}

/* Removes the alert sources of a peer process that has ended, because its successor would never
 * resolve their alerts. It also schedules a broadcast of this replica's status and sources, which
 * the successor lacks. */
static void end_peer_process(struct replica *r, struct tocsin_member *peer)
{
    peer->process_id = 0;
    alert_engine_remove_source(r->engine, r->now, alert_source_of_node(buf_view(&peer->name)));
    if (peer->link)
        alert_engine_remove_source(r->engine, r->now, peer->link);
    replica_status_changed(r);
    replica_alerts_repeat_soon(r);
}

void replica_alerts_receive_link(struct replica *r, struct str bytes)
{
    uint64_t link, wants_reply, process_id;
    if (!uvarint_take(&bytes, &link) || !uvarint_take(&bytes, &wants_reply) ||
        !uvarint_take(&bytes, &process_id))
        return;
    struct tocsin_member *from = map_get(&r->tocsin, bytes);
    if (!from)
        return;

    /* A different ID means that the peer restarted before its failure was detected. */
    if (from->process_id && from->process_id != process_id)
        end_peer_process(r, from);
    from->process_id = process_id;

    /* Replicas behind one external URL share a source, which must survive the failure of one of
     * them. */
    from->link = link == own_link(r) ? 0 : link;
    if (wants_reply)
        send_link(r, bytes, false);
}

void replica_alerts_peer_changed(struct replica *r, struct tocsin_member *peer)
{
    if (!peer->up)
        end_peer_process(r, peer);
    replica_alerts_sync(
        r, &(struct alert_sync_event){ .kind = peer->up ? ALERT_SYNC_PEER_UP : ALERT_SYNC_PEER_DOWN,
                                       .name = buf_view(&peer->name) });
    if (peer->up)
        send_link(r, buf_view(&peer->name), true);
}

/* The rules of the other replicas are included. This replica may know an alert only from them, and
 * their metrics processes may fail for the same reason as its own. */
void replica_alerts_withhold_resolutions(struct replica *r)
{
    const size_t n = r->view.members_count;
    uint64_t *sources = arena_alloc_array(&r->effects_arena, n + 1, sizeof *sources);
    for (size_t i = 0; i < n; i++)
        sources[i] = alert_source_of_node(r->view.members[i].name);
    sources[n] = replica_source(r);
    alert_store_withhold_resolutions(alert_engine_alerts(r->engine), r->now.wall, sources, n + 1,
                                     own_link(r));
}

/* ---- Schedule ---- */

void replica_alerts_repeat_soon(struct replica *r)
{
    r->repeat_all_at = mono_add(r->now.mono, NEW_PEER_DELAY_MS);
}

mono_ms replica_alerts_deadline(const struct replica *r)
{
    if (!r->sync)
        return MONO_NEVER;
    return mono_min(alert_sync_deadline(r->sync), mono_min(r->repeat_ends_at, r->repeat_all_at));
}

void replica_alerts_step(struct replica *r)
{
    if (!r->sync)
        return;
    if (replica_is_due(r, alert_sync_deadline(r->sync)))
        replica_alerts_sync(r, &(struct alert_sync_event){ .kind = ALERT_SYNC_TIMER });

    /* Resolutions from local rules are repeated for alerts that other sources keep firing. */
    if (replica_is_due(r, r->repeat_ends_at)) {
        r->repeat_ends_at = mono_add(r->now.mono, ALERT_SYNC_INTERVAL_MS);
        alert_engine_rebroadcast_source(r->engine, r->now, replica_source(r), ALERT_REPEAT_ENDS);
    }
    if (replica_is_due(r, r->repeat_all_at)) {
        r->repeat_all_at = MONO_NEVER;
        alert_engine_rebroadcast_source(r->engine, r->now, replica_source(r), ALERT_REPEAT_ALL);
    }
}

/* ---- Lifecycle ---- */

void replica_alerts_init(struct replica *r)
{
    arena_init(&r->record_arena, ARENA_NO_LIMIT);
    r->process_id = str_hash(r->o.name, r->o.seed) | 1;
    r->repeat_ends_at = mono_add(r->now.mono, ALERT_SYNC_INTERVAL_MS);
    r->repeat_all_at = MONO_NEVER;
    if (!r->o.engine.clustered)
        return;

    const struct alert_sync_config config = {
        .name = r->o.name,
        .seed = r->o.seed,
        .store = { .arg = r,
                   .bucket_hashes = sync_hashes,
                   .bucket_list = sync_list,
                   .expiring = sync_expiring,
                   .lookup = sync_lookup,
                   .encode = sync_encode },
    };
    r->sync = alert_sync_new(&config, &r->sync_stats);
}

void replica_alerts_deinit(struct replica *r)
{
    alert_sync_free(r->sync);
    alert_sync_out_deinit(&r->sync_out);
    arena_deinit(&r->record_arena);
    buf_deinit(&r->scratch);
}
