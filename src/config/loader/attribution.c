/* Attributes keys to components. The names come from the binding tables of the two components, so a
 * new section needs no entry here. */
#include "config/loader/attribution.h"

#include "base/spelling.h"
#include "config/alertmanager/alertmanager_config.h"
#include "config/prometheus/prometheus_config.h"

#define MISSPELLING_EDITS_MAX 2

/* The tables of one of the two mappings that the components share. */
struct level {
    const struct bind_type *alertmanager, *prometheus;
};
static const struct level root_level = { &alertmanager_config_bind, &prometheus_config_bind };
static const struct level global_level = { &alertmanager_global_config_bind,
                                           &prometheus_global_config_bind };

static void offer_keys(struct spelling *spelling, const struct bind_type *type)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        if (type->fields[i].kind == BIND_KIND_INLINE)
            offer_keys(spelling, type->fields[i].type);
        else
            spelling_consider(spelling, str_c(type->fields[i].key));
    }
}

/* Returns the number of edits from key to the nearest key of a table, or SIZE_MAX if none is
 * near. */
static size_t distance_to(const struct bind_type *type, struct str key)
{
    struct spelling spelling = { .word = key, .edits_max = MISSPELLING_EDITS_MAX };
    offer_keys(&spelling, type);
    return spelling.best.n ? spelling.edits : SIZE_MAX;
}

/* Returns CONFIG_NEITHER for a key that is unknown or that both components have. */
static enum config_scope owner_of(const struct level *level, struct str key)
{
    const size_t alertmanager = distance_to(level->alertmanager, key);
    const size_t prometheus = distance_to(level->prometheus, key);
    if (alertmanager == prometheus)
        return CONFIG_NEITHER;
    return alertmanager < prometheus ? CONFIG_ALERTMANAGER : CONFIG_PROMETHEUS;
}

static bool is_mapping(const struct yaml_node *node)
{
    return node && node->kind == YAML_MAPPING;
}

static const struct yaml_node *find_owned_key(const struct level *level,
                                              const struct yaml_node *node,
                                              enum config_scope component)
{
    for (size_t i = 0; is_mapping(node) && i < node->n; i++)
        if (owner_of(level, node->pairs[i].key->text) == component)
            return node->pairs[i].key;
    return NULL;
}

const struct yaml_node *config_scope_find_key(const struct yaml_node *root,
                                              enum config_scope component)
{
    const struct yaml_node *section = find_owned_key(&root_level, root, component);
    return section ? section
                   : find_owned_key(&global_level, yaml_get(root, STR("global")), component);
}

enum config_scope config_scope_of_tree(const struct yaml_node *root)
{
    enum config_scope scope = CONFIG_NEITHER;
    if (config_scope_find_key(root, CONFIG_ALERTMANAGER))
        scope |= CONFIG_ALERTMANAGER;
    if (config_scope_find_key(root, CONFIG_PROMETHEUS))
        scope |= CONFIG_PROMETHEUS;
    return scope;
}

enum config_scope config_scope_of_main_file(const struct yaml_node *root)
{
    const enum config_scope scope = config_scope_of_tree(root);
    const bool has_main_section =
        yaml_get(root, STR("route")) || yaml_get(root, STR("scrape_configs")) ||
        yaml_get(root, STR("scrape_config_files")) || yaml_get(root, STR("rule_files"));
    return has_main_section && scope != CONFIG_BOTH ? scope : CONFIG_NEITHER;
}

enum config_scope config_scope_of_text(struct str text)
{
    enum config_scope scope = CONFIG_NEITHER;
    const bool is_json = str_starts(str_trim(text), STR("{"));

    /* JSON is split at quotes, so a key is the part before one that starts with a colon. */
    struct str previous = STR_EMPTY, part;
    while (str_split(&text, is_json ? '"' : '\n', &part)) {
        const size_t colon = str_find_byte(part, ':');
        if (is_json && colon == 0)
            scope |= owner_of(&root_level, previous);
        else if (!is_json && colon != STR_NPOS && ascii_is_alnum(part.p[0]))
            scope |= owner_of(&root_level, str_sub(part, 0, colon));
        previous = part;
    }
    return scope;
}

static const struct yaml_node *exclude_keys(const struct level *level, const struct yaml_node *node,
                                            enum config_scope excluded, struct arena *arena)
{
    if (!is_mapping(node))
        return node;

    struct yaml_pair *pairs = arena_alloc_array(arena, node->n, sizeof *pairs);
    size_t n = 0;
    for (size_t i = 0; i < node->n; i++) {
        struct yaml_pair pair = node->pairs[i];
        if (level == &root_level && str_eq(pair.key->text, STR("global")))
            pair.value = exclude_keys(&global_level, pair.value, excluded, arena);
        if (owner_of(level, pair.key->text) != excluded)
            pairs[n++] = pair;
    }

    struct yaml_node *copy = ARENA_NEW(arena, struct yaml_node);
    *copy = *node;
    copy->pairs = pairs;
    copy->n = n;
    return copy;
}

const struct yaml_node *config_scope_exclude(const struct yaml_node *root,
                                             enum config_scope excluded, struct arena *arena)
{
    return exclude_keys(&root_level, root, excluded, arena);
}
