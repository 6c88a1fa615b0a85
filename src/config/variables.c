/* Walks a file together with Alertmanager's binding tables, which select the alerting sections and
 * give the type of each value. Aliases can share a node with a Prometheus section, so nodes are
 * copied and never modified. The YAML parser bounds the depth and the number of nodes. */
#include "config/variables.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "config/config.h"
#include "config/field_path.h"
#include "io/http/secret_fragments.h"

#define USES_MAX 100000

/* ---- Syntax ---- */

struct reference {
    struct str before; /* The text since the previous reference. */
    struct str name;
    struct str modifier; /* From the colon up to the closing brace. It may be empty. */
    bool is_escaped;
};

/* Consumes *rest up to the end of its first reference. Returns false if there is none. */
static bool next_reference(struct str *rest, struct reference *out)
{
    const struct str text = *rest;
    for (size_t at = 0; at + 2 < text.n; at++) {
        const size_t start = at + strlen("${");
        if (text.p[at] != '$' || text.p[at + 1] != '{' || ascii_is_digit(text.p[start]))
            continue;
        size_t end = start;
        while (end < text.n && (ascii_is_alnum(text.p[end]) || text.p[end] == '_'))
            end++;
        if (end == start || end == text.n || (text.p[end] != '}' && text.p[end] != ':'))
            continue;

        const size_t modifier_bytes = str_find_byte(str_from(text, end), '}');
        if (modifier_bytes == STR_NPOS)
            return false;
        out->is_escaped = at > 0 && text.p[at - 1] == '$';
        out->before = str_sub(text, 0, out->is_escaped ? at - 1 : at);
        out->name = str_sub(text, start, end - start);
        out->modifier = str_sub(text, end, modifier_bytes);
        *rest = str_from(text, end + modifier_bytes + 1);
        return true;
    }
    return false;
}

bool config_text_has_variable(struct str text)
{
    return next_reference(&text, &(struct reference){ 0 });
}

/* Returns true if a text without references is only $NAME, $(NAME) or a form such as ${a-b}. */
static bool resembles_variable(struct str text)
{
    if (!str_starts(text, STR("$")))
        return false;
    const bool is_enclosed = (str_starts(text, STR("${")) && str_ends(text, STR("}"))) ||
                             (str_starts(text, STR("$(")) && str_ends(text, STR(")")));
    const struct str name = is_enclosed ? str_sub(text, 2, text.n - 3) : str_from(text, 1);
    for (size_t i = 0; i < name.n && !is_enclosed; i++)
        if (!ascii_is_alnum(name.p[i]) && name.p[i] != '_')
            return false;

    /* "${{ .Value }}" is a template after a currency sign. */
    return name.n > 0 && !ascii_is_digit(name.p[0]) && name.p[0] != '{';
}

/* ---- One value ---- */

struct walk {
    struct config_variables *variables;
    const struct config_source *source;
    struct arena *arena;
    struct buf field;
};

/* Returns a copy of the path of the current field. */
static struct str copy_field(const struct walk *walk)
{
    return arena_str(walk->arena, str_sub(buf_view(&walk->field), 0, BIND_QUOTE_MAX));
}

/* Records a warning about the current field. Its message must be static or in the arena. */
static void add_warning(const struct walk *walk, struct config_finding warning)
{
    struct config_variables *variables = walk->variables;
    warning.file = walk->source->path;
    warning.field = copy_field(walk);
    ARENA_RESERVE(walk->arena, variables->warnings, variables->warnings_capacity,
                  variables->warnings_count + 1);
    variables->warnings[variables->warnings_count++] = warning;
}

static void add_hidden_value(const struct walk *walk, struct str value)
{
    struct config_variables *variables = walk->variables;
    value = str_trim(value);
    if (value.n == 0 || str_eq(value, STR("/")) || map_get(&variables->values, value))
        return;

    const struct str quoted = go_quote_in(walk->arena, value);
    map_put(&variables->values, arena_str(walk->arena, value), variables);
    map_put(&variables->values, str_sub(quoted, 1, quoted.n - 2), variables);
    secret_fragments_add(&variables->fragments, value);
}

