/* Keeps the state of the latest backtest, and runs it as the job of a query pool with one thread. */
#include "server/backtest/service.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "io/os/clock_io.h"
#include "server/backtest/backtest.h"

#define TIMEOUT_MINUTES 15

/* A backtest that is not polled for this long is cancelled. Browsers run the timers of a hidden tab
 * only once a minute. */
#define ABANDONED_MS (90 * 1000)

static struct metric_vec *finished;
METRIC_GLOBAL(COUNTER, finished, "tocsin_backtests_total",
              "Number of backtests that have ended, by their final state.", .vec_labels = "state");

enum run_state { RUN_RUNNING, RUN_DONE, RUN_FAILED, RUN_CANCELLED };
static const struct str state_names[] = { STR_INIT("running"), STR_INIT("done"), STR_INIT("failed"),
                                          STR_INIT("cancelled") };

struct run {
    struct query_job job;
    struct arena arena;
    struct str id;
    struct backtest_input input;
    struct rule_list *loaded;
    _Atomic int stop;
    _Atomic double progress;
    _Atomic int64_t polled_ms; /* Monotonic. */
    atomic_bool cancelled;

    /* The job owns `report` and `err` until it changes `state`, which is its last access. */
    _Atomic enum run_state state;
    struct buf report;
    struct err err;
};

struct backtest_service {
    const struct process *process;
    struct query_pool *pool;
    struct mutex lock; /* Protects the following fields. It is taken before the pool's lock. */
    struct run *latest;
    uint64_t started_count;
};

static void finish(struct run *r, enum run_state state)
{
    rule_list_release(r->loaded);
    config_release(r->input.config);
    counter_add_shared(metric_vec_counter(finished, &state_names[state]), 1);
    r->state = state;
}

static void run_job(struct query_job *job)
{
    struct run *r = container_of(job, struct run, job);
    const bool ok = backtest_run(&r->input, &r->report, &r->err);
    query_job_ended(job);

    if (!ok && r->stop == PROMQL_TIMED_OUT)
        err_set(&r->err, ERR_TIMEOUT,
                "the backtest took longer than %d minutes; use a shorter range or fewer rules",
                TIMEOUT_MINUTES);
    finish(r, ok ? RUN_DONE : r->stop == PROMQL_CANCELLED ? RUN_CANCELLED : RUN_FAILED);
}

static void reject_job(struct query_job *job, const char *why)
{
    struct run *r = container_of(job, struct run, job);
    err_set(&r->err, ERR_UNAVAILABLE, "%s", why);
    finish(r, r->cancelled ? RUN_CANCELLED : RUN_FAILED);
}

static bool is_wanted(struct query_job *job)
{
    const struct run *r = container_of(job, struct run, job);
    return !r->cancelled && clock_mono().ms - r->polled_ms < ABANDONED_MS;
}

static void run_free(struct run *r)
{
    if (!r)
        return;
    buf_deinit(&r->report);
    arena_deinit(&r->arena);
    mem_free(r);
}

static bool start_run(struct backtest_service *s, struct api_call *c,
                      const struct api_v1_backtest_request *q, struct err *err)
{
    struct api_v1 *v1 = c->v1;
    if (s->latest && s->latest->state == RUN_RUNNING)
        return err_set(err, ERR_LIMIT, "backtest %.*s is still running", STR_ARG(s->latest->id));

    run_free(s->latest);
    struct run *r = s->latest = MEM_NEW(struct run);
    arena_init(&r->arena, ARENA_NO_LIMIT);
    r->id = arena_printf(&r->arena, "%lld-%llu", (long long)wire_time_to_ms(c->now),
                         (unsigned long long)++s->started_count);
    r->loaded = v1->rules.list(v1->rules.list_arg);
    r->polled_ms = clock_mono().ms;

    r->input = (struct backtest_input){
        .process = s->process,
        .config = config_retain(c->config),
        .loaded = r->loaded,
        .query = { .storage = v1->query.storage,
                   .lookback_ms = v1->query.lookback_ms,
                   .subquery_step_ms = v1->query.interval_ms,
                   .samples_max = v1->query.samples_max,
                   .memory_max_bytes = v1->query.memory_max_bytes,
                   .memory = v1->memory,
                   .features = v1->query.features,
                   .stop = &r->stop },
        .rules = arena_str(&r->arena, q->rules),
        .routing = arena_str(&r->arena, q->config),
        .all_rules = q->all_rules,
        .start_ms = q->start_ms,
        .end_ms = q->end_ms,
        .progress = &r->progress,
    };
    r->job = (struct query_job){ .run = run_job,
                                 .reject = reject_job,
                                 .is_wanted = is_wanted,
                                 .stop = &r->stop,
                                 .timeout_ms = TIMEOUT_MINUTES * 60 * 1000 };
    query_pool_submit(s->pool, &r->job);
    return true;
}

static void write_status(const struct run *r, struct buf *out)
{
    const enum run_state state = r->state;
    struct json_writer w;
    json_writer_init(&w, out);
    jw_object(&w);
    jw_kv(&w, STR("id"), r->id);
    jw_kv(&w, STR("state"), state_names[state]);
    jw_kv_f64(&w, STR("progress"), state == RUN_DONE ? 1 : r->progress);
    if (state == RUN_FAILED)
        jw_kv(&w, STR("error"), err_text(&r->err));
    if (state == RUN_DONE) {
        jw_key(&w, STR("report"));
        jw_raw(&w, buf_view(&r->report));
    }
    jw_object_end(&w);
}

bool backtest_service_handle(void *service, struct api_call *c,
                             const struct api_v1_backtest_request *q, struct buf *out,
                             struct err *err)
{
    struct backtest_service *s = service;
    mutex_lock(&s->lock);
    const bool ok = q->action == BACKTEST_START
                        ? start_run(s, c, q, err)
                        : (s->latest && str_eq(s->latest->id, q->id)) ||
                              err_set(err, ERR_NOT_FOUND,
                                      "this replica has no backtest with that ID; it keeps only "
                                      "the latest one that it ran");
    if (ok) {
        s->latest->polled_ms = clock_mono().ms;
        if (q->action == BACKTEST_CANCEL)
            s->latest->cancelled = true;
        write_status(s->latest, out);
    }
    mutex_unlock(&s->lock);
    return ok;
}

bool backtest_service_start(const struct process *p, struct query_watchdog *watchdog,
                            struct backtest_service **out, struct err *err)
{
    struct backtest_service *s = *out = MEM_NEW(struct backtest_service);
    s->process = p;
    mutex_init(&s->lock);
    for (size_t state = RUN_DONE; state < ARRAY_LEN(state_names); state++)
        (void)metric_vec_counter(finished, &state_names[state]);

    const struct query_pool_options pool = { .watchdog = watchdog,
                                             .concurrency = 1,
                                             .thread_name = "backtest" };
    return query_pool_start(&pool, &s->pool, err);
}

void backtest_service_stop(struct backtest_service *s)
{
    if (!s)
        return;
    query_pool_stop(s->pool);
    run_free(s->latest);
    mutex_deinit(&s->lock);
    mem_free(s);
}
