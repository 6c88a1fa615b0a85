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
    struct rule_replay_options options;
    size_t steps_next, steps_max;
    size_t recorded_bytes;
    bool has_result; /* The query of the rule has succeeded at least once. */

    /* The window. Step i is at first_ms + i * interval, and has the elements from starts[i] up to
     * starts[i + 1]. */
    struct arena arena;
    int64_t first_ms;
    size_t steps;
    size_t *starts;
    struct rule_element *elements;
};

struct rule_group_spec rule_group_spec_of(const struct rule_group *group, struct arena *arena)
{
    struct rule_group_spec spec = group->spec;
    struct rule_spec *rules = arena_alloc_array(arena, spec.rules_count, sizeof *rules);
    for (size_t i = 0; i < spec.rules_count; i++)
        rules[i] = group->rules[i].spec;
    spec.rules = rules;
    return spec;
}

/* Keeps the selectors that were empty in the latest query and in all earlier ones. */
static void intersect_empty_selectors(struct rule_replay *replay, struct str_list latest)
{
    struct rule *rule = &replay->group->rules[0];
    struct str kept[PROMQL_EMPTY_SELECTORS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < latest.n; i++)
        if (!replay->has_result || str_list_has(&rule->empty_selectors, latest.v[i]))
            kept[count++] = latest.v[i];

    replay->has_result = true;
    rule_set_empty_selectors(replay->group, rule, (struct str_list){ kept, count },
                             /*now=*/RULE_NEVER);
}

struct str_list rule_replay_empty_selectors(const struct rule_replay *replay)
{
    return replay->group->rules[0].empty_selectors;
}

/* Runs a query for `steps` evaluations from at_ms on, and groups its samples by step. On success,
 * *starts has steps + 1 offsets into *elements. Both are allocated in `arena`. */
static bool query_steps(struct rule_replay *replay, const struct promql_expr *expr, int64_t at_ms,
                        size_t steps, struct arena *arena, size_t **starts,
                        struct rule_element **elements, struct err *err)
{
    const int64_t interval_ms = replay->group->spec.interval_ms;
    struct promql_run run = replay->options.env.query;
    run.is_range = steps > 1;
    run.lists_empty_selectors = expr == replay->group->rules[0].expr;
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

    if (run.lists_empty_selectors)
        intersect_empty_selectors(replay, result->empty_selectors);

    const struct promql_series scalar = { .t = &at_ms, .v = &result->scalar, .n = 1 };
    const struct promql_series *first = result->type == PROMQL_SCALAR ? &scalar : result->series;
    const size_t series_count = result->type == PROMQL_SCALAR ? 1 : result->n;

    /* This is a counting sort. next[i + 1] is the position of the next element of step i, so it is
     * the start of step i + 1 once all elements are placed. */
    size_t *next = arena_alloc_array(arena, steps + 2, sizeof *next);
    *starts = next;
    for (size_t i = 0; i < series_count; i++) {
        const struct promql_series *series = &first[i];
        for (size_t k = 0; k < series->n + series->hn; k++) {
            const int64_t t = k < series->n ? series->t[k] : series->ht[k - series->n];
            const int64_t step = run.is_range ? (t - at_ms) / interval_ms : 0;
            next[step + 2]++;
        }
    }
    for (size_t i = 2; i < steps + 2; i++)
        next[i] += next[i - 1];

    *elements = arena_alloc_array(arena, next[steps + 1], sizeof **elements);
    for (size_t i = 0; i < series_count; i++) {
        const struct promql_series *series = &first[i];
        const struct labels labels = labels_copy(arena, series->labels);
        for (size_t k = 0; k < series->n + series->hn; k++) {
            const int64_t t = k < series->n ? series->t[k] : series->ht[k - series->n];
            struct float_histogram *h =
                k < series->n ? NULL : ARENA_NEW(arena, struct float_histogram);
            if (h)
                float_histogram_copy(arena, series->h[k - series->n], h);
            const int64_t step = run.is_range ? (t - at_ms) / interval_ms : 0;
            const size_t position = next[step + 1]++;
            (*elements)[position] = (struct rule_element){ labels, h ? 0 : series->v[k], h };
        }
    }
    promql_result_free(result);
    return true;
}