struct byte_range {
    size_t start, end;
};

/* A YAML value during its expansion. */
struct expansion {
    struct variable_use *use;
    struct byte_range *values; /* The parts of the result that came from the environment. */
    size_t values_count, values_capacity;
};

/* Hides what the environment has contributed to one range of an expanded text. */
static void hide_range(const struct walk *walk, const struct expansion *expansion, struct str text,
                       struct byte_range range)
{
    for (size_t i = 0; i < expansion->values_count; i++) {
        const size_t start = max_size(range.start, expansion->values[i].start);
        const size_t end = min_size(range.end, expansion->values[i].end);
        if (start < end)
            add_hidden_value(walk, str_sub(text, start, end - start));
    }
}

/* Hides the values in an expanded text from messages, except for the scheme and host of a URL. */
static void hide_values(const struct walk *walk, const struct bind *entry,
                        const struct expansion *expansion, struct str text)
{
    struct http_url url;
    size_t end = 0;
    if (str_ends(str_c(entry->key), STR("url")) &&
        http_url_parse(walk->arena, text, &url, &(struct err){ 0 }) && url.host.n > 0) {
        struct byte_range credentials = { .start = str_find(text, STR("//")) + strlen("//") };
        for (end = credentials.start; end < text.n && !strchr("/?#", text.p[end]); end++)
            if (text.p[end] == '@')
                credentials.end = end;

        /* Errors mask the password, so the user name must be recognized without it. */
        size_t colon = credentials.start;
        while (colon < credentials.end && text.p[colon] != ':')
            colon++;
        hide_range(walk, expansion, text, (struct byte_range){ credentials.start, colon });
        hide_range(walk, expansion, text, (struct byte_range){ colon + 1, credentials.end });
    }
    hide_range(walk, expansion, text, (struct byte_range){ end, text.n });
}

/* Appends the value of a reference. Returns NULL, or the error for struct variable_use. */
static const char *append_value(const struct walk *walk, const struct reference *reference,
                                struct expansion *expansion, struct buf *out)
{
    const bool has_default = str_starts(reference->modifier, STR(":-"));
    if (reference->modifier.n > 0 && !has_default)
        return "has an unsupported form; write a default as ${NAME:-default}";
    if (str_contains(reference->modifier, STR("${")))
        return "has another variable in its default";

    struct str value = { 0 };
    if (walk->variables->environment)
        value = walk->variables->environment(arena_cstr(walk->arena, reference->name));
    if (!value.p && !has_default && walk->variables->allows_unset) {
        expansion->use->is_unset = true;
        expansion->use->name = reference->name;
        return NULL;
    }

    /* A secret that was created with echo or from a file ends with a newline. */
    while (str_ends(value, STR("\n")) || str_ends(value, STR("\r")))
        value.n--;
    if (value.n == 0 && !has_default)
        return "is unset or empty, and has no default";
    if (!utf8_valid(value))
        return "is not valid UTF-8";
    if (walk->variables->bytes + out->n + value.n > YAML_BYTES_MAX)
        return "makes the configuration too large";

    MEM_RESERVE(expansion->values, expansion->values_capacity, expansion->values_count + 1);
    expansion->values[expansion->values_count++] = (struct byte_range){ out->n, out->n + value.n };
    buf_str(out, value.n > 0 ? value : str_from(reference->modifier, strlen(":-")));
    return NULL;
}

/* Returns the text with its escapes resolved. If `expansion` is NULL, the references only lose
 * their defaults. Otherwise they are expanded, and an error is recorded in expansion->use. */
static struct str rewrite(const struct walk *walk, struct str text, struct expansion *expansion)
{
    struct variable_use *use = expansion ? expansion->use : NULL;
    struct buf out = { 0 };
    for (struct reference reference; next_reference(&text, &reference);) {
        buf_str(&out, reference.before);
        if (reference.is_escaped) {
            buf_printf(&out, "${%.*s%.*s}", STR_ARG(reference.name), STR_ARG(reference.modifier));
        } else if (!use) {
            buf_printf(&out, "${%.*s}", STR_ARG(reference.name));
        } else if (!use->error) {
            use->error = append_value(walk, &reference, expansion, &out);
            if (use->error)
                use->name = reference.name;
        }
    }
    buf_str(&out, text);
    walk->variables->bytes += out.n;
    return arena_str_take(walk->arena, &out);
}

