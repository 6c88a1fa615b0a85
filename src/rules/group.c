/* Creates, evaluates and reloads rule groups.
 *
 * Each rule is queried at the evaluation timestamp minus the query offset. A recording rule applies
 * its labels to the result and writes it. An alerting rule updates its alerts, sends them to the
 * sink and writes ALERTS (see alerting.c). A failure sets the health and last error of the rule. If
 * the query fails, nothing is written and the alerts keep their states.
 *
 * - G1: Each rule remembers the series of its last evaluation (series_cache.c). A series that is
 *   missing in the next one gets a staleness marker. This also happens if the rule or its group was
 *   removed (see `stale` and rule_group_retire).
 * - G2: The configuration of a group is immutable. A reload creates a new group, which inherits the
 *   state (inherit.c). */
#include "rules/rules_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/stopwatch.h"
#include "model/duration.h"

/* ---- Creation ---- */

/* Parses the expression, prints it in canonical form and parses that again, so that positions in
 * error messages refer to the text that users are shown. */
static bool parse_expr(struct rule *rule, struct arena *arena, struct str text, unsigned features,
                       struct err *err)
{
    struct buf canonical = { 0 };
    struct promql_expr *parsed = promql_parse(text, features, err);
    if (!parsed)
        return false;
    promql_print(&canonical, promql_root(parsed));
    promql_expr_free(parsed);

    rule->spec.expr = arena_str_take(arena, &canonical);
    rule->expr = promql_parse(rule->spec.expr, features, err);
    return rule->expr != NULL;
}

static bool rule_init(struct rule *rule, struct rule_group *group, const struct rule_spec *spec,
                      struct err *err)
{
    struct arena *arena = &group->arena;
    rule->spec = *spec;
    rule->spec.name = arena_str(arena, spec->name);
    rule->spec.labels = labels_copy(arena, spec->labels);
    rule->spec.annotations = labels_copy(arena, spec->annotations);
    rule->spec.type = arena_str(arena, spec->type);
    rule->spec.unit = arena_str(arena, spec->unit);
    rule->health = "unknown";
    rule->evaluated_at = RULE_NEVER;
    rule->restored = !group->spec.restores;

    if (!parse_expr(rule, arena, spec->expr, group->spec.features, err))
        return err_wrap(err, "group \"%.*s\", rule \"%.*s\"", STR_ARG(group->spec.name),
                        STR_ARG(spec->name));
    rule_templates_init(rule, arena);
    return true;
}

struct rule_group *rule_group_new(const struct rule_group_spec *spec, struct err *err)
{
    struct rule_group *group = MEM_NEW(struct rule_group);
    refcount_init(&group->refs);
    arena_init(&group->arena, ARENA_NO_LIMIT);
    mutex_init(&group->lock);

    group->spec = *spec;
    group->spec.file = arena_str(&group->arena, spec->file);
    group->spec.name = arena_str(&group->arena, spec->name);
    group->spec.rules = NULL;
    group->rules = arena_alloc_array(&group->arena, spec->rules_count, sizeof *group->rules);
    group->evaluated_at = RULE_NEVER;
    group->overdue_at = INT64_MAX;
    /* The restore follows the second evaluation, because the first may still lack the results
     * of recording rules. */
    group->evaluations_until_restore = spec->restores ? 2 : 0;

    for (size_t i = 0; i < spec->rules_count; i++) {
        if (!rule_init(&group->rules[i], group, &spec->rules[i], err)) {
            rule_group_release(group);
            return NULL;
        }
    }

    rule_group_plan_batches(group);
    return group;
}

struct rule_group *rule_group_retain(struct rule_group *group)
{
    refcount_retain(&group->refs);
    return group;
}

void rule_group_release(struct rule_group *group)
{
    if (!group || !refcount_release(&group->refs))
        return;

    for (size_t i = 0; i < group->spec.rules_count; i++) {
        struct rule *rule = &group->rules[i];
        promql_expr_free(rule->expr);
        template_renderer_free(rule->renderer);
        series_cache_deinit(&rule->written);
        alerting_deinit(rule);
        mem_free(discard_const(rule->empty_selectors.v));
        mem_free(discard_const(rule->last_error.p));
    }

    mem_free(group->stale.v);
    mutex_deinit(&group->lock);
    arena_deinit(&group->arena);
    mem_free(group);
}

