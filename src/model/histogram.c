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

static void *copy_array(struct arena *arena, const void *from, size_t count, size_t size)
{
    if (count == 0)
        return NULL;
    void *to = arena_alloc_array(arena, count, size);
    memcpy(to, from, count * size);
    return to;
}

static struct float_side copy_side(struct arena *arena, const struct float_side *side)
{
    return (struct float_side){
        .spans = copy_array(arena, side->spans, side->spans_count, sizeof *side->spans),
        .spans_count = side->spans_count,
        .buckets = copy_array(arena, side->buckets, side->buckets_count, sizeof *side->buckets),
        .buckets_count = side->buckets_count,
    };
}

void float_histogram_copy(struct arena *arena, const struct float_histogram *h,
                          struct float_histogram *out)
{
    struct float_histogram copy = *h;
    copy.positive = copy_side(arena, &h->positive);
    copy.negative = copy_side(arena, &h->negative);
    copy.custom_values =
        copy_array(arena, h->custom_values, h->custom_values_count, sizeof *h->custom_values);
    *out = copy;
}

static struct int_side copy_int_side(struct arena *arena, const struct int_side *side)
{
    return (struct int_side){
        .spans = copy_array(arena, side->spans, side->spans_count, sizeof *side->spans),
        .spans_count = side->spans_count,
        .deltas = copy_array(arena, side->deltas, side->deltas_count, sizeof *side->deltas),
        .deltas_count = side->deltas_count,
    };
}

void int_histogram_copy(struct arena *arena, const struct int_histogram *h,
                        struct int_histogram *out)
{
    struct int_histogram copy = *h;
    copy.positive = copy_int_side(arena, &h->positive);
    copy.negative = copy_int_side(arena, &h->negative);
    copy.custom_values =
        copy_array(arena, h->custom_values, h->custom_values_count, sizeof *h->custom_values);
    *out = copy;
}

static struct float_side side_from_int(struct arena *arena, const struct int_side *side)
{
    double *buckets = side->deltas_count > 0
                          ? arena_alloc_array(arena, side->deltas_count, sizeof *buckets)
                          : NULL;

    /* The sum is unsigned so that corrupt deltas wrap around, as they do in Prometheus. */
    uint64_t count = 0;
    for (size_t i = 0; i < side->deltas_count; i++) {
        count += (uint64_t)side->deltas[i];
        buckets[i] = (double)(int64_t)count;
    }

    return (struct float_side){
        .spans = copy_array(arena, side->spans, side->spans_count, sizeof *side->spans),
        .spans_count = side->spans_count,
        .buckets = buckets,
        .buckets_count = side->deltas_count,
    };
}

void float_histogram_from_int(struct arena *arena, const struct int_histogram *h,
                              struct float_histogram *out)
{
    *out = (struct float_histogram){
        .hint = h->hint,
        .schema = h->schema,
        .zero_threshold = h->zero_threshold,
        .zero_count = (double)h->zero_count,
        .count = (double)h->count,
        .sum = h->sum,
        .positive = side_from_int(arena, &h->positive),
        .negative = side_from_int(arena, &h->negative),
        .custom_values =
            copy_array(arena, h->custom_values, h->custom_values_count, sizeof *h->custom_values),
        .custom_values_count = h->custom_values_count,
    };
}

/* Iteration */

struct side_cursor histogram_side_start(const struct histogram_span *spans, size_t spans_count,
                                        size_t buckets_count)
{
    return (struct side_cursor){
        .spans = spans,
        .spans_count = spans_count,
        .next_index = spans_count > 0 ? spans[0].offset : 0,
        .buckets_count = buckets_count,
    };
}

bool histogram_side_next(struct side_cursor *cursor)
{
    while (cursor->span < cursor->spans_count &&
           cursor->in_span == cursor->spans[cursor->span].length) {
        cursor->span++;
        cursor->in_span = 0;
        if (cursor->span < cursor->spans_count)
            cursor->next_index = index_add(cursor->next_index, cursor->spans[cursor->span].offset);
    }

    if (cursor->span == cursor->spans_count || cursor->next_bucket == cursor->buckets_count)
        return false;

    cursor->index = cursor->next_index;
    cursor->bucket = cursor->next_bucket++;
    cursor->in_span++;
    cursor->next_index = index_add(cursor->next_index, 1);
    return true;
}

