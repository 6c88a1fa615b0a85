/* Evaluates instant vector selectors.
 *
 * Each series is read into arrays once, for the range from the first step minus the lookback to the
 * last step. One pass over the steps then tracks the newest sample at or before each. The lookback
 * interval excludes its start. */
#include "promql/eval_int.h"

void modified_time_bounds(const struct frame *f, const struct promql_time_modifiers *p,
                          int64_t *first, int64_t *last)
{
    *first = modified_time(f, p, 0);
    *last = modified_time(f, p, f->n - 1);
}

struct step_range steps_near_samples(const struct frame *f, const struct promql_time_modifiers *p,
                                     const struct range_series *s, int64_t distance_ms)
{
    struct step_range steps = { 0, s->n + s->hn > 0 ? f->n : 0 };
    if (steps.end <= 1 || p->at == AT_TIME)
        return steps;

    int64_t oldest = s->n ? s->t[0] : INT64_MAX, newest = s->n ? s->t[s->n - 1] : INT64_MIN;
    if (s->hn && s->ht[0] < oldest)
        oldest = s->ht[0];
    if (s->hn && s->ht[s->hn - 1] > newest)
        newest = s->ht[s->hn - 1];

    int64_t first, last;
    modified_time_bounds(f, p, &first, &last);
    const int64_t mint = oldest - distance_ms, maxt = newest + distance_ms;
    if (mint > first && mint <= last)
        steps.begin = (size_t)((mint - first) / f->step);
    if (maxt >= first && maxt < last)
        steps.end = (size_t)((maxt - first) / f->step) + 1;
    return steps;
}

struct reader {
    struct eval *ev;
    const struct frame *f;
    const struct promql_node *node;
    const struct promql_selector *sel;
    struct columns columns;
    struct column *out;
    struct labels labels;
    struct step_range steps; /* The current series has no sample at any other step. */
};

/* Replaces the histograms in c with copies that have only a count, a sum and a reset hint. Resets
 * are detected first, while the buckets are still available. */
void histograms_keep_stats_only(struct arena *a, struct columns *c);

/* Fills the output column in the general case, which includes histograms and timestamps. */
static bool fill_steps(struct reader *r, size_t *cells)
{
    const struct columns *c = &r->columns;
    const struct promql_time_modifiers *p = &r->sel->modifiers;
    int64_t lookback = r->ev->lookback;
    size_t k = 0, m = 0;
    bool times = r->sel->with_times, starts = r->sel->with_starts;

    for (size_t i = r->steps.begin; i < r->steps.end; i++) {
        int64_t ref = modified_time(r->f, p, i);
        while (k < c->n && c->t[k] <= ref)
            k++;
        while (m < c->hn && c->ht[m] <= ref)
            m++;

        int64_t tf = k ? c->t[k - 1] : INT64_MIN, th = m ? c->ht[m - 1] : INT64_MIN;
        if (k && tf >= th) {
            if (tf <= ref - lookback || is_stale_nan(c->v[k - 1]))
                continue;
            double v = c->v[k - 1];
            if (times)
                v = (double)tf / 1000;
            else if (starts)
                v = c->st ? (double)c->st[k - 1] / 1000 : 0;
            column_set(r->out, i, v);
            ++*cells;
        } else if (m && th > ref - lookback && !is_stale_nan(c->h[m - 1]->sum)) {
            if (starts)
                column_set(r->out, i, c->hst ? (double)c->hst[m - 1] / 1000 : 0);
            else if (times)
                column_set(r->out, i, (double)th / 1000);
            else if (!column_set_histogram(r->ev, r->out, r->f->n, i, c->h[m - 1]))
                return false;
            ++*cells;
        }
    }
    return true;
}

/* The fast path for a float series without special modes. Returns the number of samples. */
static size_t fill_floats(struct reader *r)
{
    const struct columns *c = &r->columns;
    const struct promql_time_modifiers *p = &r->sel->modifiers;
    int64_t lookback = r->ev->lookback, step = p->at == AT_TIME ? 0 : r->f->step;
    const struct step_range steps = r->steps;
    int64_t ref = modified_time(r->f, p, steps.begin);
    size_t k = 0, cells = 0;
    uint8_t *kind = r->out->kind;
    double *v = r->out->v;

    for (size_t i = steps.begin; i < steps.end; i++, ref += step) {
        while (k < c->n && c->t[k] <= ref)
            k++;
        if (k == 0 || c->t[k - 1] <= ref - lookback || is_stale_nan(c->v[k - 1]))
            continue;
        kind[i] = CELL_FLOAT;
        memcpy(&v[i], &c->v[k - 1], sizeof *v);
        cells++;
    }
    return cells;
}

