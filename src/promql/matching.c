/* Binary operators between two instant vectors, including the set operators.
 *
 * The signature of a series is the set of labels on which it is matched. The "one" side is
 * collected and indexed by signature. Columns with the same signature share an entry, which records
 * the column that is present at each step. Each column of the "many" side is then matched and
 * emitted as it arrives, so that side is never held in memory. The set operators likewise index
 * their right operand and stream the left one.
 *
 * Invariants:
 * - M1: An entry has at most one column per step. A second one is an error if the other side has
 *   any sample at that step, or if a fill modifier is used.
 * - M2: An entry produces at most one result per step for one-to-one matching, and at most one per
 *   step and label set for group_left and group_right.
 * - M3: The columns of the "many" side are distinct (E2). Their results can therefore only be equal
 *   if they differ in the labels that the results lose. The results of an entry are indexed to
 *   check M2 only from the first such difference. */
#include "promql/eval_int.h"

#include "base/utf8.h"

#include <stdlib.h>

/* A result of group_left or group_right that is not indexed yet (M3). */
struct result {
    struct result *next;
    struct labels labels;
    uint8_t steps[]; /* Per step, whether it has a sample. */
};

/* The columns of the "one" side that have the same signature, and the results that they
 * produced. */
struct entry {
    struct column *first;    /* The first column of the "one" side, or NULL. */
    struct column **by_step; /* If there are more: per step, the column that is present, or NULL. */
    struct labels signature; /* The matching labels. */
    struct labels lost;      /* The labels that the first result lost. */
    struct result *unindexed;
    bool is_indexed;
    uint8_t matched[]; /* Per step, whether the "many" side matched. */
};

/* Two columns of the "one" side that violate M1 at some step. */
struct duplicate {
    const struct column *first, *second;
};

/* The value that replaces a missing sample on one side. */
struct fill {
    bool enabled;
    double value;
};

/* The state of one evaluation of an operator. */
struct matching {
    struct eval *ev;
    const struct frame *frame;
    const struct promql_node *node;
    const struct promql_matching *clauses;
    bool swapped; /* The left operand is the "one" side (group_right). */
    struct fill fill_many, fill_one;

    struct label_filter kept, lost; /* The labels of the "many" side that a result has, or lacks. */
    struct label_filter included;   /* The labels that a result copies from the "one" side. */

    /* The index of the "one" side. */
    struct label_filter signature;
    struct label_index by_signature;
    struct entry **entries;
    size_t entries_count, entries_capacity;
    struct duplicate *duplicates; /* One per step, or NULL if there are none. */

    struct label_index results; /* Per entry and result labels, the steps that have a result. */
    struct uniqueness unique;
    struct column *out;
    size_t out_cells;
    uint8_t *out_steps; /* The steps of the result with out->labels, or NULL until it is needed. */
    size_t samples;     /* The samples of the results, and those that their consumer holds. */

    bool failed; /* An error is postponed until the "many" side has been evaluated. */
    struct err error;
    bool (*match)(struct matching *z, struct column *c); /* Processes a streamed column. */
    struct vector alternatives;                          /* The right operand of `or`. */
    column_emit *emit;
    void *arg;
};

static bool is_in_signature(const void *arg, struct str name)
{
    const struct promql_matching *clauses = arg;
    return eval_label_is_projected(name, &clauses->labels, clauses->on);
}

static bool fail_duplicate_series(struct matching *state, const struct duplicate *duplicate)
{
    const struct labels before = duplicate->first->labels, now = duplicate->second->labels;
    const struct labels sig =
        eval_labels_project(state->ev, before, &state->clauses->labels, state->clauses->on);
    const char *a = eval_format_labels(state->ev, before);
    const char *b = eval_format_labels(state->ev, now);

    /* Like Prometheus, order the series so that the message is deterministic. */
    const bool in_order = strcmp(a, b) <= 0;
    return eval_fail(state->ev,
                     "found duplicate series for the match group %s on the %s hand-side of the "
                     "operation: [%s, %s];many-to-many "
                     "matching not allowed: matching labels must be unique on one side",
                     eval_format_labels(state->ev, sig), state->swapped ? "left" : "right",
                     in_order ? a : b, in_order ? b : a);
}