/* ---- Queries ---- */

void rule_report(const struct rule_eval *eval, const char *what, const struct err *err,
                 const struct promql_stats *stats)
{
    const struct rule_group *group = eval->group;
    struct rule_report report = { .file = group->spec.file,
                                  .group = group->spec.name,
                                  .what = what,
                                  .err = err,
                                  .at = eval->query_ms,
                                  .stats = stats,
                                  .begun = eval->begun };

    ASSERT(what ? err != NULL : eval->rule != NULL);
    if (eval->rule) {
        report.rule = eval->rule->spec.name;
        report.query = what ? eval->rule->spec.expr : eval->query_text;
        report.index = (size_t)(eval->rule - group->rules);
    }

    if (eval->env->report)
        eval->env->report(eval->env->arg, &report);
}

bool rule_elements_of(struct rule_eval *eval, const struct promql_result *result,
                      struct rule_elements *out, struct err *err)
{
    if (result->type != PROMQL_VECTOR && result->type != PROMQL_SCALAR)
        return err_set(err, ERR_INVALID, "rule result is not a vector or scalar");

    size_t n = result->type == PROMQL_SCALAR ? 1 : result->n;
    struct rule_element *v = arena_alloc_array(&eval->arena, n, sizeof *v);
    *out = (struct rule_elements){ v, n };
    if (result->type == PROMQL_SCALAR) {
        v[0].v = result->scalar;
        return true;
    }

    for (size_t i = 0; i < n; i++)
        v[i] = (struct rule_element){ .labels = result->series[i].labels,
                                      .v = result->series[i].n ? result->series[i].v[0] : 0,
                                      .h = result->series[i].hn ? result->series[i].h[0] : NULL };
    return true;
}

static void begin_query(struct rule_eval *eval, const struct promql_expr *expr, int64_t limit_ms)
{
    const struct rule_env *env = eval->env;
    eval->query_text = promql_text(expr);
    if (env->renew_timeout)
        env->renew_timeout(env->arg, limit_ms);
    if (env->query_begins)
        eval->begun = env->query_begins(env->arg, eval->query_text);
}

bool rule_run_query(struct rule_eval *eval, const struct promql_expr *expr,
                    const struct promql_run *run, int64_t limit_ms, struct promql_result **result,
                    struct err *err)
{
    begin_query(eval, expr, limit_ms);
    const bool ok = promql_run(expr, run, result, err);
    rule_report(eval, /*what=*/NULL, ok ? NULL : err, ok ? &(*result)->stats : NULL);
    return ok;
}

bool rule_query(struct rule_eval *eval, const struct promql_expr *expr, int64_t at_ms,
                struct promql_result **result, struct rule_elements *out, struct err *err)
{
    const struct rule_env *env = eval->env;
    if (env->remote_query) {
        const struct rule_remote_query query = { promql_text(expr), at_ms,
                                                 eval->group->spec.partial };
        begin_query(eval, expr, INT64_MAX);
        bool succeeded = env->remote_query(env->remote_query_arg, &eval->arena, &query, out, err);
        rule_report(eval, /*what=*/NULL, succeeded ? NULL : err, NULL);
        return succeeded;
    }

    struct promql_run run = env->query;
    run.storage = env->storage;
    run.start_ms = run.end_ms = at_ms;
    run.step_ms = 0;
    run.is_range = false;
    run.lists_empty_selectors = expr == eval->rule->expr;
    return rule_run_query(eval, expr, &run, INT64_MAX, result, err) &&
           rule_elements_of(eval, *result, out, err);
}

/* ---- Recording rules ---- */

/* Sets a label among the n sorted ones, which have room for one more, or removes it if its value is
 * empty. Returns their new number. */
static size_t set_label(struct label *sorted, size_t n, struct label label)
{
    size_t at = 0;
    for (size_t end = n; at < end;) {
        const size_t middle = at + (end - at) / 2;
        if (str_cmp(sorted[middle].name, label.name) < 0)
            at = middle + 1;
        else
            end = middle;
    }

    const size_t rest_from = at < n && str_eq(sorted[at].name, label.name) ? at + 1 : at;
    const size_t rest_to = label.value.n > 0 ? at + 1 : at;
    if (rest_to != rest_from)
        memmove(sorted + rest_to, sorted + rest_from, (n - rest_from) * sizeof *sorted);
    if (label.value.n > 0)
        sorted[at] = label;
    return rest_to + n - rest_from;
}

