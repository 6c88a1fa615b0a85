/* Converts the cumulative buckets of a classic histogram to a native histogram with custom buckets.
 */
#include "model/expfmt/classic_int.h"

#include "base/mem.h"

#include <math.h>

/* The longest run of empty buckets that stays inside a span, because a new span would cost more. */
#define GAP_MAX 2

void classic_deinit(struct classic *c)
{
    mem_free(c->v);
    *c = (struct classic){ 0 };
}

void classic_reset(struct classic *c)
{
    c->n = 0;
    c->count = c->sum = 0;
    c->has_count = c->broken = false;
}

void classic_bucket(struct classic *c, double le, double count)
{
    size_t i = c->n;
    if (c->broken)
        return;

    while (i > 0 && c->v[i - 1].le >= le)
        i--;
    if (i < c->n && c->v[i].le == le)
        return; /* A repeated bucket is ignored. */

    c->broken = isnan(le) || count < 0 || (i > 0 && count < c->v[i - 1].count) ||
                (i < c->n && count > c->v[i].count);
    if (c->broken)
        return;

    MEM_RESERVE(c->v, c->capacity, c->n + 1);
    memmove(&c->v[i + 1], &c->v[i], (c->n - i) * sizeof *c->v);
    c->v[i] = (struct classic_bucket){ le, count };
    c->n++;
}

void classic_count(struct classic *c, double count)
{
    c->broken |= count < 0; /* A later line with a valid count does not repair this. */
    c->has_count = true;
    c->count = count;
}

static bool is_integer(double v)
{
    return v == round(v) && v < 9e18;
}

/* Returns the non-cumulative count of bucket i. */
static double bucket_count(const struct classic *c, size_t i)
{
    return c->v[i].count - (i ? c->v[i - 1].count : 0);
}

/* Builds spans that cover the populated buckets and the short gaps between them. Stores the indexes
 * of the covered buckets in `kept` and returns their number. */
static size_t make_spans(const struct classic *c, struct histogram_span *spans, size_t *spans_n,
                         size_t *kept)
{
    size_t n = 0, next = 0; /* `next` is the index after the last span. */
    *spans_n = 0;
    for (size_t i = 0; i < c->n; i++) {
        if (bucket_count(c, i) == 0)
            continue;
        if (*spans_n == 0 || i - next > GAP_MAX) {
            spans[(*spans_n)++] = (struct histogram_span){ (int32_t)(i - next), 0 };
            next = i;
        }
        for (; next <= i; next++) {
            kept[n++] = next;
            spans[*spans_n - 1].length++;
        }
    }
    return n;
}

bool classic_convert(struct classic *c, struct arena *a, const struct int_histogram **h,
                     const struct float_histogram **fh)
{
    *h = NULL;
    *fh = NULL;

    /* The count and the +Inf bucket state the same total, so either can stand in for the other.
     * classic_bucket() ignores the bucket if the target has exposed one. */
    if (!c->has_count && c->n > 0)
        c->count = c->v[c->n - 1].count;
    classic_bucket(c, INFINITY, c->count);
    if (c->broken || c->v[c->n - 1].count != c->count)
        return false;

    bool whole = true;
    for (size_t i = 0; i < c->n; i++)
        whole &= is_integer(c->v[i].count);

    struct histogram_span *spans = arena_alloc_array(a, c->n, sizeof *spans);
    size_t *kept = arena_alloc_array(a, c->n, sizeof *kept), spans_n,
           n = make_spans(c, spans, &spans_n, kept);
    double *bounds = arena_alloc_array(a, c->n, sizeof *bounds);
    for (size_t i = 0; i + 1 < c->n; i++)
        bounds[i] = c->v[i].le;

    if (whole) {
        struct int_histogram *out = ARENA_NEW(a, struct int_histogram);
        int64_t *deltas = arena_alloc_array(a, n, sizeof *deltas), last = 0;
        for (size_t i = 0; i < n; i++) {
            int64_t count = (int64_t)bucket_count(c, kept[i]);
            deltas[i] = count - last;
            last = count;
        }
        *out = (struct int_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                       .count = (uint64_t)c->count,
                                       .sum = c->sum,
                                       .positive = { spans, spans_n, deltas, n },
                                       .custom_values = bounds,
                                       .custom_values_count = c->n - 1 };
        *h = out;
        return true;
    }

    struct float_histogram *out = ARENA_NEW(a, struct float_histogram);
    double *counts = arena_alloc_array(a, n, sizeof *counts);
    for (size_t i = 0; i < n; i++)
        counts[i] = bucket_count(c, kept[i]);
    *out = (struct float_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                     .count = c->count,
                                     .sum = c->sum,
                                     .positive = { spans, spans_n, counts, n },
                                     .custom_values = bounds,
                                     .custom_values_count = c->n - 1 };
    *fh = out;
    return true;
}
