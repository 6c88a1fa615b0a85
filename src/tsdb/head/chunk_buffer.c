/* The buffer of an open float chunk: a circular list of pieces that is entered at the newest one.
 *
 * - P1: The first piece is small, and all later ones have the same larger size. A piece is added
 *   only when there is a byte to store in it.
 * - P2: A write starts at the last byte of the buffer, which may be rewritten, or directly after
 *   it. */
#include "tsdb/head/chunk_buffer_int.h"

#include "base/compiler.h"
#include "base/minmax.h"

#include <stdbool.h>
#include <string.h>

static size_t capacity(bool first)
{
    return first ? PIECE_FIRST : PIECE_LATER;
}

static struct piece *add_piece(struct pool *pool, struct piece *newest)
{
    size_t got;
    struct piece *fresh = head_pool_alloc(pool, sizeof *fresh + capacity(!newest), &got);
    fresh->next = newest ? newest->next : fresh;
    if (newest)
        newest->next = fresh;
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
            last = add_piece(pool, last);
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
    /* The older pieces are rarely in the CPU's cache, so avoid following the list. */
    const size_t newest_at = length - 1 - piece_offset(length - 1);
    if (from >= newest_at) {
        memcpy(out + newest_at, newest->bytes, length - newest_at);
        return;
    }

    const struct piece *piece = newest;
    for (size_t at = 0; at < length;) {
        size_t most = capacity(at == 0);
        size_t copied = min_size(length - at, most);
        piece = piece->next;
        if (at + copied > from)
            memcpy(out + at, piece->bytes, copied);
        at += copied;
    }
    ASSERT(piece == newest); /* No piece is empty (P1). */
}

void chunk_buffer_free(struct pool *pool, struct piece **newest)
{
    if (!*newest)
        return;
    /* Open the ring behind the newest piece. */
    struct piece *piece = (*newest)->next;
    (*newest)->next = NULL;
    for (bool first = true; piece; first = false) {
        struct piece *next = piece->next;
        head_pool_free(pool, piece, sizeof *piece + capacity(first));
        piece = next;
    }
    *newest = NULL;
}
