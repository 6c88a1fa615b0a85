/* Schedules rule evaluations and applies new sets of rule groups.
 *
 *   rules thread            query thread                 rules thread
 *   rule_manager_next() --> rule_group_evaluate() -----> rule_manager_done() --> next deadline
 *
 * Each evaluation retains the configuration that it started with, so a reload does not have to wait
 * for evaluations of unchanged groups. */
#include "server/services/rules_thread.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "server/services/alert_delivery.h"
#include "server/services/rules_load.h"

#define HELPERS_MAX 32

/* Effectively unlimited, because the group's own job enforces the timeout. */
#define HELPER_MS_MAX (INT64_C(1) << 40)

struct rules_thread {
    struct rules_thread_options o;
    struct arena arena;
    struct str path_prefix;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct rule_stats *stats;
    struct rule_manager *manager;
    const struct config *config; /* The active configuration. */
    size_t working;
    atomic_int slots; /* The remaining budget of --rules.max-concurrent-evals. */
    atomic_bool stopping;

    struct mutex lock; /* Protects `list`. Rank: leaf. */
    struct rule_list *list;

    bool loaded; /* A configuration has been committed. Used only on the main thread. */

    /* This field and the next belong to the main thread until apply_call runs. */
    struct rules_loaded *next;
    struct reload_commit *next_commit;
    struct reload_commit *commit; /* The reload that is being applied. */
    struct loop_call apply_call, refresh_call;
    atomic_bool refreshing; /* refresh_call has been posted. */

    /* The groups of a reload, or NULL if only the groups of the ruler API have changed. */
    struct rules_loaded *incoming;
    bool has_skipped_files; /* The groups of an invalid file are configured but not loaded. */
    bool pending;           /* A change is waiting for the manager to settle. */
};

/* One evaluation or retirement of a group, as a job of the query pool. */
struct evaluation {
    struct query_job job;
    struct rules_thread *rules;
    struct rule_work work;
    struct rule_env env;
    const struct config *config;
    _Atomic int stop;
    struct loop_call done_call;
};

static rule_time now_ns(void)
{
    struct wire_time t = clock_wall();
    return t.s * RULE_NS_PER_SECOND + t.ns;
}

/* ---- on a query thread ---- */

/* Measures the rule query that the current thread runs. The rules of one evaluation may run on
 * several threads at once, but each query begins and is reported on the same thread. */
static _Thread_local struct stopwatch query_stopwatch;

static size_t query_begins(void *arg, struct str query)
{
    struct evaluation *t = arg;
    query_job_renew(&t->job);
    query_stopwatch = stopwatch_start();
    return query_log_begin(t->rules->o.queries->log, query);
}

static void write_origin(void *arg, struct json_writer *w)
{
    const struct rule_report *r = arg;
    jw_key_object(w, STR("ruleGroup"));
    jw_kv(w, STR("file"), r->file);
    jw_kv(w, STR("name"), r->group);
    jw_object_end(w);
}

/* Logs a warning about a rule, or records a finished query in the query log. */
static void report(void *arg, const struct rule_report *r)
{
    struct evaluation *t = arg;
    static const struct promql_stats none;
    if (r->what) {
        log_warn(r->what, LOG_STR("component", STR("rule manager")), LOG_STR("file", r->file),
                 LOG_STR("group", r->group), LOG_STR("name", r->rule), LOG_INT("index", r->index),
                 LOG_ERR(r->err));
        return;
    }

    const double running_s = stopwatch_seconds(query_stopwatch);
    const struct query_description description = { .expression = r->query,
                                                   .rule_group = r->group,
                                                   .start_ms = r->at,
                                                   .end_ms = r->at,
                                                   .started_ms = clock_wall_ms() -
                                                                 (int64_t)(running_s * 1000) };
    const struct query_ran ran = { .description = description,
                                   .running_s = running_s,
                                   .failed = r->err,
                                   .stats = r->stats ? r->stats : &none,
                                   .arg = (void *)(uintptr_t)r,
                                   .origin = write_origin };
    query_log_end(t->rules->o.queries->log, r->begun, &ran);
}

/* A batch of independent rules of one group. The group's thread evaluates them one after another,
 * and helper jobs share the work as far as --rules.max-concurrent-evals allows. */
