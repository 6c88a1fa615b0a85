/* Combines the binding tables of all modules into one table for the file, and performs the checks
 * that involve several sections.
 *
 * Errors are collected in the binding, and the checks run even if decoding found some. A check is
 * skipped only if it depends on an object that failed to decode, so that one mistake yields one
 * error.
 *
 * The loader maintains these invariants:
 *
 * - C1: A snapshot is complete before it is returned. Only config_extend() adds to it, before it is
 *   used. Afterwards only its reference count changes.
 * - C2: All its data is in its arena or its documents. Other resources (regular expressions, time
 *   zones) are registered in `cleanups`, which also run when a load fails.
 * - C3: File names in http_config blocks are resolved once, before receivers share the global
 *   block.
 *
 * The sections are first decoded into a separate struct, because the binder clears its target. */
#include "config/config.h"

#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "config/config_int.h"
#include "config/lint.h"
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
    BIND_POINTER(struct config_receiver, fallback, "fallback",
                 "Another receiver to notify while delivery to this one fails.", &fallback_bind),
    RECEIVER_MUTE_ACTION(
        struct config_receiver, mute_action,
        "Whether a notified alert is resolved while it is muted. By default it is not."),
    RECEIVER_MESSAGE_STYLE(struct config_receiver, "Overrides the global `message_style`."),
    RECEIVER_SUBSTITUTE_MESSAGE(struct config_receiver,
                                "Overrides the global `substitute_message`."),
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

/* ---- The file ---- */

#define TRACING_FIELD                                                                              \
    BIND_POINTER(struct config, tracing, "tracing", "Export of traces.", &tracing_config_bind,     \
                 .replaces = true, .inactive = "accepted, but traces are not exported")
#define ALERTMANAGER_FIELDS(global_)                                                               \
    BIND_OBJECT(struct config, global, "global", "Defaults for other sections.", &(global_),       \
                .always = true, .replaces = true),                                                 \
        BIND_POINTER(struct config, route, "route", "The routing tree for notifications.",         \
                     &route_config_bind),                                                          \
        BIND_LIST(struct config, inhibit_rules, "inhibit_rules",                                   \
                  "Rules by which alerts mute other alerts.", &inhibit_rule_config_bind),          \
        BIND_LIST(struct config, receivers, "receivers", "Notification receivers.",                \
                  &config_receiver_bind),                                                          \
        BIND_STRS(struct config, templates, "templates", "Globs of template files.",               \
                  .always = true),                                                                 \
        BIND_LIST(struct config, mute_time_intervals, "mute_time_intervals",                       \
                  "Deprecated form of time_intervals.", &mute_named_interval_bind),                \
        BIND_LIST(struct config, time_intervals, "time_intervals",                                 \
                  "Named intervals, for routes and recurring silences.", &named_interval_bind),    \
        BIND_LIST(struct config, heartbeats, "heartbeats",                                         \
                  "Signals whose absence raises an alert.", &heartbeat_config_bind),               \
        TRACING_FIELD,                                                                             \
        BIND_POINTER(struct config, event_recorder, "event_recorder",                              \
                     "Record of events (feature event-recorder).", &event_recorder_config_bind)

static const struct bind config_fields[] = {
    ALERTMANAGER_FIELDS(global_config_bind),
    BIND_INLINE(struct config, prometheus, &prometheus_sections_bind),
    BIND_INLINE(struct config, prometheus, &prometheus_remote_bind),
};
static const struct bind alertmanager_config_fields[] = {
    ALERTMANAGER_FIELDS(alertmanager_global_config_bind),
};
static const struct bind prometheus_config_fields[] = {
    BIND_OBJECT(struct config, global, "global", "Defaults for other sections.",
                &prometheus_global_config_bind, .always = true),
    BIND_INLINE(struct config, prometheus, &prometheus_sections_bind),
    TRACING_FIELD,
    BIND_INLINE(struct config, prometheus, &prometheus_remote_bind),
};
const struct bind_type config_bind =
    BIND_TYPE(struct config, config_fields, .title = "configuration file");
const struct bind_type alertmanager_config_bind =
    BIND_TYPE(struct config, alertmanager_config_fields);
const struct bind_type prometheus_config_bind = BIND_TYPE(struct config, prometheus_config_fields);

/* ---- Detecting the components ---- */

static bool has_any_key(const struct yaml_node *root, const struct str *keys, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (yaml_get(root, keys[i]))
            return true;
    return false;
}

