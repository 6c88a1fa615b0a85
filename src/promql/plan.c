/* Prepares a parsed expression for one query.
 *
 * The planner copies the tree and resolves everything that depends on the query's start, end and
 * step. It marks step-invariant subexpressions, which are evaluated at one step only, and repeated
 * subexpressions, which are evaluated once and cached.
 *
 * Repeated subexpressions are recognized by their canonical text, outside subqueries only. A
 * descendant of a cached node is cached separately only if it occurs more often than that node. */
#include "promql/eval_int.h"

#include <math.h>

/* Longer queries are not searched for repetitions, because that prints every subtree. */
#define SHARING_TEXT_MAX 8192

/* ---- Durations ---- */

/* Evaluates a duration expression to seconds. */
static bool duration_value(struct eval *ev, const struct promql_node *n, double *v)
{
    if (n->kind == NODE_NUMBER) {
        *v = n->u.number.value;
        return true;
    }

    double l = 0, r = 0;
    const struct promql_run *run = ev->run;
    if (n->u.duration.l && !duration_value(ev, n->u.duration.l, &l))
        return false;
    if (n->u.duration.r && !duration_value(ev, n->u.duration.r, &r))
        return false;

    switch (n->u.duration.what) {
    case DUR_NEG:
        *v = -l;
        return true;
    case DUR_POS:
    case DUR_PAREN:
        *v = l;
        return true;
    case DUR_STEP:
        *v = (double)run->step_ms / 1000;
        return true;
    case DUR_RANGE:
        ev->depends_on_range = true;
        *v = (double)(run->end_ms - run->start_ms) / 1000;
        return true;
    case DUR_MIN:
        *v = math_min(l, r);
        return true;
    case DUR_MAX:
        *v = math_max(l, r);
        return true;
    case DUR_OP:
        break;
    }

    if (r == 0 && (n->u.duration.op == OP_DIV || n->u.duration.op == OP_MOD))
        return eval_fail(ev, "%u:%u: %s by zero", n->start, n->end,
                         n->u.duration.op == OP_DIV ? "division" : "modulo");
    *v = math_op(n->u.duration.op, l, r);
    return true;
}

/* Replaces the expression in d, if it has one, with its value in milliseconds. */
static bool resolve_duration(struct eval *ev, struct promql_duration *d, bool positive)
{
    const struct promql_node *n = d->expr;
    double v;
    if (!n)
        return true;

    if (!duration_value(ev, n, &v))
        return false;
    if (isnan(v) || isinf(v))
        return eval_fail(ev, "%u:%u: duration is NaN or infinite", n->start, n->end);
    if (positive && v <= 0)
        return eval_fail(ev, "%u:%u: duration must be greater than 0", n->start, n->end);
    if (!(fabs(v) < 9223372036.854775))
        return eval_fail(ev, "%u:%u: duration is out of range", n->start, n->end);

    *d = (struct promql_duration){ .ms = (int64_t)(v * 1000) };
    return true;
}

static bool resolve_modifiers(struct eval *ev, struct promql_time_modifiers *p)
{
    if (p->at == AT_START || p->at == AT_END) {
        p->at_ms = p->at == AT_START ? ev->run->start_ms : ev->run->end_ms;
        p->at = AT_TIME;
        ev->depends_on_range = true;
    }
    return resolve_duration(ev, &p->offset, false);
}

/* ---- Copying the tree ---- */

static bool call_is(const struct promql_node *n, const char *name)
{
    return n->kind == NODE_CALL && strcmp(n->u.call.fn->name, name) == 0;
}

enum stats_mode { STATS_UNDECIDED, STATS_ON, STATS_OFF };

/* Decides whether selectors below n need only the count and sum of histograms. The innermost
 * enclosing node that reads histograms decides. A subquery turns the optimization off, regardless
 * of what encloses it. */
static enum stats_mode stats_descend(const struct promql_node *n, enum stats_mode mode)
{
    if (n->kind == NODE_SUBQUERY || call_is(n, "histogram_quantile") ||
        call_is(n, "histogram_quantiles") || call_is(n, "histogram_fraction") ||
        (n->kind == NODE_BINARY && promql_op_is_trim(n->u.binary.op)))
        return STATS_OFF;
    if (call_is(n, "histogram_count") || call_is(n, "histogram_sum") || call_is(n, "histogram_avg"))
        return STATS_ON;
    return mode;
}

/* The properties that a node inherits from its ancestors. */
struct plan_context {
    enum stats_mode stats;
    const struct promql_node *around; /* Becomes promql_selector.enclosing. */
    bool direct;
};

