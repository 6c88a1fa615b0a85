/* Encodes and decodes the five parts of an aggregate chunk, and replays counters across chunk
 * boundaries. */
#include "tsdb/block/chunkenc/aggr.h"

#include "tsdb/block/bytes.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/xor.h"

void aggr_chunk_encode(const struct aggr_chunk *c, struct buf *out)
{
    for (size_t i = 0; i < AGGREGATES; i++) {
        const struct aggr_part *p = &c->parts[i];
        if (p->encoding == CHUNK_NONE) {
            buf_byte(out, 0);
            continue;
        }

        ASSERT(p->bytes.n > 0);
        buf_uvarint(out, p->bytes.n);
        buf_byte(out, (char)p->encoding);
        buf_str(out, p->bytes);
    }
}

bool aggr_chunk_decode(struct str bytes, struct aggr_chunk *c, struct err *err)
{
    struct cursor in = cursor_of(bytes.p, bytes.n);
    *c = (struct aggr_chunk){ 0 };
    for (size_t i = 0; i < AGGREGATES; i++) {
        uint64_t n = take_uvarint(&in);
        if (n == 0)
            continue;

        c->parts[i].encoding = get_u8(&in);
        c->parts[i].bytes = take_bytes(&in, n);
        if (!in.bad && !chunk_encoding_known(c->parts[i].encoding))
            return err_set(err, ERR_CORRUPT, "aggregate chunk: unknown encoding %u",
                           c->parts[i].encoding);
    }
    return !in.bad || err_set(err, ERR_CORRUPT, "aggregate chunk is cut short");
}

bool aggr_part_read(const struct aggr_part *p, struct columns *out, struct err *err)
{
    bool ascends;
    if (p->encoding == CHUNK_NONE)
        return true;

    /* Only counters repeat a timestamp, which chunk_decode() would reject, and they always use XOR.
     */
    if (p->encoding != CHUNK_XOR)
        return chunk_decode(p->encoding, p->bytes, INT64_MIN, INT64_MAX, out, err);

    size_t n = chunk_samples(p->encoding, p->bytes);
    if (n == 0)
        return true;
    columns_reserve(out, n);
    if (!xor_decode((const uint8_t *)p->bytes.p, p->bytes.n, out->t + out->n, out->v + out->n,
                    &ascends, err))
        return false;
    out->n += n;
    return true;
}

void counter_replay_columns(struct counter_replay *r, struct columns *c, size_t from)
{
    struct counter_replay state = *r; /* A local copy stays in registers. */
    int64_t *t = c->t;
    double *v = c->v;
    size_t n = from;

    for (size_t i = from, end = c->n; i < end; i++) {
        if (LIKELY(state.began && t[i] > state.t && v[i] >= state.last)) {
            state.total += v[i] - state.last;
            state.last = v[i];
            t[n] = state.t = t[i];
            v[n++] = state.total;
        } else if (counter_replay_step(&state, t[i], v[i], &v[n])) {
            t[n++] = state.t;
        }
    }

    c->n = n;
    *r = state;
}
