/* Functions of instant vectors: element-wise arithmetic, dates and timestamps, vector(), scalar(),
 * absent(), and the histogram functions. Element-wise functions modify the column that they receive
 * and emit it again. */
#include "promql/eval_int.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"

#include <math.h>
#include <stdlib.h>

struct str string_arg(const struct promql_node *call, size_t i)
{
    return promql_unparen(call->u.call.args[i])->u.string.value;
}

double fn_sgn(double v)
{
    return v < 0 ? -1 : v > 0 ? 1 : v;
}

double fn_deg(double v)
{
    return v * 180 / M_PI;
}

double fn_rad(double v)
{
    return v * M_PI / 180;
}

/* Go's logarithm on amd64 decodes a subnormal number as if it had an implicit leading bit. This
 * function does the same, so that recording rules and dashboards get the same values as from
 * Prometheus. */
double fn_ln(double v)
{
    uint64_t bits = f64_bits(v);
    if (bits == 0 || bits >> 52 != 0)
        return log(v);
    return log(f64_from_bits(bits | UINT64_C(0x3FE) << 52)) - 1022 * M_LN2;
}

/* ---- Element-wise functions ---- */

struct elements;
typedef double element_fn(const struct elements *e, size_t step, double v);
struct elements {
    struct eval *ev;
    const struct frame *f;
    element_fn *fn;
    double (*math)(double);
    int which;        /* Index into date_names. */
    const char *name; /* The name of the histogram function. */
    const double *a, *b;
    struct uniqueness unique;
    column_emit *emit;
    void *arg;
};

/* Drops the metric name from a column that now has only floats, and emits it. */
static bool emit_without_name(struct elements *e, struct column *c)
{
    c->h = NULL;
    column_drop_name(e->ev, c);
    return uniqueness_check(e->ev, &e->unique, c, e->f->n) && e->emit(e->arg, c);
}

/* Applies e->fn to each float and removes the histograms. */
static bool apply_to_column(void *arg, struct column *c)
{
    struct elements *e = arg;
    size_t cells = 0;
    const struct step_range extent = column_extent(c, e->f->n);
    for (size_t i = extent.begin; i < extent.end; i++) {
        if (c->kind[i] == CELL_FLOAT) {
            c->v[i] = e->fn(e, i, c->v[i]);
            cells++;
        } else {
            c->kind[i] = CELL_NONE;
        }
    }
    return !cells || emit_without_name(e, c);
}

static double element_math(const struct elements *e, size_t i, double v)
{
    (void)i;
    return e->math(v);
}

bool fn_math(struct eval *ev, const struct frame *f, const struct promql_node *n, column_emit *emit,
             void *arg)
{
    struct elements e = {
        .ev = ev, .f = f, .fn = element_math, .math = n->u.call.fn->math, .emit = emit, .arg = arg
    };
    return eval_dropping_names(ev, f, n->u.call.args[0], &e.unique, apply_to_column, &e);
}

static double element_round(const struct elements *e, size_t i, double v)
{
    double inverse = 1 / (e->a ? e->a[i] : 1);
    return floor(v * inverse + 0.5) / inverse;
}

bool fn_round(struct eval *ev, const struct frame *f, const struct promql_node *n,
              column_emit *emit, void *arg)
{
    struct elements e = { .ev = ev, .f = f, .fn = element_round, .emit = emit, .arg = arg };
    if (n->u.call.args_count > 1 && !(e.a = eval_scalar_new(ev, f, n->u.call.args[1])))
        return false;
    return eval_dropping_names(ev, f, n->u.call.args[0], &e.unique, apply_to_column, &e);
}

static double element_clamp(const struct elements *e, size_t i, double v)
{
    double min = e->a ? e->a[i] : -F64_INF, max = e->b ? e->b[i] : F64_INF;
    return math_max(min, math_min(max, v));
}