/* Returns the entry for the signature of ls. Returns NULL if it is absent and create is false, or
 * if allocation fails. */
static struct entry *entry_get(struct matching *state, struct labels ls, bool create)
{
    struct eval *ev = state->ev;
    struct label_entry *found =
        label_filter_lookup(ev, &state->signature, &state->by_signature, ls, create);
    if (!found || found->value)
        return found ? found->value : NULL;

    state->entries = eval_grow(ev, state->entries, state->entries_count, &state->entries_capacity,
                               sizeof(struct entry *));
    if (!state->entries)
        return NULL;
    struct entry *entry = eval_alloc(ev, sizeof *entry + state->frame->n, 1);
    if (!entry)
        return NULL;
    entry->signature = found->labels;
    found->value = entry;
    state->entries[state->entries_count++] = entry;
    return entry;
}

/* Returns the column of the "one" side that has a sample at step i, or NULL. */
static inline const struct column *partner_at(const struct entry *entry, size_t i)
{
    if (!entry || !entry->first)
        return NULL;
    if (entry->by_step)
        return entry->by_step[i];
    return entry->first->kind[i] != CELL_NONE ? entry->first : NULL;
}

/* Adds a further column with the entry's signature. If two columns have a sample at the same step
 * (M1), the first such pair is recorded, and match_column() fails if the "many" side has a sample
 * there. With a fill modifier, it is an error at once. */
static bool add_to_entry(struct matching *state, struct entry *entry, struct column *column)
{
    const size_t steps = state->frame->n;
    if (!entry->by_step) {
        entry->by_step = eval_alloc(state->ev, steps, sizeof(struct column *));
        if (!entry->by_step)
            return false;
        for (size_t i = 0; i < steps; i++)
            entry->by_step[i] = entry->first->kind[i] != CELL_NONE ? entry->first : NULL;
    }

    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] == CELL_NONE)
            continue;
        const struct duplicate pair = { entry->by_step[i], column };
        entry->by_step[i] = column;
        if (!pair.first)
            continue;
        if (state->fill_many.enabled || state->fill_one.enabled)
            return fail_duplicate_series(state, &pair);
        if (!state->duplicates) {
            state->duplicates = eval_alloc(state->ev, steps, sizeof *state->duplicates);
            if (!state->duplicates)
                return false;
        }
        if (!state->duplicates[i].first)
            state->duplicates[i] = pair;
    }
    return true;
}

/* Returns whether a signature includes __name__, __type__ or __unit__. A result may lose these
 * labels, so only then can two different signatures give results with equal labels. */
static bool signature_has_name_label(struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++)
        if (eval_is_name_type_or_unit(ls.v[i].name))
            return true;
    return false;
}

/* Stores a copy of a column of the "one" side under its signature. */
static bool index_column(void *arg, struct column *column)
{
    struct matching *state = arg;
    struct entry *entry = entry_get(state, column->labels, /*create=*/true);
    if (!entry)
        return false;
    column = column_copy(state->ev, column, state->frame->n);
    if (!column)
        return false;

    /* Turn on the check for results with equal labels if they have become possible. With delayed
     * name removal, the final result is checked instead. */
    state->unique.may_collide |=
        !state->ev->delays_name_removal && signature_has_name_label(entry->signature);
    if (entry->first)
        return add_to_entry(state, entry, column);
    entry->first = column;
    return true;
}

/* Returns whether a label of the "one" side appears in the result. */
static bool result_includes(const void *arg, struct str name)
{
    const struct matching *state = arg;
    return eval_label_is_projected(name, &state->clauses->include, /*keep=*/true);
}

