/* Records heartbeats, and fires HeartbeatMissed while one is overdue.
 *
 * The time of the last heartbeat is the timestamp of a notification log entry. The log already
 * keeps the latest timestamp of each key, persists it and replicates it, also through Alertmanager
 * peers. A second entry records when the cluster began to expect the heartbeat, so that restarts do
 * not postpone the alert for one that never arrives. formats/snapshots.md has the keys.
 *
 * Every replica derives the alert from these entries and submits it as the anonymous source. A
 * resolution by any replica therefore ends it, even if the replica that fired it has failed. */
#include "engine/engine_int.h"

#include "base/minmax.h"
#include "model/duration.h"

enum {
    POLL_MS = 1000, /* A heartbeat that a peer has received is noticed within this time. */
    ALERT_LIFETIME_MS = 120000,
    ALERT_RESEND_MS = 30000,
};

enum entry_kind { ENTRY_RECEIVED, ENTRY_EXPECTED, ENTRY_KINDS };

#define ENTRY_GROUP_KEY STR("heartbeat")

struct heartbeat {
    const struct heartbeat_config *config;
    fingerprint alert;
    struct heartbeat_entry {
        struct buf key;
        wall_ms logged; /* The timestamp that was last read, or 0. */

        /* That time by the local clock. A peer's clock must neither raise nor suppress the
         * alert. */
        wall_ms at;
    } entries[ENTRY_KINDS];
};

/* ---- Log entries ---- */

static struct nflog_receiver entry_receiver(const struct heartbeat *heartbeat, enum entry_kind kind)
{
    return (struct nflog_receiver){ heartbeat->config->name,
                                    kind == ENTRY_RECEIVED ? STR("received") : STR("expected"), 0 };
}

/* Updates the cache from the notification log. Returns the time of the entry by the local clock, or
 * 0 if there is none. */
static wall_ms entry_read(const struct alert_engine *engine, struct engine_time now,
                          struct heartbeat_entry *cached)
{
    struct wire_time timestamp;
    const wall_ms logged = nflog_timestamp(engine->nflog, buf_view(&cached->key), &timestamp)
                               ? wire_time_to_ms(timestamp)
                               : 0;
    if (logged != cached->logged) {
        struct arena arena;
        struct nflog_entry entry;
        arena_init(&arena, ARENA_NO_LIMIT);
        cached->logged = logged;
        cached->at = 0;
        if (logged && nflog_query(engine->nflog, &arena, buf_view(&cached->key), &entry))
            cached->at = nflog_entry_local_time(&entry, dispatch_clock_lag_ms(engine->dispatch));
        arena_deinit(&arena);
    }
    if (cached->at > wire_time_to_ms(now.wall))
        cached->at = wire_time_to_ms(now.wall);
    return cached->at;
}

static void broadcast_record(struct alert_engine *engine, struct str record)
{
    engine_emit_record(engine, ENGINE_EFFECT_BROADCAST, nflog_replica(engine->nflog).key, record);
}

/* Journals and broadcasts the record in `record`, if there is one, and frees the buffer. */
static void publish_record(struct alert_engine *engine, struct buf *record)
{
    if (record->n) {
        engine_journal_append(engine, JOURNAL_NFLOG, buf_view(record));
        broadcast_record(engine, buf_view(record));
    }
    buf_deinit(record);
}

/* An entry outlives the timeout even if --data.retention is shorter. */
static int64_t entry_life_ms(const struct heartbeat *heartbeat)
{
    return 2 * heartbeat->config->timeout_ms + ALERT_LIFETIME_MS;
}

/* Sets an entry to the current time. The timestamp advances by at least a millisecond, so that
 * peers see a change even if the stored one is in the future. */
static void entry_write(struct alert_engine *engine, struct engine_time now,
                        struct heartbeat *heartbeat, enum entry_kind kind)
{
    struct heartbeat_entry *cached = &heartbeat->entries[kind];
    const struct wire_time at = cached->logged < wire_time_to_ms(now.wall)
                                    ? now.wall
                                    : wire_time_from_ms(cached->logged + 1);
    const struct nflog_entry entry = { .group_key = ENTRY_GROUP_KEY,
                                       .receiver = entry_receiver(heartbeat, kind),
                                       .expires_at =
                                           wire_time_add_ms(at, entry_life_ms(heartbeat)) };

    struct buf record = { 0 };
    nflog_log(engine->nflog, at, &entry, /*repeat_interval_ms=*/0, &record);
    publish_record(engine, &record);
    entry_read(engine, now, cached);
}

