/* Telegram integration: sends one message through the Bot API. */
#include "base/json/pick.h"
#include "base/log.h"
#include "base/num.h"
#include "base/utf8.h"
#include "notify/receivers_config.h"
#include "notify/send.h"

/* ---- Configuration ---- */

struct telegram_config {
    struct receiver_common common;
    struct str api_url;
    struct str bot_token, bot_token_file; /* Secret. */
    int64_t chat_id;
    struct str chat_id_file;
    int64_t message_thread_id;
    struct str message; /* Template. */
    bool disable_notifications;
    struct str parse_mode; /* Markdown, MarkdownV2, HTML or empty. */
    int64_t timeout_ns;    /* 0 means no timeout. */
};

#define MESSAGE_DEFAULT "{{ template \"telegram.default.message\" . }}"

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct telegram_config, "true"),
    RECEIVER_HTTP_CONFIG(struct telegram_config),
    BIND_SCALAR(struct telegram_config, api_url, "api_url", "API of Telegram.", &http_url_scalar,
                .inherit = true, .always = true),
    BIND_SECRET(struct telegram_config, bot_token, "bot_token", "Token of the bot.",
                .inherit = true),
    BIND_STR(struct telegram_config, bot_token_file, "bot_token_file",
             "File that contains the token.", .inherit = true),
    BIND_I64(struct telegram_config, chat_id, "chat_id", "Chat to write to."),
    BIND_STR(struct telegram_config, chat_id_file, "chat_id_file", "File of the chat's number."),
    BIND_I64(struct telegram_config, message_thread_id, "message_thread_id", "Topic of the chat."),
    BIND_STR(struct telegram_config, message, "message", "Text.", .templated = true,
             .fallback = MESSAGE_DEFAULT),
    BIND_BOOL(struct telegram_config, disable_notifications, "disable_notifications",
              "Deliver without a sound."),
    BIND_STR(struct telegram_config, parse_mode, "parse_mode",
             "Markdown, MarkdownV2, HTML or empty for plain text.", .fallback = "HTML"),
    BIND_GO_NS(struct telegram_config, timeout_ns, "timeout",
               "Timeout of one request; 0 means none.", .always = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    static const struct str modes[] = { STR_INIT(""), STR_INIT("Markdown"), STR_INIT("MarkdownV2"),
                                        STR_INIT("HTML") };
    const struct telegram_config *c = object;
    (void)b;
    if (!receiver_pair(c->bot_token, "bot_token", c->bot_token_file, "bot_token_file", err))
        return false;
    if (c->chat_id == 0 && c->chat_id_file.n == 0)
        return err_set(err, ERR_INVALID, "missing chat_id or chat_id_file on telegram_config");
    if (c->chat_id != 0 && c->chat_id_file.n)
        return err_set_key(err, "chat_id",
                           "at most one of chat_id & chat_id_file must be configured");

    if (str_among(modes, ARRAY_LEN(modes), c->parse_mode))
        return true;
    return err_set_key(
        err, "parse_mode",
        "unknown parse_mode on telegram_config, must be Markdown, MarkdownV2, HTML or "
        "empty string");
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct telegram_config *c = config;
    (void)a;
    receiver_inherit_http(&c->common, global);
    if (!receiver_inherit_url(&c->api_url, global->telegram_api_url, "no global Telegram URL set",
                              err))
        return false;

    receiver_inherit_pair(&c->bot_token, &c->bot_token_file, global->telegram_bot_token,
                          global->telegram_bot_token_file);
    if (c->bot_token.n == 0 && c->bot_token_file.n == 0)
        return err_set(err, ERR_INVALID, "missing bot_token or bot_token_file on telegram_config");
    return true;
}

/* ---- Sending ---- */

#define MESSAGE_RUNES_MAX 4096  /* Of the text that the recipient sees. */
#define HTML_BYTES_MAX    32768 /* Including the markup. */

/* Replaces an HTML message that is too long. Truncation could split a tag, which Telegram rejects.
 */
#define TOO_LONG                                                                                   \
    "Alertmanager notification could not be sent: message length exceeds Telegram limits.\n"       \
    "\t\t\tPlease check the template used for producing the message content."

struct telegram_state {
    struct str url, text;
    bool has_migrated;
};

/* Classifies a response by its body, regardless of the HTTP status. Sets *new_chat_id if a group
 * has become a supergroup ("ResponseParameters" in the Bot API). */
