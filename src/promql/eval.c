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
    const bool has_flag = ev->run->memory && ev->run->memory_class == MEMORY_QUERIES;
    memory_count_rejection(ev->run->memory, ev->run->memory_class);
    return err_set(ev->err, ERR_LIMIT, "query needs more than %zu bytes of memory%s",
                   ev->memory_max, has_flag ? " (limited by --query.max-memory)" : "");
}

/* Checks that the arenas of the query can grow by `more` bytes, and reserves that much from the
 * memory policy. */
static bool reserve_memory(struct eval *ev, size_t more)
{
    struct eval *root = ev;
    size_t used = ev->a->used_bytes + ev->scratch->series.used_bytes;
    while (root->parent) {
        root = root->parent;
        used += root->a->used_bytes;
    }
    if (UNLIKELY(used > ev->memory_max || more > ev->memory_max - used))
        return out_of_memory(ev);
    if (used + more > root->peak_bytes)
        root->peak_bytes = used + more;

    /* promql_run() replaces the error or starts again. */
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
    return check_stop(ev) && reserve_memory(ev, 0);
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
    ev->samples += samples;
    if (ev->samples > ev->samples_peak)
        ev->samples_peak = ev->samples;
    return ev->samples <= ev->samples_max ||
           err_set(ev->err, ERR_LIMIT,
                   "query processing would load too many samples into memory in query execution");
}

/* Every large allocation passes through here, so this is also where a growing query is stopped. */
void *eval_alloc(struct eval *ev, size_t count, size_t size)
{
    size_t bytes;
    if (__builtin_mul_overflow(count, size, &bytes))
        bytes = SIZE_MAX;
    return check_stop(ev) && slice_count_bytes(ev, bytes) && reserve_memory(ev, bytes)
               ? arena_alloc(ev->a, count ? bytes : size)
               : NULL;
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
    size_t n;
    struct vector *out;
};

static bool collect_one(void *arg, struct column *c)
{
    struct collector *k = arg;
    return vector_add(k->ev, k->out, column_copy(k->ev, c, k->n));
}

bool eval_dropping_names(struct eval *ev, const struct frame *f, const struct promql_node *n,
                         struct uniqueness *u, column_emit *emit, void *arg)
{
    u->armed = !ev->delayed && names_may_differ(n);
    bool ok = eval_vector(ev, f, n, emit, arg);
    uniqueness_deinit(u);
    return ok;
}

bool eval_collect(struct eval *ev, const struct frame *f, const struct promql_node *n,
                  struct vector *out)
{
    struct collector k = { ev, f->n, out };
    return eval_vector(ev, f, n, collect_one, &k);
}

/* Callbacks may modify the column that they receive, so they get a scratch copy. */
bool emit_vector(struct eval *ev, size_t n, const struct vector *vec, column_emit *emit, void *arg)
{
    struct column *scratch = vec->n ? column_new(ev, n) : NULL;
    const struct float_histogram **h = NULL;
    if (vec->n && !scratch)
        return false;

    for (size_t k = 0; k < vec->n; k++) {
        const struct column *c = vec->v[k];
        if (!eval_next_series(ev))
            return false;

        scratch->labels = c->labels;
        scratch->drop_name = c->drop_name;
        memcpy(scratch->kind, c->kind, n);
        memcpy(scratch->v, c->v, n * sizeof *c->v);
        scratch->h = NULL;
        if (c->h) {
            if (!h && !(h = eval_alloc(ev, n, sizeof *h)))
                return false;
            memcpy(h, c->h, n * sizeof *h);
            scratch->h = h;
        }

        if (!emit(arg, scratch))
            return false;
    }
    return true;
}

/* Expands the single-step result of a step-invariant expression to all n steps. */
struct repeater {
    struct eval *ev;
    size_t n;
    struct column *out;
    column_emit *emit;
    void *arg;
};