/* Returns whether a label of the "many" side appears in the result. */
static bool result_keeps(const void *arg, struct str name)
{
    const struct matching *state = arg;
    const struct promql_node *node = state->node;
    if (result_includes(state, name))
        return false;
    if (eval_is_name_type_or_unit(name)) {
        /* Comparisons and trims keep the name. `bool` drops it, here or by delayed name removal. */
        bool filters =
            promql_op_is_comparison(node->u.binary.op) || promql_op_is_trim(node->u.binary.op);
        if (!filters || (node->u.binary.return_bool && !state->ev->delays_name_removal))
            return false;
    }
    /* A one-to-one result has only the labels in on(), or those that are not in ignoring(). */
    return state->clauses->card != CARD_ONE_TO_ONE ||
           eval_label_is_projected(name, &state->clauses->labels, /*keep=*/true) ==
               state->clauses->on;
}

static bool result_loses(const void *arg, struct str name)
{
    return !result_keeps(arg, name);
}

/* Computes the labels of a result from those of the two matched series. The array is new. */
static struct labels result_labels(struct matching *state, struct labels many, struct labels one)
{
    const struct labels kept = label_filter_apply(state->ev, &state->kept, many);
    const struct labels included = label_filter_apply(state->ev, &state->included, one);
    struct label *v = arena_alloc_array(state->ev->arena, kept.n + included.n, sizeof *v);
    size_t n = kept.n;
    if (n)
        memcpy(v, kept.v, n * sizeof *v);

    /* Insert the included labels in the order of their names. */
    for (size_t i = 0; i < included.n; i++) {
        size_t at = n++;
        for (; at > 0 && str_cmp(v[at - 1].name, included.v[i].name) > 0; at--)
            v[at] = v[at - 1];
        v[at] = included.v[i];
    }
    return (struct labels){ v, n };
}

/* Returns the steps at which the indexed result with these labels has a sample, or NULL if
 * allocation fails. */
static uint8_t *indexed_steps(struct matching *state, const struct entry *entry,
                              struct labels labels)
{
    struct label_entry *result = label_index_get(state->ev, &state->results, labels, entry);
    if (!result->value)
        result->value = eval_alloc(state->ev, state->frame->n, 1);
    return result->value;
}

/* Moves the entry's results from its list into the index by labels, because later results may now
 * be equal to them (M3). */
static bool index_results(struct matching *state, struct entry *entry)
{
    for (const struct result *result = entry->unindexed; result; result = result->next) {
        uint8_t *steps = indexed_steps(state, entry, result->labels);
        if (!steps)
            return false;
        for (size_t i = 0; i < state->frame->n; i++)
            steps[i] |= result->steps[i];
    }
    entry->is_indexed = true;
    return true;
}

/* Returns the steps at which earlier results could have the labels of state->out, which derive from
 * `many`. Returns NULL if allocation fails. */
static uint8_t *result_steps(struct matching *state, struct entry *entry, struct labels many)
{
    /* With delayed name removal, some functions emit columns with equal labels, so the shortcut of
     * M3 is not safe. */
    if (entry->is_indexed || state->ev->delays_name_removal)
        return indexed_steps(state, entry, state->out->labels);

    /* Distinct series that all lose the same labels remain distinct and need no lookup (M3). */
    const struct labels lost = label_filter_apply(state->ev, &state->lost, many);
    if (!entry->unindexed)
        entry->lost = eval_labels_copy_array(state->ev, lost);
    else if (!labels_eq(lost, entry->lost))
        return index_results(state, entry) ? indexed_steps(state, entry, state->out->labels) : NULL;

    struct result *result = eval_alloc(state->ev, sizeof *result + state->frame->n, 1);
    if (!result)
        return NULL;
    result->next = entry->unindexed;
    result->labels = state->out->labels;
    entry->unindexed = result;
    return result->steps;
}

/* Records a match at step i. Fails if the entry already has a result there: any result for
 * one-to-one matching, or one with the same labels for group_left and group_right (M2). */
static bool check_unique_result(struct matching *state, struct entry *entry, struct labels many,
                                size_t i)
{
    if (state->clauses->card == CARD_ONE_TO_ONE) {
        if (entry->matched[i])
            return eval_fail(state->ev, "multiple matches for labels: many-to-one matching must be "
                                        "explicit (group_left/group_right)");
        entry->matched[i] = 1;
        return true;
    }

    if (!state->out_steps) {
        state->out_steps = result_steps(state, entry, many);
        if (!state->out_steps)
            return false;
    }
    if (state->out_steps[i])
        return eval_fail(state->ev,
                         "multiple matches for labels: grouping labels must ensure unique matches");
    entry->matched[i] = 1;
    state->out_steps[i] = 1;
    return true;
}

