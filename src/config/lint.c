/* Finds mistakes in a configuration that loads successfully. Walks the YAML tree of each
 * configuration file together with the binding tables.
 *
 * The tree supplies line numbers and the tables say which fields are templates, so a new receiver
 * field is checked as soon as its table entry is marked `templated`. Templates are only parsed.
 * Errors that depend on the alerts, and calls of undefined templates, appear when a notification
 * is rendered. The YAML parser bounds the depth of the recursion and the number of nodes. */
#include "config/lint.h"

#include "base/glob.h"
#include "base/url/url.h"
#include "model/template/template.h"

struct linter {
    const struct config_source *source;
    struct fs *fs;
    struct buf field; /* The path from the root of the document to the current node. */
    config_finding_fn *report;
    void *arg;
};

static void report_at(const struct linter *linter, const struct yaml_node *node,
                      const struct err *err)
{
    const struct config_finding finding = { .file = linter->source->path,
                                            .line = node->line,
                                            .field = buf_view(&linter->field),
                                            .message = err_text(err) };
    linter->report(linter->arg, &finding);
}

static bool parse_template(struct str name, struct str text, struct err *err)
{
    struct template_set *set = template_set_new(TEMPLATE_ALERTMANAGER);
    bool ok = template_set_parse(set, name, text, err);
    template_set_release(set);
    return ok;
}

static void check_template_text(struct linter *linter, const struct bind *entry,
                                const struct yaml_node *node)
{
    struct err err = { 0 };
    if (!str_contains(node->text, STR("{{")) || parse_template(str_c(entry->key), node->text, &err))
        return;

    if (entry->secret) /* The parser's message may quote part of the value. */
        err_set(&err, ERR_INVALID, "the value is not a valid template");
    report_at(linter, node, &err);
}

/* Appends the files that a path or pattern names to `names`, each followed by a NUL byte. Reports
 * a malformed pattern and returns false. */
static bool list_files(struct linter *linter, const struct yaml_node *node, struct buf *pattern,
                       struct buf *names)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    buf_str(pattern, http_join_dir(&arena, linter->source->base, node->text));
    arena_deinit(&arena);

    struct err err = { 0 };
    bool ok = glob_list(linter->fs, buf_view(pattern), names, &err);
    if (!ok)
        report_at(linter, node, &err);
    return ok;
}

static void check_template_files(struct linter *linter, const struct yaml_node *node)
{
    struct buf pattern = { 0 }, names = { 0 }, text = { 0 };
    struct str name,
        rest = list_files(linter, node, &pattern, &names) ? buf_view(&names) : STR_EMPTY;
    while (rest.n && str_split(&rest, '\0', &name)) {
        struct err err = { 0 };
        buf_reset(&text);
        if (!fs_read_file(linter->fs, name, TEMPLATE_TEXT_BYTES_MAX, &text, &err) ||
            !parse_template(name, buf_view(&text), &err))
            report_at(linter, node, &err);
    }

    buf_deinit(&pattern);
    buf_deinit(&names);
    buf_deinit(&text);
}

/* A pattern may match nothing: it usually names a directory to which rules are added later. */
static void check_rule_file(struct linter *linter, const struct yaml_node *node)
{
    bool is_pattern = str_contains(node->text, STR("*")) || str_contains(node->text, STR("?")) ||
                      str_contains(node->text, STR("["));
    struct buf path = { 0 }, names = { 0 };
    if (list_files(linter, node, &path, &names) && names.n == 0 && !is_pattern) {
        struct err err = { 0 };
        err_set(&err, ERR_NOT_FOUND, "file %s does not exist", bind_quote(buf_view(&path)).text);
        report_at(linter, node, &err);
    }

    buf_deinit(&path);
    buf_deinit(&names);
}

/* Returns the table entry for `key`, searching inlined tables too, or NULL. */
static const struct bind *find_entry(const struct bind_type *type, struct str key)
{
    for (const struct bind *entry = type->fields; entry < type->fields + type->fields_count;
         entry++) {
        const struct bind *inlined =
            entry->kind == BIND_KIND_INLINE ? find_entry(entry->type, key) : NULL;
        if (inlined)
            return inlined;
        if (str_eq(str_c(entry->key), key))
            return entry;
    }
    return NULL;
}

/* Checks one string of the field that `entry` describes. */
static void check_string(struct linter *linter, const struct bind *entry,
                         const struct yaml_node *node)
{
    /* An object that may be written as a string, such as Jira's summary, stores that string in its
     * first field. */
    if (entry->templated ||
        (entry->type && entry->type->fields_count && entry->type->fields[0].templated))
        check_template_text(linter, entry, node);
    else if (entry == find_entry(&config_bind, STR("templates")))
        check_template_files(linter, node);
    else if (entry == find_entry(&config_bind, STR("rule_files")))
        check_rule_file(linter, node);
}

static void walk(struct linter *linter, const struct bind *entry, const struct yaml_node *node);

static void walk_mapping(struct linter *linter, const struct bind *entry,
                         const struct yaml_node *node)
{
    /* A YAML merge can supply a key more than once. Only the last value is used. */
    struct map last = { 0 };
    for (size_t i = 0; i < node->n; i++)
        map_put(&last, node->pairs[i].key->text, (void *)(uintptr_t)&node->pairs[i]);

    size_t length = linter->field.n;
    for (const struct yaml_pair *pair = node->pairs; pair < node->pairs + node->n; pair++) {
        /* A field without a table, such as a map of strings, has free keys. Its own entry then
         * describes all values. */
        const struct bind *child = entry->type ? find_entry(entry->type, pair->key->text) : entry;
        if (!child || map_get(&last, pair->key->text) != pair)
            continue;

        buf_printf(&linter->field, "%s%.*s", length ? "." : "", STR_ARG(pair->key->text));
        walk(linter, child, pair->value);
        buf_truncate(&linter->field, length);
    }
    map_deinit(&last);
}

/* Visits the strings below `node`, which is the value of `entry` or a part of that value. */
static void walk(struct linter *linter, const struct bind *entry, const struct yaml_node *node)
{
    if (node->kind == YAML_STRING)
        check_string(linter, entry, node);
    else if (node->kind == YAML_MAPPING && node->n)
        walk_mapping(linter, entry, node);

    size_t length = linter->field.n;
    for (size_t i = 0; node->kind == YAML_SEQUENCE && i < node->n; i++) {
        buf_printf(&linter->field, "[%zu]", i);
        walk(linter, entry, node->items[i]);
        buf_truncate(&linter->field, length);
    }
}

void config_lint(const struct config *config, struct fs *fs, config_finding_fn *report, void *arg)
{
    static const struct bind document = { .kind = BIND_KIND_OBJECT,
                                          .key = "",
                                          .type = &config_bind };
    struct linter linter = { .fs = fs, .report = report, .arg = arg };
    for (linter.source = config->sources; linter.source < config->sources + config->sources_count;
         linter.source++)
        if (linter.source->doc.root)
            walk(&linter, &document, linter.source->doc.root);
    buf_deinit(&linter.field);
}
