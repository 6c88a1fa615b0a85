/* Arithmetic on native histograms.
 *
 * A histogram is added in place if the sum has all its buckets. Otherwise each side becomes a
 * sparse list of (index, count, compensation). On that form, raising the zero threshold, reducing
 * the resolution, mapping to other bounds and merging are short loops. The result is then converted
 * back to spans and buckets.
 *
 * In Kahan-Neumaier summation, every number has a compensation term, named `lost`, that accumulates
 * its rounding error. Plain addition uses the same code with lost == NULL.
 *
 * Invariants:
 *
 * - The indexes of a sparse list increase strictly.
 * - Raising the zero threshold and reducing the resolution preserve the sum of all counts. */
#include "model/histogram.h"

#include "base/minmax.h"
#include "model/histogram_int.h"

#include <math.h>
#include <string.h>

/* A bucket in a sparse list. */
struct entry {
    int32_t index;
    double count, lost;
};

struct sparse {
    struct entry *v;
    size_t n;
};

/* The parts of a histogram that arithmetic needs, in sparse form. */
struct operand {
    int32_t schema;
    double zero_threshold, zero_count, zero_lost;
    struct sparse positive, negative;
};

/* Adds x to *sum and, if lost is not NULL, adds the rounding error to *lost. */
static void add_to(double *sum, double *lost, double x)
{
    double total = *sum + x;
    if (lost != NULL) {
        if (isinf(total))
            *lost = 0;
        else if (fabs(*sum) >= fabs(x))
            *lost += (*sum - total) + x;
        else
            *lost += (x - total) + *sum;
    }
    *sum = total;
}

/* Converts a side to a sparse list. `lost` holds the rounding errors of its buckets, or is NULL. */
static struct sparse to_sparse(struct arena *arena, const struct float_side *side,
                               const struct float_side *lost)
{
    struct sparse out = { arena_alloc_array(arena, side->buckets_count + 1, sizeof *out.v), 0 };
    struct side_cursor cursor =
        histogram_side_start(side->spans, side->spans_count, side->buckets_count);
    ASSERT(lost == NULL || lost->buckets_count == side->buckets_count);
    while (histogram_side_next(&cursor))
        out.v[out.n++] = (struct entry){ cursor.index, side->buckets[cursor.bucket],
                                         lost != NULL ? lost->buckets[cursor.bucket] : 0 };
    return out;
}

/* Converts a sparse list back to a side, with one span per run of consecutive indexes. *lost shares
 * the spans. */
static void from_sparse(struct arena *arena, const struct sparse *in, struct float_side *side,
                        struct float_side *lost)
{
    *side = (struct float_side){ .buckets_count = in->n };
    if (lost != NULL)
        *lost = *side;
    if (in->n == 0)
        return;

    size_t runs = 1;
    for (size_t i = 1; i < in->n; i++)
        if (in->v[i].index != index_add(in->v[i - 1].index, 1))
            runs++;

    struct histogram_span *spans = arena_alloc_array(arena, runs, sizeof *spans);
    side->buckets = arena_alloc_array(arena, in->n, sizeof *side->buckets);
    if (lost != NULL)
        lost->buckets = arena_alloc_array(arena, in->n, sizeof *lost->buckets);

    int32_t end = 0; /* The index after the previous bucket. */
    for (size_t i = 0; i < in->n; i++) {
        const struct entry *entry = &in->v[i];
        if (i == 0 || entry->index != end) {
            const int32_t gap = (int32_t)((uint32_t)entry->index - (uint32_t)end);
            spans[side->spans_count++] = (struct histogram_span){ gap, 0 };
        }
        spans[side->spans_count - 1].length++;
        end = index_add(entry->index, 1);
        side->buckets[i] = entry->count;
        if (lost != NULL)
            lost->buckets[i] = entry->lost;
    }

    ASSERT(side->spans_count == runs);
    side->spans = spans;
    if (lost != NULL) {
        lost->spans = spans;
        lost->spans_count = runs;
    }
}

static void operand_from(struct arena *arena, const struct float_histogram *h,
                         const struct float_histogram *lost, struct operand *operand)
{
    *operand = (struct operand){
        .schema = h->schema,
        .zero_threshold = h->zero_threshold,
        .zero_count = h->zero_count,
        .zero_lost = lost != NULL ? lost->zero_count : 0,
        .positive = to_sparse(arena, &h->positive, lost != NULL ? &lost->positive : NULL),
        .negative = to_sparse(arena, &h->negative, lost != NULL ? &lost->negative : NULL),
    };
}

