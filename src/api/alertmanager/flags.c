/* GET /api/v2/tocsin/flags returns the values and the defaults of the flags. */
#include "api/alertmanager/v2.h"

void api_get_flags(struct api_call *call)
{
    struct json_writer w;
    api_body_begin(call, &w);
    jw_array(&w);
    for (size_t i = 0; i < call->api->flags_count; i++) {
        jw_object(&w);
        jw_kv(&w, STR("name"), call->api->flags[i].name);
        jw_kv(&w, STR("value"), call->api->flags[i].value);
        jw_kv(&w, STR("default"), call->api->flags[i].fallback);
        jw_object_end(&w);
    }
    jw_array_end(&w);
    api_body_end_tagged(call);
}
