/* Native histograms. Queries use float_histogram, which has absolute bucket counts. Scrapes, chunks
 * and the WAL also use int_histogram, which stores each count as the delta from the previous
 * bucket.
 *
 * Schemas s = -4..8 are exponential. Positive bucket i covers (2^((i-1)*2^-s), 2^(i*2^-s)],
 * negative buckets mirror the positive ones, and the zero bucket is [-threshold, threshold]. Schema
 * -53 has custom upper bounds, no zero bucket and no negative side. Spans list the buckets that
 * exist: the first offset is the index of the first bucket, and later offsets are gaps.
 *
 * The structs do not own their arrays. An operation allocates new arrays in the given arena and
 * writes only to the arrays of the histogram that it modifies. A decoder must limit the number of
 * buckets. All functions may be called on any thread. The semantics are those of Prometheus's
 * model/histogram. */
#ifndef TOCSIN_MODEL_HISTOGRAM_H
#define TOCSIN_MODEL_HISTOGRAM_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HISTOGRAM_SCHEMA_MIN    (-4)
#define HISTOGRAM_SCHEMA_MAX    8
#define HISTOGRAM_SCHEMA_CUSTOM (-53)
/* Stored schemas up to this one are reduced to 8 when read. */
#define HISTOGRAM_SCHEMA_STORED_MAX 52

/* The numeric values are stored in the WAL. */
enum counter_reset_hint { RESET_UNKNOWN = 0, RESET_YES = 1, RESET_NO = 2, RESET_GAUGE = 3 };

struct histogram_span {
    int32_t offset;
    uint32_t length;
};

struct float_side {
    const struct histogram_span *spans;
    size_t spans_count;
    double *buckets;
    size_t buckets_count;
};

struct float_histogram {
    enum counter_reset_hint hint;
    int32_t schema;
    double zero_threshold, zero_count, count, sum;
    struct float_side positive, negative;
    const double *custom_values; /* The upper bounds of schema -53, without +Inf. */
    size_t custom_values_count;
};

struct int_side {
    const struct histogram_span *spans;
    size_t spans_count;
    int64_t *deltas;
    size_t deltas_count;
};

struct int_histogram {
    enum counter_reset_hint hint;
    int32_t schema;
    double zero_threshold;
    uint64_t zero_count, count;
    double sum;
    struct int_side positive, negative;
    const double *custom_values;
    size_t custom_values_count;
};

/* These three functions make deep copies in the arena. The last also converts deltas to absolute
 * counts. */
void float_histogram_copy(struct arena *arena, const struct float_histogram *h,
                          struct float_histogram *out);
void int_histogram_copy(struct arena *arena, const struct int_histogram *h,
                        struct int_histogram *out);
void float_histogram_from_int(struct arena *arena, const struct int_histogram *h,
                              struct float_histogram *out);

/* Validate the schema, spans, bounds and counts of untrusted input. For an integer histogram, the
 * total count must also agree with the buckets. Both fail with ERR_INVALID and Prometheus's
 * messages. */
MUST_CHECK bool float_histogram_check(const struct float_histogram *h, struct err *err);
MUST_CHECK bool int_histogram_check(const struct int_histogram *h, struct err *err);

/* Returns true if the sum is the staleness marker. */
bool float_histogram_is_stale(const struct float_histogram *h);
bool histogram_schema_is_exponential(int32_t schema);

/* Compare everything except the hint. Counts and sums are compared bit for bit. Empty spans and the
 * division of buckets into spans are ignored. */
bool float_histogram_eq(const struct float_histogram *a, const struct float_histogram *b);
bool int_histogram_eq(const struct int_histogram *a, const struct int_histogram *b);

/* Returns the size in bytes that query sample accounting assigns to the histogram. */
size_t float_histogram_size(const struct float_histogram *h);

/* Conditions that occurred during an addition or subtraction. */
struct histogram_notes {
    bool reset_collision;   /* One hint was RESET_YES and the other RESET_NO. */
    bool bounds_reconciled; /* The custom bounds differed. */
};

/* Compute h += other and h -= other. *h may receive new arrays from the arena, and notes may be
 * NULL. Both return false and leave h unchanged if only one operand has custom buckets. */
MUST_CHECK bool float_histogram_add(struct arena *arena, struct float_histogram *h,
                                    const struct float_histogram *other,
                                    struct histogram_notes *notes);
MUST_CHECK bool float_histogram_sub(struct arena *arena, struct float_histogram *h,
                                    const struct float_histogram *other,
                                    struct histogram_notes *notes);

/* Addition with Kahan-Neumaier compensation. *compensation has the layout of h and accumulates the
 * rounding errors. Initialize it with float_histogram_kahan_init(). The result is the sum of
 * both. */
void float_histogram_kahan_init(struct arena *arena, const struct float_histogram *h,
                                struct float_histogram *compensation);
MUST_CHECK bool float_histogram_kahan_add(struct arena *arena, struct float_histogram *h,
                                          struct float_histogram *compensation,
                                          const struct float_histogram *other,
                                          struct histogram_notes *notes);

/* Adds the compensation to h in place. */
void float_histogram_kahan_finish(struct float_histogram *h,
                                  const struct float_histogram *compensation);

/* Scale the counts and the sum in place. A negative operand makes the histogram a gauge. Division
 * by 0 removes the buckets. */
void float_histogram_mul(struct float_histogram *h, double factor);
void float_histogram_div(struct float_histogram *h, double divisor);

/* Remove empty buckets and join adjacent spans. New arrays are allocated in the arena. */
void float_histogram_compact(struct arena *arena, struct float_histogram *h);
void int_histogram_compact(struct arena *arena, struct int_histogram *h);

/* Reduce the resolution to a lower exponential schema by adding the counts of merged buckets. */
void float_histogram_reduce(struct arena *arena, struct float_histogram *h, int32_t schema);
void int_histogram_reduce(struct arena *arena, struct int_histogram *h, int32_t schema);

/* Returns true if the counter was reset between prev and cur. */
bool float_histogram_is_reset(struct arena *scratch, const struct float_histogram *cur,
                              const struct float_histogram *prev);

/* Returns the upper bound of the positive bucket with the given index. */
double histogram_bound(int32_t schema, int32_t index, const double *custom_values,
                       size_t custom_values_count);

struct histogram_bucket {
    double lower, upper;
    bool lower_inclusive, upper_inclusive;
    double count;
    int32_t index; /* The index within its side, or 0 for the zero bucket. */
    int side;      /* -1 is negative, 0 is the zero bucket, 1 is positive. */
};

/* An iterator over all buckets in ascending or descending order. It includes empty buckets, but the
 * zero bucket only if its count is positive. A bucket that overlaps the zero bucket is clipped at
 * the threshold. */
struct histogram_walk {
    const struct float_histogram *h;
    bool descending;
    enum { HISTOGRAM_WALK_FIRST_SIDE, HISTOGRAM_WALK_SECOND_SIDE } stage;
    bool side_open; /* The following position has been initialized for the current side. */
    size_t span, in_span, bucket;
    int32_t index;
};
void histogram_walk_start(struct histogram_walk *walk, const struct float_histogram *h,
                          bool descending);

/* Stores the next bucket in *bucket. Returns false after the last bucket. */
bool histogram_walk_next(struct histogram_walk *walk, struct histogram_bucket *bucket);

/* Appends Prometheus's text form: {count:12, sum:18.4, [-0.001,0.001]:2, (0.5,1]:4}. */
void float_histogram_write(struct buf *out, const struct float_histogram *h);

#endif
