#include "tsdb/wal/packed_samples_int.h"

#define LENGTH_BYTES 3  /* of the varint that a block begins with, at most */
#define HEAD_BYTES   17 /* type, first reference, first time */
#define SAMPLE_ROOM  40 /* the longest sample with its tags, and a word that is written beyond */
#define LITERAL_FULL 40 /* a literal of so many bytes takes no more: a tag holds 60 */
#define COPY_MIN     4  /* a shorter one saves nothing */
#define COPY_MAX     11 /* these two: of a copy in two bytes */
#define DISTANCE_MAX 2047
#define SEEN_BITS    6

struct block {
    uint8_t *p;
    uint8_t *tag; /* of the literal that ends at p; NULL: none does */
};

/* Where the next n bytes go as they are; n is 1 to 20. */
static inline uint8_t *literal(struct block *b, size_t n)
{
    if (!b->tag || b->p - b->tag > LITERAL_FULL)
        b->tag = b->p++;
    b->p += n;
    *b->tag = (uint8_t)((b->p - b->tag - 2) << 2);
    return b->p - n;
}

static inline void copy(struct block *b, size_t n, size_t distance)
{
    *b->p++ = (uint8_t)(distance >> 8 << 5 | (n - COPY_MIN) << 2 | 1);
    *b->p++ = (uint8_t)distance;
    b->tag = NULL;
}

static inline size_t varint_bytes(uint64_t v)
{
    return (size_t)(70 - __builtin_clzll(v | 1)) / 7;
}

/* The bytes of v from the `from`th on. `differs` has the bits in which the value `distance` before it is another; some are. */
static inline void value_rest(struct block *b, uint64_t v, size_t from, uint64_t differs,
                              size_t distance)
{
    const size_t same = (uint32_t)differs ? 0 : (size_t)__builtin_ctzll(differs) / 8;
    put_be64(literal(b, sizeof v - from - same), v << 8 * from);
    if (same)
        copy(b, same, distance);
}

/* Returns the length of the record. */
static inline size_t pack(struct block *b, const struct record_sample *v, size_t n)
{
    struct {
        uint64_t v;
        size_t end; /* in the record; 0: there is none */
    } seen[1 << SEEN_BITS] = { 0 };
    const struct record_sample first = v[0];
    uint64_t last = (uint64_t)first.t, run_ref = UINT64_MAX,
             run_t = 0; /* a run: samples whose places differ in the first byte alone */
    size_t end = HEAD_BYTES, run_end = 0, place = 0; /* run_end: of its first sample */
    for (const struct record_sample *s = v; s < v + n; last = s++->v) {
        const uint64_t ref = zigzag((int64_t)(s->ref - first.ref)),
                       t = (uint64_t)s->t - (uint64_t)first.t, value = s->v;
        if (UNLIKELY(ref >> 7 != run_ref || t != run_t)) {
            run_ref = ref >> 7;
            run_t = t;
            place = varint_bytes(ref) + varint_bytes(zigzag((int64_t)t));
            run_end = end + place + sizeof value;
        }
        end += place + sizeof value;
        const size_t slot = value * UINT64_C(0x9e3779b97f4a7c15) >> (64 - SEEN_BITS);
        size_t distance = place + sizeof value;
        uint64_t differs = value ^ last;
        if (seen[slot].v == value && seen[slot].end && end - seen[slot].end <= DISTANCE_MAX) {
            distance = end - seen[slot].end;
            differs = 0;
        }
        seen[slot].v = value;
        seen[slot].end = end;
        size_t same = differs ? (size_t)__builtin_clzll(differs) / 8 : sizeof value;
        if (end - distance >= run_end && place - 1 + same >= COPY_MIN &&
            place - 1 + same <= COPY_MAX) {
            *literal(b, 1) = (uint8_t)(run_ref ? ref | 0x80 : ref);
            copy(b, place - 1 + same, distance);
        } else {
            uint8_t *p = literal(b, place);
            put_uvarint(p + put_uvarint(p, ref), zigzag((int64_t)t));
            same = same < COPY_MIN ? 0 : same;
            if (same)
                copy(b, same, distance);
        }
        if (differs)
            value_rest(b, value, same, differs, distance);
    }
    return end;
}

void packed_samples_write(struct buf *out, const struct record_sample *v, size_t n)
{
    ASSERT(n > 0 && n <= PACKED_SAMPLES_MAX);
    buf_reserve(out, LENGTH_BYTES + 1 + HEAD_BYTES + n * SAMPLE_ROOM);
    uint8_t *start = (uint8_t *)out->p + out->n;
    struct block b = { .p = start + LENGTH_BYTES };
    uint8_t *head = literal(&b, HEAD_BYTES);
    head[0] = RECORD_SAMPLES;
    put_be64(head + 1, v[0].ref);
    put_be64(head + 9, (uint64_t)v[0].t);
    const size_t length_bytes = put_uvarint(start, pack(&b, v, n)),
                 rest = (size_t)(b.p - start) - LENGTH_BYTES;
    ASSERT(length_bytes <= LENGTH_BYTES);
    if (length_bytes < LENGTH_BYTES)
        memmove(start + length_bytes, start + LENGTH_BYTES, rest);
    out->n += length_bytes + rest;
    ASSERT(out->n < out->capacity); /* SAMPLE_ROOM was enough */
    out->p[out->n] = 0;
}
