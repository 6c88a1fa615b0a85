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
 *   state. */
#include "rules/rules_int.h"

#include "base/mem.h"
#include "base/stopwatch.h"

/* ---- Creation ---- */

/* Parses the expression, prints it in canonical form and parses that again, so that positions in
 * error messages refer to the text that users are shown. */
static bool parse_expr(struct rule *r, struct arena *a, struct str text, unsigned features,
                       struct err *err)
{
    struct buf canonical = { 0 };
    struct promql_expr *e = promql_parse(text, features, err);
    if (!e)
        return false;
    promql_print(&canonical, promql_root(e));
    promql_expr_free(e);

    r->spec.expr = arena_str_take(a, &canonical);
    r->expr = promql_parse(r->spec.expr, features, err);
    return r->expr != NULL;
}

static bool rule_init(struct rule *r, struct rule_group *g, const struct rule_spec *s,
                      struct err *err)
{
    struct arena *a = &g->arena;
    r->spec = *s;
    r->spec.name = arena_str(a, s->name);
    r->spec.labels = labels_copy(a, s->labels);
    r->spec.annotations = labels_copy(a, s->annotations);
    r->health = "unknown";
    r->evaluated_at = RULE_NEVER;
    r->restored = !g->spec.restores;

    if (!parse_expr(r, a, s->expr, g->spec.features, err))
        return err_wrap(err, "group \"%.*s\", rule \"%.*s\"", STR_ARG(g->spec.name),
                        STR_ARG(s->name));
    rule_templates_init(r, a);
    return true;
}

struct rule_group *rule_group_new(const struct rule_group_spec *spec, struct err *err)
{
    struct rule_group *g = MEM_NEW(struct rule_group);
    atomic_init(&g->refs, 1);
    arena_init(&g->arena, ARENA_NO_LIMIT);
    mutex_init(&g->lock);
    rule_select_cache_init(&g->reads);

    g->spec = *spec;
    g->spec.file = arena_str(&g->arena, spec->file);
    g->spec.name = arena_str(&g->arena, spec->name);
    g->spec.rules = NULL;
    g->rules = arena_alloc_array(&g->arena, spec->rules_count, sizeof *g->rules);
    g->evaluated_at = RULE_NEVER;
    g->evaluations_until_restore = spec->restores ? 2 : 0;

    for (size_t i = 0; i < spec->rules_count; i++) {
        if (!rule_init(&g->rules[i], g, &spec->rules[i], err)) {
            rule_group_release(g);
            return NULL;
        }
    }

    batches_plan(g);
    return g;
}

struct rule_group *rule_group_retain(struct rule_group *g)
{
    atomic_fetch_add_explicit(&g->refs, 1, memory_order_relaxed);
    return g;
}

void rule_group_release(struct rule_group *g)
{
    if (!g || atomic_fetch_sub_explicit(&g->refs, 1, memory_order_acq_rel) != 1)
        return;

    for (size_t i = 0; i < g->spec.rules_count; i++) {
        struct rule *r = &g->rules[i];
        promql_expr_free(r->expr);
        template_renderer_free(r->renderer);
        series_cache_deinit(&r->written);
        alerting_deinit(r);
        mem_free((void *)(uintptr_t)r->last_error.p);
    }

    mem_free(g->stale.v);
    rule_select_cache_deinit(&g->reads);
    mutex_deinit(&g->lock);
    arena_deinit(&g->arena);
    mem_free(g);
}

/* ---- Queries ---- */

void rule_report(const struct rule_eval *e, const char *what, const struct err *err,
                 const struct promql_stats *stats)
{
    const struct rule_group *g = e->group;
    struct rule_report r = { .file = g->spec.file,
                             .group = g->spec.name,
                             .what = what,
                             .err = err,
                             .at = e->query_ms,
                             .stats = stats,
                             .begun = e->begun };

    ASSERT(what ? err != NULL : e->rule != NULL);
    if (e->rule) {
        r.rule = e->rule->spec.name;
        r.query = what ? e->rule->spec.expr : e->query_text;
        r.index = (size_t)(e->rule - g->rules);
    }

    if (e->env->report)
        e->env->report(e->env->arg, &r);
}

