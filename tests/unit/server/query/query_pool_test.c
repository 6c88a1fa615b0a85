/* Tests the order in which the query pool runs jobs. */
#include "server/query/query_pool.h"

#include "base/mem.h"

#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static atomic_int ran;
static atomic_bool held;

struct job {
    struct query_job base;
    _Atomic int stop;
    int place;
};

static void run(struct query_job *base)
{
    while (!base->is_rule && held)
        sched_yield();
    container_of(base, struct job, base)->place = ran++;
    query_job_ended(base);
}

static void client_jobs_run_in_order_and_never_block_rules(void **state)
{
    (void)state;
    struct query_pool *pool;
    struct err err = { 0 };
    struct job jobs[4];
    assert_true(query_pool_start(
        &(struct query_pool_options){ .concurrency = 1, .rule_threads = 1 }, &pool, &err));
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
    for (int i = 0; i < 4; i++)
        assert_int_equal(jobs[i].place, (i + 1) % 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        client_jobs_run_in_order_and_never_block_rules) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
