/* Parses rule files in two passes. The first binds the YAML structure, and the second validates
 * each group and rule as far as the first could read it. */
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
    BIND_TYPE(struct rule_file_rule, rule_fields, .title = "rule",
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
              .always = true),                                                                     \
        GROUP(BIND_STR_MAP, labels,                                                                \
              "Labels to add to all rules. The labels of a rule take precedence.")
#define GROUP_TYPE(fields)                                                                         \
    BIND_TYPE(struct rule_file_group, fields, .title = "group",                                    \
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
    BIND_LIST(struct rule_file, groups, "groups", "Groups of rules.", type, .always = true)
static const struct bind file_fields[] = { GROUPS_FIELD(&group_bind) };
const struct bind_type rule_file_bind =
    BIND_TYPE(struct rule_file, file_fields, .title = "rule file");
static const struct bind ruler_file_fields[] = { GROUPS_FIELD(&ruler_group_bind) };
static const struct bind_type ruler_file_bind = BIND_TYPE(struct rule_file, ruler_file_fields);

/* ---- Checks ---- */

struct check {
    struct rule_file *f;
    const struct rule_file_options *options;
    struct binding binding; /* Collects the errors. */
    const struct rule_file_group *group;
    const struct rule_file_rule *rule; /* NULL while the group itself is checked. */

    /* The cost of compiling regular expressions. It is limited per rule in a file, and for the
     * whole group if a client posted it. */
    size_t effort;
};

/* Records an error for a key of the current rule or group. If line is 0, it uses their first line. */
static void PRINTF_LIKE(4, 5)
    add_error(struct check *c, uint32_t line, const char *key, const char *fmt, ...)
{
    struct buf path = { 0 }, text = { 0 };
    if (!c->options->is_group)
        buf_printf(&path, "groups[%td].", c->group - c->f->groups);
    if (c->rule) {
        const struct str name = c->rule->alert.s.n ? c->rule->alert.s : c->rule->record.s;
        buf_printf(&path, "rules[%td].", c->rule - c->group->rules);
        if (name.n)
            buf_printf(&text, "rule %s: ", bind_quote(name).text);
    }
    buf_c(&path, key);

    va_list ap;
    va_start(ap, fmt);
    buf_vprintf(&text, fmt, ap);
    va_end(ap);

    if (line == 0)
        line = c->rule ? c->rule->line : c->group->line;
    bind_error_add(&c->binding, line, buf_view(&path), buf_view(&text));
    buf_deinit(&path);
    buf_deinit(&text);
}

static bool is_label_name(const struct check *c, struct str name)
{
    return c->options->names == NAMES_LEGACY ? label_name_is_classic(name)
                                             : label_name_is_utf8(name);
}

static void check_labels(struct check *c, const struct str_map *labels)
{
    for (size_t i = 0; i < labels->n; i++) {
        const struct str_pair *label = &labels->v[i];
        if (!is_label_name(c, label->key) || str_eq(label->key, STR("__name__")))
            add_error(c, 0, "labels", "invalid label name: %.*s", STR_ARG(label->key));
        if (!utf8_valid(label->value))
            add_error(c, 0, "labels", "invalid label value: %.*s", STR_ARG(label->value));
    }
}

static void check_expression(struct check *c)
{
    const struct rule_text *expr = &c->rule->expr;
    struct err err;
    if (expr->s.n == 0) {
        if (!bind_failed(&c->binding, c->rule))
            add_error(c, expr->line, "expr", "field 'expr' must be set in rule");
        return;
    }

    if (!c->options->is_group)
        c->effort = 0;
    if (c->effort > REGEX_EFFORT_MAX) /* An earlier rule has already reported the error. */
        return;

    struct promql_expr *e = promql_parse_within(expr->s, c->options->features, &c->effort, &err);
    if (!e)
        add_error(c, expr->line, "expr", "could not parse expression: %s", err.text);
    promql_expr_free(e);
}

static void check_recording(struct check *c)
{
    const struct rule_file_rule *r = c->rule;
    const struct rule_text *record = &r->record;
    if (r->annotations.n)
        add_error(c, 0, "annotations", "invalid field 'annotations' in recording rule");
    if (r->for_ms)
        add_error(c, 0, "for", "invalid field 'for' in recording rule");
    if (r->keep_firing_for_ms)
        add_error(c, 0, "keep_firing_for", "invalid field 'keep_firing_for' in recording rule");

    if (!(c->options->names == NAMES_LEGACY ? metric_name_is_classic(record->s)
                                            : label_name_is_utf8(record->s)))
        add_error(c, record->line, "record", "invalid recording rule name: %.*s",
                  STR_ARG(record->s));
    if (str_find_byte(record->s, '{') != STR_NPOS || str_find_byte(record->s, '}') != STR_NPOS)
        add_error(c, record->line, "record",
                  "braces present in the recording rule name; should it be in expr?: %.*s",
                  STR_ARG(record->s));
}

static void check_templates(struct check *c, const struct str_map *texts, const char *key)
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
            add_error(c, 0, key, "%s: %s", bind_quote(texts->v[i].key).text, err.text);
        template_set_release(set);
    }
}

