/* Compensated sums and averages of native histograms, and the trim operators </ and >/. */
#include "promql/eval_int.h"

#include <math.h>

struct float_histogram *eval_clone_histogram(struct arena *arena, const struct float_histogram *h)
{
    struct float_histogram *copy = ARENA_NEW(arena, struct float_histogram);
    float_histogram_copy(arena, h, copy);
    return copy;
}

static void end_operation(struct eval *ev)
{
    if (ev->scratch->operation.used_bytes > 0)
        arena_reset(&ev->scratch->operation);
}

bool eval_is_histogram_reset(struct eval *ev, const struct float_histogram *current,
                             const struct float_histogram *previous)
{
    const bool is_reset = float_histogram_is_reset(&ev->scratch->operation, current, previous);
    end_operation(ev);
    return is_reset;
}

/* ---- Sums and averages ---- */

static bool any_infinite(const struct float_histogram *h)
{
    bool inf = isinf(h->count) || isinf(h->sum) || isinf(h->zero_count);
    for (size_t i = 0; i < h->positive.buckets_count; i++)
        inf |= (bool)isinf(h->positive.buckets[i]);
    for (size_t i = 0; i < h->negative.buckets_count; i++)
        inf |= (bool)isinf(h->negative.buckets[i]);
    return inf;
}

/* Copies an array to *next, advances *next and returns the copy. */
static void *place_array(char **next, const void *array, size_t bytes)
{
    if (bytes == 0)
        return NULL;
    void *copy = memcpy(*next, array, bytes);
    *next += bytes;
    return copy;
}

/* Copies the arrays of one sign to *next. The sum and its error have the same layout, so they share
 * the spans. */
static void place_side(char **next, struct float_side *sum, struct float_side *error)
{
    _Static_assert(sizeof *sum->spans % sizeof(double) == 0, "the buckets must stay aligned");
    const size_t bucket_bytes = sum->buckets_count * sizeof(double);
    sum->spans = place_array(next, sum->spans, sum->spans_count * sizeof *sum->spans);
    sum->buckets = place_array(next, sum->buckets, bucket_bytes);
    error->spans = sum->spans;
    error->buckets = place_array(next, error->buckets, bucket_bytes);
}

/* Copies a sum and its rounding error, which must not refer to total->buffer, into the
 * accumulator. */
static void store_total(struct arena *arena, struct histogram_total *total,
                        const struct float_histogram *sum, const struct float_histogram *error)
{
    const size_t spans = sum->positive.spans_count + sum->negative.spans_count;
    const size_t buckets = sum->positive.buckets_count + sum->negative.buckets_count;
    const size_t bounds_bytes = sum->custom_values_count * sizeof(double);
    const size_t bytes =
        spans * sizeof(struct histogram_span) + 2 * buckets * sizeof(double) + bounds_bytes;
    if (bytes > total->buffer_bytes) {
        /* The arena cannot free the old buffer, so at least double the size. */
        total->buffer_bytes += bytes;
        total->buffer = arena_alloc(arena, total->buffer_bytes);
    }

    char *next = total->buffer;
    total->sum = *sum;
    total->error = *error;
    place_side(&next, &total->sum.positive, &total->error.positive);
    place_side(&next, &total->sum.negative, &total->error.negative);
    total->sum.custom_values = place_array(&next, sum->custom_values, bounds_bytes);
    total->error.custom_values = total->sum.custom_values;
}

/* Adds h to a non-empty accumulator. `work` is an empty arena for intermediate values. Returns
 * false if the bucket types are incompatible. */
