/* Narrows one operand of a vector operation by the matchers of the other.
 *
 * In `a{namespace="x"} * on (namespace, pod) group_left (node) topk by (namespace, pod) (1, b)`,
 * only series of b in that namespace can find a partner, so the selector of b gets the same matcher.
 *
 * Unmatched series can still cause errors, and the optimization must not hide them. An operand is
 * therefore narrowed only if it cannot fail: it is one metric, possibly below aggregations, and is
 * either the right side of `and` or `unless`, or certainly has one series per signature. */
#include "promql/eval_int.h"

static bool is_listed(struct str name, const struct str_list *names)
{
    return label_is_projected(name, names, true);
}

static bool keeps_label(const struct promql_node *aggregation, struct str name)
{
    return aggregation->u.aggregate.op != AGG_COUNT_VALUES &&
           label_is_projected(name, &aggregation->u.aggregate.grouping,
                              !aggregation->u.aggregate.without);
}

/* Returns the selector from whose series every result of n takes its value of the label, or NULL
 * if that is not certain. */
static const struct promql_selector *source_of_label(const struct promql_node *n, struct str name)
{
    n = promql_unparen(n);
    if (n->kind == NODE_SELECTOR)
        return &n->u.selector;
    if (n->kind == NODE_MATRIX)
        return source_of_label(n->u.matrix.selector, name);
    if (n->kind == NODE_AGGREGATE && keeps_label(n, name))
        return source_of_label(n->u.aggregate.expr, name);
    if (n->kind == NODE_CALL && (n->u.call.fn->range || n->u.call.fn->math) &&
        n->u.call.args_count == 1)
        return source_of_label(n->u.call.args[0], name);
    if (n->kind == NODE_BINARY && n->u.binary.r->type == PROMQL_SCALAR)
        return source_of_label(n->u.binary.l, name);
    return NULL;
}

static bool is_number(const struct promql_node *n, double value)
{
    return n && n->kind == NODE_NUMBER && n->u.number.value == value;
}

/* Returns the selector of n if a matcher on the label only removes whole results of n, and if n
 * cannot fail. Otherwise returns NULL. */
static struct promql_selector *narrowable_selector(struct promql_node *n, struct str name)
{
    if (n->kind == NODE_PAREN)
        return narrowable_selector(n->u.paren.expr, name);
    if (n->kind == NODE_SELECTOR)
        return names_may_differ(n) ? NULL : &n->u.selector;
    if (n->kind == NODE_AGGREGATE && keeps_label(n, name) &&
        (!n->u.aggregate.param || is_number(n->u.aggregate.param, 1)))
        return narrowable_selector(n->u.aggregate.expr, name);
    return NULL;
}

/* Returns whether no two series of n can have the same signature at one step. */
static bool has_unique_signatures(const struct promql_node *n, const struct promql_matching *m)
{
    n = promql_unparen(n);
    if (n->kind != NODE_AGGREGATE || n->u.aggregate.without ||
        n->u.aggregate.op == AGG_COUNT_VALUES || n->u.aggregate.op == AGG_LIMIT_RATIO ||
        (promql_aggregation_selects(n->u.aggregate.op) && !is_number(n->u.aggregate.param, 1)))
        return false;

    for (size_t i = 0; i < n->u.aggregate.grouping.n; i++)
        if (!is_listed(n->u.aggregate.grouping.v[i], &m->labels))
            return false;
    return true;
}

/* Appends m to a planned selector. The matcher's regex still belongs to the parsed expression. */
static void add_matcher(struct eval *ev, struct promql_selector *to, const struct matcher *m)
{
    struct matchers *ms = &to->matchers;
    for (size_t i = 0; i < ms->n; i++)
        if (ms->v[i].op == m->op && str_eq(ms->v[i].name, m->name) &&
            str_eq(ms->v[i].value, m->value))
            return;

    struct matcher *v = arena_alloc_array(ev->a, ms->n + 1, sizeof *v);
    memcpy(v, ms->v, ms->n * sizeof *v);
    v[ms->n] = *m;
    *ms = (struct matchers){ v, ms->n + 1 };
}

void narrow_operands(struct eval *ev, struct promql_node *n)
{
    enum { MATCHERS_MAX = 32 }; /* This bounds the quadratic cost of the search. */
    const struct promql_matching *m = &n->u.binary.matching;
    const bool swapped = m->card == CARD_ONE_TO_MANY;
    const struct promql_node *many = swapped ? n->u.binary.r : n->u.binary.l;
    struct promql_node *one = swapped ? n->u.binary.l : n->u.binary.r;
    if (many->type != PROMQL_VECTOR || one->type != PROMQL_VECTOR || !m->on || m->fill_left ||
        m->fill_right || n->u.binary.op == OP_OR || m->labels.n > MATCHERS_MAX ||
        (!promql_op_is_set(n->u.binary.op) && !has_unique_signatures(one, m)))
        return;

    for (size_t i = 0; i < m->labels.n; i++) {
        const struct str name = m->labels.v[i];
        const struct promql_selector *from = source_of_label(many, name);
        struct promql_selector *to = narrowable_selector(one, name);
        if (!from || !to || label_is_metric_identity(name))
            continue;

        /* Other matchers than a non-empty equality can cost more than they save. */
        for (size_t k = 0; k < from->matchers.n && to->matchers.n < MATCHERS_MAX; k++) {
            const struct matcher *known = &from->matchers.v[k];
            if (known->op == MATCH_EQ && known->value.n > 0 && str_eq(known->name, name))
                add_matcher(ev, to, known);
        }
    }
}
