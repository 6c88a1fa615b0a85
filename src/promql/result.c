/* Converts the columns of the root expression into the series of the result.
 *
 * Conversion removes the names that were marked for removal, copies the labels out of the querier,
 * packs the samples, and merges series with equal labels (invariant E2 in eval_int.h). Each column
 * is discarded after conversion, so a sparse result needs memory only for its samples, regardless
 * of the number of steps.
 *
 * A matrix is sorted by labels. An instant vector stays in evaluation order. */
#include "promql/eval_int.h"

#include "base/mem.h"

#include <stdlib.h>

struct result_builder {
    struct eval *ev;
    const struct frame *f;
    struct promql_result *r;
    size_t capacity;
    int64_t *times;  /* All step times, shared by series without gaps. */
    bool distinct;   /* The root cannot emit equal label sets. */
    struct map seen; /* The label sets of an instant query so far. */
    struct buf key;
};

static struct promql_series *series_add(struct result_builder *z)
{
    struct promql_result *r = z->r;
    r->series = eval_grow(z->ev, r->series, r->n, &z->capacity, sizeof *r->series);
    return r->series ? &r->series[r->n++] : NULL;
}

/* Copies the non-empty cells of c into s, whose sample counts are already set. */
static bool pack_with_gaps(struct result_builder *z, const struct column *c,
                           struct promql_series *s)
{
    size_t n = z->f->n;
    int64_t *t = eval_alloc(z->ev, s->n + s->hn, sizeof *t);
    double *v = eval_alloc(z->ev, s->n, sizeof *v);
    const struct float_histogram **h = eval_alloc(z->ev, s->hn, sizeof *h);
    if (!t || !v || !h)
        return false;

    s->t = t;
    s->v = v;
    s->ht = t + s->n;
    s->h = h;
    for (size_t i = 0, a = 0, b = 0; i < n; i++) {
        if (c->kind[i] == CELL_FLOAT) {
            t[a] = z->times[i];
            v[a++] = c->v[i];
        } else if (c->kind[i] == CELL_HISTOGRAM) {
            t[s->n + b] = z->times[i];
            h[b++] = c->h[i];
        }
    }
    return true;
}

/* Appends one column of the root to the result. */
static bool finish_column(void *arg, struct column *c)
{
    struct result_builder *z = arg;
    struct eval *ev = z->ev;
    size_t n = z->f->n, floats = 0, histograms = 0;
    if (c->drop_name)
        c->labels = labels_without_name(ev, c->labels);

    if (!z->distinct && !ev->run->is_range) {
        labels_bytes_buf(&z->key, c->labels);
        if (map_get(&z->seen, buf_view(&z->key)))
            return eval_collision(ev);
        map_put(&z->seen, arena_str(ev->a, buf_view(&z->key)), z);
    }

    for (size_t i = 0; i < n; i++) {
        floats += c->kind[i] == CELL_FLOAT;
        histograms += c->kind[i] == CELL_HISTOGRAM;
    }
    if (floats + histograms == 0)
        return true;

    struct promql_series *s = series_add(z);
    if (!s)
        return false;
    *s = (struct promql_series){ .labels = labels_copy(ev->a, c->labels),
                                 .n = floats,
                                 .hn = histograms };

    if (floats < n)
        return pack_with_gaps(z, c, s);
    double *v = eval_alloc(ev, n, sizeof *v);
    if (!v)
        return false;
    memcpy(v, c->v, n * sizeof *v);
    s->t = z->times;
    s->v = v;
    return true;
}

static int series_order(const void *a, const void *b)
{
    const struct promql_series *x = a, *y = b;
    return labels_cmp_prometheus(x->labels, y->labels);
}

