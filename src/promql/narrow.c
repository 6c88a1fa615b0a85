/* Narrows one operand of a vector operation by the matchers of the other.
 *
 * In `a{namespace="x"} * on (namespace, pod) group_left (node) topk by (namespace, pod) (1, b)`,
 * only series of b in that namespace can find a partner, so the selector of b gets the same
 * matcher.
 *
 * Unmatched series can still cause errors, and the optimization must not hide them. An operand is
 * therefore narrowed only if it cannot fail: it is one metric, possibly below aggregations, and is
 * either the right side of `and` or `unless`, or certainly has one series per signature. */
#include "promql/eval_int.h"

static bool is_listed(struct str name, const struct str_list *names)
{
    return eval_label_is_projected(name, names, /*keep=*/true);
}

static bool keeps_label(const struct promql_node *aggregation, struct str name)
{
    return aggregation->u.aggregate.op != AGG_COUNT_VALUES &&
           eval_label_is_projected(name, &aggregation->u.aggregate.grouping,
                                   !aggregation->u.aggregate.without);
}

/* Returns the selector from whose series every result of the node takes its value of the label, or
 * NULL if that is not certain. */
static const struct promql_selector *source_of_label(const struct promql_node *node,
                                                     struct str name)
{
    node = promql_unparen(node);
    if (node->kind == NODE_SELECTOR)
        return &node->u.selector;
    if (node->kind == NODE_MATRIX)
        return source_of_label(node->u.matrix.selector, name);
    if (node->kind == NODE_AGGREGATE && keeps_label(node, name))
        return source_of_label(node->u.aggregate.expr, name);
    if (node->kind == NODE_CALL && (node->u.call.fn->range || node->u.call.fn->math) &&
        node->u.call.args_count == 1)
        return source_of_label(node->u.call.args[0], name);
    if (node->kind == NODE_BINARY && node->u.binary.rhs->type == PROMQL_SCALAR)
        return source_of_label(node->u.binary.lhs, name);
    return NULL;
}

static bool is_number(const struct promql_node *node, double value)
{
    return node && node->kind == NODE_NUMBER && node->u.number.value == value;
}

/* Returns the selector of the node if a matcher on the label only removes whole results of the
 * node, and if the node cannot fail. Otherwise returns NULL. */
static struct promql_selector *narrowable_selector(struct promql_node *node, struct str name)
{
    if (node->kind == NODE_PAREN)
        return narrowable_selector(node->u.paren.expr, name);
    if (node->kind == NODE_SELECTOR)
        return eval_names_may_differ(node) ? NULL : &node->u.selector;
    /* A parameter could be invalid, so only the literal 1, as in topk(1, ...), is accepted. */
    if (node->kind == NODE_AGGREGATE && keeps_label(node, name) &&
        (!node->u.aggregate.param || is_number(node->u.aggregate.param, 1)))
        return narrowable_selector(node->u.aggregate.expr, name);
    return NULL;
}

/* Returns whether no two series of the node can have the same signature at one step. */
static bool has_unique_signatures(const struct promql_node *node,
                                  const struct promql_matching *matching)
{
    node = promql_unparen(node);
    if (node->kind != NODE_AGGREGATE || node->u.aggregate.without ||
        node->u.aggregate.op == AGG_COUNT_VALUES || node->u.aggregate.op == AGG_LIMIT_RATIO ||
        (promql_aggregation_selects(node->u.aggregate.op) &&
         !is_number(node->u.aggregate.param, 1)))
        return false;

    for (size_t i = 0; i < node->u.aggregate.grouping.n; i++)
        if (!is_listed(node->u.aggregate.grouping.v[i], &matching->labels))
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

    struct matcher *v = arena_alloc_array(ev->arena, ms->n + 1, sizeof *v);
    memcpy(v, ms->v, ms->n * sizeof *v);
    v[ms->n] = *m;
    *ms = (struct matchers){ v, ms->n + 1 };
}

void narrow_operands(struct eval *ev, struct promql_node *node)
{
    enum { MATCHERS_MAX = 32 }; /* This bounds the quadratic cost of the search. */
    const struct promql_matching *matching = &node->u.binary.matching;
    const bool swapped = matching->card == CARD_ONE_TO_MANY;
    const struct promql_node *many = swapped ? node->u.binary.rhs : node->u.binary.lhs;
    struct promql_node *one = swapped ? node->u.binary.lhs : node->u.binary.rhs;
    /* With `or` and with fill modifiers, series without a partner can appear in the result.
     * Duplicate signatures on the "one" side are an error that must not be hidden. */
    if (many->type != PROMQL_VECTOR || one->type != PROMQL_VECTOR || !matching->on ||
        matching->fill_left || matching->fill_right || node->u.binary.op == OP_OR ||
        matching->labels.n > MATCHERS_MAX ||
        (!promql_op_is_set(node->u.binary.op) && !has_unique_signatures(one, matching)))
        return;

    for (size_t i = 0; i < matching->labels.n; i++) {
        const struct str name = matching->labels.v[i];
        const struct promql_selector *from = source_of_label(many, name);
        struct promql_selector *to = narrowable_selector(one, name);
        if (!from || !to || eval_is_name_type_or_unit(name))
            continue;

        /* Other matchers than a non-empty equality can cost more than they save. */
        for (size_t k = 0; k < from->matchers.n && to->matchers.n < MATCHERS_MAX; k++) {
            const struct matcher *known = &from->matchers.v[k];
            if (known->op == MATCH_EQ && known->value.n > 0 && str_eq(known->name, name))
                add_matcher(ev, to, known);
        }
    }
}