static struct plan_context descend(const struct promql_node *n, struct plan_context a)
{
    a.stats = stats_descend(n, a.stats);
    if (n->kind == NODE_SELECTOR)
        return a;
    a.direct = n->kind == NODE_CALL || n->kind == NODE_AGGREGATE;
    if (a.direct || n->kind == NODE_BINARY)
        a.around = a.direct ? n : NULL;
    return a;
}

static struct promql_node *copy_node(struct eval *ev, const struct promql_node *from,
                                     struct plan_context context);

static bool copy_into(struct eval *ev, struct promql_node **slot, struct plan_context context)
{
    if (*slot)
        *slot = copy_node(ev, *slot, context);
    return *slot != NULL;
}

static bool copy_call(struct eval *ev, struct promql_node *n, struct plan_context context)
{
    struct promql_node **args =
        arena_alloc_array(ev->a, n->u.call.args_count + 1, sizeof(struct promql_node *));
    for (size_t i = 0; i < n->u.call.args_count; i++) {
        args[i] = n->u.call.args[i];
        if (!copy_into(ev, &args[i], context))
            return false;
    }
    n->u.call.args = args;
    ev->depends_on_range |= n->u.call.fn->scalar == fn_query_constant;

    /* timestamp() and start_timestamp() of a selector are computed by the selector itself. */
    if ((call_is(n, "timestamp") || call_is(n, "start_timestamp")) && n->u.call.args_count == 1) {
        struct promql_node *sel = args[0];
        while (sel->kind == NODE_PAREN)
            sel = sel->u.paren.expr;
        if (sel->kind == NODE_SELECTOR) {
            sel->u.selector.with_times = call_is(n, "timestamp");
            sel->u.selector.with_starts = !sel->u.selector.with_times;
        }
    }
    return true;
}

static struct promql_node *copy_node(struct eval *ev, const struct promql_node *from,
                                     struct plan_context context)
{
    struct promql_node *n = ARENA_NEW(ev->a, struct promql_node);
    *n = *from;
    context = descend(n, context);

    bool ok = true;
    switch (n->kind) {
    case NODE_NUMBER:
    case NODE_STRING:
    case NODE_DURATION:
        break;
    case NODE_SELECTOR:
        ok = resolve_modifiers(ev, &n->u.selector.modifiers);
        n->u.selector.stats_only = context.stats == STATS_ON;
        n->u.selector.enclosing = context.around;
        n->u.selector.is_argument = context.direct;
        break;
    case NODE_MATRIX:
        ok = copy_into(ev, &n->u.matrix.selector, context) &&
             resolve_duration(ev, &n->u.matrix.range, true);
        break;
    case NODE_SUBQUERY:
        ok = copy_into(ev, &n->u.subquery.expr, context) &&
             resolve_duration(ev, &n->u.subquery.range, true) &&
             resolve_duration(ev, &n->u.subquery.step, true) &&
             resolve_modifiers(ev, &n->u.subquery.place);
        break;
    case NODE_PAREN:
        ok = copy_into(ev, &n->u.paren.expr, context);
        break;
    case NODE_UNARY:
        ok = copy_into(ev, &n->u.unary.expr, context);
        break;
    case NODE_BINARY:
        ok = copy_into(ev, &n->u.binary.l, context) && copy_into(ev, &n->u.binary.r, context);
        if (ok && !ev->run->unoptimized)
            narrow_operands(ev, n);
        break;
    case NODE_CALL:
        ok = copy_call(ev, n, context);
        break;
    case NODE_AGGREGATE:
        ok = (!n->u.aggregate.param || copy_into(ev, &n->u.aggregate.param, context)) &&
             copy_into(ev, &n->u.aggregate.expr, context);
        break;
    }
    return ok ? n : NULL;
}

/* ---- Step invariance ---- */

static bool has_at_modifier(const struct promql_node *n)
{
    if (n->kind == NODE_SELECTOR)
        return n->u.selector.modifiers.at == AT_TIME;
    return n->kind == NODE_MATRIX ? has_at_modifier(n->u.matrix.selector) : false;
}

/* Marks the step-invariant nodes of a subtree. Returns whether n is invariant. */
static bool mark_invariant(struct promql_node *n)
{
    if (n->kind == NODE_NUMBER || n->kind == NODE_STRING)
        return true;
    if (n->kind == NODE_SELECTOR || n->kind == NODE_MATRIX)
        return n->invariant = has_at_modifier(n);

    bool invariant = true;
    for (size_t i = 0; promql_child(n, i); i++) {
        bool child = mark_invariant(promql_child(n, i));

        /* An aggregation's parameter is ignored, as in Prometheus: over an invariant operand, the
         * parameter's value at the first step applies to all steps. */
        invariant = child && (invariant || n->kind == NODE_AGGREGATE);
    }

    if (n->kind == NODE_SUBQUERY)
        invariant = n->u.subquery.place.at == AT_TIME;
    if (n->kind == NODE_CALL && n->u.call.fn->at_unsafe)
        invariant = call_is(n, "timestamp") && has_at_modifier(promql_unparen(n->u.call.args[0]));
    n->invariant = invariant;
    return invariant;
}

