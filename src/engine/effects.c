/* Collects the effects of the alert engine, which its caller performs after each event. An effect
 * owns or retains its data until the output is reset. */
#include "engine/engine_int.h"

struct engine_effect *engine_add_effect(struct alert_engine *engine, enum engine_effect_kind kind)
{
    struct engine_output *out = &engine->out;
    MEM_RESERVE(out->v, out->capacity, out->n + 1);
    struct engine_effect *effect = &out->v[out->n++];
    *effect = (struct engine_effect){ .kind = kind };
    return effect;
}

void engine_emit_record(struct alert_engine *engine, enum engine_effect_kind kind, struct str key,
                        struct str bytes)
{
    if (!engine->options.clustered)
        return;
    ASSERT((kind == ENGINE_EFFECT_BROADCAST || kind == ENGINE_EFFECT_RELAY) && bytes.n > 0);
    struct engine_effect *effect = engine_add_effect(engine, kind);
    effect->key = key;
    effect->bytes = arena_str(&engine->out.arena, bytes);
}

void engine_respond(struct alert_engine *engine, struct engine_request *request, bool ok)
{
    request->ok = ok;
    engine_add_effect(engine, ENGINE_EFFECT_RESPONSE)->request = request;
}

void engine_respond_from_memory(struct alert_engine *engine, struct engine_request *request)
{
    request->is_unsaved = request->kind != ENGINE_PUT_ALERTS;
    engine_respond(engine, request, /*ok=*/true);
}

void engine_log(struct alert_engine *engine, enum log_level level, const char *text,
                const struct log_field *fields, size_t n)
{
    struct log_field *copy = arena_alloc_array(&engine->out.arena, n, sizeof *copy);
    for (size_t i = 0; i < n; i++) {
        copy[i] = fields[i];
        if (copy[i].kind == LOG_KIND_STR)
            copy[i].u.s = arena_str(&engine->out.arena, copy[i].u.s);
    }
    struct engine_effect *effect = engine_add_effect(engine, ENGINE_EFFECT_LOG);
    effect->level = level;
    effect->text = text;
    effect->fields = copy;
    effect->fields_count = n;
}

struct engine_output *alert_engine_output(struct alert_engine *engine)
{
    return &engine->out;
}

void alert_engine_output_reset(struct alert_engine *engine)
{
    for (size_t i = 0; i < engine->out.n; i++)
        if (engine->out.v[i].kind == ENGINE_EFFECT_SILENCE)
            silence_release(engine->out.v[i].change.silence);
        else if (engine->out.v[i].kind == ENGINE_EFFECT_ALERT)
            alert_release(engine->out.v[i].alert);
    engine->out.n = 0;
    notify_out_reset(&engine->out.notify);
    arena_reset(&engine->out.arena);
}
