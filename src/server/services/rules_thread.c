/* Schedules rule evaluations and applies new sets of rule groups.
 *
 *   rules thread            query thread                 rules thread
 *   rule_manager_next() --> rule_evaluation_run() -----> rule_manager_done() --> next deadline
 *
 * A worker is a job of the query pool that evaluates rules of one group. After each rule, it moves
 * to the end of the queue if other jobs are waiting. A batch of independent rules can have several
 * workers. None of them waits for another: the last one to finish continues with the next batch.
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
#include "io/os/loop_thread.h"
#include "server/services/alert_delivery.h"
#include "server/services/rules_load.h"

enum { SKIPS_VALID_MS = 5000 };

struct rules_thread {
    struct rules_thread_options options;
    wall_ms started_at;
    struct arena arena;
    struct str path_prefix;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct rule_stats *stats;
    struct rule_manager *manager;
    const struct config *config; /* The active configuration. */
    size_t evaluations_count;    /* Evaluations that have not ended. */
    atomic_bool stopping;
    _Atomic uint64_t hash;
    atomic_size_t missing_files;
    struct storage_progress progress;
    mono_ms skips_expire_at; /* The rules to skip are chosen again then, as their ranges move on. */

    struct mutex lock; /* Protects the next two fields and evaluation.workers. Rank 9. */
    struct rule_list *list;
    int64_t free_slots; /* The remaining budget of --rules.max-concurrent-evals. */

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

/* One evaluation or retirement of a group. A batch is started only by a sole worker. */
struct evaluation {
    struct rules_thread *rules;
    struct rule_work work;
    const struct config *config;
    struct rule_list *groups;
    struct rule_env env;
    struct loop_call done_call;

    bool is_in_progress; /* `state` has been begun and not ended. */
    struct rule_evaluation state;
    struct alert_evaluation alerts;

    size_t batch_size;
    atomic_size_t next_rule; /* The first rule of the batch that no worker has claimed. */
    size_t workers;          /* All but one of them count toward --rules.max-concurrent-evals. */
};

struct worker {
    struct query_job job;
    struct evaluation *evaluation;
    struct rule_env env;
    _Atomic int stop;
    struct stopwatch query_stopwatch;
};

static rule_time now_ns(void)
{
    struct wire_time t = clock_wall();
    return t.s * RULE_NS_PER_SECOND + t.ns;
}

/* ---- on a query thread ---- */

static void renew_timeout(void *arg, int64_t limit_ms)
{
    struct worker *worker = arg;
    worker->job.timeout_ms = min_i64(worker->evaluation->rules->options.query_timeout_ms, limit_ms);
    query_job_renew(&worker->job);
}

static size_t query_begins(void *arg, struct str query)
{
    struct worker *worker = arg;
    worker->query_stopwatch = stopwatch_start();
    return query_log_begin(worker->evaluation->rules->options.queries->log, query);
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
    const struct worker *worker = arg;
    static const struct promql_stats none;

    /* Only a warning has a log message. */
    if (rule_report->what) {
        log_warn(rule_report->what, LOG_STR("component", STR("rule manager")),
                 LOG_STR("file", rule_report->file), LOG_STR("group", rule_report->group),
                 LOG_STR("name", rule_report->rule), LOG_INT("index", rule_report->index),
                 LOG_ERR(rule_report->err));
        return;
    }

    const double running_s = stopwatch_seconds(worker->query_stopwatch);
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
                                   .arg = discard_const(rule_report),
                                   .origin = write_origin };
    query_log_end(worker->evaluation->rules->options.queries->log, rule_report->begun, &ran);
}

/* Counts a further worker, unless --rules.max-concurrent-evals has been reached. */
static bool acquire_slot(struct evaluation *evaluation)
{
    struct rules_thread *rules = evaluation->rules;
    mutex_lock(&rules->lock);
    const bool has_slot = rules->free_slots > 0;
    if (has_slot) {
        rules->free_slots--;
        evaluation->workers++;
    }
    mutex_unlock(&rules->lock);
    return has_slot;
}

