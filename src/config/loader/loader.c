/* Combines the binding tables of both components into one table for the file, and loads it. Errors
 * are collected in the binding. The loader maintains these invariants:
 *
 * - C1: A snapshot is complete before it is returned. Only config_extend() adds to it, before it is
 *   used. Afterwards only its reference count changes.
 * - C2: All its data is in its arena or its documents. Other resources (regular expressions, time
 *   zones) are registered in `cleanups`, which also run when a load fails. */
#include "config/loader/loader.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "base/yaml/comments.h"
#include "base/yaml/documents.h"
#include "config/alertmanager/escalation.h"
#include "config/alertmanager/lint.h"
#include "config/loader/attribution.h"
#include "config/loader/secret_paths.h"

/* ---- The file ---- */

/* The components share the mapping `global`, and their keys do not overlap. */
struct globals {
    struct alertmanager_global_config alertmanager;
    struct prometheus_global_config prometheus;
};
struct sections {
    struct alertmanager_sections alertmanager;
    struct prometheus_config prometheus;
    struct globals global;
};

static bool check_globals(struct binding *binding, void *object, struct err *err)
{
    struct globals *globals = object;
    return global_config_check(binding, &globals->prometheus, err);
}

static const struct bind global_fields[] = {
    BIND_INLINE(struct globals, alertmanager, &alertmanager_global_config_bind),
    BIND_INLINE(struct globals, prometheus, &prometheus_global_config_bind),
};
static const struct bind_type global_bind =
    BIND_TYPE(struct globals, global_fields, .title = "global", .check = check_globals,
              .null_defaults = true);

static const struct bind config_fields[] = {
    BIND_OBJECT(struct sections, global, "global", "Defaults for other sections.", &global_bind,
                .always = true, .replaces = true),
    BIND_INLINE(struct sections, alertmanager, &alertmanager_sections_bind),
    BIND_INLINE(struct sections, prometheus, &prometheus_sections_bind),
    BIND_INLINE(struct sections, prometheus, &prometheus_remote_bind),
};
const struct bind_type config_bind =
    BIND_TYPE(struct sections, config_fields, .title = "configuration file");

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

static size_t count_prometheus_globals(const struct yaml_node *root)
{
    const struct yaml_node *global = yaml_get(root, STR("global"));
    size_t count = 0;
    for (size_t i = 0; i < prometheus_global_config_bind.fields_count; i++)
        if (yaml_get(global, str_c(prometheus_global_config_bind.fields[i].key)))
            count++;
    return count;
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
           (!has_alert_section(root) && count_prometheus_globals(root) > 0);
}

/* ---- Loading ---- */

/* Binds the cursor's file on its own and discards the result. Nodes do not know their file, so this
 * is how errors and notices are attributed to one of several files. */
static void check_source(const struct config_cursor *cursor)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct binding scratch = { .arena = &arena,
                               .notices = cursor->binding->notices,
                               .env = cursor->binding->env };
    struct sections sections = { 0 };
    bind_read_document(&scratch, &config_bind, cursor->current->doc.root, &sections);
    bind_cleanups_run(scratch.cleanups);
    arena_deinit(&arena);

    /* The messages must outlive the scratch arena, so an invalid file is bound again. */
    if (scratch.errors.total) {
        cursor->binding->notices = NULL;
        bind_read_document(cursor->binding, &config_bind, cursor->current->doc.root, &sections);
    }
}

/* Attributes the files that have no recognizable section (attribution.h). */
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
    config->table = &config_bind;
    config->visit_secret_paths = config_secret_paths_visit;

    struct sections *sections = ARENA_NEW(&config->arena, struct sections);
    config->alertmanager = &sections->alertmanager;
    config->prometheus = &sections->prometheus;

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
    config_release(config);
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

    struct sections sections = { 0 };
    bind_read_document(&scratch, &config_bind, sources[1].doc.root, &sections);
    (void)config_sources_merge(&cursor);
    bind_cleanups_run(scratch.cleanups);
    arena_deinit(&arena);
    return scratch.errors.total == 0;
}

/* Keeps a stray Alertmanager section in prometheus.yml from stopping alerting (attribution.h). */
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
            yaml_notice_ignored(&source->doc, cursor->inputs[i].text, binding->notices);
            yaml_notice_commented_values(&source->doc, cursor->inputs[i].text, binding->notices);
            reject_foreign_key(cursor);
            if (excluded)
                source->doc.root = config_scope_exclude(source->doc.root, excluded, &config->arena);
            if (cursor->count > 1)
                check_source(cursor);
        }
    }
    return usable && binding->errors.total < BIND_ERRORS_MAX;
}