/* There is no result at a step where max < min. */
static bool clamp_one(void *arg, struct column *c)
{
    struct elements *e = arg;
    const struct step_range extent = column_extent(c, e->f->n);
    for (size_t i = extent.begin; i < extent.end; i++)
        if (e->a && e->b && e->b[i] < e->a[i])
            c->kind[i] = CELL_NONE;
    return apply_to_column(e, c);
}

/* min and max are the argument indexes of the bounds, or 0 for an absent bound. */
static bool clamp(struct eval *ev, const struct frame *f, const struct promql_node *n, int min,
                  int max, column_emit *emit, void *arg)
{
    struct elements e = { .ev = ev, .f = f, .fn = element_clamp, .emit = emit, .arg = arg };
    if (min && !(e.a = eval_scalar_new(ev, f, n->u.call.args[min])))
        return false;
    if (max && !(e.b = eval_scalar_new(ev, f, n->u.call.args[max])))
        return false;
    return eval_dropping_names(ev, f, n->u.call.args[0], &e.unique, clamp_one, &e);
}

bool fn_clamp(struct eval *ev, const struct frame *f, const struct promql_node *n,
              column_emit *emit, void *arg)
{
    return clamp(ev, f, n, 1, 2, emit, arg);
}

bool fn_clamp_min(struct eval *ev, const struct frame *f, const struct promql_node *n,
                  column_emit *emit, void *arg)
{
    return clamp(ev, f, n, 1, 0, emit, arg);
}

bool fn_clamp_max(struct eval *ev, const struct frame *f, const struct promql_node *n,
                  column_emit *emit, void *arg)
{
    return clamp(ev, f, n, 0, 1, emit, arg);
}

/* ---- Time ---- */

static const char *const date_names[] = { "days_in_month", "day_of_month", "day_of_week",
                                          "day_of_year",   "hour",         "minute",
                                          "month",         "year" };

/* Returns the UTC date field date_names[which] of the Unix time v, in seconds. */
static double date_part(int which, double v)
{
    if (!(fabs(v) < 1e17))
        return F64_NAN;
    struct civil c;
    civil_from_unix((int64_t)v, 0, 0, &c);
    switch (which) {
    case 0:
        return days_in_month(c.year, c.month);
    case 1:
        return c.day;
    case 2:
        return c.weekday;
    case 3:
        return c.yearday;
    case 4:
        return c.hour;
    case 5:
        return c.minute;
    case 6:
        return c.month;
    default:
        return (double)c.year;
    }
}

static double element_date(const struct elements *e, size_t i, double v)
{
    (void)i;
    return date_part(e->which, v);
}

bool fn_date(struct eval *ev, const struct frame *f, const struct promql_node *n, column_emit *emit,
             void *arg)
{
    struct elements e = { .ev = ev, .f = f, .fn = element_date, .emit = emit, .arg = arg };
    while (strcmp(date_names[e.which], n->u.call.fn->name) != 0)
        e.which++;
    if (n->u.call.args_count)
        return eval_dropping_names(ev, f, n->u.call.args[0], &e.unique, apply_to_column, &e);

    struct column *c = column_new(ev, f->n);
    if (!c)
        return false;
    for (size_t i = 0; i < f->n; i++)
        column_set(c, i, date_part(e.which, (double)(frame_time(f, i) / 1000)));
    return eval_count(ev, f->n) && emit(arg, c);
}

bool fn_time(struct eval *ev, const struct frame *f, const struct promql_node *n, double *out)
{
    (void)ev;
    (void)n;
    for (size_t i = 0; i < f->n; i++)
        out[i] = (double)frame_time(f, i) / 1000;
    return true;
}

bool fn_pi(struct eval *ev, const struct frame *f, const struct promql_node *n, double *out)
{
    (void)ev;
    (void)n;
    for (size_t i = 0; i < f->n; i++)
        out[i] = M_PI;
    return true;
}