static bool has_alert_section(const struct yaml_node *root)
{
    static const struct str keys[] = {
        STR_INIT("route"),          STR_INIT("receivers"),      STR_INIT("inhibit_rules"),
        STR_INIT("templates"),      STR_INIT("time_intervals"), STR_INIT("mute_time_intervals"),
        STR_INIT("event_recorder"), STR_INIT("heartbeats"),
    };
    return has_any_key(root, keys, ARRAY_LEN(keys));
}

static bool has_prometheus_section(const struct yaml_node *root)
{
    static const struct str keys[] = {
        STR_INIT("scrape_configs"), STR_INIT("scrape_config_files"),
        STR_INIT("rule_files"),     STR_INIT("alerting"),
        STR_INIT("remote_write"),   STR_INIT("remote_read"),
        STR_INIT("storage"),        STR_INIT("otlp"),
        STR_INIT("runtime"),
    };
    return has_any_key(root, keys, ARRAY_LEN(keys)) ||
           (!has_alert_section(root) &&
            global_config_has_prometheus_key(yaml_get(root, STR("global"))));
}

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
        if (!type->finish(integration, &config->global.receivers, &config->arena, &err))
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

/* Defines the names of the receivers, and finishes their integrations and fallbacks. */
static void finish_receivers(struct config *config, struct names *receivers,
                             struct config_cursor *cursor)
{
    /* The keys of `global` may come from several files. */
    config_cursor_set(cursor, NULL);
    if (cursor->count == 1)
        config_cursor_section(cursor, "global");
    struct err err = { 0 };
    if (cursor->has_defaults && !receiver_defaults_check(&config->global.receivers, &err))
        config_cursor_report(cursor, &err);
    const bool has_defaults = cursor->has_defaults && err.code == ERR_NONE;

    const struct str base = config_cursor_section(cursor, "receivers");
    for (size_t i = 0; i < config->receivers_count; i++) {
        struct config_receiver *receiver = &config->receivers[i];
        if (!define_name(receivers, cursor->binding, receiver->name, receiver))
            config_cursor_fail_key(cursor, receiver->line, "name",
                                   "notification config name %s is not unique",
                                   bind_quote(receiver->name).text);
        for (enum receiver_kind kind = 0; has_defaults && kind < RECEIVER_KINDS; kind++)
            finish_integrations(config, receiver, kind, base, cursor);
    }
    for (size_t i = 0; i < config->receivers_count; i++)
        check_fallback(config, &config->receivers[i], receivers, cursor);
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
    struct names receivers = { &config->receivers_by_name,
                               .incomplete = had_errors && !config->receivers };
    struct names intervals = { &config->intervals_by_name,
                               .incomplete = had_errors && !config->time_intervals &&
                                             !config->mute_time_intervals };

    finish_receivers(config, &receivers, cursor);
    config_cursor_section(cursor, "mute_time_intervals");
    define_intervals(config->mute_time_intervals, config->mute_time_intervals_count,
                     "mute time interval", &intervals, cursor);
    config_cursor_section(cursor, "time_intervals");
    define_intervals(config->time_intervals, config->time_intervals_count, "time interval",
                     &intervals, cursor);

    config_cursor_section(cursor, "route");
    if (config->route) {
        check_root_route(config->route, cursor);
        check_routes(config->route, &receivers, &intervals, cursor);
    } else if (!had_errors) {
        const bool is_empty = !config->root || bind_is_null(config->root);
        config_cursor_fail(cursor, /*line=*/0, "%s",
                           is_empty ? "no route provided in config" : "no routes provided");
    }

