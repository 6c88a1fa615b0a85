/* Copies, compares, iterates over and prints native histograms. Arithmetic is in histogram_math.c
 * and validation is in histogram_check.c.
 *
 * Invariants:
 *
 * - The spans of a side describe as many buckets as its array holds. Validation checks this for
 *   external data, and iteration stops at whichever ends first.
 * - Indexes increase along a side. Empty spans and gaps of 0 are allowed and have no meaning. */
#include "model/histogram.h"

#include "base/num.h"
#include "model/histogram_int.h"
#include "model/sample.h"

#include <float.h>
#include <math.h>

bool histogram_schema_is_exponential(int32_t schema)
{
    return schema >= HISTOGRAM_SCHEMA_MIN && schema <= HISTOGRAM_SCHEMA_MAX;
}

bool float_histogram_is_stale(const struct float_histogram *h)
{
    return is_stale_nan(h->sum);
}

/* Copies */

static void *copy_array(struct arena *a, const void *from, size_t count, size_t size)
{
    if (count == 0)
        return NULL;
    void *to = arena_alloc_array(a, count, size);
    memcpy(to, from, count * size);
    return to;
}

static struct float_side copy_side(struct arena *a, const struct float_side *s)
{
    return (struct float_side){
        .spans = copy_array(a, s->spans, s->spans_count, sizeof *s->spans),
        .spans_count = s->spans_count,
        .buckets = copy_array(a, s->buckets, s->buckets_count, sizeof *s->buckets),
        .buckets_count = s->buckets_count,
    };
}

void float_histogram_copy(struct arena *a, const struct float_histogram *h,
                          struct float_histogram *out)
{
    struct float_histogram copy = *h;
    copy.positive = copy_side(a, &h->positive);
    copy.negative = copy_side(a, &h->negative);
    copy.custom_values =
        copy_array(a, h->custom_values, h->custom_values_count, sizeof *h->custom_values);
    *out = copy;
}

static struct int_side copy_int_side(struct arena *a, const struct int_side *s)
{
    return (struct int_side){
        .spans = copy_array(a, s->spans, s->spans_count, sizeof *s->spans),
        .spans_count = s->spans_count,
        .deltas = copy_array(a, s->deltas, s->deltas_count, sizeof *s->deltas),
        .deltas_count = s->deltas_count,
    };
}

void int_histogram_copy(struct arena *a, const struct int_histogram *h, struct int_histogram *out)
{
    struct int_histogram copy = *h;
    copy.positive = copy_int_side(a, &h->positive);
    copy.negative = copy_int_side(a, &h->negative);
    copy.custom_values =
        copy_array(a, h->custom_values, h->custom_values_count, sizeof *h->custom_values);
    *out = copy;
}

static struct float_side side_from_int(struct arena *a, const struct int_side *s)
{
    double *buckets =
        s->deltas_count > 0 ? arena_alloc_array(a, s->deltas_count, sizeof *buckets) : NULL;

    /* The sum is unsigned so that corrupt deltas wrap around, as they do in Prometheus. */
    uint64_t count = 0;
    for (size_t i = 0; i < s->deltas_count; i++) {
        count += (uint64_t)s->deltas[i];
        buckets[i] = (double)(int64_t)count;
    }

    return (struct float_side){
        .spans = copy_array(a, s->spans, s->spans_count, sizeof *s->spans),
        .spans_count = s->spans_count,
        .buckets = buckets,
        .buckets_count = s->deltas_count,
    };
}

void float_histogram_from_int(struct arena *a, const struct int_histogram *h,
                              struct float_histogram *out)
{
    *out = (struct float_histogram){
        .hint = h->hint,
        .schema = h->schema,
        .zero_threshold = h->zero_threshold,
        .zero_count = (double)h->zero_count,
        .count = (double)h->count,
        .sum = h->sum,
        .positive = side_from_int(a, &h->positive),
        .negative = side_from_int(a, &h->negative),
        .custom_values =
            copy_array(a, h->custom_values, h->custom_values_count, sizeof *h->custom_values),
        .custom_values_count = h->custom_values_count,
    };
}

/* Iteration */

struct side_cursor side_start(const struct histogram_span *spans, size_t spans_count,
                              size_t buckets_count)
{
    return (struct side_cursor){
        .spans = spans,
        .spans_count = spans_count,
        .next_index = spans_count > 0 ? spans[0].offset : 0,
        .buckets_count = buckets_count,
    };
}

bool side_next(struct side_cursor *c)
{
    while (c->span < c->spans_count && c->in_span == c->spans[c->span].length) {
        c->span++;
        c->in_span = 0;
        if (c->span < c->spans_count)
            c->next_index = index_add(c->next_index, c->spans[c->span].offset);
    }

    if (c->span == c->spans_count || c->next_bucket == c->buckets_count)
        return false;

    c->index = c->next_index;
    c->bucket = c->next_bucket++;
    c->in_span++;
    c->next_index = index_add(c->next_index, 1);
    return true;
}

