/* Aggregations that combine their inputs: sum, avg, count, min, max, group, stddev, stdvar,
 * quantile and count_values.
 *
 * Each series is added to its group as it arrives and is then discarded, so memory use is one
 * accumulator per group and step. quantile is the exception: it retains its columns because it
 * needs all values of a step together. count_values forms its groups from the sample values.
 *
 * Groups are emitted in order of first appearance. Every group has received at least one sample. */
#include "promql/eval_int.h"

#include "base/num.h"
#include "base/utf8.h"

#include <math.h>

struct group {
    struct labels labels;
    bool drop_name;
    uint8_t *kind; /* Per step: bit 0 is set after a float, bit 1 after a histogram. */

    /* Per-step accumulators. For sum, a is the sum and b its compensation. For stddev and stdvar,
     * a, b and n are the mean, M2 and count of Welford's algorithm (1962). min, max, count and
     * group use only a. */
    double *a, *b, *n;
    struct average *avg;
    struct histogram_total **totals;
    struct vector members; /* The input columns, for quantile. */
};

struct aggregation_state {
    struct eval *ev;
    const struct frame *f;
    const struct promql_node *node;
    enum promql_aggregation op;
    struct label_filter grouping;
    struct label_index by_labels;
    struct group **groups;
    size_t n, capacity;
    struct str label; /* The output label of count_values. */
    double *values;   /* The values of one step, for quantile. */
    size_t values_capacity;
    bool histograms_ignored;
};

/* Creates a group with the accumulators that the operation needs. */
static struct group *group_make(struct aggregation_state *z, const struct column *c,
                                struct labels labels)
{
    struct eval *ev = z->ev;
    struct group *g = ARENA_NEW(ev->a, struct group);
    g->labels = labels;
    g->drop_name = c->drop_name;

    size_t n = z->f->n;
    bool needs_extra_arrays = z->op == AGG_SUM || z->op == AGG_STDDEV || z->op == AGG_STDVAR;
    if (!(g->kind = eval_alloc(ev, n, 1)))
        return NULL;
    if (z->op == AGG_AVG) {
        if (!(g->avg = eval_alloc(ev, n, sizeof *g->avg)))
            return NULL;
    } else if (z->op != AGG_QUANTILE && !(g->a = eval_alloc(ev, n, sizeof *g->a))) {
        return NULL;
    }
    if (needs_extra_arrays &&
        (!(g->b = eval_alloc(ev, n, sizeof *g->b)) || !(g->n = eval_alloc(ev, n, sizeof *g->n))))
        return NULL;

    if (!(z->groups = eval_grow(ev, z->groups, z->n, &z->capacity, sizeof(struct group *))))
        return NULL;
    z->groups[z->n++] = g;
    return g;
}

static struct labels grouping_labels(struct aggregation_state *z, struct labels ls)
{
    const struct promql_node *n = z->node;
    if (!n->u.aggregate.without && n->u.aggregate.grouping.n == 0)
        return (struct labels){ NULL, 0 };
    return labels_project(z->ev, ls, &n->u.aggregate.grouping, !n->u.aggregate.without);
}

static bool is_grouping_label(const void *arg, struct str name)
{
    const struct promql_node *n = arg;
    return label_is_projected(name, &n->u.aggregate.grouping, !n->u.aggregate.without);
}

/* Finds or creates the group of c, which inherits its drop_name flag. */
static struct group *group_of(struct aggregation_state *z, const struct column *c)
{
    const struct promql_node *n = z->node;
    struct group *g;
    if (!n->u.aggregate.without && n->u.aggregate.grouping.n == 0) {
        g = z->n ? z->groups[0] : group_make(z, c, (struct labels){ NULL, 0 });
    } else {
        struct label_entry *entry =
            label_filter_lookup(z->ev, &z->grouping, &z->by_labels, c->labels, true);
        g = entry->value ? entry->value : (entry->value = group_make(z, c, entry->labels));
    }

    if (g)
        g->drop_name |= c->drop_name;
    return g;
}

/* Adds the histogram at step i to the group, or records that the operation ignores histograms. */
static bool fold_histogram(struct aggregation_state *z, struct group *g, size_t i,
                           const struct column *c)
{
    struct eval *ev = z->ev;
    if (z->op == AGG_COUNT || z->op == AGG_GROUP) {
        g->a[i] = z->op == AGG_COUNT ? g->a[i] + 1 : 1;
    } else if (z->op == AGG_SUM || z->op == AGG_AVG) {
        if (!g->totals && !(g->totals = eval_alloc(ev, z->f->n, sizeof(struct histogram_total *))))
            return false;
        const size_t used_before = ev->a->used_bytes;
        if (!g->totals[i])
            g->totals[i] = ARENA_NEW(ev->a, struct histogram_total);
        bool failed = g->totals[i]->failed;
        histogram_total_add(ev, ev->a, g->totals[i], c->h[i], z->op == AGG_AVG);
        if (!slice_count_bytes(ev, ev->a->used_bytes - used_before))
            return false;
        if (g->totals[i]->failed != failed)
            annotate_mixed_schemas(ev, z->node->u.aggregate.expr->start, metric_name(c->labels));
    } else {
        z->histograms_ignored = true;
        return true;
    }

    g->kind[i] |= 2;
    return true;
}

/* Performs compensated addition without type checks. Both g and c must have a float at every step.
 */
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

/* Updates the mean and the sum of squared deviations with Welford's algorithm. */
static void fold_variance(struct group *g, const struct column *c, size_t n)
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

