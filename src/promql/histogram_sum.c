/* Compensated sums and averages of native histograms, and the trim operators </ and >/. */
#include "promql/eval_int.h"

#include <math.h>

struct float_histogram *histogram_clone(struct arena *a, const struct float_histogram *h)
{
    struct float_histogram *copy = ARENA_NEW(a, struct float_histogram);
    float_histogram_copy(a, h, copy);
    return copy;
}

static void end_operation(struct eval *ev)
{
    if (ev->scratch->operation.used_bytes > 0)
        arena_reset(&ev->scratch->operation);
}

bool histogram_is_reset(struct eval *ev, const struct float_histogram *current,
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

static void place_side(char **next, struct float_side *sum, struct float_side *error)
{
    _Static_assert(sizeof *sum->spans % sizeof(double) == 0, "the buckets must stay aligned");
    const size_t bucket_bytes = sum->buckets_count * sizeof(double);
    sum->spans = place_array(next, sum->spans, sum->spans_count * sizeof *sum->spans);
    sum->buckets = place_array(next, sum->buckets, bucket_bytes);
    error->spans = sum->spans;
    error->buckets = place_array(next, error->buckets, bucket_bytes);
}

/* Copies a sum and its rounding error, which must not refer to t->buffer, into the accumulator. */
static void store_total(struct arena *a, struct histogram_total *t,
                        const struct float_histogram *sum, const struct float_histogram *error)
{
    const size_t spans = sum->positive.spans_count + sum->negative.spans_count;
    const size_t buckets = sum->positive.buckets_count + sum->negative.buckets_count;
    const size_t bounds_bytes = sum->custom_values_count * sizeof(double);
    const size_t bytes =
        spans * sizeof(struct histogram_span) + 2 * buckets * sizeof(double) + bounds_bytes;
    if (bytes > t->buffer_bytes) {
        t->buffer_bytes += bytes;
        t->buffer = arena_alloc(a, t->buffer_bytes);
    }

    char *next = t->buffer;
    t->h = *sum;
    t->c = *error;
    place_side(&next, &t->h.positive, &t->c.positive);
    place_side(&next, &t->h.negative, &t->c.negative);
    t->h.custom_values = place_array(&next, sum->custom_values, bounds_bytes);
    t->c.custom_values = t->h.custom_values;
}

/* Adds h to a non-empty accumulator. `work` is an empty arena for intermediate values. Returns false
 * if the bucket types are incompatible. */
static bool accumulate(struct arena *work, struct arena *a, struct histogram_total *t,
                       const struct float_histogram *h, bool avg)
{
    struct histogram_notes notes = { 0 };
    const double count = (double)t->n;

    /* An average is accumulated as a sum until that overflows, and then as a running mean. */
    if (avg && !t->running) {
        struct float_histogram *sum = histogram_clone(work, &t->h);
        struct float_histogram *error = histogram_clone(work, &t->c);
        if (!float_histogram_kahan_add(work, sum, error, h, &notes))
            return false;
        t->reconciled |= notes.bounds_reconciled;
        if (!any_infinite(sum)) {
            store_total(a, t, sum, error);
            return true;
        }
        t->running = true;
        float_histogram_div(&t->h, count - 1);
        float_histogram_div(&t->c, count - 1);
    }

    if (t->running) {
        float_histogram_mul(&t->h, (count - 1) / count);
        float_histogram_mul(&t->c, (count - 1) / count);
        struct float_histogram *part = histogram_clone(work, h);
        float_histogram_div(part, count);
        h = part;
    }

    if (!float_histogram_kahan_add(work, &t->h, &t->c, h, &notes))
        return false;
    t->reconciled |= notes.bounds_reconciled;

    /* Equal layouts are added in place. Otherwise some arrays of the sum are now in `work`. */
    if (work->used_bytes > 0)
        store_total(a, t, histogram_clone(work, &t->h), histogram_clone(work, &t->c));
    return true;
}

void histogram_total_add(struct eval *ev, struct arena *a, struct histogram_total *t,
                         const struct float_histogram *h, bool avg)
{
    struct arena *work = &ev->scratch->operation;
    if (t->failed)
        return;
    t->n++;
    t->seen_reset |= h->hint == RESET_YES;
    t->seen_no_reset |= h->hint == RESET_NO;

    if (t->n == 1) {
        struct float_histogram no_error;
        float_histogram_kahan_init(work, h, &no_error);
        store_total(a, t, h, &no_error);
    } else {
        t->failed = !accumulate(work, a, t, h, avg);
    }
    end_operation(ev);
}

const struct float_histogram *histogram_total_value(struct eval *ev, struct histogram_total *t,
                                                    bool avg)
{
    ASSERT(t->n > 0);
    if (avg && !t->running && t->n > 1) {
        float_histogram_div(&t->h, (double)t->n);
        float_histogram_div(&t->c, (double)t->n);
    }

    struct float_histogram *value = histogram_clone(eval_scratch(ev), &t->h);
    float_histogram_kahan_finish(value, &t->c);
    float_histogram_compact(eval_scratch(ev), value);
    return value;
}

/* ---- Trimming ---- */

/* The observations of a bucket that remain after trimming, and their estimated mean. */
struct trimmed_bucket {
    double count, midpoint;
};

/* Trims a bucket with finite bounds at a value v inside it. */
static struct trimmed_bucket trim_inside(const struct histogram_bucket *b, double v, bool upper,
                                         bool linear)
{
    double p = bucket_share(b, v, linear);
    double lo = upper ? b->lower : v, hi = upper ? v : b->upper;
    struct trimmed_bucket k = { b->count * (upper ? p : 1 - p), (lo + hi) / 2 };
    if (!linear)
        k.midpoint = hi < 0 ? -sqrt(lo * hi) : sqrt(lo * hi);
    return k;
}

/* Trims the custom bucket that starts at -Inf. If its upper bound is positive, it is assumed to
 * start at 0. */
static struct trimmed_bucket trim_first_custom(const struct histogram_bucket *b, double v,
                                               bool upper)
{
    double whole = b->upper > 0 ? b->upper / 2 : b->upper;
    if (upper) {
        if (v >= b->upper)
            return (struct trimmed_bucket){ b->count, whole };
        if (b->upper <= 0)
            return (struct trimmed_bucket){ isinf(v) ? 0 : b->count, v };
        if (v > 0)
            return (struct trimmed_bucket){ b->count * v / b->upper, v / 2 };
        return (struct trimmed_bucket){ 0, 0 };
    }

    if (isinf(v) && v < 0)
        return (struct trimmed_bucket){ b->count, whole };
    if (v >= 0 && b->upper > v)
        return (struct trimmed_bucket){ b->count * (1 - v / b->upper), (v + b->upper) / 2 };
    return (struct trimmed_bucket){ 0, 0 };
}

/* Trims the custom bucket that ends at +Inf, in which interpolation is impossible. */
static struct trimmed_bucket trim_last_custom(const struct histogram_bucket *b, double v,
                                              bool upper)
{
    if (upper)
        return isinf(v) && v > 0 ? (struct trimmed_bucket){ b->count, b->lower }
                                 : (struct trimmed_bucket){ 0, 0 };
    if (isinf(v) && v > 0)
        return (struct trimmed_bucket){ 0, 0 };
    return (struct trimmed_bucket){ b->count, v > b->lower ? v : b->lower };
}

static double whole_midpoint(const struct float_histogram *h, const struct histogram_bucket *b)
{
    if (h->schema == HISTOGRAM_SCHEMA_CUSTOM || b->side == 0)
        return (b->lower + b->upper) / 2;
    return b->upper < 0 ? -sqrt(b->lower * b->upper) : sqrt(b->lower * b->upper);
}

/* Trims any bucket at v. Removes the part above v if upper is true, or the part below it otherwise.
 */
static struct trimmed_bucket trim_bucket(const struct float_histogram *h,
                                         const struct histogram_bucket *b, double v, bool upper)
{
    bool custom = h->schema == HISTOGRAM_SCHEMA_CUSTOM;
    if (custom && isinf(b->lower) && isinf(b->upper))
        return (struct trimmed_bucket){ isinf(v) && (v > 0) == upper ? b->count : 0, 0 };
    if (custom && isinf(b->lower) && b->lower < 0)
        return trim_first_custom(b, v, upper);
    if (custom && isinf(b->upper))
        return trim_last_custom(b, v, upper);

    if (upper ? b->upper <= v : b->lower >= v)
        return (struct trimmed_bucket){ b->count, whole_midpoint(h, b) };
    if (upper ? b->lower >= v : b->upper <= v)
        return (struct trimmed_bucket){ 0, 0 };
    return trim_inside(b, v, upper, custom || b->side == 0);
}

static bool populated(const struct float_side *s)
{
    for (size_t i = 0; i < s->buckets_count; i++)
        if (s->buckets[i] != 0)
            return true;
    return false;
}

const struct float_histogram *histogram_trim(struct eval *ev, const struct float_histogram *h,
                                             double at, bool upper)
{
    struct float_histogram *out = histogram_clone(eval_scratch(ev), h);
    struct histogram_walk w;
    struct histogram_bucket b;
    bool negatives = populated(&h->negative), positives = populated(&h->positive), changed = false;
    struct kahan count = { 0, 0 }, sum = { 0, 0 };
    size_t negative = h->negative.buckets_count, positive = 0;

    histogram_walk_start(&w, h, false);
    while (histogram_walk_next(&w, &b)) {
        if (b.side == 0) {
            if (!negatives && positives)
                b.lower = 0;
            else if (!positives && negatives)
                b.upper = 0;
        }

        struct trimmed_bucket k = trim_bucket(h, &b, at, upper);
        if (b.count == 0)
            k.count = 0;
        changed |= k.count != b.count;
        if (k.count != 0) {
            count.sum += k.count;
            kahan_add(&sum, k.midpoint * k.count);
        }

        if (b.side < 0)
            out->negative.buckets[--negative] = k.count;
        else if (b.side == 0)
            out->zero_count = k.count;
        else
            out->positive.buckets[positive++] = k.count;
    }

    /* The exact sum is unknown after trimming, so it is estimated from the bucket midpoints. */
    if (changed) {
        out->count = count.sum;
        out->sum = sum.sum + sum.c;
    }
    float_histogram_compact(eval_scratch(ev), out);
    return out;
}
