/* POST /api/v2/tocsin/config/compare returns the outline of the running configuration. In place of
 * a hidden value, it reports whether the request had the same digest. The server's digests are never
 * returned, so a client cannot test guesses for a secret offline. */
#include "api/alertmanager/config_compare.h"

#include "config/outline.h"

#include <stdatomic.h>

/* Each request can test one guess for every secret, and a server without roles admits anybody. */
enum { REQUESTS_PER_MINUTE_MAX = 120 };

/* Counts a request, and returns false if the process has had too many in the current minute. */
static bool is_within_rate_limit(struct wire_time now)
{
    static _Atomic int64_t counted_minute, requests;
    const int64_t minute = now.s / 60;
    if (atomic_exchange(&counted_minute, minute) != minute)
        atomic_store(&requests, 0);
    return atomic_fetch_add(&requests, 1) < REQUESTS_PER_MINUTE_MAX;
}

static void write_object(struct json_writer *writer, const struct outline_object *object)
{
    jw_object(writer);
    jw_kv(writer, STR("name"), object->name);
    if (object->receiver.n)
        jw_kv(writer, STR("receiver"), object->receiver);

    jw_key_object(writer, STR("settings"));
    for (size_t i = 0; i < object->settings_count; i++) {
        const struct outline_setting *setting = &object->settings[i];
        if (outline_setting_is_hidden(setting))
            jw_kv_bool(writer, setting->key, setting->is_confirmed);
        else
            jw_kv(writer, setting->key, setting->value);
    }
    jw_object_end(writer);
    jw_object_end(writer);
}

void api_post_config_compare(struct api_call *call)
{
    if (!call->config || !call->config->route) {
        api_respond_string(call, 503, STR("no alerting configuration is loaded"));
        return;
    }

    if (!is_within_rate_limit(call->now)) {
        api_respond_string(call, 429, STR("too many comparisons; try again in a minute"));
        return;
    }

    struct outline outline = { .arena = call->req->arena };
    struct err err = { 0 };
    if (!outline_build(&outline, call->config, &err) ||
        !outline_confirm(&outline, call->req->body, &err)) {
        outline_deinit(&outline);
        api_respond_string(call, 400, err_text(&err));
        return;
    }

    struct json_writer writer;
    api_body_begin(call, &writer);
    jw_object(&writer);
    jw_key_array(&writer, STR("objects"));
    for (size_t i = 0; i < outline.count; i++)
        write_object(&writer, outline.objects[i]);
    jw_array_end(&writer);
    jw_object_end(&writer);
    outline_deinit(&outline);
    api_body_end(call);
}
