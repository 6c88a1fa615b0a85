/* Aggregations that select among their input series: topk, bottomk, limitk and limit_ratio. All
 * inputs are held in memory, because the selection differs between steps.
 *
 * topk and bottomk keep a heap of k candidates per group, with the worst at the root. NaN is the
 * worst value for both. Among equal values, the series that came first wins. */
#include "promql/eval_int.h"

#include "base/minmax.h"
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
    bool has_left_out; /* A candidate was left out, and best_left_out is set. */
    struct candidate best_left_out;
};

struct selection_state {
    struct eval *ev;
    const struct frame *frame;
    const struct promql_node *node;
    struct vector inputs;
    size_t *group_of_series;
    struct k_group *groups;
    size_t groups_count;
    bool bottom;
};

/* Returns whether a ranks before b. */
static bool ranks_before(const struct selection_state *state, const struct candidate *a,
                         const struct candidate *b)
{
    if (isnan(a->v))
        return isnan(b->v) && a->series < b->series;
    if (isnan(b->v))
        return true;

    if (a->v != b->v)
        return state->bottom ? a->v < b->v : a->v > b->v;
    return a->series < b->series;
}

static void heap_down(const struct selection_state *state, struct candidate *heap, size_t n,
                      size_t i)
{
    for (;;) {
        size_t worst = i, left = 2 * i + 1, right = left + 1;
        if (left < n && ranks_before(state, &heap[worst], &heap[left]))
            worst = left;
        if (right < n && ranks_before(state, &heap[worst], &heap[right]))
            worst = right;
        if (worst == i)
            return;
        struct candidate swapped = heap[i];
        heap[i] = heap[worst];
        heap[worst] = swapped;
        i = worst;
    }
}

/* Adds c to the heap if there is room, or replaces the worst candidate if c is better. */
static void heap_offer(const struct selection_state *state, struct k_group *g, size_t k,
                       struct candidate c)
{
    if (g->n < k) {
        size_t i = g->n++;
        g->heap[i] = c;
        while (i > 0 && ranks_before(state, &g->heap[(i - 1) / 2], &g->heap[i])) {
            struct candidate swapped = g->heap[i];
            g->heap[i] = g->heap[(i - 1) / 2];
            g->heap[(i - 1) / 2] = swapped;
            i = (i - 1) / 2;
        }
        return;
    }

    struct candidate left_out = c;
    if (ranks_before(state, &c, &g->heap[0])) {
        left_out = g->heap[0];
        g->heap[0] = c;
        heap_down(state, g->heap, g->n, 0);
    }
    if (!g->has_left_out || ranks_before(state, &left_out, &g->best_left_out))
        g->best_left_out = left_out;
    g->has_left_out = true;
}

/* Assigns a group index to each input series. */
static bool form_groups(struct selection_state *state)
{
    struct eval *ev = state->ev;
    const struct promql_node *node = state->node;
    struct int_map seen = { 0 };
    struct buf key = { 0 };
    state->group_of_series = eval_alloc(ev, state->inputs.n, sizeof *state->group_of_series);
    if (!state->group_of_series)
        return false;

    for (size_t s = 0; s < state->inputs.n; s++) {
        eval_projected_key(&key, state->inputs.v[s]->labels, &node->u.aggregate.grouping,
                           !node->u.aggregate.without);
        /* The map stores numbers from 1, because 0 means that the key is absent. */
        uint64_t group_number = int_map_get(&seen, buf_view(&key));
        if (!group_number) {
            group_number = ++state->groups_count;
            int_map_put(&seen, arena_str(ev->arena, buf_view(&key)), group_number);
        }
        state->group_of_series[s] = group_number - 1;
    }

    int_map_deinit(&seen);
    buf_deinit(&key);
    state->groups = eval_alloc(ev, state->groups_count, sizeof *state->groups);
    return state->groups != NULL;
}

/* ---- topk, bottomk, limitk ---- */

