/* Evaluates a range query or a subquery in time slices, so that memory and CPU time follow the
 * amount of data instead of the number of series times the number of steps.
 *
 * A column has a cell for every step of its frame. That is efficient while most series exist
 * throughout the frame, but not for a month of pods that each live for a few hours. The evaluator
 * therefore starts with the whole frame and watches the columns that the selectors produce. It
 * abandons the attempt early if the series cover only a small part of the frame, or if its arrays
 * grow too large, and repeats it with shorter slices. The length at least halves each time, so
 * the wasted work is bounded.
 *
 * Each slice has its own arena and querier, which are released when its columns have been packed.
 * An attempt at the whole frame uses the query's querier, so an ordinary query reads one snapshot.
 * Step-invariant vectors also use that querier, and are evaluated once for all slices (eval.c). */
#include "promql/eval_int.h"

#define SLICE_STEPS_MIN 32
#define SLICE_BYTES     ((size_t)64 << 20)

/* Sparse columns are tolerated until their arrays would take this fraction of SLICE_BYTES. */
#define SPARSE_FRACTION 8

/* ---- Deciding to split ---- */

size_t slice_bytes_max(const struct eval *ev)
{
    if (ev->run->slice_bytes)
        return ev->run->slice_bytes;
    return ev->memory_max / 4 < SLICE_BYTES ? ev->memory_max / 4 : SLICE_BYTES;
}

static bool request_shorter(struct eval *ev, size_t steps)
{
    struct slice *s = ev->slice;
    steps = steps < s->frame.n / 2 ? steps : s->frame.n / 2;
    s->retry_steps = steps > s->steps_min ? steps : s->steps_min;
    return err_set(ev->err, ERR_LIMIT, "the time slice must be shorter");
}

static bool can_split(const struct slice *s)
{
    return s && s->frame.n / 2 >= s->steps_min;
}

bool slice_count_bytes(struct eval *ev, size_t bytes)
{
    struct slice *s = ev->slice;
    if (!can_split(s))
        return true;
    s->array_bytes += bytes;
    return s->array_bytes <= s->bytes_max || request_shorter(ev, s->frame.n / 4);
}

bool slice_count_column(struct eval *ev, const struct frame *f, const struct column *c)
{
    struct slice *s = ev->slice;
    if (!can_split(s) || f != &s->frame)
        return true;

    const struct step_range extent = column_extent(c, f->n);
    s->covered_steps += extent.end - extent.begin;
    const size_t cells = ++s->columns * f->n;
    return cells * sizeof(double) <= s->bytes_max / SPARSE_FRACTION ||
           s->covered_steps >= cells / 8 || request_shorter(ev, 2 * s->covered_steps / s->columns);
}

/* ---- Evaluating the slices ---- */

struct slice_output {
    struct packer *packer;
    size_t first, steps;
};

static bool pack_column(void *arg, struct column *c)
{
    struct slice_output *out = arg;
    return packer_add(out->packer, c, out->first, out->steps);
}

/* Forgets the results of repeated subexpressions, which belong to the arena of a slice. */
static void forget_shared_results(struct eval *ev)
{
    struct cached *c;
    for (size_t cursor = 0; (c = map_next(&ev->cache, &cursor));)
        *c = (struct cached){ .key = c->key, .uses = c->uses };
}

/* Opens a querier for the time range that n reads in the slice, if it reads anything. */
static bool open_querier(struct eval *inner, const struct promql_node *n)
{
    int64_t mint, maxt;
    inner->querier = NULL;
    return !plan_bounds(inner, n, &inner->slice->frame, &mint, &maxt) ||
           storage_querier(inner->run->storage, inner->a, mint, maxt, &inner->querier, inner->err);
}

/* Evaluates n over one slice, which begins at step `first` of the packer's frame. If the slice is
 * abandoned, the function fails with s->retry_steps set and leaves no trace in ev or p. */
static bool eval_slice(struct eval *ev, const struct promql_node *n, struct packer *p, size_t first,
                       struct slice *s)
{
    const bool is_query = p->frame == ev->query_frame, is_whole = s->frame.n == p->frame->n;
    const size_t pieces_before = p->n;
    struct slice_output out = { p, first, s->frame.n };
    struct arena arena;
    arena_init_recycled(&arena, ARENA_NO_LIMIT);

    struct eval inner = *ev;
    inner.parent = ev;
    inner.a = &arena;
    inner.slice = s;
    inner.is_partial |= !is_whole;
    inner.annotations = (struct query_annotations){ 0 };
    inner.storage_warnings = (struct strs){ 0 };
    if (is_query) {
        inner.query_frame = &s->frame;
        inner.per_step = ev->per_step ? ev->per_step + first : NULL;
    }

    bool ok = (is_whole || open_querier(&inner, n)) &&
              eval_vector(&inner, &s->frame, n, pack_column, &out);
    if (!is_whole && inner.querier) {
        eval_add_storage_warnings(&inner, querier_warnings(inner.querier));
        querier_close(inner.querier);
    }

    if (ok) {
        annotations_merge(ev, &inner.annotations);
        eval_add_storage_warnings(ev, inner.storage_warnings);
        ev->samples = inner.samples;
        ev->samples_peak = inner.samples_peak;
        ev->samples_total = inner.samples_total;
        ev->depends_on_order |= inner.depends_on_order;
    } else {
        p->n = pieces_before;
        if (is_query && inner.per_step)
            memset(inner.per_step, 0, s->frame.n * sizeof *inner.per_step);
    }

    if (is_query)
        forget_shared_results(ev);
    map_deinit(&inner.annotations.by_key);
    arena_deinit(&arena);
    return ok;
}

/* Returns the length below which slices are not worthwhile, or SIZE_MAX if n must be evaluated in
 * one piece. Neighboring slices both read the samples of the longest range in the expression. */
static size_t shortest_slice(const struct eval *ev, const struct promql_node *n,
                             const struct frame *f)
{
    if (ev->run->unoptimized || !plan_steps_are_independent(n))
        return SIZE_MAX;
    const size_t least = ev->run->slice_bytes ? 2 : SLICE_STEPS_MIN;
    const size_t overlap = (size_t)(plan_longest_range(n) / f->step);
    return overlap > least ? overlap : least;
}

bool eval_packed(struct eval *ev, const struct promql_node *n, struct packer *p, size_t first)
{
    const struct frame *f = p->frame;
    if (f->n == 1 && f == ev->query_frame)
        return eval_vector(ev, f, n, pack_column, &(struct slice_output){ p, 0, 1 });

    const size_t steps_min = shortest_slice(ev, n, f);

    for (size_t length = f->n - first; first < f->n;) {
        /* The last slice absorbs a short remainder. */
        const size_t left = f->n - first, steps = left / 2 < length ? left : length;
        struct slice s = { .frame = { frame_time(f, first), f->step, steps },
                           .steps_min = steps_min,
                           .bytes_max = slice_bytes_max(ev) };
        if (eval_slice(ev, n, p, first, &s))
            first += steps;
        else if (s.retry_steps)
            length = s.retry_steps;
        else
            return false;
    }
    return true;
}
