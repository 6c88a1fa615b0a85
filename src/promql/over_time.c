/* Range functions that use all samples of a window: the *_over_time() family, changes(), resets(),
 * deriv(), predict_linear() and double_exponential_smoothing(). */
#include "promql/eval_int.h"

#include <math.h>

static bool set_float(struct point *out, double v)
{
    *out = (struct point){ CELL_FLOAT, v, NULL };
    return true;
}

/* Returns whether the window has floats, for functions that ignore histograms. Adds an annotation
 * if it has both. */
static bool floats_only(struct range_call *c, const struct window *w)
{
    if (w->n && w->hn)
        annotate_info(c->ev, range_arg_at(c, 0),
                      "ignored histograms in a range containing both floats and histograms%.*s",
                      STR_ARG(annotation_metric_suffix(c->ev, c->metric)));
    return w->n > 0;
}

/* Adds a warning and returns true if the window has both floats and histograms. */
static bool warn_if_mixed(struct range_call *c, const struct window *w)
{
    if (!w->n || !w->hn)
        return false;
    annotate_mixed_types(c->ev, range_arg_at(c, 0), c->metric);
    return true;
}

/* ---- Sums and counts ---- */

/* Computes the sum or average of the histograms in a window. */
static bool sum_histograms(struct range_call *c, const struct window *w, bool avg,
                           struct point *out)
{
    struct histogram_total t = { 0 };
    uint32_t at = range_arg_at(c, 0);
    for (size_t i = 0; i < w->hn && !t.failed; i++)
        histogram_total_add(c->ev, eval_scratch(c->ev), &t, w->h[i], avg);
    if (t.failed) {
        annotate_mixed_schemas(c->ev, at, c->metric);
        return true;
    }

    if (t.seen_reset && t.seen_no_reset)
        annotate_warning(c->ev, at, "conflicting counter resets during histogram aggregation");
    if (t.reconciled)
        annotate_info(c->ev, at, "mismatched custom buckets were reconciled during aggregation");
    *out = (struct point){ CELL_HISTOGRAM, 0, histogram_total_value(c->ev, &t, avg) };
    return true;
}

static bool sum_eval(struct range_call *c, const struct window *w, struct point *out)
{
    if (warn_if_mixed(c, w))
        return true;
    if (w->hn)
        return sum_histograms(c, w, false, out);

    struct kahan k = { 0, 0 };
    for (size_t i = 0; i < w->n; i++)
        kahan_add(&k, w->v[i]);
    return set_float(out, isinf(k.sum) ? k.sum : k.sum + k.c);
}

static bool avg_eval(struct range_call *c, const struct window *w, struct point *out)
{
    if (warn_if_mixed(c, w))
        return true;
    if (w->hn)
        return sum_histograms(c, w, true, out);

    struct average a = { 0 };
    for (size_t i = 0; i < w->n; i++)
        average_add(&a, w->v[i]);
    return set_float(out, average_value(&a));
}

static bool count_eval(struct range_call *c, const struct window *w, struct point *out)
{
    (void)c;
    return set_float(out, (double)(w->n + w->hn));
}

static bool present_eval(struct range_call *c, const struct window *w, struct point *out)
{
    (void)c;
    (void)w;
    return set_float(out, 1);
}

/* ---- Minimum, maximum, first and last ---- */

/* Computes the minimum or maximum, or its timestamp in seconds. Among equal values, the first
 * supplies the value and the last supplies the timestamp. */
static bool find_extreme(struct range_call *c, const struct window *w, bool want_max,
                         bool want_time, struct point *out)
{
    if (!floats_only(c, w))
        return true;

    size_t best = 0;
    for (size_t i = 1; i < w->n; i++) {
        double v = w->v[i], b = w->v[best];
        if (want_time ? (want_max ? v >= b : v <= b) || isnan(b)
                      : (want_max ? v > b : v < b) || isnan(b))
            best = i;
    }
    return set_float(out, want_time ? (double)w->t[best] / 1000 : w->v[best]);
}

static bool min_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return find_extreme(c, w, false, false, out);
}