static bool accumulate(struct arena *work, struct arena *arena, struct histogram_total *total,
                       const struct float_histogram *h, bool avg)
{
    struct histogram_notes notes = { 0 };
    const double count = (double)total->n;

    /* An average is accumulated as a sum until that overflows, and then as a running mean. */
    if (avg && !total->running) {
        struct float_histogram *sum = eval_clone_histogram(work, &total->sum);
        struct float_histogram *error = eval_clone_histogram(work, &total->error);
        if (!float_histogram_kahan_add(work, sum, error, h, &notes))
            return false;
        total->reconciled |= notes.bounds_reconciled;
        if (!any_infinite(sum)) {
            store_total(arena, total, sum, error);
            return true;
        }
        total->running = true;
        float_histogram_div(&total->sum, count - 1);
        float_histogram_div(&total->error, count - 1);
    }

    if (total->running) {
        float_histogram_mul(&total->sum, (count - 1) / count);
        float_histogram_mul(&total->error, (count - 1) / count);
        struct float_histogram *part = eval_clone_histogram(work, h);
        float_histogram_div(part, count);
        h = part;
    }

    if (!float_histogram_kahan_add(work, &total->sum, &total->error, h, &notes))
        return false;
    total->reconciled |= notes.bounds_reconciled;

    /* Equal layouts are added in place. Otherwise some arrays of the sum are now in `work`. */
    if (work->used_bytes > 0)
        store_total(arena, total, eval_clone_histogram(work, &total->sum),
                    eval_clone_histogram(work, &total->error));
    return true;
}

void histogram_total_add(struct eval *ev, struct arena *arena, struct histogram_total *total,
                         const struct float_histogram *h, bool avg)
{
    struct arena *work = &ev->scratch->operation;
    if (total->failed)
        return;
    total->n++;
    total->seen_reset |= h->hint == RESET_YES;
    total->seen_no_reset |= h->hint == RESET_NO;

    if (total->n == 1) {
        struct float_histogram no_error;
        float_histogram_kahan_init(work, h, &no_error);
        store_total(arena, total, h, &no_error);
    } else {
        total->failed = !accumulate(work, arena, total, h, avg);
    }
    end_operation(ev);
}

const struct float_histogram *histogram_total_value(struct eval *ev, struct histogram_total *total,
                                                    bool avg)
{
    ASSERT(total->n > 0);
    if (avg && !total->running && total->n > 1) {
        float_histogram_div(&total->sum, (double)total->n);
        float_histogram_div(&total->error, (double)total->n);
    }

    struct float_histogram *value = eval_clone_histogram(eval_scratch(ev), &total->sum);
    float_histogram_kahan_finish(value, &total->error);
    float_histogram_compact(eval_scratch(ev), value);
    return value;
}

/* ---- Trimming ---- */

/* The observations of a bucket that remain after trimming, and their estimated mean. */
struct trimmed_bucket {
    double count, midpoint;
};

/* Trims a bucket with finite bounds at a value v inside it. */
static struct trimmed_bucket trim_inside(const struct histogram_bucket *b, double v,
                                         bool removes_above, bool linear)
{
    double share_below = promql_bucket_share(b, v, linear);
    double lo = removes_above ? b->lower : v;
    double hi = removes_above ? v : b->upper;
    struct trimmed_bucket kept = { b->count * (removes_above ? share_below : 1 - share_below),
                                   (lo + hi) / 2 };
    if (!linear)
        kept.midpoint = hi < 0 ? -sqrt(lo * hi) : sqrt(lo * hi);
    return kept;
}

/* Trims the custom bucket that starts at -Inf. If its upper bound is positive, it is assumed to
 * start at 0. */
static struct trimmed_bucket trim_first_custom(const struct histogram_bucket *b, double v,
                                               bool removes_above)
{
    double untrimmed_midpoint = b->upper > 0 ? b->upper / 2 : b->upper;
    if (removes_above) {
        if (v >= b->upper)
            return (struct trimmed_bucket){ b->count, untrimmed_midpoint };
        if (b->upper <= 0)
            return (struct trimmed_bucket){ isinf(v) ? 0 : b->count, v };
        if (v > 0)
            return (struct trimmed_bucket){ b->count * v / b->upper, v / 2 };
        return (struct trimmed_bucket){ 0, 0 };
    }

    if (isinf(v) && v < 0)
        return (struct trimmed_bucket){ b->count, untrimmed_midpoint };
    if (v >= 0 && b->upper > v)
        return (struct trimmed_bucket){ b->count * (1 - v / b->upper), (v + b->upper) / 2 };
    return (struct trimmed_bucket){ 0, 0 };
}

