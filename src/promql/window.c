/* Drives the range functions by sliding a window over each series of a range selector or subquery.
 *
 * Two indexes track the samples in (end - range, end], so finding all windows takes time linear in
 * samples plus steps. A function that reads every sample of a window repeats work where windows
 * overlap. A function that prepares once per series, as rate() does for counter resets, avoids
 * that. A function with a `column` callback receives all windows of a float series as two index
 * arrays, which are reused for consecutive series with the same timestamps.
 *
 * A range selector reads from the first step minus the range to the last step. A subquery evaluates
 * its expression over its own frame, aligned to multiples of its step. If that expression works on one
 * series at a time, each column goes directly to the function. Otherwise all columns are collected
 * and those with equal labels are merged, because invariant E2 holds only per step and a window
 * spans many steps. */
#include "promql/eval_int.h"

#include "base/mem.h"
#include "promql/scan_int.h"

/* ---- Input series ---- */

void histograms_keep_stats_only(struct arena *a, struct columns *c);

static bool any_stale(const struct columns *c)
{
    bool any = false, nan = scan_has_nan(c->v, c->n);
    for (size_t i = 0; nan && i < c->n; i++)
        any |= is_stale_nan(c->v[i]);
    for (size_t i = 0; i < c->hn; i++)
        any |= is_stale_nan(c->h[i]->sum);
    return any;
}

/* Removes staleness markers from the arrays. */
static void drop_stale(struct columns *c)
{
    size_t k = 0;
    if (!any_stale(c))
        return;

    int64_t *st = c->st ? arena_alloc_array(columns_arena(c), c->n + 1, sizeof *st) : NULL;
    int64_t *hst = c->hst ? arena_alloc_array(columns_arena(c), c->hn + 1, sizeof *hst) : NULL;
    for (size_t i = 0; i < c->n; i++) {
        if (is_stale_nan(c->v[i]))
            continue;
        c->t[k] = c->t[i];
        memmove(&c->v[k], &c->v[i], sizeof *c->v);
        if (st)
            st[k] = c->st[i];
        k++;
    }
    c->n = k;

    k = 0;
    for (size_t i = 0; i < c->hn; i++) {
        if (is_stale_nan(c->h[i]->sum))
            continue;
        c->ht[k] = c->ht[i];
        c->h[k] = c->h[i];
        if (hst)
            hst[k] = c->hst[i];
        k++;
    }
    c->hn = k;

    c->st = st;
    c->hst = hst;
}

#define POLL_SAMPLES 65536 /* Samples processed between checks for cancellation. */

static bool visit_selector_series(struct eval *ev, const struct frame *f,
                                  const struct promql_node *n, range_visit *visit, void *arg)
{
    const struct promql_selector *sel = &n->u.matrix.selector->u.selector;
    int64_t first, last;
    modified_time_bounds(f, &sel->modifiers, &first, &last);
    int64_t mint = first - n->u.matrix.range.ms - selector_x_lookback(sel), maxt = last;
    if (sel->modifiers.anchored || sel->modifiers.smoothed)
        mint -= ev->lookback;
    if (sel->modifiers.smoothed)
        maxt += ev->lookback;

    const struct select_hints hints = selector_hints(f, sel, mint, maxt, n->u.matrix.range.ms);
    struct columns c = { 0 };
    struct series_set *set;
    struct series *s;
    bool ok = querier_select(ev->querier, &sel->matchers, &hints, &set, ev->err) ||
              (err_wrap(ev->err, "expanding series"), false);
    if (ok)
        set->may_reuse = true;

    while (ok && (ok = series_set_next(set, &s, ev->err)) && s) {
        columns_reset(&c);
        ok = eval_next_series(ev) && series_read(s, mint, maxt, &c, ev->err);
        if (!ok || c.n + c.hn == 0)
            continue;

        if (sel->stats_only && c.hn)
            histograms_keep_stats_only(columns_arena(&c), &c);
        drop_stale(&c);
        const struct range_series rs = { .labels = s->labels,
                                         .t = c.t,
                                         .v = c.v,
                                         .n = c.n,
                                         .ht = c.ht,
                                         .h = c.h,
                                         .hn = c.hn,
                                         .st = c.st,
                                         .hst = c.hst };
        ok = visit(arg, &rs);
    }

    columns_deinit(&c);
    return ok;
}