/* Converts a vector or scalar result to elements that borrow its labels and histograms. */
static bool elements_of(struct rule_eval *e, const struct promql_result *r,
                        struct rule_elements *out, struct err *err)
{
    if (r->type != PROMQL_VECTOR && r->type != PROMQL_SCALAR)
        return err_set(err, ERR_INVALID, "rule result is not a vector or scalar");

    size_t n = r->type == PROMQL_SCALAR ? 1 : r->n;
    struct rule_element *v = arena_alloc_array(&e->arena, n, sizeof *v);
    *out = (struct rule_elements){ v, n };
    if (r->type == PROMQL_SCALAR) {
        v[0].v = r->scalar;
        return true;
    }

    for (size_t i = 0; i < n; i++)
        v[i] = (struct rule_element){ .labels = r->series[i].labels,
                                      .v = r->series[i].n ? r->series[i].v[0] : 0,
                                      .h = r->series[i].hn ? r->series[i].h[0] : NULL };
    return true;
}

/* Returns the storage for a query. A query with several selectors bypasses the select cache. A
 * cache entry dates from the rule that filled it, so combining it with another selection could
 * expose part of a scrape that was committed in between. */
static struct storage *storage_for(const struct rule_eval *e, const struct promql_expr *expr)
{
    const struct rule_select_cache *r = &e->group->reads;
    return e->env->storage == &r->storage && promql_selectors_count(promql_root(expr)) > 1
               ? r->inner
               : e->env->storage;
}

bool rule_query(struct rule_eval *e, const struct promql_expr *expr, int64_t at_ms,
                struct promql_result **result, struct rule_elements *out, struct err *err)
{
    const struct rule_env *env = e->env;
    struct promql_run run = env->query;
    run.storage = storage_for(e, expr);
    run.start_ms = run.end_ms = at_ms;
    run.step_ms = 0;
    run.is_range = false;

    e->query_text = promql_text(expr);
    if (env->query_begins)
        e->begun = env->query_begins(env->arg, e->query_text);

    if (env->remote_query) {
        const struct rule_remote_query q = { promql_text(expr), at_ms, e->group->spec.partial };
        bool succeeded = env->remote_query(env->remote_query_arg, &e->arena, &q, out, err);
        rule_report(e, NULL, succeeded ? NULL : err, NULL);
        return succeeded;
    }

    bool ok = promql_run(expr, &run, result, err);
    rule_report(e, NULL, ok ? NULL : err, ok ? &(*result)->stats : NULL);
    return ok && elements_of(e, *result, out, err);
}

/* ---- Recording rules ---- */

struct labels rule_labels(struct rule_eval *e, const struct labels *parts, size_t parts_count)
{
    size_t n = 0;
    for (size_t i = 0; i < parts_count; i++) {
        ARENA_RESERVE(&e->arena, e->labels, e->labels_capacity, n + parts[i].n);
        for (size_t k = 0; k < parts[i].n; k++)
            e->labels[n++] = parts[i].v[k];
    }
    return labels_normalize(e->labels, n);
}

/* Writes the result of a recording rule. Nothing is written if it exceeds the limit or has
 * duplicate label sets. */
static bool record_result(struct rule_eval *e, const struct rule_elements *found, struct err *err)
{
    const struct rule *r = e->rule;
    size_t limit = e->group->spec.limit;
    const struct label name = { STR("__name__"), r->spec.name };
    struct rule_writer w;
    e->samples = found->n;
    if (found->n == 0 && r->written.last.n == 0)
        return true;

    /* Check the limit first, because the storage keeps new series even after a rollback. */
    if (limit && found->n > limit)
        return err_set(err, ERR_LIMIT, "exceeded limit of %zu with %zu series", limit, found->n);

    if (!writer_begin(&w, e, err))
        return false;

    for (size_t i = 0; i < found->n; i++) {
        const struct labels parts[] = { found->v[i].labels, r->spec.labels, { &name, 1 } };
        if (writer_add(&w, rule_labels(e, parts, ARRAY_LEN(parts)), found->v[i].v, found->v[i].h))
            continue;
        append_rollback(w.appender);
        return err_set(err, ERR_INVALID,
                       "vector contains metrics with the same labelset after applying rule labels");
    }

    return writer_end(&w, err);
}

