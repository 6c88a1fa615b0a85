/* Send leases decide which tocsin replica attempts the notification for one notification log key
 * (group, receiver, integration).
 *
 * A lease can shorten a wait or prevent a duplicate. It delays a notification beyond Alertmanager's
 * schedule only while its holder is known to be alive and sending. The rules are:
 *
 * 1. Each replica has a scheduled time, as in Alertmanager: the flush time plus the peer wait
 *    (position times peer timeout), or the end of its backoff after a failed attempt.
 * 2. The first tocsin replica in name order is the lease coordinator. At its scheduled time it
 *    sends without requesting a lease.
 * 3. The other replicas request the lease during their peer wait. A grant allows an attempt at
 *    once; a denial states how long another replica is busy. Without a reply, a replica sends at
 *    its scheduled time.
 * 4. Long before its scheduled time, a replica requests the lease only after it has received a
 *    failure report. Such an attempt is additional and does not replace the scheduled one.
 * 5. A replica with nothing to send makes no request and keeps no state.
 * 6. A lease lasts as long as the coordinator expects the receiver to take. The coordinator then
 *    probes the peers and keeps waiting only for one that is still sending.
 * 7. An attempt that takes much longer than usual counts as failed, although it may still succeed.
 *    A replica whose last attempt stalled offers the lease to its peers first. After a slow failure
 *    it yields to them, because its retries would otherwise starve them.
 * 8. A replica that has a newer log entry than the requester replies with that entry.
 * 9. A process that was suspended synchronizes with its peers before it sends. A coordinator also
 *    probes for attempts in flight before it grants a lease.
 * 10. Leases exist only in memory. They can delay a notification but never cancel it.
 *
 * This module holds the state per key; the message exchange is in dispatch/notify/lease_protocol.c.
 * It performs no I/O and must be used on the alert thread. Keys are results of lease_key(). When
 * LEASES_MAX keys are stored, the least recently updated one is evicted. */
#ifndef TOCSIN_DISPATCH_NFLOG_LEASE_H
#define TOCSIN_DISPATCH_NFLOG_LEASE_H

#include "base/clock.h"
#include "base/str.h"
#include "dispatch/nflog/lease_message.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LEASES_MAX       65536
#define LEASE_AGE_MAX_MS 60000 /* State that is older than this is ignored. */

/* A cluster member that is neither dead nor has left. */
struct lease_member {
    struct str name;
    bool uses_leases; /* The member runs tocsin and takes part in the lease protocol. */

    /* The member takes part but failed recently. It may only be suspended, so it still receives
     * requests. */
    bool absent;
};

/* The cluster as known to the alert thread, including this replica, sorted by name. */
struct lease_members {
    const struct lease_member *v;

    /* Number of members. */
    size_t n;
    size_t self; /* Index of this replica in v. */
};

struct lease_table;

/* Returns an empty table, which the caller frees with lease_table_free(). */
struct lease_table *lease_table_new(void);
void lease_table_free(struct lease_table *c);
size_t lease_table_count(const struct lease_table *c);

/* Records that an attempt of `holder` failed, or that it declined the lease. Ends the lease if it
 * was granted to that holder for request `serial` or an earlier one. */
void lease_record_release(struct lease_table *c, mono_ms now, uint64_t key, struct str holder,
                          uint32_t serial);

/* Returns true if a replica released the lease in the last `within_ms` and no notification has been
 * logged since. */
bool lease_is_offered(const struct lease_table *c, mono_ms now, uint64_t key, int64_t within_ms);

/* Records that this replica failed slowly, so that `others` peers may try before it retries. */
void lease_yield(struct lease_table *c, mono_ms now, uint64_t key, uint32_t others);

/* Returns the time until which this replica yields: the last failure plus `gap_ms` for each peer
 * that has not failed since. Returns time zero if it does not yield. */
mono_ms lease_yield_until(const struct lease_table *c, uint64_t key, int64_t gap_ms);

/* Grants the lease for `for_ms` to the sender of request m. Returns false if another replica holds
 * it, or if the sender has already released this request. For the coordinator only. */
MUST_CHECK bool lease_grant(struct lease_table *c, mono_ms now, const struct lease_message *m,
                            int64_t for_ms);

/* Records the sender of a denial as the holder for the wait time in its message. The coordinator
 * calls this when a peer is sending without a grant. */
void lease_record_holder(struct lease_table *c, mono_ms now, const struct lease_message *busy);

/* Extends a lease that expired without a release by `for_ms`, at most once. Returns true if it did;
 * the caller must then probe the peers for an attempt in flight. */
MUST_CHECK bool lease_extend_for_probe(struct lease_table *c, mono_ms now, uint64_t key,
                                       int64_t for_ms);

/* Returns when the lease expires. A time that is not in the future means that it is free. */
mono_ms lease_granted_until(const struct lease_table *c, uint64_t key);

/* Discards the state of key because a local or received log entry has this timestamp. The lease
 * stays if its holder already had that entry when it made the request. */
void lease_record_logged(struct lease_table *c, uint64_t key, struct wire_time timestamp);

#endif
