/* The reference count of a shared object. The functions may be called on any thread, and abort if
 * the caller cannot have held a reference. */
#ifndef TOCSIN_BASE_REFCOUNT_H
#define TOCSIN_BASE_REFCOUNT_H

#include "base/compiler.h"

#include <stdatomic.h>
#include <stdbool.h>

struct refcount {
    atomic_uint count;
};

/* Starts the count with one reference, which belongs to the caller. */
static inline void refcount_init(struct refcount *refs)
{
    atomic_init(&refs->count, 1);
}

/* Adds a reference. */
static inline void refcount_retain(struct refcount *refs)
{
    const unsigned before = atomic_fetch_add_explicit(&refs->count, 1, memory_order_relaxed);
    ASSERT(before > 0);
}

/* Drops a reference. Returns true if it was the last one. The caller then sees the writes of all
 * earlier holders, and must free the object. */
MUST_CHECK static inline bool refcount_release(struct refcount *refs)
{
    const unsigned before = atomic_fetch_sub_explicit(&refs->count, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    return before == 1;
}

/* Returns true if there is a reference besides the caller's. */
static inline bool refcount_is_shared(const struct refcount *refs)
{
    return atomic_load_explicit(&refs->count, memory_order_acquire) > 1;
}

#endif
