/* Implements the transitions of an attempt. attempt_state.h has the diagram. */
#include "dispatch/notify/attempt_state.h"

#include "base/compiler.h"

static void check_invariants(const struct delivery_attempt *attempt)
{
    const bool open = attempt_is_open(attempt);
    ASSERT(open == (attempt->id != 0));
    ASSERT(open == (attempt->ended_in == ATTEMPT_DONE));
    ASSERT(attempt->number > 0);
}

enum attempt_action attempt_transition(struct delivery_attempt *attempt, struct attempt_event event)
{
    const enum attempt_state state = attempt->state;
    enum attempt_action action = ATTEMPT_NO_ACTION;
    ASSERT((state == ATTEMPT_DONE) == (event.kind == ATTEMPT_ON_START));

    switch (event.kind) {
    case ATTEMPT_ON_START:
        *attempt = (struct delivery_attempt){
            .state = ATTEMPT_QUEUED,
            .id = event.id,
            .number = attempt->number + 1,
            .started_at = event.now,
            .started_wall = event.wall,
            .queued_until = event.now,
        };
        break;

    case ATTEMPT_ON_STILL_QUEUED:
        ASSERT(state == ATTEMPT_QUEUED);
        attempt->queued_until = event.now;
        break;

    case ATTEMPT_ON_DEQUEUED:
        ASSERT(state == ATTEMPT_QUEUED);
        attempt->state = ATTEMPT_IN_FLIGHT;
        break;

    case ATTEMPT_ON_STALL:
        ASSERT(state == ATTEMPT_IN_FLIGHT);
        attempt->state = ATTEMPT_STALLED;
        break;

    case ATTEMPT_ON_TIME_OUT:
    case ATTEMPT_ON_REPLACE:
        /* The delivery retries after a timeout. It ends after a replacement. */
        ASSERT(attempt_has_stalled(attempt));
        if (state == ATTEMPT_STALLED)
            action = ATTEMPT_CANCEL;
        attempt->state = ATTEMPT_CANCELLED;
        if (event.kind == ATTEMPT_ON_REPLACE)
            attempt->superseded = true;
        break;

    case ATTEMPT_ON_SUPERSEDE:
        if (!attempt->superseded)
            action = ATTEMPT_WITHDRAW;
        attempt->superseded = true;
        break;

    case ATTEMPT_ON_SUSPEND:
        if (!attempt_has_stalled(attempt))
            attempt->suspended = true;
        break;

    case ATTEMPT_ON_RESULT:
        attempt->ended_in = state;
        attempt->state = ATTEMPT_DONE;
        attempt->id = 0;
        break;
    }

    check_invariants(attempt);
    return action;
}

bool attempt_has_stalled(const struct delivery_attempt *attempt)
{
    enum attempt_state state = attempt_is_open(attempt) ? attempt->state : attempt->ended_in;
    return state == ATTEMPT_STALLED || state == ATTEMPT_CANCELLED;
}
