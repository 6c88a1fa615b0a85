/*     its turn comes            on a query thread             back on the loop
 *     rule_manager_next() --> job: rule_group_evaluate() --> rule_manager_done() --> the next deadline
 *
 * A turn holds the configuration that it runs by, so that a reload need not wait for evaluations of groups that stay. */
#include "server/ruler/rules_thread.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "server/ruler/rules_load.h"

#define HELD_ASK_MS   1000
#define HELPERS_MAX   32
#define HELPER_MS_MAX (INT64_C(1) << 40) /* the group's own job has the timeout */

struct rules_thread {
    struct rules_thread_options o;
    struct arena arena;
    struct str path_prefix;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct rule_stats *stats;
    struct rule_manager *manager;
    const struct config *config; /* in force */
    size_t working;
    atomic_int slots; /* rules that may still run beside others of their groups */
    atomic_bool stopping;

    struct lock lock; /* guards `list`. Rank: leaf */
    struct rule_list *list;

    bool loaded;               /* main's: there was a configuration before */
    struct rules_loaded *next; /* main's until apply_call runs, as is the one after it */
    struct reload_commit *next_commit;
    struct reload_commit *commit; /* of the reload that is being put into force */
    struct loop_call apply_call, refresh_call;
    atomic_bool refreshing;      /* refresh_call is posted */
    struct rules_loaded *coming; /* of a reload; NULL: only groups of the API have changed */
    bool pending;                /* a change waits until the manager has settled */
};