/* Trims the custom bucket that ends at +Inf, in which interpolation is impossible. */
static struct trimmed_bucket trim_last_custom(const struct histogram_bucket *b, double v,
                                              bool removes_above)
{
    if (removes_above)
        return isinf(v) && v > 0 ? (struct trimmed_bucket){ b->count, b->lower }
                                 : (struct trimmed_bucket){ 0, 0 };
    if (isinf(v) && v > 0)
        return (struct trimmed_bucket){ 0, 0 };
    return (struct trimmed_bucket){ b->count, v > b->lower ? v : b->lower };
}

/* Returns the estimated mean of an untrimmed bucket: the geometric mean of exponential bounds, and
 * the arithmetic mean for a custom bucket or the zero bucket. */
static double whole_midpoint(const struct float_histogram *h, const struct histogram_bucket *b)
{
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM || b->side == 0)
        return (b->lower + b->upper) / 2;
    return b->upper < 0 ? -sqrt(b->lower * b->upper) : sqrt(b->lower * b->upper);
}

/* Trims any bucket at v. Removes the part above v if removes_above is true, or the part below it
 * otherwise. */
static struct trimmed_bucket trim_bucket(const struct float_histogram *h,
                                         const struct histogram_bucket *b, double v,
                                         bool removes_above)
{
    bool custom = h->schema == HISTOGRAM_SCHEMA_CUSTOM;
    /* A bucket from -Inf to +Inf survives only `</ +Inf` and `>/ -Inf`, which remove nothing. */
    if (custom && isinf(b->lower) && isinf(b->upper))
        return (struct trimmed_bucket){ isinf(v) && (v > 0) == removes_above ? b->count : 0, 0 };
    if (custom && isinf(b->lower) && b->lower < 0)
        return trim_first_custom(b, v, removes_above);
    if (custom && isinf(b->upper))
        return trim_last_custom(b, v, removes_above);

    if (removes_above ? b->upper <= v : b->lower >= v)
        return (struct trimmed_bucket){ b->count, whole_midpoint(h, b) };
    if (removes_above ? b->lower >= v : b->upper <= v)
        return (struct trimmed_bucket){ 0, 0 };
    return trim_inside(b, v, removes_above, custom || b->side == 0);
}

static bool populated(const struct float_side *s)
{
    for (size_t i = 0; i < s->buckets_count; i++)
        if (s->buckets[i] != 0)
            return true;
    return false;
}

const struct float_histogram *eval_trim_histogram(struct eval *ev, const struct float_histogram *h,
                                                  double at, bool removes_above)
{
    struct float_histogram *out = eval_clone_histogram(eval_scratch(ev), h);
    struct histogram_walk w;
    struct histogram_bucket b;
    bool negatives = populated(&h->negative);
    bool positives = populated(&h->positive);
    bool changed = false;
    struct kahan count = { 0, 0 }, sum = { 0, 0 };
    size_t negative = h->negative.buckets_count, positive = 0;

    histogram_walk_start(&w, h, /*descending=*/false);
    while (histogram_walk_next(&w, &b)) {
        /* If only one side has observations, assume that those of the zero bucket are there too. */
        if (b.side == 0) {
            if (!negatives && positives)
                b.lower = 0;
            else if (!positives && negatives)
                b.upper = 0;
        }

        struct trimmed_bucket kept = trim_bucket(h, &b, at, removes_above);
        if (b.count == 0)
            kept.count = 0;
        changed |= kept.count != b.count;
        if (kept.count != 0) {
            count.sum += kept.count;
            kahan_add(&sum, kept.midpoint * kept.count);
        }

        /* The walk ascends by value, so it visits the array of negative buckets backwards. */
        if (b.side < 0)
            out->negative.buckets[--negative] = kept.count;
        else if (b.side == 0)
            out->zero_count = kept.count;
        else
            out->positive.buckets[positive++] = kept.count;
    }

    /* The exact sum is unknown after trimming, so it is estimated from the bucket midpoints. */
    if (changed) {
        out->count = count.sum;
        out->sum = sum.sum + sum.error;
    }
    float_histogram_compact(eval_scratch(ev), out);
    return out;
}