/* Returns mantissa * 2^exponent, saturating at 0 and infinity. */
static double scale_by_power_of_two(double mantissa, int64_t exponent)
{
    const int64_t exponent_max = 4096; /* Far outside the range of a double, but an int. */
    if (exponent > exponent_max)
        return (double)INFINITY;
    return exponent < -exponent_max ? 0 : ldexp(mantissa, (int)exponent);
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
        return exponent == DBL_MAX_EXP ? DBL_MAX : scale_by_power_of_two(1, exponent);
    }

    /* Each power of two is divided into 2^schema steps. The mantissas are in [0.5, 1), which adds
 * 1 to the exponent. */
    int32_t steps = 1 << schema;
    int32_t step = index & (steps - 1);
    int64_t exponent = ((int64_t)index - step) / steps + 1;
    double mantissa = histogram_mantissas[step << (HISTOGRAM_SCHEMA_MAX - schema)];

    /* The bound 2^1024 is replaced by DBL_MAX, so that the last finite bucket has a finite upper
     * bound. */
    return step == 0 && exponent == DBL_MAX_EXP + 1 ? DBL_MAX
                                                    : scale_by_power_of_two(mantissa, exponent);
}

/* Describes the bucket with this index, whose count is at `position` in the side's array. */
static void fill_bucket(const struct float_histogram *h, const struct float_side *side,
                        int32_t index, size_t position, struct histogram_bucket *bucket)
{
    bool positive = side == &h->positive;
    double outer = histogram_bound(h->schema, index, h->custom_values, h->custom_values_count);
    double inner =
        histogram_bound(h->schema, index_add(index, -1), h->custom_values, h->custom_values_count);

    *bucket = (struct histogram_bucket){
        .lower = positive ? inner : -outer,
        .upper = positive ? outer : -inner,
        .count = side->buckets[position],
        .index = index,
        .side = positive ? 1 : -1,
    };

    bool custom = h->schema == HISTOGRAM_SCHEMA_CUSTOM;
    bucket->lower_inclusive = custom ? index == 0 : bucket->lower < 0;
    bucket->upper_inclusive = custom || bucket->upper > 0;
}

void histogram_walk_start(struct histogram_walk *walk, const struct float_histogram *h,
                          bool descending)
{
    *walk = (struct histogram_walk){ .h = h, .descending = descending };
}

/* Returns the index after the last bucket of a side. */
static int32_t side_end(const struct float_side *side)
{
    int32_t index = 0;
    for (size_t i = 0; i < side->spans_count; i++)
        index = index_add(index_add(index, side->spans[i].offset), (int32_t)side->spans[i].length);
    return index;
}

/* Advances away from zero. in_span counts the buckets of the span that have been visited. */
static bool walk_outwards(struct histogram_walk *walk, const struct float_side *side,
                          int32_t *index, size_t *position)
{
    if (!walk->side_open) {
        walk->side_open = true;
        walk->span = walk->in_span = walk->bucket = 0;
        walk->index = side->spans_count > 0 ? side->spans[0].offset : 0;
    }

    while (walk->span < side->spans_count && walk->in_span == side->spans[walk->span].length) {
        walk->in_span = 0;
        walk->span++;
        if (walk->span < side->spans_count)
            walk->index = index_add(walk->index, side->spans[walk->span].offset);
    }

    if (walk->span == side->spans_count || walk->bucket == side->buckets_count)
        return false;

    *index = walk->index;
    *position = walk->bucket++;
    walk->in_span++;
    walk->index = index_add(walk->index, 1);
    return true;
}

/* Advances towards zero. in_span counts the buckets that remain in the span, and index is one more
 * than that of the next bucket. */
static bool walk_inwards(struct histogram_walk *walk, const struct float_side *side, int32_t *index,
                         size_t *position)
{
    if (!walk->side_open) {
        walk->side_open = true;
        walk->span = side->spans_count;
        walk->in_span = 0;
        walk->bucket = side->buckets_count;
        walk->index = side_end(side);
    }

    while (walk->in_span == 0) {
        if (walk->span == 0)
            return false;
        if (walk->span < side->spans_count)
            walk->index =
                (int32_t)((uint32_t)walk->index - (uint32_t)side->spans[walk->span].offset);
        walk->span--;
        walk->in_span = side->spans[walk->span].length;
    }

    if (walk->bucket == 0)
        return false;

    walk->in_span--;
    walk->index = index_add(walk->index, -1);
    walk->bucket--;
    *index = walk->index;
    *position = walk->bucket;
    return true;
}

