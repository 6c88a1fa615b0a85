/* Planning: a private copy of the tree in which everything that depends on the query's times is a number, with marks on
 * what is evaluated once (invariant parts) and on what the query says more than once (shared parts).
 *
 * Shared parts are recognised by their canonical text outside of subqueries. A part below a shared one is shared by itself
 * only if it occurs more often than that. */
#include "promql/eval_int.h"

#include <math.h>

#define SHARING_TEXT_MAX 8192

/* ---- durations ---- */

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

static bool resolve(struct eval *ev, struct promql_duration *d, bool positive)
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

static bool resolve_place(struct eval *ev, struct promql_place *p)
{
    if (p->at == AT_START || p->at == AT_END) {
        p->at_ms = p->at == AT_START ? ev->run->start_ms : ev->run->end_ms;
        p->at = AT_TIME;
    }
    return resolve(ev, &p->offset, false);
}

/* ---- the copy ---- */

static bool call_is(const struct promql_node *n, const char *name)
{
    return n->kind == NODE_CALL && strcmp(n->u.call.fn->name, name) == 0;
}

enum stats_mode { STATS_UNDECIDED, STATS_ON, STATS_OFF };

/* Walking up from a selector the innermost of them decides; a subquery above anywhere before that switches off. So going
 * down the last one wins, except that nothing below a subquery is decided by what stands above it. */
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

/* What the nodes above say of those below. */
struct above {
    enum stats_mode stats;
    const struct promql_node *around; /* promql_selector.around */
    bool direct;
};

static struct above descend(const struct promql_node *n, struct above a)
{
    a.stats = stats_descend(n, a.stats);
    if (n->kind == NODE_SELECTOR)
        return a;
    a.direct = n->kind == NODE_CALL || n->kind == NODE_AGGREGATE;
    if (a.direct || n->kind == NODE_BINARY)
        a.around = a.direct ? n : NULL;
    return a;
}

static struct promql_node *copy(struct eval *ev, const struct promql_node *from,
                                struct above above);

static bool copy_into(struct eval *ev, struct promql_node **slot, struct above above)
{
    if (*slot)
        *slot = copy(ev, *slot, above);
    return *slot != NULL;
}

