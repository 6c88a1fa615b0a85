/* GET /api/v2/tocsin/shadow returns the report of a shadow. */
#include "api/alertmanager/v2.h"
#include "api/time_param.h"
#include "base/minmax.h"

void api_get_shadow(struct api_call *call)
{
    if (!call->api->write_shadow_report) {
        api_respond_string(call, 404, STR("this server is not a shadow; see --shadow.peer"));
        return;
    }

    wall_ms since = 0;
    const struct str since_text = http_param_get(&call->params, STR("since"));
    if (since_text.n > 0 && !api_time_parse(since_text, &since)) {
        (void)api_respond_bad(call, STR("since: expected an RFC 3339 time or Unix seconds"));
        return;
    }

    struct json_writer writer;
    api_body_begin(call, &writer);
    call->api->write_shadow_report(call->api->backend.arg,
                                   min_i64(since, wire_time_to_ms(call->now)), &writer);
    api_body_end(call);
}