/* Returns the magnitude of the bound of an exponential bucket that is farther from zero. */
static double outer_bound(int32_t schema, int32_t index)
{
    return histogram_bound(schema, index, NULL, 0);
}

/* Returns the smallest threshold >= wanted that does not fall inside a populated bucket of the
 * side. */
static double align_threshold(const struct sparse *side, int32_t schema, double wanted)
{
    for (size_t i = 0; i < side->n; i++) {
        double outer = outer_bound(schema, side->v[i].index);
        double inner = outer_bound(schema, index_add(side->v[i].index, -1));
        if (inner >= wanted)
            break;
        if (outer > wanted)
            return side->v[i].count != 0 ? outer : wanted;
    }
    return wanted;
}

/* Moves the buckets that start below the threshold into the zero bucket. */
static void merge_into_zero_bucket(struct operand *operand, struct sparse *side, bool compensated)
{
    size_t merged = 0;
    while (merged < side->n && outer_bound(operand->schema, index_add(side->v[merged].index, -1)) <
                                   operand->zero_threshold) {
        add_to(&operand->zero_count, compensated ? &operand->zero_lost : NULL,
               side->v[merged].count);
        operand->zero_lost += side->v[merged].lost;
        merged++;
    }
    side->v += merged;
    side->n -= merged;
}

/* Raises the zero threshold to at least `wanted`. */
static void raise_threshold(struct operand *operand, double wanted, bool compensated)
{
    ASSERT(wanted > operand->zero_threshold);
    double before;

    /* Adjusting for one side may move the threshold into a bucket of the other, so repeat until it
     * is stable. */
    do {
        before = wanted;
        wanted = align_threshold(&operand->positive, operand->schema, wanted);
        wanted = align_threshold(&operand->negative, operand->schema, wanted);
    } while (wanted > before);

    operand->zero_threshold = wanted;
    merge_into_zero_bucket(operand, &operand->positive, compensated);
    merge_into_zero_bucket(operand, &operand->negative, compensated);
}

/* Returns the index of a bucket after the schema is lowered by `steps`. Each step merges pairs
 * of buckets, so this is index / 2^steps, rounded up. */
static int32_t reduced_index(int32_t index, int32_t steps)
{
    int64_t below = (int64_t)index - 1;
    int64_t width = INT64_C(1) << steps;
    int64_t floor = below >= 0 ? below / width : -((width - 1 - below) / width);
    return (int32_t)(floor + 1);
}

/* Lowers the schema of a side by `steps`, in place. */
static void reduce_side(struct sparse *side, int32_t steps, bool compensated)
{
    size_t kept = 0;
    for (size_t i = 0; i < side->n; i++) {
        struct entry entry = side->v[i];
        entry.index = reduced_index(entry.index, steps);
        if (kept > 0 && side->v[kept - 1].index == entry.index) {
            struct entry *last = &side->v[kept - 1];
            add_to(&last->count, compensated ? &last->lost : NULL, entry.count);
            last->lost += entry.lost;
        } else {
            side->v[kept++] = entry;
        }
    }
    side->n = kept;
}

static void reduce_operand(struct operand *operand, int32_t schema, bool compensated)
{
    if (operand->schema <= schema)
        return;
    reduce_side(&operand->positive, operand->schema - schema, compensated);
    reduce_side(&operand->negative, operand->schema - schema, compensated);
    operand->schema = schema;
}

/* Computes x += sign * y. Buckets of y below the zero threshold are skipped, because the zero
 * bucket already counts them. */
static void add_sparse(struct arena *arena, struct sparse *x, const struct sparse *y, double sign,
                       bool compensated, int32_t schema, double zero_threshold)
{
    struct sparse out = { arena_alloc_array(arena, x->n + y->n + 1, sizeof *out.v), 0 };
    size_t i = 0, k = 0;
    bool exponential = schema != HISTOGRAM_SCHEMA_CUSTOM;
    while (exponential && k < y->n && outer_bound(schema, y->v[k].index) <= zero_threshold)
        k++;

    while (i < x->n || k < y->n) {
        if (k == y->n || (i < x->n && x->v[i].index < y->v[k].index)) {
            out.v[out.n++] = x->v[i++];
        } else if (i == x->n || y->v[k].index < x->v[i].index) {
            out.v[out.n++] = (struct entry){ y->v[k].index, sign * y->v[k].count, 0 };
            k++;
        } else {
            struct entry entry = x->v[i++];
            add_to(&entry.count, compensated ? &entry.lost : NULL, sign * y->v[k].count);
            k++;
            out.v[out.n++] = entry;
        }
    }

    *x = out;
}

