/* The state machine of a delivery's current attempt to send a notification.
 *
 *           START           DEQUEUED              STALL            TIME_OUT, REPLACE
 *     DONE -------> QUEUED ----------> IN_FLIGHT -------> STALLED -------------------> CANCELLED
 *      ^              |                    |                 |                             |
 *      +--------------+--------------------+-----------------+-----------------------------+
 *                                        RESULT
 *
 * An attempt is open in every state except DONE. The sender reports exactly one result for it, even
 * after a cancellation, and a stalled or cancelled attempt may still succeed. Two facts can become
 * true in more than one state and are therefore flags: `superseded` and `suspended`.
 *
 * This module only tracks the state. attempt.c runs the stall timer and emits the effects. The
 * functions perform no I/O and do not allocate. */
#ifndef TOCSIN_DISPATCH_NOTIFY_ATTEMPT_STATE_H
#define TOCSIN_DISPATCH_NOTIFY_ATTEMPT_STATE_H

#include "base/clock.h"

#include <stdbool.h>
#include <stdint.h>

enum attempt_state {
    ATTEMPT_DONE,      /* The result has arrived, or the delivery has made no attempt yet. */
    ATTEMPT_QUEUED,    /* The send thread is not yet known to have begun the attempt. */
    ATTEMPT_IN_FLIGHT, /* The send thread has begun the attempt. */
    ATTEMPT_STALLED,   /* The attempt takes much longer than usual. Its lease was released. */
    ATTEMPT_CANCELLED, /* The attempt stalled, and the send thread was instructed to abort it. */
};

/* A zero-initialized attempt is done. Only attempt_transition() changes the fields. Except for id,
 * they keep their values after the result. */
struct delivery_attempt {
    enum attempt_state state;
    enum attempt_state ended_in; /* In ATTEMPT_DONE, the state in which the result arrived. */
    uint64_t id;                 /* Nonzero exactly while the attempt is open. */
    uint32_t number;             /* Counts the attempts of the delivery, starting at 1. */
    bool superseded;             /* Another delivery has sent, or will send, the same alerts. */
    bool suspended;              /* The process was suspended before the attempt stalled. */
    mono_ms started_at;
    struct wire_time started_wall; /* started_at as wall clock time. */
    mono_ms queued_until;          /* When the attempt was last seen in the send queue. */
};

enum attempt_event_kind {
    ATTEMPT_ON_START,        /* The attempt is passed to the send thread. Uses id, now and wall. */
    ATTEMPT_ON_STILL_QUEUED, /* The send thread has not begun the attempt. Uses now. */
    ATTEMPT_ON_DEQUEUED,     /* The send thread has begun the attempt. */
    ATTEMPT_ON_STALL,        /* The stall deadline has passed. */
    ATTEMPT_ON_TIME_OUT,     /* An early attempt must make room for the scheduled one. */
    ATTEMPT_ON_REPLACE,      /* A delivery of a newer configuration takes over. */
    ATTEMPT_ON_SUPERSEDE,    /* A peer's log entry covers the alerts of the attempt. */
    ATTEMPT_ON_SUSPEND,      /* The process was suspended. */
    ATTEMPT_ON_RESULT,       /* The send thread has reported the result. */
};
struct attempt_event {
    enum attempt_event_kind kind;
    uint64_t id;
    mono_ms now;
    struct wire_time wall;
};

/* The instruction that the caller must pass to the send thread after a transition. */
enum attempt_action {
    ATTEMPT_NO_ACTION,
    ATTEMPT_WITHDRAW, /* Abort the attempt unless its request has been sent. */
    ATTEMPT_CANCEL,   /* Abort the attempt. */
};

/* Applies an event, asserts the invariants and returns the action to take. Each action is returned
 * at most once per attempt. All events are local, so an event that is impossible in the current
 * state fails an assertion. */
enum attempt_action attempt_transition(struct delivery_attempt *attempt,
                                       struct attempt_event event);

/* Returns true if the attempt has started and its result has not arrived. */
static inline bool attempt_is_open(const struct delivery_attempt *attempt)
{
    return attempt->state != ATTEMPT_DONE;
}

/* Returns true if the attempt has stalled, even if it was cancelled or has ended since. */
bool attempt_has_stalled(const struct delivery_attempt *attempt);

#endif
