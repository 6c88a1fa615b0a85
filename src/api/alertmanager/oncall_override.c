/* The endpoints that create, change and remove overrides.
 *
 * An override is stored as a silence (silence/override.h). The silence policy does not apply to it.
 * A client with scopes may change a rotation only if the labels of its receiver are within one. */
#include "api/alertmanager/oncall_int.h"

#include "api/alertmanager/events_int.h"
#include "api/alertmanager/silence_scope.h"
#include "api/alertmanager/silence_write.h"
#include "base/json/reader.h"
#include "base/minmax.h"
#include "silence/conflict.h"

/* ---- Planning an override ---- */

bool override_request_parse(struct arena *arena, struct str body, struct override_request *request,
                            struct err *err)
{
    *request = (struct override_request){ .created_by = STR_EMPTY, .comment = STR_EMPTY };
    struct json_reader reader;
    struct str key;
    json_reader_init(&reader, body, arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("id")))
            jr_str(&reader, &request->id);
        else if (str_eq(key, STR("receiver")))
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
            request->has_comment = jr_str(&reader, &request->comment);
        else if (jr_skip(&reader))
            jr_fail(&reader, "unknown member");
    }
    if (!jr_finish(&reader, err))
        return false;
    if (request->receiver.n == 0)
        return err_set(err, ERR_INVALID, "receiver: the name of a rotation is required");
    return request->member.n || err_set(err, ERR_INVALID, "member: a name is required");
}

bool override_plan_begin(struct api_call *call, struct override_plan *plan)
{
    struct arena *arena = call->req->arena;
    const struct override_request *request = &plan->request;
    plan->receiver = oncall_find_receiver(call, request->receiver);
    if (!plan->receiver || !plan->receiver->rotation) {
        api_respond_string(call, 404,
                           arena_printf(arena, "receiver: no rotation has the name %s",
                                        bind_quote(request->receiver).text));
        return false;
    }

    const struct rotation *rotation = plan->receiver->rotation;
    if (!rotation_has_member(rotation, request->member)) {
        const struct str members = arena_join(arena, rotation->members, ", ");
        return api_respond_bad(call,
                               arena_printf(arena, "member: %s is not one of %.*s",
                                            bind_quote(request->member).text, STR_ARG(members)));
    }

    /* An attempt with a corrected member or period must take the place of the earlier one. */
    const struct str subject = arena_printf(arena, "override %.*s", STR_ARG(request->receiver));
    plan->spec = (struct silence_spec){
        .id = request->id,
        .new_id = silence_write_new_id(call, subject),
        .sets = override_encode(arena, request->receiver, request->member),
        .sets_count = 1,
        .created_by = call->user.n ? call->user : request->created_by,
        .comment = request->comment,
    };
    return api_event_param_time(call, STR("ifUpdatedAt"), &plan->spec.seen_updated_at);
}

/* Fills in the period of the spec. By default it is that of `stored`, or if that is NULL, from now
 * until the next scheduled hand-over. A start in the past means now, unless it is so early that its
 * month or year must be wrong. */
static bool read_period(struct override_plan *plan, const struct silence *stored, wall_ms now,
                        struct err *err)
{
    constexpr int64_t BACKDATING_MAX_MS = INT64_C(21) * 24 * 3600 * 1000;
    const struct override_request *request = &plan->request;
    const struct rotation *rotation = plan->receiver->rotation;
    const struct roster schedule = { .rotation = rotation };
    const wall_ms default_start = stored ? wire_time_to_ms(stored->starts_at) : now;
    wall_ms start = default_start;
    if (!oncall_parse_time(rotation, "startsAt", request->starts_at, &start, err))
        return false;
    wall_ms end =
        stored ? wire_time_to_ms(stored->ends_at) : roster_shift_at(&schedule, start).until;
    if (!oncall_parse_time(rotation, "endsAt", request->ends_at, &end, err))
        return false;

    if (end <= now && request->ends_at.n == 0)
        return err_set(err, ERR_INVALID, "startsAt: that shift has already ended; check the date");
    if (end <= max_i64(start, now))
        return err_set(err, ERR_INVALID, "endsAt: must be after the start and in the future");
    if (start != default_start && start < roster_shift_at(&schedule, now).from - BACKDATING_MAX_MS)
        return err_set(err, ERR_INVALID,
                       "startsAt: is over three weeks before the current shift; check the date");

    plan->spec.starts_at = wire_time_from_ms(max_i64(start, now));
    plan->spec.ends_at = wire_time_from_ms(end);
    return true;
}

static const struct silence *lookup(const void *silences, struct str id)
{
    return map_get(silences, id);
}

