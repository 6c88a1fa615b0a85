/* Derives the alerts of pages from their records (silence/page.h).
 *
 * Every replica does so, and submits them as the anonymous source. A page thus survives the replica
 * that accepted it, also where alerts are not shared. It fires until its record ends or an
 * acknowledgement lists its alert. If that acknowledgement is lost, the page fires again. */
#include "engine/engine_int.h"

#include "silence/ack.h"
#include "silence/page.h"

/* While a page is open, its acknowledgement is noticed within this time. */
static constexpr int64_t POLL_MS = 250;

static void put_alert(struct alert_engine *engine, struct engine_time now,
                      const struct silence *record, struct alert_spec spec, struct str description)
{
    struct arena *arena = &engine->record_arena;
    const struct str url = engine->pages.receivers->external_url;

    /* The summary is part of the title, which is all that a call speaks. */
    struct str summary = record->comment;
    if (page_subject(record).n > 0)
        summary =
            arena_printf(arena, "%.*s: %.*s", STR_ARG(page_subject(record)), STR_ARG(summary));

    struct label annotations[] = {
        { STR("description"), description },
        { STR("incident"), page_link(record).n ? arena_printf(arena, "%.*s/%.*s", STR_ARG(url),
                                                              STR_ARG(page_link(record)))
                                               : STR_EMPTY },
        { STR("summary"), summary },
    };
    spec.generator_url = annotations[1].value;
    spec.annotations = labels_normalize(annotations, ARRAY_LEN(annotations));
    spec.starts_at = wire_time_cmp(record->starts_at, now.wall) < 0 ? record->starts_at : now.wall;
    spec.updated_at = now.wall;
    engine_put_own_alert(engine, now, &spec);
}

/* Fires or resolves the alert of a page. Returns true if the page is open. */
static bool evaluate(struct alert_engine *engine, struct engine_time now,
                     const struct silence *record)
{
    struct arena *arena = &engine->record_arena;
    struct alert_spec spec = { .labels = page_alert_labels(arena, record) };
    spec.fp = labels_fingerprint(spec.labels);

    const struct ack *ack = ack_index_find_any(silence_store_acks(engine->silences), spec.fp);
    const struct alert_slot *slot = alert_store_get(engine->alerts, spec.fp);
    const enum alert_state state = slot ? alert_slot_state(slot, now.wall) : ALERT_RESOLVED;
    const bool is_open = !ack && silence_state_at(record, now.wall) != SILENCE_EXPIRED;

    /* A copy from a peer is not enough, because it becomes stale if that peer stops sharing. */
    if (is_open && (state != ALERT_FIRING || !alert_store_was_received(engine->alerts, slot))) {
        spec.ends_at = wire_time_add_ms(record->ends_at, 1);
        put_alert(engine, now, record, spec, /*description=*/STR_EMPTY);
    } else if (!is_open && state != ALERT_RESOLVED) {
        spec.ends_at = now.wall;
        put_alert(engine, now, record, spec,
                  ack ? arena_printf(arena, "Acknowledged by %.*s.",
                                     STR_ARG(silence_author(ack->silence)))
                      : STR("The page has ended without an acknowledgement."));
    }
    return is_open;
}

mono_ms engine_pages_deadline(const struct alert_engine *engine)
{
    /* Until the replica is active, it may lack the acknowledgements that its peers have. */
    if (!engine->pages.receivers || !dispatch_is_active(engine->dispatch) ||
        engine->state != ENGINE_RUNNING)
        return MONO_NEVER;
    const bool has_changed =
        silence_store_pages(engine->silences)->version != engine->pages.version;
    if (has_changed)
        return (mono_ms){ 0 };
    return engine->pages.step_at;
}

void engine_pages_step(struct alert_engine *engine, struct engine_time now)
{
    const struct page_list *pages = silence_store_pages(engine->silences);
    const struct wire_time long_ago = wire_time_add_ms(now.wall, -PAGE_DURATION_MS);
    bool any_open = false;
    for (size_t i = 0; i < pages->n; i++) {
        if (wire_time_cmp(pages->v[i]->ends_at, long_ago) < 0)
            continue;
        arena_reset(&engine->record_arena);
        any_open |= evaluate(engine, now, pages->v[i]);
    }
    engine->pages.version = pages->version;
    engine->pages.step_at = any_open ? mono_add(now.mono, POLL_MS) : MONO_NEVER;
}

void engine_pages_configure(struct alert_engine *engine, const struct dispatch_config *config)
{
    notify_receivers_release(engine->pages.receivers);
    engine->pages.receivers = config ? notify_receivers_retain(config->receivers) : nullptr;
}
