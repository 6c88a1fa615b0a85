/* Passes messages from any thread to an event loop. Implements mailboxes with a lock-free stack.
 *
 * - Senders push onto the stack. The reader detaches the whole stack and reverses it, which
 *   restores each sender's order.
 * - `count` is the number of accepted but undelivered messages. It is incremented before the push
 *   and decremented before delivery, so it never underflows. A post is accepted if the previous
 *   count is below the capacity.
 * - A sender that pushes onto an empty stack wakes the loop. The reader continues until the stack
 *   is empty, or wakes itself when its time slice ends. Every queued message therefore has a
 *   wake-up pending.
 * - Senders read `closed` after incrementing the count, and mailbox_close() drains until the count
 *   is zero. An accepted message is therefore never lost. */
#include "io/os/mailbox.h"

#include "base/mem.h"
#include "base/metric_global.h"
#include "io/os/clock_io.h"

#include <sched.h>
#include <stdatomic.h>
#include <uv.h>

static struct metric_vec *delivered, *rejected, *queued;
METRIC_GLOBAL(COUNTER, delivered, "tocsin_mailbox_messages_total",
              "Messages delivered to a thread through its mailbox.", .vec_labels = "mailbox");
METRIC_GLOBAL(COUNTER, rejected, "tocsin_mailbox_rejected_total",
              "Messages rejected because a mailbox was full or closed.", .vec_labels = "mailbox");
METRIC_GLOBAL(GAUGE, queued, "tocsin_mailbox_queued",
              "Messages that were waiting when a thread last read its mailbox.",
              .vec_labels = "mailbox");

struct mailbox {
    uv_async_t wake; /* Closing this handle frees the mailbox. */
    _Atomic(struct mailbox_message *) stack;
    atomic_size_t count;
    atomic_bool closed;
    size_t capacity;
    struct mailbox_message *list; /* Messages detached from the stack, oldest first. */
    void (*deliver)(void *arg, struct mailbox_message *m);
    void *arg;
    struct counter *delivered, *rejected;
    struct gauge *queued;
    struct loop *loop;
};

/* Refills an empty list from the stack. Returns false if there are no messages. */
static bool refill_list(struct mailbox *mb)
{
    if (mb->list)
        return true;
    struct mailbox_message *stack =
        atomic_exchange_explicit(&mb->stack, NULL, memory_order_acquire);
    while (stack) {
        struct mailbox_message *next = stack->next;
        stack->next = mb->list;
        mb->list = stack;
        stack = next;
    }
    return mb->list != NULL;
}

static void deliver_one(struct mailbox *mb)
{
    struct mailbox_message *m = mb->list;
    mb->list = m->next;
    m->next = NULL;
    size_t before = atomic_fetch_sub_explicit(&mb->count, 1, memory_order_relaxed);
    ASSERT(before > 0);
    counter_add_shared(mb->delivered, 1);
    mb->deliver(mb->arg, m);
}

static void on_wake(uv_async_t *h)
{
    struct mailbox *mb = h->data;
    loop_iteration_begin(mb->loop);
    int64_t end = clock_mono_ns() + (int64_t)MAILBOX_SLICE_MS * 1000000;
    gauge_set(mb->queued, (double)mailbox_count(mb));

    while (refill_list(mb)) {
        deliver_one(mb);
        if (atomic_load_explicit(&mb->closed, memory_order_relaxed))
            return; /* mailbox_close() has delivered the remaining messages. */

        /* Check after every message, because one message can carry thousands of alerts. */
        if (clock_mono_ns() >= end) {
            uv_async_send(&mb->wake);
            return;
        }
    }
}

struct mailbox *mailbox_new(struct loop *l, const char *name, size_t capacity,
                            void (*deliver)(void *arg, struct mailbox_message *m), void *arg)
{
    ASSERT(capacity > 0);
    struct mailbox *mb = MEM_NEW(struct mailbox);
    int rc = uv_async_init(loop_uv(l), &mb->wake, on_wake);
    ASSERT(rc == 0);
    mb->wake.data = mb;
    mb->capacity = capacity;
    mb->deliver = deliver;
    mb->arg = arg;
    mb->loop = l;
    struct str label = str_c(name);
    mb->delivered = metric_vec_counter(delivered, &label);
    mb->rejected = metric_vec_counter(rejected, &label);
    mb->queued = metric_vec_gauge(queued, &label);
    return mb;
}

static bool reject_post(struct mailbox *mb, size_t n)
{
    atomic_fetch_sub_explicit(&mb->count, n, memory_order_seq_cst);
    counter_add_shared(mb->rejected, n);
    return false;
}

static bool post(struct mailbox *mb, const struct mailbox_batch *b, size_t capacity)
{
    size_t before = atomic_fetch_add_explicit(&mb->count, b->n, memory_order_seq_cst);
    if (before >= capacity || atomic_load_explicit(&mb->closed, memory_order_seq_cst))
        return reject_post(mb, b->n);
    struct mailbox_message *head = atomic_load_explicit(&mb->stack, memory_order_relaxed);
    do {
        b->oldest->next = head;
    } while (!atomic_compare_exchange_weak_explicit(&mb->stack, &head, b->newest,
                                                    memory_order_release, memory_order_relaxed));
    if (!head)
        uv_async_send(&mb->wake);
    return true;
}

bool mailbox_post(struct mailbox *mb, struct mailbox_message *m)
{
    return post(mb, &(struct mailbox_batch){ m, m, 1 }, mb->capacity);
}

bool mailbox_post_response(struct mailbox *mb, struct mailbox_message *m)
{
    return post(mb, &(struct mailbox_batch){ m, m, 1 }, SIZE_MAX);
}

void mailbox_batch_add(struct mailbox_batch *b, struct mailbox_message *m)
{
    m->next = b->newest;
    b->newest = m;
    if (!b->oldest)
        b->oldest = m;
    b->n++;
}

bool mailbox_post_batch(struct mailbox *mb, struct mailbox_batch *b)
{
    if (b->n > 0 && !post(mb, b, SIZE_MAX))
        return false;
    *b = (struct mailbox_batch){ 0 };
    return true;
}

size_t mailbox_count(const struct mailbox *mb)
{
    return atomic_load_explicit(&mb->count, memory_order_relaxed);
}

void mailbox_close(struct mailbox *mb)
{
    if (atomic_exchange_explicit(&mb->closed, true, memory_order_seq_cst))
        return;
    while (atomic_load_explicit(&mb->count, memory_order_seq_cst) > 0) {
        if (refill_list(mb))
            deliver_one(mb);
        else
            sched_yield(); /* A sender has incremented the count but has not pushed yet. */
    }
}

static void wake_closed(uv_handle_t *h)
{
    mem_free(h->data);
}

void mailbox_free(struct mailbox *mb)
{
    if (!mb)
        return;
    mailbox_close(mb);
    ASSERT(mb->list == NULL);
    uv_close((uv_handle_t *)&mb->wake, wake_closed);
}