struct turn {
    struct query_job job;
    struct rules_thread *rules;
    struct rule_work work;
    struct rule_world world;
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

static size_t query_begins(void *arg, struct str query)
{
    struct turn *t = arg;
    query_job_renew(&t->job);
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

static void report(void *arg, const struct rule_report *r)
{
    struct turn *t = arg;
    static const struct promql_stats none;
    if (r->what) {
        log_warn(r->what, LOG_STR("component", STR("rule manager")), LOG_STR("file", r->file),
                 LOG_STR("group", r->group), LOG_STR("name", r->rule), LOG_INT("index", r->index),
                 LOG_ERR(r->err));
        return;
    }
    const struct query_ran ran = { .query = r->query,
                                   .start_ms = r->at,
                                   .end_ms = r->at,
                                   .failed = r->err,
                                   .stats = r->stats ? r->stats : &none,
                                   .arg = (void *)(uintptr_t)r,
                                   .origin = write_origin };
    query_log_end(t->rules->o.queries->log, r->begun, &ran);
}

/* Rules of one group that do not depend on each other: the thread of the group takes one after the other, and further jobs of the
 * pool help as far as --rules.max-concurrent-evals allows. */
struct side_by_side {
    struct lock lock; /* guards the three after it. Rank: leaf */
    pthread_cond_t ended;
    size_t next, n, helping;
    void (*run)(void *ctx, size_t i);
    void *ctx;
};
struct helper {
    struct query_job job;
    struct side_by_side *of;
};

static void help(struct side_by_side *s)
{
    lock_take(&s->lock);
    while (s->next < s->n) {
        size_t i = s->next++;
        lock_give(&s->lock);
        s->run(s->ctx, i);
        lock_take(&s->lock);
    }
    lock_give(&s->lock);
}

static void helper_done(struct helper *h)
{
    struct side_by_side *s = h->of;
    lock_take(&s->lock);
    s->helping--;
    pthread_cond_signal(&s->ended);
    lock_give(&s->lock);
}

static void helper_run(struct query_job *job)
{
    struct helper *h = container_of(job, struct helper, job);
    help(h->of);
    query_job_ended(job);
    helper_done(h);
}

static void helper_refuse(struct query_job *job, const char *why)
{
    (void)why;
    helper_done(container_of(job, struct helper, job));
}

static bool take_slot(struct rules_thread *r)
{
    int slots = atomic_load(&r->slots);
    while (slots > 0 && !atomic_compare_exchange_weak(&r->slots, &slots, slots - 1))
        continue;
    return slots > 0;
}

static void side_by_side(void *arg, void (*run_one)(void *ctx, size_t i), void *ctx, size_t n)
{
    struct turn *t = arg;
    struct rules_thread *r = t->rules;
    struct helper helpers[HELPERS_MAX];
    struct side_by_side s = { .n = n, .run = run_one, .ctx = ctx };
    lock_init(&s.lock);
    pthread_cond_init(&s.ended, NULL);
    while (s.helping + 1 < n && s.helping < HELPERS_MAX && take_slot(r))
        s.helping++;
    size_t helpers_count = s.helping;
    for (size_t i = 0; i < helpers_count; i++) {
        helpers[i] = (struct helper){ .job = { .run = helper_run,
                                               .refuse = helper_refuse,
                                               .stop = &t->stop,
                                               .timeout_ms = HELPER_MS_MAX,
                                               .is_rule = true },
                                      .of = &s };
        queries_submit(r->o.queries->pools[API_V1_QUERIES], &helpers[i].job);
    }
    help(&s);
    for (size_t i = 0; i < helpers_count; i++) /* all threads may be groups that wait for help */
        if (queries_withdraw(r->o.queries->pools[API_V1_QUERIES], &helpers[i].job))
            helper_done(&helpers[i]);
    lock_take(&s.lock);
    while (s.helping)
        pthread_cond_wait(&s.ended, &s.lock.m);
    lock_give(&s.lock);
    atomic_fetch_add(&r->slots, (int)helpers_count);
    pthread_cond_destroy(&s.ended);
    lock_deinit(&s.lock);
}

static void run(struct query_job *job)
{
    struct turn *t = container_of(job, struct turn, job);
    if (t->work.retires)
        rule_group_retire(t->work.group, &t->world, t->work.turn.at);
    else
        rule_group_evaluate(t->work.group, &t->world, &t->work.turn);
    query_job_ended(job);
    loop_post(t->rules->loop, &t->done_call);
}

static bool is_wanted(struct query_job *job)
{
    const struct turn *t = container_of(job, struct turn, job);
    return !atomic_load(&t->rules->stopping) &&
           (t->work.retires || !rule_group_in_the_way(t->work.group));
}

static void refuse(struct query_job *job, const char *why)
{
    struct turn *t = container_of(job, struct turn, job);
    (void)why;
    loop_post(t->rules->loop, &t->done_call);
}

/* ---- the schedule ---- */

static void done(void *arg);

static void submit(struct rules_thread *r, const struct rule_work *work)
{
    const struct options *o = r->o.process->options;
    const struct prometheus_global_config *global = &r->config->global.prometheus;
    struct turn *t = MEM_NEW(struct turn);
    t->rules = r;
    t->work = *work;
    t->config = config_retain(r->config);
    t->done_call = (struct loop_call){ .run = done, .arg = t };
    t->world = (struct rule_world){
        .storage = r->o.storage,
        .ask = r->o.ask,
        .ask_arg = r->o.ask_arg,
        .sink = r->o.sink,
        .external_url = r->o.process->external_url,
        .path_prefix = r->path_prefix,
        .graph_before = r->o.graph_before,
        .graph_after = r->o.graph_after,
        .external_labels = global->external,
        .query_offset_ms = global->rule_query_offset_ms,
        .resend_ms = o->rules_resend_delay_ms,
        .outage_tolerance_ms = o->rules_for_outage_tolerance_ms,
        .grace_ms = o->rules_for_grace_period_ms,
        .query = { .lookback_ms = o->query_lookback_delta_ms,
                   .subquery_step_ms = global->evaluation_interval_ms,
                   .samples_max = o->query_max_samples > 0 ? (size_t)o->query_max_samples : 0,
                   .features = r->o.features,
                   .stop = &t->stop },
        .arg = t,
        .query_begins = query_begins,
        .report = report,
        .side_by_side = r->o.concurrent ? side_by_side : NULL,
    };
    t->job = (struct query_job){ .run = run,
                                 .refuse = refuse,
                                 .is_wanted = is_wanted,
                                 .stop = &t->stop,
                                 .timeout_ms = o->query_timeout_ms,
                                 .is_rule = true };
    r->working++;
    queries_submit(r->o.queries->pools[API_V1_QUERIES], &t->job);
}

static void advance(void *arg)
{
    struct rules_thread *r = arg;
    struct rule_work work;
    if (atomic_load(&r->stopping))
        return;
    if (protection_holds_rules(r->o.queries->protection)) {
        loop_timer_in(r->loop, &r->timer, HELD_ASK_MS);
        return;
    }
    while (rule_manager_next(r->manager, now_ns(), &work))
        submit(r, &work);
    rule_time due = rule_manager_deadline(r->manager), now = now_ns();
    if (due != INT64_MAX)
        loop_timer_in(r->loop, &r->timer,
                      due > now ? (due - now + RULE_NS_PER_MS - 1) / RULE_NS_PER_MS : 0);
}

static void end_commit(struct rules_thread *r)
{
    struct reload_commit *commit = r->commit;
    if (!commit || r->pending || !rule_manager_settled(r->manager))
        return;
    r->commit = NULL;
    reload_committed(commit);
}

static void put_in_force(struct rules_thread *r);

static void done(void *arg)
{
    struct turn *t = arg;
    struct rules_thread *r = t->rules;
    rule_manager_done(r->manager, now_ns(), t->work.group);
    config_release(t->config);
    mem_free(t);
    r->working--;
    put_in_force(r);
    if (atomic_load(&r->stopping) && r->working == 0)
        loop_stop(r->loop);
}

/* ---- configuration ---- */

static bool prepare(void *arg, const struct config *c, void **prepared, struct err *err)
{
    struct rules_thread *r = arg;
    const struct rules_load_options options = { .fs = r->o.process->fs,
                                                .features = r->o.features,
                                                .seed = r->o.process->seed,
                                                .restores = !r->loaded,
                                                .of_ruler = r->o.ask != NULL };
    *prepared = rules_load(c, &options, err);
    return *prepared != NULL;
}

static void drop(void *arg, void *prepared)
{
    (void)arg;
    rules_loaded_free(prepared);
}

static void apply_groups(struct rules_thread *r)
{
    const struct config *before = r->config;
    const struct rules_load_options options = { .features = r->o.features,
                                                .seed = r->o.process->seed,
                                                .restores = !before };
    struct rules_loaded *next = r->coming ? r->coming : rules_load_again(before, r->list);
    r->coming = NULL;
    r->config = config_retain(next->config);
    if (r->o.api)
        rules_load_api(next, r->o.api, &options);
    rule_manager_apply(r->manager, now_ns(), next->groups, next->n);
    next->n = 0; /* they are the manager's */
    rules_loaded_free(next);
    lock_take(&r->lock);
    struct rule_list *old = r->list;
    r->list = rule_manager_list(r->manager);
    lock_give(&r->lock);
    rule_list_release(old);
    config_release(before);
}

/* If anything waits for that, and can be: then goes on with the schedule. */
static void put_in_force(struct rules_thread *r)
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
    r->coming = r->next;
    r->commit = r->next_commit;
    r->pending = true;
    put_in_force(r);
}

static void refresh(void *arg)
{
    struct rules_thread *r = arg;
    atomic_store(&r->refreshing, false);
    if (!r->config) /* the first configuration brings them */
        return;
    r->pending = true;
    put_in_force(r);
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
    r->next_commit = rc;
    loop_post(r->loop, &r->apply_call);
}

struct rule_list *rules_thread_list(void *rules_thread)
{
    struct rules_thread *r = rules_thread;
    lock_take(&r->lock);
    struct rule_list *l = r->list ? rule_list_retain(r->list) : NULL;
    lock_give(&r->lock);
    return l;
}

/* ---- life ---- */

struct rules_thread *rules_thread_start(const struct rules_thread_options *options, struct err *err)
{
    const struct process *p = options->process;
    struct rules_thread *r = MEM_NEW(struct rules_thread);
    struct http_url url;
    struct err ignored;
    r->o = *options;
    arena_init(&r->arena, ARENA_NO_LIMIT);
    lock_init(&r->lock);
    r->path_prefix =
        http_url_parse(&r->arena, p->external_url, &url, &ignored) ? url.path : STR_EMPTY;
    r->loop = loop_new_timed("rules");
    atomic_init(&r->slots, p->options->rules_max_concurrent_evals < HELPERS_MAX
                               ? (int)p->options->rules_max_concurrent_evals
                               : HELPERS_MAX);
    r->timer = (struct loop_timer){ .fire = advance, .arg = r };
    r->apply_call = (struct loop_call){ .run = apply, .arg = r };
    r->refresh_call = (struct loop_call){ .run = refresh, .arg = r };
    r->stats = rule_stats_new(p->registry);
    r->manager = rule_manager_new(r->stats, r->o.sink, p->options->cluster_peers.n > 0);
    reload_add(p->reload, &(struct reload_participant){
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
    if (r->coming)
        rules_loaded_free(r->coming);
    config_release(r->config);
    arena_deinit(&r->arena);
    lock_deinit(&r->lock);
    mem_free(r);
}
