/* The state machine of one delivery's send lease, as the requesting replica sees it.
 *
 *                 REQUEST                   GRANT, TIMEOUT
 *     IDLE ---------------------> REQUESTED ---------------> GRANTED
 *      ^ ^                         |  |   ^                   ^   |
 *      | |  LOG_ENTRY,             |  |   |                   |   |
 *      | |  NEW_COORDINATOR        |  |   | REQUEST     GRANT |   | ATTEMPT,
 *      | +-------------------------+  |   |                   |   | LOG_ENTRY
 *      |                         DENY v   |                   |   |
 *      +----------------------------- DENIED -----------------+   |
 *      |           RELEASE                                        |
 *      +----------------------------------------------------------+
 *
 * HOLD leads from every state to IDLE. A grant or a denial expires without an event, and REQUEST
 * then starts a new request. An event that the diagram does not show for a state leaves that state
 * unchanged, because messages may be late, duplicated or reordered.
 *
 * This module only tracks the state. lease_protocol.c decides when to request the lease and sends
 * the messages. The functions perform no I/O and do not allocate. */
#ifndef TOCSIN_DISPATCH_NOTIFY_LEASE_STATE_H
#define TOCSIN_DISPATCH_NOTIFY_LEASE_STATE_H

#include "base/clock.h"
#include "dispatch/nflog/lease_message.h"

/* A request is repeated after an interval that doubles from the first value up to the second. */
enum { REQUEST_GAP_FIRST_MS = 100, REQUEST_GAP_MAX_MS = 1600 };

enum lease_state {
    LEASE_IDLE,      /* The delivery has no open request and no reply that still applies. */
    LEASE_REQUESTED, /* The delivery waits for a reply. */
    LEASE_GRANTED,   /* The delivery may start one attempt. */
    LEASE_DENIED,    /* Another replica holds the lease. */
};

/* A zero-initialized lease is idle. Only lease_transition() changes the fields. */
struct delivery_lease {
    enum lease_state state;
    uint32_t serial; /* Serial of the most recent request, or 0 before the first. */

    /* Valid in LEASE_REQUESTED. */
    struct {
        enum lease_kind kind; /* LEASE_REQUEST or LEASE_REQUEST_EARLY. */
        mono_ms started_at, repeat_at;
        int64_t gap_ms; /* Interval between the next transmission and the one after it. */
    } request;

    /* Valid in LEASE_GRANTED and LEASE_DENIED. */
    struct {
        mono_ms expires_at;
        bool grantable; /* Only the coordinator has denied the request, so a grant may follow. */
    } reply;

    /* The end of the period in which a coordinator lets its peers try first, or time zero if it has
     * not done so for this delivery. It is valid in every state. */
    mono_ms offered_until;
};

/* Each comment names the fields of struct lease_event that the event uses. */
enum lease_event_kind {
    LEASE_ON_REQUEST, /* A new request starts: serial, request_kind, now. */
    LEASE_ON_SENT,    /* The request was transmitted: now, until (the reply deadline). */
    LEASE_ON_GRANT,   /* A grant arrived: serial, until. */
    LEASE_ON_DENY,    /* A denial arrived: serial, until, from_coordinator. */
    LEASE_ON_TIMEOUT, /* No reply arrived, which counts as a grant: until. */
    LEASE_ON_RELEASE, /* A peer released the lease. */
    LEASE_ON_OFFER,   /* This replica offered the lease to its peers: until. */
    LEASE_ON_ATTEMPT, /* The delivery started an attempt. */

    LEASE_ON_LOG_ENTRY,       /* A peer's notification log entry arrived. */
    LEASE_ON_MEMBERS,         /* The members may have changed, so an open request is repeated. */
    LEASE_ON_NEW_COORDINATOR, /* The coordinator may have changed. */
    LEASE_ON_HOLD,            /* The pipeline was paused, so all replies are stale. */
};
struct lease_event {
    enum lease_event_kind kind;
    uint32_t serial;
    enum lease_kind request_kind;
    mono_ms now, until;
    bool from_coordinator;
};

/* Applies an event and asserts the invariants. LEASE_ON_SENT and LEASE_ON_TIMEOUT require an open
 * request. All other events are allowed in every state. */
void lease_transition(struct delivery_lease *lease, struct lease_event event);

/* Returns true if the lease is granted and the grant has not expired. */
bool lease_is_granted(const struct delivery_lease *lease, mono_ms now);

/* Returns when the denial expires, or time zero if the lease is not denied. */
mono_ms lease_denied_until(const struct delivery_lease *lease);

#endif
