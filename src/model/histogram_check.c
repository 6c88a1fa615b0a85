/* Validation of native histograms that come from outside: scrapes, remote write and remote read.
 *
 * The rest of the program relies on the invariants that are checked here, above all that the spans
 * describe exactly the buckets that exist. The rules are those of the native histogram
 * specification in the Prometheus manual.
 *
 * Validation has two steps. The first reduces either representation, integer or float, to a
 * summary of facts. The second applies the rules to that summary, so each rule exists once. The
 * messages, and the order of the rules, are visible to remote write clients and on the targets
 * page, and are the same as in Prometheus. */
#include "model/histogram.h"

#include "base/num.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#define NEGATIVE_BUCKET "histogram has a bucket whose observation count is negative"

/* The facts about the positive or the negative buckets. Positions count from 1; 0 means none. */
struct side_summary {
    const struct histogram_span *spans;
    size_t spans_count;
    size_t buckets;         /* the length of the array of counts */
    uint64_t span_buckets;  /* the sum of the span lengths */
    int64_t end_index;      /* the index after the last bucket */
    size_t backward_span;   /* the position of the first span that has an illegal offset */
    size_t overflow_span;   /* the position of the first span that ends beyond INT32_MAX */
    size_t negative_bucket; /* the position of the first negative count */
    char negative_count[NUM_F64_MAX + 1]; /* that count as text */
};

struct summary {
    int32_t schema;
    bool has_zero_count, has_zero_threshold;
    const double *bounds;
    size_t bounds_count;
    struct side_summary positive, negative;
};

/* ---- Summaries ---- */

/* The first offset is a bucket index, which may be negative in an exponential schema. All later
 * offsets are gaps. */
static void summarize_spans(struct side_summary *summary, int32_t schema,
                            const struct histogram_span *spans, size_t spans_count)
{
    summary->spans = spans;
    summary->spans_count = spans_count;
    for (size_t i = 0; i < spans_count; i++) {
        if (spans[i].offset < 0 && (i > 0 || schema == HISTOGRAM_SCHEMA_CUSTOM)) {
            summary->backward_span = i + 1;
            return;
        }
        summary->span_buckets += spans[i].length;
        summary->end_index += (int64_t)spans[i].offset + spans[i].length;
        if (schema != HISTOGRAM_SCHEMA_CUSTOM && summary->end_index - 1 > INT32_MAX) {
            summary->overflow_span = i + 1;
            return;
        }
    }
}

static void summarize_floats(struct side_summary *summary, int32_t schema,
                             const struct float_side *side)
{
    summarize_spans(summary, schema, side->spans, side->spans_count);
    summary->buckets = side->buckets_count;

    for (size_t i = 0; i < side->buckets_count; i++) {
        if (side->buckets[i] < 0) {
            summary->negative_bucket = i + 1;
            summary->negative_count[num_format_f64(summary->negative_count, side->buckets[i])] =
                '\0';
            return;
        }
    }
}

/* Returns the number of observations on this side. The sums are unsigned so that hostile deltas
 * wrap around instead of overflowing. */
static uint64_t summarize_deltas(struct side_summary *summary, int32_t schema,
                                 const struct int_side *side)
{
    summarize_spans(summary, schema, side->spans, side->spans_count);
    summary->buckets = side->deltas_count;

    uint64_t count = 0, observations = 0;
    for (size_t i = 0; i < side->deltas_count; i++) {
        count += (uint64_t)side->deltas[i];
        if (count > INT64_MAX) {
            summary->negative_bucket = i + 1;
            snprintf(summary->negative_count, sizeof summary->negative_count, "-%" PRIu64, -count);
            break;
        }
        observations += count;
    }
    return observations;
}

/* ---- Rules ---- */

static bool spans_are_valid(const struct side_summary *summary, const char *context,
                            struct err *err)
{
    if (summary->backward_span)
        return err_set(err, ERR_INVALID,
                       "%s: span number %zu with offset %" PRId32
                       ": histogram has a span whose offset is negative",
                       context, summary->backward_span,
                       summary->spans[summary->backward_span - 1].offset);
    if (summary->overflow_span)
        return err_set(err, ERR_INVALID,
                       "%s: span number %zu ends at bucket index %" PRId64
                       ": histogram has a span whose bucket index is out of range",
                       context, summary->overflow_span, summary->end_index - 1);
    return summary->span_buckets == summary->buckets ||
           err_set(err, ERR_INVALID,
                   "%s: spans need %" PRIu64 " buckets, have %zu buckets: "
                   "histogram spans specify different number of buckets than provided",
                   context, summary->span_buckets, summary->buckets);
}

static bool counts_are_valid(const struct side_summary *summary, const char *context,
                             struct err *err)
{
    return !summary->negative_bucket ||
           err_set(err, ERR_INVALID,
                   "%s: bucket number %zu has observation count of %s: " NEGATIVE_BUCKET, context,
                   summary->negative_bucket, summary->negative_count);
}

