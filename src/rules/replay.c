/* Serves the queries of a replayed rule from a window of results that one range query has fetched.
 *
 * The number of steps in a window doubles while the window is small. If a range query fails, it is
 * repeated with half the steps. A single step is an instant query, so an error affects exactly the
 * evaluations that it would affect in a running server. */
#include "rules/replay.h"

#include "base/mem.h"
#include "rules/rules_int.h"

#define STEPS_FIRST 16
#define STEPS_MAX   4096

/* The memory limit of a range query that fetches a window. */
#define FETCH_BYTES_MAX ((size_t)64 << 20)

/* Estimated sizes, for rule_replay_status.bytes. */
#define ALERT_BYTES           512
#define RECORDED_SERIES_BYTES 512

struct rule_replay {
    struct rule_group *group; /* It has only the replayed rule. */
    struct rule_replay_options o;
    size_t steps_next, steps_max;
    size_t recorded_bytes;

    /* The window. Step i is at first_ms + i * interval, and has the elements from starts[i] up to
     * starts[i + 1]. */
    struct arena arena;
    int64_t first_ms;
    size_t steps;
    size_t *starts;
    struct rule_element *elements;
};

struct rule_group_spec rule_group_spec_of(const struct rule_group *g, struct arena *a)
{
    struct rule_group_spec spec = g->spec;
    struct rule_spec *rules = arena_alloc_array(a, spec.rules_count, sizeof *rules);
    for (size_t i = 0; i < spec.rules_count; i++)
        rules[i] = g->rules[i].spec;
    spec.rules = rules;
    return spec;
}

/* Runs a query for `steps` evaluations from at_ms on, and groups its samples by step. On success,
 * *starts has steps + 1 offsets into *elements. Both are allocated in `a`. */
static bool query_steps(const struct rule_replay *r, const struct promql_expr *expr, int64_t at_ms,
                        size_t steps, struct arena *a, size_t **starts,
                        struct rule_element **elements, struct err *err)
{
    const int64_t interval_ms = r->group->spec.interval_ms;
    struct promql_run run = r->o.env.query;
    run.is_range = steps > 1;
    run.start_ms = at_ms;
    run.end_ms = at_ms + (int64_t)(steps - 1) * interval_ms;
    run.step_ms = run.is_range ? interval_ms : 0;
    if (run.is_range && (run.memory_max_bytes == 0 || run.memory_max_bytes > FETCH_BYTES_MAX))
        run.memory_max_bytes = FETCH_BYTES_MAX;

    struct promql_result *result;
    if (!promql_run(expr, &run, &result, err))
        return false;
    if (!run.is_range && result->type != PROMQL_VECTOR && result->type != PROMQL_SCALAR) {
        promql_result_free(result);
        return err_set(err, ERR_INVALID, "rule result is not a vector or scalar");
    }

    const struct promql_series scalar = { .t = &at_ms, .v = &result->scalar, .n = 1 };
    const struct promql_series *first = result->type == PROMQL_SCALAR ? &scalar : result->series;
    const size_t series_count = result->type == PROMQL_SCALAR ? 1 : result->n;

    /* This is a counting sort. next[i + 1] is the position of the next element of step i, so it is
     * the start of step i + 1 once all elements are placed. */
    size_t *next = *starts = arena_alloc_array(a, steps + 2, sizeof *next);
    for (size_t i = 0; i < series_count; i++) {
        const struct promql_series *s = &first[i];
        for (size_t k = 0; k < s->n + s->hn; k++) {
            const int64_t t = k < s->n ? s->t[k] : s->ht[k - s->n];
            next[(run.is_range ? (t - at_ms) / interval_ms : 0) + 2]++;
        }
    }
    for (size_t i = 2; i < steps + 2; i++)
        next[i] += next[i - 1];

    *elements = arena_alloc_array(a, next[steps + 1], sizeof **elements);
    for (size_t i = 0; i < series_count; i++) {
        const struct promql_series *s = &first[i];
        const struct labels labels = labels_copy(a, s->labels);
        for (size_t k = 0; k < s->n + s->hn; k++) {
            const int64_t t = k < s->n ? s->t[k] : s->ht[k - s->n];
            struct float_histogram *h = k < s->n ? NULL : ARENA_NEW(a, struct float_histogram);
            if (h)
                float_histogram_copy(a, s->h[k - s->n], h);
            (*elements)[next[(run.is_range ? (t - at_ms) / interval_ms : 0) + 1]++] =
                (struct rule_element){ labels, h ? 0 : s->v[k], h };
        }
    }
    promql_result_free(result);
    return true;
}