    struct err err = { 0 };
    config_cursor_section(cursor, "heartbeats");
    if (!bind_any_failed(cursor->binding, config->heartbeats, config->heartbeats_count,
                         sizeof *config->heartbeats) &&
        !heartbeat_config_check_all(config->heartbeats, config->heartbeats_count, &err))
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

/* Marks a receiver and its fallbacks. */
static void mark_receiver_used(struct config *config, struct str name)
{
    const struct map *receivers = &config->receivers_by_name;
    struct config_receiver *receiver = map_get(receivers, name);
    while (receiver) {
        if (!receiver->used)
            use_integrations(config, receiver);
        receiver->used = true;
        receiver = receiver->fallback ? map_get(receivers, receiver->fallback->receiver) : NULL;
    }
}

void config_mark_used(struct config *config, const struct route_config *route)
{
    mark_receiver_used(config, route->receiver);
    for (size_t i = 0; i < route->escalation_count; i++)
        mark_receiver_used(config, route->escalation[i].receiver);
    for (size_t i = 0; i < route->routes_count; i++)
        config_mark_used(config, &route->routes[i]);
}

static void warn_of_duplicate_rule_names(const struct config *config, struct notices *notices)
{
    struct map seen = { 0 };
    for (size_t i = 0; i < config->inhibit_rules_count; i++) {
        const struct inhibit_rule_config *rule = &config->inhibit_rules[i];
        struct notice_field field = { "name", rule->name };
        if (rule->name.n && map_put(&seen, rule->name, &seen))
            notice_add(notices, NOTICE_WARNING, rule->line, &field, 1,
                       "Inhibition rule name is not unique");
    }
    map_deinit(&seen);
}

static void resolve_paths(struct config *config, struct config_cursor *cursor)
{
    config->templates = http_join_dir_list(
        &config->arena, config_cursor_section(cursor, "templates"), config->templates);

    struct str base = config_cursor_section(cursor, "event_recorder");

    /* An empty section counts as absent. */
    if (config->event_recorder && bind_is_zero(&event_recorder_config_bind, config->event_recorder))
        config->event_recorder = NULL;
    struct event_recorder_config *events = config->event_recorder;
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

/* Applies the global defaults that the checks across sections depend on. */
static void apply_global_defaults(struct config *config, const struct config_options *options,
                                  struct config_cursor *cursor)
{
    struct receiver_defaults *global = &config->global.receivers;
    if (!global->http_config) {
        global->http_config = ARENA_NEW(&config->arena, struct http_client_config);
        http_client_config_init(global->http_config);
    }
    http_client_config_resolve(global->http_config, config_cursor_global(cursor, "http_config"),
                               &config->arena);

    struct scrape_settings *scrape = &config->global.prometheus.scrape;
    if (scrape->extra_metrics == TRISTATE_ABSENT)
        scrape->extra_metrics = options->extra_scrape_metrics ? TRISTATE_TRUE : TRISTATE_FALSE;
    scrape->start_zeros = options->start_zeros;
    if (scrape->start_zeros && !scrape->protocols.v)
        scrape->protocols = scrape_protocols_from(SCRAPE_PROTO);
    global_config_fill(&config->global);
}

static void finish_alertmanager_config(struct config *config, struct config_cursor *cursor)
{
    check_alertmanager_config(config, cursor);
    if (cursor->binding->errors.total)
        return;

    config_mark_used(config, config->route);
    config_cursor_section(cursor, "inhibit_rules");
    warn_of_duplicate_rule_names(config, cursor->binding->notices);
}

/* ---- Loading ---- */

static void config_free(struct config *config)
{
    bind_cleanups_run(config->cleanups);
    for (struct config_file *f = config->files; f; f = f->next)
        yaml_doc_deinit(&f->doc);
    zone_release(config->local_zone);
    config_variables_deinit(&config->variables);
    map_deinit(&config->receivers_by_name);
    map_deinit(&config->intervals_by_name);
    for (size_t i = 0; i < config->sources_count; i++)
        yaml_doc_deinit(&config->sources[i].doc);
    arena_deinit(&config->arena);
    mem_free(config);
}

/* Copies the decoded sections into config and preserves its arena, sources and variables. */
static void adopt_sections(struct config *config, const struct config *sections)
{
    struct config before = *config;
    *config = *sections;
    config->arena = before.arena;
    config->variables = before.variables;
    config->sources = before.sources;
    config->sources_count = before.sources_count;
    refcount_init(&config->refs);
}

static void finish_prometheus_config(struct config *config, const struct config *decoded,
                                     const struct config_options *options,
                                     struct config_cursor *cursor)
{
    const struct yaml_node *global = yaml_get(config->root, STR("global"));
    const struct prometheus_config_context context = { .global = &config->global.prometheus,
                                                       .decoded = &decoded->prometheus,
                                                       .cursor = cursor,
                                                       .fs = options->fs,
                                                       .environment = options->environment,
                                                       .binding = cursor->binding,
                                                       .files = &config->files };

    /* Prometheus sets the default escaping scheme only if `global` is absent. */
    if (!global || bind_is_null(global))
        config->global.prometheus.scrape.escaping = scrape_escaping_text(ESCAPE_ALLOW_UTF8);

    if (config->tracing && config->tracing->tls_config)
        http_tls_config_resolve(config->tracing->tls_config,
                                config_cursor_section(cursor, "tracing"), &config->arena);
    prometheus_config_finish(&config->prometheus, &context);
}

/* Binds the cursor's file on its own and discards the result. Nodes do not know their file, so this
 * is how errors and notices are attributed to one of several files. */
static void check_source(const struct config_cursor *cursor)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct binding scratch = { .arena = &arena,
                               .notices = cursor->binding->notices,
                               .env = cursor->binding->env };
    struct config sections = { 0 };
    bind_read_document(&scratch, &config_bind, cursor->current->doc.root, &sections);
    bind_cleanups_run(scratch.cleanups);
    arena_deinit(&arena);

    /* The messages must outlive the scratch arena, so an invalid file is bound again. */
    if (scratch.errors.total) {
        cursor->binding->notices = NULL;
        bind_read_document(cursor->binding, &config_bind, cursor->current->doc.root, &sections);
    }
}

/* Attributes the files that have no recognizable section (config/scope.h). */
static void assign_ambiguous_sources(struct config_source *sources, size_t count)
{
    /* Find the components for which no file looks like alertmanager.yml or prometheus.yml. */
    enum config_scope without_main_file = CONFIG_BOTH;
    bool has_route = false;
    size_t unusable = 0;
    for (size_t i = 0; i < count; i++) {
        without_main_file &= ~config_scope_of_main_file(sources[i].doc.root);
        if (yaml_get(sources[i].doc.root, STR("route")))
            has_route = true;
        if (sources[i].error)
            unusable++;
    }

    for (struct config_source *source = sources; source < sources + count; source++) {
        if (source->scope == CONFIG_NEITHER && has_route)
            source->scope = CONFIG_PROMETHEUS;
        else if (source->scope == CONFIG_NEITHER)
            source->scope = unusable > 1 ? CONFIG_BOTH : without_main_file;
    }
}

/* Creates a configuration that has only its sources. Errors are recorded in the sources. */
static struct config *parse_sources(const struct config_input *inputs, size_t count)
{
    struct config *config = MEM_NEW(struct config);
    refcount_init(&config->refs);
    arena_init(&config->arena, ARENA_NO_LIMIT);
    config->sources = arena_alloc_array(&config->arena, count, sizeof *config->sources);
    config->sources_count = count;

