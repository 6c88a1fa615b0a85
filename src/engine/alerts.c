/* Stores alerts from senders, rule groups and peers, and journals and broadcasts the records that
 * change.
 *
 * The store decides when a change must be saved. Those that can wait are found by a scan. A change
 * is broadcast only if it originated on this replica, because anti-entropy (alert_sync.h) repairs
 * what a broadcast misses. It also carries renewals to the replicas that do not receive them. */
#include "engine/engine_int.h"

#include "alert/page.h"
#include "base/wire/pb.h"

/* Encoded records are journaled and broadcast once they reach this size. */
static const size_t BATCH_BYTES_MAX = 256 * 1024;

/* The most bytes of an alertname that an error message shows. */
static const size_t NAME_SHOWN_BYTES = 100;

/* The least time between the starts of two scans, and the alerts that one step of a scan visits. */
static const int64_t SCAN_GAP_MS = 1000;
static const size_t SCAN_SLICE = 2000;

/* ---- Rejected alerts ----
 *
 * A Bloom filter remembers the alerts from peers that a limit has rejected, so that anti-entropy
 * does not fetch them in every round. A false positive delays only a repair, until the filter is
 * cleared. */

enum { FILTER_BITS = 20, FILTER_PROBES = 3 };

static size_t filter_bit(fingerprint fp, unsigned probe)
{
    return (size_t)(alert_hash_mix(fp, 0) >> probe * FILTER_BITS) & ((1u << FILTER_BITS) - 1);
}

static void remember_rejected(struct alert_engine *engine, fingerprint fp)
{
    if (!engine->rejected_filter)
        engine->rejected_filter = mem_alloc((1u << FILTER_BITS) / 8);
    for (unsigned i = 0; i < FILTER_PROBES; i++)
        engine->rejected_filter[filter_bit(fp, i) / 8] |= (uint8_t)(1u << filter_bit(fp, i) % 8);
}

bool alert_engine_was_rejected(const struct alert_engine *engine, fingerprint fp)
{
    bool found = engine->rejected_filter != NULL;
    for (unsigned i = 0; found && i < FILTER_PROBES; i++)
        found = engine->rejected_filter[filter_bit(fp, i) / 8] >> filter_bit(fp, i) % 8 & 1;
    return found;
}

void engine_forget_rejected_alerts(struct alert_engine *engine)
{
    mem_free(engine->rejected_filter);
    engine->rejected_filter = NULL;
}

/* ---- Changes ---- */

static void submit_records(struct alert_engine *engine)
{
    if (engine->saving.disk_records.n)
        engine_journal_append(engine, JOURNAL_SOURCES, buf_view(&engine->saving.disk_records));
    if (engine->saving.peer_records.n)
        engine_emit_record(engine, ENGINE_EFFECT_BROADCAST, STR(ENGINE_ALERT_RECORDS_KEY),
                           buf_view(&engine->saving.peer_records));
    buf_reset(&engine->saving.disk_records);
    buf_reset(&engine->saving.peer_records);
}

/* Encodes an alert for submit_records(). */
static void save_alert(struct alert_engine *engine, struct engine_time now, struct alert_slot *slot)
{
    alert_digest_update(engine->digest, now.wall, slot);
    const struct alert_save save = alert_slot_begin_save(slot, now.wall);
    const struct alert *content = save.with_content ? slot->value : NULL;
    alert_record_write(&engine->saving.disk_records, slot->fp, slot->reports, content,
                       ALERT_TO_DISK);
    if (save.broadcast && engine->options.clustered)
        alert_record_write(&engine->saving.peer_records, slot->fp, slot->reports, content,
                           ALERT_TO_PEERS);
    if (engine->saving.disk_records.n >= BATCH_BYTES_MAX)
        submit_records(engine);
}

/* Does the work that is due for an alert, and schedules the rest. */
static void maintain_alert(struct alert_engine *engine, struct engine_time now,
                           struct alert_slot *slot)
{
    rule_groups_review(engine->rule_groups, now.wall, slot);
    if (slot->save_at && slot->save_at <= wire_time_to_ms(now.wall))
        save_alert(engine, now, slot);
    if (slot->save_at) {
        alert_store_set_due(engine->alerts, slot, slot->save_at);
        engine_scan_alerts_by(engine, now, slot->save_at);
    }
}

mono_ms engine_scan_deadline(const struct alert_engine *engine)
{
    /* A scan that is in progress continues at once. */
    if (engine->saving.scan_cursor)
        return (mono_ms){ 0 };
    const mono_ms earliest = mono_add(engine->saving.scanned_at, SCAN_GAP_MS);
    return mono_max(engine->saving.scan_at, earliest);
}

void engine_scan_alerts(struct alert_engine *engine, struct engine_time now)
{
    if (engine->saving.scan_cursor == 0) {
        engine->saving.scanned_at = now.mono;
        engine->saving.scan_at = MONO_NEVER;
    }

    for (size_t i = 0; i < SCAN_SLICE; i++) {
        struct alert_slot *slot = alert_store_next_due(engine->alerts, wire_time_to_ms(now.wall),
                                                       &engine->saving.scan_cursor);
        if (!slot) {
            engine->saving.scan_cursor = 0;
            break;
        }
        maintain_alert(engine, now, slot);
    }
    engine_scan_alerts_by(engine, now, alert_store_take_scan_time(engine->alerts));
    submit_records(engine);
}

