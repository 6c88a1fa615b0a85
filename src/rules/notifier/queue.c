/* The bounded queue of encoded alerts for one Alertmanager. It is a ring buffer that grows on
 * demand and drops its oldest alerts when it is full. */
#include "rules/notifier/notifier.h"

#include "base/mem.h"
#include "base/minmax.h"

static struct notifier_alert *pop_oldest(struct notifier_queue *queue)
{
    ASSERT(queue->n > 0);
    struct notifier_alert *encoded = queue->v[queue->first];
    queue->first = (queue->first + 1) % queue->room;
    queue->n--;
    return encoded;
}

/* Grows the ring to at least n slots and moves the oldest alert to slot 0. */
static void reserve_slots(struct notifier_queue *queue, size_t n)
{
    if (n <= queue->room)
        return;

    size_t room = mem_grow(queue->room, n);
    struct notifier_alert **v = mem_alloc_array(room, sizeof(struct notifier_alert *));
    for (size_t i = 0; i < queue->n; i++)
        v[i] = queue->v[(queue->first + i) % queue->room];

    mem_free(queue->v);
    queue->v = v;
    queue->first = 0;
    queue->room = room;
}

size_t notifier_queue_add(struct notifier_queue *queue, struct notifier_alert *const *texts,
                          size_t n)
{
    /* If the new alerts alone exceed the capacity, only the last of them are kept. */
    size_t dropped = n > queue->capacity ? n - queue->capacity : 0;
    texts += dropped;
    n -= dropped;
    for (; queue->n + n > queue->capacity; dropped++)
        notifier_alert_release(pop_oldest(queue));

    reserve_slots(queue, queue->n + n);
    for (size_t i = 0; i < n; i++) {
        texts[i]->refs++;
        queue->v[(queue->first + queue->n++) % queue->room] = texts[i];
    }
    ASSERT(queue->n <= queue->capacity && queue->n <= queue->room);
    return dropped;
}

size_t notifier_queue_pop_batch(struct notifier_queue *queue, size_t most, struct buf *body)
{
    size_t n = min_size(queue->n, most);

    buf_byte(body, '[');
    for (size_t i = 0; i < n; i++) {
        struct notifier_alert *encoded = pop_oldest(queue);
        if (i)
            buf_byte(body, ',');
        buf_append(body, encoded->p, encoded->n);
        notifier_alert_release(encoded);
    }
    buf_byte(body, ']');
    return n;
}

void notifier_queue_deinit(struct notifier_queue *queue)
{
    while (queue->n)
        notifier_alert_release(pop_oldest(queue));
    mem_free(queue->v);
    *queue = (struct notifier_queue){ .capacity = queue->capacity };
}
