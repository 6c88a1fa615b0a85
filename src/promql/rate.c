/* Implements rate(), increase(), delta(), irate() and idelta().
 *
 * Counter resets are found once per series and stored as sample indexes. Each window then adds the
 * values lost in its resets, so a long range scans the samples once instead of once per step.
 *
 * The resets array is in ascending order, and resets_at is the first reset after the start of the
 * current window. This relies on windows never moving backwards. */
#include "promql/eval_int.h"

#include "base/mem.h"
#include "base/utf8.h"
#include "promql/scan_int.h"

#include <math.h>

static bool uses_starts(const struct range_call *c)
{
    return (c->ev->features & PROMQL_START_TIMES) && c->matrix->kind == NODE_MATRIX;
}

/* ---- Counter resets ---- */

static void add_reset(struct range_call *c, size_t i)
{
    MEM_RESERVE(c->resets, c->resets_capacity, c->resets_count + 1);
    c->resets[c->resets_count++] = u32_from_size(i);
}

/* Lists the resets of the current series. Without start timestamps, blocks that contain no decrease
 * are skipped. */
static void find_resets(struct range_call *c)
{
    const struct range_series *s = c->series;
    bool starts = uses_starts(c) && s->st;
    c->resets_count = c->resets_at = 0;
    for (size_t i = 1; i < s->n;) {
        i = starts ? i : scan_decrease(s->v, i, s->n);
        for (size_t end = s->n - i < SCAN_BLOCK ? s->n : i + SCAN_BLOCK; i < end; i++)
            if (s->v[i] < s->v[i - 1] ||
                (starts && start_time_reset(s->t[i - 1], s->st[i - 1], s->t[i], s->st[i])))
                add_reset(c, i);
    }
}

/* Returns the sum of the values that the counter had just before each reset in w. */
static double lost_by_resets(struct range_call *c, const struct window *w)
{
    double lost = 0;
    while (c->resets_at < c->resets_count && c->resets[c->resets_at] <= w->first)
        c->resets_at++;
    for (size_t k = c->resets_at; k < c->resets_count && c->resets[k] < w->first + w->n; k++)
        lost += c->series->v[c->resets[k] - 1];
    return lost;
}

/* ---- Extrapolation ---- */

struct extent {
    int64_t t_first, t_last;
    size_t n;
    double zero_ratio; /* First value / increase, or negative if zero is no limit. */
    bool from_start;   /* The start timestamp is in the window and limits extrapolation. */
    int64_t st;
};

/* Returns the factor that extends the sampled change to the whole range, per second if is_rate is
 * set. A gap of 1.1 average sample intervals or more means that the series starts or ends in the
 * range, so only half an interval is added there. A counter is not extrapolated below zero. */
static double extrapolation(const struct range_call *c, const struct window *w,
                            const struct extent *x, bool is_rate)
{
    double to_start = (double)(x->t_first - w->start) / 1000,
           to_end = (double)(w->end - x->t_last) / 1000;
    double interval = (double)(x->t_last - x->t_first) / 1000;
    double avg = x->n > 1 ? interval / (double)(x->n - 1) : 0, threshold = avg * 1.1;

    if (to_start >= threshold)
        to_start = avg / 2;
    if (x->from_start) {
        to_start = 0;
        interval = (double)(x->t_last - x->st) / 1000;
    } else if (x->zero_ratio >= 0) {
        double to_zero = interval * x->zero_ratio;
        if (to_zero < to_start)
            to_start = to_zero;
    }

    if (to_end >= threshold)
        to_end = avg / 2;
    double factor = interval == 0 ? 1 : (interval + to_start + to_end) / interval;
    return is_rate ? factor / ((double)c->range_ms / 1000) : factor;
}

static bool warn_mixed_types(struct range_call *c)
{
    annotate_mixed_types(c->ev, range_arg_at(c, 0), c->metric);
    return true;
}

