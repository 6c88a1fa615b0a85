/* Aggregations that combine their inputs: sum, avg, count, min, max, group, stddev, stdvar,
 * quantile and count_values.
 *
 * Each series is added to its group as it arrives and is then discarded, so memory use is one
 * accumulator per group and step. quantile is the exception: it retains its columns because it
 * needs all values of a step together. count_values forms its groups from the sample values.
 *
 * Groups are emitted in order of first appearance. Every group has received at least one sample. */
#include "promql/eval_int.h"

#include "base/num.h"
#include "base/utf8.h"

#include <math.h>

enum { SEEN_FLOAT = 1, SEEN_HISTOGRAM = 2 };

/* One output series. The arrays have one element per step, and exist only if the operation needs
 * them. */
struct group {
    struct labels labels;
    bool drop_name;
    uint8_t *seen; /* SEEN_* bits. */
    double *value; /* The sum, extreme or count so far. For stddev and stdvar, the mean. */
    double *error; /* The rounding error of a sum. */
    double *squared_deviations, *count; /* The other terms of Welford's algorithm (1962). */
    struct average *avg;
    struct histogram_total **totals;
    struct vector members; /* The input columns, for quantile. */
};

struct aggregation_state {
    struct eval *ev;
    const struct frame *frame;
    const struct promql_node *node;
    enum promql_aggregation op;
    struct label_filter grouping;
    struct label_index by_labels;
    struct group **groups;
    size_t groups_count, groups_capacity;
    struct str label; /* The output label of count_values. */
    double *values;   /* The values of one step, for quantile. */
    size_t values_capacity;
    bool histograms_ignored;
};

static bool allocate_accumulators(struct eval *ev, struct group *group, enum promql_aggregation op,
                                  size_t steps)
{
    if (op == AGG_QUANTILE)
        return true;
    if (op == AGG_AVG) {
        group->avg = eval_alloc(ev, steps, sizeof *group->avg);
        return group->avg != NULL;
    }

    group->value = eval_alloc(ev, steps, sizeof *group->value);
    if (!group->value)
        return false;
    if (op == AGG_SUM) {
        group->error = eval_alloc(ev, steps, sizeof *group->error);
        return group->error != NULL;
    }
    if (op == AGG_STDDEV || op == AGG_STDVAR) {
        group->squared_deviations = eval_alloc(ev, steps, sizeof *group->squared_deviations);
        group->count = eval_alloc(ev, steps, sizeof *group->count);
        return group->squared_deviations && group->count;
    }
    return true;
}

/* Creates a group with the accumulators that the operation needs. */
static struct group *group_new(struct aggregation_state *state, const struct column *column,
                               struct labels labels)
{
    struct eval *ev = state->ev;
    struct group *group = ARENA_NEW(ev->arena, struct group);
    group->labels = labels;
    group->drop_name = column->drop_name;

    size_t steps = state->frame->n;
    group->seen = eval_alloc(ev, steps, 1);
    if (!group->seen || !allocate_accumulators(ev, group, state->op, steps))
        return NULL;

    state->groups = eval_grow(ev, state->groups, state->groups_count, &state->groups_capacity,
                              sizeof(struct group *));
    if (!state->groups)
        return NULL;
    state->groups[state->groups_count++] = group;
    return group;
}

static struct labels grouping_labels(struct aggregation_state *state, struct labels ls)
{
    const struct promql_node *node = state->node;
    if (!node->u.aggregate.without && node->u.aggregate.grouping.n == 0)
        return (struct labels){ NULL, 0 };
    return eval_labels_project(state->ev, ls, &node->u.aggregate.grouping,
                               !node->u.aggregate.without);
}

static bool is_grouping_label(const void *arg, struct str name)
{
    const struct promql_node *node = arg;
    return eval_label_is_projected(name, &node->u.aggregate.grouping, !node->u.aggregate.without);
}

/* Finds or creates the group of the column. A group has drop_name if any of its columns does. */
static struct group *group_of(struct aggregation_state *state, const struct column *column)
{
    const struct promql_node *node = state->node;
    struct group *group;
    if (!node->u.aggregate.without && node->u.aggregate.grouping.n == 0) {
        group = state->groups_count ? state->groups[0]
                                    : group_new(state, column, (struct labels){ NULL, 0 });
    } else {
        struct label_entry *entry = label_filter_lookup(
            state->ev, &state->grouping, &state->by_labels, column->labels, /*add=*/true);
        if (!entry->value)
            entry->value = group_new(state, column, entry->labels);
        group = entry->value;
    }