static bool repeat_one(void *arg, struct column *c)
{
    struct repeater *r = arg;
    if (!r->out && !(r->out = column_new(r->ev, r->n)))
        return false;

    struct column *o = r->out;
    o->labels = c->labels;
    o->drop_name = c->drop_name;
    o->h = NULL;

    memset(o->kind, c->kind[0], r->n);
    for (size_t i = 0; i < r->n; i++)
        o->v[i] = c->v[0];
    if (c->kind[0] == CELL_HISTOGRAM) {
        for (size_t i = 0; i < r->n; i++)
            if (!column_set_histogram(r->ev, o, r->n, i, c->h[0]))
                return false;
    }
    return eval_count(r->ev, r->n - 1) && r->emit(r->arg, o);
}

/* Attributes the samples read since `before` to every step of f. Always returns true. */
static bool repeat_statistics(struct eval *ev, const struct frame *f, uint64_t before)
{
    uint64_t once = ev->samples_total - before;
    ev->samples_total = before;
    for (size_t i = 0; i < f->n; i++)
        eval_record_read(ev, f, i, once);
    return true;
}

struct negator {
    struct eval *ev;
    size_t n;
    struct uniqueness unique;
    column_emit *emit;
    void *arg;
};

static bool negate_one(void *arg, struct column *c)
{
    struct negator *g = arg;
    const struct step_range extent = column_extent(c, g->n);
    for (size_t i = extent.begin; i < extent.end; i++) {
        c->v[i] = -c->v[i];
        if (c->kind[i] == CELL_HISTOGRAM) {
            struct float_histogram *h = histogram_clone(eval_scratch(g->ev), c->h[i]);
            float_histogram_mul(h, -1);
            c->h[i] = h;
        }
    }

    column_drop_name(g->ev, c);
    return uniqueness_check(g->ev, &g->unique, c, g->n) && g->emit(g->arg, c);
}

static bool unary_eval(struct eval *ev, const struct frame *f, const struct promql_node *n,
                       column_emit *emit, void *arg)
{
    if (!n->u.unary.minus)
        return eval_vector(ev, f, n->u.unary.expr, emit, arg);
    struct negator g = { .ev = ev, .n = f->n, .emit = emit, .arg = arg };
    return eval_dropping_names(ev, f, n->u.unary.expr, &g.unique, negate_one, &g);
}