/* ---- Evaluation ---- */

/* Fails if the memory has no room for the additional alerts of a result. An alert is much
 * larger than its element of the result, because it has copies of the labels and annotations. */
static bool alerts_fit(struct rule_eval *e, const struct rule_elements *found, struct err *err)
{
    enum { ALERT_BYTES = 1024 };
    const struct promql_run *limits = &e->env->query;
    const size_t active = e->rule->active.n;
    if (found->n <= active)
        return true;

    size_t bytes = found->n * ALERT_BYTES;
    for (size_t i = 0; i < found->n; i++) {
        for (size_t k = 0; k < found->v[i].labels.n; k++)
            bytes += found->v[i].labels.v[k].name.n + found->v[i].labels.v[k].value.n;
    }

    const size_t more_bytes = bytes / found->n * (found->n - active);
    e->alerts_memory = (struct memory_reservation){ .policy = limits->memory,
                                                    .class = limits->memory_class,
                                                    .kept_bytes = bytes - more_bytes };
    return memory_reserve(&e->alerts_memory, more_bytes) ||
           memory_reject(&e->alerts_memory, "the set of new alerts", err);
}

/* Publishes the health of a rule. `err` is NULL after a successful evaluation. */
static void set_health(struct rule_group *g, struct rule *r, const struct err *err)
{
    struct str text = err ? err_text(err) : STR_EMPTY;
    if (!err && r->health[0] == 'o')
        return;

    char *kept = text.n ? mem_dup(text.p, text.n) : NULL;
    mutex_lock(&g->lock);
    mem_free((void *)(uintptr_t)r->last_error.p);
    r->last_error = str_of(kept, text.n);
    r->health = err ? "err" : "ok";
    mutex_unlock(&g->lock);
}

/* Runs the query of one rule, processes the result, and updates its health and metrics. */
static void evaluate_rule(struct rule_eval *e)
{
    struct rule_group *g = e->group;
    struct rule *r = e->rule;
    struct stopwatch watch = stopwatch_start();
    struct promql_result *result = NULL;
    struct rule_elements found;
    struct err err = { 0 };
    arena_init_recycled(&e->arena, ARENA_NO_LIMIT);

    bool ok = rule_query(e, r->expr, e->query_ms, &result, &found, &err) &&
              (r->spec.is_alert ? alerts_fit(e, &found, &err) && alerting_evaluate(e, &found, &err)
                                : record_result(e, &found, &err));
    memory_release(&e->alerts_memory, 0);
    ASSERT(!ok || !e->rejected);
    r->failed = !ok && !e->rejected;
    if (r->spec.is_alert && !e->alerts_sent)
        alerting_publish_unknown(e);

    if (r->failed && err.code != ERR_CANCELLED)
        rule_report(e, "Evaluating rule failed", &err, NULL);
    set_health(g, r, ok ? NULL : &err);

    double seconds = stopwatch_seconds(watch);
    mutex_lock(&g->lock);
    r->evaluation_s = seconds;
    r->evaluated_at = e->tick->now;
    mutex_unlock(&g->lock);
    stats_rule(g, seconds, r->failed);

    promql_result_free(result);
    arena_deinit(&e->arena);
    buf_deinit(&e->scratch);
}

static int64_t query_offset_ms(const struct rule_group *g, const struct rule_env *env)
{
    return g->spec.query_offset_ms == RULE_OFFSET_DEFAULT ? env->query_offset_ms
                                                          : g->spec.query_offset_ms;
}

static int64_t floor_ms(rule_time t)
{
    return t / RULE_NS_PER_MS - (t % RULE_NS_PER_MS < 0);
}

bool rule_is_cancelled(const struct rule_env *env)
{
    return env->query.stop &&
           atomic_load_explicit(env->query.stop, memory_order_relaxed) == PROMQL_CANCELLED;
}

/* The state of one evaluation of a group. */
struct group_eval {
    struct rule_group *group;
    const struct rule_env *env;
    const struct rule_tick *tick;
    int64_t query_ms;
    size_t first; /* The start of the current batch in group->order. */
    _Atomic size_t samples;
};

