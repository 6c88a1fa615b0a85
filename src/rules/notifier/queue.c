/* The bounded queue of encoded alerts for one Alertmanager. It is a ring buffer that grows on
 * demand and drops its oldest alerts when it is full. */
#include "rules/notifier/notifier.h"

#include "base/mem.h"

static struct notifier_alert *pop_oldest(struct notifier_queue *q)
{
    ASSERT(q->n > 0);
    struct notifier_alert *t = q->v[q->first];
    q->first = (q->first + 1) % q->room;
    q->n--;
    return t;
}

/* Grows the ring to at least n slots and moves the oldest alert to slot 0. */
static void reserve_slots(struct notifier_queue *q, size_t n)
{
    if (n <= q->room)
        return;

    size_t room = mem_grow(q->room, n);
    struct notifier_alert **v = mem_alloc_array(room, sizeof(struct notifier_alert *));
    for (size_t i = 0; i < q->n; i++)
        v[i] = q->v[(q->first + i) % q->room];

    mem_free(q->v);
    q->v = v;
    q->first = 0;
    q->room = room;
}

size_t notifier_queue_add(struct notifier_queue *q, struct notifier_alert *const *texts, size_t n)
{
    /* If the new alerts alone exceed the capacity, only the last of them are kept. */
    size_t dropped = n > q->capacity ? n - q->capacity : 0;
    texts += dropped;
    n -= dropped;
    for (; q->n + n > q->capacity; dropped++)
        notifier_alert_release(pop_oldest(q));

    reserve_slots(q, q->n + n);
    for (size_t i = 0; i < n; i++) {
        texts[i]->refs++;
        q->v[(q->first + q->n++) % q->room] = texts[i];
    }
    ASSERT(q->n <= q->capacity && q->n <= q->room);
    return dropped;
}

size_t notifier_queue_pop_batch(struct notifier_queue *q, size_t most, struct buf *body)
{
    size_t n = q->n < most ? q->n : most;

    buf_byte(body, '[');
    for (size_t i = 0; i < n; i++) {
        struct notifier_alert *t = pop_oldest(q);
        if (i)
            buf_byte(body, ',');
        buf_append(body, t->p, t->n);
        notifier_alert_release(t);
    }
    buf_byte(body, ']');
    return n;
}

void notifier_queue_deinit(struct notifier_queue *q)
{
    while (q->n)
        notifier_alert_release(pop_oldest(q));
    mem_free(q->v);
    *q = (struct notifier_queue){ .capacity = q->capacity };
}
