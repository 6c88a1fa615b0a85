/* Controls the process-wide pool from which recycled arenas borrow their blocks (see
 * arena_init_recycled()). */
#ifndef TOCSIN_BASE_ARENA_POOL_H
#define TOCSIN_BASE_ARENA_POOL_H

#include <stddef.h>

/* Sets how much unused memory the pool may keep, clamped to between 10 and 256 MiB, and frees the
 * excess. It may be called on any thread. */
void arena_pool_set_limit(size_t bytes);

#endif