/* Returns true if a field of this kind needs a YAML boolean or number. */
static bool is_typed(enum bind_kind kind)
{
    return kind == BIND_KIND_BOOL || kind == BIND_KIND_TRISTATE || kind == BIND_KIND_I64 ||
           kind == BIND_KIND_U64 || kind == BIND_KIND_F64;
}

static bool scalar_accepts(const struct bind_scalar *scalar, struct str text)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct binding binding = { .arena = &arena };
    void *value = arena_alloc(&arena, scalar->size);
    const struct yaml_node node = { .kind = YAML_STRING, .text = text };
    const struct yaml_node *item = &node;
    const struct yaml_node list = { .kind = YAML_SEQUENCE, .items = &item, .n = 1 };

    bool ok;
    if (scalar->parse_node)
        ok = scalar->parse_node(&binding, scalar->is_list ? &list : &node, value) == BIND_OK;
    else
        ok = scalar->parse(&binding, text, value, &(struct err){ 0 });
    bind_cleanups_run(binding.cleanups);
    arena_deinit(&arena);
    return ok;
}

/* Returns `text` if the field accepts it, and otherwise a value that it does accept. */
static struct str placeholder_for(const struct walk *walk, const struct bind *entry,
                                  struct str text)
{
    /* The enclosing object validates these strings, so their type does not say what is valid. */
    static const struct {
        const char *key, *value;
        const char *within; /* If the key is ambiguous, a part of the field's path. */
    } by_key[] = {
        { .key = "start_time", .value = "00:00" },
        { .key = "end_time", .value = "24:00" },
        { .key = "location", .value = "UTC" },
        { .key = "parse_mode", .value = "HTML" },
        { .key = "message_type", .value = "text" },
        { .key = "api_type", .value = "auto" },
        { .key = "thread_by_date", .value = "none" },
        { .key = "type", .value = "team", .within = ".responders[" },
    };
    static const char *const candidates[] = {
        "placeholder.invalid:25", "https://placeholder.invalid/", "1m", "1", "monday",
        "placeholder=\"true\"",
    };

    if (entry->kind == BIND_KIND_BOOL || entry->kind == BIND_KIND_TRISTATE)
        return STR("false");
    if (is_typed(entry->kind))
        return STR("1");
    if (entry->kind == BIND_KIND_GO_NS)
        return STR("1m");
    if (entry->kind == BIND_KIND_ENUM)
        return str_c(entry->names[entry->names[0][0] ? 0 : 1]);
    for (size_t i = 0; i < ARRAY_LEN(by_key); i++)
        if (strcmp(entry->key, by_key[i].key) == 0 &&
            (!by_key[i].within || str_contains(buf_view(&walk->field), str_c(by_key[i].within))))
            return str_c(by_key[i].value);

    if (!entry->scalar || scalar_accepts(entry->scalar, text))
        return text;
    if (entry->secret)
        return STR(BIND_SECRET_TEXT);
    for (size_t i = 0; i < ARRAY_LEN(candidates); i++)
        if (scalar_accepts(entry->scalar, str_c(candidates[i])))
            return str_c(candidates[i]);
    return text;
}

/* Returns true if the current field decides the routing or muting of alerts, which clients such as
 * amtool compute from the displayed configuration, or is a name that the API lists. */
static bool is_public(const struct walk *walk, const struct bind *entry)
{
    static const char *const sections[] = { "route.", "inhibit_rules[", "time_intervals[",
                                            "mute_time_intervals[" };
    for (size_t i = 0; i < ARRAY_LEN(sections); i++)
        if (str_starts(buf_view(&walk->field), str_c(sections[i])))
            return true;

    const struct bind_type *table = walk->variables->table;
    const struct bind_type *receiver = config_find_entry(table, STR("receivers"))->type;
    const struct bind_type *fallback = config_find_entry(receiver, STR("fallback"))->type;
    const struct bind_type *step = config_find_entry(receiver, STR("escalation"))->type;
    const struct bind_type *heartbeat = config_find_entry(table, STR("heartbeats"))->type;
    return entry == config_find_entry(receiver, STR("name")) ||
           entry == config_find_entry(fallback, STR("receiver")) ||
           entry == config_find_entry(step, STR("receiver")) ||
           entry == config_find_entry(step, STR("after")) ||
           entry == config_find_entry(heartbeat, STR("name"));
}

