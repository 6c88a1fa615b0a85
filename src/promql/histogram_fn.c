/* Statistics that PromQL estimates from histogram buckets: quantiles, fractions and the variance.
 *
 * A histogram records how many observations fell into each bucket, but not where they lie inside
 * it. Every estimate assumes that they are spread evenly: on a logarithmic scale in the
 * exponential buckets of a native histogram, and on a linear scale in all other buckets. The rank
 * of a value is the estimated number of observations below it. A fraction is a difference of two
 * ranks, and a quantile is the inverse of the rank function.
 *
 * The formulas and special cases are those of histogram_quantile(), histogram_fraction() and
 * histogram_stdvar() in the Prometheus manual. The grouping of floating-point operations is
 * deliberate: it keeps the rounding the same as in Prometheus. */
#include "promql/eval_int.h"

#include <math.h>

/* Cumulative counts with a smaller relative difference than this differ only by rounding. */
#define COUNT_TOLERANCE 1e-12

/* ---- Interpolation inside one bucket ---- */

double promql_bucket_share(const struct histogram_bucket *b, double v, bool linear)
{
    if (linear)
        return (v - b->lower) / (b->upper - b->lower);

    /* A negative bucket mirrors a positive one, so measure outwards from the bound nearer to 0. */
    bool negative = v <= 0;
    double inner = log2(fabs(negative ? b->upper : b->lower));
    double outer = log2(fabs(negative ? b->lower : b->upper));
    double outwards = (log2(fabs(v)) - inner) / (outer - inner);
    return negative ? 1 - outwards : outwards;
}

/* The inverse of promql_bucket_share(): returns the value below which `share` of the bucket
 * lies. */
static double bucket_value_at(const struct histogram_bucket *b, double share, bool linear)
{
    if (linear)
        return b->lower + (b->upper - b->lower) * share;

    bool negative = b->lower < 0;
    double inner = log2(fabs(negative ? b->upper : b->lower));
    double outer = log2(fabs(negative ? b->lower : b->upper));
    double magnitude = exp2(inner + (outer - inner) * (negative ? 1 - share : share));
    return negative ? -magnitude : magnitude;
}

/* Returns the quantile for a q outside [0, 1], which does not depend on the histogram. */
static double quantile_out_of_range(double q)
{
    return isnan(q) ? F64_NAN : copysign(F64_INF, q);
}

/* ---- Classic histograms ---- */

/* Returns bucket i with both of its bounds and its own, non-cumulative count. The lowest bucket
 * starts at 0 if its upper bound is positive, and has no lower bound otherwise. */
static struct histogram_bucket classic_bucket_at(const struct classic_bucket *buckets, size_t i)
{
    struct histogram_bucket out = { .upper = buckets[i].upper, .count = buckets[i].cumulative };
    if (i > 0) {
        out.lower = buckets[i - 1].upper;
        out.count -= buckets[i - 1].cumulative;
    } else if (out.upper <= 0) {
        out.lower = -F64_INF;
    }
    return out;
}

/* Replaces the counts with their running maximum, ignoring changes that are only rounding errors.
 * Records real decreases in *repair. */
static void make_monotonic(struct classic_bucket *buckets, size_t n, struct classic_repair *repair)
{
    for (size_t i = 1; i < n; i++) {
        double below = buckets[i - 1].cumulative, current = buckets[i].cumulative;
        bool rounding = math_almost_equal(below, current, COUNT_TOLERANCE);
        if (rounding || current < below)
            buckets[i].cumulative = below;

        if (current < below && !rounding) {
            if (repair->buckets == 0)
                repair->lowest_bound = buckets[i].upper;
            repair->buckets++;
            repair->highest_bound = buckets[i].upper;
            repair->largest_decrease = fmax(repair->largest_decrease, below - current);
        }
    }
}

double promql_classic_quantile(double q, struct classic_bucket *buckets, size_t n,
                               struct classic_repair *repair)
{
    *repair = (struct classic_repair){ 0 };
    if (!(q >= 0 && q <= 1))
        return quantile_out_of_range(q);
    if (n < 2 || buckets[n - 1].upper != F64_INF)
        return F64_NAN;

    make_monotonic(buckets, n, repair);
    double total = buckets[n - 1].cumulative, rank = q * total;
    if (total == 0)
        return F64_NAN;

    /* Interpolation needs two finite bounds. A bucket with only one yields that bound. */
    for (size_t i = 0; i < n - 1; i++) {
        if (buckets[i].cumulative >= rank) {
            if (i == 0 && buckets[0].upper <= 0)
                return buckets[0].upper;
            struct histogram_bucket target = classic_bucket_at(buckets, i);
            double below = i > 0 ? buckets[i - 1].cumulative : 0;
            return bucket_value_at(&target, (rank - below) / target.count, /*linear=*/true);
        }
    }
    return buckets[n - 2].upper;
}