    for (size_t i = 0; i < count; i++) {
        struct config_source *source = &config->sources[i];
        struct err *error = ARENA_NEW(&config->arena, struct err);
        *source = (struct config_source){ .path = arena_str(&config->arena, inputs[i].path) };
        source->base = http_path_clean(&config->arena, fs_dir_of(source->path));

        bool ok = yaml_parse(&source->doc, inputs[i].text, error);
        if (inputs[i].read_error)
            ok = err_copy(error, inputs[i].read_error);
        if (ok) {
            source->scope = config_scope_of_tree(source->doc.root);
        } else {
            source->scope = config_scope_of_text(inputs[i].text);
            source->doc.root = NULL;
            source->error = error;
        }
    }

    assign_ambiguous_sources(config->sources, count);
    return config;
}

/* A component runs if any of the files would start it. */
static enum config_scope components_of(const struct config *config,
                                       const struct config_options *options)
{
    enum config_scope components = options->tsdb_path_given ? CONFIG_PROMETHEUS : CONFIG_NEITHER;
    for (size_t i = 0; i < config->sources_count; i++) {
        const struct config_source *source = &config->sources[i];
        if (source->error)
            components |= source->scope;
        if (has_prometheus_section(source->doc.root))
            components |= CONFIG_PROMETHEUS;
        if (has_alert_section(source->doc.root))
            components |= CONFIG_ALERTMANAGER;
    }

    /* Files without any section count as an alertmanager.yml, and fail for the missing route. */
    return components ? components : CONFIG_ALERTMANAGER;
}

enum config_scope config_find_components(const struct config_input *inputs, size_t count,
                                         const struct config_options *options)
{
    struct config *config = parse_sources(inputs, count);
    const enum config_scope components = components_of(config, options);
    config_free(config);
    return components;
}

/* Returns true if the Alertmanager sections of `other` are valid and do not repeat those of
 * main_file. */
static bool can_extend(const struct config_source *main_file, const struct config_source *other,
                       const struct binding *binding)
{
    if (other->error)
        return false;

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct config_source sources[] = { *main_file, *other };
    sources[1].doc.root = config_scope_exclude(other->doc.root, CONFIG_PROMETHEUS, &arena);
    const struct config_input inputs[ARRAY_LEN(sources)] = { 0 };
    struct binding scratch = { .arena = &arena, .env = binding->env };
    struct config_cursor cursor = {
        .inputs = inputs, .sources = sources, .count = ARRAY_LEN(sources), .binding = &scratch
    };

    struct config sections = { 0 };
    bind_read_document(&scratch, &config_bind, sources[1].doc.root, &sections);
    (void)config_sources_merge(&cursor);
    bind_cleanups_run(scratch.cleanups);
    arena_deinit(&arena);
    return scratch.errors.total == 0;
}

/* Keeps a stray Alertmanager section in prometheus.yml from stopping alerting (config/scope.h). */
static void isolate_stray_sections(struct config *config, const struct binding *binding)
{
    const struct config_source *main_file = NULL;
    for (size_t i = 0; i < config->sources_count; i++)
        if (config_scope_of_main_file(config->sources[i].doc.root) == CONFIG_ALERTMANAGER)
            main_file = &config->sources[i];

    for (size_t i = 0; main_file && i < config->sources_count; i++) {
        struct config_source *source = &config->sources[i];
        if (source->scope == CONFIG_BOTH && !can_extend(main_file, source, binding))
            source->scope = CONFIG_PROMETHEUS;
    }
}

/* Rejects a key of a component that does not read the cursor's file. */
static void reject_foreign_key(struct config_cursor *cursor)
{
    /* For a file of both components, `other` is CONFIG_NEITHER and every key is allowed. */
    const enum config_scope other = CONFIG_BOTH ^ cursor->current->scope;
    const struct yaml_node *key =
        other ? config_scope_find_key(cursor->current->doc.root, other) : NULL;
    if (key)
        config_cursor_fail(cursor, key->line, "%.*s belongs in the file of the %s component",
                           STR_ARG(key->text), config_scope_name(other));
}

/* Removes the parts of the excluded component from the sources, and records the errors that concern
 * a single file. Returns false if the files are too damaged to be checked against each other. */
static bool select_sources(struct config *config, enum config_scope excluded,
                           struct config_cursor *cursor)
{
    struct binding *binding = cursor->binding;
    bool usable = true;
    for (size_t i = 0; i < cursor->count; i++) {
        struct config_source *source = &config->sources[i];
        config_cursor_set(cursor, source);
        if (source->scope == excluded) {
            source->doc.root = NULL;
        } else if (source->error) {
            if (cursor->inputs[i].read_error) /* Its text already names the file. */
                binding->file = STR_EMPTY;
            bind_error_add_syntax(binding, source->error);
            usable = false;
        } else {
            reject_foreign_key(cursor);
            if (excluded)
                source->doc.root = config_scope_exclude(source->doc.root, excluded, &config->arena);
            if (cursor->count > 1)
                check_source(cursor);
        }
    }
    return usable && binding->errors.total < BIND_ERRORS_MAX;
}

/* Decodes the sources into *sections, and sets sections->root. Returns false if they conflict. */
static bool decode_sources(struct config_cursor *cursor, struct config *sections)
{
    struct binding *binding = cursor->binding;
    if (cursor->count == 1) {
        bind_read_document(binding, &config_bind, cursor->sources[0].doc.root, sections);
        sections->root = cursor->sources[0].doc.root;
        return true;
    }

    const size_t errors_before = binding->errors.total;
    const struct yaml_node *root = config_sources_merge(cursor);
    if (binding->errors.total != errors_before)
        return false;

    /* check_source() has reported the notices and errors of each file. Unless the files are valid
     * by themselves, the errors of this pass would only repeat them. */
    const struct bind_errors reported = binding->errors;
    binding->notices = NULL;
    binding->errors = (struct bind_errors){ 0 };
    bind_read_document(binding, &config_bind, root, sections);
    if (reported.total && binding->errors.total <= BIND_ERRORS_MAX)
        binding->errors = reported;
    sections->root = root;
    return true;
}

/* Computes config.hash, as described in config.h. */
static double hash_inputs(const struct config_cursor *cursor)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < cursor->count; i++) {
        const struct yaml_node *root = cursor->sources[i].doc.root;
        if (cursor->count == 1 || has_alert_section(root) ||
            global_config_has_alertmanager_key(yaml_get(root, STR("global"))))
            buf_str(&text, cursor->inputs[i].text);
    }

    double hash = config_hash(buf_view(&text));
    buf_deinit(&text);
    return hash;
}

