/* The state machine that describes how one integration of a receiver responds to this replica. All
 * deliveries to the integration share it.
 *
 *                               STALL
 *                 OK  ------------------------>  STALLED
 *                | ^  <------------------------   | ^
 *                | |          RESPONSE            | |
 *   16th FAILURE | | SUCCESS,        16th FAILURE | | SUCCESS,
 *       in a row | | RELOAD              in a row | | RELOAD
 *                v |            STALL             v |
 *              FAILING  ---------------------->  UNREACHABLE
 *                       <----------------------
 *                             RESPONSE
 *
 * In the right column, this replica lets its peers try first (lease_protocol.c). In the bottom row,
 * the circuit breaker is open and limits the attempts (circuit_breaker.c). One result can cause two
 * events: an HTTP status 500 is a RESPONSE and a FAILURE, and a status 200 is a RESPONSE and a
 * SUCCESS.
 *
 * A reload closes the circuit breaker, because the new configuration may have fixed the failures.
 * It keeps the latency estimate, because most reloads change something else. The functions perform
 * no I/O. */
#ifndef TOCSIN_DISPATCH_NOTIFY_RECEIVER_HEALTH_H
#define TOCSIN_DISPATCH_NOTIFY_RECEIVER_HEALTH_H

#include "base/buf.h"
#include "base/clock.h"
#include "dispatch/notify/receiver.h"

/* The circuit breaker opens after this many consecutive failures. */
enum { BREAKER_OPEN_AFTER_FAILURES = 16 };

enum health_state {
    HEALTH_OK,
    HEALTH_STALLED,     /* An attempt has stalled since the last response. */
    HEALTH_FAILING,     /* The circuit breaker is open. */
    HEALTH_UNREACHABLE, /* Both of the above are true. */
};

struct delivery;

/* A zero-initialized struct describes an integration that has not been used yet. */
struct receiver_health {
    /* Only health_transition() changes these fields. */
    enum health_state state;
    int64_t latency_ms;      /* Decaying maximum of the response time; 0 if unknown. */
    mono_ms responded_at;    /* Time of the last response; time zero if there was none. */
    uint32_t failures;       /* Number of consecutive failures. */
    enum send_reason reason; /* Category of the last failure. */
    struct buf error;        /* Error of the last failure. */

    /* circuit_breaker.c maintains these fields. */
    struct {
        mono_ms probe_at, fresh_probe_at; /* When the open breaker next admits an attempt. */
        struct delivery *first, *last;    /* Deliveries in backoff, longest waiting first. */
    } breaker;
};

enum health_event_kind {
    HEALTH_ON_RESPONSE, /* The receiver responded with any status. Uses now and took_ms. */
    HEALTH_ON_STALL,    /* An attempt stalled. */
    HEALTH_ON_FAILURE,  /* An attempt failed and may be retried. Uses reason and error. */
    HEALTH_ON_SUCCESS,  /* An attempt succeeded. */
    HEALTH_ON_RELOAD,   /* The configuration was reloaded. */
};
struct health_event {
    enum health_event_kind kind;
    mono_ms now;
    int64_t took_ms; /* 0 if the response time could not be measured. */
    enum send_reason reason;
    struct str error; /* The transition copies it. */
};

/* Applies an event and asserts the invariants. Every event is allowed in every state. */
void health_transition(struct receiver_health *health, struct health_event event);

/* Frees the memory that health owns. No delivery may be in its wait list. */
void health_deinit(struct receiver_health *health);

static inline bool health_is_stalled(const struct receiver_health *health)
{
    return health->state == HEALTH_STALLED || health->state == HEALTH_UNREACHABLE;
}

static inline bool health_breaker_is_open(const struct receiver_health *health)
{
    return health->state == HEALTH_FAILING || health->state == HEALTH_UNREACHABLE;
}

/* Returns the longest response time that is still normal for the receiver, or 0 if its latency is
 * unknown. Stall deadlines and lease durations are based on it. */
int64_t health_response_limit_ms(const struct receiver_health *health);

#endif