struct concurrent_batch {
    struct mutex lock; /* Protects `next`, `n` and `helping`. Rank: leaf. */
    pthread_cond_t ended;
    size_t next, n, helping;
    void (*run)(void *ctx, size_t i);
    void *ctx;
};
struct helper {
    struct query_job job;
    struct concurrent_batch *of;
};

/* Evaluates rules of the batch until none is left. */
static void evaluate_batch(struct concurrent_batch *s)
{
    mutex_lock(&s->lock);
    while (s->next < s->n) {
        size_t i = s->next++;
        mutex_unlock(&s->lock);
        s->run(s->ctx, i);
        mutex_lock(&s->lock);
    }
    mutex_unlock(&s->lock);
}

static void helper_done(struct helper *h)
{
    struct concurrent_batch *s = h->of;
    mutex_lock(&s->lock);
    s->helping--;
    pthread_cond_signal(&s->ended);
    mutex_unlock(&s->lock);
}

static void helper_run(struct query_job *job)
{
    struct helper *h = container_of(job, struct helper, job);
    evaluate_batch(h->of);
    query_job_ended(job);
    helper_done(h);
}

static void helper_reject(struct query_job *job, const char *why)
{
    (void)why;
    helper_done(container_of(job, struct helper, job));
}

static bool acquire_slot(struct rules_thread *r)
{
    int slots = atomic_load(&r->slots);
    while (slots > 0 && !atomic_compare_exchange_weak(&r->slots, &slots, slots - 1))
        continue;
    return slots > 0;
}

/* Calls run_one for each of n rules, concurrently if slots are free, and waits for all of them. */
static void evaluate_concurrently(void *arg, void (*run_one)(void *ctx, size_t i), void *ctx,
                                  size_t n)
{
    struct evaluation *t = arg;
    struct rules_thread *r = t->rules;
    struct helper helpers[HELPERS_MAX];
    struct concurrent_batch s = { .n = n, .run = run_one, .ctx = ctx };
    mutex_init(&s.lock);
    pthread_cond_init(&s.ended, NULL);

    while (s.helping + 1 < n && s.helping < HELPERS_MAX && acquire_slot(r))
        s.helping++;
    size_t helpers_count = s.helping;
    for (size_t i = 0; i < helpers_count; i++) {
        helpers[i] = (struct helper){ .job = { .run = helper_run,
                                               .reject = helper_reject,
                                               .stop = &t->stop,
                                               .timeout_ms = HELPER_MS_MAX,
                                               .is_rule = true },
                                      .of = &s };
        query_pool_submit(r->o.queries->pools[API_V1_QUERIES], &helpers[i].job);
    }

    evaluate_batch(&s);

    /* Withdraw helpers that have not started. Waiting for them could deadlock, because every thread
     * may be running a group that waits for its helpers. */
    for (size_t i = 0; i < helpers_count; i++)
        if (query_pool_withdraw(r->o.queries->pools[API_V1_QUERIES], &helpers[i].job))
            helper_done(&helpers[i]);

    mutex_lock(&s.lock);
    while (s.helping)
        pthread_cond_wait(&s.ended, &s.lock.m);
    mutex_unlock(&s.lock);

    atomic_fetch_add(&r->slots, (int)helpers_count);
    pthread_cond_destroy(&s.ended);
    mutex_deinit(&s.lock);
}

static void run(struct query_job *job)
{
    struct evaluation *t = container_of(job, struct evaluation, job);
    struct alert_evaluation alerts;
    if (t->work.retires) {
        rule_group_retire(t->work.group, &t->env, t->work.tick.at);
    } else if (t->rules->o.delivery) {
        alert_evaluation_begin(&alerts, t->rules->o.delivery, rule_group_file(t->work.group),
                               rule_group_name(t->work.group));
        t->env.sink = &alerts.sink;
        alert_evaluation_end(&alerts, rule_group_evaluate(t->work.group, &t->env, &t->work.tick));
    } else {
        rule_group_evaluate(t->work.group, &t->env, &t->work.tick);
    }

    query_job_ended(job);
    loop_post(t->rules->loop, &t->done_call);
}

static bool is_wanted(struct query_job *job)
{
    const struct evaluation *t = container_of(job, struct evaluation, job);
    return !atomic_load(&t->rules->stopping) &&
           (t->work.retires || !rule_group_should_cancel(t->work.group));
}

static void reject(struct query_job *job, const char *why)
{
    struct evaluation *t = container_of(job, struct evaluation, job);
    (void)why;
    loop_post(t->rules->loop, &t->done_call);
}

