/* Slack integration: sends a message with one attachment through an incoming webhook or
 * chat.postMessage. Later notifications can update the first message.
 *
 * As in Alertmanager, a template error does not fail the attempt. The failing field keeps its
 * partial output, later fields are empty, and the message is sent. render_all() therefore renders
 * the fields in Alertmanager's order, which differs from their order in the JSON. */
#include "dispatch/notify/receivers_config.h"
#include "dispatch/notify/send.h"

/* ---- Configuration ---- */

struct slack_field {
    struct str title, value; /* Templates. */
    enum tristate is_short;
};
struct slack_confirmation {
    struct str text, title, ok_text, dismiss_text; /* Templates. */
};
struct slack_action {
    struct str type, text, url, style, name, value; /* Templates. */
    struct slack_confirmation *confirm;             /* May be NULL. */
};
struct slack_config {
    struct receiver_common common; /* With an app token, http_config has a Bearer authorization. */
    struct str api_url, api_url_file; /* Secret. After finish(), the URL to post to. */
    struct str app_token, app_token_file, app_url;

    /* Templates. */
    struct str channel, username, color, title, title_link, pretext, text, message_text;
    struct slack_field *fields;
    size_t fields_count;
    bool short_fields;

    /* Templates. */
    struct str footer, fallback, callback_id, icon_emoji, icon_url, image_url, thumb_url;
    bool link_names;
    struct str_list mrkdwn_in;
    struct slack_action *actions;
    size_t actions_count;
    bool update_message;
    int64_t timeout_ns;
};

#define TEMPLATE(name) "{{ template \"slack.default." name "\" . }}"
#define POST_MESSAGE   "https://slack.com/api/chat.postMessage"

static const struct bind field_fields[] = {
    BIND_STR(struct slack_field, title, "title", "Title.", .templated = true,
             .required = "missing title in Slack field configuration"),
    BIND_STR(struct slack_field, value, "value", "Value.", .templated = true,
             .required = "missing value in Slack field configuration"),
    BIND_TRISTATE(
        struct slack_field, is_short, "short",
        "Whether the field is shown next to other short fields. Defaults to short_fields."),
};
static const struct bind_type field_bind =
    BIND_TYPE("config.plain", struct slack_field, field_fields, .title = "fields");

static const struct bind confirm_fields[] = {
    BIND_STR(struct slack_confirmation, text, "text", "Question.", .templated = true,
             .required = "missing text in Slack confirmation configuration"),
    BIND_STR(struct slack_confirmation, title, "title", "Title of the dialogue.",
             .templated = true),
    BIND_STR(struct slack_confirmation, ok_text, "ok_text", "Text of the confirm button.",
             .templated = true),
    BIND_STR(struct slack_confirmation, dismiss_text, "dismiss_text", "Text of the cancel button.",
             .templated = true),
};
static const struct bind_type confirm_bind =
    BIND_TYPE("config.plain", struct slack_confirmation, confirm_fields, .title = "confirm");

static const struct bind action_fields[] = {
    BIND_STR(struct slack_action, type, "type", "Kind of action: button.", .templated = true,
             .required = "missing type in Slack action configuration"),
    BIND_STR(struct slack_action, text, "text", "Label.", .templated = true,
             .required = "missing text in Slack action configuration"),
    BIND_STR(struct slack_action, url, "url", "Link of a link button.", .templated = true),
    BIND_STR(struct slack_action, style, "style", "primary, danger or default.", .templated = true),
    BIND_STR(struct slack_action, name, "name", "Name of a message button.", .templated = true),
    BIND_STR(struct slack_action, value, "value", "Value of a message button.", .templated = true),
    BIND_POINTER(struct slack_action, confirm, "confirm", "Question before the action.",
                 &confirm_bind),
};

static bool action_check(struct binding *b, void *object, struct err *err)
{
    struct slack_action *c = object;
    (void)b;
    if (c->url.n) { /* A link button has no name, value or confirmation. */
        c->name = c->value = STR_EMPTY;
        c->confirm = NULL;
    } else if (c->name.n == 0) {
        return err_set(err, ERR_INVALID, "missing name or url in Slack action configuration");
    }
    return true;
}

static const struct bind_type action_bind = BIND_TYPE(
    "config.plain", struct slack_action, action_fields, .title = "actions", .check = action_check);

