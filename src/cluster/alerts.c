/* Stores alerts from senders, rule groups and peers, and journals and broadcasts the records that
 * change. The file also gives anti-entropy (alert_sync.h) its view of the store.
 *
 * The store decides which changes must be saved (alert/sources.h). They are encoded once, and the
 * same bytes go to the journal and, if a sender caused them, to the peers. Records from peers are
 * not relayed, because anti-entropy repairs what a broadcast misses. */
#include "cluster/engine_int.h"

#include "base/wire/pb.h"

/* Encoded records are journaled and broadcast once they reach this size. */
static const size_t BATCH_BYTES_MAX = 256 * 1024;

/* The most bytes of an alertname that an error message shows. */
static const size_t NAME_SHOWN_BYTES = 100;

/* The interval at which the alerts of removed rule groups are checked for expiry. */
static const int64_t REMOVED_GROUPS_INTERVAL_MS = 1000;

/* ---- Rejected alerts ----
 *
 * A Bloom filter remembers the alerts from peers that a limit has rejected, so that anti-entropy does
 * not fetch them in every round. A false positive delays only a repair, until the filter is cleared.
 */

enum { FILTER_BITS = 20, FILTER_PROBES = 3 };

static size_t filter_bit(fingerprint fp, unsigned probe)
{
    return (size_t)(alert_sync_mix(fp, 0) >> probe * FILTER_BITS) & ((1u << FILTER_BITS) - 1);
}

static void remember_rejected(struct alert_engine *engine, fingerprint fp)
{
    if (!engine->rejected)
        engine->rejected = mem_alloc((1u << FILTER_BITS) / 8);
    for (unsigned i = 0; i < FILTER_PROBES; i++)
        engine->rejected[filter_bit(fp, i) / 8] |= (uint8_t)(1u << filter_bit(fp, i) % 8);
}

static bool was_rejected(void *arg, uint64_t fp)
{
    const struct alert_engine *engine = arg;
    bool found = engine->rejected != NULL;
    for (unsigned i = 0; found && i < FILTER_PROBES; i++)
        found = engine->rejected[filter_bit(fp, i) / 8] >> filter_bit(fp, i) % 8 & 1;
    return found;
}

void engine_alerts_collected(struct alert_engine *engine, struct engine_time now)
{
    rule_groups_prune(engine->rule_groups, now.wall);
    if (!engine->gc_early || !alert_budget_is_tight(alert_store_budget(engine->alerts))) {
        mem_free(engine->rejected);
        engine->rejected = NULL;
    }
}

/* ---- Changes ---- */

static void save_records(struct alert_engine *engine, enum alert_origin origin)
{
    struct buf *records = &engine->scratch_records;
    if (records->n == 0)
        return;
    engine_journal_append(engine, JOURNAL_SOURCES, buf_view(records));
    if (origin == ALERT_FROM_SENDER)
        engine_emit_record(engine, ENGINE_EFFECT_BROADCAST, STR(ALERT_SYNC_RECORDS),
                           buf_view(records));
    buf_reset(records);
}

static void write_unsaved(struct alert_engine *engine, struct alert_slot *s,
                          enum alert_origin origin)
{
    alert_record_write(&engine->scratch_records, s->fp, s->sources, ALERT_WRITE_UNSAVED);
    if (engine->scratch_records.n >= BATCH_BYTES_MAX)
        save_records(engine, origin);
}

void engine_save_notified_alerts(struct alert_engine *engine)
{
    struct alert_slot *s;
    while ((s = alert_store_next_unsaved(engine->alerts)) != NULL)
        write_unsaved(engine, s, ALERT_FROM_DISK);
    save_records(engine, ALERT_FROM_DISK);
}

/* Passes at most DISPATCH_ALERTS_MAX alerts to the dispatcher, and saves and reports the changes. */
static void apply_slice(struct alert_engine *engine, struct engine_time now,
                        struct dispatch_alert *alerts, size_t n, enum alert_origin origin)
{
    alert_engine_dispatch_event(engine, now,
                                &(struct dispatch_event){ .kind = origin == ALERT_FROM_PEER
                                                                      ? DISPATCH_PEER_ALERTS
                                                                      : DISPATCH_ALERTS,
                                                          .alerts = alerts,
                                                          .alerts_count = n });

    for (size_t i = 0; i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        if (!s)
            continue;
        write_unsaved(engine, s, origin);
        rule_groups_track(engine->rule_groups, s);
        if (alerts[i].change != ALERT_NEW && alerts[i].change != ALERT_CHANGED)
            continue;

        struct engine_effect *e = engine_add_effect(engine, ENGINE_EFFECT_ALERT);
        e->alert = alert_retain(s->value);
        e->fires = alert_slot_state(s, now.wall) != ALERT_RESOLVED;
        e->ended = wire_time_to_ms(wire_time_cmp(s->ends_at, s->updated_at) > 0 ? s->ends_at
                                                                                : s->updated_at);
    }
    save_records(engine, origin);
}

