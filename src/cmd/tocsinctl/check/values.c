/* Finds configurations, rules and templates in the values of Helm charts.
 *
 * Values do not name their chart, and umbrella charts and release resources nest them. The whole
 * tree is therefore searched for the keys of kube-prometheus-stack and of the charts alertmanager,
 * prometheus and tocsin. Anything else that resembles a configuration or rules is reported as not
 * checked, because its chart or playbook may transform it. The YAML parser bounds the recursion. */
#include "cmd/tocsinctl/check/check_int.h"

#include "base/map.h"

struct search {
    struct document_walk *walk;
    bool only_reports; /* The tree does not have the values of a chart. */
    bool is_stack;     /* The chart is kube-prometheus-stack. */
    bool is_patched;   /* Flux inserts values from Secrets into the configuration. */
};

/* ---- Building trees ---- */

static const struct yaml_node empty_mapping = { .kind = YAML_MAPPING };

static const struct yaml_node *string_node(struct arena *arena, struct str text)
{
    struct yaml_node *node = ARENA_NEW(arena, struct yaml_node);
    *node = (struct yaml_node){ .kind = YAML_STRING, .text = text };
    return node;
}

/* Returns a copy of a mapping in which the key has the value, or is absent if value is NULL. */
static const struct yaml_node *with_key(struct arena *arena, const struct yaml_node *mapping,
                                        const char *key, const struct yaml_node *value)
{
    struct yaml_pair *pairs = arena_alloc_array(arena, mapping->n + 1, sizeof *pairs);
    size_t count = 0;
    for (size_t i = 0; i < mapping->n; i++) {
        pairs[count] = mapping->pairs[i];
        if (str_eq(pairs[count].key->text, str_c(key)))
            pairs[count].value = value;
        if (pairs[count].value)
            count++;
    }
    if (value && !yaml_get(mapping, str_c(key)))
        pairs[count++] =
            (struct yaml_pair){ .key = string_node(arena, str_c(key)), .value = value };

    struct yaml_node *copy = ARENA_NEW(arena, struct yaml_node);
    *copy = (struct yaml_node){
        .kind = YAML_MAPPING, .line = mapping->line, .pairs = pairs, .n = count
    };
    return copy;
}

static struct yaml_node *new_list(struct arena *arena, size_t count)
{
    struct yaml_node *list = ARENA_NEW(arena, struct yaml_node);
    *list = (struct yaml_node){ .kind = YAML_SEQUENCE, .n = count };
    list->items = arena_alloc_array(arena, count, sizeof *list->items);
    return list;
}

static const struct yaml_node *child_at(const struct yaml_node *node, size_t index)
{
    return node->kind == YAML_MAPPING ? node->pairs[index].value : node->items[index];
}

/* Returns true if a key or a scalar of the tree is one of the words. */
static bool mentions(const struct yaml_node *node, const char *const *words)
{
    for (size_t i = 0; i < node->n; i++)
        if (mentions(child_at(node, i), words) ||
            (node->kind == YAML_MAPPING && mentions(node->pairs[i].key, words)))
            return true;
    return str_is_one_of(node->text, words);
}

/* ---- The Alertmanager configuration ---- */

static void collect_receivers(const struct yaml_node *node, struct map *names)
{
    const struct yaml_node *name = yaml_get(node, STR("receiver"));
    if (name && name->text.n)
        map_put(names, name->text, names);
    for (size_t i = 0; i < node->n; i++)
        collect_receivers(child_at(node, i), names);
}

/* Returns a list of receivers without integrations for the names that a route uses. */
static const struct yaml_node *receivers_for(struct arena *arena, const struct yaml_node *route)
{
    struct map names = { 0 };
    collect_receivers(route, &names);
    struct yaml_node *list = new_list(arena, names.count);
    for (size_t i = 0, cursor = 0; map_next(&names, &cursor); i++)
        list->items[i] =
            with_key(arena, &empty_mapping, "name", string_node(arena, map_key_at(&names, cursor)));
    map_deinit(&names);
    return list;
}

/* Helm merges the configuration with the chart's defaults and with other files. Returns it with
 * substitutes for the required parts that it leaves to them. */
