/* POST /api/v2/tocsin/acks creates an acknowledgement (silence/ack.h), or changes its end.
 *
 * The client names the alerts by fingerprint, so it acknowledges only alerts that it has seen. The
 * handler fetches the current alerts, drops the fingerprints that are not firing, and stores the
 * rest as a silence. It responds once the journal has the record, as for any other silence.
 *
 * With an ID instead of fingerprints, the handler first fetches that acknowledgement, and then
 * updates it in place. The client becomes its author.
 *
 * Either way, a request without a comment keeps the one that its alerts have, so that it reaches
 * the next responder. An empty comment removes it. */
#include "api/alertmanager/acks.h"

#include "api/alertmanager/events_int.h"
#include "api/alertmanager/silence_scope.h"
#include "api/alertmanager/silence_write.h"
#include "api/alertmanager/v2.h"
#include "base/json/reader.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "silence/ack.h"

#include <stdlib.h>

/* The limits of the comment that a new acknowledgement takes over. */
#define KEPT_PARTS_MAX 64
#define KEPT_RUNES_MAX 1000

#define KEPT_SEPARATOR "; "

struct ack_call {
    struct ack_request request;
    struct ack_spec spec;
    size_t firing_count;                  /* The alerts of spec that it covers now. */
    const struct alert_period *incidents; /* For each alert of a new acknowledgement. */

    /* The parts of the stored acknowledgement that a change keeps. */
    fingerprint *alerts;
    wall_ms *starts;
    struct wire_time silence_starts_at;

    wall_ms seen_updated_at; /* The parameter ifUpdatedAt, or 0. */
};

bool ack_read_fingerprints(struct json_reader *reader, fingerprint *alerts, size_t *count,
                           size_t max)
{
    if (!jr_array(reader))
        return false;

    while (jr_element(reader)) {
        if (*count == max)
            return jr_fail(reader, "more than %zu elements", max);

        struct str text;
        if (!jr_str(reader, &text))
            return false;
        if (text.n != FINGERPRINT_TEXT || !num_parse_u64(text, 16, &alerts[*count]))
            return jr_fail(reader, "expected 16 hexadecimal digits");
        (*count)++;
    }
    return true;
}

static bool read_duration(struct json_reader *reader, int64_t *duration_ms)
{
    struct str text;
    if (!jr_str(reader, &text))
        return false;
    return (duration_parse(text, duration_ms, &(struct err){ 0 }) && *duration_ms > 0) ||
           jr_fail(reader, "expected a positive duration, such as 30m or 4h");
}

bool ack_request_parse(struct arena *arena, struct str body, struct ack_request *request,
                       struct err *err)
{
    *request = (struct ack_request){
        .alerts = arena_alloc_array(arena, ACK_ALERTS_MAX, sizeof *request->alerts),
        .created_by = STR_EMPTY,
        .comment = STR_EMPTY,
    };

    struct json_reader reader;
    struct str key;
    json_reader_init(&reader, body, arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("fingerprints")))
            ack_read_fingerprints(&reader, request->alerts, &request->alerts_count, ACK_ALERTS_MAX);
        else if (str_eq(key, STR("id")))
            jr_str(&reader, &request->id);
        else if (str_eq(key, STR("duration")))
            read_duration(&reader, &request->duration_ms);
        else if (str_eq(key, STR("createdBy")))
            jr_str(&reader, &request->created_by);
        else if (str_eq(key, STR("comment")))
            request->has_comment = jr_str(&reader, &request->comment);
        else
            jr_skip(&reader);
    }
    if (!jr_finish(&reader, err))
        return false;
    if (request->id.n && request->alerts_count > 0)
        return err_set(err, ERR_INVALID, "id: cannot be combined with fingerprints");
    if (request->id.n == 0 && request->alerts_count == 0)
        return err_set(err, ERR_INVALID, "fingerprints: at least one is required");

    qsort(request->alerts, request->alerts_count, sizeof *request->alerts, mem_compare_u64);
    return true;
}