/* Builds the snapshot from its sources. Errors are recorded in the cursor's binding. */
static void load(struct config *config, const struct config_options *options,
                 struct config_cursor *cursor)
{
    const enum config_scope components = components_of(config, options);
    config->variables =
        (struct config_variables){ .mode = options->variables,
                                   .environment = options->environment,
                                   .allows_unset = options->allows_unset_variables };
    for (size_t i = 0; i < config->sources_count; i++)
        config_variables_apply(&config->variables, &config->sources[i], &config->arena);
    isolate_stray_sections(config, cursor->binding);
    if (!select_sources(config, options->excluded, cursor))
        return;

    struct config sections = { 0 };
    if (!decode_sources(cursor, &sections))
        return;
    adopt_sections(config, &sections);
    config->hash = hash_inputs(cursor);
    config->excluded = options->excluded;
    config->matcher_mode = options->matcher_mode;
    config->has_alertmanager = components & CONFIG_ALERTMANAGER;
    config->prometheus.present = components & CONFIG_PROMETHEUS;

    cursor->has_defaults = !bind_failed(cursor->binding, &sections.global);
    if (cursor->has_defaults)
        apply_global_defaults(config, options, cursor);

    const enum config_scope loaded = components & ~options->excluded;
    if (loaded & CONFIG_ALERTMANAGER)
        finish_alertmanager_config(config, cursor);
    if (loaded & CONFIG_PROMETHEUS)
        finish_prometheus_config(config, &sections, options, cursor);
    if (cursor->binding->errors.total == 0)
        resolve_paths(config, cursor);
}