/* Returns a shallow copy of h without a counter reset hint. A subquery can skip or repeat samples,
 * so the original hint does not apply. A gauge stays a gauge. */
static struct float_histogram *clear_reset_hint(struct eval *ev, const struct float_histogram *h)
{
    struct float_histogram *out = ARENA_NEW(eval_scratch(ev), struct float_histogram);
    *out = *h;
    if (h->hint == RESET_YES || h->hint == RESET_NO)
        out->hint = RESET_UNKNOWN;
    return out;
}

/* Passes the columns of a subquery to a visitor as they are produced. */
struct subquery_stream {
    struct eval *ev;
    const struct frame *frame;
    int64_t *t;            /* One entry per step. */
    uint64_t samples_read; /* The value of ev->samples_total without the reads of the subquery. */
    range_visit *visit;
    void *arg;
};

static bool visit_column(void *arg, struct column *c)
{
    struct subquery_stream *stream = arg;
    struct eval *ev = stream->ev;
    const struct frame frame = *stream->frame;
    const struct step_range extent = column_extent(c, frame.n);
    struct range_series s = {
        .labels = c->labels, .drop_name = c->drop_name, .t = stream->t, .v = c->v
    };

    for (size_t i = extent.begin; i < extent.end; i++) {
        if (c->kind[i] == CELL_FLOAT) {
            stream->t[s.n] = frame_time(&frame, i);
            c->v[s.n++] = c->v[i];
        }
    }

    if (c->h) {
        struct float_histogram **h = arena_alloc_array(eval_scratch(ev), extent.end - extent.begin,
                                                       sizeof(struct float_histogram *));
        for (size_t i = extent.begin; i < extent.end; i++) {
            if (c->kind[i] == CELL_HISTOGRAM) {
                stream->t[s.n + s.hn] = frame_time(&frame, i);
                h[s.hn++] = clear_reset_hint(ev, c->h[i]);
            }
        }
        s.ht = stream->t + s.n;
        s.h = h;
    }

    ev->samples_total = stream->samples_read;
    const bool ok = stream->visit(stream->arg, &s);
    stream->samples_read = ev->samples_total;
    return ok;
}

static bool stream_subquery(struct eval *ev, const struct frame *sub,
                            const struct promql_node *expr, range_visit *visit, void *arg)
{
    struct subquery_stream stream = { .ev = ev,
                                      .frame = sub,
                                      .t = eval_alloc(ev, sub->n, sizeof(int64_t)),
                                      .samples_read = ev->samples_total,
                                      .visit = visit,
                                      .arg = arg };
    const bool ok = stream.t && eval_vector(ev, sub, expr, visit_column, &stream);
    ev->samples_total = stream.samples_read;
    return ok;
}

static bool collect_subquery(struct eval *ev, const struct frame *sub,
                             const struct promql_node *expr, range_visit *visit, void *arg)
{
    struct packer packer;
    struct promql_series *series;
    size_t count;
    uint64_t samples_read = ev->samples_total;
    bool ok = packer_init(&packer, ev, sub) && eval_packed(ev, expr, &packer, 0) &&
              packer_finish(&packer, &series, &count);
    packer_deinit(&packer);

    /* Only the samples that the outer windows read are counted. */
    ev->samples_total = samples_read;

    for (size_t k = 0; ok && k < count; k++) {
        const struct promql_series *s = &series[k];
        if (!eval_next_series(ev))
            return false;

        struct float_histogram **h =
            s->hn ? arena_alloc_array(eval_scratch(ev), s->hn, sizeof(struct float_histogram *))
                  : NULL;
        for (size_t i = 0; i < s->hn; i++)
            h[i] = clear_reset_hint(ev, s->h[i]);

        const struct range_series rs = { .labels = s->labels,
                                         .drop_name = s->drop_name,
                                         .t = s->t,
                                         .v = s->v,
                                         .n = s->n,
                                         .ht = s->ht,
                                         .h = h,
                                         .hn = s->hn };
        ok = visit(arg, &rs);
    }
    return ok;
}