/* Applies the rules for a histogram with custom buckets. */
static bool custom_schema_is_valid(const struct summary *summary, struct err *err)
{
    /* Find the first bound that does not continue an increasing sequence. */
    const double *bounds = summary->bounds;
    size_t count = summary->bounds_count, i = 0;
    while (i < count && (i == 0 ? !isnan(bounds[i]) : bounds[i] > bounds[i - 1]))
        i++;
    if (i < count && isnan(bounds[i]))
        return err_set(err, ERR_INVALID, "custom buckets: histogram custom bounds must not be NaN");
    if (i < count)
        return err_set(err, ERR_INVALID,
                       "custom buckets: previous bound is %f and current is %f: "
                       "histogram custom bounds must be in strictly increasing order",
                       bounds[i - 1], bounds[i]);
    if (count > 0 && bounds[count - 1] == HUGE_VAL)
        return err_set(err, ERR_INVALID,
                       "custom buckets: last +Inf bound must not be explicitly defined: "
                       "histogram custom bounds must be finite");

    /* There is one more bucket than there are bounds, because the bound +Inf is implicit. */
    if (!spans_are_valid(&summary->positive, "custom buckets", err))
        return false;
    if (summary->positive.end_index > (int64_t)count + 1)
        return err_set(err, ERR_INVALID,
                       "custom buckets: only %zu custom bounds defined which is insufficient to "
                       "cover total span length of %" PRId64
                       ": histogram custom bounds are too few",
                       count, summary->positive.end_index);

    /* This schema uses neither the zero bucket nor the negative side. */
    const struct {
        bool violated;
        const char *rule;
    } unused[] = {
        { summary->has_zero_count, "must have zero count of 0" },
        { summary->has_zero_threshold, "must have zero threshold of 0" },
        { summary->negative.spans_count > 0, "must not have negative spans" },
        { summary->negative.buckets > 0, "must not have negative buckets" },
    };
    for (size_t k = 0; k < ARRAY_LEN(unused); k++)
        if (unused[k].violated)
            return err_set(err, ERR_INVALID, "custom buckets: %s", unused[k].rule);
    return true;
}

static bool exponential_schema_is_valid(const struct summary *summary, struct err *err)
{
    if (!histogram_schema_is_exponential(summary->schema))
        return err_set(err, ERR_INVALID,
                       "histogram has an invalid schema, which must be between %d and %d for "
                       "exponential buckets, or %d for custom buckets, got schema %" PRId32,
                       HISTOGRAM_SCHEMA_MIN, HISTOGRAM_SCHEMA_MAX, HISTOGRAM_SCHEMA_CUSTOM,
                       summary->schema);
    return spans_are_valid(&summary->positive, "positive side", err) &&
           spans_are_valid(&summary->negative, "negative side", err) &&
           (summary->bounds_count == 0 ||
            err_set(err, ERR_INVALID,
                    "histogram with exponential schema must not have custom bounds"));
}

/* Applies every rule that concerns the schema, the spans or the negative side. */
static bool layout_is_valid(const struct summary *summary, struct err *err)
{
    if (summary->schema == HISTOGRAM_SCHEMA_CUSTOM)
        return custom_schema_is_valid(summary, err);
    return exponential_schema_is_valid(summary, err) &&
           counts_are_valid(&summary->negative, "negative side", err);
}

/* Float counts are not compared with their total, because they are subject to rounding. */
bool float_histogram_check(const struct float_histogram *h, struct err *err)
{
    struct summary summary = { .schema = h->schema,
                               .has_zero_count = h->zero_count != 0,
                               .has_zero_threshold = h->zero_threshold != 0,
                               .bounds = h->custom_values,
                               .bounds_count = h->custom_values_count };
    summarize_floats(&summary.positive, h->schema, &h->positive);
    summarize_floats(&summary.negative, h->schema, &h->negative);
    if (!layout_is_valid(&summary, err))
        return false;

    char text[NUM_F64_MAX];
    if (h->zero_count < 0)
        return err_set(err, ERR_INVALID,
                       "zero bucket has observation count of %.*s: " NEGATIVE_BUCKET,
                       (int)num_format_f64(text, h->zero_count), text);
    if (h->count < 0)
        return err_set(err, ERR_INVALID,
                       "observation count is  %.*s: histogram's observation count is negative",
                       (int)num_format_f64(text, h->count), text);
    return counts_are_valid(&summary.positive, "positive side", err);
}

bool int_histogram_check(const struct int_histogram *h, struct err *err)
{
    struct summary summary = { .schema = h->schema,
                               .has_zero_count = h->zero_count != 0,
                               .has_zero_threshold = h->zero_threshold != 0,
                               .bounds = h->custom_values,
                               .bounds_count = h->custom_values_count };
    uint64_t in_buckets = h->zero_count +
                          summarize_deltas(&summary.positive, h->schema, &h->positive) +
                          summarize_deltas(&summary.negative, h->schema, &h->negative);
    if (!layout_is_valid(&summary, err) ||
        !counts_are_valid(&summary.positive, "positive side", err))
        return false;

    /* A NaN observation is counted but falls into no bucket. It also makes the sum NaN. */
    bool has_nan = isnan(h->sum);
    if (in_buckets == h->count || (has_nan && in_buckets < h->count))
        return true;
    return err_set(err, ERR_INVALID,
                   "%" PRIu64 " observations found in buckets, but the Count field is %" PRIu64
                   ": histogram's observation count should %s the number of observations found in "
                   "the buckets%s",
                   in_buckets, h->count, has_nan ? "be at least" : "equal",
                   has_nan ? "" : " (in absence of NaN)");
}