#define FIELD(kind_, field_, ...) kind_(struct slack_config, field_, #field_, __VA_ARGS__)

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct slack_config, "false"),
    RECEIVER_HTTP_CONFIG(struct slack_config),
    FIELD(BIND_SCALAR, api_url, "Incoming webhook.", &http_secret_url_scalar, .inherit = true),
    FIELD(BIND_STR, api_url_file, "File that contains the webhook URL.", .inherit = true),
    FIELD(BIND_SECRET, app_token, "Token of a Slack app.", .inherit = true),
    FIELD(BIND_STR, app_token_file, "File that contains the app token.", .inherit = true),
    FIELD(BIND_SCALAR, app_url, "URL for messages that are sent with an app token.",
          &http_url_scalar, .inherit = true),
    FIELD(BIND_STR, channel, "Channel or user.", .templated = true),
    FIELD(BIND_STR, username, "Name of the sender.", .templated = true,
          .fallback = TEMPLATE("username")),
    FIELD(BIND_STR, color, "Colour of the bar.", .templated = true, .fallback = TEMPLATE("color")),
    FIELD(BIND_STR, title, "Title.", .templated = true, .fallback = TEMPLATE("title")),
    FIELD(BIND_STR, title_link, "Link of the title.", .templated = true,
          .fallback = TEMPLATE("titlelink")),
    FIELD(BIND_STR, pretext, "Text above the attachment.", .templated = true,
          .fallback = TEMPLATE("pretext")),
    FIELD(BIND_STR, text, "Text of the attachment.", .templated = true,
          .fallback = TEMPLATE("text")),
    FIELD(BIND_STR, message_text, "Text of the message itself.", .templated = true),
    FIELD(BIND_LIST, fields, "Table of titles and values.", &field_bind,
          .go_type = "[]*config.SlackField"),
    FIELD(BIND_BOOL, short_fields, "Whether fields are shown side by side by default.",
          .always = true),
    FIELD(BIND_STR, footer, "Footer text.", .templated = true, .fallback = TEMPLATE("footer")),
    FIELD(BIND_STR, fallback, "Summary for plain notifications.", .templated = true,
          .fallback = TEMPLATE("fallback")),
    FIELD(BIND_STR, callback_id, "Identifier for interactive messages.", .templated = true,
          .fallback = TEMPLATE("callbackid")),
    FIELD(BIND_STR, icon_emoji, "Emoji as the sender's picture.", .templated = true,
          .fallback = TEMPLATE("iconemoji")),
    FIELD(BIND_STR, icon_url, "URL of the sender's picture.", .templated = true,
          .fallback = TEMPLATE("iconurl")),
    FIELD(BIND_STR, image_url, "URL of an image.", .templated = true),
    FIELD(BIND_STR, thumb_url, "URL of a thumbnail.", .templated = true),
    FIELD(BIND_BOOL, link_names, "Turn names into links.", .always = true),
    FIELD(BIND_STRS, mrkdwn_in, "Parts that are formatted: fallback, pretext, text."),
    FIELD(BIND_LIST, actions, "Buttons.", &action_bind, .go_type = "[]*config.SlackAction"),
    FIELD(BIND_BOOL, update_message,
          "Change the message instead of sending another; needs a bot token.", .always = true),
    BIND_GO_NS(struct slack_config, timeout_ns, "timeout", "Bound of one attempt; 0: none.",
               .always = true),
};

static bool check(struct binding *b, void *object, struct err *err)
{
    const struct slack_config *c = object;
    (void)b;
    if (!receiver_pair(c->api_url, "api_url", c->api_url_file, "api_url_file", err) ||
        !receiver_pair(c->app_token, "app_token", c->app_token_file, "app_token_file", err))
        return false;

    /* A configuration copied from the status page also has a redacted URL next to its token. */
    if (str_eq(c->api_url, STR(BIND_SECRET_TEXT)))
        return true;

    if ((c->api_url.n || c->api_url_file.n) && (c->app_token.n || c->app_token_file.n))
        return err_set(
            err, ERR_INVALID,
            "at most one of api_url/api_url_file & app_token/app_token_file must be configured");
    if (c->update_message && !str_eq(c->api_url, STR(POST_MESSAGE)))
        return err_set(err, ERR_INVALID,
                       "update_message can only be used with bot tokens. api_url must be set "
                       "to " POST_MESSAGE);
    return true;
}

/* Sets the app token as the Bearer authorization and directs messages to the app URL. */
static bool use_token(struct slack_config *c, struct arena *a, struct err *err)
{
    const struct http_authorization *given = c->common.http_config->authorization;

    /* Accept the same token in both places, which is how the status page prints this configuration.
     */
    if (given && !(str_eq(given->credentials, c->app_token) &&
                   str_eq(given->credentials_file, c->app_token_file)))
        return err_set(err, ERR_INVALID,
                       "http authorization can't be set when using Slack App tokens");

    struct http_authorization *auth = ARENA_NEW(a, struct http_authorization);
    *auth =
        (struct http_authorization){ STR("Bearer"), c->app_token, c->app_token_file, STR_EMPTY };
    c->common.http_config->authorization = auth;
    c->api_url = c->app_url;
    return true;
}