static const struct yaml_node *replace_value(const struct walk *walk, const struct bind *entry,
                                             const struct yaml_node *node, struct variable_use *use)
{
    const bool expands = walk->variables->mode == VARIABLES_EXPANDED;
    struct yaml_node *copy = ARENA_NEW(walk->arena, struct yaml_node);
    *copy = *node;

    struct expansion expansion = { .use = use };
    copy->text = rewrite(walk, node->text, &expansion);
    if (!use->is_public && !entry->secret)
        hide_values(walk, entry, &expansion, copy->text);
    mem_free(expansion.values);

    /* An empty default leaves a setting out, and a placeholder could conflict with another one. */
    const bool keeps_value = expands || use->is_public || copy->text.n == 0;
    if (use->error || use->is_unset || !keeps_value) {
        const struct str shown = rewrite(walk, node->text, /*expansion=*/NULL);
        copy->text = placeholder_for(walk, entry, shown);
        use->is_replaced = !entry->secret && !str_eq(copy->text, shown);
    }
    if (!expands)
        use->error = NULL;

    /* Quotes do not make a number a string here, because flow style needs them for the braces. */
    if (is_typed(entry->kind) || (!node->quoted && node->tag.n == 0))
        yaml_resolve(copy->text, copy);
    if (copy->kind == YAML_NULL && copy->text.n > 0)
        copy->kind = YAML_STRING;
    return copy;
}

/* Returns true if a regular expression in the text defines a group for reReplaceAll's ${name}. */
static bool has_named_group(struct str text, struct str name)
{
    struct buf group = { 0 };
    buf_printf(&group, "<%.*s>", STR_ARG(name));
    const bool found =
        str_contains(text, STR("reReplaceAll")) && str_contains(text, buf_view(&group));
    buf_deinit(&group);
    return found;
}

/* The value may be a password that only looks like a variable, so it is used as it is. */
static void warn_of_other_syntax(const struct walk *walk, const struct bind *entry,
                                 const struct yaml_node *node)
{
    const struct bind_quoted quoted = bind_quote(node->text);
    const struct config_finding warning = {
        .kind = FINDING_UNEXPANDED_VARIABLE,
        .line = node->line,
        .message = arena_printf(
            walk->arena, "%s is used literally, because a variable must have the form ${NAME}",
            entry->secret ? "the value" : quoted.text),
        .remedy = "use braces and a name of letters, digits and underscores; if the text is "
                  "intended, put it into a variable",
    };
    add_warning(walk, warning);
}

static void warn_of_unset(const struct walk *walk, const struct variable_use *use)
{
    const struct config_finding warning = {
        .kind = FINDING_NOT_CHECKED,
        .line = use->line,
        .message = arena_printf(walk->arena, "${%.*s} is unset, so the value was not checked",
                                STR_ARG(use->name)),
        .remedy = "set the variable; the server does not start without it",
    };
    add_warning(walk, warning);
}

