/* Instrumentation: counters, gauges, histograms, summaries and the registry that collects them.
 *
 * A module keeps its metrics in a struct and describes the fields in a table of struct metric_desc.
 * The application adds the table to the registry. Formatting the registry for /metrics is left to
 * the exposition format code.
 *
 * A counter or gauge normally has one writing thread, so an update is a relaxed load and store
 * without a locked instruction. Any thread may read a value atomically.
 *
 * A vector (METRIC_VEC) has one child per combination of label values. Looking up a child acquires
 * the vector's lock, so hot paths do it once and keep the pointer. The caller must bound the number
 * of distinct label values.
 *
 * A gauge that is expensive to maintain can be set in a collect callback, which the registry calls
 * before it reads the values. */
#ifndef TOCSIN_BASE_METRIC_H
#define TOCSIN_BASE_METRIC_H

#include "base/str.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct counter {
    _Atomic uint64_t n;
};

struct gauge {
    _Atomic uint64_t bits; /* The bit pattern of a double. */
};
struct fcounter { /* A counter with a floating-point value. */
    _Atomic uint64_t bits;
};

#define HISTOGRAM_BUCKETS_MAX 24
struct quantile_sketch;
struct histogram {
    /* Ascending upper bounds of the buckets without +Inf, or the quantiles of a summary. May be
     * NULL. The array is borrowed. */
    const double *bounds;
    size_t bounds_count;

    /* Set only for a summary with quantiles. metric_stats_init() allocates it. */
    struct quantile_sketch *sketch;

    /* Non-cumulative counts. The bucket after the last bound is +Inf. */
    _Atomic uint64_t buckets[HISTOGRAM_BUCKETS_MAX + 1];
    _Atomic uint64_t sum_bits;
};

/* Adds n. Only one thread may update the counter with this function. */
void counter_add(struct counter *c, uint64_t n);

/* Adds n atomically, for counters that several threads update. */
void counter_add_shared(struct counter *c, uint64_t n);
uint64_t counter_get(const struct counter *c);

void gauge_set(struct gauge *g, double v);
double gauge_get(const struct gauge *g);

/* Adds v to a floating-point counter, such as a total of seconds. May be called on any thread. */
void fcounter_add(struct fcounter *c, double v);
double fcounter_get(const struct fcounter *c);

/* Initializes an empty histogram. bounds must be strictly ascending and must outlive it. */
void histogram_init(struct histogram *h, const double *bounds, size_t bounds_count);

/* Records a value in a histogram or summary. May be called on any thread. */
void histogram_observe(struct histogram *h, double v);

/* Estimates quantile q of the values observed in the last five to ten minutes, to about 5%. Returns
 * NaN if there were none. h must be a summary with quantiles. May be called on any thread. */
double histogram_quantile(const struct histogram *h, double q);

enum metric_type {
    METRIC_COUNTER,
    METRIC_FCOUNTER,
    METRIC_GAUGE,
    METRIC_HISTOGRAM,
    METRIC_SUMMARY
};
#define METRIC_LABELS_MAX 8

struct metric_vec; /* A set of metrics that differ in their label values. */

/* Describes one field of a module's metrics struct. Create it with the macros below. */
struct metric_desc {
    enum metric_type type;
    size_t offset; /* Offset of the counter, gauge, histogram or `struct metric_vec *`. */
    const char *name, *help;
    const char *labels;     /* Constant labels such as "state=active,version=v2", or NULL. */
    const char *vec_labels; /* Label names of a vector, such as "integration,reason", or NULL. */
    const double *bounds;   /* Bucket bounds of a histogram, or quantiles of a summary. */
    size_t bounds_count;
};

/* Describes a single metric. The optional last argument is a string of constant labels. */
#define METRIC(kind, type_, field, name_, help_, ...)                                              \
    { .type = METRIC_##kind,                                                                       \
      .offset = offsetof(type_, field),                                                            \
      .name = (name_),                                                                             \
      .help = (help_),                                                                             \
      .labels = "" __VA_ARGS__ }

