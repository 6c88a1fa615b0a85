/* Applies binary operators to a pair of samples, and to a vector and a scalar. Operators between
 * two vectors are in matching.c. */
#include "promql/eval_int.h"

#include <math.h>

static void annotate_incompatible_types(struct eval *ev, const struct promql_node *node,
                                        const struct point *lhs, const struct point *rhs)
{
    annotate_info(ev, node->start,
                  "incompatible sample types encountered for binary operator \"%.*s\": %s %.*s %s",
                  STR_ARG(promql_op_text(node->u.binary.op)),
                  lhs->kind == CELL_HISTOGRAM ? "histogram" : "float",
                  STR_ARG(promql_op_text(node->u.binary.op)),
                  rhs->kind == CELL_HISTOGRAM ? "histogram" : "float");
}

/* Adds or subtracts two histograms. Adds a warning and leaves *out unchanged if they are
 * incompatible. */
static void add_histograms(struct eval *ev, const struct promql_node *node, const struct point *lhs,
                           const struct point *rhs, struct point *out)
{
    bool sub = node->u.binary.op == OP_SUB;
    struct float_histogram *h = eval_clone_histogram(eval_scratch(ev), lhs->h);
    struct histogram_notes notes = { 0 };
    bool ok = sub ? float_histogram_sub(eval_scratch(ev), h, rhs->h, &notes)
                  : float_histogram_add(eval_scratch(ev), h, rhs->h, &notes);
    if (!ok) {
        annotate_warning(ev, node->start,
                         "incompatible bucket layout encountered for binary operator %.*s",
                         STR_ARG(promql_op_text(node->u.binary.op)));
        return;
    }

    const char *what = sub ? "subtraction" : "addition";
    if (notes.bounds_reconciled)
        annotate_info(ev, node->start, "mismatched custom buckets were reconciled during %s", what);
    if (notes.reset_collision) {
        annotate_warning(ev, node->start, "conflicting counter resets during histogram %s", what);
        return;
    }

    if (sub)
        h->hint = RESET_GAUGE;
    float_histogram_compact(eval_scratch(ev), h);
    *out = (struct point){ CELL_HISTOGRAM, 0, h };
}

static void scale_histogram(struct eval *ev, const struct float_histogram *h, double factor,
                            bool divide, struct point *out)
{
    struct float_histogram *copy = eval_clone_histogram(eval_scratch(ev), h);
    if (divide)
        float_histogram_div(copy, factor);
    else
        float_histogram_mul(copy, factor);
    float_histogram_compact(eval_scratch(ev), copy);
    *out = (struct point){ CELL_HISTOGRAM, 0, copy };
}

void binary_points(struct eval *ev, const struct promql_node *node, const struct point *lhs,
                   const struct point *rhs, struct point *out, bool *keep)
{
    enum promql_op op = node->u.binary.op;
    bool lhs_histogram = lhs->kind == CELL_HISTOGRAM;
    bool rhs_histogram = rhs->kind == CELL_HISTOGRAM;
    out->kind = CELL_NONE;
    *keep = true;

    if (!lhs_histogram && !rhs_histogram && !promql_op_is_trim(op)) {
        double v = math_op(op, lhs->v, rhs->v);
        if (promql_op_is_comparison(op)) {
            *keep = v != 0;
            v = lhs->v;
        }
        *out = (struct point){ CELL_FLOAT, v, NULL };
    } else if (lhs_histogram && rhs_histogram && (op == OP_EQ || op == OP_NE)) {
        *keep = float_histogram_eq(lhs->h, rhs->h) == (op == OP_EQ);
        *out = *lhs;
    } else if (lhs_histogram && rhs_histogram && (op == OP_ADD || op == OP_SUB)) {
        add_histograms(ev, node, lhs, rhs, out);
    } else if (lhs_histogram && !rhs_histogram && (op == OP_MUL || op == OP_DIV)) {
        scale_histogram(ev, lhs->h, rhs->v, op == OP_DIV, out);
    } else if (!lhs_histogram && rhs_histogram && op == OP_MUL) {
        scale_histogram(ev, rhs->h, lhs->v, /*divide=*/false, out);
    } else if (lhs_histogram && !rhs_histogram && promql_op_is_trim(op)) {
        *out = (struct point){ CELL_HISTOGRAM, 0,
                               eval_trim_histogram(ev, lhs->h, rhs->v, op == OP_TRIM_UPPER) };
    } else {
        annotate_incompatible_types(ev, node, lhs, rhs);
    }
}

