/* Keeps the stored alerts within their budget (volume.h), and requests the snapshots that free
 * space.
 *
 *      ALERTS_STORED --- no room ---> ALERTS_IN_MEMORY <--- no room ---+
 *            ^                               |                         |
 *            |                               +--- they would fit ---> ALERTS_RETURNING
 *            +------------------ a snapshot has all of them -----------+
 *
 * - V1: In ALERTS_IN_MEMORY, no record about alerts is journaled. Entering that state requests a
 *   snapshot, which removes the outdated alerts from the disk.
 * - V2: ALERT_RECORD_SAVED is journaled only in ALERTS_STORED. After a crash in another state, any
 *   alerts on the disk are thus restored as if the process had stopped when they were last current.
 * - V3: ALERTS_RETURNING begins between two snapshots, so the next one and its journal are
 *   complete. */
#include "engine/engine_int.h"

/* The interval of estimates, and the pause after one that has requested a snapshot. The pause
 * bounds the cost of wrong estimates. */
static const int64_t REVIEW_INTERVAL_MS = 5000, REVIEW_PAUSE_MS = 30000;

static const uint32_t SAMPLE_SLOTS = 512;

static void set_storage(struct alert_engine *engine, enum alert_storage storage)
{
    struct engine_space *space = &engine->space;
    if (storage == space->storage)
        return;
    ASSERT(storage != ALERTS_STORED || space->storage == ALERTS_RETURNING);
    ASSERT(storage != ALERTS_RETURNING || engine->snapshot.phase == SNAP_IDLE); /* V3 */

    if (space->storage == ALERTS_STORED)
        ENGINE_LOG(engine, LOG_WARN,
                   "The volume has no room for the alerts; they are kept only in memory",
                   LOG_INT("alerts", alert_store_count(engine->alerts)),
                   LOG_INT("limit_bytes", space->budget.alerts_bytes));
    if (storage == ALERTS_STORED)
        ENGINE_LOG(engine, LOG_INFO, "Alerts are stored on the volume again",
                   LOG_INT("alerts", alert_store_count(engine->alerts)));
    else
        engine->snapshot.is_requested = true; /* V1, V3 */

    space->storage = storage;
    gauge_set(&engine->stats.alerts_memory_only, storage != ALERTS_STORED);
}

void engine_space_exhausted(struct alert_engine *engine)
{
    set_storage(engine, ALERTS_IN_MEMORY);
}

void engine_space_snapshot_written(struct alert_engine *engine, uint64_t needed_bytes)
{
    engine->space.needed_bytes = needed_bytes;
    if (engine->space.storage == ALERTS_RETURNING)
        set_storage(engine, ALERTS_STORED);
}

void engine_space_set_usage(struct alert_engine *engine, const struct volume_usage *usage)
{
    struct engine_space *space = &engine->space;
    space->budget = volume_budget_of(usage, engine->options.reserve_bytes, space->state_bytes);
    space->alerts_bytes = usage->alerts_bytes;
    space->journal_bytes = usage->journal_bytes;
    gauge_set(&engine->stats.alerts_limit_bytes, (double)space->budget.alerts_bytes);
    gauge_set(&engine->stats.history_limit_bytes, (double)space->budget.history_bytes);
}

bool engine_space_admit_record(struct alert_engine *engine, size_t bytes)
{
    const struct engine_space *space = &engine->space;
    const uint64_t journal_bytes = space->journal_bytes + journal_buffered_bytes(engine->journal);
    if (journal_bytes + bytes > space->budget.alerts_bytes)
        engine_space_exhausted(engine);
    return space->storage != ALERTS_IN_MEMORY;
}

bool engine_alert_is_needed(const struct alert_slot *slot, struct wire_time now)
{
    return slot->refs > 0 || alert_slot_state(slot, now) != ALERT_RESOLVED;
}

uint64_t engine_space_optional_bytes_max(const struct alert_engine *engine)
{
    return engine->space.budget.alerts_bytes / 8;
}

/* Estimates the encoded size of the needed alerts from a sample, which differs in each call. */
static uint64_t estimate_needed_bytes(struct alert_engine *engine, struct wire_time now)
{
    const uint32_t slots = alert_store_slots(engine->alerts), stride = slots / SAMPLE_SLOTS + 1;
    uint64_t bytes = 0;
    for (uint32_t i = engine->space.estimates++ % stride; i < slots; i += stride) {
        const struct alert_slot *slot = alert_store_at(engine->alerts, i);
        if (!slot || !engine_alert_is_needed(slot, now))
            continue;
        buf_reset(&engine->scratch);
        alert_record_write(&engine->scratch, slot->fp, slot->reports, slot->value, ALERT_TO_DISK);
        bytes += engine->scratch.n;
    }
    return bytes * stride;
}

static bool files_exceed_budget(const struct engine_space *space)
{
    return space->journal_bytes > space->budget.journal_bytes ||
           (space->storage == ALERTS_STORED && space->alerts_bytes > space->budget.alerts_bytes);
}

mono_ms engine_space_deadline(const struct alert_engine *engine)
{
    const struct engine_space *space = &engine->space;

    /* A snapshot that has failed is retried on its own schedule. */
    if (engine->state != ENGINE_RUNNING || engine->snapshot.phase != SNAP_IDLE ||
        engine->snapshot.is_requested || engine->snapshot.has_failed)
        return MONO_NEVER;
    if (files_exceed_budget(space))
        return (mono_ms){ 0 };

    const bool is_large = space->needed_bytes > engine_space_optional_bytes_max(engine);
    return is_large || space->storage == ALERTS_IN_MEMORY ? space->review_at : MONO_NEVER;
}

void engine_space_step(struct alert_engine *engine, struct engine_time now)
{
    struct engine_space *space = &engine->space;
    if (files_exceed_budget(space)) {
        engine->snapshot.is_requested = true;
        return;
    }

    /* A quarter of the limit is left for the other records and the error of the estimate. */
    const uint64_t needed_bytes = estimate_needed_bytes(engine, now.wall);
    if (space->storage != ALERTS_IN_MEMORY)
        engine->snapshot.is_requested = needed_bytes < space->needed_bytes / 2;
    else if (needed_bytes < space->budget.alerts_bytes / 4 * 3)
        set_storage(engine, ALERTS_RETURNING);

    space->review_at =
        mono_add(now.mono, engine->snapshot.is_requested ? REVIEW_PAUSE_MS : REVIEW_INTERVAL_MS);
}
