/* A mailbox is a bounded message queue with many senders and one reader, which runs on an event
 * loop.
 *
 * The sender embeds struct mailbox_message as the first member of its message, and a successful
 * post transfers ownership. A full mailbox rejects the message and counts the rejection. Each
 * sender's messages are delivered in order. After MAILBOX_SLICE_MS of deliveries, the loop handles
 * its other events.
 *
 * Any thread may post or read the count. The other mailbox functions must be called on the loop's
 * thread. */
#ifndef TOCSIN_IO_OS_MAILBOX_H
#define TOCSIN_IO_OS_MAILBOX_H

#include "io/os/loop.h"

#include <stdbool.h>
#include <stddef.h>

/* A slice takes 10 ms of real time if the thread shares its core with four others. */
#define MAILBOX_SLICE_MS 2

struct mailbox_message {
    struct mailbox_message *next;
};
struct mailbox;

/* A batch of messages that is posted with a single wake-up of the reader. Initialize it to zero. */
struct mailbox_batch {
    struct mailbox_message *newest, *oldest;
    size_t n;
};
void mailbox_batch_add(struct mailbox_batch *batch, struct mailbox_message *message);

/* Creates a mailbox for up to capacity messages. deliver receives ownership of each message. name
 * is copied and labels the tocsin_mailbox_* metrics. */
struct mailbox *mailbox_new(struct loop *loop, const char *name, size_t capacity,
                            void (*deliver)(void *arg, struct mailbox_message *message), void *arg);

/* Rejects all further posts and delivers the queued messages before returning. */
void mailbox_close(struct mailbox *mailbox);

/* Closes and frees the mailbox. No thread may post any more. mailbox may be NULL. */
void mailbox_free(struct mailbox *mailbox);

/* Queues the message. Returns false if the mailbox is full or closed; the caller then still owns
 * it. */
MUST_CHECK bool mailbox_post(struct mailbox *mailbox, struct mailbox_message *message);

/* Queues a response regardless of the capacity, because the number of accepted requests bounds the
 * responses. Returns false only if the mailbox is closed. */
MUST_CHECK bool mailbox_post_response(struct mailbox *mailbox, struct mailbox_message *message);

/* Like mailbox_post_response(), but uses loop_wake_later() while fewer than MAILBOX_QUIET_MAX
 * messages wait. */
constexpr size_t MAILBOX_QUIET_MAX = 128;
MUST_CHECK bool mailbox_post_quietly(struct mailbox *mailbox, struct mailbox_message *message);

/* Queues a batch of responses and empties it. Returns false only if the mailbox is closed; the
 * caller then still owns the messages, linked newest first. */
MUST_CHECK bool mailbox_post_batch(struct mailbox *mailbox, struct mailbox_batch *batch);

/* Returns the number of queued messages. Other threads can change it at any time. */
size_t mailbox_count(const struct mailbox *mailbox);

#endif
