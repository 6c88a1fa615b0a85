/* Decodes the XOR2 chunks (encoding 4) of newer Prometheus versions. They are never written,
 * because released versions reject them. XOR2 has a joint prefix for the timestamp and the value,
 * five-bit staleness markers, and start timestamps, which this decoder skips.
 *
 * Y1: A staleness marker does not become the base of later XORs. The previous value remains the
 * base, or zero bits if there is none, and "unchanged" refers to that base. */
#include "tsdb/block/chunkenc/xor.h"

#include "model/sample.h"
#include "tsdb/block/chunkenc/bits_int.h"
#include "tsdb/block/chunkenc/chunk.h"

struct xor2 {
    struct bit_reader bits;
    struct xor_column base;
    int64_t t;
    uint64_t delta, v;
};

static void read_window(struct xor2 *decoder)
{
    unsigned lead = (unsigned)bit_reader_take(&decoder->bits, 5);
    unsigned width = (unsigned)bit_reader_take(&decoder->bits, 6);
    width = width ? width : 64;
    if (lead + width > 64) {
        decoder->bits.bad = true;
        return;
    }
    decoder->base.lead = (uint8_t)lead;
    decoder->base.trail = (uint8_t)(64 - lead - width);
}

static void read_payload(struct xor2 *decoder)
{
    decoder->base.v ^=
        bit_reader_take(&decoder->bits, 64u - decoder->base.lead - decoder->base.trail)
        << decoder->base.trail;
    decoder->v = decoder->base.v;
}

/* Reads a value. The prefix is 0 for unchanged, 10 for the current window, 110 for a new window,
 * and 111 for a staleness marker. */
static void read_value(struct xor2 *decoder)
{
    if (!bit_reader_take(&decoder->bits, 1)) {
        decoder->v = decoder->base.v;
    } else if (!bit_reader_take(&decoder->bits, 1)) {
        read_payload(decoder);
    } else if (!bit_reader_take(&decoder->bits, 1)) {
        read_window(decoder);
        read_payload(decoder);
    } else {
        decoder->v = STALE_NAN_BITS;
    }
}

/* Reads a signed field of fewer than 64 bits and extends its sign. */
static uint64_t read_twos_complement(struct bit_reader *bits, unsigned width)
{
    const uint64_t field = bit_reader_take(bits, width);
    return field >> (width - 1) ? field - (UINT64_C(1) << width) : field;
}

/* Reads a sample after the second. The number of leading ones selects the case. 0 and 1 keep the
 * interval, with an unchanged or changed value. 2, 3 and 4 have a delta of deltas of 13, 20 or 64
 * bits. 5 is a staleness marker. */
static void read_joint(struct xor2 *decoder)
{
    unsigned ones = 0;
    while (ones < 5 && bit_reader_take(&decoder->bits, 1))
        ones++;

    switch (ones) {
    case 0:
        decoder->v = decoder->base.v;
        break;
    case 1:
        if (bit_reader_take(&decoder->bits, 1))
            read_window(decoder);
        read_payload(decoder);
        break;
    case 2:
        decoder->delta += read_twos_complement(&decoder->bits, 13);
        read_value(decoder);
        break;
    case 3:
        decoder->delta += read_twos_complement(&decoder->bits, 20);
        read_value(decoder);
        break;
    case 4:
        decoder->delta += bit_reader_take(&decoder->bits, 64);
        read_value(decoder);
        break;
    default:
        decoder->v = STALE_NAN_BITS;
    }
    decoder->t = (int64_t)((uint64_t)decoder->t + decoder->delta);
}

bool xor2_decode(const uint8_t *p, size_t size, int64_t *t, double *v, struct err *err)
{
    if (size < 3)
        return err_set(err, ERR_CORRUPT, "chunk ends inside a sample");

    /* The header is a 16-bit sample count and one byte that says which samples have a start
     * timestamp (see chunk.h). */
    size_t n = get_be16(p);
    unsigned first_st = p[2] & CHUNK_ST_FROM_MASK;
    struct xor2 decoder = { .bits = { .p = p, .bytes = size, .pos = 24 } };
    for (size_t i = 0; i < n && !decoder.bits.bad; i++) {
        if (i == 0) {
            decoder.t = bit_reader_varint(&decoder.bits);
            decoder.v = bit_reader_take(&decoder.bits, 64);
            decoder.base.v = decoder.v == STALE_NAN_BITS ? 0 : decoder.v;
            if (p[2] & CHUNK_ST_ON_FIRST)
                bit_reader_varint(&decoder.bits);
        } else if (i == 1) {
            decoder.delta = bit_reader_uvarint(&decoder.bits);
            decoder.t = (int64_t)((uint64_t)decoder.t + decoder.delta);
            read_value(&decoder);
        } else {
            read_joint(&decoder);
        }

        /* Skip the start timestamp. */
        if (i > 0 && first_st && i >= first_st)
            bit_reader_varbit_int(&decoder.bits);

        t[i] = decoder.t;
        v[i] = f64_from_bits(decoder.v);
    }
    return decoder.bits.bad ? err_set(err, ERR_CORRUPT, "chunk ends inside a sample") : true;
}