/* Custom bounds */

struct bounds {
    const double *v;
    size_t n;
};

/* Returns the intersection of two lists of custom bounds. */
static struct bounds common_bounds(struct arena *arena, const struct float_histogram *h,
                                   const struct float_histogram *other)
{
    double *common = arena_alloc_array(arena, h->custom_values_count + 1, sizeof *common);
    size_t count = 0;
    for (size_t i = 0, k = 0; i < h->custom_values_count && k < other->custom_values_count;) {
        double x = h->custom_values[i], y = other->custom_values[k];
        if (x == y)
            common[count++] = x;

        /* A corrupt chunk can contain a NaN bound, for which both comparisons are false. */
        if (x <= y || isnan(x))
            i++;
        if (y <= x || isnan(y))
            k++;
    }
    return (struct bounds){ common, count };
}

/* Moves each bucket to the first common bound at or above its own, or to the +Inf bucket. */
static void map_to_bounds(struct sparse *side, const struct float_histogram *h,
                          struct bounds common, bool compensated)
{
    size_t kept = 0, to = 0;
    for (size_t i = 0; i < side->n; i++) {
        struct entry entry = side->v[i];
        double bound = histogram_bound(HISTOGRAM_SCHEMA_CUSTOM, entry.index, h->custom_values,
                                       h->custom_values_count);
        while (to < common.n && common.v[to] < bound)
            to++;
        entry.index = (int32_t)to;
        if (kept > 0 && side->v[kept - 1].index == entry.index) {
            add_to(&side->v[kept - 1].count, compensated ? &side->v[kept - 1].lost : NULL,
                   entry.count);
            side->v[kept - 1].lost += entry.lost;
        } else {
            side->v[kept++] = entry;
        }
    }
    side->n = kept;
}

/* Addition */

/* Returns the reset hint of a sum. Sets *collision for RESET_YES together with RESET_NO. */
static enum counter_reset_hint join_hints(enum counter_reset_hint x, enum counter_reset_hint y,
                                          bool *collision)
{
    if (x == y)
        return x;
    if (x == RESET_GAUGE || y == RESET_GAUGE)
        return RESET_GAUGE;
    *collision = x != RESET_UNKNOWN && y != RESET_UNKNOWN;
    return RESET_UNKNOWN;
}

static bool same_spans(const struct float_side *x, const struct float_side *y)
{
    return x->spans_count == y->spans_count && x->buckets_count == y->buckets_count &&
           (x->spans_count == 0 ||
            memcmp(x->spans, y->spans, x->spans_count * sizeof *x->spans) == 0);
}

/* Computes side += sign * other for equal spans. `lost`, if not NULL, accumulates the rounding
 * errors. */
static void add_side(struct float_side *side, struct float_side *lost,
                     const struct float_side *other, double sign)
{
    for (size_t i = 0; i < side->buckets_count; i++)
        add_to(&side->buckets[i], lost != NULL ? &lost->buckets[i] : NULL,
               sign * other->buckets[i]);
}

/* Finds the spans of another side, one after the other, among the buckets of `side`. */
struct span_search {
    const struct float_side *side;
    size_t span, bucket; /* The current span of the side, and the position of its first bucket. */
    int64_t passed_end;  /* The index after the spans that precede it. */
    int64_t wanted_end;  /* The index after the span that was searched last. */
};

/* Returns the position of the first bucket of `wanted`, or SIZE_MAX if no span contains it all. */
static size_t find_span(struct span_search *search, struct histogram_span wanted)
{
    const int64_t wanted_start = search->wanted_end + wanted.offset;
    search->wanted_end = wanted_start + wanted.length;
    for (; search->span < search->side->spans_count; search->span++) {
        const struct histogram_span span = search->side->spans[search->span];
        const int64_t start = search->passed_end + span.offset;
        if (wanted_start < start || search->bucket + span.length > search->side->buckets_count)
            break;
        if (search->wanted_end <= start + span.length)
            return search->bucket + (size_t)(wanted_start - start);
        search->passed_end = start + span.length;
        search->bucket += span.length;
    }
    return SIZE_MAX;
}