static bool max_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return find_extreme(c, w, true, false, out);
}

static bool ts_min_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return find_extreme(c, w, false, true, out);
}

static bool ts_max_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return find_extreme(c, w, true, true, out);
}

/* Computes the minimum or maximum of all windows in one pass with a monotonic queue. The queue
 * holds the indexes of the samples that can still become the extreme of a window, best first. Among
 * equal values the earliest wins, as in find_extreme(). NaNs are never queued. */
static size_t extreme_column(struct range_call *c, bool want_max)
{
    const struct spans *sp = &c->spans;
    const double *v = c->series->v;
    uint32_t *queue = c->queue;
    if (c->queue_capacity < c->series->n) {
        c->queue_capacity = c->series->n + c->series->n / 2;
        queue = c->queue = eval_alloc(c->ev, c->queue_capacity, sizeof *queue);
        if (!queue) {
            c->queue_capacity = 0;
            return SIZE_MAX;
        }
    }

    size_t front = 0, back = 0, seen = 0, cells = 0;
    for (size_t i = c->steps.begin; i < c->steps.end; i++) {
        size_t from = sp->from[i], to = sp->to[i];
        for (; seen < to; seen++) {
            double x = v[seen];
            if (isnan(x))
                continue;
            while (back > front && (want_max ? x > v[queue[back - 1]] : x < v[queue[back - 1]]))
                back--;
            queue[back++] = (uint32_t)seen;
        }

        if (from == to)
            continue;
        while (front < back && queue[front] < from)
            front++;
        column_set(c->out, i, front < back ? v[queue[front]] : F64_NAN);
        cells++;
    }
    return cells;
}

static size_t min_all(struct range_call *c)
{
    return extreme_column(c, false);
}

static size_t max_all(struct range_call *c)
{
    return extreme_column(c, true);
}

/* The last sample and the size of a window follow from its indexes alone. */
static size_t last_all(struct range_call *c)
{
    const struct spans *sp = &c->spans;
    size_t cells = 0;
    for (size_t i = c->steps.begin; i < c->steps.end; i++) {
        if (sp->from[i] == sp->to[i])
            continue;
        column_set(c->out, i, c->series->v[sp->to[i] - 1]);
        cells++;
    }
    return cells;
}

static size_t count_all(struct range_call *c)
{
    const struct spans *sp = &c->spans;
    size_t cells = 0;
    for (size_t i = c->steps.begin; i < c->steps.end; i++) {
        if (sp->from[i] == sp->to[i])
            continue;
        column_set(c->out, i, (double)(sp->to[i] - sp->from[i]));
        cells++;
    }
    return cells;
}

static bool first_eval(struct range_call *c, const struct window *w, struct point *out)
{
    (void)c;
    if (w->n && (!w->hn || w->t[0] < w->ht[0]))
        return set_float(out, w->v[0]);
    *out = (struct point){ CELL_HISTOGRAM, 0, w->h[0] };
    return true;
}

static bool last_eval(struct range_call *c, const struct window *w, struct point *out)
{
    (void)c;
    if (w->n && (!w->hn || w->t[w->n - 1] > w->ht[w->hn - 1]))
        return set_float(out, w->v[w->n - 1]);
    *out = (struct point){ CELL_HISTOGRAM, 0, w->h[w->hn - 1] };
    return true;
}

static bool ts_first_eval(struct range_call *c, const struct window *w, struct point *out)
{
    (void)c;
    int64_t t = !w->hn || (w->n && w->t[0] < w->ht[0]) ? w->t[0] : w->ht[0];
    return set_float(out, (double)t / 1000);
}

static bool ts_last_eval(struct range_call *c, const struct window *w, struct point *out)
{
    (void)c;
    int64_t t =
        !w->hn || (w->n && w->t[w->n - 1] > w->ht[w->hn - 1]) ? w->t[w->n - 1] : w->ht[w->hn - 1];
    return set_float(out, (double)t / 1000);
}

/* ---- Variance and quantiles ---- */

static double kahan_total(struct kahan k)
{
    return k.sum + k.c;
}

