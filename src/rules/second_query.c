/* Runs the query of a rule as if no scrape had failed, on the view of model/storage/unbroken.h.
 *
 * A recording rule has stored what the failure left of its result. If a selector can match that
 * result, the rule is therefore computed again on the same view, for the timestamps of its own
 * evaluations. Without a failure, this gives the stored values. A rule that is part of a cycle
 * reads its own stored series. */
#include "rules/rules_int.h"

#include "base/minmax.h"

/* The second queries of one evaluation of a group share this time. */
static constexpr int64_t BUDGET_MS = 2000;

/* A longer chain of recording rules reads stored series at its end. */
static constexpr size_t DEPTH_MAX = 16;

/* A recording rule that the query reads, possibly through others. */
struct input {
    struct rule_group *group;
    struct rule *rule;
    bool is_running;
};

/* The result of an input for one period. */
struct recomputed {
    struct recomputed *next;
    const struct input *input;
    wall_ms start, end;
    struct promql_result *result;
    struct columns *series; /* Parallel to result->series. */
    fingerprint *fingerprints;
};

static int64_t lookback_ms(const struct rule_env *env)
{
    return env->query.lookback_ms > 0 ? env->query.lookback_ms : PROMQL_LOOKBACK_MS;
}

/* Without a grace, the query still finds out why an alert has just ended. */
static int64_t grace_ms(const struct rule_eval *eval)
{
    return max_i64(eval->env->missing_data_grace_ms, eval->group->spec.interval_ms + 1);
}

/* ---- Finding the inputs ---- */

static bool may_select(const struct matchers *matchers, const struct rule *recording)
{
    bool is_named = false;
    for (const struct matcher *matcher = matchers->v; matcher < matchers->v + matchers->n;
         matcher++) {
        const bool is_name = str_eq(matcher->name, STR("__name__"));
        const struct str value =
            is_name ? recording->spec.name : labels_get(recording->spec.labels, matcher->name);
        if (value.n > 0 && !matcher_matches_value(matcher, value))
            return false;
        is_named |= is_name;
    }
    return is_named;
}

static bool add_inputs(void *arg, const struct promql_node *node)
{
    struct second_query *query = arg;
    const struct rule_env *env = query->eval->env;
    for (size_t i = 0; node->kind == NODE_SELECTOR && i < env->groups_count; i++) {
        struct rule_group *group = env->groups[i];
        for (struct rule *rule = group->rules; rule < group->rules + group->spec.rules_count;
             rule++) {
            bool is_new = !rule->spec.is_alert && may_select(&node->u.selector.matchers, rule);
            for (size_t k = 0; is_new && k < query->inputs_count; k++)
                is_new = query->inputs[k].rule != rule;
            if (!is_new)
                continue;
            ARENA_RESERVE(&query->eval->arena, query->inputs, query->inputs_capacity,
                          query->inputs_count + 1);
            query->inputs[query->inputs_count++] = (struct input){ .group = group, .rule = rule };
        }
    }
    return true;
}

/* Finds the inputs breadth first, and the oldest time that the query can read through them. */
static void find_inputs(struct second_query *query, struct unbroken_options *options)
{
    const struct rule_eval *eval = query->eval;
    struct input reader = { .group = eval->group, .rule = eval->rule };
    int64_t level_ms = 0;
    for (size_t next = 0, level_end = 0;; reader = query->inputs[next++]) {
        struct promql_run run = eval->env->query;
        run.start_ms = run.end_ms = eval->query_ms;
        const wall_ms oldest = min_i64(promql_oldest_time(reader.rule->expr, &run), eval->query_ms);
        options->expiry_ms = max_i64(options->expiry_ms, reader.group->spec.interval_ms);
        level_ms = max_i64(level_ms, eval->query_ms - oldest + reader.group->spec.interval_ms);

        promql_walk(promql_root(reader.rule->expr), add_inputs, query);
        if (next == level_end) {
            options->mint -= level_ms + options->grace_ms + options->lookback_ms;
            level_ms = 0;
            level_end = query->inputs_count;
        }
        if (next == query->inputs_count)
            return;
    }
}

/* ---- Computing recorded series ---- */

/* Converts a series of a range query. Like its rule, it ends each run of values with a marker. */
static struct columns columns_of(struct arena *arena, const struct promql_series *series,
                                 const struct promql_run *run)
{
    const size_t floats_max = 2 * series->n + series->hn;
    struct columns columns = { .t = arena_alloc_array(arena, floats_max, sizeof *columns.t),
                               .v = arena_alloc_array(arena, floats_max, sizeof *columns.v),
                               .capacity = floats_max,
                               .ht = discard_const(series->ht),
                               .h = discard_const(series->h) };
    size_t floats = 0;
    bool was_live = false;
    for (wall_ms t = run->start_ms; t <= run->end_ms; t += run->step_ms) {
        const bool is_float = floats < series->n && series->t[floats] == t;
        const bool is_histogram = columns.hn < series->hn && series->ht[columns.hn] == t;
        if (is_float || (was_live && !is_histogram))
            columns_push(&columns, t, is_float ? series->v[floats++] : stale_nan());
        columns.hn += is_histogram;
        was_live = is_float || is_histogram;
    }
    return columns;
}

