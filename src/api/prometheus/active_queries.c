/* The endpoints that list the active and the most expensive queries, and cancel an active one. They
 * respond on the HTTP worker, so they also work while all query threads are busy. */
#include "api/prometheus/query_monitor.h"
#include "api/prometheus/v1_int.h"

void v1_status_queries(struct api_call *call)
{
    struct buf data = { 0 };
    struct json_writer w;
    json_writer_init(&w, &data);
    query_monitor_write(call->v1->query.monitor, wire_time_to_ms(call->now), &w);
    v1_respond(call, buf_view(&data), /*warnings=*/NULL);
    buf_deinit(&data);
}

void v1_cancel_query(struct api_call *call)
{
    if (query_monitor_cancel(call->v1->query.monitor, http_route_param(&call->route, STR("id"))))
        api_respond_empty(call, 204);
    else
        v1_error(call, 404, "not_found", "no active query has this ID on this server");
}
