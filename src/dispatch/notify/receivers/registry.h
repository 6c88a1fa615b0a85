/* The kinds of receivers: a file of this folder each, and a row here. Upstream has them in three orders, which all show:
 *
 *   the rows   as a configuration is printed;
 *   built      the order of a receiver's integrations; the value of the kind;
 *   checked    whose objection to a configuration is the first.
 *
 * A new kind takes the next number in both columns. */
#ifndef TOCSIN_DISPATCH_NOTIFY_RECEIVERS_REGISTRY_H
#define TOCSIN_DISPATCH_NOTIFY_RECEIVERS_REGISTRY_H

/* ROW(kind, row, built, checked, key, Go's type, doc) */
#define RECEIVERS(ROW)                                                                             \
    ROW(RECEIVER_DISCORD, discord_row, 10, 11, "discord_configs", "discord.DiscordConfig",         \
        "Notify Discord.")                                                                         \
    ROW(RECEIVER_EMAIL, email_row, 1, 1, "email_configs", "config.EmailConfig", "Notify mail.")    \
    ROW(RECEIVER_INCIDENTIO, incidentio_row, 15, 5, "incidentio_configs",                          \
        "incidentio.IncidentioConfig", "Notify incident.io.")                                      \
    ROW(RECEIVER_PAGERDUTY, pagerduty_row, 2, 4, "pagerduty_configs", "pagerduty.PagerdutyConfig", \
        "Notify PagerDuty.")                                                                       \
    ROW(RECEIVER_SLACK, slack_row, 5, 2, "slack_configs", "config.SlackConfig", "Notify Slack.")   \
    ROW(RECEIVER_WEBHOOK, webhook_row, 0, 0, "webhook_configs", "webhook.WebhookConfig",           \
        "Notify any HTTP endpoint.")                                                               \
    ROW(RECEIVER_OPSGENIE, opsgenie_row, 3, 6, "opsgenie_configs", "opsgenie.OpsGenieConfig",      \
        "Notify Opsgenie.")                                                                        \
    ROW(RECEIVER_WECHAT, wechat_row, 4, 7, "wechat_configs", "config.WechatConfig",                \
        "Notify WeChat.")                                                                          \
    ROW(RECEIVER_PUSHOVER, pushover_row, 7, 3, "pushover_configs", "pushover.PushoverConfig",      \
        "Notify Pushover.")                                                                        \
    ROW(RECEIVER_VICTOROPS, victorops_row, 6, 8, "victorops_configs", "config.VictorOpsConfig",    \
        "Notify VictorOps.")                                                                       \
    ROW(RECEIVER_SNS, sns_row, 8, 9, "sns_configs", "sns.SNSConfig", "Notify AWS SNS.")            \
    ROW(RECEIVER_TELEGRAM, telegram_row, 9, 10, "telegram_configs", "telegram.TelegramConfig",     \
        "Notify Telegram.")                                                                        \
    ROW(RECEIVER_WEBEX, webex_row, 11, 12, "webex_configs", "config.WebexConfig", "Notify Webex.") \
    ROW(RECEIVER_MSTEAMS, msteams_row, 12, 13, "msteams_configs", "msteams.MSTeamsConfig",         \
        "Notify Teams connectors.")                                                                \
    ROW(RECEIVER_MSTEAMSV2, msteamsv2_row, 13, 14, "msteamsv2_configs",                            \
        "msteamsv2.MSTeamsV2Config", "Notify Teams workflows.")                                    \
    ROW(RECEIVER_JIRA, jira_row, 14, 15, "jira_configs", "jira.JiraConfig", "Notify Jira.")        \
    ROW(RECEIVER_ROCKETCHAT, rocketchat_row, 16, 16, "rocketchat_configs",                         \
        "rocketchat.RocketchatConfig", "Notify Rocket.Chat.")                                      \
    ROW(RECEIVER_MATTERMOST, mattermost_row, 17, 17, "mattermost_configs",                         \
        "mattermost.MattermostConfig", "Notify Mattermost.")

#define RECEIVER_VALUE(kind, row, built, ...) kind = (built),
#define RECEIVER_ONE(...)                     +1
enum receiver_kind { RECEIVERS(RECEIVER_VALUE) RECEIVER_KINDS = 0 RECEIVERS(RECEIVER_ONE) };

#endif