static void on_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct ack_call *state = op->state;
    if (!op->ok) {
        silence_write_respond_failure(call, "Failed to create acknowledgement");
        return;
    }

    api_audit_detail(call, "silence_id", str_of(op->silence.stored_id, SILENCE_ID_TEXT));

    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_object(&writer);
    jw_kv(&writer, STR("id"), str_of(op->silence.stored_id, SILENCE_ID_TEXT));
    jw_kv_u64(&writer, STR("alerts"), state->firing_count);
    api_write_time(&writer, STR("expiresAt"), state->spec.expires_at);
    if (state->request.duration_ms > call->api->ack_max_age_ms)
        jw_kv_bool(&writer, STR("limited"), true);
    jw_object_end(&writer);
    api_body_end(call);
}

/* A stale alert counts as firing: its incident has not ended. */
static bool is_firing(const struct dispatch_alert_row *row, struct wire_time now)
{
    return row->stale || wire_time_cmp(row->ends_at, now) > 0;
}

static struct wire_time expiry_of(const struct api_call *call, const struct ack_request *request,
                                  struct wire_time now)
{
    const int64_t max_ms = call->api->ack_max_age_ms;
    return wire_time_add_ms(now,
                            request->duration_ms ? min_i64(request->duration_ms, max_ms) : max_ms);
}

/* Appends the parts of a comment that are not yet among the `count` parts, and returns the new
 * count. */
static size_t add_parts(struct str parts[static KEPT_PARTS_MAX], size_t count, struct str comment)
{
    const struct str separator = STR(KEPT_SEPARATOR);
    while (comment.n > 0 && count < KEPT_PARTS_MAX) {
        const size_t length = min_size(str_find(comment, separator), comment.n);
        const struct str part = str_sub(comment, 0, length);
        if (part.n > 0 && !str_among(parts, count, part))
            parts[count++] = part;
        comment = str_from(comment, min_size(length + separator.n, comment.n));
    }
    return count;
}

/* Returns the comments of the acknowledgements that cover the alerts of the new one. Those may have
 * been joined in the same way, so they are compared by their parts. */
static struct str current_comments(struct arena *arena, const struct ack_call *state,
                                   const struct silence_view *silences)
{
    const struct ack_spec *spec = &state->spec;
    struct ack_index *acks = ack_index_new(silences, spec->created_at);
    struct map64 seen = { 0 };
    struct str parts[KEPT_PARTS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < spec->alerts_count; i++) {
        const struct ack *ack =
            ack_index_find(acks, spec->alerts[i], state->incidents[i], spec->created_at);
        if (!ack || map64_get(&seen, (uintptr_t)ack))
            continue;
        map64_put(&seen, (uintptr_t)ack, acks);
        count = add_parts(parts, count, ack->silence->comment);
    }

    const struct str joined = arena_join(arena, (struct str_list){ parts, count }, KEPT_SEPARATOR);
    map64_deinit(&seen);
    ack_index_free(acks);
    if (utf8_count(joined) <= KEPT_RUNES_MAX)
        return joined;
    return arena_printf(arena, "%.*s…", STR_ARG(utf8_prefix(joined, KEPT_RUNES_MAX - 1)));
}

static void store_new(struct api_call *call)
{
    const struct ack_call *state = call->op.state;
    const struct ack_request *request = &state->request;
    call->op.silence.spec = ack_encode(call->req->arena, &state->spec);

    /* An attempt for other alerts must not replace the acknowledgement of these. */
    call->op.silence.spec.new_id = silence_write_new_id(
        call, str_of((const char *)request->alerts, request->alerts_count * sizeof(fingerprint)));
    api_submit(call, API_SILENCE_SET, on_stored);
}

