/* Selects the blocks that serve a time range. The functions have no state. Upstream: thanos
 * pkg/store/bucket.go (bucketBlockSet.getFor). */
#ifndef TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_SET_H
#define TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_SET_H

#include <stddef.h>
#include <stdint.h>

struct known_block {
    int64_t mint, maxt; /* [mint, maxt) */
    int64_t resolution_ms;
    size_t index; /* For the caller's use. */
};
/* Sorts the blocks of one label set for block_set_choose(). */
void block_set_sort(struct known_block *blocks, size_t n);

struct chosen_block {
    const struct known_block *block;
    int64_t mint, maxt; /* The first and the last time for which it was selected. */
};

/* Selects, from sorted blocks with equal labels, those that cover [mint, maxt]. It prefers the
 * coarsest resolution up to max_ms and fills gaps with finer ones. Where there are none, it takes
 * the finest of the others. Stores each selected block once in `out`, which must have room for n,
 * and returns their number. */
size_t block_set_choose(const struct known_block *blocks, size_t n, int64_t mint, int64_t maxt,
                        int64_t max_ms, struct chosen_block *out);

#endif