/* Implements start(), end(), range() and step(). */
bool fn_query_constant(struct eval *ev, const struct frame *f, const struct promql_node *n,
                       double *out)
{
    const struct promql_run *r = ev->run;
    const char *name = n->u.call.fn->name;
    int64_t ms = strcmp(name, "start") == 0   ? r->start_ms
                 : strcmp(name, "end") == 0   ? r->end_ms
                 : strcmp(name, "range") == 0 ? r->end_ms - r->start_ms
                 : r->start_ms == r->end_ms   ? 0
                                              : r->step_ms;
    for (size_t i = 0; i < f->n; i++)
        out[i] = (double)ms / 1000;
    return true;
}

bool fn_min_max_of(struct eval *ev, const struct frame *f, const struct promql_node *n, double *out)
{
    bool min = strcmp(n->u.call.fn->name, "min_of") == 0;
    double *b = NULL;
    if (!eval_scalar(ev, f, n->u.call.args[0], out) ||
        !(b = eval_scalar_new(ev, f, n->u.call.args[1])))
        return false;
    for (size_t i = 0; i < f->n; i++)
        out[i] = min ? math_min(out[i], b[i]) : math_max(out[i], b[i]);
    return true;
}

/* The planner makes a selector yield its sample timestamps, so they need no further work. */
static bool emit_sample_timestamps(void *arg, struct column *c)
{
    return emit_without_name(arg, c);
}

/* Any other expression has the timestamp of the step. */
static bool emit_step_timestamps(void *arg, struct column *c)
{
    struct elements *e = arg;
    const struct step_range extent = column_extent(c, e->f->n);
    for (size_t i = extent.begin; i < extent.end; i++)
        if (c->kind[i] != CELL_NONE)
            column_set(c, i, (double)frame_time(e->f, i) / 1000);
    return emit_without_name(e, c);
}

bool fn_timestamp(struct eval *ev, const struct frame *f, const struct promql_node *n,
                  column_emit *emit, void *arg)
{
    const struct promql_node *operand = promql_unparen(n->u.call.args[0]);
    struct elements e = { .ev = ev, .f = f, .emit = emit, .arg = arg };
    return eval_dropping_names(
        ev, f, operand, &e.unique,
        operand->kind == NODE_SELECTOR ? emit_sample_timestamps : emit_step_timestamps, &e);
}

bool fn_start_timestamp(struct eval *ev, const struct frame *f, const struct promql_node *n,
                        column_emit *emit, void *arg)
{
    const struct promql_node *operand = promql_unparen(n->u.call.args[0]);
    if (operand->kind != NODE_SELECTOR || !(ev->features & PROMQL_START_TIMES))
        return true;
    return fn_timestamp(ev, f, n, emit, arg);
}

/* ---- vector, scalar, absent ---- */

bool fn_vector(struct eval *ev, const struct frame *f, const struct promql_node *n,
               column_emit *emit, void *arg)
{
    struct column *c = column_new(ev, f->n);
    if (!c || !eval_scalar(ev, f, n->u.call.args[0], c->v))
        return false;
    memset(c->kind, CELL_FLOAT, f->n);
    return eval_count(ev, f->n) && emit(arg, c);
}

struct scalars {
    size_t n;
    double *out;
    uint8_t *seen;
};

static bool collect_scalar(void *arg, struct column *c)
{
    struct scalars *s = arg;
    for (size_t i = 0; i < s->n; i++) {
        if (c->kind[i] != CELL_FLOAT)
            continue;
        s->out[i] = s->seen[i] ? F64_NAN : c->v[i];
        s->seen[i] = 1;
    }
    return true;
}

bool fn_scalar(struct eval *ev, const struct frame *f, const struct promql_node *n, double *out)
{
    struct scalars s = { f->n, out, eval_alloc(ev, f->n, 1) };
    size_t before = ev->samples;
    if (!s.seen)
        return false;

    for (size_t i = 0; i < f->n; i++)
        out[i] = F64_NAN;
    bool ok = eval_vector(ev, f, n->u.call.args[0], collect_scalar, &s);
    eval_uncount(ev, before);
    return ok;
}

