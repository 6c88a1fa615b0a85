/* GET /api/v2/tocsin/oncall/preview shows what an override would change, and stores nothing.
 *
 * It plans the override as the POST does, and applies it to a copy of the roster. */
#include "api/alertmanager/oncall_int.h"

#include "base/minmax.h"
#include "config/alertmanager/escalation.h"

/* The most shifts that are listed for one period, and the most overrides that are named. */
static constexpr size_t SHIFTS_MAX = 10;
static constexpr size_t REPLACED_MAX = 50;

struct preview {
    const struct api_call *call;
    struct json_writer writer;
    struct roster before, after;
    const struct rotation_override *planned; /* It is in `after`. */
    const struct rotation_override *edited;  /* NULL for a new override. */
    wall_ms now;
};

static bool is_edited(const struct preview *preview, const struct rotation_override *override)
{
    return preview->edited && str_eq(override->id, preview->edited->id);
}

/* Sets `after` and `planned`. An edited override keeps the time that has passed. */
static void apply_plan(struct preview *preview, const struct override_plan *plan)
{
    const size_t count = preview->before.overrides_count;
    struct rotation_override *all =
        arena_alloc_array(preview->call->req->arena, count + 1, sizeof *all);
    for (size_t i = 0; i < count; i++) {
        all[i] = preview->before.overrides[i];
        if (is_edited(preview, &all[i]))
            all[i].ends_at = preview->now;
    }

    all[count] = (struct rotation_override){
        .id = STR("preview"),
        .rotation = plan->request.receiver,
        .member = plan->request.member,
        .starts_at = wire_time_to_ms(plan->spec.starts_at),
        .ends_at = wire_time_to_ms(plan->spec.ends_at),
        .updated_at = override_decode_rank(plan->spec.annotations, preview->call->op.now),
    };
    preview->planned = &all[count];
    preview->after = preview->before;
    preview->after.overrides = all;
    preview->after.overrides_count = count + 1;
}

/* Writes the resulting shifts in the planned period and in the one that an edit gives up, each with
 * the shift before it and the shift after it. */
static void write_shifts(struct preview *preview)
{
    const struct rotation_override *first = preview->planned, *second = preview->edited;
    if (second && second->starts_at < first->starts_at) {
        first = preview->edited;
        second = preview->planned;
    }

    wall_ms time = preview->now;
    bool is_truncated = false;
    jw_key_array(&preview->writer, STR("shifts"));
    const struct rotation_override *const periods[] = { first, second };
    for (size_t i = 0; i < ARRAY_LEN(periods) && periods[i]; i++) {
        time = max_i64(time, periods[i]->starts_at - 1);
        for (size_t count = 0; count < SHIFTS_MAX && time <= periods[i]->ends_at; count++) {
            const struct shift shift = roster_shift_at(&preview->after, time);
            oncall_write_shift(preview->call, &preview->writer, preview->after.rotation, shift);
            time = shift.until;
        }
        is_truncated |= time <= periods[i]->ends_at;
    }
    jw_array_end(&preview->writer);
    jw_kv_bool(&preview->writer, STR("truncated"), is_truncated);
}

/* Writes the other overrides that lose time to the planned one. */
static void write_replaced(struct preview *preview, const struct map *silences)
{
    struct str ids[REPLACED_MAX];
    size_t count = 0;
    jw_key_array(&preview->writer, STR("replaces"));
    for (wall_ms time = max_i64(preview->now, preview->planned->starts_at);
         time < preview->planned->ends_at && count < REPLACED_MAX && !api_cancelled(preview->call);
         time = roster_next_override_change(&preview->before, time)) {
        const struct rotation_override *old = roster_shift_at(&preview->before, time).override;
        if (!old || is_edited(preview, old) || str_among(ids, count, old->id) ||
            roster_shift_at(&preview->after, time).override != preview->planned)
            continue;
        ids[count++] = old->id;
        jw_object(&preview->writer);
        oncall_write_record(preview->call, &preview->writer, preview->before.rotation,
                            map_get(silences, old->id));
        jw_object_end(&preview->writer);
    }
    jw_array_end(&preview->writer);
}

/* Returns true if the member has the whole planned period anyway. */
static bool is_already_on_duty(const struct preview *preview)
{
    constexpr size_t EXAMINED_MAX = 400;
    wall_ms time = max_i64(preview->now, preview->planned->starts_at);
    for (size_t i = 0; i < EXAMINED_MAX && time < preview->planned->ends_at; i++) {
        const struct shift shift = roster_shift_at(&preview->before, time);
        if (!str_eq(shift.member, preview->planned->member))
            return false;
        time = shift.until;
    }
    return time >= preview->planned->ends_at;
}

static void on_silences(struct api_op *op)
{
    struct api_call *call = op->user;
    struct override_plan *plan = op->state;
    if (!api_op_ok(op, 500, /*end=*/nullptr))
        return;

    struct err err = {};
    struct oncall_overrides overrides = oncall_overrides_open(call, op->silences);
    if (!override_plan_finish(call, &overrides, plan, &err)) {
        oncall_overrides_close(&overrides);
        override_plan_respond_failure(call, &err);
        return;
    }

    const struct config_receiver *receiver = plan->receiver;
    struct preview preview = {
        .call = call,
        .before = { receiver->name, receiver->rotation, overrides.list.v, overrides.list.n },
        .edited = plan->is_edit ? &plan->edited : nullptr,
        .now = wire_time_to_ms(op->now),
    };
    apply_plan(&preview, plan);

    api_body_begin(call, &preview.writer);
    jw_object(&preview.writer);
    write_shifts(&preview);
    write_replaced(&preview, &overrides.silences);
    jw_kv_bool(&preview.writer, STR("alreadyOnDuty"), is_already_on_duty(&preview));
    oncall_write_effect(call, &preview.writer, &preview.after, preview.planned,
                        config_linked_rotations(call->req->arena, call->config, receiver->name),
                        preview.now);
    jw_object_end(&preview.writer);
    oncall_overrides_close(&overrides);
    api_body_end(call);
}

void api_get_override_preview(struct api_call *call)
{
    struct override_plan *plan = ARENA_NEW(call->req->arena, struct override_plan);
    plan->request = (struct override_request){
        .id = http_param_get(&call->params, STR("id")),
        .receiver = http_param_get(&call->params, STR("receiver")),
        .member = http_param_get(&call->params, STR("member")),
        .starts_at = http_param_get(&call->params, STR("startsAt")),
        .ends_at = http_param_get(&call->params, STR("endsAt")),
    };
    if (plan->request.receiver.n == 0) {
        api_respond_bad(call, STR("receiver: the name of a rotation is required"));
        return;
    }

    call->op.state = plan;
    if (override_plan_begin(call, plan))
        api_submit(call, API_SILENCES, on_silences);
}
