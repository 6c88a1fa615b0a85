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
#include "base/minmax.h"
#include "base/stopwatch.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/loop_thread.h"
#include "server/services/alert_delivery.h"
#include "server/services/rules_load.h"

#define HELPERS_MAX 32

/* Effectively unlimited, because the group's own job enforces the timeout. */
#define HELPER_MS_MAX (INT64_C(1) << 40)

struct rules_thread {
    struct rules_thread_options options;
    struct arena arena;
    struct str path_prefix;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct rule_stats *stats;
    struct rule_manager *manager;
    const struct config *config; /* The active configuration. */
    size_t jobs_count;           /* Jobs that were submitted and have not ended. */
    atomic_int free_slots;       /* The remaining budget of --rules.max-concurrent-evals. */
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
    bool has_skipped_files;  /* The groups of an invalid file are configured but not loaded. */
    bool has_pending_change; /* A change is waiting for the manager to settle. */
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
    struct evaluation *evaluation = arg;
    query_job_renew(&evaluation->job);
    query_stopwatch = stopwatch_start();
    return query_log_begin(evaluation->rules->options.queries->log, query);
}

static void write_origin(void *arg, struct json_writer *w)
{
    const struct rule_report *rule_report = arg;
    jw_key_object(w, STR("ruleGroup"));
    jw_kv(w, STR("file"), rule_report->file);
    jw_kv(w, STR("name"), rule_report->group);
    jw_object_end(w);
}

/* Logs a warning about a rule, or records a finished query in the query log. */
static void report(void *arg, const struct rule_report *rule_report)
{
    struct evaluation *evaluation = arg;
    static const struct promql_stats none;

    /* Only a warning has a log message. */
    if (rule_report->what) {
        log_warn(rule_report->what, LOG_STR("component", STR("rule manager")),
                 LOG_STR("file", rule_report->file), LOG_STR("group", rule_report->group),
                 LOG_STR("name", rule_report->rule), LOG_INT("index", rule_report->index),
                 LOG_ERR(rule_report->err));
        return;
    }

    const double running_s = stopwatch_seconds(query_stopwatch);
    const struct query_description description = { .expression = rule_report->query,
                                                   .rule_group = rule_report->group,
                                                   .start_ms = rule_report->at,
                                                   .end_ms = rule_report->at,
                                                   .started_ms = clock_wall_ms() -
                                                                 (int64_t)(running_s * 1000) };
    const struct query_ran ran = { .description = description,
                                   .running_s = running_s,
                                   .failed = rule_report->err,
                                   .stats = rule_report->stats ? rule_report->stats : &none,
                                   .arg = (void *)(uintptr_t)rule_report,
                                   .origin = write_origin };
    query_log_end(evaluation->rules->options.queries->log, rule_report->begun, &ran);
}

/* A batch of independent rules of one group. The group's thread evaluates them one after another,
 * and helper jobs share the work as far as --rules.max-concurrent-evals allows. */
struct concurrent_batch {
    struct mutex lock; /* Protects `next`, `n` and `active_helpers`. Rank: leaf. */
    struct cond ended;
    size_t next, n, active_helpers;
    void (*run)(void *ctx, size_t i);
    void *ctx;
};
struct helper {
    struct query_job job;
    struct concurrent_batch *batch;
};

/* Evaluates rules of the batch until none is left. */
static void evaluate_batch(struct concurrent_batch *batch)
{
    mutex_lock(&batch->lock);
    while (batch->next < batch->n) {
        size_t i = batch->next++;
        mutex_unlock(&batch->lock);
        batch->run(batch->ctx, i);
        mutex_lock(&batch->lock);
    }
    mutex_unlock(&batch->lock);
}

static void helper_done(struct helper *helper)
{
    struct concurrent_batch *batch = helper->batch;
    mutex_lock(&batch->lock);
    batch->active_helpers--;
    cond_signal(&batch->ended);
    mutex_unlock(&batch->lock);
}

static void helper_run(struct query_job *job)
{
    struct helper *helper = container_of(job, struct helper, job);
    evaluate_batch(helper->batch);
    query_job_ended(job);
    helper_done(helper);
}

static void helper_reject(struct query_job *job, const char *why)
{
    (void)why;
    helper_done(container_of(job, struct helper, job));
}

/* Takes one slot for a concurrent evaluation. Returns false if none is free. */
static bool acquire_slot(struct rules_thread *rules)
{
    int free_slots = atomic_load(&rules->free_slots);
    while (free_slots > 0 &&
           !atomic_compare_exchange_weak(&rules->free_slots, &free_slots, free_slots - 1))
        continue;
    return free_slots > 0;
}