/* The alerts are acknowledged even if the earlier comments cannot be read. */
static void on_silences(struct api_op *op)
{
    struct api_call *call = op->user;
    struct ack_call *state = op->state;
    if (op->ok) {
        state->spec.comment = current_comments(call->req->arena, state, op->silences);
        silence_view_release(op->silences);
    }
    store_new(call);
}

/* Stores an acknowledgement for those of the requested alerts that are firing. */
static void on_alerts(struct api_op *op)
{
    struct api_call *call = op->user;
    struct ack_call *state = op->state;
    const struct ack_request *request = &state->request;
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    fingerprint *firing =
        arena_alloc_array(call->req->arena, request->alerts_count, sizeof *firing);
    wall_ms *starts = arena_alloc_array(call->req->arena, request->alerts_count, sizeof *starts);
    struct alert_period *incidents =
        arena_alloc_array(call->req->arena, request->alerts_count, sizeof *incidents);
    size_t count = 0;
    const struct access_scopes scopes = access_scopes_of(&call->access, call->req->arena);
    bool is_permitted = true;
    for (size_t i = 0; op->view && i < op->view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &op->view->alerts[i];
        if (is_firing(row, op->now) &&
            bsearch(&row->alert->fp, request->alerts, request->alerts_count, sizeof(fingerprint),
                    mem_compare_u64)) {
            /* On a replica whose clock is behind, an incident begins before its reported start. */
            starts[count] = max_i64(row->began_at, wire_time_to_ms(row->alert->starts_at));
            incidents[count] = row->ack_period;
            firing[count++] = row->alert->fp;
            is_permitted = is_permitted && silence_scope_permits_alert(&scopes, row->alert);
        }
    }
    dispatch_view_release(op->view);
    if (!is_permitted) {
        silence_scope_respond_denied(call, "fingerprints: an alert is outside the scope");
        return;
    }
    if (count == 0) {
        api_respond_string(
            call, 409,
            STR("fingerprints: none of these alerts is firing; they are unknown or resolved"));
        return;
    }

    state->firing_count = count;
    state->incidents = incidents;
    state->spec = (struct ack_spec){
        .alerts = firing,
        .starts = starts,
        .alerts_count = count,
        .created_at = op->now,
        .expires_at = expiry_of(call, request, op->now),
        .created_by = request->created_by,
        .comment = request->comment,
    };
    if (request->has_comment)
        store_new(call);
    else
        api_submit(call, API_SILENCES, on_silences);
}

/* Stores the new version of an acknowledgement. It leaves out the alerts that have begun another
 * incident, so that the history does not report the change for those. */
static void on_alerts_of_change(struct api_op *op)
{
    struct api_call *call = op->user;
    struct ack_call *state = op->state;
    struct ack_spec *spec = &state->spec;
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    struct map64 rows = { 0 };
    for (size_t i = 0; op->view && i < op->view->alerts_count; i++)
        map64_put(&rows, op->view->alerts[i].alert->fp, &op->view->alerts[i]);

    const struct access_scopes scopes = access_scopes_of(&call->access, call->req->arena);
    bool is_permitted = true;
    size_t kept = 0;
    for (size_t i = 0; i < spec->alerts_count; i++) {
        const struct dispatch_alert_row *row = map64_get(&rows, state->alerts[i]);
        if (row && is_firing(row, op->now)) {
            if (!ack_names_incident(state->starts[i], spec->created_at, row->ack_period))
                continue;
            state->firing_count++;
        }
        is_permitted = is_permitted && (!row || silence_scope_permits_alert(&scopes, row->alert));
        state->alerts[kept] = state->alerts[i];
        state->starts[kept++] = state->starts[i];
    }
    map64_deinit(&rows);
    dispatch_view_release(op->view);
    if (!is_permitted) {
        silence_scope_respond_denied(call, "id: an acknowledged alert is outside the scope");
        return;
    }
    if (state->firing_count == 0) {
        api_respond_string(call, 409, STR("id: the acknowledged alerts have resolved"));
        return;
    }

    spec->alerts_count = kept;
    spec->expires_at = expiry_of(call, &state->request, op->now);
    op->silence.spec = ack_encode(call->req->arena, spec);
    op->silence.spec.id = state->request.id;
    op->silence.spec.starts_at = state->silence_starts_at;
    op->silence.spec.seen_updated_at = state->seen_updated_at;
    api_submit(call, API_SILENCE_SET, on_stored);
}

