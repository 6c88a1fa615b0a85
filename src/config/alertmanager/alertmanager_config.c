/* Binds and checks the sections of alertmanager.yml.
 *
 * The checks run even if decoding found errors. A check is skipped only if it depends on an object
 * that failed to decode, so that one mistake yields one error. */
#include "config/alertmanager/alertmanager_config.h"

#include "base/url/url.h"
#include "model/config_types.h"
#include "notify/pipeline/pipeline.h"

/* ---- receivers ---- */

#define KIND(kind_, row_, built_, key_, doc_)                                                      \
    { .kind = BIND_KIND_LIST,                                                                      \
      .key = (key_),                                                                               \
      .doc = (doc_),                                                                               \
      .type = &(row_).bind,                                                                        \
      .offset = offsetof(struct config_receiver, kinds[kind_].v),                                  \
      .count_offset = offsetof(struct config_receiver, kinds[kind_].n) },

static const struct bind receiver_fields[] = {
    BIND_STR(struct config_receiver, name, "name", "Name by which routes refer to the receiver.",
             .always = true, .required = "missing name in receiver"),
    BIND_STR_MAP(struct config_receiver, labels_map, "labels",
                 "Labels of the receiver. The label `name` is always added."),
    BIND_LIST(struct config_receiver, escalation, "escalation",
              "Steps of the routes that notify this receiver, and its own steps as a member of a "
              "rotation.",
              &escalation_step_bind),
    BIND_POINTER(struct config_receiver, fallback, "fallback",
                 "Another receiver to notify while delivery to this one fails.", &fallback_bind),
    BIND_POINTER(struct config_receiver, rotation, "rotation",
                 "Receivers that take turns. The one on duty is notified too.", &rotation_bind),
    BIND_POINTER(struct config_receiver, announce, "announce",
                 "Changes of silences, acknowledgements and overrides to send to it.",
                 &announce_config_bind),
    RECEIVER_MUTE_ACTION(
        struct config_receiver, mute_action,
        "Whether the end of a notified alert is sent while it is muted. By default, it is sent to "
        "webhooks, paging services, Jira and SNS."),
    RECEIVER_MESSAGE_STYLE(struct config_receiver, "Overrides the global `message_style`."),
    RECEIVER_SUBSTITUTE_MESSAGE(struct config_receiver,
                                "Overrides the global `substitute_message`."),
    RECEIVER_ACK_LINK(struct config_receiver),
    RECEIVERS(KIND)
};

/* Adds the `name` label and stores the sorted labels both as a map and as a label set. */
static bool receiver_check(struct binding *binding, void *object, struct err *err)
{
    struct config_receiver *receiver = object;
    struct str_pair *pairs =
        arena_alloc_array(binding->arena, receiver->labels_map.n + 1, sizeof *pairs);
    struct label *labels =
        arena_alloc_array(binding->arena, receiver->labels_map.n + 1, sizeof *labels);
    size_t n = 0;

    for (size_t i = 0; i < receiver->labels_map.n; i++) {
        struct str_pair pair = receiver->labels_map.v[i];
        if (str_eq(pair.key, STR("name")) && !str_eq(pair.value, receiver->name))
            return err_set_key(err, "labels",
                               "receiver label \"name\" must match receiver name %s, got %s",
                               bind_quote(receiver->name).text, bind_quote(pair.value).text);
        if (!str_eq(pair.key, STR("name")))
            pairs[n++] = pair;
    }

    pairs[n++] = (struct str_pair){ STR("name"), receiver->name };
    str_map_sort(pairs, n);
    for (size_t i = 0; i < n; i++)
        labels[i] = (struct label){ pairs[i].key, pairs[i].value };
    receiver->labels_map = (struct str_map){ pairs, n };
    receiver->labels = (struct labels){ labels, n };
    return true;
}

const struct bind_type config_receiver_bind =
    BIND_TYPE(struct config_receiver, receiver_fields, .title = "receivers",
              .check = receiver_check, .line_offset = offsetof(struct config_receiver, line),
              .null_offset = offsetof(struct config_receiver, is_null));

/* ---- The sections ---- */

