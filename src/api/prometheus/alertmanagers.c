/* The /alertmanagers endpoint lists the active and dropped Alertmanagers of the notifier. */
#include "api/prometheus/v1_int.h"

static void write_urls(struct json_writer *w, struct str key, const struct str *urls, size_t n)
{
    jw_key_array(w, key);
    for (size_t i = 0; i < n; i++) {
        jw_object(w);
        jw_kv(w, STR("url"), urls[i]);
        jw_object_end(w);
    }
    jw_array_end(w);
}

void v1_alertmanagers(struct api_call *call)
{
    struct notifier_targets targets = { 0 };
    struct json_writer w;
    if (call->v1->rules.alertmanagers)
        call->v1->rules.alertmanagers(call->v1->rules.alertmanagers_arg, call->req->arena,
                                      &targets);

    v1_begin(call, &w);
    jw_object(&w);
    write_urls(&w, STR("activeAlertmanagers"), targets.urls, targets.urls_count);
    write_urls(&w, STR("droppedAlertmanagers"), targets.dropped, targets.dropped_count);
    jw_object_end(&w);
    v1_end(call, &w);
}
