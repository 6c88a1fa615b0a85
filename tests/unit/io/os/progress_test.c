/* Tests the detection of stalled threads with a simulated clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "io/os/loop_thread.h"
#include "io/os/progress.h"

#include <semaphore.h>

enum { CHECKS_TO_STALL = PROGRESS_STALL_MS / PROGRESS_INTERVAL_MS };

/* Advances the simulated clock and runs a check. Returns the name of a stalled thread, or NULL. */
static const char *check_after(int64_t ms)
{
    static mono_ms now;
    now = mono_add(now, ms);
    progress_check(now);
    return progress_stalled();
}

static void watchdog_reports_stalled_thread_and_its_recovery(void **state)
{
    (void)state;
    struct progress busy, stuck;
    progress_start(&stuck, "stuck");
    progress_start(&busy, "busy");

    for (int i = 0; i < CHECKS_TO_STALL; i++) {
        progress_record(&busy);
        assert_null(check_after(PROGRESS_INTERVAL_MS));
    }
    assert_string_equal(check_after(PROGRESS_INTERVAL_MS), "stuck");

    progress_record(&stuck);
    assert_null(check_after(1));
    progress_stop(&stuck);
    progress_stop(&busy);
}

static void watchdog_does_not_treat_process_suspension_as_stall(void **state)
{
    (void)state;
    struct progress p;
    progress_start(&p, "suspended");
    assert_null(check_after(1));
    assert_null(check_after(PROGRESS_INTERVAL_MS));

    /* After the suspension, the checker runs several times before the thread does. */
    assert_null(check_after(3600 * 1000));
    for (int i = 0; i < 10; i++)
        assert_null(check_after(100));
    progress_stop(&p);
}

static sem_t entered, released;

static void block(void *arg)
{
    (void)arg;
    sem_post(&entered);
    sem_wait(&released);
}

/* A callback blocks the loop "alert" until the watchdog reports it. The report ends when the loop's
 * thread has stopped. */
static void watchdog_reports_event_loop_stall_only_while_it_runs(void **state)
{
    (void)state;
    struct loop *l = loop_new_monitored("alert");
    struct loop_thread thread = { 0 };
    struct loop_call call = { .run = block };
    struct err err;
    sem_init(&entered, 0, 0);
    sem_init(&released, 0, 0);
    loop_post(l, &call);
    assert_true(loop_thread_start(&thread, "alert", l, &err));

    sem_wait(&entered);
    for (int i = 0; i < CHECKS_TO_STALL; i++)
        assert_null(check_after(PROGRESS_INTERVAL_MS));
    assert_string_equal(check_after(PROGRESS_INTERVAL_MS), "alert");

    sem_post(&released);
    loop_thread_stop(&thread);
    assert_null(progress_stalled());
    loop_free(l);
}

int main(void)
{
    log_set_fd(-1);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(watchdog_reports_stalled_thread_and_its_recovery),
        cmocka_unit_test(watchdog_does_not_treat_process_suspension_as_stall),
        cmocka_unit_test(watchdog_reports_event_loop_stall_only_while_it_runs),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