struct failed_load {
    const struct config *config;
    const struct config_options *options;
    struct binding *binding;
};

static void report_finding(void *arg, const struct config_finding *finding)
{
    const struct failed_load *failure = arg;
    struct config_finding copy = *finding;
    config_variables_allow_for_unset(&failure->config->variables, &copy);
    failure->options->report(failure->options->report_arg, &copy);
}

/* Adds an error to those of the binding, and reports a warning at once. */
static void record_finding(void *arg, const struct config_finding *finding)
{
    const struct failed_load *failure = arg;
    if (!finding_kind_is_error(finding->kind)) {
        report_finding(arg, finding);
        return;
    }
    failure->binding->file = finding->file;
    bind_error_add(failure->binding, finding->line, finding->field, finding->message);
}

/* Returns the message of an error without the values of variables, and with a hint if there is
 * one. */
static struct str revise_message(struct config *config, const struct bind_error *error)
{
    const struct config_variables *variables = &config->variables;
    struct arena *arena = &config->arena;
    if (error->cause == ERR_CAUSE_UNKNOWN_KEY) {
        if (str_starts(error->key, STR("receivers[")) && str_ends(error->key, STR("].escalation")))
            return STR("unknown key; put it on a route, or on the receiver in the extensions file "
                       "(--config.extensions-file)");
        return error->message;
    }

    const struct variable_use *use = config_variables_use_at(variables, error);
    if (!use || use->is_unset)
        return config_variables_hide(variables, arena, error->message);
    if (variables->mode != VARIABLES_EXPANDED)
        return arena_printf(arena, "%.*s; ${%.*s} is expanded only with --config.expand-env",
                            STR_ARG(error->message), STR_ARG(use->name));

    const struct str message =
        use->is_public ? config_variables_hide(variables, arena, error->message)
                       : config_variables_hide_quotations(variables, arena, error->message);
    return arena_printf(arena, "%.*s (after expanding ${%.*s})", STR_ARG(message),
                        STR_ARG(use->name));
}

/* Puts the errors of variables before those of the binding, and revises the latter. */
static void revise_errors(struct config *config, enum config_scope excluded,
                          struct binding *binding)
{
    const struct bind_errors errors = binding->errors;
    binding->errors = (struct bind_errors){ 0 };
    for (size_t i = 0; i < config->variables.uses_count && excluded != CONFIG_ALERTMANAGER; i++) {
        const struct variable_use *use = &config->variables.uses[i];
        binding->file = use->source->path;
        if (use->error && use->source->scope != excluded)
            bind_error_add(
                binding, use->line, use->field,
                arena_printf(&config->arena, "${%.*s} %s", STR_ARG(use->name), use->error));
    }
    for (size_t i = 0; i < errors.count; i++) {
        binding->file = errors.v[i].file;
        bind_error_add(binding, errors.v[i].line, errors.v[i].key,
                       revise_message(config, &errors.v[i]));
        bind_error_set_cause(binding, errors.v[i].cause);
    }
    binding->errors.total += errors.total - errors.count;
}

static void hide_variables_in_notices(const struct config *config, struct notices *notices)
{
    for (size_t i = 0; notices && i < notices->n; i++) {
        struct notice *notice = &notices->v[i];
        for (size_t k = 0; k < notice->fields_count; k++)
            notice->fields[k].value =
                config_variables_hide(&config->variables, &notices->arena, notice->fields[k].value);
    }
}

