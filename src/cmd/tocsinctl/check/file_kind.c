/* Recognizes the kind of a file for `tocsinctl check`. The rules look only at a few keys, so that a
 * file with a mistake is still recognized and gets the errors of its own format.
 *
 * A repository also has the files of other programs, which share single keys with tocsin's and need
 * not be valid YAML. A file that was not named therefore needs evidence: a combination of keys, or
 * a usual name. */
#include "cmd/tocsinctl/check/check_int.h"

#include "base/spelling.h"
#include "base/text_file.h"
#include "base/yaml/documents.h"
#include "config/loader/loader.h"
#include "io/http/web_config.h"

#define MISSPELLING_EDITS_MAX 2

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

/* Returns true if an item of the list has a key that ends with one of the suffixes. */
static bool list_has_key(const struct yaml_node *list, const char *const *suffixes)
{
    for (size_t i = 0; list && list->kind == YAML_SEQUENCE && i < list->n; i++) {
        const struct yaml_node *item = list->items[i];
        for (size_t k = 0; item->kind == YAML_MAPPING && k < item->n; k++)
            if (has_suffix(item->pairs[k].key->text, suffixes))
                return true;
    }
    return false;
}

static bool has_item_key(const struct yaml_node *root, const char *section,
                         const char *const *suffixes)
{
    return list_has_key(yaml_get(root, str_c(section)), suffixes);
}