static enum send_outcome check_response(struct send_attempt *attempt,
                                        const struct send_response *res, int64_t *new_chat_id,
                                        struct send_error *why)
{
    struct err err = { 0 };
    struct str description = STR_EMPTY, retry_after = STR_EMPTY;
    bool succeeded = false;
    int64_t code = 0, retry_after_s;
    const struct json_pick parameters[] = {
        { "retry_after", .raw = &retry_after },
        { "migrate_to_chat_id", .integer = new_chat_id, .lenient = true },
        { 0 },
    };
    const struct json_pick members[] = {
        { "ok", .flag = &succeeded, .lenient = true },
        { "error_code", .integer = &code, .lenient = true },
        { "description", .text = &description, .lenient = true },
        { "parameters", .members = parameters, .lenient = true },
        { 0 },
    };
    if (!json_pick(attempt->arena, res->body, members, &err)) {
        send_retry(why, SEND_REASON_OTHER, "telegram: %s", err.text);
        err_add_cause(&why->err, ERR_CAUSE_SERVICE_REJECTED);
        return SEND_RETRY;
    }

    const bool is_rate_limited = retry_after.n > 0;
    if (num_parse_i64(retry_after, 10, &retry_after_s) && retry_after_s > 0 &&
        retry_after_s <= INT32_MAX)
        why->retry_after_ms = retry_after_s * 1000;

    /* The error codes of the Bot API are HTTP statuses. */
    int status = 0;
    if (is_rate_limited)
        status = 429;
    else if (code > 0 && code < 1000)
        status = (int)code;
    const enum send_reason reason = send_status_reason(status);
    if (succeeded)
        return SEND_DONE;
    send_retry(why, reason, "telegram: %.*s (%lld)", STR_ARG(description), (long long)code);
    err_add_cause(&why->err, ERR_CAUSE_SERVICE_REJECTED);
    return SEND_RETRY;
}

/* Replaces *text with the contents of `file`, if that is set. */
static bool read_file(struct send_attempt *attempt, struct str file, struct str *text,
                      struct send_error *why)
{
    struct err err = { 0 };
    if (file.n == 0 || send_read_file(attempt, file, /*trim=*/true, text, &err))
        return true;
    send_retry(why, SEND_REASON_OTHER, "could not read %.*s: %s", STR_ARG(file), err.text);
    err_add_cause(&why->err, err.cause);
    return false;
}

/* Returns the size in bytes of the tag at the start of html, or 0 if there is no complete one. */
static size_t tag_size(struct str html)
{
    if (html.n < 2 || (html.p[1] != '/' && !ascii_is_alpha(html.p[1])))
        return 0;

    char quote = 0;
    for (size_t i = 1; i < html.n; i++) {
        if (quote)
            quote = html.p[i] == quote ? 0 : quote;
        else if (html.p[i] == '"' || html.p[i] == '\'')
            quote = html.p[i];
        else if (html.p[i] == '>')
            return i + 1;
    }
    return 0;
}

/* Returns the size in bytes of the character at the start of html, which may be an entity. The
 * section "HTML style" of the Bot API lists the entities that Telegram decodes. */
static size_t character_size(struct str html)
{
    static const struct str named[] = { STR_INIT("&lt"), STR_INIT("&gt"), STR_INIT("&amp"),
                                        STR_INIT("&quot") };
    const size_t semicolon = str_find_byte(str_sub(html, 0, strlen("&#x10FFFF;")), ';');
    const struct str entity = semicolon == STR_NPOS ? STR_EMPTY : str_sub(html, 0, semicolon);

    uint64_t code;
    if (str_among(named, ARRAY_LEN(named), entity) ||
        (str_starts(entity, STR("&#x")) && num_parse_u64(str_from(entity, 3), 16, &code)) ||
        (str_starts(entity, STR("&#")) && num_parse_u64(str_from(entity, 2), 10, &code)))
        return semicolon + 1;
    return utf8_prefix(html, 1).n;
}

/* Counts the characters that the recipient sees. If the markup is malformed, all of it counts. */
static size_t visible_length(struct str html)
{
    size_t length = 0;
    for (struct str rest = html; rest.n > 0;) {
        const bool is_tag = rest.p[0] == '<';
        const size_t size = is_tag ? tag_size(rest) : character_size(rest);
        if (size == 0)
            return utf8_count(html);
        if (!is_tag)
            length++;
        rest = str_from(rest, size);
    }
    return length;
}

static enum message_format format_of(const struct telegram_config *config)
{
    if (str_eq(config->parse_mode, STR("HTML")))
        return MESSAGE_TELEGRAM_HTML;
    if (str_eq(config->parse_mode, STR("Markdown")))
        return MESSAGE_TELEGRAM_MARKDOWN;
    return config->parse_mode.n > 0 ? MESSAGE_TELEGRAM_MARKDOWN_V2 : MESSAGE_TELEGRAM_PLAIN;
}

