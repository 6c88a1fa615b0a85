/* GET /api/v2/tocsin/intervals lists the configured time intervals, which recurring silences can
 * name. Each entry says whether the interval contains the current time, and until when that
 * holds. */
#include "api/alertmanager/v2.h"

static void write_intervals(const struct api_call *call, struct json_writer *writer,
                            const struct named_interval_config *intervals, size_t count)
{
    for (size_t i = 0; i < count && !api_cancelled(call); i++) {
        const struct named_interval_config *named = &intervals[i];
        struct wire_time until = { 0 };
        jw_object(writer);
        jw_kv(writer, STR("name"), named->name);
        jw_kv_bool(writer, STR("active"),
                   time_intervals_contain(named->compiled, named->intervals_count, call->now.s));
        if (time_intervals_next_change(named->compiled, named->intervals_count, call->now.s,
                                       &until.s))
            api_write_time(writer, STR("until"), until);
        jw_object_end(writer);
    }
}

void api_get_intervals(struct api_call *call)
{
    const struct config *config = call->config;
    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_array(&writer);
    if (config) {
        write_intervals(call, &writer, config->alertmanager->time_intervals,
                        config->alertmanager->time_intervals_count);
        write_intervals(call, &writer, config->alertmanager->mute_time_intervals,
                        config->alertmanager->mute_time_intervals_count);
    }
    jw_array_end(&writer);
    api_body_end_tagged(call);
}
