/* The alerting settings of an extensions file, which config/loader/extensions.h applies. */
#ifndef TOCSIN_CONFIG_ALERTMANAGER_EXTENSION_SETTINGS_H
#define TOCSIN_CONFIG_ALERTMANAGER_EXTENSION_SETTINGS_H

#include "config/alertmanager/alertmanager_config.h"
#include "notify/receivers/webhook.h"

struct global_extension {
    enum message_style message_style;
    enum tristate substitute_message;
    struct str ack_link_url;
    uint32_t line;
};

struct receiver_extension {
    struct str name;
    uint32_t line;
    struct delayed_receiver *fallback;
    struct rotation *rotation;
    struct announce_config *announce;
    struct delayed_receiver *escalation;
    size_t escalation_count;
    enum mute_action mute_action;
    enum message_style message_style;
    enum tristate substitute_message;
    enum tristate ack_link;

    /* Each entry belongs to the receiver's integration at the same position. */
    struct webhook_request *webhooks;
    size_t webhooks_count;
};

struct alerting_extensions {
    struct global_extension *global; /* May be NULL. */
    struct receiver_extension *receivers;
    size_t receivers_count;
    struct heartbeat_config *heartbeats;
    size_t heartbeats_count;
};
extern const struct bind_type alerting_extensions_bind;

/* Returns true if an entry of the main configuration's binding tables is a key that Alertmanager
 * does not have. Those are the alerting settings that an extensions file can hold. */
bool config_is_alerting_extension(const struct bind *entry);

#endif
