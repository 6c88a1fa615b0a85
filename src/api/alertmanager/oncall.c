/* GET /api/v2/tocsin/oncall shows who is on duty, the next shifts and the overrides. */
#include "api/alertmanager/oncall_int.h"

#include "api/alertmanager/oncall_calendar.h"
#include "api/time_param.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "config/alertmanager/escalation.h"

/* A rotation lists at least this many shifts, and enough for each member to have one. */
static constexpr size_t SHIFTS_MIN = 6;

/* The most overrides that are listed for a rotation. */
static constexpr size_t OVERRIDES_MAX = 200;

bool oncall_is_in_scope(const struct api_call *call, const struct config_receiver *receiver)
{
    const struct access_scopes scopes = access_scopes_of(&call->access, call->req->arena);
    for (size_t i = 0; receiver && i < scopes.n; i++) {
        bool is_within = true;
        for (size_t k = 0; is_within && k < scopes.v[i].n; k++)
            is_within =
                str_eq(labels_get(receiver->labels, scopes.v[i].v[k].key), scopes.v[i].v[k].value);
        if (is_within)
            return true;
    }
    return scopes.n == 0;
}

const struct config_receiver *oncall_find_receiver(const struct api_call *call, struct str name)
{
    return call->config ? config_receiver_find(call->config, name) : NULL;
}

struct str oncall_local_time(const struct api_call *call, const struct rotation *rotation,
                             wall_ms time)
{
    struct zone_offset offset;
    struct buf text = { 0 };
    zone_at(rotation->zone, wire_time_from_ms(time).s, &offset);
    api_datetime_write(&text, wire_time_from_ms(time), offset.offset_s);
    return arena_str_take(call->req->arena, &text);
}

void oncall_write_shift(const struct api_call *call, struct json_writer *writer,
                        const struct rotation *rotation, struct shift shift)
{
    jw_object(writer);
    jw_kv(writer, STR("member"), shift.member);
    jw_kv(writer, STR("startsAt"), oncall_local_time(call, rotation, shift.from));
    jw_kv(writer, STR("endsAt"), oncall_local_time(call, rotation, shift.until));
    if (shift.override)
        jw_kv(writer, STR("override"), shift.override->id);
    jw_object_end(writer);
}

static void write_shifts(const struct api_call *call, struct json_writer *writer,
                         const struct roster *roster, wall_ms time)
{
    const struct rotation *rotation = roster->rotation;
    struct shift shift = roster_shift_at(roster, time), next = { 0 };
    const struct str on_duty = shift.member;

    jw_key_array(writer, STR("shifts"));
    for (size_t i = 0; i < max_size(SHIFTS_MIN, rotation->members.n + 1); i++) {
        oncall_write_shift(call, writer, rotation, shift);
        if (next.member.n == 0 && !str_eq(shift.member, on_duty))
            next = shift;
        shift = roster_shift_at(roster, shift.until);
    }
    jw_array_end(writer);

    jw_kv(writer, STR("onDuty"), on_duty);
    if (next.member.n) {
        jw_kv(writer, STR("next"), next.member);
        jw_kv(writer, STR("handOverAt"), oncall_local_time(call, rotation, next.from));
    }
}

static int by_start(const void *a, const void *b)
{
    const struct rotation_override *x = a, *y = b;
    if (x->starts_at != y->starts_at)
        return x->starts_at < y->starts_at ? -1 : 1;
    return str_cmp(x->id, y->id);
}

struct oncall_overrides oncall_overrides_open(const struct api_call *call,
                                              struct silence_view *view)
{
    struct oncall_overrides overrides = { .view = view,
                                          .list = override_list_of_view(call->req->arena, view) };
    mem_sort(overrides.list.v, overrides.list.n, sizeof *overrides.list.v, by_start);

    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(view, &cursor)) != nullptr;)
        if (override_decode(silence, &(struct rotation_override){}))
            map_put(&overrides.silences, silence->id, discard_const(silence));
    return overrides;
}

void oncall_overrides_close(struct oncall_overrides *overrides)
{
    map_deinit(&overrides->silences);
    silence_view_release(overrides->view);
}

/* Returns true if the override puts its member on duty, at or after `time`, while that member is on
 * duty in the other roster too. */
static bool doubles_duty(const struct roster *roster, const struct rotation_override *override,
                         const struct roster *other, wall_ms time)
{
    constexpr size_t PERIODS_MAX = 64;
    if (!rotation_has_member(other->rotation, override->member))
        return false;

    time = max_i64(time, override->starts_at);
    for (size_t i = 0; i < PERIODS_MAX && time < override->ends_at; i++) {
        const struct shift own = roster_shift_at(roster, time);
        const struct shift parallel = roster_shift_at(other, time);
        if (own.override == override && str_eq(parallel.member, override->member))
            return true;
        time = min_i64(own.until, parallel.until);
    }
    return false;
}

