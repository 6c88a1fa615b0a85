#include "rules/notifier/notifier.h"

#include "base/mem.h"

static struct forward_text *take_first(struct forward_queue *q)
{
    ASSERT(q->n > 0);
    struct forward_text *t = q->v[q->first];
    q->first = (q->first + 1) % q->room;
    q->n--;
    return t;
}

static void make_room(struct forward_queue *q, size_t n)
{
    if (n <= q->room)
        return;
    size_t room = mem_grow(q->room, n);
    struct forward_text **v = mem_alloc_array(room, sizeof(struct forward_text *));
    for (size_t i = 0; i < q->n; i++)
        v[i] = q->v[(q->first + i) % q->room];
    mem_free(q->v);
    q->v = v;
    q->first = 0;
    q->room = room;
}

size_t forward_queue_add(struct forward_queue *q, struct forward_text *const *texts, size_t n)
{
    size_t dropped = n > q->capacity ? n - q->capacity : 0;
    texts += dropped;
    n -= dropped;
    for (; q->n + n > q->capacity; dropped++)
        forward_text_release(take_first(q));
    make_room(q, q->n + n);
    for (size_t i = 0; i < n; i++) {
        texts[i]->refs++;
        q->v[(q->first + q->n++) % q->room] = texts[i];
    }
    ASSERT(q->n <= q->capacity && q->n <= q->room);
    return dropped;
}

size_t forward_queue_take(struct forward_queue *q, size_t most, struct buf *body)
{
    size_t n = q->n < most ? q->n : most;
    buf_byte(body, '[');
    for (size_t i = 0; i < n; i++) {
        struct forward_text *t = take_first(q);
        if (i)
            buf_byte(body, ',');
        buf_append(body, t->p, t->n);
        forward_text_release(t);
    }
    buf_byte(body, ']');
    return n;
}

void forward_queue_deinit(struct forward_queue *q)
{
    while (q->n)
        forward_text_release(take_first(q));
    mem_free(q->v);
    *q = (struct forward_queue){ .capacity = q->capacity };
}
