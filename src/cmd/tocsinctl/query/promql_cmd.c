/* The `promql` subcommands, which format an expression and set or delete a label matcher in all of
 * its selectors, and `test promql`, which runs PromQL test scripts. */
#include "cmd/tocsinctl/compat/promtool_int.h"

#include "promql/promql.h"
#include "promql/testscript.h"

struct change {
    struct ctl *ctl;
    struct str name, value;
    enum match_op op;
    bool deletes;
};

/* Applies the change to one node of the expression, if that node is a selector. */
static bool change_selector(void *arg, const struct promql_node *node)
{
    const struct change *change = arg;
    if (node->kind != NODE_SELECTOR)
        return true;

    /* Casting away const is safe, because this subcommand owns the expression. */
    struct matchers *matchers = &((struct promql_node *)(uintptr_t)node)->u.selector.matchers;
    struct matcher *changed =
        arena_alloc_array(change->ctl->arena, matchers->n + 1, sizeof *changed);
    size_t count = 0;
    bool found = false;

    for (size_t i = 0; i < matchers->n; i++) {
        changed[count] = matchers->v[i];
        if (str_eq(matchers->v[i].name, change->name)) {
            found = true;
            matcher_deinit(&matchers->v[i]);
            changed[count] =
                (struct matcher){ .name = change->name, .value = change->value, .op = change->op };
            if (change->deletes)
                continue;
        }
        count++;
    }

    if (!found && !change->deletes)
        changed[count++] =
            (struct matcher){ .name = change->name, .value = change->value, .op = change->op };
    *matchers = (struct matchers){ changed, count };
    return true;
}

/* Parses the query argument, applies the change unless it is NULL, and prints the result. */
static int print_expression(struct ctl *ctl, struct change *change)
{
    if (ctl->persona == CTL_PROMTOOL && !ctl->flags.promtool.experimental) {
        promtool_eprintf(
            ctl, "This command is experimental and requires the --experimental flag to be set.\n");
        return 1;
    }

    struct promql_expr *expr =
        promql_parse(ctl->flags.queries.v[0], ctl->promql_features, &ctl->err);
    if (!expr)
        return ctl_fail(ctl);

    if (change)
        promql_walk(promql_root(expr), change_selector, change);
    promql_print_pretty(&ctl->out, promql_root(expr));
    buf_byte(&ctl->out, '\n');
    promql_expr_free(expr);
    return 0;
}

int promtool_promql_format(struct ctl *ctl)
{
    return print_expression(ctl, /*change=*/NULL);
}

static int change_matchers(struct ctl *ctl, size_t arg_count, bool deletes)
{
    static const char *const missing[] = { "query", "name", "value" };
    const struct str_list *args = &ctl->flags.queries;
    if (args->n < arg_count)
        return ctl_failf(ctl, "required argument '%s' not provided", missing[args->n]);
    if (args->n > arg_count)
        return ctl_failf(ctl, "unexpected %.*s", STR_ARG(args->v[arg_count]));

    struct change change = { .ctl = ctl,
                             .name = args->v[1],
                             .value = deletes ? STR_EMPTY : args->v[2],
                             .deletes = deletes };

    /* The loop ends because the flag parser accepts only valid operators. */
    while (!deletes && !str_eq(ctl->flags.promtool.match_type, match_op_text(change.op)))
        change.op++;
    return print_expression(ctl, &change);
}

int promtool_promql_set(struct ctl *ctl)
{
    return change_matchers(ctl, /*arg_count=*/3, /*deletes=*/false);
}

int promtool_promql_delete(struct ctl *ctl)
{
    return change_matchers(ctl, /*arg_count=*/2, /*deletes=*/true);
}

/* ---- test promql ---- */

int ctl_test_promql(struct ctl *ctl)
{
    bool all_passed = true;
    for (size_t i = 0; i < ctl->flags.test_files.n; i++) {
        struct str path = ctl->flags.test_files.v[i];
        struct str text;
        struct buf report = { 0 };
        struct testscript_counts counts = { 0 };
        struct err err = { 0 };

        if (!ctl_read_file(ctl, path, &text, &ctl->err))
            return ctl_fail(ctl);
        bool ran = testscript_run(text, &report, &counts, &err);

        struct str rest = buf_view(&report), line;
        while (rest.n && str_split(&rest, '\n', &line))
            if (line.n)
                buf_printf(&ctl->out, "%.*s: %.*s\n", STR_ARG(path), STR_ARG(line));

        if (!ran)
            buf_printf(&ctl->out, "%.*s: %s\n", STR_ARG(path), err.text);
        buf_printf(&ctl->out, "%.*s: %zu passed, %zu failed%s\n", STR_ARG(path), counts.passed,
                   counts.failed, ran ? "" : ", stopped by an error");
        all_passed &= ran && counts.failed == 0;
        buf_deinit(&report);
    }
    return all_passed ? 0 : 1;
}