/* Returns the rank of v, which may exceed the total if the counts are not monotonic. */
static double classic_rank(const struct classic_bucket *buckets, size_t n, double v)
{
    double below = 0;
    for (size_t i = 0; i < n; i++) {
        struct histogram_bucket bucket = classic_bucket_at(buckets, i);
        if (v <= bucket.lower)
            break;
        if (v < bucket.upper && bucket.lower == -F64_INF)
            return buckets[i].cumulative;
        if (v < bucket.upper)
            return below + bucket.count * (v - bucket.lower) / (bucket.upper - bucket.lower);
        below = buckets[i].cumulative;
    }
    return below;
}

/* Limits a rank to the total number of observations. A NaN rank stays NaN. */
static double at_most(double rank, double total)
{
    return rank > total ? total : rank;
}

double promql_classic_fraction(double lower, double upper, const struct classic_bucket *buckets,
                               size_t n)
{
    double total = buckets[n - 1].cumulative;
    if (buckets[n - 1].upper != F64_INF || total == 0 || isunordered(lower, upper))
        return F64_NAN;
    if (lower >= upper)
        return 0;

    double from = at_most(classic_rank(buckets, n, lower), total);
    double to = at_most(classic_rank(buckets, n, upper), total);
    return (to - from) / total;
}

/* ---- Native histograms ---- */

static bool contains_zero(const struct histogram_bucket *b)
{
    return b->lower <= 0 && b->upper >= 0;
}

static bool is_linear(const struct float_histogram *h, const struct histogram_bucket *b)
{
    return h->schema == HISTOGRAM_SCHEMA_CUSTOM || contains_zero(b);
}

/* If h has exponential buckets on only one side of 0, assumes that the observations in its zero
 * bucket are on that side too. As in a classic histogram, the lowest custom bucket starts at 0 if
 * its upper bound is positive. Other buckets are not changed. */
static void clip_at_zero(const struct float_histogram *h, struct histogram_bucket *b)
{
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM) {
        if (b->lower == -F64_INF && b->upper > 0)
            b->lower = 0;
        return;
    }

    bool positive = h->positive.buckets_count > 0, negative = h->negative.buckets_count > 0;
    if (b->lower < 0 && b->upper > 0 && positive != negative) {
        if (positive)
            b->lower = 0;
        else
            b->upper = 0;
    }
}

/* A position in the sequence of buckets. It only moves forwards. */
struct bucket_cursor {
    struct histogram_walk walk;
    struct histogram_bucket bucket; /* the current bucket; after the end, the last one */
    double passed;                  /* the observations in the buckets before the current one */
    bool ended;
};

static void cursor_start(struct bucket_cursor *cursor, const struct float_histogram *h,
                         bool descending)
{
    cursor->bucket = (struct histogram_bucket){ 0 };
    cursor->passed = 0;
    histogram_walk_start(&cursor->walk, h, descending);
    cursor->ended = !histogram_walk_next(&cursor->walk, &cursor->bucket);
}

static void cursor_advance(struct bucket_cursor *cursor)
{
    cursor->passed += cursor->bucket.count;
    cursor->ended = !histogram_walk_next(&cursor->walk, &cursor->bucket);
}

/* Moves the cursor to the end and returns the number of observations in all buckets. It is less
 * than the histogram's count if some observations were NaN, since those belong to no bucket. */
static double cursor_finish(struct bucket_cursor *cursor)
{
    while (!cursor->ended)
        cursor_advance(cursor);
    return cursor->passed;
}

/* Moves an ascending cursor to the bucket that holds v and returns the rank of v. Successive calls
 * must pass increasing values. */
static double cursor_rank(struct bucket_cursor *cursor, const struct float_histogram *h, double v)
{
    for (; !cursor->ended; cursor_advance(cursor)) {
        struct histogram_bucket *b = &cursor->bucket;
        clip_at_zero(h, b);
        if (v <= b->lower)
            return cursor->passed;
        /* A bucket that starts at -Inf cannot be interpolated, so all of it counts as below v. */
        if (v < b->upper && b->lower == -F64_INF)
            return b->count;
        if (v < b->upper)
            return cursor->passed + b->count * promql_bucket_share(b, v, is_linear(h, b));
    }
    /* v is above all buckets. NaN observations, which make the sum NaN, are not below it. */
    return isnan(h->sum) ? cursor->passed : h->count;
}