static bool has_other_workers(struct evaluation *evaluation)
{
    mutex_lock(&evaluation->rules->lock);
    const bool has_others = evaluation->workers > 1;
    mutex_unlock(&evaluation->rules->lock);
    return has_others;
}

/* Removes a worker from its evaluation and returns true, unless it is the last one. Its job must
 * not be in the pool, because the other workers can then end the evaluation at any time. */
static bool leave_batch(struct evaluation *evaluation)
{
    struct rules_thread *rules = evaluation->rules;
    mutex_lock(&rules->lock);
    const bool others_remain = evaluation->workers > 1;
    if (others_remain) {
        evaluation->workers--;
        rules->free_slots++;
    }
    mutex_unlock(&rules->lock);
    return others_remain;
}

static bool is_wanted(struct query_job *job)
{
    const struct evaluation *evaluation = container_of(job, struct worker, job)->evaluation;
    return !atomic_load(&evaluation->rules->stopping) &&
           (evaluation->work.retires || !rule_group_should_cancel(evaluation->work.group));
}

static void add_worker(struct evaluation *evaluation);

/* Starts the next batch, with further workers if slots are free. Returns false if there is none. */
static bool start_batch(struct evaluation *evaluation)
{
    evaluation->batch_size = rule_evaluation_next_batch(&evaluation->state);
    atomic_store(&evaluation->next_rule, 0);
    for (size_t i = 1; i < evaluation->batch_size && acquire_slot(evaluation); i++)
        add_worker(evaluation);
    return evaluation->batch_size > 0;
}

static void end_alerts(struct evaluation *evaluation, bool complete)
{
    if (evaluation->rules->options.delivery)
        alert_evaluation_end(&evaluation->alerts, complete);
    evaluation->is_in_progress = false;
}

enum turn_end { WORKER_YIELDS, WORKER_DONE, EVALUATION_DONE };

/* Evaluates rules until another job needs the slot, or until none is left for this worker. */
static enum turn_end evaluate_rules(struct worker *worker)
{
    struct evaluation *evaluation = worker->evaluation;
    if (!evaluation->is_in_progress) {
        evaluation->is_in_progress = true;
        rule_evaluation_begin(&evaluation->state, evaluation->work.group, &worker->env,
                              &evaluation->work.tick);
    }

    for (bool has_run = false;; has_run = true) {
        if (atomic_load(&evaluation->next_rule) >= evaluation->batch_size) {
            if (has_other_workers(evaluation))
                return WORKER_DONE;
            if (!start_batch(evaluation))
                break;
        }
        if (has_run && query_job_should_yield(&worker->job))
            return WORKER_YIELDS;

        const size_t rule = atomic_fetch_add(&evaluation->next_rule, 1);
        if (rule < evaluation->batch_size)
            rule_evaluation_run(&evaluation->state, &worker->env, rule);
    }

    /* A cancellation may have reached only another worker. */
    const bool complete =
        rule_evaluation_end(&evaluation->state, &worker->env) && is_wanted(&worker->job);
    end_alerts(evaluation, complete);
    return EVALUATION_DONE;
}

static void run_worker(struct query_job *job)
{
    struct worker *worker = container_of(job, struct worker, job);
    struct evaluation *evaluation = worker->evaluation;
    enum turn_end end = EVALUATION_DONE;
    if (evaluation->work.retires)
        rule_group_retire(evaluation->work.group, &worker->env, evaluation->work.tick.at);
    else
        end = evaluate_rules(worker);
    query_job_ended(job);

    /* If the other workers have left in the meantime, this one has to continue. */
    if (end == WORKER_YIELDS || (end == WORKER_DONE && !leave_batch(evaluation))) {
        query_pool_submit(evaluation->rules->options.queries->pools[API_V1_QUERIES], job);
        return;
    }
    mem_free(worker);
    if (end == EVALUATION_DONE)
        loop_post(evaluation->rules->loop, &evaluation->done_call);
}

static void reject_worker(struct query_job *job, const char *why)
{
    struct worker *worker = container_of(job, struct worker, job);
    struct evaluation *evaluation = worker->evaluation;
    (void)why;
    mem_free(worker);
    if (!leave_batch(evaluation))
        loop_post(evaluation->rules->loop, &evaluation->done_call);
}