/* Returns mantissa * 2^exponent, saturating at 0 and infinity. */
static double scale(double mantissa, int64_t exponent)
{
    return exponent > 4096    ? (double)INFINITY
           : exponent < -4096 ? 0
                              : ldexp(mantissa, (int)exponent);
}

double histogram_bound(int32_t schema, int32_t index, const double *custom_values,
                       size_t custom_values_count)
{
    if (schema == HISTOGRAM_SCHEMA_CUSTOM) {
        if (index < 0)
            return -INFINITY;
        return (size_t)index < custom_values_count ? custom_values[index] : (double)INFINITY;
    }

    ASSERT(histogram_schema_is_exponential(schema));
    if (schema < 0) {
        int64_t exponent = (int64_t)index * (INT64_C(1) << -schema);
        return exponent == 1024 ? DBL_MAX : scale(1, exponent);
    }

    int32_t steps = 1 << schema;
    int32_t step = index & (steps - 1);
    int64_t exponent = ((int64_t)index - step) / steps + 1;
    double mantissa = histogram_mantissas[step << (HISTOGRAM_SCHEMA_MAX - schema)];

    /* The bound 2^1024 is replaced by DBL_MAX, so that the last finite bucket has a finite upper
     * bound. */
    return step == 0 && exponent == 1025 ? DBL_MAX : scale(mantissa, exponent);
}

static void fill_bucket(const struct float_histogram *h, const struct float_side *side,
                        int32_t index, size_t bucket, struct histogram_bucket *b)
{
    bool positive = side == &h->positive;
    double outer = histogram_bound(h->schema, index, h->custom_values, h->custom_values_count);
    double inner =
        histogram_bound(h->schema, index_add(index, -1), h->custom_values, h->custom_values_count);

    *b = (struct histogram_bucket){
        .lower = positive ? inner : -outer,
        .upper = positive ? outer : -inner,
        .count = side->buckets[bucket],
        .index = index,
        .side = positive ? 1 : -1,
    };

    bool custom = h->schema == HISTOGRAM_SCHEMA_CUSTOM;
    b->lower_inclusive = custom ? index == 0 : b->lower < 0;
    b->upper_inclusive = custom || b->upper > 0;
}

void histogram_walk_start(struct histogram_walk *w, const struct float_histogram *h,
                          bool descending)
{
    *w = (struct histogram_walk){ .h = h, .descending = descending };
}

/* Returns the index after the last bucket of a side. */
static int32_t side_end(const struct float_side *s)
{
    int32_t index = 0;
    for (size_t i = 0; i < s->spans_count; i++)
        index = index_add(index_add(index, s->spans[i].offset), (int32_t)s->spans[i].length);
    return index;
}

/* Advances away from zero. in_span counts the buckets of the span that have been visited. */
static bool walk_outwards(struct histogram_walk *w, const struct float_side *s, int32_t *index,
                          size_t *bucket)
{
    if (!w->side_open) {
        w->side_open = true;
        w->span = w->in_span = w->bucket = 0;
        w->index = s->spans_count > 0 ? s->spans[0].offset : 0;
    }

    while (w->span < s->spans_count && w->in_span == s->spans[w->span].length) {
        w->in_span = 0;
        if (++w->span < s->spans_count)
            w->index = index_add(w->index, s->spans[w->span].offset);
    }

    if (w->span == s->spans_count || w->bucket == s->buckets_count)
        return false;

    *index = w->index;
    *bucket = w->bucket++;
    w->in_span++;
    w->index = index_add(w->index, 1);
    return true;
}

/* Advances towards zero. in_span counts the buckets that remain in the span, and index is one more
 * than that of the next bucket. */
static bool walk_inwards(struct histogram_walk *w, const struct float_side *s, int32_t *index,
                         size_t *bucket)
{
    if (!w->side_open) {
        w->side_open = true;
        w->span = s->spans_count;
        w->in_span = 0;
        w->bucket = s->buckets_count;
        w->index = side_end(s);
    }

    while (w->in_span == 0) {
        if (w->span == 0)
            return false;
        if (w->span < s->spans_count)
            w->index = (int32_t)((uint32_t)w->index - (uint32_t)s->spans[w->span].offset);
        w->in_span = s->spans[--w->span].length;
    }

    if (w->bucket == 0)
        return false;

    w->in_span--;
    w->index = index_add(w->index, -1);
    *index = w->index;
    *bucket = --w->bucket;
    return true;
}

/* Returns the next bucket of the current side, clipped at the zero threshold. */
static bool walk_side(struct histogram_walk *w, struct histogram_bucket *b)
{
    const struct float_histogram *h = w->h;
    bool first = w->stage == 0;
    bool negative = first != w->descending;
    const struct float_side *side = negative ? &h->negative : &h->positive;
    int32_t index;
    size_t bucket;

    if (!(first ? walk_inwards(w, side, &index, &bucket) : walk_outwards(w, side, &index, &bucket)))
        return false;
    fill_bucket(h, side, index, bucket, b);
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM)
        return true;

    if (b->upper < 0 && b->upper > -h->zero_threshold)
        b->upper = -h->zero_threshold;
    if (b->lower > 0 && b->lower < h->zero_threshold)
        b->lower = h->zero_threshold;
    return true;
}

