/* Tests condition variables against the contract in src/io/os/cond.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/thread.h"

enum { WAITERS = 3, PATIENCE_MS = 60000 };

struct gate {
    struct mutex lock; /* Protects the other fields. */
    struct cond opened, counted;
    bool is_open;
    unsigned arrived, passed, timeouts;
};

/* The first thread uses cond_wait(), and the others a deadline that never passes. */
static void pass_gate(void *arg)
{
    struct gate *gate = arg;
    mutex_lock(&gate->lock);
    const bool is_first = gate->arrived == 0;
    gate->arrived++;
    cond_signal(&gate->counted);
    while (!gate->is_open) {
        if (is_first)
            cond_wait(&gate->opened, &gate->lock);
        else if (!cond_wait_until(&gate->opened, &gate->lock, MONO_NEVER))
            gate->timeouts++;
    }
    gate->passed++;
    cond_signal(&gate->counted);
    mutex_unlock(&gate->lock);
}

/* Each thread increments `arrived`, waits for gate.opened and increments `passed`. One broadcast
 * must let all of them pass. */
static void cond_broadcast_wakes_every_waiter(void **state)
{
    (void)state;
    static struct gate gate = { .lock = MUTEX_INIT, .opened = COND_INIT, .counted = COND_INIT };
    const mono_ms deadline = mono_add(clock_mono(), PATIENCE_MS);
    struct thread threads[WAITERS];
    struct err err;

    mutex_lock(&gate.lock);
    for (size_t i = 0; i < WAITERS; i++)
        assert_true(thread_start(&threads[i], "waiter", pass_gate, &gate, &err));
    while (gate.arrived < WAITERS)
        assert_true(cond_wait_until(&gate.counted, &gate.lock, deadline));
    gate.is_open = true;
    cond_broadcast(&gate.opened);
    while (gate.passed < WAITERS)
        assert_true(cond_wait_until(&gate.counted, &gate.lock, deadline));
    mutex_unlock(&gate.lock);

    for (size_t i = 0; i < WAITERS; i++)
        thread_join(&threads[i]);
    assert_int_equal(gate.timeouts, 0);
}

/* On the wall clock, a monotonic deadline would be decades ago, and the wait would end early. */
static void cond_wait_without_a_signal_lasts_until_the_deadline(void **state)
{
    (void)state;
    static struct mutex lock = MUTEX_INIT;
    struct cond cond;
    cond_init(&cond);
    mutex_lock(&lock);

    const mono_ms deadline = mono_add(clock_mono(), 50);
    while (cond_wait_until(&cond, &lock, deadline))
        assert_true(mono_before(clock_mono(), mono_add(deadline, PATIENCE_MS)));
    assert_false(mono_before(clock_mono(), deadline));

    /* A deadline in the past times out, even if it is negative. */
    assert_false(cond_wait_until(&cond, &lock, deadline));
    assert_false(cond_wait_until(&cond, &lock, (mono_ms){ -1 }));

    mutex_unlock(&lock);
    cond_deinit(&cond);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cond_broadcast_wakes_every_waiter),
        cmocka_unit_test(cond_wait_without_a_signal_lasts_until_the_deadline),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
