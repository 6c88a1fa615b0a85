/* The admission rule for scrape memory (see budget.h). It costs one atomic addition for each piece
 * of a response and each slice of lines, and nothing per sample. */
#include "scrape/budget.h"

#define FREE_FACTOR   4
#define SMALL_DIVISOR 16

bool scrape_budget_reserve(struct scrape_budget *b, struct scrape_reservation *r, size_t bytes)
{
    const size_t before = r->bytes;
    r->bytes = bytes;
    if (bytes <= before) {
        atomic_fetch_sub_explicit(&b->used_bytes, before - bytes, memory_order_relaxed);
        return true;
    }

    const size_t used =
        bytes - before +
        atomic_fetch_add_explicit(&b->used_bytes, bytes - before, memory_order_relaxed);
    if (r->may_overdraw || bytes <= b->max_bytes / SMALL_DIVISOR)
        return used / 2 <= b->max_bytes;
    return used <= b->max_bytes && bytes / FREE_FACTOR <= b->max_bytes - used;
}