/* Decodes the sources into *sections, and sets config->root. Returns false if they conflict. */
static bool decode_sources(struct config *config, struct config_cursor *cursor,
                           struct sections *sections)
{
    struct binding *binding = cursor->binding;
    if (cursor->count == 1) {
        bind_read_document(binding, &config_bind, cursor->sources[0].doc.root, sections);
        config->root = cursor->sources[0].doc.root;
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
    config->root = root;
    return true;
}

/* Computes config.hash, as described in config.h. */
static double hash_inputs(const struct config_cursor *cursor)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < cursor->count; i++) {
        const struct yaml_node *root = cursor->sources[i].doc.root;
        const struct yaml_node *global = yaml_get(root, STR("global"));
        if (cursor->count == 1 || has_alert_section(root) ||
            (global && global->n > count_prometheus_globals(root)))
            buf_str(&text, cursor->inputs[i].text);
    }

    double hash = config_hash(buf_view(&text));
    buf_deinit(&text);
    return hash;
}

/* Applies the flags that change the defaults of scrape jobs. */
static void apply_scrape_options(struct prometheus_global_config *global,
                                 const struct config_options *options)
{
    struct scrape_settings *scrape = &global->scrape;
    if (scrape->extra_metrics == TRISTATE_ABSENT)
        scrape->extra_metrics = options->extra_scrape_metrics ? TRISTATE_TRUE : TRISTATE_FALSE;
    scrape->metadata_relabeling = options->metadata_relabeling;
    scrape->start_zeros = options->start_zeros;
    if (scrape->start_zeros && !scrape->protocols.v)
        scrape->protocols = scrape_protocols_from(SCRAPE_PROTO);
    global_config_fill(global);
}

/* Builds the snapshot from its sources. Errors are recorded in the cursor's binding. */
static void load(struct config *config, const struct config_options *options,
                 struct config_cursor *cursor)
{
    const enum config_scope components = components_of(config, options);
    config->variables =
        (struct config_variables){ .table = &alertmanager_config_bind,
                                   .mode = options->variables,
                                   .environment = options->environment,
                                   .allows_unset = options->allows_unset_variables };
    for (size_t i = 0; i < config->sources_count; i++)
        config_variables_apply(&config->variables, &config->sources[i], &config->arena);
    isolate_stray_sections(config, cursor->binding);
    if (!select_sources(config, options->excluded, cursor))
        return;

    struct sections *sections = container_of(config->alertmanager, struct sections, alertmanager);
    if (!decode_sources(config, cursor, sections))
        return;
    sections->alertmanager.global = sections->global.alertmanager;
    sections->prometheus.global = sections->global.prometheus;
    sections->prometheus.tracing = sections->alertmanager.tracing;
    config->hash = hash_inputs(cursor);
    config->excluded = options->excluded;
    config->matcher_mode = options->matcher_mode;
    config->has_alertmanager = components & CONFIG_ALERTMANAGER;
    config->has_prometheus = components & CONFIG_PROMETHEUS;

    cursor->has_defaults = !bind_failed(cursor->binding, &sections->global);
    if (cursor->has_defaults)
        apply_scrape_options(&config->prometheus->global, options);
    alertmanager_config_finish(config, cursor);
    if (components & ~options->excluded & CONFIG_PROMETHEUS)
        prometheus_config_finish(config, cursor, options->fs, options->environment);
    if (cursor->binding->errors.total == 0) {
        alertmanager_config_resolve_paths(config, cursor);
        config_apply_receiver_steps(config);
    }
    config->template_patterns = sections->alertmanager.templates;
    config->rule_patterns = sections->prometheus.rule_files;
    config->job_patterns = sections->prometheus.scrape_config_files;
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
    if (error->cause == ERR_CAUSE_UNKNOWN_KEY)
        return error->message;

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
    config_release(shown);
    mem_free(quiet_inputs);
}

bool config_load_files(const struct config_input *inputs, size_t count,
                       const struct config_options *options, struct config **out, struct err *err)
{
    ASSERT(count > 0);
    struct binding binding;
    struct config *config = load_inputs(inputs, count, options, &binding);
    if (bind_errors_check(&binding.errors, err)) {
        if (config->alertmanager->route && options->variables == VARIABLES_EXPANDED &&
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
    config_release(config);
    return false;
}

bool config_load(struct str text, const struct config_options *options, struct config **out,
                 struct notices *notices, struct err *err)
{
    const struct config_input input = { .path = options->path, .text = text, .notices = notices };
    return config_load_files(&input, 1, options, out, err);
}