static struct point cell_of(const struct column *column, size_t i)
{
    return (struct point){ column->kind[i], column->v[i],
                           column->kind[i] == CELL_HISTOGRAM ? column->h[i] : NULL };
}

/* Computes cell i of state->out. *valid is false if the operands are incompatible. */
static bool combine(struct matching *state, size_t i, const struct point *many,
                    const struct point *one, bool *valid)
{
    struct column *out = state->out;
    const struct promql_node *node = state->node;
    const struct point *lhs = state->swapped ? one : many;
    const struct point *rhs = state->swapped ? many : one;
    struct point value;
    bool keep;
    binary_points(state->ev, node, lhs, rhs, &value, &keep);
    *valid = value.kind != CELL_NONE;
    if (!*valid)
        return true;

    if (promql_op_is_comparison(node->u.binary.op)) {
        if (node->u.binary.return_bool)
            value = (struct point){ CELL_FLOAT, keep, NULL };
        else if (!keep)
            return true;
    }

    state->out_cells++;
    if (value.kind == CELL_HISTOGRAM)
        return column_set_histogram(state->ev, out, state->frame->n, i, value.h);
    out->kind[i] = CELL_FLOAT;
    memcpy(&out->v[i], &value.v, sizeof value.v);
    return true;
}

/* Emits the result column if it has samples, and empties it. */
static bool flush_result(struct matching *state)
{
    struct eval *ev = state->ev;
    struct column *out = state->out;
    const size_t before = ev->samples.held, steps = state->frame->n;
    bool ok = true;
    if (state->out_cells > 0) {
        out->drop_name = state->node->u.binary.return_bool && ev->delays_name_removal;
        const size_t cost = out->h ? column_cost(out, steps) : state->out_cells;
        ok = eval_count(ev, cost) && uniqueness_check(ev, &state->unique, out, steps) &&
             state->emit(state->arg, out);

        /* The samples that emit() retained count towards the limit only after the operands have
         * been released. matching_eval() adds them then. */
        state->samples += ev->samples.held - before;
        eval_uncount(ev, before + cost);
        column_clear(out, steps);
    }

    state->out_cells = 0;
    state->out_steps = NULL;
    return ok;
}

/* Continues the result column if its labels stay the same with a new partner, or starts another. */
static bool change_partner(struct matching *state, struct labels many, struct labels one,
                           bool is_first)
{
    const struct labels labels = result_labels(state, many, one);
    if (!is_first && labels_eq(labels, state->out->labels))
        return true;
    bool ok = flush_result(state);
    state->out->labels = labels;
    return ok;
}

/* Matches a column of the "many" side. The partner can differ between steps. */
static bool match_column(struct matching *state, struct column *column)
{
    const struct point filled = { CELL_FLOAT, state->fill_one.value, NULL };
    for (size_t i = 0; state->duplicates && i < state->frame->n; i++)
        if (column->kind[i] != CELL_NONE && state->duplicates[i].first)
            return fail_duplicate_series(state, &state->duplicates[i]);

    /* With a fill value, a missing entry is created, and NULL means that allocation failed. Without
     * one, NULL means that the series has no partner and is dropped. */
    struct entry *entry = entry_get(state, column->labels, state->fill_one.enabled);
    if (!entry)
        return !state->fill_one.enabled;

    const struct column *partner = NULL;
    bool is_first = true;
    for (size_t i = 0; i < state->frame->n; i++) {
        if (column->kind[i] == CELL_NONE)
            continue;
        const struct column *one = partner_at(entry, i);
        if (!one && !state->fill_one.enabled)
            continue;
        if ((is_first || one != partner) &&
            !change_partner(state, column->labels, one ? one->labels : entry->signature, is_first))
            return false;
        partner = one;
        is_first = false;

        const struct point many = cell_of(column, i);
        const struct point other = one ? cell_of(one, i) : filled;
        bool valid;
        if (!combine(state, i, &many, &other, &valid) ||
            (valid && !check_unique_result(state, entry, column->labels, i)))
            return false;
    }
    return flush_result(state);
}

