/* Pushover integration: sends one POST request with all parameters in the query string. */
#include "base/json/pick.h"
#include "base/log.h"
#include "base/minmax.h"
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

/* The rules are those of the "Pushover Message API". */
#define TITLE_RUNES_MAX     250
#define MESSAGE_RUNES_MAX   1024
#define URL_RUNES_MAX       512
#define URL_TITLE_RUNES_MAX 100

/* These apply to the priority of an emergency. */
#define RETRY_NS_MIN  (30 * INT64_C(1000000000))
#define EXPIRE_NS_MAX (10800 * INT64_C(1000000000))

#define API_URL "https://api.pushover.net/1/messages.json"

static void add_seconds(struct buf *query, const char *name, int64_t ns)
{
    buf_printf(query, "&%s=%lld", name, (long long)(ns / 1000000000));
}

/* Returns an empty string, which is the normal priority, for a value that Pushover would refuse. */
static struct str render_priority(struct send_render *render, const struct pushover_config *config)
{
    static const char *const levels[] = { "-2", "-1", "0", "1", "2", "", NULL };
    if (render->attempt->notification->origin.is_announcement)
        return STR("-1"); /* It is shown without a sound. */
    const struct str priority = str_trim(send_text(render, config->priority));
    if (str_is_one_of(priority, levels))
        return priority;
    log_warn("Sending a Pushover notification with normal priority, because its own is invalid",
             LOG_STR("receiver", render->attempt->notification->receiver),
             LOG_STR("priority", priority));
    return STR_EMPTY;
}

/* The text has little room, so it does not repeat the link that has a field of its own. */
static struct str styled_text(struct send_render *render)
{
    struct send_attempt *attempt = render->attempt;
    const struct pushover_config *config = attempt->config;
    struct message message = *send_styled_message(render);
    if (send_styled_field(attempt, config->url))
        message.links[MESSAGE_LINK_PAGE].url = STR_EMPTY;

    unsigned parts = MESSAGE_WITH_LINKS;
    if (!send_styled_field(attempt, config->title))
        parts |= MESSAGE_WITH_TITLE;
    return message_text(attempt->arena, &message, MESSAGE_PUSHOVER, parts);
}

/* Returns the first link of the message. One that is too long would not work if it were cut. */
static struct message_link styled_link(struct send_render *render)
{
    const struct message_link link = send_styled_message(render)->links[MESSAGE_LINK_PAGE];
    const bool is_usable = link.url.n > 0 && link.url.n <= URL_RUNES_MAX;
    return is_usable ? link : (struct message_link){ STR_EMPTY, STR_EMPTY };
}

static struct str styled_url(struct send_render *render)
{
    return styled_link(render).url;
}

static const struct styled_field styled_fields[] = {
    { TEMPLATE("title"), send_styled_title },
    { TEMPLATE("message"), styled_text },
    { TEMPLATE("url"), styled_url },
    { 0 },
};

/* Builds the URL. Fields are rendered in Alertmanager's order and written sorted by name, as Go's
 * url.Values does. */
static struct str build_url(struct send_render *render, const struct pushover_config *config,
                            struct str user, struct str token)
{
    struct str title =
        send_cut_runes(render->attempt, send_text(render, config->title), TITLE_RUNES_MAX, "title");

    /* The actionable text is not HTML. */
    const bool is_html = config->html && !send_styled_field(render->attempt, config->message);
    struct str message = is_html ? send_html(render, config->message)
                                 : send_main_text(render, MESSAGE_PUSHOVER, config->message);
    message = str_trim(send_cut_runes(render->attempt, message, MESSAGE_RUNES_MAX, "message"));
    struct str link =
        send_cut_runes(render->attempt, send_text(render, config->url), URL_RUNES_MAX, "URL");
    struct str url_title = send_cut_runes(render->attempt, send_text(render, config->url_title),
                                          URL_TITLE_RUNES_MAX, "URL title");
    if (url_title.n == 0 && send_styled_field(render->attempt, config->url))
        url_title = styled_link(render).label;
    const struct str priority = render_priority(render, config);
    const bool is_emergency = str_eq(priority, STR("2"));

    struct buf request_url = { 0 };
    buf_c(&request_url, API_URL "?device=");
    http_query_escape(&request_url, send_text(render, config->device));
    add_seconds(&request_url, "expire",
                is_emergency ? min_i64(config->expire_ns, EXPIRE_NS_MAX) : config->expire_ns);
    if (is_html)
        http_form_add(&request_url, "html", STR("1"));

    /* Pushover rejects an empty message. */
    http_form_add(&request_url, "message", message.n > 0 ? message : STR("(no details)"));
    if (config->monospace)
        http_form_add(&request_url, "monospace", STR("1"));

    http_form_add(&request_url, "priority", priority);
    add_seconds(&request_url, "retry",
                is_emergency ? max_i64(config->retry_ns, RETRY_NS_MIN) : config->retry_ns);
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

/* A message was accepted only if the body has the status 1. HTTP status 429 is not retried, because
 * it stands for the monthly quota. */
static enum send_outcome check_response(struct send_attempt *attempt,
                                        const struct send_response *res, struct send_error *why)
{
    const enum send_outcome outcome = send_check_status(res, /*retry_code=*/0, res->body, why);
    int64_t status = 1;
    struct str errors = STR_EMPTY;
    const struct json_pick members[] = {
        { "status", .integer = &status, .lenient = true },
        { "errors", .raw = &errors },
        { 0 },
    };
    if (outcome != SEND_DONE ||
        !json_pick(attempt->arena, res->body, members, &(struct err){ 0 }) || status == 1)
        return outcome;
    send_fail(why, SEND_REASON_CLIENT, "error response from Pushover: %.*s", STR_ARG(errors));
    err_add_cause(&why->err, ERR_CAUSE_SERVICE_REJECTED);
    return SEND_FAIL;
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct pushover_config *config = attempt->config;
    if (res)
        return check_response(attempt, res, why);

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
    .styled_fields = styled_fields,
    .reads_success = true,
    .finish = receiver_finish_http,
    .step = step,
};
