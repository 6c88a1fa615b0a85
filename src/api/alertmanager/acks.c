/* POST /api/v2/tocsin/acks creates an acknowledgement (silence/ack.h).
 *
 * The client names the alerts by fingerprint, so it acknowledges only alerts that it has seen. The
 * handler fetches the current alerts, drops the fingerprints that are not firing, and stores the
 * rest as a silence. It responds once the journal has the record, as for any other silence. */
#include "api/alertmanager/acks.h"

#include "api/alertmanager/silence_scope.h"
#include "api/api.h"
#include "base/json/reader.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "silence/ack.h"

#include <stdlib.h>

struct ack_call {
    struct ack_request request;
    struct ack_spec spec;
};

static bool read_fingerprints(struct json_reader *reader, struct ack_request *request)
{
    if (!jr_array(reader))
        return false;

    while (jr_element(reader)) {
        if (request->alerts_count == ACK_ALERTS_MAX)
            return jr_fail(reader, "more than %d elements", ACK_ALERTS_MAX);

        struct str text;
        if (!jr_str(reader, &text))
            return false;
        if (text.n != FINGERPRINT_TEXT ||
            !num_parse_u64(text, 16, &request->alerts[request->alerts_count]))
            return jr_fail(reader, "expected 16 hexadecimal digits");
        request->alerts_count++;
    }
    return true;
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
            read_fingerprints(&reader, request);
        else if (str_eq(key, STR("createdBy")))
            jr_str(&reader, &request->created_by);
        else if (str_eq(key, STR("comment")))
            jr_str(&reader, &request->comment);
        else
            jr_skip(&reader);
    }
    if (!jr_finish(&reader, err))
        return false;
    if (request->alerts_count == 0)
        return err_set(err, ERR_INVALID, "fingerprints: at least one is required");

    qsort(request->alerts, request->alerts_count, sizeof *request->alerts, mem_compare_u64);
    return true;
}

static void on_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct ack_call *state = op->state;
    if (!op->ok) {
        int status = 400;
        if (op->err.code == ERR_UNAVAILABLE)
            status = 503;
        api_respond_failure(call, status, "Failed to create acknowledgement", err_text(&op->err));
        return;
    }

    api_audit_detail(call, "silence_id", str_of(op->silence.stored_id, SILENCE_ID_TEXT));

    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_object(&writer);
    jw_kv(&writer, STR("id"), str_of(op->silence.stored_id, SILENCE_ID_TEXT));
    jw_kv_u64(&writer, STR("alerts"), state->spec.alerts_count);
    api_write_time(&writer, STR("expiresAt"), state->spec.expires_at);
    jw_object_end(&writer);
    api_body_end(call);
}

/* A stale alert counts as firing: its incident has not ended. */
static bool is_firing(const struct dispatch_alert_row *row, struct wire_time now)
{
    return row->stale || wire_time_cmp(row->ends_at, now) > 0;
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

    state->spec = (struct ack_spec){
        .alerts = firing,
        .starts = starts,
        .alerts_count = count,
        .created_at = op->now,
        .expires_at = wire_time_add_ms(op->now, call->api->ack_max_age_ms),
        .created_by = request->created_by,
        .comment = request->comment,
    };
    op->silence.spec = ack_encode(call->req->arena, &state->spec);
    api_submit(call, API_SILENCE_SET, on_stored);
}

static void audit_request(struct api_call *call, const struct ack_request *request)
{
    struct buf list = { 0 };
    for (size_t i = 0; i < request->alerts_count; i++) {
        buf_c(&list, i ? "," : "");
        fingerprint_write(&list, request->alerts[i]);
    }
    api_audit_detail(call, "comment", request->comment);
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

    call->op.state = state;
    api_submit(call, API_GROUPS, on_alerts);
}