static const struct yaml_node *visit_string(struct walk *walk, const struct bind *entry,
                                            const struct yaml_node *node)
{
    struct config_variables *variables = walk->variables;
    const bool expands = variables->mode == VARIABLES_EXPANDED;
    struct str rest = node->text;
    struct reference first;
    if (variables->uses_count > USES_MAX || variables->bytes > YAML_BYTES_MAX)
        return node;
    if (!next_reference(&rest, &first)) {
        if (expands && variables->warnings_count < BIND_ERRORS_MAX &&
            resembles_variable(str_trim(node->text)))
            warn_of_other_syntax(walk, entry, node);
        return node;
    }
    if (!expands && has_named_group(node->text, first.name))
        return node;

    ARENA_RESERVE(walk->arena, variables->uses, variables->uses_capacity,
                  variables->uses_count + 1);
    struct variable_use *use = &variables->uses[variables->uses_count++];
    *use = (struct variable_use){ .source = walk->source,
                                  .line = node->line,
                                  .name = first.name,
                                  .field = copy_field(walk),
                                  .is_public = is_public(walk, entry) };
    if (variables->mode != VARIABLES_LITERAL)
        node = replace_value(walk, entry, node, use);
    if (expands && (variables->uses_count > USES_MAX || variables->bytes > YAML_BYTES_MAX))
        use->error = "makes the configuration too large";
    if (use->is_unset && !use->error)
        warn_of_unset(walk, use);
    return node;
}

/* ---- The tree ---- */

/* Returns a copy of a collection whose items or pairs may be replaced. */
static struct yaml_node *copy_collection(struct arena *arena, const struct yaml_node *node)
{
    struct yaml_node *copy = ARENA_NEW(arena, struct yaml_node);
    *copy = *node;
    if (node->kind == YAML_MAPPING) {
        struct yaml_pair *pairs = arena_alloc_array(arena, node->n, sizeof *pairs);
        copy->pairs = memcpy(pairs, node->pairs, node->n * sizeof *pairs);
    } else {
        copy->items = arena_alloc_array(arena, node->n, sizeof *copy->items);
        memcpy(copy->items, node->items, node->n * sizeof *copy->items);
    }
    return copy;
}

static const struct yaml_node *visit(struct walk *walk, const struct bind *entry,
                                     const struct yaml_node *node);

static const struct yaml_node *visit_pair(struct walk *walk, const struct bind *entry,
                                          const struct yaml_pair *pair)
{
    const struct str key = pair->key->text;
    field_path_add_key(&walk->field, key);

    /* The keys of a map are free, and all its values have one type. */
    if (entry->kind == BIND_KIND_MAP) {
        const struct bind element = { .kind = BIND_KIND_OBJECT, .key = "", .type = entry->type };
        return visit(walk, &element, pair->value);
    }
    const struct bind *child = entry->type ? config_find_entry(entry->type, key) : entry;
    if (!child || child->type == &tracing_config_bind) /* Prometheus has `tracing` too. */
        return pair->value;
    return visit(walk, child, pair->value);
}

/* Returns the node, or a copy if anything in it changes. It is the value of `entry` or a part of
 * it. */
static const struct yaml_node *visit(struct walk *walk, const struct bind *entry,
                                     const struct yaml_node *node)
{
    if (node->kind == YAML_STRING)
        return visit_string(walk, entry, node);

    const bool is_mapping = node->kind == YAML_MAPPING;
    const size_t length = walk->field.n;
    struct yaml_node *copy = NULL;
    for (size_t i = 0; i < node->n; i++) {
        const struct yaml_node *before = is_mapping ? node->pairs[i].value : node->items[i];
        if (!is_mapping)
            field_path_add_index(&walk->field, i);
        const struct yaml_node *after =
            is_mapping ? visit_pair(walk, entry, &node->pairs[i]) : visit(walk, entry, before);
        buf_truncate(&walk->field, length);
        if (after == before)
            continue;

        if (!copy)
            copy = copy_collection(walk->arena, node);
        if (is_mapping)
            ((struct yaml_pair *)discard_const(copy->pairs))[i].value = after;
        else
            copy->items[i] = after;
    }
    return copy ? copy : node;
}

void config_variables_apply(struct config_variables *variables, struct config_source *source,
                            struct arena *arena)
{
    const struct bind document = { .kind = BIND_KIND_OBJECT, .key = "", .type = variables->table };
    struct walk walk = { .variables = variables, .source = source, .arena = arena };
    if (source->doc.root)
        source->doc.root = visit(&walk, &document, source->doc.root);
    buf_deinit(&walk.field);
}

void config_variables_deinit(struct config_variables *variables)
{
    map_deinit(&variables->values);
    map64_deinit(&variables->fragments);
}