/* Copies the parts of a stored acknowledgement that a change keeps. */
static void copy_ack(struct arena *arena, const struct ack *ack, struct ack_call *state)
{
    const struct ack_request *request = &state->request;
    state->alerts = arena_alloc_array(arena, ack->alerts_count, sizeof *state->alerts);
    state->starts = arena_alloc_array(arena, ack->alerts_count, sizeof *state->starts);
    for (size_t i = 0; i < ack->alerts_count; i++) {
        state->alerts[i] = ack_fingerprint(ack, i);
        state->starts[i] = ack_incident_start(ack, i);
    }

    state->silence_starts_at = ack->silence->starts_at;
    state->spec = (struct ack_spec){
        .alerts = state->alerts,
        .starts = state->starts,
        .alerts_count = ack->alerts_count,
        .created_at = ack->created_at,
        .created_by = request->created_by,
        .comment =
            request->has_comment ? request->comment : arena_str(arena, ack->silence->comment),
    };
}

static void on_stored_ack(struct api_op *op)
{
    struct api_call *call = op->user;
    const bool is_unknown = !op->ok && op->err.code == ERR_NOT_FOUND;
    if (!is_unknown && !api_op_ok(op, 500, /*end=*/NULL))
        return;

    const struct silence *silence = is_unknown ? NULL : op->silence.found;
    struct ack ack;
    const bool is_ack = silence && ack_decode(silence, &ack) && silence->sets_count == 1 &&
                        ack_is_marker_set(silence->sets);
    const bool is_active = is_ack && silence_state_at(silence, op->now) != SILENCE_EXPIRED &&
                           wire_time_cmp(op->now, ack.expires_at) < 0;
    if (is_active)
        copy_ack(call->req->arena, &ack, op->state);
    if (silence)
        silence_release(silence);

    if (is_active)
        api_submit(call, API_GROUPS, on_alerts_of_change);
    else if (is_ack)
        api_respond_string(call, 409, STR("id: the acknowledgement has already ended"));
    else
        api_respond_string(call, 404, STR("id: no acknowledgement has this ID"));
}

static void audit_request(struct api_call *call, const struct ack_request *request)
{
    struct buf list = { 0 };
    for (size_t i = 0; i < request->alerts_count; i++) {
        buf_c(&list, i ? "," : "");
        fingerprint_write(&list, request->alerts[i]);
    }
    api_audit_detail(call, "comment", request->comment);
    api_audit_detail(call, "previous_id", request->id);
    api_audit_detail(call, "fingerprints", arena_str_take(call->req->arena, &list));
}

void api_post_acks(struct api_call *call)
{
    struct ack_call *state = ARENA_NEW(call->req->arena, struct ack_call);
    struct err err = { 0 };
    if (!ack_request_parse(call->req->arena, call->req->body, &state->request, &err)) {
        api_respond_bad(call, err_text(&err));
        return;
    }

    if (call->audited_route.n)
        audit_request(call, &state->request);
    if (call->user.n)
        state->request.created_by = call->user;
    if (state->request.created_by.n == 0) {
        api_respond_bad(call, STR("createdBy: a name is required"));
        return;
    }

    if (!api_event_param_time(call, STR("ifUpdatedAt"), &state->seen_updated_at))
        return;

    call->op.state = state;
    call->op.silence.id = state->request.id;
    if (state->request.id.n)
        api_submit(call, API_SILENCE_GET, on_stored_ack);
    else
        api_submit(call, API_GROUPS, on_alerts);
}
