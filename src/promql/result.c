/* Computes the result of the root expression. A matrix is sorted by labels. An instant vector stays
 * in evaluation order. */
#include "promql/eval_int.h"

#include "base/mem.h"

#include <stdlib.h>

struct result_builder {
    struct eval *ev;
    const struct frame *frame;
    struct promql_result *result;
    size_t capacity;
};

static struct promql_series *series_add(struct result_builder *builder)
{
    struct promql_result *result = builder->result;
    result->series = eval_grow(builder->ev, result->series, result->n, &builder->capacity,
                               sizeof *result->series);
    return result->series ? &result->series[result->n++] : NULL;
}

static int series_order(const void *a, const void *b)
{
    const struct promql_series *x = a, *y = b;
    return labels_cmp_prometheus(x->labels, y->labels);
}

static void sort_series(struct promql_result *result)
{
    mem_sort(result->series, result->n, sizeof *result->series, series_order);
}

/* The state for returning the raw samples of a range selector or subquery. */
struct raw_range {
    struct result_builder *builder;
    const struct promql_node *node;
    int64_t from, to;
};

/* Appends the samples of one series that lie in the range to the result. */
static bool add_raw_series(void *arg, const struct range_series *s)
{
    struct raw_range *raw = arg;
    struct result_builder *builder = raw->builder;
    struct eval *ev = builder->ev;
    const struct promql_time_modifiers *modifiers = range_modifiers(raw->node);
    struct promql_series out = { .labels = s->drop_name ? eval_labels_without_name(ev, s->labels)
                                                        : s->labels };
    out.labels = labels_copy(ev->arena, out.labels);

    int64_t *t = NULL;
    double *v = NULL;
    struct float_histogram **h = NULL;
    if (modifiers->anchored || modifiers->smoothed) {
        struct window w = { .t = s->t,
                            .v = s->v,
                            .n = s->n,
                            .ht = s->ht,
                            .h = s->h,
                            .hn = s->hn,
                            .start = raw->from,
                            .end = raw->to };
        if (!extended_matrix(ev, raw->node, &w, &t, &v, &out.n))
            return false;
        out.t = t;
        out.v = v;
    } else {
        /* The range excludes its start. No samples after its end were read. */
        size_t first_float = 0, first_histogram = 0;
        while (first_float < s->n && s->t[first_float] <= raw->from)
            first_float++;
        while (first_histogram < s->hn && s->ht[first_histogram] <= raw->from)
            first_histogram++;

        out.n = s->n - first_float;
        out.hn = s->hn - first_histogram;
        t = eval_alloc(ev, out.n + out.hn, sizeof *t);
        v = eval_alloc(ev, out.n, sizeof *v);
        h = eval_alloc(ev, out.hn, sizeof(struct float_histogram *));
        if (!t || !v || !h)
            return false;

        if (out.n) {
            memcpy(t, s->t + first_float, out.n * sizeof *t);
            memcpy(v, s->v + first_float, out.n * sizeof *v);
        }
        for (size_t i = 0; i < out.hn; i++) {
            t[out.n + i] = s->ht[first_histogram + i];
            h[i] = eval_clone_histogram(ev->arena, s->h[first_histogram + i]);
        }
        out.t = t;
        out.v = v;
        out.ht = t + out.n;
        out.h = (const struct float_histogram *const *)h;
    }

    if (out.n + out.hn == 0)
        return true;
    struct promql_series *slot = series_add(builder);
    if (!slot)
        return false;
    *slot = out;
    ev->samples.read += out.n + out.hn;
    return eval_count(ev, out.n + out.hn);
}

