/* Implements metric values, vectors and the registry.
 *
 * A vector keeps its children sorted by label values, so they are exposed in the same order as by
 * the Prometheus Go client. Each child is a separate allocation, so pointers to it remain valid
 * when other children are added or removed. The vector's lock protects the array of children; the
 * values are atomic.
 *
 * A metric family may span several descriptors and tables. The registry sorts all descriptors by
 * name, and keeps those with the same name in the order of registration.
 *
 * The registry's lock is acquired before a vector's lock. */
#include "base/metric.h"

#include "base/bytes.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/stopwatch.h"

#include <math.h>

/* Values */

void counter_add(struct counter *c, uint64_t n)
{
    atomic_store_explicit(&c->n, atomic_load_explicit(&c->n, memory_order_relaxed) + n,
                          memory_order_relaxed);
}

void counter_add_shared(struct counter *c, uint64_t n)
{
    atomic_fetch_add_explicit(&c->n, n, memory_order_relaxed);
}

uint64_t counter_get(const struct counter *c)
{
    return atomic_load_explicit(&c->n, memory_order_relaxed);
}

void gauge_set(struct gauge *g, double v)
{
    atomic_store_explicit(&g->bits, f64_bits(v), memory_order_relaxed);
}

double gauge_get(const struct gauge *g)
{
    return f64_from_bits(atomic_load_explicit(&g->bits, memory_order_relaxed));
}

/* Atomically adds v to the double stored in *bits. A lost update would permanently skew the total.
 */
static void bits_add(_Atomic uint64_t *bits, double v)
{
    uint64_t before = atomic_load_explicit(bits, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(bits, &before,
                                                  f64_bits(f64_from_bits(before) + v),
                                                  memory_order_relaxed, memory_order_relaxed)) {
    }
}

void fcounter_add(struct fcounter *c, double v)
{
    bits_add(&c->bits, v);
}

double fcounter_get(const struct fcounter *c)
{
    return f64_from_bits(atomic_load_explicit(&c->bits, memory_order_relaxed));
}

void histogram_init(struct histogram *h, const double *bounds, size_t bounds_count)
{
    ASSERT(bounds_count <= HISTOGRAM_BUCKETS_MAX);
    for (size_t i = 1; i < bounds_count; i++)
        ASSERT(bounds[i - 1] < bounds[i]);
    memset(h, 0, sizeof *h);
    h->bounds = bounds;
    h->bounds_count = bounds_count;
}

static void sketch_add(struct quantile_sketch *sketch, double v);

void histogram_observe(struct histogram *h, double v)
{
    size_t i = 0;
    /* The bounds of a summary are quantiles, so it counts all observations in bucket 0. */
    if (h->sketch) {
        sketch_add(h->sketch, v);
    } else {
        /* The negated comparison counts NaN in the +Inf bucket. */
        while (i < h->bounds_count && !(v <= h->bounds[i]))
            i++;
    }
    atomic_fetch_add_explicit(&h->buckets[i], 1, memory_order_relaxed);
    bits_add(&h->sum_bits, v);
}

/* Quantiles are estimated from a logarithmic histogram with eight buckets per power of two, which
 * covers one nanosecond to several days. There are two windows: the current one receives
 * observations and the previous one is complete. They are swapped every WINDOW_NS. An observation
 * made while another thread clears a window may be lost, which is acceptable for an estimate. */

#define WINDOW_NS     (INT64_C(300) * 1000000000)
#define OCTAVE_FIRST  (-30)
#define OCTAVES       52
#define OCTAVE_PARTS  8
#define SKETCH_VALUES (OCTAVES * OCTAVE_PARTS)

struct quantile_sketch {
    _Atomic int64_t began_ns; /* Start of the current window. */

    /* Index of the current window. */
    atomic_uint filling;
    _Atomic uint32_t counts[2][SKETCH_VALUES];
};

static void summary_init(struct histogram *h, const double *quantiles, size_t n)
{
    histogram_init(h, /*bounds=*/NULL, /*bounds_count=*/0);
    if (n == 0)
        return;
    h->bounds = quantiles;
    h->bounds_count = n;
    h->sketch = MEM_NEW(struct quantile_sketch);
    atomic_store(&h->sketch->began_ns, stopwatch_start().start_ns);
}

/* Returns the bucket for v, from its exponent and the top three bits of its mantissa. */
static size_t sketch_bucket(double v)
{
    enum { MANTISSA_BITS = 52, EXPONENT_BIAS = 1023, PART_SHIFT = MANTISSA_BITS - 3 };
    uint64_t bits = f64_bits(v);
    int64_t octave = (int64_t)(bits >> MANTISSA_BITS) - EXPONENT_BIAS - OCTAVE_FIRST;
    if (!(v > 0) || octave < 0)
        return 0;
    if (octave >= OCTAVES)
        return SKETCH_VALUES - 1;
    return (size_t)octave * OCTAVE_PARTS + (size_t)(bits >> PART_SHIFT & (OCTAVE_PARTS - 1));
}

