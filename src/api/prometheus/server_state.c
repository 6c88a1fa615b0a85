/* Endpoints that report the server's state to the web UI: WAL replay progress, notifications and
 * supported features. */
#include "api/prometheus/v1_int.h"

void v1_status_replay(struct api_call *call)
{
    struct json_writer w;
    v1_begin(call, &w);
    jw_object(&w);
    jw_kv_u64(&w, STR("min"), atomic_load(&call->v1->status.replay->first));
    jw_kv_u64(&w, STR("max"), atomic_load(&call->v1->status.replay->last));
    jw_kv_u64(&w, STR("current"), atomic_load(&call->v1->status.replay->current));
    jw_object_end(&w);
    v1_end(call, &w);
}

void v1_features(struct api_call *call)
{
    v1_respond(call, call->v1->status.features_json, /*warnings=*/NULL);
}

static void write_notification(struct json_writer *w, struct str text, struct wire_time since)
{
    jw_object(w);
    jw_kv(w, STR("text"), text);
    jw_time(w, STR("date"), since);
    jw_kv_bool(w, STR("active"), true);
    jw_object_end(w);
}

void v1_notifications(struct api_call *call)
{
    wall_ms failed_at = atomic_load(&call->v1->status.reload_failed_at);
    struct json_writer w;

    v1_begin(call, &w);
    jw_array(&w);
    if (call->v1->is_starting)
        write_notification(&w,
                           STR("Prometheus is starting and replaying the write-ahead log (WAL)."),
                           call->v1->status.started);
    if (failed_at)
        write_notification(&w, STR("Configuration reload has failed."),
                           wire_time_from_ms(failed_at));
    jw_array_end(&w);
    v1_end(call, &w);
}

/* Prometheus returns 204 when it has reached its subscriber limit. Clients then poll
 * /notifications. */
void v1_notifications_live(struct api_call *call)
{
    api_respond_empty(call, 204);
}
