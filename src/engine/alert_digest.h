/* The digest summarizes the stored alerts in one hash for each bucket of fingerprints. Two replicas
 * compare their digests to find the alerts that differ (alert_sync.h).
 * docs/developers/internals/replication.md defines the hashes.
 *
 * A bucket's hash is the XOR of its alerts' contributions. Each slot caches its own, so an update
 * takes constant time, and a slot that is freed leaves the digest by itself. The digest must be
 * used on the alert thread. */
#ifndef TOCSIN_ENGINE_ALERT_DIGEST_H
#define TOCSIN_ENGINE_ALERT_DIGEST_H

#include "dispatch/dispatch.h"

#define ALERT_DIGEST_BITS    12
#define ALERT_DIGEST_BUCKETS (1u << ALERT_DIGEST_BITS)

/* The hash of an alert that resolved long ago, while a group has yet to send its resolution. */
#define ALERT_HASH_OWED 1

struct alert_digest;

/* Creates the digest of an empty store. It must be freed after the store. */
struct alert_digest *alert_digest_new(struct alert_store *alerts,
                                      const struct dispatch *dispatcher);
void alert_digest_free(struct alert_digest *digest);

/* Returns the hash of a stored alert at `now`, and updates the digest with it. Call it when the
 * alert has changed, and periodically, because the hash also changes as time passes. */
uint64_t alert_digest_update(struct alert_digest *digest, struct wire_time now,
                             struct alert_slot *slot);

/* Returns the bucket of an alert in a digest of `count` buckets, which is a power of two up to
 * ALERT_DIGEST_BUCKETS. */
static inline size_t alert_digest_bucket(fingerprint fp, size_t count)
{
    return (size_t)(fp >> (64 - ALERT_DIGEST_BITS)) * count >> ALERT_DIGEST_BITS;
}

/* Returns the hash of one of `count` buckets. */
uint64_t alert_digest_hash(const struct alert_digest *digest, size_t bucket, size_t count);

#endif
