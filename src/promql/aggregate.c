/* Aggregations that fold: each series is added to its group's column as it comes and is gone; what is held is one
 * accumulator a group and step. quantile keeps its columns, because it has to see the values of a step together; count_values
 * makes its groups from values.
 *
 * Groups are in order of first appearance. G1: a group that exists has seen at least one cell. */
#include "promql/eval_int.h"

#include "base/num.h"
#include "base/utf8.h"

#include <math.h>

struct group {
    struct labels labels;
    bool drop_name;
    uint8_t *kind; /* bits: 1 floats seen, 2 histograms seen */
    double *a, *b,
        *n; /* by operation: sum and compensation, mean and M2 of Welford's algorithm (1962), value, count */
    struct average *avg;
    struct histogram_total **totals;
    struct vector members; /* quantile: its columns */
};

#define SEEN_BITS 7
#define SHAPE_MAX 32

struct folding {
    struct eval *ev;
    const struct frame *f;
    const struct promql_node *node;
    enum promql_aggregation op;
    struct map by_labels;
    struct group **groups;
    size_t n, capacity;
    struct buf key;
    struct str shape[SHAPE_MAX]; /* the names of the last series */
    size_t shape_n;
    uint64_t grouped;                   /* a bit for each of them that groups */
    struct group *seen[1 << SEEN_BITS]; /* by the addresses of their values */
    struct str label;                   /* count_values */
    double *values;                     /* quantile: of a step */
    size_t values_capacity;
    bool histograms_ignored;
};

/* The group under z->key, NULL: none yet. */
static struct group *group_find(struct folding *z, const struct column *c)
{
    struct group *g = map_get(&z->by_labels, buf_view(&z->key));
    if (g)
        g->drop_name |= c->drop_name;
    return g;
}

static struct group *group_make(struct folding *z, const struct column *c, struct labels labels)
{
    struct eval *ev = z->ev;
    struct group *g = ARENA_NEW(ev->a, struct group);
    g->labels = labels;
    g->drop_name = c->drop_name;
    size_t n = z->f->n;
    bool two = z->op == AGG_SUM || z->op == AGG_STDDEV || z->op == AGG_STDVAR;
    if (!(g->kind = eval_alloc(ev, n, 1)))
        return NULL;
    if (z->op == AGG_AVG) {
        if (!(g->avg = eval_alloc(ev, n, sizeof *g->avg)))
            return NULL;
    } else if (z->op != AGG_QUANTILE && !(g->a = eval_alloc(ev, n, sizeof *g->a))) {
        return NULL;
    }
    if (two &&
        (!(g->b = eval_alloc(ev, n, sizeof *g->b)) || !(g->n = eval_alloc(ev, n, sizeof *g->n))))
        return NULL;
    if (!(z->groups = eval_grow(ev, z->groups, z->n, &z->capacity, sizeof(struct group *))))
        return NULL;
    z->groups[z->n++] = g;
    map_put(&z->by_labels, arena_str(ev->a, buf_view(&z->key)), g);
    return g;
}

static struct labels grouping_labels(struct folding *z, struct labels ls)
{
    const struct promql_node *n = z->node;
    if (!n->u.aggregate.without && n->u.aggregate.grouping.n == 0)
        return (struct labels){ NULL, 0 };
    return labels_project(z->ev, ls, &n->u.aggregate.grouping, !n->u.aggregate.without);
}

/* A store hands out the same bytes for the same text, and they live as long as the query. So most series find their group by
 * addresses, without a look at any text. */
static inline bool is_same(struct str a, struct str b)
{
    return a.p == b.p && a.n == b.n;
}

static bool has_shape(const struct folding *z, struct labels ls)
{
    bool same = ls.n == z->shape_n;
    for (size_t i = 0; same && i < ls.n; i++)
        same = is_same(ls.v[i].name, z->shape[i]);
    return same;
}

static void take_shape(struct folding *z, struct labels ls)
{
    z->shape_n = ls.n;
    z->grouped = 0;
    for (size_t i = 0; i < ls.n; i++) {
        z->shape[i] = ls.v[i].name;
        z->grouped |= (uint64_t)label_is_projected(ls.v[i].name, &z->node->u.aggregate.grouping,
                                                   !z->node->u.aggregate.without)
                      << i;
    }
}

