/* Implements the transitions of a delivery's send lease. lease_state.h has the diagram. */
#include "dispatch/notify/lease_state.h"

static void check_invariants(const struct delivery_lease *lease)
{
    /* Every state except the idle one results from a request. */
    ASSERT(lease->state == LEASE_IDLE || lease->serial != 0);
    ASSERT(lease->state == LEASE_DENIED || !lease->reply.grantable);

    if (lease->state == LEASE_REQUESTED) {
        ASSERT(lease->request.kind == LEASE_REQUEST || lease->request.kind == LEASE_REQUEST_EARLY);
        ASSERT(lease->request.gap_ms >= REQUEST_GAP_FIRST_MS);
        ASSERT(lease->request.gap_ms <= REQUEST_GAP_MAX_MS);
    }
}

/* Enters a state and discards the previous reply. */
static void enter(struct delivery_lease *lease, enum lease_state state, mono_ms expires_at)
{
    lease->state = state;
    lease->reply.expires_at = expires_at;
    lease->reply.grantable = false;
}

/* Returns true if a reply with this serial can still change the state. */
static bool expects_reply(const struct delivery_lease *lease, uint32_t serial)
{
    return serial == lease->serial && (lease->state == LEASE_REQUESTED || lease->reply.grantable);
}

/* Schedules the next repeat of the open request. One repeat falls shortly before the deadline, in
 * case an unresponsive peer has returned. */
static void schedule_repeat(struct delivery_lease *lease, mono_ms now, mono_ms deadline)
{
    mono_ms next = mono_add(now, lease->request.gap_ms);
    mono_ms last = mono_add(deadline, -REQUEST_GAP_FIRST_MS);
    lease->request.repeat_at = mono_before(now, last) ? mono_min(next, last) : next;

    lease->request.gap_ms *= 2;
    if (lease->request.gap_ms > REQUEST_GAP_MAX_MS)
        lease->request.gap_ms = REQUEST_GAP_MAX_MS;
}

void lease_transition(struct delivery_lease *lease, struct lease_event event)
{
    const mono_ms none = { 0 };
    const enum lease_state state = lease->state;

    switch (event.kind) {
    case LEASE_ON_REQUEST:
        enter(lease, LEASE_REQUESTED, none);
        lease->serial = event.serial;
        lease->request.kind = event.request_kind;
        lease->request.started_at = lease->request.repeat_at = event.now;
        lease->request.gap_ms = REQUEST_GAP_FIRST_MS;
        break;

    case LEASE_ON_SENT:
        ASSERT(state == LEASE_REQUESTED);
        schedule_repeat(lease, event.now, event.until);
        break;

    case LEASE_ON_GRANT:
        if (expects_reply(lease, event.serial))
            enter(lease, LEASE_GRANTED, event.until);
        break;

    case LEASE_ON_DENY:
        /* The coordinator may deny one copy of a request and grant the next. Its grant replaces its
         * own denial, but not that of a peer that is sending. */
        if (!expects_reply(lease, event.serial))
            break;
        if (state == LEASE_REQUESTED)
            enter(lease, LEASE_DENIED, event.until);
        lease->reply.grantable = event.from_coordinator;
        break;

    case LEASE_ON_TIMEOUT:
        ASSERT(state == LEASE_REQUESTED);
        enter(lease, LEASE_GRANTED, event.until);
        break;

    case LEASE_ON_RELEASE:
        if (state == LEASE_DENIED)
            enter(lease, LEASE_IDLE, none);
        break;

    case LEASE_ON_OFFER:
        lease->offered_until = event.until;
        break;

    case LEASE_ON_ATTEMPT:
        if (state == LEASE_GRANTED)
            enter(lease, LEASE_IDLE, none);
        break;

    case LEASE_ON_LOG_ENTRY:
        /* A request and its grant refer to the previous entry. A denial remains, because the
         * replica that is sending may not be the one that wrote the entry. */
        if (state != LEASE_DENIED)
            enter(lease, LEASE_IDLE, none);
        lease->reply.grantable = false;
        break;

    case LEASE_ON_MEMBERS:
        lease->request.repeat_at = none;
        break;

    case LEASE_ON_NEW_COORDINATOR:
        if (state == LEASE_REQUESTED)
            enter(lease, LEASE_IDLE, none);
        lease->reply.grantable = false;
        break;

    case LEASE_ON_HOLD:
        enter(lease, LEASE_IDLE, none);
        break;
    }

    check_invariants(lease);
}

bool lease_is_granted(const struct delivery_lease *lease, mono_ms now)
{
    return lease->state == LEASE_GRANTED && mono_before(now, lease->reply.expires_at);
}

mono_ms lease_denied_until(const struct delivery_lease *lease)
{
    return lease->state == LEASE_DENIED ? lease->reply.expires_at : (mono_ms){ 0 };
}