/* A webhook without a URL only extends one of the main file. */
static bool has_integration(const struct yaml_node *receivers)
{
    static const char *const urls[] = { "url", "url_file", NULL };
    for (size_t i = 0; receivers && receivers->kind == YAML_SEQUENCE && i < receivers->n; i++) {
        const struct yaml_node *receiver = receivers->items[i];
        for (size_t k = 0; receiver->kind == YAML_MAPPING && k < receiver->n; k++) {
            const struct yaml_pair *pair = &receiver->pairs[k];
            if (str_eq(pair->key->text, STR("webhook_configs"))
                    ? list_has_key(pair->value, urls)
                    : str_ends(pair->key->text, STR("_configs")))
                return true;
        }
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
    static const char *const settings[] = { "fallback",           "rotation",    "announce",
                                            "escalation",         "mute_action", "message_style",
                                            "substitute_message", "ack_link",    "ack_link_url",
                                            "series_limit",       NULL };
    if (count_keys(root, sections) != root->n ||
        has_integration(yaml_get(root, STR("receivers"))) ||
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

/* ---- Evidence in a tree ---- */

/* Returns the value of a key or of a misspelling of it, or NULL. */
static const struct yaml_node *get_similar(const struct yaml_node *node, const char *key)
{
    struct spelling spelling = { .word = str_c(key), .edits_max = MISSPELLING_EDITS_MAX };
    for (size_t i = 0; node && node->kind == YAML_MAPPING && i < node->n; i++)
        spelling_consider(&spelling, node->pairs[i].key->text);
    return spelling.best.n ? yaml_get(node, spelling.best) : NULL;
}

bool node_is_alerting_config(const struct yaml_node *node)
{
    const struct yaml_node *route = get_similar(node, "route");
    const struct yaml_node *receivers = get_similar(node, "receivers");
    return (route && list_has_key(receivers, WORDS("name"))) ||
           list_has_key(receivers, WORDS("_configs")) ||
           count_keys(route, WORDS("receiver", "receivers", "group_by", "group_wait",
                                   "repeat_interval")) ||
           list_has_key(yaml_get(route, STR("routes")), WORDS("receiver")) ||
           yaml_get(node, STR("inhibit_rules"));
}

static bool has_rule_items(const struct yaml_node *list)
{
    for (size_t i = 0; list && list->kind == YAML_SEQUENCE && i < list->n; i++)
        if (count_keys(list->items[i], WORDS("alert", "record", "expr", "for", "annotations")) > 1)
            return true;
    return false;
}

bool node_is_rule_list(const struct yaml_node *node)
{
    for (size_t i = 0; node && node->kind == YAML_SEQUENCE && i < node->n; i++)
        if (has_rule_items(get_similar(node->items[i], "rules")))
            return true;
    return has_rule_items(node);
}

bool node_is_job_list(const struct yaml_node *node)
{
    return list_has_key(node, WORDS("job_name")) && list_has_key(node, WORDS("_configs")) &&
           !list_has_key(node, WORDS("pipeline_stages"));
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

/* Returns true if the type has at least half of the mapping's keys. */
static bool has_mostly_fields(const struct yaml_node *root, const struct bind_type *type)
{
    size_t known = 0;
    for (size_t i = 0; i < root->n; i++)
        known += has_field(type, root->pairs[i].key->text);
    return known * 2 >= root->n;
}

/* Returns the kind of file that usually has this name, or FILE_OTHER. */
static enum file_kind usual_kind(struct str path)
{
    const struct str name = fs_name_of(path);
    if (!has_suffix(name, WORDS(".yml", ".yaml")))
        return FILE_OTHER;

    const struct str stem = str_sub(name, 0, str_rfind_byte(name, '.'));
    if (str_is_one_of(stem, WORDS("alertmanager", "prometheus", "tocsin")))
        return FILE_CONFIG;
    if (str_is_one_of(stem, WORDS("web", "web-config", "web_config")))
        return FILE_WEB;
    if (str_eq(stem, STR("access")))
        return FILE_ACCESS;
    return str_eq(stem, STR("extensions")) ? FILE_EXTENSIONS : FILE_OTHER;
}

static bool has_usual_name(struct str path)
{
    return usual_kind(path) == FILE_CONFIG;
}

/* Returns true if a mapping has a key of the type, or a misspelling of one. */
static bool has_similar_field(const struct yaml_node *root, const struct bind_type *type)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *field = &type->fields[i];
        if (field->kind == BIND_KIND_INLINE ? has_similar_field(root, field->type)
                                            : get_similar(root, field->key) != NULL)
            return true;
    }
    return false;
}

/* Returns the usual kind of a name if the file is empty or has a trace of that kind, and otherwise
 * FILE_OTHER. Playbooks, data sources and the values of charts have these names too. */
static enum file_kind kind_by_name(struct str path, const struct yaml_node *root)
{
    const enum file_kind kind = usual_kind(path);
    bool has_trace = !root || root->kind == YAML_NULL;
    if (kind == FILE_WEB || kind == FILE_ACCESS)
        has_trace |= has_similar_field(root, &web_config_bind);
    else if (kind == FILE_EXTENSIONS)
        has_trace |= get_similar(root, "global") || get_similar(root, "receivers") ||
                     get_similar(root, "heartbeats") || get_similar(root, "scrape_configs");
    return has_trace ? kind : FILE_OTHER;
}

static bool is_config(struct str path, const struct yaml_node *root)
{
    if (node_is_alerting_config(root) || count_keys(root, WORDS("route", "receivers")) == 2 ||
        count_keys(root, WORDS("global", "scrape_configs")) == 2)
        return true;
    if (count_keys(root,
                   WORDS("clients", "client", "positions"))) /* Promtail has scrape_configs too. */
        return false;

    const struct yaml_node *global = yaml_get(root, STR("global"));
    if (has_usual_name(path) && (count_keys(root, WORDS("route", "scrape_configs", "rule_files")) ||
                                 count_keys(global, WORDS("scrape_interval", "resolve_timeout"))))
        return true;
    if (node_is_job_list(get_similar(root, "scrape_configs")) && root->n == 1)
        return true;
    return has_mostly_fields(root, &config_bind) &&
           (count_keys(root, WORDS("scrape_configs", "scrape_config_files", "rule_files",
                                   "remote_write")) ||
            count_keys(global, WORDS("scrape_interval", "resolve_timeout")) ||
            yaml_get(yaml_get(root, STR("alerting")), STR("alertmanagers")));
}

/* Returns true for a rule file, also if it lacks a level or has misspelled one. */
static bool is_rule_file(const struct yaml_node *root)
{
    const struct yaml_node *groups = get_similar(root, "groups");
    if (node_is_rule_list(root) || node_is_rule_list(groups) ||
        node_is_rule_list(yaml_get(groups, STR("rules"))) ||
        count_keys(root, WORDS("alert", "record", "expr")) > 1)
        return true;
    if (count_keys(root, WORDS("groups", "name", "interval", "rules")) != root->n)
        return false;
    return node_is_rule_list(yaml_get(root, STR("rules"))) ||
           list_has_key(groups, WORDS("rules")) || (groups && groups->n == 0);
}

/* Returns the kind for which a tree has evidence, or FILE_OTHER. */
static enum file_kind evident_kind(struct str path, const struct yaml_node *root)
{
    if (!root || root->n == 0 || yaml_get(root, STR("apiVersion")))
        return FILE_OTHER;
    if (root->kind != YAML_MAPPING)
        return is_rule_file(root) ? FILE_RULES : FILE_OTHER;

    const enum file_kind kind = kind_of_mapping(root);
    const struct yaml_node *tests = get_similar(root, "tests");
    if (list_has_key(tests, WORDS("input_series", "alert_rule_test", "promql_expr_test")))
        return FILE_RULE_TESTS;
    if (list_has_key(tests, WORDS("alerts")))
        return FILE_ROUTE_TESTS;
    if (list_has_key(get_similar(root, "silences"), WORDS("matchers")))
        return FILE_SILENCES;
    if (kind == FILE_EXTENSIONS || (kind == FILE_SILENCES && root->n == 1))
        return kind;
    if (kind == FILE_WEB || kind == FILE_ACCESS)
        return has_mostly_fields(root, &web_config_bind) || get_similar(root, "cert_file")
                   ? kind
                   : FILE_OTHER;
    if (is_config(path, root))
        return FILE_CONFIG;
    return is_rule_file(root) ? FILE_RULES : FILE_OTHER;
}

/* Returns true if a selector is followed by a line filter or a pipeline, which only LogQL has. */
static bool is_logql(struct str expression)
{
    char quote = 0;
    for (size_t at = 0; at < expression.n; at++) {
        const char byte = expression.p[at];
        if (quote) {
            if (byte == '\\' && quote != '`')
                at++;
            else if (byte == quote)
                quote = 0;
        } else if (byte == '"' || byte == '\'' || byte == '`') {
            quote = byte;
        } else if (byte == '}' || byte == ']') {
            const struct str next = str_trim(str_from(expression, at + 1));
            const struct str operand = str_trim(str_from(next, strlen("!=")));
            if (str_starts(next, STR("|")) && !str_starts(next, STR("||")))
                return true;
            if (str_starts(next, STR("!")) &&
                (str_starts(operand, STR("\"")) || str_starts(operand, STR("`"))))
                return true;
        }
    }
    return str_contains(expression, STR("bytes_rate(")) ||
           str_contains(expression, STR("bytes_over_time("));
}

static bool has_logql(const struct yaml_node *node)
{
    const struct yaml_node *expression = yaml_get(node, STR("expr"));
    if (expression)
        return is_logql(expression->text);
    for (size_t i = 0; i < node->n; i++)
        if (has_logql(node->kind == YAML_MAPPING ? node->pairs[i].value : node->items[i]))
            return true;
    return false;
}

/* ---- Evidence in a text ---- */

enum indentation { TOP_LEVEL, ANY_LEVEL };

static bool has_key_line(struct str text, enum indentation indentation, const char *const *keys)
{
    const struct str ignored = indentation == TOP_LEVEL ? STR("\"\r") : STR("\"' \t\r-{");
    text = text_file_without_mark(text);
    for (struct str line; str_split(&text, '\n', &line);) {
        /* A line without a colon counts too, because leaving it out is a common slip. */
        if (str_is_one_of(str_trim_set(str_sub(line, 0, str_find_byte(line, ':')), ignored), keys))
            return true;
    }
    return false;
}

/* Returns true if a text that may not be valid YAML has keys that are typical of tocsin's files. */
static bool has_typical_keys(struct str text)
{
    if (has_key_line(text, TOP_LEVEL, WORDS("positions", "clients", "exporters")))
        return false; /* Promtail or the OpenTelemetry Collector */
    return has_key_line(text, TOP_LEVEL,
                        WORDS("route", "receivers", "groups", "silences", "heartbeats",
                              "tls_server_config", "http_server_config", "basic_auth_users",
                              "access_control", "unauthenticated_probes", "silence_policy")) ||
           has_key_line(text, ANY_LEVEL,
                        WORDS("scrape_configs", "scrape_interval", "static_configs", "rule_files",
                              "inhibit_rules", "expected_receivers", "input_series",
                              "message_style", "alertmanager.yml", "alertmanager.yaml")) ||
           (has_key_line(text, ANY_LEVEL, WORDS("receivers")) &&
            has_key_line(text, ANY_LEVEL, WORDS("route", "receiver"))) ||
           (has_key_line(text, ANY_LEVEL, WORDS("expr")) &&
            has_key_line(text, ANY_LEVEL, WORDS("alert", "record")));
}

static bool contains_any(struct str text, const char *const *parts)
{
    for (; *parts; parts++)
        if (str_contains(text, str_c(*parts)))
            return true;
    return false;
}

/* Returns true for a line with {{ some_name }} or {{ some.name }}. No function of a notification
 * template has such a name. */
static bool has_jinja_variable(struct str line)
{
    for (size_t at; (at = str_find(line, STR("{{"))) != STR_NPOS;) {
        line = str_trim(str_from(line, at + strlen("{{")));
        size_t end = 0;
        while (end < line.n && ascii_is_alnum(line.p[end]))
            end++;
        if (end == 0 || end == line.n || !ascii_is_alpha(line.p[0]))
            continue;

        /* The first is a function, and the second is $labels with a common mistake. */
        const bool is_go = str_is_one_of(str_sub(line, 0, end), WORDS("now", "labels"));
        if (!is_go && (line.p[end] == '_' || line.p[end] == '.'))
            return true;
    }
    return false;
}

bool text_needs_rendering(struct str text)
{
    const char *const *markers = WORDS("{% ", "{%-", "<%", " .Values.", "$.Values.", " .Release.",
                                       "{{ include ", "{{- include ", "${ .");
    for (struct str line; str_split(&text, '\n', &line);)
        if (!str_starts(str_trim(line), STR("#")) &&
            (contains_any(line, markers) || has_jinja_variable(line)))
            return true;
    return false;
}

static bool defines_templates(struct str text)
{
    return contains_any(text, WORDS("{{ define ", "{{- define ", "{{define "));
}

/* ---- Names ---- */

bool file_name_is_template(struct str name)
{
    return has_suffix(name, WORDS(".tmpl", ".tpl", ".gotmpl"));
}

static bool file_name_is_yaml(struct str name)
{
    return has_suffix(name, WORDS(".yml", ".yaml", ".json", ".rules", ".rule"));
}

bool file_name_is_source(struct str name)
{
    if (has_suffix(name,
                   WORDS(".j2", ".jinja", ".jinja2", ".erb", ".tftpl", ".jsonnet", ".libsonnet")))
        return true;
    return file_name_is_yaml(str_sub(name, 0, str_rfind_byte(name, '.'))) &&
           (file_name_is_template(name) ||
            has_suffix(name, WORDS(".template", ".in", ".example", ".sample", ".dist")));
}

bool file_name_is_checkable(struct str name)
{
    return file_name_is_yaml(name) || file_name_is_template(name) || file_name_is_source(name) ||
           has_suffix(name, WORDS(".template", ".conf"));
}

bool file_should_be_yaml(struct str name, struct str text)
{
    /* Many programs allow comments in JSON. */
    return file_name_is_yaml(name) && !str_ends(name, STR(".json")) && !text_needs_rendering(text);
}

/* ---- Shapes ---- */

/* Returns true if a mapping starts with the key or a misspelling of it. Only the first key is
 * telling, because any later one may have lost its indentation. */
static bool starts_with_key(const struct yaml_node *root, const char *key)
{
    const struct yaml_node first = { .kind = YAML_MAPPING, .pairs = root->pairs, .n = 1 };
    return root->kind == YAML_MAPPING && root->n > 0 && get_similar(&first, key);
}

static bool starts_with_field(const struct yaml_node *root, const struct bind_type *type)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *field = &type->fields[i];
        if (field->kind == BIND_KIND_INLINE ? starts_with_field(root, field->type)
                                            : starts_with_key(root, field->key))
            return true;
    }
    return false;
}

