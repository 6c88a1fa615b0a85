/* Stores one small record of send lease state per key.
 *
 * Invariants:
 * - C1: Every record is in the map and in a list ordered by `touched`. A record older than
 *   LEASE_AGE_MAX_MS is ignored, and is removed at the next update of any key.
 * - C2: Packets can be reordered. A release therefore ends only a lease that was granted for the
 *   same or an earlier request, and a request that was released is not granted again. */
#include "dispatch/nflog/lease.h"

#include "base/map.h"
#include "base/mem.h"

struct lease {
    uint64_t key;
    struct lease *older, *newer;
    mono_ms touched;
    bool offered;
    mono_ms failed_at;    /* Time of the last release; valid if offered. */
    uint32_t yield_count; /* Number of peer failures that this replica still yields to. */
    uint64_t holder;      /* lease_key() of the current or last holder's name. */
    uint32_t serial;      /* Serial number of the holder's request. */
    bool granted, probed;
    mono_ms granted_until; /* Valid if granted. */
    struct wire_time seen; /* The holder's log entry timestamp; valid if granted. */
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

void lease_record_release(struct lease_table *c, mono_ms now, uint64_t key, struct str holder,
                          uint32_t serial)
{
    struct lease *k = touch_lease(c, now, key);
    uint64_t holder_key = lease_key(holder);
    k->offered = true;
    k->failed_at = now;
    k->yield_count -= k->yield_count > 0;

    /* Keep a lease that belongs to another holder or a later request (C2). */
    if (k->granted && (k->holder != holder_key || is_later(k->serial, serial)))
        return;

    k->granted = false;
    k->holder = holder_key;
    k->serial = serial;
}

bool lease_is_offered(const struct lease_table *c, mono_ms now, uint64_t key, int64_t within_ms)
{
    const struct lease *k = map64_get(&c->by_key, key);
    return k && k->offered && now.ms - k->failed_at.ms < within_ms;
}

void lease_yield(struct lease_table *c, mono_ms now, uint64_t key, uint32_t others)
{
    touch_lease(c, now, key)->yield_count = others;
}

mono_ms lease_yield_until(const struct lease_table *c, uint64_t key, int64_t gap_ms)
{
    const struct lease *k = map64_get(&c->by_key, key);
    return k && k->yield_count ? mono_add(k->failed_at, k->yield_count * gap_ms) : (mono_ms){ 0 };
}

bool lease_grant(struct lease_table *c, mono_ms now, const struct lease_message *m, int64_t for_ms)
{
    uint64_t holder_key = lease_key(m->holder);
    const struct lease *before = map64_get(&c->by_key, m->key);
    if (before && !is_expired(before, now)) {
        bool same_holder = before->holder == holder_key;
        if (same_holder ? !before->granted && !is_later(m->serial, before->serial)
                        : before->granted && mono_before(now, before->granted_until))
            return false;
    }

    struct lease *k = touch_lease(c, now, m->key);
    k->holder = holder_key;
    k->serial = m->serial;
    k->seen = m->seen;
    k->granted = true;
    k->probed = false;
    k->granted_until = mono_add(now, for_ms);
    return true;
}

void lease_record_holder(struct lease_table *c, mono_ms now, const struct lease_message *m)
{
    struct lease *k = touch_lease(c, now, m->key);
    k->holder = lease_key(m->holder);
    k->serial = 0;
    k->seen = WIRE_TIME_ZERO;
    k->granted = true;
    k->probed = false;
    k->granted_until = mono_add(now, m->wait_ms);
}

bool lease_extend_for_probe(struct lease_table *c, mono_ms now, uint64_t key, int64_t for_ms)
{
    struct lease *k = map64_get(&c->by_key, key);
    if (!k || !k->granted || k->probed || mono_before(now, k->granted_until) || is_expired(k, now))
        return false;

    k->probed = true;
    k->granted_until = mono_add(now, for_ms);
    return true;
}

mono_ms lease_granted_until(const struct lease_table *c, uint64_t key)
{
    const struct lease *k = map64_get(&c->by_key, key);
    return k && k->granted ? k->granted_until : (mono_ms){ 0 };
}

void lease_record_logged(struct lease_table *c, uint64_t key, struct wire_time timestamp)
{
    struct lease *k = map64_get(&c->by_key, key);
    if (k && k->granted && wire_time_cmp(k->seen, timestamp) >= 0)
        k->offered = false;
    else if (k)
        remove_lease(c, k);
}