static const struct label no_metric_labels[] = { { STR_INIT("__name__"), STR_INIT("") },
                                                 { STR_INIT("__type__"), STR_INIT("") },
                                                 { STR_INIT("__unit__"), STR_INIT("") } };
const struct labels rule_no_metric_labels = { no_metric_labels, ARRAY_LEN(no_metric_labels) };

struct labels rule_labels(struct rule_eval *eval, const struct labels *parts, size_t parts_count)
{
    size_t total = 0, n = 0;
    for (size_t i = 0; i < parts_count; i++)
        total += parts[i].n;
    ARENA_RESERVE(&eval->arena, eval->labels, eval->labels_capacity, total);

    for (size_t k = 0; k < parts[0].n; k++)
        if (parts[0].v[k].value.n > 0)
            eval->labels[n++] = parts[0].v[k];
    for (size_t i = 1; i < parts_count; i++)
        for (size_t k = 0; k < parts[i].n; k++)
            n = set_label(eval->labels, n, parts[i].v[k]);
    return (struct labels){ eval->labels, n };
}

struct labels rule_recorded_labels(struct rule_eval *eval, const struct rule_element *element)
{
    /* The result is a new metric, so only the rule's metadata gives it a type and a unit. */
    const struct rule_spec *spec = &eval->rule->spec;
    const bool is_typed = eval->group->spec.features & PROMQL_TYPE_AND_UNIT;
    const struct label metric[] = { { STR("__name__"), spec->name },
                                    { STR("__type__"), is_typed ? spec->type : STR_EMPTY },
                                    { STR("__unit__"), is_typed ? spec->unit : STR_EMPTY } };
    const struct labels parts[] = { element->labels, spec->labels, { metric, ARRAY_LEN(metric) } };
    return rule_labels(eval, parts, ARRAY_LEN(parts));
}

/* Writes the result of a recording rule. Nothing is written if it exceeds the limit or has
 * duplicate label sets. */
static bool record_result(struct rule_eval *eval, const struct rule_elements *elements,
                          struct err *err)
{
    const struct rule *rule = eval->rule;
    size_t limit = eval->group->spec.limit;
    struct rule_writer writer;
    eval->samples = elements->n;
    /* Even without a result, the series of the previous evaluation need staleness markers. */
    if (elements->n == 0 && rule->written.last.n == 0)
        return true;

    /* Check the limit first, because the storage keeps new series even after a rollback. */
    if (limit && elements->n > limit)
        return err_set(err, ERR_LIMIT, "exceeded limit of %zu with %zu series", limit, elements->n);

    if (!rule_writer_begin(&writer, eval, err))
        return false;

    for (size_t i = 0; i < elements->n; i++) {
        const struct rule_element *element = &elements->v[i];
        if (rule_writer_add(&writer, rule_recorded_labels(eval, element), element->v, element->h))
            continue;
        append_rollback(writer.appender);
        return err_set(err, ERR_INVALID,
                       "vector contains metrics with the same labelset after applying rule labels");
    }

    return rule_writer_end(&writer, err);
}

/* ---- Evaluation ---- */

/* Fails if the memory has no room for the additional alerts of a result. An alert is much
 * larger than its element of the result, because it has copies of the labels and annotations. */
static bool alerts_fit(struct rule_eval *eval, const struct rule_elements *elements,
                       struct err *err)
{
    enum { ALERT_BYTES = 1024 };
    const struct promql_run *limits = &eval->env->query;
    const size_t active = eval->rule->active.n;
    if (elements->n <= active)
        return true;

    size_t bytes = elements->n * ALERT_BYTES;
    for (size_t i = 0; i < elements->n; i++) {
        for (size_t k = 0; k < elements->v[i].labels.n; k++)
            bytes += elements->v[i].labels.v[k].name.n + elements->v[i].labels.v[k].value.n;
    }