static bool has_config_shape(struct str text, const struct yaml_node *root)
{
    const struct yaml_node *route = get_similar(root, "route");
    if (get_similar(root, "scrape_configs"))
        return starts_with_field(root, &config_bind);
    if (!node_is_alerting_config(root))
        return starts_with_field(root, &config_bind) && !(route && route->kind == YAML_STRING);

    /* Both sections are required, but one may be indented below another section. */
    const bool has_route = route || has_key_line(text, ANY_LEVEL, WORDS("route", "receiver"));
    const bool has_receivers =
        get_similar(root, "receivers") || has_key_line(text, ANY_LEVEL, WORDS("receivers"));
    return has_route && has_receivers;
}

bool file_has_wrong_shape(struct str path, struct str text, enum file_kind kind)
{
    if (kind != FILE_RULES && (kind != FILE_CONFIG || has_usual_name(path)))
        return false;

    struct yaml_doc doc;
    bool fits = true;
    if (yaml_parse(&doc, text, &(struct err){ 0 }) && doc.root)
        fits = kind == FILE_RULES ? starts_with_key(doc.root, "groups")
                                  : has_config_shape(text, doc.root);
    yaml_doc_deinit(&doc);
    return !fits;
}

/* ---- The decision ---- */

static enum file_kind unchecked(struct err *err, const char *reason)
{
    err_set(err, ERR_INVALID, "%s", reason);
    return FILE_UNCHECKED;
}