bool histogram_walk_next(struct histogram_walk *w, struct histogram_bucket *b)
{
    for (; w->stage < 3; w->stage++, w->side_open = false) {
        if (w->stage != 1) {
            if (walk_side(w, b))
                return true;
        } else if (w->h->zero_count > 0 && !w->side_open) {
            w->side_open = true;
            *b = (struct histogram_bucket){ .lower = -w->h->zero_threshold,
                                            .upper = w->h->zero_threshold,
                                            .lower_inclusive = true,
                                            .upper_inclusive = true,
                                            .count = w->h->zero_count };
            return true;
        }
    }
    return false;
}

/* Comparison */

static bool same_bits(double a, double b)
{
    return f64_bits(a) == f64_bits(b);
}

bool same_bounds(const struct float_histogram *a, const struct float_histogram *b)
{
    if (a->custom_values_count != b->custom_values_count)
        return false;
    for (size_t i = 0; i < a->custom_values_count; i++)
        if (a->custom_values[i] != b->custom_values[i])
            return false;
    return true;
}

/* Compares two sides. a and b give the layouts, and in_a and in_b give the doubles or deltas, which
 * are compared bit for bit. */
static bool same_side(const struct float_side *a, const void *in_a, const struct float_side *b,
                      const void *in_b)
{
    struct side_cursor x = side_start(a->spans, a->spans_count, a->buckets_count);
    struct side_cursor y = side_start(b->spans, b->spans_count, b->buckets_count);

    for (;;) {
        bool more = side_next(&x);
        if (more != side_next(&y))
            return false;
        if (!more)
            return true;
        if (x.index != y.index || memcmp((const uint64_t *)in_a + x.bucket,
                                         (const uint64_t *)in_b + y.bucket, sizeof(uint64_t)) != 0)
            return false;
    }
}

bool float_histogram_eq(const struct float_histogram *a, const struct float_histogram *b)
{
    return a->schema == b->schema && same_bits(a->count, b->count) && same_bits(a->sum, b->sum) &&
           a->zero_threshold == b->zero_threshold && same_bits(a->zero_count, b->zero_count) &&
           same_bounds(a, b) &&
           same_side(&a->positive, a->positive.buckets, &b->positive, b->positive.buckets) &&
           same_side(&a->negative, a->negative.buckets, &b->negative, b->negative.buckets);
}

/* Returns a view of h that has its spans, bucket counts and custom bounds, but no observations. */
static struct float_histogram layout_of(const struct int_histogram *h)
{
    return (struct float_histogram){
        .positive = { h->positive.spans, h->positive.spans_count, NULL, h->positive.deltas_count },
        .negative = { h->negative.spans, h->negative.spans_count, NULL, h->negative.deltas_count },
        .custom_values = h->custom_values,
        .custom_values_count = h->custom_values_count,
    };
}

bool int_histogram_eq(const struct int_histogram *a, const struct int_histogram *b)
{
    const struct float_histogram x = layout_of(a), y = layout_of(b);
    return a->schema == b->schema && a->count == b->count && same_bits(a->sum, b->sum) &&
           a->zero_threshold == b->zero_threshold && a->zero_count == b->zero_count &&
           same_bounds(&x, &y) &&
           same_side(&x.positive, a->positive.deltas, &y.positive, b->positive.deltas) &&
           same_side(&x.negative, a->negative.deltas, &y.negative, b->negative.deltas);
}

size_t float_histogram_size(const struct float_histogram *h)
{
    size_t words = h->positive.spans_count + h->positive.buckets_count + h->negative.spans_count +
                   h->negative.buckets_count + h->custom_values_count;
    return 168 + 8 * words;
}

/* Text */

static void write_bucket(struct buf *b, const struct histogram_bucket *bucket)
{
    buf_c(b, bucket->lower_inclusive ? ", [" : ", (");
    num_write_f64(b, bucket->lower, 'g', -1);
    buf_byte(b, ',');
    num_write_f64(b, bucket->upper, 'g', -1);
    buf_c(b, bucket->upper_inclusive ? "]:" : "):");
}

void float_histogram_write(struct buf *b, const struct float_histogram *h)
{
    struct histogram_walk w;
    struct histogram_bucket bucket;

    buf_c(b, "{count:");
    num_write_f64(b, h->count, 'g', -1);
    buf_c(b, ", sum:");
    num_write_f64(b, h->sum, 'g', -1);

    histogram_walk_start(&w, h, false);
    while (histogram_walk_next(&w, &bucket)) {
        if (bucket.count == 0)
            continue;

        /* The text shows the unclipped bounds of a bucket that overlaps the zero bucket. */
        if (bucket.side != 0 && h->schema != HISTOGRAM_SCHEMA_CUSTOM) {
            double inner = histogram_bound(h->schema, index_add(bucket.index, -1), NULL, 0);
            if (bucket.side > 0)
                bucket.lower = inner;
            else
                bucket.upper = -inner;
        }

        write_bucket(b, &bucket);
        num_write_f64(b, bucket.count, 'g', -1);
    }

    buf_byte(b, '}');
}