/* Combines the unmatched samples of an entry with the fill value of the "many" side. */
static bool fill_unmatched(struct matching *state, const struct entry *entry)
{
    const struct point filled = { CELL_FLOAT, state->fill_many.value, NULL };
    const struct column *partner = NULL;
    for (size_t i = 0; i < state->frame->n; i++) {
        const struct column *one = partner_at(entry, i);
        if (!one || entry->matched[i])
            continue;
        if (one != partner &&
            !change_partner(state, entry->signature, one->labels, partner == NULL))
            return false;
        partner = one;

        const struct point other = cell_of(one, i);
        bool valid;
        if (!combine(state, i, &filled, &other, &valid))
            return false;
    }
    return flush_result(state);
}

/* Postpones an execution error, because Prometheus reports an error of the left operand first, then
 * one of the right operand, and only then one of the operation. Returns false for other errors,
 * which end the query at once. */
static bool postpone_error(struct matching *state)
{
    state->failed = true;
    state->error = *state->ev->err;
    return state->error.code == ERR_INVALID;
}

static bool report_postponed_error(struct matching *state)
{
    return !state->failed || err_copy(state->ev->err, &state->error);
}

static bool match_or_postpone(void *arg, struct column *column)
{
    struct matching *state = arg;
    return state->failed || state->match(state, column) || postpone_error(state);
}

/* Passes the columns of the "one" side to `index`, and then those of the other side to
 * state->match. */
static bool evaluate_operands(struct matching *state, column_emit *index)
{
    struct eval *ev = state->ev;
    const struct promql_node *lhs = state->node->u.binary.lhs, *rhs = state->node->u.binary.rhs;
    if (state->swapped)
        return eval_vector(ev, state->frame, lhs, index, state) &&
               eval_vector(ev, state->frame, rhs, match_or_postpone, state);

    /* The annotations of the right operand are added last, since the last position of a repeated
     * message is the one that is reported. */
    const struct query_annotations earlier = ev->annotations;
    const size_t before = ev->samples.held;
    ev->annotations = (struct query_annotations){ 0 };
    bool ok = eval_vector(ev, state->frame, rhs, index, state) || postpone_error(state);
    struct query_annotations of_right = ev->annotations;
    ev->annotations = earlier;

    /* For the sample limit, the right operand also counts as if it had been evaluated last. */
    const size_t right_samples = ev->samples.held - before;
    eval_uncount(ev, before);
    ok = ok && eval_vector(ev, state->frame, lhs, match_or_postpone, state) &&
         eval_count(ev, right_samples);
    annotations_merge(ev, &of_right);
    int_map_deinit(&of_right.by_key);
    return ok;
}

bool matching_eval(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                   column_emit *emit, void *arg)
{
    const struct promql_matching *clauses = &node->u.binary.matching;
    struct matching state = { .ev = ev,
                              .frame = frame,
                              .node = node,
                              .clauses = clauses,
                              .swapped = clauses->card == CARD_ONE_TO_MANY,
                              .unique.may_collide = !ev->delays_name_removal &&
                                                    (clauses->fill_left || clauses->fill_right),
                              .out = column_new(ev, frame->n),
                              .match = match_column,
                              .emit = emit,
                              .arg = arg };
    const struct fill left = { clauses->fill_left, clauses->fill_left_value };
    const struct fill right = { clauses->fill_right, clauses->fill_right_value };
    state.fill_many = state.swapped ? right : left;
    state.fill_one = state.swapped ? left : right;
    state.signature = (struct label_filter){ .keeps = is_in_signature, .arg = clauses };
    state.kept = (struct label_filter){ .keeps = result_keeps, .arg = &state };
    state.lost = (struct label_filter){ .keeps = result_loses, .arg = &state };
    state.included = (struct label_filter){ .keeps = result_includes, .arg = &state };
    const size_t before = ev->samples.held;

    bool ok =
        state.out && evaluate_operands(&state, index_column) && report_postponed_error(&state);
    for (size_t k = 0; ok && state.fill_many.enabled && k < state.entries_count; k++)
        ok = eval_next_series(ev) && fill_unmatched(&state, state.entries[k]);

    eval_uncount(ev, before);
    ok = ok && eval_count(ev, state.samples);
    label_index_deinit(&state.by_signature);
    label_index_deinit(&state.results);
    uniqueness_deinit(&state.unique);
    return ok;
}