static const struct bind global_fields[] = {
    BIND_SCALAR(struct alertmanager_global_config, resolve_timeout_ms, "resolve_timeout",
                "Time after which an alert without an end time is resolved unless it is resent.",
                &duration_scalar, .fallback = "5m", .always = true),
    BIND_INLINE(struct alertmanager_global_config, receivers, &receiver_defaults_bind),
};
const struct bind_type alertmanager_global_config_bind =
    BIND_TYPE(struct alertmanager_global_config, global_fields, .title = "global");

static const struct bind sections_fields[] = {
    BIND_POINTER(struct alertmanager_sections, route, "route",
                 "The routing tree for notifications.", &route_config_bind),
    BIND_LIST(struct alertmanager_sections, inhibit_rules, "inhibit_rules",
              "Rules by which alerts mute other alerts.", &inhibit_rule_config_bind),
    BIND_LIST(struct alertmanager_sections, receivers, "receivers", "Notification receivers.",
              &config_receiver_bind),
    BIND_STRS(struct alertmanager_sections, templates, "templates", "Globs of template files.",
              .always = true),
    BIND_LIST(struct alertmanager_sections, mute_time_intervals, "mute_time_intervals",
              "Deprecated form of time_intervals.", &mute_named_interval_bind),
    BIND_LIST(struct alertmanager_sections, time_intervals, "time_intervals",
              "Named intervals, for routes and recurring silences.", &named_interval_bind),
    BIND_LIST(struct alertmanager_sections, heartbeats, "heartbeats",
              "Signals whose absence raises an alert.", &heartbeat_config_bind),
    TRACING_FIELD(struct alertmanager_sections),
    BIND_POINTER(struct alertmanager_sections, event_recorder, "event_recorder",
                 "Record of events (feature event-recorder).", &event_recorder_config_bind),
};
const struct bind_type alertmanager_sections_bind =
    BIND_TYPE(struct alertmanager_sections, sections_fields);

static const struct bind dump_fields[] = {
    BIND_OBJECT(struct alertmanager_sections, global, "global", "Defaults for other sections.",
                &alertmanager_global_config_bind, .always = true, .replaces = true),
    { .kind = BIND_KIND_INLINE, .key = "", .doc = "", .type = &alertmanager_sections_bind },
};
const struct bind_type alertmanager_config_bind =
    BIND_TYPE(struct alertmanager_sections, dump_fields);

/* ---- Checks across sections ---- */

/* Applies the global defaults to the integrations of one kind, and validates them. */
static void finish_integrations(struct config *config, struct config_receiver *receiver,
                                enum receiver_kind kind, struct str base,
                                struct config_cursor *cursor)
{
    const struct receiver_type *type = receiver_types[kind];
    for (size_t i = 0; i < receiver->kinds[kind].n; i++) {
        void *integration = (char *)receiver->kinds[kind].v + i * type->bind.size;
        struct receiver_common *common = integration;
        if (common->is_null)
            config_cursor_fail(cursor, common->line, "missing %s config", type->name);
        if (common->is_null || bind_failed(cursor->binding, integration))
            continue;

        if (common->http_config && !type->keeps_paths)
            http_client_config_resolve(common->http_config, base, &config->arena);
        struct err err = { 0 };
        if (!type->finish(integration, &config->alertmanager->global.receivers, &config->arena,
                          &err))
            config_cursor_fail_key(cursor, common->line, err.key, "%s", err.text);
    }
}

/* The names that the receivers or the time intervals define. */
struct names {
    struct map *defined;
    bool incomplete; /* An error may have hidden a definition. */
};

/* If a definition may be hidden, every name counts as known, which avoids follow-up errors. */
static bool name_is_known(const void *arg, struct str name)
{
    const struct names *names = arg;
    return names->incomplete || map_get(names->defined, name);
}

/* Adds the name of an object. Returns false if it is already defined. */
static bool define_name(struct names *names, const struct binding *binding, struct str name,
                        void *object)
{
    if (name.n == 0 && bind_failed(binding, object)) {
        names->incomplete = true;
        return true;
    }
    return !map_put(names->defined, name, object);
}