/* Orders pointers to the matchers of one selector by label name, and then by position. */
static int by_name_and_position(const void *x, const void *y)
{
    const struct matcher *a = *(const struct matcher *const *)x,
                         *b = *(const struct matcher *const *)y;
    int order = str_cmp(a->name, b->name);
    return order != 0 ? order : (a > b) - (a < b);
}

/* Returns the labels of the result of absent() and absent_over_time(). If the argument is a
 * selector, a label is included when the last matcher for it is also its only equality matcher.
 * The metric name is never included, and neither is a label with a negated matcher that accepts
 * the empty value, wherever that matcher stands. */
static struct labels absent_labels(struct eval *ev, const struct promql_node *arg)
{
    arg = promql_unparen(arg);
    if (arg->kind == NODE_MATRIX)
        arg = arg->u.matrix.selector;
    if (arg->kind != NODE_SELECTOR)
        return (struct labels){ 0 };

    const struct matchers *ms = &arg->u.selector.matchers;
    const struct matcher **sorted = arena_alloc_array(ev->a, ms->n, sizeof(const struct matcher *));
    for (size_t i = 0; i < ms->n; i++)
        sorted[i] = &ms->v[i];
    mem_sort(sorted, ms->n, sizeof(const struct matcher *), by_name_and_position);

    struct label *labels = arena_alloc_array(ev->a, ms->n, sizeof *labels);
    size_t count = 0, equalities = 0;
    bool excluded = false;
    for (size_t i = 0; i < ms->n; i++) {
        const struct matcher *m = sorted[i];
        equalities += m->op == MATCH_EQ;
        excluded |=
            (m->op == MATCH_NE || m->op == MATCH_NRE) && matcher_matches_value(m, STR_EMPTY);
        if (i + 1 < ms->n && str_eq(sorted[i + 1]->name, m->name))
            continue;

        excluded |= m->value.n == 0 || str_eq(m->name, STR("__name__"));
        if (m->op == MATCH_EQ && equalities == 1 && !excluded)
            labels[count++] = (struct label){ m->name, m->value };
        equalities = 0;
        excluded = false;
    }
    return (struct labels){ labels, count };
}

/* Emits a series with the value 1 at the steps where `any` is 0, if there are such steps. */
static bool emit_absent(struct eval *ev, const struct frame *f, const struct promql_node *n,
                        const uint8_t *any, column_emit *emit, void *arg)
{
    struct column *c = column_new(ev, f->n);
    size_t cells = 0;
    if (!c)
        return false;
    for (size_t i = 0; i < f->n; i++) {
        if (!any[i])
            column_set(c, i, 1);
        cells += !any[i];
    }

    c->labels = absent_labels(ev, n->u.call.args[0]);
    return cells == 0 || (eval_count(ev, cells) && emit(arg, c));
}

struct marks {
    const struct frame *f;
    uint8_t *any;
    const struct promql_time_modifiers *place;
    int64_t range_ms;
};

static bool mark_cells(void *arg, struct column *c)
{
    struct marks *m = arg;
    for (size_t i = 0; i < m->f->n; i++)
        m->any[i] |= c->kind[i];
    return true;
}

bool fn_absent(struct eval *ev, const struct frame *f, const struct promql_node *n,
               column_emit *emit, void *arg)
{
    struct marks m = { .f = f, .any = eval_alloc(ev, f->n, 1) };
    size_t before = ev->samples;
    bool ok = m.any && eval_vector(ev, f, n->u.call.args[0], mark_cells, &m);
    eval_uncount(ev, before);
    return ok && emit_absent(ev, f, n, m.any, emit, arg);
}

