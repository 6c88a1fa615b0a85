/* Recognizes the kind of a file for `tocsinctl check`. The rules look only at a few keys, so that a
 * file with a mistake is still recognized and gets the errors of its own format. */
#include "cmd/tocsinctl/check/check_int.h"

#include "config/config.h"
#include "io/http/web_config.h"

static bool has_suffix(struct str text, const char *const *suffixes)
{
    for (; *suffixes; suffixes++)
        if (str_ends(text, str_c(*suffixes)))
            return true;
    return false;
}

/* Returns how many keys of a mapping are among `names`. node may be NULL or of another kind. */
static size_t count_keys(const struct yaml_node *node, const char *const *names)
{
    size_t count = 0;
    for (size_t i = 0; node && node->kind == YAML_MAPPING && i < node->n; i++)
        if (str_is_one_of(node->pairs[i].key->text, names))
            count++;
    return count;
}

/* Returns true if an item of the list at `section` has a key that ends with one of the suffixes. */
static bool has_item_key(const struct yaml_node *root, const char *section,
                         const char *const *suffixes)
{
    const struct yaml_node *list = yaml_get(root, str_c(section));
    for (size_t i = 0; list && list->kind == YAML_SEQUENCE && i < list->n; i++) {
        const struct yaml_node *item = list->items[i];
        for (size_t k = 0; item->kind == YAML_MAPPING && k < item->n; k++)
            if (has_suffix(item->pairs[k].key->text, suffixes))
                return true;
    }
    return false;
}

/* An extensions file shares its sections with a configuration. It has one of tocsin's own settings,
 * and neither integrations nor targets. */
static bool is_extensions(const struct yaml_node *root)
{
    static const char *const sections[] = { "global", "receivers", "heartbeats", "scrape_configs",
                                            NULL };
    static const char *const definitions[] = { "_configs", NULL };
    static const char *const settings[] = { "fallback",      "escalation",   "mute_action",
                                            "message_style", "series_limit", NULL };
    if (count_keys(root, sections) != root->n || has_item_key(root, "receivers", definitions) ||
        has_item_key(root, "scrape_configs", definitions))
        return false;

    /* Without a route, only an extensions file can have receivers or heartbeats. */
    return yaml_get(root, STR("receivers")) || yaml_get(root, STR("heartbeats")) ||
           count_keys(yaml_get(root, STR("global")), settings) ||
           has_item_key(root, "scrape_configs", settings);
}

static enum file_kind kind_of_mapping(const struct yaml_node *root)
{
    static const char *const config_keys[] = { "route", "scrape_configs", NULL };
    static const char *const other_config_keys[] = {
        "receivers",    "inhibit_rules",       "rule_files", "alerting",
        "remote_write", "scrape_config_files", NULL
    };
    static const char *const web_keys[] = { "tls_server_config", "http_server_config", "rate_limit",
                                            NULL };
    static const char *const access_keys[] = { "access_control",
                                               "silence_policy",
                                               "allowed_origins",
                                               "audit_log",
                                               "unauthenticated_probes",
                                               "unauthenticated_local_reload",
                                               NULL };
    static const char *const route_test_keys[] = { "alerts", NULL };

    if (is_extensions(root))
        return FILE_EXTENSIONS;
    if (count_keys(root, config_keys))
        return FILE_CONFIG;
    if (yaml_get(root, STR("groups")))
        return FILE_RULES;
    if (yaml_get(root, STR("silences")))
        return FILE_SILENCES;
    if (yaml_get(root, STR("tests")))
        return has_item_key(root, "tests", route_test_keys) ? FILE_ROUTE_TESTS : FILE_RULE_TESTS;

    /* A web configuration may have every key of an access file. */
    if (count_keys(root, web_keys))
        return FILE_WEB;
    if (count_keys(root, access_keys))
        return FILE_ACCESS;
    if (yaml_get(root, STR("basic_auth_users")))
        return FILE_WEB;
    return count_keys(root, other_config_keys) ? FILE_CONFIG : FILE_OTHER;
}

static bool has_field(const struct bind_type *type, struct str key)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *field = &type->fields[i];
        if (field->kind == BIND_KIND_INLINE ? has_field(field->type, key)
                                            : str_eq(str_c(field->key), key))
            return true;
    }
    return false;
}

/* Files of other programs share single keys with tocsin's, such as Promtail's scrape_configs or
 * the route in a chart's values. Unlike a file with a mistake, they have mostly unknown keys. */
static bool is_foreign(const struct yaml_node *root)
{
    static const char *const other_keys[] = {
        "groups", "silences", "tests", "evaluation_interval", "group_eval_order", NULL
    };
    size_t known = count_keys(root, other_keys);
    for (size_t i = 0; i < root->n; i++) {
        const struct str key = root->pairs[i].key->text;
        if (has_field(&config_bind, key) || has_field(&web_config_bind, key))
            known++;
    }
    return known * 2 < root->n || yaml_get(root, STR("apiVersion"));
}

/* Returns true if a line starts with a key that is typical of configurations or rules. */
static bool has_typical_line(struct str text)
{
    static const char *const keys[] = { "route",     "receivers",     "scrape_configs", "groups",
                                        "\"route\"", "\"receivers\"", "\"groups\"",     NULL };
    for (struct str line, key; str_split(&text, '\n', &line);)
        if (str_split(&line, ':', &key) && str_is_one_of(key, keys))
            return true;
    return false;
}

static bool defines_templates(struct str text)
{
    return str_contains(text, STR("{{ define ")) || str_contains(text, STR("{{- define ")) ||
           str_contains(text, STR("{{define "));
}

bool file_name_is_template(struct str name)
{
    static const char *const suffixes[] = { ".tmpl", ".tpl", ".gotmpl", NULL };
    return has_suffix(name, suffixes);
}

static bool file_name_is_yaml(struct str name)
{
    static const char *const suffixes[] = { ".yml", ".yaml", ".json", NULL };
    return has_suffix(name, suffixes);
}

bool file_name_is_checkable(struct str name)
{
    return file_name_is_yaml(name) || file_name_is_template(name) || str_ends(name, STR(".rules"));
}

enum file_kind file_kind_of(struct str path, struct str text, enum file_origin origin,
                            struct err *err)
{
    if (file_name_is_template(path) || str_starts(str_trim(text), STR("{{"))) {
        /* A file such as rules.yml.tmpl is the input of a deployment tool. */
        const bool generates_yaml = file_name_is_yaml(str_sub(path, 0, str_rfind_byte(path, '.')));
        const bool is_meant = origin == FILE_NAMED && !generates_yaml;
        return is_meant || defines_templates(text) ? FILE_TEMPLATES : FILE_OTHER;
    }

    struct yaml_doc doc;
    enum file_kind kind = FILE_OTHER;
    const bool is_yaml = yaml_parse(&doc, text, err);
    const bool is_mapping = is_yaml && doc.root && doc.root->kind == YAML_MAPPING;
    if (is_mapping && (origin == FILE_NAMED || !is_foreign(doc.root)))
        kind = kind_of_mapping(doc.root);
    yaml_doc_deinit(&doc);

    if (!is_mapping && defines_templates(text) && !file_name_is_yaml(path))
        return FILE_TEMPLATES;
    if (!is_yaml)
        return origin != FILE_EMBEDDED || has_typical_line(text) ? FILE_UNKNOWN : FILE_OTHER;
    return kind == FILE_OTHER && origin == FILE_NAMED ? FILE_CONFIG : kind;
}