/* Checks that a receiver's chain of fallbacks begins with a defined receiver and comes to an
 * end. */
static void check_fallback(const struct config *config, const struct config_receiver *receiver,
                           const struct names *receivers, struct config_cursor *cursor)
{
    if (!receiver->fallback || bind_failed(cursor->binding, receiver->fallback))
        return;
    const uint32_t line = receiver->fallback->line;
    if (!name_is_known(receivers, receiver->fallback->receiver))
        config_cursor_fail_key(cursor, line, "receiver", "undefined receiver %s used in fallback",
                               bind_quote(receiver->fallback->receiver).text);
    config_check_fallback_chain(config, receiver, line, cursor);
}

void config_check_fallback_chain(const struct config *config,
                                 const struct config_receiver *receiver, uint32_t line,
                                 struct config_cursor *cursor)
{
    const struct config_receiver *next = receiver;
    for (size_t length = 1; next && next->fallback; length++) {
        next = config_receiver_find(config, next->fallback->receiver);
        if (next == receiver) {
            config_cursor_fail(cursor, line,
                               "fallbacks form a cycle that leads back to receiver %s",
                               bind_quote(receiver->name).text);
            return;
        }
        if (length > FALLBACK_CHAIN_MAX) {
            config_cursor_fail(cursor, line, "receiver %s has a chain of more than %d fallbacks",
                               bind_quote(receiver->name).text, FALLBACK_CHAIN_MAX);
            return;
        }
    }
}

static void check_steps(const struct config_receiver *receiver, const struct names *receivers,
                        struct config_cursor *cursor)
{
    const struct route_config route = { .line = receiver->line,
                                        .escalation = receiver->escalation,
                                        .escalation_count = receiver->escalation_count };
    struct err err = { 0 };
    if (!bind_failed(cursor->binding, receiver) &&
        !route_config_check_escalation(&route, name_is_known, receivers, &err))
        config_cursor_report(cursor, &err);
}

static void check_rotation(const struct config *config, const struct config_receiver *receiver,
                           const struct names *receivers, struct config_cursor *cursor)
{
    const struct rotation *rotation = receiver->rotation;
    if (!rotation || bind_failed(cursor->binding, rotation))
        return;
    for (size_t i = 0; i < rotation->members.n; i++)
        if (!name_is_known(receivers, rotation->members.v[i]))
            config_cursor_fail_key(cursor, rotation->line, "receivers",
                                   "undefined receiver %s used in rotation",
                                   bind_quote(rotation->members.v[i]).text);
    config_check_rotation_members(config, receiver, rotation->line, cursor);
}

/* Returns true if the receiver or one of its fallbacks has a rotation. */
static bool leads_to_rotation(const struct config *config, struct str name)
{
    const struct config_receiver *next = config_receiver_find(config, name);
    for (size_t length = 0; next && !next->rotation && length <= FALLBACK_CHAIN_MAX; length++)
        next = next->fallback ? config_receiver_find(config, next->fallback->receiver) : NULL;
    return next && next->rotation;
}

void config_check_rotation_members(const struct config *config,
                                   const struct config_receiver *receiver, uint32_t line,
                                   struct config_cursor *cursor)
{
    for (size_t i = 0; receiver->rotation && i < receiver->rotation->members.n; i++) {
        const struct str member = receiver->rotation->members.v[i];
        const struct config_receiver *found = config_receiver_find(config, member);
        for (size_t k = 0; found && k < found->escalation_count; k++)
            if (leads_to_rotation(config, found->escalation[k].receiver))
                config_cursor_fail(cursor, line,
                                   "receiver %s cannot be a member of a rotation, because its step "
                                   "to %s leads to a rotation",
                                   bind_quote(member).text,
                                   bind_quote(found->escalation[k].receiver).text);
        if (leads_to_rotation(config, member))
            config_cursor_fail(cursor, line,
                               "receiver %s cannot be a member of a rotation, because it or one of "
                               "its fallbacks has a rotation",
                               bind_quote(member).text);
    }
}