/* Keeps an existing entry from expiring. */
static void entry_extend(struct alert_engine *engine, struct engine_time now,
                         const struct heartbeat *heartbeat, enum entry_kind kind)
{
    struct nflog_entry entry;
    struct buf record = { 0 };
    if (heartbeat->entries[kind].logged &&
        nflog_query(engine->nflog, &engine->record_arena, buf_view(&heartbeat->entries[kind].key),
                    &entry))
        nflog_extend(engine->nflog, now.wall, &entry, entry_life_ms(heartbeat), &record);
    publish_record(engine, &record);
}

/* ---- Receiving ---- */

/* Returns the shortest interval at which a heartbeat is written, which bounds the traffic that a
 * frequent one causes. It is added to the timeout, so that the alert never fires early. */
static int64_t granularity_ms(const struct heartbeat *heartbeat)
{
    return min_i64(heartbeat->config->timeout_ms / 20, 1000);
}

static bool request_has_heartbeat(const struct engine_request *request, struct engine_time now,
                                  const struct heartbeat_config *config)
{
    if (str_eq(request->heartbeat, config->name))
        return true;
    for (size_t i = 0; config->matchers.n && i < request->specs_count; i++) {
        const struct alert_spec *spec = &request->specs[i];
        if (!spec->pending && wire_time_cmp(spec->ends_at, now.wall) > 0 &&
            matchers_match(&config->matchers, spec->labels))
            return true;
    }
    return false;
}

void engine_heartbeats_receive(struct alert_engine *engine, struct engine_time now,
                               const struct engine_request *request)
{
    for (size_t i = 0; i < engine->heartbeats.n; i++) {
        struct heartbeat *heartbeat = &engine->heartbeats.v[i];
        if (!request_has_heartbeat(request, now, heartbeat->config) ||
            wire_time_to_ms(now.wall) -
                    entry_read(engine, now, &heartbeat->entries[ENTRY_RECEIVED]) <
                granularity_ms(heartbeat))
            continue;

        entry_write(engine, now, heartbeat, ENTRY_RECEIVED);

        /* A HeartbeatMissed alert may be firing, so resolve it without waiting for the next
         * poll. */
        if (alert_store_get(engine->alerts, heartbeat->alert))
            engine->heartbeats.step_at = now.mono;
    }
}

/* ---- The alert ---- */

static struct heartbeat_status status_of(const struct alert_engine *engine, struct engine_time now,
                                         struct heartbeat *heartbeat)
{
    const wall_ms received = entry_read(engine, now, &heartbeat->entries[ENTRY_RECEIVED]);
    const wall_ms expected = entry_read(engine, now, &heartbeat->entries[ENTRY_EXPECTED]);
    const wall_ms since = received ? received : expected;
    const wall_ms due =
        since ? since + heartbeat->config->timeout_ms + granularity_ms(heartbeat) : 0;
    return (struct heartbeat_status){ .name = heartbeat->config->name,
                                      .timeout_ms = heartbeat->config->timeout_ms,
                                      .received_at = received,
                                      .due_at = due,
                                      .missed = due && due <= wire_time_to_ms(now.wall) };
}

static void put_alert(struct alert_engine *engine, struct engine_time now,
                      const struct heartbeat *heartbeat, wall_ms starts_at,
                      struct wire_time ends_at)
{
    struct buf text = { 0 };
    buf_printf(&text, "The heartbeat %.*s has not arrived within ",
               STR_ARG(heartbeat->config->name));
    duration_write(&text, heartbeat->config->timeout_ms);
    buf_byte(&text, '.');

    const struct label summary = { STR("summary"), buf_view(&text) };
    const wall_ms now_ms = wire_time_to_ms(now.wall);
    engine_put_own_alert(
        engine, now,
        &(struct alert_spec){ .labels = heartbeat->config->alert_labels,
                              .annotations = { &summary, 1 },
                              .generator_url = engine->heartbeats.owner->external_url,
                              .starts_at = wire_time_from_ms(min_i64(starts_at, now_ms)),
                              .ends_at = ends_at,
                              .updated_at = now.wall });
    buf_deinit(&text);
}

/* Resolves the alert, and repeats the entry for a peer that fired because it has missed it. */
static void resolve_alert(struct alert_engine *engine, struct engine_time now,
                          const struct heartbeat *heartbeat, wall_ms starts_at)
{
    struct buf record = { 0 };
    if (nflog_record(engine->nflog, buf_view(&heartbeat->entries[ENTRY_RECEIVED].key), &record))
        broadcast_record(engine, buf_view(&record));
    buf_deinit(&record);
    put_alert(engine, now, heartbeat, starts_at, now.wall);
}

/* Brings one heartbeat's entries and alert up to date. Returns the time until it is due, or POLL_MS
 * if it is missed. */
static int64_t evaluate(struct alert_engine *engine, struct engine_time now,
                        struct heartbeat *heartbeat)
{
    /* Without either entry, the heartbeat is new to the cluster and its timeout starts now. */
    if (status_of(engine, now, heartbeat).due_at == 0)
        entry_write(engine, now, heartbeat, ENTRY_EXPECTED);
    const struct heartbeat_status status = status_of(engine, now, heartbeat);

