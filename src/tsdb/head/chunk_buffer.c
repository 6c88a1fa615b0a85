/* The buffer of an open float chunk: a circular list of pieces that is entered at the newest one.
 *
 * - P1: The first piece is small, and all later ones have the same larger size. A piece is added
 *   only when there is a byte to store in it.
 * - P2: A write starts at the last byte of the buffer, which may be rewritten, or directly after
 *   it. */
#include "tsdb/head/chunk_buffer_int.h"

#include "base/compiler.h"

#include <stdbool.h>
#include <string.h>

static size_t capacity(bool first)
{
    return first ? PIECE_FIRST : PIECE_LATER;
}

static struct piece *add_piece(struct pool *p, struct piece *newest)
{
    size_t got;
    struct piece *fresh = pool_alloc(p, sizeof *fresh + capacity(!newest), &got);
    fresh->next = newest ? newest->next : fresh;
    if (newest)
        newest->next = fresh;
    return fresh;
}

void chunk_buffer_write(struct pool *p, struct piece **newest, size_t had, size_t at,
                        const uint8_t *bytes, size_t n)
{
    ASSERT(at <= had && had - at <= 1);
    ASSERT((had == 0) == (*newest == NULL)); /* P1 */

    struct piece *last = *newest;
    while (n > 0) {
        size_t offset = piece_offset(at);
        if (offset == 0 && at == had)
            last = add_piece(p, last);
        size_t room = piece_room(at), k = n < room ? n : room;
        memcpy(last->bytes + offset, bytes, k);
        bytes += k;
        n -= k;
        at += k;
        had = at;
    }

    *newest = last;
}

void chunk_buffer_copy(const struct piece *newest, size_t from, size_t had, uint8_t *out)
{
    /* The older pieces are rarely in the CPU's cache, so avoid following the list. */
    const size_t newest_at = had - 1 - piece_offset(had - 1);
    if (from >= newest_at) {
        memcpy(out + newest_at, newest->bytes, had - newest_at);
        return;
    }

    const struct piece *p = newest;
    for (size_t at = 0; at < had;) {
        size_t most = capacity(at == 0), k = had - at < most ? had - at : most;
        p = p->next;
        if (at + k > from)
            memcpy(out + at, p->bytes, k);
        at += k;
    }
    ASSERT(p == newest); /* No piece is empty (P1). */
}

void chunk_buffer_free(struct pool *p, struct piece **newest)
{
    if (!*newest)
        return;
    struct piece *i = (*newest)->next, *next;
    for (bool first = true, more = true; more; first = false, i = next) {
        more = i != *newest;
        next = i->next;
        pool_free(p, i, sizeof *i + capacity(first));
    }
    *newest = NULL;
}