void config_check_announce(const struct config_receiver *receiver,
                           const struct announce_config *announce, struct config_cursor *cursor)
{
    for (size_t kind = 0; announce && kind < RECEIVER_KINDS; kind++)
        if (receiver->kinds[kind].n > 0 && receiver_types[kind]->opens_incidents)
            config_cursor_fail(cursor, announce->line,
                               "receiver %s cannot have announce, because its %s_configs would "
                               "open an incident for each change",
                               bind_quote(receiver->name).text, receiver_types[kind]->name);
}

void config_check_ack_link(const struct config *config, enum tristate ack_link, uint32_t line,
                           struct config_cursor *cursor)
{
    if (ack_link == TRISTATE_TRUE && config->alertmanager->global.receivers.ack_link_url.n == 0)
        config_cursor_fail_key(cursor, line, "ack_link", "ack_link needs ack_link_url in global");
}

void config_check_rotation_links(const struct config *config,
                                 const struct config_receiver *receiver, uint32_t line,
                                 struct config_cursor *cursor)
{
    if (receiver->ack_link != TRISTATE_TRUE || !receiver->rotation)
        return;
    for (size_t i = 0; i < receiver->rotation->members.n; i++) {
        const struct config_receiver *member =
            config_receiver_find(config, receiver->rotation->members.v[i]);
        if (member && member->ack_link == TRISTATE_ABSENT) {
            config_cursor_fail_key(cursor, line, "ack_link",
                                   "ack_link does not apply to the members of a rotation; set it "
                                   "to true or false for %s",
                                   bind_quote(member->name).text);
            return;
        }
    }
}

/* Defines the names of the receivers, and finishes their integrations, fallbacks and rotations. */
static void finish_receivers(struct config *config, struct names *receivers,
                             struct config_cursor *cursor)
{
    /* The keys of `global` may come from several files. */
    config_cursor_set(cursor, NULL);
    if (cursor->count == 1)
        config_cursor_section(cursor, "global");
    struct err err = { 0 };
    if (cursor->has_defaults &&
        !receiver_defaults_check(&config->alertmanager->global.receivers, &err))
        config_cursor_report(cursor, &err);
    const bool has_defaults = cursor->has_defaults && err.code == ERR_NONE;

    const struct str base = config_cursor_section(cursor, "receivers");
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++) {
        struct config_receiver *receiver = &config->alertmanager->receivers[i];
        if (!define_name(receivers, cursor->binding, receiver->name, receiver))
            config_cursor_fail_key(cursor, receiver->line, "name",
                                   "notification config name %s is not unique",
                                   bind_quote(receiver->name).text);
        for (enum receiver_kind kind = 0; has_defaults && kind < RECEIVER_KINDS; kind++)
            finish_integrations(config, receiver, kind, base, cursor);
    }
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++) {
        const struct config_receiver *receiver = &config->alertmanager->receivers[i];
        check_fallback(config, receiver, receivers, cursor);
        check_steps(receiver, receivers, cursor);
        check_rotation(config, receiver, receivers, cursor);
        config_check_announce(receiver, receiver->announce, cursor);
        if (!bind_failed(cursor->binding, receiver->rotation))
            config_check_rotation_links(config, receiver, receiver->line, cursor);
        if (has_defaults)
            config_check_ack_link(config, receiver->ack_link, receiver->line, cursor);
    }
}

static void define_intervals(struct named_interval_config *intervals, size_t count,
                             const char *noun, struct names *names, struct config_cursor *cursor)
{
    for (size_t i = 0; i < count; i++)
        if (!define_name(names, cursor->binding, intervals[i].name, &intervals[i]))
            config_cursor_fail_key(cursor, intervals[i].line, "name", "%s %s is not unique", noun,
                                   bind_quote(intervals[i].name).text);
}

static void check_interval_names(const struct route_config *route, const char *key,
                                 struct str_list used, const struct names *intervals,
                                 struct config_cursor *cursor)
{
    for (size_t i = 0; i < used.n; i++)
        if (!name_is_known(intervals, used.v[i]))
            config_cursor_fail_key(cursor, route->line, key,
                                   "undefined time interval %s used in route",
                                   bind_quote(used.v[i]).text);
}

