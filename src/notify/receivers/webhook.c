/* Webhook integration: posts the notification data as JSON, or a custom payload, to a URL that may
 * be a template. */
#include "base/minmax.h"
#include "notify/receivers_config.h"
#include "notify/send.h"
#include "template/template.h"

/* ---- Configuration ---- */

struct webhook_config {
    struct receiver_common common;
    struct str url; /* Secret template. */
    struct str url_file;
    uint64_t max_alerts;             /* 0 means no limit. */
    int64_t timeout_ns;              /* 0 means no timeout. */
    const struct yaml_node *payload; /* Its strings are templates; NULL for the standard body. */
};

/* Validates a URL, or its template syntax if it contains "{{". */
static bool url_read(struct binding *b, struct str text, void *out, struct err *err)
{
    struct str checked;
    *(struct str *)out = text;
    if (str_eq(text, STR(BIND_SECRET_TEXT)) || text.n == 0)
        return true;
    if (str_contains(text, STR("{{")))
        return template_check(text, err) || err_wrap(err, "invalid template syntax");
    return http_url_check(b->arena, text, &checked, err) || err_wrap(err, "invalid URL");
}

static const struct bind_scalar url_scalar = {
    .size = sizeof(struct str),
    .parse = url_read,
};

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct webhook_config, "true"),
    RECEIVER_HTTP_CONFIG(struct webhook_config),
    BIND_SCALAR(struct webhook_config, url, "url", "URL to post notifications to.", &url_scalar,
                .secret = true, .templated = true),
    BIND_STR(struct webhook_config, url_file, "url_file",
             "File that contains the URL; read for each notification.", .always = true),
    BIND_U64(struct webhook_config, max_alerts, "max_alerts", "Most alerts in one message; 0: all.",
             .always = true),
    BIND_GO_NS(struct webhook_config, timeout_ns, "timeout", "Bound of one attempt; 0: none.",
               .always = true),
    BIND_TREE(struct webhook_config, payload, "payload",
              "Custom payload that replaces the standard body.", .templated = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct webhook_config *c = object;
    (void)b;
    return receiver_one_of(c->url, "url", c->url_file, "url_file", err);
}

/* ---- Sending ---- */

#define PAYLOAD_VERSION "4" /* The `version` member of Alertmanager's webhook payload. */

static bool build_body(struct send_render *render, const struct webhook_config *config,
                       struct str *body, struct err *err)
{
    if (!config->payload) {
        *body =
            send_data_body(render, PAYLOAD_VERSION,
                           render->attempt->notification->alerts_count - render->data.alerts_count,
                           /*metadata=*/(struct labels){ 0 });
        return true;
    }

    struct json_writer *w = send_json(render->attempt);
    bool ok = send_tree_json(render, config->payload, w, err);
    buf_byte(w->out, '\n');
    *body = send_json_take(render->attempt, w);
    return ok;
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct webhook_config *config = attempt->config;
    if (res && !res->arrived)
        return send_transport_failed(res, why, "webhook", config->timeout_ns);
    if (res)
        return send_check_status(res, /*retry_code=*/0, res->body, why);

    struct send_render render;
    struct str url = config->url, body;
    struct err err = { 0 };
    send_render_init(&render, attempt, (size_t)min_u64(config->max_alerts, SIZE_MAX));
    if (!build_body(&render, config, &body, &err))
        return send_fail(why, SEND_REASON_OTHER, "failed to render custom payload: %s", err.text);

    if (!send_secret(attempt, &url, config->url_file, /*trim=*/true, "read url_file", why))
        return SEND_FAIL;
    url = send_text(&render, url);
    if (render.failed)
        return send_template_failed(why, &render, "failed to template webhook URL: ");
    if (url.n == 0)
        return send_fail(why, SEND_REASON_OTHER, "webhook URL is empty after templating");

    send_post_json(attempt, next, url, body);
    next->timeout_ms = config->timeout_ns / 1000000;
    next->secret_url = true;
    return SEND_REQUEST;
}

static uint64_t alerts_max(const void *config)
{
    return ((const struct webhook_config *)config)->max_alerts;
}

/* The actionable style replaces no template. send_data_body() adds its fields. */
static const struct styled_field styled_fields[] = { { 0 } };

const struct receiver_type webhook_type = {
    .bind =
        RECEIVER_TYPE(struct webhook_config, fields, .title = "webhook_configs", .check = check),
    .name = "webhook",
    .styled_fields = styled_fields,
    .finish = receiver_finish_http,
    .sends_alerts = true,
    .step = step,
    .alerts_max = alerts_max,
};
