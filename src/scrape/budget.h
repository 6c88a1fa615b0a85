/* The memory budget that all scrapes share. It covers the responses in progress, the temporary
 * memory of parsing them, and the cached comments, metadata and dropped series of every target.
 *
 * A target may hold up to four times the memory that remains free. One target alone therefore gets
 * four fifths of the budget, and the largest one is the first to fail when several compete. Two
 * kinds of target may overdraw the budget up to twice its size: small ones, so that they never fail
 * because of a large one, and those whose job states the expected size in body_size_limit.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_SCRAPE_BUDGET_H
#define TOCSIN_SCRAPE_BUDGET_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Zero-initialize the struct and set max_bytes. */
struct scrape_budget {
    size_t max_bytes;
    _Atomic size_t used_bytes;
    _Atomic uint64_t rejections; /* The number of scrapes that failed because of the budget. */
};

/* The part of the budget that one target holds. */
struct scrape_reservation {
    size_t bytes;
    bool may_overdraw; /* The target's job sets body_size_limit. */
};

/* Changes a reservation to `bytes`, which the target already uses or is about to use. Returns false
 * if it has grown beyond what the target may hold. It is changed even then, and the caller must
 * free memory and lower it. */
bool scrape_budget_reserve(struct scrape_budget *b, struct scrape_reservation *r, size_t bytes);

#endif
