/* The buffer of an open float chunk: a list of pieces from the newest to the oldest.
 *
 * - P1: The size of a piece follows from its position. A piece is added
 *   only when there is a byte to store in it.
 * - P2: A write starts at the last byte of the buffer, which may be rewritten, or directly after
 *   it. */
#include "tsdb/head/chunk_buffer_int.h"

#include "base/compiler.h"
#include "base/minmax.h"

#include <stdbool.h>
#include <string.h>

/* Returns a new piece that begins with the chunk's byte `at`. */
static struct piece *add_piece(struct pool *pool, struct piece *older, size_t at)
{
    size_t got;
    struct piece *fresh = head_pool_alloc(pool, sizeof *fresh + piece_capacity(at), &got);
    fresh->older = older;
    return fresh;
}

void chunk_buffer_write(struct pool *pool, struct piece **newest, size_t length, size_t at,
                        const uint8_t *bytes, size_t n)
{
    ASSERT(at <= length && length - at <= 1);
    ASSERT((length == 0) == (*newest == NULL)); /* P1 */

    struct piece *last = *newest;
    while (n > 0) {
        size_t offset = piece_offset(at);
        if (offset == 0 && at == length)
            last = add_piece(pool, last, at);
        size_t room = piece_room(at);
        size_t copied = min_size(n, room);
        memcpy(last->bytes + offset, bytes, copied);
        bytes += copied;
        n -= copied;
        at += copied;
        length = at;
    }

    *newest = last;
}

void chunk_buffer_copy(const struct piece *newest, size_t from, size_t length, uint8_t *out)
{
    size_t end = length;
    for (const struct piece *piece = newest; end > from; piece = piece->older) {
        const size_t used = piece_offset(end - 1) + 1;
        end -= used;
        memcpy(out + end, piece->bytes, used);
    }
}

void chunk_buffer_free(struct pool *pool, struct piece **newest)
{
    size_t end = 0;
    for (const struct piece *piece = *newest; piece; piece = piece->older)
        end += piece_capacity(end);

    while (*newest) {
        struct piece *piece = *newest;
        const size_t capacity = piece_capacity(end - 1);
        *newest = piece->older;
        head_pool_free(pool, piece, sizeof *piece + capacity);
        end -= capacity;
    }
}
