/* Webhook integration: sends the notification data as JSON, a custom payload or a raw body to a URL
 * that may be a template. */
#include "notify/receivers/webhook.h"

#include "base/minmax.h"
#include "base/regex/regex.h"
#include "io/http/header.h"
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
    struct webhook_request request;
};

static bool method_read(struct binding *b, struct str text, void *out, struct err *err)
{
    static const char *const methods[] = { "POST", "PUT", "PATCH", "GET", "DELETE", NULL };
    (void)b;
    *(struct str *)out = text;
    return str_is_one_of(text, methods) ||
           err_set(err, ERR_INVALID, "unknown method %s, expected POST, PUT, PATCH, GET or DELETE",
                   bind_quote(text).text);
}

static bool content_type_read(struct binding *b, struct str text, void *out, struct err *err)
{
    struct http_media_type media;
    text = str_trim(text);
    *(struct str *)out = text;
    return (http_header_value_valid(text) && http_media_type_parse(b->arena, text, &media, err) &&
            str_contains(media.type, STR("/"))) ||
           err_set(err, ERR_INVALID, "%s is not a media type such as text/plain",
                   bind_quote(text).text);
}

/* The syntax is checked here, because a mistake in the extensions file has no other check. */
static bool body_read(struct binding *b, struct str text, void *out, struct err *err)
{
    (void)b;
    *(struct str *)out = text;
    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    const bool ok = template_set_parse(set, STR("body"), text, err);
    template_set_release(set);
    return ok || err_wrap(err, "invalid template syntax");
}

static bool regex_read(struct binding *b, struct str text, void *out, struct err *err)
{
    (void)b;
    *(struct str *)out = text;
    struct regex *regex = regex_compile(text, /*flags=*/0, err);
    const bool is_valid = regex != NULL;
    regex_release(regex);
    return is_valid;
}

#define TEXT_SCALAR(parse_) { .size = sizeof(struct str), .parse = (parse_) }
static const struct bind_scalar method_scalar = TEXT_SCALAR(method_read);
static const struct bind_scalar content_type_scalar = TEXT_SCALAR(content_type_read);
static const struct bind_scalar body_scalar = TEXT_SCALAR(body_read);
static const struct bind_scalar regex_scalar = TEXT_SCALAR(regex_read);

static const struct bind request_fields[] = {
    BIND_SCALAR(struct webhook_request, method, "method",
                "POST (default), PUT, PATCH, GET or DELETE. GET has no standard body.",
                &method_scalar),
    BIND_SCALAR(struct webhook_request, content_type, "content_type",
                "Media type of the body; application/json if absent.", &content_type_scalar),
    BIND_SCALAR(struct webhook_request, body, "body",
                "Text that replaces the standard body, and is sent as it is rendered.",
                &body_scalar, .templated = true),
    BIND_SCALAR(struct webhook_request, success_regex, "success_regex",
                "A 2xx response is a failure unless its body contains a match.", &regex_scalar),
    BIND_SCALAR(struct webhook_request, retry_regex, "retry_regex",
                "A failure with status 2xx or 4xx is temporary if its body contains a match.",
                &regex_scalar),
    BIND_U64(struct webhook_request, max_requests_per_minute, "max_requests_per_minute",
             "Most requests that each replica sends to this URL in a minute; 0: no limit."),
    BIND_BOOL(struct webhook_request, skip_announcements, "skip_announcements",
              "Whether announcements are left out, as for a webhook that makes a call."),
};
const struct bind_type webhook_request_bind = BIND_TYPE(struct webhook_request, request_fields);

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

static const struct bind_scalar url_scalar = TEXT_SCALAR(url_read);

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
    BIND_INLINE(struct webhook_config, request, &webhook_request_bind),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct webhook_config *c = object;
    (void)b;
    if (c->payload && c->request.body.n > 0)
        return err_set_key(err, "body", "at most one of body & payload must be configured");
    return receiver_one_of(c->url, "url", c->url_file, "url_file", err);
}

static bool is_set(const struct bind *field, const void *value)
{
    if (field->kind == BIND_KIND_BOOL)
        return *(const bool *)value;
    if (field->kind == BIND_KIND_U64)
        return *(const uint64_t *)value > 0;
    return ((const struct str *)value)->n > 0;
}

static size_t size_of(const struct bind *field)
{
    if (field->kind == BIND_KIND_BOOL)
        return sizeof(bool);
    return field->scalar ? field->scalar->size : sizeof(uint64_t);
}

const char *webhook_extend(void *config, const struct webhook_request *extension)
{
    struct webhook_config *c = config;
    const char *overridden = NULL;
    for (size_t i = 0; i < ARRAY_LEN(request_fields); i++) {
        const struct bind *field = &request_fields[i];
        const void *value = (const char *)extension + field->offset;
        void *own = (char *)&c->request + field->offset;
        if (!is_set(field, own) && !(own == &c->request.body && c->payload))
            memcpy(own, value, size_of(field));
        else if (is_set(field, value))
            overridden = field->key;
    }
    return overridden;
}

bool webhook_has_own_request(const void *config)
{
    const struct webhook_request *request = &((const struct webhook_config *)config)->request;
    return request->body.n > 0 ||
           (request->method.n > 0 && !str_eq(request->method, STR("POST"))) ||
           (request->content_type.n > 0 && !str_eq(request->content_type, STR("application/json")));
}

/* Returns content_type without its parameters. */
static struct str media_type(const struct webhook_config *config)
{
    const struct str text = config->request.content_type;
    return str_trim(str_sub(text, 0, str_find_byte(text, ';')));
}

bool webhook_sends_json(const void *config)
{
    const struct str type = media_type(config);
    return type.n == 0 || str_eq_nocase(type, STR("application/json")) ||
           str_ends(type, STR("+json"));
}

