/* Combines configuration files at the level of their YAML trees.
 *
 * The result is a new root mapping, and a new `global` mapping inside it, whose entries point into
 * the original documents. The loader binds it exactly as it binds a single file. Nodes do not know
 * their file, so the loader looks the file up by section name through a config_cursor. */
#include "config/sources.h"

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
    size_t index = source ? (size_t)(source - cursor->sources) : 0;
    cursor->binding->notices = cursor->inputs[index].notices;
}

static struct str move_to_key(struct config_cursor *cursor, enum level level, const char *key)
{
    config_cursor_set(cursor, find_source(cursor->sources, cursor->count, level, str_c(key)));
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

/* A mapping that is being assembled. */
struct merged {
    struct yaml_pair *pairs;
    size_t count, capacity;
};

static void merged_add(struct merged *m, struct arena *arena, struct yaml_pair pair)
{
    ARENA_RESERVE(arena, m->pairs, m->capacity, m->count + 1);
    m->pairs[m->count++] = pair;
}

static const struct yaml_node *merged_finish(const struct merged *m, struct arena *arena)
{
    struct yaml_node *node = ARENA_NEW(arena, struct yaml_node);
    *node = (struct yaml_node){ .kind = YAML_MAPPING, .pairs = m->pairs, .n = m->count };
    return node;
}

/* Appends the entries that the files define at one level. At the root it leaves out `global`. */
static bool merge_level(const struct config_source *sources, size_t count, enum level level,
                        struct arena *arena, struct merged *out, struct err *err)
{
    for (const struct config_source *source = sources; source < sources + count; source++) {
        const struct yaml_node *mapping = mapping_at(source, level);
        for (size_t i = 0; mapping && i < mapping->n; i++) {
            struct str key = mapping->pairs[i].key->text;
            const struct yaml_pair *entry = find_entry(source, level, key);
            if (!entry || str_eq(key, STR("global")))
                continue;

            const struct config_source *last = find_source(sources, count, level, key);
            if (last == source)
                merged_add(out, arena, mapping->pairs[i]);
            else if (!str_eq(key, STR("tracing")))
                return err_set(err, ERR_INVALID, "%s%.*s is defined in both %.*s:%u and %.*s:%u",
                               level == LEVEL_GLOBAL ? "global." : "", STR_ARG(key),
                               STR_ARG(source->path), entry->key->line, STR_ARG(last->path),
                               find_entry(last, level, key)->key->line);
        }
    }
    return true;
}

bool config_sources_merge(const struct config_source *sources, size_t count, struct arena *arena,
                          const struct yaml_node **root, struct err *err)
{
    struct merged sections = { 0 }, global = { 0 };
    if (!merge_level(sources, count, LEVEL_GLOBAL, arena, &global, err) ||
        !merge_level(sources, count, LEVEL_ROOT, arena, &sections, err))
        return false;

    const struct config_source *with_global =
        find_source(sources, count, LEVEL_ROOT, STR("global"));
    if (with_global) {
        const struct yaml_node *key = find_entry(with_global, LEVEL_ROOT, STR("global"))->key;
        merged_add(&sections, arena,
                   (struct yaml_pair){ .key = key, .value = merged_finish(&global, arena) });
    }

    *root = merged_finish(&sections, arena);
    return true;
}