/* Checks the names that a route and its descendants use, and their escalation steps. */
static void check_routes(const struct route_config *route, const struct names *receivers,
                         const struct names *intervals, struct config_cursor *cursor)
{
    if (route->receiver.n && !name_is_known(receivers, route->receiver))
        config_cursor_fail_key(cursor, route->line, "receiver",
                               "undefined receiver %s used in route",
                               bind_quote(route->receiver).text);
    check_interval_names(route, "active_time_intervals", route->active_time_intervals, intervals,
                         cursor);
    check_interval_names(route, "mute_time_intervals", route->mute_time_intervals, intervals,
                         cursor);

    struct err err = { 0 };
    if (!bind_failed(cursor->binding, route) &&
        !route_config_check_escalation(route, name_is_known, receivers, &err))
        config_cursor_report(cursor, &err);

    for (size_t i = 0; i < route->routes_count; i++)
        check_routes(&route->routes[i], receivers, intervals, cursor);
}

/* The root route must deliver every alert at all times. */
static void check_root_route(const struct route_config *root, struct config_cursor *cursor)
{
    if (root->receiver.n == 0 && !bind_failed(cursor->binding, root))
        config_cursor_fail_key(cursor, root->line, "receiver",
                               "root route must specify a default receiver");
    if (root->matchers.n || root->match.texts.n || root->match_re.texts.n)
        config_cursor_fail_key(cursor, root->line, "matchers",
                               "root route must not have any matchers");
    if (root->mute_time_intervals.n)
        config_cursor_fail_key(cursor, root->line, "mute_time_intervals",
                               "root route must not have any mute time intervals");
    if (root->active_time_intervals.n)
        config_cursor_fail_key(cursor, root->line, "active_time_intervals",
                               "root route must not have any active time intervals");
    if (root->continues)
        config_cursor_fail_key(cursor, root->line, "continue",
                               "cannot have continue in root route");
}

static void check_alertmanager_config(struct config *config, struct config_cursor *cursor)
{
    /* After an error, an absent section may just be misspelled or malformed. */
    const bool had_errors = cursor->binding->errors.total > 0;
    struct names receivers = { &config->alertmanager->receivers_by_name,
                               .incomplete = had_errors && !config->alertmanager->receivers };
    struct names intervals = { &config->alertmanager->intervals_by_name,
                               .incomplete = had_errors && !config->alertmanager->time_intervals &&
                                             !config->alertmanager->mute_time_intervals };

    finish_receivers(config, &receivers, cursor);
    config_cursor_section(cursor, "mute_time_intervals");
    define_intervals(config->alertmanager->mute_time_intervals,
                     config->alertmanager->mute_time_intervals_count, "mute time interval",
                     &intervals, cursor);
    config_cursor_section(cursor, "time_intervals");
    define_intervals(config->alertmanager->time_intervals,
                     config->alertmanager->time_intervals_count, "time interval", &intervals,
                     cursor);

    config_cursor_section(cursor, "route");
    if (config->alertmanager->route) {
        check_root_route(config->alertmanager->route, cursor);
        check_routes(config->alertmanager->route, &receivers, &intervals, cursor);
    } else if (!had_errors) {
        const bool is_empty = !config->root || bind_is_null(config->root);
        config_cursor_fail(cursor, /*line=*/0, "%s",
                           is_empty ? "no route provided in config" : "no routes provided");
    }

    struct err err = { 0 };
    config_cursor_section(cursor, "heartbeats");
    if (!bind_any_failed(cursor->binding, config->alertmanager->heartbeats,
                         config->alertmanager->heartbeats_count,
                         sizeof *config->alertmanager->heartbeats) &&
        !heartbeat_config_check_all(config->alertmanager->heartbeats,
                                    config->alertmanager->heartbeats_count, &err))
        config_cursor_report(cursor, &err);
}

/* ---- Finishing ---- */

/* Runs the `use` callback of each integration. Only receivers that a route reaches get it. */
static void use_integrations(struct config *config, struct config_receiver *receiver)
{
    for (size_t k = 0; k < RECEIVER_KINDS; k++) {
        const struct receiver_type *type = receiver_types[k];
        for (size_t i = 0; type->use && i < receiver->kinds[k].n; i++)
            type->use((char *)receiver->kinds[k].v + i * type->bind.size, &config->arena);
    }
}

