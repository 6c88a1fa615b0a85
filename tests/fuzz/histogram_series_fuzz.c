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

static struct int_side any_side(struct arena *a, struct str *in, uint64_t *total)
{
    static const int32_t offsets[] = {
        0, 1, 2, 5, 100, INT32_MAX, -3, INT32_MIN
    }; /* the last two only begin a side */
    struct histogram_span *spans = arena_alloc_array(a, SPANS_MAX, sizeof *spans);
    int64_t *deltas = arena_alloc_array(a, SPANS_MAX * LENGTH_MAX, sizeof *deltas), before = 0;
    struct int_side s = { .spans = spans,
                          .spans_count = byte(in) % (SPANS_MAX + 1),
                          .deltas = deltas };
    for (size_t i = 0; i < s.spans_count; i++) {
        spans[i].offset = offsets[byte(in) % (ARRAY_LEN(offsets) - (i ? 2 : 0))];
        spans[i].length = byte(in) % (LENGTH_MAX + 1);
        for (size_t k = 0; k < spans[i].length; k++) {
            int64_t count = byte(in) % 4;
            deltas[s.deltas_count++] = count - before;
            *total += (uint64_t)count;
            before = count;
        }
    }
    return s;
}

static struct int_histogram any_histogram(struct arena *a, struct str *in)
{
    const uint8_t kind = byte(in);
    struct int_histogram h = { .hint = (enum counter_reset_hint)(kind & 3),
                               .schema = kind >> 2 & 1,
                               .sum = kind >= 240 ? stale_nan() : kind };
    struct err err = { 0 };
    h.zero_threshold = kind >> 4 == 14 ? 3 : 0;
    h.count = h.zero_count = kind >> 3 & 1;
    h.positive = any_side(a, in, &h.count);
    h.negative = any_side(a, in, &h.count);

    /* Appenders reject a bucket index that overflows, but older data can have one. */
    ASSERT(int_histogram_check(&h, &err) || str_ends(err_text(&err), STR("is out of range")));
    int_histogram_copy(a, &h, &h); /* As in the head, empty arrays are NULL. */
    return h;
}

/* Hashes the non-empty buckets, independently of the span layout. */
static uint64_t digest(const struct float_side *s)
{
    uint64_t sum = 0;
    int64_t index = 0;
    for (size_t i = 0, bucket = 0; i < s->spans_count; i++) {
        index += s->spans[i].offset;
        for (size_t k = 0; k < s->spans[i].length; k++, index++, bucket++)
            if (s->buckets[bucket] != 0)
                sum = (sum * 31 + (uint64_t)index) * 31 + f64_bits(s->buckets[bucket]);
    }
    return sum;
}

/* Checks that the chunk decodes to `written`, which is indexed by time. */
static void reads_back(const struct histogram_chunk *c, const struct float_histogram *written)
{
    const struct str bytes = str_of((const char *)c->out.p, histogram_chunk_bytes(c));
    struct columns out = { 0 };
    struct err err = { 0 };
    ASSERT(chunk_decode(c->is_float ? CHUNK_FLOAT_HISTOGRAM : CHUNK_HISTOGRAM, bytes, INT64_MIN,
                        INT64_MAX, &out, &err) &&
           out.hn == c->n);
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
static void compute(struct arena *a, const struct float_histogram *before,
                    const struct float_histogram *after)
{
    struct float_histogram h, lost;
    struct histogram_notes notes = { 0 };
    (void)float_histogram_is_reset(a, after, before);
    float_histogram_copy(a, after, &h);
    ASSERT(float_histogram_sub(a, &h, before, &notes));
    float_histogram_compact(a, &h);
    float_histogram_kahan_init(a, &h, &lost);
    ASSERT(float_histogram_kahan_add(a, &h, &lost, before, &notes));
    float_histogram_kahan_finish(&h, &lost);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str in = str_of((const char *)data, size);
    const bool is_float = byte(&in) & 1;
    struct float_histogram written[SAMPLES_MAX];
    struct histogram_chunk c = { 0 };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int64_t t = 0; in.n && t < SAMPLES_MAX; t++) {
        const struct int_histogram h = any_histogram(&a, &in);
        float_histogram_from_int(&a, &h, &written[t]);
        const struct histogram_sample s = { .t = t,
                                            .h = is_float ? NULL : &h,
                                            .fh = is_float ? &written[t] : NULL };
        enum reset_flag flag = histogram_chunk_first_flag(NULL, &s);
        if (t == 0 || !histogram_chunk_append(&c, &s, &flag))
            histogram_chunk_start(&c, &s, flag);
        reads_back(&c, written);
        if (t > 0)
            compute(&a, &written[t - 1], &written[t]);
    }
    histogram_chunk_deinit(&c);
    arena_deinit(&a);
    return 0;
}
