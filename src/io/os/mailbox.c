/* Passes messages from any thread to an event loop. Implements mailboxes with a lock-free stack.
 *
 * - Senders push onto the stack. The reader detaches the whole stack and reverses it, which
 *   restores each sender's order.
 * - `count` is the number of accepted but undelivered messages. It is incremented before the push
 *   and decremented before delivery, so it never underflows. A post is accepted if the previous
 *   count is below the capacity.
 * - A sender wakes the loop after its push. The reader continues until the stack is empty, or wakes
 *   itself when its time slice ends. Every queued message therefore has a wake-up pending, if only
 *   a deferred one.
 * - Senders read `closed` after incrementing the count, and mailbox_close() drains until the count
 *   is zero. An accepted message is therefore never lost. */
#include "io/os/mailbox.h"

#include "base/mem.h"
#include "base/metric_global.h"
#include "io/os/clock_io.h"

#include <sched.h>
#include <stdatomic.h>

static struct metric_vec *delivered, *rejected, *queued;
METRIC_GLOBAL(COUNTER, delivered, "tocsin_mailbox_messages_total",
              "Messages delivered to a thread through its mailbox.", .vec_labels = "mailbox");
METRIC_GLOBAL(COUNTER, rejected, "tocsin_mailbox_rejected_total",
              "Messages rejected because a mailbox was full or closed.", .vec_labels = "mailbox");
METRIC_GLOBAL(GAUGE, queued, "tocsin_mailbox_queued",
              "Messages that were waiting when a thread last read its mailbox.",
              .vec_labels = "mailbox");

struct mailbox {
    struct loop_waker waker;
    bool is_delivering, is_freed; /* A message may free its mailbox. */
    _Atomic(struct mailbox_message *) stack;
    atomic_size_t count;
    atomic_uint posting_threads; /* Those that may still wake the loop for a delivered message. */
    atomic_bool closed;
    size_t capacity;
    struct mailbox_message *list; /* Messages detached from the stack, oldest first. */
    void (*deliver)(void *arg, struct mailbox_message *m);
    void *arg;
    struct counter *delivered, *rejected;
    struct gauge *queued;
};

/* Refills an empty list from the stack. Returns false if there are no messages. */
static bool refill_list(struct mailbox *mailbox)
{
    if (mailbox->list)
        return true;
    struct mailbox_message *stack =
        atomic_exchange_explicit(&mailbox->stack, NULL, memory_order_acquire);
    while (stack) {
        struct mailbox_message *next = stack->next;
        stack->next = mailbox->list;
        mailbox->list = stack;
        stack = next;
    }
    return mailbox->list != NULL;
}

static void deliver_one(struct mailbox *mailbox)
{
    struct mailbox_message *message = mailbox->list;
    mailbox->list = message->next;
    message->next = NULL;
    size_t before = atomic_fetch_sub_explicit(&mailbox->count, 1, memory_order_relaxed);
    ASSERT(before > 0);
    counter_add_shared(mailbox->delivered, 1);
    mailbox->deliver(mailbox->arg, message);
}

static void deliver_slice(struct mailbox *mailbox)
{
    int64_t slice_end_ns = clock_mono_ns() + (int64_t)MAILBOX_SLICE_MS * 1000000;
    gauge_set(mailbox->queued, (double)mailbox_count(mailbox));

    while (refill_list(mailbox)) {
        deliver_one(mailbox);
        if (atomic_load_explicit(&mailbox->closed, memory_order_relaxed))
            return; /* mailbox_close() has delivered the remaining messages. */

        /* Check after every message, because one message can carry thousands of alerts. */
        if (clock_mono_ns() >= slice_end_ns) {
            loop_wake(&mailbox->waker);
            return;
        }
    }
}

static void on_wake(void *arg)
{
    struct mailbox *mailbox = arg;
    mailbox->is_delivering = true;
    deliver_slice(mailbox);
    mailbox->is_delivering = false;
    if (mailbox->is_freed)
        mem_free(mailbox);
}