/* Checks that k is a valid int64 at every step. Sets *empty if k is always less than 1. */
static bool check_k(struct eval *ev, const double *k, size_t steps, bool *empty)
{
    double max = -F64_INF;
    bool nan = false;
    for (size_t i = 0; i < steps; i++) {
        nan |= isnan(k[i]);
        max = k[i] > max ? k[i] : max;
    }

    *empty = !nan && max < 1;
    if (*empty)
        return true;

    for (size_t i = 0; i < steps; i++) {
        if (isnan(k[i]))
            return eval_fail(ev, "Parameter value is NaN");
        /* The bounds are the smallest and the largest double that an int64_t can hold. */
        if (k[i] > -9223372036854775808.0 && k[i] < 9223372036854774784.0)
            continue;
        struct buf b = { 0 };
        num_write_f64(&b, k[i], 'g', -1);
        return eval_fail(ev, "Scalar value %s %s int64", arena_str_take(ev->arena, &b).p,
                         k[i] < 0 ? "underflows" : "overflows");
    }
    return true;
}

static int chosen_order(const void *a, const void *b, void *arg)
{
    const struct selection_state *state = arg;
    if (ranks_before(state, a, b))
        return -1;
    return ranks_before(state, b, a) ? 1 : 0;
}

/* Selects up to k series per group at step i and sets marks[series][i] for each. If order is not
 * NULL, also appends their indexes to it by group and rank. */
static void choose_step(struct selection_state *state, size_t i, size_t k, bool is_limitk,
                        bool *histograms_ignored, uint8_t **marks, size_t *order,
                        size_t *order_count)
{
    for (size_t g = 0; g < state->groups_count; g++) {
        state->groups[g].n = 0;
        state->groups[g].has_left_out = false;
    }
    for (size_t s = 0; s < state->inputs.n; s++) {
        const struct column *column = state->inputs.v[s];
        struct k_group *g = &state->groups[state->group_of_series[s]];
        if (column->kind[i] == CELL_NONE)
            continue;
        /* limitk takes the first k series of any sample type, and uses the heap as a plain list. */
        if (is_limitk) {
            if (g->n < k)
                g->heap[g->n++] = (struct candidate){ 0, s };
            else
                state->ev->depends_on_order = true;
        } else if (column->kind[i] == CELL_HISTOGRAM) {
            *histograms_ignored = true;
        } else {
            heap_offer(state, g, k, (struct candidate){ column->v[i], s });
        }
    }

    for (size_t g = 0; g < state->groups_count; g++) {
        struct k_group *group = &state->groups[g];
        /* In a tie for the last place, the order of the input decided. Such a result must not be
         * cached. */
        if (group->has_left_out &&
            (group->best_left_out.v == group->heap[0].v || isnan(group->heap[0].v)))
            state->ev->depends_on_order = true;
        if (order && !is_limitk)
            qsort_r(group->heap, group->n, sizeof *group->heap, chosen_order, state);
        for (size_t rank = 0; rank < group->n; rank++) {
            marks[group->heap[rank].series][i] = 1;
            if (order)
                order[(*order_count)++] = group->heap[rank].series;
        }
    }
}

/* Removes the unmarked samples and emits the columns that remain, in the given order if there is
 * one. */
static bool emit_marked(struct selection_state *state, uint8_t **marks, const size_t *order,
                        size_t count, column_emit *emit, void *arg)
{
    struct eval *ev = state->ev;
    size_t steps = state->frame->n;
    struct vector out = { 0 };
    for (size_t rank = 0; rank < count; rank++) {
        size_t s = order ? order[rank] : rank;
        struct column *column = state->inputs.v[s];
        bool any = false;
        for (size_t i = 0; i < steps; i++) {
            if (!marks[s][i])
                column->kind[i] = CELL_NONE;
            any |= column->kind[i] != CELL_NONE;
        }
        if (any && !eval_vector_add(ev, &out, column))
            return false;
    }

    return eval_vector_count(ev, steps, &out) && eval_emit_vector(ev, steps, &out, emit, arg);
}

#define POLL_STEPS 64 /* Steps between checks for cancellation. */

/* Evaluates topk, bottomk or limitk. param holds k for each step. Only the result of a single step
 * is ordered by rank. */
