/* Implements the timer queue as a binary min-heap, ordered by deadline and then by arming order.
 *
 * No entry is earlier than its parent. Each entry stores its position, so disarming takes
 * logarithmic time: entries[i]->at is i + 1, and an entry outside the heap has at == 0. */
#include "base/heap.h"

#include "base/mem.h"

void timer_heap_deinit(struct timer_heap *heap)
{
    for (size_t i = 0; i < heap->count; i++)
        heap->entries[i]->at = 0;
    mem_free(heap->entries);
    *heap = (struct timer_heap){ 0 };
}

static bool earlier(const struct timer_entry *a, const struct timer_entry *b)
{
    return a->deadline.ms != b->deadline.ms ? a->deadline.ms < b->deadline.ms : a->order < b->order;
}

static void set_entry(struct timer_heap *heap, size_t i, struct timer_entry *timer)
{
    heap->entries[i] = timer;
    timer->at = i + 1;
}

static void sift_up(struct timer_heap *heap, size_t i)
{
    struct timer_entry *timer = heap->entries[i];
    for (; i > 0; i = (i - 1) / 2) {
        struct timer_entry *parent = heap->entries[(i - 1) / 2];
        if (!earlier(timer, parent))
            break;
        set_entry(heap, i, parent);
    }
    set_entry(heap, i, timer);
}

static void sift_down(struct timer_heap *heap, size_t i)
{
    struct timer_entry *timer = heap->entries[i];
    for (;;) {
        size_t child = 2 * i + 1;
        if (child >= heap->count)
            break;
        if (child + 1 < heap->count && earlier(heap->entries[child + 1], heap->entries[child]))
            child++;
        if (!earlier(heap->entries[child], timer))
            break;
        set_entry(heap, i, heap->entries[child]);
        i = child;
    }

    set_entry(heap, i, timer);
}

void timer_arm(struct timer_heap *heap, struct timer_entry *timer, mono_ms deadline)
{
    timer->deadline = deadline;
    timer->order = heap->next_order++;

    if (timer_is_armed(timer)) {
        size_t i = timer->at - 1;
        ASSERT(i < heap->count && heap->entries[i] == timer); /* The timer must be in this heap. */
        sift_up(heap, i);
        sift_down(heap, timer->at - 1);
        return;
    }

    MEM_RESERVE(heap->entries, heap->capacity, heap->count + 1);
    set_entry(heap, heap->count, timer);
    heap->count++;
    sift_up(heap, heap->count - 1);
}

void timer_disarm(struct timer_heap *heap, struct timer_entry *timer)
{
    if (!timer_is_armed(timer))
        return;

    size_t i = timer->at - 1;
    ASSERT(i < heap->count && heap->entries[i] == timer);
    timer->at = 0;

    /* Fill the gap with the last entry, which may have to move in either direction. */
    struct timer_entry *last = heap->entries[--heap->count];
    if (last == timer)
        return;
    set_entry(heap, i, last);
    sift_up(heap, i);
    sift_down(heap, last->at - 1);
}

mono_ms timer_next(const struct timer_heap *heap)
{
    return heap->count ? heap->entries[0]->deadline : MONO_NEVER;
}

struct timer_entry *timer_pop(struct timer_heap *heap, mono_ms now)
{
    if (heap->count == 0 || mono_before(now, heap->entries[0]->deadline))
        return NULL;
    struct timer_entry *timer = heap->entries[0];
    timer_disarm(heap, timer);
    return timer;
}