bool range_each(struct eval *ev, const struct frame *f, const struct promql_node *n,
                range_visit *visit, void *arg)
{
    n = promql_unparen(n);
    if (n->kind == NODE_MATRIX)
        return visit_selector_series(ev, f, n, visit, arg);

    ASSERT(n->kind == NODE_SUBQUERY);
    struct frame sub;
    subquery_frame(ev, f, n, &sub);
    if (sub.n > ev->samples_max)
        return eval_count(ev, sub.n);

    const struct promql_node *expr = n->u.subquery.expr;
    if (!ev->run->unoptimized && plan_is_per_series(ev, expr))
        return stream_subquery(ev, &sub, expr, visit, arg);
    return collect_subquery(ev, &sub, expr, visit, arg);
}

/* ---- Function calls ---- */

double *range_scratch(struct range_call *c, size_t n)
{
    if (n > c->scratch_capacity) {
        size_t capacity = n + n / 2 + 16;
        c->scratch = eval_alloc(c->ev, capacity, sizeof *c->scratch);
        c->scratch_capacity = c->scratch ? capacity : 0;
    }
    return c->scratch;
}

/* Computes c->spans for s, unless s has the same timestamps as the previous series. */
static bool find_spans(struct range_call *c, const struct range_series *s)
{
    struct spans *sp = &c->spans;
    const struct frame *f = c->frame;
    sp->fresh = !sp->from || sp->n != s->n || memcmp(sp->t, s->t, s->n * sizeof *s->t) != 0;
    if (!sp->fresh)
        return true;

    if (!sp->from) {
        sp->from = eval_alloc(c->ev, f->n, sizeof *sp->from);
        sp->to = sp->from ? eval_alloc(c->ev, f->n, sizeof *sp->to) : NULL;
        if (!sp->to)
            return false;
    }

    MEM_RESERVE(sp->t, sp->capacity, s->n);
    memcpy(sp->t, s->t, s->n * sizeof *s->t);
    sp->n = s->n;
    sp->most = 0;
    sp->total = 0;

    uint32_t a = 0, b = 0, n = u32_from_size(s->n);
    int64_t end = modified_time(f, c->modifiers, c->steps.begin),
            step = c->modifiers->at == AT_TIME ? 0 : f->step;
    for (size_t i = c->steps.begin; i < c->steps.end; i++, end += step) {
        while (b < n && s->t[b] <= end)
            b++;
        while (a < b && s->t[a] <= end - c->range_ms)
            a++;
        sp->from[i] = a;
        sp->to[i] = b;
        sp->most = b - a > sp->most ? b - a : sp->most;
        sp->total += b - a;
    }
    return true;
}

/* Evaluates the function for each window in turn. Raises *held to the size of the largest window
 * and adds the number of results to *cells. */
static bool call_steps(struct range_call *c, const struct range_series *s, size_t *held,
                       size_t *cells)
{
    struct eval *ev = c->ev;
    const struct frame *f = c->frame;
    int64_t before = c->modifiers->anchored || c->modifiers->smoothed ? ev->lookback : 0;
    int64_t after = c->modifiers->smoothed ? ev->lookback : 0;
    size_t a = 0, b = 0, ha = 0, hb = 0, samples_read = 0;

    for (size_t i = c->steps.begin; i < c->steps.end; i++) {
        int64_t end = modified_time(f, c->modifiers, i), start = end - c->range_ms;
        while (b < s->n && s->t[b] <= end + after)
            b++;
        while (a < b && s->t[a] <= start - before)
            a++;
        while (hb < s->hn && s->ht[hb] <= end + after)
            hb++;
        while (ha < hb && s->ht[ha] <= start - before)
            ha++;

        const size_t from =
            c->fn->is_x_function && a > 0 && s->t[a - 1] >= start - X_LOOKBACK_MS ? a - 1 : a;
        size_t n = b - from, hn = hb - ha;
        if (n + hn == 0)
            continue;
        *held = n + hn > *held ? n + hn : *held;
        eval_record_read(ev, f, i, n + hn);
        const struct window w = {
            .t = n ? s->t + from : NULL,
            .v = n ? s->v + from : NULL,
            .n = n,
            .first = from,
            .ht = hn ? s->ht + ha : NULL,
            .h = hn ? s->h + ha : NULL,
            .hn = hn,
            .h_first = ha,
            .st = s->st ? s->st + from : NULL,
            .hst = s->hst ? s->hst + ha : NULL,
            .start = start,
            .end = end,
            .now = frame_time(f, i),
        };

        struct point out = { CELL_NONE, 0, NULL };
        c->step = i;
        samples_read += n + hn + 1;
        if (samples_read > POLL_SAMPLES) {
            samples_read = 0;
            if (!eval_poll(ev))
                return false;
        }

        if (!c->fn->range->eval(c, &w, &out))
            return false;
        if (out.kind == CELL_FLOAT) {
            c->out->kind[i] = CELL_FLOAT;
            memcpy(&c->out->v[i], &out.v, sizeof out.v);
        } else if (out.kind == CELL_HISTOGRAM &&
                   !column_set_histogram(ev, c->out, f->n, i, out.h)) {
            return false;
        }
        *cells += out.kind != CELL_NONE;
    }
    return true;
}