/* Adds an annotation if the name or __type__ label suggests that the metric is not a counter. */
static void counter_name_info(struct range_call *c)
{
    struct str m = c->metric;
    if (m.n == 0)
        return;

    if (c->ev->features & PROMQL_TYPE_AND_UNIT) {
        struct str type = labels_get(c->series->labels, STR("__type__"));
        if (!str_eq(type, STR("counter")) && !str_eq(type, STR("histogram")))
            annotate_info(
                c->ev, range_arg_at(c, 0),
                "metric might not be a counter, __type__ label is not set to \"counter\" or "
                "\"histogram\", got \"%.*s\": %s",
                STR_ARG(type), eval_quote(c->ev, m));
        return;
    }

    if (m.p == c->checked_metric.p && m.n == c->checked_metric.n)
        return;
    c->checked_metric = m;
    if (str_ends(m, STR("_total")) || str_ends(m, STR("_sum")) || str_ends(m, STR("_count")) ||
        str_ends(m, STR("_bucket")))
        return;
    annotate_info(
        c->ev, range_arg_at(c, 0),
        "metric might not be a counter, name does not end in _total/_sum/_count/_bucket: %s",
        eval_quote(c->ev, m));
}

/* Warns if a sample's start timestamp precedes the previous sample, unless both have the same start
 * timestamp. */
static void overlap_warning(struct range_call *c, const int64_t *t, const int64_t *st, size_t n)
{
    size_t found = 0;
    for (size_t i = 1; i < n; i++)
        found += st[i] != 0 && st[i] < t[i - 1] && st[i] != st[i - 1];
    if (found)
        annotate_warning(
            c->ev, range_arg_at(c, 0),
            "sample has start time that overlaps with previous sample timestamp for metric %s",
            eval_quote(c->ev, c->metric));
}

/* ---- Floats ---- */

static bool float_rate(struct range_call *c, const struct window *w, bool is_counter, bool is_rate,
                       struct point *out)
{
    struct extent x = { .t_first = w->t[0], .t_last = w->t[w->n - 1], .n = w->n, .zero_ratio = -1 };
    if (is_counter && uses_starts(c) && w->st) {
        x.st = w->st[0];
        x.from_start = x.st != 0 && w->start < x.st && x.st < w->t[0];
        overlap_warning(c, w->t, w->st, w->n);
    }
    if (w->n < 2 && !x.from_start)
        return true;

    double result = w->v[w->n - 1] - w->v[0];
    if (is_counter)
        result += lost_by_resets(c, w);
    if (x.from_start)
        result += w->v[0];
    if (is_counter && result > 0 && w->v[0] >= 0)
        x.zero_ratio = w->v[0] / result;

    *out = (struct point){ CELL_FLOAT, result * extrapolation(c, w, &x, is_rate), NULL };
    return true;
}

/* ---- Histograms ---- */

static bool warn_mixed_schemas(struct range_call *c)
{
    annotate_mixed_schemas(c->ev, range_arg_at(c, 0), c->metric);
    return true;
}

static void warn_wrong_type(struct range_call *c, const char *what)
{
    annotate_warning(c->ev, range_arg_at(c, 0), "this native histogram metric is not a %s: %s",
                     what, eval_quote(c->ev, c->metric));
}

static void reconciled_info(struct range_call *c, const struct histogram_notes *notes,
                            const char *what)
{
    if (notes->bounds_reconciled)
        annotate_info(c->ev, range_arg_at(c, 0),
                      "mismatched custom buckets were reconciled during %s", what);
}

static bool is_custom(const struct float_histogram *h)
{
    return h->schema == HISTOGRAM_SCHEMA_CUSTOM;
}

static bool histogram_reset(struct range_call *c, const struct window *w, size_t i)
{
    if (histogram_is_reset(c->ev, w->h[i], w->h[i - 1]))
        return true;
    return uses_starts(c) && w->hst &&
           start_time_reset(w->ht[i - 1], w->hst[i - 1], w->ht[i], w->hst[i]);
}

/* A signed sum of histograms. The first term that does not fit the others invalidates it. */
struct signed_sum {
    struct float_histogram *value;
    bool incompatible; /* exponential and custom buckets were mixed */
};

static void total_add(struct range_call *c, struct signed_sum *total, int sign,
                      const struct float_histogram *term)
{
    struct histogram_notes notes = { 0 };
    if (total->incompatible)
        return;
    total->incompatible = !(sign > 0 ? float_histogram_add : float_histogram_sub)(
        eval_scratch(c->ev), total->value, term, &notes);
    reconciled_info(c, &notes, sign > 0 ? "addition" : "subtraction");
}