static bool mark_windows(void *arg, const struct range_series *s)
{
    struct marks *m = arg;
    size_t k = 0, h = 0;
    for (size_t i = 0; i < m->f->n; i++) {
        int64_t end = modified_time(m->f, m->place, i), start = end - m->range_ms;
        while (k < s->n && s->t[k] <= start)
            k++;
        while (h < s->hn && s->ht[h] <= start)
            h++;
        if ((k < s->n && s->t[k] <= end) || (h < s->hn && s->ht[h] <= end))
            m->any[i] = 1;
    }
    return true;
}

bool fn_absent_over_time(struct eval *ev, const struct frame *f, const struct promql_node *n,
                         column_emit *emit, void *arg)
{
    const struct promql_node *r = promql_unparen(n->u.call.args[0]);
    struct marks m = { f, eval_alloc(ev, f->n, 1), range_modifiers(r), range_length(r) };
    return extended_check(ev, n->u.call.fn->name, m.place) && m.any &&
           range_each(ev, f, r, mark_windows, &m) && emit_absent(ev, f, n, m.any, emit, arg);
}

/* ---- Count, sum, average and variance of histograms ---- */

static double histogram_statistic(const char *name, const struct float_histogram *h)
{
    if (strcmp(name, "histogram_count") == 0)
        return h->count;
    if (strcmp(name, "histogram_sum") == 0)
        return h->sum;
    if (strcmp(name, "histogram_avg") == 0)
        return h->sum / h->count;
    double v = native_variance(h);
    return strcmp(name, "histogram_stdvar") == 0 ? v : sqrt(v);
}

static bool apply_statistic(void *arg, struct column *c)
{
    struct elements *m = arg;
    struct eval *ev = m->ev;
    size_t cells = 0, n = m->f->n;
    const struct step_range extent = column_extent(c, n);
    for (size_t i = extent.begin; i < extent.end; i++) {
        bool is_histogram = c->kind[i] == CELL_HISTOGRAM;
        if (is_histogram)
            column_set(c, i, histogram_statistic(m->name, c->h[i]));
        else
            c->kind[i] = CELL_NONE;
        cells += is_histogram;
    }

    if (!cells)
        return true;
    c->h = NULL;
    if (ev->delayed)
        c->drop_name = true;
    else
        c->labels = labels_drop(ev, c->labels, STR("__name__"));
    return uniqueness_check(ev, &m->unique, c, n) && m->emit(m->arg, c);
}

bool fn_histogram_value(struct eval *ev, const struct frame *f, const struct promql_node *n,
                        column_emit *emit, void *arg)
{
    struct elements e = { .ev = ev, .f = f, .emit = emit, .arg = arg, .name = n->u.call.fn->name };
    return eval_dropping_names(ev, f, n->u.call.args[0], &e.unique, apply_statistic, &e);
}

/* ---- Quantiles and fractions of native and classic histograms ---- */

struct bucket_series {
    double upper;
    const struct column *c;
};

struct bucket_group {
    struct labels labels;    /* Excludes `le`. */
    struct bucket_series *v; /* Sorted by upper bound. */
    size_t n, capacity;
    const struct column *native; /* The native histogram with the same labels. */
    bool drop_name;
};

struct bucket_groups {
    struct eval *ev;
    const struct frame *f;
    uint32_t at; /* Byte offset of the vector argument. */
    struct vector in;
    struct map by_labels;
    struct bucket_group **v;
    size_t n;
};

static struct bucket_group *bucket_group(struct bucket_groups *g, const struct column *c)
{
    struct labels ls = labels_drop(g->ev, c->labels, STR("le"));
    struct str key = labels_bytes(g->ev, ls);
    struct bucket_group *b = map_get(&g->by_labels, key);
    if (!b) {
        b = ARENA_NEW(g->ev->a, struct bucket_group);
        b->labels = labels_copy_array(g->ev, ls);
        g->v[g->n++] = b;
        map_put(&g->by_labels, key, b);
    }
    b->drop_name |= c->drop_name;
    return b;
}

