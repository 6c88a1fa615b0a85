/* Defines the receiver settings of the `global` section, their validation, and the helpers that
 * inherit them. */
#include "notify/receivers_config.h"

#include "base/url/ip.h"
#include "base/url/url.h"
#include "io/http/oauth2_config.h"
#include "notify/render/message_markup.h"

const char *const receiver_message_style_names[] = {
    [MESSAGE_STYLE_UNSET] = "",
    [MESSAGE_STYLE_ALERTMANAGER] = "alertmanager",
    [MESSAGE_STYLE_ACTIONABLE] = "actionable",
    NULL,
};

const char *const receiver_mute_action_names[] = {
    [MUTE_ACTION_UNSET] = "",
    [MUTE_ACTION_IGNORE] = "ignore",
    [MUTE_ACTION_SEND_RESOLVED] = "send_resolved_when_muted",
    NULL,
};

/* ---- host:port ---- */

static bool ack_link_url_read(struct binding *b, struct str text, void *out, struct err *err)
{
    struct str url;
    if (!http_url_check(b->arena, text, &url, err))
        return false;

    /* The token must stay the end of the link, and a message must not respell it. */
    while (str_ends(url, STR("/")))
        url.n--;
    if (str_contains(url, STR("?")) || str_contains(url, STR("#")) ||
        !str_eq(message_url(b->arena, url), url))
        return err_set(err, ERR_INVALID,
                       "expected an address such as https://ack.example.com, without credentials, "
                       "a query or special characters");
    *(struct str *)out = url;
    return true;
}

const struct bind_scalar ack_link_url_scalar = { .size = sizeof(struct str),
                                                 .parse = ack_link_url_read };

static bool smarthost_read(struct binding *b, struct str text, void *out, struct err *err)
{
    struct smtp_smarthost *h = out;
    const char *why;
    (void)b;
    if (text.n == 0)
        return true;

    /* Further colons can set off a password, as in user:password@host:25. */
    const bool has_many_colons = str_find_byte(text, ':') != str_rfind_byte(text, ':');
    const bool is_ipv6 = text.p[0] == '[' || text.p[0] == ':';
    const struct str shown = has_many_colons && !is_ipv6 ? STR(BIND_SECRET_TEXT) : text;
    if (!host_port_split(text, &h->host, &h->port, &why))
        return err_set(err, ERR_INVALID, "address %.*s: %s", STR_ARG(shown), why);
    return h->port.n ||
           err_set(err, ERR_INVALID, "address %s: port cannot be empty", bind_quote(text).text);
}

static void smarthost_emit(struct yaml_emitter *e, const void *value)
{
    const struct smtp_smarthost *h = value;
    struct buf b = { 0 };
    host_port_join(&b, h->host, h->port);
    yaml_emit_str(e, buf_view(&b));
    buf_deinit(&b);
}

static bool smarthost_is_zero(const void *value)
{
    const struct smtp_smarthost *h = value;
    return h->host.n == 0 && h->port.n == 0;
}

const struct bind_scalar smtp_smarthost_scalar = {
    .size = sizeof(struct smtp_smarthost),
    .parse = smarthost_read,
    .emit = smarthost_emit,
    .is_zero = smarthost_is_zero,
};

/* ---- global ---- */

#define GLOBAL(kind_, field_, ...) kind_(struct receiver_defaults, field_, #field_, __VA_ARGS__)