struct native_estimate promql_native_fraction(double lower, double upper,
                                              const struct float_histogram *h)
{
    if (h->count == 0 || isunordered(lower, upper))
        return (struct native_estimate){ F64_NAN, NULL };
    if (lower >= upper)
        return (struct native_estimate){ 0, NULL };

    struct bucket_cursor cursor;
    cursor_start(&cursor, h, /*descending=*/false);
    double from = cursor_rank(&cursor, h, lower);
    double to = cursor_rank(&cursor, h, upper);
    double total = isnan(h->sum) ? cursor_finish(&cursor) : h->count;

    struct native_estimate out = { (at_most(to, total) - at_most(from, total)) / h->count, NULL };
    if (total < h->count)
        out.info = "input to histogram_fraction has NaN observations, "
                   "which are excluded from all fractions";
    return out;
}

/* Moves the cursor to the first populated bucket that completes `rank` observations, or to the end
 * if there is none. Returns the number of observations up to and including that bucket. */
static double cursor_seek(struct bucket_cursor *cursor, double rank)
{
    for (; !cursor->ended; cursor_advance(cursor)) {
        double through = cursor->passed + cursor->bucket.count;
        if (cursor->bucket.count != 0 && through >= rank)
            return through;
    }
    return cursor->passed;
}

/* Sets the bounds of b to those between which a quantile is interpolated. Returns false if b is a
 * custom bucket that is open on one side, and then sets *bound to the bound on its other side. */
static bool close_bucket(const struct float_histogram *h, struct histogram_bucket *b, double *bound)
{
    const double stored_lower = b->lower;
    clip_at_zero(h, b);
    if (h->schema != HISTOGRAM_SCHEMA_CUSTOM || b->lower != stored_lower)
        return true;

    *bound = b->lower == -F64_INF ? b->upper : b->lower;
    return b->lower != -F64_INF && b->upper != F64_INF;
}

/* Returns the quantile of a histogram whose sum is a number, so that every observation is in a
 * bucket. Counting from the nearer end visits fewer buckets and accumulates less rounding error. */
static double quantile_from_nearer_end(double q, const struct float_histogram *h)
{
    bool descending = q >= 0.5;
    double rank = (descending ? 1 - q : q) * h->count;
    double bound;
    struct bucket_cursor cursor;

    cursor_start(&cursor, h, descending);
    double through = at_most(cursor_seek(&cursor, rank), h->count);
    struct histogram_bucket *b = &cursor.bucket;
    if (!close_bucket(h, b, &bound))
        return bound;

    /* Rounding can leave the buckets with fewer observations than the count. */
    if (through < rank)
        return b->upper;

    double below = descending ? through - rank : rank - (through - b->count);
    return bucket_value_at(b, below / b->count, is_linear(h, b));
}

/* Returns the quantile of a histogram whose sum is NaN. Such a histogram can have NaN observations,
 * which are in no bucket and rank above all others, so only counting upwards is possible. */
static struct native_estimate quantile_with_nan(double q, const struct float_histogram *h)
{
    struct native_estimate out = { F64_NAN, NULL };
    double rank = q * h->count, bound;
    struct bucket_cursor cursor;

    cursor_start(&cursor, h, /*descending=*/false);
    double through = at_most(cursor_seek(&cursor, rank), h->count);
    if (!close_bucket(h, &cursor.bucket, &bound))
        return (struct native_estimate){ bound, NULL };
    if (through < rank) {
        out.info = "input to histogram_quantile has NaN observations, result is NaN";
        return out;
    }

    const struct histogram_bucket *b = &cursor.bucket;
    double below = rank - (through - b->count);
    out.value = bucket_value_at(b, below / b->count, is_linear(h, b));
    if (cursor_finish(&cursor) < h->count)
        out.info = "input to histogram_quantile has NaN observations, result is skewed higher";
    return out;
}

struct native_estimate promql_native_quantile(double q, const struct float_histogram *h)
{
    if (!(q >= 0 && q <= 1))
        return (struct native_estimate){ quantile_out_of_range(q), NULL };
    if (h->count == 0)
        return (struct native_estimate){ F64_NAN, NULL };
    if (isnan(h->sum))
        return quantile_with_nan(q, h);
    return (struct native_estimate){ quantile_from_nearer_end(q, h), NULL };
}

/* Returns the value that stands for all observations in a bucket: its midpoint on its own scale. */
static double representative(const struct float_histogram *h, const struct histogram_bucket *b)
{
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM)
        return (b->lower + b->upper) / 2;
    return contains_zero(b) ? 0 : copysign(sqrt(b->lower * b->upper), b->upper);
}

double promql_native_variance(const struct float_histogram *h)
{
    double mean = h->sum / h->count;
    struct kahan squares = { 0, 0 };
    struct histogram_walk walk;
    struct histogram_bucket b;

    histogram_walk_start(&walk, h, /*descending=*/false);
    while (histogram_walk_next(&walk, &b)) {
        if (b.count != 0) {
            double deviation = representative(h, &b) - mean;
            kahan_add(&squares, b.count * deviation * deviation);
        }
    }
    return (squares.sum + squares.error) / h->count;
}
