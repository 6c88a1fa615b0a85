/* Converts the cumulative buckets of a classic histogram to a native histogram with custom buckets.
 */
#include "model/expfmt/classic_int.h"

#include "base/mem.h"

#include <math.h>

/* The longest run of empty buckets that stays inside a span, because a new span would cost more. */
#define GAP_MAX 2

void classic_deinit(struct classic *classic)
{
    mem_free(classic->buckets);
    *classic = (struct classic){ 0 };
}

void classic_reset(struct classic *classic)
{
    classic->buckets_count = 0;
    classic->count = classic->sum = 0;
    classic->has_count = classic->broken = false;
}

void classic_add_bucket(struct classic *classic, double le, double count)
{
    size_t i = classic->buckets_count;
    if (classic->broken)
        return;

    while (i > 0 && classic->buckets[i - 1].le >= le)
        i--;
    if (i < classic->buckets_count && classic->buckets[i].le == le)
        return; /* A repeated bucket is ignored. */

    classic->broken = isnan(le) || count < 0 || (i > 0 && count < classic->buckets[i - 1].count) ||
                      (i < classic->buckets_count && count > classic->buckets[i].count);
    if (classic->broken)
        return;

    MEM_RESERVE(classic->buckets, classic->capacity, classic->buckets_count + 1);
    memmove(&classic->buckets[i + 1], &classic->buckets[i],
            (classic->buckets_count - i) * sizeof *classic->buckets);
    classic->buckets[i] = (struct classic_bucket){ le, count };
    classic->buckets_count++;
}

void classic_set_count(struct classic *classic, double count)
{
    if (count < 0)
        classic->broken = true; /* A later line with a valid count does not repair this. */
    classic->has_count = true;
    classic->count = count;
}

/* Returns whether a count is a whole number that fits into an int64_t. */
static bool is_integer(double v)
{
    return v == round(v) && v < 9e18;
}

/* Returns the non-cumulative count of bucket i. */
static double bucket_count(const struct classic *classic, size_t i)
{
    return classic->buckets[i].count - (i ? classic->buckets[i - 1].count : 0);
}

/* Builds spans that cover the populated buckets and the short gaps between them. Stores the indexes
 * of the covered buckets in `kept` and returns their number. */
static size_t make_spans(const struct classic *classic, struct histogram_span *spans,
                         size_t *spans_count, size_t *kept)
{
    size_t kept_count = 0, next = 0; /* `next` is the index after the last span. */
    *spans_count = 0;
    for (size_t i = 0; i < classic->buckets_count; i++) {
        if (bucket_count(classic, i) == 0)
            continue;
        if (*spans_count == 0 || i - next > GAP_MAX) {
            spans[(*spans_count)++] = (struct histogram_span){ (int32_t)(i - next), 0 };
            next = i;
        }
        for (; next <= i; next++) {
            kept[kept_count++] = next;
            spans[*spans_count - 1].length++;
        }
    }
    return kept_count;
}

bool classic_convert(struct classic *classic, struct arena *arena, const struct int_histogram **h,
                     const struct float_histogram **fh)
{
    *h = NULL;
    *fh = NULL;
    if (!classic->has_count && classic->buckets_count == 0)
        return false; /* A sum alone does not give the number of observations. */

    /* The count and the +Inf bucket state the same total, so either can stand in for the other.
     * classic_add_bucket() ignores the bucket if the target has exposed one. */
    if (!classic->has_count)
        classic->count = classic->buckets[classic->buckets_count - 1].count;
    classic_add_bucket(classic, INFINITY, classic->count);
    if (classic->broken || classic->buckets[classic->buckets_count - 1].count != classic->count)
        return false;

    bool all_integers = true;
    for (size_t i = 0; i < classic->buckets_count; i++)
        all_integers = all_integers && is_integer(classic->buckets[i].count);

    struct histogram_span *spans = arena_alloc_array(arena, classic->buckets_count, sizeof *spans);
    size_t *kept = arena_alloc_array(arena, classic->buckets_count, sizeof *kept);
    size_t spans_count;
    const size_t kept_count = make_spans(classic, spans, &spans_count, kept);
    double *bounds = arena_alloc_array(arena, classic->buckets_count, sizeof *bounds);
    for (size_t i = 0; i + 1 < classic->buckets_count; i++)
        bounds[i] = classic->buckets[i].le;

    if (all_integers) {
        struct int_histogram *out = ARENA_NEW(arena, struct int_histogram);
        int64_t *deltas = arena_alloc_array(arena, kept_count, sizeof *deltas);
        int64_t last = 0;
        for (size_t i = 0; i < kept_count; i++) {
            int64_t count = (int64_t)bucket_count(classic, kept[i]);
            deltas[i] = count - last;
            last = count;
        }
        *out = (struct int_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                       .count = (uint64_t)classic->count,
                                       .sum = classic->sum,
                                       .positive = { spans, spans_count, deltas, kept_count },
                                       .custom_values = bounds,
                                       .custom_values_count = classic->buckets_count - 1 };
        *h = out;
        return true;
    }

    struct float_histogram *out = ARENA_NEW(arena, struct float_histogram);
    double *counts = arena_alloc_array(arena, kept_count, sizeof *counts);
    for (size_t i = 0; i < kept_count; i++)
        counts[i] = bucket_count(classic, kept[i]);
    *out = (struct float_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                     .count = classic->count,
                                     .sum = classic->sum,
                                     .positive = { spans, spans_count, counts, kept_count },
                                     .custom_values = bounds,
                                     .custom_values_count = classic->buckets_count - 1 };
    *fh = out;
    return true;
}