static const struct bind defaults_fields[] = {
    GLOBAL(BIND_POINTER, http_config,
           "HTTP client settings of receivers that have none of their own.",
           &http_client_config_bind, .replaces = true),
    GLOBAL(BIND_SCALAR, jira_api_url, "URL of the Jira API.", &http_url_scalar),
    GLOBAL(BIND_STR, smtp_from, "Sender address of emails."),
    GLOBAL(BIND_STR, smtp_hello, "Name in the SMTP greeting.", .fallback = "localhost"),
    GLOBAL(BIND_SCALAR, smtp_smarthost, "SMTP server, as host:port.", &smtp_smarthost_scalar),
    GLOBAL(BIND_STR, smtp_auth_username,
           "User name for SMTP authentication. If empty, authentication is disabled."),
    GLOBAL(BIND_SECRET, smtp_auth_password, "Password for PLAIN and LOGIN authentication."),
    GLOBAL(BIND_STR, smtp_auth_password_file, "File that contains the SMTP password."),
    GLOBAL(BIND_SECRET, smtp_auth_secret, "Secret for CRAM-MD5 authentication."),
    GLOBAL(BIND_STR, smtp_auth_secret_file, "File that contains the CRAM-MD5 secret."),
    GLOBAL(BIND_STR, smtp_auth_identity, "Identity for PLAIN authentication."),
    GLOBAL(BIND_POINTER, smtp_oauth2,
           "Tokens for XOAUTH2 authentication; relative paths are not resolved.",
           &http_oauth2_config_bind),
    GLOBAL(BIND_BOOL, smtp_require_tls, "Whether the SMTP server must support STARTTLS.",
           .fallback = "true", .always = true),
    GLOBAL(BIND_OBJECT, smtp_tls_config,
           "TLS settings of mail servers; relative paths are not resolved.", &http_tls_config_bind,
           .always = true),
    GLOBAL(BIND_TRISTATE, smtp_force_implicit_tls,
           "Whether to use implicit TLS. By default it is used on port 465."),
    GLOBAL(BIND_SCALAR, slack_api_url, "Slack webhook.", &http_secret_url_scalar, .secret = true),
    GLOBAL(BIND_STR, slack_api_url_file, "File that contains the Slack webhook URL."),
    GLOBAL(BIND_SECRET, slack_app_token, "Token of a Slack app."),
    GLOBAL(BIND_STR, slack_app_token_file, "File that contains the Slack app token."),
    GLOBAL(BIND_SCALAR, slack_app_url, "URL for messages that are sent with an app token.",
           &http_url_scalar, .fallback = "https://slack.com/api/chat.postMessage"),
    GLOBAL(BIND_SCALAR, pagerduty_url, "URL of the PagerDuty API.", &http_url_scalar,
           .fallback = "https://events.pagerduty.com/v2/enqueue"),
    GLOBAL(BIND_SCALAR, opsgenie_api_url, "URL of the Opsgenie API.", &http_url_scalar,
           .fallback = "https://api.opsgenie.com/"),
    GLOBAL(BIND_SECRET, opsgenie_api_key, "Opsgenie API key."),
    GLOBAL(BIND_STR, opsgenie_api_key_file, "File that contains the Opsgenie API key."),
    GLOBAL(BIND_SCALAR, wechat_api_url, "URL of the WeChat API.", &http_url_scalar,
           .fallback = "https://qyapi.weixin.qq.com/cgi-bin/"),
    GLOBAL(BIND_SECRET, wechat_api_secret, "WeChat API secret."),
    GLOBAL(BIND_STR, wechat_api_secret_file, "File that contains the WeChat API secret."),
    GLOBAL(BIND_STR, wechat_api_corp_id, "Corp identifier of WeChat."),
    GLOBAL(BIND_SCALAR, victorops_api_url, "URL of the VictorOps API.", &http_url_scalar,
           .fallback = "https://alert.victorops.com/integrations/generic/20131114/alert/"),
    GLOBAL(BIND_SECRET, victorops_api_key, "VictorOps API key."),
    GLOBAL(BIND_STR, victorops_api_key_file, "File that contains the VictorOps API key."),
    GLOBAL(BIND_SCALAR, telegram_api_url, "URL of the Telegram API.", &http_url_scalar,
           .fallback = "https://api.telegram.org"),
    GLOBAL(BIND_SECRET, telegram_bot_token, "Token of the Telegram bot."),
    GLOBAL(BIND_STR, telegram_bot_token_file, "File that contains the Telegram bot token."),
    GLOBAL(BIND_SCALAR, webex_api_url, "URL of the Webex API.", &http_url_scalar,
           .fallback = "https://webexapis.com/v1/messages"),
    GLOBAL(BIND_SCALAR, rocketchat_api_url, "Rocket.Chat server.", &http_url_scalar,
           .fallback = "https://open.rocket.chat/"),
    GLOBAL(BIND_SECRET, rocketchat_token, "Rocket.Chat token."),
    GLOBAL(BIND_STR, rocketchat_token_file, "File that contains the Rocket.Chat token."),
    GLOBAL(BIND_SECRET, rocketchat_token_id, "User identifier of Rocket.Chat."),
    GLOBAL(BIND_STR, rocketchat_token_id_file, "File that contains the Rocket.Chat user ID."),
    GLOBAL(BIND_SCALAR, mattermost_webhook_url, "Mattermost webhook.", &http_secret_url_scalar,
           .secret = true),
    GLOBAL(BIND_STR, mattermost_webhook_url_file, "File that contains the Mattermost webhook URL."),
    RECEIVER_MESSAGE_STYLE(struct receiver_defaults,
                           "Style of the default messages; `alertmanager` if absent."),
    RECEIVER_SUBSTITUTE_MESSAGE(struct receiver_defaults,
                                "Whether an undeliverable message is replaced; true if absent."),
    RECEIVER_ACK_LINK_URL(struct receiver_defaults),
};

