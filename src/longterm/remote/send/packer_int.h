/* A snappy block from a writer who knows what repeats: it is told literals and copies, and never sees the text that they stand for.
 * A copy stays open, so that the writer can make it longer. The caller has reserved PACKER_ROOM(n) for n bytes of text. Pure. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_PACKER_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_PACKER_INT_H

#include "base/compiler.h"

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define PACKER_ROOM(n)                                                                             \
    (3 * (n) + 64)         /* if copies have two bytes or more, and the open one is counted in n */
#define PACKER_COPY_MAX 64 /* of one element */

struct packer {
    char *p;         /* where the next element goes */
    size_t at;       /* length of the text so far */
    size_t copy_at;  /* where the open copy begins; as `at`: there is none */
    size_t distance; /* from there back to what it repeats */
};

/* An element's tag and the number behind it, in `bytes` bytes, the lowest first. */
static inline void packer_tag(struct packer *k, size_t tag, uint64_t number, size_t bytes)
{
    const uint32_t low = (uint32_t)number;
    k->p[0] = (char)tag;
    memcpy(k->p + 1, &low, sizeof low);
    k->p += 1 + bytes;
}

static inline void packer_close(struct packer *k)
{
    const size_t far = k->distance > UINT16_MAX;
    size_t n = k->at - k->copy_at;
    for (; n > PACKER_COPY_MAX; n -= PACKER_COPY_MAX)
        packer_tag(k, (PACKER_COPY_MAX - 1) << 2 | (2 + far), k->distance, 2 + 2 * far);
    if (n >= 4 && n < 12 && k->distance < 2048)
        packer_tag(k, k->distance >> 8 << 5 | (n - 4) << 2 | 1, k->distance, 1);
    else if (n)
        packer_tag(k, (n - 1) << 2 | (2 + far), k->distance, 2 + 2 * far);
    k->copy_at = k->at;
}

/* Opens a copy of the text from `from` on. It grows as k->at does. */
static inline void packer_copy(struct packer *k, size_t from)
{
    ASSERT_SLOW(from < k->at);
    if (k->at - from == k->distance)
        return;
    packer_close(k);
    k->distance = k->at - from;
}

/* Where the n bytes of a literal are to be written. n is not 0. */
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
