/* One small record a key.
 *
 * C1  Claims are in the map and in a list from the oldest to the newest `touched`. One that is past CLAIM_BOUND_MS counts for
 *     nothing and is dropped when anything else is noted.
 * C2  Packets overtake each other: a holder's failure ends what was lent to it for the same question or an older one, and a question
 *     that was answered and failed is not answered again. */
#include "dispatch/nflog/lease.h"

#include "base/map.h"
#include "base/mem.h"

struct claim {
    uint64_t key;
    struct claim *older, *newer;
    mono_ms touched;
    bool offered;
    mono_ms failed_at; /* if offered */
    uint32_t behind;   /* so many failures of others this node still lets go first */
    uint64_t holder;   /* claim_key() of a name: to whom it is lent, or was last */
    uint32_t serial;   /* of its question */
    bool lent, recalled;
    mono_ms lent_until;    /* if lent */
    struct wire_time seen; /* the same: the entry that the holder knew */
};
struct claims {
    struct map64 by_key;
    struct claim *oldest, *newest;
};

struct claims *claims_new(void)
{
    return MEM_NEW(struct claims);
}

static void unlink_claim(struct claims *c, struct claim *k)
{
    ASSERT((k->older ? k->older->newer : c->oldest) == k); /* C1 */
    *(k->older ? &k->older->newer : &c->oldest) = k->newer;
    ASSERT((k->newer ? k->newer->older : c->newest) == k);
    *(k->newer ? &k->newer->older : &c->newest) = k->older;
}

static void drop(struct claims *c, struct claim *k)
{
    const struct claim *listed = map64_remove(&c->by_key, k->key);
    ASSERT(listed == k); /* C1 */
    unlink_claim(c, k);
    mem_free(k);
}

void claims_free(struct claims *c)
{
    if (!c)
        return;
    while (c->oldest)
        drop(c, c->oldest);
    ASSERT(c->by_key.count == 0); /* C1 */
    map64_deinit(&c->by_key);
    mem_free(c);
}

size_t claims_count(const struct claims *c)
{
    return c->by_key.count;
}

static bool is_over(const struct claim *k, mono_ms now)
{
    return now.ms - k->touched.ms >= CLAIM_BOUND_MS;
}

static struct claim *touch(struct claims *c, mono_ms now, uint64_t key)
{
    while (c->oldest && is_over(c->oldest, now))
        drop(c, c->oldest);
    struct claim *k = map64_get(&c->by_key, key);
    if (k) {
        unlink_claim(c, k);
    } else {
        if (c->by_key.count >= CLAIMS_MAX)
            drop(c, c->oldest);
        k = MEM_NEW(struct claim);
        k->key = key;
        map64_put(&c->by_key, key, k);
    }
    ASSERT(c->by_key.count <= CLAIMS_MAX);
    k->touched = now;
    k->newer = NULL;
    k->older = c->newest;
    *(c->newest ? &c->newest->newer : &c->oldest) = k;
    c->newest = k;
    return k;
}

/* Serials count upwards and may wrap. */
static bool is_later(uint32_t a, uint32_t b)
{
    return (int32_t)(a - b) > 0;
}

void claims_failed(struct claims *c, mono_ms now, uint64_t key, struct str holder, uint32_t serial)
{
    struct claim *k = touch(c, now, key);
    uint64_t who = claim_key(holder);
    k->offered = true;
    k->failed_at = now;
    k->behind -= k->behind > 0;
    if (k->lent && (k->holder != who || is_later(k->serial, serial)))
        return;
    k->lent = false;
    k->holder = who;
    k->serial = serial;
}

bool claims_offered(const struct claims *c, mono_ms now, uint64_t key, int64_t within_ms)
{
    const struct claim *k = map64_get(&c->by_key, key);
    return k && k->offered && now.ms - k->failed_at.ms < within_ms;
}

void claims_step_back(struct claims *c, mono_ms now, uint64_t key, uint32_t others)
{
    touch(c, now, key)->behind = others;
}

mono_ms claims_stands_back_until(const struct claims *c, uint64_t key, int64_t gap_ms)
{
    const struct claim *k = map64_get(&c->by_key, key);
    return k && k->behind ? mono_add(k->failed_at, k->behind * gap_ms) : (mono_ms){ 0 };
}

bool claims_lend(struct claims *c, mono_ms now, const struct claim_message *m, int64_t for_ms)
{
    uint64_t who = claim_key(m->holder);
    const struct claim *before = map64_get(&c->by_key, m->key);
    if (before && !is_over(before, now)) {
        bool is_his = before->holder == who;
        if (is_his ? !before->lent && !is_later(m->serial, before->serial)
                   : before->lent && mono_before(now, before->lent_until))
            return false;
    }
    struct claim *k = touch(c, now, m->key);
    k->holder = who;
    k->serial = m->serial;
    k->seen = m->seen;
    k->lent = true;
    k->recalled = false;
    k->lent_until = mono_add(now, for_ms);
    return true;
}

void claims_taken(struct claims *c, mono_ms now, const struct claim_message *m)
{
    struct claim *k = touch(c, now, m->key);
    k->holder = claim_key(m->holder);
    k->serial = 0;
    k->seen = WIRE_TIME_ZERO;
    k->lent = true;
    k->recalled = false;
    k->lent_until = mono_add(now, m->wait_ms);
}

bool claims_recall(struct claims *c, mono_ms now, uint64_t key, int64_t for_ms)
{
    struct claim *k = map64_get(&c->by_key, key);
    if (!k || !k->lent || k->recalled || mono_before(now, k->lent_until) || is_over(k, now))
        return false;
    k->recalled = true;
    k->lent_until = mono_add(now, for_ms);
    return true;
}

mono_ms claims_lent_until(const struct claims *c, uint64_t key)
{
    const struct claim *k = map64_get(&c->by_key, key);
    return k && k->lent ? k->lent_until : (mono_ms){ 0 };
}

void claims_logged(struct claims *c, uint64_t key, struct wire_time timestamp)
{
    struct claim *k = map64_get(&c->by_key, key);
    if (k && k->lent && wire_time_cmp(k->seen, timestamp) >= 0)
        k->offered = false;
    else if (k)
        drop(c, k);
}