/* ---- Repeated subexpressions ---- */

static bool may_share(const struct promql_node *n)
{
    return n->type == PROMQL_VECTOR && n->kind != NODE_PAREN;
}

struct sharing {
    struct eval *ev;
    struct buf text;
};

/* Appends the parts of the cache key that the query text lacks: how each selector is read, and its
 * enclosing function, by which a storage chooses among downsampled aggregates. */
static bool append_modes(void *arg, const struct promql_node *n)
{
    if (n->kind != NODE_SELECTOR)
        return true;
    buf_byte(arg, (char)('0' + n->u.selector.stats_only + 2 * n->u.selector.with_times +
                         4 * n->u.selector.with_starts));
    buf_str(arg, selector_function(&n->u.selector));
    return true;
}

/* Finds or creates the cache entry for n. */
static struct cached *share_entry(struct sharing *s, const struct promql_node *n)
{
    buf_reset(&s->text);
    promql_print(&s->text, n);
    buf_byte(&s->text, '#');
    promql_walk(n, append_modes, &s->text);

    struct cached *c = map_get(&s->ev->cache, buf_view(&s->text));
    if (!c) {
        c = ARENA_NEW(s->ev->a, struct cached);
        c->key = arena_str(s->ev->a, buf_view(&s->text));
        map_put(&s->ev->cache, c->key, c);
    }
    return c;
}

/* Like promql_child(), but omits range arguments, subquery bodies and aggregation parameters. */
static struct promql_node *same_frame_child(const struct promql_node *n, size_t i)
{
    if (n->kind == NODE_MATRIX || n->kind == NODE_SUBQUERY)
        return NULL;
    return promql_child(n, i + (n->kind == NODE_AGGREGATE && n->u.aggregate.param));
}

static void share_count(struct sharing *s, struct promql_node *n)
{
    if (may_share(n))
        share_entry(s, n)->uses++;
    for (size_t i = 0; same_frame_child(n, i); i++)
        share_count(s, same_frame_child(n, i));
}

/* Enables caching for nodes that occur more often than `uses`, the count of their cached ancestor.
 */
static void share_mark(struct sharing *s, struct promql_node *n, int uses)
{
    if (may_share(n)) {
        struct cached *c = share_entry(s, n);
        if (c->uses > uses) {
            n->shared = c;
            uses = c->uses;
        }
    }
    for (size_t i = 0; same_frame_child(n, i); i++)
        share_mark(s, same_frame_child(n, i), uses);
}

struct promql_node *plan_tree(struct eval *ev, const struct promql_node *root)
{
    struct promql_node *n = copy_node(ev, root, (struct plan_context){ .stats = STATS_UNDECIDED });
    if (!n)
        return NULL;

    mark_invariant(n);
    if (promql_selectors_count(n) > 1 && ev->text.n <= SHARING_TEXT_MAX) {
        struct sharing s = { .ev = ev };
        share_count(&s, n);
        share_mark(&s, n, 1);
        buf_deinit(&s.text);
    }
    return n;
}

/* ---- Time ranges ---- */

static bool is_invariant_vector(const struct promql_node *n)
{
    return n->invariant && n->type == PROMQL_VECTOR;
}

static bool has_varying_parameter(const struct promql_node *n)
{
    const struct promql_node *param = n->kind == NODE_AGGREGATE ? n->u.aggregate.param : NULL;
    return param && !param->invariant && param->kind != NODE_NUMBER && param->kind != NODE_STRING;
}

bool plan_steps_are_independent(const struct promql_node *n)
{
    /* An aggregation validates its parameter over all steps together, and info() selects series by
     * the labels of all steps. */
    if (has_varying_parameter(n) || call_is(n, "info"))
        return false;

    for (size_t i = 0; promql_child(n, i); i++)
        if (!plan_steps_are_independent(promql_child(n, i)))
            return false;
    return true;
}

/* Returns whether n transforms each series of its only vector or range operand separately, and
 * changes no label except for dropping the name. */