/* Returns whether a side of h has all buckets of `other`, and they are above the zero threshold.
 * That soon holds for a sum over many series. */
static bool side_covers(const struct float_histogram *h, const struct float_side *side,
                        const struct float_side *other)
{
    struct span_search search = { .side = side };
    size_t buckets = 0;
    for (size_t i = 0; i < other->spans_count; i++) {
        if (find_span(&search, other->spans[i]) == SIZE_MAX)
            return false;
        buckets += other->spans[i].length;
    }
    return buckets == other->buckets_count &&
           (buckets == 0 || outer_bound(h->schema, other->spans[0].offset) > h->zero_threshold);
}

/* Like add_side(), for sides that satisfy side_covers(). */
static void add_covered_side(struct float_side *side, struct float_side *lost,
                             const struct float_side *other, double sign)
{
    struct span_search search = { .side = side };
    const double *count = other->buckets;
    for (size_t i = 0; i < other->spans_count; i++) {
        const size_t start = find_span(&search, other->spans[i]);
        for (size_t k = start; k < start + other->spans[i].length; k++, count++)
            add_to(&side->buckets[k], lost != NULL ? &lost->buckets[k] : NULL, sign * *count);
    }
}

static void add_totals(struct float_histogram *h, struct float_histogram *lost,
                       const struct float_histogram *other, double sign)
{
    add_to(&h->count, lost != NULL ? &lost->count : NULL, sign * other->count);
    add_to(&h->sum, lost != NULL ? &lost->sum : NULL, sign * other->sum);
}

/* Adds exponential histograms with different layouts, at the lower schema and a common zero
 * threshold. `lost`, if not NULL, holds the rounding errors of h and receives the same layout. */
static void add_exponential(struct arena *arena, struct float_histogram *h,
                            struct float_histogram *lost, const struct float_histogram *other,
                            double sign)
{
    struct operand x, y;
    operand_from(arena, h, lost, &x);
    operand_from(arena, other, NULL, &y);
    bool compensated = lost != NULL;

    /* A threshold can be raised beyond its target, to the end of a populated bucket. The other
     * operand must then follow. */
    while (x.zero_threshold != y.zero_threshold) {
        if (isnan(x.zero_threshold) || isnan(y.zero_threshold))
            break; /* A corrupt threshold cannot be reconciled. */
        if (x.zero_threshold > y.zero_threshold)
            raise_threshold(&y, x.zero_threshold, /*compensated=*/false);
        else
            raise_threshold(&x, y.zero_threshold, compensated);
    }

    add_to(&x.zero_count, compensated ? &x.zero_lost : NULL, sign * y.zero_count);
    int32_t schema = min_int(x.schema, y.schema);
    reduce_operand(&x, schema, compensated);
    reduce_operand(&y, schema, /*compensated=*/false);

    add_sparse(arena, &x.positive, &y.positive, sign, compensated, schema, x.zero_threshold);
    add_sparse(arena, &x.negative, &y.negative, sign, compensated, schema, x.zero_threshold);

    h->schema = schema;
    h->zero_threshold = x.zero_threshold;
    h->zero_count = x.zero_count;
    from_sparse(arena, &x.positive, &h->positive, compensated ? &lost->positive : NULL);
    from_sparse(arena, &x.negative, &h->negative, compensated ? &lost->negative : NULL);
    if (compensated) {
        lost->schema = schema;
        lost->zero_threshold = x.zero_threshold;
        lost->zero_count = x.zero_lost;
    }
}

/* Adds histograms with custom buckets, using only the bounds that both have. */
static void add_custom(struct arena *arena, struct float_histogram *h, struct float_histogram *lost,
                       const struct float_histogram *other, double sign,
                       struct histogram_notes *notes)
{
    struct sparse x = to_sparse(arena, &h->positive, lost != NULL ? &lost->positive : NULL);
    struct sparse y = to_sparse(arena, &other->positive, NULL);

