/* Decodes an extensions file and copies its values to the fields that the inline keys set. The rest
 * of the server therefore does not know which file a setting came from. */
#include "config/loader/extensions.h"

#include "base/yaml/documents.h"
#include "config/alertmanager/escalation.h"
#include "config/alertmanager/extension_settings.h"

struct job_extension {
    struct str job_name;
    uint32_t line;
    uint64_t series_limit;
};

struct sections {
    struct alerting_extensions alerting;
    struct job_extension *jobs;
    size_t jobs_count;
};

static const struct bind job_fields[] = {
    BIND_STR(struct job_extension, job_name, "job_name", "Name of a job of the main file."),
    BIND_U64(struct job_extension, series_limit, "series_limit", "Maximum series per target."),
};
static const struct bind_type job_bind = BIND_TYPE(
    struct job_extension, job_fields, .line_offset = offsetof(struct job_extension, line));

static const struct bind metrics_fields[] = {
    BIND_LIST(struct sections, jobs, "scrape_configs", "Settings of scrape jobs.", &job_bind),
};
static const struct bind_type metrics_bind = BIND_TYPE(struct sections, metrics_fields);

/* The state of reading one file. */
struct loader {
    struct config_env env;
    struct binding binding;
    struct config_cursor cursor;
    struct sections sections;
    struct map receivers, jobs;   /* The entries of the file by name. */
    struct str alerting, metrics; /* See struct config_extensions. */
};

static const struct bind file_fields[] = {
    BIND_INLINE(struct sections, alerting, &alerting_extensions_bind),
    { .kind = BIND_KIND_INLINE, .key = "", .doc = "", .type = &metrics_bind },
};
const struct bind_type config_extensions_bind = BIND_TYPE(struct sections, file_fields);

/* ---- Reading the file ---- */

static bool accept_any_name(const void *arg, struct str name)
{
    (void)arg;
    (void)name;
    return true;
}

static void index_entry(struct loader *loader, struct map *entries, const char *key,
                        struct str name, uint32_t line, void *entry)
{
    if (name.n == 0)
        config_cursor_fail(&loader->cursor, line, "missing %s", key);
    else if (map_put(entries, name, entry))
        config_cursor_fail_key(&loader->cursor, line, key, "%s %s is not unique", key,
                               bind_quote(name).text);
}

/* Runs the checks that do not depend on the main configuration. */
static void check_sections(struct loader *loader)
{
    const struct sections *sections = &loader->sections;
    struct err err = { 0 };

    config_cursor_section(&loader->cursor, "receivers");
    for (size_t i = 0; i < sections->alerting.receivers_count; i++) {
        struct receiver_extension *entry = &sections->alerting.receivers[i];
        index_entry(loader, &loader->receivers, "name", entry->name, entry->line, entry);

        const struct route_config route = { .line = entry->line,
                                            .escalation = entry->escalation,
                                            .escalation_count = entry->escalation_count };
        if (!route_config_check_escalation(&route, accept_any_name, /*arg=*/NULL, &err))
            config_cursor_report(&loader->cursor, &err);
    }

    config_cursor_section(&loader->cursor, "heartbeats");
    if (!heartbeat_config_check_all(sections->alerting.heartbeats,
                                    sections->alerting.heartbeats_count, &err))
        config_cursor_report(&loader->cursor, &err);

    config_cursor_section(&loader->cursor, "scrape_configs");
    for (size_t i = 0; i < sections->jobs_count; i++) {
        struct job_extension *entry = &sections->jobs[i];
        index_entry(loader, &loader->jobs, "job_name", entry->job_name, entry->line, entry);
    }
}

static struct str dump_sections(struct loader *loader, const struct bind_type *type,
                                const void *sections)
{
    if (bind_is_zero(type, sections))
        return STR_EMPTY;

    struct buf text = { 0 };
    bind_write(&text, type, sections);
    return arena_str_take(loader->binding.arena, &text);
}

/* Decodes and checks the input. The caller has set the arena of the binding, and owns its cleanups
 * afterwards. It must call loader_deinit() whatever the result. */