/* Returns the last histogram of a window minus the first one. */
static struct signed_sum gauge_change(struct range_call *c, const struct window *w)
{
    const struct float_histogram *first = w->h[0], *last = w->h[w->hn - 1];
    struct signed_sum total = { histogram_clone(eval_scratch(c->ev), last), false };

    total_add(c, &total, -1, first);
    if (!total.incompatible && (first->hint != RESET_GAUGE || last->hint != RESET_GAUGE))
        warn_wrong_type(c, "gauge");
    return total;
}

/* Returns the increase of a counter over a window, at the lowest resolution that occurs in it.
 *
 * Resets divide the window into runs. The increase is the sum of the last samples of all runs,
 * minus the first sample of the window. A first run of only one sample cancels out. It is left out
 * altogether, so that its bucket layout does not affect the result. */
static struct signed_sum counter_increase(struct range_call *c, const struct window *w)
{
    size_t last = w->hn - 1, from = last > 0 && histogram_reset(c, w, 1) ? 1 : 0;
    struct signed_sum total = { histogram_clone(eval_scratch(c->ev), w->h[last]), false };

    bool has_gauge = w->h[0]->hint == RESET_GAUGE;
    int32_t schema = total.value->schema;
    for (size_t i = from; i <= last; i++) {
        has_gauge |= w->h[i]->hint == RESET_GAUGE;
        total.incompatible |= is_custom(w->h[i]) != is_custom(total.value);
        schema = w->h[i]->schema < schema ? w->h[i]->schema : schema;
    }
    if (has_gauge)
        warn_wrong_type(c, "counter");
    if (total.incompatible)
        return total;
    if (schema < total.value->schema)
        float_histogram_reduce(eval_scratch(c->ev), total.value, schema);

    /* After a reset the counter starts from zero, but with the bounds of its first sample. */
    const struct float_histogram *opening = w->h[from];
    const struct float_histogram zero = { .schema = opening->schema,
                                          .custom_values = opening->custom_values,
                                          .custom_values_count = opening->custom_values_count };
    total_add(c, &total, -1, from == 0 ? opening : &zero);
    for (size_t i = 1; i < last; i++)
        if (histogram_reset(c, w, i + 1))
            total_add(c, &total, +1, w->h[i]);
    return total;
}

/* The counterpart of float_rate() for a window of histograms. */
static bool histogram_rate(struct range_call *c, const struct window *w, bool is_counter,
                           bool is_rate, struct point *out)
{
    struct extent x = {
        .t_first = w->ht[0], .t_last = w->ht[w->hn - 1], .n = w->hn, .zero_ratio = -1
    };
    if (is_counter && uses_starts(c) && w->hst) {
        x.st = w->hst[0];
        x.from_start = x.st != 0 && w->start < x.st && x.st < w->ht[0];
        overlap_warning(c, w->ht, w->hst, w->hn);
    }
    if (w->hn < 2 && !x.from_start)
        return true;

    struct signed_sum change = is_counter ? counter_increase(c, w) : gauge_change(c, w);
    if (x.from_start)
        total_add(c, &change, +1, w->h[0]);
    if (change.incompatible)
        return warn_mixed_schemas(c);

    struct float_histogram *h = change.value;
    if (is_counter && h->count > 0 && w->h[0]->count >= 0)
        x.zero_ratio = w->h[0]->count / h->count;
    h->hint = RESET_GAUGE;
    float_histogram_compact(eval_scratch(c->ev), h);
    float_histogram_mul(h, extrapolation(c, w, &x, is_rate));
    *out = (struct point){ CELL_HISTOGRAM, 0, h };
    return true;
}

/* ---- All steps of a float series at once ---- */

/* The extrapolation terms that depend only on the timestamps of a window. Times are in seconds. */
struct rate_step {
    double interval, to_start, to_end;
    double factor; /* Applies unless the counter's zero point limits extrapolation. */
};