/* Returns the midpoint of a bucket. */
static double sketch_value(size_t bucket)
{
    return ldexp(1 + ((double)(bucket % OCTAVE_PARTS) + 0.5) / OCTAVE_PARTS,
                 (int)(bucket / OCTAVE_PARTS) + OCTAVE_FIRST);
}

/* Swaps the windows if the current one has expired. The first thread to notice does the work.
 * Clears both windows if two periods have passed. */
static void sketch_rotate(struct quantile_sketch *sketch)
{
    int64_t now = stopwatch_start().start_ns,
            began = atomic_load_explicit(&sketch->began_ns, memory_order_relaxed);
    if (now - began < WINDOW_NS || !atomic_compare_exchange_strong(&sketch->began_ns, &began, now))
        return;

    unsigned next = atomic_load(&sketch->filling) ^ 1;
    for (size_t i = 0; i < SKETCH_VALUES; i++) {
        atomic_store_explicit(&sketch->counts[next][i], 0, memory_order_relaxed);
        if (now - began >= 2 * WINDOW_NS)
            atomic_store_explicit(&sketch->counts[next ^ 1][i], 0, memory_order_relaxed);
    }
    atomic_store(&sketch->filling, next);
}

static void sketch_add(struct quantile_sketch *sketch, double v)
{
    sketch_rotate(sketch);
    atomic_fetch_add_explicit(&sketch->counts[atomic_load_explicit(
                                  &sketch->filling, memory_order_relaxed)][sketch_bucket(v)],
                              1, memory_order_relaxed);
}

static uint32_t sketch_count(const struct quantile_sketch *sketch, size_t bucket)
{
    return atomic_load_explicit(&sketch->counts[0][bucket], memory_order_relaxed) +
           atomic_load_explicit(&sketch->counts[1][bucket], memory_order_relaxed);
}

double histogram_quantile(const struct histogram *h, double q)
{
    struct quantile_sketch *sketch = h->sketch;
    uint64_t total = 0, below = 0;
    size_t bucket = 0;
    sketch_rotate(sketch);

    for (size_t i = 0; i < SKETCH_VALUES; i++)
        total += sketch_count(sketch, i);
    if (total == 0)
        return (double)__builtin_nanf("");

    const uint64_t rank = (uint64_t)(q * (double)total + 0.5);
    for (; bucket < SKETCH_VALUES - 1; bucket++) {
        below += sketch_count(sketch, bucket);
        if (below >= rank)
            break;
    }
    return sketch_value(bucket);
}

/* Vectors */

struct child {
    union {
        struct counter counter;
        struct fcounter fcounter;
        struct gauge gauge;
        struct histogram histogram;
    } u;
    struct str values[METRIC_LABELS_MAX]; /* The bytes follow the struct in the same allocation. */
};

struct metric_vec {
    const struct metric_desc *desc;
    size_t labels_count;
    struct str label_names[METRIC_LABELS_MAX];
    struct mutex lock; /* Protects children, count and capacity. Rank 10. */
    struct child **children;
    size_t count, capacity;
};

static size_t split_names(const char *text, struct str *names)
{
    size_t count = 0;
    struct str rest = str_c(text), name;
    while (rest.n && str_split(&rest, ',', &name)) {
        ASSERT(count < METRIC_LABELS_MAX);
        names[count++] = name;
    }
    return count;
}

static struct metric_vec *vec_new(const struct metric_desc *desc)
{
    struct metric_vec *vec = MEM_NEW(struct metric_vec);
    vec->desc = desc;
    vec->labels_count = split_names(desc->vec_labels, vec->label_names);
    ASSERT(vec->labels_count > 0);
    mutex_init(&vec->lock);
    return vec;
}

static void vec_free(struct metric_vec *vec)
{
    if (!vec)
        return;
    metric_vec_clear(vec);
    mem_free(vec->children);
    mutex_deinit(&vec->lock);
    mem_free(vec);
}

static int compare_values(const struct metric_vec *vec, const struct child *child,
                          const struct str *values)
{
    for (size_t i = 0; i < vec->labels_count; i++) {
        int order = str_cmp(child->values[i], values[i]);
        if (order)
            return order;
    }
    return 0;
}

/* Returns the index of the child with these values, or the index at which to insert it. The caller
 * must hold the lock. */