    /* It is not known yet which elements are new, so each additional one has the average size. */
    const size_t more_bytes = bytes / elements->n * (elements->n - active);
    eval->alerts_memory = (struct memory_reservation){ .policy = limits->memory,
                                                       .class = limits->memory_class,
                                                       .kept_bytes = bytes - more_bytes };
    return memory_reserve(&eval->alerts_memory, more_bytes) ||
           memory_reject(&eval->alerts_memory, "the set of new alerts", err);
}

/* Publishes the health of a rule. `err` is NULL after a successful evaluation. */
static void set_health(struct rule_group *group, struct rule *rule, const struct err *err)
{
    struct str text = err ? err_text(err) : STR_EMPTY;
    if (!err && str_eq(str_c(rule->health), STR("ok")))
        return;

    char *kept = text.n ? mem_dup(text.p, text.n) : NULL;
    mutex_lock(&group->lock);
    mem_free(discard_const(rule->last_error.p));
    rule->last_error = str_of(kept, text.n);
    rule->health = err ? "err" : "ok";
    mutex_unlock(&group->lock);
}

struct str_list rule_copy_selectors(struct str_list selectors)
{
    if (selectors.n == 0)
        return (struct str_list){ 0 };

    size_t bytes = selectors.n * sizeof *selectors.v;
    for (size_t i = 0; i < selectors.n; i++)
        bytes += selectors.v[i].n;

    struct str *copies = mem_alloc_array(bytes, 1);
    char *text = (char *)(copies + selectors.n);
    for (size_t i = 0; i < selectors.n; i++) {
        memcpy(text, selectors.v[i].p, selectors.v[i].n);
        copies[i] = str_of(text, selectors.v[i].n);
        text += selectors.v[i].n;
    }
    return (struct str_list){ copies, selectors.n };
}

void rule_set_empty_selectors(struct rule_group *group, struct rule *rule,
                              struct str_list selectors, rule_time now)
{
    const struct str_list previous = rule->empty_selectors;
    bool same = selectors.n == previous.n;
    for (size_t i = 0; same && i < selectors.n; i++)
        same = str_eq(selectors.v[i], previous.v[i]);
    if (same)
        return;

    const struct str_list copy = rule_copy_selectors(selectors);
    mutex_lock(&group->lock);
    rule->empty_selectors = copy;
    if (previous.n == 0)
        rule->empty_since = now;
    mutex_unlock(&group->lock);
    mem_free(discard_const(previous.v));
}

/* Moves the times of a rule's alerts out of the future, after the clock was set back. An alert
 * would otherwise not fire, end or be sent again until the clock has caught up. */
static void correct_alert_times(struct rule_eval *eval)
{
    const struct rule *rule = eval->rule;
    const rule_time now = eval->tick->at;
    mutex_lock(&eval->group->lock);
    for (size_t i = 0; i < rule->active.n; i++) {
        struct rule_alert *alert = rule->active.v[i];
        const int64_t served_ms = alert->state == RULE_PENDING ? 0 : rule->spec.for_ms;
        alert->active_at = min_i64(alert->active_at, now - served_ms * RULE_NS_PER_MS);
        if (alert->last_sent_at > now)
            alert->last_sent_at = RULE_NEVER;
        if (alert->no_data_since > now && alert->held_until != RULE_NEVER)
            alert->held_until -= alert->no_data_since - now;

        rule_time *const times[] = { &alert->fired_at, &alert->resolved_at,
                                     &alert->keep_firing_since, &alert->no_data_since };
        for (size_t k = 0; k < ARRAY_LEN(times); k++)
            *times[k] = min_i64(*times[k], now);
    }
    mutex_unlock(&eval->group->lock);
}

