/* Which blocks answer for a stretch of time. Pure. Upstream: thanos pkg/store/bucket.go (bucketBlockSet.getFor). */
#ifndef TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_SET_H
#define TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_SET_H

#include <stddef.h>
#include <stdint.h>

struct known_block {
    int64_t mint, maxt; /* [mint, maxt) */
    int64_t resolution_ms;
    size_t index; /* the caller's */
};
/* Sorts the blocks of one label set for choose_blocks(). */
void choose_sort(struct known_block *v, size_t n);
/* Of blocks with equal labels those that cover [mint, maxt], each at most once: the coarsest resolution up to max_ms, and finer ones in its gaps.
 * out has room for n; returns how many. */
size_t choose_blocks(const struct known_block *v, size_t n, int64_t mint, int64_t maxt,
                     int64_t max_ms, const struct known_block **out);

#endif
