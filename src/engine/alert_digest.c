/* The digest of the stored alerts. See alert_digest.h. It keeps the hashes of the smallest buckets,
 * and combines neighbours for a digest that has fewer. */
#include "engine/alert_digest.h"

#include "base/mem.h"

struct alert_digest {
    const struct dispatch *dispatcher;
    uint64_t buckets[ALERT_DIGEST_BUCKETS];
};

/* Replaces the contribution of a slot to its bucket. */
static void set_contribution(struct alert_digest *digest, struct alert_slot *slot,
                             uint64_t contribution)
{
    const uint64_t previous = slot->digest_hash;
    digest->buckets[alert_digest_bucket(slot->fp, ALERT_DIGEST_BUCKETS)] ^= previous ^ contribution;
    slot->digest_hash = contribution;
}

static void remove_slot(void *arg, struct alert_slot *slot)
{
    set_contribution(arg, slot, 0);
}

struct alert_digest *alert_digest_new(struct alert_store *alerts, const struct dispatch *dispatcher)
{
    struct alert_digest *digest = MEM_NEW(struct alert_digest);
    digest->dispatcher = dispatcher;
    alert_store_on_digest_end(alerts, remove_slot, digest);
    return digest;
}

void alert_digest_free(struct alert_digest *digest)
{
    mem_free(digest);
}

uint64_t alert_digest_update(struct alert_digest *digest, struct wire_time now,
                             struct alert_slot *slot)
{
    uint64_t hash = alert_reports_hash(slot->reports, now);
    if (hash == 0 && dispatch_has_member(digest->dispatcher, slot))
        hash = ALERT_HASH_OWED;
    set_contribution(digest, slot, hash ? alert_hash_mix(slot->fp, hash) : 0);
    return hash;
}

uint64_t alert_digest_hash(const struct alert_digest *digest, size_t bucket, size_t count)
{
    const size_t width = ALERT_DIGEST_BUCKETS / count;
    ASSERT(bucket < count && width * count == ALERT_DIGEST_BUCKETS);
    uint64_t hash = 0;
    for (size_t i = bucket * width; i < (bucket + 1) * width; i++)
        hash ^= digest->buckets[i];
    return hash;
}
