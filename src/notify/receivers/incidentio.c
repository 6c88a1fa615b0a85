/* incident.io integration: posts the webhook payload, reduced to the first alert if it exceeds the
 * API's size limit. */
#include "base/json/pick.h"
#include "base/log.h"
#include "base/minmax.h"
#include "notify/receivers_config.h"
#include "notify/send.h"

/* ---- Configuration ---- */

struct incidentio_config {
    struct receiver_common common;
    struct str url, url_file;
    struct str alert_source_token, alert_source_token_file; /* Secret. */
    struct str alert_source_token_loaded;                   /* File contents, read by load(). */
    uint64_t max_alerts;                                    /* 0 means no limit. */
    int64_t timeout_ns;                                     /* 0 means no timeout. */
    struct str_map metadata;                                /* Templates. */
};

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct incidentio_config, "true"),
    RECEIVER_HTTP_CONFIG(struct incidentio_config),
    BIND_SCALAR(struct incidentio_config, url, "url", "Alert source.", &http_url_scalar,
                .always = true),
    BIND_STR(struct incidentio_config, url_file, "url_file", "File of the URL.", .always = true),
    BIND_SECRET(struct incidentio_config, alert_source_token, "alert_source_token",
                "Token of the alert source."),
    BIND_STR(struct incidentio_config, alert_source_token_file, "alert_source_token_file",
             "File that contains the token."),
    BIND_U64(struct incidentio_config, max_alerts, "max_alerts",
             "Maximum number of alerts per message; 0 means no limit.", .always = true),
    BIND_GO_NS(struct incidentio_config, timeout_ns, "timeout", "Bound of one attempt; 0: none.",
               .always = true),
    BIND_STR_MAP(struct incidentio_config, metadata, "metadata",
                 "Additional names and values for the payload.", .templated = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct incidentio_config *c = object;
    const struct http_client_config *http = c->common.http_config;
    bool token = c->alert_source_token.n || c->alert_source_token_file.n;
    (void)b;

    if (!receiver_one_of(c->url, "url", c->url_file, "url_file", err) ||
        !receiver_pair(c->alert_source_token, "alert_source_token", c->alert_source_token_file,
                       "alert_source_token_file", err))
        return false;

    if (http && http->authorization && token)
        return err_set_key(
            err, "alert_source_token",
            "cannot specify alert_source_token or alert_source_token_file when using "
            "http_config.authorization");
    if (http && !http->authorization && !token)
        return err_set_key(err, "http_config",
                           "at least one of alert_source_token, alert_source_token_file or "
                           "http_config.authorization must be configured");
    return true;
}

/* ---- Sending ---- */

#define PAYLOAD_VERSION "1"

/* The limit of the API, according to the integration that incident.io wrote for Alertmanager. */
#define BODY_BYTES_MAX 524288

static void add_detail(struct buf *out, struct str detail, const char *separator)
{
    if (detail.n == 0)
        return;
    if (out->n > 0)
        buf_c(out, separator);
    buf_str(out, detail);
}

static void read_error(struct json_reader *r, void *errors)
{
    struct str error;
    if (jr_peek(r) != JR_STRING)
        jr_skip(r);
    else if (jr_str(r, &error))
        add_detail(errors, error, ", ");
}

/* Returns the message, error and errors members of a JSON response, joined. Returns an empty string
 * for any other body. */
static struct str error_detail(struct send_attempt *attempt, struct str body)
{
    struct str message = STR_EMPTY, error = STR_EMPTY;
    struct buf errors = { 0 }, all = { 0 };
    const struct json_pick members[] = {
        { "message", .text = &message, .lenient = true },
        { "error", .text = &error, .lenient = true },
        { "errors", .element = read_error, .arg = &errors, .lenient = true },
        { 0 },
    };
    if (json_pick(attempt->arena, body, members, &(struct err){ 0 })) {
        add_detail(&all, message, ": ");
        add_detail(&all, error, ": ");
        add_detail(&all, buf_view(&errors), ": ");
    }
    buf_deinit(&errors);
    return arena_str_take(attempt->arena, &all);
}

/* Reads the token file once per configuration, as Alertmanager does. */
static bool load(void *config, const struct receiver_env *env, struct arena *arena, struct err *err)
{
    struct incidentio_config *c = config;
    return receiver_load_secret(env, arena, c->alert_source_token_file,
                                "failed to read alert_source_token_file",
                                &c->alert_source_token_loaded, err);
}

static struct labels render_metadata(struct send_render *render, const struct str_map *templates)
{
    struct label *rendered =
        arena_alloc_array(render->attempt->arena, templates->n, sizeof *rendered);
    for (size_t i = 0; i < templates->n; i++)
        rendered[i] =
            (struct label){ templates->v[i].key, send_text(render, templates->v[i].value) };
    return (struct labels){ rendered, templates->n };
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct incidentio_config *config = attempt->config;
    struct str url = config->url, token;
    if (res && !res->arrived)
        return send_transport_failed(res, why, "incident.io", config->timeout_ns);
    if (res)
        return send_check_status(
            res, /*retry_code=*/429,
            res->status / 100 == 2 ? STR_EMPTY : error_detail(attempt, res->body), why);

    struct send_render render;
    send_render_init(&render, attempt, (size_t)min_u64(config->max_alerts, SIZE_MAX));
    const struct labels metadata = render_metadata(&render, &config->metadata);
    if (render.failed)
        return send_template_failed(why, &render, "failed to render metadata templates: ");

    size_t truncated = send_truncated_count(&render);
    struct str body = send_data_body(&render, PAYLOAD_VERSION, truncated, metadata);
    if (body.n > BODY_BYTES_MAX) {
        log_warn("Notification exceeds the size limit of incident.io, sending only the first alert",
                 LOG_CSTR("integration", attempt->type->name),
                 LOG_STR("group_key", attempt->notification->group_key),
                 LOG_INT("original_size", body.n));
        render.data.alerts_count = min_size(render.data.alerts_count, 1);
        body = send_data_body(&render, PAYLOAD_VERSION, truncated, metadata);
    }

    if (!send_secret(attempt, &url, config->url_file, /*trim=*/true, "read url_file", why) ||
        !send_check_loaded(config->alert_source_token_file, config->alert_source_token_loaded, why))
        return SEND_FAIL;
    token = config->alert_source_token.n > 0 ? config->alert_source_token
                                             : config->alert_source_token_loaded;

    send_post_json(attempt, next, url, body);
    if (token.n > 0)
        send_header(next, STR("Authorization"),
                    arena_printf(attempt->arena, "Bearer %.*s", STR_ARG(token)));
    next->timeout_ms = config->timeout_ns / 1000000;
    next->secret_url = true;
    return SEND_REQUEST;
}

static uint64_t alerts_max(const void *config)
{
    return ((const struct incidentio_config *)config)->max_alerts;
}

/* Lists only url_file, because load() has read the token file. */
static void list_files(struct send_attempt *attempt)
{
    send_add_file(attempt, ((const struct incidentio_config *)attempt->config)->url_file);
}

const struct receiver_type incidentio_type = {
    .bind = RECEIVER_TYPE(struct incidentio_config, fields, .title = "incidentio_configs",
                          .check = check),
    .name = "incidentio",
    .opens_incidents = true,
    .finish = receiver_finish_http,
    .sends_alerts = true,
    .step = step,
    .alerts_max = alerts_max,
    .list_files = list_files,
    .load = load,
    .keeps_paths = true,
};
