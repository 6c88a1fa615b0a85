/* Writes a samples record as a Snappy block (see packed_samples_int.h).
 *
 * A Snappy block is the uncompressed length followed by elements. A literal element holds bytes
 * verbatim, and a copy element repeats earlier output. This encoder uses only the short forms:
 * literals with a one-byte tag and two-byte copies. In the record, each sample is a prefix (the
 * reference and timestamp deltas, as varints) followed by an 8-byte value. */
#include "tsdb/wal/packed_samples_int.h"

#define LENGTH_BYTES 3  /* The maximum size of the varint that starts a block. */
#define HEADER_BYTES 17 /* The record type, first reference and first timestamp. */

/* The longest sample with its tags, plus a word that is written past its end. */
#define SAMPLE_ROOM 40

/* A literal of this size is not extended, because a one-byte tag allows only 60 bytes. */
#define LITERAL_FULL 40
#define COPY_MIN     4  /* A shorter copy saves nothing. */
#define COPY_MAX     11 /* The length and distance limits of a two-byte copy. */
#define DISTANCE_MAX 2047
#define SEEN_BITS    6

struct block {
    uint8_t *p;
    uint8_t *tag; /* The tag of the literal that ends at p, or NULL after a copy. */
};

/* Reserves n literal bytes, 1 to 20, and returns their address. Extends the current literal if
 * possible. */
static inline uint8_t *emit_literal(struct block *b, size_t n)
{
    if (!b->tag || b->p - b->tag > LITERAL_FULL)
        b->tag = b->p++;
    b->p += n;
    *b->tag = (uint8_t)((b->p - b->tag - 2) << 2);
    return b->p - n;
}

static inline void emit_copy(struct block *b, size_t n, size_t distance)
{
    *b->p++ = (uint8_t)(distance >> 8 << 5 | (n - COPY_MIN) << 2 | 1);
    *b->p++ = (uint8_t)distance;
    b->tag = NULL;
}

static inline size_t varint_bytes(uint64_t v)
{
    return (size_t)(70 - __builtin_clzll(v | 1)) / 7;
}

/* Emits the bytes of v from index `from` onward. `differs` is the nonzero XOR of v and the value
 * `distance` bytes earlier. If the last four or more bytes are equal, they are emitted as a copy.
 */
static inline void emit_value_suffix(struct block *b, uint64_t v, size_t from, uint64_t differs,
                                     size_t distance)
{
    const size_t same = (uint32_t)differs ? 0 : (size_t)__builtin_ctzll(differs) / 8;
    put_be64(emit_literal(b, sizeof v - from - same), v << 8 * from);
    if (same)
        emit_copy(b, same, distance);
}

/* Emits the samples and returns the uncompressed length of the record. */
static inline size_t emit_samples(struct block *b, const struct record_sample *v, size_t n)
{
    struct {
        uint64_t v;
        size_t end; /* The end offset of the value in the record; 0 if unused. */
    } seen[1 << SEEN_BITS] = { 0 };
    const struct record_sample first = v[0];

    /* A run is a sequence of samples whose prefixes differ only in the first byte. */
    uint64_t last = (uint64_t)first.t, run_ref = UINT64_MAX, run_t = 0;

    /* run_end is the end offset of the first sample of the run. */
    size_t end = HEADER_BYTES, run_end = 0, prefix_bytes = 0;

    for (const struct record_sample *s = v; s < v + n; last = s++->v) {
        const uint64_t ref = zigzag((int64_t)(s->ref - first.ref)),
                       t = (uint64_t)s->t - (uint64_t)first.t, value = s->v;
        if (UNLIKELY(ref >> 7 != run_ref || t != run_t)) {
            run_ref = ref >> 7;
            run_t = t;
            prefix_bytes = varint_bytes(ref) + varint_bytes(zigzag((int64_t)t));
            run_end = end + prefix_bytes + sizeof value;
        }
        end += prefix_bytes + sizeof value;

        /* Copy from a recent sample with the same value if there is one, and otherwise from the
         * previous sample. */
        const size_t slot = value * UINT64_C(0x9e3779b97f4a7c15) >> (64 - SEEN_BITS);
        size_t distance = prefix_bytes + sizeof value;
        uint64_t differs = value ^ last;
        if (seen[slot].v == value && seen[slot].end && end - seen[slot].end <= DISTANCE_MAX) {
            distance = end - seen[slot].end;
            differs = 0;
        }
        seen[slot].v = value;
        seen[slot].end = end;

        /* Within a run, one copy can cover the rest of the prefix and the equal leading bytes of
         * the value. */
        size_t same = differs ? (size_t)__builtin_clzll(differs) / 8 : sizeof value;
        if (end - distance >= run_end && prefix_bytes - 1 + same >= COPY_MIN &&
            prefix_bytes - 1 + same <= COPY_MAX) {
            *emit_literal(b, 1) = (uint8_t)(run_ref ? ref | 0x80 : ref);
            emit_copy(b, prefix_bytes - 1 + same, distance);
        } else {
            uint8_t *p = emit_literal(b, prefix_bytes);
            put_uvarint(p + put_uvarint(p, ref), zigzag((int64_t)t));
            same = same < COPY_MIN ? 0 : same;
            if (same)
                emit_copy(b, same, distance);
        }

        if (differs)
            emit_value_suffix(b, value, same, differs, distance);
    }
    return end;
}

void packed_samples_write(struct buf *out, const struct record_sample *v, size_t n)
{
    ASSERT(n > 0 && n <= PACKED_SAMPLES_MAX);
    buf_reserve(out, LENGTH_BYTES + 1 + HEADER_BYTES + n * SAMPLE_ROOM);
    uint8_t *start = (uint8_t *)out->p + out->n;
    struct block b = { .p = start + LENGTH_BYTES };

    uint8_t *head = emit_literal(&b, HEADER_BYTES);
    head[0] = RECORD_SAMPLES;
    put_be64(head + 1, v[0].ref);
    put_be64(head + 9, (uint64_t)v[0].t);

    const size_t length_bytes = put_uvarint(start, emit_samples(&b, v, n)),
                 rest = (size_t)(b.p - start) - LENGTH_BYTES;
    ASSERT(length_bytes <= LENGTH_BYTES);
    if (length_bytes < LENGTH_BYTES)
        memmove(start + length_bytes, start + LENGTH_BYTES, rest);

    out->n += length_bytes + rest;
    ASSERT(out->n < out->capacity); /* SAMPLE_ROOM must have been sufficient. */
    out->p[out->n] = 0;
}