/* Retains the floats of c, because a quantile needs all values of a step together. */
static bool fold_quantile(struct aggregation_state *z, struct group *g, const struct column *c,
                          size_t n)
{
    size_t floats = 0;
    for (size_t i = 0; i < n; i++) {
        floats += c->kind[i] == CELL_FLOAT;
        g->kind[i] |= c->kind[i] == CELL_FLOAT;
    }
    const struct column values = { .kind = c->kind, .v = c->v };
    return floats == 0 || vector_add(z->ev, &g->members, column_copy(z->ev, &values, n));
}

static bool quantile_at(struct aggregation_state *z, const struct group *g, size_t i, double q,
                        double *out)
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

/* Adds the floats of c for count, group and avg. */
static void fold_others(struct aggregation_state *z, struct group *g, const struct column *c,
                        size_t n)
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

static bool fold_column(void *arg, struct column *c)
{
    struct aggregation_state *z = arg;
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
        fold_variance(g, c, n);
    else if (z->op == AGG_QUANTILE)
        return fold_quantile(z, g, c, n);
    else
        fold_others(z, g, c, n);
    return true;
}

/* ---- count_values ---- */

/* Counts the sample at step i in the group that is labelled with its value. */
static bool count_value(struct aggregation_state *z, const struct column *c, size_t i,
                        struct labels base)
{
    struct buf text = { 0 };
    if (c->kind[i] == CELL_HISTOGRAM)
        float_histogram_write(&text, c->h[i]);
    else
        num_write_f64(&text, c->v[i], 'f', -1);
    struct labels ls =
        labels_set(z->ev, base, z->label, arena_str_take(eval_scratch(z->ev), &text));
    if (z->node->u.aggregate
            .without) /* The clause can name the new label, which is then dropped. */
        ls = grouping_labels(z, ls);
    struct column marks = { .drop_name = false };

    struct label_entry *entry = label_index_get(z->ev, &z->by_labels, ls, NULL);
    if (!entry->value) {
        entry->labels = labels_copy(z->ev->a, ls);
        entry->value = group_make(z, &marks, entry->labels);
    }

    struct group *g = entry->value;
    if (!g)
        return false;
    g->a[i]++;
    g->kind[i] |= 1;
    return true;
}

static bool count_values_one(void *arg, struct column *c)
{
    struct aggregation_state *z = arg;
    struct labels base = grouping_labels(z, c->labels);
    for (size_t i = 0; i < z->f->n; i++)
        if (c->kind[i] != CELL_NONE && !count_value(z, c, i, base))
            return false;
    return true;
}

/* ---- Results ---- */

/* Stores the histogram result of step i, or adds a warning if the inputs were incompatible. */
static bool finish_histogram(struct aggregation_state *z, struct group *g, size_t i,
                             struct column *out)
{
    struct eval *ev = z->ev;
    uint32_t at = z->node->u.aggregate.expr->start;
    struct histogram_total *t = g->totals[i];
    if (g->kind[i] & 1) {
        annotate_warning(ev, at, "encountered a mix of histograms and floats for aggregation");
        return true;
    }
    if (t->failed)
        return true;

    if (t->seen_reset && t->seen_no_reset)
        annotate_warning(ev, at, "conflicting counter resets during histogram aggregation");
    if (t->reconciled)
        annotate_info(ev, at, "mismatched custom buckets were reconciled during aggregation");
    return column_set_histogram(ev, out, z->f->n, i,
                                histogram_total_value(ev, t, z->op == AGG_AVG));
}

static double finish_float(struct aggregation_state *z, struct group *g, size_t i)
{
    if (z->op == AGG_SUM)
        return g->a[i] + g->b[i];
    if (z->op == AGG_AVG)
        return average_value(&g->avg[i]);
    if (z->op == AGG_STDVAR)
        return g->b[i] / g->n[i];
    return z->op == AGG_STDDEV ? sqrt(g->b[i] / g->n[i]) : g->a[i];
}

/* Emits one column per group. q holds the parameter of quantile for each step. */
static bool finish_groups(struct aggregation_state *z, const double *q, column_emit *emit,
                          void *arg)
{
    size_t n = z->f->n;
    struct column *out = z->n ? column_new(z->ev, n) : NULL;
    for (size_t k = 0; k < z->n; k++) {
        struct group *g = z->groups[k];
        if (!out || !eval_next_series(z->ev))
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

/* Adds at most three warnings: for NaN, for the largest q above 1 and for the smallest below 0. */
static void warn_quantiles(struct eval *ev, const double *q, size_t n, uint32_t at)
{
    double lo = 0, hi = 1;
    bool nan = false;
    for (size_t i = 0; i < n; i++) {
        nan |= isnan(q[i]);
        lo = q[i] < lo ? q[i] : lo;
        hi = q[i] > hi ? q[i] : hi;
    }

    annotate_bad_quantile(ev, at, nan ? F64_NAN : 0);
    annotate_bad_quantile(ev, at, hi);
    annotate_bad_quantile(ev, at, lo);
}

bool aggregate_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                    column_emit *emit, void *arg)
{
    struct aggregation_state z = { .grouping = { .keeps = is_grouping_label, .arg = n },
                                   .ev = ev,
                                   .f = f,
                                   .node = n,
                                   .op = n->u.aggregate.op };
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
            return eval_fail(ev, "invalid label name %s", eval_quote(ev, z.label));
    }

    column_emit *accumulate = z.op == AGG_COUNT_VALUES ? count_values_one : fold_column;
    bool ok = eval_vector(ev, f, n->u.aggregate.expr, accumulate, &z);
    eval_uncount(ev, before);

    if (ok && z.histograms_ignored)
        annotate_info(ev, n->u.aggregate.expr->start, "ignored histogram in %.*s aggregation",
                      STR_ARG(promql_aggregation_text(z.op)));
    ok = ok && finish_groups(&z, q, emit, arg);

    label_index_deinit(&z.by_labels);
    return ok;
}