/* Runs the query of one rule, processes the result, and updates its health and metrics. */
static void evaluate_rule(struct rule_eval *eval)
{
    struct rule_group *group = eval->group;
    struct rule *rule = eval->rule;
    struct stopwatch watch = stopwatch_start();
    struct promql_result *result = NULL;
    struct err err = { 0 };
    arena_init_recycled(&eval->arena, ARENA_NO_LIMIT);

    const wall_ms queried_before = atomic_exchange(&rule->queried_at, eval->query_ms);
    eval->elapsed_ms = queried_before ? max_i64(eval->query_ms - queried_before, 0) : 0;

    struct rule_elements elements;
    const bool ok = rule_query(eval, rule->expr, eval->query_ms, &result, &elements, &err) &&
                    (rule->spec.is_alert ? alerts_fit(eval, &elements, &err) &&
                                               alerting_evaluate(eval, &elements, &err)
                                         : record_result(eval, &elements, &err));
    memory_release(&eval->alerts_memory, 0);
    ASSERT(!ok || !eval->rejected);
    rule->failed = !ok && !eval->rejected;
    if (rule->failed)
        rule->queried_at = queried_before;
    if (rule->spec.is_alert && !eval->alerts_sent)
        alerting_publish_unknown(eval);
    if (ok && !rule->spec.is_alert && rule_leftovers_are_due(eval)) {
        rule->leftovers_round = eval->env->leftovers_round;
        rule_end_leftovers(eval);
    }

    if (rule->failed && err.code != ERR_CANCELLED)
        rule_report(eval, "Evaluating rule failed", &err, NULL);
    /* A replay succeeds without a result, and sets the selectors itself. */
    if (result)
        rule_set_empty_selectors(group, rule, result->empty_selectors, eval->tick->now);
    else if (!ok)
        rule_set_empty_selectors(group, rule, (struct str_list){ 0 }, eval->tick->now);
    set_health(group, rule, ok ? NULL : &err);

    double seconds = stopwatch_seconds(watch);
    mutex_lock(&group->lock);
    rule->evaluation_s = seconds;
    rule->evaluated_at = eval->tick->now;
    mutex_unlock(&group->lock);
    rule_stats_record_rule(group, seconds, rule->failed);

    promql_result_free(result);
    arena_deinit(&eval->arena);
    buf_deinit(&eval->scratch);
}

/* Keeps the alerts of a skipped rule from expiring. */
static void renew_alerts(struct rule_eval *eval)
{
    arena_init_recycled(&eval->arena, ARENA_NO_LIMIT);
    alerting_send(eval);
    arena_deinit(&eval->arena);
    buf_deinit(&eval->scratch);
}

int64_t rule_query_offset_ms(const struct rule_group *group, const struct rule_env *env)
{
    return group->spec.query_offset_ms == RULE_OFFSET_DEFAULT ? env->query_offset_ms
                                                              : group->spec.query_offset_ms;
}

static int64_t floor_ms(rule_time t)
{
    const int64_t truncated = t / RULE_NS_PER_MS;
    return t % RULE_NS_PER_MS < 0 ? truncated - 1 : truncated;
}

bool rule_is_cancelled(const struct rule_env *env)
{
    return env->query.stop &&
           atomic_load_explicit(env->query.stop, memory_order_relaxed) == PROMQL_CANCELLED;
}

void rule_evaluation_begin(struct rule_evaluation *evaluation, struct rule_group *group,
                           const struct rule_env *env, const struct rule_tick *tick)
{
    *evaluation = (struct rule_evaluation){
        .group = group,
        .tick = *tick,
        .watch = stopwatch_start(),
        .query_ms = floor_ms(tick->at - rule_query_offset_ms(group, env) * RULE_NS_PER_MS),
        .is_concurrent = env->concurrent && group->spec.rules_count > 1
    };

    group->template_steps = 0;
    group->second_queries_ms = 0;
    /* The countdown is above 1 only in the first evaluation after a restart. */
    if (group->evaluations_until_restore > 1)
        rule_restore_kept_alerts(group, env, tick);
}

size_t rule_evaluation_next_batch(struct rule_evaluation *evaluation)
{
    const struct rule_group *group = evaluation->group;
    const size_t begin = evaluation->batch_end;
    size_t end = min_size(begin + 1, group->spec.rules_count);
    if (evaluation->is_concurrent && begin < group->sequential_begin)
        end = group->sequential_begin;
    else if (evaluation->is_concurrent && begin >= group->sequential_end)
        end = group->spec.rules_count;

    evaluation->batch_begin = begin;
    evaluation->batch_end = end;
    return end - begin;
}

