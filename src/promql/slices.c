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

#include "base/minmax.h"

#define SLICE_STEPS_MIN 32
#define SLICE_BYTES     ((size_t)64 << 20)

/* Sparse columns are tolerated until their arrays would take this fraction of SLICE_BYTES. */
#define SPARSE_FRACTION 8
/* Columns are sparse if they have more cells than this for each step that their series cover. */
#define CELLS_PER_COVERED_STEP_MAX 8

/* ---- Deciding to split ---- */

size_t slice_bytes_max(const struct eval *ev)
{
    if (ev->run->slice_bytes)
        return ev->run->slice_bytes;
    return min_size(ev->memory_max / 4, SLICE_BYTES);
}

/* Abandons the current slice and proposes a length for the next attempt. Returns false. */
static bool request_shorter(struct eval *ev, size_t steps)
{
    struct slice *slice = ev->slice;
    steps = min_size(steps, slice->frame.n / 2);
    slice->retry_steps = max_size(steps, slice->steps_min);
    return err_set(ev->err, ERR_LIMIT, "the time slice must be shorter");
}

static bool can_split(const struct slice *slice)
{
    return slice && slice->frame.n / 2 >= slice->steps_min;
}

bool slice_count_bytes(struct eval *ev, size_t bytes)
{
    struct slice *slice = ev->slice;
    if (!can_split(slice))
        return true;
    slice->array_bytes += bytes;
    return slice->array_bytes <= slice->bytes_max || request_shorter(ev, slice->frame.n / 4);
}

bool slice_count_column(struct eval *ev, const struct frame *frame, const struct column *column)
{
    struct slice *slice = ev->slice;
    if (!can_split(slice) || frame != &slice->frame)
        return true;

    const struct step_range extent = column_extent(column, frame->n);
    slice->covered_steps += extent.end - extent.begin;
    slice->columns++;

    const size_t cells = slice->columns * frame->n;
    const bool is_small = cells * sizeof(double) <= slice->bytes_max / SPARSE_FRACTION;
    const bool is_dense = slice->covered_steps >= cells / CELLS_PER_COVERED_STEP_MAX;
    if (is_small || is_dense)
        return true;
    /* Try twice the average lifetime of a series. */
    return request_shorter(ev, 2 * slice->covered_steps / slice->columns);
}

/* ---- Evaluating the slices ---- */

struct slice_output {
    struct packer *packer;
    size_t first, steps;
};

static bool pack_column(void *arg, struct column *column)
{
    struct slice_output *out = arg;
    return packer_add(out->packer, column, out->first, out->steps);
}

/* Forgets the results of repeated subexpressions, which belong to the arena of a slice. */
static void forget_shared_results(struct eval *ev)
{
    struct cached *c;
    size_t cursor = 0;
    while ((c = map_next(&ev->cache, &cursor)))
        *c = (struct cached){ .key = c->key, .uses = c->uses, .evaluated = c->evaluated };
}

/* Opens a querier for the time range that the node reads in the slice, if it reads anything. */
static bool open_querier(struct eval *inner, const struct promql_node *node)
{
    int64_t mint, maxt;
    inner->querier = NULL;
    return !plan_bounds(inner, node, &inner->slice->frame, &mint, &maxt) ||
           storage_querier(inner->run->storage, inner->arena, mint, maxt, &inner->querier,
                           inner->err);
}

/* Evaluates the node over one slice, which begins at step `first` of the packer's frame. If the
 * slice is abandoned, the function fails with slice->retry_steps set and leaves no trace in ev or
 * packer. */
static bool eval_slice(struct eval *ev, const struct promql_node *node, struct packer *packer,
                       size_t first, struct slice *slice)
{
    const bool is_query = packer->frame == ev->query_frame;
    const bool is_counted = packer->frame == ev->samples.counted_frame;
    const bool is_whole = slice->frame.n == packer->frame->n;
    const size_t pieces_before = packer->n;
    struct slice_output out = { packer, first, slice->frame.n };
    struct arena arena;
    arena_init_recycled(&arena, ARENA_NO_LIMIT);

    struct eval inner = *ev;
    inner.parent = ev;
    inner.arena = &arena;
    inner.slice = slice;
    inner.is_partial |= !is_whole;
    inner.annotations = (struct query_annotations){ 0 };
    inner.storage_warnings = (struct strs){ 0 };
    if (is_query)
        inner.query_frame = &slice->frame;
    if (is_counted) {
        inner.samples.counted_frame = &slice->frame;
        inner.samples.read_per_step += first;
    }

    struct eval *const enclosing = ev->scratch->innermost;
    ev->scratch->innermost = &inner;
    bool ok = (is_whole || open_querier(&inner, node)) &&
              eval_vector(&inner, &slice->frame, node, pack_column, &out);
    ev->scratch->innermost = enclosing;
    if (!is_whole && inner.querier) {
        eval_add_storage_warnings(&inner, querier_warnings(inner.querier));
        querier_close(inner.querier);
    }

    if (ok) {
        annotations_merge(ev, &inner.annotations);
        eval_add_storage_warnings(ev, inner.storage_warnings);
        ev->samples.held = inner.samples.held;
        ev->samples.held_peak = inner.samples.held_peak;
        ev->samples.read = inner.samples.read;
        ev->depends_on_order |= inner.depends_on_order;
    } else {
        packer->n = pieces_before;
        if (is_counted)
            memset(inner.samples.read_per_step, 0,
                   slice->frame.n * sizeof *inner.samples.read_per_step);
    }

    if (is_query)
        forget_shared_results(ev);
    int_map_deinit(&inner.annotations.by_key);
    arena_deinit(&arena);
    return ok;
}

/* Returns the length below which slices are not worthwhile, or SIZE_MAX if the node must be
 * evaluated in one piece. Neighboring slices both read the samples of the longest range in the
 * expression. */
static size_t shortest_slice(const struct eval *ev, const struct promql_node *node,
                             const struct frame *frame)
{
    if (ev->run->unoptimized || !plan_steps_are_independent(node))
        return SIZE_MAX;
    /* Only tests set slice_bytes. They use short slices to split small queries. */
    const size_t least = ev->run->slice_bytes ? 2 : SLICE_STEPS_MIN;
    const size_t overlap = (size_t)(plan_longest_range(node) / frame->step);
    return max_size(overlap, least);
}

bool eval_packed(struct eval *ev, const struct promql_node *node, struct packer *packer,
                 size_t first)
{
    const struct frame *frame = packer->frame;
    /* A query of one step cannot be split, so it needs no slice. */
    if (frame->n == 1 && frame == ev->query_frame)
        return eval_vector(ev, frame, node, pack_column, &(struct slice_output){ packer, 0, 1 });

    const size_t steps_min = shortest_slice(ev, node, frame);

    for (size_t length = frame->n - first; first < frame->n;) {
        /* The last slice absorbs a short remainder. */
        const size_t left = frame->n - first;
        const size_t steps = left / 2 < length ? left : length;
        struct slice slice = { .frame = { frame_time(frame, first), frame->step, steps },
                               .steps_min = steps_min,
                               .bytes_max = slice_bytes_max(ev) };
        if (eval_slice(ev, node, packer, first, &slice))
            first += steps;
        else if (slice.retry_steps)
            length = slice.retry_steps;
        else
            return false;
    }
    return true;
}
