/* Writes a series of histograms with varying layouts into chunks. Each must read back with its
 * original buckets. The histograms are valid by construction, because a fuzzer does not find two
 * consecutive ones with consistent spans, buckets and counts. The first byte selects float or
 * integer histograms. */
#include "model/sample.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/chunkenc/histogram.h"

enum { SAMPLES_MAX = 16, SPANS_MAX = 3, LENGTH_MAX = 3 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint8_t byte(struct str *in)
{
    if (in->n == 0)
        return 0;
    in->n--;
    return (uint8_t)*in->p++;
}

/* Builds the positive or negative buckets of a histogram from input bytes, and adds their counts to
 * *total. */
static struct int_side any_side(struct arena *arena, struct str *in, uint64_t *total)
{
    static const int32_t offsets[] = {
        0, 1, 2, 5, 100, INT32_MAX, -3, INT32_MIN
    }; /* the last two only begin a side */
    struct histogram_span *spans = arena_alloc_array(arena, SPANS_MAX, sizeof *spans);
    int64_t *deltas = arena_alloc_array(arena, SPANS_MAX * LENGTH_MAX, sizeof *deltas), before = 0;
    struct int_side side = { .spans = spans,
                             .spans_count = byte(in) % (SPANS_MAX + 1),
                             .deltas = deltas };

    for (size_t i = 0; i < side.spans_count; i++) {
        spans[i].offset = offsets[byte(in) % (ARRAY_LEN(offsets) - (i ? 2 : 0))];
        spans[i].length = byte(in) % (LENGTH_MAX + 1);
        for (size_t k = 0; k < spans[i].length; k++) {
            int64_t count = byte(in) % 4;
            deltas[side.deltas_count++] = count - before;
            *total += (uint64_t)count;
            before = count;
        }
    }
    return side;
}

/* Builds a histogram with consistent counts. Its first input byte sets the reset hint (bits 0 and
 * 1), the schema (bit 2) and the zero count (bit 3). A high nibble of 14 widens the zero bucket,
 * and 15 makes a staleness marker. */
static struct int_histogram any_histogram(struct arena *arena, struct str *in)
{
    const uint8_t kind = byte(in);
    struct int_histogram histogram = { .hint = (enum counter_reset_hint)(kind & 3),
                                       .schema = kind >> 2 & 1,
                                       .sum = kind >= 240 ? stale_nan() : kind };
    struct err err = { 0 };
    histogram.zero_threshold = kind >> 4 == 14 ? 3 : 0;
    histogram.count = histogram.zero_count = kind >> 3 & 1;
    histogram.positive = any_side(arena, in, &histogram.count);
    histogram.negative = any_side(arena, in, &histogram.count);

    /* Appenders reject a bucket index that overflows, but older data can have one. */
    ASSERT(int_histogram_check(&histogram, &err) ||
           str_ends(err_text(&err), STR("is out of range")));
    int_histogram_copy(arena, &histogram, &histogram); /* As in the head, empty arrays are NULL. */
    return histogram;
}

/* Hashes the non-empty buckets, independently of the span layout. */
static uint64_t digest(const struct float_side *side)
{
    uint64_t sum = 0;
    int64_t index = 0;
    for (size_t i = 0, bucket = 0; i < side->spans_count; i++) {
        index += side->spans[i].offset;
        for (size_t k = 0; k < side->spans[i].length; k++, index++, bucket++)
            if (side->buckets[bucket] != 0)
                sum = (sum * 31 + (uint64_t)index) * 31 + f64_bits(side->buckets[bucket]);
    }
    return sum;
}

/* Checks that the chunk decodes to `written`, which is indexed by time. */
static void reads_back(const struct histogram_chunk *chunk, const struct float_histogram *written)
{
    const struct str bytes = str_of((const char *)chunk->out.p, histogram_chunk_bytes(chunk));
    struct columns out = { 0 };
    struct err err = { 0 };
    ASSERT(chunk_decode(chunk->is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM, bytes, INT64_MIN,
                        INT64_MAX, &out, &err) &&
           out.hn == chunk->n);

    for (size_t i = 0; i < out.hn; i++) {
        const struct float_histogram *got = out.h[i], *want = &written[out.ht[i]];
        ASSERT(f64_bits(got->sum) == f64_bits(want->sum));
        if (is_stale_nan(want->sum))
            continue;
        ASSERT(got->schema == want->schema && got->count == want->count &&
               got->zero_count == want->zero_count);
        ASSERT(digest(&got->positive) == digest(&want->positive) &&
               digest(&got->negative) == digest(&want->negative));
    }
    columns_deinit(&out);
}

/* Performs the operations that rate() and sum() apply to two histograms. */
static void compute(struct arena *arena, const struct float_histogram *before,
                    const struct float_histogram *after)
{
    struct float_histogram histogram, lost;
    struct histogram_notes notes = { 0 };
    (void)float_histogram_is_reset(arena, after, before);
    float_histogram_copy(arena, after, &histogram);
    ASSERT(float_histogram_sub(arena, &histogram, before, &notes));
    float_histogram_compact(arena, &histogram);
    float_histogram_kahan_init(arena, &histogram, &lost);
    ASSERT(float_histogram_kahan_add(arena, &histogram, &lost, before, &notes));
    float_histogram_kahan_finish(&histogram, &lost);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str in = str_of((const char *)data, size);
    const bool is_float = byte(&in) & 1;
    struct float_histogram written[SAMPLES_MAX];
    struct histogram_chunk chunk = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (int64_t t = 0; in.n && t < SAMPLES_MAX; t++) {
        const struct int_histogram histogram = any_histogram(&arena, &in);
        float_histogram_from_int(&arena, &histogram, &written[t]);
        const struct histogram_sample sample = { .t = t,
                                                 .h = is_float ? NULL : &histogram,
                                                 .fh = is_float ? &written[t] : NULL };
        enum reset_flag flag = histogram_chunk_first_flag(NULL, &sample);
        if (t == 0 || !histogram_chunk_append(&chunk, &sample, &flag))
            histogram_chunk_start(&chunk, &sample, flag);
        reads_back(&chunk, written);
        if (t > 0)
            compute(&arena, &written[t - 1], &written[t]);
    }

    histogram_chunk_deinit(&chunk);
    arena_deinit(&arena);
    return 0;
}
