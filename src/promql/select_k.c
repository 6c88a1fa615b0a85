/* Aggregations that select among their input series: topk, bottomk, limitk and limit_ratio. All
 * inputs are held in memory, because the selection differs between steps.
 *
 * topk and bottomk keep a heap of k candidates per group, with the worst at the root. NaN is the
 * worst value for both. Among equal values, the series that came first wins. */
#include "promql/eval_int.h"

#include "base/num.h"

#include <math.h>
#include <stdlib.h>

#include <xxhash.h>

struct candidate {
    double v;
    size_t series; /* Index in the input. */
};

struct k_group {
    struct candidate *heap;
    size_t n;
    bool is_full; /* A candidate was left out, and best_left_out is set. */
    struct candidate best_left_out;
};

struct selection_state {
    struct eval *ev;
    const struct frame *f;
    const struct promql_node *node;
    struct vector in;
    size_t *group_of_series;
    struct k_group *groups;
    size_t groups_count;
    bool bottom;
};

/* Returns whether a ranks before b. */
static bool ranks_before(const struct selection_state *z, const struct candidate *a,
                         const struct candidate *b)
{
    if (isnan(a->v) || isnan(b->v))
        return isnan(b->v) && !isnan(a->v)   ? true
               : isnan(a->v) && !isnan(b->v) ? false
                                             : a->series < b->series;

    if (a->v != b->v)
        return z->bottom ? a->v < b->v : a->v > b->v;
    return a->series < b->series;
}

static void heap_down(const struct selection_state *z, struct candidate *h, size_t n, size_t i)
{
    for (;;) {
        size_t worst = i, l = 2 * i + 1, r = l + 1;
        if (l < n && ranks_before(z, &h[worst], &h[l]))
            worst = l;
        if (r < n && ranks_before(z, &h[worst], &h[r]))
            worst = r;
        if (worst == i)
            return;
        struct candidate t = h[i];
        h[i] = h[worst];
        h[worst] = t;
        i = worst;
    }
}

/* Adds c to the heap if there is room, or replaces the worst candidate if c is better. */
static void heap_offer(const struct selection_state *z, struct k_group *g, size_t k,
                       struct candidate c)
{
    if (g->n < k) {
        size_t i = g->n++;
        g->heap[i] = c;
        while (i > 0 && ranks_before(z, &g->heap[(i - 1) / 2], &g->heap[i])) {
            struct candidate t = g->heap[i];
            g->heap[i] = g->heap[(i - 1) / 2];
            g->heap[(i - 1) / 2] = t;
            i = (i - 1) / 2;
        }
        return;
    }

    struct candidate left_out = c;
    if (ranks_before(z, &c, &g->heap[0])) {
        left_out = g->heap[0];
        g->heap[0] = c;
        heap_down(z, g->heap, g->n, 0);
    }
    if (!g->is_full || ranks_before(z, &left_out, &g->best_left_out))
        g->best_left_out = left_out;
    g->is_full = true;
}

/* Assigns a group index to each input series. */
static bool form_groups(struct selection_state *z)
{
    struct eval *ev = z->ev;
    const struct promql_node *n = z->node;
    struct map seen = { 0 };
    struct buf key = { 0 };
    z->group_of_series = eval_alloc(ev, z->in.n, sizeof *z->group_of_series);
    if (!z->group_of_series)
        return false;

    for (size_t s = 0; s < z->in.n; s++) {
        labels_project_bytes(&key, z->in.v[s]->labels, &n->u.aggregate.grouping,
                             !n->u.aggregate.without);
        uintptr_t g = (uintptr_t)map_get(&seen, buf_view(&key));
        if (!g) {
            g = ++z->groups_count;
            map_put(&seen, arena_str(ev->a, buf_view(&key)), (void *)g);
        }
        z->group_of_series[s] = g - 1;
    }

    map_deinit(&seen);
    buf_deinit(&key);
    z->groups = eval_alloc(ev, z->groups_count, sizeof *z->groups);
    return z->groups != NULL;
}

/* ---- topk, bottomk, limitk ---- */