static bool loader_read(struct loader *loader, const struct config *config,
                        const struct config_input *input, struct err *err)
{
    if (input->read_error)
        return err_set(err, ERR_INVALID, "%s", input->read_error->text);

    struct binding *binding = &loader->binding;
    struct config_source *source = ARENA_NEW(binding->arena, struct config_source);
    source->path = arena_str(binding->arena, input->path);
    loader->env = (struct config_env){ .matcher_mode = config->matcher_mode,
                                       .fs = input->zones,
                                       .local = config->local_zone };
    binding->env = &loader->env;
    loader->cursor = (struct config_cursor){
        .inputs = input, .sources = source, .count = 1, .binding = binding
    };
    config_cursor_set(&loader->cursor, source);

    struct err syntax_error = { 0 };
    bind_cleanup_add(binding, config_release_document, &source->doc);
    if (yaml_parse(&source->doc, input->text, &syntax_error))
        bind_read_document(binding, &config_extensions_bind, source->doc.root, &loader->sections);
    else
        bind_error_add_syntax(binding, &syntax_error);
    yaml_notice_ignored(&source->doc, input->text, binding->notices);
    if (binding->errors.total == 0)
        check_sections(loader);
    if (!bind_errors_check(&binding->errors, err))
        return false;

    if (config->excluded != CONFIG_ALERTMANAGER)
        loader->alerting =
            dump_sections(loader, &alerting_extensions_bind, &loader->sections.alerting);
    if (config->excluded != CONFIG_PROMETHEUS)
        loader->metrics = dump_sections(loader, &metrics_bind, &loader->sections);
    return true;
}

static void loader_deinit(struct loader *loader)
{
    map_deinit(&loader->receivers);
    map_deinit(&loader->jobs);
}

/* ---- Extending the configuration ---- */

static void warn_of_override(struct loader *loader, uint32_t line, const char *setting)
{
    notice_add(loader->binding.notices, NOTICE_WARNING, line, /*fields=*/NULL, 0,
               "The %s in the main configuration takes precedence", setting);
}

static void extend_style(struct loader *loader, enum message_style *style,
                         enum message_style extension, uint32_t line)
{
    if (*style == MESSAGE_STYLE_UNSET)
        *style = extension;
    else if (extension != MESSAGE_STYLE_UNSET)
        warn_of_override(loader, line, "message_style");
}

static void extend_tristate(struct loader *loader, const char *key, enum tristate *setting,
                            enum tristate extension, uint32_t line)
{
    if (*setting == TRISTATE_ABSENT)
        *setting = extension;
    else if (extension != TRISTATE_ABSENT)
        warn_of_override(loader, line, key);
}

/* Returns a receiver of the main configuration. Records an error and returns NULL if there is none
 * with this name. */
static struct config_receiver *resolve_receiver(struct loader *loader, struct config *config,
                                                const char *key, struct str name, uint32_t line)
{
    struct config_receiver *receiver = map_get(&config->alertmanager->receivers_by_name, name);
    if (!receiver)
        config_cursor_fail_key(&loader->cursor, line, key, "undefined receiver %s",
                               bind_quote(name).text);
    return receiver;
}

/* Returns the integration that an item of the entry's list `key` belongs to. Records an error and
 * returns NULL if the receiver has too few. */
static void *resolve_integration(struct loader *loader, const struct receiver_extension *entry,
                                 const struct config_receiver *receiver, const char *key,
                                 enum receiver_kind kind, size_t index)
{
    if (index < receiver->kinds[kind].n)
        return discard_const(config_receiver_integration(receiver, kind, index));
    config_cursor_fail_key(&loader->cursor, entry->line, key, "receiver %s has no %s[%zu]",
                           bind_quote(receiver->name).text, key, index);
    return NULL;
}

static void extend_integrations(struct loader *loader, const struct receiver_extension *entry,
                                const struct config_receiver *receiver)
{
    for (size_t i = 0; i < entry->webhooks_count; i++) {
        void *webhook =
            resolve_integration(loader, entry, receiver, "webhook_configs", RECEIVER_WEBHOOK, i);
        const char *overridden = webhook ? webhook_extend(webhook, &entry->webhooks[i]) : NULL;
        if (overridden)
            warn_of_override(loader, entry->line, overridden);
    }
}

/* Leaves out the members that are not defined, so that the others share their shifts. */
static void extend_rotation(struct loader *loader, struct config *config,
                            struct config_receiver *receiver, struct rotation *rotation)
{
    if (receiver->rotation) {
        warn_of_override(loader, rotation->line, "rotation");
        return;
    }

    struct str *members = arena_alloc_array(&config->arena, rotation->members.n, sizeof *members);
    size_t count = 0;
    for (size_t i = 0; i < rotation->members.n; i++)
        if (resolve_receiver(loader, config, "receivers", rotation->members.v[i], rotation->line))
            members[count++] = rotation->members.v[i];
    rotation->members = (struct str_list){ members, count };
    receiver->rotation = count > 0 ? rotation : NULL;
}

