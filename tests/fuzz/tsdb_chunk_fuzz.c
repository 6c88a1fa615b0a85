/* Fuzzes chunk decoding. The first byte selects the encoding. Decoded samples must ascend in time
 * and survive a round trip. */
#include "base/buf.h"
#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"
#include "tsdb/block/chunkenc/xor.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t bits_of(double v)
{
    uint64_t u;
    memcpy(&u, &v, sizeof u);
    return u;
}

/* Encodes the float samples as an XOR chunk, and checks that it decodes to the same bits. */
static void floats_survive(const struct columns *columns)
{
    uint8_t *bytes = mem_alloc(columns->n * XOR_SAMPLE_BYTES_MAX + XOR_STEP_BYTES + 2);
    int64_t *t = mem_alloc((columns->n + 1) * sizeof *t);
    double *v = mem_alloc((columns->n + 1) * sizeof *v);
    struct xor_state state = { 0 };
    struct xor_step step;
    struct err err;

    for (size_t i = 0; i < columns->n; i++) {
        size_t n = xor_bytes(&state);
        xor_append(&state, n ? bytes[n - 1] : 0, columns->t[i], bits_of(columns->v[i]), &step);
        memcpy(bytes + step.at, step.bytes, step.n);

        /* A chunk starts with its 16-bit sample count. */
        bytes[0] = (uint8_t)(state.n >> 8);
        bytes[1] = (uint8_t)state.n;
    }

    if (columns->n) {
        bool ascends;
        ASSERT(xor_decode(bytes, xor_bytes(&state), t, v, &ascends, &err));
        ASSERT(memcmp(t, columns->t, columns->n * sizeof *t) == 0 &&
               memcmp(v, columns->v, columns->n * sizeof *v) == 0);
    }
    mem_free(bytes);
    mem_free(t);
    mem_free(v);
}

/* Encodes the histograms again and checks that the last chunk decodes to the last samples. */
static void histograms_survive(const struct columns *in)
{
    struct histogram_chunk chunk = { 0 };
    struct columns out = { 0 };
    struct err err = { 0 };
    size_t first = 0;
    for (size_t i = 0; i < in->hn; i++) {
        struct histogram_sample sample = { .t = in->ht[i], .fh = in->h[i] };
        enum reset_flag flag = FLAG_UNKNOWN;
        if (!float_histogram_check(in->h[i], &err)) {
            histogram_chunk_deinit(&chunk);
            return; /* An appender would have rejected this sample. */
        }
        if (i == 0 || !histogram_chunk_append(&chunk, &sample, &flag)) {
            histogram_chunk_start(&chunk, &sample, flag);
            first = i;
        }
    }

    if (in->hn) {
        struct str bytes = str_of((const char *)chunk.out.p, histogram_chunk_bytes(&chunk));
        ASSERT(chunk_decode(CHUNK_FLOAT_HISTOGRAM, bytes, INT64_MIN, INT64_MAX, &out, &err));
        ASSERT(out.hn == in->hn - first);
        for (size_t i = 0; i < out.hn; i++)
            ASSERT(out.ht[i] == in->ht[first + i] &&
                   bits_of(out.h[i]->sum) == bits_of(in->h[first + i]->sum));
    }
    histogram_chunk_deinit(&chunk);
    columns_deinit(&out);
}

/* Decodes an XOR chunk in two parts. If the chunk is valid, `whole` has its samples, and the parts
 * must have the same. */
static void resuming_matches(struct str bytes, size_t split, const struct columns *whole)
{
    const size_t n = bytes.n >= 2 ? get_be16(bytes.p) : 0;
    if (n == 0 || n > XOR_RESUME_SAMPLES_MAX)
        return;

    int64_t t[XOR_RESUME_SAMPLES_MAX];
    double v[XOR_RESUME_SAMPLES_MAX];
    struct xor_state position = { 0 };
    uint8_t *padded = memcpy(mem_alloc(bytes.n + XOR_RESUME_PADDING), bytes.p, bytes.n);
    const bool ok = xor_resume(&position, padded, bytes.n, split % (n + 1), t, v) &&
                    xor_resume(&position, padded, bytes.n, n, t, v);
    ASSERT(whole->n != n || (ok && memcmp(t, whole->t, n * sizeof *t) == 0 &&
                             memcmp(v, whole->v, n * sizeof *v) == 0));
    mem_free(padded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct columns columns = { 0 }, part = { 0 };
    struct err err = { 0 };
    if (size == 0)
        return 0;

    uint8_t encoding = data[0] % 8;
    struct str bytes = str_of((const char *)data + 1, size - 1);
    const bool decoded = chunk_decode(encoding, bytes, INT64_MIN, INT64_MAX, &columns, &err);
    if (encoding == CHUNK_XOR)
        resuming_matches(bytes, data[0] / 8, &columns);
    if (!decoded) {
        ASSERT(err.code != ERR_NONE && columns.n == 0 && columns.hn == 0);
        columns_deinit(&columns);
        return 0;
    }

    ASSERT(columns.n + columns.hn == chunk_samples(encoding, bytes));
    for (size_t i = 1; i < columns.n; i++)
        ASSERT(columns.t[i - 1] < columns.t[i]);
    for (size_t i = 1; i < columns.hn; i++)
        ASSERT(columns.ht[i - 1] < columns.ht[i]);

    /* A narrower time range must omit exactly the first and the last sample. */
    if (columns.n > 2) {
        ASSERT(chunk_decode(encoding, bytes, columns.t[1], columns.t[columns.n - 2], &part, &err));
        ASSERT(part.n == columns.n - 2 && part.t[0] == columns.t[1]);
    }
    floats_survive(&columns);
    histograms_survive(&columns);
    columns_deinit(&columns);
    columns_deinit(&part);
    return 0;
}
