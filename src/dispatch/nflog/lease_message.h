/* Messages of the send lease protocol (lease.h) and their encoding (docs/formats/leases.md).
 *
 * Messages travel in batches from one sender. The sender's name appears once per batch, so each of
 * thousands of groups with a failing receiver costs only a few bytes. The functions may be called
 * on any thread. */
#ifndef TOCSIN_DISPATCH_NFLOG_LEASE_MESSAGE_H
#define TOCSIN_DISPATCH_NFLOG_LEASE_MESSAGE_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LEASE_NAME_MAX 255 /* Maximum length of a member name in bytes. */

/* Maximum batch size, chosen to fit one packet including the gossip framing. */
#define LEASE_BYTES_MAX 1200

/* Maximum wait_ms of a denial. */
#define LEASE_WAIT_MAX   60000
#define LEASE_GOSSIP_KEY "tocsin.claim"

enum lease_kind {
    /* Broadcast when an attempt of the sender failed or the sender declines the lease. */
    LEASE_RELEASE = 1,
    /* Asks the coordinator for a released lease, before the sender's scheduled time. */
    LEASE_REQUEST_EARLY = 2,
    /* Broadcast when the sender's scheduled time is near, or by a coordinator that probes for
     * attempts in flight. */
    LEASE_REQUEST = 3,
    LEASE_GRANT = 4, /* The coordinator allows the requester to send now. */
    /* The sender has an attempt in flight or has granted the lease to another replica. */
    LEASE_DENY = 5,
};
struct lease_message {
    enum lease_kind kind;
    uint64_t key;      /* Result of lease_key(). */
    struct str holder; /* Name of the sender. */

    /* Serial number of the request. In a release, the sender's last request for this key, or 0. */
    uint32_t serial;

    /* In a denial, the longest time to wait before the next request. At most LEASE_WAIT_MAX. */
    uint32_t wait_ms;

    /* In a request, the timestamp of the sender's log entry, or WIRE_TIME_ZERO if it has none. */
    struct wire_time seen;
};

/* Returns the 64-bit FNV-1a hash of a notification log key. All replicas compute the same value. */
uint64_t lease_key(struct str nflog_key);

/* A batch that is being encoded. A zero-initialized batch is empty. */
struct lease_batch {
    struct buf bytes;
};

/* Appends m. Returns false if the batch is full; the caller then sends it, resets it and adds m
 * again. All messages of a batch must have the same holder. */
MUST_CHECK bool lease_batch_add(struct lease_batch *b, const struct lease_message *m);
void lease_batch_reset(struct lease_batch *b);
void lease_batch_deinit(struct lease_batch *b);

/* Iterates over a batch. After lease_reader_next() has returned false, `failed` is true if the rest
 * of the batch was malformed. The decoded messages point into the input. */
struct lease_reader {
    struct str rest, holder;
    bool failed;
};

/* Maximum number of messages in a batch. Kind, key and serial take at least ten bytes. */
#define LEASE_BATCH_MAX (LEASE_BYTES_MAX / 10)
void lease_reader_init(struct lease_reader *r, struct str bytes);
MUST_CHECK bool lease_reader_next(struct lease_reader *r, struct lease_message *m);

#endif