/* Returns a new snapshot, even if it is invalid. Its errors are in *binding. */
static struct config *load_inputs(const struct config_input *inputs, size_t count,
                                  const struct config_options *options, struct binding *binding)
{
    struct config *config = parse_sources(inputs, count);
    struct config_env *env = ARENA_NEW(&config->arena, struct config_env);
    *env = (struct config_env){ .matcher_mode = options->matcher_mode,
                                .fs = options->fs,
                                .local = options->local_zone };
    *binding = (struct binding){ .arena = &config->arena, .env = env };
    struct config_cursor cursor = {
        .inputs = inputs, .sources = config->sources, .count = count, .binding = binding
    };
    load(config, options, &cursor);
    config->local_zone = zone_retain(options->local_zone);
    config->cleanups = binding->cleanups;

    revise_errors(config, options->excluded, binding);
    for (size_t i = 0; i < count; i++)
        hide_variables_in_notices(config, inputs[i].notices);
    return config;
}

/* Sets config->dump from a second load with placeholders, which receivers inherit from `global` as
 * they do the values. If a check rejects a placeholder, the decoded sections are still shown. */
static void dump_with_placeholders(struct config *config, const struct config_input *inputs,
                                   struct config_options options)
{
    const size_t count = config->sources_count;
    struct config_input *quiet_inputs = mem_dup(inputs, count * sizeof *inputs);
    for (size_t i = 0; i < count; i++)
        quiet_inputs[i].notices = NULL;
    options.variables = VARIABLES_PLACEHOLDERS;
    options.excluded = CONFIG_PROMETHEUS;
    struct config *shown = load_inputs(quiet_inputs, count, &options, &(struct binding){ 0 });

    struct buf text = { 0 };
    buf_c(&text, CONFIG_PLACEHOLDERS_COMMENT);
    for (size_t i = 0; i < shown->variables.uses_count; i++) {
        const struct variable_use *use = &shown->variables.uses[i];
        if (use->is_replaced)
            buf_printf(&text, "# %.*s has a placeholder for ${%.*s}.\n", STR_ARG(use->field),
                       STR_ARG(use->name));
    }
    config_dump(shown, &text);
    config->dump = arena_str_take(&config->arena, &text);
    config_free(shown);
    mem_free(quiet_inputs);
}

bool config_load_files(const struct config_input *inputs, size_t count,
                       const struct config_options *options, struct config **out, struct err *err)
{
    ASSERT(count > 0);
    struct binding binding;
    struct config *config = load_inputs(inputs, count, options, &binding);
    if (bind_errors_check(&binding.errors, err)) {
        if (config->route && options->variables == VARIABLES_EXPANDED &&
            config->variables.uses_count > 0)
            dump_with_placeholders(config, inputs, *options);
        *out = config;
        return true;
    }

    if (options->report) {
        struct failed_load failure = { config, options, &binding };
        config_lint(config, options->fs, record_finding, &failure);
        config_report_errors(options->path, &binding.errors, err, report_finding, &failure);
    }
    if (options->errors)
        bind_errors_write(&binding.errors, SIZE_MAX, options->errors);
    config_free(config);
    return false;
}

bool config_load(struct str text, const struct config_options *options, struct config **out,
                 struct notices *notices, struct err *err)
{
    const struct config_input input = { .path = options->path, .text = text, .notices = notices };
    return config_load_files(&input, 1, options, out, err);
}

const struct config *config_retain(const struct config *config)
{
    struct config *counted = discard_const(config);
    if (counted)
        refcount_retain(&counted->refs);
    return config;
}

void config_release(const struct config *config)
{
    struct config *counted = discard_const(config);
    if (counted && refcount_release(&counted->refs))
        config_free(counted);
}

void config_owner_retain(void *config)
{
    config_retain(config);
}

void config_owner_release(void *config)
{
    config_release(config);
}

/* ---- Queries ---- */

const void *config_receiver_integration(const struct config_receiver *receiver,
                                        enum receiver_kind kind, size_t i)
{
    ASSERT(i < receiver->kinds[kind].n);
    return (const char *)receiver->kinds[kind].v + i * receiver_types[kind]->bind.size;
}

bool config_receiver_resolves_muted(const struct config_receiver *receiver,
                                    const struct receiver_common *integration)
{
    const enum mute_action action = integration->mute_action == MUTE_ACTION_UNSET
                                        ? receiver->mute_action
                                        : integration->mute_action;
    return integration->send_resolved && action == MUTE_ACTION_SEND_RESOLVED;
}

