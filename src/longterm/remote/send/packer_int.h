/* Writes a snappy block from explicit literals and copies, for a caller that already knows which
 * bytes repeat. The uncompressed data never exists in memory. The latest copy stays open, so that
 * the caller can extend it.
 *
 * The caller must reserve PACKER_ROOM(n) output bytes for n uncompressed bytes. That bound holds if
 * every copy covers at least two bytes and n includes the open copy. The functions do no I/O. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_PACKER_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_PACKER_INT_H

#include "base/compiler.h"

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define PACKER_ROOM(n)  (3 * (n) + 64)
#define PACKER_COPY_MAX 64 /* The greatest length of one copy element. */

struct packer {
    char *p;   /* The output position of the next element. */
    size_t at; /* The uncompressed length so far. */

    /* The uncompressed offset of the open copy. It equals `at` if there is none. */
    size_t copy_at;
    size_t distance; /* The distance from the open copy back to its source. */
};

/* Writes the tag of an element, followed by `number` in `bytes` little-endian bytes. */
static inline void packer_tag(struct packer *k, size_t tag, uint64_t number, size_t bytes)
{
    const uint32_t low = (uint32_t)number;
    k->p[0] = (char)tag;
    memcpy(k->p + 1, &low, sizeof low);
    k->p += 1 + bytes;
}

/* Writes the open copy, if any, as one or more elements. */
static inline void packer_close(struct packer *k)
{
    const size_t wide = k->distance > UINT16_MAX;
    size_t n = k->at - k->copy_at;
    for (; n > PACKER_COPY_MAX; n -= PACKER_COPY_MAX)
        packer_tag(k, (PACKER_COPY_MAX - 1) << 2 | (2 + wide), k->distance, 2 + 2 * wide);
    if (n >= 4 && n < 12 && k->distance < 2048)
        packer_tag(k, k->distance >> 8 << 5 | (n - 4) << 2 | 1, k->distance, 1);
    else if (n)
        packer_tag(k, (n - 1) << 2 | (2 + wide), k->distance, 2 + 2 * wide);
    k->copy_at = k->at;
}

/* Opens a copy whose source starts at uncompressed offset `from`. The caller extends the copy by
 * increasing k->at. */
static inline void packer_copy(struct packer *k, size_t from)
{
    ASSERT_SLOW(from < k->at);
    if (k->at - from == k->distance)
        return;
    packer_close(k);
    k->distance = k->at - from;
}

/* Starts a literal of n > 0 bytes and returns the address where the caller must write them. */
static inline char *packer_literal(struct packer *k, size_t n)
{
    ASSERT_SLOW(n > 0);
    const size_t length_bytes = n <= 60 ? 0 : n <= 256 ? 1 : 4;
    packer_close(k);
    packer_tag(k, (length_bytes ? 59 + length_bytes : n - 1) << 2, n - 1, length_bytes);
    k->copy_at = k->at += n;
    k->p += n;
    return k->p - n;
}

#endif