/* Merges y into x in time order. Fails if both have a sample at the same timestamp. */
static bool merge_series(struct result_builder *z, struct promql_series *x,
                         const struct promql_series *y)
{
    struct eval *ev = z->ev;
    size_t n = x->n + y->n, hn = x->hn + y->hn, a = 0, b = 0;
    int64_t *t = eval_alloc(ev, n + hn, sizeof *t);
    double *v = eval_alloc(ev, n, sizeof *v);
    const struct float_histogram **h = eval_alloc(ev, hn, sizeof *h);
    if (!t || !v || !h)
        return false;

    for (size_t i = 0; i < n; i++) {
        bool first = b == y->n || (a < x->n && x->t[a] < y->t[b]);
        t[i] = first ? x->t[a] : y->t[b];
        v[i] = first ? x->v[a] : y->v[b];
        *(first ? &a : &b) += 1;
    }

    a = b = 0;
    for (size_t i = 0; i < hn; i++) {
        bool first = b == y->hn || (a < x->hn && x->ht[a] < y->ht[b]);
        t[n + i] = first ? x->ht[a] : y->ht[b];
        h[i] = first ? x->h[a] : y->h[b];
        *(first ? &a : &b) += 1;
    }

    *x = (struct promql_series){
        .labels = x->labels, .t = t, .v = v, .n = n, .ht = t + n, .h = h, .hn = hn
    };

    for (size_t i = 1; i < n; i++)
        if (t[i] == t[i - 1])
            return eval_collision(ev);
    for (size_t i = 0, k = 0; i < hn; i++) {
        while (k < n && t[k] < t[n + i])
            k++;
        if ((i && t[n + i] == t[n + i - 1]) || (k < n && t[k] == t[n + i]))
            return eval_collision(ev);
    }
    return true;
}

static bool sort_and_merge(struct result_builder *z)
{
    struct promql_result *r = z->r;
    size_t kept = 0;
    mem_sort(r->series, r->n, sizeof *r->series, series_order);
    for (size_t i = 0; i < r->n && !z->distinct; i++) {
        if (kept && labels_eq(r->series[kept - 1].labels, r->series[i].labels)) {
            if (!merge_series(z, &r->series[kept - 1], &r->series[i]))
                return false;
        } else {
            r->series[kept++] = r->series[i];
        }
    }
    r->n = z->distinct ? r->n : kept;
    return true;
}

static bool finish_start(struct result_builder *z)
{
    z->times = eval_alloc(z->ev, z->f->n, sizeof *z->times);
    for (size_t i = 0; z->times && i < z->f->n; i++)
        z->times[i] = frame_time(z->f, i);
    return z->times != NULL;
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
            h[i] = histogram_clone(ev, s->h[c + i]);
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

static bool run_matrix(struct result_builder *z, const struct promql_node *n)
{
    int64_t r = modified_time(z->f, range_modifiers(n), 0);
    struct raw_range raw = { z, n, r - range_length(n), r };
    return range_each(z->ev, z->f, n, add_raw_series, &raw) && sort_and_merge(z);
}

static bool run_scalar(struct result_builder *z, const struct promql_node *root)
{
    struct eval *ev = z->ev;
    struct column *c = column_new(ev, z->f->n);
    if (!c || !eval_scalar(ev, z->f, root, c->v))
        return false;
    z->r->scalar = c->v[0];

    if (!ev->run->is_range)
        return true;
    memset(c->kind, CELL_FLOAT, z->f->n);
    return finish_start(z) && finish_column(z, c);
}

bool result_of_root(struct eval *ev, const struct promql_node *root, const struct frame *f,
                    struct promql_result *r)
{
    const struct promql_node *n = promql_unparen(root);
    struct result_builder z = { .ev = ev, .f = f, .r = r };
    bool makes_groups = n->kind == NODE_AGGREGATE && !promql_aggregation_selects(n->u.aggregate.op);
    z.distinct = n->kind == NODE_SELECTOR || (makes_groups && !ev->delayed);

    r->type = ev->run->is_range ? PROMQL_MATRIX : root->type;
    r->t = ev->run->start_ms;

    if (root->type == PROMQL_STRING) {
        r->string = arena_str(ev->a, n->u.string.value);
        return true;
    }
    if (root->type == PROMQL_MATRIX)
        return run_matrix(&z, n);
    if (root->type == PROMQL_SCALAR)
        return run_scalar(&z, root);

    bool ok = finish_start(&z) && eval_streaming(ev, f, root, finish_column, &z) &&
              (!ev->run->is_range || sort_and_merge(&z));
    map_deinit(&z.seen);
    buf_deinit(&z.key);
    return ok;
}
