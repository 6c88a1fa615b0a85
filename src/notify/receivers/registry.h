/* The list of all integrations. Each has a source file in this directory and an entry here.
 *
 * Alertmanager uses two different orders, both of which are visible to users:
 * - The order of the entries is that of the printed configuration.
 * - `built` is the order of a receiver's integrations, and the value of the enum receiver_kind.
 *
 * A new integration takes the next free number. */
#ifndef TOCSIN_NOTIFY_RECEIVERS_REGISTRY_H
#define TOCSIN_NOTIFY_RECEIVERS_REGISTRY_H

/* Each entry is ROW(kind, type descriptor, built, configuration key, description). */
#define RECEIVERS(ROW)                                                                             \
    ROW(RECEIVER_DISCORD, discord_type, 10, "discord_configs", "Notify Discord.")                  \
    ROW(RECEIVER_EMAIL, email_type, 1, "email_configs", "Notify mail.")                            \
    ROW(RECEIVER_INCIDENTIO, incidentio_type, 15, "incidentio_configs", "Notify incident.io.")     \
    ROW(RECEIVER_PAGERDUTY, pagerduty_type, 2, "pagerduty_configs", "Notify PagerDuty.")           \
    ROW(RECEIVER_SLACK, slack_type, 5, "slack_configs", "Notify Slack.")                           \
    ROW(RECEIVER_WEBHOOK, webhook_type, 0, "webhook_configs", "Notify any HTTP endpoint.")         \
    ROW(RECEIVER_OPSGENIE, opsgenie_type, 3, "opsgenie_configs", "Notify Opsgenie.")               \
    ROW(RECEIVER_WECHAT, wechat_type, 4, "wechat_configs", "Notify WeChat.")                       \
    ROW(RECEIVER_PUSHOVER, pushover_type, 7, "pushover_configs", "Notify Pushover.")               \
    ROW(RECEIVER_VICTOROPS, victorops_type, 6, "victorops_configs", "Notify VictorOps.")           \
    ROW(RECEIVER_SNS, sns_type, 8, "sns_configs", "Notify AWS SNS.")                               \
    ROW(RECEIVER_TELEGRAM, telegram_type, 9, "telegram_configs", "Notify Telegram.")               \
    ROW(RECEIVER_WEBEX, webex_type, 11, "webex_configs", "Notify Webex.")                          \
    ROW(RECEIVER_MSTEAMS, msteams_type, 12, "msteams_configs", "Notify Teams connectors.")         \
    ROW(RECEIVER_MSTEAMSV2, msteamsv2_type, 13, "msteamsv2_configs", "Notify Teams workflows.")    \
    ROW(RECEIVER_JIRA, jira_type, 14, "jira_configs", "Notify Jira.")                              \
    ROW(RECEIVER_ROCKETCHAT, rocketchat_type, 16, "rocketchat_configs", "Notify Rocket.Chat.")     \
    ROW(RECEIVER_MATTERMOST, mattermost_type, 17, "mattermost_configs", "Notify Mattermost.")

#define RECEIVER_VALUE(kind, row, built, ...) kind = (built),
#define RECEIVER_ONE(...)                     +1
enum receiver_kind { RECEIVERS(RECEIVER_VALUE) RECEIVER_KINDS = 0 RECEIVERS(RECEIVER_ONE) };

#endif