static void add_worker(struct evaluation *evaluation)
{
    const struct rules_thread_options *options = &evaluation->rules->options;
    struct worker *worker = MEM_NEW(struct worker);
    worker->evaluation = evaluation;
    worker->env = evaluation->env;
    worker->env.arg = worker;
    worker->env.query.stop = &worker->stop;
    worker->job = (struct query_job){ .run = run_worker,
                                      .reject = reject_worker,
                                      .is_wanted = is_wanted,
                                      .stop = &worker->stop,
                                      .timeout_ms = options->query_timeout_ms,
                                      .is_rule = true };

    query_pool_submit(options->queries->pools[API_V1_QUERIES], &worker->job);
}

/* ---- the schedule ---- */

static void evaluation_done(void *arg);

/* Returns the environment for the active configuration. Each worker adds `arg` and a stop flag. */
static struct rule_env env_of(const struct rules_thread *rules)
{
    const struct prometheus_global_config *global = &rules->config->prometheus->global;
    return (struct rule_env){
        .storage = rules->options.storage,
        .local_storage = rules->options.local_storage,
        .remote_query = rules->options.query,
        .remote_query_arg = rules->options.query_arg,
        .restore_ignored_labels = rules->options.restore_ignored_labels,
        .sink = rules->options.sink,
        .external_url = rules->options.external_url,
        .path_prefix = rules->path_prefix,
        .graph_before = rules->options.graph_before,
        .graph_after = rules->options.graph_after,
        .external_labels = rules->config->external_labels,
        .query_offset_ms = global->rule_query_offset_ms,
        .resend_ms = rules->options.resend_ms,
        .outage_tolerance_ms = rules->options.outage_tolerance_ms,
        .grace_ms = rules->options.grace_ms,
        .restores_at_once = rules->progress.has_recent,
        .leftovers_round = rules->progress.leftovers_round,
        .scraped_twice_at = rules->progress.scraped_twice_at,
        .started_at = rules->started_at,
        .short_restart_ms = rules->options.short_restart_ms,
        .missing_data_grace_ms = rules->options.missing_data_grace_ms,
        .scrape_failed_at = rules->options.scrape_failed_at,
        .query = { .lookback_ms = rules->options.lookback_ms,
                   .subquery_step_ms = global->evaluation_interval_ms,
                   .samples_max = rules->options.samples_max,
                   .memory = rules->options.memory,
                   .memory_class = MEMORY_RULES,
                   .features = rules->options.features },
        .query_begins = query_begins,
        .renew_timeout = renew_timeout,
        .report = report,
        .concurrent = rules->options.concurrent,
    };
}

/* Submits an evaluation or a retirement to the query pool, under the active configuration. */
static void submit_work(struct rules_thread *rules, const struct rule_work *work)
{
    struct evaluation *evaluation = MEM_NEW(struct evaluation);
    evaluation->rules = rules;
    evaluation->work = *work;
    evaluation->workers = 1;
    evaluation->config = config_retain(rules->config);
    evaluation->done_call = (struct loop_call){ .run = evaluation_done, .arg = evaluation };
    evaluation->groups = rule_list_retain(rules->list);
    evaluation->env = env_of(rules);
    evaluation->env.groups = evaluation->groups->v;
    evaluation->env.groups_count = evaluation->groups->n;
    if (rules->options.delivery && !work->retires) {
        alert_evaluation_begin(&evaluation->alerts, rules->options.delivery,
                               rule_group_file(work->group), rule_group_name(work->group));
        evaluation->env.sink = &evaluation->alerts.sink;
    }

    rules->evaluations_count++;
    add_worker(evaluation);
}