static struct group **seen_place(struct folding *z, struct labels ls)
{
    uint64_t hash = 0;
    if (!has_shape(z, ls))
        take_shape(z, ls);
    for (uint64_t rest = z->grouped; rest; rest &= rest - 1)
        hash =
            (hash + (uintptr_t)ls.v[__builtin_ctzll(rest)].value.p) * UINT64_C(0x9e3779b97f4a7c15);
    return &z->seen[hash >> (64 - SEEN_BITS)];
}

static bool surely_belongs(const struct folding *z, struct labels ls, const struct group *g)
{
    size_t n = 0;
    for (uint64_t rest = z->grouped; rest; rest &= rest - 1, n++) {
        const struct label *l = &ls.v[__builtin_ctzll(rest)];
        if (n == g->labels.n || !is_same(l->value, g->labels.v[n].value) ||
            !is_same(l->name, g->labels.v[n].name))
            return false;
    }
    return n == g->labels.n;
}

/* Labels are put together for the first series of a group only. */
static struct group *group_of(struct folding *z, const struct column *c)
{
    const struct promql_node *n = z->node;
    struct group *g;
    if (!n->u.aggregate.without && n->u.aggregate.grouping.n == 0) {
        if (z->n == 0)
            return group_make(z, c, (struct labels){ NULL, 0 });
        z->groups[0]->drop_name |= c->drop_name;
        return z->groups[0];
    }
    struct group *none = NULL, **seen = c->labels.n <= SHAPE_MAX ? seen_place(z, c->labels) : &none;
    if (*seen && surely_belongs(z, c->labels, *seen)) {
        (*seen)->drop_name |= c->drop_name;
        return *seen;
    }
    labels_project_bytes(&z->key, c->labels, &n->u.aggregate.grouping, !n->u.aggregate.without);
    return *seen = (g = group_find(z, c)) ? g : group_make(z, c, grouping_labels(z, c->labels));
}

static bool fold_histogram(struct folding *z, struct group *g, size_t i, const struct column *c)
{
    struct eval *ev = z->ev;
    if (z->op == AGG_COUNT || z->op == AGG_GROUP) {
        g->a[i] = z->op == AGG_COUNT ? g->a[i] + 1 : 1;
    } else if (z->op == AGG_SUM || z->op == AGG_AVG) {
        if (!g->totals && !(g->totals = eval_alloc(ev, z->f->n, sizeof(struct histogram_total *))))
            return false;
        if (!g->totals[i])
            g->totals[i] = ARENA_NEW(ev->a, struct histogram_total);
        bool failed = g->totals[i]->failed;
        histogram_total_add(ev, g->totals[i], c->h[i], z->op == AGG_AVG);
        if (g->totals[i]->failed != failed)
            note_mixed_schemas(ev, z->node->u.aggregate.expr->start, metric_name(c->labels));
    } else {
        z->histograms_ignored = true;
        return true;
    }
    g->kind[i] |= 2;
    return true;
}

