/* Parses durations: literals, numbers of seconds, and arithmetic on them with step(), range(),
 * min_of() and max_of(). A signed literal is converted during parsing. Any other expression remains
 * a tree, which the planner evaluates once per query. */
#include "promql/parse_int.h"

#include <math.h>

static struct promql_node *parse_duration_expr(struct parser *p, int min_level);

static struct promql_node *new_duration_node(struct parser *p, enum promql_duration_op kind,
                                             uint32_t start)
{
    struct promql_node *node = parse_new_node(p, NODE_DURATION, PROMQL_SCALAR, start);
    if (node)
        node->u.duration.kind = kind;
    return node;
}

static enum promql_duration_op operation_of_call(enum token_kind name)
{
    if (name == T_STEP)
        return DUR_STEP;
    if (name == T_RANGE)
        return DUR_RANGE;
    return name == T_MIN_OF ? DUR_MIN : DUR_MAX;
}

/* Parses the two arguments of min_of() or max_of(). */
static bool parse_argument_pair(struct parser *p, struct promql_node *call)
{
    call->u.duration.lhs = parse_duration_expr(p, LEVEL_ANY);
    if (!call->u.duration.lhs || !parse_accept(p, T_COMMA))
        return false;
    call->u.duration.rhs = parse_duration_expr(p, LEVEL_ANY);
    return call->u.duration.rhs != NULL;
}

/* Parses step(), range(), min_of(a, b) or max_of(a, b). */
static struct promql_node *parse_call(struct parser *p)
{
    const struct token *token = parse_next(p);
    bool has_arguments = token->kind == T_MIN_OF || token->kind == T_MAX_OF;
    struct promql_node *node = new_duration_node(p, operation_of_call(token->kind), token->start);
    if (!node)
        return NULL;

    bool ok = parse_accept(p, T_LPAREN);
    if (ok && has_arguments)
        ok = parse_argument_pair(p, node);
    if (!ok || !parse_accept(p, T_RPAREN))
        return parse_unexpected(p, "subquery or range selector",
                                "number, duration, step(), or range()");
    if (!has_arguments)
        return parse_finish_node(p, node, /*child=*/NULL);

    const struct promql_node *lhs = node->u.duration.lhs, *rhs = node->u.duration.rhs;
    return parse_finish_node(p, node, lhs->depth > rhs->depth ? lhs : rhs);
}

static bool starts_call(enum token_kind kind)
{
    return kind == T_STEP || kind == T_RANGE || kind == T_MIN_OF || kind == T_MAX_OF;
}

static struct promql_node *parse_paren(struct parser *p)
{
    const struct token *token = parse_next(p);
    struct promql_node *node = new_duration_node(p, DUR_PAREN, token->start);
    if (!node)
        return NULL;
    node->u.duration.lhs = parse_duration_expr(p, LEVEL_ANY);
    if (!node->u.duration.lhs)
        return NULL;
    if (!parse_accept(p, T_RPAREN))
        return parse_unexpected(p, "subquery or range selector",
                                "number, duration, step(), or range()");

    /* Repeated parentheses count as one pair. */
    const struct promql_node *inner = node->u.duration.lhs;
    if (inner->kind == NODE_DURATION && inner->u.duration.kind == DUR_PAREN)
        node->u.duration.lhs = inner->u.duration.lhs;
    return parse_finish_node(p, node, inner);
}

/* Applies a sign to inner. The sign of a literal is folded into its value. */
static struct promql_node *apply_sign(struct parser *p, const struct token *sign,
                                      struct promql_node *inner)
{
    if (!inner)
        return NULL;
    if (inner->kind == NODE_NUMBER) {
        if (sign->kind == T_SUB)
            inner->u.number.value = -inner->u.number.value;
        inner->start = sign->start;
        return inner;
    }

    struct promql_node *node =
        new_duration_node(p, sign->kind == T_SUB ? DUR_NEG : DUR_POS, sign->start);
    if (!node)
        return NULL;
    node->u.duration.lhs = inner;
    return parse_finish_node(p, node, inner);
}

