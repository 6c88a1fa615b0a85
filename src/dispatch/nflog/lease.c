/* Stores one small record of send lease state per key. On the coordinator, the record is a state
 * machine that tracks the holder:
 *
 *              GRANT, SENDING            EXPIRY
 *       FREE ------------------> HELD ------------> PROBING
 *         ^                       | ^                | |
 *         |                       | +----------------+ |
 *         |        RELEASE        |   GRANT, SENDING   |
 *         +-----------------------+--------------------+
 *
 * A lease that expires without a release is extended once, while the coordinator probes its peers.
 * After that it blocks no request. A notification log entry that is newer than the holder's removes
 * the record. On every replica, the record also remembers the last release, which permits early
 * requests and ends a yield.
 *
 * Invariants:
 * - C1: Every record is in the map and in a list ordered by `touched`. A record older than
 *   LEASE_AGE_MAX_MS is ignored, and is removed at the next update of any key.
 * - C2: Packets can be reordered. A release therefore ends only a lease that was granted for the
 *   same or an earlier request, and a request that was released is not granted again. */
#include "dispatch/nflog/lease.h"

#include "base/map.h"
#include "base/mem.h"

enum holder_state {
    HOLDER_FREE,    /* The lease was never granted, or its holder has released it. */
    HOLDER_HELD,    /* A peer holds the lease until expires_at. */
    HOLDER_PROBING, /* The lease has expired, and the holder may object until expires_at. */
};

/* The current or last holder of a lease. Only holder_transition() changes the fields. */
struct holder {
    enum holder_state state;
    uint64_t name;         /* lease_key() of the holder's name. */
    uint32_t serial;       /* Serial number of the holder's request, or 0. */
    mono_ms expires_at;    /* Time zero if the lease is free. */
    struct wire_time seen; /* The holder's log entry timestamp; invalid if the lease is free. */
};

enum holder_event_kind {
    HOLDER_ON_GRANT,   /* The coordinator granted a request. */
    HOLDER_ON_SENDING, /* A peer reported that it is sending. */
    HOLDER_ON_EXPIRY,  /* The lease expired without a release. */
    HOLDER_ON_RELEASE, /* A replica released the lease. */
};
struct holder_event {
    enum holder_event_kind kind;
    uint64_t name;
    uint32_t serial;
    mono_ms until;
    struct wire_time seen;
};

struct lease {
    uint64_t key;
    struct lease *older, *newer;
    mono_ms touched;
    struct holder holder;
    bool offered;         /* The lease was released, and no notification has been logged since. */
    mono_ms released_at;  /* Time of the last release. */
    uint32_t yield_count; /* Number of peer failures that this replica still yields to. */
};
struct lease_table {
    struct map64 by_key;
    struct lease *oldest, *newest;
};

struct lease_table *lease_table_new(void)
{
    return MEM_NEW(struct lease_table);
}

static void unlink_lease(struct lease_table *c, struct lease *k)
{
    ASSERT((k->older ? k->older->newer : c->oldest) == k); /* C1 */
    *(k->older ? &k->older->newer : &c->oldest) = k->newer;
    ASSERT((k->newer ? k->newer->older : c->newest) == k);
    *(k->newer ? &k->newer->older : &c->newest) = k->older;
}

static void remove_lease(struct lease_table *c, struct lease *k)
{
    const struct lease *listed = map64_remove(&c->by_key, k->key);
    ASSERT(listed == k); /* C1 */
    unlink_lease(c, k);
    mem_free(k);
}

void lease_table_free(struct lease_table *c)
{
    if (!c)
        return;
    while (c->oldest)
        remove_lease(c, c->oldest);
    ASSERT(c->by_key.count == 0); /* C1 */
    map64_deinit(&c->by_key);
    mem_free(c);
}

size_t lease_table_count(const struct lease_table *c)
{
    return c->by_key.count;
}

static bool is_expired(const struct lease *k, mono_ms now)
{
    return now.ms - k->touched.ms >= LEASE_AGE_MAX_MS;
}

/* Returns the record for key, creating it if necessary, and marks it as the most recently updated.
 * Removes expired records first. */
static struct lease *touch_lease(struct lease_table *c, mono_ms now, uint64_t key)
{
    while (c->oldest && is_expired(c->oldest, now))
        remove_lease(c, c->oldest);

    struct lease *k = map64_get(&c->by_key, key);
    if (k) {
        unlink_lease(c, k);
    } else {
        if (c->by_key.count >= LEASES_MAX)
            remove_lease(c, c->oldest);
        k = MEM_NEW(struct lease);
        k->key = key;
        map64_put(&c->by_key, key, k);
    }
    ASSERT(c->by_key.count <= LEASES_MAX);

    k->touched = now;
    k->newer = NULL;
    k->older = c->newest;
    *(c->newest ? &c->newest->newer : &c->oldest) = k;
    c->newest = k;
    return k;
}