const struct variable_use *config_variables_use_at(const struct config_variables *variables,
                                                   const struct bind_error *error)
{
    for (size_t i = 0; i < variables->uses_count; i++) {
        const struct variable_use *use = &variables->uses[i];
        if (use->line == error->line && str_eq(use->source->path, error->file) &&
            str_starts(use->field, error->key))
            return use;
    }
    return NULL;
}

void config_variables_allow_for_unset(const struct config_variables *variables,
                                      struct config_finding *finding)
{
    if (!finding_kind_is_error(finding->kind) || finding->kind == FINDING_BLOCKS_ROLLBACK)
        return;

    for (size_t i = 0; i < variables->uses_count; i++) {
        const struct variable_use *use = &variables->uses[i];
        if (!use->is_unset || use->error || !str_eq(use->source->path, finding->file) ||
            !str_starts(use->field, finding->field))
            continue;

        /* An error of the enclosing object counts only if it quotes the placeholder. */
        struct str rest = finding->message;
        bool is_cause = str_eq(use->field, finding->field);
        for (struct reference quoted; !is_cause && next_reference(&rest, &quoted);)
            is_cause = str_eq(quoted.name, use->name);
        if (is_cause) {
            finding->kind = FINDING_NOT_CHECKED;
            finding->remedy = "set the variable, because further checks depend on it";
            return;
        }
    }
}

/* ---- Messages ---- */

/* Returns true if an offset lies between two letters or digits. */
static bool is_inside_word(struct str text, size_t at)
{
    return at > 0 && at < text.n && ascii_is_alnum(text.p[at - 1]) && ascii_is_alnum(text.p[at]);
}

struct str config_variables_hide(const struct config_variables *variables, struct arena *arena,
                                 struct str message)
{
    if (variables->values.count == 0 || message.n == 0)
        return message;

    bool *hidden = mem_alloc_array(message.n, sizeof *hidden);
    secret_fragments_find(&variables->fragments, message, hidden);
    for (size_t cursor = 0; map_next(&variables->values, &cursor);) {
        const struct str value = map_key_at(&variables->values, cursor);
        for (size_t at = 0; at < message.n; at++)
            if (str_starts(str_from(message, at), value) && !is_inside_word(message, at) &&
                !is_inside_word(message, at + value.n))
                memset(hidden + at, true, value.n);
    }

    /* A fragment can reach into the neighbouring words, whose rest would be unreadable. */
    for (size_t at = 1; at < message.n; at++)
        hidden[at] |= hidden[at - 1] && is_inside_word(message, at);
    for (size_t at = message.n - 1; at > 0; at--)
        hidden[at - 1] |= hidden[at] && is_inside_word(message, at);

    struct buf out = { 0 };
    for (size_t at = 0; at < message.n; at++) {
        if (!hidden[at])
            buf_byte(&out, message.p[at]);
        else if (at == 0 || !hidden[at - 1])
            buf_c(&out, BIND_SECRET_TEXT);
    }
    mem_free(hidden);
    return arena_str_take(arena, &out);
}

struct str config_variables_hide_quotations(const struct config_variables *variables,
                                            struct arena *arena, struct str message)
{
    message = config_variables_hide(variables, arena, message);

    /* The value may contain quotes itself, so everything between the outermost ones is hidden. */
    size_t first = STR_NPOS, last = 0;
    for (size_t at = 0; at < message.n; at++) {
        if (message.p[at] != '"' && message.p[at] != '`')
            continue;
        if (first == STR_NPOS)
            first = at;
        last = at;
    }
    if (first == STR_NPOS || last <= first + 1)
        return message;
    return arena_printf(arena, "%.*s\"" BIND_SECRET_TEXT "\"%.*s",
                        STR_ARG(str_sub(message, 0, first)), STR_ARG(str_from(message, last + 1)));
}

void config_variables_hide_in_error(const struct config_variables *variables, struct err *err)
{
    if (variables->values.count == 0)
        return;

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct str text = config_variables_hide(variables, &arena, err_text(err));
    err_set(err, err->code, "%.*s", STR_ARG(text));
    arena_deinit(&arena);
}