/* Fills the output column by interpolating between the samples within one lookback of each step. */
static bool fill_smoothed(struct reader *r, size_t *cells)
{
    const struct columns *c = &r->columns;
    struct eval *ev = r->ev;
    struct columns live = { 0 };
    bool ok = true;

    for (size_t i = 0; i < c->n; i++)
        if (!is_stale_nan(c->v[i]))
            columns_push(&live, c->t[i], c->v[i]);
    for (size_t i = 0; i < c->hn; i++)
        if (!is_stale_nan(c->h[i]->sum))
            columns_push_histogram(&live, c->ht[i], c->h[i]);

    size_t a = 0, b = 0, ha = 0, hb = 0;
    for (size_t i = r->steps.begin; i < r->steps.end && ok; i++) {
        int64_t ref = modified_time(r->f, &r->sel->modifiers, i);
        for (; a < live.n && live.t[a] <= ref - ev->lookback; a++)
            continue;
        for (; b < live.n && live.t[b] <= ref + ev->lookback; b++)
            continue;
        for (; ha < live.hn && live.ht[ha] <= ref - ev->lookback; ha++)
            continue;
        for (; hb < live.hn && live.ht[hb] <= ref + ev->lookback; hb++)
            continue;

        struct window w = { .n = b > a ? b - a : 0, .hn = hb > ha ? hb - ha : 0 };
        w.t = w.n ? live.t + a : NULL;
        w.v = w.n ? live.v + a : NULL;
        w.ht = w.hn ? live.ht + ha : NULL;
        w.h = w.hn ? live.h + ha : NULL;

        struct point out = smoothed_instant(ev, r->node, &w, ref, metric_name(r->labels));
        if (out.kind == CELL_NONE)
            continue;
        ++*cells;
        if (out.kind == CELL_FLOAT)
            column_set(r->out, i, out.v);
        else
            ok = column_set_histogram(ev, r->out, r->f->n, i, out.h);
    }

    columns_deinit(&live);
    return ok;
}

/* Reads one series into r->out and sets *cells to the number of samples. */
static bool read_series(struct reader *r, struct series *s, int64_t mint, int64_t maxt,
                        size_t *cells)
{
    struct eval *ev = r->ev;
    columns_reset(&r->columns);
    if (!series_read(s, mint, maxt, &r->columns, ev->err))
        return false;
    if (r->sel->stats_only && r->columns.hn)
        histograms_keep_stats_only(columns_arena(&r->columns), &r->columns);

    column_clear(r->out, r->f->n);
    *cells = 0;
    const struct columns *c = &r->columns;
    const struct range_series samples = { .t = c->t, .n = c->n, .ht = c->ht, .hn = c->hn };
    r->steps = steps_near_samples(r->f, &r->sel->modifiers, &samples, ev->lookback);

    const bool times = r->sel->with_times || r->sel->with_starts; /* are not smoothed */
    if (r->sel->modifiers.smoothed && !times)
        /* Timestamps are never smoothed. */
        return fill_smoothed(r, cells);
    if (r->columns.hn || times)
        return fill_steps(r, cells);
    *cells = fill_floats(r);
    return true;
}

void histograms_keep_stats_only(struct arena *a, struct columns *c)
{
    const struct float_histogram *prev = NULL;
    for (size_t i = 0; i < c->hn; i++) {
        struct float_histogram *full = c->h[i];
        if (is_stale_nan(full->sum))
            continue;

        struct float_histogram *h = ARENA_NEW(a, struct float_histogram);
        *h = (struct float_histogram){
            .hint = full->hint, .schema = full->schema, .count = full->count, .sum = full->sum
        };
        if (h->hint == RESET_UNKNOWN && prev)
            h->hint = float_histogram_is_reset(a, full, prev) ? RESET_YES : RESET_NO;
        prev = full;
        c->h[i] = h;
    }
}

struct str selector_function(const struct promql_selector *sel)
{
    const struct promql_node *n = sel->enclosing;
    return !n                     ? STR_EMPTY
           : n->kind == NODE_CALL ? str_c(n->u.call.fn->name)
                                  : promql_aggregation_text(n->u.aggregate.op);
}

struct select_hints selector_hints(const struct frame *f, const struct promql_selector *sel,
                                   int64_t mint, int64_t maxt, int64_t range_ms)
{
    const struct promql_node *n = sel->enclosing;
    struct select_hints h = {
        .step_ms = f->n > 1 ? f->step : 0, .range_ms = range_ms, .mint = mint + 1, .maxt = maxt
    };

    h.function = selector_function(sel);
    if (n && n->kind == NODE_AGGREGATE && sel->is_argument) {
        h.by = !n->u.aggregate.without;
        h.grouping = n->u.aggregate.grouping.v;
        h.grouping_count = n->u.aggregate.grouping.n;
    }
    return h;
}

bool selector_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                   column_emit *emit, void *arg)
{
    const struct promql_selector *sel = &n->u.selector;
    struct reader r = { .ev = ev, .f = f, .node = n, .sel = sel, .out = column_new(ev, f->n) };
    int64_t first, last;
    modified_time_bounds(f, &sel->modifiers, &first, &last);
    int64_t mint = first - ev->lookback,
            maxt = sel->modifiers.smoothed ? last + ev->lookback : last;
    struct select_hints hints = selector_hints(f, sel, mint, maxt, 0);
    hints.newest = first == last && !sel->modifiers.smoothed;

    struct series_set *set;
    struct series *s;
    bool ok = r.out && querier_select(ev->querier, &sel->matchers, &hints, &set, ev->err);
    if (!ok && r.out)
        err_wrap(ev->err, "expanding series");
    if (ok)
        set->may_reuse = true;

    while (ok && (ok = series_set_next(set, &s, ev->err)) && s) {
        size_t cells;
        r.labels = s->labels;
        ok = eval_next_series(ev) && read_series(&r, s, mint, maxt, &cells);
        if (!ok || cells == 0)
            continue;

        r.out->labels = s->labels;
        ev->samples_total += cells;
        for (size_t i = 0; ev->per_step && f == ev->query_frame && i < f->n; i++)
            ev->per_step[i] += r.out->kind[i] != CELL_NONE;
        ok = eval_count(ev, r.out->h ? column_cost(r.out, f->n) : cells) &&
             slice_count_column(ev, f, r.out) && emit(arg, r.out);
    }

    columns_deinit(&r.columns);
    return ok;
}
