/* Parses durations: literals, numbers of seconds, and arithmetic on them with step(), range(),
 * min_of() and max_of(). A signed literal is converted during parsing. Any other expression remains
 * a tree, which the planner evaluates once per query. */
#include "promql/parse_int.h"

#include <math.h>

static struct promql_node *parse_duration_expr(struct parser *p, int min_level);

static struct promql_node *dur_node(struct parser *p, enum promql_duration_op what, uint32_t start)
{
    struct promql_node *n = parse_node(p, NODE_DURATION, PROMQL_SCALAR, start);
    if (n)
        n->u.duration.what = what;
    return n;
}

/* Parses step(), range(), min_of(a, b) or max_of(a, b). */
static struct promql_node *dur_call(struct parser *p)
{
    const struct token *t = parse_next(p);
    bool two = t->kind == T_MIN_OF || t->kind == T_MAX_OF;
    struct promql_node *n = dur_node(p,
                                     t->kind == T_STEP     ? DUR_STEP
                                     : t->kind == T_RANGE  ? DUR_RANGE
                                     : t->kind == T_MIN_OF ? DUR_MIN
                                                           : DUR_MAX,
                                     t->start);
    if (!n)
        return NULL;

    bool ok = parse_accept(p, T_LPAREN);
    if (ok && two)
        ok = (n->u.duration.l = parse_duration_expr(p, 0)) && parse_accept(p, T_COMMA) &&
             (n->u.duration.r = parse_duration_expr(p, 0));
    if (!ok || !parse_accept(p, T_RPAREN))
        return parse_unexpected(p, "subquery or range selector",
                                "number, duration, step(), or range()");
    return parse_close(p, n, NULL);
}

static bool starts_call(enum token_kind k)
{
    return k == T_STEP || k == T_RANGE || k == T_MIN_OF || k == T_MAX_OF;
}

static struct promql_node *dur_paren(struct parser *p)
{
    const struct token *t = parse_next(p);
    struct promql_node *n = dur_node(p, DUR_PAREN, t->start);
    if (!n || !(n->u.duration.l = parse_duration_expr(p, 0)))
        return NULL;
    if (!parse_accept(p, T_RPAREN))
        return parse_unexpected(p, "subquery or range selector",
                                "number, duration, step(), or range()");
    return parse_close(p, n, NULL);
}

/* Applies a sign to inner. The sign of a literal is folded into its value. */
static struct promql_node *dur_signed(struct parser *p, const struct token *sign,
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

    struct promql_node *n = dur_node(p, sign->kind == T_SUB ? DUR_NEG : DUR_POS, sign->start);
    if (!n)
        return NULL;
    n->u.duration.l = inner;
    return parse_close(p, n, NULL);
}

static struct promql_node *dur_primary(struct parser *p)
{
    const struct token *t = parse_peek(p);
    if (++p->depth > PROMQL_DEPTH_MAX)
        return parse_too_deep(p, t->start);

    struct promql_node *n = NULL;
    if (t->kind == T_ADD || t->kind == T_SUB) {
        parse_next(p);
        n = dur_signed(p, t, parse_duration_expr(p, 6));
    } else if (t->kind == T_NUMBER || t->kind == T_DURATION) {
        n = parse_number(p, true);
    } else if (starts_call(t->kind)) {
        n = dur_call(p);
    } else if (t->kind == T_LPAREN) {
        n = dur_paren(p);
    } else {
        parse_unexpected(p, "subquery or range selector", "number, duration, step(), or range()");
    }

    p->depth--;
    return n;
}

/* Parses the binary operators of at least min_level that follow the operand n. */
static struct promql_node *dur_operations(struct parser *p, struct promql_node *n, int min_level)
{
    while (n) {
        const struct binary_operator *oper = parse_find_operator(parse_peek(p)->kind);

        /* Durations allow only arithmetic operators, excluding atan2. */
        if (!oper || oper->op > OP_POW || oper->level < min_level)
            break;

        enum promql_op op = oper->op;
        uint32_t at = parse_next(p)->start;
        struct promql_node *r = parse_duration_expr(p, oper->right ? oper->level : oper->level + 1);
        struct promql_node *out = r ? dur_node(p, DUR_OP, n->start) : NULL;
        if (!out)
            return NULL;

        if (r->kind == NODE_NUMBER && r->u.number.value == 0 && (op == OP_DIV || op == OP_MOD))
            return parse_fail(p, at, op == OP_DIV ? "division by zero" : "modulo by zero");
        out->u.duration.op = op;
        out->u.duration.l = n;
        out->u.duration.r = r;
        n = parse_close(p, out, n->depth > r->depth ? n : r);
    }
    return n;
}

static struct promql_node *parse_duration_expr(struct parser *p, int min_level)
{
    return dur_operations(p, dur_primary(p), min_level);
}

/* Parses the duration after `offset`, following Prometheus's grammar. A literal, a call or a signed
 * parenthesis ends the duration, and later operators apply to the selector. After an unsigned
 * parenthesis or two signs, operators continue the duration. */
static struct promql_node *parse_offset_duration(struct parser *p)
{
    const struct token *t = parse_peek(p);
    bool sign = t->kind == T_ADD || t->kind == T_SUB;
    if (sign)
        parse_next(p);

    enum token_kind k = parse_peek(p)->kind;
    struct promql_node *n = NULL;
    if (k == T_NUMBER || k == T_DURATION)
        n = parse_number(p, true);
    else if (starts_call(k))
        n = dur_call(p);
    else if (k == T_LPAREN)
        n = sign ? dur_paren(p) : parse_duration_expr(p, 0);
    else if (sign && (k == T_ADD || k == T_SUB))
        return dur_operations(p, dur_signed(p, t, dur_primary(p)), 0);
    else
        parse_unexpected(p, "offset", "number, duration, step(), or range()");
    return n && sign ? dur_signed(p, t, n) : n;
}

bool parse_duration(struct parser *p, bool offset, struct promql_duration *out)
{
    struct promql_node *n = offset ? parse_offset_duration(p) : parse_duration_expr(p, 0);
    if (!n)
        return false;

    *out = (struct promql_duration){ 0 };
    if (n->kind != NODE_NUMBER) {
        out->expr = n;
        return true;
    }
    if (!(fabs(n->u.number.value) < 9223372036.854775))
        return parse_fail(p, n->start, "duration out of range");

    /* Round to nanoseconds and then truncate, as Prometheus does. */
    out->ms = (int64_t)(round(n->u.number.value * 1e9) / 1e6);
    return true;
}
