/* A growable buffer for an open float chunk, stored as a list of pieces that never move. The chunks
 * of all series start, grow and end at about the same time, so with reallocation the outgrown
 * memory blocks could not be reused.
 *
 * The series points to the newest piece, which links to the oldest, so an append touches one piece.
 * Bytes are addressed by their index in the chunk, and the caller keeps track of the length. The
 * caller holds the stripe lock of the series. */
#ifndef TOCSIN_TSDB_HEAD_CHUNK_BUFFER_INT_H
#define TOCSIN_TSDB_HEAD_CHUNK_BUFFER_INT_H

#include "base/str.h"
#include "tsdb/head/pool_int.h"

struct piece {
    struct piece *next; /* The newest piece points to the oldest. */
    uint8_t bytes[];
};

/* The capacities of the first piece and of later ones. The first fits one cache line and is enough
 * for a series with a constant value. */
#define PIECE_FIRST (POOL_LINE - sizeof(struct piece))
#define PIECE_LATER (2 * POOL_LINE - sizeof(struct piece))

/* Returns the offset of the chunk's byte i within its piece. */
static inline size_t piece_offset(size_t i)
{
    return i < PIECE_FIRST ? i : (i - PIECE_FIRST) % PIECE_LATER;
}

/* Returns the number of bytes from the chunk's byte i to the end of its piece. */
static inline size_t piece_room(size_t i)
{
    return (i < PIECE_FIRST ? PIECE_FIRST : PIECE_LATER) - piece_offset(i);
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