static bool find_rate_steps(struct range_call *c, bool is_rate)
{
    const struct spans *sp = &c->spans;
    const int64_t *t = c->series->t;
    if (!c->rate_steps && !(c->rate_steps = eval_alloc(c->ev, c->frame->n, sizeof *c->rate_steps)))
        return false;

    double range = (double)c->range_ms / 1000;
    for (size_t i = c->steps.begin; i < c->steps.end; i++) {
        size_t n = sp->to[i] - sp->from[i];
        if (n < 2)
            continue;
        int64_t end = modified_time(c->frame, c->modifiers, i), first = t[sp->from[i]],
                last = t[sp->to[i] - 1];
        struct rate_step s = { .interval = (double)(last - first) / 1000,
                               .to_start = (double)(first - (end - c->range_ms)) / 1000,
                               .to_end = (double)(end - last) / 1000 };

        double avg = s.interval / (double)(n - 1), threshold = avg * 1.1;
        if (s.to_start >= threshold)
            s.to_start = avg / 2;
        if (s.to_end >= threshold)
            s.to_end = avg / 2;
        s.factor = s.interval == 0 ? 1 : (s.interval + s.to_start + s.to_end) / s.interval;
        if (is_rate)
            s.factor /= range;
        c->rate_steps[i] = s;
    }
    return true;
}

/* Returns true if the counter's extrapolated zero point certainly lies before the extrapolated
 * start, so that it sets no limit. The test avoids a division, and returns false for borderline,
 * tiny and NaN inputs. */
static inline bool surely_far_from_zero(const struct rate_step *s, double first, double result)
{
    return result > 1e-290 && s->interval * first > s->to_start * result * (1 + 1e-9);
}

/* Returns the extrapolation factor with the counter's zero point taken into account. */
static double limited_by_zero(const struct range_call *c, const struct rate_step *s, double first,
                              double result, bool is_rate)
{
    double to_zero = s->interval * (first / result);
    if (!(to_zero < s->to_start))
        return s->factor;
    double factor = s->interval == 0 ? 1 : (s->interval + to_zero + s->to_end) / s->interval;
    return is_rate ? factor / ((double)c->range_ms / 1000) : factor;
}

/* Computes float_rate() for all steps. The operations are in the same order as there, so the
 * results are identical. */
static inline size_t rate_column(struct range_call *c, bool is_counter, bool is_rate)
{
    const struct spans *sp = &c->spans;
    const double *v = c->series->v;
    double *out = c->out->v;
    const struct step_range steps = c->steps;
    size_t cells = 0;

    if (uses_starts(c) && is_counter && c->series->st)
        return SIZE_MAX;
    if ((sp->fresh || !c->rate_steps) && !find_rate_steps(c, is_rate))
        return SIZE_MAX;

    for (size_t i = steps.begin; i < steps.end; i++) {
        size_t a = sp->from[i], b = sp->to[i];
        if (b - a < 2)
            continue;
        const struct rate_step *s = &c->rate_steps[i];
        double first = v[a], result = v[b - 1] - first, factor = s->factor;
        if (is_counter) {
            if (c->resets_count) {
                const struct window w = { .first = a, .n = b - a };
                result += lost_by_resets(c, &w);
            }
            if (result > 0 && first >= 0 && !surely_far_from_zero(s, first, result))
                factor = limited_by_zero(c, s, first, result, is_rate);
        }

        c->out->kind[i] = CELL_FLOAT;
        out[i] = result * factor;
        cells++;
    }

    if (is_counter && cells)
        counter_name_info(c);
    return cells;
}

static size_t rate_all(struct range_call *c)
{
    return rate_column(c, true, true);
}

static size_t increase_all(struct range_call *c)
{
    return rate_column(c, true, false);
}

static size_t delta_all(struct range_call *c)
{
    return rate_column(c, false, false);
}

/* Evaluates rate(), increase() or delta() for one window. */
static bool extrapolated(struct range_call *c, const struct window *w, bool is_counter,
                         bool is_rate, struct point *out)
{
    bool extended = c->modifiers->anchored || c->modifiers->smoothed;
    if (w->n && w->hn)
        return warn_mixed_types(c);

    if (!(extended ? extended_rate
          : w->hn  ? histogram_rate
                   : float_rate)(c, w, is_counter, is_rate, out))
        return false;
    if (is_counter && out->kind == CELL_FLOAT)
        counter_name_info(c);
    return true;
}

static bool rate_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return extrapolated(c, w, true, true, out);
}