/* Sets the error for a text in which a key was not recognized as one, at or before `line`. */
static void set_key_error(struct err *err, struct str text, uint32_t line, const char *problem)
{
    const char *cause = "check the indentation, and that each key has a colon and a space";
    struct str content;
    for (uint32_t number = 1; number <= line && str_split(&text, '\n', &content); number++) {
        if (str_contains(content, STR(":\u00a0"))) {
            cause = "a no-break space (U+00A0) follows a colon";
            line = number;
        }
    }
    err_set(err, ERR_INVALID, "%s; %s", problem, cause);
    err->line = line;
}

static bool is_notification_template(struct str path, struct str text)
{
    if (contains_any(text, WORDS(".Alerts", ".CommonLabels", ".CommonAnnotations", ".GroupLabels")))
        return defines_templates(text) || (file_name_is_template(path) && !has_typical_keys(text));
    return defines_templates(text) && !text_needs_rendering(text) &&
           (str_contains(path, STR("alert")) ||
            contains_any(text, WORDS(" .Labels.", " .Annotations.", "\"firing\"")));
}

/* root is NULL if the text is empty or not valid YAML. In the second case, err is set. */
static enum file_kind kind_of_text(struct str path, struct str text, const struct yaml_node *root,
                                   enum file_origin origin, struct err *err)
{
    const bool is_named = origin == FILE_NAMED;
    const bool is_invalid = err->code != ERR_NONE;
    const bool is_mapping = root && root->kind == YAML_MAPPING;
    const enum file_kind kind = evident_kind(path, root);