/* Checks that k is a valid int64 at every step. Sets *empty if k is always less than 1. */
static bool check_k(struct eval *ev, const double *k, size_t n, bool *empty)
{
    double max = -F64_INF;
    bool nan = false;
    for (size_t i = 0; i < n; i++) {
        nan |= isnan(k[i]);
        max = k[i] > max ? k[i] : max;
    }

    *empty = !nan && max < 1;
    if (*empty)
        return true;

    for (size_t i = 0; i < n; i++) {
        if (isnan(k[i]))
            return eval_fail(ev, "Parameter value is NaN");
        if (k[i] > -9223372036854775808.0 && k[i] < 9223372036854774784.0)
            continue;
        struct buf b = { 0 };
        num_write_f64(&b, k[i], 'g', -1);
        return eval_fail(ev, "Scalar value %s %s int64", arena_str_take(ev->a, &b).p,
                         k[i] < 0 ? "underflows" : "overflows");
    }
    return true;
}

static int chosen_order(const void *a, const void *b, void *arg)
{
    const struct selection_state *z = arg;
    return ranks_before(z, a, b) ? -1 : ranks_before(z, b, a) ? 1 : 0;
}

/* Selects up to k series per group at step i and sets marks[series][i] for each. If order is not
 * NULL, also appends their indexes to it by group and rank. */
static void choose_step(struct selection_state *z, size_t i, size_t k, bool limit, bool *ignored,
                        uint8_t **marks, size_t *order, size_t *order_count)
{
    for (size_t g = 0; g < z->groups_count; g++) {
        z->groups[g].n = 0;
        z->groups[g].is_full = false;
    }
    for (size_t s = 0; s < z->in.n; s++) {
        const struct column *c = z->in.v[s];
        struct k_group *g = &z->groups[z->group_of_series[s]];
        if (c->kind[i] == CELL_NONE)
            continue;
        if (limit) {
            if (g->n < k)
                g->heap[g->n++] = (struct candidate){ 0, s };
            else
                z->ev->depends_on_order = true;
        } else if (c->kind[i] == CELL_HISTOGRAM) {
            *ignored = true;
        } else {
            heap_offer(z, g, k, (struct candidate){ c->v[i], s });
        }
    }

    for (size_t g = 0; g < z->groups_count; g++) {
        struct k_group *grp = &z->groups[g];
        if (grp->is_full && (grp->best_left_out.v == grp->heap[0].v || isnan(grp->heap[0].v)))
            z->ev->depends_on_order = true;
        if (order && !limit)
            qsort_r(grp->heap, grp->n, sizeof *grp->heap, chosen_order, z);
        for (size_t x = 0; x < grp->n; x++) {
            marks[grp->heap[x].series][i] = 1;
            if (order)
                order[(*order_count)++] = grp->heap[x].series;
        }
    }
}

/* Removes the unmarked samples and emits the columns that remain, in the given order if there is
 * one. */
static bool emit_marked(struct selection_state *z, uint8_t **marks, const size_t *order,
                        size_t count, column_emit *emit, void *arg)
{
    struct eval *ev = z->ev;
    size_t n = z->f->n;
    struct vector out = { 0 };
    for (size_t x = 0; x < count; x++) {
        size_t s = order ? order[x] : x;
        struct column *c = z->in.v[s];
        bool any = false;
        for (size_t i = 0; i < n; i++) {
            if (!marks[s][i])
                c->kind[i] = CELL_NONE;
            any |= c->kind[i] != CELL_NONE;
        }
        if (any && !vector_add(ev, &out, c))
            return false;
    }

    return vector_count(ev, n, &out) && emit_vector(ev, n, &out, emit, arg);
}

static bool k_eval(struct selection_state *z, const double *param, bool limit, column_emit *emit,
                   void *arg)
{
    struct eval *ev = z->ev;
    size_t n = z->f->n, order_count = 0;
    double most = 0;
    bool ignored = false;
    for (size_t i = 0; i < n; i++)
        most = param[i] > most ? param[i] : most;
    size_t capacity = most >= (double)z->in.n ? z->in.n : (size_t)most;

    size_t *sizes = eval_alloc(ev, z->groups_count, sizeof *sizes);
    uint8_t **marks = eval_alloc(ev, z->in.n, sizeof(uint8_t *));
    size_t *order = n == 1 ? eval_alloc(ev, z->in.n, sizeof *order) : NULL;
    if (!sizes || !marks || (n == 1 && !order))
        return false;

    for (size_t s = 0; s < z->in.n; s++) {
        if (!(marks[s] = eval_alloc(ev, n, 1)))
            return false;
        sizes[z->group_of_series[s]]++;
    }
    for (size_t g = 0; g < z->groups_count; g++) {
        size_t room = sizes[g] < capacity ? sizes[g] : capacity;
        if (!(z->groups[g].heap = eval_alloc(ev, room + 1, sizeof(struct candidate))))
            return false;
    }

    for (size_t i = 0; i < n; i++) {
        if (!(param[i] >= 1))
            continue;
        size_t k = param[i] >= (double)z->in.n ? z->in.n : (size_t)param[i];
        if ((i & 63) == 0 && !eval_poll(ev))
            return false;
        choose_step(z, i, k, limit, &ignored, marks, order, &order_count);
    }

    if (ignored)
        annotate_info(ev, z->node->start, "ignored histogram in %.*s aggregation",
                      STR_ARG(promql_aggregation_text(z->node->u.aggregate.op)));
    return emit_marked(z, marks, order, order ? order_count : z->in.n, emit, arg);
}

