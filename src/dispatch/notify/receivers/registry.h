/* The list of all integrations. Each has a source file in this directory and an entry here.
 *
 * Alertmanager uses three different orders, all of which are visible to users:
 * - The order of the entries is that of the printed configuration.
 * - `built` is the order of a receiver's integrations, and the value of the enum receiver_kind.
 * - `checked` is the order of validation, which determines the first error reported.
 *
 * A new integration takes the next free number in both columns. */
#ifndef TOCSIN_DISPATCH_NOTIFY_RECEIVERS_REGISTRY_H
#define TOCSIN_DISPATCH_NOTIFY_RECEIVERS_REGISTRY_H

/* Each entry is ROW(kind, type descriptor, built, checked, configuration key, Go type,
 * description). */
#define RECEIVERS(ROW)                                                                             \
    ROW(RECEIVER_DISCORD, discord_type, 10, 11, "discord_configs", "discord.DiscordConfig",        \
        "Notify Discord.")                                                                         \
    ROW(RECEIVER_EMAIL, email_type, 1, 1, "email_configs", "config.EmailConfig", "Notify mail.")   \
    ROW(RECEIVER_INCIDENTIO, incidentio_type, 15, 5, "incidentio_configs",                         \
        "incidentio.IncidentioConfig", "Notify incident.io.")                                      \
    ROW(RECEIVER_PAGERDUTY, pagerduty_type, 2, 4, "pagerduty_configs",                             \
        "pagerduty.PagerdutyConfig", "Notify PagerDuty.")                                          \
    ROW(RECEIVER_SLACK, slack_type, 5, 2, "slack_configs", "config.SlackConfig", "Notify Slack.")  \
    ROW(RECEIVER_WEBHOOK, webhook_type, 0, 0, "webhook_configs", "webhook.WebhookConfig",          \
        "Notify any HTTP endpoint.")                                                               \
    ROW(RECEIVER_OPSGENIE, opsgenie_type, 3, 6, "opsgenie_configs", "opsgenie.OpsGenieConfig",     \
        "Notify Opsgenie.")                                                                        \
    ROW(RECEIVER_WECHAT, wechat_type, 4, 7, "wechat_configs", "config.WechatConfig",               \
        "Notify WeChat.")                                                                          \
    ROW(RECEIVER_PUSHOVER, pushover_type, 7, 3, "pushover_configs", "pushover.PushoverConfig",     \
        "Notify Pushover.")                                                                        \
    ROW(RECEIVER_VICTOROPS, victorops_type, 6, 8, "victorops_configs", "config.VictorOpsConfig",   \
        "Notify VictorOps.")                                                                       \
    ROW(RECEIVER_SNS, sns_type, 8, 9, "sns_configs", "sns.SNSConfig", "Notify AWS SNS.")           \
    ROW(RECEIVER_TELEGRAM, telegram_type, 9, 10, "telegram_configs", "telegram.TelegramConfig",    \
        "Notify Telegram.")                                                                        \
    ROW(RECEIVER_WEBEX, webex_type, 11, 12, "webex_configs", "config.WebexConfig",                 \
        "Notify Webex.")                                                                           \
    ROW(RECEIVER_MSTEAMS, msteams_type, 12, 13, "msteams_configs", "msteams.MSTeamsConfig",        \
        "Notify Teams connectors.")                                                                \
    ROW(RECEIVER_MSTEAMSV2, msteamsv2_type, 13, 14, "msteamsv2_configs",                           \
        "msteamsv2.MSTeamsV2Config", "Notify Teams workflows.")                                    \
    ROW(RECEIVER_JIRA, jira_type, 14, 15, "jira_configs", "jira.JiraConfig", "Notify Jira.")       \
    ROW(RECEIVER_ROCKETCHAT, rocketchat_type, 16, 16, "rocketchat_configs",                        \
        "rocketchat.RocketchatConfig", "Notify Rocket.Chat.")                                      \
    ROW(RECEIVER_MATTERMOST, mattermost_type, 17, 17, "mattermost_configs",                        \
        "mattermost.MattermostConfig", "Notify Mattermost.")

#define RECEIVER_VALUE(kind, row, built, ...) kind = (built),
#define RECEIVER_ONE(...)                     +1
enum receiver_kind { RECEIVERS(RECEIVER_VALUE) RECEIVER_KINDS = 0 RECEIVERS(RECEIVER_ONE) };

#endif
