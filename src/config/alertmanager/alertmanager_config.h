/* The sections of alertmanager.yml. Each module defines its own struct and binding table. This one
 * combines them, checks them against each other, applies inherited defaults and resolves relative
 * paths. The functions may be called on any thread. */
#ifndef TOCSIN_CONFIG_ALERTMANAGER_ALERTMANAGER_CONFIG_H
#define TOCSIN_CONFIG_ALERTMANAGER_ALERTMANAGER_CONFIG_H

#include "alert/inhibit/rule_config.h"
#include "base/map.h"
#include "config/alertmanager/event_recorder_config.h"
#include "config/config.h"
#include "dispatch/heartbeat_config.h"
#include "dispatch/route_config.h"
#include "model/interval_config.h"
#include "model/rotation.h"
#include "notify/announce_config.h"
#include "notify/receivers_config.h"

/* The integrations of one kind: n structs of receiver_types[kind]->bind.size bytes. */
struct config_integrations {
    void *v;
    size_t n;
};
struct config_receiver {
    struct str name;
    uint32_t line;
    bool is_null;
    struct str_map labels_map;
    struct labels labels;              /* Includes the "name" label. */
    bool used;                         /* It has `announce`, or a route leads to it in any role. */
    struct delayed_receiver *fallback; /* NULL if there is none. */
    struct rotation *rotation;         /* NULL if there is none. */
    struct announce_config *announce;  /* NULL if there is none. */
    struct delayed_receiver *escalation; /* See escalation.h. */
    size_t escalation_count;
    bool has_extension_steps; /* `escalation` comes from the extensions file. */
    bool has_route;           /* It has steps, and a route or a rotation notifies it. */
    bool has_replaced_steps;  /* Such a route runs other steps, or inherits an empty list. */
    enum mute_action mute_action;
    enum message_style message_style; /* If unset, the global one applies. */
    enum tristate substitute_message; /* If absent, the global one applies. */
    enum tristate ack_link;
    struct config_integrations kinds[RECEIVER_KINDS];
};

/* Returns the i-th integration of a kind. i must be in range. */
const void *config_receiver_integration(const struct config_receiver *receiver,
                                        enum receiver_kind kind, size_t i);

/* Returns true if an integration of the receiver is sent the resolutions of muted alerts. That
 * needs send_resolved. Its own or its inherited mute_action decides, or else its kind. */
bool config_receiver_resolves_muted(const struct config_receiver *receiver, enum receiver_kind kind,
                                    const struct receiver_common *integration);

struct alertmanager_global_config {
    int64_t resolve_timeout_ms;
    struct receiver_defaults receivers;
};

struct alertmanager_sections {
    struct alertmanager_global_config global;
    struct route_config *route; /* NULL without the Alertmanager component. */
    struct inhibit_rule_config *inhibit_rules;
    size_t inhibit_rules_count;
    struct config_receiver *receivers;
    size_t receivers_count;
    struct str_list templates; /* Glob patterns, resolved against the directory of their file. */
    struct map receivers_by_name;
    struct named_interval_config *mute_time_intervals, *time_intervals;
    size_t mute_time_intervals_count, time_intervals_count;
    struct map intervals_by_name; /* The entries of both lists. */
    struct heartbeat_config *heartbeats;
    size_t heartbeats_count;
    struct tracing_config *tracing;               /* NULL if absent. */
    struct event_recorder_config *event_recorder; /* NULL if absent. */
};

/* Reports a receiver that has `ack_link` although the configuration has no address for it. */
void config_check_ack_link(const struct config *config, enum tristate ack_link, uint32_t line,
                           struct config_cursor *cursor);

/* Reports a receiver with a rotation and `ack_link`, unless each member has its own setting. */
void config_check_rotation_links(const struct config *config,
                                 const struct config_receiver *receiver, uint32_t line,
                                 struct config_cursor *cursor);

/* Returns the time interval with this name, or NULL. config may be NULL. */
const struct named_interval_config *config_interval_find(const struct config *config,
                                                         struct str name);

/* Returns the time intervals of both sections for route_tree_new(), and sets *count. The array is
 * allocated in the arena and borrows from the configuration. */
struct notify_window;
const struct notify_window *config_windows(const struct config *config, struct arena *arena,
                                           size_t *count);

/* Returns the receiver with this name, or NULL. */
const struct config_receiver *config_receiver_find(const struct config *config, struct str name);

/* Returns the number of integrations of the named receiver, or 0 if there is no such receiver. A
 * rotation counts as one. */
size_t config_integrations_count(const struct config *config, struct str name);

/* Returns true if the receiver's own or inherited message_style is actionable. */
bool config_receiver_is_actionable(const struct config *config,
                                   const struct config_receiver *receiver);

/* Returns true unless the receiver's own or inherited substitute_message is false. */
bool config_receiver_allows_substitute(const struct config *config,
                                       const struct config_receiver *receiver);

/* Appends the effective Alertmanager configuration as YAML, with secrets shown as <secret>. The
 * status API returns it as config.original. The settings of an extensions file are left out,
 * because clients parse the text with Alertmanager's loader. If variables were expanded, the text
 * has their placeholders and begins with CONFIG_PLACEHOLDERS_COMMENT. */
#define CONFIG_PLACEHOLDERS_COMMENT "# Some values of environment variables are not shown.\n"
void config_dump(const struct config *config, struct buf *out);

/* Binding tables for the dump, for `global`, for the other sections and for a receiver. */
extern const struct bind_type alertmanager_config_bind, alertmanager_global_config_bind,
    alertmanager_sections_bind, config_receiver_bind;

/* ---- For the loader. Errors are recorded in the cursor's binding. ---- */

/* Applies the defaults of `global`. Unless the component is `excluded` or does not run, it then
 * checks the sections against each other. The snapshot releases what this allocates. */
void alertmanager_config_finish(struct config *config, struct config_cursor *cursor);

/* Resolves the paths of templates and of the event recorder in a configuration without errors. */
void alertmanager_config_resolve_paths(struct config *config, struct config_cursor *cursor);

/* Records an error at `line` if the receiver's chain of fallbacks is a cycle or is too long. */
void config_check_fallback_chain(const struct config *config,
                                 const struct config_receiver *receiver, uint32_t line,
                                 struct config_cursor *cursor);

/* Records an error at `line` if a member of the receiver's rotation leads to a rotation, either
 * itself or through its fallbacks. That rules out cycles. */
void config_check_rotation_members(const struct config *config,
                                   const struct config_receiver *receiver, uint32_t line,
                                   struct config_cursor *cursor);

/* Records an error if the receiver has `announce` and a service that would open an incident. */
void config_check_announce(const struct config_receiver *receiver,
                           const struct announce_config *announce, struct config_cursor *cursor);

/* Sets `used` in each receiver that has `announce` or that a route reaches, and prepares the
 * integrations of those that were not marked before. The fallbacks must have no cycle. */
void config_mark_used(struct config *config);

/* Does the same for one receiver, its fallbacks and the members of their rotations. */
void config_mark_receiver_used(struct config *config, struct str name);

#endif
