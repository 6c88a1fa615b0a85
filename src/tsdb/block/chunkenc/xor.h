/* XOR chunks, the Gorilla-style float encoding of Prometheus. A chunk is a 16-bit big-endian sample
 * count followed by a bit stream.
 *
 * The encoder state is a 32-byte struct that is separate from the chunk data, so it can be embedded
 * in a series. The caller stores the bytes wherever it likes. An encoder belongs to one thread. */
#ifndef TOCSIN_TSDB_BLOCK_CHUNKENC_XOR_H
#define TOCSIN_TSDB_BLOCK_CHUNKENC_XOR_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define XOR_SAMPLES_MAX      65535
#define XOR_SAMPLE_BYTES_MAX 19 /* The most bytes that one sample can add. */

struct xor_state {
    int64_t t;      /* The timestamp of the newest sample. */
    uint64_t v;     /* The bits of its value. */
    uint64_t delta; /* The time between the two newest samples. */
    uint32_t bits;  /* The length including the 16-bit count, or 0 without a chunk. */
    uint16_t n;
    uint8_t lead, trail;
};

static inline size_t xor_bytes(const struct xor_state *state)
{
    return (state->bits + 7u) >> 3;
}

#define XOR_STEP_BYTES 40

/* The bytes that change when a sample is appended: n bytes from offset `at`, the first of which may
 * replace the partial last byte. The caller can make room before copying them. It must also update
 * the count in the first two bytes. */
struct xor_step {
    uint32_t at, n;
    uint8_t bytes[XOR_STEP_BYTES];
};

/* Encodes one sample into *step and advances *state. `partial` is the last byte of the chunk, and
 * is ignored if that byte is full or the chunk is empty. t must be greater than state->t, except
 * that the counters of aggr.h may repeat it. state->n must be below XOR_SAMPLES_MAX. */
void xor_append(struct xor_state *state, uint8_t partial, int64_t t, uint64_t v,
                struct xor_step *step);

#define XOR_FAST_PATH_ROOM 8

/* The fast path of xor_append(). It handles a sample whose delta of deltas fits 14 bits and whose
 * value is unchanged or fits the current window. `last` points to the last byte of the chunk, and
 * XOR_FAST_PATH_ROOM bytes must be writable from there.
 *
 * It advances *state except for state->t and state->v, which the caller sets because other threads
 * may read them. For any other sample, it returns false and changes nothing. */
static inline bool xor_append_fast(struct xor_state *state, uint8_t *last, int64_t t, uint64_t v)
{
    const uint64_t changed = v ^ state->v;
    const uint64_t delta = (uint64_t)t - (uint64_t)state->t;
    const uint64_t dod = delta - state->delta;
    uint64_t code = 0; /* The timestamp field and the bit for a changed value. */
    unsigned length = 2;
    unsigned used = ((state->bits - 1) & 7) + 1;
    if (state->n < 2)
        return false;

    if (dod != 0) {
        /* The code is the prefix 10 and a 14-bit field, which holds -0x1fff to 0x2000. */
        if (dod + 0x1fff > 0x3fff)
            return false;
        code = (0x8000 | (dod & 0x3fff)) << 1;
        length = 17;
    }

    if (changed != 0) {
        /* Without a window, `lead` exceeds any count of leading zeros, so the test below fails. */
        unsigned width = 64u - state->lead - state->trail;
        if (__builtin_clzll(changed) < state->lead || __builtin_ctzll(changed) < state->trail ||
            length + width > 55)
            return false;
        /* Append the prefix 10 and the window. With the last byte, the code must fit one store. */
        code = (code | 1) << (1 + width) | changed >> state->trail;
        length += 1 + width;
    }

    state->delta = delta;
    put_be64(last, (uint64_t)*last << 56 | code << (64 - used - length));
    state->bits += length;
    state->n++;
    return true;
}

/* A chunk with its own growing buffer. A zeroed struct is empty. Setting state.n to 0 empties the
 * chunk and keeps the buffer. */
struct xor_chunk {
    struct xor_state state;
    uint8_t *bytes; /* The owner frees it with mem_free(). */
    size_t capacity;
};

/* Append one sample, given as the bits of its value, or n samples. The requirements of xor_append()
 * apply. */
void xor_chunk_put(struct xor_chunk *c, int64_t t, uint64_t v);
void xor_chunk_put_all(struct xor_chunk *c, const int64_t *t, const double *v, size_t n);

static inline struct str xor_chunk_view(const struct xor_chunk *c)
{
    return str_of((const char *)c->bytes, xor_bytes(&c->state));
}

/* Decodes all samples of the n bytes at p. t and v must have room for the count in the first two
 * bytes. Trailing bytes are ignored. If *ascends is set to true, the timestamps are known to
 * increase. Otherwise the caller has to check them. Fails with ERR_CORRUPT. */
MUST_CHECK bool xor_decode(const uint8_t *p, size_t n, int64_t *t, double *v, bool *ascends,
                           struct err *err);

#define XOR_RESUME_SAMPLES_MAX 256
#define XOR_RESUME_PADDING     (XOR_SAMPLE_BYTES_MAX + XOR_RESUME_SAMPLES_MAX / 4 + 9)

/* Continues to decode a chunk of `size` bytes at *position, which is zeroed or was set by an
 * earlier call for the same chunk. It decodes the samples with the indexes from position->n to end
 * - 1 into the same indexes of t and v, and advances *position. `end` must not exceed
 * XOR_RESUME_SAMPLES_MAX.
 *
 * The bytes before position->bits / 8 are not read. XOR_RESUME_PADDING zero bytes must follow the
 * chunk. Returns false if the chunk is corrupt. The order of the timestamps is not checked. */
MUST_CHECK bool xor_resume(struct xor_state *position, const uint8_t *chunk, size_t size,
                           size_t end, int64_t *t, double *v);

/* Like xor_decode(), for the XOR2 encoding (4) of newer Prometheus versions. Start timestamps are
 * skipped. */
MUST_CHECK bool xor2_decode(const uint8_t *p, size_t n, int64_t *t, double *v, struct err *err);

#endif
