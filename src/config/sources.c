/* Combines configuration files at the level of their YAML trees.
 *
 * The result is a new root mapping, and a new `global` mapping inside it, whose entries point into
 * the original documents. The loader binds it exactly as it binds a single file. Nodes do not know
 * their file, so the loader looks the file up by section name through a config_cursor. */
#include "config/sources.h"

#include "base/yaml/position.h"

/* The two mappings whose entries may come from different files. */
enum level { LEVEL_ROOT, LEVEL_GLOBAL };

static const struct yaml_node *mapping_at(const struct config_source *source, enum level level)
{
    const struct yaml_node *root = source->doc.root;
    const struct yaml_node *node = level == LEVEL_ROOT ? root : yaml_get(root, STR("global"));
    return node && node->kind == YAML_MAPPING ? node : NULL;
}

/* Returns the entry with which a file defines `key`, or NULL if the key is absent or null. */
static const struct yaml_pair *find_entry(const struct config_source *source, enum level level,
                                          struct str key)
{
    const struct yaml_node *mapping = mapping_at(source, level);
    for (size_t i = mapping ? mapping->n : 0; i-- > 0;)
        if (str_eq(mapping->pairs[i].key->text, key))
            return bind_is_null(mapping->pairs[i].value) ? NULL : &mapping->pairs[i];
    return NULL;
}

/* Returns the last file that defines `key`, or NULL. */
static const struct config_source *find_source(const struct config_source *sources, size_t count,
                                               enum level level, struct str key)
{
    for (size_t i = count; i-- > 0;)
        if (find_entry(&sources[i], level, key))
            return &sources[i];
    return NULL;
}

void config_cursor_set(struct config_cursor *cursor, const struct config_source *source)
{
    cursor->current = cursor->count == 1 ? cursor->sources : source;

    /* Notices that concern no single file go to the first one. */
    size_t index = source ? (size_t)(source - cursor->sources) : 0;
    cursor->binding->notices = cursor->inputs[index].notices;
    cursor->binding->file = cursor->current ? cursor->current->path : STR_EMPTY;
    cursor->section = NULL;
}

static struct str move_to_key(struct config_cursor *cursor, enum level level, const char *key)
{
    config_cursor_set(cursor, find_source(cursor->sources, cursor->count, level, str_c(key)));
    if (cursor->current && level == LEVEL_ROOT)
        cursor->section = find_entry(cursor->current, level, str_c(key));
    return cursor->current ? cursor->current->base : cursor->sources[0].base;
}

struct str config_cursor_section(struct config_cursor *cursor, const char *section)
{
    return move_to_key(cursor, LEVEL_ROOT, section);
}

struct str config_cursor_global(struct config_cursor *cursor, const char *key)
{
    return move_to_key(cursor, LEVEL_GLOBAL, key);
}

/* Appends the key path from node to the object that starts at `line`, and returns that object or
 * NULL. If several start there, the path ends at the node that contains them all. */
static const struct yaml_node *find_path(const struct yaml_node *node, uint32_t line,
                                         struct buf *path)
{
    const bool is_mapping = node->kind == YAML_MAPPING;
    if (node->line == line && (is_mapping || bind_is_null(node)))
        return node;

    const size_t node_length = path->n;
    const struct yaml_node *found = NULL;
    for (size_t i = 0; i < node->n; i++) {
        const size_t length = path->n;
        if (is_mapping)
            buf_printf(path, ".%.*s",
                       STR_ARG(str_sub(node->pairs[i].key->text, 0, BIND_QUOTE_MAX)));
        else
            buf_printf(path, "[%zu]", i);

        const struct yaml_node *object =
            find_path(is_mapping ? node->pairs[i].value : node->items[i], line, path);
        if (!object) {
            buf_truncate(path, length);
        } else if (found) {
            buf_truncate(path, node_length);
            break;
        } else {
            found = object;
        }
    }
    return found;
}