/* Replaces the window with one that starts at at_ms. Fails if the query fails at that timestamp. */
static bool fetch_window(struct rule_replay *replay, int64_t at_ms, struct err *err)
{
    const int64_t steps_after = (replay->options.end_ms - at_ms) / replay->group->spec.interval_ms;
    size_t steps = steps_after <= 0 ? 1 : (size_t)steps_after + 1;
    if (steps > replay->steps_next)
        steps = replay->steps_next;

    replay->steps = 0;
    arena_reset(&replay->arena);
    while (!query_steps(replay, replay->group->rules[0].expr, at_ms, steps, &replay->arena,
                        &replay->starts, &replay->elements, err)) {
        if (steps == 1 || err->code == ERR_CANCELLED || err->code == ERR_TIMEOUT)
            return false;
        steps /= 2;
        replay->steps_next = steps;
        if (err->code == ERR_LIMIT)
            replay->steps_max = steps;
        *err = (struct err){ 0 };
    }
    replay->first_ms = at_ms;
    replay->steps = steps;

    if (replay->arena.used_bytes > replay->options.window_bytes)
        replay->steps_next = (steps + 1) / 2;
    else if (replay->arena.used_bytes < replay->options.window_bytes / 2 &&
             2 * replay->steps_next <= replay->steps_max)
        replay->steps_next *= 2;

    /* The storage will hold about as much as the window, and an entry for each series. */
    if (!replay->group->rules[0].spec.is_alert)
        replay->recorded_bytes +=
            replay->arena.used_bytes + replay->starts[1] * RECORDED_SERIES_BYTES;
    return true;
}

/* Executes a query that a label template has issued. */
static bool query_once(struct rule_replay *replay, struct arena *arena,
                       const struct rule_remote_query *query, struct rule_elements *out,
                       struct err *err)
{
    size_t *starts;
    struct rule_element *elements;
    struct promql_expr *expr = promql_parse(query->query, replay->options.env.query.features, err);
    const bool ok = expr && query_steps(replay, expr, query->at_ms, /*steps=*/1, arena, &starts,
                                        &elements, err);
    if (ok)
        *out = (struct rule_elements){ elements, starts[1] };
    promql_expr_free(expr);
    return ok;
}

static bool serve_query(void *arg, struct arena *arena, const struct rule_remote_query *query,
                        struct rule_elements *out, struct err *err)
{
    struct rule_replay *replay = arg;
    /* The rule's query is recognized by the address of its text. Any other is from a template. */
    if (query->query.p != promql_text(replay->group->rules[0].expr).p)
        return query_once(replay, arena, query, out, err);

    size_t step =
        replay->steps
            ? (size_t)((query->at_ms - replay->first_ms) / replay->group->spec.interval_ms)
            : 0;
    if (step >= replay->steps) {
        if (!fetch_window(replay, query->at_ms, err))
            return false;
        step = 0;
    }
    const size_t count = replay->starts[step + 1] - replay->starts[step];
    *out = (struct rule_elements){ count ? replay->elements + replay->starts[step] : NULL, count };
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
    struct rule_group *replayed = rule_group_new(&spec, err);
    if (!replayed)
        return NULL;
    replayed->rules[0].restored = false; /* This prevents the ALERTS series from being written. */

    struct rule_replay *replay = MEM_NEW(struct rule_replay);
    replay->group = replayed;
    replay->options = *options;
    replay->options.env.remote_query = serve_query;
    replay->options.env.remote_query_arg = replay;
    replay->steps_max =
        options->stepwise || depends_on_range(replayed->rules[0].spec.expr) ? 1 : STEPS_MAX;
    replay->steps_next = replay->steps_max == 1 ? 1 : STEPS_FIRST;
    arena_init(&replay->arena, ARENA_NO_LIMIT);
    return replay;
}

void rule_replay_free(struct rule_replay *replay)
{
    if (!replay)
        return;
    rule_group_release(replay->group);
    arena_deinit(&replay->arena);
    mem_free(replay);
}

struct rule_replay_status rule_replay_evaluate(struct rule_replay *replay, wall_ms at_ms)
{
    const struct rule *rule = &replay->group->rules[0];
    const rule_time at = at_ms * RULE_NS_PER_MS;
    (void)rule_group_evaluate(replay->group, &replay->options.env,
                              &(struct rule_tick){ .at = at, .now = at });

    struct rule_replay_status status = {
        .error = rule->last_error,
        .bytes = replay->arena.used_bytes + replay->recorded_bytes + rule->active.n * ALERT_BYTES
    };
    for (size_t i = 0; i < rule->active.n; i++) {
        const struct rule_alert *alert = rule->active.v[i];
        if (alert->state == RULE_FIRING)
            status.firing++;
        if (alert->state == RULE_FIRING && alert->fired_at == at)
            status.started++;
        for (size_t k = 0; k < alert->labels.n; k++)
            status.bytes += alert->labels.v[k].name.n + alert->labels.v[k].value.n;
    }
    return status;
}
