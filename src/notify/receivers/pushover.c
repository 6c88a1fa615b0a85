/* Pushover integration: sends one POST request with all parameters in the query string. */
#include "base/url/url.h"
#include "notify/receivers_config.h"
#include "notify/send.h"

/* ---- Configuration ---- */

struct pushover_config {
    struct receiver_common common;
    struct str user_key, user_key_file, token, token_file;              /* Secret templates. */
    struct str title, message, url, url_title, device, sound, priority; /* Templates. */
    int64_t retry_ns, expire_ns, ttl_ns;
    bool html, monospace;
};

#define TEMPLATE(name) "{{ template \"pushover.default." name "\" . }}"

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct pushover_config, "true"),
    RECEIVER_HTTP_CONFIG(struct pushover_config),
    BIND_SECRET(struct pushover_config, user_key, "user_key", "Key of the user or group.",
                .templated = true),
    BIND_STR(struct pushover_config, user_key_file, "user_key_file", "File of the user key."),
    BIND_SECRET(struct pushover_config, token, "token", "Token of the application.",
                .templated = true),
    BIND_STR(struct pushover_config, token_file, "token_file", "File that contains the token."),
    BIND_STR(struct pushover_config, title, "title", "Title.", .templated = true,
             .fallback = TEMPLATE("title")),
    BIND_STR(struct pushover_config, message, "message", "Text.", .templated = true,
             .fallback = TEMPLATE("message")),
    BIND_STR(struct pushover_config, url, "url", "Link.", .templated = true,
             .fallback = TEMPLATE("url")),
    BIND_STR(struct pushover_config, url_title, "url_title", "Text of the link.",
             .templated = true),
    BIND_STR(struct pushover_config, device, "device", "Device to send to.", .templated = true),
    BIND_STR(struct pushover_config, sound, "sound", "Sound to play.", .templated = true),
    BIND_STR(struct pushover_config, priority, "priority", "Priority, -2 to 2.", .templated = true,
             .fallback = "{{ if eq .Status \"firing\" }}2{{ else }}0{{ end }}"),
    BIND_SCALAR(struct pushover_config, retry_ns, "retry",
                "How often an emergency is repeated to the user.", &go_duration_scalar,
                .fallback = "1m"),
    BIND_SCALAR(struct pushover_config, expire_ns, "expire", "How long it is repeated.",
                &go_duration_scalar, .fallback = "1h"),
    BIND_SCALAR(struct pushover_config, ttl_ns, "ttl",
                "Time after which the message is deleted; 0 means never.", &go_duration_scalar),
    BIND_BOOL(struct pushover_config, html, "html", "The message is HTML."),
    BIND_BOOL(struct pushover_config, monospace, "monospace", "Monospaced text."),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct pushover_config *c = object;
    (void)b;
    if (!receiver_one_of(c->user_key, "user_key", c->user_key_file, "user_key_file", err) ||
        !receiver_one_of(c->token, "token", c->token_file, "token_file", err))
        return false;
    if (c->html && c->monospace)
        return err_set_key(err, "monospace", "at most one of monospace & html must be configured");
    return true;
}

/* ---- Sending ---- */

#define TITLE_RUNES_MAX   250
#define MESSAGE_RUNES_MAX 1024
#define URL_RUNES_MAX     512

#define API_URL "https://api.pushover.net/1/messages.json"

static void add_seconds(struct buf *query, const char *name, int64_t ns)
{
    buf_printf(query, "&%s=%lld", name, (long long)(ns / 1000000000));
}

/* Builds the URL. Fields are rendered in Alertmanager's order and written sorted by name, as Go's
 * url.Values does. */
static struct str build_url(struct send_render *render, const struct pushover_config *config,
                            struct str user, struct str token)
{
    struct str title =
        send_cut_runes(render->attempt, send_text(render, config->title), TITLE_RUNES_MAX, "title");
    struct str message =
        config->html ? send_html(render, config->message) : send_text(render, config->message);
    message = str_trim(send_cut_runes(render->attempt, message, MESSAGE_RUNES_MAX, "message"));
    struct str link =
        send_cut_runes(render->attempt, send_text(render, config->url), URL_RUNES_MAX, "URL");
    struct str url_title = send_text(render, config->url_title),
               priority = send_text(render, config->priority);

    struct buf request_url = { 0 };
    buf_c(&request_url, API_URL "?device=");
    http_query_escape(&request_url, send_text(render, config->device));
    add_seconds(&request_url, "expire", config->expire_ns);
    if (config->html)
        http_form_add(&request_url, "html", STR("1"));

    /* Pushover rejects an empty message. */
    http_form_add(&request_url, "message", message.n > 0 ? message : STR("(no details)"));
    if (config->monospace)
        http_form_add(&request_url, "monospace", STR("1"));

    http_form_add(&request_url, "priority", priority);
    add_seconds(&request_url, "retry", config->retry_ns);
    http_form_add(&request_url, "sound", send_text(render, config->sound));
    http_form_add(&request_url, "title", title);
    http_form_add(&request_url, "token", token);
    if (config->ttl_ns / 1000000000 > 0)
        add_seconds(&request_url, "ttl", config->ttl_ns);
    http_form_add(&request_url, "url", link);
    http_form_add(&request_url, "url_title", url_title);
    http_form_add(&request_url, "user", user);
    return arena_str_take(render->attempt->arena, &request_url);
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct pushover_config *config = attempt->config;
    if (res)
        return send_check_status(res, /*retry_code=*/0, res->body, why);

    struct send_render render;
    struct str user = config->user_key, token = config->token;
    send_render_init(&render, attempt, /*alerts_max=*/0);
    if (!send_secret(attempt, &user, config->user_key_file, /*trim=*/true, "read user_key_file",
                     why) ||
        !send_secret(attempt, &token, config->token_file, /*trim=*/true, "read token_file", why))
        return SEND_FAIL;

    user = send_text(&render, user);
    struct str url = build_url(&render, config, user, send_text(&render, token));
    if (render.failed)
        return send_template_failed(why, &render, /*prefix=*/"");

    *next = (struct send_request){
        .method = STR("POST"), .url = url, .http = config->common.http_config, .secret_url = true
    };
    send_header(next, STR("Content-Type"), STR("text/plain"));
    return SEND_REQUEST;
}

const struct receiver_type pushover_type = {
    .bind =
        RECEIVER_TYPE(struct pushover_config, fields, .title = "pushover_configs", .check = check),
    .name = "pushover",
    .finish = receiver_finish_http,
    .step = step,
};