/* Merges the series of subquery node that became equal when their names were removed. */
static bool merge_subquery_series(struct result_builder *builder, const struct promql_node *node)
{
    struct frame sub;
    struct packer packer;
    plan_subquery_frame(builder->ev, builder->frame, node, &sub);
    /* packer_add_series() counts the samples again. */
    eval_uncount(builder->ev, 0);

    bool ok = packer_init(&packer, builder->ev, &sub);
    for (size_t i = 0; i < builder->result->n && ok; i++)
        ok = packer_add_series(&packer, &builder->result->series[i], sub.n);
    ok = ok && packer_finish(&packer, &builder->result->series, &builder->result->n);
    packer_deinit(&packer);
    return ok;
}

static bool run_matrix(struct result_builder *builder, const struct promql_node *node)
{
    int64_t end = modified_time(builder->frame, range_modifiers(node), 0);
    struct raw_range raw = { builder, node, end - range_length(node), end };
    if (!range_each(builder->ev, builder->frame, node, add_raw_series, &raw))
        return false;

    sort_series(builder->result);
    return node->kind == NODE_MATRIX || !builder->ev->delays_name_removal ||
           merge_subquery_series(builder, node);
}

static bool pack_scalar(struct eval *ev, const struct promql_node *root, struct packer *packer,
                        struct promql_result *result)
{
    struct column *column = column_new(ev, packer->frame->n);
    if (!column || !eval_scalar(ev, packer->frame, root, column->v))
        return false;
    result->scalar = column->v[0];
    memset(column->kind, CELL_FLOAT, packer->frame->n);
    return !ev->run->is_range || (packer_add(packer, column, 0, packer->frame->n) &&
                                  packer_finish(packer, &result->series, &result->n));
}

/* Returns whether the evaluator of the node never emits two columns with equal labels. */
static bool emits_distinct_labels(const struct eval *ev, const struct promql_node *node,
                                  const struct frame *frame)
{
    if (node->kind == NODE_SELECTOR)
        return true;
    if (node->kind == NODE_AGGREGATE)
        return !ev->delays_name_removal && !promql_aggregation_selects(node->u.aggregate.op);

    /* Vector matching enforces E2, which is sufficient if there is only one step. */
    return node->kind == NODE_BINARY && !ev->delays_name_removal && frame->n == 1 &&
           !promql_op_is_set(node->u.binary.op) && node->u.binary.lhs->type == PROMQL_VECTOR &&
           node->u.binary.rhs->type == PROMQL_VECTOR;
}

/* Takes the first steps from the result cache where possible, and evaluates the others. */
static bool pack_vector(struct eval *ev, const struct promql_node *root, struct packer *packer,
                        struct promql_result *result)
{
    const struct str key = result_cache_key(ev, root, packer->frame);
    size_t reused = 0;
    packer->distinct = emits_distinct_labels(ev, promql_unparen(root), packer->frame);
    if (key.n && !result_cache_load(ev, key, root, packer, &reused))
        return false;
    if (reused < packer->frame->n && !eval_packed(ev, root, packer, reused))
        return false;
    if (!packer_finish(packer, &result->series, &result->n))
        return false;

    if (ev->run->is_range)
        sort_series(result);
    if (key.n && reused < packer->frame->n)
        result_cache_store(ev, key, packer->frame, result);
    return true;
}

bool result_of_root(struct eval *ev, const struct promql_node *root, const struct frame *frame,
                    struct promql_result *result)
{
    const struct promql_node *node = promql_unparen(root);
    result->type = ev->run->is_range ? PROMQL_MATRIX : root->type;
    result->t = ev->run->start_ms;

    if (root->type == PROMQL_STRING) {
        result->string = arena_str(ev->arena, node->u.string.value);
        return true;
    }
    if (root->type == PROMQL_MATRIX)
        return run_matrix(&(struct result_builder){ .ev = ev, .frame = frame, .result = result },
                          node);

    struct packer packer;
    bool ok = packer_init(&packer, ev, frame);
    packer.is_result = true;
    if (ok)
        ok = root->type == PROMQL_SCALAR ? pack_scalar(ev, root, &packer, result)
                                         : pack_vector(ev, root, &packer, result);
    packer_deinit(&packer);
    return ok;
}
