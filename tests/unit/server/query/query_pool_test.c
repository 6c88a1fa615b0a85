/* The order in which the pool runs jobs. */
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

static void people_are_served_in_order_and_hold_up_no_rule(void **state)
{
    (void)state;
    struct queries *pool;
    struct err err = { 0 };
    struct job jobs[4];
    assert_true(queries_start(&(struct queries_options){ .concurrency = 1, .rule_threads = 1 },
                              &pool, &err));
    held = true;
    for (size_t i = 0; i < 4; i++) {
        jobs[i] = (struct job){
            .base = { .run = run, .stop = &jobs[i].stop, .timeout_ms = 60000, .is_rule = i == 3 }
        };
        queries_submit(pool, &jobs[i].base);
    }
    while (ran < 1)
        sched_yield();
    held = false;
    while (ran < 4)
        sched_yield();
    queries_stop(pool);
    for (int i = 0; i < 4; i++)
        assert_int_equal(jobs[i].place, (i + 1) % 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        people_are_served_in_order_and_hold_up_no_rule) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
