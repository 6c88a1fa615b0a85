/* GET /api/v2/tocsin/heartbeats lists the configured heartbeats with their state.
 *
 * POST /api/v2/tocsin/heartbeats/<name> pings one. It accepts any body, so the URL can be the
 * target of another server's webhook. GET and HEAD do the same, for clients that can only fetch a
 * URL. A ping is persisted like a posted alert. */
#include "api/alertmanager/v2.h"

#include "base/json/reader.h"

static struct str state_name(const struct heartbeat_status *heartbeat)
{
    if (heartbeat->missed)
        return STR("missed");
    return heartbeat->received_at ? STR("ok") : STR("waiting");
}

static void on_heartbeats(struct api_op *op)
{
    struct api_call *call = op->user;
    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_array(&writer);
    for (size_t i = 0; i < op->heartbeats.n; i++) {
        const struct heartbeat_status *heartbeat = &op->heartbeats.v[i];
        jw_object(&writer);
        jw_kv(&writer, STR("name"), heartbeat->name);
        jw_kv(&writer, STR("state"), state_name(heartbeat));
        jw_kv_u64(&writer, STR("timeoutSeconds"), (uint64_t)heartbeat->timeout_ms / 1000);
        if (heartbeat->received_at)
            api_write_time(&writer, STR("lastReceivedAt"),
                           wire_time_from_ms(heartbeat->received_at));
        if (heartbeat->due_at)
            api_write_time(&writer, STR("dueAt"), wire_time_from_ms(heartbeat->due_at));
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    api_body_end(call);
}

void api_get_heartbeats(struct api_call *call)
{
    api_submit(call, API_HEARTBEATS, on_heartbeats);
}

static void on_ping_stored(struct api_op *op)
{
    if (api_op_ok(op, 500, /*end=*/NULL))
        api_respond_empty(op->user, 200);
}

/* Returns true for the body of a webhook whose alerts have all resolved. It reports that the
 * heartbeat has stopped, so it must not count as one. */
static bool is_resolved_notification(const struct http_request *req)
{
    struct json_reader reader;
    struct str key, status;
    json_reader_init(&reader, req->body, req->arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("status")))
            return jr_str(&reader, &status) && str_eq(status, STR("resolved"));
        jr_skip(&reader);
    }
    return false;
}

void api_post_heartbeat(struct api_call *call)
{
    const struct str name = http_route_param(&call->route, STR("name"));
    if (!call->config ||
        !heartbeat_config_find(call->config->alertmanager->heartbeats,
                               call->config->alertmanager->heartbeats_count, name)) {
        api_respond_string(call, 404, STR("name: no heartbeat with this name is configured"));
        return;
    }

    if (is_resolved_notification(call->req)) {
        api_respond_empty(call, 200);
        return;
    }

    call->op.put_alerts.heartbeat = name;
    api_submit(call, API_PUT_ALERTS, on_ping_stored);
}