void config_mark_receiver_used(struct config *config, struct str name)
{
    const struct map *receivers = &config->alertmanager->receivers_by_name;
    struct config_receiver *receiver = map_get(receivers, name);
    while (receiver) {
        if (!receiver->used)
            use_integrations(config, receiver);
        receiver->used = true;
        for (size_t i = 0; receiver->rotation && i < receiver->rotation->members.n; i++) {
            struct config_receiver *member = map_get(receivers, receiver->rotation->members.v[i]);
            config_mark_receiver_used(config, receiver->rotation->members.v[i]);
            for (size_t k = 0; member && k < member->escalation_count; k++) {
                member->has_route = true;
                config_mark_receiver_used(config, member->escalation[k].receiver);
            }
        }
        receiver = receiver->fallback ? map_get(receivers, receiver->fallback->receiver) : NULL;
    }
}

static void mark_route_used(struct config *config, const struct route_config *route)
{
    config_mark_receiver_used(config, route->receiver);
    for (size_t i = 0; i < route->escalation_count; i++)
        config_mark_receiver_used(config, route->escalation[i].receiver);
    for (size_t i = 0; i < route->routes_count; i++)
        mark_route_used(config, &route->routes[i]);
}

void config_mark_used(struct config *config)
{
    mark_route_used(config, config->alertmanager->route);
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
        if (config->alertmanager->receivers[i].announce)
            config_mark_receiver_used(config, config->alertmanager->receivers[i].name);
}

static void warn_of_duplicate_rule_names(const struct config *config, struct notices *notices)
{
    struct map seen = { 0 };
    for (size_t i = 0; i < config->alertmanager->inhibit_rules_count; i++) {
        const struct inhibit_rule_config *rule = &config->alertmanager->inhibit_rules[i];
        struct notice_field field = { "name", rule->name };
        if (rule->name.n && map_put(&seen, rule->name, &seen))
            notice_add(notices, NOTICE_WARNING, rule->line, &field, 1,
                       "Inhibition rule name is not unique");
    }
    map_deinit(&seen);
}

void alertmanager_config_resolve_paths(struct config *config, struct config_cursor *cursor)
{
    config->alertmanager->templates =
        http_join_dir_list(&config->arena, config_cursor_section(cursor, "templates"),
                           config->alertmanager->templates);

    struct str base = config_cursor_section(cursor, "event_recorder");

    /* An empty section counts as absent. */
    if (config->alertmanager->event_recorder &&
        bind_is_zero(&event_recorder_config_bind, config->alertmanager->event_recorder))
        config->alertmanager->event_recorder = NULL;
    struct event_recorder_config *events = config->alertmanager->event_recorder;
    for (size_t i = 0; events && i < events->file_outputs_count; i++)
        events->file_outputs[i].path =
            http_join_dir(&config->arena, base, events->file_outputs[i].path);
    for (size_t i = 0; events && i < events->webhook_outputs_count; i++)
        if (events->webhook_outputs[i].http_config)
            http_client_config_resolve(events->webhook_outputs[i].http_config, base,
                                       &config->arena);
    for (size_t i = 0; events && i < events->kafka_outputs_count; i++)
        if (events->kafka_outputs[i].tls_config)
            http_tls_config_resolve(events->kafka_outputs[i].tls_config, base, &config->arena);
}

static void release_indexes(void *resource)
{
    struct alertmanager_sections *sections = resource;
    map_deinit(&sections->receivers_by_name);
    map_deinit(&sections->intervals_by_name);
}

void alertmanager_config_finish(struct config *config, struct config_cursor *cursor)
{
    /* The paths in this block are resolved once, before the receivers share it. */
    struct receiver_defaults *global = &config->alertmanager->global.receivers;
    if (cursor->has_defaults && !global->http_config) {
        global->http_config = ARENA_NEW(&config->arena, struct http_client_config);
        http_client_config_init(global->http_config);
    }
    if (cursor->has_defaults)
        http_client_config_resolve(global->http_config, config_cursor_global(cursor, "http_config"),
                                   &config->arena);
    if (!config->has_alertmanager || config->excluded == CONFIG_ALERTMANAGER)
        return;

    bind_cleanup_add(cursor->binding, release_indexes, config->alertmanager);
    check_alertmanager_config(config, cursor);
    if (cursor->binding->errors.total)
        return;

    config_mark_used(config);
    config_cursor_section(cursor, "inhibit_rules");
    warn_of_duplicate_rule_names(config, cursor->binding->notices);
}

