/* A new alerting extension needs an entry in one of these tables, and an assignment in
 * config/loader/extensions.c. `check-config --rollback` then reports its inline key. */
#include "config/alertmanager/extension_settings.h"

static const struct bind global_fields[] = {
    RECEIVER_MESSAGE_STYLE(struct global_extension, "Style of the default messages."),
    RECEIVER_SUBSTITUTE_MESSAGE(struct global_extension,
                                "Whether an undeliverable message is replaced; true if absent."),
    RECEIVER_ACK_LINK_URL(struct global_extension),
};
static const struct bind_type global_bind = BIND_TYPE(
    struct global_extension, global_fields, .line_offset = offsetof(struct global_extension, line));

static const struct bind receiver_fields[] = {
    BIND_STR(struct receiver_extension, name, "name", "Name of a receiver of the main file."),
    BIND_POINTER(struct receiver_extension, fallback, "fallback",
                 "Another receiver to notify while delivery to this one fails.", &fallback_bind),
    BIND_POINTER(struct receiver_extension, rotation, "rotation",
                 "Receivers that take turns. The one on duty is notified too.", &rotation_bind),
    BIND_POINTER(struct receiver_extension, announce, "announce",
                 "Changes of silences, acknowledgements and overrides to send to it.",
                 &announce_config_bind),
    BIND_LIST(struct receiver_extension, escalation, "escalation",
              "Steps of the routes that notify this receiver.", &escalation_step_bind),
    RECEIVER_MUTE_ACTION(struct receiver_extension, mute_action,
                         "Whether a notified alert is resolved while it is muted."),
    RECEIVER_MESSAGE_STYLE(struct receiver_extension, "Overrides the global `message_style`."),
    RECEIVER_SUBSTITUTE_MESSAGE(struct receiver_extension,
                                "Overrides the global `substitute_message`."),
    RECEIVER_ACK_LINK(struct receiver_extension),
    BIND_LIST(struct receiver_extension, webhooks, "webhook_configs",
              "Settings of the receiver's webhooks, in their order.", &webhook_request_bind),
};
static const struct bind_type receiver_bind =
    BIND_TYPE(struct receiver_extension, receiver_fields,
              .line_offset = offsetof(struct receiver_extension, line));

static const struct bind alerting_fields[] = {
    BIND_POINTER(struct alerting_extensions, global, "global", "Defaults of all receivers.",
                 &global_bind),
    BIND_LIST(struct alerting_extensions, receivers, "receivers", "Settings of receivers.",
              &receiver_bind),
    BIND_LIST(struct alerting_extensions, heartbeats, "heartbeats",
              "Signals whose absence raises an alert.", &heartbeat_config_bind),
};
const struct bind_type alerting_extensions_bind =
    BIND_TYPE(struct alerting_extensions, alerting_fields);

/* Returns true if one of the entries has the key and the type of `wanted`. The key alone is not
 * enough: Slack's `fallback`, for example, is a text. */
static bool has_equal_entry(const struct bind *entries, size_t count, const struct bind *wanted)
{
    for (const struct bind *entry = entries; entry < entries + count; entry++)
        if (entry->kind == wanted->kind && entry->type == wanted->type &&
            entry->scalar == wanted->scalar && strcmp(entry->key, wanted->key) == 0)
            return true;
    return false;
}

bool config_is_alerting_extension(const struct bind *entry)
{
    /* The first entry of receiver_fields is the name, which only selects the receiver. */
    return has_equal_entry(receiver_fields + 1, ARRAY_LEN(receiver_fields) - 1, entry) ||
           has_equal_entry(global_fields, ARRAY_LEN(global_fields), entry) ||
           has_equal_entry(webhook_request_bind.fields, webhook_request_bind.fields_count, entry) ||
           has_equal_entry(alerting_fields, ARRAY_LEN(alerting_fields), entry);
}
