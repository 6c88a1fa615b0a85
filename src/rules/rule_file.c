/* Parses rule files in two passes, like Prometheus. The first pass binds the YAML structure, and
 * the second validates each group and rule. An error in the first pass skips the second. */
#include "rules/rule_file.h"
#include "rules/rules_int.h"

#include "base/map.h"
#include "base/regex/effort.h"
#include "base/utf8.h"
#include "model/config_types.h"
#include "model/template/template.h"

/* ---- Field tables ---- */

/* Reads a string together with its position in the file. */
static enum bind_result read_rule_text(struct binding *b, const struct yaml_node *node, void *out)
{
    struct rule_text *t = out;
    t->line = node->line;
    t->column = node->column;
    return bind_read_str(b, node, &t->s);
}

static void emit_rule_text(struct yaml_emitter *e, const void *value)
{
    yaml_emit_str(e, ((const struct rule_text *)value)->s);
}

static bool rule_text_is_zero(const void *value)
{
    return ((const struct rule_text *)value)->s.n == 0;
}

static const struct bind_scalar placed_scalar = {
    .size = sizeof(struct rule_text),
    .parse_node = read_rule_text,
    .emit = emit_rule_text,
    .is_zero = rule_text_is_zero,
};

#define RULE(kind_, field_, ...) kind_(struct rule_file_rule, field_, #field_, __VA_ARGS__)

static const struct bind rule_fields[] = {
    RULE(BIND_SCALAR, record, "Name of the series that a recording rule writes.", &placed_scalar),
    RULE(BIND_SCALAR, alert, "Name of the alerts that an alerting rule generates.", &placed_scalar),
    RULE(BIND_SCALAR, expr, "PromQL expression to evaluate.", &placed_scalar, .always = true),
    BIND_SCALAR(struct rule_file_rule, for_ms, "for",
                "How long the expression must return a series before its alert fires.",
                &duration_scalar),
    BIND_SCALAR(struct rule_file_rule, keep_firing_for_ms, "keep_firing_for",
                "How long the alert keeps firing after the expression stops returning it.",
                &duration_scalar),
    RULE(BIND_STR_MAP, labels,
         "Labels to add to the result. In alerting rules, the values are templates."),
    RULE(BIND_STR_MAP, annotations,
         "Descriptive text for the rule's alerts. The values are templates."),
};
static const struct bind_type rule_bind =
    BIND_TYPE("rulefmt.Rule", struct rule_file_rule, rule_fields, .title = "rule",
              .line_offset = offsetof(struct rule_file_rule, line),
              .null_offset = offsetof(struct rule_file_rule, is_null));

#define GROUP(kind_, field_, ...) kind_(struct rule_file_group, field_, #field_, __VA_ARGS__)

#define GROUP_FIELDS                                                                               \
    GROUP(BIND_STR, name, "Name of the group. It must be unique within the file.",                 \
          .always = true),                                                                         \
        BIND_SCALAR(struct rule_file_group, interval_ms, "interval",                               \
                    "Time between evaluations. Defaults to `evaluation_interval`.",                \
                    &duration_scalar),                                                             \
        BIND_SCALAR(                                                                               \
            struct rule_file_group, query_offset_ms, "query_offset",                               \
            "How far in the past the rules are evaluated. Defaults to `rule_query_offset`.",       \
            &opt_duration_scalar),                                                                 \
        GROUP(BIND_I64, limit, "Maximum number of series or alerts per rule. 0 means no limit."),  \
        GROUP(BIND_LIST, rules, "Rules of the group, which are evaluated in order.", &rule_bind,   \
              .go_type = "[]rulefmt.Rule", .always = true),                                        \
        GROUP(BIND_STR_MAP, labels,                                                                \
              "Labels to add to all rules. The labels of a rule take precedence.")
#define GROUP_TYPE(fields)                                                                         \
    BIND_TYPE("rulefmt.RuleGroup", struct rule_file_group, fields, .title = "group",               \
              .line_offset = offsetof(struct rule_file_group, line),                               \
              .null_offset = offsetof(struct rule_file_group, is_null))

static const struct bind group_fields[] = { GROUP_FIELDS };
static const struct bind_type group_bind = GROUP_TYPE(group_fields);
static const struct bind ruler_group_fields[] = {
    GROUP_FIELDS,
    GROUP(BIND_STR, partial_response_strategy,
          "How to handle a query in which some stores fail: warn or abort."),
};
static const struct bind_type ruler_group_bind = GROUP_TYPE(ruler_group_fields);

#define GROUPS_FIELD(type)                                                                         \
    BIND_LIST(struct rule_file, groups, "groups", "Groups of rules.", type,                        \
              .go_type = "[]rulefmt.RuleGroup", .always = true)