void rule_evaluation_run(struct rule_evaluation *evaluation, const struct rule_env *env, size_t i)
{
    struct rule_group *group = evaluation->group;
    const size_t position = evaluation->batch_begin + i;
    ASSERT(position < evaluation->batch_end);
    if (rule_is_cancelled(env))
        return;

    struct rule *rule =
        &group->rules[evaluation->is_concurrent ? group->order[position] : position];
    struct rule_eval eval = { .group = group,
                              .rule = rule,
                              .env = env,
                              .tick = &evaluation->tick,
                              .query_ms = evaluation->query_ms };
    if (evaluation->tick.now < group->evaluated_at)
        correct_alert_times(&eval);
    rule->skipped = rule->awaits_history;
    if (rule->skipped)
        renew_alerts(&eval);
    else
        evaluate_rule(&eval);
    atomic_fetch_add(&evaluation->samples, rule->failed ? 0 : eval.samples);
}

bool rule_evaluation_end(struct rule_evaluation *evaluation, const struct rule_env *env)
{
    struct rule_group *group = evaluation->group;
    const struct rule_tick *tick = &evaluation->tick;
    double rules_s = 0;
    struct err err = { 0 };

    bool has_all_alerts = true;
    for (size_t i = 0; i < group->spec.rules_count; i++) {
        const struct rule *rule = &group->rules[i];
        rules_s += rule->evaluation_s;
        has_all_alerts &= !(rule->skipped && rule->spec.is_alert);
    }

    /* These are the series of rules that a reload removed. A failure is retried next time. */
    if (rule_write_stale(env, &group->stale, evaluation->query_ms, &err))
        group->stale.n = 0;

    double seconds = stopwatch_seconds(evaluation->watch);
    mutex_lock(&group->lock);
    group->evaluation_s = seconds;
    group->evaluated_at = tick->now;
    mutex_unlock(&group->lock);
    rule_stats_record_group(group, tick, seconds, rules_s, evaluation->samples);

    /* The countdown stays at 1, and the restore is repeated, until all rules are restored. */
    if (group->evaluations_until_restore > 1)
        group->evaluations_until_restore--;
    else if (group->evaluations_until_restore && rule_restore_alerts(group, env, tick))
        group->evaluations_until_restore = 0;
    return has_all_alerts && !rule_is_cancelled(env);
}

bool rule_group_evaluate(struct rule_group *group, const struct rule_env *env,
                         const struct rule_tick *tick)
{
    struct rule_evaluation evaluation;
    rule_evaluation_begin(&evaluation, group, env, tick);
    for (;;) {
        const size_t n = rule_evaluation_next_batch(&evaluation);
        if (n == 0)
            return rule_evaluation_end(&evaluation, env);
        for (size_t i = 0; i < n; i++)
            rule_evaluation_run(&evaluation, env, i);
    }
}

/* ---- Reloads ---- */

wall_ms rule_oldest_time(const struct rule_group *group, const struct rule *rule,
                         const struct rule_env *env, rule_time now)
{
    struct promql_run run = env->query;
    run.start_ms = run.end_ms = floor_ms(now) - rule_query_offset_ms(group, env);
    return promql_oldest_time(rule->expr, &run);
}

void rule_group_check_retention(struct rule_group *group, const struct rule_env *env, rule_time now,
                                int64_t retention_ms)
{
    const int64_t retained_from = retention_ms > 0 ? floor_ms(now) - retention_ms : INT64_MIN;
    for (size_t i = 0; i < group->spec.rules_count; i++) {
        struct rule *rule = &group->rules[i];
        const int64_t oldest = rule_oldest_time(group, rule, env, now);
        rule->beyond_retention_ms = oldest < retained_from ? retained_from - oldest : 0;
        if (rule->beyond_retention_ms == 0)
            continue;

        struct buf excess = { 0 };
        struct err err;
        duration_write(&excess, rule->beyond_retention_ms);
        err_set(&err, ERR_INVALID, "the oldest %s of its range is not stored locally", excess.p);
        buf_deinit(&excess);
        rule_report(&(struct rule_eval){ .group = group, .rule = rule, .env = env },
                    "Rule reads past the local retention", &err, NULL);
    }
}

