/* A queue of messages that are disseminated by piggybacking (SWIM, section 4.1).
 *
 * A message stays queued until it has been transmitted a given number of times in total, to any
 * peers. Messages are ranked for transmission: fewest transmissions first, then the longest, then
 * the newest. A message may have a subject, which is the name of the node that it describes. The
 * queue holds at most one message per subject.
 *
 * A zero-initialized queue is empty. The queue owns its items and has no size limit of its own, so
 * the caller must prune it. It must be used by one thread only. */
#ifndef TOCSIN_GOSSIP_QUEUE_INT_H
#define TOCSIN_GOSSIP_QUEUE_INT_H

#include "base/map.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct queue_item {
    uint32_t transmits;
    uint64_t serial;    /* higher for a message that was queued later */
    struct str subject; /* empty if there is none */
    struct str bytes;
};

struct queue {
    struct queue_item **items; /* sorted by rank; the last item is the next to be transmitted */
    size_t count, capacity;
    size_t bytes; /* total length of the messages */
    struct map by_subject;
    uint64_t last_serial;
};

/* Frees all messages and leaves the queue empty. */
void queue_deinit(struct queue *queue);

/* Queues a copy of a message, in place of any message with the same non-empty subject. The returned
 * item is valid until it leaves the queue. */
struct queue_item *queue_put(struct queue *queue, struct str subject, struct str bytes);

/* Returns whether a message with this subject is queued. */
bool queue_has(const struct queue *queue, struct str subject);

/* Removes the message with this subject, if there is one. */
void queue_cancel(struct queue *queue, struct str subject);

/* Selects up to `max` messages for one packet, in order of rank, and returns their number.
 *
 * Each message needs its length plus overhead_bytes, which is subtracted from *room_bytes. A
 * message that does not fit is passed over. The queue does not change: the caller reports each
 * transmission with queue_sent(). */
size_t queue_select(const struct queue *queue, size_t *room_bytes, size_t overhead_bytes,
                    struct queue_item **selected, size_t max);

/* Counts one transmission of a queued item. Frees the item if it has now been transmitted `limit`
 * times. Other items stay valid. */
void queue_sent(struct queue *queue, struct queue_item *item, uint32_t limit);

/* Removes all but the `keep` messages of highest rank, and returns the number removed. */
size_t queue_prune(struct queue *queue, size_t keep);

#endif
