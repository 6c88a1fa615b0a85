/* Keeps the state of the latest backtest, and runs it as the job of a query pool with one
 * thread. */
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

static void finish(struct run *run, enum run_state state)
{
    rule_list_release(run->loaded);
    config_release(run->input.config);
    counter_add_shared(metric_vec_counter(finished, &state_names[state]), 1);
    run->state = state;
}

static void run_job(struct query_job *job)
{
    struct run *run = container_of(job, struct run, job);
    const bool ok = backtest_run(&run->input, &run->report, &run->err);
    query_job_ended(job);

    if (!ok && run->stop == PROMQL_TIMED_OUT)
        err_set(&run->err, ERR_TIMEOUT,
                "the backtest took longer than %d minutes; use a shorter range or fewer rules",
                TIMEOUT_MINUTES);
    if (ok)
        finish(run, RUN_DONE);
    else
        finish(run, run->stop == PROMQL_CANCELLED ? RUN_CANCELLED : RUN_FAILED);
}

static void reject_job(struct query_job *job, const char *why)
{
    struct run *run = container_of(job, struct run, job);
    err_set(&run->err, ERR_UNAVAILABLE, "%s", why);
    finish(run, run->cancelled ? RUN_CANCELLED : RUN_FAILED);
}

static bool is_wanted(struct query_job *job)
{
    const struct run *run = container_of(job, struct run, job);
    return !run->cancelled && clock_mono().ms - run->polled_ms < ABANDONED_MS;
}

static void run_free(struct run *run)
{
    if (!run)
        return;
    buf_deinit(&run->report);
    arena_deinit(&run->arena);
    mem_free(run);
}

/* Replaces the previous backtest with a new one, which copies the request. The caller holds the
 * lock. */
static bool start_run(struct backtest_service *service, struct api_call *call,
                      const struct api_v1_backtest_request *request, struct err *err)
{
    struct api_v1 *v1 = call->v1;
    if (service->latest && service->latest->state == RUN_RUNNING)
        return err_set(err, ERR_LIMIT, "backtest %.*s is still running",
                       STR_ARG(service->latest->id));

    run_free(service->latest);
    struct run *run = MEM_NEW(struct run);
    service->latest = run;
    service->started_count++;
    arena_init(&run->arena, ARENA_NO_LIMIT);
    run->id = arena_printf(&run->arena, "%lld-%llu", (long long)wire_time_to_ms(call->now),
                           (unsigned long long)service->started_count);
    run->loaded = v1->rules.list(v1->rules.list_arg);
    run->polled_ms = clock_mono().ms;

    run->input = (struct backtest_input){
        .process = service->process,
        .config = config_retain(call->config),
        .loaded = run->loaded,
        .query = { .storage = v1->query.storage,
                   .lookback_ms = v1->query.lookback_ms,
                   .subquery_step_ms = v1->query.interval_ms,
                   .samples_max = v1->query.samples_max,
                   .memory_max_bytes = v1->query.memory_max_bytes,
                   .memory = v1->memory,
                   .features = v1->query.features,
                   .stop = &run->stop },
        .rules = arena_str(&run->arena, request->rules),
        .routing = arena_str(&run->arena, request->config),
        .all_rules = request->all_rules,
        .start_ms = request->start_ms,
        .end_ms = request->end_ms,
        .progress = &run->progress,
    };
    run->job = (struct query_job){ .run = run_job,
                                   .reject = reject_job,
                                   .is_wanted = is_wanted,
                                   .stop = &run->stop,
                                   .timeout_ms = TIMEOUT_MINUTES * 60 * 1000 };
    query_pool_submit(service->pool, &run->job);
    return true;
}

static void write_status(const struct run *run, struct buf *out)
{
    const enum run_state state = run->state;
    struct json_writer w;
    json_writer_init(&w, out);
    jw_object(&w);
    jw_kv(&w, STR("id"), run->id);
    jw_kv(&w, STR("state"), state_names[state]);
    jw_kv_f64(&w, STR("progress"), state == RUN_DONE ? 1 : run->progress);
    if (state == RUN_FAILED)
        jw_kv(&w, STR("error"), err_text(&run->err));
    if (state == RUN_DONE) {
        jw_key(&w, STR("report"));
        jw_raw(&w, buf_view(&run->report));
    }
    jw_object_end(&w);
}

bool backtest_service_handle(void *arg, struct api_call *call,
                             const struct api_v1_backtest_request *request, struct buf *out,
                             struct err *err)
{
    struct backtest_service *service = arg;
    mutex_lock(&service->lock);
    bool ok = true;
    if (request->action == BACKTEST_START)
        ok = start_run(service, call, request, err);
    else if (!service->latest || !str_eq(service->latest->id, request->id))
        ok = err_set(err, ERR_NOT_FOUND,
                     "this replica has no backtest with that ID; it keeps only "
                     "the latest one that it ran");
    if (ok) {
        service->latest->polled_ms = clock_mono().ms;
        if (request->action == BACKTEST_CANCEL)
            service->latest->cancelled = true;
        write_status(service->latest, out);
    }
    mutex_unlock(&service->lock);
    return ok;
}

bool backtest_service_start(const struct process *process, struct query_watchdog *watchdog,
                            struct backtest_service **out, struct err *err)
{
    struct backtest_service *service = MEM_NEW(struct backtest_service);
    *out = service;
    service->process = process;
    mutex_init(&service->lock);

    /* Create the counter of each final state, so that it is exported from the start. */
    for (size_t state = RUN_DONE; state < ARRAY_LEN(state_names); state++)
        (void)metric_vec_counter(finished, &state_names[state]);

    const struct query_pool_options pool = { .watchdog = watchdog,
                                             .concurrency = 1,
                                             .thread_name = "backtest" };
    return query_pool_start(&pool, &service->pool, err);
}

void backtest_service_stop(struct backtest_service *service)
{
    if (!service)
        return;
    query_pool_stop(service->pool);
    run_free(service->latest);
    mutex_deinit(&service->lock);
    mem_free(service);
}