struct mailbox *mailbox_new(struct loop *loop, const char *name, size_t capacity,
                            void (*deliver)(void *arg, struct mailbox_message *message), void *arg)
{
    ASSERT(capacity > 0);
    struct mailbox *mailbox = MEM_NEW(struct mailbox);
    mailbox->waker = (struct loop_waker){ .run = on_wake, .arg = mailbox };
    loop_waker_add(loop, &mailbox->waker);
    mailbox->capacity = capacity;
    mailbox->deliver = deliver;
    mailbox->arg = arg;
    struct str label = str_c(name);
    mailbox->delivered = metric_vec_counter(delivered, &label);
    mailbox->rejected = metric_vec_counter(rejected, &label);
    mailbox->queued = metric_vec_gauge(queued, &label);
    return mailbox;
}

static bool reject_post(struct mailbox *mailbox, size_t n)
{
    atomic_fetch_sub_explicit(&mailbox->count, n, memory_order_seq_cst);
    counter_add_shared(mailbox->rejected, n);
    return false;
}

static bool post(struct mailbox *mailbox, const struct mailbox_batch *batch, size_t capacity,
                 void (*wake)(struct loop_waker *waker))
{
    size_t before = atomic_fetch_add_explicit(&mailbox->count, batch->n, memory_order_seq_cst);
    if (before >= capacity || atomic_load_explicit(&mailbox->closed, memory_order_seq_cst))
        return reject_post(mailbox, batch->n);
    atomic_fetch_add(&mailbox->posting_threads, 1);
    struct mailbox_message *head = atomic_load_explicit(&mailbox->stack, memory_order_relaxed);
    do {
        batch->oldest->next = head;
    } while (!atomic_compare_exchange_weak_explicit(&mailbox->stack, &head, batch->newest,
                                                    memory_order_release, memory_order_relaxed));
    wake(&mailbox->waker);
    atomic_fetch_sub(&mailbox->posting_threads, 1);
    return true;
}

bool mailbox_post(struct mailbox *mailbox, struct mailbox_message *message)
{
    return post(mailbox, &(struct mailbox_batch){ message, message, 1 }, mailbox->capacity,
                loop_wake);
}

bool mailbox_post_response(struct mailbox *mailbox, struct mailbox_message *message)
{
    return post(mailbox, &(struct mailbox_batch){ message, message, 1 }, SIZE_MAX, loop_wake);
}

bool mailbox_post_quietly(struct mailbox *mailbox, struct mailbox_message *message)
{
    return post(mailbox, &(struct mailbox_batch){ message, message, 1 }, SIZE_MAX,
                mailbox_count(mailbox) < MAILBOX_QUIET_MAX ? loop_wake_later : loop_wake);
}

void mailbox_batch_add(struct mailbox_batch *batch, struct mailbox_message *message)
{
    message->next = batch->newest;
    batch->newest = message;
    if (!batch->oldest)
        batch->oldest = message;
    batch->n++;
}

bool mailbox_post_batch(struct mailbox *mailbox, struct mailbox_batch *batch)
{
    if (batch->n > 0 && !post(mailbox, batch, SIZE_MAX, loop_wake))
        return false;
    *batch = (struct mailbox_batch){ 0 };
    return true;
}

size_t mailbox_count(const struct mailbox *mailbox)
{
    return atomic_load_explicit(&mailbox->count, memory_order_relaxed);
}

void mailbox_close(struct mailbox *mailbox)
{
    if (atomic_exchange_explicit(&mailbox->closed, true, memory_order_seq_cst))
        return;
    while (atomic_load_explicit(&mailbox->count, memory_order_seq_cst) > 0) {
        if (refill_list(mailbox))
            deliver_one(mailbox);
        else
            sched_yield(); /* A sender has incremented the count but has not pushed yet. */
    }
}

void mailbox_free(struct mailbox *mailbox)
{
    if (!mailbox)
        return;
    mailbox_close(mailbox);
    ASSERT(mailbox->list == NULL);
    while (atomic_load(&mailbox->posting_threads) > 0)
        sched_yield();
    loop_waker_remove(&mailbox->waker);
    mailbox->is_freed = true;
    if (!mailbox->is_delivering)
        mem_free(mailbox);
}
