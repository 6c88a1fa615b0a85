/* Computes the result of the root expression. A matrix is sorted by labels. An instant vector stays
 * in evaluation order. */
#include "promql/eval_int.h"

#include "base/mem.h"

#include <stdlib.h>

struct result_builder {
    struct eval *ev;
    const struct frame *f;
    struct promql_result *r;
    size_t capacity;
};

static struct promql_series *series_add(struct result_builder *z)
{
    struct promql_result *r = z->r;
    r->series = eval_grow(z->ev, r->series, r->n, &z->capacity, sizeof *r->series);
    return r->series ? &r->series[r->n++] : NULL;
}

static int series_order(const void *a, const void *b)
{
    const struct promql_series *x = a, *y = b;
    return labels_cmp_prometheus(x->labels, y->labels);
}

static void sort_series(struct promql_result *r)
{
    mem_sort(r->series, r->n, sizeof *r->series, series_order);
}

/* The state for returning the raw samples of a range selector or subquery. */
struct raw_range {
    struct result_builder *z;
    const struct promql_node *node;
    int64_t from, to;
};

/* Appends the samples of one series that lie in the range to the result. */
static bool add_raw_series(void *arg, const struct range_series *s)
{
    struct raw_range *raw = arg;
    struct result_builder *z = raw->z;
    struct eval *ev = z->ev;
    size_t a = 0, c = 0; /* The range excludes its start. No samples after its end were read. */
    const struct promql_time_modifiers *p = range_modifiers(raw->node);
    struct promql_series out = { .labels = s->drop_name ? labels_without_name(ev, s->labels)
                                                        : s->labels };
    out.labels = labels_copy(ev->a, out.labels);

    int64_t *t = NULL;
    double *v = NULL;
    struct float_histogram **h = NULL;
    if (p->anchored || p->smoothed) {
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
        while (a < s->n && s->t[a] <= raw->from)
            a++;
        while (c < s->hn && s->ht[c] <= raw->from)
            c++;

        out.n = s->n - a;
        out.hn = s->hn - c;
        t = eval_alloc(ev, out.n + out.hn, sizeof *t);
        v = eval_alloc(ev, out.n, sizeof *v);
        h = eval_alloc(ev, out.hn, sizeof(struct float_histogram *));
        if (!t || !v || !h)
            return false;

        if (out.n) {
            memcpy(t, s->t + a, out.n * sizeof *t);
            memcpy(v, s->v + a, out.n * sizeof *v);
        }
        for (size_t i = 0; i < out.hn; i++) {
            t[out.n + i] = s->ht[c + i];
            h[i] = histogram_clone(ev->a, s->h[c + i]);
        }
        out.t = t;
        out.v = v;
        out.ht = t + out.n;
        out.h = (const struct float_histogram *const *)h;
    }

    if (out.n + out.hn == 0)
        return true;
    struct promql_series *slot = series_add(z);
    if (!slot)
        return false;
    *slot = out;
    ev->samples_total += out.n + out.hn;
    return eval_count(ev, out.n + out.hn);
}

/* Merges the series of subquery n that became equal when their names were removed. */
static bool merge_subquery_series(struct result_builder *z, const struct promql_node *n)
{
    struct frame sub;
    struct packer p;
    subquery_frame(z->ev, z->f, n, &sub);
    eval_uncount(z->ev, 0);

    bool ok = packer_init(&p, z->ev, &sub);
    for (size_t i = 0; i < z->r->n && ok; i++)
        ok = packer_add_series(&p, &z->r->series[i], sub.n);
    ok = ok && packer_finish(&p, &z->r->series, &z->r->n);
    packer_deinit(&p);
    return ok;
}

static bool run_matrix(struct result_builder *z, const struct promql_node *n)
{
    int64_t end = modified_time(z->f, range_modifiers(n), 0);
    struct raw_range raw = { z, n, end - range_length(n), end };
    if (!range_each(z->ev, z->f, n, add_raw_series, &raw))
        return false;

    sort_series(z->r);
    return n->kind == NODE_MATRIX || !z->ev->delayed || merge_subquery_series(z, n);
}

static bool pack_scalar(struct eval *ev, const struct promql_node *root, struct packer *p,
                        struct promql_result *r)
{
    struct column *c = column_new(ev, p->frame->n);
    if (!c || !eval_scalar(ev, p->frame, root, c->v))
        return false;
    r->scalar = c->v[0];
    memset(c->kind, CELL_FLOAT, p->frame->n);
    return !ev->run->is_range ||
           (packer_add(p, c, 0, p->frame->n) && packer_finish(p, &r->series, &r->n));
}

/* Returns whether the evaluator of n never emits two columns with equal labels. */
static bool emits_distinct_labels(const struct eval *ev, const struct promql_node *n,
                                  const struct frame *f)
{
    if (n->kind == NODE_SELECTOR)
        return true;
    if (n->kind == NODE_AGGREGATE)
        return !ev->delayed && !promql_aggregation_selects(n->u.aggregate.op);

    /* Vector matching enforces E2, which is sufficient if there is only one step. */
    return n->kind == NODE_BINARY && !ev->delayed && f->n == 1 &&
           !promql_op_is_set(n->u.binary.op) && n->u.binary.l->type == PROMQL_VECTOR &&
           n->u.binary.r->type == PROMQL_VECTOR;
}

static bool pack_vector(struct eval *ev, const struct promql_node *root, struct packer *p,
                        struct promql_result *r)
{
    const struct str key = result_cache_key(ev, root, p->frame);
    size_t reused = 0;
    p->distinct = emits_distinct_labels(ev, promql_unparen(root), p->frame);
    if ((key.n && !result_cache_load(ev, key, root, p, &reused)) ||
        (reused < p->frame->n && !eval_packed(ev, root, p, reused)) ||
        !packer_finish(p, &r->series, &r->n))
        return false;

    if (ev->run->is_range)
        sort_series(r);
    if (key.n && reused < p->frame->n)
        result_cache_store(ev, key, p->frame, r);
    return true;
}

bool result_of_root(struct eval *ev, const struct promql_node *root, const struct frame *f,
                    struct promql_result *r)
{
    const struct promql_node *n = promql_unparen(root);
    r->type = ev->run->is_range ? PROMQL_MATRIX : root->type;
    r->t = ev->run->start_ms;

    if (root->type == PROMQL_STRING) {
        r->string = arena_str(ev->a, n->u.string.value);
        return true;
    }
    if (root->type == PROMQL_MATRIX)
        return run_matrix(&(struct result_builder){ .ev = ev, .f = f, .r = r }, n);

    struct packer p;
    bool ok = packer_init(&p, ev, f);
    p.is_result = true;
    ok = ok && (root->type == PROMQL_SCALAR ? pack_scalar : pack_vector)(ev, root, &p, r);
    packer_deinit(&p);
    return ok;
}
