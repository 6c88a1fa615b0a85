/* The `promql` subcommands, which format an expression and set or delete a label matcher in all of
 * its selectors. */
#include "cmd/tocsinctl/promtool_int.h"

#include "promql/promql.h"

struct change {
    struct ctl *ctl;
    struct str name, value;
    enum match_op op;
    bool deletes;
};

/* Applies the change to one node of the expression, if that node is a selector. */
static bool change_selector(void *arg, const struct promql_node *n)
{
    const struct change *x = arg;
    if (n->kind != NODE_SELECTOR)
        return true;

    /* Casting away const is safe, because this subcommand owns the expression. */
    struct matchers *ms = &((struct promql_node *)(uintptr_t)n)->u.selector.matchers;
    struct matcher *v = arena_alloc_array(x->ctl->arena, ms->n + 1, sizeof *v);
    size_t count = 0;
    bool found = false;

    for (size_t i = 0; i < ms->n; i++) {
        v[count] = ms->v[i];
        if (str_eq(ms->v[i].name, x->name)) {
            found = true;
            matcher_deinit(&ms->v[i]);
            v[count] = (struct matcher){ .name = x->name, .value = x->value, .op = x->op };
            if (x->deletes)
                continue;
        }
        count++;
    }

    if (!found && !x->deletes)
        v[count++] = (struct matcher){ .name = x->name, .value = x->value, .op = x->op };
    *ms = (struct matchers){ v, count };
    return true;
}

/* Parses the query argument, applies the change unless it is NULL, and prints the result. */
static int print_expression(struct ctl *c, struct change *change)
{
    if (c->persona == CTL_PROMTOOL && !c->f.p.experimental) {
        promtool_eprintf(
            c, "This command is experimental and requires the --experimental flag to be set.\n");
        return 1;
    }

    struct promql_expr *e = promql_parse(c->f.queries.v[0], c->promql_features, &c->err);
    if (!e)
        return ctl_fail(c);

    if (change)
        promql_walk(promql_root(e), change_selector, change);
    promql_print_pretty(&c->out, promql_root(e));
    buf_byte(&c->out, '\n');
    promql_expr_free(e);
    return 0;
}

int promtool_promql_format(struct ctl *c)
{
    return print_expression(c, NULL);
}

static int change_matchers(struct ctl *c, size_t arg_count, bool deletes)
{
    static const char *const missing[] = { "query", "name", "value" };
    const struct str_list *args = &c->f.queries;
    if (args->n < arg_count)
        return ctl_failf(c, "required argument '%s' not provided", missing[args->n]);
    if (args->n > arg_count)
        return ctl_failf(c, "unexpected %.*s", STR_ARG(args->v[arg_count]));

    struct change change = {
        .ctl = c, .name = args->v[1], .value = deletes ? STR_EMPTY : args->v[2], .deletes = deletes
    };

    /* The loop ends because the flag parser accepts only valid operators. */
    while (!deletes && !str_eq(c->f.p.match_type, match_op_text(change.op)))
        change.op++;
    return print_expression(c, &change);
}

int promtool_promql_set(struct ctl *c)
{
    return change_matchers(c, 3, false);
}

int promtool_promql_delete(struct ctl *c)
{
    return change_matchers(c, 2, true);
}