/* ---- the schedule ---- */

static void evaluation_done(void *arg);

static void submit(struct rules_thread *r, const struct rule_work *work)
{
    const struct prometheus_global_config *global = &r->config->global.prometheus;
    struct evaluation *t = MEM_NEW(struct evaluation);
    t->rules = r;
    t->work = *work;
    t->config = config_retain(r->config);
    t->done_call = (struct loop_call){ .run = evaluation_done, .arg = t };

    t->env = (struct rule_env){
        .storage = r->o.storage,
        .remote_query = r->o.query,
        .remote_query_arg = r->o.query_arg,
        .restore_ignored_labels = r->o.restore_ignored_labels,
        .sink = r->o.sink,
        .external_url = r->o.external_url,
        .path_prefix = r->path_prefix,
        .graph_before = r->o.graph_before,
        .graph_after = r->o.graph_after,
        .external_labels = global->external,
        .query_offset_ms = global->rule_query_offset_ms,
        .resend_ms = r->o.resend_ms,
        .outage_tolerance_ms = r->o.outage_tolerance_ms,
        .grace_ms = r->o.grace_ms,
        .query = { .lookback_ms = r->o.lookback_ms,
                   .subquery_step_ms = global->evaluation_interval_ms,
                   .samples_max = r->o.samples_max,
                   .memory = r->o.memory,
                   .memory_class = MEMORY_RULES,
                   .features = r->o.features,
                   .stop = &t->stop },
        .arg = t,
        .query_begins = query_begins,
        .report = report,
        .run_concurrently = r->o.concurrent ? evaluate_concurrently : NULL,
    };

    t->job = (struct query_job){ .run = run,
                                 .reject = reject,
                                 .is_wanted = is_wanted,
                                 .stop = &t->stop,
                                 .timeout_ms = r->o.query_timeout_ms,
                                 .is_rule = true };

    r->working++;
    query_pool_submit(r->o.queries->pools[API_V1_QUERIES], &t->job);
}

/* Submits all work that is due and sets the timer for the next deadline. */
static void advance(void *arg)
{
    struct rules_thread *r = arg;
    struct rule_work work;
    if (atomic_load(&r->stopping))
        return;

    while (rule_manager_next(r->manager, now_ns(), &work))
        submit(r, &work);

    rule_time due = rule_manager_deadline(r->manager), now = now_ns();
    if (due != INT64_MAX)
        loop_timer_in(r->loop, &r->timer,
                      due > now ? (due - now + RULE_NS_PER_MS - 1) / RULE_NS_PER_MS : 0);
}

/* Completes the reload once its groups are active and the manager has settled. */
static void end_commit(struct rules_thread *r)
{
    struct reload_commit *commit = r->commit;
    if (!commit || r->pending || !rule_manager_settled(r->manager))
        return;
    r->commit = NULL;
    reload_committed(commit);
}

static void apply_pending(struct rules_thread *r);

static void evaluation_done(void *arg)
{
    struct evaluation *t = arg;
    struct rules_thread *r = t->rules;
    rule_manager_done(r->manager, now_ns(), t->work.group);
    config_release(t->config);
    mem_free(t);
    r->working--;
    apply_pending(r);
    if (atomic_load(&r->stopping) && r->working == 0)
        loop_stop(r->loop);
}

/* ---- configuration ---- */

static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct rules_thread *r = arg;
    const struct rules_load_options options = { .fs = r->o.fs,
                                                .features = r->o.features,
                                                .seed = r->o.seed,
                                                .restores = !r->loaded,
                                                .skip_invalid = !r->loaded && r->o.skipped_files,
                                                .of_ruler = r->o.query != NULL };
    *prepared = rules_load(c, &options, err);
    return *prepared != NULL;
}

static void drop(void *arg, void *prepared)
{
    (void)arg;
    rules_loaded_free(prepared);
}

/* Passes the groups from files and from the ruler API to the manager, and publishes the new list.
 */
