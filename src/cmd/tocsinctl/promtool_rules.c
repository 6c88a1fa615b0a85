/* The subcommand `check rules`. It validates each rule file and reports rules that have the same
 * name and labels. */
#include "cmd/tocsinctl/promtool_rules_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "rules/rule_file.h"

struct named_rule {
    struct str name;
    struct labels labels;
};

static int rule_cmp(const void *a, const void *b)
{
    const struct named_rule *x = a, *y = b;
    int order = str_cmp(x->name, y->name);
    return order ? order : labels_cmp_prometheus(x->labels, y->labels);
}

/* Sorts the rules, moves one copy of each duplicated rule to the front, and returns their number.
 */
static size_t find_duplicates(struct named_rule *v, size_t n)
{
    size_t found = 0;
    mem_sort(v, n, sizeof *v, rule_cmp);
    for (size_t i = 1; i < n; i++)
        if (rule_cmp(&v[i - 1], &v[i]) == 0 && (i == 1 || rule_cmp(&v[i - 2], &v[i]) != 0))
            v[found++] = v[i];
    return found;
}

static void write_duplicates(struct buf *out, const struct named_rule *v, size_t n)
{
    buf_printf(out, "lint error %zu duplicate rule(s) found.\n", n);
    for (size_t i = 0; i < n; i++) {
        buf_printf(out, "Metric: %.*s\nLabel(s):\n", STR_ARG(v[i].name));
        for (size_t k = 0; k < v[i].labels.n; k++)
            buf_printf(out, "\t%.*s: %.*s\n", STR_ARG(v[i].labels.v[k].name),
                       STR_ARG(v[i].labels.v[k].value));
    }
    buf_c(out, "Might cause inconsistency while recording expressions");
}

/* Prints the number of rules in a valid file, or its duplicate rules if there are any and
 * `duplicates` is true. */
static void lint(struct ctl *c, struct rule_file *f, bool duplicates,
                 struct promtool_outcome *outcome)
{
    size_t rules = 0, n = 0;
    for (size_t i = 0; i < f->groups_count; i++)
        rules += f->groups[i].rules_count;

    struct named_rule *v = arena_alloc_array(&f->arena, rules, sizeof *v);
    for (size_t i = 0; i < f->groups_count; i++) {
        struct rule_group_spec group = rule_file_spec(f, i, STR_EMPTY, 0, &f->arena);
        for (size_t k = 0; k < group.rules_count; k++)
            v[n++] = (struct named_rule){ group.rules[k].name, group.rules[k].labels };
    }

    size_t duplicate_count = duplicates ? find_duplicates(v, n) : 0;
    if (duplicate_count == 0) {
        buf_printf(&c->out, "  SUCCESS: %zu rules found\n", rules);
        return;
    }

    struct buf text = { 0 };
    write_duplicates(&text, v, duplicate_count);
    promtool_eprintf(c, "  FAILED:\n%.*s\n", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
    outcome->failed = true;
}

/* Checks the contents of one rule file. `prefix` precedes each error message. */
static void check_text(struct ctl *c, struct str text, struct str prefix, bool duplicates,
                       struct promtool_outcome *outcome)
{
    const struct rule_file_options options = { .features = c->promql_features,
                                               .ignores_unknown = c->f.p.ignore_unknown };
    struct rule_file f;
    bool ok = rule_file_parse(&f, text, &options);

    if (f.doc.has_more_documents)
        log_warn(RULE_FILE_MULTIPLE_DOCUMENTS);
    if (ok) {
        lint(c, &f, duplicates, outcome);
        buf_byte(&c->out, '\n');
    } else {
        promtool_eprintf(c, "  FAILED:\n");
        for (size_t i = 0; i < f.errors_count; i++)
            promtool_eprintf(c, "%.*s%.*s\n", STR_ARG(prefix), STR_ARG(f.errors[i]));
        outcome->failed = outcome->errors = true;
    }

    rule_file_deinit(&f);
}

void promtool_check_rule_files(struct ctl *c, struct str_list files, bool duplicates,
                               struct promtool_outcome *outcome)
{
    for (size_t i = 0; i < files.n; i++) {
        struct str text;
        struct err err = { 0 };
        buf_printf(&c->out, "Checking %.*s\n", STR_ARG(files.v[i]));
        if (ctl_read_file(c, files.v[i], &text, &err)) {
            check_text(c, text, arena_printf(c->arena, "%.*s: ", STR_ARG(files.v[i])), duplicates,
                       outcome);
        } else {
            promtool_eprintf(c, "  FAILED:\n%.*s: %s\n", STR_ARG(files.v[i]), err.text);
            outcome->failed = outcome->errors = true;
        }
    }
}

int promtool_exit_code(const struct ctl *c, const struct promtool_outcome *outcome)
{
    return outcome->errors ? 1 : outcome->failed && c->f.p.lint_fatal ? PROMTOOL_LINT_CODE : 0;
}

int promtool_check_rules(struct ctl *c)
{
    struct promtool_outcome outcome = { .failed = false };
    bool duplicates = promtool_read_lint(c, false).duplicates;
    if (c->f.files.n) {
        promtool_check_rule_files(c, c->f.files, duplicates, &outcome);
        return promtool_exit_code(c, &outcome);
    }

    struct str text;
    buf_c(&c->out, "Checking standard input\n");
    if (!ctl_read_file(c, STR("-"), &text, &c->err))
        return ctl_fail(c);
    check_text(c, text, STR_EMPTY, duplicates, &outcome);
    return promtool_exit_code(c, &outcome);
}