void engine_put_own_alert(struct alert_engine *engine, struct engine_time now,
                          const struct alert_spec *spec)
{
    apply_slice(engine, now, &(struct dispatch_alert){ .spec = spec }, 1, ALERT_FROM_SENDER);
}

/* ---- Rule groups ---- */

/* Resolves alerts on behalf of the rule groups of this or a departed replica, and frees the list. */
static void resolve_ended(struct alert_engine *engine, struct engine_time now,
                          struct alert_list *ended)
{
    struct arena *arena = &engine->record_arena;
    for (size_t at = 0; at < ended->n;) {
        struct dispatch_alert slice[DISPATCH_ALERTS_MAX];
        const struct alert *values[DISPATCH_ALERTS_MAX];
        size_t n = 0;
        arena_reset(arena);

        for (; at < ended->n && n < ARRAY_LEN(slice); at++, n++) {
            const struct alert_list_entry *entry = &ended->v[at];
            const struct alert *v = alert_store_get(engine->alerts, entry->fp)->value;
            struct alert_spec *spec = ARENA_NEW(arena, struct alert_spec);
            *spec = (struct alert_spec){
                .labels = alert_labels(v, arena),
                .annotations = alert_annotations(v, arena),
                .generator_url = v->schema->generator_url,
                .starts_at = wire_time_cmp(v->starts_at, now.wall) < 0 ? v->starts_at : now.wall,
                .starts_offset_s = v->starts_offset_s,
                .ends_at = now.wall,
                .updated_at = now.wall,
                .source = entry->source,
                .group = entry->group,
            };
            values[n] = alert_retain(v); /* The update replaces the value that spec borrows from. */
            slice[n] = (struct dispatch_alert){ .spec = spec };
        }

        apply_slice(engine, now, slice, n, ALERT_FROM_SENDER);
        while (n > 0)
            alert_release(values[--n]);
    }
    mem_free(ended->v);
}

void engine_sweep_removed_groups(struct alert_engine *engine, struct engine_time now)
{
    struct alert_list ended = { 0 };
    bool more = rule_groups_sweep_removed(engine->rule_groups, now.wall, &ended);
    engine->removed_groups_at = more ? mono_add(now.mono, REMOVED_GROUPS_INTERVAL_MS) : MONO_NEVER;
    resolve_ended(engine, now, &ended);
}

static void end_publication(struct alert_engine *engine, struct engine_time now,
                            const struct alert_publication *p)
{
    struct alert_list ended = { 0 };
    if (p->group == 0)
        engine->removed_groups_at = now.mono;
    rule_groups_end(engine->rule_groups, now.wall, p, &ended);
    resolve_ended(engine, now, &ended);
}

/* ---- Senders ---- */

/* Describes the alerts of a request that did not fit, of which `first` is the first. */
static void report_over_budget(const struct alert_engine *engine, struct engine_request *request,
                               const struct alert_spec *first)
{
    struct str name = str_sub(labels_get(first->labels, STR("alertname")), 0, NAME_SHOWN_BYTES);
    err_set(request->err, ERR_LIMIT,
            "%zu of %zu alerts were rejected, starting with alertname \"%.*s\": the memory budget "
            "for alerts (%zu MiB) has no room for more like them; send fewer or raise the memory "
            "limit",
            request->over_budget, request->specs_count, STR_ARG(name),
            engine->o.alerts.bytes_max >> 20);
}

void engine_put_alerts(struct alert_engine *engine, struct engine_time now,
                       struct engine_request *request)
{
    const struct alert_publication *publication = request->publication;
    struct dispatch_alert slice[DISPATCH_ALERTS_MAX];
    const struct alert_spec *first_rejected = NULL;
    request->over_budget = 0;
    if (publication)
        rule_groups_begin(engine->rule_groups, publication);

    for (size_t at = 0; at < request->specs_count;) {
        size_t n = 0;
        for (; at < request->specs_count && n < ARRAY_LEN(slice); at++)
            slice[n++] = (struct dispatch_alert){ .spec = &request->specs[at] };
        apply_slice(engine, now, slice, n, ALERT_FROM_SENDER);

        for (const struct dispatch_alert *a = slice; a < slice + n; a++) {
            if (publication)
                rule_groups_published(engine->rule_groups, publication->group,
                                      a->slot ? a->slot->fp : labels_fingerprint(a->spec->labels));
            if (a->change == ALERT_OVER_BUDGET && request->over_budget++ == 0)
                first_rejected = a->spec;
        }
    }

    if (publication)
        end_publication(engine, now, publication);
    engine_heartbeats_receive(engine, now, request);
    if (first_rejected)
        report_over_budget(engine, request, first_rejected);

    /* While the disk fails, the alerts stay in memory until a snapshot persists them. If nothing is
     * buffered, no batch would complete the request. */
    if (engine->failing || engine->timed_out || engine->lossy ||
        journal_buffered_bytes(engine->journal) == 0)
        engine_respond(engine, request, true);
    else
        engine_await_write(engine, request);
}