/* ---- limit_ratio ---- */

/* Appends s with a length prefix of one byte, or of 255 followed by three little-endian bytes. */
static void hash_part(struct buf *b, struct str s)
{
    if (s.n < 255) {
        buf_byte(b, (char)(unsigned char)s.n);
    } else {
        buf_byte(b, (char)(unsigned char)255);
        for (int shift = 0; shift < 24; shift += 8)
            buf_byte(b, (char)(unsigned char)(s.n >> shift & 0xff));
    }
    buf_str(b, s);
}

/* Maps a label set to a number in [0, 1]. b is scratch space. */
static double ratio_hash(struct labels ls, struct buf *b)
{
    buf_reset(b);
    for (size_t i = 0; i < ls.n; i++) {
        hash_part(b, ls.v[i].name);
        hash_part(b, ls.v[i].value);
    }
    return (double)XXH64(b->p ? b->p : "", b->n, 0) / (double)UINT64_MAX;
}

/* Rejects NaN and clamps the ratios to [-1, 1], with a warning for the largest excess on each side.
 */
static bool check_ratios(struct eval *ev, double *r, size_t n, uint32_t at)
{
    double lo = -1, hi = 1;
    for (size_t i = 0; i < n; i++) {
        if (isnan(r[i]))
            return eval_fail(ev, "Ratio value is NaN");
        lo = r[i] < lo ? r[i] : lo;
        hi = r[i] > hi ? r[i] : hi;
        r[i] = r[i] > 1 ? 1 : r[i] < -1 ? -1 : r[i];
    }

    char text[NUM_F64_MAX];
    if (hi > 1)
        annotate_warning(ev, at, "ratio value should be between -1 and 1, got %.*s, capping to 1",
                         (int)num_format_f64(text, hi), text);
    if (lo < -1)
        annotate_warning(ev, at, "ratio value should be between -1 and 1, got %.*s, capping to -1",
                         (int)num_format_f64(text, lo), text);
    return true;
}

static bool ratio_eval(struct selection_state *z, const double *r, column_emit *emit, void *arg)
{
    struct eval *ev = z->ev;
    size_t n = z->f->n;
    uint8_t **marks = eval_alloc(ev, z->in.n, sizeof(uint8_t *));
    if (!marks)
        return false;

    struct buf b = { 0 };
    bool ok = true;
    for (size_t s = 0; s < z->in.n && ok; s++) {
        double h = ratio_hash(z->in.v[s]->labels, &b);
        ok = (marks[s] = eval_alloc(ev, n, 1)) != NULL;
        for (size_t i = 0; i < n && ok; i++)
            marks[s][i] = r[i] != 0 && ((r[i] >= 0 && h < r[i]) || (r[i] < 0 && h >= 1 + r[i]));
    }
    buf_deinit(&b);
    return ok && emit_marked(z, marks, NULL, z->in.n, emit, arg);
}

bool select_k_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                   column_emit *emit, void *arg)
{
    enum promql_aggregation op = n->u.aggregate.op;
    struct selection_state z = { .ev = ev, .f = f, .node = n, .bottom = op == AGG_BOTTOMK };
    size_t before = ev->samples;
    double *param = eval_scalar_new(ev, f, n->u.aggregate.param);
    bool empty = false;
    if (!param)
        return false;

    if (op == AGG_LIMIT_RATIO ? !check_ratios(ev, param, f->n, n->u.aggregate.param->start)
                              : !check_k(ev, param, f->n, &empty))
        return false;
    if (empty)
        return true;

    if (!eval_collect(ev, f, n->u.aggregate.expr, &z.in))
        return false;
    eval_uncount(ev, before);
    if (z.in.n == 0)
        return true;

    if (op == AGG_LIMIT_RATIO)
        return ratio_eval(&z, param, emit, arg);
    return form_groups(&z) && k_eval(&z, param, op == AGG_LIMITK, emit, arg);
}