static struct promql_node *parse_primary(struct parser *p)
{
    const struct token *token = parse_peek(p);
    struct promql_node *node = NULL;
    if (token->kind == T_ADD || token->kind == T_SUB) {
        parse_next(p);
        node = apply_sign(p, token, parse_duration_expr(p, LEVEL_POWER));
    } else if (token->kind == T_NUMBER || token->kind == T_DURATION) {
        node = parse_number_literal(p, /*in_duration=*/true);
    } else if (starts_call(token->kind)) {
        node = parse_call(p);
    } else if (token->kind == T_LPAREN) {
        node = parse_paren(p);
    } else {
        parse_unexpected(p, "subquery or range selector", "number, duration, step(), or range()");
    }

    return node;
}

/* Parses the binary operators of at least min_level that follow the operand node. */
static struct promql_node *parse_operations(struct parser *p, struct promql_node *node,
                                            int min_level)
{
    while (node) {
        const struct binary_operator *oper = parse_find_operator(parse_peek(p)->kind);

        /* Durations allow only arithmetic operators, excluding atan2. */
        if (!oper || oper->op > OP_POW || oper->level < min_level)
            break;

        enum promql_op op = oper->op;
        uint32_t at = parse_next(p)->start;
        struct promql_node *rhs =
            parse_duration_expr(p, oper->right_associative ? oper->level : oper->level + 1);
        struct promql_node *out = rhs ? new_duration_node(p, DUR_OP, node->start) : NULL;
        if (!out)
            return NULL;

        if (rhs->kind == NODE_NUMBER && rhs->u.number.value == 0 && (op == OP_DIV || op == OP_MOD))
            return parse_fail(p, at, op == OP_DIV ? "division by zero" : "modulo by zero");
        out->u.duration.op = op;
        out->u.duration.lhs = node;
        out->u.duration.rhs = rhs;
        node = parse_finish_node(p, out, node->depth > rhs->depth ? node : rhs);
    }
    return node;
}

static struct promql_node *parse_duration_expr(struct parser *p, int min_level)
{
    p->depth++;
    if (p->depth > PROMQL_DEPTH_MAX)
        return parse_too_deep(p, parse_peek(p)->start);

    struct promql_node *node = parse_operations(p, parse_primary(p), min_level);
    p->depth--;
    return node;
}

/* Parses the duration after `offset`, following Prometheus's grammar. A literal, a call or a signed
 * parenthesis ends the duration, and later operators apply to the selector. After an unsigned
 * parenthesis or two signs, operators continue the duration. */
static struct promql_node *parse_offset_duration(struct parser *p)
{
    const struct token *token = parse_peek(p);
    bool sign = token->kind == T_ADD || token->kind == T_SUB;
    if (sign)
        parse_next(p);

    enum token_kind kind = parse_peek(p)->kind;
    struct promql_node *node = NULL;
    if (kind == T_NUMBER || kind == T_DURATION)
        node = parse_number_literal(p, /*in_duration=*/true);
    else if (starts_call(kind))
        node = parse_call(p);
    else if (kind == T_LPAREN)
        node = sign ? parse_paren(p) : parse_duration_expr(p, LEVEL_ANY);
    else if (sign && (kind == T_ADD || kind == T_SUB))
        return parse_operations(p, apply_sign(p, token, parse_primary(p)), LEVEL_ANY);
    else
        parse_unexpected(p, "offset", "number, duration, step(), or range()");
    return node && sign ? apply_sign(p, token, node) : node;
}

bool parse_duration_value(struct parser *p, bool offset, struct promql_duration *out)
{
    struct promql_node *node =
        offset ? parse_offset_duration(p) : parse_duration_expr(p, LEVEL_ANY);
    if (!node)
        return false;

    *out = (struct promql_duration){ 0 };
    if (node->kind != NODE_NUMBER) {
        out->expr = node;
        return true;
    }
    if (!(fabs(node->u.number.value) < PROMQL_DURATION_MAX_S))
        return parse_fail(p, node->start, "duration out of range");

    /* Round to nanoseconds and then truncate, as Prometheus does. */
    out->ms = (int64_t)(round(node->u.number.value * 1e9) / 1e6);
    return true;
}
