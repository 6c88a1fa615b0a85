/* Selects blocks by time range and resolution. */
#include "longterm/store_gateway/block_set.h"

#include "base/mem.h"
#include "base/minmax.h"

#include <stdbool.h>

/* Orders blocks by resolution, coarsest first, and then by time. */
static int compare_blocks(const void *x, const void *y)
{
    const struct known_block *a = x, *b = y;
    if (a->resolution_ms != b->resolution_ms)
        return a->resolution_ms > b->resolution_ms ? -1 : 1;
    if (a->mint != b->mint)
        return a->mint < b->mint ? -1 : 1;
    return a->maxt < b->maxt ? -1 : a->maxt > b->maxt;
}

void block_set_sort(struct known_block *blocks, size_t n)
{
    mem_sort(blocks, n, sizeof *blocks, compare_blocks);
}

struct choice {
    const struct known_block **v;
    size_t n;
};

/* Adds a block unless it has been chosen already. */
static void add_choice(struct choice *chosen, const struct known_block *block)
{
    for (size_t i = 0; i < chosen->n; i++)
        if (chosen->v[i] == block)
            return;
    chosen->v[chosen->n++] = block;
}

/* Sweeps over the time range. At each instant, the blocks of the coarsest permitted resolution
 * that contain it are chosen. The sweep then jumps to the next instant at which that set can
 * change: where one of those blocks ends, or where a block that is at least as coarse starts. */
size_t block_set_choose(const struct known_block *blocks, size_t n, int64_t mint, int64_t maxt,
                        int64_t max_ms, const struct known_block **out)
{
    struct choice chosen = { out, 0 };

    for (int64_t t = mint, next; t <= maxt && t < INT64_MAX; t = next) {
        int64_t finest_ms = INT64_MIN; /* finer blocks are hidden at t */
        next = INT64_MAX;

        for (const struct known_block *block = blocks;
             block < blocks + n && block->resolution_ms >= finest_ms; block++) {
            if (block->resolution_ms > max_ms || block->maxt <= t)
                continue;
            int64_t boundary = block->mint > t ? block->mint : block->maxt;
            next = min_i64(boundary, next);
            if (block->mint <= t) {
                add_choice(&chosen, block);
                finest_ms = block->resolution_ms;
            }
        }
    }
    return chosen.n;
}