static bool add_bucket(struct bucket_groups *g, const struct column *c)
{
    struct eval *ev = g->ev;
    struct str le = labels_get(c->labels, STR("le"));
    double upper;
    if (!num_parse_f64(le, &upper, NULL)) {
        struct str metric = ev->delayed ? metric_name(c->labels) : STR_EMPTY;
        annotate_warning(ev, g->at,
                         "bucket label \"le\" is missing or has a malformed value of %s%.*s",
                         eval_quote(ev, le), STR_ARG(annotation_metric_suffix(ev, metric)));
        return true;
    }

    struct bucket_group *b = bucket_group(g, c);
    if (!(b->v = eval_grow(ev, b->v, b->n, &b->capacity, sizeof *b->v)))
        return false;
    b->v[b->n++] = (struct bucket_series){ upper, c };
    return true;
}

/* A bound of NaN sorts first, which keeps the order total and +Inf last. */
static int compare_bounds(const void *x, const void *y)
{
    const struct bucket_series *a = x, *b = y;
    if (isunordered(a->upper, b->upper))
        return !isnan(a->upper) - !isnan(b->upper);
    return (a->upper > b->upper) - (a->upper < b->upper);
}

/* Evaluates the operand and groups its series by their labels other than `le`. */
static bool group_buckets(struct bucket_groups *g, const struct promql_node *operand)
{
    struct eval *ev = g->ev;
    if (!eval_collect(ev, g->f, operand, &g->in))
        return false;
    g->v = eval_alloc(ev, 2 * g->in.n, sizeof(struct bucket_group *));
    if (!g->v)
        return false;

    for (size_t k = 0; k < g->in.n; k++) {
        const struct column *c = g->in.v[k];
        bool floats = false, histograms = false;
        for (size_t i = 0; i < g->f->n; i++) {
            floats |= c->kind[i] == CELL_FLOAT;
            histograms |= c->kind[i] == CELL_HISTOGRAM;
        }
        if (!eval_next_series(ev) || (floats && !add_bucket(g, c)))
            return false;
        if (histograms)
            bucket_group(g, c)->native = c;
    }

    for (size_t k = 0; k < g->n; k++)
        mem_sort(g->v[k]->v, g->v[k]->n, sizeof(struct bucket_series), compare_bounds);
    return true;
}

/* Collects the classic buckets that a group has at step i, in ascending order. Series whose `le`
 * labels are different spellings of one number form one bucket. Returns the number of buckets. */
static size_t buckets_at(const struct bucket_group *b, size_t i, struct classic_bucket *out)
{
    size_t n = 0;
    for (size_t k = 0; k < b->n; k++) {
        const struct bucket_series *s = &b->v[k];
        if (s->c->kind[i] != CELL_FLOAT)
            continue;
        if (n > 0 && out[n - 1].upper == s->upper)
            out[n - 1].cumulative += s->c->v[i];
        else
            out[n++] = (struct classic_bucket){ s->upper, s->c->v[i] };
    }
    return n;
}

struct bucket_call {
    struct bucket_groups g;
    const double *lower, *upper; /* The bounds of a fraction, per step. */
    const double *q;             /* The quantile per step, or NULL for a fraction. */
    struct classic_bucket *scratch;
    struct uniqueness unique;
    column_emit *emit;
    void *arg;
};

static double classic_value(struct bucket_call *k, struct str metric, size_t i, size_t n)
{
    if (!k->q)
        return classic_fraction(k->lower[i], k->upper[i], k->scratch, n);

    struct classic_repair repair;
    double v = classic_quantile(k->q[i], k->scratch, n, &repair);
    if (repair.buckets)
        annotate_forced_monotonicity(k->g.ev, k->g.at, metric, repair.lowest_bound,
                                     repair.highest_bound, repair.largest_decrease,
                                     frame_time(k->g.f, i));
    return v;
}