static bool copy_call(struct eval *ev, struct promql_node *n, struct above above)
{
    struct promql_node **args =
        arena_alloc_array(ev->a, n->u.call.args_count + 1, sizeof(struct promql_node *));
    for (size_t i = 0; i < n->u.call.args_count; i++) {
        args[i] = n->u.call.args[i];
        if (!copy_into(ev, &args[i], above))
            return false;
    }
    n->u.call.args = args;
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

static struct promql_node *copy(struct eval *ev, const struct promql_node *from, struct above above)
{
    struct promql_node *n = ARENA_NEW(ev->a, struct promql_node);
    *n = *from;
    above = descend(n, above);
    bool ok = true;
    switch (n->kind) {
    case NODE_NUMBER:
    case NODE_STRING:
    case NODE_DURATION:
        break;
    case NODE_SELECTOR:
        ok = resolve_place(ev, &n->u.selector.place);
        n->u.selector.stats_only = above.stats == STATS_ON;
        n->u.selector.around = above.around;
        n->u.selector.is_argument = above.direct;
        break;
    case NODE_MATRIX:
        ok = copy_into(ev, &n->u.matrix.selector, above) && resolve(ev, &n->u.matrix.range, true);
        break;
    case NODE_SUBQUERY:
        ok = copy_into(ev, &n->u.subquery.expr, above) && resolve(ev, &n->u.subquery.range, true) &&
             resolve(ev, &n->u.subquery.step, true) && resolve_place(ev, &n->u.subquery.place);
        break;
    case NODE_PAREN:
        ok = copy_into(ev, &n->u.paren.expr, above);
        break;
    case NODE_UNARY:
        ok = copy_into(ev, &n->u.unary.expr, above);
        break;
    case NODE_BINARY:
        ok = copy_into(ev, &n->u.binary.l, above) && copy_into(ev, &n->u.binary.r, above);
        break;
    case NODE_CALL:
        ok = copy_call(ev, n, above);
        break;
    case NODE_AGGREGATE:
        ok = (!n->u.aggregate.param || copy_into(ev, &n->u.aggregate.param, above)) &&
             copy_into(ev, &n->u.aggregate.expr, above);
        break;
    }
    return ok ? n : NULL;
}

/* ---- invariance ---- */

static bool pinned(const struct promql_node *n)
{
    if (n->kind == NODE_SELECTOR)
        return n->u.selector.place.at == AT_TIME;
    return n->kind == NODE_MATRIX ? pinned(n->u.matrix.selector) : false;
}

static bool mark(struct promql_node *n)
{
    if (n->kind == NODE_NUMBER || n->kind == NODE_STRING)
        return true;
    if (n->kind == NODE_SELECTOR || n->kind == NODE_MATRIX)
        return n->invariant = pinned(n);

    bool is = true;
    for (size_t i = 0; promql_child(n, i); i++) {
        bool child = mark(promql_child(n, i));
        is = child && (is || n->kind == NODE_AGGREGATE); /* whose parameter does not count */
    }
    if (n->kind == NODE_SUBQUERY)
        is = n->u.subquery.place.at == AT_TIME;
    if (n->kind == NODE_CALL && n->u.call.fn->at_unsafe)
        is = call_is(n, "timestamp") && pinned(promql_unparen(n->u.call.args[0]));
    n->invariant = is;
    return is;
}

/* ---- sharing ---- */

static bool may_share(const struct promql_node *n)
{
    return n->type == PROMQL_VECTOR && n->kind != NODE_PAREN;
}

struct sharing {
    struct eval *ev;
    struct buf text;
};
/* What the text does not show: how each selector is to be read, and for which function, by which a store chooses among aggregates. */
static bool append_modes(void *arg, const struct promql_node *n)
{
    if (n->kind != NODE_SELECTOR)
        return true;
    buf_byte(arg, (char)('0' + n->u.selector.stats_only + 2 * n->u.selector.with_times +
                         4 * n->u.selector.with_starts));
    buf_str(arg, selector_function(&n->u.selector));
    return true;
}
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

/* The operands that are evaluated over the same frame, as promql_child() gives them. */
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
    struct promql_node *n = copy(ev, root, (struct above){ .stats = STATS_UNDECIDED });
    if (!n)
        return NULL;
    mark(n);
    if (promql_selectors_count(n) > 1 && ev->text.n <= SHARING_TEXT_MAX) {
        struct sharing s = { .ev = ev };
        share_count(&s, n);
        share_mark(&s, n, 1);
        buf_deinit(&s.text);
    }
    return n;
}

/* ---- what is read ---- */

void subquery_frame(const struct eval *ev, const struct frame *f, const struct promql_node *n,
                    struct frame *out)
{
    const struct promql_place *p = &n->u.subquery.place;
    int64_t first, last,
        step = n->u.subquery.step.ms > 0 ? n->u.subquery.step.ms : ev->subquery_step;
    place_bounds(f, p, &first, &last);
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

static void bounds_of(struct eval *ev, const struct promql_node *n, const struct frame *f,
                      struct bounds *b)
{
    if (n->kind == NODE_SUBQUERY) {
        struct frame sub;
        subquery_frame(ev, f, n, &sub);
        if (sub.n)
            bounds_of(ev, n->u.subquery.expr, &sub, b);
        return;
    }
    const struct promql_node *sel = n->kind == NODE_MATRIX ? n->u.matrix.selector : n;
    if (sel->kind == NODE_SELECTOR) {
        const struct promql_place *p = &sel->u.selector.place;
        int64_t first, last;
        place_bounds(f, p, &first, &last);
        if (n->kind == NODE_MATRIX)
            first -= n->u.matrix.range.ms;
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
        bounds_of(ev, promql_child(n, i), f, b);
    if (call_is(n, "info")) /* it has a selector of its own */
        bounds_of(ev,
                  &(struct promql_node){ .kind = NODE_SELECTOR, .u.selector.place = info_place(n) },
                  f, b);
}

bool plan_bounds(struct eval *ev, const struct promql_node *n, const struct frame *f, int64_t *mint,
                 int64_t *maxt)
{
    struct bounds b = { 0 };
    bounds_of(ev, n, f, &b);
    *mint = b.mint;
    *maxt = b.maxt;
    return b.any;
}