/* Describes a vector. `names` is a comma-separated list of label names. */
#define METRIC_VEC(kind, type_, field, name_, help_, names)                                        \
    { .type = METRIC_##kind,                                                                       \
      .offset = offsetof(type_, field),                                                            \
      .name = (name_),                                                                             \
      .help = (help_),                                                                             \
      .vec_labels = (names) }

/* Describes a vector of histograms with the given array of bucket bounds. */
#define METRIC_HIST_VEC(type_, field, name_, help_, names, bounds_)                                \
    { .type = METRIC_HISTOGRAM,                                                                    \
      .offset = offsetof(type_, field),                                                            \
      .name = (name_),                                                                             \
      .help = (help_),                                                                             \
      .vec_labels = (names),                                                                       \
      .bounds = (bounds_),                                                                         \
      .bounds_count = ARRAY_LEN(bounds_) }

/* Describes a summary with the given array of quantiles. */
#define METRIC_QUANTILES(type_, field, name_, help_, quantiles_)                                   \
    { .type = METRIC_SUMMARY,                                                                      \
      .offset = offsetof(type_, field),                                                            \
      .name = (name_),                                                                             \
      .help = (help_),                                                                             \
      .labels = "",                                                                                \
      .bounds = (quantiles_),                                                                      \
      .bounds_count = ARRAY_LEN(quantiles_) }

/* Describes a vector of summaries. */
#define METRIC_QUANTILES_VEC(type_, field, name_, help_, names, quantiles_)                        \
    { .type = METRIC_SUMMARY,                                                                      \
      .offset = offsetof(type_, field),                                                            \
      .name = (name_),                                                                             \
      .help = (help_),                                                                             \
      .vec_labels = (names),                                                                       \
      .bounds = (quantiles_),                                                                      \
      .bounds_count = ARRAY_LEN(quantiles_) }

/* Creates the vectors in *stats, and initializes the histograms and summaries whose descriptors
 * have bounds. Call it once before the metrics are used. The owner must initialize other
 * histograms. */
void metric_stats_init(const struct metric_desc *descs, size_t count, void *stats);

/* Frees the memory that metric_stats_init() and the vectors allocated. */
void metric_stats_deinit(const struct metric_desc *descs, size_t count, void *stats);

/* Return the child for the label values, and create it with the value zero if necessary. `values`
 * has one element per label name and is copied. The pointer is valid until the child is removed.
 * May be called on any thread. */
struct counter *metric_vec_counter(struct metric_vec *vec, const struct str *values);
struct gauge *metric_vec_gauge(struct metric_vec *vec, const struct str *values);
struct histogram *metric_vec_histogram(struct metric_vec *vec, const struct str *values);

/* Frees all children, which invalidates pointers to them. */
void metric_vec_clear(struct metric_vec *vec);

/* Frees the child with these label values, if it exists. */
void metric_vec_remove(struct metric_vec *vec, const struct str *values);

/* The metrics of a process, sorted by name. A lock serializes access, so any thread may use it. */
struct metric_registry;
struct metric_registry *metric_registry_new(void);
void metric_registry_free(struct metric_registry *registry);

/* Registers the metrics in *stats. descs and stats must outlive the registry. A field may appear in
 * several tables under different names. If collect is not NULL, it is called before the values are
 * read, on the thread that walks the registry. */
void metric_registry_add(struct metric_registry *registry, const struct metric_desc *descs,
                         size_t count, void *stats, void (*collect)(void *stats, void *arg),
                         void *arg);

/* One series as passed to a visitor. It is valid only during the callback. */
struct metric_sample {
    const struct metric_desc *desc;
    size_t labels_count;
    struct str label_names[METRIC_LABELS_MAX], label_values[METRIC_LABELS_MAX];
    double value;                      /* Set for counters and gauges. */
    const struct histogram *histogram; /* Set for histograms and summaries. */
};

typedef void metric_visit(void *arg, const struct metric_sample *sample);

/* Calls visit for each series, in order of metric name, so the series of a family are adjacent. The
 * callbacks run with the registry's lock held and must not call into the registry. */
void metric_registry_walk(struct metric_registry *registry, metric_visit *visit, void *arg);

#endif
