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

/* Selects a block for [mint, maxt], which is later than all earlier calls. Returns the new number
 * of selected blocks. */
static size_t add_choice(struct chosen_block *chosen, size_t n, const struct known_block *block,
                         int64_t mint, int64_t maxt)
{
    for (size_t i = n; i-- > 0;) {
        if (chosen[i].block == block) {
            chosen[i].maxt = maxt;
            return n;
        }
    }
    chosen[n] = (struct chosen_block){ block, mint, maxt };
    return n + 1;
}

/* Sweeps over the time range, from one start or end of a block to the next. */
size_t block_set_choose(const struct known_block *blocks, size_t n, int64_t mint, int64_t maxt,
                        int64_t max_ms, struct chosen_block *out)
{
    size_t count = 0;
    for (int64_t t = mint, next; t <= maxt && t < INT64_MAX; t = next) {
        const struct known_block *best = nullptr, *block = blocks;
        next = INT64_MAX;

        /* Once a block is permitted, the finer ones that follow it are hidden. */
        for (; block < blocks + n; block++) {
            if (best && best->resolution_ms <= max_ms && block->resolution_ms < best->resolution_ms)
                break;
            if (block->maxt <= t)
                continue;
            next = min_i64(block->mint > t ? block->mint : block->maxt, next);
            if (block->mint <= t && (!best || block->resolution_ms < best->resolution_ms))
                best = block;
        }

        for (const struct known_block *end = block; best && best < end; best++) {
            if (best->mint <= t && t < best->maxt)
                count = add_choice(out, count, best, t, min_i64(next - 1, maxt));
        }
    }
    return count;
}
