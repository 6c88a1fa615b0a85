/* Handles requests that create, update or expire a silence. As in Alertmanager, a change is applied
 * and broadcast at once. Only the response waits for the disk. */
#include "engine/engine_int.h"

/* Applies and broadcasts the changes, and appends their records to `records`. */
static void apply_changes(struct alert_engine *engine, struct silence_changes *changes,
                          struct buf *records)
{
    silence_store_apply(engine->silences, changes);
    for (size_t i = 0; i < changes->n; i++) {
        struct engine_effect *effect = engine_add_effect(engine, ENGINE_EFFECT_SILENCE);
        effect->change = changes->v[i];
        silence_retain(effect->change.silence);

        const size_t start = records->n;
        silence_record_append(records, changes->v[i].silence);
        engine_emit_record(engine, ENGINE_EFFECT_BROADCAST, STR("sil"),
                           str_from(buf_view(records), start));
    }
}

void engine_change_silence(struct alert_engine *engine, struct engine_time now,
                           struct engine_request *request)
{
    struct silence_changes changes;
    const bool ok =
        request->kind == ENGINE_SET_SILENCE
            ? silence_store_set(engine->silences, now.wall, request->silence, &engine->options.rng,
                                request->id_out, &changes, request->err)
            : silence_store_expire(engine->silences, now.wall, request->id, &changes, request->err);
    if (!ok) {
        engine_respond(engine, request, /*ok=*/false);
        return;
    }

    /* All changes form one journal record, which makes them atomic. A repeated expiry has no
     * change, but the first expiry may not be on the disk yet. */
    struct buf *records = &engine->scratch;
    buf_reset(records);
    apply_changes(engine, &changes, records);
    if (changes.n == 0)
        silence_record_append(records, silence_store_get(engine->silences, request->id));
    silence_changes_deinit(&changes);

    engine_journal_silence(engine, request, buf_view(records));
    engine_run_dispatcher(engine, now, /*event=*/NULL);
}