/* Applies an entry to its receiver, and removes the steps that name no receiver from the entry. */
static void extend_receiver(struct loader *loader, struct config *config,
                            struct receiver_extension *entry)
{
    struct config_receiver *receiver =
        resolve_receiver(loader, config, "name", entry->name, entry->line);
    if (!receiver)
        return;

    struct delayed_receiver *fallback = entry->fallback;
    if (fallback && receiver->fallback)
        warn_of_override(loader, fallback->line, "fallback");
    else if (fallback &&
             resolve_receiver(loader, config, "receiver", fallback->receiver, fallback->line))
        receiver->fallback = fallback;
    if (entry->rotation)
        extend_rotation(loader, config, receiver, entry->rotation);
    if (entry->announce && receiver->announce)
        warn_of_override(loader, entry->announce->line, "announce");
    else if (entry->announce)
        receiver->announce = entry->announce;

    if (receiver->mute_action == MUTE_ACTION_UNSET)
        receiver->mute_action = entry->mute_action;
    else if (entry->mute_action != MUTE_ACTION_UNSET)
        warn_of_override(loader, entry->line, "mute_action");
    extend_style(loader, &receiver->message_style, entry->message_style, entry->line);
    extend_tristate(loader, "substitute_message", &receiver->substitute_message,
                    entry->substitute_message, entry->line);
    extend_tristate(loader, "ack_link", &receiver->ack_link, entry->ack_link, entry->line);
    config_check_ack_link(config, entry->ack_link, entry->line, &loader->cursor);
    extend_integrations(loader, entry, receiver);

    size_t kept = 0;
    for (size_t i = 0; i < entry->escalation_count; i++) {
        const struct delayed_receiver step = entry->escalation[i];
        if (resolve_receiver(loader, config, "receiver", step.receiver, step.line))
            entry->escalation[kept++] = step;
    }
    entry->escalation_count = kept;
    if (kept > 0 && receiver->escalation) {
        warn_of_override(loader, entry->line, "escalation");
    } else if (kept > 0) {
        receiver->escalation = entry->escalation;
        receiver->escalation_count = kept;
        receiver->has_extension_steps = true;
    }
}

/* Applies the steps of the file, and warns about those that do not run. The fallbacks must have no
 * cycle. */
static void extend_routes(struct loader *loader, struct config *config)
{
    config_apply_receiver_steps(config);
    config_mark_used(config);

    for (size_t i = 0; i < loader->sections.alerting.receivers_count; i++) {
        const struct receiver_extension *entry = &loader->sections.alerting.receivers[i];
        const struct config_receiver *receiver = config_receiver_find(config, entry->name);
        if (!receiver || !receiver->has_extension_steps)
            continue;
        if (receiver->has_replaced_steps)
            warn_of_override(loader, entry->line, "escalation of a route");
        else if (!receiver->has_route)
            notice_add(loader->binding.notices, NOTICE_WARNING, entry->line, /*fields=*/NULL, 0,
                       "The escalation has no effect, because no route has this receiver");
    }
}

static void extend_heartbeats(struct loader *loader, struct config *config)
{
    size_t capacity = config->alertmanager->heartbeats_count;
    config_cursor_section(&loader->cursor, "heartbeats");
    for (size_t i = 0; i < loader->sections.alerting.heartbeats_count; i++) {
        const struct heartbeat_config *entry = &loader->sections.alerting.heartbeats[i];
        if (!config->alertmanager->route) {
            config_cursor_fail(&loader->cursor, entry->line, "the main configuration has no route");
        } else if (heartbeat_config_find(config->alertmanager->heartbeats,
                                         config->alertmanager->heartbeats_count, entry->name)) {
            warn_of_override(loader, entry->line, "heartbeat of this name");
        } else {
            ARENA_RESERVE(&config->arena, config->alertmanager->heartbeats, capacity,
                          config->alertmanager->heartbeats_count + 1);
            config->alertmanager->heartbeats[config->alertmanager->heartbeats_count++] = *entry;
        }
    }
}

static void extend_alerting(struct loader *loader, struct config *config)
{
    struct buf dump = { 0 };
    config_dump(config, &dump);
    config->dump = arena_str_take(&config->arena, &dump);

    const struct global_extension *global = loader->sections.alerting.global;
    if (global) {
        config_cursor_section(&loader->cursor, "global");
        struct receiver_defaults *defaults = &config->alertmanager->global.receivers;
        extend_style(loader, &defaults->message_style, global->message_style, global->line);
        extend_tristate(loader, "substitute_message", &defaults->substitute_message,
                        global->substitute_message, global->line);
        if (defaults->ack_link_url.n == 0)
            defaults->ack_link_url = global->ack_link_url;
        else if (global->ack_link_url.n > 0)
            warn_of_override(loader, global->line, "ack_link_url");
    }

    config_cursor_section(&loader->cursor, "receivers");
    for (size_t i = 0; i < loader->sections.alerting.receivers_count; i++)
        extend_receiver(loader, config, &loader->sections.alerting.receivers[i]);
    extend_heartbeats(loader, config);
}