static const struct yaml_node *complete_config(const struct search *search,
                                               const struct yaml_node *config)
{
    struct arena *arena = search->walk->arena;
    const struct yaml_node *route = yaml_get(config, STR("route"));
    const struct yaml_node *receivers = yaml_get(config, STR("receivers"));
    if (!route)
        route = &empty_mapping;
    if (route->kind != YAML_MAPPING)
        return config;

    const bool has_default_receiver = yaml_get(route, STR("receiver")) != NULL;
    if (search->is_stack && receivers && !yaml_get(route, STR("routes")) &&
        !mentions(receivers, WORDS("null")))
        documents_visit_unchecked(search->walk, config->line,
                                  "the chart's default routes need a receiver named \"null\"; "
                                  "define it, or set route.routes");
    if (!has_default_receiver || !receivers)
        documents_visit_unchecked(search->walk, config->line,
                                  "other values must supply route.receiver or receivers; check the "
                                  "output of helm template");

    if (!has_default_receiver) {
        const struct yaml_node *first =
            receivers && receivers->n ? yaml_get(child_at(receivers, 0), STR("name")) : NULL;
        route = with_key(arena, route, "receiver",
                         string_node(arena, first ? first->text : STR("null")));
        config = with_key(arena, config, "route", route);
    }
    return receivers ? config : with_key(arena, config, "receivers", receivers_for(arena, route));
}

/* `parent` is the mapping that has the configuration and its template files. */
static void visit_config(const struct search *search, const struct yaml_node *parent,
                         const struct yaml_pair *pair)
{
    struct arena *arena = search->walk->arena;
    const struct yaml_node *is_rendered = yaml_get(parent, STR("tplConfig"));
    if (search->is_patched || (is_rendered && is_rendered->b)) {
        documents_visit_unchecked(
            search->walk, pair->key->line,
            "tplConfig or valuesFrom changes this configuration; check the generated Secret");
        return;
    }
    if (pair->value->kind != YAML_MAPPING) {
        documents_visit_string(search->walk, pair, FILE_UNKNOWN);
        return;
    }

    /* The chart alertmanager has a switch among the sections. All charts load *.tmpl by default. */
    const struct yaml_node *config =
        complete_config(search, with_key(arena, pair->value, "enabled", /*value=*/NULL));
    const struct yaml_node *files = yaml_get(parent, STR("templateFiles"));
    if (!files)
        files = yaml_get(parent, STR("templates"));
    if (files && files->n > 0 && !yaml_get(config, STR("templates"))) {
        struct yaml_node *patterns = new_list(arena, 1);
        patterns->items[0] = string_node(arena, STR("/etc/alertmanager/*.tmpl"));
        config = with_key(arena, config, "templates", patterns);
    }
    documents_visit_tree(search->walk, (struct document){ .kind = FILE_CONFIG }, config);
}

/* ---- The search ---- */

/* Visits a list or a map of PrometheusRule specs, which also have their metadata. */
static void visit_rule_resources(struct document_walk *walk, const struct yaml_node *specs)
{
    for (size_t i = 0; i < specs->n; i++) {
        const struct yaml_node *spec = child_at(specs, i);
        for (const char *const *key = WORDS("name", "additionalLabels", "additionalAnnotations");
             *key && spec->kind == YAML_MAPPING; key++)
            spec = with_key(walk->arena, spec, *key, /*value=*/NULL);
        documents_visit_tree(
            walk, (struct document){ .kind = FILE_RULES, .is_rule_resource = true }, spec);
    }
}