static bool rule_eq(const struct rule *a, const struct rule *b)
{
    return a->spec.is_alert == b->spec.is_alert && str_eq(a->spec.name, b->spec.name) &&
           str_eq(a->spec.expr, b->spec.expr) && a->spec.for_ms == b->spec.for_ms &&
           a->spec.keep_firing_ms == b->spec.keep_firing_ms &&
           labels_eq(a->spec.labels, b->spec.labels) && str_eq(a->spec.type, b->spec.type) &&
           str_eq(a->spec.unit, b->spec.unit) &&
           labels_eq(a->spec.annotations, b->spec.annotations);
}

bool rule_group_eq(const struct rule_group *a, const struct rule_group *b)
{
    const struct rule_group_spec *x = &a->spec, *y = &b->spec;
    bool same = str_eq(x->file, y->file) && str_eq(x->name, y->name) &&
                x->interval_ms == y->interval_ms && x->limit == y->limit &&
                x->query_offset_ms == y->query_offset_ms && x->partial == y->partial &&
                x->rules_count == y->rules_count;
    for (size_t i = 0; same && i < x->rules_count; i++)
        same = rule_eq(&a->rules[i], &b->rules[i]);
    return same;
}

void rule_group_retire(struct rule_group *group, const struct rule_env *env, rule_time since)
{
    struct err err = { 0 };
    for (size_t i = 0; i < group->spec.rules_count; i++)
        series_cache_list_append(&group->stale, group->rules[i].written.last.v,
                                 group->rules[i].written.last.n);

    const struct rule_eval eval = { .group = group, .env = env };
    if (!rule_write_stale(env, &group->stale, floor_ms(since) - rule_query_offset_ms(group, env),
                          &err))
        rule_report(&eval, "Stale sample appending for previous configuration failed", &err, NULL);
}

/* ---- Inspection ---- */

bool rule_group_is_from_api(const struct rule_group *group)
{
    return group->spec.of_api;
}

bool rule_group_should_cancel(const struct rule_group *group)
{
    return group->spec.of_api && group->superseded;
}

struct str rule_group_file(const struct rule_group *group)
{
    return group->spec.file;
}
struct str rule_group_name(const struct rule_group *group)
{
    return group->spec.name;
}

struct str rule_state_text(enum rule_state s)
{
    static const struct str texts[] = { [RULE_UNKNOWN] = STR_INIT("unknown"),
                                        [RULE_INACTIVE] = STR_INIT("inactive"),
                                        [RULE_PENDING] = STR_INIT("pending"),
                                        [RULE_FIRING] = STR_INIT("firing") };
    ASSERT((size_t)s < ARRAY_LEN(texts));
    return texts[s];
}

void rule_group_read(struct rule_group *group, const struct rule_reader *reader)
{
    mutex_lock(&group->lock);
    const struct rule_group_view group_view = { .file = group->spec.file,
                                                .name = group->spec.name,
                                                .interval_ms = group->spec.interval_ms,
                                                .limit = group->spec.limit,
                                                .evaluation_s = group->evaluation_s,
                                                .evaluated_at = group->evaluated_at,
                                                .rules_count = group->spec.rules_count,
                                                .partial = group->spec.partial };

    if (reader->group)
        reader->group(reader->arg, &group_view);

    for (size_t i = 0; reader->rule && i < group->spec.rules_count; i++) {
        const struct rule *rule = &group->rules[i];
        const struct rule_view v = {
            .is_alert = rule->spec.is_alert,
            .name = rule->spec.name,
            .query = rule->spec.expr,
            .labels = rule->spec.labels,
            .annotations = rule->spec.annotations,
            .for_ms = rule->spec.for_ms,
            .keep_firing_ms = rule->spec.keep_firing_ms,
            .state = alerting_state(rule),
            .health = str_c(rule->health),
            .last_error = rule->last_error,
            .evaluation_s = rule->evaluation_s,
            .evaluated_at = rule->evaluated_at,
            .alerts = (const struct rule_alert *const *)rule->active.v,
            .alerts_count = rule->active.n,
            .empty_selectors = rule->empty_selectors,
            .empty_since = rule->empty_since,
            .beyond_retention_ms = rule->beyond_retention_ms,
        };
        reader->rule(reader->arg, &v);
    }
    mutex_unlock(&group->lock);
}