    if (!histogram_same_bounds(h, other)) {
        notes->bounds_reconciled = true;
        struct bounds common = common_bounds(arena, h, other);
        map_to_bounds(&x, h, common, lost != NULL);
        map_to_bounds(&y, other, common, /*compensated=*/false);
        h->custom_values = common.v;
        h->custom_values_count = common.n;
        if (lost != NULL) {
            lost->custom_values = common.v;
            lost->custom_values_count = common.n;
        }
    }

    add_sparse(arena, &x, &y, sign, lost != NULL, HISTOGRAM_SCHEMA_CUSTOM, /*zero_threshold=*/0);
    from_sparse(arena, &x, &h->positive, lost != NULL ? &lost->positive : NULL);
}

/* Computes h += sign * other. `lost` accumulates the rounding errors, or is NULL for plain
 * addition. Returns false if the bucket types are incompatible. */
static bool combine(struct arena *arena, struct float_histogram *h, struct float_histogram *lost,
                    const struct float_histogram *other, double sign, struct histogram_notes *notes)
{
    struct histogram_notes ignored;
    if (!notes)
        notes = &ignored;
    *notes = (struct histogram_notes){ 0 };

    bool custom = h->schema == HISTOGRAM_SCHEMA_CUSTOM;
    if (custom != (other->schema == HISTOGRAM_SCHEMA_CUSTOM))
        return false;

    h->hint = join_hints(h->hint, other->hint, &notes->reset_collision);
    add_totals(h, lost, other, sign);

    bool same_scale = h->schema == other->schema && h->zero_threshold == other->zero_threshold;
    bool same_layout = same_scale && same_spans(&h->positive, &other->positive) &&
                       same_spans(&h->negative, &other->negative) &&
                       (!custom || histogram_same_bounds(h, other));
    if (same_layout) {
        add_to(&h->zero_count, lost != NULL ? &lost->zero_count : NULL, sign * other->zero_count);
        add_side(&h->positive, lost != NULL ? &lost->positive : NULL, &other->positive, sign);
        add_side(&h->negative, lost != NULL ? &lost->negative : NULL, &other->negative, sign);
    } else if (custom) {
        add_custom(arena, h, lost, other, sign, notes);
    } else if (same_scale && side_covers(h, &h->positive, &other->positive) &&
               side_covers(h, &h->negative, &other->negative)) {
        add_to(&h->zero_count, lost != NULL ? &lost->zero_count : NULL, sign * other->zero_count);
        add_covered_side(&h->positive, lost != NULL ? &lost->positive : NULL, &other->positive,
                         sign);
        add_covered_side(&h->negative, lost != NULL ? &lost->negative : NULL, &other->negative,
                         sign);
    } else {
        add_exponential(arena, h, lost, other, sign);
    }
    return true;
}

bool float_histogram_add(struct arena *arena, struct float_histogram *h,
                         const struct float_histogram *other, struct histogram_notes *notes)
{
    return combine(arena, h, /*lost=*/NULL, other, /*sign=*/1, notes);
}

bool float_histogram_sub(struct arena *arena, struct float_histogram *h,
                         const struct float_histogram *other, struct histogram_notes *notes)
{
    return combine(arena, h, /*lost=*/NULL, other, /*sign=*/-1, notes);
}

static struct float_side zero_side(struct arena *arena, const struct float_side *side)
{
    struct float_side zero = *side;
    zero.buckets = side->buckets_count > 0
                       ? arena_alloc_array(arena, side->buckets_count, sizeof *zero.buckets)
                       : NULL;
    return zero;
}

void float_histogram_kahan_init(struct arena *arena, const struct float_histogram *h,
                                struct float_histogram *compensation)
{
    *compensation = (struct float_histogram){
        .hint = h->hint,
        .schema = h->schema,
        .zero_threshold = h->zero_threshold,
        .positive = zero_side(arena, &h->positive),
        .negative = zero_side(arena, &h->negative),
        .custom_values = h->custom_values,
        .custom_values_count = h->custom_values_count,
    };
}

bool float_histogram_kahan_add(struct arena *arena, struct float_histogram *h,
                               struct float_histogram *compensation,
                               const struct float_histogram *other, struct histogram_notes *notes)
{
    return combine(arena, h, compensation, other, /*sign=*/1, notes);
}