    if (group)
        group->drop_name |= column->drop_name;
    return group;
}

/* Adds the histogram at step i to the group, or records that the operation ignores histograms. */
static bool fold_histogram(struct aggregation_state *state, struct group *group, size_t i,
                           const struct column *column)
{
    struct eval *ev = state->ev;
    if (state->op == AGG_COUNT || state->op == AGG_GROUP) {
        group->value[i] = state->op == AGG_COUNT ? group->value[i] + 1 : 1;
    } else if (state->op == AGG_SUM || state->op == AGG_AVG) {
        if (!group->totals) {
            group->totals = eval_alloc(ev, state->frame->n, sizeof(struct histogram_total *));
            if (!group->totals)
                return false;
        }
        const size_t used_before = ev->arena->used_bytes;
        if (!group->totals[i])
            group->totals[i] = ARENA_NEW(ev->arena, struct histogram_total);
        bool failed_before = group->totals[i]->failed;
        histogram_total_add(ev, ev->arena, group->totals[i], column->h[i], state->op == AGG_AVG);
        if (!slice_count_bytes(ev, ev->arena->used_bytes - used_before))
            return false;
        if (group->totals[i]->failed != failed_before)
            annotate_mixed_schemas(ev, state->node->u.aggregate.expr->start,
                                   eval_metric_name(column->labels));
    } else {
        state->histograms_ignored = true;
        return true;
    }

    group->seen[i] |= SEEN_HISTOGRAM;
    return true;
}

/* Performs compensated addition without type checks. Both group and column must have a float at
 * every step. */
static void fold_sum_dense(struct group *group, const struct column *column, size_t steps)
{
    for (size_t i = 0; i < steps; i++) {
        double x = column->v[i], sum = group->value[i], next_sum = sum + x;
        bool larger = fabs(sum) >= fabs(x);
        double high = larger ? sum : x;
        double low = larger ? x : sum;
        group->error[i] = isinf(next_sum) ? 0 : group->error[i] + ((high - next_sum) + low);
        group->value[i] = next_sum;
    }
}

/* Returns whether all n bytes equal value, by comparing the array with itself shifted by one. */
static bool all_are(const uint8_t *p, size_t n, uint8_t value)
{
    return n == 0 || (p[0] == value && memcmp(p, p + 1, n - 1) == 0);
}

/* Adds the floats of the column to the compensated sums. A series without gaps takes a path that
 * the compiler can vectorize. */
static void fold_sum(struct group *group, const struct column *column, size_t steps)
{
    if (steps > 1 && all_are(column->kind, steps, CELL_FLOAT)) {
        if (all_are(group->seen, steps, SEEN_FLOAT)) {
            fold_sum_dense(group, column, steps);
            return;
        }
        if (all_are(group->seen, steps, 0)) {
            memcpy(group->value, column->v, steps * sizeof *group->value);
            memset(group->seen, SEEN_FLOAT, steps);
            return;
        }
    }

    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] != CELL_FLOAT)
            continue;
        if (!(group->seen[i] & SEEN_FLOAT)) {
            group->value[i] = column->v[i];
        } else {
            struct kahan k = { group->value[i], group->error[i] };
            kahan_add(&k, column->v[i]);
            group->value[i] = k.sum;
            group->error[i] = k.error;
        }
        group->seen[i] |= SEEN_FLOAT;
    }
}

/* Updates the minimum or maximum of each step. Any value replaces a NaN. */
static void fold_extreme(struct group *group, const struct column *column, size_t steps, bool max)
{
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] != CELL_FLOAT)
            continue;
        double v = column->v[i], old = group->value[i];
        if (!(group->seen[i] & SEEN_FLOAT) || (max ? v > old : v < old) || isnan(old))
            group->value[i] = v;
        group->seen[i] |= SEEN_FLOAT;
    }
}

/* Updates the mean and the sum of squared deviations with Welford's algorithm. */
static void fold_variance(struct group *group, const struct column *column, size_t steps)
{
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] != CELL_FLOAT)
            continue;
        double v = column->v[i];
        if (!(group->seen[i] & SEEN_FLOAT)) {
            group->value[i] = v;
            group->squared_deviations[i] = isnan(v) || isinf(v) ? F64_NAN : 0;
            group->count[i] = 1;
        } else {
            group->count[i]++;
            double d = v - group->value[i];
            group->value[i] += d / group->count[i];
            group->squared_deviations[i] += d * (v - group->value[i]);
        }
        group->seen[i] |= SEEN_FLOAT;
    }
}