/* ---- and, or, unless ---- */

/* The set operators map each signature of the right operand to an array with one element per step.
 * An element is non-zero if the operand that filters the other one has a sample at that step. That
 * operand is the left one for `or`, and otherwise the right one. */

/* Returns the array for the signature of the column, or NULL if the right operand lacks the
 * signature. */
static uint8_t *find_presence(struct matching *state, const struct column *column)
{
    const struct label_entry *entry = label_filter_lookup(
        state->ev, &state->signature, &state->by_signature, column->labels, /*add=*/false);
    return entry ? entry->value : NULL;
}

static void mark_presence(uint8_t *present, const struct column *column, size_t steps)
{
    for (size_t i = 0; i < steps; i++)
        present[i] |= column->kind[i];
}

static bool index_right_column(void *arg, struct column *column)
{
    struct matching *state = arg;
    struct label_entry *entry = label_filter_lookup(
        state->ev, &state->signature, &state->by_signature, column->labels, /*add=*/true);
    if (!entry->value) {
        entry->value = eval_alloc(state->ev, state->frame->n, 1);
        if (!entry->value)
            return false;
    }

    if (state->node->u.binary.op == OP_OR)
        return eval_vector_add(state->ev, &state->alternatives,
                               column_copy(state->ev, column, state->frame->n));
    mark_presence(entry->value, column, state->frame->n);
    return true;
}

/* Emits the column if it has samples. They count towards the limit once the operands have been
 * released. */
static bool emit_member(struct matching *state, struct column *column)
{
    const size_t before = state->ev->samples.held;
    const size_t cost = column_cost(column, state->frame->n);
    const bool ok = cost == 0 || state->emit(state->arg, column);
    state->samples += cost + state->ev->samples.held - before;
    eval_uncount(state->ev, before);
    return ok;
}

/* Emits the samples of the column whose signature is present at their step for `and`, or absent
 * otherwise. */
static bool emit_filtered(struct matching *state, struct column *column)
{
    const bool is_and = state->node->u.binary.op == OP_AND;
    const uint8_t *present = find_presence(state, column);
    /* Without a partner at any step, `and` drops the column and `unless` keeps all of it. */
    if (!present)
        return is_and || emit_member(state, column);

    for (size_t i = 0; i < state->frame->n; i++)
        if ((present[i] != 0) != is_and)
            column->kind[i] = CELL_NONE;
    return emit_member(state, column);
}

/* Emits a column of the left operand of `or`. */
static bool emit_preferred(struct matching *state, struct column *column)
{
    uint8_t *present = find_presence(state, column);
    if (present)
        mark_presence(present, column, state->frame->n);
    return emit_member(state, column);
}

bool matching_eval_set(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                       column_emit *emit, void *arg)
{
    struct matching state = { .ev = ev,
                              .frame = frame,
                              .node = node,
                              .clauses = &node->u.binary.matching,
                              .match = node->u.binary.op == OP_OR ? emit_preferred : emit_filtered,
                              .emit = emit,
                              .arg = arg };
    state.signature = (struct label_filter){ .keeps = is_in_signature, .arg = state.clauses };
    const size_t before = ev->samples.held;

    bool ok = evaluate_operands(&state, index_right_column) && report_postponed_error(&state);
    for (size_t k = 0; ok && k < state.alternatives.n; k++)
        ok = eval_next_series(ev) && emit_filtered(&state, state.alternatives.v[k]);

    label_index_deinit(&state.by_signature);
    eval_uncount(ev, before);
    return ok && eval_count(ev, state.samples);
}
