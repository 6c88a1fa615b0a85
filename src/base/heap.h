/* A priority queue with integer keys, and a queue of timers that is built on it.
 *
 * The caller embeds a zeroed entry in its own object; a heap does not own entries. Entries with
 * equal keys leave in the order in which they were put in, which keeps simulations deterministic.
 * A zeroed heap is empty. A heap must be used by one thread at a time. */
#ifndef TOCSIN_BASE_HEAP_H
#define TOCSIN_BASE_HEAP_H

#include "base/clock.h"

#include <stddef.h>
#include <stdint.h>

struct heap_entry {
    int64_t key;
    uint64_t order; /* Sequence number that breaks ties between equal keys. */
    size_t at;      /* Index in the heap plus 1, or 0 if the entry is in no heap. */
};

struct heap {
    struct heap_entry **entries;
    size_t count, capacity;
    uint64_t next_order;
};

/* Removes all entries and frees the heap's array. */
void heap_deinit(struct heap *heap);

/* Inserts an entry, or changes the key of one that is already in this heap. */
void heap_put(struct heap *heap, struct heap_entry *entry, int64_t key);

/* Removes an entry. Does nothing if it is in no heap. */
void heap_remove(struct heap *heap, struct heap_entry *entry);

/* Returns the smallest key, or INT64_MAX if the heap is empty. */
int64_t heap_min_key(const struct heap *heap);

/* Removes and returns the entry with the smallest key. Returns NULL if the heap is empty or that
 * key is greater than key_max. */
struct heap_entry *heap_pop(struct heap *heap, int64_t key_max);

/* ---- Timers, whose keys are deadlines on the monotonic clock ---- */

struct timer_entry {
    struct heap_entry queued;
};

struct timer_heap {
    struct heap queue;
};

/* Disarms all timers and frees the heap's array. */
void timer_heap_deinit(struct timer_heap *heap);

/* Schedules timer for the deadline. If timer is already armed, it must be in heap and is
 * rescheduled. */
void timer_arm(struct timer_heap *heap, struct timer_entry *timer, mono_ms deadline);

/* Removes timer from the heap. Does nothing if timer is not armed. */
void timer_disarm(struct timer_heap *heap, struct timer_entry *timer);

/* Returns the earliest deadline, or MONO_NEVER if the heap is empty. */
mono_ms timer_next(const struct timer_heap *heap);

/* Disarms and returns the earliest timer whose deadline is at or before now, or returns NULL. */
struct timer_entry *timer_pop(struct timer_heap *heap, mono_ms now);

/* Returns true if a timer whose deadline is at or before `until` passes the test. Later timers are
 * not visited. */
bool timer_any(const struct timer_heap *heap, mono_ms until,
               bool (*test)(struct timer_entry *timer));

static inline bool timer_is_armed(const struct timer_entry *timer)
{
    return timer->queued.at != 0;
}

/* Returns the deadline for which the timer was last armed, also after it has expired. */
static inline mono_ms timer_deadline(const struct timer_entry *timer)
{
    return (mono_ms){ timer->queued.key };
}

#endif