static void write_double_duty(const struct api_call *call, struct json_writer *writer,
                              const struct roster *roster, const struct rotation_override *override,
                              struct str_list linked, wall_ms time)
{
    for (size_t i = 0; i < linked.n && !api_cancelled(call); i++) {
        struct roster other = *roster;
        other.name = linked.v[i];
        other.rotation = oncall_find_receiver(call, other.name)->rotation;
        if (doubles_duty(roster, override, &other, time)) {
            jw_kv(writer, STR("alsoOnDutyFor"), other.name);
            return;
        }
    }
}

/* Writes which later overrides apply in the rest of an override's period. */
static void write_replacement(const struct api_call *call, struct json_writer *writer,
                              const struct roster *roster, const struct rotation_override *override,
                              wall_ms time)
{
    constexpr size_t IDS_MAX = 16;
    struct str ids[IDS_MAX];
    size_t count = 0;
    bool applies = false;
    for (time = max_i64(time, override->starts_at);
         time < override->ends_at && !api_cancelled(call);) {
        const struct shift shift = roster_shift_at(roster, time);
        if (shift.override == override)
            applies = true;
        else if (count < IDS_MAX && !str_among(ids, count, shift.override->id))
            ids[count++] = shift.override->id;
        time = shift.until;
    }

    if (count > 0) {
        jw_kv(writer, STR("replaced"), applies ? STR("partly") : STR("fully"));
        jw_kv_strs(writer, STR("replacedBy"), ids, count);
    }
}

void oncall_write_effect(const struct api_call *call, struct json_writer *writer,
                         const struct roster *roster, const struct rotation_override *override,
                         struct str_list linked, wall_ms time)
{
    if (rotation_has_member(roster->rotation, override->member))
        write_replacement(call, writer, roster, override, time);
    else
        jw_kv_bool(writer, STR("ignored"), true);
    write_double_duty(call, writer, roster, override, linked, time);
}

void oncall_write_record(const struct api_call *call, struct json_writer *writer,
                         const struct rotation *rotation, const struct silence *silence)
{
    struct rotation_override override;
    const bool is_override = override_decode(silence, &override);
    ASSERT(is_override);
    jw_kv(writer, STR("id"), override.id);
    jw_kv(writer, STR("member"), override.member);
    jw_kv(writer, STR("startsAt"), oncall_local_time(call, rotation, override.starts_at));
    jw_kv(writer, STR("endsAt"), oncall_local_time(call, rotation, override.ends_at));
    api_write_time(writer, STR("updatedAt"), silence->updated_at);
    jw_kv(writer, STR("createdBy"), silence->created_by);
    jw_kv(writer, STR("comment"), silence->comment);
}

/* `silences` maps the ID of each override to its silence. */
static void write_overrides(const struct api_call *call, struct json_writer *writer,
                            const struct roster *roster, const struct map *silences, wall_ms time)
{
    size_t count = 0;
    struct str_list linked = { 0 };
    jw_key_array(writer, STR("overrides"));
    for (size_t i = 0; i < roster->overrides_count && count < OVERRIDES_MAX; i++) {
        const struct rotation_override *override = &roster->overrides[i];
        if (!str_eq(override->rotation, roster->name) ||
            override->ends_at <= max_i64(time, override->starts_at))
            continue;

        if (count == 0)
            linked = config_linked_rotations(call->req->arena, call->config, roster->name);
        jw_object(writer);
        oncall_write_record(call, writer, roster->rotation, map_get(silences, override->id));
        oncall_write_effect(call, writer, roster, override, linked, time);
        jw_object_end(writer);
        count++;
    }
    jw_array_end(writer);
}

struct oncall_query {
    struct str member; /* Empty for all. */
    bool is_calendar;
    struct selected_rotation {
        const struct config_receiver *receiver;
        wall_ms time; /* INT64_MIN means now. */
    } *rotations;
    size_t rotations_count;
};

static void write_rotation(const struct api_call *call, struct json_writer *writer,
                           const struct roster *roster, const struct map *silences, wall_ms time)
{
    const struct rotation *rotation = roster->rotation;
    jw_object(writer);
    jw_kv(writer, STR("receiver"), roster->name);
    jw_kv(writer, STR("location"), rotation->location.n ? rotation->location : STR("UTC"));
    jw_kv_strs(writer, STR("members"), rotation->members.v, rotation->members.n);
    jw_kv_bool(writer, STR("inScope"),
               oncall_is_in_scope(call, oncall_find_receiver(call, roster->name)));
    write_shifts(call, writer, roster, time);
    write_overrides(call, writer, roster, silences, time);
    jw_object_end(writer);
}

