/* Tests the states of the metrics process against internals/isolation.md. A rule that finds no
 * series may resolve its alerts only if the samples are fresh, which is the state CHILD_SETTLED. */
#include "server/supervisor/lifecycle.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* What an observer of the events knows about the current process. */
struct observed {
    bool exists, is_exiting, has_reported_ready, is_late, has_fresh_samples;
};

/* The reference model: returns what is known about the process after one more event. */
static struct observed observe(struct observed process, enum child_event event)
{
    if (event == CHILD_ON_EXITED)
        return (struct observed){ .exists = false };
    if (!process.exists)
        return (struct observed){ .exists = event == CHILD_ON_SPAWNED };
    if (process.is_exiting || event == CHILD_ON_EXITING)
        return (struct observed){ .exists = true, .is_exiting = true };

    if (!process.has_reported_ready) {
        process.has_reported_ready = event == CHILD_ON_READY;
    } else if (event == CHILD_ON_OVERDUE_TIMER) {
        process.is_late = true;
        process.has_fresh_samples = false;
    } else if (event == CHILD_ON_HEARTBEAT) {
        process.is_late = false;
    } else if (event == CHILD_ON_SETTLE_TIMER && !process.is_late) {
        process.has_fresh_samples = true;
    }
    return process;
}

/* Compares the state machine with the model for every sequence of up to events_left events. */
static void check_all_sequences(enum child_state state, struct observed process, int events_left)
{
    assert_int_equal(state != CHILD_NONE, process.exists);
    assert_int_equal(child_is_ready(state), process.has_reported_ready);
    assert_int_equal(state == CHILD_SETTLED, process.has_fresh_samples);

    for (enum child_event event = 0; events_left > 0 && event < CHILD_EVENTS; event++)
        check_all_sequences(child_next_state(state, event), observe(process, event),
                            events_left - 1);
}

static void child_in_any_event_order_is_settled_only_if_fresh(void **state)
{
    (void)state;
    check_all_sequences(CHILD_NONE, (struct observed){ .exists = false }, /*events_left=*/7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(child_in_any_event_order_is_settled_only_if_fresh),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