static bool k_eval(struct selection_state *state, const double *param, bool is_limitk,
                   column_emit *emit, void *arg)
{
    struct eval *ev = state->ev;
    size_t steps = state->frame->n, order_count = 0;
    double largest_k = 0;
    bool histograms_ignored = false;
    for (size_t i = 0; i < steps; i++)
        largest_k = param[i] > largest_k ? param[i] : largest_k;
    size_t capacity = largest_k >= (double)state->inputs.n ? state->inputs.n : (size_t)largest_k;

    size_t *sizes = eval_alloc(ev, state->groups_count, sizeof *sizes);
    uint8_t **marks = eval_alloc(ev, state->inputs.n, sizeof(uint8_t *));
    size_t *order = steps == 1 ? eval_alloc(ev, state->inputs.n, sizeof *order) : NULL;
    if (!sizes || !marks || (steps == 1 && !order))
        return false;

    for (size_t s = 0; s < state->inputs.n; s++) {
        marks[s] = eval_alloc(ev, steps, 1);
        if (!marks[s])
            return false;
        sizes[state->group_of_series[s]]++;
    }
    for (size_t g = 0; g < state->groups_count; g++) {
        size_t room = min_size(sizes[g], capacity);
        state->groups[g].heap = eval_alloc(ev, room + 1, sizeof(struct candidate));
        if (!state->groups[g].heap)
            return false;
    }

    for (size_t i = 0; i < steps; i++) {
        if (!(param[i] >= 1))
            continue;
        size_t k = param[i] >= (double)state->inputs.n ? state->inputs.n : (size_t)param[i];
        if (i % POLL_STEPS == 0 && !eval_poll(ev))
            return false;
        choose_step(state, i, k, is_limitk, &histograms_ignored, marks, order, &order_count);
    }

    if (histograms_ignored)
        annotate_info(ev, state->node->start, "ignored histogram in %.*s aggregation",
                      STR_ARG(promql_aggregation_text(state->node->u.aggregate.op)));
    return emit_marked(state, marks, order, order ? order_count : state->inputs.n, emit, arg);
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

/* Rejects NaN and clamps the ratios to [-1, 1], with a warning for the largest excess on each
 * side. */
static bool check_ratios(struct eval *ev, double *ratios, size_t steps, uint32_t at)
{
    double lo = -1, hi = 1;
    for (size_t i = 0; i < steps; i++) {
        if (isnan(ratios[i]))
            return eval_fail(ev, "Ratio value is NaN");
        lo = ratios[i] < lo ? ratios[i] : lo;
        hi = ratios[i] > hi ? ratios[i] : hi;
        ratios[i] = fmax(-1, fmin(ratios[i], 1));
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

/* Keeps the series whose hash is below the ratio. A negative ratio selects from the other end, so
 * that r and r - 1 are complements. */
static bool ratio_eval(struct selection_state *state, const double *ratios, column_emit *emit,
                       void *arg)
{
    struct eval *ev = state->ev;
    size_t steps = state->frame->n;
    uint8_t **marks = eval_alloc(ev, state->inputs.n, sizeof(uint8_t *));
    if (!marks)
        return false;

    struct buf b = { 0 };
    bool ok = true;
    for (size_t s = 0; s < state->inputs.n && ok; s++) {
        double position = ratio_hash(state->inputs.v[s]->labels, &b);
        marks[s] = eval_alloc(ev, steps, 1);
        ok = marks[s] != NULL;
        for (size_t i = 0; i < steps && ok; i++)
            marks[s][i] = ratios[i] != 0 && ((ratios[i] >= 0 && position < ratios[i]) ||
                                             (ratios[i] < 0 && position >= 1 + ratios[i]));
    }
    buf_deinit(&b);
    return ok && emit_marked(state, marks, NULL, state->inputs.n, emit, arg);
}

bool select_k_eval(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                   column_emit *emit, void *arg)
{
    enum promql_aggregation op = node->u.aggregate.op;
    struct selection_state state = {
        .ev = ev, .frame = frame, .node = node, .bottom = op == AGG_BOTTOMK
    };
    size_t before = ev->samples.held;
    double *param = eval_scalar_new(ev, frame, node->u.aggregate.param);
    bool empty = false;
    if (!param)
        return false;

    if (op == AGG_LIMIT_RATIO ? !check_ratios(ev, param, frame->n, node->u.aggregate.param->start)
                              : !check_k(ev, param, frame->n, &empty))
        return false;
    if (empty)
        return true;

    if (!eval_collect(ev, frame, node->u.aggregate.expr, &state.inputs))
        return false;
    eval_uncount(ev, before);
    if (state.inputs.n == 0)
        return true;

    if (op == AGG_LIMIT_RATIO)
        return ratio_eval(&state, param, emit, arg);
    return form_groups(&state) && k_eval(&state, param, op == AGG_LIMITK, emit, arg);
}
