/* XOR chunks: floats after Gorilla (upstream tsdb/chunkenc/xor.go). A chunk is a be16 count and a bit stream.
 *
 * The writer keeps its state outside of the bytes, in 32 bytes that live in the series record; the bytes are the caller's,
 * in whatever storage it likes. Pure; one owner. */
#ifndef TOCSIN_TSDB_BLOCK_CHUNKENC_XOR_H
#define TOCSIN_TSDB_BLOCK_CHUNKENC_XOR_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define XOR_SAMPLES_MAX      65535
#define XOR_SAMPLE_BYTES_MAX 19 /* what one more sample may add */

struct xor_state {
    int64_t t;      /* of the newest sample */
    uint64_t v;     /* its bits */
    uint64_t delta; /* between the newest two */
    uint32_t bits;  /* length, the count's 16 included; 0: no chunk */
    uint16_t n;
    uint8_t lead, trail;
};

static inline size_t xor_bytes(const struct xor_state *s)
{
    return (s->bits + 7u) >> 3;
}

#define XOR_STEP_BYTES 40
/* What changes in the bytes when (t, v) is appended: `bytes` of them from index `at` on (the first may be rewritten),
 * beside the count in the first two. Lets the caller make room before it copies. */
struct xor_step {
    uint32_t at, n;
    uint8_t bytes[XOR_STEP_BYTES];
};
/* Advances *s by one sample; `partial` is the chunk's last byte (ignored if it is full or there is none). t must be
 * greater than s->t (or equal, in the counters of aggr.h alone) and s->n below XOR_SAMPLES_MAX. */
void xor_append(struct xor_state *s, uint8_t partial, int64_t t, uint64_t v, struct xor_step *step);

#define XOR_STEADY_ROOM 8
/* The short way of xor_append(), for a sample that comes in step, or nearly, and whose value is the last one or fits the window in force.
 * `last` is the chunk's last byte, with XOR_STEADY_ROOM bytes to write to from there on. Advances *s but for s->t and s->v, which are left
 * to the caller, who may share them with other threads. False, and nothing changed: it is no such sample. */
static inline bool xor_append_steady(struct xor_state *s, uint8_t *last, int64_t t, uint64_t v)
{
    const uint64_t x = v ^ s->v, delta = (uint64_t)t - (uint64_t)s->t, dod = delta - s->delta;
    uint64_t code = 0; /* of the time, and the bit that says whether the value is another */
    unsigned length = 2, used = ((s->bits - 1) & 7) + 1;
    if (s->n < 2)
        return false;
    if (dod != 0) {
        if (dod + 0x1fff > 0x3fff)
            return false;
        code = (0x8000 | (dod & 0x3fff)) << 1;
        length = 17;
    }
    if (x != 0) {
        unsigned width =
            64u - s->lead - s->trail; /* without a window `lead` is above any count of zeros */
        if (__builtin_clzll(x) < s->lead || __builtin_ctzll(x) < s->trail || length + width > 55)
            return false;
        code = (code | 1) << (1 + width) | x >> s->trail;
        length += 1 + width;
    }
    s->delta = delta;
    put_be64(last, (uint64_t)*last << 56 | code << (64 - used - length));
    s->bits += length;
    s->n++;
    return true;
}

/* A chunk with memory of its own, where nobody counts bytes. Zeroed is empty; n = 0 in `state` empties it, capacity kept. */
struct xor_chunk {
    struct xor_state state;
    uint8_t *bytes; /* mem_free() */
    size_t capacity;
};
void xor_chunk_put(struct xor_chunk *c, int64_t t, uint64_t v);
void xor_chunk_put_all(struct xor_chunk *c, const int64_t *t, const double *v, size_t n);
static inline struct str xor_chunk_view(const struct xor_chunk *c)
{
    return str_of((const char *)c->bytes, xor_bytes(&c->state));
}

/* All samples of a chunk: t and v have room for the count in the first two bytes. Trailing bytes are ignored. *ascends: the
 * times surely do, so that nobody has to look; false says nothing. */
MUST_CHECK bool xor_decode(const uint8_t *p, size_t n, int64_t *t, double *v, bool *ascends,
                           struct err *err);
/* The same for encoding 4, written by newer servers: start timestamps are read and dropped. */
MUST_CHECK bool xor2_decode(const uint8_t *p, size_t n, int64_t *t, double *v, struct err *err);

#endif