/* Calls run_one for each of n rules, concurrently if slots are free, and waits for all of them. */
static void evaluate_concurrently(void *arg, void (*run_one)(void *ctx, size_t i), void *ctx,
                                  size_t n)
{
    struct evaluation *evaluation = arg;
    struct rules_thread *rules = evaluation->rules;
    struct helper helpers[HELPERS_MAX];
    struct concurrent_batch batch = { .n = n, .run = run_one, .ctx = ctx };
    mutex_init(&batch.lock);
    cond_init(&batch.ended);

    /* This thread also evaluates rules, so at most n - 1 further jobs are useful. */
    while (batch.active_helpers + 1 < n && batch.active_helpers < HELPERS_MAX &&
           acquire_slot(rules))
        batch.active_helpers++;
    size_t helpers_count = batch.active_helpers;
    for (size_t i = 0; i < helpers_count; i++) {
        helpers[i] = (struct helper){ .job = { .run = helper_run,
                                               .reject = helper_reject,
                                               .stop = &evaluation->stop,
                                               .timeout_ms = HELPER_MS_MAX,
                                               .is_rule = true },
                                      .batch = &batch };
        query_pool_submit(rules->options.queries->pools[API_V1_QUERIES], &helpers[i].job);
    }

    evaluate_batch(&batch);

    /* Withdraw helpers that have not started. Waiting for them could deadlock, because every thread
     * may be running a group that waits for its helpers. */
    for (size_t i = 0; i < helpers_count; i++)
        if (query_pool_withdraw(rules->options.queries->pools[API_V1_QUERIES], &helpers[i].job))
            helper_done(&helpers[i]);

    mutex_lock(&batch.lock);
    while (batch.active_helpers)
        cond_wait(&batch.ended, &batch.lock);
    mutex_unlock(&batch.lock);

    atomic_fetch_add(&rules->free_slots, (int)helpers_count);
    cond_deinit(&batch.ended);
    mutex_deinit(&batch.lock);
}

static void run(struct query_job *job)
{
    struct evaluation *evaluation = container_of(job, struct evaluation, job);
    struct alert_evaluation alerts;
    if (evaluation->work.retires) {
        rule_group_retire(evaluation->work.group, &evaluation->env, evaluation->work.tick.at);
    } else if (evaluation->rules->options.delivery) {
        alert_evaluation_begin(&alerts, evaluation->rules->options.delivery,
                               rule_group_file(evaluation->work.group),
                               rule_group_name(evaluation->work.group));
        evaluation->env.sink = &alerts.sink;
        alert_evaluation_end(&alerts, rule_group_evaluate(evaluation->work.group, &evaluation->env,
                                                          &evaluation->work.tick));
    } else {
        rule_group_evaluate(evaluation->work.group, &evaluation->env, &evaluation->work.tick);
    }

    query_job_ended(job);
    loop_post(evaluation->rules->loop, &evaluation->done_call);
}

static bool is_wanted(struct query_job *job)
{
    const struct evaluation *evaluation = container_of(job, struct evaluation, job);
    return !atomic_load(&evaluation->rules->stopping) &&
           (evaluation->work.retires || !rule_group_should_cancel(evaluation->work.group));
}

static void reject(struct query_job *job, const char *why)
{
    struct evaluation *evaluation = container_of(job, struct evaluation, job);
    (void)why;
    loop_post(evaluation->rules->loop, &evaluation->done_call);
}

/* ---- the schedule ---- */

static void evaluation_done(void *arg);

