/* Runs a query and dispatches evaluation by node kind.
 *
 * A query is planned (plan.c), and a querier is opened for the time range that the plan reads. The
 * root is then evaluated over the query's frame, and each of its columns becomes a series of the
 * result (result.c). Finally the querier is closed.
 *
 * As in Prometheus, the sample limit applies to the samples that are held at one time. A node that
 * has consumed its operands releases their samples with eval_uncount() and counts its own. Memory
 * is limited by memory_max_bytes, and recursion by PROMQL_DEPTH_MAX. */
#include "promql/eval_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/stopwatch.h"

/* ---- Errors and limits ---- */

bool eval_fail(struct eval *ev, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(ev->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    return false;
}

static bool out_of_memory(struct eval *ev)
{
    /* The message names the flag only for the queries to which it applies, and not for rules. */
    const bool has_flag = ev->run->memory && ev->run->memory_class == MEMORY_QUERIES;
    memory_count_rejection(ev->run->memory, ev->run->memory_class);
    return err_set(ev->err, ERR_LIMIT, "query needs more than %zu bytes of memory%s",
                   ev->memory_max, has_flag ? " (limited by TOCSIN_QUERY_MAX_MEMORY)" : "");
}

/* Checks that the arenas of the query can grow by `more` bytes, and reserves that much from the
 * memory policy. */
static bool reserve_memory(struct eval *ev, size_t more)
{
    struct eval *root = ev;
    const struct eval_scratch *scratch = ev->scratch;
    size_t used = ev->arena->used_bytes + scratch->series.used_bytes + scratch->decoded_bytes +
                  scratch->responses.bytes;
    while (root->parent) {
        root = root->parent;
        used += root->arena->used_bytes;
    }
    if (UNLIKELY(used > ev->memory_max || more > ev->memory_max - used))
        return out_of_memory(ev);
    if (used + more > root->peak_bytes)
        root->peak_bytes = used + more;

    /* The user never sees this message. promql_run() waits for memory and starts the query again,
     * or reports its own error. */
    return LIKELY(used + more <= root->memory.bytes) ||
           memory_reserve(&root->memory, used + more) ||
           err_set(ev->err, ERR_LIMIT, "not enough memory");
}

static bool check_stop(struct eval *ev)
{
    int stop =
        ev->run->stop ? atomic_load_explicit(ev->run->stop, memory_order_relaxed) : PROMQL_CONTINUE;
    if (UNLIKELY(stop == PROMQL_CANCELLED))
        return err_set(ev->err, ERR_CANCELLED, "query was canceled in expression evaluation");
    if (UNLIKELY(stop == PROMQL_TIMED_OUT))
        return err_set(ev->err, ERR_TIMEOUT, "query timed out in expression evaluation");
    return true;
}

bool eval_poll(struct eval *ev)
{
    return check_stop(ev) && reserve_memory(ev, /*more=*/0);
}

/* Implements query_account.approve. The arena is that of an evaluation, so it is counted anyway. */
static bool approve_responses(struct query_account *account, const struct arena *arena,
                              struct err *err)
{
    struct eval *ev = container_of(account, struct eval_scratch, responses)->innermost;
    (void)arena;
    return eval_poll(ev) || err_copy(err, ev->err);
}

bool eval_next_series(struct eval *ev)
{
    /* Polling comes first, so that the memory of the previous series counts towards the limits. */
    const bool ok = eval_poll(ev);
    if (ev->scratch->series.used_bytes > 0)
        arena_reset(&ev->scratch->series);
    return ok;
}

bool eval_count(struct eval *ev, size_t samples)
{
    ev->samples.held += samples;
    if (ev->samples.held > ev->samples.held_peak)
        ev->samples.held_peak = ev->samples.held;
    return ev->samples.held <= ev->samples.held_max ||
           err_set(ev->err, ERR_LIMIT,
                   "query processing would load too many samples into memory in query execution");
}

/* Every large allocation passes through here, so this is also where a growing query is stopped. */
void *eval_alloc(struct eval *ev, size_t count, size_t size)
{
    size_t bytes;
    if (__builtin_mul_overflow(count, size, &bytes))
        bytes = SIZE_MAX;
    if (!check_stop(ev) || !slice_count_bytes(ev, bytes) || !reserve_memory(ev, bytes))
        return NULL;
    return arena_alloc(ev->arena, count ? bytes : size);
}

void *eval_grow(struct eval *ev, void *v, size_t n, size_t *capacity, size_t size)
{
    if (n < *capacity)
        return v;
    *capacity = n ? n * 2 : 16;
    void *grown = eval_alloc(ev, *capacity, size);
    return grown && n ? memcpy(grown, v, n * size) : grown;
}

/* ---- Vectors ---- */

struct collector {
    struct eval *ev;
    size_t steps;
    struct vector *out;
};

static bool collect_column(void *arg, struct column *column)
{
    struct collector *collector = arg;
    return eval_vector_add(collector->ev, collector->out,
                           column_copy(collector->ev, column, collector->steps));
}

bool eval_dropping_names(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                         struct uniqueness *unique, column_emit *emit, void *arg)
{
    unique->may_collide = !ev->delays_name_removal && eval_names_may_differ(node);
    bool ok = eval_vector(ev, frame, node, emit, arg);
    uniqueness_deinit(unique);
    return ok;
}

bool eval_collect(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                  struct vector *out)
{
    struct collector collector = { ev, frame->n, out };
    return eval_vector(ev, frame, node, collect_column, &collector);
}

/* Callbacks may modify the column that they receive, so they get a scratch copy. */
bool eval_emit_vector(struct eval *ev, size_t steps, const struct vector *vec, column_emit *emit,
                      void *arg)
{
    struct column *scratch = vec->n ? column_new(ev, steps) : NULL;
    const struct float_histogram **h = NULL;
    if (vec->n && !scratch)
        return false;

    for (size_t k = 0; k < vec->n; k++) {
        const struct column *column = vec->v[k];
        if (!eval_next_series(ev))
            return false;

        scratch->labels = column->labels;
        scratch->drop_name = column->drop_name;
        memcpy(scratch->kind, column->kind, steps);
        memcpy(scratch->v, column->v, steps * sizeof *column->v);
        scratch->h = NULL;
        if (column->h) {
            if (!h) {
                h = eval_alloc(ev, steps, sizeof *h);
                if (!h)
                    return false;
            }
            memcpy(h, column->h, steps * sizeof *h);
            scratch->h = h;
        }

        if (!emit(arg, scratch))
            return false;
    }
    return true;
}

/* Expands the single-step result of a step-invariant expression to all steps. */
struct repeater {
    struct eval *ev;
    size_t steps;
    struct column *out;
    column_emit *emit;
    void *arg;
};

static bool repeat_column(void *arg, struct column *column)
{
    struct repeater *repeater = arg;
    if (!repeater->out) {
        repeater->out = column_new(repeater->ev, repeater->steps);
        if (!repeater->out)
            return false;
    }

    struct column *out = repeater->out;
    out->labels = column->labels;
    out->drop_name = column->drop_name;
    out->h = NULL;

    memset(out->kind, column->kind[0], repeater->steps);
    for (size_t i = 0; i < repeater->steps; i++)
        out->v[i] = column->v[0];
    if (column->kind[0] == CELL_HISTOGRAM) {
        for (size_t i = 0; i < repeater->steps; i++)
            if (!column_set_histogram(repeater->ev, out, repeater->steps, i, column->h[0]))
                return false;
    }
    /* The sample of the first step has already been counted. */
    return eval_count(repeater->ev, repeater->steps - 1) && repeater->emit(repeater->arg, out);
}

/* Attributes the samples read since `before` to every step of the frame. Always returns true. */
static bool repeat_statistics(struct eval *ev, const struct frame *frame, uint64_t before)
{
    uint64_t once = ev->samples.read - before;
    ev->samples.read = before;
    for (size_t i = 0; i < frame->n; i++)
        eval_record_read(ev, frame, i, once);
    return true;
}

struct negator {
    struct eval *ev;
    size_t steps;
    struct uniqueness unique;
    column_emit *emit;
    void *arg;
};

static bool negate_column(void *arg, struct column *column)
{
    struct negator *negator = arg;
    const struct step_range extent = column_extent(column, negator->steps);
    for (size_t i = extent.begin; i < extent.end; i++) {
        column->v[i] = -column->v[i];
        if (column->kind[i] == CELL_HISTOGRAM) {
            struct float_histogram *h =
                eval_clone_histogram(eval_scratch(negator->ev), column->h[i]);
            float_histogram_mul(h, -1);
            column->h[i] = h;
        }
    }

    column_drop_name(negator->ev, column);
    return uniqueness_check(negator->ev, &negator->unique, column, negator->steps) &&
           negator->emit(negator->arg, column);
}

static bool unary_eval(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                       column_emit *emit, void *arg)
{
    if (!node->u.unary.minus)
        return eval_vector(ev, frame, node->u.unary.expr, emit, arg);
    struct negator negator = { .ev = ev, .steps = frame->n, .emit = emit, .arg = arg };
    return eval_dropping_names(ev, frame, node->u.unary.expr, &negator.unique, negate_column,
                               &negator);
}

static bool dispatch_vector(struct eval *ev, const struct frame *frame,
                            const struct promql_node *node, column_emit *emit, void *arg)
{
    switch (node->kind) {
    case NODE_SELECTOR:
        return selector_eval(ev, frame, node, emit, arg);
    case NODE_PAREN:
        return eval_vector(ev, frame, node->u.paren.expr, emit, arg);
    case NODE_UNARY:
        return unary_eval(ev, frame, node, emit, arg);
    case NODE_BINARY:
        return binary_eval(ev, frame, node, emit, arg);
    case NODE_AGGREGATE:
        if (promql_aggregation_selects(node->u.aggregate.op))
            return select_k_eval(ev, frame, node, emit, arg);
        return aggregate_eval(ev, frame, node, emit, arg);
    case NODE_CALL:
        if (node->u.call.fn->range)
            return range_call_eval(ev, frame, node, emit, arg);
        return node->u.call.fn->vector(ev, frame, node, emit, arg);
    case NODE_NUMBER:
    case NODE_STRING:
    case NODE_MATRIX:
    case NODE_SUBQUERY:
    case NODE_DURATION:
        break;
    }
    ASSERT(false);
    return false;
}

/* The value of a step-invariant vector, which all time slices of a query share. */
struct invariant_value {
    struct vector vector;
    size_t samples_held;
    uint64_t samples_read;
};

/* Evaluates a step-invariant vector over a frame of one step. For time slices, the root evaluates
 * it on first use and keeps the value, because the arena and querier of a slice do not last. */
static bool eval_invariant(struct eval *ev, const struct frame *first_step,
                           const struct promql_node *node, column_emit *emit, void *arg)
{
    if (!ev->is_partial)
        return dispatch_vector(ev, first_step, node, emit, arg);

    struct eval *root = ev;
    while (root->parent)
        root = root->parent;

    struct invariant_value *value = map64_get(&root->invariants, (uintptr_t)node);
    if (!value) {
        const size_t held_before = root->samples.held;
        const uint64_t read_before = root->samples.read;
        value = ARENA_NEW(root->arena, struct invariant_value);
        if (!eval_collect(root, first_step, node, &value->vector))
            return false;

        /* The samples count for each slice that uses them. */
        value->samples_held = root->samples.held - held_before;
        value->samples_read = root->samples.read - read_before;
        eval_uncount(root, held_before);
        root->samples.read = read_before;
        map64_put(&root->invariants, (uintptr_t)node, value);
    }

    ev->samples.read += value->samples_read;
    return eval_count(ev, value->samples_held) &&
           eval_emit_vector(ev, 1, &value->vector, emit, arg);
}

/* Evaluates the node without the cache of repeated subexpressions. */
static bool eval_uncached(struct eval *ev, const struct frame *frame,
                          const struct promql_node *node, column_emit *emit, void *arg)
{
    if (!node->invariant || (frame->n == 1 && !ev->is_partial))
        return dispatch_vector(ev, frame, node, emit, arg);

    /* A step-invariant expression is evaluated at the first step only. */
    const struct frame first_step = { frame->start, frame->step, 1 };
    struct repeater repeater = { .ev = ev, .steps = frame->n, .emit = emit, .arg = arg };
    const uint64_t read_before = ev->samples.read;
    return eval_invariant(ev, &first_step, node, repeat_column, &repeater) &&
           repeat_statistics(ev, frame, read_before);
}

/* Copies the columns of a repeated subexpression into the cache on their way to the first user. */
struct cache_filler {
    struct eval *ev;
    size_t steps;
    struct cached *cached;
    column_emit *emit;
    void *arg;
};

static bool cache_and_emit(void *arg, struct column *column)
{
    struct cache_filler *filler = arg;
    struct eval *ev = filler->ev;

    /* Stop caching at 1.5 times the size at which a time slice is split. The split then comes
     * first, and it costs less than evaluating the expression again for each use. */
    if (ev->arena->used_bytes > slice_bytes_max(ev) / 2 * 3)
        filler->cached->state = CACHED_TOO_LARGE;
    else if (!eval_vector_add(ev, &filler->cached->vector, column_copy(ev, column, filler->steps)))
        return false;
    return filler->emit(filler->arg, column);
}

bool eval_vector(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                 column_emit *emit, void *arg)
{
    if (frame->n == 0)
        return true;
    if (!eval_poll(ev))
        return false;

    /* Cached columns have the steps of the query, so they do not fit any other frame. */
    struct cached *cached = frame == ev->query_frame ? node->shared : NULL;
    if (!cached || cached->state == CACHED_TOO_LARGE)
        return eval_uncached(ev, frame, node, emit, arg);
    if (cached->state == CACHED_READY)
        return eval_emit_vector(ev, frame->n, &cached->vector, emit, arg);

    /* An earlier attempt may have ended with an error that a binary operator has postponed. */
    cached->vector.n = 0;
    cached->evaluated = node;
    struct cache_filler filler = { ev, frame->n, cached, emit, arg };
    if (!eval_uncached(ev, frame, node, cache_and_emit, &filler))
        return false;
    if (cached->state == CACHED_NOT_YET)
        cached->state = CACHED_READY;
    return true;
}

/* ---- Scalars ---- */

static bool dispatch_scalar(struct eval *ev, const struct frame *frame,
                            const struct promql_node *node, double *out)
{
    switch (node->kind) {
    case NODE_NUMBER:
        for (size_t i = 0; i < frame->n; i++)
            out[i] = node->u.number.value;
        return true;
    case NODE_PAREN:
        return eval_scalar(ev, frame, node->u.paren.expr, out);
    case NODE_UNARY:
        if (!eval_scalar(ev, frame, node->u.unary.expr, out))
            return false;
        for (size_t i = 0; i < frame->n && node->u.unary.minus; i++)
            out[i] = -out[i];
        return true;
    case NODE_BINARY: {
        enum promql_op op = node->u.binary.op;
        if (promql_op_is_trim(op))
            return eval_fail(ev, "operator \"%.*s\" not allowed for Scalar operations",
                             STR_ARG(promql_op_text(op)));
        double *rhs = eval_alloc(ev, frame->n, sizeof *rhs);
        if (!rhs || !eval_scalar(ev, frame, node->u.binary.lhs, out) ||
            !eval_scalar(ev, frame, node->u.binary.rhs, rhs))
            return false;
        for (size_t i = 0; i < frame->n; i++)
            out[i] = math_op(op, out[i], rhs[i]);
        return true;
    }
    case NODE_CALL:
        return node->u.call.fn->scalar(ev, frame, node, out);
    case NODE_STRING:
    case NODE_SELECTOR:
    case NODE_MATRIX:
    case NODE_SUBQUERY:
    case NODE_AGGREGATE:
    case NODE_DURATION:
        break;
    }
    ASSERT(false);
    return false;
}

bool eval_scalar(struct eval *ev, const struct frame *frame, const struct promql_node *node,
                 double *out)
{
    if (!eval_poll(ev))
        return false;
    if (!node->invariant || frame->n <= 1)
        return frame->n == 0 || dispatch_scalar(ev, frame, node, out);

    const struct frame first_step = { frame->start, frame->step, 1 };
    uint64_t read_before = ev->samples.read;
    if (!dispatch_scalar(ev, &first_step, node, out))
        return false;
    repeat_statistics(ev, frame, read_before);

    for (size_t i = 1; i < frame->n; i++)
        out[i] = out[0];
    return true;
}

double *eval_scalar_new(struct eval *ev, const struct frame *frame, const struct promql_node *node)
{
    double *v = eval_alloc(ev, frame->n, sizeof *v);
    return v && eval_scalar(ev, frame, node, v) ? v : NULL;
}

/* Returns whether the output of an aggregation can carry metric names. */
static bool grouped_by_name(const struct promql_node *node)
{
    if (promql_aggregation_selects(node->u.aggregate.op))
        return true;
    for (size_t i = 0; i < node->u.aggregate.grouping.n; i++)
        if (!node->u.aggregate.without && str_eq(node->u.aggregate.grouping.v[i], STR("__name__")))
            return true;
    return node->u.aggregate.op == AGG_COUNT_VALUES; /* Its output label may be __name__. */
}

bool eval_names_may_differ(const struct promql_node *node)
{
    switch (node->kind) {
    case NODE_SELECTOR:
        for (size_t i = 0; i < node->u.selector.matchers.n; i++) {
            const struct matcher *m = &node->u.selector.matchers.v[i];
            if (m->op == MATCH_EQ && str_eq(m->name, STR("__name__")))
                return false;
        }
        return true;
    case NODE_MATRIX:
        return eval_names_may_differ(node->u.matrix.selector);
    case NODE_SUBQUERY:
        return eval_names_may_differ(node->u.subquery.expr);
    case NODE_PAREN:
        return eval_names_may_differ(node->u.paren.expr);
    case NODE_UNARY:
        return !node->u.unary.minus && eval_names_may_differ(node->u.unary.expr);
    case NODE_CALL:
        if (!node->u.call.fn->keeps_name)
            return false;
        return !node->u.call.fn->range || eval_names_may_differ(node->u.call.args[0]);
    case NODE_BINARY:
        if (node->u.binary.op < OP_EQ) /* Only arithmetic always drops names. */
            return false;
        return node->u.binary.rhs->type != PROMQL_SCALAR ||
               eval_names_may_differ(node->u.binary.lhs);
    case NODE_AGGREGATE:
        return grouped_by_name(node);
    case NODE_NUMBER:
    case NODE_STRING:
    case NODE_DURATION:
        break;
    }
    return true;
}

void eval_add_storage_warnings(struct eval *ev, struct strs warnings)
{
    struct strs *list = &ev->storage_warnings;
    if (warnings.n == 0)
        return;

    /* Each time slice can report the same failure again. */
    struct str *v = arena_alloc_array(ev->arena, list->n + warnings.n, sizeof *v);
    size_t n = list->n;
    for (size_t i = 0; i < n; i++)
        v[i] = list->v[i];
    for (size_t i = 0; i < warnings.n; i++)
        if (!str_among(v, list->n, warnings.v[i]))
            v[n++] = arena_str(ev->arena, warnings.v[i]);
    *list = (struct strs){ v, n };
}

/* Stores the annotations and the storage's warnings in the result. */
static void report_warnings(struct eval *ev, struct promql_result *result)
{
    annotations_format(ev, /*warnings=*/true, &result->warnings);
    annotations_format(ev, /*warnings=*/false, &result->infos);
    if (ev->querier)
        eval_add_storage_warnings(ev, querier_warnings(ev->querier));

    const struct strs more = ev->storage_warnings;
    if (more.n == 0)
        return;
    struct str *v = arena_alloc_array(ev->arena, result->warnings.n + more.n, sizeof *v);
    memcpy(v, result->warnings.v, result->warnings.n * sizeof *v);
    memcpy(v + result->warnings.n, more.v, more.n * sizeof *v);
    result->warnings = (struct str_list){ v, result->warnings.n + more.n };
}

/* ---- Query execution ---- */

/* Plans and evaluates the expression, and fills in the annotations and statistics. */
static bool plan_and_evaluate(struct eval *ev, const struct promql_expr *expr,
                              struct promql_result *result)
{
    const struct promql_run *run = ev->run;
    struct stopwatch watch = stopwatch_start();
    struct frame frame = { .start = run->start_ms, .step = max_i64(run->step_ms, 1), .n = 1 };
    if (run->is_range && run->step_ms > 0)
        frame.n += (size_t)((run->end_ms - run->start_ms) / run->step_ms);
    ev->query_frame = &frame;
    if ((ev->features & PROMQL_PER_STEP_STATS)) {
        ev->samples.counted_frame = &frame;
        ev->samples.read_per_step = eval_alloc(ev, frame.n, sizeof *ev->samples.read_per_step);
        if (!ev->samples.read_per_step)
            return false;
    }

    const struct promql_node *root = plan_tree(ev, promql_root(expr));
    if (!root)
        return false;

    int64_t mint, maxt;
    if (plan_bounds(ev, root, &frame, &mint, &maxt) &&
        !storage_querier(run->storage, ev->arena, mint, maxt, &ev->querier, ev->err))
        return false;
    result->stats.prepare_s = stopwatch_seconds(watch);

    struct stopwatch inner = stopwatch_start();
    bool ok = eval_poll(ev) && result_of_root(ev, root, &frame, result);
    result->stats.inner_s = stopwatch_seconds(inner);
    if (ok)
        report_warnings(ev, result);
    if (ok && run->lists_empty_selectors)
        result->empty_selectors = selector_list_empty(ev->arena, root);
    if (ev->querier)
        querier_close(ev->querier);

    result->stats.samples_total = ev->samples.read;
    result->stats.samples_read = ev->samples.read;
    result->stats.samples_peak = ev->samples.held_peak;
    result->stats.memory_peak_bytes = ev->peak_bytes;
    result->stats.per_step = ev->samples.read_per_step;
    result->stats.steps_count = frame.n;
    result->stats.start_ms = frame.start;
    result->stats.step_ms = run->step_ms;
    result->stats.eval_s = stopwatch_seconds(watch);
    return ok;
}

static struct eval eval_of(const struct promql_expr *expr, const struct promql_run *run,
                           struct arena *arena, struct err *err)
{
    return (struct eval){
        .run = run,
        .arena = arena,
        .text = promql_text(expr),
        .features = run->features,
        .delays_name_removal = (run->features & PROMQL_DELAYED_NAME_REMOVAL) != 0,
        .lookback_ms = run->lookback_ms > 0 ? run->lookback_ms : PROMQL_LOOKBACK_MS,
        .subquery_step_ms =
            run->subquery_step_ms > 0 ? run->subquery_step_ms : PROMQL_SUBQUERY_STEP_MS,
        .samples.held_max = run->samples_max ? run->samples_max : PROMQL_SAMPLES_MAX,
        .memory_max = run->memory_max_bytes ? run->memory_max_bytes : PROMQL_MEMORY_MAX,
        .err = err,
    };
}

int64_t promql_oldest_time(const struct promql_expr *expr, const struct promql_run *run)
{
    struct arena arena;
    struct err ignored;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct eval ev = eval_of(expr, run, &arena, &ignored);

    const struct frame frame = { .start = run->start_ms, .step = 1, .n = 1 };
    const struct promql_node *root = plan_tree(&ev, promql_root(expr));
    int64_t mint, maxt;
    if (!root || !plan_bounds(&ev, root, &frame, &mint, &maxt))
        mint = INT64_MAX;

    map_deinit(&ev.cache);
    arena_deinit(&arena);
    return mint;
}

/* Makes one attempt. *memory moves into the result, or is released after a failure. */
static bool run_once(const struct promql_expr *expr, const struct promql_run *run,
                     struct memory_reservation *memory, struct promql_result **out, struct err *err)
{
    *out = NULL;
    enum promql_type type = promql_expr_type(expr);
    if (run->is_range && type != PROMQL_SCALAR && type != PROMQL_VECTOR)
        return err_set(
            err, ERR_INVALID,
            "invalid expression type \"%.*s\" for range query, must be Scalar or instant Vector",
            STR_ARG(promql_type_documented(type)));

    struct promql_result *result = MEM_NEW(struct promql_result);
    arena_init_recycled(&result->arena, ARENA_NO_LIMIT);
    struct eval_scratch scratch = { .responses.approve = approve_responses };
    arena_init_recycled(&scratch.series, ARENA_NO_LIMIT);
    arena_init_recycled(&scratch.operation, ARENA_NO_LIMIT);
    struct eval ev = eval_of(expr, run, &result->arena, err);
    ev.scratch = &scratch;
    ev.memory = *memory;
    scratch.innermost = &ev;

    query_account_enter(&scratch.responses);
    bool ok = plan_and_evaluate(&ev, expr, result);
    query_account_leave(&scratch.responses);
    *memory = ev.memory;
    int_map_deinit(&ev.annotations.by_key);
    map_deinit(&ev.cache);
    map64_deinit(&ev.invariants);
    arena_deinit(&scratch.series);
    arena_deinit(&scratch.operation);

    if (!ok) {
        promql_result_free(result);
        memory_release(memory, /*bytes=*/0);
        return false;
    }

    /* The arenas of the time slices have been released. */
    result->memory = *memory;
    memory_release(&result->memory, result->arena.used_bytes);
    *out = result;
    return true;
}

bool promql_run(const struct promql_expr *expr, const struct promql_run *run,
                struct promql_result **out, struct err *err)
{
    /* A rule waits less, because it holds up the later rules of its group. */
    enum { QUERY_WAIT_MS = 120000, RULE_WAIT_MS = 30000 };
    int64_t wait_ms = run->memory_class == MEMORY_RULES ? RULE_WAIT_MS : QUERY_WAIT_MS;
    struct memory_reservation memory = { .policy = run->memory,
                                         .class = run->memory_class,
                                         .charge = run->charge };

    while (!run_once(expr, run, &memory, out, err)) {
        /* Only a query that the memory policy refused is tried again. */
        if (memory.refused_bytes == 0)
            return false;
        /* If the wait failed because the query was stopped, report that and not the lack of
         * memory. */
        if (!memory_wait(&memory, &wait_ms, run->stop))
            return check_stop(&(struct eval){ .run = run, .err = err }) &&
                   memory_reject(&memory, "the query", err);
        *err = (struct err){ 0 };
    }
    return true;
}

void promql_result_free(struct promql_result *result)
{
    if (!result)
        return;
    arena_deinit(&result->arena);
    memory_release(&result->memory, /*bytes=*/0);
    mem_free(result);
}