/* Returns the population variance of the floats in a window. This is Welford's online algorithm
 * (Technometrics 4, 1962) with compensated sums. */
static double variance(const struct window *w)
{
    struct kahan center = { 0 }, squared_deviations = { 0 };

    for (size_t i = 0; i < w->n; i++) {
        double from_old_center = w->v[i] - kahan_total(center);
        kahan_add(&center, from_old_center / (double)(i + 1));
        double from_new_center = w->v[i] - kahan_total(center);
        kahan_add(&squared_deviations, from_old_center * from_new_center);
    }
    return kahan_total(squared_deviations) / (double)w->n;
}

static bool stddev_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return !floats_only(c, w) || set_float(out, sqrt(variance(w)));
}

static bool stdvar_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return !floats_only(c, w) || set_float(out, variance(w));
}

static bool quantile_eval(struct range_call *c, const struct window *w, struct point *out)
{
    double q = c->params[0][c->step];
    if (!floats_only(c, w))
        return true;
    annotate_bad_quantile(c->ev, range_arg_at(c, 0), q);

    double *v = range_scratch(c, w->n);
    if (!v)
        return false;
    memcpy(v, w->v, w->n * sizeof *v);
    return set_float(out, math_quantile(q, v, w->n));
}

/* Computes the median absolute deviation. */
static bool mad_eval(struct range_call *c, const struct window *w, struct point *out)
{
    if (!floats_only(c, w))
        return true;
    double *v = range_scratch(c, w->n);
    if (!v)
        return false;

    bool nan = false;
    for (size_t i = 0; i < w->n; i++) {
        v[i] = w->v[i];
        nan |= isnan(v[i]);
    }
    if (nan)
        return set_float(out, F64_NAN);

    double median = math_quantile(0.5, v, w->n);
    for (size_t i = 0; i < w->n; i++)
        v[i] = fabs(v[i] - median);
    return set_float(out, math_quantile(0.5, v, w->n));
}

/* ---- Changes and resets ---- */

/* Counts the resets or changes between consecutive samples, visiting floats and histograms in time
 * order. A switch between the two types always counts. */
static bool count_transitions(struct range_call *c, const struct window *whole, bool resets,
                              struct point *out)
{
    struct window narrowed;
    const struct window *w = whole;
    if (c->modifiers->anchored) {
        if (!extended_window(whole, &narrowed))
            return true;
        w = &narrowed;
    }

    size_t i = 0, k = 0, count = 0;
    bool use_starts = resets && c->ev->features & PROMQL_START_TIMES;
    enum cell prev = CELL_NONE;
    while (i < w->n || k < w->hn) {
        bool is_float = k >= w->hn || (i < w->n && w->t[i] < w->ht[k]);
        if (prev != CELL_NONE && (prev == CELL_FLOAT) != is_float) {
            count++;
        } else if (prev == CELL_FLOAT) {
            double v = w->v[i], p = w->v[i - 1];
            if (resets)
                count += v < p || (use_starts && w->st &&
                                   start_time_reset(w->t[i - 1], w->st[i - 1], w->t[i], w->st[i]));
            else
                count += v != p && !(isnan(v) && isnan(p));
        } else if (prev == CELL_HISTOGRAM) {
            const struct float_histogram *h = w->h[k], *p = w->h[k - 1];
            if (resets)
                count += histogram_is_reset(c->ev, h, p) ||
                         (use_starts && w->hst &&
                          start_time_reset(w->ht[k - 1], w->hst[k - 1], w->ht[k], w->hst[k]));
            else
                count += !float_histogram_eq(h, p);
        }

        prev = is_float ? CELL_FLOAT : CELL_HISTOGRAM;
        *(is_float ? &i : &k) += 1;
    }
    return set_float(out, (double)count);
}

static bool changes_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return count_transitions(c, w, false, out);
}

static bool resets_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return count_transitions(c, w, true, out);
}

/* ---- Regression and smoothing ---- */

struct line {
    double slope;     /* per second */
    double intercept; /* the value at the origin */
};

