/* Variable-width integers and XOR-encoded floats in bit streams.
 *
 * - V1: The writer uses the smallest width that holds a value, so equal data has equal bytes on
 *   every server.
 * - V2: As in Prometheus, a writer starts without a window, and a reader starts with a window of
 *   all 64 bits. */
#include "tsdb/block/chunkenc/bits_int.h"

#include "base/minmax.h"

const uint8_t varbit_widths[9] = { 0, 3, 6, 9, 12, 18, 25, 56, 64 };

/* Writes the prefix for width class k and then the payload. The prefix is k ones and a zero, or
 * eight ones for the last class. */
static void put_class(struct bit_writer *w, unsigned k, uint64_t payload)
{
    unsigned prefix_bits = k < 8 ? k + 1 : 8;
    uint64_t prefix = k < 8 ? ((UINT64_C(1) << k) - 1) << 1 : 0xff;
    bit_writer_put(w, prefix, prefix_bits);
    if (varbit_widths[k])
        bit_writer_put(w, payload, varbit_widths[k]);
}

void bit_writer_varbit_int(struct bit_writer *w, int64_t v)
{
    unsigned k = 0;
    if (v != 0) {
        k = 1;
        while (k < 8 && !bits_fit(v, varbit_widths[k]))
            k++;
    }
    put_class(w, k, (uint64_t)v);
}

void bit_writer_varbit_uint(struct bit_writer *w, uint64_t v)
{
    unsigned k = 0;
    if (v != 0) {
        k = 1;
        while (k < 8 && v >> varbit_widths[k] != 0)
            k++;
    }
    put_class(w, k, v);
}

void xor_column_write(struct xor_column *c, struct bit_writer *w, uint64_t v)
{
    uint64_t changed = v ^ c->v;
    c->v = v;
    if (changed == 0) {
        bit_writer_put(w, 0, 1);
        return;
    }

    unsigned lead = (unsigned)__builtin_clzll(changed);
    unsigned trail = (unsigned)__builtin_ctzll(changed);
    lead = min_u32(lead, XOR_LEAD_MAX);

    /* Reuse the current window if the changed bits fit into it. */
    if (c->lead != XOR_NO_WINDOW && lead >= c->lead && trail >= c->trail) {
        bit_writer_put(w, XOR_SAME_WINDOW, XOR_SAME_WINDOW_BITS);
        bit_writer_put(w, changed >> c->trail, 64u - c->lead - c->trail);
        return;
    }

    unsigned meaningful = 64 - lead - trail;
    c->lead = (uint8_t)lead;
    c->trail = (uint8_t)trail;
    bit_writer_put(w, xor_new_window(lead, meaningful), XOR_NEW_WINDOW_BITS);
    bit_writer_put(w, changed >> trail, meaningful);
}

void xor_column_read(struct xor_column *c, struct bit_reader *r)
{
    if (!bit_reader_take(r, 1))
        return;

    if (bit_reader_take(r, 1)) {
        unsigned lead = (unsigned)bit_reader_take(r, 5);
        unsigned meaningful = (unsigned)bit_reader_take(r, 6);
        if (meaningful == 0)
            meaningful = 64;
        if (lead + meaningful > 64) {
            r->bad = true;
            return;
        }
        c->lead = (uint8_t)lead;
        c->trail = (uint8_t)(64 - lead - meaningful);
    }

    unsigned n = 64u - c->lead - c->trail;
    c->v ^= bit_reader_take(r, n) << c->trail;
}
