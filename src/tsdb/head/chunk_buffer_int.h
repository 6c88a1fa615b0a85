/* A growable buffer for an open float chunk, stored as a list of pieces that never move. The chunks
 * of all series start, grow and end at about the same time, so with reallocation the outgrown
 * memory blocks could not be reused.
 *
 * The series points to the newest piece, so an append touches one piece.
 * Bytes are addressed by their index in the chunk, and the caller keeps track of the length. The
 * caller holds the stripe lock of the series. */
#ifndef TOCSIN_TSDB_HEAD_CHUNK_BUFFER_INT_H
#define TOCSIN_TSDB_HEAD_CHUNK_BUFFER_INT_H

#include "base/str.h"
#include "tsdb/head/pool_int.h"

struct piece {
    struct piece *older;
    uint8_t bytes[];
};

/* The capacities of the pieces. The first fits one cache line and is enough for a series with a
 * constant value, as most are. The second is enough for the few late scrapes of such a series. */
#define PIECE_FIRST  (POOL_LINE - sizeof(struct piece))
#define PIECE_SECOND (POOL_LINE / 2 - sizeof(struct piece))
#define PIECE_LATER  (2 * POOL_LINE - sizeof(struct piece))

/* Returns the capacity of the piece that holds the chunk's byte i. */
static inline size_t piece_capacity(size_t i)
{
    if (i < PIECE_FIRST)
        return PIECE_FIRST;
    return i < PIECE_FIRST + PIECE_SECOND ? PIECE_SECOND : PIECE_LATER;
}

/* Returns the offset of the chunk's byte i within its piece. */
static inline size_t piece_offset(size_t i)
{
    if (i < PIECE_FIRST)
        return i;
    i -= PIECE_FIRST;
    return i < PIECE_SECOND ? i : (i - PIECE_SECOND) % PIECE_LATER;
}

/* Returns the number of bytes from the chunk's byte i to the end of its piece. */
static inline size_t piece_room(size_t i)
{
    return piece_capacity(i) - piece_offset(i);
}

/* Writes n bytes at index `at`, adding pieces from the pool as needed. `at` must be the current
 * length of the buffer, or one less. */
void chunk_buffer_write(struct pool *pool, struct piece **newest, size_t length, size_t at,
                        const uint8_t *bytes, size_t n);

/* Copies the buffer, which must not be empty, to the same indexes of out. It may leave out bytes
 * before the index `from`. */
void chunk_buffer_copy(const struct piece *newest, size_t from, size_t length, uint8_t *out);

/* Returns all pieces to the pool and sets *newest to NULL. */
void chunk_buffer_free(struct pool *pool, struct piece **newest);

#endif