static bool is_constant(const struct window *w)
{
    size_t i = 1;
    while (i < w->n && w->v[i] == w->v[0])
        i++;
    return i == w->n;
}

/* Fits a line to at least two floats by ordinary least squares. Time is measured from origin_ms,
 * which should be near the window to preserve precision. */
static struct line fit_line(const struct window *w, int64_t origin_ms)
{
    /* Rounding would give a constant series a slope that is not exactly zero. */
    if (is_constant(w))
        return isinf(w->v[0]) ? (struct line){ F64_NAN, F64_NAN } : (struct line){ 0, w->v[0] };

    struct kahan times = { 0 }, values = { 0 }, squares = { 0 }, products = { 0 };
    for (size_t i = 0; i < w->n; i++) {
        double seconds = (double)(w->t[i] - origin_ms) / 1000;
        kahan_add(&times, seconds);
        kahan_add(&squares, seconds * seconds);
        kahan_add(&values, w->v[i]);
        kahan_add(&products, seconds * w->v[i]);
    }

    double n = (double)w->n, t = kahan_total(times), v = kahan_total(values);
    double slope = (kahan_total(products) - t * v / n) / (kahan_total(squares) - t * t / n);
    return (struct line){ slope, v / n - slope * t / n };
}

static bool deriv_eval(struct range_call *c, const struct window *w, struct point *out)
{
    if (!floats_only(c, w) || w->n < 2)
        return true;
    return set_float(out, fit_line(w, w->t[0]).slope);
}

static bool predict_eval(struct range_call *c, const struct window *w, struct point *out)
{
    if (!floats_only(c, w) || w->n < 2)
        return true;
    const struct line line = fit_line(w, w->now);
    return set_float(out, line.slope * c->params[1][c->step] + line.intercept);
}

static bool check_factor(struct eval *ev, const char *name, const char *symbol, double factor)
{
    if (factor <= 0 || factor >= 1)
        return eval_fail(ev, "invalid %s factor. Expected: 0 < %s < 1, got: %f", name, symbol,
                         factor);
    return true;
}

/* Computes the final level of Holt's linear trend method (Holt, 1957). */
static bool smoothing_eval(struct range_call *c, const struct window *w, struct point *out)
{
    double alpha = c->params[1][c->step], beta = c->params[2][c->step];
    if (!check_factor(c->ev, "smoothing", "sf", alpha) || !check_factor(c->ev, "trend", "tf", beta))
        return false;
    if (!floats_only(c, w) || w->n < 2)
        return true;

    double level = w->v[0], trend = w->v[1] - w->v[0];
    for (size_t i = 1; i < w->n; i++) {
        double next_level = alpha * w->v[i] + (1 - alpha) * (level + trend);
        trend = beta * (next_level - level) + (1 - beta) * trend;
        level = next_level;
    }
    return set_float(out, level);
}

const struct range_function range_sum = { sum_eval, NULL, NULL },
                            range_avg = { avg_eval, NULL, NULL },
                            range_count = { count_eval, NULL, count_all },
                            range_present = { present_eval, NULL, NULL },
                            range_min = { min_eval, NULL, min_all },
                            range_max = { max_eval, NULL, max_all },
                            range_ts_min = { ts_min_eval, NULL, NULL },
                            range_ts_max = { ts_max_eval, NULL, NULL },
                            range_first = { first_eval, NULL, NULL },
                            range_last = { last_eval, NULL, last_all },
                            range_ts_first = { ts_first_eval, NULL, NULL },
                            range_ts_last = { ts_last_eval, NULL, NULL },
                            range_stddev = { stddev_eval, NULL, NULL },
                            range_stdvar = { stdvar_eval, NULL, NULL },
                            range_quantile = { quantile_eval, NULL, NULL },
                            range_mad = { mad_eval, NULL, NULL },
                            range_changes = { changes_eval, NULL, NULL },
                            range_resets = { resets_eval, NULL, NULL },
                            range_deriv = { deriv_eval, NULL, NULL },
                            range_predict = { predict_eval, NULL, NULL },
                            range_smoothing = { smoothing_eval, NULL, NULL };