/* Fills in what an edit keeps of the stored override. */
static void plan_edit(struct arena *arena, struct override_plan *plan, const struct silence *stored,
                      wall_ms now)
{
    struct silence_spec *spec = &plan->spec;
    const struct rotation_override *edited = &plan->edited;
    const wall_ms start = wire_time_to_ms(spec->starts_at);
    const bool adds_time =
        start < edited->starts_at || wire_time_to_ms(spec->ends_at) > edited->ends_at;
    spec->annotations = override_encode_rank(arena, adds_time ? now : edited->updated_at);

    /* With its own start, a running override is updated in place. */
    if (start == now && edited->starts_at <= now && str_eq(edited->member, plan->request.member))
        spec->starts_at = stored->starts_at;
    if (!plan->request.has_comment)
        spec->comment = arena_str(arena, stored->comment);

    /* The plan depends on this version, so the store must still have it. */
    if (spec->seen_updated_at == 0)
        spec->seen_updated_at = wire_time_to_ms(stored->updated_at);
}

bool override_plan_finish(const struct api_call *call, const struct oncall_overrides *overrides,
                          struct override_plan *plan, struct err *err)
{
    const struct wire_time now = call->op.now;
    const struct str id = plan->request.id;
    const struct silence *named = id.n ? map_get(&overrides->silences, id) : nullptr;
    if (id.n && !(named && override_decode(named, &plan->edited) &&
                  str_eq(plan->edited.rotation, plan->request.receiver)))
        return err_set(err, ERR_NOT_FOUND, "id: the rotation has no override with this ID");

    char unused_id[SILENCE_ID_TEXT];
    const struct silence *earlier =
        silence_find_attempt(plan->spec.new_id, lookup, &overrides->silences, unused_id);
    /* The store also compares the authors, which a preview does not name. */
    if (earlier && !silence_check_attempt(earlier, earlier->created_by, now, err))
        return false;
    const struct silence *stored = earlier ? earlier : named;
    if (stored && !silence_check_unexpired(stored, now, err))
        return false;
    if (!read_period(plan, named ? stored : nullptr, wire_time_to_ms(now), err))
        return false;

    plan->is_edit = stored && override_decode(stored, &plan->edited);
    if (plan->is_edit)
        plan_edit(call->req->arena, plan, stored, wire_time_to_ms(now));
    return true;
}

void override_plan_respond_failure(struct api_call *call, const struct err *err)
{
    if (err->code == ERR_INVALID)
        api_respond_bad(call, err_text(err));
    else
        api_respond_string(call, err->code == ERR_NOT_FOUND ? 404 : 409, err_text(err));
}

/* ---- Storing an override ---- */

static void on_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct override_plan *plan = op->state;
    const struct rotation *rotation = plan->receiver->rotation;
    if (!op->ok) {
        silence_write_respond_failure(call, "Failed to create override");
        return;
    }

    const struct str id = str_of(op->silence.stored_id, SILENCE_ID_TEXT);
    const struct silence_spec *spec = &plan->spec;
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

static void on_silences(struct api_op *op)
{
    struct api_call *call = op->user;
    struct override_plan *plan = op->state;
    if (!api_op_ok(op, 500, /*end=*/nullptr))
        return;

    struct err err = {};
    struct oncall_overrides overrides = oncall_overrides_open(call, op->silences);
    const bool ok = override_plan_finish(call, &overrides, plan, &err);
    oncall_overrides_close(&overrides);
    if (!ok) {
        override_plan_respond_failure(call, &err);
        return;
    }

    const struct rotation *rotation = plan->receiver->rotation;
    api_audit_detail(call, "starts_at",
                     oncall_local_time(call, rotation, wire_time_to_ms(plan->spec.starts_at)));
    api_audit_detail(call, "ends_at",
                     oncall_local_time(call, rotation, wire_time_to_ms(plan->spec.ends_at)));
    op->silence.spec = plan->spec;
    api_submit(call, API_SILENCE_SET, on_stored);
}

static void respond_out_of_scope(struct api_call *call)
{
    silence_scope_respond_denied(call,
                                 "the labels of the rotation's receiver are outside the scope");
}

void api_post_override(struct api_call *call)
{
    struct override_plan *plan = ARENA_NEW(call->req->arena, struct override_plan);
    struct err err = { 0 };
    if (!override_request_parse(call->req->arena, call->req->body, &plan->request, &err)) {
        api_respond_bad(call, err_text(&err));
        return;
    }
    api_audit_detail(call, "receiver", plan->request.receiver);
    api_audit_detail(call, "member", plan->request.member);
    api_audit_detail(call, "comment", plan->request.comment);
    api_audit_detail(call, "previous_id", plan->request.id);

    const struct config_receiver *receiver = oncall_find_receiver(call, plan->request.receiver);
    if (receiver && receiver->rotation && !oncall_is_in_scope(call, receiver)) {
        respond_out_of_scope(call);
        return;
    }
    if (!override_plan_begin(call, plan))
        return;

    call->op.state = plan;
    if (plan->spec.created_by.n == 0)
        api_respond_bad(call, STR("createdBy: a name is required"));
    else
        api_submit(call, API_SILENCES, on_silences);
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
