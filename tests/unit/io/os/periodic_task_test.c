/* Tests when a periodic task runs and how it stops. */
#include "io/os/periodic_task.h"

#include "io/os/clock_io.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <unistd.h>

#include <cmocka.h>

#define HOUR_MS 3600000

struct fixture {
    struct periodic_task periodic;
    int64_t delay_ms;
    atomic_int runs;
    atomic_bool held; /* A run does not end while this is set. */
};

static int64_t count_run(void *arg)
{
    struct fixture *f = arg;
    f->runs++;
    while (f->held)
        usleep(1000);
    return f->delay_ms;
}

static void start(struct fixture *f)
{
    struct err err = { 0 };
    assert_true(periodic_task_start(&f->periodic, "test", count_run, f, &err));
}

static void await_runs(struct fixture *f, int runs)
{
    for (int waited_ms = 0; f->runs < runs && waited_ms < 30000; waited_ms++)
        usleep(1000);
    assert_true(f->runs >= runs);
}

static void periodic_task_repeats_after_its_delay(void **state)
{
    (void)state;
    struct fixture f = { .delay_ms = 20 };
    const mono_ms started = clock_mono();
    start(&f);
    await_runs(&f, 4);
    assert_true(clock_mono().ms - started.ms >= 3 * 20);
    periodic_task_stop(&f.periodic);
}

static void stopping_periodic_task_does_not_wait_for_the_next_run(void **state)
{
    (void)state;
    struct fixture f = { .delay_ms = HOUR_MS };
    periodic_task_stop(&f.periodic); /* The thread is not running yet. */
    start(&f);
    await_runs(&f, 1);
    periodic_task_stop(&f.periodic);
    assert_int_equal(f.runs, 1);
}

/* The task runs again only on request. While `held` blocks its first run, one request asks for a
 * run within 1 ms and a later one within an hour. The second run must not wait for the hour. */
static void periodic_task_honors_earliest_wakeup_requested_during_run(void **state)
{
    (void)state;
    struct fixture f = { .delay_ms = PERIODIC_SUSPEND, .held = true };
    start(&f);
    await_runs(&f, 1);
    periodic_task_run_within(&f.periodic, 1);
    periodic_task_run_within(&f.periodic, HOUR_MS);
    f.held = false;
    await_runs(&f, 2);

    /* One more request causes exactly one more run. */
    periodic_task_run_within(&f.periodic, 0);
    await_runs(&f, 3);
    periodic_task_stop(&f.periodic);
    assert_int_equal(f.runs, 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(periodic_task_repeats_after_its_delay),
        cmocka_unit_test(stopping_periodic_task_does_not_wait_for_the_next_run),
        cmocka_unit_test(periodic_task_honors_earliest_wakeup_requested_during_run),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