/* Returns the next bucket of the current side, clipped at the zero threshold. */
static bool walk_side(struct histogram_walk *walk, struct histogram_bucket *bucket)
{
    const struct float_histogram *h = walk->h;
    bool first = walk->stage == HISTOGRAM_WALK_FIRST_SIDE;
    /* An ascending walk starts on the negative side and a descending one on the positive side. Both
     * move towards zero first. */
    bool negative = first != walk->descending;
    const struct float_side *side = negative ? &h->negative : &h->positive;
    int32_t index;
    size_t position;

    const bool found = first ? walk_inwards(walk, side, &index, &position)
                             : walk_outwards(walk, side, &index, &position);
    if (!found)
        return false;
    fill_bucket(h, side, index, position, bucket);
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM)
        return true;

    if (bucket->upper < 0 && bucket->upper > -h->zero_threshold)
        bucket->upper = -h->zero_threshold;
    if (bucket->lower > 0 && bucket->lower < h->zero_threshold)
        bucket->lower = h->zero_threshold;
    return true;
}

bool histogram_walk_next(struct histogram_walk *walk, struct histogram_bucket *bucket)
{
    if (walk->stage == HISTOGRAM_WALK_FIRST_SIDE) {
        if (walk_side(walk, bucket))
            return true;
        walk->stage = HISTOGRAM_WALK_SECOND_SIDE;
        walk->side_open = false;

        /* The zero bucket lies between the sides. */
        if (walk->h->zero_count > 0) {
            *bucket = (struct histogram_bucket){ .lower = -walk->h->zero_threshold,
                                                 .upper = walk->h->zero_threshold,
                                                 .lower_inclusive = true,
                                                 .upper_inclusive = true,
                                                 .count = walk->h->zero_count };
            return true;
        }
    }
    return walk_side(walk, bucket);
}

/* Comparison */

static bool same_bits(double a, double b)
{
    return f64_bits(a) == f64_bits(b);
}

bool histogram_same_bounds(const struct float_histogram *a, const struct float_histogram *b)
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
    struct side_cursor x = histogram_side_start(a->spans, a->spans_count, a->buckets_count);
    struct side_cursor y = histogram_side_start(b->spans, b->spans_count, b->buckets_count);

    for (;;) {
        bool more = histogram_side_next(&x);
        if (more != histogram_side_next(&y))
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
           histogram_same_bounds(a, b) &&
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
           histogram_same_bounds(&x, &y) &&
           same_side(&x.positive, a->positive.deltas, &y.positive, b->positive.deltas) &&
           same_side(&x.negative, a->negative.deltas, &y.negative, b->negative.deltas);
}

size_t float_histogram_size(const struct float_histogram *h)
{
    size_t words = h->positive.spans_count + h->positive.buckets_count + h->negative.spans_count +
                   h->negative.buckets_count + h->custom_values_count;

    /* These are the sizes that Prometheus counts, so that a query reaches the same sample limit. */
    const size_t fixed_bytes = 168, word_bytes = 8;
    return fixed_bytes + word_bytes * words;
}

/* Text */

static void write_bucket(struct buf *out, const struct histogram_bucket *bucket)
{
    buf_c(out, bucket->lower_inclusive ? ", [" : ", (");
    num_write_f64(out, bucket->lower, 'g', -1);
    buf_byte(out, ',');
    num_write_f64(out, bucket->upper, 'g', -1);
    buf_c(out, bucket->upper_inclusive ? "]:" : "):");
}

void float_histogram_write(struct buf *out, const struct float_histogram *h)
{
    struct histogram_walk walk;
    struct histogram_bucket bucket;

    buf_c(out, "{count:");
    num_write_f64(out, h->count, 'g', -1);
    buf_c(out, ", sum:");
    num_write_f64(out, h->sum, 'g', -1);

    histogram_walk_start(&walk, h, /*descending=*/false);
    while (histogram_walk_next(&walk, &bucket)) {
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

        write_bucket(out, &bucket);
        num_write_f64(out, bucket.count, 'g', -1);
    }

    buf_byte(out, '}');
}
