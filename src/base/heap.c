/* Implements the priority queue as a binary min-heap, ordered by key and then by insertion.
 *
 * No entry is earlier than its parent. Each entry stores its position, so removal takes
 * logarithmic time: entries[i]->at is i + 1, and an entry outside the heap has at == 0. */
#include "base/heap.h"

#include "base/mem.h"

void heap_deinit(struct heap *heap)
{
    for (size_t i = 0; i < heap->count; i++)
        heap->entries[i]->at = 0;
    mem_free(heap->entries);
    *heap = (struct heap){ 0 };
}

static bool earlier(const struct heap_entry *a, const struct heap_entry *b)
{
    return a->key != b->key ? a->key < b->key : a->order < b->order;
}

static void set_entry(struct heap *heap, size_t i, struct heap_entry *entry)
{
    heap->entries[i] = entry;
    entry->at = i + 1;
}

static void sift_up(struct heap *heap, size_t i)
{
    struct heap_entry *entry = heap->entries[i];
    for (; i > 0; i = (i - 1) / 2) {
        struct heap_entry *parent = heap->entries[(i - 1) / 2];
        if (!earlier(entry, parent))
            break;
        set_entry(heap, i, parent);
    }
    set_entry(heap, i, entry);
}

static void sift_down(struct heap *heap, size_t i)
{
    struct heap_entry *entry = heap->entries[i];
    for (;;) {
        size_t child = 2 * i + 1;
        if (child >= heap->count)
            break;
        if (child + 1 < heap->count && earlier(heap->entries[child + 1], heap->entries[child]))
            child++;
        if (!earlier(heap->entries[child], entry))
            break;
        set_entry(heap, i, heap->entries[child]);
        i = child;
    }

    set_entry(heap, i, entry);
}

void heap_put(struct heap *heap, struct heap_entry *entry, int64_t key)
{
    entry->key = key;
    entry->order = heap->next_order++;

    if (entry->at != 0) {
        size_t i = entry->at - 1;
        ASSERT(i < heap->count && heap->entries[i] == entry); /* The entry must be in this heap. */
        sift_up(heap, i);
        sift_down(heap, entry->at - 1);
        return;
    }

    MEM_RESERVE(heap->entries, heap->capacity, heap->count + 1);
    set_entry(heap, heap->count, entry);
    heap->count++;
    sift_up(heap, heap->count - 1);
}

void heap_remove(struct heap *heap, struct heap_entry *entry)
{
    if (entry->at == 0)
        return;

    size_t i = entry->at - 1;
    ASSERT(i < heap->count && heap->entries[i] == entry);
    entry->at = 0;

    /* Fill the gap with the last entry, which may have to move in either direction. */
    struct heap_entry *last = heap->entries[--heap->count];
    if (last == entry)
        return;
    set_entry(heap, i, last);
    sift_up(heap, i);
    sift_down(heap, last->at - 1);
}

int64_t heap_min_key(const struct heap *heap)
{
    return heap->count ? heap->entries[0]->key : INT64_MAX;
}

struct heap_entry *heap_pop(struct heap *heap, int64_t key_max)
{
    if (heap->count == 0 || heap_min_key(heap) > key_max)
        return NULL;
    struct heap_entry *entry = heap->entries[0];
    heap_remove(heap, entry);
    return entry;
}

/* ---- Timers ---- */

void timer_heap_deinit(struct timer_heap *heap)
{
    heap_deinit(&heap->queue);
}

void timer_arm(struct timer_heap *heap, struct timer_entry *timer, mono_ms deadline)
{
    heap_put(&heap->queue, &timer->queued, deadline.ms);
}

void timer_disarm(struct timer_heap *heap, struct timer_entry *timer)
{
    heap_remove(&heap->queue, &timer->queued);
}

mono_ms timer_next(const struct timer_heap *heap)
{
    return (mono_ms){ heap_min_key(&heap->queue) };
}

static bool any_below(const struct heap *heap, size_t i, mono_ms until,
                      bool (*test)(struct timer_entry *timer))
{
    return i < heap->count && heap->entries[i]->key <= until.ms &&
           (test(container_of(heap->entries[i], struct timer_entry, queued)) ||
            any_below(heap, 2 * i + 1, until, test) || any_below(heap, 2 * i + 2, until, test));
}

bool timer_any(const struct timer_heap *heap, mono_ms until,
               bool (*test)(struct timer_entry *timer))
{
    return any_below(&heap->queue, 0, until, test);
}

struct timer_entry *timer_pop(struct timer_heap *heap, mono_ms now)
{
    struct heap_entry *entry = heap_pop(&heap->queue, now.ms);
    return entry ? container_of(entry, struct timer_entry, queued) : NULL;
}