/* ---- Operators between a vector and a scalar ---- */

struct by_scalar {
    struct eval *ev;
    const struct frame *frame;
    const struct promql_node *node;
    const double *scalar;
    bool scalar_left, drops_name;
    struct uniqueness unique;
    column_emit *emit;
    void *arg;
};

/* Applies the operator to each cell in place. Returns the number of samples that remain. */
static size_t apply_to_cells(struct by_scalar *operation, struct column *column)
{
    size_t cells = 0;
    const struct promql_node *node = operation->node;
    enum promql_op op = node->u.binary.op;
    bool compare = promql_op_is_comparison(op);
    const struct step_range extent = column_extent(column, operation->frame->n);
    for (size_t i = extent.begin; i < extent.end; i++) {
        if (column->kind[i] == CELL_NONE)
            continue;
        struct point sample = { column->kind[i], column->v[i],
                                column->kind[i] == CELL_HISTOGRAM ? column->h[i] : NULL };
        struct point scalar = { CELL_FLOAT, operation->scalar[i], NULL }, out;
        bool keep;
        binary_points(operation->ev, node, operation->scalar_left ? &scalar : &sample,
                      operation->scalar_left ? &sample : &scalar, &out, &keep);

        /* Without `bool`, a comparison keeps the vector's sample, even if it is the right
         * operand. */
        if (compare && out.kind != CELL_NONE) {
            if (node->u.binary.return_bool)
                out = (struct point){ CELL_FLOAT, keep, NULL };
            else
                out = keep ? sample : (struct point){ CELL_NONE, 0, NULL };
        }

        column->kind[i] = (uint8_t)out.kind;
        if (out.kind == CELL_FLOAT)
            memcpy(&column->v[i], &out.v, sizeof out.v);
        else if (out.kind == CELL_HISTOGRAM)
            column->h[i] = out.h;
        if (out.kind != CELL_NONE)
            cells++;
    }
    return cells;
}

/* The fast path for arithmetic on floats. Returns false, without changing the column, if it does
 * not apply. */
static bool try_float_arithmetic(const struct by_scalar *operation, struct column *column)
{
    enum promql_op op = operation->node->u.binary.op;
    if (column->h || promql_op_is_comparison(op) || promql_op_is_trim(op))
        return false;
    const struct step_range extent = column_extent(column, operation->frame->n);
    for (size_t i = extent.begin; i < extent.end; i++)
        column->v[i] = operation->scalar_left ? math_op(op, operation->scalar[i], column->v[i])
                                              : math_op(op, column->v[i], operation->scalar[i]);
    return true;
}

static bool apply_to_column(void *arg, struct column *column)
{
    struct by_scalar *operation = arg;
    if (!try_float_arithmetic(operation, column) && apply_to_cells(operation, column) == 0)
        return true;
    if (operation->drops_name)
        column_drop_name(operation->ev, column);
    return uniqueness_check(operation->ev, &operation->unique, column, operation->frame->n) &&
           operation->emit(operation->arg, column);
}

bool binary_eval(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                 column_emit *emit, void *arg)
{
    const struct promql_node *lhs = node->u.binary.lhs, *rhs = node->u.binary.rhs;
    if (lhs->type == PROMQL_VECTOR && rhs->type == PROMQL_VECTOR)
        return promql_op_is_set(node->u.binary.op) ? matching_eval_set(ev, frame, node, emit, arg)
                                                   : matching_eval(ev, frame, node, emit, arg);

    enum promql_op op = node->u.binary.op;
    struct by_scalar operation = { .ev = ev,
                                   .frame = frame,
                                   .node = node,
                                   .scalar_left = lhs->type == PROMQL_SCALAR,
                                   .emit = emit,
                                   .arg = arg };
    operation.drops_name =
        node->u.binary.return_bool || !(promql_op_is_comparison(op) || promql_op_is_trim(op));
    operation.unique.may_collide = operation.drops_name && !ev->delays_name_removal &&
                                   eval_names_may_differ(operation.scalar_left ? rhs : lhs);

    operation.scalar = eval_scalar_new(ev, frame, operation.scalar_left ? lhs : rhs);
    bool ok = operation.scalar && eval_vector(ev, frame, operation.scalar_left ? rhs : lhs,
                                              apply_to_column, &operation);
    uniqueness_deinit(&operation.unique);
    return ok;
}