    if (is_named && kind != FILE_OTHER && file_name_is_source(path) && !text_needs_rendering(text))
        return kind;

    const bool may_be_source = is_invalid || (!is_named && kind != FILE_OTHER);
    if (origin == FILE_IN_CHART || file_name_is_source(path) ||
        (may_be_source && !file_name_is_template(path) && text_needs_rendering(text))) {
        if (!is_named && kind == FILE_OTHER && !has_typical_keys(text) &&
            !is_notification_template(path, text))
            return FILE_OTHER;
        return unchecked(err, "another tool must render this file; check its output");
    }

    const bool may_be_template = !is_mapping && !file_name_is_yaml(path) && defines_templates(text);
    if (file_name_is_template(path) || may_be_template || str_starts(str_trim(text), STR("{{"))) {
        if (is_named || is_notification_template(path, text))
            return FILE_TEMPLATES;
        return has_typical_keys(text)
                   ? unchecked(err, "another tool must render this file; check its output")
                   : FILE_OTHER;
    }

    const bool is_expected = is_named || has_typical_keys(text) || usual_kind(path) != FILE_OTHER;
    if (is_invalid)
        return is_expected ? FILE_UNKNOWN : FILE_OTHER;
    if (root && root->kind == YAML_STRING && is_expected && file_name_is_yaml(path) &&
        !str_starts(root->text, STR("$"))) { /* A variable or an encrypted file starts with that. */
        set_key_error(err, text, root->line, "the file is read as one string");
        return FILE_UNKNOWN;
    }
    if (kind == FILE_OTHER && kind_by_name(path, root) != FILE_OTHER)
        return kind_by_name(path, root);
    if (kind == FILE_RULES && !is_named && has_logql(root))
        return unchecked(err, "these are Loki's rules, which use LogQL");
    if (kind == FILE_RULES && !is_named && yaml_get(root, STR("namespace")))
        return unchecked(err, "rules with a namespace are for mimirtool or lokitool");
    if (kind != FILE_OTHER || !is_named)
        return kind;

    const enum file_kind likely = is_mapping ? kind_of_mapping(root) : FILE_OTHER;
    return likely == FILE_OTHER ? FILE_CONFIG : likely;
}

enum file_kind file_kind_of(struct str path, struct str text, enum file_origin origin,
                            struct err *err)
{
    struct yaml_doc doc;
    *err = (struct err){ 0 };
    bool is_yaml = yaml_parse(&doc, text, err);

    /* A slip can end the document early, which the parser does not take for an error. */
    if (is_yaml && doc.has_more_documents && evident_kind(path, doc.root) == FILE_OTHER &&
        !contains_any(text, WORDS("\n---", "\n..."))) {
        is_yaml = false;
        set_key_error(err, text, yaml_ignored_line(&doc, text),
                      "invalid YAML: the document ends early");
    }
    const enum file_kind kind = kind_of_text(path, text, is_yaml ? doc.root : NULL, origin, err);
    yaml_doc_deinit(&doc);
    return kind;
}
