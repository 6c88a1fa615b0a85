/* Writes a snappy block from explicit literals and copies, for a caller that already knows which
 * bytes repeat. The uncompressed data never exists in memory. The latest copy stays open, so that
 * the caller can extend it.
 *
 * The caller must reserve PACKER_ROOM(n) output bytes for n uncompressed bytes. That bound holds if
 * every copy covers at least two bytes and n includes the open copy. The functions do no I/O. */
#ifndef TOCSIN_REMOTE_SEND_PACKER_INT_H
#define TOCSIN_REMOTE_SEND_PACKER_INT_H

#include "base/compiler.h"

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define PACKER_ROOM(n)  (3 * (n) + 64)
#define PACKER_COPY_MAX 64 /* The greatest length of one copy element. */

/* The element types of the snappy format, which are the low two bits of a tag. The copies
 * are named after the bytes of distance that follow the tag. A literal has type 0. */
enum { PACKER_COPY_1 = 1, PACKER_COPY_2 = 2, PACKER_COPY_4 = 3 };

struct packer {
    char *p;   /* The output position of the next element. */
    size_t at; /* The uncompressed length so far. */

    /* The uncompressed offset of the open copy. It equals `at` if there is none. */
    size_t copy_at;
    size_t distance; /* The distance from the open copy back to its source. */
};

/* Writes the tag of an element, followed by `number` in `bytes` little-endian bytes. */
static inline void packer_tag(struct packer *packer, size_t tag, uint64_t number, size_t bytes)
{
    const uint32_t low = (uint32_t)number;
    packer->p[0] = (char)tag;
    memcpy(packer->p + 1, &low, sizeof low);
    packer->p += 1 + bytes;
}

/* Writes the open copy, if any, as one or more elements. */
static inline void packer_close(struct packer *packer)
{
    const size_t type = packer->distance > UINT16_MAX ? PACKER_COPY_4 : PACKER_COPY_2;
    const size_t distance_bytes = packer->distance > UINT16_MAX ? 4 : 2;
    size_t n = packer->at - packer->copy_at;
    for (; n > PACKER_COPY_MAX; n -= PACKER_COPY_MAX)
        packer_tag(packer, (PACKER_COPY_MAX - 1) << 2 | type, packer->distance, distance_bytes);

    /* The short form has three bits of length and the top three of 11 bits of distance in its
     * tag. */
    if (n >= 4 && n < 12 && packer->distance < 2048)
        packer_tag(packer, packer->distance >> 8 << 5 | (n - 4) << 2 | PACKER_COPY_1,
                   packer->distance, 1);
    else if (n)
        packer_tag(packer, (n - 1) << 2 | type, packer->distance, distance_bytes);
    packer->copy_at = packer->at;
}

/* Opens a copy whose source starts at uncompressed offset `from`. The caller extends the copy by
 * increasing packer->at. */
static inline void packer_copy(struct packer *packer, size_t from)
{
    ASSERT_SLOW(from < packer->at);
    if (packer->at - from == packer->distance)
        return;
    packer_close(packer);
    packer->distance = packer->at - from;
}

/* Starts a literal of n > 0 bytes and returns the address where the caller must write them. */
static inline char *packer_literal(struct packer *packer, size_t n)
{
    ASSERT_SLOW(n > 0);

    /* A tag holds n - 1 if that is below 60. Its values 60 to 63 mean that 1 to 4 bytes hold it. */
    size_t length_bytes = 0;
    if (n > 60)
        length_bytes = n <= 256 ? 1 : 4;
    packer_close(packer);
    packer_tag(packer, (length_bytes ? 59 + length_bytes : n - 1) << 2, n - 1, length_bytes);
    packer->at += n;
    packer->copy_at = packer->at;
    packer->p += n;
    return packer->p - n;
}

#endif