/* Visits a pair of `parent` that a known chart defines, and returns false for any other. */
static bool visit_known(const struct search *search, struct str parent_key,
                        const struct yaml_node *parent, const struct yaml_pair *pair)
{
    struct document_walk *walk = search->walk;
    const struct str key = pair->key->text;
    const struct yaml_node *value = pair->value;
    const bool is_mapping = value->kind == YAML_MAPPING;
    const bool is_config_key =
        str_is_one_of(key, WORDS("config", "stringConfig", "alertmanager.yml"));
    const bool has_sections = yaml_get(value, STR("global")) || yaml_get(value, STR("route")) ||
                              yaml_get(value, STR("receivers"));
    const bool is_for_alertmanager =
        str_starts(parent_key, STR("alertmanager")) && (has_sections || value->text.n > 0);

    if (is_config_key && (is_for_alertmanager || node_is_alerting_config(value))) {
        visit_config(search, parent, pair);
    } else if (str_is_one_of(key,
                             WORDS("additionalPrometheusRules", "additionalPrometheusRulesMap"))) {
        visit_rule_resources(walk, value);
    } else if (str_eq(key, STR("additionalScrapeConfigs")) && value->kind == YAML_SEQUENCE &&
               value->n > 0) {
        const struct yaml_node start = { .kind = YAML_MAPPING, .line = value->line };
        documents_visit_tree(walk, (struct document){ .kind = FILE_CONFIG },
                             with_key(walk->arena, &start, "scrape_configs", value));
    } else if (str_eq(parent_key, STR("serverFiles")) && is_mapping) {
        struct document file = { .kind = FILE_OTHER, .key = key };
        file.is_guess = !str_is_one_of(key, WORDS("prometheus.yml", "alerting_rules.yml",
                                                  "recording_rules.yml", "alerts", "rules"));
        if (value->n > 0)
            file.kind = str_eq(key, STR("prometheus.yml")) ? FILE_CONFIG : FILE_RULES;
        documents_visit_tree(walk, file, value);
    } else if (value->kind == YAML_STRING && str_eq(parent_key, STR("templateFiles"))) {
        documents_visit_string(walk, pair, FILE_TEMPLATES);
    } else if (value->kind == YAML_STRING &&
               (str_is_one_of(parent_key, WORDS("files", "templates", "ruleFiles")) ||
                str_is_one_of(key, WORDS("values", "valuesContent")))) {
        documents_visit_string(walk, pair, FILE_UNKNOWN);
    } else {
        return false;
    }
    return true;
}

static bool resembles_part(struct str key, const struct yaml_node *value)
{
    /* The first two are often encrypted, and the others belong to Ansible's role and to a chart. */
    const char *const *keys = WORDS("alertmanager.yml", "alertmanager.yaml", "alertmanager_route",
                                    "alertmanager_receivers", "extraScrapeConfigs");
    if (str_is_one_of(key, keys))
        return value->n > 0 || (value->kind == YAML_STRING && value->text.n > 0);
    if (str_contains(value->text, STR("\n")))
        return file_kind_of(key, value->text, FILE_FOUND, &(struct err){ 0 }) != FILE_OTHER;
    return node_is_alerting_config(value) || node_is_rule_list(value) || node_is_job_list(value);
}

/* Searches the members of a node. `key` leads to the node, and is empty for an item of a list. */
static void search_below(const struct search *search, struct str key, const struct yaml_node *node)
{
    for (size_t i = 0; i < node->n; i++) {
        const struct yaml_pair *pair = node->kind == YAML_MAPPING ? &node->pairs[i] : NULL;
        const struct yaml_node *child = child_at(node, i);
        const struct str child_key = pair ? pair->key->text : STR_EMPTY;
        if (!search->only_reports && (documents_visit_resource(search->walk, child) ||
                                      (pair && visit_known(search, key, node, pair))))
            continue;

        if (resembles_part(child_key, child))
            documents_visit_unchecked(
                search->walk, pair ? pair->key->line : child->line,
                "a configuration or rules at this key cannot be checked; check the generated file");
        else
            search_below(search, child_key, child);
    }
}

static bool patches_config(const struct yaml_node *release)
{
    const struct yaml_node *sources = yaml_get(yaml_get(release, STR("spec")), STR("valuesFrom"));
    for (size_t i = 0; sources && i < sources->n; i++) {
        const struct yaml_node *target = yaml_get(child_at(sources, i), STR("targetPath"));
        if (target && str_contains(target->text, STR("config.")))
            return true;
    }
    return false;
}

void chart_values_visit(struct document_walk *walk, const struct yaml_node *root)
{
    /* A JSON Schema has the keys of the values, and Promtail's configuration has scrape jobs. */
    if (!root || yaml_get(root, STR("$schema")) || yaml_get(root, STR("positions")))
        return;
    const struct search search = {
        .walk = walk,
        .only_reports = yaml_get(root, STR("sops")) != NULL,
        .is_patched = patches_config(root),
        .is_stack =
            mentions(root, WORDS("kube-prometheus-stack", "alertmanagerSpec", "prometheusSpec")),
    };
    search_below(&search, /*key=*/STR_EMPTY, root);
}

void chart_values_report(struct document_walk *walk, const struct yaml_node *root)
{
    search_below(&(struct search){ .walk = walk, .only_reports = true }, /*key=*/STR_EMPTY, root);
}