/* Replaces the window with one that starts at at_ms. Fails if the query fails at that timestamp. */
static bool fetch_window(struct rule_replay *r, int64_t at_ms, struct err *err)
{
    const int64_t later = (r->o.end_ms - at_ms) / r->group->spec.interval_ms;
    size_t steps = later <= 0 ? 1 : (size_t)later + 1;
    if (steps > r->steps_next)
        steps = r->steps_next;

    r->steps = 0;
    arena_reset(&r->arena);
    while (!query_steps(r, r->group->rules[0].expr, at_ms, steps, &r->arena, &r->starts,
                        &r->elements, err)) {
        if (steps == 1 || err->code == ERR_CANCELLED || err->code == ERR_TIMEOUT)
            return false;
        r->steps_next = steps /= 2;
        if (err->code == ERR_LIMIT)
            r->steps_max = steps;
        *err = (struct err){ 0 };
    }
    r->first_ms = at_ms;
    r->steps = steps;

    if (r->arena.used_bytes > r->o.window_bytes)
        r->steps_next = (steps + 1) / 2;
    else if (r->arena.used_bytes < r->o.window_bytes / 2 && 2 * r->steps_next <= r->steps_max)
        r->steps_next *= 2;

    /* The storage will hold about as much as the window, and an entry for each series. */
    if (!r->group->rules[0].spec.is_alert)
        r->recorded_bytes += r->arena.used_bytes + r->starts[1] * RECORDED_SERIES_BYTES;
    return true;
}

/* Executes a query that a label template has issued. */
static bool query_once(struct rule_replay *r, struct arena *a, const struct rule_remote_query *q,
                       struct rule_elements *out, struct err *err)
{
    size_t *starts;
    struct rule_element *elements;
    struct promql_expr *expr = promql_parse(q->query, r->o.env.query.features, err);
    const bool ok = expr && query_steps(r, expr, q->at_ms, 1, a, &starts, &elements, err);
    if (ok)
        *out = (struct rule_elements){ elements, starts[1] };
    promql_expr_free(expr);
    return ok;
}

static bool serve_query(void *arg, struct arena *a, const struct rule_remote_query *q,
                        struct rule_elements *out, struct err *err)
{
    struct rule_replay *r = arg;
    if (q->query.p != promql_text(r->group->rules[0].expr).p)
        return query_once(r, a, q, out, err);

    size_t step = r->steps ? (size_t)((q->at_ms - r->first_ms) / r->group->spec.interval_ms) : 0;
    if (step >= r->steps) {
        if (!fetch_window(r, q->at_ms, err))
            return false;
        step = 0;
    }
    const size_t count = r->starts[step + 1] - r->starts[step];
    *out = (struct rule_elements){ count ? r->elements + r->starts[step] : NULL, count };
    return true;
}

/* Returns true if the canonical expression may depend on the bounds of the query, so that a range
 * query would give other results than instant queries. */
static bool depends_on_range(struct str expr)
{
    return str_contains(expr, STR("start()")) || str_contains(expr, STR("end()")) ||
           str_contains(expr, STR("step()")) || str_contains(expr, STR("range()"));
}

struct rule_replay *rule_replay_new(const struct rule_group_spec *group, size_t index,
                                    const struct rule_replay_options *options, struct err *err)
{
    struct rule_spec rule = group->rules[index];
    struct rule_group_spec spec = *group;
    rule.annotations = (struct labels){ 0 };
    spec.rules = &rule;
    spec.rules_count = 1;
    spec.restores = false;
    struct rule_group *g = rule_group_new(&spec, err);
    if (!g)
        return NULL;
    g->rules[0].restored = false; /* This prevents the ALERTS series from being written. */

    struct rule_replay *r = MEM_NEW(struct rule_replay);
    r->group = g;
    r->o = *options;
    r->o.env.remote_query = serve_query;
    r->o.env.remote_query_arg = r;
    r->steps_max = options->stepwise || depends_on_range(g->rules[0].spec.expr) ? 1 : STEPS_MAX;
    r->steps_next = r->steps_max == 1 ? 1 : STEPS_FIRST;
    arena_init(&r->arena, ARENA_NO_LIMIT);
    return r;
}

void rule_replay_free(struct rule_replay *r)
{
    if (!r)
        return;
    rule_group_release(r->group);
    arena_deinit(&r->arena);
    mem_free(r);
}

struct rule_replay_status rule_replay_evaluate(struct rule_replay *r, wall_ms at_ms)
{
    const struct rule *rule = &r->group->rules[0];
    const rule_time at = at_ms * RULE_NS_PER_MS;
    (void)rule_group_evaluate(r->group, &r->o.env, &(struct rule_tick){ .at = at, .now = at });

    struct rule_replay_status status = { .error = rule->last_error,
                                         .bytes = r->arena.used_bytes + r->recorded_bytes +
                                                  rule->active.n * ALERT_BYTES };
    for (size_t i = 0; i < rule->active.n; i++) {
        const struct rule_alert *a = rule->active.v[i];
        status.firing += a->state == RULE_FIRING;
        status.started += a->state == RULE_FIRING && a->fired_at == at;
        for (size_t k = 0; k < a->labels.n; k++)
            status.bytes += a->labels.v[k].name.n + a->labels.v[k].value.n;
    }
    return status;
}
