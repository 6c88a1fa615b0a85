/* The endpoints that create and remove overrides.
 *
 * An override is stored as a silence (silence/override.h). The silence policy does not apply to it.
 * A client with scopes may change a rotation only if the labels of its receiver are within one. */
#include "api/alertmanager/oncall_int.h"

#include "api/alertmanager/silence_scope.h"
#include "api/alertmanager/silence_write.h"
#include "base/json/reader.h"
#include "base/minmax.h"

/* ---- Creating an override ---- */

bool override_request_parse(struct arena *arena, struct str body, struct override_request *request,
                            struct err *err)
{
    *request = (struct override_request){ .created_by = STR_EMPTY, .comment = STR_EMPTY };
    struct json_reader reader;
    struct str key;
    json_reader_init(&reader, body, arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("receiver")))
            jr_str(&reader, &request->receiver);
        else if (str_eq(key, STR("member")))
            jr_str(&reader, &request->member);
        else if (str_eq(key, STR("startsAt")))
            jr_str(&reader, &request->starts_at);
        else if (str_eq(key, STR("endsAt")))
            jr_str(&reader, &request->ends_at);
        else if (str_eq(key, STR("createdBy")))
            jr_str(&reader, &request->created_by);
        else if (str_eq(key, STR("comment")))
            jr_str(&reader, &request->comment);
        else if (jr_skip(&reader))
            jr_fail(&reader, "unknown member");
    }
    if (!jr_finish(&reader, err))
        return false;
    if (request->receiver.n == 0)
        return err_set(err, ERR_INVALID, "receiver: the name of a rotation is required");
    return request->member.n || err_set(err, ERR_INVALID, "member: a name is required");
}

/* Fills in the period of spec. By default it lasts from now until the next scheduled hand-over. A
 * start in the past means now, unless it is so early that its month or year must be wrong. */
static bool read_period(const struct rotation *rotation, const struct override_request *request,
                        wall_ms now, struct silence_spec *spec, struct err *err)
{
    constexpr int64_t BACKDATING_MAX_MS = INT64_C(21) * 24 * 3600 * 1000;
    const struct roster schedule = { .rotation = rotation };
    wall_ms start = now;
    if (!oncall_parse_time(rotation, "startsAt", request->starts_at, &start, err))
        return false;
    wall_ms end = roster_shift_at(&schedule, start).until;
    if (!oncall_parse_time(rotation, "endsAt", request->ends_at, &end, err))
        return false;

    if (end <= now && request->ends_at.n == 0)
        return err_set(err, ERR_INVALID, "startsAt: that shift has already ended; check the date");
    if (end <= max_i64(start, now))
        return err_set(err, ERR_INVALID, "endsAt: must be after the start and in the future");
    if (start < roster_shift_at(&schedule, now).from - BACKDATING_MAX_MS)
        return err_set(err, ERR_INVALID,
                       "startsAt: is over three weeks before the current shift; check the date");

    spec->starts_at = wire_time_from_ms(max_i64(start, now));
    spec->ends_at = wire_time_from_ms(end);
    return true;
}

static void on_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct rotation *rotation = op->state;
    if (!op->ok) {
        silence_write_respond_failure(call, "Failed to create override");
        return;
    }

    const struct str id = str_of(op->silence.stored_id, SILENCE_ID_TEXT);
    const struct silence_spec *spec = &op->silence.spec;
    api_audit_detail(call, "silence_id", id);

    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_object(&writer);
    jw_kv(&writer, STR("id"), id);
    jw_kv(&writer, STR("startsAt"),
          oncall_local_time(call, rotation, wire_time_to_ms(spec->starts_at)));
    jw_kv(&writer, STR("endsAt"),
          oncall_local_time(call, rotation, wire_time_to_ms(spec->ends_at)));
    jw_object_end(&writer);
    api_body_end(call);
}