static struct str render_message(struct send_attempt *attempt, const struct telegram_config *config,
                                 struct send_render *render)
{
    const struct str text = send_main_text(render, format_of(config), config->message);
    if (format_of(config) != MESSAGE_TELEGRAM_HTML)
        return send_cut_runes(attempt, text, MESSAGE_RUNES_MAX, "message");
    if (text.n <= HTML_BYTES_MAX && visible_length(text) <= MESSAGE_RUNES_MAX)
        return text;
    send_record_fault(attempt, CONTENT_TOO_LARGE,
                      "the message is too long: it has %zu characters in %zu bytes, and the limits "
                      "are %d and %d",
                      visible_length(text), text.n, MESSAGE_RUNES_MAX, HTML_BYTES_MAX);
    send_data_set(attempt, STR(SEND_DEFECT_KEY), STR(SEND_DEFECT_TOO_LONG));
    return STR(TOO_LONG);
}

static struct str build_body(struct send_attempt *attempt, const struct telegram_config *config,
                             int64_t chat_id, struct str text)
{
    struct json_writer *w = send_object(attempt);
    jw_kv(w, STR("chat_id"), arena_printf(attempt->arena, "%lld", (long long)chat_id));
    if (config->disable_notifications || attempt->notification->origin.is_announcement)
        jw_kv(w, STR("disable_notification"), STR("true"));
    jw_kv(w, STR("disable_web_page_preview"), STR("true"));
    if (config->message_thread_id != 0)
        jw_kv(w, STR("message_thread_id"),
              arena_printf(attempt->arena, "%lld", (long long)config->message_thread_id));
    send_json_optional(w, STR("parse_mode"), config->parse_mode);
    jw_kv(w, STR("text"), text);
    return send_object_end(attempt, w);
}

static enum send_outcome request_message(struct send_attempt *attempt, int64_t chat_id,
                                         struct send_request *next)
{
    const struct telegram_config *config = attempt->config;
    const struct telegram_state *state = attempt->memory;
    send_post_json(attempt, next, state->url, build_body(attempt, config, chat_id, state->text));
    next->timeout_ms = config->timeout_ns / 1000000;
    next->secret_url = true;
    return SEND_REQUEST;
}

/* Sends the message once more if its chat has moved. */
static enum send_outcome handle_response(struct send_attempt *attempt,
                                         const struct send_response *res, struct send_request *next,
                                         struct send_error *why)
{
    struct telegram_state *state = attempt->memory;
    int64_t new_chat_id = 0;
    const enum send_outcome outcome = check_response(attempt, res, &new_chat_id, why);
    if (outcome == SEND_DONE || new_chat_id == 0 || state->has_migrated)
        return outcome;

    log_warn("The Telegram group has a new ID, which should replace chat_id",
             LOG_STR("receiver", attempt->notification->receiver), LOG_INT("chat_id", new_chat_id));
    state->has_migrated = true;
    *why = (struct send_error){ .reason = SEND_REASON_OTHER };
    return request_message(attempt, new_chat_id, next);
}

static enum send_outcome step(struct send_attempt *attempt, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct telegram_config *config = attempt->config;
    if (res && !res->arrived)
        return send_transport_failed(res, why, "telegram", config->timeout_ns);
    if (res)
        return handle_response(attempt, res, next, why);

    struct send_render render;
    struct str token = config->bot_token, chat_text = STR_EMPTY;
    int64_t chat_id = config->chat_id;
    send_render_init(&render, attempt, /*alerts_max=*/0);
    struct str text = render_message(attempt, config, &render);
    if (render.failed)
        return send_template_failed(why, &render, /*prefix=*/"");

    if (!read_file(attempt, config->bot_token_file, &token, why) ||
        !read_file(attempt, config->chat_id_file, &chat_text, why))
        return SEND_RETRY;
    if (config->chat_id_file.n > 0 && !num_parse_i64(chat_text, 10, &chat_id))
        return send_retry(
            why, SEND_REASON_OTHER,
            "could not parse chat_id from %.*s: strconv.ParseInt: parsing \"%.*s\": invalid syntax",
            STR_ARG(config->chat_id_file), STR_ARG(chat_text));

    struct str api = config->api_url;
    while (api.n > 0 && api.p[api.n - 1] == '/')
        api.n--;
    struct telegram_state *state = ARENA_NEW(attempt->arena, struct telegram_state);
    state->url =
        arena_printf(attempt->arena, "%.*s/bot%.*s/sendMessage", STR_ARG(api), STR_ARG(token));
    state->text = text;
    attempt->memory = state;
    return request_message(attempt, chat_id, next);
}

/* ---- The actionable message style ---- */

static struct str styled_text(struct send_render *render)
{
    const struct telegram_config *config = render->attempt->config;
    return send_styled_text(render, format_of(config), /*title=*/STR_EMPTY);
}

static const struct styled_field styled_fields[] = {
    { MESSAGE_DEFAULT, styled_text },
    { 0 },
};

const struct receiver_type telegram_type = {
    .bind =
        RECEIVER_TYPE(struct telegram_config, fields, .title = "telegram_configs", .check = check),
    .name = "telegram",
    .styled_fields = styled_fields,
    .substitute_fields = styled_fields,
    .reads_success = true,
    .finish = finish,
    .step = step,
};