static bool recompute(struct second_query *query, struct input *input, struct recomputed *out,
                      struct err *err)
{
    struct promql_run run = query->eval->env->query;
    run.storage = &query->view.storage;
    run.start_ms = out->start;
    run.end_ms = out->end;
    run.step_ms = input->group->spec.interval_ms;
    run.is_range = true;

    input->is_running = true;
    query->depth++;
    const bool ok = promql_run(input->rule->expr, &run, &out->result, err);
    query->depth--;
    input->is_running = false;
    if (!ok)
        return false;

    struct arena *arena = &query->view.arena;
    struct rule_eval recording = { .group = input->group, .rule = input->rule };
    arena_init_recycled(&recording.arena, ARENA_NO_LIMIT);
    out->series = arena_alloc_array(arena, out->result->n, sizeof *out->series);
    out->fingerprints = arena_alloc_array(arena, out->result->n, sizeof *out->fingerprints);
    for (size_t i = 0; i < out->result->n; i++) {
        const struct rule_element element = { .labels = out->result->series[i].labels };
        out->fingerprints[i] = labels_fingerprint(rule_recorded_labels(&recording, &element));
        out->series[i] = columns_of(arena, &out->result->series[i], &run);
    }
    arena_deinit(&recording.arena);
    return true;
}

/* Chooses the last evaluations of an input that a select reads, as far back as the grace. */
static struct recomputed period_of(const struct second_query *query, const struct input *input,
                                   const struct select_hints *hints)
{
    const int64_t step_ms = input->group->spec.interval_ms;
    const wall_ms queried_at = input->rule->queried_at;
    wall_ms end = min_i64(hints->maxt, query->eval->query_ms);
    if (queried_at != 0)
        end = queried_at - max_i64(queried_at - end + step_ms - 1, 0) / step_ms * step_ms;

    const int64_t length_ms =
        hints->newest ? 0 : min_i64(end - hints->mint, grace_ms(query->eval) + step_ms);
    return (struct recomputed){ .input = input,
                                .start = end - length_ms / step_ms * step_ms,
                                .end = end };
}

/* Implements unbroken_options.compute. */
static bool compute_recorded(void *arg, const struct matchers *matchers,
                             const struct select_hints *hints, struct map64 *computed,
                             struct err *err)
{
    struct second_query *query = arg;
    for (size_t i = 0; i < query->inputs_count && query->depth < DEPTH_MAX; i++) {
        struct input *input = &query->inputs[i];
        if (input->is_running || !may_select(matchers, input->rule))
            continue;
        const struct recomputed period = period_of(query, input, hints);
        if (period.end < hints->mint)
            continue;

        struct recomputed *found = query->recomputed;
        while (found &&
               (found->input != input || found->start != period.start || found->end != period.end))
            found = found->next;
        if (!found) {
            found = ARENA_NEW(&query->view.arena, struct recomputed);
            *found = period;
            if (!recompute(query, input, found, err))
                return false;
            found->next = query->recomputed;
            query->recomputed = found;
        }
        for (size_t k = 0; k < found->result->n; k++)
            map64_put(computed, found->fingerprints[k], &found->series[k]);
    }
    return true;
}

/* ---- The query ---- */

static bool approve_arena(struct columns_account *account, struct err *err)
{
    struct second_query *query = container_of(account, struct second_query, account);
    return memory_reserve(&query->memory, account->bytes) ||
           memory_reject(&query->memory, "the query without failed scrapes", err);
}

bool second_query_prepare(struct second_query *query, struct rule_eval *eval, wall_ms start_ms)
{
    const struct rule_env *env = eval->env;
    *query = (struct second_query){
        .eval = eval,
        .account.approve = approve_arena,
        .memory = { .policy = env->query.memory, .class = env->query.memory_class },
    };
    query->options = (struct unbroken_options){ .storage = env->storage,
                                                .mint = start_ms,
                                                .maxt = eval->tick->now / RULE_NS_PER_MS,
                                                .started_at = env->started_at,
                                                .grace_ms = grace_ms(eval),
                                                .lookback_ms = lookback_ms(env),
                                                .account = &query->account,
                                                .compute = compute_recorded,
                                                .arg = query };
    find_inputs(query, &query->options);
    return !env->scrape_failed_at ||
           max_i64(*env->scrape_failed_at, env->started_at) >= query->options.mint;
}

bool second_query_run(struct second_query *query, struct promql_run run, struct err *err)
{
    struct rule_eval *eval = query->eval;
    const struct stopwatch watch = stopwatch_start();
    const int64_t left_ms = BUDGET_MS - eval->group->second_queries_ms;
    if (left_ms <= 0)
        return err_set(err, ERR_TIMEOUT, "the group has used up its time for such queries");

    query->is_open = true;
    run.storage = &query->view.storage;
    const bool ok = unbroken_open(&query->view, &query->options, err) &&
                    rule_run_query(eval, eval->rule->expr, &run, left_ms, &query->result, err);
    eval->group->second_queries_ms += (int64_t)(stopwatch_seconds(watch) * 1000);
    return ok;
}

void second_query_deinit(struct second_query *query)
{
    promql_result_free(query->result);
    for (const struct recomputed *done = query->recomputed; done; done = done->next)
        promql_result_free(done->result);
    if (query->is_open)
        unbroken_close(&query->view);
    memory_release(&query->memory, 0);
}