/* Evaluates the function for one series, with the fast path if possible, and emits the result. */
static bool call_series(void *arg, const struct range_series *s)
{
    struct range_call *c = arg;
    struct eval *ev = c->ev;
    size_t n = c->frame->n, held = 0, cells = SIZE_MAX;
    c->series = s;
    const int64_t x_lookback = c->fn->is_x_function ? X_LOOKBACK_MS : 0;
    c->steps =
        steps_near_samples(c->frame, c->modifiers, s, c->range_ms + ev->lookback + x_lookback);
    c->metric = metric_name(s->labels);
    column_clear(c->out, n);
    if (c->fn->range->series)
        c->fn->range->series(c);

    if (c->fn->range->column && s->n && s->hn == 0 && !c->modifiers->anchored &&
        !c->modifiers->smoothed) {
        if (!find_spans(c, s))
            return false;
        held = c->spans.most;
        cells = c->fn->range->column(c);
    }

    if (cells != SIZE_MAX) {
        ev->samples_total += c->spans.total;
        for (size_t i = c->steps.begin;
             ev->per_step && c->frame == ev->query_frame && i < c->steps.end; i++)
            ev->per_step[i] += c->spans.to[i] - c->spans.from[i];
    } else {
        cells = held = 0;
        if (!call_steps(c, s, &held, &cells))
            return false;
    }

    /* The largest window counts towards the sample limit only during the evaluation. */
    size_t before_window = ev->samples;
    if (!eval_count(ev, held + cells))
        return false;
    eval_uncount(ev, before_window + cells);
    if (cells == 0)
        return true;

    c->out->labels = s->labels;
    c->out->drop_name = s->drop_name;
    if (!c->fn->keeps_name)
        column_drop_name(ev, c->out);
    return slice_count_column(ev, c->frame, c->out) &&
           uniqueness_check(ev, &c->unique, c->out, n) && c->emit(c->emit_arg, c->out);
}

bool range_call_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                     column_emit *emit, void *arg)
{
    struct range_call c = {
        .ev = ev, .frame = f, .node = n, .fn = n->u.call.fn, .emit = emit, .emit_arg = arg
    };

    for (size_t i = 0; i < n->u.call.args_count; i++) {
        const struct promql_node *a = n->u.call.args[i];
        if (a->type == PROMQL_MATRIX)
            c.matrix = promql_unparen(a);
        else if (a->type == PROMQL_SCALAR && !(c.params[i] = eval_scalar_new(ev, f, a)))
            return false;
    }

    ASSERT(c.matrix);
    c.modifiers = range_modifiers(c.matrix);
    c.range_ms = range_length(c.matrix);
    if (!extended_check(ev, c.fn->name, c.modifiers))
        return false;

    c.unique.armed = !ev->delayed && !c.fn->keeps_name && names_may_differ(c.matrix);
    c.out = column_new(ev, f->n);
    bool ok = c.out && range_each(ev, f, c.matrix, call_series, &c);

    uniqueness_deinit(&c.unique);
    mem_free(c.resets);
    mem_free(c.spans.t);
    return ok;
}