/* Submits an evaluation or a retirement to the query pool, under the active configuration. */
static void submit_work(struct rules_thread *rules, const struct rule_work *work)
{
    const struct prometheus_global_config *global = &rules->config->global.prometheus;
    struct evaluation *evaluation = MEM_NEW(struct evaluation);
    evaluation->rules = rules;
    evaluation->work = *work;
    evaluation->config = config_retain(rules->config);
    evaluation->done_call = (struct loop_call){ .run = evaluation_done, .arg = evaluation };

    evaluation->env = (struct rule_env){
        .storage = rules->options.storage,
        .remote_query = rules->options.query,
        .remote_query_arg = rules->options.query_arg,
        .restore_ignored_labels = rules->options.restore_ignored_labels,
        .sink = rules->options.sink,
        .external_url = rules->options.external_url,
        .path_prefix = rules->path_prefix,
        .graph_before = rules->options.graph_before,
        .graph_after = rules->options.graph_after,
        .external_labels = global->external,
        .query_offset_ms = global->rule_query_offset_ms,
        .resend_ms = rules->options.resend_ms,
        .outage_tolerance_ms = rules->options.outage_tolerance_ms,
        .grace_ms = rules->options.grace_ms,
        .query = { .lookback_ms = rules->options.lookback_ms,
                   .subquery_step_ms = global->evaluation_interval_ms,
                   .samples_max = rules->options.samples_max,
                   .memory = rules->options.memory,
                   .memory_class = MEMORY_RULES,
                   .features = rules->options.features,
                   .stop = &evaluation->stop },
        .arg = evaluation,
        .query_begins = query_begins,
        .report = report,
        .run_concurrently = rules->options.concurrent ? evaluate_concurrently : NULL,
    };

    evaluation->job = (struct query_job){ .run = run,
                                          .reject = reject,
                                          .is_wanted = is_wanted,
                                          .stop = &evaluation->stop,
                                          .timeout_ms = rules->options.query_timeout_ms,
                                          .is_rule = true };

    rules->jobs_count++;
    query_pool_submit(rules->options.queries->pools[API_V1_QUERIES], &evaluation->job);
}

/* Submits all work that is due and sets the timer for the next deadline. */
static void run_schedule(void *arg)
{
    struct rules_thread *rules = arg;
    struct rule_work work;
    if (atomic_load(&rules->stopping))
        return;

    while (rule_manager_next(rules->manager, now_ns(), &work))
        submit_work(rules, &work);

    rule_time due = rule_manager_deadline(rules->manager), now = now_ns();
    if (due != INT64_MAX)
        loop_timer_in(rules->loop, &rules->timer,
                      due > now ? (due - now + RULE_NS_PER_MS - 1) / RULE_NS_PER_MS : 0);
}

/* Completes the reload once its groups are active and the manager has settled. */
static void end_commit(struct rules_thread *rules)
{
    struct reload_commit *commit = rules->commit;
    if (!commit || rules->has_pending_change || !rule_manager_settled(rules->manager))
        return;
    rules->commit = NULL;
    reload_committed(commit);
}

static void apply_pending(struct rules_thread *rules);

static void evaluation_done(void *arg)
{
    struct evaluation *evaluation = arg;
    struct rules_thread *rules = evaluation->rules;
    rule_manager_done(rules->manager, now_ns(), evaluation->work.group);
    config_release(evaluation->config);
    mem_free(evaluation);
    rules->jobs_count--;
    apply_pending(rules);
    if (atomic_load(&rules->stopping) && rules->jobs_count == 0)
        loop_stop(rules->loop);
}

/* ---- configuration ---- */

static bool prepare_config(void *arg, const struct config *config, void **prepared, struct err *err)
{
    struct rules_thread *rules = arg;
    const struct rules_load_options options = { .fs = rules->options.fs,
                                                .features = rules->options.features,
                                                .seed = rules->options.seed,
                                                .restores = !rules->loaded,
                                                .skip_invalid =
                                                    !rules->loaded && rules->options.skipped_files,
                                                /* Only a Thanos ruler has a query callback. */
                                                .of_ruler = rules->options.query != NULL };
    *prepared = rules_load(config, &options, err);
    return *prepared != NULL;
}

static void drop_config(void *arg, void *prepared)
{
    (void)arg;
    rules_loaded_free(prepared);
}

/* Passes the groups from files and from the ruler API to the manager, and publishes the new list.
 */
static void apply_groups(struct rules_thread *rules)
{
    /* It is NULL for the first configuration, whose groups restore the state of their alerts. */
    const struct config *old_config = rules->config;
    const struct rules_load_options options = { .features = rules->options.features,
                                                .seed = rules->options.seed,
                                                .restores = !old_config };
    struct rules_loaded *next =
        rules->incoming ? rules->incoming : rules_load_from_active(old_config, rules->list);
    if (rules->incoming)
        rules->has_skipped_files = next->skipped_files > 0;
    rules->incoming = NULL;
    rules->config = config_retain(next->config);
    if (rules->options.api)
        rules_load_api(next, rules->options.api, &options);

    rule_manager_apply(rules->manager, now_ns(), next->groups, next->n);
    next->n = 0; /* The manager now owns the groups. */
    rules_loaded_free(next);

    mutex_lock(&rules->lock);
    struct rule_list *old = rules->list;
    rules->list = rule_manager_list(rules->manager);
    mutex_unlock(&rules->lock);
    rule_list_release(old);
    config_release(old_config);

    if (rules->options.delivery)
        alert_delivery_report_rules(rules->options.delivery, rules->list);

    /* The groups of a skipped file would count as removed, and their alerts would be resolved. */
    if (rules->options.delivery && !rules->has_skipped_files)
        alert_delivery_set_groups(rules->options.delivery, rules->list);
}