static const struct bind file_fields[] = { GROUPS_FIELD(&group_bind) };
const struct bind_type rule_file_bind =
    BIND_TYPE("rulefmt.RuleGroups", struct rule_file, file_fields, .title = "rule file");
static const struct bind ruler_file_fields[] = { GROUPS_FIELD(&ruler_group_bind) };
static const struct bind_type ruler_file_bind =
    BIND_TYPE("rulefmt.RuleGroups", struct rule_file, ruler_file_fields);

/* ---- Checks ---- */

struct check {
    struct rule_file *f;
    const struct rule_file_options *options;
    const struct rule_file_group *group;
    const struct rule_file_rule *rule;
    size_t rule_number; /* Starts at 1. */

    /* The cost of compiling regular expressions. It is limited per rule in a file, and for the
     * whole group if a client posted it. */
    size_t effort;
};

/* Records an error, unless the limit has been reached. */
static void PRINTF_LIKE(2, 3) add_error(struct check *c, const char *fmt, ...)
{
    struct rule_file *f = c->f;
    if (f->errors_count == RULE_FILE_ERRORS_MAX)
        return;
    if (!f->errors)
        f->errors = arena_alloc_array(&f->arena, RULE_FILE_ERRORS_MAX, sizeof *f->errors);
    va_list ap;
    va_start(ap, fmt);
    f->errors[f->errors_count++] = arena_vprintf(&f->arena, fmt, ap);
    va_end(ap);
}

static struct str quoted(struct check *c, struct str s)
{
    return go_quote_in(&c->f->arena, s);
}

/* Records an error for the current rule, prefixed with the positions of `at` and `other`. They are
 * NULL where Prometheus reports no position. */
static void add_rule_error(struct check *c, const struct rule_text *at,
                           const struct rule_text *other, struct str why)
{
    const struct rule_file_rule *r = c->rule;
    struct str position = STR_EMPTY;
    if (other)
        position = arena_printf(&c->f->arena, "%u:%u: %u:%u: ", at->line, at->column, other->line,
                                other->column);
    else if (at)
        position = arena_printf(&c->f->arena, "%u:%u: ", at->line, at->column);
    add_error(c, "%.*sgroup %.*s, rule %zu, %.*s: %.*s", STR_ARG(position),
              STR_ARG(quoted(c, c->group->name)), c->rule_number,
              STR_ARG(quoted(c, r->alert.s.n ? r->alert.s : r->record.s)), STR_ARG(why));
}

static bool is_label_name(const struct check *c, struct str name)
{
    return c->options->names == NAMES_LEGACY ? label_name_is_classic(name)
                                             : label_name_is_utf8(name);
}

static bool is_rule_label(const struct check *c, struct str name)
{
    return is_label_name(c, name) && !str_eq(name, STR("__name__"));
}

static void check_expression(struct check *c)
{
    const struct rule_text *expr = &c->rule->expr;
    struct err err;
    if (expr->s.n == 0) {
        add_rule_error(c, expr, NULL, STR("field 'expr' must be set in rule"));
        return;
    }

    if (!c->options->is_group)
        c->effort = 0;
    if (c->effort > REGEX_EFFORT_MAX) /* An earlier rule has already reported the error. */
        return;

    struct promql_expr *e = promql_parse_within(expr->s, c->options->features, &c->effort, &err);
    if (!e)
        add_rule_error(c, expr, NULL,
                       arena_printf(&c->f->arena, "could not parse expression: %s", err.text));
    promql_expr_free(e);
}

static void check_recording(struct check *c)
{
    const struct rule_file_rule *r = c->rule;
    const struct rule_text *record = &r->record;
    struct arena *a = &c->f->arena;
    if (r->annotations.n)
        add_rule_error(c, record, NULL, STR("invalid field 'annotations' in recording rule"));
    if (r->for_ms)
        add_rule_error(c, record, NULL, STR("invalid field 'for' in recording rule"));
    if (r->keep_firing_for_ms)
        add_rule_error(c, record, NULL, STR("invalid field 'keep_firing_for' in recording rule"));

    if (!(c->options->names == NAMES_LEGACY ? metric_name_is_classic(record->s)
                                            : label_name_is_utf8(record->s)))
        add_rule_error(c, record, NULL,
                       arena_printf(a, "invalid recording rule name: %.*s", STR_ARG(record->s)));
    if (str_find_byte(record->s, '{') != STR_NPOS || str_find_byte(record->s, '}') != STR_NPOS)
        add_rule_error(
            c, record, NULL,
            arena_printf(a,
                         "braces present in the recording rule name; should it be in expr?: %.*s",
                         STR_ARG(record->s)));
}

