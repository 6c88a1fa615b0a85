/* Parses rule files and the groups of the ruler API, and collects the resulting rule groups. */
#include "server/services/rules_load.h"

#include "base/glob.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "rules/rule_file.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)

static void add_group(struct rules_loaded *loaded, struct rule_group *group)
{
    MEM_RESERVE(loaded->groups, loaded->capacity, loaded->n + 1);
    loaded->groups[loaded->n++] = group;
}

/* Logs an error in a rule file, and remembers the first one. */
static void report_error(struct rules_loaded *loaded, struct str file, struct str error)
{
    struct buf message = { 0 };
    buf_printf(&message, "%.*s: %.*s", STR_ARG(file), STR_ARG(error));
    if (loaded->first_error.code == ERR_NONE)
        err_set(&loaded->first_error, ERR_INVALID, "%.*s", STR_ARG(buf_view(&message)));
    log_error("Failed to load rule groups", LOG_STR("component", STR("rule manager")),
              LOG_STR("err", buf_view(&message)));
    buf_deinit(&message);
}

/* Parses a rule file, or a single group if is_group is set, and reports all of its errors. */
static bool load_text(struct rules_loaded *loaded, struct str path, struct str text, bool is_group,
                      const struct rules_load_options *options)
{
    const struct prometheus_global_config *global = &loaded->config->prometheus->global;
    const struct rule_file_options file_options = {
        .names = str_eq(global->scrape.validation, STR("legacy")) ? NAMES_LEGACY : NAMES_UTF8,
        .features = options->features,
        .of_ruler = options->of_ruler,
        .is_group = is_group
    };
    struct rule_file file;
    struct err err = { 0 };
    bool ok = rule_file_parse(&file, text, &file_options);
    if (file.doc.has_more_documents)
        log_warn(RULE_FILE_MULTIPLE_DOCUMENTS, LOG_STR("file", path));
    for (size_t i = 0; i < file.warnings_count; i++)
        log_warn("Found a rule that needs Prometheus 2", LOG_STR("file", path),
                 LOG_INT("line", file.warnings[i].line), LOG_STR("field", file.warnings[i].field),
                 LOG_STR("err", file.warnings[i].message));

    for (size_t i = 0; ok && i < file.groups_count; i++) {
        struct rule_group_spec spec =
            rule_file_spec(&file, i, path, global->evaluation_interval_ms, &file.arena);
        spec.features = options->features;
        spec.seed = options->seed;
        spec.restores = options->restores;
        spec.of_api = is_group;
        struct rule_group *group = rule_group_new(&spec, &err);
        ok = group != NULL;
        if (ok)
            add_group(loaded, group);
    }

    if (err.code != ERR_NONE)
        report_error(loaded, path, err_text(&err));
    for (size_t i = 0; i < file.errors_count; i++)
        report_error(loaded, path, file.errors[i].text);
    rule_file_deinit(&file);
    return ok;
}

/* Adds the groups of a file. With skip_invalid, an invalid file adds none and does not fail. */
static bool load_file(struct rules_loaded *loaded, struct str path,
                      const struct rules_load_options *options)
{
    struct buf text = { 0 };
    struct err err = { 0 };
    bool read = fs_read_file(options->fs, path, FILE_BYTES_MAX, &text, &err);
    if (!read)
        report_error(loaded, path, err_text(&err));

    const size_t groups_before = loaded->n;
    bool ok = read && load_text(loaded, path, buf_view(&text), /*is_group=*/false, options);
    buf_deinit(&text);
    if (ok || !options->skip_invalid)
        return ok;

    while (loaded->n > groups_before)
        rule_group_release(loaded->groups[--loaded->n]);
    loaded->skipped_files++;
    log_error("Skipping an invalid rule file; its rules are not evaluated until it is fixed and "
              "the configuration is reloaded",
              LOG_STR("file", path));
    return true;
}

struct rules_loaded *rules_load(const struct config *config,
                                const struct rules_load_options *options, struct err *err)
{
    struct rules_loaded *loaded = MEM_NEW(struct rules_loaded);
    struct buf files = { 0 };
    struct map seen = { 0 };
    bool ok = true;
    loaded->config = config_retain(config);
    for (size_t i = 0; ok && i < config->prometheus->rule_files.n; i++) {
        const struct str pattern = config->prometheus->rule_files.v[i];
        const size_t bytes_before = files.n;
        ok = glob_list(options->fs, pattern, &files, err);
        if (ok && files.n == bytes_before && !glob_has_wildcard(pattern)) {
            loaded->missing_files++;
            log_warn("Skipping a rule file that does not exist", LOG_STR("file", pattern));
        }
    }

    size_t failed = 0;
    struct str rest = buf_view(&files), file;
    while (ok && str_split(&rest, '\0', &file)) {
        /* Several patterns may match one file. map_put() returns NULL only the first time. */
        if (file.n && !map_put(&seen, file, loaded) && !load_file(loaded, file, options))
            failed++;
    }
    map_deinit(&seen);
    buf_deinit(&files);

    if (ok && failed == 0)
        return loaded;
    if (ok)
        err_set(err, ERR_INVALID, "error loading rules, previous rule set restored: %s",
                loaded->first_error.text);
    rules_loaded_free(loaded);
    return NULL;
}

/* ---- groups of the ruler API ---- */

struct rules_loaded *rules_load_from_active(const struct config *config,
                                            const struct rule_list *active)
{
    struct rules_loaded *loaded = MEM_NEW(struct rules_loaded);
    loaded->config = config_retain(config);
    for (size_t i = 0; i < active->n; i++)
        if (!rule_group_is_from_api(active->v[i]))
            add_group(loaded, rule_group_retain(active->v[i]));
    return loaded;
}

struct api_load {
    struct rules_loaded *loaded;
    struct map files; /* The names of the loaded rule files. */
    const struct rules_load_options *options;
};

static void load_group(void *arg, const struct api_group *group)
{
    struct api_load *load = arg;
    struct buf prefixed = { 0 };

    /* Groups are identified by file and name, so prefix a namespace that equals the name of a rule
     * file. */
    if (map_get(&load->files, group->space))
        buf_printf(&prefixed, "api:%.*s", STR_ARG(group->space));
    (void)load_text(load->loaded, prefixed.n ? buf_view(&prefixed) : group->space, group->text,
                    /*is_group=*/true, load->options);
    buf_deinit(&prefixed);
}

void rules_load_api(struct rules_loaded *loaded, struct api_rules *api,
                    const struct rules_load_options *options)
{
    struct api_load load = { .loaded = loaded, .options = options };
    for (size_t i = 0; i < loaded->n; i++)
        map_put(&load.files, rule_group_file(loaded->groups[i]), loaded);
    api_rules_each(api, load_group, &load);
    map_deinit(&load.files);
}

void rules_loaded_free(struct rules_loaded *loaded)
{
    for (size_t i = 0; i < loaded->n; i++)
        rule_group_release(loaded->groups[i]);
    config_release(loaded->config);
    mem_free(loaded->groups);
    mem_free(loaded);
}
