/* Tests the transitions of an attempt. The expected states come from the diagram in
 * attempt_state.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "dispatch/notify/attempt_state.h"

static enum attempt_action apply(struct delivery_attempt *attempt, enum attempt_event_kind kind)
{
    return attempt_transition(attempt, (struct attempt_event){ .kind = kind, .id = 9 });
}

static struct delivery_attempt attempt_in(enum attempt_state state)
{
    static const enum attempt_event_kind path[] = { ATTEMPT_ON_START, ATTEMPT_ON_DEQUEUED,
                                                    ATTEMPT_ON_STALL, ATTEMPT_ON_TIME_OUT };
    struct delivery_attempt attempt = { 0 };
    for (size_t i = 0; i < (size_t)state; i++)
        (void)apply(&attempt, path[i]);
    assert_int_equal(attempt.state, state);
    return attempt;
}

static void result_ends_every_state_and_remembers_stall(void **state)
{
    (void)state;
    for (enum attempt_state from = ATTEMPT_QUEUED; from <= ATTEMPT_CANCELLED; from++) {
        struct delivery_attempt attempt = attempt_in(from);
        assert_true(attempt_is_open(&attempt));
        assert_int_equal(apply(&attempt, ATTEMPT_ON_RESULT), ATTEMPT_NO_ACTION);
        assert_false(attempt_is_open(&attempt));
        assert_int_equal(attempt_has_stalled(&attempt), from >= ATTEMPT_STALLED);
    }
}

static void start_forgets_previous_attempt(void **state)
{
    (void)state;
    struct delivery_attempt attempt = attempt_in(ATTEMPT_IN_FLIGHT);
    (void)apply(&attempt, ATTEMPT_ON_SUSPEND);
    (void)apply(&attempt, ATTEMPT_ON_STALL);
    (void)apply(&attempt, ATTEMPT_ON_REPLACE);
    (void)apply(&attempt, ATTEMPT_ON_RESULT);
    assert_true(attempt.suspended && attempt.superseded);

    (void)apply(&attempt, ATTEMPT_ON_START);
    assert_int_equal(attempt.number, 2);
    assert_false(attempt.suspended || attempt.superseded || attempt_has_stalled(&attempt));
}

static void attempt_is_cancelled_once(void **state)
{
    (void)state;
    struct delivery_attempt attempt = attempt_in(ATTEMPT_STALLED);
    assert_int_equal(apply(&attempt, ATTEMPT_ON_TIME_OUT), ATTEMPT_CANCEL);
    assert_false(attempt.superseded);
    assert_int_equal(apply(&attempt, ATTEMPT_ON_REPLACE), ATTEMPT_NO_ACTION);
    assert_true(attempt.superseded);
}

static void superseded_attempt_is_withdrawn_once(void **state)
{
    (void)state;
    for (enum attempt_state from = ATTEMPT_QUEUED; from <= ATTEMPT_CANCELLED; from++) {
        struct delivery_attempt attempt = attempt_in(from);
        assert_int_equal(apply(&attempt, ATTEMPT_ON_SUPERSEDE), ATTEMPT_WITHDRAW);
        assert_int_equal(apply(&attempt, ATTEMPT_ON_SUPERSEDE), ATTEMPT_NO_ACTION);
        assert_int_equal(attempt.state, from);
    }
}

static void suspension_counts_only_before_stall(void **state)
{
    (void)state;
    for (enum attempt_state from = ATTEMPT_QUEUED; from <= ATTEMPT_CANCELLED; from++) {
        struct delivery_attempt attempt = attempt_in(from);
        (void)apply(&attempt, ATTEMPT_ON_SUSPEND);
        assert_int_equal(attempt.suspended, from < ATTEMPT_STALLED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(result_ends_every_state_and_remembers_stall),
        cmocka_unit_test(start_forgets_previous_attempt),
        cmocka_unit_test(attempt_is_cancelled_once),
        cmocka_unit_test(superseded_attempt_is_withdrawn_once),
        cmocka_unit_test(suspension_counts_only_before_stall),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