static void respond_out_of_scope(struct api_call *call)
{
    silence_scope_respond_denied(call,
                                 "the labels of the rotation's receiver are outside the scope");
}

static void respond_not_a_member(struct api_call *call, const struct rotation *rotation,
                                 struct str name)
{
    struct arena *arena = call->req->arena;
    const struct str members = arena_join(arena, rotation->members, ", ");
    api_respond_bad(call, arena_printf(arena, "member: %s is not one of %.*s",
                                       bind_quote(name).text, STR_ARG(members)));
}

void api_post_override(struct api_call *call)
{
    struct arena *arena = call->req->arena;
    struct override_request request;
    struct err err = { 0 };
    if (!override_request_parse(arena, call->req->body, &request, &err)) {
        api_respond_bad(call, err_text(&err));
        return;
    }
    api_audit_detail(call, "receiver", request.receiver);
    api_audit_detail(call, "member", request.member);
    api_audit_detail(call, "comment", request.comment);

    const struct config_receiver *receiver = oncall_find_receiver(call, request.receiver);
    struct rotation *rotation = receiver ? receiver->rotation : NULL;
    struct silence_spec *spec = &call->op.silence.spec;
    *spec = (struct silence_spec){
        .new_id = silence_write_new_id(call, call->req->body),
        .sets = override_encode(arena, request.receiver, request.member),
        .sets_count = 1,
        .created_by = call->user.n ? call->user : request.created_by,
        .comment = request.comment,
    };

    if (!rotation) {
        api_respond_string(call, 404,
                           arena_printf(arena, "receiver: no rotation has the name %s",
                                        bind_quote(request.receiver).text));
    } else if (!oncall_is_in_scope(call, receiver)) {
        respond_out_of_scope(call);
    } else if (!rotation_has_member(rotation, request.member)) {
        respond_not_a_member(call, rotation, request.member);
    } else if (spec->created_by.n == 0) {
        api_respond_bad(call, STR("createdBy: a name is required"));
    } else if (!read_period(rotation, &request, wire_time_to_ms(call->now), spec, &err)) {
        api_respond_bad(call, err_text(&err));
    } else {
        api_audit_detail(call, "starts_at",
                         oncall_local_time(call, rotation, wire_time_to_ms(spec->starts_at)));
        api_audit_detail(call, "ends_at",
                         oncall_local_time(call, rotation, wire_time_to_ms(spec->ends_at)));
        call->op.state = rotation;
        api_submit(call, API_SILENCE_SET, on_stored);
    }
}

/* ---- Removing an override ---- */

static void on_removed(struct api_op *op)
{
    if (op->ok)
        api_respond_empty(op->user, 200);
    else
        silence_write_respond_failure(op->user, "Failed to remove override");
}

static void on_found(struct api_op *op)
{
    struct api_call *call = op->user;
    const bool is_unknown = !op->ok && op->err.code == ERR_NOT_FOUND;
    if (!is_unknown && !api_op_ok(op, 500, /*end=*/NULL))
        return;

    const struct silence *silence = is_unknown ? NULL : op->silence.found;
    struct rotation_override override;
    if (!silence || !override_decode(silence, &override)) {
        silence_release(silence);
        api_respond_string(call, 404, STR("no override has this ID"));
        return;
    }

    const struct config_receiver *receiver = oncall_find_receiver(call, override.rotation);
    api_audit_detail(call, "receiver", arena_str(call->req->arena, override.rotation));
    api_audit_detail(call, "member", arena_str(call->req->arena, override.member));
    silence_release(silence);
    if (oncall_is_in_scope(call, receiver))
        api_submit(call, API_SILENCE_EXPIRE, on_removed);
    else
        respond_out_of_scope(call);
}

void api_delete_override(struct api_call *call)
{
    call->op.silence.id = http_route_param(&call->route, STR("id"));
    api_audit_detail(call, "silence_id", call->op.silence.id);
    api_submit(call, API_SILENCE_GET, on_found);
}