void config_cursor_report(struct config_cursor *cursor, const struct err *err)
{
    const struct yaml_pair *section = cursor->section;
    uint32_t line = err->line;
    struct buf path = { 0 };

    /* Errors beyond the limit are only counted, so the search for their path is skipped. */
    if (section && cursor->binding->errors.count < BIND_ERRORS_MAX) {
        buf_str(&path, section->key->text);
        const struct yaml_node *object = line ? find_path(section->value, line, &path) : NULL;
        if (object && err->key)
            line = yaml_line_of_key(object, str_c(err->key));
        else if (line == 0)
            line = section->key->line;
    }
    bind_error_add(cursor->binding, line, buf_view(&path), err_text(err));
    buf_deinit(&path);
}

void config_cursor_fail(struct config_cursor *cursor, uint32_t line, const char *fmt, ...)
{
    struct err err;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, ERR_INVALID, fmt, ap);
    va_end(ap);
    err.line = line;
    config_cursor_report(cursor, &err);
}

void config_cursor_fail_key(struct config_cursor *cursor, uint32_t line, const char *key,
                            const char *fmt, ...)
{
    struct err err;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, ERR_INVALID, fmt, ap);
    va_end(ap);
    err.line = line;
    err.key = key;
    config_cursor_report(cursor, &err);
}

/* A mapping that is being assembled. */
struct merged {
    struct yaml_pair *pairs;
    size_t count, capacity;
};

static void merged_add(struct merged *merged, struct arena *arena, struct yaml_pair pair)
{
    ARENA_RESERVE(arena, merged->pairs, merged->capacity, merged->count + 1);
    merged->pairs[merged->count++] = pair;
}

static const struct yaml_node *merged_finish(const struct merged *merged, struct arena *arena)
{
    struct yaml_node *node = ARENA_NEW(arena, struct yaml_node);
    *node = (struct yaml_node){ .kind = YAML_MAPPING, .pairs = merged->pairs, .n = merged->count };
    return node;
}

/* Appends the entries that the files define at one level. At the root it leaves out `global`. */
static void merge_level(struct config_cursor *cursor, enum level level, struct merged *out)
{
    const struct config_source *sources = cursor->sources;
    const size_t count = cursor->count;
    for (const struct config_source *source = sources; source < sources + count; source++) {
        const struct yaml_node *mapping = mapping_at(source, level);
        for (size_t i = 0; mapping && i < mapping->n; i++) {
            struct str key = mapping->pairs[i].key->text;
            const struct yaml_pair *entry = find_entry(source, level, key);
            if (!entry || str_eq(key, STR("global")))
                continue;

            const struct config_source *last = find_source(sources, count, level, key);

            /* The last definition is kept. An earlier one is a conflict, except for `tracing`. */
            if (last == source)
                merged_add(out, cursor->binding->arena, mapping->pairs[i]);
            else if (!str_eq(key, STR("tracing")))
                config_cursor_fail(
                    cursor, /*line=*/0, "%s%.*s is defined in both %.*s:%u and %.*s:%u",
                    level == LEVEL_GLOBAL ? "global." : "", STR_ARG(key), STR_ARG(source->path),
                    entry->key->line, STR_ARG(last->path), find_entry(last, level, key)->key->line);
        }
    }
}

const struct yaml_node *config_sources_merge(struct config_cursor *cursor)
{
    struct arena *arena = cursor->binding->arena;
    struct merged sections = { 0 }, global = { 0 };
    config_cursor_set(cursor, NULL);
    merge_level(cursor, LEVEL_GLOBAL, &global);
    merge_level(cursor, LEVEL_ROOT, &sections);

    const struct config_source *with_global =
        find_source(cursor->sources, cursor->count, LEVEL_ROOT, STR("global"));
    if (with_global) {
        const struct yaml_node *key = find_entry(with_global, LEVEL_ROOT, STR("global"))->key;
        merged_add(&sections, arena,
                   (struct yaml_pair){ .key = key, .value = merged_finish(&global, arena) });
    }

    return merged_finish(&sections, arena);
}

void config_release_document(void *doc)
{
    yaml_doc_deinit(doc);
}