static bool finish(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err)
{
    struct slack_config *c = config;
    const struct http_client_config *own = c->common.http_config;
    if (!receiver_inherit_url(&c->app_url, global->slack_app_url, "no global Slack App URL set",
                              err))
        return false;

    /* As in Alertmanager, the global token is inherited even if api_url_file is set. */
    if (c->api_url.n == 0 && !(own && own->authorization))
        receiver_inherit_pair(&c->app_token, &c->app_token_file, global->slack_app_token,
                              global->slack_app_token_file);
    if (!own) { /* Copy the global settings, because the token may be added to them. */
        c->common.http_config = ARENA_NEW(a, struct http_client_config);
        *c->common.http_config = *global->http_config;
    }

    if ((c->app_token.n || c->app_token_file.n) && !use_token(c, a, err))
        return false;

    receiver_inherit_pair(&c->api_url, &c->api_url_file, global->slack_api_url,
                          global->slack_api_url_file);
    if (c->api_url.n == 0 && c->api_url_file.n == 0)
        return err_set(err, ERR_INVALID,
                       "no Slack API URL nor App token set either inline or in a file");
    return true;
}

/* ---- Sending ---- */

#define TITLE_RUNES_MAX 1024
#define UPDATE_URL      "https://slack.com/api/chat.update"

struct texts { /* The rendered fields of a message. */
    struct str title, title_link, pretext, text, fallback, callback_id, image_url, thumb_url,
        footer, color;
    struct json_writer *fields, *actions;
    struct str channel, username, icon_emoji, icon_url, message_text;
};

static struct json_writer *render_fields(struct send_render *r, const struct slack_config *c)
{
    struct json_writer *w = send_json(r->at);
    for (size_t i = 0; i < c->fields_count; i++) {
        const struct slack_field *f = &c->fields[i];
        jw_object(w);
        jw_optional(w, STR("title"), send_text(r, f->title));
        jw_optional(w, STR("value"), send_text(r, f->value));
        jw_kv_bool(w, STR("short"),
                   f->is_short == TRISTATE_ABSENT ? c->short_fields : f->is_short == TRISTATE_TRUE);
        jw_object_end(w);
    }
    return w;
}

static struct json_writer *render_actions(struct send_render *r, const struct slack_config *c)
{
    struct json_writer *w = send_json(r->at);
    for (size_t i = 0; i < c->actions_count; i++) {
        const struct slack_action *a = &c->actions[i];
        jw_object(w);
        jw_optional(w, STR("type"), send_text(r, a->type));
        jw_optional(w, STR("text"), send_text(r, a->text));
        jw_optional(w, STR("url"), send_text(r, a->url));
        jw_optional(w, STR("style"), send_text(r, a->style));
        jw_optional(w, STR("name"), send_text(r, a->name));
        jw_optional(w, STR("value"), send_text(r, a->value));
        if (a->confirm) {
            struct str title = send_text(r, a->confirm->title);
            jw_key_object(w, STR("confirm"));
            jw_optional(w, STR("text"), send_text(r, a->confirm->text));
            jw_optional(w, STR("title"), title);
            jw_optional(w, STR("ok_text"), send_text(r, a->confirm->ok_text));
            jw_optional(w, STR("dismiss_text"), send_text(r, a->confirm->dismiss_text));
            jw_object_end(w);
        }
        jw_object_end(w);
    }
    return w;
}

static void render_all(struct send_render *r, const struct slack_config *c, struct texts *t)
{
    t->title = send_cut_runes(r->at, send_text(r, c->title), TITLE_RUNES_MAX, "title");
    t->title_link = send_text(r, c->title_link);
    t->pretext = send_text(r, c->pretext);
    t->text = send_text(r, c->text);
    t->fallback = send_text(r, c->fallback);
    t->callback_id = send_text(r, c->callback_id);
    t->image_url = send_text(r, c->image_url);
    t->thumb_url = send_text(r, c->thumb_url);
    t->footer = send_text(r, c->footer);
    t->color = send_text(r, c->color);
    t->fields = render_fields(r, c);
    t->actions = render_actions(r, c);
    t->channel = send_text(r, c->channel);
    t->username = send_text(r, c->username);
    t->icon_emoji = send_text(r, c->icon_emoji);
    t->icon_url = send_text(r, c->icon_url);
    t->message_text = send_text(r, c->message_text);
}

/* ---- the body ---- */

static void write_markdown_in(struct json_writer *w, const struct slack_config *c)
{
    static const struct str defaults[] = { STR_INIT("fallback"), STR_INIT("pretext"),
                                           STR_INIT("text") };
    const struct str *v = c->mrkdwn_in.n > 0 ? c->mrkdwn_in.v : defaults;
    size_t n = c->mrkdwn_in.n > 0 ? c->mrkdwn_in.n : ARRAY_LEN(defaults);
    jw_key_array(w, STR("mrkdwn_in"));
    for (size_t i = 0; i < n; i++)
        jw_str(w, v[i]);
    jw_array_end(w);
}