static void extend_jobs(struct loader *loader, struct config *config)
{
    for (size_t i = 0; i < config->prometheus->jobs_count; i++) {
        struct scrape_config *job = discard_const(config->prometheus->jobs[i]);
        const struct job_extension *entry = map_remove(&loader->jobs, job->job_name);
        if (entry && job->settings.limits.series)
            warn_of_override(loader, entry->line, "series_limit");
        else if (entry)
            job->settings.limits.series = entry->series_limit;
        job->limits.series = job->settings.limits.series;
    }

    config_cursor_section(&loader->cursor, "scrape_configs");
    for (size_t i = 0; i < loader->sections.jobs_count; i++) {
        const struct job_extension *entry = &loader->sections.jobs[i];
        if (map_get(&loader->jobs, entry->job_name))
            config_cursor_fail_key(&loader->cursor, entry->line, "job_name", "undefined job %s",
                                   bind_quote(entry->job_name).text);
    }
}

/* Checks the limits that apply to the settings of both files together. */
static bool check_combination(struct loader *loader, const struct config *config, struct err *err)
{
    config_cursor_section(&loader->cursor, "receivers");
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++) {
        const struct config_receiver *receiver = &config->alertmanager->receivers[i];
        const struct receiver_extension *entry = map_get(&loader->receivers, receiver->name);
        config_check_fallback_chain(config, receiver, entry ? entry->line : 0, &loader->cursor);
        config_check_rotation_members(config, receiver, entry ? entry->line : 0, &loader->cursor);
        config_check_rotation_links(config, receiver, entry ? entry->line : 0, &loader->cursor);
        config_check_announce(receiver, receiver->announce, &loader->cursor);
    }

    config_cursor_section(&loader->cursor, "heartbeats");
    if (!heartbeat_config_check_all(config->alertmanager->heartbeats,
                                    config->alertmanager->heartbeats_count, err))
        config_cursor_report(&loader->cursor, err);
    return bind_errors_check(&loader->binding.errors, err);
}

static bool extend(struct loader *loader, struct config *config, struct err *err)
{
    config->extensions = (struct config_extensions){ .path = loader->cursor.current->path,
                                                     .alerting = loader->alerting,
                                                     .metrics = loader->metrics };
    if (loader->alerting.n)
        extend_alerting(loader, config);
    if (loader->metrics.n)
        extend_jobs(loader, config);

    /* The errors so far are undefined names. They do not reject the file, because the two files
     * may be updated at different times. */
    struct err unresolved = { 0 };
    if (!bind_errors_check(&loader->binding.errors, &unresolved))
        config->extensions.unresolved = arena_str(&config->arena, err_text(&unresolved));
    config->extensions.errors = loader->binding.errors;
    loader->binding.errors = (struct bind_errors){ 0 };

    if (!check_combination(loader, config, err))
        return false;
    if (config->alertmanager->route)
        extend_routes(loader, config);
    return true;
}

bool config_extend(struct config *config, const struct config_input *input, struct err *err)
{
    struct loader loader = { .binding = { .arena = &config->arena, .cleanups = config->cleanups } };
    const bool ok = loader_read(&loader, config, input, err) && extend(&loader, config, err);
    if (!ok)
        config->extensions.errors = loader.binding.errors;
    config->cleanups = loader.binding.cleanups;
    loader_deinit(&loader);
    return ok;
}

bool config_extend_strictly(struct config *config, const struct config_input *input,
                            struct err *err)
{
    if (!config_extend(config, input, err))
        return false;
    return config->extensions.unresolved.n == 0 ||
           err_set(err, ERR_INVALID, "%.*s", STR_ARG(config->extensions.unresolved));
}

bool config_extensions_match(const struct config *config, const struct config_input *input)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct loader loader = { .binding = { .arena = &arena } };
    struct err ignored = { 0 };
    const bool matches = loader_read(&loader, config, input, &ignored) &&
                         str_eq(loader.alerting, config->extensions.alerting) &&
                         str_eq(loader.metrics, config->extensions.metrics);

    loader_deinit(&loader);
    bind_cleanups_run(loader.binding.cleanups);
    arena_deinit(&arena);
    return matches;
}