static double native_value(struct bucket_call *k, struct str metric, size_t i,
                           const struct float_histogram *h)
{
    struct native_estimate e =
        k->q ? native_quantile(k->q[i], h) : native_fraction(k->lower[i], k->upper[i], h);
    if (e.info)
        annotate_info(k->g.ev, k->g.at, "%s%.*s", e.info,
                      STR_ARG(annotation_metric_suffix(k->g.ev, metric)));
    return e.value;
}

/* Computes and emits the result of one group. Sets label to value unless label is empty. */
static bool bucket_group_emit(struct bucket_call *k, const struct bucket_group *b, struct str label,
                              struct str value)
{
    struct eval *ev = k->g.ev;
    struct column *out = column_new(ev, k->g.f->n);
    struct str metric = ev->delayed ? metric_name(b->labels) : STR_EMPTY;
    size_t cells = 0;
    if (!out || !eval_next_series(ev))
        return false;

    for (size_t i = 0; i < k->g.f->n; i++) {
        const struct float_histogram *h =
            b->native && b->native->kind[i] == CELL_HISTOGRAM ? b->native->h[i] : NULL;
        size_t n = buckets_at(b, i, k->scratch);
        if (h && n) {
            annotate_warning(ev, k->g.at,
                             "vector contains a mix of classic and native histograms%.*s",
                             STR_ARG(annotation_metric_suffix(ev, metric)));
        } else if (h) {
            column_set(out, i, native_value(k, metric, i, h));
            cells++;
        } else if (n) {
            column_set(out, i, classic_value(k, metric, i, n));
            cells++;
        }
    }

    if (!cells)
        return true;
    out->labels = b->labels;
    out->drop_name = b->drop_name;
    if (label.n)
        out->labels = labels_set(ev, out->labels, label, value);
    column_drop_name(ev, out);
    return uniqueness_check(ev, &k->unique, out, k->g.f->n) && eval_count(ev, cells) &&
           k->emit(k->arg, out);
}

static bool bucket_call_begin(struct bucket_call *k, const struct promql_node *operand)
{
    size_t most = 0, before = k->g.ev->samples;
    if (!group_buckets(&k->g, operand))
        return false;
    eval_uncount(k->g.ev, before);

    for (size_t i = 0; i < k->g.n; i++)
        most = k->g.v[i]->n > most ? k->g.v[i]->n : most;
    k->unique.armed = !k->g.ev->delayed;
    k->scratch = eval_alloc(k->g.ev, most, sizeof *k->scratch);
    return k->scratch != NULL;
}

static void bucket_call_end(struct bucket_call *k)
{
    uniqueness_deinit(&k->unique);
    map_deinit(&k->g.by_labels);
}

static void warn_quantile(struct eval *ev, const double *q, size_t n, uint32_t at)
{
    for (size_t i = 0; i < n; i++)
        annotate_bad_quantile(ev, at, q[i]);
}

static bool bucket_call_all(struct bucket_call *k, struct str label, struct str value)
{
    bool ok = true;
    for (size_t i = 0; i < k->g.n && ok; i++)
        ok = bucket_group_emit(k, k->g.v[i], label, value);
    return ok;
}

bool fn_histogram_quantile(struct eval *ev, const struct frame *f, const struct promql_node *n,
                           column_emit *emit, void *arg)
{
    struct promql_node *const *args = n->u.call.args;
    struct bucket_call k = { .g = { .ev = ev, .f = f, .at = args[1]->start },
                             .emit = emit,
                             .arg = arg };
    bool ok = (k.q = eval_scalar_new(ev, f, args[0])) != NULL && bucket_call_begin(&k, args[1]);
    if (ok)
        warn_quantile(ev, k.q, f->n, args[0]->start);
    ok = ok && bucket_call_all(&k, STR_EMPTY, STR_EMPTY);
    bucket_call_end(&k);
    return ok;
}