static void write_attachment(struct json_writer *w, const struct slack_config *c,
                             const struct texts *t)
{
    jw_object(w);
    jw_optional(w, STR("title"), t->title);
    jw_optional(w, STR("title_link"), t->title_link);
    jw_optional(w, STR("pretext"), t->pretext);
    jw_kv(w, STR("text"), t->text);
    jw_kv(w, STR("fallback"), t->fallback);
    jw_kv(w, STR("callback_id"), t->callback_id);
    jw_items(w, STR("fields"), t->fields);
    jw_items(w, STR("actions"), t->actions);
    jw_optional(w, STR("image_url"), t->image_url);
    jw_optional(w, STR("thumb_url"), t->thumb_url);
    jw_kv(w, STR("footer"), t->footer);
    jw_optional(w, STR("color"), t->color);
    write_markdown_in(w, c);
    jw_object_end(w);
}

static struct str build_body(struct send_attempt *at, const struct slack_config *c,
                             const struct texts *t, struct str ts)
{
    struct json_writer *w = send_object(at);
    jw_optional(w, STR("channel"), t->channel);
    jw_optional(w, STR("ts"), ts);
    jw_optional(w, STR("username"), t->username);
    jw_optional(w, STR("icon_emoji"), t->icon_emoji);
    jw_optional(w, STR("icon_url"), t->icon_url);
    jw_flag(w, STR("link_names"), c->link_names);
    jw_optional(w, STR("text"), t->message_text);
    jw_key_array(w, STR("attachments"));
    write_attachment(w, c, t);
    jw_array_end(w);
    return send_object_end(at, w);
}

/* ---- the response ---- */

static enum send_outcome check_json_response(struct send_attempt *at,
                                             const struct send_response *res,
                                             struct send_error *why)
{
    const struct slack_config *c = at->config;
    struct err err = { 0 };
    json_t *body = js_parse_object(res->body, &err);
    struct str error, ts, channel = js_copy(at->arena, body, "channel");
    bool done;
    bool is_valid = body && js_read_bool(body, "ok", &done, &err) &&
                    js_read_str(at->arena, body, "error", &error, &err) &&
                    js_read_str(at->arena, body, "ts", &ts, &err);
    json_decref(body);

    if (!is_valid)
        return send_unreadable_json(why, res->body, &err);
    if (!done)
        return send_fail(why, SEND_REASON_CLIENT, "error response from Slack: %.*s",
                         STR_ARG(error));

    if (c->update_message && ts.n > 0 && channel.n > 0) {
        send_data_set(at, STR("threadTs"), ts);
        send_data_set(at, STR("channelId"), channel);
    }
    return SEND_DONE;
}

static enum send_outcome check_response(struct send_attempt *at, const struct send_response *res,
                                        struct send_error *why)
{
    if (res->status / 100 != 2)
        return send_check_status(res, 0, res->body, why);
    if (str_starts(http_header_get(res->headers, res->headers_count, STR("Content-Type")),
                   STR("application/json")))
        return check_json_response(at, res, why);
    if (str_eq(res->body, STR("ok")))
        return SEND_DONE;
    return send_fail(why, SEND_REASON_CLIENT, "received an error response from Slack: %.*s",
                     STR_ARG(res->body));
}

static enum send_outcome step(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct slack_config *c = at->config;
    if (res && !res->arrived)
        return send_transport_failed(res, why, "slack", c->timeout_ns);
    if (res)
        return send_name_channel(at, why, check_response(at, res, why));

    struct send_render r;
    struct texts t;
    struct str url = c->api_url, ts = STR_EMPTY;
    if (!send_secret(at, &url, c->api_url_file, true, "read api_url_file", why))
        return SEND_FAIL;

    send_render_init(&r, at, 0);
    render_all(&r, c, &t);

    /* A first notification starts a new message. Later ones update the message whose ID is in the
     * log entry. */
    if (c->update_message && at->n->reason == NOTIFY_REASON_FIRST)
        at->data_count = 0;
    if (c->update_message && send_data_get(at, STR("threadTs")).n > 0 &&
        send_data_get(at, STR("channelId")).n > 0) {
        ts = send_data_get(at, STR("threadTs"));
        t.channel = send_data_get(at, STR("channelId"));
        url = STR(UPDATE_URL);
    }

    send_keep_channel(at, t.channel);
    send_post_json(at, next, url, build_body(at, c, &t, ts));
    next->timeout_ms = c->timeout_ns / 1000000;
    next->secret_url = true;
    return SEND_REQUEST;
}

const struct receiver_type slack_type = {
    .bind = RECEIVER_TYPE("config.plain", struct slack_config, fields, .title = "slack_configs",
                          .check = check),
    .name = "slack",
    .reads_success = true,
    .finish = finish,
    .step = step,
};