static void run_rule(struct group_eval *t, const struct rule_env *env, size_t i)
{
    struct rule_eval e = { .group = t->group,
                           .rule = &t->group->rules[i],
                           .env = env,
                           .tick = t->tick,
                           .query_ms = t->query_ms };
    if (rule_is_cancelled(env))
        return;
    evaluate_rule(&e);
    atomic_fetch_add(&t->samples, e.rule->failed ? 0 : e.samples);
}

static void run_ordered(void *ctx, size_t i)
{
    struct group_eval *t = ctx;
    ASSERT(t->first + i < t->group->spec.rules_count);
    run_rule(t, t->env, t->group->order[t->first + i]);
}

/* Runs the three batches that batches_plan() computed. */
static void run_concurrent_batches(struct group_eval *t)
{
    struct rule_group *g = t->group;
    const struct rule_env *env = t->env;
    env->run_concurrently(env->arg, run_ordered, t, g->first_batch);
    for (t->first = g->first_batch; t->first < g->last_batch; t->first++)
        run_ordered(t, 0);
    env->run_concurrently(env->arg, run_ordered, t, g->spec.rules_count - g->last_batch);
}

/* Runs the rules sequentially, which allows them to share the select cache. */
static void run_sequentially(struct group_eval *t)
{
    struct rule_group *g = t->group;
    struct rule_env shared = *t->env;
    const struct memory_policy *memory = t->env->query.memory;
    const size_t cache_bytes = memory ? memory_limit_bytes(memory) / 64 : 0;
    if (cache_bytes && cache_bytes < SELECT_CACHE_BYTES_MAX)
        g->reads.bytes_max = cache_bytes;
    rule_select_cache_begin(&g->reads, t->env->storage, t->query_ms);
    shared.storage = &g->reads.storage;

    for (size_t i = 0; i < g->spec.rules_count; i++) {
        const struct rule_spec *s = &g->rules[i].spec;
        run_rule(t, &shared, i);
        rule_select_cache_invalidate(&g->reads, s->is_alert ? STR("ALERTS") : s->name);
        if (s->is_alert)
            rule_select_cache_invalidate(&g->reads, STR("ALERTS_FOR_STATE"));
    }

    rule_select_cache_end(&g->reads);
}

bool rule_group_evaluate(struct rule_group *g, const struct rule_env *env,
                         const struct rule_tick *tick)
{
    struct stopwatch watch = stopwatch_start();
    double rules_s = 0;
    struct err err = { 0 };
    int64_t query_ms = floor_ms(tick->at - query_offset_ms(g, env) * RULE_NS_PER_MS);
    struct group_eval t = { .group = g, .env = env, .tick = tick, .query_ms = query_ms };

    g->template_steps = 0;
    if (g->evaluations_until_restore > 1)
        restore_kept_alerts(g, env, tick);

    if (env->run_concurrently && g->spec.rules_count > 1)
        run_concurrent_batches(&t);
    else
        run_sequentially(&t);

    for (size_t i = 0; i < g->spec.rules_count; i++)
        rules_s += g->rules[i].evaluation_s;
    if (write_stale(env, &g->stale, query_ms, &err))
        g->stale.n = 0;

    double seconds = stopwatch_seconds(watch);
    mutex_lock(&g->lock);
    g->evaluation_s = seconds;
    g->evaluated_at = tick->now;
    mutex_unlock(&g->lock);
    stats_group(g, tick, seconds, rules_s, t.samples);

    if (g->evaluations_until_restore > 1)
        g->evaluations_until_restore--;
    else if (g->evaluations_until_restore && restore_alerts(g, env, tick))
        g->evaluations_until_restore = 0;
    return !rule_is_cancelled(env);
}

/* ---- Reloads ---- */