/* Floats in every cell, and the group has floats in every cell: the loop without questions. */
static void fold_sum_dense(struct group *g, const struct column *c, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        double x = c->v[i], s = g->a[i], t = s + x;
        bool larger = fabs(s) >= fabs(x);
        double high = larger ? s : x, low = larger ? x : s;
        g->b[i] = isinf(t) ? 0 : g->b[i] + ((high - t) + low);
        g->a[i] = t;
    }
}
static bool all_are(const uint8_t *p, size_t n, uint8_t value)
{
    return n == 0 || (p[0] == value && memcmp(p, p + 1, n - 1) == 0);
}
static void fold_sum(struct group *g, const struct column *c, size_t n)
{
    if (n > 1 && all_are(c->kind, n, CELL_FLOAT)) {
        if (all_are(g->kind, n, 1)) {
            fold_sum_dense(g, c, n);
            return;
        }
        if (all_are(g->kind, n, 0)) {
            memcpy(g->a, c->v, n * sizeof *g->a);
            memset(g->kind, 1, n);
            return;
        }
    }
    for (size_t i = 0; i < n; i++) {
        if (c->kind[i] != CELL_FLOAT)
            continue;
        if (!(g->kind[i] & 1)) {
            g->a[i] = c->v[i];
        } else {
            struct kahan k = { g->a[i], g->b[i] };
            kahan_add(&k, c->v[i]);
            g->a[i] = k.sum;
            g->b[i] = k.c;
        }
        g->kind[i] |= 1;
    }
}
static void fold_extreme(struct group *g, const struct column *c, size_t n, bool max)
{
    for (size_t i = 0; i < n; i++) {
        if (c->kind[i] != CELL_FLOAT)
            continue;
        double v = c->v[i], old = g->a[i];
        if (!(g->kind[i] & 1) || (max ? v > old : v < old) || isnan(old))
            g->a[i] = v;
        g->kind[i] |= 1;
    }
}
static void fold_spread(struct group *g, const struct column *c, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (c->kind[i] != CELL_FLOAT)
            continue;
        double v = c->v[i];
        if (!(g->kind[i] & 1)) {
            g->a[i] = v;
            g->b[i] = isnan(v) || isinf(v) ? F64_NAN : 0;
            g->n[i] = 1;
        } else {
            g->n[i]++;
            double d = v - g->a[i];
            g->a[i] += d / g->n[i];
            g->b[i] += d * (v - g->a[i]);
        }
        g->kind[i] |= 1;
    }
}
/* All values of a step have to be seen together. */
static bool fold_quantile(struct folding *z, struct group *g, const struct column *c, size_t n)
{
    size_t floats = 0;
    for (size_t i = 0; i < n; i++) {
        floats += c->kind[i] == CELL_FLOAT;
        g->kind[i] |= c->kind[i] == CELL_FLOAT;
    }
    return floats == 0 || vector_add(z->ev, &g->members, column_keep(z->ev, c, n));
}
static bool quantile_at(struct folding *z, const struct group *g, size_t i, double q, double *out)
{
    size_t n = 0;
    if (g->members.n > z->values_capacity) {
        z->values_capacity = g->members.n;
        if (!(z->values = eval_alloc(z->ev, z->values_capacity, sizeof *z->values)))
            return false;
    }
    for (size_t k = 0; k < g->members.n; k++)
        if (g->members.v[k]->kind[i] == CELL_FLOAT)
            z->values[n++] = g->members.v[k]->v[i];
    *out = math_quantile(q, z->values, n);
    return true;
}
static void fold_others(struct folding *z, struct group *g, const struct column *c, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (c->kind[i] != CELL_FLOAT)
            continue;
        if (z->op == AGG_COUNT)
            g->a[i]++;
        else if (z->op == AGG_GROUP)
            g->a[i] = 1;
        else
            average_add(&g->avg[i], c->v[i]);
        g->kind[i] |= 1;
    }
}

static bool fold_one(void *arg, struct column *c)
{
    struct folding *z = arg;
    struct group *g = group_of(z, c);
    size_t n = z->f->n;
    if (!g)
        return false;
    for (size_t i = 0; c->h && i < n; i++)
        if (c->kind[i] == CELL_HISTOGRAM && !fold_histogram(z, g, i, c))
            return false;
    if (z->op == AGG_SUM)
        fold_sum(g, c, n);
    else if (z->op == AGG_MIN || z->op == AGG_MAX)
        fold_extreme(g, c, n, z->op == AGG_MAX);
    else if (z->op == AGG_STDDEV || z->op == AGG_STDVAR)
        fold_spread(g, c, n);
    else if (z->op == AGG_QUANTILE)
        return fold_quantile(z, g, c, n);
    else
        fold_others(z, g, c, n);
    return true;
}

/* ---- count_values ---- */

static bool count_value(struct folding *z, const struct column *c, size_t i, struct labels base)
{
    struct buf text = { 0 };
    if (c->kind[i] == CELL_HISTOGRAM)
        float_histogram_write(&text, c->h[i]);
    else
        num_write_f64(&text, c->v[i], 'f', -1);
    struct labels ls = labels_set(z->ev, base, z->label, arena_str_take(z->ev->a, &text));
    struct column marks = { .drop_name = false };
    labels_bytes_buf(&z->key, ls);
    struct group *g = group_find(z, &marks);
    if (!g && !(g = group_make(z, &marks, ls)))
        return false;
    g->a[i]++;
    g->kind[i] |= 1;
    return true;
}
static bool count_values_one(void *arg, struct column *c)
{
    struct folding *z = arg;
    struct labels base = grouping_labels(z, c->labels);
    for (size_t i = 0; i < z->f->n; i++)
        if (c->kind[i] != CELL_NONE && !count_value(z, c, i, base))
            return false;
    return true;
}