/* Retains the floats of the column, because a quantile needs all values of a step together. */
static bool fold_quantile(struct aggregation_state *state, struct group *group,
                          const struct column *column, size_t steps)
{
    size_t floats = 0;
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] == CELL_FLOAT) {
            floats++;
            group->seen[i] |= SEEN_FLOAT;
        }
    }
    /* Leave out the labels and histograms, so that they are not copied. */
    const struct column values = { .kind = column->kind, .v = column->v };
    return floats == 0 ||
           eval_vector_add(state->ev, &group->members, column_copy(state->ev, &values, steps));
}

/* Computes the q-quantile of the group's floats at step i. */
static bool quantile_at(struct aggregation_state *state, const struct group *group, size_t i,
                        double q, double *out)
{
    size_t n = 0;
    if (group->members.n > state->values_capacity) {
        state->values_capacity = group->members.n;
        state->values = eval_alloc(state->ev, state->values_capacity, sizeof *state->values);
        if (!state->values)
            return false;
    }

    for (size_t k = 0; k < group->members.n; k++)
        if (group->members.v[k]->kind[i] == CELL_FLOAT)
            state->values[n++] = group->members.v[k]->v[i];
    *out = math_quantile(q, state->values, n);
    return true;
}

/* Adds the floats of the column for count, group and avg. */
static void fold_others(struct aggregation_state *state, struct group *group,
                        const struct column *column, size_t steps)
{
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] != CELL_FLOAT)
            continue;
        if (state->op == AGG_COUNT)
            group->value[i]++;
        else if (state->op == AGG_GROUP)
            group->value[i] = 1;
        else
            math_average_add(&group->avg[i], column->v[i]);
        group->seen[i] |= SEEN_FLOAT;
    }
}

static bool fold_column(void *arg, struct column *column)
{
    struct aggregation_state *state = arg;
    struct group *group = group_of(state, column);
    size_t steps = state->frame->n;
    if (!group)
        return false;

    for (size_t i = 0; column->h && i < steps; i++)
        if (column->kind[i] == CELL_HISTOGRAM && !fold_histogram(state, group, i, column))
            return false;

    if (state->op == AGG_SUM)
        fold_sum(group, column, steps);
    else if (state->op == AGG_MIN || state->op == AGG_MAX)
        fold_extreme(group, column, steps, state->op == AGG_MAX);
    else if (state->op == AGG_STDDEV || state->op == AGG_STDVAR)
        fold_variance(group, column, steps);
    else if (state->op == AGG_QUANTILE)
        return fold_quantile(state, group, column, steps);
    else
        fold_others(state, group, column, steps);
    return true;
}

/* ---- count_values ---- */

/* Counts the sample at step i in the group that is labelled with its value. */
static bool count_value(struct aggregation_state *state, const struct column *column, size_t i,
                        struct labels base)
{
    struct buf text = { 0 };
    if (column->kind[i] == CELL_HISTOGRAM)
        float_histogram_write(&text, column->h[i]);
    else
        num_write_f64(&text, column->v[i], 'f', -1);
    struct labels ls = eval_labels_set(state->ev, base, state->label,
                                       arena_str_take(eval_scratch(state->ev), &text));
    /* A `without` clause can name the new label, which is then dropped. */
    if (state->node->u.aggregate.without)
        ls = grouping_labels(state, ls);
    struct column keeps_name = { .drop_name = false };

    struct label_entry *entry = label_index_get(state->ev, &state->by_labels, ls, /*scope=*/NULL);
    if (!entry->value) {
        entry->labels = labels_copy(state->ev->arena, ls);
        entry->value = group_new(state, &keeps_name, entry->labels);
    }

    struct group *group = entry->value;
    if (!group)
        return false;
    group->value[i]++;
    group->seen[i] |= SEEN_FLOAT;
    return true;
}

static bool count_column_values(void *arg, struct column *column)
{
    struct aggregation_state *state = arg;
    struct labels base = grouping_labels(state, column->labels);
    for (size_t i = 0; i < state->frame->n; i++)
        if (column->kind[i] != CELL_NONE && !count_value(state, column, i, base))
            return false;
    return true;
}

/* ---- Results ---- */

/* Stores the histogram result of step i, or adds a warning if the inputs were incompatible. */
static bool finish_histogram(struct aggregation_state *state, struct group *group, size_t i,
                             struct column *out)
{
    struct eval *ev = state->ev;
    uint32_t at = state->node->u.aggregate.expr->start;
    struct histogram_total *total = group->totals[i];
    if (group->seen[i] & SEEN_FLOAT) {
        annotate_warning(ev, at, "encountered a mix of histograms and floats for aggregation");
        return true;
    }
    /* fold_histogram() has already added the warning about incompatible buckets. */
    if (total->failed)
        return true;