static bool increase_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return extrapolated(c, w, true, false, out);
}

static bool delta_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return extrapolated(c, w, false, false, out);
}

/* ---- irate() and idelta() ---- */

static bool instant_histograms(struct range_call *c, const struct window *w, size_t last,
                               bool is_rate, double seconds, struct point *out)
{
    struct eval *ev = c->ev;
    const struct float_histogram *a = w->h[last - 1], *b = w->h[last];
    bool gauges = a->hint == RESET_GAUGE && b->hint == RESET_GAUGE;
    if (is_rate && (a->hint == RESET_GAUGE || b->hint == RESET_GAUGE))
        warn_wrong_type(c, "counter");
    if (!is_rate && !gauges)
        warn_wrong_type(c, "gauge");

    struct float_histogram *h = histogram_clone(eval_scratch(ev), b);
    if (!is_rate || !histogram_reset(c, w, last)) {
        struct histogram_notes notes = { 0 };
        if (!float_histogram_sub(eval_scratch(ev), h, a, &notes))
            return warn_mixed_schemas(c);
        reconciled_info(c, &notes, "subtraction");
    }

    h->hint = RESET_GAUGE;
    if (is_rate)
        float_histogram_div(h, seconds);
    float_histogram_compact(eval_scratch(ev), h);
    *out = (struct point){ CELL_HISTOGRAM, 0, h };
    return true;
}

/* Evaluates irate() or idelta() from the last two samples, which must have the same type. */
static bool instantaneous(struct range_call *c, const struct window *w, bool is_rate,
                          struct point *out)
{
    if (w->n + w->hn < 2)
        return true;

    size_t f = w->n, h = w->hn;
    bool last_float = !h || (f && w->t[f - 1] > w->ht[h - 1]);
    int64_t t1 = last_float ? w->t[--f] : w->ht[--h];
    bool prev_float = !h || (f && w->t[f - 1] > w->ht[h - 1]);
    int64_t t0 = prev_float ? w->t[--f] : w->ht[--h];

    if (last_float != prev_float)
        return warn_mixed_types(c);
    if (t1 == t0)
        return true;
    double seconds = (double)(t1 - t0) / 1000;
    if (!last_float)
        return instant_histograms(c, w, w->hn - 1, is_rate, seconds, out);

    size_t last = w->n - 1;
    double v = w->v[last] - w->v[last - 1];
    if (is_rate &&
        (w->v[last] < w->v[last - 1] ||
         (uses_starts(c) && w->st && start_time_reset(t0, w->st[last - 1], t1, w->st[last]))))
        v = w->v[last];
    *out = (struct point){ CELL_FLOAT, is_rate ? v / seconds : v, NULL };
    return true;
}

/* Computes instantaneous() for all steps. */
static inline size_t instant_column(struct range_call *c, bool is_rate)
{
    const struct spans *sp = &c->spans;
    const int64_t *t = c->series->t;
    const double *v = c->series->v;
    size_t cells = 0;
    if (is_rate && uses_starts(c) && c->series->st)
        return SIZE_MAX;
    for (size_t i = c->steps.begin; i < c->steps.end; i++) {
        if (sp->to[i] - sp->from[i] < 2)
            continue;
        size_t last = sp->to[i] - 1;
        double d = is_rate && v[last] < v[last - 1] ? v[last] : v[last] - v[last - 1];
        c->out->kind[i] = CELL_FLOAT;
        c->out->v[i] = is_rate ? d / ((double)(t[last] - t[last - 1]) / 1000) : d;
        cells++;
    }
    return cells;
}

static size_t irate_all(struct range_call *c)
{
    return instant_column(c, true);
}

static size_t idelta_all(struct range_call *c)
{
    return instant_column(c, false);
}

static bool irate_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return instantaneous(c, w, true, out);
}

static bool idelta_eval(struct range_call *c, const struct window *w, struct point *out)
{
    return instantaneous(c, w, false, out);
}

const struct range_function range_rate = { rate_eval, find_resets, rate_all },
                            range_increase = { increase_eval, find_resets, increase_all },
                            range_delta = { delta_eval, NULL, delta_all },
                            range_irate = { irate_eval, NULL, irate_all },
                            range_idelta = { idelta_eval, NULL, idelta_all };