/* Compares serial numbers, allowing for wraparound. */
static bool is_later(uint32_t a, uint32_t b)
{
    return (int32_t)(a - b) > 0;
}

static void holder_check_invariants(const struct holder *h)
{
    ASSERT(h->state != HOLDER_FREE || h->expires_at.ms == 0);
}

static void holder_transition(struct holder *h, struct holder_event event)
{
    switch (event.kind) {
    case HOLDER_ON_GRANT:
    case HOLDER_ON_SENDING:
        *h = (struct holder){ HOLDER_HELD, event.name, event.serial, event.until, event.seen };
        break;

    case HOLDER_ON_EXPIRY:
        ASSERT(h->state == HOLDER_HELD);
        h->state = HOLDER_PROBING;
        h->expires_at = event.until;
        break;

    case HOLDER_ON_RELEASE:
        /* Keep a lease that belongs to another holder or a later request (C2). */
        if (h->state == HOLDER_FREE ||
            (h->name == event.name && !is_later(h->serial, event.serial)))
            *h =
                (struct holder){ .state = HOLDER_FREE, .name = event.name, .serial = event.serial };
        break;
    }

    holder_check_invariants(h);
}

void lease_record_release(struct lease_table *c, mono_ms now, uint64_t key, struct str holder,
                          uint32_t serial)
{
    struct lease *k = touch_lease(c, now, key);
    k->offered = true;
    k->released_at = now;
    k->yield_count -= k->yield_count > 0;
    holder_transition(&k->holder, (struct holder_event){ .kind = HOLDER_ON_RELEASE,
                                                         .name = lease_key(holder),
                                                         .serial = serial });
}

bool lease_is_offered(const struct lease_table *c, mono_ms now, uint64_t key, int64_t within_ms)
{
    const struct lease *k = map64_get(&c->by_key, key);
    return k && k->offered && now.ms - k->released_at.ms < within_ms;
}

void lease_yield(struct lease_table *c, mono_ms now, uint64_t key, uint32_t others)
{
    touch_lease(c, now, key)->yield_count = others;
}

mono_ms lease_yield_until(const struct lease_table *c, uint64_t key, int64_t gap_ms)
{
    const struct lease *k = map64_get(&c->by_key, key);
    return k && k->yield_count ? mono_add(k->released_at, k->yield_count * gap_ms) : (mono_ms){ 0 };
}

bool lease_grant(struct lease_table *c, mono_ms now, const struct lease_message *m, int64_t for_ms)
{
    const uint64_t name = lease_key(m->holder);
    const struct lease *before = map64_get(&c->by_key, m->key);
    if (before && !is_expired(before, now)) {
        const struct holder *h = &before->holder;
        bool held_by_other =
            h->state != HOLDER_FREE && h->name != name && mono_before(now, h->expires_at);
        bool released =
            h->state == HOLDER_FREE && h->name == name && !is_later(m->serial, h->serial);
        if (held_by_other || released) /* C2 */
            return false;
    }

    const struct holder_event event = { .kind = HOLDER_ON_GRANT,
                                        .name = name,
                                        .serial = m->serial,
                                        .until = mono_add(now, for_ms),
                                        .seen = m->seen };
    holder_transition(&touch_lease(c, now, m->key)->holder, event);
    return true;
}

void lease_record_holder(struct lease_table *c, mono_ms now, const struct lease_message *m)
{
    /* The serial in a denial belongs to the requester, so any release of the sender ends the lease. */
    const struct holder_event event = { .kind = HOLDER_ON_SENDING,
                                        .name = lease_key(m->holder),
                                        .until = mono_add(now, m->wait_ms),
                                        .seen = WIRE_TIME_ZERO };
    holder_transition(&touch_lease(c, now, m->key)->holder, event);
}

bool lease_extend_for_probe(struct lease_table *c, mono_ms now, uint64_t key, int64_t for_ms)
{
    struct lease *k = map64_get(&c->by_key, key);
    if (!k || is_expired(k, now) || k->holder.state != HOLDER_HELD ||
        mono_before(now, k->holder.expires_at))
        return false;

    holder_transition(&k->holder, (struct holder_event){ .kind = HOLDER_ON_EXPIRY,
                                                         .until = mono_add(now, for_ms) });
    return true;
}

mono_ms lease_granted_until(const struct lease_table *c, uint64_t key)
{
    const struct lease *k = map64_get(&c->by_key, key);
    return k ? k->holder.expires_at : (mono_ms){ 0 };
}

void lease_record_logged(struct lease_table *c, uint64_t key, struct wire_time timestamp)
{
    struct lease *k = map64_get(&c->by_key, key);
    if (k && k->holder.state != HOLDER_FREE && wire_time_cmp(k->holder.seen, timestamp) >= 0)
        k->offered = false;
    else if (k)
        remove_lease(c, k);
}