static void check_templates(struct check *c, const struct str_map *texts, const char *what)
{
    struct arena *a = &c->f->arena;
    for (size_t i = 0; i < texts->n; i++) {
        struct err err;
        if (!str_contains(texts->v[i].value, STR("{{")))
            continue;

        struct template_set *set = template_set_new(TEMPLATE_PROMETHEUS);
        struct str text = arena_printf(a, TEMPLATE_VARIABLES "%.*s", STR_ARG(texts->v[i].value));
        if (!template_set_parse(set, arena_printf(a, "__alert_%.*s", STR_ARG(c->rule->alert.s)),
                                text, &err))
            add_rule_error(c, NULL, NULL,
                           arena_printf(a, "%s %.*s: %s", what, STR_ARG(quoted(c, texts->v[i].key)),
                                        err.text));
        template_set_release(set);
    }
}

static void check_rule(struct check *c)
{
    const struct rule_file_rule *r = c->rule;
    struct arena *a = &c->f->arena;
    if (r->record.s.n && r->alert.s.n)
        add_rule_error(c, &r->record, &r->alert,
                       STR("only one of 'record' and 'alert' must be set"));
    if (!r->record.s.n && !r->alert.s.n)
        add_rule_error(c, &r->record, &r->alert, STR("one of 'record' or 'alert' must be set"));

    check_expression(c);
    if (r->record.s.n)
        check_recording(c);

    for (size_t i = 0; i < r->labels.n; i++) {
        if (!is_rule_label(c, r->labels.v[i].key))
            add_rule_error(
                c, NULL, NULL,
                arena_printf(a, "invalid label name: %.*s", STR_ARG(r->labels.v[i].key)));
        if (!utf8_valid(r->labels.v[i].value))
            add_rule_error(
                c, NULL, NULL,
                arena_printf(a, "invalid label value: %.*s", STR_ARG(r->labels.v[i].value)));
    }

    for (size_t i = 0; i < r->annotations.n; i++)
        if (!is_label_name(c, r->annotations.v[i].key))
            add_rule_error(
                c, NULL, NULL,
                arena_printf(a, "invalid annotation name: %.*s", STR_ARG(r->annotations.v[i].key)));

    if (r->alert.s.n) {
        check_templates(c, &r->labels, "label");
        check_templates(c, &r->annotations, "annotation");
    }
}

static bool is_partial(const struct rule_file_group *g)
{
    return str_eq_nocase(g->partial_response_strategy, STR("warn"));
}

/* Validates a group and its rules. Prometheus reports the position 0:0 for errors in the name. */
static void check_group(struct check *c, struct map *names)
{
    const struct rule_file_group *g = c->group;
    if (g->name.n == 0)
        add_error(c, "0:0: Groupname must not be empty");
    if (map_put(names, g->name, names))
        add_error(c, "0:0: groupname: \"%.*s\" is repeated in the same file", STR_ARG(g->name));

    for (size_t i = 0; i < g->labels.n; i++) {
        if (!is_rule_label(c, g->labels.v[i].key))
            add_error(c, "invalid label name: %.*s", STR_ARG(g->labels.v[i].key));
        if (!utf8_valid(g->labels.v[i].value))
            add_error(c, "invalid label value: %.*s", STR_ARG(g->labels.v[i].value));
    }

    if (g->partial_response_strategy.n && !is_partial(g) &&
        !str_eq_nocase(g->partial_response_strategy, STR("abort")))
        add_error(c,
                  "failed to unmarshal %.*s as 'partial_response_strategy'. Possible values are "
                  "WARN,ABORT",
                  STR_ARG(quoted(c, g->partial_response_strategy)));

    for (size_t i = 0; i < g->rules_count; i++) {
        c->rule = &g->rules[i];
        c->rule_number = i + 1;
        check_rule(c);
    }
}

/* ---- Reading ---- */

/* Removes null groups and rules, which Prometheus ignores. */
static void drop_nulls(struct rule_file *f)
{
    size_t groups = 0;
    for (size_t i = 0; i < f->groups_count; i++) {
        struct rule_file_group *g = &f->groups[i];
        size_t rules = 0;
        for (size_t k = 0; k < g->rules_count; k++)
            if (!g->rules[k].is_null)
                g->rules[rules++] = g->rules[k];
        g->rules_count = rules;
        if (!g->is_null)
            f->groups[groups++] = *g;
    }
    f->groups_count = groups;
}

/* Binds the document to f->groups. The binder zeroes its target, so it cannot write directly to *f,
 * which holds the arena. */