static void apply_groups(struct rules_thread *r)
{
    const struct config *before = r->config;
    const struct rules_load_options options = { .features = r->o.features,
                                                .seed = r->o.seed,
                                                .restores = !before };
    struct rules_loaded *next = r->incoming ? r->incoming : rules_load_from_active(before, r->list);
    if (r->incoming)
        r->has_skipped_files = next->skipped_files > 0;
    r->incoming = NULL;
    r->config = config_retain(next->config);
    if (r->o.api)
        rules_load_api(next, r->o.api, &options);

    rule_manager_apply(r->manager, now_ns(), next->groups, next->n);
    next->n = 0; /* The manager now owns the groups. */
    rules_loaded_free(next);

    mutex_lock(&r->lock);
    struct rule_list *old = r->list;
    r->list = rule_manager_list(r->manager);
    mutex_unlock(&r->lock);
    rule_list_release(old);
    config_release(before);

    if (r->o.delivery)
        alert_delivery_report_rules(r->o.delivery, r->list);
    if (r->o.delivery && !r->has_skipped_files)
        alert_delivery_set_groups(r->o.delivery, r->list);
}

/* Applies a pending change if the manager has settled, and continues the schedule. */
static void apply_pending(struct rules_thread *r)
{
    if (r->pending && rule_manager_settled(r->manager)) {
        r->pending = false;
        apply_groups(r);
    }
    end_commit(r);
    advance(r);
}

static void apply(void *arg)
{
    struct rules_thread *r = arg;
    r->incoming = r->next;
    r->commit = r->next_commit;
    r->pending = true;
    apply_pending(r);
}

static void refresh(void *arg)
{
    struct rules_thread *r = arg;
    atomic_store(&r->refreshing, false);
    if (!r->config) /* The first configuration will load the groups. */
        return;
    r->pending = true;
    apply_pending(r);
}

void rules_thread_refresh(void *rules_thread)
{
    struct rules_thread *r = rules_thread;
    if (!atomic_exchange(&r->refreshing, true))
        loop_post(r->loop, &r->refresh_call);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct rules_thread *r = arg;
    r->loaded = true;
    r->next = prepared;
    if (r->o.skipped_files)
        gauge_set(r->o.skipped_files, (double)r->next->skipped_files);
    r->next_commit = rc;
    loop_post(r->loop, &r->apply_call);
}

struct rule_list *rules_thread_list(void *rules_thread)
{
    struct rules_thread *r = rules_thread;
    mutex_lock(&r->lock);
    struct rule_list *l = r->list ? rule_list_retain(r->list) : NULL;
    mutex_unlock(&r->lock);
    return l;
}

/* ---- life cycle ---- */

struct rules_thread *rules_thread_start(const struct rules_thread_options *options, struct err *err)
{
    struct rules_thread *r = MEM_NEW(struct rules_thread);
    struct http_url url;
    struct err ignored;
    r->o = *options;
    arena_init(&r->arena, ARENA_NO_LIMIT);
    mutex_init(&r->lock);
    r->path_prefix =
        http_url_parse(&r->arena, options->external_url, &url, &ignored) ? url.path : STR_EMPTY;

    r->loop = options->is_monitored ? loop_new_monitored("rules") : loop_new_timed("rules");
    atomic_init(&r->slots,
                options->concurrent_max < HELPERS_MAX ? (int)options->concurrent_max : HELPERS_MAX);
    r->timer = (struct loop_timer){ .fire = advance, .arg = r };
    r->apply_call = (struct loop_call){ .run = apply, .arg = r };
    r->refresh_call = (struct loop_call){ .run = refresh, .arg = r };

    r->stats = rule_stats_new(options->registry);
    r->manager = rule_manager_new(r->stats, options->has_replicas);
    reload_add(options->reload, &(struct reload_participant){
                                    .arg = r, .prepare = prepare, .commit = commit, .drop = drop });
    if (loop_thread_start(&r->thread, "rules", r->loop, err))
        return r;
    rules_thread_stop(r);
    return NULL;
}

static void stop(void *arg)
{
    struct rules_thread *r = arg;
    atomic_store(&r->stopping, true);
    loop_timer_stop(r->loop, &r->timer);
    if (r->working == 0)
        loop_stop(r->loop);
}

void rules_thread_stop(struct rules_thread *r)
{
    if (!r)
        return;
    loop_thread_stop_by(&r->thread, stop, r);
    rule_manager_free(r->manager);
    rule_list_release(r->list);
    rule_stats_free(r->stats);
    loop_free(r->loop);
    if (r->incoming)
        rules_loaded_free(r->incoming);
    config_release(r->config);
    arena_deinit(&r->arena);
    mutex_deinit(&r->lock);
    mem_free(r);
}