void engine_apply_alerts(struct alert_engine *engine, struct engine_time now,
                         struct dispatch_alert *alerts, size_t n, enum alert_origin origin)
{
    engine_run_dispatcher(engine, now,
                          &(struct dispatch_event){ .kind = origin == ALERT_FROM_PEER
                                                                ? DISPATCH_PEER_ALERTS
                                                                : DISPATCH_ALERTS,
                                                    .alerts = alerts,
                                                    .alerts_count = n });

    for (size_t i = 0; i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        if (!slot)
            continue;
        maintain_alert(engine, now, slot);
        if (alerts[i].change == ALERT_RESENT || alerts[i].change == ALERT_EDITED ||
            alerts[i].change == ALERT_IGNORED)
            continue;

        struct engine_effect *effect = engine_add_effect(engine, ENGINE_EFFECT_ALERT);
        effect->alert = alert_retain(slot->value);
        effect->fires = alert_slot_state(slot, now.wall) != ALERT_RESOLVED;
        if (!effect->fires)
            effect->no_data_since = alert_reports_no_data_since(slot->reports, now.wall);

        /* An expiry counts from the end time, and a resolution from its receipt. */
        effect->ended = wire_time_to_ms(
            wire_time_cmp(slot->ends_at, slot->updated_at) > 0 ? slot->ends_at : slot->updated_at);
    }
    submit_records(engine);
}

void engine_put_own_alert(struct alert_engine *engine, struct engine_time now,
                          const struct alert_spec *spec)
{
    engine_apply_alerts(engine, now, &(struct dispatch_alert){ .spec = spec }, 1,
                        ALERT_FROM_SENDER);
}

/* ---- Senders ---- */

/* Describes the alerts of a request that did not fit, of which `first` is the first. */
static void report_over_budget(struct engine_request *request, const struct alert_spec *first)
{
    struct str name = str_sub(labels_get(first->labels, STR("alertname")), 0, NAME_SHOWN_BYTES);
    err_set(request->err, ERR_LIMIT,
            "%zu of %zu alerts were rejected, starting with alertname \"%.*s\": the memory has no "
            "room for more like them; send fewer or raise the memory limit",
            request->over_budget, request->specs_count, STR_ARG(name));
}

/* Returns the alert of a sender without the label that would make it a page. */
static const struct alert_spec *as_ordinary_alert(struct arena *arena,
                                                  const struct alert_spec *spec)
{
    if (!page_is_alert(spec->labels))
        return spec;

    struct label *labels = arena_alloc_array(arena, spec->labels.n, sizeof *labels);
    for (size_t i = 0; i < spec->labels.n; i++) {
        labels[i] = spec->labels.v[i];
        if (str_eq(labels[i].name, STR(PAGE_LABEL)))
            labels[i].name = STR("exported_" PAGE_LABEL);
    }
    struct alert_spec *renamed = ARENA_NEW(arena, struct alert_spec);
    *renamed = *spec;
    renamed->labels = labels_normalize(labels, spec->labels.n);
    renamed->fp = labels_fingerprint(renamed->labels);
    return renamed;
}

void engine_store_alerts(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request)
{
    const struct alert_publication *publication = request->publication;
    struct dispatch_alert slice[DISPATCH_ALERTS_MAX];
    const struct alert_spec *first_rejected = NULL;
    request->over_budget = 0;
    arena_reset(&engine->record_arena);
    if (publication) {
        /* The time is that of the reports, which may have waited in the mailbox. */
        const struct wire_time at = request->specs_count ? request->specs[0].updated_at : now.wall;
        if (rule_groups_record(engine->rule_groups, at, publication))
            engine->saving.scan_at = now.mono;
    }

    for (size_t at = 0; at < request->specs_count;) {
        size_t n = 0;
        for (; at < request->specs_count && n < ARRAY_LEN(slice); at++)
            slice[n++] = (struct dispatch_alert){ .spec = as_ordinary_alert(&engine->record_arena,
                                                                            &request->specs[at]) };
        engine_apply_alerts(engine, now, slice, n, ALERT_FROM_SENDER);

        for (const struct dispatch_alert *alert = slice; alert < slice + n; alert++) {
            if (alert->change != ALERT_OVER_BUDGET)
                continue;
            if (request->over_budget == 0)
                first_rejected = alert->spec;
            request->over_budget++;
        }
    }

    if (first_rejected)
        report_over_budget(request, first_rejected);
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

    for (size_t i = 0; ok && i < ARRAY_LEN(slice); i++) {
        if (!pb_delimited(records, &encoded, &truncated))
            break;
        struct alert_record *record = ARENA_NEW(&engine->record_arena, struct alert_record);
        ok = alert_record_parse(&engine->record_arena, encoded, record, err);
        if (ok && record->kind == ALERT_RECORD_REPORTS)
            slice[n++] = (struct dispatch_alert){ .update = &record->update };
    }

    if (n)
        engine_apply_alerts(engine, now, slice, n, ALERT_FROM_PEER);
    for (size_t i = 0; i < n; i++)
        if (slice[i].change == ALERT_OVER_BUDGET || slice[i].change == ALERT_REJECTED)
            remember_rejected(engine, slice[i].update->fp);

    return ok && (!truncated || err_set(err, ERR_CORRUPT, "alert record is truncated"));
}