/* Only a text has no schema. A service could accept another JSON or form and show nothing. */
static bool has_substitute(const void *config)
{
    const struct webhook_config *c = config;
    return c->request.body.n > 0 && str_eq_nocase(media_type(c), STR("text/plain"));
}

/* ---- Sending ---- */

#define PAYLOAD_VERSION "4" /* The `version` member of Alertmanager's webhook payload. */

static bool build_body(struct send_render *render, const struct webhook_config *config,
                       struct str *body, struct err *err)
{
    if (render->attempt->is_substitute) {
        *body = send_styled_text(render, MESSAGE_PLAIN, /*title=*/STR_EMPTY);
        return true;
    }
    if (config->request.body.n > 0) {
        *body = send_text(render, config->request.body);
        return !render->failed || err_copy(err, &render->err);
    }
    if (!config->payload && str_eq(config->request.method, STR("GET"))) {
        *body = STR_EMPTY;
        return true;
    }
    if (!config->payload) {
        *body = send_data_body(render, PAYLOAD_VERSION, send_truncated_count(render),
                               /*metadata=*/(struct labels){ 0 });
        return true;
    }

    struct json_writer *w = send_json(render->attempt);
    bool ok = send_tree_json(render, config->payload, w, err);
    buf_byte(w->out, '\n');
    *body = send_json_take(render->attempt, w);
    return ok;
}

/* An error inside a success may be a rate limit, which has no Retry-After there. */
#define MISMATCH_PAUSE_MS 5000

/* Returns false for an empty pattern. */
static bool has_match(struct str pattern, struct str body)
{
    if (pattern.n == 0)
        return false;
    struct regex *regex = regex_compile(pattern, /*flags=*/0, &(struct err){ 0 });
    ASSERT(regex); /* regex_read() has compiled it. */
    const bool matches = regex_match(regex, body);
    regex_release(regex);
    return matches;
}

static enum send_outcome check_response(const struct webhook_config *config,
                                        const struct send_response *res, struct send_error *why)
{
    /* Alertmanager retries neither status, although both are temporary (RFC 9110, section 15.5.9;
     * RFC 6585, section 4). */
    static const struct delivery_rules rules = { .is_webhook = true, .temporary = { 408, 429 } };

    const struct webhook_request *own = &config->request;
    const bool has_success_status = (res->arrived || res->is_misdirected) && res->status / 100 == 2;
    if (has_success_status && has_match(own->success_regex, res->body))
        return SEND_DONE;
    if (!res->arrived)
        return send_transport_failed(res, why, "webhook", config->timeout_ns);

    const bool is_temporary = has_match(own->retry_regex, res->body);
    if (has_success_status && own->success_regex.n > 0) {
        send_fail(why, SEND_REASON_OTHER, "the response does not match success_regex");
        send_quote_response(why, res->body);
        if (own->retry_regex.n > 0 && !is_temporary)
            return SEND_FAIL;
        why->retry_after_ms = MISMATCH_PAUSE_MS;
        return SEND_RETRY;
    }

    enum send_outcome outcome = send_check_rules(res, &rules, res->body, why);
    if (outcome == SEND_FAIL && is_temporary)
        outcome = SEND_RETRY;
    why->is_unrelated_to_message = outcome == SEND_RETRY && res->status / 100 == 4;
    return outcome;
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct webhook_config *config = attempt->config;
    if (res)
        return check_response(config, res, why);
    if (config->request.skip_announcements && attempt->notification->origin.is_announcement)
        return SEND_DONE;

    struct send_render render;
    struct str url = config->url, body;
    struct err err = { 0 };
    send_render_init(&render, attempt, (size_t)min_u64(config->max_alerts, SIZE_MAX));
    if (!build_body(&render, config, &body, &err))
        return send_fail(why, SEND_REASON_OTHER, "failed to render %s: %s",
                         config->payload ? "custom payload" : "body", err.text);

    if (!send_secret(attempt, &url, config->url_file, /*trim=*/true, "read url_file", why))
        return SEND_FAIL;
    const struct request_limit limit = { str_hash(url, /*seed=*/0),
                                         config->request.max_requests_per_minute };
    url = send_required(&render, url);
    if (render.failed)
        return send_template_failed(why, &render, "failed to template webhook URL: ");
    if (url.n == 0)
        return send_fail(why, SEND_REASON_OTHER, "webhook URL is empty after templating");

    const struct webhook_request *own = &config->request;
    *next = (struct send_request){ .method = own->method.n > 0 ? own->method : STR("POST"),
                                   .url = url,
                                   .body = body,
                                   .http = config->common.http_config };
    send_header(next, STR("Content-Type"),
                own->content_type.n > 0 ? own->content_type : STR("application/json"));
    next->timeout_ms = config->timeout_ns / 1000000;
    next->secret_url = true;
    next->secret_body = config->payload || own->body.n > 0;
    next->is_webhook = true;
    next->limit = limit;
    next->needs_confirmation = own->success_regex.n > 0;
    return SEND_REQUEST;
}

static uint64_t alerts_max(const void *config)
{
    return ((const struct webhook_config *)config)->max_alerts;
}

/* The actionable style replaces no template, because send_data_body() adds its fields. The body of
 * a substitute comes from build_body(). */
static const struct styled_field styled_fields[] = { { 0 } };

const struct receiver_type webhook_type = {
    .bind =
        RECEIVER_TYPE(struct webhook_config, fields, .title = "webhook_configs", .check = check),
    .name = "webhook",
    .styled_fields = styled_fields,
    .substitute_fields = styled_fields,
    .has_substitute = has_substitute,
    .finish = receiver_finish_http,
    .sends_alerts = true,
    .step = step,
    .alerts_max = alerts_max,
};