/* ---- results ---- */

static bool finish_histogram(struct folding *z, struct group *g, size_t i, struct column *out)
{
    struct eval *ev = z->ev;
    uint32_t at = z->node->u.aggregate.expr->start;
    struct histogram_total *t = g->totals[i];
    if (g->kind[i] & 1) {
        note_warning(ev, at, "encountered a mix of histograms and floats for aggregation");
        return true;
    }
    if (t->failed)
        return true;
    if (t->seen_reset && t->seen_no_reset)
        note_warning(ev, at, "conflicting counter resets during histogram aggregation");
    if (t->reconciled)
        note_info(ev, at, "mismatched custom buckets were reconciled during aggregation");
    return column_set_histogram(ev, out, z->f->n, i,
                                histogram_total_value(ev, t, z->op == AGG_AVG));
}

static double finish_float(struct folding *z, struct group *g, size_t i)
{
    if (z->op == AGG_SUM)
        return g->a[i] + g->b[i];
    if (z->op == AGG_AVG)
        return average_value(&g->avg[i]);
    if (z->op == AGG_STDVAR)
        return g->b[i] / g->n[i];
    return z->op == AGG_STDDEV ? sqrt(g->b[i] / g->n[i]) : g->a[i];
}

static bool finish_groups(struct folding *z, const double *q, column_emit *emit, void *arg)
{
    size_t n = z->f->n;
    struct column *out = z->n ? column_new(z->ev, n) : NULL;
    for (size_t k = 0; k < z->n; k++) {
        struct group *g = z->groups[k];
        if (!out || !eval_poll(z->ev))
            return false;
        column_clear(out, n);
        out->labels = g->labels;
        out->drop_name = g->drop_name;
        for (size_t i = 0; i < n; i++) {
            if (g->totals && g->totals[i]) {
                if (!finish_histogram(z, g, i, out))
                    return false;
            } else if (g->kind[i]) {
                double v;
                if (z->op != AGG_QUANTILE)
                    v = finish_float(z, g, i);
                else if (!quantile_at(z, g, i, q[i], &v))
                    return false;
                column_set(out, i, v);
            }
        }
        size_t cost = column_cost(out, n);
        if (cost && (!eval_count(z->ev, cost) || !emit(arg, out)))
            return false;
    }
    return true;
}

/* One warning for NaN, one for the largest above 1, one for the smallest below 0. */
static void warn_quantiles(struct eval *ev, const double *q, size_t n, uint32_t at)
{
    double lo = 0, hi = 1;
    bool nan = false;
    for (size_t i = 0; i < n; i++) {
        nan |= isnan(q[i]);
        lo = q[i] < lo ? q[i] : lo;
        hi = q[i] > hi ? q[i] : hi;
    }
    note_bad_quantile(ev, at, nan ? F64_NAN : 0);
    note_bad_quantile(ev, at, hi);
    note_bad_quantile(ev, at, lo);
}

bool aggregate_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                    column_emit *emit, void *arg)
{
    struct folding z = { .ev = ev, .f = f, .node = n, .op = n->u.aggregate.op };
    double *q = NULL;
    size_t before = ev->samples;
    const struct promql_node *param = n->u.aggregate.param;
    if (z.op == AGG_QUANTILE) {
        if (!(q = eval_scalar_new(ev, f, param)))
            return false;
        warn_quantiles(ev, q, f->n, param->start);
    }
    if (z.op == AGG_COUNT_VALUES) {
        z.label = promql_unparen(param)->u.string.value;
        if (!label_name_is_utf8(z.label))
            return eval_fail(ev, "invalid label name %s", note_quoted(ev, z.label));
    }
    column_emit *take = z.op == AGG_COUNT_VALUES ? count_values_one : fold_one;
    bool ok =
        (z.op == AGG_QUANTILE ? eval_vector : eval_passing)(ev, f, n->u.aggregate.expr, take, &z);
    eval_uncount(ev, before);
    if (ok && z.histograms_ignored)
        note_info(ev, n->u.aggregate.expr->start, "ignored histogram in %.*s aggregation",
                  STR_ARG(promql_aggregation_text(z.op)));
    ok = ok && finish_groups(&z, q, emit, arg);
    map_deinit(&z.by_labels);
    buf_deinit(&z.key);
    return ok;
}