    if (total->seen_reset && total->seen_no_reset)
        annotate_warning(ev, at, "conflicting counter resets during histogram aggregation");
    if (total->reconciled)
        annotate_info(ev, at, "mismatched custom buckets were reconciled during aggregation");
    return column_set_histogram(ev, out, state->frame->n, i,
                                histogram_total_value(ev, total, state->op == AGG_AVG));
}

static double finish_float(struct aggregation_state *state, struct group *group, size_t i)
{
    if (state->op == AGG_SUM)
        return group->value[i] + group->error[i];
    if (state->op == AGG_AVG)
        return math_average_value(&group->avg[i]);
    if (state->op == AGG_STDVAR)
        return group->squared_deviations[i] / group->count[i];
    return state->op == AGG_STDDEV ? sqrt(group->squared_deviations[i] / group->count[i])
                                   : group->value[i];
}

/* Emits one column per group. q holds the parameter of quantile for each step. */
static bool finish_groups(struct aggregation_state *state, const double *q, column_emit *emit,
                          void *arg)
{
    size_t steps = state->frame->n;
    struct column *out = state->groups_count ? column_new(state->ev, steps) : NULL;
    for (size_t k = 0; k < state->groups_count; k++) {
        struct group *group = state->groups[k];
        if (!out || !eval_next_series(state->ev))
            return false;
        column_clear(out, steps);
        out->labels = group->labels;
        out->drop_name = group->drop_name;

        for (size_t i = 0; i < steps; i++) {
            if (group->totals && group->totals[i]) {
                if (!finish_histogram(state, group, i, out))
                    return false;
            } else if (group->seen[i]) {
                double v;
                if (state->op != AGG_QUANTILE)
                    v = finish_float(state, group, i);
                else if (!quantile_at(state, group, i, q[i], &v))
                    return false;
                column_set(out, i, v);
            }
        }

        /* The column is empty if all of the group's samples were ignored or incompatible. */
        size_t cost = column_cost(out, steps);
        if (cost && (!eval_count(state->ev, cost) || !emit(arg, out)))
            return false;
    }
    return true;
}

/* Adds at most three warnings: for NaN, for the largest q above 1 and for the smallest below 0. */
static void warn_quantiles(struct eval *ev, const double *q, size_t steps, uint32_t at)
{
    double lo = 0, hi = 1;
    bool nan = false;
    for (size_t i = 0; i < steps; i++) {
        nan |= isnan(q[i]);
        lo = q[i] < lo ? q[i] : lo;
        hi = q[i] > hi ? q[i] : hi;
    }

    /* A value within [0, 1] adds no warning. */
    annotate_bad_quantile(ev, at, nan ? F64_NAN : 0);
    annotate_bad_quantile(ev, at, hi);
    annotate_bad_quantile(ev, at, lo);
}

bool aggregate_eval(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                    column_emit *emit, void *arg)
{
    struct aggregation_state state = { .grouping = { .keeps = is_grouping_label, .arg = node },
                                       .ev = ev,
                                       .frame = frame,
                                       .node = node,
                                       .op = node->u.aggregate.op };
    double *q = NULL;
    size_t before = ev->samples.held;
    const struct promql_node *param = node->u.aggregate.param;

    if (state.op == AGG_QUANTILE) {
        q = eval_scalar_new(ev, frame, param);
        if (!q)
            return false;
        warn_quantiles(ev, q, frame->n, param->start);
    }
    if (state.op == AGG_COUNT_VALUES) {
        state.label = promql_unparen(param)->u.string.value;
        if (!label_name_is_utf8(state.label))
            return eval_fail(ev, "invalid label name %s", eval_quote(ev, state.label));
    }

    column_emit *accumulate = state.op == AGG_COUNT_VALUES ? count_column_values : fold_column;
    bool ok = eval_vector(ev, frame, node->u.aggregate.expr, accumulate, &state);
    eval_uncount(ev, before);

    if (ok && state.histograms_ignored)
        annotate_info(ev, node->u.aggregate.expr->start, "ignored histogram in %.*s aggregation",
                      STR_ARG(promql_aggregation_text(state.op)));
    ok = ok && finish_groups(&state, q, emit, arg);

    label_index_deinit(&state.by_labels);
    return ok;
}