void float_histogram_kahan_finish(struct float_histogram *h,
                                  const struct float_histogram *compensation)
{
    ASSERT(h->positive.buckets_count == compensation->positive.buckets_count);
    ASSERT(h->negative.buckets_count == compensation->negative.buckets_count);
    h->count += compensation->count;
    h->sum += compensation->sum;
    h->zero_count += compensation->zero_count;
    add_side(&h->positive, NULL, &compensation->positive, 1);
    add_side(&h->negative, NULL, &compensation->negative, 1);
}

/* Operations on one histogram */

static void scale_side(struct float_side *side, double factor, bool divide)
{
    for (size_t i = 0; i < side->buckets_count; i++)
        side->buckets[i] = divide ? side->buckets[i] / factor : side->buckets[i] * factor;
}

void float_histogram_mul(struct float_histogram *h, double factor)
{
    h->zero_count *= factor;
    h->count *= factor;
    h->sum *= factor;
    scale_side(&h->positive, factor, /*divide=*/false);
    scale_side(&h->negative, factor, /*divide=*/false);
    if (factor < 0)
        h->hint = RESET_GAUGE;
}

void float_histogram_div(struct float_histogram *h, double divisor)
{
    h->zero_count /= divisor;
    h->count /= divisor;
    h->sum /= divisor;

    if (divisor == 0) {
        h->positive = h->negative = (struct float_side){ 0 };
        return;
    }

    scale_side(&h->positive, divisor, /*divide=*/true);
    scale_side(&h->negative, divisor, /*divide=*/true);
    if (divisor < 0)
        h->hint = RESET_GAUGE;
}

static bool side_is_compact(const struct float_side *side)
{
    for (size_t i = 0; i < side->buckets_count; i++)
        if (side->buckets[i] == 0)
            return false;
    for (size_t i = 0; i < side->spans_count; i++)
        if (side->spans[i].length == 0 || (i > 0 && side->spans[i].offset == 0))
            return false;
    return true;
}

static void compact_side(struct arena *arena, struct float_side *side)
{
    if (side_is_compact(side))
        return;

    struct sparse all = to_sparse(arena, side, NULL);
    size_t kept = 0;
    for (size_t i = 0; i < all.n; i++)
        if (all.v[i].count != 0)
            all.v[kept++] = all.v[i];
    all.n = kept;

    from_sparse(arena, &all, side, NULL);
}

void float_histogram_compact(struct arena *arena, struct float_histogram *h)
{
    compact_side(arena, &h->positive);
    compact_side(arena, &h->negative);
}

void float_histogram_reduce(struct arena *arena, struct float_histogram *h, int32_t schema)
{
    ASSERT(h->schema >= schema);
    ASSERT(schema >= HISTOGRAM_SCHEMA_MIN);
    if (h->schema == schema)
        return;

    struct operand operand;
    operand_from(arena, h, NULL, &operand);
    reduce_operand(&operand, schema, /*compensated=*/false);

    from_sparse(arena, &operand.positive, &h->positive, NULL);
    from_sparse(arena, &operand.negative, &h->negative, NULL);
    h->schema = schema;
}

/* Rebuilds one side with the schema lowered by `steps`. Empty buckets are dropped unless keep_empty
 * is set. */
static void reduce_int_side(struct arena *arena, struct int_side *side, int32_t steps,
                            bool keep_empty)
{
    struct histogram_span *spans = arena_alloc_array(arena, side->deltas_count + 1, sizeof *spans);
    int64_t *deltas = arena_alloc_array(arena, side->deltas_count + 1, sizeof *deltas);
    struct side_cursor cursor =
        histogram_side_start(side->spans, side->spans_count, side->deltas_count);
    size_t spans_count = 0, deltas_count = 0;

    /* The sums are unsigned so that corrupt deltas wrap around. */
    uint64_t count = 0;             /* The count of the current input bucket. */
    uint64_t sum = 0, previous = 0; /* The counts of the last two output buckets. */
    int32_t last_index = 0;

    while (histogram_side_next(&cursor)) {
        count += (uint64_t)side->deltas[cursor.bucket];
        if (count == 0 && !keep_empty)
            continue;

        int32_t index = reduced_index(cursor.index, steps);
        if (deltas_count == 0 || index != last_index) {
            if (deltas_count > 0)
                previous = sum;
            sum = 0;
            int32_t gap =
                deltas_count == 0 ? index : (int32_t)((uint32_t)index - (uint32_t)last_index - 1);
            if (deltas_count == 0 || gap != 0)
                spans[spans_count++] = (struct histogram_span){ gap, 0 };
            spans[spans_count - 1].length++;
            last_index = index;
            deltas_count++;
        }

        sum += count;
        deltas[deltas_count - 1] = (int64_t)(sum - previous);
    }

    *side = (struct int_side){ spans, spans_count, deltas, deltas_count };
}