static void check_rule(struct check *c)
{
    const struct rule_file_rule *r = c->rule;
    if (r->record.s.n && r->alert.s.n)
        add_error(c, r->record.line, "record", "only one of 'record' and 'alert' must be set");
    if (!r->record.s.n && !r->alert.s.n && !bind_failed(&c->binding, r))
        add_error(c, 0, "alert", "one of 'record' or 'alert' must be set");

    check_expression(c);
    if (r->record.s.n)
        check_recording(c);

    check_labels(c, &r->labels);
    for (size_t i = 0; i < r->annotations.n; i++)
        if (!is_label_name(c, r->annotations.v[i].key))
            add_error(c, 0, "annotations", "invalid annotation name: %.*s",
                      STR_ARG(r->annotations.v[i].key));

    if (r->alert.s.n) {
        check_templates(c, &r->labels, "labels");
        check_templates(c, &r->annotations, "annotations");
    }
}

static bool is_partial(const struct rule_file_group *g)
{
    return str_eq_nocase(g->partial_response_strategy, STR("warn"));
}

/* Validates the current group and its rules. `names` holds the names of the earlier groups. */
static void check_group(struct check *c, struct map *names)
{
    const struct rule_file_group *group = c->group;
    c->rule = NULL;
    if (group->name.n == 0 && !bind_failed(&c->binding, group))
        add_error(c, 0, "name", "Groupname must not be empty");
    if (group->name.n && map_put(names, group->name, names))
        add_error(c, 0, "name", "%s is repeated in the same file", bind_quote(group->name).text);
    check_labels(c, &group->labels);

    const struct str strategy = group->partial_response_strategy;
    if (strategy.n && !is_partial(group) && !str_eq_nocase(strategy, STR("abort")))
        add_error(c, 0, "partial_response_strategy", "expected warn or abort, got %s",
                  bind_quote(strategy).text);

    for (size_t i = 0; i < group->rules_count; i++) {
        c->rule = &group->rules[i];
        if (!c->rule->is_null)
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

/* Parses the text and binds it to the groups of the file. */
static void read_groups(struct check *c, struct str text)
{
    struct rule_file *f = c->f;
    struct err err = { 0 };
    if (!yaml_parse_v3(&f->doc, text, &err)) {
        bind_error_add_syntax(&c->binding, &err);
    } else if (c->options->is_group) {
        f->groups = ARENA_NEW(&f->arena, struct rule_file_group);
        f->groups_count = 1;
        bind_read_document(&c->binding, &group_bind, f->doc.root, f->groups);
    } else {
        /* The binder zeroes its target, so it cannot write to the struct that holds the arena. */
        struct rule_file decoded = { 0 };
        bind_read_document(&c->binding, c->options->of_ruler ? &ruler_file_bind : &rule_file_bind,
                           f->doc.root, &decoded);
        f->groups = decoded.groups;
        f->groups_count = decoded.groups_count;
    }
}

bool rule_file_parse(struct rule_file *f, struct str text, const struct rule_file_options *options)
{
    struct check c = { .f = f,
                       .options = options,
                       .binding = { .arena = &f->arena,
                                    .ignores_unknown = options->ignores_unknown } };
    struct map names = { 0 };
    *f = (struct rule_file){ 0 };
    arena_init(&f->arena, ARENA_NO_LIMIT);

    read_groups(&c, text);
    for (size_t i = 0; i < f->groups_count; i++) {
        c.group = &f->groups[i];
        if (!c.group->is_null)
            check_group(&c, &names);
    }
    map_deinit(&names);
    drop_nulls(f);

    f->errors = c.binding.errors.messages;
    f->errors_count = c.binding.errors.count;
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
