/* Claims: whose turn it is to send what belongs to one log key (group, receiver, integration), among tocsin nodes.
 *
 * The rule: a claim may shorten a wait or prevent a double; it makes nobody later than upstream's own timetable, unless its
 * holder is seen to be alive and sending.
 *
 *   1  Each replica has a time of its own, upstream's: the flush's tick plus its position times the peer timeout, and after a
 *      failure of its own its back-off.
 *   2  The first tocsin node in the order of names is the lender of the turn. At its own time it asks nobody.
 *   3  Who stands behind it asks it for the turn, while it waits for its own time anyway. An answer lets it try at once, or says
 *      until when somebody is at it; silence holds nobody back when the own time has come.
 *   4  Before that is near, only who has heard of a failure asks: a turn that came to nothing is lent to whoever wants it.
 *      That is an attempt more: the one at its own time stays.
 *   5  Who has nothing to say asks nothing, and leaves nothing behind.
 *   6  A turn is lent for as long as the lender thinks that the receiver takes. Then it asks, and waits on only for who is still at it.
 *   7  An attempt that takes much longer than the receiver usually does counts as failed, though it may still succeed. A replica whose
 *      last one hung offers the turn to the others first.
 *      Who has kept the others waiting in vain stands behind them: else its retries, one upon the other, would leave them no turn.
 *   8  Whoever is asked and knows that it was said meanwhile sends the log entry.
 *   9  A process that was stopped hears the others before it says anything; a lender asks who is at it before it lends.
 *  10  All this lives in memory, delays but never cancels, and is no entry of the log.
 *
 * Here is what a node remembers of it under a key; who asks and who answers is in dispatch/notify/lease_protocol.c.
 *
 * Pure state machine. Thread: the alert thread only. Bounds: CLAIMS_MAX keys, the oldest goes first. */
#ifndef TOCSIN_DISPATCH_NFLOG_LEASE_H
#define TOCSIN_DISPATCH_NFLOG_LEASE_H

#include "base/clock.h"
#include "base/str.h"
#include "dispatch/nflog/lease_message.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define CLAIMS_MAX     65536
#define CLAIM_BOUND_MS 60000 /* nothing is remembered for longer */

/* The mesh as the alert thread knows it: members that are not dead or left, self included, sorted by name. */
struct claim_member {
    struct str name;
    bool claims; /* takes part: a tocsin node */
    bool
        absent; /* one that takes part and failed a short time ago: it may only pause, and is still asked */
};
struct claim_members {
    const struct claim_member *v;
    size_t n;
    size_t self; /* index of this node */
};

struct claims;
struct claims *claims_new(void);
void claims_free(struct claims *c);
size_t claims_count(const struct claims *c);

/* An attempt of `holder` came to nothing, or it does not want its turn. What was lent to it for this question, or one before, is
 * free again. */
void claims_failed(struct claims *c, mono_ms now, uint64_t key, struct str holder, uint32_t serial);
/* Has anybody failed in the last `within_ms`, and nobody said it since? */
bool claims_offered(const struct claims *c, mono_ms now, uint64_t key, int64_t within_ms);

/* That failure was this node's, and slow: each of so many others may try before it does again. */
void claims_step_back(struct claims *c, mono_ms now, uint64_t key, uint32_t others);
/* Until when it stands back: from the last failure, `gap_ms` for each that has not failed since. */
mono_ms claims_stands_back_until(const struct claims *c, uint64_t key, int64_t gap_ms);

/* The lender lends its turn, in answer to the question m. False: it is somebody else's at present, or the question is older than
 * the failure that followed it. */
MUST_CHECK bool claims_lend(struct claims *c, mono_ms now, const struct claim_message *m,
                            int64_t for_ms);
/* The lender hears that somebody is at it without having asked: as if it had lent its turn. */
void claims_taken(struct claims *c, mono_ms now, const struct claim_message *busy);
/* A loan that has run out without a word lasts `for_ms` more, once. True: the caller asks who is at it. */
MUST_CHECK bool claims_recall(struct claims *c, mono_ms now, uint64_t key, int64_t for_ms);
/* Until when it is lent; `now` or before: it is not. */
mono_ms claims_lent_until(const struct claims *c, uint64_t key);

/* An entry of this time was logged, by us or by a peer: all is over, unless whoever has the turn knew the entry when it asked. */
void claims_logged(struct claims *c, uint64_t key, struct wire_time timestamp);

#endif