bool config_receiver_is_actionable(const struct config *config,
                                   const struct config_receiver *receiver)
{
    if (receiver->message_style == MESSAGE_STYLE_UNSET)
        return config->global.receivers.message_style == MESSAGE_STYLE_ACTIONABLE;
    return receiver->message_style == MESSAGE_STYLE_ACTIONABLE;
}

bool config_receiver_allows_substitute(const struct config *config,
                                       const struct config_receiver *receiver)
{
    if (receiver->substitute_message == TRISTATE_ABSENT)
        return config->global.receivers.substitute_message != TRISTATE_FALSE;
    return receiver->substitute_message == TRISTATE_TRUE;
}

static struct notify_window window_of(const struct named_interval_config *named)
{
    return (struct notify_window){ named->name, named->compiled, named->intervals_count };
}

const struct notify_window *config_windows(const struct config *config, struct arena *arena,
                                           size_t *count)
{
    *count = config->mute_time_intervals_count + config->time_intervals_count;
    struct notify_window *windows = arena_alloc_array(arena, *count, sizeof *windows);
    for (size_t i = 0; i < config->mute_time_intervals_count; i++)
        windows[i] = window_of(&config->mute_time_intervals[i]);
    for (size_t i = 0; i < config->time_intervals_count; i++)
        windows[config->mute_time_intervals_count + i] = window_of(&config->time_intervals[i]);
    return windows;
}

const struct named_interval_config *config_interval_find(const struct config *config,
                                                         struct str name)
{
    return config ? map_get(&config->intervals_by_name, name) : NULL;
}

const struct config_receiver *config_receiver_find(const struct config *config, struct str name)
{
    return map_get(&config->receivers_by_name, name);
}

size_t config_integrations_count(const struct config *config, struct str name)
{
    const struct config_receiver *receiver = config_receiver_find(config, name);
    size_t count = 0;
    for (size_t kind = 0; receiver && kind < RECEIVER_KINDS; kind++)
        count += receiver->kinds[kind].n;
    return count;
}

/* Appends text and masks the passwords of URLs. Dozens of plain string fields may hold a URL, so
 * the finished dump is scanned instead of each field. */
static void append_without_passwords(struct buf *out, struct str text)
{
    for (;;) {
        size_t at = str_find(text, STR("://"));
        if (at == STR_NPOS)
            break;

        size_t begin = at + strlen("://"), end = begin;
        while (end < text.n && !strchr("/?# \n", text.p[end]))
            end++;

        struct str authority = str_sub(text, begin, end - begin);
        size_t colon = str_find_byte(authority, ':'), host = str_rfind_byte(authority, '@');
        bool has_password = host != STR_NPOS && colon < host;
        buf_append(out, text.p, has_password ? begin + colon : begin);
        buf_c(out, has_password ? ":xxxxx" : "");
        text = str_from(text, has_password ? begin + host : begin);
    }
    buf_str(out, text);
}

static void dump(const struct config *config, const struct bind_type *type, struct buf *out)
{
    struct buf text = { 0 };
    bind_write(&text, type, config);
    append_without_passwords(out, buf_view(&text));
    buf_deinit(&text);
}

void config_dump(const struct config *config, struct buf *out)
{
    if (config->dump.n)
        buf_str(out, config->dump);
    else
        dump(config, &alertmanager_config_bind, out);
}

void config_prometheus_dump(const struct config *config,
                            const struct tsdb_retention_config *retention, struct buf *out)
{
    /* Copy only the fields to dump, because other threads modify refs. */
    struct config shown = { .global = config->global,
                            .tracing = config->tracing,
                            .prometheus = config->prometheus };
    struct tsdb_config tsdb = { .out_of_order_time_window_ms = 0 };
    struct tsdb_retention_config from_flags = *retention;

    if (config->prometheus.storage.tsdb)
        tsdb = *config->prometheus.storage.tsdb;
    if (!tsdb.retention)
        tsdb.retention = &from_flags;
    shown.prometheus.storage.tsdb = &tsdb;
    dump(&shown, &prometheus_config_bind, out);
}

double config_hash(struct str text)
{
    uint8_t sum[MD5_BYTES];
    hash_md5(text, sum);
    const uint64_t low_48_bits = (UINT64_C(1) << 48) - 1; /* A double represents them exactly. */
    return (double)(get_le64(sum) & low_48_bits);
}