static bool vector_node(struct eval *ev, const struct frame *f, const struct promql_node *n,
                        column_emit *emit, void *arg)
{
    switch (n->kind) {
    case NODE_SELECTOR:
        return selector_eval(ev, f, n, emit, arg);
    case NODE_PAREN:
        return eval_vector(ev, f, n->u.paren.expr, emit, arg);
    case NODE_UNARY:
        return unary_eval(ev, f, n, emit, arg);
    case NODE_BINARY:
        return binary_eval(ev, f, n, emit, arg);
    case NODE_AGGREGATE:
        return (promql_aggregation_selects(n->u.aggregate.op) ? select_k_eval : aggregate_eval)(
            ev, f, n, emit, arg);
    case NODE_CALL:
        if (n->u.call.fn->range)
            return range_call_eval(ev, f, n, emit, arg);
        return n->u.call.fn->vector(ev, f, n, emit, arg);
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
static bool eval_invariant(struct eval *ev, const struct frame *one, const struct promql_node *n,
                           column_emit *emit, void *arg)
{
    if (!ev->is_partial)
        return vector_node(ev, one, n, emit, arg);

    struct eval *root = ev;
    while (root->parent)
        root = root->parent;

    struct invariant_value *value = map64_get(&root->invariants, (uintptr_t)n);
    if (!value) {
        const size_t held_before = root->samples;
        const uint64_t read_before = root->samples_total;
        value = ARENA_NEW(root->a, struct invariant_value);
        if (!eval_collect(root, one, n, &value->vector))
            return false;

        /* The samples count for each slice that uses them. */
        value->samples_held = root->samples - held_before;
        value->samples_read = root->samples_total - read_before;
        eval_uncount(root, held_before);
        root->samples_total = read_before;
        map64_put(&root->invariants, (uintptr_t)n, value);
    }

    ev->samples_total += value->samples_read;
    return eval_count(ev, value->samples_held) && emit_vector(ev, 1, &value->vector, emit, arg);
}

/* Evaluates n without the cache of repeated subexpressions. */
static bool eval_uncached(struct eval *ev, const struct frame *f, const struct promql_node *n,
                          column_emit *emit, void *arg)
{
    if (!n->invariant || (f->n == 1 && !ev->is_partial))
        return vector_node(ev, f, n, emit, arg);

    /* A step-invariant expression is evaluated at the first step only. */
    const struct frame one = { f->start, f->step, 1 };
    struct repeater r = { .ev = ev, .n = f->n, .emit = emit, .arg = arg };
    const uint64_t read_before = ev->samples_total;
    return eval_invariant(ev, &one, n, repeat_one, &r) && repeat_statistics(ev, f, read_before);
}

/* Copies the columns of a repeated subexpression into the cache on their way to the first user. */
struct cache_filler {
    struct eval *ev;
    size_t n;
    struct cached *cached;
    column_emit *emit;
    void *arg;
};

static bool cache_and_emit(void *arg, struct column *c)
{
    struct cache_filler *filler = arg;
    struct eval *ev = filler->ev;

    /* The limit leaves room for a time slice to be split first, which costs less than evaluating
     * the expression again for each use. */
    if (ev->a->used_bytes > slice_bytes_max(ev) / 2 * 3)
        filler->cached->state = CACHED_TOO_LARGE;
    else if (!vector_add(ev, &filler->cached->vector, column_copy(ev, c, filler->n)))
        return false;
    return filler->emit(filler->arg, c);
}

bool eval_vector(struct eval *ev, const struct frame *f, const struct promql_node *n,
                 column_emit *emit, void *arg)
{
    if (f->n == 0)
        return true;
    if (!eval_poll(ev))
        return false;

    struct cached *cached = f == ev->query_frame ? n->shared : NULL;
    if (!cached || cached->state == CACHED_TOO_LARGE)
        return eval_uncached(ev, f, n, emit, arg);
    if (cached->state == CACHED_READY)
        return emit_vector(ev, f->n, &cached->vector, emit, arg);

    /* An earlier attempt may have ended with an error that a binary operator has postponed. */
    cached->vector.n = 0;
    struct cache_filler filler = { ev, f->n, cached, emit, arg };
    if (!eval_uncached(ev, f, n, cache_and_emit, &filler))
        return false;
    if (cached->state == CACHED_NOT_YET)
        cached->state = CACHED_READY;
    return true;
}

/* ---- Scalars ---- */

static bool scalar_node(struct eval *ev, const struct frame *f, const struct promql_node *n,
                        double *out)
{
    switch (n->kind) {
    case NODE_NUMBER:
        for (size_t i = 0; i < f->n; i++)
            out[i] = n->u.number.value;
        return true;
    case NODE_PAREN:
        return eval_scalar(ev, f, n->u.paren.expr, out);
    case NODE_UNARY:
        if (!eval_scalar(ev, f, n->u.unary.expr, out))
            return false;
        for (size_t i = 0; i < f->n && n->u.unary.minus; i++)
            out[i] = -out[i];
        return true;
    case NODE_BINARY: {
        enum promql_op op = n->u.binary.op;
        if (promql_op_is_trim(op))
            return eval_fail(ev, "operator \"%.*s\" not allowed for Scalar operations",
                             STR_ARG(promql_op_text(op)));
        double *r = eval_alloc(ev, f->n, sizeof *r);
        if (!r || !eval_scalar(ev, f, n->u.binary.l, out) || !eval_scalar(ev, f, n->u.binary.r, r))
            return false;
        for (size_t i = 0; i < f->n; i++)
            out[i] = math_op(op, out[i], r[i]);
        return true;
    }
    case NODE_CALL:
        return n->u.call.fn->scalar(ev, f, n, out);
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

bool eval_scalar(struct eval *ev, const struct frame *f, const struct promql_node *n, double *out)
{
    if (!eval_poll(ev))
        return false;
    if (!n->invariant || f->n <= 1)
        return f->n == 0 || scalar_node(ev, f, n, out);

    const struct frame one = { f->start, f->step, 1 };
    uint64_t read_before = ev->samples_total;
    if (!scalar_node(ev, &one, n, out))
        return false;
    repeat_statistics(ev, f, read_before);

    for (size_t i = 1; i < f->n; i++)
        out[i] = out[0];
    return true;
}

double *eval_scalar_new(struct eval *ev, const struct frame *f, const struct promql_node *n)
{
    double *v = eval_alloc(ev, f->n, sizeof *v);
    return v && eval_scalar(ev, f, n, v) ? v : NULL;
}

/* Returns whether the output of an aggregation can carry metric names. */
static bool grouped_by_name(const struct promql_node *n)
{
    if (promql_aggregation_selects(n->u.aggregate.op))
        return true;
    for (size_t i = 0; i < n->u.aggregate.grouping.n; i++)
        if (!n->u.aggregate.without && str_eq(n->u.aggregate.grouping.v[i], STR("__name__")))
            return true;
    return n->u.aggregate.op == AGG_COUNT_VALUES; /* Its output label may be __name__. */
}

bool names_may_differ(const struct promql_node *n)
{
    switch (n->kind) {
    case NODE_SELECTOR:
        for (size_t i = 0; i < n->u.selector.matchers.n; i++) {
            const struct matcher *m = &n->u.selector.matchers.v[i];
            if (m->op == MATCH_EQ && str_eq(m->name, STR("__name__")))
                return false;
        }
        return true;
    case NODE_MATRIX:
        return names_may_differ(n->u.matrix.selector);
    case NODE_SUBQUERY:
        return names_may_differ(n->u.subquery.expr);
    case NODE_PAREN:
        return names_may_differ(n->u.paren.expr);
    case NODE_UNARY:
        return !n->u.unary.minus && names_may_differ(n->u.unary.expr);
    case NODE_CALL:
        if (!n->u.call.fn->keeps_name)
            return false;
        return !n->u.call.fn->range || names_may_differ(n->u.call.args[0]);
    case NODE_BINARY:
        if (n->u.binary.op < OP_EQ) /* Only arithmetic always drops names. */
            return false;
        return n->u.binary.r->type != PROMQL_SCALAR || names_may_differ(n->u.binary.l);
    case NODE_AGGREGATE:
        return grouped_by_name(n);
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
    struct str *v = arena_alloc_array(ev->a, list->n + warnings.n, sizeof *v);
    size_t n = list->n;
    for (size_t i = 0; i < n; i++)
        v[i] = list->v[i];
    for (size_t i = 0; i < warnings.n; i++)
        if (!str_among(v, list->n, warnings.v[i]))
            v[n++] = arena_str(ev->a, warnings.v[i]);
    *list = (struct strs){ v, n };
}

/* Stores the annotations and the storage's warnings in the result. */
static void report_warnings(struct eval *ev, struct promql_result *r)
{
    annotations_format(ev, true, &r->warnings);
    annotations_format(ev, false, &r->infos);
    if (ev->querier)
        eval_add_storage_warnings(ev, querier_warnings(ev->querier));

    const struct strs more = ev->storage_warnings;
    if (more.n == 0)
        return;
    struct str *v = arena_alloc_array(ev->a, r->warnings.n + more.n, sizeof *v);
    memcpy(v, r->warnings.v, r->warnings.n * sizeof *v);
    memcpy(v + r->warnings.n, more.v, more.n * sizeof *v);
    r->warnings = (struct str_list){ v, r->warnings.n + more.n };
}

/* ---- Query execution ---- */

/* Plans and evaluates the expression, and fills in the annotations and statistics. */
static bool plan_and_evaluate(struct eval *ev, const struct promql_expr *e, struct promql_result *r)
{
    const struct promql_run *run = ev->run;
    struct stopwatch watch = stopwatch_start();
    const struct frame f = { run->start_ms, run->step_ms > 0 ? run->step_ms : 1,
                             run->is_range && run->step_ms > 0
                                 ? (size_t)((run->end_ms - run->start_ms) / run->step_ms) + 1
                                 : 1 };
    ev->query_frame = &f;
    if ((ev->features & PROMQL_PER_STEP_STATS) &&
        !(ev->per_step = eval_alloc(ev, f.n, sizeof *ev->per_step)))
        return false;

    const struct promql_node *root = plan_tree(ev, promql_root(e));
    if (!root)
        return false;

    int64_t mint, maxt;
    if (plan_bounds(ev, root, &f, &mint, &maxt) &&
        !storage_querier(run->storage, ev->a, mint, maxt, &ev->querier, ev->err))
        return false;
    r->stats.prepare_s = stopwatch_seconds(watch);

    struct stopwatch inner = stopwatch_start();
    bool ok = eval_poll(ev) && result_of_root(ev, root, &f, r);
    r->stats.inner_s = stopwatch_seconds(inner);
    if (ok)
        report_warnings(ev, r);
    if (ev->querier)
        querier_close(ev->querier);

    r->stats.samples_total = r->stats.samples_read = ev->samples_total;
    r->stats.samples_peak = ev->samples_peak;
    r->stats.memory_peak_bytes = ev->peak_bytes;
    r->stats.per_step = ev->per_step;
    r->stats.steps_count = f.n;
    r->stats.start_ms = f.start;
    r->stats.step_ms = run->step_ms;
    r->stats.eval_s = stopwatch_seconds(watch);
    return ok;
}

/* Makes one attempt. *memory moves into the result, or is released after a failure. */
static bool run_once(const struct promql_expr *e, const struct promql_run *run,
                     struct memory_reservation *memory, struct promql_result **out, struct err *err)
{
    *out = NULL;
    enum promql_type type = promql_expr_type(e);
    if (run->is_range && type != PROMQL_SCALAR && type != PROMQL_VECTOR)
        return err_set(
            err, ERR_INVALID,
            "invalid expression type \"%.*s\" for range query, must be Scalar or instant Vector",
            STR_ARG(promql_type_documented(type)));

    struct promql_result *r = MEM_NEW(struct promql_result);
    arena_init_recycled(&r->arena, ARENA_NO_LIMIT);
    struct eval_scratch scratch;
    arena_init_recycled(&scratch.series, ARENA_NO_LIMIT);
    arena_init_recycled(&scratch.operation, ARENA_NO_LIMIT);
    struct eval ev = {
        .run = run,
        .a = &r->arena,
        .scratch = &scratch,
        .text = promql_text(e),
        .features = run->features,
        .delayed = (run->features & PROMQL_DELAYED_NAME_REMOVAL) != 0,
        .lookback = run->lookback_ms > 0 ? run->lookback_ms : PROMQL_LOOKBACK_MS,
        .subquery_step =
            run->subquery_step_ms > 0 ? run->subquery_step_ms : PROMQL_SUBQUERY_STEP_MS,
        .samples_max = run->samples_max ? run->samples_max : PROMQL_SAMPLES_MAX,
        .memory_max = run->memory_max_bytes ? run->memory_max_bytes : PROMQL_MEMORY_MAX,
        .memory = *memory,
        .err = err,
    };

    bool ok = plan_and_evaluate(&ev, e, r);
    *memory = ev.memory;
    map_deinit(&ev.annotations.by_key);
    map_deinit(&ev.cache);
    map64_deinit(&ev.invariants);
    arena_deinit(&scratch.series);
    arena_deinit(&scratch.operation);

    if (!ok) {
        promql_result_free(r);
        memory_release(memory, 0);
        return false;
    }

    /* The arenas of the time slices have been released. */
    r->memory = *memory;
    memory_release(&r->memory, r->arena.used_bytes);
    *out = r;
    return true;
}

bool promql_run(const struct promql_expr *e, const struct promql_run *run,
                struct promql_result **out, struct err *err)
{
    /* A rule waits less, because it holds up the later rules of its group. */
    enum { QUERY_WAIT_MS = 120000, RULE_WAIT_MS = 30000 };
    int64_t wait_ms = run->memory_class == MEMORY_RULES ? RULE_WAIT_MS : QUERY_WAIT_MS;
    struct memory_reservation memory = { .policy = run->memory, .class = run->memory_class };

    while (!run_once(e, run, &memory, out, err)) {
        if (memory.refused_bytes == 0)
            return false;
        if (!memory_wait(&memory, &wait_ms, run->stop))
            return check_stop(&(struct eval){ .run = run, .err = err }) &&
                   memory_reject(&memory, "the query", err);
        *err = (struct err){ 0 };
    }
    return true;
}

void promql_result_free(struct promql_result *r)
{
    if (!r)
        return;
    arena_deinit(&r->arena);
    memory_release(&r->memory, 0);
    mem_free(r);
}