static size_t vec_search(const struct metric_vec *vec, const struct str *values, bool *found)
{
    size_t lo = 0, hi = vec->count;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        int order = compare_values(vec, vec->children[mid], values);
        if (order == 0) {
            *found = true;
            return mid;
        }
        if (order < 0)
            lo = mid + 1;
        else
            hi = mid;
    }

    *found = false;
    return lo;
}

static struct child *child_new(const struct metric_vec *vec, const struct str *values)
{
    size_t bytes = sizeof(struct child);
    for (size_t i = 0; i < vec->labels_count; i++)
        bytes += values[i].n;

    struct child *child = mem_alloc(bytes);
    char *text = (char *)(child + 1);
    for (size_t i = 0; i < vec->labels_count; i++) {
        if (values[i].n)
            memcpy(text, values[i].p, values[i].n);
        child->values[i] = str_of(text, values[i].n);
        text += values[i].n;
    }

    if (vec->desc->type == METRIC_HISTOGRAM)
        histogram_init(&child->u.histogram, vec->desc->bounds, vec->desc->bounds_count);
    else if (vec->desc->type == METRIC_SUMMARY)
        summary_init(&child->u.histogram, vec->desc->bounds, vec->desc->bounds_count);
    return child;
}

static void child_free(const struct metric_vec *vec, struct child *child)
{
    if (vec->desc->type == METRIC_SUMMARY)
        mem_free(child->u.histogram.sketch);
    mem_free(child);
}

/* Returns the child with these values, and creates it if necessary. */
static struct child *vec_get(struct metric_vec *vec, const struct str *values)
{
    mutex_lock(&vec->lock);
    bool found;
    size_t at = vec_search(vec, values, &found);
    if (!found) {
        MEM_RESERVE(vec->children, vec->capacity, vec->count + 1);
        memmove(vec->children + at + 1, vec->children + at,
                (vec->count - at) * sizeof *vec->children);
        vec->children[at] = child_new(vec, values);
        vec->count++;
    }

    struct child *child = vec->children[at];
    mutex_unlock(&vec->lock);
    return child;
}

struct counter *metric_vec_counter(struct metric_vec *vec, const struct str *values)
{
    ASSERT(vec->desc->type == METRIC_COUNTER);
    return &vec_get(vec, values)->u.counter;
}

struct gauge *metric_vec_gauge(struct metric_vec *vec, const struct str *values)
{
    ASSERT(vec->desc->type == METRIC_GAUGE);
    return &vec_get(vec, values)->u.gauge;
}

struct histogram *metric_vec_histogram(struct metric_vec *vec, const struct str *values)
{
    ASSERT(vec->desc->type == METRIC_HISTOGRAM || vec->desc->type == METRIC_SUMMARY);
    return &vec_get(vec, values)->u.histogram;
}

void metric_vec_clear(struct metric_vec *vec)
{
    mutex_lock(&vec->lock);
    for (size_t i = 0; i < vec->count; i++)
        child_free(vec, vec->children[i]);
    vec->count = 0;
    mutex_unlock(&vec->lock);
}

void metric_vec_remove(struct metric_vec *vec, const struct str *values)
{
    mutex_lock(&vec->lock);
    bool found;
    size_t at = vec_search(vec, values, &found);
    if (found) {
        child_free(vec, vec->children[at]);
        vec->count--;
        memmove(vec->children + at, vec->children + at + 1,
                (vec->count - at) * sizeof *vec->children);
    }
    mutex_unlock(&vec->lock);
}

static struct metric_vec **vec_field(const struct metric_desc *desc, void *stats)
{
    return (struct metric_vec **)(void *)((char *)stats + desc->offset);
}

static struct histogram *histogram_field(const struct metric_desc *desc, void *stats)
{
    return (struct histogram *)(void *)((char *)stats + desc->offset);
}

void metric_stats_init(const struct metric_desc *descs, size_t count, void *stats)
{
    for (size_t i = 0; i < count; i++) {
        const struct metric_desc *desc = &descs[i];
        if (desc->vec_labels)
            *vec_field(desc, stats) = vec_new(desc);
        else if (desc->type == METRIC_HISTOGRAM && desc->bounds)
            histogram_init(histogram_field(desc, stats), desc->bounds, desc->bounds_count);
        else if (desc->type == METRIC_SUMMARY && desc->bounds)
            summary_init(histogram_field(desc, stats), desc->bounds, desc->bounds_count);
    }
}

void metric_stats_deinit(const struct metric_desc *descs, size_t count, void *stats)
{
    for (size_t i = 0; i < count; i++) {
        if (!descs[i].vec_labels) {
            if (descs[i].type == METRIC_SUMMARY && descs[i].bounds)
                mem_free(histogram_field(&descs[i], stats)->sketch);
            continue;
        }
        vec_free(*vec_field(&descs[i], stats));
        *vec_field(&descs[i], stats) = NULL;
    }
}