static bool rule_eq(const struct rule *a, const struct rule *b)
{
    return a->spec.is_alert == b->spec.is_alert && str_eq(a->spec.name, b->spec.name) &&
           str_eq(a->spec.expr, b->spec.expr) && a->spec.for_ms == b->spec.for_ms &&
           a->spec.keep_firing_ms == b->spec.keep_firing_ms &&
           labels_eq(a->spec.labels, b->spec.labels) &&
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

/* Returns the first rule of `from` with the same name and labels as r whose state has not been
 * inherited yet, or NULL. */
static struct rule *predecessor(const struct rule_group *from, const bool *inherited,
                                const struct rule *r)
{
    for (size_t i = 0; i < from->spec.rules_count; i++) {
        struct rule *old = &from->rules[i];
        if (!inherited[i] && str_eq(old->spec.name, r->spec.name) &&
            labels_eq(old->spec.labels, r->spec.labels))
            return old;
    }
    return NULL;
}

void rule_group_inherit(struct rule_group *g, struct rule_group *from)
{
    ASSERT(g != from); /* G2 */
    bool *inherited = mem_alloc_array(from->spec.rules_count, sizeof *inherited);
    mutex_lock(&from->lock); /* The new group has no readers yet, so it needs no lock. */
    g->evaluation_s = from->evaluation_s;
    g->evaluated_at = from->evaluated_at;
    g->evaluations_until_restore = from->evaluations_until_restore;

    for (size_t i = 0; i < g->spec.rules_count; i++) {
        struct rule *r = &g->rules[i], *old = predecessor(from, inherited, r);
        if (!old)
            continue;
        inherited[old - from->rules] = true;
        r->written = old->written;
        old->written = (struct written_series){ 0 };
        if (r->spec.is_alert && old->spec.is_alert)
            alerting_inherit(r, old);
    }
    mutex_unlock(&from->lock);

    /* The series of rules without a successor become stale at the next evaluation (G1). */
    written_append(&g->stale, from->stale.v, from->stale.n);
    from->stale.n = 0;
    for (size_t i = 0; i < from->spec.rules_count; i++)
        if (!inherited[i])
            written_append(&g->stale, from->rules[i].written.last.v, from->rules[i].written.last.n);

    mem_free(inherited);
}

void rule_group_retire(struct rule_group *g, const struct rule_env *env, rule_time since)
{
    struct err err = { 0 };
    for (size_t i = 0; i < g->spec.rules_count; i++)
        written_append(&g->stale, g->rules[i].written.last.v, g->rules[i].written.last.n);

    const struct rule_eval e = { .group = g, .env = env };
    if (!write_stale(env, &g->stale, floor_ms(since) - query_offset_ms(g, env), &err))
        rule_report(&e, "Stale sample appending for previous configuration failed", &err, NULL);
}

/* ---- Inspection ---- */

bool rule_group_is_from_api(const struct rule_group *g)
{
    return g->spec.of_api;
}

bool rule_group_should_cancel(const struct rule_group *g)
{
    return g->spec.of_api && g->superseded;
}

struct str rule_group_file(const struct rule_group *g)
{
    return g->spec.file;
}
struct str rule_group_name(const struct rule_group *g)
{
    return g->spec.name;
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

void rule_group_read(struct rule_group *g, const struct rule_reader *reader)
{
    mutex_lock(&g->lock);
    const struct rule_group_view group = { .file = g->spec.file,
                                           .name = g->spec.name,
                                           .interval_ms = g->spec.interval_ms,
                                           .limit = g->spec.limit,
                                           .evaluation_s = g->evaluation_s,
                                           .evaluated_at = g->evaluated_at,
                                           .rules_count = g->spec.rules_count,
                                           .partial = g->spec.partial };

    if (reader->group)
        reader->group(reader->arg, &group);

    for (size_t i = 0; reader->rule && i < g->spec.rules_count; i++) {
        const struct rule *r = &g->rules[i];
        const struct rule_view v = {
            .is_alert = r->spec.is_alert,
            .name = r->spec.name,
            .query = r->spec.expr,
            .labels = r->spec.labels,
            .annotations = r->spec.annotations,
            .for_ms = r->spec.for_ms,
            .keep_firing_ms = r->spec.keep_firing_ms,
            .state = alerting_state(r),
            .health = str_c(r->health),
            .last_error = r->last_error,
            .evaluation_s = r->evaluation_s,
            .evaluated_at = r->evaluated_at,
            .alerts = (const struct rule_alert *const *)r->active.v,
            .alerts_count = r->active.n,
        };
        reader->rule(reader->arg, &v);
    }
    mutex_unlock(&g->lock);
}
