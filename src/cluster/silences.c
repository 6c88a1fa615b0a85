/* Handles requests that create, update or expire a silence. Each request is planned against the
 * store, and its records are proposed to the journal. The change is applied, broadcast and
 * acknowledged only after they have been synced.
 *
 * Invariant C1: from planning until the response, a silence ID belongs to one request. Another
 * request for the same ID is blocked and planned after that response. */
#include "cluster/engine_int.h"

/* Returns the ID that the request refers to, which is empty for a new silence. */
static struct str request_silence_id(const struct engine_request *request)
{
    ASSERT(request->kind != ENGINE_PUT_ALERTS);
    return request->kind == ENGINE_SET_SILENCE ? request->silence->id : request->id;
}

void engine_reject(struct alert_engine *engine, struct engine_request *request, enum err_code code,
                   const char *why)
{
    struct str id = request_silence_id(request);
    if (id.n && map_get(&engine->busy, id) == request)
        map_remove(&engine->busy, id);
    silence_changes_deinit(&request->changes);
    err_set(request->err, code, "%s", why);
    engine_respond(engine, request, false);
}

/* Proposes all changes of a request as one journal record, which makes them atomic. */
static bool propose(struct alert_engine *engine, struct engine_request *request, struct err *err)
{
    buf_reset(&engine->scratch);
    for (size_t i = 0; i < request->changes.n; i++)
        silence_record_append(&engine->scratch, request->changes.v[i].silence);
    return journal_propose(engine->journal, JOURNAL_SILENCE, buf_view(&engine->scratch),
                           &request->ticket, err);
}

void engine_plan_silence(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request)
{
    struct str id = request_silence_id(request);
    struct err why = { 0 };
    if (engine->timed_out) {
        engine_reject(engine, request, ERR_IO, "the disk is unresponsive");
        return;
    }
    if (id.n && map_get(&engine->busy, id)) { /* C1 */
        engine_request_list_push(&engine->blocked, request);
        return;
    }

    bool ok =
        request->kind == ENGINE_SET_SILENCE
            ? silence_store_set(engine->silences, now.wall, request->silence, &engine->o.rng,
                                request->id_out, &request->changes, request->err)
            : silence_store_expire(engine->silences, now.wall, id, &request->changes, request->err);
    if (!ok || request->changes.n == 0) {
        engine_respond(engine, request, ok);
        return;
    }

    if (!propose(engine, request, &why)) {
        engine_reject(engine, request, ERR_IO, why.text);
        return;
    }

    if (id.n)
        map_put(&engine->busy, id, request);
    engine->has_command = true;
    engine_await_write(engine, request);
}

void engine_commit_silence(struct alert_engine *engine, struct engine_request *request)
{
    struct str id = request_silence_id(request);
    ASSERT(!id.n || map_get(&engine->busy, id) == request); /* C1 */
    if (id.n)
        map_remove(&engine->busy, id);

    /* The changes must not have been applied before the write. */
    ASSERT(request->changes.n > 0 && request->changes.planned);
    silence_store_apply(engine->silences, &request->changes);
    for (size_t i = 0; i < request->changes.n; i++) {
        struct engine_effect *e = engine_add_effect(engine, ENGINE_EFFECT_SILENCE);
        e->change = request->changes.v[i];
        silence_retain(e->change.silence);
        buf_reset(&engine->scratch);
        silence_record_append(&engine->scratch, request->changes.v[i].silence);
        engine_emit_record(engine, ENGINE_EFFECT_BROADCAST, STR("sil"), buf_view(&engine->scratch));
    }

    silence_changes_deinit(&request->changes);
    engine_respond(engine, request, true);
}

void engine_plan_blocked(struct alert_engine *engine, struct engine_time now)
{
    struct engine_request_list again = engine->blocked;
    engine->blocked = (struct engine_request_list){ .last = &engine->blocked.first };
    struct engine_request *request;
    while ((request = engine_request_list_pop(&again)) != NULL)
        engine_plan_silence(engine, now, request);

    /* A request is only blocked by one that will get a response (C1). */
    ASSERT(engine->blocked.n == 0 || engine->waiting.n > 0);
}