    const struct alert_slot *slot = alert_store_get(engine->alerts, heartbeat->alert);
    const bool is_open = slot && alert_slot_state(slot, now.wall) != ALERT_RESOLVED;
    if (status.missed) {
        const struct wire_time ends_at = wire_time_add_ms(now.wall, ALERT_LIFETIME_MS);
        if (!is_open ||
            wire_time_cmp(wire_time_add_ms(slot->ends_at, ALERT_RESEND_MS), ends_at) < 0)
            put_alert(engine, now, heartbeat, status.due_at, ends_at);
        entry_extend(engine, now, heartbeat, status.received_at ? ENTRY_RECEIVED : ENTRY_EXPECTED);
        return POLL_MS;
    }

    /* Resolve the alert only if a heartbeat has moved the due time past the alert's start. If the
     * two are about equal, a peer whose clock is a little ahead has merely fired it first. */
    if (is_open &&
        status.due_at > wire_time_to_ms(slot->value->starts_at) + granularity_ms(heartbeat) / 2)
        resolve_alert(engine, now, heartbeat, wire_time_to_ms(slot->value->starts_at));
    return status.due_at - wire_time_to_ms(now.wall);
}

void engine_heartbeats_step(struct alert_engine *engine, struct engine_time now)
{
    /* Until the replica is active, it may lack the heartbeats that its peers have received. */
    const bool is_active = dispatch_is_active(engine->dispatch) && engine->state == ENGINE_RUNNING;
    int64_t wait_ms = POLL_MS;
    for (size_t i = 0; is_active && i < engine->heartbeats.n; i++) {
        arena_reset(&engine->record_arena);
        const int64_t due_ms = evaluate(engine, now, &engine->heartbeats.v[i]);
        wait_ms = min_i64(due_ms, wait_ms);
    }
    engine->heartbeats.step_at = mono_add(now.mono, wait_ms);
}

/* ---- Configuration and status ---- */

void engine_heartbeats_configure(struct alert_engine *engine, const struct dispatch_config *config)
{
    for (size_t i = 0; i < engine->heartbeats.n; i++)
        for (enum entry_kind kind = 0; kind < ENTRY_KINDS; kind++)
            buf_deinit(&engine->heartbeats.v[i].entries[kind].key);
    mem_free(engine->heartbeats.v);
    notify_receivers_release(engine->heartbeats.owner);

    const size_t count = config ? config->heartbeats_count : 0;
    engine->heartbeats.v = count ? mem_alloc_array(count, sizeof *engine->heartbeats.v) : NULL;
    engine->heartbeats.n = count;
    engine->heartbeats.owner = count ? notify_receivers_retain(config->receivers) : NULL;
    const mono_ms at_once = { 0 };
    engine->heartbeats.step_at = count ? at_once : MONO_NEVER;

    for (size_t i = 0; i < count; i++) {
        struct heartbeat *heartbeat = &engine->heartbeats.v[i];
        heartbeat->config = &config->heartbeats[i];
        heartbeat->alert = labels_fingerprint(heartbeat->config->alert_labels);
        for (enum entry_kind kind = 0; kind < ENTRY_KINDS; kind++) {
            const struct nflog_receiver receiver = entry_receiver(heartbeat, kind);
            nflog_key_write(&heartbeat->entries[kind].key, ENTRY_GROUP_KEY, &receiver);
        }
    }
}

struct heartbeat_status *alert_engine_heartbeats(struct alert_engine *engine,
                                                 struct engine_time now, struct arena *arena,
                                                 size_t *count)
{
    struct heartbeat_status *statuses =
        arena_alloc_array(arena, engine->heartbeats.n, sizeof *statuses);
    for (size_t i = 0; i < engine->heartbeats.n; i++) {
        statuses[i] = status_of(engine, now, &engine->heartbeats.v[i]);
        statuses[i].name = arena_str(arena, statuses[i].name);
    }
    *count = engine->heartbeats.n;
    return statuses;
}

void engine_heartbeats_update_gauges(struct alert_engine *engine, struct engine_time now)
{
    metric_vec_clear(engine->stats.heartbeat_received);
    metric_vec_clear(engine->stats.heartbeat_missed);
    for (size_t i = 0; i < engine->heartbeats.n; i++) {
        const struct heartbeat_status status = status_of(engine, now, &engine->heartbeats.v[i]);
        gauge_set(metric_vec_gauge(engine->stats.heartbeat_received, &status.name),
                  (double)status.received_at / 1000);
        gauge_set(metric_vec_gauge(engine->stats.heartbeat_missed, &status.name), status.missed);
    }
}
