/* What replicas say to each other about turns (lease.h), and its bytes (docs/formats/leases.md). Messages travel in batches
 * of one sender, so that ten thousand groups whose receiver is down cost a few bytes each and not a name each.
 *
 * Thread: any. Bounds: CLAIM_BYTES_MAX a batch. */
#ifndef TOCSIN_DISPATCH_NFLOG_LEASE_MESSAGE_H
#define TOCSIN_DISPATCH_NFLOG_LEASE_MESSAGE_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CLAIM_NAME_MAX  255  /* bytes of a member's name */
#define CLAIM_BYTES_MAX 1200 /* of one batch: with what the mesh puts around it, one packet */
#define CLAIM_WAIT_MAX  60000
#define CLAIMS_MESH_KEY "tocsin.claim"

enum claim_kind {
    CLAIM_FAIL =
        1, /* an attempt of the sender came to nothing, or it does not want its turn; to all */
    CLAIM_ASK =
        2, /* the sender's own time has not come: may it have the turn that came to nothing? To the lender */
    CLAIM_DUE =
        3, /* the sender's own time is near, or it is a lender that was away: is anybody at it? To all */
    CLAIM_YES = 4,  /* the lender's answer to the one who asked: it may try now */
    CLAIM_BUSY = 5, /* the answer of who is trying, or has lent its turn to somebody else */
};
struct claim_message {
    enum claim_kind kind;
    uint64_t key;      /* claim_key() */
    struct str holder; /* who says it */
    uint32_t
        serial; /* of the question; CLAIM_FAIL: the last one that the sender asked under the key, or 0 */
    uint32_t wait_ms; /* CLAIM_BUSY: ask again then at the latest; at most CLAIM_WAIT_MAX */
    struct wire_time
        seen; /* CLAIM_ASK, CLAIM_DUE: timestamp of the log entry that the sender has; WIRE_TIME_ZERO: none */
};
uint64_t claim_key(struct str nflog_key);

/* A batch that is being written. Zero-initialised is empty. */
struct claim_batch {
    struct buf bytes;
};
/* False if it has no room: send it, reset it, and add again. All of one batch have the same holder. */
MUST_CHECK bool claim_batch_add(struct claim_batch *b, const struct claim_message *m);
void claim_batch_reset(struct claim_batch *b);
void claim_batch_deinit(struct claim_batch *b);

/* Walks a batch: for (claim_reader_init(&r, bytes); claim_reader_next(&r, &m);) ...; then r.failed says that the rest could
 * not be read. Messages borrow the bytes. */
struct claim_reader {
    struct str rest, holder;
    bool failed;
};
#define CLAIM_BATCH_MAX                                                                            \
    (CLAIM_BYTES_MAX / 10) /* messages of one batch: kind, key and serial are ten bytes */
void claim_reader_init(struct claim_reader *r, struct str bytes);
MUST_CHECK bool claim_reader_next(struct claim_reader *r, struct claim_message *m);

#endif