void int_histogram_reduce(struct arena *arena, struct int_histogram *h, int32_t schema)
{
    ASSERT(h->schema >= schema);
    ASSERT(schema >= HISTOGRAM_SCHEMA_MIN);
    int32_t steps = h->schema - schema;
    h->schema = schema;
    if (steps == 0)
        return;
    reduce_int_side(arena, &h->positive, steps, /*keep_empty=*/true);
    reduce_int_side(arena, &h->negative, steps, /*keep_empty=*/true);
}

void int_histogram_compact(struct arena *arena, struct int_histogram *h)
{
    reduce_int_side(arena, &h->positive, /*steps=*/0, /*keep_empty=*/false);
    reduce_int_side(arena, &h->negative, /*steps=*/0, /*keep_empty=*/false);
}

/* Counter resets */

/* Returns true if a bucket of prev has a higher count than in cur. A missing bucket counts as 0. */
static bool side_decreased(const struct sparse *cur, const struct sparse *prev, int32_t schema,
                           double zero_threshold)
{
    bool exponential = schema != HISTOGRAM_SCHEMA_CUSTOM;
    size_t i = 0;
    for (size_t k = 0; k < prev->n; k++) {
        const struct entry *before = &prev->v[k];
        if (exponential && outer_bound(schema, before->index) <= zero_threshold)
            continue;

        while (i < cur->n && cur->v[i].index < before->index)
            i++;
        bool found = i < cur->n && cur->v[i].index == before->index;
        if (found ? cur->v[i].count < before->count : before->count != 0)
            return true;
    }
    return false;
}

static bool custom_buckets_decreased(struct arena *scratch, const struct float_histogram *cur,
                                     const struct float_histogram *prev)
{
    struct sparse after = to_sparse(scratch, &cur->positive, NULL);
    struct sparse before = to_sparse(scratch, &prev->positive, NULL);
    if (!histogram_same_bounds(cur, prev)) {
        struct bounds common = common_bounds(scratch, cur, prev);
        map_to_bounds(&after, cur, common, /*compensated=*/false);
        map_to_bounds(&before, prev, common, /*compensated=*/false);
    }
    return side_decreased(&after, &before, HISTOGRAM_SCHEMA_CUSTOM, /*zero_threshold=*/0);
}

bool float_histogram_is_reset(struct arena *scratch, const struct float_histogram *cur,
                              const struct float_histogram *prev)
{
    if (cur->hint == RESET_YES || cur->hint == RESET_NO)
        return cur->hint == RESET_YES;
    if (cur->count < prev->count)
        return true;

    bool custom = cur->schema == HISTOGRAM_SCHEMA_CUSTOM;
    if (custom && prev->schema == HISTOGRAM_SCHEMA_CUSTOM)
        return custom_buckets_decreased(scratch, cur, prev);
    /* Without a reset, a histogram can only lose resolution and widen its zero bucket. A change
     * from custom buckets also counts as a higher schema, because their schema is the lowest. */
    if (custom || cur->schema > prev->schema || cur->zero_threshold < prev->zero_threshold)
        return true;

    struct operand after, before;
    operand_from(scratch, cur, NULL, &after);
    operand_from(scratch, prev, NULL, &before);

    if (cur->zero_threshold > prev->zero_threshold) {
        raise_threshold(&before, cur->zero_threshold, /*compensated=*/false);
        if (before.zero_threshold != cur->zero_threshold)
            return true; /* The new threshold is inside a populated bucket of prev. */
    }
    if (cur->zero_count < before.zero_count)
        return true;

    reduce_operand(&before, cur->schema, /*compensated=*/false);
    return side_decreased(&after.positive, &before.positive, cur->schema, cur->zero_threshold) ||
           side_decreased(&after.negative, &before.negative, cur->schema, cur->zero_threshold);
}