/* ---- Queries ---- */

const void *config_receiver_integration(const struct config_receiver *receiver,
                                        enum receiver_kind kind, size_t i)
{
    ASSERT(i < receiver->kinds[kind].n);
    return (const char *)receiver->kinds[kind].v + i * receiver_types[kind]->bind.size;
}

bool config_receiver_resolves_muted(const struct config_receiver *receiver, enum receiver_kind kind,
                                    const struct receiver_common *integration)
{
    /* These keep an incident open until it is resolved. The others only reach people. */
    static const bool keeps_state[RECEIVER_KINDS] = {
        [RECEIVER_WEBHOOK] = true,   [RECEIVER_PAGERDUTY] = true,  [RECEIVER_OPSGENIE] = true,
        [RECEIVER_VICTOROPS] = true, [RECEIVER_INCIDENTIO] = true, [RECEIVER_JIRA] = true,
        [RECEIVER_SNS] = true,
    };
    const enum mute_action action = integration->mute_action == MUTE_ACTION_UNSET
                                        ? receiver->mute_action
                                        : integration->mute_action;
    return integration->send_resolved &&
           (action == MUTE_ACTION_UNSET ? keeps_state[kind] : action == MUTE_ACTION_SEND_RESOLVED);
}

bool config_receiver_is_actionable(const struct config *config,
                                   const struct config_receiver *receiver)
{
    if (receiver->message_style == MESSAGE_STYLE_UNSET)
        return config->alertmanager->global.receivers.message_style == MESSAGE_STYLE_ACTIONABLE;
    return receiver->message_style == MESSAGE_STYLE_ACTIONABLE;
}

bool config_receiver_allows_substitute(const struct config *config,
                                       const struct config_receiver *receiver)
{
    if (receiver->substitute_message == TRISTATE_ABSENT)
        return config->alertmanager->global.receivers.substitute_message != TRISTATE_FALSE;
    return receiver->substitute_message == TRISTATE_TRUE;
}

static struct notify_window window_of(const struct named_interval_config *named)
{
    return (struct notify_window){ named->name, named->compiled, named->intervals_count };
}

const struct notify_window *config_windows(const struct config *config, struct arena *arena,
                                           size_t *count)
{
    *count = config->alertmanager->mute_time_intervals_count +
             config->alertmanager->time_intervals_count;
    struct notify_window *windows = arena_alloc_array(arena, *count, sizeof *windows);
    for (size_t i = 0; i < config->alertmanager->mute_time_intervals_count; i++)
        windows[i] = window_of(&config->alertmanager->mute_time_intervals[i]);
    for (size_t i = 0; i < config->alertmanager->time_intervals_count; i++)
        windows[config->alertmanager->mute_time_intervals_count + i] =
            window_of(&config->alertmanager->time_intervals[i]);
    return windows;
}

const struct named_interval_config *config_interval_find(const struct config *config,
                                                         struct str name)
{
    return config ? map_get(&config->alertmanager->intervals_by_name, name) : NULL;
}

const struct config_receiver *config_receiver_find(const struct config *config, struct str name)
{
    return map_get(&config->alertmanager->receivers_by_name, name);
}

size_t config_integrations_count(const struct config *config, struct str name)
{
    const struct config_receiver *receiver = config_receiver_find(config, name);
    size_t count = receiver && receiver->rotation ? 1 : 0;
    for (size_t kind = 0; receiver && kind < RECEIVER_KINDS; kind++)
        count += receiver->kinds[kind].n;
    return count;
}

void config_dump(const struct config *config, struct buf *out)
{
    if (config->dump.n)
        buf_str(out, config->dump);
    else
        config_write(out, &alertmanager_config_bind, config->alertmanager);
}
