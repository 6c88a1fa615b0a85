/* Parses rule files and the groups of the ruler API, and collects the resulting rule groups. */
#include "server/services/rules_load.h"

#include "base/glob.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "rules/rule_file.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)

static void add_group(struct rules_loaded *l, struct rule_group *g)
{
    MEM_RESERVE(l->groups, l->capacity, l->n + 1);
    l->groups[l->n++] = g;
}

/* Reports or logs an error in a rule file, and remembers the first one. */
static void report_error(struct rules_loaded *l, const struct rules_load_options *o,
                         struct str file, struct str error)
{
    struct buf b = { 0 };
    buf_printf(&b, "%.*s: %.*s", STR_ARG(file), STR_ARG(error));
    if (l->first.code == ERR_NONE)
        err_set(&l->first, ERR_INVALID, "%.*s", STR_ARG(buf_view(&b)));
    if (o->report)
        o->report(o->report_arg, file, error);
    else
        log_error("Failed to load rule groups", LOG_STR("component", STR("rule manager")),
                  LOG_STR("err", buf_view(&b)));
    buf_deinit(&b);
}

/* Parses a rule file, or a single group if is_group is set, and reports all of its errors. */
static bool load_text(struct rules_loaded *l, struct str path, struct str text, bool is_group,
                      const struct rules_load_options *o)
{
    const struct prometheus_global_config *global = &l->config->global.prometheus;
    const struct rule_file_options options = {
        .names = str_eq(global->scrape.validation, STR("legacy")) ? NAMES_LEGACY : NAMES_UTF8,
        .features = o->features,
        .of_ruler = o->of_ruler,
        .is_group = is_group
    };
    struct rule_file f;
    struct err err = { 0 };
    bool ok = rule_file_parse(&f, text, &options);
    if (f.doc.has_more_documents)
        log_warn(RULE_FILE_MULTIPLE_DOCUMENTS, LOG_STR("file", path));

    for (size_t i = 0; ok && i < f.groups_count; i++) {
        struct rule_group_spec spec =
            rule_file_spec(&f, i, path, global->evaluation_interval_ms, &f.arena);
        spec.features = o->features;
        spec.seed = o->seed;
        spec.restores = o->restores;
        spec.of_api = is_group;
        struct rule_group *g = rule_group_new(&spec, &err);
        ok = g != NULL;
        if (ok)
            add_group(l, g);
    }

    if (err.code != ERR_NONE)
        report_error(l, o, path, err_text(&err));
    for (size_t i = 0; i < f.errors_count; i++)
        report_error(l, o, path, f.errors[i]);
    rule_file_deinit(&f);
    return ok;
}

static bool load_file(struct rules_loaded *l, struct str path, const struct rules_load_options *o)
{
    struct buf text = { 0 };
    struct err err = { 0 };
    bool read = fs_read_file(o->fs, path, FILE_BYTES_MAX, &text, &err);
    if (!read)
        report_error(l, o, path, err_text(&err));

    const size_t groups_before = l->n;
    bool ok = read && load_text(l, path, buf_view(&text), false, o);
    buf_deinit(&text);
    if (ok || !o->skip_invalid)
        return ok;

    while (l->n > groups_before)
        rule_group_release(l->groups[--l->n]);
    l->skipped_files++;
    log_error("Skipping an invalid rule file; its rules are not evaluated until it is fixed and "
              "the configuration is reloaded",
              LOG_STR("file", path));
    return true;
}

struct rules_loaded *rules_load(const struct config *c, const struct rules_load_options *options,
                                struct err *err)
{
    struct rules_loaded *l = MEM_NEW(struct rules_loaded);
    struct buf files = { 0 };
    struct map seen = { 0 };
    bool ok = true;
    l->config = config_retain(c);
    for (size_t i = 0; ok && i < c->prometheus.rule_files.n; i++)
        ok = glob_list(options->fs, c->prometheus.rule_files.v[i], &files, err);

    size_t failed = 0;
    struct str rest = buf_view(&files), file;
    while (ok && str_split(&rest, '\0', &file)) {
        if (file.n && !map_put(&seen, file, l))
            failed += !load_file(l, file, options);
    }
    map_deinit(&seen);
    buf_deinit(&files);

    if (ok && failed == 0)
        return l;
    if (ok)
        err_set(err, ERR_INVALID, "error loading rules, previous rule set restored: %s",
                l->first.text);
    rules_loaded_free(l);
    return NULL;
}

/* ---- groups of the ruler API ---- */

struct rules_loaded *rules_load_from_active(const struct config *c, const struct rule_list *active)
{
    struct rules_loaded *l = MEM_NEW(struct rules_loaded);
    l->config = config_retain(c);
    for (size_t i = 0; i < active->n; i++)
        if (!rule_group_is_from_api(active->v[i]))
            add_group(l, rule_group_retain(active->v[i]));
    return l;
}

struct api_load {
    struct rules_loaded *to;
    struct map files; /* The names of the loaded rule files. */
    const struct rules_load_options *options;
};

static void load_group(void *arg, const struct api_group *g)
{
    struct api_load *l = arg;
    struct buf other = { 0 };

    /* Groups are identified by file and name, so prefix a namespace that equals the name of a rule
     * file. */
    if (map_get(&l->files, g->space))
        buf_printf(&other, "api:%.*s", STR_ARG(g->space));
    (void)load_text(l->to, other.n ? buf_view(&other) : g->space, g->text, true, l->options);
    buf_deinit(&other);
}

void rules_load_api(struct rules_loaded *l, struct api_rules *api,
                    const struct rules_load_options *options)
{
    struct api_load load = { .to = l, .options = options };
    for (size_t i = 0; i < l->n; i++)
        map_put(&load.files, rule_group_file(l->groups[i]), l);
    api_rules_each(api, load_group, &load);
    map_deinit(&load.files);
}

void rules_loaded_free(struct rules_loaded *l)
{
    for (size_t i = 0; i < l->n; i++)
        rule_group_release(l->groups[i]);
    config_release(l->config);
    mem_free(l->groups);
    mem_free(l);
}