static bool bind_groups(struct rule_file *f, const struct bind_type *type, bool ignores_unknown,
                        struct err *err)
{
    struct binding b = { .arena = &f->arena, .ignores_unknown = ignores_unknown };
    struct rule_file *groups = ARENA_NEW(&f->arena, struct rule_file);
    if (type == &group_bind) {
        f->groups = ARENA_NEW(&f->arena, struct rule_file_group);
        f->groups_count = 1;
        bool ok = bind_document(&b, type, f->doc.root, f->groups, err);
        f->groups->is_null = false;
        return ok;
    }

    if (!bind_document(&b, type, f->doc.root, groups, err))
        return false;
    f->groups = groups->groups;
    f->groups_count = groups->groups_count;
    return true;
}

/* Parses and binds the text. Prometheus reads a file a second time to obtain positions, and accepts
 * unknown fields in that pass. To match its output, every other error is recorded twice. */
static void read_groups(struct check *c, struct str text)
{
    struct rule_file *f = c->f;
    const struct bind_type *type = c->options->is_group   ? &group_bind
                                   : c->options->of_ruler ? &ruler_file_bind
                                                          : &rule_file_bind;
    struct err err = { 0 }, again = { 0 };

    if (!yaml_parse_v3(&f->doc, text, &err)) {
        add_error(c, "%s", err.text);
        add_error(c, "%s", err.text);
        return;
    }

    if (bind_groups(f, type, c->options->ignores_unknown, &err))
        return;
    add_error(c, "%s", err.text);
    if (!bind_groups(f, type, true, &again))
        add_error(c, "%s", again.text);
    f->groups_count = 0;
}

bool rule_file_parse(struct rule_file *f, struct str text, const struct rule_file_options *options)
{
    struct check c = { .f = f, .options = options };
    struct map names = { 0 };
    *f = (struct rule_file){ 0 };
    arena_init(&f->arena, ARENA_NO_LIMIT);

    read_groups(&c, text);
    drop_nulls(f);

    for (size_t i = 0; i < f->groups_count; i++) {
        c.group = &f->groups[i];
        check_group(&c, &names);
    }
    map_deinit(&names);
    return f->errors_count == 0;
}

void rule_file_deinit(struct rule_file *f)
{
    yaml_doc_deinit(&f->doc);
    arena_deinit(&f->arena);
}

void rule_file_write_group(const struct rule_file *f, size_t group, struct buf *out)
{
    ASSERT(group < f->groups_count);
    struct yaml_emitter *e = yaml_emitter_new(out);
    bind_emit(e, &group_bind, &f->groups[group]);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
}

/* ---- Conversion for the rule engine ---- */

/* Merges two sorted label maps. For equal names, `own` takes precedence. */
static struct labels merge(struct arena *a, const struct str_map *own, const struct str_map *group)
{
    struct label *v = arena_alloc_array(a, own->n + group->n, sizeof *v);
    size_t n = 0, i = 0, k = 0;
    while (i < own->n || k < group->n) {
        int order = i == own->n ? 1 : k == group->n ? -1 : str_cmp(own->v[i].key, group->v[k].key);
        const struct str_pair *p = order <= 0 ? &own->v[i] : &group->v[k];
        v[n++] = (struct label){ p->key, p->value };
        i += order <= 0;
        k += order >= 0;
    }
    return (struct labels){ v, n };
}

struct rule_group_spec rule_file_spec(const struct rule_file *f, size_t group, struct str path,
                                      int64_t interval_default_ms, struct arena *a)
{
    static const struct str_map none;
    ASSERT(group < f->groups_count);
    const struct rule_file_group *g = &f->groups[group];
    struct rule_spec *rules = arena_alloc_array(a, g->rules_count, sizeof *rules);

    for (size_t i = 0; i < g->rules_count; i++) {
        const struct rule_file_rule *r = &g->rules[i];
        rules[i] = (struct rule_spec){ .is_alert = r->alert.s.n > 0,
                                       .name = r->alert.s.n ? r->alert.s : r->record.s,
                                       .expr = r->expr.s,
                                       .labels = merge(a, &r->labels, &g->labels),
                                       .annotations = merge(a, &r->annotations, &none),
                                       .for_ms = r->for_ms,
                                       .keep_firing_ms = r->keep_firing_for_ms };
    }

    return (struct rule_group_spec){
        .file = path,
        .name = g->name,
        .interval_ms = g->interval_ms ? g->interval_ms : interval_default_ms,
        .query_offset_ms = g->query_offset_ms.set ? g->query_offset_ms.v : RULE_OFFSET_DEFAULT,
        .limit = g->limit > 0 ? (size_t)g->limit : 0,
        .partial = is_partial(g),
        .rules = rules,
        .rules_count = g->rules_count
    };
}
