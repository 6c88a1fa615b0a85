/* Configuration that all integrations share or inherit from `global`. The settings of each
 * integration are in receivers/<kind>.c.
 *
 * After decoding, the integration's finish() fills in inherited settings and runs the checks that
 * need the whole configuration. The struct is then complete and immutable, so sending never
 * consults `global`. It lives in the configuration's arena. The behavior follows Alertmanager's
 * config package. */
#ifndef TOCSIN_NOTIFY_RECEIVERS_CONFIG_H
#define TOCSIN_NOTIFY_RECEIVERS_CONFIG_H

#include "base/yaml/bind.h"
#include "io/auth/sigv4_config.h"
#include "io/http/client_config.h"
#include "io/http/config_types.h"
#include "model/config_types.h"
#include "notify/receiver.h"

#include <stdbool.h>
#include <stdint.h>

/* What an integration is sent about muted alerts. */
enum mute_action { MUTE_ACTION_UNSET, MUTE_ACTION_IGNORE, MUTE_ACTION_SEND_RESOLVED };
extern const char *const receiver_mute_action_names[];

/* The schema entry for a field of type enum mute_action. */
#define RECEIVER_MUTE_ACTION(struct_, field_, doc_)                                                \
    BIND_ENUM(struct_, field_, "mute_action", doc_, receiver_mute_action_names,                    \
              "unknown mute_action ")

/* Selects the texts of the fields that have no template of the user (message.h). */
enum message_style { MESSAGE_STYLE_UNSET, MESSAGE_STYLE_ALERTMANAGER, MESSAGE_STYLE_ACTIONABLE };
extern const char *const receiver_message_style_names[];

/* The schema entry for the field message_style. */
#define RECEIVER_MESSAGE_STYLE(struct_, doc_)                                                      \
    BIND_ENUM(struct_, message_style, "message_style", doc_, receiver_message_style_names,         \
              "unknown message_style ")

/* The schema entry for the field substitute_message (substitute.h). */
#define RECEIVER_SUBSTITUTE_MESSAGE(struct_, doc_)                                                 \
    BIND_TRISTATE(struct_, substitute_message, "substitute_message", doc_)

/* The schema entries for the address of acknowledgement links (ack_link.h), which is stored without
 * a final slash, and for a receiver's use of them. */
extern const struct bind_scalar ack_link_url_scalar;
#define RECEIVER_ACK_LINK_URL(struct_)                                                             \
    BIND_SCALAR(struct_, ack_link_url, "ack_link_url",                                             \
                "Public address of the links that acknowledge without a login.",                   \
                &ack_link_url_scalar)
#define RECEIVER_ACK_LINK(struct_)                                                                 \
    BIND_TRISTATE(struct_, ack_link, "ack_link",                                                   \
                  "Whether its messages have a link that acknowledges without a login.")

/* The first member of every integration's configuration struct. */
struct receiver_common {
    bool send_resolved;
    bool is_null;                           /* The list element was null, which is rejected. */
    uint32_t line;                          /* Line in the configuration file. */
    struct http_client_config *http_config; /* Own or inherited settings; NULL for email. */
    enum mute_action mute_action;           /* If unset, that of the receiver applies. */
};

struct smtp_smarthost {
    struct str host, port; /* The host has no brackets. Both are empty if unset. */
};
extern const struct bind_scalar smtp_smarthost_scalar;

/* The receiver settings in the `global` section. */
struct receiver_defaults {
    struct http_client_config *http_config;
    struct str jira_api_url;
    struct str smtp_from, smtp_hello;
    struct smtp_smarthost smtp_smarthost;
    struct str smtp_auth_username, smtp_auth_password, smtp_auth_password_file;
    struct str smtp_auth_secret, smtp_auth_secret_file, smtp_auth_identity;
    struct http_oauth2_config *smtp_oauth2;
    bool smtp_require_tls;
    struct http_tls_config smtp_tls_config;
    enum tristate smtp_force_implicit_tls;
    struct str slack_api_url, slack_api_url_file, slack_app_token, slack_app_token_file,
        slack_app_url;
    struct str pagerduty_url;
    struct str opsgenie_api_url, opsgenie_api_key, opsgenie_api_key_file;
    struct str wechat_api_url, wechat_api_secret, wechat_api_secret_file, wechat_api_corp_id;
    struct str victorops_api_url, victorops_api_key, victorops_api_key_file;
    struct str telegram_api_url, telegram_bot_token, telegram_bot_token_file;
    struct str webex_api_url;
    struct str rocketchat_api_url, rocketchat_token, rocketchat_token_file, rocketchat_token_id,
        rocketchat_token_id_file;
    struct str mattermost_webhook_url, mattermost_webhook_url_file;
    enum message_style message_style;
    enum tristate substitute_message;
    struct str ack_link_url;
};

/* The schema, which is inlined into `global` after resolve_timeout. */
extern const struct bind_type receiver_defaults_bind;

/* Rejects mutually exclusive settings with ERR_INVALID, in the order in which Alertmanager checks
 * them. */
MUST_CHECK bool receiver_defaults_check(const struct receiver_defaults *d, struct err *err);

/* ---- Helpers for integrations ---- */

/* Schema entries that nearly every integration starts with. */
#define RECEIVER_SEND_RESOLVED(struct_, default_)                                                  \
    BIND_BOOL(struct_, common.send_resolved, "send_resolved",                                      \
              "Whether resolved alerts are notified.", .fallback = (default_), .always = true),    \
        RECEIVER_MUTE_ACTION(struct_, common.mute_action,                                          \
                             "Overrides `mute_action` of the receiver.")
#define RECEIVER_HTTP_CONFIG(struct_)                                                              \
    BIND_POINTER(struct_, common.http_config, "http_config",                                       \
                 "HTTP client settings. They replace the global settings entirely.",               \
                 &http_client_config_bind, .inherit = true, .replaces = true)
#define RECEIVER_TYPE(struct_, fields_, ...)                                                       \
    BIND_TYPE(struct_, fields_, .line_offset = offsetof(struct_, common.line),                     \
              .null_offset = offsetof(struct_, common.is_null), __VA_ARGS__)

/* Fails with ERR_INVALID if both a and b are set. The names appear in the error. */
MUST_CHECK bool receiver_pair(struct str a, const char *a_name, struct str b, const char *b_name,
                              struct err *err);

/* Fails with ERR_INVALID unless exactly one of a and b is set. */
MUST_CHECK bool receiver_one_of(struct str a, const char *a_name, struct str b, const char *b_name,
                                struct err *err);

/* Returns url with a trailing slash on its path. The result is url itself or is allocated in the
 * arena. */
struct str receiver_url_with_slash(struct arena *arena, struct str url);
void receiver_inherit_http(struct receiver_common *c, const struct receiver_defaults *global);

/* Implements finish() for an integration that inherits only http_config. */
MUST_CHECK bool receiver_finish_http(void *config, const struct receiver_defaults *global,
                                     struct arena *arena, struct err *err);

/* Sets an empty *url to the global one. If both are empty, fails with ERR_INVALID and the text
 * `missing`. */
MUST_CHECK bool receiver_inherit_url(struct str *url, struct str global, const char *missing,
                                     struct err *err);

/* Inherits a credential and its file name together, if neither is set. */
void receiver_inherit_pair(struct str *inline_, struct str *file, struct str global_inline,
                           struct str global_file);

#endif
