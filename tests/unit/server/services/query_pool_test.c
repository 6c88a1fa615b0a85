/* Tests the order in which the query pool runs jobs, and the watchdog that pools share. */
#include "server/services/query_pool.h"

#include "base/lock.h"
#include "base/mem.h"
#include "promql/promql.h"

#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

static atomic_int ran;
static atomic_bool held;

struct job {
    struct query_job base;
    _Atomic int stop;
    int place;
};

/* Records the order in which jobs finish. An API job first waits until `held` is false. */
static void run(struct query_job *base)
{
    while (!base->is_rule && held)
        sched_yield();
    container_of(base, struct job, base)->place = ran++;
    query_job_ended(base);
}

/* Jobs 0 to 2 are API queries, which block while `held` is set. Job 3 is a rule query. The jobs
 * must finish in the order 3, 0, 1, 2. */
static void api_queries_run_in_order_and_never_block_rule_queries(void **state)
{
    (void)state;
    struct query_pool *pool;
    struct err err = { 0 };
    struct job jobs[4];
    struct query_watchdog *watchdog = query_watchdog_new();

    assert_true(query_pool_start(&(struct query_pool_options){ .watchdog = watchdog,
                                                               .concurrency = 1,
                                                               .rule_concurrency = 1 },
                                 &pool, &err));

    held = true;
    for (size_t i = 0; i < 4; i++) {
        jobs[i] = (struct job){
            .base = { .run = run, .stop = &jobs[i].stop, .timeout_ms = 60000, .is_rule = i == 3 }
        };
        query_pool_submit(pool, &jobs[i].base);
    }

    while (ran < 1)
        sched_yield();
    held = false;
    while (ran < 4)
        sched_yield();
    query_pool_stop(pool);
    query_watchdog_free(watchdog);
    for (int i = 0; i < 4; i++)
        assert_int_equal(jobs[i].place, (i + 1) % 4);
}

static void run_until_interrupted(struct query_job *base)
{
    while (*base->stop == PROMQL_CONTINUE)
        usleep(1000);
    query_job_ended(base);
    ran++;
}

/* Submits a job that never ends by itself, and checks that its timeout is enforced. */
static void assert_times_out(struct query_pool *pool)
{
    struct job job = { .base = {
                           .run = run_until_interrupted, .stop = &job.stop, .timeout_ms = 1 } };
    ran = 0;
    query_pool_submit(pool, &job.base);
    for (int waited_ms = 0; ran == 0 && waited_ms < 30000; waited_ms++)
        usleep(1000);
    assert_int_equal(job.stop, PROMQL_TIMED_OUT);
}

static void one_watchdog_enforces_query_timeouts_in_all_thread_pools(void **state)
{
    (void)state;
    struct query_pool *pools[3];
    struct err err = { 0 };
    const struct query_pool_options options = { .watchdog = query_watchdog_new() };
    for (size_t i = 0; i < 3; i++)
        assert_true(query_pool_start(&options, &pools[i], &err));
    for (size_t i = 0; i < 3; i++)
        assert_times_out(pools[i]);

    query_pool_stop(pools[1]);
    assert_times_out(pools[0]);
    query_pool_stop(pools[0]);
    assert_times_out(pools[2]);
    query_pool_stop(pools[2]);
    query_watchdog_free(options.watchdog);
}

static struct mutex download_lock = MUTEX_INIT;

static void run_behind_download(struct query_job *base)
{
    struct err err;
    if (query_context_lock(&download_lock, &err))
        mutex_unlock(&download_lock);
    query_job_ended(base);
}

static void ignore_rejection(struct query_job *job, const char *why)
{
    (void)job;
    (void)why;
}

static void await_jobs(int count)
{
    for (int waited_ms = 0; ran < count && waited_ms < 30000; waited_ms++)
        usleep(1000);
    assert_int_equal(ran, count);
}

/* Submits three rule jobs that run `blocker` until they are cancelled, and checks that `last`
 * runs. */
static void assert_runs_beside(void (*blocker)(struct query_job *job), struct job *last)
{
    struct query_pool *pool;
    struct err err = { 0 };
    struct job jobs[3];
    const struct query_pool_options options = { .watchdog = query_watchdog_new(),
                                                .concurrency = 1,
                                                .rule_concurrency = 1,
                                                .waiting_frees_slot = true };
    assert_true(query_pool_start(&options, &pool, &err));

    ran = 0;
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++) {
        jobs[i] = (struct job){ .base = { .run = blocker,
                                          .reject = ignore_rejection,
                                          .stop = &jobs[i].stop,
                                          .timeout_ms = 60000,
                                          .is_rule = true } };
        query_pool_submit(pool, &jobs[i].base);
    }

    last->base.stop = &last->stop;
    query_pool_submit(pool, &last->base);
    await_jobs(1);

    query_pool_stop(pool);
    query_watchdog_free(options.watchdog);
}

static void busy_rules_do_not_block_api_queries(void **state)
{
    (void)state;
    assert_runs_beside(run_until_interrupted, &(struct job){ .base.run = run });
}

/* Three rule jobs wait for a lock in a pool with one rule slot. A fourth rule job must still run,
 * and stopping the pool must cancel the three while the lock is held. */
static void waiting_rules_free_their_slot_and_can_be_cancelled(void **state)
{
    (void)state;
    mutex_lock(&download_lock);
    assert_runs_beside(run_behind_download,
                       &(struct job){ .base = { .run = run, .is_rule = true } });
    mutex_unlock(&download_lock);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(api_queries_run_in_order_and_never_block_rule_queries),
        cmocka_unit_test(one_watchdog_enforces_query_timeouts_in_all_thread_pools),
        cmocka_unit_test(busy_rules_do_not_block_api_queries),
        cmocka_unit_test(waiting_rules_free_their_slot_and_can_be_cancelled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