/* Skips the evaluations whose samples are still being copied. */
static void follow_storage(struct rules_thread *rules, rule_time now)
{
    const wall_ms awaited_before = rules->progress.awaited_history;
    rules->progress = rules->options.get_progress(rules->options.progress_arg);
    if (rules->progress.awaits_recent)
        rule_manager_skip_due(rules->manager, now);

    const wall_ms awaited = rules->progress.awaited_history;
    const bool is_expired = !mono_before(loop_now(rules->loop), rules->skips_expire_at);
    if (awaited == awaited_before && (awaited == INT64_MIN || !is_expired))
        return;

    const struct rule_env env = env_of(rules);
    rule_groups_await_history(rules->list->v, rules->list->n, &env, now, awaited);
    rules->skips_expire_at = mono_add(loop_now(rules->loop), SKIPS_VALID_MS);
}

/* Submits all work that is due and sets the timer for the next deadline. */
static void run_schedule(void *arg)
{
    struct rules_thread *rules = arg;
    struct rule_work work;
    if (atomic_load(&rules->stopping))
        return;

    /* The start is in the future if the clock was ahead then. */
    const rule_time began = now_ns();
    rules->started_at = min_i64(rules->started_at, began / RULE_NS_PER_MS);
    if (rules->options.get_progress)
        follow_storage(rules, began);
    while (rule_manager_next(rules->manager, began, &work))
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
    if (evaluation->is_in_progress) /* It was cancelled while it waited for its turn. */
        end_alerts(evaluation, /*complete=*/false);
    rule_manager_done(rules->manager, now_ns(), evaluation->work.group);
    config_release(evaluation->config);
    rule_list_release(evaluation->groups);
    mem_free(evaluation);
    rules->evaluations_count--;
    apply_pending(rules);
    if (atomic_load(&rules->stopping) && rules->evaluations_count == 0)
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
    rules->skips_expire_at = loop_now(rules->loop);

    const struct rule_env env = env_of(rules);
    for (size_t i = 0; rules->options.retention_ms && i < rules->list->n; i++)
        rule_group_check_retention(rules->list->v[i], &env, now_ns(), *rules->options.retention_ms);

    if (rules->options.delivery)
        rules->hash =
            alert_delivery_report_rules(rules->options.delivery, rules->config, rules->list);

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
    rules->missing_files = rules->next->missing_files;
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

size_t rules_thread_missing_files(const struct rules_thread *rules)
{
    return rules->missing_files;
}

uint64_t rules_thread_hash(const struct rules_thread *rules)
{
    return rules->hash;
}

struct str rules_thread_describe_delay(struct rules_thread *rules, struct arena *a)
{
    struct rule_list *list = rules_thread_list(rules);
    const rule_time now = now_ns();
    const struct rule_group *example = NULL;
    size_t count = 0;
    for (size_t i = 0; list && i < list->n; i++) {
        if (rule_group_is_behind(list->v[i], now)) {
            example = list->v[i];
            count++;
        }
    }

    struct str text = STR_EMPTY;
    if (example)
        text = arena_printf(
            a, "Rule groups that do not finish within their interval: %zu, such as \"%s\".", count,
            arena_cstr(a, rule_group_name(example)));
    rule_list_release(list);
    return text;
}

bool rules_thread_has_kept_up(struct rules_thread *rules)
{
    struct rule_list *list = rules_thread_list(rules);
    bool has_kept_up = list != NULL;
    for (size_t i = 0; has_kept_up && i < list->n; i++)
        has_kept_up = rule_group_has_kept_up(list->v[i]);
    rule_list_release(list);
    return has_kept_up;
}

/* ---- life cycle ---- */

struct rules_thread *rules_thread_start(const struct rules_thread_options *options, struct err *err)
{
    struct rules_thread *rules = MEM_NEW(struct rules_thread);
    struct http_url url;
    struct err ignored;
    rules->options = *options;
    rules->started_at = clock_wall_ms();
    arena_init(&rules->arena, ARENA_NO_LIMIT);
    mutex_init(&rules->lock);
    rules->path_prefix =
        http_url_parse(&rules->arena, options->external_url, &url, &ignored) ? url.path : STR_EMPTY;

    rules->loop = options->is_monitored ? loop_new_monitored("rules") : loop_new_timed("rules");
    rules->free_slots = options->concurrent_max;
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
    if (rules->evaluations_count == 0)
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
