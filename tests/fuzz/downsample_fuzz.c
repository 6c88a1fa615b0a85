/* Fuzzes downsampling. Arbitrary chunks must be rejected, or produce chunks that can be read and
 * downsampled again.
 *
 * The first byte selects the source resolution. It is followed by items that each end with 0xfe and
 * consist of an encoding byte and data. An item is a raw chunk or one part of an aggregate chunk.
 * The bits above the encoding select the part. */
#include "base/mem.h"
#include "longterm/downsample/downsample.h"
#include "tsdb/block/chunkenc/chunk.h"

#define FIVE_MINUTES_MS 300000
#define HOUR_MS         3600000

static void check_aggregates_decode(const struct chunk_list *out)
{
    struct columns c = { 0 };
    struct aggr_chunk aggr;
    struct err err;
    for (size_t i = 0; i < out->n; i++) {
        bool ok = aggr_chunk_decode(out->v[i].bytes, &aggr, &err);
        for (size_t k = 0; ok && k < AGGREGATES; k++) {
            columns_reset(&c);
            ok = aggr_part_read(&aggr.parts[k], &c, &err);
        }
        ASSERT(ok && out->v[i].mint <= out->v[i].maxt);
    }
    columns_deinit(&c);
}

/* Downsamples raw chunks (from_ms is 0) to five minutes, and five-minute chunks to one hour. Each
 * result must be readable. */
static void downsample(const struct chunk_list *in, int64_t from_ms)
{
    struct downsampler d = { .from_ms = from_ms, .to_ms = from_ms ? HOUR_MS : FIVE_MINUTES_MS };
    struct chunk_list out = { .arena = in->arena };
    struct err err;
    if (in->n && downsample_series(&d, in, &out, &err)) {
        check_aggregates_decode(&out);
        if (from_ms == 0)
            downsample(&out, d.to_ms);
    }
    downsampler_deinit(&d);
    chunk_list_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    bool raw = data[0] & 1;
    struct aggr_chunk aggr = { 0 };
    struct buf encoded = { 0 };
    struct arena a;
    struct err err;
    arena_init(&a, ARENA_NO_LIMIT);
    struct chunk_list list = { .arena = &a };
    for (size_t from = 1, to; from + 2 <= size; from = to + 1) {
        for (to = from + 2; to < size && data[to] != 0xfe;)
            to++;
        struct encoded_chunk c = { .mint = (int64_t)from,
                                   .maxt = (int64_t)to,
                                   .encoding = data[from] & 7,
                                   .bytes = str_of((const char *)data + from + 1, to - from - 1) };
        if (!raw) {
            for (size_t k = 0; k < AGGREGATES; k++)
                if (data[from] >> (3 + k) & 1)
                    aggr.parts[k] = (struct aggr_part){ c.encoding, c.bytes };
            buf_reset(&encoded);
            aggr_chunk_encode(&aggr, &encoded);
            c.encoding = CHUNK_AGGR;
            c.bytes = buf_view(&encoded);
        }
        if (!chunk_list_add(&list, &c, &err))
            break;
    }
    downsample(&list, raw ? 0 : FIVE_MINUTES_MS);
    buf_deinit(&encoded);
    chunk_list_deinit(&list);
    arena_deinit(&a);
    return 0;
}