/* Formats q as a label value. An integer gets the suffix ".0". */
static struct str quantile_label(struct eval *ev, double q)
{
    struct buf b = { 0 };
    num_write_f64(&b, q, 'g', -1);
    struct str s = buf_view(&b);
    if (!isnan(q) && !isinf(q) && str_find_byte(s, '.') == STR_NPOS &&
        str_find_byte(s, 'e') == STR_NPOS)
        buf_c(&b, ".0");
    return arena_str_take(ev->a, &b);
}

/* Returns a copy of the column that has only the samples of the steps [from, to). */
static struct column *column_between(struct eval *ev, const struct column *whole, size_t n,
                                     size_t from, size_t to)
{
    struct column *c = column_copy(ev, whole, n);
    for (size_t i = 0; c && i < n; i++)
        if (i < from || i >= to)
            c->kind[i] = CELL_NONE;
    return c;
}

/* Emits one quantile of group i. The quantile is also a label value, so each run of steps with the
 * same quantile becomes a separate series. Usually there is only one run. */
static bool emit_labelled_quantile(struct bucket_call *k, struct str label, const double *q,
                                   size_t i)
{
    struct eval *ev = k->g.ev;
    size_t n = k->g.f->n;
    for (size_t from = 0; from < n;) {
        size_t to = from + 1;
        while (to < n && (q[to] == q[from] || (isnan(q[to]) && isnan(q[from]))))
            to++;
        if (from == 0 && to == n)
            return bucket_group_emit(k, k->g.v[i], label, quantile_label(ev, q[0]));

        struct bucket_group slice = *k->g.v[i];
        struct bucket_series *v = eval_alloc(ev, slice.n, sizeof *v);
        if (!v)
            return false;
        for (size_t x = 0; x < slice.n; x++) {
            v[x] = (struct bucket_series){ slice.v[x].upper,
                                           column_between(ev, slice.v[x].c, n, from, to) };
            if (!v[x].c)
                return false;
        }
        slice.v = v;
        if (slice.native && !(slice.native = column_between(ev, slice.native, n, from, to)))
            return false;

        if (!bucket_group_emit(k, &slice, label, quantile_label(ev, q[from])))
            return false;
        from = to;
    }
    return true;
}

bool fn_histogram_quantiles(struct eval *ev, const struct frame *f, const struct promql_node *n,
                            column_emit *emit, void *arg)
{
    struct promql_node *const *args = n->u.call.args;
    struct str label = string_arg(n, 1);
    struct bucket_call k = { .g = { .ev = ev, .f = f, .at = args[0]->start },
                             .emit = emit,
                             .arg = arg };
    bool ok = bucket_call_begin(&k, args[0]);
    if (ok && !label_name_is_utf8(label))
        ok = eval_fail(ev, "invalid label name \"%.*s\"", STR_ARG(label));

    for (size_t i = 2; i < n->u.call.args_count && ok; i++) {
        double *q = eval_scalar_new(ev, f, args[i]);
        ok = q != NULL;
        k.q = q;
        if (ok)
            warn_quantile(ev, q, f->n, args[i]->start);
        for (size_t g = 0; g < k.g.n && ok; g++)
            ok = emit_labelled_quantile(&k, label, q, g);
    }

    bucket_call_end(&k);
    return ok;
}

bool fn_histogram_fraction(struct eval *ev, const struct frame *f, const struct promql_node *n,
                           column_emit *emit, void *arg)
{
    struct promql_node *const *args = n->u.call.args;
    struct bucket_call k = { .g = { .ev = ev, .f = f, .at = args[2]->start },
                             .emit = emit,
                             .arg = arg };
    bool ok = (k.lower = eval_scalar_new(ev, f, args[0])) != NULL &&
              (k.upper = eval_scalar_new(ev, f, args[1])) != NULL &&
              bucket_call_begin(&k, args[2]) && bucket_call_all(&k, STR_EMPTY, STR_EMPTY);
    bucket_call_end(&k);
    return ok;
}