const struct bind_type receiver_defaults_bind =
    BIND_TYPE(struct receiver_defaults, defaults_fields);

bool receiver_pair(struct str a, const char *a_name, struct str b, const char *b_name,
                   struct err *err)
{
    /* The status page of Alertmanager before 0.35 shows both settings if one was inherited. */
    if (a.n == 0 || b.n == 0 || str_eq(a, STR(BIND_SECRET_TEXT)))
        return true;
    return err_set_key(err, a_name, "at most one of %s & %s must be configured", a_name, b_name);
}

#define PAIR(d, a, b) receiver_pair((d)->a, #a, (d)->b, #b, err)

static bool check_slack_defaults(const struct receiver_defaults *d, struct err *err)
{
    bool token = d->slack_app_token.n || d->slack_app_token_file.n;
    bool url = d->slack_api_url.n || d->slack_api_url_file.n;

    /* A URL copied from the status page is redacted and cannot be compared. */
    bool hidden = str_eq(d->slack_api_url, STR(BIND_SECRET_TEXT));

    if (!token || !url || hidden || str_eq(d->slack_api_url, d->slack_app_url))
        return true;
    return err_set_key(err, "slack_app_token",
                       "at most one of slack_app_token/slack_app_token_file & "
                       "slack_api_url/slack_api_url_file must be configured");
}

static bool check_smtp_oauth2(const struct receiver_defaults *d, struct err *err)
{
    if (!d->smtp_oauth2)
        return true;
    if (d->smtp_auth_password.n || d->smtp_auth_password_file.n || d->smtp_auth_secret.n ||
        d->smtp_auth_secret_file.n)
        return err_set_key(
            err, "smtp_oauth2",
            "at most one of smtp_oauth2 & an SMTP password or secret must be configured");
    return http_oauth2_config_check(d->smtp_oauth2, err);
}

bool receiver_defaults_check(const struct receiver_defaults *d, struct err *err)
{
    return PAIR(d, slack_app_token, slack_app_token_file) &&
           PAIR(d, slack_api_url, slack_api_url_file) && check_slack_defaults(d, err) &&
           PAIR(d, opsgenie_api_key, opsgenie_api_key_file) &&
           PAIR(d, victorops_api_key, victorops_api_key_file) &&
           PAIR(d, telegram_bot_token, telegram_bot_token_file) &&
           PAIR(d, smtp_auth_password, smtp_auth_password_file) &&
           PAIR(d, rocketchat_token, rocketchat_token_file) &&
           PAIR(d, rocketchat_token_id, rocketchat_token_id_file) &&
           PAIR(d, smtp_auth_secret, smtp_auth_secret_file) && check_smtp_oauth2(d, err) &&
           PAIR(d, wechat_api_secret, wechat_api_secret_file) &&
           PAIR(d, mattermost_webhook_url, mattermost_webhook_url_file);
}

/* ---- Helpers for integrations ---- */

bool receiver_one_of(struct str a, const char *a_name, struct str b, const char *b_name,
                     struct err *err)
{
    if (a.n == 0 && b.n == 0)
        return err_set(err, ERR_INVALID, "one of %s or %s must be configured", a_name, b_name);
    return receiver_pair(a, a_name, b, b_name, err);
}

void receiver_inherit_http(struct receiver_common *c, const struct receiver_defaults *global)
{
    if (!c->http_config)
        c->http_config = global->http_config;
}

bool receiver_finish_http(void *config, const struct receiver_defaults *global, struct arena *arena,
                          struct err *err)
{
    (void)arena;
    (void)err;
    receiver_inherit_http(config, global);
    return true;
}

bool receiver_inherit_url(struct str *url, struct str global, const char *missing, struct err *err)
{
    if (url->n == 0)
        *url = global;
    return url->n != 0 || err_set(err, ERR_INVALID, "%s", missing);
}

void receiver_inherit_pair(struct str *inline_, struct str *file, struct str global_inline,
                           struct str global_file)
{
    if (inline_->n || file->n)
        return;
    *inline_ = global_inline;
    *file = global_file;
}

struct str receiver_url_with_slash(struct arena *arena, struct str url)
{
    struct http_url u;
    struct err err = { 0 };
    if (!http_url_parse(arena, url, &u, &err) || str_ends(u.path, STR("/")))
        return url;

    u.path = arena_printf(arena, "%.*s/", STR_ARG(u.path));
    if (u.raw_path.n)
        u.raw_path = arena_printf(arena, "%.*s/", STR_ARG(u.raw_path));
    struct buf b = { 0 };
    http_url_write(&b, &u);
    return arena_str_take(arena, &b);
}