static void on_silences(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct oncall_query *query = op->state;
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    struct oncall_overrides overrides = oncall_overrides_open(call, op->silences);
    const struct oncall_calendar calendar = { .out = &call->res->body,
                                              .member = query->member,
                                              .silences = &overrides.silences,
                                              .now = op->now };
    struct json_writer writer;
    api_body_begin(call, &writer);
    if (query->is_calendar)
        oncall_calendar_begin(&calendar, http_param_get(&call->params, STR("receiver")));
    else
        jw_array(&writer);

    for (size_t i = 0; i < query->rotations_count && !api_cancelled(call); i++) {
        const struct selected_rotation *selected = &query->rotations[i];
        const wall_ms time =
            selected->time == INT64_MIN ? wire_time_to_ms(op->now) : selected->time;
        const struct roster roster = { selected->receiver->name, selected->receiver->rotation,
                                       overrides.list.v, overrides.list.n };
        if (query->is_calendar)
            oncall_calendar_add(&calendar, &roster, time);
        else
            write_rotation(call, &writer, &roster, &overrides.silences, time);
    }
    oncall_overrides_close(&overrides);

    if (query->is_calendar) {
        oncall_calendar_end(&calendar);
        http_response_set_header(call->res, STR("Content-Type"),
                                 STR("text/calendar; charset=utf-8"));
        http_response_set_header(call->res, STR("Content-Disposition"),
                                 STR("attachment; filename=\"oncall.ics\""));
        api_respond_empty(call, 200);
    } else {
        jw_array_end(&writer);
        api_body_end_tagged(call);
    }
}

bool oncall_parse_time(const struct rotation *rotation, const char *key, struct str text,
                       wall_ms *time, struct err *err)
{
    /* The shifts of this time must still have years of four digits. */
    constexpr wall_ms YEAR_9000_MS = 221845392000000;
    if (text.n == 0)
        return true;
    if (!rotation_parse_time(rotation, text, time, err))
        return err_wrap(err, "%s", key);
    return (*time >= 0 && *time <= YEAR_9000_MS) ||
           err_set(err, ERR_INVALID, "%s: must be between the years 1970 and 9000", key);
}

/* Fails with ERR_NOT_FOUND if the parameters name a rotation or a member that does not exist. */
static bool read_query(const struct api_call *call, struct oncall_query *query, struct err *err)
{
    const struct str format = http_param_get(&call->params, STR("format"));
    const struct str name = http_param_get(&call->params, STR("receiver"));
    const struct str time = http_param_get(&call->params, STR("time"));
    query->member = http_param_get(&call->params, STR("member"));
    query->is_calendar = str_eq(format, STR("ics"));
    if (format.n && !query->is_calendar && !str_eq(format, STR("json")))
        return err_set(err, ERR_INVALID, "format: json or ics");

    const size_t count = call->config ? call->config->alertmanager->receivers_count : 0;
    query->rotations = arena_alloc_array(call->req->arena, count, sizeof *query->rotations);
    bool has_name = false;
    for (size_t i = 0; i < count; i++) {
        const struct config_receiver *receiver = &call->config->alertmanager->receivers[i];
        if (!receiver->rotation || (name.n && !str_eq(name, receiver->name)))
            continue;
        has_name = true;
        if (query->member.n && !rotation_has_member(receiver->rotation, query->member))
            continue;

        struct selected_rotation *selected = &query->rotations[query->rotations_count++];
        *selected = (struct selected_rotation){ receiver, INT64_MIN };
        if (!oncall_parse_time(receiver->rotation, "time", time, &selected->time, err))
            return false;
    }

    if (name.n && !has_name)
        return err_set(err, ERR_NOT_FOUND, "receiver: no rotation has the name %s",
                       bind_quote(name).text);
    if (query->member.n && query->rotations_count == 0)
        return err_set(err, ERR_NOT_FOUND, "member: %s is in no such rotation",
                       bind_quote(query->member).text);
    return true;
}

void api_get_oncall(struct api_call *call)
{
    struct oncall_query *query = ARENA_NEW(call->req->arena, struct oncall_query);
    struct err err = { 0 };
    if (!read_query(call, query, &err)) {
        api_respond_string(call, err.code == ERR_NOT_FOUND ? 404 : 400, err_text(&err));
        return;
    }

    call->op.state = query;
    api_submit(call, API_SILENCES, on_silences);
}
