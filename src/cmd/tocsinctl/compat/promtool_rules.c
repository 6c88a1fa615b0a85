/* The subcommand `check rules`. It validates each rule file and reports rules that have the same
 * name and labels. */
#include "cmd/tocsinctl/compat/promtool_rules_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "rules/rule_file.h"

struct check_rules_flags {
    struct str_list files;
    struct rule_check_flags rules;
};

static const struct flag check_rules_flags[] = {
    LINT(struct check_rules_flags, "duplicate-rules"),
    IGNORE_UNKNOWN(struct check_rules_flags, rules.ignore_unknown),
};
static const struct command_arg check_rules_args[] = {
    ARG(struct check_rules_flags, files, "rule-files", /*repeated=*/true,
        "Files of rule groups. Without one, standard input is checked.", .existing = true),
};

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
static size_t find_duplicates(struct named_rule *rules, size_t n)
{
    size_t found = 0;
    mem_sort(rules, n, sizeof *rules, rule_cmp);
    for (size_t i = 1; i < n; i++)
        if (rule_cmp(&rules[i - 1], &rules[i]) == 0 &&
            (i == 1 || rule_cmp(&rules[i - 2], &rules[i]) != 0))
            rules[found++] = rules[i];
    return found;
}

static void write_duplicates(struct buf *out, const struct named_rule *rules, size_t n)
{
    buf_printf(out, "lint error %zu duplicate rule(s) found.\n", n);
    for (size_t i = 0; i < n; i++) {
        buf_printf(out, "Metric: %.*s\nLabel(s):\n", STR_ARG(rules[i].name));
        for (size_t k = 0; k < rules[i].labels.n; k++)
            buf_printf(out, "\t%.*s: %.*s\n", STR_ARG(rules[i].labels.v[k].name),
                       STR_ARG(rules[i].labels.v[k].value));
    }
    buf_c(out, "Might cause inconsistency while recording expressions");
}

/* Prints the number of rules in a valid file, or its duplicate rules if there are any and
 * report_duplicates is true. */
static void lint(struct ctl *ctl, struct rule_file *file, bool report_duplicates,
                 struct promtool_outcome *outcome)
{
    size_t total = 0, n = 0;
    for (size_t i = 0; i < file->groups_count; i++)
        total += file->groups[i].rules_count;

    struct named_rule *rules = arena_alloc_array(&file->arena, total, sizeof *rules);
    for (size_t i = 0; i < file->groups_count; i++) {
        struct rule_group_spec group =
            rule_file_spec(file, i, STR_EMPTY, /*interval_default_ms=*/0, &file->arena);
        for (size_t k = 0; k < group.rules_count; k++)
            rules[n++] = (struct named_rule){ group.rules[k].name, group.rules[k].labels };
    }

    size_t duplicate_count = report_duplicates ? find_duplicates(rules, n) : 0;
    if (duplicate_count == 0) {
        buf_printf(&ctl->out, "  SUCCESS: %zu rules found\n", total);
        return;
    }

    struct buf text = { 0 };
    write_duplicates(&text, rules, duplicate_count);
    promtool_eprintf(ctl, "  FAILED:\n%.*s\n", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
    outcome->failed = true;
}

/* Checks the contents of one rule file. `prefix` precedes each error message. */
static void check_text(struct ctl *ctl, const struct rule_check_flags *flags, struct str text,
                       struct str prefix, bool report_duplicates, struct promtool_outcome *outcome)
{
    const struct rule_file_options options = { .features = ctl->promql_features,
                                               .ignores_unknown = flags->ignore_unknown };
    struct rule_file file;
    bool ok = rule_file_parse(&file, text, &options);

    if (file.doc.has_more_documents)
        log_warn(RULE_FILE_MULTIPLE_DOCUMENTS);
    if (ok) {
        lint(ctl, &file, report_duplicates, outcome);
        buf_byte(&ctl->out, '\n');
    } else {
        promtool_eprintf(ctl, "  FAILED:\n");
        for (size_t i = 0; i < file.errors_count; i++)
            promtool_eprintf(ctl, "%.*s%.*s\n", STR_ARG(prefix), STR_ARG(file.errors[i].text));
        outcome->failed = true;
        outcome->errors = true;
    }

    rule_file_deinit(&file);
}

void promtool_check_rule_files(struct ctl *ctl, const struct rule_check_flags *flags,
                               struct str_list files, bool report_duplicates,
                               struct promtool_outcome *outcome)
{
    for (size_t i = 0; i < files.n; i++) {
        struct str text;
        struct err err = { 0 };
        buf_printf(&ctl->out, "Checking %.*s\n", STR_ARG(files.v[i]));
        if (ctl_read_file(ctl, files.v[i], &text, &err)) {
            check_text(ctl, flags, text, arena_printf(ctl->arena, "%.*s: ", STR_ARG(files.v[i])),
                       report_duplicates, outcome);
        } else {
            promtool_eprintf(ctl, "  FAILED:\n%.*s: %s\n", STR_ARG(files.v[i]), err.text);
            outcome->failed = true;
            outcome->errors = true;
        }
    }
}

int promtool_exit_code(const struct rule_check_flags *flags, const struct promtool_outcome *outcome)
{
    if (outcome->errors)
        return 1;
    return outcome->failed && flags->lint_fatal ? PROMTOOL_LINT_CODE : 0;
}

static int run_check_rules(struct ctl *ctl)
{
    const struct check_rules_flags *flags = ctl->command_flags;
    struct promtool_outcome outcome = { .failed = false };
    bool report_duplicates =
        promtool_read_lint(ctl, flags->rules.lint, /*for_config=*/false).duplicates;
    if (flags->files.n) {
        promtool_check_rule_files(ctl, &flags->rules, flags->files, report_duplicates, &outcome);
        return promtool_exit_code(&flags->rules, &outcome);
    }

    struct str text;
    buf_c(&ctl->out, "Checking standard input\n");
    if (!ctl_read_file(ctl, STR("-"), &text, &ctl->err))
        return ctl_fail(ctl);
    check_text(ctl, &flags->rules, text, STR_EMPTY, report_duplicates, &outcome);
    return promtool_exit_code(&flags->rules, &outcome);
}

const struct command check_rules_command = {
    .name = "rules",
    .run = run_check_rules,
    .values_bytes = sizeof(struct check_rules_flags),
    FLAGS(check_rules_flags),
    ARGS(check_rules_args),
    .help = "Validate rule files as promtool does.",
    .examples = "% check rules rules.yml",
};