/* ---- Peers ---- */

bool alert_engine_merge_alerts(struct alert_engine *engine, struct engine_time now,
                               struct str *records, struct err *err)
{
    struct dispatch_alert slice[DISPATCH_ALERTS_MAX];
    struct str encoded;
    size_t n = 0;
    bool ok = true, truncated = false;
    arena_reset(&engine->record_arena);

    for (size_t i = 0; ok && i < ARRAY_LEN(slice) && pb_delimited(records, &encoded, &truncated);
         i++) {
        struct alert_record *record = ARENA_NEW(&engine->record_arena, struct alert_record);
        ok = alert_record_parse(&engine->record_arena, encoded, record, err);
        if (ok && record->kind == ALERT_RECORD_SOURCES)
            slice[n++] = (struct dispatch_alert){ .update = &record->update };
    }

    if (n)
        apply_slice(engine, now, slice, n, ALERT_FROM_PEER);
    for (size_t i = 0; i < n; i++)
        if (slice[i].change == ALERT_OVER_BUDGET || slice[i].change == ALERT_REJECTED)
            remember_rejected(engine, slice[i].update->fp);

    /* The records may belong to a rule group that this replica does not have. */
    engine->removed_groups_at =
        mono_min(engine->removed_groups_at, mono_add(now.mono, REMOVED_GROUPS_INTERVAL_MS));
    return ok && (!truncated || err_set(err, ERR_CORRUPT, "alert record is truncated"));
}

/* ---- Anti-entropy ---- */

static struct alert_sync_entry entry_of(fingerprint fp, const struct alert_sources *set,
                                        wall_ms now)
{
    const struct wire_time at = wire_time_from_ms(now);
    return (struct alert_sync_entry){ fp, wire_time_to_ms(alert_sources_summarize(set, at).ends_at),
                                      alert_sources_hash(set, at) };
}

/* Returns the records of a listed alert or of its tombstone, or NULL. */
static struct alert_sources *records_of(const struct alert_engine *engine, fingerprint fp)
{
    const struct alert_slot *s = alert_store_get(engine->alerts, fp);
    return s && s->listed ? s->sources : alert_store_tombstone(engine->alerts, fp);
}

static void sync_hashes(void *arg, wall_ms now, uint64_t out[ALERT_SYNC_BUCKETS])
{
    const struct alert_engine *engine = arg;
    const struct wire_time at = wire_time_from_ms(now);
    const struct alert_slot *s;
    for (uint32_t cursor = 0; (s = alert_store_next(engine->alerts, &cursor)) != NULL;) {
        uint64_t hash = alert_sources_hash(s->sources, at);
        if (hash)
            out[s->fp >> 56] ^= alert_sync_mix(s->fp, hash);
    }
}

static void sync_list(void *arg, wall_ms now, unsigned bucket,
                      void (*visit)(void *visit_arg, struct alert_sync_entry e), void *visit_arg)
{
    const struct alert_engine *engine = arg;
    const struct alert_slot *s;
    for (uint32_t cursor = 0; (s = alert_store_next(engine->alerts, &cursor)) != NULL;)
        if (s->fp >> 56 == bucket)
            visit(visit_arg, entry_of(s->fp, s->sources, now));

    const struct alert_sources *set;
    fingerprint fp;
    for (size_t cursor = 0; (set = alert_store_next_tombstone(engine->alerts, &cursor, &fp));)
        if (fp >> 56 == bucket)
            visit(visit_arg, entry_of(fp, set, now));
}

static void sync_expiring(void *arg, wall_ms now, wall_ms before, size_t max,
                          void (*visit)(void *visit_arg, struct alert_sync_entry e),
                          void *visit_arg)
{
    const struct alert_engine *engine = arg;
    const struct alert_slot *s;
    for (uint32_t cursor = 0; max > 0 && (s = alert_store_next(engine->alerts, &cursor)) != NULL;) {
        wall_ms ends = wire_time_to_ms(s->ends_at);
        if (ends > now && ends <= before) {
            visit(visit_arg, entry_of(s->fp, s->sources, now));
            max--;
        }
    }
}

static bool sync_lookup(void *arg, wall_ms now, uint64_t fp, struct alert_sync_entry *e)
{
    const struct alert_sources *set = records_of(arg, fp);
    if (set)
        *e = entry_of(fp, set, now);
    return set != NULL;
}

static bool sync_encode(void *arg, uint64_t fp, struct buf *out)
{
    struct alert_sources *set = records_of(arg, fp);
    if (set)
        alert_record_write(out, fp, set, ALERT_WRITE_ALL);
    return set != NULL;
}

struct alert_sync_store alert_engine_sync_store(struct alert_engine *engine)
{
    return (struct alert_sync_store){ .arg = engine,
                                      .bucket_hashes = sync_hashes,
                                      .bucket_list = sync_list,
                                      .expiring = sync_expiring,
                                      .lookup = sync_lookup,
                                      .was_rejected = was_rejected,
                                      .encode = sync_encode };
}