/* Registry */

struct group {
    void *stats;
    void (*collect)(void *stats, void *arg);
    void *arg;
};

struct registry_entry {
    const struct metric_desc *desc;
    void *stats;
};

struct metric_registry {
    struct mutex lock; /* Protects the fields below. Rank 1. */
    struct group *groups;
    size_t groups_count, groups_capacity;
    struct registry_entry *entries; /* Sorted by metric name. */
    size_t entries_count, entries_capacity;
};

struct metric_registry *metric_registry_new(void)
{
    struct metric_registry *registry = MEM_NEW(struct metric_registry);
    mutex_init(&registry->lock);
    return registry;
}

void metric_registry_free(struct metric_registry *registry)
{
    if (!registry)
        return;
    mutex_deinit(&registry->lock);
    mem_free(registry->groups);
    mem_free(registry->entries);
    mem_free(registry);
}

/* Inserts a descriptor after all those whose name is less or equal. */
static void add_entry(struct metric_registry *registry, const struct metric_desc *desc, void *stats)
{
    MEM_RESERVE(registry->entries, registry->entries_capacity, registry->entries_count + 1);
    size_t at = registry->entries_count++;
    for (; at > 0 && strcmp(registry->entries[at - 1].desc->name, desc->name) > 0; at--)
        registry->entries[at] = registry->entries[at - 1];
    registry->entries[at] = (struct registry_entry){ desc, stats };
}

void metric_registry_add(struct metric_registry *registry, const struct metric_desc *descs,
                         size_t count, void *stats, void (*collect)(void *stats, void *arg),
                         void *arg)
{
    mutex_lock(&registry->lock);
    MEM_RESERVE(registry->groups, registry->groups_capacity, registry->groups_count + 1);
    registry->groups[registry->groups_count++] = (struct group){ stats, collect, arg };
    for (size_t i = 0; i < count; i++)
        add_entry(registry, &descs[i], stats);
    mutex_unlock(&registry->lock);
}

static void read_value(struct metric_sample *sample, const void *p)
{
    sample->value = 0;
    sample->histogram = NULL;
    switch (sample->desc->type) {
    case METRIC_COUNTER:
        sample->value = (double)counter_get(p);
        break;
    case METRIC_FCOUNTER:
        sample->value = fcounter_get(p);
        break;
    case METRIC_GAUGE:
        sample->value = gauge_get(p);
        break;
    case METRIC_HISTOGRAM:
    case METRIC_SUMMARY:
        sample->histogram = p;
        break;
    }
}

static void visit_vec(const struct metric_desc *desc, struct metric_vec *vec, metric_visit *visit,
                      void *arg)
{
    struct metric_sample sample = { .desc = desc, .labels_count = vec->labels_count };
    memcpy(sample.label_names, vec->label_names, sizeof sample.label_names);
    mutex_lock(&vec->lock);
    for (size_t i = 0; i < vec->count; i++) {
        memcpy(sample.label_values, vec->children[i]->values, sizeof sample.label_values);
        read_value(&sample, &vec->children[i]->u);
        visit(arg, &sample);
    }
    mutex_unlock(&vec->lock);
}

/* Visits all children of a vector, or a single metric with its constant labels. */
static void visit_entry(const struct registry_entry *entry, metric_visit *visit, void *arg)
{
    const struct metric_desc *desc = entry->desc;
    if (desc->vec_labels) {
        struct metric_vec *vec = *vec_field(desc, entry->stats);
        ASSERT(vec != NULL); /* The owner must have called metric_stats_init(). */
        visit_vec(desc, vec, visit, arg);
        return;
    }

    struct metric_sample sample = { .desc = desc };
    struct str rest = str_c(desc->labels), pair;
    while (rest.n && str_split(&rest, ',', &pair)) {
        size_t eq = str_find_byte(pair, '=');
        ASSERT(eq != STR_NPOS && sample.labels_count < METRIC_LABELS_MAX);
        sample.label_names[sample.labels_count] = str_of(pair.p, eq);
        sample.label_values[sample.labels_count++] = str_from(pair, eq + 1);
    }

    read_value(&sample, (const char *)entry->stats + desc->offset);
    visit(arg, &sample);
}

void metric_registry_walk(struct metric_registry *registry, metric_visit *visit, void *arg)
{
    mutex_lock(&registry->lock);
    for (size_t i = 0; i < registry->groups_count; i++)
        if (registry->groups[i].collect)
            registry->groups[i].collect(registry->groups[i].stats, registry->groups[i].arg);
    for (size_t i = 0; i < registry->entries_count; i++)
        visit_entry(&registry->entries[i], visit, arg);
    mutex_unlock(&registry->lock);
}