static bool transforms_each_series(const struct promql_node *n)
{
    if (n->kind == NODE_BINARY)
        return n->u.binary.l->type == PROMQL_SCALAR || n->u.binary.r->type == PROMQL_SCALAR;
    if (n->kind != NODE_CALL)
        return n->kind != NODE_AGGREGATE;

    const struct promql_function *fn = n->u.call.fn;
    return fn->range || fn->vector == fn_math || fn->vector == fn_round || fn->vector == fn_clamp ||
           fn->vector == fn_clamp_min || fn->vector == fn_clamp_max || fn->vector == fn_date ||
           fn->vector == fn_timestamp || fn->vector == fn_histogram_value;
}

/* Returns whether n applies only such transformations to the series of one metric name. */
static bool transforms_one_metric(const struct promql_node *n)
{
    if (n->kind == NODE_SELECTOR)
        return !names_may_differ(n);
    if (!transforms_each_series(n))
        return false;

    for (size_t i = 0; promql_child(n, i); i++)
        if (promql_child(n, i)->type != PROMQL_SCALAR)
            return transforms_one_metric(promql_child(n, i));
    return false;
}

bool plan_is_per_series(const struct eval *ev, const struct promql_node *n)
{
    if (promql_unparen(n)->kind == NODE_SELECTOR)
        return true;

    /* Series that differ only in their type or unit become equal when they lose their name. */
    return !(ev->features & PROMQL_TYPE_AND_UNIT) && transforms_one_metric(n);
}

int64_t plan_longest_range(const struct promql_node *n)
{
    if (is_invariant_vector(n))
        return 0;

    int64_t longest = 0;
    for (size_t i = 0; promql_child(n, i); i++) {
        const int64_t range = plan_longest_range(promql_child(n, i));
        longest = range > longest ? range : longest;
    }
    return n->kind == NODE_MATRIX || n->kind == NODE_SUBQUERY ? longest + range_length(n) : longest;
}

void subquery_frame(const struct eval *ev, const struct frame *f, const struct promql_node *n,
                    struct frame *out)
{
    const struct promql_time_modifiers *p = &n->u.subquery.place;
    int64_t first, last,
        step = n->u.subquery.step.ms > 0 ? n->u.subquery.step.ms : ev->subquery_step;
    modified_time_bounds(f, p, &first, &last);

    /* Subquery steps are multiples of the step, and the start of the range is excluded. */
    int64_t from = first - n->u.subquery.range.ms;
    int64_t start = from / step * step;
    if (start <= from)
        start += step;

    out->start = start;
    out->step = step;
    out->n = last < start ? 0 : (size_t)((last - start) / step) + 1;
}

struct bounds {
    int64_t mint, maxt;
    bool any;
};

/* Extends *b to cover everything that n reads over f. */
static void extend_bounds(struct eval *ev, const struct promql_node *n, const struct frame *f,
                          struct bounds *b)
{
    if (ev->is_partial && is_invariant_vector(n))
        return;

    if (n->kind == NODE_SUBQUERY) {
        struct frame sub;
        subquery_frame(ev, f, n, &sub);
        if (sub.n)
            extend_bounds(ev, n->u.subquery.expr, &sub, b);
        return;
    }

    const struct promql_node *sel = n->kind == NODE_MATRIX ? n->u.matrix.selector : n;
    if (sel->kind == NODE_SELECTOR) {
        const struct promql_time_modifiers *p = &sel->u.selector.modifiers;
        int64_t first, last;
        modified_time_bounds(f, p, &first, &last);
        if (n->kind == NODE_MATRIX)
            first -= n->u.matrix.range.ms + selector_x_lookback(&sel->u.selector);
        if (n->kind == NODE_SELECTOR || p->anchored || p->smoothed)
            first -= ev->lookback;
        if (p->smoothed)
            last += ev->lookback;

        b->mint = !b->any || first < b->mint ? first : b->mint;
        b->maxt = !b->any || last > b->maxt ? last : b->maxt;
        b->any = true;
        return;
    }

    for (size_t i = 0; promql_child(n, i); i++)
        extend_bounds(ev, promql_child(n, i), f, b);
    if (call_is(n, "info")) /* info() reads through an implicit selector. */
        extend_bounds(ev,
                      &(struct promql_node){ .kind = NODE_SELECTOR,
                                             .u.selector.modifiers = info_modifiers(n) },
                      f, b);
}

bool plan_bounds(struct eval *ev, const struct promql_node *n, const struct frame *f, int64_t *mint,
                 int64_t *maxt)
{
    struct bounds b = { 0 };
    extend_bounds(ev, n, f, &b);
    *mint = b.mint;
    *maxt = b.maxt;
    return b.any;
}