/* Applies a pending change if the manager has settled, and continues the schedule. */
static void apply_pending(struct rules_thread *rules)
{
    if (rules->has_pending_change && rule_manager_settled(rules->manager)) {
        rules->has_pending_change = false;
        apply_groups(rules);
    }
    end_commit(rules);
    run_schedule(rules);
}

static void apply_config(void *arg)
{
    struct rules_thread *rules = arg;
    rules->incoming = rules->next;
    rules->commit = rules->next_commit;
    rules->has_pending_change = true;
    apply_pending(rules);
}

static void refresh_api_groups(void *arg)
{
    struct rules_thread *rules = arg;
    atomic_store(&rules->refreshing, false);
    if (!rules->config) /* The first configuration will load the groups. */
        return;
    rules->has_pending_change = true;
    apply_pending(rules);
}

void rules_thread_refresh(void *rules_thread)
{
    struct rules_thread *rules = rules_thread;
    if (!atomic_exchange(&rules->refreshing, true))
        loop_post(rules->loop, &rules->refresh_call);
}

static void commit_config(void *arg, void *prepared, struct reload_commit *commit)
{
    struct rules_thread *rules = arg;
    rules->loaded = true;
    rules->next = prepared;
    if (rules->options.skipped_files)
        gauge_set(rules->options.skipped_files, (double)rules->next->skipped_files);
    rules->next_commit = commit;
    loop_post(rules->loop, &rules->apply_call);
}

struct rule_list *rules_thread_list(void *rules_thread)
{
    struct rules_thread *rules = rules_thread;
    mutex_lock(&rules->lock);
    struct rule_list *list = rules->list ? rule_list_retain(rules->list) : NULL;
    mutex_unlock(&rules->lock);
    return list;
}

/* ---- life cycle ---- */

struct rules_thread *rules_thread_start(const struct rules_thread_options *options, struct err *err)
{
    struct rules_thread *rules = MEM_NEW(struct rules_thread);
    struct http_url url;
    struct err ignored;
    rules->options = *options;
    arena_init(&rules->arena, ARENA_NO_LIMIT);
    mutex_init(&rules->lock);
    rules->path_prefix =
        http_url_parse(&rules->arena, options->external_url, &url, &ignored) ? url.path : STR_EMPTY;

    rules->loop = options->is_monitored ? loop_new_monitored("rules") : loop_new_timed("rules");
    atomic_init(&rules->free_slots, (int)min_i64(options->concurrent_max, HELPERS_MAX));
    rules->timer = (struct loop_timer){ .fire = run_schedule, .arg = rules };
    rules->apply_call = (struct loop_call){ .run = apply_config, .arg = rules };
    rules->refresh_call = (struct loop_call){ .run = refresh_api_groups, .arg = rules };

    rules->stats = rule_stats_new(options->registry);
    rules->manager = rule_manager_new(rules->stats, options->has_replicas);
    reload_add(options->reload, &(struct reload_participant){ .arg = rules,
                                                              .prepare = prepare_config,
                                                              .commit = commit_config,
                                                              .drop = drop_config });
    if (loop_thread_start(&rules->thread, "rules", rules->loop, err))
        return rules;
    rules_thread_stop(rules);
    return NULL;
}

static void stop(void *arg)
{
    struct rules_thread *rules = arg;
    atomic_store(&rules->stopping, true);
    loop_timer_stop(rules->loop, &rules->timer);
    if (rules->jobs_count == 0)
        loop_stop(rules->loop);
}

void rules_thread_stop(struct rules_thread *rules)
{
    if (!rules)
        return;
    loop_thread_stop_by(&rules->thread, stop, rules);
    rule_manager_free(rules->manager);
    rule_list_release(rules->list);
    rule_stats_free(rules->stats);
    loop_free(rules->loop);
    if (rules->incoming)
        rules_loaded_free(rules->incoming);
    config_release(rules->config);
    arena_deinit(&rules->arena);
    mutex_deinit(&rules->lock);
    mem_free(rules);
}
