/* Walks a file together with Alertmanager's binding tables, which select the alerting sections and
 * give the type of each value. Aliases can share a node with a Prometheus section, so nodes are
 * copied and never modified. The YAML parser bounds the depth and the number of nodes. */
#include "config/variables.h"

#include "base/mem.h"
#include "base/utf8.h"
#include "config/lint_int.h"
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

/* ---- One value ---- */

struct walk {
    struct config_variables *variables;
    const struct config_source *source;
    struct arena *arena;
    struct buf field;
};

static void add_hidden_value(const struct walk *walk, struct str value)
{
    struct config_variables *variables = walk->variables;
    value = str_trim(value);
    if (value.n == 0 || map_get(&variables->values, value))
        return;

    const struct str quoted = go_quote_in(walk->arena, value);
    map_put(&variables->values, arena_str(walk->arena, value), variables);
    map_put(&variables->values, str_sub(quoted, 1, quoted.n - 2), variables);
    secret_fragments_add(&variables->fragments, value);
}

/* Appends the value of a reference. Returns NULL, or the error for struct variable_use. */
static const char *append_value(const struct walk *walk, const struct reference *reference,
                                struct buf *out)
{
    const bool has_default = str_starts(reference->modifier, STR(":-"));
    if (reference->modifier.n > 0 && !has_default)
        return "has an unsupported form; write a default as ${NAME:-default}";
    if (str_contains(reference->modifier, STR("${")))
        return "has another variable in its default";

    struct str value = STR_EMPTY;
    if (walk->variables->environment)
        value = walk->variables->environment(arena_cstr(walk->arena, reference->name));
    if (value.n == 0 && !has_default)
        return "is unset or empty, and has no default";
    if (!utf8_valid(value))
        return "is not valid UTF-8";
    if (walk->variables->bytes + out->n + value.n > YAML_BYTES_MAX)
        return "makes the configuration too large";

    add_hidden_value(walk, value);
    buf_str(out, value.n > 0 ? value : str_from(reference->modifier, strlen(":-")));
    return NULL;
}

/* Returns the text with its escapes resolved. If `use` is NULL, the references only lose their
 * defaults. Otherwise they are expanded, and an error is recorded in *use. */
static struct str rewrite(const struct walk *walk, struct str text, struct variable_use *use)
{
    struct buf out = { 0 };
    for (struct reference reference; next_reference(&text, &reference);) {
        buf_str(&out, reference.before);
        if (reference.is_escaped) {
            buf_printf(&out, "${%.*s%.*s}", STR_ARG(reference.name), STR_ARG(reference.modifier));
        } else if (!use) {
            buf_printf(&out, "${%.*s}", STR_ARG(reference.name));
        } else if (!use->error) {
            use->error = append_value(walk, &reference, &out);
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
static struct str placeholder_for(const struct bind *entry, struct str text)
{
    /* The enclosing object validates these strings, so their type does not say what is valid. */
    static const struct {
        const char *key, *value;
    } by_key[] = {
        { "start_time", "00:00" },    { "end_time", "24:00" },    { "location", "UTC" },
        { "parse_mode", "HTML" },     { "message_type", "text" }, { "api_type", "auto" },
        { "thread_by_date", "none" },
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
        if (strcmp(entry->key, by_key[i].key) == 0)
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

/* Returns true if the field defines or refers to a receiver or a time interval. */
static bool is_name(const struct bind *entry)
{
    static const char *const references[] = { "receiver", "mute_time_intervals",
                                              "active_time_intervals", NULL };
    return str_is_one_of(str_c(entry->key), references) ||
           entry == lint_find_entry(&config_receiver_bind, STR("name")) ||
           entry == lint_find_entry(&named_interval_bind, STR("name"));
}

static const struct yaml_node *replace_value(const struct walk *walk, const struct bind *entry,
                                             const struct yaml_node *node, struct variable_use *use)
{
    const bool expands = walk->variables->mode == VARIABLES_EXPANDED;
    struct yaml_node *copy = ARENA_NEW(walk->arena, struct yaml_node);
    *copy = *node;
    copy->text = rewrite(walk, node->text, use);

    /* An empty default leaves a setting out, and a placeholder could conflict with another one. */
    const bool keeps_value = expands || is_name(entry) || copy->text.n == 0;
    if (use->error || !keeps_value) {
        const struct str shown = rewrite(walk, node->text, /*use=*/NULL);
        copy->text = placeholder_for(entry, shown);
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

static const struct yaml_node *visit_string(struct walk *walk, const struct bind *entry,
                                            const struct yaml_node *node)
{
    struct config_variables *variables = walk->variables;
    const bool expands = variables->mode == VARIABLES_EXPANDED;
    struct str rest = node->text;
    struct reference first;
    if (variables->uses_count > USES_MAX || variables->bytes > YAML_BYTES_MAX ||
        !next_reference(&rest, &first) || (!expands && has_named_group(node->text, first.name)))
        return node;

    ARENA_RESERVE(walk->arena, variables->uses, variables->uses_capacity,
                  variables->uses_count + 1);
    struct variable_use *use = &variables->uses[variables->uses_count++];
    *use = (struct variable_use){ .source = walk->source,
                                  .line = node->line,
                                  .name = first.name,
                                  .field = arena_str(walk->arena, str_sub(buf_view(&walk->field), 0,
                                                                          BIND_QUOTE_MAX)) };
    if (variables->mode != VARIABLES_LITERAL)
        node = replace_value(walk, entry, node, use);
    if (expands && (variables->uses_count > USES_MAX || variables->bytes > YAML_BYTES_MAX))
        use->error = "makes the configuration too large";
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
    buf_printf(&walk->field, "%s%.*s", walk->field.n ? "." : "", STR_ARG(key));

    /* The keys of a map are free, and all its values have one type. */
    if (entry->kind == BIND_KIND_MAP) {
        const struct bind element = { .kind = BIND_KIND_OBJECT, .key = "", .type = entry->type };
        return visit(walk, &element, pair->value);
    }
    const struct bind *child = entry->type ? lint_find_entry(entry->type, key) : entry;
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
            buf_printf(&walk->field, "[%zu]", i);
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
    static const struct bind document = { .kind = BIND_KIND_OBJECT,
                                          .key = "",
                                          .type = &alertmanager_config_bind };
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
